"""Notices that files of a running replica are removed or replaced, and makes the small ones again.

An open file takes writes and syncs without an error after it has lost its name, so only a look at the names shows it.
"""

from collections.abc import Collection

from .datadir import DataDir
from .names import LOCK, snapshot_instance, snapshot_name
from .scrub import Lost
from .segments import SEGMENT_HEADER_BYTES, file_name
from .storage import Storage


class Presence:
    """Knows which files a replica has open. Its methods raise OSError, and only one thread may use it at a time."""

    def __init__(self, data_dir: DataDir, storage: Storage) -> None:
        self._data_dir, self._directory, self._storage = data_dir, data_dir.directory, storage
        self._inodes: dict[str, int] = {}  # of the lock and the log's open file, when first seen
        self._lacks_mark = False  # the log's mark still goes to a former lock

    def look(self, end: int) -> tuple[Lost | None, bool]:
        """Return the last loss that needs a snapshot, and whether `remake` has work. The log ends at `end`."""
        names, meta = {*self._directory.names()}, self._data_dir.meta
        size = meta.segment_bytes
        last = file_name(end // size)  # the writer checks the next one when it gets there
        self._inodes = {name: inode for name, inode in self._inodes.items() if name in (LOCK, last)}
        lacks_small = not self._is_same(LOCK, names) or self._lacks_mark or self._data_dir.lacks_records()
        if not self._is_whole(last, names):
            return Lost(last, position=(end // size + 1) * size - 1), lacks_small
        for number in range(end // size - 1, meta.begins.position // size - 1, -1):
            if file_name(number) not in names:
                return Lost(file_name(number), position=(number + 1) * size - 1), lacks_small
        if max(filter(None, map(snapshot_instance, names)), default=0) < meta.begins.instance:
            return Lost(snapshot_name(meta.begins.instance), snapshot=meta.begins.instance), lacks_small
        return None, lacks_small

    def remake(self) -> None:
        """Lock the directory again if need be, and write its small files. A missing directory is never made anew."""
        if not self._is_same(LOCK, self._directory.names()):
            self._directory.lock(LOCK)  # first: another process may have taken the directory
            self._inodes[LOCK], self._lacks_mark = self._directory.inode(LOCK), True
        self._data_dir.remake()
        if self._lacks_mark and self._storage.mark is not None:
            self._storage.mark.reopen(self._directory)
        self._lacks_mark = False

    def has_file_after(self, position: int) -> bool:
        """Return whether the log's next file is prepared."""
        return file_name(position // self._data_dir.meta.segment_bytes + 1) in self._directory.names()

    def _is_whole(self, name: str, names: Collection[str]) -> bool:
        size = SEGMENT_HEADER_BYTES + self._data_dir.meta.segment_bytes
        return self._is_same(name, names) and self._directory.size(name) == size

    def _is_same(self, name: str, names: Collection[str]) -> bool:
        if name not in names:
            return False
        inode = self._directory.inode(name)
        return self._inodes.setdefault(name, inode) == inode
