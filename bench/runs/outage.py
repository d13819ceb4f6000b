"""`bench outage`: writes over time while the master is killed or cut off, and which acknowledged ones are lost."""

import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import count, product
from pathlib import Path
from typing import Any

import numpy as np
from rich.console import Console

from fastpaxos_live.testing import wait_until

from ..load.measuring import Steps
from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table, print_notes
from ..report.timeline import FAULTS
from ..systems import etcd, programs, sentinels, trios
from ..systems.contestants import REPLICAS
from ..systems.faults import Fault
from ..systems.trios import Trio

CELL = "cell of 3"
INTERVAL_S = 0.01  # between the writes of one client
BEFORE_S, AFTER_S = 1.5, 3.0  # of writes around the fault
STEP_S = 0.1  # of the curves


@dataclass(frozen=True)
class System:
    """How to start a system for a fault, and its settings as text."""

    start: Callable[[Path, Fault], AbstractContextManager[Trio]]
    settings: str


def systems(valkey_path: str = "", etcd_path: str = "") -> tuple[dict[str, System], list[str]]:
    """Return the installed systems by name, and why others are missing. Raises LoadError for a wrong path."""
    found, skipped = {CELL: System(trios.of_cell, "the defaults")}, []
    if program := programs.find("Valkey", "valkey-server", valkey_path):
        start = partial(trios.of_valkey, program=program.path)
        found[f"{program}, Sentinel"] = System(partial(start, waits=False), sentinels.SETTINGS)
        found[f"{program}, Sentinel, WAITAOF"] = System(
            partial(start, waits=True), "the same, but a write counts only if WAITAOF confirms a replica's disk")
    else:
        skipped.append(sentinels.MISSING)
    if program := etcd.find(etcd_path):
        found[str(program)] = System(partial(trios.of_etcd, program=program.path), "the defaults")
    else:
        skipped.append(etcd.missing())
    return found, skipped


def run(known: Mapping[str, System], skipped: Sequence[str], seconds: float, console: Console) -> dict[str, Any]:
    """Let a fresh copy of each system suffer each fault for `seconds`. Ctrl-C or an error keeps finished rows."""
    print_notes(console, *(f"skipped: {why}" for why in skipped))
    rows: list[Row] = []
    more = {}
    settings = {
        "seconds": seconds, "clients": REPLICAS, "interval_ms": 1000 * INTERVAL_S, "timeout_s": trios.TIMEOUT_S,
        "systems": {name: system.settings for name, system in known.items()}, "skipped": list(skipped),
    }  # fmt: skip
    with (
        results.workspace() as (directory, facts),
        results.keeping(lambda: results.result("outage", facts, settings, rows) if rows else None),
        Steps(len(known) * len(FAULTS), console) as step,
    ):
        try:
            for name, fault in product(known, FAULTS):
                step(f"{name}: {fault}")
                with known[name].start(directory / str(len(rows)), Fault(fault)) as trio:
                    rows.append(row := {"system": name, "fault": fault, **measure(trio, seconds)})
                print_notes(console, f"{name}, {FAULTS[fault]}: {row['lost']:,} of {row['acknowledged']:,} writes lost")
        except KeyboardInterrupt:
            if not rows:
                raise
            more["incomplete"] = "interrupted"
    return results.result("outage", facts, settings, rows, **more)


def measure(trio: Trio, seconds: float) -> Row:
    """Make the master fail under writes, bring it back, and look for each write that was acknowledged."""
    with _clients(trio) as acknowledged:
        wait_until(lambda: all(acknowledged), "writes by all clients")
        time.sleep(BEFORE_S)
        victim, struck = trio.master(), time.monotonic()
        trio.strike(victim)
        time.sleep(seconds)
        trio.mend(victim)
        mended_s = time.monotonic() - struck
        time.sleep(AFTER_S)
    times = {key: at - struck for of_client in acknowledged for key, at in of_client.items()}
    return tally(times, trio.keys(), mended_s)


def tally(times: Mapping[bytes, float], keys: set[bytes], mended_s: float) -> Row:
    """Return the figures of writes that were acknowledged so many seconds after the fault, if `keys` remain."""
    kept, lost = ([at for key, at in times.items() if (key in keys) == is_kept] for is_kept in (True, False))
    end_s = mended_s + AFTER_S
    edges = np.arange(-BEFORE_S, end_s, STEP_S).round(3)
    return {
        "acknowledged": len(times), "lost": len(lost), "mended_s": mended_s,
        "pause_ms": 1000 * float(np.diff([0, *sorted(at for at in kept if 0 < at < end_s), end_s]).max()),
        "times_s": edges[:-1].tolist(), "kept_rps": (np.histogram(kept, edges)[0] / STEP_S).tolist(),
        "lost_rps": (np.histogram(lost, edges)[0] / STEP_S).tolist(),
    }  # fmt: skip


@contextmanager
def _clients(trio: Trio) -> Iterator[list[dict[bytes, float]]]:
    """Write new keys from each machine, and yield when each was acknowledged. No write is repeated.

    A client goes to the next machine if it is refused a connection, which only a dead server does.
    """
    stop = threading.Event()
    acknowledged: list[dict[bytes, float]] = [{} for _ in range(REPLICAS)]

    def write_from(home: int) -> None:
        def await_turn() -> bool:  # the clients take turns, and make up for none that they have missed
            return not stop.wait((home * INTERVAL_S / REPLICAS - time.monotonic()) % INTERVAL_S)

        at, keys = home, (b"%d:%d" % (home, n) for n in count())
        while await_turn():
            try:
                with trio.client(at) as write:
                    while write(key := next(keys)):
                        acknowledged[home][key] = time.monotonic()
                        if not await_turn():
                            return
            except OSError as error:
                at = (at + isinstance(error, ConnectionRefusedError)) % REPLICAS

    with ThreadPoolExecutor(REPLICAS) as pool:
        try:
            ends = pool.map(write_from, range(REPLICAS))
            yield acknowledged
        finally:
            stop.set()
        list(ends)  # raises what a client has raised


def tables(result: dict[str, Any]) -> Parts:
    """Yield each system's pause and losses."""
    settings = result["settings"]
    title = f"the master fails for {settings['seconds']:g} s"
    table = Table.headed(title, "system", "fault", "pause, ms", "acknowledged", "of those, lost")
    for row in result["rows"]:
        figures = (f"{row[key]:,.0f}" for key in ("pause_ms", "acknowledged", "lost"))
        table.add_row(row["system"], row["fault"], *figures)
    yield table
    yield f"a client beside each server writes every {settings['interval_ms']:g} ms; the master's is cut off with it"
    yield "pause: the longest time without an acknowledged write that was kept"
    yield from (f"{name}: {text}" for name, text in settings["systems"].items())


show = Printer(tables)
