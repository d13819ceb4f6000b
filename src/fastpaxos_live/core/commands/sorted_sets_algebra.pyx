# Sorted sets: union, intersection and difference. A plain set counts as one whose scores are 1.

cdef enum:
    ZSET_SUM = 0
    ZSET_MIN = 1
    ZSET_MAX = 2
    ZSET_COUNT = 3  # a sum in which each score is 1

cdef struct Zsource:
    Collection *c
    bint is_set      # it is a plain set, not a sorted one
    bint counts      # each of its scores is 1
    uint32_t index   # among the sources of the request
    uint64_t count   # of its members
    double weight    # of its scores

# The sources and options of a request, and its work so far. The result is detached, so it may end at a limit.
cdef struct Zcombination:
    DbCall *call        # the request
    bint stores         # whether its first key is a destination
    Zsource *sources    # allocated
    uint32_t count      # of these
    int aggregate       # ZSET_SUM and so on
    bint with_scores    # the option
    int64_t limit       # of `common`; 0: none
    Bulk *members       # of the result; NULL for ZINTERCARD
    Collection *result  # has them instead, if some had to be removed; else NULL
    int64_t common      # the members that ZINTERCARD has counted
    uint64_t visited    # members
    uint64_t changed    # members of the result
    uint64_t bytes      # of the visited members


cdef inline double zsource_number(double score) noexcept nogil:
    return 0.0 if isnan(score) else score


cdef inline double zsource_score(const Zsource *source, const Cursor *cur) noexcept nogil:
    return source.weight if source.counts else zsource_number(source.weight * cur.score)


cdef inline bint zsource_get(const Zsource *source, Text member, double *score) noexcept nogil:
    # The weighted score may be NaN.
    score[0] = 1
    if not (map_get(source.c, member, NULL) if source.is_set else zset_get(source.c, member, score)):
        return False
    score[0] = source.weight if source.counts else score[0] * source.weight
    return True


cdef int zsource_order(const void *one, const void *other) noexcept nogil:
    cdef const Zsource *a = <const Zsource *>one
    cdef const Zsource *b = <const Zsource *>other
    if a.count != b.count:
        return -1 if a.count < b.count else 1
    return (a.index > b.index) - (a.index < b.index)


# The request. Functions that return whether they succeed reply with the error if they do not.
cdef bint zcombine_open(DbCall *call, Zcombination *z) noexcept nogil:
    # The caller frees the sources in any case.
    cdef Zsource *source
    cdef uint32_t i
    memset(z, 0, sizeof(Zcombination))
    z.call, z.stores = call, db_call_opcode(call) == OP_ZCOMBINESTORE
    z.count = call.count - z.stores
    z.sources = <Zsource *>memory_resize(NULL, z.count * sizeof(Zsource))
    for i in range(z.count):
        source = &z.sources[i]
        source.is_set = db_type_at(call, i + z.stores) == TYPE_SET
        source.c = db_collection(call, i + z.stores, TYPE_SET if source.is_set else TYPE_ZSET)
        if source.c == NULL:
            return False
        source.index, source.count, source.weight = i, coll_count(source.c), 1
    if not zcombine_read_options(call, z):
        return False
    for i in range(z.count):
        z.sources[i].counts = z.sources[i].is_set or z.aggregate == ZSET_COUNT
    if not call.flags & ZSET_DIFF:
        qsort(z.sources, z.count, sizeof(Zsource), zsource_order)   # Redis adds in this order, which rounding shows
    return True


cdef bint zcombine_read_options(DbCall *call, Zcombination *z) noexcept nogil:
    cdef uint8_t opcode = db_call_opcode(call)
    cdef bint weighs = opcode != OP_ZINTERCARD and not call.flags & ZSET_DIFF
    cdef Options o = options_of_call(call, 1)   # after numkeys
    cdef uint32_t i
    while options_left(&o):
        if weighs and options_take(&o, b"WEIGHTS", z.count):
            for i in range(z.count):
                if not db_word_real(call, options_skip(&o, 1), &z.sources[i].weight, REPLY_ERR_ZSET_WEIGHT):
                    return False
        elif weighs and options_take(&o, b"AGGREGATE", 1):
            if options_take(&o, b"SUM", 0):
                z.aggregate = ZSET_SUM
            elif call.all.level >= LEVEL_AGGREGATE_COUNT and options_take(&o, b"COUNT", 0):
                z.aggregate = ZSET_COUNT
            elif options_take(&o, b"MIN", 0):
                z.aggregate = ZSET_MIN
            elif options_require(&o, options_take(&o, b"MAX", 0), REPLY_ERR_SYNTAX):
                z.aggregate = ZSET_MAX
        elif opcode == OP_ZCOMBINE and options_take(&o, b"WITHSCORES", 0):
            z.with_scores = True
        elif opcode == OP_ZINTERCARD and options_take(&o, b"LIMIT", 1):
            z.limit = options_within(&o, 0, INTEGER_MAX, REPLY_ERR_ZSET_LIMIT)
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    return not o.is_refused


# The work. It ends at a limit, and then db_affords replies with the error. A source is walked in the order of hashes,
# so that look-ups in the others stay in the cache.
cdef double zcombine_scores(const void *combination, double old, double score) noexcept nogil:
    cdef const Zcombination *z = <const Zcombination *>combination
    if z.aggregate == ZSET_SUM or z.aggregate == ZSET_COUNT:
        return zsource_number(old + score)
    return score if (score < old if z.aggregate == ZSET_MIN else score > old) else old


cdef inline bint zcombine_goes_on(const Zcombination *z) noexcept nogil:
    return z.visited <= VISITED_MAX and z.changed <= CHANGED_MAX and z.bytes <= REPLY_BYTES_MAX


cdef inline uint64_t zcombine_put_visits(const Zcombination *z) noexcept nogil:
    return SCORE_VISITS if z.with_scores else LOOKUP_VISITS


cdef inline bint zcombine_visit(Zcombination *z, Text member, uint64_t visits) noexcept nogil:
    z.visited += visits
    z.bytes += member.size
    return zcombine_goes_on(z)


cdef inline void zcombine_store(Zcombination *z, Text member, double score) noexcept nogil:
    bulk_add(z.members, member, score + 0.0 if z.stores else score)   # no key gets a -0


cdef inline bint zcombine_put(Zcombination *z, Text member, double score) noexcept nogil:
    z.changed += 1
    z.visited += zcombine_put_visits(z)
    zcombine_store(z, member, score)
    return zcombine_goes_on(z)


cdef void zcombine_intersect(Zcombination *z) noexcept nogil:
    cdef double score, other
    cdef uint32_t i
    cdef Cursor cur
    cdef bint more = coll_scan(z.sources[0].c, 0, &cur)
    while more:
        if not zcombine_visit(z, cur.member, 1):
            return
        score = zsource_score(&z.sources[0], &cur)
        for i in range(1, z.count):
            if not zcombine_visit(z, cur.member, LOOKUP_VISITS):
                return
            if not zsource_get(&z.sources[i], cur.member, &other):
                break
            score = zcombine_scores(z, score, other)
        else:
            if z.members != NULL and not zcombine_put(z, cur.member, score):
                return
            z.common += 1
            if z.common == z.limit:
                break
        more = cursor_next(&cur)


cdef void zcombine_unite(Zcombination *z) noexcept nogil:
    cdef uint32_t i
    cdef Cursor cur
    cdef bint more
    for i in range(z.count):
        z.changed += z.sources[i].count
        z.bytes += coll_bytes(z.sources[i].c, 0, z.sources[i].count)
    z.visited = z.changed * zcombine_put_visits(z)
    if not zcombine_goes_on(z):
        return
    for i in range(z.count):
        more = coll_scan(z.sources[i].c, 0, &cur)
        while more:
            zcombine_store(z, cur.member, zsource_score(&z.sources[i], &cur))
            more = cursor_next(&cur)
    bulk_merge(z.members, zcombine_scores, z)


cdef inline bint zcombine_is_large(const Zcombination *z, uint32_t i) noexcept nogil:
    return 2 * z.sources[i].count >= z.sources[0].count


cdef void zcombine_subtract(Zcombination *z) noexcept nogil:
    # Large sources are searched, and small ones removed from the result.
    cdef uint32_t large = 1, i
    cdef Zsource source
    cdef double other
    cdef Cursor cur
    cdef bint more = coll_scan(z.sources[0].c, 0, &cur)
    for i in range(1, z.count):   # the large ones to the front, in their order
        if zcombine_is_large(z, i):
            source = z.sources[i]
            z.sources[i] = z.sources[large]
            z.sources[large] = source
            large += 1
    while more:
        if not zcombine_visit(z, cur.member, 1):
            return
        for i in range(1, large):
            if not zcombine_visit(z, cur.member, LOOKUP_VISITS):
                return
            if zsource_get(&z.sources[i], cur.member, &other):
                break
        else:
            if not zcombine_put(z, cur.member, zsource_score(&z.sources[0], &cur)):
                return
        more = cursor_next(&cur)
    if large < z.count:
        z.result = db_filled(z.call, TYPE_ZSET, z.members)
    qsort(z.sources + large, z.count - large, sizeof(Zsource), zsource_order)
    for i in range(large, z.count):
        more = coll_scan(z.sources[i].c, 0, &cur)
        while more:
            z.changed += zset_delete(z.result, cur.member)
            if not zcombine_visit(z, cur.member, LOOKUP_VISITS):
                return
            more = cursor_next(&cur)


cdef int resp_zcombine(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef uint32_t stores = row.opcode == OP_ZCOMBINESTORE
    cdef int64_t keys
    if not resp_integer(q, 1 + stores, &keys):
        return resp_error(q, REPLY_ERR_INTEGER)
    if keys < 1:
        return resp_name_error(q, b"-ERR at least 1 input key is needed for '")
    if keys > <int64_t>(q.argc - 2 - stores):
        return resp_error(q, REPLY_ERR_SYNTAX)
    return resp_keyed(q, row.opcode, row.flags, 0, 2 + stores, <uint32_t>keys, stores)


cdef uint64_t db_visits_zcombine(DbCall *call) noexcept nogil:
    cdef uint64_t visits = 0
    cdef Zcombination z
    cdef bint searched
    cdef uint32_t i
    if zcombine_open(call, &z):
        for i in range(z.count):
            searched = zcombine_is_large(&z, i) if call.flags & ZSET_DIFF else call.flags & ZSET_INTER
            visits = u64_min(visits + z.sources[0 if searched else i].count, VISITED_MAX)
    else:
        visits = INTEGER_MAX   # a key of the wrong type may be gone by then
    free(z.sources)
    return visits


cdef void zcombine_reply(const Zcombination *z) noexcept nogil:
    # A result that is only returned needs no trees.
    cdef bint paired = z.with_scores and z.call.resp == 3
    cdef size_t count = z.members.count, i
    cdef const BulkRecord *record
    if z.result != NULL:
        zset_reply_range(z.call, z.result, 0, coll_count(z.result), False, z.with_scores, paired)
    elif z.call.out != NULL:
        bulk_sort(z.members, BY_SCORE)
        reply_array(z.call.out, 2 * count if z.with_scores and not paired else count)
        for i in range(count):
            record = z.members.ranks[i].record
            zset_reply_member(z.call, record.member, record.score, z.with_scores, paired)


cdef void db_run_zcombine(DbCall *call) noexcept nogil:
    cdef Zcombination z
    cdef uint8_t event
    cdef Bulk members
    cdef bint done
    memset(&members, 0, sizeof(members))
    if zcombine_open(call, &z):
        z.members = &members
        if call.flags & ZSET_DIFF:
            zcombine_subtract(&z)
            event = EVENT_ZDIFFSTORE
        elif call.flags & ZSET_INTER:
            zcombine_intersect(&z)
            event = EVENT_ZINTERSTORE
        else:
            zcombine_unite(&z)
            event = EVENT_ZUNIONSTORE
        done = db_affords(call, z.visited, z.changed, z.bytes)
        if done and z.stores:
            zset_store_result(call, 0, z.result if z.result != NULL else db_filled(call, TYPE_ZSET, &members), event, 1)
        elif done:
            zcombine_reply(&z)
    bulk_free(&members)
    free(z.sources)


cdef void db_run_zintercard(DbCall *call) noexcept nogil:
    cdef Zcombination z
    if zcombine_open(call, &z):
        zcombine_intersect(&z)
        if db_affords(call, z.visited, 0, z.bytes):
            reply_integer(call.out, z.common)
    free(z.sources)
