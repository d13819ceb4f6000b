"""Snapshots rest while the log can wait for them, and begin when they are due."""

import asyncio
from collections.abc import Callable
from functools import partial
from threading import Event
from types import SimpleNamespace
from typing import Any, cast

import pytest
from tests.hand import Cell

from fastpaxos_live.disk.beginning import Beginning
from fastpaxos_live.disk.offline import members_value
from fastpaxos_live.disk.snapshots import Handle, SnapshotWriter, snapshots
from fastpaxos_live.server import snapshot_files
from fastpaxos_live.server.edge.interface import wall_ms
from fastpaxos_live.server.pace import (
    EARNED_S_MAX,
    GROWN,
    GROWN_BYTES,
    HASTE_MAX,
    Pace,
    haste_for_log,
    haste_for_memory,
)
from fastpaxos_live.server.saving import Saving
from fastpaxos_live.server.snapshot_files import SnapshotFiles
from fastpaxos_live.server.snapshots import RETRY_S, Snapshots
from fastpaxos_live.server.turns import HELD_S, Turns
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.formats import SNAPSHOT_TURN
from fastpaxos_live.spec.limits import SNAPSHOT_KEPT_BYTES_MAX
from fastpaxos_live.testing import WAIT_S

CELL = 7


@pytest.mark.parametrize(("values_per_s", "step_s", "haste", "share"), [
    (0, 0.001, 1, 1.0),
    (10, 0.001, 1, 0.92),
    (1000, 0.001, 1, 1 / 80),
    (1000, 0.001, HASTE_MAX, 0.16),
    (100, 0.02, 1, 0.2),  # on a slow disk it must end, too
    (100, 0.02, HASTE_MAX, 0.5),
])  # fmt: skip
def test_the_share_of_the_disk_depends_on_the_log(values_per_s: int, step_s: float, haste: int, share: float) -> None:
    pace, now, steps = Pace(), 0.0, 5000
    for _ in range(steps):
        now += step_s
        now += pace.rest_s(step_s, int(now * values_per_s), haste)
    assert steps * step_s / now == pytest.approx(share, rel=0.02)


def test_rests_end_soon_after_the_writes() -> None:
    pace = Pace()
    assert sum(pace.rest_s(0.001, 1_000_000) for _ in range(1000)) == pytest.approx(EARNED_S_MAX)


@pytest.mark.parametrize(("grown", "written", "expected"), [
    (GROWN_BYTES, 0, 1),
    (GROWN_BYTES + 1, 0, HASTE_MAX),
    (GROWN_BYTES + GROWN * 1000, 1000, 1),
    (GROWN_BYTES + GROWN * 1000 + 1, 1000, HASTE_MAX),
])  # fmt: skip
def test_a_snapshot_rests_less_when_the_log_grows_too_fast(grown: int, written: int, expected: int) -> None:
    assert haste_for_log(grown, written) == expected


def test_a_snapshot_rests_less_long_before_it_would_be_given_up() -> None:
    assert [haste_for_memory(percent) for percent in (0, 33, 50, 66, 110)] == [1, 1, 7, HASTE_MAX, HASTE_MAX]


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_replica_shows_the_memory_that_its_snapshot_holds(core: str) -> None:
    cell = Cell(core, 1).start()
    replica = cell.replicas[cell.master()]
    for key in range(30):
        assert cell.ask(1, b"SETRANGE %d %d x" % (key, SNAPSHOT_KEPT_BYTES_MAX // 1000)).startswith(b":")
    assert replica.begin_snapshot()
    for key in range(30):
        assert replica.status()["snapshot_kept_percent"] == key // 10
        assert cell.ask(1, b"DEL %d" % key) == b":1\r\n"
    replica.end_snapshot()
    assert replica.status()["snapshot_kept_percent"] == 0


@pytest.mark.parametrize(("kept_percent", "haste"), [(0, 1), (70, HASTE_MAX)])
def test_a_snapshot_rests_with_that_haste(monkeypatch: pytest.MonkeyPatch, kept_percent: int, haste: int) -> None:
    cell, rests = Cell("python", 1).start(), []
    replica = cell.replicas[cell.master()]
    assert cell.ask(1, b"SET key value") == b"+OK\r\n"
    status = replica.status() | {"snapshot_kept_percent": kept_percent}
    monkeypatch.setattr(type(replica), "status", lambda _: status)
    monkeypatch.setattr(type(replica), "keeps", lambda *_: True)
    monkeypatch.setattr(Pace, "rest_s", lambda _, step_s, applied, haste=1: haste)
    data_dir: Any = SimpleNamespace(alone=True, directory=Disk("r1"), meta=SimpleNamespace(replica_id=0, cell_id=CELL))

    async def sleep(seconds: float) -> None:
        rests.append(seconds)

    async def take() -> None:
        loop = asyncio.get_running_loop()
        files = SnapshotFiles(loop, replica, data_dir, cast(Any, None), tuple)
        await Snapshots(loop, replica, data_dir, files, 0, Turns(loop, replica, (), list), Saving())._take()
        files.close()

    monkeypatch.setattr(asyncio, "sleep", sleep)
    asyncio.run(take())
    assert max(rests) == haste


def test_a_snapshot_goes_when_its_pin_ends() -> None:
    """The replica may take no further snapshot for months."""
    disk, pinned = Disk("r1"), {1}
    for instance in (1, 2, 3):
        writer = SnapshotWriter(disk, CELL, Handle(instance, 0, 0, 1, 1, 0, 0, members_value(CELL, 1, 1, {1: 5})))
        writer.begin()
        writer.finish(pinned)
    data_dir: Any = SimpleNamespace(directory=disk, meta=SimpleNamespace(cell_id=CELL, begins=Beginning(instance=3)))

    async def tidy() -> None:
        replica = Cell("python", 1).start().replicas[1]
        files = SnapshotFiles(asyncio.get_running_loop(), replica, data_dir, cast(Any, None), lambda: pinned)
        for left in ([3, 2, 1], [3, 2]):
            await files.tidy()
            assert snapshots(disk) == left
            pinned.clear()
        files.close()

    asyncio.run(tidy())


def test_a_disk_that_holds_up_a_snapshot_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    warned, nothing = Event(), cast(Any, None)
    monkeypatch.setattr(snapshot_files, "SLOW_S", 0.0)
    monkeypatch.setattr(snapshot_files, "log", SimpleNamespace(warning=lambda _: warned.set()))

    async def hang() -> bool:
        files = SnapshotFiles(asyncio.get_running_loop(), nothing, nothing, nothing, tuple)
        try:
            return await files.run(warned.wait, WAIT_S)
        finally:
            files.close()

    assert asyncio.run(hang())


def snapshots_of(
    time: Callable[[], float], saving: Saving, position: int, changes: int, disk: Disk | None = None,
    period_s: int = 60, disk_full: int = 0, others_write: bool = False,
) -> Snapshots:
    """Return the snapshots of a replica whose log ends there."""
    loop: Any = SimpleNamespace(
        time=time, call_later=lambda *_: SimpleNamespace(cancel=list), create_task=asyncio.create_task)
    replica: Any = SimpleNamespace(
        needs_from=lambda _: 0, status=lambda: {"log_position": position, "disk_full": disk_full},
        counts=lambda: {"changes": changes})
    data_dir: Any = SimpleNamespace(
        alone=True, directory=disk or Disk("r1"), meta=SimpleNamespace(replica_id=0, cell_id=CELL))
    nothing = partial(asyncio.sleep, 0)
    files: Any = SimpleNamespace(abandon=lambda: None, close=lambda: None, shorten=nothing, tidy=nothing, size=0)
    turns = Turns(loop, replica, (), list)
    turns.hear([(2, SNAPSHOT_TURN, 0, others_write, 0, b"")])
    return Snapshots(loop, replica, data_dir, files, 100, turns, saving, period_s)


@pytest.mark.parametrize(("position", "waited_s", "changes", "due"), [
    (150, 0, 9, True),  # the log has grown by 100 bytes
    (90, 59, 9, False),
    (90, 60, 9, True),
    (90, 60, 5, False),  # nothing was written since
])  # fmt: skip
def test_when_the_next_one_begins(position: int, waited_s: int, changes: int, due: bool) -> None:
    now, saving = 1000.0, Saving()
    taker = snapshots_of(lambda: now, saving, position, changes)
    saving.begin(5)
    saving.end(1)
    now += waited_s
    assert taker._is_due() == due
    asyncio.run(taker.stop())


@pytest.mark.parametrize(("position", "asked", "begins"), [(150, False, False), (200, False, True), (0, True, True)])
def test_one_waits_for_its_turn_unless_a_client_or_the_log_can_not(position: int, asked: bool, begins: bool) -> None:
    now = 1000.0
    taker = snapshots_of(lambda: now, Saving(asked=asked), position, 9, others_write=True)
    assert taker._may_begin() == begins
    now += HELD_S  # the other replica has fallen silent
    assert taker._may_begin()


def test_one_by_time_waits_for_its_turn_for_one_more_period() -> None:
    now = 1000.0
    taker = snapshots_of(lambda: now, Saving(), 0, 9, period_s=1, others_write=True)
    now += 1.5
    assert not taker._may_begin()
    now += 0.5
    assert taker._may_begin()


def test_the_log_that_grows_during_one_counts_for_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    taker = snapshots_of(lambda: 1000.0, Saving(), 150, 9)

    async def take() -> int:
        monkeypatch.setattr(taker, "_position", lambda: 250)
        return 1

    monkeypatch.setattr(taker, "_take", take)
    for due in (True, False):
        asyncio.run(taker._try())
        assert taker._is_due() == due


def test_one_that_is_due_begins_with_the_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """If a replica ends soon after each start, its log must end all the same."""
    monkeypatch.setattr("fastpaxos_live.server.snapshots.CHECK_S", 2 * WAIT_S)
    taker = snapshots_of(lambda: 1000.0, Saving(), 150, 9)

    async def run() -> None:
        begun = asyncio.Event()

        async def take() -> int:
            begun.set()
            return 1

        monkeypatch.setattr(taker, "_take", take)
        taker.start()
        await asyncio.wait_for(begun.wait(), WAIT_S)
        await taker.stop()

    asyncio.run(run())


def test_one_that_fails_is_tried_again_soon() -> None:
    now, saving = 1000.0, Saving()
    taker = snapshots_of(lambda: now, saving, 90, 9, period_s=86_400, disk_full=1)
    now += 86_400
    assert taker._is_due()
    asyncio.run(taker._try())
    assert saving.failed and not taker._is_due()
    now += RETRY_S
    assert taker._is_due()


@pytest.mark.parametrize(("age_s", "left_s"), [(0, 3600), (3000, 600), (100_000, 0)])
def test_a_start_does_not_put_off_the_next_one(age_s: int, left_s: int) -> None:
    now, disk = 1000.0, Disk("r1")
    taken_ms = wall_ms() - 1000 * age_s
    writer = SnapshotWriter(disk, CELL, Handle(1, 0, taken_ms, 1, 1, 0, 0, members_value(CELL, 1, 1, {1: 5})))
    writer.begin()
    writer.finish()
    taker = snapshots_of(lambda: now, Saving(), 0, 9, disk, 3600)
    now += max(0, left_s - 10)
    assert taker._is_due() == (not left_s)
    now += 20
    assert taker._is_due()
