# Executes the requests of each connection in order. If an earlier one is outstanding, the reply becomes a hook in its
# batch.

cdef const char *ERR_COST = (
    b"-ERR nothing was done: this would hold up the cell for too long, divide it into smaller requests\r\n")


cdef void replica_run(ReplicaState *replica, Client *c) noexcept nogil:
    # Execute a client's requests until all are done, one has to wait, or it is the turn of others.
    cdef DbPrefetch ahead
    cdef size_t replied
    cdef bint fresh
    ahead.next = NULL
    ahead.slots = ahead.entries = 0
    if not connection_hears(c):
        return
    replica_worked(replica, WORK_TRY)
    replica_report(replica, c)
    if connection_turn(c):
        client_mark_ready(replica, c)
    while c.connection == CONNECTION_OPEN:
        if replica_is_busy(replica):
            connection_busy(c)
            replica_queue(replica, c)
            break
        if client_waiting_bytes(c) > OUTPUT_BYTES_MAX:
            connection_untaken(c)
            break
        client_look_ahead(c, &replica.dbs, &ahead)
        fresh = c.kind == RESP_NOTHING
        if fresh and not replica_parse(replica, c):
            break
        replied = buf_size(&c.output)
        if not replica_execute(replica, c):
            if fresh or c.kind == RESP_READ or c.kind == RESP_DEPART:   # it was parsed, or its keys were looked up
                replica_request_cost(replica, c, 0)
            connection_stuck(c)
            break
        replica_request_cost(replica, c, buf_size(&c.output) - replied + replica_reading(replica, c))
        c.kind = RESP_NOTHING
        c.waiting_since = c.wanted = 0
        if c.connection != CONNECTION_CALLING:
            expect(c.consume <= buf_size(&c.input), b"a request takes more than came")
            buf_take(&c.input, c.consume)
            c.consume = 0
        if c.hearing != HEARING_ALL and connection_begun(c):
            replica_omit(replica, c)
    replica_forward_outbox(replica, c)
    client_rest(c)
    replica_weigh(replica, c)


cdef inline uint64_t replica_reading(ReplicaState *replica, Client *c) noexcept nogil:
    # Return the work for values that a read did not reply with.
    if (c.kind != RESP_READ and c.kind != RESP_DEPART) or not db_takes_long(c.data.data):
        return 0
    return db_reply_bound(&replica.dbs, c.data.data, &NO_GROWTHS)


cdef inline void replica_request_cost(ReplicaState *replica, Client *c, size_t replied) noexcept nogil:
    cdef uint64_t work = WORK_REQUEST + <uint64_t>WORK_ARGUMENT * c.parser.argc + replied
    work += u64_max(c.consume, buf_size(&c.data) if c.kind == RESP_WRITE else 0)   # RESTORE may unpack more than came
    replica_worked(replica, work)
    replica.heaviest = u64_max(replica.heaviest, work)


cdef inline void replica_end(ReplicaState *replica, Client *c) noexcept nogil:
    # Read nothing more. The connection ends when all earlier requests are answered.
    debug_expect(connection_ends(c), b"the input of a connection is dropped that goes on")
    buf_leave(&c.input)
    resp_forget(&c.parser)
    c.consume = 0
    client_resume(replica, c)


cdef bint replica_parse(ReplicaState *replica, Client *c) noexcept nogil:
    cdef const char *data = c.input.data + c.input.start
    cdef int status = resp_next(&c.parser, data, buf_size(&c.input))
    cdef bint refused = False
    debug_expect(c.kind == RESP_NOTHING, b"a request is read before the one before it is done")
    if status == RESP_BROKEN:
        if c.parser.error == NULL:
            replica_complain(replica, c, COMPLAINT_TLS)
        connection_garbage(c)
        replica_end(replica, c)
        return False
    if status == RESP_MORE:
        buf_take(&c.input, c.parser.consumed)
        connection_starved(c)
        if c.connection == CONNECTION_ENDING:
            replica_end(replica, c)
        return False
    c.consume = c.parser.consumed
    buf_clear(&c.data)
    if status == RESP_TOO_LARGE:
        c.command = 0
        client_too_large(c)
        transaction_spoil(c)
    elif not c.peer or not transaction_arrives(c, data):
        c.kind = resp_encode(&c.parser, data, c.resp, c.database, &c.data, &c.data, &c.command)
        if c.kind == RESP_ALIEN:
            replica_complain(replica, c, COMPLAINT_HTTP)
            c.kind = RESP_NOTHING
            connection_garbage(c)
            replica_end(replica, c)
            return False
        if client_has_many_keys(c):
            client_answer(c, RESP_REPLY, ERR_MANY_KEYS)
            transaction_spoil(c)
        elif c.kind > RESP_ALIEN or c.transaction != TRANSACTION_OUTSIDE:
            if c.kind == RESP_WRITE:   # its operation may be much longer than the request
                replica_worked(replica, buf_size(&c.data))
            refused = transaction_take(replica, c)
    if not c.peer:
        count_request(
            &replica.counts, c.command, client_is_mistaken(c),
            refused or (client_is_mistaken(c) and not client_fits(c)))
    return True


cdef inline bint client_is_mistaken(const Client *c) noexcept nogil:
    # Whether the request just parsed has an error as its reply, whatever the data is.
    return (c.kind == RESP_REPLY or c.kind == RESP_UNWATCH) and c.data.data[c.data.start] == c'-'


cdef bint replica_execute(ReplicaState *replica, Client *c) noexcept nogil:
    # Execute the parsed request. Return False if it has to wait and be tried again.
    debug_expect(c.kind != RESP_NOTHING, b"a request is executed that was not read")
    if c.kind > RESP_WRITE or c.queue.away:
        return replica_execute_other(replica, c)
    if replica_serving(replica):
        return replica_read(replica, c) if c.kind == RESP_READ else replica_write(replica, c)
    return replica_pass(replica, c)


cdef bint replica_execute_other(ReplicaState *replica, Client *c) noexcept nogil:
    # The same for requests that are not only about data, and of clients that watch keys at another replica.
    debug_expect(buf_size(&c.data) > 0 or c.kind == RESP_CALL, b"a request has neither an operation nor a reply")
    if c.kind == RESP_DEPART:
        return transaction_depart(replica, c)
    if c.kind == RESP_REPLY:
        return replica_reply(replica, c, c.data.data, buf_size(&c.data))
    if c.kind == RESP_SELECT:
        if not replica_reply(replica, c, REPLY_OK, strlen(REPLY_OK)):
            return False   # earlier requests must reach another replica with their own database
        c.database = <uint8_t>c.data.data[c.data.start]
        return True
    if c.kind == RESP_UNWATCH:
        if not replica_reply(replica, c, c.data.data, buf_size(&c.data)):
            return False
        transaction_unwatch(replica, c)
        return True
    if c.kind == RESP_CALL:
        if c.peer:
            return replica_reply(replica, c, ERR_NOT_HERE, strlen(ERR_NOT_HERE))
        if not connection_call(c):
            return False
        if transaction_frees(c):
            transaction_unwatch(replica, c)
        c.lists |= IN_CALLS
        client_push(&replica.calls_pending, c)
        return True
    if c.kind == RESP_WATCH:
        return transaction_watch(replica, c) if replica_serving(replica) else replica_pass(replica, c)
    if client_is_exec(c):
        return transaction_exec_away(replica, c)
    if replica_serving(replica):
        return replica_read(replica, c) if c.kind == RESP_READ else replica_write(replica, c)
    return replica_pass(replica, c)


cdef bint replica_pass(ReplicaState *replica, Client *c) noexcept nogil:
    # Execute a request about data at a replica that is not the master.
    cdef char moved[MOVED_BYTES]
    cdef uint32_t master
    if not connection_pass(c):
        return False
    if c.peer and not log_opening(&replica.log):
        return replica_reply(replica, c, ERR_NOT_DONE[CHANGED], strlen(ERR_NOT_DONE[CHANGED]))
    if not client_is_exec(c) and replica_moved(replica, c, moved):   # another replica lacks the queued commands
        return replica_refuse(replica, c, moved)
    master = replica_elsewhere(replica, c)
    if master:
        return replica_forward(replica, c, master)
    if replica.masterless and replica.now - replica.masterless > replica.settings.wait_master_us:
        return replica_refuse(replica, c, ERR_NO_MASTER)
    client_push(&replica.waiting, c)
    return False


cdef uint32_t replica_elsewhere(ReplicaState *replica, const Client *c) noexcept nogil:
    # Return the master, if that is another replica.
    if c.peer or replica_serving(replica) or log_opening(&replica.log):
        return 0
    return log_master(&replica.log)


cdef bint replica_moved(ReplicaState *replica, const Client *c, char *moved) noexcept nogil:
    # Write the redirection to the master that this request gets. Return False if it gets none, as without keys.
    cdef int redirect = replica.settings.redirect
    cdef uint32_t master = 0
    if redirect == REDIRECT_MOVED or (redirect == REDIRECT_AUTO and c.redirect):
        master = replica_elsewhere(replica, c)
    if not master or (c.readonly and c.kind != RESP_WRITE) or not db_op_keys(c.data.data):
        return False
    snprintf(moved, MOVED_BYTES, b"-MOVED %u %s\r\n", resp_slot(c.data.data), replica.addresses[master])
    return True


cdef bint replica_refuse(ReplicaState *replica, Client *c, const char *error) noexcept nogil:
    # Reply that the request is not executed. Return False if that has to wait.
    cdef bint done = replica_reply(replica, c, error, strlen(error))
    if done and not c.peer:
        count_refused(&replica.counts, c.command)
    return done


cdef bint replica_reply(ReplicaState *replica, Client *c, const char *reply, size_t size) noexcept nogil:
    cdef int what = connection_reply(c)
    if what == DO_HOOK:
        expect(c.batch != NULL, b"a reply waits behind no batch")
        if c.hooked_bytes + size + sizeof(Hook) > HOOKED_BYTES_MAX or not batch_gives(c.batch, size + sizeof(Hook), 0):
            return False
        c.hooked_bytes += size + sizeof(Hook)
        batch_hook(c.batch, LITERAL_HOOK, c, c.command, reply, size)
    elif what:
        client_write(c, reply, size)
        client_mark_ready(replica, c)
    return what != 0


cdef inline bint replica_is_too_costly(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether the client's read or write would hold up the cell for too long. A repetition gets its first reply.
    return not db_is_cheap(c.data.data) and db_cost(&replica.dbs, c.data.data) > COST_MAX and not (
        db_is_settled(&replica.dbs, c.data.data))


cdef bint replica_write(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Batch *b = replica.open
    cdef size_t size = db_op_size(c.data.data)
    cdef uint64_t bound = 0, given = 0
    cdef bint full
    debug_expect(replica_serving(replica), b"a replica writes that is not the master")
    if not connection_write(c):
        return False
    if log_full(&replica.log, buf_size(&b.body) + buf_size(&c.data)):
        return replica_refuse(replica, c, ERR_DISK_FULL)
    if replica_lacks_memory(replica, c):
        return replica_refuse_memory(replica, c)
    full = buf_size(&b.body) - VALUE_BYTES >= replica.settings.batch_bytes
    full = full or log_is_late(&replica.log) or replica_may_fill(replica)
    if c.wanted and (full or batch_refuses(b, c.wanted, c.waiting_since)):
        return replica_wait_for_room(replica, c)   # to find the bound again may take long
    if replica_is_too_costly(replica, c):
        return not c.pending and replica_refuse(replica, c, ERR_COST)   # its own writes may make values shorter
    if db_gives_value(c.data.data):
        bound = given = replica_reply_bound(replica, c)
    elif db_takes_long(c.data.data) or db_op_count(c.data.data) > COST_FREE_KEYS:
        bound = replica_reply_bound(replica, c)
        if db_op_code(c.data.data) == OP_BITFIELD and not db_op_flags(c.data.data) & FIELD_ALONE:
            given = buf_size(&c.data)   # each step is longer than its result
    if given and c.pending and c.hooked_bytes + given > HOOKED_BYTES_MAX:
        return False   # replies that are made while a batch is applied can't be stopped half-way
    if full or not batch_gives(b, bound, c.waiting_since):
        c.wanted = bound
        return replica_wait_for_room(replica, c)
    replica.room_at = replica.now
    batch_open_at(b, replica.now)
    c.hooked_bytes += given
    batch_add(b, &c.data)
    if client_is_exec(c):
        watch_renew(replica, b.body.data + b.body.end - size, buf_size(&b.body) - size, False)
    replica_note_growth(replica, c)
    batch_hook(b, WRITE_HOOK, c, c.command, c.data.data + size, buf_size(&c.data) - size)
    return True


cdef bint replica_wait_for_room(ReplicaState *replica, Client *c) noexcept nogil:
    # A client waits no longer than write_timeout, whatever the disk or a majority does. Its later requests do not wait
    # again unless some request has found room since.
    debug_expect(replica.now >= c.waiting_since, b"a client waits since later than now")
    if c.waiting_since and replica.now - c.waiting_since > replica.settings.write_timeout_us:
        c.late_at = replica.now
    if c.late_at and replica.room_at <= c.late_at:
        return replica_refuse(replica, c, ERR_NOT_DONE[LATE])
    c.late_at = 0
    if not c.waiting_since:
        c.waiting_since = replica.now
    client_push(&replica.waiting, c)
    return False
