"""A replica that abstains takes no part in elections, but still follows a master."""

from tests.kit.hand import LEASE_US, Cell

from fastpaxos_live.spec.formats import PROMISE


def test_an_election_needs_a_majority_that_does_not_abstain(core: str) -> None:
    cell = Cell(core).start()
    for me in 2, 3:
        cell.replicas[me].abstain(True)
    cell.run(10 * LEASE_US)
    assert not cell.serving() and not cell.sent(PROMISE)
    assert cell.replicas[3].wakeup() > cell.now_us, "an election that is overdue must not keep the loop busy"
    cell.replicas[2].abstain(False)
    assert cell.ask(cell.master(1, 2), b"SET key value\r\n") == b"+OK\r\n"
    cell.until(lambda: cell.get(3, b"key") == b"value")
