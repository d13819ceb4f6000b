"""Translate SCAN; see `resp_values` for the arguments and the result."""

import re

from ...codec.integer import parse_integer
from ...spec.limits import SCAN_KEYS_MAX
from ...spec.operations import SCAN_COUNT_BITS, SCAN_OTHERS
from .resp_values import ERR_INTEGER, ERR_SYNTAX, Made, option_of

CURSOR_BITS = 48  # few enough for clients that read a cursor as a 64-bit floating point number
SCAN_COUNT = 10  # without COUNT

_CURSOR = re.compile(rb"([+-]?)(?=[0-9])0*([0-9]{0,20})|")


def _cursor(text: bytes) -> int | None:
    # Redis reads a cursor as C does: it may have a sign, and be empty.
    found = _CURSOR.fullmatch(text.partition(b"\0")[0])
    number = int(found[2] or b"0") if found else 1 << 64
    if found is None or number >= 1 << 64:
        return None
    return -number % (1 << 64) if found[1] == b"-" else number


def scan(opcode: int, args: list[bytes], _: int) -> Made:
    cursor, pattern, count, flags = _cursor(args[1]), b"*", SCAN_COUNT, 0
    if cursor is None:
        return b"ERR invalid cursor"
    for at in range(2, len(args), 2):
        option = option_of(args[at])
        if at + 1 == len(args) or option not in (b"COUNT", b"MATCH", b"TYPE"):
            return ERR_SYNTAX
        value = args[at + 1]
        if option == b"MATCH":
            pattern = value
        elif option == b"TYPE":
            flags = 0 if option_of(value) == b"STRING" else SCAN_OTHERS
        else:
            number = parse_integer(value)
            if number is None:
                return ERR_INTEGER
            if number < 1:
                return ERR_SYNTAX
            count = min(number, SCAN_KEYS_MAX)
    arg = min(cursor, (1 << CURSOR_BITS) - 1) << SCAN_COUNT_BITS | count
    return opcode, flags, arg - (1 << 64) if arg >> 63 else arg, [(pattern, b"")]
