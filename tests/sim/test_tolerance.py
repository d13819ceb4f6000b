"""The number of failures tolerated, put to the test: each set of that many replicas is killed, and of one more."""

from dataclasses import replace
from itertools import combinations
from random import Random

import pytest

from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.node import Node
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.checks.tolerance import search
from fastpaxos_live.sim.load.open_loop import new_client
from fastpaxos_live.sim.runs.plans import masked_plan
from fastpaxos_live.sim.runs.simulation import Simulation

LEASE_US = 120_000


class Trial(Simulation):
    """A calm cell without clients, with lasting faults. The master is called 0, and its followers 1, 2 and so on."""

    def __init__(self, replicas: int, cut: list[tuple[int, int]], paused: list[int]) -> None:
        def calm(random: Random) -> Plan:
            zeros = (0,) * replicas
            return replace(
                masked_plan(random), replicas=replicas, faults={}, drift_ppm=zeros, wall_offset_ms=zeros, clients=0)

        super().__init__(1, load_core("cython"), draw=calm)
        self._format_disks()
        for node in self.nodes[1:]:
            self.after(0, node.start)
        self.run_for(8)
        self.ranked: list[Node] = sorted(self.nodes[1:], key=lambda node: not node.serving)
        assert self.said() == {(replicas - 1) // 2}
        self.network.block([(self.ranked[one].id, self.ranked[other].id) for one, other in cut])
        for rank in paused:
            self.ranked[rank].pause(1 << 40)
        self.run_for(8)

    def run_for(self, leases: int) -> None:
        self.at(self.now + leases * LEASE_US + 1, lambda: None)
        self._advance(self.now + leases * LEASE_US)

    def said(self) -> set[int | None]:
        awake = [node for node in self.nodes[1:] if node.paused_until <= self.now]
        return {node.host.health.assessment().tolerated for node in awake}

    def commits_without(self, killed: tuple[int, ...]) -> bool:
        """Kill these, and return whether a new entry is committed: that which begins the next epoch."""
        for rank in killed:
            self.ranked[rank].crash()
        if 0 not in killed:  # an election asks more of the cell than going on does
            self.ranked[0].crash()
            self.ranked[0].start()
        before = len(self.check.values)
        for _ in range(20):
            self.run_for(1)
            if len(self.check.values) > before:
                return True
        return False


def long(*values: object) -> object:
    return pytest.param(*values, marks=pytest.mark.long)


@pytest.mark.parametrize(
    ("replicas", "cut", "paused", "number"),
    [
        (3, [], [], 1),
        (3, [(1, 2)], [], 0),
        long(5, [(1, 2), (1, 3)], [], 1),
        long(4, [], [], 1),
        long(5, [], [], 2),
        long(5, [], [4], 1),
        long(5, [(1, 2), (3, 4)], [], 2),
        long(5, [(1, 2), (2, 3)], [4], 0),
        long(5, [*combinations((1, 2, 3, 4), 2)], [], 0),
        long(7, [(1, 2), (1, 3), (4, 5)], [6], 1),
    ],
)
def test_the_cell_survives_as_many_failures_as_it_says_and_no_more(
    replicas: int, cut: list[tuple[int, int]], paused: list[int], number: int
) -> None:
    def survives(count: int) -> bool:
        subsets = combinations(range(replicas), count)
        return all(Trial(replicas, cut, paused).commits_without(killed) for killed in subsets)

    assert Trial(replicas, cut, paused).said() == {number}
    assert search(range(replicas), [id for id in range(replicas) if id not in paused], [*map(frozenset, cut)]) == number
    assert survives(number)
    assert not survives(number + 1)


def test_facts_that_were_held_up_are_not_believed() -> None:
    cell = Trial(3, [], [])
    _, sender, receiver = cell.ranked
    cell.network.blocked.add((sender.id, receiver.id))  # unlike `block`, this never breaks the connections
    cell.run_for(2)
    sender.pause(1 << 40)
    cell.run_for(4)
    cell.network.unblock([(sender.id, receiver.id)])
    cell.run_for(1)
    assert [cause.kind for cause in receiver.host.health.assessment().causes] == ["silent"]


@pytest.mark.long
def test_a_disk_that_hangs_or_crawls_does_not_count_and_an_idle_one_gets_another_chance() -> None:
    def kinds() -> list[str]:
        return [cause.kind for cause in master.host.health.assessment().causes]

    cell = Trial(3, [], [])
    master, node, _ = cell.ranked
    node.hang_disk(cell.now + 15 * LEASE_US)
    cell.load_until = cell.now + 100 * LEASE_US
    new_client(cell, 1).start()
    cell.run_for(14)
    assert (cell.said(), kinds()) == ({0}, ["disk_stalled"])
    node.slow = 200
    cell.run_for(85)
    assert (cell.said(), kinds()) == ({0}, ["disk_overdue", "slow_disk"])
    cell.run_for(80)  # it writes what is left
    assert (cell.said(), kinds()) == ({1}, ["slow_disk"])


def test_a_clock_that_runs_fast_and_one_that_is_ahead_are_found_by_all() -> None:
    cell = Trial(3, [], [])
    master, fast, ahead = cell.ranked
    fast.set_drift(30_000)
    ahead.clock.set_wall(60_000)
    cell.run_for(10)
    for node in cell.ranked:
        found = {cause.kind: cause.replicas for cause in node.host.health.assessment().causes}
        assert found == {"clock_drift": (fast.name,), "clock_offset": (ahead.name,)}
    assert cell.said() == {1} and master.serving
