"""Notices that files of a running replica are removed or replaced, and makes the small ones again.

An open file takes writes and syncs without an error after it has lost its name. So each name is compared with the file
that got the writes (`Storage.inode_of`). A listing of the directory is no evidence.
"""

from collections.abc import Iterator
from contextlib import closing
from typing import NamedTuple

from .datadir import DataDir
from .names import LOCK
from .scrub import Lost, check_log, lost_snapshot
from .segments import SEGMENT_HEADER_BYTES, file_name
from .storage import Storage


class Copy(NamedTuple):
    """A file that has the name of a finished file of the log. It may lack the last writes to that one."""

    number: int
    inode: int


class Look(NamedTuple):
    """The result of one look at the files."""

    lost: Lost | None  # the last loss that needs a snapshot
    copy: Copy | None  # one for `check_copy`
    lacks_small: bool  # `remake` has work


class Presence:
    """Knows which files a replica has written. Its methods raise OSError, and only one thread may use it at a time."""

    def __init__(self, data_dir: DataDir, storage: Storage, end: int) -> None:
        """Begin with a log that ends at `end`."""
        self._data_dir, self._directory, self._storage = data_dir, data_dir.directory, storage
        self._size = data_dir.meta.segment_bytes
        self._end = end  # at the last look
        self._groups = {end // self._size: end}  # for each file of this run: a group at or before its first write
        self._inodes: dict[int, int] = {}  # of those that are finished; 0: it is unknown
        self._lacks_mark = False  # the log's mark still goes to a former lock

    def look(self, end: int) -> Look:
        """Compare the files with a log that ends at `end`."""
        directory, begins, size = self._directory, self._data_dir.meta.begins, self._size
        self._follow(begins.position // size, end)
        lacks_small = not directory.is_locked(LOCK) or self._lacks_mark or self._data_dir.lacks_records()
        copy = None
        for number in range(end // size, begins.position // size - 1, -1):  # the writer checks those after the end
            is_open = number == end // size
            written = self._storage.inode_of(number) if is_open else self._inodes.get(number)
            found = directory.stat(file_name(number))
            is_other = found is not None and written not in (None, found.inode)
            if found is None or found.size != SEGMENT_HEADER_BYTES + size or (is_other and is_open):
                return Look(self.loss_of(number), None, lacks_small)
            if is_other:
                copy = Copy(number, found.inode)
        return Look(lost_snapshot(directory, begins.instance), copy, lacks_small)

    def _follow(self, first: int, end: int) -> None:
        for number in range(self._end // self._size, end // self._size):
            self._inodes[number] = self._storage.inode_of(number) or 0
            self._groups[number + 1] = self._end
        self._end = end
        for known in self._inodes, self._groups:
            while known and (oldest := next(iter(known))) < first:
                del known[oldest]

    def loss_of(self, number: int) -> Lost:
        """Return the loss of the log's file with that number."""
        return Lost(file_name(number), position=(number + 1) * self._size - 1)

    def check_copy(self, copy: Copy) -> Iterator[int]:
        """Check a copy, as the generators of `scrub.py` do. One that has all writes becomes the log's file."""
        meta = self._data_dir.meta
        position = max(self._groups[copy.number], meta.begins.position)
        for size in check_log(self._directory, meta, position, self._end):
            if (position := position + size) >= (copy.number + 1) * self._size:
                break
            yield size
        with closing(self._directory.open(file_name(copy.number))) as file:
            file.sync()
        self._directory.sync()
        self._inodes[copy.number] = copy.inode

    def remake(self) -> None:
        """Lock the directory again if need be, and write its small files. A missing directory is never made anew."""
        if not self._directory.is_locked(LOCK):
            self._directory.lock(LOCK)  # first: another process may have taken the directory
            self._lacks_mark = True
        self._data_dir.remake()
        if self._lacks_mark and self._storage.mark is not None:
            self._storage.mark.reopen(self._directory)
        self._lacks_mark = False

    def has_file_after(self, position: int) -> bool:
        """Return whether the log's next file is prepared."""
        return self._directory.has(file_name(position // self._size + 1))
