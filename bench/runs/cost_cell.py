"""What a replica's process costs an operation under steady load: system calls, page faults, disk and processor."""

import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from fastpaxos_live.disk.names import snapshot_instance
from fastpaxos_live.testing import LONG_LEASE, Cell

from ..load import generator, process_counts, writes
from ..load.errors import LoadError
from ..load.generator import Load
from ..systems import builds, clusters
from ..systems.contestants import REPLICAS, SHIPPED
from .cost_core import ROLES, Counts

SLICE_S = 0.2  # of load between two readings
WARM_SHARE = 0.15  # of the time, before the first reading that counts
READS_SHARE = 0.2  # of the time, for a load without writes: it has no snapshots to wait for


@dataclass(frozen=True)
class Reading:
    """The totals of a replica's process, and of the load, at one moment."""

    totals: Counts
    operations: int
    writes: int
    snapshot: int  # the instance of its newest one


def measure(
    source: Path, load: Load, seconds: float, system_calls: bool, directory: Path, is_single: bool = False
) -> dict[str, Counts]:
    """Return the counts an operation, by role, in a fresh cell of the package below `source`. Raises LoadError.

    Unless `is_single`, it is in a cluster of the load's `cells`. The others are idle, and have one replica each.
    """
    env = {i: builds.variables(source) for i in range(1, REPLICAS + 1)}
    with ExitStack() as stack:
        place = stack.enter_context(tempfile.TemporaryDirectory(dir=directory))
        # With a long lease, other work on the machine does not cost the master its place.
        cell = stack.enter_context(Cell(place, REPLICAS, limits=SHIPPED, lease=LONG_LEASE, env=env, with_parent=True))
        master = cell.master()
        builds.require_running(source, cell.pid(master), f"r{master}")
        stack.enter_context(clusters.joined(cell, Path(place), 1 if is_single else load.cells))
        writes.fill(cell.ports[master], load.keys, load.value_bytes, cells=load.cells)
        master = cell.master()  # it may have changed meanwhile
        ids = (master, master % REPLICAS + 1)
        counters = {
            i: stack.enter_context(process_counts.system_call_counters(cell.pid(i))) if system_calls else []
            for i in ids
        }
        readings = _readings(cell, master, counters, load, seconds * (READS_SHARE if load.read_share == 1 else 1))
        cell.check_alive()
        if cell.master() != master:
            raise LoadError("the master changed during the measurement")
    return {role: per_operation(readings[i], load.value_bytes) for role, i in zip(ROLES, ids, strict=True)}


def _readings(
    cell: Cell, master: int, counters: dict[int, list[int]], load: Load, seconds: float
) -> dict[int, list[Reading]]:
    """Load the master; return the readings of the replicas in `counters`, at least two of each."""
    found: dict[int, list[Reading]] = {i: [] for i in counters}
    operations = written = 0
    with generator.connected(cell.ports[master], load.shape.clients) as sockets:
        begin = time.monotonic()
        while time.monotonic() < begin + seconds or len(found[master]) < 2:
            measured = generator.drive(sockets, load.requests(), load, SLICE_S).flawless("load")
            operations += measured.answered
            written += int(measured.counts[0].sum())
            if time.monotonic() >= begin + seconds * WARM_SHARE:
                for i in counters:
                    newest = max(snapshot_instance(path.name) or 0 for path in cell.data(i).iterdir())
                    found[i].append(Reading(process_counts.read(cell.pid(i), counters[i]), operations, written, newest))
    return found


def per_operation(readings: Sequence[Reading], value_bytes: int) -> Counts:
    """Return the counts an operation, from the end of one snapshot to the end of another if there are two.

    Snapshots and new log files come in bursts; only whole cycles have their true share. `snapshot_cycles` is their
    number, or 0 if the counts are of all readings. `operations` is how many were counted.
    """
    ends = [now for before, now in zip(readings, readings[1:], strict=False) if now.snapshot != before.snapshot]
    first, *_, last = ends if len(ends) > 1 else readings
    operations, values = last.operations - first.operations, (last.writes - first.writes) * value_bytes
    found = {name: (total - first.totals[name]) / operations for name, total in last.totals.items()}
    if values and "disk_bytes" in found:
        found["disk_bytes_a_byte"] = found["disk_bytes"] * operations / values
    return found | {"snapshot_cycles": max(0, len(ends) - 1), "operations": operations}
