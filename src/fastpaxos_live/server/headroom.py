"""Free space that the log leaves for the snapshot that shortens it.

Only a snapshot can remove a part of the log, and it needs room first. So a log that took the last byte would keep the
disk full forever. It stops earlier instead, as long as a snapshot fits and would remove any of its files.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from .._api import Replica
from ..disk.beginning import log_end
from ..disk.files import UNFINISHED
from ..disk.segments import file_number
from ..disk.storage import Storage

CHECK_S = 0.5
STATE_BYTES = 1 << 20  # of a snapshot besides its entries, at most
GROWTH_SHARE = 8  # the data may grow by this share until the snapshot begins
SHORT_FILES = 2  # room for fewer files of the log is short


class Headroom:
    """Watches the free space of one replica's disk."""

    def __init__(
        self, replica: Replica, storage: Storage, written: Callable[[], int], keep_free: Callable[[int], None]
    ) -> None:
        """`written` returns the bytes of the snapshot under way. `keep_free` is that of the edge."""
        self._replica = replica
        self._storage = storage
        self._written = written
        self._keep_free = keep_free
        self._task: asyncio.Task[None] | None = None
        self._spare = 0  # with less room than this, the log gets no further file
        self.room = 1 << 62  # bytes that are free besides those for a snapshot; below 0 that may not fit

    def start(self) -> None:
        """Start before the log does: it may be about to take the room that the start has freed."""
        with suppress(OSError):
            self._note(self._free())
        self._task = asyncio.create_task(self._watch())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def measure(self) -> None:
        """Look at the disk now. If that fails, the last result stays."""
        with suppress(OSError, RuntimeError):
            self._note(await asyncio.to_thread(self._free))

    def snapshot_bytes(self) -> int:
        """Return an upper bound for the size of a snapshot: an entry is shorter there than in memory."""
        return self._replica.memory()["entries"] + STATE_BYTES

    def is_short(self) -> bool:
        """Return whether the log is about to be stopped for the sake of a snapshot, or that may not fit.

        Older snapshots must go then. Once the log has taken the rest of the disk, their room may not be enough.
        """
        return self.room < self._spare

    def is_half_used(self, position: int) -> bool:
        """Return whether the log from `position` on has used up half of its room, and a snapshot would free a file.

        The other half is for the writes during that snapshot.
        """
        grown = log_end(self._replica) - position
        return self._crosses(position) and self.room < grown + self._spare

    def _crosses(self, position: int) -> bool:
        return log_end(self._replica) // self._storage.segment_bytes > position // self._storage.segment_bytes

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(CHECK_S)
            await self.measure()

    def _free(self) -> int:
        # Counts the log's unfinished file as free: the writer gives that up for the headroom.
        directory = self._storage.directory
        names = [name for name in directory.names() if name.endswith(UNFINISHED)]
        begun = [name for name in names if file_number(name.removesuffix(UNFINISHED)) is not None]
        return sum(map(directory.size, begun)) + directory.free()

    def _note(self, free: int) -> None:
        replica, storage = self._replica, self._storage
        need = max(0, self.snapshot_bytes() - self._written())
        self.room, self._spare = free - need, need // GROWTH_SHARE + SHORT_FILES * storage.segment_bytes
        if self.room < 0 or not self._crosses(storage.first * storage.segment_bytes):
            self._keep_free(0)
        elif replica.keeps(replica.delivered()):
            self._keep_free(need + self._spare - storage.segment_bytes)  # the file that it prepares is a part of that
        else:  # a snapshot needs all of its values in the log, and the last ones may be waiting for that spare file
            self._keep_free(need)
