"""The members as a replica's process follows them: whom it dials and accepts, and what it tells its clients.

Until the members are changed through the log, they are those of the configuration. From then on the cell is *managed*,
and they are those of the newest chosen entry that this replica knows: from its log, from a peer's HELLO, or from an
earlier process. So the roster never goes back while the log catches up through old entries. It decides only who talks
to whom. Who votes, and what a majority is, follows from the replica's own log alone.

If the master dies just after a removal, the others may need the removed replica to learn of it, or to elect the next
master. So each keeps its connections with it until the own log has the removal, and the removed one stays until a
majority of the voters has told it so.

A seat outlives its disks, and a name may be used again. A disk that has lost its seat never votes again: it is rebuilt
if the seat has this replica's address, and otherwise the replica ends.

A replica that has missed a change gets back in these ways:

* If others were added or moved, they dial it, or inquire.
* If it was moved, it dials or inquires, and restarts to listen at its new addresses. If its old ones are another
  machine's, it starts at the configured ones.
* If it was removed, or its id or name was used again, it dials or inquires, and is told.
* If all have new addresses in their files, each dials a member's configured address when the logged one fails.

The others close a removed replica's channel 0 at once, so that it calls and is told. Channel 1 stays for 5 s, so that
the requests which it has forwarded get their replies. If its id was used again, a later entry is chosen, and it stops
at once.

A seat's record says after which instance it was added, and `members.json` keeps that. A disk has lost its seat if newer
members give another instance, or if it votes by its own log and they name another disk. Its log is no longer needed: a
majority without it has chosen that entry. It also rebuilds if the seat has the address at which it was removed. If a
replica whose seat is another machine's stayed, it would be admitted whenever that machine is down.

The details of a removal: A new voter keeps the removed one in its roster, too, although it can't vote yet, since only a
removed one may be left to give it the entry. While a peer whose log has the entry is connected, a voter drops the
removed replicas whose logs lack it. If one of these were its master, it could never enlist the new voters, and its
heartbeats would keep the voter from asking that peer for entries.

The voters tell a removed replica in a HELLO that their logs have the removal, durably and marked as chosen: a voter
that restarted without the mark would need the old majority again. Only after a majority has done so does it record that
in `members.json`, which keeps it from starting again. Such a start first asks the members whether the name was added
again.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple, Protocol

from ..codec.frames import members_decode, members_managed
from ..disk.datadir import DataDir, DataDirError, read_fields, read_meta
from ..disk.files import Directory, LostState
from ..disk.names import MEMBERS
from ..interfaces import PeerState, Progress
from ..peers.handshake import Hello
from ..peers.lineage import (
    LOST,
    RANDOM_BITS,
    Dispute,
    Lineage,
    are_of_one_restore,
    founding_of,
    is_recovered,
    is_restored,
)
from ..peers.notes import Forgotten
from ..peers.refusals import Refusals
from ..peers.seats import Membership, Seat, membership_of, seat_of
from ..spec.formats import REMOVED, RETURNING, VOTER

_SEAT_LOST = "lost state: the cell has changed its members, and names another disk for this replica"
_FORMER_MAX = 64  # addresses that a directory remembers
_DISSENT_S = 15.0  # a refused peer calls again well within this time, so a majority is one of replicas that run
_ABSENT_S = 2.0  # a member that runs has connected by then
_OF_RESTORES = Dispute.RESTORED, Dispute.NOT_RESTORED, Dispute.OTHER_BACKUP


class Follows(Protocol):
    """The part of `interfaces.LogInterface` that this module needs."""

    def members(self) -> bytes: ...
    def members_instance(self) -> int: ...
    def delivered(self) -> int: ...
    def peer_states(self) -> list[PeerState]: ...
    def glance(self) -> Progress: ...
    def highest(self) -> int: ...
    def incarnation(self) -> int: ...
    def durable_position(self) -> int: ...
    def appended_position(self) -> int: ...
    def meet_witness(self, peer: int, is_witness: bool) -> None: ...


class _Dissenter(NamedTuple):
    # A voting peer of another lineage.
    lineage: Lineage
    disk_id: int
    at: float  # of its last handshake
    counts_from: float = 0.0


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
        generation = read_meta(directory).generation
        # A restored disk that has recorded earlier members has given way to them.
        if generation > known.generation and is_restored(generation) and fields.get("generation") != generation:
            return None  # a restored cell has the members of its configuration
    return Recalled(own, founders, known)


def _has_majority(seats: Iterable[Seat], agrees: Callable[[Seat], bool]) -> bool:
    # Every majority outside the log is counted here, so that learners and strangers never count.
    voters = [seat for seat in seats if seat.is_voter]
    return 2 * sum(map(agrees, voters)) > len(voters)


def _seats_of(hello: Hello) -> list[Seat]:
    # Returns the members of a peer's cell, which are those of its configuration unless it is managed.
    if hello.members is not None:
        return [*hello.members.present().values()]
    return [Seat(id, name) for id, name in enumerate(hello.settings.get("members", "").split(","), 1)]


def former_addresses(directory: Directory) -> list[str]:
    # Returns the peer addresses that members have left, as far as the directory has seen that.
    former = (read_fields(directory, MEMBERS) or {}).get("former")
    return [str(address) for address in former] if isinstance(former, list) else []


def configured_before(directory: Directory) -> str:
    # Returns the peer address that the configuration gave this replica in its last run; "" if none has recorded it.
    return str((read_fields(directory, MEMBERS) or {}).get("configured", ""))


def newest_membership(kept: Membership | None, told: Membership | None) -> Membership | None:
    # A joiner is told the same members at each start, also after it has given up their lineage for the recorded one.
    if kept is None or told is None:
        return kept or told
    is_same_cell = Lineage(0, kept.founding, 0).is_like(Lineage(0, told.founding, 0))
    has_rank = told.generation == kept.generation or is_recovered(told.generation)
    return told if is_same_cell and has_rank and told[:2] > kept[:2] else kept


def was_added_again(before: Membership, now: Membership, own: int, name: str) -> bool:
    # Returns whether that replica was removed between these two, and its name given out anew.
    old, new = next((seat for seat in before.seats if seat[:2] == (own, name)), None), now.named(name)
    is_same_log = Lineage(before.generation, before.founding, 0).is_like(Lineage(now.generation, now.founding, 0))
    return is_same_log and old is not None and new is not None and (old.standing == REMOVED or old.added != new.added)


def is_at(seat: Seat, configured: Iterable[Seat], before: Membership | None) -> bool:
    # Returns whether this machine has the address of the seat that its disk has lost. A move leaves the file as it is,
    # so the last known address counts, too; but not for a member that stayed, which may have moved to another machine.
    written = [each for each in configured if each.name == seat.name]
    last = [each for each in before.seats if each[:2] == seat[:2]] if before is not None else []
    if written:
        last = [each for each in last if each.standing == REMOVED or each.added != seat.added]
    return any(each.peer == seat.peer for each in (*written, *last))


class Roster:
    """The members of one replica's cell."""

    def __init__(
        self, log: Follows, data_dir: DataDir, configured: Iterable[Seat], known: Membership | None,
        now: Callable[[], float], former: Iterable[str] = (), wall_ms: Callable[[], int] = lambda: 0,
        witnesses: Iterable[str] = (),
    ) -> None:
        """Begin after the replay of the log, with what an earlier process or a peer knew.

        `former` are the peer addresses that members have left. `witnesses` are the names that are configured as such.
        """
        self.known = known  # None: the cell is not managed, as far as this replica knows
        self.configured = {seat.id: seat for seat in configured}
        self.seats: dict[int, Seat] = {}  # by id, without the removed ones
        self.reachable: dict[int, Seat] = {}  # these, and removed ones that are still needed, perhaps this replica
        self.peers: list[int] = []  # the ids of the others among them; always the same list
        self.is_applied = True  # the own log has come as far as the roster
        self.is_dismissed = False  # this replica was removed, and nobody needs it any more
        self.successor: Seat | None = None  # the seat of this replica's name, if another machine has it now
        self.former = list(former)  # the latest last
        self.refusals = Refusals(now)
        # By name: when the process began (wall clock); 0: only the configuration says so. The log doesn't record them.
        self.witnesses = {name: max(1, wall_ms()) * (name == data_dir.meta.replica) for name in witnesses}
        self.witness_ids: frozenset[int] = frozenset()  # of those that are reachable, or this replica
        self.founders: dict[str, tuple[str, ...]] = {}  # by name: whom it lists, if it is a founder (`founding.py`)
        self._founding = 0  # by the own log
        self._dissenters: dict[str, _Dissenter] = {}  # by name, since a configuration may have other ids than the log
        self._rivals: dict[str, _Dissenter] = {}  # likewise
        self._early_peers: dict[int, int] = {}  # the epochs of those that connected before the own log had one
        self._parted: frozenset[int] = frozenset()  # those of them that have turned out to be of another restore
        self._has_given_way = False
        self._log = log
        self._now = now
        self._wall_ms = wall_ms
        self._data_dir = data_dir
        self._own, self.name = data_dir.meta.replica_id, data_dir.meta.replica
        self._polled: tuple[int, int, bool, bool] | None = None
        self._in_force: list[Seat] = []  # by the own log
        self._in_force_at = 0  # a restart finds them in force once the log is durable up to this position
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

    @property
    def configured_peer(self) -> str:
        """This replica's peer address in the configuration."""
        return next((seat.peer for seat in self.configured.values() if seat.name == self.name), "")

    @property
    def generation(self) -> int:
        """The time of the last recovery or restore, as `restore` prints it; 0 if there was none."""
        return self._data_dir.meta.generation >> RANDOM_BITS

    def founding(self) -> int:
        """Return the founding of the cell, or 0 if this replica does not know it yet."""
        self.poll()
        return self._founding or (self.known.founding if self.known is not None else 0)

    def restored_epoch(self) -> int:
        """Return the epoch of a restored log in which a master has begun one, and otherwise 0.

        Before that the log ends with the backup, or with an entry of `restore`, whose members have no names.
        """
        log = self._log
        if not is_restored(self._data_dir.meta.generation) or not self._is_evidence():
            return 0
        has_gone_on = log.delivered() > log.members_instance() or any(m.text for m in members_decode(log.members()))
        return log.glance().epoch if has_gone_on else 0

    def meet(self, peer: int, epoch: int) -> None:
        """Note the `restored_epoch` of a peer whose connection was accepted."""
        self._parted -= {peer}
        self._early_peers.pop(peer, None)
        if epoch and not self.restored_epoch():
            self._early_peers[peer] = epoch

    def meet_witness(self, name: str, since_ms: int) -> None:
        """Note since when a peer whose connection was accepted runs as a witness; 0: it is a full replica."""
        if since_ms:
            self.witnesses[name] = since_ms
        elif self.witnesses.pop(name, None) is None:
            return
        self._publish()

    def _part_from_other_restores(self) -> None:
        if own := self.restored_epoch():
            self._parted = frozenset(id for id, its in self._early_peers.items() if not are_of_one_restore(own, its))
            self._early_peers.clear()
            self._publish()

    def _is_evidence(self) -> bool:
        # A snapshot may be a backup, whose members the entry after it replaces.
        return self._log.delivered() > self._data_dir.meta.begins.instance or self._log.incarnation() > 0

    def subscribe(self, on_change: Callable[[], object]) -> None:
        """Have this called after each change, from within `poll` or a handshake."""
        self._subscribers.append(on_change)

    def calls(self) -> dict[int, Seat]:
        """Return the replicas to dial. A call of a lower id is only an inquiry (`peers/handshake.py`)."""
        return {} if self.is_dismissed else {id: self.reachable[id] for id in self.peers}

    def addresses(self, id: int) -> list[str]:
        """Return where to dial one of `calls`: at its address in the log, and if that fails, at the configured one."""
        seat = self.reachable[id]
        return [*dict.fromkeys(each.peer for each in (seat, *self.configured.values()) if each.name == seat.name)]

    def is_member_at(self, id: int, name: str, address: str) -> bool:
        """Return whether a process that answers at this address, and under this name, is that member."""
        return id in self.seats and self.seats[id].name == name and address not in self.former

    def is_outvoted(self, hello: Hello, kind: Dispute | None, is_found: bool) -> bool:
        """Note the lineage of a peer; return whether this replica must give up its own for it, by a majority.

        That is a majority of its own voters, unless the peer was recovered: a drill may have copies of all. But a cell
        that was founded or restored with too few members has not heard of the others. So an earlier lineage that has a
        seat for this replica may also count its own. `is_found`: the peer has answered at its member's address.
        """
        # An empty disk has the lineage of whichever peer it met first, and would count that peer twice.
        now = self._now()
        self._dissenters = {name: each for name, each in self._dissenters.items() if now < each.at + _DISSENT_S}
        before = self._dissenters.pop(hello.name, None)
        counts_from = self._doubt_caller(hello, before) if kind in _OF_RESTORES and not is_found else 0.0
        if hello.incarnation and hello.begun and kind is not None:
            self._dissenters[hello.name] = _Dissenter(hello.past.lineage, hello.disk_id, now, counts_from)
        if kind not in LOST or not hello.begun:
            return False
        # The time of a generation may be ahead of the clock. So the dispute can't tell whether a founding came later.
        theirs, founding = _seats_of(hello), self.founding()
        if kind is Dispute.NOT_RESTORED and 0 < founding < hello.past.founding:
            return False
        if kind is not Dispute.RECOVERED and self._is_shown(hello.past.lineage, self.seats.values()):
            return True
        is_alone = sum(each.is_voter for each in self._in_force) == 1
        may_be_drill = kind is Dispute.RECOVERED and hello.past.generation >> RANDOM_BITS <= self._wall_ms()
        is_second = 0 < hello.past.founding < founding and not may_be_drill if founding else is_alone
        if not (is_second or kind is Dispute.NOT_RESTORED) or all(seat.name != self.name for seat in theirs):
            return False
        names = {seat.name for seat in theirs}
        if kind is Dispute.NOT_RESTORED and hello.members is None and _has_majority(
                self.seats.values(), lambda seat: seat.name not in names):
            return False  # those never give way, so it would rebuild from them, again and again
        if kind is Dispute.FOUNDED_EARLIER and is_alone:
            return True  # a cell of one asks nobody when it begins
        return self._is_shown(hello.past.lineage, theirs, by_disk=True)

    def _doubt_caller(self, hello: Hello, before: _Dissenter | None) -> float:
        # Returns from when it counts. It may be a restored copy, so first the member of its name must stay away.
        seat = next((seat for seat in self.seats.values() if seat.name == hello.name), None)
        if seat is None:
            return 0.0
        if before is None or before.disk_id != hello.disk_id or self._log.peer_states()[seat.id].connected:
            return self._now() + _ABSENT_S
        return before.counts_from

    def is_outnumbered(self, rival: Hello, kind: Dispute) -> bool:
        """Note a rival (`peers/lineage.py`); return whether the cell goes on with its lineage.

        The recovered side needs a majority of the voters for that, and the other side half of them.
        """
        now, seats = self._now(), self.seats.values()
        self._rivals = {name: each for name, each in self._rivals.items() if now < each.at + _DISSENT_S}
        if rival.incarnation and rival.begun:
            self._rivals[rival.name] = _Dissenter(rival.past.lineage, rival.disk_id, now)
        names = {name for name, each in self._rivals.items() if each.lineage.is_like(rival.past.lineage)}
        if kind is Dispute.RECOVERED:
            return _has_majority(seats, lambda seat: seat.name in names)
        # Once a member is back in the recovered log, a caller of its name is a former machine.
        votes = self._log.incarnation() and self._log.highest()
        back = {seat.id for seat in self._in_force if votes and seat.standing == VOTER}
        return not _has_majority(seats, lambda seat: seat.name not in names or seat.id in back)

    def _is_shown(self, lineage: Lineage, seats: Iterable[Seat], *, by_disk: bool = False) -> bool:
        def shows(seat: Seat) -> bool:
            if (its := self._dissenters.get(seat.name)) is None or its.at < its.counts_from:
                return False
            return its.lineage.is_like(lineage) and (not by_disk or seat.disk_id in (0, its.disk_id))

        return _has_majority(seats, shows)

    def give_way(self, theirs: Membership | None) -> None:
        """Take the members of the lineage for which this replica gives up its log, for its next process."""
        self.known = theirs if theirs is not None and theirs.named(self.name) else None
        self._has_given_way = True
        self._publish()
        self._data_dir.alone = False  # or a cell of one would not record it, and serve again at its next start

    def keeps(self, id: int, name: str) -> bool:
        """Return whether an open connection with that replica may stay."""
        is_member = not self.is_managed or id in self.reachable and self.reachable[id].name == name
        return is_member and id not in self._parted

    def poll(self) -> None:
        """Follow the own log. This costs next to nothing if its members are unchanged."""
        if self._early_peers:
            self._part_from_other_restores()
        log, meta, is_evidence = self._log, self._data_dir.meta, self._is_evidence()
        polled = meta.generation, log.members_instance(), is_evidence, self._has_source()
        if polled == self._polled or self._has_given_way:
            return
        if has_changed := self._polled is not None and polled[:2] != self._polled[:2]:
            self._in_force_at = log.appended_position()
        self._polled, value = polled, log.members()
        self._in_force = [seat_of(member) for member in members_decode(value)]
        self._founding = founding_of(value)
        if self.known is not None and self.known.generation < meta.generation:
            self.known = None  # that log was abandoned
        is_rebuilt_here = is_evidence and (has_changed or not log.incarnation())
        if self.known is not None and self.known.generation > meta.generation and is_rebuilt_here:
            self.known = None  # so was this recovery, of which it heard while its disk was empty
        if is_evidence and members_managed(value):
            founders = len(self.configured) if self.known is None else self.known.founders
            self._take(Membership(meta.generation, polled[1], tuple(self._in_force), founders, self._founding))
        self._publish()

    def is_durably_applied(self) -> bool:
        """Return what to tell peers. A removed voter stops on this word, so a restart must not need it again."""
        return self.is_applied and self._log.durable_position() >= self._in_force_at

    def hear(self, peer: int, theirs: Membership, is_applied: bool) -> None:
        """Take what a peer knows, if it is newer; `is_applied`: its own log has come that far.

        The peer must have the same lineage. Raises Forgotten if this disk has lost its seat, and must be rebuilt.
        """
        self.poll()
        meta = self._data_dir.meta
        if self._has_given_way:  # its process is about to end
            raise Forgotten(_SEAT_LOST)
        if theirs.generation < meta.generation:
            return
        if theirs.generation > meta.generation and self._log.highest():
            return  # that peer has given way to another lineage, and is about to rebuild
        newest = max(filter(None, (self.known, theirs)), key=lambda each: each[:2])
        if (seat := newest.named(self.name)) is not None and seat.id == self._own and self._has_lost(seat, newest):
            if is_at(seat, self.configured.values(), self.known) or not self._log.highest():
                self.give_way(newest)
                raise Forgotten(_SEAT_LOST)
            self.successor = seat
        else:
            self._take(theirs)
        if is_applied and self.known is not None and theirs.seats == self.known.seats:
            self._told_by.add(peer)
        self._publish()

    def _has_lost(self, seat: Seat, newest: Membership) -> bool:
        # Whether this disk had the seat of its name, and the cell has given it away since.
        log = self._log
        if self.known is not None and log.highest() and was_added_again(self.known, newest, self._own, self.name):
            return True
        # A cell of one that --new has just begun needs nobody else to go on.
        votes = log.incarnation() > 0 and (log.highest() > 0 or len(self._in_force) == 1)
        is_named = seat.disk_id in (0, self._data_dir.meta.disk_id)
        return votes and (seat.is_voter and not is_named or self.known is None and seat.added > 0)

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
        before = [seat.peer for seat in self.seats.values()]
        if self.known is None:
            returning = {seat.id for seat in self._in_force if seat.standing == RETURNING}
            self.seats = {
                id: seat._replace(standing=RETURNING if id in returning else VOTER)
                for id, seat in self.configured.items()}
            self.reachable, self.is_applied, self.is_dismissed = self.seats, True, False
        else:
            self.seats = self.known.present()
            self.is_applied = (
                self._log.delivered() >= self.known.instance or tuple(self._in_force) == self.known.seats)
            self.reachable = dict(sorted((self.seats | self._leaving(self.known)).items()))
            is_listed = self._own in self.reachable and self.reachable[self._own].name == self.name
            is_known = _has_majority(self.seats.values(), lambda seat: seat.id in self._told_by)
            self.is_dismissed = self.me is None and (is_known or not is_listed)
        self.is_dismissed |= self.successor is not None
        if self._log.highest():  # an empty disk had only its configuration
            taken = {seat.peer for seat in self.seats.values()}
            left = (each for each in (*self.former, *before) if each not in taken)
            self.former = [*dict.fromkeys(left)][-_FORMER_MAX:]
        # The log's lists by id grow when it meets a peer, and the host looks up each of its peers there.
        unmet = self.reachable.keys() - {self._own, *self.peers}
        self.peers[:] = [id for id in self.reachable if id != self._own]
        self._data_dir.alone = not self.peers
        witnesses = frozenset(id for id, seat in self.reachable.items() if seat.name in self.witnesses)
        for id in sorted(unmet | witnesses ^ self.witness_ids):
            self._log.meet_witness(id, id in witnesses)
        self.witness_ids = witnesses
        if self._published != (state := (self.reachable, self.known, self.is_dismissed, self._parted, witnesses)):
            self._published = state
            for on_change in self._subscribers:
                on_change()
