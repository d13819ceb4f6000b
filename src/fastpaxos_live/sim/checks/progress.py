"""Liveness under load: after the last fault, and while clients go on writing, replicas catch up and logs get shorter.

Both also happen in an idle cell if they are far too slow. So a run with a steady load keeps it up until they have.
"""

from typing import TYPE_CHECKING

from ...disk.segments import file_name

if TYPE_CHECKING:
    from ..cell.node import Node
    from ..cell.world import World

CLOSE_DISTANCES = 4  # a replica has caught up if it lags by at most a lease and this many times `Plan.distance_us`


class Progress:
    """The progress of a cell since this object was made."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._instance = len(world.check.values)  # applied by then
        self._segments = {node.id: node.writer.durable // world.plan.segment_bytes for node in world.nodes[1:]}  # full

    def missing(self) -> str | None:
        """Return what has not happened yet, or None."""
        nodes = self._world.nodes[1:]
        return next(filter(None, (*map(self._lag, nodes), *map(self._uncompacted, nodes))), None)

    def _lag(self, node: Node) -> str | None:
        world, plan = self._world, self._world.plan
        if node.replica is None:
            return f"replica {node.id} is down"
        applied, applied_at = world.check.views[node.id].applied, world.check.applied_at
        lag_us = world.now - applied_at[applied] if applied < len(applied_at) else 0
        if lag_us > plan.lease_us + CLOSE_DISTANCES * plan.distance_us:
            return f"replica {node.id} has not caught up: it lags by {lag_us / 1e6:.1f} s"
        return None

    def _uncompacted(self, node: Node) -> str | None:
        plan = self._world.plan
        if node.replica is None or not (plan.snapshot_us or plan.snapshot_log_bytes or plan.disk_bytes):
            return None
        compacted = node.data_dir.meta.begins.instance
        if compacted < self._instance:
            return (
                f"replica {node.id} has not compacted its log: it begins after instance {compacted}, not "
                f"{self._instance}; {node.saving.taken} of {node.saving.begun} snapshots succeeded")
        old = {*map(file_name, range(self._segments[node.id]))}.intersection(node.disk.names())
        return f"replica {node.id} has not removed {min(old)}, which its log does not need" if old else None
