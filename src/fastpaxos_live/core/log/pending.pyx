# Received frames that wait: entries for a later turn, and frames about snapshots for the driver.
#
# A few bytes of log can take long to apply, and a peer can send megabytes at once. So each turn has a budget of work,
# and further entries wait here. Heartbeats and replies to forwarded requests overtake them. Learned entries also wait
# while the disk is behind: that is backpressure on the peer, which would have to send dropped ones again.
#
# To the protocol, a frame that waits is one that the network has delayed.

cdef struct Part:    # header of an item in a buffer
    uint64_t number  # peer or instance
    uint64_t size    # bytes that follow

cdef struct PendingFrames:
    Buf frames            # that wait for a later turn, each a Part with its sender
    uint32_t accepts      # how many of them are ACCEPTs
    uint64_t work         # of all entries applied, as the layer above counts it
    uint64_t work_before  # `work` at the last tick
    bint is_held          # the layer above has entries left to apply, so no turn has a budget
    Buf snapshot_frames   # for the driver, which has the files (PML 5.5); each a Part with its sender


cdef void part_add(Buf *b, uint64_t number, const char *data, size_t size) noexcept nogil:
    cdef Part part
    part.number = number
    part.size = size
    buf_add(b, &part, sizeof(Part))
    buf_add(b, data, size)


cdef inline void log_note_work(Log *log, uint64_t work) noexcept nogil:
    # Note how much work all delivered entries have caused besides their bytes.
    log.pending.work = work


cdef inline bint pending_is_busy(Log *log) noexcept nogil:
    return log.pending.is_held or log.pending.work - log.pending.work_before >= log.settings.apply_work_max


cdef inline void log_hold_entries(Log *log, bint is_held) noexcept nogil:
    log.pending.is_held = is_held


cdef inline bint pending_must_wait(Log *log, const Head *h) noexcept nogil:
    cdef Acceptor *a = &log.machines.acceptor
    if h.type == ACCEPT:   # one after a gap applies nothing, and must not displace those that fill the gap
        return log.pending.accepts or (pending_is_busy(log) and h.instance <= u64_max(a.last, a.chosen) + 1)
    if h.type == LEARN:
        return buf_size(&log.pending.frames) or pending_is_busy(log) or log_is_late(log)
    return h.type == FETCHED and buf_size(&log.pending.frames)


cdef bint pending_defers(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Whether a frame has to wait. If so, queue it, or drop it if the queue is full.
    if not pending_must_wait(log, h):
        return False
    debug_expect(not log.pending.accepts or buf_size(&log.pending.frames), b"counted ACCEPTs must be in the queue")
    if buf_size(&log.pending.frames) >= PENDING_BYTES_MAX:
        paxos_drop(log, DROP_DISK_LATE)
        return True
    part_add(&log.pending.frames, peer, data, h.length)
    log.pending.accepts += h.type == ACCEPT
    return True


cdef inline bint pending_is_ready(Log *log) noexcept nogil:
    # Whether a frame waits only for the next turn.
    cdef Head h
    if not buf_size(&log.pending.frames) or log.pending.is_held:
        return False
    memcpy(&h, log.pending.frames.data + log.pending.frames.start + sizeof(Part), HEADER_BYTES)
    return not (h.type == LEARN and log_is_late(log))


cdef void pending_keep_for_driver(Log *log, uint32_t peer, const char *frame, size_t size) noexcept nogil:
    # Queue a frame about a snapshot. If the queue is full it is lost, and the peer sends it again.
    if buf_size(&log.pending.snapshot_frames) + size <= SNAPSHOT_PARTS_BYTES_MAX:
        part_add(&log.pending.snapshot_frames, peer, frame, size)


cdef inline Buf *log_parts(Log *log) noexcept nogil:
    # Return the frames that were kept, each a Part with its sender.
    return &log.pending.snapshot_frames
