"""A disk that holds the data twice, and little more, never stops the log for good."""

from pathlib import Path

import pytest
from bench.systems.disks import Disks
from tests.cell.test_disk_space import MIB, small_disk

from fastpaxos_live.testing import Cell, wait_until

DATA_MIB, DISK_MIB = 16, 38
LIMITS = {"segment_bytes": MIB // 4}  # the data is as large as many files of the log, as in a large store


@pytest.mark.sample(1)
@pytest.mark.parametrize("saves", [
    pytest.param(1, id="the log stops early, since the data may grow"),
    pytest.param(2, id="the older snapshot has the room of the next one"),
])  # fmt: skip
def test_writes_go_on(tmp_path: Path, saves: int) -> None:
    env = small_disk(tmp_path, Disks(tmp_path, 1), 1)
    env[1]["FPL_SMALL_BYTES"] = str(DISK_MIB * MIB)
    with Cell(tmp_path / "cell", 1, limits=LIMITS, env=env) as cell:
        client = cell.client(1)
        for key in range(DATA_MIB):
            client.setrange(f"long {key}", MIB, "x")
        for number in range(saves):
            client.set("key", number)
            client.save()

        def write() -> bool:
            return bool(client.set("key", bytes(100_000)))

        wait_until(lambda: write() and cell.info(1)["rdb_saves"] > saves, "a snapshot that makes room")
        for _ in range(5):
            wait_until(write, "room for a write")
