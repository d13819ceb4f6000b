# Commands on sets. hashes_sets.pyx has those that they share with hashes.

cdef struct SetSources:  # of an intersection, a union or a difference
    Collection *base   # the smallest set of an intersection, otherwise the first one
    Buf others         # of Collection *: the other sets that have members
    uint64_t count     # of `others`
    uint64_t members   # in all of `others`
    uint64_t bytes     # of these members


cdef void db_run_sadd(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_SET)
    cdef int64_t added = 0
    cdef uint32_t i
    if c == NULL:
        return
    for i in range(call.words):
        added += set_put(c, db_word(call, i))
    db_commit(call, c, EVENT_SADD)
    db_changed(call, added)
    reply_integer(call.out, added)


cdef inline bint set_put(Collection *c, Text member) noexcept nogil:
    return map_put(c, member, text_of(b"", 0))


cdef void db_run_smismember(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_SET)
    cdef uint32_t i
    if c == NULL or call.out == NULL:
        return
    reply_array(call.out, call.words)
    for i in range(call.words):
        reply_integer(call.out, map_get(c, db_word(call, i), NULL))


cdef void db_run_smove(DbCall *call) noexcept nogil:
    cdef Collection *source = db_collection(call, 0, TYPE_SET)
    cdef Collection *target = db_collection(call, 1, TYPE_SET) if source != NULL and source.exists else source
    cdef Text member = db_word(call, 0)
    if target == NULL:
        return
    if source == target:   # or there is no source
        reply_integer(call.out, map_get(source, member, NULL))
    elif map_delete(source, member):
        db_commit(call, source, EVENT_SREM)
        db_changed(call, 1 + set_put(target, member))
        db_commit(call, target, EVENT_SADD)
        reply_integer(call.out, 1)
    else:
        reply_integer(call.out, 0)


cdef void db_pop_member(DbCall *call, Collection *c) noexcept nogil:
    cdef uint64_t rank = db_random(call) % coll_count(c)
    cdef Cursor cur
    if call.out != NULL:
        coll_at(c, rank, &cur)
        reply_bulk(call.out, cur.member.at, cur.member.size)
    coll_remove(c, rank, rank + 1)


cdef void db_run_spop(DbCall *call) noexcept nogil:
    cdef int64_t wanted = 1
    cdef uint64_t count, _
    cdef Collection *c
    if call.words > 1 or (call.words and (not db_word_integer(call, 0, &wanted) or wanted < 0)):
        reply_text(call.out, REPLY_ERR_SYNTAX if call.words > 1 else REPLY_ERR_POSITIVE)
        return
    c = db_collection(call, 0, TYPE_SET)
    if c == NULL:
        return
    count = u64_min(<uint64_t>wanted, coll_count(c))
    if not call.words and count:
        db_pop_member(call, c)
    elif not call.words:
        reply_null(call.out, call.resp)
    elif count and count == coll_count(c):
        if not db_reply_members(call, c, SHOWS_MEMBERS):
            return
        coll_remove(c, 0, count)
    else:
        if not db_affords(call, count, count, u64_min(count * coll_longest(c), coll_total_bytes(c))):
            return
        reply_set(call.out, count, call.resp)
        for _ in range(count):
            db_pop_member(call, c)
    db_commit(call, c, EVENT_SPOP)
    db_changed(call, <int64_t>count)


cdef uint64_t db_visits_spop(DbCall *call) noexcept nogil:
    cdef int64_t count = 1
    return <uint64_t>count if not call.words or (db_word_integer(call, 0, &count) and count > 0) else 0


# Intersections, unions and differences.
cdef bint sets_open(DbCall *call, uint32_t first, SetSources *sets) noexcept nogil:
    # Open the keys from `first` on. Return False after an error; otherwise the caller frees `others`.
    cdef Collection *c
    cdef uint32_t i
    memset(sets, 0, sizeof(SetSources))
    for i in range(first, call.count):
        c = db_collection(call, i, TYPE_SET)
        if c == NULL:
            buf_free(&sets.others)
            return False
        if i == first or (call.flags == SETS_INTER and coll_count(c) < coll_count(sets.base)):
            c, sets.base = sets.base, c
        if c != NULL and coll_count(c):
            buf_add(&sets.others, &c, sizeof(c))
            sets.count += 1
            sets.members += coll_count(c)
            sets.bytes += coll_total_bytes(c)
    return True


cdef inline Collection *sets_other(const SetSources *sets, uint64_t i) noexcept nogil:
    return (<Collection **>sets.others.data)[i]


cdef void sets_add_all(Bulk *all, Collection *c, Collection *apart) noexcept nogil:
    # Leave out the members of `apart`, unless that is NULL.
    cdef Cursor cur
    cdef bint more = c != apart and coll_at(c, 0, &cur)
    while more:
        if apart == NULL or not map_get(apart, cur.member, NULL):
            bulk_add(all, cur.member, 0)
        more = cursor_next(&cur)


cdef Collection *sets_union(DbCall *call, const SetSources *sets, Collection *base, Collection *apart) noexcept nogil:
    # Return the union of the others, and of `base` unless that is NULL, without `apart`. Return NULL after an error.
    cdef uint64_t members = sets.members + (coll_count(base) if base != NULL else 0), i
    cdef Collection *made = NULL
    cdef Bulk all
    if not db_affords(call, members, 0, sets.bytes + (coll_total_bytes(base) if base != NULL else 0)):
        return NULL
    memset(&all, 0, sizeof(all))
    if base != NULL:
        sets_add_all(&all, base, apart)
    for i in range(sets.count):
        sets_add_all(&all, sets_other(sets, i), apart)
    bulk_merge(&all, NULL, NULL)
    if db_affords(call, 0, u64_min(all.count, CHANGED_MAX + 1), 0):   # the count ends with the first one too many
        made = db_filled(call, TYPE_SET, &all)
    bulk_free(&all)
    return made


cdef inline bint sets_merges_first(DbCall *call, const SetSources *sets) noexcept nogil:
    # Whether a difference is found sooner with the union of the others than with a look-up in each.
    cdef uint64_t size = coll_count(sets.base)
    return call.flags == SETS_DIFF and sets.members <= CHANGED_MAX and size + sets.members < size * sets.count


cdef int64_t sets_filter(DbCall *call, SetSources *sets, int64_t limit, Buf *found) noexcept nogil:
    # Count the members of an intersection or a difference, up to `limit` unless that is 0, and add them to `found`, as
    # Text, unless that is NULL. Return -1 after an error.
    cdef bint is_diff = call.flags == SETS_DIFF, passes
    cdef uint64_t visited = 0, bytes = 0, looked
    cdef int64_t count = 0
    cdef Collection *merged
    cdef Cursor cur
    cdef bint more = coll_at(sets.base, 0, &cur)
    if sets_merges_first(call, sets):
        merged = sets_union(call, sets, NULL, NULL)
        if merged == NULL:
            return -1
        (<Collection **>sets.others.data)[0], sets.count = merged, 1
    while more and visited <= VISITED_MAX and bytes <= REPLY_BYTES_MAX and not 0 < limit == count:
        looked, passes = 0, True
        while passes and looked < sets.count and bytes + looked * cur.member.size <= REPLY_BYTES_MAX:
            passes = map_get(sets_other(sets, looked), cur.member, NULL) != is_diff
            looked += 1
        visited += u64_max(LOOKUP_VISITS * looked, 1)
        bytes += u64_max(looked, 1) * cur.member.size
        count += passes
        if passes and found != NULL:
            buf_add(found, &cur.member, sizeof(Text))
        more = cursor_next(&cur)
    if db_call_opcode(call) == OP_SINTERCARD:
        call.all.searched = HANDLED_VISIT * visited + bytes
    return count if db_affords(call, visited, 0, bytes) else -1


cdef Collection *sets_apart(DbCall *call, const SetSources *sets) noexcept nogil:
    # Return the largest set if a copy of all members may exceed the limit, or NULL. SUNION then merges only the others.
    cdef Collection *largest = sets.base
    cdef uint64_t i
    if sets.members + coll_count(sets.base) <= CHANGED_MAX or call.all.level < LEVEL_UNIONS:
        return NULL
    for i in range(sets.count):
        if coll_count(sets_other(sets, i)) > coll_count(largest):
            largest = sets_other(sets, i)
    return largest if coll_count(largest) >= UNION_APART_MIN else NULL


cdef void sets_reply_each(DbCall *call, Collection *c) noexcept nogil:
    cdef Cursor cur
    cdef bint more = coll_at(c, 0, &cur)
    while more:
        reply_bulk(call.out, cur.member.at, cur.member.size)
        more = cursor_next(&cur)


cdef void db_run_scombine(DbCall *call) noexcept nogil:
    cdef SetSources sets
    cdef Collection *apart
    cdef Collection *made
    cdef int64_t count, i
    cdef Text member
    cdef Buf found
    if call.out == NULL or not sets_open(call, 0, &sets):
        return
    memset(&found, 0, sizeof(Buf))
    if call.flags == SETS_UNION:
        apart = sets_apart(call, &sets)
        made = sets_union(call, &sets, sets.base, apart)
        if made != NULL and apart != NULL:
            reply_set(call.out, coll_count(apart) + coll_count(made), call.resp)
            sets_reply_each(call, apart)
            sets_reply_each(call, made)
        elif made != NULL:
            db_reply_members(call, made, SHOWS_MEMBERS)
    else:
        count = sets_filter(call, &sets, 0, &found)
        if count >= 0:
            reply_set(call.out, <uint64_t>count, call.resp)
        for i in range(count):
            member = (<Text *>found.data)[i]
            reply_bulk(call.out, member.at, member.size)
    buf_free(&found)
    buf_free(&sets.others)


cdef void db_run_scombinestore(DbCall *call) noexcept nogil:
    cdef uint16_t event = EVENT_SDIFFSTORE if call.flags == SETS_DIFF else EVENT_SINTERSTORE
    cdef Collection *made = NULL
    cdef SetSources sets
    cdef int64_t count, i
    cdef Bulk members
    cdef Buf found
    if not sets_open(call, 1, &sets):
        return
    memset(&found, 0, sizeof(Buf))
    if call.flags == SETS_UNION:
        made, event = sets_union(call, &sets, sets.base, NULL), EVENT_SUNIONSTORE
    else:
        count = sets_filter(call, &sets, 0, &found)
        if count >= 0 and db_affords(call, 0, <uint64_t>count, 0):
            memset(&members, 0, sizeof(members))
            for i in range(count):
                bulk_add(&members, (<Text *>found.data)[i], 0)
            made = db_filled(call, TYPE_SET, &members)
            bulk_free(&members)
    buf_free(&found)
    buf_free(&sets.others)
    if made != NULL:
        count = <int64_t>coll_count(made)
        db_changed(call, count > 0 or db_type_at(call, 0) != TYPE_NONE)
        db_store(call, 0, made, event)
        reply_integer(call.out, count)


cdef int resp_sintercard(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t count, limit = 0
    cdef Options o
    if not resp_integer(q, 1, &count) or count < 1:
        return resp_error(q, REPLY_ERR_NUMKEYS)
    if count > q.argc - 2:
        return resp_error(q, REPLY_ERR_SETS_NUMKEYS)
    o = options_of_request(q, 2 + <uint32_t>count)
    while options_take(&o, b"LIMIT", 1):
        limit = options_within(&o, 0, INTEGER_MAX, REPLY_ERR_SETS_LIMIT)
    if not options_require(&o, not options_left(&o), REPLY_ERR_SYNTAX):
        return RESP_REPLY
    return resp_keyed(q, row.opcode, row.flags, limit, 2, <uint32_t>count, 0)


cdef void db_run_sintercard(DbCall *call) noexcept nogil:
    cdef SetSources sets
    cdef int64_t count
    call.all.searched = 0
    if call.out == NULL or not sets_open(call, 0, &sets):
        return
    count = sets_filter(call, &sets, call.arg, NULL)
    if count >= 0:
        reply_integer(call.out, count)
    buf_free(&sets.others)


cdef uint64_t sets_visits(DbCall *call, uint32_t first) noexcept nogil:
    cdef SetSources sets
    if not sets_open(call, first, &sets):
        return INTEGER_MAX   # a key of the wrong type may be gone by then
    buf_free(&sets.others)
    if call.flags == SETS_UNION or sets_merges_first(call, &sets):
        return u64_min(coll_count(sets.base) + sets.members, VISITED_MAX)
    return u64_min(coll_count(sets.base) * u64_max(sets.count, 1), VISITED_MAX)


cdef uint64_t db_visits_scombine(DbCall *call) noexcept nogil:
    return sets_visits(call, 0)


cdef uint64_t db_visits_scombinestore(DbCall *call) noexcept nogil:
    return sets_visits(call, 1)
