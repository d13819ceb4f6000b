"""The product needs nothing of reference/. test_package.py shows the same for a wheel."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.kit import ROOT
from tests.kit.programs import require_tool

from fastpaxos_live.testing import Cell

pytestmark = pytest.mark.unforked

LARGE = " ".join(f"m{number}" for number in range(600))  # too many for the packed form
WRITES = (
    "SET string v|HSET hash a 1 b 2|HEXPIRE hash 9999 FIELDS 1 a|RPUSH list a b|ZADD zset 1 a|SADD set a|"
    f"SADD large {LARGE}|{'XADD stream * f v|' * 4}XGROUP CREATE stream g 0|XREADGROUP GROUP g c STREAMS stream >"
).split("|")
KEYS = ["hash", "large", "list", "set", "stream", "string", "zset"]


def check_without_reference(package: Path, folder: Path) -> None:
    """Run a cell and the tools that read its formats, from a copy of the package that lacks the reference."""
    require_tool("redis-cli")
    left_out = shutil.ignore_patterns("reference")
    shutil.copytree(package, folder / "fastpaxos_live", symlinks=True, ignore=left_out)
    path = {"PYTHONPATH": str(folder)}

    def run(*words: object, code: int = 0) -> str:
        done = subprocess.run([*map(str, words)], capture_output=True, text=True, cwd=folder, env=os.environ | path)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout

    def tool(*words: object) -> str:
        return run(sys.executable, "-m", "fastpaxos_live", *words)

    run(sys.executable, "-c", "import fastpaxos_live.reference", code=1)
    with Cell(folder / "cell", replicas=1, env={1: path}) as cell, cell.client(cell.wait_ready()) as client:
        address = cell.addresses()
        for line in WRITES:
            client.execute_command(*line.split())
        digest = client.execute_command("DEBUG", "DIGEST-VALUE", *KEYS)
        assert run("redis-cli", "-p", cell.ports[1], *"COMMAND GETKEYS ZUNION 2 a b".split()).split() == ["a", "b"]
        tool("backup", address, "backup.fpl")
        tool("verify", "backup.fpl")
        (folder / "keys.json").write_text(exported := tool("export", "backup.fpl"))
        assert sorted({json.loads(line)["key"] for line in exported.splitlines()}) == KEYS
        run("redis-cli", "-p", cell.ports[1], "--rdb", "dump.rdb")
        before = client.info()["instance_applied"] + 1
        for words in (
            ("undo", address, "--before", before),
            ("import", "keys.json", address),
            ("import", "dump.rdb", address),
        ):
            client.flushall()
            tool(*words)
            assert client.execute_command("DEBUG", "DIGEST-VALUE", *KEYS) == digest, words


def test_a_cell_and_its_tools_work_without_the_reference(tmp_path: Path) -> None:
    check_without_reference(ROOT / "src/fastpaxos_live", tmp_path)
