"""Campaigns: the production objects of both cores under the simulator.

Most seeds are fixed, so that a failure can be repeated; in `make test-long` some are new each time.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest
from tests.kit.sampling import MORE

from fastpaxos_live.cores import load_core
from fastpaxos_live.reference.log import machines
from fastpaxos_live.sim.checks.excuses import Excuse, overused
from fastpaxos_live.sim.checks.outcome import Outcome
from fastpaxos_live.sim.runs.campaign import COUNTED, LARGE, Campaign, run_seed, run_seeds
from fastpaxos_live.sim.runs.case import Case
from fastpaxos_live.sim.runs.plans import FAULTS, NOT_IN_SWARM, PLANS
from fastpaxos_live.sim.runs.simulation import Simulation

COMPILED = range(0, 115)  # with these there are nearly always faults of each kind; others follow if not
SEARCHED = range(115, 315)
REFERENCE = range(1000, 1012)
PLANNED = range(0, 10)
FRESH, MANY_FRESH = 3, 3 + 100 * MORE  # seeds
# On both cores: new seeds, and their seconds.
COMPARED = {
    "swarm": (20, 10.0), "collections": (40, 3.0), "queues": (20, 3.0), "troubled_long_steps": (20, 4.0),
    "open_loop": (3, 5.0), "moves": (12, 4.0), "cluster": (6, 4.0), "long_entries": (10, 2.0),
}  # fmt: skip
MEGABYTES = {"bulk", "backpressure", "large"}  # plans that only the long tests run
SPECIAL = [plan for plan in PLANS if plan != "swarm"]

# Below these a campaign proves nothing, whatever its result.
OPERATIONS_PER_SEED = 10
OPERATIONS_MEAN = 500
SPARSE = {
    "majority_loss": (0, 50), "stale_master": (10, 50), "bulk": (10, 50), "backpressure": (10, 50), "queues": (10, 250),
    "members": (10, 400), "changes": (10, 400), "uncopied_clocks": (10, 250),
}  # fmt: skip
"""Least and mean operations per seed, for plans with few: a spoiled cell does nothing, large requests are rare, and
consumers wait, as do all clients while members are missing, or after all machines have crashed."""
SEEDS_OF = {
    "bulk": range(0, 3), "backpressure": range(0, 2), "large": range(0, 3), "disk": range(0, 80),
    "majority_loss": range(0, 80), "hang": range(0, 30),
}  # fmt: skip
"""Few seeds for plans that move many megabytes, many for those that have much to damage, or a rare row."""
FAULTS_MEAN = 10
FEW_FAULTS = {
    "disk_full": 1, "hang": 4, "large": 4, "stale_master": 5, "distant": 1, "small_disk": 4, "divergence": 3,
    "masked": 4, "rollback": 4, "backpressure": 7,
}  # fmt: skip
"""The least mean number of faults, for plans whose faults last long."""
AIMED_AT = {
    Excuse.DAMAGED_PEER: {"bootstrap", "changes", "members"},
    Excuse.RECOVERED_PEER: {"bootstrap", "changes", "feed", "runbook", "upgrade"},
    Excuse.REMOVED_MEMBER: {"changes", "members"},
    Excuse.OUTDATED_PROGRAM: {"collections", "outdated", "upgrade"},
}
"""The plans whose faults need an excuse more often than the default runs do."""
SELDOM = {"stays_down", "stale_master"}  # kinds that may be absent from a campaign
DISK_KINDS = {
    "rot", "lost_file", "emptied_file", "emptied_dir", "old_file", "renewed_power", "renewed_rot",
    "renewed_lost_file", "renewed_emptied_file", "renewed_emptied_dir", "renewed_old_file",
}  # fmt: skip


Run = Callable[..., Campaign]


@pytest.fixture(scope="session")
def campaign(once) -> Run:
    """Return a function that runs seeds with a core and a plan; processes of the tests share the results."""

    def run(seeds: range, core: str, plan: str = "swarm") -> Campaign:
        total = Campaign()
        for outcome in once(f"{core}-{plan}-{seeds.start}-{seeds.stop}", lambda: outcomes(seeds, core, plan)):
            total.add(outcome)
        return judged(total, core, plan)

    return run


def outcomes(seeds: range, core: str, plan: str) -> list[Outcome]:
    found = [run_seed(seed, core, plan=plan) for seed in seeds]
    least = SPARSE.get(plan, [OPERATIONS_PER_SEED])[0]
    assert [one.seed for one in found if not one.violation and one.operations < least] == [], "these did nothing"
    return found


def judged(total: Campaign, core: str, plan: str) -> Campaign:
    _, mean = SPARSE.get(plan, (OPERATIONS_PER_SEED, OPERATIONS_MEAN))
    first = total.violations[0] if total.violations else None
    assert not first, f"{Case(first.seed, core, plan).command()}: {first.violation}\n{first.details}"
    assert total.operations >= mean * total.seeds
    assert total.faults.total() >= FEW_FAULTS.get(plan, FAULTS_MEAN) * total.seeds
    assert plan != "swarm" or total.calm() is None  # some of the others have few faults on purpose
    unplanned = {excuse: runs for excuse, runs in total.excuses.items() if plan not in AIMED_AT.get(excuse, ())}
    assert overused(unplanned, total.seeds) is None
    return total


@pytest.mark.long
def test_seeds_of_the_compiled_core(campaign: Run) -> None:
    assert campaign(COMPILED, "cython").futile_writes >= len(COMPILED)


def test_runs_reach_writes_that_need_no_entry() -> None:
    outcome = next(run for run in run_seeds(PLANNED, "cython", 1, 2.0, "queues") if run.violation or run.futile_writes)
    assert not outcome.violation, f"{Case(outcome.seed, 'cython', 'queues', 2.0).command()}: {outcome.violation}"


def test_fresh_seeds(fresh_seed: int) -> None:
    for outcome in run_seeds(range(fresh_seed, fresh_seed + FRESH), "cython", 1):
        assert not outcome.violation, f"{Case(outcome.seed).command()}: {outcome.violation}\n{outcome.details}"
        assert outcome.operations >= OPERATIONS_PER_SEED


@pytest.mark.long
def test_many_fresh_seeds(campaign: Run, fresh_seed: int) -> None:
    campaign(range(fresh_seed + FRESH, fresh_seed + MANY_FRESH), "cython")


@pytest.mark.long(but=8)
@pytest.mark.parametrize("plan", [plan for plan in SPECIAL if plan not in MEGABYTES])
def test_a_seed_of_each_plan(plan: str) -> None:
    outcome = run_seed(0, "cython", 5.0, plan)
    assert not outcome.violation, f"{Case(0, 'cython', plan, 5.0).command()}: {outcome.violation}"
    assert outcome.operations >= SPARSE.get(plan, [OPERATIONS_PER_SEED])[0]


@pytest.mark.long
@pytest.mark.parametrize("plan", SPECIAL)
def test_seeds_of_a_plan_made_for_one_kind_of_fault(campaign: Run, plan: str) -> None:
    campaign(range(MORE * len(SEEDS_OF.get(plan, PLANNED))), "cython", plan)


@pytest.mark.long
def test_disks_are_damaged_in_every_way(campaign: Run) -> None:
    counts: Counter[str] = Counter()
    for plan in ("disk", "majority_loss"):
        counts += campaign(SEEDS_OF[plan], "cython", plan).faults
    assert DISK_KINDS <= set(counts)


@pytest.mark.long
def test_seeds_of_the_reference_core(campaign: Run) -> None:
    campaign(REFERENCE, "python")


@pytest.mark.long
def test_every_fault_happens(campaign: Run) -> None:
    """Damaged disks have a test of their own: there are more of them in other plans."""
    faults = campaign(COMPILED, "cython").faults + campaign(REFERENCE, "python").faults
    missing = {*FAULTS, *COUNTED} - NOT_IN_SWARM - SELDOM - DISK_KINDS - faults.keys()
    for seed in SEARCHED:
        if missing:
            outcome = run_seed(seed, "cython")
            assert outcome.violation is None
            missing -= outcome.faults.keys()
    assert not missing


def assert_the_same_run(seed: int, seconds: float, plan: str) -> Outcome:
    compiled, reference = (run_seed(seed, core, seconds, plan) for core in ("cython", "python"))
    command = Case(seed, plan=plan, seconds=seconds).command()
    assert compiled.violation is None and reference.violation is None, command
    whole_run = () if compiled.trace_hash_at_long_flip else ("trace_hash", "operations", "rows")
    for name in ("trace_hash_at_long_flip", *whole_run):
        assert getattr(compiled, name) == getattr(reference, name), command
    return compiled


@pytest.mark.parametrize("plan", ["swarm", "moves"])
def test_both_cores_have_the_same_trace(plan: str) -> None:
    assert assert_the_same_run(0, 3.0, plan).operations > 100


@pytest.mark.long
@pytest.mark.parametrize("plan", COMPARED)
def test_both_cores_have_the_same_trace_for_fresh_seeds(plan: str, fresh_seed: int) -> None:
    count, seconds = COMPARED[plan]
    seeds = range(fresh_seed + MANY_FRESH, fresh_seed + MANY_FRESH + count * MORE)
    assert sum(assert_the_same_run(seed, seconds, plan).operations for seed in seeds) > 50 * len(seeds)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("plan", ["swarm", "restart", "boost", "disk"])
def test_both_cores_take_the_same_rows_and_change_the_same(plan: str) -> None:
    runs = ((seed, rows_taken(seed, "cython", plan)) for seed in range(20))
    seed, compiled = next(run for run in runs if len(run[1]) > 1000)
    assert compiled == rows_taken(seed, "python", plan)


# Too few runs meet this for any choice of seeds to last; tests/core/replica/test_handover.py brings it about.
TAKEN_BY_HAND = {"handover.decline"}
REPLAYED = {"acceptor.recall", "acceptor.learn", "acceptor.exclude", "acceptor.include", "membership.changed"}
REPLAYED |= {"confirmation.forget"}  # each change of members takes it, so a replayed one does, too


def rows_taken(seed: int, core: str, plan: str) -> list[str]:
    lines: list[str] = []
    outcome = Simulation(seed, load_core(core), 3.0, lines.append, PLANS[plan], rows=True).run()
    assert outcome.violation is None
    taken = [line for line in lines if line.split()[2] == "row"]
    # The log has all rows except those of a replay: no turn takes more rows than the log keeps.
    shown = Counter(line.split()[4].partition("(")[0] for line in taken)
    for row in outcome.rows.keys() - REPLAYED:
        assert shown[row] == outcome.rows[row], row
    return taken


def test_the_same_seed_is_the_same_run() -> None:
    first, again, other = (run_seed(seed, "cython", 1.0).trace_hash for seed in (7, 7, 8))
    assert first == again != other


@pytest.mark.long
def test_every_row_is_taken(campaign: Run) -> None:
    """All simulations together take them; `fastpaxos-live sim --coverage` shows the rows of some."""
    taken = campaign(COMPILED, "cython").rows + campaign(REFERENCE, "python").rows
    for plan in SPECIAL:
        taken += campaign(SEEDS_OF.get(plan, PLANNED), "cython", plan).rows
    assert [row for row in machines.ROWS if not taken[row] and row not in TAKEN_BY_HAND] == []


@pytest.mark.long
def test_the_other_plans_together_need_no_more_excuses_than_usual(campaign: Run) -> None:
    totals = [campaign(SEEDS_OF.get(plan, PLANNED), "cython", plan) for plan in SPECIAL]
    assert overused(sum((one.excuses for one in totals), Counter()), sum(one.seeds for one in totals)) is None


@pytest.mark.parametrize("excuse", Excuse)
def test_an_excuse_that_has_become_the_rule_is_noticed(excuse: Excuse) -> None:
    total = Campaign()
    for seed in range(LARGE):
        total.add(Outcome(seed, excuses={excuse}))
    assert f"100 of 100 runs needed the excuse {excuse}" in overused(total.excuses, LARGE)
    assert overused(total.excuses, 100 * LARGE) is None


@pytest.mark.long
def test_a_cluster_counts_its_active_seconds() -> None:
    outcome = run_seed(0, "cython", 3.0, "cluster")
    assert 2 <= outcome.active_seconds <= outcome.virtual_seconds + 1


class InTheSize(Random):
    """Chooses a bit of the bytes that the head of a large collection states."""

    def getrandbits(self, count):
        return 8 * 24 + 10 if count == 16 else super().getrandbits(count)


def test_a_flipped_size_misleads_the_recount_of_the_memory_until_the_replica_finds_it() -> None:
    def draw(random):
        return replace(PLANS["collections"](random), faults={}, fill_bytes=20_000)

    def flip():
        memory, random = world.nodes[1].memory, InTheSize(0)
        assert any(memory.flip(random) and memory.values[-1].resized for _ in range(200))
        memory._weigh()

    world = Simulation(0, load_core("cython"), 3.0, draw=draw)
    world.at(1_500_000, flip)
    outcome = world.run()
    assert outcome.violation is None and Excuse.FLIPPED_SIZE in outcome.excuses and outcome.faults["fault_found"]
