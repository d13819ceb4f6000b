"""How far the values have come out of an embedded log: a snapshot of a program's state belongs to such a moment."""

from collections.abc import Callable
from contextlib import closing
from struct import Struct
from typing import NamedTuple

from xxhash import xxh64_digest

from ..codec.frames import Value, extend_log_hash, members_founding, value_level
from ..spec.formats import EPOCH, MEMBERS, NOOP, OPERATIONS, VALUE_BYTES
from ..spec.levels import LEVEL_PRIMARY_ORDER
from .files import Directory
from .snapshots import Handle, data_in, read_handle

TICKETS_MAX = 1000  # sessions whose last tickets are kept
SESSION_BITS = 56
TICKET_BITS = 40
BUNDLE = 1 << TICKET_BITS - 1  # in a ticket: the entry has a count, and so many values (embed/_values.pyx)

_TICKET = Struct("<QQ")  # session and ticket
# A snapshot has these fields as the tickets of impossible sessions.
_WRITTEN_MS = (1 << 64) - 1
_RECOVERY_EPOCH = (1 << 64) - 2
_EXTRA = (1 << 64) - 3  # it is the last one, and `Moment.rest` follows
_BARE = _TICKET.pack((1 << 64) - 4, 1)  # it comes before that
_POSITION = Struct("<QQQQ")

type Mark = tuple[int, int, int, int, int, int, int, bytes]
"""A `Progress` without its tickets, which would take too long to copy for each entry."""


class Moment(NamedTuple):
    """The moment after a value.

    Within a bundle it belongs to that entry, and carries the values that follow. So a snapshot needs no later entry.
    """

    handle: Handle
    tickets: bytes  # the last one of each session
    extra: int = 0  # as in `Progress`
    rest: bytes = b""  # a bundle of the entry's values that the program had not got yet
    is_bare: bool = False  # its snapshot has no data: the program's own files have the state

    @property
    def number(self) -> int:
        """The number of that value."""
        return self.handle.instance + self.extra - _count(self.rest)

    def encode(self) -> bytes:
        """Return the first chunk of the snapshot."""
        tickets = self.tickets + _BARE * self.is_bare
        return tickets + _TICKET.pack(_EXTRA, self.extra) + self.rest if self.extra else tickets


class Position(NamedTuple):
    """The moment of a program's state, as it stores that. `recover` uses instances again, so the hash belongs to it."""

    instance: int = 0  # of the entry; 0: the state is empty
    history: int = 0
    number: int = 0  # of the last value
    founding: int = 0  # of the log; 0: it was founded without one

    def encode(self, cell_id: int) -> bytes:
        """Return it with a checksum that fits only this cell."""
        fields = _POSITION.pack(*self)
        return fields + xxh64_digest(fields, cell_id) if self.instance else b""

    @classmethod
    def decode(cls, cell_id: int, data: bytes) -> Position | None:
        """Return None unless `encode` has made these bytes."""
        position = cls(*_POSITION.unpack_from(data.ljust(_POSITION.size, b"\0")))
        return position if position.encode(cell_id) == data else None

    def shares_founding(self, other: Position) -> bool:
        """Return whether both may be of the same log."""
        return len({self.founding, other.founding} - {0}) < 2


class Origin(NamedTuple):
    """The submission that an entry is."""

    session: int
    ticket: int
    is_bundle: bool


def origin_fields(session: int, ticket: int) -> tuple[int, int]:
    """Return the time and the count for an entry's header, neither of which has another meaning in such a log."""
    return (session >> 32) << TICKET_BITS | ticket, session & 0xFFFFFFFF


def _count(data: bytes, start: int = 0) -> int:
    return int.from_bytes(data[start : start + 4], "little")


def _decode(handle: Handle, chunk: bytes) -> Moment:
    tickets, extra, rest = chunk, 0, b""
    for at in range(0, len(chunk) - _TICKET.size + 1, _TICKET.size):
        if (ticket := _TICKET.unpack_from(chunk, at))[0] == _EXTRA:
            tickets, extra, rest = chunk[:at], ticket[1], chunk[at + _TICKET.size :]
            break
    return Moment(handle, tickets.removesuffix(_BARE), extra, rest, tickets.endswith(_BARE))


def embedded_name(cell_id: int) -> str:
    """Return the name that an embedded log has as a cell."""
    return f"log-{cell_id:x}"


def read_moment(
    directory: Directory,
    cell_id: int,
    instance: int,
    prefix: str = "",
    *,
    checks: Callable[[Moment], bool] = lambda _: True,
) -> Moment:
    """Return the moment of a snapshot; if `checks` says so, read all of it. Raises BadSnapshot, OSError."""
    handle = read_handle(directory, cell_id, instance, prefix)
    with closing(data_in(directory, cell_id, handle, prefix)) as parts:
        moment = _decode(handle, next(parts, b""))
        for _ in parts if checks(moment) else ():
            pass
    return moment


class Progress:
    """What the values so far mean for the log, besides their effect on the program's state."""

    def __init__(self, members: bytes) -> None:
        """Begin before the first value. `members` is a value that names the members in force."""
        self.instance = 0
        self.extra = 0  # values in bundles, besides the first of each. An entry's last value has the number of both
        self.epoch = 0  # grows with each mastership
        self.opened = 0  # the number at which the last one began
        self.written_ms = 0  # the wall time in the last timestamp entry (`Submissions`); 0: there is none
        # The epoch that the last `recover` has named. `epoch` must not jump to it as that of a cell does: stored values
        # after a recovery name the epoch without it.
        self.recovery_epoch = 0
        self._history = 0  # the log hash
        self._members = members
        # By session the last submission that came out, the latest at the end. A member that gets a snapshot sees here
        # which of its submissions are in it. Its own ticket is gone only after TICKETS_MAX later sessions.
        self._tickets: dict[int, int] = {}

    @classmethod
    def at(cls, moment: Moment) -> Progress:
        """Return one that has got to that moment."""
        progress = cls(b"")
        progress.begin(moment.handle.instance, moment.handle.history, moment.handle.members)
        progress.resume(moment)
        return progress

    def mark(self) -> Mark:
        """Return what `follow` needs."""
        return (
            self.instance,
            self.extra,
            self.epoch,
            self.opened,
            self.written_ms,
            self.recovery_epoch,
            self._history,
            self._members,
        )

    def follow(self, mark: Mark, origin: Origin | None) -> None:
        """Go on to the next entry with values, which another `Progress` has taken."""
        (
            self.instance,
            self.extra,
            self.epoch,
            self.opened,
            self.written_ms,
            self.recovery_epoch,
            self._history,
            self._members,
        ) = mark
        if origin is not None:
            self.came_out(origin.session, origin.ticket)

    def position(self, number: int) -> Position:
        """Return the position after the value of the last entry that has this number."""
        return Position(self.instance, self._history, number, members_founding(self._members) if self._members else 0)

    def begin(self, instance: int, history: int, members: bytes) -> None:
        """Begin after this instance instead, like the log. The rest is unknown until `resume`."""
        self.instance, self._history, self._members = instance, history, members

    @property
    def token(self) -> int:
        """The epoch as programs see it. It also grows with each recovery, by more than the lost masterships."""
        return self.recovery_epoch + self.epoch

    def add(self, instance: int, header: Value, value: bytes) -> Origin | None:
        """Take the next entry. If it has values that count, return whose they are."""
        self.instance = instance
        self._history = extend_log_hash(self._history, header.checksum)
        if header.kind == OPERATIONS and header.epoch == self.epoch:
            session, ticket = (header.time_ms >> TICKET_BITS) << 32 | header.operations, header.time_ms & BUNDLE - 1
            if is_bundle := bool(header.time_ms & BUNDLE):
                self.extra += max(_count(value, VALUE_BYTES) - 1, 0)
            self.came_out(session, ticket)
            return Origin(session, ticket, is_bundle)
        if header.kind == EPOCH:
            self.epoch += 1
            self.opened = int.from_bytes(value[VALUE_BYTES : VALUE_BYTES + 8], "little")
        elif header.kind == MEMBERS:
            self._members = value
            self.recovery_epoch = max(self.recovery_epoch, header.epoch)
        elif self._ends_epoch(header):
            self.epoch += 1
        elif header.kind == NOOP and header.time_ms:
            self.written_ms = header.time_ms
        return None

    def _ends_epoch(self, header: Value) -> bool:
        # An entry that is not of the epoch's master may have displaced a value, which later ones must not overtake.
        is_own = header.epoch == (self.opened if header.kind == NOOP else self.epoch)
        return not is_own and bool(self._members) and value_level(self._members) >= LEVEL_PRIMARY_ORDER

    def came_out(self, session: int, ticket: int) -> None:
        """Note that the last value was this submission."""
        self._tickets.pop(session, None)
        self._tickets[session] = ticket
        if len(self._tickets) > TICKETS_MAX:
            del self._tickets[next(iter(self._tickets))]

    def ticket(self, session: int) -> int:
        """Return the last submission of this session that came out, 0: none did."""
        return self._tickets.get(session, 0)

    def last_session(self) -> int | None:
        """Return the session of the last submission that came out."""
        return next(reversed(self._tickets), None)

    def master(self) -> int:
        """Return the id of the replica that has opened the last epoch; it is a part of its number."""
        return self.opened >> 16 & 0xFF

    def now(self, rest: bytes = b"") -> Moment:
        """Return the present moment, at which the program lacks these values of the last entry."""
        handle = Handle(
            self.instance,
            self._history,
            time_ms=0,
            epoch=self.epoch,
            opened=self.opened,
            keys=0,
            state_sum=0,
            members=self._members,
        )
        fields = (_WRITTEN_MS, self.written_ms), (_RECOVERY_EPOCH, self.recovery_epoch)
        tickets = [*self._tickets.items(), *(field for field in fields if field[1])]
        return Moment(handle, b"".join(_TICKET.pack(*ticket) for ticket in tickets), self.extra, rest)

    def is_at(self, moment: Moment) -> bool:
        """Return whether the values so far are the same as at that moment."""
        return (self.instance, self._history) == (moment.handle.instance, moment.handle.history)

    def resume(self, moment: Moment) -> None:
        """Go on from that moment, which `is_at` has confirmed."""
        handle = moment.handle
        self.epoch, self.opened, self._members = handle.epoch, handle.opened, handle.members
        self._tickets, self.extra = dict(_TICKET.iter_unpack(moment.tickets)), moment.extra
        self.written_ms = self._tickets.pop(_WRITTEN_MS, 0)
        self.recovery_epoch = max(self.recovery_epoch, self._tickets.pop(_RECOVERY_EPOCH, 0))
