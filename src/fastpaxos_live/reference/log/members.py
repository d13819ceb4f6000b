"""The members (PML 5.1, 5.4): which replicas vote, and with which disk.

A members entry in the log names the disk of each replica; from then on, votes from any other disk are ignored. A
replica that lost its disk, or a part of it, gets a new disk id and catches up without voting. The others then choose a
members entry that names its new disk. An operator changes the voters by a managed entry; after it the configuration no
longer counts.

At first only the master may know that a change is chosen. So a voter that has heard no master for two election timeouts
asks all peers for entries, and a removed replica answers for as long as it runs. A peer that lags may still hear a
master: one that the old voters elected, and that can't enlist enough of the new ones. So a replica that is asked for
entries beyond its next one asks back.
"""

from collections.abc import Iterable
from typing import Any

from ...codec.frames import (
    Frame,
    Member,
    frame_encode,
    members_decode,
    members_encode,
    members_founding,
    members_managed,
)
from ...spec.formats import (
    CHANGE_ABSENT,
    CHANGE_OWN,
    CHANGE_STALE,
    ENLISTED,
    REJOIN,
    REMOVED,
    RETURNING,
    VOTER,
)
from ...spec.limits import REPLICAS_MAX
from .levels import Levels
from .peer import Link, Peer
from .settings import Clock, LogSettings

REPLACE_LEASES = 4  # a voter's disk may be replaced when it was not heard for this long
UNUSED = tuple(Member(id, REMOVED, 1, 0, b"") for id in range(REPLICAS_MAX + 1))  # ids without a record


def _becomes(old: Member, new: Member, standing: int) -> bool:
    return new.standing == standing and old.standing != standing


def voters_of(members: Iterable[Member]) -> int:
    """Return the voters among these records, as bits."""
    return sum(1 << member.replica for member in members if member.standing == VOTER)


class Members:
    """The members according to the last members entry applied."""

    def __init__(self, settings: LogSettings, clock: Clock, peers: list[Peer], levels: Levels) -> None:
        self.settings, self.clock, self.peers, self.levels = settings, clock, peers, levels
        self.me, self.ids = settings.replica, range(1, len(peers))  # up to the highest id that was ever seen
        self.count = settings.replicas  # of the records in the entry
        self.records = [m._replace(out=VOTER) if 0 < m.replica <= self.count else m for m in UNUSED]  # by replica
        self.voters = voters_of(self.records)  # as bits
        self.quorum = settings.replicas // 2 + 1  # a majority of them
        self.witnesses = 0  # the peers that have said so in a handshake, as bits
        self.managed = False  # the log alone decides the members
        self.instance = 0  # of the entry
        self._founding = 0  # that it states
        self.wanted = list(UNUSED)  # the records of the change that this master makes or takes over
        self.wanted_count = 0  # the records in the entry of that change
        self.unconfigured = 0  # members that the entry names, and the configuration lacks
        self.has_unnamed = True  # the entry names no disk for some replica
        self.has_moved = any(peer.text for peer in peers)  # it has another text than the configuration
        self.incarnation = settings.incarnation  # in which this replica votes; 0: it is non-voting
        self.first_incarnation = settings.incarnation  # in which it votes until an entry names its disk
        self.group = 0  # the write group whose durability covers the entry

    def widen(self, id: int) -> None:
        """Make loops over the replicas include this id."""
        while len(self.peers) <= id:
            dropped = self.peers[0].links[0].dropped
            self.peers.append(Peer((Link(dropped), Link(dropped))))
            self.ids = range(1, len(self.peers))

    def is_reached(self, id: int, channel: int) -> bool:
        """Return whether frames for any or all peers may go to this replica; the log here may be too old to name it."""
        return id != self.me and (self.peers[id].links[channel].up or self.records[id].standing != REMOVED)

    def frame(self, type: int, **fields: Any) -> bytes:
        """Return a frame with the id and the incarnation of this replica."""
        return frame_encode(self.settings.cell_id, type, self.me, self.incarnation, **fields)

    def is_voter(self, id: int, incarnation: int) -> bool:
        """Return whether this incarnation of a peer votes."""
        member = self.records[id]
        is_named = member.incarnation == incarnation and member.disk_id in (0, self.peers[id].disk_id)
        return is_named and member.standing == VOTER

    def is_taken(self, id: int, disk_id: int) -> bool:
        """See `interfaces.LogInterface.is_taken`."""
        peer = self.peers[id]
        is_named = peer.disk_id != 0 and peer.disk_id == self.records[id].disk_id
        return is_named and peer.disk_id != disk_id and peer.links[0].up

    def note_reply(self, id: int, frame: Frame) -> bool:
        """Note what a reply, or a request to rejoin, says about its sender. Return False if it must be ignored."""
        peer, is_reply = self.peers[id], frame.type != REJOIN
        if frame.type == ENLISTED and self.records[id].standing != VOTER:  # only the disk that is going to vote counts
            return peer.disk_id != 0 and peer.disk_id == self.wanted[id].disk_id
        if is_reply:
            if not self.is_voter(id, frame.incarnation):
                return False
            peer.voter_heard_at = peer.voted_at = self.clock.now
        peer.responded, peer.responded_as_voter, peer.responded_at = True, is_reply, self.clock.now
        return True

    def _is_present(self, id: int) -> bool:
        # Whether the replica is connected, and its disk known.
        return self.peers[id].disk_id != 0 and (id == self.me or self.peers[id].links[0].up)

    def voteless(self) -> int:
        """Return the replicas that are connected, but not with a disk that votes, as bits."""
        found = 0
        for id in filter(self._is_present, self.ids):
            peer, named = self.peers[id], self.records[id].disk_id
            found |= (named != peer.disk_id if named else self.clock.now < peer.voteless_until) << id
        return found

    def _is_unnamed_voter(self, id: int) -> bool:
        member = self.records[id]
        is_unnamed = not member.disk_id and member.standing == VOTER
        return is_unnamed and self.peers[id].responded_as_voter and self._is_present(id)

    def _next_text(self, id: int) -> bytes:
        return self.records[id].text if self.managed else self.peers[id].text or self.records[id].text

    def _due(self) -> list[int]:
        # The replicas that vote, or will as soon as they can.
        return [id for id in self.ids if self.records[id].is_voter]

    def needs_entry(self) -> bool:
        """Return whether a members entry would raise the level, or name new disks or addresses with all there."""
        if self.levels.current < self.levels.needed:
            return True
        if not (self.has_unnamed or self.has_moved) or not self.peers[self.me].disk_id:
            return False
        return all(self._is_present(id) and self.peers[id].responded for id in self._due()) and (
            self.has_moved or any(map(self._is_unnamed_voter, self.ids)))

    def may_join(self, id: int) -> bool:
        """Return whether a members entry may name the disk that this peer has now.

        Two processes may claim to be the same replica. The one that votes stays for as long as it is heard. Few
        instances may be many bytes, so the peer must also have all that was committed when it first asked.
        """
        peer, member = self.peers[id], self.records[id]
        is_gone = self.clock.now >= peer.voter_heard_at + REPLACE_LEASES * self.settings.lease_us
        is_new, has_caught_up = peer.disk_id != member.disk_id, peer.learned >= peer.first_asked
        return member.is_voter and self._is_present(id) and is_new and is_gone and has_caught_up

    def want(self, members: list[Member]) -> int:
        """Note the records of a requested change, with the disks of its voters; return 0, or why it is refused."""
        if len(members) < self.count or any(
            new.incarnation != old.incarnation and new.replica <= self.count or _becomes(old, new, RETURNING)
            for new, old in zip(members, self.records[1:], strict=False)
        ):
            return CHANGE_STALE
        if not voters_of(members) >> self.me & 1:
            return CHANGE_OWN
        wanted = []
        for new in members:
            id, old = new.replica, self.records[new.replica]
            if _becomes(old, new, VOTER):
                if old.standing == REMOVED or not self._is_present(id):
                    return CHANGE_ABSENT
                wanted.append(new._replace(disk_id=self.peers[id].disk_id, incarnation=old.incarnation + 1))
            elif new.is_voter:
                disk_id = self.peers[id].disk_id if self._is_unnamed_voter(id) else old.disk_id
                wanted.append(new._replace(disk_id=disk_id))
            else:
                wanted.append(new)
        self.note_change(wanted)
        return 0

    def note_change(self, members: list[Member]) -> None:
        """Note the records of the entry that is to be proposed."""
        self.wanted, self.wanted_count = [UNUSED[0], *members, *UNUSED[len(members) + 1 :]], len(members)

    def other_voters(self, value: bytes) -> int:
        """Return the voters of a members entry if it is managed and they are not the current ones, or else 0."""
        voters = voters_of(members_decode(value))
        return voters if members_managed(value) and voters != self.voters else 0

    def _seal(self, members: list[Member], level: int, managed: bool) -> bytes:
        # The first members entry of a cell has the founding that its master drew. Later ones keep what they find.
        is_first = self.levels.current == 1 and not any(each.disk_id for each in self.records[1 : self.count + 1])
        founding = self.settings.founding if is_first else self._founding
        return members_encode(self.settings.cell_id, 0, members, level, managed, founding)

    def wanted_value(self) -> bytes:
        """Return the members entry of the requested change."""
        members = self.wanted[1 : self.wanted_count + 1]
        return self._seal(members, self.levels.needed, managed=True)

    def next_value(self, joins: int) -> bytes:
        """Return the next members entry: the disks named before, that of the replica that joins, and unnamed ones."""
        members = []
        for id in range(1, self.count + 1):
            member, disk_id = self.records[id]._replace(text=self._next_text(id)), self.peers[id].disk_id
            if id == joins and id != self.me:
                member = member._replace(disk_id=disk_id, incarnation=member.incarnation + 1, out=VOTER)
            elif self._is_unnamed_voter(id):
                member = member._replace(disk_id=disk_id)
            members.append(member)
        return self._seal(members, self.levels.needed, self.managed)

    def value(self) -> bytes:
        """See `interfaces.LogInterface.members`."""
        members = self.records[1 : self.count + 1]
        return self._seal(members, self.levels.current, self.managed)

    def apply(self, instance: int, value: bytes) -> None:
        """Apply the members entry that holds at this instance. `Events.reconfigure` must follow."""
        self.levels.apply(value)
        members = members_decode(value)
        self.instance, self.managed, self._founding = instance, members_managed(value), members_founding(value)
        self.count = count = len(members) if self.managed else self.settings.replicas
        self.widen(count)
        added = [member._replace(out=VOTER) for member in self.records[len(members) + 1 : count + 1]]
        self.records[1:] = [*members[:count], *added, *UNUSED[count + 1 :]]
        self.unconfigured = sum(member.standing == VOTER for member in members[count:])
        self.voters = voters_of(self.records)
        self.quorum = self.voters.bit_count() // 2 + 1
        self.has_unnamed = not all(self.records[id].disk_id for id in self._due())
        self.has_moved = any(self._next_text(id) != self.records[id].text for id in self.ids)

    def raise_level(self) -> list[int]:
        """See `interfaces.LogInterface.raise_level`."""
        levels = self.levels
        voters = [id for id in self.ids if self.records[id].standing == VOTER]
        against = [id for id in voters if levels.of_peer(id) < levels.supported]
        if not against:
            levels.need(levels.supported)
        return against

    def own_incarnation(self) -> int:
        """Return the incarnation in which this replica may vote, or 0."""
        member = self.records[self.me]
        if member.standing != VOTER:
            return 0
        if not member.disk_id:
            return self.first_incarnation
        return member.incarnation if member.disk_id == self.peers[self.me].disk_id else 0
