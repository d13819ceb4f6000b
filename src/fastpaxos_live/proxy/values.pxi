# Finds the ends of the values that a replica sends.

cdef struct Scan:
    size_t at      # of the next element
    int64_t left   # elements that the value still lacks; 0: none has begun


cdef inline size_t value_size(Scan *scan, const char *data, size_t size) noexcept nogil:
    # Return the size of the first value, or 0 if it is incomplete: the next call goes on where this one has stopped.
    cdef const char *line
    cdef const char *end
    cdef int64_t number
    cdef size_t after
    if not scan.left:
        scan.at, scan.left = 0, 1
    while scan.left:
        line = data + scan.at
        end = line + line_size(line, size - scan.at) - 1
        if scan.at == size or end[0] != c'\n':
            return 0
        after, number = end + 1 - data, -1
        if line[0] in b"$=!*~>%" and end - line > 2:
            if not integer_parse(line + 1, end - line - 2, &number) or number > 1 << 30:
                number = -1
        if number >= 0 and line[0] in b"$=!":
            after += number + 2
            if after > size:
                return 0
        elif number > 0:
            scan.left += 2 * number if line[0] == c'%' else number
        scan.at = after
        scan.left -= 1
    return scan.at


cdef inline size_t whole_size(const char *data, size_t size) noexcept nogil:
    cdef Scan scan = Scan(0, 0)
    return value_size(&scan, data, size)


cdef inline size_t line_size(const char *data, size_t size) noexcept nogil:
    # Lines are short, so a call of memchr would cost more.
    cdef size_t at = 0
    while at < size and data[at] != c'\n':
        at += 1
    return at + (at < size)


cdef inline bint begins(const char *data, size_t size, const char *text) noexcept nogil:
    return size >= strlen(text) and not memcmp(data, text, strlen(text))


cdef inline bint is_plain_reply(const char *data, size_t size) noexcept nogil:
    # Whether this is certainly the outcome of its request, and says nothing about the cell or the session.
    return data[0] != c'-' or begins(data, size, b"-ERR ") or begins(data, size, b"-WRONGTYPE ")


def elements(bytes value not None):
    cdef const char *data = value
    cdef size_t at = line_size(data, len(value)), size
    found = []
    while size := whole_size(data + at, len(value) - at):
        found.append(data[at : at + size])
        at += size
    return found
