"""Heals damage on the disk from memory, whether the scrubber, the watch over the files or a read has found it.

The cure is a snapshot. Then the log's beginning moves past the damage, as in any compaction. So a start skips nothing
but what `meta.json` records as replaced.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from errno import ENOENT
from math import inf

from ..disk.compaction import log_end
from ..disk.files import TRANSIENT
from ..disk.names import snapshot_name
from ..disk.presence import Copy, Look, Presence
from ..disk.scrub import Damaged, Lost, lost_snapshot
from ..disk.segments import file_name, pieces
from .context import Context
from .exits import reason_of
from .facts import TEXT_MAX
from .health import Health
from .runtime import ANY_THREAD, Event, sleep
from .snapshots import Snapshots


class Healer:
    """Cures one damage at a time. Until then the replica's disk counts for no tolerated failure."""

    def __init__(self, context: Context, health: Health, snapshots: Snapshots) -> None:
        self._context, self._health, self._snapshots = context, health, snapshots
        self._replica, self._data_dir, self._limits = context.replica, context.data_dir, context.limits
        self.damage: Damaged | None = None  # the last one in the log, of those that are not healed
        self._has_lost = self._has_failed = False  # a file, and a cure, since the replica was last sound
        self._woken, self._healed = Event(), Event()
        self.look: Callable[[], Awaitable[None]] | None = None  # `FileWatch` sets it

    async def is_current(self, damage: Damaged, thread: str) -> bool:
        """Return whether a start needs that place: a file that a compaction removes looks damaged. Raises OSError."""
        directory, instance = self._data_dir.directory, self._data_dir.meta.begins.instance

        def is_snapshot_concerned() -> bool:
            return directory.has(snapshot_name(damage.snapshot)) or lost_snapshot(directory, instance) is not None

        is_concerned = await self._context.run(is_snapshot_concerned, thread=thread)
        return is_concerned or damage.position >= self._data_dir.meta.begins.position

    def report(self, damage: Damaged) -> None:
        """Begin the cure, unless that of another damage covers this one, or will let it be found again."""
        self._has_lost |= isinstance(damage, Lost)
        if self.damage is None or damage.position > self.damage.position:
            self._context.log.error("a file is damaged: a snapshot will replace it", place=str(damage))
            self.damage, self._health.damage = damage, str(damage)
            self._healed.clear()
            self.wake()

    def report_read(self, position: int, size: int) -> bool:
        """Take a part of the log that can't be read as it was written; return False if the replica had better end.

        That is so if its files are there and no snapshot can be written: a peer would wait for that part for ever.
        """
        if position >= self._data_dir.meta.begins.position:
            [piece] = pieces(position, 1, self._data_dir.meta.segment_bytes)
            self.report(Damaged(file_name(piece.number), piece.offset, position=position + size - 1))
        return self._has_lost or not self._has_failed

    def wake(self) -> None:
        """Try the cure now, although the last one has failed."""
        self._woken.set()

    async def wait(self) -> None:
        """Wait until no damage is known."""
        while self.damage is not None:
            await self._healed.wait()

    async def run(self) -> None:
        """Cure each damage, until the task is cancelled."""
        limits, retry_s = self._limits, inf
        while True:
            await self._woken.wait(retry_s)
            if self.look is not None and self.damage is not None:
                await self.look()  # a removed file looks damaged, but its cure takes more than a snapshot
            self._woken.clear()
            if (damage := self.damage) is None:
                continue
            if not await self._leave(damage):
                retry_s = limits.scrub_pause_s
            elif not await self._snapshots.replace(damage):
                self._has_failed |= damage is self.damage  # else it was given up for a later one
                retry_s = min(2 * retry_s, limits.retry_s) if retry_s < inf else limits.scrub_pause_s
            elif (last := self.damage or damage) is damage or last.position < self._data_dir.meta.begins.position:
                self.damage, retry_s = None, inf
                self._has_lost = self._has_failed = False
                self._health.damage, self._health.healed = "", self._health.healed + 1
                self._healed.set()
                self._context.log.warning(
                    "the damage is healed; `replay` may not reach the states between the damage and this instance",
                    instance=self._data_dir.meta.begins.instance,
                )

    async def _leave(self, damage: Damaged) -> bool:
        # Returns whether the log can begin behind the damage, once there is a snapshot.
        context, replica = self._context, self._replica
        if self._health.lost_files:
            return False
        if damage.position >= 0:  # more may follow, so the log begins anew at its end
            end, until = max(replica.durable_position(), damage.position + 1), context.now() + self._limits.log_wait_s
            replica.cut_log()
            context.touch()
            while log_end(replica) < end and context.now() < until:
                await sleep(self._limits.poll_s)
        return log_end(replica) > damage.position


class FileWatch:
    """Checks each second that the files of a replica are still there. The scrubber may need hours for a pass."""

    def __init__(self, context: Context, health: Health, healer: Healer, snapshots: Snapshots) -> None:
        self._context, self._health, self._healer, self._snapshots = context, health, healer, snapshots
        self._replica = context.replica
        self._presence = Presence(context.data_dir, context.storage, self._replica.durable_position())
        self._is_unlinked = False  # the log's open file is lost, and no other can be made
        self._skipped = -1  # a position in the last file that the log has left since it was lost
        self._woken, self._checked = Event(), Event()  # the second one is set after the next check
        healer.look = self._check_now

    async def run(self) -> None:
        """Check again and again, until the task is cancelled."""
        while True:
            checked, self._checked = self._checked, Event()
            self._woken.clear()
            with suppress(MemoryError, RuntimeError):  # resources are short
                try:
                    await self._check()
                except OSError as error:
                    if error.errno not in TRANSIENT | {ENOENT}:  # a file may just be being removed
                        await self._note(f"its files can't be checked: {reason_of(error)}"[:TEXT_MAX], is_unlinked=True)
            checked.set()
            await self._woken.wait(self._context.limits.files_check_s)

    async def _check_now(self) -> None:
        self._woken.set()
        await self._checked.wait()

    def _look(self, position: int) -> tuple[bool, Look]:
        # One job, since the way to a thread and back costs more than both looks.
        return self._context.data_dir.directory.is_moved(), self._presence.look(position)

    async def _check(self) -> None:
        context, healer, healed = self._context, self._healer, self._health.healed
        is_moved, (damage, copy, lacks_small) = await context.run(self._look, self._replica.durable_position())
        self._note_moved(is_moved)
        if damage is not None and await healer.is_current(damage, ANY_THREAD) and healed == self._health.healed:
            healer.report(damage)
        if copy is not None and healer.damage is None:
            await self._check_copy(copy)
        is_open_lost = healer.damage is not None and healer.damage.position >= self._replica.durable_position()
        failure = await self._remake(lacks_small) if lacks_small or is_open_lost else ""
        if is_open_lost and not failure and not await self._may_skip():
            failure = "its disk has no room for a new file"
        await self._note(failure, is_unlinked=is_open_lost and bool(failure))
        if is_open_lost and not failure and healer.damage is not None:
            self._skip(healer.damage.position)

    async def _check_copy(self, copy: Copy) -> None:
        steps = self._presence.check_copy(copy)
        try:
            while await self._context.run(next, steps, 0):
                pass
        except Damaged as damage:
            if await self._healer.is_current(damage, ANY_THREAD):
                self._healer.report(max(self._presence.loss_of(copy.number), damage, key=lambda each: each.position))

    async def _may_skip(self) -> bool:
        # A log that waits for its next file takes no promise, either. So the cell could get no master for a backup.
        end = self._replica.durable_position()
        return await self._context.run(self._presence.has_file_after, end) or await self._snapshots.fits_log_file()

    async def _remake(self, lacks_small: bool) -> str:
        # Returns why no file can be made, or nothing.
        try:
            await self._context.run(self._presence.remake)
        except FileNotFoundError:
            if await self._context.run(self._context.data_dir.directory.is_at_path):
                raise  # only a new file was removed, so the next check tries again
            return "its data directory is gone"
        except BlockingIOError:
            return "another process has locked its data directory"
        except OSError as error:
            if error.errno in TRANSIENT:
                raise
            return reason_of(error)[:TEXT_MAX]
        if lacks_small:
            self._context.log.warning("a small file was lost, and is healed")
            self._health.healed += 1
        return ""

    async def _note(self, failure: str, *, is_unlinked: bool) -> None:
        context = self._context
        if failure != self._health.lost_files:
            self._health.lost_files = failure
            self._healer.wake()
            if failure:
                context.log.error(
                    "files are lost, and can't be made again: do not stop this replica while it may have the only copy",
                    reason=failure,
                    directory=context.data_dir.directory.path,
                )
        if is_unlinked != self._is_unlinked:
            if is_unlinked:
                await self._health.give_way()  # first, so that writes wait for the successor, and get no error
            self._is_unlinked = is_unlinked
            self._health.explain_refusals()
            self._replica.note_unlinked(is_unlinked)
            context.touch()

    def _note_moved(self, is_moved: bool) -> None:
        if is_moved and not self._health.is_moved:
            self._context.log.error(
                "the data directory is no longer at its path: a restart would not find it",
                directory=self._context.data_dir.directory.path,
            )
        self._health.is_moved = is_moved

    def _skip(self, position: int) -> None:
        if position > self._skipped:
            self._skipped = position
            self._snapshots.abandon()  # it can't replace that file, and would delay the one that does
            self._replica.skip_log(position)
            self._context.touch()
