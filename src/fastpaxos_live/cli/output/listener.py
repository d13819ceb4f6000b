"""Prints the feedback of operations. It imports late, since the program must be ready for Ctrl-C at once."""

import sys
import time
from typing import Any, TextIO

from ...ops.feedback import Listener

REDRAW_S = 0.5  # of the state in a terminal
LINE_S = 10.0  # between two lines with the state in a file or a pipe


class Printer(Listener):
    """Sends results to standard output, and all else to standard error."""

    def __init__(self) -> None:
        self._live: Any = None
        self._shown_at = 0.0

    def say(self, line: str) -> None:
        _print(line, sys.stdout)

    def warn(self, line: str) -> None:
        _print(line, sys.stderr)

    def progress(self, size: bool) -> Any:
        from .terminal import progress

        return progress(size=size)

    def state(self, line: str | None) -> None:
        now = time.monotonic()
        if line is None:
            if self._live is not None:
                self._live.stop()
            self._live = None
        elif self._live is None:
            from .terminal import live_line

            self._live, self._shown_at = live_line(), now
        elif now >= self._shown_at + (REDRAW_S if self._live.is_started else LINE_S):
            self._shown_at = now
            if self._live.is_started:
                self._live.update(line, refresh=True)
            else:
                self.warn(line)


def _print(line: str, file: TextIO) -> None:
    from ...text import escape

    print(escape(line), file=file, flush=True)
