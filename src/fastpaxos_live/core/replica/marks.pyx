# Marks: a log entry says which forwarded requests its writes belong to (docs/internals/failover.md).
#
# So a follower whose master dies still learns the outcome of each request, from the log that it applies anyway. The
# marks are the last operation of their entry. It changes nothing, and is not counted.


# At the master.
cdef inline MarkRecord marks_next(const Client *c, size_t at, uint32_t writes) noexcept nogil:
    cdef uint64_t request = c.stream.answered + c.replies + c.pending - 1
    debug_expect(c.pending > 0, b"a request must have its hook before its mark")
    return MarkRecord(c.stream.origin, c.stream.id, request, <uint32_t>at, writes)


cdef void marks_add(Batch *b, const void *record, size_t record_size, const char *value, size_t size) noexcept nogil:
    debug_expect(not b.sealed_us, b"a mark must precede the seal")
    buf_reserve(&b.marks, ITEM_BYTES + record_size + size)
    b.last_mark_at, b.last_mark_size = b.marks.end + ITEM_BYTES, record_size
    db_op_item(b.marks.data + b.marks.end, <const char *>record, <uint32_t>record_size, value, <uint32_t>size)
    b.marks.end += ITEM_BYTES + record_size + size
    b.mark_count += 1


cdef void marks_note_write(Batch *b, const Client *c, size_t at) noexcept nogil:
    # Mark the batch's last operation, which begins at `at`, and has its hook.
    cdef MarkRecord mark = marks_next(c, at, 1), last
    debug_expect(c.peer and c.stream.number, b"only the writes of a marked stream are marked")
    last.writes = 0
    if b.last_mark_size == MARK_BYTES and b.marked_until == at:
        memcpy(&last, b.marks.data + b.last_mark_at, MARK_BYTES)
    if last.writes and last.origin == mark.origin and last.stream == mark.stream and (
        last.request + last.writes == mark.request
    ):
        last.writes += 1
        memcpy(b.marks.data + b.last_mark_at, &last, MARK_BYTES)
    else:
        marks_add(b, &mark, MARK_BYTES, b"", 0)
    b.marked_until = buf_size(&b.body)


cdef void marks_note_script(Batch *b, const Client *c, size_t at, const char *reply, size_t size) noexcept nogil:
    # The same for the operations from `at` on, which a script has made. They don't show its reply.
    cdef MarkRecord mark = marks_next(c, at, 0)
    marks_add(b, &mark, MARK_BYTES, reply, size if size <= LOGGED_REPLY_BYTES_MAX else 0)


cdef void marks_append(Batch *b) noexcept nogil:
    # Add what follows the writes in the batch's log entry.
    cdef char header[OP_BYTES]
    cdef uint64_t tag = STEPS_TAG
    if b.has_steps:
        marks_add(b, b"", 0, <const char *>&tag, sizeof(tag))
    db_op_header(header, <uint32_t>(OP_BYTES + buf_size(&b.marks)), b.mark_count, 0, OP_MARKS, 0)
    buf_add(&b.body, header, OP_BYTES)
    buf_add(&b.body, b.marks.data, buf_size(&b.marks))


cdef inline bint marks_publishes(const char *op) noexcept nogil:
    # The messages of such a read may have died with the master, and no reply could say so.
    return db_op_has(op, PUBLISHES)


# At the origin.
cdef const char *marks_apply(ReplicaState *replica, DbPrefetch *ahead, const char *value, size_t size) noexcept nogil:
    # Run the first operations of another master's entry, and make the replies that this replica's clients still wait
    # for. Return where the other operations begin.
    cdef const char *at = value + VALUE_BYTES
    cdef const char *next = marks_find(value, size)
    cdef MarkRecord mark
    cdef Item item
    cdef Client *c
    replica.resuming.read_bytes = replica.resuming.read_cost = 0
    while next < value + size:
        next = db_item(next, &item)
        if item.key_size == PROXY_RECORD_BYTES:
            at = marks_run_until(replica, ahead, at, value + u64_min(outcomes_take(replica, &item), size))
            at = outcomes_run_unasked(replica, ahead, at)
        if item.key_size != MARK_BYTES or not replica.resuming.origin:
            continue
        memcpy(&mark, item.key, MARK_BYTES)
        c = clients_get(&replica.clients, <uint32_t>mark.stream)
        if mark.origin != replica.resuming.origin or c == NULL or not marks_are_awaited(c, &mark):
            continue
        at = marks_run_until(replica, ahead, at, value + u64_min(mark.at, size))
        at = marks_answer(replica, c, &mark, &item, ahead, at)
        client_account(replica, c)
    return at


cdef const char *marks_find(const char *value, size_t size) noexcept nogil:
    # Return the first item of an entry's marks, or the end of the entry.
    cdef const char *at = value + VALUE_BYTES
    while at < value + size and db_op_code(at) != OP_MARKS:
        at += db_op_size(at)
    return at + OP_BYTES if at < value + size else at


cdef inline const char *marks_run_until(
    ReplicaState *replica, DbPrefetch *ahead, const char *at, const char *end
) noexcept nogil:
    cdef uint64_t handled = replica.dbs.handled
    while at < end:
        db_run_next(&replica.dbs, ahead, at, replica.time_ms, 2, NULL)
        replica_lap_logged(replica, at, &handled)
        at += db_op_size(at)
    return at


cdef inline bint marks_are_awaited(Client *c, const MarkRecord *mark) noexcept nogil:
    cdef uint64_t count = mark.request + u64_max(mark.writes, 1) - c.stream.answered
    if c.stream.id != mark.stream or not c.stream.number or not connection_hears(c):
        return False
    return mark.request < <uint64_t>INSTANCE_MAX and c.stream.own_count < count <= c.stream.unanswered


cdef const char *marks_answer(
    ReplicaState *replica, Client *c, const MarkRecord *mark, const Item *item, DbPrefetch *ahead, const char *at
) noexcept nogil:
    # Return where the operations go on.
    cdef Forwarding *f = &c.stream
    cdef uint64_t known = f.answered + f.own_count, request, _
    cdef size_t begun
    for _ in range(known, mark.request):
        begun = own_reply_begin(f)
        marks_answer_unmarked(replica, c, begun)
        own_reply_end(f, begun)
    if not mark.writes:
        begun = own_reply_begin(f)
        buf_add(&f.own, item.value, item.value_size)
        own_reply_end(f, begun)
    for request in range(mark.request, mark.request + mark.writes):
        if at == ahead.end:
            break
        if request < known:
            db_run_next(&replica.dbs, ahead, at, replica.time_ms, c.resp, NULL)
        else:
            begun = own_reply_begin(f)
            replica.messages.is_asked = True
            db_run_next(&replica.dbs, ahead, at, replica.time_ms, c.resp, &f.own)
            replica.messages.is_asked = False
            own_reply_end(f, begun)
        at += db_op_size(at)
    debug_expect(f.own_count <= f.unanswered, b"own replies must not outnumber unanswered requests")
    buf_clear(&replica.dbs.shared.failures)   # the master counts these
    return at


cdef void marks_answer_unmarked(ReplicaState *replica, Client *c, size_t used) noexcept nogil:
    # A later write is about to take effect. So this request can't be repeated, and a read must run now.
    cdef Forwarding *f = &c.stream
    cdef Unanswered kept
    cdef const char *read = unanswered_at(f, 0, &kept)
    debug_expect(used < buf_size(&f.own), b"an own reply must have begun")
    read += kept.request_size
    if kept.kind == KEPT_ECHO:
        buf_add(&f.own, read, kept.read_size)
    elif kept.read_size and marks_publishes(read):
        return
    elif kept.kind == KEPT_WATCH:   # the tests end with the stream, so their transaction fails
        reply_text(&f.own, REPLY_OK)
    elif kept.kind == KEPT_TESTED:
        reply_null_array(&f.own, c.resp)
    elif not kept.read_size or f.has_new_users or not marks_afford(replica, read, used):
        reply_text(&f.own, REPLY_ERR_NOT_DONE[MASTER_CHANGED])
    else:
        db_run(&replica.dbs, read, replica.time_ms, c.resp, &f.own)


cdef bint marks_afford(ReplicaState *replica, const char *read, size_t used) noexcept nogil:
    # Applying an entry can't pause, whereas the master may have spread these reads over many turns.
    cdef Resuming *r = &replica.resuming
    cdef uint64_t bound, price
    debug_expect(r.read_cost <= COST_MAX, b"the reads of an entry must stay within their budget")
    if r.read_bytes > BATCH_REPLIES_MAX:
        return False
    bound = db_reply_bound(&replica.dbs, read, &NO_GROWTHS)
    price = 0 if db_is_cheap(read) else db_cost(&replica.dbs, read)
    r.read_bytes += u64_min(bound, OWN_REPLIES_BYTES_MAX) + db_op_size(read)   # also if refused: bounds take time, too
    if used + bound > OWN_REPLIES_BYTES_MAX or r.read_cost + price > COST_MAX:
        return False
    r.read_cost += price
    return True
