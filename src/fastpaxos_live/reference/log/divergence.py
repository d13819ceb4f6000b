"""Detection of log divergence: a follower compares its log hash, a hash over all chosen entries, with its master's.

Logs diverge only after a disk has lost data and no replica noticed. A majority may then have chosen another entry at an
instance that this replica knows as chosen, and this replica must stop.
"""

from dataclasses import dataclass
from typing import NamedTuple

from ... import interfaces
from ...codec.frames import Frame
from ...spec.formats import HASH_RECORD_BYTES, HashRecord, packing
from .entries import LOW_HALF, Entries
from .machines import Acceptor
from .settings import Clock, Host

_RECORD = packing(HashRecord)


class Hashes(NamedTuple):
    """The payload of a heartbeat."""

    instance: int  # the last one that the master has applied
    hash: int  # of its log up to there
    state: int  # hash of its state there; 0: unknown


@dataclass(slots=True)
class Divergence:
    """One replica's comparisons with its master."""

    host: Host
    clock: Clock
    acceptor: Acceptor
    entries: Entries
    found: interfaces.Divergence = interfaces.Divergence(0, 0)
    same_number: int = 0  # of the master whose heartbeat was compared last
    same_sent: int = 0  # when that heartbeat was sent (us); 0: the states differed
    early: Hashes = Hashes(0, 0, 0)  # of a heartbeat that came before its instance was applied
    early_master: int = 0  # the sender of that heartbeat

    def hashes(self) -> bytes:
        """Return the payload of a heartbeat."""
        return _RECORD.pack(self.entries.applied, self.entries.hash & LOW_HALF, self.host.show_state())

    def compare(self, master: int, heartbeat: Frame) -> None:
        """Compare this log with that of the newest master, as far as this replica has applied it.

        If both have applied the same instance, the layer above compares the states. An older master is not compared: it
        will follow the newest one, and then find the difference itself.
        """
        if len(heartbeat.payload) < HASH_RECORD_BYTES or heartbeat.number < self.acceptor.promised:
            return
        entries = self.entries
        instance, hash, state = _RECORD.unpack_from(heartbeat.payload)
        if entries.is_indexed(instance) and entries.hash_at(instance) != hash:
            self.found = interfaces.Divergence(master, instance)
        elif state and instance == entries.applied:
            self.same_number = heartbeat.number
            self.same_sent = heartbeat.sent if self.host.hear_state(master, state) else 0
        elif state and self.early.instance <= entries.applied < instance:
            self.early, self.early_master = Hashes(instance, hash, state), master

    def compare_early(self) -> None:
        """Compare the states if an earlier heartbeat had the master's at the instance that was just applied.

        Under steady load a distant follower may lag at every heartbeat, and its snapshots wait for a comparison.
        """
        if self.early.instance == self.entries.applied and self.early.hash == self.entries.hash & LOW_HALF:
            self.host.hear_state(self.early_master, self.early.state)

    def note_refusal(self, peer: int, instance: int) -> None:
        """Note that a peer refused a FETCH, since its log hash up to this instance differs. Only a master is right."""
        if self.acceptor.master == peer and self.clock.now < self.acceptor.until:
            self.found = interfaces.Divergence(peer, instance)
