"""Files that commands read and write outside of data directories."""

import os
import re
import shutil
import signal
import stat
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NoReturn

from ..config.durable import name_file, sync
from ..disk.datadir import META
from ..disk.snapshots import BadSnapshot, snapshot_name, snapshots
from ..server.files import OsDirectory
from ..spec.formats import SEGMENT_MAGIC, SNAPSHOT_MAGIC
from ..text import STANDARD, InputError, Stream, unpacked
from .errors import CommandFailed

# The beginnings of a dump.rdb, of an append-only file and of its manifest.
REDIS_FILE = re.compile(rb"REDIS[0-9]{4}|VALKEY[0-9]{3}|(#TS:[0-9]+\r\n)?\*[0-9]+\r\n\$|file .+ seq [0-9]+ type ")


class ReadFile:
    """A file that is only read; see `disk.files.Readable`."""

    def __init__(self, path: Path | int) -> None:
        """Open a path, or take over a descriptor. Raises OSError."""
        flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK  # opening a pipe without a writer would block forever
        self._file = path if isinstance(path, int) else os.open(path, flags)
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


def file_name(text: str) -> Path:
    """Return the path for an argument that may be "-". Path alone would make "-" of "./-", which names a file."""
    path = Path(text)
    return path.absolute() if str(path) == STANDARD and text != STANDARD else path


@contextmanager
def read(path: Path) -> Iterator[ReadFile]:
    """Open a snapshot or a backup. It may be compressed, a pipe, or standard input ("-"); those can be read once.

    Raises CommandFailed, also for a BadSnapshot within the context.
    """
    label = "standard input" if str(path) == STANDARD else str(path)
    # Not a look-up of "-": under `sudo -u`, the working directory is often closed to the process.
    if str(path) != STANDARD and path.is_dir() and any(path.glob("*.manifest")):
        raise of_redis(label, "directory")
    try:
        file = _seekable(path, label)
    except InputError as error:
        raise CommandFailed(str(error)) from None
    except OSError as error:
        raise CommandFailed(f"{label}: {error.strerror}") from None
    try:
        yield file
    except BadSnapshot as error:
        raise CommandFailed(f"{label}: {error}") from None
    finally:
        file.close()


def is_ours(stream: Stream) -> bool:
    """Return whether a file begins as a snapshot or a log file."""
    is_binary = b"\0" in stream.head  # the magic numbers are letters, which a text may have in that place
    return is_binary and int.from_bytes(stream.head[8:12], "little") in (SNAPSHOT_MAGIC, SEGMENT_MAGIC)


def of_redis(label: str, what: str) -> CommandFailed:
    """Return the error for a file or a directory of Redis in the place of a backup."""
    return CommandFailed(
        f"{label} is a {what} of Redis, not a backup: `fastpaxos-live import` writes its keys to a running cell")


def _seekable(path: Path, label: str) -> ReadFile:
    # Raises OSError, InputError, CommandFailed.
    with ExitStack() as stack:
        if str(path) == STANDARD:
            source = sys.stdin.buffer
        else:
            source = stack.enter_context(open(path, "rb", opener=lambda name, how: os.open(name, how | os.O_NONBLOCK)))
            os.set_blocking(source.fileno(), True)
        if source.isatty():
            raise CommandFailed(f"{label} is a terminal: name a file, or pipe one into the command")
        stream = Stream(source, label)
        if not is_ours(stream):  # our files begin with a checksum, which may look like any other format
            stream = unpacked(stream, label)
        if REDIS_FILE.match(stream.head):
            raise of_redis(label, "file")
        is_plain = str(path) != STANDARD and not stream.compressed and stat.S_ISREG(os.fstat(source.fileno()).st_mode)
        return ReadFile(os.dup(source.fileno())) if is_plain else spooled(stream)


def spooled(stream: Stream) -> ReadFile:
    """Return a copy of a snapshot, which can be read more than once. Raises InputError, CommandFailed.

    The copy has no name, so that nothing remains of it however the process ends.
    """
    try:
        with tempfile.TemporaryFile(prefix="fastpaxos-") as copy:
            if is_ours(stream):
                shutil.copyfileobj(stream, copy)
            else:  # the head is enough for the refusal, and a device may never end
                copy.write(stream.head)
            copy.flush()
            return ReadFile(os.dup(copy.fileno()))
    except OSError as error:
        raise lack_of_room(error) from None


def lack_of_room(error: OSError) -> CommandFailed:
    """Return the error for a temporary file that can't be written."""
    try:
        place = tempfile.gettempdir()
    except OSError:  # it tries to write a file in each usual place
        place = "no room for temporary files"
    return CommandFailed(f"{place} (TMPDIR can name another place): {error.strerror}")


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


def refuse_existing(path: Path) -> None:
    """Raise CommandFailed if there is such a file."""
    if os.path.lexists(path):
        raise CommandFailed(f"{path} exists: choose another name, or remove it")


