"""Tells the operator how far a copy is: in a terminal in one line, and otherwise with a line now and then."""

import sys
import time

from rich.console import Console
from rich.live import Live
from rich.text import Text

from ...text import escape

RATE_S = 1.0  # over which writes are counted
LINE_S = 10.0


class Progress:
    """The output of one copy."""

    def __init__(self) -> None:
        console = Console(stderr=True)
        self._live = Live(console=console, transient=True, auto_refresh=False, redirect_stdout=sys.stdout.isatty())
        self._is_live = console.is_terminal
        self._shown_at = self._counted_at = time.monotonic()
        self._writes = 0  # since `_counted_at`
        self.task = "following"
        if self._is_live:
            self._live.start()

    def close(self) -> None:
        """Remove the line."""
        self._live.stop()

    def say(self, text: str) -> None:
        """Print a result."""
        print(escape(text), flush=True)

    def warn(self, text: str) -> None:
        """Print a trouble that does not end the copy."""
        print(escape(text), file=sys.stderr, flush=True)

    def show(self, text: str) -> None:
        """Show the present state, unless the last one is recent."""
        now = time.monotonic()
        if now < self._shown_at + (RATE_S / 2 if self._is_live else LINE_S):
            return
        self._shown_at = now
        if self._is_live:
            self._live.update(Text(text), refresh=True)
        else:
            self.warn(text)

    def follow(self, writes: int, waiting_bytes: int) -> None:
        """Count some writes, and show the rate and the lag."""
        self._writes += writes
        if (elapsed := time.monotonic() - self._counted_at) >= RATE_S:
            self.show(f"{self.task}: {self._writes / elapsed:.0f} writes/s, {waiting_bytes} bytes behind")
            self._writes, self._counted_at = 0, self._counted_at + elapsed
