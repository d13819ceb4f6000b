"""What a cell's log says about its cluster, and how each step changes that. `spec/machines/move.py` allows the steps.

All of it is immutable and pure, so the model check explores these very functions.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

import msgspec
from msgspec import UNSET, Struct, UnsetType
from msgspec.structs import replace

from ...generated import move as machine
from ...spec import cluster as spec
from .slots import NOBODY, UNKNOWN, Range, Ranges, Slots, assigned, combined, last_revision, later, owners

PHASES = {
    spec.PHASE_IDLE: "idle", spec.PHASE_LOADING: "loading", spec.PHASE_READY: "ready", spec.PHASE_SWEEPING: "sweeping"}
assert all(getattr(machine, f"MOVE_{name.upper()}") == phase for phase, name in PHASES.items())


class Member(Struct, frozen=True):
    """A replica of a cell. Its addresses are "host:port"."""

    id: int
    name: str
    client: str
    peer: str = ""
    admin: str = ""


class Cell(Struct, frozen=True, omit_defaults=True):
    """A cell, as one of its masters has described it."""

    id: int
    name: str = ""
    epoch: int = 0
    members: tuple[Member, ...] = ()  # that master comes first
    repair: int = 0  # see `Map.repair`. Of two cells with one id, the one with the later repair counts
    down: tuple[int, ...] = ()  # the ids of the members that its master does not hear; of all if the cell is silent
    ticket: str = ""  # see `Agent.claim`

    @property
    def addresses(self) -> set[str]:
        """The client addresses of its members."""
        return {member.client for member in self.members}

    @property
    def is_down(self) -> bool:
        """Whether the cell has stopped answering the master that logged this description."""
        return bool(self.members) and self.members[0].id in self.down

    def is_like(self, other: Cell) -> bool:
        """Return whether two descriptions of one id, and of about one moment, are of the same cell."""
        return self.repair == other.repair and not self.addresses.isdisjoint(other.addresses)


class Move(Struct, frozen=True):
    """The last move that a cell has opened as its target."""

    id: int  # random
    source: int
    slots: Slots
    stamp: int = 0  # of the source's last write before the end of the stream, once that is loaded
    shift_ms: int | UnsetType = UNSET  # what turns a log time of the source into one of this cell, unless that is 0


class Gift(Struct, frozen=True):
    """The last move to which a cell has given slots, of those with that target."""

    target: int
    move: int
    revision: int


class Map(Struct, frozen=True, omit_defaults=True):
    """The cluster as one cell knows it. Only what it says about that cell's own slots is certain."""

    cluster: str  # its id
    key: str  # with which its cells log in at each other
    own: int  # the id of the cell
    ranges: Ranges
    cells: tuple[Cell, ...] = ()  # the others that own slots, by id
    gifts: tuple[Gift, ...] = ()
    move: Move | None = None
    repair: int = 0  # the revision of this cell's last repair; 0: none is recorded
    rival: Cell | None = None  # to which this cell has given way, until its next repair

    def cell(self, id: int) -> Cell | None:
        return next((cell for cell in self.cells if cell.id == id), None)

    def gift(self, target: int, move: int) -> Gift | None:
        """Return the answer "given" to that move, if it is that."""
        return next((gift for gift in self.gifts if (gift.target, gift.move) == (target, move)), None)


class State(NamedTuple):
    """A map, and the phase of its cell."""

    map: Map
    phase: int = spec.PHASE_IDLE
    is_suspended: bool = False


# --- steps. Each returns None if the cell does not take it now
@dataclass(slots=True)
class _Asked:
    # What the machine asks and changes.
    state: State
    slots: Slots
    move: int

    def suspended(self) -> bool:
        return self.state.is_suspended

    def owns_any(self) -> bool:
        return self.state.map.own in owners(self.state.map.ranges, self.slots)

    def owns_all(self) -> bool:
        return owners(self.state.map.ranges, self.slots) == {self.state.map.own}


def _after(
    state: State, event: Callable[[_Asked], int], slots: Slots = (), revision: int = 0, target: int = NOBODY
) -> State | None:
    asked, map = _Asked(state, slots, state.phase), state.map
    effects = event(asked)
    if effects & (machine.DO_GAIN | machine.DO_LOSE):
        owner = map.own if effects & machine.DO_GAIN else target
        map = replace(map, ranges=assigned(map.ranges, slots, owner, revision))
    is_suspended = bool(effects & machine.DO_SUSPEND) or state.is_suspended and not effects & machine.DO_RESUME
    return State(map, asked.move, is_suspended) if effects & machine.DO_STEP else None


def _with(state: State | None, **changes: object) -> State | None:
    return state and state._replace(map=_pruned(replace(state.map, **changes), state.phase))


def _pruned(map: Map, phase: int) -> Map:
    # A cell that has no slots can be switched off. While an owner is unknown, any cell may be the one to name it.
    wanted = owners(map.ranges)
    if NOBODY in wanted:
        return map
    if map.move is not None and phase in (spec.PHASE_LOADING, spec.PHASE_READY):
        wanted.add(map.move.source)
    return replace(
        map, cells=tuple(cell for cell in map.cells if cell.id in wanted),
        gifts=tuple(gift for gift in map.gifts if gift.target in wanted))


def _cells_with(map: Map, *cells: Cell) -> tuple[Cell, ...]:
    by_id = {cell.id: cell for cell in (*map.cells, *cells) if cell.id != map.own}
    return tuple(by_id[id] for id in sorted(by_id))


def opened(state: State, move: Move) -> State | None:
    return _with(_after(state, machine.move_open, move.slots), move=move)


def ended(state: State, stamp: int, shift_ms: int = 0) -> State | None:
    move = state.map.move and replace(state.map.move, stamp=stamp, shift_ms=shift_ms or UNSET)
    return _with(_after(state, machine.move_end), move=move) if move else None


def abandoned(state: State) -> State | None:
    return _with(_after(state, machine.move_abandon))


def answered(state: State, move: int, revision: int) -> State | None:
    """Take the source's answer to that move: the revision of the slots, or 0 for "refused"."""
    if state.map.move is None or state.map.move.id != move:
        return None
    event = machine.move_given if revision else machine.move_refused
    revision = max(revision, 1 + last_revision(state.map.ranges))  # so each gain raises the epoch that clients see
    return _with(_after(state, event, state.map.move.slots, revision))


def given(state: State, move: int, slots: Slots, target: Cell) -> State | None:
    map = state.map
    revision = 1 + last_revision(map.ranges)
    gifts = (*(gift for gift in map.gifts if gift.target != target.id), Gift(target.id, move, revision))
    is_other = target.id != map.own and not is_replaced(map, target)
    after = _after(state, machine.move_give, slots, revision, target.id) if is_other else None
    return _with(after, cells=_cells_with(map, target), gifts=gifts)


def swept(state: State) -> State | None:
    return _after(state, machine.move_swept)


def repaired(state: State, slots: Slots, revision: int, cells: tuple[Cell, ...]) -> State | None:
    """Give a suspended cell exactly these slots, and only these other cells. They tell it who has the rest."""
    map = replace(state.map, cells=())  # a copy must not call the cluster that it came from
    others = {cell.id for cell in cells} - {map.own}
    hints = combined(map.ranges, UNKNOWN, lambda hint, unknown: hint if hint.owner in others else unknown)
    ranges = assigned(hints, slots, map.own, revision)
    return _with(_after(state, machine.move_repair), ranges=ranges, cells=_cells_with(map, *cells), rival=None)


def renewed(state: State, revision: int) -> State:
    """Raise the slots of a cell in service to the revision of a repair, above all hints of an abandoned history."""
    map = state.map

    def choose(ours: Range, _: Range) -> Range:
        return replace(ours, revision=max(ours.revision, revision)) if ours.owner == map.own else ours

    ranges = map.ranges if state.is_suspended else combined(map.ranges, map.ranges, choose)
    return state._replace(map=replace(map, ranges=ranges))


def is_replaced(map: Map, cell: Cell) -> bool:
    """Return whether a map knows of a later repair of that cell than the cell itself."""
    return (known := map.cell(cell.id)) is not None and known.repair > cell.repair


def is_outranked(map: Map, rival: int, ranges: Ranges) -> bool:
    """Return whether another cell's own map has a later claim to a slot of this one. No move can cause that."""

    def choose(ours: Range, theirs: Range) -> Range:
        return later(ours, theirs) if (ours.owner, theirs.owner) == (map.own, rival) else Range(0, 0)

    return rival != map.own and rival in owners(combined(map.ranges, ranges, choose))


def overruled(state: State, rival: Cell) -> State | None:
    """Suspend a cell whose slots or id a repair has given to that one."""
    return _with(_after(state, machine.move_overruled), rival=rival)


def learned(state: State, ranges: Ranges | None, cells: tuple[Cell, ...]) -> State:
    """Take hints of another cell, and these descriptions. Neither can change which slots are this cell's."""
    map = state.map

    def choose(ours: Range, theirs: Range) -> Range:
        return ours if map.own in (ours.owner, theirs.owner) else later(ours, theirs)

    merged = map.ranges if ranges in (None, map.ranges) else combined(map.ranges, ranges or (), choose)
    return state._replace(map=_pruned(replace(map, ranges=merged, cells=_cells_with(map, *cells)), state.phase))


# --- as the cores have it (spec/cluster.py)
_AWAITED = bytes(code | spec.OWNER_AWAITED for code in range(256))
_TEXT_AT = b"\n\n"  # after the addresses, of which none is empty


def map_encode(state: State) -> bytes:
    map, table = state.map, bytearray(spec.SLOTS_OF_CLUSTER)
    cells = [cell for cell in map.cells if cell.members][: spec.OWNER_AWAITED - spec.OWNER_FIRST]
    codes = {cell.id: spec.OWNER_FIRST + line for line, cell in enumerate(cells)} | {map.own: spec.OWNER_SELF}
    for one in map.ranges:
        table[one.first : one.last + 1] = bytes([codes.get(one.owner, spec.OWNER_UNKNOWN)]) * (
            one.last + 1 - one.first)
    for first, last in map.move.slots if map.move and state.phase in (spec.PHASE_LOADING, spec.PHASE_READY) else ():
        table[first : last + 1] = table[first : last + 1].translate(_AWAITED)
    # As Redis writes addresses in MOVED: an IPv6 address has no brackets.
    lines = "\n".join("".join(cell.members[0].client.split()).replace("[", "").replace("]", "") for cell in cells)
    return bytes(table) + lines.encode() + _TEXT_AT + msgspec.json.encode(map)


def map_decode(data: bytes) -> Map:
    return msgspec.json.decode(data[spec.SLOTS_OF_CLUSTER :].rpartition(_TEXT_AT)[2], type=Map)
