"""Divide a Cython module into units that are compiled apart, and linked into one library. setup.py runs this.

A line `# Unit: NAME` puts what follows in its file, and all that this includes, into that unit. A name may head several
places. Only functions that are plain C go there: `noexcept nogil`, and without Python in their bodies. All else is the
unit `module`: classes, the other functions, global variables, and the statements that set those up. So each variable
has one home, and the set-up of no other unit needs to run.

A unit also gets the declarations and inline functions that it reaches, and no more, so its text changes only if its
code may. What it uses of another unit is `cdef extern`, with one C name in all. Cython's output is never changed.

Names are found as words, without scopes. A word too many only makes a unit longer.
"""

import os
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import cached_property
from pathlib import Path

MODULE = "module"
C_PREFIX = "__pyx_unit_5_core_"  # profiles strip it, as they strip Cython's own (ops/profile/perf.py)
C_FLAGS = (
    # Calls and variables need no indirection, and a name that no unit defines fails the link rather than the import.
    '-DCYTHON_EXTERN_C=extern __attribute__((visibility("hidden")))',
    "-Werror=implicit-function-declaration",
    "-Wno-unused-const-variable",  # a unit gets whole blocks of verbatim C
)
PLAIN_C_FLAGS = ("-DPyMODINIT_FUNC=static PyObject *",)  # so the compiler drops the set-up, which nothing calls

# What the flags above and `Unit.trouble` rely on in Cython's output.
C_EXPECTED = ("CYTHON_EXTERN_C", "PyMODINIT_FUNC", "__pyx_mstate", "__PYX_ERR")
C_FUNCTIONS = re.compile(r"section: module_code ###(.*?)/\* #### Code section", re.S)

HEADING = re.compile(r"# Unit: ([a-z_][a-z_0-9]*)\b")
DIRECTIVES = re.compile(r"^#\s*cython\s*:\s*([\w.]+\s*=.*)", re.M)  # in the comments before the first statement
INCLUDE = re.compile(r"""include +["'](.+?)["']""")
COMMENT_OR_STRING = re.compile(r"#.*|(\"\"\"|''')(?:\\[\s\S]|[^\\])*?\1|([\"'])(?:\\[\s\S]|[^\\\n])*?\2")
WORD = re.compile(r"(?<![\w.])[A-Za-z_]\w*")
NOT_CALLED = re.compile(r"(?<![\w.])[A-Za-z_]\w*\b(?! *\()")
NUMBER = re.compile(r" +\w+ = (-?\d+)")
TYPE = re.compile(r"c(?:type)?def +(?:packed +)?(struct|union|enum)\b *(\w*)")
POINTER_TO_FUNCTION = re.compile(r"[^(]*\( *\*[* ]*(\w+)")
UNSUPPORTED = re.compile(r"(DEF|IF|cpdef +enum|ctypedef +fused|cdef +(public|api))\b|cdef *:|from .* cimport +\*")
PYTHON_WORDS = {"gil", "assert", "raise", "try", "print", "object"}  # all of which Cython allows without the GIL
# Of a macro, of a function, table or type, of a struct, and of what a macro defines.
C_DEFINITION = re.compile(
    r"# *define +(\w+)|\b(?:static|typedef)\b[^;={(\[]*?(\w+) *[;=(\[]|\} *(\w+);|\b[A-Z]\w*\((\w+_\w+)"
)
C_STATIC = re.compile(r"\bstatic\b([^;={(\[]*)([;=\[]|\( *\*)")
# Brackets in the type of a variable, which would make it look like a function; and a macro that is only specifiers.
C_IN_TYPE = re.compile(
    r"\b(?:_Alignas|alignas|_Atomic|typeof|__typeof__) *\((?:[^()]|\([^()]*\))*\)"
    r"|\b(?:struct|union|enum)\b[\w\s]*\{(?:[^{}]|\{[^{}]*\})*\}"
    r"|# *define +\w+ +static\b[\w ]*\n"
)
C_ASIDE = re.compile(r"__attribute__ *\(\((?:[^()]|\([^()]*\))*\)\)|/\*[\s\S]*?\*/|//.*")


class UnitError(Exception):
    """A source can't be divided. The text begins with its file and line."""


class Kind(Enum):
    DECLARATION = auto()  # of types, constants, or what C has; each unit that needs it has a copy
    FUNCTION = auto()
    PROTOTYPE = auto()
    VARIABLE = auto()
    CLASS = auto()
    STATEMENT = auto()


@dataclass(eq=False)
class Item:
    """A statement at the top level of a source, without comments and empty lines."""

    text: str
    code: str  # the same with strings blanked out, at the same offsets
    places: list[str]  # FILE:LINE of each line
    unit: str
    kind: Kind = Kind.STATEMENT
    names: list[tuple[str, int]] = field(default_factory=list)  # that it defines, each with the offset of its end
    body: int = 0  # of a function: the offset of the colon before it
    is_copied: bool = False  # into each unit that reaches it

    @cached_property
    def words(self) -> set[str]:
        has_format = re.search(r'\b(f|fr|rf)"', self.code)
        return set(WORD.findall(self.text if has_format else self.code))

    @cached_property
    def verbatim(self) -> str:
        """Return the C code of an extern block."""
        found = re.match(r'cdef +extern\b.*\n *r?("+)', self.code)
        return C_ASIDE.sub(" ", self.text[slice(*found.span(1))].strip("\"'")) if found else ""

    def error(self, text: str) -> UnitError:
        return UnitError(f"{self.places[0]}: {text}")


@dataclass(frozen=True)
class Unit:
    """The Cython source of a unit."""

    name: str
    text: str
    places: list[str]  # FILE:LINE of each line

    def located(self, messages: str) -> str:
        """Return Cython's messages about this unit with the files and lines of the real sources."""
        return re.sub(
            rf"\S*\b{self.name}\.pyx:(\d+)", lambda at: self.places[min(int(at[1]), len(self.places)) - 1], messages
        )

    def knows(self, c_code: str) -> bool:
        """Return whether Cython's output has the form that units rely on. If not, the module must be one unit."""
        return self.name == MODULE or all(word in c_code for word in C_EXPECTED) and bool(C_FUNCTIONS.search(c_code))

    def trouble(self, c_code: str) -> str:
        """Return an error message if a function in Cython's output needs a module that is never set up, or ""."""
        if self.name == MODULE:
            return ""
        functions = C_FUNCTIONS.search(c_code)
        use = re.search(r"^ *(?![ */]).*(__pyx_mstate|__PYX_ERR)", functions[1], re.M)
        if use is None:
            return ""
        line = ["1", *re.findall(r'/\* "\S+\.pyx":(\d+)', functions[1][: use.start()])][-1]
        return (
            f"{self.places[int(line) - 1]}: this needs Python, which the unit {self.name} lacks. "
            "Put it under `with gil`, or declare what it calls `noexcept`"
        )


def _blank(found: re.Match[str]) -> str:
    return ("#" if found[0][0] == "#" else '"') * len(found[0])


def _read(path: Path, unit: str = MODULE) -> Iterator[Item]:
    """Yield the items of a file, and those of the files that it includes."""
    whole = path.read_text(encoding="utf-8")
    lines: list[tuple[str, str, int]] = []  # text, code and number; a string of several lines is in one
    at, number = 0, 1
    for blanked in [*COMMENT_OR_STRING.sub(_blank, whole).split("\n"), "end"]:
        line, code = whole[at : at + len(blanked)], blanked.rstrip("# ")
        heading = HEADING.match(line)
        if lines and (heading or re.match(r"[^\s)\]}]", code) and not lines[-1][1].startswith("@")):
            texts, codes, _ = zip(*lines, strict=True)
            places = [f"{path}:{first + n}" for text, _, first in lines for n in range(text.count("\n") + 1)]
            item, lines = Item("\n".join(texts), "\n".join(codes), places, unit), []
            if not (include := INCLUDE.match(item.text)):
                yield from map(_classified, _constants(item))
            elif (included := path.parent / include[1]).is_file():
                yield from _read(Path(os.path.normpath(included)), unit)
            else:
                raise item.error(f"there is no file {include[1]}")
        unit = heading[1] if heading else unit
        if code.strip():
            lines.append((line[: len(code)], code, number))
        at, number = at + len(blanked) + 1, number + line.count("\n") + 1


def _constants(item: Item) -> Iterator[Item]:
    """Yield the item, or the parts of a table of numbers, so that a new value concerns only the units that use it.

    A table with a number beyond an `int` stays whole: since GCC 13, that number decides the type of all.
    """
    head, *lines = item.text.split("\n")
    numbers = [NUMBER.fullmatch(line) for line in lines]
    if head != "cdef enum:" or not all(number and abs(int(number[1])) < 1 << 31 for number in numbers):
        yield item
        return
    alone = [at for at, number in enumerate(numbers) if int(number[1]) >= 0]
    for group in filter(None, [*([at] for at in alone), [at for at in range(len(lines)) if at not in alone]]):
        text = "\n".join([head, *(lines[at] for at in group)])
        yield Item(text, text, [item.places[0], *(item.places[at + 1] for at in group)], item.unit)


def _parts(code: str, start: int = 0) -> Iterator[tuple[int, int, int]]:
    """Split at the commas outside brackets, up to a closing one. Yield start, end before any `=`, and end of each."""
    depth, equals, end = 0, 0, len(code)
    for sign in re.compile(r"[][(){},=]").finditer(code, start):
        depth += (sign[0] in "([{") - (sign[0] in ")]}")
        if depth < 0:
            end = sign.start()
            break
        if depth == 0 and sign[0] == "=":
            equals = equals or sign.start()
        elif depth == 0 and sign[0] == ",":
            yield start, equals or sign.start(), sign.start()
            start, equals = sign.end(), 0
    yield start, equals or end, end


def _declared(code: str, start: int = 0) -> list[tuple[str, int]]:
    """Return the names in a list of C declarators, each with the offset of its end."""
    names = []
    for first, end, _ in _parts(code, start):
        bare = re.sub(r'\[[^]]*\]|"+', lambda found: " " * len(found[0]), code[first:end])
        if name := POINTER_TO_FUNCTION.match(bare) or re.search(r"(\w+)\s*(?:\(|:|$)", bare):
            names.append((name[1], first + name.end(1)))
    return names


def _classified(item: Item) -> Item:
    code = item.code
    start = re.match(r"(@.*\n)*", code).end()
    head, _, rest = code[start:].partition("\n")
    if UNSUPPORTED.match(head) or re.search(r'^ +include +"', code, re.M):
        raise item.error("tools/units.py does not know this kind of statement. Avoid it, or build with FPL_UNITS=0")
    if found := re.match(r"cdef +class +(\w+)", head):
        item.kind, item.names = Kind.CLASS, [(found[1], 0)]
    elif found := re.match(r"(?:from +\S+ +)?cimport\b", head):
        item.kind, item.names = Kind.DECLARATION, [(name, 0) for name in WORD.findall(code, found.end())]
    elif found := TYPE.match(head):
        members = _declared(re.sub(r"[:\n]", ",", code[found.end() :])) if found[1] == "enum" else []
        item.kind, item.names = Kind.DECLARATION, [(found[2], 0), *members]
    elif re.match(r"cdef +extern\b", head):
        lines = re.findall(r"^( +)((?:.*[(,]\n)*.*)", re.sub(r'enum *:|\br?"+', "", rest), re.M)
        has_fields = re.search(r"\b(struct|union)\b", rest) and not re.search(r"\benum\b.*:\n", rest)
        outer = [line for indent, line in lines if indent == lines[0][0] or not has_fields]
        names = [name for line in outer for name in _declared(line)]
        item.kind, item.names = Kind.DECLARATION, names if rest else _declared(code)
    elif head.startswith("ctypedef "):
        item.kind, item.names = Kind.DECLARATION, _declared(code)
    elif head.startswith("cdef "):
        _classify_definition(item, start)
    item.is_copied = item.kind is Kind.DECLARATION
    return item


def _classify_definition(item: Item, start: int) -> None:
    code = item.code
    if not re.match(r"[^=(\[]*\(", code[start:]) or POINTER_TO_FUNCTION.match(code, start):
        item.kind, item.names = Kind.VARIABLE, _declared(code, start)
        return
    opening = code.index("(", start)
    *_, (_, _, closing) = _parts(code, opening + 1)
    item.names, item.body = _declared(code[:opening], start), code.find(":", closing)
    is_prototype = closing < len(code) and "\n" not in code[closing:] and item.body < 0
    item.kind = Kind.PROTOTYPE if is_prototype else Kind.FUNCTION
    if not is_prototype and (item.body < 0 or "\n" in code[closing : item.body]):
        raise item.error("this function lacks a bracket, or the colon after its parameters")
    if item.names[0][0] in ("cdef", "inline"):
        raise item.error("tools/units.py can't read this result type. Give it a name with ctypedef")


class _Division:
    """The items of a module, and the unit of each."""

    def __init__(self, source: Path) -> None:
        interface = source.with_suffix(".pxd")
        declared = list(_read(interface)) if interface.exists() else []
        self.exported = {item.names[0][0] for item in declared if item.kind is Kind.PROTOTYPE}
        self.of_interface = [item for item in declared if item.kind is Kind.DECLARATION]
        self.items = [*self.of_interface, *(item for item in _read(source) if item.kind is not Kind.PROTOTYPE)]
        self.named: dict[str, list[Item]] = defaultdict(list)
        self.in_c: dict[str, list[Item]] = defaultdict(list)  # verbatim C may use the C of other blocks
        for item in self.items:
            for name, _ in item.names:
                if (others := self.named[name]) and not (item.is_copied and others[0].is_copied):
                    raise item.error(f"{name} is also defined at {others[0].places[0]}")
                others.append(item)
            for name in {"".join(found) for found in C_DEFINITION.findall(item.verbatim)}:
                self.in_c[name].append(item)
        # A function whose address is taken has one home, even if it is inline: addresses may be compared.
        self.addressed = {word for item in self.items if not item.is_copied for word in NOT_CALLED.findall(item.code)}
        self._place()
        self.reached = {unit: self._reach(unit) for unit in dict.fromkeys([MODULE, *(one.unit for one in self.items)])}
        self.shared = {item for unit, items in self.reached.items() for item in items if item.unit != unit}
        for item in self.shared:
            self._check_shared(item)

    def _place(self) -> None:
        functions = [item for item in self.items if item.kind is Kind.FUNCTION]
        python = PYTHON_WORDS | {item.names[0][0] for item in self.items if item.kind is Kind.CLASS}
        python |= {one.names[0][0] for one in functions if not re.search(r"\bnoexcept\b", one.code[: one.body])}
        for item in self.items:
            header = item.code[: item.body]
            if item.kind is Kind.FUNCTION and re.search(r"noexcept +nogil *$", header) and not item.words & python:
                # A function with default values can't be extern.
                item.is_copied = bool(re.search(r"cdef +inline\b|=", header)) and item.names[0][0] not in self.addressed
            elif item.kind is not Kind.DECLARATION:
                item.unit = MODULE

    def _reach(self, unit: str) -> set[Item]:
        """Return the items of a unit, those that it copies, and those that it declares."""
        waiting = [item for item in self.items if item.unit == unit]
        if unit == MODULE:
            waiting += [item for name in self.exported for item in self.named.get(name, ())]
        found = set(waiting)
        while waiting:
            item = waiting.pop()
            words = item.words if item.is_copied or item.unit == unit else WORD.findall(_declaration(item).code)
            used = {other for word in words for other in self.named.get(word, ()) if other.kind is not Kind.CLASS}
            if item.kind is Kind.DECLARATION:  # its other words are the names of fields and parameters
                used = {other for other in used if other.kind is Kind.DECLARATION}
                strings = item.text if item.code.startswith("cdef extern") else ""
                used |= {other for word in set(WORD.findall(strings)) for other in self.in_c.get(word, ())}
            waiting += used - found
            found |= used
        return found

    def _check_shared(self, item: Item) -> None:
        for before, after in C_STATIC.findall(C_IN_TYPE.sub(" ", item.verbatim)):
            if not re.search(r"\bconst\b" if after == "[" else r"\bconst\b[^*]*$", before) or after[0] == "(":
                units = ", ".join(unit for unit, items in self.reached.items() if item in items)
                raise item.error(
                    f"the units {units} would each have their own `static {' '.join(before.split())}`. "
                    "Make it a `cdef` variable, or use it only in functions that are not inline"
                )
        if item.kind is Kind.FUNCTION and not item.is_copied and "=" in item.code[: item.body]:
            raise item.error("several units use this function, so its parameters can't have default values")
        if item.kind is Kind.FUNCTION and (name := item.names[0][0]) in self.exported & self.addressed:
            raise item.error(f"{name} is in the .pxd file, so it has two addresses. Take that of another function")

    def unit(self, name: str, directives: str) -> Unit:
        lines, places = [directives], [self.items[0].places[0]]
        for item in self.items:
            if item in self.reached[name] and not (name == MODULE and item in self.of_interface):
                for text in self._texts(item, name):
                    lines.append(text)
                    places += item.places[: text.count("\n") + 1]
        return Unit(name, "\n".join(lines) + "\n", places)

    def _texts(self, item: Item, unit: str) -> Iterator[str]:
        """Yield the statements that stand for an item in a unit. Each begins as the item does, line by line."""
        is_home = item.unit == unit
        if item.is_copied or item not in self.shared:
            yield item.text
        elif item.kind is Kind.VARIABLE:
            yield _linked(item, "public") if is_home else _linked(_declaration(item), "extern")
        else:
            name, end = item.names[0]
            # Cython exports only private functions that the module itself defines, so one of those passes the call on.
            suffix = "_in_unit" if unit == MODULE and name in self.exported else ""
            # A definition keeps the linkage of its prototype. With `public` it could take only public types.
            yield _linked(_declaration(item), "extern", suffix)
            if is_home:
                yield re.sub(r"\binline +", "", item.text[:end]) + suffix + item.text[end:]
            if suffix:
                parameters = ", ".join(word for word, _ in _declared(item.code, item.code.index("(", end) + 1))
                result = "" if re.search(rf"\bvoid +{name}$", item.code[:end]) else "return "
                yield f"{item.text[: item.body]}: {result}{name}{suffix}({parameters})"


def _declaration(item: Item) -> Item:
    """Return a function without its body and decorators, or variables without their values."""
    if item.kind is Kind.FUNCTION:
        cut = [(0, re.match(r"(@.*\n)*", item.code).end()), (item.body, len(item.code))]
    else:
        cut = [(equals, end) for _, equals, end in _parts(item.code)]
    text, code = item.text, item.code
    for start, end in reversed(cut):
        text, code = text[:start] + text[end:], code[:start] + code[end:]
    return replace(item, text=text, code=code, names=_declared(code))


def _linked(item: Item, linkage: str, suffix: str = "") -> str:
    """Return the text of a function or of variables with that linkage, and with the same C names in each unit."""
    text = item.text
    for name, end in reversed(item.names):
        text = f'{text[:end]}{suffix} "{C_PREFIX}{name}"{text[end:]}'
    return re.sub(r"^cdef +(inline +)?", f"cdef {linkage} ", text, count=1, flags=re.M)


def divide(source: Path) -> list[Unit]:
    """Return the units of a module: MODULE, and then the longest first. Raises UnitError."""
    division = _Division(source)
    comments = re.match(r"(\s*#.*)*", source.read_text(encoding="utf-8-sig"))[0]
    directives = f"# cython: {', '.join(found)}" if (found := DIRECTIVES.findall(comments)) else ""
    units = [division.unit(name, directives) for name in division.reached]
    return sorted(units, key=lambda unit: (unit.name != MODULE, -len(unit.text)))
