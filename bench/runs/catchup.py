"""`python -m bench catchup`: a replica that was down catches up while clients write.

The log entries that it lacks come from the logs of the others or, if these have taken snapshots since, from a snapshot.
"""

import statistics
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from rich.console import Console

from fastpaxos_live.disk.snapshots import KEPT
from fastpaxos_live.testing import Cell, wait_until

from ..load import generator, writes
from ..load.generator import Load, stream
from ..load.measuring import Steps, medians, steady
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table
from ..systems.contestants import REPLICAS, SHIPPED, master_port
from ..systems.snapshots import ONLY_ASKED, taken_by_all

LOG, SNAPSHOT = "log", "snapshot"  # where the entries come from
LOAD = Load(Shape(50, 1))
PART = 3  # the load is the peak divided by this
PEAK_S, PEAKS = 1.0, 3
POLL_S = 0.1  # between questions about the replica's progress
LIMIT_S = 1800.0  # for it to have everything
RATIO_TARGET = 1.5  # of p99


def run(count: int, rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure, with progress on `console`: a row for LOG and one for SNAPSHOT. Raises LoadError."""
    rows: list[Row] = []
    with results.workspace() as (data, facts):
        with Steps(2 * (1 + 3 * rounds), console) as step:
            for source in (LOG, SNAPSHOT):
                with (
                    tempfile.TemporaryDirectory(dir=data) as directory,
                    Cell(directory, REPLICAS, limits=SHIPPED | ONLY_ASKED, with_parent=True) as cell,
                ):
                    rows.append(_measure_cell(cell, source, count, rounds, seconds, step))
    settings = {
        "replicas": REPLICAS, "fsync": "always", "writes": count, "value_bytes": LOAD.value_bytes, "rounds": rounds,
        "seconds": seconds, "target": RATIO_TARGET,
        "load": f"SETs at a fixed rate, 1/{PART} of the peak; latency counts from when each was due",
        "before": "p99 while all replicas are up, before one is killed",
        "where": "all processes and the load share this machine",
    }  # fmt: skip
    return results.result("catchup", facts, settings, rows)


def _measure_cell(
    cell: Cell, source: str, count: int, rounds: int, seconds: float, step: Callable[[str], None]
) -> Row:
    port = partial(master_port, cell)

    def peak(master: int) -> float:
        return generator.measure(master, LOAD, PEAK_S).flawless(source).rps

    step(f"by {source}: peak")
    load = replace(LOAD, rate=statistics.median(steady(source, port, peak) for _ in range(PEAKS)) / PART)
    away = partial(_send_away, cell, source, load, count, seconds, lambda what: step(f"by {source}: {what}"))
    found, *loads = zip(*(steady(source, port, away) for _ in range(rounds)), strict=True)
    before, during = (generator.joined(runs).percentile_ms(99) for runs in loads)
    ratio = during / before
    by_snapshot = sum(one["by_snapshot"] for one in found)
    return {
        "source": source, "rate": load.rate, **medians(found), "by_snapshot": by_snapshot,
        "p99_ms_before": before, "p99_ms": during,
        "seconds_of_rounds": [one["seconds"] for one in found], "ratio": ratio, "met": ratio <= RATIO_TARGET,
    }  # fmt: skip


def _send_away(
    cell: Cell, source: str, load: Load, count: int, seconds: float, step: Callable[[str], None], port: int
) -> tuple[dict[str, float], generator.Measured, generator.Measured]:
    """Kill a follower, write, and start it again under load; return the figures, and the load before and meanwhile.

    Raises LoadError, also if the master changes.
    """
    for i in set(cell.ids) - set(cell.running()):  # the last attempt failed
        _come_back(cell, i, port)
    away = next(i for i in cell.ids if cell.ports[i] != port)
    step("before")
    with stream(port, load) as before:
        time.sleep(seconds)
    cell.kill(away)
    step(f"{count:,} writes")
    writes.fill(port, count, load.value_bytes)
    if source == SNAPSHOT:
        for _ in range(KEPT):  # then the others have compacted these writes out of their logs
            taken_by_all(cell)
            writes.fill(port, 1, load.value_bytes)  # else the next one would have the same name
    printed = cell.log(away).stat().st_size
    step("catch-up")
    with stream(port, load) as during:
        took = _come_back(cell, away, port)
    figures = {"seconds": took, "by_snapshot": b"got a snapshot" in cell.log(away).read_bytes()[printed:]}
    return figures, generator.joined(before), generator.joined(during)


def _come_back(cell: Cell, i: int, port: int) -> float:
    """Start replica i, and return the seconds until it has all that the master has."""
    master = next(i for i in cell.ids if cell.ports[i] == port)
    began = time.monotonic()
    cell.start(i)

    def has_all() -> bool:
        time.sleep(POLL_S)
        cell.revive()  # another replica's snapshot takes effect at the next start
        cell.info(i)  # raises while it starts, so that the master is not asked
        newest = cell.info(master)["instance_applied"]
        return bool(cell.info(i)["instance_applied"] >= newest)

    wait_until(has_all, f"replica {i} with all data", LIMIT_S)
    return time.monotonic() - began


def tables(result: dict[str, Any]) -> Parts:
    """Yield the time and the latencies for each cell."""
    settings = result["settings"]
    title = f"a replica that missed {settings['writes']:,} writes, median of {settings['rounds']} rounds"
    columns = ("seconds", "rounds with\na snapshot", "SET/s", "p99 ms\nbefore", "p99 ms\nduring", "before\n/ during")
    table = Table.headed(title, "by", *columns)
    for row in result["rows"]:
        table.add_row(
            row["source"], f"{row['seconds']:.2f}", f"{row['by_snapshot']} of {settings['rounds']}",
            f"{row['rate']:,.0f}", f"{row['p99_ms_before']:.3g}", f"{row['p99_ms']:.3g}", f"{1 / row['ratio']:.2f}",
        )  # fmt: skip
    yield table
    yield "seconds: from the start of its process until it has applied all that the master has"
    yield "by snapshot: the others have taken snapshots after these writes; a short log still has them all"
    yield f"{settings['load']}; before: {settings['before']}"
    yield settings["where"]


show = Printer(tables)
