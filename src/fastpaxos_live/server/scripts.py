"""What the interpreter of scripts gets from a real process: a clock, and the log."""

import logging
import time
from functools import partial
from typing import Any

import structlog

from .logging import RateLimit

log = structlog.get_logger()

LEVELS = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)  # by the level of redis.log


def interpreter_options() -> dict[str, Any]:
    """Return `Config.interpreter`."""
    return {"clock": time.thread_time, "log": partial(_write, RateLimit("suppressed messages of scripts"))}


def _write(few: RateLimit, level: int, text: bytes) -> None:
    # Lines that nobody sees must not use up the limit.
    if logging.getLogger().isEnabledFor(LEVELS[level]) and few.allows():
        log.log(LEVELS[level], "a script says", text=text.decode(errors="backslashreplace"))
