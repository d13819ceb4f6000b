"""Repeats an attempt while a cell elects a master, or ends another change."""

import time
from collections.abc import Callable

import redis

from .. import feedback
from ..errors import CommandFailed

PATIENCE_S = 30.0
POLL_S = 0.2
PROGRESS_S = 2.0  # between two lines about what is waited for


class NotYet(CommandFailed):
    """A later attempt may succeed."""


def retried[T](attempt: Callable[[], T], between: Callable[[Exception], object], patience_s: float = PATIENCE_S) -> T:
    """Return the result of the first attempt that neither raises NotYet nor loses its connection.

    `between` gets each failure, and prepares the next attempt. The patience counts from the first failure, since a
    time-out alone may take that long. After it, the last failure is raised.
    """
    until = None
    while True:
        try:
            return attempt()
        except (NotYet, redis.ConnectionError, redis.TimeoutError) as failure:
            until = until or time.monotonic() + patience_s
            if time.monotonic() >= until:
                raise
            between(failure)


class Waiting:
    """The pauses of an operation that polls. It says what a long wait is for."""

    def __init__(self) -> None:
        self._said, self._said_at = "", time.monotonic()

    def pause(self, reason: str) -> None:
        if reason != self._said and time.monotonic() >= self._said_at + PROGRESS_S:
            self._said, self._said_at = reason, time.monotonic()
            feedback.warn(f"waiting: {reason}")
        time.sleep(POLL_S)
