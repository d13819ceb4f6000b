"""The logger of the code that a replica shares with an embedded log, whose program has its own way to log."""

from contextvars import ContextVar
from typing import Any

import structlog

_OF_PROCESS = structlog.get_logger()

own_logger: ContextVar[Any] = ContextVar("own_logger")
"""Takes the place of the process's logger, in one event loop."""


def current_logger() -> Any:
    """Return the logger of this context. Other threads lack the context, and need the result."""
    return own_logger.get(_OF_PROCESS)


class _Current:
    def __getattr__(self, method: str) -> Any:
        return getattr(current_logger(), method)


log: Any = _Current()
