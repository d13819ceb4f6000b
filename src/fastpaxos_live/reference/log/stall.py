"""Detection of a disk that hangs without an error.

Heartbeats and echoes need no disk, so no peer would notice. A replica whose write group has been under way for too long
gives no promises and does not run for election. If it is master, and the disks of a majority made progress meanwhile,
its mastership ends: that majority can do without it.
"""

from typing import TYPE_CHECKING

from . import machines as M

if TYPE_CHECKING:
    from .events import Events
    from .paxos import PaxosLog

STALL_US_MIN = 1_000_000  # the disk hangs if a write group takes longer than this, and than STALL_LEASES
STALL_LEASES = 4


class Stall:
    """The watch over one replica's disk."""

    def __init__(self, log: "PaxosLog", lease_us: int) -> None:
        self.log = log
        self.limit = max(STALL_US_MIN, STALL_LEASES * lease_us)
        self.since = 0  # when the group under way was handed to the disk ...
        self.acked: list[int] = []  # ... and the instances that peers had acknowledged then
        self.sync_us = 0  # how long a group takes until it is durable, smoothed

    def begin(self) -> None:
        """Note that a group is handed to the disk."""
        self.since = self.log.now
        self.acked = self.log.reign.acked.copy()

    def end(self) -> None:
        """Note that the group is durable."""
        took = self.log.now - self.since
        # One write that takes long, as on a machine that was asleep, says little about the next ones.
        self.sync_us = (3 * self.sync_us + min(took, 2 * self.sync_us + 1000)) // 4 if self.sync_us else took

    def lasts(self) -> bool:
        """Return whether the disk hangs."""
        return bool(self.log.disk.writing) and self.log.now > self.since + self.limit

    def watch(self) -> None:
        """End this replica's mastership if its disk hangs and a majority can do without it."""
        if self.log.reign.state == M.REIGN_IDLE or not self.lasts():
            return
        acked = self.log.reign.acked
        moved = sum(acked[peer] > self.acked[peer] for peer in self.log.others)
        if moved >= self.log.quorum:
            self.log.events.raise_event(M.M_STALLED)
            self.log.events.apply_chosen()  # clients that wait for the master get their replies now


class HasStall:
    """The end of a mastership on request, for the layer above."""

    events: "Events"

    def pretend_deposed(self) -> None:
        """See `_api.Replica.pretend_deposed`."""
        self.events.raise_event(M.M_LOST)
        self.events.apply_chosen()
