"""The segment files of one replica's log.

A file has its full length and all its blocks, reads as zeros and is synced, before the log is written to it. A file
under preparation has another name, so every `log.*` is complete.

On ext4 and XFS, which reserve the blocks that a first write needs for its metadata, the blocks are only allocated: to
fill them with zeros would write the log twice. But the first write to such a block changes metadata, which its sync
must write as well. For a small group that costs more than zeros. So while groups average less than 32 KiB, and each is
synced, 256 KiB of zeros are written ahead of them. These change nothing that a read returns.

`write` creates the next file before it writes a group that reaches the end of a file. So a log that ends where its last
file ends has lost a file. Only the last two files written to may hold data that was not synced. So
a group may wait for the sync of an older file, or for that of a new one, which flushes all that the disk has cached. To
keep those short, both edges sync after UNSYNCED_BYTES under any policy.

If there is no space, no descriptor or no directory for the next file (NoSpace), nothing was written to the log, and the
caller may try again. All other errors are final. `limit` is where the log should end in that case. A prepared file
stays open until it is written to, since there may be no descriptor left by then.

Appending (`write`, `sync`) and reading (`read`) may run in two threads, but each in only one thread at a time.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, closing, nullcontext
from errno import EAGAIN, ENOMEM, ENOSPC
from math import inf

from ..spec.limits import SMALL_GROUP_BYTES, ZEROS_AHEAD_BYTES
from .files import EXHAUSTED, PASSING, TRANSIENT, UNFINISHED, Directory, File, LostState, Stat
from .log_mark import LogMark
from .recovery import Recovery
from .removal import remove_replaced, remove_unfinished, remove_unused
from .segments import (
    SEGMENT_HEADER_BYTES,
    BadSegment,
    Piece,
    SegmentHeader,
    check_header,
    encode_header,
    file_name,
    file_number,
    pieces,
    reserve_bytes,
)

SLICE_BYTES = 1 << 20  # large writes are synced in slices, so that no other sync waits long


class StorageError(LostState):
    """The log's files are missing, damaged or of another replica."""


def log_damaged(instance: int) -> StorageError:
    """Return the error that ends a replica when an instance on its disk is not as it was written (PML 5.1)."""
    return StorageError(f"log corrupt: instance {instance} is damaged")


class SyncFailed(OSError):
    """The sync of a new file failed."""


class NoSpace(OSError):
    """The next file can't be prepared for now."""


class Storage:
    """The log's files. Every operation that fails raises OSError, which must end the process, except for NoSpace."""

    def __init__(
        self, directory: Directory, header: SegmentHeader, *, fresh: bool,
        preparing: AbstractContextManager[object] | None = None, begins: int = 0,
    ) -> None:
        """Check all files. Raises StorageError, OSError.

        The log begins at position `begins`: files before that are ignored. `fresh` creates the first file if it is
        missing. `preparing` is a lock, for callers that run `prepare` in a separate thread.
        """
        self.directory = directory
        self.header = header
        self.segment_bytes = header.segment_bytes
        self.headroom = 0  # bytes of the disk that a new file must leave free
        # Bytes of files that an edge keeps ready behind the log's end. Writes are refused only once a file can't be
        # made, so the largest one must fit before that. Without this, half a file is sure to lie ahead.
        self.ahead = 0
        self.zeroes_ahead = False  # of small groups: for callers that sync each group in allocated files
        self.mark: LogMark | None = None  # of a replica that runs; each sync advances it
        # The inode of the file with a number that has got the writes of this run, from the descriptor that wrote them.
        # 0: that file was cut short meanwhile. None: it is unknown. A writer with its own descriptors replaces this.
        self._written_to: dict[int, int] = {}
        self.inode_of: Callable[[int], int | None] = self._written_to.get
        self._written = 0  # the end of the last group
        self._usual_bytes = 0  # of a group, smoothed
        self._zeroed = 0  # zeros were written ahead of the log up to this position
        self._preparing = preparing or nullcontext()
        self._begun: tuple[File, int] | None = None  # the file under preparation, and how many bytes of it are done
        self._made: dict[int, File] = {}  # open files that `write` has not used yet, by number
        self._inodes: dict[int, int] = {}  # of those that no group has needed yet
        self._open: dict[int, File] = {}  # files being written, by number
        self._dirty: set[int] = set()  # numbers of files written to since they were synced
        self._failed: OSError | None = None  # the error of the first sync that failed
        # The file of the last read, by number. A read takes it out meanwhile, so `drop_before` never closes it in use.
        self._reading: dict[int, File] = {}
        self.first = begins // self.segment_bytes  # number of the first file
        self.files = self._check_files()  # number of the next file
        if self.files == self.first:
            if not fresh:
                raise StorageError(f"lost state: {self._path(self.first)} is missing")
            self.prepare(self.first)

    @property
    def end(self) -> int:
        """First position after the existing files."""
        return self.files * self.segment_bytes

    @property
    def limit(self) -> int:
        """Where the log should end while no file can be prepared."""
        return self.end - reserve_bytes(self.segment_bytes)

    def _path(self, number: int) -> str:
        return f"{self.directory.path}/{file_name(number)}"

    def _check_files(self) -> int:
        found = map(file_number, self.directory.names())
        numbers = sorted(number for number in found if number is not None and number >= self.first)
        for expected, number in enumerate(numbers, self.first):
            path = self._path(expected)
            if number != expected:
                raise StorageError(f"lost state: {path} is missing")
            size, want = self.directory.size(file_name(number)), SEGMENT_HEADER_BYTES + self.segment_bytes
            if size != want:
                raise StorageError(f"lost state: {path} has {size} bytes, want {want}")
            file = self.directory.open(file_name(number))
            try:
                check_header(file.pread(SEGMENT_HEADER_BYTES, 0), self.header._replace(number=number))
            except BadSegment as error:
                raise StorageError(f"log corrupt: {path}: {error}") from None
            except OSError as error:
                if error.errno in TRANSIENT:
                    raise
                raise StorageError(f"lost state: {path} can't be read: {error.strerror}") from None
            finally:
                file.close()
        return self.first + len(numbers)

    def drop_before(self, position: int, remove: Callable[[str], None] | None = None) -> None:
        """Unlink, or `remove`, the files whose part of the log ends before `position`: the log begins there now."""
        self.first = position // self.segment_bytes  # first: a read that finds no file any more sees why
        for files in (self._made, self._reading):  # a file keeps its blocks while it is open
            _close(files, self.first)
        for written in list(self._written_to):
            if written < self.first:
                self._written_to.pop(written, None)
        for name in sorted(self.directory.names()):
            number = file_number(name)
            if number is not None and number < self.first:
                remove_replaced(self.directory, name, remove)

    def read(self, position: int, size: int) -> bytes:
        """Return exactly these bytes of the log.

        Raises OSError for a temporary lack of resources (TRANSIENT), and for a part that was compacted. Raises
        StorageError if a file is missing, too short or unreadable: then no other replica can rely on this one.
        """
        try:
            return b"".join([self._read(piece) for piece in pieces(position, size, self.segment_bytes)])
        except MemoryError:
            raise OSError(ENOMEM, "Cannot allocate memory") from None

    def _read(self, piece: Piece) -> bytes:
        path = self._path(piece.number)
        try:
            file = self._reading.pop(piece.number, None) or self._file_to_read(piece.number)
            try:
                data = file.pread(piece.size, piece.offset)
            finally:
                self._reading[piece.number] = file
        except OSError as error:
            if error.errno in TRANSIENT:
                raise
            raise StorageError(f"lost state: {path} can't be read: {error.strerror or error}") from None
        if len(data) != piece.size:
            raise self._lack(piece.number, f"ends at byte {piece.offset + len(data)}")
        return data

    def _lack(self, number: int, how: str) -> Exception:
        # Another thread may be removing the file, which is no loss.
        if number < self.first:
            return OSError(EAGAIN, "That part of the log was compacted")
        return StorageError(f"lost state: {self._path(number)} {how}")

    def _file_to_read(self, number: int) -> File:
        try:
            file = self.directory.open(file_name(number))
        except FileNotFoundError:
            raise self._lack(number, "is missing") from None
        _close(self._reading)
        return file

    def write(self, position: int, data: bytes) -> None:
        """Write all of `data` at `position`; `sync` makes it durable. After NoSpace nothing has been written."""
        if self._inodes:
            self._forget_lost(position, len(data))
        if (position + len(data)) // self.segment_bytes >= self.files:
            self.prepare((position + len(data)) // self.segment_bytes)
        parts = pieces(position, len(data), self.segment_bytes)
        if self._dirty and min(self._dirty) < parts[-1].number - 1:
            self.sync()
        files = [self._file_to_write(piece.number) for piece in parts]  # open all of them before writing to one
        view = memoryview(data)
        for piece, file in zip(parts, files, strict=True):
            self._dirty.add(piece.number)
            self._put(piece, file, view[: piece.size])
            view = view[piece.size :]
        self._written = position + len(data)
        if self.zeroes_ahead:
            self._zero_ahead(parts[-1].number, position + len(data), len(data))

    def _put(self, piece: Piece, file: File, data: bytes | memoryview) -> None:
        fills = piece.offset + piece.size == SEGMENT_HEADER_BYTES + self.segment_bytes  # which would hide a cut
        if fills or piece.number not in self._written_to:
            self._note_inode(piece.number, file)
        file.pwrite(data, piece.offset)

    def _note_inode(self, number: int, file: File) -> None:
        inode, size = file.stat()
        if self._written_to.get(number) != 0:
            self._written_to[number] = inode if size == SEGMENT_HEADER_BYTES + self.segment_bytes else 0

    def _forget_lost(self, position: int, size: int) -> None:
        # A prepared file may wait for days. If it was removed meanwhile, it is made again for its first group.
        for number in range(position // self.segment_bytes, (position + size) // self.segment_bytes + 1):
            inode = self._inodes.pop(number, None)
            if inode is not None and number * self.segment_bytes >= position and self._is_lost(number, inode):
                with self._preparing:
                    self._give_up(file_name(self.files) + UNFINISHED)
                    for later in range(number, self.files):
                        self._inodes.pop(later, None)
                        self._written_to.pop(later, None)
                        if later in self._made:
                            self._made.pop(later).close()
                    self.files = number

    def _is_lost(self, number: int, inode: int) -> bool:
        return self.directory.stat(file_name(number)) != Stat(inode, SEGMENT_HEADER_BYTES + self.segment_bytes)

    def _zero_ahead(self, number: int, end: int, size: int) -> None:
        # The log ends in the file with this number, after a group of that size.
        self._usual_bytes = (7 * self._usual_bytes + size) // 8
        if self._usual_bytes < SMALL_GROUP_BYTES and self._zeroed < end + SMALL_GROUP_BYTES:
            start = max(self._zeroed, end)
            self._zeroed = min(start + ZEROS_AHEAD_BYTES, (number + 1) * self.segment_bytes)
            for piece in pieces(start, self._zeroed - start, self.segment_bytes):
                self._put(piece, self._open[number], bytes(piece.size))

    def sync(self) -> None:
        """Make everything written so far durable, older files first: a log must not have holes."""
        if self._failed is not None:
            raise self._failed  # the kernel reports it once, and then treats the lost pages as written
        for number in sorted(self._dirty):
            try:
                self._open[number].sync()
            except OSError as error:
                self._failed = error
                raise
            self._dirty.discard(number)
        if self.mark is not None:
            self.mark.write(self._written)
        for number in sorted(self._open)[:-1]:
            self._open.pop(number).close()

    def _file_to_write(self, number: int) -> File:
        if number not in self._open:
            made = self._made.pop(number, None)
            self._open[number] = self.directory.open(file_name(number)) if made is None else made
        return self._open[number]

    def open_last(self, position: int) -> None:
        """Open the files from that position on, since they may be removed before `write` needs them."""
        for number in range(position // self.segment_bytes, self.files):
            if number not in self._made and number not in self._open:
                self._made[number] = self.directory.open(file_name(number))
            file = self._made.get(number) or self._open[number]
            self._inodes[number] = file.stat().inode
            if number == position // self.segment_bytes:
                self._note_inode(number, file)

    def prepare(self, number: int) -> None:
        """Create the missing files up to that number, each complete and durable. Raises NoSpace."""
        with self._preparing:
            while self.files <= number:
                try:
                    file = self._made[self.files] = self._make(self.files)
                    self._inodes[self.files] = file.stat().inode
                except OSError as error:
                    if error.errno in PASSING:
                        raise NoSpace(error.errno, error.strerror) from None
                    raise
                self.files += 1

    def _make(self, number: int) -> File:
        name = file_name(number)
        self._leave_headroom(name + UNFINISHED)
        if self._begun is None:
            self._begun = self.directory.create(name + UNFINISHED), 0
        file, done = self._begun
        if not done:
            file.pwrite(encode_header(self.header._replace(number=number)), 0)
            done = SEGMENT_HEADER_BYTES
        try:
            if done == SEGMENT_HEADER_BYTES and self._allocate(file, name + UNFINISHED):
                done += self.segment_bytes
                _sync_new(file)
                self._begun = file, done
            while done < SEGMENT_HEADER_BYTES + self.segment_bytes:
                done = _zero(file, done, SEGMENT_HEADER_BYTES + self.segment_bytes)
                self._begun = file, done
        except SyncFailed:
            # The file's content can't be trusted: the next attempt begins with an empty file.
            self._begun = None
            file.close()
            raise
        try:
            self.directory.rename(name + UNFINISHED, name)
        except FileNotFoundError:  # it was removed meanwhile
            self._begun = None
            file.close()
            raise
        self.directory.sync()
        self._begun = None
        return file

    def _allocate(self, file: File, name: str) -> bool:
        try:
            return file.allocate(self.segment_bytes, SEGMENT_HEADER_BYTES)
        except OSError as error:
            if error.errno in EXHAUSTED:  # it may have got all the space that was left
                self._give_up(name)
            raise

    def _give_up(self, name: str) -> None:
        if (begun := self._begun) is not None:
            self._begun = None
            begun[0].close()
            remove_unfinished(self.directory, name)

    def _leave_headroom(self, name: str) -> None:
        begun = self._begun
        if self.headroom and self.directory.free() + (begun[1] if begun else 0) < self.headroom + self.segment_bytes:
            self._give_up(name)
            raise OSError(ENOSPC, "No space left on device")

    def settle(self, found: Recovery, doubtful: int) -> None:
        """Make the part that recovery accepted durable, and zero the part that it rejected.

        The accepted part may still be in the page cache only: the process that wrote it may have been killed before it
        synced. From position `doubtful` on a sync may not even help: after a failed sync the kernel treats the lost
        pages as written, and the next sync succeeds without writing them. So that part is written again. The rejected
        part must not be read as the tail of a later write.
        """
        if found.dirty > found.position:
            self._cut(found.position, found.dirty)
        while doubtful < found.position:
            size = min(SLICE_BYTES, found.position - doubtful)
            for piece in pieces(doubtful, size, self.segment_bytes):
                file = self._file_to_write(piece.number)
                file.pwrite(file.pread(piece.size, piece.offset), piece.offset)
                file.sync()
            doubtful += size
        self._made, self._open = self._made | self._open, {}  # the compiled writer never uses them, nor closes them
        self._dirty.clear()
        for number in range(self.first, self.files):
            with closing(self.directory.open(file_name(number))) as file:
                file.sync()

    def _cut(self, position: int, dirty: int) -> None:
        piece = pieces(position, dirty - position, self.segment_bytes)[0]
        at, end = piece.offset, piece.offset + piece.size
        while at < end:
            at = _zero(self._file_to_write(piece.number), at, end)
        _close(self._reading)  # recovery read to the end, and another file will have that number
        while self.files > piece.number + 1:
            remove_unused(self.directory, file_name(self.files - 1))
            self.directory.sync()  # one by one: a crash of the machine must not leave a gap
            self.files -= 1

    def close(self) -> None:
        """Close all files without syncing them."""
        for files in (self._reading, self._open, self._made):
            _close(files)
        if self._begun is not None:
            self._begun[0].close()
        if self.mark is not None:
            self.mark.close()


def _close(files: dict[int, File], before: float = inf) -> None:
    # Closes the files with a lower number, except for those that another thread takes out first.
    for number in list(files):
        if number < before and (file := files.pop(number, None)) is not None:
            file.close()


def _zero(file: File, start: int, end: int) -> int:
    # Fills a slice from `start` on with zeros, durably, and returns its end.
    size = min(SLICE_BYTES, end - start)
    file.pwrite(bytes(size), start)
    _sync_new(file)
    return start + size


def _sync_new(file: File) -> None:
    try:
        file.sync()
    except OSError as error:
        raise SyncFailed(error.errno, error.strerror) from None
