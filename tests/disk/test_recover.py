"""The last copy of a log survives, wherever a recovery or a clean-up is interrupted."""

from collections.abc import Callable, Iterator
from copy import deepcopy
from functools import partial
from itertools import count
from random import Random

import pytest
from tests.disk.test_damage import META, disks, opened, started, written
from tests.kit.hand import CELL_ID

from fastpaxos_live.codec.frames import frame_encode, value_encode
from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.names import snapshot_name
from fastpaxos_live.disk.removal import discard
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.disk.tools.recover import salvage
from fastpaxos_live.disk.tools.survey import FoundLog, survey
from fastpaxos_live.reference.log.disk import LogDisk
from fastpaxos_live.sim.cell.disk import Died, Disk
from fastpaxos_live.spec.formats import LEARN, NOOP

__all__ = ["disks", "written"]

BEFORE = "before a crash of the machine"  # the kernel's boot id then


def left_on(disk: Disk) -> FoundLog:
    disk.release()
    left = survey(disk, load_core("cython").Replica)
    assert left is not None
    return left


def recovery(disk: Disk) -> Callable[[], None]:
    return partial(salvage, disk, left_on(disk), 99, "boot")


def rebuild(disk: Disk) -> None:
    """Start a rebuild because meta.json is damaged, and stop before anything is learned."""
    disk.files[META].damage(b"?")
    assert started(disk, 1).lost
    disk.release()


def learn_little(disk: Disk) -> None:
    """Start a rebuild in a later generation of the cell, and learn one entry, while the old log is set aside."""
    newest = left_on(disk).newest
    opened(disk, 1).begin("never", BEFORE, 0, 0)
    disk.release()
    assert started(disk, 1).lost
    disk.release()
    data_dir = opened(disk, 1)
    data_dir.adopt(50)
    storage = Storage(disk, data_dir.segment_header(), fresh=True)
    log = LogDisk(CELL_ID, 1, 0)
    value = value_encode(CELL_ID, 1, 0, 0, NOOP, b"")
    log.append(frame_encode(CELL_ID, LEARN, 2, 1, number=newest, instance=1, payload=value))
    group = log.drain(0, 1)
    assert group is not None
    storage.write(group[0], group[1])
    storage.sync()
    data_dir.begin("never", BEFORE, 0, 0)
    disk.release()


def interrupted(first: Disk, prepare: Callable[[Disk], Callable[[], object]], least: int) -> Iterator[Disk]:
    """Yield copies of the disk after a power cut at each operation of some work, and last after all of the work.

    `prepare` returns that work, which must have more than `least` operations.
    """
    for passes in count():
        disk, operations = deepcopy(first), count()
        work = prepare(disk)
        disk.trouble = lambda _, passes=passes, done=operations: Died() if next(done) >= passes else None
        try:
            work()
            is_done = True
        except Died:
            is_done = False
            disk.power_cut(Random(passes))
        disk.trouble = None
        disk.release()
        yield disk
        if is_done:
            assert passes > least
            return


@pytest.mark.parametrize("before", [None, rebuild, learn_little])
@pytest.mark.parametrize("starts", [False, True])
def test_a_recovery_that_is_interrupted_can_be_repeated(
    disks: dict[int, Disk], before: Callable[[Disk], None] | None, starts: bool
) -> None:
    """Also if the replica is started in between, as by mistake."""
    first = deepcopy(disks[1])
    instances = left_on(first).instances
    if before:
        before(first)
    assert left_on(first).instances == instances
    for disk in interrupted(first, recovery, 10):
        if starts:
            started(disk, 1)
        assert left_on(disk).instances >= instances
        recovery(disk)()
        state = started(disk, 1)
        assert not state.lost and state.highest > instances


def test_the_log_survives_while_old_files_are_removed(disks: dict[int, Disk]) -> None:
    first = deepcopy(disks[1])
    instances = left_on(first).instances
    for name in list(first.files):  # a second copy of the log, set aside, as after a rebuild
        if name != "lock":
            first.files[f"lost.{name}"] = deepcopy(first.files[name])
    first.put(snapshot_name(1), b"newer")
    first.sync()
    for disk in interrupted(first, lambda disk: partial(discard, disk), 3):
        disk.lose([META])  # the next start finds that something is lost, and sets the log aside
        assert started(disk, 1).lost
        assert left_on(disk).instances == instances


def test_a_recovered_log_is_newer_than_any_other(disks: dict[int, Disk]) -> None:
    """Or the next recovery would take the log of a replica that has not rebuilt yet."""
    chosen, other = deepcopy(disks[1]), deepcopy(disks[2])
    recovery(chosen)()
    assert left_on(chosen).rank > left_on(other).rank
