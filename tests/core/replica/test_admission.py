"""Admission: limits on the work of a turn, on batches and their replies, and on the buffers of clients."""

import gc
import re
from typing import Any

import pytest
from tests.kit import CORES
from tests.kit.allocator import in_use
from tests.kit.hand import CLIENT, LEASE_US, Cell

from fastpaxos_live.codec.crc64 import crc64
from fastpaxos_live.codec.frames import value_header
from fastpaxos_live.interfaces import COMPLAINTS, CROWDED, HTTP, TLS, UNTAKEN
from fastpaxos_live.reference.replica import admission
from fastpaxos_live.server.memory import give_back
from fastpaxos_live.spec import limits
from fastpaxos_live.spec.errors import ERR_MANY_KEYS
from fastpaxos_live.spec.formats import ACCEPT, ITEM_BYTES, OP_BYTES
from fastpaxos_live.spec.limits import BATCH_REPLIES_MAX, HOOKED_BYTES_MAX, OUTPUT_BYTES_MAX, WORK_ARGUMENT, WORK_MAX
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
FIRST, COUNT = 10, 40  # many others
LONG = b"x" * (900 * KIB)
SET = request(b"SET", b"a", b"1")
CALL = request(b"CLIENT", b"GETNAME")


def made(core: str, **more: int) -> Cell:
    return Cell(core, **{"value_bytes_max": MIB, "redirect": 2} | more).ready()


@pytest.fixture(params=CORES)
def core(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def cell(core: str) -> Cell:
    cell = made(core, client_bytes_max=KEPT)
    send(cell, cell.master(), request(b"SET", b"k", VALUE))
    answers(cell, cell.master(), b"+OK\r\n")
    cell.settle()
    return cell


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


def take(cell: Cell, me: int, client: int = CLIENT) -> bytes:
    """Return the bytes that a deaf client would get now."""
    return cell.replicas[me].drain_client(client)


def hear(cell: Cell, me: int) -> None:
    """Let the client read again."""
    cell.deaf.clear()
    cell.replies[me] += take(cell, me)


def many(cell: Cell, me: int) -> range:
    clients = range(FIRST, FIRST + COUNT)
    for client in clients:
        cell.replicas[me].open_client(client)
    return clients


def stall(cell: Cell) -> int:
    """Hold all disks, and let the master's clients read nothing; return the master."""
    me = cell.master()
    cell.deaf.add(me)
    cell.held |= set(cell.ids)
    return me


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
        before = replica.effort().total
        cell.step()
        work, heaviest = replica.effort()
        assert work - before <= WORK_MAX + heaviest + 64
        turns += 1
        assert turns < 100
    assert cell.replies[me] == reply * count
    assert turns >= 2


def test_the_work_of_a_turn_is_bounded_over_all_clients(cell: Cell) -> None:
    me = cell.master()
    for client in range(10, 40):
        cell.replicas[me].open_client(client)
        cell.replicas[me].feed_client(client, request(b"GET", b"k") * 3)
    before = cell.replicas[me].effort().total
    cell.step()
    assert cell.replicas[me].effort().total - before < 3 * WORK_MAX
    cell.until(lambda: cell.replies[me].count(REPLY) == 90, 1_000_000)  # and no client is forgotten


def test_forwarded_requests_do_not_take_the_turns_of_others(cell: Cell) -> None:
    master = cell.master()
    follower = cell.others(master)[0]
    send(cell, follower, request(b"EXISTS", *[b"k"] * 1000) * 40)
    cell.run(2_000)
    send(cell, master, request(b"PING"))
    cell.step()
    assert cell.replies[master] == b"+PONG\r\n"
    cell.until(lambda: cell.replies[follower] == b":1000\r\n" * 40)


# --- unread replies
def test_a_pipeline_that_is_written_whole_before_its_replies_are_read(cell: Cell, me: int) -> None:
    cell.deaf.add(me)
    data = request(b"GET", b"k") * 20 + request(b"ECHO", b"y" * KIB) * 2000
    assert send(cell, me, data) == len(data) < KEPT
    cell.run(5_000)
    assert cell.replicas[me].wants_client(CLIENT)
    hear(cell, me)
    answers(cell, me, REPLY * 20 + b"$1024\r\n%b\r\n" % (b"y" * KIB) * 2000)


def test_replies_of_a_deaf_client_are_not_made(cell: Cell, me: int) -> None:
    cell.deaf.add(me)
    send(cell, me, request(b"GET", b"k") * 5000)
    cell.run(10_000)
    assert len(take(cell, me)) <= OUTPUT_BYTES_MAX + len(REPLY)


def test_a_client_that_never_reads_is_told_and_closed(cell: Cell, me: int) -> None:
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
    assert re.fullmatch(rb"(-(TRYAGAIN|UNKNOWN) the replies were not taken, .*\r\n)+", last), last[:100]
    cell.replicas[me].close_client(CLIENT)


def test_the_client_with_the_largest_buffers_is_evicted(core: str) -> None:
    cell = made(core, client_bytes_max=KEPT, clients_bytes_max=2 * MIB)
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
    cell.run(30_000)
    replies = take(cell, me)
    assert len(replies) <= OUTPUT_BYTES_MAX + HOOKED_BYTES_MAX + len(REPLY)
    assert replies.startswith(b"+OK\r\n")


@pytest.mark.parametrize("change", [
    request(b"SETRANGE", b"new", b"900000", b"x"), request(b"SETBIT", b"new", b"7200000", b"1"),
    request(b"SET", b"old", b"x" * 900_000) + request(b"COPY", b"old", b"new"), request(b"SET", b"new", LONG),
], ids=["SETRANGE", "SETBIT", "COPY", "SET"])  # fmt: skip
def test_a_value_that_is_on_its_way_counts(cell: Cell, change: bytes) -> None:
    """Nothing is stored yet when the replica admits the reads, and a large value when it executes them."""
    me = stall(cell)
    send(cell, me, change + request(b"MGET", *[b"new"] * 10) * 60)
    cell.held.clear()
    cell.run(2_000)
    assert len(take(cell, me)) <= 11 * MIB  # one reply


def test_a_copy_of_a_value_that_is_on_its_way_counts(cell: Cell) -> None:
    """The value is not stored yet when the replica accepts the copy, and not on its way any more before the reads."""
    me = stall(cell)
    replica = cell.replicas[me]
    send(cell, me, request(b"SET", b"old", b"x" * 900_000))
    cell.step()
    send(cell, me, request(b"COPY", b"old", b"new"))
    cell.step()
    cell.held.clear()
    cell.until(lambda: replica.get(b"old"))
    cell.held |= set(cell.ids)
    assert replica.get(b"new") is None
    send(cell, me, request(b"MGET", *[b"new"] * 10) * 60)
    cell.held.clear()
    cell.run(5_000)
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
    cell.run(2_000)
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
    me = stall(cell)
    replica = cell.replicas[me]
    send(cell, me, request(b"SET", b"old", LONG))
    cell.until(lambda: replica.is_closing(CLIENT))
    replica.open_client(SECOND)
    send(cell, me, request(b"SET", b"a", b"1") + request(b"MGET", *[b"old"] * 10) * 60, SECOND)
    cell.held.clear()
    cell.until(lambda: replica.get(b"a"))
    assert len(replica.drain_client(SECOND)) <= 11 * MIB  # one reply


@pytest.mark.parametrize("change", [
    request(b"BITOP", b"NOT", b"other", b"large"), request(b"COPY", b"large", b"other", b"REPLACE"),
], ids=["BITOP", "COPY"])  # fmt: skip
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
    me = stall(cell)
    send(cell, me, request(b"APPEND", b"new", b"x" * (60 * KIB)) * 15 + request(b"GET", b"new") * 64)
    cell.held.clear()
    cell.run(5_000)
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


# --- space for replies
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
    cell.run(9_000)
    cell.held.clear()
    answers(cell, me, b":50\r\n" * 3000)
    assert max(value_header(sent.frame.payload).operations for sent in cell.sent(ACCEPT)) == 3000


LARGE_MULTIOP = request(b"FPL.MULTIOP", *[b"THEN", b"3", b"GETEX", b"k", b"PERSIST"] * 200)
LARGE_REPLY = b"*2\r\n*0\r\n*200\r\n" + REPLY * 200


def test_a_large_reply_is_admitted_although_others_always_come_first(core: str) -> None:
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


def test_a_request_that_waits_is_not_measured_in_each_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    """That may take as long as ten thousands of look-ups, and does not count as work."""
    cell = Crowd("python")
    me = cell.begin()
    cell.fill_window(me)
    cell.replicas[me].feed_client(15, request(b"GETEX", b"k", b"PERSIST"))
    weighed, bound = [], admission.giving_bound

    def weigh(*args: Any) -> int:
        weighed.append(args)
        return bound(*args)

    monkeypatch.setattr(admission, "giving_bound", weigh)
    send(cell, me, LARGE_MULTIOP)
    cell.run(50_000)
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
        me = cell.place(where)
        send(cell, me, request(b"MSET", b"a", value, b"b", value, b"c", value))
        send(cell, me, request(b"MSET", b"a", value, b"b", value, b"c", value, b"d", value))
        answers(
            cell, me, b"+OK\r\n-ERR request too large: at most 1048576 bytes an argument and 4194304 in all, which "
            b"[limits] value_bytes_max and request_bytes_max set\r\n")
        send(cell, me, request(b"STRLEN", b"c") + request(b"EXISTS", b"d"))
        answers(cell, me, b":1048576\r\n:0\r\n")


def test_an_append_ends_at_the_bound_of_the_replica_that_took_it(core: str) -> None:
    """All replicas apply this bound alike, whatever their own settings."""
    cell = Cell(core, redirect=2, value_bytes_max=MIB)
    cell.own = {2: {"value_bytes_max": 2 * MIB}, 3: {"value_bytes_max": 3 * MIB}}
    me = cell.ready().master()
    most = me * MIB
    send(cell, me, request(b"SET", b"k", b"x" * (most - 1)) + request(b"APPEND", b"k", b"y"))
    send(cell, me, request(b"APPEND", b"k", b"z") + request(b"STRLEN", b"k"))
    too_long = b"-ERR string exceeds maximum allowed size (proto-max-bulk-len); use several keys, or raise [limits] "
    too_long += b"value_bytes_max\r\n"
    answers(cell, me, b"+OK\r\n:%d\r\n" % most + too_long + b":%d\r\n" % most)
    cell.settle()
    assert len({cell.replicas[id].status()["state_sum"] for id in cell.ids}) == 1


def test_more_than_a_million_arguments() -> None:
    """Any number of them is read, but no replica looks up that many keys at once."""
    cell = made("cython", request_bytes_max=16 * MIB, client_bytes_max=64 * MIB)
    count = 1_048_600
    for where in ("master", "follower"):
        me = cell.place(where)
        send(cell, me, request(b"EXISTS", *[b"k"] * count) + request(b"PING"))
        answers(cell, me, ERR_MANY_KEYS + b"+PONG\r\n")


# --- requests that Python answers
def answer_all(cell: Cell, me: int, reply: bytes) -> int:
    """Answer all requests for Python, as an edge does in one round; return their number."""
    count = 0
    while calls := cell.replicas[me].drain_calls():
        for conn, _ in calls:
            cell.replicas[me].answer(conn, reply)
            count += 1
    return count


@pytest.mark.parametrize("size", [5, MIB])
def test_one_turn_does_not_answer_all_that_python_is_asked_for(core: str, size: int) -> None:
    cell = made(core)
    me = cell.master()
    cell.deaf.add(me)
    clients = many(cell, me)
    for client in clients:
        cell.replicas[me].feed_client(client, CALL)
    counts = []
    while sum(counts) < COUNT:
        counts.append(answer_all(cell, me, b"x" * size))
        assert 0 < counts[-1] < COUNT and counts[-1] * size < 2 * WORK_MAX
        cell.step()
    assert all(take(cell, me, client) == b"x" * size for client in clients)


def test_a_client_that_python_answers_keeps_no_more_than_others(core: str) -> None:
    """Such a client always has a request in Python; the bounds must still apply to it."""
    cell = made(core)
    me = cell.master()
    cell.deaf.add(me)
    replica = cell.replicas[me]
    replica.feed_client(CLIENT, request(b"ECHO", b"y"))
    cell.step()
    replies = b"$1\r\ny\r\n"
    data = CALL * 5000
    fed = answered = 0
    for _ in range(50):
        while replica.wants_client(CLIENT) and fed - answered * len(CALL) < 2 * MIB:
            replica.feed_client(CLIENT, data)
            fed += len(data)
        assert fed - answered * len(CALL) <= limits.STALLED_BYTES_MAX + len(data)
        count = answer_all(cell, me, b"$-1\r\n")
        answered += count
        replies += b"$-1\r\n" * count
        cell.step()
    assert answered and take(cell, me, CLIENT) == replies


def test_a_client_is_evicted_even_while_the_driver_answers_it(core: str) -> None:
    cell = made(core, clients_bytes_max=MIB // 2)
    me = cell.master()
    cell.deaf.add(me)
    replica = cell.replicas[me]
    replica.open_client(FIRST)
    replica.feed_client(FIRST, request(b"ECHO", b"z"))
    replica.feed_client(CLIENT, request(b"ECHO", b"y" * (600 * KIB)) + CALL * 2)
    cell.step()
    assert replica.drain_complaints() == [(CLIENT, CROWDED)]
    assert replica.is_closing(CLIENT) and not replica.is_closing(FIRST)
    assert replica.drain_calls() == []
    assert take(cell, me, CLIENT) == b"" and take(cell, me, FIRST) == b"$1\r\nz\r\n"
    replica.close_client(CLIENT)
    cell.step()


# --- order of turns
def test_a_write_that_waits_is_retried_though_others_always_have_more_to_ask(core: str) -> None:
    cell = made(core, batch_bytes=4 * KIB, window=1, work_max=64 * KIB)
    me = cell.master()
    replica = cell.replicas[me]
    cell.held |= set(cell.ids)
    for _ in range(2):  # one is in flight, and one fills the batch after it
        cell.feed_client(me, request(b"SET", b"a", b"x" * (8 * KIB)))
        cell.step()
    replica.open_client(FIRST)
    replica.feed_client(FIRST, request(b"SET", b"b", b"1"))
    cell.step()
    clients = range(FIRST + 1, FIRST + 6)
    for client in clients:
        replica.open_client(client)
        replica.feed_client(client, request(b"PING") * 1000)  # more than one turn handles
    cell.held.clear()
    cell.deaf.add(me)
    for _ in range(100):
        for client in clients:
            replica.feed_client(client, request(b"PING") * (take(cell, me, client).count(b"\n")))
        cell.step()
        if take(cell, me, FIRST) == b"+OK\r\n":
            return
    raise AssertionError("it waits as long as they ask")


def test_a_request_that_has_to_wait_counts(core: str) -> None:
    """The replica checks its arguments without executing it: many of them are just as much work."""
    cell = made(core, work_max=256 * KIB)
    me = cell.master()
    clients = many(cell, me)
    cell.held |= set(cell.ids)
    count = 20_000
    asked = request(b"SET", b"a", b"1") + request(b"MGET", *[b"a"] * count)
    for client in clients:
        cell.replicas[me].feed_client(client, asked[:-1])
    cell.run(100_000)
    replica = cell.replicas[me]
    tried = 0
    for client in clients:
        at = replica.effort().total
        replica.feed_client(client, asked[-1:])
        tried += replica.effort().total - at >= count * WORK_ARGUMENT
    assert 1 <= tried <= 2  # and the others have their turn later
    for _ in range(2 * COUNT):
        at = replica.effort().total
        cell.step()
        work, heaviest = replica.effort()
        assert work - at <= 256 * KIB + heaviest + 64


# --- remains of streams
def test_a_stream_that_has_ended_keeps_nothing() -> None:
    """An ended stream leaves no memory in use.

    Resident memory would not show it: one block at the top of the heap keeps all free memory below it. Under
    AddressSanitizer `in_use` is always 0, so the memory is not checked.
    """
    give_back()
    cell = made("cython", write_timeout_us=1_000_000, request_bytes_max=2 * MIB)
    master = cell.master()
    me = cell.others(master)[0]
    clients = many(cell, me)
    before = in_use()
    cell.held |= set(cell.ids)
    for data in (request(b"SET", b"a", b"1"), request(b"EXISTS", LONG), request(b"EXISTS", LONG)):
        for client in clients:  # the first is proposed, with all others; the last waits at the master
            cell.replicas[me].feed_client(client, data)
        for _ in range(COUNT):
            cell.step()
        cell.wire.clear()
    grown = in_use() - before
    cell.until(lambda: all(cell.replicas[me].is_closing(client) for client in clients))
    for client in clients:
        cell.replicas[me].close_client(client)
    cell.held.clear()
    cell.master()
    cell.run(1_100_000)  # spare buffers stay for a second
    cell.settle()
    kept = in_use() - before  # includes 8 MiB of connection buffers, however many clients there were
    assert not before or kept < COUNT * MIB // 2 < grown


# --- idle clients
def test_idle_clients_end_in_the_same_order_in_both_cores(core: str) -> None:
    """They end in the order of their numbers, not of their arrival."""
    cell = made(core)
    me = cell.master()
    replica = cell.replicas[me]
    replica.close_client(CLIENT)
    for client in (9, 2, 7):
        replica.open_client(client)
    replica.limit_idle(1000)
    cell.now_us += 2_000_000
    replica.turn(cell.now_us, cell.wall_ms(me))
    assert replica.drain_clients() == [2, 7, 9]


# --- reads that wait for a batch
def with_expired(core: str, **more: int) -> Cell:
    """Return a cell with held disks whose key `k` has expired: a read of it waits for the log time to advance."""
    cell = made(core, window=1, **more)
    cell.feed_client(cell.master(), request(b"SET", b"k", b"v", b"PX", b"200"))
    cell.run(100_000)
    cell.held |= set(cell.ids)
    cell.run(150_000)
    return cell


def test_reads_that_wait_for_the_log_time_are_counted(core: str) -> None:
    """They count by size: a batch takes a limited number, and the others are kept for their clients."""
    cell = with_expired(core, clients_bytes_max=8 * MIB)
    me = cell.master()
    for client in many(cell, me):
        cell.replicas[me].feed_client(client, request(b"EXISTS", b"k", LONG))
        cell.step()
    complaints = cell.replicas[me].drain_complaints()
    assert {what for _, what in complaints} == {CROWDED}
    assert len(complaints) <= COUNT - (BATCH_REPLIES_MAX + 4 * MIB) // MIB  # each is kept twice
    gone = {client for client, _ in complaints}
    cell.held.clear()
    cell.deaf.add(me)
    cell.run(20_000)
    assert {take(cell, me, client) for client in range(FIRST, FIRST + COUNT) if client not in gone} == {b":0\r\n"}


KEYS = [b"%d" % i for i in range(3400)]
LOOKUPS = [(SET, request(b"EXISTS", *KEYS), b":0\r\n"), (b"", request(b"EXISTS", b"k", *KEYS), b":0\r\n"),
           (SET, request(b"MGET", *KEYS), b"*3400\r\n" + b"$-1\r\n" * len(KEYS))]  # fmt: skip


@pytest.mark.parametrize("before, read, reply", LOOKUPS, ids=["behind a write", "behind the time", "MGET"])
def test_a_batch_has_a_bound_of_what_is_looked_up_for_it(core: str, before: bytes, read: bytes, reply: bytes) -> None:
    """A batch is applied in one go, however many clients sent its reads."""
    cell = with_expired(core)
    me = cell.master()
    cell.deaf.add(me)
    clients = many(cell, me)
    cell.replicas[me].feed_client(clients[0], SET)
    cell.step()  # in flight
    for client in clients[1:]:
        cell.replicas[me].feed_client(client, before + read)
        cell.step()
    cell.held.clear()
    missing = set(clients[1:])
    for _ in range(30):
        cell.step()
        now = {client for client in missing if reply in take(cell, me, client)}
        at_once = 2 * WORK_MAX // WORK_ARGUMENT  # for reads that no longer have to wait
        assert len(now) * len(KEYS) <= BATCH_REPLIES_MAX // limits.LOOKUP_BYTES + at_once
        missing -= now
    assert not missing


def test_a_read_that_moves_to_the_open_batch_counts_there(core: str) -> None:
    """It does not count in the batch of its client's write; if the open batch is full, it waits only for that write."""
    cell = made(core, window=1)
    me = stall(cell)
    replica = cell.replicas[me]
    clients = many(cell, me)
    for client in clients[:20]:
        replica.feed_client(client, SET)
    cell.step()
    for client in clients[20:37]:  # fill the batch after that one
        replica.feed_client(client, SET + request(b"ECHO", LONG))
        cell.step()
    for client in clients[:10]:
        replica.feed_client(client, request(b"TTL", LONG))
        cell.step()
    cell.run(50_000)
    cell.held.clear()
    cell.until(lambda: replica.drain_client(FIRST + 19))
    cell.held |= set(cell.ids)
    cell.run(100_000)
    answered = sum(take(cell, me, client).endswith(b":-2\r\n") for client in clients[:10])
    assert answered >= 9


def test_a_read_waits_no_longer_than_a_write(core: str) -> None:
    cell = with_expired(core, write_timeout_us=1_000_000)
    me = cell.master()
    cell.deaf.add(me)
    replica = cell.replicas[me]
    clients = many(cell, me)
    for client in clients:
        replica.feed_client(client, request(b"EXISTS", b"k", LONG))
    cell.run(1_300_000)
    replies = [take(cell, me, client) for client in clients]
    late = b" no majority answered within write_timeout_ms, "
    assert all(reply.startswith((b"-TRYAGAIN" + late, b"-UNKNOWN" + late)) for reply in replies), replies


# --- arguments
COUNTED = [  # requests, and the number of arguments parsed from them
    (b"*20001\r\n$6\r\nEXISTS\r\n" + b"$0\r\n\r\n" * 19_999, 20_000),
    (b"*3\r\n$6\r\nEXISTS\r\n$3\r\nabc\r\n$70000\r\n" + b"y" * 50_000, 2),
    (request(b"CLIENT", *[b""] * 200), 201),
]


@pytest.mark.parametrize("data, count", COUNTED, ids=["partial", "with a long one", "calling"])
def test_arguments_are_counted(core: str, data: bytes, count: int) -> None:
    """They take their own memory; the figure is the same in both cores."""
    kept = len(data) + limits.ARGUMENT_BYTES * count
    for limit, expected in ((kept, []), (kept - 1, [(FIRST, CROWDED)])):
        cell = made(core, clients_bytes_max=limit)
        me = cell.master()
        cell.replicas[me].open_client(FIRST)
        cell.replicas[me].feed_client(FIRST, data)
        cell.step()
        assert cell.replicas[me].drain_complaints() == expected


def test_arguments_of_a_request_that_waits_are_counted(core: str) -> None:
    """They count in addition to the operation that the request has already become."""
    data = request(b"EXISTS", *[b"k"] * 1000)
    operation = OP_BYTES + (ITEM_BYTES + 1) * 1000
    kept = len(data) + operation + limits.ARGUMENT_BYTES * 1001
    for limit, expected in ((kept, []), (kept - 1, [(FIRST, CROWDED)])):
        cell = made(core, clients_bytes_max=limit)
        me = cell.master()
        for other in cell.others(me):
            cell.stop(other)
        cell.run(2 * LEASE_US)
        assert not cell.serving()
        cell.replicas[me].open_client(FIRST)
        cell.replicas[me].feed_client(FIRST, data)
        cell.step()
        assert cell.replicas[me].drain_complaints() == expected


ARGUMENTS = b"*200001\r\n$6\r\nEXISTS\r\n" + b"$1\r\nx\r\n" * 199_000


@pytest.mark.parametrize("end", [b"", b"x\r\n", b"$1100000\r\n"], ids=["crowded", "broken", "too large"])
def test_of_a_request_that_is_given_up_nothing_is_kept(end: bytes) -> None:
    cell = made("cython", window=1, **({} if end else {"clients_bytes_max": 1}))
    me = stall(cell)
    clients = many(cell, me)
    give_back()
    gc.collect()
    before = in_use()
    for client in clients:
        cell.replicas[me].feed_client(client, SET + ARGUMENTS + end)
        cell.step()
    assert in_use() - before < COUNT * MIB // 2  # with 16 bytes for each argument it would be 3 MiB


# --- partial output
@pytest.mark.parametrize("most", [1, 100, KIB, 3 * KIB])
def test_what_is_not_read_yet_is_kept_and_counted(core: str, most: int) -> None:
    cell = made(core)
    me = cell.master()
    assert cell.ask(me, b"SET k " + b"x" * KIB) == b"+OK\r\n"
    replica, client = cell.replicas[me], next(iter(many(cell, me)))
    cell.deaf.add(me)
    for _ in range(3):
        replica.feed_client(client, request(b"GET", b"k"))
    cell.run(LEASE_US // 4)
    reply = b"$1024\r\n" + b"x" * KIB + b"\r\n"
    taken, before = b"", replica.counts()
    while part := replica.drain_client(client, most):
        assert len(part) <= most
        taken += part
        assert replica.counts()["bytes_out"] - before["bytes_out"] == len(taken)
    assert taken == 3 * reply
    replica.feed_client(client, request(b"GET", b"k"))  # and the client continues
    cell.run(LEASE_US // 4)
    assert replica.drain_client(client) == reply


@pytest.mark.parametrize(("most", "ended"), [(KIB, 1), (0, 0)])
def test_what_is_not_read_yet_counts_against_the_limit(core: str, most: int, ended: int) -> None:
    cell = made(core, clients_bytes_max=4 * MIB)
    me = cell.master()
    assert cell.ask(me, request(b"SET", b"k", LONG)) == b"+OK\r\n"
    replica, clients = cell.replicas[me], many(cell, me)
    cell.deaf.add(me)
    for client in clients[:2]:
        replica.feed_client(client, request(b"MGET", b"k", b"k", b"k"))
        cell.run(LEASE_US // 4)
        replica.drain_client(client, most)
    complaints = replica.drain_complaints()
    assert len(complaints) == ended
    assert {what for _, what in complaints} <= {CROWDED}
