"""For which peers a replica would not wait after a crash (host/crash.py)."""

from tests.sim.test_tolerance import Trial


def absent(node):
    return node.data_dir.meta.absent


def test_a_peer_that_answers_the_master_is_not_absent_where_only_its_link_is_down():
    cell = Trial(3, [], [])
    master, one, other = cell.ranked
    cell.network.block([(one.id, other.id), (other.id, one.id)])
    while other.id in one.replica.status()["linked"]:
        cell.run_for(1)
    cell.run_for(16)
    assert absent(one) == absent(other) == absent(master) == ()
    other.crash()
    cell.run_for(16)
    assert absent(one) == absent(master) == (other.id,)
    other.start()
    cell.run_for(4)
    assert absent(one) == absent(master) == ()


def test_a_crashed_replica_says_for_whom_it_waits_beside_a_master():
    cell = Trial(5, [], [])
    master, rebooted, lost, *_ = cell.ranked
    lost.crash()
    rebooted.power_off()
    rebooted.start()
    cell.run_for(4)
    waits = f"after a crash r{rebooted.id} waits for r{lost.id} for up to 10 s"
    assert waits in [cause.text for cause in master.host.health.assessment().causes]
