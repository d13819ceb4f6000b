"""`commands --saturated --cores N`: what each way to use a large machine could reach, from times on this one.

Its servers are fresh and have no collections, so its times can be well below those of `--saturated` alone.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

from fastpaxos_live.testing import Cell

from ..report.tables import Parts, Table
from ..systems import distance
from ..systems.contestants import SHIPPED, redis_server
from .bursts import BURSTS, Case, draw_bursts, fill, pid_of, times_us

ALONE, THREADS, FORWARDED = "one replica", "one replica with I/O threads", "clients at followers"
REDIS, REDIS_THREADS = "one Redis", "one Redis with I/O threads"
CLUSTERS = {ALONE: "a cluster with a master for each core", REDIS: "a Redis Cluster with a master for each core"}


def _cell(stack: ExitStack, directory: Path, replicas: int, io_threads: int) -> Cell:
    limits = {**SHIPPED, "io_threads": io_threads, "snapshot_log_bytes": 0}
    cell = distance.new_cell(stack, directory, 0, replicas=replicas, fsync="never", limits=limits)
    cell.start()
    distance.wait_started(cell)
    return cell


def measure(
    directory: Path, redis: str, cases: Sequence[Case], keys: int, io_threads: int, rounds: int
) -> list[dict[str, Any]]:
    """Return a row for each way and case, with the times of the executing thread and of its process."""
    random = Random(0)
    with ExitStack() as stack:
        directory.mkdir()
        three = _cell(stack, directory / "three", 3, 1)
        master = three.master()
        ports = {
            ALONE: _cell(stack, directory / "alone", 1, 1).ports[1],
            THREADS: _cell(stack, directory / "threads", 1, io_threads).ports[1],
            FORWARDED: three.ports[master % 3 + 1],
        }
        for way, count in (REDIS, 1), (REDIS_THREADS, io_threads):
            options = "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0", "--io-threads", str(count)
            ports[way] = stack.enter_context(redis_server(directory / f"redis{count}", *options, program=redis))
        fill(list((ports | {FORWARDED: three.ports[master]}).values()), keys, 0)
        times: dict[tuple[str, str], list[list[float]]] = {}
        for case in cases:
            for _ in range(rounds):
                bursts = draw_bursts(case, keys, 1 + BURSTS, random)
                for way, port in ports.items():
                    one = times_us(port, pid_of(port), case, bursts, three.pid(master) if way == FORWARDED else 0)
                    times.setdefault((way, f"{case.name} {case.shape}"), []).append(one)
    rows = []
    for (way, name), of_rounds in times.items():
        loop, process = map(median, zip(*of_rounds, strict=True))
        rows.append({"way": way, "name": name, "loop_us": loop, "process_us": process})
    return rows


def ceilings(rows: Sequence[dict[str, Any]], cores: int) -> dict[str, dict[str, float]]:
    """Return requests a second by way and load: the executing thread has at most one core, and all threads `cores`."""
    found: dict[str, dict[str, float]] = {}
    for row in rows:
        of_all = cores * 1e6 / row["process_us"]
        found.setdefault(row["way"], {})[row["name"]] = min(1e6 / row["loop_us"], of_all)
    for row in rows:
        if row["way"] in CLUSTERS:
            found.setdefault(CLUSTERS[row["way"]], {})[row["name"]] = cores * 1e6 / row["process_us"]
    return found


def tables(rows: Sequence[dict[str, Any]], cores: int) -> Parts:
    """Yield the measured times beside the ceilings that are derived from them."""
    names = list(dict.fromkeys(row["name"] for row in rows))
    times = {(row["way"], row["name"]): f"{row['loop_us']:.2f}" for row in rows}
    headings = [f"{name}\n{what}" for what in ("measured us", "derived ceiling") for name in names]
    table = Table.headed(f"ways to use {cores} cores", "way", *headings, name="ways")
    for way, rates in ceilings(rows, cores).items():
        table.add_row(
            way, *(times.get((way, name), "") for name in names), *(f"{round(rates[name], -4):,.0f}" for name in names)
        )
    yield table
    yield "measured: the executing thread's time for a request; with clients at followers, that of their master"
    yield (
        "derived: requests a second if that thread has a core and the rest is shared without loss, with clients and "
        "followers on other machines, and no syncs"
    )
