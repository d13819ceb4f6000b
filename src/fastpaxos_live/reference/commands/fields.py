"""BITFIELD: integers of any length at any place within a value. SETBIT and GETBIT are a single step of it."""

from collections.abc import Iterator

from ...codec.reply import array, integer
from ...spec.formats import FIELD_BYTES, FieldRecord, packing
from ...spec.limits import BULK_BYTES_MAX
from ...spec.operations import (
    FIELD_ALONE,
    FIELD_GET,
    FIELD_INCRBY,
    FIELD_SET,
    FORM_RAW,
    OVERFLOW_FAIL,
    OVERFLOW_SAT,
)
from .call import Call

Field = tuple[int, int, int, int, int, int, int]
"""The fields of a FieldRecord."""

_FIELD = packing(FieldRecord)


def _steps(records: bytes) -> Iterator[Field]:
    return _FIELD.iter_unpack(records[: len(records) // FIELD_BYTES * FIELD_BYTES])


def fields_are_sound(records: bytes) -> bool:
    """Return whether these are the steps of a BITFIELD, which can be executed."""
    return len(records) > 0 and len(records) % FIELD_BYTES == 0 and all(
        offset < 8 * BULK_BYTES_MAX and action <= FIELD_INCRBY and signed <= 1 and 1 <= bits <= 63 + signed
        and overflow <= OVERFLOW_FAIL and not zero
        for _, offset, action, signed, bits, overflow, zero in _steps(records)
    )  # fmt: skip


def fields_end(records: bytes) -> int:
    """Return the length (bytes) that a value needs for all fields that are written."""
    ends = [offset + bits for _, offset, action, _, bits, _, _ in _steps(records) if action != FIELD_GET]
    return (max(ends, default=0) + 7) // 8


def run_bitfield_ro(call: Call) -> bytes:
    return _run(call, bytearray(call.read()[0] or b""), False)


def run_bitfield(call: Call) -> bytes:
    key, records = call.items[0]
    old = call.store.whole(key)
    value = bytearray((old or b"").ljust(fields_end(records), b"\0"))
    grows, changes = len(value) > len(old or b""), call.all.shared.changes
    reply = _run(call, value, grows)
    if old is None or grows or call.all.shared.changes != changes:  # as in Redis, WATCH notices nothing else
        call.store.put(key, bytes(value), call.store.deadline(key), FORM_RAW)
    return reply


def _run(call: Call, value: bytearray, grown: bool) -> bytes:
    results = [_step(call, value, field, grown) for field in _steps(call.items[0][1])]
    replies = [call.null if result is None else integer(result) for result in results]
    return b"".join(replies) if call.flags & FIELD_ALONE else array(replies)


def _step(call: Call, value: bytearray, field: Field, grown: bool) -> int | None:
    """Execute a step, and return its result: the old number of GET and SET, the new one of INCRBY. None: it failed.

    In a value that has grown, each number counts as changed.
    """
    number, offset, action, signed, bits, overflow, _ = field
    first, end = offset // 8, (offset + bits + 7) // 8
    shift = -(offset + bits) % 8
    around = int.from_bytes(value[first:end].ljust(end - first, b"\0"), "big")
    old = _wrapped(around >> shift, bits, signed)
    if action == FIELD_GET:
        return old
    if action == FIELD_SET:
        new = number if signed else number % (1 << 64)  # as in Redis, a negative number is a large one
    else:
        new = old + number
    wrapped = _wrapped(new, bits, signed)
    if new != wrapped and overflow == OVERFLOW_FAIL:
        return None
    if new != wrapped and overflow == OVERFLOW_SAT:
        highest = (1 << (bits - signed)) - 1
        # As in Redis, the lowest numbers are too high for SET: their distance from the highest one takes 64 bits.
        is_high = new > highest or action == FIELD_SET and highest - new >= 1 << 63
        wrapped = highest if is_high else ~highest * signed
    call.changed(grown or wrapped != old)
    mask = (1 << bits) - 1
    around = around & ~(mask << shift) | (wrapped & mask) << shift
    value[first:end] = around.to_bytes(end - first, "big")
    return old if action == FIELD_SET else wrapped


def _wrapped(number: int, bits: int, signed: int) -> int:
    """Return the integer that the lowest bits of a number are."""
    number &= (1 << bits) - 1
    return number - (1 << bits) if signed and number >> (bits - 1) else number
