"""Writes collections as DUMP returns them, in the plainest encodings that Redis 7.0 reads."""

from collections.abc import Iterable, Iterator

from .rdb import RDB_VERSION, packed_length, packed_string, seal
from .rdb_items import HASH, ID_HALF, LIST, SET, STREAM, ZSET, Consumer, Group, Item, Message, Pending, State
from .rdb_packed import Element, listpack
from .rdb_read import (
    DOUBLE,
    ID_BYTES,
    RDB_HASH,
    RDB_LIST,
    RDB_SET,
    RDB_STREAM_2,
    RDB_STREAM_3,
    RDB_TIMED_HASH,
    RDB_ZSET,
)

RDB_NODE_MESSAGES = 100  # a node of a stream ends after this many, as in Redis
RDB_NODE_BYTES = 4096  # of fields, after which a node ends, too

RDB_VERSION_TIMED = 12  # Redis 7.4, the first with deadlines of fields
KINDS = {LIST: RDB_LIST, SET: RDB_SET, HASH: RDB_HASH, ZSET: RDB_ZSET}


def pack_collection(type: str, items: Iterable[Item], *, for_7_2: bool = False) -> bytes:
    """Return the payload for a collection. `for_7_2`: with the time when each consumer was active, which 7.0 lacks."""
    if type == STREAM:
        head = bytes([RDB_STREAM_3 if for_7_2 else RDB_STREAM_2])
        return seal(head + b"".join(_stream(list(items), for_7_2)), RDB_VERSION + for_7_2)
    items = list(items)
    if type == HASH and (deadlines := [item[2] for item in items if len(item) > 2]):
        return seal(b"".join(_timed_fields(items, min(deadlines))), RDB_VERSION_TIMED)
    if type == ZSET:
        parts = [packed_string(member) + DOUBLE.pack(score) for member, score in items]
    else:
        parts = [b"".join(map(packed_string, item)) for item in items]
    return seal(b"".join([bytes([KINDS[type]]), packed_length(len(parts)), *parts]))


def _timed_fields(items: list[Item], first: int) -> Iterator[bytes]:
    yield bytes([RDB_TIMED_HASH]) + time(first) + packed_length(len(items))
    for field, value, *deadline in items:
        yield packed_length(deadline[0] - first + 1 if deadline else 0) + packed_string(field) + packed_string(value)


def packed_id(id: int) -> bytes:
    return packed_length(id >> 64) + packed_length(id & ID_HALF)


def time(time_ms: int) -> bytes:
    return time_ms.to_bytes(8, "little", signed=True)


def _stream(items: list[Item], for_7_2: bool) -> Iterator[bytes]:
    messages = [item for item in items if isinstance(item, Message)]
    nodes = list(_nodes(messages))
    yield packed_length(len(nodes))
    for node in nodes:
        data = listpack(elements(node))
        yield packed_length(ID_BYTES) + node[0].id.to_bytes(ID_BYTES, "big") + packed_length(len(data)) + data
    state = items[len(messages)]
    assert isinstance(state, State)
    yield packed_length(len(messages)) + packed_id(state.last_id) + packed_id(messages[0].id if messages else 0)
    yield packed_id(state.max_deleted_id) + packed_length(state.entries_added)
    groups: dict[bytes, list[Item]] = {}
    for item in items[len(messages) + 1 :]:
        groups.setdefault(item[0], []).append(item)
    yield packed_length(len(groups))
    for group, *rest in groups.values():
        assert isinstance(group, Group)
        yield packed_string(group.name) + packed_id(group.last_id) + packed_length(group.entries_read & ID_HALF)
        yield from packed_group(rest, for_7_2)


def _nodes(messages: list[Message]) -> Iterator[list[Message]]:
    first = size = 0
    for end, message in enumerate(messages, 1):
        size += sum(map(len, message.fields))
        if end - first == RDB_NODE_MESSAGES or size >= RDB_NODE_BYTES or end == len(messages):
            yield messages[first:end]
            first, size = end, 0


def elements(node: list[Message]) -> Iterator[Element]:
    yield from (len(node), 0, 0, 0)  # none is deleted, and they share no names
    base = node[0].id
    for id, fields in node:
        yield from (0, _distance(base >> 64, id >> 64), _distance(base, id), len(fields) // 2)
        yield from fields
        yield len(fields) + 4  # the elements of this message


def _distance(base: int, half: int) -> int:
    return (half - base + (1 << 63) & ID_HALF) - (1 << 63)


def packed_group(items: list[Item], for_7_2: bool) -> Iterator[bytes]:
    consumers = [item for item in items if isinstance(item, Consumer)]
    pendings = sorted((item for item in items if isinstance(item, Pending)), key=lambda pending: pending.id)
    owned: dict[bytes, list[bytes]] = {consumer.name: [] for consumer in consumers}
    yield packed_length(len(pendings))
    for pending in pendings:
        id = pending.id.to_bytes(ID_BYTES, "big")
        owned[pending.consumer].append(id)
        yield id + time(pending.delivered_ms) + packed_length(pending.deliveries)
    yield packed_length(len(consumers))
    for _, name, seen_ms, active_ms in consumers:
        yield packed_string(name) + time(seen_ms) + (time(active_ms) if for_7_2 else b"")
        yield packed_length(len(owned[name])) + b"".join(owned[name])
