# XPENDING and XINFO.

cdef struct StreamFilter:  # the options of XPENDING
    int64_t idle_ms    # at least
    StreamId low       # the first ID
    StreamId high      # the last
    int64_t rows       # at most
    uint32_t consumer  # the word with its name; 0: all


cdef inline uint64_t stream_row_visits(StreamSpan span) noexcept nogil:
    return stream_count(span) * STREAM_ROW_VISITS


cdef inline bint stream_affords_rows(DbCall *call, const Collection *c, StreamSpan span) noexcept nogil:
    return db_affords_read(call, stream_row_visits(span), stream_bytes(c, TREE_EXTRA, span))


cdef inline int64_t stream_since(const DbCall *call, int64_t time_ms) noexcept nogil:
    return call.time_ms - min(max(time_ms, 0), call.time_ms)


cdef void stream_label(Buf *out, const char *label) noexcept nogil:
    reply_bulk(out, label, strlen(label))


cdef void stream_show_number(Buf *out, const char *label, int64_t number) noexcept nogil:
    stream_label(out, label)
    reply_integer(out, number)


cdef inline void stream_show_count(Buf *out, const char *label, StreamSpan span) noexcept nogil:
    stream_show_number(out, label, <int64_t>stream_count(span))


cdef void stream_show_id(Buf *out, const char *label, StreamId id) noexcept nogil:
    stream_label(out, label)
    stream_reply_id(out, id)


cdef void stream_show_known(DbCall *call, const char *label, int64_t number, bint is_known) noexcept nogil:
    stream_label(call.out, label)
    if is_known:
        reply_integer(call.out, number)
    else:
        reply_null(call.out, call.resp)


cdef void stream_begin_map(DbCall *call, uint32_t fields, Text name) noexcept nogil:
    reply_pairs(call.out, fields, call.resp)
    stream_label(call.out, b"name")
    stream_reply_name(call.out, name)


# XPENDING.
cdef int resp_xpending(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return resp_keyed(q, OP_XPENDING if q.argc == 3 else OP_XPENDING_RANGE, 0, 0, 1, 1, 0)


cdef uint64_t db_visits_xpending(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef Collection *c = stream_named_group(call, &group)
    return 0 if c == NULL else stream_row_visits(stream_consumers(c, group.number)) + STREAM_ROW_VISITS


cdef void stream_reply_owners(Buf *out, const Collection *c, uint64_t group, StreamSpan consumers) noexcept nogil:
    cdef size_t mark = stream_mark(out)
    cdef uint64_t owners = 0, owned, rank
    cdef StreamConsumer consumer
    cdef char digits[20]
    cdef Text name
    for rank in range(consumers.first, consumers.end):
        name = stream_consumer_at(c, rank, &consumer)
        owned = stream_count(stream_pendings(c, group, consumer.number))
        if owned:
            reply_array(out, 2)
            stream_reply_name(out, name)
            reply_bulk(out, digits, integer_format(<int64_t>owned, digits))
            owners += 1
    stream_insert_head(out, mark, c'*', owners)


cdef void db_run_xpending(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef Collection *c = stream_named_group(call, &group)
    cdef StreamSpan span, consumers
    if c == NULL:
        return
    span, consumers = stream_pendings(c, group.number, 0), stream_visible_consumers(call, c, group.number)
    if stream_count(span) and not stream_affords_rows(call, c, consumers):
        return
    reply_array(call.out, 4)
    reply_integer(call.out, <int64_t>stream_count(span))
    if stream_count(span):
        stream_reply_id(call.out, stream_id_at(c, TREE_EXTRA, span.first))
        stream_reply_id(call.out, stream_id_at(c, TREE_EXTRA, span.end - 1))
        stream_reply_owners(call.out, c, group.number, consumers)
    else:
        reply_null(call.out, call.resp)
        reply_null(call.out, call.resp)
        reply_null_array(call.out, call.resp)


cdef bint stream_filter(DbCall *call, StreamFilter *wanted) noexcept nogil:
    cdef uint32_t i = 3 if db_word_is(call, 1, b"IDLE") else 1
    wanted.idle_ms, wanted.consumer = 0, i + 3 if i + 3 < call.words else 0
    if not 4 <= call.words <= 7:
        return stream_refuse(call, REPLY_ERR_SYNTAX)
    if i == 3 and not stream_integer(call, 2, &wanted.idle_ms, REPLY_ERR_INTEGER):
        return False
    if call.words < i + 3:
        return stream_refuse(call, REPLY_ERR_SYNTAX)
    if not stream_integer(call, i + 2, &wanted.rows, REPLY_ERR_INTEGER):
        return False
    wanted.rows = max(wanted.rows, 0)
    return stream_edge_id(call, i, False, &wanted.low) and stream_edge_id(call, i + 1, True, &wanted.high)


cdef StreamSpan stream_candidates(
    const DbCall *call, const Collection *c, uint64_t group, const StreamFilter *wanted
) noexcept nogil:
    cdef StreamConsumer consumer
    cdef StreamSpan span
    consumer.number = 0
    if not wanted.rows or (
        wanted.consumer and not stream_visible_consumer(call, c, group, db_word(call, wanted.consumer), &consumer)
    ):
        return stream_span(0, 0)
    span = stream_pendings_within(c, group, consumer.number, wanted.low, wanted.high)
    return span if wanted.idle_ms > 0 else stream_limited(span, wanted.rows)


cdef uint64_t db_visits_xpending_range(DbCall *call) noexcept nogil:
    cdef StreamFilter wanted
    cdef StreamGroup group
    cdef Collection *c
    if not stream_filter(call, &wanted):
        return 0
    if wanted.idle_ms <= 0 and wanted.rows <= STREAM_FEW:
        return <uint64_t>wanted.rows * STREAM_ROW_VISITS
    c = stream_named_group(call, &group)
    return 0 if c == NULL else stream_row_visits(stream_candidates(call, c, group.number, &wanted))


cdef void stream_reply_owner(DbCall *call, Text name, const StreamPending *pending) noexcept nogil:
    # With the idle time.
    cdef bint is_released = not name.size and not pending.delivered_ms and call.all.level >= LEVEL_XNACK
    stream_reply_name(call.out, name)
    reply_integer(call.out, -1 if is_released else stream_since(call, pending.delivered_ms))


cdef void db_run_xpending_range(DbCall *call) noexcept nogil:
    cdef StreamFilter wanted
    cdef StreamGroup group
    cdef Collection *c = stream_named_group(call, &group) if stream_filter(call, &wanted) else NULL
    cdef StreamSpan span, seen
    cdef StreamPending pending
    cdef StreamId id
    cdef uint64_t found = 0, size = 0, rank
    if c == NULL:
        return
    span = stream_candidates(call, c, group.number, &wanted)
    seen = stream_span(span.first, span.first)
    while seen.end < span.end and found < <uint64_t>wanted.rows and stream_row_visits(seen) <= VISITED_MAX:
        stream_pending_at(c, seen.end, group.number, &pending)
        seen.end += 1
        if stream_is_claimable(call, &pending, wanted.idle_ms):
            found += 1
            size += stream_consumer_name(c, group.number, pending.consumer).size
    if not db_affords(call, stream_row_visits(seen), 0, size):
        return
    reply_array(call.out, found)
    for rank in range(seen.first, seen.end if found else seen.first):
        id = stream_pending_at(c, rank, group.number, &pending)
        if stream_is_claimable(call, &pending, wanted.idle_ms):
            reply_array(call.out, 4)
            stream_reply_id(call.out, id)
            stream_reply_owner(call, stream_consumer_name(c, group.number, pending.consumer), &pending)
            reply_integer(call.out, pending.deliveries)


# XINFO.
cdef int resp_xinfo(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName word
    resp_word(q, 1, &word)
    if resp_is(&word, b"STREAM"):
        return stream_subcommand(q, row, OP_XINFO_STREAM, q.argc >= 3)
    if resp_is(&word, b"GROUPS"):
        return stream_subcommand(q, row, OP_XINFO_GROUPS, q.argc == 3)
    return stream_subcommand(q, row, OP_XINFO_CONSUMERS, q.argc == 4 and resp_is_long(&word, b"CONSUMERS"))


cdef uint64_t db_visits_xinfo_consumers(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef Collection *c = stream_subcommand_group(call, REPLY_ERR_STREAM_MISSING, &group)
    return 0 if c == NULL else stream_row_visits(stream_consumers(c, group.number))


cdef void db_run_xinfo_consumers(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef Collection *c = stream_subcommand_group(call, REPLY_ERR_STREAM_MISSING, &group)
    cdef StreamConsumer consumer
    cdef StreamSpan span
    cdef uint64_t rank
    if c == NULL:
        return
    span = stream_visible_consumers(call, c, group.number)
    if not stream_affords_rows(call, c, span):
        return
    reply_array(call.out, stream_count(span))
    for rank in range(span.first, span.end):
        stream_begin_map(call, 4, stream_consumer_at(c, rank, &consumer))
        stream_show_count(call.out, b"pending", stream_pendings(c, group.number, consumer.number))
        stream_show_number(call.out, b"idle", stream_since(call, consumer.seen_ms))
        stream_show_number(
            call.out, b"inactive", -1 if consumer.active_ms < 0 else stream_since(call, consumer.active_ms))


cdef void stream_show_progress(DbCall *call, const StreamExtent *extent, const StreamGroup *group) noexcept nogil:
    cdef int64_t lag
    cdef bint has_lag = stream_lag(extent, group, &lag)
    stream_show_id(call.out, b"last-delivered-id", group.last)
    stream_show_known(call, b"entries-read", group.read, group.read >= 0)
    stream_show_known(call, b"lag", lag, has_lag)


cdef uint64_t db_visits_xinfo_groups(DbCall *call) noexcept nogil:
    cdef Collection *c = stream_existing(call)
    return 0 if c == NULL else stream_row_visits(stream_groups(c))


cdef void db_run_xinfo_groups(DbCall *call) noexcept nogil:
    cdef Collection *c = stream_existing(call)
    cdef StreamExtent extent
    cdef StreamGroup group
    cdef StreamSpan span
    cdef uint64_t rank
    if c == NULL:
        return
    span, extent = stream_groups(c), stream_extent(c)
    if not stream_affords_rows(call, c, span):
        return
    reply_array(call.out, stream_count(span))
    for rank in range(span.first, span.end):
        stream_begin_map(call, 6, stream_group_at(c, rank, &group))
        stream_show_count(call.out, b"consumers", stream_visible_consumers(call, c, group.number))
        stream_show_count(call.out, b"pending", stream_pendings(c, group.number, 0))
        stream_show_progress(call, &extent, &group)


cdef bint stream_full_count(DbCall *call, int64_t *count) noexcept nogil:
    # Read COUNT of FULL, where 0 is no limit; -1 without FULL.
    cdef bint has_count = call.words == 4 and db_word_is(call, 2, b"COUNT")
    count[0] = -1
    if call.words == 1:
        return True
    if not db_word_is(call, 1, b"FULL") or (call.words > 2 and not has_count):
        return stream_refuse_word(call, REPLY_ERR_XINFO_SYNTAX, 0)
    if has_count and not stream_integer(call, 3, count, REPLY_ERR_INTEGER):
        return False
    if count[0] < 0:
        count[0] = STREAM_SHOWN
    return True


cdef uint64_t stream_weigh_full(const Collection *c, int64_t count, uint64_t *size) noexcept nogil:
    # Return the visits of FULL, and find its bytes. It stops when the visits are too many.
    cdef StreamSpan span = stream_limited(stream_span(0, coll_count(c)), count), groups = stream_groups(c), consumers
    cdef uint64_t visited = stream_count(span) + stream_row_visits(groups), owned, at, rank
    cdef StreamGroup group
    cdef StreamPending pending
    size[0] = stream_afforded_bytes(c, span) + stream_bytes(c, TREE_EXTRA, groups)
    for at in range(groups.first, groups.end):
        if visited > VISITED_MAX:
            break
        stream_group_at(c, at, &group)
        consumers, span = stream_consumers(c, group.number), stream_pendings(c, group.number, 0)
        owned = stream_count(span)
        if count:
            owned = u64_min(owned, stream_count(consumers) * u64_min(<uint64_t>count, VISITED_MAX))
        span = stream_limited(span, count)
        visited += stream_row_visits(consumers) + stream_row_visits(span) + owned * STREAM_ROW_VISITS
        size[0] += stream_bytes(c, TREE_EXTRA, consumers)
        for rank in range(span.first, span.end if visited <= VISITED_MAX else span.first):
            stream_pending_at(c, rank, group.number, &pending)
            size[0] += stream_consumer_name(c, group.number, pending.consumer).size
    return visited


cdef void stream_show_pending(
    DbCall *call, const Collection *c, uint64_t group, uint64_t consumer, int64_t count
) noexcept nogil:
    # The pending entries of a consumer, or with 0 those of the group.
    cdef Buf *out = call.out
    cdef StreamSpan span = stream_pendings(c, group, consumer)
    cdef StreamPending pending
    cdef uint64_t rank
    stream_show_count(out, b"pel-count", span)
    span = stream_limited(span, count)
    stream_label(out, b"pending")
    reply_array(out, stream_count(span))
    for rank in range(span.first, span.end):
        reply_array(out, 3 if consumer else 4)
        stream_reply_id(out, stream_pending_at(c, rank, group, &pending))
        if not consumer:
            stream_reply_name(out, stream_consumer_name(c, group, pending.consumer))
        reply_integer(out, db_to_wall(call, pending.delivered_ms))
        reply_integer(out, pending.deliveries)


cdef void stream_show_full(DbCall *call, const Collection *c, const StreamExtent *extent, int64_t count) noexcept nogil:
    cdef StreamSpan groups = stream_groups(c), consumers
    cdef StreamGroup group
    cdef StreamConsumer consumer
    cdef uint64_t at, rank
    stream_label(call.out, b"entries")
    stream_reply_entries(call.out, c, stream_limited(stream_span(0, coll_count(c)), count), False)
    stream_label(call.out, b"groups")
    reply_array(call.out, stream_count(groups))
    for at in range(groups.first, groups.end):
        stream_begin_map(call, 7, stream_group_at(c, at, &group))
        stream_show_progress(call, extent, &group)
        stream_show_pending(call, c, group.number, 0, count)
        consumers = stream_visible_consumers(call, c, group.number)
        stream_label(call.out, b"consumers")
        reply_array(call.out, stream_count(consumers))
        for rank in range(consumers.first, consumers.end):
            stream_begin_map(call, 5, stream_consumer_at(c, rank, &consumer))
            stream_show_number(call.out, b"seen-time", db_to_wall(call, consumer.seen_ms))
            stream_show_number(call.out, b"active-time", db_to_wall(call, consumer.active_ms))
            stream_show_pending(call, c, group.number, consumer.number, count)


cdef void stream_show_entry(DbCall *call, const char *label, const Collection *c, uint64_t rank) noexcept nogil:
    cdef Cursor cur
    stream_label(call.out, label)
    if coll_at(c, rank, &cur):
        stream_reply_entry(call.out, c, stream_id_of(cur.member), cur.value, NULL)
    else:
        reply_null(call.out, call.resp)


cdef uint64_t db_visits_xinfo_stream(DbCall *call) noexcept nogil:
    cdef uint64_t own = 3 * <uint64_t>STREAM_ROW_VISITS, size   # for its own fields
    cdef int64_t count
    cdef Collection *c
    if not stream_full_count(call, &count):
        return 0
    if count < 0:
        return own
    c = stream_existing(call)
    return 0 if c == NULL else own + stream_weigh_full(c, count, &size)


cdef void db_run_xinfo_stream(DbCall *call) noexcept nogil:
    cdef Collection *c = stream_existing(call)
    cdef StreamExtent extent
    cdef uint64_t visited, size
    cdef int64_t count, nodes
    if c == NULL or not stream_full_count(call, &count):
        return
    if count >= 0:
        visited = stream_weigh_full(c, count, &size)
        if not db_affords(call, visited, 0, size):
            return
    extent = stream_extent(c)
    nodes = (extent.length + STREAM_NODE_ENTRIES - 1) // STREAM_NODE_ENTRIES
    reply_pairs(call.out, 10 if count < 0 else 9, call.resp)
    stream_show_number(call.out, b"length", extent.length)
    stream_show_number(call.out, b"radix-tree-keys", nodes)
    stream_show_number(call.out, b"radix-tree-nodes", nodes + 1)
    stream_show_id(call.out, b"last-generated-id", extent.head.last)
    stream_show_id(call.out, b"max-deleted-entry-id", extent.head.max_deleted)
    stream_show_number(call.out, b"entries-added", extent.head.added)
    stream_show_id(call.out, b"recorded-first-entry-id", extent.first)
    if count < 0:
        stream_show_count(call.out, b"groups", stream_groups(c))
        stream_show_entry(call, b"first-entry", c, 0)
        stream_show_entry(call, b"last-entry", c, coll_count(c) - 1)
    else:
        stream_show_full(call, c, &extent, count)
