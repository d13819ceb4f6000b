"""The style that `up`, `status`, `doctor` and `profile` share. The words and units are those of the replica's page."""

import re
from collections.abc import Iterator

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderResult
from rich.table import Table
from rich.text import Text

from ...host.tolerance import NOTE, PROBLEM, WARNING
from ...ops.health.verdict import DEGRADED, HEALTHY, UNAVAILABLE
from ...text import escape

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
