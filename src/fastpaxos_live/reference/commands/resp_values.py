"""Translate requests about parts of values.

Each function takes the opcode of its command, the arguments and the length of the longest value allowed. It returns an
operation, or the text of an error.
"""

from ...codec.integer import parse_integer
from ...codec.real import parse_real
from ...spec.formats import RangeRecord, packing
from ...spec.operations import LCS_IDX, LCS_LEN, LCS_WITHMATCHLEN, OP_STRLEN

Made = tuple[int, int, int, list[tuple[bytes, bytes]]] | bytes
"""Opcode, flags, `arg` and items of an operation, or an error."""

ERR_SYNTAX = b"ERR syntax error"
ERR_INTEGER = b"ERR value is not an integer or out of range"
ERR_TOO_LONG = b"ERR string exceeds maximum allowed size (proto-max-bulk-len)"

_RANGE = packing(RangeRecord)


def option_of(arg: bytes) -> bytes:
    """Return an option in upper case. Redis compares options as C strings, which end at a NUL."""
    return arg.partition(b"\0")[0].upper()


def pack_range(first: int, last: int) -> bytes:
    """Return the record of a range. It is empty if both ends count from the end of the value, the last one first."""
    return _RANGE.pack(1, 0) if last < first < 0 else _RANGE.pack(first, last)


def getrange(opcode: int, args: list[bytes], _: int) -> Made:
    first, last = map(parse_integer, args[2:])
    if first is None or last is None:
        return ERR_INTEGER
    return opcode, 0, 0, [(args[1], pack_range(first, last))]


def setrange(opcode: int, args: list[bytes], value_bytes_max: int) -> Made:
    offset = parse_integer(args[2])
    if offset is None:
        return ERR_INTEGER
    if offset < 0:
        return b"ERR offset is out of range"
    if not args[3]:  # nothing changes, and the reply is the length
        return OP_STRLEN, 0, 0, [(args[1], b"")]
    if offset + len(args[3]) > value_bytes_max:
        return ERR_TOO_LONG
    return opcode, 0, offset, [(args[1], args[3])]


def incrbyfloat(opcode: int, args: list[bytes], _: int) -> Made:
    if parse_real(args[2]) is None:
        return b"ERR value is not a valid float"
    return opcode, 0, 0, [(args[1], args[2])]


_LCS = {b"LEN": LCS_LEN, b"IDX": LCS_IDX, b"WITHMATCHLEN": LCS_WITHMATCHLEN}


def lcs(opcode: int, args: list[bytes], _: int) -> Made:
    flags, least, at = 0, 0, 3
    while at < len(args):
        option = option_of(args[at])
        at += 1
        if option in _LCS:
            flags |= _LCS[option]
        elif option == b"MINMATCHLEN" and at < len(args):
            number = parse_integer(args[at])
            if number is None:
                return ERR_INTEGER
            least = max(number, 0)
            at += 1
        else:
            return ERR_SYNTAX
    if flags & LCS_LEN and flags & LCS_IDX:
        return b"ERR If you want both the length and indexes, please just use IDX."
    return opcode, flags, least, [(args[1], b""), (args[2], b"")]
