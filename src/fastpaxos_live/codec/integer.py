"""Signed 64-bit integers in decimal notation."""

import re

INTEGER_MIN, INTEGER_MAX = -(1 << 63), (1 << 63) - 1

_INTEGER = re.compile(rb"0|-?[1-9][0-9]{0,18}")


def parse_integer(text: bytes | bytearray) -> int | None:
    """Return the signed 64-bit integer in `text`, or None.

    Only one spelling of each integer is valid: no sign +, no leading zeros, no blanks.
    """
    if not _INTEGER.fullmatch(text):
        return None
    number = int(text)
    return number if INTEGER_MIN <= number <= INTEGER_MAX else None
