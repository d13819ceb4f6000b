"""Receipts: a message that is in no log entry is confirmed once a majority knows its serial number.

A receipt counts if its sender had promised just the master's number. Each later promise of that replica then names the
serial number (log/serials.py). docs/internals/pushes.md has the argument.

Each of these simpler rules is wrong:

* A heartbeat confirms a message. It overtakes the message, on the other channel.
* Any receipt counts. Its sender may have elected the next master already.
* A restarted replica has confirmed nothing. It and the dead master may have been the majority.
* All replicas take logged messages from the log. After `PUBLISH a`, a script's entry overtakes the frame of `a`.
* A PUBLISH without a reply is sent to the next master. Some subscribers get it twice.
* Each failover closes all subscribers. They lose what is published until they are back.
"""

from ...codec.frames import Frame
from ...spec.formats import RECEIPT
from ...spec.limits import REPLICAS_MAX
from ..log.paxos import PaxosLog

PARTNERS_MASK = (2 << REPLICAS_MAX) - 1


class Receipts:
    """Those that one replica collects as master, and the one that it owes."""

    def __init__(self, log: PaxosLog) -> None:
        self.log, self._me = log, log.given_settings().replica
        self.number = 0  # at which it has served last
        # Serial numbers of that epoch.
        self.awaited = 0  # of the last frame that needs receipts; it may not have left yet
        self.confirmed = 0  # of the last one that has them
        self._taken = [0] * (REPLICAS_MAX + 1)  # by replica: of its last receipt
        self._counted = [0] * (REPLICAS_MAX + 1)  # the same for the receipts that count
        self._owed: tuple[int, int, int, int] | None = None  # the master with its number, the epoch, the serial number
        self._is_announced = False  # a receipt that does not count has gone ahead of that one

    # --- at the master
    def begin_epoch(self) -> None:
        self.awaited = self.confirmed = 0
        self._taken = [0] * (REPLICAS_MAX + 1)

    def begin_count(self, number: int) -> None:
        """Count only new receipts: the master has another number, or other members."""
        self.number, self._counted = number, [0] * (REPLICAS_MAX + 1)

    def note_sent(self, applied: int, epoch: int) -> None:
        """Note that all frames up to `awaited` have left."""
        self.log.note_serial(self.log.promised(), epoch, self.awaited, applied)
        self._count(self._me, self.awaited)

    def on_frame(self, peer: int, frame: Frame) -> None:
        """Take a receipt for this master's epoch."""
        serial = min(frame.instance, self.awaited)
        self._taken[peer] = max(self._taken[peer], serial)
        if frame.sent == self.number and self.log.counts_vote(peer, frame.incarnation):
            if partners := frame.extra & PARTNERS_MASK:
                self.log.note_partners(peer, partners)
            self._count(peer, serial)

    def _count(self, id: int, serial: int) -> None:
        counted = self._counted
        counted[id] = max(counted[id], serial)
        if serial > self.confirmed:
            self.confirmed = max(self.confirmed, self.log.reached_by_majority(counted))

    def is_taken_by_all(self, serial: int) -> bool:
        """Return whether each peer that is heard has had this frame, or found a gap."""
        log = self.log
        return all(id == self._me or self._taken[id] >= serial or not log.is_heard(id) for id in log.ids())

    # --- at the others
    def owe(self, peer: int, number: int, epoch: int, serial: int) -> None:
        if self._owed is None or (epoch, serial) >= self._owed[2:]:
            self._owed, self._is_announced = (peer, number, epoch, serial), False

    def send(self) -> None:
        """Send the receipt that is owed. A voter's is sent again once it has the promise with which it counts."""
        if self._owed is None:
            return
        log, (peer, number, epoch, serial) = self.log, self._owed
        promised = log.durable_promise()
        is_final = promised >= number or not log.incarnation()
        if is_final or not self._is_announced:  # a hand-over must not wait for this replica's disk
            log.send(peer, 1, log.frame(RECEIPT, number=epoch, instance=serial, sent=promised, extra=log.partners()))
        self._owed, self._is_announced = None if is_final else self._owed, True
