"""The content of a snapshot's chunks: the state that it begins with, and entries. spec/formats.py has the layouts."""

from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple

from ..spec.formats import (
    ENTRIES_VERSION,
    ENTRY_BYTES,
    ENTRY_BYTES_1,
    ENTRY_FORM_AT,
    FORM_COLLECTION,
    PIECE_HEAD_BYTES,
    RAW_BYTES,
    RAW_TREE_AT,
    EntryRecord,
    RawRecord,
    StateRecord,
    packing,
)
from ..spec.limits import DATABASES_MAX

_RECORD = packing(EntryRecord)
_RAW = packing(RawRecord)
_STATE = Struct(packing(StateRecord).format + f"{DATABASES_MAX}Q")


class StoredEntry(NamedTuple):
    """An entry as a snapshot holds it."""

    key: bytes
    value: bytes
    deadline: int  # ms, 0: none
    form: int  # FORM_SET and so on
    version: int

    @property
    def is_piece(self) -> bool:
        """Whether it is no key, but has some members of the large collection whose key comes next."""
        return self.form == FORM_COLLECTION and self.value[:1] == b"\0"


def state_encode(stamp: int, keys: list[int]) -> bytes:
    """Return how a snapshot begins; `keys` has the number of keys of each database, and may be shorter."""
    return _STATE.pack(stamp, *keys, *[0] * (DATABASES_MAX - len(keys)))


def state_decode(chunk: bytes) -> tuple[int, list[int]]:
    """Return the stamp and the number of keys of each database. Raises ValueError if the chunk is too short."""
    if len(chunk) < _STATE.size:
        raise ValueError("a snapshot's state is too short")
    stamp, *keys = _STATE.unpack_from(chunk)
    return stamp, keys


def entry_encode(key: bytes, value: bytes, deadline: int, form: int, version: int) -> bytes:
    """Return the record of an entry."""
    return _RECORD.pack(len(key), len(value), deadline, form << ENTRY_FORM_AT | version) + key + value


def piece_encode(kind: int, records: Iterator[tuple[int, bytes, bytes]], room: int, of: bytes = b"") -> bytes:
    """Return a piece with the next raw records of a collection, or nothing at their end.

    It ends with the first record after which it has `room` bytes. Only the piece for another cell names the key `of`.
    """
    value = bytearray((0, kind))
    for tree, key, data in records:
        value += _RAW.pack(tree << RAW_TREE_AT | len(key), len(data)) + key + data
        if ENTRY_BYTES + len(value) >= room:
            break
    return entry_encode(of, bytes(value), 0, FORM_COLLECTION, 0) if len(value) > PIECE_HEAD_BYTES else b""


def records_of(piece: StoredEntry) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield the raw records of a piece: tree, key and value. Raises ValueError if they do not fill it."""
    value, at = piece.value, PIECE_HEAD_BYTES
    while at + RAW_BYTES <= len(value):
        sized, size = _RAW.unpack_from(value, at)
        tree, key_size = divmod(sized, 1 << RAW_TREE_AT)
        at += RAW_BYTES + key_size + size
        if at <= len(value):
            yield tree, value[at - size - key_size : at - size], value[at - size : at]
    if at != len(value) or at == PIECE_HEAD_BYTES or piece.key or piece.deadline or piece.version:
        raise ValueError("a piece of a collection is malformed")


def entries_of(chunk: bytes, count: int, version: int = ENTRIES_VERSION) -> Iterator[StoredEntry]:
    """Yield the entries of a chunk. `version` is that of the section.

    Raises ValueError if that many keys, and any pieces, do not fill the chunk.
    """
    head = ENTRY_BYTES_1 if version == 1 else ENTRY_BYTES
    at = 0
    while at < len(chunk):
        fields = chunk[at : at + head]
        if len(fields) < head:
            break
        key_size, value_size, deadline, changed = _RECORD.unpack(fields.ljust(ENTRY_BYTES, b"\0"))
        at += head + key_size + value_size
        if at > len(chunk):
            break
        key, value = chunk[at - value_size - key_size : at - value_size], chunk[at - value_size : at]
        entry = StoredEntry(key, value, deadline, changed >> ENTRY_FORM_AT, changed & (1 << ENTRY_FORM_AT) - 1)
        count -= not entry.is_piece
        if count < 0:
            break
        yield entry
    if count or at != len(chunk):
        raise ValueError("the entries do not fill their chunk")
