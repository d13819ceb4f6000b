"""Writes snapshots while a log goes on, and removes the part of the log that they replace (PML 5.5).

Two snapshots are kept, and the log from the older one on; more if the past is to be kept. The state may be that of the
store or of a program.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TypeVar

import structlog

from .._api import Face
from ..disk.beginning import TIME_MAX, beginning_after, log_end, next_begin
from ..disk.datadir import DataDir
from ..disk.retention import NOTHING, Mark, Retention, past_begins, readable, retained
from ..disk.snapshots import KEPT, BadSnapshot, Handle, SnapshotWriter, drop_snapshots
from ..disk.storage import Storage
from .pace import Pace, haste_for_log
from .removals import free_all, free_gently, retire

WAIT_S = 0.05  # until the log on the disk leads to the snapshot
SLOW_S = 10.0  # a step that takes so long is reported
ROOM_S = 1.5  # until the log has noticed that there is room again

T = TypeVar("T")

log = structlog.get_logger()


class SnapshotFiles:
    """The snapshots of one replica, written one at a time in a thread."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, face: Face, data_dir: DataDir, storage: Storage,
        pinned: Callable[[], Collection[int]], retention: Retention = NOTHING,
    ) -> None:
        """`pinned` returns the snapshots that must stay, however old."""
        self._loop = loop
        self._face = face
        self._data_dir = data_dir
        self._storage = storage
        self._pinned = pinned
        self._spared: set[int] | None = None  # those pinned when old snapshots were last removed; None: not yet
        self._retention = retention
        self._since = TIME_MAX  # each moment since then should be there
        self._thread = ThreadPoolExecutor(1, "snapshot")  # one: a discard waits for the write under way
        self._writer: SnapshotWriter | None = None
        self._at_once = False  # its file must go at once
        self._began_at = 0  # where the log ended when it began
        self._pace = Pace()
        self._freeing: asyncio.Task[None] | None = None
        self.size = 0  # of the last snapshot, complete or not

    async def run(self, work: Callable[..., T], *args: object) -> T:
        """Work in the thread."""
        warning = self._loop.call_later(SLOW_S, log.warning, "the disk holds up snapshots, and the log grows meanwhile")
        try:
            return await self._loop.run_in_executor(self._thread, lambda: work(*args))
        finally:
            warning.cancel()

    async def work(self, haste: int, work: Callable[..., T], *args: object) -> T:
        """Work in the thread, then leave the disk to the log for a while: `haste` times less than usual."""
        began = time.monotonic()
        result = await self.run(work, *args)
        await asyncio.sleep(self._pace.rest_s(time.monotonic() - began, self._face.delivered(), haste))
        return result

    def haste(self) -> int:
        """Return the least haste of the snapshot under way, by the growth of the log."""
        assert self._writer is not None
        return haste_for_log(log_end(self._face) - self._began_at, self._writer.size)

    def abandon(self, *, at_once: bool = True) -> None:
        """Give up the snapshot under way, if there is one. Its file goes `at_once`, or in steps."""
        if self._writer is not None:
            self._writer.abandoned = True
            self._at_once |= at_once

    async def settle(self) -> None:
        """Leave retired files to the next start, and wait for the file operation under way."""
        self._stop_freeing()
        await self.run(lambda: None)

    def close(self) -> None:
        """Accept no more work."""
        self._stop_freeing()
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def save(self, handle: Handle, copy: Callable[[SnapshotWriter], Awaitable[None]]) -> None:
        """Write the snapshot with this handle, to which `copy` adds the chunks. If that fails, nothing has changed.

        Raises OSError, BadSnapshot, and the exceptions of `copy`.
        """
        writer = self._writer = SnapshotWriter(self._data_dir.directory, self._data_dir.meta.cell_id, handle)
        self._at_once, self._began_at = False, log_end(self._face)
        try:
            await self.run(writer.begin)
            await copy(writer)
            while not self._leads_to(handle.instance) and not writer.abandoned:
                await asyncio.sleep(WAIT_S)
            while await self.work(self.haste(), writer.read_back):  # the log still grows meanwhile
                pass
            pinned = {*self._pinned()}
            await self.run(writer.finish, pinned | await self._retained(handle), self._retire)
            self._spared = pinned
        except OSError:
            self.abandon()  # so its file goes at once: the log may need the room
            raise
        finally:
            self.size = writer.size
            self._writer = None
            await self.run(writer.discard, None if self._at_once else self._retire)
            self._free()

    def _retire(self, name: str) -> None:
        retire(self._data_dir.directory, name)

    def _stop_freeing(self) -> None:
        if self._freeing is not None:
            self._freeing.cancel()

    def _free(self) -> None:
        self._stop_freeing()  # the task under way may have just found nothing left
        self._freeing = self._loop.create_task(free_gently(self._data_dir.directory, self._face, self.run))

    def _leads_to(self, instance: int) -> bool:
        # A log that was lost is learned again, after a program has got its values.
        return instance <= self._face.delivered() and self._face.keeps(instance)

    async def _retained(self, *newest: Handle) -> set[int]:
        # Returns the snapshots that the past needs, and notes since when; the newest one is about to be complete.
        if not self._retention.time_ms:
            return set()
        face, meta = self._face, self._data_dir.meta
        known = *await self.run(readable, self._data_dir.directory, meta.cell_id), *newest
        end = log_end(self._face)
        marks = [
            Mark(handle.instance, handle.time_ms, end - face.needs_from(handle.instance))
            for handle in known if meta.begins.instance <= handle.instance <= face.delivered()
        ]
        self._since = past_begins(marks, known[-1].time_ms if known else 0, self._retention)
        return retained(marks, self._since, self._retention)

    async def tidy(self) -> None:
        """Remove the files that the newest snapshots replace: once after a start, and whenever a pin has ended.

        Raises OSError.
        """
        pinned = {*self._pinned()}
        if self._spared is not None and self._spared <= pinned:
            return
        self._spared = pinned  # also after an error, which would otherwise come each second: the next snapshot tidies
        await self.run(drop_snapshots, self._data_dir.directory, KEPT, pinned | await self._retained(), self._retire)
        await self.shorten()

    async def make_room(self, is_full: Callable[[], bool]) -> None:
        """Free retired files at once. If the log still `is_full` then, keep only the newest snapshot."""
        with suppress(OSError):
            if await self.run(free_all, self._data_dir.directory):
                await asyncio.sleep(ROOM_S)
        if is_full():
            await self.shorten(1)

    async def shorten(self, keep: int = KEPT) -> None:
        """Let the log begin after the oldest snapshot. Without room for the log, `keep` only the newest one."""
        data_dir, face, meta = self._data_dir, self._face, self._data_dir.meta
        try:
            if keep < KEPT and not await self.run(data_dir.keep_newest):
                return
            since = self._since if keep == KEPT else TIME_MAX
            handle = await self.run(next_begin, data_dir.directory, meta.cell_id, meta.begins, keep, since)
            if handle is not None and handle.instance <= face.delivered():
                begins = beginning_after(face, handle)
                if await self.run(data_dir.cut, begins):
                    face.forget_log(begins.instance, begins.position)
                    await self.run(self._storage.drop_before, begins.position, self._retire if keep == KEPT else None)
        except (OSError, RuntimeError, BadSnapshot) as error:
            log.warning("the log was not shortened", reason=getattr(error, "strerror", None) or str(error))
        self._free()
