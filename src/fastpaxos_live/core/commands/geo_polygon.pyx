# Polygons whose edges are straight on a map of longitudes and latitudes, as in Valkey.

cdef struct GeoPolygon:
    GeoPosition *vertices  # allocated; NULL: there is no polygon
    uint32_t count         # of these


cdef double geo_degrees(double y, double x) noexcept nogil:
    # Return the direction of a vector: atan2.
    cdef double length = sqrt(x * x + y * y), angle
    if length == 0:
        return 0
    angle = geo_arcsine(fabs(y) / length) if fabs(y) <= fabs(x) else GEO_QUARTER - geo_arcsine(fabs(x) / length)
    if x < 0:
        angle = 2 * GEO_QUARTER - angle
    return (-angle if y < 0 else angle) / GEO_RADIANS


cdef GeoPosition geo_centroid(const GeoPolygon *polygon) noexcept nogil:
    # Return the point from which distances count: the direction of the sum of the vertices, as vectors in space.
    cdef double x = 0, y = 0, z = 0, longitude, latitude
    cdef GeoPosition center
    cdef uint32_t i
    for i in range(polygon.count):
        longitude, latitude = polygon.vertices[i].longitude * GEO_RADIANS, polygon.vertices[i].latitude * GEO_RADIANS
        x += geo_cosine(latitude) * geo_cosine(longitude)
        y += geo_cosine(latitude) * geo_sine(longitude)
        z += geo_sine(latitude)
    center.longitude, center.latitude = geo_degrees(y, x), geo_degrees(z, sqrt(x * x + y * y))
    return center


cdef int geo_polygon_cells(const GeoPolygon *polygon, GeoCell *cells) noexcept nogil:
    # Find up to nine cells that cover the polygon, and return their number.
    cdef GeoPosition low = polygon.vertices[0], high = low, one
    cdef double across, along
    cdef int bits = GEO_BITS
    cdef uint32_t i
    for i in range(polygon.count):
        one = polygon.vertices[i]
        low.longitude, low.latitude = min(low.longitude, one.longitude), min(low.latitude, one.latitude)
        high.longitude, high.latitude = max(high.longitude, one.longitude), max(high.latitude, one.latitude)
    across, along = (high.longitude - low.longitude) / 2, (high.latitude - low.latitude) / 2
    while bits > 1 and (across * (1 << bits) > 2 * GEO_LONGITUDE_MAX or along * (1 << bits) > 2 * GEO_LATITUDE_MAX):
        bits -= 1
    one.longitude, one.latitude = low.longitude + across, low.latitude + along
    return geo_cells_around(one, across, along, bits, cells)


cdef bint geo_encloses(const GeoPolygon *polygon, GeoPosition at) noexcept nogil:
    # Whether a ray from the position to the east crosses an odd number of edges.
    cdef GeoPosition last = polygon.vertices[polygon.count - 1], one
    cdef bint is_inside = False
    cdef double rise
    cdef uint32_t i
    for i in range(polygon.count):
        one = polygon.vertices[i]
        if (one.latitude > at.latitude) != (last.latitude > at.latitude):
            rise = (last.longitude - one.longitude) * (at.latitude - one.latitude)
            is_inside ^= at.longitude < rise / (last.latitude - one.latitude) + one.longitude
        last = one
    return is_inside
