# Sorted sets: ranges of ranks, scores or members. Each becomes a range of ranks first.

cdef enum:
    ZSET_BY_VALUE = ZSET_BY_SCORE | ZSET_BY_LEX

cdef struct Zrange:
    uint8_t flags     # of the operation, with those of the options
    bint with_scores  # the option
    int64_t offset    # members that are skipped
    int64_t limit     # of the members; negative: none
    # What zrange_find has found.
    Collection *c     # the sorted set
    uint64_t first    # the first rank
    uint64_t end      # the rank after the last


cdef inline bint zrange_options(DbCall *call, Zrange *r) noexcept nogil:
    # Like all functions here that return whether they succeed, this replies with the error if it does not.
    r.flags, r.with_scores, r.offset, r.limit = call.flags, False, 0, -1
    return call.words == 2 or zrange_read_options(call, r)


cdef bint zrange_read_options(DbCall *call, Zrange *r) noexcept nogil:
    cdef bint is_open = not call.flags & (ZSET_BY_RANK | ZSET_BY_VALUE)
    cdef Options o = options_of_call(call, 2)
    while options_left(&o):
        if db_call_opcode(call) != OP_ZRANGESTORE and options_take(&o, b"WITHSCORES", 0):
            r.with_scores = True
        elif options_take(&o, b"LIMIT", 2):
            r.offset = options_integer(&o, REPLY_ERR_INTEGER)
            r.limit = options_integer(&o, REPLY_ERR_INTEGER)
        elif is_open and not r.flags & ZSET_REVERSE and options_take(&o, b"REV", 0):
            r.flags |= ZSET_REVERSE
        elif is_open and not r.flags & ZSET_BY_VALUE and options_take(&o, b"BYSCORE", 0):
            r.flags |= ZSET_BY_SCORE
        elif is_open and not r.flags & ZSET_BY_VALUE and options_take(&o, b"BYLEX", 0):
            r.flags |= ZSET_BY_LEX
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    options_require(&o, r.limit == -1 or r.flags & ZSET_BY_VALUE, REPLY_ERR_ZRANGE_LIMIT)
    return options_require(&o, not (r.with_scores and r.flags & ZSET_BY_LEX), REPLY_ERR_ZRANGE_WITHSCORES)


cdef inline bint zrange_open(DbCall *call, Zrange *r) noexcept nogil:
    r.c = db_collection(call, db_call_opcode(call) == OP_ZRANGESTORE, TYPE_ZSET)
    return r.c != NULL


cdef inline bint zrange_of_ranks(DbCall *call, Zrange *r) noexcept nogil:
    cdef int64_t start, stop, count
    if not db_word_integer(call, 0, &start) or not db_word_integer(call, 1, &stop):
        return db_refuse(call, REPLY_ERR_INTEGER)
    if not zrange_open(call, r):
        return False
    r.first, r.end = 0, coll_count(r.c)
    count = <int64_t>r.end
    r.offset = max(start + count, 0) if start < 0 else start
    stop = stop + count if stop < 0 else min(stop, count)
    r.limit = stop - r.offset + 1 if stop >= r.offset else 0
    return True


cdef bint zrange_of_scores(DbCall *call, Zrange *r, Text low, Text high) noexcept nogil:
    cdef bint without_least = low.size and low.at[0] == c'(', without_most = high.size and high.at[0] == c'('
    cdef double least, most
    if not (
        score_parse_bound(low.at + without_least, low.size - without_least, &least)
        and score_parse_bound(high.at + without_most, high.size - without_most, &most)
    ):
        return db_refuse(call, REPLY_ERR_ZRANGE_SCORE)
    if not zrange_open(call, r):
        return False
    r.first, r.end = zset_rank_of_score(r.c, least, without_least), zset_rank_of_score(r.c, most, not without_most)
    return True


cdef bint zrange_is_member_bound(Text bound) noexcept nogil:
    if bound.size and (bound.at[0] == c'-' or bound.at[0] == c'+'):
        return bound.size == 1 or not bound.at[1]
    return bound.size and (bound.at[0] == c'(' or bound.at[0] == c'[')


cdef uint64_t zrange_rank_of_member(Collection *c, Text bound, bint is_upper) noexcept nogil:
    # Return how many members come before a bound; they are taken to be in lexicographic order.
    cdef bint after = (bound.at[0] == c'[') == is_upper
    cdef uint64_t low = 0, high = coll_count(c), middle
    cdef size_t size = bound.size - 1
    cdef Cursor cur
    cdef int order
    if bound.at[0] == c'-' or bound.at[0] == c'+':
        return high if bound.at[0] == c'+' else 0
    while low < high:
        middle = (low + high) // 2
        coll_at(c, middle, &cur)
        order = memcmp(cur.member.at, bound.at + 1, u64_min(cur.member.size, size))
        if order < 0 or (order == 0 and cur.member.size < size + after):
            low = middle + 1
        else:
            high = middle
    return low


cdef bint zrange_of_members(DbCall *call, Zrange *r, Text low, Text high) noexcept nogil:
    if not zrange_is_member_bound(low) or not zrange_is_member_bound(high):
        return db_refuse(call, REPLY_ERR_ZRANGE_LEX)
    if not zrange_open(call, r):
        return False
    r.first, r.end = zrange_rank_of_member(r.c, low, False), zrange_rank_of_member(r.c, high, True)
    return True


cdef bint zrange_find(DbCall *call, Zrange *r) noexcept nogil:
    cdef bint reverse = r.flags & ZSET_REVERSE != 0, found
    cdef int64_t size
    if not r.flags & ZSET_BY_VALUE:
        found = zrange_of_ranks(call, r)
    elif r.flags & ZSET_BY_SCORE:
        found = zrange_of_scores(call, r, db_word(call, reverse), db_word(call, not reverse))
    else:
        found = zrange_of_members(call, r, db_word(call, reverse), db_word(call, not reverse))
    if not found:
        return False
    size = <int64_t>r.end - <int64_t>r.first
    if not 0 <= r.offset < size:
        r.first = r.end = 0
        return True
    size -= r.offset
    if 0 <= r.limit < size:
        size = r.limit
    r.first = r.end - <uint64_t>(r.offset + size) if reverse else r.first + <uint64_t>r.offset
    r.end = r.first + <uint64_t>size
    return True


cdef bint zset_has_two_scores(Collection *c) noexcept nogil:
    # Then its members are in no lexicographic order, and after any change such a range may be quite another.
    cdef Cursor cur
    return coll_at(c, 0, &cur) and zset_rank_of_score(c, cur.score, True) < coll_count(c)


cdef uint64_t db_visits_zrange(DbCall *call) noexcept nogil:
    cdef int64_t start, stop
    cdef Zrange r
    if not zrange_options(call, &r):
        return 0
    if 0 <= r.limit <= ZRANGE_SHORT:
        return <uint64_t>r.limit
    if not r.flags & ZSET_BY_VALUE and db_word_integer(call, 0, &start) and db_word_integer(call, 1, &stop):
        if (start < 0) == (stop < 0) and stop - start < ZRANGE_SHORT:
            return <uint64_t>max(stop - start + 1, 0)
        if start < 0 <= stop:   # such a range grows when members are removed
            return u64_min(u64_min(0 - <uint64_t>start, <uint64_t>stop + 1), INTEGER_MAX)
    if not zrange_find(call, &r):
        return 0
    return coll_count(r.c) if r.flags & ZSET_BY_LEX and zset_has_two_scores(r.c) else r.end - r.first


cdef void db_run_zcount(DbCall *call) noexcept nogil:
    cdef Zrange r
    if zrange_options(call, &r) and zrange_find(call, &r):
        reply_integer(call.out, <int64_t>(r.end - r.first))


cdef void db_run_zrange(DbCall *call) noexcept nogil:
    cdef Zrange r
    if not zrange_options(call, &r) or not zrange_find(call, &r):
        return
    if zset_affords(call, r.c, r.first, r.end, r.with_scores, False):
        zset_reply_range(call, r.c, r.first, r.end, r.flags & ZSET_REVERSE, r.with_scores, call.resp == 3)


cdef void db_run_zrangestore(DbCall *call) noexcept nogil:
    cdef Bulk members
    cdef Cursor cur
    cdef Zrange r
    cdef uint64_t _
    if not zrange_options(call, &r) or not zrange_find(call, &r):
        return
    if not zset_affords(call, r.c, r.first, r.end, False, True):
        return
    memset(&members, 0, sizeof(members))
    coll_at(r.c, r.first, &cur)
    for _ in range(r.end - r.first):
        bulk_add(&members, cur.member, cur.score)
        cursor_next(&cur)
    zset_store_result(call, 0, db_filled(call, TYPE_ZSET, &members), EVENT_ZRANGESTORE, 1)
    bulk_free(&members)


cdef void db_run_zremrange(DbCall *call) noexcept nogil:
    cdef uint8_t by_value = EVENT_ZREMRANGEBYSCORE if call.flags & ZSET_BY_SCORE else EVENT_ZREMRANGEBYLEX
    cdef Zrange r
    cdef uint64_t count, changed
    if not zrange_options(call, &r) or not zrange_find(call, &r):
        return
    count = r.end - r.first
    changed = count if call.all.level < LEVEL_BACKLOGS else u64_min(count, CHANGED_MAX)
    if not db_affords(call, count if changed < count else 0, changed, 0):
        return
    if r.first < r.end:
        coll_remove(r.c, r.first, r.end)
        db_commit(call, r.c, by_value if call.flags & ZSET_BY_VALUE else EVENT_ZREMRANGEBYRANK)
        db_changed(call, <int64_t>(r.end - r.first))
    reply_integer(call.out, <int64_t>(r.end - r.first))
