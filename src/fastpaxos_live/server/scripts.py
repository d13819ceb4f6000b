"""What the interpreter of scripts gets from a real process: clocks, and the log."""

import logging
import time
from functools import partial
from typing import Any

import structlog

from .logging import RateLimit

log = structlog.get_logger()

LEVELS = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)  # by the level of redis.log
_TEXT_BYTES_MAX = 1024  # of a line, as in Redis


def interpreter_options() -> dict[str, Any]:
    """Return `Config.interpreter`."""
    write = partial(_write, RateLimit("suppressed messages of scripts"))
    return {"clock": time.thread_time, "wall": time.monotonic, "log": write}


def _write(few: RateLimit, level: int, text: bytes) -> None:
    # Lines that nobody sees must not use up the limit.
    if logging.getLogger().isEnabledFor(LEVELS[level]) and few.allows():
        log.log(LEVELS[level], "a script says", text=text[:_TEXT_BYTES_MAX].decode(errors="backslashreplace"))
