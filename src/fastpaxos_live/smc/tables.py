"""The tables of spec/ for C: constants, sets of constants, and layouts. Python imports the same modules directly.

A module of tables is plain Python that imports only from spec/. The build takes from it integers with names in
capitals; sets of such integers below 256, which become arrays for lookup; and classes, whose annotated fields become
structs.
"""

import ast
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

C_TYPES = {"B": "uint8_t", "H": "uint16_t", "I": "uint32_t", "Q": "uint64_t", "q": "int64_t"}


class Field(NamedTuple):
    """A field of a layout; `code` is its format in the struct module."""

    name: str
    code: str
    at: int  # offset in bytes
    text: str


class Table:
    """A module of tables, with its texts."""

    def __init__(self, file: Path) -> None:
        source = file.read_text()
        self.file = file
        self.values: dict[str, Any] = {"__package__": "fastpaxos_live.spec"}
        exec(compile(source, str(file), "exec"), self.values)  # plain data of this project
        self._tree = ast.parse(source)

    def constants(self) -> dict[str, int]:
        """Return the constants by name, in the order of the file."""
        return {name: value for name, value in self._named() if type(value) is int}

    def sets(self) -> dict[str, set[int]]:
        """Return the sets of constants by name."""
        return {name: value for name, value in self._named() if isinstance(value, set)}

    def _named(self) -> Iterator[tuple[str, Any]]:
        return ((name, value) for name, value in self.values.items() if name.isupper())

    def texts(self) -> dict[str, str]:
        """Return the text below each constant, in one line."""
        return dict(_texts(self._tree.body))

    def layouts(self) -> dict[str, list[Field]]:
        """Return the fields of each class."""
        return {node.name: self._fields(node) for node in self._tree.body if isinstance(node, ast.ClassDef)}

    def _fields(self, node: ast.ClassDef) -> list[Field]:
        texts, at, fields = dict(_texts(node.body)), 0, []
        for name, kind in self.values[node.name].__annotations__.items():
            [code] = kind.__metadata__
            if name not in texts:
                raise ValueError(f"{self.file.name}: nothing is said of {node.name}.{name}")
            fields.append(Field(name, code, at, texts[name]))
            at += struct.calcsize(code)
        return fields


def _texts(body: list[ast.stmt]) -> Iterator[tuple[str, str]]:
    for node, after in zip(body, body[1:], strict=False):
        if isinstance(node, ast.Assign | ast.AnnAssign) and isinstance(after, ast.Expr):
            target = node.target if isinstance(node, ast.AnnAssign) else node.targets[0]
            yield ast.unparse(target), " ".join(str(ast.literal_eval(after.value)).split())


def emit_enums(constants: dict[str, int]) -> list[str]:
    """Return the lines that declare these numbers for Cython.

    The small ones have an enum of their own, so that they are an `int` for each compiler: since GCC 13, one wider
    member gives its type to all.
    """
    small = {name: value for name, value in constants.items() if 0 <= value < 1 << 31}
    lines = []
    for group in filter(None, [small, {name: value for name, value in constants.items() if name not in small}]):
        lines += ["cdef enum:", *(f"    {name} = {value}" for name, value in group.items())]
    return lines


def emit_tables(table: Table) -> str:
    """Return the declarations for Cython."""
    lines = [f"# Made by the build from spec/{table.file.name}, which has the reasons.", *emit_enums(table.constants())]
    sets = table.sets()
    if sets:
        lines += ["", "cdef extern from *:", '    """']
        for name, members in sets.items():
            marks = ", ".join(f"[{member}] = 1" for member in sorted(members))
            # Not every extension uses each of them.
            lines.append(f"    static const unsigned char {name}[256] __attribute__((unused)) = {{{marks}}};")
        lines += ['    """', *(f"    const uint8_t {name}[256]" for name in sets)]
    for name, fields in table.layouts().items():
        lines += ["", *_layout(name, fields)]
    return "\n".join(lines) + "\n"


def _layout(name: str, fields: list[Field]) -> list[str]:
    size = fields[-1].at + struct.calcsize(fields[-1].code)
    if struct.calcsize("".join(field.code for field in fields) + "0Q") != size:  # C would add gaps: offsets only
        prefix = name.removesuffix("Head").upper()
        return ["cdef enum:", *(f"    {prefix}_{field.name.upper()}_AT = {field.at}" for field in fields)]
    members = [f"    {C_TYPES[field.code]} {field.name}  # {field.text}".rstrip("# ") for field in fields]
    return [f"cdef struct {name}:", *members, "", f"assert sizeof({name}) == {size}"]
