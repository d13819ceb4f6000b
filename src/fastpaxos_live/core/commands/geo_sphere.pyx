# Distances on the earth, as a sphere.
#
# A search can store distances, so all replicas must compute the same bits, and the sin, cos and asin of C libraries
# differ. These use only + - * / and sqrt, which IEEE 754 rounds exactly. They are Taylor series, and err by less than
# one unit in the last place. The order of the operations is part of the level.
from libc.math cimport fabs, sqrt

cdef extern from *:
    """
    #define GEO_EARTH_RADIUS_M 6372797.560856
    #define GEO_RADIANS 0.017453292519943295
    #define GEO_QUARTER 1.5707963267948966
    #define GEO_QUARTER_REST 6.123233995736766e-17
    """
    const double GEO_EARTH_RADIUS_M  # the value that Redis uses
    const double GEO_RADIANS         # of a degree
    const double GEO_QUARTER         # pi / 2
    const double GEO_QUARTER_REST    # what a double lacks of pi / 2

cdef enum:
    GEO_SINE_TERMS = 8
    GEO_ARCSINE_TERMS = 26

cdef struct GeoPosition:
    double longitude  # degrees
    double latitude   # degrees

cdef struct GeoReach:  # a distance from a center
    GeoPosition center
    double meters
    double sine       # of the center's latitude
    double cosine     # of that
    double inside     # a position with a lower haversine is within the distance, however the functions here round
    double outside    # one with a higher haversine is not

cdef double geo_sine_terms[GEO_SINE_TERMS]        # from x^3 on
cdef double geo_cosine_terms[GEO_SINE_TERMS]      # from x^4 on
cdef double geo_arcsine_terms[GEO_ARCSINE_TERMS]  # from x^3 on


cdef void geo_note_terms() noexcept nogil:
    cdef double factorial = 2, product = 1   # the first is exact, and has the sign of its term
    cdef int n
    for n in range(GEO_SINE_TERMS):
        factorial *= -(2 * n + 3)
        geo_sine_terms[n] = 1 / factorial
        factorial *= 2 * n + 4
        geo_cosine_terms[n] = -1 / factorial
    for n in range(1, GEO_ARCSINE_TERMS + 1):
        product = product * (2 * n - 1) / (2 * n)
        geo_arcsine_terms[n - 1] = product / (2 * n + 1)


geo_note_terms()


cdef inline double geo_series(const double *terms, int count, double square) noexcept nogil:
    cdef double total = 0
    while count:
        count -= 1
        total = total * square + terms[count]
    return total


cdef inline double geo_square_rest(double x) noexcept nogil:
    # Return what x * x loses by rounding: the halves of x have exact products (Dekker).
    cdef double spread = x * 134217729.0, high = spread - (spread - x), low = x - high
    return ((high * high - x * x) + 2 * high * low) + low * low


cdef double geo_turned_sine(double angle, int quarters) noexcept nogil:
    # Return the sine of an angle from 0 to 5/4 pi, plus that many quarter turns.
    cdef int turns = (angle > GEO_QUARTER / 2) + (angle > GEO_QUARTER * 1.5)
    cdef double near = angle - turns * GEO_QUARTER   # exact
    cdef double x = near - turns * GEO_QUARTER_REST, rest = (near - x) - turns * GEO_QUARTER_REST
    cdef double square = x * x, head, lost, result
    quarters += turns
    if quarters & 1:
        head = 1 - square / 2
        lost = ((1 - head) - square / 2) - geo_square_rest(x) / 2
        result = head + (lost + (square * square * geo_series(geo_cosine_terms, GEO_SINE_TERMS, square) - x * rest))
    else:
        result = x + (x * square * geo_series(geo_sine_terms, GEO_SINE_TERMS, square) + rest * (1 - square / 2))
    return -result if quarters & 2 else result


cdef inline double geo_sine(double angle) noexcept nogil:
    return -geo_turned_sine(-angle, 0) if angle < 0 else geo_turned_sine(angle, 0)


cdef inline double geo_cosine(double angle) noexcept nogil:
    return geo_turned_sine(fabs(angle), 1)


cdef double geo_arcsine(double x) noexcept nogil:
    # Return the arcsine of a number that is not negative. Above 1, where rounding may lead, it is that of 1.
    cdef double square, root, rest, head, lost
    if x <= 0.5:
        return x + x * (x * x) * geo_series(geo_arcsine_terms, GEO_ARCSINE_TERMS, x * x)
    if x >= 1:
        return GEO_QUARTER
    square = (1 - x) / 2   # asin x = pi / 2 - 2 asin sqrt of this
    root = sqrt(square)
    rest = ((square - root * root) - geo_square_rest(root)) / (2 * root)
    head = GEO_QUARTER - 2 * root
    lost = ((GEO_QUARTER - head) - 2 * root) + GEO_QUARTER_REST
    return head + (lost - 2 * (
        rest * (1 + square / 2) + root * square * geo_series(geo_arcsine_terms, GEO_ARCSINE_TERMS, square)))


cdef inline double geo_meridian_m(double latitude, double other) noexcept nogil:
    # Return the distance between two latitudes.
    return GEO_EARTH_RADIUS_M * fabs(other * GEO_RADIANS - latitude * GEO_RADIANS)


cdef double geo_distance_m(GeoPosition one, GeoPosition other) noexcept nogil:
    # By the haversine formula.
    cdef double across = geo_sine((other.longitude * GEO_RADIANS - one.longitude * GEO_RADIANS) / 2), along
    cdef double start = one.latitude * GEO_RADIANS, end = other.latitude * GEO_RADIANS
    if across == 0:
        return geo_meridian_m(one.latitude, other.latitude)
    along = geo_sine((end - start) / 2)
    return 2 * GEO_EARTH_RADIUS_M * geo_arcsine(
        sqrt(along * along + geo_cosine(start) * geo_cosine(end) * across * across))


cdef GeoReach geo_reach(GeoPosition center, double meters) noexcept nogil:
    cdef double latitude = center.latitude * GEO_RADIANS, half = meters / (2 * GEO_EARTH_RADIUS_M)
    cdef GeoReach reach = GeoReach(center, meters, geo_sine(latitude), geo_cosine(latitude), -1, GEO_EARTH_RADIUS_M)
    if half < 1:   # beyond that the arcsine magnifies errors
        reach.inside = geo_sine(half) * geo_sine(half) * (1 - 1e-9) - 1e-30
        reach.outside = geo_sine(half) * geo_sine(half) * (1 + 1e-9) + 1e-30
    return reach


cdef inline double geo_sine_below(double x) noexcept nogil:
    # Return a lower bound for the sine of an angle from 0 to pi.
    return max(x - x * x * x * (1.0 / 6), 0.0)


cdef inline bint geo_reaches(const GeoReach *reach, GeoPosition position, bint is_abreast) noexcept nogil:
    # Whether a position is within the distance: of the center, or with `is_abreast` of the center's longitude at its
    # own latitude. The first terms of the series bound the haversine, and decide all but the positions near the edge.
    cdef double north = position.latitude * GEO_RADIANS - reach.center.latitude * GEO_RADIANS
    cdef double across = fabs(position.longitude * GEO_RADIANS - reach.center.longitude * GEO_RADIANS) / 2
    cdef double cosine = reach.cosine * (1 - north * north / 2) - reach.sine * north
    cdef double error = north * north * fabs(north) * (1.0 / 6) + 1e-12, along = 0 if is_abreast else fabs(north) / 2
    cdef double high = cosine + error, low = max(cosine - error, 0.0)
    high, low = high * (high if is_abreast else reach.cosine), low * (low if is_abreast else reach.cosine)
    if along * along + high * across * across < reach.inside:
        return True
    along, across = geo_sine_below(along), geo_sine_below(across)
    if along * along + low * across * across > reach.outside:
        return False
    if is_abreast:
        return not geo_distance_m(position, GeoPosition(reach.center.longitude, position.latitude)) > reach.meters
    return geo_distance_m(reach.center, position) <= reach.meters
