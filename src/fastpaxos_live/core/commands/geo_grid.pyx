# Geohashes: a grid over the map, whose cells are numbered so that each coarser cell is one range of scores.

cdef extern from *:
    """
    #define GEO_LONGITUDE_MAX 180.0
    #define GEO_LATITUDE_MAX 85.05112878
    #define GEO_HALF_EQUATOR_M 20037726.37
    static const unsigned char GEO_AROUND[9] = {4, 5, 3, 7, 1, 8, 2, 6, 0};
    """
    const double GEO_LONGITUDE_MAX
    const double GEO_LATITUDE_MAX  # where the Web Mercator map ends
    const double GEO_HALF_EQUATOR_M
    const uint8_t GEO_AROUND[9]    # 3 * column + row, from the south-west, in the order of Redis's replies

cdef enum:
    GEO_CELLS_MAX = 9  # of a search

cdef struct GeoCell:
    double low   # its first score
    double high  # that of the next cell


cdef inline int64_t geo_index(double degrees, double most, int bits) noexcept nogil:
    # Return the column or row of a coordinate, if there are 2 ** bits from -most to most.
    return <int64_t>((degrees + most) / (2 * most) * (1 << bits))


cdef inline double geo_edge(int64_t index, double most, int bits) noexcept nogil:
    # Return where that column or row begins.
    return <double>index / (1 << bits) * (2 * most) - most


cdef uint64_t geo_interleaved(int64_t column, int64_t row) noexcept nogil:
    cdef uint64_t number = 0
    cdef int bit
    for bit in range(GEO_BITS + 1):   # the very edge of the map has one more
        number |= <uint64_t>(2 * (column >> bit & 1) + (row >> bit & 1)) << 2 * bit
    return number


cdef inline int64_t geo_even_bits(uint64_t number) noexcept nogil:
    number &= 0x5555555555555555ULL
    number = (number | number >> 1) & 0x3333333333333333ULL
    number = (number | number >> 2) & 0x0f0f0f0f0f0f0f0fULL
    number = (number | number >> 4) & 0x00ff00ff00ff00ffULL
    number = (number | number >> 8) & 0x0000ffff0000ffffULL
    return <uint32_t>(number | number >> 16)


cdef inline uint64_t geo_hash(GeoPosition position, double latitude_max) noexcept nogil:
    # Return the number of the finest cell with that position.
    cdef int64_t column = geo_index(position.longitude, GEO_LONGITUDE_MAX, GEO_BITS)
    return geo_interleaved(column, geo_index(position.latitude, latitude_max, GEO_BITS))


cdef inline int64_t geo_whole(double score) noexcept nogil:
    # Return a score as an integer. ZADD can give a member any score, so it may be no geohash.
    return <int64_t>score if fabs(score) < 9223372036854775808.0 else 0


cdef inline double geo_middle(int64_t index, double most) noexcept nogil:
    return min((geo_edge(index, most, GEO_BITS) + geo_edge(index + 1, most, GEO_BITS)) / 2, most)


cdef GeoPosition geo_position_of(double score) noexcept nogil:
    # Return the middle of the cell with that number.
    cdef uint64_t number = <uint64_t>geo_whole(score)
    cdef GeoPosition position
    position.longitude = geo_middle(geo_even_bits(number >> 1), GEO_LONGITUDE_MAX)
    position.latitude = geo_middle(geo_even_bits(number), GEO_LATITUDE_MAX)
    return position


cdef int geo_bits_for(double reach_m, double latitude) noexcept nogil:
    # Return the bits of a grid whose cells are a little wider than `reach_m`. Near the poles they are narrower.
    cdef int bits = -1 - (fabs(latitude) > 66) - (fabs(latitude) > 80)
    while reach_m < GEO_HALF_EQUATOR_M and bits < GEO_BITS:
        reach_m *= 2
        bits += 1
    return max(bits, 1)


cdef bint geo_covers(double degrees, double span, double most, int bits) noexcept nogil:
    # Return whether the column or row of a coordinate and its neighbors reach `span` degrees to both sides.
    cdef int64_t index = geo_index(degrees, most, bits), last = (1 << bits) - 1
    return (
        geo_edge((index - 1) & last, most, bits) <= degrees - span
        and geo_edge(((index + 1) & last) + 1, most, bits) >= degrees + span)


cdef void geo_moves(double degrees, double span, double most, int bits, int64_t *found) noexcept nogil:
    # Find the column or row of a coordinate, between its neighbors; these are -1 unless within `span` degrees.
    cdef int64_t index = geo_index(degrees, most, bits), last = (1 << bits) - 1
    found[0] = (index - 1) & last if bits == 1 or geo_edge(index, most, bits) >= degrees - span else -1
    found[1] = index
    found[2] = (index + 1) & last if bits == 1 or geo_edge(index + 1, most, bits) <= degrees + span else -1


cdef int geo_covering(
    GeoPosition center, double across_m, double along_m, double reach_m, GeoCell *cells
) noexcept nogil:
    # Find the cells around a shape, and return their number. It extends `across_m` to the east and west, `along_m` to
    # the north and south, and at most `reach_m` in any direction.
    cdef int bits = geo_bits_for(reach_m, center.latitude)
    cdef double across = 0, along = 0
    if bits > 1:
        along = along_m / GEO_EARTH_RADIUS_M / GEO_RADIANS
        across = across_m / GEO_EARTH_RADIUS_M / geo_cosine((fabs(center.latitude) + along) * GEO_RADIANS) / GEO_RADIANS
        if not (
            geo_covers(center.longitude, across, GEO_LONGITUDE_MAX, bits)
            and geo_covers(center.latitude, along, GEO_LATITUDE_MAX, bits)
        ):
            bits -= 1
    return geo_cells_around(center, across, along, bits, cells)


cdef int geo_cells_around(GeoPosition center, double across, double along, int bits, GeoCell *cells) noexcept nogil:
    # The same for a grid of so many bits: the cell of the center, and its neighbors within these degrees.
    cdef int count = 0, i, known
    cdef int64_t columns[3]
    cdef int64_t rows[3]
    cdef int64_t column, row
    cdef uint64_t cell
    geo_moves(center.longitude, across, GEO_LONGITUDE_MAX, bits, columns)
    geo_moves(center.latitude, along, GEO_LATITUDE_MAX, bits, rows)
    for i in range(GEO_CELLS_MAX):
        column, row = columns[GEO_AROUND[i] // 3], rows[GEO_AROUND[i] % 3]
        if column < 0 or row < 0:
            continue
        cell = geo_interleaved(column, row)
        cells[count].low = <double>(cell << 2 * (GEO_BITS - bits))
        cells[count].high = <double>((cell + 1) << 2 * (GEO_BITS - bits))
        known = 0
        while cells[known].low != cells[count].low or cells[known].high != cells[count].high:
            known += 1
        count += known == count
    return count
