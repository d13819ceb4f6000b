"""Distances on the earth, as a sphere.

A search can store distances, so all replicas must compute the same bits, and the sin, cos and asin of C libraries
differ. These use only + - * / and sqrt, which IEEE 754 rounds exactly. They are Taylor series, and err by less than one
unit in the last place. The order of the operations is part of the level.
"""

from math import factorial, sqrt

EARTH_RADIUS_M = 6372797.560856  # the value that Redis uses
RADIANS = 0.017453292519943295  # of a degree
QUARTER = 1.5707963267948966  # pi / 2
_QUARTER_REST = 6.123233995736766e-17  # what a double lacks of pi / 2

_SINE = [(-1) ** (n + 1) / float(factorial(2 * n + 3)) for n in range(8)]  # from x^3 on
_COSINE = [(-1) ** n / float(factorial(2 * n + 4)) for n in range(8)]  # from x^4 on


def _arcsine_terms() -> list[float]:
    terms, product = [], 1.0
    for n in range(1, 27):
        product = product * (2 * n - 1) / (2 * n)
        terms.append(product / (2 * n + 1))
    return terms


_ARCSINE = _arcsine_terms()  # from x^3 on


def _series(terms: list[float], square: float) -> float:
    total = 0.0
    for term in reversed(terms):
        total = total * square + term
    return total


def _square_rest(x: float) -> float:
    """Return what x * x loses by rounding: the halves of x have exact products (Dekker)."""
    spread = x * 134217729.0
    high = spread - (spread - x)
    low = x - high
    return ((high * high - x * x) + 2 * high * low) + low * low


def _turned_sine(angle: float, quarters: int) -> float:
    """Return the sine of an angle from 0 to 5/4 pi, plus that many quarter turns."""
    turns = (angle > QUARTER / 2) + (angle > QUARTER * 1.5)
    near = angle - turns * QUARTER  # exact
    x = near - turns * _QUARTER_REST
    rest = (near - x) - turns * _QUARTER_REST
    square = x * x
    quarters += turns
    if quarters & 1:
        head = 1 - square / 2
        lost = ((1 - head) - square / 2) - _square_rest(x) / 2
        result = head + (lost + (square * square * _series(_COSINE, square) - x * rest))
    else:
        result = x + (x * square * _series(_SINE, square) + rest * (1 - square / 2))
    return -result if quarters & 2 else result


def sine(angle: float) -> float:
    """Return the sine of an angle of at most 5/4 pi either way."""
    return -_turned_sine(-angle, 0) if angle < 0 else _turned_sine(angle, 0)


def cosine(angle: float) -> float:
    """Return the cosine of the same."""
    return _turned_sine(abs(angle), 1)


def arcsine(x: float) -> float:
    """Return the arcsine of a number that is not negative. Above 1, where rounding may lead, it is that of 1."""
    if x <= 0.5:
        return x + x * (x * x) * _series(_ARCSINE, x * x)
    if x >= 1:
        return QUARTER
    square = (1 - x) / 2  # asin x = pi / 2 - 2 asin sqrt of this
    root = sqrt(square)
    rest = ((square - root * root) - _square_rest(root)) / (2 * root)
    head = QUARTER - 2 * root
    lost = ((QUARTER - head) - 2 * root) + _QUARTER_REST
    return head + (lost - 2 * (rest * (1 + square / 2) + root * square * _series(_ARCSINE, square)))


def meridian_m(latitude: float, other: float) -> float:
    """Return the distance between two latitudes."""
    return EARTH_RADIUS_M * abs(other * RADIANS - latitude * RADIANS)


def distance_m(one: tuple[float, float], other: tuple[float, float]) -> float:
    """Return the distance between two pairs of longitude and latitude, by the haversine formula."""
    across = sine((other[0] * RADIANS - one[0] * RADIANS) / 2)
    if across == 0:
        return meridian_m(one[1], other[1])
    start, end = one[1] * RADIANS, other[1] * RADIANS
    along = sine((end - start) / 2)
    return 2 * EARTH_RADIUS_M * arcsine(sqrt(along * along + cosine(start) * cosine(end) * across * across))
