"""Free space on the disks of this replica and its peers. Writes are refused while a new master can still take over.

A full disk drops new entries, except those without which a new master would never serve: entries that it takes over,
its epoch entry, an entry that has found no majority for a lease, the empty entry that brings a follower to its number,
and learned entries that this log has already accepted. So a master admits a write only while there is space for it
twice, and for all that is in flight once more. A full log also records its commit index at once, since no later write
may carry it, and after a restart the replica would propose chosen entries again.

The driver reports a full disk as a log position, so the core can refuse writes in time and keep a reserve.
"""

from dataclasses import dataclass

from ...codec.frames import Frame, value_header
from ...spec.drops import DROP_DISK_FULL, DROP_DISK_LATE
from ...spec.formats import ACCEPT, OPERATIONS, VALUE_BYTES, VOTER
from .disk import LogDisk
from .entries import Entries
from .machines import Reign
from .members import Members
from .peer import Peer


@dataclass(slots=True)
class Space:
    """Decides which entries still fit."""

    reign: Reign
    disk: LogDisk
    entries: Entries
    peers: list[Peer]
    members: Members
    dropped: list[int]
    limited_peers: int = 0  # how many have `free_bytes`

    def note(self, peer: Peer, free_bytes: int, sent: int) -> None:
        """Note the free space in a peer's reply to a frame that was sent at that time; 0: the time is unknown."""
        self.limited_peers += (free_bytes > 0) - (peer.free_bytes > 0)
        peer.free_bytes, peer.free_at = free_bytes, max(peer.free_at, sent)

    def is_full(self, size: int = 0) -> bool:
        """Return whether this replica, or too many peers, lack space for an entry with `size` bytes of operations.

        There must also be space to propose it and all entries in flight once more, as a new master may have to.
        """
        disk = self.disk
        if not (disk.limit or self.limited_peers):
            return False
        flight = self.entries.in_flight()
        need = flight.size + 2 * (size + VALUE_BYTES) + (flight.entries + 1) * disk.overhead()
        fits = [
            not 0 < self.peers[id].free_bytes < need + self._unreported(id) for id in self._voters()
        ]  # fmt: skip
        return disk.is_full(need) or not all(fits) and 1 + sum(fits) < self.members.quorum

    def _voters(self) -> list[int]:
        # The other voters that are connected.
        records = self.members.records
        return [id for id, peer in enumerate(self.peers) if peer.links[0].up and records[id].standing == VOTER]

    def _unreported(self, id: int) -> int:
        # Bytes of proposals that may not have been in the peer's log when it reported its free space.
        size = 0
        for instance in range(self.reign.proposed, self.reign.acked[id], -1):
            entry = self.entries.find(instance)
            if entry is None or entry.sent < self.peers[id].free_at:
                break
            size += len(entry.value) + self.disk.overhead()
        return size

    def is_low(self) -> bool:
        """Return whether a boost would use space that a replica reserves for elections."""
        return self.limited_peers > 0 and any(self.peers[id].free_bytes for id in self._voters()) or self.is_full()

    def drops(self, frame: Frame) -> bool:
        """Return whether an ACCEPT or LEARN is dropped because the disk is far behind, or full.

        A full disk still takes the entries that a new master needs, as long as they fit into its files. The same holds
        for an entry that is in the log already and turns out to be chosen: it is written once more.
        """
        disk = self.disk
        if disk.is_overrun():
            self.dropped[DROP_DISK_LATE] += 1
            return True
        if not disk.is_full(len(frame.payload)):
            return False
        if not disk.is_exhausted(len(frame.payload)):
            is_needed = frame.flags if frame.type == ACCEPT else self.entries.accepted_at(frame.instance)
            if is_needed or value_header(frame.payload).kind != OPERATIONS:
                return False
        disk.out_of_space = True
        self.dropped[DROP_DISK_FULL] += 1
        return True
