"""Watches a replica that has lost its data while it learns everything from the others."""

import asyncio
from pathlib import Path

import structlog

from .._api import Face
from ..disk.datadir import DataDir
from .files import copying_file_system

CHECK_S = 0.5
PROGRESS_S = 10.0  # between two lines about the progress

log = structlog.get_logger()


def tell_if_lost(data_dir: DataDir) -> None:
    """Log it if the replica begins anew."""
    if data_dir.lost:
        log.warning(
            "this replica begins anew, and counts when it has learned everything from the others; "
            "a new cell begins when all are started as new ones", reason=data_dir.lost)


def warn_of_copy_on_write(directory: str) -> None:
    """Log it if the room that the log's files have reserved is not safe from other programs."""
    if system := copying_file_system(Path(directory)):
        log.warning(
            "this file system copies on write: if it fills up, the replica ends instead of refusing writes",
            file_system=system, directory=directory)


class Rebuild:
    """Logs the progress of one replica, and notes in its directory when it counts again."""

    def __init__(self, loop: asyncio.AbstractEventLoop, face: Face, data_dir: DataDir) -> None:
        self._loop = loop
        self._face = face
        self._data_dir = data_dir
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        warn_of_copy_on_write(self._data_dir.directory.path)
        if not self._data_dir.meta.incarnation:
            self._task = self._loop.create_task(self._watch())

    async def stop(self) -> None:
        """Stop, after the change of meta.json if that has begun."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _watch(self) -> None:
        told = self._loop.time()
        while not self._face.is_back():
            await asyncio.sleep(CHECK_S)
            if self._loop.time() - told >= PROGRESS_S:
                told = self._loop.time()
                log.info("learning from the others", instance=self._face.highest())
        change = self._loop.run_in_executor(None, self._data_dir.count)
        try:
            await asyncio.shield(change)
        except asyncio.CancelledError:
            await asyncio.wait([change])  # the directory is about to be closed
            raise
        except OSError as error:
            log.warning("meta.json can't be written", reason=error.strerror)
        else:
            log.info("this replica counts again")
