# Held replies: that of a read leaves the master only when it is known not to be stale (PML 5.2).
#
# A lease shows that, or a confirmation by a majority (log/confirmation.pyx), or a later write of the same connection
# that takes effect. If the mastership ends first, the replies are withdrawn, and the next master gets their requests.
# The reply to a PUBLISH also waits for its receipts (receipts.pyx).

# In Client.held, for each reply. Its request follows as it came, or the operation and commands of its transaction.
cdef struct HeldReply:
    uint32_t begin         # its offset in the output
    uint32_t end
    uint32_t request_size  # 0: the request is not repeated
    uint16_t database
    uint16_t is_exec

assert sizeof(HeldReply) == HELD_BYTES


cdef inline void replica_hold(ReplicaState *replica, Client *c, size_t before, const char *late) noexcept nogil:
    # Hold the reply that follows the first `before` bytes of the output, and all later ones. It answers the current
    # request, or the read `late`, which has waited in a batch.
    if connection_shown(c):
        client_push(&replica.held, c)
        c.can_withdraw = True
    c.round = 0 if c.stream.is_backed else log_next_round(&replica.log)
    if not replica.settings.quorum_reads or c.peer or log_quorum(&replica.log) == 1:
        c.can_withdraw = False
    elif db_unlikely(
        late != NULL or c.request.needs or c.hearing != HEARING_ALL or CONTAINERS[db_op_code(request_op(c))]
        or PUBLISHES[db_op_code(request_op(c))]
    ):
        held_note_other(c, before, late)
    else:   # the short way of a GET
        held_add(c, before, c.input.data + c.input.start, c.request.consume, False)


cdef inline void held_add(Client *c, size_t before, const char *request, size_t size, bint is_exec) noexcept nogil:
    cdef HeldReply reply = HeldReply(
        <uint32_t>before, <uint32_t>buf_size(&c.output), <uint32_t>size, <uint16_t>c.database, is_exec)
    cdef char *at
    debug_expect(before < buf_size(&c.output) == reply.end and not c.held.start, b"a held reply must be in the output")
    buf_reserve(&c.held, HELD_BYTES + size)
    at = c.held.data + c.held.end
    c.held.end += HELD_BYTES + size
    memcpy(at, &reply, HELD_BYTES)
    bytes_copy(at + HELD_BYTES, request, size)


cdef void held_note_other(Client *c, size_t before, const char *late) noexcept nogil:
    cdef const char *read = <const char *>request_op(c) if late == NULL else late
    cdef bint is_bound, selects = late == NULL and c.transaction == TRANSACTION_EXECUTED and not c.queue.is_withheld
    if selects or db_op_has(read, PUBLISHES) or c.hearing != HEARING_ALL:
        c.can_withdraw = False
    elif before == buf_size(&c.output):
        return   # a try that has found nothing has no reply, and a withheld one none yet
    elif late != NULL or c.waiter != NULL or c.request.needs & NEEDS_OUTCOME:
        held_add(c, before, read, 0, False)
    elif not client_is_exec(c):
        held_add(c, before, c.input.data + c.input.start, c.request.consume, False)
    else:   # the tests of watched keys were renewed by what this master knows, so they must not run at another one
        is_bound = db_op_code(read) == OP_SESSION or db_op_counted(db_op_arg(read), 0)
        held_add(c, before, read, 0 if is_bound else request_size(c), True)


cdef inline bint held_awaits(const ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether the client's next request has to wait: another read would delay the earlier replies.
    if not c.held_since:
        return c.held.end > FORWARD_BYTES_MAX
    return (
        0 < c.round < log_next_round(&replica.log) or 0 < c.awaited_serial <= replica.messages.serial
        or c.held.end > FORWARD_BYTES_MAX)


cdef inline bint held_is_covered(ReplicaState *replica) noexcept nogil:
    # Whether all that this master has read so far needs no confirmation.
    return log_quorum(&replica.log) == 1 if replica.settings.quorum_reads else log_may_read(&replica.log)


cdef bint replica_is_confirmed(ReplicaState *replica, uint64_t round) noexcept nogil:
    # See interfaces.ReplicaDriver.is_confirmed.
    return replica_serving(replica) and (round <= log_confirmed_round(&replica.log) or held_is_covered(replica))


cdef void held_release(ReplicaState *replica) noexcept nogil:
    # Let the replies go that may. The clock must have been sampled after their reads.
    cdef size_t count = buf_size(&replica.held) // sizeof(Client *)
    cdef bint covered, is_current
    cdef Client *c
    debug_expect(count > 0, b"there must be replies to release")
    if not replica_serving(replica):
        held_on_role(replica)
        return
    covered = held_is_covered(replica)
    while count:
        count -= 1
        c = client_pop(&replica.held)
        if c.sending == SENDING_HELD and c.connection != CONNECTION_GONE:
            c.held_since = c.held_since or replica.now
            if c.awaited_serial > replica.messages.serial:
                c.round = 0   # that frame leaves after its reads, so the receipts confirm those, too
            is_current = covered or c.round <= log_confirmed_round(&replica.log)
            if is_current and c.awaited_serial <= replica.messages.receipts.confirmed:
                held_let_go(replica, c)
            elif not c.pending and deadline_has_passed(replica, c, c.held_since):
                held_withdraw(replica, c, deadline_reason_for(replica, c))
            else:
                client_push(&replica.held, c)
                if not is_current and c.round == log_next_round(&replica.log):
                    log_want_round(&replica.log)
        client_unref(c)


cdef void held_on_role(ReplicaState *replica) noexcept nogil:
    # Decide about the replies of a mastership that has ended. Those before a write in flight wait for it.
    cdef size_t count = buf_size(&replica.held) // sizeof(Client *)
    cdef Client *c
    while count:
        count -= 1
        c = client_pop(&replica.held)
        if c.sending == SENDING_HELD and c.connection != CONNECTION_GONE:
            if c.round <= log_confirmed_round(&replica.log) and not c.awaited_serial:
                held_let_go(replica, c)
            elif c.pending and not (c.peer or c.awaited_serial):
                expect(not replica_serving(replica) or not connection_hears(c), b"a new epoch must follow all batches")
                client_push(&replica.held, c)
            else:
                held_withdraw(replica, c, MASTER_CHANGED)
        client_unref(c)


cdef inline void held_let_go(ReplicaState *replica, Client *c) noexcept nogil:
    connection_covered(c)
    client_forget_held(c)
    client_touch(replica, c)
    if c.connection == CONNECTION_WAITING:
        replica_queue(replica, c)


cdef void held_withdraw(ReplicaState *replica, Client *c, int reason) noexcept nogil:
    cdef const char *error = REPLY_ERR_NOT_DONE[reason]
    debug_expect(c.sending == SENDING_HELD, b"only a held reply can be withdrawn")
    if not c.can_withdraw or c.hearing != HEARING_ALL or c.is_bound:
        replica_end(replica, c, (reason != MASTER_CHANGED or c.writes > 0) and connection_hears(c), reason, False)
        return
    if c.waiter != NULL and c.waiter.state in (WAITER_DUE, WAITER_PARKED):   # it relies on what a try has read
        blocking_drop(replica, c)
        client_answer(c, RESP_REPLY, error)
    elif c.queue.is_withheld:   # its late notes have not run
        queue_drop_late(&c.queue)
        c.queue.next = c.database
        client_write_text(c, error)
    elif reason == MASTER_CHANGED and c.waiter == NULL:
        held_repeat_last(replica, c)
    held_refuse(c, error)
    held_let_go(replica, c)
    client_account(replica, c)
    if c.connection == CONNECTION_FULL:
        replica_queue(replica, c)


cdef inline size_t held_at(const Client *c, size_t at, HeldReply *reply) noexcept nogil:
    # Read the record at this offset, and return that of the next one.
    expect(at + HELD_BYTES <= buf_size(&c.held), b"a held reply must have its record")
    memcpy(reply, c.held.data + c.held.start + at, HELD_BYTES)
    return at + HELD_BYTES + reply.request_size


cdef void held_repeat_last(ReplicaState *replica, Client *c) noexcept nogil:
    # Only the reads at the end of the output: a later reply could not follow one that comes from the next master.
    cdef size_t at = 0, after, first = 0, begin = 0, end = 0, count = 0
    cdef HeldReply reply
    if c.connection not in (CONNECTION_OPEN, CONNECTION_DELAYED, CONNECTION_WAITING, CONNECTION_FULL):
        return
    while at < buf_size(&c.held):
        after = held_at(c, at, &reply)
        if not count or reply.begin != end:
            first, begin, count = at, reply.begin, 0
        at, end, count = after, reply.end, count + 1 if reply.request_size else 0
    if not count or end != buf_size(&c.output) or not connection_quiet(c):
        return
    debug_expect(count <= c.replies, b"each held reply must be counted")
    c.output.end = c.output.start + begin
    c.replies -= <uint32_t>count
    resuming_adopt(replica, c, count)
    at = first
    while at < buf_size(&c.held):
        after = held_at(c, at, &reply)
        held_keep(c, &reply, c.held.data + c.held.start + at + HELD_BYTES)
        at = after
    c.held.end = c.held.start + first


cdef void held_keep(Client *c, const HeldReply *reply, const char *request) noexcept nogil:
    # Add a request to those that the client's stream keeps.
    cdef RespParser parser
    cdef uint32_t database = c.database
    debug_expect(not buf_size(&c.stream.outbox), b"a client with held replies must forward nothing")
    if reply.is_exec:
        transaction_pack(c, request, reply.request_size)
    else:
        resp_init(&parser, reply.request_size, INSTANCE_MAX)
        expect(resp_next(&parser, request, reply.request_size) == RESP_REQUEST, b"a held request must be complete")
        forward_add_request(c, &parser, request)
        resp_free(&parser)
    c.database = reply.database
    unanswered_add(c, KEPT_PLAIN, buf_size(&c.stream.outbox), NULL, 0)
    c.database = database
    buf_clear(&c.stream.outbox)


cdef void held_refuse(Client *c, const char *error) noexcept nogil:
    # Put the error in the place of each held reply.
    cdef Buf before = c.output
    cdef size_t at = 0, done = 0
    cdef HeldReply reply
    if not buf_size(&c.held):
        return
    memset(&c.output, 0, sizeof(Buf))
    while at < buf_size(&c.held):
        at = held_at(c, at, &reply)
        expect(done <= reply.begin < reply.end <= buf_size(&before), b"held replies must be in the output, in order")
        buf_add(&c.output, before.data + before.start + done, reply.begin - done)
        buf_add(&c.output, error, strlen(error))
        count_error(c.counts, error, strlen(error))
        done = reply.end
    buf_add(&c.output, before.data + before.start + done, buf_size(&before) - done)
    buf_free(&before)
