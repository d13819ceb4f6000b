"""Masters last, and duels of candidates end. The time is simulated, so each machine has the same elections."""

from collections.abc import Iterator
from dataclasses import replace
from random import Random

import pytest

from fastpaxos_live.config.cell import Lease
from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.runs.plans import duel_plan
from fastpaxos_live.sim.runs.simulation import Simulation

pytestmark = pytest.mark.long

CUT_LEASES = 6  # a master is cut off for at most so long; a cut that the end of the faults shortens does not count


def gaps_of(seed: int, replicas: int) -> Iterator[float]:
    """Yield how long each election of a run took: from the cut to the next serving master, in leases."""
    simulation = Simulation(seed, load_core("cython"), 40.0, draw=lambda of: replace(duel_plan(of), replicas=replicas))
    assert not simulation.run().violation
    lease_us = simulation.plan.lease_us
    for fault in simulation.happened:
        if fault.time < simulation.heal_at - CUT_LEASES * lease_us:
            served = next((time for time, _ in simulation.elected if time > fault.time), simulation.now)
            yield (served - fault.time) / lease_us


@pytest.mark.parametrize("replicas", [3, 5])
def test_duels_end(replicas: int) -> None:
    gaps = sorted(gap for seed in range(3) for gap in gaps_of(seed, replicas))
    assert len(gaps) > 150
    assert 1 < gaps[len(gaps) // 2] <= 1.5 and gaps[99 * len(gaps) // 100] <= 2.5 and gaps[-1] <= 5


def test_with_the_default_leases_a_master_stays_and_few_instances_take_a_full_round() -> None:
    """PML 5.2 expects that for less than 1 % of them. The master boosts its sequence number every five minutes."""

    def draw(random: Random) -> Plan:
        return replace(
            duel_plan(random), replicas=3, lease_us=lease.replica_ms * 1000, lease_master_us=lease.master_ms * 1000,
            patience_us=lease.election_timeout_ms * 1000, beat_us=lease.heartbeat_ms * 1000,
            election_us=lease.election_jitter_ms * 1000, boost_us=lease.boost_ms * 1000, disk_us=(500, 4000),
            think_us=500_000, faults={},
        )  # fmt: skip

    lease = Lease()
    outcome = Simulation(1, load_core("cython"), 720, draw=draw).run()
    assert not outcome.violation and (outcome.elections, outcome.rows["boost.boosted"]) == (1, 2)
    assert 3 / outcome.instances < 0.01
