"""Messages go from the master to all peers, in numbered frames outside of the log (docs/internals/pushes.md).

The reply to a read that has published waits for `receipts.py`. A message in a write is *logged*, and confirmed by its
entry. `arrivals.py` has the receiving side.

A transaction that only tests and publishes waits for a log entry as well, since the lease check could hold back its
reply but not its message. The master repeats its last serial number four times a second, and when a link opens. It does
that on the channel of the messages, since a heartbeat would overtake them.

In a cluster, frames also count the messages for the other cells. So a new master knows how many its predecessor had,
and reports a gap to a cell that has fetched fewer. A hand-over gives those cells 50 ms. A master tells another cell
that it has got messages only when its own replicas have sent receipts for them.
"""

from ...codec.check import sound_size
from ...codec.frames import Frame
from ...codec.ops import op_encode
from ...spec import pushes as spec
from ...spec.formats import PUBLISHED, PUBLISHED_RECORD_BYTES, PublishedRecord, packing
from ...spec.levels import LEVEL_RECEIPTS
from ...spec.limits import REPLICAS_MAX
from ...spec.operations import OP_PUBLISH, PUBLISH_RELAYED, PUBLISHES
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .arrivals import Arrivals, Published
from .client import Client
from .clock import Clock
from .pushes import Pushes
from .receipts import Receipts

_RECORD = packing(PublishedRecord)


class Messages:
    """The messages of one replica."""

    def __init__(self, clock: Clock, log: PaxosLog, dbs: Databases, pushes: Pushes) -> None:
        self.clock, self.log, self.dbs, self.pushes = clock, log, dbs, pushes
        self.receipts, self.arrivals = Receipts(log), Arrivals(log, dbs, pushes)
        self.reader: Client | None = None  # whose read is running
        self.is_asked = False  # a client of this replica gets the reply of the write that another master has logged
        self._outbox = bytearray()  # messages for the peers, as operations
        self._epoch = 0  # the last one in which this replica has served
        self.serial = 0  # of the last frame that was sent in that epoch
        self._read_serial = 0  # of the last one with the message of a read
        self._logged_at = 0  # the instance of the last logged message
        self._fetched_at = 0  # when the other cells have had time for the last message
        self._reign = 0, 0  # the master's number and the instance of its members, at the last look
        self.remind_at = 0  # when to repeat the serial number; 0: a peer may have none
        dbs.publish = self.publish

    def end_turn(self) -> None:
        """Send the messages: they go before the replies to their publishers, on one channel."""
        if self.log.serving():
            self._follow_reign()
        self._send()
        if self.clock.now >= self.remind_at:
            self._remind(is_news=not self.remind_at)
            self.remind_at = self.clock.now + spec.REMIND_US
        self.receipts.send()

    # --- publishing
    def publish(self, channel: bytes, message: bytes, flags: int) -> int:
        """Send a message to all replicas, and return the number of its receivers."""
        is_logged = self.reader is None and not flags & PUBLISH_RELAYED
        if is_logged and not self.log.serving():
            self.arrivals.keep(channel, message, flags)  # the next epoch may have begun at the others
        else:
            self._add(channel, message, flags, is_logged)
        return self.pushes.count(channel, flags)

    def take_logged(self, channel: bytes, message: bytes, flags: int) -> int:
        """Do the same for a message of an entry that no client of this master waits for."""
        if self.log.serving():  # its batch has timed out
            self._add(channel, message, flags, is_logged=True)
        elif self.dbs.level >= LEVEL_RECEIPTS:  # an earlier entry is stored data, whose messages are long gone
            self.arrivals.keep(channel, message, flags)
        return self.pushes.count(channel, flags) if self.is_asked else 0

    def _add(self, channel: bytes, message: bytes, flags: int, is_logged: bool) -> None:
        self._follow_reign()
        if len(self._outbox) >= spec.MESSAGES_BYTES:
            self._send(is_split=is_logged and self._logged_at == self.log.applied())
        self._outbox += op_encode(OP_PUBLISH, flags, 0, [(channel, message)])
        if is_logged:
            self._logged_at = self.log.applied()
        else:
            self.receipts.awaited = self.serial + 1
            if self.reader is not None:
                self._read_serial = self.serial + 1
                self.reader.awaited_serial = self._read_serial if self.log.quorum() > 1 else 0
        if self._epoch == self.arrivals.newest[0]:
            self.pushes.note_message(channel, message, flags)
        if self.dbs.shared.cluster.map and not flags:
            self.pushes.note_relay(channel, message)
            self._fetched_at = self.clock.now + spec.RELAY_US

    def skip(self) -> None:
        """Leave out a serial number, so that each peer finds a gap, and close the subscribers here."""
        self._follow_reign()
        self._send()
        self.serial += 1
        self.receipts.awaited = self.serial
        self._remind(is_news=True)
        self.pushes.lose(spec.LOST_BETWEEN_CELLS)

    def _follow_reign(self) -> None:
        log, epoch = self.log, self.dbs.shared.epoch
        if epoch != self._epoch:
            self._send()
            self._epoch, self.serial, self._read_serial, self._logged_at, self.pushes.relays = epoch, 0, 0, 0, 0
            self.receipts.begin_epoch()
            self.arrivals.newest = max(self.arrivals.newest, (epoch, 0))
        if log.serving() and self._reign != (log.number(), log.members_instance()):
            self._reign, self.remind_at = (log.number(), log.members_instance()), 0
            self.receipts.begin_count(log.number())

    def have_arrived(self) -> bool:
        """Return whether this master can hand over without a loss of its clients' messages."""
        return self.clock.now >= self._fetched_at and self.receipts.is_taken_by_all(self._read_serial)

    # --- frames
    def _send(self, is_split: bool = False) -> None:
        if self._outbox:
            self.serial += 1
            self._send_frame(is_split)
            self._outbox.clear()
            if not is_split:
                self.note_position()

    def note_position(self) -> None:
        """Tell the driver where the messages stand: those of this master, or those that have arrived."""
        if self._epoch != self.arrivals.newest[0]:
            self.arrivals.note_position()
        elif not self._outbox and self.arrivals.missed_until <= self._logged_at:
            self.pushes.note_position(self._epoch, self.serial, self._logged_at)

    def _remind(self, is_news: bool) -> None:
        # No later frame would show that the last ones were lost. A heartbeat can't: it overtakes them.
        if (self.serial or is_news and self.receipts.number) and self._epoch == self.arrivals.newest[0]:
            self._send_frame(is_split=False)

    def _send_frame(self, is_split: bool) -> None:
        log, receipts = self.log, self.receipts
        payload = bytes(self._outbox) + _RECORD.pack(receipts.awaited, self._logged_at - is_split, self.pushes.relays)
        receipts.note_sent(log.applied(), self._epoch)
        frame = log.frame(
            PUBLISHED, number=self._epoch, instance=self.serial, extra=self.pushes.users_revision(),
            sent=receipts.number, commit=log.applied(), flags=int(is_split), payload=payload,
        )  # fmt: skip
        for peer in range(1, REPLICAS_MAX + 1):
            if log.is_open(peer, 1):
                log.send(peer, 1, frame)

    def on_frame(self, peer: int, frame: Frame) -> bool:
        """Take the messages of a master; return False if no replica sends such a frame."""
        if not frame.sent:  # from a former master that has missed the rise to LEVEL_RECEIPTS, and its epoch's end
            return True
        if (end := len(frame.payload) - PUBLISHED_RECORD_BYTES) < 0 or not frame.number:
            return False
        at, published = 0, Published(frame, frame.payload[:end], *_RECORD.unpack(frame.payload[end:]))
        while at < end:
            if not (size := sound_size(published.messages, at, PUBLISHES, {})):
                return False
            at += size
        self.log.note_serial(frame.sent, frame.number, published.awaited, frame.commit)
        if published.awaited and (not end or published.awaited == frame.instance):
            self.receipts.owe(peer, frame.sent, frame.number, published.awaited)
        self.arrivals.add(published)
        return True

    def on_receipt(self, peer: int, frame: Frame) -> bool:
        """Take a RECEIPT; return False if no replica sends such a frame."""
        if self.log.serving() and frame.number == self._epoch == self.dbs.shared.epoch:
            self._follow_reign()
            self.receipts.on_frame(peer, frame)
        return not frame.payload

    def open_epoch(self, last: tuple[int, int]) -> None:
        """Apply the entry of an epoch. No earlier message after `last` was confirmed, unless that is zeroes."""
        if self.dbs.level >= LEVEL_RECEIPTS:  # no message precedes the first epoch of a new or raised cell
            was_master = self.receipts.number > 0 and self._epoch == self.arrivals.newest[0]
            self.arrivals.end_epoch(last, was_master)
        self.arrivals.take_early()
