# Commands that hashes share with sets, and some with sorted sets. The flags of the operation are the type.

cdef struct MembersPage:  # of a SCAN form
    uint64_t cursor  # where it begins
    uint64_t next    # where the next page begins; 0: this is the last
    uint64_t wanted  # its COUNT
    Text pattern     # its MATCH
    int shows        # SHOWS_MEMBERS or SHOWS_BOTH
    uint64_t count   # members, whether they match or not
    uint64_t bytes   # of these members with their values


cdef inline Collection *db_map_of(DbCall *call) noexcept nogil:
    return db_collection(call, 0, TYPE_HASH if call.flags == TYPE_HASH else TYPE_SET)


cdef inline Collection *db_members_of(DbCall *call) noexcept nogil:
    return db_collection(call, 0, TYPE_ZSET) if call.flags == TYPE_ZSET else db_map_of(call)


cdef inline void members_show(
    const DbCall *call, Buf *out, const Collection *c, const Cursor *cur, int shows, int resp
) noexcept nogil:
    # Write the member, its value or score, or both.
    if shows & SHOWS_MEMBERS:
        reply_bulk(out, cur.member.at, cur.member.size)
    if shows & SHOWS_VALUES and c.type == TYPE_ZSET:
        reply_score(out, cur.score, resp, call.all.level)
    elif shows & SHOWS_VALUES:
        reply_bulk(out, cur.value.at, cur.value.size)


cdef uint64_t members_shown_bytes(DbCall *call, Collection *c, int shows) noexcept nogil:
    # Return the bytes that a reply with all members counts for.
    cdef uint64_t count = coll_count(c), size = coll_bytes(c, 0, count)
    cdef Cursor cur
    cdef bint more
    if db_unlikely(size > REPLY_BYTES_MAX) and shows == SHOWS_MEMBERS and count <= SCAN_KEYS_MAX and db_is_lone(call):
        size, more = 0, coll_at(c, 0, &cur)  # a few large values must not keep their names back
        while more:
            size += cur.member.size
            more = cursor_next(&cur)
    return size


cdef bint db_reply_members(DbCall *call, Collection *c, int shows) noexcept nogil:
    # Reply with all of a hash or set. Return False after an error: that is too much.
    cdef uint64_t count = coll_count(c)
    cdef Cursor cur
    cdef bint more
    if not db_affords_read(call, count, members_shown_bytes(call, c, shows)):
        return False
    if c.type == TYPE_SET:
        reply_set(call.out, count, call.resp)
    elif shows == SHOWS_BOTH:
        reply_pairs(call.out, <uint32_t>count, call.resp)
    else:
        reply_array(call.out, count)
    more = call.out != NULL and coll_at(c, 0, &cur)
    while more:
        members_show(call, call.out, c, &cur, shows, call.resp)
        more = cursor_next(&cur)
    return True


cdef void db_run_members_count(DbCall *call) noexcept nogil:
    cdef Collection *c = db_map_of(call)
    if c != NULL:
        reply_integer(call.out, <int64_t>(coll_count(c) - fields_hidden(c, call.all.shared.time_ms)))


cdef void db_run_members_exist(DbCall *call) noexcept nogil:
    cdef Collection *c = db_map_of(call)
    if c != NULL:
        reply_integer(call.out, fields_get(c, db_word(call, 0), call.all.shared.time_ms, NULL))


cdef void db_run_members_delete(DbCall *call) noexcept nogil:
    cdef Collection *c = db_map_of(call)
    cdef int64_t deleted = 0
    cdef uint32_t i
    if c == NULL:
        return
    db_remove_hidden(call, c, 0, call.words, 1)
    for i in range(call.words):
        deleted += fields_delete(c, db_word(call, i))
    db_commit(call, c, EVENT_HDEL if c.type == TYPE_HASH else EVENT_SREM)
    db_changed(call, deleted)
    reply_integer(call.out, deleted)


cdef void db_run_members_all(DbCall *call) noexcept nogil:
    cdef Collection *c = db_visible(call, db_map_of(call))
    cdef bint has_choice = call.flags == TYPE_HASH and 0 < call.arg <= SHOWS_BOTH
    if c != NULL:
        db_reply_members(call, c, <int>call.arg if has_choice else SHOWS_MEMBERS)


# HSCAN, SSCAN and ZSCAN. A cursor is the hash of the next member, so it is valid after any change, at any replica.
cdef Collection *members_open_page(DbCall *call, MembersPage *page) noexcept nogil:
    # Read the request, and find where its page ends. Return NULL after an error.
    cdef Options o = options_of_call(call, 1)
    cdef Text cursor = db_word(call, 0)
    cdef int64_t count = SCAN_COUNT
    cdef Collection *c
    if not cursor_parse(cursor.at, cursor.size, &page.cursor, call.all.level):
        reply_text(call.out, REPLY_ERR_MEMBERS_CURSOR)
        return NULL
    c = db_members_of(call)
    page.pattern = text_of(b"*", 1)
    page.shows = SHOWS_BOTH if call.flags in (TYPE_HASH, TYPE_ZSET) else SHOWS_MEMBERS
    while c != NULL and c.exists and options_left(&o):
        if options_take(&o, b"MATCH", 1):
            page.pattern = options_text(&o)
        elif call.all.level >= LEVEL_FIELDS and options_take(&o, b"NOVALUES", 0):
            options_require(&o, call.flags == TYPE_HASH, REPLY_ERR_NOVALUES)
            page.shows = SHOWS_MEMBERS
        elif call.all.level >= LEVEL_FIELDS and call.flags == TYPE_ZSET and options_take(&o, b"NOSCORES", 0):
            page.shows = SHOWS_MEMBERS
        elif options_take(&o, b"COUNT", 1):
            count = options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, count > 0, REPLY_ERR_SYNTAX)
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    if o.is_refused:
        return NULL
    if c != NULL:
        page.wanted = u64_min(<uint64_t>count, SCAN_KEYS_MAX)
        members_measure_page(c, page)
    return c


cdef void members_measure_page(Collection *c, MembersPage *page) noexcept nogil:
    # It ends only between members with different hashes. Those of a packed collection all have 0.
    cdef Cursor cur
    cdef bint more = coll_scan(c, page.cursor, &cur)
    cdef uint64_t last = 0
    page.count = page.bytes = page.next = 0
    while more:
        if cursor_position(&cur) != last and (page.count >= page.wanted or page.bytes >= SCAN_BYTES_MAX):
            page.next = cursor_position(&cur)
            return
        page.count += 1
        page.bytes += cur.member.size + cur.value.size
        last = cursor_position(&cur)
        more = cursor_next(&cur)


cdef void db_run_members_scan(DbCall *call) noexcept nogil:
    cdef MembersPage page
    cdef Collection *c = members_open_page(call, &page)
    cdef uint64_t matching = 0, i
    cdef char text[20]
    cdef Cursor cur
    cdef Glob glob
    cdef Buf shown
    if c == NULL or call.out == NULL:
        return
    # No client can ask for less than a page. So a read by itself gets past a large value, whatever the setting is now.
    if not db_affords(call, page.count, 0, 0 if db_is_lone(call) and page.bytes <= FRAME_BYTES_MAX else page.bytes):
        return
    if not glob_read(&glob, page.pattern.at, page.pattern.size):
        reply_text(call.out, REPLY_ERR_PATTERN)
        return
    glob.work = glob_work(page.pattern.size, page.bytes)
    memset(&shown, 0, sizeof(Buf))
    for i in range(page.count):
        if i:
            cursor_next(&cur)
        else:
            coll_scan(c, page.cursor, &cur)
        if fields_is_hidden(c, cur.member, call.all.shared.time_ms):
            continue
        if glob_matches(&glob, cur.member.at, cur.member.size):
            members_show(call, &shown, c, &cur, page.shows, 2)
            matching += 1
    if glob.work < 0:
        reply_text(call.out, REPLY_ERR_WORK)
    else:
        reply_array(call.out, 2)
        reply_bulk(call.out, text, integer_format(<int64_t>page.next, text))
        reply_array(call.out, 2 * matching if page.shows == SHOWS_BOTH else matching)
        buf_add(call.out, shown.data, buf_size(&shown))
    buf_free(&shown)
    glob_free(&glob)


cdef uint64_t db_visits_members_scan(DbCall *call) noexcept nogil:
    cdef MembersPage page
    cdef Collection *c = members_open_page(call, &page)
    return u64_max(page.count, u64_min(page.wanted, coll_count(c))) if c != NULL else 0


# HRANDFIELD, SRANDMEMBER and ZRANDMEMBER.
cdef const char *members_random_options(DbCall *call, int64_t *count) noexcept nogil:
    # Read the count, and check the option after it. Return an error, or NULL.
    if call.words > 1 and call.flags != TYPE_HASH and call.flags != TYPE_ZSET:
        return REPLY_ERR_SYNTAX
    if not db_word_integer(call, 0, count):
        return REPLY_ERR_INTEGER
    if count[0] == INTEGER_MIN:
        return REPLY_ERR_RANDOM_COUNT
    if call.words == 1:
        return NULL
    if call.words > 2 or not db_word_is(call, 1, b"WITHVALUES" if call.flags == TYPE_HASH else b"WITHSCORES"):
        return REPLY_ERR_SYNTAX
    return REPLY_ERR_RANDOM_PAIRS if max(count[0], -count[0]) > INTEGER_MAX // 2 else NULL


cdef uint64_t members_distinct_rank(DbCall *call, Hashes *moved, uint64_t size, uint64_t at) noexcept nogil:
    # Take a step of a Fisher-Yates shuffle. `moved` has only the displaced ranks, each plus 1.
    cdef uint64_t other = at + db_random(call) % (size - at)
    cdef uint64_t rank = hashes_get(moved, other), displaced = hashes_get(moved, at)
    hashes_put(moved, other, displaced if displaced else at + 1, call.store.seed)
    return rank - 1 if rank else other


cdef Pick *members_pick(DbCall *call, Collection *c, int64_t count, Cursor *cur) noexcept nogil:
    # Choose at least one member, and find them. A negative count allows repetitions.
    cdef uint64_t size = coll_count(c)
    cdef uint32_t wanted = <uint32_t>max(count, -count), i
    cdef Pick *picks = <Pick *>memory_zeroed(wanted * sizeof(Pick))
    cdef Hashes moved
    memset(&moved, 0, sizeof(Hashes))
    if count > 0:
        hashes_reserve(&moved, wanted)
    for i in range(wanted):
        picks[i].rank = members_distinct_rank(call, &moved, size, i) if count > 0 else db_random(call) % size
    hashes_free(&moved)
    coll_find_picks(c, picks, wanted, cur)
    return picks


cdef void members_reply_random(DbCall *call, Collection *c, int64_t count, int shows) noexcept nogil:
    # A negative count allows repetitions. Any other one is at most that of the members.
    cdef uint64_t size = coll_count(c), picks = <uint64_t>max(count, -count), bytes = 0, i
    cdef bint nests = shows == SHOWS_BOTH and call.resp == 3
    cdef size_t before = buf_size(call.out)
    cdef Cursor cur
    cdef Pick *chosen = members_pick(call, c, count, &cur) if count < 0 or 0 < picks < size else NULL
    reply_array(call.out, 2 * picks if shows == SHOWS_BOTH and not nests else picks)
    for i in range(picks):
        if chosen != NULL:
            coll_at_pick(&chosen[i], picks - 1 - i, &cur)
        elif i:
            cursor_next(&cur)
        else:
            coll_at(c, 0, &cur)
        bytes += cur.member.size + (cur.value.size if shows == SHOWS_BOTH else 0)
        if db_exceeds_reply(call, bytes):
            call.out.end = call.out.start + before
            db_refuse_reply(call, b"\r\n")
            break
        if nests:
            reply_array(call.out, 2)
        members_show(call, call.out, c, &cur, shows, call.resp)
    free(chosen)


cdef void db_run_random_members(DbCall *call) noexcept nogil:
    cdef int64_t count = 1
    cdef const char *error = members_random_options(call, &count) if call.words else NULL
    cdef int shows = SHOWS_BOTH if call.words > 1 else SHOWS_MEMBERS
    cdef Collection *c
    cdef uint64_t each = SCORE_VISITS if shows == SHOWS_BOTH and call.flags == TYPE_ZSET else 1
    cdef int64_t size
    cdef Cursor cur
    if error != NULL:
        reply_text(call.out, error)
        return
    c = db_visible(call, db_members_of(call)) if call.out != NULL else NULL
    if c == NULL:
        return
    size = <int64_t>coll_count(c)
    if not call.words and size:
        coll_at(c, db_random(call) % <uint64_t>size, &cur)
        reply_bulk(call.out, cur.member.at, cur.member.size)
    elif not call.words:
        reply_null(call.out, call.resp)
    elif count >= size or not size:
        if db_affords_read(call, each * <uint64_t>size, members_shown_bytes(call, c, shows)):
            members_reply_random(call, c, size, shows)
    elif max(count, -count) > RANDOM_MEMBERS_MAX:
        reply_text(call.out, REPLY_ERR_RANDOM_MANY)
    elif db_affords_read(call, each * <uint64_t>max(count, -count), 0):
        members_reply_random(call, c, count, shows)


cdef uint64_t db_visits_random_members(DbCall *call) noexcept nogil:
    # Any field with a deadline may be hidden when this runs, and db_visible visits each hidden one.
    cdef Collection *c = db_members_of(call) if call.flags == TYPE_HASH and call.store.next_field else NULL
    return u64_max(members_picks(call), fields_timed(c) if c != NULL else 0)


cdef uint64_t members_picks(DbCall *call) noexcept nogil:
    cdef int64_t count = 1
    cdef Collection *c
    if call.words and (not db_word_integer(call, 0, &count) or count < -RANDOM_MEMBERS_MAX):
        return 0
    if count <= 1:
        return <uint64_t>max(count, -count)
    c = db_members_of(call)
    return u64_min(<uint64_t>count, coll_count(c)) if c != NULL else 0   # more would count as repetitions
