"""What promises say about published messages, which are in no log entry (docs/internals/pushes.md).

A replica keeps its SerialRecord in memory only. So it has none from its start until a master sends it a new one.
"""

from dataclasses import dataclass

from .disk import LogDisk
from .machines import Acceptor
from .members import Members
from .peer import Peer


@dataclass(slots=True)
class Serials:
    """The record of this replica, and those of the promises that have elected it."""

    acceptor: Acceptor
    disk: LogDisk
    peers: list[Peer]
    members: Members
    promised: int = 0  # at the last look
    group: int = 0  # the write group whose durability covers that promise

    def note(self, number: int, epoch: int, awaited: int, applied: int) -> None:
        """Note a PUBLISHED that a master has sent at that number."""
        own = self.peers[self.members.me]
        if any(own.serial) or number >= self.acceptor.promised:  # an earlier master can't tell what was forgotten
            own.serial = max(own.serial, (epoch, awaited, applied))

    def look(self) -> None:
        """Note a new promise. Each tick does, so that no later write counts as a part of it."""
        if self.promised != self.acceptor.promised:
            self.promised, self.group = self.acceptor.promised, self.disk.frontier()

    def durable_promise(self) -> int:
        """Return the highest number promised, or 0 if a restart could lose it."""
        self.look()
        return self.promised if self.group <= self.disk.durable_group else 0

    def last(self) -> tuple[int, int]:
        """Return an epoch and a serial number after which no message was confirmed; zeroes if that is unknown.

        Only for a replica that has just been elected.
        """
        members = self.members
        records = [peer.serial for peer in self.peers if peer.clock_known]
        # An older record may lack what other voters have confirmed.
        count = sum(applied >= max(members.instance, 1) for _, _, applied in records)
        return max(records)[:2] if count + members.quorum > members.voters.bit_count() else (0, 0)
