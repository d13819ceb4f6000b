"""The disk of one replica: files and names as the page cache shows them, and the part that survives a loss of power.

It implements the Directory of `disk/files.py`. The page cache survives the death of a process. When the power goes,
each sector that was written and not synced is there or not, and so is each name that was made, changed or removed since
the directory was synced. When a sync fails, the kernel takes the data for written: the page cache goes on showing it,
no later sync writes it, and it is lost with the power unless the process writes it again.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from errno import EIO, ENOENT, ENOSPC
from functools import lru_cache
from random import Random

from ...disk.files import Stat
from ...spec.limits import SECTOR_BYTES as SECTOR
from ..checks.invariants import Violation

PAGE = 4096  # the unit in which the kernel writes back

Trouble = Callable[[str], Exception | None]
"""Called before each operation, with its name. None lets the operation happen; an exception ends it."""


class Died(Exception):
    """The process ends in the middle of an operation on its files."""


class SimFile:
    """A file, open or not. A process must not use a file that it removed: another file may have its name by then."""

    __slots__ = ("data", "removed", "unreadable", "_dirty", "_disk", "_inode", "_lost", "_size")

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._inode = disk.inodes = disk.inodes + 1
        self.data = bytearray()  # content that a read returns
        self.removed = ""  # the name that it had when its own process removed it
        self.unreadable = -1  # offset of a byte that the disk can't read
        self._size = 0  # on the disk
        self._dirty: list[tuple[int, bytes, int]] = []  # writes not synced: offset, old content, end
        self._lost: dict[int, bytes] = {}  # sectors that a failed sync did not write, as they are on the disk

    def pread(self, size: int, offset: int) -> bytes:
        """See `File`."""
        if self.removed:
            raise self._misused()
        self._disk.meet("read")
        if offset <= self.unreadable < offset + size:
            raise OSError(EIO, "Input/output error")
        return bytes(memoryview(self.data)[offset : offset + size])

    def pwrite(self, data: bytes | memoryview, offset: int) -> None:
        """See `File`. An error leaves half of the data written, in whole sectors, as the kernel does."""
        if self.removed:
            raise self._misused()
        error = self._disk.error("write")
        if self._disk.capacity and offset + len(data) - len(self.data) > self._disk.free():
            raise OSError(ENOSPC, "No space left on device")
        if error is not None:
            unit = self._disk.block_bytes  # a process is never killed within one
            data = data[: max(0, (offset + len(data) // 2) // unit * unit - offset)]
        written = self.data
        if len(written) < offset:
            written.extend(bytes(offset - len(written)))
        end = offset + len(data)
        self._dirty.append((offset, bytes(written[offset:end]), end))
        written[offset:end] = data
        if error is not None:
            raise error

    def allocate(self, size: int, offset: int) -> bool:
        """See `File`. Like written zeros, the range takes space, may be there in part, and is durable once synced.

        A later write is lost until the file's extents record it. Then its sectors are zeros, as after any lost write.
        """
        if self._disk.allocates:
            # A size from a damaged file may fit no memory. One byte too many fails in the same way.
            self.pwrite(bytes(min(size, len(self.data) + self._disk.free() + 1)), offset)
        return self._disk.allocates

    def _misused(self) -> Violation:
        return Violation(f"{self._disk.path}/{self.removed} is used after it was removed")

    def sync(self) -> None:
        """See `File`."""
        error = self._disk.error("sync")
        if isinstance(error, OSError):
            self._lost = self._on_disk() | self._lost
            self._dirty.clear()
        if error is not None:
            raise error
        if self._lost:
            for offset, _, end in self._dirty:
                for page in range(offset // PAGE, -(-end // PAGE)):
                    for sector in range(page * PAGE, (page + 1) * PAGE, SECTOR):
                        self._lost.pop(sector, None)
        self._dirty.clear()
        self._size = len(self.data)

    def stat(self) -> Stat:
        """See `File`."""
        return Stat(self._inode, len(self.data))

    def close(self) -> None:
        """See `File`."""

    def _on_disk(self) -> dict[int, bytes]:
        # Returns the disk's content, by the offset of the sector, where unsynced writes changed it.
        if not self._dirty:
            return {}
        image = bytearray(self.data)
        for offset, before, end in reversed(self._dirty):
            image[offset:end] = before.ljust(end - offset, b"\0")
        sectors = sorted({
            sector
            for offset, _, end in self._dirty
            for sector in range(offset - offset % SECTOR, end, SECTOR)
        })  # fmt: skip
        return {sector: bytes(image[sector : sector + SECTOR]) for sector in sectors}

    def first_unsynced(self) -> int | None:
        """Return the offset of the first byte that the disk may have otherwise than the page cache."""
        for sector, before in sorted((self._on_disk() | self._lost).items()):
            if (now := self.data[sector : sector + len(before)]) != before:
                return sector + next(at for at, byte in enumerate(before) if now[at : at + 1] != bytes([byte]))
        return None

    def power_cut(self, random: Random) -> None:
        """Keep only the disk's content. A file that was removed is there again if its name is."""
        self.removed = ""
        unsynced = self._on_disk()
        kept = random.choice((0.0, 0.5, 1.0))  # share of the sectors
        size = self._size
        self._spoil_neighbours(unsynced, random)
        for sector, before in unsynced.items():
            if sector not in self._lost and random.random() < kept:
                size = max(size, min(sector + SECTOR, len(self.data)))
            else:
                self._put(sector, before)
        for sector, before in self._lost.items():
            self._put(sector, before)
        del self.data[size:]
        self._dirty.clear()
        self._lost.clear()
        self._size = size

    def _spoil_neighbours(self, unsynced: dict[int, bytes], random: Random) -> None:
        # Some disks write whole blocks. When the power fails meanwhile, the rest of a block may be lost.
        size = self._disk.block_bytes
        for block in {sector // size * size for sector in unsynced}:
            for sector in range(block, min(block + size, len(self.data)), SECTOR):
                if sector not in unsynced and any(self.data[sector : sector + SECTOR]):
                    self._put(sector, random.randbytes(min(SECTOR, len(self.data) - sector)))

    def _put(self, sector: int, data: bytes) -> None:
        self.data[sector : sector + len(data)] = data

    def flip(self, at: int, mask: int) -> None:
        """Change a byte, on the disk and in the page cache."""

        def flipped(data: bytes, start: int) -> bytes:
            if not start <= at < start + len(data):
                return data
            changed = bytearray(data)
            changed[at - start] ^= mask
            return bytes(changed)

        self.data[at] ^= mask
        self._dirty = [(offset, flipped(before, offset), end) for offset, before, end in self._dirty]
        self._lost = {sector: flipped(before, sector) for sector, before in self._lost.items()}

    def damage(self, data: bytes | bytearray) -> None:
        """Replace the contents, on the disk and in the page cache."""
        self.data[:] = data
        self._dirty.clear()
        self._lost.clear()
        self._size = len(data)


def kept_lease_us(disk: Disk) -> int:
    """Return how long grants may last (us) according to the directory, which counts, not the process's memory."""
    return _lease_us(bytes(disk.files["meta.json"].data))


@lru_cache
def _lease_us(meta: bytes) -> int:
    return int(json.loads(meta)["lease_us"])


class Disk:
    """The directory of one replica on its disk."""

    def __init__(self, path: str, block_bytes: int = SECTOR, capacity: int = 0, *, allocates: bool = True) -> None:
        self.path = path
        self.allocates = allocates  # its file system has fallocate(2)
        self.capacity = capacity  # bytes; 0: no limit
        self.block_bytes = block_bytes  # a power cut during a write may destroy up to this much
        self.files: dict[str, SimFile] = {}  # in the page cache
        self.inodes = 0  # files made so far
        self.unlisted: set[str] = set()  # names that `names` misses
        self.trouble: Trouble | None = None
        self.injected = 0  # errors that `trouble` has returned
        self.watch: Callable[[Disk], None] | None = None  # called after a process has renamed a file
        self._kept: dict[str, SimFile] = {}  # on the disk
        self._changes: list[Mapping[str, SimFile | None]] = []  # changes of names that were not synced; None: removed
        self._locked = False

    @property
    def durable_files(self) -> Mapping[str, SimFile]:
        """The files by the names that they had when the directory was synced last."""
        return self._kept

    # --- faults
    def error(self, operation: str) -> Exception | None:
        """Return the exception that ends an operation of that name now, if any."""
        if self.trouble is None or (error := self.trouble(operation)) is None:
            return None
        self.injected += 1
        return error

    def meet(self, operation: str) -> None:
        """Raise the exception that ends an operation of that name now, if any."""
        if (error := self.error(operation)) is not None:
            raise error

    @contextmanager
    def untroubled(self) -> Iterator[None]:
        # For a look by the simulator itself: a pending error is meant for the process.
        trouble, self.trouble = self.trouble, None
        try:
            yield
        finally:
            self.trouble = trouble

    def release(self) -> None:
        """Release the lock of a process that died."""
        self._locked = False

    def power_cut(self, random: Random) -> None:
        """Keep everything that was synced, and some of the rest. No process is left."""
        for change in self._changes:
            if random.random() < 0.5:
                _apply(self._kept, change)
        self._changes.clear()
        self._locked = False
        self.files = dict(self._kept)
        for file in self.files.values():
            file.power_cut(random)

    def lose(self, names: list[str]) -> None:
        """Remove these names for good; a process that has the files open keeps them."""
        gone = dict.fromkeys(names)
        _apply(self.files, gone)
        if not self.files:  # an emptied disk also lacks the files whose removal was not synced
            gone |= {name: None for known in (self._kept, *self._changes) for name in known}
        _apply(self._kept, gone)
        # A power cut draws a number for each change, and pinned seeds depend on that: so empty changes stay.
        self._changes = [{name: file for name, file in old.items() if name not in gone} for old in (*self._changes, {})]

    def put(self, name: str, data: bytes) -> None:
        """Put a file with this content there, or replace the content of the one that is there. All names are synced."""
        file = self.files.get(name) or SimFile(self)
        file.damage(data)
        self.files[name] = file
        self._kept = dict(self.files)  # a rename that is durable in part could leave one file with two names
        self._changes = [{} for _ in self._changes]

    def replace(self, name: str, data: bytes) -> None:
        """Give the name to another file with this content, as rsync does; a process keeps the one that it has open."""
        self.lose([name])
        self.put(name, data)

    # --- Directory
    def enter(self, *, make: bool) -> None:
        """See `Directory`."""

    def claim(self) -> None:
        """See `Directory`."""

    def lock(self, name: str) -> None:
        """See `Directory`."""
        if self._locked and name in self.files:
            raise BlockingIOError
        self._locked = True
        if name not in self.files:
            self._change({name: SimFile(self)})

    def free(self) -> int:
        """See `Directory`."""
        return max(0, self.capacity - sum(len(file.data) for file in self.files.values())) if self.capacity else 1 << 62

    def is_locked(self, name: str) -> bool:
        """See `Directory`."""
        return self._locked and name in self.files

    def names(self) -> list[str]:
        """See `Directory`."""
        return [name for name in self.files if name not in self.unlisted]

    def has(self, name: str) -> bool:
        """See `Directory`."""
        return name in self.files

    def stat(self, name: str) -> Stat | None:
        """See `Directory`."""
        return self.files[name].stat() if name in self.files else None

    def size(self, name: str) -> int:
        """See `Directory`."""
        return len(self._file(name).data)

    def is_at_path(self) -> bool:
        """See `Directory`."""
        return True

    def is_moved(self) -> bool:
        """See `Directory`."""
        return False

    def open(self, name: str) -> SimFile:
        """See `Directory`."""
        self.meet("open")
        return self._file(name)

    def _file(self, name: str) -> SimFile:
        if name not in self.files:
            raise FileNotFoundError(ENOENT, f"{self.path}/{name} is not there")
        return self.files[name]

    def create(self, name: str) -> SimFile:
        """See `Directory`. A file of that name is replaced, not emptied: no process has it open."""
        self.meet("create")
        file = SimFile(self)
        self._change({name: file})
        return file

    def rename(self, old: str, new: str) -> None:
        """See `Directory`."""
        self.meet("rename")
        self._rename({old: None, new: self._file(old)})

    def exchange(self, one: str, other: str) -> None:
        """See `Directory`."""
        self.meet("rename")
        self._rename({one: self._file(other), other: self._file(one)})

    def _rename(self, change: Mapping[str, SimFile | None]) -> None:
        self._change(change)
        if self.watch is not None:
            self.watch(self)

    def unlink(self, name: str) -> None:
        """See `Directory`."""
        self.meet("unlink")
        self._file(name).removed = name
        self._change({name: None})

    def _change(self, change: Mapping[str, SimFile | None]) -> None:
        self._changes.append(change)
        _apply(self.files, change)

    def sync(self) -> None:
        """See `Directory`. A failed sync leaves the changes to the next one: file systems have a journal for names."""
        self.meet("sync_directory")
        self._kept = dict(self.files)
        self._changes.clear()

    def close(self) -> None:
        """See `Directory`."""
        self._locked = False


def _apply(names: dict[str, SimFile], change: Mapping[str, SimFile | None]) -> None:
    for name, file in change.items():
        if file is None:
            names.pop(name, None)
        else:
            names[name] = file
