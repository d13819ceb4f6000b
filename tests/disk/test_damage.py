"""Each single damage to the files of a replica is noticed when it starts, or does no harm."""

from collections.abc import Iterator
from copy import deepcopy
from random import Random
from typing import Any, NamedTuple

import pytest
from tests.kit import CORES
from tests.kit.hand import CELL_ID, Cell, config

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.datadir import Identity, open_data_dir
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES, file_name
from fastpaxos_live.disk.startup import start_up
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.formats import PROMISED
from fastpaxos_live.spec.limits import GROUP_ALIGN, GROUP_ALIGN_MAX, SEAL_US, SECTOR_BYTES

SEGMENT = 64 << 10
LOG, META = file_name(0), "meta.json"


class State(NamedTuple):
    """What a replica has after its start, and why it rebuilds."""

    lost: str
    highest: int
    glance: tuple[Any, ...]


def opened(disk: Disk, me: int, *, new: bool = False, fsync: str = "always") -> Any:
    identity = Identity(CELL_ID, "cell", me, f"r{me}")
    return open_data_dir(
        disk, identity, new=new, replicas=3, fsync=fsync, disk_id=10 * me + new, segment_bytes=SEGMENT)


def started(disk: Disk, me: int) -> State:
    data_dir = opened(disk, me)
    make = load_core("cython").Replica
    start = start_up(data_dir, "boot", lambda incarnation: make(config(me) | {"incarnation": incarnation}))
    return State(data_dir.lost, start.replica.highest(), start.replica.glance())


def written(cell: Cell, me: int) -> Disk:
    """Return the disk of a replica that ended without a clean stop."""
    disk = Disk(f"r{me}")
    data_dir = opened(disk, me, new=True)
    storage = Storage(disk, data_dir.segment_header(), fresh=True)
    data_dir.begin("always", "boot", 1, 0)
    for position, data in cell.groups[me]:
        storage.write(position, data)
    storage.sync()
    disk.power_cut(Random(1))
    return disk


@pytest.fixture(scope="module")
def disks() -> dict[int, Disk]:
    cell = Cell("cython").start()
    assert cell.ask(cell.master(), b"SET key value") == b"+OK\r\n"
    cell.until(lambda: all(cell.get(me, b"key") == b"value" for me in cell.ids))
    return {me: written(cell, me) for me in cell.ids}


def check(disk: Disk, sound: State, what: str) -> bool:
    """Start on a copy of the disk; return whether the replica rebuilds."""
    state = started(deepcopy(disk), 1)
    assert state.lost and state.highest == 0 or state == sound, (what, state)
    return bool(state.lost)


def offsets(disk: Disk, bits: int) -> Iterator[tuple[str, int, int]]:
    """Yield the bits to flip: that many of each byte, and one of each sector that only fills a file up."""
    for name, filler in ((META, b" \n"), (LOG, b"\0")):
        used = len(disk.files[name].data.rstrip(filler))
        assert used <= SEGMENT_HEADER_BYTES + 3072
        yield from ((name, at, bit % 8) for at in range(used) for bit in range(at, at + bits))
        yield from ((name, at, at % 8) for at in range(used, disk.size(name), SECTOR_BYTES))


@pytest.mark.parametrize(("bits", "stride"), [(1, 5), pytest.param(8, 1, marks=pytest.mark.long)])
def test_every_bit(disks: dict[int, Disk], bits: int, stride: int) -> None:
    disk = deepcopy(disks[1])
    sound = started(deepcopy(disk), 1)
    assert sound.highest > 0 and not sound.lost
    noticed = 0
    for name, at, bit in list(offsets(disks[1], bits))[::stride]:
        disk.files[name].flip(at, 1 << bit)
        noticed += check(disk, sound, f"bit {bit} of byte {at} of {name}")
        disk.files[name].flip(at, 1 << bit)
    assert noticed > bits * SEGMENT_HEADER_BYTES // stride


@pytest.mark.parametrize(("name", "step"), [(META, 1), (LOG, 509)])
def test_every_length(disks: dict[int, Disk], name: str, step: int) -> None:
    sound = started(deepcopy(disks[1]), 1)
    whole = bytes(disks[1].files[name].data)
    text = len(whole.rstrip())  # meta.json is filled up with blanks
    for length in range(0, len(whole) if name == LOG else text, step):
        disk = deepcopy(disks[1])
        disk.files[name].damage(whole[:length])
        assert check(disk, sound, f"{length} bytes of {name}")


@pytest.mark.parametrize("name", [META, LOG])
@pytest.mark.parametrize("how", ["missing", "empty", "another replica's"])
def test_whole_files(disks: dict[int, Disk], name: str, how: str) -> None:
    disk, sound = deepcopy(disks[1]), started(deepcopy(disks[1]), 1)
    if how == "missing":
        disk.lose([name])
    else:
        disk.files[name].damage(disks[2].files[name].data if how != "empty" else b"")
    assert check(disk, sound, how)


@pytest.mark.long(but=2)
@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("align", [GROUP_ALIGN, GROUP_ALIGN_MAX])
@pytest.mark.parametrize("size", [10, 100, 300, 700, 3000])
def test_sectors_of_the_last_write_that_are_zero(core: str, align: int, size: int) -> None:
    """Soon after the write they show damage, as a later group says that they were durable; not a crash."""
    cell = Cell(core, align=align).start()
    assert cell.ask(cell.master(), b"SET key " + b"v" * size) == b"+OK\r\n"
    cell.run(3 * SEAL_US)
    disk = written(cell, 1)
    position, data = next(group for group in reversed(cell.groups[1]) if b"v" * size in group[1])
    value = position + data.index(b"v" * size)
    for at in range(position - position % SECTOR_BYTES, value + size, SECTOR_BYTES):
        damaged = deepcopy(disk)
        damaged.files[LOG].pwrite(bytes(SECTOR_BYTES), SEGMENT_HEADER_BYTES + at)
        damaged.sync()
        assert started(damaged, 1).lost, at
    sealed = sum(map(len, cell.records(1)))
    cell.run(10 * SEAL_US)
    assert sum(map(len, cell.records(1))) == sealed  # an idle log does not grow


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", ["cython", "python"])
@pytest.mark.parametrize("align", [GROUP_ALIGN, GROUP_ALIGN_MAX])
def test_a_value_that_comes_when_the_log_is_due_to_be_sealed(core: str, align: int) -> None:
    """It goes into the same group, which is then no seal."""
    cell = Cell(core, align=align).start()
    master = cell.master()
    assert cell.ask(master, b"SET key value") == b"+OK\r\n"
    cell.run(SEAL_US - 3000)
    cell.feed_client(master, b"SET last value")
    cell.step(6000)
    cell.run(2 * SEAL_US)
    groups = cell.records(master)
    assert any(PROMISED in (frame.type for frame in group) and len(group) > 1 for group in groups)
    assert [frame.type for frame in groups[-1]] == [PROMISED]
