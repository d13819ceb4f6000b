"""A machine's place among the members: what its operator tells it, where it listens, and its end once it is removed."""

from contextlib import suppress
from functools import partial
from typing import Protocol

from ...disk.datadir import log_headers, read_meta
from ...disk.files import LostState
from ...disk.names import is_data, snapshot_instance
from ...disk.snapshots import BadSnapshot, cell_of
from ...host.exits import Moved, Removed, Replaced
from ...host.roster import Recalled, recall
from ...peers.seats import Membership, Seat
from ..checks.invariants import Violation
from .disk import Disk
from .environment import Process
from .machine import founder_seat, host_of
from .outbound import Cell
from .peer_side import PeerSide


class Seated(Process, Protocol):
    """What a change of members affects in a node."""

    sure: bool
    peer_side: PeerSide

    def is_member(self) -> bool: ...
    def start(self) -> None: ...


def _is_identified(disk: Disk) -> bool:
    # Whether it has no data, or a file that names the owner. A snapshot names only the cell, so it counts last.
    data = set(filter(is_data, disk.names()))
    with disk.untroubled():
        with suppress(LostState):
            read_meta(disk)
            return True
        if not all(map(snapshot_instance, data)):
            return any(name in data for name, _ in log_headers(disk))
        for name in data:
            with suppress(BadSnapshot, OSError):
                cell_of(disk.open(name))
                return True
    return not data


class Place:
    """That of one machine, through all its processes."""

    def __init__(self, world: Cell, node: Seated) -> None:
        self._world, self._node = world, node
        self.told: Membership | None = None  # by the operator, to the newest process
        self.address = node.machine.seat  # at which the newest process listens
        self.is_dismissed = False  # it has ended as a removed replica, so no supervisor starts it again

    def is_set_up(self) -> bool:
        """Decide what the operator tells the next process, and return whether that can start."""
        # A directory without a record of the members may have to get them from the cell, which tells only members.
        node, world = self._node, self._world
        machine, known = node.machine, world.members.known
        self.told = None
        if known is None:
            return True
        is_lost = bool(node.damage) and world.plan.replicas == 1  # by its configuration it is alone
        if machine.must_join or (machine.has_joined or is_lost) and not self._has_members():
            seat = known.named(node.name)
            self.told = known if seat is not None and seat.id == node.id else None
            is_founder = node.replica_id <= world.plan.replicas and node.name == founder_seat(node.replica_id).name
            return self.told is not None or machine.must_join and (is_founder or self._has_members())
        return True

    def _recalled(self) -> Recalled | None:
        node = self._node
        with node.disk.untroubled():
            return recall(node.disk, self._world.cell_id, node.name)

    def _has_members(self) -> bool:
        return self._recalled() is not None

    def can_rebuild(self) -> bool:
        """Return whether the process knows of other members, and can tell that the directory is its own."""
        recalled = self._recalled()
        known = [one for one in (recalled.known if recalled else None, self.told) if one is not None]
        sizes = [len({self._node.replica_id, *one.present()}) for one in known] or [self._world.plan.replicas]
        return min(sizes) > 1 and _is_identified(self._node.disk)

    def follow_roster(self) -> None:
        """Do what `server/` does with the roster of a new process: listen, close and dial as that says."""
        node = self._node
        host, me = node.host, node.host.roster.me
        is_here = me is not None and host.roster.is_managed and host_of(me) == host_of(node.machine.seat)
        self.address = me if me is not None and is_here else node.machine.seat
        self.is_dismissed = False
        host.roster.subscribe(partial(self._world.at, 0, self._on_roster, node.boots))
        host.following.watch_own(partial(self._on_own_seat, me))
        self._on_roster(node.boots)

    def _on_roster(self, boots: int) -> None:
        node = self._node
        if boots != node.boots or node.replica is None:
            return
        roster = node.host.roster
        self._world.members.hear(roster.known)
        for conn in [*node.peers.values()]:
            node.peer_side.close_unless_kept(conn)
        if roster.is_managed and node.id in self._world.network.started:
            self._world.network.connect(node.id)

    def _on_own_seat(self, at_start: Seat | None, seat: Seat) -> None:
        node = self._node
        node.machine.must_join = False  # the directory has the members now
        if seat.peer not in (self.address.peer, at_start and at_start.peer):
            node.host.fail(Moved(f"this replica has new addresses: {seat.peer}"))

    def on_removed(self, error: Removed) -> None:
        """Check the end of a process as a removed replica, and start it again if it is a member. Raises Violation."""
        node = self._node
        if isinstance(error, Replaced) and node.is_member() and (node.machine.was_removed or node.damage):
            node.damage, node.sure = node.damage or "added again", False  # it has missed a move to other ports
            self._world.at(self._world.now, self._empty_directory)
        elif not node.machine.was_removed:
            raise Violation(f"replica {node.id} ends, though it was never removed: {error}")
        self._world.count("removed_ends")
        self.is_dismissed = True
        if node.is_member():  # it was added again
            node.machine.must_join = True
            self._world.after(self._world.plan.lease_us // 2, node.start)

    def _empty_directory(self) -> None:
        node = self._node
        if node.replica is None:
            node.disk.lose(node.disk.names())
