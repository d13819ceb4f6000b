# Encodes FPL.SESSION: OPEN, CLOSE session, or session number command...

cdef const char *ERR_WITHIN = b"this command is not allowed in FPL.SESSION"
cdef const char *ERR_VARIES = (
    b"TTL, PTTL, OBJECT, MEMORY, SCAN, KEYS and RANDOMKEY are not allowed in a write of FPL.SESSION")
cdef const char *ERR_NUMBER = b"the number of a request must be an integer above 0"


cdef int resp_session(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef size_t before = buf_size(q.op)
    cdef RespParser words = q.parser[0]
    cdef RespName name
    cdef int64_t number = 0
    cdef uint16_t command
    cdef int kind = RESP_CALL
    resp_option(q, 1, &name)
    if q.argc == 2 and resp_is(&name, b"OPEN"):
        return resp_operation(q, OP_SESSION_OPEN, 0, 0, q.argc, 1)
    if q.argc == 3 and resp_is(&name, b"CLOSE"):
        return resp_operation(q, OP_SESSION_CLOSE, 0, 0, 2, 1)
    if q.argc < 4:
        return resp_error(q, b"syntax error")
    if not resp_integer(q, 2, &number) or number <= 0:
        return resp_error(q, ERR_NUMBER)
    if resp_size(q, 1) > SESSION_ID_BYTES_MAX:   # no session has such a one
        reply_text(q.reply, REPLY_ERR_NO_SESSION)
        return RESP_REPLY
    words.args += 3
    words.argc -= 3
    resp_word(q, 3, &name)
    if not resp_is_long(&name, b"FPL.SESSION"):
        kind = resp_encode(&words, q.data, q.resp, q.database, q.op, q.reply, &command)
    if kind > RESP_REPLY:
        q.op.end = q.op.start + before
        return resp_error(q, ERR_WITHIN)
    if kind != RESP_WRITE:
        return kind
    if not db_repeatable(q.op.data + q.op.start + before):
        q.op.end = q.op.start + before
        return resp_error(q, ERR_VARIES)
    resp_enclose(q, before, number)
    return RESP_WRITE


cdef void resp_enclose(const RespRequest *q, size_t before, int64_t number) noexcept nogil:
    # Make the operation after the first `before` bytes the request of a session with this number.
    cdef uint32_t inner = <uint32_t>(buf_size(q.op) - before), id = resp_size(q, 1)
    cdef uint32_t head = OP_BYTES + ITEM_BYTES + id
    cdef char *at
    buf_reserve(q.op, head)
    at = q.op.data + q.op.start + before
    memmove(at + head, at, inner)
    q.op.end += head
    db_op_header(at, head + inner, 1, number, OP_SESSION, SESSION_RESP3 if q.resp == 3 else 0)
    memcpy(at + OP_BYTES, &id, 4)
    memcpy(at + OP_BYTES + 4, &inner, 4)
    memcpy(at + OP_BYTES + ITEM_BYTES, resp_text(q, 1), id)
