"""Syncs the mark of the log (`disk/log_mark.py`) in the background, so that no write waits for that."""

from collections.abc import Callable
from contextlib import suppress

from ..disk.log_mark import LogMark
from .context import Context


async def keep_mark(context: Context, mark: LogMark, synced_position: Callable[[], int]) -> None:
    """Sync the mark now and then, if the log has been synced further."""
    kept = mark.position
    while not await context.stopping.wait(context.limits.mark_s):
        if mark.syncs_each:  # Linux reports a failed write once for each open file, and the writer must get it
            continue
        if (position := synced_position()) > kept:
            with suppress(OSError):  # an older mark is still true
                await context.run(mark.sync)
            kept = position
