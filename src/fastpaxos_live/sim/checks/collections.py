"""The model's commands on collections. The reference core runs them, on a store that has only their keys.

So no command is written a third time: tests beside a redis-server show that the reference's replies are right. All
that happens between two commands is left to the model: expiry, transactions, scripts, sessions, and the order of all.
"""

from typing import NamedTuple

from ..._api import Change
from ...codec import ops
from ...reference.commands.apply import run
from ...reference.store import entry as reference
from ...reference.store.databases import Databases
from ...reference.store.pieces import raw_records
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


class Done(NamedTuple):
    """What an operation has done."""

    reply: object
    changed: dict[bytes, Entry | None]  # by key
    events: list[Change]


def execute(operation: bytes, entries: dict[bytes, Entry | None], time_ms: int, stamp: int, resp: int) -> Done:
    """Run an operation on these keys; `stamp` is the version that a write gives. Raises Violation."""
    databases, opcode = Databases(0), ops.op_code(operation, 0)
    databases.level = LEVEL_MAX
    shared, store = databases.shared, databases.of(ops.op_database(operation, 0))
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
    changed = {key: new for key, old in entries.items() if (new := _entry(store.peek(key))) != old}
    if any(new is not None and new[2] != stamp for new in changed.values()):
        raise Violation(f"operation {opcode} changes one of {[*changed]} without giving it a new version")
    return Done(_decoded(reply, resp), changed, [*iter(shared.feed.next_unheard, None)])


def contents(value: bytes) -> object:
    """Return a string as it is, and a collection as the offline tools read it: its type, and its two maps."""
    if not isinstance(value, Stored) or not value.entry.is_collection:
        return value
    records = [*raw_records(reference.collection_of(value.entry))]
    return value[0], *([(key, data) for tree, key, data in records if tree == t] for t in (TREE_MAIN, TREE_EXTRA))


def _entry(entry: reference.Entry | None) -> Entry | None:
    if entry is None:
        return None
    value = Stored(entry.value)
    value.entry = entry
    return value, entry.deadline, entry.version


def _decoded(reply: bytearray, resp: int) -> object:
    if reply[0] == FRUITLESS:
        return WAITS
    decoded = decode(reply, 0, resp)
    if decoded is None or decoded[1] != len(reply):
        raise Violation(f"this is not one whole reply: {bytes(reply)!r:.200}")
    return decoded[0]
