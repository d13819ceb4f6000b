"""Who votes in a cell after `recover`."""

from dataclasses import replace
from random import Random

import pytest

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.tools.recover import recover_cell
from fastpaxos_live.sim.cell.clock import WALL_MS
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.cell.world import Restart
from fastpaxos_live.sim.checks.tolerance import ToleranceCheck
from fastpaxos_live.sim.faults.runbook import BOOT_ID, _copy, _survey
from fastpaxos_live.sim.runs.plans import masked_plan
from fastpaxos_live.sim.runs.simulation import SecondPhase, Simulation
from fastpaxos_live.spec.levels import LEVEL_MAX

LEASE_US = 120_000


def run_for(cell: Simulation, us: int) -> None:
    cell.at(cell.now + us + 1, lambda: None)
    cell._advance(cell.now + us)


def new_cell(replicas: int) -> Simulation:
    def calm(random: Random) -> Plan:
        zeros = (0,) * replicas
        return replace(
            masked_plan(random), replicas=replicas, faults={}, drift_ppm=zeros, wall_offset_ms=zeros, clients=0,
            fsync="always")

    cell = Simulation(1, load_core("cython"), draw=calm)
    cell._format_disks()
    for node in cell.nodes[1:]:
        cell.after(0, node.start)
    return cell


def recovered(first: Simulation, id: int) -> SecondPhase:
    """Return the cell on copies of the disks, after `recover` at replica `id`. Only that one runs."""
    disks = {node.id: _copy(node, Random(0)) for node in first.nodes[1:]}
    best, *others = _survey(first.nodes[id], disks[id], 0, "")
    recover_cell(disks[id], best, others, WALL_MS / 1000 + 10, 7, BOOT_ID)
    restart = Restart("recover", disks, disks.keys() - {id}, 0, best.instances, best.time_ms, LEVEL_MAX)
    cell = SecondPhase(first, restart)
    cell._format_disks()
    cell.after(0, cell.nodes[id].start)
    return cell


def test_disks_with_only_a_promise_do_not_vote_in_the_new_generation() -> None:
    first = new_cell(3)
    while not (leaders := [node for node in first.nodes[1:] if node.replica and node.replica.highest()]):
        run_for(first, 10)
    others = [node for node in first.nodes[1:] if node is not leaders[0]]
    first.network.block([(leaders[0].id, node.id) for node in others] + [(others[0].id, others[1].id)])
    for node in others:
        node.pause(1 << 40)
    run_for(first, LEASE_US // 2)
    assert all(node.replica.glance().promised and not node.replica.highest() for node in others)

    cell = recovered(first, leaders[0].id)
    for _ in range(1000):
        run_for(cell, LEASE_US // 100)
        generation = cell.nodes[leaders[0].id].data_dir.meta.generation
        for node in cell.nodes[1:]:
            if node.replica is not None and node.data_dir.meta.generation == generation:
                assert node.replica.highest() or not node.replica.incarnation()
    assert not cell.check.stale and all(node.replica.incarnation() for node in cell.nodes[1:])


@pytest.mark.parametrize("killed", [1, pytest.param(2, marks=pytest.mark.long)])
def test_three_of_five_that_are_back_tolerate_one_failure(killed: int) -> None:
    first = new_cell(5)
    run_for(first, 8 * LEASE_US)
    cell = recovered(first, 1)
    cell.nodes[4].down_for_good = cell.nodes[5].down_for_good = True
    ToleranceCheck(cell).start()
    run_for(cell, 30 * LEASE_US)
    assert [node.id for node in cell.nodes[1:] if node.replica is not None] == [1, 2, 3]
    assert {cell.nodes[id].host.health.assessment().tolerated for id in (1, 2, 3)} == {1}

    before = len(cell.check.values)
    for node in cell.nodes[1:4]:  # an election asks more of the cell than going on does
        node.down_for_good = node.id == killed
        node.crash()
        node.start()
    run_for(cell, 10 * LEASE_US)
    assert cell.nodes[killed].replica is None and len(cell.check.values) > before
