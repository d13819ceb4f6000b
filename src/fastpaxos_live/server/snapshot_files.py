"""Writes snapshots while a log goes on, and removes the part of the log that they replace (PML 5.5).

Two snapshots are kept, and the log from the older one on; more if the past is to be kept. The state may be that of the
store or of a program.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from errno import ENOSPC
from typing import TypeVar

import structlog

from .._api import Face
from ..disk.beginning import TIME_MAX, beginning_after, log_end, next_begin
from ..disk.datadir import DataDir
from ..disk.names import ASIDE
from ..disk.retention import NOTHING, Mark, Retention, past_begins, readable, retained
from ..disk.snapshots import (
    KEPT,
    SYNC_BYTES,
    BadSnapshot,
    Handle,
    SnapshotWriter,
    drop_snapshots,
    snapshot_name,
    snapshots,
)
from ..disk.storage import Storage
from .pace import URGENT, Pace, hold_s, log_pressure
from .removals import free_all, free_gently, retire

WAIT_S = 0.05  # until the log on the disk leads to the snapshot
LOG_S = 5.0  # the longest such wait while the log lacks room
SLOW_S = 10.0  # a step that takes so long is reported
ROOM_S = 1.5  # until the log has noticed that there is room again
URGENT_SYNC_BYTES = 4 << 20  # in place of SYNC_BYTES: the log may write as much with each of its syncs
OUTDATED = 4  # files that take this many times the size of the data, ...
OUTDATED_BYTES = 32 << 20  # ... and this much more, mostly have data that is gone

T = TypeVar("T")

log = structlog.get_logger()


def is_outdated(size: int, data_bytes: int) -> bool:
    """Return whether files of that size are far larger than a snapshot of the present data."""
    return size > OUTDATED * data_bytes + OUTDATED_BYTES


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
        self._has_told_aside = False
        self._began_at = 0  # where the log ended when it began
        self._pace = Pace()
        self._turn_at = 0.0  # when the loop was last free for others
        self.urged = 0.0  # the pressure on the snapshot under way, as far as its taker knows it
        self.is_full = False  # the log lacks room; the taker says that, too
        self._freeing: asyncio.Task[None] | None = None
        self.size = 0  # of the last snapshot, complete or not

    async def run(self, work: Callable[..., T], *args: object) -> T:
        """Work in the thread."""
        return await self._result(self._thread.submit(work, *args))

    async def _result(self, future: "Future[T]") -> T:
        warning = self._loop.call_later(SLOW_S, log.warning, "the disk holds up snapshots, and the log grows meanwhile")
        try:
            return await asyncio.wrap_future(future, loop=self._loop)
        finally:
            warning.cancel()

    async def work(self, work: Callable[..., T], *args: object) -> T:
        """Do a step of the snapshot under way in the thread, at the pace that its pressure allows."""
        assert self._writer is not None
        self._writer.sync_bytes = self.step_bytes()
        began, future = time.monotonic(), self._thread.submit(work, *args)
        while self._hold_s() and time.monotonic() < began + SLOW_S and wait([future], self._hold_left_s()).not_done:
            await self.rest(0)
        result = future.result() if future.done() else await self._result(future)
        await self.rest(self._pace.rest_s(time.monotonic() - began, self._face.delivered(), self.pressure()))
        return result

    async def rest(self, seconds: float) -> None:
        """Leave the loop to others for that long, or for one turn, unless the snapshot under way may still hold it."""
        if not self._hold_left_s():
            await asyncio.sleep(seconds)
            self._turn_at = time.monotonic()

    def _hold_s(self) -> float:
        return hold_s(self.pressure(), self._data_dir.meta.lease_us / 1e6)

    def _hold_left_s(self) -> float:
        return max(0.0, self._turn_at + self._hold_s() - time.monotonic())

    def pressure(self) -> float:
        """Return the pressure on the snapshot under way (pace.py)."""
        return max(self.urged, URGENT * self.is_full, log_pressure(self.grown(), self.written()))

    def step_bytes(self) -> int:
        """Return how many bytes a step should write and sync."""
        return SYNC_BYTES if self.pressure() < URGENT else URGENT_SYNC_BYTES

    def written(self) -> int:
        """Return the bytes of the snapshot under way; 0: there is no such snapshot."""
        return 0 if self._writer is None else self._writer.size

    def grown(self) -> int:
        """Return by how many bytes the log has grown during it."""
        return 0 if self._writer is None else max(0, log_end(self._face) - self._began_at)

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
            await self._wait_for_log(writer)
            while await self.work(writer.read_back):  # the log still grows meanwhile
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

    async def _wait_for_log(self, writer: SnapshotWriter) -> None:
        # If the last values wait for room, that may be the very room of this snapshot.
        end = time.monotonic() + LOG_S
        while not self._leads_to(writer.instance) and not writer.abandoned:
            if self.is_full and time.monotonic() >= end:
                raise OSError(ENOSPC, "the log lacks room for its last values")
            await asyncio.sleep(WAIT_S)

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
            if self._data_dir.aside and not self._has_told_aside:
                self._has_told_aside = True
                log.warning(
                    "the disk is short of room, and has files that were set aside: if the cell is healthy and no "
                    "snapshot fits, move them away", files=f"{self._data_dir.directory.path}/{ASIDE}*")

    async def drop_outdated(self) -> None:
        """Keep only the newest snapshot, which was just read back, if the files before it are outdated. Raises OSError.

        A second snapshot of the same instance has the same name, so it can't replace them in the usual way.
        """
        directory = self._data_dir.directory
        sizes = await self.run(lambda: {at: directory.size(snapshot_name(at)) for at in snapshots(directory)})
        log_bytes = self._face.needs_from(max(sizes)) - self._data_dir.meta.begins.position
        newest = sizes.pop(max(sizes))
        if not self._retention.time_ms and is_outdated(log_bytes + sum(sizes.values()), newest):
            await self.run(drop_snapshots, directory, 1, {*self._pinned()}, self._retire)
            await self.shorten(1, is_checked=True)

    async def shorten(self, keep: int = KEPT, *, is_checked: bool = False) -> None:
        """Let the log begin after the oldest snapshot. Without room for the log, `keep` only the newest sound one.

        Then all others go first, whatever needs them, and nothing goes in steps. `is_checked`: there is room, the only
        snapshot was just read back, and the others are gone.
        """
        data_dir, face, meta = self._data_dir, self._face, self._data_dir.meta
        at_once = keep < KEPT and not is_checked
        try:
            if at_once and not await self.run(data_dir.keep_newest):
                return
            since = self._since if keep == KEPT else TIME_MAX
            handle = await self.run(next_begin, data_dir.directory, meta.cell_id, meta.begins, keep, since)
            if handle is not None and handle.instance <= face.delivered():
                begins = beginning_after(face, handle)
                if await self.run(data_dir.cut, begins):
                    face.forget_log(begins.instance, begins.position)
                    await self.run(self._storage.drop_before, begins.position, None if at_once else self._retire)
        except (OSError, RuntimeError, BadSnapshot) as error:
            log.warning("the log was not shortened", reason=getattr(error, "strerror", None) or str(error))
        self._free()
