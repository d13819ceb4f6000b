# Encodes and checks frames and values. spec/formats.py has the layouts.

cdef inline uint16_t frame_header_check(uint64_t seed, Head *h) noexcept nogil:
    h.check = 0
    return <uint16_t>xxh64(<char *>h + 8, HEADER_BYTES - 8, seed)


cdef inline int64_t frame_length(uint64_t seed, const char *data, size_t size) noexcept nogil:
    # Return the length of the frame that starts here; 0 if its header is incomplete, -1 if this is no frame.
    cdef Head h
    cdef uint16_t check
    if size < HEADER_BYTES:
        return 0
    memcpy(&h, data, HEADER_BYTES)
    check = h.check
    if check != frame_header_check(seed, &h):
        return -1
    if h.magic != FRAME_MAGIC or h.version != VERSION or h.length < HEADER_BYTES or h.length > FRAME_BYTES_MAX:
        return -1
    return h.length


cdef inline bint frame_valid(uint64_t seed, const char *data, size_t length) noexcept nogil:
    return xxh64(data + 8, length - 8, seed) == xx_u64(data)


cdef inline void frame_add(
    Buf *b, uint64_t seed, Head *h, const char *payload, size_t size
) noexcept nogil:
    # Append a complete frame; fill in magic, version, length and checksum.
    cdef char *at
    expect(HEADER_BYTES + size <= FRAME_BYTES_MAX, b"a frame is longer than any that is read")
    h.magic = FRAME_MAGIC
    h.version = VERSION
    h.length = <uint32_t>(HEADER_BYTES + size)
    h.check = frame_header_check(seed, h)
    buf_reserve(b, h.length)
    at = b.data + b.end
    memcpy(at, h, HEADER_BYTES)
    if size:
        memcpy(at + HEADER_BYTES, payload, size)
    h.checksum = xxh64(at + 8, h.length - 8, seed)
    memcpy(at, &h.checksum, 8)
    b.end += h.length


cdef inline void value_seal(Buf *b, uint64_t seed, ValueHead *v) noexcept nogil:
    # Complete a value whose first VALUE_BYTES were left free: fill in header and checksum.
    cdef char *at = b.data + b.start
    memcpy(at, v, VALUE_BYTES)
    v.checksum = xxh64(at + 8, buf_size(b) - 8, seed)
    memcpy(at, &v.checksum, 8)


cdef bint members_are_sound(const char *value, size_t size) noexcept nogil:
    # Whether a value that names members has one record for each replica, in order.
    cdef MemberRecord m
    cdef size_t at = VALUE_BYTES
    cdef uint32_t count = 0
    while at + MEMBER_BYTES <= size:
        memcpy(&m, value + at, MEMBER_BYTES)
        count += 1
        if m.replica != count or count > REPLICAS_MAX or m.out > 1 or not m.incarnation:
            return False
        if m.text > MEMBER_TEXT_BYTES_MAX:
            return False
        at += MEMBER_BYTES + m.text
    return count and at == size
