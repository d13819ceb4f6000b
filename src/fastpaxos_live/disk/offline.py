"""Parts of the commands that read or write the files of stopped replicas."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from functools import partial
from itertools import pairwise

from .._api import Config
from ..codec.frames import Frame, Member, frame_decode, frame_encode, frame_length, members_encode
from ..reference.log.disk import LogDisk
from ..spec.formats import ACCEPT, HEADER_BYTES, LEARN
from ..spec.limits import GROUP_ALIGN_MAX, REPLICAS_MAX
from .datadir import DataDirError, Meta
from .files import PASSES, Directory, File
from .recovery import CHUNK_BYTES, Progress, Read, group_header
from .segments import pieces

BLOCK_BYTES = 4096  # the least that a disk can't read

Missed = Callable[[str, int, str], None]


def replay_config(meta: Meta) -> Config:
    """Return the settings of a replica, or of a member of a log, that only replays its log."""
    return Config(
        cell_id=meta.cell_id, replica=meta.replica_id, replicas=REPLICAS_MAX, incarnation=1, disk_id=meta.disk_id,
        seed=0, segment_bytes=meta.segment_bytes, clients=[], lease_us=1, lease_master_us=1, beat_us=1, boost_us=1,
        election_us=1, window=1, batch_bytes=1, value_bytes_max=1, wait_master_us=1, write_timeout_us=1, redirect=0,
    )  # fmt: skip


def foreign_log(directory: Directory, position: int) -> DataDirError:
    """Return the error for a log that is whole, and has values at that position that are not the store's."""
    return DataDirError(
        f"{directory.path}: the log has values at position {position} that this command can't use: values before them "
        "are missing, or it is the log of another program")


def reader_of(
    directory: Directory, names: Mapping[int, str], segment_bytes: int, missed: Missed = lambda *_: None
) -> Read:
    """Return a function that reads a log from these files, by number.

    Missing and unreadable parts are zero. `missed` gets the file of each, the byte, and the reason. Reading raises
    OSError for a temporary lack of resources (PASSES), which is no damage.
    """
    def read(position: int, size: int) -> bytes:
        parts = []
        for piece in pieces(position, size, segment_bytes):
            name = names[piece.number]
            file = directory.open(name)
            try:
                parts.append(_read_around(file, piece.offset, piece.size, partial(missed, name)))
            finally:
                file.close()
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
        if error.errno in PASSES:
            raise
        block = offset - offset % BLOCK_BYTES
        ends = range(block + BLOCK_BYTES, offset + size, BLOCK_BYTES)
        if ends:  # perhaps only one block can't be read, and the groups before it count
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


def members_value(cell_id: int, epoch: int, incarnation: int, disks: Mapping[int, int]) -> bytes:
    """Return a value after which only these replicas count, with these disks, and the epoch is at least that one."""
    return members_encode(cell_id, epoch, (
        Member(peer, peer not in disks, incarnation, disks.get(peer, 0), b"") for peer in range(1, REPLICAS_MAX + 1)))


def learned_group(
    meta: Meta, incarnation: int, position: int, promised: int, values: Iterable[tuple[int, bytes]],
    accepted: bytes = b"",
) -> bytes:
    """Return a write group for this position of a replica's log, with values that are chosen: instance and value.

    A value that is only `accepted` follows them.
    """
    disk = LogDisk(meta.cell_id, meta.replica_id, incarnation, GROUP_ALIGN_MAX)
    disk.base = disk.durable_position = position
    record = partial(frame_encode, meta.cell_id, sender=meta.replica_id, incarnation=incarnation, number=promised)
    instance = 0
    for instance, value in values:
        disk.append(record(LEARN, instance=instance, payload=value))
    if accepted:
        disk.append(record(ACCEPT, instance=instance + 1, mark=instance, payload=accepted))
    group = disk.drain(promised, instance)
    assert group is not None
    return group[1]
