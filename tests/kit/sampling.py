"""Which cases `make test` runs. `make test-long` runs the others."""

import os
from collections.abc import Collection, Sequence
from zlib import crc32

ALL_CASES = os.environ.get("FPL_ALL_CASES", "0") not in ("", "0")  # of tests with `long(only=n)`
MORE = 10 if ALL_CASES else 1  # times as many seeds or rounds
REPEATED_EVERY = 5  # of the cases that repeat another one on the reference core, where they take 3 times as long
COMPILED = {"python": "cython", "reference": "compiled"}  # the cores, as the ids of cases name them


def is_compiled(case: str) -> bool:
    """Return whether the case with this id runs on the compiled core, as those do that name no core."""
    return not COMPILED.keys() & case.split("-")


def repeats(case: str, cases: Collection[str]) -> bool:
    """Return whether the case runs on the reference core what one of `cases` runs on the compiled one."""
    words = case.split("-")
    has_both = bool({*COMPILED.values()} & {*words})  # as a move from one core to the other
    return not (is_compiled(case) or has_both) and "-".join(COMPILED.get(word, word) for word in words) in cases


def is_repeated(test: str, case: str) -> bool:
    """Return whether `make test` has such a case."""
    return crc32(f"{test} {case}".encode()) % REPEATED_EVERY == 0


def spread(cases: Sequence[str], count: int) -> set[str]:
    """Return `count` of these ids, evenly spaced from the first to the last; at least one is on the compiled core."""
    order = list(dict.fromkeys(cases[round(i * (len(cases) - 1) / max(1, count - 1))] for i in range(count)))
    first = next(filter(is_compiled, [*order, *cases]), order[0])
    return {first, *[case for case in order if case != first][: count - 1]}
