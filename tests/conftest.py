"""Settings for all tests: with FPL_REQUIRE_REDIS=1, a test that would be skipped for lack of Redis's tools fails.

Some seeds, and the cases of sampled tests, are new each time. To repeat them, set FPL_SIM_SEED to the value in the
header of the output.
"""

import gc
import os
import signal
import time
from collections import defaultdict
from collections.abc import Generator

import pytest
from tests.kit.sampling import draw

REQUIRED = os.environ.get("FPL_REQUIRE_REDIS", "0") not in ("", "0")

FRESH_SEED = int(os.environ.get("FPL_SIM_SEED") or time.time())
os.environ["FPL_SIM_SEED"] = str(FRESH_SEED)  # the same in all processes of pytest-xdist

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # as in a shell's background job: child processes inherit it
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_report_header() -> str:
    return f"FPL_SIM_SEED={FRESH_SEED} draws the sampled cases, and is the first of the new simulated seeds"


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from modules and test cases: they stay, and each pass over them takes 0.2 s."""
    usual = gc.get_threshold()
    gc.set_threshold(0)
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(*usual)


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the cases of a test with `sample(n)` as long, except for n of them, which the run's seed draws."""
    tests: defaultdict[str, dict[str, pytest.Item]] = defaultdict(dict)
    for item in items:
        if item.get_closest_marker("sample") and not item.get_closest_marker("long"):
            test, _, case = item.nodeid.partition("[")
            tests[test][case.removesuffix("]")] = item
    for test, cases in tests.items():
        (count,) = next(iter(cases.values())).get_closest_marker("sample").args
        for case in cases.keys() - draw(test, list(cases), count, FRESH_SEED):
            cases[case].add_marker(pytest.mark.long)


@pytest.fixture(scope="session")
def fresh_seed() -> int:
    """Return the first of the seeds that are new in this run."""
    return FRESH_SEED


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Let a test fail, with FPL_REQUIRE_REDIS, if it would be skipped for lack of Redis's tools."""
    report = yield
    skipped = call.excinfo and isinstance(call.excinfo.value, pytest.skip.Exception)
    if REQUIRED and skipped and "redis-" in str(call.excinfo.value):
        report.outcome = "failed"
        report.longrepr = f"FPL_REQUIRE_REDIS is set, but: {call.excinfo.value}"
    return report
