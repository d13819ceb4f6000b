"""The interfaces of `disk/files.py`, implemented with the operating system's files."""

import ctypes
import errno
import fcntl
import mmap
import os
import signal
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Lock

from ..disk.files import Stat
from .loggers import log

RENAME_EXCHANGE = 2  # flag of Linux's renameat2
# See ioctl_iflags(2). The numbers say that the argument is a long, but the kernel takes an int.
FS_IOC_GETFLAGS = 2 << 30 | struct.calcsize("l") << 16 | ord("f") << 8 | 1
FS_IOC_SETFLAGS = 1 << 30 | struct.calcsize("l") << 16 | ord("f") << 8 | 2
FS_NOCOW_FL = 0x00800000
BTRFS_MAGIC, ZFS_MAGIC, EXT4_MAGIC, XFS_MAGIC = 0x9123683E, 0x2FC12FC1, 0xEF53, 0x58465342  # `f_type` of statfs(2)
STATFS_BYTES = 256  # more than struct statfs has on any processor
SPARES = 4  # descriptors: for the next log file, a read of the log, a snapshot, and a small file


class OsFile:
    """An open file."""

    __slots__ = ("_directory", "_file")

    def __init__(self, directory: OsDirectory, file: int) -> None:
        self._directory = directory
        self._file = file

    def pread(self, size: int, offset: int) -> bytes:
        """See `File`."""
        return os.pread(self._file, size, offset)

    def pread_uncached(self, size: int, offset: int) -> bytes:
        """Do the same from the device, where the file system can."""
        skipped, flags = offset % mmap.PAGESIZE, fcntl.fcntl(self._file, fcntl.F_GETFL)
        length = (skipped + size) // mmap.PAGESIZE * mmap.PAGESIZE + mmap.PAGESIZE
        try:
            fcntl.fcntl(self._file, fcntl.F_SETFL, flags | os.O_DIRECT)
            with mmap.mmap(-1, length) as pages:  # O_DIRECT needs an aligned buffer, offset and length
                return pages[skipped : min(os.preadv(self._file, [pages], offset - skipped), skipped + size)]
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
        finally:
            fcntl.fcntl(self._file, fcntl.F_SETFL, flags)
        return self.pread(size, offset)

    def pwrite(self, data: bytes | memoryview, offset: int) -> None:
        """See `File`."""
        view = memoryview(data)
        while view:
            written = os.pwrite(self._file, view, offset)
            view = view[written:]
            offset += written

    def allocate(self, size: int, offset: int) -> bool:
        """See `File`."""
        if not allocates_safely(self._directory.path):
            return False
        libc = ctypes.CDLL(None, use_errno=True)  # posix_fallocate would write a byte to each block where this fails
        while libc.fallocate(self._file, 0, ctypes.c_int64(offset), ctypes.c_int64(size)):
            if (error := ctypes.get_errno()) in (errno.EOPNOTSUPP, errno.ENOSYS):  # such as ext4 without extents
                return False
            if error != errno.EINTR:
                raise OSError(error, os.strerror(error))
        return True

    def sync(self) -> None:
        """Call fdatasync, which syncs the size with the data."""
        os.fdatasync(self._file)

    def stat(self) -> Stat:
        """See `File`."""
        return _stat(os.fstat(self._file))

    def close(self) -> None:
        """See `File`."""
        self._directory.close_file(self._file)


class OsDirectory:
    """An open directory, with spare descriptors.

    When the process has no descriptor left, a spare one is closed so that a file can still be opened. Closing a file
    takes a spare one back. So opening files works as long as few are open at a time.
    """

    _access = os.O_RDWR

    def __init__(self, path: Path) -> None:
        self.path = str(path)
        self._directory = -1
        self._lock = -1
        self._spares: list[int] = []
        self._sparing = Lock()  # if two threads closed the same descriptor, the second could close another file
        self._naming = Lock()  # threads share one position in the directory, and a listing may miss a renamed file

    def spare(self) -> None:
        """Take the spare descriptors, as far as any are free."""
        with self._sparing, suppress(OSError):
            while len(self._spares) < SPARES:
                self._spares.append(os.dup(self._directory))

    def close_file(self, file: int) -> None:
        """Close a file. If a spare descriptor is missing, this one is never free: a new connection could take it."""
        with self._sparing, suppress(OSError):
            if len(self._spares) < SPARES and self._directory >= 0:
                self._spares.append(os.dup2(self._directory, file, inheritable=False))
                return
        os.close(file)

    def enter(self, *, make: bool) -> None:
        """See `Directory`."""
        if self._directory >= 0:
            return
        if make:
            Path(self.path).mkdir(mode=0o700, parents=True, exist_ok=True)
        self._directory = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self.spare()

    def claim(self) -> None:
        """See `Directory`."""
        with suppress(PermissionError):  # a volume often belongs to root, and a group may write to it
            os.fchmod(self._directory, 0o700)
        _write_in_place(self._directory)
        try:
            parent = os.open(Path(self.path).parent, os.O_RDONLY | os.O_DIRECTORY)
        except PermissionError:
            return  # so another program has made the directory
        try:
            os.fsync(parent)
        except OSError as error:
            if error.errno != errno.EINVAL:  # some file systems can't sync directories
                raise
        finally:
            os.close(parent)

    def lock(self, name: str) -> None:
        """See `Directory`."""
        if self._lock >= 0:  # its file was removed
            former, self._lock = self._lock, -1
            os.close(former)
        file = self._open(name, os.O_CREAT)
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(file)
            raise
        self._lock = file
        _write_in_place(self._lock)  # it holds the log's mark, and is older than the directory's flag

    def is_locked(self, name: str) -> bool:
        """See `Directory`."""
        named = self.stat(name)
        return self._lock >= 0 and named is not None and named.inode == os.fstat(self._lock).st_ino

    def names(self) -> list[str]:
        """See `Directory`."""
        with self._naming:
            os.lseek(self._directory, 0, os.SEEK_SET)  # btrfs lists only what existed at the last rewind
            try:
                return self._with_spares(lambda: os.listdir(self._directory))  # it duplicates the descriptor
            finally:
                self.spare()

    def has(self, name: str) -> bool:
        """See `Directory`."""
        return self.stat(name) is not None

    def stat(self, name: str) -> Stat | None:
        """See `Directory`."""
        try:
            return _stat(os.stat(name, dir_fd=self._directory))
        except FileNotFoundError:
            return None

    def free(self) -> int:
        """See `Directory`."""
        found = os.fstatvfs(self._directory)
        return found.f_bavail * found.f_frsize

    def size(self, name: str) -> int:
        """See `Directory`."""
        return os.stat(name, dir_fd=self._directory).st_size

    def is_at_path(self) -> bool:
        """See `Directory`."""
        try:
            return os.path.samestat(Path(self.path).stat(), os.fstat(self._directory))
        except (FileNotFoundError, NotADirectoryError, PermissionError):
            return False

    def is_moved(self) -> bool:
        """See `Directory`."""
        return not self.is_at_path() and os.fstat(self._directory).st_nlink > 0

    def open(self, name: str) -> OsFile:
        """See `Directory`."""
        return OsFile(self, self._open(name, 0))

    def create(self, name: str) -> OsFile:
        """See `Directory`."""
        file = self._open(name, os.O_CREAT | os.O_TRUNC)
        _write_in_place(file)  # the directory may have another owner, or be older, and then passes on nothing
        return OsFile(self, file)

    def _open(self, name: str, flags: int) -> int:
        flags |= self._access | os.O_CLOEXEC
        return self._with_spares(lambda: os.open(name, flags, 0o600, dir_fd=self._directory))

    def _with_spares[T](self, opens: Callable[[], T]) -> T:
        while True:
            try:
                return opens()
            except OSError as error:
                if error.errno not in (errno.EMFILE, errno.ENFILE):
                    self.spare()  # one may have been closed in vain
                    raise
                with self._sparing:
                    if not self._spares:
                        raise
                    os.close(self._spares.pop())

    def rename(self, old: str, new: str) -> None:
        """See `Directory`."""
        with self._naming:
            os.rename(old, new, src_dir_fd=self._directory, dst_dir_fd=self._directory)

    def exchange(self, one: str, other: str) -> None:
        """See `Directory`."""
        libc = ctypes.CDLL(None, use_errno=True)
        if not hasattr(libc, "renameat2"):
            raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
        with self._naming:
            if libc.renameat2(self._directory, one.encode(), self._directory, other.encode(), RENAME_EXCHANGE):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def unlink(self, name: str) -> None:
        """See `Directory`."""
        os.unlink(name, dir_fd=self._directory)

    def sync(self) -> None:
        """See `Directory`."""
        os.fsync(self._directory)

    def close(self) -> None:
        """See `Directory`."""
        with self._naming, self._sparing:
            for file in (self._lock, *self._spares, self._directory):
                if file >= 0:
                    os.close(file)
            self._lock, self._spares, self._directory = -1, [], -1


class ReadOnlyDirectory(OsDirectory):
    """An open directory whose files are only read. It may be on a file system that can't be written to."""

    _access = os.O_RDONLY

    def lock(self, name: str) -> None:
        """Keep replicas from using the directory, and let others read it. Without such a file, none has ever run there.

        Raises BlockingIOError if a replica uses it.
        """
        with suppress(FileNotFoundError):
            self._lock = self._open(name, 0)
            fcntl.flock(self._lock, fcntl.LOCK_SH | fcntl.LOCK_NB)


def _stat(found: os.stat_result) -> Stat:
    return Stat(found.st_ino, found.st_size)


def _flags(file: int) -> int:
    return int(struct.unpack_from("I", fcntl.ioctl(file, FS_IOC_GETFLAGS, bytes(8)))[0])


def _write_in_place(file: int) -> None:
    # On btrfs a write to a preallocated file needs new blocks, unless the file has had this flag since it was empty. A
    # directory passes it on to new files. Other file systems refuse it. The files have their own checksums.
    with suppress(OSError):
        if not (flags := _flags(file)) & FS_NOCOW_FL:
            fcntl.ioctl(file, FS_IOC_SETFLAGS, struct.pack("II", flags | FS_NOCOW_FL, 0))


def file_system_type(path: Path) -> int:
    """Return the magic number of the file system, 0 if that fails."""
    found = ctypes.create_string_buffer(STATFS_BYTES)
    if ctypes.CDLL(None).statfs(os.fsencode(path), found):
        return 0
    return int(struct.unpack_from("L", found)[0]) & 0xFFFFFFFF


def allocates_safely(directory: str) -> bool:
    """Return whether a range from fallocate(2) can be written there even when the disk is full.

    The first write to such a range changes the file's extents. ext4 and XFS keep blocks in reserve for that. Others,
    such as ZFS, accept the call and reserve nothing.
    """
    return file_system_type(Path(directory)) in (EXT4_MAGIC, XFS_MAGIC)


def copying_file_system(directory: Path) -> str:
    """Return the name of the file system if it copies the newest file of the log on write, or else ""."""
    kind = file_system_type(directory)
    if kind != BTRFS_MAGIC:
        return "ZFS" if kind == ZFS_MAGIC else ""
    with suppress(OSError, ValueError), max(directory.glob("log.????????")).open("rb") as file:
        if _flags(file.fileno()) & FS_NOCOW_FL:
            return ""
    return "btrfs"


def warn_of_copy_on_write(directory: str) -> None:
    """Log it if the space that the log's files have reserved is not safe from other programs."""
    if system := copying_file_system(Path(directory)):
        log.warning(
            "this file system copies on write: if it fills up, the replica ends instead of refusing writes",
            file_system=system, directory=directory)


def truncate_unused(path: str, size: int) -> bool:
    """Truncate a file; return False and change nothing unless its content is certainly of no use any more.

    A backup may still read the file, and an operator may have given it another name.
    """
    try:
        file = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # if it is opened meanwhile: SIGIO would end the process
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)  # fails if it is open elsewhere
            if os.fstat(file).st_nlink > 1:
                return False
            os.ftruncate(file, size)
        finally:
            os.close(file)
    except OSError:
        return False
    return True


def kernel_boot_id() -> str:
    """Return a string that changes with each boot of the machine."""
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
