"""Geohashes: a grid over the map, whose cells are numbered so that each coarser cell is one range of scores."""

from ...spec.types.geo import GEO_BITS
from .geo_sphere import EARTH_RADIUS_M, RADIANS, cosine

Position = tuple[float, float]  # longitude and latitude, in degrees

LONGITUDE_MAX = 180.0
LATITUDE_MAX = 85.05112878  # where the Web Mercator map ends
_HALF_EQUATOR_M = 20037726.37
_AROUND = (0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)  # the order of Redis's replies


def _index(degrees: float, most: float, bits: int) -> int:
    """Return the column or row of a coordinate, if there are 2 ** bits from -most to most."""
    return int((degrees + most) / (2 * most) * (1 << bits))


def _edge(index: int, most: float, bits: int) -> float:
    """Return where that column or row begins."""
    return index / (1 << bits) * (2 * most) - most


def _interleaved(column: int, row: int) -> int:
    return 2 * int(f"{column:b}", 4) + int(f"{row:b}", 4)


def geohash(position: Position, latitude_max: float = LATITUDE_MAX) -> int:
    """Return the number of the finest cell with that position."""
    return _interleaved(_index(position[0], LONGITUDE_MAX, GEO_BITS), _index(position[1], latitude_max, GEO_BITS))


def whole(score: float) -> int:
    """Return a score as an integer. ZADD can give a member any score, so it may be no geohash."""
    return int(score) if abs(score) < 2.0**63 else 0


def _middle(index: int, most: float) -> float:
    return min((_edge(index, most, GEO_BITS) + _edge(index + 1, most, GEO_BITS)) / 2, most)


def position_of_score(score: float) -> Position:
    """Return the middle of the cell with that number."""
    digits = f"{whole(score) % (1 << 64):064b}"
    return _middle(int(digits[::2], 2), LONGITUDE_MAX), _middle(int(digits[1::2], 2), LATITUDE_MAX)


def _bits_for(reach_m: float, latitude: float) -> int:
    """Return the bits of a grid whose cells are a little wider than `reach_m`. Near the poles they are narrower."""
    bits = -1 - (abs(latitude) > 66) - (abs(latitude) > 80)
    while reach_m < _HALF_EQUATOR_M and bits < GEO_BITS:
        reach_m *= 2
        bits += 1
    return max(bits, 1)


def _covers(degrees: float, span: float, most: float, bits: int) -> bool:
    """Return whether the column or row of a coordinate and its neighbors reach `span` degrees to both sides."""
    index, size = _index(degrees, most, bits), 1 << bits
    before, after = _edge((index - 1) % size, most, bits), _edge((index + 1) % size + 1, most, bits)
    return before <= degrees - span and after >= degrees + span


def _moves(degrees: float, span: float, most: float, bits: int) -> dict[int, int]:
    """Return the columns or rows that reach within `span` degrees of a coordinate, by their direction from it."""
    index = _index(degrees, most, bits)
    found = {0: index}
    if bits == 1 or _edge(index, most, bits) >= degrees - span:
        found[-1] = (index - 1) % (1 << bits)
    if bits == 1 or _edge(index + 1, most, bits) <= degrees + span:
        found[1] = (index + 1) % (1 << bits)
    return found


def covering(center: Position, across_m: float, along_m: float, reach_m: float) -> list[tuple[float, float]]:
    """Return the ranges of scores, without their upper ends, of up to nine cells around a shape.

    It extends `across_m` to the east and west, `along_m` to the north and south, and at most `reach_m` any way.
    """
    longitude, latitude = center
    bits = _bits_for(reach_m, latitude)
    across = along = 0.0
    if bits > 1:
        along = along_m / EARTH_RADIUS_M / RADIANS
        across = across_m / EARTH_RADIUS_M / cosine((abs(latitude) + along) * RADIANS) / RADIANS
        if not (_covers(longitude, across, LONGITUDE_MAX, bits) and _covers(latitude, along, LATITUDE_MAX, bits)):
            bits -= 1
    return cells_around(center, across, along, bits)


def cells_around(center: Position, across: float, along: float, bits: int) -> list[tuple[float, float]]:
    """Return the same for a grid of so many bits: the cell of the center, and its neighbors within these degrees."""
    longitude, latitude = center
    columns, rows = _moves(longitude, across, LONGITUDE_MAX, bits), _moves(latitude, along, LATITUDE_MAX, bits)
    cells = dict.fromkeys(_interleaved(columns[x], rows[y]) for x, y in _AROUND if x in columns and y in rows)
    shift = 2 * (GEO_BITS - bits)
    return [(float(cell << shift), float((cell + 1) << shift)) for cell in cells]
