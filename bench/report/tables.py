"""Results as text."""

from collections.abc import Mapping
from typing import Any

from rich import box
from rich.console import Console
from rich.table import Table


def new_table(title: str, label: str, *figures: str) -> Table:
    """Return an empty table with these headings: a column of labels, then columns of figures."""
    table = Table(title=title, box=box.SIMPLE_HEAD, padding=(0, 1, 0, 0), collapse_padding=True)
    table.add_column(label, no_wrap=True)
    for heading in figures:
        table.add_column(heading, justify="right", no_wrap=True)
    return table


def _rounds_text(settings: Mapping[str, Any]) -> str:
    rounds = "one round" if settings["rounds"] == 1 else f"median of {settings['rounds']} rounds"
    return f"{rounds} of {settings['seconds']:g} s"


def print_notes(console: Console, *lines: str) -> None:
    """Print lines as they are."""
    for line in lines:
        console.print(line, highlight=False, emoji=False, markup=False, soft_wrap=True)
