"""A directory is damaged anywhere, and each tool runs on it.

No tool gives less than the newest sound snapshot and the sound log after it, none reports success when entries are
missing, and none destroys a byte that no snapshot replaces.
"""

from copy import deepcopy
from errno import ENOMEM
from functools import cache, partial
from random import Random
from typing import NamedTuple

import pytest
from tests.disk.test_recover import interrupted, recovery
from tests.disk.test_replay import state_of
from tests.kit.hand import CELL_ID, Cell, config
from tests.kit.sampling import MORE

from fastpaxos_live import _core
from fastpaxos_live.disk.compaction import Beginning, beginning_after
from fastpaxos_live.disk.datadir import Identity, open_data_dir, read_meta
from fastpaxos_live.disk.files import ARRIVING, LostState
from fastpaxos_live.disk.groups import records
from fastpaxos_live.disk.names import is_aside, snapshot_name, snapshots
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES, file_name, file_number, pieces
from fastpaxos_live.disk.snapshots import load_snapshot, read_handle
from fastpaxos_live.disk.startup import REFUSALS, start_up
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.disk.tools.recover import excuse_crash, salvage
from fastpaxos_live.disk.tools.replay import Moment, replay_until, save
from fastpaxos_live.disk.tools.survey import survey, survey_all
from fastpaxos_live.disk.tools.verify import verify
from fastpaxos_live.sim.cell.disk import Disk, SimFile
from fastpaxos_live.sim.faults.runbook import damage_file, read_log
from fastpaxos_live.sim.runs.case import Case
from fastpaxos_live.spec.limits import SEAL_US

SEGMENT = 8192
ME = Identity(CELL_ID, "cell", 1, "r1")
WRITES = 60


class Run(NamedTuple):
    """The directory of a cell of one that stopped cleanly, and what the cell did."""

    disk: Disk
    states: dict[int, dict[bytes, bytes]]  # by instance
    groups: list[tuple[int, bytes, int]]  # position, content, and the last instance with a record up to there


def opened(disk, replicas=1, new=False, disk_id=7, me=ME):
    disk.release()
    return open_data_dir(disk, me, new=new, replicas=replicas, fsync="always", disk_id=disk_id, segment_bytes=SEGMENT)


def start(disk, replicas=1, me=ME):
    data_dir = opened(disk, replicas, disk_id=len(disk.files) + 100, me=me)
    settings = config(me.replica_id, replicas, segment_bytes=SEGMENT)

    def make(incarnation):
        return _core.Replica(settings | {"incarnation": incarnation, "disk_id": data_dir.meta.disk_id})

    return data_dir, start_up(data_dir, "boot", make, load=load_snapshot)


@cache
def lived(saves, filler=b"v"):
    """Return a run with a snapshot after each of these writes; the log begins after the older of two."""
    cell = Cell("cython", 1, segment_bytes=SEGMENT).start()
    replica, disk, random = cell.replicas[cell.master()], Disk("r1"), Random(1)
    data_dir = opened(disk, new=True)
    storage = Storage(disk, data_dir.segment_header(), fresh=True)
    data_dir.begin("always", "boot", 1, 0)
    states, handles, expected = {instance: {} for instance in range(replica.glance()[0] + 1)}, [], {}
    for number in range(1, WRITES + 1):
        value = b"%d%s" % (number, filler * random.randrange(600))
        assert cell.ask(1, b"SET key%d %s" % (number % 40, value)) == b"+OK\r\n"
        expected[b"key%d" % (number % 40)] = value
        states[replica.glance()[0]] = expected.copy()
        if number in saves:
            handles.append(save(replica, disk, CELL_ID))
    cell.run(3 * SEAL_US)
    groups, highest = [], 0
    for position, data in cell.groups[1]:
        storage.write(position, data)
        highest = max(highest, *(frame.instance for frame in records(data, CELL_ID)))
        groups.append((position, data, highest))
    storage.sync()
    if len(handles) > 1:
        data_dir.compact(beginning_after(replica, handles[0]))
        storage.drop_before(data_dir.meta.begins.position)
    data_dir.end()
    assert highest == max(states)
    return Run(disk, states, groups)


def contents(disk):
    return {name: bytes(file.data) for name, file in disk.files.items()}


def sound_snapshot(run, disk):
    """Return the instance of the newest snapshot that is as it was written, or 0."""
    whole = {name: file.data for name, file in disk.files.items() if file.unreadable < 0}
    names = {instance: snapshot_name(instance) for instance in snapshots(run.disk)}
    return max((at for at, name in names.items() if whole.get(name) == run.disk.files[name].data), default=0)


def least(run, disk):
    """Return the last instance of the newest sound snapshot and the sound log after it."""
    reached = snapshot = sound_snapshot(run, disk)
    for position, data, highest in run.groups:
        if highest > snapshot or not snapshot:
            if read_log(disk, position, len(data), SEGMENT) != data:
                break
            reached = highest
    return reached


def is_earlier_log(run, disk, instance):
    """Return whether the log is just as it once was after this instance. No file proves such a loss."""
    log = b"".join(
        disk.files[name].data[SEGMENT_HEADER_BYTES:] for name in sorted(disk.files) if file_number(name) is not None)
    first = read_meta(run.disk).begins.position // SEGMENT * SEGMENT
    ends = [position + len(data) - first for position, data, highest in run.groups if highest == instance]
    return instance >= max(snapshots(run.disk), default=0) and any(
        len(log[end:]) - log[end:].count(0) <= 4 for end in ends)


def assert_kept(run, before, after):
    """Check that the newest sound snapshot, and each sound group after it, is still in some file."""
    snapshot, files = sound_snapshot(run, before), contents(after).values()
    assert not snapshot or before.files[snapshot_name(snapshot)].data in files
    for position, data, highest in run.groups:
        if highest > snapshot and read_log(before, position, len(data), SEGMENT) == data:
            for piece in pieces(position, len(data), SEGMENT):
                part = before.files[file_name(piece.number)].data[piece.offset : piece.offset + piece.size]
                assert any(part.rstrip(b"\0") in file for file in files), position


def check_tools(run, disk):
    last, wanted, unchanged = max(run.states), least(run, disk), contents(disk)
    verified = verify(disk, _core.LogMember)
    logs, _ = survey_all(disk, _core.Replica, ME)
    reached = logs[0].instances if logs else 0
    assert reached >= wanted
    is_whole = reached == last or is_earlier_log(run, disk, reached)
    assert is_whole or verified.damages and not verified.is_complete and (not logs or logs[0].damage)
    try:
        past = replay_until(disk, _core.Replica, _core.LogMember, Moment())
        assert is_whole and past.instance + past.undecided == reached
        assert state_of(past.replica) == run.states[past.instance]
    except LostState:
        assert verified.damages and (verified.meta is None or not verified.is_complete)
    assert contents(disk) == unchanged
    for replicas in (1, 3):
        copy = deepcopy(disk)
        try:
            data_dir, started = start(copy, replicas)
        except REFUSALS:
            assert verified.damages and contents(copy) == unchanged
            continue
        assert data_dir.lost or is_whole and started.replica.highest() == reached
        assert not data_dir.lost or verified.damages
        assert_kept(run, disk, copy)
        if logs:
            check_recovery(run, disk, copy, reached)
    if logs:
        check_recovery(run, disk, deepcopy(disk), reached)


def check_recovery(run, before, disk, reached):
    left = survey(disk, _core.Replica, ME)
    assert left.instances == reached
    salvage(disk, left, 99, "boot")
    assert_kept(run, before, disk)
    assert state_of(start(disk)[1].replica) == run.states[reached]


@pytest.mark.parametrize("more", [0, pytest.param(200 * MORE, marks=pytest.mark.long)])
@pytest.mark.parametrize("saves", [(), (30,), (20, 45), (3, WRITES)])
def test_any_damage(saves, more, fresh_seed):
    run = lived(saves)
    for seed in (*range(6), *range(fresh_seed, fresh_seed + more)):
        random, disk = Random(f"{saves} {seed}"), deepcopy(run.disk)
        done = [damage_file(disk, random) for _ in range(random.choice((1, 1, 2, 3)))]
        try:
            check_tools(run, disk)
        except AssertionError as error:
            error.add_note(f"seed {seed}: {done}")
            raise


def test_the_simulator_restarts_a_recovered_and_a_restored_cell():
    outcome = Case(1, plan="runbook", seconds=4.0).world().run()
    assert (outcome.violation, outcome.faults["second_phase"]) == (None, 2)


def flipped(run, instance):
    """Return a copy of the directory with one bit changed in the record of this instance."""
    disk = deepcopy(run.disk)
    position = next(position for position, _, highest in run.groups if highest == instance)
    piece = pieces(position + 150, 1, SEGMENT)[0]
    disk.files[file_name(piece.number)].flip(piece.offset, 1)
    return disk


def test_damage_before_a_sound_snapshot_costs_no_entry():
    run = lived((20, 45))
    disk, last = flipped(run, 30), max(run.states)
    verified = verify(disk, _core.LogMember)
    assert len(verified.damages) == 1 and verified.is_complete and verified.instances == last
    assert state_of(replay_until(disk, _core.Replica, _core.LogMember, Moment()).replica) == run.states[last]
    assert replay_until(disk, _core.Replica, _core.LogMember, Moment(25)).instance == 25
    with pytest.raises(LostState, match="log corrupt"):
        replay_until(disk, _core.Replica, _core.LogMember, Moment(35))
    left = survey(disk, _core.Replica)
    assert (left.instances, left.damage, len(left.harmless)) == (last, "", 1)


@pytest.mark.parametrize("loss", ["a flipped bit", "zeros"])
def test_a_snapshot_after_the_lost_record_that_replaced_an_entry(loss):
    """The rest of the log reaches the snapshot's instance, but with a value that was never chosen."""
    cell = Cell("cython", segment_bytes=SEGMENT).ready()
    me = cell.master()
    cell.isolate(me)
    cell.feed_client(me, b"SET key stale")
    cell.until(lambda: b"stale" in cell.log(me))
    sound, stale = len(cell.log(me)), cell.replicas[me].highest()
    cell.master(*cell.others(me))
    cell.cut.clear()
    cell.settle()
    disk, identity = Disk("r1"), ME._replace(replica_id=me)
    data_dir = opened(disk, 3, new=True, me=identity)
    storage = Storage(disk, data_dir.segment_header(), fresh=True)
    data_dir.begin("always", "boot", 1, 0)
    assert save(cell.replicas[me], disk, CELL_ID).instance == stale
    log = bytearray(cell.log(me)[: sound if loss == "zeros" else None])
    if loss != "zeros":
        log[sound + 8] ^= 1
    storage.write(0, bytes(log))
    storage.sync()
    assert verify(disk, _core.LogMember).damages
    left = survey(disk, _core.Replica)
    assert (left.instances, left.snapshot) == (stale, snapshot_name(stale))
    assert start(disk, 3, identity)[0].lost


@pytest.mark.parametrize("proof", ["a snapshot", "a clean stop", "a later start"])
def test_zeros_at_the_end_that_are_a_loss(proof):
    run = lived((3, WRITES) if proof == "a snapshot" else ())
    disk = deepcopy(run.disk)
    if proof != "a clean stop":
        data_dir, started = start(disk)
        data_dir.begin("always", "boot", 1, started.replica.highest() if proof == "a later start" else 0)
    position = next(position for position, data, at in run.groups if at > WRITES - 6 and len(data) > 700)
    position += 512 - position % 512 if proof == "a clean stop" else 0  # it looks torn, or like the end
    for piece in pieces(position, run.groups[-1][0] + len(run.groups[-1][1]) - position, SEGMENT):
        disk.files[file_name(piece.number)].pwrite(bytes(piece.size), piece.offset)
    before = contents(disk)
    assert verify(disk, _core.LogMember).damages
    with pytest.raises(LostState, match="lost state"):
        start(disk)
    assert contents(disk) == before


@pytest.mark.parametrize("instance", [30, 55])
@pytest.mark.parametrize("replicas", [1, 3])
def test_a_recovery_of_a_damaged_log_may_be_interrupted(instance, replicas):
    run = lived((20, 45))
    first = flipped(run, instance)
    wanted = least(run, first)
    if replicas > 1:
        assert start(first, replicas)[0].lost
    for disk in interrupted(first, recovery, 10):
        if replicas > 1:
            data_dir, _ = start(disk, replicas)
            assert data_dir.lost or not data_dir.meta.incarnation or data_dir.meta.generation == 99
        salvage(disk, survey(disk, _core.Replica), 100, "boot")
        assert state_of(start(disk)[1].replica) == run.states[wanted]
        assert_kept(run, flipped(run, instance), disk)


def test_a_log_is_recovered_without_any_file_that_names_its_owner():
    run = lived(())
    disk = deepcopy(run.disk)
    disk.lose(["meta.json", "reserve"])
    for file in disk.files.values():
        file.damage(bytes(SEGMENT_HEADER_BYTES) + file.data[SEGMENT_HEADER_BYTES:])
    assert not survey_all(disk, _core.Replica, ME._replace(replica_id=2))[0]
    check_recovery(run, deepcopy(disk), disk, max(run.states))


def test_a_torn_first_group_after_a_crash_that_was_excused():
    disk, (_, group, _) = Disk("r1"), next(group for group in lived(()).groups if len(group[1]) > 700)
    data_dir = opened(disk, new=True)
    Storage(disk, data_dir.segment_header(), fresh=True).write(512, group[512:])
    data_dir.begin("never", "before the crash", 1, 0)
    assert survey(disk, _core.Replica) is None
    excuse_crash(disk, 99, "boot")
    data_dir, started = start(disk, 3)
    assert not data_dir.lost and started.found.tail == "torn"


def test_an_interrupted_installation_proves_no_loss():
    """Its snapshot is ahead of the log until meta.json names it."""
    source, name = lived((30,)).disk, snapshot_name(snapshots(lived((30,)).disk)[0])
    first = Disk("r1")
    opened(first, new=True)
    start(first, 3)[0].begin("always", "boot", 1, 0)
    first.put(name + ARRIVING, bytes(source.files[name].data))
    handle = read_handle(source, CELL_ID, snapshots(source)[0])
    begins, ends = Beginning(0, handle.instance, handle.history, handle.members.hex()), set()
    for disk in interrupted(first, lambda disk: partial(opened(disk, 3).install, begins, votes=True), 5):
        for _ in range(2):
            data_dir, started = start(disk, 3)
            assert not data_dir.lost and (name if started.snapshot else name + ARRIVING) in disk.files
        ends.add(started.snapshot)
    assert ends == {0, begins.instance}


def test_files_that_were_set_aside_stay_until_a_newer_snapshot():
    disk = flipped(lived((20, 45)), 55)
    salvage(disk, survey(disk, _core.Replica), 99, "boot")
    data_dir, started = start(disk)
    data_dir.begin("always", "boot", 1, started.replica.highest())
    data_dir.mark_voting()
    assert data_dir.keep_newest()
    assert data_dir.compact(beginning_after(started.replica, read_handle(disk, CELL_ID, snapshots(disk)[0])))
    assert any(map(is_aside, disk.files))
    assert data_dir.compact(beginning_after(started.replica, save(started.replica, disk, CELL_ID)))
    assert not any(map(is_aside, disk.files))


def test_no_log_replaces_one_that_was_set_aside():
    run = lived((20, 45))
    disk = flipped(run, 55)
    for _ in range(2):
        assert start(disk, 3)[0].lost
        disk.lose([file_name(0)])
        for name, data in contents(flipped(run, 50)).items():
            disk.put(name, data)
    logs, _ = survey_all(disk, _core.Replica)
    assert [(left.prefix, left.instances) for left in logs] == [("lost.", 54), ("", 49), ("lost.2.", 49)]


def test_a_lack_of_memory_is_no_damage(monkeypatch):
    disk, pread = deepcopy(lived(()).disk), SimFile.pread

    def lacking(file, size, offset):
        if offset >= SEGMENT_HEADER_BYTES and file is disk.files[file_name(1)]:
            raise OSError(ENOMEM, "Cannot allocate memory")
        return pread(file, size, offset)

    monkeypatch.setattr(SimFile, "pread", lacking)
    with pytest.raises(OSError, match="memory"):
        survey(disk, _core.Replica)
