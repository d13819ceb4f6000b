"""Converts a snapshot to a dump.rdb in the format of Redis 7.0, which all later releases of Redis and Valkey load.

Only a snapshot with fields that expire needs a later format. Redis 7.4 and Valkey 9 each have their own.
"""

from collections.abc import Iterable, Iterator, Sequence

from ..codec.rdb import RDB_STRING, RDB_VALKEY, RDB_VERSION, packed_length, packed_string
from ..codec.rdb_items import ID_HALF, Group, Item, Message, State
from ..codec.rdb_packed import listpack
from ..codec.rdb_read import _RDB_TIMED_HASH, DOUBLE, ID_BYTES, RDB_STREAM_2
from ..codec.rdb_write import (
    _KINDS,
    _RDB_VERSION_TIMED,
    RDB_NODE_BYTES,
    RDB_NODE_MESSAGES,
    _elements,
    _group,
    _id,
    _time,
)
from ..disk.files import Readable
from ..disk.snapshots import BadSnapshot
from ..disk.tools.crc64 import extend
from ..disk.tools.slots import share_of
from ..disk.tools.walk import Record, Stored, time_of, walk
from ..reference.commands.dump_items import NAMES, _fields, items_in
from ..reference.commands.streams_records import id_of
from ..reference.store.fields import deadlines_in
from ..scripts.catalog import _unpack, holds_libraries
from ..spec.collections import TREE_EXTRA, TREE_MAIN, TYPE_HASH, TYPE_STREAM, TYPE_ZSET
from ..spec.limits import DATABASES_MAX
from ..text import quoted

PART_BYTES = 1 << 20
LIBRARY, DEADLINE_MS, SELECT, END = b"\xf5", b"\xfc", b"\xfe", b"\xff"
_MAGIC_TIMED, _MAGIC_VALKEY = b"REDIS%04d" % _RDB_VERSION_TIMED, b"VALKEY%03d" % RDB_VALKEY
_VALKEY_TIMED_HASH = 22
# Releases disagree on the bytes that follow a text of these lengths in a listpack, and misread those of the others.
DISPUTED_BYTES = frozenset((1 << bits) - 6 for bits in (14, 21, 28))

Pair = tuple[bytes, bytes]


class Unportable(Exception):
    """No dump with this key is right for all servers; the text is one line."""


def rdb_of(snapshot: Readable, *, with_keys: bool = True, for_valkey: bool = False) -> Iterator[bytes]:
    """Yield the file in parts. Raises BadSnapshot, Unportable, OSError; it has no end then, so no server loads it."""
    return _rdb_of_all([snapshot], with_keys=with_keys, for_valkey=for_valkey)


def _rdb_of_all(snapshots: Sequence[Readable], *, with_keys: bool = True, for_valkey: bool = False) -> Iterator[bytes]:
    """Do the same for the cells of a cluster."""
    crc, part = 0, bytearray()
    try:
        for data in _content(snapshots, with_keys, for_valkey):
            part += data
            if len(part) >= PART_BYTES:
                crc = extend(crc, part)
                yield bytes(part)
                part = bytearray()
    except ValueError as error:
        raise BadSnapshot(str(error)) from None
    yield bytes(part) + extend(crc, part).to_bytes(8, "little")


def _own(snapshots: Sequence[Readable], *, only_large: bool = False) -> Iterator[tuple[Stored, int]]:
    # Yields the entries without the keys of other cells, each with the log time of its snapshot.
    for snapshot in snapshots:
        share, time_ms = share_of(snapshot), time_of(snapshot)
        for stored in walk(snapshot, only_large=only_large):
            if share.has(stored.database, stored.entry.key):
                yield stored, time_ms


def _new_libraries(known: dict[bytes, bytes], found: dict[bytes, bytes]) -> Iterator[bytes]:
    for name, code in found.items():
        if name not in known:
            yield LIBRARY + packed_string(code)
        if known.setdefault(name, code) != code:
            raise Unportable(
                f"the cells have different versions of the library {quoted(name.decode(errors='replace'))}: "
                "load one in all cells, or use `export --format resp`")


def _content(snapshots: Sequence[Readable], with_keys: bool, for_valkey: bool) -> Iterator[bytes]:
    large = (stored for stored, _ in _own(snapshots, only_large=True))
    is_timed = with_keys and any(map(_has_deadlines, large))  # such a hash is never packed
    yield (_MAGIC_VALKEY if for_valkey else _MAGIC_TIMED) if is_timed else b"REDIS%04d" % RDB_VERSION
    selected = None
    libraries: dict[bytes, bytes] = {}
    for stored, time_ms in _own(snapshots):
        database, entry, records = stored
        if holds_libraries(database, entry.key):
            yield from _new_libraries(libraries, _unpack(entry.value))
        if database >= DATABASES_MAX or not with_keys:
            continue
        if database != selected:
            selected = database
            yield SELECT + packed_length(database)
        if is_timed and records is not None and _has_deadlines(stored):
            yield from _timed_hash(entry.key, records, time_ms, for_valkey)
            continue
        if entry.deadline:
            yield DEADLINE_MS + entry.deadline.to_bytes(8, "little")
        if records is None:
            yield bytes([RDB_STRING]) + packed_string(entry.key) + packed_string(entry.value)
        elif entry.value[0] == TYPE_STREAM:
            yield from _stream(database, entry.key, records)
        else:
            yield from _collection(entry.value[0], entry.key, records)
    yield END


def _tree(records: Iterable[Record], wanted: int) -> Iterator[Pair]:
    return ((key, value) for tree, key, value in records if tree == wanted)


def _collection(kind: int, key: bytes, records: Iterable[Record]) -> Iterator[bytes]:
    yield bytes([_KINDS[NAMES[kind]]]) + packed_string(key) + packed_length(sum(1 for _ in _tree(records, TREE_MAIN)))
    for item in items_in(kind, _tree(records, TREE_MAIN), []):  # type: ignore[arg-type]  # it reads them once
        yield packed_string(item[0]) + DOUBLE.pack(item[1]) if kind == TYPE_ZSET else b"".join(map(packed_string, item))


def _has_deadlines(stored: Stored) -> bool:
    return stored.records is not None and stored.entry.value[0] == TYPE_HASH and any(_tree(stored.records, TREE_EXTRA))


def _timed_hash(key: bytes, records: Iterable[Record], time_ms: int, for_valkey: bool) -> Iterator[bytes]:
    deadlines, of_key = deadlines_in([*_tree(records, TREE_EXTRA)])
    first = min((deadline for deadline in deadlines.values() if deadline > time_ms), default=0)

    def fields() -> Iterator[Pair]:
        return (pair for pair in _tree(records, TREE_MAIN) if not 0 < deadlines.get(pair[0], 0) <= time_ms)

    if of_key:
        yield DEADLINE_MS + _time(of_key)
    kind = _KINDS[NAMES[TYPE_HASH]] if not first else _VALKEY_TIMED_HASH if for_valkey else _RDB_TIMED_HASH
    yield bytes([kind]) + packed_string(key) + _time(first) * (kind == _RDB_TIMED_HASH)
    yield packed_length(sum(1 for _ in fields()))
    for field, value in fields():
        deadline = deadlines.get(field)
        if kind == _RDB_TIMED_HASH:
            yield packed_length(deadline - first + 1 if deadline else 0)
        yield packed_string(field) + packed_string(value) + _time(deadline or -1) * (kind == _VALKEY_TIMED_HASH)


def _nodes(records: Iterable[Record]) -> Iterator[list[Pair]]:
    node, size = [], 0
    for pair in _tree(records, TREE_MAIN):
        node.append(pair)
        size += len(pair[1])
        if len(node) == RDB_NODE_MESSAGES or size >= RDB_NODE_BYTES:
            yield node
            node, size = [], 0
    if node:
        yield node


def _stream(database: int, key: bytes, records: Iterable[Record]) -> Iterator[bytes]:
    yield bytes([RDB_STREAM_2]) + packed_string(key) + packed_length(sum(1 for _ in _nodes(records)))
    length = first = 0
    last: list[Pair] = []
    for node in _nodes(records):
        messages = [Message(id_of(id), _fields(fields)) for id, fields in node]
        if disputed := DISPUTED_BYTES.intersection(len(text) for message in messages for text in message.fields):
            raise Unportable(
                f"the stream {quoted(key.decode(errors='replace'))} in db{database} has a text of exactly "
                f"{min(disputed)} bytes, which releases of Redis store differently: use `export --format resp`")
        data = listpack(_elements(messages))
        yield packed_string(messages[0].id.to_bytes(ID_BYTES, "big")) + packed_length(len(data)) + data
        length, first, last = length + len(node), first or messages[0].id, node[-1:]
    # The stored state is relative to the last entry, and to the number of entries.
    state, *rest = [*items_in(TYPE_STREAM, last, [*_tree(records, TREE_EXTRA)])][len(last) :]
    assert isinstance(state, State)
    yield packed_length(length) + _id(state.last_id) + _id(first) + _id(state.max_deleted_id)
    yield packed_length(min(state.entries_added - len(last) + length, ID_HALF >> 1))
    yield from _groups(rest)


def _groups(items: list[Item]) -> Iterator[bytes]:
    groups: dict[bytes, list[Item]] = {}
    for item in items:
        groups.setdefault(item[0], []).append(item)
    yield packed_length(len(groups))
    for group, *rest in groups.values():
        assert isinstance(group, Group)
        yield packed_string(group.name) + _id(group.last_id) + packed_length(group.entries_read & ID_HALF)
        yield from _group(rest, for_7_2=False)
