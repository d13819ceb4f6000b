# Commands on whole databases: SELECT, DBSIZE, SWAPDB, FLUSHDB and FLUSHALL.

cdef int resp_database(const RespRequest *q, uint32_t i, int64_t *number) noexcept nogil:
    # Read the number of a database. Return RESP_GO_ON, or RESP_REPLY after an error.
    if not resp_integer(q, i, number):
        return resp_error(q, REPLY_ERR_INTEGER)
    if number[0] != <int>number[0]:
        return resp_error(q, b"value is out of range, value must between -2147483648 and 2147483647")
    if not 0 <= number[0] < DATABASES_MAX:
        return resp_error(q, REPLY_ERR_INDEX)
    return RESP_GO_ON


cdef int resp_select(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t number
    cdef char database
    if resp_database(q, 1, &number) == RESP_REPLY:
        return RESP_REPLY
    database = <char>number
    buf_add(q.op, &database, 1)
    return RESP_SELECT


cdef void db_run_dbsize(DbCall *call) noexcept nogil:
    reply_integer(call.out, <int64_t>db_size(call.store))


cdef int resp_swapdb(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t one, other
    if not resp_integer(q, 1, &one) or one != <int>one:
        return resp_error(q, b"invalid first DB index")
    if not resp_integer(q, 2, &other) or other != <int>other:
        return resp_error(q, b"invalid second DB index")
    if not 0 <= one < DATABASES_MAX or not 0 <= other < DATABASES_MAX:
        return resp_error(q, REPLY_ERR_INDEX)
    return resp_operation(q, row.opcode, <uint8_t>one, other, q.argc, 1)


cdef bint db_check_swapdb(const char *op) noexcept nogil:
    return db_op_flags(op) < DATABASES_MAX


cdef void db_run_swapdb(DbCall *call) noexcept nogil:
    db_swap(call.all, call.flags, <uint32_t>call.arg)
    db_changed(call, 1)
    reply_text(call.out, REPLY_OK)


cdef int resp_flush(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName option
    if q.argc > 2:
        return resp_error(q, REPLY_ERR_SYNTAX)
    if q.argc == 2:
        resp_option(q, 1, &option)
        if not resp_is(&option, b"ASYNC") and not resp_is(&option, b"SYNC"):
            return resp_error(q, REPLY_ERR_SYNTAX)
    return resp_operation(q, OP_FLUSH, row.flags, 0, q.argc, 1)


cdef void db_run_flush(DbCall *call) noexcept nogil:
    call.all.shared.work.swept += db_sweep(&call.all.shared, FLUSHED_SLOTS, <size_t>-1)
    if call.flags & FLUSH_ALL:
        db_clear_all(call.all)
    else:
        db_flush(call.store)
    reply_text(call.out, REPLY_OK)
