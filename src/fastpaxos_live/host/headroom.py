"""Free space that the log leaves for the next snapshot.

Only a snapshot allows compaction, and it needs space first. So a log that took the last byte would keep the disk full
forever. It stops earlier instead, as long as a snapshot fits and would remove any of its files.

For that, the store counts the size of a snapshot with each write. Free space is measured twice a second. In between,
the log may take half of what the snapshot leaves, since the data may grow as much. On a disk that fills faster, writes
are refused until the next measurement.
"""

from collections.abc import Callable
from contextlib import suppress

from ..disk.compaction import log_end
from ..disk.files import OBSOLETE, UNFINISHED
from ..disk.segments import SEGMENT_HEADER_BYTES, file_number
from ..disk.snapshots import snapshot_name, snapshots
from ..disk.undo import undo_sizes
from .context import Context

GROWTH_SHARE = 8  # the data may grow by 1/GROWTH_SHARE until the snapshot begins
SPARE_FILES = 2  # with space for fewer log files, space is low
_HEADS_SHARE = 1024  # the heads of chunks, and of the pieces that these begin with, add less than 1/_HEADS_SHARE


class Headroom:
    """Watches the free space of one replica's disk."""

    def __init__(
        self, context: Context, written: Callable[[], int], keep_free: Callable[[int], None],
        copy_bytes: Callable[[], int] | None = None,
    ) -> None:
        """`written` returns the bytes of the snapshot under way. `keep_free` is that of the edge.

        At a witness, `copy_bytes` stands for `snapshot_bytes`.
        """
        self._copy_bytes = copy_bytes
        self._context = context
        self._replica = context.replica
        self._storage = context.storage
        self._written = written
        self._keep_free = keep_free
        self._spare = 0  # with a smaller surplus, the log gets no further file
        self._for_log = 1 << 62  # free bytes that the log may take
        self.surplus = 1 << 62  # free bytes beyond those for a snapshot; below 0 it may not fit

    def start(self) -> None:
        """Start before the log does: it may be about to take the space that the start has freed."""
        with suppress(OSError):
            self._note(*self._space())
        self._context.spawn(self._watch)

    async def measure(self) -> None:
        """Measure the free space now. If that fails, the last result stays."""
        with suppress(OSError):
            space = await self._context.run(self._space)
            if not self._context.stopping.is_set:  # the edge may be gone
                self._note(*space)

    def snapshot_bytes(self) -> int:
        """Return an upper bound for the size of a snapshot."""
        if self._copy_bytes is not None:
            return self._copy_bytes()
        stored = self._replica.memory()["stored"]
        return stored + stored // _HEADS_SHARE + self._context.limits.snapshot_state_bytes

    def is_low(self) -> bool:
        """Return whether the log is about to be stopped for the sake of a snapshot, or that may not fit.

        Older snapshots must go then. Once the log has taken the rest of the disk, their space may not be enough.
        """
        return self.surplus < self._spare

    def fits_log_file(self) -> bool:
        """Return whether the log could get another file."""
        return self._for_log > SEGMENT_HEADER_BYTES + self._storage.segment_bytes

    def is_half_used(self, position: int) -> bool:
        """Return whether the log from `position` on has used half of its space, and a snapshot would free a file.

        The other half is for the writes during that snapshot.
        """
        grown = log_end(self._replica) - position
        return self._spans_files(position) and self.surplus < grown + self._spare

    def _spans_files(self, position: int) -> bool:
        return log_end(self._replica) // self._storage.segment_bytes > position // self._storage.segment_bytes

    async def _watch(self) -> None:
        while not await self._context.stopping.wait(self._context.limits.space_check_s):
            await self.measure()

    def _space(self) -> tuple[int, int]:
        # The free bytes, and those of the files that go when space is low.
        directory = self._storage.directory
        names = directory.names()
        unfinished = [name for name in names if name.endswith(UNFINISHED)]
        # The log's unfinished file counts as free: the writer gives that up for the headroom.
        begun = [name for name in unfinished if file_number(name.removesuffix(UNFINISHED)) is not None]
        free, removable = sum(found.size for found in map(directory.stat, begun) if found) + directory.free(), 0
        with suppress(FileNotFoundError):  # they are being removed; the measurement after that has the result
            older = [snapshot_name(instance) for instance in snapshots(directory)[1:]]
            older += [name for name in names if name.endswith(OBSOLETE)]
            removable = sum(map(directory.size, older)) + sum(undo_sizes(directory).values())
        return free, removable

    def _note(self, free: int, removable: int) -> None:
        need = max(0, self.snapshot_bytes() - self._written())
        self.surplus, self._spare = free - need, need // GROWTH_SHARE + SPARE_FILES * self._storage.segment_bytes
        awaited = removable if self.surplus < 0 else 0  # a snapshot may fit once these are gone, which takes a while
        kept = max(0, self._reserved(free + awaited, need) - awaited)
        self._for_log = free - kept
        self._keep_free(kept)

    def _reserved(self, free: int, need: int) -> int:
        # The bytes that the log must leave of `free`, if a snapshot takes `need`.
        replica, storage = self._replica, self._storage
        if free < need:
            return 0
        half = (need + free) // 2  # until the next measurement, the data may grow as much as the log does
        with_spare_files = min(half, free - SPARE_FILES * storage.segment_bytes)
        if not self._spans_files(storage.first * storage.segment_bytes):  # a snapshot would remove no file yet
            return with_spare_files
        if replica.keeps(replica.delivered()):
            return max(half, need + self._spare - storage.segment_bytes)  # less the file that it prepares
        # A snapshot needs all of its entries in the log, and the last ones may be waiting for that spare file.
        return max(need, with_spare_files)
