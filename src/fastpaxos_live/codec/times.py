"""Converts between log time and wall time (docs/internals/protocol.md, "Time")."""

from typing import Literal

from ..spec.collections import LAYOUT_LARGE, TREE_EXTRA, TYPE_HASH, TYPE_STREAM
from ..spec.formats import FORM_COLLECTION
from ..spec.limits import FAR_MS
from ..spec.types.streams import STREAM_CONSUMER, STREAM_PENDING
from .chunks import StoredEntry, entries_of, entry_encode, piece_encode, records_of

OFFSET_KEY = b"clock"  # beside the table of users; it is missing until the offset changes
LAG_KEY = b"lag"  # in the same place and form: by how much the log time may lag; it is missing while none is possible


def offset_decode(value: bytes | None) -> int:
    """Return the clock offset in the value of OFFSET_KEY: wall time less log time, in ms."""
    offset = int.from_bytes(value, "little", signed=True) if value and len(value) == 8 else 0
    return offset if abs(offset) < FAR_MS else 0


def shifted(ms: int, by: int) -> int:
    """Return a time that is so much later. No deadline stays none, and one that has passed stays one."""
    return min(max(ms + by, 1), FAR_MS) if 0 < ms < FAR_MS else ms


def shifted_chunk(chunk: bytes, count: int, by: int) -> bytes:
    """Return a chunk of keys with all its log times shifted. Raises ValueError."""
    return b"".join(_shifted_entry(entry, by) for entry in entries_of(chunk, count)) if by else chunk


def _shifted_entry(entry: StoredEntry, by: int) -> bytes:
    # Streams, and hashes with deadlines, are never packed.
    kind, layout = entry.value[entry.is_piece : entry.is_piece + 2].ljust(2)
    if entry.form == FORM_COLLECTION and (shift := _SHIFTS.get(kind)):
        if entry.is_piece:
            records = (
                (tree, *shift(key, value, by)) if tree == TREE_EXTRA else (tree, key, value)
                for tree, key, value in records_of(entry._replace(key=b"")))
            return piece_encode(kind, records, FAR_MS, entry.key)
        if layout == LAYOUT_LARGE:  # its sum would be wrong
            entry = entry._replace(value=entry.value[:-8] + bytes(8))
    return entry_encode(*entry._replace(deadline=shifted(entry.deadline, by)))


def _later(data: bytes, at: int, order: Literal["big", "little"], by: int) -> bytes:
    return data[:at] + shifted(int.from_bytes(data[at : at + 8], order), by).to_bytes(8, order) + data[at + 8 :]


def _of_hash(key: bytes, value: bytes, by: int) -> tuple[bytes, bytes]:
    # spec/collections.py has the records.
    return (key, _later(value, 0, "big", by)) if value else (_later(key, 0, "big", by), value)


def _of_stream(key: bytes, value: bytes, by: int) -> tuple[bytes, bytes]:
    for at in _STREAM_TIMES.get(key[:1], ()):
        value = _later(value, at, "little", by)
    return key, value


_SHIFTS = {TYPE_HASH: _of_hash, TYPE_STREAM: _of_stream}
_STREAM_TIMES = {bytes([STREAM_CONSUMER]): (8, 16), bytes([STREAM_PENDING]): (8,)}  # by a record's tag: where they are
