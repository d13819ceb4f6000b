"""Pass events to the machines, and carry out the actions of their rows."""

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from ...codec.frames import Frame, value_header
from ...spec.formats import MEMBERS, PROMISED
from ...spec.limits import (
    COURTESY_SYNCS,
    SLOT_BYTES_LARGE,
    TIME_MS_MAX,
    TIMER_SLACK_US,
    TRANSITIONS_MAX,
    TURN_SYNCS,
    TURN_US_MIN,
)
from . import machines as M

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
