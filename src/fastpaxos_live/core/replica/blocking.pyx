# Blocking requests: a client waits at the replica that has its connection (docs/internals/blocking.md).
#
# The request stays the client's current one. Each try executes it as an ordinary request, here or at the master. The
# reply of a try that found nothing is taken away, and waiters.pyx decides when the next one is due.

cdef inline char *blocking_pop(const char *op) noexcept nogil:
    cdef Item request
    if db_op_code(op) != OP_SESSION:
        return <char *>op
    db_item(op + OP_BYTES, &request)
    return <char *>request.value


cdef inline bint blocking_may_block(const char *op) noexcept nogil:
    # Whether the request of this operation waits if it finds nothing. In a MultiOp none does.
    op = blocking_pop(op)
    return BLOCKS[db_op_code(op)] and db_op_flags(op) & FLAG_BLOCKS != 0


# The request.
cdef bint blocking_execute(ReplicaState *replica, Client *c) noexcept nogil:
    # Take the next step of a request that may block; return whether it has its reply.
    debug_expect(c.peer or c.hint == NULL, b"only a forwarded client has a hint")
    if c.peer:
        return blocking_execute_forwarded(replica, c)
    if not connection_quiet(c):
        return False   # its replies give it a turn
    if c.waiter == NULL:
        if replica.waiters.places + db_op_count(blocking_pop(request_op(c))) > PLACES_MAX:
            return replica_refuse(replica, c, REPLY_ERR_MANY_WAITERS)
        c.waiter = waiters_join(replica, c, blocking_pop(request_op(c)))
        c.request.stuck_at = replica.now
        if blocking_queue_behind_rivals(replica, c.waiter):
            return False
    if not blocking_step(replica, c, c.waiter):
        return False
    blocking_drop(replica, c)
    c.request.kind = RESP_NOTHING   # the tap has seen it at its first try
    return True


cdef bint blocking_execute_forwarded(ReplicaState *replica, Client *c) noexcept nogil:
    debug_expect(c.waiter == NULL, b"a client waits only at the replica that has its connection")
    if hints_arrive(replica, c, blocking_pop(request_op(c))) and blocking_queue_behind_rivals(replica, c.hint):
        return False
    if c.hint != NULL and hints_yields(replica, c.hint):
        return request_park(replica, c, WAITS_TURN)
    if not blocking_send(replica, c):
        return False
    if c.hint != NULL:
        c.hint.state = WAITER_TRYING
    c.request.needs &= ~NEEDS_TRIES
    if c.attempt != TRY_FIRST:
        c.request.kind = RESP_NOTHING   # the tap has seen the first one
    return True


cdef bint blocking_queue_behind_rivals(ReplicaState *replica, Waiter *w) noexcept nogil:
    # Return whether waiters that came earlier have been woken, and run first.
    cdef uint32_t i
    waiters_serve(replica)
    for i in range(w.count):
        if w.places[i].line.woken:
            replica_queue(replica, w.client)
            return True
    return False


cdef bint blocking_step(ReplicaState *replica, Client *c, Waiter *w) noexcept nogil:
    cdef size_t before = buf_size(&c.output)
    cdef char end = 0
    if buf_size(&w.held):
        return blocking_release(replica, c, w)
    if w.state == WAITER_TRYING or w.state == WAITER_ANSWERED:
        return True   # nothing is outstanding, so the try has had a reply, or an error in its place
    if c.is_bound and w.is_blocked:
        proxied_tell_waiting(replica, c, w)
    # In silence, its pipeline would be sent again. A proxy must not get the refusal of a replica that stops.
    if (w.ending == UNBLOCK_CLOSE and c.writes) or (replica.stopping and c.is_bound):
        replica_close(replica, c, CLOSED)
        return False
    if w.ending == UNBLOCK_CLOSE or (w.is_blocked and c.has_hung_up):
        if c.is_bound and c.has_hung_up:
            replica_push(replica, c, CUT_PUSH, strlen(CUT_PUSH))   # so its proxy need not settle it
        blocking_drop(replica, c)
        connection_finish(c)   # later requests might take elements for a client that is gone, too
        client_touch(replica, c)
        return False
    if c.is_unchecked:
        access_check_again(replica, c)
        if not c.request.needs & NEEDS_TRIES:
            buf_add(&c.request.data, &end, 1)
            return replica_refuse(replica, c, request_op(c))
    if w.ending and c.sending == SENDING_HELD:
        return False   # a null says that its try was right to find nothing
    if w.ending == UNBLOCK_ERROR or (w.ending and db_op_code(db_unrecorded(&replica.dbs, request_op(c))) != OP_SESSION):
        if w.ending == UNBLOCK_ERROR:
            reply_text(client_begin_reply(c), REPLY_ERR_UNBLOCKED)
        else:
            reply_null_array(client_begin_reply(c), c.resp)
        count_reply(&replica.counts, &c.output, before, c.request.command)
        client_touch(replica, c)
        return True
    if w.ending:
        waiters_wake(replica, w)   # the session must keep the null, or a late copy of the request could still pop
    if w.state == WAITER_PARKED:
        waiters_rest(&replica.waiters, w)
        return request_park(replica, c, WAITS_KEY)
    if replica.postponing.mode and client_pause_takes(replica, c):
        return False
    if not w.ending and hints_yields(replica, w):
        return request_park(replica, c, WAITS_TURN)
    if not blocking_try(replica, c, w):
        return False
    return request_park(replica, c, WAITS_KEY) if w.state == WAITER_PARKED else connection_quiet(c)


cdef bint blocking_try(ReplicaState *replica, Client *c, Waiter *w) noexcept nogil:
    # Return False if it has to wait for admission.
    cdef size_t replied = buf_size(&c.output)
    cdef uint64_t work
    cdef bint is_sent
    debug_expect(w.state == WAITER_DUE, b"a waiter has one try at a time")
    if buf_size(&w.fruitless):
        blocking_replace_arguments(c, w)
    c.attempt = TRY_LAST if w.ending else TRY_WOKEN if w.is_blocked else TRY_FIRST
    c.caching = w.caching
    w.state, w.tried_at = WAITER_TRYING, replica.waiters.tick
    is_sent = blocking_send(replica, c)
    expect(c.waiter == w, b"a try must not end its connection at once")
    if not is_sent:
        w.state = WAITER_DUE
        return False
    c.request.waiting_since = c.request.reply_bound = c.request.new_keys = 0
    work = WORK_REQUEST + request_size(c)
    replica_charge(replica, work + buf_size(&c.output) - replied)
    if c.attempt == TRY_FIRST and tap_wants(&replica.tap, c, work):
        tap_take(replica, c, work, replied, False)
    return True


cdef bint blocking_send(ReplicaState *replica, Client *c) noexcept nogil:
    cdef int64_t arg = -1 - <int64_t>c.attempt
    debug_expect(c.attempt <= TRY_LAST, b"a try must be of a known kind")
    memcpy(blocking_pop(request_op(c)) + OPERATION_ARG_AT, &arg, sizeof(arg))
    return request_submit(replica, c)


cdef void blocking_replace_arguments(Client *c, Waiter *w) noexcept nogil:
    # The words of a fruitless reply replace the last arguments: so XREAD resolves `$` only once.
    cdef const char *data = c.input.data + c.input.start
    cdef const char *words = w.fruitless.data + 1
    cdef size_t size = u64_max(buf_size(&w.fruitless), 3) - 3, at, begun = 0
    cdef RespParser parser = c.parser
    cdef uint32_t count = 1, i
    cdef uint16_t command
    cdef Buf op
    for at in range(size):
        count += words[at] == c' '
    if count < parser.argc and not buf_size(&w.request):
        parser.args, parser.base = <RespArg *>memory_zeroed(parser.argc * sizeof(RespArg)), NULL
        reply_number(&w.request, b'*', parser.argc)
        for i in range(parser.argc):
            if i < parser.argc - count:
                parser.args[i].size = c.parser.args[i].size
                reply_bulk(&w.request, resp_arg(&c.parser, data, i), parser.args[i].size)
            else:
                while begun + parser.args[i].size < size and words[begun + parser.args[i].size] != c' ':
                    parser.args[i].size += 1
                reply_bulk(&w.request, words + begun, parser.args[i].size)
                begun += parser.args[i].size + 1
            parser.args[i].offset = buf_size(&w.request) - 2 - parser.args[i].size
        memset(&op, 0, sizeof(op))
        if resp_encode(&parser, w.request.data, c.resp, c.database, &op, &op, &command) <= RESP_WRITE and (
            blocking_may_block(op.data)
        ):
            op, c.request.data = c.request.data, op
        else:
            buf_clear(&w.request)
        buf_free(&op)
        free(parser.args)
        c.waiter_bytes += buf_size(&w.request)
    c.waiter_bytes -= buf_size(&w.fruitless)
    buf_trim(&w.fruitless, 0)


cdef bint blocking_take_reply(
    ReplicaState *replica, Client *c, const char *reply, size_t size, bint is_whole, uint64_t instance
) noexcept nogil:
    # Look at the reply to a try, or a part of it. Return True if the client must not get it, or not yet.
    # `instance`: the last one that another replica had applied when it replied, or 0.
    cdef Waiter *w = c.waiter
    if w.state != WAITER_TRYING or not size:
        return False
    debug_expect(w.client == c, b"a waiter must belong to its client")
    replica.waiters.behind = u64_max(replica.waiters.behind, instance)
    if not buf_size(&w.fruitless) and reply[0] != FRUITLESS:
        waiters_leave(replica, w)
        return is_whole and blocking_hold(replica, c, reply, size, instance)
    if buf_size(&w.fruitless) or not is_whole or size > 3:
        buf_add(&w.fruitless, reply, size)
        c.waiter_bytes += size
    if is_whole:
        waiters_park(replica, w)
        if c.request.kind == RESP_WRITE and c.writes:
            c.writes -= 1   # the try has taken nothing
    return True


cdef bint blocking_hold(
    ReplicaState *replica, Client *c, const char *reply, size_t size, uint64_t instance
) noexcept nogil:
    # A job must not reach a worker before the invalidations of what its producer wrote earlier. The reply of a read
    # can't wait: it has to precede the invalidation of its own key.
    cdef Waiter *w = c.waiter
    if not (c.marks & MARK_TRACKED and w.is_blocked and c.request.kind == RESP_WRITE):
        return False
    debug_expect(not buf_size(&w.held), b"a waiter has one reply")
    buf_add(&w.held, reply, size)
    w.held_instance, w.ends_at = instance, replica.now + HELD_REPLY_US
    c.waiter_bytes += size
    return True


cdef bint blocking_release(ReplicaState *replica, Client *c, Waiter *w) noexcept nogil:
    # The driver makes its pushes between two turns.
    cdef Waiters *all = &replica.waiters
    debug_expect(w.state == WAITER_ANSWERED, b"a waiter whose reply is held must have left its lines")
    if not w.held_turn and log_applied(&replica.log) >= w.held_instance:
        w.held_turn, all.wants_turn = all.turns + 1, True
    if not (0 < w.held_turn <= all.turns or replica.now >= w.ends_at or replica.stopping):
        return request_park(replica, c, WAITS_TURN)
    c.replies += 1
    buf_add(&c.output, w.held.data, buf_size(&w.held))
    client_touch(replica, c)
    return True


cdef void blocking_take_output(ReplicaState *replica, Client *c, size_t before) noexcept nogil:
    # The same for a reply that this replica has written after the first `before` bytes of the output.
    if blocking_take_reply(replica, c, c.output.data + c.output.start + before, buf_size(&c.output) - before, True, 0):
        c.output.end = c.output.start + before
        c.replies -= 1


cdef void blocking_drop(ReplicaState *replica, Client *c) noexcept nogil:
    # Forget the client's waiter or hint, if it has one.
    cdef Waiter *w = c.waiter
    hints_drop(replica, c)
    if w == NULL:
        return
    waiters_leave(replica, w)
    expect(w.listed.next == NULL and not w.deadline, b"nothing may refer to a waiter that is freed")
    buf_free(&w.fruitless)
    buf_free(&w.request)
    buf_free(&w.held)
    free(w.places)
    free(w)
    c.waiter, c.waiter_bytes, c.attempt, c.request.waits = NULL, 0, TRY_FIRST, WAITS_REPLIES


cdef bint blocking_unblock(ReplicaState *replica, Client *c, int how) noexcept nogil:
    # See `interfaces.ReplicaTools.unblock_client`.
    cdef Waiter *w = c.waiter
    if how == UNBLOCK_HUNG_UP:
        deadlines_note_hang_up(replica, c)
    if w == NULL or w.state == WAITER_ANSWERED or (w.state == WAITER_DUE and not w.is_blocked):
        return False
    if not w.ending and how != UNBLOCK_HUNG_UP:   # then a try that is under way decides whether it waits at all
        w.ending = how
    replica_queue(replica, c)
    return True


# All of them.
cdef void blocking_turn(ReplicaState *replica) noexcept nogil:
    # Look at the clock, and at reasons why nobody can wait here any more.
    waiters_time_out(replica)
    waiters_tell_master(replica)
    if replica.stopping:
        blocking_close_all(replica)
    waiters_serve(replica)


cdef void blocking_close_all(ReplicaState *replica) noexcept nogil:
    # Close the connection of each waiter, unless a try that is under way takes something.
    cdef Waiter *w = <Waiter *>replica.waiters.all.next.owner
    while w != NULL:
        blocking_unblock(replica, w.client, UNBLOCK_CLOSE)
        w = <Waiter *>w.listed.next.owner


cdef void blocking_on_users(ReplicaState *replica) noexcept nogil:
    # Let the waiters that may have lost their rights be checked again.
    cdef Waiter *w = <Waiter *>replica.waiters.all.next.owner
    while w != NULL:
        if w.client.is_guarded:
            replica_queue(replica, w.client)
        w = <Waiter *>w.listed.next.owner
