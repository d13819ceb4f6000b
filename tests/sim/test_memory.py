"""Memory in which bits change, in simulated cells."""

from dataclasses import replace
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from tests.kit.hand import LEASE_US, Cell

from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.memory import Memory
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.checks.invariants import Violation
from fastpaxos_live.sim.runs.plans import memory_plan
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.spec.limits import STATES_COMPARED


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


@pytest.mark.parametrize("ago", [0, STATES_COMPARED, STATES_COMPARED + 1, None])
def test_a_verdict_on_a_sum_that_is_right_again_is_excused_only_while_peers_may_compare_it(ago: int | None) -> None:
    cell = Cell("cython").ready()
    cell.settle()
    cell.run(LEASE_US)
    odd = cell.replicas[cell.place("follower")]
    odd.flip_sum(0, 40)
    cell.until(odd.fault)
    node, world = Mock(replica=odd), Mock()
    memory = Memory(world, node)
    if ago is not None:
        righted = odd.glance().applied - ago
        world.check, memory.sum = SimpleNamespace(states={righted: (7,)}), True
        assert memory.is_honest(righted, 7) and not memory.sum
    if ago is not None and ago <= STATES_COMPARED:
        assert memory.is_found() and node.halted is True
    else:
        with pytest.raises(Violation, match="is wrong about its memory"):
            memory.is_found()
