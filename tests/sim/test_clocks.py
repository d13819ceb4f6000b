"""The simulated clocks: continuous, as wrong as specified, and wrong enough to matter."""

from collections.abc import Callable
from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest

from fastpaxos_live.cores import load_core
from fastpaxos_live.mutants.core_mutant import load_mutant
from fastpaxos_live.sim.cell.clock import Clock
from fastpaxos_live.sim.cell.plan import Plan, drift_bound_ppm
from fastpaxos_live.sim.runs.plans import LEASES, PLANS
from fastpaxos_live.sim.runs.simulation import Simulation

SEEDS, SEARCHED = range(0, 6), range(0, 60)  # of the plan `drift`
EXCESS_PPM = 40_000  # beyond the bound
SECONDS = 6.0


@pytest.mark.parametrize(("lease", "lease_master"), [lease[:2] for lease in LEASES] + [(600_000, 570_000)])
def test_the_bound_is_where_the_two_leases_meet(lease: int, lease_master: int) -> None:
    drift = drift_bound_ppm(lease, lease_master)
    assert lease_master * (1_000_000 + drift) <= lease * (1_000_000 - drift)
    assert lease_master * (1_000_001 + drift) > lease * (999_999 - drift)


def drifting(side: int, excess: int) -> Callable[[Random], Plan]:
    # The slow clock (side -1), or the fast ones (side 1), are this much further from true time than the leases allow.
    def draw(random: Random) -> Plan:
        plan = PLANS["drift"](random)
        return replace(plan, drift_ppm=tuple(ppm + side * excess if ppm * side > 0 else ppm for ppm in plan.drift_ppm))

    return draw


def first_violation(draw: Callable[[Random], Plan], seeds: range = SEEDS) -> str | None:
    outcomes = (Simulation(seed, load_core("cython"), SECONDS, draw=draw).run() for seed in seeds)
    return next((outcome.violation for outcome in outcomes if outcome.violation), None)


@pytest.mark.long
def test_clocks_at_the_bound_do_no_harm() -> None:
    plan = PLANS["drift"](Random(1))
    assert {abs(ppm) for ppm in plan.drift_ppm} == {plan.drift_bound_ppm}
    assert first_violation(drifting(1, 0)) is None


@pytest.mark.parametrize("side", [-1, 1], ids=["a master's clock is slower", "the replicas' clocks are faster"])
def test_clocks_beyond_the_bound_are_noticed(side: int) -> None:
    violation = first_violation(drifting(side, EXCESS_PPM), SEARCHED) or ""
    assert violation.startswith("two masters") or "may rely on its answer" in violation


def test_a_clock_that_changes_its_rate_does_not_jump() -> None:
    world = Simulation(1, load_core("cython"))
    node, view = world.nodes[1], world.check.views[1]
    node.set_drift(0)
    world.now = 1_234_567
    before = node.boot_us()
    view.serving_until = world.now + 110_000
    node.set_drift(100_000)
    assert node.boot_us() == before
    assert view.serving_until == world.now + 100_000, "the lease ends at the same time of the own clock"
    world.now += 1_000_000
    assert node.boot_us() == before + 1_100_000
    node.set_drift(-100_000)
    assert node.boot_us() == before + 1_100_000
    world.now += 1_000_000
    assert node.boot_us() == before + 2_000_000
    assert world.drift_ppm_max >= 100_000


def after_a_start_with_a_slow_clock(seed: int) -> str | None:
    """Return the violation of a run without writes: a long stop, a clock that is corrected late, and elections."""

    def draw(random: Random) -> Plan:
        return replace(PLANS["blackout"](random), readers=2, faults={"isolate_master": 500_000})

    world = Simulation(seed, load_core("cython"), 16.0, draw=draw, takes=lambda name: world.now > 7_000_000)
    _, slow, right, absent = world.nodes
    for node in slow, right, absent:
        world.at(1_500_000, node.crash)
    world.at(2_000_000, slow.clock.set_wall, -86_400_000)
    for node in slow, right:
        world.at(4_500_000, node.start)
    world.at(6_000_000, slow.clock.set_wall, 0)
    return world.run().violation


@pytest.mark.long
def test_a_clock_may_make_up_its_lag_between_two_elections() -> None:
    with load_mutant("clock_ms + jump_ms", "clock_ms", "sim/checks/sick").around():
        seed = next((seed for seed in range(10) if "ms early" in str(after_a_start_with_a_slow_clock(seed))), None)
    assert seed is not None, "no run needs the allowance for a clock that catches up"
    assert after_a_start_with_a_slow_clock(seed) is None


@pytest.mark.long
def test_deadlines_in_a_cluster_may_move_with_the_offset_of_a_drifting_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    def draw(random: Random) -> Plan:
        plan = PLANS["moves"](random)
        return replace(plan, drift_ppm=(-plan.drift_bound_ppm,), think_us=300_000)

    def run(seed: int) -> str | None:
        return Simulation(seed, load_core("cython"), 20.0, draw=draw).run().violation

    with monkeypatch.context() as patch:
        patch.setattr("fastpaxos_live.sim.cluster.clients.offset_step_ms", lambda *_: 0)
        seed = next(seed for seed in range(100) if "changed without a write" in (run(seed) or ""))
    assert run(seed) is None


@pytest.mark.long
def test_a_run_may_end_before_a_lag_has_become_an_offset(monkeypatch: pytest.MonkeyPatch) -> None:
    """The slowest clock is elected, and after a restart of all its successor doesn't count the downtime."""
    monkeypatch.setattr("fastpaxos_live.host.timekeeper.Timekeeper._borrow_time", lambda *_: None)  # no facts in time

    def draw(random: Random) -> Plan:
        return replace(PLANS["failover"](random), faults={}, wall_offset_ms=(-300, -700, -300), think_us=50_000)

    def run(seed: int) -> str | None:
        world = Simulation(seed, load_core("cython"), 1.5, draw=draw)
        for node in world.nodes[1:]:
            world.at(500_000, node.crash)
            world.at(900_000, node.start)
        return world.run().violation

    with monkeypatch.context() as patch:
        patch.setattr("fastpaxos_live.sim.checks.sick.TimeCheck.owed_offset_ms", lambda _: 0)
        seed = next(seed for seed in range(100) if "earlier than the clocks allow" in (run(seed) or ""))
    assert run(seed) is None


def test_a_frozen_clock_does_not_jump_when_its_drift_changes() -> None:
    world = SimpleNamespace(now=1_000_000, random=Random(1))
    clock = Clock(world, -90_000, 0)
    clock.stop()
    frozen = clock.boot_us()
    world.now += 1_000_000
    clock.set_drift(90_000)
    assert clock.boot_us() == frozen
    clock.resume()
    assert abs(clock.boot_us() - frozen) <= 1
