"""The history: a hash over all chosen values, in order. A follower compares its own with its master's.

Two histories differ only after a disk has forgotten something and no replica noticed. Then a majority may have chosen
another value where this replica knows a chosen one, and it must not go on.
"""

from typing import TYPE_CHECKING

from ...codec.frames import Frame, extend_log_hash
from ...spec.formats import HISTORY_BYTES, HistoryRecord, packing

if TYPE_CHECKING:
    from .paxos import PaxosLog

_RECORD = packing(HistoryRecord)


class History:
    """The history of one replica."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.state = 0
        self.same = 0, 0  # number of the master whose last heartbeat had the same state, and when it sent that (us)
        self.other = 0, 0  # the master with another history, and the instance up to which both were compared
        self.shown = 0, 0, 0, 0  # a master, and the record of a heartbeat that came before its instance was applied

    def extend(self, checksum: int) -> int:
        """Add the value applied next; return the hash up to there."""
        self.state = extend_log_hash(self.state, checksum)
        return self.state & 0xFFFFFFFF

    def record(self) -> bytes:
        """Return the payload of a heartbeat."""
        return _RECORD.pack(self.log.entries.applied, self.state & 0xFFFFFFFF, self.log.host.show_state())

    def compare(self, peer: int, frame: Frame) -> None:
        """Compare this history with that of the newest master, as far as this replica has applied it.

        If both have applied the same, the layer above compares the states. An older master is not compared: it will
        follow the newest one, and then find the difference itself.
        """
        if len(frame.payload) < HISTORY_BYTES or frame.number < self.log.acceptor.promised:
            return
        instance, hash, state = _RECORD.unpack_from(frame.payload)
        entries = self.log.entries
        if entries.begins < instance <= entries.applied and entries.history_at(instance) != hash:
            self.other = peer, instance
        elif state and instance == entries.applied:
            is_same = self.log.host.hear_state(peer, state)
            self.same = (frame.number, frame.sent) if is_same else (0, 0)
        elif state and self.shown[1] <= entries.applied < instance:
            self.shown = peer, instance, hash, state

    def compare_late(self) -> None:
        """Compare the states if a heartbeat has shown the master's after the instance that was just applied.

        Under a steady load a distant follower may still lag at each heartbeat, and its snapshots wait for a comparison.
        """
        peer, instance, hash, state = self.shown
        if instance == self.log.entries.applied and hash == self.state & 0xFFFFFFFF:
            self.log.host.hear_state(peer, state)

    def same_sent(self, number: int) -> int:
        """Return when the master with this number sent its last heartbeat (us), if that had the same state; else 0."""
        return self.same[1] if self.same[0] == number else 0

    def differ(self, peer: int, instance: int) -> None:
        """Note that a peer sends no entries, since those up to this instance are others there.

        Only the master's history counts.
        """
        acceptor = self.log.acceptor
        if acceptor.master == peer and self.log.now < acceptor.until:
            self.other = peer, instance
