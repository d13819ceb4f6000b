"""Digests of values, which are equal if commands show the same, whatever the encodings are.

A batch gets the same ones from `disk/tools/dumps/summaries.pxi`.
"""

import marshal
import sqlite3
from array import array
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing

from xxhash import xxh3_64_intdigest, xxh3_128_digest

from ....codec.rdb_items import HASH, LIST, STREAM, ZSET, Consumer, Group, Item, Message, Pending
from ....codec.rdb_read import DOUBLE
from ..compound import Compound

HYPERLOGLOGS = (b"HYLL\0\0\0\0", b"HYLL\1\0\0\0")  # how one begins; eight bytes follow that PFCOUNT changes
HASHED_MAX = 4 << 20  # members whose hashes may be in memory, with 8 bytes each
PLAIN = 2  # the last version of `marshal` whose bytes do not depend on which objects are shared


def digest_of_string(value: bytes) -> bytes:
    """Return the digest of a string."""
    if value.startswith(HYPERLOGLOGS) and len(value) >= 16:
        return _as_bytes(_chained([value[:8], value[16:]]))
    return _as_bytes(xxh3_64_intdigest(value))


def _chained(texts: Iterable[bytes], digest: int = 0) -> int:
    for text in texts:
        digest = xxh3_64_intdigest(text, digest)
    return digest


def _as_bytes(digest: int) -> bytes:
    return (digest % (1 << 64)).to_bytes(8, "little")


def digest_of_collection(found: Compound, on_timed: Callable[[bytes, bytes, int], object], as_replica: bool) -> bytes:
    """Return the digest of a collection, in bounded memory. Raises sqlite3.Error, CommandFailed.

    A field that expires is not part of it: `on_timed` gets its name, the digest of its value, and its deadline.
    `as_replica` also leaves out what Redis does not always tell its replicas.
    """
    if found.type == LIST:
        return _as_bytes(_chained(member for (member,) in found.items))
    is_plain = found.type != STREAM and not found.items.timed
    if is_plain and not found.items.is_short and found.items.count <= HASHED_MAX and (digest := _of_distinct(found)):
        return digest
    ordered = total = 0

    def unordered() -> Iterator[tuple[bytes, bytes]]:
        nonlocal ordered
        for item in _replicated(found.items) if as_replica and found.type == STREAM else found.items:
            name, content = _named(found.type, item)
            if name is None:
                ordered = xxh3_64_intdigest(marshal.dumps(content, PLAIN), ordered)
            else:
                yield name, marshal.dumps(content, PLAIN)

    # A source may name a member again, and then the last one counts.
    for _, data in sorted(dict(unordered()).items()) if found.items.is_short else _sorted_on_disk(unordered()):
        item: Item = (data,) if found.type == STREAM else marshal.loads(data)
        if len(item) > 2:
            on_timed(item[0], xxh3_128_digest(item[1]), item[2])
        else:
            total += _chained(item)
    return _as_bytes(ordered + total)


def _of_distinct(found: Compound) -> bytes | None:
    # Returns the digest without a table on disk, or None if a member may be there twice.
    import numpy as np  # late: it takes as long as 50,000 keys

    hashes, total = array("Q"), 0
    for piece in found.items.pieces():
        members = [xxh3_64_intdigest(item[0]) for item in piece]
        hashes.extend(members)
        if found.type in (HASH, ZSET):
            values = [item[1] if found.type == HASH else DOUBLE.pack(item[1] + 0.0) for item in piece]
            members = [*map(xxh3_64_intdigest, values, members)]
        total += sum(members)
    ordered = np.frombuffer(hashes, np.uint64)
    ordered.sort()
    return None if (ordered[1:] == ordered[:-1]).any() else _as_bytes(total)


def _replicated(items: Iterable[Item]) -> Iterator[Item]:
    # A read that finds nothing creates its consumer, and one of pending entries counts them as delivered again.
    for item in items:
        if isinstance(item, Pending):
            yield item._replace(deliveries=0)
        elif isinstance(item, Group):
            yield item._replace(entries_read=0)  # Redis 7.0 keeps that to itself, too
        elif not isinstance(item, Consumer):
            yield item


def _named(type: str, item: Item) -> tuple[bytes | None, Item]:
    # Returns what identifies an item if its position does not, and what is compared of it.
    if type == ZSET:
        return item[0], (item[0], DOUBLE.pack(item[1] + 0.0))  # some encodings of Redis drop the sign of a zero
    if type != STREAM:
        return item[0], tuple(item)
    # Times are not compared: a server shows them only as ages, and waiting for messages changes them.
    match item:
        case Group(name):
            return b"g" + name, tuple(item)
        case Consumer(group, name):
            return b"c%d %b%b" % (len(group), group, name), (group, name)
        case Pending(group, consumer, id, _, deliveries):
            return b"p%d %b" % (id, group), (group, consumer, id, deliveries)
        case Message(id, fields):
            return None, (id, list(fields))
    return None, tuple(item)


def _sorted_on_disk(pairs: Iterable[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    with closing(temporary_database()) as database:
        database.execute("CREATE TABLE items (name BLOB PRIMARY KEY, content BLOB) WITHOUT ROWID")
        database.executemany("REPLACE INTO items VALUES (?, ?)", pairs)
        yield from database.execute("SELECT * FROM items ORDER BY name")


def temporary_database() -> sqlite3.Connection:
    """Return an empty database. What exceeds 32 MiB goes to a file in TMPDIR, which has no name."""
    database = sqlite3.connect("")
    database.executescript("PRAGMA journal_mode = OFF; PRAGMA cache_size = -32768")
    return database
