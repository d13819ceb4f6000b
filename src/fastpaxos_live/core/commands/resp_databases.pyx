# Encodes requests that name a database.

cdef inline int resp_no_database(const RespRequest *q) noexcept nogil:
    return resp_error(q, b"DB index is out of range")


cdef int resp_database(const RespRequest *q, uint32_t i, int64_t *number) noexcept nogil:
    # Read the number of a database. Return RESP_GO_ON, or RESP_REPLY after an error.
    if not resp_integer(q, i, number):
        return resp_not_integer(q)
    if number[0] != <int>number[0]:
        return resp_error(q, b"value is out of range, value must between -2147483648 and 2147483647")
    if not 0 <= number[0] < DATABASES_MAX:
        return resp_no_database(q)
    return RESP_GO_ON


cdef int resp_select(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t number
    cdef char database
    cdef int state = resp_database(q, 1, &number)
    if state != RESP_GO_ON:
        return state
    database = <char>number
    buf_add(q.op, &database, 1)
    return RESP_SELECT


cdef inline int resp_same(const RespRequest *q) noexcept nogil:
    return resp_error(q, b"source and destination objects are the same")


cdef int resp_copy(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName option
    cdef uint8_t flags = FLAG_NX
    cdef int64_t number = q.database
    cdef uint32_t at = 3
    cdef int state
    while at < q.argc:
        resp_option(q, at, &option)
        at += 1
        if resp_is(&option, b"REPLACE"):
            flags = 0
        elif resp_is(&option, b"DB") and at < q.argc:
            state = resp_database(q, at, &number)
            if state != RESP_GO_ON:
                return state
            at += 1
        else:
            return resp_error(q, b"syntax error")
    if (
        number == q.database and resp_size(q, 1) == resp_size(q, 2)
        and memcmp(resp_text(q, 1), resp_text(q, 2), resp_size(q, 1)) == 0
    ):
        return resp_same(q)
    return resp_two_keys(q, row, flags, number)


cdef int resp_move(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t number
    cdef int state = resp_database(q, 2, &number)
    if state != RESP_GO_ON:
        return state
    if number == q.database:
        return resp_same(q)
    return resp_single(q, row.opcode, row.flags, number, b"", 0)


cdef int resp_swapdb(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t one, other
    if not resp_integer(q, 1, &one) or one != <int>one:
        return resp_error(q, b"invalid first DB index")
    if not resp_integer(q, 2, &other) or other != <int>other:
        return resp_error(q, b"invalid second DB index")
    if not 0 <= one < DATABASES_MAX or not 0 <= other < DATABASES_MAX:
        return resp_no_database(q)
    return resp_operation(q, row.opcode, <uint8_t>one, other, q.argc, 1)
