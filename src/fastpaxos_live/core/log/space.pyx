# Free space on the disks of this replica and its peers. Writes are refused while a new master can still take over.

cdef inline void space_note(Log *log, Peer *peer, uint64_t free_bytes, uint64_t sent) noexcept nogil:
    # Note the free space in a peer's reply to a frame that was sent at that time; 0: the time is unknown.
    log.limited_peers += (free_bytes > 0) - (peer.free_bytes > 0)
    peer.free_bytes = free_bytes
    peer.free_at = u64_max(peer.free_at, sent)
    debug_expect(log.limited_peers < log.replicas, b"only peers report their free space")


cdef inline bint log_full(Log *log, uint64_t size) noexcept nogil:
    return log_full_for(log, size, LEFT_BY_WRITES)


cdef inline bint log_full_for(Log *log, uint64_t size, uint32_t left) noexcept nogil:
    if not (log.disk.limit or log.limited_peers):
        return False
    return space_is_full(log, size + left * log.settings.relief_bytes // 8)   # which counts it twice


cdef bint space_is_full(Log *log, uint64_t size) noexcept nogil:
    # Whether this replica, or too many peers, lack space for a value of `size` bytes. There must also be space to
    # propose it and all entries in flight once more, as a new master may have to.
    cdef uint64_t flying, need
    cdef uint32_t peer, lack = 0, fit = 1
    need = log_in_flight(log, &flying) * disk_overhead(&log.disk)
    need += flying + 2 * size + disk_overhead(&log.disk)
    if disk_is_full(&log.disk, need):
        return True
    for peer in range(1, log.replicas + 1):
        if log.peers[peer].links[0].up and log_is_voter(log, peer):
            if 0 < log.peers[peer].free_bytes < need + space_unreported(log, peer):
                lack += 1
            else:
                fit += 1
    return lack and fit < log_quorum(log)


cdef uint64_t space_unreported(Log *log, uint32_t peer) noexcept nogil:
    # Return the bytes of proposals that may not have been in the peer's log when it reported its free space.
    cdef Reign *r = &log.machines.reign
    cdef uint64_t instance = r.proposed, size = 0
    cdef LogEntry *e
    while instance > r.acked[peer]:
        e = &log.entries.slots[instance % SLOTS]
        if e.instance != instance or e.sent < log.peers[peer].free_at:
            break
        size += buf_size(&e.value) + disk_overhead(&log.disk)
        instance -= 1
    return size


cdef bint space_is_low(Log *log) noexcept nogil:
    # Whether a boost would use space that a replica reserves for elections.
    cdef uint32_t peer
    for peer in range(1, log.replicas + 1):
        if log.peers[peer].free_bytes and log.peers[peer].links[0].up and log_is_voter(log, peer):
            return True
    return log_full_for(log, VALUE_BYTES, 0)


cdef bint space_drops(Log *log, const Head *h, const char *value) noexcept nogil:
    # Whether an ACCEPT or LEARN is dropped because the disk is far behind, or full. A full disk still takes the entries
    # that a new master needs, as long as they fit into its files. The same holds for an entry that is in the log
    # already and turns out to be chosen: it is written once more.
    cdef ValueHead v
    if disk_is_overrun(&log.disk):
        paxos_drop(log, DROP_DISK_LATE)
        return True
    if not disk_is_full(&log.disk, h.length - HEADER_BYTES):
        return False
    if not disk_is_exhausted(&log.disk, h.length - HEADER_BYTES):
        if h.flags if h.type == ACCEPT else host_accepted_at(&log.machines, h.instance):
            return False
        expect(h.length >= HEADER_BYTES + VALUE_BYTES, b"an entry must have a header")
        memcpy(&v, value, VALUE_BYTES)
        if v.kind != OPERATIONS:
            return False
    log.disk.out_of_space = True
    paxos_drop(log, DROP_DISK_FULL)
    return True
