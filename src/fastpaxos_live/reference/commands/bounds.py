"""Upper bounds of replies, and of the time that operations take, as if it were spent on replies.

A batch can't be stopped halfway while it is applied, and neither can a MultiOp.
"""

from collections.abc import Iterable, Sequence
from math import prod

from ...codec.ops import gives_value, is_read, op_code, op_database, op_decode, op_has, op_inner, op_parts, op_size
from ...codec.real import REAL_BYTES_MAX
from ...spec.limits import LCS_WORK_MAX, LOOKUP_BYTES, REAL_WORK
from ...spec.operations import (
    CONTAINERS,
    COPIES,
    GIVES_VALUE,
    HANDLED_BYTES_MAX,
    HANDLED_KEYS,
    HANDLED_RANDOMKEY,
    HANDLED_SCAN,
    HANDLED_SHARE,
    ON_ALL_KEYS,
    OP_GETRANGE,
    OP_INCRBYFLOAT,
    OP_KEYS,
    OP_LCS,
    OP_LITERAL,
    OP_RANDOMKEY,
    OP_SCAN,
    OP_SESSION,
    OP_TEST,
    TAKES_LONG,
    TEST_EPOCH,
)
from ..store.databases import Databases
from .growth import Growth, kept_bound, longest, made_bytes
from .ranges import span_bound
from .scan import scan_bound

REPLY_SHORT = 64  # bytes of a reply without values, or around the values of another one

_HANDLED = {OP_KEYS: HANDLED_KEYS, OP_SCAN: HANDLED_SCAN, OP_RANDOMKEY: HANDLED_RANDOMKEY}


def takes_long(operation: bytes) -> bool:
    """Return whether this takes as long as if the reply were a value."""
    return op_has(operation, TAKES_LONG)


def reply_bound(all: Databases, operation: bytes, growths: Sequence[Growth] = ()) -> int:
    """Return an upper bound for the reply to this operation, plus the cost of its lookups.

    This includes all other work that grows with the values. `growths` has all that may be applied before.
    """
    opcode, _, _, items = op_decode(operation, 0)
    if opcode == OP_SESSION:  # the reply is that of the operation in it, or one that was kept
        bound = REPLY_SHORT + LOOKUP_BYTES + len(operation) + kept_bound(all, items[0][0], growths)
        return bound + reply_bound(all, operation[op_inner(operation, 0) :], growths)
    if opcode in CONTAINERS:  # a MultiOp that handles more does nothing
        bound = sum(REPLY_SHORT + LOOKUP_BYTES * len(op_decode(part, 0)[3]) for part in op_parts(operation))
        handled = handled_bytes(all, op_parts(operation), growths)
        return REPLY_SHORT + op_size(operation, 0) + bound + min(handled, HANDLED_BYTES_MAX)
    bound = REPLY_SHORT + LOOKUP_BYTES * len(items)
    if opcode == OP_LITERAL:
        return bound + len(items[0][1])
    if opcode in _HANDLED:
        largest = max((growth.largest for growth in growths), default=0)
        return bound + scan_bound(all.of(op_database(operation, 0)), operation, largest)
    return bound + sum(_handled(all, operation, growths))


def _handled(all: Databases, part: bytes, growths: Sequence[Growth]) -> tuple[int, int]:
    # Returns bounds for the bytes of values that this returns or makes of others, and for those that it only reads.
    opcode, flags, _, items = op_decode(part, 0)
    if opcode == OP_INCRBYFLOAT:
        return REAL_BYTES_MAX, REAL_WORK
    returns = opcode in GIVES_VALUE | COPIES or gives_value(part)
    if not returns and opcode not in TAKES_LONG or opcode == OP_TEST and flags & TEST_EPOCH:
        return 0, 0
    sizes = [longest(all, part, key, growths) for key, _ in items]
    if opcode == OP_GETRANGE:
        return span_bound(items[0][1], sizes[0]), 0
    if opcode == OP_LCS:
        return sum(sizes) + min(prod(sizes), LCS_WORK_MAX), 0
    if returns:
        return sum(sizes), 0
    made = made_bytes(part)
    before = 0 if is_read(opcode) else sum(sizes)  # a write reads the old value for its checksum
    return max(made - sum(sizes), 0), max(made, sum(sizes)) + before


def handled_bytes(all: Databases, parts: Iterable[bytes], growths: Sequence[Growth] = ()) -> int:
    """Return how many bytes of values these parts of a MultiOp return and copy, and a share of those that they read.

    This is an upper bound, because each part may find what those before it have made. If there are no `growths`, all
    replicas agree on it. Above HANDLED_BYTES_MAX the sum is incomplete.
    """
    growth, total = Growth(), 0
    growths = [growth, *growths]
    for part in parts:
        if op_code(part, 0) in ON_ALL_KEYS:
            total += _HANDLED.get(op_code(part, 0), 0)
        else:
            returned, read = _handled(all, part, growths)
            total += returned + read // HANDLED_SHARE
        if total > HANDLED_BYTES_MAX:
            break
        growth.note(all, part, growths)
    return total
