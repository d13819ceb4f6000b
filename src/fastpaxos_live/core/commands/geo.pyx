# Positions on the earth: adding and reading them. geo_search.pyx finds them.
include "geo_sphere.pyx"
include "geo_grid.pyx"
include "geo_polygon.pyx"

cdef extern from *:
    """
    static inline uint64_t geo_scale(uint64_t a, uint64_t b, uint64_t shift) {
        unsigned __int128 exact = (unsigned __int128)a * b, half = (unsigned __int128)1 << (shift - 1);
        return (uint64_t)((exact + half - 1 + (exact >> shift & 1)) >> shift);
    }
    """
    uint64_t geo_scale(uint64_t a, uint64_t b, uint64_t shift) noexcept nogil   # a * b / 2^shift, with ties to even

cdef enum:
    GEO_SHOWN_BYTES_MAX = 32  # of a coordinate in an error, which must be short


cdef bint geo_word_position(DbCall *call, uint32_t at, GeoPosition *position) noexcept nogil:
    # Like all functions here that return whether they succeed, this replies with the error if it does not.
    cdef char shown[GEO_SHOWN_BYTES_MAX + 1]
    if not db_word_score(call, at, &position.longitude) or not db_word_score(call, at + 1, &position.latitude):
        return False
    if fabs(position.longitude) <= GEO_LONGITUDE_MAX and fabs(position.latitude) <= GEO_LATITUDE_MAX:
        return True
    reply_text(call.out, b"-ERR invalid longitude,latitude pair ")
    snprintf(shown, sizeof(shown), b"%f", position.longitude)
    reply_text(call.out, shown)
    reply_text(call.out, b",")
    snprintf(shown, sizeof(shown), b"%f", position.latitude)
    reply_text(call.out, shown)
    return db_refuse(call, b"\r\n")


cdef bint geo_word_unit(DbCall *call, uint32_t at, double *unit_m) noexcept nogil:
    if db_word_is(call, at, b"M"):
        unit_m[0] = 1
    elif db_word_is(call, at, b"KM"):
        unit_m[0] = 1000
    elif db_word_is(call, at, b"FT"):
        unit_m[0] = 0.3048
    elif db_word_is(call, at, b"MI"):
        unit_m[0] = 1609.34
    else:
        return db_refuse(call, REPLY_ERR_GEO_UNIT)
    return True


cdef bint geo_word_score(DbCall *call, uint32_t at, double *score) noexcept nogil:
    cdef GeoPosition position
    if not geo_word_position(call, at, &position):
        return False
    score[0] = <double>geo_hash(position, GEO_LATITUDE_MAX)
    return True


cdef bint geo_find(Collection *c, Text member, GeoPosition *position) noexcept nogil:
    # Return whether the member is there.
    cdef double score
    if not zset_get(c, member, &score):
        return False
    position[0] = geo_position_of(score)
    return True


cdef void geo_reply_distance(Buf *out, double distance) noexcept nogil:
    # With four decimals. Doubles from 2^52 on are integers, so the sum rounds to the nearest one.
    cdef int64_t scaled = <int64_t>((distance * 10000 + 4503599627370496.0) - 4503599627370496.0)
    cdef char text[32]
    cdef size_t size = integer_format(scaled // 10000, text)
    integer_format(10000 + scaled % 10000, text + size)
    text[size] = c'.'
    reply_bulk(out, text, size + 5)


cdef size_t geo_format_degrees(double degrees, char *text) noexcept nogil:
    # Like "%.17f", which would take most of a search's time. 180 degrees in units of the last decimal fit 64 bits.
    # An IEEE 754 double is its significand, with the hidden bit, divided by 2^(1075 - its exponent field).
    cdef uint64_t unit = 100_000_000_000_000_000ULL, hidden = 1ULL << 52, bits, scaled
    cdef size_t size = degrees < 0
    memcpy(&bits, &degrees, sizeof(bits))
    scaled = geo_scale(hidden + bits % hidden, unit, u64_min(1075 - (bits >> 52 & 0x7FF), 127))
    text[0] = c'-'
    size += integer_format(<int64_t>(scaled // unit), text + size)
    integer_format(<int64_t>(unit + scaled % unit), text + size)
    text[size] = c'.'
    return size + 18


cdef void geo_reply_degrees(DbCall *call, double degrees) noexcept nogil:
    cdef char text[32]
    cdef size_t size = geo_format_degrees(degrees, text)
    while text[size - 1] == c'0':
        size -= 1
    size -= text[size - 1] == c'.'
    if call.resp != 3:
        reply_bulk(call.out, text, size)
        return
    text[size] = 0
    reply_text(call.out, b",")
    reply_text(call.out, text)
    reply_text(call.out, b"\r\n")


cdef void geo_reply_position(DbCall *call, GeoPosition position) noexcept nogil:
    reply_array(call.out, 2)
    geo_reply_degrees(call, position.longitude)
    geo_reply_degrees(call, position.latitude)


cdef void db_run_geoadd(DbCall *call) noexcept nogil:
    cdef uint8_t options = 0
    cdef uint32_t first = zadd_options(call, ZADD_NX | ZADD_XX | ZADD_CH, &options), left = call.words - first
    if left % 3 or not left or (options & ZADD_NX and options & ZADD_XX):
        reply_text(call.out, REPLY_ERR_SYNTAX)
    else:
        zadd_members(call, options, first, 3, geo_word_score)


cdef void db_run_geodist(DbCall *call) noexcept nogil:
    cdef GeoPosition one, other
    cdef double unit_m = 1
    cdef Collection *c
    if call.words > 3:
        reply_text(call.out, REPLY_ERR_SYNTAX)
        return
    if call.words == 3 and not geo_word_unit(call, 2, &unit_m):
        return
    c = db_collection(call, 0, TYPE_ZSET)
    if c == NULL:
        return
    if geo_find(c, db_word(call, 0), &one) and geo_find(c, db_word(call, 1), &other):
        geo_reply_distance(call.out, geo_distance_m(one, other) / unit_m)
    else:
        reply_null(call.out, call.resp)


cdef void geo_reply_standard_hash(Buf *out, GeoPosition position) noexcept nogil:
    cdef const char *digits = b"0123456789bcdefghjkmnpqrstuvwxyz"
    cdef uint64_t number = geo_hash(position, 90)   # the standard covers the poles; an eleventh digit would lack bits
    cdef char text[11]
    cdef int i
    for i in range(10):
        text[i] = digits[number >> (2 * GEO_BITS - 5 * (i + 1)) & 31]
    text[10] = c'0'
    reply_bulk(out, text, sizeof(text))


cdef void db_run_geohash(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_ZSET)
    cdef GeoPosition position
    cdef uint32_t at
    if c == NULL:
        return
    reply_array(call.out, call.words)
    for at in range(call.words):
        if geo_find(c, db_word(call, at), &position):
            geo_reply_standard_hash(call.out, position)
        else:
            reply_null(call.out, call.resp)


cdef void db_run_geopos(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_ZSET)
    cdef GeoPosition position
    cdef uint32_t at
    if c == NULL:
        return
    reply_array(call.out, call.words)
    for at in range(call.words):
        if geo_find(c, db_word(call, at), &position):
            geo_reply_position(call, position)
        else:
            reply_null_array(call.out, call.resp)


include "geo_search.pyx"
