"""Signals that would end a replica by default, although their senders want something else.

Service managers and logrotate send them to have a configuration read again or a log reopened, and so does a terminal
that closes.
"""

import asyncio
import signal
from contextlib import suppress

import structlog

log = structlog.get_logger()

IGNORED = (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)


def survive_signals() -> None:
    """Log these signals, and otherwise ignore them."""
    for number in IGNORED:
        signal.signal(number, _on_signal)
        signal.siginterrupt(number, False)  # system calls resume: the log writer takes any error of a sync as fatal


def _on_signal(number: int, frame: object) -> None:
    # A handler may interrupt a write to the log, so the line waits for the loop.
    with suppress(RuntimeError):  # no loop runs
        asyncio.get_running_loop().call_soon_threadsafe(_report, signal.Signals(number).name)


def _report(name: str) -> None:
    log.info("signal ignored: the configuration is read only at startup", signal=name)
