"""`python -m bench hotpath`: the cost of single parts of the hot path, on both cores.

The parts are the benchmarks of test_hotpath.py; pytest-benchmark times them.
"""

import json
import re
import subprocess
import sys
from collections.abc import Callable, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from rich.console import Console

from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table, print_parts

SUITE = Path(__file__).parents[1] / "test_hotpath.py"
SETUP_ROUNDS = 30  # of a benchmark that needs new input for each call
WIDTH = 112  # columns of the table
COLLECTED_NOTHING = 5  # exit code of pytest

Measure = Callable[..., Any]  # the fixture of conftest.py


class HotpathError(Exception):
    """The suite did not run; the text says why, in one line."""


def run(seconds: float, select: str, console: Console) -> dict[str, Any]:
    """Run the benchmarks that `select` names (pytest's -k), each for about `seconds`.

    Returns machine, commit, settings and a row for each part and core. Raises HotpathError.
    """
    if find_spec("pytest_benchmark") is None:
        raise HotpathError("pytest-benchmark is not installed (pip install pytest-benchmark)")
    with results.workspace() as (directory, facts):
        found = directory / "hotpath.json"
        with console.status("benchmarks of the hot path"):
            _run_suite(found, seconds, select)
        rows = from_benchmarks(json.loads(found.read_text())["benchmarks"])
    settings = {
        "seconds": seconds,
        "select": select,
        "where": "one process without sockets and disk: what the code costs, not what a cell serves",
        "figure": "median of the rounds, and half their interquartile range; the call from Python is part of it, "
        "divided by the operations of a call",
    }
    return results.result("hotpath", facts, settings, rows)


def _run_suite(found: Path, seconds: float, select: str) -> None:
    command = [sys.executable, "-m", "pytest", str(SUITE), "-q", "-p", "no:cacheprovider"]
    command += [f"--benchmark-json={found}", f"--benchmark-max-time={seconds}", *(["-k", select] if select else [])]
    done = subprocess.run(command, capture_output=True, text=True, cwd=SUITE.parents[1], stdin=subprocess.DEVNULL)
    if done.returncode == COLLECTED_NOTHING:
        raise HotpathError(f"no benchmark matches {select!r}")
    if done.returncode != 0 or not found.exists():
        said = (done.stderr + done.stdout).strip().splitlines()
        failed = [line for line in said if re.match(r"(FAILED|ERROR)\b", line)]
        raise HotpathError((failed or said or ["pytest printed nothing"])[-1][:300])


def from_benchmarks(benchmarks: Sequence[dict[str, Any]]) -> list[Row]:
    """Return the rows from the JSON of pytest-benchmark."""
    rows = []
    for one in benchmarks:
        stats = one["stats"]
        # Unlike the standard deviation, the quartiles ignore the few rounds that were interrupted.
        spread = {"spread": stats["iqr"] / 2 / stats["median"]} if "iqr" in stats else {}
        rows.append(row(one["group"], one["extra_info"], stats["median"], stats["rounds"]) | spread)
    return with_ratios(rows)


def row(part: str, info: dict[str, Any], seconds: float, rounds: int) -> Row:
    """Return the row of one benchmark; `seconds` is the time of a call."""
    return {
        "part": part,
        "core": info["core"],
        "ns_per_operation": seconds / info["operations"] * 1e9,
        "bytes_per_second": info["bytes"] / seconds,
        "operations_per_call": info["operations"],
        "rounds": rounds,
    }


def with_ratios(rows: Sequence[Row]) -> list[Row]:
    """Add to each part measured on both cores how many times faster the compiled one is."""
    ns = {(row["part"], row["core"]): row["ns_per_operation"] for row in rows}
    found = []
    for row in rows:
        both = [ns.get((row["part"], core)) for core in ("reference", "compiled")]
        found.append(row | ({"compiled_to_reference": both[0] / both[1]} if all(both) else {}))
    return found


def tables(result: dict[str, Any]) -> Parts:
    """Yield the table of a run, and its conditions."""
    yield from (_table(result["rows"]), result["settings"]["where"], result["settings"]["figure"])


show = Printer(tables)


def show_rows(rows: Sequence[Row], console: Console) -> None:
    """Print one line for each part."""
    print_parts([_table(rows)], console)


def _table(rows: Sequence[Row]) -> Table:
    columns = "compiled", "MB/s", "reference", "MB/s", "speed-up", "ops a call"
    table = Table.headed("the hot path in parts, ns per operation", "part", *columns)
    parts: dict[str, dict[str, Row]] = {}
    for one in rows:
        parts.setdefault(one["part"], {})[one["core"]] = one
    for part, cores in parts.items():
        any_one = next(iter(cores.values()))
        ratio = any_one.get("compiled_to_reference")
        table.add_row(
            part,
            *(text for core in ("compiled", "reference") for text in _cost(cores.get(core))),
            f"{ratio:.1f}x" if ratio else "",
            f"{any_one['operations_per_call']:,}",
        )
    return table


def _cost(row: Row | None) -> tuple[str, str]:
    if row is None:
        return "", ""
    spread = f" \N{PLUS-MINUS SIGN}{row['spread']:.0%}" if "spread" in row else ""
    return f"{row['ns_per_operation']:,.1f}{spread}", f"{row['bytes_per_second'] / 1e6:,.0f}"
