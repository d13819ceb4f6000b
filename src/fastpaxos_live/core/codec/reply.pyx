# Writes RESP replies. `out` is NULL if no client waits for the reply.

cdef extern from *:
    """
    static const char REPLY_OK[] = "+OK\\r\\n";
    static const char REPLY_ERR_INTEGER[] = "-ERR value is not an integer or out of range\\r\\n";
    static const char REPLY_ERR_OVERFLOW[] = "-ERR increment or decrement would overflow\\r\\n";
    static const char REPLY_ERR_TOO_LONG[] =
        "-ERR string exceeds maximum allowed size (proto-max-bulk-len)\\r\\n";
    static const char REPLY_ERR_REPLY[] = "-ERR reply too large: at most 67108864 bytes of values\\r\\n";
    static const char REPLY_ERR_HANDLED[] =
        "-ERR nothing was done: a transaction may return and copy at most 67108864 bytes of values\\r\\n";
    static const char REPLY_ERR_TIME[] = "-ERR invalid expire time in 'getex' command\\r\\n";
    static const char REPLY_NONE[] = "+none\\r\\n";
    static const char REPLY_STRING[] = "+string\\r\\n";
    static const char REPLY_ERR_SYNTAX[] = "-ERR syntax error\\r\\n";
    static const char REPLY_ERR_REAL[] = "-ERR value is not a valid float\\r\\n";
    static const char REPLY_ERR_INFINITE[] = "-ERR increment would produce NaN or Infinity\\r\\n";
    static const char REPLY_ERR_LCS[] =
        "-ERR values too long for LCS: the product of their lengths is at most 4194304\\r\\n";
    static const char REPLY_ERR_BITOP[] = "-ERR values too long for BITOP: at most 67108864 bytes in all\\r\\n";
    static const char REPLY_ERR_NO_KEY[] = "-ERR no such key\\r\\n";
    static const char REPLY_ERR_OPERATION[] = "-ERR unknown operation\\r\\n";
    static const char REPLY_ERR_NO_TEXT[] = "-ERR Not an sds encoded string.\\r\\n";
    static const char REPLY_ERR_PATTERN[] = "-ERR a pattern has at most 131072 bytes\\r\\n";
    static const char REPLY_ERR_WORK[] =
        "-ERR this pattern takes too long: shorten the part between its stars\\r\\n";
    static const char REPLY_ERR_KEYS[] = "-ERR too many keys for KEYS, use SCAN\\r\\n";
    static const char REPLY_ERR_RANDOM[] = "-ERR too few keys are left for RANDOMKEY, use SCAN\\r\\n";
    static const char REPLY_ERR_BUSY[] = "-BUSYKEY Target key name already exists.\\r\\n";
    static const char REPLY_ERR_TTL[] = "-ERR Invalid TTL value, must be >= 0\\r\\n";
    static const char REPLY_ERR_DUMP[] = "-ERR DUMP payload version or checksum are wrong\\r\\n";
    static const char REPLY_ERR_DATA[] = "-ERR Bad data format\\r\\n";
    static const char REPLY_ERR_NO_SESSION[] =
        "-NOSESSION nothing was done: this session has expired, was closed, or never began\\r\\n";
    static const char REPLY_ERR_SESSIONS[] = "-ERR too many sessions: at most 16384\\r\\n";
    static const char REPLY_ERR_EARLIER[] = "-ERR nothing was done: this session has had a later request\\r\\n";
    static const char REPLY_ERR_OTHER_RESP[] =
        "-ERR this was done, but its reply is in another version of RESP\\r\\n";
    static const char REPLY_ERR_NOT_KEPT[] =
        "-ERR this was done, but its reply is too long to be repeated: at most 65536 bytes\\r\\n";
    static const char REPLY_ERR_FREQ[] =
        "-ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching "
        "between policies at runtime LRU and LFU data will take some time to adjust.\\r\\n";
    """
    const char *REPLY_OK
    const char *REPLY_ERR_INTEGER
    const char *REPLY_ERR_OVERFLOW
    const char *REPLY_ERR_TOO_LONG
    const char *REPLY_ERR_REPLY
    const char *REPLY_ERR_HANDLED
    const char *REPLY_ERR_TIME
    const char *REPLY_NONE
    const char *REPLY_STRING
    const char *REPLY_ERR_SYNTAX
    const char *REPLY_ERR_REAL
    const char *REPLY_ERR_INFINITE
    const char *REPLY_ERR_LCS
    const char *REPLY_ERR_BITOP
    const char *REPLY_ERR_NO_KEY
    const char *REPLY_ERR_OPERATION
    const char *REPLY_ERR_NO_TEXT
    const char *REPLY_ERR_PATTERN
    const char *REPLY_ERR_WORK
    const char *REPLY_ERR_KEYS
    const char *REPLY_ERR_RANDOM
    const char *REPLY_ERR_BUSY
    const char *REPLY_ERR_TTL
    const char *REPLY_ERR_DUMP
    const char *REPLY_ERR_DATA
    const char *REPLY_ERR_NO_SESSION
    const char *REPLY_ERR_SESSIONS
    const char *REPLY_ERR_EARLIER
    const char *REPLY_ERR_OTHER_RESP
    const char *REPLY_ERR_NOT_KEPT
    const char *REPLY_ERR_FREQ


cdef void reply_text(Buf *out, const char *text) noexcept nogil:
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


cdef void reply_bulk(Buf *out, const char *value, size_t size) noexcept nogil:
    if out == NULL:
        return
    buf_reserve(out, size + 32)
    reply_number(out, c'$', <int64_t>size)
    memcpy(out.data + out.end, value, size)
    out.end += size
    reply_text(out, b"\r\n")


cdef inline void reply_null(Buf *out, int resp) noexcept nogil:
    reply_text(out, b"_\r\n" if resp == 3 else b"$-1\r\n")


cdef inline void reply_null_array(Buf *out, int resp) noexcept nogil:
    reply_text(out, b"_\r\n" if resp == 3 else b"*-1\r\n")
