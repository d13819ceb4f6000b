"""Which cases a run has: of a test with `sample(n)`, and of those on the reference core."""

import os
from collections.abc import Collection, Sequence
from random import Random

ALL_CASES = os.environ.get("FPL_ALL_CASES", "0") not in ("", "0")  # of tests with `long(n)`
MORE = 10 if ALL_CASES else 1  # times as many seeds or rounds
REFERENCE_SHARE = 0.2  # of the cases that repeat another one on the reference core, where they take 3 times as long
COMPILED = {"python": "cython", "reference": "compiled"}  # the cores, as the ids of cases name them

# Some cases of these tests take many times as long as others, so each run has the same ones.
UNEVEN = {
    "tests/mutants/test_mutants.py::test_a_planted_bug_is_found",
    "tests/sim/test_sim.py::test_a_seed_of_each_plan",
    "tests/sim/test_memory.py::test_both_cores_find_the_same_faults_at_the_same_time",
    "tests/spec/test_check.py::test_a_scope_is_explored_to_its_end",
    "tests/spec/test_check.py::test_other_rules_are_noticed",
}


def is_compiled(case: str) -> bool:
    """Return whether the case with this id runs on the compiled core, as those do that name no core."""
    return not COMPILED.keys() & case.split("-")


def repeats(case: str, cases: Collection[str]) -> bool:
    """Return whether the case runs on the reference core what one of `cases` runs on the compiled one."""
    words = case.split("-")
    has_both = bool({*COMPILED.values()} & {*words})  # as a move from one core to the other
    return not (is_compiled(case) or has_both) and "-".join(COMPILED.get(word, word) for word in words) in cases


def is_repeated(test: str, case: str, seed: int) -> bool:
    """Return whether the run with this seed has such a case."""
    return Random(f"{seed} {test} {case}").random() < REFERENCE_SHARE


def draw(test: str, cases: Sequence[str], count: int, seed: int) -> set[str]:
    """Return `count` of these ids, at least one of them on the compiled core. Other tests don't change the result."""
    if test in UNEVEN:
        order = [cases[round(i * (len(cases) - 1) / max(1, count - 1))] for i in range(count)]
    else:
        order = Random(f"{seed} {test}").sample(sorted(cases), len(cases))
    first = next(filter(is_compiled, [*order, *cases]), order[0])
    return {first, *[case for case in order if case != first][: count - 1]}
