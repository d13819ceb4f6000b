"""Keeps the files that snapshots replace, so that a mistake can be undone, and holds them to their budget."""

from contextlib import suppress
from functools import partial

from ..disk import undo
from ..disk.files import OBSOLETE
from ..disk.names import undo_name
from ..interfaces import ReplicaDriver
from .context import Context
from .headroom import SPARE_FILES
from .removals import retire

READ_S = 30.0  # a file stays pinned this long after a tool has read it
READ_FILES_MAX = 1024
DISK_SHARE = 2  # the undo files take at most 1/DISK_SHARE of the space that nothing else needs


def log_time_ms(replica: ReplicaDriver, boot_us: int) -> int:
    """Return the log time that an entry would get now. A wall clock that jumps has no part in it."""
    clock = replica.cell_clock()
    running_ms = clock.base_ms + (boot_us - clock.base_us) // 1000 if clock.base_ms else 0
    return max(running_ms, replica.status()["time_ms"])


def note_read(context: Context, name: str) -> None:
    """Pin the file with that former name, and the log after it."""
    read = context.read_files
    read.pop(name, None)
    read[name] = context.now()
    if len(read) > READ_FILES_MAX:
        del read[next(iter(read))]


class UndoFiles:
    """The undo files of one replica (disk/undo.py). The methods block, and belong in the thread of the snapshots."""

    def __init__(self, context: Context) -> None:
        self._context, self._limits, self._data_dir = context, context.limits, context.data_dir
        self._directory = context.data_dir.directory
        self.may_exist = any(map(undo_name, self._directory.names()))

    def keep(self, name: str) -> None:
        """Keep a file that a snapshot has replaced, or else remove it. Raises OSError."""
        with suppress(OSError):  # a new name may need space
            if self._limits.undo_s and undo.keep(self._directory, self._data_dir.meta, name):
                self.may_exist = True
                return
        retire(self._context, name)

    def keep_origin(self) -> None:
        """Keep the empty state as a base, if the log is about to be compacted for the first time."""
        with suppress(OSError):
            if self._limits.undo_s:
                self.may_exist = True
                undo.keep_origin(self._directory, self._data_dir.meta)

    def prune(self, now_ms: int, snapshot_bytes: int) -> bool:
        """Retire the files that exceed the budget; return whether there were any. Raises OSError."""
        directory, meta, limits = self._directory, self._data_dir.meta, self._limits
        sizes = undo.undo_sizes(directory)
        freed = sum(directory.size(name) for name in directory.names() if name.endswith(OBSOLETE))
        spare = directory.free() + freed + sum(sizes.values()) - snapshot_bytes - SPARE_FILES * meta.segment_bytes
        budget = undo.Budget(round(1000 * limits.undo_s), limits.undo_bytes, spare // DISK_SHARE)
        read = {name for name, at in self._context.read_files.copy().items() if self._context.now() < at + READ_S}
        undo.prune(directory, meta, now_ms, budget, partial(retire, self._context), read)
        left = undo.undo_sizes(directory)
        self.may_exist = bool(left)
        return len(left) < len(sizes)
