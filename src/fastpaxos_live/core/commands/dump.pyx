# DUMP and RESTORE, with the payloads of Redis.

cdef void db_run_dump(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Buf payload
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        reply_null(call.out, call.resp)
    elif call.out != NULL:
        db_verify_long(call.store, entry)
        memset(&payload, 0, sizeof(payload))
        rdb_pack(&payload, db_value(entry), entry.value_size)
        reply_bulk(call.out, payload.data + payload.start, buf_size(&payload))
        buf_free(&payload)


cdef int resp_restore_options(const RespRequest *q, uint8_t *flags, bint *absolute) noexcept nogil:
    # Read the options. Return RESP_GO_ON, or RESP_REPLY after an error. The last two have no effect: accesses are not
    # recorded.
    cdef RespName option
    cdef bint idle = False, counted = False, is_idle
    cdef int64_t number = 0
    cdef uint32_t at = 4
    while at < q.argc:
        resp_option(q, at, &option)
        at += 1
        is_idle = resp_is(&option, b"IDLETIME")
        if resp_is(&option, b"REPLACE"):
            flags[0] = 0
        elif resp_is(&option, b"ABSTTL"):
            absolute[0] = True
        elif at < q.argc and (is_idle and not counted or resp_is(&option, b"FREQ") and not idle):
            if not resp_integer(q, at, &number):
                return resp_error(q, REPLY_ERR_INTEGER)
            if is_idle and number < 0:
                return resp_error(q, b"Invalid IDLETIME value, must be >= 0")
            if not is_idle and not 0 <= number <= 255:
                return resp_error(q, b"Invalid FREQ value, must be >= 0 and <= 255")
            idle |= is_idle
            counted |= not is_idle
            at += 1
        else:
            return resp_error(q, REPLY_ERR_SYNTAX)
    return RESP_GO_ON


cdef int resp_restore(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Buf value
    cdef int64_t ttl = 0, mistake
    cdef uint64_t size_max
    cdef uint8_t flags = FLAG_NX, time_flag = 0
    cdef bint absolute = False
    cdef int state = resp_restore_options(q, &flags, &absolute)
    if state != RESP_GO_ON:
        return state
    memset(&value, 0, sizeof(value))
    buf_reserve(&value, 1)
    if not resp_integer(q, 2, &ttl):
        mistake = MISTAKE_INTEGER
    elif ttl < 0:
        mistake = MISTAKE_TTL
    else:
        size_max = q.parser.value_bytes_max
        size_max = u64_min(size_max, size_max + REQUEST_SLACK - resp_size(q, 1))   # as in a request that is not packed
        mistake = rdb_unpack(resp_text(q, 3), resp_size(q, 3), size_max, &value)
        if buf_size(&value) > q.parser.value_bytes_max:   # the parser allows a payload to be longer
            mistake = MISTAKE_LENGTH
    if mistake:
        state = resp_single(q, OP_MISTAKE, flags, mistake, b"", 0)
    else:
        if ttl:
            time_flag = FLAG_ABSOLUTE if absolute else FLAG_RELATIVE
        state = resp_single(
            q, row.opcode if flags else OP_SET, time_flag, ttl, value.data + value.start, <uint32_t>buf_size(&value))
    buf_free(&value)
    return state


cdef void db_run_restore(DbCall *call) noexcept nogil:
    cdef Item item
    if db_first(call, &item) != NULL:
        reply_text(call.out, REPLY_ERR_BUSY)
    else:
        db_run_set(call)


cdef void db_run_mistake(DbCall *call) noexcept nogil:
    cdef Item item
    if call.flags & FLAG_NX and db_first(call, &item) != NULL:
        reply_text(call.out, REPLY_ERR_BUSY)
    else:
        db_reply_mistake(call)
