"""What a master keeps through a boost."""

from tests.kit.hand import BEAT_US, Cell
from tests.kit.scenario import play

from fastpaxos_live.spec.formats import HEARTBEAT_ACK


def test_the_lease_outlasts_a_boost(core):
    cell = Cell(core, boost_us=3 * BEAT_US).ready()
    master = cell.master()
    cell.run(BEAT_US)
    cell.lose.add(HEARTBEAT_ACK)
    boosts = cell.rows(master, "reign.boosted")
    cell.until(lambda: cell.rows(master, "reign.boosted") > boosts)
    assert cell.replicas[master].status()["lease_us_left"] > 0


def test_what_an_older_master_left_open_ends_no_mastership(core):
    cell = Cell(core, boost_us=1_500_000).ready()
    old = cell.master()
    cell.isolate(old)
    for number in range(4):
        cell.feed_client(old, b"SET open %d" % number)
        cell.run(20_000)
    new = cell.master(*cell.others(old))
    epoch = cell.replicas[new].status()["epoch"]
    cell.cut.clear()
    cell.run(200_000)
    cell.isolate(6 - old - new)  # so the boost needs the promise of the old master
    cell.until(lambda: cell.rows(new, "boost.reported"))
    cell.run(100_000)
    assert cell.rows(new, "boost.boosted") == 1
    assert (cell.serving(), cell.replicas[new].status()["epoch"]) == ([new], epoch)


def test_an_idle_master_does_not_boost_into_hanging_disks(core):
    lines = "cell 3 boost_us=1000000", "run 300ms", "hold r1", "hold r2", "hold r3", "run 5s", "a@r1 EXISTS k"
    assert "a: 0" in play("".join(f"$ {line}\n" for line in lines), core)


def test_no_periodic_boost_syncs_a_log_that_is_not_synced_otherwise(core):
    cell = Cell(core, boost_us=3 * BEAT_US).ready()
    master = cell.master()
    cell.replicas[master].relax_syncs(True)
    cell.run(BEAT_US)
    boosts = cell.rows(master, "reign.boosted")
    cell.run(10 * BEAT_US)
    assert cell.rows(master, "reign.boosted") == boosts
    cell.replicas[master].relax_syncs(False)
    cell.until(lambda: cell.rows(master, "reign.boosted") > boosts)
