"""The style that `up`, `status`, `doctor` and `profile` share. The words and units are those of the replica's page."""

import re
from collections.abc import Iterator

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderResult
from rich.table import Table
from rich.text import Text

from ..host.tolerance import NOTE, PROBLEM, WARNING
from ..text import escape
from .health import DEGRADED, HEALTHY, UNAVAILABLE

HINT = "hint"
GAP = 2  # between two columns
STYLES = {
    HEALTHY: "bold green", DEGRADED: "bold yellow", UNAVAILABLE: "bold red",
    PROBLEM: "red", WARNING: "yellow", NOTE: "dim",
}  # fmt: skip
_WORD = re.compile(r"(?:`[^`]*`|\S)+")  # a command in backticks is one word, so that it can be copied
_HEAD = re.compile(r" *-> |[\w:]+ {2,}")  # of a remedy, a check of `doctor`, or a line with its time


def labelled(label: str, said: str, indent: int = 0) -> Text:
    """Return the line `label: said`. Both may be anything that the other end of a connection sent."""
    return Text.assemble(" " * indent, (f"{escape(label)}:", STYLES.get(label, "")), f" {escape(said)}")


def remedy(said: str, indent: int = 0) -> list[Text]:
    """Return the line that says what to do about the one above it, if there is something to say."""
    return [Text(f"{' ' * indent}  -> {escape(said)}")] if said else []


def counted(number: int, thing: str) -> str:
    """Return "1 cell" or "2 cells"."""
    return f"{number:,} {thing}{'s' * (number != 1)}"


def counted_slots(number: int) -> str:
    """Return "1 slot" or "8192 slots": without a comma, which would look like those in a list of slots."""
    return f"{number} slot{'s' * (number != 1)}"


def size_text(size: int) -> str:
    """Return a number of bytes in binary units, with three digits."""
    power = max(0, min(3, (size.bit_length() - 1) // 10))
    number = size / 1024**power
    return f"{number:.{'3g' if number < 999 else '0f'}} {('B', 'KiB', 'MiB', 'GiB')[power]}"


def bare_table() -> Table:
    """Return a table without rules."""
    return Table(box=None, padding=(0, GAP // 2), pad_edge=False)


class Lines:
    """Lines that a terminal gets wrapped between words, and indented. A pipe gets each one whole."""

    def __init__(self, *lines: Text) -> None:
        self._lines = lines

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for line in self._lines:
            yield from _wrapped(line, options.max_width) if console.is_terminal else [line]


def _wrapped(line: Text, width: int) -> Iterator[Text]:
    plain = line.plain
    head = _HEAD.match(plain)
    indent = head.end() if head else len(plain) - len(plain.lstrip()) + GAP
    start, end, margin = 0, 0, ""
    for word in _WORD.finditer(plain):
        if end > max(start, indent) and len(margin) + cell_len(plain[start : word.end()]) > width:
            yield Text(margin) + line[start:end]
            start, margin = word.start(), " " * indent
        end = word.end()
    yield Text(margin) + line[start:]
