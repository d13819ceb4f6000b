# XREAD and XREADGROUP. The last words are the IDs, one for each key.

cdef struct StreamReading:  # the options
    int64_t count    # for each stream; not positive: no limit
    Text group       # its name
    Text consumer    # its name
    bint is_group    # XREADGROUP
    bint tracks      # no NOACK
    int64_t idle_ms  # of CLAIM; -1: none

cdef struct StreamPart:  # what a read takes from one stream
    Collection *c      # NULL: a woken XREAD has found no stream
    StreamGroup group  # of an XREADGROUP
    StreamId after     # the ID of the request, with `$` resolved; the highest for `>`
    StreamSpan span    # of entries, or of the consumer's pending ones
    bint is_history    # the span is of pending entries
    bint is_cut        # this or an earlier part has left some for the next request
    Buf claims         # of StreamIdle: these come before the span
    uint64_t looks     # pending entries that are searched for the claims of this and the earlier parts


cdef int resp_xread(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef bint is_group = row.opcode == OP_XREADGROUP, has_group = False
    cdef Options o = options_of_request(q, 1)
    cdef uint8_t opcode = row.opcode, flags = 0
    cdef int64_t timeout = 0
    while not o.is_refused and not options_take(&o, b"STREAMS", 1):
        if options_take(&o, b"BLOCK", 1):
            flags = FLAG_BLOCKS
            options_follow(&o, resp_timeout(q, options_skip(&o, 1), 1, &timeout))
        elif options_take(&o, b"COUNT", 1):
            options_integer(&o, REPLY_ERR_INTEGER)
        elif options_take(&o, b"NOACK", 0):
            options_require(&o, is_group, REPLY_ERR_XREAD_NOACK)
        elif options_take(&o, b"CLAIM", 1):
            options_require(&o, is_group, REPLY_ERR_XREAD_CLAIM)
            options_require(&o, options_integer(&o, REPLY_ERR_XREADGROUP_IDLE) >= 0, REPLY_ERR_XREADGROUP_NEGATIVE)
            opcode = OP_XREADGROUP_CLAIM
        elif options_take(&o, b"GROUP", 2):
            has_group = options_require(&o, is_group, REPLY_ERR_XREAD_GROUP)
            options_skip(&o, 2)
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    if options_left(&o) % 2:
        options_refuse(&o, REPLY_ERR_XREADGROUP_UNBALANCED if is_group else REPLY_ERR_XREAD_UNBALANCED)
    if not options_require(&o, has_group or not is_group, REPLY_ERR_XREADGROUP_OPTION):
        return RESP_REPLY
    return resp_keyed(q, opcode, flags, timeout, o.at, options_left(&o) // 2, 0)


cdef StreamReading stream_reading(const DbCall *call) noexcept nogil:
    # The encoder has checked the options.
    cdef StreamReading how
    cdef Options o = options_of_call(call, 0)
    how.count, how.is_group, how.tracks, how.idle_ms = 0, db_call_opcode(call) != OP_XREAD, True, -1
    how.group = how.consumer = text_of(b"", 0)
    while options_left(&o) > 1 + call.count:   # STREAMS and the IDs
        if options_take(&o, b"NOACK", 0):
            how.tracks = False
        elif options_take(&o, b"COUNT", 1):
            if not db_word_integer(call, options_skip(&o, 1), &how.count):
                how.count = 0
        elif options_take(&o, b"GROUP", 2):
            how.group = options_text(&o)
            how.consumer = options_text(&o)
        elif db_call_opcode(call) == OP_XREADGROUP_CLAIM and options_take(&o, b"CLAIM", 1):
            if not db_word_integer(call, options_skip(&o, 1), &how.idle_ms) or how.idle_ms < 0:
                how.idle_ms = 0
        else:
            options_skip(&o, 2)   # BLOCK
    return how


cdef StreamReading stream_reading_of(const char *op) noexcept nogil:
    cdef DbCall call
    call.items, call.count = op + OP_BYTES, db_op_count(op)
    db_begin_words(&call)
    return stream_reading(&call)


cdef int64_t stream_unread(const Collection *c, Text name) noexcept nogil:
    # Return how many entries a group has yet to deliver, or -1 if there is no such group.
    cdef StreamGroup group
    return <int64_t>stream_count(stream_entries_after(c, group.last)) if stream_group(c, name, &group) else -1


# What there is to read.
cdef inline bint stream_wants_newest(const DbCall *call, uint32_t i) noexcept nogil:
    return db_word_is(call, call.words - call.count + i, b"+") and call.all.level >= LEVEL_REDIS_7_4


cdef inline bint stream_has_lost(DbCall *call, const StreamReading *how) noexcept nogil:
    # Whether a missing stream or group is one that a waiter has lost. In Redis 7.4, XREADGROUP fails as a new one does.
    return db_is_woken(call) and (not how.is_group or call.all.level < LEVEL_REDIS_7_4)


cdef bint stream_open_part(DbCall *call, uint32_t i, const StreamReading *how, StreamPart *part) noexcept nogil:
    # Find the stream, and the group.
    part.c = NULL
    if stream_has_lost(call, how) and db_type_at(call, i) != TYPE_STREAM:
        return not how.is_group or stream_refuse(call, REPLY_ERR_XREADGROUP_KEY_GONE)
    part.c = db_collection(call, i, TYPE_STREAM)
    if part.c == NULL:
        return False
    return not how.is_group or stream_group(part.c, how.group, &part.group) or stream_refuse_naming(
        call, REPLY_ERR_XREADGROUP_GONE if stream_has_lost(call, how) else REPLY_ERR_XREADGROUP_MISSING,
        db_key_at(call, i), how.group)


cdef bint stream_part(DbCall *call, uint32_t i, const StreamReading *how, StreamPart *part) noexcept nogil:
    cdef uint32_t word = call.words - call.count + i
    cdef StreamConsumer consumer
    if not stream_open_part(call, i, how, part):
        return False
    if db_word_is(call, word, b"$"):
        if how.is_group:
            return stream_refuse(call, REPLY_ERR_XREADGROUP_LAST)
        part.after = stream_head(part.c).last if part.c != NULL else stream_id(0, 0)
    elif db_word_is(call, word, b">"):
        if not how.is_group:
            return stream_refuse(call, REPLY_ERR_XREAD_NEW)
        part.after = stream_id_max()
    elif stream_wants_newest(call, i):
        if how.is_group:
            return stream_refuse(call, REPLY_ERR_XREADGROUP_NEWEST)
        part.after = stream_id_at(part.c, TREE_MAIN, coll_count(part.c) - 2) if part.c != NULL else stream_id(0, 0)
    elif not stream_strict_id(call, word, &part.after):
        return False
    part.span, part.is_history = stream_span(0, 0), how.is_group and not stream_is_max(part.after)
    if part.c != NULL and not part.is_history:
        part.span = stream_entries_after(part.c, part.group.last if how.is_group else part.after)
    elif part.is_history and stream_visible_consumer(call, part.c, part.group.number, how.consumer, &consumer):
        part.span = stream_pendings_within(
            part.c, part.group.number, consumer.number, stream_next_id(part.after), stream_id_max())
    part.span = stream_limited(part.span, how.count)
    return True


cdef void stream_weigh_part(
    const DbCall *call, const StreamReading *how, StreamPart *part, uint64_t *taken, uint64_t *size
) noexcept nogil:
    # Add its entries and their bytes. They are not looked at if they are too many anyway.
    cdef bint must_fit = how.is_group and how.count <= 0 and call.all.level >= LEVEL_BACKLOGS
    cdef uint64_t most = CHANGED_MAX // 2 if how.is_group else VISITED_MAX, own = 0, used
    buf_clear(&part.claims)
    if how.idle_ms >= 0 and not part.is_history:
        stream_weigh_claims(call, how, part, taken, size)
    # Nothing follows a cut, so that the entries that are looked up stay within a few times the limit.
    most = 0 if part.is_cut else most - u64_min(most, taken[0])
    if not must_fit:
        if not part.is_history and stream_count(part.span) > most:
            own = stream_entry_bytes(part.c, part.span)
        elif not part.is_history or (not part.is_cut and taken[0] + stream_count(part.span) <= CHANGED_MAX):
            own = stream_part_bytes(part)
        must_fit = call.all.level >= LEVEL_PAGES and (stream_count(part.span) > most or size[0] + own > REPLY_BYTES_MAX)
    if must_fit:
        used = u64_min(size[0] + STREAM_FRAMING_BYTES * taken[0], REPLY_BYTES_MAX)
        own = stream_fit_part(part, most, REPLY_BYTES_MAX - used)
    size[0] += own
    taken[0] += stream_count(part.span)


cdef void stream_weigh_claims(
    const DbCall *call, const StreamReading *how, StreamPart *part, uint64_t *taken, uint64_t *size
) noexcept nogil:
    # Find as many as the request has room for. They count towards COUNT.
    cdef StreamSpan searched = stream_idle_span(part.c, part.group.number, call.count)
    cdef uint64_t most = u64_min(<uint64_t>(how.count if how.count > 0 else INTEGER_MAX), STREAM_CLAIMS_MAX), used
    most = 0 if part.is_cut else u64_min(most, CHANGED_MAX // 2 - u64_min(CHANGED_MAX // 2, taken[0]))
    used = u64_min(size[0] + STREAM_FRAMING_BYTES * (taken[0] + most), REPLY_BYTES_MAX)
    size[0] += stream_find_idle(call, part.c, searched, how.idle_ms, most, REPLY_BYTES_MAX - used, &part.claims)
    taken[0] += stream_idle_count(&part.claims)
    part.looks += stream_count(searched)
    if how.count > 0:
        part.span.end = u64_min(part.span.end, part.span.first + <uint64_t>how.count - stream_idle_count(&part.claims))


cdef uint64_t stream_fit_part(StreamPart *part, uint64_t most, uint64_t room) noexcept nogil:
    # A backlog comes in several replies: a refusal would leave it there for ever. Return the bytes.
    cdef uint64_t size, count = stream_count(part.span)
    if count > most:
        part.span.end = part.span.first + most
    size = stream_part_bytes(part)
    while size + STREAM_FRAMING_BYTES * stream_count(part.span) > room:
        part.span.end = part.span.first + stream_count(part.span) // 2
        size = stream_part_bytes(part)
    if stream_count(part.span) < count:
        part.is_cut = True
        part.is_history = part.is_history and stream_count(part.span) > 0   # an empty history is finished
    return size


cdef uint64_t stream_part_bytes(const StreamPart *part) noexcept nogil:
    cdef uint64_t rank, size = 0
    cdef Text fields
    if not part.is_history:
        return stream_exact_bytes(part.c, part.span)
    for rank in range(part.span.first, part.span.end):
        stream_entry(part.c, stream_id_at(part.c, TREE_EXTRA, rank), &fields)
        size += stream_array_bytes(fields)
    return size


cdef uint64_t db_visits_xread(DbCall *call) noexcept nogil:
    cdef StreamReading how = stream_reading(call)
    cdef uint64_t visits = call.count
    cdef StreamPart part
    cdef uint32_t i
    if call.words <= call.count:
        return 0
    for i in range(call.count if how.idle_ms >= 0 else 0):
        if stream_open_part(call, i, &how, &part):   # each that it looks at may be claimed, too
            visits += 2 * stream_count(stream_idle_span(part.c, part.group.number, call.count))
    if 0 < how.count <= STREAM_FEW:
        return visits + call.count * <uint64_t>how.count
    for i in range(call.count):
        if not stream_part(call, i, &how, &part):
            return INTEGER_MAX   # an earlier part of a transaction may remove the cause
        visits += stream_count(part.span)
    return visits


# Reading.
cdef void stream_deliver(
    DbCall *call, StreamPart *part, const StreamReading *how, StreamConsumer *consumer
) noexcept nogil:
    cdef StreamExtent extent = stream_extent(part.c)
    cdef StreamPending pending
    cdef uint64_t rank
    cdef Text fields
    pending.consumer, pending.delivered_ms, pending.deliveries = consumer.number, call.time_ms, 1
    if how.idle_ms < 0:
        stream_reply_entries(call.out, part.c, part.span, False)
    for rank in range(part.span.first, part.span.end):
        stream_advance(&extent, &part.group, stream_id_at(part.c, TREE_MAIN, rank))
        if how.idle_ms >= 0:
            stream_entry(part.c, part.group.last, &fields)
            stream_reply_idle(call.out, part.c, part.group.last, fields, 0, 0)
        if how.tracks:
            stream_put_pending(part.c, part.group.number, part.group.last, &pending)
            consumer.active_ms = call.time_ms
    stream_put_group(part.c, how.group, &part.group)


cdef void stream_deliver_again(DbCall *call, const StreamPart *part) noexcept nogil:
    cdef StreamPending pending
    cdef StreamId id
    cdef Text fields
    cdef uint64_t rank
    cdef bint exists
    reply_array(call.out, stream_count(part.span))
    for rank in range(part.span.first, part.span.end):
        id = stream_pending_at(part.c, rank, part.group.number, &pending)
        exists = stream_entry(part.c, id, &fields)
        stream_reply_entry(call.out, part.c, id, fields, NULL)
        if exists:
            pending.delivered_ms, pending.deliveries = call.time_ms, stream_one_more(pending.deliveries)
            stream_put_pending(part.c, part.group.number, id, &pending)
        else:
            reply_null_array(call.out, call.resp)


cdef void stream_serve_group(DbCall *call, StreamPart *part, const StreamReading *how) noexcept nogil:
    cdef StreamConsumer consumer
    cdef bint is_new = stream_attend(call, part.c, part.group.number, how.consumer, &consumer)
    cdef uint64_t claims = stream_idle_count(&part.claims), i
    if how.idle_ms >= 0 and not part.is_history and claims + stream_count(part.span):
        reply_array(call.out, claims + stream_count(part.span))
    for i in range(claims):
        stream_reclaim(call, part.c, part.group.number, &consumer, (<StreamIdle *>part.claims.data)[i].id)
    if part.is_history:
        stream_deliver_again(call, part)
    elif stream_count(part.span):
        stream_deliver(call, part, how, &consumer)
    stream_put_consumer(part.c, part.group.number, how.consumer, &consumer)
    db_commit(call, part.c, EVENT_XGROUP_CREATECONSUMER if is_new else EVENT_XREADGROUP)


cdef bint stream_serve(DbCall *call, uint32_t i, StreamPart *part, const StreamReading *how) noexcept nogil:
    # Return whether the stream is in the reply.
    cdef bint is_served = stream_count(part.span) > 0 or buf_size(&part.claims) > 0 or part.is_history
    if is_served:
        if call.resp != 3:
            reply_array(call.out, 2)
        stream_reply_name(call.out, db_key_at(call, i))
    if not how.is_group:
        if is_served:
            stream_reply_entries(call.out, part.c, part.span, False)
    elif is_served or not db_is_woken(call):   # a change would wake the other waiters, and theirs this one
        stream_serve_group(call, part, how)
        db_changed(call, is_served)
    return is_served


cdef void stream_reply_nothing(DbCall *call, const StreamReading *how) noexcept nogil:
    cdef char room[STREAM_ID_TEXT_BYTES]
    cdef StreamPart part
    cdef Text text
    cdef uint32_t i
    if not how.is_group and call.arg == -1 - <int64_t>TRY_FIRST and call.out != NULL:
        for i in range(call.count):   # its next tries must not take `$` anew
            stream_part(call, i, how, &part)
            text = text_of(b"+", 1) if stream_wants_newest(call, i) else stream_id_text(room, part.after)
            reply_text(call.out, b" " if i else b"?")
            buf_add(call.out, text.at, text.size)
        reply_text(call.out, b"\r\n")
    elif not db_waits(call):
        reply_null_array(call.out, call.resp)


cdef void db_run_xread(DbCall *call) noexcept nogil:
    cdef StreamPart part
    memset(&part, 0, sizeof(part))
    stream_read(call, &part)
    buf_free(&part.claims)


cdef void stream_read(DbCall *call, StreamPart *part) noexcept nogil:
    cdef StreamReading how = stream_reading(call)
    cdef size_t mark = stream_mark(call.out)
    cdef uint64_t taken = 0, size = 0, served = 0
    cdef uint32_t i
    if call.words <= call.count:
        reply_text(call.out, REPLY_ERR_SYNTAX)
        return
    if how.is_group and not db_affords(call, 0, 0, call.count * (how.group.size + how.consumer.size)):
        return
    for i in range(call.count):
        if not stream_part(call, i, &how, part):
            return
        stream_weigh_part(call, &how, part, &taken, &size)
    if not db_affords(call, taken + part.looks, 2 * taken if how.is_group else 0, size):   # for group and consumer
        return
    taken = size = part.is_cut = 0
    for i in range(call.count):
        if call.count > 1:
            stream_part(call, i, &how, part)
            stream_weigh_part(call, &how, part, &taken, &size)
        if how.is_group and (2 * taken > CHANGED_MAX or size > REPLY_BYTES_MAX):   # a key named again has changed
            break
        served += stream_serve(call, i, part, &how)
    if served:
        stream_insert_head(call.out, mark, c'%' if call.resp == 3 else c'*', served)
    else:
        stream_reply_nothing(call, &how)
