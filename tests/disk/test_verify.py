"""`verify` finds each flipped bit of the files that a start could need."""

from copy import deepcopy
from errno import EIO

import pytest
from tests.disk.test_damage import LOG, META, SEGMENT, disks, opened, written
from tests.kit.hand import CELL_ID, Cell

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.compaction import beginning_after
from fastpaxos_live.disk.datadir import read_meta
from fastpaxos_live.disk.groups import BLOCK_BYTES
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES, file_name
from fastpaxos_live.disk.snapshots import snapshot_name, snapshots
from fastpaxos_live.disk.tools.inspect import log_groups
from fastpaxos_live.disk.tools.replay import save
from fastpaxos_live.disk.tools.verify import Verified, verify
from fastpaxos_live.sim.cell.disk import Disk, SimFile
from fastpaxos_live.spec.formats import HEADER_BYTES

__all__ = ["disks", "written"]


def verified(disk: Disk) -> Verified:
    return verify(disk, load_core("cython").LogMember)


@pytest.fixture(scope="module")
def cut() -> Disk:
    """Return the disk of a replica whose log begins after a snapshot, in its second file."""
    cell = Cell("cython", segment_bytes=SEGMENT).start()
    master = cell.master()
    me = cell.others(master)[0]

    def fill() -> None:
        for _ in range(3):
            assert cell.ask(master, b"SET key " + b"x" * (SEGMENT // 2)) == b"+OK\r\n"
        cell.settle()

    fill()
    replica = cell.replicas[me]
    disk = written(cell, me)
    handle = save(replica, disk, CELL_ID)
    data_dir = opened(disk, me)
    data_dir.compact(beginning_after(replica, handle))
    disk.lose([file_name(0)])
    disk.release()
    assert data_dir.meta.begins.position >= SEGMENT
    return disk


def test_a_sound_directory_is_sound(disks: dict[int, Disk], cut: Disk) -> None:
    for disk in (*disks.values(), cut):
        found = verified(disk)
        assert not found.damages and not found.cut_short and found.instances


@pytest.mark.long
def test_every_bit_of_a_log(disks: dict[int, Disk]) -> None:
    disk = disks[1]
    used = len(disk.files[LOG].data.rstrip(b"\0"))
    for at in range(used):
        damaged = deepcopy(disk)
        damaged.files[LOG].flip(at, 1 << at % 8)
        found = verified(damaged)
        assert found.damages and found.damages[0].file == LOG, at
        assert found.damages[0].byte <= at


@pytest.mark.parametrize("spoiled", [(0, 2), (1, 2, 4), (0, -1), (-2, -1)])
def test_each_damage_of_a_log(spoiled: tuple[int, ...]) -> None:
    """The groups after a damaged one can't be replayed, but they can be checked."""
    cell = Cell("cython").start()
    for _ in range(8):
        assert cell.ask(cell.master(), b"SET key value") == b"+OK\r\n"
    cell.settle()
    disk = written(cell, 1)
    starts = [SEGMENT_HEADER_BYTES + group["position"] for group in log_groups(disk.open(LOG)) if "records" in group]
    places = [starts[number] for number in spoiled]
    for at in places:
        disk.files[LOG].flip(at + HEADER_BYTES + 9, 1)
    assert [damage.byte for damage in verified(disk).damages] == places


def test_a_log_that_begins_later(cut: Disk) -> None:
    first = file_name(read_meta(cut).begins.position // SEGMENT)
    used = read_meta(cut).begins.position % SEGMENT + SEGMENT_HEADER_BYTES
    name = snapshot_name(snapshots(cut)[0])
    for file, at in ((META, 30), (first, 20), (first, used + 70), (name, 100), (name, len(cut.files[name].data) - 1)):
        damaged = deepcopy(cut)
        damaged.files[file].flip(at, 1)
        assert file in [damage.file for damage in verified(damaged).damages], (file, at)


def test_another_length(cut: Disk) -> None:
    """Blanks after the text of meta.json only reserve space, and there may be fewer on a full disk."""
    for name in (META, snapshot_name(snapshots(cut)[0])):
        there = bytes(cut.files[name].data)
        written = len(there.rstrip(b" "))
        for data in (there + b"x", *(there[:end] for end in (*range(0, written - 1, written // 50), written - 1))):
            damaged = deepcopy(cut)
            damaged.files[name].damage(data)
            assert [damage.file for damage in verified(damaged).damages][:1] == [name], len(data)


def test_what_is_missing(disks: dict[int, Disk], cut: Disk) -> None:
    for disk, name in ((disks[1], META), (disks[1], LOG), (cut, snapshot_name(snapshots(cut)[0]))):
        damaged = deepcopy(disk)
        damaged.lose([name])
        assert verified(damaged).damages, name


@pytest.mark.parametrize("begins", [0, 2 * BLOCK_BYTES])
def test_blocks_that_follow_each_other_are_one_damage(
    disks: dict[int, Disk], monkeypatch: pytest.MonkeyPatch, begins: int
) -> None:
    disk = deepcopy(disks[1])
    size = disk.size(LOG)
    pread = SimFile.pread

    def broken(file: SimFile, size: int, offset: int) -> bytes:
        if file is disk.files[LOG] and offset + size > begins:
            raise OSError(EIO, "Input/output error")
        return pread(file, size, offset)

    monkeypatch.setattr(SimFile, "pread", broken)
    assert verified(disk).damages[0] == (LOG, begins, f"it can't be read: Input/output error, up to byte {size}")
    assert len(verified(disk).damages) <= 2


def test_a_file_that_is_too_short_is_one_damage(disks: dict[int, Disk]) -> None:
    disk = deepcopy(disks[1])
    used = len(disk.files[LOG].data.rstrip(b"\0"))
    disk.files[LOG].damage(disk.files[LOG].data[: used + 1])
    assert verified(disk).damages == [(LOG, used + 1, "it has another length")]
