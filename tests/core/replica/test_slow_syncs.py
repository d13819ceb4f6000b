"""What a replica expects of its disk, and the deadlines that follow from that."""

import pytest
from tests.kit.scenario import start


def slow_write(cell, time):
    cell.do_hold("r1", "r2", "r3")
    cell.request("a", 1, "INCR n &")
    cell.do_run(time)
    cell.do_release("r1", "r2", "r3")
    cell.do_run("10ms")


@pytest.mark.parametrize("is_relaxed", [False, True])
def test_only_syncs_or_time_lower_the_estimate(core, is_relaxed):
    cell = start(core, "3", "disks=1")
    cell.replicas[1].relax_syncs(is_relaxed)
    slow_write(cell, "800ms")
    for _ in range(20):
        cell.request("a", 1, "INCR n")
    assert (cell.replicas[1].commit_us() >= 790_000) == is_relaxed
    for _ in range(440 * is_relaxed):
        cell.step(25_000)
    cell.request("a", 1, "INCR n")
    assert cell.replicas[1].commit_us() < 410_000


def test_a_hand_over_waits_for_slow_commits(core):
    cell = start(core, "3", "disks=1")
    slow_write(cell, "2s")
    cell.do_hold("r1", "r2", "r3")
    cell.request("a", 1, "INCR n &")
    cell.do_hand_over("r1", "r2")
    cell.do_run("2s")
    cell.do_release("r1", "r2", "r3")
    cell.do_run("50ms")
    assert cell.serving() == [2]
