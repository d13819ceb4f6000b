"""Takes snapshots of one replica's store while it serves (PML 5.5).

The loop makes one chunk at a time, and a thread writes them. Both leave most of their time to clients, until the
pressure on the snapshot grows (pace.py). The replicas of a cell take turns (turns.py).
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import TypeVar

import structlog

from .._api import Replica, Status
from ..disk.datadir import DataDir
from ..disk.snapshots import KEPT, BadSnapshot, Handle, SnapshotWriter, read_handle, snapshot_name, snapshots
from ..spec.formats import SNAPSHOT_GIVEN_UP, SNAPSHOT_MORE
from ..text import escape
from .edge.interface import boot_us, wall_ms
from .headroom import Headroom
from .pace import EASY, FULL, LOOP_PAUSE, URGENT, ease, log_pressure
from .saving import CANCELLED, Saving
from .snapshot_files import WAIT_S, SnapshotFiles, is_outdated
from .turns import Turns

CHECK_S = 1.0
SIZES = 2  # the log grows by this many times the last snapshot before the next one: a large store is written seldom
WORK_SHARE = 32  # bytes of `apply_work` that count as one of the log: a start has to do that work again
ATTEMPTS = (EASY, URGENT, FULL)  # the least pressure of each. Only the last one may exceed the budget for memory
PATIENCE = 2  # a snapshot waits for its turn until this many times the usual log or time has passed
STOP_S = 3.0  # how long the file operation under way may take at a stop
RETRY_S = 300.0  # after a failure, until one is due again for any reason except for more log, ...
ROOM_RETRY_S = 5.0  # ... or because the log needs it, if it fits on the disk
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


class _Overloaded(Exception):
    """An attempt needed too much memory for entries that have changed."""


def _cost(position: int, work: int) -> int:
    # Returns what a replay costs up to there, in bytes of log.
    return position + work // WORK_SHARE


class Snapshots:
    """Takes a snapshot when a client asks for one, and when one is due.

    * The log has grown by `every` bytes, or caused as much work; or the data has shrunk a lot. 0: neither counts.
    * Something has changed, and the last snapshot began `period_s` ago (0: never).
    * The log is about to fill the disk.

    One that can wait does so while another replica writes one, but only until twice as much log or time has passed.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: Replica, data_dir: DataDir, files: SnapshotFiles, every: int,
        turns: Turns, saving: Saving, headroom: Headroom, period_s: int = 0,
    ) -> None:
        self._loop = loop
        self._replica = replica
        self._files = files
        self._every = every
        self._turns = turns
        self._saving = saving
        self._headroom = headroom
        self._woken = asyncio.Event()
        saving.notify = self._on_command
        known = snapshots(data_dir.directory)[:KEPT]
        newest = saving.instance = max(known, default=0)
        self._sizes = deque([data_dir.directory.size(snapshot_name(at)) for at in known] or [0], KEPT)  # newest first
        self._since = replica.needs_from(newest)  # the cost from here on counts towards the next snapshot
        self._period_s = period_s
        age_s = _age_s(data_dir, newest) if newest and period_s else 0
        self._late_at = loop.time() + max(period_s - age_s, 0)  # then the next one is due
        self._failed_at = -inf  # when the last one failed, unless one has succeeded since
        self._waits_for = 0  # the replica whose turn it is while a snapshot is due here; 0: there is no such replica
        self._attempt = 0  # index into ATTEMPTS
        self._began_cost = 0  # when the attempt under way began
        self._is_overloaded = False  # it is given up
        self._was_full = False  # the log has lacked room during it
        self._held_s = self._longest_s = 0.0  # processor time of the loop for the last step, and for the longest one
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._headroom.start()
        self._task = self._loop.create_task(self._run())
        self._woken.set()  # or a replica that never runs for a second would take none

    async def stop(self) -> None:
        """Stop, and discard the snapshot under way. The disk may hang: then the next start removes it."""
        self._headroom.stop()
        if self._task is not None:
            self._files.abandon()
            self._task.cancel()
            await asyncio.wait([self._task], timeout=STOP_S)
        self._files.close()

    def make_room(self) -> None:
        """Note that the log lacks room. Soon only the newest snapshot is kept, and a newer one is taken."""
        self._woken.set()

    def _on_command(self) -> None:
        if self._saving.cancelled:
            self._files.abandon(at_once=False)
        self._woken.set()

    def _cost(self) -> int:
        status = self._replica.status()
        return _cost(status["log_position"], status["apply_work"])

    def _is_full(self) -> bool:
        return self._replica.status()["disk_full"]

    def _lacks_room(self) -> bool:
        return self._is_full() or self._headroom.is_short()

    def _needs_room(self) -> bool:
        # Whether the log needs a snapshot soon. One that may not fit would stop the log, so it waits for that.
        fits = self._headroom.room >= 0
        return (
            (fits or self._is_full()) and self._loop.time() >= self._failed_at + (ROOM_RETRY_S if fits else RETRY_S)
            and self._headroom.is_half_used(self._replica.needs_from(self._saving.instance)))

    def _has_shrunk(self) -> bool:
        return (
            self._every > 0 and self._replica.delivered() > self._saving.instance
            and self._loop.time() >= self._failed_at + RETRY_S
            and is_outdated(max(self._sizes), self._headroom.snapshot_bytes()))

    def _is_due(self, times: int = 1) -> bool:
        # Whether one can't wait, or the usual log or time has passed that many times.
        if self._saving.asked or self._needs_room() or (times == 1 and self._has_shrunk()):
            return True
        if self._every > 0 and self._cost() >= self._since + times * max(self._every, SIZES * self._sizes[0]):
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
                if self._lacks_room():
                    await self._files.make_room(self._lacks_room)
                    await self._headroom.measure()
                else:
                    await self._files.tidy()
                if self._may_begin():
                    await self._try()
            except Exception as error:  # a bug here: the replica goes on, and the next attempt may succeed
                log.exception("snapshots failed")
                if self._saving.began is not None:
                    self._saving.end(0, escape(repr(error)))

    async def _try(self) -> None:
        began, self._late_at = time.monotonic(), self._loop.time() + self._period_s
        self._saving.begin(self._replica.counts()["changes"])
        try:
            with self._turns.held():
                instance = await self._insist()
        except (OSError, MemoryError, RuntimeError, BadSnapshot, GivenUp) as error:
            self._note_failure(getattr(error, "strerror", None) or str(error) or type(error).__name__)
            return
        is_repeated = instance == self._saving.instance
        if not is_repeated:
            self._sizes.appendleft(self._files.size)
        self._since, self._failed_at = self._began_cost, -inf  # it replaces nothing that was logged meanwhile
        self._saving.end(instance)
        log.info(
            "snapshot taken", instance=instance, size=self._files.size, seconds=round(time.monotonic() - began, 3),
            longest_step_ms=round(self._longest_s * 1000, 3))
        await self._files.shorten()
        if is_repeated:
            await self._files.drop_outdated()
        await self._headroom.measure()
        if self._lacks_room():
            self._woken.set()

    def _note_failure(self, reason: str) -> None:
        reason = CANCELLED if self._saving.cancelled else escape(reason)
        (log.info if self._saving.cancelled else log.warning)("no snapshot was taken", reason=reason)
        self._since, self._failed_at = self._cost(), self._loop.time()
        self._late_at = min(self._late_at, self._failed_at + RETRY_S)
        self._saving.end(0, reason)

    async def _insist(self) -> int:
        # Makes attempts under growing pressure, and returns the snapshot's instance.
        if not self._replica.delivered():
            raise GivenUp("the log has no value yet")
        while True:
            try:
                instance = await self._take()
            except _Overloaded:
                self._attempt += 1
                log.warning("a snapshot begins again, and slows clients more: too much has changed meanwhile")
            else:
                self._attempt = max(0, self._attempt - 1)  # writes are probably as frequent as before
                return instance

    async def _take(self) -> int:
        # Makes one attempt. Raises OSError, BadSnapshot, GivenUp or _Overloaded.
        self._longest_s, self._is_overloaded, self._was_full = 0.0, False, False
        while (begun := self._step(self._replica.begin_snapshot)) is None:  # the last one's memory is being freed
            await asyncio.sleep(WAIT_S)
        handle, began_us = Handle._make((*begun, self._replica.members())), boot_us()
        self._began_cost, self._saving.covering = self._cost(), self._replica.counts()["changes"]

        async def copy(writer: SnapshotWriter) -> None:
            await self._copy(writer)
            await self._confirm(began_us)

        watch = asyncio.create_task(self._watch())
        try:
            await self._files.save(handle, copy)
        except BadSnapshot:
            if self._is_overloaded:
                raise _Overloaded from None
            raise
        finally:
            watch.cancel()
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

    async def _watch(self) -> None:
        # Entries also change while the snapshot waits for the disk, which may hang.
        while True:
            await asyncio.sleep(WAIT_S)
            self._weigh()

    def _weigh(self) -> Status:
        # Finds the pressure on the attempt under way, and gives it up if it has used up its memory.
        status, files = self._replica.status(), self._files
        memory = status["snapshot_kept_percent"] / 100
        replay = log_pressure(_cost(status["log_position"], status["apply_work"]) - self._began_cost, files.written())
        space = files.grown() / max(1, files.grown() + self._headroom.room)
        files.is_full = status["disk_full"]
        self._was_full |= files.is_full
        files.urged = max(ATTEMPTS[self._attempt], memory, replay, space)
        if memory > 1 and self._attempt + 1 < len(ATTEMPTS):
            self._is_overloaded = True
            self._replica.end_snapshot()
            files.abandon(at_once=False)
        return status

    async def _copy(self, writer: SnapshotWriter) -> None:
        chunks: list[tuple[int, int, int, bytes]] = []  # for one sync: waking the thread costs as much as a chunk

        def write() -> None:
            for chunk in chunks:
                writer.add(*chunk)

        state, served = SNAPSHOT_MORE, 0
        while state == SNAPSHOT_MORE:
            status = self._weigh()
            if self._is_overloaded:
                raise _Overloaded
            if self._saving.cancelled:
                raise GivenUp(CANCELLED)
            served_before, served = served, status["operations"] + status["reads"]
            state, section, database, count, payload = self._step(self._replica.step_snapshot)
            if state == SNAPSHOT_GIVEN_UP:
                raise GivenUp("it has found a fault of the memory")
            if state != SNAPSHOT_MORE:  # it has all entries, and must not be given up for them any more
                self._step(self._replica.end_snapshot)
            rest_s = LOOP_PAUSE * ease(self._files.pressure()) * self._held_s if served != served_before else 0
            rested_at = time.monotonic() + rest_s
            if payload:
                chunks.append((section, database, count, payload))
            if state != SNAPSHOT_MORE or sum(len(chunk[-1]) for chunk in chunks) >= self._files.step_bytes():
                await self._files.work(write)
                chunks.clear()
            await self._files.rest(max(0, rested_at - time.monotonic()))

    async def _confirm(self, since_us: int) -> None:
        # Waits until another replica has had the same state since the snapshot began. So a wrong state gets neither to
        # a later process nor, in a snapshot, to other replicas: the right one could then be outvoted.
        #
        # A replica whose log lacks room lags, so it can't be compared, and only this snapshot lets it catch up.
        end = self._loop.time() + SAME_S
        # A sole member, as after a recovery, has no other replica to wait for.
        while self._replica.status()["quorum"] > 1 and (checks := self._replica.checks())["same_us"] <= since_us:
            if self._saving.cancelled:
                raise GivenUp(CANCELLED)
            if self._loop.time() >= end:
                if self._was_full and not checks["doubted"]:
                    log.warning("a snapshot is kept that no other replica has confirmed: the log needs the room")
                    return
                raise GivenUp("no other replica has shown the same state")
            await asyncio.sleep(WAIT_S)
