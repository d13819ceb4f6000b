"""Replays the past of a cell: from the files of a replica (../undo.py), also while it goes on, or from an archive.

Each source gives a base and the chosen entries after it. A replica gets only those, so it can stop after any one of
them. Times are log times, unless a source says that it has wall times.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from struct import Struct
from typing import NamedTuple, Protocol

from ... import _core
from ...codec.frames import frame_encode, group_encode, value_header
from ...interfaces import ChosenEntry, Config, LogMember, Replica
from ...spec.formats import LEARN
from ...spec.limits import GROUP_ALIGN, INSTANCE_MAX
from ..datadir import Meta
from ..files import Readable
from ..groups import CHUNK_BYTES, Progress, group_header
from ..reconstruct import replay_config
from ..segments import pieces
from ..snapshots import BadSnapshot, Handle, handle_in, load_file
from ..undo import Base, Manifest

_SIZE = Struct("<I")  # before each packed entry


class Gap(Exception):
    """The files lead no further: the replica has missed entries, or a file is damaged or gone."""


class BadBase(Gap):
    """A base can't be loaded. An earlier one of the same source may lead further."""


class Span(NamedTuple):
    """Consecutive chosen entries."""

    first: int  # instance
    last: int
    before: int  # the log hash up to the entry before them
    after: int
    time_ms: int  # the latest log time in them
    data: bytes  # packed: each is its size in 4 bytes, and its value

    @classmethod
    def of(cls, first: int, before: int, data: bytes, most: int = INSTANCE_MAX) -> Span:
        """Return the whole entries at the beginning of these bytes, but at most that many."""
        count, size, after, time_ms = _core.walk_packed(data, before, most)
        return cls(first, first + count - 1, before, after, time_ms, data[:size])

    def split(self, instance: int) -> tuple[Span, Span]:
        """Return the entries up to that instance, and the others. Either may be empty."""
        head = Span.of(self.first, self.before, self.data, max(0, instance + 1 - self.first))
        return head, self._replace(first=head.last + 1, before=head.after, data=self.data[len(head.data) :])

    def entries(self) -> Iterator[ChosenEntry]:
        at = 0
        for instance in range(self.first, self.last + 1):
            end = at + _SIZE.size + _SIZE.unpack_from(self.data, at)[0]
            yield ChosenEntry(instance, self.data[at + _SIZE.size : end])
            at = end


class Source(Protocol):
    """Where bases and entries come from."""

    @property
    def meta(self) -> Meta: ...

    @property
    def is_wall(self) -> bool:
        """Whether its times are wall times, each by the clock offset of its own moment."""

    @property
    def make(self) -> Callable[[Config], Replica]: ...

    def open_base(self, base: Base) -> Readable:
        """Open the snapshot. Raises FileNotFoundError, as a read may, if it has gone."""

    def spans(self, base: Base, handle: Handle | None, progress: Progress) -> Iterator[Span]:
        """Yield all entries after a base, whose handle is None for the empty state. Raises Gap."""


class Past(NamedTuple):
    """The files of one replica, wherever they are, and the core that replays them. It is a `Source`."""

    manifest: Manifest
    open: Callable[[str], Readable]  # raises FileNotFoundError, as a read may, for a file that has gone
    make: Callable[[Config], Replica]
    make_member: Callable[[Config], LogMember]

    @property
    def meta(self) -> Meta:
        return self.manifest.meta

    @property
    def is_wall(self) -> bool:
        return False

    def open_base(self, base: Base) -> Readable:
        return self.open(base.name)

    def spans(self, base: Base, handle: Handle | None, progress: Progress) -> Iterator[Span]:
        tail, total = Tail(self, base, handle), base.size + self.manifest.end - base.position
        for span in tail.read(self):
            progress(total - (self.manifest.end - tail.position), total)
            yield span


def handle_of(source: Source, base: Base) -> Handle | None:
    """Return the handle of a base, or None for the empty state. Raises BadBase."""
    if not base.instance:
        return None
    try:
        with closing(source.open_base(base)) as file:
            return handle_in(file, source.meta.cell_id)
    except (BadSnapshot, FileNotFoundError) as error:
        raise _bad_base(base, error) from None


def _bad_base(base: Base, error: Exception) -> BadBase:
    return BadBase(f"the snapshot of instance {base.instance} ({base.name}) is damaged or gone: {error}")


class Tail:
    """Finds the chosen entries in the log of a replica, from a base on. It holds no keys."""

    def __init__(self, past: Past, base: Base, handle: Handle | None) -> None:
        self._member = past.make_member(replay_config(past.meta))
        self.position = base.position  # of the next write group
        self.instance, self.hash = base.instance, handle.history if handle else 0  # of the last entry found
        if handle:
            self._member.begin_log(base.position, handle.instance, handle.history, handle.members)

    def read(self, past: Past) -> Iterator[Span]:
        """Yield the next entries, as far as that description of the same log has them. Raises Gap."""
        manifest, size = past.manifest, CHUNK_BYTES
        while self.position < manifest.end:
            data = _log_bytes(past, self.position, min(size, manifest.end - self.position))
            if consumed := self._member.feed_log(data):
                self.position, size = self.position + consumed, CHUNK_BYTES
                yield from self._drain()
            elif (group := group_header(data, 0, past.meta.cell_id)) is not None and group.length > size:
                size = group.length
            else:
                raise Gap(f"the log has a gap after instance {self.instance}")
        self._member.fits_snapshot(manifest.chosen, 0)  # commits up to there
        yield from self._drain()
        if self.instance < manifest.chosen:
            raise Gap(f"the log has a gap after instance {self.instance}")

    def _drain(self) -> Iterator[Span]:
        member = self._member
        if isinstance(member, _core.LogMember):
            data = _core.drain_packed(member)
        else:
            data = b"".join(_SIZE.pack(len(value)) + value for _, value in member.drain_values())
        # This bounds the member's index. And a later group may accept an entry again that is known to be chosen here.
        member.forget_log(member.delivered(), self.position)
        if data:
            span = Span.of(self.instance + 1, self.hash, data)
            self.instance, self.hash = span.last, span.after
            yield span


def _log_bytes(past: Past, position: int, size: int) -> bytes:
    parts = []
    for piece in pieces(position, size, past.meta.segment_bytes):
        try:
            with closing(past.open(past.manifest.files.logs[piece.number])) as file:
                parts.append(file.pread(piece.size, piece.offset))
        except (KeyError, FileNotFoundError):
            break
    return b"".join(parts)


class Replay:
    """A state that moves forward from a base. Its methods raise Gap, and the errors of reading.

    `advance_to` needs the compiled core. With any core, `advance` or `apply` go entry by entry instead.
    """

    def __init__(self, past: Source, base: Base, progress: Progress = lambda done, total: None) -> None:
        self._meta = past.meta
        self.replica = past.make(replay_config(past.meta))
        self.instance, self.time_ms = base.instance, base.time_ms  # of the last entry applied
        self.handle = self._load(past, base, progress) if base.instance else None
        self._spans, self._is_wall = past.spans(base, self.handle, progress), past.is_wall
        self._replayer: _core.Replayer | None = None
        self._data, self._at = b"", 0  # the span in progress, and its next entry
        self._fed = 0  # the position in the log that is made up for the replica

    def _load(self, past: Source, base: Base, progress: Progress) -> Handle:
        replica, cell_id = self.replica, self._meta.cell_id
        try:
            with closing(past.open_base(base)) as file:
                handle = handle_in(file, cell_id)
                if handle.instance != base.instance:
                    raise BadSnapshot(f"it has instance {handle.instance}")
                replica.begin_log(0, handle.instance, handle.history, handle.members)
                return load_file(replica, file, cell_id, lambda: progress(replica.memory()["stored"], base.size))
        except (BadSnapshot, FileNotFoundError) as error:
            raise _bad_base(base, error) from None

    @property
    def replayer(self) -> _core.Replayer:
        """What applies the entries of `advance_to`, and can report their deletions."""
        if self._replayer is None:
            self._replayer = _core.Replayer(self.replica, self._is_wall)
        return self._replayer

    def advance_to(self, until: tuple[int, int]) -> bool:
        """Apply the entries up to an instance and a time; return False if the log ends before that."""
        instance, time_ms = (max(0, min(limit, INSTANCE_MAX)) for limit in until)
        while self.instance < instance:
            if self._at == len(self._data):
                if (span := next(self._spans, None)) is None:
                    return False
                self._data, self._at = span.data, 0
            try:
                self._at = self.replayer.apply(self._data, self._at, instance, time_ms)
            except ValueError:
                raise Gap(f"this program can't apply the entry of instance {self.replica.delivered() + 1}") from None
            finally:
                self.instance, self.time_ms = self.replica.delivered(), self.replayer.time_ms
            if self._at < len(self._data):
                break
        return True

    def chosen(self) -> Iterator[ChosenEntry]:
        """Yield the entries after the base. This works once."""
        for span in self._spans:
            yield from span.entries()

    def apply(self, entry: ChosenEntry) -> None:
        """Apply the next of the chosen entries."""
        cell_id, replica_id = self._meta.cell_id, self._meta.replica_id
        frame = frame_encode(cell_id, LEARN, replica_id, 1, 0, entry.instance, payload=entry.value)
        group = group_encode(cell_id, replica_id, 1, self._fed, GROUP_ALIGN, 0, entry.instance, frame)
        if self.replica.feed_log(group) != len(group):
            raise Gap(f"this program can't apply the entry of instance {entry.instance}")
        self._fed += len(group)
        self.instance, self.time_ms = entry.instance, max(self.time_ms, value_header(entry.value).time_ms)

    def advance(self, is_wanted: Callable[[int, int], bool]) -> bool:
        """Apply entries while their instance and time are wanted; return False if the log ends before that."""
        if not is_wanted(self.instance + 1, self.time_ms):
            return True
        for entry in self.chosen():
            if not is_wanted(entry.instance, value_header(entry.value).time_ms):
                return True
            self.apply(entry)
            if not is_wanted(self.instance + 1, self.time_ms):  # a gap may follow
                return True
        return False
