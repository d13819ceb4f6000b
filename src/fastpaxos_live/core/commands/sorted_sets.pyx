# Sorted sets: single members. Ranges, pops and combinations have their own files.

# Reads the score of a member that begins at that word. Returns False after replying with an error.
ctypedef bint (*ScoreReader)(DbCall *call, uint32_t at, double *score) noexcept nogil


cdef inline bint db_refuse(DbCall *call, const char *error) noexcept nogil:
    reply_text(call.out, error)
    return False


cdef inline bint db_word_real(DbCall *call, uint32_t at, double *number, const char *error) noexcept nogil:
    cdef Text word = db_word(call, at)
    return score_parse(word.at, word.size, number) or db_refuse(call, error)


cdef bint db_word_score(DbCall *call, uint32_t at, double *score) noexcept nogil:
    return db_word_real(call, at, score, REPLY_ERR_REAL)


cdef inline bint zset_affords(
    DbCall *call, Collection *c, uint64_t first, uint64_t end, bint with_scores, bint changes
) noexcept nogil:
    # Whether a command may return a range of ranks, or copy or remove it. A short one needs no count of its bytes.
    cdef uint64_t count = end - first, size = 0
    cdef uint64_t visited = SCORE_VISITS * count if with_scores else count
    if count > ZRANGE_SHORT or count * coll_longest(c) > ZRANGE_SHORT * CHECKED_BYTES:
        size = coll_bytes(c, first, end)
    return db_affords(call, visited, count, size) if changes else db_affords_read(call, visited, size)


cdef inline void zset_reply_member(DbCall *call, Text member, double score, bint scored, bint paired) noexcept nogil:
    if scored and paired:
        reply_text(call.out, b"*2\r\n")
    reply_bulk(call.out, member.at, member.size)
    if scored:
        reply_score(call.out, score, call.resp, call.all.level)


cdef void zset_reply_range(
    DbCall *call, Collection *c, uint64_t first, uint64_t end, bint reverse, bint with_scores, bint paired
) noexcept nogil:
    # Reply with a range of ranks. With scores each member is an array of two if `paired`; otherwise they alternate.
    cdef uint64_t left = end - first
    cdef Cursor cur
    reply_array(call.out, 2 * left if with_scores and not paired else left)
    if call.out == NULL or not left:
        return
    coll_at(c, end - 1 if reverse else first, &cur)
    while True:
        zset_reply_member(call, cur.member, cur.score, with_scores, paired)
        left -= 1
        if not left:
            return
        if reverse:
            cursor_previous(&cur)
        else:
            cursor_next(&cur)


cdef void zset_store_result(DbCall *call, uint32_t at, Collection *result, int event, int64_t changes) noexcept nogil:
    # Give a key a new sorted set, and reply as a STORE form does.
    cdef uint64_t count = coll_count(result)
    db_changed(call, changes if count else db_type_at(call, at) != TYPE_NONE)
    db_store(call, at, result, event, 0)
    reply_integer(call.out, <int64_t>count)


cdef uint8_t zadd_option(const DbCall *call, uint32_t at) noexcept nogil:
    if db_word_is(call, at, b"NX"):
        return ZADD_NX
    if db_word_is(call, at, b"XX"):
        return ZADD_XX
    if db_word_is(call, at, b"GT"):
        return ZADD_GT
    if db_word_is(call, at, b"LT"):
        return ZADD_LT
    if db_word_is(call, at, b"CH"):
        return ZADD_CH
    return ZADD_INCR if db_word_is(call, at, b"INCR") else 0


cdef inline uint32_t zadd_options(const DbCall *call, uint8_t allowed, uint8_t *options) noexcept nogil:
    # Add the options with which the words of ZADD or GEOADD begin, and return their number.
    cdef uint32_t at = 0
    cdef uint8_t option
    cdef Text word
    while at < call.words:
        word = db_word(call, at)
        option = zadd_option(call, at) & allowed if word.size and word.at[0] > c'9' else 0   # a digit begins a score
        if not option:
            break
        options[0] |= option
        at += 1
    return at


cdef inline void zadd_members(
    DbCall *call, uint8_t options, uint32_t first, uint32_t step, ScoreReader read_score
) noexcept nogil:
    # Add members as ZADD does. From `first` on each has `step` words, of which the last is its name.
    cdef int64_t added = 0, updated = 0
    cdef uint32_t at = first + step
    cdef double score = 0, old = 0
    cdef bint exists, taken = False
    cdef Collection *c
    cdef Sought sought
    if not read_score(call, first, &score):
        return
    while at < call.words:
        if not read_score(call, at, &old):
            return
        at += step
    c = db_collection(call, 0, TYPE_ZSET)
    if c == NULL:
        return
    at = first
    while at < call.words:
        if at != first:
            read_score(call, at, &score)
        at += step
        zset_seek(c, db_word(call, at - 1), &sought)
        exists = sought.exists
        old = sought.new.record.score if exists else 0
        if options & (ZADD_NX if exists else ZADD_XX):
            continue
        if exists and options & ZADD_INCR:
            score += old
            if isnan(score):   # INCR has only one member, so nothing has changed
                reply_text(call.out, REPLY_ERR_ZADD_NAN)
                return
        if exists and ((options & ZADD_GT and score <= old) or (options & ZADD_LT and score >= old)):
            continue
        taken = True
        if not exists or score != old:
            zset_put_sought(c, &sought, score + 0.0)   # -0 becomes 0
            added += not exists
            updated += exists
    db_commit(call, c, EVENT_ZINCR if options & ZADD_INCR else EVENT_ZADD)
    db_changed(call, added + updated)
    if not options & ZADD_INCR:
        reply_integer(call.out, added + updated if options & ZADD_CH else added)
    elif taken:
        reply_score(call.out, score, call.resp, call.all.level)
    else:
        reply_null(call.out, call.resp)


cdef void db_run_zadd(DbCall *call) noexcept nogil:
    cdef uint8_t options = call.flags
    cdef uint32_t first = zadd_options(call, 0xff, &options), left = call.words - first
    cdef uint8_t conditions = options & (ZADD_NX | ZADD_GT | ZADD_LT)
    if left % 2 or not left:
        reply_text(call.out, REPLY_ERR_SYNTAX)
    elif options & ZADD_NX and options & ZADD_XX:
        reply_text(call.out, REPLY_ERR_ZADD_NX_XX)
    elif conditions & (conditions - 1):
        reply_text(call.out, REPLY_ERR_ZADD_GT_LT)
    elif options & ZADD_INCR and left > 2:
        reply_text(call.out, REPLY_ERR_ZADD_INCR)
    else:
        zadd_members(call, options, first, 2, db_word_score)


cdef void db_run_zrem(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_ZSET)
    cdef int64_t removed = 0
    cdef uint32_t at
    if c == NULL:
        return
    for at in range(call.words):
        removed += zset_delete(c, db_word(call, at))
    db_commit(call, c, EVENT_ZREM)
    db_changed(call, removed)
    reply_integer(call.out, removed)


cdef void db_run_zcard(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_ZSET)
    if c != NULL:
        reply_integer(call.out, <int64_t>coll_count(c))


cdef void zset_reply_score(DbCall *call, Collection *c, uint32_t at) noexcept nogil:
    cdef double score
    if zset_get(c, db_word(call, at), &score):
        reply_score(call.out, score, call.resp, call.all.level)
    else:
        reply_null(call.out, call.resp)


cdef void db_run_zscore(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_ZSET)
    if c != NULL:
        zset_reply_score(call, c, 0)


cdef void db_run_zmscore(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_ZSET)
    cdef uint32_t at
    if c == NULL:
        return
    reply_array(call.out, call.words)
    for at in range(call.words):
        zset_reply_score(call, c, at)


cdef void db_run_zrank(DbCall *call) noexcept nogil:
    cdef bint with_score = call.words == 2, reverse = call.flags & ZSET_REVERSE
    cdef Collection *c
    cdef uint64_t rank
    cdef double score
    if call.words > 2:
        reply_text(call.out, b"-ERR wrong number of arguments for '")
        reply_text(call.out, b"zrevrank' command\r\n" if reverse else b"zrank' command\r\n")
        return
    if with_score and not db_word_is(call, 1, b"WITHSCORE"):
        reply_text(call.out, REPLY_ERR_SYNTAX)
        return
    c = db_collection(call, 0, TYPE_ZSET)
    if c == NULL:
        return
    if zset_get(c, db_word(call, 0), &score):
        rank = zset_rank(c, score, db_word(call, 0))
        if with_score:
            reply_array(call.out, 2)
        reply_integer(call.out, <int64_t>(coll_count(c) - 1 - rank if reverse else rank))
        if with_score:
            reply_score(call.out, score, call.resp, call.all.level)
    elif with_score:
        reply_null_array(call.out, call.resp)
    else:
        reply_null(call.out, call.resp)


include "sorted_sets_ranges.pyx"
include "sorted_sets_pops.pyx"
include "sorted_sets_algebra.pyx"
