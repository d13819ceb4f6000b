"""Settings for all tests: with FPL_REQUIRE_REDIS=1, a test that would be skipped for lack of Redis's tools fails.

Some seeds, and the cases of sampled tests, are new each time. To repeat them, set FPL_SIM_SEED to the value in the
header of the output.
"""

import gc
import os
import signal
import time
from collections import defaultdict
from collections.abc import Generator, Iterable

import pytest
from tests.kit.sampling import ALL_CASES, draw, is_repeated, repeats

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
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Draw n cases by the run's seed: the others of `long(n)` are left out, and those of `sample(n)` become long.

    So do most cases that repeat a quick one on the reference core, unless the user has chosen tests.
    """
    if not (ALL_CASES or config.option.keyword):
        left_out = _undrawn(items, "long")
        items[:] = [item for item in items if item not in left_out]
        config.hook.pytest_deselected(items=[*left_out])
    quick = [item for item in items if not item.get_closest_marker("long")]
    for item in _undrawn(quick, "sample"):
        item.add_marker(pytest.mark.long)
    has_paths = config.args_source != config.ArgsSource.TESTPATHS
    is_chosen = has_paths or config.option.keyword or config.getoption("lf", False)
    for test, cases in _by_test(item for item in quick if not item.get_closest_marker("sample")).items():
        for case, item in cases.items():
            if repeats(case, cases):
                is_quick = is_chosen or is_repeated(test, case, FRESH_SEED)
                item.add_marker(pytest.mark.sample if is_quick else pytest.mark.long)  # `make test-long` has both


def _by_test(items: Iterable[pytest.Item]) -> dict[str, dict[str, pytest.Item]]:
    tests: defaultdict[str, dict[str, pytest.Item]] = defaultdict(dict)
    for item in items:
        test, _, case = item.nodeid.partition("[")
        tests[test][case.removesuffix("]")] = item
    return tests


def _undrawn(items: list[pytest.Item], mark: str) -> set[pytest.Item]:
    marked: defaultdict[int, list[pytest.Item]] = defaultdict(list)
    for item in items:
        if (marker := item.get_closest_marker(mark)) and marker.args:
            marked[marker.args[0]].append(item)
    return {
        cases[case] for count, some in marked.items() for test, cases in _by_test(some).items()
        for case in cases.keys() - draw(test, list(cases), count, FRESH_SEED)}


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
