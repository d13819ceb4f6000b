# Frames with values that wait for their turn.
#
# A few bytes of log can take long to apply, and a peer can send megabytes of them at once. So a turn ends by the work
# that its values caused, and later ones wait here. Heartbeats and replies to forwarded requests overtake them. Learned
# entries also wait for a disk that lags: that slows the peer down, whereas it would have to send dropped ones again.
#
# For the protocol, a frame that waits is one that the network has delayed.

cdef inline void log_note_work(Log *log, uint64_t work) noexcept nogil:
    # Note how much work all delivered values have caused besides their bytes.
    log.work = work


cdef inline bint pending_is_busy(Log *log) noexcept nogil:
    return log.work - log.work_before >= log.settings.apply_work_max


cdef inline bint pending_waits(Log *log, const Head *h) noexcept nogil:
    cdef Acceptor *a = &log.machines.acceptor
    if h.type == ACCEPT:   # one after a gap applies nothing, and must not take the room of those that fill it
        return log.pending_accepts or (pending_is_busy(log) and h.instance <= u64_max(a.last, a.chosen) + 1)
    if h.type == LEARN:
        return buf_size(&log.pending) or pending_is_busy(log) or log_is_late(log)
    return h.type == FETCHED and buf_size(&log.pending)


cdef bint pending_keeps(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Whether a frame has to wait. If so, keep it; without room it is lost.
    if not pending_waits(log, h):
        return False
    debug_expect(not log.pending_accepts or buf_size(&log.pending), b"ACCEPTs are counted that do not wait")
    if buf_size(&log.pending) >= PENDING_BYTES_MAX:
        paxos_drop(log, DROP_DISK_LATE)
        return True
    part_add(&log.pending, peer, data, h.length)
    log.pending_accepts += h.type == ACCEPT
    return True


cdef inline bint pending_is_ready(Log *log) noexcept nogil:
    # Whether a frame waits only for the next turn.
    cdef Head h
    if not buf_size(&log.pending):
        return False
    memcpy(&h, log.pending.data + log.pending.start + sizeof(Part), HEADER_BYTES)
    return not (h.type == LEARN and log_is_late(log))


cdef void pending_go_on(Log *log) noexcept nogil:
    # Begin the work of a new turn, and take frames until it is done, or one read of catch-up is.
    cdef uint64_t taken = 0
    cdef const char *data
    cdef Part part
    cdef Head h
    log.work_before = log.work
    while pending_is_ready(log) and not pending_is_busy(log) and taken < log.settings.fetch_bytes:
        data = log.pending.data + log.pending.start
        memcpy(&part, data, sizeof(Part))
        memcpy(&h, data + sizeof(Part), HEADER_BYTES)
        expect(h.length == part.size, b"a frame has changed while it waited")
        buf_take(&log.pending, sizeof(Part) + part.size)   # its bytes stay until the next frame arrives
        log.pending_accepts -= h.type == ACCEPT
        taken += part.size
        paxos_on_frame(log, <uint32_t>part.number, &h, data + sizeof(Part))
    buf_rest(&log.pending, 2 * BATCH_BYTES)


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
