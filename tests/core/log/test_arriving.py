"""The bytes of a long ACCEPT show that its sender lives, and a long write may take longer. Sizes are scaled down."""

import pytest
from tests.kit.hand import BEAT_US, CELL_ID, CLIENT, LEASE_US, Cell, frames_of

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.spec.formats import ACK, ENTRY, FETCH, HEARTBEAT, LEARN, PREVOTE, PROPOSE
from fastpaxos_live.spec.limits import ARRIVING_US, DISK_BYTES_HIGH, STORING_US
from fastpaxos_live.testing import request

UNIT = 4000  # in place of a MiB
VALUE = b"v" * (100 * UNIT)
TIMEOUT_US = 1_000_000
WAY_US = 5 * TIMEOUT_US  # of the value, over a link
RATE = len(VALUE) * 1000 // WAY_US  # bytes in a step
LEAST_RATE = UNIT * 1000 // ARRIVING_US
QUICK_US = 15_000  # of an election


def start(core, replicas=3, rate=RATE):
    cell = Cell(core, replicas, long_frame_bytes=UNIT, patience_us=TIMEOUT_US, write_timeout_us=60_000_000).ready()
    master = cell.master()
    cell.slow = {(master, other): rate for other in cell.others(master)} if rate else {}
    cell.replies[master] = b""
    cell.replicas[master].feed_client(CLIENT, request(b"SET", b"k", VALUE))
    return cell, master


def pause_us(cell, among):
    begun = cell.now_us
    cell.until(lambda: set(cell.serving()) & set(among), 60_000_000)
    return cell.now_us - begun


@pytest.mark.parametrize("replicas", [3, 5])
def test_an_entry_that_takes_five_timeouts_causes_no_election(core, replicas):
    cell, master = start(core, replicas)
    cell.run(WAY_US * 9 // 10)
    statuses = [replica.status() for replica in cell.replicas.values()]
    assert all(status["master"] == master and status["caught_up"] for status in statuses)
    assert cell.replicas[master].status()["heard"] == list(cell.ids)
    assert cell.replicas[master].glance().lease_us_left == 0
    cell.until(lambda: cell.replies[master])
    assert cell.replies[master] == b"+OK\r\n" and not cell.sent(PREVOTE) and not cell.sent(FETCH)
    assert len(cell.sent(ACK, instance=0, sent=0)) <= (replicas - 1) * (WAY_US // BEAT_US + 1)


def test_a_restarted_follower_gets_no_vote_from_one_that_receives(core):
    cell, master = start(core)
    restarted = cell.others(master)[0]
    cell.stop(restarted)
    cell.cut = {(master, restarted), (restarted, master)}
    cell.boot(restarted)
    cell.until(lambda: cell.replies[master])
    assert cell.replies[master] == b"+OK\r\n" and cell.sent(PREVOTE)


def test_a_trickle_holds_no_cell(core):
    cell, master = start(core, rate=LEAST_RATE // 4)
    assert pause_us(cell, cell.others(master)) < 2 * TIMEOUT_US


def test_a_master_that_stops_is_replaced_after_the_timeout(core):
    cell, master = start(core)
    cell.run(WAY_US // 2)
    del cell.replicas[master]
    assert TIMEOUT_US - BEAT_US < pause_us(cell, cell.others(master)) < TIMEOUT_US + 3 * QUICK_US


def test_a_master_that_dies_is_replaced_at_once_though_its_kernel_sends_on(core):
    cell, master = start(core)
    cell.run(WAY_US // 2)
    del cell.replicas[master]
    for replica in cell.replicas.values():
        replica.note_death(master, 0)
    cell.held = set(cell.replicas)
    for _ in range(2 * BEAT_US // 1000):
        for id in cell.replicas:
            cell.feed(id, master, 0, cell.passed(master, id, 0, b""))
        cell.step()
    cell.held = set()
    assert pause_us(cell, cell.others(master)) < QUICK_US
    assert all(replica.rows()["election.receive"] <= WAY_US // 2 // BEAT_US + 1 for replica in cell.replicas.values())


def test_a_broken_link_ends_the_wait(core):
    cell, master = start(core)
    cell.run(WAY_US // 2)
    cell.stop(master)
    assert pause_us(cell, cell.others(master)) < 2 * QUICK_US


def test_a_master_gives_up_if_only_a_minority_takes_its_entry(core):
    cell, master = start(core, 5)
    for other in cell.others(master)[1:]:
        cell.isolate(other)
    cell.until(lambda: not cell.serving(), 2 * TIMEOUT_US + LEASE_US)


def test_a_follower_that_answers_and_one_that_receives_are_a_majority_with_the_master(core):
    cell, master = start(core, 5)
    fast, _, *dead = cell.others(master)
    del cell.slow[master, fast]
    for other in dead:
        cell.stop(other)
    cell.until(lambda: cell.replies[master])
    assert cell.replies[master] == b"+OK\r\n"


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_successor_whose_first_frame_is_long(core, is_killed):
    cell, master = start(core, 5)
    heir, *others = cell.others(master)
    del cell.slow[master, heir]
    cell.run(WAY_US // 2)
    cell.cut = {(id, other) for id in others for other in others}  # so that the heir wins
    cell.slow = {(heir, other): RATE for other in others}
    cell.stop(master)
    if is_killed:
        cell.run(WAY_US // 2)
        cell.cut = set()
        cell.stop(heir)
        assert pause_us(cell, others) < 3 * QUICK_US
        assert all(replica.rows()["election.cut_off"] == 1 for replica in cell.replicas.values())
    else:
        cell.until(lambda: cell.replicas[heir].rows()["reign.begin"])
        cell.cut = set()
        assert cell.master() == heir and cell.rows(heir, "reign.begin") == 1
    cell.settle()
    assert {cell.get(id, b"k") for id in cell.replicas} == {None if is_killed else VALUE}


def test_a_long_write_may_take_longer(core):
    cell, master = start(core, rate=0)
    cell.held = {master}
    cell.run(4 * LEASE_US + len(VALUE) // UNIT * STORING_US - BEAT_US)
    assert cell.serving() == [master]
    cell.until(lambda: master not in cell.serving(), 2 * BEAT_US)


@pytest.mark.long(but=1)
def test_a_huge_entry_that_waits_for_the_disk_keeps_out_no_other(core):
    cell = Cell(core, value_bytes_max=128 << 20).ready()
    master = cell.master()
    late = cell.others(master)[0]
    cell.held, cell.replies[master] = {late}, b""
    cell.replicas[master].feed_client(CLIENT, request(b"SET", b"k", bytes(2 * DISK_BYTES_HIGH + 1)))
    cell.until(lambda: cell.replies[master])
    assert cell.ask(master, b"INCR n") == b":1\r\n"
    assert cell.replicas[late].highest() == cell.replicas[master].highest() and not cell.sent(FETCH)


@pytest.mark.long(but=1)
def test_the_largest_entry_keeps_no_heartbeat_out_of_a_channel(core):
    cell = Cell(core, value_bytes_max=128 << 20).ready()
    master = cell.master()
    replica = cell.replicas[master]
    replica.feed_client(CLIENT, request(b"SET", b"k", bytes(70 << 20)))
    for _ in range(2):
        cell.now_us += BEAT_US
        replica.turn(cell.now_us, cell.wall_ms(master))
    *_, last = frames_of(output := replica.drain_peer(cell.others(master)[0], 0))
    assert len(output) > 70 << 20 and last.type == HEARTBEAT


class SlowReads:
    """A replica whose reads of the log wait."""

    def __init__(self, replica):
        self.replica, self.reads = replica, []

    def __getattr__(self, name):
        return getattr(self.replica, name)

    def drain_reads(self):
        self.reads += self.replica.drain_reads()
        return []


def lagging(core):
    cell = Cell(core, 5, long_frame_bytes=UNIT, fetch_bytes=UNIT).ready()
    master = cell.master()
    late = cell.others(master)[0]
    cell.stop(late)
    cell.ask(master, request(b"SET", b"k", VALUE)[:-2])
    for _ in range(200):  # the entry leaves the memory
        cell.ask(master, b"INCR n")
    cell.settle()
    cell.replicas = {id: SlowReads(replica) for id, replica in cell.replicas.items()}
    cell.boot(late)
    return cell, late


def long_reads(cell, late):
    """Finish the short reads, and return the replica of each long one that waits."""
    for id in cell.replicas.keys() - {late}:
        reads = cell.replicas[id].reads
        while reads and reads[0].length < len(VALUE):
            position, length = reads.pop(0)
            cell.replicas[id].read_done(position, cell.log(id)[position : position + length])
    return [id for id in sorted(cell.replicas.keys() - {late}) for _ in cell.replicas[id].reads]


def test_a_long_entry_is_read_by_one_peer_until_that_is_late_and_by_each_once(core):
    cell, late = lagging(core)
    cell.until(lambda: long_reads(cell, late))
    cell.run(len(VALUE) // UNIT * STORING_US)
    [first] = long_reads(cell, late)
    cell.run(5 * len(VALUE) // UNIT * STORING_US)
    assert long_reads(cell, late) == cell.others(late) and len(cell.sent(FETCH)) > 5
    [(position, length)] = cell.replicas[first].reads
    cell.replicas[first].read_done(position, cell.log(first)[position : position + length])
    instance = cell.sent(FETCH)[-1].frame.instance
    cell.feed(first, late, 1, frame_encode(CELL_ID, FETCH, late, 1, instance=instance))  # it crosses the reply
    assert cell.replicas[first].replica.drain_reads() == []
    cell.until(lambda: cell.get(late, b"k") == VALUE)
    assert len(cell.sent(LEARN, instance=instance)) == 1


def test_a_peer_that_dies_during_a_long_read_is_not_waited_for(core):
    cell, late = lagging(core)
    cell.until(lambda: long_reads(cell, late))
    cell.run(BEAT_US)
    cell.stop(*long_reads(cell, late))
    cell.until(lambda: long_reads(cell, late), 2 * LEASE_US)


@pytest.mark.parametrize("replicas", [3, 5])
def test_a_candidate_has_time_for_promises_that_carry_a_long_entry(core, replicas):
    cell, master = start(core, replicas, rate=0)
    cell.lose = {ACK}
    cell.run(BEAT_US)
    cell.stop(master)
    cell.lose, cell.slow = set(), {(id, other): RATE for id in cell.replicas for other in cell.others(id)}
    assert pause_us(cell, cell.replicas) < 2 * WAY_US + TIMEOUT_US
    assert sum(cell.rows(id, "coordinator.stand") for id in cell.replicas) == 1
    cell.settle()
    assert {cell.get(id, b"k") for id in cell.replicas} == {VALUE}


def test_a_candidate_names_its_number_only_once_its_promise_is_durable(core):
    cell = Cell(core, long_frame_bytes=UNIT, patience_us=TIMEOUT_US).ready()
    master = cell.master()
    cell.held = {*cell.others(master)}
    cell.stop(master)
    cell.wire.clear()
    cell.until(lambda: any(cell.rows(id, "coordinator.stand") for id in cell.held))
    candidate, other = sorted(cell.held, key=lambda id: not cell.rows(id, "coordinator.stand"))
    late_answer = frame_encode(CELL_ID, ENTRY, other, 1, number=1, instance=100, payload=VALUE)
    cell.feed(candidate, other, 0, late_answer[: 10 * UNIT])
    cell.step()
    assert cell.rows(candidate, "coordinator.partial_entry") and not cell.sent(PROPOSE)


def test_the_master_waits_for_answers_to_the_frames_behind_a_long_entry(core):
    cell, master = start(core)
    cell.run(WAY_US * 9 // 10)
    cell.held = {*cell.others(master)}
    cell.until(lambda: all(len(cell.unfinished.get(id, (0, b""))[1]) > len(VALUE) for id in cell.held))
    backlog = max(map(len, cell.under_way.values()))
    cell.slow = dict.fromkeys(cell.slow, backlog * 1000 // (2 * TIMEOUT_US))
    cell.run(3 * TIMEOUT_US)
    assert not cell.rows(master, "reign.no_quorum")
    cell.held.clear()
    cell.until(lambda: cell.replies[master])
    assert cell.replies[master] == b"+OK\r\n"
