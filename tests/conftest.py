"""Settings for all tests: with FPL_REQUIRE_REDIS=1, a test that would be skipped for lack of Redis's tools fails.

The marks `long` and `rest` divide the tests between `make test` and `make test-long`. Generated inputs follow from
FPL_SIM_SEED, which is fixed unless the environment has it, as in `make test-long`.
"""

import gc
import os
import signal
from collections import defaultdict
from collections.abc import Generator, Iterable, Iterator
from functools import partial
from math import ceil
from pathlib import Path
from random import Random

import pytest
from tests.kit import rest
from tests.kit.ledger import Ledger
from tests.kit.sampling import ALL_CASES, MORE, is_repeated, repeats, spread
from tests.kit.sharing import once_in
from tests.kit.time_limit import TimeLimit

REQUIRED = os.environ.get("FPL_REQUIRE_REDIS", "0") not in ("", "0")
SEED = int(os.environ.get("FPL_SIM_SEED") or 2007)
LONG_LIMIT_S = 2 * 3600 * MORE  # for a long test, which may wait for builds or campaigns at a low priority

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # as in a shell's background job: child processes inherit it
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--reference", choices=("all", "some", "none"),
        help="which repetitions on the reference core are quick (default: all, if you choose tests; else some)")
    parser.addoption("--draw", action="store_true", help="let the seed choose the quick cases of `long(but=n)`")
    parser.addoption("--one-in", type=int, metavar="N", help="run one in N cases of each test, drawn by the seed")
    parser.addoption("--ledger", type=Path, help="record each test in this file, and leave out those that have passed")


@pytest.hookimpl(tryfirst=True)  # before Hypothesis reads its option
def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(TimeLimit())
    if config.option.ledger:
        config.pluginmanager.register(Ledger(config.option.ledger))
    if config.pluginmanager.hasplugin("hypothesispytest"):
        from hypothesis import HealthCheck, settings
        from hypothesis.internal.conjecture import providers

        config.option.hypothesis_seed = config.option.hypothesis_seed or str(SEED)
        settings.register_profile("seeded", deadline=None, database=None, suppress_health_check=[HealthCheck.too_slow])
        settings.load_profile("seeded")
        # It would also draw constants from the modules that earlier tests of this worker happen to have imported.
        providers.is_local_module_file = lambda path: False


def pytest_report_header() -> str:
    return f"FPL_SIM_SEED={SEED} decides the generated inputs"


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
    """Leave `long` on exactly the cases that CI leaves out. Mark those of `rest`, and those that SEED decides."""
    if not (ALL_CASES or config.option.keyword):
        left_out = {
            cases[case] for test, cases, count in _limited(items, "only")
            for case in Random(f"{SEED} {test}").sample(sorted(cases), max(0, len(cases) - count))}
        items[:] = [item for item in items if item not in left_out]
        config.hook.pytest_deselected(items=[*left_out])
    has_paths = config.args_source != config.ArgsSource.TESTPATHS
    is_chosen = has_paths or config.option.keyword or config.getoption("lf", False)
    reference = config.option.reference or ("all" if is_chosen else "some")
    for test, cases in _by_test(item for item in items if not item.get_closest_marker("long")).items():
        for case, item in cases.items():
            if reference != "all" and repeats(case, cases) and (reference == "none" or not is_repeated(test, case)):
                item.add_marker(pytest.mark.long)
    for test, cases, count in [*_limited(items, "but")]:
        order = Random(f"{SEED} {test}").sample([*cases], len(cases)) if config.option.draw else [*cases]
        quick = spread(order, count)
        for case, item in cases.items():
            for node in item, item.parent:  # a module may have the mark for all its tests
                node.own_markers[:] = [mark for mark in node.own_markers if mark.name != "long"]
            if case not in quick:
                item.add_marker(pytest.mark.long)
    short = _by_test(item for item in items if not item.get_closest_marker("long"))
    for test, case in rest.left_out({test: [*cases] for test, cases in short.items()}, rest.read()):
        short[test][case].add_marker(pytest.mark.rest)
    if share := config.option.one_in:
        tests = [(test, sorted(cases), cases) for test, cases in _by_test(items).items()]
        items[:] = [
            cases[case] for test, ids, cases in tests
            for case in Random(f"{SEED} {test}").sample(ids, ceil(len(ids) / share))]
    for item in items:
        if "fresh_seed" in item.fixturenames or hasattr(item.function, "hypothesis"):
            item.add_marker(pytest.mark.seeded)
        if item.get_closest_marker("long") and config.getoption("timeout", 0) is None:  # unless --timeout has a limit
            item.add_marker(pytest.mark.timeout(LONG_LIMIT_S))


def _limited(items: list[pytest.Item], option: str) -> Iterator[tuple[str, dict[str, pytest.Item], int]]:
    """Yield each test with `long(option=n)`, its cases that have no plain `long` of their own, and n."""
    counts = {item: [mark.kwargs.get(option) for mark in item.iter_markers("long")] for item in items}
    for test, cases in _by_test(item for item in items if counts[item] and all(counts[item])).items():
        yield test, cases, counts[next(iter(cases.values()))][0]


def _by_test(items: Iterable[pytest.Item]) -> dict[str, dict[str, pytest.Item]]:
    tests: defaultdict[str, dict[str, pytest.Item]] = defaultdict(dict)
    for item in items:
        test, _, case = item.nodeid.partition("[")
        tests[test][case.removesuffix("]")] = item
    return tests


@pytest.fixture(scope="module", autouse=True)
def forked_replicas(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let cells fork their replicas, unless the module has the mark `unforked`."""
    from tests.kit import forking  # late: it notes the environment, to which imports of tests may add

    with pytest.MonkeyPatch.context() as patch:
        if not request.node.get_closest_marker("unforked"):
            patch.setattr("fastpaxos_live.testing.Cell.launch", staticmethod(forking.launch))
        yield


@pytest.fixture(scope="session")
def fresh_seed() -> int:
    """Return the first seed for generated inputs: always the same in `make test`, a new one in `make test-long`."""
    return SEED


@pytest.fixture(scope="session")
def once(tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config):
    """Return a function `once(name, work)`, by which all workers of this run share the result of `work()`."""
    own = tmp_path_factory.getbasetemp()
    return partial(once_in, own.parent if hasattr(pytestconfig, "workerinput") else own)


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
