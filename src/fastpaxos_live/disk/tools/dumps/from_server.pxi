# Asks a server about many keys, and reads its replies in RESP2.

cdef enum:
    LINE_BYTES_MAX = 1 << 16
    REPLY_DEPTH_MAX = 4   # the fields of an entry of XRANGE, in the reply of a script
    KEY_IS_GONE = -2     # the reply to PTTL or PEXPIRETIME

cdef object INCOMPLETE = object()


def requests_for(heads, keys):
    cdef Output out = Output()
    cdef bytes head, key
    for head, key in zip(heads, keys):
        buf_add(&out.buf, <const char *>head, len(head))
        reply_bulk(&out.buf, key, len(key))
    return out.taken()


cdef object next_reply(Text *rest, error, int depth):
    cdef const char *end = <const char *>memchr(rest.at, c'\n', min(rest.size, <size_t>LINE_BYTES_MAX))
    cdef int64_t number
    cdef Text line
    cdef char kind
    if end == NULL and rest.size < LINE_BYTES_MAX:
        return INCOMPLETE
    if end == NULL or end - rest.at < 2 or (end - 1)[0] != c'\r':
        raise ValueError("it is malformed")
    kind, line = rest.at[0], text_of(rest.at + 1, end - rest.at - 2)
    text_take(rest, line.size + 3)
    if kind == c'+':
        return bytes_of(line)
    if kind == c'_':   # nothing, in RESP3
        return None
    if kind == c'-':
        return error(bytes_of(line))
    if kind not in b":$*" or not integer_parse(line.at, line.size, &number) or depth > REPLY_DEPTH_MAX:
        raise ValueError("it is malformed")
    if kind == c':':
        return number
    if number < 0:
        return None
    if kind == c'*':
        elements = []
        while len(elements) < number:
            element = next_reply(rest, error, depth + 1)
            if element is INCOMPLETE:
                return INCOMPLETE
            elements.append(element)
        return elements
    if rest.size < <uint64_t>number + 2:
        return INCOMPLETE
    if memcmp(rest.at + number, b"\r\n", 2):
        raise ValueError("it is malformed")
    return bytes_of(text_of(text_take(rest, number + 2).at, number))


def replies_in(bytearray data not None, error):
    cdef Text rest = text_of(data, len(data))
    cdef size_t left = rest.size
    cdef list replies = []
    while (reply := next_reply(&rest, error, 0)) is not INCOMPLETE:
        replies.append(reply)
        left = rest.size
    return replies, len(data) - left


cdef bint read_reply(Builder builder, Text key, bint is_string, Text value, int64_t deadline) noexcept:
    cdef RdbReader *r = builder.begin(value)
    if value.size > builder.room:
        return False
    rdb_word(r, key)
    if is_string:
        rdb_word(r, value)
        return builder.add(TYPE_STRING, deadline)
    return builder.add(read_value(r, <uint8_t>rdb_take_big(r, 0, 1)), deadline)


@cython.boundscheck(True)
def from_replies(list keys, list types, list replies, int64_t since_ms, uint64_t database, uint32_t room):
    cdef Builder builder = Builder(room)
    cdef list others = []
    cdef int64_t deadline
    cdef Py_ssize_t at
    for at in range(len(keys)):
        value, expiry = replies[2 * at], replies[2 * at + 1]
        if type(value) is bytes and type(expiry) is int and expiry != KEY_IS_GONE:
            deadline = expiry
            deadline = 0 if deadline < 0 else max(1, since_ms + min(deadline, INTEGER_MAX - since_ms))
            if read_reply(builder, view_of(keys[at]), types[at] == b"string", view_of(value), deadline):
                continue
        others.append(at)
    return builder.batch(database), others
