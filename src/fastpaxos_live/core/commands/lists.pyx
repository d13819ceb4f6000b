# Lists. The blocking forms only try once: the replica does the waiting.

cdef struct ListSearch:  # which equal elements a command looks for
    bint backward    # from the right end
    int64_t skipped  # matches before the first one that counts
    int64_t wanted   # matches, at most
    int64_t visited  # elements, at most


# Encoding.
cdef int resp_list_pop(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return resp_bad_arity(q) if q.argc > 3 else resp_words(q, row)


cdef int resp_lmpop(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef uint32_t first = 3 if row.flags & LIST_TIMED else 2
    cdef int64_t keys, ms
    if not resp_integer(q, first - 1, &keys) or keys < 1:
        return resp_error(q, REPLY_ERR_NUMKEYS)
    if keys >= <int64_t>q.argc - first:
        return resp_error(q, REPLY_ERR_SYNTAX)
    if not row.flags & LIST_TIMED:
        return resp_keyed(q, row.opcode, row.flags, 0, first, <uint32_t>keys, 0)
    if not resp_timeout(q, 1, 1000, &ms):
        return RESP_REPLY
    return resp_keyed(q, row.opcode, row.flags | FLAG_BLOCKS, ms, first, <uint32_t>keys, 0)


# Arguments. These return False after an error.
cdef inline bint db_list_refuse(DbCall *call, const char *error) noexcept nogil:
    reply_text(call.out, error)
    return False


cdef inline bint db_list_number(
    DbCall *call, uint32_t i, int64_t least, const char *error, int64_t *number
) noexcept nogil:
    return db_word_integer(call, i, number) and number[0] >= least or db_list_refuse(call, error)


cdef inline bint db_list_integer(DbCall *call, uint32_t i, int64_t *number) noexcept nogil:
    return db_word_integer(call, i, number) or db_list_refuse(call, REPLY_ERR_INTEGER)


cdef bint db_list_end(DbCall *call, uint32_t i, bint *right) noexcept nogil:
    right[0] = db_word_is(call, i, b"RIGHT")
    return right[0] or db_word_is(call, i, b"LEFT") or db_list_refuse(call, REPLY_ERR_SYNTAX)


cdef Collection *db_list_range(DbCall *call, uint64_t *first, uint64_t *end) noexcept nogil:
    # Open the list, and read the range that the two words name. Return NULL after an error.
    cdef int64_t start, stop, length
    cdef Collection *c
    if not db_list_integer(call, 0, &start) or not db_list_integer(call, 1, &stop):
        return NULL
    c = db_collection(call, 0, TYPE_LIST)
    if c == NULL:
        return NULL
    length = <int64_t>coll_count(c)
    start = max(start + length, 0) if start < 0 else start
    stop = stop + length if stop < 0 else min(stop, length - 1)
    first[0] = end[0] = 0
    if start <= stop:
        first[0], end[0] = <uint64_t>start, <uint64_t>stop + 1
    return c


cdef inline uint64_t db_list_rank(Collection *c, int64_t index) noexcept nogil:
    # The result is at least the length if no element has that index.
    return <uint64_t>index + (coll_count(c) if index < 0 else 0)


cdef inline int64_t db_list_number_at(DbCall *call, uint32_t i, int64_t otherwise) noexcept nogil:
    # For bounds: they need not know whether the request is right.
    cdef int64_t number
    return number if i < call.words and db_word_integer(call, i, &number) else otherwise


cdef void db_list_reply(DbCall *call, Collection *c, uint64_t first, uint64_t end, bint backward) noexcept nogil:
    # Reply with the elements of a range, without the head of an array.
    cdef Cursor cur
    cdef uint64_t left = end - first
    if call.out == NULL or not left:
        return
    coll_at(c, end - 1 if backward else first, &cur)
    while True:
        reply_bulk(call.out, cur.member.at, cur.member.size)
        left -= 1
        if not left or not (cursor_previous(&cur) if backward else cursor_next(&cur)):
            return


# The ends.
cdef void db_run_list_push(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_LIST)
    cdef bint right = call.flags & LIST_RIGHT
    cdef uint32_t i
    if c == NULL:
        return
    if call.flags & LIST_EXISTING and not coll_count(c):
        reply_integer(call.out, 0)
        return
    for i in range(call.words):
        list_insert(c, coll_count(c) if right else 0, db_word(call, i))
    db_changed(call, call.words)
    reply_integer(call.out, <int64_t>coll_count(c))
    db_commit(call, c, EVENT_RPUSH if right else EVENT_LPUSH)


cdef void db_list_pop(DbCall *call, Collection *c, bint right, int64_t most, const Text *key) noexcept nogil:
    # Remove elements, and reply with them after the key, if there is one. `most` is -1 for one that is in no array.
    cdef uint64_t count = 1 if most < 0 else u64_min(<uint64_t>most, coll_count(c))
    cdef uint64_t first = coll_count(c) - count if right else 0
    if not db_affords(call, count, 0, coll_bytes(c, first, first + count)):
        return
    if key != NULL:
        reply_number(call.out, c'*', 2)
        reply_bulk(call.out, key.at, key.size)
    if most >= 0:
        reply_number(call.out, c'*', <int64_t>count)
    db_list_reply(call, c, first, first + count, right)
    coll_remove(c, first, first + count)
    db_changed(call, <int64_t>count)
    db_commit(call, c, EVENT_RPOP if right else EVENT_LPOP)


cdef void db_run_list_pop(DbCall *call) noexcept nogil:
    cdef int64_t count = -1
    cdef Collection *c
    if call.words and not db_list_number(call, 0, 0, REPLY_ERR_POSITIVE, &count):
        return
    c = db_collection(call, 0, TYPE_LIST)
    if c == NULL:
        return
    if coll_count(c):
        db_list_pop(call, c, call.flags & LIST_RIGHT, count, NULL)
    elif call.words:
        reply_null_array(call.out, call.resp)
    else:
        reply_null(call.out, call.resp)


cdef uint64_t db_visits_list_pop(DbCall *call) noexcept nogil:
    return <uint64_t>max(db_list_number_at(call, 0, 1), 0)


cdef inline bint db_list_is_source(DbCall *call, uint32_t i) noexcept nogil:
    # Whether a pop must open this key. A client that has waited goes on waiting while the key has another type.
    cdef int kind = db_type_at(call, i)
    return kind == TYPE_LIST or kind != TYPE_NONE and not db_is_woken(call)


cdef void db_list_pop_first(DbCall *call, bint right, int64_t most) noexcept nogil:
    cdef Collection *c
    cdef Text key
    cdef uint32_t i
    for i in range(call.count):
        if db_list_is_source(call, i):
            c, key = db_collection(call, i, TYPE_LIST), db_key_at(call, i)
            if c != NULL:
                db_list_pop(call, c, right, most, &key)
            return
    if not db_waits(call):
        reply_null_array(call.out, call.resp)


cdef void db_run_list_bpop(DbCall *call) noexcept nogil:
    db_list_pop_first(call, call.flags & LIST_RIGHT, -1)


cdef void db_run_lmpop(DbCall *call) noexcept nogil:
    cdef Options o = options_of_call(call, 2 if call.flags & LIST_TIMED else 1)
    cdef int64_t count = 1
    cdef bint right
    options_follow(&o, db_list_end(call, options_skip(&o, 1), &right))
    if options_take(&o, b"COUNT", 1):
        count = options_within(&o, 1, INTEGER_MAX, REPLY_ERR_COUNT)
    if options_require(&o, not options_left(&o), REPLY_ERR_SYNTAX):
        db_list_pop_first(call, right, count)


cdef uint64_t db_visits_lmpop(DbCall *call) noexcept nogil:
    return <uint64_t>max(db_list_number_at(call, call.words - 1, 1), 0)


cdef void db_list_rotate(Collection *c, uint64_t rank, Text element, bint to_right) noexcept nogil:
    # The element's bytes are in the list, so they don't outlast its removal.
    cdef char *copy = <char *>memory_resize(NULL, element.size + 1)
    bytes_copy(copy, element.at, element.size)
    coll_remove(c, rank, rank + 1)
    list_insert(c, coll_count(c) if to_right else 0, text_of(copy, element.size))
    free(copy)


cdef void db_run_lmove(DbCall *call) noexcept nogil:
    cdef bint from_right = True, to_right = False
    cdef Collection *source
    cdef Collection *target
    cdef uint64_t rank
    cdef Cursor cur
    if not call.flags & LIST_RIGHT and not (db_list_end(call, 0, &from_right) and db_list_end(call, 1, &to_right)):
        return
    if not db_list_is_source(call, 0):
        if not db_waits(call):
            reply_null(call.out, call.resp)
        return
    source = db_collection(call, 0, TYPE_LIST)
    target = db_collection(call, 1, TYPE_LIST) if source != NULL else NULL
    if target == NULL:
        return
    rank = coll_count(source) - 1 if from_right else 0
    coll_at(source, rank, &cur)
    reply_bulk(call.out, cur.member.at, cur.member.size)
    if source == target:
        db_list_rotate(source, rank, cur.member, to_right)
    else:
        list_insert(target, coll_count(target) if to_right else 0, cur.member)
        coll_remove(source, rank, rank + 1)
    db_changed(call, 1)
    db_commit(call, target, EVENT_RPUSH if to_right else EVENT_LPUSH)
    if source == target:
        db_report(call, 0, EVENT_RPOP if from_right else EVENT_LPOP)
    else:
        db_commit(call, source, EVENT_RPOP if from_right else EVENT_LPOP)


# By index.
cdef void db_run_llen(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_LIST)
    if c != NULL:
        reply_integer(call.out, <int64_t>coll_count(c))


cdef void db_run_lindex(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_LIST)
    cdef int64_t index = 0
    cdef uint64_t rank
    if c == NULL or coll_count(c) and not db_list_integer(call, 0, &index):
        return
    rank = db_list_rank(c, index)
    if rank < coll_count(c):
        db_list_reply(call, c, rank, rank + 1, False)
    else:
        reply_null(call.out, call.resp)


cdef void db_run_lset(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_LIST)
    cdef int64_t index = 0
    cdef uint64_t rank
    if c == NULL or coll_count(c) and not db_list_integer(call, 0, &index):
        return
    rank = db_list_rank(c, index)
    if rank >= coll_count(c):
        reply_text(call.out, REPLY_ERR_LIST_INDEX if coll_count(c) else REPLY_ERR_NO_KEY)
        return
    list_replace(c, rank, db_word(call, 1))
    db_changed(call, 1)
    db_commit(call, c, EVENT_LSET)
    reply_text(call.out, REPLY_OK)


cdef void db_run_lrange(DbCall *call) noexcept nogil:
    cdef uint64_t first, end
    cdef Collection *c = db_list_range(call, &first, &end)
    if c != NULL and db_affords_read(call, end - first, coll_bytes(c, first, end)):
        reply_number(call.out, c'*', <int64_t>(end - first))
        db_list_reply(call, c, first, end, False)


cdef uint64_t db_visits_lrange(DbCall *call) noexcept nogil:
    # This holds for any length, so also after the writes that come first.
    cdef int64_t start = db_list_number_at(call, 0, INTEGER_MAX), stop = db_list_number_at(call, 1, 0)
    if (start < 0) == (stop < 0):
        return u64_min(<uint64_t>(stop - start) + 1, INTEGER_MAX) if start <= stop else 0
    return u64_min(u64_min(0 - <uint64_t>start, <uint64_t>stop + 1), INTEGER_MAX) if start < 0 else INTEGER_MAX


cdef void db_run_ltrim(DbCall *call) noexcept nogil:
    cdef uint64_t first, end
    cdef Collection *c = db_list_range(call, &first, &end)
    if c == NULL:
        return
    db_changed(call, <int64_t>(coll_count(c) - (end - first)))
    coll_remove(c, end, coll_count(c))
    coll_remove(c, 0, first)
    db_commit(call, c, EVENT_LTRIM)
    reply_text(call.out, REPLY_OK)


# By value.
cdef inline ListSearch db_list_search(bint backward, int64_t wanted) noexcept nogil:
    cdef ListSearch search
    search.backward, search.skipped, search.wanted, search.visited = backward, 0, wanted, INTEGER_MAX
    return search


cdef int64_t db_list_find(DbCall *call, Collection *c, Text element, ListSearch search, Buf *ranks) noexcept nogil:
    # Begin `ranks`, and add each one in the order in which it is found. Return their number, or -1 after an error.
    cdef uint64_t length = coll_count(c), visited = 0, compared = 0, rank
    cdef int64_t matches = 0
    cdef Cursor cur
    cdef bint goes_on = length > 0
    memset(ranks, 0, sizeof(Buf))
    if goes_on:
        coll_at(c, length - 1 if search.backward else 0, &cur)
    while goes_on:
        visited += 1
        compared += element.size if cur.member.size == element.size else 0
        if db_call_opcode(call) == OP_LPOS:
            call.all.searched = HANDLED_VISIT * visited + compared // LIST_COMPARED_SHARE
        if not db_affords(call, visited, 0, compared // LIST_COMPARED_SHARE):
            return -1
        if text_equals(cur.member, element):
            matches += 1
            rank = length - visited if search.backward else visited - 1
            if matches > search.skipped:
                buf_add(ranks, &rank, sizeof(rank))
        if matches - search.skipped == search.wanted or visited == <uint64_t>search.visited:
            break
        goes_on = cursor_previous(&cur) if search.backward else cursor_next(&cur)
    return max(matches - search.skipped, 0)


cdef inline uint64_t db_list_found(const Buf *ranks, int64_t i) noexcept nogil:
    return (<const uint64_t *>ranks.data)[i]


cdef void db_run_linsert(DbCall *call) noexcept nogil:
    cdef bint after = db_word_is(call, 0, b"AFTER")
    cdef Collection *c
    cdef int64_t found
    cdef Buf ranks
    if not after and not db_word_is(call, 0, b"BEFORE"):
        reply_text(call.out, REPLY_ERR_SYNTAX)
        return
    c = db_collection(call, 0, TYPE_LIST)
    if c == NULL:
        return
    found = db_list_find(call, c, db_word(call, 1), db_list_search(False, 1), &ranks)
    if found > 0:
        list_insert(c, db_list_found(&ranks, 0) + after, db_word(call, 2))
        db_changed(call, 1)
        reply_integer(call.out, <int64_t>coll_count(c))
        db_commit(call, c, EVENT_LINSERT)
    elif found == 0:
        reply_integer(call.out, -1 if coll_count(c) else 0)
    buf_free(&ranks)


cdef void db_run_lrem(DbCall *call) noexcept nogil:
    cdef int64_t count, wanted, found, i
    cdef Collection *c
    cdef uint64_t rank
    cdef Buf ranks
    if not db_list_integer(call, 0, &count):
        return
    c = db_collection(call, 0, TYPE_LIST)
    if c == NULL:
        return
    wanted = max(count, -count) if count and -CHANGED_MAX <= count <= CHANGED_MAX else CHANGED_MAX + 1
    found = db_list_find(call, c, db_word(call, 1), db_list_search(count < 0, wanted), &ranks)
    if found >= 0 and db_affords(call, 0, <uint64_t>found, 0):
        for i in range(found):   # from the right, so that the other ranks stay
            rank = db_list_found(&ranks, i if count < 0 else found - 1 - i)
            coll_remove(c, rank, rank + 1)
        db_changed(call, found)
        reply_integer(call.out, found)
        db_commit(call, c, EVENT_LREM)
    buf_free(&ranks)


cdef bint db_lpos_options(DbCall *call, ListSearch *search, bint *is_counted) noexcept nogil:
    # Return False after an error.
    cdef Options o = options_of_call(call, 1)
    cdef int64_t number
    search[0], is_counted[0] = db_list_search(False, 1), False
    while options_left(&o):
        if options_take(&o, b"RANK", 1):
            number = options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, number != 0, REPLY_ERR_LPOS_RANK)
            if options_require(&o, number >= -INTEGER_MAX, REPLY_ERR_LPOS_RANGE):
                search.backward, search.skipped = number < 0, max(number, -number) - 1
        elif options_take(&o, b"COUNT", 1):
            number = options_within(&o, 0, INTEGER_MAX, REPLY_ERR_LPOS_COUNT)
            search.wanted, is_counted[0] = number if number else INTEGER_MAX, True
        elif options_take(&o, b"MAXLEN", 1):
            number = options_within(&o, 0, INTEGER_MAX, REPLY_ERR_LPOS_MAXLEN)
            search.visited = number if number else INTEGER_MAX
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    return not o.is_refused


cdef void db_run_lpos(DbCall *call) noexcept nogil:
    cdef ListSearch search
    cdef bint is_counted
    cdef int64_t found, i
    cdef Collection *c
    cdef Buf ranks
    call.all.searched = 0
    if not db_lpos_options(call, &search, &is_counted):
        return
    c = db_collection(call, 0, TYPE_LIST)
    if c == NULL:
        return
    found = db_list_find(call, c, db_word(call, 0), search, &ranks)
    if found >= 0 and is_counted:
        reply_number(call.out, c'*', found)
    elif found == 0:
        reply_null(call.out, call.resp)
    for i in range(found):
        reply_integer(call.out, <int64_t>db_list_found(&ranks, i))
    buf_free(&ranks)


cdef uint64_t db_visits_lpos(DbCall *call) noexcept nogil:
    cdef ListSearch search
    cdef bint is_counted
    return <uint64_t>search.visited if db_lpos_options(call, &search, &is_counted) else 0
