"""`python -m bench recovery --past`: what the archiver, `restore`, `deletions` and `undo` cost, each as a process."""

import json
import os
import re
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import HOST, PROGRAM, Cell, Connection, connect, free_ports, wait_until

from ..load import redis_benchmark, writes
from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.process_counts import processor_ns
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.tables import Parts, Printer, Table
from ..systems import distance, programs
from ..systems.contestants import SHIPPED, master_port, redis_server
from . import restoring

VALUE_BYTES = 100
TIMES = 10  # as much data, for the second run of the archiver
LOAD = Shape(50, 16)
REQUESTS_PER_KEY = 4  # of that load, for each of the keys
ENTRIES_PER_KEY = 0.1  # for `deletions`
OBJECTS_PER_KEY = 0.0864  # for `restore`: by default a day of one write a second
PATIENCE_S = 600.0

Row = dict[str, Any]


@contextmanager
def _cell(directory: Path, keys: int, fsync: str = "always") -> Iterator[tuple[Cell, int]]:
    with ExitStack() as stack:
        cell = distance.new_cell(stack, directory, 0, replicas=1, fsync=fsync, limits=SHIPPED)
        cell.start()
        distance.wait_started(cell)
        writes.fill(port := master_port(cell), keys, VALUE_BYTES)
        yield cell, port


def _row(what: str, value: float, unit: str) -> Row:
    return {"what": what, "value": value, "unit": unit}


def _archiving(directory: Path, keys: int, requests: int) -> list[Row]:
    (metrics,) = free_ports(1)

    def metric(name: str) -> float:
        with suppress(OSError), urllib.request.urlopen(f"http://{HOST}:{metrics}/metrics", timeout=10) as response:
            if found := re.search(rf"^fastpaxos_archive_{name}\S* (\S+)$", response.read().decode(), re.M):
                return float(found[1])
        return -1.0

    def catch_up() -> float:
        began, committed = time.monotonic(), cell.info(1)["instance_committed"]
        wait_until(lambda: metric("instance") >= committed, "the archiver", PATIENCE_S)
        return time.monotonic() - began

    with _cell(directory / "cell", keys) as (cell, port):
        words = "archive", cell.addresses(), str(directory / "archive"), "--metrics", f"{HOST}:{metrics}"
        with subprocess.Popen([*PROGRAM, *words], stderr=subprocess.DEVNULL) as archiver:
            try:
                catch_up()
                before_ns = processor_ns(archiver.pid)
                rate = redis_benchmark.measure(port, "set", LOAD, requests)["rps"]
                behind_s, gaps = catch_up(), metric("gaps_total")
                spent_ns = processor_ns(archiver.pid) - before_ns
                peak = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{archiver.pid}/status").read_text())[0]
            finally:
                archiver.kill()
    if gaps:
        raise LoadError("the archiver has not kept up, and has missed entries")
    name = f"archive, {keys:,} keys"
    return [
        _row(f"{name}: SET {LOAD}", rate, "requests/s"),
        _row(f"{name}: caught up after the load", behind_s, "s"),
        _row(f"{name}: its processor time", spent_ns / 1000 / requests, "us a request"),
        _row(f"{name}: its peak memory", int(peak) / 1024, "MiB"),
    ]


def _tool(*words: str) -> tuple[Any, float, float]:
    # Returns its JSON, its duration and its processor time.
    began, before = time.monotonic(), os.times()
    done = subprocess.run([*PROGRAM, *words, "--json"], capture_output=True, text=True, timeout=PATIENCE_S)
    if done.returncode:
        raise LoadError(done.stderr.strip())
    after = os.times()
    spent = after.children_user + after.children_system - before.children_user - before.children_system
    return json.loads(done.stdout), time.monotonic() - began, spent


def _searching(directory: Path, entries: int) -> list[Row]:
    with _cell(directory, 1, "never") as (cell, port), Connection(port) as link:
        idle = min(_tool("deletions", cell.addresses())[2] for _ in range(3))
        for number in range(entries):
            link.ask(b"SET", b"key:%012d" % (number % 5000), bytes(VALUE_BYTES))
        spent = min(_tool("deletions", cell.addresses())[2] for _ in range(3))
    return [_row("deletions: its processor time", (spent - idle) * 1e6 / entries, "us an entry of one SET")]


def _undoing(directory: Path, keys: int, redis: str) -> list[Row]:
    if (program := programs.find("Redis", "redis-server", redis)) is None:
        raise LoadError("redis-server is not installed (Debian: apt install redis)")
    directory.mkdir()
    options = "--appendonly", "no", "--enable-debug-command", "yes"
    with redis_server(directory / "redis", *options, program=program.path) as port, connect(port) as client:
        writes.fill(port, keys, VALUE_BYTES)
        client.save()
        client.flushall()
        began = time.monotonic()
        client.execute_command("DEBUG", "RELOAD", "NOSAVE")
        rows = [_row(f"{program} loads a dump of {keys:,} keys", time.monotonic() - began, "s")]
    for option in "--deleted", "--before":
        with _cell(directory / option.strip("-"), keys) as (cell, port), connect(port) as client:
            client.flushall()
            said, seconds, _ = _tool("undo", cell.addresses(), option, str(cell.info(1)["instance_committed"]))
        if said["restored"] < keys:
            raise LoadError(f"undo {option} has brought back only {said['restored']} keys")
        rows += [_row(f"undo {option} of as many", seconds, "s")]
        rows += [_row(f"undo {option}, as a multiple of that load", seconds / rows[0]["value"], "times")]
    return rows


def run(keys: int, redis: str, console: Console) -> dict[str, Any]:
    """Measure each once, with progress on `console`. Raises LoadError."""
    rows = []
    with results.workspace() as (directory, facts), Steps(5, console) as step:
        for count in keys // TIMES, keys:
            step(f"archiving {count:,} keys under load")
            rows += _archiving(directory / str(count), count, REQUESTS_PER_KEY * keys)
        step("deletions")
        rows += _searching(directory / "search", max(1000, round(keys * ENTRIES_PER_KEY)))
        step("undo")
        rows += _undoing(directory / "undo", keys, redis)
        step("restore from a distant bucket")
        rows += [
            _row(*row) for row in restoring.measure(directory / "restore", max(100, round(keys * OBJECTS_PER_KEY)))
        ]
    return results.result("past", facts, {"keys": keys}, rows)


def tables(result: dict[str, Any]) -> Parts:
    """Yield the figures."""
    table = Table.headed("the archiver, restore, deletions and undo", "what", "value", "unit")
    for row in result["rows"]:
        table.add_row(row["what"], f"{row['value']:,.{0 if row['value'] >= 100 else 1}f}", row["unit"])
    yield table
    yield f"single runs with a cell of one, values of {VALUE_BYTES} bytes, and an archive in a directory"
    yield (
        f"the archiver runs under SET {LOAD}, and deletions searches a log of single SETs; undo follows a FLUSHALL, "
        "and its time includes its start and its replay"
    )
    yield f"the bucket is in memory on loopback, and answers each request after {restoring.DELAY_S * 1000:g} ms"


show = Printer(tables)
