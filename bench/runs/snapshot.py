"""`python -m bench snapshot`: the latency of clients while replicas take snapshots, compared with other times."""

import statistics
import tempfile
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import Cell

from ..load import generator, writes
from ..load.generator import Load
from ..load.measuring import Steps, medians, steady
from ..load.noise import pieces
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table
from ..systems.contestants import REPLICAS, SHIPPED, master_port
from ..systems.snapshots import ONLY_ASKED, Snapshots, settle
from .against import RESAMPLES, interval

KEY_BYTES, VALUE_BYTES = 16, 100
WITH, WITHOUT = "with", "without"
PART = 3  # the load is the peak divided by this
PEAK_S, PEAKS = 1.0, 3
RATIO_TARGETS = {100: 1.25, 1000: 1.4}  # of p99, by megabytes
STEP_TARGET_MS = 2.0


def run(
    megabytes: Sequence[int], shapes: Sequence[Shape], pairs: int, seconds: float, console: Console
) -> dict[str, Any]:
    """Measure, with progress on `console`: a row for each size of the store and each load. Raises LoadError."""
    rows: list[Row] = []
    with results.workspace() as (data, facts):
        with Steps(len(megabytes) * (1 + len(shapes) * (1 + 2 * pairs)), console) as step:
            for size in megabytes:
                with tempfile.TemporaryDirectory(dir=data) as directory:
                    rows += _measure_store(Path(directory), size, shapes, pairs, seconds, step)
    settings = {
        "replicas": REPLICAS, "fsync": "always", "key_bytes": KEY_BYTES, "pairs": pairs, "seconds": seconds,
        "load": f"SETs of random keys at a fixed rate, 1/{PART} of the peak; latency counts from when each was due",
        "snapshots": "BGSAVE to the master, then to the others, one after the other during the whole window",
        "ratio": "median over all pairs of p99 with snapshots / p99 without",
        "interval": f"95 %: of the medians of {RESAMPLES:,} samples of as many pairs, drawn with replacement",
        "step_target_ms": STEP_TARGET_MS, "where": "all processes and the load share this machine",
    }  # fmt: skip
    return results.result("snapshot", facts, settings, rows)


def _measure_store(
    directory: Path, megabytes: int, shapes: Sequence[Shape], pairs: int, seconds: float, step: Callable[[str], None]
) -> list[Row]:
    keys = (megabytes << 20) // (KEY_BYTES + VALUE_BYTES)
    with Cell(directory, REPLICAS, limits=SHIPPED | ONLY_ASKED, with_parent=True) as cell:
        step(f"{megabytes} MB: {keys:,} keys are written")
        writes.fill(master_port(cell), keys, VALUE_BYTES)
        return [
            _measure_load(cell, Load(shape, 0.0, VALUE_BYTES, keys), megabytes, pairs, seconds, step)
            for shape in shapes
        ]


def _measure_load(
    cell: Cell, load: Load, megabytes: int, pairs: int, seconds: float, step: Callable[[str], None]
) -> Row:
    name = f"{megabytes} MB, {load.shape}"

    def measure(load: Load, seconds: float) -> dict[str, float]:
        return steady(
            name, partial(master_port, cell),
            lambda port: generator.measure(port, load, seconds).flawless(name).figures(),
        )  # fmt: skip

    step(f"{name}: peak")
    peak = statistics.median(measure(load, PEAK_S)["rps"] for _ in range(PEAKS))
    load = replace(load, rate=peak / PART)
    found: dict[str, list[dict[str, float]]] = {WITH: [], WITHOUT: []}
    snapshots, controls_ms = Snapshots(), list[float]()
    with pieces(controls_ms):  # in all windows, since it takes some of the processor
        for number in range(pairs):
            # With, without, without, with ...: a drift affects both alike.
            for which in (WITH, WITHOUT) if number % 2 == 0 else (WITHOUT, WITH):
                step(f"{name}, pair {number + 1}: {which}")
                settle(cell)
                with snapshots.in_turn(cell) if which == WITH else nullcontext():
                    found[which].append(measure(load, seconds))
    return row(load, megabytes, peak, found, snapshots) | {"longest_control_ms": max(controls_ms)}


def row(
    load: Load, megabytes: int, peak: float, found: dict[str, list[dict[str, float]]], snapshots: Snapshots
) -> Row:
    """Return a line of the result."""
    ratios = [each["p99_ms"] / other["p99_ms"] for each, other in zip(found[WITH], found[WITHOUT], strict=True)]
    ratio, low, high = interval(ratios, [1.0] * len(ratios))
    target = RATIO_TARGETS.get(megabytes)
    return {
        "command": "SET", "clients": load.shape.clients, "depth": load.shape.depth, "value_bytes": load.value_bytes,
        "megabytes": megabytes, "keys": load.keys, "peak_rps": peak, "rate": load.rate,
        "results": {name: medians(windows) for name, windows in found.items()},
        "ratio": ratio, "low": low, "high": high, "ratio_of_pairs": ratios, "target": target,
        "met": None if target is None else ratio <= target, **snapshots.figures(),
    }  # fmt: skip


def tables(result: dict[str, Any]) -> Parts:
    """Yield latencies, their ratio and the snapshots."""
    settings = result["settings"]
    title = f"p99 of SETs in ms, median of {settings['pairs']} pairs of windows of {settings['seconds']:g} s"
    columns = ("SET/s", "with\nsnapshots", "without", "without\n/ with", "95 %", "snapshots", "s each")
    steps = ("share\nof time", "longest\nstep, ms", "at\nmost", "of a\ncontrol")
    table = Table.headed(title, "store, load", *columns, *steps)
    for row in result["rows"]:
        found = row["results"]
        table.add_row(
            f"{row['megabytes']:,} MB, {row['clients']} x {row['depth']}", f"{row['rate']:,.0f}",
            f"{found[WITH]['p99_ms']:.3g}", f"{found[WITHOUT]['p99_ms']:.3g}", f"{1 / row['ratio']:.2f}",
            f"{1 / row['high']:.2f} to {1 / row['low']:.2f}", f"{row['snapshots']}", _figure(row, "snapshot_seconds"),
            f"{row['snapshot_share']:.0%}", _figure(row, "median_longest_step_ms"),
            _figure(row, "longest_step_ms"), _figure(row, "longest_control_ms"),
        )  # fmt: skip
    yield table
    given_up = sum(row["snapshots_given_up"] for row in result["rows"])
    yield f"{settings['load']}; {settings['snapshots']}"
    yield f"without / with: the median of the pairs' ratios; {settings['interval']}"
    yield (
        "longest step: CPU time for which a snapshot blocked a loop; "
        "median: of the longest step of each snapshot; control: the longest of many equal pieces of work in another "
        "process, which take as long as most steps"
    )
    yield f"{given_up} snapshots were aborted; {settings['where']}"


def _figure(row: Row, key: str) -> str:
    return f"{row[key]:.2f}" if key in row else ""


show = Printer(tables)
