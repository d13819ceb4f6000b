"""How an operation tells its caller what it is doing. By default lines go to `logging`, and progress nowhere."""

import logging
from contextlib import AbstractContextManager, nullcontext
from typing import Any

log = logging.getLogger(__package__)


class Bar:
    """The progress of some tasks, with the methods of rich's `Progress`. Descriptions are plain text."""

    def add_task(self, description: str, *, total: float | None) -> Any:
        """Begin a task, and return its id."""

    def update(
        self, task: Any, *, total: float | None = None, completed: float | None = None, description: str | None = None
    ) -> None:
        """Change what is known of a task."""

    def advance(self, task: Any, amount: float) -> None:
        """Add to what a task has completed."""


class Listener:
    """Gets the feedback of all operations in this process. A line may contain anything that a server has sent."""

    def say(self, line: str) -> None:
        """Take a result."""
        log.info("%s", line)

    def warn(self, line: str) -> None:
        """Take a remark beside the results, such as the reason for a wait."""
        log.warning("%s", line)

    def progress(self, size: bool) -> AbstractContextManager[Bar]:
        """Return a bar for work that ends; `size`: it counts bytes."""
        return nullcontext(Bar())

    def state(self, line: str | None) -> None:
        """Take the present state of work without a known end; None when it is over."""


_listener = Listener()


def listen(listener: Listener) -> None:
    """Send all further feedback there."""
    global _listener
    _listener = listener


def say(line: str) -> None:
    _listener.say(line)


def warn(line: str) -> None:
    _listener.warn(line)


def progress(*, size: bool = False) -> AbstractContextManager[Bar]:
    return _listener.progress(size)


def state(line: str | None) -> None:
    _listener.state(line)
