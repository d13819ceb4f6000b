# A growing byte buffer: the valid bytes are data[start:end]. Callers limit its size.

cdef enum:
    HEAVY_BYTES = 16 << 10  # from this size on buf_leave returns a buffer's pages at once

cdef struct Buf:
    char *data       # NULL until the first byte is added
    size_t start     # first valid byte
    size_t end       # one past the last valid byte
    size_t capacity  # bytes of `data`


cdef inline void buf_reserve(Buf *b, size_t room) noexcept nogil:
    # Make room for at least `room` bytes at data + end.
    debug_expect(b.start <= b.end <= b.capacity, b"buffer: start <= end <= capacity must hold")
    if b.capacity - b.end < room:
        buf_make_room(b, room)


cdef void buf_make_room(Buf *b, size_t room) noexcept nogil:
    cdef size_t size = b.end - b.start, capacity
    if size + room <= b.capacity and b.start >= size // 2:
        # At least half as many bytes were taken since the last move, so moving costs a constant per byte.
        bytes_move(b.data, b.data + b.start, size)
    else:
        capacity = b.capacity if b.capacity else 256
        while capacity < size + room or capacity == b.capacity:
            capacity *= 2
        buf_grow(b, capacity)
    b.start = 0
    b.end = size


cdef inline void buf_grow(Buf *b, size_t capacity) noexcept nogil:
    # Put the valid bytes at the start of a larger block.
    cdef char *spare = spares_take(capacity)
    if spare != NULL:
        if buf_size(b):
            bytes_copy(spare, b.data + b.start, buf_size(b))
        spares_give(b.data, b.capacity)
        b.data = spare
    else:
        if b.start:
            bytes_move(b.data, b.data + b.start, buf_size(b))
        b.data = <char *>memory_resize(b.data, capacity)
    b.capacity = capacity


cdef inline void buf_add(Buf *b, const void *source, size_t size) noexcept nogil:
    if not size:   # memcpy allows no NULL
        return
    buf_reserve(b, size)
    bytes_copy(b.data + b.end, source, size)
    b.end += size


cdef inline size_t buf_size(const Buf *b) noexcept nogil:
    return b.end - b.start


cdef inline void buf_take(Buf *b, size_t size) noexcept nogil:
    debug_expect(size <= buf_size(b), b"buffer: can't take more bytes than it holds")
    b.start += size
    if b.start == b.end:
        b.start = b.end = 0


cdef inline void buf_clear(Buf *b) noexcept nogil:
    b.start = b.end = 0


cdef void buf_trim(Buf *b, size_t keep) noexcept nogil:
    # Empty the buffer, and free its memory if that is larger than `keep`.
    b.start = b.end = 0
    if b.capacity > keep:
        spares_give(b.data, b.capacity)
        b.data = NULL
        b.capacity = 0


cdef inline void buf_rest(Buf *b, size_t keep) noexcept nogil:
    # Free the memory of an empty buffer if it is larger than `keep`.
    if b.start == b.end and b.capacity > keep:
        buf_trim(b, keep)


cdef size_t buf_tidy(Buf *b) noexcept nogil:
    # Return the pages after the valid bytes to the system, if they are most of a large buffer, and return their size.
    cdef size_t room = b.capacity - b.end
    if b.capacity < SPARE_BYTES_MIN or room <= b.end:
        return 0
    pages_give_back(b.data + b.end, room)
    return room


cdef void buf_free(Buf *b) noexcept nogil:
    spares_give(b.data, b.capacity)
    memset(b, 0, sizeof(Buf))


cdef inline void buf_leave(Buf *b) noexcept nogil:
    # Like buf_free, for buffers of which many are freed together. The allocator keeps free memory below any block that
    # is still in use, however small, so large buffers return their pages first. Not for buffers that come and go: they
    # would fault their pages in each time.
    if b.capacity < HEAVY_BYTES:
        free(b.data)
    elif not spares_postpone(b.data, b.capacity):
        pages_give_back(b.data, b.capacity)
        free(b.data)
    memset(b, 0, sizeof(Buf))
