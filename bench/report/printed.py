"""The tables that a command prints for its result, as texts for the manual and the report."""

import io
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from rich.console import Console
from rich.table import Table

from . import kinds

Show = Callable[[kinds.Result, Console], None]


class _Recorder(Console):
    """Keeps the tables that are printed, and drops the rest."""

    def __init__(self) -> None:
        super().__init__(file=io.StringIO())
        self.tables: list[Table] = []

    def print(self, *things: Any, **how: Any) -> None:
        self.tables += [thing for thing in things if isinstance(thing, Table) and thing.rows]


def _texts(cells: Iterable[object]) -> list[str]:
    return [" ".join(str(cell).split()) for cell in cells]


def printed(show: Show, run: kinds.Result) -> Iterator[kinds.Table]:
    """Yield the tables that this function prints."""
    show(run, recorder := _Recorder())
    for table in recorder.tables:
        rows = zip(*(column.cells for column in table.columns), strict=True)
        yield kinds.Table(str(table.title), _texts(column.header for column in table.columns), [*map(_texts, rows)])
