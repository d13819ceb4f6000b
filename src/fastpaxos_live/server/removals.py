"""Removes the files that a snapshot replaces, in small steps (PML 7).

A file system frees all blocks of a file at once, and may discard them on the device. Syncs of the log wait for that:
for seconds, if gigabytes go. So a large file first gets a name that nothing reads, and then shrinks from its end.
"""

import asyncio
import fcntl
import os
import signal
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

import structlog

from .._api import Face
from ..disk.beginning import log_end
from ..disk.files import OBSOLETE, Directory
from .pace import Pace

STEP_BYTES = 1 << 20  # freed by a step, at least
FASTER = 2  # the files shrink that many times as fast as the log grows, so that they never pile up
ROOM_BYTES = 1 << 30  # with less room on the disk, files go at once

log = structlog.get_logger()


def retire(directory: Directory, name: str) -> None:
    """Remove a file, or leave a large one to `free`. Raises OSError."""
    if directory.size(name) > STEP_BYTES:
        with suppress(OSError):  # a new name may need room
            directory.rename(name, name + OBSOLETE)
            name += OBSOLETE
            directory.sync()  # after a crash of the machine, no file may be short under its former name
            return
    directory.unlink(name)


def free_all(directory: Directory) -> bool:
    """Remove all retired files at once; return whether there were any. Raises OSError."""
    names = _retired(directory)
    for name in names:
        directory.unlink(name)
    return bool(names)


def free(directory: Directory, size: int) -> bool:
    """Free `size` bytes of retired files, or more; return False if none are left. Raises OSError."""
    if directory.free() < ROOM_BYTES:
        free_all(directory)
    for name in _retired(directory):
        size -= directory.size(name)
        if size < 0 and _truncate(f"{directory.path}/{name}", -size):
            return True
        directory.unlink(name)
        if size <= 0:
            return True
    return False


def _retired(directory: Directory) -> list[str]:
    return sorted(name for name in directory.names() if name.endswith(OBSOLETE))


def _truncate(path: str, size: int) -> bool:
    # Returns False, and changes nothing, unless the content is certainly of no use any more. A backup may still read
    # the file, and an operator may have given it another name.
    try:
        file = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # if it is opened meanwhile: SIGIO would end the process
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)  # fails if it is open elsewhere
            if os.fstat(file).st_nlink > 1:
                return False
            os.ftruncate(file, size)
        finally:
            os.close(file)
    except OSError:
        return False
    return True


async def free_gently(directory: Directory, face: Face, run: Callable[..., Awaitable[bool]]) -> None:
    """Free retired files until none are left, while the log of `face` goes on. `run` works in a thread."""
    pace, position = Pace(), log_end(face)
    try:
        while True:
            began, before, position = time.monotonic(), position, log_end(face)
            if not await run(free, directory, max(STEP_BYTES, FASTER * (position - before))):
                return
            await asyncio.sleep(pace.rest_s(time.monotonic() - began, face.delivered()))
    except (OSError, RuntimeError) as error:
        log.warning("old files were not removed", reason=getattr(error, "strerror", None) or str(error))
