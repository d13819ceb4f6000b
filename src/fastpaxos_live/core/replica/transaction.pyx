# Transactions: MULTI, EXEC, DISCARD, WATCH and UNWATCH.
#
# Requests after MULTI are queued where their client is connected, as operations. EXEC makes one MultiOp of them (PML
# 5.6), with a test for each watched key. So all of them are executed at one moment, or none, whatever happens to the
# master.
#
# The driver answers the requests that are not about data. Those with an effect are *late notes*: it gets the reply of a
# transaction that was executed, runs them, and puts their replies in.
#
# After the operation come the numbers of its commands, for the error counters.
#
# The master keeps the tests of watched keys. For the client of another replica it keeps them with the stream of its
# requests. Once that stream has ended, the next EXEC replies as if a key had changed, unless the tests came back before
# a hand-over (handover.pyx).

cdef const char *QUEUED = b"+QUEUED\r\n"


# Requests, as they come.
cdef bint transaction_take(ReplicaState *replica, Client *c) noexcept nogil:
    # Take a request that is about a transaction, or comes after MULTI. Return False if it is rejected.
    cdef bint inside = c.transaction != TRANSACTION_OUTSIDE
    debug_expect(inside or c.request.kind > RESP_ALIEN, b"outside of MULTI only transaction commands come here")
    if inside and not admit_queued(replica, c):
        return False
    if inside and not c.request.command and transaction_is_barred(c):
        return client_reject(c, REPLY_ERR_ALONE)
    if c.request.kind == RESP_EXEC:
        transaction_exec(c)
    elif c.request.kind == RESP_MULTI:
        client_answer(c, RESP_REPLY, REPLY_ERR_NESTED if inside else REPLY_OK)
        if not inside:
            connection_multi(c)
            c.queue.home = c.database
            queue_open(&c.queue)
    elif c.request.kind == RESP_DISCARD:
        client_answer(c, RESP_UNWATCH if inside else RESP_REPLY, REPLY_OK if inside else REPLY_ERR_DISCARD)
        transaction_leave(c)
    elif c.request.kind == RESP_UNWATCH and not inside:
        client_answer(c, RESP_UNWATCH, REPLY_OK)
    elif c.request.kind == RESP_WATCH:
        if inside:
            client_answer(c, RESP_REPLY, REPLY_ERR_WATCH)
    elif c.request.kind == RESP_CALL:
        if client_is_reset(c):
            transaction_leave(c)
        elif c.request.command and resp_commands[c.request.command - 1].flags:
            return client_reject(c, REPLY_ERR_ALONE)
    elif client_is_malformed(c):
        transaction_abort(c)
    else:
        return transaction_queue(replica, c)
    return True


cdef bint transaction_is_barred(const Client *c) noexcept nogil:
    # Whether this is a command that Redis refuses after MULTI.
    cdef RespName name
    resp_name(resp_arg(&c.parser, c.input.data + c.input.start, 0), c.parser.args[0].size, &name)
    return resp_is(&name, b"SYNC") or resp_is(&name, b"PSYNC")


cdef void transaction_leave(Client *c) noexcept nogil:
    # End the transaction, if there is one.
    debug_expect(c.transaction != TRANSACTION_OUTSIDE or not buf_size(&c.queue.op), b"only MULTI fills the queue")
    if c.transaction != TRANSACTION_OUTSIDE:
        connection_done(c)
        c.database = c.queue.home
        queue_drop(&c.queue)


# The queue.
cdef inline const char *transaction_refusal(const Client *c, uint64_t count, size_t size, uint64_t keys) noexcept nogil:
    # Return the error if a transaction is too long, else NULL. `size` includes the head of the operation.
    if count > MANY_PARTS_MAX:
        return REPLY_ERR_LONG_TRANSACTION
    if size > PARTS_BYTES_MAX and size > resp_parts_bytes_max(c.parser.value_bytes_max) + OP_BYTES + ITEM_BYTES:
        return REPLY_ERR_LONG_TRANSACTION
    return REPLY_ERR_TRANSACTION_KEYS if keys > REQUEST_KEYS_MAX else NULL


cdef void queue_open(Queue *q) noexcept nogil:
    buf_clear(&q.op)
    buf_reserve(&q.op, OP_BYTES + ITEM_BYTES)
    q.op.end += OP_BYTES + ITEM_BYTES
    buf_add(&q.op, q.watched.data + q.watched.start, buf_size(&q.watched))
    q.counts[0], q.counts[1], q.counts[2] = q.watching, 0, 0
    q.keys = q.watching
    q.writes = q.has_notes = False


cdef const char *queue_grown(Client *c) noexcept nogil:
    # An operation was added. Return the reply.
    cdef uint16_t command = c.request.command
    cdef uint16_t number = UNCOUNTED if c.connection == CONNECTION_CALLING else resp_commands[command - 1].number
    cdef const char *error
    debug_expect(c.transaction == TRANSACTION_QUEUEING, b"only an open transaction queues requests")
    buf_add(&c.queue.commands, &number, NUMBER_BYTES)
    c.queue.counts[1] += 1
    error = transaction_refusal(
        c, <uint64_t>c.queue.counts[0] + c.queue.counts[1], buf_size(&c.queue.op), c.queue.keys)
    if error == NULL:
        return QUEUED
    transaction_abort(c)
    return error


cdef const char *queue_reply(Client *c, const char *reply, size_t size) noexcept nogil:
    # Queue a reply that is known, and return the reply to that.
    if c.transaction != TRANSACTION_QUEUEING:
        return QUEUED
    db_op_add(&c.queue.op, OP_LITERAL, 0, 0, b"", 0, reply, <uint32_t>size)
    return queue_grown(c)


cdef bint transaction_queue(ReplicaState *replica, Client *c) noexcept nogil:
    # Return False if the request is rejected.
    cdef char moved[MOVED_BYTES]
    cdef const char *said = QUEUED
    debug_expect(c.transaction != TRANSACTION_OUTSIDE, b"only a transaction has a queue")
    if c.request.kind > RESP_WRITE:
        if c.request.kind == RESP_SELECT:
            c.database = <uint8_t>c.request.data.data[c.request.data.start]
        if c.request.kind != RESP_REPLY:
            client_answer(c, RESP_REPLY, REPLY_OK)
        said = queue_reply(c, c.request.data.data + c.request.data.start, request_size(c))
    elif replica_moved(replica, c, moved):
        return client_reject(c, moved)
    elif not PARTS[db_op_code(request_op(c))]:
        return client_reject(c, REPLY_ERR_ALONE)
    elif c.transaction == TRANSACTION_QUEUEING:
        buf_add(&c.queue.op, c.request.data.data + c.request.data.start, request_size(c))
        c.queue.keys += db_op_keys(c.request.data.data + c.request.data.start)
        c.queue.writes |= c.request.kind == RESP_WRITE
        said = queue_grown(c)
    client_answer(c, RESP_REPLY, said)
    return True


cdef void transaction_answered(Client *c, const char *reply, size_t size, bint refused) noexcept nogil:
    # Queue what the driver has replied to a request after MULTI. `refused`: the transaction fails.
    if refused:
        transaction_abort(c)
        client_write(c, reply, size)
    else:
        c.queue.has_notes |= size > 0 and reply[0] == 0
        client_write_text(c, queue_reply(c, reply, size))


# EXEC.
cdef void transaction_exec(Client *c) noexcept nogil:
    cdef uint8_t at = c.transaction
    cdef uint32_t next = c.database
    cdef bint in_session = c.parser.args[0].size != strlen(b"EXEC")
    debug_expect(c.request.kind == RESP_EXEC, b"only EXEC executes a transaction")
    if at == TRANSACTION_QUEUEING and in_session and not c.queue.has_notes and next == c.queue.home:
        connection_done(c)
        transaction_seal(c)
        transaction_enclose(c)
        return
    if at == TRANSACTION_QUEUEING and c.parser.argc == 1:
        if c.queue.has_notes:
            c.request.kind = RESP_CALL
            return
        connection_done(c)
        transaction_seal(c)
        c.database = c.queue.home
        if next != c.database or buf_size(&c.queue.late):
            c.queue.next = next
            c.request.needs = NEEDS_OUTCOME
        return
    transaction_leave(c)
    if c.parser.argc > 1 and not in_session:   # Redis reports this even without MULTI
        client_answer(c, RESP_UNWATCH, REPLY_ERR_EXEC_ARITY)
    elif at == TRANSACTION_OUTSIDE:
        client_answer(c, RESP_REPLY, REPLY_ERR_EXEC)
    elif at == TRANSACTION_QUEUEING:   # its late notes, or its SELECT, need more than the reply
        client_answer(c, RESP_UNWATCH, REPLY_ERR_SESSION_LATE)
    else:
        client_answer(c, RESP_UNWATCH, REPLY_ERR_ABORTED)


cdef void transaction_enclose(Client *c) noexcept nogil:
    # Put the sealed transaction into the session that the request names.
    cdef RespRequest q
    cdef int64_t number = 0
    q.parser, q.data, q.argc = &c.parser, c.input.data + c.input.start, c.parser.argc
    if db_needs_session(request_op(c)) and resp_integer(&q, 2, &number):
        db_enclose(&c.request.data, 0, resp_text(&q, 1), resp_size(&q, 1), number, c.resp, False)
        c.request.kind = RESP_WRITE
    c.request.command = <uint16_t>(1 + (resp_named(b"EXEC") - resp_commands))


cdef bint transaction_refuse_in_session(ReplicaState *replica, Client *c) noexcept nogil:
    # Refuse a session's transaction that another replica would have to execute, or whose tests it has.
    cdef bint done = replica_refuse(replica, c, REPLY_ERR_SESSION_EXEC)
    if done:
        transaction_unwatch(replica, c)
    return done


cdef void transaction_seal(Client *c) noexcept nogil:
    # The queue becomes the client's request.
    cdef Buf op = c.queue.op
    cdef const Buf *commands = &c.queue.commands
    expect(op.start == 0 and buf_size(&op) >= OP_BYTES + ITEM_BYTES, b"EXEC needs the queue that MULTI opened")
    db_op_multiop(op.data, <uint32_t>buf_size(&op), c.queue.counts, c.queue.writes, MULTIOP_PLAIN)
    buf_add(&op, commands.data + commands.start, buf_size(commands))
    c.queue.op = c.request.data
    c.request.data = op
    c.request.kind = RESP_WRITE if c.queue.writes else RESP_READ
    queue_empty(&c.queue)


cdef bint transaction_unpack(ReplicaState *replica, Client *c, const char *data) noexcept nogil:
    # Take a transaction that another replica forwards; return False for any other request.
    cdef size_t head = OP_BYTES + ITEM_BYTES, name_size = strlen(FORWARDED_EXEC), size, left
    cdef RespName name
    cdef Queue *q = &c.queue
    cdef const char *op
    cdef const char *error
    cdef uint32_t i, count
    if c.parser.args[0].size != name_size or memcmp(resp_arg(&c.parser, data, 0), FORWARDED_EXEC, name_size):
        return False
    debug_expect(c.packs, b"only a peer or the driver may send a packed transaction")
    for i in range(1, c.parser.argc):
        buf_add(&c.request.data, resp_arg(&c.parser, data, i), c.parser.args[i].size)
    op = c.request.data.data + c.request.data.start
    left = request_size(c)
    size = db_sound_size(op, left, MULTIOPS)
    if size and db_op_level(op) > log_level_supported(&replica.log):
        size = 0
    count = db_op_counted(db_op_arg(op), 1) if size else 0
    if not size or left - size != NUMBER_BYTES * count:
        buf_clear(&c.request.data)
        return False
    resp_name(b"EXEC", strlen(b"EXEC"), &name)
    c.request.command = <uint16_t>(1 + (resp_row(&name) - resp_commands))
    queue_open(q)
    buf_add(&q.op, op + head, size - head)
    buf_add(&q.commands, op + size, left - size)
    for i in range(3):
        q.counts[i] += db_op_counted(db_op_arg(op), <int>i)
    q.keys += db_op_keys(op)
    q.writes = db_has_part(op, WRITES)
    error = transaction_refusal(c, <uint64_t>q.counts[0] + q.counts[1] + q.counts[2], buf_size(&q.op), q.keys)
    if error != NULL:
        queue_drop(q)
        client_answer(c, RESP_UNWATCH, error)
    else:
        transaction_seal(c)
    return True


cdef bint transaction_was_skipped(const Client *c) noexcept nogil:
    # Whether the request that was too large is a forwarded transaction. Its replica may have higher limits.
    cdef const Buf *name = &c.parser.words
    cdef size_t size = strlen(FORWARDED_EXEC)
    return buf_size(name) == size and not memcmp(name.data + name.start, FORWARDED_EXEC, size)


# Watched keys.
cdef bint queue_watches(const Queue *q, size_t end, uint32_t database, const Item *key) noexcept nogil:
    # Whether one of the tests up to there is about this key.
    cdef const char *test = q.watched.data
    cdef Item item
    while test < q.watched.data + end:
        db_item(test + OP_BYTES, &item)
        if item.key_size == key.key_size and db_op_database(test) == database and (
            memcmp(item.key, key.key, key.key_size) == 0
        ):
            return True
        test += db_op_size(test)
    return False


cdef bint watch_has_expired(Databases *all, char *op, uint64_t clock_ms) noexcept nogil:
    # Whether one of these keys expires by the next log time, in any database: SWAPDB may bring it here.
    cdef char database = op[OPERATION_DATABASE_AT]
    cdef bint due = False
    cdef uint32_t i
    for i in range(DATABASES_MAX):
        op[OPERATION_DATABASE_AT] = <char>i
        due = due or db_reads_expired(all, op, clock_ms)
    op[OPERATION_DATABASE_AT] = database
    return due


cdef bint transaction_watch(ReplicaState *replica, Client *c) noexcept nogil:
    # Watch the keys of the client's request. Return False if earlier requests must be answered first.
    cdef Queue *q = &c.queue
    cdef const char *op = c.request.data.data + c.request.data.start
    cdef const char *at = op + OP_BYTES
    cdef uint32_t count = db_op_count(op), before = q.watching, _
    cdef size_t end = buf_size(&q.watched)
    cdef uint64_t compared = <uint64_t>before * count
    cdef bint compares = compared <= PARTS_MAX and <uint64_t>before * request_size(c) <= PARTS_BYTES_MAX
    cdef const char *error
    cdef Item item
    expect(q.watched.start == 0, b"the tests of watched keys must start at offset 0")
    if connection_read(c) != DO_RUN:
        return False
    if watch_has_expired(&replica.dbs, c.request.data.data + c.request.data.start, replica_master_ms(replica)) and (
        not log_full(&replica.log, batch_size(replica.open))
    ):
        return replica_wait_for_expiry(replica, c)   # a write under way may still change an expired key
    error = transaction_refusal(
        c, <uint64_t>before + count, end + request_size(c) + OP_BYTES * <size_t>count + ITEM_BYTES, before + count)
    if error != NULL:
        return replica_reply(replica, c, error, strlen(error))
    replica_charge(replica, compared if compares else 0)
    for _ in range(count):
        at = db_item(at, &item)
        if not compares or not queue_watches(q, end, db_op_database(op), &item):
            db_watch(&replica.dbs, db_op_database(op), &item, &q.watched)
            q.watching += 1
    return replica_reply(replica, c, REPLY_OK, strlen(REPLY_OK))


cdef void transaction_unwatch(ReplicaState *replica, Client *c) noexcept nogil:
    # Forget all watched keys.
    expect(not host_away(c), b"UNWATCH must wait for forwarded replies")
    buf_trim(&c.queue.watched, IDLE_BYTES)
    c.queue.watching = 0
    if c.queue.watch_stream:
        forward_hang_up(replica, c)   # the master forgets them with the stream
    c.queue.watch_stream = 0
    queue_drop_recalled(&c.queue)
    queue_drop_late(&c.queue)   # of an EXEC that is refused


cdef bint transaction_add_recalled(ReplicaState *replica, Client *c) noexcept nogil:
    # Add the tests that came back from earlier masters to a transaction; return whether it has all its tests.
    cdef Queue *q = &c.queue
    cdef const char *op = request_op(c)
    cdef size_t head = OP_BYTES + ITEM_BYTES, size = db_op_size(op) + buf_size(&q.recalled)
    cdef uint32_t counts[3]
    cdef Buf joined
    cdef int i
    debug_expect(client_is_exec(c) and c.request.data.start == 0, b"only a transaction takes tests")
    if not q.recalled_count:
        return False
    for i in range(3):
        counts[i] = db_op_counted(db_op_arg(op), i)
    counts[0] += q.recalled_count
    if transaction_refusal(c, counts[0] + counts[1], size, db_op_keys(op) + q.recalled_count) != NULL:
        q.watch_stream = RECALLED   # which names no stream, so the transaction fails
        return False
    memset(&joined, 0, sizeof(joined))
    buf_add(&joined, op, head)
    buf_add(&joined, q.recalled.data + q.recalled.start, buf_size(&q.recalled))
    buf_add(&joined, op + head, request_size(c) - head)
    db_op_multiop(joined.data, <uint32_t>size, counts, db_op_code(op) == OP_MULTIOP, MULTIOP_PLAIN)
    buf_free(&c.request.data)
    c.request.data = joined
    queue_drop_recalled(q)
    if q.watch_stream == RECALLED:
        q.watch_stream = 0
    return not q.watch_stream


cdef bint transaction_exec_remote(ReplicaState *replica, Client *c) noexcept nogil:
    # Execute a transaction some of whose keys another replica watches. Return False if it has to wait.
    cdef uint32_t master = 0 if replica_serving(replica) else log_master(&replica.log)
    cdef const char *null = b"_\r\n" if c.resp == 3 else b"*-1\r\n"
    debug_expect(c.queue.watch_stream > 0, b"a remote EXEC needs keys that a peer watches")
    if master and master == c.stream.master and c.stream.id == c.queue.watch_stream:
        if host_away(c) or not connection_pass(c):   # resuming.pyx expects it to be the first
            return False
        if not replica_forward(replica, c, master):
            return False
        c.queue.watch_stream = 0
        return True
    if not replica_reply(replica, c, null, strlen(null)):
        return False
    transaction_unwatch(replica, c)
    return True
