"""Runs the protocol's machines: passes them events, carries out their actions, and applies the chosen entries."""

from collections import deque
from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.frames import frame_encode, members_decode, value_header, value_level
from ...spec.drops import DROP_ASKED
from ...spec.formats import (
    ACCEPT,
    ENTRY,
    FRAMES,
    MEMBERS,
    OF_MACHINES,
    OPERATIONS,
    PARTNERS_BYTES,
    VALUE_BYTES,
    SerialRecord,
    packing,
)
from ...spec.limits import BATCH_BYTES, LATE_MAX, SLOT_BYTES_LARGE, TIME_MS_MAX
from . import machines as M
from .catchup import CatchUp
from .confirmation import Asking
from .disk import LogDisk
from .divergence import Divergence
from .entries import Entries
from .members import Members
from .peer import Peer
from .pending import PendingFrames
from .questions import Questions
from .settings import Clock, Host, LogSettings
from .sub_leases import SubLeases

_SERIAL = packing(SerialRecord)
STEPS_OF = {message: tuple(M.STEPS[index] for index in taken_by) for message, taken_by in M.TAKEN_BY.items()}
# A message and its frame have the same name.
FRAME_OF = {getattr(M, f"M_{FRAMES[type]}"): type for type in sorted(OF_MACHINES)}
# Rows whose effects go beyond their actions; `_note_row` carries these out.
NOTED = {
    M.ROW_ELECTION_SUSPECT, M.ROW_COORDINATOR_STAND, M.ROW_COORDINATOR_PROMISED, M.ROW_COORDINATOR_ELECTED,
    M.ROW_REIGN_BEGIN, M.ROW_MEMBERSHIP_RESUME, M.ROW_HOLDER_TAKE,
}  # fmt: skip


class Step(NamedTuple):
    """One step of a machine, for traces."""

    now: int
    row: int
    type: int  # the event's type
    before: tuple[int, ...]  # all variables of the machines before the step
    after: tuple[int, ...]


class EventSource(NamedTuple):
    """The frame that an event came with, or the value being proposed."""

    data: bytes
    value: bytes
    wall: int  # the sender's wall clock in ms, if the event is a promise


NOTHING = EventSource(b"", b"", 0)


class Held(NamedTuple):
    """A message that waits until a write group is durable."""

    group: int
    to: int  # the receiver: a peer, a set of replicas, or this replica's own machines
    message: M.Message

    def covers(self, earlier: Held, durable: int) -> bool:
        """Return whether this is an ACK that supersedes `earlier`, once the groups up to `durable` are durable."""
        m, before = self.message, earlier.message
        return (
            m.type == before.type == M.M_ACK and m.number == before.number and self.to == earlier.to
            and self.group <= durable)


@dataclass(slots=True)
class Events:
    """Runs one replica's machines."""

    settings: LogSettings
    host: Host
    clock: Clock
    machines: M.Machines
    questions: Questions
    disk: LogDisk
    entries: Entries
    peers: list[Peer]
    members: Members
    pending: PendingFrames
    divergence: Divergence
    catchup: CatchUp
    dropped: list[int]
    sub_leases: SubLeases
    asking: Asking
    held: deque[Held] = field(default_factory=deque)
    is_started: bool = False  # the replay is over, and the clock is set
    served: bool = False  # whether this replica is master, as last reported to the layer above
    lease_to_store: int = 0  # a lease duration (us) that must become durable before it is granted; 0: none
    noop_wanted: bool = False  # a follower needs an entry of this master to start accepting; any will do
    # Whether the request of this master's long step has run; its BUSY frames say so.
    announces_run: bool = field(default=False, kw_only=True)
    # Whether another master's last BUSY said that the request of its long step has run.
    has_heard_run: bool = field(default=False, kw_only=True)
    nack_at: int = 0  # until then this replica sends no further NACK for `nack_instance`
    nack_instance: int = 0
    transitions: deque[Step] | None = None  # the recorded steps; None: tracing is off

    def is_serving(self) -> bool:
        """Return whether this replica is the master, and takes requests."""
        levels = self.members.levels
        return self.machines.reign.state == M.REIGN_SERVING and levels.current >= levels.lowest

    def is_opening(self) -> bool:
        """Return whether this replica was elected, but still takes over or raises an old cell's level."""
        m = self.machines
        is_leading = m.reign.state != M.REIGN_IDLE
        return m.coordinator.state == M.COORDINATOR_RECOVERING or is_leading and not self.is_serving()

    def may_propose(self) -> bool:
        """Return whether this replica is master, and neither boosts nor proposes a members entry."""
        m = self.machines
        return (
            self.is_serving() and m.boost.state == M.BOOST_IDLE
            and m.membership.state in (M.MEMBERSHIP_STABLE, M.MEMBERSHIP_ENLISTING))

    # --- events
    def step(self, m: M.Message, source: EventSource = NOTHING) -> int:
        """Pass an event to every machine that takes it, carry out the actions, and return the last row taken."""
        last, machines, transitions = M.IGNORED, self.machines, self.transitions
        for step in STEPS_OF[m.type]:
            out: list[M.Action] = []
            before = () if transitions is None else M.snapshot(machines)
            row = step(machines, m, out)
            if not row:
                continue
            last = row
            if transitions is not None:
                transitions.append(Step(self.clock.now, row, m.type, before, M.snapshot(machines)))
            if row in NOTED:
                self._note_row(row, m, source)
            for action in out:
                self._execute(action, source)
        return last

    def raise_event(self, type: int, **fields: int) -> int:
        """Pass an event that originates at this replica to `step`."""
        return self.step(M.Message(type, self.settings.replica, self.clock.now, **fields))

    def _note_row(self, row: int, m: M.Message, source: EventSource) -> None:
        now = self.clock.now
        if row == M.ROW_ELECTION_SUSPECT:
            self.questions.draw_jitter()
        elif row == M.ROW_COORDINATOR_STAND:
            self.questions.offers = {}
            for peer in self.peers:
                peer.clock_known = False
        elif row == M.ROW_REIGN_BEGIN:
            self.noop_wanted = False
            for peer in self.peers:
                peer.voter_heard_at = now  # count silence from now: voters reply only to a master
            walls = [peer.clock_ahead_ms + now // 1000 for peer in self.peers if peer.clock_known]
            self.host.on_opening(walls, self.members.quorum)
        elif row == M.ROW_MEMBERSHIP_RESUME:
            self.members.note_change(members_decode(self.questions.offers[self.machines.reign.proposed + 1]))
        elif row == M.ROW_HOLDER_TAKE:
            self.sub_leases.note_taken(m, source.value)
        else:  # a promise
            peer, ahead = self.peers[m.sender], min(source.wall, TIME_MS_MAX) - now // 1000
            # Keep the highest reading, since network delay can only make a peer's clock look slow.
            if not peer.clock_known or peer.clock_ahead_ms < ahead:
                peer.clock_known, peer.clock_ahead_ms = True, ahead
            if m.sender != self.settings.replica:
                peer.serial = _SERIAL.unpack(source.value[PARTNERS_BYTES:] or bytes(_SERIAL.size))

    def _execute(self, action: M.Action, source: EventSource) -> None:
        m = action.message
        if action.kind == M.SEND:
            if action.after:
                self._hold(action.to, m)
            elif m.type == M.M_ACCEPT:
                self._send_accept(action.to, m, source)
            elif m.type == M.M_CONFIRM:
                self.asking.send(self._frame(m))
            elif m.type == M.M_CONFIRMED:
                self.peers[action.to].links[1].offer(self._frame(m))
            else:
                self._send(action.to, m)
        elif action.kind == M.PERSIST:
            if m.type == M.M_LOGGED:
                self.disk.append_promise(m.number)
                self._hold(self.settings.replica, m)
            else:
                self.entries.store(self.disk.append(source.data), m, source.value)
                self.members.levels.need(value_level(source.value))
        elif m.type == M.M_KEEP:
            self.questions.offers[m.instance] = source.value
        elif m.type == M.M_FETCH:
            self.catchup.fetch(m.source)
        elif m.type == M.M_STORE_LEASE:
            self.lease_to_store = m.lease
        elif m.type == M.M_WANT:
            self.noop_wanted = True
        elif m.type == M.M_NOTE_QUICKEST:
            self.asking.note_quickest()

    # --- chosen entries
    def apply_chosen(self) -> None:
        """Report a new role and all chosen entries to the layer above."""
        entries, acceptor = self.entries, self.machines.acceptor
        self._report_role()
        while entries.applied < acceptor.chosen:
            while entries.applied < acceptor.chosen:
                entry = entries.get(entries.applied + 1)
                header = value_header(entry.value)
                entries.note_applied(entry, header.checksum)
                if self.machines.reign.state != M.REIGN_IDLE:
                    self.questions.commit_us, self.questions.committed_at = self.clock.now - entry.sent, self.clock.now
                    self.disk.excuse(entry.sent, self.clock.now)
                self.host.deliver(entry.instance, entry.value)
                if header.kind == MEMBERS:
                    self.members.apply(entry.instance, entry.value)
                    self._record_change()
                    self.reconfigure()
                elif header.kind == OPERATIONS:
                    self.members.levels.is_new_cell = False
                self.divergence.compare_early()
                if len(entry.value) > SLOT_BYTES_LARGE:
                    entries.evict()
            if self.is_opening() or self.is_serving() != self.served:  # only a new master waits for APPLIED
                self.raise_event(M.M_APPLIED, instance=entries.applied)
                self.raise_event(M.M_GO)
                if self.machines.reign.state == M.REIGN_SERVING:
                    self.members.levels.begin_mastership()
                self._report_role()

    def _record_change(self) -> None:
        # Write the commit index at once, except during the replay. Otherwise a restart would not know that the change
        # of members is chosen, and would need a majority of the old voters.
        acceptor = self.machines.acceptor
        if self.members.managed and acceptor.silent_until:
            self.disk.append_promise(acceptor.promised)

    def _report_role(self) -> None:
        if self.is_serving() != self.served:
            self.served = not self.served
            self.asking.reset()
            self.host.on_role()

    def reconfigure(self) -> None:
        """Tell the machines which replicas vote."""
        members = self.members
        members.incarnation = self.disk.incarnation = members.own_incarnation()
        members.group = self.disk.frontier()
        self.asking.reset()
        for id in members.ids:
            if (members.voters & ~self.machines.membership.members) >> id & 1:
                self.raise_event(M.M_ADMITTED, source=id)
        self.raise_event(M.M_RECONFIGURED, members=members.voters)
        self.raise_event(M.M_INCLUDED if members.incarnation else M.M_EXCLUDED)
        if self.settings.sub_leases and members.levels.current >= members.levels.lowest and self.is_started:
            self.raise_event(M.M_ENABLE)

    # --- messages that wait for the disk
    def _hold(self, to: int, m: M.Message) -> None:
        # Send the message when everything appended so far is durable.
        held = Held(self.disk.frontier(), to, m)
        if held.group <= self.disk.durable_group:
            self._send(to, m)
        elif self.held and held.covers(self.held[-1], self.held[-1].group):
            self.held[-1] = held  # each heartbeat brings another ACK while the disk is slow
        else:
            self.held.append(held)

    def durable(self, position: int) -> None:
        """Send the messages that waited for the log to be durable up to `position`.

        Of consecutive ACKs, send only the last.
        """
        if not self.disk.durable(position):
            return
        self.disk.measure(self.clock.now)
        done = self.disk.durable_group
        while self.held and self.held[0].group <= done:
            held = self.held.popleft()
            if not (self.held and self.held[0].covers(held, done)):
                held.message.now = self.clock.now  # timers that the message starts must count from the end of the write
                self._send(held.to, held.message)
        self.apply_chosen()

    # --- messages as frames
    def _receivers(self, to: int) -> list[Peer]:
        members = self.members
        return [self.peers[id] for id in members.ids if members.is_reached(id, 0)] if to >= M.ALL else [self.peers[to]]

    def _send(self, to: int, m: M.Message) -> None:
        # Send a message. If this replica is a receiver, its machines handle the message before any frame leaves.
        type, me = m.type, self.settings.replica
        if type == M.M_NACK and not self._may_nack(m.instance):
            self.dropped[DROP_ASKED] += 1
            return
        if type == M.M_PROMISE:
            # Send a promise with long entries only once: a second copy would delay the answers to the new master.
            if self.peers[to].shown_at == m.number:
                self.dropped[DROP_ASKED] += 1
                return
            self._send_entries(to, m)
        if to == me or to == M.ALL:
            self.step(m, EventSource(b"", b"", self.clock.wall))
        if to != me:
            data = self._frame(m)
            for peer in self._receivers(to):
                peer.links[0].send(data)

    def _frame(self, m: M.Message) -> bytes:
        # spec/formats.py has the meaning of each field, by type.
        type, disk, me = m.type, self.disk, self.settings.replica
        instance, commit, sent, extra, flags, payload = m.instance, m.commit, m.sent, m.promised, int(m.yes), b""
        if type == M.M_ACK or type == M.M_NACK:
            extra = disk.free_bytes()
        elif type == M.M_HEARTBEAT:
            extra, payload = m.lease, self.divergence.hashes()
            flags = min(LATE_MAX, instance - min(instance, self.machines.reign.acked[me]))
        elif type == M.M_HEARTBEAT_ACK:
            extra = disk.free_bytes()
            commit = self.divergence.same_sent if self.divergence.same_number == m.number else 0
            instance = self.machines.acceptor.chosen if disk.frontier() <= disk.durable_group else 0
        elif type == M.M_PROMISE:
            instance, sent, extra = m.high, disk.free_bytes(), self.clock.wall
        elif type == M.M_PREVOTE_REPLY:
            sent = m.wait
        elif type == M.M_BUSY:
            sent, flags = m.wait, int(self.announces_run)
        elif type == M.M_RELEASE:
            extra = m.to
        elif type == M.M_GONE:
            extra = m.lease
        elif type == M.M_LEND:
            extra, payload = m.lease, self.sub_leases.payload(m)
        if type == M.M_PROMISE and any(serial := self.peers[me].serial):
            payload = m.partners.to_bytes(PARTNERS_BYTES, "little") + _SERIAL.pack(*serial)
        elif m.partners:
            payload = m.partners.to_bytes(PARTNERS_BYTES, "little")
        return frame_encode(
            disk.seed, FRAME_OF[type], me, self.members.incarnation, m.number, instance, commit, sent, extra, flags,
            payload)

    def _may_nack(self, instance: int) -> bool:
        if self.pending.accepts:  # the gap is not real: a heartbeat has overtaken deferred ACCEPTs
            return False
        now, beat_us, is_full = self.clock.now, self.settings.beat_us, self.disk.is_full(BATCH_BYTES)
        if (is_full or instance == self.nack_instance) and now < self.nack_at:
            return False
        self.nack_instance, self.nack_at = instance, now + (4 * beat_us if is_full else beat_us // 4)
        return True

    def _send_entries(self, to: int, promise: M.Message) -> None:
        # Send all entries above the commit index, in order; they must precede the promise.
        has_long, has_all = False, True
        for instance in range(promise.commit + 1, promise.high + 1):
            entry = self.entries.get(instance)
            if to == self.settings.replica:
                m = M.Message(
                    M.M_ENTRY, to, self.clock.now, number=promise.number, commit=promise.commit, instance=instance,
                    accepted=entry.number)
                self.step(m, EventSource(b"", entry.value, 0))
            else:
                has_long |= len(entry.value) >= self.settings.long_frame_bytes
                has_all &= self.peers[to].links[0].send(self.members.frame(
                    ENTRY, number=promise.number, commit=promise.commit, instance=instance, extra=entry.number,
                    payload=entry.value))
        if has_long and has_all:
            self.peers[to].shown_at = promise.number

    def _send_accept(self, to: int, m: M.Message, source: EventSource) -> None:
        # Propose an entry, to this replica's acceptor first, or send an accepted one again.
        value = self._value(m, source)
        m.yes = self._is_needed(m, value)
        data = self.members.frame(
            ACCEPT, number=m.number, instance=m.instance, commit=m.commit, sent=m.sent, extra=m.lease, flags=int(m.yes),
            payload=value)
        if to == M.ALL:
            row = self.step(m, EventSource(data, value, 0))
            assert row == M.ROW_ACCEPTOR_ACCEPT
        for peer in self._receivers(to):
            if m.value == M.SPAN_LOGGED or self.clock.now >= peer.paused_until:
                peer.links[0].send(data)

    def _is_needed(self, m: M.Message, value: bytes) -> bool:
        # Whether a replica must take the entry even with a full disk. It must if a new master needs the entry to take
        # over, if a follower needs it to start accepting, or if the entry is still not chosen after a lease.
        if m.value == M.SPAN_LOGGED:
            entry = self.entries.get(m.instance)
            is_open = m.instance > self.machines.acceptor.chosen
            return entry.needed or is_open and self.clock.now >= entry.sent + self.settings.lease_us
        return m.value != M.SPAN_VALUE or self.noop_wanted and len(value) == VALUE_BYTES

    def _value(self, m: M.Message, source: EventSource) -> bytes:
        entries = self.entries
        if m.value == M.SPAN_VALUE:
            return source.value
        if m.value == M.SPAN_MEMBERS and self.machines.membership.next:
            return self.members.wanted_value()
        if m.value == M.SPAN_MEMBERS:
            return self.members.next_value(M.membership_joining(self.machines))
        if m.value == M.SPAN_EPOCH:
            return self.host.epoch_value(m.number)
        if m.value == M.SPAN_LOGGED:
            return entries.get(m.instance).value
        if offer := self.questions.offers.pop(m.instance, b""):
            return offer
        return self.host.gap_value(entries.get(m.instance - 1).value if m.instance - 1 > entries.applied else b"")
