"""Converts a snapshot to a dump.rdb in the format of Redis 7.0, which all later releases of Redis and Valkey load.

Only fields that expire, and texts of DISPUTED_BYTES in a stream, need a later format. Redis and Valkey each have their
own.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile

from ...codec.dump_items import NAMES
from ...codec.fields import deadlines_in
from ...codec.rdb import RDB_STRING, RDB_VALKEY, RDB_VERSION, packed_length, packed_string
from ...codec.rdb_items import ID_HALF, Group, Item, Run, State
from ...codec.rdb_read import ID_BYTES, RDB_STREAM_2, RDB_TIMED_HASH
from ...codec.rdb_write import KINDS, RDB_VERSION_TIMED, packed_group, packed_id, time
from ...codec.streams_fields import texts_of
from ...disk.files import Readable
from ...disk.snapshots import BadSnapshot, time_of
from ...disk.tools.crc64 import extend
from ...disk.tools.dumps._dumps import Batch, members_to_dump, records_in, to_dump, to_node
from ...disk.tools.dumps.snapshot import Pieces, Single, batches_in, stream_items
from ...scripts.catalog import holds_libraries, unpack
from ...spec.collections import TREE_EXTRA, TREE_MAIN, TYPE_HASH, TYPE_STREAM
from ...spec.limits import DATABASES_MAX
from ...text import quoted

PART_BYTES = 1 << 20
LIBRARY, DEADLINE_MS, SELECT, END = b"\xf5", b"\xfc", b"\xfe", b"\xff"
_MAGIC_TIMED, _MAGIC_VALKEY = b"REDIS%04d" % RDB_VERSION_TIMED, b"VALKEY%03d" % RDB_VALKEY
_MAGIC_TIGHT = b"REDIS0014"  # Redis 8.8. The releases that would misread its listpacks refuse this version
_VALKEY_TIMED_HASH = 22
# Releases disagree on the bytes that follow a text of these lengths in a listpack, and misread those of the others.
DISPUTED_BYTES = frozenset((1 << bits) - 6 for bits in (14, 21, 28))

Pair = tuple[bytes, bytes]


class Unportable(Exception):
    """No dump can have this content; the text is one line."""


def rdb_of(snapshot: Readable, *, with_keys: bool = True, for_valkey: bool = False) -> Iterator[bytes]:
    """Yield the file in parts. Raises BadSnapshot, Unportable, OSError; it has no end then, so no server loads it."""
    return rdb_of_all([snapshot], with_keys=with_keys, for_valkey=for_valkey)


def rdb_of_all(
    snapshots: Sequence[Readable], *, with_keys: bool = True, for_valkey: bool = False, for_older: bool = False,
    warn: Callable[[str], None] = lambda text: None,
) -> Iterator[bytes]:
    """Do the same for the cells of a cluster; `warn` learns which servers can't load the file.

    `for_older`: disputed texts are in the form of the releases before Redis 8.8 and Valkey 9.1.
    """
    crc, part = 0, bytearray()
    try:
        part += _magic(snapshots if with_keys else (), for_valkey, for_older, warn)
        for data in _content(snapshots, with_keys, for_valkey, for_older):
            part += data
            if len(part) >= PART_BYTES:
                crc = extend(crc, part)
                yield bytes(part)
                part = bytearray()
    except ValueError as error:
        raise BadSnapshot(str(error)) from None
    yield bytes(part) + extend(crc, part).to_bytes(8, "little")


def _magic(snapshots: Sequence[Readable], for_valkey: bool, for_older: bool, warn: Callable[[str], None]) -> bytes:
    # Returns the beginning of the file, with the lowest version that has a form for all keys.
    is_timed, disputed = False, ""
    for snapshot in snapshots:
        for found in batches_in(snapshot, only_large=True):  # neither kind of key is ever packed
            if isinstance(found, Single) and found.pieces and found.database < DATABASES_MAX:
                is_timed = is_timed or _has_deadlines(found)
                if not disputed and found.entry.value[0] == TYPE_STREAM and (size := _disputed_size(found.pieces)):
                    name = quoted(found.entry.key.decode(errors="replace"))
                    disputed = f"the stream {name} in db{found.database} has a text of exactly {size} bytes"
    if disputed and not for_older:
        needs = "Valkey 9.1, and 9.0 misreads it" if for_valkey else "Redis 8.8 (for Valkey use --format rdb-valkey)"
        warn(f"{disputed}, so this dump needs {needs}; for earlier releases add --older-server")
        return _MAGIC_VALKEY if for_valkey else _MAGIC_TIGHT
    if disputed:
        warn(f"{disputed}, so Redis from 8.8 on and Valkey from 9.1 on misread this dump")
    if is_timed and not for_valkey:
        warn("some hashes have fields that expire, so this dump needs Redis 7.4; for Valkey use --format rdb-valkey")
    return (_MAGIC_VALKEY if for_valkey else _MAGIC_TIMED) if is_timed else b"REDIS%04d" % RDB_VERSION


def _disputed_size(stream: Pieces) -> int:
    for piece in stream.values():
        if any(b"$%d\r\n" % size in piece for size in DISPUTED_BYTES):  # such an entry is stored as a reply
            arrays = (fields for _, fields in records_in(piece, TREE_MAIN) if len(fields) > min(DISPUTED_BYTES))
            sizes = {len(text) for fields in arrays for text in texts_of(fields)}
            if sizes & DISPUTED_BYTES:
                return min(sizes & DISPUTED_BYTES)
    return 0


def _new_libraries(known: dict[bytes, bytes], found: dict[bytes, bytes]) -> Iterator[bytes]:
    for name, code in found.items():
        if name not in known:
            yield LIBRARY + packed_string(code)
        if known.setdefault(name, code) != code:
            raise Unportable(
                f"the cells have different versions of the library {quoted(name.decode(errors='replace'))}: "
                "load one in all cells, or use `export --format resp`")


def _content(snapshots: Sequence[Readable], with_keys: bool, for_valkey: bool, for_older: bool) -> Iterator[bytes]:
    selected = None
    libraries: dict[bytes, bytes] = {}
    for snapshot in snapshots:
        time_ms = time_of(snapshot)
        for found in batches_in(snapshot):
            if isinstance(found, Single) and holds_libraries(found.database, found.entry.key):
                yield from _new_libraries(libraries, unpack(found.entry.value))
            if found.database >= DATABASES_MAX or not with_keys:
                continue
            if found.database != selected:
                selected = found.database
                yield SELECT + packed_length(selected)
            yield from [to_dump(found)] if isinstance(found, Batch) else _key(found, time_ms, for_valkey, for_older)
    yield END


def _key(found: Single, time_ms: int, for_valkey: bool, for_older: bool) -> Iterator[bytes]:
    _, entry, pieces = found
    if pieces and _has_deadlines(found):
        yield from _timed_hash(entry.key, pieces, time_ms, for_valkey)
        return
    if entry.deadline:
        yield DEADLINE_MS + time(entry.deadline)
    if pieces is None:
        yield bytes([RDB_STRING]) + packed_string(entry.key) + packed_string(entry.value)
    elif (kind := entry.value[0]) == TYPE_STREAM:
        yield from _stream(entry.key, pieces, for_older)
    else:
        yield bytes([KINDS[NAMES[kind]]]) + packed_string(entry.key)
        yield packed_length(sum(map(len, pieces.lists(TREE_MAIN))))
        yield from (members_to_dump(records, kind) for records in pieces.lists(TREE_MAIN))


def _has_deadlines(found: Single) -> bool:
    return found.pieces is not None and found.entry.value[0] == TYPE_HASH and any(found.pieces.lists(TREE_EXTRA))


def _timed_hash(key: bytes, pieces: Pieces, time_ms: int, for_valkey: bool) -> Iterator[bytes]:
    deadlines, of_key = deadlines_in([*pieces.records(TREE_EXTRA)])
    first = min((deadline for deadline in deadlines.values() if deadline > time_ms), default=0)

    def fields() -> Iterator[Pair]:
        return (pair for pair in pieces.records(TREE_MAIN) if not 0 < deadlines.get(pair[0], 0) <= time_ms)

    if of_key:
        yield DEADLINE_MS + time(of_key)
    kind = KINDS[NAMES[TYPE_HASH]] if not first else _VALKEY_TIMED_HASH if for_valkey else RDB_TIMED_HASH
    yield bytes([kind]) + packed_string(key) + time(first) * (kind == RDB_TIMED_HASH)
    yield packed_length(sum(1 for _ in fields()))
    for field, value in fields():
        deadline = deadlines.get(field)
        if kind == RDB_TIMED_HASH:
            yield packed_length(deadline - first + 1 if deadline else 0)
        yield packed_string(field) + packed_string(value) + time(deadline or -1) * (kind == _VALKEY_TIMED_HASH)


def _stream(key: bytes, pieces: Pieces, for_older: bool) -> Iterator[bytes]:
    extra = [*pieces.records(TREE_EXTRA)]
    nodes = takewhile(lambda item: isinstance(item, Run), stream_items(pieces.lists(TREE_MAIN), extra))
    yield bytes([RDB_STREAM_2]) + packed_string(key) + packed_length(sum(1 for _ in nodes))
    length = first = 0
    items = stream_items(pieces.lists(TREE_MAIN), extra)
    while isinstance(item := next(items), Run):
        data = to_node(item.data, item.length, not for_older)
        yield packed_string(item.id.to_bytes(ID_BYTES, "big")) + packed_length(len(data)) + data
        length, first = length + item.length, first or item.id
    assert isinstance(item, State)
    yield packed_length(length) + packed_id(item.last_id) + packed_id(first) + packed_id(item.max_deleted_id)
    yield packed_length(item.entries_added)
    yield from _groups([*items])


def _groups(items: list[Item]) -> Iterator[bytes]:
    groups: dict[bytes, list[Item]] = {}
    for item in items:
        groups.setdefault(item[0], []).append(item)
    yield packed_length(len(groups))
    for group, *rest in groups.values():
        assert isinstance(group, Group)
        yield packed_string(group.name) + packed_id(group.last_id) + packed_length(group.entries_read & ID_HALF)
        yield from packed_group(rest, for_7_2=False)
