"""The tables of a function that only prints its result, such as a program may have for its own kind of run."""

import io
from collections.abc import Callable, Iterator
from typing import Any

import rich.table
from rich.console import Console

from .tables import Printer, Result, Table

Show = Callable[[Result, Console], None]


class _Recorder(Console):
    """Keeps the tables that are printed, and drops the rest."""

    def __init__(self) -> None:
        super().__init__(file=io.StringIO())
        self.tables: list[Table] = []

    def print(self, *things: Any, **how: Any) -> None:
        self.tables += [from_rich(thing) for thing in things if isinstance(thing, rich.table.Table) and thing.rows]


def from_rich(table: rich.table.Table, title: str = "") -> Table:
    """Return the texts of a table for the terminal."""
    rows = zip(*([*map(str, column.cells)] for column in table.columns), strict=True)
    return Table(title or str(table.title), [str(column.header) for column in table.columns], [*rows])


def printed(show: Show, run: Result) -> Iterator[Table]:
    """Yield the tables that this function prints."""
    if isinstance(show, Printer):
        yield from (part for part in show.tables(run) if isinstance(part, Table))
    else:
        show(run, recorder := _Recorder())
        yield from recorder.tables
