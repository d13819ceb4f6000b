"""A load second by second: its figures, their table and their plot. Percentiles of a whole run hide a pause."""

from collections.abc import Iterator, Sequence
from math import ceil
from typing import Any

import numpy as np

from ..load.generator import COARSE_BITS, Measured
from .figures import Axis, Lines, Series
from .latencies import latency_text, shown
from .results import Row
from .tables import Table

STEPS_MAX = 600  # a longer run has longer steps
PRINTED_MAX = 15  # steps; of a longer run, a terminal gets the worst ones


def step_s(seconds: float) -> int:
    """Return the length of the steps of a run."""
    return ceil(seconds / STEPS_MAX)


def rows_of(measured: Measured, seconds: float) -> list[Row]:
    """Return a row for each step. Good replies count when they came, and failures when their requests began."""
    if measured.timeline is None:
        return []
    edges_ms, step, rows = measured.lowest_ns[:: 1 << COARSE_BITS] / 1e6, step_s(seconds), []
    steps = measured.timeline[:-1]
    last = min(len(steps), max(1, round(seconds / step))) - 1  # a shorter rest has too few replies for a rate
    for at, counts in enumerate([*steps[:last], steps[last:].sum(axis=0)]):
        below = np.cumsum(counts[:-1])
        good, length_s = int(below[-1]), step if at < last else seconds - at * step
        row: Row = {"second": at * step, "rps": good / length_s, "samples": good, "failed": int(counts[-1])}
        for key, share in ("p99_ms", 0.99), ("max_ms", 1):
            bucket = int(np.searchsorted(below, ceil(share * good)))
            row[key] = min(float(edges_ms[bucket : bucket + 2].mean()), max(measured.max_ns) / 1e6) if good else None
        rows.append(row)
    return rows


def tables(result: dict[str, Any]) -> Iterator[Table]:
    """Yield the steps; if there are many, the worst ones, and all of them for the report."""
    if len(rows := result.get("timeline", ())) > PRINTED_MAX:
        slowest = sorted(rows, key=lambda row: row["rps"])[:3] + sorted(rows, key=lambda row: -(row["max_ms"] or 0))[:3]
        yield _table("The slowest seconds", [row for row in rows if row in slowest], False)
    if len(rows) > 1:
        yield _table("Each second", rows, len(rows) > PRINTED_MAX)


def _table(title: str, rows: Sequence[Row], is_folded: bool) -> Table:
    table = Table(title, ["from second", "good replies/s", "p99 ms", "max ms", "failed"], folded=is_folded)
    for row in rows:
        times = (latency_text(row, key, ".3f") for key in ("p99_ms", "max_ms"))
        table.add_row(str(row["second"]), f"{row['rps']:,.0f}", *times, f"{row['failed']:,}")
    return table


def figures(runs: Sequence[dict[str, Any]]) -> list[list[Lines]]:
    """Return the rate and the latencies of the newest run over time."""
    if len(rows := runs[-1].get("timeline", ())) < 2:
        return []
    x, axis = [row["second"] for row in rows], Axis("second")
    rates = [Series("good replies", x, [row["rps"] for row in rows], look=(2, 0))]
    times = {name: [shown(row, key) for row in rows] for name, key in (("p99", "p99_ms"), ("longest", "max_ms"))}
    latencies = [Series(name, x, values) for name, values in times.items() if any(values)]
    return [
        [
            Lines("load-rps", "Rate in each second", rates, axis, Axis("requests/s", from_zero=True)),
            Lines("load-latency", "Latency in each second", latencies, axis, Axis("ms", log=True)),
        ]
    ]
