"""A log file of a running replica is damaged: no replica relies on entries from that file."""

import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES, file_name
from fastpaxos_live.testing import LONG_LEASE, Cell, wait_until

SEGMENT = 1 << 16


def remove(path: Path) -> None:
    path.unlink()


def zero(path: Path) -> None:
    size = path.stat().st_size
    os.truncate(path, 0)
    os.truncate(path, size)


def spoil_and_ask(cell: Cell, spoil: Callable[[Path], None]) -> tuple[int, int, int]:
    """Let a lagging replica ask the master for a spoiled part of its log. Return both, and the paused third."""
    master = cell.wait_ready()
    behind, other = (i for i in cell.ids if i != master)
    with cell.client(master) as client:
        cell.kill(behind)
        for key in range(200):  # more than are kept in memory
            client.set(key, "x" * 10_000)
    cell.pause(other)  # or the lagging replica may ask that one
    for number in (1, 2):  # two, as it may have one of them open to read
        spoil(cell.data(master) / file_name(number))
    cell.restart(behind)
    return master, behind, other


@pytest.mark.long
@pytest.mark.parametrize(("core", "spoil"), [("cython", remove), ("cython", zero), ("python", zero)])
def test_a_peer_that_needs_a_spoiled_log_gets_a_snapshot(tmp_path: Path, core: str, spoil: Callable) -> None:
    with Cell(tmp_path, core=core, limits={"segment_bytes": SEGMENT}, lease=LONG_LEASE, restarts=True) as cell:
        master, behind, other = spoil_and_ask(cell, spoil)
        wait_until(lambda: cell.info(behind)["snapshot_instance"], "the snapshot")
        wait_until(lambda: "the damage is healed" in cell.log(master).read_text(), "the cure")
        assert cell.log(master).read_text().count("snapshot taken") == 1
        cell.resume(other)
        with cell.client(cell.wait_ready()) as client:
            assert client.get("199") == b"x" * 10_000
        cell.wait_equal()


@pytest.mark.long
def test_a_replica_that_can_heal_no_damage_ends_when_a_peer_needs_that_part(tmp_path: Path) -> None:
    def spoil(path: Path) -> None:
        for instance in range(150, 300):  # a snapshot has the name of one of these directories, and so fails
            path.with_name(f"snapshot.{instance:016x}.new").mkdir(exist_ok=True)
        with path.open("r+b") as file:
            file.seek(SEGMENT_HEADER_BYTES)
            file.write(bytes(SEGMENT))

    with Cell(tmp_path, limits={"segment_bytes": SEGMENT}, lease=LONG_LEASE) as cell:
        master, _, other = spoil_and_ask(cell, spoil)
        assert cell.wait_end(master) == 1
        cell.resume(other)
        assert len(re.findall(r"log corrupt: instance \d+ is damaged", cell.log(master).read_text())) == 1
        with cell.client(cell.wait_ready()) as client:  # the others go on
            assert client.get("199") == b"x" * 10_000
        cell.wait_equal()
