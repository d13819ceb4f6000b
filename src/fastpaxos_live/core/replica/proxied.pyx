# The connections that a proxy has bound, at their master (docs/internals/proxy.md).
#
# `FPL.PROXY STEP number count` begins a step, and has no reply. It is no request for anything else, such as MULTI or
# the statistics. The first `count` requests of the step end with its last write. With the same number, it extends the
# step, and does not end a cut.
#
# A write is admitted only if all earlier requests of its step are covered: they have marks, or replies that are known,
# and get a mark before the next one. Otherwise the step is cut: a push follows the earlier replies, and all requests
# are discarded until the next STEP. That is decided before a request changes any state or counter.

cdef enum:
    STEP_COUNT_MAX = 0x7FFFFFFF

cdef const char *CUT_PUSH = b">1\r\n+cut\r\n"


# Requests.
cdef inline bint proxied_skips(Client *c, const char *data, bint is_too_large) noexcept nogil:
    # Look at a request that has just been parsed. Return whether it is STEP, or is discarded.
    if not is_too_large and proxied_is_step(&c.parser, data) and proxied_begin_step(c, data):
        return True
    c.step.parsed += 1
    return c.step.is_cut


cdef inline bint proxied_is_step(const RespParser *p, const char *data) noexcept nogil:
    if p.argc != 4 or p.args[0].size != 9 or p.args[1].size != 4:
        return False
    return not memcmp(resp_arg(p, data, 0), b"FPL.PROXY", 9) and not memcmp(resp_arg(p, data, 1), b"STEP", 4)


cdef bint proxied_begin_step(Client *c, const char *data) noexcept nogil:
    cdef const RespParser *p = &c.parser
    cdef Step *step = &c.step
    cdef int64_t number, count
    debug_expect(c.is_bound, b"only a bound connection has steps")
    if not integer_parse(resp_arg(p, data, 2), p.args[2].size, &number) or number < <int64_t>u64_max(step.number, 1):
        return False
    if not integer_parse(resp_arg(p, data, 3), p.args[3].size, &count) or not 0 <= count <= STEP_COUNT_MAX:
        return False
    step.count = <uint64_t>count
    if <uint64_t>number > step.number:
        step.number, step.is_cut = <uint64_t>number, False
        step.parsed = step.covered = step.known_count = 0
        buf_clear(&step.known)
    return True


cdef inline bint proxied_cuts(ReplicaState *replica, Client *c) noexcept nogil:
    # Cut the step if the request that has just been encoded may have an effect that no mark could tell.
    cdef Step *step = &c.step
    if step.covered + 1 == step.parsed <= step.count:
        return False
    if c.transaction != TRANSACTION_OUTSIDE:
        step.is_cut = c.request.kind == RESP_EXEC
    elif c.request.kind <= RESP_WRITE or c.request.kind == RESP_NEWER:
        step.is_cut = not READS[db_op_code(request_op(c))] or db_op_has(request_op(c), PUBLISHES)
    if db_unlikely(step.is_cut):
        c.request.kind = RESP_NOTHING
        replica_push(replica, c, CUT_PUSH, strlen(CUT_PUSH))
    return step.is_cut


cdef inline bint proxied_precedes_write(const Step *step) noexcept nogil:
    # Whether a write needs the current request to be covered, and all before it are.
    return step.covered + 1 == step.parsed < step.count


cdef inline void proxied_note_reply(Client *c, size_t replied) noexcept nogil:
    # Cover a request that has passed its stages, if its reply is known. That may follow `replied` bytes of output.
    if proxied_precedes_write(&c.step) and c.request.kind != RESP_CALL and not c.request.needs & NEEDS_OUTCOME:
        proxied_note_known(c, replied)


cdef void proxied_note_known(Client *c, size_t replied) noexcept nogil:
    cdef Step *step = &c.step
    cdef size_t size = buf_size(&c.output) - u64_min(replied, buf_size(&c.output))
    cdef const char *reply = c.output.data + c.output.end - size
    cdef const Hook *hook
    if c.pending and c.batch != NULL:
        debug_expect(batch_hook_count(c.batch) > 0, b"a client's batch must have its hook")
        hook = &batch_hooks(c.batch)[batch_hook_count(c.batch) - 1]
        size = hook.size if hook.kind == LITERAL_HOOK and hook.client == c else 0
        reply = c.batch.extra.data + hook.offset
    if size and step.known.end + size <= KNOWN_BYTES_MAX:
        buf_add(&step.known, reply, size)
        step.known_count += 1
        step.covered += 1


cdef inline bint proxied_wants_mark(const Client *c) noexcept nogil:
    # Whether to log a read that waits for earlier writes.
    if not proxied_precedes_write(&c.step) or c.request.needs & NEEDS_OUTCOME:
        return False
    return request_size(c) <= LOGGED_REPLY_BYTES_MAX and IN_MARKS[db_op_code(request_op(c))]


# Marks. Each request has its hook already.
cdef inline void proxied_add_mark(
    Batch *b, const Client *c, uint64_t position, size_t at, uint32_t count, uint16_t kind, Text value
) noexcept nogil:
    cdef ProxyRecord mark = ProxyRecord(
        c.step.id[0], c.step.id[1], c.step.number, <uint32_t>position, <uint32_t>at, count, kind, <uint16_t>c.resp)
    marks_add(b, &mark, PROXY_RECORD_BYTES, value.at, value.size)


cdef void proxied_mark(Batch *b, Client *c, size_t at, uint16_t kind, Text value) noexcept nogil:
    cdef Step *step = &c.step
    expect(step.covered + 1 == step.parsed, b"the marks of a step must have no gap")
    if step.known_count:
        proxied_add_mark(
            b, c, step.covered - step.known_count, at, step.known_count, MARKED_REPLIES,
            text_of(step.known.data, step.known.end))
        buf_clear(&step.known)
        step.known_count = 0
    if kind != MARKED_WRITES or not proxied_join_writes(b, c, at):
        proxied_add_mark(b, c, step.covered, at, 1, kind, value)
    b.has_steps = True
    step.covered += c.waiter == NULL   # a try may find nothing, and be repeated


cdef inline bint proxied_join_writes(Batch *b, const Client *c, size_t at) noexcept nogil:
    # Add the current write to the batch's last mark, if it can join that.
    cdef ProxyRecord last
    if b.last_mark_size != PROXY_RECORD_BYTES or b.marked_until != at:
        return False
    memcpy(&last, b.marks.data + b.last_mark_at, PROXY_RECORD_BYTES)
    if last.id != c.step.id[0] or last.id_rest != c.step.id[1] or last.step != c.step.number:
        return False
    if last.kind != MARKED_WRITES or last.resp != c.resp or last.position + last.count != c.step.covered:
        return False
    last.count += 1
    memcpy(b.marks.data + b.last_mark_at, &last, PROXY_RECORD_BYTES)
    return True


cdef inline Text proxied_lost_reply() noexcept nogil:
    return text_of(REPLY_ERR_REPLY_LOST, strlen(REPLY_ERR_REPLY_LOST))


cdef void proxied_mark_write(Batch *b, Client *c, size_t at) noexcept nogil:
    # Mark the batch's last operation, which begins at `at`.
    cdef Hook *hook = <Hook *>(b.hooks.data + b.hooks.end) - 1
    debug_expect(hook.client == c and hook.kind == WRITE_HOOK, b"a write must have its hook before its mark")
    if db_unlikely(buf_size(&c.queue.late) > 0):   # only the driver completes that reply
        proxied_mark(b, c, at, MARKED_REPLIES, proxied_lost_reply())
    else:
        proxied_mark(b, c, at, MARKED_WRITES, text_of(b"", 0))
        b.marked_until, hook.kind = buf_size(&b.body), MARKED_WRITE_HOOK


cdef inline void proxied_mark_read(Batch *b, Client *c, const char *read) noexcept nogil:
    # Mark a read that follows the batch's last operation.
    proxied_mark(b, c, buf_size(&b.body), MARKED_READ, text_of(read, db_op_size(read)))
    b.force = True


cdef void proxied_mark_script(Batch *b, Client *c, const char *reply, size_t size, bint has_written) noexcept nogil:
    # Mark a request that has run on the copies. One that has only read needs a mark only for later writes.
    cdef bint is_kept = size <= LOGGED_REPLY_BYTES_MAX and not buf_size(&c.queue.late)
    if has_written or (is_kept and proxied_precedes_write(&c.step)):
        proxied_mark(b, c, buf_size(&b.body), MARKED_REPLIES, text_of(reply, size) if is_kept else proxied_lost_reply())


# The connection.
cdef void proxied_bind(ReplicaState *replica, Client *c, const char *id, bint is_watched) noexcept nogil:
    # See interfaces.ReplicaDriver.bind_client.
    expect(not c.is_bound and not c.peer, b"a connection is bound once, at its replica")
    memcpy(c.step.id, id, STEP_ID_BYTES)
    c.is_bound, c.step.opened = True, replica.opened
    if is_watched and not c.queue.watch_stream:
        c.queue.watch_stream = RECALLED


cdef void proxied_tell_waiting(ReplicaState *replica, Client *c, Waiter *w) noexcept nogil:
    # Tell the proxy that a request has taken nothing up to this instance, and for which ids its `$` stand.
    cdef size_t size = u64_max(buf_size(&w.fruitless), 3) - 3
    cdef Buf push
    debug_expect(w.state == WAITER_PARKED or w.state == WAITER_DUE, b"a request that waits has no try under way")
    if w.told > log_applied(&replica.log):
        return
    w.told = log_applied(&replica.log) + 1
    memset(&push, 0, sizeof(push))
    reply_text(&push, b">3\r\n+waits\r\n")
    reply_integer(&push, <int64_t>log_applied(&replica.log))
    reply_bulk(&push, w.fruitless.data + 1 if size else <char *>b"", size)
    replica_push(replica, c, push.data, push.end)
    buf_free(&push)


cdef void proxied_close_others(ReplicaState *replica) noexcept nogil:
    # Close the connections that are bound to another epoch than one that this replica serves.
    cdef uint64_t opened = replica.opened if replica_serving(replica) else 0
    cdef Client *c
    cdef uint32_t i
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and c.is_bound and c.step.opened != opened and connection_hears(c):
            replica_close(replica, c, MASTER_CHANGED)
