"""Converts between a collection, its items (`codec.rdb_items`), and the words of OP_RESTORE_WORDS."""

import math
import struct
from collections.abc import Iterable, Iterator
from itertools import islice

from ..spec.collections import (
    FIELD_DEADLINE_MAX,
    TREE_EXTRA,
    TREE_MAIN,
    TYPE_HASH,
    TYPE_LIST,
    TYPE_SET,
    TYPE_STREAM,
    TYPE_ZSET,
)
from ..spec.levels import LEVEL_MAX, LEVEL_RELEASED
from ..spec.types.dump import (
    RESTORE_CONSUMER,
    RESTORE_GROUP,
    RESTORE_MESSAGE,
    RESTORE_NUMBERS_MAX,
    RESTORE_PENDING,
    RESTORE_STATE,
)
from . import fields as timed_fields
from . import rdb_items as items
from . import streams_records as records
from .collection import Collection
from .rdb_items import ID_HALF, Item, sound_stream
from .rdb_packed import Malformed
from .rdb_read import DOUBLE
from .streams_fields import expanded, stored, templates_in, templates_of, texts_of
from .times import shifted

NAMES = {
    TYPE_HASH: items.HASH, TYPE_LIST: items.LIST, TYPE_SET: items.SET, TYPE_ZSET: items.ZSET, TYPE_STREAM: items.STREAM,
}  # fmt: skip
KINDS = {name: kind for kind, name in NAMES.items()}

_HEAD = struct.Struct(f"<B{RESTORE_NUMBERS_MAX}q")


# --- words
def words_of(kind: int, item: Item) -> list[bytes]:
    """Return the words for an item."""
    match item:
        case items.Message(id, fields):
            return [_head(RESTORE_MESSAGE, id >> 64, id, len(fields)), *fields]
        case items.State(last, deleted, added):
            return [_head(RESTORE_STATE, last >> 64, last, deleted >> 64, deleted, added)]
        case items.Group(name, last, read):
            return [_head(RESTORE_GROUP, last >> 64, last, read), name]
        case items.Consumer(group, name, seen_ms, active_ms):
            return [_head(RESTORE_CONSUMER, seen_ms, active_ms), group, name]
        case items.Pending(group, consumer, id, delivered_ms, deliveries):
            return [_head(RESTORE_PENDING, id >> 64, id, delivered_ms, deliveries), group, consumer]
    return [item[0], DOUBLE.pack(item[1])] if kind == TYPE_ZSET else list(item)


def words_of_field(field: bytes, value: bytes, deadline: int = 0) -> list[bytes]:
    return [field, value, deadline.to_bytes(8, "little")]


def fields_of_words(words: list[bytes], offset_ms: int = 0) -> Iterator[Item]:
    # Yields the items in any words of OP_RESTORE_FIELDS. Raises Malformed.
    if len(words) % 3:
        raise Malformed("words are missing")
    for field, value, time in zip(words[::3], words[1::3], words[2::3], strict=True):
        if len(time) != 8 or (deadline := int.from_bytes(time, "little")) > FIELD_DEADLINE_MAX:
            raise Malformed("the deadline of a field is no time")
        yield _item(field, value, shifted(deadline, -offset_ms))


def _item(field: bytes, value: bytes, deadline: int) -> Item:
    return (field, value, deadline) if deadline else (field, value)


def _head(tag: int, *numbers: int) -> bytes:
    return bytes([tag]) + b"".join((number & ID_HALF).to_bytes(8, "little") for number in numbers)


def items_of_words(kind: int, words: list[bytes]) -> Iterator[Item]:
    """Yield the items in any words. Raises Malformed."""
    rest = iter(words)

    def take(count: int) -> list[bytes]:
        taken = list(islice(rest, count)) if count >= 0 else []
        if len(taken) != count:
            raise Malformed("words are missing")
        return taken

    for word in rest:
        if kind == TYPE_ZSET:
            [score] = take(1)
            if len(score) != DOUBLE.size or math.isnan(DOUBLE.unpack(score)[0]):
                raise Malformed("a score is not a number")
            yield word, *DOUBLE.unpack(score)
        elif kind != TYPE_STREAM:
            yield word, *take(int(kind == TYPE_HASH))
        else:
            tag, a, b, c, d, e = _HEAD.unpack_from(word.ljust(_HEAD.size, b"\0"))
            if tag == RESTORE_MESSAGE:
                yield items.Message(_id(a, b), take(c))
            elif tag == RESTORE_STATE:
                yield items.State(_id(a, b), _id(c, d), e)
            elif tag == RESTORE_GROUP:
                yield items.Group(take(1)[0], _id(a, b), c)
            elif tag == RESTORE_CONSUMER:
                yield items.Consumer(take(1)[0], take(1)[0], a, b)
            elif tag == RESTORE_PENDING:
                yield items.Pending(take(1)[0], take(1)[0], _id(a, b), c, d)
            else:
                raise Malformed("a record has an unknown tag")


def shifted_item(item: Item, by: int) -> Item:
    """Return an item of a stream with times that are so much later; any other as it is."""
    if isinstance(item, items.Consumer):
        return item._replace(seen_ms=shifted(item.seen_ms, by), active_ms=shifted(item.active_ms, by))
    return item._replace(delivered_ms=shifted(item.delivered_ms, by)) if isinstance(item, items.Pending) else item


def _id(ms: int, sequence: int) -> int:
    return (ms & ID_HALF) << 64 | sequence & ID_HALF


# --- the store's form
def fill(c: Collection, source: Iterable[Item], level: int = LEVEL_MAX) -> None:
    """Add items to an empty collection. Raises Malformed, also for a member that is there twice."""
    if c.type == TYPE_STREAM:
        _fill_stream(c, sound_stream(source), level)
        return
    for item in source:
        if c.type == TYPE_LIST:
            c.insert(c.count, *item)
        elif not (c.put_score(*item) if c.type == TYPE_ZSET else c.put(*item[:2])):
            raise Malformed("a member is there twice")
        elif len(item) > 2:
            timed_fields.set_deadline(c, item[0], item[2])
    if not c.count:
        raise Malformed("a collection is empty")


def items_of(c: Collection, offset_ms: int = 0, level: int = LEVEL_MAX) -> Iterator[Item]:
    """Yield the items of a collection, with times that are so much later."""
    if c.type == TYPE_STREAM:
        yield from (items.Message(id, texts_of(fields)) for id, fields in _messages(c))
        yield from (shifted_item(item, offset_ms) for item in _groups(c, level))
        return
    for member, value, score in c.walk():
        if c.type == TYPE_HASH:
            yield _item(member, value, shifted(timed_fields.deadline_of(c, member), offset_ms))
        else:
            yield (member, score) if c.type == TYPE_ZSET else (member,)


def _messages(c: Collection) -> Iterator[tuple[int, bytes]]:
    templates = templates_of(c)
    return ((records.id_of(key), expanded(value, templates)) for key, value, _ in c.walk())


def items_in(kind: int, main: list[tuple[bytes, bytes]], extra: list[tuple[bytes, bytes]]) -> Iterator[Item]:
    """Yield the items of a collection in a snapshot (`disk.snapshots.Members`)."""
    deadlines = timed_fields.deadlines_in(extra)[0] if kind == TYPE_HASH else {}
    templates = templates_in(extra) if kind == TYPE_STREAM else {}
    for member, value in main:
        if kind == TYPE_STREAM:
            yield items.Message(records.id_of(member), texts_of(expanded(value, templates)))
        elif kind == TYPE_HASH:
            yield _item(member, value, deadlines.get(member, 0))
        else:
            yield (member, *DOUBLE.unpack(value)) if value else (member,)
    if kind == TYPE_STREAM:
        c = Collection(kind)
        for tree, found in (TREE_MAIN, main), (TREE_EXTRA, extra):  # the head is relative to the entries
            for key, value in found:
                c.ordered_put(tree, key, value)
        yield from _groups(c, LEVEL_MAX)


def _fill_stream(c: Collection, source: Iterable[Item], level: int) -> None:
    groups: dict[bytes, int] = {}  # their numbers
    consumers: dict[Item, records.Consumer] = {}
    for item in source:
        match item:
            case items.Message(id, fields):
                records.put_entry(c, id, stored(c, fields, level))
            case items.State(last, deleted, added):
                records.put_head(c, records.Head(last, deleted, added))
            case items.Group(name, last, read):
                groups[name] = records.new_number(c)
                records.put_group(c, name, records.Group(groups[name], last, read))
            case items.Consumer(group, name, seen_ms, active_ms):
                consumers[group, name] = records.Consumer(records.new_number(c), seen_ms, active_ms)
                records.add_consumer(c, groups[group], name, consumers[group, name])
            case items.Pending(group, name, id, delivered_ms, deliveries):
                consumer = consumers[group, name]
                is_released = not name and not delivered_ms and level >= LEVEL_RELEASED
                owner = records.released_owner(consumer) if is_released else consumer.number
                records.put_pending(c, groups[group], id, records.Pending(owner, delivered_ms, deliveries))


def _groups(c: Collection, level: int) -> Iterator[Item]:
    # Yields all items of a stream but its messages. In the format of Redis 7.0 each pending entry needs a consumer, so
    # the one with the empty name stands for released entries, too.
    head = records.head_of(c)
    yield items.State(head.last, head.max_deleted, head.added)
    for name, group in (records.group_at(c, rank) for rank in records.groups(c)):
        yield items.Group(name, group.last, group.read)
        for owner, consumer in (records.consumer_at(c, rank) for rank in records.consumers(c, group.number)):
            ranks = [*records.pendings(c, group.number, consumer.number)]
            if not owner and consumer.seen_ms:
                ranks += records.pendings(c, group.number, records.released_owner(consumer))
            if not ranks and records.is_inner(owner, consumer) and level >= LEVEL_RELEASED:
                continue
            yield items.Consumer(name, owner, consumer.seen_ms, consumer.active_ms)
            for rank in ranks if owner else sorted(ranks, key=lambda rank: records.pending_id(c, rank)):
                id, pending = records.pending_at(c, rank, group.number)
                yield items.Pending(name, owner, id, pending.delivered_ms, pending.deliveries)
