"""Snapshots begin when they are due, and end under any load."""

from contextlib import suppress
from itertools import count
from types import SimpleNamespace

import pytest
from tests.host.bed import COMPLETE_S, WALL_MS, Bed
from tests.kit.hand import Cell

from fastpaxos_live.disk.compaction import Beginning
from fastpaxos_live.disk.files import ARRIVING
from fastpaxos_live.disk.groups import members_value
from fastpaxos_live.disk.segments import file_name
from fastpaxos_live.disk.snapshots import BadSnapshot, Handle, SnapshotWriter, snapshot_name, snapshots
from fastpaxos_live.host.headroom import Headroom
from fastpaxos_live.host.saving import Saving
from fastpaxos_live.host.snapshot_files import SnapshotFiles
from fastpaxos_live.host.snapshots import ATTEMPTS, TURN_REPEATS, WORK_SHARE, Snapshots, Turns
from fastpaxos_live.host.throttle import URGENT
from fastpaxos_live.reference.store import snapshot
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.limits import SNAPSHOT_KEPT_BYTES_MAX

CELL = 7


def put_snapshot(disk, instance, time_ms=0, pinned=()):
    writer = SnapshotWriter(disk, CELL, Handle(instance, 0, time_ms, 1, 1, 0, 0, members_value(CELL, 1, 1, {1: 5})))
    writer.begin()
    writer.finish(pinned)


class Taker(Bed):
    """A replica with one key, and its snapshots. Its log is never compacted; `shown` overrides its status."""

    def __init__(self, disk=None, **limits):
        self.cell, self.saving, self.shown, self.rounds = Cell("python", 1).start(), Saving(), {}, count()
        self.replica = self.cell.replicas[self.cell.master()]
        status = self.replica.status
        self.replica.status = lambda: status() | self.shown
        self.replica.send_part = lambda *_: True
        self.change(1)
        meta = SimpleNamespace(cell_id=CELL, replica_id=1, lease_us=1 << 40, begins=Beginning(instance=1 << 40))
        data_dir = SimpleNamespace(directory=disk or Disk("r1"), meta=meta, keep_newest=bool, aside=False)
        storage = SimpleNamespace(directory=data_dir.directory, segment_bytes=1 << 30, first=0)
        super().__init__(self.replica, data_dir, storage, **limits)
        self.pinned, self.turns = set(), Turns(self.context)
        files = self.files = SnapshotFiles(self.context, self.pinned.copy)
        headroom = Headroom(self.context, files.written, lambda _: None)
        self.witnesses = frozenset()
        health = SimpleNamespace(witnesses=lambda: self.witnesses, peer_facts=dict)
        Snapshots(self.context, files, self.turns, self.saving, headroom, health).start()

    def change(self, keys):
        number = next(self.rounds)
        for key in range(keys):
            assert self.cell.ask(1, b"SETRANGE %d 100000 %d" % (key, number)).startswith(b":")

    def take(self, each_turn=lambda: None):
        self.saving.ask()
        self.advance(COMPLETE_S, lambda: not self.saving.busy, each_turn)

    def begun_within(self, seconds):
        before = self.saving.begun
        self.advance(seconds)
        return self.saving.begun - before

    def kept_percent(self):
        return self.replica.status()["snapshot_kept_percent"]


@pytest.fixture
def loaded(monkeypatch):
    """Return a replica with 40 long values, of which its snapshots may keep 10."""
    monkeypatch.setattr(snapshot, "SNAPSHOT_KEPT_BYTES_MAX", 1 << 20)
    taker = Taker()
    taker.change(40)
    return taker


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_replica_shows_the_memory_that_its_snapshot_holds(core):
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


def test_the_last_attempt_succeeds_under_any_load(loaded):
    begin, begun = loaded.replica.begin_snapshot, []

    def begin_and_change_everything():
        begun.append(begin())
        loaded.change(40)
        return begun[-1]

    loaded.replica.begin_snapshot = begin_and_change_everything
    loaded.take()
    assert len(begun) == len(ATTEMPTS) == 3
    assert (loaded.saving.taken, loaded.saving.begun, loaded.saving.error) == (1, 1, "")
    assert snapshots(loaded.disk) == [begun[-1][0]]


def test_a_throttle_keeps_the_memory_within_its_budget(loaded):
    """Each turn of the clients changes two more values. Without a throttle they get one for each chunk."""
    keys, kept = count(2, 2), [0]

    def turn():
        if any(name.endswith(".new") for name in loaded.disk.names()):
            loaded.change(min(40, next(keys)))
            kept.append(loaded.kept_percent())

    loaded.take(turn)
    assert loaded.saving.taken == 1
    assert 100 * URGENT <= max(kept) <= 100


def test_a_disk_that_hangs_is_logged_and_does_not_let_the_memory_grow(loaded):
    loaded.saving.ask()
    loaded.advance(1, lambda: loaded.saving.began is not None)
    loaded.disk_hangs_until = 20_000_000
    loaded.change(20)
    assert loaded.kept_percent() > 100
    loaded.advance(15)
    assert loaded.kept_percent() == 0 and "the disk holds up snapshots" in loaded.logged[0]
    loaded.advance(10)
    assert loaded.saving.taken == 1


def test_a_snapshot_on_a_disk_with_slow_syncs_takes_few_steps():
    taker = Taker()
    taker.change(80)
    submit = taker.runtime.submit

    def submit_slowly(thread, job):
        taker.disk_hangs_until = taker.now + 280_000
        submit(thread, job)

    taker.runtime.submit = submit_slowly
    taker.take()
    assert taker.saving.taken == 1 and taker.now < 7.5e6  # in steps of 256 KiB, the writes alone take 5.6 s


def test_a_snapshot_leaves_its_space_to_the_entries_that_it_waits_for():
    taker = Taker()
    taker.shown["disk_full"], taker.replica.keeps = True, lambda _: False
    taker.take()
    assert (taker.saving.error, taker.disk.names()) == ("the disk is too full for the last log entries", [])


@pytest.mark.parametrize(("same_us", "full", "doubted", "taken"), [
    (0, False, 0, False), (1 << 62, False, 0, True), (0, True, 0, True), (0, True, 9, False),
])  # fmt: skip
def test_a_snapshot_waits_until_a_peer_has_the_same_state(same_us, full, doubted, taken):
    """Only a replica whose disk is full does without that, unless it knows of a different state."""
    taker = Taker(confirm_s=0.1)
    taker.shown |= {"quorum": 2, "disk_full": full}
    taker.replica.checks = lambda: {"same_us": same_us, "doubted": doubted}
    taker.take()
    assert (taker.saving.taken, len(snapshots(taker.disk))) == (taken, taken)


@pytest.mark.parametrize(("linked", "same_us", "differed_us", "taken"), [
    ([3], 0, 0, 1), ([2, 3], 0, 0, 1), ([3], -1, -2, 1), ([3], -2, -1, 0), ([2], 0, 0, 0),
])  # fmt: skip
def test_beside_a_witness_a_snapshot_needs_no_confirmation_unless_a_peer_has_last_differed(
    linked, same_us, differed_us, taken
):
    taker = Taker(confirm_s=0.1)
    taker.witnesses = frozenset([3])
    taker.shown |= {"quorum": 2, "linked": linked}
    taker.replica.checks = lambda: {"same_us": same_us, "differed_us": differed_us, "doubted": 0}
    taker.take()
    assert taker.saving.taken == taken


@pytest.mark.parametrize(("error", "is_durable"), [(0, True), (1, True), (0, False)])
def test_a_copy_gets_its_name_only_if_the_log_leads_to_it(error, is_durable):
    taker = Taker()
    taker.replica.keeps = lambda instance: is_durable
    instance, history, *rest = taker.replica.begin_snapshot()
    taker.replica.end_snapshot()
    taker.disk.put(snapshot_name(instance) + ARRIVING, b"")

    async def adopt():
        with suppress(BadSnapshot):
            await taker.files.adopt(Handle(instance, history ^ error, *rest, b""), 0)

    taker.complete(adopt)
    assert snapshots(taker.disk) == [instance] * (is_durable and not error)


def test_a_copy_gets_its_name_only_after_a_sync_of_the_log():
    """Under a relaxed policy, the entries that lead to it may be in the page cache only."""
    taker = Taker()
    handle = Handle(*taker.replica.begin_snapshot(), b"")
    taker.replica.end_snapshot()
    taker.disk.put(snapshot_name(handle.instance) + ARRIVING, b"")
    log = taker.disk.create(file_name(0))
    log.pwrite(b"entries", 0)
    assert log.first_unsynced() == 0
    taker.complete(taker.files.adopt, handle, 0)
    assert (snapshots(taker.disk), log.first_unsynced()) == ([handle.instance], None)


@pytest.mark.parametrize("operation", ["create", "write", "sync", "read", "rename"])
def test_a_snapshot_that_fails_leaves_no_file(operation):
    taker = Taker()
    taker.take()
    before = taker.disk.names()
    taker.change(1)
    taker.disk.trouble = lambda name: OSError(5, "Input/output error") if name == operation else None
    taker.take()
    assert (taker.saving.error, taker.disk.names()) == ("Input/output error", before)
    taker.disk.trouble = None
    taker.take()
    assert len(snapshots(taker.disk)) == 2


def test_a_snapshot_goes_when_its_pin_ends():
    """The replica may take no further snapshot for months."""
    disk = Disk("r1")
    for instance in (1, 2, 3):
        put_snapshot(disk, instance, pinned={1})
    taker = Taker(disk)
    taker.pinned.add(1)
    for left in ([3, 2, 1], [3, 2]):
        taker.advance(2)
        assert snapshots(disk) == left
        taker.pinned.clear()


@pytest.mark.parametrize(("position", "work", "due"), [
    (1500, 0, True), (900, 0, False), (900, 99 * WORK_SHARE, False), (900, 100 * WORK_SHARE, True),
])  # fmt: skip
def test_the_log_and_its_work_make_one_due_at_once(position, work, due):
    """If a replica ends soon after each start, its log must be compacted all the same."""
    taker = Taker(snapshot_log_bytes=1000)
    taker.shown |= {"log_position": position, "apply_work": work}
    assert taker.begun_within(0.1) == due


def test_time_makes_one_due_if_the_data_has_changed():
    taker = Taker(snapshot_period_s=60)
    assert [taker.begun_within(seconds) for seconds in (59, 3, 100)] == [0, 1, 0]
    taker.change(1)
    assert taker.begun_within(2) == 1


@pytest.mark.parametrize(("position", "asked", "begins"), [(150, False, False), (200, False, True), (0, True, True)])
def test_one_waits_for_its_turn_unless_a_client_or_the_log_can_not(position, asked, begins):
    taker = Taker(snapshot_log_bytes=100)
    taker.shown |= {"log_position": position, "apply_work": 0}
    taker.saving.asked = asked
    taker.turns.on_frame(2, True)
    assert taker.begun_within(2) == begins
    taker.advance(TURN_REPEATS)  # the peer has fallen silent
    assert taker.saving.taken == 1


def test_one_by_time_waits_for_its_turn_for_one_more_period():
    taker = Taker(snapshot_period_s=10, turn_repeat_s=100)
    taker.turns.on_frame(2, True)
    assert [taker.begun_within(seconds) for seconds in (19, 3)] == [0, 1]


def test_the_log_that_grows_during_one_counts_for_the_next():
    taker = Taker(snapshot_log_bytes=1 << 20)
    taker.shown["log_position"] = 1 << 20
    taker.advance(1, lambda: taker.saving.began is not None)
    taker.shown["log_position"] = 2 << 20
    assert taker.begun_within(10) == 1


def test_one_that_fails_is_tried_again_before_its_period_ends():
    taker = Taker(snapshot_period_s=60, retry_s=10)
    taker.disk.trouble = lambda name: OSError(5, "Input/output error") if name == "create" else None
    assert [taker.begun_within(seconds) for seconds in (62, 7, 5)] == [1, 0, 1]
    assert taker.saving.error == "Input/output error"


@pytest.mark.parametrize(("age_s", "left_s"), [(0, 60), (40, 20), (100_000, 0)])
def test_a_start_does_not_put_off_the_next_one(age_s, left_s):
    disk = Disk("r1")
    put_snapshot(disk, 1, WALL_MS - 1000 * age_s)
    taker = Taker(disk, snapshot_period_s=60)
    assert [taker.begun_within(seconds) for seconds in (max(0, left_s - 1), 3)] == [0, 1]
