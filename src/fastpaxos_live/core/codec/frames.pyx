# Encodes and checks frames, log entries and write groups. spec/formats.py has the layouts.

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
    if h.magic != FRAME_MAGIC or (h.version != VERSION and h.version != VERSION_CHAINED):
        return -1
    return <int64_t>h.length if HEADER_BYTES <= h.length <= FRAME_BYTES_MAX else -1


cdef inline bint frame_may_chain(const Head *h, const char *payload, size_t size) noexcept nogil:
    # Whether the frame's checksum may stop at the value's header, whose own checksum covers the rest. Only values with
    # XXH3 are chained like this, so a frame never needs a higher level than its value.
    return WITH_VALUE[h.type] and size >= VALUE_BYTES and value_hash(payload) == HASH_XXH3


cdef bint frame_valid(uint64_t seed, const char *data, size_t length) noexcept nogil:
    # Whether the checksums of a whole frame are right.
    cdef const char *payload = data + HEADER_BYTES
    cdef size_t size = length - HEADER_BYTES
    cdef Head h
    memcpy(&h, data, HEADER_BYTES)
    if h.version == VERSION_CHAINED:
        if not (frame_may_chain(&h, payload, size) and value_is_intact(seed, payload, size)):
            return False
        length = HEADER_BYTES + VALUE_BYTES
    return xxh64(data + 8, length - 8, seed) == h.checksum


cdef uint64_t frame_checksum(uint64_t seed, const Head *h, const char *payload, size_t size) noexcept nogil:
    # Hash header and payload as one string without copying the payload: only the first two XXH64 stripes are assembled.
    cdef uint8_t first[2 * XX_STRIPE]
    cdef size_t head = HEADER_BYTES - 8, joined = u64_min(size, sizeof(first) - head)
    cdef Hashing state
    memcpy(first, <const char *>h + 8, head)
    if size:
        memcpy(first + head, payload, joined)
    if joined == size:
        return xxh64(first, head + size, seed)
    xx_begin(&state, seed)
    xx_add(&state, first, first + sizeof(first))
    return xx_end(state, <const uint8_t *>payload + joined, <const uint8_t *>payload + size)


cdef void frame_seal(uint64_t seed, Head *h, const char *payload, size_t size) noexcept nogil:
    # Complete the header for this payload: fill in magic, version, length and checksum.
    expect(HEADER_BYTES + size <= FRAME_BYTES_MAX, b"a frame must not exceed FRAME_BYTES_MAX")
    h.magic = FRAME_MAGIC
    h.version = VERSION_CHAINED if frame_may_chain(h, payload, size) else VERSION
    h.length = <uint32_t>(HEADER_BYTES + size)
    h.check = frame_header_check(seed, h)
    h.checksum = frame_checksum(seed, h, payload, VALUE_BYTES if h.version == VERSION_CHAINED else size)


cdef inline void frame_put(Buf *b, const Head *h, const char *payload) noexcept nogil:
    # Append a frame whose header is complete.
    buf_reserve(b, h.length)
    buf_add(b, h, HEADER_BYTES)
    if payload != NULL:
        buf_add(b, payload, h.length - HEADER_BYTES)


cdef inline void frame_add(Buf *b, uint64_t seed, Head *h, const char *payload, size_t size) noexcept nogil:
    frame_seal(seed, h, payload, size)
    frame_put(b, h, payload)


cdef inline uint16_t value_hash(const char *value) noexcept nogil:
    # Return the kind of a value's checksum, such as HASH_XXH3.
    cdef ValueHead v
    memcpy(&v, value, VALUE_BYTES)
    return v.hash


cdef inline uint64_t value_checksum(uint64_t seed, uint16_t hash, const char *value, size_t size) noexcept nogil:
    return xxh3(value + 8, size - 8, seed) if hash == HASH_XXH3 else xxh64(value + 8, size - 8, seed)


cdef bint value_is_intact(uint64_t seed, const char *value, size_t size) noexcept nogil:
    # Whether a value has a header, a kind of checksum that its kind of entry allows, and the right checksum.
    cdef ValueHead v
    if size < VALUE_BYTES:
        return False
    memcpy(&v, value, VALUE_BYTES)
    if v.hash != HASH_XXH64 and (v.hash != HASH_XXH3 or v.kind != OPERATIONS):
        return False
    return value_checksum(seed, v.hash, value, size) == v.checksum


cdef void value_seal(Buf *b, uint64_t seed, ValueHead *v) noexcept nogil:
    # Complete a value whose first VALUE_BYTES were left free: fill in header and checksum.
    cdef char *at = b.data + b.start
    memcpy(at, v, VALUE_BYTES)
    v.checksum = value_checksum(seed, v.hash, at, buf_size(b))
    memcpy(at, &v.checksum, 8)


cdef inline uint64_t extend_log_hash(uint64_t hash, uint64_t checksum) noexcept nogil:
    # Return the log hash after one more entry. The factor is odd, so the step is a bijection: two logs that have
    # diverged keep different hashes while they append equal entries.
    hash = (hash ^ checksum) * XXP1
    return hash ^ hash >> 32


cdef inline uint32_t value_level(const char *value) noexcept nogil:
    # Return the level that a value needs: the one that a members entry states, or else the one its checksum needs.
    cdef ValueHead v
    memcpy(&v, value, VALUE_BYTES)
    if v.kind == MEMBERS:
        return <uint32_t>u64_max(1, v.count & ~<uint32_t>MEMBERS_MANAGED)
    return LEVEL_XXH3 if v.hash == HASH_XXH3 else 1


cdef inline bint members_managed(const char *value) noexcept nogil:
    # Whether a members entry says that the log alone decides the members, and no configuration file.
    cdef ValueHead v
    memcpy(&v, value, VALUE_BYTES)
    return v.count & MEMBERS_MANAGED != 0


cdef bint members_are_sound(const char *value, size_t size) noexcept nogil:
    # Whether a members entry has a known level, and valid records for that level.
    if size < VALUE_BYTES or value_level(value) > LEVEL_MAX:
        return False
    if not members_managed(value):
        return records_are_sound(value, size, RETURNING)
    return value_level(value) >= LEVEL_MEMBERS and records_are_sound(value, size, REMOVED)


cdef inline size_t records_end(const char *value, size_t size) noexcept nogil:
    # Return where the records of a members entry end. From LEVEL_FOUNDING on, the founding (the log's id) follows them.
    return size - FOUNDING_BYTES if size > VALUE_BYTES and value_level(value) >= LEVEL_FOUNDING else size


cdef bint records_are_sound(const char *value, size_t size, uint32_t last) noexcept nogil:
    # Whether a members entry has one valid record for each replica, in order, with standings up to `last`.
    cdef MemberRecord m
    cdef size_t at = VALUE_BYTES
    cdef uint32_t count = 0
    size = records_end(value, size)
    while at + MEMBER_BYTES <= size:
        memcpy(&m, value + at, MEMBER_BYTES)
        count += 1
        if m.replica != count or count > REPLICAS_MAX or m.out > last or not m.incarnation:
            return False
        if m.text > MEMBER_TEXT_BYTES_MAX:
            return False
        at += MEMBER_BYTES + m.text
    return count and at == size


cdef uint32_t group_zeros(const char *group, size_t size, uint64_t position, uint8_t *sparse) noexcept nogil:
    # Return how many sectors of the group are all zero. After a crash, a zero sector beyond that count shows a torn
    # write. `sparse` becomes 1 if a sector has just one bit set, since corruption could turn that sector to zero as
    # well.
    cdef size_t at = SECTOR_BYTES - position % SECTOR_BYTES   # skip the header's sector: it has many bits
    cdef size_t end
    cdef uint64_t word
    cdef uint32_t zeros = 0, bits
    while at < size:
        word = xx_u64(group + at)
        if word & (word - 1):   # the usual case: the sector's first word already has two bits set
            at += SECTOR_BYTES
            continue
        end = at + SECTOR_BYTES if at + SECTOR_BYTES < size else size
        bits = 0
        while at < end and bits < 2:
            word = xx_u64(group + at)
            bits += (word != 0) + ((word & (word - 1)) != 0)
            at += 8
        zeros += bits == 0
        sparse[0] |= bits == 1
        at = end
    return zeros


cdef void group_seal(Buf *b, uint64_t seed, uint32_t align, GroupHead *h) noexcept nogil:
    # Complete a group whose first HEADER_BYTES were left free; it ends at a multiple of `align`. The caller has zeroed
    # `h`, and set replica, incarnation, position, promised and chosen.
    cdef size_t padding = (align - (h.position + buf_size(b)) % align) % align
    cdef uint32_t zeros
    expect(buf_size(b) + padding <= GROUP_BYTES_MAX, b"a write group must not exceed GROUP_BYTES_MAX")
    h.size = buf_size(b) - HEADER_BYTES
    buf_reserve(b, padding)
    memset(b.data + b.end, 0xFF, padding)  # all bits set, so that a short group leaves no sector nearly empty
    b.end += padding
    h.magic = GROUP_MAGIC
    h.version = VERSION
    zeros = group_zeros(b.data + b.start, buf_size(b), h.position, &h.sparse)
    h.zeros = <uint16_t>zeros
    h.zeros_high = <uint8_t>(zeros >> 16)
    h.length = <uint32_t>buf_size(b)
    h.durable = h.position
    h.checksum = xxh64(<char *>h + 8, HEADER_BYTES - 8, seed)
    memcpy(b.data + b.start, h, HEADER_BYTES)


cdef bint group_parse(
    uint64_t seed, uint32_t replica, uint64_t position, const char *data, size_t size, GroupHead *h
) noexcept nogil:
    # Whether `data` starts with a whole, valid group: the one at `position` of that replica's log.
    cdef size_t at, end
    cdef int64_t n
    if size < HEADER_BYTES:
        return False
    memcpy(h, data, sizeof(GroupHead))
    if (
        h.magic != GROUP_MAGIC or h.version != VERSION or h.replica != replica or h.position != position
        or h.length > GROUP_BYTES_MAX or h.size > GROUP_BYTES_MAX or size < h.length
        or h.length % GROUP_ALIGN or not HEADER_BYTES + h.size <= h.length < HEADER_BYTES + h.size + GROUP_ALIGN_MAX
        or xxh64(data + 8, HEADER_BYTES - 8, seed) != h.checksum
    ):
        return False
    at = HEADER_BYTES
    end = HEADER_BYTES + h.size
    while at < end:
        n = frame_length(seed, data + at, end - at)
        if n <= 0 or at + n > end or not frame_valid(seed, data + at, <size_t>n):
            return False
        at += n
    while at < h.length:
        if data[at] != data[end] or (data[at] != 0 and <uint8_t>data[at] != 0xFF):  # older logs pad with zeros
            return False
        at += 1
    return True
