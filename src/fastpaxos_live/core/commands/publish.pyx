# PUBLISH, and the requests that subscribe. Messages change no data, so an operation that publishes is a read.

cdef int resp_subscribe(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef uint64_t size = 0
    cdef uint32_t i
    for i in range(min(q.argc, <uint32_t>SUBSCRIBE_ARGUMENTS_MAX)):
        size += resp_size(q, i)
    if q.argc > SUBSCRIBE_ARGUMENTS_MAX or size > SUBSCRIBE_BYTES_MAX:
        return resp_error(q, REPLY_ERR_SUBSCRIBE)
    return RESP_CALL


cdef void db_run_publish(DbCall *call) noexcept nogil:
    cdef Databases *all = call.all
    reply_integer(call.out, 0 if all.publish == NULL else all.publish(all.publisher, call.items - OP_BYTES))
