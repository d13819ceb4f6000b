# The entries of streams: adding, trimming, deleting, and ranges. The files streams_* have the rest.
include "streams_records.pyx"
include "streams_arrays.pyx"
include "streams_fields.pyx"
include "streams_args.pyx"
include "streams_lag.pyx"
include "streams_groups.pyx"
include "streams_refs.pyx"
include "streams_idle.pyx"
include "streams_read.pyx"
include "streams_info.pyx"

cdef struct StreamTrim:  # the options of XADD and XTRIM
    int64_t length  # MAXLEN; -1: none
    int64_t limit   # LIMIT; -1: none
    StreamId low    # MINID
    bint has_low    # MINID is given
    bint is_rough   # ~
    bint creates    # no NOMKSTREAM
    uint32_t end    # the word after them
    int refs        # REFS_KEEP and so on
    uint64_t looks  # with REFS_DELETE and REFS_ACKED: at so many entries, at most

cdef struct StreamRange:  # the options of XRANGE
    StreamId low   # the first ID
    StreamId high  # the last
    int64_t count  # -1: none


cdef int resp_trimming(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Options o = options_of_request(q, 2)
    cdef uint8_t opcode = row.opcode
    cdef Text word
    while options_left(&o):   # only far enough to choose the operation, which checks them
        word = options_peek(&o)
        if word.size and word.at[0] <= c'9':   # the usual case: an ID
            break
        if options_take(&o, b"MAXLEN", 1) or options_take(&o, b"MINID", 1):
            word = options_peek(&o)
            options_skip(&o, 2 if text_is_option(word, b"~") or text_is_option(word, b"=") else 1)
        elif options_take(&o, b"LIMIT", 1):
            options_skip(&o, 1)
        elif stream_refs_of(word) != REFS_UNSAID:
            opcode = OP_XADD_REFS if row.opcode == OP_XADD else OP_XTRIM_REFS
            options_skip(&o, 1)
        elif row.opcode == OP_XADD and (options_take(&o, b"IDMP", 2) or options_take(&o, b"IDMPAUTO", 1)):
            return resp_error(q, REPLY_ERR_XADD_IDEMPOTENT)
        elif not options_take(&o, b"NOMKSTREAM", 0):
            break
    return resp_keyed(q, opcode, 0, encoding_limits.stream_entries, 1, 1, 0)


# Trimming.
cdef bint stream_threshold(DbCall *call, StreamTrim *trim) noexcept nogil:
    cdef bint is_length = db_word_is(call, trim.end, b"MAXLEN")
    if trim.length >= 0 or trim.has_low:
        return stream_refuse(call, REPLY_ERR_XTRIM_BOTH)
    trim.end += 1
    trim.is_rough = stream_has_option(call, trim.end, b"~")
    trim.end += trim.is_rough or stream_has_option(call, trim.end, b"=")
    if not is_length:
        trim.has_low = True
        return stream_strict_id(call, trim.end, &trim.low)
    if not stream_integer(call, trim.end, &trim.length, REPLY_ERR_INTEGER):
        return False
    return trim.length >= 0 or stream_refuse(call, REPLY_ERR_XTRIM_MAXLEN)


cdef inline bint stream_trim_options(DbCall *call, bint adds, StreamTrim *trim) noexcept nogil:
    cdef Text word
    trim.length, trim.limit, trim.has_low, trim.is_rough, trim.creates, trim.end = -1, -1, False, False, True, 0
    trim.refs = REFS_UNSAID
    while trim.end < call.words:
        word = db_word(call, trim.end)
        if adds and word.size and word.at[0] <= c'9':   # the usual case: an ID
            break
        if stream_has_option(call, trim.end, b"MAXLEN") or stream_has_option(call, trim.end, b"MINID"):
            if not stream_threshold(call, trim):
                return False
        elif stream_has_option(call, trim.end, b"LIMIT"):
            trim.end += 1
            if not stream_integer(call, trim.end, &trim.limit, REPLY_ERR_INTEGER):
                return False
            if trim.limit < 0:
                return stream_refuse(call, REPLY_ERR_XTRIM_LIMIT)
        elif adds and db_word_is(call, trim.end, b"NOMKSTREAM"):
            trim.creates = False
        elif not trim.refs and db_call_opcode(call) in (OP_XADD_REFS, OP_XTRIM_REFS) and stream_refs_of(word):
            trim.refs = stream_refs_of(word)
        elif adds:
            break
        else:
            return stream_refuse(call, REPLY_ERR_SYNTAX)
        trim.end += 1
    return True


cdef inline bint stream_check_trim(DbCall *call, bint adds, const StreamTrim *trim) noexcept nogil:
    if trim.length < 0 and not trim.has_low and (trim.limit > 0 or not adds):
        return stream_refuse(call, REPLY_ERR_XTRIM_LIMIT_ALONE if trim.limit > 0 else REPLY_ERR_XTRIM_NEITHER)
    return trim.limit < 0 or trim.is_rough or stream_refuse(call, REPLY_ERR_XTRIM_LIMIT_EXACT)


cdef uint64_t stream_within_limit(uint64_t surplus, int64_t limit, int64_t setting) noexcept nogil:
    cdef uint64_t node
    if limit < 0:
        node = u64_min(<uint64_t>setting, STREAM_TRIM_MAX) if setting > 0 else <uint64_t>STREAM_NODE_ENTRIES
        limit = <int64_t>u64_min(node * STREAM_TRIM_NODES, STREAM_TRIM_MAX)
    return u64_min(surplus, <uint64_t>limit) if limit else surplus


cdef uint64_t stream_whole_nodes(const Collection *c, uint64_t surplus, int64_t setting, int64_t added) noexcept nogil:
    # Return how many of the surplus entries `~` removes. Nodes are counted from the first entry ever added, so they
    # need no record, and the oldest one may be partly gone.
    cdef uint64_t length = coll_count(c), node, rest
    if surplus == length:
        return surplus
    node = u64_max(length * STREAM_NODE_BYTES // u64_max(coll_bytes(c, 0, length), 1), 1)
    if setting > 0:
        node = u64_min(node, <uint64_t>setting)
    rest = (<uint64_t>added - length + surplus) % node
    return surplus - u64_min(surplus, rest)


cdef inline uint64_t stream_surplus(
    const DbCall *call, const Collection *c, const StreamTrim *trim, bint coming
) noexcept nogil:
    # `coming`: at most, after one more entry.
    cdef uint64_t surplus = 0
    if trim.length >= 0:
        surplus = coll_count(c) + coming - u64_min(coll_count(c) + coming, <uint64_t>trim.length)
    elif trim.has_low:
        surplus = stream_entries(c, trim.low, stream_id_max()).first + coming
    return stream_within_limit(surplus, trim.limit, call.arg) if trim.is_rough else surplus


cdef uint64_t stream_plan_looks(const DbCall *call, const Collection *c, StreamTrim *trim, bint adds) noexcept nogil:
    # Set `looks`, and return the look-ups for them. A backlog goes in several requests, since a refusal would last.
    cdef uint64_t each = 1 + stream_count(stream_groups(c)), delivered
    trim.looks = stream_surplus(call, c, trim, adds)
    if trim.looks and trim.refs == REFS_ACKED and each <= CHANGED_MAX:   # it passes over pending entries
        delivered = stream_count(stream_entries(c, stream_id(0, 0), stream_delivered(c)))
        trim.looks = u64_min(trim.looks + stream_count(stream_all_pendings(c)), delivered + adds)
    trim.looks = u64_min(trim.looks, CHANGED_MAX // each)
    return u64_min(u64_max(trim.looks, 1) * each, CHANGED_MAX)


cdef inline bint stream_affords_trim(DbCall *call, const Collection *c, StreamTrim *trim, bint adds) noexcept nogil:
    return trim.refs <= REFS_KEEP or db_affords(call, 0, stream_plan_looks(call, c, trim, adds), 0)


cdef uint64_t db_visits_trim_refs(DbCall *call) noexcept nogil:
    cdef bint adds = db_call_opcode(call) == OP_XADD_REFS
    cdef Collection *c = NULL
    cdef StreamTrim trim
    if stream_trim_options(call, adds, &trim) and trim.refs > REFS_KEEP:
        c = db_collection(call, 0, TYPE_STREAM)
    return 0 if c == NULL else stream_plan_looks(call, c, &trim, adds)


cdef uint64_t stream_trim_each(Collection *c, const StreamTrim *trim, uint64_t surplus) noexcept nogil:
    cdef char key[STREAM_KEY_BYTES]
    cdef uint64_t kept = 0, removed = 0
    cdef StreamId id
    while kept + removed < trim.looks and removed < surplus and kept < coll_count(c):
        id = stream_id_at(c, TREE_MAIN, kept)
        if trim.has_low and not stream_is_below(id, trim.low):
            break
        if stream_release(c, id, trim.refs):
            removed += ordered_delete(c, TREE_MAIN, stream_id_key(key, 0, id))
        else:
            kept += 1
    return removed


cdef inline uint64_t stream_trim(
    DbCall *call, Collection *c, const StreamTrim *trim, const StreamHead *head
) noexcept nogil:
    # Return how many entries it has removed.
    cdef uint64_t removed = stream_surplus(call, c, trim, False)
    if not removed:
        return 0
    if trim.refs > REFS_KEEP:
        removed = stream_trim_each(c, trim, removed)
    else:
        if trim.is_rough:
            removed = stream_whole_nodes(c, removed, call.arg, head.added)
        if removed:
            coll_remove(c, 0, removed)
    if removed:
        stream_put_head(c, head)
    return removed


cdef void db_run_xtrim(DbCall *call) noexcept nogil:
    cdef StreamTrim trim
    cdef Collection *c
    cdef StreamHead head
    cdef int64_t trimmed
    if not stream_trim_options(call, False, &trim) or not stream_check_trim(call, False, &trim):
        return
    c = db_collection(call, 0, TYPE_STREAM)
    if c != NULL and stream_affords_trim(call, c, &trim, False):
        head = stream_head(c)
        trimmed = <int64_t>stream_trim(call, c, &trim, &head)
        db_commit(call, c, EVENT_XTRIM)
        db_changed(call, trimmed)
        reply_integer(call.out, trimmed)


# Adding.
cdef inline bint stream_wanted_id(DbCall *call, uint32_t i, StreamId *low, StreamId *high) noexcept nogil:
    # Find the lowest and the highest ID that XADD may give its entry.
    cdef Text word
    cdef size_t end
    if i == call.words or db_word_is(call, i, b"*"):
        low[0], high[0] = stream_id(<uint64_t>db_wall_ms(call), 0), stream_id_max()
        return True
    word = db_word(call, i)
    if 2 < word.size <= STREAM_ID_BYTES_MAX and word.at[word.size - 1] == c'*':
        end = stream_parse_number(word, 0, &low.ms)
        low.seq = 0
        high[0] = stream_id(low.ms, <uint64_t>-1)
        return (end == word.size - 2 and word.at[end] == c'-') or stream_refuse(call, REPLY_ERR_STREAM_ID)
    if not stream_strict_id(call, i, low):
        return False
    high[0] = low[0]
    return True


cdef void db_run_xadd(DbCall *call) noexcept nogil:
    cdef StreamTrim trim
    cdef StreamId low, high
    cdef StreamHead head
    cdef Collection *c
    cdef uint64_t trimmed
    if not stream_trim_options(call, True, &trim) or not stream_wanted_id(call, trim.end, &low, &high):
        return
    if not stream_check_trim(call, True, &trim):
        return
    if call.words - trim.end < 3 or (call.words - trim.end) % 2 == 0:
        reply_text(call.out, REPLY_ERR_XADD_ARITY)
        return
    if stream_is_zero(high):
        reply_text(call.out, REPLY_ERR_XADD_ZERO)
        return
    c = db_collection(call, 0, TYPE_STREAM)
    if c == NULL:
        return
    if not c.exists and not trim.creates:
        reply_null(call.out, call.resp)
        return
    head = stream_head(c)
    if not stream_is_below(head.last, high):
        reply_text(call.out, REPLY_ERR_XADD_EXHAUSTED if stream_is_max(head.last) else REPLY_ERR_XADD_SMALL)
        return
    if not stream_affords_trim(call, c, &trim, True):
        return
    head.last = low if stream_is_below(head.last, low) else stream_next_id(head.last)
    head.added = stream_one_more(head.added)
    stream_append(call, c, head.last, trim.end + 1, call.words)
    if not c.exists:
        stream_put_head(c, &head)
    trimmed = stream_trim(call, c, &trim, &head)
    db_commit(call, c, EVENT_XADD)
    if trimmed:
        db_report(call, 0, EVENT_XTRIM)
    db_changed(call, 1)
    stream_reply_id(call.out, head.last)


# Other changes.
cdef void db_run_xdel(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    cdef char key[STREAM_KEY_BYTES]
    cdef StreamHead head
    cdef StreamId id
    cdef int64_t deleted = 0
    cdef uint32_t i
    if c == NULL or (c.exists and not (stream_are_ids(call, 0) and db_affords(call, 0, call.words, 0))):
        return
    head = stream_head(c)
    for i in range(call.words if c.exists else 0):
        stream_strict_id(call, i, &id)
        if ordered_delete(c, TREE_MAIN, stream_id_key(key, 0, id)):
            deleted += 1
            if stream_is_below(head.max_deleted, id):
                head.max_deleted = id
    if deleted:
        stream_put_head(c, &head)
        db_commit(call, c, EVENT_XDEL)
        db_changed(call, deleted)
    reply_integer(call.out, deleted)


cdef bint stream_setid_options(DbCall *call, StreamHead *wanted) noexcept nogil:
    cdef Options o = options_of_call(call, 1)
    wanted.added, wanted.max_deleted = -1, stream_id(0, 0)
    options_follow(&o, stream_strict_id(call, 0, &wanted.last))
    while options_left(&o):
        if options_take(&o, b"ENTRIESADDED", 1):
            wanted.added = options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, wanted.added >= 0, REPLY_ERR_XSETID_ADDED)
        elif options_take(&o, b"MAXDELETEDID", 1):
            options_follow(&o, stream_strict_id(call, options_skip(&o, 1), &wanted.max_deleted))
            options_require(&o, not stream_is_below(wanted.last, wanted.max_deleted), REPLY_ERR_XSETID_GIVEN)
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    return not o.is_refused


cdef void db_run_xsetid(DbCall *call) noexcept nogil:
    cdef StreamHead wanted, head
    cdef Collection *c = stream_existing(call) if stream_setid_options(call, &wanted) else NULL
    if c == NULL:
        return
    head = stream_head(c)
    if stream_is_below(wanted.last, head.max_deleted):
        reply_text(call.out, REPLY_ERR_XSETID_DELETED)
    elif coll_count(c) and stream_is_below(wanted.last, stream_id_at(c, TREE_MAIN, coll_count(c) - 1)):
        reply_text(call.out, REPLY_ERR_XSETID_SMALL)
    elif 0 <= wanted.added < <int64_t>coll_count(c):
        reply_text(call.out, REPLY_ERR_XSETID_LENGTH)
    else:
        head.last = wanted.last
        if wanted.added >= 0:
            head.added = wanted.added
        if not stream_is_zero(wanted.max_deleted):
            head.max_deleted = wanted.max_deleted
        stream_put_head(c, &head)
        stream_done(call, c, EVENT_XSETID)


# Reads.
cdef void db_run_xlen(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    if c != NULL:
        reply_integer(call.out, <int64_t>coll_count(c))


cdef bint stream_range_options(DbCall *call, StreamRange *wanted) noexcept nogil:
    cdef uint32_t low = call.flags & XRANGE_REVERSE != 0
    cdef Options o = options_of_call(call, 2)
    wanted.count = -1
    if not stream_edge_id(call, low, False, &wanted.low) or not stream_edge_id(call, 1 - low, True, &wanted.high):
        return False
    while options_take(&o, b"COUNT", 1):
        wanted.count = options_integer(&o, REPLY_ERR_INTEGER)
        wanted.count = max(wanted.count, 0)
    return options_require(&o, not options_left(&o), REPLY_ERR_SYNTAX)


cdef uint64_t db_visits_xrange(DbCall *call) noexcept nogil:
    cdef StreamRange wanted
    cdef Collection *c
    if not stream_range_options(call, &wanted):
        return 0
    if 0 <= wanted.count <= STREAM_FEW:
        return <uint64_t>wanted.count
    c = db_collection(call, 0, TYPE_STREAM)
    return 0 if c == NULL else stream_count(stream_limited(stream_entries(c, wanted.low, wanted.high), wanted.count))


cdef void db_run_xrange(DbCall *call) noexcept nogil:
    cdef StreamRange wanted
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM) if stream_range_options(call, &wanted) else NULL
    cdef bint is_reverse = call.flags & XRANGE_REVERSE != 0
    cdef StreamSpan span
    cdef uint64_t count
    if c == NULL:
        return
    if c.exists and wanted.count == 0:
        reply_null_array(call.out, call.resp)
        return
    span = stream_entries(c, wanted.low, wanted.high)
    count = stream_count(stream_limited(span, wanted.count))
    span = stream_span(span.end - count, span.end) if is_reverse else stream_span(span.first, span.first + count)
    if db_affords(call, count, 0, stream_afforded_bytes(c, span)):
        stream_reply_entries(call.out, c, span, is_reverse)
