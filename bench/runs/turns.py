"""The turns of a sweep: each setting of a load is measured once in a round, beside a control.

The machine drifts within seconds, so the windows of a round are short and in a random order, and ratios are taken
within a round. The control repeats the first setting. It is in no ratio, so it shows the noise without bias.
No round is left out for being slow: the cell itself may have caused that.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from random import Random
from statistics import fmean, median
from typing import Any

from ..load import generator, pauses
from ..load.generator import Measured
from ..load.measuring import Steps
from ..report import choice, intervals
from ..report.results import Row
from ..systems.policies import fsync_of
from .grid import Load, Setting, row_name

ROUNDS_MIN = 2  # whatever the time
SYNCS_MIN = 2  # intervals of a policy that a window spans
LATENCIES_MIN = 10  # usual latencies of its load that a window spans
WRITES_MIN = 5  # round trips that may write, in a window at a rate
WINDOW_MAX_S = 10.0  # to which a window is extended for these
SLOW = 0.7  # a round in which the control has less than this share of its median rate is called slow
JUDGED_ROUNDS_MIN = 4  # for that median
CLEARLY_WORSE = 0.8  # a setting whose ratio is surely below this needs no further rounds
COUNTED = ("batch_operations", "syncs_per_s")
PERCENTS = generator.PERCENTS


@dataclass
class Point:
    """The rounds of one load at one setting."""

    setting: Setting
    load: Load
    runs: list[dict[str, float]] = field(default_factory=list)
    histograms: list[Measured] = field(default_factory=list)  # one for each run, or none

    def row(self) -> Row:
        """Return all coordinates, and each figure with the 95 % interval of its rounds.

        A figure is that of all requests together; without histograms, it is the geometric mean of the rounds.
        """
        load = self.load
        row = {**vars(self.setting), "value_bytes": load.value_bytes, **vars(load.shape)}
        row |= {"name": row_name(self.setting, load), "load_bytes": load.bytes_under_way}
        row |= {"load": str(load)} if load.workload or load.program else {}
        row |= {"rate": load.rate, "mean_depth": load.as_workload().mean_depth} if load.rate else {}
        row |= {key: fmean(run[key] for run in self.runs) for key in COUNTED if key in self.runs[0]}
        for key in ("rps", "mean_ms", *PERCENTS):
            rounds = [run[key] for run in self.runs]
            found = intervals.mean(rounds)
            row |= {key: found.value, f"{key}_low": found.low, f"{key}_high": found.high, f"{key}_of_rounds": rounds}
        if self.histograms:
            row |= self._together()
            for key in ("rps", "mean_ms", *PERCENTS):
                if row[f"{key}_low"] is not None:
                    row[f"{key}_low"] = min(row[f"{key}_low"], row[key])
                    row[f"{key}_high"] = max(row[f"{key}_high"], row[key])
        return row

    def _together(self) -> Row:
        together = generator.joined(self.histograms)
        rps = fmean([run["rps"] for run in self.runs], [one.elapsed_s for one in self.histograms])
        repeats = sum(run.get("repeats", 0) for run in self.runs)
        more: Row = {"rps": rps, "mean_ms": together.mean_ms, "bounds": together.bounds(), "repeats": repeats}
        for name, kinds in self.load.round_trips().items():
            more[name] = {key: together.of_kinds(kinds).figures()[key] for key in ("p50_ms", "p99_ms", "samples")}
        if {"reading", "writing"} <= more.keys():  # the median of all may be a read's, which no setting changes
            whole, kinds = more["writing"]["p50_ms"] or together.percentile_ms(50), self.load.round_trips()["writing"]
            rounds = [one.of_kinds(kinds).percentile_ms(50) or whole for one in self.histograms]
            more |= {"write_p50_ms": whole, "write_p50_ms_of_rounds": rounds}
        return {**together.figures(), **more, **pauses.together(self.runs)}

    def of_rounds(self, rounds: Sequence[int]) -> Point:
        """Return the point with only those of these rounds that it has."""
        mine = [at for at in rounds if at < len(self.runs)]
        histograms = [self.histograms[at] for at in mine] if self.histograms else []
        return replace(self, runs=[self.runs[at] for at in mine], histograms=histograms)


Measure = Callable[[Point, float], tuple[dict[str, float], Measured]]


class Table:
    """The points of one load."""

    def __init__(self, points: Sequence[Point], default: choice.Limits, has_control: bool = True) -> None:
        self.points = list(points)
        self.least_s = 0.0  # of a window, for the latency of this load
        self._default = default
        first = self._baseline(points[0].setting.fsync)
        self.control = Point(first.setting, first.load) if has_control and len(points) > 1 else None
        self._retired: list[Point] = []

    def _baseline(self, policy: str) -> Point:
        mine = [point for point in self.points if point.setting.fsync == policy]
        return next((one for one in mine if tuple(one.setting.limits().values()) == self._default), mine[0])

    def due(self) -> list[Point]:
        """Return the points of the next round, the control among them."""
        active = [point for point in self.points if not any(point is other for other in self._retired)]
        return [*active, self.control] if self.control else active

    def retire(self, comparisons: int) -> None:
        """Stop measuring the settings that are clearly slower than their baseline."""
        rates = [[run["rps"] for run in point.runs] for point in self.points]
        places = {id(point): at for at, point in enumerate(self.points)}
        for point in self.due():
            baseline = self._baseline(point.setting.fsync)
            if point is not self.control and point is not baseline:
                ratio = intervals.ratio(rates, places[id(point)], places[id(baseline)], comparisons)
                if ratio.high is not None and ratio.high < CLEARLY_WORSE:
                    self._retired.append(point)

    def _rounds(self) -> int:
        # After Ctrl-C, some points lack the last round.
        return min((len(point.runs) for point in self.due() if point.runs), default=0)

    def slow_rounds(self) -> list[int]:
        """Return the rounds in which the control was slow."""
        rates = [run["rps"] for run in self.control.runs[: self._rounds()]] if self.control else []
        return [at for at, rate in enumerate(rates) if len(rates) >= JUDGED_ROUNDS_MIN and rate < SLOW * median(rates)]

    def finished(self) -> list[Point]:
        """Return the points that have been measured, with the rounds that are complete."""
        return [kept for point in self.points if (kept := point.of_rounds(range(self._rounds()))).runs]

    def control_entry(self, comparisons: int) -> dict[str, Any] | None:
        """Return the control's rate as a multiple of its twin's, and in how many rounds it was slow."""
        if self.control is None or not self.control.runs or not self._baseline(self.control.setting.fsync).runs:
            return None
        twin = self._baseline(self.control.setting.fsync)
        measured = [self.control, twin, *(point for point in self.points if point.runs and point is not twin)]
        ratio = intervals.ratio([[run["rps"] for run in point.runs] for point in measured], 0, 1, comparisons)
        found = {"core": twin.setting.core, "load": str(twin.load), "rps": vars(ratio), "differs": bool(ratio.sign)}
        return found | {"rounds": self._rounds(), "slow_rounds": len(self.slow_rounds())}


def window_s(setting: Setting, seconds: float) -> float:
    """Return how long to measure a setting: a shorter window might miss the syncs of its policy."""
    interval_s = fsync_of(setting.fsync).interval_ms / 1000
    return max(seconds, min(SYNCS_MIN * interval_s, WINDOW_MAX_S))


def least_s(figures: dict[str, float], load: Load | None = None) -> float:
    """Return how long a window must be for these latencies, and for some writes of a load at a rate."""
    usual_ms = min(figures["p50_ms"], figures.get("served_p99_ms", inf))  # a queue in the generator would only grow
    writes = load.rate * load.as_workload().round_trips()[1] if load and load.rate else 0
    return min(max(LATENCIES_MIN * usual_ms / 1000, WRITES_MIN / writes if writes else 0), WINDOW_MAX_S)


def comparisons_of(tables: Sequence[Table]) -> int:
    """Return how many intervals share the risk: one for the rate and one for the p99 of each point."""
    return 2 * max(1, sum(len(table.points) - 1 for table in tables))


def take_turns(
    measure: Measure, tables: Sequence[Table], rounds: int, seconds: float, deadline: float, step: Steps
) -> None:
    """Measure the points of each load once in each round, until another round would end after the deadline."""
    random = Random()
    planned = [window_s(point.setting, max(seconds, table.least_s)) for table in tables for point in table.due()]
    step.expect(_rounds_left(rounds, 0, deadline, sum(planned)) * len(planned), fmean(planned))
    for done in range(1, rounds + 1):
        took_s: dict[int, float] = {}
        for table in tables:
            # The points of a policy stay together, since each change of it costs a warm-up.
            turns = {point.setting.fsync: random.random() for point in table.points}
            for point in sorted(table.due(), key=lambda point: (turns[point.setting.fsync], random.random())):
                rate = f" at {point.load.rate:,.0f}/s" if point.load.rate else ""
                step(f"round {done}: {row_name(point.setting, point.load)}{rate}")
                began = time.monotonic()
                figures, histogram = measure(point, window_s(point.setting, max(seconds, table.least_s)))
                point.histograms.append(histogram)
                point.runs.append(figures)
                if table.least_s:  # the latency of a cold cell, or of a stall, would make all windows long
                    table.least_s = min(table.least_s, least_s(figures, point.load))
                took_s[id(point)] = time.monotonic() - began
            if table.control:
                table.retire(comparisons_of(tables))
        due = [point for table in tables for point in table.due()]
        round_s = sum(took_s[id(point)] for point in due)
        if (left := _rounds_left(rounds, done, deadline, round_s)) <= 0:
            break
        step.expect(left * len(due), round_s / len(due))


def _rounds_left(rounds: int, done: int, deadline: float, round_s: float) -> int:
    return int(min(rounds - done, max(ROUNDS_MIN - done, (deadline - time.monotonic()) / round_s)))
