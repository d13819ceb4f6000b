"""The level of a cell: who raises it and when, what must be durable before, and who is kept out afterwards."""

import pytest
from tests.kit.hand import CELL_ID, LEASE_US, Cell, config, parts_of

from fastpaxos_live.codec.frames import Member, frame_encode, members_encode, value_header, value_level
from fastpaxos_live.cores import load_core
from fastpaxos_live.spec.formats import ACCEPT, HEARTBEAT_ACK, LEARN, OPERATIONS, STREAM_DATA, STREAM_UNMARKED
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN


class Leveled(Cell):
    """A cell whose driver records levels."""

    def __init__(self, core, programs, replicas=3):
        super().__init__(core, replicas)
        self.programs = dict(zip(self.ids, programs, strict=True))
        self.stored = dict.fromkeys(self.ids, 1)
        self.unrecorded = set()  # replicas whose meta.json can't be written
        self.disks = {me: (1000 + me, 1) for me in self.ids}

    def boot(self, me):
        self.own[me] = {"level_max": self.programs[me], "level_stored": self.stored[me]}
        super().boot(me)

    def step(self, us=5000):
        super().step(us)
        for me, replica in self.replicas.items():
            assert self.level_on_disk(me) <= self.stored[me]
            if me not in self.unrecorded and (level := replica.level_wanted()):
                self.stored[me] = level
                replica.level_stored(level)

    def level_on_disk(self, me):
        newest = self.records(me, max(0, len(self.groups[me]) - 2))
        return max((value_level(f.payload) for group in newest for f in group if f.type in (ACCEPT, LEARN)), default=1)

    def levels(self):
        return [replica.levels().current for replica in self.replicas.values()]

    def replace(self, me, program):
        self.stop(me)
        self.programs[me] = program
        self.boot(me)

    def restart(self, program, *ids):
        """Stop all replicas, and start these (or all) with that program."""
        for me in list(self.replicas):
            self.stop(me)
        self.programs = dict.fromkeys(self.ids, program)
        for me in ids or self.ids:
            self.boot(me)


def upgraded(core):
    """Return a cell that older programs began, and its master."""
    cell = Leveled(core, [LEVEL_MIN] * 3).ready()
    assert cell.ask(cell.master(), b"SET k v") == b"+OK\r\n"
    for me in cell.ids:
        cell.replace(me, LEVEL_MAX)
        cell.run(3 * LEASE_US)
    return cell, cell.master()


def test_the_first_master_raises_a_new_cell_without_waiting_for_all(core):
    cell = Leveled(core, [LEVEL_MAX] * 3)
    cell.boot(1), cell.boot(2)
    cell.until(lambda: cell.levels() == [LEVEL_MAX] * 2)
    cell.disks[3] = 1003, 0
    cell.boot(3)
    cell.until(lambda: cell.levels() == [LEVEL_MAX] * 3 and cell.replicas[3].is_back())


def test_a_new_cell_with_an_older_program_stays_at_its_level(core):
    cell = Leveled(core, (LEVEL_MAX, LEVEL_MAX, LEVEL_MIN))
    cell.start().isolate(3)
    assert cell.ask(cell.master(1, 2), b"SET k v") == b"+OK\r\n"
    assert max(cell.levels()) == max(cell.stored.values()) == LEVEL_MIN


def test_a_new_cell_has_the_highest_level_also_if_its_driver_records_none(core):
    cell = Cell(core).ready()
    assert cell.replicas[1].levels() == (LEVEL_MAX, LEVEL_MAX, LEVEL_MAX, [0, *[LEVEL_MAX] * 3])


def test_the_level_rises_only_when_asked_and_if_all_members_support_it(core):
    cell, master = upgraded(core)
    follower = cell.others(master)[0]
    assert cell.levels() == [LEVEL_MIN] * 3 and set(cell.stored.values()) == {LEVEL_MIN}
    with pytest.raises(ValueError, match="only the master"):
        cell.replicas[follower].raise_level()
    cell.stop(follower)
    assert cell.replicas[master].raise_level() == [follower]
    cell.programs[follower] = LEVEL_MIN
    cell.boot(follower)
    assert cell.replicas[master].raise_level() == [follower]
    cell.run(LEASE_US)
    assert set(cell.stored.values()) == {LEVEL_MIN}
    cell.replace(follower, LEVEL_MAX)
    assert cell.replicas[master].raise_level() == []
    cell.until(lambda: cell.levels() == [LEVEL_MAX] * 3)
    assert value_level(cell.replicas[follower].members()) == LEVEL_MAX
    cell.run(2 * LEASE_US)
    cell.replace(follower, LEVEL_MAX)
    assert cell.replicas[follower].levels().current == LEVEL_MAX  # from its log alone


def test_nothing_is_written_before_the_directory_has_the_level(core):
    cell, master = upgraded(core)
    cell.unrecorded = set(cell.others(master))
    cell.replicas[master].raise_level()
    cell.run(LEASE_US // 2)  # each step compares the disks with the directories
    assert cell.levels() == [LEVEL_MIN] * 3
    cell.unrecorded.pop()
    cell.until(lambda: cell.replicas[master].levels().current == LEVEL_MAX)


def test_a_master_that_cannot_record_the_level_steps_down(core):
    cell, master = upgraded(core)
    cell.unrecorded = {master}
    cell.replicas[master].raise_level()
    cell.until(lambda: cell.levels() == [LEVEL_MAX] * 3)
    cell.master(*cell.others(master))


def test_a_master_finishes_a_rise_that_its_directory_has_recorded(core):
    cell = Leveled(core, [LEVEL_MIN], 1).ready()
    assert cell.ask(1, b"SET k v") == b"+OK\r\n"
    cell.stored[1] = LEVEL_MAX  # and then it crashed
    cell.replace(1, LEVEL_MAX)
    cell.until(lambda: cell.levels() == [LEVEL_MAX])


def test_no_frame_passes_between_a_level_and_an_older_program(core):
    make = load_core(core).Replica
    newer, older = make(config(1, level_stored=LEVEL_MAX)), make(config(2, level_max=1))
    for replica, peer, program in (newer, 2, 1), (older, 1, LEVEL_MAX):
        replica.start(1, 1)
        replica.meet_level(peer, program)
        replica.open_peer(peer, 0)
    assert not newer.feed_peer(2, 0, frame_encode(CELL_ID, HEARTBEAT_ACK, 2, 1, 1 << 24 | 1 << 16 | 1))

    def accept(level):
        value = members_encode(CELL_ID, 0, [Member(id, 0, 1, 0, b"") for id in (1, 2, 3)], level)
        return frame_encode(CELL_ID, ACCEPT, 1, 1, 1 << 24 | 1 << 16 | 1, 1, payload=value)

    assert older.feed_peer(1, 0, accept(1)) and not older.feed_peer(1, 0, accept(2))


@pytest.mark.parametrize("levels", [{"level_max": 0}, {"level_max": 99}, {"level_max": 1, "level_stored": 2}])
def test_impossible_levels_are_refused(core, levels):
    with pytest.raises(ValueError, match="level_max"):
        load_core(core).Replica(config(1, **levels))


# --- a cell below LEVEL_MIN. Programs with a lower `level_max` write its logs
OK = b"+OK\r\n"
OLD_LEVELS = range(1, LEVEL_MIN)


class Rising(Leveled):
    """A cell that was written at an old level, in which no replica of today may serve below LEVEL_MIN."""

    stalled = 0  # this replica gets no entries

    def __init__(self, core, level):
        super().__init__(core, [level] * 3)
        self.more["redirect"] = 2  # followers forward
        self.ready()
        assert self.ask(self.master(), b"SET k v") == OK
        self.settle()

    def step(self, us=5000):
        super().step(us)
        for me in self.serving():
            assert self.replicas[me].levels().current >= min(LEVEL_MIN, self.programs[me])

    def passed(self, sender, receiver, channel, data):
        lost = (ACCEPT, LEARN) if receiver == self.stalled else ()
        return b"".join(part for frame, part in parts_of(data) if frame.type not in lost)

    def level_of_write(self, me, key):
        """Return the level that the log of a replica has at the entry that writes this key."""
        frames = [frame for group in self.records(me) for frame in group if frame.type in (ACCEPT, LEARN)]
        values = [value for _, value in sorted({frame.instance: frame.payload for frame in frames}.items())]
        at = next(at for at, value in enumerate(values) if value_header(value).kind == OPERATIONS and key in value)
        return max(map(value_level, values[:at]))

    def raising(self):
        """Wait until a replica has applied its epoch and asks for the rise, and return its id."""
        self.until(lambda: any(one.levels().needed == LEVEL_MIN for one in self.replicas.values()))
        return next(me for me, one in self.replicas.items() if one.levels().needed == LEVEL_MIN)


@pytest.mark.parametrize("level", OLD_LEVELS)
def test_an_old_cell_is_raised_before_the_writes_that_wait_at_its_replicas(core, level):
    cell = Rising(core, level)
    cell.restart(LEVEL_MAX)
    for me in cell.ids:
        cell.replies[me] = b""
        cell.feed_client(me, b"SET waiting%d v" % me, b"GET k")
    cell.until(lambda: set(cell.replies.values()) == {OK + b"$1\r\nv\r\n"})
    cell.settle()
    assert cell.levels() == [LEVEL_MIN] * 3 and set(cell.stored.values()) == {LEVEL_MIN}
    assert [cell.level_of_write(1, b"waiting%d" % me) for me in cell.ids] == [LEVEL_MIN] * 3
    assert len({replica.status()["state_sum"] for replica in cell.replicas.values()}) == 1


@pytest.mark.parametrize("level", OLD_LEVELS)
def test_a_majority_with_different_last_entries_raises_the_cell(core, level):
    cell = Rising(core, level)
    master = cell.master()
    behind, ahead = cell.others(master)
    cell.isolate(behind)
    assert cell.ask(master, b"SET chosen v") == OK
    cell.isolate(master)
    cell.feed_client(master, b"SET lost v")
    cell.run(20_000)
    cell.cut.clear()
    cell.restart(LEVEL_MAX, behind, ahead)
    assert cell.ask(behind, b"APPEND chosen w") == b":2\r\n"
    cell.boot(master)
    cell.until(lambda: cell.levels() == [LEVEL_MIN] * 3)
    cell.settle()
    assert [cell.get(master, key) for key in (b"k", b"chosen", b"lost")] == [b"v", b"vw", None]
    assert len({replica.status()["state_sum"] for replica in cell.replicas.values()}) == 1


@pytest.mark.parametrize("steps", range(5))
def test_the_next_master_ends_a_rise_whose_master_died(core, steps):
    cell = Rising(core, 1)
    cell.restart(LEVEL_MAX)
    first = cell.raising()
    for _ in range(steps):
        cell.step()
    cell.stop(first)
    assert cell.ask(cell.master(), b"SET later v") == OK
    cell.boot(first)
    cell.until(lambda: cell.get(first, b"later"))
    assert cell.levels() == [LEVEL_MIN] * 3 and cell.level_of_write(cell.others(first)[0], b"later") == LEVEL_MIN


def test_nobody_serves_until_a_majority_can_record_the_level(core):
    cell = Rising(core, 1)
    cell.restart(LEVEL_MAX)
    cell.unrecorded = {2, 3}
    cell.run(4 * LEASE_US)
    assert not cell.serving()
    cell.unrecorded.pop()
    assert cell.ask(cell.master(), b"SET later v") == OK


@pytest.mark.parametrize("full", [(1,), (1, 2, 3)])
def test_full_disks_do_not_keep_a_cell_at_its_old_level(core, full):
    cell = Rising(core, 1)
    cell.restart(LEVEL_MAX)
    for me in full:
        cell.replicas[me].limit_log(len(cell.log(me)))
    assert cell.ask(cell.master(), b"GET k") == b"$1\r\nv\r\n"


def test_a_follower_that_lags_below_the_rise_forwards_as_any_other(core):
    cell = Rising(core, 1)
    cell.restart(LEVEL_MAX, 1, 2)
    master = cell.master()
    cell.settle()
    cell.stalled = 3
    cell.boot(3)
    cell.until(lambda: cell.replicas[3].status()["master"] == master)
    cell.replicas[3].meet_level(master, 1)  # even if it did not know the master's program
    assert cell.ask(3, b"HTTL h FIELDS 1 a") == b"*1\r\n:-2\r\n"
    assert [cell.ask(3, line) for line in (b"MULTI", b"HLEN h", b"EXEC")][-1] == b"*1\r\n:0\r\n"
    assert cell.ask(3, b"FUNCTION LIST") == b"*0\r\n"
    assert cell.replicas[3].levels().current == 1
    frames = [sent.frame for sent in cell.sent(STREAM_DATA)]
    assert frames and all(frame.commit and not frame.flags & STREAM_UNMARKED for frame in frames)
