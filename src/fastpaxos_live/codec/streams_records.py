"""The records of a stream.

TREE_MAIN has the entries. The key is the ID, and streams_fields.py has the value.

TREE_EXTRA has all else. A key is a tag and big-endian numbers, so that what belongs together is a range of ranks.
Groups and consumers have numbers, so a pending entry takes the same room whatever their names are.

    STREAM_HEAD                          Head; every stream has it
    STREAM_GROUP     name                Group
    STREAM_CONSUMER  group name          Consumer
    STREAM_NAME      group consumer      the consumer's name
    STREAM_PENDING   group ID            Pending
    STREAM_OWNED     group consumer ID   nothing: the consumer has that pending entry
    STREAM_TEMPLATE  number (1 byte)     the names of short entries; it stays as long as the stream

Adding an entry leaves the head's record as it is, which saves XADD a fifth of its work. So the record's last ID counts
only if the last entry's is not higher, and in place of the entries ever added it has those that are gone. To remove
entries, read the head before, and put it afterwards.

The entries that XNACK has released belong to the *inner consumer*. Its record has the empty name, and was never seen. A
client's consumer with the empty name takes that record over. From LEVEL_RELEASED on the two keep their entries apart:
their numbers differ in the bit STREAM_OTHER_OWNER.

An ID is one integer here: its milliseconds times 2^64, plus its sequence number.
"""

import struct
from dataclasses import dataclass

from ..spec.collections import TREE_EXTRA, TREE_MAIN
from ..spec.types.streams import (
    STREAM_CONSUMER,
    STREAM_GROUP,
    STREAM_HEAD,
    STREAM_NAME,
    STREAM_OTHER_OWNER,
    STREAM_OWNED,
    STREAM_PENDING,
)
from .collection import Collection
from .integer import INTEGER_MAX
from .streams_fields import expanded, templates_of

SEQUENCES = 1 << 64
ID_MAX = SEQUENCES * SEQUENCES - 1
ID_BYTES = 16

_HEAD = struct.Struct("<4QqQ")
_GROUP = struct.Struct("<3Qq")
_THREE = struct.Struct("<Qqq")


@dataclass
class Head:
    """What a stream knows beyond its entries."""

    last: int = 0  # new IDs are above this
    max_deleted: int = 0  # the highest ID that XDEL has deleted
    added: int = 0  # entries, ever
    numbers: int = 0  # the last one that a group or consumer got


@dataclass
class Group:
    """A consumer group."""

    number: int
    last: int  # it delivers the entries after this ID
    read: int  # how many entries were added up to that one; -1: unknown


@dataclass
class Consumer:
    """A consumer of a group."""

    number: int
    seen_ms: int  # when it last tried to read or claim
    active_ms: int = -1  # when it last got a pending entry; -1: never


@dataclass
class Pending:
    """An entry that was delivered, and is not acknowledged."""

    consumer: int  # its number
    delivered_ms: int
    deliveries: int


def id_key(id: int) -> bytes:
    """Return an ID as a key."""
    return id.to_bytes(ID_BYTES)


def id_of(key: bytes) -> int:
    """Return the ID with which a key ends."""
    return int.from_bytes(key[-ID_BYTES:])


def _key(tag: int, *numbers: int) -> bytes:
    return struct.pack(f">B{len(numbers)}Q", tag, *numbers)


def _unpack(layout: struct.Struct, value: bytes) -> tuple[int, ...]:
    return layout.unpack_from(value.ljust(layout.size, b"\0"))


def _between(c: Collection, low: bytes, high: bytes) -> range:
    first = c.ordered_rank(TREE_EXTRA, low)
    return range(first, max(first, c.ordered_rank(TREE_EXTRA, high)))


def _of_group(c: Collection, tag: int, group: int) -> range:
    return _between(c, _key(tag, group), _key(tag, (group + 1) % SEQUENCES))


# --- entries
def entry(c: Collection, id: int) -> bytes | None:
    """Return the array of the fields and values of an entry, or None."""
    found = c.ordered_get(TREE_MAIN, id_key(id))
    return None if found is None else expanded(found, templates_of(c))


def entries_at(c: Collection, ranks: range) -> list[tuple[int, bytes]]:
    """Return the ID and that array for each of these ranks."""
    templates = templates_of(c)
    return [(id_of(key), expanded(value, templates)) for key, value, _ in c.slice(ranks.start, ranks.stop)]


def put_entry(c: Collection, id: int, fields: bytes) -> None:
    """Add an entry, in the form in which it is stored."""
    c.ordered_put(TREE_MAIN, id_key(id), fields)


def id_at(c: Collection, rank: int) -> int:
    """Return the ID of the entry of that rank, or 0 if there is none."""
    return id_of(c.at(rank).member) if 0 <= rank < c.count else 0


def entries(c: Collection, low: int, high: int = ID_MAX) -> range:
    """Return the ranks of the entries from one ID to another."""
    first = c.ordered_rank(TREE_MAIN, id_key(low))
    return range(first, max(first, c.ordered_rank(TREE_MAIN, id_key(high) + b"\0")))


def entries_after(c: Collection, id: int) -> range:
    """Return the ranks of the entries with higher IDs."""
    return range(c.ordered_rank(TREE_MAIN, id_key(id) + b"\0"), c.count)


def head_of(c: Collection) -> Head:
    """Return the head; that of a new stream if there is none."""
    value = c.ordered_get(TREE_EXTRA, _key(STREAM_HEAD)) or b""
    ms, seq, deleted_ms, deleted_seq, gone, numbers = _unpack(_HEAD, value)
    last = max(ms * SEQUENCES + seq, id_at(c, c.count - 1))
    return Head(last, deleted_ms * SEQUENCES + deleted_seq, min(max(gone, 0) + c.count, INTEGER_MAX), numbers)


def put_head(c: Collection, head: Head) -> None:
    """Store the head, after the entries."""
    ids = *divmod(head.last, SEQUENCES), *divmod(head.max_deleted, SEQUENCES)
    c.ordered_put(TREE_EXTRA, _key(STREAM_HEAD), _HEAD.pack(*ids, head.added - c.count, head.numbers))


def new_number(c: Collection) -> int:
    """Draw the number for a group or consumer."""
    head = head_of(c)
    head.numbers += 1
    put_head(c, head)
    return head.numbers


# --- groups
def _group(value: bytes) -> Group:
    number, ms, seq, read = _unpack(_GROUP, value)
    return Group(number, ms * SEQUENCES + seq, read)


def group_of(c: Collection, name: bytes) -> Group | None:
    """Return the group of that name, or None."""
    value = c.ordered_get(TREE_EXTRA, _key(STREAM_GROUP) + name)
    return None if value is None else _group(value)


def groups(c: Collection) -> range:
    """Return the ranks of the groups, which are in the order of their names."""
    return _between(c, _key(STREAM_GROUP), _key(STREAM_GROUP + 1))


def group_at(c: Collection, rank: int) -> tuple[bytes, Group]:
    """Return the group of that rank, with its name."""
    record = c.ordered_at(TREE_EXTRA, rank)
    return record.member[1:], _group(record.value)


def put_group(c: Collection, name: bytes, group: Group) -> None:
    """Add a group, or store its changes."""
    value = _GROUP.pack(group.number, *divmod(group.last, SEQUENCES), group.read)
    c.ordered_put(TREE_EXTRA, _key(STREAM_GROUP) + name, value)


def delete_group(c: Collection, name: bytes, group: int) -> None:
    """Delete a group with its consumers and pending entries."""
    for tag in STREAM_CONSUMER, STREAM_NAME, STREAM_PENDING, STREAM_OWNED:
        if ranks := _of_group(c, tag, group):
            c.ordered_remove(TREE_EXTRA, ranks.start, ranks.stop)
    c.ordered_delete(TREE_EXTRA, _key(STREAM_GROUP) + name)


# --- consumers; `group` and `consumer` are numbers
def consumer_of(c: Collection, group: int, name: bytes) -> Consumer | None:
    """Return the consumer of that name, or None."""
    value = c.ordered_get(TREE_EXTRA, _key(STREAM_CONSUMER, group) + name)
    return None if value is None else Consumer(*_unpack(_THREE, value))


def consumers(c: Collection, group: int) -> range:
    """Return the ranks of a group's consumers, which are in the order of their names."""
    return _of_group(c, STREAM_CONSUMER, group)


def consumer_at(c: Collection, rank: int) -> tuple[bytes, Consumer]:
    """Return the consumer of that rank, with its name."""
    record = c.ordered_at(TREE_EXTRA, rank)
    return record.member[9:], Consumer(*_unpack(_THREE, record.value))


def is_inner(name: bytes, consumer: Consumer) -> bool:
    """Return whether this record is that of the inner consumer."""
    return not name and not consumer.seen_ms


def released_owner(nameless: Consumer) -> int:
    """Return the number under which a group has its released entries, given the record with the empty name."""
    return nameless.number ^ STREAM_OTHER_OWNER if nameless.seen_ms else nameless.number


def _name_key(group: int, consumer: int) -> bytes:
    return _key(STREAM_NAME, group, consumer & ~STREAM_OTHER_OWNER)


def consumer_name(c: Collection, group: int, consumer: int) -> bytes:
    """Return the name of a consumer."""
    return c.ordered_get(TREE_EXTRA, _name_key(group, consumer)) or b""


def put_consumer(c: Collection, group: int, name: bytes, consumer: Consumer) -> None:
    """Store the changes of a consumer."""
    value = _THREE.pack(consumer.number, consumer.seen_ms, consumer.active_ms)
    c.ordered_put(TREE_EXTRA, _key(STREAM_CONSUMER, group) + name, value)


def add_consumer(c: Collection, group: int, name: bytes, consumer: Consumer) -> None:
    """Add a consumer."""
    put_consumer(c, group, name, consumer)
    c.ordered_put(TREE_EXTRA, _name_key(group, consumer.number), name)


def delete_consumer(c: Collection, group: int, name: bytes, consumer: int) -> None:
    """Delete a consumer with its pending entries. Released entries stay, with the inner consumer."""
    for id in [pending_id(c, rank) for rank in pendings(c, group, consumer)]:
        delete_pending(c, group, id, consumer)
    c.ordered_delete(TREE_EXTRA, _name_key(group, consumer))
    c.ordered_delete(TREE_EXTRA, _key(STREAM_CONSUMER, group) + name)
    if not name and pendings(c, group, consumer ^ STREAM_OTHER_OWNER):
        add_consumer(c, group, name, Consumer(consumer ^ STREAM_OTHER_OWNER, 0))


# --- pending entries
def _pending_key(group: int, consumer: int, id: int) -> bytes:
    return (_key(STREAM_OWNED, group, consumer) if consumer else _key(STREAM_PENDING, group)) + id_key(id)


def pending_of(c: Collection, group: int, id: int) -> Pending | None:
    """Return the pending entry with that ID, or None."""
    value = c.ordered_get(TREE_EXTRA, _pending_key(group, 0, id))
    return None if value is None else Pending(*_unpack(_THREE, value))


def pendings(c: Collection, group: int, consumer: int = 0, low: int = 0, high: int = ID_MAX) -> range:
    """Return the ranks of the pending entries from one ID to another: of a consumer, or with 0 of all."""
    return _between(c, _pending_key(group, consumer, low), _pending_key(group, consumer, high) + b"\0")


def all_pendings(c: Collection) -> range:
    """Return the ranks of the pending entries of all groups."""
    return _between(c, _key(STREAM_PENDING), _key(STREAM_PENDING + 1))


def pending_id(c: Collection, rank: int) -> int:
    """Return the ID of the pending entry of that rank."""
    return id_of(c.ordered_at(TREE_EXTRA, rank).member)


def pending_at(c: Collection, rank: int, group: int) -> tuple[int, Pending]:
    """Return the pending entry of that rank, with its ID."""
    id = pending_id(c, rank)
    return id, pending_of(c, group, id) or Pending(0, 0, 0)


def put_pending(c: Collection, group: int, id: int, pending: Pending) -> None:
    """Add a pending entry, or store its changes, of which a new consumer may be one."""
    old = pending_of(c, group, id)
    if old is None or old.consumer != pending.consumer:
        if old is not None:
            c.ordered_delete(TREE_EXTRA, _pending_key(group, old.consumer, id))
        c.ordered_put(TREE_EXTRA, _pending_key(group, pending.consumer, id), b"")
    value = _THREE.pack(pending.consumer, pending.delivered_ms, pending.deliveries)
    c.ordered_put(TREE_EXTRA, _pending_key(group, 0, id), value)


def delete_pending(c: Collection, group: int, id: int, consumer: int) -> None:
    """Delete a pending entry, which that consumer has."""
    c.ordered_delete(TREE_EXTRA, _pending_key(group, consumer, id))
    c.ordered_delete(TREE_EXTRA, _pending_key(group, 0, id))
