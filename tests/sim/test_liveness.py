"""The guarantees after the faults end: a majority makes progress, whatever stays broken, and keeps its master."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.checks.excuses import Excuse
from fastpaxos_live.sim.checks.invariants import Violation
from fastpaxos_live.sim.checks.outcome import Outcome
from fastpaxos_live.sim.faults import permanent
from fastpaxos_live.sim.faults.permanent import KINDS, draw_broken, pairs_cut
from fastpaxos_live.sim.runs import simulation as world_module
from fastpaxos_live.sim.runs.case import Case
from fastpaxos_live.sim.runs.plans import basic_plan
from fastpaxos_live.sim.runs.simulation import CHANGES_MAX, SETTLE_LEASES, Simulation


def calm(random: Random) -> Plan:
    """Return a plan with three replicas, in which nothing fails before the end of the faults."""
    plan = basic_plan(random)
    return replace(
        plan, replicas=3, lease_us=120_000, lease_master_us=100_000, beat_us=15_000, election_us=50_000, faults={},
        drift_ppm=(0, 0, 0), wall_offset_ms=(0, 0, 0),
    )  # fmt: skip


def stay_broken(monkeypatch: pytest.MonkeyPatch, broken: dict[int, str]) -> None:
    monkeypatch.setattr(world_module, "draw_broken", lambda random, sound, room: broken)


def test_a_minority_breaks_in_some_runs() -> None:
    drawn = [draw_broken(Random(seed), [1, 2, 3, 4, 5], 2) for seed in range(300)]
    assert Counter(map(len, drawn)).keys() == {0, 1, 2}
    assert {kind for broken in drawn for kind in broken.values()} == set(KINDS)
    assert not any(draw_broken(Random(seed), [1], 0) for seed in range(20))


@pytest.mark.parametrize(
    ("kind", "pairs"),
    [
        ("down", set()),
        ("deaf", {(1, 2), (3, 2)}),
        ("mute", {(2, 1), (2, 3)}),
        ("cut_off", {(1, 2), (3, 2), (2, 1), (2, 3)}),
    ],
)
def test_what_a_broken_replica_can_not_say_or_hear(kind: str, pairs: set) -> None:
    assert set(pairs_cut(Random(1), {2: kind}, 3)) == pairs


def test_a_replica_that_is_half_cut_off_reaches_somebody() -> None:
    pairs = pairs_cut(Random(1), {2: "half_cut"}, 3)
    assert pairs in ([(1, 2), (2, 1)], [(2, 3), (3, 2)])


@pytest.mark.long(but=4)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("replica", [1, 2, 3])
def test_the_others_go_on_without_one(monkeypatch: pytest.MonkeyPatch, kind: str, replica: int) -> None:
    stay_broken(monkeypatch, {replica: kind})
    world = Simulation(11, load_core("cython"), 4.0, draw=calm)
    assert world.run().violation is None
    assert world.outcome.faults["stays_" + kind] == 1
    assert all(client.done for client in world.clients)
    assert (world.nodes[replica].replica is None) == (kind == "down")


@pytest.mark.long(but=1)
@pytest.mark.parametrize("kind", ["down", "cut_off", "deaf", "mute"])
def test_a_majority_that_stays_broken_is_noticed(monkeypatch: pytest.MonkeyPatch, kind: str) -> None:
    stay_broken(monkeypatch, {1: kind, 2: kind})
    assert "not live" in (Simulation(11, load_core("cython"), 3.0, draw=calm).run().violation or "")


def test_a_master_that_is_cut_off_just_at_the_end_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is never away for long enough to lose the mastership, and the run ends after 68.2 of its periods."""
    def patient(random: Random) -> Plan:
        return replace(
            calm(random), lease_us=600_000, lease_master_us=500_000, beat_us=50_000, patience_us=1_500_000)

    monkeypatch.setattr(permanent, "PERIODS", (0.22, 0.22))
    masters = 0
    for replica in 1, 2, 3:
        stay_broken(monkeypatch, {replica: "flapping"})
        world = Simulation(11, load_core("cython"), 3.0, draw=patient)
        assert world.run().violation is None
        masters += world.nodes[replica].serving
    assert masters == 1


@pytest.mark.long(but=1)
@pytest.mark.parametrize(("setting", "problem"), [
    (("snapshot_us", 60_000_000), "replica 1 has not compacted its log"),
    (("fetch_bytes", 64), "replica 3 has not caught up"),
])  # fmt: skip
def test_no_progress_under_load_is_noticed(monkeypatch: pytest.MonkeyPatch, setting: tuple, problem: str) -> None:
    monkeypatch.setattr(world_module, "PROGRESS_US", 2_000_000)
    case = Case(0, plan="distant", seconds=6.0, settings=(setting,))
    assert problem in (case.world().run().violation or "")


def test_a_large_snapshot_may_take_long_to_reach_a_slow_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    def slow(random: Random) -> Plan:
        return replace(
            calm(random), clients=2, readers=0, keys=100, value_bytes=4000, think_us=20_000, disk_us=(8000, 10_000),
            snapshot_us=200_000, segment_bytes=64 << 10)

    def run(seed: int) -> Outcome:
        world = Simulation(seed, load_core("cython"), 6.0, draw=slow)
        world.nodes[3].offline = True
        world.at(world.heal_at, setattr, world.nodes[3], "offline", False)
        return world.run()

    monkeypatch.setattr(world_module, "LIVENESS_US", 1_000_000)
    stay_broken(monkeypatch, {})
    with monkeypatch.context() as patch:
        patch.setattr(Simulation, "_transfer_us", lambda self: 0)
        seed = next(seed for seed in range(50) if "not live" in (run(seed).violation or ""))
    outcome = run(seed)
    assert outcome.violation is None
    assert outcome.faults["snapshot_installed"] and Excuse.TRANSFER_OR_BACKLOG in outcome.excuses


@pytest.mark.parametrize(("case", "is_live"), [("draining", True), ("unexcused", False), ("stuck", False)])
def test_a_backlog_may_take_long_while_it_shrinks(monkeypatch: pytest.MonkeyPatch, case: str, is_live: bool) -> None:
    def narrow(random: Random) -> Plan:
        return replace(
            calm(random), clients=2, readers=0, eager=1.0, arrival_us=5000, unanswered=64, window=1, batch_bytes=400,
            value_bytes=3000, delay_us=(15_000, 20_000), write_timeout_us=2_000_000)

    monkeypatch.setattr(world_module, "LIVENESS_US", 1_000_000)
    stay_broken(monkeypatch, {})
    if case == "unexcused":
        monkeypatch.setattr(Simulation, "_backlog_us", lambda self, backlog: 0)
    world = Simulation(0, load_core("cython"), 2.0, draw=narrow)
    if case == "stuck":
        for node in world.nodes[1:]:
            world.at(world.end, setattr, node, "down_for_good", True)
            world.at(world.end, node.crash)
    violation = world.run().violation
    assert violation is None if is_live else "not live 1 s after" in (violation or "")


def test_masters_that_come_and_go_are_noticed() -> None:
    world = Simulation(11, load_core("cython"), 4.0, draw=calm)
    for round in range(CHANGES_MAX + 1):
        time = world.heal_at + (SETTLE_LEASES + 1 + round) * world.plan.lease_us
        world.at(time, world.count_election, 1)
    assert f"the mastership changed {CHANGES_MAX + 1} times" in (world.run().violation or "")
    settled = Simulation(11, load_core("cython"), 4.0, draw=calm)
    settled.elected += [(settled.heal_at + settled.plan.lease_us, 1)] * 3
    settled._check_churn()
    settled.broken[2] = "flapping"
    settled.elected += [(settled.end, 2)] * (CHANGES_MAX + 1)
    settled._check_churn()
    settled.elected += [(settled.end, 1)] * (CHANGES_MAX + 1)
    with pytest.raises(Violation, match="the mastership changed"):
        settled._check_churn()


def test_a_stopped_replica_that_waits_for_its_disk_owes_no_reply() -> None:
    def eager(random: Random) -> Plan:
        return replace(
            calm(random), replicas=1, drift_ppm=(0,), wall_offset_ms=(0,), eager=1.0, arrival_us=20_000,
            stays_us=60_000_000, wait_master_us=480_000, write_timeout_us=240_000)

    world = Simulation(0, load_core("cython"), 6.0, draw=eager)
    node = world.nodes[1]
    world.at(500_000, setattr, node, "disk_hangs_until", world.heal_at)
    world.at(500_000, node.stop, lambda: None)
    world.at(world.heal_at + 100_000, node.start)
    assert world.run().violation is None


@pytest.mark.long
@pytest.mark.parametrize("seed", range(20))
def test_candidates_whose_disks_have_hung_for_seconds_get_a_master(seed: int) -> None:
    world, random = Simulation(seed, load_core("cython"), 6.0, draw=calm), Random(seed)

    def strike() -> None:
        for node in world.nodes[1:]:
            if node.serving:
                node.crash()
                world.at(world.heal_at, node.start)
            else:
                node.hang_disk(world.heal_at - random.randrange(300_000))

    world.at(1_000_000, strike)
    assert world.run().violation is None and world.elected[-1][0] > world.heal_at - 300_000
