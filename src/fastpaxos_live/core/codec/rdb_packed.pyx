# The strings in which Redis packs the elements of a small collection: listpacks, ziplists and intsets. An element is a
# text or a number. Only the fields that lead forward are checked, since nothing walks backwards here.

cdef enum:
    RDB_LISTPACK = 1
    RDB_ZIPLIST = 2
    RDB_INTSET = 3
    RDB_PACKED_END = 0xFF
    RDB_LISTPACK_HEAD = 6             # bytes: its size, and the number of its elements
    RDB_LISTPACK_COUNT_MAX = 0xFFFF   # stands for any higher number, too
    RDB_ZIPLIST_HEAD = 10
    RDB_INTSET_HEAD = 8               # the bytes of each number, and their count

# The elements that are still to be read, and the last one that was.
cdef struct RdbElements:
    int format          # RDB_LISTPACK and so on
    uint32_t width      # of the numbers in an intset
    const uint8_t *at   # the next element
    const uint8_t *end  # one past the last one
    const char *text    # NULL: it is a number
    uint64_t size       # of the text
    int64_t number      # if it is one


cdef inline int64_t rdb_signed(const void *at, size_t size) noexcept nogil:
    # Return a little-endian number of 1 to 8 bytes.
    cdef uint64_t number = 0
    cdef size_t unused = 64 - 8 * size   # bits
    memcpy(&number, at, size)
    return <int64_t>(number << unused) >> unused


cdef bint rdb_elements(RdbElements *e, int format, const char *data, size_t size) noexcept nogil:
    # Begin to read. Return False if the data does not have the size that it states.
    cdef size_t head = RDB_LISTPACK_HEAD if format == RDB_LISTPACK else RDB_ZIPLIST_HEAD
    memset(e, 0, sizeof(RdbElements))
    if format == RDB_INTSET:
        head, e.width = RDB_INTSET_HEAD, xx_u32(data) if size >= RDB_INTSET_HEAD else 0
        if e.width not in (2, 4, 8) or size != head + <uint64_t>e.width * xx_u32(data + 4):
            return False
    elif size <= head or xx_u32(data) != size or <uint8_t>data[size - 1] != RDB_PACKED_END:
        return False
    e.format, e.at, e.end = format, <const uint8_t *>data + head, <const uint8_t *>data + size - (format != RDB_INTSET)
    return True


cdef inline bint rdb_take_element(RdbElements *e, uint64_t head, uint64_t size, bint is_text) noexcept nogil:
    # Read `size` bytes after a head. Without any, a number is in the head.
    if head + size > <uint64_t>(e.end - e.at):
        return False
    e.text, e.size = <const char *>e.at + head if is_text else NULL, size
    if size and not is_text:
        e.number = rdb_signed(e.at + head, size)
    e.at += head + size
    return True


cdef bint rdb_listpack_next(RdbElements *e) noexcept nogil:
    # The byte at `end` exists, so each element has a second one.
    cdef const uint8_t *start = e.at
    cdef uint32_t first = start[0]
    cdef uint64_t size, groups = 0
    cdef bint is_whole
    if first < 0x80:
        e.number, is_whole = first, rdb_take_element(e, 1, 0, False)
    elif first < 0xC0:
        is_whole = rdb_take_element(e, 1, first & 63, True)
    elif first < 0xE0:
        e.number = <int64_t>((first & 31) << 8 | start[1]) - <int64_t>(first & 16) * 512
        is_whole = rdb_take_element(e, 2, 0, False)
    elif first < 0xF0:
        is_whole = rdb_take_element(e, 2, (first & 15) << 8 | start[1], True)
    elif first == 0xF0:
        is_whole = e.end - start >= 5 and rdb_take_element(e, 5, xx_u32(<const char *>start + 1), True)
    else:
        is_whole = first <= 0xF4 and rdb_take_element(e, 1, 8 if first == 0xF4 else first - 0xEF, False)
    if not is_whole:
        return False
    # The size follows, in groups of 7 bits. For some sizes, some releases begin with a group of zeros.
    size = e.at - start
    while size >> 7 * groups:
        groups += 1
    groups += not e.at[0]
    if groups > <uint64_t>(e.end - e.at):
        return False
    e.at += groups
    return True


cdef bint rdb_ziplist_next(RdbElements *e) noexcept nogil:
    cdef int64_t before = 5 if e.at[0] == 0xFE else 1, head, i   # the size of the element before
    cdef uint64_t size
    cdef uint8_t first
    if e.end - e.at <= before:
        return False
    e.at += before
    first = e.at[0]
    if first <= 0x80:
        head, size = 5 if first == 0x80 else 1 + (first >> 6), first & 63
        for i in range(1, min(head, e.end - e.at)):
            size = size << 8 | e.at[i]
        return rdb_take_element(e, head, size, True)
    if 0xF1 <= first <= 0xFD:
        e.number = first - 0xF1
        return rdb_take_element(e, 1, 0, False)
    if first in (0xC0, 0xD0, 0xE0):
        return rdb_take_element(e, 1, 2 << (first >> 4 & 3), False)
    return first in (0xF0, 0xFE) and rdb_take_element(e, 1, 3 if first == 0xF0 else 1, False)


cdef bint rdb_next_element(RdbElements *e) noexcept nogil:
    # Return False if there is none, or it is malformed.
    if e.at == e.end:
        return False
    if e.format == RDB_INTSET:
        return rdb_take_element(e, 0, e.width, False)
    return rdb_listpack_next(e) if e.format == RDB_LISTPACK else rdb_ziplist_next(e)


# Writing a listpack, into a buffer of its own.
cdef void rdb_listpack_begin(Buf *to) noexcept nogil:
    cdef uint64_t head = 0
    buf_clear(to)
    buf_add(to, &head, RDB_LISTPACK_HEAD)


cdef void rdb_listpack_add(Buf *to, uint64_t head, size_t head_size, const void *rest, size_t size) noexcept nogil:
    cdef uint64_t whole = head_size + size
    cdef uint16_t count
    cdef uint8_t byte
    cdef int groups = 1, at
    buf_add(to, &head, head_size)
    buf_add(to, rest, size)
    while whole >= 0x80 and (whole + 1) >> 7 * groups:   # as Redis 7.0 counts them
        groups += 1
    for at in range(groups - 1, -1, -1):
        byte = whole >> 7 * at & 0x7F | (0x80 if at < groups - 1 else 0)
        buf_add(to, &byte, 1)
    memcpy(&count, to.data + to.start + 4, 2)
    count += count < RDB_LISTPACK_COUNT_MAX
    memcpy(to.data + to.start + 4, &count, 2)


cdef void rdb_listpack_number(Buf *to, int64_t number) noexcept nogil:
    if 0 <= number < 0x80:
        rdb_listpack_add(to, number, 1, b"", 0)
    elif -(1 << 15) <= number < 1 << 15:
        rdb_listpack_add(to, 0xF1, 1, &number, 2)
    else:
        rdb_listpack_add(to, 0xF4, 1, &number, 8)


cdef void rdb_listpack_text(Buf *to, const char *text, uint64_t size) noexcept nogil:
    if size < 1 << 6:
        rdb_listpack_add(to, 0x80 | size, 1, text, size)
    elif size < 1 << 12:
        rdb_listpack_add(to, 0xE0 | size >> 8 | (size & 255) << 8, 2, text, size)
    else:
        rdb_listpack_add(to, 0xF0 | size << 8, 5, text, size)


cdef void rdb_listpack_end(Buf *to) noexcept nogil:
    cdef uint8_t end = RDB_PACKED_END
    cdef uint32_t size = <uint32_t>buf_size(to) + 1
    buf_add(to, &end, 1)
    memcpy(to.data + to.start, &size, 4)
