"""Blocking commands on both cores, with their clients at the master and at a follower."""

import random
from collections import Counter

import pytest
from tests.kit.hand import BEAT_US, CELL_ID, CLIENT, Cell, parts_of

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.codec.reply import array, bulk
from fastpaxos_live.spec import handover_codes
from fastpaxos_live.spec.formats import ACCEPT, LEARN, STREAM_DATA, STREAM_REPLIES
from fastpaxos_live.spec.limits import PAUSE_NONE, PAUSE_WRITE, REPLIES_BYTES_MAX
from fastpaxos_live.spec.types.blocking import (
    ERR_UNBLOCKED,
    SESSION_TRY_US,
    UNBLOCK_ERROR,
    UNBLOCK_HUNG_UP,
    UNBLOCK_TIMEOUT,
)

pytestmark = pytest.mark.long(but=2)

NULL = b"*-1\r\n"
SOON_US = BEAT_US // 4  # a wake-up must not wait for a heartbeat


def popped(*words: str) -> bytes:
    return array([bulk(word.encode()) for word in words])


class Queues(Cell):
    """A cell with a connection for each waiter."""

    def __init__(self, core: str, **more: object) -> None:
        super().__init__(core, **more)
        self.heard: dict[int, bytes] = {}  # by connection
        self.at: dict[int, int] = {}  # the replica of each
        self.lagging = 0  # a replica that gets replies, but no log entries
        self.stalled = 0  # one that gets heartbeats, too

    def passed(self, sender: int, receiver: int, channel: int, data: bytes) -> bytes:
        if receiver == self.stalled:
            return b"".join(part for frame, part in parts_of(data) if frame.type not in (ACCEPT, LEARN))
        return b"" if (receiver, channel) == (self.lagging, 0) else data

    def hear(self, me: int, client: int, data: bytes) -> None:
        if client == CLIENT:
            super().hear(me, client, data)
        else:
            self.heard[client] += data

    def send(self, me: int, *lines: str, conn: int = 0) -> int:
        """Send requests, on a new connection unless one is given; return the connection."""
        replica = self.replicas[me]
        replica.clock(self.now_us, self.wall_ms(me))
        if not conn:
            conn = CLIENT + 1 + len(self.at)
            self.at[conn], self.heard[conn] = me, b""
            replica.open_client(conn)
        replica.feed_client(conn, b"".join(popped(*line.split()) for line in lines))
        return conn

    def block(self, me: int, *lines: str) -> int:
        conn = self.send(me, *lines)
        self.until(lambda: conn in self.replicas[me].blocked(), SOON_US)
        return conn

    def reply(self, conn: int, us: int = SOON_US) -> bytes:
        self.until(lambda: self.heard[conn], us)
        reply, self.heard[conn] = self.heard[conn], b""
        return reply

    def do(self, *lines: str) -> bytes:
        """Execute requests at the master, and return the last reply."""
        return [self.ask(self.master(), line.encode()) for line in lines][-1]

    def operations(self) -> int:
        return self.replicas[self.master()].status()["operations"]


@pytest.fixture
def cell(core: str) -> Queues:
    return Queues(core, wait_master_us=1_500_000).ready()


def test_waiters_are_served_in_order_with_one_pop_each(cell: Queues, me: int) -> None:
    conns = [cell.send(me, "BLPOP q 0") for _ in range(40)]
    cell.until(lambda: cell.replicas[me].waiting() == (40, 0, 1))
    before = cell.operations()
    cell.run(2 * BEAT_US)
    assert cell.operations() == before
    assert cell.replicas[me].wakeup() > cell.now_us
    cell.do("RPUSH q a", "RPUSH q b c")
    assert [cell.reply(conn) for conn in conns[:3]] == [popped("q", each) for each in "abc"]
    cell.run(SOON_US)
    assert cell.operations() == before + 2 + 3
    assert cell.replicas[me].blocked() == conns[3:]
    assert cell.replicas[me].counts()["calls"]["blpop"] == 40


@pytest.mark.parametrize("lines", [
    ("RPUSH other a", "RENAME other q"), ("RPUSH other a", "COPY other q"),
    ("RPUSH other a", "LMOVE other q LEFT LEFT"),
    ("SELECT 1", "RPUSH q a", "MOVE q 0"), ("SELECT 1", "RPUSH q a", "SWAPDB 1 0"),
    ("EVAL \"return redis.call('rpush', 'q', 'a')\" 0",), ("SET first v", "SET q v", "DEL q", "RPUSH q a"),
], ids=lambda lines: lines[-1].split()[0])  # fmt: skip
def test_whatever_fills_a_key_wakes_its_waiter(cell: Queues, me: int, lines: tuple[str, ...]) -> None:
    conn = cell.block(me, "BLPOP first q q 0")
    cell.do(*lines)
    assert cell.reply(conn) == popped("q", "a")
    assert cell.replicas[me].waiting() == (0, 0, 0)


def test_no_push_around_the_first_try_is_missed(cell: Queues, me: int) -> None:
    for steps in range(6):
        conn = cell.send(me, "BRPOP q 0")
        cell.run(1000 * steps)
        cell.send(cell.master(), "RPUSH q a")
        assert cell.reply(conn) == popped("q", "a")


def test_a_push_that_overtakes_a_fruitless_reply_is_not_missed(cell: Queues) -> None:
    follower = cell.place("follower")
    cell.lose = {STREAM_REPLIES}
    conn = cell.send(follower, "BLPOP q 0")
    cell.until(lambda: cell.sent(STREAM_REPLIES))
    cell.do("RPUSH q a")
    cell.run(2 * BEAT_US)
    cell.lose = set()
    late = cell.sent(STREAM_REPLIES)[0].frame
    fields = {name: getattr(late, name) for name in ("number", "instance", "sent", "extra", "payload")}
    cell.feed(follower, late.sender, 1, frame_encode(CELL_ID, STREAM_REPLIES, late.sender, 1, **fields))
    assert cell.reply(conn) == popped("q", "a")


def test_requests_that_arrive_together_keep_their_order(cell: Queues) -> None:
    lines = "BLPOP q 0", "BLPOP q 0", "RPUSH q a"
    first, second, _ = (cell.send(cell.master(), line) for line in lines)
    assert cell.reply(first) == popped("q", "a")
    _, third = (cell.send(cell.master(), line) for line in ("RPUSH q b", "BLPOP q 0"))
    assert cell.reply(second) == popped("q", "b")
    assert cell.replicas[cell.master()].blocked() == [third]


@pytest.mark.parametrize("places", ["mmf", "mfo", "ffo", "mmffo", "mmmfffooo"])
def test_waiters_of_all_replicas_take_turns(cell: Queues, places: str) -> None:
    master = cell.master()
    at = dict(zip("mfo", (master, *cell.others(master)), strict=True))
    conns = [cell.block(at[place], "BLPOP token 0") for place in places]
    cell.do("RPUSH token t")
    turns = []
    for _ in range(8 * len(conns)):
        cell.until(lambda: any(cell.heard[conn] for conn in conns), SOON_US)
        turns.append(holder := next(conn for conn in conns if cell.heard[conn]))
        assert cell.reply(holder) == popped("token", "t")
        cell.send(cell.at[holder], "RPUSH token t", "BLPOP token 0", conn=holder)
        cell.until(lambda holder=holder: cell.heard[holder], SOON_US)
        cell.heard[holder] = cell.heard[holder].removeprefix(b":1\r\n")
    assert turns == conns * 8


@pytest.mark.parametrize("pop, push", [
    ("BLMPOP 0 1 q LEFT COUNT 9", "RPUSH q a b"), ("BZMPOP 0 1 q MIN COUNT 9", "ZADD q 1 a 2 b"),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "EVAL \"for i = 1, 2 do redis.call('xadd', 's', '*', 'f', i) end\" 0"),
])  # fmt: skip
def test_a_younger_waiter_that_takes_several_elements_yields_too(cell: Queues, pop: str, push: str) -> None:
    cell.do("XGROUP CREATE s g $ MKSTREAM")
    older, younger = cell.block(cell.place("follower"), pop), cell.block(cell.master(), pop)
    cell.do(push)
    assert cell.reply(older).startswith(b"*") and not cell.heard[younger]


def test_a_replica_that_sends_no_try_delays_one_pop_by_two_heartbeats(cell: Queues) -> None:
    master, follower = cell.master(), cell.place("follower")
    late = [cell.block(follower, "BLPOP q 0") for _ in range(3)]
    conns = [cell.block(master, "BLPOP q 0") for _ in range(2)]
    cell.stalled = follower
    cell.do("RPUSH q a")
    cell.run(2 * BEAT_US - SOON_US)
    assert not cell.heard[conns[0]]
    assert cell.reply(conns[0], 2 * SOON_US) == popped("q", "a")
    cell.do("RPUSH q b")
    assert cell.reply(conns[1]) == popped("q", "b")
    cell.stalled = 0
    cell.do("RPUSH q c")
    assert cell.reply(late[0], 20 * BEAT_US) == popped("q", "c")


@pytest.mark.parametrize("end", ["timeout", "close", "request"])
def test_a_waiter_that_has_left_another_replica_delays_nobody(cell: Queues, end: str) -> None:
    master, follower = cell.master(), cell.place("follower")
    gone = cell.block(follower, f"BLPOP q {0.02 * (end == 'timeout')}", *["GET k"] * (end == "request"))
    conn = cell.block(master, "BLPOP q 0")
    if end == "close":
        cell.replicas[follower].close_client(gone)
    elif end == "request":
        cell.replicas[follower].unblock_client(gone, UNBLOCK_TIMEOUT)
    cell.run(BEAT_US)
    cell.do("RPUSH q a")
    assert cell.reply(conn) == popped("q", "a")
    assert cell.replicas[master].waiting() == (0, 0, 0)


def test_woken_waiters_keep_their_order_over_many_turns(core: str) -> None:
    cell = Queues(core, work_max=800).ready()
    conns = [cell.block(cell.master(), "BLPOP q 0") for _ in range(12)]
    cell.do("RPUSH q " + " ".join(map(str, conns)))
    assert [cell.reply(conn) for conn in conns] == [popped("q", str(conn)) for conn in conns]


def test_a_chain_of_moves_at_the_master_shares_the_entry_of_the_push(cell: Queues) -> None:
    for line in "BLMOVE a b LEFT LEFT 0", "BLMOVE b c LEFT LEFT 0", "BLMOVE c a LEFT LEFT 0":
        cell.block(cell.master(), line)
    cell.do("RPUSH a x")
    assert [*cell.heard.values()] == [bulk(b"x")] * 3
    assert cell.do("LRANGE a 0 -1") == popped("x")


def test_what_a_woken_waiter_leaves_goes_to_the_next(cell: Queues, me: int) -> None:
    cell.do("SET text v")
    failing, other_key, last = (
        cell.block(me, line) for line in ("BLMOVE q text LEFT LEFT 0", "BLPOP p q 0", "BLPOP q 0"))
    cell.do("MULTI", "RPUSH q a", "RPUSH p b", "EXEC")
    assert cell.reply(failing).startswith(b"-WRONGTYPE")
    assert cell.reply(other_key) == popped("p", "b")
    assert cell.reply(last) == popped("q", "a")


def test_timeouts_come_in_their_order_and_never_early(cell: Queues, me: int) -> None:
    times_ms = [70, 30, 90, 50, 20, 80, 40, 60]
    began = cell.now_us
    conns = {ms: cell.send(me, f"BLMOVE q{ms} to LEFT LEFT {ms / 1000}") for ms in times_ms}
    cell.do("RPUSH q50 a")
    assert cell.reply(conns.pop(50)) == bulk(b"a")
    for ms in sorted(conns):
        assert cell.replicas[me].wakeup() <= began + 1000 * ms + 9000
        assert cell.reply(conns[ms], 1000 * ms) == NULL
        assert 0 <= cell.now_us - began - 1000 * ms < 10_000


def test_a_timeout_waits_for_the_pop_under_way(cell: Queues, me: int) -> None:
    conn, master = cell.block(me, "BLPOP q 0.03"), cell.master()
    before = cell.replicas[master].counts()["requests"]
    cell.send(master, "RPUSH q a")
    cell.until(lambda: me == master or cell.replicas[master].counts()["requests"] > before and cell.heard[conn + 1])
    cell.held |= set(cell.ids)
    cell.run(60_000)
    assert not cell.heard[conn]
    cell.held.clear()
    assert cell.reply(conn) == popped("q", "a")


def test_earlier_requests_are_answered_and_later_ones_wait(cell: Queues, me: int) -> None:
    conn = cell.block(me, "INCR n", "BLPOP q 0", "INCR n", "BLPOP q 0.001")
    assert cell.reply(conn) == b":1\r\n"
    assert cell.do("GET n") == bulk(b"1")
    cell.do("RPUSH q a")
    cell.until(lambda: cell.heard[conn] == popped("q", "a") + b":2\r\n" + NULL)


@pytest.mark.parametrize("how", ["end_client", "close_client", "cut_client"])
def test_the_end_of_a_connection_removes_its_waiter(cell: Queues, me: int, how: str) -> None:
    replica = cell.replicas[me]
    gone, staying = cell.block(me, "BLPOP q 5", "LPOP q"), cell.block(me, "BLPOP q 0")
    getattr(replica, how)(gone)
    cell.do("RPUSH q a b")
    assert cell.reply(staying) == popped("q", "a")
    assert cell.do("LLEN q") == b":1\r\n"
    assert not cell.heard[gone]
    assert how == "close_client" or replica.is_closing(gone)
    assert replica.waiting() == (0, 0, 0)


def test_a_client_that_has_hung_up_takes_only_what_is_there(cell: Queues, me: int) -> None:
    replica, waiting = cell.replicas[me], cell.block(me, "BLPOP q 0")
    cell.do("RPUSH p a")
    popping = cell.send(me, "BLPOP p 0", "INCR n", "BLPOP p 0", "INCR n")
    for conn in waiting, popping:
        replica.unblock_client(conn, UNBLOCK_HUNG_UP)
    cell.do("RPUSH q a")
    cell.until(lambda: replica.is_closing(waiting) and replica.is_closing(popping), SOON_US)
    assert (cell.heard[waiting], cell.heard[popping]) == (b"", popped("p", "a") + b":1\r\n")
    assert cell.do("LLEN q") == b":1\r\n"


def test_nothing_blocks_in_transactions_and_scripts(cell: Queues, me: int) -> None:
    conn = cell.send(me, "MULTI", "BLPOP q 0", "BLMOVE q p LEFT LEFT 0", "EXEC")
    cell.until(lambda: cell.heard[conn].endswith(b"*2\r\n*-1\r\n$-1\r\n"), SOON_US)
    assert cell.ask(me, b"EVAL \"return redis.call('blpop', 'q', 0)\" 0") == b"$-1\r\n"


def test_unblock_pause_and_the_idle_limit(cell: Queues, me: int) -> None:
    replica = cell.replicas[me]
    first, second, third, timed = (cell.block(me, f"BLPOP q {seconds}") for seconds in (0, 0, 0, 0.05))
    assert not replica.unblock_client(CLIENT, UNBLOCK_TIMEOUT)
    assert replica.unblock_client(first, UNBLOCK_TIMEOUT)
    assert replica.unblock_client(second, UNBLOCK_ERROR)
    assert (cell.reply(first), cell.reply(second)) == (NULL, ERR_UNBLOCKED)
    replica.pause_clients(PAUSE_WRITE)
    if me != cell.master():
        cell.do("RPUSH q a b")
    assert cell.reply(timed, 2 * BEAT_US) == NULL
    assert not cell.heard[third]
    replica.limit_idle(1)
    cell.step()
    assert [replica.is_closing(conn) for conn in (first, third)] == [True, False]
    replica.pause_clients(PAUSE_NONE)
    cell.send(cell.master(), "RPUSH q a")
    assert cell.reply(third) == popped("q", "a")


def test_the_tap_sees_a_request_once(cell: Queues, me: int) -> None:
    for replica in cell.replicas.values():
        replica.tap_all(True)
    conn = cell.block(me, "BLPOP q 0")
    cell.do("RPUSH q a")
    cell.reply(conn)
    cell.step()
    for each in {me, cell.master()}:
        assert [one.arguments[0] for one in cell.replicas[each].drain_tap()].count(b"BLPOP") == 1


def test_waiters_outlast_a_hand_over_and_the_death_of_the_master(cell: Queues) -> None:
    master = cell.master()
    successor, follower = cell.others(master)
    conns = [cell.block(me, f"BLPOP q{me} 0") for me in (master, follower)]
    assert cell.replicas[master].hand_over(successor) == handover_codes.HAND_BEGUN
    cell.master(successor)
    cell.stop(successor)
    cell.master()
    cell.run(SOON_US)
    for conn in conns:
        cell.do(f"RPUSH q{cell.at[conn]} a")
        assert cell.reply(conn) == popped(f"q{cell.at[conn]}", "a")


def test_waiters_are_closed_at_a_stop_and_without_a_master(cell: Queues, me: int) -> None:
    stopping = cell.others(me)[0]
    stopped, cut_off = cell.block(stopping, "BLPOP q 0", "SET later 1"), cell.block(me, "BLPOP q 0")
    cell.replicas[stopping].refuse_requests()
    cell.until(lambda: cell.replicas[stopping].is_closing(stopped), SOON_US)
    cell.isolate(me)
    cell.run(1_400_000)
    assert not cell.replicas[me].is_closing(cut_off)
    cell.until(lambda: cell.replicas[me].is_closing(cut_off))
    assert cell.heard[stopped] == cell.heard[cut_off] == b"" and cell.get(stopping, b"later") is None


def test_a_follower_that_applies_nothing_closes_its_waiters(cell):
    me = cell.place("follower")
    first = cell.block(me, "BLPOP q 0")
    cell.stalled = me
    cell.do("RPUSH q a")
    cell.until(lambda: cell.replicas[me].is_closing(first))
    assert cell.replicas[me].status()["master"] == cell.master()
    later = cell.block(me, "BLPOP other 0")
    assert cell.reply(cell.send(me, "BLPOP q 0")) == popped("q", "a")
    cell.run(1_000_000)
    assert not cell.replicas[me].is_closing(later)  # or a client that comes back would spin
    cell.until(lambda: cell.replicas[me].is_closing(later), 1_000_000)
    assert cell.heard[first] == cell.heard[later] == b""


def test_a_try_under_way_at_a_stop_keeps_its_element(cell):
    me = cell.place("follower")
    conn = cell.block(me, "BLPOP q 0")
    tries = len(cell.sent(STREAM_DATA))
    cell.feed_client(cell.master(), b"RPUSH q a")
    cell.until(lambda: len(cell.sent(STREAM_DATA)) > tries)
    cell.replicas[me].refuse_requests()
    assert cell.reply(conn) == popped("q", "a")


def test_a_retry_gets_the_element_that_an_earlier_copy_took(cell: Queues) -> None:
    master = cell.master()
    session = cell.do("FPL.SESSION OPEN").split()[1].decode()
    given_up, retry = (cell.block(at, f"FPL.SESSION {session} 1 BLPOP q 0") for at in (master, cell.others(master)[0]))
    cell.do("RPUSH q a")
    assert cell.reply(given_up) == popped("q", "a")
    cell.run(SESSION_TRY_US)
    assert cell.reply(retry) == popped("q", "a")


def test_a_session_gets_its_element_once_and_a_late_copy_none(cell: Queues) -> None:
    master = cell.master()
    one, other = cell.others(master)
    session = cell.do("FPL.SESSION OPEN").split()[1].decode()
    lost = cell.block(one, f"FPL.SESSION {session} 1 BLPOP q 0")
    cell.lose.add(STREAM_REPLIES)
    cell.do("RPUSH q a b")
    cell.until(lambda: cell.do("LLEN q") == b":1\r\n")
    cell.lose.clear()
    cell.replicas[one].close_peer(master, 1)
    cell.replicas[one].open_peer(master, 1)
    assert cell.reply(lost) == popped("q", "a")  # by the follower's own log
    assert cell.reply(cell.send(other, f"FPL.SESSION {session} 1 BLPOP q 0")) == popped("q", "a")
    late, rival = cell.block(other, f"FPL.SESSION {session} 2 BLPOP p 0"), cell.block(other, "BLPOP p 0")
    assert cell.reply(cell.send(master, f"FPL.SESSION {session} 2 BLPOP p 0.001")) == NULL
    cell.do("RPUSH p c")
    assert cell.reply(late) == NULL
    assert cell.reply(rival) == popped("p", "c")


def test_a_waiter_claims_an_entry_that_becomes_idle(cell: Queues) -> None:
    cell.do("XGROUP CREATE s g 0 MKSTREAM", "XADD s 1 f v", "XREADGROUP GROUP g dead STREAMS s >")
    began_us, follower = cell.now_us, cell.others(cell.master())[0]
    plain = cell.block(follower, "XREADGROUP GROUP g b BLOCK 0 STREAMS s >")
    claiming = cell.block(follower, "XREADGROUP GROUP g c CLAIM 250 BLOCK 0 STREAMS s >")
    operations = cell.replicas[follower].status()["operations"]
    assert b"1-0" in cell.reply(claiming, 400_000) and cell.now_us >= began_us + 240_000
    cell.settle()
    assert cell.replicas[follower].status()["operations"] <= operations + 2  # its first try, and this one
    assert not cell.heard[plain] and b"$1\r\nc\r\n" in cell.do("XPENDING s g")


def test_waiters_claim_idle_entries_one_after_the_other_without_a_pause(cell: Queues) -> None:
    cell.do("XGROUP CREATE s g 0 MKSTREAM", *["XADD s * f v"] * 3, "XREADGROUP GROUP g dead STREAMS s >")
    cell.block(cell.master(), "XREADGROUP GROUP g patient CLAIM 60000 BLOCK 0 STREAMS s >")
    request = "XREADGROUP GROUP g {} COUNT 1 CLAIM 250 BLOCK 0 STREAMS s >"
    waiters = [cell.send(cell.master(), request.format(name)) for name in "abc"]  # so their timers coincide
    cell.until(lambda: any(cell.heard[conn] for conn in waiters), 400_000)
    assert len({cell.reply(conn) for conn in waiters}) == 3


def test_a_follower_that_lags_sends_no_pops_for_elements_that_are_gone(cell: Queues) -> None:
    master = cell.master()
    me = cell.others(master)[0]
    conns = [cell.block(me, "BLPOP q 0") for _ in range(5)]
    cell.replicas[me].pause_clients(PAUSE_WRITE)
    cell.do("RPUSH q a")
    cell.settle()
    cell.lagging = me
    cell.do("LPOP q")
    cell.replicas[me].pause_clients(PAUSE_NONE)
    cell.run(SOON_US)
    assert len(cell.sent(STREAM_DATA)) == 1
    cell.do("RPUSH q b")
    cell.lagging = 0
    assert cell.reply(conns[0], 4 * BEAT_US) == popped("q", "b")


def test_sorted_sets_have_a_line_of_their_own(cell: Queues, me: int) -> None:
    of_list, first, second = (cell.block(me, line) for line in ("BLPOP q 0", "BZPOPMIN q 0", "BZPOPMAX q 0"))
    cell.do("ZADD q 1 a 2 b")
    assert (cell.reply(first), cell.reply(second)) == (popped("q", "a", "1"), popped("q", "b", "2"))
    assert cell.replicas[me].blocked() == [of_list]


def entries(key: str, *ids: str) -> bytes:
    return array([array([bulk(key.encode()), array([array([bulk(id.encode()), popped("f", "v")]) for id in ids])])])


def test_an_entry_serves_every_reader_and_one_consumer_of_each_group(cell: Queues, me: int) -> None:
    cell.do("XADD s 1-0 f v", "XGROUP CREATE s g $", "XGROUP CREATE s h $")
    readers = [cell.block(me, f"XREAD BLOCK 0 STREAMS none s $ {id}") for id in ("$", "$", "5-0")]
    groups = [cell.block(me, f"XREADGROUP GROUP {group} c BLOCK 0 STREAMS s >") for group in "gghh"]
    before = cell.operations()
    cell.do("XADD s 2-0 f v")
    assert {cell.reply(conn) for conn in (*readers[:2], *groups[::2])} == {entries("s", "2-0")}
    cell.run(SOON_US)
    assert cell.operations() == before + 1 + 2
    cell.do("XGROUP DESTROY s g")
    assert cell.reply(groups[1]).startswith(b"-NOGROUP")
    cell.do("SET s v")
    assert cell.reply(groups[3]).startswith(b"-WRONGTYPE")
    cell.do("DEL s", "XADD s 6-0 f v")
    assert cell.reply(readers[2]) == entries("s", "6-0")


def test_the_last_id_is_that_of_the_master(cell: Queues) -> None:
    master = cell.master()
    me = cell.others(master)[0]
    cell.cut.add((master, me))
    cell.do("XADD s 1-0 f v")
    cell.cut.clear()
    conn = cell.block(me, "XREAD BLOCK 0 STREAMS s $")
    cell.settle()
    cell.do("XADD s 2-0 f v")
    assert cell.reply(conn) == entries("s", "2-0")


@pytest.mark.long
def test_the_ids_of_many_streams_may_fill_several_frames(cell: Queues) -> None:
    me, count = cell.place("follower"), REPLIES_BYTES_MAX // 40 + 1
    cell.do("XADD s 1-0 f v")
    keys, ids = " ".join(f"k{number}" for number in range(count)), f"{1 << 63}-{1 << 63} " * count
    conn = cell.send(me, f"XREAD BLOCK 0 STREAMS s {keys} $ {ids}")
    cell.until(lambda: cell.replicas[me].blocked())
    assert len(cell.sent(STREAM_REPLIES)) > 1
    cell.do("XADD s 2-0 f v")
    assert cell.reply(conn, 4 * BEAT_US) == entries("s", "2-0")
    cell.step()
    assert cell.replicas[me].memory()["clients"] == 0


def random_run(core: str, seed: int) -> list[object]:
    """Mix waiters, pushes and departures at all replicas, check the elements, and return all that could be seen."""
    rng, seen = random.Random(seed), []
    cell = Queues(core, work_max=rng.choice([2000, 1 << 20])).ready()
    keys, pushed, waits = ["a", "b", "c"], [], {}
    for number in range(150):
        me, choice = rng.choice(cell.ids), rng.random()
        if choice < 0.45:
            some = rng.sample(keys, rng.randint(1, 2))
            waits[cell.send(me, f"BLPOP {' '.join(some)} {rng.choice([0, 0, 0.002, 0.02])}")] = some
        elif choice < 0.55:
            source = rng.choice(keys)
            waits[cell.send(me, f"BLMOVE {source} {rng.choice(keys)} LEFT RIGHT 0")] = [source]
        elif choice < 0.8:
            elements = [f"e{number}.{at}" for at in range(rng.randint(1, 2))]
            pushed += elements
            cell.send(me, f"RPUSH {rng.choice(keys)} {' '.join(elements)}")
        elif choice < 0.85:
            cell.send(me, f"LPOP {rng.choice(keys)} 1")
        elif waits:
            conn = rng.choice([*waits])
            cell.replicas[cell.at[conn]].unblock_client(conn, UNBLOCK_TIMEOUT)
        cell.run(1000 * rng.randrange(3))
        seen += [(one.effort(), one.memory()["clients"], one.waiting(), one.wakeup()) for one in cell.replicas.values()]
    cell.run(6 * BEAT_US)  # tries may wait for waiters of other replicas that were unblocked
    left = {key: cell.do(f"LRANGE {key} 0 -1") for key in keys}
    assert not [conn for conn, some in waits.items() if not cell.heard[conn] and any(b"e" in left[key] for key in some)]
    taken = b"".join(reply for reply in (*cell.heard.values(), *left.values()) if reply.startswith(b"*"))
    assert Counter(word.decode() for word in taken.split() if word.startswith(b"e")) == Counter(pushed)
    return [*seen, cell.heard, cell.wire]


@pytest.mark.parametrize("seed", range(30))
@pytest.mark.long(but=1)
def test_the_cores_agree_and_each_element_is_taken_once(seed: int) -> None:
    assert random_run("python", seed) == random_run("cython", seed)
