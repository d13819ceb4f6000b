# Encodes what test programs ask with DEBUG.

cdef enum:
    POPULATED_BYTES = 32   # that a key needs at most besides the prefix, with a value of no given length


cdef int resp_debug(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName word
    resp_option(q, 1, &word)
    if q.argc == 3 and resp_is(&word, b"OBJECT"):
        return resp_operation(q, OP_OBJECT, OBJECT_ALL, 0, 2, 1)
    if q.argc == 3 and resp_is(&word, b"SDSLEN"):
        return resp_operation(q, OP_OBJECT, OBJECT_LENGTHS, 0, 2, 1)
    if q.argc >= 3 and resp_is_long(&word, b"DIGEST-VALUE"):
        return resp_operation(q, OP_DIGEST, 0, 0, 2, 1)
    if 3 <= q.argc <= 5 and resp_is(&word, b"POPULATE"):
        return resp_populate(q)
    return resp_call(q, row)   # Python knows all others


cdef int resp_populate(const RespRequest *q) noexcept nogil:
    # Encode a write of the missing keys.
    cdef const char *prefix = b"key"
    cdef uint32_t prefix_size = 3
    cdef int64_t count = 0, size = 0
    cdef uint64_t room, most = q.parser.value_bytes_max
    if not resp_integer(q, 2, &count) or count < 0 or q.argc > 4 and (not resp_integer(q, 4, &size) or size < 0):
        return resp_error(q, b"value is out of range, must be positive")
    if q.argc > 3:
        prefix, prefix_size = resp_text(q, 3), resp_size(q, 3)
    room = count * (POPULATED_BYTES + prefix_size + u64_min(size, most)) if count <= REQUEST_KEYS_MAX else most + 1
    if room > most:
        return resp_error(q, b"too many keys, or too long ones, for one request")
    if not count:
        reply_text(q.reply, REPLY_OK)
        return RESP_REPLY
    buf_reserve(q.op, OP_BYTES + room)
    resp_populated(q.op, prefix, prefix_size, <uint32_t>count, <uint32_t>size)
    return RESP_WRITE


cdef void resp_populated(
    Buf *op, const char *prefix, uint32_t prefix_size, uint32_t count, uint32_t size
) noexcept nogil:
    # Write the operation; there is room for it. A value of a given size ends with zeros.
    cdef char *begin = op.data + op.end
    cdef char *to = begin + OP_BYTES
    cdef char text[32]
    cdef uint32_t i, number_size, key_size, value_size
    memcpy(text, b"value:", 6)
    for i in range(count):
        number_size = <uint32_t>integer_format(i, text + 6)
        key_size = prefix_size + 1 + number_size
        value_size = size if size else 6 + number_size
        memcpy(to, &key_size, 4)
        memcpy(to + 4, &value_size, 4)
        to += ITEM_BYTES
        memcpy(to, prefix, prefix_size)
        to[prefix_size] = c':'
        memcpy(to + prefix_size + 1, text + 6, number_size)
        to += key_size
        memset(to, 0, value_size)
        memcpy(to, text, u64_min(value_size, 6 + number_size))
        to += value_size
    db_op_header(begin, <uint32_t>(to - begin), count, 0, OP_MSET, FLAG_NX)
    op.end += to - begin
