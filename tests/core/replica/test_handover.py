"""A hand-over: who takes over and how soon, what the clients see, and when it is refused or given up."""

import pytest
from tests.core.log.test_levels import Leveled
from tests.kit.hand import BEAT_US, CELL_ID, CLIENT, LEASE_US, STEP_US

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.spec import handover_codes as H
from fastpaxos_live.spec.formats import HEARTBEAT_ACK, PAUSE, PREVOTE, RELEASE, STREAM_WATCHES
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import HANDOVER_DOUBLINGS, HANDOVER_LEASES

LIMIT_US = HANDOVER_LEASES * LEASE_US + 2 * BEAT_US


def started(core, replicas=3, **settings):
    """Return a cell, its master, and two of the others."""
    cell = Leveled(core, [LEVEL_MAX] * replicas, replicas)
    cell.more = settings
    cell.ready()
    cell.run(2 * BEAT_US)
    cell.settle()
    return cell, cell.master(), *cell.others(cell.master())[:2]


def outcome(cell, master, us=LIMIT_US):
    cell.until(lambda: cell.replicas[master].hand_over_state().outcome != H.HAND_BEGUN, us)
    return cell.replicas[master].hand_over_state().outcome


def hand_over(cell, master, to):
    assert cell.replicas[master].hand_over(to) == H.HAND_BEGUN
    assert outcome(cell, master) == H.HAND_RELEASED
    assert cell.master() == to


@pytest.mark.parametrize("replicas", [2, 3, 5])
def test_the_successor_serves_without_any_timer(core, replicas):
    cell, master, to, *_ = started(core, replicas)
    assert cell.replicas[master].hand_over(to) == H.HAND_BEGUN
    for _ in range(12):
        cell.step(0)
    assert cell.serving() == [to]
    assert not cell.sent(PREVOTE)


@pytest.mark.parametrize("steps", range(3))
def test_pipelines_at_all_replicas_are_executed_once_and_in_order(core, steps):
    cell, master, to, _ = started(core)
    for step in range(12):
        for me in cell.ids:
            cell.feed_client(me, *[b"INCR n%d" % me, b"GET n%d" % me] * 3, b"MULTI", b"INCR n%d" % me, b"EXEC")
        if step == steps:
            assert cell.replicas[master].hand_over(to) == H.HAND_BEGUN
        cell.step(STEP_US)
    expected = b"".join(
        b":%d\r\n$%d\r\n%d\r\n" % (n, len(str(n)), n) if n % 4 else b"+OK\r\n+QUEUED\r\n*1\r\n:%d\r\n" % n
        for n in range(1, 49))
    cell.until(lambda: all(len(replies) >= len(expected) for replies in cell.replies.values()))
    assert cell.replies == dict.fromkeys(cell.ids, expected)
    assert cell.serving() == [to]


@pytest.mark.parametrize("is_changed", [False, True])
@pytest.mark.parametrize("is_queueing", [False, True])
def test_keys_stay_watched_through_two_hand_overs(core, is_queueing, is_changed):
    cell, first, second, third = started(core)
    cell.replicas[first].open_client(0)
    for me in cell.ids:
        assert cell.ask(me, b"MSET a%d 1 b%d 1" % (me, me)) == cell.ask(me, b"WATCH a%d" % me) == b"+OK\r\n"
    hand_over(cell, first, second)
    for me in cell.ids:
        assert cell.ask(me, b"WATCH b%d" % me) == b"+OK\r\n"
        assert not is_queueing or cell.ask(me, b"MULTI") == b"+OK\r\n"
    hand_over(cell, second, third)
    cell.replies[first] = b""
    cell.replicas[first].feed_client(0, b"MSET a1 2 b2 2 a3 2\r\n" if is_changed else b"SET other 1\r\n")
    cell.until(lambda: cell.replies[first])
    for me in cell.ids:
        assert is_queueing or cell.ask(me, b"MULTI") == b"+OK\r\n"
        assert cell.ask(me, b"INCR n%d" % me) == b"+QUEUED\r\n"
        assert cell.ask(me, b"EXEC") == (b"*-1\r\n" if is_changed else b"*1\r\n:1\r\n")
        assert [cell.ask(me, line) for line in (b"MULTI", b"INCR m%d" % me, b"EXEC")][-1] == b"*1\r\n:1\r\n"


def test_tests_that_come_back_late_do_not_replace_later_ones(core):
    cell, master, to, _ = started(core)
    assert cell.ask(to, b"MSET a 1 b 1") == cell.ask(to, b"WATCH a") == b"+OK\r\n"
    cell.replicas[master].hand_over(to)
    cell.until(lambda: cell.sent(STREAM_WATCHES))
    cell.lose.add(STREAM_WATCHES)
    cell.replicas[master].abort_hand_over()
    cell.run(BEAT_US)
    assert cell.ask(to, b"WATCH b") == b"+OK\r\n"
    [answer] = [sent.frame for sent in cell.sent(STREAM_WATCHES) if sent.sender == master]
    late = frame_encode(CELL_ID, STREAM_WATCHES, master, 1, answer.number, extra=answer.extra, payload=answer.payload)
    cell.feed(to, master, 1, late)
    assert cell.ask(master, b"SET b 2") == b"+OK\r\n"
    assert [cell.ask(to, line) for line in (b"MULTI", b"INCR n", b"EXEC")][-1] == b"*-1\r\n"


def test_a_client_that_does_not_read_neither_holds_it_up_nor_loses_a_reply(core):
    cell, master, to, other = started(core)
    assert cell.ask(master, b"SETRANGE k 499999 x") == b":500000\r\n"
    cell.deaf.add(other)
    cell.feed_client(other, *[b"GET k"] * 8)
    cell.run(BEAT_US)
    hand_over(cell, master, to)
    assert cell.replicas[other].drain_client(CLIENT) == 8 * (b"$500000\r\n" + b"\0" * 499_999 + b"x\r\n")


def test_a_read_that_waits_for_its_confirmation_is_answered_first(core):
    cell, master, to, _ = started(core, quorum_reads=True)
    cell.lose.add(HEARTBEAT_ACK)
    cell.feed_client(master, b"GET k")
    cell.replicas[master].hand_over(to)
    cell.run(BEAT_US)
    cell.lose.clear()
    assert cell.master(to) and cell.replies[master] == b"$-1\r\n"


def test_refusals_name_their_cause(core):
    cell, master, dead, late = started(core)
    replica = cell.replicas[master]
    assert cell.replicas[dead].hand_over(0) == H.HAND_NOT_MASTER
    assert replica.hand_over(master) == replica.hand_over(9) == H.HAND_NO_VOTER
    cell.held.add(late)
    assert cell.ask(master, b"SET k v") == b"+OK\r\n"
    cell.stop(dead)
    assert replica.hand_over(dead) == H.HAND_UNREACHABLE
    cell.run(LEASE_US + 2 * BEAT_US)
    assert replica.hand_over(late) == replica.hand_over(0) == H.HAND_LAGS
    assert not cell.sent(PAUSE)


@pytest.mark.parametrize("trouble", ["silent", "disk", "stopping", "restarted", "aborted", "no answer"])
def test_the_master_goes_on_if_the_successor_is_not_ready(core, trouble):
    cell, master, to, other = started(core)
    if trouble == "silent":
        cell.isolate(to)
    elif trouble == "disk":
        cell.held.add(to)
    elif trouble == "stopping":
        cell.replicas[to].refuse_requests()
    elif trouble == "restarted":
        cell.stop(to)
        cell.boot(to)
    elif trouble == "no answer":
        cell.lose.add(PAUSE)
    assert cell.ask(master, b"SET k v") == b"+OK\r\n"
    assert cell.replicas[master].hand_over(to) == H.HAND_BEGUN
    assert cell.replicas[master].hand_over(to) == H.HAND_UNDER_WAY
    cell.step()
    if trouble == "aborted":
        cell.replicas[master].abort_hand_over()
    for me in (master, other):
        cell.replies[me] = b""
        cell.feed_client(me, b"SET k w")
    assert outcome(cell, master) == {
        "silent": H.HAND_UNREACHABLE, "disk": H.HAND_LAGS, "stopping": H.HAND_UNABLE, "restarted": H.HAND_UNABLE,
        "aborted": H.HAND_ABORTED, "no answer": H.HAND_BUSY}[trouble]
    cell.until(lambda: cell.replies[master] == cell.replies[other] == b"+OK\r\n", BEAT_US)
    assert cell.serving() == [master] and not cell.sent(RELEASE)


def test_a_successor_that_has_restarted_declines(core):
    cell, master, to, _ = started(core)
    cell.lose.add(RELEASE)
    assert cell.replicas[master].hand_over(to) == H.HAND_BEGUN
    cell.until(lambda: cell.sent(RELEASE))
    release = cell.sent(RELEASE)[0].frame
    cell.stop(to)
    cell.boot(to)
    cell.feed(to, master, 0, frame_encode(CELL_ID, RELEASE, master, 1, release.number, extra=to))
    cell.step()
    assert (cell.rows(to, "handover.decline"), cell.rows(to, "handover.succeed")) == (1, 0)
    assert cell.ask(cell.master(), b"SET k w") == b"+OK\r\n"


def test_periodic_boosts_do_not_keep_it_from_ending(core):
    cell, master, to, _ = started(core, boost_us=3 * BEAT_US)
    cell.lose.add(PAUSE)
    assert cell.replicas[master].hand_over(to) == H.HAND_BEGUN
    cell.run(BEAT_US)
    number = cell.replicas[master].status()["sequence_number"]
    cell.run(4 * BEAT_US)
    assert cell.replicas[master].status()["sequence_number"] == number
    cell.lose.clear()
    assert outcome(cell, master) == H.HAND_RELEASED


def test_each_time_out_doubles_the_time_until_one_succeeds(core):
    def leases_of_an_attempt():
        began = cell.now_us
        cell.lose.add(PAUSE)
        assert cell.replicas[master].hand_over(to) == H.HAND_BEGUN
        while cell.replicas[master].hand_over_state().outcome == H.HAND_BEGUN:
            cell.step(BEAT_US // 2)
        cell.lose.clear()
        return (cell.now_us - began) // LEASE_US

    cell, master, to, _ = started(core)
    assert [leases_of_an_attempt() for _ in range(HANDOVER_DOUBLINGS + 2)] == [2, 4, 8, 16, 16]
    hand_over(cell, master, to)
    hand_over(cell, to, master)
    assert leases_of_an_attempt() == HANDOVER_LEASES


def test_a_silent_bystander_delays_it_by_at_most_a_lease(core):
    cell, master, to, other = started(core)
    cell.isolate(other)
    cell.replicas[master].hand_over(0)
    assert outcome(cell, master, LEASE_US + BEAT_US) == H.HAND_RELEASED
    assert cell.master() == to


def test_another_is_elected_if_the_successor_dies_at_the_last_moment(core):
    cell, master, to, other = started(core)
    cell.replicas[master].hand_over(to)
    assert outcome(cell, master) == H.HAND_RELEASED
    cell.stop(to)
    began = cell.now_us
    assert cell.ask(other, b"SET k v") == b"+OK\r\n"
    assert cell.now_us - began < 2 * LEASE_US


def test_a_pause_whose_master_has_died_holds_no_request_beyond_the_wait_for_a_master(core):
    cell, master, to, other = started(core, wait_master_us=BEAT_US)
    cell.replicas[master].hand_over(to)
    cell.step()
    cell.stop(master)
    cell.stop(to)
    began = cell.now_us
    assert cell.ask(other, b"GET k").startswith(b"-CLUSTERDOWN")
    assert cell.now_us - began < 2 * BEAT_US


def test_an_old_release_ends_no_later_grant(core):
    cell, first, second, third = started(core)
    hand_over(cell, first, second)
    old = cell.sent(RELEASE)[0].frame
    hand_over(cell, second, first)
    cell.run(BEAT_US)
    cell.feed(third, first, 0, frame_encode(CELL_ID, RELEASE, first, 1, old.number, extra=third))
    assert cell.replicas[third].status()["master"] == first
    cell.run(BEAT_US)
    assert cell.serving() == [first]


@pytest.mark.parametrize(("type", "fields"), [
    (RELEASE, {"extra": 10}), (PAUSE, {"flags": 4}), (PAUSE, {"extra": 1 << 60}), (PAUSE, {"flags": 2}),
    (STREAM_WATCHES, {"payload": b"no operation"})])
def test_frames_that_no_replica_sends_end_the_connection(core, type, fields):
    cell, master, to, _ = started(core)
    number = cell.replicas[master].status()["sequence_number"]
    assert not cell.replicas[to].feed_peer(master, int(type != RELEASE), frame_encode(
        CELL_ID, type, master, 1, number, **fields))
