"""Bitmap commands. Bit 0 is the highest bit of the first byte."""

from collections.abc import Iterator
from functools import reduce
from typing import NamedTuple

from ...codec.integer import parse_integer
from ...codec.ops import Operation
from ...codec.reply import array, integer
from ...spec import operations as spec
from ...spec.errors import ADVICE_STEPS, ERR_BITOP, ERR_OFFSET, ERR_SYNTAX, ERR_VALUE
from ...spec.formats import FIELD_BYTES, FieldRecord, packing
from ...spec.limits import BULK_BYTES_MAX, CHECKED_BYTES
from ..store.store import Store
from .call import Call, span
from .request import RANGE, Encoded, Refused, Request, on_keys, option_of, pack_range

_FIELD = packing(FieldRecord)
_ACTIONS = {b"GET": spec.FIELD_GET, b"SET": spec.FIELD_SET, b"INCRBY": spec.FIELD_INCRBY}
_OVERFLOWS = {b"WRAP": spec.OVERFLOW_WRAP, b"SAT": spec.OVERFLOW_SAT, b"FAIL": spec.OVERFLOW_FAIL}
_UNITS = {b"BIT": spec.BITS_UNIT, b"BYTE": 0}
_KINDS = {
    b"AND": spec.BITOP_AND, b"OR": spec.BITOP_OR, b"XOR": spec.BITOP_XOR, b"NOT": spec.BITOP_NOT,
    b"DIFF": spec.BITOP_DIFF, b"DIFF1": spec.BITOP_DIFF1, b"ANDOR": spec.BITOP_ANDOR, b"ONE": spec.BITOP_ONE,
}  # fmt: skip


# --- BITCOUNT and BITPOS. An `arg` comes from a release before 0.3.0, which deferred errors as Redis 7.0 does.
def encode_bitcount(request: Request) -> Encoded:
    if len(request.args) not in (2, 4, 5):
        raise Refused(ERR_SYNTAX)
    first, last = (request.integer(2), request.integer(3)) if len(request.args) > 2 else (0, -1)
    return request.single(spec.OP_BITCOUNT, _unit(request, 4), 0, pack_range(first, last))


def encode_bitpos(request: Request) -> Encoded:
    args, wanted = request.args, request.integer(2)
    if wanted not in (0, 1):
        raise Refused(b"The bit argument must be 1 or 0.")
    if len(args) > 6:
        raise Refused(ERR_SYNTAX)
    flags = (spec.BITS_ONES if wanted else 0) | (spec.BITS_OPEN if len(args) <= 4 else 0)
    first = request.integer(3) if len(args) > 3 else 0
    flags |= _unit(request, 5)
    last = request.integer(4) if len(args) > 4 else -1
    return request.single(spec.OP_BITPOS, flags, 0, RANGE.pack(first, last))


def _unit(request: Request, at: int) -> int:
    unit = _UNITS.get(option_of(request.args[at])) if at < len(request.args) else 0
    if unit is None:
        raise Refused(ERR_SYNTAX)
    return unit


def _bits(call: Call, value: bytes) -> tuple[str, int]:
    """Return the bits in the operation's range, and where they begin."""
    unit = 1 if call.flags & spec.BITS_UNIT else 8
    first, end = (at * unit for at in span(call.items[0][1], len(value) * 8 // unit))
    number = int.from_bytes(value[: (end + 7) // 8], "big") >> -end % 8
    return f"{number & ((1 << (end - first)) - 1):0{end - first}b}" if end > first else "", first


def run_bitcount(call: Call) -> bytes:
    value = call.read()[0]
    if value is None:
        return integer(0)
    return call.mistake() if call.arg else integer(_bits(call, value)[0].count("1"))


def run_bitpos(call: Call) -> bytes:
    ones, call.all.searched = call.flags & spec.BITS_ONES, 0
    value = call.read()[0]
    if value is None:
        return integer(-1 if ones else 0)
    if call.arg:
        return call.mistake()
    bits, first = _bits(call, value)
    at = bits.find("1" if ones else "0")
    call.all.searched = (at if at >= 0 else len(bits)) // 8 if len(value) > CHECKED_BYTES else len(value)
    if at < 0 and bits and not ones and call.flags & spec.BITS_OPEN:
        at = len(bits)
    return integer(first + at if at >= 0 else -1)


# --- BITOP
def encode_bitop(request: Request) -> Encoded:
    kind = _KINDS.get(option_of(request.args[1]))
    if kind is None:
        raise Refused(ERR_SYNTAX)
    if kind == spec.BITOP_NOT and len(request.args) != 4:
        raise Refused(b"BITOP NOT must be called with a single source key.")
    if spec.BITOP_DIFF <= kind <= spec.BITOP_ANDOR and len(request.args) == 4:
        raise Refused(b"BITOP %b must be called with at least two source keys." % option_of(request.args[1]))
    return on_keys(spec.OP_BITOP_MORE if kind > spec.BITOP_NOT else spec.OP_BITOP, kind, 0, request.args[2:])


def run_bitop(call: Call) -> bytes:
    call.read(1)
    values = [call.store.whole(key) or b"" for key, _ in call.items[1:]]
    if sum(map(len, values)) > spec.BITOP_BYTES_MAX:
        return call.advised(ERR_BITOP, ADVICE_STEPS)
    size = max(map(len, values), default=0)
    key = call.items[0][0]
    if not size:
        call.changed(call.store.delete(key))
        return integer(0)
    numbers = [int.from_bytes(value.ljust(size, b"\0"), "big") for value in values]
    call.store.put(key, _combined(call.flags, numbers, size).to_bytes(size, "big"), 0, spec.FORM_RAW)
    call.changed()
    return integer(size)


def _combined(kind: int, numbers: list[int], size: int) -> int:
    if kind == spec.BITOP_NOT:
        return numbers[0] ^ ((1 << 8 * size) - 1)
    if spec.BITOP_DIFF <= kind <= spec.BITOP_ANDOR:
        first, others = numbers[0], reduce(int.__or__, numbers[1:], 0)
        return first & ~others if kind == spec.BITOP_DIFF else (~first if kind == spec.BITOP_DIFF1 else first) & others
    if kind == spec.BITOP_ONE:
        some = several = 0
        for number in numbers:
            some, several = some | number, several | some & number
        return some & ~several
    if kind == spec.BITOP_AND:
        return reduce(int.__and__, numbers)
    return reduce(int.__or__ if kind == spec.BITOP_OR else int.__xor__, numbers)


# --- BITFIELD: integers of any width at any offset. SETBIT and GETBIT are a single step of it.
class Field(NamedTuple):
    """A step of BITFIELD: a FieldRecord."""

    number: int
    offset: int
    action: int
    signed: int
    bits: int
    overflow: int = spec.OVERFLOW_WRAP
    zero: int = 0


def encode_bit(request: Request) -> Encoded:
    args, offset = request.args, _offset(request.args[2], 0)
    if len(args) == 4 and args[3] not in (b"0", b"1"):
        raise Refused(b"bit is not an integer or out of range")
    number, action = (int(args[3]), spec.FIELD_SET) if len(args) == 4 else (0, spec.FIELD_GET)
    return _encode_fields(request, request.row.opcode, spec.FIELD_ALONE, [Field(number, offset, action, 0, 1)])


def encode_bitfield(request: Request) -> Encoded:
    args, fields, overflow, at = request.args, [], spec.OVERFLOW_WRAP, 2
    while at < len(args):
        option = option_of(args[at])
        if option == b"OVERFLOW" and at + 1 < len(args):
            if option_of(args[at + 1]) not in _OVERFLOWS:
                raise Refused(b"Invalid OVERFLOW type specified")
            overflow = _OVERFLOWS[option_of(args[at + 1])]
            at += 2
            continue
        action = _ACTIONS.get(option)
        size = 3 if action == spec.FIELD_GET else 4
        if action is None or at + size > len(args):
            raise Refused(ERR_SYNTAX)
        signed, bits = _type(args[at + 1])
        offset = _offset(args[at + 2], bits)
        number = 0 if action == spec.FIELD_GET else request.integer(at + 3)
        fields.append(Field(number, offset, action, signed, bits, overflow))
        at += size
    writes = any(field.action != spec.FIELD_GET for field in fields)
    if writes and request.row.opcode == spec.OP_BITFIELD_RO:
        raise Refused(b"BITFIELD_RO only supports the GET subcommand")
    return _encode_fields(request, spec.OP_BITFIELD if writes else spec.OP_BITFIELD_RO, 0, fields)


def _offset(text: bytes, bits: int) -> int:
    """Return the offset of a bit; after a # it counts in fields of that many bits."""
    unit = bits if bits and text.startswith(b"#") else 0
    number = parse_integer(text[1:] if unit else text)
    if number is None or not 0 <= number * (unit or 1) < 8 * BULK_BYTES_MAX:
        raise Refused(ERR_OFFSET)
    return number * (unit or 1)


def _type(text: bytes) -> tuple[int, int]:
    """Return whether the type of a field is signed, and its bits."""
    signed = int(text[:1] == b"i")
    bits = parse_integer(text[1:].partition(b"\0")[0])
    if text[:1] not in (b"i", b"u") or bits is None or not 1 <= bits <= 63 + signed:
        raise Refused(b"Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
    return signed, bits


def _encode_fields(request: Request, opcode: int, flags: int, fields: list[Field]) -> Encoded:
    records = b"".join(_FIELD.pack(*field) for field in fields)
    if fields_end(records) > request.value_bytes_max:
        raise Refused(ERR_VALUE)
    return request.single(opcode, flags, 0, records)


def _steps(records: bytes) -> Iterator[Field]:
    return map(Field._make, _FIELD.iter_unpack(records[: len(records) // FIELD_BYTES * FIELD_BYTES]))


def fields_are_sound(records: bytes) -> bool:
    """Return whether these are the steps of a BITFIELD, which can be executed."""
    return len(records) > 0 and len(records) % FIELD_BYTES == 0 and all(
        offset < 8 * BULK_BYTES_MAX and action <= spec.FIELD_INCRBY and signed <= 1 and 1 <= bits <= 63 + signed
        and overflow <= spec.OVERFLOW_FAIL and not zero
        for _, offset, action, signed, bits, overflow, zero in _steps(records)
    )  # fmt: skip


def fields_end(records: bytes) -> int:
    """Return the length (bytes) that a value needs for all fields that are written."""
    ends = [field.offset + field.bits for field in _steps(records) if field.action != spec.FIELD_GET]
    return (max(ends, default=0) + 7) // 8


def check_bitfield(op: Operation) -> bool:
    return fields_are_sound(op.items[0][1]) or op.opcode == spec.OP_BITFIELD_RO and not op.items[0][1]


def length_bitfield(op: Operation) -> int:
    return fields_end(op.items[0][1])


def cost_bitfield(store: Store, op: Operation, lengths: list[int], usual: int) -> int:
    return usual + spec.COST_STEP * (len(op.items[0][1]) // FIELD_BYTES)


def run_bitfield_ro(call: Call) -> bytes:
    return _run(call, bytearray(call.read()[0] or b""), False)


def run_bitfield(call: Call) -> bytes:
    key, records = call.items[0]
    old = call.store.whole(key)
    value = bytearray((old or b"").ljust(fields_end(records), b"\0"))
    grows, changes = len(value) > len(old or b""), call.all.shared.changes
    reply = _run(call, value, grows)
    if old is None or grows or call.all.shared.changes != changes:  # as in Redis, WATCH notices nothing else
        call.store.put(key, bytes(value), call.store.deadline(key), spec.FORM_RAW)
    return reply


def _run(call: Call, value: bytearray, grown: bool) -> bytes:
    results = [_step(call, value, field, grown) for field in _steps(call.items[0][1])]
    replies = [call.null if result is None else integer(result) for result in results]
    return b"".join(replies) if call.flags & spec.FIELD_ALONE else array(replies)


def _step(call: Call, value: bytearray, field: Field, grown: bool) -> int | None:
    """Execute a step, and return its result: the old number of GET and SET, the new one of INCRBY. None: it failed.

    In a value that has grown, each number counts as changed.
    """
    number, offset, action, signed, bits, overflow, _ = field
    first, end = offset // 8, (offset + bits + 7) // 8
    shift = -(offset + bits) % 8
    around = int.from_bytes(value[first:end].ljust(end - first, b"\0"), "big")
    old = _wrapped(around >> shift, bits, signed)
    if action == spec.FIELD_GET:
        return old
    if action == spec.FIELD_SET:
        new = number if signed else number % (1 << 64)  # as in Redis, a negative number is a large one
    else:
        new = old + number
    wrapped = _wrapped(new, bits, signed)
    if new != wrapped and overflow == spec.OVERFLOW_FAIL:
        return None
    if new != wrapped and overflow == spec.OVERFLOW_SAT:
        highest = (1 << (bits - signed)) - 1
        # As in Redis, the lowest numbers are too high for SET: their distance from the highest one takes 64 bits.
        is_high = new > highest or action == spec.FIELD_SET and highest - new >= 1 << 63
        wrapped = highest if is_high else ~highest * signed
    call.changed(grown or wrapped != old)
    mask = (1 << bits) - 1
    around = around & ~(mask << shift) | (wrapped & mask) << shift
    value[first:end] = around.to_bytes(end - first, "big")
    return old if action == spec.FIELD_SET else wrapped


def _wrapped(number: int, bits: int, signed: int) -> int:
    """Return the integer that the lowest bits of a number are."""
    number &= (1 << bits) - 1
    return number - (1 << bits) if signed and number >> (bits - 1) else number
