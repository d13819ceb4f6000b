"""Heals damage on the disk from memory, whether the scrubber, the watch over the files or a read has found it.

The cure is a snapshot. Then the log's beginning moves past the damage, as in any compaction. So a start skips nothing
but what `meta.json` records as replaced.

A peer that needs the damaged part gets that snapshot. If a read for catch-up fails and no cure is possible, the process
ends, unless it has lost files and may have the only copy. A master that can't send an entry which only it knows to be
chosen would block the cell; once it is gone, the next election finds the entry. A read that lacks only memory or a
descriptor does not end the process: the peer asks again.

If the open file is lost, the log skips to the next file. A start before the cure then finds a missing file, or a gap
before a later group, and so a loss. If no file can be made, the replica refuses entries as on a full disk. It still
promises, so that reads go on: its next start has no log, and rebuilds without a vote. It also refuses
entries while a shortage keeps it from checking its files, since it could not tell that they are lost.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from errno import ENOENT
from math import inf
from typing import Any, Protocol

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
from .runtime import WATCH_THREAD, Event, sleep
from .snapshots import Snapshots

BLIND_CHECKS = 2  # entries are refused once all checks have failed for that many periods


class Cure(Protocol):
    """The part of a replica that writes its snapshots."""

    async def replace(self, damage: Damaged) -> bool:
        """Give up the files that depend on a damaged place, for a snapshot. Return whether that has worked."""


class Healer:
    """Cures one damage at a time. Until then the replica's disk counts for no tolerated failure."""

    def __init__(self, context: Context, health: Health, cure: Cure) -> None:
        self._context, self._health, self._cure = context, health, cure
        self._replica, self._data_dir, self._limits = context.replica, context.data_dir, context.limits
        self.damage: Damaged | None = None  # the last one in the log, of those that are not healed
        self._has_lost = self._has_failed = False  # a file, and a cure, since the replica was last sound
        self._woken, self._healed = Event(), Event()
        self.look: Callable[[], Coroutine[Any, Any, None]] | None = None  # `FileWatch` sets it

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
            self._announce(damage)
            self.damage, self._health.damage = damage, str(damage)
            self._healed.clear()
            self.wake()

    def _announce(self, damage: Damaged) -> None:
        self._context.log.error("a file is damaged: a snapshot will replace it", place=str(damage))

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

    async def finish(self, is_cut_short: Callable[[], bool]) -> None:
        """Before a stop: look once more, and give a cure some time. A start would have to rebuild the replica."""
        context, limits = self._context, self._limits
        if self.look is not None:
            await context.spawn(self.look).ended.wait(limits.last_look_s)
        until = context.now() + limits.last_cure_s
        if self.damage is not None:
            context.log.warning("the stop waits for the cure of a damaged file", seconds=limits.last_cure_s)
        while self.damage and not (self._health.lost_files or self._has_failed or is_cut_short()):
            if context.now() >= until:
                return
            await self._healed.wait(limits.poll_s)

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
            if (has_worked := await self._heal(damage)) is None:
                retry_s = limits.scrub_pause_s
            elif not has_worked:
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

    async def _heal(self, damage: Damaged) -> bool | None:
        # Returns whether the cure has worked; None if it can't begin yet.
        return await self._cure.replace(damage) if await self._leave(damage) else None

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


def _unchecked(error: Exception) -> str:
    return f"its files can't be checked: {reason_of(error)}"[:TEXT_MAX]


class FileWatch(ABC):
    """Checks each second that the files of a replica are still there. The scrubber may need hours for a pass."""

    def __init__(self, context: Context, health: Health, healer: Healer) -> None:
        self._context, self._health, self._healer = context, health, healer
        self._replica = context.replica
        self._presence = Presence(context.data_dir, context.storage, self._replica.durable_position())
        self._woken, self._checked = Event(), Event()  # the second one is set after the next check
        healer.look = self._check_now

    async def run(self) -> None:
        """Check again and again, until the task is cancelled."""
        context, blind_since = self._context, inf
        while True:
            checked, self._checked = self._checked, Event()
            self._woken.clear()
            try:
                failure, is_open_lost = await self._try_check()
                await self._react(failure, is_open_lost=is_open_lost)
                blind_since = inf
            except (OSError, MemoryError) as error:  # a file is just being removed, or resources are short
                blind_since = min(blind_since, context.now())
                if context.now() >= blind_since + BLIND_CHECKS * context.limits.files_check_s:
                    await self._refuse_entries(_unchecked(error))
            checked.set()
            await self._woken.wait(context.limits.files_check_s)

    @abstractmethod
    async def _refuse_entries(self, failure: str) -> None:
        """Let the log take no entry until the next `_react`."""

    @abstractmethod
    async def _react(self, failure: str, *, is_open_lost: bool) -> None:
        """Take why files can't be made or checked, if so, and whether the log's writes may go to a lost file."""

    async def _check_now(self) -> None:
        self._woken.set()
        await self._checked.wait()

    def _look(self, position: int) -> tuple[bool, Look]:
        # One job, since the way to a thread and back costs more than both looks.
        return self._context.data_dir.directory.is_moved(), self._presence.look(position)

    async def _try_check(self) -> tuple[str, bool]:
        try:
            return await self._check()
        except OSError as error:
            if error.errno in TRANSIENT | {ENOENT}:
                raise
            return _unchecked(error), True

    async def _check(self) -> tuple[str, bool]:
        context, healer, healed = self._context, self._healer, self._health.healed
        is_moved, look = await context.run(self._look, self._replica.durable_position(), thread=WATCH_THREAD)
        self._health.is_moved = is_moved
        if is_moved:  # a start would open what is at the path now, and lack all later writes
            return "its data directory is no longer at its path", True
        if look.lost is not None and await healer.is_current(look.lost, WATCH_THREAD) and healed == self._health.healed:
            healer.report(look.lost)
        if look.copy is not None and healer.damage is None:
            await self._check_copy(look.copy)
        is_open_lost = healer.damage is not None and healer.damage.position >= self._replica.durable_position()
        return await self._remake(look.lacks_small) if look.lacks_small or is_open_lost else "", is_open_lost

    async def _check_copy(self, copy: Copy) -> None:
        steps = self._presence.check_copy(copy)
        try:
            while await self._context.run(next, steps, 0, thread=WATCH_THREAD):
                pass
        except Damaged as damage:
            if await self._healer.is_current(damage, WATCH_THREAD):
                self._healer.report(max(self._presence.loss_of(copy.number), damage, key=lambda each: each.position))

    async def _remake(self, lacks_small: bool) -> str:
        # Returns why no file can be made, or nothing.
        try:
            await self._context.run(self._presence.remake, thread=WATCH_THREAD)
        except FileNotFoundError:
            if await self._context.run(self._context.data_dir.directory.is_at_path, thread=WATCH_THREAD):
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


class StoreWatch(FileWatch):
    """Lets the log of a store leave a lost file, or refuse entries while it can't."""

    def __init__(self, context: Context, health: Health, healer: Healer, snapshots: Snapshots) -> None:
        super().__init__(context, health, healer)
        self._snapshots = snapshots
        self._is_unlinked = False  # the log's open file is lost, and no other can be made
        self._skipped = -1  # a position in the last file that the log has left since it was lost

    async def _react(self, failure: str, *, is_open_lost: bool) -> None:
        if is_open_lost and not failure and not await self._may_skip():
            failure = "its disk has no room for a new file"
        await self._note(failure, is_unlinked=is_open_lost and bool(failure))
        if is_open_lost and not failure and self._healer.damage is not None:
            self._skip(self._healer.damage.position)

    async def _refuse_entries(self, failure: str) -> None:
        await self._note(failure, is_unlinked=True)

    async def _may_skip(self) -> bool:
        # A log that waits for its next file takes no promise, either. So the cell could get no master for a backup.
        end = self._replica.durable_position()
        return await self._context.run(self._presence.has_file_after, end) or await self._snapshots.fits_log_file()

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

    def _skip(self, position: int) -> None:
        if position > self._skipped:
            self._skipped = position
            self._snapshots.abandon()  # it can't replace that file, and would delay the one that does
            self._replica.skip_log(position)
            self._context.touch()
