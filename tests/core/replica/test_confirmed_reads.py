"""Reads that a majority confirms: whom the master asks, what that does not wait for, and a lost mastership."""

import pytest
from tests.kit.hand import BEAT_US, CLIENT, LEASE_US, STEP_US, Cell
from tests.kit.solo import cell_of

from fastpaxos_live.config.cell import replica_config
from fastpaxos_live.spec.formats import ACCEPT, CONFIRM, CONFIRMED, HEARTBEAT, HEARTBEAT_ACK, PROPOSE, STREAM_DATA

OLD, NEW, OK = b"$3\r\nold\r\n", b"$3\r\nnew\r\n", b"+OK\r\n"
CHANGED = b"-TRYAGAIN the master changed, nothing was done\r\n"


def filled(core, replicas=3, **more):
    by_default = replica_config(cell_of(3), "r1", seed=1)["quorum_reads"]
    cell = Cell(core, replicas, quorum_reads=by_default, **more).ready()
    master = cell.master()
    assert cell.ask(master, b"SET key old") == OK
    cell.settle()
    cell.replies[master] = b""
    return cell, master


def steps_for(cell, me, request, reply):
    began = cell.now_us
    assert cell.ask(me, request) == reply
    return (cell.now_us - began) // STEP_US


def frozen_and_replaced(core, replicas=3):
    """Return a cell whose former master has not noticed that another one has set the key, and those two."""
    cell, old = filled(core, replicas)
    frozen, at = cell.replicas.pop(old), cell.now_us
    new = cell.master(*cell.others(old))
    assert cell.ask(new, b"SET key new") == OK
    cell.settle()
    cell.replicas[old] = Behind(frozen, cell.now_us - at)
    assert frozen.status()["lease_us_left"]
    return cell, old, new


class Behind:
    """A replica whose clocks have stood still for that long."""

    def __init__(self, replica, lost_us):
        self._replica, self._lost_us = replica, lost_us

    def __getattr__(self, name):
        method = getattr(self._replica, name)
        if name not in ("turn", "clock"):
            return method
        return lambda boot_us, wall_ms: method(boot_us - self._lost_us, wall_ms - self._lost_us // 1000)


def replies_to(cell, me, *requests, until):
    cell.feed_client(me, *requests)
    cell.until(lambda: cell.replies[me].endswith(until) or cell.replicas[me].is_closing(CLIENT))
    assert not cell.replicas[me].is_closing(CLIENT)
    return cell.replies[me]


# --- whom the master asks
def test_a_read_waits_for_a_majority(core):
    cell, master = filled(core)
    cell.isolate(master)
    cell.feed_client(master, b"GET key")
    cell.run(LEASE_US // 4)
    assert cell.replicas[master].status()["lease_us_left"] > 0 and cell.replies[master] == b""


def test_a_single_replica_is_a_majority(core):
    cell, master = filled(core, 1)
    assert steps_for(cell, master, b"GET key", OLD) == 1


@pytest.mark.parametrize(("replicas", "needed"), [(3, 1), (5, 2)])
def test_the_master_asks_only_as_many_as_a_majority_needs(core, replicas, needed):
    cell, master = filled(core, replicas)
    cell.ask(master, b"GET key")
    cell.wire.clear()
    for _ in range(10):
        assert steps_for(cell, master, b"GET key", OLD) <= 3
    assert len(cell.sent(CONFIRM)) == 10 * needed


def test_the_others_are_asked_when_the_quickest_is_late(core):
    cell, master = filled(core)
    for _ in range(2):
        cell.ask(master, b"GET key")
    silent = cell.sent(CONFIRM)[-1].receiver
    cell.isolate(silent)
    cell.lose = {HEARTBEAT}
    assert steps_for(cell, master, b"GET key", OLD) < BEAT_US // STEP_US // 4
    assert steps_for(cell, master, b"GET key", OLD) <= 3 and cell.sent(CONFIRM)[-1].receiver != silent


def test_heartbeats_confirm_if_no_question_arrives(core):
    cell, master = filled(core)
    cell.lose = {CONFIRM}
    assert steps_for(cell, master, b"GET key", OLD) <= BEAT_US // STEP_US + 3


@pytest.mark.parametrize(("replicas", "is_asked"), [(2, False), (3, False), (5, True)])
def test_a_follower_confirms_the_reads_that_it_forwards(core, replicas, is_asked):
    cell, master = filled(core, replicas)
    assert cell.ask_other(master, b"GET key") == OLD and bool(cell.sent(CONFIRM)) == is_asked


def test_a_connection_that_always_reads_gets_its_replies(core):
    cell, master = filled(core)
    for _ in range(200):
        cell.feed_client(master, b"GET key")
        cell.step()
    assert len(cell.replies[master]) > 190 * len(OLD)


def test_futile_writes_take_no_entry_while_the_connection_awaits_a_confirmation(core):
    cell, master = filled(core)
    for _ in range(20):
        cell.feed_client(master, b"SET key other NX", b"LPOP list")
        cell.step()
    cell.until(lambda: cell.replies[master] == 40 * b"$-1\r\n")
    assert not cell.sent(ACCEPT)


# --- what a confirmation does not wait for
def test_it_waits_for_no_long_entry(core):
    cell, master = filled(core)
    passed = cell.passed
    cell.passed = lambda sender, receiver, channel, data: data if channel else passed(sender, receiver, channel, data)
    cell.slow = {(master, other): 1000 for other in cell.others(master)}
    cell.replicas[master].open_client(CLIENT + 1)
    cell.replicas[master].feed_client(CLIENT + 1, b"SET long " + 60_000 * b"x" + b"\r\n")
    cell.step()
    assert steps_for(cell, master, b"GET key", OLD) <= 3 and any(cell.under_way.values())


@pytest.mark.parametrize("where", ["master", "follower"])
def test_it_waits_for_no_boost(core, where):
    cell, master = filled(core, boost_us=2 * LEASE_US)
    me, number = cell.place(where), cell.replicas[master].status()["sequence_number"]
    carry = cell.carry

    def hold_promises(sender):
        carry(sender)
        if cell.sent(PROPOSE):
            cell.held = set(cell.others(master))

    cell.carry = hold_promises
    cell.until(lambda: cell.held)
    cell.run(3 * STEP_US)
    assert steps_for(cell, me, b"GET key", OLD) <= 4
    assert cell.replicas[master].status()["sequence_number"] == number


def test_a_later_write_confirms_a_read(core):
    cell, master = filled(core)
    cell.lose = {CONFIRMED, HEARTBEAT_ACK}
    assert replies_to(cell, master, b"GET key", b"SET key new", until=OK) == OLD + OK


# --- a master that was frozen with its clocks
@pytest.mark.parametrize("replicas", [3, 5])
@pytest.mark.parametrize(
    ("requests", "replies"),
    [
        ([b"GET key"], NEW),
        ([b"PING", b"GET key", b"STRLEN missing", b"GET key"], b"+PONG\r\n" + NEW + b":0\r\n" + NEW),
        ([b"MULTI", b"GET key", b"EXEC"], OK + b"+QUEUED\r\n*1\r\n" + NEW),
        ([b"GET key", b"PING", b"GET key"], CHANGED + b"+PONG\r\n" + NEW),
        ([b"SELECT 1", b"GET key", b"SELECT 0", b"GET key"], OK + CHANGED + OK + NEW),
        ([b"SET key other NX", b"GET key"], b"$-1\r\n" + NEW),
    ],
)
def test_the_next_master_gets_its_reads(core, replicas, requests, replies):
    cell, old, _ = frozen_and_replaced(core, replicas)
    assert replies_to(cell, old, *requests, until=NEW) == replies


def assert_refused(core, requests, replies):
    cell, old, _ = frozen_and_replaced(core)
    cell.isolate(old)
    cell.feed_client(old, *requests)
    cell.run(10 * STEP_US)
    cell.cut.clear()
    assert replies_to(cell, old, until=replies) == replies
    assert cell.ask(old, b"GET key") == NEW, "the connection goes on"


def test_a_transaction_that_watches_keys_is_not_repeated(core):
    assert_refused(core, [b"WATCH key", b"MULTI", b"GET key", b"EXEC"], OK + OK + b"+QUEUED\r\n" + CHANGED)


def test_a_read_shares_the_error_of_the_write_behind_it(core):
    assert_refused(core, [b"GET key", b"SET key lost"], 2 * CHANGED)


def test_a_pop_does_not_time_out_by_what_a_former_master_has(core):
    assert_refused(core, [b"BLPOP list 0.001"], CHANGED)


def test_a_read_is_not_repeated_in_the_database_before_a_skipped_select(core):
    cell, old, _ = frozen_and_replaced(core)
    replica = cell.replicas[old]
    cell.isolate(old)
    replica.confirm()
    cell.run(10 * STEP_US)  # so the open round is late, and the next one does not begin
    cell.feed_client(old, b"GET key", b"CLIENT REPLY SKIP", b"SELECT 1", b"GET key")
    assert replica.drain_calls()
    replica.mute_client(CLIENT, 1)
    replica.answer(CLIENT, OK)
    cell.run(5 * STEP_US)
    cell.cut.clear()
    cell.until(lambda: replica.is_closing(CLIENT) or cell.replies[old])
    assert cell.replies[old] == b""


def test_a_follower_of_five_does_not_confirm_alone(core):
    cell, old = filled(core, 5)
    follower, *others = cell.others(old)
    frozen, at = {me: cell.replicas.pop(me) for me in (old, follower)}, cell.now_us
    assert cell.ask(cell.master(*others), b"SET key new") == OK
    cell.replicas |= {me: Behind(replica, cell.now_us - at) for me, replica in frozen.items()}
    cell.cut = {(other, me) for other in others for me in frozen}
    cell.feed_client(follower, b"GET key")
    cell.run(LEASE_US // 4)
    assert cell.sent(STREAM_DATA) and cell.replies[follower] == b""


def test_a_read_stands_if_the_next_master_takes_over_the_write_behind_it(core):
    cell, old = filled(core)
    cell.cut = {(other, old) for other in cell.others(old)}
    cell.feed_client(old, b"GET key", b"SET key new")
    cell.master(*cell.others(old))
    cell.cut.clear()
    assert replies_to(cell, old, until=OK) == OLD + OK


def test_a_master_that_is_elected_again_repeats_its_reads(core):
    cell, master = filled(core)
    for other in cell.others(master):
        cell.stop(other)
        cell.own[other] = {"election_us": 5_000_000}
    cell.feed_client(master, b"GET key")
    cell.until(lambda: not cell.serving())
    for other in cell.others(master):
        cell.boot(other)
    assert replies_to(cell, master, until=OLD) == OLD and cell.serving() == [master]


def test_without_a_next_master_the_reads_get_errors(core):
    cell, master = filled(core, write_timeout_us=3 * LEASE_US)
    cell.isolate(master)
    replies = replies_to(cell, master, b"GET key", b"GET key", until=b"nothing was done\r\n")
    assert replies.count(b"-TRYAGAIN") == 2


def test_the_driver_gets_a_confirmation(core):
    cell, old, new = frozen_and_replaced(core)
    rounds = {me: cell.replicas[me].confirm() for me in (old, new)}
    for _ in range(5):
        assert not cell.replicas[old].is_confirmed(rounds[old])
        cell.step()
    assert cell.replicas[new].is_confirmed(rounds[new])
