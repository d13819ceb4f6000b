"""Recovery of a replica, observed by the checks."""

from collections.abc import Callable
from typing import Any

from ...interfaces import Replica

REPLAY_BYTES = 64 << 10


class Replay:
    """A replica during recovery, fed in pieces so that the checks see everything that it applies.

    All other methods are the replica's.
    """

    def __init__(
        self, replica: Replica, applied: Callable[[list[tuple[int, int]]], None],
        begins: Callable[[int], None] = lambda instance: None,
    ) -> None:
        """`begins` is called with the instance after which the log begins."""
        self.made = replica
        self.begins = 0  # the log begins after this instance
        self._applied = applied
        self._begins = begins
        # The host asks for these after most turns, and `__getattr__` takes ten times as long as the call.
        self.delivered, self.members_instance = replica.delivered, replica.members_instance
        self.incarnation, self.needs_from = replica.incarnation, replica.needs_from

    def __getattr__(self, name: str) -> Any:
        return getattr(self.made, name)

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        """Begin the log as Replica.begin_log does."""
        self.made.begin_log(position, instance, history, members)
        self.begins = instance
        self._begins(instance)

    def feed_log(self, data: bytes) -> int:
        """Feed a part of the log, as Replica.feed_log does."""
        at, size = 0, REPLAY_BYTES
        while at < len(data):
            consumed = self.made.feed_log(data[at : at + size])
            self._applied(self.made.applied())
            if not consumed:
                if at + size >= len(data):
                    break
                size *= 2
            at += consumed
        return at
