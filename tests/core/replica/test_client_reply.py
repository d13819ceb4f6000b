"""Clients that want no replies, or not all of them (CLIENT REPLY), at the master and at another replica."""

import pytest
from tests.kit import CORES
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.spec.limits import OUTPUT_BYTES_MAX
from fastpaxos_live.testing import request

ALL, SKIP, NONE = range(3)  # as `Replica.mute_client` numbers them
KIB = 1 << 10
VALUE = b"x" * (100 * KIB)
CHOICE = request(b"CLIENT", b"REPLY", b"?")
GARBAGE = b"*x\r\n"
LAST_WORD = b"-ERR Protocol error: invalid multibulk length\r\n"


@pytest.fixture(params=CORES)
def core(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def cell(core: str) -> Cell:
    cell = Cell(core, redirect=2).start()
    assert cell.ask(cell.master(), request(b"SET", b"k", VALUE)) == b"+OK\r\n"
    cell.settle()
    return cell


@pytest.fixture(params=["master", "follower"])
def me(request: pytest.FixtureRequest, cell: Cell) -> int:
    cell.replies = dict.fromkeys(cell.ids, b"")
    return cell.master() if request.param == "master" else cell.others(cell.master())[0]


def send(cell: Cell, me: int, *requests: bytes) -> None:
    cell.replicas[me].clock(cell.now_us, cell.wall_ms(me))
    cell.replicas[me].feed_client(CLIENT, b"".join(requests))


def choose(cell: Cell, me: int, how: int) -> None:
    """Answer the client's next CHOICE."""
    calls: list[tuple[int, list[bytes]]] = []
    cell.until(lambda: calls.extend(cell.replicas[me].drain_calls()) or calls)
    cell.replicas[me].mute_client(CLIENT, how)
    cell.replicas[me].answer(CLIENT, b"+OK\r\n")


@pytest.mark.parametrize("skipped", [b"PING", b"GET k", b"SET a 1"])
def test_the_last_word_is_no_part_of_a_skipped_reply(cell: Cell, me: int, skipped: bytes) -> None:
    send(cell, me, CHOICE, request(*skipped.split()), GARBAGE)
    choose(cell, me, SKIP)
    cell.until(lambda: cell.replicas[me].is_closing(CLIENT))
    cell.run(2_000)
    assert cell.replies[me] == LAST_WORD


@pytest.mark.parametrize("how", [SKIP, NONE])
def test_a_last_word_that_is_not_wanted(cell: Cell, me: int, how: int) -> None:
    send(cell, me, CHOICE, GARBAGE)
    choose(cell, me, how)
    cell.until(lambda: cell.replicas[me].is_closing(CLIENT))
    cell.run(2_000)
    assert cell.replies[me] == b""


def test_who_wants_no_replies_need_not_read(cell: Cell) -> None:
    """Earlier replies, which it does want, may wait meanwhile."""
    me = cell.master()
    cell.replies[me] = b""
    cell.deaf.add(me)
    count = 2 * OUTPUT_BYTES_MAX // len(VALUE)
    send(cell, me, request(b"PING"), CHOICE)
    choose(cell, me, NONE)
    for write in (b"SET", b"APPEND"):  # the reads after a write wait for it
        send(cell, me, request(write, b"a", b"1"), *[request(b"GET", b"k")] * count)
        cell.run(100_000)
    send(cell, me, request(b"SET", b"b", b"1"))
    cell.until(lambda: cell.get(me, b"b"), 1_000_000)
    assert cell.replicas[me].drain_client(CLIENT) == b"+PONG\r\n"


def test_a_long_skipped_reply_counts_as_taken(cell: Cell) -> None:
    """Otherwise the master waits until the client has taken it, which never happens."""
    me = cell.others(cell.master())[0]
    cell.replies[me] = b""
    long = [b"k"] * (OUTPUT_BYTES_MAX // len(VALUE) + 1)
    cell.deaf.add(me)
    send(cell, me, CHOICE, request(b"MGET", *long), request(b"EXISTS", b"k"))
    choose(cell, me, SKIP)
    cell.run(500_000)
    assert cell.replicas[me].drain_client(CLIENT) == b":1\r\n"
