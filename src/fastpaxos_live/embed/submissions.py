"""Values on their way into the log: each enters it once, whichever member it was submitted to.

A member sends its values to the master, which proposes them in the current epoch. They take effect only in that epoch.
When another master's epoch begins, values that have not come out of the log never will, and the member submits them
again. Within an epoch the master takes each value of a session once, by its ticket. So a member can send values again
that were on their way when a connection broke. A snapshot says which values of each member are in it.

A value has no room for a time, so the master puts *timestamps* between the values: no-ops with its wall time. They tell
a member that its log has taken values after another log was recovered (`peers/lineage.py`).
"""

from collections import deque
from collections.abc import Callable
from struct import Struct
from typing import NamedTuple

from ..codec.frames import value_encode, value_header
from ..disk.progress import Moment, Progress
from ..interfaces import LogMember
from ..spec.formats import EPOCH, NOOP, OPERATIONS, VALUE_BYTES
from ..spec.limits import VALUE_BYTES_MAX

UNDER_WAY_BYTES_MAX = 4 << 20  # of one member's values at the master, and not out of the log yet
WAITING_BYTES_MAX = 64 << 20  # submitted here, and not out of the log yet
VALUE_COST = 1024  # bytes that a value counts in addition to its length
SESSION_BITS = 56
TICKET_BITS = 40
TIMESTAMP_MS = 100  # the age of the last timestamp at which a value needs a new one

_HEAD = Struct("<QQQ")  # epoch, session and ticket, before a value that goes to the master
_ABOUT_MEMBERS = (1 << 64) - 1  # in place of a session


class Busy(Exception):
    """Too much waits here already, so no more is taken."""


def cost(value: bytes) -> int:
    """Return the bytes that a value counts against the limits."""
    return len(value) + VALUE_COST


def about_members(number: int, data: bytes) -> bytes:
    """Return a message for `Submissions.on_members` at another member."""
    return _HEAD.pack(0, _ABOUT_MEMBERS, number) + data


class Submission(NamedTuple):
    """A value that is not out of the log yet."""

    ticket: int
    value: bytes
    done: Callable[[int], None]  # called with the instance


class Submissions:
    """The submissions of one member."""

    def __init__(
        self, member: LogMember, cell_id: int, me: int, session: int, on_value: Callable[[int, bytes], None]
    ) -> None:
        """Start without submissions.

        `session` is a random number of SESSION_BITS bits that names this run of the program. No other run on any member
        may have the same, not even on one that lost its directory: its values must never pass for this one's.
        `on_value` is called with each instance and value, in order.
        """
        self._cell_id = cell_id
        self._me = me
        self._session = session
        self._on_value = on_value
        self.on_members: Callable[[int, int, bytes], None] = lambda peer, number, data: None
        self._tickets = self._finished = 0  # the last one given, and the last one that came out of the log
        self._waiting: deque[Submission] = deque()
        self._under_way: deque[Submission] = deque()  # older than the waiting ones
        self._waiting_bytes = self._under_way_bytes = 0
        # As master: the values to propose, and the last ticket of each session that was taken in this epoch.
        self._queue: deque[tuple[int, int, bytes]] = deque()
        self._taken: dict[int, int] = {}
        self.wall_ms = 0  # the driver sets the time; 0: there are no timestamps
        self.restart(member)

    def restart(self, member: LogMember) -> None:
        """Go on with another member in the place of this one. Its log comes out from the beginning, once more."""
        self._member = member
        self._master = 0  # the member to which the values under way were sent
        self.progress = Progress(member.members())
        self._snapshot: tuple[Moment, Callable[[], None]] | None = None  # the values in it are left out
        self._stamped_ms = 0  # the last timestamp that this member has proposed in this epoch
        self._has_timestamp = False  # one of this epoch is chosen
        self._ends_with_timestamp = False  # no value was proposed after the last one
        self._queue.clear()
        self._taken.clear()
        self._again()

    def begin_after(self, snapshot: Moment, load: Callable[[], None]) -> None:
        """Leave out the values in a snapshot. Later ones come out after `load` was called, if the log leads to it."""
        self._snapshot = snapshot, load
        self._look_for(snapshot, load)

    def _look_for(self, snapshot: Moment, load: Callable[[], None]) -> None:
        if self.progress.is_at(snapshot):
            self.progress.resume(snapshot)
            self._snapshot = None
            load()
            self._finish(self.progress.instance, self.progress.ticket(self._session))

    def submit(self, value: bytes, done: Callable[[int], None]) -> None:
        """Queue a value; `go_on` calls `done` later. Raises Busy, or ValueError if the value is too long."""
        if len(value) > VALUE_BYTES_MAX:
            raise ValueError(f"a value has at most {VALUE_BYTES_MAX} bytes")
        if self._waiting_bytes + self._under_way_bytes + cost(value) > WAITING_BYTES_MAX:
            raise Busy(f"{WAITING_BYTES_MAX} bytes wait already")
        self._tickets += 1
        self._waiting.append(Submission(self._tickets, value, done))
        self._waiting_bytes += cost(value)

    def peer_opened(self, peer: int) -> None:
        """Send values again if they were on their way to this peer, since they may be lost."""
        if peer == self._master:
            self._again()

    def go_on(self) -> None:
        """Take values that came out of the log, and pass on those that go into it.

        Call this once a turn, and during a replay.
        """
        for instance, value in self._member.drain_values():
            self._apply(instance, value)
        master = self._member.master()
        for peer, data in self._member.drain_heard():
            if not _HEAD.size <= len(data) <= _HEAD.size + VALUE_BYTES_MAX:
                continue  # no member sends that
            epoch, session, ticket = _HEAD.unpack_from(data)
            if session == _ABOUT_MEMBERS:
                self.on_members(peer, ticket, data[_HEAD.size :])
            if session >> SESSION_BITS or ticket >> TICKET_BITS:
                continue
            if epoch == self.progress.epoch:  # also before this master serves: the sender would not send it again
                self._take(session, ticket, data[_HEAD.size :])
        if master != self._master:
            self._master = master
            self._again()
        if master:
            self._send()
        while self._queue and master == self._me and self._stamp():
            session, ticket, value = self._queue[0]
            # The header's time and count hold the origin: neither has another meaning in such a log.
            time, count = (session >> 32) << TICKET_BITS | ticket, session & 0xFFFFFFFF
            level = self._member.levels().current
            sealed = value_encode(self._cell_id, time, self.progress.epoch, count, OPERATIONS, value, level)
            if not self._member.propose(sealed):
                return
            self._queue.popleft()
            self._ends_with_timestamp = False

    def _stamp(self) -> bool:
        # Proposes a timestamp if one is due, and returns whether values may follow. They wait for the first one of an
        # epoch: a disk learns only from a later write that an entry is chosen, and a start counts only chosen ones.
        if not self.wall_ms:
            return True
        # Two timestamps never follow each other: with slow disks they could keep a waiting value out of the window.
        if not self._ends_with_timestamp and not 0 <= self.wall_ms - self._stamped_ms < TIMESTAMP_MS:
            if not self._member.propose(value_encode(self._cell_id, self.wall_ms, self.progress.opened, 0, NOOP, b"")):
                return False
            self._stamped_ms = self.wall_ms
            self._ends_with_timestamp = True
        return self._has_timestamp

    def _apply(self, instance: int, value: bytes) -> None:
        header = value_header(value)
        self.progress.add(instance, header, value)
        if self._snapshot is not None:
            self._look_for(*self._snapshot)
        elif header.kind == EPOCH:
            self._stamped_ms = 0
            self._has_timestamp = self._ends_with_timestamp = False
            self._queue.clear()
            self._taken.clear()
            self._again()
        elif header.kind == NOOP and header.time_ms:
            self._has_timestamp = True
        elif header.kind == OPERATIONS and header.epoch == self.progress.epoch:
            session = (header.time_ms >> TICKET_BITS) << 32 | header.operations
            ticket = header.time_ms & (1 << TICKET_BITS) - 1
            self.progress.came_out(session, ticket)
            self._on_value(instance, value[VALUE_BYTES:])
            if session == self._session:
                assert ticket <= self._finished + 1, "values of a member came out of the log in another order"
                self._finish(instance, ticket)

    def _finish(self, instance: int, ticket: int) -> None:
        # Reports the submissions up to this one, if that was not done before.
        while self._finished < ticket:
            if self._under_way:
                submission = self._under_way.popleft()
                self._under_way_bytes -= cost(submission.value)
            else:  # it was waiting to be sent again
                submission = self._waiting.popleft()
                self._waiting_bytes -= cost(submission.value)
            self._finished = submission.ticket
            submission.done(instance)

    def _again(self) -> None:
        # Queues all values that are not out of the log yet to be sent again.
        self._waiting.extendleft(reversed(self._under_way))
        self._waiting_bytes += self._under_way_bytes
        self._under_way.clear()
        self._under_way_bytes = 0

    def _send(self) -> None:
        while self._waiting and self._under_way_bytes < UNDER_WAY_BYTES_MAX:
            submission = self._waiting[0]
            if self._master == self._me:
                self._take(self._session, submission.ticket, submission.value)
            elif not self._member.send(
                self._master, _HEAD.pack(self.progress.epoch, self._session, submission.ticket) + submission.value
            ):
                return
            self._under_way.append(self._waiting.popleft())
            self._waiting_bytes -= cost(submission.value)
            self._under_way_bytes += cost(submission.value)

    def _take(self, session: int, ticket: int, value: bytes) -> None:
        if ticket > self._taken.get(session, 0):
            self._taken[session] = ticket
            self._queue.append((session, ticket, value))
