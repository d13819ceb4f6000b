# Sessions: requests of clients that are executed exactly once, however often they arrive: db_run_x executes OP_X.
#
# A session is an entry of a database that no client can select. Its value is the number of the last request, and the
# reply to it. So snapshots, sums, expiry by the time in force and the check of all entries work as for keys. Whether a
# request was executed is decided here, where values are applied: two copies of it may be under way at the same time.

cdef Store *db_sessions(Databases *all) noexcept nogil:
    # Return the sessions, after some of those that are due were removed.
    all.used |= <uint32_t>1 << SESSIONS_AT
    db_step(all.of[SESSIONS_AT])
    return all.of[SESSIONS_AT]


cdef inline void db_put_session(DbCall *call, const char *id, size_t size, const Buf *value) noexcept nogil:
    # Set the last request of a session, and extend its life.
    cdef uint64_t deadline = u64_min(<uint64_t>call.time_ms + SESSION_MS, INTEGER_MAX)
    db_put(call.all.of[SESSIONS_AT], id, size, value.data, buf_size(value), deadline, FORM_SET)


cdef void db_run_session_open(DbCall *call) noexcept nogil:
    cdef SessionRecord none
    cdef char id[SESSION_ID_BYTES_MAX]
    cdef size_t size
    cdef Buf value
    if db_size(db_sessions(call.all)) >= SESSIONS_MAX:
        reply_text(call.out, REPLY_ERR_SESSIONS)
        return
    # No other write has this stamp. A cell that continues twice with the same old files may count some again, but
    # at another time.
    size = integer_format(call.time_ms, id)
    id[size] = c'-'
    size += 1 + integer_format(<int64_t>db_stamp(&call.all.shared), id + size + 1)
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
    # Whether this is a request that its session will not execute any more, whatever is under way.
    cdef Item request
    cdef Entry *entry
    cdef SessionRecord last
    if db_op_code(op) != OP_SESSION:
        return False
    db_item(op + OP_BYTES, &request)
    entry = db_entry(all.of[SESSIONS_AT], request.key, request.key_size)
    if entry == NULL:
        return True
    db_compare_long(all.of[SESSIONS_AT], entry)
    memcpy(&last, db_value(entry), SESSION_BYTES)
    return <uint64_t>db_op_arg(op) <= last.number


cdef bint db_answered(DbCall *call, const Item *request, const SessionRecord *new) noexcept nogil:
    # Reply to a request that must not be executed now; return False if it is a new one.
    cdef Store *s = db_sessions(call.all)
    cdef Entry *entry = db_entry(s, request.key, request.key_size)
    cdef SessionRecord last
    if entry == NULL:
        reply_text(call.out, REPLY_ERR_NO_SESSION)
        return True
    db_compare_long(s, entry)
    memcpy(&last, db_value(entry), SESSION_BYTES)
    if new.number > last.number:
        return False
    if new.number < last.number:
        reply_text(call.out, REPLY_ERR_EARLIER)
    elif new.resp != last.resp:
        reply_text(call.out, REPLY_ERR_OTHER_RESP)
    elif call.out != NULL:
        buf_add(call.out, db_value(entry) + SESSION_BYTES, entry.value_size - SESSION_BYTES)
    return True


cdef void db_run_session(DbCall *call) noexcept nogil:
    # Execute the operation of a request, unless the session has had this request or a later one.
    cdef uint64_t hits = call.all.shared.hits, misses = call.all.shared.misses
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
    db_run(call.all, request.value, <uint64_t>call.time_ms, <int>new.resp, &value)   # all replicas keep the reply
    if call.out == NULL:
        call.all.shared.hits, call.all.shared.misses = hits, misses
        buf_clear(&call.all.shared.failures)
    else:
        buf_add(call.out, value.data + SESSION_BYTES, buf_size(&value) - SESSION_BYTES)
    if buf_size(&value) - SESSION_BYTES > SESSION_REPLY_BYTES_MAX:
        value.end = SESSION_BYTES
        reply_text(&value, REPLY_ERR_NOT_KEPT)
    db_put_session(call, request.key, request.key_size, &value)
    buf_free(&value)
