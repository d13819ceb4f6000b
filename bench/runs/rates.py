"""Which offered rates a cell keeps. The short windows of a sweep suggest one, and a long window must confirm it."""

import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from ..report import intervals
from ..report.aims import SHORTFALL
from ..report.results import Row
from . import turns
from .turns import Measure, Point

KEPT_SHARE = 0.95  # of an offered rate, which the cell must answer
LONG_WINDOWS = 16  # the long window is so many times as long as the others, ...
LONG_S = 10.0  # ... but beyond this, only twice as long
SAMPLES_MIN = 100 * intervals.BEYOND_MIN  # for a p99
SPINNING_RATE = 40_000  # of pipelines; above it, the generator takes a whole processor even if it has little to do


def long_s(seconds: float) -> float:
    """Return the length of the long window, after windows of that length."""
    return min(LONG_WINDOWS * seconds, max(LONG_S, 2 * seconds))


def is_in_time(row: Row, p99_ms: float) -> bool:
    """Return whether 99 % of the requests were answered within that time from when they were due."""
    return row["p99_ms"] <= p99_ms and "p99_ms" not in row.get("bounds", ()) and not row.get("repeats")


def is_of_generator(row: Row, point: Point, p99_ms: float) -> bool:
    """Return whether a miss may be the generator's: it has held the requests back, or had no time to read replies."""
    round_trips = point.load.rate / point.load.as_workload().mean_depth
    is_exhausted = row.get("generator_cpu", 0) > 0.9 and round_trips < SPINNING_RATE
    served_ms = row.get("served_p99_ms", row["p99_ms"])
    is_served = served_ms <= p99_ms and served_ms < row["p99_ms"]
    # A stall holds up only one request of each client. But with any clients, all that are due in it would be late.
    has_stalled = 100 * row["rps"] * (row.get("stall_ms", 0) - p99_ms) / 1000 > row.get("samples", 0)
    return not is_in_time(row, p99_ms) and not row.get("repeats") and (is_exhausted or is_served and not has_stalled)


def _are_clients_too_few(row: Row, point: Point) -> bool:
    real = point.load.workload.real if point.load.workload else None
    return bool(real and real.round_trips) and row["rps"] < SHORTFALL * point.load.rate


class Confirmations:
    """The long windows of a sweep."""

    def __init__(self, p99_ms: float) -> None:
        self._p99_ms = p99_ms
        self._found: dict[tuple[str, float], Row] = {}  # by policy and rate
        self._overlapping: dict[tuple[str, float], Row] = {}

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
        for policy in dict.fromkeys(point.setting.fsync for point in points):
            rows = [(self.judged(point), point) for point in points if point.setting.fsync == policy]
            missed = [pair for pair in rows if pair[0]["rate"] > highest([row for row, _ in rows])[policy]]
            row, point = min(missed, key=lambda pair: pair[0]["rate"], default=({}, points[0]))
            has_time = time.monotonic() < deadline or not self._overlapping
            if row.get("limited_by") == "connections" and has_time:
                step(f"{point.load.rate:,.0f}/s under {policy}, overlapping")
                overlapping = Point(point.setting, replace(point.load, overlap=True))
                self._overlapping[policy, point.load.rate] = self._long_window(measure, overlapping, row, seconds)

    def _is_confirmed(self, measure: Measure, point: Point, seconds: float) -> bool:
        found = self._found[point.setting.fsync, point.load.rate] = self._long_window(
            measure, point, point.row(), seconds
        )
        return bool(found["is_kept"])

    def _long_window(self, measure: Measure, point: Point, short: Row, seconds: float) -> Row:
        rate = point.load.rate
        seconds = long_s(turns.window_s(point.setting, seconds))
        seconds = max(seconds, min(LONG_S, (SAMPLES_MIN - short["samples"] * bool(point.runs)) / rate))
        figures, measured = measure(point, seconds)
        found = {**figures, "seconds": seconds, "bounds": measured.bounds()}
        # A lax p99 would let a queue grow unseen. The spread of the latencies may stretch the replies, but no more.
        has_no_backlog = found["rps"] >= KEPT_SHARE * rate * seconds / (
            seconds + min(short["p99_ms"], self._p99_ms) / 1000
        )
        return found | {"is_kept": has_no_backlog and is_in_time(found, self._p99_ms)}

    def judged(self, point: Point) -> Row:
        """Return the row of a point with its long window, and `is_kept`, which is None if that is unknown.

        It is also unknown if the row is `limited_by` the "generator", or by its "connections". A window in which the
        requests overlap settles the latter: if the cell misses the aim there, too, it would with any clients. So does a
        capture that knows its clients' pipelines, if those can't reach the rate.
        """
        key = point.setting.fsync, point.load.rate
        row, long, overlapping = point.row(), self._found.get(key), self._overlapping.get(key)
        is_kept = long["is_kept"] if long else None if is_in_time(row, self._p99_ms) else False
        if is_kept and long and not intervals.has_samples(99, row["samples"] + long["samples"]):
            is_kept = None
        last = overlapping or long or row
        if is_kept is False and (last.get("is_kept") or self._is_of_generator(last, point)):
            is_free = point.load.overlaps or (overlapping and not overlapping["is_kept"])
            is_kept, row = None, row | {"limited_by": "generator" if is_free else "connections"}
            if not is_free and _are_clients_too_few(long or row, point):
                is_kept = False
        windows = {"long_window": long, "overlapping_window": overlapping}
        return row | {"is_kept": is_kept} | {name: window for name, window in windows.items() if window}

    def _is_of_generator(self, row: Row, point: Point) -> bool:
        # A backlog within a lax p99 is the generator's queue, unless the requests overlap.
        has_queue = is_in_time(row, self._p99_ms) and row.get("served_p99_ms", row["p99_ms"]) < row["p99_ms"] / 2
        return has_queue or is_of_generator(row, point, self._p99_ms)


def highest(rows: Sequence[Row]) -> dict[str, float]:
    """Return for each policy the highest rate that was confirmed; 0 if none was."""
    found: dict[str, Any] = dict.fromkeys((row["fsync"] for row in rows), 0.0)
    for row in rows:
        if row["is_kept"]:
            found[row["fsync"]] = max(found[row["fsync"]], row["rate"])
    return found
