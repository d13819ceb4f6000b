# Parses requests, and passes them through their stages, one after the other on each connection.
#
# The stages are, in order: rights, CLIENT PAUSE, blocking try, a client that has given up, level, and stop or
# hand-over. A follower then routes the request. The master checks it against its cluster, and runs it as a read, script
# or write. Each stage passes the request on, ends it, or parks it with a reason. A parked request begins again at the
# first stage.
#
# A request is answered at once only if no earlier one of its connection is outstanding. Otherwise its reply is
# deferred: it becomes a hook, which runs when the batch of the outstanding requests is applied.

cdef enum:
    LONG_REPLY_BYTES = 16 << 10

cdef enum Parsing:
    STOPPED
    PARSED
    SKIPPED   # a proxy's STEP, or a request behind a cut


cdef void replica_run(ReplicaState *replica, Client *c) noexcept nogil:
    # Execute a client's requests until all are done, one has to wait, or the turn's work budget is spent.
    cdef DbPrefetch ahead
    cdef size_t replied
    cdef uint64_t work
    cdef bint fresh
    cdef Parsing parsed
    ahead.next = NULL
    ahead.slots = ahead.entries = 0
    if not connection_hears(c):
        return
    replica_charge(replica, WORK_TRY)
    log_before_lap(&replica.log, 0)
    forward_report(replica, c)
    if connection_turn(c):
        client_touch(replica, c)
    while c.connection == CONNECTION_OPEN:
        # A blocked client (BLPOP and the like) never yields, or it would lose its place in the line for a key.
        if replica_is_busy(replica) and c.waiter == NULL:
            connection_busy(c)
            replica_queue(replica, c)
            break
        if db_unlikely(client_unread_bytes(c) > LONG_REPLY_BYTES):
            # Unread replies stop a client, unless it is blocked: that would hold up the line for its keys.
            if client_unread_bytes(c) > OUTPUT_BYTES_MAX and c.waiter == NULL:
                connection_untaken(c)
                break
            if buf_size(&c.output) > <size_t>LONG_REPLY_BYTES * c.replies:
                client_expect_replies(c)
        client_look_ahead(c, &replica.dbs, &ahead)
        fresh = c.request.kind == RESP_NOTHING
        if not fresh:
            local_renew(replica, c)
        elif (parsed := replica_parse(replica, c)) != PARSED:
            if parsed == SKIPPED:
                continue
            break
        log_lap(&replica.log, DOING_PARSING, c.request.command, c.request.consume)
        replied = buf_size(&c.output)
        if not request_execute(replica, c):
            if fresh:
                c.request.stuck_at = replica.now
            if fresh or request_looks_up(c):   # a request that must wait has still cost parsing or lookups
                replica_charge_request(replica, c, 0)
            log_lap(&replica.log, request_activity(c), c.request.command, 0)
            connection_stuck(c)
            break
        work = replica_charge_request(replica, c, buf_size(&c.output) - replied + replica_scanned_bytes(replica, c))
        if log_wants_lap(&replica.log, work):
            log_lap(&replica.log, request_activity(c), c.request.command, work)
        if tap_wants(&replica.tap, c, work):
            tap_take(replica, c, work, replied, fresh)
        if db_unlikely(c.is_bound):
            proxied_note_reply(c, replied)
        c.request.kind = RESP_NOTHING
        c.request.waiting_since = c.request.reply_bound = c.request.new_keys = 0
        if c.connection != CONNECTION_CALLING:
            expect(c.request.consume <= buf_size(&c.input), b"a parsed request must be within the input")
            buf_take(&c.input, c.request.consume)
            c.request.consume = 0
        if c.hearing != HEARING_ALL and connection_begun(c):
            replica_omit(replica, c)
    forward_flush(replica, c)
    client_shrink(c)
    client_account(replica, c)


cdef inline Activity request_activity(const Client *c) noexcept nogil:
    return DOING_READ if c.request.kind == RESP_READ else DOING_BATCHING


cdef inline bint request_looks_up(const Client *c) noexcept nogil:
    # Whether an attempt to execute the request may have looked up its keys.
    return c.request.needs & NEEDS_OUTCOME != 0 if db_unlikely(c.request.needs) else c.request.kind == RESP_READ


cdef inline uint64_t replica_scanned_bytes(ReplicaState *replica, Client *c) noexcept nogil:
    # Return the work for the values that a read has scanned without returning them.
    if not request_looks_up(c) or not db_takes_long(request_op(c)):
        return 0
    return db_read_work(&replica.dbs, request_op(c))


cdef inline uint64_t replica_charge_request(ReplicaState *replica, Client *c, size_t replied) noexcept nogil:
    cdef uint64_t work = WORK_REQUEST + <uint64_t>WORK_ARGUMENT * c.parser.argc + replied
    cdef bint is_copied = c.request.kind == RESP_WRITE and not c.request.needs
    # A write's operation may be longer than its request, since RESTORE unpacks its payload.
    work += u64_max(c.request.consume, request_size(c) if is_copied else 0)
    debug_expect(c.request.consume <= buf_size(&c.input), b"a charged request must be within the input")
    if db_unlikely(c.request.needs & NEEDS_LONG_STEP):
        work += WORK_HEAVY   # the latency statistics always time heavy work
    replica_charge(replica, work)
    replica.heaviest = u64_max(replica.heaviest, work)
    return work


cdef void client_expect_replies(Client *c) noexcept nogil:
    # Reserve output space for the rest of a pipeline with long replies: a buffer that doubles would copy them again.
    cdef uint64_t size = buf_size(&c.output), left = buf_size(&c.input)
    if size < OUTPUT_BYTES_MAX and c.pipeline_bytes > left:
        buf_reserve(&c.output, u64_min(size * left // (c.pipeline_bytes - left), OUTPUT_BYTES_MAX - size))


cdef inline void replica_end_input(ReplicaState *replica, Client *c) noexcept nogil:
    # Read no more requests. The connection ends when all earlier ones are answered.
    debug_expect(connection_ends(c), b"only an ending connection drops its input")
    buf_leave(&c.input)
    resp_forget(&c.parser)
    c.request.consume = 0
    client_resume(replica, c)


cdef Parsing replica_parse(ReplicaState *replica, Client *c) noexcept nogil:
    cdef const char *data = c.input.data + c.input.start
    cdef bint refused = False
    cdef int status
    if db_unlikely(c.parser.left) and c.parser.total > USUAL_REQUEST_BYTES_MAX and not admit_large(replica, c):
        return STOPPED
    status = resp_next(&c.parser, data, buf_size(&c.input))
    debug_expect(c.request.kind == RESP_NOTHING, b"the previous request must be done before the next is parsed")
    if db_unlikely(c.is_guarded):
        status = access_limit(c, status)
    if status == RESP_BROKEN:
        if c.parser.error == NULL:
            replica_complain(replica, c, COMPLAINT_TLS)
        connection_garbage(c)
        replica_end_input(replica, c)
        return STOPPED
    if status == RESP_MORE:
        buf_take(&c.input, c.parser.consumed)
        connection_starved(c)
        if c.connection == CONNECTION_ENDING:
            replica_end_input(replica, c)
        return STOPPED
    c.request.consume, c.request.needs = c.parser.consumed, 0
    buf_clear(&c.request.data)
    if db_unlikely(c.is_bound) and proxied_skips(c, data, status == RESP_TOO_LARGE):
        return request_skip(replica, c)
    if status == RESP_TOO_LARGE:
        c.request.command = 0
        admit_request(replica, c, True)
        if c.packs and transaction_was_skipped(c):   # even an oversized EXEC ends the watches
            c.request.kind = RESP_UNWATCH
    elif c.packs and (transaction_unpack(replica, c, data) or echo_take(c, data)):
        request_note_needs(replica, c)
    else:
        c.request.kind = resp_dispatch(
            &c.parser, data, c.resp, c.database, &c.request.data, &c.request.data, &c.request.command)
        if db_unlikely(c.is_bound) and proxied_cuts(replica, c):
            return request_skip(replica, c)
        if db_unlikely(c.request.kind == RESP_CALL):
            local_answer(replica, c)
        if c.request.kind < RESP_ALIEN and c.transaction == TRANSACTION_OUTSIDE and not (c.is_guarded | c.marks):
            admit_request(replica, c, False)
        elif c.request.kind == RESP_ALIEN:
            replica_complain(replica, c, COMPLAINT_HTTP)
            c.request.kind = RESP_NOTHING
            connection_garbage(c)
            replica_end_input(replica, c)
            return STOPPED
        else:
            refused = not replica_take_other(replica, c)
            if c.marks:
                pushes_follow_caching(c)
    if db_unlikely(c.request.kind == RESP_REPLY):
        request_charge_refused(replica, c)
    if not c.peer:
        count_request(
            &replica.counts, c.request.command, client_is_invalid(c),
            refused or (client_is_invalid(c) and not client_has_arity(c)))
    return PARSED


cdef inline Parsing request_skip(ReplicaState *replica, Client *c) noexcept nogil:
    replica_charge(replica, WORK_REQUEST + c.request.consume)
    buf_take(&c.input, c.request.consume)
    c.request.kind, c.request.consume = RESP_NOTHING, 0
    return SKIPPED


cdef void request_charge_refused(ReplicaState *replica, const Client *c) noexcept nogil:
    cdef const RespName *name
    if not c.request.command or not client_is_invalid(c):
        return
    name = &resp_commands[c.request.command - 1].name
    if resp_is_long(name, b"FPL.MULTIOP") or resp_is_long(name, b"FPL.SESSION") or resp_is_long(name, b"DEBUG"):
        debug_expect(c.request.kind == RESP_REPLY, b"a refused request must have its error as its reply")
        replica_charge(replica, WORK_REFUSED)
        replica.heaviest = u64_max(replica.heaviest, WORK_REFUSED)


cdef bint replica_take_other(ReplicaState *replica, Client *c) noexcept nogil:
    # Take a request off the fast path: one that controls a transaction, follows MULTI, may need a higher level, or
    # needs a check of rights. Return False if it is rejected.
    cdef bint taken = True
    debug_expect(c.request.data.start == 0, b"a request's operation must be at the start of its buffer")
    if c.request.kind == RESP_NEWER:
        c.request.kind = resp_unmark(request_op(c), c.database)
    pushes_divert(c)
    if c.is_guarded and not access_admit(replica, c):
        return False
    if admit_request(replica, c, False) and (c.request.kind > RESP_ALIEN or c.transaction != TRANSACTION_OUTSIDE):
        if c.request.kind == RESP_WRITE:   # a write's operation may be much longer than its request
            replica_charge(replica, request_size(c))
        taken = transaction_take(replica, c)
    request_note_needs(replica, c)
    if c.request.kind <= RESP_WRITE:
        request_unwrap(replica, c)
    return taken


cdef inline void request_unwrap(ReplicaState *replica, Client *c) noexcept nogil:
    # Let statistics, SLOWLOG and profiles have the commands that the client means. A session's request goes by its own
    # command from here on, and those of a MultiOp count like those of a transaction.
    cdef uint32_t at = 0
    cdef RespRequest q
    cdef RespName name
    q.parser, q.data, q.argc = &c.parser, c.input.data + c.input.start, c.parser.argc
    if resp_commands[c.request.command - 1].encode == resp_session and q.argc > 3:
        resp_option(&q, 1, &name)
        if q.argc == 5 and resp_is(&name, b"SETTLE"):
            return
        at = 3
        c.request.command = resp_command_at(&q, at)
    if resp_commands[c.request.command - 1].encode == resp_multiop and not c.peer:
        count_parts(&replica.counts, &q, at + 1)


cdef inline void request_note_needs(ReplicaState *replica, Client *c) noexcept nogil:
    cdef uint32_t level = log_level_served(&replica.log)
    debug_expect(c.request.kind != RESP_NOTHING, b"only a parsed request has needs")
    if c.request.kind > RESP_WRITE:
        return
    if level < LEVEL_MAX and db_op_level(request_op(c)) > level:
        c.request.needs |= NEEDS_LEVEL
    if c.request.kind == RESP_WRITE and db_op_has(request_op(c), SCRIPTS):
        c.request.needs |= NEEDS_SCRIPT
    if c.is_bound and c.request.kind == RESP_READ and db_op_has(request_op(c), PUBLISHES):
        c.request.needs |= NEEDS_MARK | NEEDS_COPIES * (buf_size(&c.queue.late) > 0)   # no replica could compute those
    if blocking_may_block(request_op(c)):
        c.request.needs |= NEEDS_TRIES
    if db_op_code(request_op(c)) == OP_SESSION and not db_repeatable(request_op(c)):
        c.request.needs |= NEEDS_COPIES   # replicas would compute different replies, so the master logs its own
    if db_op_code(request_op(c)) == OP_MULTIOP and db_is_pipelined(request_op(c)):
        c.request.needs |= NEEDS_COPIES   # its writes depend on reads, which other replicas run only in a session


cdef inline bint client_is_invalid(const Client *c) noexcept nogil:
    # Whether the request just parsed has an error as its reply, whatever the data is.
    return (c.request.kind == RESP_REPLY or c.request.kind == RESP_UNWATCH) and request_has_error(c)


# The stages. Each returns False if the request has to wait.
cdef inline bint request_execute(ReplicaState *replica, Client *c) noexcept nogil:
    debug_expect(c.request.kind != RESP_NOTHING, b"a request must be parsed before it is executed")
    c.request.waits = WAITS_REPLIES
    # A blocked client gets these two checks before each of its tries instead.
    if db_unlikely(c.is_unchecked | replica.has_detours) and c.waiter == NULL:
        if c.is_unchecked:
            access_check_again(replica, c)
        if replica.postponing.mode and client_pause_takes(replica, c):
            return False
        if c.doubted_in and c.request.kind <= RESP_WRITE and not c.request.needs:
            return request_submit(replica, c)
    if c.request.kind <= RESP_WRITE and not c.request.needs:
        return request_begin(replica, c)   # the fast path, as for SET and GET
    if c.request.kind > RESP_WRITE and c.request.kind != RESP_WATCH:
        return request_execute_without_data(replica, c)
    if c.request.needs & NEEDS_TRIES:
        return blocking_execute(replica, c)   # it calls request_submit for each try
    if c.request.needs & NEEDS_OUTCOME:
        return transaction_exec_for_outcome(replica, c)
    return request_submit(replica, c)


cdef inline void request_note_detours(ReplicaState *replica) noexcept nogil:
    # Keep one flag for all that takes requests off the fast path, so that this tests only once.
    replica.has_detours = replica.postponing.mode != PAUSE_NONE or replica.deadlines.doubted > 0


cdef bint request_execute_without_data(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Text reply = text_of(c.request.data.data, request_size(c))
    cdef uint32_t database = c.database
    debug_expect(request_size(c) > 0 or c.request.kind == RESP_CALL, b"a request must have an operation or a reply")
    if c.request.kind == RESP_CALL:
        return request_call(replica, c)
    if c.request.kind == RESP_SELECT:
        reply, database = text_of(REPLY_OK, strlen(REPLY_OK)), <uint8_t>request_op(c)[0]
    if not replica_reply(replica, c, reply.at, reply.size):
        if c.request.kind == RESP_UNWATCH or not echo_send(replica, c, reply.at, reply.size, database):
            return False
    c.database = database
    if c.request.kind == RESP_UNWATCH:
        transaction_unwatch(replica, c)
    return True


cdef bint request_submit(ReplicaState *replica, Client *c) noexcept nogil:
    # Check the request's client and level, and begin it. Each attempt checks again, since the master may have changed.
    cdef LevelVerdict verdict = LEVEL_PASSED_ON
    debug_expect(c.request.kind <= RESP_WRITE or c.request.kind == RESP_WATCH, b"only requests on data are submitted")
    if deadline_is_doubted(replica, c) and (c.request.kind == RESP_WRITE or db_op_has(request_op(c), PUBLISHES)):
        return request_refuse(replica, c, REPLY_ERR_NOT_DONE[GIVEN_UP]) if c.has_hung_up else replica_wait(replica, c)
    if c.request.needs & NEEDS_LEVEL:
        if db_op_level(request_op(c)) <= log_level_served(&replica.log):
            c.request.needs &= ~NEEDS_LEVEL   # a cell's level never falls
        else:
            verdict = admit_level(replica, c, db_op_level(request_op(c)))
    if verdict == LEVEL_PASSED_ON:
        return request_begin(replica, c)
    if verdict == LEVEL_AWAITED:
        return replica_wait(replica, c)
    return request_refuse(replica, c, REPLY_ERR_EXEC_LEVEL if client_is_exec(c) else REPLY_ERR_LEVEL)


cdef inline bint request_begin(ReplicaState *replica, Client *c) noexcept nogil:
    if not request_dispatch(replica, c):
        return False
    if c.request.kind == RESP_WRITE or c.request.needs & NEEDS_COPIES:
        # A write that is answered at once was refused or has only read, so it does not count as having an effect.
        c.writes += not connection_quiet(c)
    elif db_unlikely(db_op_has(request_op(c), PUBLISHES)):
        c.writes += 1
    return True


cdef bint request_refuse(ReplicaState *replica, Client *c, const char *error) noexcept nogil:
    cdef bint done = replica_refuse(replica, c, error)
    if done and client_is_exec(c):
        transaction_unwatch(replica, c)
    return done


cdef inline bint request_dispatch(ReplicaState *replica, Client *c) noexcept nogil:
    cdef int done
    if c.peer and c.stream.number and not request_takes_marked(replica, c):
        return False
    if replica.stopping:
        return replica_refuse_stopping(replica, c)
    if log_is_paused(&replica.log) and not c.peer:
        return replica_wait_for_successor(replica, c)
    if db_unlikely(c.queue.watch_stream != 0 or not replica_serving(replica)) and client_is_exec(c):
        if db_op_code(request_op(c)) == OP_SESSION:
            return transaction_refuse_in_session(replica, c)
        if c.queue.watch_stream and not transaction_add_recalled(replica, c):
            return transaction_exec_remote(replica, c)
    if replica_serving(replica):
        if held_awaits(replica, c):
            return request_park(replica, c, WAITS_TURN)
        if db_unlikely(replica.clustering.is_alert):
            done = clustering_admit(replica, c)
            if done != GOES_ON:
                return done
        if db_unlikely(c.request.kind == RESP_WATCH):
            done = clustering_test(replica, c)
            return transaction_watch(replica, c) if done == GOES_ON else done
        if c.request.kind == RESP_READ:
            if not c.request.needs & (NEEDS_COPIES | NEEDS_MARK) or (
                not c.request.needs & NEEDS_MARK and replica_lacks_disk(replica, c)
            ):
                return replica_read(replica, c)
            if not c.request.needs & NEEDS_COPIES:
                return replica_publish_marked(replica, c)
        return admit_write(replica, c)
    if c.is_bound:   # it ends with the mastership, and is never forwarded
        return request_park(replica, c, WAITS_TURN)
    if c.request.kind == RESP_READ and log_holds_sub_lease(&replica.log) and not replica.clustering.is_alert:
        return follower_read(replica, c)
    return replica_route(replica, c)


cdef inline bint request_takes_marked(ReplicaState *replica, Client *c) noexcept nogil:
    # Whether to execute a request of a marked forwarding stream (marks.pyx). Such a stream belongs to one mastership.
    # After that, close it instead of replying with an error, so that the follower asks the next master.
    cdef bint is_current = replica.opened <= c.stream.number
    debug_expect(c.peer != replica.settings.log.replica, b"a stream of a replica to itself must not be marked")
    if not replica.stopping and ((replica_serving(replica) and is_current) or log_opening(&replica.log)):
        return True
    if connection_quiet(c):   # otherwise its outstanding replies wake the client later
        # A close drops held replies. Then the follower must not conclude that its unanswered requests never began.
        c.stream.is_refused = c.sending != SENDING_HELD
        replica_close(replica, c, MASTER_CHANGED)
    return False


cdef bint transaction_exec_for_outcome(ReplicaState *replica, Client *c) noexcept nogil:
    # Execute a transaction, and return False until its outcome is known. The outcome decides whether the driver runs
    # the transaction's other commands (its late notes), and which database the next request uses.
    cdef bint sent = True
    cdef int what
    if connection_depart(c):
        debug_expect(c.queue.next != c.database or buf_size(&c.queue.late) > 0, b"something must depend on the outcome")
        sent = request_submit(replica, c)
        replica_charge(replica, request_size(c) if sent else 0)
    if c.queue.is_withheld and c.sending == SENDING_HELD:
        return False   # the WATCH tests may have seen stale data; the lease check wakes the client
    what = connection_follow(c)
    if what & DO_SELECT:
        c.database = c.queue.next
    if what and c.queue.is_withheld:
        return request_call(replica, c)
    if what and sent:
        queue_drop_late(&c.queue)
    return sent and what != 0


# Requests that the driver answers.
cdef bint request_call(ReplicaState *replica, Client *c) noexcept nogil:
    debug_expect(c.request.kind == RESP_CALL or c.queue.is_withheld, b"the host answers only calls")
    if c.peer:
        return replica_reply(replica, c, REPLY_ERR_NOT_HERE, strlen(REPLY_ERR_NOT_HERE))
    if not connection_call(c):
        return False
    if client_is_reset(c):
        transaction_unwatch(replica, c)
    c.lists |= IN_CALLS
    client_push(&replica.calls, c)
    return True


cdef void replica_answer_call(
    ReplicaState *replica, Client *c, const char *reply, size_t size, bint close, bint refused
) noexcept nogil:
    # See `interfaces.ReplicaDriver.answer`.
    debug_expect(not c.peer, b"only a client of this replica makes calls")
    replica.call_work += size
    if c.transaction == TRANSACTION_OUTSIDE:
        client_write(c, reply, size)
    else:
        transaction_answered(c, reply, size, refused)
    buf_take(&c.input, c.request.consume)
    c.request.consume = 0
    if connection_answered(c):
        replica_omit(replica, c)
    if db_unlikely(c.queue.is_withheld):
        queue_drop_late(&c.queue)
        if buf_size(&c.pushes) and connection_hears(c):
            replica_flush_pushes(replica, c)
    if close:
        connection_finish(c)
        # Without this, the close would return the buffer's pages to the system, though the next connection needs them.
        buf_rest(&c.input, IDLE_BYTES)
    client_touch(replica, c)
    replica_queue(replica, c)


cdef void replica_resume_exec(ReplicaState *replica, Client *c) noexcept nogil:
    # Go on with EXEC, now that the driver has answered those queued commands that are not about data.
    cdef const char *error = transaction_refusal(c, 0, buf_size(&c.queue.op), 0)
    debug_expect(c.transaction == TRANSACTION_QUEUEING, b"only an open transaction has notes")
    c.queue.has_notes, c.request.kind = False, RESP_EXEC
    if error != NULL:
        transaction_leave(c)
        client_answer(c, RESP_UNWATCH, error)
    else:
        transaction_exec(c)
    request_note_needs(replica, c)
    if c.marks:
        pushes_follow_caching(c)
    c.is_unchecked, c.request.stuck_at = True, replica.now
    if connection_answered(c):
        replica_omit(replica, c)
    client_touch(replica, c)
    replica_queue(replica, c)
