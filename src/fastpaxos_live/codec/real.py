"""Floating-point numbers, as Redis adds them: with 64 significant bits, and 17 decimals at most.

Redis uses the `long double` of the processor and the functions of the C library, which differ between systems. All
replicas must find the same sum, so this is exact arithmetic with the rounding of an x86 processor. A number is an
integer in units of 2^-192. Smaller parts can't change a result.

INCRBYFLOAT is logged as the increment, not as its result, since earlier writes may be in flight.
"""

import re

REAL_BYTES_MAX = 400  # of a number's text: the longest result has 328
REAL_BITS = 1024  # larger numbers count as infinite, as in 64-bit floating point
REAL_UNIT_BITS = 192
REAL_PRECISION = 64
REAL_DECIMALS = 17
REAL_EXPONENT_MAX = 9999  # a larger one has the same effect

INFINITE = 1 << REAL_BITS + REAL_UNIT_BITS

_NUMBER = re.compile(rb"([+-]?)(?=\.?[0-9])([0-9]*)\.?([0-9]*)(?:[eE]([+-]?[0-9]+))?")
_INFINITE = re.compile(rb"([+-]?)inf(?:inity)?", re.IGNORECASE)


def _rounded(number: int, cut: int, more: bool = False) -> int:
    """Round to a multiple of 2^`cut`, and a tie to an even one; `more`: the number is a little larger."""
    if cut <= 0:
        return number
    kept, rest = divmod(number, 1 << cut)
    half = 1 << (cut - 1)
    return kept + (rest > half or rest == half and (more or kept % 2 == 1)) << cut


def _precise(number: int, more: bool = False) -> int:
    return _rounded(number, number.bit_length() - REAL_PRECISION, more)


def parse_real(text: bytes) -> int | None:
    """Return the number in `text`, or None if it is not one."""
    if found := _INFINITE.fullmatch(text):
        return -INFINITE if found[1] == b"-" else INFINITE
    found = _NUMBER.fullmatch(text) if len(text) <= REAL_BYTES_MAX else None
    if found is None:
        return None
    sign, whole, fraction, power = found.groups(b"")
    exponent = max(-REAL_EXPONENT_MAX, min(int(power or b"0"), REAL_EXPONENT_MAX)) - len(fraction)
    number = int(whole + fraction) << REAL_UNIT_BITS
    if exponent >= 0:
        number = _precise(number * 10**exponent)
    else:
        number, rest = divmod(number, 10**-exponent)
        number = _precise(number, rest > 0)
    if number >= INFINITE:
        return None
    return -number if sign == b"-" else number


def format_real(number: int) -> bytes:
    """Return the text of a number, without zeros at its end."""
    size = _rounded(abs(number) * 10**REAL_DECIMALS, REAL_UNIT_BITS) >> REAL_UNIT_BITS
    digits = b"%0*d" % (REAL_DECIMALS + 1, size)
    text = (digits[:-REAL_DECIMALS] + b"." + digits[-REAL_DECIMALS:]).rstrip(b"0").rstrip(b".")
    return b"-" + text if number < 0 and size else text


def add_reals(a: int, b: int) -> int | None:
    """Return the sum, or None if it is infinite."""
    total = a + b
    size = _precise(abs(total))
    if INFINITE in (abs(a), abs(b)) or size >= INFINITE:
        return None
    return -size if total < 0 else size
