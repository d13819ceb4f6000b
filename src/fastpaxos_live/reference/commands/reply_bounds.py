"""Bounds on the size of a reply, and the work of applied writes.

They decide what a batch or a turn takes, and never the effect of an entry. So no level freezes them, unlike those of
bounds.py, on which they build.
"""

from collections.abc import Callable, Sequence

from xxhash import xxh64_intdigest

from ...codec.ops import Operation, gives_value, op_code, op_count, op_database, op_decode, op_has, op_parts, op_size
from ...spec import operations as spec
from ...spec.levels import LEVEL_PIECES
from ...spec.limits import BATCH_REPLIES_MAX, CHECKED_BYTES, LOOKUP_BYTES, SESSION_REPLY_BYTES_MAX, SESSIONS_AT
from ...spec.types.lists import OP_LPOS
from ...spec.types.sets import OP_SINTERCARD
from ..store.databases import Databases
from ..store.store import Store
from .bounds import Grown, Growth, grown_place, handled_by, handled_bytes, longest, made_bytes, returns_values
from .groups import functions
from .rehash import Changes
from .sessions import long_reply
from .weights import members_handled

REPLY_SHORT = 64  # bytes of a reply without values, or around the values of another one

BOUND: dict[int, Callable[[Store, Operation, int], int]] = functions("bound")


# --- replies. Work that grows with the values counts as if it were a part of the reply.
def takes_long(operation: bytes) -> bool:
    """Return whether the time of this operation grows with its values."""
    return op_has(operation, spec.TAKES_LONG)


def kept_bound(all: Databases, id: bytes, growths: Sequence[Growth]) -> int:
    """Return an upper bound for the reply that a session keeps; `growths` as for `longest`."""
    size = len(value := all.of(SESSIONS_AT).get(id) or b"")
    for growth in growths:
        size = max(size, growth.places.get(grown_place(id), Grown()).made)
    return max(min(size, SESSION_REPLY_BYTES_MAX), len(long_reply(all, id, value)))


def reply_bound(all: Databases, operation: bytes, growths: Sequence[Growth] = ()) -> int:
    """Return an upper bound for the reply to this operation, plus the cost of its lookups.

    `growths` covers all writes that can be applied before it.
    """
    op = op_decode(operation, 0)
    if op.opcode == spec.OP_SESSION:  # the reply is that of the operation in it, or one that was kept
        bound = REPLY_SHORT + LOOKUP_BYTES + len(operation) + kept_bound(all, op.items[0][0], growths)
        return bound + reply_bound(all, op.items[0][1], growths)
    if op.opcode in spec.CONTAINERS:  # a MultiOp that handles more does nothing
        bound = sum(REPLY_SHORT + LOOKUP_BYTES * op_count(part) for part in op_parts(operation))
        handled = handled_bytes(all, op_parts(operation), growths)
        return REPLY_SHORT + op_size(operation, 0) + bound + min(handled, spec.HANDLED_BYTES_MAX)
    bound = REPLY_SHORT + LOOKUP_BYTES * len(op.items)
    if op.opcode in BOUND:
        largest = max((growth.largest for growth in growths), default=0)
        return bound + BOUND[op.opcode](all.of(op_database(operation, 0)), op, largest)
    return bound + sum(handled_by(all, operation, op, growths))


def giving_bound(all: Databases, operation: bytes, growths: Sequence[Growth]) -> tuple[int, int]:
    """Return `reply_bound` for a write that `gives_value`, and a bound for the reply alone.

    What a result replaces is not visited, so it does not matter whether pending writes store other results there.
    """
    if op_code(operation, 0) in spec.STORES_FIRST:
        work = REPLY_SHORT + LOOKUP_BYTES * op_count(operation) + members_handled(all, operation, growths, 1)
    else:
        work = reply_bound(all, operation, growths)
    return work, REPLY_SHORT if op_code(operation, 0) in spec.GIVES_NUMBER else _short_parts_bound(operation) or work


def _short_parts_bound(operation: bytes) -> int:
    # Returns a bound for the reply to a MultiOp that handles values only by changes in place; else 0.
    if op_code(operation, 0) != spec.OP_MULTIOP:
        return 0
    bound = REPLY_SHORT + op_size(operation, 0)
    for part in op_parts(operation):
        if returns_values(part) or op_code(part, 0) in spec.TAKES_LONG and op_code(part, 0) not in spec.IN_PLACE:
            return 0
        bound += REPLY_SHORT + LOOKUP_BYTES * op_count(part)
    return bound


def change_bound(all: Databases, operation: bytes, growths: Sequence[Growth], changes: Changes) -> int:
    """Return `reply_bound` for a change in place that follows `changes`, and note it there.

    The first change of a value hashes no more than any other. But a replica that takes a snapshot may copy it, once.
    """
    filled, read = handled_by(all, operation, op_decode(operation, 0), growths, changes)
    read = min(read // spec.COST_KEPT_SHARE, BATCH_REPLIES_MAX)
    return REPLY_SHORT + LOOKUP_BYTES + filled + read // 2  # so that the longest value leaves room for more changes


def read_work(all: Databases, operation: bytes) -> int:
    """Return the work of a read that has just run, and that `takes_long`."""
    if op_code(operation, 0) in (spec.OP_BITPOS, OP_LPOS, OP_SINTERCARD):  # they end when they have found enough
        return REPLY_SHORT + LOOKUP_BYTES * op_count(operation) + all.searched
    return reply_bound(all, operation)


# --- the work of applied writes that their size in the log does not show: bytes of stored values read or written.
# It ends a turn, so both cores count that of the compiled one.
def note_work(all: Databases, operation: bytes) -> None:
    """Count a write, or a part of one, before it runs."""
    opcode = op_code(operation, 0)
    on_values = opcode in spec.TAKES_LONG or opcode in spec.GIVES_VALUE or gives_value(operation)
    if on_values and opcode not in spec.CONTAINERS and opcode not in spec.ON_MEMBERS:  # these count their own work
        if opcode in spec.IN_PLACE:
            all.handled += _in_place(all, operation)
        elif opcode in (spec.OP_RENAME, spec.OP_MOVE):
            all.handled += _renaming(all, operation)
        else:
            all.handled += reply_bound(all, operation)


def _renaming(all: Databases, operation: bytes) -> int:
    # A long value stays where it is, unless its key gets another length or a snapshot needs a copy.
    work, items = reply_bound(all, operation), op_decode(operation, 0).items
    if all.level < LEVEL_PIECES or all.shared.snapshot is not None or len(items[0][0]) != len(items[-1][0]):
        return work
    return min(work, spec.CHANGE_BYTES)


def _in_place(all: Databases, operation: bytes) -> int:
    # A long value is hashed, or copied for a snapshot, once for a series of changes, unless too many others change in
    # between.
    key = op_decode(operation, 0).items[0][0]
    size = longest(all, operation, key, ())
    work = 2 * min(size, CHECKED_BYTES) + max(made_bytes(operation) - size, 0)
    hash = xxh64_intdigest(key, op_database(operation, 0))
    if size <= CHECKED_BYTES or all.level >= LEVEL_PIECES and all.shared.snapshot is None or hash in all.changed:
        return work
    all.changed.append(hash)
    return work + 2 * size
