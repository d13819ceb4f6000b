# Sorted sets: taking the lowest or highest members.

cdef void zpop_take(DbCall *call, Collection *c, uint64_t count, const Text *key, bint paired) noexcept nogil:
    # Take members, and reply with them. With a key that comes first, and the members follow as an array if `paired`.
    cdef bint reverse = call.flags & ZSET_REVERSE
    cdef uint64_t first
    cdef Cursor cur
    count = u64_min(count, coll_count(c))
    first = coll_count(c) - count if reverse else 0
    if not zset_affords(call, c, first, first + count, True, True):
        return
    if key != NULL:
        reply_array(call.out, 2 if paired else 3)
        reply_bulk(call.out, key.at, key.size)
    if key == NULL or paired:
        zset_reply_range(call, c, first, first + count, reverse, True, paired)
    else:
        coll_at(c, first, &cur)
        reply_bulk(call.out, cur.member.at, cur.member.size)
        reply_score(call.out, cur.score, call.resp, call.all.level)
    if count:
        coll_remove(c, first, first + count)
        db_commit(call, c, EVENT_ZPOPMAX if reverse else EVENT_ZPOPMIN)
        db_changed(call, <int64_t>count)


cdef void zpop_from_first(DbCall *call, uint64_t count, bint paired) noexcept nogil:
    # The same for the first key that has members.
    cdef Collection *c
    cdef uint32_t at
    cdef Text key
    for at in range(call.count):
        if db_is_woken(call) and db_type_at(call, at) != TYPE_ZSET:
            continue
        c = db_collection(call, at, TYPE_ZSET)
        if c == NULL:
            return
        if coll_count(c):
            key = db_key_at(call, at)
            zpop_take(call, c, count, &key, paired)
            return
    if not db_waits(call):
        reply_null_array(call.out, call.resp)


cdef int64_t zpop_last_count(const DbCall *call) noexcept nogil:
    # Return the last word as a count, or -1.
    cdef int64_t count
    return max(count, -1) if db_word_integer(call, call.words - 1, &count) else -1


cdef uint64_t db_visits_zpop(DbCall *call) noexcept nogil:
    return <uint64_t>max(zpop_last_count(call), 0) if call.words else 1


cdef void db_run_zpop(DbCall *call) noexcept nogil:
    cdef int64_t count = zpop_last_count(call) if call.words else 1
    cdef Collection *c
    if call.words > 1 or count < 0:
        reply_text(call.out, REPLY_ERR_SYNTAX if call.words > 1 else REPLY_ERR_POSITIVE)
        return
    c = db_collection(call, 0, TYPE_ZSET)
    if c != NULL:
        zpop_take(call, c, <uint64_t>count, NULL, call.resp == 3 and call.words)


cdef void db_run_bzpop(DbCall *call) noexcept nogil:
    zpop_from_first(call, 1, False)


cdef int resp_zmpop(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef bint blocks = row.opcode == OP_BZMPOP
    cdef uint32_t first = 3 if blocks else 2
    cdef int64_t keys, ms = 0
    cdef uint8_t flags = FLAG_BLOCKS if blocks else 0
    cdef Options o
    if not resp_integer(q, first - 1, &keys) or keys < 1:
        return resp_error(q, REPLY_ERR_NUMKEYS)
    if keys >= <int64_t>(q.argc - first):
        return resp_error(q, REPLY_ERR_SYNTAX)
    o = options_of_request(q, first + <uint32_t>keys)
    if options_take(&o, b"MAX", 0):
        flags |= ZSET_REVERSE
    else:
        options_require(&o, options_take(&o, b"MIN", 0), REPLY_ERR_SYNTAX)
    if options_take(&o, b"COUNT", 1):
        options_within(&o, 1, INTEGER_MAX, REPLY_ERR_COUNT)
        flags |= ZSET_COUNTED
    if not options_require(&o, not options_left(&o), REPLY_ERR_SYNTAX):
        return RESP_REPLY
    if blocks and not resp_timeout(q, 1, 1000, &ms):
        return RESP_REPLY
    return resp_keyed(q, row.opcode, flags, ms, first, <uint32_t>keys, 0)


cdef uint64_t db_visits_zmpop(DbCall *call) noexcept nogil:
    return <uint64_t>max(zpop_last_count(call), 1) if call.flags & ZSET_COUNTED else 1


cdef void db_run_zmpop(DbCall *call) noexcept nogil:
    zpop_from_first(call, db_visits_zmpop(call), True)
