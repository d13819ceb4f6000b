"""`python -m bench scale`: how a cell behaves as keys, values, connections or replicas grow, each of them alone."""

import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.server.sockets import raise_file_limit
from fastpaxos_live.testing import Cell

from ..load import generator, writes
from ..load.errors import LoadError
from ..load.generator import Load
from ..load.measuring import Steps, medians, steady
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table, rounds_text
from ..systems.contestants import SHIPPED, master_port
from ..systems.snapshots import ONLY_ASKED, taken
from .recovery import restart

DATA_BYTES_MAX = 512 << 20  # of all values of a store with more than LEAST_BYTES each: fewer keys are written then
LEAST_BYTES = 1024
COMMANDS = {"SET": 0.0, "GET": 1.0}
CENTRE = "centre"  # the axis of the point that all axes share


@dataclass(frozen=True)
class Point:
    """The size of a cell, its data and its load."""

    keys: int = 100_000
    value_bytes: int = 100
    clients: int = 50
    replicas: int = 3

    def fitted(self) -> Point:
        """Return this point with no more keys than fit into DATA_BYTES_MAX."""
        most = DATA_BYTES_MAX // self.value_bytes if self.value_bytes > LEAST_BYTES else self.keys
        return replace(self, keys=min(self.keys, most))


Axes = Mapping[str, Sequence[int]]

FULL: Axes = {
    "keys": (10_000, 100_000, 1_000_000, 10_000_000),
    "value_bytes": (16, 100, 1024, 16 << 10, 128 << 10, 1 << 20),
    "clients": (1, 10, 50, 500, 5000),
    "replicas": (1, 3, 5, 7, 9),
}
QUICK: Axes = {
    "keys": (10_000, 100_000, 1_000_000), "value_bytes": (16, 100, 16 << 10), "clients": (1, 50, 500),
    "replicas": (1, 3, 5),
}  # fmt: skip


def points(axes: Axes, centre: Point) -> list[tuple[str, Point]]:
    """Return the centre, then the other points of each axis, each with the name of its axis."""
    others = [(axis, replace(centre, **{axis: value})) for axis, values in axes.items() for value in values]
    return [(CENTRE, centre), *((axis, point.fitted()) for axis, point in others if point != centre)]


def run(axes: Axes, centre: Point, rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure, with progress on `console`: a row for each point. If one fails, its row has an `error` instead."""
    measured = points(axes, centre)
    raise_file_limit(max(point.clients for _, point in measured))
    rows: list[Row] = []
    with results.workspace() as (data, facts):
        with Steps(len(measured) * (3 + len(COMMANDS)), console) as step:
            for axis, point in measured:
                with tempfile.TemporaryDirectory(dir=data) as directory:
                    try:
                        found = _measure(Path(directory), point, rounds, seconds, step)
                    except (LoadError, AssertionError) as error:  # the other points are worth having
                        found = {"error": str(error)}
                rows.append({"axis": axis, **asdict(point), **found})
    settings = {
        "fsync": "always", "rounds": rounds, "seconds": seconds, "centre": asdict(centre),
        "load": "each client waits for its answer before it sends the next request; random keys",
        "start": "of one replica, from a snapshot and the log after it, until it has all keys",
        "keys": f"fewer if values above {LEAST_BYTES} bytes would take more than {DATA_BYTES_MAX >> 20} MiB",
        "where": "all processes and the load share this machine",
    }  # fmt: skip
    return results.result("scale", facts, settings, rows)


def _measure(directory: Path, point: Point, rounds: int, seconds: float, step: Callable[[str], None]) -> Row:
    """Return the figures of a fresh cell."""
    name = f"{point.keys:,} x {point.value_bytes:,} B, {point.clients} clients, {point.replicas} replicas"
    with Cell(directory, point.replicas, limits=SHIPPED | ONLY_ASKED, with_parent=True) as cell:
        one = next(i for i in cell.ids if i != cell.master() or point.replicas == 1)
        empty = cell.memory(one)
        step(f"{name}: fill")
        writes.fill(master_port(cell), point.keys, point.value_bytes)
        found = {}
        for command, read_share in COMMANDS.items():
            step(f"{name}: {command}")
            load = Load(Shape(point.clients, 1), read_share, point.value_bytes, point.keys)
            found[command] = medians([_rates(cell, name, load, seconds) for _ in range(rounds)])
        step(f"{name}: snapshot")
        snapshot = taken(cell, one)
        step(f"{name}: start")
        start = restart(cell, one)
    return {
        "results": found, "rss_per_key": (start["rss_bytes"] - empty) / point.keys, "start_seconds": start["seconds"],
        "snapshot_seconds": snapshot.seconds, "longest_step_ms": snapshot.longest_step_ms,
    }  # fmt: skip


def _rates(cell: Cell, name: str, load: Load, seconds: float) -> dict[str, float]:
    return steady(
        name, partial(master_port, cell),
        lambda port: generator.measure(port, load, seconds).flawless(name).figures(),
    )  # fmt: skip


def tables(result: dict[str, Any]) -> Parts:
    """Yield a line for each point, axis by axis."""
    settings = result["settings"]
    title = rounds_text(settings)
    columns = ("keys", "value\nB", "clients", "replicas", "SET/s", "p99\nms", "GET/s", "p99\nms", "RSS/key\nB")
    table = Table.headed(title, "axis", *columns, "start\ns", "snapshot\ns", "longest\nstep, ms")
    for row in result["rows"]:
        place = (f"{row[key]:,}" for key in ("keys", "value_bytes", "clients", "replicas"))
        table.add_row(row["axis"].replace("_", " "), *place, *(["failed"] if "error" in row else _figures(row)))
    yield table
    yield from (f"failed: {row['error']}" for row in result["rows"] if "error" in row)
    yield f"{settings['load']}; start: {settings['start']}; keys: {settings['keys']}"
    yield "each axis varies one thing; the snapshot and the start are timed at one replica, without load"
    yield settings["where"]


def _figures(row: Row) -> list[str]:
    speeds = [
        text for name in COMMANDS
        for text in (f"{row['results'][name]['rps']:,.0f}", f"{row['results'][name]['p99_ms']:.3g}")
    ]  # fmt: skip
    times = (f"{row[key]:.2f}" for key in ("start_seconds", "snapshot_seconds", "longest_step_ms"))
    return [*speeds, f"{row['rss_per_key']:,.0f}", *times]


show = Printer(tables)
