# Writes RESP replies. `out` is NULL if no client waits for the reply.

cdef extern from *:
    r"""
    #define REPLY_OK "+OK\r\n"
    """
    const char *REPLY_OK


cdef inline void reply_text(Buf *out, const char *text) noexcept nogil:
    if out != NULL:
        buf_add(out, text, strlen(text))


cdef void reply_line(Buf *out, const char *text) noexcept nogil:
    # Write a text without line ends as a simple string.
    reply_text(out, b"+")
    reply_text(out, text)
    reply_text(out, b"\r\n")


cdef void reply_number(Buf *out, char marker, int64_t number) noexcept nogil:
    # Write a marker and a number as a line: an integer reply, or the head of a bulk string or an array.
    cdef char *to
    cdef size_t size
    if out == NULL:
        return
    buf_reserve(out, 24)
    to = out.data + out.end
    to[0] = marker
    size = 1 + integer_format(number, to + 1)
    to[size] = c'\r'
    to[size + 1] = c'\n'
    out.end += size + 2


cdef inline void reply_integer(Buf *out, int64_t number) noexcept nogil:
    reply_number(out, c':', number)


cdef inline void reply_pairs(Buf *out, uint32_t count, int resp) noexcept nogil:
    # Begin a map with this many keys, which is an array in RESP2.
    if resp == 3:
        reply_number(out, c'%', count)
    else:
        reply_number(out, c'*', 2 * <int64_t>count)


cdef inline void reply_array(Buf *out, uint64_t count) noexcept nogil:
    reply_number(out, c'*', <int64_t>count)


cdef inline void reply_set(Buf *out, uint64_t count, int resp) noexcept nogil:
    # Begin a set, which is an array in RESP2.
    reply_number(out, c'~' if resp == 3 else c'*', <int64_t>count)


cdef void reply_bulk(Buf *out, const char *value, size_t size) noexcept nogil:
    if out == NULL:
        return
    buf_reserve(out, size + 32)
    reply_number(out, c'$', <int64_t>size)
    bytes_copy(out.data + out.end, value, size)
    out.end += size
    reply_text(out, b"\r\n")


cdef inline void reply_null(Buf *out, int resp) noexcept nogil:
    reply_text(out, b"_\r\n" if resp == 3 else b"$-1\r\n")


cdef inline void reply_null_array(Buf *out, int resp) noexcept nogil:
    reply_text(out, b"_\r\n" if resp == 3 else b"*-1\r\n")
