"""Reads and builds the write groups of a log without a running core, also in damaged files."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from xxhash import xxh64_intdigest

from ..codec.frames import (
    BadFrame,
    Frame,
    Member,
    frame_decode,
    frame_encode,
    frame_length,
    group_encode,
    is_padding,
    members_encode,
)
from ..spec.formats import ACCEPT, GROUP_MAGIC, HEADER_BYTES, LEARN, VERSION, GroupHead, packing
from ..spec.limits import GROUP_ALIGN, GROUP_ALIGN_MAX, GROUP_BYTES_MAX, REPLICAS_MAX
from .datadir import Meta
from .files import TRANSIENT, Directory, File
from .segments import pieces

# One read: a multiple of GROUP_ALIGN, so that no group header is split. The allocator gives larger blocks back to the
# system each time, and touching new memory costs more than the read.
CHUNK_BYTES = 512 << 10
BLOCK_BYTES = 4096  # the least that a disk can't read

_GROUP = packing(GroupHead)

Read = Callable[[int, int], bytes]  # (position, size) -> exactly that many bytes
Progress = Callable[[int, int], None]  # (position, end) after each read
Missed = Callable[[str, int, str], None]  # (file, byte, reason) for a part that can't be read


class Group(NamedTuple):
    """The fields of a group header (`spec.formats.GroupHead`) that recovery needs."""

    replica: int
    length: int  # with header and padding
    position: int
    frames: int  # bytes of frames
    durable: int
    zeros: int  # sectors of the group that were written as zeros
    sparse: int  # 1: a flipped bit could turn one more sector into zeros
    chosen: int  # the commit index


def group_header(data: bytes, at: int, cell_id: int) -> Group | None:
    """Return the group header at `at`, or None if it is not valid."""
    if len(data) - at < HEADER_BYTES:
        return None
    fields = _GROUP.unpack_from(data, at)
    checksum, magic, version, zeros_high, replica, sparse, length, _, zeros, position, frames, _, *marks = fields
    if magic != GROUP_MAGIC or version != VERSION:
        return None
    if xxh64_intdigest(data[at + 8 : at + HEADER_BYTES], cell_id) != checksum:
        return None
    if length % GROUP_ALIGN or not HEADER_BYTES + frames <= length <= GROUP_BYTES_MAX:
        return None
    return Group(replica, length, position, frames, marks[0], zeros_high << 16 | zeros, sparse, marks[1])


def is_whole(read: Read, position: int, end: int, cell_id: int, replica_id: int) -> bool:
    """Return whether there is a complete and undamaged group, so that only its content can be wrong."""
    return _whole_group(read, position, end, cell_id, replica_id) is not None


def _whole_group(read: Read, position: int, end: int, cell_id: int, replica_id: int) -> Group | None:
    group = group_header(read(position, min(HEADER_BYTES, end - position)), 0, cell_id)
    if group is None or group.position != position or group.replica != replica_id or position + group.length > end:
        return None
    data = read(position, group.length)
    at, last = HEADER_BYTES, HEADER_BYTES + group.frames
    try:
        while at < last:
            length = frame_length(cell_id, data, at)
            if not length or at + length > last:
                return None
            frame_decode(cell_id, data, at, length)
            at += length
    except BadFrame:
        return None
    return group if group.length - last < GROUP_ALIGN_MAX and is_padding(data[last:]) else None


def whole_groups(read: Read, position: int, end: int, meta: Meta) -> Iterator[Group]:
    """Yield the headers of the groups from that position on, up to the first one that is not whole."""
    while position < end and (group := _whole_group(read, position, end, meta.cell_id, meta.replica_id)):
        yield group
        position += group.length


def next_group(read: Read, position: int, end: int, cell_id: int) -> int:
    """Return where the next group begins that has a valid header, or `end`."""
    for start in range(position, end, CHUNK_BYTES):
        data = read(start, min(CHUNK_BYTES, end - start))
        for at in range(0, len(data), GROUP_ALIGN) if data.count(0) < len(data) else ():
            group = group_header(data, at, cell_id)
            if group is not None and group.position == start + at:
                return start + at
    return end


def reader_of(
    directory: Directory, names: Mapping[int, str], segment_bytes: int, missed: Missed = lambda *_: None
) -> Read:
    """Return a function that reads a log from these files, by number.

    Missing and unreadable parts are zero. `missed` gets the file of each, the byte, and the reason. Reading raises
    OSError for a temporary lack of resources (TRANSIENT), which is no damage.
    """
    def read(position: int, size: int) -> bytes:
        parts = []
        for piece in pieces(position, size, segment_bytes):
            name = names[piece.number]
            with closing(directory.open(name)) as file:
                parts.append(_read_around(file, piece.offset, piece.size, partial(missed, name)))
        return b"".join(parts)

    return read


def read_file(directory: Directory, name: str) -> tuple[bytes, bool]:
    """Return the content of a file, with zeros for unreadable parts, and whether all of it could be read."""
    missed = []
    with closing(directory.open(name)) as file:
        return _read_around(file, 0, directory.size(name), lambda byte, _: missed.append(byte)), not missed


def _read_around(file: File, offset: int, size: int, missed: Callable[[int, str], None]) -> bytes:
    try:
        part = file.pread(size, offset)
    except OSError as error:
        if error.errno in TRANSIENT:
            raise
        block = offset - offset % BLOCK_BYTES
        ends = range(block + BLOCK_BYTES, offset + size, BLOCK_BYTES)
        if ends:  # perhaps only one block can't be read, and the groups before it are usable
            places = pairwise((offset, *ends, offset + size))
            return b"".join(_read_around(file, at, end - at, missed) for at, end in places)
        missed(block, f"it can't be read: {error.strerror}")
        return bytes(size)
    if len(part) < size:
        missed(offset + len(part), "it ends there")
    return part.ljust(size, b"\0")


class ReadAhead:
    """Reads a log in large parts: there may be millions of groups."""

    def __init__(self, read: Read, end: int, progress: Progress | None) -> None:
        self._read = read
        self._end = end
        self._progress = progress
        self._start = 0  # position of `data`
        self._data = b""

    def __call__(self, position: int, size: int) -> bytes:
        at = position - self._start
        if not 0 <= at <= len(self._data) - size:
            if self._progress is not None:
                self._progress(position, self._end)
            self._data = self._read(position, max(size, min(CHUNK_BYTES, self._end - position)))
            self._start, at = position, 0
        return self._data[at : at + size]


def records(groups: bytes, cell_id: int) -> Iterator[Frame]:
    """Yield the records of write groups that are whole."""
    at = 0
    while (group := group_header(groups, at, cell_id)) is not None:
        inside = at + HEADER_BYTES
        while inside < at + HEADER_BYTES + group.frames:
            length = frame_length(cell_id, groups, inside)
            yield frame_decode(cell_id, groups, inside, length)
            inside += length
        at += group.length


def members_value(
    cell_id: int, epoch: int, incarnation: int, disks: Mapping[int, int], level: int = 1, founding: int = 0
) -> bytes:
    """Return a log entry after which only these replicas vote, with these disks, and the epoch is at least that one."""
    members = [
        Member(peer, peer not in disks, incarnation, disks.get(peer, 0), b"") for peer in range(1, REPLICAS_MAX + 1)]
    return members_encode(cell_id, epoch, members, level, founding=founding)


def learned_group(
    meta: Meta, incarnation: int, position: int, promised: int, values: Iterable[tuple[int, bytes]],
    accepted: bytes = b"",
) -> bytes:
    """Return a write group for this position of a replica's log, with chosen entries as (instance, entry).

    An entry that is only `accepted` follows them.
    """
    record = partial(frame_encode, meta.cell_id, sender=meta.replica_id, incarnation=incarnation, number=promised)
    frames, instance = [], 0
    for instance, value in values:
        frames.append(record(LEARN, instance=instance, payload=value))
    if accepted:
        frames.append(record(ACCEPT, instance=instance + 1, commit=instance, payload=accepted))
    return group_encode(
        meta.cell_id, meta.replica_id, incarnation, position, GROUP_ALIGN_MAX, promised, instance, b"".join(frames))
