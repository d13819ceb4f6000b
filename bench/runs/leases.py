"""What `reads = "lease"` gains for a sweep's load. No trial changes that setting, so two cells take turns."""

from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

from ..load.measuring import Steps
from ..report import intervals
from . import turns
from .turns import Point
from .windows import Windows

ROUNDS = 6
WINDOW_MIN_S = 0.5
START_S = 6.0  # of the second cell, with its data, about
READ_SHARE_MIN = 0.01  # of the requests, from which on leases are priced


def window_s(seconds: float) -> float:
    """Return the length of a window, in a sweep with windows of that length."""
    return max(seconds, WINDOW_MIN_S)


def total_s(seconds: float) -> float:
    """Return about how long all of it takes."""
    return START_S + 2 * (ROUNDS + 1) * window_s(seconds)


def has_reads(figures: Mapping[str, float]) -> bool:
    """Return whether the cell has answered some requests of a window as reads, as it may a script."""
    return figures["reads"] > READ_SHARE_MIN * figures["samples"]


def compare(cells: Mapping[str, Windows], like: Point, rounds: int, seconds: float, step: Steps) -> dict[str, Any]:
    """Measure a point in the cells, which are named by their `reads`. Raises LoadError.

    Returns a row for each, and the `ratio` of the second to the first in the `figure` that decides.
    """
    points = {reads: Point(like.setting, like.load) for reads in cells}
    seconds = turns.window_s(like.setting, window_s(seconds))
    step.expect(len(cells) * (rounds + 1), seconds)
    for done in range(rounds + 1):  # the first round warms the new cell up
        for reads in sorted(cells, reverse=done % 2 == 1):
            step(f'reads = "{reads}"')
            figures, measured = cells[reads].take(points[reads], seconds)
            if done:
                points[reads].runs.append(figures)
                points[reads].histograms.append(measured)
    rows: list[dict[str, Any]] = [point.row() | {"reads": reads} for reads, point in points.items()]
    figure, of_rounds = _deciding(list(points.values()))
    first, second = (row["reading"]["p50_ms"] if figure == "reading" else row[figure] for row in rows)
    return {"rows": rows, "figure": figure, "ratio": asdict(intervals.ratio(of_rounds, 1, 0, 1).at(second / first))}


def _deciding(points: list[Point]) -> tuple[str, list[list[float]]]:
    # At a fixed rate only the latency can differ, and writes would hide that of the reads.
    if kinds := points[0].load.round_trips().get("reading"):
        medians = [[one.of_kinds(kinds).percentile_ms(50) for one in point.histograms] for point in points]
        if rounds := [pair for pair in zip(*medians, strict=True) if all(pair)]:
            return "reading", [list(one) for one in zip(*rounds, strict=True)]
    key = "p50_ms" if points[0].load.rate else "rps"
    return key, [[run[key] for run in point.runs] for point in points]
