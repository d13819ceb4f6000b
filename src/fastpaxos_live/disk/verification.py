"""Checks the files of a stopped replica, byte by byte, without changing any (PML 5.1, 7).

A start checks the log as well, but only up to the first damage, and only one snapshot. It removes a write that a crash
cut short.
"""

from collections.abc import Callable, Iterator
from itertools import groupby
from typing import NamedTuple

from .._api import Config, LogMember
from ..spec.formats import HEADER_BYTES
from ..spec.limits import GROUP_ALIGN
from .datadir import META, Meta, damaged_texts, read_meta, unknown_files
from .files import Directory, LostState
from .offline import BLOCK_BYTES, reader_of, replay_config
from .recovery import (
    CHUNK_BYTES,
    STRAY_BYTES,
    LogCorrupt,
    Progress,
    Read,
    Recovery,
    group_header,
    is_whole,
    judge,
    recover,
)
from .segments import (
    SEGMENT_HEADER_BYTES,
    BadSegment,
    SegmentHeader,
    check_header,
    file_name,
    file_number,
    pieces,
)
from .snapshots import BadSnapshot, check_snapshot, snapshot_name, snapshots


class Damage(NamedTuple):
    """Something that is not as it was written."""

    file: str
    byte: int  # where that was noticed, 0 if it concerns all of the file
    what: str


class Verified(NamedTuple):
    """The contents of a directory."""

    meta: Meta | None  # None: the log can't be judged
    files: int
    size: int  # bytes checked
    instances: int  # the last one in the log, chosen or not
    cut_short: bool  # a crash cut short the last write; the next start removes the rest of it
    damages: list[Damage]


MakeMember = Callable[[Config], LogMember]


class _Unreadable:
    """The blocks of the log that can't be read. There may be many, and each is read more than once."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory
        self._blocks: dict[tuple[str, str], set[int]] = {}  # where they begin, by file and reason

    def add(self, name: str, byte: int, what: str) -> None:
        if byte < self._directory.size(name):  # otherwise the file is too short, which its length shows
            self._blocks.setdefault((name, what), set()).add(byte)

    def damages(self) -> Iterator[Damage]:
        """Yield one damage for all blocks that follow each other."""
        for (name, what), blocks in self._blocks.items():
            for _, run in groupby(enumerate(sorted(blocks)), lambda each: each[1] - each[0] * BLOCK_BYTES):
                places = [byte for _, byte in run]
                upto = f", up to byte {places[-1] + BLOCK_BYTES}" if len(places) > 1 else ""
                yield Damage(name, places[0], what + upto)


class _Follower:
    """Replays the log without keeping any value."""

    def __init__(self, member: LogMember, position: int) -> None:
        self.member = member
        self.position = position  # the end of what could be replayed

    def feed_log(self, data: bytes) -> int:
        consumed = self.member.feed_log(data)
        self.member.drain_values()
        self.position += consumed
        return consumed


def verify(directory: Directory, make: MakeMember, progress: Progress | None = None) -> Verified:
    """Check all files of a locked directory. Raises DataDirError, OSError."""
    try:
        meta = read_meta(directory)
    except LostState as error:
        return Verified(None, 0, 0, 0, False, [Damage(META, 0, str(error))])
    damages = [Damage(name, 0, what) for name, what in damaged_texts(directory)]
    damages += [Damage(name, 0, "it is unknown, and a start refuses it") for name in unknown_files(directory)]
    size, files = directory.size(META), 1
    sound = []
    for instance in snapshots(directory):
        name = snapshot_name(instance)
        files, size = files + 1, size + directory.size(name)
        try:
            file = directory.open(name)
            try:
                if check_snapshot(file, meta.cell_id, alone=True).instance == instance:
                    sound.append(instance)
                else:
                    damages.append(Damage(name, 0, "it shows another instance"))
            finally:
                file.close()
        except (BadSnapshot, OSError) as error:
            what = getattr(error, "strerror", None) or str(error)
            damages.append(Damage(name, getattr(error, "byte", 0), what))
    if meta.begins.instance and not any(instance >= meta.begins.instance for instance in sound):
        damages.append(Damage(META, 0, f"no snapshot has the values up to instance {meta.begins.instance}"))
    unreadable = _Unreadable(directory)
    numbers = _check_headers(directory, meta, damages, unreadable)
    if not numbers:
        return Verified(meta, files, size, 0, False, damages)
    before = len(damages)
    end = (numbers[-1] + 1) * meta.segment_bytes
    member = make(replay_config(meta))
    if meta.begins.instance:
        begins = meta.begins
        member.begin_log(begins.position, begins.instance, begins.history, bytes.fromhex(begins.members))
    names = {number: file_name(number) for number in numbers}
    follower, cut_short = _Follower(member, meta.begins.position), False

    def note(position: int, what: str) -> None:
        piece = pieces(position, 1, meta.segment_bytes)[0]
        damages.append(Damage(file_name(piece.number), piece.offset, what))

    read = reader_of(directory, names, meta.segment_bytes, unreadable.add)
    try:
        found: Recovery | None = recover(
            follower, read, end, meta.cell_id, meta.replica_id, progress, meta.begins.position)
    except LogCorrupt as error:
        note(follower.position, str(error))
        found = _go_on(_Ahead(read, end, progress), follower.position, end, meta, note)
    if found is not None:
        stray = _stray(read, found)
        cut_short = found.tail == "torn" and not stray
        for position in stray:
            note(position, "it has changed, where nothing was written; a start clears it")
    damages[before:before] = unreadable.damages()
    size += len(numbers) * (SEGMENT_HEADER_BYTES + meta.segment_bytes)
    return Verified(meta, files + len(numbers), size, member.highest(), cut_short, damages)


class _Ahead:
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


def _go_on(
    read: Read, position: int, end: int, meta: Meta, note: Callable[[int, str], None]
) -> Recovery | None:
    # Looks for more damages after the one at that position, and notes them. Returns the log's end if that is clear.
    while (position := _next_group(read, position + GROUP_ALIGN, end, meta.cell_id)) < end:
        last = position
        while is_whole(read, position, end, meta.cell_id, meta.replica_id):
            group = group_header(read(position, HEADER_BYTES), 0, meta.cell_id)
            assert group is not None
            last, position = position, position + group.length
        try:
            return Recovery(position, *judge(read, position, end, meta.cell_id, meta.replica_id), last)
        except LogCorrupt as error:
            note(position, str(error))
    return None


def _next_group(read: Read, position: int, end: int, cell_id: int) -> int:
    # Returns where the next group begins that has a valid header, or `end`.
    for start in range(position, end, CHUNK_BYTES):
        data = read(start, min(CHUNK_BYTES, end - start))
        for at in range(0, len(data), GROUP_ALIGN) if data.count(0) < len(data) else ():
            group = group_header(data, at, cell_id)
            if group is not None and group.position == start + at:
                return start + at
    return end


def _stray(read: Read, found: Recovery) -> list[int]:
    # Returns the positions of the bytes after the log's end if they are too few for a part of a write.
    places: list[int] = []
    for start in range(found.position, found.dirty, CHUNK_BYTES):
        data = read(start, min(CHUNK_BYTES, found.dirty - start))
        if len(places) + len(data) - data.count(0) > STRAY_BYTES:
            return []
        if any(data):
            places += [start + at for at, byte in enumerate(data) if byte]
    return places


def _check_headers(
    directory: Directory, meta: Meta, damages: list[Damage], unreadable: _Unreadable
) -> list[int]:
    # Returns the numbers of the log's files up to the first one that is missing.
    header = SegmentHeader(meta.cell_id, meta.replica_id, meta.disk_id, 0, meta.segment_bytes)
    known = {number for number in map(file_number, directory.names()) if number is not None}
    number, numbers = meta.begins.position // meta.segment_bytes, []
    while number in known:
        name = file_name(number)
        file = directory.open(name)
        try:
            check_header(file.pread(SEGMENT_HEADER_BYTES, 0), header._replace(number=number))
        except BadSegment as error:
            damages.append(Damage(name, 0, str(error)))
        except OSError as error:
            unreadable.add(name, 0, f"it can't be read: {error.strerror}")
        finally:
            file.close()
        if directory.size(name) != SEGMENT_HEADER_BYTES + meta.segment_bytes:
            damages.append(Damage(name, directory.size(name), "it has another length"))
        numbers.append(number)
        number += 1
    if not numbers and meta.boots or any(later > number for later in known):
        damages.append(Damage(file_name(number), 0, "it is missing"))
    return numbers
