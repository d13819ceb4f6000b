"""Starts, watches and stops local cells. A single cell is a cluster of one that needs no joining."""

import math
import time
from collections.abc import Callable, Iterator, Sequence

from ..errors import CommandFailed
from ..health.verdict import Report
from .replicas import Replicas

POLL_S = 0.1  # until the cells are ready
READY_S = 5.0  # after this, problems are told, and a cell with a master is ready even if a replica is silent
HEAD_START_S = 0.5  # of the first replica, so that it is usually the master: clients then need no other address
REFRESH_S = 1.0  # between two polls of cells that are ready
STOP_S = 10.0  # a replica that has not stopped by then is killed


def start(
    cells: Sequence[Replicas], on_delay: Callable[[list[Report]], object], join: Callable[[], bool] = lambda: True
) -> list[Report] | None:
    """Return the cells' reports once they are ready, or None if a stop is requested. Raises CommandFailed.

    `join` is called until it returns that the cells are a cluster.
    """
    for child in (child for cell in cells for child in cell.children[:1]):
        child.start()
    others = [child for cell in cells for child in cell.children[1:]]
    if others and cells[0].signals.wait(HEAD_START_S):
        return None
    for child in others:
        child.start()
    quiet_until, give_up_at = time.monotonic() + READY_S, math.inf  # silent replicas are waited for until then
    for reports in watch(cells, POLL_S):
        now = time.monotonic()
        if all(map(Replicas.has_master, cells, reports)):
            give_up_at = min(give_up_at, now + READY_S)
            if (now >= give_up_at or all(map(Replicas.is_whole, cells, reports))) and join():
                for cell in cells:
                    cell.ready = True
                return reports
        if now > quiet_until:
            on_delay(reports)
    return None


def watch(cells: Sequence[Replicas], pause_s: float = REFRESH_S) -> Iterator[list[Report]]:
    """Restart replicas, and yield the cells' reports, until a stop is requested. Raises CommandFailed."""
    while True:
        reports: list[Report] = []
        for cell in cells:
            if cell.signals.wait(0 if reports else min(one.pause(pause_s) for one in cells)):
                return
            try:
                reports.append(cell.poll())
            except CommandFailed as error:
                # Without restarts, the others go on without a cell that has ended.
                if not cell.ready or not any(child.is_running() for one in cells for child in one.children):
                    raise CommandFailed(f"{cell.cell.name}: {error}" if cells[1:] else str(error)) from None
                reports.append(cell.poll())
        yield reports


def stop(cells: Sequence[Replicas]) -> None:
    """Send SIGTERM to all replicas, and SIGKILL to those that still run after STOP_S."""
    for child in (child for cell in cells for child in cell.children):
        child.terminate()
    deadline = time.monotonic() + STOP_S
    for cell in cells:
        for child in cell.children:
            child.wait(deadline)
        cell.asker.close()
