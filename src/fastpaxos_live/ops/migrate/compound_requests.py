"""The ordinary requests that build a collection of any size, here and in Redis; a stream needs Redis 7.0."""

from collections.abc import Iterator
from itertools import chain
from typing import NamedTuple

from ...codec.rdb_items import (
    HASH,
    LIST,
    SET,
    STREAM,
    ZSET,
    Consumer,
    Group,
    Item,
    Message,
    Pending,
    Run,
    State,
    id_text,
)
from ...codec.rdb_write import pack_collection
from ...disk.tools.dumps._dumps import to_adds
from ...spec.limits import USUAL_VALUE_BYTES_MAX
from .compound import Compound, Items, distinct, unpacked

ADDS = {HASH: b"HSET", LIST: b"RPUSH", SET: b"SADD", ZSET: b"ZADD"}
ADDS_BYTES = 48 << 10  # as `Items` counts, so a script can execute each of these requests

Request = list[bytes]


class Adds(NamedTuple):
    """The XADDs for a run of messages."""

    commands: list[tuple[int, bytes]]  # the number of words of each, and these as bulk strings
    size: int  # as `Items` counts


def payload_of(found: Compound) -> bytes:
    """Return the value for a RESTORE. Only short collections should take this way, since it has limits."""
    return pack_collection(found.type, distinct(found.type, found.items), for_7_2=True)


def requests_of(key: bytes, type: str, items: Items) -> Iterator[Request | Adds]:
    """Yield the requests that give a missing key this value. The consumers of a stream count as seen just now."""
    if type == STREAM:
        yield from _of_stream(key, items)
        return
    for piece in _pieces(items):
        if items.timed:
            yield from _of_fields(key, [*distinct(type, piece)])
            continue
        pairs = ((repr(score).encode(), member) for member, score in piece) if type == ZSET else piece
        yield [ADDS[type], key, *chain.from_iterable(pairs)]


def _pieces(items: Items) -> Iterator[list[Item]]:
    # A large value ends its piece, and needs a request with few words.
    for piece in items.pieces():
        if items.longest > USUAL_VALUE_BYTES_MAX and len(piece) > 1:
            yield from (piece[:-1], piece[-1:])
        else:
            yield piece


def _of_fields(key: bytes, fields: list[Item]) -> Iterator[Request]:
    yield [ADDS[HASH], key, *chain.from_iterable(item[:2] for item in fields)]
    by_deadline: dict[int, list[bytes]] = {}
    for field, _, deadline in (item for item in fields if len(item) > 2):
        by_deadline.setdefault(deadline, []).append(field)
    for deadline, names in by_deadline.items():
        yield [b"HPEXPIREAT", key, b"%d" % deadline, b"FIELDS", b"%d" % len(names), *names]


def _id(id: int) -> bytes:
    return id_text(id).encode()


def _of_stream(key: bytes, items: Items) -> Iterator[Request | Adds]:
    state, *rest = (item for piece in items.packed_pieces() for item in piece if not isinstance(item, Message | Run))
    assert isinstance(state, State)
    # XCLAIM takes only messages that the stream has, and an empty stream must have had one. So stand-ins come and go.
    wanted = sorted({item.id for item in rest if isinstance(item, Pending)} - {0}, reverse=True)
    first, among = 0, []  # the first real message, and the stand-ins after it
    for part in chain.from_iterable(items.packed_pieces()):
        if not isinstance(part, Message | Run):
            break
        if isinstance(part, Run) and not (wanted and wanted[-1] <= part.last_id):
            if (size := part.size + len(key) * part.length) <= ADDS_BYTES:
                first = first or part.id
                yield Adds(to_adds(part.data, key), size)
                continue
        for message_id, fields in unpacked([part]):
            while wanted and wanted[-1] <= message_id:
                if (id := wanted.pop()) != message_id:
                    among += [id] * bool(first)
                    yield [b"XADD", key, _id(id), b"", b""]
            first = first or message_id
            yield [b"XADD", key, _id(message_id), *fields]
    for id in reversed(wanted) if wanted or first else [1]:
        among += [id] * bool(first)
        yield [b"XADD", key, _id(id), b"", b""]
    for item in rest:
        if isinstance(item, Pending) and not item.consumer and not item.delivered_ms:
            options = [b"RETRYCOUNT", b"%d" % item.deliveries, b"FORCE"]
            yield [b"XNACK", key, item.group, b"FAIL", b"IDS", b"1", _id(item.id), *options]
        elif not (isinstance(item, Consumer) and not item.name and not item.seen_ms):
            yield _of_group(key, item)
    yield [b"XTRIM", key, b"MINID", _id(first)] if first else [b"XTRIM", key, b"MAXLEN", b"0"]
    yield from ([b"XDEL", key, _id(id)] for id in among)
    counts = [b"ENTRIESADDED", b"%d" % state.entries_added, b"MAXDELETEDID", _id(min(state[:2]))]
    yield [b"XSETID", key, _id(state.last_id), *counts]
    for item in rest:
        if isinstance(item, Group):
            yield [b"XGROUP", b"SETID", key, item.name, _id(item.last_id), b"ENTRIESREAD", b"%d" % item.entries_read]


def _of_group(key: bytes, item: Item) -> Request:
    if isinstance(item, Group):
        return [b"XGROUP", b"CREATE", key, item.name, b"0"]
    if isinstance(item, Consumer):
        return [b"XGROUP", b"CREATECONSUMER", key, item.group, item.name]
    assert isinstance(item, Pending)
    options = [b"TIME", b"%d" % item.delivered_ms, b"RETRYCOUNT", b"%d" % item.deliveries, b"FORCE", b"JUSTID"]
    return [b"XCLAIM", key, item.group, item.consumer, b"0", _id(item.id), *options]
