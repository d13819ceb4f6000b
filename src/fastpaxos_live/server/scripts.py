"""What the interpreter of scripts gets from a real process: a clock, and the log."""

import time
from typing import Any

import structlog

log = structlog.get_logger()

LEVELS = ("debug", "debug", "info", "warning")  # by the level of redis.log


def interpreter_options() -> dict[str, Any]:
    """Return `Config.interpreter`."""
    return {"clock": time.thread_time, "log": _write}


def _write(level: int, text: bytes) -> None:
    getattr(log, LEVELS[level])("a script says", text=text.decode(errors="backslashreplace"))
