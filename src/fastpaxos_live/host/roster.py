"""The members as a replica's process follows them: whom it dials and accepts, and what it tells its clients.

Until the members are changed through the log, they are those of the configuration. From then on the cell is *managed*,
and they are those of the newest chosen entry that this replica knows: from its log, from a peer's HELLO, or from an
earlier process. So the roster never goes back while the log catches up through old entries. It decides only who talks
to whom. Who votes, and what a majority is, follows from the replica's own log alone.

If the master dies just after a removal, the others may need the removed replica to learn of it, or to elect the next
master. So each keeps its connections with it until the own log has the removal, and the removed one stays until a
majority of the voters has told it so.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple, Protocol

from .._api import PeerState
from ..codec.frames import members_decode, members_managed
from ..disk.datadir import DataDir, DataDirError, read_fields, read_meta
from ..disk.files import Directory, LostState
from ..disk.names import MEMBERS
from ..peers.notes import Forgotten, is_restored
from ..peers.refusals import Refusals
from ..peers.seats import Membership, Seat, membership_of, seat_of
from ..spec.formats import REMOVED, RETURNING, VOTER


class Follows(Protocol):
    """The part of `_api.LogInterface` that this module needs."""

    def members(self) -> bytes: ...
    def members_instance(self) -> int: ...
    def delivered(self) -> int: ...
    def peer_states(self) -> list[PeerState]: ...
    def highest(self) -> int: ...
    def incarnation(self) -> int: ...


class Recalled(NamedTuple):
    """What an earlier process of a replica knew of the members."""

    own: int  # its id, which is no longer its place in the configuration
    # The size of the configuration when the cell became managed. A log that has not come that far still depends on it.
    founders: int
    known: Membership


def recall(directory: Directory, cell_id: int, name: str) -> Recalled | None:
    """Return what the directory has recorded for that replica, if anything. This takes no lock."""
    fields = read_fields(directory, MEMBERS)
    if fields is None or (fields.get("cell_id"), fields.get("replica")) != (cell_id, name):
        return None
    try:
        own, founders, known = int(fields["replica_id"]), int(fields["founders"]), membership_of(fields["members"])
    except (KeyError, TypeError, ValueError):
        return None
    if known is None:
        return None
    with suppress(DataDirError, LostState, OSError):  # opening the directory deals with these
        if (generation := read_meta(directory).generation) > known.generation and is_restored(generation):
            return None  # a restored cell has the members of its configuration
    return Recalled(own, founders, known)


class Roster:
    """The members of one replica's cell."""

    def __init__(
        self, log: Follows, data_dir: DataDir, configured: Iterable[Seat], known: Membership | None,
        now: Callable[[], float],
    ) -> None:
        """Begin after the replay of the log, with what an earlier process or a peer knew."""
        self.known = known  # None: the cell is not managed, as far as this replica knows
        self.configured = {seat.id: seat for seat in configured}
        self.seats: dict[int, Seat] = {}  # by id, without the removed ones
        self.reachable: dict[int, Seat] = {}  # these, and removed ones that are still needed, perhaps this replica
        self.peers: list[int] = []  # the ids of the others among them; always the same list
        self.is_applied = True  # the own log has come as far as the roster
        self.is_dismissed = False  # this replica was removed, and nobody needs it any more
        self.refusals = Refusals(now)
        self._log = log
        self._data_dir = data_dir
        self._own, self.name = data_dir.meta.replica_id, data_dir.meta.replica
        self._polled: tuple[int, int, bool, bool] | None = None
        self._in_force: list[Seat] = []  # by the own log
        self._told_by: set[int] = set()  # replicas whose logs have this replica's removal
        self._subscribers: list[Callable[[], object]] = []
        self._published: object = None
        self.poll()

    @property
    def is_managed(self) -> bool:
        """Whether the log decides who the members are, and not the configuration."""
        return self.known is not None

    @property
    def voters(self) -> list[int]:
        """The ids of all but the learners."""
        return [id for id, seat in self.seats.items() if seat.is_voter]

    @property
    def me(self) -> Seat | None:
        """This replica's seat; None if it was removed."""
        seat = self.seats.get(self._own)
        return seat if seat is not None and (seat.name == self.name or not self.is_managed) else None

    def subscribe(self, on_change: Callable[[], object]) -> None:
        """Have this called after each change, from within `poll` or a handshake."""
        self._subscribers.append(on_change)

    def calls(self) -> dict[int, Seat]:
        """Return the replicas to dial. A call of a lower id is only an inquiry (`peers/handshake.py`)."""
        return {} if self.is_dismissed else {id: self.reachable[id] for id in self.peers}

    def keeps(self, id: int, name: str) -> bool:
        """Return whether an open connection with that replica may stay."""
        return not self.is_managed or id in self.reachable and self.reachable[id].name == name

    def poll(self) -> None:
        """Follow the own log. This costs next to nothing if its members are unchanged."""
        log, meta = self._log, self._data_dir.meta
        # A snapshot may be a backup, whose members the entry after it replaces.
        is_evidence = log.delivered() > meta.begins.instance or log.incarnation() > 0
        polled = meta.generation, log.members_instance(), is_evidence, self._has_source()
        if polled == self._polled:
            return
        self._polled, value = polled, log.members()
        self._in_force = [seat_of(member) for member in members_decode(value)]
        if self.known is not None and self.known.generation < meta.generation:
            self.known = None  # that log was abandoned
        if is_evidence and members_managed(value):
            founders = len(self.configured) if self.known is None else self.known.founders
            self._take(Membership(meta.generation, polled[1], tuple(self._in_force), founders))
        self._publish()

    def hear(self, peer: int, theirs: Membership, is_applied: bool) -> None:
        """Take what a peer knows, if it is newer; `is_applied`: its own log has come that far.

        Raises Forgotten if this disk has founded the cell a second time.
        """
        self.poll()
        meta = self._data_dir.meta
        if theirs.generation < meta.generation:
            return
        if theirs.generation > meta.generation and is_restored(theirs.generation) and self._log.highest():
            return  # such a generation has no rank: see `peers/notes.py`
        self._take(theirs)
        if is_applied and self.known is not None and theirs.seats == self.known.seats:
            self._told_by.add(peer)
        self._publish()
        if (me := self.me) is not None and me.disk_id not in (0, meta.disk_id) and self._is_founder():
            raise Forgotten("lost state: the cell has changed its members, and names another disk for this replica")

    def _is_founder(self) -> bool:
        # Whether this disk votes among the configured members, and their cell has begun or needs nobody else for that.
        # `--new` on empty disks founds that cell again, since members that the configuration lacks are not asked.
        log = self._log
        has_begun = log.highest() > 0 or len(self._in_force) == 1
        return has_begun and log.incarnation() > 0 and not members_managed(log.members())

    def _take(self, known: Membership) -> None:
        if self.known is None or known[:2] > self.known[:2]:
            if self.known is None or known.seats != self.known.seats:
                self._told_by.clear()
            self.known = known

    def _has_source(self) -> bool:
        # Whether the own log lags behind the roster, and a connected peer can give it the entry.
        if self.is_applied or not self._told_by:
            return False
        return any(peer.connected for id, peer in enumerate(self._log.peer_states()) if id in self._told_by)

    def _leaving(self, known: Membership) -> dict[int, Seat]:
        # Returns the removed replicas that a vote of this one may still depend on, and this one if it is removed.
        # A new voter needs them, too: they may be the only ones that can give it the entry that lets it vote.
        needed = {self._own}
        if not self.is_applied and (self._log.incarnation() or self._own in self.voters):
            # With a source it drops those that lag, too: as its master, one would keep it from asking that source.
            former = {seat.id for seat in self._in_force if seat.is_voter}
            needed |= former & self._told_by if self._has_source() else former
        return {seat.id: seat for seat in known.seats if seat.standing == REMOVED and seat.id in needed}

    def _publish(self) -> None:
        if self.known is None:
            returning = {seat.id for seat in self._in_force if seat.standing == RETURNING}
            self.seats = {
                id: seat._replace(standing=RETURNING if id in returning else VOTER)
                for id, seat in self.configured.items()}
            self.reachable, self.is_applied = self.seats, True
        else:
            self.seats = self.known.present()
            self.is_applied = (
                self._log.delivered() >= self.known.instance or tuple(self._in_force) == self.known.seats)
            self.reachable = dict(sorted((self.seats | self._leaving(self.known)).items()))
            is_listed = self._own in self.reachable and self.reachable[self._own].name == self.name
            is_known = 2 * len(self._told_by.intersection(self.voters)) > len(self.voters)
            self.is_dismissed = self.me is None and (is_known or not is_listed)
        self.peers[:] = [id for id in self.reachable if id != self._own]
        self._data_dir.alone = not self.peers
        if self._published != (state := (self.reachable, self.known, self.is_dismissed)):
            self._published = state
            for on_change in self._subscribers:
                on_change()
