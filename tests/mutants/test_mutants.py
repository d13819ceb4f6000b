"""Planted bugs (PML 6.3): each is found within a stated number of seeds, and the real core passes the same ones."""

import re
from types import ModuleType

import pytest
from fastpaxos_live.mutants.bugs import AROUND, CONNECTION_PLAN_OF, PLAN_OF, PLANTED, RAISES, UNSIMULATED
from fastpaxos_live.mutants.scopes import MUTANTS, NOTHING_FORGOTTEN, SCOPE_OF, UNEXPLORED
from tests.kit import ROOT

from fastpaxos_live._select import load_core
from fastpaxos_live.mutants import specification
from fastpaxos_live.mutants.core_mutant import Mutant
from fastpaxos_live.mutants.host_mutant import PACKAGE
from fastpaxos_live.mutants.score import SECONDS, SEEDS, catch
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation

TABLE = (ROOT / "docs/simulator.md").read_text()
FOUND_AFTER = {bug: int(seeds) for bug, seeds in re.findall(r"^\| ([^|]+) \|[^|]+\| \w+ \| (\d+) \|", TABLE, re.M)}
"""Bug -> seeds, from the page. This test runs only the last of them; `sim --mutants` begins with the first."""

# A line of `replica_reads` that each run executes.
ANSWER_READS = '        covered = not replica.config.get("quorum_reads", False) and replica.log.may_read()\n'


def violation(core: ModuleType, seed: int, mutant: Mutant) -> str | None:
    return Simulation(seed, core, SECONDS, draw=PLANS[mutant.plan]).run().violation


@pytest.mark.sample(2)
@pytest.mark.parametrize("mutant", PLANTED, ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_a_planted_bug_is_found(mutant: Mutant) -> None:
    caught = catch(mutant, SEEDS[FOUND_AFTER[mutant.name] - 1 :])
    assert caught.slip is None
    assert caught.seed is not None and caught.violation, f"not found within {len(SEEDS)} seeds"
    assert caught.violation.startswith("a replica raised ") == bool(mutant.raises), "declared for nothing"
    assert violation(load_core("cython"), caught.seed, mutant) is None


def test_every_bug_can_be_planted() -> None:
    """Also those that only the long tests look for: their texts follow the code."""
    for mutant in AROUND:
        source = (PACKAGE / f"{mutant.module}.py").read_text()
        assert source.count(mutant.old) == 1, mutant.name
        compile(source.replace(mutant.old, mutant.new), mutant.name, "exec")


def test_both_checks_look_for_every_mistake_of_the_specification() -> None:
    names = [mutant.name for mutant in specification.MUTANTS]
    assert len(set(names)) == len(names) == len(MUTANTS)
    assert len(PLANTED) == len(names) - len(UNSIMULATED) + len(CONNECTION_PLAN_OF) + len(AROUND)
    assert CONNECTION_PLAN_OF.keys() < {mutant.name for mutant in specification.CONNECTION_MUTANTS}
    assert (SCOPE_OF.keys() | UNEXPLORED | NOTHING_FORGOTTEN | PLAN_OF.keys() | RAISES.keys()) <= set(names)
    assert UNSIMULATED <= SCOPE_OF.keys()
    assert {mutant.plan for mutant in PLANTED} <= PLANS.keys()


def test_a_text_that_is_not_there_once_is_refused() -> None:
    with pytest.raises(ValueError, match="not once"):
        Mutant("nothing", "reference/replica/state", "no such line", "").load()
    with pytest.raises(ValueError, match="not once"):
        Mutant("nothing", "spec/acceptor", "no such line", "").load()


@pytest.mark.sample(2)
@pytest.mark.parametrize("text, raised", [
    ("covered = covered", "UnboundLocalError"), ("covered = no_such_name", "NameError"),
    ("from os import no_such_name", "ImportError"), ("raise RuntimeError", "RuntimeError"),
    ("covered = [][0]", "IndexError"), ("assert replica is None", "AssertionError"),
])  # fmt: skip
def test_what_is_planted_wrong_is_not_found(text: str, raised: str) -> None:
    """The exception doesn't matter: a check must find a bug, unless the bug declares the exception that reveals it."""
    planted = f"        {text}\n"
    caught = catch(Mutant("slip", "reference/replica/reads", ANSWER_READS, planted, "relay", raises="LookupError"))
    assert (caught.seed, caught.violation, caught.caught_by) == (None, None, None)
    assert caught.slip is not None and f"a replica raised {raised}: " in caught.slip
    declared = catch(Mutant("bug", "reference/replica/reads", ANSWER_READS, planted, "relay", raises=raised))
    assert declared.slip is None and declared.violation is not None
    assert declared.violation.startswith(f"a replica raised {raised}: ")


@pytest.mark.parametrize("mutant, said", [
    (Mutant("gone", "reference/replica/state", "no such line", ""), "ValueError: state.py has 0 times"),
    (Mutant("gone", "spec/acceptor", "no such line", ""), "ValueError: acceptor.py has 0 times"),
    (Mutant("no Python", "reference/replica/reads", ANSWER_READS, "        covered = (\n"), "SyntaxError: "),
    (
        Mutant("no module", "reference/replica/state", "from ...spec.limits import ", "from ...spec.no_limits import "),
        "ModuleNotFoundError: ",
    ),
], ids=lambda value: value if isinstance(value, str) else value.name)  # fmt: skip
def test_what_can_not_be_planted_is_said_and_not_raised(mutant: Mutant, said: str) -> None:
    caught = catch(mutant)
    assert caught.caught_by is None
    assert caught.slip is not None and caught.slip.startswith(said)
