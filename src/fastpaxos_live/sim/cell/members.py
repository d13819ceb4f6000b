"""The members of a simulated cell: who they are by the chosen entries, and the machines that follow them.

The checks and the budget of faults use what is *chosen*, which no replica may know yet. The operator, who installs and
moves machines, acts only on what some replica has *known*.
"""

from collections.abc import Callable, Collection
from dataclasses import replace
from random import Random
from typing import Protocol

from ...codec.frames import members_decode, members_managed
from ...peers.seats import Membership, Seat, seat_of
from ...spec.formats import LEARNER, REMOVED
from ...spec.limits import REPLICAS_MAX, SLOTS
from ..checks.invariants import Voters
from .environment import Watch
from .machine import Machine, founder_seat, host_of
from .node import Node, Nodes


class Site(Nodes, Protocol):
    """A run in which machines come and go."""

    broken: dict[int, str]  # replicas that stay broken when the faults end, and how

    def place(self, number: int) -> Node:
        """Return the machine with that number, which need not be installed."""

    def replace(self, id: int, machine: Machine) -> Node:
        """Install a machine with an empty disk for that id. The one that had it goes on under another number."""


class Members:
    """The members of one cell. Machine i is the replica with id i; one that has lost its id gets a number above all."""

    def __init__(self, world: Site) -> None:
        self.seats = {id: founder_seat(id) for id in range(1, world.plan.replicas + 1)}  # chosen; also removed ones
        self.known: Membership | None = None  # the newest that any replica has known
        self.fewest = world.plan.replicas  # voters, at any time
        self.changes = 0  # chosen so far
        self.changed_at = 0  # true time of the last sign of a change
        self.intended: list[Voters] = []  # that the operator's request may bring
        self._abandoned: list[tuple[int, Voters]] = []  # earlier intentions, until that instance is chosen
        self.request = ""  # the name of the fault that the operator is busy with
        self.hosts = REPLICAS_MAX  # numbers of hosts given so far
        self.watch: Watch | None = None
        self.on_chosen: Callable[[], None] | None = None  # called once, after the next change is chosen
        self.on_known: Callable[[], None] | None = None  # called once, when the first replica knows of that change
        self._world = world
        self._random = Random(f"{world.seed} machines")

    # --- who is who
    @property
    def voters(self) -> list[int]:
        """The ids of the voters, and of those that return after a recovery."""
        return [id for id, seat in self.seats.items() if seat.is_voter]

    def has(self, node: Node) -> bool:
        """Return whether a machine is a voter or a learner."""
        seat = self.seats.get(node.id)
        return node.is_installed and seat is not None and seat.standing != REMOVED and seat.name == node.name

    def is_learner(self, node: Node) -> bool:
        return self.has(node) and self.seats[node.id].standing == LEARNER

    def nodes(self) -> list[Node]:
        """Return the machines of the voters and learners."""
        return [node for node in self._world.nodes[1:] if self.has(node)]

    def contact_after(self, number: int) -> int:
        """Return the machine that a client tries after this one. While faults happen, that may be a removed one."""
        nodes = self._world.nodes[1:]
        numbers = [node.id for node in nodes if (node.is_installed if self._world.faulty else self.has(node))]
        numbers = [number for number in numbers if not nodes[number - 1].may_be_witness] or numbers
        return next((each for each in numbers if each > number), numbers[0])

    def contact_at(self, client: str) -> int:
        """Return the machine that listens at a client address, or 0."""
        nodes = self._world.nodes[1:]
        return next((node.id for node in nodes if node.is_installed and node.place.address.client == client), 0)

    # --- the budget of faults
    def configurations(self) -> list[Voters]:
        """Return the configurations whose majorities the cell needs, or may need without another request.

        The one before a change is among them until the next instance is chosen: only then do enough disks know of it.
        """
        chosen = self._world.check.chosen
        before = [] if chosen.is_blind else [chosen.voters_at(chosen.mark)]
        return [*before, dict.fromkeys(self.voters, 0), *self.possible()]

    def possible(self) -> list[Voters]:
        """Return the configurations that may follow the one in force without another request."""
        chosen = self._world.check.chosen
        self._abandoned = [each for each in self._abandoned if each[0] > chosen.mark]
        return [*chosen.proposed(), *(voters for _, voters in self._abandoned), *self.intended]

    def end_request(self, is_done: bool) -> None:
        """Note that the operator no longer waits. Unless the request is done, its entry may still be chosen."""
        world = self._world
        is_changing = any(node.replica.is_changing() for node in world.nodes[1:] if node.replica is not None)
        last = world.check.chosen.mark + 1 + SLOTS * is_changing  # it is proposed after what is in flight
        self._abandoned += [] if is_done else [(last, voters) for voters in self.intended]
        self.request, self.intended, self.changed_at = "", [], world.now
        self.set_up()

    def spare(self, voters: Voters, without: Collection[Node] = ()) -> int:
        """Return how many more of these voters the cell can do without; below 0, no majority has its data."""
        nodes = self._world.nodes
        sound = [id for id in voters if id < len(nodes) and self._is_sound(nodes[id], voters[id])]
        return sum(nodes[id] not in without for id in sound) - len(voters) // 2 - 1

    def _is_sound(self, node: Node, disk_id: int) -> bool:
        if node.damage or not node.is_installed:
            return False
        if self.has(node) and self.seats[node.id].is_voter and node.is_non_voting():
            return False
        return disk_id in (0, self._world.check.views[node.id].disk_id)

    def may_lose(self, node: Node) -> bool:
        """Return whether the disk of this machine may be damaged."""
        plan = self._world.plan
        if not self.has(node) and (plan.replicas == 1 or plan.always_new):
            return False  # with --new it would found the cell again, if all that it knows of are as blank
        return all(self.spare(voters, [node]) >= 0 for voters in self.configurations() if node.id in voters)

    # --- changes
    def choose(self, value: bytes) -> None:
        """Take a members entry that is chosen."""
        if members_managed(value):
            self._take([seat_of(member) for member in members_decode(value)])

    def _take(self, seats: Collection[Seat]) -> None:
        world, before = self._world, self.seats
        self.seats = {seat.id: seat for seat in seats}
        self.fewest, self.changed_at = min(self.fewest, len(self.voters)), world.now
        for node in world.nodes[1:]:
            if node.is_installed and not self.has(node):
                node.machine.was_removed = world.check.views[node.id].was_removed = True
        if kinds := _kinds(before, self.seats):
            world.outcome.changes.update(kinds)
            self.changes += 1
            self.intended = [voters for voters in self.intended if [*voters] != self.voters]
            if (then := self.on_chosen) is not None:
                self.on_chosen = None
                world.at(world.now, then)

    def hear(self, known: Membership | None) -> None:
        """Take what a replica knows."""
        if known is None or self.known is not None and known[:2] <= self.known[:2]:
            return
        world = self._world
        self.known, self.changed_at = known, world.now
        if world.check.chosen.is_blind:
            self._take(known.seats)
        if (then := self.on_known) is not None:
            self.on_known = None
            world.at(world.now, then)
        world.after(self._delay_us(), self.set_up)

    def _delay_us(self) -> int:
        leases = self._random.choice((0.01, 0.3, 2)) if self._world.faulty else 0.01
        return int(self._random.random() * leases * self._world.plan.lease_us)

    # --- machines
    def set_up(self) -> None:
        """Install a machine for each new member, and move those whose addresses are on another host."""
        seats = self.known.present() if self.known is not None else self.seats
        for id, seat in seats.items():
            node = self._world.place(id)
            if not node.is_installed or node.name != seat.name:
                if self.known is not None:  # else the cell can't tell it the members yet
                    self._install(seat)
            elif host_of(node.machine.seat) != host_of(seat):
                self.move(node, seat)
            elif node.replica is None and node.machine.was_removed:  # it was added again, and has its old disk
                node.machine.must_join = True
                node.start()

    def _install(self, seat: Seat) -> None:
        world = self._world
        if world.nodes[seat.id].is_installed:
            world.count("id_has_two_machines")
        node = world.replace(seat.id, Machine(seat, has_joined=True))
        node.machine.was_removed = not self.has(node)  # the operator may not know yet
        self.changed_at = world.now
        world.after(self._delay_us(), node.start)

    def move(self, node: Node, seat: Seat) -> None:
        """Stop a replica, and start it on another host, with its directory."""
        world = self._world
        node.machine = replace(node.machine, seat=seat, has_joined=True, must_join=not world.faulty)
        self.changed_at = world.now
        node.stop(lambda: world.after(self._delay_us(), node.start))

    def repair(self) -> None:
        """Do what an operator does when the faults end: look after each member that listens at an outdated address."""
        if self.known is None and not self.changed_at:
            return
        self.set_up()
        for node in self.nodes() if self.known is not None else ():
            seat = self.known.named(node.name) if self.known is not None else None
            has_moved = node.machine.has_joined and node.replica is not None and not node.host.roster.is_managed
            if seat is not None and (has_moved or node.place.address.peer != seat.peer or node.replica is None):
                # It stays set after a start that failed: the directory does not have the members yet.
                node.machine.must_join |= has_moved or node.place.address.peer != seat.peer
                node.crash()

    def problem(self) -> str | None:
        """Return how the processes still differ from the members, or None."""
        if self.request:
            return f"the operator's {self.request} is not complete"
        for id, seat in self.seats.items():
            if seat.standing != REMOVED and not (id < len(self._world.nodes) and self.has(self._world.nodes[id])):
                return f"no replica knows that {seat.name} was added"
        nodes = self._world.nodes
        for node in nodes[1:] if self.known is not None and not self._world.broken else ():
            if node.replica is None or self.has(node):
                continue
            if node.host.roster.known == self.known:
                return f"machine {node.id} goes on, though it knows that {node.name} was removed"
            if any(self.has(nodes[conn.other(node.id)]) for conn in node.peers.values()):
                return f"a member stays connected to machine {node.id}, though {node.name} was removed"
        return None


def _kinds(before: dict[int, Seat], after: dict[int, Seat]) -> list[str]:
    # Names what a change does.
    kinds = []
    for id, new in after.items():
        old = before.get(id, Seat(id, "", standing=REMOVED))
        if old.standing == REMOVED and new.standing != REMOVED:
            kinds += ["add", *(["add_again" if old.name == new.name else "add_with_used_id"] if old.name else [])]
        elif new.standing == REMOVED and old.standing != REMOVED:
            kinds.append("remove" if old.is_voter else "remove_learner")
        elif new.is_voter and not old.is_voter:
            kinds.append("promote")
        elif new.peer != old.peer and new.standing != REMOVED:
            kinds.append("move")
    if "promote" in kinds and "remove" in kinds:
        kinds.append("replace")
    was, now = (sum(seat.is_voter for seat in seats.values()) for seats in (before, after))
    return kinds + [f"{was}_to_{now}"] * (was != now)
