# Replies to requests, and the ends of connections that are owed one. Every reply is written where client_say returns,
# which counts it. If no reply is known to be right, the connection ends: nothing may follow a missing reply.

cdef enum:     # why a request has no result
    CHANGED
    LATE
    CUT_OFF
    NOT_TAKEN  # not reported to a forwarding replica
    FULL       # the disk is full; the outcome is always known

cdef extern from *:
    """
    #define NOT_DONE(reason) "-TRYAGAIN " reason ", nothing was done\\r\\n"
    #define UNKNOWN(reason) "-UNKNOWN " reason ", it is not known whether this was done\\r\\n"
    #define ERRORS(text) { \\
        text("the master changed"), text("no majority answered within write_timeout_ms"), \\
        text("the connection to the master broke"), text("the replies were not taken")}
    static const char *const ERR_NOT_DONE[] = ERRORS(NOT_DONE);
    static const char *const ERR_UNKNOWN[] = ERRORS(UNKNOWN);
    """
    const char **ERR_NOT_DONE
    const char **ERR_UNKNOWN


cdef inline Buf *client_say(Client *c) noexcept nogil:
    # Return the buffer for the next reply, which must be written at once and completely. NULL: the connection ends, and
    # takes no more.
    if not connection_hears(c):
        return NULL
    debug_expect(not host_away(c), b"a reply overtakes those of another replica")
    c.replies += 1
    return &c.output


cdef inline void client_end_with(Client *c, const char *reply, size_t size) noexcept nogil:
    # Write the last reply. The client's machine has just ended the connection, and asks for it.
    debug_expect(size > 0 and c.connection != CONNECTION_GONE, b"nothing is said, or nobody is there to hear it")
    c.replies += 1
    buf_add(&c.output, reply, size)
    if reply[0] == c'-':
        count_error(c.counts, reply)


cdef inline void client_write(Client *c, const char *reply, size_t size) noexcept nogil:
    if connection_hears(c):
        client_end_with(c, reply, size)


cdef inline void client_hear(Client *c, const char *reply, size_t size) noexcept nogil:
    # Note whether a transaction was executed, from the beginning of its reply: an array that is not null.
    if c.transaction == TRANSACTION_AWAITED and size > 1 and reply[0] == c'*' and reply[1] != c'-':
        connection_executed(c)


cdef inline void client_relay(Client *c, const char *payload, size_t size, uint32_t count) noexcept nogil:
    # Add replies that another replica wrote: the last bytes of `count` replies, and perhaps the beginning of another.
    debug_expect(count <= c.forwarded, b"more replies come than requests were forwarded")
    client_hear(c, payload, size)
    buf_add(&c.output, payload, size)
    c.replies += count
    if count:
        connection_whole(c)
    elif size:
        connection_part(c)


cdef inline void client_drop_replies(Client *c) noexcept nogil:
    # Drop replies that must never be sent. The connection has to end.
    buf_leave(&c.output)
    c.replies = 0
    c.audible = 0


cdef inline void replica_count(
    ReplicaState *replica, Client *c, uint16_t command, const char *read, size_t size, const Buf *output, size_t before
) noexcept nogil:
    # Count the errors in the reply to a read, which was written after the first `before` bytes.
    client_hear(c, output.data + output.start + before, buf_size(output) - before)
    count_reply(&replica.counts, output, before, command)
    if buf_size(&replica.dbs.shared.failures):
        count_failures(
            &replica.counts, &replica.dbs.shared.failures, read + db_op_size(read), size - db_op_size(read))


# The outcome of a batch.
cdef void replica_apply_with_hooks(ReplicaState *replica, const char *value, size_t size, Batch *b) noexcept nogil:
    cdef size_t at = VALUE_BYTES
    cdef size_t next = b.hooks.start
    cdef Hook *hook
    cdef Client *c
    cdef Buf *output
    cdef size_t before
    cdef DbPrefetch ahead
    db_prefetch_begin(&replica.dbs, &ahead, value + at, value + size)
    while next < b.hooks.end:
        hook = <Hook *>(b.hooks.data + next)
        c = hook.client
        output = client_say(c)
        before = buf_size(output) if output != NULL else 0
        if hook.kind == WRITE_HOOK:
            expect(at < size, b"more clients wait for a value than it has operations")
            db_prefetch_step(&replica.dbs, &ahead)
            db_run(&replica.dbs, value + at, replica.time_ms, c.resp, output)
            at += db_op_size(value + at)
            if output != NULL:
                client_hear(c, output.data + output.start + before, buf_size(output) - before)
            count_reply(&replica.counts, output, before, hook.command)
            if buf_size(&replica.dbs.shared.failures):
                count_failures(
                    &replica.counts, &replica.dbs.shared.failures, b.extra.data + hook.offset, hook.size)
        elif output != NULL:
            if hook.kind == LITERAL_HOOK:
                buf_add(output, b.extra.data + hook.offset, hook.size)
                count_known(&replica.counts, output, before)
            elif hook.kind == LATE_READ_HOOK and not replica_serving(replica):
                # The read may have come after another master served newer values.
                buf_add(output, ERR_NOT_DONE[CHANGED], strlen(ERR_NOT_DONE[CHANGED]))
                count_known(&replica.counts, output, before)
            else:
                db_run(&replica.dbs, b.extra.data + hook.offset, replica.time_ms, c.resp, output)
                replica_count(replica, c, hook.command, b.extra.data + hook.offset, hook.size, output, before)
                replica.reads += 1
                if hook.kind == LATE_READ_HOOK:
                    replica_hold(replica, c)  # the same may hold here, if the lease has ended
        client_reply_done(replica, c)
        next += sizeof(Hook)


cdef bint replica_hook_read(ReplicaState *replica, Client *c, Batch *b, int kind) noexcept nogil:
    # Hook the client's read into this batch, if both have room for it and its reply.
    cdef uint64_t bound
    debug_expect(buf_size(&c.data) > 0, b"a read asks for nothing")
    if c.hooked_reads == HOOKED_READS_MAX:
        return False
    if c.wanted and batch_refuses(b, c.wanted, c.waiting_since):
        return False   # to find the bound again may take long
    bound = replica_reply_bound(replica, c) + buf_size(&c.data)
    if c.pending and c.hooked_bytes + bound > HOOKED_BYTES_MAX:
        return False
    if not batch_gives(b, bound, c.waiting_since):
        c.wanted = bound
        return False
    c.hooked_reads += 1
    c.hooked_bytes += bound
    batch_open_at(b, replica.now)
    batch_hook(b, kind, c, c.command, c.data.data, buf_size(&c.data))
    if client_is_exec(c):
        watch_renew(replica, b.extra.data + b.extra.end - buf_size(&c.data), buf_size(&replica.open.body), False)
    return True


cdef inline const char *hook_error(const Batch *b, const Hook *hook, int reason, size_t *size) noexcept nogil:
    # Return the reply of a hook whose batch has no effect.
    cdef const char *text
    if hook.kind == LITERAL_HOOK:
        size[0] = hook.size
        return b.extra.data + hook.offset
    text = ERR_DISK_FULL if reason == FULL else ERR_NOT_DONE[reason]
    size[0] = strlen(text)
    return text


cdef void replica_fail(ReplicaState *replica, Batch *b) noexcept nogil:
    # Another value was chosen in its place, so these operations were definitely not applied.
    cdef size_t next = b.hooks.start, size
    cdef Hook *hook
    cdef const char *reply
    while next < b.hooks.end:
        hook = <Hook *>(b.hooks.data + next)
        reply = hook_error(b, hook, CHANGED, &size)
        client_write(hook.client, reply, size)
        client_reply_done(replica, hook.client)
        next += sizeof(Hook)


cdef void replica_fail_open(ReplicaState *replica, int reason) noexcept nogil:
    # Fail the open batch, which will not be proposed. A client that still waits for values in flight gets its reply
    # after them.
    cdef Batch *b = replica.open
    cdef Batch *last = NULL
    cdef size_t next = b.hooks.start, size
    cdef Hook *hook
    cdef Client *c
    cdef uint32_t i
    cdef const char *reply
    replica.open = batch_new()
    for i in range(SLOTS):
        if replica.flights[i] != NULL and (last == NULL or last.instance < replica.flights[i].instance):
            last = replica.flights[i]
    while next < b.hooks.end:
        expect((<Hook *>(b.hooks.data + next)).client.pending > 0, b"a client does not wait for its place")
        (<Hook *>(b.hooks.data + next)).client.pending -= 1
        next += sizeof(Hook)
    next = b.hooks.start
    while next < b.hooks.end:
        hook = <Hook *>(b.hooks.data + next)
        c = hook.client
        reply = hook_error(b, hook, reason, &size)
        if reason == FULL and hook.kind == READ_HOOK:
            replica_read_all_the_same(replica, hook, last, b.extra.data + hook.offset)
        elif c.pending and last != NULL:
            batch_hook(last, LITERAL_HOOK, c, hook.command, reply, size)
        else:
            client_write(c, reply, size)
        next += sizeof(Hook)
    next = b.hooks.start
    while next < b.hooks.end:   # now that all replies are written: the connection may end here
        c = (<Hook *>(b.hooks.data + next)).client
        client_mark_ready(replica, c)
        client_resume(replica, c)
        next += sizeof(Hook)
    batch_free(b)


cdef void replica_read_all_the_same(
    ReplicaState *replica, const Hook *hook, Batch *last, const char *op
) noexcept nogil:
    # Answer a read that was queued after writes for which the disk has no room.
    cdef Client *c = hook.client
    cdef Buf *output
    cdef size_t before
    expect(replica_serving(replica), b"a read is answered by a replica that is not the master")
    if c.pending and last != NULL:
        batch_hook(last, LATE_READ_HOOK, c, hook.command, op, hook.size)
    elif db_is_due(&replica.dbs, op, replica_clock_ms(replica)):
        client_write(c, ERR_DISK_FULL, strlen(ERR_DISK_FULL))   # the value that would carry the time has no room either
    else:
        output = client_say(c)
        if output == NULL:
            return
        before = buf_size(output)
        db_run(&replica.dbs, op, replica_shown_ms(replica), c.resp, output)
        replica_count(replica, c, hook.command, op, hook.size, output, before)
        replica.reads += 1
        replica_hold(replica, c)


cdef inline void client_reply_done(ReplicaState *replica, Client *c) noexcept nogil:
    expect(c.pending > 0, b"a client gets more replies than it waits for")
    c.pending -= 1
    client_mark_ready(replica, c)
    client_resume(replica, c)


cdef void client_resume(ReplicaState *replica, Client *c) noexcept nogil:
    # No earlier request of the client is outstanding any more, so the next one may proceed.
    cdef int what
    debug_expect(c.hooked_reads <= HOOKED_READS_MAX, b"more reads of a client have places than may")
    if c.connection == CONNECTION_GONE or not connection_quiet(c):
        return
    c.batch = NULL
    c.hooked_reads = 0
    c.hooked_bytes = 0
    c.forward_bytes = 0
    what = connection_settled(c)
    if what & DO_OMIT:
        replica_omit(replica, c)
    if what & DO_LAST:
        if c.parser.error != NULL:
            client_end_with(c, b"-ERR ", 5)
            buf_add(&c.output, c.parser.error, strlen(c.parser.error))
            buf_add(&c.output, b"\r\n", 2)
        client_mark_ready(replica, c)
    elif what & DO_QUEUE:
        replica_queue(replica, c)


# Replies that leave the buffer.
cdef void replica_emptied(ReplicaState *replica, Client *c) noexcept nogil:
    # Nothing is left to be sent, so the client's requests may go on, and the master may send more replies.
    debug_expect(not buf_size(&c.output), b"replies are forgotten that were not sent")
    buf_rest(&c.output, IDLE_BYTES)
    c.replies = 0
    if c.connection == CONNECTION_FULL or replica_must_report(c):
        replica_queue(replica, c)


cdef void replica_omit(ReplicaState *replica, Client *c) noexcept nogil:
    # Discard the replies that the client does not want.
    expect(c.audible <= buf_size(&c.output), b"a client wants more replies than there are")
    c.omitted += buf_size(&c.output) - c.audible
    c.output.end = c.output.start + c.audible
    if not c.audible:
        replica_emptied(replica, c)


cdef void replica_mute(ReplicaState *replica, Client *c, int how) noexcept nogil:
    # Choose the replies that the client gets from here on: see _api.Replica.mute_client.
    expect(connection_quiet(c), b"a client chooses its replies before it has the earlier ones")
    if c.hearing != HEARING_ALL:
        replica_omit(replica, c)
    if how == 0:
        connection_unmute(c)
    elif how == 1:
        connection_skip(c)
    else:
        connection_mute(c)
    c.audible = buf_size(&c.output)


# Ends.
cdef void replica_not_done(ReplicaState *replica, Client *c, uint32_t count, int reason) noexcept nogil:
    # Answer the next `count` requests, which no other replica has seen.
    cdef uint32_t _
    for _ in range(count):
        client_write(c, ERR_NOT_DONE[reason], strlen(ERR_NOT_DONE[reason]))
    client_mark_ready(replica, c)
    client_resume(replica, c)


cdef void client_fail_unknown(ReplicaState *replica, Client *c, int reason) noexcept nogil:
    # The outcome of this client's requests is unknown. After a reply that says so the connection ends.
    cdef int what = connection_lost(c)
    if what & DO_TELL:
        client_end_with(c, ERR_UNKNOWN[reason], strlen(ERR_UNKNOWN[reason]))
    replica_ended(replica, c, what, reason)


cdef void replica_close(ReplicaState *replica, Client *c, int reason) noexcept nogil:
    # End the connection. Replies of reads that no lease covered are never sent.
    replica_ended(replica, c, connection_close(c), reason)


cdef inline void replica_ended(ReplicaState *replica, Client *c, int what, int reason) noexcept nogil:
    expect(reason < FULL, b"a connection ends for a reason that nothing can be said of")
    if what & DO_DROP:
        client_drop_replies(c)
    if what & DO_LOOK:
        c.reason = reason
        client_mark_ready(replica, c)


# Time.
cdef void replica_time_out(ReplicaState *replica) noexcept nogil:
    # No client waits much longer than write_timeout. A proposed value may still be chosen; the open batch is dropped.
    cdef uint64_t limit = replica.settings.write_timeout_us, instance
    cdef Batch *b
    cdef size_t at
    if replica.now < replica.check_at:
        return
    replica.check_at = replica.now + limit // 10
    for instance in range(log_applied(&replica.log) + 1, log_applied(&replica.log) + 1 + SLOTS):
        b = replica.flights[instance % SLOTS]
        if b == NULL or replica.now - b.sealed_us <= limit:
            continue
        debug_expect(b.instance == instance, b"a batch has the place of another one")
        replica.flights[instance % SLOTS] = NULL
        replica_keep_growth(replica, b)
        at = b.hooks.start
        while at < b.hooks.end:
            client_fail_unknown(replica, (<Hook *>(b.hooks.data + at)).client, LATE)
            at += sizeof(Hook)
        batch_free(b)
        replica_weigh_flights(replica)
    if buf_size(&replica.open.hooks) and replica.now - replica.open.opened_us > limit:
        replica_fail_open(replica, LATE)
    replica_time_out_streams(replica, limit + limit // 8)   # later than on the master, whose answer is more precise
