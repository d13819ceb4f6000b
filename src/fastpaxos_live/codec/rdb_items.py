"""The content of a collection as a series of items, whatever its encoding was.

An item of a list or a set is `(member,)`, of a hash `(field, value)`, and of a sorted set `(member, score)`. A field
that expires has its deadline in ms as a third element. A stream has its messages in order, then one State, and then
groups, consumers and pending entries, each after what it names.
An id is `milliseconds << 64 | sequence number`.
"""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from .integer import INTEGER_MAX
from .rdb_packed import Malformed

HASH, LIST, SET, ZSET, STREAM = TYPES = "hash", "list", "set", "zset", "stream"  # as TYPE names them
ID_HALF = (1 << 64) - 1

Item = tuple[Any, ...]


class Message(NamedTuple):
    """An entry of a stream."""

    id: int
    fields: list[bytes]  # names and values in turn


class Run(NamedTuple):
    """Sound messages in order, which stand for as many items. Only the tools' compiled code makes and reads one."""

    id: int  # of the first one
    last_id: int
    length: int
    size: int  # as `Items` counts
    longest: int  # as in `Items`
    data: bytes


class State(NamedTuple):
    """What XSETID sets."""

    last_id: int
    max_deleted_id: int
    entries_added: int


class Group(NamedTuple):
    """A consumer group."""

    name: bytes
    last_id: int
    entries_read: int  # -1: unknown


class Consumer(NamedTuple):
    """A consumer of a group."""

    group: bytes
    name: bytes
    seen_ms: int
    active_ms: int  # -1: never


class Pending(NamedTuple):
    """A message that a consumer has not acknowledged. The stream may not have it any more."""

    group: bytes
    consumer: bytes
    id: int
    delivered_ms: int
    deliveries: int


def id_text(id: int) -> str:
    """Return an id as commands take it."""
    return f"{id >> 64}-{id & ID_HALF}"


def sound_stream(items: Iterable[Item]) -> Iterator[Item]:
    """Yield the items of a stream as long as commands could have made them. Raises Malformed."""
    top = length = 0
    has_state = False
    known: set[Item] = set()  # (group,), (group, consumer) and (group, pending id)
    for item in items:
        if isinstance(item, Message | Run) and (has_state or item.id <= top):
            raise Malformed(f"the entry {id_text(item.id)} is out of order")
        if isinstance(item, Run):
            top, length = item.last_id, length + item.length
        elif isinstance(item, Message):
            if not item.fields or len(item.fields) % 2:
                raise Malformed(f"the entry {id_text(item.id)} needs fields, each with a value")
            top, length = item.id, length + 1
        elif isinstance(item, State):
            if has_state or item.last_id < top or not length <= item.entries_added <= INTEGER_MAX:
                raise Malformed("the last id or the number of added entries contradicts the entries")
            has_state = True
        elif not has_state:
            break
        else:
            _note(item, known)
        yield item
    if not has_state:
        raise Malformed("the last id of a stream must precede its groups")


def _note(item: Item, known: set[Item]) -> None:
    name: Item
    owner: Item | None
    if isinstance(item, Group):
        what, name, owner, numbers = "a group", (item.name,), None, [(item.entries_read, -1)]
    elif isinstance(item, Consumer):
        what, name, owner, numbers = "a consumer", item[:2], item[:1], [(item.seen_ms, 0), (item.active_ms, -1)]
    else:
        assert isinstance(item, Pending)
        what, name, owner = f"the pending entry {id_text(item.id)}", (item.group, item.id), item[:2]
        numbers = [(item.delivered_ms, 0), (item.deliveries, 0)]
    if name in known:
        raise Malformed(f"{what} is there twice")
    if owner is not None and owner not in known:
        raise Malformed(f"{what} has an unknown {'group' if len(owner) == 1 else 'consumer'}")
    if not all(least <= number <= INTEGER_MAX for number, least in numbers):
        raise Malformed(f"{what} has a time or a count that is out of range")
    known.add(name)
