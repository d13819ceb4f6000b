"""Complete exploration of a small world of generated machines: every order, loss, repeat, sync and crash.

The search is breadth first. Messages stay in a set once they are sent: each may arrive at any time, any number of
times, or never. A participant takes a message to itself at once, within the same step. A sync writes to disk
everything persisted before it; a crash comes between steps, never within one. A participant's step depends only on
its state and the input, so each such step is computed once, and a state of the world is a tuple of small numbers.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator
from copy import copy
from dataclasses import dataclass, field
from time import monotonic
from types import ModuleType
from typing import Any, NamedTuple

from .emit import constant
from .emit_python import emit_python
from .ir import Unit

COLUMN = 16  # width of a participant's column in a chart
SYNC, CRASH = -1, -2  # moves; a number from 0 is the delivery of that message, a tuple is an event


class Participant(NamedTuple):
    """A module made by `load`, and its `Machines` in the state of a first start.

    The explorer copies the machines and their host. A participant's id is its place in the list, from 1. An effect
    calls the host's method of that name with the message. A host keeps its memory in `host.state`, a hashable value,
    which is part of the state and survives crashes.
    """

    code: ModuleType
    machines: Any


class Wire(NamedTuple):
    """A message on its way, with its fields in the order of the specification."""

    sender: int
    to: int
    name: str
    values: tuple[int, ...]


class Local(NamedTuple):
    """The whole state of a participant: two equal ones behave the same from here on."""

    memory: tuple  # every variable
    disk: tuple  # durable and lazy variables, as they are after a crash
    written: tuple  # durable variables at the last persist: the next sync writes them to disk
    out: tuple[Wire, ...]  # messages that leave with the next sync
    own: tuple[tuple[str, tuple[int, ...]], ...]  # messages and events that the participant takes then, in this order
    clock: int
    host: Hashable  # `host.state`


class Frozen(NamedTuple):
    """A state of the world, as `Scope.symmetry` takes and returns it."""

    participants: tuple[Local, ...]
    sent: frozenset[Wire]
    crashes: int  # crashes that may still happen


class Envelope(NamedTuple):
    """A message that was sent, with attributes for its fields."""

    sender: int
    to: int
    name: str
    message: Any


class World:
    """A state, as invariants and events see it, with participants by their id. They must not change it."""

    def __init__(self, explorer: _Explorer, state: tuple[int, ...]) -> None:
        self._explorer = explorer
        self._state = state

    def __getitem__(self, participant: int) -> Any:
        """Return the machines of a participant, as they are now."""
        return self._explorer.places[participant - 1].views[self._state[participant - 1]]

    def disk(self, participant: int) -> Any:
        """Return the machines of a participant, as a crash now would leave them."""
        return self._explorer.places[participant - 1].disk_view(self._state[participant - 1])

    def host(self, participant: int) -> Any:
        """Return `host.state` of a participant."""
        return self._explorer.places[participant - 1].locals[self._state[participant - 1]].host

    def clock(self, participant: int) -> int:
        """Return the latest `now` that a participant has seen."""
        return self._explorer.places[participant - 1].locals[self._state[participant - 1]].clock

    @property
    def sent(self) -> list[Envelope]:
        """All messages that one participant ever sent to another."""
        return [self._explorer.envelopes[index] for index in _bits(self._state[-2])]

    @property
    def crashes(self) -> int:
        """The number of crashes that may still happen."""
        return self._state[-1]


def no_events(world: World) -> Iterable[tuple[int, Any]]:
    """Return no events, for a world in which only messages happen."""
    return ()


@dataclass
class Scope:
    """The definition of an exploration.

    `events` returns the events that can happen by themselves in a state, as pairs of a participant and a Message of
    its module; a later `now` advances the clock of that participant. `start` is the event that a participant gets at
    each start, also after a crash. `symmetry` maps a state to the representative of all states that differ from it
    only by names; the columns of a chart may then change their roles from line to line.
    """

    participants: list[Participant]
    invariants: list[Callable[[World], str | None]]
    events: Callable[[World], Iterable[tuple[int, Any]]] = no_events
    start: str = ""
    crashes: int = 0
    symmetry: Callable[[Frozen], Frozen] | None = None
    states_max: int = 2_000_000
    seconds_max: float = 3600.0


@dataclass
class Result:
    """The result of an exploration.

    `complete`: all states were reached, and no invariant is broken. `violation`: a chart of a shortest way to a broken
    invariant.
    """

    states: int = 0
    transitions: int = 0  # steps tried, including those without effect
    seconds: float = 0.0
    complete: bool = False
    violation: str | None = None
    rows: dict[str, int] = field(default_factory=dict)  # how often each row was taken, also if never


def load(unit: Unit) -> ModuleType:
    """Return the Python code of a unit as a module, in which `UNIT` is the unit."""
    module = ModuleType(unit.name)
    exec(compile(emit_python(unit), f"<{unit.name}>", "exec"), module.__dict__)
    module.__dict__["UNIT"] = unit
    return module


def explore(scope: Scope) -> Result:
    """Visit every state, until an invariant is broken or a limit of the scope is reached."""
    return _Explorer(scope).run()


def _bits(mask: int) -> Iterator[int]:
    while mask:
        low = mask & -mask
        yield low.bit_length() - 1
        mask ^= low


def _frozen(value: Any) -> Hashable:
    if isinstance(value, list):
        return tuple(value)
    if isinstance(value, dict):
        return tuple(sorted((key, one) for key, one in value.items() if one))
    return value


def _copied(unit: Unit, machines: Any) -> Any:
    new = copy(machines)
    for key in unit.machines:
        setattr(new, key, copy(getattr(machines, key)))
    return new


class _Fault(Exception):
    """A step that a correct specification never takes."""


@dataclass(slots=True)
class _Outcome:
    """The result of one step of one participant; `used` counts the states in which it was tried."""

    local: int
    sent: int  # a mask of messages
    rows: tuple[str, ...]
    fault: str = ""
    used: int = 0


class _Place:
    """One participant: the explorer puts its machines into a state, runs a step, and reads their new state."""

    def __init__(self, number: int, participant: Participant, scope: Scope, replicas: int) -> None:
        self.number = number
        self.replicas = replicas
        self.code: Any = participant.code
        self.unit: Unit = self.code.UNIT
        self.s = _copied(self.unit, participant.machines)
        self.s.host = copy(self.s.host)
        self.start = scope.start if scope.start in self.unit.messages else ""
        self.cells: list[tuple[str, str, str]] = []  # machine, variable, key type of a map
        self.kept: list[int] = []  # indices of the durable and lazy cells
        self.durable: list[int] = []
        for key, machine in self.unit.machines.items():
            self.cells.append((key, "state", ""))
            for variable in machine.variables.values():
                if variable.storage != "volatile":
                    self.kept.append(len(self.cells))
                if variable.storage == "durable":
                    self.durable.append(len(self.cells))
                self.cells.append((key, variable.name, variable.type.key))
        self.first = self.memory()
        self.locals: list[Local] = []
        self.ids: dict[Local, int] = {}
        self.views: list[Any] = []
        self.disk_views: dict[tuple, Any] = {}
        # The current step:
        self.rows: list[str] = []
        self.sent: dict[Wire, None] = {}
        self.out: set[Wire] = set()
        self.own: list[tuple[str, tuple[int, ...]]] = []
        self.disk: tuple = ()
        self.written: tuple = ()
        self.clock = 0

    # --- states
    def memory(self) -> tuple:
        return tuple(_frozen(getattr(getattr(self.s, key), name)) for key, name, _ in self.cells)

    def put(self, memory: tuple) -> None:
        for (key, name, map_key), value in zip(self.cells, memory, strict=True):
            thawed = dict(value) if map_key == "Instance" else list(value) if map_key else value
            setattr(getattr(self.s, key), name, thawed)

    def view(self, memory: tuple) -> Any:
        """Return a copy of the machines in this state, which no step changes."""
        self.put(memory)
        return _copied(self.unit, self.s)

    def after_crash(self, disk: tuple) -> tuple:
        memory = list(self.first)
        for index, value in zip(self.kept, disk, strict=True):
            memory[index] = value
        return tuple(memory)

    def disk_view(self, local: int) -> Any:
        disk = self.locals[local].disk
        if disk not in self.disk_views:
            self.disk_views[disk] = self.view(self.after_crash(disk))
        return self.disk_views[disk]

    def intern(self, local: Local) -> int:
        if local not in self.ids:
            self.ids[local] = len(self.locals)
            self.locals.append(local)
            self.views.append(self.view(local.memory))
        return self.ids[local]

    def begin(self, local: Local) -> None:
        self.put(local.memory)
        self.rows, self.sent = [], {}
        self.out, self.own = set(local.out), list(local.own)
        self.disk, self.written, self.clock = local.disk, local.written, local.clock
        if local.host is not None:
            self.s.host.state = local.host

    def end(self) -> Local:
        return Local(
            self.memory(), self.disk, self.written, tuple(sorted(self.out)), tuple(self.own), self.clock,
            getattr(self.s.host, "state", None))

    # --- steps
    def initial(self) -> Local:
        disk = tuple(self.first[index] for index in self.kept)
        written = tuple(self.first[index] for index in self.durable)
        self.begin(Local(self.first, disk, written, (), (), 0, None))
        self.started()
        return self.end()

    def started(self) -> None:
        if self.start:
            self.take(self.message(self.start, (0,) * len(self.unit.messages[self.start].fields), self.number))

    def syncs(self, local: Local) -> bool:
        """Return whether a sync would change anything."""
        return bool(local.out or local.own) or self.synced(local.memory, local.written) != local.disk

    def synced(self, memory: tuple, written: tuple) -> tuple:
        persisted = dict(zip(self.durable, written, strict=True))
        return tuple(persisted.get(index, memory[index]) for index in self.kept)

    def sync(self, local: Local) -> None:
        self.disk = self.synced(local.memory, local.written)
        self.sent = dict.fromkeys(local.out)
        self.out, self.own = set(), []
        for name, values in local.own:
            self.take(self.message(name, values, self.number))

    def crash(self, local: Local) -> None:
        self.put(self.after_crash(local.disk))
        self.out, self.own = set(), []
        kept = dict(zip(self.kept, local.disk, strict=True))
        self.written = tuple(kept[index] for index in self.durable)
        self.started()

    def event(self, name: str, now: int, values: tuple[int, ...]) -> None:
        self.clock = max(self.clock, now)
        self.take(self.message(name, values, self.number))

    def message(self, name: str, values: tuple[int, ...], sender: int) -> Any:
        fields = dict(zip(self.unit.messages[name].fields, values, strict=True))
        return self.code.Message(getattr(self.code, "M_" + constant(name)), sender, self.clock, **fields)

    def written_as(self, m: Any) -> tuple[str, tuple[int, ...]]:
        """Return a message without the fields that its receiver adds."""
        name = self.code.MESSAGES[m.type]
        return name, tuple(int(getattr(m, field)) for field in self.unit.messages[name].fields)

    def take(self, m: Any) -> None:
        """Give a message to each machine in turn, as a host does.

        The actions of one machine's row are done before the next machine takes the message.
        """
        for index in self.code.TAKEN_BY[m.type]:
            candidates = self.code.CANDIDATES[index](self.s, m)
            if len(candidates) > 1:
                names = " and ".join(self.code.ROWS[row - 1] for row in candidates)
                raise _Fault(f"{names} both take {_told(self.unit, *self.written_as(m))}")
            actions: list[Any] = []
            row = self.code.STEPS[index](self.s, m, actions)
            if row != self.code.IGNORED:
                self.rows.append(self.code.ROWS[row - 1])
                for action in actions:
                    self.act(action, m)

    def act(self, action: Any, cause: Any) -> None:
        m = action.message
        name, values = self.written_as(m)
        if action.kind == self.code.EFFECT:
            getattr(self.s.host, name)(m)
        elif action.kind == self.code.PERSIST:
            memory = self.memory()
            self.written = tuple(memory[index] for index in self.durable)
            if m is not cause and self.unit.messages[name].kind == "event":
                self.hold(self.number, name, values)
        else:
            for to in self.addressees(action.to):
                if action.after:
                    self.hold(to, name, values)
                elif to == self.number:
                    self.take(m)
                else:
                    self.sent[Wire(self.number, to, name, values)] = None

    def addressees(self, to: int) -> list[int]:
        if to < self.code.ALL:
            return [to]
        others = [other for other in range(1, self.replicas + 1) if other != self.number]
        return [self.number, *others] if to == self.code.ALL else others

    def hold(self, to: int, name: str, values: tuple[int, ...]) -> None:
        # Equal messages wait once: otherwise each repeat would make a new state.
        if to != self.number:
            self.out.add(Wire(self.number, to, name, values))
        elif (name, values) not in self.own:
            self.own.append((name, values))


class _Explorer:
    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        count = len(scope.participants)
        self.places = [_Place(i, one, scope, count) for i, one in enumerate(scope.participants, 1)]
        self.wires: list[Wire] = []
        self.wire_ids: dict[Wire, int] = {}
        self.envelopes: list[Envelope] = []
        self.inbox = [0] * count  # a mask of messages for each participant
        self.outcomes: list[dict[tuple[int, Any], _Outcome]] = [{} for _ in range(count)]
        self.came: dict[tuple[int, ...], tuple[tuple[int, ...], int, Any] | None] = {}
        self.queue: deque[tuple[int, ...]] = deque()
        self.result = Result()

    def run(self) -> Result:
        started = monotonic()
        until = started + self.scope.seconds_max
        found = self.begin()
        while not found and self.queue and len(self.came) < self.scope.states_max and monotonic() < until:
            found = self.expand(self.queue.popleft())
        self.result.states = len(self.came)
        self.result.complete = not found and not self.queue
        self.result.violation = found
        self.result.rows = self.coverage()
        self.result.seconds = monotonic() - started
        return self.result

    def coverage(self) -> dict[str, int]:
        rows = {row: 0 for place in self.places for row in place.code.ROWS}
        for outcomes in self.outcomes:
            for outcome in outcomes.values():
                for row in outcome.rows:
                    rows[row] += outcome.used
        return rows

    # --- states
    def intern(self, wires: Iterable[Wire]) -> int:
        mask = 0
        for wire in wires:
            place = self.places[wire.to - 1]
            if wire.name not in place.unit.messages:
                continue  # sent to ALL, and the unit of this participant does not have it
            if wire not in self.wire_ids:
                self.wire_ids[wire] = index = len(self.wires)
                self.wires.append(wire)
                self.inbox[wire.to - 1] |= 1 << index
                message = place.message(wire.name, wire.values, wire.sender)
                self.envelopes.append(Envelope(wire.sender, wire.to, wire.name, message))
            mask |= 1 << self.wire_ids[wire]
        return mask

    def canonical(self, state: tuple[int, ...]) -> tuple[int, ...]:
        assert self.scope.symmetry is not None
        locals = [place.locals[index] for place, index in zip(self.places, state, strict=False)]
        frozen = self.scope.symmetry(
            Frozen(tuple(locals), frozenset(self.wires[index] for index in _bits(state[-2])), state[-1]))
        ids = [place.intern(local) for place, local in zip(self.places, frozen.participants, strict=True)]
        return (*ids, self.intern(sorted(frozen.sent)), frozen.crashes)

    def begin(self) -> str | None:
        locals, mask = [], 0
        for place in self.places:
            locals.append(place.intern(place.initial()))
            mask |= self.intern(place.sent)
        return self.reach((*locals, mask, self.scope.crashes), None)

    def reach(self, state: tuple[int, ...], came: tuple[tuple[int, ...], int, Any] | None) -> str | None:
        if self.scope.symmetry is not None:
            state = self.canonical(state)
        if state in self.came:
            return None
        self.came[state] = came
        self.queue.append(state)
        world = World(self, state)
        for invariant in self.scope.invariants:
            error = invariant(world)
            if error is not None:
                return self.chart(state, error)
        return None

    def expand(self, state: tuple[int, ...]) -> str | None:
        """Take every step from this state; return the chart of the first violation."""
        for index in range(len(self.places)):
            for move in self.moves(state, index):
                found = self.step(state, index, move)
                if found:
                    return found
        for participant, m in self.scope.events(World(self, state)):
            name, values = self.places[participant - 1].written_as(m)
            found = self.step(state, participant - 1, (name, m.now, values))
            if found:
                return found
        return None

    def moves(self, state: tuple[int, ...], index: int) -> Iterator[int]:
        place = self.places[index]
        yield from _bits(state[-2] & self.inbox[index])
        if place.syncs(place.locals[state[index]]):
            yield SYNC
        if state[-1]:
            yield CRASH

    def step(self, state: tuple[int, ...], index: int, move: Any) -> str | None:
        self.result.transitions += 1
        outcome = self.outcome(index, state[index], move)
        outcome.used += 1
        came = (state, index, move)
        if outcome.fault:
            return self.chart(state, outcome.fault, came)
        mask = state[-2] | outcome.sent
        # A crash that changes nothing only reduces the number of crashes that may follow.
        if outcome.local == state[index] and mask == state[-2]:
            return None
        crashes = state[-1] - 1 if move == CRASH else state[-1]
        return self.reach((*state[:index], outcome.local, *state[index + 1 : -2], mask, crashes), came)

    def outcome(self, index: int, local: int, move: Any) -> _Outcome:
        known = self.outcomes[index].get((local, move))
        if known is None:
            known = self.outcomes[index][local, move] = self.compute(index, local, move)
        return known

    def compute(self, index: int, local: int, move: Any) -> _Outcome:
        place = self.places[index]
        before = place.locals[local]
        place.begin(before)
        try:
            if move == SYNC:
                place.sync(before)
            elif move == CRASH:
                place.crash(before)
            elif isinstance(move, tuple):
                place.event(*move)
            else:
                wire = self.wires[move]
                place.take(place.message(wire.name, wire.values, wire.sender))
        except _Fault as fault:
            return _Outcome(local, 0, tuple(place.rows), str(fault))
        rows = tuple(place.rows)
        return _Outcome(place.intern(place.end()), self.intern(place.sent), rows)

    # --- the chart of a violation
    def chart(self, state: tuple[int, ...], error: str, last: tuple[tuple[int, ...], int, Any] | None = None) -> str:
        """Return a chart of the steps that led to this state, one a line, and of the violation in it."""
        steps = [last] if last else []
        at = state
        while (came := self.came[at]) is not None:
            steps.append(came)
            at = came[0]
        columns = range(len(self.places))
        lines = ["step  " + "".join(f"{i + 1:<{COLUMN}}" for i in columns).rstrip()]
        for number, (before, index, move) in enumerate(reversed(steps), 1):
            cells = ["|" if i != index else self.told(before, index, move) for i in columns]
            text = ""
            for i, cell in enumerate(cells):
                # A text that does not fit its column continues over the columns to the right.
                if cell != "|" or len(text) <= i * COLUMN:
                    text = f"{text:<{i * COLUMN}}{cell} "
            lines.append(f"{number:>4}  {text.rstrip()}")
        lines.append(f"violated: {error}")
        for place, local in zip(self.places, state, strict=False):
            lines.append(f"{place.number}: {_variables(place, place.locals[local].memory)}")
        return "\n".join(lines) + "\n"

    def told(self, before: tuple[int, ...], index: int, move: Any) -> str:
        place = self.places[index]
        outcome = self.outcomes[index][before[index], move]
        if move == SYNC:
            what = "sync"
        elif move == CRASH:
            what = "crash"
        elif isinstance(move, tuple):
            name, now, values = move
            what = f"event {_told(place.unit, name, values)}" + (f" at {now}" if now else "")
        else:
            wire = self.wires[move]
            what = f"deliver {_told(place.unit, wire.name, wire.values)} from {wire.sender}"
        what += f" [{', '.join(outcome.rows) or 'no row'}]" if outcome.rows or move not in (SYNC, CRASH) else ""
        sends: dict[str, list[int]] = {}
        for sent in _bits(outcome.sent):
            wire = self.wires[sent]
            sends.setdefault(_told(place.unit, wire.name, wire.values), []).append(wire.to)
        return what + "".join(f" -> {','.join(map(str, to))}: {text}" for text, to in sends.items())


def _told(unit: Unit, name: str, values: tuple[int, ...]) -> str:
    pairs = zip(unit.messages[name].fields, values, strict=True)
    return f"{name}({', '.join(f'{field}={value}' for field, value in pairs)})"


def _variables(place: _Place, memory: tuple) -> str:
    """Return the states, and the variables that are not 0."""
    parts = []
    for (key, name, map_key), value in zip(place.cells, memory, strict=True):
        if name == "state":
            parts.append(f"{key} {place.unit.machines[key].states[value]}")
        elif value and (not map_key or any(value)):
            parts.append(f"{name}={value}")
    return " ".join(parts)
