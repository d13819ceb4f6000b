"""`python -m bench table1`: the paper's table 1 on both cores, compared with its figures of 2006."""

import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from math import inf
from pathlib import Path
from statistics import fmean, median
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import Cell

from ..load.generator import PERCENTS, Load
from ..load.measuring import Steps, medians
from ..load.redis_benchmark import Shape
from ..report import paper, results
from ..report.intervals import deviation_text
from ..report.latencies import latency_text, shown
from ..report.results import Row
from ..report.tables import Parts, Printer, Table, rounds_text
from ..systems import distance, patient
from ..systems.contestants import CORES, SHIPPED
from ..systems.snapshots import ONLY_ASKED, is_busy, settle, taken_by_all, under_way, whole
from .against import HOW, interval

FILE_BYTES = 1024  # of a value in the database that exists before the run
DATABASE_PREFIX = "old:"  # so that the writes of the run do not change its size
PART_BYTES = 4 << 20  # of that database, written to each core in turn
FILL_SHARE = 0.4  # of `limit_s`, after which a database stays as it is: on a busy machine, filling takes minutes
# As in the paper, nearly every write creates a key. Large values reuse keys, which bounds the memory of a cell.
KEYS_MAX = 10_000_000
KEYS_BYTES = 64 << 20
SNAPSHOTS = 9  # begun in each round, for two pairs of windows with and without each
SHORT = 16  # parts of a window: the load goes on in such parts until a cancelled snapshot is gone
SNAPSHOT_TARGET = 0.95  # least throughput with snapshots, relative to that without
WHOLE = ("ratio", "slowest", "seconds", "bytes", "longest_step_ms")
QUICK_S = 90.0
QUICK_FILE_BYTES = 64 << 10  # the reference core fills its database several times faster with these
WINDOW_MIN_S = 0.2
WARM_UP = 0.2  # part of a window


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
    whole: bool = True  # also measure a whole snapshot, which takes a minute; else its figures are None
    limit_s: float = inf  # windows are shortened, down to WINDOW_MIN_S, and then rounds are left out, to keep this
    file_bytes: int = FILE_BYTES
    delay_ms: float = 0.0

    def has_snapshots(self, line: paper.Line) -> bool:
        """Return whether that line is measured with snapshots, too."""
        return self.snapshots and line.snapshot_ratio is not None

    def parts(self) -> list[int]:
        """Return the number of values in each part of the database."""
        starts = range(0, self.database_bytes, PART_BYTES)
        return [min(PART_BYTES, self.database_bytes - start) // self.file_bytes for start in starts]

    def windows(self, lines: Sequence[paper.Line]) -> int:
        """Return the number of windows for these lines, with one size of cell."""
        return self.rounds * sum(len(CORES) + 4 * self.begun * self.has_snapshots(line) for line in lines)


Figures = dict[str, float]
Runs = dict[paper.Line, dict[str, list[Figures]]]  # by line and core


def run(settings: Settings, console: Console) -> dict[str, Any]:
    """Measure, with progress on `console`: a row for each line of the paper's table, size of cell and core.

    Raises LoadError, and AssertionError when a cell does not start; `results.kept` then has the finished rows.
    """
    deadline, sizes = time.monotonic(), len(settings.replicas)
    wholes = settings.whole * sum(map(settings.has_snapshots, settings.lines))
    rows: list[Row] = []
    with (
        results.keeping(lambda: _result(facts, settings, rows) if rows else None),
        results.workspace() as (directory, facts),
        Steps(sizes * (1 + len(settings.parts()) + settings.windows(settings.lines) + wholes), console) as step,
    ):
        for replicas in settings.replicas:
            deadline += settings.limit_s * replicas / sum(settings.replicas)
            _measure_cells(directory / "cells", replicas, settings, deadline, rows, step)
            shutil.rmtree(directory / "cells")
    return _result(facts, settings, rows)


def _result(facts: results.Facts, settings: Settings, rows: list[Row]) -> dict[str, Any]:
    pairs = min((len(row["snapshots"]["rps_with"]) for row in rows if "snapshots" in row), default=0)
    described = {
        "replicas": list(settings.replicas),
        "fsync": "always",
        "database_bytes": min(row["database_bytes"] for row in rows),
        "database_value_bytes": settings.file_bytes,
        "rounds": min(len(row["rps_of_rounds"]) for row in rows),
        "seconds": round(median(row["seconds"] for row in rows), 2),
        "delay_ms": settings.delay_ms,
        "load": "each worker waits for its answer before it writes again",
        "where": "all processes and the load share this machine; the other core's cell idles meanwhile",
        "latency_of_the_paper": paper.NO_LATENCY,
        "snapshots": f"median over {pairs} pairs of neighbouring windows; "
        "in one of a pair, the compiled master writes the first seconds of a snapshot, "
        "which is then cancelled and removed between two windows; "
        + "a whole one: once, until it is read back and the files that it replaces are gone; " * settings.whole
        + "the other figures are without snapshots",
        "interval": HOW,
        "snapshot_target": SNAPSHOT_TARGET,
    }
    return results.result("table1", facts, described, rows)


def _measure_cells(
    directory: Path, replicas: int, settings: Settings, deadline: float, rows: list[Row], steps: Steps
) -> None:
    """Measure both cores with cells of that size, and add each line to `rows` as soon as it is finished."""

    def step(what: str) -> None:
        steps(f"{replicas} replicas, {what}")

    with ExitStack() as stack:
        new_cell = partial(patient.new_cell, stack, delay_ms=settings.delay_ms, limits=ONLY_ASKED, replicas=replicas)
        cells = {name: new_cell(directory / core, core=core) for name, core in CORES.items()}
        step("starting")
        for cell in cells.values():
            cell.start()
        for cell in cells.values():
            distance.wait_started(cell)
        filled = {"database_bytes": _fill(list(cells.values()), settings, step)}
        # A round has a window of each line, so that a slow minute of the machine spoils only one round of a row.
        runs: Runs = {line: {name: [] for name in cells} for line in settings.lines}
        snapshots: dict[paper.Line, dict[str, Any]] = {}
        earlier, left = len(rows), settings.windows(settings.lines)
        for done in range(settings.rounds):
            if done and time.monotonic() > deadline:  # only a busy machine takes so long
                break
            for line, of_cores in runs.items():
                share_s = (deadline - time.monotonic()) / left / (1 + WARM_UP)
                seconds = min(settings.seconds, max(WINDOW_MIN_S, share_s))
                for name, cell in cells.items():
                    step(f"{line}, {name}")
                    _window(cell, line, WARM_UP * seconds)
                    of_cores[name].append(_window(cell, line, seconds) | {"seconds": seconds})
                left -= len(cells)
                rows[earlier:] = _rows(runs, snapshots, replicas, filled)
                if settings.has_snapshots(line) and line not in snapshots:
                    if settings.whole:
                        # The next file of the log is prepared during the first half of each, which can be much slower
                        # than the second half. Windows that fill one file do not differ by where they begin.
                        rps = of_cores["compiled"][0]["rps"]
                        seconds = min(SHIPPED["segment_bytes"] / line.value_bytes / rps, 2 * seconds)
                    snapshots[line] = _measure_snapshots(cells["compiled"], line, settings, seconds, deadline, step)
                    left -= 4 * settings.begun * settings.rounds
                    rows[earlier:] = _rows(runs, snapshots, replicas, filled)


def _fill(cells: Sequence[Cell], settings: Settings, step: Callable[[str], None]) -> int:
    """Give the cells the same database, as far as there is time, and return its size."""
    size, deadline = 0, time.monotonic() + FILL_SHARE * settings.limit_s
    for part, keys in enumerate(settings.parts()):
        step(f"filling: {size >> 20} MB")
        if not size or time.monotonic() < deadline:
            for cell in cells:
                patient.fill(cell, keys, settings.file_bytes, f"{DATABASE_PREFIX}{part}:")
            size += keys * settings.file_bytes
    for cell in cells:
        cell.wait_equal()
    return size


def _load(line: paper.Line) -> Load:
    keys = min(KEYS_MAX, KEYS_BYTES // line.value_bytes)
    return Load(Shape(line.workers, 1), value_bytes=line.value_bytes, keys=keys)


def _window(cell: Cell, line: paper.Line, seconds: float) -> Figures:
    found = patient.at_master(cell, str(line), lambda port: patient.window(port, _load(line), seconds, str(line)))
    return found.figures() | {"mean_ms": found.mean_ms, "requests": found.answered}


def _rows(runs: Runs, snapshots: dict[paper.Line, Any], replicas: int, shared: Row) -> Iterator[Row]:
    """Yield a row for each core of each line that has been measured."""
    for line, of_cores in runs.items():
        if all(of_cores.values()):
            compiled, reference = (_row(line, replicas, name, found) | shared for name, found in of_cores.items())
            ratio = {"compiled_to_reference": compiled["rps"] / reference["rps"]}
            yield compiled | ratio | ({"snapshots": snapshots[line]} if line in snapshots else {})
            yield reference | ratio


def _measure_snapshots(
    cell: Cell, line: paper.Line, settings: Settings, seconds: float, deadline: float, step: Callable[[str], None]
) -> dict[str, Any]:
    """Return the ratio of throughput with snapshots to that without, its interval, and figures of a whole one."""
    rates: dict[bool, list[float]] = {True: [], False: []}

    def window() -> float:
        return _window(cell, line, seconds)["rps"]

    def measure(taken: bool) -> None:
        step(f"{line}, {'with' if taken else 'without'} snapshots")
        rates[taken].append(window())

    # Throughput drifts within seconds, and it is another one after a pause. So each window with a snapshot has a
    # neighbour without, and the load goes on between them. A snapshot lasts many windows, so it is cancelled.
    for done in range(settings.rounds):
        if done and time.monotonic() > deadline:
            break
        _window(cell, line, WARM_UP * seconds)
        for _ in range(settings.begun):
            measure(False)
            with under_way(cell, cell.master()):  # a write hardly notices a slow follower
                measure(True)
                measure(True)
            while is_busy(cell):
                _window(cell, line, seconds / SHORT)
            measure(False)
        if settings.whole:
            taken_by_all(cell)  # or the logs of so long a run would fill the disk
            settle(cell)
    ratios = [each / other for each, other in zip(rates[True], rates[False], strict=True)]
    ratio, low, high = interval(ratios, [1.0] * len(ratios))
    if settings.whole:
        step(f"{line}, a whole snapshot")
    return {
        "ratio": ratio, "low": low, "high": high, "rps_with": rates[True], "rps_without": rates[False],
        "whole": _measure_whole(cell, window, settings.rounds) if settings.whole else dict.fromkeys(WHOLE),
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
    usual = fmean(without)
    return {
        "ratio": fmean(during) / usual, "slowest": min(during) / usual, "seconds": seconds,
        "bytes": snapshot.result().size, "longest_step_ms": snapshot.result().longest_step_ms,
    }  # fmt: skip


def _row(line: paper.Line, replicas: int, core: str, runs: list[Figures]) -> Row:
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
        "keys": _load(line).keys,
        "requests": round(of["requests"]),
        "rps_of_rounds": [run["rps"] for run in runs],
        "derived": ["paper_mean_ms"],  # the paper prints no latency
        "note": "",
    }


def tables(result: dict[str, Any]) -> Parts:
    """Yield throughput, its ratios and latency, then the conditions of the run."""
    settings, has_snapshots = result["settings"], any("snapshots" in row for row in result["rows"])
    yield from (table(result["rows"]) for table in (_throughput, _ratios, _latency, _snapshots))
    slow = sum(min(row["rps_of_rounds"]) < max(row["rps_of_rounds"]) / 2 for row in result["rows"])
    yield (
        rounds_text(settings) + " \N{PLUS-MINUS SIGN} their standard deviation" * (settings["rounds"] > 1)
        + f"; fsync {settings['fsync']}; {paper.database_text(result)}; {settings['load']}"
    )
    yield settings["where"]
    yield "Paxos, 3DB: the paper's Chubby of about 2006, on five servers. A range: with and without a snapshot"
    yield f"*: {settings['latency_of_the_paper']}"
    if any(shown(row, key) is None for row in result["rows"] for key in PERCENTS):
        yield "- or left out: too few writes for that percentile; use more --seconds"
    if slow:
        yield f"the machine had slow minutes: in {slow} of the rows, a round has under half of the best rate"
    if has_snapshots:
        yield f"with snapshots: {settings['snapshots']}; {settings['interval']}"


def _table(title: str, *columns: str, name: str = "paper") -> Table:
    return Table.headed(title, "workers\nx value", "replicas", *columns, name=name)


def _what(row: Row) -> tuple[str, str]:
    return paper.label(row["workers"], row["value_bytes"]), str(row["replicas"])


def _pairs(rows: list[Row]) -> Iterator[tuple[Row, Row]]:
    """Return pairs of rows that belong together: the compiled core's and the reference's."""
    return zip(rows[::2], rows[1::2], strict=True)


def _throughput(rows: list[Row]) -> Table:
    table = _table("throughput", "unit", "3DB", "Paxos", "compiled", "reference", name="table1")
    for compiled, reference in _pairs(rows):
        low, high = compiled["paper_figure_with_snapshots"], f"{compiled['paper_figure']:g}"
        table.add_row(
            *_what(compiled),
            compiled["unit"],
            f"{compiled['paper_figure_3db']:g}",
            high if low is None else f"{low:g}-{high}",
            *(f"{of['figure']:,.0f} {deviation_text(of['rps_of_rounds']):>4}" for of in (compiled, reference)),
        )
    return table


def _ratios(rows: list[Row]) -> Table:
    table = _table("ratios of throughput", "compiled\n/ Paxos", "reference\n/ Paxos", "compiled\n/ reference")
    for compiled, reference in _pairs(rows):
        each = [f"{row['to_paper']:.1f}" for row in (compiled, reference)]
        table.add_row(*_what(compiled), *each, f"{compiled['compiled_to_reference']:.1f}")
    return table


def _latency(rows: list[Row]) -> Table:
    columns = ("compiled\nmean", "\npercentiles", "reference\nmean", "\npercentiles")
    # A percentile that most rows lack would fill the table with dashes.
    keys = [key for key in PERCENTS if key == "p50_ms" or 2 * sum(bool(shown(row, key)) for row in rows) >= len(rows)]
    names = " / ".join(f"p{PERCENTS[key]:g}" for key in keys)
    table = _table(f"latency, ms; percentiles: {names}", "Paxos*\nmean", *columns)
    for compiled, reference in _pairs(rows):
        times = *_times(compiled, keys), *_times(reference, keys)
        table.add_row(*_what(compiled), f"{compiled['paper_mean_ms']:.1f}", *times)
    return table


def _snapshots(rows: list[Row]) -> Table:
    rows = [row for row in rows if "snapshots" in row]
    has_whole = any(row["snapshots"]["whole"]["ratio"] for row in rows)
    columns = ("Paxos", "compiled", "95 %", *("a whole\none", "slowest\nwindow", "seconds") * has_whole)
    table = _table("throughput with snapshots / without", *columns)
    for row in rows:
        found = row["snapshots"]
        table.add_row(
            *_what(row), f"{row['paper_snapshot_ratio']:.2f}", f"{found['ratio']:.3f}",
            f"{found['low']:.3f} to {found['high']:.3f}",
            *(f"{found['whole'][key]:.{digits}f}" for key, digits in zip(WHOLE, (2, 2, 0), strict=False) if has_whole),
        )  # fmt: skip
    return table


def _times(row: Row, keys: Sequence[str]) -> tuple[str, str]:
    return f"{row['mean_ms']:.2f}", " / ".join(latency_text(row, key, ".2f") for key in keys)


show = Printer(tables)
