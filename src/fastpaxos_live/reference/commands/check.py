"""Check that a value from a peer can be applied.

The check runs once, when the value arrives. Applying the value checks nothing more.
"""

from xxhash import xxh64_intdigest

from ...codec.frames import members_are_sound, value_header
from ...codec.ops import op_counts, op_decode, op_has
from ...spec.formats import (
    EPOCH,
    FEATURES,
    ITEM_BYTES,
    MEMBERS,
    NOOP,
    OP_BYTES,
    OPERATIONS,
    VALUE_BYTES,
    ItemHead,
    OperationHead,
    packing,
)
from ...spec.limits import DATABASES_MAX, TIME_MS_MAX
from ...spec.operations import (
    IN_SESSION,
    MULTIOP_PLAIN,
    MULTIOPS,
    NO_ITEMS,
    OP_BITFIELD,
    OP_BITFIELD_RO,
    OP_MULTIOP,
    OP_MULTIOP_RO,
    OP_SESSION,
    OP_SWAPDB,
    OP_TEST,
    OP_TTL,
    PARTS,
    PARTS_COUNT_BITS,
    PARTS_MAX,
    SESSION_RESP3,
    SEVERAL_ITEMS,
    TEST_FLAGS,
    TESTS,
    TO_DATABASE,
    VARYING,
    WRITES,
)
from .apply import asks_time
from .call import Items
from .fields import fields_are_sound

# After the header of a value that opens an epoch: with the number only, and with features.
EPOCH_BYTES = 8
EPOCH_BYTES_MAX = 16

_HEADER = packing(OperationHead)
_ITEM = packing(ItemHead)


def value_is_sound(seed: int, value: bytes) -> bool:
    """Return whether the checksum is right, the kind is known, and the body has the stated number of whole writes."""
    if len(value) < VALUE_BYTES:
        return False
    header = value_header(value)
    if header.time_ms > TIME_MS_MAX or xxh64_intdigest(memoryview(value)[8:], seed) != header.checksum:
        return False
    if header.kind == OPERATIONS:
        return operations_are_sound(value, header.operations)
    return header.operations == 0 and (
        header.kind == EPOCH and _epoch_is_sound(value[VALUE_BYTES:])
        or header.kind == NOOP and len(value) == VALUE_BYTES
        or header.kind == MEMBERS and members_are_sound(value)
    )


def _epoch_is_sound(payload: bytes) -> bool:
    # A program must not ignore a feature that it does not know.
    features = int.from_bytes(payload[EPOCH_BYTES:], "little")
    return len(payload) in (EPOCH_BYTES, EPOCH_BYTES_MAX) and not features & ~FEATURES


def operations_are_sound(value: bytes, count: int) -> bool:
    """Return whether the value consists of that many whole writes."""
    at = VALUE_BYTES
    while at < len(value):
        size = _operation_size(value, at, WRITES)
        if not size or not count:
            return False
        at += size
        count -= 1
    return not count


def multiop_size(data: bytes) -> int:
    """Return the size of the MultiOp with which the data begins, or 0 if there is no whole one."""
    return _operation_size(data, 0, MULTIOPS)


def _operation_size(value: bytes, at: int, allowed: set[int]) -> int:
    """Return the size of the operation at `at`, or 0 if that is not allowed or its items do not fill it."""
    if len(value) - at < OP_BYTES:
        return 0
    size, count, arg, opcode, flags, database, zero = _HEADER.unpack_from(value, at)
    if zero or database >= DATABASES_MAX or opcode not in allowed or not OP_BYTES <= size <= len(value) - at:
        return 0
    if opcode in TO_DATABASE and not 0 <= arg < DATABASES_MAX or opcode == OP_SWAPDB and flags >= DATABASES_MAX:
        return 0
    if not count if opcode in SEVERAL_ITEMS else count != (opcode not in NO_ITEMS):
        return 0
    left = size - OP_BYTES
    for _ in range(count):
        if left < ITEM_BYTES:
            return 0
        left -= ITEM_BYTES + sum(_ITEM.unpack_from(value, at + size - left))
        if left < 0:
            return 0
    return 0 if left or opcode in _SOUND and not _SOUND[opcode](*op_decode(value, at)[1:]) else size


def _bitfield_is_sound(_flags: int, _arg: int, items: Items) -> bool:
    return fields_are_sound(items[0][1])


def _bitfield_ro_is_sound(_flags: int, _arg: int, items: Items) -> bool:
    return not items[0][1] or fields_are_sound(items[0][1])


def _ttl_is_sound(_flags: int, arg: int, _items: Items) -> bool:
    return arg > 0  # a unit of time


def _test_is_sound(flags: int, _arg: int, _items: Items) -> bool:
    return flags <= TEST_FLAGS


def _multiop_is_sound(flags: int, arg: int, items: Items) -> bool:
    """Return whether it has as many whole parts as `arg` counts, and the tests come first."""
    [(key, parts)] = items
    counts = op_counts(arg)
    if flags > MULTIOP_PLAIN or key or arg >> 3 * PARTS_COUNT_BITS or sum(counts) > PARTS_MAX:
        return False
    at = 0
    for number in range(sum(counts)):
        size = _operation_size(parts, at, TESTS if number < counts[0] else PARTS)
        if not size:
            return False
        at += size
    return at == len(parts)


def is_repeatable(operation: bytes) -> bool:
    """Return whether all replicas reply the same to this write, so that a session can keep the reply.

    The time that a key has left depends on when a replica was started.
    """
    return not asks_time(operation, 0) and not op_has(operation, VARYING)


def _session_is_sound(flags: int, arg: int, items: Items) -> bool:
    [(_, operation)] = items
    size = _operation_size(operation, 0, IN_SESSION)
    return flags <= SESSION_RESP3 and arg > 0 and 0 < size == len(operation) and is_repeatable(operation)


_SOUND = {
    OP_BITFIELD: _bitfield_is_sound, OP_BITFIELD_RO: _bitfield_ro_is_sound, OP_TTL: _ttl_is_sound,
    OP_TEST: _test_is_sound, OP_MULTIOP: _multiop_is_sound, OP_MULTIOP_RO: _multiop_is_sound,
    OP_SESSION: _session_is_sound,
}  # fmt: skip
