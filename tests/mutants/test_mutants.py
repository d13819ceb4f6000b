"""Planted bugs (PML 6.3): each is found within a stated number of seeds, and the real core passes the same ones."""

import builtins
import json
import re
import shutil
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from symtable import symtable
from types import ModuleType

import pytest
from fastpaxos_live.mutants.bugs import (
    ALL,
    CONNECTION_PLAN_OF,
    IN_CODE,
    PLAN_OF,
    PLANTED,
    RAISES,
    SCENARIO_OF,
    UNSIMULATED,
)
from fastpaxos_live.mutants.scopes import MUTANTS, NOTHING_FORGOTTEN, SCOPE_OF, UNEXPLORED
from tests.kit import ROOT, rest

from fastpaxos_live.cores import load_core
from fastpaxos_live.mutants import specification, sub_leases
from fastpaxos_live.mutants.core_mutant import PACKAGE, SPEC, Mutant
from fastpaxos_live.mutants.score import SECONDS, SEEDS, SEEDS_FILE, catch, seeds_for
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation

# A line of `reference/replica/held.py` that each run executes.
ANSWER_READS = "        covered = self.is_covered()\n"
# A change of the protocol changes all runs. A bug that one seed in twenty finds must not escape by chance then.
FURTHER_SEEDS = range(SEEDS.stop, 300)


def violation(core: ModuleType, seed: int, mutant: Mutant) -> str | None:
    return Simulation(seed, core, SECONDS, draw=PLANS[mutant.plan]).run().violation


@pytest.mark.long(but=1)
@pytest.mark.parametrize("mutant", PLANTED, ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_a_planted_bug_is_found(mutant: Mutant, once, record_property) -> None:
    caught = catch(mutant, dict.fromkeys([*seeds_for(mutant), *FURTHER_SEEDS]))
    record_property("seed", caught.seed)
    assert caught.planting_error is None
    assert caught.seed is not None and caught.violation, f"not found within {FURTHER_SEEDS.stop} seeds"
    assert caught.violation.startswith("a replica raised ") == bool(mutant.raises), "declared for nothing"
    control = f"control-{mutant.plan}-{caught.seed}"  # many bugs are found by the same run
    assert once(control, lambda: violation(load_core("cython"), caught.seed, mutant)) is None


@pytest.mark.long(only=30)
@pytest.mark.parametrize("mutant", PLANTED, ids=lambda mutant: mutant.name.replace(" ", "-"))
def test_new_seeds_find_a_planted_bug_often(mutant: Mutant, fresh_seed) -> None:
    """A stored seed hides that a bug has become rare. One that a seed in ten finds fails here once in 450 runs."""
    seeds = iter(range(fresh_seed, fresh_seed + 80))
    assert all(catch(mutant, seeds).seed is not None for _ in range(2)), f"fewer than two finds from {fresh_seed} on"


@pytest.mark.long
@pytest.mark.parametrize("name", SCENARIO_OF, ids=lambda name: name.replace(" ", "-"))
def test_a_planted_bug_is_found_by_its_scenario(name: str) -> None:
    def run(*program: str) -> subprocess.CompletedProcess[str]:
        words = [sys.executable, "-m", *program, SCENARIO_OF[name], "-m", "", "-x", "--tb=line", "-pno:cacheprovider"]
        return subprocess.run(words, cwd=ROOT, capture_output=True, text=True)

    assert (right := run("pytest")).returncode == pytest.ExitCode.OK, right.stdout
    planted = run("tests.kit.planting", name)
    assert planted.returncode == pytest.ExitCode.TESTS_FAILED, planted.stdout + planted.stderr
    assert not re.search(r"\b(?!Assertion)\w+Error\b|Timeout", planted.stdout), f"planted wrong: {planted.stdout}"


def test_each_scenario_exists_and_is_of_a_planted_bug() -> None:
    assert SCENARIO_OF.keys() <= {mutant.name for mutant in ALL}
    assert [test for test in SCENARIO_OF.values() if not rest.exists(test)] == []


def unknown_names(source, planted, known):
    """Return the global names that the planted text uses, and that are neither known nor defined in the source."""
    doubtful = set(re.findall(r"(?<![.\w])[A-Za-z_]\w*", planted)) - known
    top = symtable(source, "", "exec")
    doubtful -= {one.get_name() for one in top.get_symbols() if one.is_assigned() or one.is_imported()}
    tables = [top]
    for table in tables:
        tables += table.get_children()
    return {name for table in tables for name in doubtful & table.get_identifiers() if table.lookup(name).is_global()}


def test_a_planted_text_with_an_unknown_name_is_noticed():
    source = "import os\ndef f(a):\n    return os.sep + a + gone + len(a)\n"
    assert unknown_names(source, "os.sep + a + gone + len(a)", {"len"}) == {"gone"}


def test_every_bug_can_be_planted() -> None:
    """Also those that only the long tests look for: their texts follow the code."""
    for known in MUTANTS:
        assert (PACKAGE / f"{SPEC}{known.mutant.file}.py").read_text().count(known.mutant.old) == 1, known.mutant.name
    for mutant in ALL:
        source = (PACKAGE / f"{mutant.module}.py").read_text()
        assert source.count(mutant.old) == 1, mutant.name
        changed = source.replace(mutant.old, mutant.new)
        compile(changed, mutant.name, "exec")
        if not mutant.module.startswith(SPEC):  # a specification is no module of Python
            module = import_module(f"fastpaxos_live.{mutant.module.replace('/', '.')}")
            assert not unknown_names(changed, mutant.new, {*vars(module), *vars(builtins)}), mutant.name


def test_both_checks_look_for_every_mistake_of_the_specification() -> None:
    names = [mutant.name for mutant in specification.MUTANTS]
    assert len(set(names)) == len(names) == len(MUTANTS) - len(sub_leases.OF_SPECIFICATION)
    assert len(ALL) == len(names) - len(UNSIMULATED) + len(CONNECTION_PLAN_OF) + len(IN_CODE)
    assert CONNECTION_PLAN_OF.keys() < {mutant.name for mutant in specification.CONNECTION_MUTANTS}
    assert (SCOPE_OF.keys() | UNEXPLORED | NOTHING_FORGOTTEN | PLAN_OF.keys() | RAISES.keys()) <= set(names)
    assert UNSIMULATED <= SCOPE_OF.keys()
    assert all(PLANS[mutant.plan] for mutant in ALL)


def test_each_stored_seed_is_of_a_planted_bug() -> None:
    assert json.loads(SEEDS_FILE.read_text()).keys() <= {mutant.name for mutant in PLANTED}


def test_a_separate_build_finds_the_bugs_of_its_checkout(tmp_path: Path) -> None:
    """`make asan` builds in such a directory."""
    package = tmp_path / "build/asan/lib/mutants"
    for folder in (package, tmp_path / "tests/mutants"):
        folder.mkdir(parents=True)
    shutil.copy(PACKAGE / "mutants/__init__.py", package)
    (tmp_path / "tests/mutants/bugs.py").touch()
    subprocess.run([sys.executable, "-S", "-c", "import mutants.bugs"], env={"PYTHONPATH": package.parent}, check=True)


@pytest.mark.long(but=2)
@pytest.mark.parametrize("text, raised", [
    ("covered = covered", "UnboundLocalError"), ("covered = no_such_name", "NameError"),
    ("from os import no_such_name", "ImportError"), ("raise RuntimeError", "RuntimeError"),
    ("covered = [][0]", "IndexError"), ("assert self is None", "AssertionError"),
])  # fmt: skip
def test_what_is_planted_wrong_is_not_found(text: str, raised: str) -> None:
    """The exception doesn't matter: a check must find a bug, unless the bug declares the exception that reveals it."""
    planted = f"        {text}\n"
    caught = catch(Mutant("wrong", "reference/replica/held", ANSWER_READS, planted, "failover", raises="LookupError"))
    assert (caught.seed, caught.violation, caught.caught_by) == (None, None, None)
    assert caught.planting_error is not None and f"a replica raised {raised}: " in caught.planting_error
    declared = catch(Mutant("bug", "reference/replica/held", ANSWER_READS, planted, "failover", raises=raised))
    assert declared.planting_error is None and declared.violation is not None
    assert declared.violation.startswith(f"a replica raised {raised}: ")


@pytest.mark.parametrize("mutant, said", [
    (Mutant("gone", "reference/replica/state", "no such line", ""), "ValueError: state.py has 0 times"),
    (Mutant("gone", "spec/machines/acceptor", "no such line", ""), "ValueError: acceptor.py has 0 times"),
    (Mutant("no Python", "reference/replica/held", ANSWER_READS, "        covered = (\n"), "SyntaxError: "),
    (
        Mutant("no module", "reference/replica/state", "from ...spec.limits import ", "from ...spec.no_limits import "),
        "ModuleNotFoundError: ",
    ),
], ids=lambda value: value if isinstance(value, str) else value.name)  # fmt: skip
def test_what_can_not_be_planted_is_said_and_not_raised(mutant: Mutant, said: str) -> None:
    caught = catch(mutant)
    assert caught.caught_by is None
    assert caught.planting_error is not None and caught.planting_error.startswith(said)
