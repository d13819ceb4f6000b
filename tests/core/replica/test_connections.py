"""The course of a connection: the largest request, half-closes, and CLIENT REPLY."""

from collections.abc import Callable

import pytest
from tests.core.commands.test_parse import request_of
from tests.core.replica.test_admission import VALUE, answers, send
from tests.kit import CORES
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.spec.limits import OUTPUT_BYTES_MAX, REQUEST_SLACK
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 1 << 17
BOUND = VALUE_BYTES_MAX + REQUEST_SLACK
REFUSED = (
    b"-ERR request too large: at most %d bytes an argument and %d in all, which [limits] value_bytes_max and "
    b"request_bytes_max set\r\n" % (VALUE_BYTES_MAX, BOUND)
)
ALL, SKIP, NONE = range(3)  # as `Replica.mute_client` numbers them
CHOICE = request(b"CLIENT", b"REPLY", b"?")
GARBAGE = b"*x\r\n"
PROTOCOL_ERROR = b"-ERR Protocol error: invalid multibulk length\r\n"


@pytest.fixture(params=CORES)
def cell(request: pytest.FixtureRequest) -> Cell:
    return Cell(request.param, value_bytes_max=VALUE_BYTES_MAX, redirect=2).ready()


@pytest.mark.parametrize("part", [7, 1000])
def test_the_largest_request(cell: Cell, me: int, part: int) -> None:
    for size in (BOUND, BOUND + 1, 2 * BOUND):
        send(cell, me, request_of(size, part) + request(b"ECHO", b"next"))
        answers(cell, me, (b":0\r\n" if size <= BOUND else REFUSED) + b"$4\r\nnext\r\n")


def test_the_largest_request_behind_much_else(cell: Cell, me: int) -> None:
    send(cell, me, b"\r\n" * 300_000 + request_of(BOUND, 8) + request(b"PING"))
    answers(cell, me, b":0\r\n+PONG\r\n")
    send(cell, me, request(b"SET", b"a", b"1") * 3 + request_of(BOUND, 1000) + request_of(BOUND + 1, 1000))
    answers(cell, me, b"+OK\r\n" * 3 + b":0\r\n" + REFUSED)


def test_a_long_line_in_the_largest_request(cell: Cell, me: int) -> None:
    whole = request_of(BOUND, 1000)
    cut = whole.rindex(b"$")
    send(cell, me, whole[:cut] + b"$" * 66_000)
    answers(cell, me, b"-ERR Protocol error: too big bulk count string\r\n")
    assert cell.replicas[me].is_closing(CLIENT)


def test_the_largest_value(cell: Cell, me: int) -> None:
    send(cell, me, request(b"SET", b"k", b"x" * VALUE_BYTES_MAX) + request(b"SET", b"k", b"x" * (VALUE_BYTES_MAX + 1)))
    answers(cell, me, b"+OK\r\n" + REFUSED)


def end(cell: Cell, me: int) -> None:
    cell.replicas[me].clock(cell.now_us, cell.wall_ms(me))
    cell.replicas[me].end_client(CLIENT)
    assert not cell.replicas[me].wants_client(CLIENT)


def closing(cell: Cell, me: int) -> Callable[[], bool]:
    return lambda: cell.replicas[me].is_closing(CLIENT)


@pytest.mark.parametrize("rest", [b"", b"\r\n", b"*2\r\n$3\r\nGET\r\n$1", b"*9\r\n", b"SET half"])
def test_what_came_before_the_end_is_answered(cell: Cell, me: int, rest: bytes) -> None:
    send(cell, me, request(b"SET", b"a", b"1") + request(b"GET", b"a") + request(b"PING") + rest)
    end(cell, me)
    assert not cell.replicas[me].is_closing(CLIENT)
    cell.until(closing(cell, me))
    answers(cell, me, b"+OK\r\n$1\r\n1\r\n+PONG\r\n")
    assert cell.get(cell.master(), b"half") is None


@pytest.mark.parametrize("rest", [b"", b"\r\n", b"*2\r\n$3\r\nGET\r\n$1"])
def test_the_end_of_a_client_that_waits_for_nothing(cell: Cell, me: int, rest: bytes) -> None:
    send(cell, me, request(b"PING") + rest)
    answers(cell, me, b"+PONG\r\n")
    end(cell, me)
    assert cell.replicas[me].is_closing(CLIENT)
    assert CLIENT in cell.replicas[me].drain_clients()
    cell.replicas[me].close_client(CLIENT)
    assert cell.replicas[me].status()["clients"] == 0


def test_the_end_behind_a_request_that_waits(cell: Cell, me: int) -> None:
    for other in (1, 2, 3):
        cell.isolate(other)
    cell.run(1_000_000)
    send(cell, me, request(b"SET", b"a", b"1") + request(b"GET", b"a"))
    end(cell, me)
    cell.run(1_000_000)
    assert not cell.replicas[me].is_closing(CLIENT)
    cell.cut.clear()
    cell.until(closing(cell, me))
    answers(cell, me, b"+OK\r\n$1\r\n1\r\n")


def test_the_end_behind_a_request_that_the_driver_answers(cell: Cell, me: int) -> None:
    send(cell, me, request(b"CLIENT", b"ID") + request(b"PING"))
    end(cell, me)
    cell.step()
    assert [args for _, args in cell.replicas[me].drain_calls()] == [[b"CLIENT", b"ID"]]
    assert not cell.replicas[me].is_closing(CLIENT)
    cell.replicas[me].answer(CLIENT, b":1\r\n")
    cell.until(closing(cell, me))
    answers(cell, me, b":1\r\n+PONG\r\n")


@pytest.mark.parametrize("how", ["end", "garbage"])
def test_a_read_that_waits_for_the_lease_is_answered_before_the_connection_closes(cell: Cell, how: str) -> None:
    me = cell.master()
    assert cell.ask(me, b"SET a 1") == b"+OK\r\n"
    cell.replies[me] = b""
    cell.isolate(me)
    cell.until(lambda: cell.replicas[me].status()["lease_us_left"] == 0)
    if how == "end":
        send(cell, me, request(b"GET", b"a"))
        end(cell, me)
    else:
        send(cell, me, request(b"GET", b"a") + GARBAGE)
    cell.step()
    assert cell.replies[me] == b""
    assert not cell.replicas[me].is_closing(CLIENT)
    cell.cut.clear()
    cell.until(closing(cell, me))
    cell.step()
    assert cell.replies[me].removesuffix(PROTOCOL_ERROR) == b"$1\r\n1\r\n"
    assert cell.replies[me].endswith(PROTOCOL_ERROR) == (how == "garbage")


# --- CLIENT REPLY
def store(cell: Cell) -> None:
    assert cell.ask(cell.master(), request(b"SET", b"k", VALUE)) == b"+OK\r\n"
    cell.replies[cell.master()] = b""


def choose(cell: Cell, me: int, how: int) -> None:
    """Answer the client's next CHOICE."""
    cell.until(cell.replicas[me].drain_calls)
    cell.replicas[me].mute_client(CLIENT, how)
    cell.replicas[me].answer(CLIENT, b"+OK\r\n")


@pytest.mark.parametrize("skipped", [b"PING", b"GET k", b"SET a 1"])
def test_the_final_error_is_no_part_of_a_skipped_reply(cell: Cell, me: int, skipped: bytes) -> None:
    store(cell)
    send(cell, me, CHOICE + request(*skipped.split()) + GARBAGE)
    choose(cell, me, SKIP)
    cell.until(lambda: cell.replicas[me].is_closing(CLIENT))
    cell.run(2_000)
    assert cell.replies[me] == PROTOCOL_ERROR


@pytest.mark.parametrize("how", [SKIP, NONE])
def test_a_final_error_that_is_not_wanted(cell: Cell, me: int, how: int) -> None:
    send(cell, me, CHOICE + GARBAGE)
    choose(cell, me, how)
    cell.until(lambda: cell.replicas[me].is_closing(CLIENT))
    cell.run(2_000)
    assert cell.replies[me] == b""


def test_a_client_without_replies_need_not_read(cell: Cell) -> None:
    """Earlier replies, which it does want, may wait meanwhile."""
    me = cell.master()
    store(cell)
    cell.deaf.add(me)
    count = 2 * OUTPUT_BYTES_MAX // len(VALUE)
    send(cell, me, request(b"PING") + CHOICE)
    choose(cell, me, NONE)
    for write in (b"SET", b"APPEND"):  # the reads after a write wait for it
        send(cell, me, request(write, b"a", b"1") + request(b"GET", b"k") * count)
        cell.run(100_000)
    send(cell, me, request(b"SET", b"b", b"1"))
    cell.until(lambda: cell.get(me, b"b"), 1_000_000)
    assert cell.replicas[me].drain_client(CLIENT) == b"+PONG\r\n"


def test_a_long_skipped_reply_counts_as_read(cell: Cell) -> None:
    """Otherwise the master waits until the client has read it, which never happens."""
    me = cell.others(cell.master())[0]
    store(cell)
    long = [b"k"] * (OUTPUT_BYTES_MAX // len(VALUE) + 1)
    cell.deaf.add(me)
    send(cell, me, CHOICE + request(b"MGET", *long) + request(b"EXISTS", b"k"))
    choose(cell, me, SKIP)
    cell.run(500_000)
    assert cell.replicas[me].drain_client(CLIENT) == b":1\r\n"
