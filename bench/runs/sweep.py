"""`python -m bench sweep`: batch limit, window and fsync policy of a cell, under many loads."""

import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

from rich import box
from rich.console import Console
from rich.table import Table

from fastpaxos_live.server.config import Limits, convert, parse_fsync
from fastpaxos_live.testing import Cell

from ..load import writes
from ..load.measuring import Steps, medians
from ..load.redis_benchmark import KEYS, Shape
from ..report import choice, machine, results
from ..report.results import Row
from ..report.tables import print_notes
from ..systems.contestants import REPLICAS, SHIPPED, master_port


@dataclass(frozen=True)
class Setting:
    """The settings of a cell."""

    batch_bytes: int
    window: int
    fsync: str

    def check(self) -> None:
        """Raise ConfigError, one line, if a setting is invalid."""
        convert({"batch_bytes": self.batch_bytes, "window": self.window}, Limits, "[limits]")
        parse_fsync(self.fsync)


@dataclass(frozen=True)
class Load:
    """The load on a cell."""

    value_bytes: int
    shape: Shape

    def __str__(self) -> str:
        return f"{self.shape} of {self.value_bytes} B"


@dataclass(frozen=True)
class Grid:
    """The points to measure: all values of each coordinate."""

    batch_bytes: Sequence[int]
    window: Sequence[int]
    fsync: Sequence[str]
    value_bytes: Sequence[int]
    shapes: Sequence[Shape]

    def settings(self) -> list[Setting]:
        """Return the settings of the cells, in the order of measurement."""
        return [Setting(*each) for each in product(self.batch_bytes, self.window, self.fsync)]

    def loads(self) -> list[Load]:
        """Return the loads for each of the cells."""
        return [Load(*each) for each in product(self.value_bytes, self.shapes)]


QUICK = Grid(
    (64 << 10, 1 << 20), (1, 4), ("always", "interval:100"), (100, 4096), (Shape(1, 1), Shape(50, 1), Shape(50, 16))
)
FULL = Grid(
    (16 << 10, 64 << 10, 256 << 10, 1 << 20),
    (1, 2, 4, 16),
    ("always", "interval:100", "never"),
    (5, 100, 1024, 8192),
    (Shape(1, 1), Shape(5, 1), Shape(20, 1), Shape(50, 1), Shape(200, 1), Shape(50, 16)),
)


@dataclass
class Point:
    """The rounds of one load at one setting."""

    setting: Setting
    load: Load
    runs: list[dict[str, float]] = field(default_factory=list)

    def row(self) -> Row:
        """Return all coordinates and the medians."""
        return {
            "batch_bytes": self.setting.batch_bytes,
            "window": self.setting.window,
            "fsync": self.setting.fsync,
            "value_bytes": self.load.value_bytes,
            "clients": self.load.shape.clients,
            "depth": self.load.shape.depth,
            **medians(self.runs),
            "rps_of_rounds": [run["rps"] for run in self.runs],
            "p99_ms_of_rounds": [run["p99_ms"] for run in self.runs],
        }


def run(grid: Grid, rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure, with progress on `console`. `choice` of the result says which setting to choose.

    Each round starts fresh cells: idle cells would take part of the machine, and a cell that keeps running would
    have a longer log than at first. Raises ConfigError, LoadError, and AssertionError if a cell does not start.
    """
    settings, loads = grid.settings(), grid.loads()
    for setting in settings:
        setting.check()
    points = [Point(setting, load) for setting in settings for load in loads]
    with results.workspace() as (directory, facts):
        with Steps(rounds * len(points), console) as step:
            for _ in range(rounds):
                for setting in settings:
                    mine = [point for point in points if point.setting == setting]
                    _measure(directory / "cell", setting, mine, seconds, step)
    rows = [point.row() for point in points]
    default = Limits()
    described = {
        "replicas": REPLICAS,
        "core": "compiled",
        "keys": KEYS,
        "rounds": rounds,
        "seconds": seconds,
        "default_batch_bytes": default.batch_bytes,
        "default_window": default.window,
        "where": "all processes and the load share this machine; one cell at a time",
    }
    chosen = choice.choose(rows, (default.batch_bytes, default.window))
    return results.result("sweep", facts, described, rows, choice=[each.entry() for each in chosen])


def _measure(
    directory: Path, setting: Setting, points: Sequence[Point], seconds: float, step: Callable[[str], None]
) -> None:
    """Measure one round of each of the points, on a new cell."""
    limits = {**SHIPPED, "batch_bytes": setting.batch_bytes, "window": setting.window}
    name = f"batch {setting.batch_bytes >> 10} KiB, window {setting.window}, {setting.fsync}"
    with Cell(directory, REPLICAS, fsync=setting.fsync, limits=limits, with_parent=True) as cell:
        port = partial(master_port, cell)

        for point in points:
            step(f"{name}: {point.load}")
            writer = writes.Writer(name, port, point.load.shape, point.load.value_bytes, KEYS, seconds)
            point.runs.append(writer.measure(writer.requests()))
    shutil.rmtree(directory)


def show(result: dict[str, Any], console: Console) -> None:
    """Print a line for each setting, then the setting to choose, then the conditions of the run."""
    settings, rows = result["settings"], result["rows"]
    loads = list(dict.fromkeys((row["value_bytes"], row["clients"], row["depth"]) for row in rows))
    table = Table(title="SET/s (p99 in ms)", box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), collapse_padding=True)
    table.add_column("fsync, batch limit, window", no_wrap=True)
    for size, clients, depth in loads:
        table.add_column(f"{clients}x{depth}\n{size} B", justify="right")
    lines: dict[tuple[str, int, int], list[str]] = {}
    for row in sorted(rows, key=lambda row: row["fsync"]):
        cells = lines.setdefault((row["fsync"], row["batch_bytes"], row["window"]), [])
        cells.append(f"{row['rps']:,.0f} ({row['p99_ms']:.1f})")
    for (fsync, batch, window), cells in lines.items():
        table.add_row(f"{fsync}, {batch >> 10} KiB, {window}", *cells)
    console.print(table)
    print_notes(
        console,
        *(chosen["why"] for chosen in result["choice"]),
        f"columns: clients x requests under way on each; {settings['replicas']} replicas, {settings['core']} core; "
        f"median of {settings['rounds']} rounds of {settings['seconds']:g} s",
        settings["where"],
        *machine.lines(result),
    )
