"""What a replica tells peers of another lineage: how its generation began, and when it has last taken a write.

The replica states the time of its last applied entry, but leaves out elections while its process has seen no write. A
recovery is never earlier than the logs in its directory.
"""

from ..disk.datadir import Meta
from ..interfaces import ReplicaDriver
from ..peers.lineage import RANDOM_BITS, is_recovered, restored_disk_id


def origin_of(meta: Meta, has_log: bool) -> int:
    """Return the origin of a disk's generation (`peers/lineage.py`), or 0. Below LEVEL_ORIGINS no file has it."""
    if meta.origin or not has_log:
        return meta.origin
    if is_recovered(meta.generation):
        return meta.generation >> RANDOM_BITS
    begins_with_backup = meta.disk_id == restored_disk_id(meta.generation, meta.replica_id, meta.begins.history)
    return meta.begins.history if begins_with_backup else 0


class LastWrite:
    """An upper bound for the time of the last write in a log that was just replayed, from then on.

    The bound is the time of the last applied entry. But it stays while this process sees only elections: those that
    start together with a recovered replica may elect one of them before they meet it.
    """

    def __init__(self, replica: ReplicaDriver) -> None:
        self._replica = replica
        self._replayed, self._replayed_ms = self._applied()

    def wall_ms(self) -> int:
        """Return the bound as a wall time; 0 for an empty log."""
        operations, wall_ms = self._applied()
        is_unchanged = operations == self._replayed and self._replica.highest() <= self._replica.delivered()
        return self._replayed_ms if is_unchanged else wall_ms

    def _applied(self) -> tuple[int, int]:
        status = self._replica.status() if hasattr(self._replica, "status") else None
        if status is None or "operations" not in status:  # a bare log has no times
            return 0, 0
        return status["operations"], status["time_ms"] and max(0, status["time_ms"] + status["clock_offset_ms"])
