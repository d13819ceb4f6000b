# Positions on the earth: the members in a circle, a box or a polygon.

cdef enum:
    GEO_CIRCLE = 1
    GEO_BOX = 2

cdef struct GeoSearch:
    Collection *c         # the source
    GeoPosition center    # of the shape
    int origin            # the option that named it: GEO_AT_POSITION, GEO_AT_MEMBER or 0
    int shape             # the option that named it: GEO_CIRCLE, GEO_BOX or 0
    GeoPolygon polygon    # in place of these two
    double across         # from the center to the east and west, in the unit
    double along          # to the north and south
    double unit_m         # of these, and of the distances in the result
    bint with_distance    # the option
    bint with_hash        # the option
    bint with_position    # the option
    int order             # 1: ascending, -1: descending, 0: none
    int64_t count         # at most; 0: all
    bint any              # the first `count` that are found, not the nearest
    bint stores_distance  # in place of the geohash
    uint64_t visited      # members, by geo_collect

cdef struct GeoCandidates:  # the members in the cells around a shape
    int cells                      # their number
    uint64_t first[GEO_CELLS_MAX]  # the first rank in each
    uint64_t size[GEO_CELLS_MAX]   # the members in each
    uint64_t total                 # in all

cdef struct GeoFound:
    Text member        # in the source
    double score       # its geohash
    double distance_m  # from the center, if geo_needs_distances
    uint64_t visited   # when it was found


# The request. Functions that return whether they succeed reply with the error if they do not.
cdef bint geo_read_member(DbCall *call, GeoSearch *s, uint32_t at) noexcept nogil:
    return geo_find(s.c, db_word(call, at), &s.center) or not coll_count(s.c) or db_refuse(call, REPLY_ERR_GEO_MEMBER)


cdef bint geo_read_radius(DbCall *call, GeoSearch *s, uint32_t at) noexcept nogil:
    if not db_word_real(call, at, &s.across, REPLY_ERR_GEO_RADIUS):
        return False
    if s.across < 0:
        return db_refuse(call, REPLY_ERR_GEO_NEGATIVE_RADIUS)
    s.along = s.across
    return geo_word_unit(call, at + 1, &s.unit_m)


cdef bint geo_read_box(DbCall *call, GeoSearch *s, uint32_t at) noexcept nogil:
    cdef double width, height
    if not db_word_real(call, at, &width, REPLY_ERR_GEO_WIDTH):
        return False
    if not db_word_real(call, at + 1, &height, REPLY_ERR_GEO_HEIGHT):
        return False
    if width < 0 or height < 0:
        return db_refuse(call, REPLY_ERR_GEO_NEGATIVE_BOX)
    s.across, s.along = width / 2, height / 2
    return geo_word_unit(call, at + 2, &s.unit_m)


cdef bint geo_read_polygon(DbCall *call, GeoSearch *s, Options *o) noexcept nogil:
    cdef int64_t count = options_integer(o, REPLY_ERR_GEO_VERTICES), i
    if not options_require(o, 3 <= count <= options_left(o) // 2, REPLY_ERR_GEO_POLYGON):
        return False
    s.polygon.vertices = <GeoPosition *>memory_resize(s.polygon.vertices, <size_t>count * sizeof(GeoPosition))
    s.polygon.count = <uint32_t>count
    for i in range(count):
        if not geo_word_position(call, options_skip(o, 2), &s.polygon.vertices[i]):
            return False
    s.center = geo_centroid(&s.polygon)
    return True


cdef bint geo_read_area(DbCall *call, GeoSearch *s, Options *o) noexcept nogil:
    if call.flags:
        return db_refuse(call, REPLY_ERR_SYNTAX)
    if call.all.level >= LEVEL_POLYGONS and not s.origin and not s.shape and options_take(o, b"BYPOLYGON", 2):
        return geo_read_polygon(call, s, o)
    if s.polygon.count:
        return db_refuse(call, REPLY_ERR_SYNTAX)
    if s.origin != GEO_AT_POSITION and options_take(o, b"FROMMEMBER", 1):
        s.origin = GEO_AT_MEMBER
        return geo_read_member(call, s, options_skip(o, 1))
    if s.origin != GEO_AT_MEMBER and options_take(o, b"FROMLONLAT", 2):
        s.origin = GEO_AT_POSITION
        return geo_word_position(call, options_skip(o, 2), &s.center)
    if s.shape != GEO_BOX and options_take(o, b"BYRADIUS", 2):
        s.shape = GEO_CIRCLE
        return geo_read_radius(call, s, options_skip(o, 2))
    if s.shape != GEO_CIRCLE and options_take(o, b"BYBOX", 3):
        s.shape = GEO_BOX
        return geo_read_box(call, s, options_skip(o, 3))
    return db_refuse(call, REPLY_ERR_SYNTAX)


cdef void geo_read_option(DbCall *call, GeoSearch *s, Options *o) noexcept nogil:
    cdef uint8_t opcode = db_call_opcode(call)
    # Only GEORADIUS names a destination after STORE or STOREDIST. The last one is a key, and no word.
    cdef uint32_t stored = opcode == OP_GEORADIUSSTORE and <int64_t>o.at != call.arg
    if options_take(o, b"WITHDIST", 0):
        s.with_distance = True
    elif options_take(o, b"WITHHASH", 0):
        s.with_hash = True
    elif options_take(o, b"WITHCOORD", 0):
        s.with_position = True
    elif options_take(o, b"ASC", 0):
        s.order = 1
    elif options_take(o, b"DESC", 0):
        s.order = -1
    elif options_take(o, b"ANY", 0):
        s.any = True
    elif options_take(o, b"COUNT", 1):
        s.count = options_integer(o, REPLY_ERR_INTEGER)
        options_require(o, s.count > 0, REPLY_ERR_GEO_COUNT)
    elif opcode == OP_GEORADIUSSTORE and options_take(o, b"STORE", stored):
        s.stores_distance = False
        options_skip(o, stored)
    elif opcode != OP_GEOSEARCH and options_take(o, b"STOREDIST", stored):
        s.stores_distance = True
        options_skip(o, stored)
    else:
        options_follow(o, geo_read_area(call, s, o))


cdef bint geo_read_search(DbCall *call, GeoSearch *s) noexcept nogil:
    # The caller frees the vertices in any case.
    cdef uint8_t opcode = db_call_opcode(call)
    cdef Options o = options_of_call(call, 0)
    memset(s, 0, sizeof(GeoSearch))
    s.unit_m = 1
    s.c = db_collection(call, opcode == OP_GEOSEARCHSTORE, TYPE_ZSET)
    if s.c == NULL:
        return False
    if call.flags & GEO_AT_POSITION:
        o.at = 4
        if call.words < o.at:
            return db_refuse(call, REPLY_ERR_SYNTAX)
        if not geo_word_position(call, 0, &s.center) or not geo_read_radius(call, s, 2):
            return False
    elif call.flags & GEO_AT_MEMBER:
        o.at = 3
        if coll_count(s.c) and not (geo_read_member(call, s, 0) and geo_read_radius(call, s, 1)):
            return False
    while options_left(&o):
        geo_read_option(call, s, &o)
    if o.is_refused:
        return False
    if opcode != OP_GEOSEARCH and (s.with_distance or s.with_hash or s.with_position):
        return db_refuse(call, REPLY_ERR_GEO_SEARCH_WITH if opcode == OP_GEOSEARCHSTORE else REPLY_ERR_GEO_RADIUS_WITH)
    if not call.flags and not s.polygon.count and not (s.origin and s.shape):
        reply_text(call.out, REPLY_ERR_GEO_SHAPE if s.origin else REPLY_ERR_GEO_CENTER)
        return db_refuse(call, b"GEOSEARCH\r\n" if opcode == OP_GEOSEARCH else b"GEOSEARCHSTORE\r\n")
    return not s.any or s.count or db_refuse(call, REPLY_ERR_GEO_ANY)


# The search.
cdef void geo_candidates(const GeoSearch *s, GeoCandidates *found) noexcept nogil:
    cdef double reach = sqrt(s.across * s.across + s.along * s.along) if s.shape == GEO_BOX else s.across
    cdef GeoCell cells[GEO_CELLS_MAX]
    cdef int i
    if s.polygon.count:
        found.cells = geo_polygon_cells(&s.polygon, cells)
    else:
        found.cells = geo_covering(s.center, s.across * s.unit_m, s.along * s.unit_m, reach * s.unit_m, cells)
    found.total = 0
    for i in range(found.cells):
        found.first[i] = zset_rank_of_score(s.c, cells[i].low, False)
        found.size[i] = zset_rank_of_score(s.c, cells[i].high, False) - found.first[i]
        found.total += found.size[i]


cdef inline bint geo_needs_distances(const GeoSearch *s) noexcept nogil:
    return s.with_distance or s.stores_distance or s.order != 0 or (s.count > 0 and not s.any)


cdef bint geo_is_inside(
    const GeoSearch *s, const GeoReach *reach, GeoPosition position, double *distance_m
) noexcept nogil:
    cdef bint is_inside
    if s.polygon.count:
        is_inside = geo_encloses(&s.polygon, position)
    elif s.shape == GEO_BOX:
        is_inside = not geo_meridian_m(position.latitude, s.center.latitude) > s.along * s.unit_m and (
            geo_reaches(reach, position, True))
    else:
        is_inside = geo_reaches(reach, position, False)
    distance_m[0] = geo_distance_m(s.center, position) if is_inside and geo_needs_distances(s) else 0
    return is_inside


cdef inline uint64_t geo_visits(const GeoSearch *s, uint64_t members) noexcept nogil:
    return members * (LOOKUP_VISITS + s.polygon.count // GEO_EDGES_EACH)


cdef bint geo_collect(DbCall *call, GeoSearch *s, Buf *found) noexcept nogil:
    # Add a GeoFound for each member in the shape.
    cdef GeoReach reach = geo_reach(s.center, s.across * s.unit_m)
    cdef GeoCandidates candidates
    cdef int64_t count = 0
    cdef GeoFound one
    cdef Cursor cur
    cdef uint64_t _
    cdef int i
    geo_candidates(s, &candidates)
    if not s.any and geo_visits(s, candidates.total) > VISITED_MAX:
        return db_refuse(call, REPLY_ERR_VISITED)
    for i in range(candidates.cells):
        coll_at(s.c, candidates.first[i], &cur)
        for _ in range(candidates.size[i]):
            s.visited += 1
            if geo_visits(s, s.visited) > VISITED_MAX:
                return db_refuse(call, REPLY_ERR_VISITED)
            if geo_is_inside(s, &reach, geo_position_of(cur.score), &one.distance_m):
                one.member, one.score, one.visited = cur.member, cur.score, s.visited
                buf_add(found, &one, sizeof(GeoFound))
                count += 1
                if s.any and count == s.count:
                    return True
            cursor_next(&cur)
    return True


cdef inline int geo_order(const GeoFound *a, const GeoFound *b, int order) noexcept nogil:
    if a.distance_m != b.distance_m:
        return -order if a.distance_m < b.distance_m else order
    return (a.visited > b.visited) - (a.visited < b.visited)


cdef int geo_ascending(const void *one, const void *other) noexcept nogil:
    return geo_order(<const GeoFound *>one, <const GeoFound *>other, 1)


cdef int geo_descending(const void *one, const void *other) noexcept nogil:
    return geo_order(<const GeoFound *>one, <const GeoFound *>other, -1)


cdef void geo_reply_found(DbCall *call, const GeoSearch *s, const GeoFound *found, uint64_t count) noexcept nogil:
    cdef int extras = s.with_distance + s.with_hash + s.with_position
    cdef uint64_t i
    reply_array(call.out, count)
    for i in range(count):
        if extras:
            reply_array(call.out, 1 + extras)
        reply_bulk(call.out, found[i].member.at, found[i].member.size)
        if s.with_distance:
            geo_reply_distance(call.out, found[i].distance_m / s.unit_m)
        if s.with_hash:
            reply_integer(call.out, geo_whole(found[i].score))
        if s.with_position:
            geo_reply_position(call, geo_position_of(found[i].score))


cdef void geo_store_found(DbCall *call, const GeoSearch *s, const GeoFound *found, uint64_t count) noexcept nogil:
    cdef Collection *result
    cdef Bulk members
    cdef uint64_t i
    memset(&members, 0, sizeof(members))
    for i in range(count):
        bulk_add(&members, found[i].member, found[i].distance_m / s.unit_m if s.stores_distance else found[i].score)
    result = db_filled(call, TYPE_ZSET, &members)
    bulk_free(&members)
    if db_call_opcode(call) == OP_GEOSEARCHSTORE:
        zset_store_result(call, 0, result, EVENT_GEOSEARCHSTORE, <int64_t>count)
    else:
        zset_store_result(call, 1, result, EVENT_GEORADIUSSTORE, <int64_t>count)


cdef void geo_finish(DbCall *call, const GeoSearch *s, GeoFound *found, uint64_t count) noexcept nogil:
    cdef bint stores = db_call_opcode(call) != OP_GEOSEARCH
    cdef uint64_t size = 0, visits = geo_visits(s, s.visited), i
    if count and s.order < 0:
        qsort(found, count, sizeof(GeoFound), geo_descending)
    elif count and (s.order or (s.count and not s.any)):
        qsort(found, count, sizeof(GeoFound), geo_ascending)
    if s.count:
        count = u64_min(count, <uint64_t>s.count)
    for i in range(count):
        size += found[i].member.size
    if stores or s.with_distance or s.with_position:
        visits += SCORE_VISITS * count
    if not db_affords(call, visits, count if stores else 0, size):
        return
    if stores:
        geo_store_found(call, s, found, count)
    else:
        geo_reply_found(call, s, found, count)


cdef int resp_georadius(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef uint32_t at = 6 if row.flags & GEO_AT_POSITION else 5, destination = 0
    cdef RespName option
    while at + 1 < q.argc:
        resp_option(q, at, &option)
        if resp_is(&option, b"STORE") or resp_is_long(&option, b"STOREDIST"):
            at += 1
            destination = at
        at += 1
    if not destination:
        return resp_keyed(q, OP_GEOSEARCH, row.flags, 0, 1, 1, 0)
    return resp_keyed(q, OP_GEORADIUSSTORE, row.flags, destination - 3, 1, 1, destination)


cdef uint64_t db_visits_geosearch(DbCall *call) noexcept nogil:
    cdef GeoCandidates candidates
    cdef GeoSearch s
    cdef uint64_t visits = VISITS_UNSURE   # the member at its center may be added by then, or moved
    if geo_read_search(call, &s):
        geo_candidates(&s, &candidates)
        visits = candidates.total + (VISITS_UNSURE if (call.flags | s.origin) & GEO_AT_MEMBER else 0)
    free(s.polygon.vertices)
    return visits


cdef uint64_t db_cost_geosearch(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    return COST_GEO_SEARCH


cdef void db_run_geosearch(DbCall *call) noexcept nogil:
    cdef GeoSearch s
    cdef Buf found
    memset(&found, 0, sizeof(Buf))
    if geo_read_search(call, &s) and geo_collect(call, &s, &found):
        geo_finish(call, &s, <GeoFound *>found.data, buf_size(&found) // sizeof(GeoFound))
    free(s.polygon.vertices)
    buf_free(&found)
