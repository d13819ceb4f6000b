"""Send the messages of the machines as frames."""

from typing import TYPE_CHECKING

from ...codec.frames import frame_encode
from ...spec.drops import DROP_ASKED
from ...spec.formats import ACCEPT, ENTRY, VALUE_BYTES
from ...spec.limits import BATCH_BYTES, LATE_MAX
from . import machines as M
from .arrival import FRAME_OF
from .events import EventSource

if TYPE_CHECKING:
    from .paxos import PaxosLog


class Sending:
    """The sending side of one replica."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.where_at = 0
        self.where_instance = 0

    def _peers(self, to: int) -> list[int]:
        return self.log.others if to >= M.ALL else [to]

    def message(self, to: int, m: M.Message) -> None:
        """Send a message; this replica's machines take theirs at once, before any frame leaves."""
        type, log = m.type, self.log
        if type == M.M_NACK and not self._may_ask_where(m.instance):
            log.dropped[DROP_ASKED] += 1
            return
        if type == M.M_PROMISE:
            self._entries(to, m)
        if to == log.me or to == M.ALL:
            log.events.step(m, EventSource(b"", b"", log.wall))
            if to == log.me:
                return
        extra = log.wall if type == M.M_PROMISE else m.span if type == M.M_HEARTBEAT else m.promised
        if type in (M.M_ACK, M.M_HEARTBEAT_ACK, M.M_NACK):
            extra = log.rooms.own()
        sent = log.rooms.own() if type == M.M_PROMISE else m.wait if type == M.M_PREVOTE_REPLY else m.sent
        instance = m.high or m.instance
        if type == M.M_HEARTBEAT_ACK and log.disk.frontier() <= log.disk.durable_group:
            instance = log.acceptor.chosen
        mark, flags, payload = m.mark, int(m.yes), b""
        if type == M.M_HEARTBEAT_ACK:
            mark = log.history.same_sent(m.number)
        if type == M.M_HEARTBEAT:
            payload = log.history.record()
            flags = min(LATE_MAX, instance - min(instance, log.reign.acked[log.me]))
        data = frame_encode(
            log.seed, FRAME_OF[type], log.me, log.incarnation, m.number, instance, mark, sent, extra, flags, payload)
        for peer in self._peers(to):
            log.wire.send(peer, 0, data)

    def _may_ask_where(self, instance: int) -> bool:
        log = self.log
        if log.pending.accepts:  # a heartbeat has overtaken them
            return False
        full = log.disk.full(BATCH_BYTES)
        if (full or instance == self.where_instance) and log.now < self.where_at:
            return False
        self.where_instance = instance
        self.where_at = log.now + (4 * log.beat_us if full else log.beat_us // 4)
        return True

    def _entries(self, to: int, promise: M.Message) -> None:
        # Sends all entries above the chosen mark, in order, before the promise that counts them.
        log = self.log
        for instance in range(promise.mark + 1, promise.high + 1):
            entry = log.entries.get(instance)
            if to == log.me:
                m = M.Message(
                    M.M_ENTRY, log.me, log.now, number=promise.number, mark=promise.mark, instance=instance,
                    accepted=entry.number)
                log.events.step(m, EventSource(b"", entry.value, 0))
            else:
                log.wire.send(to, 0, log.wire.frame(
                    ENTRY, number=promise.number, mark=promise.mark, instance=instance, extra=entry.number,
                    payload=entry.value))

    def accept(self, to: int, m: M.Message, source: EventSource) -> None:
        """Propose a value, to this replica's acceptor first, or send an accepted one again."""
        log = self.log
        value = self._value(m, source)
        m.yes = self._needed(m, value)
        data = log.wire.frame(
            ACCEPT, number=m.number, instance=m.instance, mark=m.mark, sent=m.sent, extra=m.span, flags=int(m.yes),
            payload=value)
        if to == M.ALL:
            row = log.events.step(m, EventSource(data, value, 0))
            assert row == M.ROW_ACCEPTOR_ACCEPT
        for peer in self._peers(to):
            if m.value == M.SPAN_LOGGED or not log.lag.is_spared(peer):
                log.wire.send(peer, 0, data)

    def _needed(self, m: M.Message, value: bytes) -> bool:
        # Whether even a full disk must take the entry: a new master can't take over without it, a follower joins the
        # reign with it, or it has found no majority for a lease.
        log = self.log
        if m.value == M.SPAN_LOGGED:
            entry = log.entries.get(m.instance)
            return entry.needed or m.instance > log.acceptor.chosen and log.now >= entry.sent + log.machines.lease_grant
        return m.value != M.SPAN_VALUE or log.events.noop_wanted and len(value) == VALUE_BYTES

    def _value(self, m: M.Message, source: EventSource) -> bytes:
        log = self.log
        if m.value == M.SPAN_VALUE:
            return source.value
        if m.value == M.SPAN_MEMBERS:
            return log.members.value()
        if m.value == M.SPAN_EPOCH:
            return log.host.epoch_value(m.number)
        if m.value == M.SPAN_LOGGED:
            return log.entries.get(m.instance).value
        offer = log.events.offers.pop(m.instance, b"")
        if offer:
            return offer
        before = log.entries.get(m.instance - 1).value if m.instance - 1 > log.entries.applied else b""
        return log.host.gap_value(before)
