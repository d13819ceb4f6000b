"""The tables of a result, as data. A run describes them once, for the terminal, the report and the manual."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from importlib import import_module
from itertools import zip_longest
from textwrap import wrap
from typing import Any

import rich.table
from rich import box
from rich.console import Console
from rich.text import Text

from . import machine

Result = dict[str, Any]

GAP = "\N{EN DASH}"
NUMBER_COLUMNS = 24
PROSE_COLUMNS = 120
MODULES = {"load-compare": "load"}  # of runs/, for the kinds that have another name


@dataclass(frozen=True)
class Table:
    """A table of texts. A heading may have a line break for the terminal, and a row may end early."""

    title: str
    columns: Sequence[str]
    rows: list[Sequence[str]] = field(default_factory=list)
    folded: bool = False  # details, which only the report has; it shows their title at first
    prose: bool = False  # the last column has sentences
    code: str = ""  # lines to copy, below the table
    name: str = ""  # of its place in the manual; "": the kind of its result

    @classmethod
    def headed(cls, title: str, *columns: str, name: str = "") -> Table:
        """Return an empty table."""
        return cls(title, columns, name=name)

    def add_row(self, *cells: str) -> None:
        """Add a row."""
        self.rows.append(cells)

    def by_column(self) -> list[Sequence[str]]:
        """Return each column's heading and cells."""
        return list(zip_longest(self.columns, *self.rows, fillvalue=""))

    def lines(self) -> list[list[str]]:
        """Return the headings and the rows, without the breaks and the padding of a terminal."""
        return [[" ".join(cell.split()) for cell in line] for line in zip(*self.by_column(), strict=True)]

    def has_numbers(self, column: int) -> bool:
        """Return whether a column is aligned right. A unit or a remark may follow a number, but no sentence."""
        cells = self.by_column()[column][1:]
        return column > 0 and all(len(one) <= NUMBER_COLUMNS and one[:1] in f"0123456789->{GAP}" for one in cells)


Parts = Iterable[Table | str]  # a text is a note below the tables


@dataclass(frozen=True)
class Printer:
    """The function `show` of a run, which prints its tables, its notes, the machine, and last any advice."""

    tables: Callable[[Result], Parts]
    names_machine: bool = True

    def __call__(self, result: Result, console: Console) -> None:
        """Print a result."""
        print_parts([*self.tables(result), *(machine.lines(result) if self.names_machine else ())], console)


def from_rich(table: rich.table.Table, title: str) -> Table:
    """Return the texts of a table for the terminal."""
    rows = zip(*([*map(str, column.cells)] for column in table.columns), strict=True)
    return Table(title, [str(column.header) for column in table.columns], [*rows])


def parts_of(result: Result) -> list[Table | str]:
    """Return the tables and notes of any result; none if it lacks a figure, as that of another release may."""
    try:
        module = import_module(f"..runs.{MODULES.get(result['kind'], result['kind'])}", __package__)
        return [*module.tables(result)]
    except (LookupError, TypeError, ValueError, AttributeError, ArithmeticError, ImportError):
        return []


def print_parts(parts: Parts, console: Console) -> None:
    """Print tables and notes."""
    for part in sorted(parts, key=lambda part: 1 if isinstance(part, str) else 2 * part.prose):
        if isinstance(part, str):
            print_notes(console, part)
        elif part.prose:
            console.print(Text(f"\n{part.title} {part.columns[-1]}", "bold"))
            for *_, sentence in part.rows:
                width = min(console.width, PROSE_COLUMNS)
                print_notes(console, *wrap(sentence, width, initial_indent="* ", subsequent_indent="  "))
            print_notes(console, *["", part.code, ""] * bool(part.code))
        elif part.rows and not part.folded:
            for piece in pieces(part, console.width):
                console.print(piece)


def pieces(table: Table, width: int) -> Iterator[rich.table.Table]:
    # A terminal would cut figures short, so a wide table goes on below, with its first column.
    columns = table.by_column()
    widths = [2 + max(len(line) for cell in column for line in cell.split("\n")) for column in columns]
    groups = [[0]]
    for at in range(1, len(columns)):
        if len(groups[-1]) > 1 and sum(widths[one] for one in (*groups[-1], at)) + 1 > width:
            groups.append([0])
        groups[-1].append(at)
    for group in groups:
        piece = new_table(Text(table.title, "table.title"), *(Text(columns[at][0]) for at in group))
        for column, at in zip(piece.columns, group, strict=True):
            column.justify = "right" if table.has_numbers(at) else "left"
        for row in zip(*(columns[at][1:] for at in group), strict=True):
            piece.add_row(*map(Text, row))
        yield piece


def new_table(title: str | Text, label: str | Text, *figures: str | Text) -> rich.table.Table:
    """Return an empty table for the terminal, with these headings: a column of labels, then columns of figures."""
    table = rich.table.Table(title=title, box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), collapse_padding=True)
    table.add_column(label, no_wrap=True)
    for heading in figures:
        table.add_column(heading, justify="right", no_wrap=True)
    return table


def rounds_text(settings: Mapping[str, Any]) -> str:
    rounds = "one round" if settings["rounds"] == 1 else f"median of {settings['rounds']} rounds"
    return f"{rounds} of {settings['seconds']:g} s"


def print_notes(console: Console, *lines: str) -> None:
    """Print lines as they are."""
    for line in lines:
        console.print(line, highlight=False, emoji=False, markup=False, soft_wrap=True)
