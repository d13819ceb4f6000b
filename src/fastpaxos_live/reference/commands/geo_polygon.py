"""Polygons whose edges are straight on a map of longitudes and latitudes, as in Valkey."""

from math import sqrt

from ...spec.types.geo import GEO_BITS
from .geo_grid import LATITUDE_MAX, LONGITUDE_MAX, Position, cells_around
from .geo_sphere import QUARTER, RADIANS, arcsine, cosine, sine


def _degrees(y: float, x: float) -> float:
    # The direction of a vector: atan2.
    length = sqrt(x * x + y * y)
    if length == 0:
        return 0.0
    angle = arcsine(abs(y) / length) if abs(y) <= abs(x) else QUARTER - arcsine(abs(x) / length)
    if x < 0:
        angle = 2 * QUARTER - angle
    return (-angle if y < 0 else angle) / RADIANS


def centroid(vertices: list[Position]) -> Position:
    """Return the point from which distances count: the direction of the sum of the vertices, as vectors in space."""
    x = y = z = 0.0
    for longitude, latitude in vertices:
        x += cosine(latitude * RADIANS) * cosine(longitude * RADIANS)
        y += cosine(latitude * RADIANS) * sine(longitude * RADIANS)
        z += sine(latitude * RADIANS)
    return _degrees(y, x), _degrees(z, sqrt(x * x + y * y))


def polygon_cells(vertices: list[Position]) -> list[tuple[float, float]]:
    """Return the ranges of scores of up to nine cells that cover the polygon."""
    (west, east), (south, north) = ((min(side), max(side)) for side in zip(*vertices, strict=True))
    across, along, bits = (east - west) / 2, (north - south) / 2, GEO_BITS
    while bits > 1 and (across * (1 << bits) > 2 * LONGITUDE_MAX or along * (1 << bits) > 2 * LATITUDE_MAX):
        bits -= 1
    return cells_around((west + across, south + along), across, along, bits)


def encloses(vertices: list[Position], position: Position) -> bool:
    """Return whether a ray from the position to the east crosses an odd number of edges."""
    (x, y), (last_x, last_y), is_inside = position, vertices[-1], False
    for next_x, next_y in vertices:
        if (next_y > y) != (last_y > y):
            is_inside ^= x < (last_x - next_x) * (y - next_y) / (last_y - next_y) + next_x
        last_x, last_y = next_x, next_y
    return is_inside
