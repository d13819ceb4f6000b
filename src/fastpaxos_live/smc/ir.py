"""The compiler's model of a specification: the parser passes nothing else to the emitters."""

import ast
from dataclasses import dataclass, field
from pathlib import Path

SCALARS = ("Number", "Instance", "Replica", "Replicas", "Time", "Bool", "Span")


class SpecError(Exception):
    """An error in a specification; its text starts with `file:line:`."""


@dataclass(frozen=True, slots=True)
class Type:
    """A scalar, or a map from `key` (Replica or Instance) to `name`."""

    name: str
    key: str = ""

    def __str__(self) -> str:
        return f"Map[{self.key}, {self.name}]" if self.key else self.name


@dataclass(slots=True)
class Message:
    """A message, or an event from the host, a record from the log, or an effect for the host: `kind` says which."""

    name: str
    kind: str
    fields: dict[str, Type]
    file: Path
    line: int
    text: str = ""  # its comment


@dataclass(slots=True)
class Pure:
    """A function of the host without side effects."""

    name: str
    parameters: dict[str, Type]
    result: Type


@dataclass(slots=True)
class Variable:
    name: str
    type: Type
    storage: str
    line: int
    text: str = ""


@dataclass(slots=True)
class Definition:
    """A helper: an expression if it has a `result`, otherwise a list of statements. `parameters` never has `m`."""

    name: str
    parameters: dict[str, Type]
    takes_message: bool
    result: ast.expr | None
    body: list[ast.stmt]
    self_name: str
    line: int


@dataclass(slots=True)
class Row:
    name: str
    states: tuple[str, ...]
    events: tuple[str, ...]
    otherwise: bool  # taken only if no row without it takes the event
    guard: list[ast.expr]
    body: list[ast.stmt]
    self_name: str
    line: int
    text: str = ""


@dataclass(slots=True)
class Machine:
    name: str
    states: tuple[str, ...]
    file: Path
    line: int
    text: str = ""
    variables: dict[str, Variable] = field(default_factory=dict)
    definitions: dict[str, Definition] = field(default_factory=dict)
    rows: list[Row] = field(default_factory=list)
    ignored: set[tuple[str, str]] = field(default_factory=set)  # state, event
    terminal: set[str] = field(default_factory=set)

    @property
    def key(self) -> str:
        """The machine's name in `own.key` and in generated code."""
        return self.name.lower()

    def events(self) -> list[str]:
        """Return the events that the machine takes, in the order of first mention."""
        return list(dict.fromkeys(event for row in self.rows for event in row.events))

    def parts(self) -> list[tuple[ast.AST, str]]:
        """Return all its expressions and statements, each with the name that the machine has in it."""
        parts: list[tuple[ast.AST, str]] = []
        for definition in self.definitions.values():
            body: list[ast.AST] = [definition.result] if definition.result else list(definition.body)
            parts += [(part, definition.self_name) for part in body]
        for row in self.rows:
            parts += [(part, row.self_name) for part in [*row.guard, *row.body]]
        return parts


@dataclass(slots=True)
class Unit:
    """Everything that is compiled together: the machines of one participant."""

    name: str  # the name of its last file
    files: list[Path] = field(default_factory=list)
    messages: dict[str, Message] = field(default_factory=dict)
    pures: dict[str, Pure] = field(default_factory=dict)
    spans: list[str] = field(default_factory=list)
    settings: dict[str, Type] = field(default_factory=dict)
    machines: dict[str, Machine] = field(default_factory=dict)  # by key

    def fields(self) -> dict[str, Type]:
        """Return every field of all messages; one field name has one type."""
        return {name: type for message in self.messages.values() for name, type in message.fields.items()}

    def rows(self) -> list[tuple[Machine, Row]]:
        """Return every row; the identity of a row is its index in this list + 1."""
        return [(machine, row) for machine in self.machines.values() for row in machine.rows]
