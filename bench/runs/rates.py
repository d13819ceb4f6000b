"""Which offered rates a cell keeps. The short windows of a sweep suggest one, and a long window must confirm it."""

import time
from collections.abc import Callable, Sequence
from typing import Any

from ..report import intervals
from ..report.results import Row
from . import turns
from .turns import Measure, Point

KEPT_SHARE = 0.95  # of an offered rate, which the cell must answer
LONG_WINDOWS = 16  # the long window is so many times as long as the others, ...
LONG_S = 10.0  # ... but beyond this, only twice as long
SAMPLES_MIN = 100 * intervals.BEYOND_MIN  # for a p99


def long_s(seconds: float) -> float:
    """Return the length of the long window, after windows of that length."""
    return min(LONG_WINDOWS * seconds, max(LONG_S, 2 * seconds))


def is_in_time(row: Row, p99_ms: float) -> bool:
    """Return whether 99 % of the requests were answered within that time from when they were due."""
    return row["p99_ms"] <= p99_ms and "p99_ms" not in row.get("bounds", ()) and not row.get("repeats")


class Confirmations:
    """The long windows of a sweep."""

    def __init__(self, p99_ms: float) -> None:
        self._p99_ms = p99_ms
        self._found: dict[tuple[str, float], Row] = {}  # by policy and rate

    def take(
        self, measure: Measure, points: Sequence[Point], seconds: float, deadline: float, step: Callable[[str], None]
    ) -> None:
        """For each policy, try the rates that were answered in time from the highest down, until one is confirmed.

        After the deadline, a policy that has had a window gets one more, at its lowest rate.
        """
        waiting: dict[str, list[Point]] = {}
        for point in sorted(points, key=lambda point: point.load.rate):
            if is_in_time(point.row(), self._p99_ms):
                waiting.setdefault(point.setting.fsync, []).append(point)
        while any(waiting.values()):
            for policy, mine in waiting.items():
                if time.monotonic() > deadline and any(tried == policy for tried, _ in self._found):
                    del mine[1:]
                if mine:
                    step(f"confirming {mine[-1].load.rate:,.0f}/s under {policy}")
                    if self._is_confirmed(measure, mine.pop(), seconds):
                        mine.clear()

    def _is_confirmed(self, measure: Measure, point: Point, seconds: float) -> bool:
        short, rate = point.row(), point.load.rate
        seconds = long_s(turns.window_s(point.setting, seconds))
        seconds = max(seconds, min(LONG_S, (SAMPLES_MIN - short["samples"]) / rate))
        figures, measured = measure(point, seconds)
        found = {**figures, "seconds": seconds, "bounds": measured.bounds()}
        # A lax p99 would let a queue grow unseen. The spread of the latencies may stretch the replies, but no more.
        has_no_backlog = found["rps"] >= KEPT_SHARE * rate * seconds / (seconds + short["p99_ms"] / 1000)
        is_kept = has_no_backlog and is_in_time(found, self._p99_ms)
        self._found[point.setting.fsync, rate] = found | {"is_kept": is_kept}
        return is_kept

    def judged(self, point: Point) -> Row:
        """Return the row of a point with its long window, and `is_kept`, which is None if that is unknown."""
        row, long = point.row(), self._found.get((point.setting.fsync, point.load.rate))
        is_kept = long["is_kept"] if long else None if is_in_time(row, self._p99_ms) else False
        if is_kept and long and not intervals.has_samples(99, row["samples"] + long["samples"]):
            is_kept = None
        return row | {"is_kept": is_kept} | ({"long_window": long} if long else {})


def highest(rows: Sequence[Row]) -> dict[str, float]:
    """Return for each policy the highest rate that was confirmed; 0 if none was."""
    found: dict[str, Any] = dict.fromkeys((row["fsync"] for row in rows), 0.0)
    for row in rows:
        if row["is_kept"]:
            found[row["fsync"]] = max(found[row["fsync"]], row["rate"])
    return found
