"""The operations of a row and the values that its guard reads, including those in definitions that it uses."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass

from .ir import Machine, Row, Unit
from .types import meant, self_call

Reads = set[tuple[str, str]]  # where (a machine's key, "m", "setting", "pure" or "constant"), and the name


@dataclass(frozen=True, slots=True)
class Op:
    """An operation: `kind` is assign, become, send, persist or effect, `name` its variable, state or message."""

    kind: str
    name: str
    line: int
    waits: bool = False  # a send with after=


def paths(machine: Machine, body: list[ast.stmt], self_name: str) -> list[list[Op]]:
    """Return each path through a body, as the operations on it in order."""
    whole: list[list[Op]] = [[]]
    for statement in body:
        match statement:
            case ast.If(_, then, other):
                ways = paths(machine, then, self_name) + paths(machine, other, self_name)
            case ast.Assign(targets):
                ways = [[Op("assign", name, statement.lineno) for t in targets for name in _assigned(t)]]
            case ast.Expr(ast.Call() as call):
                called = self_call(call, self_name)
                if called is None:
                    ways = [list(_done(call))]
                else:
                    definition = machine.definitions[called]
                    ways = paths(machine, definition.body, definition.self_name)
            case _:
                raise AssertionError(ast.unparse(statement))
        whole = [before + way for before in whole for way in ways]
    return whole


def operations(machine: Machine, row: Row) -> list[Op]:
    """Return all operations that a row may do, in the order of the text, each once."""
    return list(dict.fromkeys(op for path in paths(machine, row.body, row.self_name) for op in path))


def _assigned(target: ast.expr) -> Iterator[str]:
    match target:
        case ast.Tuple(targets):
            for one in targets:
                yield from _assigned(one)
        case ast.Subscript(ast.Attribute(_, name)) | ast.Attribute(_, name):
            yield name


def _done(call: ast.Call) -> Iterator[Op]:
    for option in call.keywords:
        assert isinstance(option.value, ast.Call)
        yield from _done(option.value)
    match call:
        case ast.Call(ast.Name("become"), [ast.Constant(state)]):
            yield Op("become", str(state), call.lineno)
        case ast.Call(ast.Name("persist"), []):
            return  # only refers to everything persisted earlier
        case ast.Call(ast.Name("persist"), [ast.Name()]):
            yield Op("persist", "m", call.lineno)
        case ast.Call(ast.Name("persist"), [ast.Call(ast.Name(name))]):
            yield Op("persist", name, call.lineno)
        case ast.Call(ast.Name("send" | "reply"), [*_, ast.Call(ast.Name(name))]):
            yield Op("send", name, call.lineno, bool(call.keywords))
        case ast.Call(ast.Name(name)):
            yield Op("effect", name, call.lineno)


def guard_reads(unit: Unit, machine: Machine, row: Row) -> Reads:
    """Return everything that decides whether the row's guard holds."""
    found: Reads = set()
    for conjunct in row.guard:
        _read(unit, machine, conjunct, row.self_name, found)
    return found


def _read(unit: Unit, machine: Machine, part: ast.expr, self_name: str, found: Reads) -> None:
    for node in ast.walk(part):
        if (used := meant(unit, machine, node, self_name)) and used[1].result is not None:
            _read(unit, used[0], used[1].result, used[1].self_name, found)
        match node:
            case ast.Attribute(ast.Attribute(ast.Name("own"), key), name):
                found.add((key, name))
            case ast.Attribute(ast.Name("m"), name):
                found.add(("m", name))
            case ast.Attribute(ast.Name(name), variable) if name == self_name:
                if variable == "state" or variable in machine.variables:
                    found.add((machine.key, variable))
            case ast.Call(ast.Name("kth"), [_, _]):
                found.add(("setting", "me"))
            case ast.Call(ast.Name(name)) if name in unit.pures:
                found.add(("pure", name))
            case ast.Name(name) if name in unit.settings:
                found.add(("setting", name))
            case ast.Constant(bool()):
                pass
            case ast.Constant(int(value)):
                found.add(("constant", str(value)))
