"""Cells and measurements that get through on a busy machine, only more slowly."""

from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

import redis

from fastpaxos_live import busy_machine
from fastpaxos_live.testing import Cell

from ..load import generator, writes
from ..load.generator import Load, Measured
from ..load.measuring import steady
from . import distance
from .contestants import SHIPPED, master_port

# A starved master renews the default lease too late to serve, and can't end a hand-over in it. A start waits for one
# lease. Rare heartbeats keep an idle cell quiet.
LEASE = {"replica_ms": 2000, "master_ms": 1800, "heartbeat_ms": 100, **busy_machine.LEASE}
# Without undo files, old log files go at once, as in a cell that has run for long; they would take gigabytes.
LIMITS = {**SHIPPED, "write_timeout_ms": 60_000, "wait_master_ms": 60_000, "undo_s": 0}
ATTEMPTS = 20  # a master that hardly gets a processor hands over, at first after seconds and then ever more rarely
WINDOW_MAX_S = 16.0  # to which a window is extended if it ends before a request is answered


def new_cell(stack: ExitStack, directory: Path, delay_ms: float, limits: Mapping[str, int], **options: Any) -> Cell:
    """Return such a cell, as `distance.new_cell` does."""
    return distance.new_cell(stack, directory, delay_ms, lease=LEASE, limits={**LIMITS, **limits}, **options)


def at_master[T](cell: Cell, name: str, work: Callable[[int], T]) -> T:
    """Return the result of `work` at the master's port; it is repeated if the master changes. Raises LoadError."""
    return steady(name, partial(_master_port, cell), work, ATTEMPTS)


def fill(cell: Cell, keys: int, value_bytes: int, prefix: str) -> None:
    """Write the keys. A hand-over does not start it again. Raises LoadError."""
    writes.fill(_master_port(cell), keys, value_bytes, prefix)


def window(port: int, load: Load, seconds: float, name: str) -> Measured:
    """Measure for that time, or longer if nothing is answered in it. Raises LoadError, which begins with `name`."""
    try:
        return generator.measure(port, load, seconds).flawless(name)
    except generator.Unanswered:  # a busy machine may not even run the generator in so short a time
        if 4 * seconds > WINDOW_MAX_S:
            raise
        return window(port, load, 4 * seconds, name)


def _master_port(cell: Cell) -> int:
    """Return the master's port. INFO at a follower waits for a heartbeat, which would take longer than the windows."""
    masters = []
    for id in cell.running():
        with suppress(redis.RedisError), cell.client(id, timeout=2.0) as client:
            masters += [id] * (client.role()[0] == b"master")
    return cell.ports[masters[0]] if len(masters) == 1 else master_port(cell)
