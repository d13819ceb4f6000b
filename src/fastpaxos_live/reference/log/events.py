"""Pass events to the machines, and carry out the actions of their rows."""

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from ...codec.frames import Frame, frame_encode, value_header
from ...spec.drops import DROP_ASKED
from ...spec.formats import ACCEPT, ENTRY, MEMBERS, PROMISED, VALUE_BYTES
from ...spec.limits import (
    BATCH_BYTES,
    COURTESY_SYNCS,
    LATE_MAX,
    SEAL_US,
    SECTOR_BYTES,
    SLOT_BYTES_LARGE,
    TIME_MS_MAX,
    TIMER_SLACK_US,
    TRANSITIONS_MAX,
    TURN_SYNCS,
    TURN_US_MIN,
)
from . import machines as M
from .arrival import FRAME_OF

if TYPE_CHECKING:
    from .paxos import PaxosLog

STEPS_OF = {message: tuple(M.STEPS[index] for index in taken_by) for message, taken_by in M.TAKEN_BY.items()}
# Rows that need more from the host than their actions.
NOTED = {
    M.ROW_ELECTION_SUSPECT, M.ROW_COORDINATOR_STAND, M.ROW_COORDINATOR_PROMISED, M.ROW_COORDINATOR_ELECTED,
    M.ROW_REIGN_BEGIN,
}  # fmt: skip

Transition = tuple[int, int, int, tuple, tuple]  # time, row, type of the event, all variables before and after


class EventSource(NamedTuple):
    """The frame of an event, or the value that is being proposed."""

    data: bytes
    value: bytes
    wall: int


NOTHING = EventSource(b"", b"", 0)


class Events:
    """The host of the machines (spec/words.py)."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.served = False  # whether this replica was master, as last reported to the layer above
        self.lasting = 0  # the length of grants (us) that must become durable first; 0: there is nothing to do
        self.noop_wanted = False  # a follower waits to join this reign: propose something
        self.offers: dict[int, bytes] = {}  # values from promises, by instance
        self.walls: dict[int, int] = {}  # by replica that promised: its wall clock minus the boot time here (ms)
        self.transitions: deque[Transition] | None = None

    # --- questions of the machines
    def high(self) -> int:
        return self.log.entries.highest

    def accepted_at(self, instance: int) -> int:
        return self.log.entries.accepted_at(instance)

    def sent_at(self, instance: int) -> int:
        return self.log.entries.get(instance).sent

    def stalled(self) -> bool:
        return self.log.stall.lasts()

    def nameless(self) -> bool:
        return self.log.members.nameless()

    def changes(self, instance: int) -> bool:
        return self.log.members.changes(instance)

    def may_join(self, source: int) -> bool:
        return self.log.members.may_join(source)

    def cramped(self) -> bool:
        return self.log.rooms.cramped()

    def above(self, number: int) -> int:
        return (number >> 24) + 1 << 24 | self.log.me << 16 | self.log.incarnation

    def left(self, end: int) -> int:
        return end - self.log.now + TIMER_SLACK_US if end > self.log.now else 0

    def jitter(self) -> int:
        return self.log.timers.jitter

    def turn(self, source: int) -> int:
        log = self.log
        step = max(TURN_US_MIN, min(TURN_SYNCS * log.stall.sync_us, log.machines.lease_grant // 2))
        return (log.me + log.replicas - source - 1) % log.replicas * step

    def courtesy(self) -> int:
        lease = self.log.machines.lease_grant
        return max(lease // 2, min(COURTESY_SYNCS * self.log.stall.sync_us, 2 * lease))

    def owner(self, number: int) -> int:
        return number >> 16 & 0xFF

    # --- events
    def step(self, m: M.Message, source: EventSource = NOTHING) -> int:
        """Pass an event to every machine that takes it, carry out the actions, and return the last row taken."""
        last = 0
        machines = self.log.machines
        tracing = self.transitions is not None
        for step in STEPS_OF[m.type]:
            out: list[M.Action] = []
            before = M.snapshot(machines) if tracing else ()
            row = step(machines, m, out)
            if not row:
                continue
            last = row
            self.log.timers.due = 0
            if self.transitions is not None:
                self.transitions.append((self.log.now, row, m.type, before, M.snapshot(machines)))
            if row in NOTED:
                self._note_row(row, m, source)
            for action in out:
                self._execute(action, source)
        return last

    def take(self, m: M.Message, data: bytes, frame: Frame) -> int:
        """Pass on an event that came with a frame, like `step`."""
        return self.step(m, EventSource(data, frame.payload, frame.extra))

    def raise_event(self, type: int, **fields: int) -> int:
        """Pass on an event of this replica itself, like `step`."""
        return self.step(M.Message(type, self.log.me, self.log.now, **fields))

    def trace(self, on: bool) -> None:
        """Start or stop recording transitions."""
        if on != (self.transitions is not None):
            self.transitions = deque(maxlen=TRANSITIONS_MAX) if on else None

    def recorded(self) -> list[Transition]:
        """Return the transitions recorded since the last call."""
        recorded = list(self.transitions or ())
        if self.transitions is not None:
            self.transitions.clear()
        return recorded

    def _note_row(self, row: int, m: M.Message, source: EventSource) -> None:
        if row == M.ROW_ELECTION_SUSPECT:
            self.log.timers.draw()
        elif row == M.ROW_COORDINATOR_STAND:
            self.offers, self.walls = {}, {}
        elif row in (M.ROW_COORDINATOR_PROMISED, M.ROW_COORDINATOR_ELECTED):
            ahead = min(source.wall, TIME_MS_MAX) - self.log.now // 1000  # a delay on the way only makes it smaller
            self.walls[m.sender] = max(self.walls.get(m.sender, ahead), ahead)
        elif row == M.ROW_REIGN_BEGIN:
            self.noop_wanted = False
            self.log.members.begin_reign()
            walls = [ahead + self.log.now // 1000 for _, ahead in sorted(self.walls.items())]
            self.log.host.on_opening(walls, self.log.quorum)

    def _execute(self, action: M.Action, source: EventSource) -> None:
        m, log = action.message, self.log
        if action.kind == M.SEND:
            if action.after:
                log.groups.hold(action.to, m)
            elif m.type == M.M_ACCEPT:
                log.sending.accept(action.to, m, source)
            else:
                log.sending.message(action.to, m)
        elif action.kind == M.PERSIST:
            if m.type == M.M_LOGGED:
                log.disk.append(log.wire.frame(PROMISED, number=m.number))
                log.groups.hold(log.me, m)
            else:
                log.entries.store(log.disk.append(source.data), m, source.value)
        elif m.type == M.M_KEEP:
            self.offers[m.instance] = source.value
        elif m.type == M.M_FETCH:
            log.catchup.fetch(m.source)
        elif m.type == M.M_LASTING:
            self.lasting = m.span
        elif m.type == M.M_WANT:
            self.noop_wanted = True

    def apply_chosen(self) -> None:
        """Report a new role and all chosen entries to the layer above."""
        log, entries = self.log, self.log.entries
        self._role()
        while entries.applied < log.acceptor.chosen:
            while entries.applied < log.acceptor.chosen:
                entry = entries.apply_next()
                log.host.deliver(entry.instance, entry.value)
                if value_header(entry.value).kind == MEMBERS:
                    log.members.change(entry.value)
                log.history.compare_late()
                if len(entry.value) > SLOT_BYTES_LARGE:
                    entries.forget()
            if log.opening():  # only a new master waits for this
                self.raise_event(M.M_APPLIED, instance=entries.applied)
                self.raise_event(M.M_GO)
                self._role()

    def _role(self) -> None:
        if self.log.serving() != self.served:
            self.served = not self.served
            self.log.host.on_role()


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


class Held(NamedTuple):
    """A message that waits until a group is durable; `to` is this replica's id for a message to its machines."""

    group: int
    to: int
    message: M.Message


def _repeats(held: Held, before: Held) -> bool:
    return (held.group, held.to, M.M_ACK, held.message.number) == (
        before.group, before.to, before.message.type, before.message.number)


class Groups:
    """The write groups of one replica's log."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.held: deque[Held] = deque()

    def hold(self, to: int, m: M.Message) -> None:
        """Send the message when everything appended so far is durable."""
        held = Held(self.log.disk.frontier(), to, m)
        if held.group <= self.log.disk.durable_group:
            self._release(held)
        elif m.type == M.M_ACK and self.held and _repeats(held, self.held[-1]):
            self.held[-1] = held  # each heartbeat brings another ACK while the disk is slow
        else:
            self.held.append(held)

    def durable(self, position: int) -> None:
        """Send the messages that waited for this position; of a run of ACKs, only the last."""
        if not self.log.disk.durable(position):
            return
        self.log.stall.end()
        self.log.timers.due = 0  # the disk may have hung until now
        done = self.log.disk.durable_group
        while self.held and self.held[0].group <= done:
            held = self.held.popleft()
            if held.message.type == M.M_ACK and self.held:
                after = self.held[0]
                if (
                    after.group <= done and after.to == held.to and after.message.type == M.M_ACK
                    and after.message.number == held.message.number
                ):
                    continue
            self._release(held)
        self.log.events.apply_chosen()

    def _note_promise(self) -> None:
        self.log.disk.append(self.log.wire.frame(PROMISED, number=self.log.acceptor.promised))

    def seal(self) -> None:
        """When the log has rested for a while, show that the last group was durable.

        Without a later group, damage to it may look like a write that a crash cut short. The group that shows it must
        lie in another sector, or both are lost together: so the first seal fills up the sector, and a second one
        follows. A seal needs no sync for its own sake, and a full disk has no room for it.
        """
        disk = self.log.disk
        rests = self.log.now >= self.log.stall.since + SEAL_US and not disk.writing and not disk.frames
        if rests and not disk.limit and disk.base != disk.sealed:
            self._note_promise()
            if disk.base % SECTOR_BYTES:
                while disk.open_end() % SECTOR_BYTES:
                    self._note_promise()
            else:
                disk.sealed = disk.open_end()
            disk.sync = False

    def _release(self, held: Held) -> None:
        self.log.sending.message(held.to, held.message)

    def drain(self) -> tuple[int, bytes, bool] | None:
        """Return the next group for the disk; see `_api.Replica.drain_disk`.

        A log that can't grow records the chosen mark at once, because there may be no later group to do it. Otherwise a
        restart would propose the same entries again, and need the same room once more.
        """
        acceptor, disk = self.log.acceptor, self.log.disk
        if disk.limit and disk.marked < acceptor.chosen and not disk.frames and not disk.writing:
            self._note_promise()
        group = disk.drain(acceptor.promised, acceptor.chosen)
        if group is not None:
            self.log.stall.begin()
        return group
