# Finds the ends of the values that a replica sends.

cdef struct Scan:
    size_t at      # so many bytes belong to the value
    int64_t left   # elements that it still lacks; 0: none has begun
    size_t skip    # bytes that the present one still lacks, if it is a string


cdef inline bint scan_value(Scan *scan, const char *data, size_t size) noexcept nogil:
    # Return whether the first value is complete. If not, the next call goes on where this one has stopped.
    cdef const char *line
    cdef size_t length
    cdef int64_t number
    if not scan.left:
        scan.at, scan.left = 0, 1
    while scan.left:
        if not scan.skip:
            line, number = data + scan.at, -1
            length = line_size(line, size - scan.at)
            if not length or line[length - 1] != c'\n':
                return False
            if line[0] in b"$=!*~>%|" and length > 3:
                if not integer_parse(line + 1, length - 3, &number) or number > 1 << 30:
                    number = -1
            scan.at += length
            if number >= 0 and line[0] in b"$=!":
                scan.skip = number + 2
            elif number >= 0:   # attributes precede a value
                scan.left += 2 * number + (line[0] == c'|') if line[0] in b"%|" else number
        length = u64_min(scan.skip, size - scan.at)
        scan.at, scan.skip = scan.at + length, scan.skip - length
        if scan.skip:
            return False
        scan.left -= 1
    return True


cdef inline size_t whole_size(const char *data, size_t size) noexcept nogil:
    # Return the size of the first value, or 0 if it is incomplete.
    cdef Scan scan = Scan(0, 0, 0)
    return scan.at if scan_value(&scan, data, size) else 0


cdef inline size_t line_size(const char *data, size_t size) noexcept nogil:
    # Lines are short, so a call of memchr would cost more.
    cdef size_t at = 0
    while at < size and data[at] != c'\n':
        at += 1
    return at + (at < size)


cdef inline bint begins(const char *data, size_t size, const char *text) noexcept nogil:
    return size >= strlen(text) and not memcmp(data, text, strlen(text))


def elements(bytes value not None):
    cdef const char *data = value
    cdef size_t at = line_size(data, len(value)), size
    found = []
    while size := whole_size(data + at, len(value) - at):
        found.append(data[at : at + size])
        at += size
    return found
