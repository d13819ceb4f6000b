# A witness's sparse index of its log, which bounds its memory (docs/internals/protocol.md, "Witnesses").
#
# An *extent* is a part of the log whose entries have consecutive instances, one number, and ascending positions. An
# instance and a number identify a value, so a reader finds the entries among the other records there.

cdef struct Extent:    # applied entries that one read of the log brings
    uint64_t first
    uint64_t last
    uint64_t position  # of the first one's frame, or of a write group before it
    uint64_t end       # of the last one's frame
    uint64_t number
    uint64_t hash      # the log hash before the first one

cdef struct ExtentReader:  # goes through the entries of an extent in bytes of the log
    const char *data
    size_t size
    uint64_t position      # of `data`
    uint64_t at            # the offset of the next record
    uint64_t instance      # of the next entry
    uint64_t hash          # the log hash before that entry


cdef inline size_t extents_count(Log *log) noexcept nogil:
    return buf_size(&log.extents) // sizeof(Extent)


cdef inline Extent *extents_all(Log *log) noexcept nogil:
    return <Extent *>(log.extents.data + log.extents.start)


cdef void extents_add(Log *log, const LogEntry *e, uint64_t hash) noexcept nogil:
    # Add the next entry; `hash` is the log hash before it.
    cdef Extent new = Extent(e.instance, e.instance, e.position, e.position + e.length, e.number, hash)
    cdef Extent *last = extents_all(log) + extents_count(log) - 1 if extents_count(log) else NULL
    cdef uint64_t segment = log.settings.segment_bytes
    if (last != NULL and last.number == e.number and last.end <= e.position
            and new.end - last.position <= log.settings.fetch_bytes
            and last.position // segment == e.position // segment):   # a gap may follow a file
        last.last, last.end = new.last, new.end
    else:
        buf_add(&log.extents, &new, sizeof(Extent))


cdef Extent *extents_of(Log *log, uint64_t instance) noexcept nogil:
    # Return the extent of an instance that has one.
    cdef Extent *all = extents_all(log)
    cdef size_t low = 0, high = extents_count(log), middle
    expect(high and all[0].first <= instance <= all[high - 1].last, b"the instance must have an extent")
    while high - low > 1:
        middle = (low + high) // 2
        if all[middle].first <= instance:
            low = middle
        else:
            high = middle
    return all + low


cdef void extents_compact(Log *log, uint64_t instance, uint64_t position, uint64_t hash) noexcept nogil:
    # Forget the entries up to an instance with this log hash. The log now begins at that position.
    cdef Extent *kept
    while extents_count(log) and extents_all(log).last <= instance:
        buf_take(&log.extents, sizeof(Extent))
    kept = extents_all(log)
    if extents_count(log) and kept.first <= instance:
        kept.first, kept.position, kept.hash = instance + 1, u64_max(kept.position, position), hash


cdef const char *extents_next(Log *log, const Extent *extent, ExtentReader *r, Head *h) noexcept nogil:
    # Return the value of the next entry, with its frame's header in `h`; NULL at the end of the bytes, or at damage.
    cdef const char *frame
    cdef int64_t length
    cdef ValueHead v
    while r.instance <= extent.last and r.at < r.size and r.size - r.at >= HEADER_BYTES:
        frame = r.data + r.at
        memcpy(h, frame, HEADER_BYTES)
        length = frame_length(log.seed, frame, HEADER_BYTES)
        if length < 0:
            if <uint8_t>frame[0] != 0xFF and h.magic != GROUP_MAGIC:   # neither padding nor a group's header
                return NULL
            r.at += GROUP_ALIGN - (r.position + r.at) % GROUP_ALIGN    # a group's header has that length
            continue
        if r.at + length > r.size or not frame_valid(log.seed, frame, length):
            return NULL
        r.at += length
        if (h.type == ACCEPT or h.type == LEARN) and h.instance == r.instance and h.number == extent.number:
            memcpy(&v, frame + HEADER_BYTES, VALUE_BYTES)
            r.instance, r.hash = r.instance + 1, extend_log_hash(r.hash, v.checksum)
            return frame + HEADER_BYTES
    return NULL
