"""The file system interface of the log. `server/files.py` implements it on real files, the simulator in memory.

Every operation that fails raises OSError. Data written to a file is durable once `File.sync` has returned. Names that
were created, changed or removed are durable once `Directory.sync` has returned.
"""

from errno import EAGAIN, EDQUOT, EINTR, EMFILE, ENFILE, ENOENT, ENOMEM, ENOSPC
from typing import NamedTuple, Protocol

EXHAUSTED = frozenset({ENOSPC, EDQUOT, EMFILE, ENFILE})  # out of space or descriptors, perhaps not for long
# A new file that fails so does not end a running replica. ENOENT: it was removed meanwhile, or its directory was.
PASSING = EXHAUSTED | {ENOENT}
UNFINISHED = ".new"  # suffix of a file while it is written; after a crash such a file is removed
OBSOLETE = ".obsolete"  # suffix of a large file while it is removed in steps; a start removes the rest
ARRIVING = ".part"  # suffix of another replica's snapshot while it is received; the next process resumes it
TRANSIENT = frozenset({ENOMEM, EMFILE, ENFILE, EINTR, EAGAIN})  # a read may succeed later; after other errors not


class OneLine(Exception):
    """An error whose text is one line, even if it quotes a damaged file."""

    def __str__(self) -> str:
        return " ".join(super().__str__().splitlines())


class LostState(OneLine):
    """A replica's disk has lost something, or may have: its promises and acknowledgements can't be relied on.

    The text is one line. A replica of a larger cell then rebuilds from the others.
    """


class Stat(NamedTuple):
    """What identifies a file."""

    inode: int  # never 0; it differs for any other file that exists at the same time
    size: int


class Readable(Protocol):
    """An open file that is only read."""

    def pread(self, size: int, offset: int) -> bytes:
        """Return `size` bytes from `offset` on, fewer at the end of the file."""

    def close(self) -> None: ...


class File(Readable, Protocol):
    """An open file."""

    def pwrite(self, data: bytes | memoryview, offset: int) -> None:
        """Write all of `data` at `offset`."""

    def allocate(self, size: int, offset: int) -> bool:
        """Add `size` zeros at `offset`, the end of the file, and reserve their space without writing them.

        Return False, and do nothing, if the file system can't. After an error the file may have a part of them.
        """

    def sync(self) -> None:
        """Make everything written to the file so far durable, also data written through other descriptors."""

    def stat(self) -> Stat:
        """Describe this file, whatever has become of its name."""


class Directory(Protocol):
    """A flat directory of files. Only `path` may be used before `enter`."""

    path: str

    def enter(self, *, make: bool) -> None:
        """Open the directory; `make` creates it first if it is missing. Raises FileNotFoundError."""

    def claim(self) -> None:
        """Make the directory readable by its owner only, if this process is that, and make its name durable."""

    def lock(self, name: str) -> None:
        """Lock the file of that name until `close` or the next call, and create it if needed.

        Raises BlockingIOError if another process holds the lock.
        """

    def is_locked(self, name: str) -> bool:
        """Return whether that name still leads to the file that `lock` has locked."""

    def names(self) -> list[str]:
        """List the files. One that another program renames meanwhile may be missing: only `has` shows an absence."""

    def has(self, name: str) -> bool:
        """Return whether there is such a file."""

    def stat(self, name: str) -> Stat | None:
        """Describe a file; None if there is no such file."""

    def free(self) -> int:
        """Return the free space in bytes."""

    def size(self, name: str) -> int: ...

    def is_at_path(self) -> bool:
        """Return whether `path` still leads to this directory."""

    def is_moved(self) -> bool:
        """Return whether the directory still exists, but its path no longer leads to it."""

    def open(self, name: str) -> File:
        """Open a file for reading and writing."""

    def create(self, name: str) -> File:
        """Create a file, or empty an existing one, and open it for reading and writing."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file. It replaces a file that has the new name."""

    def exchange(self, one: str, other: str) -> None:
        """Swap the names of two files atomically. Fails with EINVAL or ENOSYS where that is not supported."""

    def unlink(self, name: str) -> None: ...

    def sync(self) -> None: ...

    def close(self) -> None:
        """Close the directory, not its files, and release the lock."""
