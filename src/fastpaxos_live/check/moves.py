"""Explores the moves of one slot between cells, with the production functions that change a map or plan a repair.

Each cell's log is one copy of its state. A request or an answer that was sent may arrive at any later time, twice or
never, which covers all crashes. In each state at most one cell serves the slot, and has its last write. From each state
the cells' own steps, and a repair, lead to one owner that all know.
"""

from collections import defaultdict, deque
from collections.abc import Iterator
from functools import cache
from time import monotonic
from types import EllipsisType
from typing import NamedTuple

from ..host.cluster import plans
from ..host.cluster import state as steps
from ..host.cluster.calls import View
from ..host.cluster.slots import ALL_SLOTS, UNKNOWN, assigned, owners
from ..host.cluster.state import Cell, Map, Move, State
from ..spec.cluster import PHASE_IDLE, PHASE_LOADING, PHASE_SWEEPING

SLOT = ((0, 0),)


class Log(NamedTuple):
    """What a cell has applied."""

    state: State
    value: int | None = None  # the number of writes that its copy of the slot has; None: it has no copy
    unchanged: frozenset[int] = frozenset()  # the moves whose stream has ended at its present stamp


class World(NamedTuple):
    """Cell `n` has the id `n + 1`."""

    logs: tuple[Log, ...]
    writes: int = 0
    moves: int = 0
    ends: frozenset[tuple[int, int | None]] = frozenset()  # of streams: the move, and the value that it carries
    gives: frozenset[tuple[int, int, int]] = frozenset()  # move, source, target
    answers: frozenset[tuple[int, int]] = frozenset()  # move, revision
    backup: tuple[int, Log] | None = None
    restores: int = 0
    is_fenced: bool = False  # the tool has logged its step in each cell
    repair: tuple[int, bool, int] | None = None  # as planned: the cell, whether it gets the slot, the revision

    def logged(self, at: int, state: State | None, value: int | None | EllipsisType = ...) -> World:
        """Return the world after a step, which takes a stamp even if it changes nothing."""
        log = Log(state or self.logs[at].state, self.logs[at].value if isinstance(value, EllipsisType) else value)
        return self._replace(logs=(*self.logs[:at], log, *self.logs[at + 1 :]))


Step = tuple[str, bool, World]
"""Its description, whether the cells or the tool take it by themselves, and its result."""


@cache
def _owner(map: Map) -> int:
    return min(owners(map.ranges, SLOT))


def _serves(state: State) -> bool:
    return _owner(state.map) == state.map.own and not state.is_suspended


class Exploration:
    """A search in breadth. `limits` has the most cells, moves, writes and restores; with `fences` 0 repair has none."""

    def __init__(self, limits: dict[str, int]) -> None:
        self._limits, count = limits, limits["cells"]
        self._cells = tuple(Cell(id) for id in range(1, count + 1))
        self._learned = cache(steps.learned)
        ranges = assigned(UNKNOWN, ALL_SLOTS, 1, 1)
        for id in range(2, count + 1):  # so that no cell drops out of the maps
            ranges = assigned(ranges, ((id, id),), id, 1)
        maps = [Map("", "", one.id, ranges, tuple(cell for cell in self._cells if cell != one)) for one in self._cells]
        first = World(tuple(Log(State(map), 0 if map.own == 1 else None) for map in maps))
        self.came: dict[World, tuple[World, str] | None] = {first: None}
        self.transitions = self.depth = 0
        self.complete, self.violation, self.chart = False, "", ""

    def run(self, seconds: float) -> None:
        queue, until = deque((world, 0) for world in self.came), monotonic() + seconds
        due: defaultdict[World, list[World]] = defaultdict(list)  # by result
        while queue:
            world, self.depth = queue.popleft()
            if monotonic() > until or self._fails(world, _wrong(world)):
                return
            for text, is_due, after in self._steps(world):
                self.transitions += 1
                if is_due:
                    due[after].append(world)
                if after not in self.came:
                    self.came[after] = world, text
                    queue.append((after, self.depth + 1))
        todo = [world for world in self.came if _is_settled(world)]
        live = {*todo}
        while todo:
            new = {*due[todo.pop()]} - live
            live |= new
            todo += new
        stuck = next((world for world in self.came if world not in live), None)
        self.complete = stuck is None or not self._fails(stuck, "no steps lead to one owner that all cells know")

    def _fails(self, world: World, violation: str) -> bool:
        way = []
        while violation and (came := self.came[world]):
            world, text = came
            way.append(text)
        self.violation, self.chart = violation, "\n".join(f"{n:3} {text}" for n, text in enumerate(reversed(way), 1))
        return bool(violation)

    def _steps(self, world: World) -> Iterator[Step]:
        for at, log in enumerate(world.logs):
            yield from self._of_cell(world, at, log)
            yield from self._of_target(world, at, log.state)
        for move, source, target in world.gives:
            yield self._give(world, move, source, target)
        yield from self._of_restore(world)

    def _of_cell(self, world: World, at: int, log: Log) -> Iterator[Step]:
        state, name = log.state, f"cell {at + 1}"
        if _serves(state) and world.writes < self._limits["writes"]:
            written = world.logged(at, None, value=(log.value or 0) + 1)
            yield f"{name} takes a write", False, written._replace(writes=world.writes + 1)
        if after := steps.swept(state):
            value = log.value if _owner(state.map) == at + 1 else None
            yield f"{name} sweeps", True, world.logged(at, after, value=value)
        for other in () if state.is_suspended else world.logs:
            after = self._learned(state, other.state.map.ranges, ())
            if not other.state.is_suspended and after != state:
                yield f"{name} hears from cell {other.state.map.own}", True, world.logged(at, after)

    def _of_target(self, world: World, at: int, state: State) -> Iterator[Step]:
        name, move = f"cell {at + 1}", state.map.move
        if world.moves < self._limits["moves"] and (source := _owner(state.map)):
            if after := steps.opened(state, Move(world.moves + 1, source, SLOT)):
                opened = world.logged(at, after)._replace(moves=world.moves + 1)
                yield f"{name} opens move {opened.moves}", False, opened
        if move is None:
            return
        if after := steps.abandoned(state):
            yield f"{name} abandons move {move.id}", True, world.logged(at, after)
        if state.phase == PHASE_LOADING:
            yield from self._of_stream(world, at, move)
        for id, revision in world.answers:
            if after := steps.answered(state, id, revision):
                text = f"{name} hears that move {id} is {'given' if revision else 'refused'}"
                yield text, True, world.logged(at, after)

    def _of_stream(self, world: World, at: int, move: Move) -> Iterator[Step]:
        source, ends = world.logs[move.source - 1], dict(world.ends)
        if move.id in ends:
            if after := steps.ended(world.logs[at].state, 1):
                value = ends[move.id] if world.logs[at].value is None else -1  # mixed with keys that were left
                ready = world.logged(at, after, value=value)
                gives = world.gives | {(move.id, move.source, at + 1)}
                yield f"cell {at + 1} has loaded move {move.id}", True, ready._replace(gives=gives)
        elif _serves(source.state) and source.state.phase == PHASE_IDLE:
            logs = [*world.logs]
            logs[move.source - 1] = source._replace(unchanged=frozenset({move.id}))
            ended = world._replace(logs=tuple(logs), ends=world.ends | {(move.id, source.value)})
            yield f"the stream of move {move.id} ends", True, ended

    def _give(self, world: World, move: int, source: int, target: int) -> Step:
        log = world.logs[source - 1]
        if log.state.map.gift(target, move) is None:
            is_fresh = move in log.unchanged
            world = world.logged(source - 1, steps.given(log.state, move, SLOT, Cell(target)) if is_fresh else None)
        gift = world.logs[source - 1].state.map.gift(target, move)
        answers = world.answers | {(move, gift.revision if gift else 0)}
        return f"cell {source} is asked to give move {move}", True, world._replace(answers=answers)

    def _of_restore(self, world: World) -> Iterator[Step]:
        if world.backup is not None:
            at, log = world.backup
            restored = world.logged(at, State(log.state.map, PHASE_SWEEPING, True), value=log.value)
            yield f"cell {at + 1} is restored", False, restored._replace(backup=None, restores=world.restores + 1)
        elif world.restores < self._limits["restores"]:
            for at, log in enumerate(world.logs):
                yield f"cell {at + 1} is backed up", False, world._replace(backup=(at, log))
        if not any(log.state.is_suspended for log in world.logs):
            return
        if not world.is_fenced:
            for at in range(len(world.logs) * self._limits.get("fences", 1)):
                world = world.logged(at, None)
            yield "repair logs a step in each cell", True, world._replace(is_fenced=True)
        elif world.repair is not None:
            at, gets, revision = world.repair
            slots = (*SLOT * gets, (at + 1, at + 1)) if at else ((1 - gets, 1), (len(world.logs) + 1, ALL_SLOTS[0][1]))
            after = steps.repaired(world.logs[at].state, slots, revision, self._cells)
            yield f"cell {at + 1} is repaired", True, world.logged(at, after)._replace(repair=None, is_fenced=False)
        elif plans.may_repair(views := [self._view(log.state) for log in world.logs]):
            plan = plans.repairs(views)
            [(id, slots)] = plan.slots.items()
            yield "repair reads all maps", True, world._replace(repair=(id - 1, slots[0][0] == 0, plan.revision))

    def _view(self, state: State) -> View:
        return View(Cell(state.map.own), state.map, state.phase, state.is_suspended, 0, 0, 0, 0, 0, 0, None, {})


def _wrong(world: World) -> str:
    serving = [log for log in world.logs if _serves(log.state)]
    if len(serving) > 1:
        return "two cells serve the slot"
    return "a write is lost" if serving and not world.restores and serving[0].value != world.writes else ""


def _is_settled(world: World) -> bool:
    states = [log.state for log in world.logs]
    is_busy = any(state.phase != PHASE_IDLE or state.is_suspended for state in states)
    return not is_busy and len({_owner(state.map) for state in states}) == 1 and any(map(_serves, states))
