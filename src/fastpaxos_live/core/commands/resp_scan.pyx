# Encodes SCAN.

cdef enum:
    CURSOR_BITS = 48  # few enough for clients that read a cursor as a 64-bit floating point number
    SCAN_COUNT = 10   # without COUNT


cdef bint resp_cursor(const RespRequest *q, uint32_t i, uint64_t *cursor) noexcept nogil:
    # Redis reads a cursor as C does: it may have a sign, and be empty.
    cdef const char *text = resp_text(q, i)
    cdef size_t size = strnlen(text, resp_size(q, i)), at = 0
    cdef bint negative = size > 0 and text[0] == c'-'
    cdef uint8_t digit
    cursor[0] = 0
    if negative or (size and text[0] == c'+'):
        at = 1
        if size == 1:
            return False
    while at < size:
        digit = <uint8_t>(text[at] - c'0')
        if digit > 9 or cursor[0] > (<uint64_t>-1 - digit) // 10:
            return False
        cursor[0] = 10 * cursor[0] + digit
        at += 1
    if negative:
        cursor[0] = 0 - cursor[0]
    return True


cdef int resp_scan(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName option, wanted
    cdef const char *pattern = b"*"
    cdef uint32_t pattern_size = 1, size, at = 2
    cdef uint64_t cursor
    cdef int64_t count = SCAN_COUNT
    cdef uint8_t flags = 0
    cdef char *to
    if not resp_cursor(q, 1, &cursor):
        return resp_error(q, b"invalid cursor")
    while at < q.argc:
        if at + 1 == q.argc:
            return resp_error(q, b"syntax error")
        resp_option(q, at, &option)
        if resp_is(&option, b"COUNT"):
            if not resp_integer(q, at + 1, &count):
                return resp_not_integer(q)
            if count < 1:
                return resp_error(q, b"syntax error")
        elif resp_is(&option, b"MATCH"):
            pattern = resp_text(q, at + 1)
            pattern_size = resp_size(q, at + 1)
        elif resp_is(&option, b"TYPE"):
            resp_option(q, at + 1, &wanted)
            flags = 0 if resp_is(&wanted, b"STRING") else SCAN_OTHERS
        else:
            return resp_error(q, b"syntax error")
        at += 2
    cursor = u64_min(cursor, (<uint64_t>1 << CURSOR_BITS) - 1) << SCAN_COUNT_BITS
    cursor |= u64_min(<uint64_t>count, SCAN_KEYS_MAX)
    size = OP_BYTES + ITEM_BYTES + pattern_size
    buf_reserve(q.op, size)
    to = q.op.data + q.op.end
    q.op.end += size
    db_op_header(to, size, 1, <int64_t>cursor, row.opcode, flags)
    db_op_item(to + OP_BYTES, pattern, pattern_size, b"", 0)
    return RESP_READ
