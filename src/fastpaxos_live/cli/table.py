"""The status of a cell as a table."""

from typing import Any

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, Group, RenderResult
from rich.table import Table
from rich.text import Text

from ..text import escape

ROLE_STYLES = {"master": "bold green", "candidate": "yellow", "down": "bold red"}
AT_LEFT = ("name", "client", "role", "votes")
EXPENDABLE = ("number", "lease", "epoch", "committed", "votes", "applied")  # a narrow terminal loses them in this order
GAP = 2  # between two columns
PIPED_WIDTH = 200  # for a file or a pipe, which get all columns


def output() -> Console:
    """Return a console for stdout that takes all strings as plain text: `[fd00::1]` would be markup."""
    console = Console(markup=False, emoji=False, highlight=False)
    if not console.is_terminal:
        console.width = PIPED_WIDTH
    return console


class Columns:
    """A table that leaves out whole columns to fit the width of a console, and never a part of a value."""

    def __init__(self, columns: dict[str, list[Text]]) -> None:
        self._columns = columns

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        widths = {
            heading: max(cell_len(str(cell)) for cell in (heading, *cells)) for heading, cells in self._columns.items()
        }
        for heading in EXPENDABLE:
            if sum(widths.values()) + GAP * (len(widths) - 1) > options.max_width:
                del widths[heading]
        table = Table(box=None, padding=(0, GAP // 2), pad_edge=False)
        for heading in widths:
            table.add_column(heading, justify="left" if heading in AT_LEFT else "right", overflow="fold")
        for cells in zip(*(self._columns[heading] for heading in widths), strict=True):
            table.add_row(*cells)
        yield table


def number_text(number: int | None) -> str:
    """Format a sequence number as round.replica.incarnation."""
    if number is None:
        return "-"
    return f"{number >> 24}.{number >> 16 & 0xFF}.{number & 0xFFFF}"


def cell_table(report: dict[str, Any], rates: dict[str, float] | None = None) -> Group:
    """Return the report of `asking.report` as a table; `rates` are operations/s by replica name."""
    tolerated, configured = report["failures_tolerated"], report["failures_configured"]
    title = (
        f"cell {report['cell']}: master {report['master'] or 'none'}, "
        f"tolerates {tolerated} of {configured} failures"
    )
    columns: dict[str, list[Text]] = {}
    for row in report["replicas"]:
        for heading, value in _values(row, rates).items():
            style = ROLE_STYLES.get(row["role"], "") if heading == "role" else ""
            columns.setdefault(heading, []).append(Text(text(value), style))
    problems = [Text(f"! {text(problem)}", "yellow") for problem in report["problems"]]
    return Group(Text(text(title)), Columns(columns), *problems)


def _values(row: dict[str, Any], rates: dict[str, float] | None) -> dict[str, object]:
    values = {
        "name": row["name"],
        "client": row["client"],
        "role": row["role"],
        "number": number_text(row["sequence_number"]),
        "epoch": row["epoch"],
        "committed": row["instance_committed"],
        "applied": row["instance_applied"],
        "lease": f"{row['lease_ms_left']}ms" if row["lease_ms_left"] else None,
    }
    if rates is not None:
        values["op/s"] = f"{rates[row['name']]:,.0f}" if row["name"] in rates else None
    return {**values, "votes": "yes" if row["voting"] else "no"}


def text(value: object) -> str:
    """Return a value for a terminal. It may be anything that the other end of a connection sent."""
    return "-" if value is None else escape(str(value))
