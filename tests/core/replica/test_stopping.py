"""A replica that stops: what it has taken gets its reply, and all else is refused, in order."""

import pytest
from tests.kit.cells import Cell

from fastpaxos_live.testing import request

STOPPING = b"-TRYAGAIN this replica is stopping, nothing was done\r\n"


def requests(*lines: bytes) -> bytes:
    return b"".join(request(*line.split()) for line in lines)


def started(core: str, client_at: str, stops: str) -> tuple[Cell, int, int]:
    """Return a cell, the replica with client 0, and the one to stop."""
    cell = Cell(core)
    master = cell.master()
    cell.run(20)
    ids = {"master": master, "follower": master % 3 + 1}
    cell[ids[client_at]].open_client(0)
    return cell, ids[client_at], ids[stops]


def replies(cell: Cell, id: int) -> bytes:
    cell.run(20)
    return cell[id].drain_client(0)


PLACES = pytest.mark.parametrize("place", ["master", "follower"])


@PLACES
def test_taken_requests_are_answered_before_the_refusals(core: str, place: str) -> None:
    cell, origin, stopped = started(core, place, place)
    cell.hanging = set(cell.ids)
    cell[origin].feed_client(0, requests(b"INCR n", b"GET n"))
    cell.run(3)
    cell[stopped].refuse_requests()
    cell[origin].feed_client(0, requests(b"INCR n", b"GET n", b"KEYS *", b"PING"))
    assert replies(cell, origin) == b""
    assert cell[stopped].backlog() == (1, 0)
    cell.hanging = set()
    assert replies(cell, origin) == b":1\r\n$1\r\n1\r\n" + 3 * STOPPING + b"+PONG\r\n"
    assert cell[stopped].backlog() == (0, 0)
    assert [cell[id].get(b"n") for id in cell.ids] == 3 * [b"1"]


@PLACES
@pytest.mark.parametrize("before", [[], [b"WATCH n"]])
@pytest.mark.parametrize("inside", [[b"INCR n"], [b"INCR n", b"SELECT 1"]])
def test_a_transaction_is_refused_as_a_whole(core: str, place: str, before: list[bytes], inside: list[bytes]) -> None:
    cell, origin, stopped = started(core, place, place)
    cell[origin].feed_client(0, requests(*before, b"MULTI", b"INCR n"))
    assert replies(cell, origin).endswith(b"+OK\r\n+QUEUED\r\n")
    cell[stopped].refuse_requests()
    cell[origin].feed_client(0, requests(*inside, b"EXEC", b"WATCH n", b"INCR n"))
    assert replies(cell, origin) == len(inside) * b"+QUEUED\r\n" + 3 * STOPPING
    assert cell[origin].client_seen(0).database == 0
    assert [cell[id].get(b"n") for id in cell.ids] == 3 * [None]


def test_a_request_that_waits_for_a_master_is_refused_and_counts_until_it_is_sent(core: str) -> None:
    cell = Cell(core)
    cell.down = {2, 3}
    cell[1].open_client(0)
    cell[1].feed_client(0, requests(b"INCR n"))
    assert replies(cell, 1) == b""
    cell[1].refuse_requests()
    assert cell[1].backlog() == (0, 1)
    cell.step()
    assert cell[1].backlog() == (0, 1)
    assert cell[1].drain_client(0) == STOPPING
    assert cell[1].backlog() == (0, 0)


def test_what_a_stopping_master_does_not_take_from_a_follower_goes_to_the_next_one(core: str) -> None:
    cell, origin, stopped = started(core, "follower", "master")
    cell.hanging = set(cell.ids)
    cell[origin].feed_client(0, requests(b"INCR n"))
    cell.run(3)
    cell[stopped].refuse_requests()
    cell[origin].feed_client(0, requests(b"INCR n", b"MULTI", b"INCR n", b"EXEC"))
    cell.hanging = set()
    assert replies(cell, origin) == b":1\r\n"
    assert cell[stopped].backlog() == (0, 0)
    cell.down.add(stopped)
    cell.master()
    cell.run(60)
    assert replies(cell, origin) == b":2\r\n+OK\r\n+QUEUED\r\n*1\r\n:3\r\n"
