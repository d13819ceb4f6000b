"""`bench scale --cells`: the work of a master, and the traffic between cells, as a cluster grows."""

import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from rich.console import Console

import fastpaxos_live
from fastpaxos_live.testing import Cell, Connection, request, wait_until

from ..load import generator, process_counts, traffic, writes
from ..load.errors import LoadError
from ..load.generator import Load
from ..load.measuring import Steps
from ..load.redis_benchmark import VALUE_BYTES, Shape
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table
from ..systems import clusters
from . import cost, cost_core
from .cost_core import Counts

KEYS = 10_000  # of the loaded cell
SHAPE = Shape(50, 16)
COMMANDS = {"SET": 0.0, "GET": 1.0}
IDLE_SHARE = 5  # of the time of a load: a poll takes a second
CHANNEL, MESSAGE = b"channel", b"x" * VALUE_BYTES
BURSTS = {"alone": (100, 1), "burst": (5, 200)}  # how many, and the messages in each
WORK = {"instructions": "instructions", "system_calls": "system calls", "processor_ns": "processor ns"}


def run(sizes: Sequence[int], seconds: float, with_instructions: bool, console: Console) -> dict[str, Any]:
    """Count in a fresh cluster of each size, with progress on `console`. Raises LoadError."""
    source = Path(fastpaxos_live.__file__).resolve().parents[1]
    rows: list[Row] = []
    with results.workspace() as (data, facts):
        library, skipped = cost.tools([cost.CORE] * with_instructions + [cost.CELL], data)
        with Steps(len(sizes) * (3 + len(COMMANDS) * (1 + bool(library))), console) as step:
            for size in sizes:
                loads = {name: Load(SHAPE, share, keys=KEYS, cells=size) for name, share in COMMANDS.items()}
                with tempfile.TemporaryDirectory(dir=data) as place:
                    found = _measure(Path(place), size, loads, seconds, "system_calls" not in skipped, step)
                for name, load in loads.items() if library else ():
                    step(f"{size} cells: instructions of {name}")
                    counts = cost_core.measure(source, load, library, data)["master"]
                    found["results"][name]["instructions"] = counts["instructions"]
                rows.append({"cells": size, **found})
    settings = {
        "replicas": 1, "fsync": "always", "seconds": seconds, "idle_seconds": IDLE_SHARE * seconds, "keys": KEYS,
        "load": str(SHAPE), "value_bytes": VALUE_BYTES, "burst": BURSTS["burst"][1], "skipped": skipped,
    }  # fmt: skip
    return results.result("cells", facts, settings, rows)


def _measure(
    directory: Path, size: int, loads: dict[str, Load], seconds: float, system_calls: bool, step: Callable[[str], None]
) -> Row:
    step(f"{size} cells: start")
    with clusters.new_cell(directory, 1, 1) as first, clusters.joined(first, directory, size) as cells:
        for cell in cells:
            _await_map(cell, size)
        writes.fill(first.ports[1], KEYS, VALUE_BYTES, cells=size)
        found = {}
        for name, load in loads.items():
            step(f"{size} cells: {name}")
            found[name] = _loaded(first, load, seconds, system_calls)
        step(f"{size} cells: PUBLISH")
        published = {name: _published(cells, *burst) for name, burst in BURSTS.items()}
        step(f"{size} cells: idle")
        return {"results": found, "publish": published, "idle": _idle(cells, IDLE_SHARE * seconds)}


def _await_map(cell: Cell, size: int) -> None:
    def owners() -> set[int]:
        slots: Any = client.execute_command("CLUSTER", "SLOTS")  # type: ignore[no-untyped-call]
        return {port for _, _, (_, port, *_), *_ in slots}

    with cell.client(1) as client:
        wait_until(lambda: len(owners()) == size, "each cell to know all")


def _loaded(cell: Cell, load: Load, seconds: float, system_calls: bool) -> Counts:
    """Return what the kernel counts for an operation."""
    with ExitStack() as stack:
        sockets = stack.enter_context(generator.connected(cell.ports[1], load.shape.clients))
        counters = stack.enter_context(process_counts.system_call_counters(cell.pid(1))) if system_calls else []
        before = process_counts.read(cell.pid(1), counters)
        answered = generator.drive(sockets, load.requests(), load, seconds).flawless("load").answered
        after = process_counts.read(cell.pid(1), counters)
    return {name: (after[name] - before[name]) / answered for name in WORK if name in after}


def _processor_ns(cells: Sequence[Cell]) -> float:
    return sum(process_counts.read(cell.pid(1), [])["processor_ns"] for cell in cells)


def _idle(cells: Sequence[Cell], seconds: float) -> Counts:
    """Return the traffic of the whole cluster in a second, and the share of a processor that one master takes."""
    ports = {cell.ports[1] for cell in cells}
    before, used_ns, begin = traffic.read(ports), _processor_ns(cells), time.monotonic()
    time.sleep(seconds)
    sent, elapsed_s = traffic.since(before, ports), time.monotonic() - begin
    return {
        "connections": len(before), "bytes": sent.bytes / elapsed_s, "packets": sent.packets / elapsed_s,
        "processor_share": (_processor_ns(cells) - used_ns) / 1e9 / elapsed_s / len(cells),
    }  # fmt: skip


def _published(cells: Sequence[Cell], bursts: int, each: int) -> Counts:
    """Return the traffic for a message at the first cell, and that master's time. Each cell has a subscriber."""
    port = cells[0].ports[1]
    with ExitStack() as stack:
        publisher, *subscribers = (stack.enter_context(Connection(cell.ports[1])) for cell in (cells[0], *cells))
        for subscriber in subscribers:
            subscriber.send(request(b"SUBSCRIBE", CHANNEL))
            _expect(subscriber, b"*3", b"subscribe", CHANNEL, b":1")
        before, used_ns = traffic.read({port}), _processor_ns(cells[:1])
        for _ in range(bursts):
            publisher.send(request(b"PUBLISH", CHANNEL, MESSAGE) * each)
            _expect(publisher, *[b":1"] * each)
            for subscriber in subscribers:
                _expect(subscriber, *[b"*3", b"message", CHANNEL, MESSAGE] * each)
        sent = traffic.since(before, {port}, {one.socket.getsockname()[1] for one in (publisher, subscribers[0])})
        totals = {**sent._asdict(), "processor_ns": _processor_ns(cells[:1]) - used_ns}
        for subscriber in subscribers:  # or the next PUBLISH might still count it
            subscriber.send(request(b"UNSUBSCRIBE"))
            _expect(subscriber, b"*3", b"unsubscribe", CHANNEL, b":0")
    return {name: total / (bursts * each) for name, total in totals.items()}


def _expect(connection: Connection, *replies: bytes) -> None:
    for wanted in replies:
        if (reply := connection.reply()) != wanted:
            raise LoadError(f"pub/sub was answered {reply.decode(errors='replace')}")


def tables(result: dict[str, Any]) -> Parts:
    """Yield the work of a master, and then the traffic between cells."""
    settings, rows = result["settings"], result["rows"]
    work = [(name, key) for key in WORK for name in COMMANDS if key in rows[0]["results"][name]]
    headings = (f"{name}\n{WORK[key]}" for name, key in work)
    table = Table.headed(
        f"a master's work for an operation at {settings['load']}, and for a message", "cells", *headings,
        "PUBLISH\nprocessor us", f"one of {settings['burst']}\nprocessor us", "idle\n% of a core",
    )  # fmt: skip
    for row in rows:
        table.add_row(
            str(row["cells"]), *(cost.figure(row["results"][name][key]) for name, key in work),
            *(f"{row['publish'][name]['processor_ns'] / 1000:,.1f}" for name in BURSTS),
            f"{100 * row['idle']['processor_share']:.2f}",
        )  # fmt: skip
    yield table
    table = Table.headed(
        "between all cells", "cells", "connections", "idle\nbytes/s", "idle\npackets/s", "PUBLISH\nbytes",
        "PUBLISH\npackets", f"one of {settings['burst']}\nbytes", f"one of {settings['burst']}\npackets",
    )  # fmt: skip
    for row in rows:
        counts = (of[key] for of in (row["idle"], *map(row["publish"].get, BURSTS)) for key in ("bytes", "packets"))
        table.add_row(str(row["cells"]), str(row["idle"]["connections"]), *map(cost.figure, counts))
    yield table
    yield (
        f"cells of one replica; one has {settings['keys']:,} keys and all the load. Values and messages have "
        f"{settings['value_bytes']} bytes"
    )
    yield "instructions: of the core alone, as `cost` counts them; the rest: of real processes"
    yield "bytes and packets: the data of both directions, without the headers of TCP and IP"
    yield from cost.skipped_lines(settings["skipped"])


show = Printer(tables)
