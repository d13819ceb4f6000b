# The bytes of a stream's entry, apart from its stream. The tools in disk/tools/dumps include this file, too.

cdef enum:
    STREAM_EMPTY_BYTES = 6  # of an empty value in an array


cdef inline char *stream_write_head(char *to, char marker, size_t size) noexcept nogil:
    to[0] = marker
    to += 1 + integer_format(<int64_t>size, to + 1)
    to[0], to[1] = c'\r', c'\n'
    return to + 2


cdef inline char *stream_write_text(char *to, Text text) noexcept nogil:
    to = stream_write_head(to, c'$', text.size)
    bytes_copy(to, text.at, text.size)
    to[text.size], to[text.size + 1] = c'\r', c'\n'
    return to + text.size + 2


cdef inline bint stream_is_short(Text fields) noexcept nogil:
    return fields.size >= STREAM_SHORT_HEAD and <uint8_t>fields.at[0] < STREAM_TEMPLATES_MAX


cdef inline size_t stream_u16(const char *at) noexcept nogil:
    return <uint8_t>at[0] | <size_t><uint8_t>at[1] << 8


cdef inline size_t stream_array_bytes(Text fields) noexcept nogil:
    return stream_u16(fields.at + 1) if stream_is_short(fields) else fields.size


cdef inline Text stream_take_bytes(Text *rest, size_t size) noexcept nogil:
    # Even in corrupt memory, they end within the text.
    cdef Text taken = text_of(rest.at, u64_min(size, rest.size))
    rest.at += taken.size
    rest.size -= taken.size
    return taken


cdef inline size_t stream_take_number(Text *rest) noexcept nogil:
    # Take the line with a count or a length from an array.
    cdef size_t number = 0, at = 1
    while at < rest.size and rest.at[at] != c'\r':
        number = 10 * number + (rest.at[at] & 15)
        at += 1
    stream_take_bytes(rest, at + 2)
    return u64_min(number, rest.size)


cdef inline Text stream_take_value(Text *rest) noexcept nogil:
    # Take the next value of a short entry.
    cdef size_t size = <uint8_t>stream_take_bytes(rest, 1).at[0] if rest.size else 0
    if size == STREAM_LONG_VALUE and rest.size >= 2:
        size = stream_u16(stream_take_bytes(rest, 2).at)
    return stream_take_bytes(rest, size)


cdef inline void stream_expand(Buf *out, Text names, Text fields) noexcept nogil:
    # Add the array for a template, and the values of a short entry.
    cdef const char *copied
    cdef char *to
    buf_reserve(out, 3 * names.size + fields.size)   # more than a template adds, so that no corrupt one overflows it
    to, copied = out.data + out.end, names.at
    stream_take_number(&names)
    while names.size >= 2 * STREAM_EMPTY_BYTES:
        stream_take_bytes(&names, stream_take_number(&names) + 2)
        bytes_copy(to, copied, names.at - copied)
        to = stream_write_text(to + (names.at - copied), stream_take_value(&fields))
        stream_take_bytes(&names, STREAM_EMPTY_BYTES)
        copied = names.at
    out.end = to - out.data
