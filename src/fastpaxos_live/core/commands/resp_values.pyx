# Encodes requests about parts of values.

cdef inline int resp_not_integer(const RespRequest *q) noexcept nogil:
    return resp_error(q, b"value is not an integer or out of range")


cdef inline int resp_too_long(const RespRequest *q) noexcept nogil:
    reply_text(q.reply, REPLY_ERR_TOO_LONG)
    return RESP_REPLY


cdef inline bint resp_integer(const RespRequest *q, uint32_t i, int64_t *number) noexcept nogil:
    return integer_parse(resp_text(q, i), resp_size(q, i), number)


cdef inline int resp_range(
    const RespRequest *q, const RespCommand *row, uint8_t flags, int64_t mistake, const RangeRecord *part
) noexcept nogil:
    return resp_single(q, row.opcode, flags, mistake, <const char *>part, sizeof(RangeRecord))


cdef inline bint range_is_empty(const RangeRecord *part) noexcept nogil:
    # As in Redis, a range is empty if both ends count from the end of the value, the last one first.
    return part.last < part.first and part.first < 0


cdef int resp_getrange(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RangeRecord part
    if not resp_integer(q, 2, &part.first) or not resp_integer(q, 3, &part.last):
        return resp_not_integer(q)
    if range_is_empty(&part):
        part.first, part.last = 1, 0
    return resp_range(q, row, 0, 0, &part)


cdef int resp_setrange(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t offset
    if not resp_integer(q, 2, &offset):
        return resp_not_integer(q)
    if offset < 0:
        return resp_error(q, b"offset is out of range")
    if not resp_size(q, 3):   # nothing changes, and the reply is the length
        return resp_single(q, OP_STRLEN, 0, 0, b"", 0)
    if <uint64_t>offset + resp_size(q, 3) > q.parser.value_bytes_max:
        return resp_too_long(q)
    return resp_single(q, row.opcode, 0, offset, resp_text(q, 3), resp_size(q, 3))


cdef int resp_incrbyfloat(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Real number
    if not real_parse(resp_text(q, 2), resp_size(q, 2), &number):
        return resp_error(q, b"value is not a valid float")
    return resp_single(q, row.opcode, 0, 0, resp_text(q, 2), resp_size(q, 2))


cdef inline int resp_two_keys(
    const RespRequest *q, const RespCommand *row, uint8_t flags, int64_t arg
) noexcept nogil:
    cdef RespRequest two = q[0]
    two.argc = 3
    return resp_operation(&two, row.opcode, flags, arg, 1, 1)


cdef int resp_lcs(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName option
    cdef uint8_t flags = 0
    cdef int64_t least = 0
    cdef uint32_t at = 3
    while at < q.argc:
        resp_option(q, at, &option)
        at += 1
        if resp_is(&option, b"LEN"):
            flags |= LCS_LEN
        elif resp_is(&option, b"IDX"):
            flags |= LCS_IDX
        elif resp_is_long(&option, b"WITHMATCHLEN"):
            flags |= LCS_WITHMATCHLEN
        elif resp_is_long(&option, b"MINMATCHLEN") and at < q.argc:
            if not resp_integer(q, at, &least):
                return resp_not_integer(q)
            least = max(least, 0)
            at += 1
        else:
            return resp_error(q, b"syntax error")
    if flags & LCS_LEN and flags & LCS_IDX:
        return resp_error(q, b"If you want both the length and indexes, please just use IDX.")
    return resp_two_keys(q, row, flags, least)
