"""The mark: how far the log was synced. It tells zeroes from a write that a crash has interrupted.

The writer puts it into the file `lock` after each sync of the log, and before it reports the group. So it covers all
that the replica has acknowledged as synced, and never a torn write. A log that ends before its mark has lost data.
docs/internals/protocol.md has the argument, and `server/edge/mark.pxi` is the compiled writer's part.

The file has two blocks, which take turns, since a loss of power may destroy the one that is being written. Each begins
with a checksum and a position. The seed of the checksum names the disk and its run, so whatever else changes the log
voids the mark: a rebuild, `recover`, `restore`, or the run of a release that knows no mark.

The blocks are at the offsets 0 and 4,096. Checksum and position are u64, and the checksum is the XXH64 of the position.
Its seed is the XXH64, seeded with the cell's id, of three u64: the disk's id, and the two numbers of the last run in
`lives` of `meta.json`. A mark that is missing, damaged or another run's counts as 0.

After a failed sync there is no new mark, and under an interval it covers only the groups that were written before the
sync began. A start syncs a mark for all that it has found, before `meta.json` counts its run. The replica will
acknowledge those entries without writing them again.
"""

import struct
from collections.abc import Callable
from contextlib import closing, suppress
from errno import ENOENT

from xxhash import xxh64_intdigest

from .datadir import Meta
from .files import TRANSIENT, Directory, File
from .names import LOCK

MARK_BLOCK_BYTES = 4096
_RECORD = struct.Struct("<QQ")


class LogMark:
    """Writes the mark of one run. One thread may call `write`, and another one `sync`."""

    def __init__(self, file: File | None, seed: int, position: int, block: int) -> None:
        self.seed = seed
        self.position = position  # that was written last
        self.block = block  # 0 or 1: the one that gets the next position
        self.syncs_each = False  # `write` also syncs, so the mark survives a loss of power
        self.failure = ""  # why the start could not write the mark
        self.on_reopen: Callable[[], None] = lambda: None  # for a writer that has a descriptor of its own
        self._file = file
        self._former: File | None = None  # before the last `reopen`: another thread may still be using it

    def reopen(self, directory: Directory) -> None:
        """Go on in a new file, since the old one was removed. Raises OSError."""
        file = directory.open(LOCK)
        try:
            file.pwrite(_record(self.seed, self.position).ljust(MARK_BLOCK_BYTES, b"\0") * 2, 0)
            file.sync()
            self.on_reopen()
        except OSError:
            file.close()
            raise
        unused, self._former, self._file = self._former, self._file, file
        if unused is not None:
            unused.close()

    def write(self, position: int) -> None:
        """Record that a finished sync covers the log up to there. Raises OSError only with `syncs_each`."""
        if position <= self.position:
            return
        try:
            self._opened().pwrite(_record(self.seed, position), self.block * MARK_BLOCK_BYTES)
            if self.syncs_each:
                self.sync()
        except OSError:
            if self.syncs_each:
                raise
        else:
            self.position, self.block = position, 1 - self.block

    def sync(self) -> None:
        """Make the mark durable, also one that the compiled writer has written. Raises OSError."""
        self._opened().sync()

    def close(self) -> None:
        """Close the file."""
        files, self._file, self._former = (self._file, self._former), None, None
        for file in filter(None, files):
            file.close()

    def _opened(self) -> File:
        if self._file is None:
            raise OSError(ENOENT, f"{LOCK} is not open")
        return self._file


def read_mark(directory: Directory, meta: Meta) -> int:
    """Return the mark of the last run; 0 if it is missing, damaged or another run's. Raises OSError (TRANSIENT)."""
    return max(_positions(directory, _seed(meta, meta.lives[-1]))) if meta.lives else 0


def has_mark(directory: Directory, meta: Meta) -> bool:
    """Return whether the last run has left a mark. That of an empty log is 0. Raises OSError (TRANSIENT)."""
    return bool(meta.lives) and max(_positions(directory, _seed(meta, meta.lives[-1]), missing=-1)) >= 0


def begin_mark(directory: Directory, meta: Meta, run: tuple[int, int], position: int) -> LogMark:
    """Give the next run its first mark, durably, before `meta.json` counts that run. Raises OSError.

    The start has synced the log up to `position`, and the replica will acknowledge all that it finds there. A replica
    can do without a mark, so a full disk is no error.
    """
    seed = _seed(meta, run)
    last = _positions(directory, _seed(meta, meta.lives[-1])) if meta.lives else [0, 0]
    kept = last.index(max(last))  # this block holds until the run is counted
    is_stale = max(_positions(directory, seed)) > position  # the same backup was restored here before, and has run
    file = None
    try:
        file = directory.open(LOCK)
        for block in (1 - kept,) if last[kept] else (0, 1):
            file.pwrite(_record(seed, position).ljust(MARK_BLOCK_BYTES, b"\0"), block * MARK_BLOCK_BYTES)
        file.sync()
    except OSError as error:
        mark = LogMark(file, seed, 0, kept)
        if is_stale:
            mark.close()
            raise
        mark.failure = error.strerror or str(error)
        return mark
    return LogMark(file, seed, position, kept)


def void_mark(directory: Directory) -> None:
    """Empty the file of a locked directory, whose next log may repeat the runs of an earlier one. Raises OSError."""
    with closing(directory.create(LOCK)) as file:
        file.sync()


def has_room(directory: Directory) -> bool:
    """Return whether the file has both its blocks, so that a full disk can't fail a write of the mark."""
    return directory.has(LOCK) and directory.size(LOCK) > MARK_BLOCK_BYTES


def _seed(meta: Meta, run: tuple[int, int]) -> int:
    return xxh64_intdigest(struct.pack("<3Q", meta.disk_id, *run), meta.cell_id)


def _record(seed: int, position: int) -> bytes:
    return _RECORD.pack(xxh64_intdigest(position.to_bytes(8, "little"), seed), position)


def _positions(directory: Directory, seed: int, missing: int = 0) -> list[int]:
    # Returns the position in each block.
    found = [missing, missing]
    for block in range(2):
        try:
            with suppress(struct.error), closing(directory.open(LOCK)) as file:
                data = file.pread(_RECORD.size, block * MARK_BLOCK_BYTES)
                if data == _record(seed, position := _RECORD.unpack(data)[1]):
                    found[block] = position
        except OSError as error:
            if error.errno in TRANSIENT:
                raise
    return found
