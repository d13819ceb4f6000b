"""Translate requests about the bits of values. The functions are like those of `resp_values`."""

from ...codec.integer import parse_integer
from ...spec.formats import FieldRecord, RangeRecord, packing
from ...spec.limits import BULK_BYTES_MAX
from ...spec.operations import (
    BITOP_AND,
    BITOP_NOT,
    BITOP_OR,
    BITOP_XOR,
    BITS_ONES,
    BITS_OPEN,
    BITS_UNIT,
    FIELD_ALONE,
    FIELD_GET,
    FIELD_INCRBY,
    FIELD_SET,
    MISTAKE_INTEGER,
    MISTAKE_SYNTAX,
    OP_BITFIELD_RO,
    OVERFLOW_FAIL,
    OVERFLOW_SAT,
    OVERFLOW_WRAP,
)
from .fields import fields_end
from .resp_values import ERR_INTEGER, ERR_SYNTAX, ERR_TOO_LONG, Made, option_of, pack_range

ERR_OFFSET = b"ERR bit offset is not an integer or out of range"
ERR_BIT = b"ERR bit is not an integer or out of range"
ERR_TYPE = b"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."

_FIELD = packing(FieldRecord)
_RANGE = packing(RangeRecord)


def _offset(text: bytes, bits: int) -> int | None:
    # The offset of a bit; after a # it counts in fields of that many bits.
    in_fields = bits > 0 and text[:1] == b"#"
    number = parse_integer(text[1:] if in_fields else text)
    if number is not None and in_fields:
        number *= bits
    return number if number is not None and 0 <= number < 8 * BULK_BYTES_MAX else None


def _change(opcode: int, key: bytes, flags: int, records: bytes, value_bytes_max: int) -> Made:
    if fields_end(records) > value_bytes_max:
        return ERR_TOO_LONG
    return opcode, flags, 0, [(key, records)]


def bit(opcode: int, args: list[bytes], value_bytes_max: int) -> Made:
    offset = _offset(args[2], 0)
    if offset is None:
        return ERR_OFFSET
    action, number = FIELD_GET, 0
    if len(args) == 4:
        if args[3] not in (b"0", b"1"):
            return ERR_BIT
        action, number = FIELD_SET, int(args[3])
    return _change(opcode, args[1], FIELD_ALONE, _FIELD.pack(number, offset, action, 0, 1, 0, 0), value_bytes_max)


_ACTIONS = {b"GET": FIELD_GET, b"SET": FIELD_SET, b"INCRBY": FIELD_INCRBY}
_OVERFLOWS = {b"WRAP": OVERFLOW_WRAP, b"SAT": OVERFLOW_SAT, b"FAIL": OVERFLOW_FAIL}


def _type(text: bytes) -> tuple[int, int]:
    # Whether the type of a field is signed, and its bits; 0 for a wrong one.
    signed = int(text[:1] == b"i")
    bits = parse_integer(text[1:].partition(b"\0")[0])
    if text[:1] not in (b"i", b"u") or bits is None or not 1 <= bits <= 63 + signed:
        return 0, 0
    return signed, bits


def bitfield(opcode: int, args: list[bytes], value_bytes_max: int) -> Made:
    records, overflow, writes, at = bytearray(), OVERFLOW_WRAP, False, 2
    while at < len(args):
        option = option_of(args[at])
        if option == b"OVERFLOW" and at + 1 < len(args):
            if option_of(args[at + 1]) not in _OVERFLOWS:
                return b"ERR Invalid OVERFLOW type specified"
            overflow = _OVERFLOWS[option_of(args[at + 1])]
            at += 2
            continue
        action = _ACTIONS.get(option)
        size = 3 if action == FIELD_GET else 4
        if action is None or at + size > len(args):
            return ERR_SYNTAX
        signed, bits = _type(args[at + 1])
        if not bits:
            return ERR_TYPE
        offset = _offset(args[at + 2], bits)
        if offset is None:
            return ERR_OFFSET
        number = 0 if action == FIELD_GET else parse_integer(args[at + 3])
        if number is None:
            return ERR_INTEGER
        writes = writes or action != FIELD_GET
        records += _FIELD.pack(number, offset, action, signed, bits, overflow, 0)
        at += size
    if writes and opcode == OP_BITFIELD_RO:
        return b"ERR BITFIELD_RO only supports the GET subcommand"
    return _change(opcode if writes else OP_BITFIELD_RO, args[1], 0, bytes(records), value_bytes_max)


_UNITS = {b"BIT": BITS_UNIT, b"BYTE": 0}


def bitcount(opcode: int, args: list[bytes], _: int) -> Made:
    flags, mistake, first, last = 0, 0, 0, -1
    if len(args) not in (2, 4, 5):
        mistake = MISTAKE_SYNTAX
    elif len(args) > 2:
        numbers = [*map(parse_integer, args[2:4])]
        if None in numbers:
            mistake = MISTAKE_INTEGER
        else:
            first, last = (number or 0 for number in numbers)
    if len(args) == 5 and not mistake and not last < first < 0:
        flags = _UNITS.get(option_of(args[4]), 0)
        mistake = 0 if option_of(args[4]) in _UNITS else MISTAKE_SYNTAX
    if mistake:
        first, last = 0, -1
    return opcode, flags, mistake, [(args[1], pack_range(first, last))]


def bitpos(opcode: int, args: list[bytes], _: int) -> Made:
    wanted = parse_integer(args[2])
    if wanted is None:
        return ERR_INTEGER
    if wanted not in (0, 1):
        return b"ERR The bit argument must be 1 or 0."
    flags = BITS_ONES if wanted else 0
    if len(args) <= 4:
        flags |= BITS_OPEN
    first, last, mistake = 0, -1, 0
    numbers = [*map(parse_integer, args[3:5])]
    if len(args) > 6:
        mistake = MISTAKE_SYNTAX
    elif numbers and numbers[0] is None:
        mistake = MISTAKE_INTEGER
    elif len(args) == 6 and option_of(args[5]) not in _UNITS:
        mistake = MISTAKE_SYNTAX
    elif None in numbers:
        mistake = MISTAKE_INTEGER
    else:
        first, last = (number or 0 for number in [*numbers, *(0, -1)[len(numbers) :]])
        flags |= _UNITS[option_of(args[5])] if len(args) == 6 else 0
    return opcode, flags, mistake, [(args[1], _RANGE.pack(first, last))]


_KINDS = {b"AND": BITOP_AND, b"OR": BITOP_OR, b"XOR": BITOP_XOR, b"NOT": BITOP_NOT}


def bitop(opcode: int, args: list[bytes], _: int) -> Made:
    kind = _KINDS.get(option_of(args[1]))
    if kind is None:
        return ERR_SYNTAX
    if kind == BITOP_NOT and len(args) != 4:
        return b"ERR BITOP NOT must be called with a single source key."
    return opcode, kind, 0, [(key, b"") for key in args[2:]]
