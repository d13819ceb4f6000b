"""The limit for the memory of the store.

The master refuses writes once the store exceeds it, before they get into the log. A value in the log has its effect on
every replica, whatever the replica's limit is. The log and the clients have other limits, and do not count here: a
client could delete nothing to make room there.
"""

from typing import TYPE_CHECKING

from ...codec.ops import op_has
from ...spec.limits import GROWN_SHARE, INSTANCE_MAX
from ...spec.operations import NEEDS_MEMORY
from ..commands.sessions import is_settled

if TYPE_CHECKING:
    from .state import ReplicaState

ERR_MEMORY = b"-OOM command not allowed when used memory > 'maxmemory'.\r\n"
ERR_EXEC_MEMORY = b"-EXECABORT Transaction discarded because of: " + ERR_MEMORY[1:]


class MemoryLimit:
    """The limit of one replica."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica
        self.flying = 0  # bytes that the store may need more for values in flight
        self.refused = 0  # requests
        self.peak = 0  # the most bytes used so far
        self.set(replica.config.get("memory_bytes_max", 0))

    def set(self, size: int) -> None:
        """Set the limit; 0 means none."""
        self.most = size or INSTANCE_MAX

    def is_exceeded(self) -> bool:
        """Return whether the store exceeds the limit."""
        return self.replica.dbs.shared.memory > self.most

    def is_full(self) -> bool:
        """Return the same, unless hidden keys are still to be removed: then there is soon more memory."""
        dbs = self.replica.dbs
        return self.is_exceeded() and not 0 < dbs.next_deadline <= dbs.shared.time_ms

    def may_be_exceeded(self) -> bool:
        """Return whether the store does not exceed the limit, but may do so by far with the writes under way.

        They often need much less: if they replace values, or do nothing. So further writes wait for their outcome.
        """
        replica = self.replica
        more = self.flying + replica.open.growth.memory
        return not self.is_exceeded() and replica.dbs.shared.memory + more > self.most + self.most // GROWN_SHARE

    def refuses(self, operation: bytes) -> bool:
        """Return whether there is no memory for this write. A repetition needs none, and gets its first reply."""
        needed = self.is_exceeded() and op_has(operation, NEEDS_MEMORY)
        return needed and not is_settled(self.replica.dbs, operation)

    def look(self) -> None:
        """Account for the values in flight, which have changed."""
        *flying, _ = self.replica.keeping.growths()
        self.flying = sum(growth.memory for growth in flying)

    def end_turn(self) -> None:
        """Note how much is used."""
        self.peak = max(self.peak, self._used())

    def _used(self) -> int:
        replica = self.replica
        return replica.dbs.shared.memory + replica.log.memory() + replica.keeping.bytes

    def shown(self) -> dict:
        """Return the account as `_api.Memory` has it."""
        replica, used = self.replica, self._used()
        return {
            "used": used,
            "peak": max(self.peak, used),
            "store": replica.dbs.shared.memory,
            "entries": replica.dbs.shared.memory - replica.dbs.table_memory,
            "log": replica.log.memory(),
            "clients": replica.keeping.bytes,
            "limit": self.most if self.most < INSTANCE_MAX else 0,
            "refused": self.refused,
        }
