"""Memory in which bits change, in simulated cells."""

from dataclasses import replace
from random import Random

import pytest

from fastpaxos_live._select import load_core
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.runs.plans import memory_plan
from fastpaxos_live.sim.runs.simulation import Simulation


def without_snapshots(random: Random) -> Plan:
    """Draw a plan whose runs are the same on both cores: one of them may need more steps for a snapshot."""
    return replace(memory_plan(random), snapshot_us=0)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(4))
def test_both_cores_find_the_same_faults_at_the_same_time(seed: int) -> None:
    compiled, reference = (
        Simulation(seed, load_core(core), 5.0, draw=without_snapshots).run() for core in ("cython", "python"))
    assert compiled.violation is None and compiled.faults["fault_found"] > 0
    assert compiled.trace_hash == reference.trace_hash
