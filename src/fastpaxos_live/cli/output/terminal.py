"""Output for people: consoles and progress bars."""

import sys

from rich.console import Console
from rich.live import Live
from rich.progress import (
    BarColumn,
    DownloadColumn,
    Progress,
    TaskProgressColumn,
    TextColumn,
    TimeRemainingColumn,
    TransferSpeedColumn,
)

PIPED_WIDTH = 200  # for a file or a pipe, which get all columns


def progress(*, size: bool = False) -> Progress:
    """Return a progress bar that disappears at the end; `size`: it counts bytes."""
    console = Console(stderr=True)
    name = TextColumn("{task.description}", markup=False)
    figures = (DownloadColumn(), TransferSpeedColumn()) if size else (TaskProgressColumn(), TimeRemainingColumn())
    return Progress(name, BarColumn(), *figures, console=console, transient=True, disable=not console.is_terminal)


def live_line() -> Live:
    """Return a line of plain text that disappears at the end. It is started only in a terminal."""
    console = Console(stderr=True, markup=False, emoji=False, highlight=False)
    live = Live(console=console, transient=True, auto_refresh=False, redirect_stdout=sys.stdout.isatty())
    if console.is_terminal:
        live.start()
    return live


def output() -> Console:
    """Return a console for stdout that takes all strings as plain text: `[fd00::1]` would be markup."""
    console = Console(markup=False, emoji=False, highlight=False)
    if not console.is_terminal:
        console.width = PIPED_WIDTH
    return console
