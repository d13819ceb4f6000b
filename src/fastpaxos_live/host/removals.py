"""Removes the files that a snapshot replaces, in small steps (PML 7).

A file system frees all blocks of a file at once, and may discard them on the device. Syncs of the log wait for that:
for seconds, if gigabytes go. So a large file first gets a name that nothing reads, and then shrinks from its end.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from ..disk.compaction import log_end
from ..disk.files import OBSOLETE, Directory
from .context import Context
from .exits import reason_of
from .runtime import sleep
from .throttle import Throttle

FASTER = 2  # the files shrink this many times as fast as the log grows, so that they never pile up


def retire(context: Context, name: str) -> None:
    """Remove a file, or mark a large one as obsolete for `free`. Raises OSError."""
    directory = context.data_dir.directory
    if directory.size(name) > context.limits.free_step_bytes:
        with suppress(OSError):  # a new name may need space
            directory.rename(name, name + OBSOLETE)
            name += OBSOLETE
            directory.sync()  # after a crash of the machine, no file may be short under its former name
            return
    directory.unlink(name)


def free_all(directory: Directory) -> bool:
    """Remove all obsolete files at once; return whether there were any. Raises OSError."""
    names = _obsolete(directory)
    for name in names:
        directory.unlink(name)
    return bool(names)


def free(context: Context, size: int) -> bool:
    """Free `size` bytes of obsolete files, or more; return False if none are left. Raises OSError."""
    directory = context.data_dir.directory
    if directory.free() < context.limits.free_at_once_bytes:
        free_all(directory)
    for name in _obsolete(directory):
        size -= directory.size(name)
        if size < 0 and context.runtime.truncate(name, -size):
            return True
        directory.unlink(name)
        if size <= 0:
            return True
    return False


def _obsolete(directory: Directory) -> list[str]:
    return sorted(name for name in directory.names() if name.endswith(OBSOLETE))


async def free_gently(context: Context, run: Callable[..., Awaitable[bool]]) -> None:
    """Free obsolete files until none are left, while the log goes on. `run` works in a thread."""
    throttle, position = Throttle(context.limits), log_end(context.replica)
    try:
        while True:
            began, before, position = context.now(), position, log_end(context.replica)
            if not await run(free, context, max(context.limits.free_step_bytes, FASTER * (position - before))):
                return
            await sleep(throttle.sleep_s(context.now() - began, context.replica.delivered()))
    except OSError as error:
        context.log.warning("old files were not removed", reason=reason_of(error))
