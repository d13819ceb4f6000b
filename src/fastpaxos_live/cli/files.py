"""Files that commands read and write outside of data directories."""

import os
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from errno import ENOSYS, EOPNOTSUPP, EPERM
from pathlib import Path
from typing import NoReturn

from ..disk.datadir import META
from ..disk.snapshots import BadSnapshot, snapshot_name, snapshots
from ..server.files import OsDirectory
from .failure import CommandFailed


class ReadFile:
    """A file that is only read; see `disk.files.Readable`."""

    def __init__(self, path: Path) -> None:
        self._file = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)  # opening a pipe would block forever
        self.size = os.fstat(self._file).st_size

    def pread(self, size: int, offset: int) -> bytes:
        """See `Readable`. Raises BadSnapshot, since an OSError may be that of a file to which the bytes go."""
        try:
            return os.pread(self._file, size, offset)
        except OSError as error:
            raise BadSnapshot(f"it can't be read: {error.strerror}") from None

    def close(self) -> None:
        """See `Readable`."""
        os.close(self._file)


@contextmanager
def unwinding() -> Iterator[None]:
    """Let a signal that ends the process remove its temporary files first."""
    def interrupt(*_: object) -> NoReturn:
        raise KeyboardInterrupt

    ending = [each for each in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(each) != signal.SIG_IGN]  # nohup
    before = {each: signal.signal(each, interrupt) for each in ending}
    try:
        yield
    finally:
        for each, handler in before.items():
            signal.signal(each, handler)


@contextmanager
def read(path: Path) -> Iterator[ReadFile]:
    """Open a snapshot or a backup. Raises CommandFailed, also for a BadSnapshot within the context."""
    try:
        file = ReadFile(path)
    except OSError as error:
        raise CommandFailed(f"{path}: {error.strerror}") from None
    try:
        yield file
    except BadSnapshot as error:
        raise CommandFailed(f"{path}: {error}") from None
    finally:
        file.close()


@contextmanager
def placed(path: Path) -> Iterator[OsDirectory]:
    """Yield a directory for one snapshot, which becomes the file `path` when it is complete. Raises CommandFailed."""
    refuse_existing(path)
    if (path.parent / META).exists():
        raise CommandFailed(f"{path.parent} is a replica's directory, which must have no other files: choose another")
    try:
        with unwinding(), tempfile.TemporaryDirectory(prefix=f".{path.name}.", dir=path.parent) as name:
            directory = OsDirectory(Path(name))
            directory.enter(make=False)
            try:
                yield directory
                name_file(Path(name) / snapshot_name(snapshots(directory)[0]), path)
            finally:
                directory.close()
        sync(path.parent)
    except (OSError, BadSnapshot) as error:
        raise CommandFailed(f"{path}: {getattr(error, 'strerror', None) or error}") from None


def name_file(file: Path, path: Path) -> None:
    """Give a complete file its name, which no other file has. Raises OSError, CommandFailed."""
    try:
        os.link(file, path)
    except OSError as error:
        if error.errno not in (EPERM, EOPNOTSUPP, ENOSYS):  # there are no hard links on some file systems
            raise
        refuse_existing(path)
        file.rename(path)


def refuse_existing(path: Path) -> None:
    """Raise CommandFailed if there is such a file."""
    if os.path.lexists(path):
        raise CommandFailed(f"{path} exists: choose another name, or remove it")


def sync(directory: Path) -> None:
    """Make created and renamed files of the directory durable."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
