"""A change of the plans changes only the runs that it concerns."""

from dataclasses import astuple, dataclass, replace
from random import Random

import pytest

from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.runs import plans
from fastpaxos_live.sim.runs.draws import Draws, by_name
from fastpaxos_live.sim.runs.simulation import Simulation


@dataclass(slots=True)
class Wider(Plan):
    unused: int = 0


@by_name
def wider_plan(random: Draws) -> Plan:
    unused = random["unused"].randrange(100)
    return replace(plans.draw_plan(random), unused=unused)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(100))
def test_a_new_field_and_its_draw_change_no_run(seed, monkeypatch):
    usual = Simulation(seed, load_core("cython"), 1.0)
    monkeypatch.setattr(plans, "Plan", Wider)
    wider = Simulation(seed, load_core("cython"), 1.0, draw=wider_plan)
    assert astuple(wider.plan)[:-1] == astuple(usual.plan)
    assert wider.run().trace_hash == usual.run().trace_hash


@pytest.mark.parametrize("lists", [["DRAWN"], ["DRAWN", "DAMAGE"]], ids=["fault", "damage"])
def test_a_new_kind_of_fault_changes_only_the_plans_that_get_it(lists, monkeypatch):
    usual = [plans.draw_plan(Random(seed)) for seed in range(40)]
    for name in lists:
        monkeypatch.setattr(plans, name, ("new", *getattr(plans, name)))
    for seed, before in enumerate(usual):
        plan = plans.draw_plan(Random(seed))
        assert replace(plan, faults={}) == replace(before, faults={})
        assert plan.faults == before.faults or "new" in plan.faults


def test_one_generator_draws_different_plans_in_turn():
    random = Random(0)
    assert plans.draw_plan(Random(0)) == plans.draw_plan(random) != plans.draw_plan(random)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("name", plans.PLANS)
def test_each_replica_of_any_plan_has_a_clock(name):
    for plan in (plans.PLANS[name](Random(seed)) for seed in range(100)):
        assert min(len(plan.drift_ppm), len(plan.wall_offset_ms)) >= plan.replicas
