"""Large collections of a real cell: in snapshots that are taken under writes, in transfers, and in backups."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import redis
from tests.cell.test_tools import Capture, asked

from fastpaxos_live.testing import LONG_LEASE, Cell, connect, free_ports

pytestmark = pytest.mark.long

KEYS = "hash", "set", "list", "zset", "stream", "small"
COUNT = 30_000


def fill(client: redis.Redis) -> None:
    members = [f"member {number}" for number in range(COUNT)]
    client.hset("hash", mapping=dict.fromkeys(members, "value"))
    client.sadd("set", *members)
    client.rpush("list", *members, "x" * 500_000)
    client.zadd("zset", {member: number / 3 for number, member in enumerate(members)})
    with client.pipeline(transaction=False) as pipeline:
        for member in members[:2000]:
            pipeline.xadd("stream", {"field": member * 10})
        pipeline.execute()
    client.xgroup_create("stream", "group", "0")
    client.xreadgroup("group", "consumer", {"stream": ">"}, count=1000)
    client.sadd("small", 1, 2)


def digests(client: redis.Redis) -> object:
    return client.execute_command("DEBUG", "DIGEST-VALUE", *KEYS), client.xpending("stream", "group")


def test_they_outlast_a_transfer_restarts_and_a_restore(tmp_path: Path, capsys: Capture) -> None:
    backup = tmp_path / "backup"
    limits = {"segment_bytes": 1 << 20, "snapshot_log_bytes": 0}
    with Cell(tmp_path / "old", limits=limits, lease=LONG_LEASE, restarts=True) as cell:
        master = cell.wait_ready()
        client, lost = cell.client(master), master % 3 + 1
        fill(client)
        cell.kill(lost)
        for survivor in [cell.client(i) for i in cell.running()] * 2:  # a log begins after the older snapshot
            survivor.bgsave()
            while survivor.info()["rdb_bgsave_in_progress"]:
                client.lmove("list", "list")
                client.zincrby("zset", 1, "member 7")
            client.hincrby("hash", "count")
        want = digests(client)
        asked(capsys, "backup", f"127.0.0.1:{cell.ports[master]}", backup)
        shutil.rmtree(cell.data(lost))
        cell.start(lost)
        cell.wait_equal()
        assert list(cell.data(lost).glob("snapshot.*"))
        cell.kill(*cell.ids)
        cell.start()
        assert digests(cell.client(cell.wait_ready())) == want
        cell.wait_equal()
        for i in cell.ids:
            assert cell.stop(i) == 0
    assert json.loads(asked(capsys, "inspect", "snapshot", backup, "--json"))["keys"] == len(KEYS)
    replayed = json.loads(asked(capsys, "replay", cell.data(master), "--json"))
    assert 0 <= replayed["keys"] - len(KEYS) <= bool(replayed["undecided"])  # the DEL of the key of `wait_ready`
    asked(capsys, "verify", cell.data(master))
    first = free_ports(3, (0, 1000, 2000))[0]
    asked(capsys, "restore", backup, "--data", tmp_path / "new", "--port", first)
    command = [sys.executable, "-m", "fastpaxos_live", "up", "--data", tmp_path / "new", "--plain", "--no-restart"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as up:
        try:
            assert up.stdout is not None and any(line.startswith("ready: ") for line in up.stdout)
            assert digests(connect(first)) == want
        finally:
            up.terminate()
