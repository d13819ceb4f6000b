"""`python -m bench recovery`: how long a start takes with many keys, and how much memory they take."""

import json
import re
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.disk.snapshots import KEPT
from fastpaxos_live.testing import HOST, Cell, connect, free_ports, wait_until

from ..load import writes
from ..load.measuring import Steps, medians
from ..report import machine, results
from ..report.intervals import deviation_text
from ..report.results import Row
from ..report.tables import Parts, Printer, Table
from ..systems import contestants
from ..systems.contestants import REPLICAS, SHIPPED, master_port
from ..systems.snapshots import ONLY_ASKED, taken_by_all

KEY_BYTES, VALUE_BYTES = 16, 100
REFERENCE_PART, REFERENCE_MAX = 10, 100_000  # the reference gets one key in ten, at most the second: it is much slower
REWRITTEN_PART = 10  # one key in ten is written again after each snapshot
START_S = 600.0  # longest start
# From a snapshot, by keys, relative to redis-server: one second and five, where it took 1.26 s for each million keys.
START_TARGETS = {1_000_000: 0.8, 10_000_000: 0.4}
RSS_TARGET = 0.95  # memory for each key, relative to redis-server

REPLAYED = re.compile(r"event='log replayed'.* seconds=([\d.]+)")
LOADED_SNAPSHOT = re.compile(r"event='log replayed'.* snapshot=(\d+)")
LOADED = re.compile(r"DB loaded from append only file: ([\d.]+) seconds")


def run(keys: int, rounds: int, console: Console) -> dict[str, Any]:
    """Measure, with progress on `console`. Raises LoadError, and AssertionError if a server does not start."""
    fewer = min(REFERENCE_MAX, max(1, keys // REFERENCE_PART))
    with results.workspace() as (directory, facts):
        with Steps(2 * (2 + 2 * rounds) + 1 + rounds, console) as step:
            compiled = _measure_cell(directory, "compiled", "cython", keys, rounds, step)
            reference = _measure_cell(directory, "reference", "python", fewer, rounds, step)
            redis = _measure_redis(directory / "redis", keys, rounds, step)
    for row in compiled:
        row["of_redis"] = row["seconds"] / redis["seconds"]
        if row.get("snapshot"):
            row["targets"] = {"rss_per_key": RSS_TARGET * redis["rss_per_key"]}
            if keys in START_TARGETS:
                row["targets"]["of_redis"] = START_TARGETS[keys]
    rows = [{**row, "note": ""} for row in (*compiled, *reference, redis)]
    settings = {
        "replicas": REPLICAS,
        "fsync": "always",
        "redis": "appendonly yes, appendfsync always, never rewritten",
        "key_bytes": KEY_BYTES,
        "value_bytes": VALUE_BYTES,
        "rounds": rounds,
        "writes": f"each key once, {writes.FILL_REQUESTS} requests under way at a time",
        "snapshot": f"one key in {REWRITTEN_PART} is written again before the second snapshot, and after it; the log "
        "begins in the file in which the first one was taken",
        "seconds": "from the start of a process until it answers with all keys; of a cell, of all its "
        "processes until a master answers a write",
        "rss_per_key": "memory after such a start, without the memory before the first key",
    }
    return results.result("recovery", facts, settings, rows)


def _measure_cell(
    directory: Path, name: str, core: str, keys: int, rounds: int, step: Callable[[str], None]
) -> list[Row]:
    """Return rows of starts from the log, then of starts from a snapshot and the log after it."""
    with Cell(directory / name, REPLICAS, core, limits=SHIPPED | ONLY_ASKED, with_parent=True) as cell:
        empty = cell.memory(_follower(cell))
        step(f"{name}: {keys:,} keys are written")
        writes.fill(master_port(cell), keys, VALUE_BYTES)
        rows = _starts(cell, f"{name}: a replica, from its log", f"{name}: the cell, from its logs", keys, empty,
                       rounds, step)
        step(f"{name}: snapshots")
        for _ in range(KEPT):  # only then is the log compacted
            taken_by_all(cell)
            writes.fill(master_port(cell), max(1, keys // REWRITTEN_PART), VALUE_BYTES)
        return rows + _starts(
            cell, f"{name}: a replica, from a snapshot", f"{name}: the cell, from snapshots", keys, empty, rounds, step)


def _starts(
    cell: Cell, alone: str, together: str, keys: int, empty: int, rounds: int, step: Callable[[str], None]
) -> list[Row]:
    """Return two rows: a follower that restarts while the others run, and the whole cell."""
    starts: list[Row] = []
    whole: list[float] = []
    for _ in range(rounds):
        step(alone)
        starts.append(restart(cell, _follower(cell)))
        began = time.monotonic()
        cell.restart()
        cell.wait_ready()
        whole.append(time.monotonic() - began)
    of_cell = {"what": together, "keys": keys, "seconds": statistics.median(whole), "seconds_of_rounds": whole}
    return [_row(alone, keys, empty, starts), of_cell]


def _follower(cell: Cell) -> int:
    master = cell.master()
    return next(i for i in cell.ids if i != master)


def restart(cell: Cell, i: int) -> Row:
    """Kill replica i and start it again. Its disk has everything, since no client writes."""
    cell.wait_equal()
    applied = cell.info(i)["instance_applied"]
    cell.kill(i)
    printed = cell.log(i).stat().st_size
    began = time.monotonic()
    cell.start(i)
    wait_until(lambda: cell.info(i)["instance_applied"] >= applied, f"replica {i} with its data", START_S)
    return {
        "seconds": time.monotonic() - began,
        "replay_seconds": _logged(REPLAYED, cell.log(i), printed),
        "snapshot": _logged(LOADED_SNAPSHOT, cell.log(i), printed),  # its last instance, 0: none
        "log_bytes": cell.info(i)["log_position"] - _log_start(cell.data(i)),
        "rss_bytes": cell.memory(i),
    }


def _log_start(data: Path) -> int:
    """Return the position of the first group in the log of that data directory."""
    return int(json.loads((data / "meta.json").read_text()).get("begins", {}).get("position", 0))


def _logged(pattern: re.Pattern[str], log: Path, offset: int) -> float:
    """Return the last figure that `pattern` finds in a log from `offset` on."""
    return float(pattern.findall(log.read_bytes()[offset:].decode(errors="replace"))[-1])


def _row(what: str, keys: int, empty: int, starts: list[Row]) -> Row:
    of = medians(starts)
    return {
        "what": what,
        "keys": keys,
        **of,
        "rss_empty_bytes": empty,
        "rss_per_key": (of["rss_bytes"] - empty) / keys,
        "seconds_of_rounds": [start["seconds"] for start in starts],
    }


def _measure_redis(directory: Path, keys: int, rounds: int, step: Callable[[str], None]) -> Row:
    """Measure redis-server alone with the same keys. Its append-only file has each write, as a replica's log does."""
    (port,) = free_ports(1)
    directory.mkdir()
    with _redis(directory, port) as process:
        empty = machine.resident_bytes(process.pid)
        step(f"redis alone: {keys:,} keys are written")
        writes.fill(port, keys, VALUE_BYTES)
    starts = []
    for _ in range(rounds):
        step("redis alone: starts")
        log = directory / "log"
        printed = log.stat().st_size
        began = time.monotonic()
        with _redis(directory, port) as process:
            seconds = time.monotonic() - began
            with connect(port) as client:
                found = client.dbsize()
            if found != keys:
                raise AssertionError(f"redis-server came back with {found} keys of {keys}")
            starts.append(
                {
                    "seconds": seconds,
                    "replay_seconds": _logged(LOADED, log, printed),
                    "log_bytes": sum(file.stat().st_size for file in (directory / "appendonlydir").iterdir()),
                    "rss_bytes": machine.resident_bytes(process.pid),
                }
            )
    return _row("redis alone: from its AOF", keys, empty, starts)


@contextmanager
def _redis(directory: Path, port: int) -> Iterator[subprocess.Popen[bytes]]:
    """Run a redis-server that has loaded the data in `directory`; kill it at the end."""
    command = ["redis-server", "--bind", HOST, "--port", str(port), "--dir", str(directory), "--save", ""]
    command += ["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"]
    with contestants.process(command, directory / "log") as process:
        wait_until(lambda: connect(port).ping(), "redis-server with its data", START_S)
        yield process


def tables(result: dict[str, Any]) -> Parts:
    """Yield the table and the conditions of the run."""
    settings = result["settings"]
    columns = "keys", "start\ns", "speed-up\nto redis", "replay\ns", "log\nMB", "RSS\nMB", "empty\nMB", "RSS/key\nB"
    table = Table.headed("start-up and memory", "", *columns)
    for row in result["rows"]:
        table.add_row(
            row["what"],
            f"{row['keys']:,}",
            f"{_cell(row, 'seconds', 1, '.2f')} {deviation_text(row.get('seconds_of_rounds', ()))}".strip(),
            f"{1 / row['of_redis']:.2f}" if row.get("of_redis") else "",
            _cell(row, "replay_seconds", 1, ".2f"),
            _cell(row, "log_bytes", 1 << 20, ".0f"),
            _cell(row, "rss_bytes", 1 << 20, ".0f"),
            _cell(row, "rss_empty_bytes", 1 << 20, ".0f"),
            _cell(row, "rss_per_key", 1, ".0f"),
        )
    yield table
    yield (
        f"keys of {settings['key_bytes']} bytes, values of {settings['value_bytes']}; {settings['writes']}; "
        f"median of {settings['rounds']} starts after kill -9"
    )
    yield f"start: {settings['seconds']}; speed-up: Redis's start / this one; replay: what the process itself logs"
    yield f"snapshot: {settings['snapshot']}"
    yield f"RSS/key: {settings['rss_per_key']}"
    yield f"the cells: {settings['replicas']} replicas, fsync {settings['fsync']}; redis alone: {settings['redis']}"


def _cell(row: Row, key: str, unit: int, form: str) -> str:
    return format(row[key] / unit, form) if key in row else ""


show = Printer(tables)
