"""Reads a cell's own keys from a snapshot: short ones in batches, and no large collection into memory."""

from collections.abc import Iterable, Iterator
from struct import Struct
from typing import NamedTuple

from ....codec.chunks import StoredEntry, entries_of, piece_encode
from ....codec.dump_items import items_in
from ....codec.pieces import packed_records
from ....codec.rdb_items import ID_HALF, Item, Run, State
from ....codec.streams_fields import templates_in
from ....codec.times import shifted_chunk
from ....spec.collections import TREE_MAIN, TYPE_STREAM
from ....spec.formats import CHUNK_BYTES, ENTRY_BYTES, ENTRY_BYTES_1, ENTRY_FORM_AT, FORM_COLLECTION, SECTION_ENTRIES
from ....spec.limits import DATABASES_MAX, REQUEST_SLACK
from ...files import Readable
from ...snapshots import OF_DATABASES, Chunk, cell_of, handle_in, offset_in, read_chunk, read_chunks, time_of
from ..slots import Share, share_of
from ._dumps import Batch, from_chunk, records_in, runs_of

SHORT_BYTES = REQUEST_SLACK // 4  # of a collection that goes into a batch
SIZES = Struct("<II")  # of its key and its value: how an entry begins

Pair = tuple[bytes, bytes]


class Scope(NamedTuple):
    """Which entries of a chunk go into a batch."""

    map: bytes  # see `Share`
    time_ms: int  # the wall time of the snapshot
    offset_ms: int  # from log time to wall time
    room: int
    only_large: bool


class Pieces:
    """The records of a collection, which can be read again and again. Most of a large one stay in the file, if any."""

    def __init__(self, file: Readable | None, cell_id: int, offset_ms: int) -> None:
        self._file, self._cell_id, self._offset_ms = file, cell_id, offset_ms
        self.size = 0
        self.held: list[bytes] = []  # the entries of the first pieces
        self._places: list[tuple[int, int, slice]] = []  # of the others: the offset and number of a chunk, and its part

    def add(self, chunk: Chunk, number: int, part: slice) -> None:
        """Add the piece in that part of a chunk."""
        self.size += part.stop - part.start
        if self.size <= SHORT_BYTES or self._file is None:
            self.held.append(chunk.payload[part])
        else:
            self._places.append((chunk.end - len(chunk.payload) - CHUNK_BYTES, number, part))

    def values(self) -> Iterator[bytes]:
        """Yield the value of each piece, with log times. Raises BadSnapshot, OSError."""
        return (entry[ENTRY_BYTES:] for entry in self._entries())

    def lists(self, tree: int) -> Iterator[list[Pair]]:
        """Yield the records of a tree in each piece, with wall times. Raises BadSnapshot, ValueError, OSError."""
        for entry in self._entries():
            records = records_in(entry[ENTRY_BYTES:], tree)
            if records and tree != TREE_MAIN and self._offset_ms:
                records = records_in(shifted_chunk(entry, 0, self._offset_ms)[ENTRY_BYTES:], tree)
            yield records

    def records(self, tree: int) -> Iterator[Pair]:
        """Yield the records of `lists` one by one."""
        for records in self.lists(tree):
            yield from records

    def _entries(self) -> Iterator[bytes]:
        yield from self.held
        for offset, number, part in self._places:
            assert self._file is not None
            yield read_chunk(self._file, offset, number, self._cell_id).payload[part]


class Single(NamedTuple):
    """A key that is in no batch, or an entry of a database that no client can select."""

    database: int
    entry: StoredEntry
    pieces: Pieces | None  # of a collection


def batches_in(
    file: Readable, *, room: int = SHORT_BYTES, only_large: bool = False, alone: bool = False
) -> Iterator[Batch | Single]:
    """Yield all that has not expired at the snapshot's time, with wall times. Raises BadSnapshot, ValueError, OSError.

    With `only_large` it may skip strings and packed collections. With `alone` the file must have nothing else.
    """
    cell_id = cell_of(file)
    scope = Scope(share_of(file).map, time_of(file), offset_in(file), room, only_large)
    chunks = read_chunks(file, cell_id, handle_in(file, cell_id), OF_DATABASES, alone=alone)
    yield from batches_of(chunks, scope, file, cell_id)


def batches_of(
    chunks: Iterable[Chunk], scope: Scope, file: Readable | None = None, cell_id: int = 0
) -> Iterator[Batch | Single]:
    """Do the same for chunks. Without their file, the present collection is in memory."""
    share, pieces = Share(scope.map), Pieces(file, cell_id, scope.offset_ms)
    for number, chunk in enumerate(chunks, 1):
        if chunk.section != SECTION_ENTRIES:
            continue
        at, left, has_keys = 0, chunk.records, chunk.database < DATABASES_MAX
        while at < len(chunk.payload):
            if has_keys and not pieces.size:
                batch, at, passed = from_chunk(chunk.payload, at, chunk.version, chunk.database, scope)
                left -= passed
                if batch.count:
                    yield batch
                if at == len(chunk.payload):
                    break
            part, is_piece = entry_at(chunk.payload, chunk.version, at)
            at = part.stop
            if is_piece:
                pieces.add(chunk, number, part)
                continue
            found = _key_of(chunk, part, pieces, scope)
            if isinstance(found, Batch):
                yield found
            elif share.has(chunk.database, found.entry.key) and not 0 < found.entry.deadline <= scope.time_ms:
                yield found
            left, pieces = left - 1, Pieces(file, cell_id, scope.offset_ms)
        if left or at != len(chunk.payload):
            raise ValueError("the entries do not fill their chunk")


def stream_items(main: Iterable[list[Pair]], extra: list[Pair], room: int = SHORT_BYTES) -> Iterator[Item]:
    """Yield the items of a stream with these records in its trees, its messages in runs. Raises ValueError."""
    templates, length = templates_in(extra), 0
    last: list[Pair] = []
    for records in filter(None, main):
        yield from runs_of(records, templates, Run, room)
        length, last = length + len(records), records[-1:]
    # The stored state is relative to the last entry, and to the number of entries.
    state, *rest = [*items_in(TYPE_STREAM, last, extra)][len(last) :]
    assert isinstance(state, State)
    yield state._replace(entries_added=min(state.entries_added - len(last) + length, ID_HALF >> 1))
    yield from rest


def entry_at(data: bytes, version: int, at: int) -> tuple[slice, bool]:
    """Return the part of a chunk that has an entry, and whether that is a piece."""
    head_size = ENTRY_BYTES_1 if version == 1 else ENTRY_BYTES
    key_size, value_size = SIZES.unpack(data[at : at + SIZES.size].ljust(SIZES.size))
    form = int.from_bytes(data[at + ENTRY_BYTES_1 : at + head_size], "little") >> ENTRY_FORM_AT
    is_piece = form == FORM_COLLECTION and not key_size and value_size > 0 and data.startswith(b"\0", at + head_size)
    return slice(at, at + head_size + key_size + value_size), is_piece


def _key_of(chunk: Chunk, part: slice, pieces: Pieces, scope: Scope) -> Batch | Single:
    data = chunk.payload[part]
    [entry] = entries_of(shifted_chunk(data, 1, scope.offset_ms), 1, chunk.version)
    if entry.form != FORM_COLLECTION:
        return Single(chunk.database, entry, None)
    if 0 < pieces.size <= SHORT_BYTES and chunk.database < DATABASES_MAX:  # it may have begun in an earlier chunk
        batch, _, _ = from_chunk(b"".join([*pieces.held, data]), 0, chunk.version, chunk.database, scope)
        if batch.count:
            return batch
    records = packed_records(entry.value)
    if (records is None) != bool(pieces.size):
        raise ValueError("a collection is malformed")
    if records:
        pieces.held = [piece_encode(entry.value[0], iter(records), SHORT_BYTES)]
    return Single(chunk.database, entry, pieces)
