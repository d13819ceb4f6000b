# Sessions: requests of clients that are executed exactly once, however often they arrive.
#
# A session is an entry of a database that no client can select. Its value is the number of the last request, and the
# reply to it. So snapshots, checksums, expiry and the scrubber work as for keys. Whether a
# request was executed is decided here, where log entries are applied: two copies of it may be in flight at the same
# time.
#
# Sessions don't count against the limit of memory, or retries would displace data. They have their own bound.

cdef int resp_session(const RespRequest *q, const RespCommand *row) noexcept nogil:
    # Encode `OPEN`, `CLOSE session`, `SETTLE session number token`, or `session [+]number command...`.
    cdef size_t before = buf_size(q.op)
    cdef RespParser words = q.parser[0]
    cdef RespName name
    cdef int64_t number = 0
    cdef uint16_t command
    cdef uint32_t id
    cdef bint is_once
    cdef const char *inner
    cdef int kind = RESP_CALL
    resp_option(q, 1, &name)
    if q.argc == 2 and resp_is(&name, b"OPEN"):
        return resp_operation(q, OP_SESSION_OPEN, 0, 0, q.argc, 1)
    if q.argc == 3 and resp_is(&name, b"CLOSE"):
        return resp_operation(q, OP_SESSION_CLOSE, 0, 0, 2, 1)
    if q.argc < 4:
        return resp_error(q, REPLY_ERR_SYNTAX)
    id = 2 if q.argc == 5 and resp_is(&name, b"SETTLE") else 1
    is_once = id == 1 and resp_size(q, 2) > 0 and resp_text(q, 2)[0] == c'+'
    if not integer_parse(resp_text(q, id + 1) + is_once, resp_size(q, id + 1) - is_once, &number) or number <= 0:
        return resp_error(q, b"the number of a request must be an integer above 0")
    if resp_size(q, id) > SESSION_ID_BYTES_MAX:   # no session has such an id
        return resp_error(q, REPLY_ERR_NO_SESSION)
    if id == 2:
        return resp_settle(q, number)
    words.args += 3
    words.argc -= 3
    resp_word(q, 3, &name)
    if not resp_is_long(&name, b"FPL.SESSION"):
        kind = resp_encode(&words, q.data, q.resp, q.database, q.op, q.reply, &command)
    if kind == RESP_REPLY or (kind == RESP_EXEC and q.argc == 4 and not is_once):
        return kind   # replica/transaction.pyx encloses a transaction
    if kind > RESP_REPLY:
        q.op.end = q.op.start + before
        return resp_error(q, REPLY_ERR_NOT_IN_SESSION)
    inner = q.op.data + q.op.start + before
    if BLOCKS[db_op_code(inner)] and kind == RESP_WRITE and not db_repeatable(inner):   # a try can't run on the copies
        q.op.end = q.op.start + before
        return resp_error(q, REPLY_ERR_IDLE_IN_SESSION)
    if db_needs_session(inner):
        db_enclose(q.op, before, resp_text(q, 1), resp_size(q, 1), number, q.resp, is_once)
    return RESP_NEWER   # the operation in it decides


cdef int resp_settle(const RespRequest *q, int64_t number) noexcept nogil:
    cdef char reply[2 * SESSION_ID_BYTES_MAX]
    cdef const char *token = resp_text(q, 4)
    cdef size_t before = buf_size(q.op), size = resp_size(q, 4), i
    if not 0 < size <= SESSION_ID_BYTES_MAX:
        return resp_error(q, REPLY_ERR_SYNTAX)
    for i in range(size):
        if not (c'0' <= token[i] <= c'9' or c'a' <= token[i] | 32 <= c'z'):
            return resp_error(q, REPLY_ERR_SYNTAX)
    size = snprintf(reply, sizeof(reply), b"%s%.*s\r\n", REPLY_ERR_SETTLED, <int>size, token)
    db_op_add(q.op, OP_REPLY, 0, 0, b"", 0, reply, <uint32_t>size)
    db_enclose(q.op, before, resp_text(q, 2), resp_size(q, 2), number, q.resp, False)
    return RESP_NEWER


cdef inline bint db_needs_session(const char *op) noexcept nogil:
    # Whether a second copy of this operation would have an effect of its own.
    return not READS[db_op_code(op)] or db_op_has(op, PUBLISHES)


cdef void db_enclose(
    Buf *op, size_t before, const char *id, uint32_t size, int64_t number, int resp, bint is_once
) noexcept nogil:
    # Make the operation after the first `before` bytes the request of a session. What follows it stays behind it.
    cdef uint32_t inner = db_op_size(op.data + op.start + before), head = OP_BYTES + ITEM_BYTES + size
    cdef char *at
    buf_reserve(op, head)
    at = op.data + op.start + before
    memmove(at + head, at, buf_size(op) - before)
    op.end += head
    db_op_header(at, head + inner, 1, number, OP_SESSION, SESSION_RESP3 * (resp == 3) | SESSION_ONCE * is_once)
    memcpy(at + OP_BYTES, &size, 4)
    memcpy(at + OP_BYTES + 4, &inner, 4)
    memcpy(at + OP_BYTES + ITEM_BYTES, id, size)


cdef Store *db_sessions(Databases *all) noexcept nogil:
    # Return the sessions, after removing some expired ones.
    all.used |= <uint32_t>1 << SESSIONS_AT
    db_step(all.of[SESSIONS_AT])
    return all.of[SESSIONS_AT]


cdef inline void db_put_session(DbCall *call, const char *id, size_t size, const Buf *value) noexcept nogil:
    # Set the last request of a session, and extend its deadline.
    cdef uint64_t deadline = u64_min(<uint64_t>call.time_ms + SESSION_MS, INTEGER_MAX)
    db_put(call.all.of[SESSIONS_AT], id, size, value.data, buf_size(value), deadline, FORM_SET)


cdef void db_end_idlest(Store *s) noexcept nogil:
    # End the session that would expire next. That is as safe as its expiry: no id is issued again, and no request of
    # an unknown session is executed.
    cdef const Expiry *item
    cdef Slot *slot
    if s.expiry == NULL:   # the deadlines are frozen after a memory fault
        return
    item = expiry_at(s.expiry, expiry_count(s.expiry, s.shared.time_ms))
    slot = db_expired_slot(s, item)
    if slot == NULL:
        db_blame(s.shared, FAULT_DEADLINE, s, NULL, -1)
    else:
        db_delete(s, db_key(slot_entry(slot[0])), db_key_size(slot_entry(slot[0])))


cdef void db_run_session_open(DbCall *call) noexcept nogil:
    cdef SessionRecord none
    cdef char id[2 * SESSION_ID_BYTES_MAX]
    cdef size_t size
    cdef Buf value
    if db_size(db_sessions(call.all)) >= SESSIONS_MAX:
        if call.all.level < LEVEL_IDLE_SESSIONS:
            reply_text(call.out, REPLY_ERR_SESSIONS)
            return
        db_end_idlest(call.all.of[SESSIONS_AT])
    # No other write has this stamp. A cell that is restored twice from the same files may reuse stamps, but not at the
    # same time.
    size = integer_format(call.time_ms, id)
    id[size] = c'-'
    size += 1 + integer_format(<int64_t>db_stamp(&call.all.shared), id + size + 1)
    if <uint32_t>call.arg:   # a restricted user: see replica/access.pyx
        id[size] = c'u'
        size += 1 + integer_format(<uint32_t>call.arg, id + size + 1)
    none.number, none.resp = 0, 2
    memset(&value, 0, sizeof(value))
    buf_add(&value, &none, SESSION_BYTES)
    db_put_session(call, id, size, &value)
    buf_free(&value)
    reply_bulk(call.out, id, size)


cdef void db_run_session_close(DbCall *call) noexcept nogil:
    cdef Store *s = db_sessions(call.all)
    cdef Item item
    db_item(call.items, &item)
    reply_integer(call.out, db_delete(s, item.key, item.key_size))


cdef bint db_is_settled(Databases *all, const char *op) noexcept nogil:
    # Whether this is a request that its session will not execute any more, whichever writes are in flight.
    cdef Item request
    cdef Entry *entry
    cdef SessionRecord last
    if db_op_code(op) != OP_SESSION:
        return False
    db_item(op + OP_BYTES, &request)
    entry = db_entry(all.of[SESSIONS_AT], request.key, request.key_size)
    if entry == NULL:
        return True
    db_verify_long(all.of[SESSIONS_AT], entry)
    memcpy(&last, db_value(entry), SESSION_BYTES)
    return <uint64_t>db_op_arg(op) <= last.number


cdef inline const char *db_unrecorded(Databases *all, const char *op) noexcept nogil:
    # Return the operation in a session's request if no record is needed while it changes nothing; else `op`. No second
    # copy asks for its reply, and SETTLE rightly says that it has done nothing.
    return db_inner(op) if db_is_sent_once(op) and not db_is_settled(all, op) and db_is_fresh(all, op) else op


cdef bint db_is_fresh(Databases *all, const char *op) noexcept nogil:
    # Only a record extends the life of a session, so there is one from time to time.
    cdef const Entry *session
    cdef Item request
    db_item(op + OP_BYTES, &request)
    session = db_entry(all.of[SESSIONS_AT], request.key, request.key_size)
    return db_deadline_of(session) + SESSION_FRESH_MS > all.shared.time_ms + SESSION_MS


cdef bint db_answered(DbCall *call, const Item *request, const SessionRecord *new) noexcept nogil:
    # Reply to a request that must not be executed now; return False if it is a new one.
    cdef Store *s = db_sessions(call.all)
    cdef Entry *entry = db_entry(s, request.key, request.key_size)
    cdef SessionRecord last
    cdef const Buf *whole
    if entry == NULL:
        reply_text(call.out, REPLY_ERR_NO_SESSION)
        return True
    db_verify_long(s, entry)
    memcpy(&last, db_value(entry), SESSION_BYTES)
    if new.number > last.number:
        return False
    if new.number < last.number:
        reply_text(call.out, REPLY_ERR_EARLIER)
    elif new.resp != last.resp:
        reply_text(call.out, REPLY_ERR_OTHER_RESP)
    elif call.out != NULL:
        whole = db_long_reply(call.all, request, entry)
        if whole != NULL:
            buf_add(call.out, whole.data + SESSION_BYTES, buf_size(whole) - SESSION_BYTES)
        else:
            buf_add(call.out, db_value(entry) + SESSION_BYTES, entry.value_size - SESSION_BYTES)
    return True


cdef inline bint db_keeps(Entry *session, const char *reply) noexcept nogil:
    return session.value_size == SESSION_BYTES + strlen(reply) and not memcmp(
        db_value(session) + SESSION_BYTES, reply, strlen(reply))


cdef const Buf *db_long_reply(const Databases *all, const Item *request, Entry *session) noexcept nogil:
    # Return the value that a session would have if its last reply were not too long; NULL if that is not known here.
    cdef const LongReply *one = <const LongReply *>(all.long_replies.data + all.long_replies.start)
    cdef size_t i = buf_size(&all.long_replies) // sizeof(LongReply)
    if not i or not (db_keeps(session, REPLY_ERR_NOT_KEPT) or db_keeps(session, REPLY_ERR_NOT_SHORT)):
        return NULL
    while i:
        i -= 1
        if one[i].id_size == request.key_size and not memcmp(one[i].id, request.key, request.key_size):
            if not memcmp(one[i].value.data, db_value(session), SESSION_BYTES):   # the same number
                return &one[i].value
    return NULL


cdef void db_keep_long(DbCall *call, const Item *request, Buf *value) noexcept nogil:
    # Take over this value of a session if its reply is long, and leave one with an error. Each replica has computed
    # the reply. It is no part of the state, so one that has restarted may lack it.
    cdef Databases *all = call.all
    cdef size_t size = buf_size(value) - SESSION_BYTES
    cdef bint is_full = all.level >= LEVEL_KEPT_REPLIES and all.of[SESSIONS_AT].stored > SESSIONS_BYTES_MAX
    cdef size_t most = SESSION_SHORT_BYTES_MAX if is_full else SESSION_REPLY_BYTES_MAX
    cdef size_t kept = size if most < size <= LONG_REPLIES_BYTES_MAX else 0
    cdef LongReply one
    kept *= all.level >= LEVEL_SETTLING
    while buf_size(&all.long_replies):
        one = (<const LongReply *>(all.long_replies.data + all.long_replies.start))[0]
        if one.time_ms + LONG_REPLY_MS >= call.time_ms and all.long_bytes + kept <= LONG_REPLIES_BYTES_MAX:
            break
        db_drop_long_reply(all)
    if kept:
        memset(&one, 0, sizeof(one))
        one.time_ms, one.id_size = call.time_ms, request.key_size
        memcpy(one.id, request.key, u64_min(request.key_size, SESSION_ID_BYTES_MAX))
        one.value, value[0] = value[0], one.value
        buf_add(value, one.value.data, SESSION_BYTES)
        buf_add(&all.long_replies, &one, sizeof(one))
        all.long_bytes += kept
    if size > most:
        value.end = SESSION_BYTES
        reply_text(value, REPLY_ERR_NOT_KEPT if size > SESSION_REPLY_BYTES_MAX else REPLY_ERR_NOT_SHORT)


cdef void db_run_session(DbCall *call) noexcept nogil:
    # Execute the operation of a request, unless the session has had this request or a later one.
    cdef uint64_t hits = call.all.shared.hits, misses = call.all.shared.misses
    cdef const Cluster *cluster = &call.all.shared.cluster
    cdef SessionRecord new
    cdef Item request
    cdef Buf value
    db_item(call.items, &request)
    new.number = <uint64_t>call.arg
    new.resp = 3 if call.flags & SESSION_RESP3 else 2
    if db_answered(call, &request, &new):
        return
    memset(&value, 0, sizeof(value))
    buf_add(&value, &new, SESSION_BYTES)
    if cluster.owners != NULL and db_is_elsewhere(cluster, db_slot_of_op(request.value)):
        # It is kept, or a late copy could run once the slot is back.
        db_reply_owner(&value, b"GONE", cluster, db_slot_of_op(request.value))
    else:
        db_run(call.all, request.value, <uint64_t>call.time_ms, <int>new.resp, &value)   # all replicas keep the reply
    if call.out == NULL:
        call.all.shared.hits, call.all.shared.misses = hits, misses
        buf_clear(&call.all.shared.failures)
    else:
        buf_add(call.out, value.data + SESSION_BYTES, buf_size(&value) - SESSION_BYTES)
    if value.data[SESSION_BYTES] == FRUITLESS:   # its client waits, and the next try has the same number
        buf_free(&value)
        return
    if buf_size(&value) - SESSION_BYTES > SESSION_SHORT_BYTES_MAX or buf_size(&call.all.long_replies):
        db_keep_long(call, &request, &value)
    db_put_session(call, request.key, request.key_size, &value)
    buf_free(&value)


cdef inline bint db_has_long_reply(const char *write) noexcept nogil:
    # Whether a session may have to keep a long reply. Each result of BITFIELD is shorter than its step.
    return db_gives_value(write) or (db_op_code(write) == OP_BITFIELD and db_op_size(write) > GROWN_BYTES)
