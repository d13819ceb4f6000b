# Deletions that mind the references of groups to an entry (XDELEX, XACKDEL, and trimming), and XNACK.
#
# A group refers to an entry that it has yet to deliver, or has pending. No index leads from an entry to its groups, so
# each entry costs a look-up in each group.

cdef enum:  # the replies for an ID
    STREAM_MISSING = -1
    STREAM_DELETED = 1
    STREAM_REFERENCED = 2

cdef struct StreamNack:  # the options of XNACK
    StreamSpan ids  # words
    int64_t count   # that the entries get; -1: it follows from their own
    bint is_forced  # FORCE


cdef int stream_refs_of(Text word) noexcept nogil:
    if text_is_option(word, b"KEEPREF"):
        return REFS_KEEP
    if text_is_option(word, b"DELREF"):
        return REFS_DELETE
    return REFS_ACKED if text_is_option(word, b"ACKED") else REFS_UNSAID


cdef bint stream_release(Collection *c, StreamId id, int refs) noexcept nogil:
    # Do what `refs` asks for before an entry is deleted. Return False if it has to stay.
    cdef StreamSpan groups = stream_groups(c) if refs > REFS_KEEP else stream_span(0, 0)
    cdef StreamGroup group
    cdef StreamPending pending
    cdef bint is_pending
    cdef uint64_t rank
    for rank in range(groups.first, groups.end):   # they come before the pending entries, so their ranks stay
        stream_group_at(c, rank, &group)
        is_pending = stream_pending(c, group.number, id, &pending)
        if refs == REFS_ACKED and (is_pending or stream_is_below(group.last, id)):
            return False
        if is_pending:
            stream_delete_pending(c, group.number, id, pending.consumer)
    return True


cdef StreamId stream_delivered(const Collection *c) noexcept nogil:
    # Return the ID up to which all groups have delivered the entries.
    cdef StreamSpan groups = stream_groups(c)
    cdef StreamId least = stream_id_max()
    cdef StreamGroup group
    cdef uint64_t rank
    for rank in range(groups.first, groups.end):
        stream_group_at(c, rank, &group)
        if stream_is_below(group.last, least):
            least = group.last
    return least


# XDELEX and XACKDEL.
cdef StreamSpan stream_id_words(Options *o, const char *not_positive, const char *too_many) noexcept nogil:
    cdef int64_t count = options_within(o, 1, INTEGER_MAX, not_positive)
    if not options_require(o, count <= options_left(o), too_many):
        return stream_span(0, 0)
    options_skip(o, <uint32_t>count)
    return stream_span(o.at - <uint64_t>count, o.at)


cdef bint stream_has_ids(DbCall *call, StreamSpan ids) noexcept nogil:
    cdef StreamId id
    while ids.first < ids.end and stream_strict_id(call, <uint32_t>ids.first, &id):
        ids.first += 1
    return ids.first == ids.end


cdef bint stream_delete_options(DbCall *call, uint32_t at, int *refs, StreamSpan *ids) noexcept nogil:
    cdef Options o = options_of_call(call, at)
    refs[0], ids[0] = REFS_UNSAID, stream_span(0, 0)
    while options_left(&o):
        if options_take(&o, b"IDS", 1):
            ids[0] = stream_id_words(&o, REPLY_ERR_XDELEX_COUNT, REPLY_ERR_XDELEX_IDS)
        elif options_require(&o, refs[0] == REFS_UNSAID, REPLY_ERR_SYNTAX):
            refs[0] = stream_refs_of(options_text(&o))
            options_require(&o, refs[0] != REFS_UNSAID, REPLY_ERR_SYNTAX)
    return not o.is_refused


cdef int stream_delete_one(
    DbCall *call, Collection *c, StreamId id, int refs, const StreamGroup *group, StreamHead *head
) noexcept nogil:
    # With a group, only an entry that it has pending counts, and is acknowledged first.
    cdef char key[STREAM_KEY_BYTES]
    cdef StreamPending pending
    if group != NULL:
        if not stream_pending(c, group.number, id, &pending):
            return STREAM_MISSING
        stream_delete_pending(c, group.number, id, pending.consumer)
        db_changed(call, 1)
    if not stream_release(c, id, refs):
        return STREAM_REFERENCED
    if not ordered_delete(c, TREE_MAIN, stream_id_key(key, 0, id)):
        return STREAM_DELETED if group != NULL else STREAM_MISSING
    if stream_is_below(head.max_deleted, id):
        head.max_deleted = id
    return STREAM_DELETED


cdef void stream_delete(DbCall *call, bint acknowledges) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    cdef StreamGroup group
    cdef StreamHead head
    cdef StreamSpan ids
    cdef StreamId id
    cdef uint64_t length, each, i, _
    cdef int refs
    if c == NULL or not stream_delete_options(call, acknowledges, &refs, &ids):
        return
    if not (stream_group(c, db_word(call, 0), &group) if acknowledges else c.exists):
        reply_array(call.out, stream_count(ids))
        for _ in range(ids.first, ids.end):
            reply_integer(call.out, STREAM_MISSING)
        return
    each = 1 + (stream_count(stream_groups(c)) if refs > REFS_KEEP else 0)
    if not stream_has_ids(call, ids) or not db_affords(call, 0, stream_count(ids) * each, 0):
        return
    head, length = stream_head(c), coll_count(c)
    reply_array(call.out, stream_count(ids))
    for i in range(ids.first, ids.end):
        stream_strict_id(call, <uint32_t>i, &id)
        reply_integer(call.out, stream_delete_one(call, c, id, refs, &group if acknowledges else NULL, &head))
    if coll_count(c) < length:
        stream_put_head(c, &head)
    db_changed(call, <int64_t>(length - coll_count(c)))
    db_commit(call, c, EVENT_XDEL if coll_count(c) < length else EVENT_XACK)


cdef void db_run_xdelex(DbCall *call) noexcept nogil:
    stream_delete(call, False)


cdef void db_run_xackdel(DbCall *call) noexcept nogil:
    stream_delete(call, True)


cdef uint64_t db_visits_xdelex(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    return 0 if c == NULL else call.words * (1 + stream_count(stream_groups(c)))


# XNACK. A released entry belongs to the inner consumer, and was delivered at the time 0.
cdef bint stream_nack_options(DbCall *call, StreamNack *nack) noexcept nogil:
    cdef Options o = options_of_call(call, 2)
    cdef bint is_fatal = db_word_is(call, 1, b"FATAL")
    if not (is_fatal or db_word_is(call, 1, b"SILENT") or db_word_is(call, 1, b"FAIL")):
        return stream_refuse(call, REPLY_ERR_XNACK_MODE)
    nack.ids, nack.count, nack.is_forced = stream_span(0, 0), INTEGER_MAX if is_fatal else -1, False
    while options_left(&o):
        if options_take(&o, b"IDS", 1):
            nack.ids = stream_id_words(&o, REPLY_ERR_XNACK_COUNT, REPLY_ERR_XNACK_IDS)
        elif options_take(&o, b"FORCE", 0):
            nack.is_forced = True
        elif options_take(&o, b"RETRYCOUNT", 1):
            nack.count = options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, nack.count >= 0, REPLY_ERR_XNACK_RETRYCOUNT)
        else:
            return stream_refuse_word(call, REPLY_ERR_XNACK_OPTION, o.at)
    return options_require(&o, stream_count(nack.ids) > 0, REPLY_ERR_XNACK_NO_IDS)


cdef uint64_t stream_nobody(const DbCall *call, Collection *c, uint64_t group) noexcept nogil:
    cdef StreamConsumer consumer
    if not stream_consumer(c, group, text_of(b"", 0), &consumer):
        consumer.number, consumer.seen_ms, consumer.active_ms = stream_new_number(c), 0, -1
        stream_add_consumer(c, group, text_of(b"", 0), &consumer)
    return stream_released_owner(&consumer) if call.all.level >= LEVEL_RELEASED else consumer.number


cdef void db_run_xnack(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef Collection *c = stream_named_group(call, &group)
    cdef StreamPending pending
    cdef StreamNack nack
    cdef StreamId id
    cdef Text fields
    cdef int64_t done = 0, left
    cdef uint64_t i
    if c == NULL or not stream_nack_options(call, &nack) or not stream_has_ids(call, nack.ids):
        return
    if not db_affords(call, 0, stream_count(nack.ids), 0):
        return
    for i in range(nack.ids.first, nack.ids.end):
        stream_strict_id(call, <uint32_t>i, &id)
        if stream_pending(c, group.number, id, &pending) or (nack.is_forced and stream_entry(c, id, &fields)):
            left = max(pending.deliveries - db_word_is(call, 1, b"SILENT"), 0)
            pending.consumer, pending.delivered_ms = stream_nobody(call, c, group.number), 0
            pending.deliveries = left if nack.count < 0 else nack.count
            stream_put_pending(c, group.number, id, &pending)
            done += 1
    db_commit(call, c, EVENT_XCLAIM)
    db_changed(call, done)
    reply_integer(call.out, done)
