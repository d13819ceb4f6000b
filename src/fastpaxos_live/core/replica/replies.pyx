# Replies, in the order of their requests, and the end of connections that still wait for one.
#
# Many client libraries send a request again if its connection ends without a reply, and some send its whole pipeline
# again. So a connection ends in silence only if that repeats no write. Otherwise each request that has arrived gets
# an error: UNKNOWN if it has begun, else TRYAGAIN. Nothing else follows a missing reply.

cdef enum:     # why a request has no result
    MASTER_CHANGED
    TIMED_OUT
    CUT_OFF
    NOT_READ   # the origin of a stream sees this as CUT_OFF
    CLOSED     # likewise
    NO_MAJORITY  # likewise
    LOG_STUCK  # likewise
    GIVEN_UP   # only the replica of the client knows that
    DISK_FULL  # the outcome is always known


# Writing replies.
cdef inline Buf *client_begin_reply(Client *c) noexcept nogil:
    # Return the buffer for the next reply, which must be written at once and completely. NULL: the connection ends, and
    # takes no more.
    if not connection_hears(c):
        return NULL
    debug_expect(not host_away(c), b"a local reply must not overtake forwarded ones")
    c.replies += 1
    return &c.output


cdef inline const char *replica_disk_error(const ReplicaState *replica) noexcept nogil:
    # Return the reply to a request that the log can't take.
    return REPLY_ERR_DISK_LOST if replica.is_disk_lost else REPLY_ERR_DISK_FULL


cdef inline void client_write_last(Client *c, const char *reply, size_t size) noexcept nogil:
    # Write the last reply. The client's machine has just ended the connection, and asks for it.
    debug_expect(size > 0 and c.connection != CONNECTION_GONE, b"a reply needs bytes and a connection")
    c.replies += 1
    buf_add(&c.output, reply, size)
    if reply[0] == c'-':
        count_error(c.counts, reply, size)


cdef inline void client_write(Client *c, const char *reply, size_t size) noexcept nogil:
    if connection_hears(c):
        client_write_last(c, reply, size)


cdef inline void client_write_text(Client *c, const char *reply) noexcept nogil:
    client_write(c, reply, strlen(reply))


cdef inline void client_note_exec_reply(Client *c, size_t size, uint32_t count) noexcept nogil:
    # Look at the last bytes of the output, which complete `count` replies, if a transaction's outcome is awaited.
    if db_unlikely(c.transaction != TRANSACTION_OUTSIDE):
        client_note_outcome(c, size, count)


cdef void client_note_outcome(Client *c, size_t size, uint32_t count) noexcept nogil:
    # It was executed if its reply is an array that is not null. If it has late notes, that reply is withheld.
    cdef const char *reply = c.output.data + c.output.end - size
    debug_expect(size <= buf_size(&c.output) and count <= c.replies, b"the reply must be in the output")
    if c.transaction == TRANSACTION_AWAITED and size > 1 and reply[0] == c'*' and reply[1] != c'-':
        connection_executed(c)
    if c.transaction == TRANSACTION_EXECUTED and buf_size(&c.queue.late):
        buf_add(&c.queue.late, reply, size)
        c.queue.is_withheld = True
        c.replies -= count
        c.output.end -= size


cdef inline void client_drop_replies(Client *c) noexcept nogil:
    # Drop replies that must never be sent. The connection has to end.
    buf_leave(&c.output)
    c.replies = 0
    c.unmuted = 0
    c.unknowns_owed = 0
    client_forget_held(c)


cdef inline void client_forget_held(Client *c) noexcept nogil:
    buf_clear(&c.held)
    buf_rest(&c.held, IDLE_BYTES)
    c.held_since = c.awaited_serial = 0


cdef bint replica_reply(ReplicaState *replica, Client *c, const char *reply, size_t size) noexcept nogil:
    cdef int what = connection_reply(c)
    cdef size_t bytes = size + sizeof(Hook)
    if what == DO_HOOK:
        expect(c.batch != NULL, b"a deferred reply needs a batch")
        if c.hooked_bytes + bytes > HOOKED_BYTES_MAX or not batch_reserve(c.batch, bytes, 0):
            return False
        c.hooked_bytes += bytes
        batch_hook(c.batch, LITERAL_HOOK, c, c.request.command, reply, size)
    elif what:
        client_write(c, reply, size)
        client_touch(replica, c)
    return what != 0


cdef void replica_run_rare_read(
    ReplicaState *replica, Client *c, const char *read, uint64_t time_ms, Buf *output
) noexcept nogil:
    cdef uint64_t log_ms = replica.dbs.shared.time_ms
    if db_is_replica(&replica.dbs):
        time_ms = replica.dbs.shared.time_ms = replica_stamp_ms(replica)
    if c.marks:
        pushes_run_marked(replica, c, read, time_ms, output)
    else:
        db_run(&replica.dbs, read, time_ms, c.resp, output)
    replica.dbs.shared.time_ms = log_ms


cdef inline void replica_answer_read(
    ReplicaState *replica, Client *c, uint16_t command, const char *read, size_t size, uint64_t time_ms, bint hold
) noexcept nogil:
    # Execute a read, and write its reply, unless the connection ends. `hold`: it may be stale.
    cdef Buf *output = client_begin_reply(c)
    cdef size_t before
    if output == NULL:
        if db_op_has(read, PUBLISHES):
            replica.messages.reader = c
            db_run(&replica.dbs, read, time_ms, c.resp, NULL)
            replica.messages.reader = NULL
        return
    debug_expect(size >= db_op_size(read), b"a read must be complete")
    before = buf_size(output)
    replica.dbs.lone_read, replica.messages.reader = read, c
    if db_unlikely(c.marks | replica.dbs.shared.is_time_held):
        replica_run_rare_read(replica, c, read, time_ms, output)
    else:
        db_run(&replica.dbs, read, time_ms, c.resp, output)
    replica.dbs.lone_read, replica.messages.reader = NULL, NULL
    count_reply(&replica.counts, output, before, command)
    client_note_exec_reply(c, buf_size(output) - before, 1)
    if buf_size(&replica.dbs.shared.failures):
        count_failures(&replica.counts, &replica.dbs.shared.failures, read + db_op_size(read), size - db_op_size(read))
    if db_unlikely(c.waiter != NULL):
        blocking_take_output(replica, c, before)
    replica.reads += 1
    if hold or c.awaited_serial > replica.messages.serial:
        replica_hold(replica, c, before, <const char *>NULL if read == request_op(c) else read)


cdef void client_resume(ReplicaState *replica, Client *c) noexcept nogil:
    # No earlier request of the client is outstanding any more, so the next one may proceed.
    cdef int what
    if c.connection == CONNECTION_GONE or not connection_quiet(c):
        return
    c.batch = NULL
    c.hooked_bytes = 0
    c.stream.request_bytes = 0
    what = connection_settled(c)
    if what & DO_OMIT:
        replica_omit(replica, c)
    if what & DO_FLUSH and not c.queue.is_withheld:
        replica_flush_pushes(replica, c)
    if what & DO_LAST:
        if c.parser.error != NULL:
            client_write_last(c, b"-ERR ", 5)
            buf_add(&c.output, c.parser.error, strlen(c.parser.error))
            buf_add(&c.output, b"\r\n", 2)
        client_touch(replica, c)
    elif what & DO_QUEUE:
        replica_queue(replica, c)


# Pushes.
cdef size_t replica_push(ReplicaState *replica, Client *c, const char *data, size_t size) noexcept nogil:
    # See interfaces.ReplicaDriver.push.
    cdef int what = connection_push(c) if size else 0
    debug_expect(not c.peer, b"only a local client gets pushes")
    if what & DO_DEFER or (what and c.queue.is_withheld):
        buf_add(&c.pushes, data, size)
    elif what:
        replica_write_push(replica, c, data, size)
    client_account(replica, c)
    return buf_size(&c.output) + buf_size(&c.pushes)


cdef void replica_flush_pushes(ReplicaState *replica, Client *c) noexcept nogil:
    # Write the pushes that have waited for replies.
    replica_write_push(replica, c, c.pushes.data + c.pushes.start, buf_size(&c.pushes))
    buf_leave(&c.pushes)


cdef void replica_write_push(ReplicaState *replica, Client *c, const char *data, size_t size) noexcept nogil:
    expect(c.sending != SENDING_CUT, b"a push must not be inside a reply")
    if c.hearing != HEARING_ALL:
        replica_omit(replica, c)
        c.unmuted += size
    buf_add(&c.output, data, size)
    client_touch(replica, c)


# Replies that leave the buffer.
cdef void replica_on_drained(ReplicaState *replica, Client *c) noexcept nogil:
    # Nothing is left to be sent, so the client's requests may go on, and the master may send more replies.
    debug_expect(not buf_size(&c.output), b"a drained client must have no output")
    buf_rest(&c.output, IDLE_BYTES)
    c.replies = 0
    if c.connection == CONNECTION_FULL or forward_must_report(c):
        replica_queue(replica, c)
    if not c.writes | c.may_continue:   # reads pay for no more than this
        if c.request.kind == RESP_NOTHING:
            c.pipeline_bytes = 0
    elif c.pipeline_bytes and client_is_idle(c):
        c.may_continue = c.pipeline_bytes >= PIPELINE_BYTES
        c.writes = c.pipeline_bytes = 0
    if db_unlikely(c.is_dismissed | c.unknowns_owed):
        if c.unknowns_owed:
            client_tell(c)
            client_account(replica, c)
        replica_let_go(replica, c)


cdef void replica_omit(ReplicaState *replica, Client *c) noexcept nogil:
    # Discard the replies that the client has turned off.
    expect(c.unmuted <= buf_size(&c.output), b"unmuted bytes must be within the output")
    c.omitted += buf_size(&c.output) - c.unmuted
    c.output.end = c.output.start + c.unmuted
    if not c.unmuted:
        replica_on_drained(replica, c)


cdef void replica_mute(ReplicaState *replica, Client *c, int how) noexcept nogil:
    # Execute CLIENT REPLY: see interfaces.Replica.mute_client.
    expect(connection_quiet(c), b"CLIENT REPLY must wait for earlier replies")
    if c.hearing != HEARING_ALL:
        replica_omit(replica, c)
    if how == 0:
        connection_unmute(c)
    elif how == 1:
        connection_skip(c)
    else:
        connection_mute(c)
    c.can_withdraw = False   # a request without a reply may come between two held ones
    c.unmuted, c.ignores_replies = buf_size(&c.output), c.hearing != HEARING_ALL


# The end of a connection.
cdef inline uint64_t client_open_requests(const Client *c) noexcept nogil:
    # Return the number of requests that have begun, and have no reply in the output yet.
    cdef bint is_popped = c.waiter != NULL and buf_size(&c.waiter.held) > 0
    return <uint64_t>c.pending + c.stream.unanswered + c.stream.unsent + is_popped


cdef uint64_t client_waiting_requests(const Client *c, uint64_t most) noexcept nogil:
    # Return how many complete requests have arrived and not begun, up to about `most`.
    cdef bint has_begun = c.transaction == TRANSACTION_AWAITED or c.transaction == TRANSACTION_EXECUTED
    cdef const char *data = c.input.data + c.input.start
    cdef size_t at = c.request.consume
    cdef uint64_t count
    cdef RespParser parser
    cdef int status
    has_begun |= c.waiter != NULL and (c.waiter.state == WAITER_TRYING or c.waiter.state == WAITER_ANSWERED)
    count = c.request.kind != RESP_NOTHING and not has_begun
    resp_init(&parser, c.parser.value_bytes_max, c.parser.request_bytes_max)
    while count < most and not c.parser.left and at < buf_size(&c.input):
        status = resp_next(&parser, data + at, buf_size(&c.input) - at)
        if status != RESP_REQUEST and status != RESP_TOO_LARGE:
            break
        count += not (c.is_bound and status == RESP_REQUEST and proxied_is_step(&parser, data + at))
        at += parser.consumed
    resp_free(&parser)
    return count


cdef inline bint client_is_idle(const Client *c) noexcept nogil:
    # Whether each request that has arrived has its reply. A waiter's request is the current one.
    if c.request.kind != RESP_NOTHING or c.connection == CONNECTION_CALLING or host_owed(c) or host_away(c):
        return False
    return buf_size(&c.input) == c.request.consume and not c.parser.left


cdef void client_fail_unknown(ReplicaState *replica, Client *c, int reason) noexcept nogil:
    # End a connection whose requests have an unknown outcome. The last replies say so, also to reads.
    replica_end(replica, c, True, reason, False)


cdef void replica_close(ReplicaState *replica, Client *c, int reason) noexcept nogil:
    # End a connection, in silence unless its pipeline has writes. Replies that no lease covers are never sent.
    replica_end(replica, c, c.writes > 0 and connection_hears(c), reason, False)


cdef bint replica_close_bound(ReplicaState *replica, const Batch *b) noexcept nogil:
    # Close the bound connections that wait for a batch that has no effect. Return whether it has any.
    cdef bint has_any = False
    cdef Client *c
    cdef size_t i
    for i in range(batch_hook_count(b)):
        c = batch_hooks(b)[i].client
        has_any |= c.is_bound
        if c.is_bound and connection_hears(c):
            replica_close(replica, c, MASTER_CHANGED)
    return has_any


cdef void replica_let_go(ReplicaState *replica, Client *c) noexcept nogil:
    # Close the connection of a dismissed client, if it could send its whole pipeline again without harm.
    if not c.is_dismissed or c.writes or c.may_continue or buf_size(&c.output) or buf_size(&c.pushes):
        return
    debug_expect(not c.peer, b"only a local client is dismissed")
    if c.hearing != HEARING_ALL:
        return   # a client without replies would lose its next writes unawares
    if c.connection != CONNECTION_CALLING and connection_hears(c):
        replica_close(replica, c, CLOSED)


cdef void replica_end(ReplicaState *replica, Client *c, bint is_lost, int reason, bint drops_replies) noexcept nogil:
    # End a connection. `is_lost`: its unanswered requests get errors first.
    cdef uint64_t unknown = u64_max(client_open_requests(c) + (c.connection == CONNECTION_CALLING), c.queue.is_withheld)
    cdef int what = connection_lost(c) if is_lost else connection_close(c)
    cdef bint tells = what & DO_TELL != 0 and not c.is_bound   # a proxy settles its step instead
    expect(reason < DISK_FULL, b"a connection's end reason must have an error text")
    if what & DO_DROP or drops_replies:
        unknown += c.replies
        tells = tells and not c.is_within_reply   # an error would pass for data there
        client_drop_replies(c)
    if tells:
        c.unknowns_owed = unknown if c.hearing == HEARING_ALL else u64_min(unknown, UNKNOWNS_MAX)
        c.untried = client_waiting_requests(c, UNKNOWNS_MAX) if c.writes else 0
        c.told_reason = reason
        client_tell(c)
    if what & DO_LOOK:
        blocking_drop(replica, c)
        c.stream.end_reason = reason
        client_touch(replica, c)


cdef void client_tell(Client *c) noexcept nogil:
    # Write the next part of the last errors. They may be many times longer than their requests.
    cdef uint32_t count = u64_min(c.unknowns_owed, UNKNOWNS_MAX)
    cdef uint32_t untried = 0 if c.unknowns_owed > count else c.untried
    c.unknowns_owed -= count
    for _ in range(count):
        client_write_last(c, REPLY_ERR_UNKNOWN[c.told_reason], strlen(REPLY_ERR_UNKNOWN[c.told_reason]))
    for _ in range(untried):
        client_write_last(c, REPLY_ERR_NOT_DONE[c.told_reason], strlen(REPLY_ERR_NOT_DONE[c.told_reason]))
