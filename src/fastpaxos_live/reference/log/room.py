"""Room on the disks of this replica and its peers."""

from typing import TYPE_CHECKING

from ...codec.frames import Frame, value_header
from ...spec.drops import DROP_DISK_FULL, DROP_DISK_LATE
from ...spec.formats import ACCEPT, OPERATIONS, VALUE_BYTES
from ...spec.limits import DISK_BYTES_HIGH, SLOTS

if TYPE_CHECKING:
    from .paxos import PaxosLog


class Rooms:
    """One replica's knowledge of the room on all disks."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        # By how many bytes the log of each peer may still grow (0: it has no limit) ...
        self.left = dict.fromkeys(log.others, 0)
        self.short = False  # the next entry does not fit into this replica's log
        self.told = dict.fromkeys(log.others, 0)  # ... when the peer had everything that was sent here before this time

    def own(self) -> int:
        """Return how many bytes this replica's log may grow, for its peers; 1 if the next entry does not fit."""
        left = self.log.disk.left()
        return 1 if left and self.short else left

    def full(self, size: int = 0) -> bool:
        """Return whether this replica, or too many peers, lack room for a value with `size` bytes of operations.

        There must also be room to propose the value and everything in flight once more, as a new master may have to.
        """
        log = self.log
        if not (log.disk.limit or any(self.left.values())):
            return False
        count, flying = log.entries.in_flight()
        need = flying + 2 * (size + VALUE_BYTES) + (count + 1) * log.disk.record()
        links = log.wire.links
        lack = {
            peer for peer, room in self.left.items()
            if room and links[peer][0].up and room < need + self._unseen(peer)
        }  # fmt: skip
        fit = 1 + sum(links[peer][0].up for peer in log.others if peer not in lack)
        return log.disk.full(need) or len(lack) > 0 and fit < log.quorum

    def _unseen(self, peer: int) -> int:
        # Bytes of proposals that may not have been in the peer's log when it reported its room.
        log, size = self.log, 0
        for instance in range(log.reign.proposed, log.reign.acked[peer], -1):
            entry = log.entries.slots[instance % SLOTS]
            if entry is None or entry.instance != instance or entry.sent < self.told[peer]:
                break
            size += len(entry.value) + log.disk.record()
        return size

    def note(self, peer: int, room: int, sent: int) -> None:
        """Note the room that a peer reported; `sent` is when the message that it answers was sent, 0 if unknown."""
        self.told[peer] = max(self.told[peer], sent)
        if room != self.left[peer]:
            self.left[peer] = room
            self.log.timers.due = 0  # a boost may have waited for room

    def cramped(self) -> bool:
        """Return whether a boost would use up the room that a replica keeps for elections."""
        return any(room and self.log.wire.links[peer][0].up for peer, room in self.left.items()) or self.full()

    def no_room(self, frame: Frame) -> bool:
        """Return whether a frame must be dropped because the disk lags or is full.

        A full disk still takes the entries that a new master needs, as far as the files reach. The same holds for an
        entry that is in the log already and turns out to be chosen: it is written once more.
        """
        disk = self.log.disk
        if disk.backlog() > 2 * DISK_BYTES_HIGH:
            self.log.dropped[DROP_DISK_LATE] += 1
            return True
        if not disk.full(len(frame.payload)):
            return False
        if not disk.ends(len(frame.payload)):
            if frame.flags if frame.type == ACCEPT else self.log.entries.accepted_at(frame.instance):
                return False
            if value_header(frame.payload).kind != OPERATIONS:
                return False
        self.short = True
        self.log.dropped[DROP_DISK_FULL] += 1
        return True
