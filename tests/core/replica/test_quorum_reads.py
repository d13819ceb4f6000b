"""Reads that ask a majority, whatever the lease says."""

import pytest
from tests.kit.hand import LEASE_US, Cell

from fastpaxos_live.spec.formats import HEARTBEAT


@pytest.fixture(params=["cython", "python"])
def cell(request: pytest.FixtureRequest) -> Cell:
    return Cell(request.param, quorum_reads=1).start()


def test_a_read_waits_for_a_majority(cell: Cell) -> None:
    master = cell.master()
    assert cell.ask(master, b"SET key value") == b"+OK\r\n"
    before = len(cell.sent(HEARTBEAT))
    assert cell.ask(master, b"GET key") == b"$5\r\nvalue\r\n"
    assert len(cell.sent(HEARTBEAT)) > before
    cell.isolate(master)
    cell.replies[master] = b""
    cell.feed_client(master, b"GET key")
    cell.run(LEASE_US // 4)
    assert cell.replicas[master].status()["lease_us_left"] > 0 and cell.replies[master] == b""


def test_a_single_replica_is_a_majority() -> None:
    cell = Cell("cython", 1, quorum_reads=1).start()
    assert cell.ask(cell.master(), b"GET key") == b"$-1\r\n"


def test_a_connection_that_always_reads_gets_its_replies(cell: Cell) -> None:
    """Each reply needs a heartbeat after its read, and none may wait for those of later reads."""
    master = cell.master()
    assert cell.ask(master, b"SET key value") == b"+OK\r\n"
    cell.replies[master] = b""
    for _ in range(200):
        cell.feed_client(master, b"GET key")
        cell.step()
    assert len(cell.replies[master]) > 50 * len(b"$5\r\nvalue\r\n")
