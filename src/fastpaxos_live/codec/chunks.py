"""The content of a snapshot's chunks: the state that it begins with, and entries. spec/formats.py has the layouts."""

from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple

from ..spec.formats import ENTRIES_VERSION, ENTRY_BYTES, ENTRY_BYTES_1, ENTRY_FORM_AT, EntryRecord, StateRecord, packing
from ..spec.limits import DATABASES_MAX

_RECORD = packing(EntryRecord)
_STATE = Struct(packing(StateRecord).format + f"{DATABASES_MAX}Q")


class StoredEntry(NamedTuple):
    """An entry as a snapshot holds it."""

    key: bytes
    value: bytes
    deadline: int  # ms, 0: none
    form: int  # FORM_SET and so on
    version: int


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


def entries_of(chunk: bytes, count: int, version: int = ENTRIES_VERSION) -> Iterator[StoredEntry]:
    """Yield the entries of a chunk. `version` is that of the section.

    Raises ValueError if that many do not fill the chunk.
    """
    head = ENTRY_BYTES_1 if version == 1 else ENTRY_BYTES
    at = 0
    for _ in range(count):
        fields = chunk[at : at + head]
        if len(fields) < head:
            break
        key_size, value_size, deadline, changed = _RECORD.unpack(fields.ljust(ENTRY_BYTES, b"\0"))
        at += head + key_size + value_size
        if at > len(chunk):
            break
        key, value = chunk[at - value_size - key_size : at - value_size], chunk[at - value_size : at]
        yield StoredEntry(key, value, deadline, changed >> ENTRY_FORM_AT, changed & (1 << ENTRY_FORM_AT) - 1)
    else:
        if at == len(chunk):
            return
    raise ValueError("the entries do not fill their chunk")
