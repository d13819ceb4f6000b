"""Validate encoded operations: their framing, and the nesting of MultiOps and sessions.

The command groups validate the rest of their operations, with the functions in `checks`.
"""

from collections.abc import Callable, Mapping

from ..spec.formats import (
    ITEM_BYTES,
    MARKED_READ,
    OP_BYTES,
    PROXY_RECORD_BYTES,
    VALUE_BYTES,
    ItemHead,
    OperationHead,
    ProxyRecord,
    packing,
)
from ..spec.limits import DATABASES_MAX
from ..spec.operations import (
    CONTAINERS,
    ENDS_ENTRY,
    IN_MARKS,
    IN_SESSION,
    LEAST,
    MANY_PARTS_MAX,
    MULTIOP_PIPELINED,
    MULTIOPS,
    NO_ITEMS,
    PARTS,
    PARTS_COUNT_BITS,
    SESSION_ONCE,
    SESSION_RESP3,
    SEVERAL_ITEMS,
    TESTS,
    TO_DATABASE,
    VARYING,
    WRITES,
)
from .ops import Operation, asks_time, op_counts, op_decode, op_has
from .words import unpack_words

Checks = Mapping[int, Callable[[Operation], bool]]

_HEADER = packing(OperationHead)
_ITEM = packing(ItemHead)
_STEP = packing(ProxyRecord)


def operations_are_sound(value: bytes, count: int, checks: Checks | None = None) -> bool:
    """Return whether a log entry consists of that many complete writes, and perhaps their marks."""
    at = VALUE_BYTES
    while at < len(value):
        if not count:
            is_framed = sound_size(value, at, ENDS_ENTRY, {}) == len(value) - at
            return is_framed and all(_mark_is_sound(*item, checks or {}) for item in op_decode(value, at).items)
        size = sound_size(value, at, WRITES, checks or {})
        if not size:
            return False
        at += size
        count -= 1
    return not count


def _mark_is_sound(key: bytes, value: bytes, checks: Checks) -> bool:
    if len(key) != PROXY_RECORD_BYTES:
        return True
    *_, kind, resp = _STEP.unpack(key)
    return resp in (2, 3) and (kind != MARKED_READ or 0 < len(value) == sound_size(value, 0, IN_MARKS, checks))


def sound_size(data: bytes, at: int, allowed: set[int], checks: Checks) -> int:
    """Return the size of the operation at `at`, or 0 if it is invalid or not among those allowed."""
    if len(data) - at < OP_BYTES:
        return 0
    size, count, arg, opcode, _, database, zero = _HEADER.unpack_from(data, at)
    if zero or database >= DATABASES_MAX or opcode not in allowed or not OP_BYTES <= size <= len(data) - at:
        return 0
    if opcode in TO_DATABASE and not 0 <= arg < DATABASES_MAX:
        return 0
    if not count if opcode in SEVERAL_ITEMS else count != (opcode not in NO_ITEMS):
        return 0
    left = size - OP_BYTES
    for _ in range(count):
        if left < ITEM_BYTES:
            return 0
        left -= ITEM_BYTES + sum(_ITEM.unpack_from(data, at + size - left))
        if left < 0:
            return 0
    if left:
        return 0
    if opcode in CONTAINERS:
        is_sound = _multiop_is_sound if opcode in MULTIOPS else _session_is_sound
        return size if is_sound(op_decode(data, at), checks) else 0
    if opcode in LEAST and not _words_are_sound(op_decode(data, at)):
        return 0
    return size if opcode not in checks or checks[opcode](op_decode(data, at)) else 0


def _words_are_sound(op: Operation) -> bool:
    keys, words = LEAST[op.opcode]
    try:
        return len(op.items) >= keys and len(unpack_words(op.items[0][1])) >= words
    except ValueError:
        return False


def _multiop_is_sound(op: Operation, checks: Checks) -> bool:
    """Return whether it has as many complete parts as `arg` counts, and the tests come first."""
    [(key, parts)] = op.items
    counts = op_counts(op.arg)
    if op.flags > MULTIOP_PIPELINED or key or op.arg >> 3 * PARTS_COUNT_BITS or sum(counts) > MANY_PARTS_MAX:
        return False
    at = 0
    for number in range(sum(counts)):
        size = sound_size(parts, at, TESTS if number < counts[0] else PARTS, checks)
        if not size:
            return False
        at += size
    return at == len(parts)


def _session_is_sound(op: Operation, checks: Checks) -> bool:
    [(_, write)] = op.items
    size = sound_size(write, 0, IN_SESSION, checks)
    return op.flags <= SESSION_RESP3 | SESSION_ONCE and op.arg > 0 and 0 < size == len(write) and is_repeatable(write)


def is_repeatable(operation: bytes) -> bool:
    """Return whether all replicas reply the same to this write, so that a session can keep the reply.

    The time that a key has left depends on when a replica was started.
    """
    return not asks_time(operation, 0) and not op_has(operation, VARYING)
