"""Runs a repair (`host/cluster/repair.py`) on real cells, and takes a cell out of its cluster."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from ...host.cluster.calls import Leave, Look, Refusal, Request, View
from ...host.cluster.repair import Repairer
from ...spec.cluster import PHASE_IDLE
from .cells import Cluster, Remote, as_command
from .joining import equip, join


@dataclass
class _Actions:
    """Implements `host.cluster.repair.Actions`."""

    cluster: Cluster
    report: Callable[[str], None]

    def call(self, request: Request) -> View:
        cell = self.cluster.cells[request.cell]
        try:
            return cell.call(request)
        except Refusal as refusal:
            cell.explain_wait(refusal)
            raise

    def join(self, id: int, model: int) -> None:
        equip(self.cluster.cells[id], self.cluster.cells[model], self.report)
        join(self.cluster, self.cluster.cells[id], is_suspended=True)

    def say(self, line: str) -> None:
        self.report(line)

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000


def repair(
    cluster: Cluster, say: Callable[[str], None], *, accepts_loss: bool, is_dry: bool, patience_s: float
) -> bool:
    """Return whether there was something to repair. Raises CommandFailed."""
    with as_command():
        actions = _Actions(cluster, say)
        return Repairer(cluster, actions, accepts_loss=accepts_loss, is_dry=is_dry, patience_s=patience_s).run()


def leave(cell: Remote, patience_s: float) -> None:
    """Delete the map of a cell, once it has swept. Raises CommandFailed."""

    def due(view: View) -> Leave | Look | None:
        return None if view.map is None else Leave(cell.id) if view.phase == PHASE_IDLE else Look(cell.id)

    cell.ensure(due, patience_s)
