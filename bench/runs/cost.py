"""`bench cost`: what an operation costs a master and a follower, in counts rather than rates."""

import os
import re
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console

import fastpaxos_live

from ..load import generator, process_counts
from ..load.generator import Load
from ..load.measuring import Steps
from ..load.redis_benchmark import KEYS, VALUE_BYTES, Shape
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table, print_notes
from ..systems import builds
from ..systems.contestants import REPLICAS
from . import cost_cell, cost_core
from .cost_core import ROLES, Counts, OnMembers

LOADS = (
    "SET:1x1:5", "SET:50x1", "SET:50x16", "SET:50x64", "GET50:50x16", "GET95:50x16", "GET:50x1", "GET:50x16",
    "SET:50x1:4K", "SET:16x1:64K", "SET:4x1:1M", "HSET:50x16", "ZADD:50x16",
)  # fmt: skip
LOAD = re.compile(r"(H?SET|ZADD|GET|GET\d\d?):([1-9]\d{0,3})x([1-9]\d{0,3})(?::(\d{1,8})(?:([KM])i?)?B?)?", re.I)
UNITS = {"": 1, "K": 1 << 10, "M": 1 << 20}
VALUE_BYTES_MAX = 4 << 20
STORE_BYTES = KEYS * VALUE_BYTES  # of values, whatever their size: the share of snapshots depends on it
SECONDS = 12.0
THIS, THAT = "this", "that"
CORE, CELL = "core", "cell"
COLUMNS = {
    CORE: {"instructions": "instructions", "hashed_bytes": "bytes\nhashed", "copied_bytes": "bytes\ncopied"},
    CELL: {
        "system_calls": "system\ncalls", "page_faults": "page\nfaults", "disk_bytes": "bytes\nto disk",
        "disk_bytes_a_byte": "for a byte\nof values", "processor_ns": "processor\nns",
    },
}  # fmt: skip
HOW = {
    CORE: "instructions, bytes hashed and copied: of the core alone, three in one process; the same in each run",
    CELL: "the rest: of a replica's process under full load; they vary with the batches, and so with the machine",
}
CYCLES = "cycles: from one snapshot to the next. With 0, snapshots and new log files lack their share: raise --seconds"

Job = tuple[Load, str]  # a load, and THIS or THAT


@dataclass(frozen=True)
class Settings:
    """What to count. `parts` has CORE, CELL or both; `against` is a commit, a built checkout, or "".

    With several `cells`, THIS is the first cell of such a cluster. THAT is then a single cell with the same keys, and
    of the same program unless `against` names another one.
    """

    loads: Sequence[Load]
    parts: Sequence[str] = (CORE, CELL)
    roles: Sequence[str] = ROLES
    seconds: float = SECONDS
    against: str = ""
    cells: int = 1


def asked(text: str, keys: int | None = None) -> Load:
    """Parse a load such as `SET:50x16`, `SET:16x1:64K` or, with 95 % of GETs, `GET95:50x16`. Raises ValueError."""
    match = LOAD.fullmatch(text.strip())
    if match is None:
        raise ValueError(f"{text!r}: expected a load such as SET:50x16, SET:16x1:64K, ZADD:50x1 or GET95:50x1")
    command = match[1].upper()
    size = int(match[4] or VALUE_BYTES) * UNITS[(match[5] or "").upper()]
    if not 0 < size <= VALUE_BYTES_MAX:
        raise ValueError(f"{text!r}: values have from 1 byte to {VALUE_BYTES_MAX >> 20} MiB")
    shape, keys = Shape(int(match[2]), int(match[3])), keys or STORE_BYTES // max(size, VALUE_BYTES)
    if command == "ZADD" and match[4]:
        raise ValueError(f"{text!r}: ZADD has no values; --keys sets the number of members")
    if command in ("HSET", "ZADD"):
        return OnMembers(shape, 0.0, size, keys, command=command)
    return Load(shape, 0.0 if command == "SET" else int(command[3:] or 100) / 100, size, keys)


def name_of(load: Load) -> str:
    """Return a load as `asked` takes it."""
    command = {0.0: "SET", 1.0: "GET"}.get(load.read_share, f"GET{load.read_share * 100:.0f}")
    if isinstance(load, OnMembers):
        command = load.command
    unit = max((unit for unit in UNITS if load.value_bytes % UNITS[unit] == 0), key=UNITS.__getitem__)
    size = "" if load.value_bytes == VALUE_BYTES else f":{load.value_bytes // UNITS[unit]}{unit}"
    return f"{command}:{load.shape}{size}"


def run(settings: Settings, console: Console) -> dict[str, Any]:
    """Count, with progress on `console`. Raises LoadError and CommitError.

    A row is a load at a role. It has the counts an operation in `results`, by THIS and THAT, and this / that in
    `ratios`. What can't be counted is absent.
    """
    loads = [replace(load, cells=settings.cells) for load in settings.loads]
    for load in loads:
        generator.check(load)
    with _programs(settings, console) as (that, sources), results.workspace() as (directory, facts):
        kinds = builds.described(sources)
        library, skipped = tools(settings.parts, directory)
        print_notes(console, *skipped_lines(skipped))
        jobs = [(load, name) for load in loads for name in sources]
        found: dict[Job, dict[str, Counts]] = {job: {role: {} for role in ROLES} for job in jobs}

        def in_core(job: Job) -> dict[str, Counts]:
            return cost_core.measure(sources[job[1]], job[0], library, directory, job[1] == THAT)

        def in_cell(job: Job) -> dict[str, Counts]:
            if isinstance(job[0], OnMembers):
                return {}
            system_calls = "system_calls" not in skipped
            return cost_cell.measure(sources[job[1]], job[0], settings.seconds, system_calls, directory, job[1] == THAT)

        with Steps(len(jobs) * len(settings.parts), console) as step, _pool() as pool:
            for part in settings.parts:
                # Cores can't disturb each other. A cell has the machine to itself.
                measured = pool.map(in_core, jobs) if part == CORE else map(in_cell, jobs)
                for load, name in jobs:
                    step(f"{name_of(load)}, {part}" + (f" of {name}" if that else ""))
                    for role, counts in next(measured).items():
                        found[load, name][role] |= counts
    rows = [
        row(load, role, {name: found[load, name][role] for name in sources})
        for load in loads
        for role in settings.roles
    ]
    described = {
        "replicas": REPLICAS, "fsync": "always", "seconds": settings.seconds, "parts": list(settings.parts),
        THIS: facts.commit, THAT: that, "skipped": skipped, "cells": settings.cells, "builds": kinds,
    }  # fmt: skip
    return results.result("cost", facts, described, rows)


@contextmanager
def _pool() -> Iterator[ThreadPoolExecutor]:
    """Run a thread for each processor. After an error or a signal, no further job begins."""
    pool = ThreadPoolExecutor(len(os.sched_getaffinity(0)))
    try:
        yield pool
    finally:
        pool.shutdown(cancel_futures=True)


@contextmanager
def _programs(settings: Settings, console: Console) -> Iterator[tuple[str, dict[str, Path]]]:
    """Yield the name of the other program, or "", and the directory to import each from. Raises CommitError."""
    this, against = Path(fastpaxos_live.__file__).resolve().parents[1], settings.against
    if not against:
        yield ("the same program", {THIS: this, THAT: this}) if settings.cells > 1 else ("", {THIS: this})
    else:
        with builds.pair(against, partial(print_notes, console)) as (name, this, that):
            yield name, {THIS: this, THAT: that}


def tools(parts: Sequence[str], directory: Path) -> tuple[Path | None, dict[str, str]]:
    """Return the library for callgrind if it can be used, and why counts are skipped, by their names."""
    library, skipped = None, {}
    try:
        library = cost_core.client_requests(directory) if CORE in parts else None
    except cost_core.Unavailable as error:
        skipped["instructions"] = str(error)
    if CELL in parts and (why := process_counts.why_no_system_calls()):
        skipped["system_calls"] = why
    return library, skipped


def skipped_lines(skipped: dict[str, str]) -> list[str]:
    return [f"{name.replace('_', ' ')} are not counted: {why}" for name, why in skipped.items()]


def row(load: Load, role: str, counts: dict[str, Counts]) -> Row:
    """Return a line of the result."""
    ours, theirs = counts[THIS], counts.get(THAT, {})
    compared = [name for part in COLUMNS.values() for name in part if name in ours and theirs.get(name)]
    return {
        "load": name_of(load), "clients": load.shape.clients, "depth": load.shape.depth, "read_share": load.read_share,
        "value_bytes": load.value_bytes, "keys": load.keys, "at": role, "results": counts,
        "ratios": {name: ours[name] / theirs[name] for name in compared},
    }  # fmt: skip


def dearer(result: dict[str, Any], most: float) -> list[str]:
    """Return the rows with more than `most` times the instructions of the other program.

    A follower has no part in reads: what it does meanwhile is no cost of theirs.
    """
    return [
        f"{row['load']} at the {row['at']} ({row['ratios']['instructions']:.3f})"
        for row in result["rows"]
        if (row["at"], row["read_share"]) != ("follower", 1) and row["ratios"]["instructions"] > most
    ]


def tables(result: dict[str, Any]) -> Parts:
    """Yield the counts; after a comparison also those of the other program, and the ratios."""
    settings = result["settings"]
    columns = {name: heading for part in settings["parts"] for name, heading in COLUMNS[part].items()}
    notes = [HOW[part] for part in settings["parts"]]
    if any(one["load"].startswith(("HSET", "ZADD")) for one in result["rows"]):
        notes.append("HSET, ZADD: a member of one collection gets a value of the same size, or another score")
    if CELL in settings["parts"]:
        columns["snapshot_cycles"] = "cycles"
        notes.append(CYCLES)
    for role in ROLES:
        table = Table.headed(f"an operation at the {role}", "load", *columns.values())
        for one in (one for one in result["rows"] if one["at"] == role):
            table.add_row(one["load"], *(figure(one["results"][THIS].get(name)) for name in columns))
            if settings[THAT]:
                theirs, ratios = one["results"][THAT], one["ratios"]
                table.add_row("  that", *(figure(theirs.get(name)) for name in columns))
                table.add_row("  this / that", *(f"{ratios[name]:.3f}" if name in ratios else "" for name in columns))
        if table.rows:
            yield table
    that = [f"that: {settings[THAT]}"] if settings[THAT] else []
    if (cells := settings.get("cells", 1)) > 1:
        that = [f"this: one of {cells} cells of a cluster", f"{that[0]}, as a single cell with the same keys"]
    notes += builds.remark(settings.get("builds", {}))
    yield from (*that, *notes, *skipped_lines(settings["skipped"]))


show = Printer(tables)


def figure(count: float | None) -> str:
    if count is None:
        return "-"
    return f"{count:,.0f}" if count >= 100 or count == int(count) else f"{count:.{1 if count >= 10 else 3}f}"
