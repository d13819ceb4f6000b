"""A double with as few digits as Redis 7.2 and later give it.

The digits are those of Grisu2 (Loitsch, "Printing floating-point numbers quickly and accurately with integers", 2010).
They always give the same double again, but for a few doubles `repr` finds others.
"""

import math

from ..spec.powers import POWER_FIRST, POWER_STEP, POWERS, POWERS_COUNT

WHOLE_MAX = 1 << 62  # an integer up to this is written with all its digits


def _scaled(number: float) -> tuple[int, int, int, int, int]:
    # The lowest value that rounds to the number, itself and the highest, times a power of ten, as fixed-point numbers.
    # With their bits after the point, and the exponent of ten that undoes the scaling.
    exponent = max(math.frexp(number)[1] - 53, -1074)
    whole = int(math.ldexp(number, -exponent))
    shift = 62 - whole.bit_length()
    ends = 4 * whole - (1 if whole == 1 << 52 else 2), 4 * whole, 4 * whole + 2
    exponent -= 2 + shift
    index = (int(-(exponent + POWERS_COUNT) * 0.30102999566398114) - POWER_FIRST) // POWER_STEP
    while not 32 <= (point := -(exponent + POWERS[index][1] + 64)) <= 60:
        index += 1 if point > 60 else -1
    low, middle, high = ((end << shift) * POWERS[index][0] + (1 << 63) >> 64 for end in ends)
    return low + 1, middle, high - 1, point, -(POWER_FIRST + POWER_STEP * index)


def _digits(number: float) -> tuple[int, int]:
    # The digits of a positive number, and the exponent of the last one.
    low, middle, high, point, exponent = _scaled(number)
    width, distance, unit, place = high - low, high - middle, 10**9 << point, 9
    while place >= 0 and high % unit > width:
        place -= 1
        unit //= 10 if place >= 0 else 1
    while place < 0:
        high, width, distance = 10 * high, 10 * width, 10 * distance
        if high % unit < width:
            break
        place -= 1
    digits, rest = divmod(high, unit)
    while rest < distance and width - rest >= unit and 2 * (distance - rest) > unit:  # a lower one is nearer
        digits, rest = digits - 1, rest + unit
    return digits, exponent + place


def format_shortest(number: float) -> bytes:
    """Return the text of a double."""
    if not math.isfinite(number) or abs(number) <= WHOLE_MAX and number.is_integer():
        return b"%.0f" % number
    digits, last = _digits(abs(number))
    sign, text = b"-" * (number < 0), b"%d" % digits
    first = last + len(text) - 1
    if 0 <= last < 8:
        return sign + text + b"0" * last
    if last < 0 and (last > -7 or abs(first) < 4):
        text = text.rjust(1 - last, b"0")
        return sign + text[:last] + b"." + text[last:]
    return sign + text[:1] + b"." * (len(text) > 1) + text[1:] + b"e%+d" % first
