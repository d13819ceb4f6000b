# Frames about snapshots (PML 5.5). The log keeps them for the driver, which has the files.

cdef struct Part:    # header of an item in a buffer
    uint64_t number  # peer or instance
    uint64_t size    # bytes that follow


cdef void part_add(Buf *b, uint64_t number, const char *data, size_t size) noexcept nogil:
    cdef Part part
    part.number = number
    part.size = size
    buf_add(b, &part, sizeof(Part))
    buf_add(b, data, size)


cdef void paxos_keep_part(Log *log, uint32_t peer, const char *frame, size_t size) noexcept nogil:
    # Without room the frame is lost, and the peer sends it again.
    if buf_size(&log.parts) + size <= SNAPSHOT_PARTS_BYTES_MAX:
        part_add(&log.parts, peer, frame, size)


cdef inline Buf *log_parts(Log *log) noexcept nogil:
    # Return the frames that were kept, each a Part with its sender.
    return &log.parts
