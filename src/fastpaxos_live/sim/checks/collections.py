"""The model's commands on collections. The reference core runs them, on a store that has only their keys.

So no command is written a third time: tests beside a redis-server show that the reference's replies are right. All
that happens between two commands is left to the model: expiry, transactions, scripts, sessions, and the order of all.
"""

from typing import NamedTuple

from ...codec import fields, ops
from ...codec.collection import Collection
from ...codec.pieces import raw_records
from ...interfaces import Change
from ...reference.commands.apply import run
from ...reference.store import entry as reference
from ...reference.store.databases import Databases
from ...spec.collections import TREE_EXTRA, TREE_MAIN
from ...spec.levels import LEVEL_MAX
from ...spec.types.blocking import FRUITLESS
from ..cell.link import decode
from .invariants import Violation

Entry = tuple[bytes, int, int]
"""A key that exists: its value, its deadline (ms, 0 none) and its version."""

WAITS = object()
"""In place of a reply: it was a try of a blocking command, and its client goes on waiting."""


class Stored(bytes):
    """The value of an entry, which for a large collection is only a head with its digest."""

    entry: reference.Entry  # never changed: a write gets a copy
    _time_ms = 0  # the fields of a hash that have expired by then are hidden


class Done(NamedTuple):
    """What an operation has done."""

    reply: object
    changed: dict[bytes, Entry | None]  # by key
    events: list[Change]


def execute(
    operation: bytes, entries: dict[bytes, Entry | None], time_ms: int, stamp: int, resp: int, level: int = LEVEL_MAX,
    offset_ms: int = 0,
) -> Done:
    """Run an operation on these keys; `stamp` is the version that a write gives. Raises Violation."""
    databases, opcode = Databases(0), ops.op_code(operation, 0)
    databases.level, databases.shared.offset_ms = level, offset_ms
    shared, store = databases.shared, databases.of(ops.op_database(operation, 0))
    shared.time_ms = max([time_ms, *map(_hidden_until, entries.values())])
    for key, entry in entries.items():
        if entry is not None:
            value, deadline, version = entry
            if isinstance(value, Stored):
                store.put_copy(key, value.entry._replace(deadline=deadline), version)
            else:
                store.put(key, value, deadline, version=version)
    shared.stamp = stamp - (not ops.is_read(opcode))  # it counts a write itself
    shared.feed.listen(True)
    reply = bytearray()
    run(databases, operation, 0, time_ms, resp, reply)
    changed = {key: new for key, old in entries.items() if (new := _entry(store.peek(key), time_ms)) != old}
    if any(new is not None and new[2] != stamp for new in changed.values()):
        raise Violation(f"operation {opcode} changes one of {[*changed]} without giving it a new version")
    return Done(_decoded(reply, resp), changed, [*iter(shared.feed.next_unheard, None)])


def contents(value: bytes) -> object:
    """Return a string as it is, and a collection as the offline tools read it: its type, and its two maps."""
    if not isinstance(value, Stored) or not value.entry.is_collection:
        return value
    records = [*raw_records(reference.collection_of(value.entry))]
    return value[0], *([(key, data) for tree, key, data in records if tree == t] for t in (TREE_MAIN, TREE_EXTRA))


# --- deadlines of fields. That of an Entry is when the whole key expires, which may be with its last field.
def _timed_hash(entry: Entry | None) -> Collection | None:
    trees = entry[0].entry.trees if entry and isinstance(entry[0], Stored) else None
    return trees.collection if trees and fields.timed(trees.collection) else None


def _hidden_until(entry: Entry | None) -> int:
    return entry[0]._time_ms if entry and isinstance(entry[0], Stored) else 0


def first_field(entry: Entry | None) -> int:
    c = _timed_hash(entry)
    return fields.first_deadline(c) if c else 0


def key_deadline(entry: Entry | None) -> int:
    c = _timed_hash(entry)
    return fields.key_deadline(c) if c else entry[1] if entry else 0


def next_expiry(entry: Entry | None) -> int:
    """Return when the key, or a field that is not hidden, expires; 0: never."""
    c, deadline = _timed_hash(entry), entry[1] if entry else 0
    if c is None or (rank := fields.hidden(c, _hidden_until(entry))) == fields.timed(c):
        return deadline
    return min(filter(None, (deadline, fields.at_rank(c, rank)[0])))


def hiding(entry: Entry, time_ms: int) -> Entry:
    """Return the entry of a hash as it is at a later time."""
    assert isinstance(entry[0], Stored)
    value = Stored(entry[0])
    value.entry, value._time_ms = entry[0].entry, time_ms
    return value, *entry[1:]


def without_hidden(key: bytes, entry: Entry, time_ms: int) -> Entry:
    """Return the entry of a hash after the removal of its hidden fields, but for its version."""
    c, store = _timed_hash(entry), Databases(0).of(0)
    assert c is not None
    c = c.share()
    while 0 < fields.first_deadline(c) <= time_ms:
        fields.delete(c, fields.at_rank(c, 0)[1])
    store.put_settled(key, c, key_deadline(entry))
    return _entry(store.peek(key), time_ms) or entry


def _entry(entry: reference.Entry | None, time_ms: int) -> Entry | None:
    if entry is None:
        return None
    value = Stored(entry.value)
    value.entry, value._time_ms = entry, time_ms
    return value, entry.deadline, entry.version


def _decoded(reply: bytearray, resp: int) -> object:
    if reply[0] == FRUITLESS:
        return WAITS
    decoded = decode(reply, 0, resp)
    if decoded is None or decoded[1] != len(reply):
        raise Violation(f"this is not one whole reply: {bytes(reply)!r:.200}")
    return decoded[0]
