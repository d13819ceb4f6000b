"""The members (PML 5.1, 5.4): which disk of each replica counts.

A value names the disks; from then on no other disk's answers count. A replica that lost its disk, or a part of it, has
a new one, learns everything, and then the others decide, without it, on a value that names its new disk.
"""

from typing import TYPE_CHECKING, NamedTuple

from ...codec.frames import Frame, Member, members_decode, members_encode, value_header
from ...spec.formats import MEMBERS, REJOIN
from ...spec.limits import MEMBER_TEXT_BYTES_MAX
from . import machines as M

if TYPE_CHECKING:
    from .paxos import PaxosLog

GONE_LEASES = 4  # a life that was not heard for so long may be replaced


class Life(NamedTuple):
    """A disk of a replica."""

    disk: int  # its id
    incarnation: int  # how many disks that replica has had, this one included


class Members:
    """One replica's knowledge of the members."""

    def __init__(self, log: "PaxosLog", config: dict) -> None:
        self.log = log
        self.lives = [Life(0, 1)] * (log.replicas + 1)  # those that count; disk 0: none is named, and any counts
        # The name and the addresses of each replica, as the newest members have them, and as they are to have them.
        self.texts = [b""] * (log.replicas + 1)
        self.wanted = [b"", *(text.encode() for text in config.get("texts", [""] * log.replicas))]
        if len(self.wanted) != log.replicas + 1 or len(max(self.wanted, key=len)) > MEMBER_TEXT_BYTES_MAX:
            raise ValueError("each replica has a text, which is not too long for the log")
        self.since = 0  # the write group whose durability covers the newest members
        self.out = 0  # replicas that no majority needs
        self.beyond = 0  # members that the newest value names, and the configuration lacks
        self.disks = [0] * (log.replicas + 1)  # of all replicas, as they said when they connected; 0: unknown
        self.disks[log.me] = config.get("disk_id", 0)
        self.first = config["incarnation"]  # until a value names this replica's disk; 0: it does not count
        self.spoke: set[int] = {log.me}  # replicas that answered, or wished to count, since they connected
        self.answered: set[int] = {log.me}  # those of them that count
        self.named_at = [0] * (log.replicas + 1)  # when the life that counts was heard last, in this reign

    def begin_reign(self) -> None:
        """Note that this replica is master: it has heard no answers while it was none."""
        self.named_at = [self.log.now] * (self.log.replicas + 1)

    def is_taken(self, peer: int, disk: int) -> bool:
        """See `_api.Face.is_taken`."""
        named = self.lives[peer].disk
        return 0 != named == self.disks[peer] != disk and self.log.wire.links[peer][0].up

    def meet(self, peer: int, disk: int, begun: bool) -> None:
        """See `_api.Face.meet_peer`.

        An empty log that meets one that has begun is late, or was lost: it counts when a value names its disk.
        """
        me = self.log.me
        empty = not self.log.entries.highest and not self.log.acceptor.promised
        self.disks[peer] = disk
        self.log.arrival.stored[peer] = 0
        self.spoke.discard(peer)
        self.answered.discard(peer)
        self.log.timers.due = 0
        if begun and empty and disk and self.disks[me] and self.first and not self.lives[me].disk:
            self.first = 0
            self.regroup()

    def start(self) -> None:
        """Begin after the replay."""
        if self.log.disk.mute:
            self.first = 0
        self.regroup()

    def life(self) -> int:
        """Return the incarnation in which this replica counts, or 0."""
        named = self.lives[self.log.me]
        if self.is_out(self.log.me):
            return 0
        if not named.disk:
            return int(self.first)
        return named.incarnation if named.disk == self.disks[self.log.me] else 0

    def is_out(self, peer: int) -> bool:
        """Return whether no majority needs this replica, and it does not count."""
        return bool(self.out >> peer & 1)

    def is_named(self, peer: int, incarnation: int) -> bool:
        """Return whether the answers of this incarnation of the peer count."""
        named = self.lives[peer]
        is_it = named.incarnation == incarnation and (not named.disk or named.disk == self.disks[peer])
        return is_it and not self.is_out(peer)

    def hears(self, peer: int, frame: Frame) -> bool:
        """Note what an answer, or the wish to count again, says of its sender; return whether the frame counts."""
        if frame.type == REJOIN:
            self.answered.discard(peer)
        elif not self.is_named(peer, frame.incarnation):
            return False
        else:
            self.answered.add(peer)
            self.named_at[peer] = self.log.now
        self.spoke.add(peer)
        self.log.timers.due = 0
        return True

    def is_here(self, peer: int) -> bool:
        """Return whether the disk of this replica is known, and the replica connected."""
        return self.disks[peer] != 0 and (peer == self.log.me or self.log.wire.links[peer][0].up)

    def is_new(self, peer: int) -> bool:
        """Return whether this replica counts, and its disk is not named yet."""
        return not self.lives[peer].disk and not self.is_out(peer) and peer in self.answered and self.is_here(peer)

    def text(self, peer: int) -> bytes:
        """Return the name and the addresses of this replica for the next value that names members."""
        return self.wanted[peer] or self.texts[peer]

    def nameless(self) -> bool:
        """Return whether it is time to name disks or addresses that are not named yet: when all replicas are there."""
        replicas = range(1, self.log.replicas + 1)
        moved = self.disks[self.log.me] and any(self.text(peer) != self.texts[peer] for peer in replicas)
        return bool(moved or any(map(self.is_new, replicas))) and all(
            self.is_here(peer) and peer in self.spoke for peer in replicas)

    def changes(self, instance: int) -> bool:
        """Return whether the value at this instance names members."""
        return value_header(self.log.entries.get(instance).value).kind == MEMBERS

    def may_join(self, peer: int) -> bool:
        """Return whether a value may name the peer's disk as it is now.

        Two processes may claim to be the same replica. The one that counts goes on as long as it is heard.
        """
        log = self.log
        gone = log.now >= self.named_at[peer] + GONE_LEASES * log.machines.lease_grant
        return self.is_here(peer) and self.disks[peer] != self.lives[peer].disk and gone

    def value(self) -> bytes:
        """Return the value that names the members: the disks named before, the one that joins, and any that are new."""
        log, joins = self.log, M.membership_joining(self.log.machines)
        members = []
        for peer in range(1, log.replicas + 1):
            disk, incarnation = self.lives[peer]
            out = self.is_out(peer)
            if peer == joins != log.me:
                disk, incarnation, out = self.disks[peer], incarnation + 1, False
            elif self.is_new(peer):
                disk = self.disks[peer]
            members.append(Member(peer, out, incarnation, disk, self.text(peer)))
        return members_encode(log.seed, 0, members)

    def in_force(self) -> bytes:
        """See `_api.Face.members`."""
        return members_encode(self.log.seed, 0, (
            Member(peer, self.is_out(peer), life.incarnation, life.disk, self.texts[peer])
            for peer, life in enumerate(self.lives) if peer))

    def change(self, value: bytes) -> None:
        """Take a chosen value that names the members."""
        self.out = self.beyond = 0
        for peer, out, incarnation, disk, text in members_decode(value):
            if peer <= self.log.replicas:
                self.lives[peer] = Life(disk, incarnation)
                self.texts[peer] = text
                self.out |= out << peer
            elif not out:
                self.beyond += 1
        self.regroup()

    def regroup(self) -> None:
        """Let the machines know which replicas count."""
        events = self.log.events
        self.log.incarnation = self.log.disk.incarnation = self.life()
        self.since = self.log.disk.frontier()
        members = M.machines_all(self.log.machines) & ~self.out
        self.log.quorum = members.bit_count() // 2 + 1
        events.raise_event(M.M_RECONFIGURED, members=members)
        events.raise_event(M.M_INCLUDED if self.log.incarnation else M.M_EXCLUDED)
