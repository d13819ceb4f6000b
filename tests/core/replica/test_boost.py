"""What a master keeps through a boost."""

from tests.kit.hand import BEAT_US, Cell

from fastpaxos_live.spec.formats import HEARTBEAT_ACK


def test_the_lease_outlasts_a_boost(core):
    cell = Cell(core, boost_us=3 * BEAT_US).ready()
    master = cell.master()
    cell.run(BEAT_US)
    cell.lose.add(HEARTBEAT_ACK)
    boosts = cell.rows(master, "reign.boosted")
    cell.until(lambda: cell.rows(master, "reign.boosted") > boosts)
    assert cell.replicas[master].status()["lease_us_left"] > 0
