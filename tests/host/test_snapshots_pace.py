"""Snapshots rest while the log can wait for them, and begin when they are due."""

import asyncio
from collections.abc import Callable
from functools import partial
from itertools import count
from threading import Event
from types import SimpleNamespace
from typing import Any, cast

import pytest
from tests.kit.hand import Cell

from fastpaxos_live.disk.beginning import Beginning
from fastpaxos_live.disk.offline import members_value
from fastpaxos_live.disk.snapshots import Handle, SnapshotWriter, snapshots
from fastpaxos_live.reference.store import snapshot
from fastpaxos_live.server import pace, snapshot_files
from fastpaxos_live.server.edge.interface import wall_ms
from fastpaxos_live.server.pace import (
    EARNED_S_MAX,
    EASY,
    FULL,
    GROWN,
    GROWN_BYTES,
    HOLD_S_MAX,
    URGENT,
    Pace,
    hold_s,
    log_pressure,
)
from fastpaxos_live.server.saving import Saving
from fastpaxos_live.server.snapshot_files import SnapshotFiles
from fastpaxos_live.server.snapshots import ATTEMPTS, RETRY_S, WORK_SHARE, Snapshots
from fastpaxos_live.server.turns import HELD_S, Turns
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.formats import SNAPSHOT_TURN
from fastpaxos_live.spec.limits import SNAPSHOT_KEPT_BYTES_MAX
from fastpaxos_live.testing import WAIT_S, wait_until

CELL = 7
ROOMY: Any = SimpleNamespace(
    room=1 << 60, start=list, stop=list, measure=partial(asyncio.sleep, 0), is_short=lambda: False,
    is_half_used=lambda _: False, snapshot_bytes=lambda: 0)


@pytest.mark.parametrize(("values_per_s", "step_s", "pressure", "share"), [
    (0, 0.001, 0, 1.0),
    (10, 0.001, 0, 0.92),
    (1000, 0.001, EASY, 1 / 80),
    (1000, 0.001, (EASY + URGENT) / 2, 1 / 40.5),
    (1000, 0.001, URGENT, 1.0),
    (100, 0.02, 0, 0.2),  # on a slow disk it must end, too
])  # fmt: skip
def test_the_share_of_the_disk_depends_on_the_log(
    values_per_s: int, step_s: float, pressure: float, share: float
) -> None:
    pace, now, steps = Pace(), 0.0, 5000
    for _ in range(steps):
        now += step_s
        now += pace.rest_s(step_s, int(now * values_per_s), pressure)
    assert steps * step_s / now == pytest.approx(share, rel=0.02)


def test_rests_end_soon_after_the_writes() -> None:
    pace = Pace()
    assert sum(pace.rest_s(0.001, 1_000_000) for _ in range(1000)) == pytest.approx(EARNED_S_MAX)


def test_the_budget_for_the_log_grows_with_the_snapshot() -> None:
    assert log_pressure(GROWN_BYTES, 0) == log_pressure(GROWN_BYTES + GROWN * 1000, 1000) == 1


def test_a_throttle_comes_last_and_leaves_the_lease_alone() -> None:
    assert [hold_s(pressure, 1.0) for pressure in (0, URGENT, FULL, 9)] == [0, 0, HOLD_S_MAX, HOLD_S_MAX]
    assert 3 * hold_s(9, 0.03) < 0.03 / 2


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_replica_shows_the_memory_that_its_snapshot_holds(core: str) -> None:
    """A new deadline takes next to none, and each entry counts once."""
    cell = Cell(core, 1).start()
    replica = cell.replicas[cell.master()]
    for key in range(30):
        assert cell.ask(1, b"SETRANGE %d %d x" % (key, SNAPSHOT_KEPT_BYTES_MAX // 1000)).startswith(b":")
    assert replica.begin_snapshot()
    for key in range(30):
        assert cell.ask(1, b"EXPIRE %d 1000" % key) == b":1\r\n"
    for key in range(30):
        assert replica.status()["snapshot_kept_percent"] == key // 10
        for request in (b"APPEND %d x", b"DEL %d")[key % 2 :]:
            assert cell.ask(1, request % key).startswith(b":")
    for _ in range(25):
        replica.step_snapshot()
    assert replica.status()["snapshot_kept_percent"] == 0


class Taker:
    """A replica with 40 long values, of which its snapshots may keep 10, and a disk in memory."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(snapshot, "SNAPSHOT_KEPT_BYTES_MAX", 1 << 20)
        self.cell, self.disk, self.saving = Cell("python", 1).start(), Disk("r1"), Saving()
        self.replica = self.cell.replicas[self.cell.master()]
        self.rounds = count()
        self.change(40)

    def change(self, keys: int) -> None:
        number = next(self.rounds)
        for key in range(keys):
            assert self.cell.ask(1, b"SETRANGE %d 100000 %d" % (key, number)).startswith(b":")

    def disk_snapshots(self) -> list[int]:
        return snapshots(self.disk)

    async def take(self, each_turn: Callable[[], object]) -> None:
        """Ask for one snapshot, and call `each_turn` whenever that leaves the loop to others."""
        loop = asyncio.get_running_loop()
        meta = SimpleNamespace(cell_id=CELL, lease_us=1 << 40, begins=Beginning())
        data_dir: Any = SimpleNamespace(directory=self.disk, meta=meta)
        files = SnapshotFiles(loop, self.replica, data_dir, cast(Any, None), tuple)
        turns = Turns(loop, self.replica, (), list)
        task = asyncio.create_task(Snapshots(loop, self.replica, data_dir, files, 0, turns, self.saving, ROOMY)._try())
        while not task.done():
            each_turn()
            await asyncio.sleep(0)
        await task
        files.close()


def test_the_last_attempt_succeeds_under_any_load(monkeypatch: pytest.MonkeyPatch) -> None:
    taker, begun = Taker(monkeypatch), []
    begin = taker.replica.begin_snapshot

    def begin_and_change_everything() -> Any:
        begun.append(begin())
        taker.change(40)
        return begun[-1]

    monkeypatch.setattr(taker.replica, "begin_snapshot", begin_and_change_everything)
    asyncio.run(taker.take(list))
    assert len(begun) == len(ATTEMPTS) == 3
    assert (taker.saving.taken, taker.saving.begun, taker.saving.error) == (1, 1, "")
    assert taker.disk_snapshots() == [begun[-1][0]]


def test_a_throttle_keeps_the_memory_within_its_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each turn of the clients changes two more values. Without a throttle they get one for each chunk."""
    monkeypatch.setattr(pace, "HOLD_S_MAX", WAIT_S)
    taker, keys, kept = Taker(monkeypatch), count(2, 2), [0]

    def turn() -> None:
        if any(name.endswith(".new") for name in taker.disk.names()):
            taker.change(min(40, next(keys)))
            kept.append(taker.replica.status()["snapshot_kept_percent"])

    asyncio.run(taker.take(turn))
    assert taker.saving.taken == 1
    assert 100 * URGENT <= max(kept) <= 100


def test_a_disk_that_hangs_does_not_let_the_memory_grow(monkeypatch: pytest.MonkeyPatch) -> None:
    taker, hangs, given_up = Taker(monkeypatch), Event(), Event()
    create = taker.disk.create

    def hang(name: str) -> Any:
        hangs.set()
        wait_until(given_up.is_set, "the end of the attempt")
        return create(name)

    def turn() -> None:
        if hangs.is_set() and not given_up.is_set():
            taker.change(20)
            if not taker.replica.status()["snapshot_kept_percent"]:
                given_up.set()

    monkeypatch.setattr(taker.disk, "create", hang)
    asyncio.run(taker.take(turn))
    assert given_up.is_set() and taker.saving.taken == 1


def test_a_snapshot_leaves_its_room_to_the_values_that_it_waits_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_files, "LOG_S", 0.0)
    taker = Taker(monkeypatch)
    status = taker.replica.status() | {"disk_full": True}
    monkeypatch.setattr(taker.replica, "status", lambda: status)
    monkeypatch.setattr(taker.replica, "keeps", lambda _: False)
    asyncio.run(taker.take(list))
    assert (taker.saving.error, taker.disk.names()) == ("the log lacks room for its last values", [])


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
    period_s: int = 60, others_write: bool = False, work: int = 0,
) -> Snapshots:
    """Return the snapshots of a replica whose log ends there."""
    loop: Any = SimpleNamespace(
        time=time, call_later=lambda *_: SimpleNamespace(cancel=list), create_task=asyncio.create_task)
    replica: Any = SimpleNamespace(
        needs_from=lambda _: 0, status=lambda: {"log_position": position, "apply_work": work, "disk_full": False},
        counts=lambda: {"changes": changes}, delivered=lambda: 1)
    data_dir: Any = SimpleNamespace(
        alone=True, directory=disk or Disk("r1"), meta=SimpleNamespace(replica_id=0, cell_id=CELL))
    nothing = partial(asyncio.sleep, 0)
    files: Any = SimpleNamespace(abandon=lambda: None, close=lambda: None, shorten=nothing, tidy=nothing, size=0)
    turns = Turns(loop, replica, (), list)
    turns.hear([(2, SNAPSHOT_TURN, 0, others_write, 0, b"")])
    return Snapshots(loop, replica, data_dir, files, 100, turns, saving, ROOMY, period_s)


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


@pytest.mark.parametrize(("work", "due"), [(9 * WORK_SHARE, False), (10 * WORK_SHARE, True)])
def test_the_work_of_a_short_log_makes_one_due(work: int, due: bool) -> None:
    assert snapshots_of(lambda: 1000.0, Saving(), 90, 9, work=work)._is_due() == due


def test_one_by_time_waits_for_its_turn_for_one_more_period() -> None:
    now = 1000.0
    taker = snapshots_of(lambda: now, Saving(), 0, 9, period_s=1, others_write=True)
    now += 1.5
    assert not taker._may_begin()
    now += 0.5
    assert taker._may_begin()


def test_the_log_that_grows_during_one_counts_for_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    taker, instances = snapshots_of(lambda: 1000.0, Saving(), 150, 9), count(1)

    async def take() -> int:
        taker._began_cost = taker._cost()
        monkeypatch.setattr(taker, "_cost", lambda: 250)
        return next(instances)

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


def test_one_that_fails_is_tried_again_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    now, saving = 1000.0, Saving()
    taker = snapshots_of(lambda: now, saving, 90, 9, period_s=86_400)

    async def take() -> int:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(taker, "_take", take)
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
