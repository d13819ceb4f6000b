# PING and ECHO. Their replies need no data: inside a transaction such a reply becomes an OP_LITERAL.

cdef int resp_ping(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if q.argc > 2:
        return resp_bad_arity(q)
    if q.argc == 2:
        return resp_echo(q, row)
    reply_text(q.reply, b"+PONG\r\n")
    return RESP_REPLY


cdef int resp_echo(const RespRequest *q, const RespCommand *row) noexcept nogil:
    reply_bulk(q.reply, resp_text(q, 1), resp_size(q, 1))
    return RESP_REPLY


cdef void db_run_literal(DbCall *call) noexcept nogil:
    cdef Item item
    db_item(call.items, &item)
    if call.out != NULL:
        buf_add(call.out, item.value, item.value_size)


cdef uint64_t db_bound_literal(Store *s, const char *op, uint64_t growth) noexcept nogil:
    cdef Item item
    db_item(op + OP_BYTES, &item)
    return item.value_size
