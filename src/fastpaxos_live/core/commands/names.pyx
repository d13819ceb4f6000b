# Names of commands and options as two integers, for fast comparison.

cdef enum:
    NAME_BYTES_MAX = 16

# A name of up to 16 bytes, in upper case and padded with zeros.
cdef struct RespName:
    uint64_t head  # the first 8 bytes
    uint64_t tail  # the other 8 bytes


cdef inline bint resp_name(const char *text, size_t size, RespName *name) noexcept nogil:
    # Return False if the text is too long for a name, or has a NUL, which would look like padding. Then the name is
    # empty, and equals no word.
    cdef char padded[NAME_BYTES_MAX]
    cdef size_t i
    cdef char c
    name.head = name.tail = 0
    if size > NAME_BYTES_MAX:
        return False
    memset(padded, 0, NAME_BYTES_MAX)
    for i in range(size):
        c = text[i]
        if c'a' <= c <= c'z':
            c -= 32
        elif not c:
            return False
        padded[i] = c
    name.head = xx_u64(padded)
    name.tail = xx_u64(padded + 8)
    return True


cdef inline bint resp_is(const RespName *name, const char *word) noexcept nogil:
    # `word`: in upper case, at most 8 bytes.
    cdef char padded[8]
    memset(padded, 0, 8)
    memcpy(padded, word, strlen(word))
    return name.head == xx_u64(padded) and not name.tail


cdef inline bint resp_is_long(const RespName *name, const char *word) noexcept nogil:
    # The same for a word of more than 8 bytes.
    cdef RespName other
    return resp_name(word, strlen(word), &other) and name.head == other.head and name.tail == other.tail
