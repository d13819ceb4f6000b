"""`python -m bench table1`: the paper's table 1 on both cores, compared with its figures of 2006."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import harmonic_mean
from typing import Any

from rich import box
from rich.console import Console
from rich.table import Table

from fastpaxos_live import _busy
from fastpaxos_live.testing import Cell

from ..load import writes
from ..load.measuring import Steps, medians
from ..load.redis_benchmark import Shape
from ..report import machine, paper, results
from ..report.results import Row
from ..report.tables import _rounds_text, print_notes
from ..systems.contestants import CORES, SHIPPED, master_port
from ..systems.snapshots import ONLY_ASKED, is_busy, settle, taken_by_all, under_way, whole
from .against import HOW, interval

FILE_BYTES = 1024  # of a value in the database that exists before the run
DATABASE_PREFIX = "old:"  # so that the writes of the run do not change its size
# As in the paper, nearly every write creates a key. Large values reuse keys, which bounds the memory of a cell.
KEYS_MAX = 10_000_000
KEYS_BYTES = 64 << 20
BOTH_WAYS = (("to_paper", 1), ("of_paper", 4))
SNAPSHOTS = 9  # begun in each round, for two pairs of windows with and without each
SHORT = 16  # parts of a window: the load goes on in such parts until a cancelled snapshot is gone
SNAPSHOT_TARGET = 0.95  # least throughput with snapshots, relative to that without


@dataclass(frozen=True)
class Settings:
    """How long to measure, and with how much data."""

    replicas: Sequence[int]
    rounds: int
    seconds: float
    database_bytes: int = paper.DATABASE_BYTES
    lines: Sequence[paper.Line] = paper.TABLE_1
    snapshots: bool = True  # also measure the lines with a snapshot ratio while one is taken
    begun: int = SNAPSHOTS  # snapshots in each round


Figures = dict[str, float]


def run(settings: Settings, console: Console) -> dict[str, Any]:
    """Measure, with progress on `console`: a row for each line of the paper's table, size of cell and core.

    Raises LoadError, and AssertionError when a cell does not start.
    """
    with_snapshots = settings.snapshots * sum(line.snapshot_ratio is not None for line in settings.lines)
    total = len(settings.replicas) * len(CORES) * (1 + len(settings.lines) * (settings.rounds + 1))
    total += len(settings.replicas) * with_snapshots * (4 * settings.begun * settings.rounds + 1)
    rows: list[Row] = []
    with results.workspace() as (directory, facts):
        with Steps(total, console) as step:
            for replicas in settings.replicas:
                rows += _measure_cells(directory / f"of-{replicas}", replicas, settings, step)
    described = {
        "replicas": list(settings.replicas),
        "fsync": "always",
        "database_bytes": settings.database_bytes,
        "rounds": settings.rounds,
        "seconds": settings.seconds,
        "load": "redis-benchmark; each worker waits for its answer before it writes again",
        "where": "all processes and the load share this machine; the other core's cell idles meanwhile",
        "latency_of_the_paper": paper.NO_LATENCY,
        "snapshots": f"median over {2 * settings.begun * settings.rounds} pairs of neighbouring windows, each of which "
        "fills a log file; in one of a pair, the compiled master writes the first seconds of a snapshot, "
        "which is then cancelled and removed between two windows; "
        "a whole one: once, until it is read back and the files that it replaces are gone; "
        "the other figures are without snapshots",
        "interval": HOW,
        "snapshot_target": SNAPSHOT_TARGET,
    }
    return results.result("table1", facts, described, rows)


def _measure_cells(directory: Path, replicas: int, settings: Settings, step: Callable[[str], None]) -> list[Row]:
    """Measure both cores with cells of that size, in alternating rounds."""
    rows = []
    with ExitStack() as stack:
        cells = {}
        limits = SHIPPED | ONLY_ASKED
        for name, core in CORES.items():
            step(f"{replicas} replicas, {name}: filling")
            cell = Cell(directory / core, replicas, core, limits=limits, lease=_busy.LEASE, with_parent=True)
            cells[name] = stack.enter_context(cell)
            writes.fill(master_port(cell), settings.database_bytes // FILE_BYTES, FILE_BYTES, DATABASE_PREFIX)
        for line in settings.lines:
            rows += _measure_line(cells, line, settings, lambda what: step(f"{replicas} replicas, {what}"))
    return rows


def _measure_line(
    cells: dict[str, Cell], line: paper.Line, settings: Settings, step: Callable[[str], None]
) -> list[Row]:
    shape, keys = Shape(line.workers, 1), min(KEYS_MAX, KEYS_BYTES // line.value_bytes)
    writers = {
        name: writes.Writer(name, partial(master_port, cell), shape, line.value_bytes, keys, settings.seconds)
        for name, cell in cells.items()
    }
    requests: dict[str, int] = {}
    runs: dict[str, list[Figures]] = {name: [] for name in cells}
    for name, writer in writers.items():
        step(f"{line.workers} x {line.value_bytes} B, {name}: warm-up")
        requests[name] = writer.requests()
    for _ in range(settings.rounds):
        for name, writer in writers.items():
            step(f"{line.workers} x {line.value_bytes} B, {name}")
            runs[name].append(writer.measure(requests[name]))
    replicas = len(next(iter(cells.values())).ids)
    rows = [_row(line, replicas, name, keys, requests[name], runs[name]) for name in cells]
    of = {row["core"]: row["rps"] for row in rows}
    rows = [{**row, "compiled_to_reference": of["compiled"] / of["reference"]} for row in rows]
    if settings.snapshots and line.snapshot_ratio is not None:
        rows[0]["snapshots"] = _measure_snapshots(cells["compiled"], writers["compiled"], settings, step)
    return rows


def _measure_snapshots(
    cell: Cell, writer: writes.Writer, settings: Settings, step: Callable[[str], None]
) -> dict[str, Any]:
    """Return the ratio of throughput with snapshots to that without, its interval, and figures of a whole one."""
    # A window fills one file of the log. The next file is prepared during the first half of each, which is much slower
    # than the second half. So windows of another length differ by where they begin, more than by a snapshot.
    requests = SHIPPED["segment_bytes"] // writer.value_bytes
    name = f"{writer.shape.clients} x {writer.value_bytes} B"
    rates: dict[bool, list[float]] = {True: [], False: []}

    def window() -> float:
        return writer.measure(requests)["rps"]

    def measure(taken: bool) -> None:
        step(f"{name}, {'with' if taken else 'without'} snapshots")
        rates[taken].append(window())

    # Throughput drifts within seconds, and it is another one after a pause. So each window with a snapshot has a
    # neighbour without, and the load goes on between them. A snapshot lasts many windows, so it is cancelled.
    for _ in range(settings.rounds):
        window()
        for _ in range(settings.begun):
            measure(False)
            with under_way(cell, cell.master()):  # a write hardly notices a slow follower
                measure(True)
                measure(True)
            while is_busy(cell):
                writer.measure(requests // SHORT)
            measure(False)
        taken_by_all(cell)  # or the logs would fill the disk
        settle(cell)
    ratios = [each / other for each, other in zip(rates[True], rates[False], strict=True)]
    ratio, low, high = interval(ratios, [1.0] * len(ratios))
    step(f"{name}, a whole snapshot")
    return {
        "ratio": ratio, "low": low, "high": high, "rps_with": rates[True], "rps_without": rates[False],
        "whole": _measure_whole(cell, window, settings.rounds),
    }  # fmt: skip


def _measure_whole(cell: Cell, window: Callable[[], float], around: int) -> Figures:
    """Compare all windows of one snapshot of the master with `around` windows before it, and as many after it.

    This includes the time in which it is read back, and in which the files that it replaces are removed. But it takes
    so long that the drift of the machine counts, too.
    """
    without, began = [window() for _ in range(around)], time.monotonic()
    with whole(cell, cell.master()) as snapshot:
        during = [window()]
        while not snapshot.done():
            during.append(window())
    seconds = time.monotonic() - began
    without += [window() for _ in range(around)]
    usual = harmonic_mean(without)  # all windows have equally many requests
    return {
        "ratio": harmonic_mean(during) / usual, "slowest": min(during) / usual, "seconds": seconds,
        "bytes": snapshot.result().size, "longest_step_ms": snapshot.result().longest_step_ms,
    }  # fmt: skip


def _row(line: paper.Line, replicas: int, core: str, keys: int, requests: int, runs: list[Figures]) -> Row:
    of = medians(runs)
    paper_rps = line.operations(line.paxos)
    return {
        "workers": line.workers,
        "value_bytes": line.value_bytes,
        "replicas": replicas,
        "core": core,
        **of,
        "unit": line.unit,
        "figure": line.figure(of["rps"]),
        "paper_figure": line.paxos,
        "paper_figure_with_snapshots": line.paxos_with_snapshots,
        "paper_snapshot_ratio": line.snapshot_ratio,
        "paper_figure_3db": line.three_db,
        "paper_rps": paper_rps,
        "paper_mean_ms": line.mean_ms,
        "to_paper": of["rps"] / paper_rps,
        "of_paper": paper_rps / of["rps"],
        "keys": keys,
        "requests": requests,
        "rps_of_rounds": [run["rps"] for run in runs],
        "note": "",
    }


def show(result: dict[str, Any], console: Console) -> None:
    """Print throughput, its ratios and latency, then the conditions of the run."""
    settings = result["settings"]
    for table in (_throughput, _ratios, _latency, _snapshots):
        console.print(table(result["rows"]))
    print_notes(
        console,
        f"{_rounds_text(settings)}; fsync {settings['fsync']}; "
        f"a database of {settings['database_bytes'] / 2**20:.0f} MB; {settings['load']}",
        settings["where"],
        "Paxos, 3DB: the paper's Chubby of about 2006 on its Paxos and on 3DB; five servers, which may not",
        "share a machine there as they do here. A range: with and without a snapshot being taken.",
        f"*: {settings['latency_of_the_paper']}",
        f"with snapshots: {settings['snapshots']}; {settings['interval']}",
        *machine.lines(result),
    )


def _table(title: str, *columns: str) -> Table:
    table = Table(title=title, box=box.SIMPLE_HEAD, padding=(0, 2, 0, 0), collapse_padding=True)
    for column in ("workers\nx value", "replicas"):
        table.add_column(column, no_wrap=True)
    for column in columns:
        table.add_column(column, justify="right", no_wrap=True)
    return table


def _what(row: Row) -> tuple[str, str]:
    size = f"{row['value_bytes'] // paper.KB} KB" if row["value_bytes"] >= paper.KB else f"{row['value_bytes']} B"
    return f"{row['workers']} x {size}", str(row["replicas"])


def _pairs(rows: list[Row]) -> Iterator[tuple[Row, Row]]:
    """Return pairs of rows that belong together: the compiled core's and the reference's."""
    return zip(rows[::2], rows[1::2], strict=True)


def _throughput(rows: list[Row]) -> Table:
    table = _table("throughput", "unit", "3DB", "Paxos", "compiled", "reference")
    for compiled, reference in _pairs(rows):
        low, high = compiled["paper_figure_with_snapshots"], f"{compiled['paper_figure']:g}"
        table.add_row(
            *_what(compiled),
            compiled["unit"],
            f"{compiled['paper_figure_3db']:g}",
            high if low is None else f"{low:g}-{high}",
            f"{compiled['figure']:,.0f}",
            f"{reference['figure']:,.0f}",
        )
    return table


def _ratios(rows: list[Row]) -> Table:
    over = ("compiled\n/ Paxos", "Paxos\n/ compiled", "reference\n/ Paxos", "Paxos\n/ reference")
    table = _table("ratios of throughput", *over, "compiled\n/ reference")
    for compiled, reference in _pairs(rows):
        each = [f"{row[key]:.{digits}f}" for row in (compiled, reference) for key, digits in BOTH_WAYS]
        table.add_row(*_what(compiled), *each, f"{compiled['compiled_to_reference']:.1f}")
    return table


def _latency(rows: list[Row]) -> Table:
    columns = ("compiled\nmean", "\npercentiles", "reference\nmean", "\npercentiles")
    table = _table("latency, ms; percentiles: p50 / p99 / p99.9", "Paxos*\nmean", *columns)
    for compiled, reference in _pairs(rows):
        table.add_row(*_what(compiled), f"{compiled['paper_mean_ms']:.1f}", *_times(compiled), *_times(reference))
    return table


def _snapshots(rows: list[Row]) -> Table:
    columns = ("Paxos", "compiled", "95 %", "a whole\none", "slowest\nwindow", "seconds")
    table = _table("throughput with snapshots / without", *columns)
    for row in rows:
        if found := row.get("snapshots"):
            table.add_row(
                *_what(row), f"{row['paper_snapshot_ratio']:.2f}", f"{found['ratio']:.3f}",
                f"{found['low']:.3f} to {found['high']:.3f}", f"{found['whole']['ratio']:.2f}",
                f"{found['whole']['slowest']:.2f}", f"{found['whole']['seconds']:.0f}",
            )  # fmt: skip
    return table


def _times(row: Row) -> tuple[str, str]:
    return f"{row['mean_ms']:.2f}", f"{row['p50_ms']:.2f} / {row['p99_ms']:.2f} / {row['p999_ms']:.2f}"
