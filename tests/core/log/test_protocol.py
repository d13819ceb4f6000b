"""The guarantees of the protocol with wrong clocks, settings, disks or frames, on both cores."""

import pytest
from tests.kit import CORES
from tests.kit.hand import BEAT_US, CELL_ID, CLIENT, LEASE_US, STEP_US, WALL_MS, Cell, frames_of

from fastpaxos_live.codec.frames import frame_encode, value_header
from fastpaxos_live.spec.formats import (
    ACCEPT,
    ACK,
    ENTRY,
    EPOCH,
    HEARTBEAT,
    HEARTBEAT_ACK,
    NACK,
    PREVOTE,
    PREVOTE_REPLY,
    PROMISE,
    PROPOSE,
    REJECT,
)  # fmt: skip
from fastpaxos_live.spec.limits import CHANNEL_BYTES_MAX, FLIGHT_BYTES_MAX, SLOTS, SPAN_US_MAX

YEAR_MS = 365 * 86_400_000


@pytest.fixture(params=CORES)
def core(request: pytest.FixtureRequest) -> str:
    return request.param


def elect(cell: Cell, first: int, second: int = 0) -> None:
    """Start the cell so that replica `first` becomes master, and `second` when the first is gone."""
    for me in cell.ids:
        cell.own[me] = {"election_us": 1 if me == first else 100_000 if me == second else 3_000_000}
    cell.start()
    assert cell.master() == first


def leave_open(cell: Cell, me: int, sizes: list[int], us: int = 5_000) -> None:
    """Let a master propose SETs of these sizes, and lose the acknowledgements."""
    cell.settle()
    cell.lose = {ACK}
    requests(cell, me, sizes)
    cell.run(us)
    cell.lose = set()


def leave_four_open(cell: Cell) -> None:
    """Do the same with four entries of 60 kB from one client of replica 1."""
    cell.lose = {ACK}
    for i in range(4):
        cell.feed_client(1, b"SET open%d %b" % (i, b"v" * 60_000))
        cell.run(3000)
    cell.lose = set()


def test_a_new_connection_gets_nothing_that_was_queued_for_the_last_one(core: str) -> None:
    """Another process may be at its other end."""
    cell = founded(core, long=())
    master = cell.replicas[1]
    cell.feed_client(1, b"SET key leftover")
    master.turn(cell.now_us, cell.wall_ms(1))
    assert b"leftover" in master.drain_peer(3, 0)
    master.close_peer(2, 0)
    master.open_peer(2, 0)
    assert b"leftover" not in master.drain_peer(2, 0)


# --- the store's hash


def test_the_stores_hash_has_a_seed_of_its_own(core: str) -> None:
    """The sum of the same data differs between seeds; the bytes on disk do not."""
    sums, logs = [], []
    for more in ({}, {"hash_seed": 77}, {"hash_seed": 5}):
        cell = Cell(core, replicas=1, **more).start()
        assert cell.master() == 1
        assert cell.ask(1, b"SET key value") == b"+OK\r\n"
        sums.append(cell.replicas[1].status()["state_sum"])
        logs.append(cell.log(1))
    assert sums[0] == sums[1] != sums[2]  # without it the seed is the cell's id
    assert logs[0] == logs[1] == logs[2]


# --- the time of the log


@pytest.mark.parametrize("replicas", [7, 9])
@pytest.mark.parametrize("copies", [10, 14])
def test_a_promise_that_comes_again_counts_its_clock_once(core: str, replicas: int, copies: int) -> None:
    cell = Cell(core, replicas)
    cell.copies[PROMISE] = copies
    cell.ahead_ms[1] = cell.ahead_ms[2] = YEAR_MS  # a candidate never goes beyond its own clock
    elect(cell, 1)
    assert cell.replicas[1].status()["time_ms"] < WALL_MS + 10_000
    assert cell.ask(1, b"SET key value") == b"+OK\r\n"


@pytest.mark.parametrize("replicas", [2, 3, 5, 7])
@pytest.mark.parametrize("who", ["candidate", "another"])
def test_a_minority_of_clocks_does_not_move_the_time_of_the_log(core: str, replicas: int, who: str) -> None:
    """A minority of the clocks is a year ahead, with or without the clock of the new master."""
    minority = (replicas - 1) // 2 or 1
    wrong = range(1, minority + 1) if who == "candidate" else range(2, minority + 2)
    cell = Cell(core, replicas)
    for me in wrong:
        cell.ahead_ms[me] = YEAR_MS
    elect(cell, 1)
    status = cell.replicas[1].status()
    assert WALL_MS < status["time_ms"] < WALL_MS + 10_000
    assert status["clock_refused_ms"] == pytest.approx(YEAR_MS, abs=10_000)


def test_a_long_election_does_not_hold_the_time_up(core: str) -> None:
    """The third promise comes seconds after the others, from a clock that is a year ahead; theirs have advanced."""
    cell = Cell(core, 5)
    for me, election_us in zip(cell.ids, (200_000, 3_000_000, 3_000_000, 3_000_000, 1), strict=True):
        cell.own[me] = {"election_us": election_us}
    cell.start()
    assert cell.master() == 5
    leave_open(cell, 5, [3_000_000] * 3)
    cell.stop(4)
    cell.stop(5)
    cell.slow = {(3, 1): 3000, (3, 2): 3000}  # bytes a millisecond
    cell.ahead_ms[3] = YEAR_MS
    assert cell.master(1, 2, 3) == 1
    assert cell.rows(1, "coordinator.partial_entry") * STEP_US > 2_000_000
    assert cell.wall_ms(1) - 500 < cell.replicas[1].status()["time_ms"] < cell.wall_ms(1) + 500


def test_a_clock_that_is_behind_does_not_take_the_time_back(core: str) -> None:
    cell = Cell(core)
    elect(cell, 1)
    assert cell.ask(1, b"SET key value EX 1000") == b"+OK\r\n"
    before = cell.replicas[1].status()["time_ms"]
    for me in cell.ids:
        cell.ahead_ms[me] = -YEAR_MS
    cell.stop(1)
    then = cell.master(2, 3)
    assert before <= cell.replicas[then].status()["time_ms"] < before + 10_000
    assert cell.ask(then, b"GET key") == b"$5\r\nvalue\r\n"


@pytest.mark.parametrize("replicas", [1, 2, 3, 5])
def test_after_a_long_time_down_all_clocks_agree_and_the_time_goes_on(core: str, replicas: int) -> None:
    cell = Cell(core, replicas)
    elect(cell, 1)
    assert cell.ask(1, b"SET key value EX 1000") == b"+OK\r\n"
    for me in cell.ids:
        cell.stop(me)
    for me in cell.ids:
        cell.ahead_ms[me] = YEAR_MS
    cell.start()
    then = cell.master()
    status = cell.replicas[then].status()
    assert status["time_ms"] > WALL_MS + YEAR_MS
    assert status["clock_refused_ms"] == 0
    assert cell.ask(then, b"GET key") == b"$-1\r\n"


# --- leases of replicas with different settings

LONG = {"lease_us": 6_000_000, "lease_master_us": 5_000_000}


def founded(core: str, long: tuple[int, ...]) -> Cell:
    """Return a cell with long leases on the replicas `long`; the master is 1, unless 1 has no long lease."""
    cell = Cell(core)
    others_us = 21_500_000 if long else 3_000_000  # long enough that the silence of 1 ends before they ask for votes
    for me in cell.ids:
        cell.own[me] = {**(LONG if me in long else {}), "election_us": 1 if me == 1 else others_us}
    cell.start()
    assert cell.master() == 1 or 1 not in long
    cell.run(2 * BEAT_US)
    return cell


def restart(cell: Cell, me: int, **settings: int) -> None:
    """Restart a replica with these settings instead of the earlier ones."""
    cell.stop(me)
    cell.own[me] = settings
    cell.boot(me)


def reads_stale(cell: Cell) -> bool:
    """Return whether replica 1, cut off, still replies with the old value after another one acknowledged a new one."""
    cell.until(lambda: set(cell.serving()) & {2, 3}, 30_000_000)
    (then,) = set(cell.serving()) & {2, 3}
    assert cell.ask(then, b"SET key new") == b"+OK\r\n"
    cell.replies[1] = b""
    cell.feed_client(1, b"GET key")
    cell.run(10_000)
    return cell.replies[1] == b"$3\r\nold\r\n"


def test_a_grant_lasts_as_long_as_its_master_counts_on_it(core: str) -> None:
    """The others have shorter leases than the master."""
    cell = founded(core, long=(1,))
    assert cell.ask(1, b"SET key old") == b"+OK\r\n"
    cell.until(lambda: cell.replicas[1].status()["lease_us_left"] > 4_000_000)
    cell.isolate(1)
    assert not reads_stale(cell)


@pytest.mark.parametrize(("restarts", "pause_us"), [(1, 0), (4, LEASE_US // 2)])
def test_restarts_with_a_shorter_lease_do_not_shorten_earlier_grants(core: str, restarts: int, pause_us: int) -> None:
    cell = founded(core, long=(1, 2, 3))
    cell.until(lambda: cell.replicas[1].status()["lease_us_left"] > 4_000_000)
    assert cell.ask(1, b"SET key old") == b"+OK\r\n"
    cell.isolate(1)
    for _ in range(restarts):
        for me in (2, 3):
            restart(cell, me, election_us=1)
        cell.run(pause_us)
    assert not reads_stale(cell)


def test_a_longer_lease_is_granted_when_it_is_durable(core: str) -> None:
    """A follower whose disk does not have the master's longer lease yet gives no answer that extends the lease."""
    cell = founded(core, long=(1,))
    cell.held = {2, 3}
    for me in (2, 3):
        cell.spans[me] = 0
        restart(cell, me)
    cell.wire.clear()
    cell.run(4 * BEAT_US)
    assert {sent.frame.extra for sent in cell.sent(HEARTBEAT) if sent.sender == 1} == {LONG["lease_us"]}
    assert not [sent for sent in cell.sent(HEARTBEAT_ACK) if sent.receiver == 1]
    assert {cell.replicas[me].lease_duration_wanted() for me in (2, 3)} == {LONG["lease_us"]}
    cell.held = set()
    cell.run(4 * BEAT_US)
    assert {sent.sender for sent in cell.sent(HEARTBEAT_ACK) if sent.receiver == 1} == {2, 3}
    assert cell.spans[2] == cell.spans[3] == LONG["lease_us"]


def test_the_stored_lease_duration_shrinks_when_old_grants_have_expired(core: str) -> None:
    cell = founded(core, long=(2,))
    cell.run(2 * BEAT_US)
    restart(cell, 2)
    assert cell.spans[2] == LONG["lease_us"]
    cell.run(LONG["lease_us"] - BEAT_US)
    assert cell.spans[2] == LONG["lease_us"]
    assert not cell.replicas[2].status()["voting"]
    cell.run(2 * BEAT_US)
    assert cell.replicas[2].status()["voting"]
    assert cell.spans[2] == LEASE_US


def test_storing_an_outdated_lease_duration_is_ignored(core: str) -> None:
    cell = founded(core, long=(1,))
    restart(cell, 2)
    replica = cell.replicas[2]
    replica.lease_duration_stored(LONG["lease_us"] + 1)
    cell.held = {2}
    cell.run(2 * BEAT_US)
    wanted = replica.lease_duration_wanted()
    replica.lease_duration_stored(wanted + 1)
    assert replica.lease_duration_wanted() == wanted


def test_a_lease_beyond_every_setting_is_refused(core: str) -> None:
    cell = Cell(core).start()
    number = 1 << 24 | 2 << 16 | 1
    beat = {"number": number, "sent": 1}
    assert cell.replicas[1].feed_peer(2, 0, frame_encode(CELL_ID, HEARTBEAT, 2, 1, **beat, extra=SPAN_US_MAX))
    assert not cell.replicas[1].feed_peer(2, 0, frame_encode(CELL_ID, HEARTBEAT, 2, 1, **beat, extra=SPAN_US_MAX + 1))


# --- disks that hang

STALL_US = 4 * LEASE_US  # more than a second with these leases


def stalled(cell: Cell, me: int) -> int:
    return cell.replicas[me].status()["disk_stalled_ms"]


def test_a_master_whose_disk_hangs_gives_up_when_others_go_on(core: str) -> None:
    cell = founded(core, long=())
    cell.held = {1}
    for _ in range(3):  # the others are a majority, and commit them
        assert cell.ask(1, b"SET key value") == b"+OK\r\n"
    assert cell.serving() == [1]
    then = cell.master(2, 3)
    assert stalled(cell, 1) >= STALL_US // 1000
    assert stalled(cell, then) == 0
    assert cell.rows(1, "reign.disk_stalled") == 1
    assert cell.ask(then, b"SET key other") == b"+OK\r\n"
    cell.run(2 * STALL_US)
    assert cell.serving() == [then]
    assert cell.rows(1, "election.suspect") == 1  # once, when the cell began
    cell.held = set()
    cell.run(LEASE_US)
    assert stalled(cell, 1) == 0
    cell.stop(then)
    cell.master(*cell.others(then))  # replica 1 is in the majority again


def test_a_master_stays_when_the_others_disks_hang(core: str) -> None:
    """No other replica could do more, and its reads need no disk."""
    cell = founded(core, long=())
    assert cell.ask(1, b"SET key value") == b"+OK\r\n"
    cell.held = {2, 3}
    cell.feed_client(1, b"SET other value")
    cell.run(3 * STALL_US)
    assert cell.serving() == [1]
    assert stalled(cell, 2) and stalled(cell, 3) and not stalled(cell, 1)
    cell.replicas[1].open_client(CLIENT + 1)
    cell.replicas[1].feed_client(CLIENT + 1, b"GET key\r\n")
    cell.step()
    assert cell.rows(1, "reign.disk_stalled") == 0


def test_a_master_stays_when_all_disks_hang(core: str) -> None:
    cell = founded(core, long=())
    cell.held = {1, 2, 3}
    cell.feed_client(1, b"SET key value")
    cell.run(3 * STALL_US)
    assert cell.serving() == [1]
    cell.held = set()
    cell.until(lambda: cell.get(1, b"key") == b"value")
    assert cell.serving() == [1]


def test_a_master_stays_until_other_disks_have_written_during_its_write(core: str) -> None:
    """The followers had the entry before the master's disk began with it, so nothing shows that they still work."""
    cell = founded(core, long=())
    cell.held = {1}
    for _ in range(2):
        assert cell.ask(1, b"SET key value") == b"+OK\r\n"
    cell.held = set()
    cell.finish_disk(1)
    cell.held = {1, 2, 3}
    cell.run(3 * STALL_US)
    assert cell.serving() == [1] and stalled(cell, 1)
    cell.held = {1}
    cell.feed_client(1, b"SET key other")
    cell.master(2, 3)


def test_a_master_stays_when_the_other_disks_hang_a_little_later(core: str) -> None:
    """So they do under an interval, which each disk reaches at its own time."""
    cell = founded(core, long=())
    cell.held = {1}
    assert cell.ask(1, b"SET key value") == b"+OK\r\n"
    cell.held = {1, 2, 3}
    cell.feed_client(1, b"SET key other")
    cell.run(3 * STALL_US)
    assert cell.serving() == [1] and stalled(cell, 1)
    cell.held = {1}
    cell.master(2, 3)
    assert cell.rows(1, "reign.disk_stalled") == 1


@pytest.mark.parametrize("lead", [0.1, 0.3, 0.5, 0.7, 0.9])
def test_a_master_stays_when_all_disks_are_slow_by_turns(core: str, lead: float) -> None:
    """Under an interval, each takes writes for a moment, and then blocks for a whole sync."""
    cell = founded(core, long=())
    sync_us, began_us = STALL_US * 6 // 5, cell.now_us
    cell.held = {1, 2, 3}
    while cell.now_us < began_us + sync_us:
        is_open = 0 <= cell.now_us - began_us - lead * sync_us < BEAT_US
        cell.held = {1} if is_open else {1, 2, 3}
        if is_open or cell.now_us == began_us:
            cell.feed_client(1, b"SET key value")
        cell.step()
    assert cell.serving() == [1] and stalled(cell, 1)


def test_a_master_whose_disk_hangs_gives_up_while_writes_are_always_in_flight(core: str) -> None:
    cell = founded(core, long=())
    cell.held = {1}
    began_us = cell.now_us
    while cell.serving() == [1]:
        assert cell.now_us < began_us + STALL_US + LEASE_US
        cell.feed_client(1, b"SET key value")
        cell.step()
    assert cell.rows(1, "reign.disk_stalled") == 1


def test_a_replica_whose_disk_hangs_promises_nobody_and_refuses_nobody(core: str) -> None:
    cell = founded(core, long=())
    cell.held = {2}
    cell.feed_client(1, b"SET key value")
    cell.run(2 * STALL_US)
    assert stalled(cell, 2)
    cell.stop(1)
    cell.wire.clear()
    cell.run(2 * STALL_US)  # two of three are left, and one can't promise
    assert cell.serving() == []
    assert {sent.frame.flags for sent in cell.sent(PREVOTE_REPLY) if sent.sender == 2} == {0}
    silent = (PROMISE, REJECT, PROPOSE, PREVOTE)
    assert not [sent for sent in cell.wire if sent.sender == 2 and sent.frame.type in silent]
    before = cell.replicas[2].status()["promised"]
    number = cell.replicas[2].status()["promised"] + (1 << 24) & ~0xFFFFFF | 3 << 16 | 1
    assert cell.replicas[2].feed_peer(3, 0, frame_encode(CELL_ID, PROPOSE, 3, 1, number=number))
    assert cell.replicas[2].status()["promised"] == before
    assert cell.replicas[2].drain_peer(3, 0) == b""
    turns = 0
    while cell.replicas[2].wakeup() <= cell.now_us and turns < 3:
        cell.step()
        turns += 1
    assert turns < 3  # no replica asks for one turn after another
    cell.held = set()
    cell.master(2, 3)


# --- limits that fit each other


def requests(cell: Cell, me: int, sizes: list[int]) -> None:
    """Send SETs of values with these sizes, each by a separate client, all in one turn."""
    for client, size in enumerate(sizes, CLIENT + 1):
        cell.replicas[me].open_client(client)
        cell.replicas[me].feed_client(client, b"*3\r\n$3\r\nSET\r\n$1\r\n%d\r\n$%d\r\n%b\r\n" % (
            client % 10, size, b"v" * size))
        cell.step()


@pytest.mark.long(but=1)
@pytest.mark.parametrize("sizes", [[16_000_000, 20_000_000], [9 << 20, 9 << 20, 1], [33_000_000, 1000]])
def test_entries_in_flight_fit_into_a_promise(core: str, sizes: list[int]) -> None:
    """The followers' acknowledgements are lost, then the master: another one takes over all values in flight."""
    cell = Cell(core, value_bytes_max=33_000_000)
    elect(cell, 1)
    leave_open(cell, 1, sizes, 10_000)
    flying = [sent.frame for sent in cell.sent(ACCEPT) if sent.receiver == 2]
    assert flying
    assert len(flying) == 1 or sum(len(frame.payload) for frame in flying) <= FLIGHT_BYTES_MAX
    cell.stop(1)
    cell.master(2, 3)


@pytest.mark.long
def test_an_epoch_behind_the_largest_value_fits_into_a_promise(core: str) -> None:
    """A new master proposes such a value again and its epoch after it, and is gone before either is known as chosen."""
    size = 32 << 20
    cell = Cell(core, value_bytes_max=size)
    elect(cell, 1)
    cell.settle()
    cell.lose = {ACK}
    requests(cell, 1, [size])
    cell.run(10_000)
    cell.stop(1)
    cell.wire.clear()
    cell.until(lambda: any(value_header(sent.frame.payload).kind == EPOCH for sent in cell.sent(ACCEPT)))
    second = cell.sent(ACCEPT)[0].sender
    cell.run(2 * BEAT_US)
    assert cell.serving() == []
    cell.stop(second)
    cell.lose = set()
    cell.boot(second)
    cell.master(2, 3)


def test_a_long_frame_does_not_keep_out_heartbeats(core: str) -> None:
    """A follower reads nothing for a while: heartbeats are still queued after a value that fills the channel."""
    size = CHANNEL_BYTES_MAX
    cell = Cell(core, value_bytes_max=size)
    elect(cell, 1)
    cell.settle()
    replica = cell.replicas[1]
    replica.feed_client(CLIENT, b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%b\r\n" % (size, b"v" * size))
    for _ in range(3):
        cell.now_us += BEAT_US
        replica.turn(cell.now_us, cell.wall_ms(1))
    waiting = frames_of(replica.drain_peer(2, 0))
    assert [frame.type for frame in waiting if frame.type in (ACCEPT, HEARTBEAT)][-3:] == [ACCEPT, HEARTBEAT, HEARTBEAT]


@pytest.mark.parametrize("sizes", [[3_000_000], [1_000_000] * 3])
def test_a_promise_whose_entries_take_longer_than_a_lease_is_waited_for(core: str, sizes: list[int]) -> None:
    cell = Cell(core)
    elect(cell, 1)
    leave_open(cell, 1, sizes)
    cell.stop(1)
    cell.slow = {(2, 3): 4000, (3, 2): 4000}  # bytes a millisecond
    stood = sum(cell.rows(me, "coordinator.stand") for me in (2, 3))
    cell.master(2, 3)
    assert sum(cell.rows(me, "coordinator.partial_entry") for me in (2, 3)) > LEASE_US // STEP_US
    assert sum(cell.rows(me, "coordinator.stand") for me in (2, 3)) == stood + 1
    assert cell.get(cell.serving()[0], b"%d" % (CLIENT + 1)) == b"v" * sizes[0]


def test_an_attempt_ends_though_the_same_entries_come_again(core: str) -> None:
    """A candidate gets too few promises, and the replicas that hear it wait for it, but not forever."""
    cell = Cell(core, replicas=5)
    elect(cell, 1, second=2)
    leave_open(cell, 1, [5])
    cell.stop(1)
    cell.until(lambda: cell.sent(PROPOSE, sender=2))
    cell.cut = {(4, 2), (5, 2)}
    cell.wire.clear()
    cell.until(lambda: len(cell.sent(ENTRY, sender=3)) > 2)
    assert cell.get(cell.master(3, 4, 5), b"%d" % (CLIENT + 1)) == b"vvvvv"
    assert cell.rows(2, "coordinator.timed_out")


def test_an_attempt_ends_though_entries_come_that_are_too_far_ahead(core: str) -> None:
    """A candidate was cut off while the others wrote more than it can hold: it must catch up first."""
    cell = Cell(core, replicas=5)
    elect(cell, 1, second=2)
    cell.settle()
    leave_four_open(cell)
    master = cell.replicas.pop(1)
    cell.until(lambda: cell.rows(2, "coordinator.stand") > 0)
    cell.cut = {pair for a in (2, 4) for b in (1, 3, 5) for pair in ((a, b), (b, a))}
    cell.slow = {(4, 2): 60}
    cell.replicas[1] = master
    for i in range(SLOTS + 50):
        cell.feed_client(1, b"SET k%d 1" % i)
        cell.run(3000)
    leave_four_open(cell)
    cell.stop(1)
    cell.stop(5)
    cell.cut = set()
    cell.slow = {(4, 2): 60, (3, 2): 30}
    assert cell.rows(2, "coordinator.timed_out") == 0
    cell.until(cell.serving, 60_000_000)


def test_a_promise_comes_through_a_link_that_breaks(core: str) -> None:
    """The promise takes longer than the lease, and half of the time goes to entries that were sent before."""
    cell = Cell(core)
    elect(cell, 1, second=2)
    cell.settle()
    leave_four_open(cell)
    cell.stop(1)
    cell.slow = {(3, 2): 60, (2, 3): 60}
    for _ in range(12):
        cell.run(7_000_000)
        if cell.serving():
            break
        cell.under_way.clear()
        for a, b in ((2, 3), (3, 2)):
            for channel in (0, 1):
                cell.replicas[a].open_peer(b, channel)
    assert cell.serving()


def test_the_master_knows_how_far_idle_followers_are(core: str) -> None:
    """This includes one that missed the election and caught up, and all of them after a boost."""
    cell = Cell(core, boost_us=3_000_000).start()
    old = cell.master()
    cell.ask(old, b"SET a 1")
    cell.settle()
    late, other = cell.others(old)
    cell.isolate(late)
    cell.stop(old)
    cell.boot(old)
    cell.run(1_000_000)
    master = cell.master(old, other)
    cell.cut.clear()
    cell.run(5_000_000)
    status = cell.replicas[master].status()
    assert cell.rows(master, "boost.boosted")
    assert {instance for instance, _ in status["followers"].values()} == {status["instance_committed"]}


def test_a_slow_link_is_not_filled_with_repetitions(core: str) -> None:
    """A follower that lacks entries asks at each heartbeat, while those sent before still wait for the link."""
    cell = Cell(core).start()
    master = cell.master()
    other = cell.others(master)[0]
    first = cell.replicas[master].status()["instance_committed"] + 1
    requests(cell, master, [300_000] * 10)
    cell.settle()
    replica = cell.replicas[master]
    nack = frame_encode(CELL_ID, NACK, other, 1, number=replica.status()["sequence_number"], instance=first)
    for _ in range(20):
        cell.now_us += BEAT_US
        replica.clock(cell.now_us, cell.wall_ms(master))
        assert replica.feed_peer(other, 0, nack)
    waiting = len(replica.drain_peer(other, 0))
    assert 3_000_000 < waiting < 4_000_000  # each value once
