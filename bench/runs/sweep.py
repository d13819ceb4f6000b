"""`python -m bench sweep`: batch limits, fsync policy and I/O threads of a cell, under many loads.

One cell serves throughout, and its settings change: first in closed loops, and then at rates that are offered.
"""

import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf
from statistics import median
from typing import Any

from rich.console import Console

from ..load import driver, pauses
from ..load.measuring import Steps
from ..load.redis_benchmark import Shape
from ..report import advice, choice, intervals, results, sweep_text
from ..systems import distance
from ..systems.contestants import CORES, REPLICAS
from ..systems.guest import RunningCell, Visit
from ..systems.policies import MARKED
from . import leases, rates, turns
from .grid import BASE, DEFAULT, Grid, Load, Setting
from .turns import Point, Table
from .windows import WARM_UP_S, Deployment, TunedCell, Windows, setting_of, values_of

QUICK_S = 150.0  # a quick sweep begins no round that would end later
POLICIES = ("always", "interval:100", "never")
QUICK = Grid((), (), POLICIES, (100,), (Shape(1, 1), Shape(50, 1), Shape(50, 16), Shape(64, 32)), ladders=1)
FULL = Grid(
    (), (), POLICIES, (100, 4096), (Shape(1, 1), Shape(10, 1), *QUICK.shapes[1:]), tuple(CORES), ladders=4
)  # fmt: skip
P99_MS = 10.0
RATE_SHARES = (0.05, 0.15, 0.3, 0.5, 0.7, 0.9)  # of the highest rate in a closed loop
RATE_ROUNDS = 3
OF_BATCHES = "Each p99 here is that of batches, which flatters small ones: judge the tail by your program's figures."
BINDING = 2  # a limit of more than so many times the usual batch cuts none
WINDOWS_OF_POINT = 6  # for which the time of a quick sweep must suffice, if its windows are extended

show, tables = sweep_text.show, sweep_text.tables  # `parts_of` looks for the tables here


@dataclass(frozen=True)
class Offers:
    """The second part of a sweep: latency against the offered rate, for each policy under the heaviest load."""

    rates: Sequence[float] = ()  # none: RATE_SHARES
    p99_ms: float = P99_MS  # the result has the highest rate that keeps this, or whether the workload's rate does


@dataclass
class _Sweep:
    """The measurements so far."""

    grid: Grid
    rounds: int
    seconds: float
    offers: Offers | None
    described: dict[str, Any]  # the settings of the result
    where: str = ""  # the arguments that name a running cell
    core_s: float = 0.0  # that each core is planned to take
    tables: list[Table] = field(default_factory=list)
    offered: list[Table] = field(default_factory=list)
    aimed: list[Point] = field(default_factory=list)  # for a workload with a rate: the advised point of each policy
    more: dict[str, Any] = field(default_factory=dict)  # further keys of the result
    has_reads: bool = False
    confirmations: rates.Confirmations = field(init=False)

    def __post_init__(self) -> None:
        self.confirmations = rates.Confirmations(self.offers.p99_ms if self.offers else P99_MS)

    @property
    def default(self) -> choice.Limits:
        return tuple(self.grid.base.limits().values())

    def measure(
        self, cell: Windows, core: str, deadline: float, step: Steps, leased: Callable[[], Windows] | None = None
    ) -> None:
        """Measure all points of one core, and if it is the first one, the offered rates.

        `leased` starts a like cell with leases, which are priced if the load has reads.
        """
        cell.say, cell.slow_ms = step.rename, self.offers.p99_ms if self.offers else 0.0
        if self.grid.workload and self.grid.workload.real and not self.tables:
            step("comparing the replay with its traffic")
            self.more["likeness"] = cell.likeness(self.grid.loads()[0])
        tables = [self._table(cell, core, load, step) for load in self.grid.loads()]
        points = sum(len(table.due()) for table in tables)
        for table in tables:
            table.least_s = min(table.least_s, (deadline - time.monotonic()) / points / WINDOWS_OF_POINT)
        has_aim = self.offers is not None and not self.tables
        has_offers = has_aim and not tables[0].points[0].load.rate
        self.tables += tables
        seconds = max(self.seconds, *(table.least_s for table in tables))
        policies = {point.setting.fsync: turns.window_s(point.setting, seconds) for point in tables[0].points}
        offers_s = sum(one + 4 * WARM_UP_S for one in policies.values())
        offers_s *= has_offers * len(RATE_SHARES) * min(self.rounds, RATE_ROUNDS)
        long_s = has_aim * sum(2 * rates.long_s(one) for one in policies.values())
        leases_s = leases.total_s(seconds) if leased and self.has_reads else 0.0
        deadline, after_s = deadline - leases_s, max(0.0, step.later_s - self.core_s)  # for further cores
        step.later_s = after_s + offers_s + long_s / 2 + leases_s  # most long windows need no second try
        turns.take_turns(cell.take, tables, self.rounds, self.seconds, deadline - offers_s - long_s, step)
        seconds = max(self.seconds, *(table.least_s for table in tables))
        step.later_s -= offers_s
        heaviest = [max(tables, key=lambda table: table.points[0].load.bytes_under_way)]
        if has_offers:
            self.offered.append(self._offers(tables))
            turns.take_turns(cell.take, self.offered, min(self.rounds, RATE_ROUNDS), seconds, deadline - long_s, step)
        elif has_aim:
            self.aimed = self._advised(heaviest, tables)
        step.later_s = after_s + leases_s
        if has_aim:
            step.expect(len(policies), rates.long_s(seconds))
            judged = self.offered[0].finished() if has_offers else self.aimed
            self.confirmations.take(cell.take, judged, seconds, deadline, step)
        self.more["pauses"] = pauses.together([self.more.get("pauses", {}), cell.pauses])
        if leased and leases_s:
            step.rename("starting a cell with leases")
            cells, step.later_s = {"quorum": cell, "lease": leased()}, after_s
            like = min(self._advised(heaviest, tables) or heaviest[0].points, key=_risk)
            self.more["leases"] = leases.compare(cells, like, min(self.rounds, leases.ROUNDS), seconds, step)

    def _table(self, cell: Windows, core: str, load: Load, step: Steps) -> Table:
        # A first window warms the cell up, and shows the latency, and which limits of the ladder can cut a batch.
        settings = [setting for setting in self.grid.settings(load) if setting.core == core]
        step(f"warming up: {load}")
        first = cell.take(Point(settings[0], load), self.seconds)[0]
        self.has_reads |= not load.program and leases.has_reads(first)
        usual = first["batch_operations"]
        asked = (self.grid.base.batch_requests, *self.grid.batch_requests)
        settings = [one for one in settings if one.batch_requests in asked or one.batch_requests < BINDING * usual - 1]
        table = Table([Point(setting, load) for setting in settings], self.default)
        table.least_s = turns.least_s(first, load)
        return table

    def _advised(self, among: Sequence[Table], tables: Sequence[Table]) -> list[Point]:
        # Returns the points that have the limits which all tables advise.
        chosen = advice.advise([point.row() for table in tables for point in table.finished()], self.default)
        limits = {name: chosen[name] for name in BASE.limits()}
        points = (point for table in among for point in table.finished())
        return [point for point in points if point.setting.limits() == limits and not point.setting.copy]

    def _offers(self, tables: Sequence[Table]) -> Table:
        assert self.offers is not None
        peaks: dict[Setting, tuple[float, Load]] = {}
        for point in self._advised(tables, tables):
            found = median(run["rps"] for run in point.runs), point.load
            peaks[point.setting] = max(peaks.get(point.setting, found), found, key=lambda pair: pair[0])
        load = next(iter(peaks.values()))[1]  # one load for all policies, so that their curves can be compared
        points = [
            Point(setting, replace(load, rate=rate))
            for setting, (peak, _) in peaks.items()
            for rate in self.offers.rates or dict.fromkeys(float(f"{share * peak:.2g}") for share in RATE_SHARES)
        ]
        return Table(points, self.default, has_control=False)

    def result(self, facts: results.Facts) -> dict[str, Any]:
        """Return the result; an empty one if nothing has been measured."""
        points = [point for table in self.tables for point in table.finished()]
        if not any(point.setting.batch_requests == self.grid.base.batch_requests for point in points):
            return {}
        comparisons = turns.comparisons_of(self.tables)
        controls = [entry for table in self.tables if (entry := table.control_entry(comparisons))]
        rate_rows = [self.confirmations.judged(point) for table in self.offered for point in table.finished()]
        delay_ms, fsync = self.described["delay_ms"], self.grid.base.fsync
        found = _result(facts, points, self.seconds, delay_ms, self.default, self.where, fsync)
        found["settings"] |= self.described
        found |= {"controls": controls, "rate_rows": rate_rows, "has_reads": self.has_reads, **self.more}
        if self.offers is not None and (rate_rows or self.aimed):
            found["settings"]["p99_ms"] = self.offers.p99_ms
            found["advice"] |= {"highest_rates": rates.highest(rate_rows)} if rate_rows else {}
            found["advice"] |= {"aim": [*map(self.confirmations.judged, self.aimed)]} if self.aimed else {}
        return found


def _risk(point: Point) -> tuple[bool, float]:
    return point.setting.fsync == MARKED, advice.unsynced_ms(point.setting.fsync)


def run(
    grid: Grid,
    rounds: int,
    seconds: float,
    console: Console,
    deployed: Deployment,
    limit_s: float = inf,
    offers: Offers | None = None,
) -> dict[str, Any]:
    """Measure each point for `seconds` in each round; make fewer rounds if they would take more than `limit_s`.

    `versus` of a row compares it with its baseline, and `advice` of the result says which setting to choose. Raises
    ConfigError, LoadError, and AssertionError if a cell does not start; `results.kept` then has the finished rows.
    """
    began, cores = time.monotonic(), list(dict.fromkeys(grid.cores))
    _check(grid)
    sweep = _Sweep(grid, rounds, seconds, offers, {**vars(deployed)})
    sweep.core_s = _planned_s(grid, rounds, seconds, limit_s) / len(cores)
    with results.workspace() as (directory, facts), results.keeping(lambda: sweep.result(facts)):
        for done, core in enumerate(cores, 1):
            with ExitStack() as stack, Steps(0, console) as step:
                step.later_s = sweep.core_s * (len(cores) - done + 1)
                step(f"{core} core: starting")
                new_cell = partial(TunedCell, stack, setting=replace(grid.base, core=core), deployed=deployed)
                leased = partial(new_cell, directory / core / "leased", reads="lease") if done == 1 else None
                cell = new_cell(directory / core / "swept")
                sweep.measure(cell, core, began + limit_s * done / len(cores), step, leased)
            shutil.rmtree(directory / core)
    return sweep.result(facts)


def visit_cell(
    visit: Visit, grid: Grid, rounds: int, seconds: float, console: Console, limit_s: float, offers: Offers | None
) -> dict[str, Any]:
    """Do the same as `run` in a running cell, whose settings are the baseline.

    Without `grid.fsync`, the policies are the cell's, and those of POLICIES that may be tried.
    """
    began = time.monotonic()
    with results.workspace() as (_, facts), ExitStack() as stack:
        running = RunningCell(stack, visit, lambda line: console.print(line, markup=False, soft_wrap=True))
        info = running.first_info
        own = replace(setting_of(running.settings), core=running.core())
        others = [policy for policy in POLICIES if running.may_relax() or not running.is_relaxed(policy)]
        if grid.workload and not grid.workload.may_write:  # no policy can make a difference
            others = []
        grid = replace(grid, base=own, cores=(own.core,), fsync=grid.fsync or list(dict.fromkeys([own.fsync, *others])))
        _check(grid)
        workload = grid.loads()[0].as_workload()
        unconfined = ["the program"] if grid.program else workload.unconfined()
        changes_settings = any(values_of(one) != values_of(own) for one in grid.settings())
        running.begin(changes_settings, grid.fsync, unconfined, workload.inflating(), has_prefix=not grid.program)
        described = {
            "delay_ms": 0.0,
            "replicas": info["members"],
            "cell": str(info["cell"]),
            "reads": str(info["reads"]),
            "where": f"the running cell {info['cell']} at {running.address}; the machine below is that of the load",
        }
        where = visit.arguments + " --one-cell" * ("cluster_id" in info)  # only this cell was measured
        sweep = _Sweep(grid, rounds, seconds, offers, described, where, _planned_s(grid, rounds, seconds, limit_s))
        with results.keeping(lambda: sweep.result(facts)), Steps(0, console) as step:
            step.later_s = sweep.core_s
            sweep.measure(Windows(stack, running, own, running.prefix), own.core, began + limit_s, step)
    return sweep.result(facts)


def _planned_s(grid: Grid, rounds: int, seconds: float, limit_s: float) -> float:
    return min(limit_s, rounds * seconds * sum(len(grid.settings(load)) for load in grid.loads()))


def _check(grid: Grid) -> None:
    for setting in grid.settings():
        setting.check()
    for load in [] if grid.program else grid.loads():
        driver.check(load.as_workload())


def _result(
    facts: results.Facts,
    points: Sequence[Point],
    seconds: float,
    delay_ms: float,
    default: choice.Limits = (DEFAULT.batch_bytes, DEFAULT.window),
    where: str = "",
    fsync: str = BASE.fsync,
) -> dict[str, Any]:
    # `rows` has one row for each batch_bytes, window and policy, as programs expect. Other limits have their own key.
    every, default, load = [point.row() for point in points], choice.all_limits(default), points[0].load
    rows = [row for row in every if row["batch_requests"] == default[2]]
    for one in choice.compare(every, default):
        one.row["versus"] = one.entry()
    described = {
        "replicas": REPLICAS,
        "core": " and ".join(dict.fromkeys(row["core"] for row in every)),
        "keys": load.as_workload().keys,
        "rounds": max(len(point.runs) for point in points),
        "seconds": seconds,
        "delay_ms": delay_ms,
        "default_batch_bytes": default[0],
        "default_window": default[1],
        "risk": intervals.RISK,
        "where": "all processes and the load share this machine; the settings of one cell take turns",
        "overlap": load.overlaps,
        **({"program": load.program} if load.program else {}),
        **({"workload": load.workload.name} if load.workload and load.workload.name else {}),
    }
    result = results.result("sweep", facts, described, rows, advice=advice.advise(every, default, where, fsync))
    if load.program:
        result["advice"]["sentences"].append(OF_BATCHES)
    result["choice"] = [each.entry() for each in choice.choose(rows, default)]
    result["batch_rows"] = [row for row in every if row["batch_requests"] != default[2]]
    if delay_ms:
        judged = Load(load.value_bytes, distance.SHAPE)
        p50 = {str(point.setting): point.row()["p50_ms"] for point in points if point.load == judged}
        result["distance"] = distance.judge(facts, delay_ms, p50)
    return result
