"""Campaigns: the production objects of both cores under the simulator.

Most seeds are fixed, so that a failure can be repeated; some are new each time.
"""

import fcntl
import pickle
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.kit.sampling import MORE

from fastpaxos_live._select import load_core
from fastpaxos_live.reference.log import machines
from fastpaxos_live.sim.runs.campaign import COUNTED, Campaign, run_seed, run_seeds
from fastpaxos_live.sim.runs.case import Case
from fastpaxos_live.sim.runs.plans import FAULTS, NOT_IN_SWARM, PLANS
from fastpaxos_live.sim.runs.simulation import Simulation

COMPILED = range(0, 115)  # with these there are nearly always faults of each kind; others follow if not
SEARCHED = range(115, 315)
REFERENCE = range(1000, 1012)
BOTH = range(0, 5)
PLANNED = range(0, 10)
FRESH, MANY_FRESH = 3, 100 * MORE  # seeds
# On both cores: new seeds, and their seconds.
COMPARED = {"swarm": (20, 10.0), "collections": (40, 3.0), "queues": (20, 3.0), "troubled_long_steps": (20, 4.0)}
MEGABYTES = {"bulk", "backpressure", "large"}  # plans that only the long tests run
SPECIAL = [plan for plan in PLANS if plan != "swarm"]
JOBS = 2

# Below these a campaign proves nothing, whatever its result.
OPERATIONS_PER_SEED = 10
OPERATIONS_MEAN = 500
SPARSE = {
    "majority_loss": (0, 50), "stale_master": (10, 50), "bulk": (10, 50), "backpressure": (10, 50), "queues": (10, 250),
    "members": (10, 400),
}  # fmt: skip
"""Least and mean operations per seed, for plans with few: a spoiled cell does nothing, large requests are rare, and
consumers wait, as do all clients while members are missing."""
SEEDS_OF = {
    "bulk": range(0, 3), "backpressure": range(0, 2), "large": range(0, 3), "disk": range(0, 80),
    "majority_loss": range(0, 80),
}  # fmt: skip
"""Few seeds for plans that move many megabytes, many for those that have much to damage."""
FAULTS_MEAN = 10
FEW_FAULTS = {
    "disk_full": 1, "hang": 4, "large": 4, "stale_master": 5, "distant": 1, "small_disk": 4, "divergence": 3,
    "masked": 4, "rollback": 4,
}  # fmt: skip
"""The least mean number of faults, for plans whose faults last long."""
SELDOM = {"stays_down", "stale_master"}  # kinds that may be absent from a campaign
DISK_KINDS = {
    "rot", "lost_file", "emptied_file", "emptied_dir", "old_file", "renewed_power", "renewed_rot",
    "renewed_lost_file", "renewed_emptied_file", "renewed_emptied_dir", "renewed_old_file",
}  # fmt: skip


class Counts(NamedTuple):
    """The number of faults of each kind, and the number of times that each row was taken."""

    faults: Counter[str]
    rows: Counter[str]


Run = Callable[..., Counts]


@pytest.fixture(scope="session")
def campaign(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Run:
    """Return a function that runs seeds with a core and a plan; processes of the tests share the results."""
    own = tmp_path_factory.getbasetemp()
    shared = own if worker_id == "master" else own.parent

    def run(seeds: range, core: str, plan: str = "swarm") -> Counts:
        path = shared / f"{core}-{plan}-{seeds.start}-{seeds.stop}"
        with Path(f"{path}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not path.exists():
                total = run_campaign(seeds, core, plan)
                path.write_bytes(pickle.dumps(Counts(total.faults, total.rows)))
        return pickle.loads(path.read_bytes())

    return run


def run_campaign(seeds: range, core: str, plan: str) -> Campaign:
    total = Campaign()
    least, mean = SPARSE.get(plan, (OPERATIONS_PER_SEED, OPERATIONS_MEAN))
    for outcome in run_seeds(seeds, core, JOBS, plan=plan):
        assert outcome.violation or outcome.operations >= least, f"seed {outcome.seed} did nothing"
        total.add(outcome)
    first = total.violations[0] if total.violations else None
    assert not first, f"{Case(first.seed, core, plan).command()}: {first.violation}\n{first.details}"
    assert total.operations >= mean * len(seeds)
    assert total.faults.total() >= FEW_FAULTS.get(plan, FAULTS_MEAN) * len(seeds)
    assert plan != "swarm" or total.calm() is None  # some of the others have few faults on purpose
    return total


@pytest.mark.long
def test_seeds_of_the_compiled_core(campaign: Run) -> None:
    campaign(COMPILED, "cython")


def test_seeds_that_are_new_each_time(fresh_seed: int) -> None:
    for outcome in run_seeds(range(fresh_seed, fresh_seed + FRESH), "cython", 1):
        assert not outcome.violation, f"{Case(outcome.seed).command()}: {outcome.violation}\n{outcome.details}"
        assert outcome.operations >= OPERATIONS_PER_SEED


@pytest.mark.long
def test_many_seeds_that_are_new_each_time(campaign: Run, fresh_seed: int) -> None:
    campaign(range(fresh_seed + FRESH, fresh_seed + MANY_FRESH), "cython")


@pytest.mark.sample(8)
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


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", BOTH)
def test_both_cores_have_the_same_trace(seed: int) -> None:
    compiled, reference = run_seed(seed, "cython"), run_seed(seed, "python")
    assert compiled.trace_hash == reference.trace_hash
    assert compiled.operations == reference.operations > 0
    assert compiled.rows == reference.rows


@pytest.mark.long
@pytest.mark.parametrize("seed", range(0, 3))
def test_both_cores_have_the_same_trace_under_clients_that_never_wait(seed: int) -> None:
    compiled, reference = (run_seed(seed, core, 5.0, "open_loop") for core in ("cython", "python"))
    assert compiled.trace_hash == reference.trace_hash
    assert compiled.operations == reference.operations > 500


@pytest.mark.long
@pytest.mark.parametrize("plan", ["collections", "queues"])
@pytest.mark.parametrize("seed", [2, 5, 13])  # with collections, these free nodes and snapshots
def test_both_cores_have_the_same_trace_with_collections(seed: int, plan: str) -> None:
    compiled, reference = (run_seed(seed, core, 3.0, plan) for core in ("cython", "python"))
    assert compiled.trace_hash == reference.trace_hash
    assert compiled.operations == reference.operations > 0


@pytest.mark.long
@pytest.mark.parametrize("plan", COMPARED)
def test_both_cores_have_the_same_trace_for_seeds_that_are_new_each_time(plan: str, fresh_seed: int) -> None:
    count, seconds = COMPARED[plan]
    seeds = range(fresh_seed, fresh_seed + count * MORE)
    compiled, reference = (
        {outcome.seed: outcome.trace_hash for outcome in run_seeds(seeds, core, JOBS, seconds, plan)}
        for core in ("cython", "python"))
    assert not [Case(seed, plan=plan, seconds=seconds).command() for seed in seeds if compiled[seed] != reference[seed]]


@pytest.mark.sample(1)
@pytest.mark.parametrize("plan", ["swarm", "restart", "boost", "disk"])
def test_both_cores_take_the_same_rows_and_change_the_same(plan: str) -> None:
    compiled, reference = rows_taken(3, "cython", plan), rows_taken(3, "python", plan)
    assert len(compiled) > 1000
    assert compiled == reference


REPLAYED = {"acceptor.recall", "acceptor.learn", "acceptor.exclude", "acceptor.include", "membership.changed"}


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
    first, again, other = (run_seed(seed, "cython", 3.0).trace_hash for seed in (7, 7, 8))
    assert first == again != other


@pytest.mark.long
def test_every_row_is_taken(campaign: Run) -> None:
    """All simulations together take them; `fastpaxos-live sim --coverage` shows the rows of some."""
    taken = campaign(COMPILED, "cython").rows + campaign(REFERENCE, "python").rows
    for plan in SPECIAL:
        taken += campaign(SEEDS_OF.get(plan, PLANNED), "cython", plan).rows
    assert [row for row in machines.ROWS if not taken[row]] == []


@pytest.mark.long
def test_a_cluster_counts_its_active_seconds() -> None:
    outcome = run_seed(0, "cython", 3.0, "cluster")
    assert 2 <= outcome.active_seconds <= outcome.virtual_seconds + 1


def test_a_deposed_master_shows_a_tool_no_outdated_map() -> None:
    assert run_seed(671000401, "cython", 6.0, "cluster").violation is None


def test_a_replica_that_was_added_again_joins_once_its_disk_has_space() -> None:
    outcome = run_seed(671000728, "cython", 6.0, "cluster")
    assert outcome.violation is None and outcome.faults["start_fails"] and outcome.faults["renewed_added again"]


@pytest.mark.long
@pytest.mark.parametrize("seed", [650000110, 650000382])
def test_moved_slots_do_not_wait_for_a_clock_that_has_jumped(seed: int) -> None:
    outcome = run_seed(seed, "cython", 6.0, "cluster")
    assert outcome.violation is None and outcome.faults["wall_jump"]
