"""Machines that exchange events and effects only with their host, and live in its structure: a function for each event.

Such a unit has no messages and no variables: the host does all counting. An effect is a bit of the function's result,
so an event builds and copies nothing, and the C compiler can inline all of it. The host has a structure with a field
for the state of each machine, and `host_NAME` for each pure function; in Python, one object has both.
"""

import ast
from typing import NoReturn

from .emit import Emitter, constant, source_note, state_id
from .ir import Definition, Machine, Row, Type, Unit


class StepsEmitter(Emitter):
    """Writer of Python, or of Cython if `owner` names the structure.

    With `watched`, the Python code calls `took(row)` of the object for each row.
    """

    def __init__(self, unit: Unit, owner: str = "", watched: bool = False) -> None:
        super().__init__(unit)
        self.owner = owner
        self.watched = watched

    def variable(self, key: str, name: str) -> str:
        return f"c.{key}"  # a machine has no variable except `state`

    def refuse(self) -> NoReturn:
        raise ValueError(f"{self.unit.name}: a machine of this kind has nothing but states, events and effects")

    def map_get(self, map: str, key: str, type: Type) -> str:
        self.refuse()

    def map_set(self, map: str, key: str, value: str, type: Type) -> str:
        self.refuse()

    def clear(self, map: str, type: Type) -> str:
        self.refuse()

    def extreme(self, name: str, args: list[str]) -> str:
        self.refuse()

    def echo(self) -> list[str]:
        self.refuse()

    def pure(self, name: str, args: list[str]) -> str:
        return f"host_{name}(c)" if self.owner else f"c.{name}()"

    def call(self, definition: Definition, args: list[ast.expr], effects: bool) -> str:
        return f"{self.machine.key}_{definition.name}(c)"

    def question(self, function: str, args: list[str]) -> str:
        return f"{function}(c)"

    def action(self, kind: str, to: str, after: bool, message: str, fields: list[tuple[str, str]]) -> list[str]:
        if kind != "EFFECT" or fields:
            self.refuse()
        return [f"done |= DO_{message.removeprefix('M_')}"]

    def emit(self) -> str:
        """Return the text of the file."""
        unit = self.unit
        self.lines = source_note(unit, "#")
        if not self.owner:
            self.line('"""The machines of a connection: a function for each event returns the effects."""')
        effects = [message.name for message in unit.messages.values() if message.kind == "effect"]
        self.constants([f"DO_{constant(name)}" for name in effects], [1 << i for i in range(len(effects))])
        for machine in unit.machines.values():
            self.constants([state_id(machine, name) for name in machine.states], list(range(len(machine.states))))
        for self.machine in unit.machines.values():
            for definition in self.machine.definitions.values():
                if definition.result is None:
                    self.refuse()
                self.head("bint", f"{self.machine.key}_{definition.name}")
                self.line(f"return {self.expr(definition.result)}", 1)
        for message in unit.messages.values():
            if message.kind != "effect":
                self.event(message.name)
        return "\n".join(self.lines) + "\n"

    def constants(self, names: list[str], values: list[int]) -> None:
        self.line()
        if self.owner:
            self.line("cdef enum:")
        for name, value in zip(names, values, strict=True):
            self.line(f"{name} = {value}", bool(self.owner))

    def head(self, result: str, name: str) -> None:
        self.line()
        self.line()
        if self.owner:
            self.line(f"cdef inline {result} {name}({self.owner} *c) noexcept nogil:")
        else:
            self.line(f"def {name}(c):")

    def event(self, event: str) -> None:
        """Write the function of an event, in which each machine takes it in turn."""
        self.head("int", f"{self.unit.name}_{constant(event).lower()}")
        self.line("cdef int done = 0" if self.owner else "done = 0", 1)
        for machine in self.unit.machines.values():
            self.machine = machine
            rows = sorted((row for row in machine.rows if event in row.events), key=lambda row: row.otherwise)
            for number, row in enumerate(rows):
                self.line(f"{'el' if number else ''}if {self.condition(machine, row)}:", 1)
                for depth, text in self.statements(row.body):
                    self.line(text, depth + 2)
                if self.watched:
                    self.line(f"c.took({f'{machine.key}.{row.name}'!r})", 2)
        self.line("return done", 1)

    def condition(self, machine: Machine, row: Row) -> str:
        parts = []
        if len(row.states) < len(machine.states):
            tests = [f"c.{machine.key} == {state_id(machine, name)}" for name in row.states]
            parts.append(f"({' or '.join(tests)})" if len(tests) > 1 else tests[0])
        parts += [self.inner(conjunct) for conjunct in row.guard]
        return " and ".join(parts) or "True"


def emit_steps(unit: Unit, owner: str = "", watched: bool = False) -> str:
    """Return the unit as a Python module, or, for a structure called `owner`, as a file for Cython's `include`."""
    return StepsEmitter(unit, owner, watched).emit()
