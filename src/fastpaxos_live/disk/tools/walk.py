"""Reads the keys of a snapshot without holding a large collection in memory."""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from ...codec.chunks import StoredEntry, entries_of, records_of
from ...codec.pieces import packed_records
from ...codec.times import shifted, shifted_chunk
from ...spec.formats import CHUNK_BYTES, FORM_COLLECTION, SECTION_ENTRIES
from ..files import Readable
from ..snapshots import OF_DATABASES, Chunk, cell_of, handle_in, offset_in, read_chunk, read_chunks

Record = tuple[int, bytes, bytes]  # of a collection: the tree, a key and its value


class Stored(NamedTuple):
    """A key, or an entry of a database that no client can select."""

    database: int
    entry: StoredEntry
    records: Iterable[Record] | None  # of a collection; they can be read again and again


class _Pieces:
    """The records of a large collection, which stay in the file."""

    def __init__(self, file: Readable, cell_id: int, offset_ms: int) -> None:
        self._file, self._cell_id, self._offset_ms = file, cell_id, offset_ms
        self.places: list[tuple[int, int, int]] = []  # the offset and the number of a chunk, and the index in it

    def __iter__(self) -> Iterator[Record]:
        for offset, number, index in self.places:
            chunk = read_chunk(self._file, offset, number, self._cell_id)
            yield from records_of(next(islice(_entries(chunk, self._offset_ms), index, None)))


def _entries(chunk: Chunk, offset_ms: int) -> Iterator[StoredEntry]:
    return entries_of(shifted_chunk(chunk.payload, chunk.records, offset_ms), chunk.records, chunk.version)


def time_of(file: Readable) -> int:
    """Return the wall time of a snapshot, in ms. Raises BadSnapshot, OSError."""
    return shifted(handle_in(file, cell_of(file)).time_ms, offset_in(file))


def walk(file: Readable, *, only_large: bool = False) -> Iterator[Stored]:
    """Yield all that has not expired at its time, with wall times. Raises BadSnapshot, ValueError, OSError."""
    cell_id, offset_ms = cell_of(file), offset_in(file)
    handle, pieces = handle_in(file, cell_id), _Pieces(file, cell_id, offset_ms)
    for number, chunk in enumerate(read_chunks(file, cell_id, handle, OF_DATABASES), 1):  # the first has the members
        entries = _entries(chunk, offset_ms) if chunk.section == SECTION_ENTRIES else ()
        for index, entry in enumerate(entries):
            records: Iterable[Record] | None = None
            if entry.is_piece:
                pieces.places.append((chunk.end - len(chunk.payload) - CHUNK_BYTES, number, index))
                continue
            if only_large and not pieces.places:
                continue
            if entry.form == FORM_COLLECTION:
                records = packed_records(entry.value) or pieces
            if pieces.places:
                pieces = _Pieces(file, cell_id, offset_ms)
            if not 0 < entry.deadline <= handle.time_ms + offset_ms:
                yield Stored(chunk.database, entry, records)
