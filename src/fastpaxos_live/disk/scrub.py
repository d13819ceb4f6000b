"""Reads the files of a running replica in small steps, from the device and not from the page cache.

Each check is a generator that yields the bytes of its last step, and raises Damaged. No file stays open between steps,
since it would keep its space. So a file that is removed meanwhile looks damaged, and the caller must rule that out.
"""

from collections.abc import Iterator
from contextlib import closing
from typing import NamedTuple

from .datadir import DataDirError, Meta, read_meta
from .files import TRANSIENT, Directory, LostState
from .groups import whole_groups
from .names import META, snapshot_name, snapshots
from .segments import SEGMENT_HEADER_BYTES, encode_header, file_name, pieces
from .snapshots import BadSnapshot, handle_in, read_chunks

STEP_BYTES = 256 << 10
GROUP_BYTES = 4 << 10  # towards STEP_BYTES for each write group, so that a step of small ones is short, too


class Damaged(Exception):
    """A file is not as it was written. The text says where."""

    def __init__(self, name: str, byte: int, *, position: int = -1, snapshot: int = 0) -> None:
        super().__init__(f"{name} at byte {byte}")
        self.position = position  # in the log; -1: the log is not concerned
        self.snapshot = snapshot  # its instance; 0: no snapshot is concerned


class Lost(Damaged):
    """A file was removed, replaced or cut short."""

    def __init__(self, name: str, *, position: int = -1, snapshot: int = 0) -> None:
        super().__init__(name, 0, position=position, snapshot=snapshot)
        self.args = (f"{name} is lost",)


class _Uncached(NamedTuple):
    """A `Readable`. What can't be read is left out. Raises OSError for a temporary lack of resources."""

    directory: Directory
    name: str

    def pread(self, size: int, offset: int) -> bytes:
        try:
            with closing(self.directory.open(self.name)) as file:
                return bytes(getattr(file, "pread_uncached", file.pread)(size, offset))
        except OSError as error:
            if error.errno in TRANSIENT:
                raise
            return b""

    def close(self) -> None:
        pass


def check_files(directory: Directory, meta: Meta, end: int) -> Iterator[int]:
    """Check that no file is missing or cut short, for a log that is written up to `end`."""
    size = meta.segment_bytes
    for number in range(end // size, meta.begins.position // size - 1, -1):  # the log must leave the last bad one
        if (found := directory.stat(file_name(number))) is None or found.size != SEGMENT_HEADER_BYTES + size:
            raise Lost(file_name(number), position=(number + 1) * size - 1)
    if lost := lost_snapshot(directory, meta.begins.instance):
        raise lost
    yield from ()


def lost_snapshot(directory: Directory, begins: int) -> Lost | None:
    """Return the loss if no snapshot leads to a log that begins after that instance."""
    if not begins or directory.has(snapshot_name(begins)) or max(snapshots(directory), default=0) > begins:
        return None
    return Lost(snapshot_name(begins), snapshot=begins)


def check_log(directory: Directory, meta: Meta, position: int, end: int) -> Iterator[int]:
    """Check the write groups from that one on. They must be written up to `end`."""
    first, ahead = position, b""
    step_began, groups = position, 0

    def read(at: int, size: int) -> bytes:
        nonlocal first, ahead
        if at + size > first + len(ahead):
            parts = pieces(at, min(max(size, STEP_BYTES), end - at), meta.segment_bytes)
            first, ahead = at, b"".join(
                _Uncached(directory, file_name(part.number)).pread(part.size, part.offset).ljust(part.size, b"\xff")
                for part in parts)
        return ahead[at - first : at - first + size]

    for group in whole_groups(read, position, end, meta):
        position += group.length
        groups += 1
        if position >= first + len(ahead):
            first, ahead = position, b""  # it may be large
        if position - step_began + groups * GROUP_BYTES >= STEP_BYTES:
            yield position - step_began
            step_began, groups = position, 0
    if position < end:
        [piece] = pieces(position, 1, meta.segment_bytes)
        raise Damaged(file_name(piece.number), piece.offset, position=position)


def check_snapshot(directory: Directory, meta: Meta, instance: int) -> Iterator[int]:
    """Check the snapshot of that instance."""
    file, done = _Uncached(directory, snapshot_name(instance)), 0
    try:
        for chunk in read_chunks(file, meta.cell_id, handle_in(file, meta.cell_id), skims=True):
            if chunk.end >= done + STEP_BYTES:
                yield chunk.end - done
                done = chunk.end
    except BadSnapshot as error:
        raise Damaged(file.name, error.byte, snapshot=instance) from None


def is_meta_damaged(directory: Directory) -> bool:
    """Return whether a start would refuse `meta.json`. Raises OSError."""
    try:
        read_meta(directory)
    except (LostState, DataDirError):
        return True
    with closing(directory.open(META)) as file:
        return file.pread(STEP_BYTES, 0) != _Uncached(directory, META).pread(STEP_BYTES, 0)


def mend_header(directory: Directory, meta: Meta, number: int) -> bool:
    """Write the header of a log's file again if it has changed; return whether it had. Raises OSError."""
    name, header = file_name(number), encode_header(meta.segment_header(number))
    if _Uncached(directory, name).pread(SEGMENT_HEADER_BYTES, 0) == header:
        return False
    with closing(directory.open(name)) as file:
        file.pwrite(header, 0)
        file.sync()
    return True
