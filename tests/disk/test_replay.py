"""A stopped replica's files lead to each of its earlier states."""

from random import Random

import pytest
from tests.disk.test_damage import SEGMENT, written
from tests.kit.hand import CELL_ID, Cell, config

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.datadir import Identity, open_data_dir
from fastpaxos_live.disk.snapshots import Entry, entries_in, load_snapshot, snapshot_name
from fastpaxos_live.disk.startup import start_up
from fastpaxos_live.disk.tools.replay import Moment, differences, entries, replay_until, write_snapshot
from fastpaxos_live.disk.tools.restore import fill, lock_empty
from fastpaxos_live.interfaces import Replica
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.limits import SESSIONS_AT

State = dict[bytes, bytes]


def state_of(replica: Replica) -> State:
    return {entry.key: entry.value for entry in entries(replica, replica.status()["time_ms"])}


@pytest.fixture(scope="module", params=["cython", "python"])
def lived(request: pytest.FixtureRequest) -> tuple[str, Disk, dict[int, tuple[State, int]]]:
    """Return a core, a disk that it wrote, and by instance the state and the log time."""
    cell = Cell(request.param, segment_bytes=SEGMENT).start()
    master = cell.master()
    states: dict[int, tuple[State, int]] = {}
    for number in range(20):
        key = b"key:%d" % (number % 7)
        assert cell.ask(master, b"SET %s %d" % (key, number)) == b"+OK\r\n"
        assert cell.ask(master, b"INCR count").startswith(b":")
        cell.step(5_000)
        replica = cell.replicas[master]
        states[replica.glance()[0]] = state_of(replica), replica.status()["time_ms"]
    assert cell.ask(master, b"SET later 1") == b"+OK\r\n"  # its group says that all before were chosen
    cell.settle()
    return request.param, written(cell, master), states


def test_each_instance(lived: tuple[str, Disk, dict[int, tuple[State, int]]]) -> None:
    name, disk, states = lived
    core = load_core(name)
    for instance, (state, _) in states.items():
        disk.release()
        past = replay_until(disk, core.Replica, core.LogMember, Moment(instance))
        assert past.instance == instance
        assert state_of(past.replica) == state


def test_each_time(lived: tuple[str, Disk, dict[int, tuple[State, int]]]) -> None:
    name, disk, states = lived
    core = load_core(name)
    for state, time_ms in states.values():
        disk.release()
        past = replay_until(disk, core.Replica, core.LogMember, Moment(time_ms=time_ms))
        assert past.time_ms <= time_ms
        assert state_of(past.replica) == state


def test_a_value_that_may_not_have_been_chosen(lived: tuple[str, Disk, dict[int, tuple[State, int]]]) -> None:
    """The log has the last one, but no later group that would say so."""
    name, disk, states = lived
    core = load_core(name)
    for moment, undecided in ((Moment(), 1), (Moment(time_ms=states[max(states)][1]), 0), (Moment(max(states)), 0)):
        disk.release()
        past = replay_until(disk, core.Replica, core.LogMember, moment)
        assert (past.instance, past.undecided) == (max(states), undecided)


def test_sessions_belong_to_a_state() -> None:
    cell = Cell("cython", 1).start()
    master = cell.master()
    assert cell.ask(master, b"FPL.SESSION OPEN").startswith(b"$")
    replica = cell.replicas[master]
    (session,) = entries(replica, replica.status()["time_ms"], sessions=True)
    assert session.database == SESSIONS_AT


def test_a_cell_that_begins_with_an_earlier_state(lived: tuple[str, Disk, dict[int, tuple[State, int]]]) -> None:
    """Its replicas vote, and have everything that was there, and nothing later."""
    name, disk, states = lived
    core = load_core(name)
    instance = sorted(states)[10]
    disk.release()
    past = replay_until(disk, core.Replica, core.LogMember, Moment(instance))
    shelf = Disk("backup")
    handle = write_snapshot(past, shelf)
    snapshot = bytes(shelf.files[snapshot_name(instance)].data)
    assert dict(entry[:2] for entry in entries_in(shelf.open(snapshot_name(instance)), CELL_ID)) == states[instance][0]
    new = {me: Disk(f"r{me}") for me in (1, 2, 3)}
    for me, each in new.items():
        identity = Identity(CELL_ID, "cell", me, f"r{me}")
        lock_empty(each)
        fill(
            each, identity, {1: 11, 2: 12, 3: 13}, handle, lambda file: file.pwrite(snapshot, 0), 1 << 40,
            1 << 30, "always", SEGMENT)
        each.close()
        each.power_cut(Random(me))
        data_dir = open_data_dir(each, identity, new=False, replicas=3, fsync="always", disk_id=99)
        settings = config(me, disk_id=10 + me)
        start = start_up(data_dir, "boot", lambda _, mine=settings: core.Replica(mine), load=load_snapshot)
        assert not data_dir.lost and start.snapshot == instance
        replica = start.replica
        assert replica.incarnation() and replica.highest() == instance + 1
        assert state_of(replica) == states[instance][0]
        assert replica.glance()[3] >= 1 << 30


def test_what_differs() -> None:
    one = [Entry(b"%d" % key, b"x") for key in range(100)] + [Entry(b"7", b"x", 0, database=2)]
    other = [entry._replace(value=b"y") if entry == Entry(b"7", b"x") else entry for entry in one]
    other.remove(Entry(b"50", b"x"))
    other += [Entry(b"new", b"", 5), Entry(b"8", b"x", 0, database=15)]
    other[9] = Entry(b"9", b"x", version=1)
    assert list(differences(one, one)) == []
    assert list(differences(one, other)) == [
        ((0, b"7"), Entry(b"7", b"x"), Entry(b"7", b"y")), ((0, b"9"), Entry(b"9", b"x"), Entry(b"9", b"x", version=1)),
        ((0, b"50"), Entry(b"50", b"x"), None),
        ((0, b"new"), None, Entry(b"new", b"", 5)), ((15, b"8"), None, Entry(b"8", b"x", 0, 15)),
    ]  # fmt: skip
