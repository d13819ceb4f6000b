"""Output for people: consoles, progress bars, sequence numbers."""

from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TransferSpeedColumn

PIPED_WIDTH = 200  # for a file or a pipe, which get all columns


def progress(*, size: bool = False) -> Progress:
    """Return a progress bar that disappears at the end; `size`: it counts bytes."""
    console = Console(stderr=True)
    columns = ("{task.description}", BarColumn(), DownloadColumn(), TransferSpeedColumn()) if size else ()
    return Progress(*columns, console=console, transient=True, disable=not console.is_terminal)


def output() -> Console:
    """Return a console for stdout that takes all strings as plain text: `[fd00::1]` would be markup."""
    console = Console(markup=False, emoji=False, highlight=False)
    if not console.is_terminal:
        console.width = PIPED_WIDTH
    return console


def number_text(number: int | None) -> str:
    """Format a sequence number as round.replica.incarnation."""
    if number is None:
        return "-"
    return f"{number >> 24}.{number >> 16 & 0xFF}.{number & 0xFFFF}"
