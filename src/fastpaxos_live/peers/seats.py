"""The members of a cell as plain data: what a members entry says, and how replicas tell each other of the newest one.

A replica that has missed changes of members must learn of them before it can connect to those that have the log. So a
HELLO states the newest chosen entry that its sender knows, once the members were changed through the log.

It has these lines, and so does `members.json`:

* `members_at=GENERATION:INSTANCE`: when these members were in force.
* `founders=N`: how many replicas the configuration had before the first change; a log from that time is read with it.
* `memberID=STANDING DISK NAME CLIENT PEER ADMIN`: one for each record of the entry.
* `addedID=INSTANCE`: for a member that was added from level 3 on, after which instance.
* `members_founding=N`: the founding of their cell (`lineage.py`).

The file adds `former`, the peer addresses that members have left, and two values from the time when it was written:
`configured`, the replica's own address in its configuration, and the disk's `generation`.
"""

from collections.abc import Iterable
from typing import NamedTuple

from ..codec.frames import Member
from ..spec.formats import LEARNER, REMOVED, VOTER
from ..spec.limits import MEMBER_TEXT_BYTES_MAX, REPLICAS_MAX

LINES_BYTES_MAX = 160 + REPLICAS_MAX * (70 + MEMBER_TEXT_BYTES_MAX)  # of `membership_lines`, with their keys

_AS_OF = "members_at"
_FOUNDERS = "founders"
_FOUNDING = "members_founding"
_U64_END = 1 << 64


class Seat(NamedTuple):
    """One replica in its cell. Its addresses are "host:port", or empty if they are not known."""

    id: int
    name: str
    client: str = ""
    peer: str = ""
    admin: str = ""
    standing: int = VOTER
    disk_id: int = 0  # with which it votes; 0: no entry names one
    added: int = 0  # the instance after which it was added; 0: it is a founder, or the entry does not say

    @property
    def is_voter(self) -> bool:
        """Whether the cell is meant to count on it, which includes one that returns after a recovery."""
        return self.standing not in (LEARNER, REMOVED)

    def text(self) -> bytes:
        """Return its name and addresses as its record in a members entry has them."""
        return f"{self.name} {self.client} {self.peer} {self.admin}".encode()

    def record_text(self) -> bytes:
        """Return the whole text of its record in a members entry."""
        return self.text() + (b" %d" % self.added if self.added else b"")


class Membership(NamedTuple):
    """The members that were in force at an instance, in a generation of the cell."""

    generation: int
    instance: int
    seats: tuple[Seat, ...]  # in the order of their ids, with the removed ones
    founders: int = 0  # the size of the configuration before the first change; 0: unknown
    founding: int = 0  # of the cell; 0: unknown

    def present(self) -> dict[int, Seat]:
        """Return the seats by id, without the removed ones."""
        return {seat.id: seat for seat in self.seats if seat.standing != REMOVED}

    def named(self, name: str) -> Seat | None:
        """Return the seat of that name, unless it is removed."""
        return next((seat for seat in self.present().values() if seat.name == name), None)


def seat_of(member: Member) -> Seat:
    """Return what a record of a members entry says."""
    name, client, peer, admin, added = (*member.text.decode(errors="replace").split(" "), "", "", "", "")[:5]
    is_number = added.isascii() and added.isdecimal() and int(added) < _U64_END
    instance = int(added) if is_number else 0
    return Seat(member.replica, name, client, peer, admin, member.standing, member.disk_id, instance)


def listing(seats: Iterable[Seat]) -> str:
    """Return the names of these seats, for a message."""
    return ", ".join(f"{seat.name} (id {seat.id})" for seat in seats)


def membership_lines(known: Membership | None) -> dict[str, str]:
    """Return the lines of a HELLO, or the fields of a file, that state this."""
    if known is None:
        return {}
    seats = {f"member{seat.id}": f"{seat.standing} {seat.disk_id} {seat.text().decode()}" for seat in known.seats}
    later = {f"added{seat.id}": str(seat.added) for seat in known.seats if seat.added}
    later |= {_FOUNDING: str(known.founding)} if known.founding else {}
    return {_AS_OF: f"{known.generation}:{known.instance}", _FOUNDERS: str(known.founders), **seats, **later}


def membership_of(lines: dict[str, str]) -> Membership | None:
    """Take the membership out of such lines; None if they state none. Raises ValueError."""
    if _AS_OF not in lines:
        return None
    generation, instance = map(int, lines.pop(_AS_OF).split(":"))
    seats = []
    for id in range(1, REPLICAS_MAX + 1):
        if (line := lines.pop(f"member{id}", None)) is None:
            continue
        standing, disk_id, name, client, peer, admin = line.split(" ")
        seat = Seat(id, name, client, peer, admin, int(standing), int(disk_id), _number(lines, f"added{id}"))
        if not (0 <= seat.standing <= REMOVED and 0 <= seat.disk_id < _U64_END and line.isprintable()):
            raise ValueError(line)
        if len(seat.text()) > MEMBER_TEXT_BYTES_MAX:
            raise ValueError(line)
        seats.append(seat)
    if not (0 <= generation < _U64_END and 0 <= instance < _U64_END and any(seat.is_voter for seat in seats)):
        raise ValueError(_AS_OF)
    if not 0 <= (founders := int(lines.pop(_FOUNDERS, "0"))) <= REPLICAS_MAX:
        raise ValueError(_FOUNDERS)
    return Membership(generation, instance, tuple(seats), founders, _number(lines, _FOUNDING))


def _number(lines: dict[str, str], key: str) -> int:
    if not 0 <= (number := int(lines.pop(key, "0"))) < _U64_END:
        raise ValueError(key)
    return number
