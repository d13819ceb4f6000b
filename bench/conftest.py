"""The fixture that times the benchmarks of bench/, and the table at their end."""

from collections.abc import Callable
from typing import Any

import pytest
from rich.console import Console

from bench.report.results import Row
from bench.runs import hotpath
from bench.systems.builds import require_optimised
from bench.systems.commits import CommitError

ROWS = pytest.StashKey[list[Row]]()


def pytest_configure(config: pytest.Config) -> None:
    config.stash[ROWS] = []
    try:
        require_optimised()
    except CommitError as error:
        raise pytest.UsageError(str(error)) from None


@pytest.fixture
def measure(benchmark: Any, request: pytest.FixtureRequest) -> hotpath.Measure:
    """Return a function that times one part of the hot path.

    `measure(part, core, operations, size, function, *args)` times `function` and returns its result. One call of
    `function` does `operations` operations on `size` bytes in all. The keyword `setup` makes the arguments of each
    call.
    """

    def run(
        part: str, core: str, operations: int, size: int, function: Callable[..., Any], *args: Any,
        setup: Callable[[], tuple] | None = None,
    ) -> Any:
        benchmark.group = part
        benchmark.extra_info.update(core=core, operations=operations, bytes=size)
        if setup is None:
            result = benchmark(function, *args)
        else:
            result = benchmark.pedantic(function, setup=lambda: (setup(), {}), rounds=hotpath.SETUP_ROUNDS)
        if benchmark.stats:  # not with --benchmark-disable
            row = hotpath.row(part, benchmark.extra_info, benchmark.stats.stats.median, benchmark.stats.stats.rounds)
            for key in ("ns_per_operation", "bytes_per_second"):
                benchmark.extra_info[key] = row[key]
            request.config.stash[ROWS].append(row)
        return result

    return run


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    if rows := config.stash[ROWS]:
        console = Console(width=hotpath.WIDTH)
        with console.capture() as text:
            hotpath.show_rows(hotpath.with_ratios(rows), console)
        terminalreporter.write_line("\n" + text.get())
