"""Writes snapshots while the log goes on, and compacts the log (PML 5.5).

Two snapshots are kept, and the log from the older one on; more for point-in-time recovery. The state may be that of the
store or of a program. The files that a snapshot replaces stay for a while as undo files.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from errno import ENOSPC
from functools import partial

from ..disk.compaction import (
    TIME_MAX,
    RecoveryPoint,
    beginning_after,
    log_end,
    next_compaction,
    readable_snapshots,
    retained,
    retention_start,
)
from ..disk.files import ARRIVING
from ..disk.names import ASIDE, snapshot_name, snapshots
from ..disk.removal import remove_replaced, remove_undo_files
from ..disk.scrub import Damaged
from ..disk.snapshots import KEPT, BadSnapshot, Handle, SnapshotWriter, drop_snapshots, give_name
from .context import Context
from .exits import reason_of
from .limits import HostLimits
from .removals import free_all, free_gently, retire
from .runtime import SNAPSHOT_THREAD, Cancelled, Job, Task, join, sleep
from .throttle import URGENT, StepSize, Throttle, block_s, log_pressure
from .undo import UndoFiles, log_time_ms

OUTDATED = 4  # files that take this many times the size of the data, and some more, mostly have data that is gone


def is_outdated(limits: HostLimits, size: int, data_bytes: int) -> bool:
    """Return whether files of that size are far larger than a snapshot of the present data."""
    return size > OUTDATED * data_bytes + limits.outdated_bytes


class SnapshotFiles:
    """The snapshots of one replica, written one at a time in a thread."""

    def __init__(self, context: Context, pinned: Callable[[], set[int]]) -> None:
        """`pinned` returns the snapshots that must stay, however old."""
        self._context = context
        self._replica = context.replica
        self._data_dir = context.data_dir
        self._limits = context.limits
        self._pinned = pinned
        self._retire = partial(retire, context)
        self._undo = UndoFiles(context)
        self._spared: set[int] | None = None  # those pinned when old snapshots were last removed; None: not yet
        self._retained_since = TIME_MAX  # each moment since then can be recovered
        self._writer: SnapshotWriter | None = None  # of the snapshot under way
        self._at_once = False  # its file must be removed at once, not in steps
        self._began_at = 0  # where the log ended when it began
        self._has_logged_aside = False
        self._throttle = Throttle(context.limits)
        self._step_size = StepSize(context.limits)
        self._yielded_at = 0.0  # when the loop was last free for others
        self._freeing: Task | None = None
        self.urged = 0.0  # the pressure on the snapshot under way, as far as the application knows it
        self.is_disk_full = False  # the application sets this, too
        self.size = 0  # of the last snapshot, complete or not

    # --- steps of work, and their throttle
    async def run[T](self, work: Callable[..., T], *args: object) -> T:
        """Work in the thread."""
        return await self._result(self._context.submit(SNAPSHOT_THREAD, work, *args))

    async def _result[T](self, job: Job[T]) -> T:
        warn = partial(self._context.log.warning, "the disk holds up snapshots, and the log grows meanwhile")
        warning = self._context.runtime.call_later(self._limits.slow_step_s, warn)
        try:
            return await job.result()
        finally:
            warning.cancel()

    async def step[T](self, work: Callable[..., T], *args: object) -> T:
        """Do a step of the snapshot under way in the thread, as fast as its pressure demands."""
        assert self._writer is not None
        context, writer, syncs = self._context, self._writer, self._writer.syncs
        writer.sync_bytes = self.step_bytes()
        began, job = context.now(), context.submit(SNAPSHOT_THREAD, work, *args)
        while self._block_s() and context.now() < began + self._limits.slow_step_s:
            context.runtime.block(job, self._block_left_s())
            if job.is_done:
                break
            await self._yield(0)
        result = await self._result(job)
        if writer.syncs > syncs and writer.sync_bytes == self._step_size.bytes:
            self._step_size.note((context.now() - began) / (writer.syncs - syncs))
        await self.sleep(self._throttle.sleep_s(context.now() - began, self._replica.delivered(), self.pressure()))
        return result

    async def sleep(self, seconds: float) -> None:
        """Leave the loop to others for that long, or for one turn, unless the snapshot under way may still block it."""
        if not self._block_left_s():
            await self._yield(seconds)

    async def _yield(self, seconds: float) -> None:
        await sleep(seconds)
        self._yielded_at = self._context.now()

    def _block_s(self) -> float:
        return block_s(self._limits, self.pressure(), self._data_dir.meta.lease_us / 1e6)

    def _block_left_s(self) -> float:
        return max(0.0, self._yielded_at + self._block_s() - self._context.now())

    def pressure(self) -> float:
        """Return the pressure on the snapshot under way (throttle.py)."""
        return max(self.urged, URGENT * self.is_disk_full, log_pressure(self._limits, self.grown(), self.written()))

    def step_bytes(self) -> int:
        """Return how many bytes a step should write and sync."""
        return self._step_size.bytes if self.pressure() < URGENT else self._limits.urgent_sync_bytes

    def written(self) -> int:
        """Return the bytes of the snapshot under way; 0: there is no such snapshot."""
        return 0 if self._writer is None else self._writer.size

    def grown(self) -> int:
        """Return by how many bytes the log has grown during it."""
        return 0 if self._writer is None else max(0, log_end(self._replica) - self._began_at)

    # --- a new snapshot
    async def save(self, handle: Handle, copy: Callable[[SnapshotWriter], Awaitable[None]]) -> None:
        """Write the snapshot with this handle, to which `copy` adds the chunks. If that fails, nothing has changed.

        Raises OSError, BadSnapshot, and the exceptions of `copy`.
        """
        writer = self._writer = SnapshotWriter(self._data_dir.directory, self._data_dir.meta.cell_id, handle)
        self._at_once, self._began_at, self._step_size = False, log_end(self._replica), StepSize(self._limits)
        try:
            await self.run(writer.begin)
            await copy(writer)
            await self._wait_for_log(writer)
            while await self.step(writer.read_back):  # the log still grows meanwhile
                pass
            pinned = self._pinned()
            await self.run(writer.finish, pinned | await self._retained(handle), self._undo.keep)
            self._spared = pinned
        except (Exception, Cancelled) as error:
            self._at_once |= isinstance(error, OSError)  # the log may need the space
            await self._end(writer)
            raise
        await self._end(writer)

    async def adopt(self, handle: Handle, size: int) -> None:
        """Keep a peer's snapshot of an applied instance, which has arrived. Raises OSError and BadSnapshot."""
        context, deadline = self._context, self._context.now() + self._limits.log_wait_s
        while not self._leads_to(handle.instance) or (fits := self._replica.leads_to(*handle[:2])) is None:
            if context.now() >= deadline:
                raise BadSnapshot("the log that leads to it can't be written, or read")
            context.touch()
            await sleep(self._limits.poll_s)
        if not fits:
            raise BadSnapshot("it comes from another log")
        directory, pinned = self._data_dir.directory, self._pinned()
        await self.run(give_name, directory, handle.instance, ARRIVING)
        self.size, self._spared = size, pinned
        await self.run(drop_snapshots, directory, KEPT, pinned | await self._retained(), self._undo.keep)

    async def _end(self, writer: SnapshotWriter) -> None:
        self.size, self._writer = writer.size, None
        await self.run(writer.discard, None if self._at_once else self._retire)
        self._free()

    async def _wait_for_log(self, writer: SnapshotWriter) -> None:
        # If the last entries wait for free space, that may be the very space of this snapshot.
        deadline = self._context.now() + self._limits.log_wait_s
        while not self._leads_to(writer.instance) and not writer.abandoned:
            if self.is_disk_full and self._context.now() >= deadline:
                raise OSError(ENOSPC, "the disk is too full for the last log entries")
            await sleep(self._limits.poll_s)

    def _leads_to(self, instance: int) -> bool:
        # A program may have got these entries from a log that was lost since, and is being rebuilt.
        return instance <= self._replica.delivered() and self._replica.keeps(instance)

    def abandon(self, *, at_once: bool = True) -> None:
        """Give up the snapshot under way, if there is one. Its file goes `at_once`, or in steps."""
        if self._writer is not None:
            self._writer.abandoned = True
            self._at_once |= at_once

    async def stop(self, task: Task) -> None:
        """Cancel the task that takes snapshots, and discard the one under way. The next start removes what is left."""
        self.abandon()
        task.cancel()
        self._stop_freeing()
        last = self._context.submit(SNAPSHOT_THREAD, lambda: None)
        await join(self._context.runtime, [task.ended, last.reported], self._limits.abandon_s)

    # --- old files
    def _stop_freeing(self) -> None:
        if self._freeing is not None:
            self._freeing.cancel()

    def _free(self) -> None:
        self._stop_freeing()  # the task under way may have just found nothing left
        if not self._context.stopping.is_set:
            self._freeing = self._context.spawn(free_gently, self._context, self.run)

    async def _retained(self, *newest: Handle) -> set[int]:
        # Returns the snapshots that point-in-time recovery needs; the newest one is about to be complete.
        replica, meta, retention = self._replica, self._data_dir.meta, self._limits.retention
        if not retention.time_ms:
            return set()
        known = *await self.run(readable_snapshots, self._data_dir.directory, meta.cell_id), *newest
        end = log_end(replica)
        points = [
            RecoveryPoint(handle.instance, handle.time_ms, end - replica.needs_from(handle.instance))
            for handle in known if meta.begins.instance <= handle.instance <= replica.delivered()
        ]
        self._retained_since = retention_start(points, known[-1].time_ms if known else 0, retention)
        return retained(points, self._retained_since, retention)

    async def tidy(self) -> None:
        """Remove the files that the newest snapshots replace: once after a start, and whenever a pin has ended.

        Raises OSError.
        """
        pinned = self._pinned()
        if self._spared is not None and self._spared <= pinned:
            return
        self._spared = pinned  # also after an error, which would otherwise come each second: the next snapshot tidies
        kept = pinned | await self._retained()
        await self.run(drop_snapshots, self._data_dir.directory, KEPT, kept, self._undo.keep)
        await self.compact()

    @property
    def has_undo_files(self) -> bool:
        """Whether this process has undo files to prune, or may get some."""
        return self._undo.may_exist or self._limits.undo_s > 0

    async def prune(self, snapshot_bytes: int) -> None:
        """Hold the undo files to their budget, with room for a snapshot of that size. An error changes nothing."""
        now_ms = log_time_ms(self._replica, self._context.runtime.boot_us())
        with suppress(OSError):
            if self._undo.may_exist and await self.run(self._undo.prune, now_ms, snapshot_bytes - self.written()):
                self._free()

    async def free_space(self, is_needed: Callable[[], bool]) -> None:
        """Remove obsolete files at once. While more space `is_needed`, the undo files go, and then older snapshots."""
        with suppress(OSError):
            if await self.run(free_all, self._data_dir.directory):
                await sleep(self._limits.freed_s)
            if self._undo.may_exist and is_needed() and await self.run(remove_undo_files, self._data_dir.directory):
                self._context.log.warning("the disk is nearly full, so the undo files were removed")
                await sleep(self._limits.freed_s)
        if is_needed():
            await self.compact(1)
            if self._data_dir.aside and not self._has_logged_aside:
                self._has_logged_aside = True
                self._context.log.warning(
                    "the disk is nearly full, and has files that were set aside: if the cell is healthy and no "
                    "snapshot fits, move them away", files=f"{self._data_dir.directory.path}/{ASIDE}*")

    async def drop_outdated(self) -> None:
        """Keep only the newest snapshot, which was just read back, if the files before it are outdated. Raises OSError.

        A second snapshot of the same instance has the same name, so it can't replace them in the usual way.
        """
        directory, limits = self._data_dir.directory, self._limits
        sizes = await self.run(lambda: {at: directory.size(snapshot_name(at)) for at in snapshots(directory)})
        log_bytes = self._replica.needs_from(max(sizes)) - self._data_dir.meta.begins.position
        newest = sizes.pop(max(sizes))
        if not limits.retention.time_ms and is_outdated(limits, log_bytes + sum(sizes.values()), newest):
            await self.keep_newest()

    async def keep_newest(self) -> None:
        """Keep only the newest snapshot, which was just read back, and the log after it. Raises OSError."""
        await self.run(drop_snapshots, self._data_dir.directory, 1, self._pinned(), self._undo.keep)
        await self.compact(1, is_checked=True)

    async def compact(self, keep: int = KEPT, *, is_checked: bool = False) -> None:
        """Compact the log up to the oldest snapshot. On a full disk, `keep` only the newest sound one.

        Then all others go first, whatever needs them, and nothing goes in steps. `is_checked`: there is space, the only
        snapshot was just read back, and the others are gone.
        """
        data_dir, replica, meta = self._data_dir, self._replica, self._data_dir.meta
        at_once = keep < KEPT and not is_checked
        try:
            if at_once and not await self.run(data_dir.keep_newest):
                return
            since = self._retained_since if keep == KEPT else TIME_MAX
            handle = await self.run(next_compaction, data_dir.directory, meta.cell_id, meta.begins, keep, since)
            if handle is not None and handle.instance <= replica.delivered():
                await self._begin_after(handle, None if at_once else self._undo.keep)
        except (OSError, BadSnapshot) as error:
            self._context.log.warning("the log was not compacted", reason=reason_of(error))
        self._free()

    async def _begin_after(self, handle: Handle, remove: Callable[[str], None] | None) -> None:
        begins = beginning_after(self._replica, handle)

        def record() -> bool:
            self._undo.keep_origin()
            return self._data_dir.compact(begins)

        if await self.run(record):
            self._replica.forget_log(begins.instance, begins.position, begins.history)
            await self.run(self._context.storage.drop_before, begins.position, remove)

    async def drop_damaged(self, damage: Damaged) -> bool:
        """Keep only the files that need nothing of that place; return whether that has worked.

        The newest snapshot was just read back. If it has the name of a damaged one, it has replaced that. The other
        files become undo files, as in any compaction: they still lead to the states before the damage.
        """
        data_dir, replica, directory = self._data_dir, self._replica, self._data_dir.directory
        cell_id = data_dir.meta.cell_id
        try:
            known = await self.run(snapshots, directory)
            handles = {each.instance: each for each in await self.run(readable_snapshots, directory, cell_id)}
            kept = [
                at for at in known if at in handles and data_dir.meta.begins.instance <= at <= replica.delivered()
                and replica.needs_from(at) > damage.position and (at != damage.snapshot or at == known[0])]
            if not kept or kept[0] != known[0]:
                return False
            for instance in sorted({*known} - {*kept}):  # first: an undo file's name says where its log begins
                remove = self._retire if instance == damage.snapshot else self._undo.keep
                await self.run(remove_replaced, directory, snapshot_name(instance), remove)
            await self._begin_after(handles[kept[-1]], self._undo.keep)
        except (OSError, BadSnapshot) as error:
            self._context.log.warning("the damaged file stays", reason=reason_of(error))
            return False
        self._free()
        return True
