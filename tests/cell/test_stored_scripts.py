"""Stored scripts and libraries of a real cell: in its log, its snapshots and its backups."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
import redis
from tests.cell.test_tools import Capture, asked

from fastpaxos_live.testing import Cell, connect, free_ports

pytestmark = pytest.mark.long

ADD = "redis.log(redis.LOG_WARNING, 'adding') return redis.call('INCR', KEYS[1])"
LIBRARY = "#!lua name=lib\nredis.register_function('add', function(keys) return redis.call('INCR', keys[1]) end)"


def uses(client: redis.Redis, sha: str) -> list[int]:
    return [client.evalsha(sha, 1, "n"), client.fcall("add", 1, "n")]


def test_they_outlast_restarts_and_a_restore(tmp_path: Path, capsys: Capture) -> None:
    backup = tmp_path / "backup"
    with Cell(tmp_path / "old") as cell:
        client = cell.client(cell.wait_ready())
        sha = client.script_load(ADD)
        client.function_load(LIBRARY)
        assert uses(client, sha) == [1, 2]
        asked(capsys, "backup", f"127.0.0.1:{cell.ports[cell.master()]}", backup)
        assert uses(client, sha) == [3, 4]
        assert "adding" in cell.log(cell.master()).read_text()
        cell.kill(*cell.ids)
        cell.start()
        assert uses(cell.client(cell.wait_ready()), sha) == [5, 6]
        cell.client(cell.master()).set("end", "1")  # its entry records that the one before is chosen
        cell.wait_equal()
        for i in cell.ids:
            assert cell.stop(i) == 0
    assert [json.loads(line)["key"] for line in asked(capsys, "export", backup).splitlines()] == ["n"]
    assert json.loads(asked(capsys, "inspect", "snapshot", backup, "--json"))["keys"] == 1
    assert asked(capsys, "replay", cell.data(1), "--get", "n") == "6\n"
    asked(capsys, "verify", cell.data(1))
    first = free_ports(3, (0, 1000, 2000))[0]
    asked(capsys, "restore", backup, "--data", tmp_path / "new", "--port", first)
    command = [sys.executable, "-m", "fastpaxos_live", "up", "--data", tmp_path / "new", "--plain", "--no-restart"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as up:
        try:
            assert up.stdout is not None and any(line.startswith("ready: ") for line in up.stdout)
            assert uses(connect(first), sha) == [3, 4]
        finally:
            up.terminate()
