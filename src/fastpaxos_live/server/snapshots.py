"""Takes snapshots of one replica's store while it serves (PML 5.5).

The loop makes one chunk at a time, and a thread writes them. A loop that is busy with clients spends a tenth of its
time on a snapshot, and a disk that is busy with the log far less; both spend more in haste (pace.py). The replicas of a
cell take turns (turns.py).
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

import structlog

from .._api import Replica
from ..disk.datadir import DataDir
from ..disk.snapshots import SYNC_BYTES, BadSnapshot, Handle, SnapshotWriter, read_handle, snapshot_name, snapshots
from ..spec.formats import SNAPSHOT_GIVEN_UP, SNAPSHOT_MORE
from .edge.interface import boot_us, wall_ms
from .pace import HASTE_MAX, haste_for_memory
from .saving import Saving
from .snapshot_files import WAIT_S, SnapshotFiles
from .turns import Turns

CHECK_S = 1.0
PAUSE = 9  # times as long as a step of the loop: then it rests, unless it had nothing else to do
SIZES = 2  # the log grows by this many times the last snapshot before the next one: a large store is written seldom
PATIENCE = 2  # a snapshot waits for its turn until this many times the usual log or time has passed
STOP_S = 3.0  # how long the file operation under way may take at a stop
RETRY_S = 300.0  # by time: the next attempt after one that failed
SAME_S = 10.0  # how long another replica may take to confirm the state

T = TypeVar("T")

log = structlog.get_logger()


def _age_s(data_dir: DataDir, instance: int) -> float:
    # Returns how long ago the snapshot with this instance was taken, 0 if that is unknown.
    try:
        taken_ms = read_handle(data_dir.directory, data_dir.meta.cell_id, instance).time_ms
    except (OSError, BadSnapshot):
        return 0
    return max(0, wall_ms() - taken_ms) / 1000


class GivenUp(Exception):
    """No snapshot can be taken now."""


class Snapshots:
    """Takes a snapshot whenever the log has grown by `every` bytes (0: never), or a client asks for one.

    It also does if something has changed, and the last snapshot began `period_s` ago (0: never). Unless a client asks,
    it waits while another replica writes one, but only until twice as much log or time has passed.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: Replica, data_dir: DataDir, files: SnapshotFiles, every: int,
        turns: Turns, saving: Saving, period_s: int = 0,
    ) -> None:
        self._loop = loop
        self._replica = replica
        self._files = files
        self._every = every
        self._turns = turns
        self._saving = saving
        self._woken = asyncio.Event()
        saving.notify = self._on_command
        newest = saving.instance = max(snapshots(data_dir.directory), default=0)
        size = data_dir.directory.size(snapshot_name(newest)) if newest else 0
        self._since = replica.needs_from(newest)  # the log from here on counts towards the next snapshot, ...
        self._growth = max(every, SIZES * size)  # ... which is due after this number of bytes
        self._period_s = period_s
        age_s = _age_s(data_dir, newest) if newest and period_s else 0
        self._late_at = loop.time() + max(period_s - age_s, 0)  # then the next one is due
        self._waits_for = 0  # the replica whose turn it is while a snapshot is due here; 0: there is no such replica
        self._haste = 1  # the loop and the disk rest less after each snapshot that was given up
        self._held_s = self._longest_s = 0.0  # processor time of the loop for the last step, and for the longest one
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = self._loop.create_task(self._run())
        self._woken.set()  # or a replica that never runs for a second would take none

    async def stop(self) -> None:
        """Stop, and discard the snapshot under way. The disk may hang: then the next start removes it."""
        if self._task is not None:
            self._files.abandon()
            self._task.cancel()
            await asyncio.wait([self._task], timeout=STOP_S)
        self._files.close()

    def make_room(self) -> None:
        """Give up the snapshot under way, since the log lacks room. Soon only the newest one is kept."""
        self._files.abandon()

    def _on_command(self) -> None:
        if self._saving.cancelled:
            self._files.abandon(at_once=False)
        self._woken.set()

    def _position(self) -> int:
        # Returns where the log ends.
        return self._replica.status()["log_position"]

    def _is_full(self) -> bool:
        return self._replica.status()["disk_full"]

    def _is_due(self, times: int = 1) -> bool:
        # Whether a client has asked, or the usual log or time has passed that many times.
        if self._saving.asked or self._every > 0 and self._position() >= self._since + times * self._growth:
            return True
        is_late = self._period_s > 0 and self._loop.time() >= self._late_at + (times - 1) * self._period_s
        return is_late and self._replica.counts()["changes"] > self._saving.covers

    def _may_begin(self) -> bool:
        is_due, waited_for = self._is_due(), self._waits_for
        self._waits_for = self._turns.holder() if is_due and not self._is_due(PATIENCE) else 0
        if self._waits_for not in (0, waited_for):
            log.info("a snapshot waits for that of another replica", peer=self._waits_for)
        return is_due and not self._waits_for

    async def _run(self) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_S):
                    await self._woken.wait()
            self._woken.clear()
            try:
                if self._is_full():
                    await self._files.make_room(self._is_full)
                else:
                    await self._files.tidy()
                if self._may_begin():
                    await self._try()
            except Exception:  # a bug here: the replica goes on, and the next attempt may succeed
                log.exception("snapshots failed")
                if self._saving.began is not None:
                    self._saving.end(0)

    async def _try(self) -> None:
        began, self._late_at = time.monotonic(), self._loop.time() + self._period_s
        self._saving.begin(self._replica.counts()["changes"])
        since = self._position()  # the snapshot replaces nothing that is logged while it is written
        try:
            with self._turns.held():
                instance = await self._take()
        except (OSError, MemoryError, RuntimeError, BadSnapshot, GivenUp) as error:
            if self._saving.cancelled:
                log.info("no snapshot was taken", reason="a client has cancelled it")
            else:
                self._haste = min(HASTE_MAX, 3 * self._haste)
                log.warning("no snapshot was taken", reason=getattr(error, "strerror", None) or str(error))
            self._late_at = min(self._late_at, self._loop.time() + RETRY_S)
            since = self._position()
            self._saving.end(0)
        else:
            self._haste = max(1, self._haste // 3)  # writes are probably as frequent as before
            self._saving.end(instance)
            log.info(
                "snapshot taken", instance=instance, size=self._files.size, seconds=round(time.monotonic() - began, 3),
                longest_step_ms=round(self._longest_s * 1000, 3))
            await self._files.shorten()
        self._since, self._growth = since, max(self._every, SIZES * self._files.size)

    async def _take(self) -> int:
        # Returns the snapshot's instance. Raises OSError, BadSnapshot or GivenUp.
        if self._is_full():
            raise GivenUp("the log needs the room")
        self._longest_s = 0.0
        begun = self._step(self._replica.begin_snapshot)
        if begun is None:
            raise GivenUp("the last one is not over yet")
        handle, began_us = Handle._make((*begun, self._replica.members())), boot_us()

        async def copy(writer: SnapshotWriter) -> None:
            await self._copy(writer)
            await self._confirm(began_us)

        try:
            await self._files.save(handle, copy)
        finally:
            self._step(self._replica.end_snapshot)
        return handle.instance

    def _step(self, work: Callable[[], T]) -> T:
        # Does a part of the snapshot that holds the loop, and notes for how long.
        began = time.thread_time()
        try:
            return work()
        finally:
            self._held_s = time.thread_time() - began
            self._longest_s = max(self._longest_s, self._held_s)

    async def _copy(self, writer: SnapshotWriter) -> None:
        chunks: list[tuple[int, int, int, bytes]] = []  # for one sync: waking the thread costs as much as a chunk

        def write() -> None:
            for chunk in chunks:
                writer.add(*chunk)

        state, served = SNAPSHOT_MORE, 0
        while state == SNAPSHOT_MORE:
            status = self._replica.status()
            haste = max(self._haste, self._files.haste(), haste_for_memory(status["snapshot_kept_percent"]))
            served_before, served = served, status["operations"] + status["reads"]
            state, section, database, count, payload = self._step(self._replica.step_snapshot)
            if state == SNAPSHOT_GIVEN_UP:
                raise GivenUp("too much has changed meanwhile")
            rested_at = time.monotonic() + (PAUSE / haste * self._held_s if served != served_before else 0)
            if payload:
                chunks.append((section, database, count, payload))
            if state != SNAPSHOT_MORE or sum(len(chunk[-1]) for chunk in chunks) >= SYNC_BYTES:
                await self._files.work(haste, write)
                chunks.clear()
            await asyncio.sleep(max(0, rested_at - time.monotonic()))

    async def _confirm(self, since_us: int) -> None:
        # Waits until another replica has had the same state since the snapshot began. So a wrong state gets neither to
        # a later process nor, in a snapshot, to other replicas: the right one could then be outvoted.
        end = self._loop.time() + SAME_S
        # A sole member, as after a recovery, has no other replica to wait for.
        while self._replica.status()["quorum"] > 1 and self._replica.checks()["same_us"] <= since_us:
            if self._saving.cancelled:
                raise GivenUp("it was cancelled")
            if self._loop.time() >= end:
                raise GivenUp("no other replica has shown the same state")
            await asyncio.sleep(WAIT_S)
