"""The collections that an operation opens, and how their changes get into the store.

A key is opened once for each operation, however often that names it. Every change needs its `commit`.
"""

from collections.abc import Callable
from typing import cast

from ...codec import fields as timed_fields
from ...codec.collection import Collection
from ...codec.ops import op_database, op_decode
from ...spec.collections import TYPE_HASH, TYPE_STREAM
from ...spec.errors import ERR_WRONGTYPE
from ...spec.events import EVENT_HEXPIRED
from ...spec.operations import READS
from ..store.databases import Databases
from ..store.entry import WrongType, type_of
from ..store.store import Store
from .call import Call, Engine
from .request import Refused


def type_at(call: Call, at: int) -> int:
    """Return the type of a key of the operation, or TYPE_NONE."""
    call.has_looked = True
    return type_of(call.store.find(call.keys[at]))


def collection(call: Call, at: int, kind: int) -> Collection:
    """Return the collection of a key of the operation; an empty one, without `exists`, if the key is missing.

    Raises Refused if the key has another type.
    """
    key, call.has_looked = call.keys[at], True
    c = call.opened.get(key)
    if c is None:
        c = _open(call, at, kind)
    elif c.type != kind and not c.exists and not c.changed:
        c = Collection(kind)
    if c is None or c.type != kind:
        raise Refused(ERR_WRONGTYPE)
    call.opened[key] = c
    return c


def _open(call: Call, at: int, kind: int) -> Collection | None:
    key, reads = call.keys[at], call.opcode in READS
    if (call.find(at, at + 1)[0] if reads else call.store.find(key)) is None:
        return Collection(kind)
    c = call.store.collection(key, writes=not reads)
    if c is not None:
        c.exists, c.changed = True, False
    return c


def commit(call: Call, c: Collection, event: int) -> None:
    """Store the changes of an opened collection, if it has any, and report the event.

    A collection without members is deleted, unless it is a stream. Hidden fields don't count.
    """
    if not c.changed:
        return
    key = next(key for key, opened in call.opened.items() if opened is c)
    stays = c.count > timed_fields.hidden(c, call.all.shared.time_ms) or c.type == TYPE_STREAM
    if stays:
        call.store.put_collection(key, c, call.store.deadline(key), event)
    elif c.exists:
        call.store.report(key, event)
        call.store.delete(key)
    c.exists, c.changed = stays, False


def remove_hidden(call: Call, c: Collection, fields: list[bytes]) -> None:
    """Remove those of these fields that are hidden. A write on a hash begins so, and need not look for them again."""
    for field in fields if timed_fields.hidden(c, call.all.shared.time_ms) else ():
        if timed_fields.is_hidden(c, field, call.all.shared.time_ms):
            call.all.shared.expired_fields += timed_fields.delete(c, field)
    commit(call, c, EVENT_HEXPIRED)


def visible(call: Call, c: Collection) -> Collection:
    """Return the collection of the first key without hidden fields, for a read of all of it. Raises Refused."""
    if not (hidden := timed_fields.hidden(c, call.all.shared.time_ms)):
        return c
    call.afford_skipping(hidden)
    view = call.all.shared.used[call.store, call.keys[0]] = timed_fields.visible(c, call.all.shared.time_ms)
    return view


def report(call: Call, at: int, event: int) -> None:
    """Report one more event for a key that this write has changed, and that exists."""
    call.store.report(call.keys[at], event)


def store(call: Call, at: int, c: Collection, event: int, deadline: int = 0) -> None:
    """Give a key a collection that belongs to no key, whatever it had; without members, delete the key.

    Neither that collection nor the key's former one may be used afterwards.
    """
    key = call.keys[at]
    assert not any(opened is c for opened in call.opened.values()), "only a new collection can be stored"
    call.opened.pop(key, None)
    if c.count or c.type == TYPE_STREAM:
        call.store.put_collection(key, c, deadline, event)
    else:
        call.store.delete(key)


def end_call(call: Call) -> None:
    """End an operation."""
    call.all.shared.check_used()
    assert not any(c.changed for c in call.opened.values()), "every change of a collection needs its commit"


# --- bounds
def ask_visits(all: Databases, operation: bytes, visits: Callable[[Call], int]) -> tuple[int, bool]:
    """Return the result of an operation's function `visits`, and whether that depends on a key.

    Nothing is changed, or counted as a read.
    """
    op = op_decode(operation, 0)
    call = Call(cast(Engine, None), all, op_database(operation, 0), op, all.shared.time_ms, 2, False)
    try:
        return visits(call), call.has_looked
    except (Refused, WrongType):
        return 0, call.has_looked
    finally:
        end_call(call)


# --- keys that the operation does not name. They are only read.
def _store_with(call: Call, key: bytes) -> Store | None:
    return call.store if call.all.beneath is None else call.all.beneath(call.store.number, key)


def field_named(call: Call, key: bytes, field: bytes) -> bytes | None:
    """Return the value of a field in the hash of any key, or None."""
    there = _store_with(call, key)
    c = None if there is None else there.collection(key)
    value = timed_fields.get(c, field, call.all.shared.time_ms) if c is not None and c.type == TYPE_HASH else None
    if there is not None:
        there.check_used()
    return value


def string_named(call: Call, key: bytes) -> bytes | None:
    """Return the string of any key, or None."""
    there = _store_with(call, key)
    return None if there is None else there.string(key)
