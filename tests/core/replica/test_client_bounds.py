"""Limits on the cost of one client: in one turn, and in memory while it reads no replies.

The client is at the master or at another replica.
"""

import re
from typing import Any

import pytest
from tests.kit import CORES
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live._api import COMPLAINTS, CROWDED, HTTP, TLS, UNTAKEN
from fastpaxos_live.codec.crc64 import crc64
from fastpaxos_live.codec.frames import value_header
from fastpaxos_live.reference.replica import admission
from fastpaxos_live.spec.formats import ACCEPT
from fastpaxos_live.spec.limits import BATCH_REPLIES_MAX, HOOKED_BYTES_MAX, OUTPUT_BYTES_MAX, WORK_MAX
from fastpaxos_live.testing import request

KIB, MIB = 1 << 10, 1 << 20
READ_BYTES = 256 * KIB
VALUE = b"x" * (100 * KIB)
REPLY = b"$%d\r\n%b\r\n" % (len(VALUE), VALUE)
DIGEST = b"*1\r\n+%040x\r\n" % ((1 << 64) - 1 - crc64(VALUE))
# A transaction that ends in another database.
AWAY = b"".join(request(*line.split()) for line in [b"SELECT 0", b"MULTI", *[b"BITCOUNT k"] * 40, b"SELECT 1", b"EXEC"])
AWAY_REPLY = b"+OK\r\n" * 2 + b"+QUEUED\r\n" * 41 + b"*41\r\n" + b":409600\r\n" * 40 + b"+OK\r\n"
KEPT = 3 * MIB  # of requests, in these cells
SECOND = 6  # another client


def made(core: str, **more: int) -> Cell:
    settings = {"value_bytes_max": MIB, "redirect": 2, "client_bytes_max": KEPT} | more
    cell = Cell(core, **settings).start()
    cell.master()
    cell.settle()
    return cell


@pytest.fixture(params=CORES)
def core(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def cell(core: str) -> Cell:
    cell = made(core)
    send(cell, cell.master(), request(b"SET", b"k", VALUE))
    answers(cell, cell.master(), b"+OK\r\n")
    cell.settle()
    return cell


@pytest.fixture(params=["master", "follower"])
def me(request: pytest.FixtureRequest, cell: Cell) -> int:
    return place(cell, request.param)


def place(cell: Cell, where: str) -> int:
    return cell.master() if where == "master" else cell.others(cell.master())[0]


def send(cell: Cell, me: int, data: bytes, client: int = CLIENT) -> int:
    """Send as an edge does: while the replica wants more, and again when it says so; return the accepted bytes."""
    at = 0
    replica = cell.replicas[me]
    reading = replica.wants_client(client)
    while at < len(data):
        for _ in range(20):
            if reading:
                break
            cell.told.discard((me, client))
            cell.step()
            reading = (me, client) in cell.told and replica.wants_client(client)
        if not reading:
            return at
        replica.clock(cell.now_us, cell.wall_ms(me))
        replica.feed_client(client, data[at : at + READ_BYTES])
        at += READ_BYTES
        reading = replica.wants_client(client)
    return len(data)


def answers(cell: Cell, me: int, expected: bytes) -> None:
    cell.until(lambda: len(cell.replies[me]) >= len(expected))
    assert cell.replies[me] == expected
    cell.replies[me] = b""


def take(cell: Cell, me: int) -> bytes:
    """Return the bytes that a deaf client would get now."""
    return cell.replicas[me].drain_client(CLIENT)


def hear(cell: Cell, me: int) -> None:
    """Let the client read again."""
    cell.deaf.clear()
    cell.replies[me] += take(cell, me)


# --- turns
@pytest.mark.parametrize("what, count, reply", [
    (request(b"PING"), 20_000, b"+PONG\r\n"), (request(b"GET", b"k"), 60, REPLY),
    (request(b"EXISTS", *[b"k"] * 100), 700, b":100\r\n"), (request(b"BITCOUNT", b"k"), 60, b":409600\r\n"),
    (request(b"DEBUG", b"DIGEST-VALUE", b"k"), 60, DIGEST), (AWAY, 20, AWAY_REPLY),
], ids=["PING", "GET", "EXISTS", "BITCOUNT", "DIGEST", "EXEC"])  # fmt: skip
def test_one_turn_does_not_do_all_that_one_client_asks_for(cell: Cell, what: bytes, count: int, reply: bytes) -> None:
    me = cell.master()
    replica = cell.replicas[me]
    send(cell, me, what * count)
    turns = 0
    while len(cell.replies[me]) < count * len(reply):
        before = replica.effort()[0]
        cell.step()
        work, heaviest = replica.effort()
        assert work - before <= WORK_MAX + heaviest + 64
        turns += 1
        assert turns < 100
    assert cell.replies[me] == reply * count
    assert turns >= 2


def test_who_comes_later_does_not_wait_for_all_that_came_before(cell: Cell) -> None:
    me = cell.master()
    for client in range(10, 40):
        cell.replicas[me].open_client(client)
        cell.replicas[me].feed_client(client, request(b"GET", b"k") * 3)
    before = cell.replicas[me].effort()[0]
    cell.step()
    assert cell.replicas[me].effort()[0] - before < 3 * WORK_MAX
    cell.until(lambda: cell.replies[me].count(REPLY) == 90, 1_000_000)  # and no client is forgotten


def test_forwarded_requests_do_not_take_the_turns_of_others(cell: Cell) -> None:
    master = cell.master()
    follower = cell.others(master)[0]
    send(cell, follower, request(b"EXISTS", *[b"k"] * 1000) * 40)
    cell.step()
    cell.step()
    send(cell, master, request(b"PING"))
    cell.step()
    assert cell.replies[master] == b"+PONG\r\n"
    cell.until(lambda: cell.replies[follower] == b":1000\r\n" * 40)


# --- unread replies
def test_a_pipeline_that_is_written_whole_before_its_replies_are_read(cell: Cell, me: int) -> None:
    cell.deaf.add(me)
    data = request(b"GET", b"k") * 20 + request(b"ECHO", b"y" * KIB) * 2000
    assert send(cell, me, data) == len(data) < KEPT
    for _ in range(5):
        cell.step()
    assert cell.replicas[me].wants_client(CLIENT)
    hear(cell, me)
    answers(cell, me, REPLY * 20 + b"$1024\r\n%b\r\n" % (b"y" * KIB) * 2000)


def test_replies_of_a_deaf_client_are_not_made(cell: Cell, me: int) -> None:
    cell.deaf.add(me)
    send(cell, me, request(b"GET", b"k") * 5000)
    for _ in range(10):
        cell.step()
    assert len(take(cell, me)) <= OUTPUT_BYTES_MAX + len(REPLY)


def test_who_never_takes_a_reply_is_told_and_closed(cell: Cell, me: int) -> None:
    cell.deaf.add(me)
    send(cell, me, request(b"GET", b"k") * 20)
    cell.run(20_000)  # no error can follow a forwarded reply of which only a part has come
    data = request(b"ECHO", b"y" * KIB) * 5000
    assert send(cell, me, data) < len(data)
    assert cell.replicas[me].is_closing(CLIENT)
    assert cell.replicas[me].drain_complaints() == [(CLIENT, UNTAKEN)]
    assert "client_bytes_max" in COMPLAINTS[UNTAKEN]
    replies = take(cell, me)
    count = replies.count(REPLY)
    last = replies.removeprefix(REPLY * count)
    assert re.fullmatch(rb"-(TRYAGAIN|UNKNOWN) the replies were not taken, .*\r\n", last), last[:100]
    cell.replicas[me].close_client(CLIENT)


def test_when_all_hold_too_much_who_holds_most_goes(core: str) -> None:
    cell = made(core, clients_bytes_max=2 * MIB)
    me = cell.master()
    cell.replicas[me].open_client(SECOND)
    cell.deaf.add(me)
    send(cell, me, request(b"ECHO", b"z" * KIB) * 300, SECOND)
    send(cell, me, request(b"ECHO", b"y" * KIB) * 2500)
    cell.step()
    assert cell.replicas[me].drain_complaints() == [(CLIENT, CROWDED)]
    assert cell.replicas[me].is_closing(CLIENT) and not cell.replicas[me].is_closing(SECOND)
    assert take(cell, me) == b""
    assert cell.replicas[me].drain_client(SECOND) == b"$1024\r\n%b\r\n" % (b"z" * KIB) * 300


# --- after a slow write
READS = [request(b"GET", b"k"), request(b"MGET", b"k", b"k"), request(b"GETEX", b"k", b"PERSIST"),
         request(b"SET", b"k", VALUE, b"GET"), request(b"ECHO", VALUE)]  # fmt: skip


@pytest.mark.parametrize("read", READS, ids=lambda read: read.split()[2].decode())
def test_replies_behind_a_write_have_a_bound(cell: Cell, me: int, read: bytes) -> None:
    """They are made when the write is applied, whether the client reads them or not."""
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    sent = send(cell, me, request(b"SET", b"a", b"1") + read * 60)
    assert sent <= HOOKED_BYTES_MAX + 2 * MIB  # a long request is not even read
    cell.held.clear()
    for _ in range(30):
        cell.step()
    replies = take(cell, me)
    assert len(replies) <= OUTPUT_BYTES_MAX + HOOKED_BYTES_MAX + len(REPLY)
    assert replies.startswith(b"+OK\r\n")


def test_a_value_that_is_on_its_way_counts(cell: Cell) -> None:
    """Nothing is stored yet when the replica accepts the reads, and a large value when it executes them."""
    me = cell.master()
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    send(cell, me, request(b"SET", b"new", b"x" * (900 * KIB)) + request(b"MGET", *[b"new"] * 10) * 60)
    cell.held.clear()
    cell.step()
    cell.step()
    assert len(take(cell, me)) <= 11 * MIB  # one reply


@pytest.mark.parametrize("change", [
    request(b"SETRANGE", b"new", b"900000", b"x"), request(b"SETBIT", b"new", b"7200000", b"1"),
    request(b"SET", b"old", b"x" * 900_000) + request(b"COPY", b"old", b"new"),
], ids=["SETRANGE", "SETBIT", "COPY"])  # fmt: skip
def test_a_value_that_a_short_request_makes_counts(cell: Cell, change: bytes) -> None:
    me = cell.master()
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    send(cell, me, change + request(b"MGET", *[b"new"] * 10) * 60)
    cell.held.clear()
    cell.step()
    cell.step()
    assert len(take(cell, me)) <= 11 * MIB  # one reply


def test_a_copy_of_a_value_that_is_on_its_way_counts(cell: Cell) -> None:
    """The value is not stored yet when the replica accepts the copy, and not on its way any more before the reads."""
    me = cell.master()
    replica = cell.replicas[me]
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    send(cell, me, request(b"SET", b"old", b"x" * 900_000))
    cell.step()
    send(cell, me, request(b"COPY", b"old", b"new"))
    cell.step()
    cell.held.clear()
    while replica.get(b"old") is None:
        cell.step()
    cell.held |= set(cell.ids)
    assert replica.get(b"new") is None
    send(cell, me, request(b"MGET", *[b"new"] * 10) * 60)
    cell.held.clear()
    for _ in range(5):
        cell.step()
    assert len(take(cell, me)) <= 11 * MIB  # one reply


def test_values_of_a_database_that_is_swapped_count(cell: Cell) -> None:
    """Database 0 has no such key when the replica accepts the requests, and a large value when it executes them."""
    me = cell.master()
    send(cell, me, request(b"SELECT", b"1") + request(b"SET", b"new", b"x" * 900_000) + request(b"SELECT", b"0"))
    answers(cell, me, b"+OK\r\n" * 3)
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    send(cell, me, request(b"SWAPDB", b"0", b"1") + request(b"GETEX", b"new", b"PERSIST") * 100)
    cell.held.clear()
    cell.step()
    cell.step()
    assert len(take(cell, me)) <= OUTPUT_BYTES_MAX + MIB


def test_bounds_of_copies_do_not_last(cell: Cell) -> None:
    """A copy may copy a large value that is on its way, but the copies after it must not inherit that forever."""
    me = cell.master()
    replica = cell.replicas[me]
    send(cell, me, request(b"SET", b"large", b"x" * 900_000) + request(b"SET", b"a", b"1"))
    for client in (SECOND, SECOND + 1):
        replica.open_client(client)
    most = 0
    for turn in range(40):
        for client in (SECOND, SECOND + 1):  # while values of the turn before are on their way
            send(cell, me, request(b"COPY", b"a", b"b", b"REPLACE") * 20, client)
        before = replica.status()["operations"]
        cell.step()
        if turn >= 20:
            most = max(most, replica.status()["operations"] - before)
    assert most >= 40


def test_a_value_whose_client_waits_no_longer_counts(core: str) -> None:
    """It can still be chosen, right before the reads."""
    cell = made(core, write_timeout_us=1_000_000)
    me = cell.master()
    replica = cell.replicas[me]
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    send(cell, me, request(b"SET", b"old", b"x" * (900 * KIB)))
    cell.until(lambda: replica.is_closing(CLIENT))
    replica.open_client(SECOND)
    send(cell, me, request(b"SET", b"a", b"1") + request(b"MGET", *[b"old"] * 10) * 60, SECOND)
    cell.held.clear()
    cell.until(lambda: replica.get(b"a"))
    assert len(replica.drain_client(SECOND)) <= 11 * MIB  # one reply


@pytest.mark.parametrize("change", [
    request(b"SETBIT", b"large", b"0", b"1"), request(b"SETRANGE", b"large", b"0", b"x"),
    request(b"BITOP", b"NOT", b"other", b"large"), request(b"COPY", b"large", b"other", b"REPLACE"),
], ids=["SETBIT", "SETRANGE", "BITOP", "COPY"])  # fmt: skip
def test_one_batch_does_not_change_a_large_value_many_times(cell: Cell, change: bytes) -> None:
    """Each change takes as long as the value is, although the requests and replies are short."""
    me = cell.master()
    send(cell, me, request(b"SETRANGE", b"large", b"%d" % (MIB - 1), b"x"))
    cell.settle()
    cell.replies[me] = b""
    count = 100
    most = BATCH_REPLIES_MAX // MIB
    send(cell, me, change * count)
    while cell.replies[me].count(b"\n") < count:
        before = cell.replicas[me].status()
        cell.step()
        after = cell.replicas[me].status()
        batches = after["instance_applied"] - before["instance_applied"]
        assert after["operations"] - before["operations"] <= most * batches


def test_appended_bytes_count(cell: Cell) -> None:
    me = cell.master()
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    send(cell, me, request(b"APPEND", b"new", b"x" * (60 * KIB)) * 15 + request(b"GET", b"new") * 64)
    cell.held.clear()
    for _ in range(5):
        cell.step()
    assert len(take(cell, me)) <= OUTPUT_BYTES_MAX + 901 * KIB


def test_replies_of_many_clients_behind_their_writes_have_a_bound_together(core: str) -> None:
    """Replies that are known at once count as well: they are kept until the write is done, but count for no client."""
    cell = made(core)
    me = cell.master()
    clients = range(10, 50)
    said = b"y" * (900 * KIB)
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    for client in clients:
        cell.replicas[me].open_client(client)
        cell.replicas[me].feed_client(client, request(b"SET", b"a", b"1") + request(b"ECHO", said))
        cell.step()
    cell.held.clear()
    replies = dict.fromkeys(clients, b"")
    for _ in range(2 * len(clients)):
        cell.step()
        now = {client: cell.replicas[me].drain_client(client) for client in clients}
        assert sum(map(len, now.values())) <= BATCH_REPLIES_MAX + 4 * MIB
        replies = {client: replies[client] + now[client] for client in clients}
    assert set(replies.values()) == {b"+OK\r\n$%d\r\n%b\r\n" % (len(said), said)}


def test_appends_to_a_long_value_are_spread_over_several_values(core: str) -> None:
    """Each one reads the whole value for its checksum, and an apply can't be stopped half-way."""
    cell = made(core)
    me = cell.master()
    send(cell, me, request(b"SETRANGE", b"k", b"%d" % (MIB - 200), b"x"))
    answers(cell, me, b":%d\r\n" % (MIB - 199))
    cell.settle()
    send(cell, me, request(b"APPEND", b"k", b"x") * 100)
    answers(cell, me, b"".join(b":%d\r\n" % size for size in range(MIB - 198, MIB - 98)))
    counts = [value_header(sent.frame.payload).operations for sent in cell.sent(ACCEPT)]
    assert sum(counts) == 100 * 2 and max(counts) <= BATCH_REPLIES_MAX // MIB + 1


# --- room for replies
class Crowd(Cell):
    """A cell with several clients at its master. Only the replies to CLIENT are in `replies`."""

    def begin(self) -> int:
        """Start the replicas, and store a value; return the master."""
        me = self.start().master()
        for client in range(10, 20):
            self.replicas[me].open_client(client)
        self.heard = dict.fromkeys(range(10, 20), b"")
        send(self, me, request(b"SET", b"k", VALUE))
        answers(self, me, b"+OK\r\n")
        self.settle()
        return me

    def hear(self, me: int, client: int, data: bytes) -> None:
        if client == CLIENT:
            self.replies[me] += data
        else:
            self.heard[client] += data

    def fill_window(self, me: int) -> None:
        """Have all further operations wait in the open batch, while large values are on their way."""
        self.held |= set(self.ids)
        for client in range(10, 14):
            self.replicas[me].feed_client(client, request(b"SET", b"big", VALUE * 9))
            self.step()


def test_appends_do_not_count_what_happens_to_other_keys(core: str) -> None:
    cell = Crowd(core)
    me = cell.begin()
    cell.fill_window(me)
    send(cell, me, b"".join(request(b"APPEND", b"%d" % key, b"x" * 50) for key in range(3000)))
    for _ in range(9):
        cell.step()
    cell.held.clear()
    answers(cell, me, b":50\r\n" * 3000)
    assert max(value_header(sent.frame.payload).operations for sent in cell.sent(ACCEPT)) == 3000


LARGE_MULTIOP = request(b"FPL.MULTIOP", *[b"THEN", b"3", b"GETEX", b"k", b"PERSIST"] * 200)
LARGE_REPLY = b"*2\r\n*0\r\n*200\r\n" + REPLY * 200


def test_a_large_reply_finds_room_although_others_always_come_first(core: str) -> None:
    """Nine others have as many turns between two tries as two batches take, and each batch has a short reply."""
    cell = Crowd(core, work_max=20_000, write_timeout_us=200_000, window=1)
    me = cell.begin()
    for client in range(10, 19):
        cell.replicas[me].feed_client(client, request(b"APPEND", b"a", b"x") * 2000)
    for turn in range(250):
        if turn == 20:
            send(cell, me, LARGE_MULTIOP)
        cell.held = {*cell.ids} if turn % 5 else set()
        cell.step()
    assert cell.replies[me] == LARGE_REPLY


def test_a_request_that_waits_for_room_is_not_weighed_in_each_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    """That may take as long as ten thousands of look-ups, and does not count as work."""
    cell = Crowd("python")
    me = cell.begin()
    cell.fill_window(me)
    cell.replicas[me].feed_client(15, request(b"GETEX", b"k", b"PERSIST"))
    weighed, bound = [], admission.reply_bound

    def weigh(*args: Any) -> int:
        weighed.append(args)
        return bound(*args)

    monkeypatch.setattr(admission, "reply_bound", weigh)
    send(cell, me, LARGE_MULTIOP)
    for _ in range(50):
        cell.step()
    assert 1 <= len(weighed) <= 2
    cell.held.clear()
    answers(cell, me, LARGE_REPLY)


# --- clients that don't speak the Redis protocol
@pytest.mark.parametrize("line", [b"POST / HTTP/1.1\r\n", b"hOsT: localhost\r\n", b"host: a\r\n", request(b"POST")])
def test_http(cell: Cell, me: int, line: bytes) -> None:
    send(cell, me, request(b"SET", b"a", b"1") + line + request(b"SET", b"a", b"2"))
    cell.until(lambda: cell.replicas[me].is_closing(CLIENT))
    answers(cell, me, b"+OK\r\n")
    assert cell.replicas[me].drain_complaints() == [(CLIENT, HTTP)]
    assert cell.ask_other(me, b"GET a") == b"$1\r\n1\r\n"


def test_a_get_of_http_ends_at_its_host(cell: Cell, me: int) -> None:
    send(cell, me, b"GET /k HTTP/1.1\r\nHost: localhost\r\n\r\nSET a 2\r\n")
    cell.until(lambda: cell.replicas[me].is_closing(CLIENT))
    answers(cell, me, b"-ERR wrong number of arguments for 'get' command\r\n")
    assert cell.ask_other(me, b"GET a") == b"$-1\r\n"


@pytest.mark.parametrize("parts", [1, 2])
def test_tls(cell: Cell, me: int, parts: int) -> None:
    hello = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"
    for part in (hello,) if parts == 1 else (hello[:1], hello[1:]):
        assert not cell.replicas[me].is_closing(CLIENT)
        send(cell, me, part)
    assert cell.replicas[me].is_closing(CLIENT)
    assert take(cell, me) == b""
    assert cell.replicas[me].drain_complaints() == [(CLIENT, TLS)]


# --- sizes
def test_a_request_may_be_larger_than_its_largest_argument(core: str) -> None:
    cell = made(core, request_bytes_max=4 * MIB, client_bytes_max=64 * MIB)
    value = b"v" * MIB
    for where in ("master", "follower"):
        me = place(cell, where)
        send(cell, me, request(b"MSET", b"a", value, b"b", value, b"c", value))
        send(cell, me, request(b"MSET", b"a", value, b"b", value, b"c", value, b"d", value))
        answers(cell, me, b"+OK\r\n-ERR request too large: at most 1048576 bytes an argument and 4194304 in all\r\n")
        send(cell, me, request(b"STRLEN", b"c") + request(b"EXISTS", b"d"))
        answers(cell, me, b":1048576\r\n:0\r\n")


def test_an_append_ends_at_the_bound_of_the_replica_that_took_it(core: str) -> None:
    """All replicas apply this bound alike, whatever their own settings."""
    cell = Cell(core, redirect=2, value_bytes_max=MIB)
    cell.own = {2: {"value_bytes_max": 2 * MIB}, 3: {"value_bytes_max": 3 * MIB}}
    cell.start()
    me = cell.master()
    cell.settle()
    most = me * MIB
    send(cell, me, request(b"SET", b"k", b"x" * (most - 1)) + request(b"APPEND", b"k", b"y"))
    send(cell, me, request(b"APPEND", b"k", b"z") + request(b"STRLEN", b"k"))
    too_long = b"-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n"
    answers(cell, me, b"+OK\r\n:%d\r\n" % most + too_long + b":%d\r\n" % most)
    cell.settle()
    assert len({cell.replicas[id].status()["state_sum"] for id in cell.ids}) == 1


def test_more_than_a_million_arguments() -> None:
    """Any number of them is read, but no replica looks up that many keys at once."""
    cell = made("cython", request_bytes_max=16 * MIB, client_bytes_max=64 * MIB)
    count = 1_048_600
    for where in ("master", "follower"):
        me = place(cell, where)
        send(cell, me, request(b"EXISTS", *[b"k"] * count) + request(b"PING"))
        answers(cell, me, admission.ERR_MANY_KEYS + b"+PONG\r\n")
