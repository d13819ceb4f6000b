# Entries by instance, in a ring of SLOTS: accepted, learned, and the newest applied ones.

cdef inline LogEntry *paxos_entry(Log *log, uint64_t instance) noexcept nogil:
    cdef LogEntry *e = &log.slots[instance % SLOTS]
    expect(e.instance == instance, b"an entry that must be here is not")
    return e


cdef void paxos_store(Log *log, uint64_t position, const Message *m, const EventSource *source) noexcept nogil:
    cdef LogEntry *e = &log.slots[m.instance % SLOTS]
    cdef Buf swap
    debug_expect(
        log.applied < m.instance <= log.machines.acceptor.chosen + SLOTS and e.instance <= m.instance,
        b"an entry takes the slot of one that is still needed")
    debug_expect(position + HEADER_BYTES + source.size <= log.disk.base + GROUP_BYTES_MAX, b"an entry is nowhere")
    log.bytes += source.size - buf_size(&e.value)
    if e.instance == m.instance:
        disk_replace(&log.disk, e.position)
    e.instance = m.instance
    e.number = m.number
    e.sent = m.sent
    e.position = position
    e.length = HEADER_BYTES + <uint32_t>source.size
    e.needed = m.yes
    log.highest = u64_max(log.highest, m.instance)
    log.short = False
    if source.own:
        swap = e.value
        e.value = source.own[0]
        source.own[0] = swap
        buf_trim(source.own, 2 * BATCH_BYTES)
        return
    if source.size <= BATCH_BYTES:
        buf_trim(&e.value, 2 * BATCH_BYTES)
    else:
        buf_clear(&e.value)
    buf_add(&e.value, source.value, source.size)


cdef void paxos_forget(Log *log) noexcept nogil:
    # Free the values of old applied entries; the log has them as well. The newest one stays, and others as their bytes
    # allow.
    cdef uint64_t instance = log.applied, total = 0
    cdef LogEntry *e
    cdef int _
    for _ in range(SLOTS):
        e = &log.slots[instance % SLOTS]
        if e.instance == instance and instance:
            total += buf_size(&e.value)
            if total > SLOTS_BYTES_MAX and instance < log.applied:
                e.instance = e.number = 0
                log.bytes -= buf_size(&e.value)
                buf_trim(&e.value, 0)
        instance -= 1
    expect(log.slots[log.applied % SLOTS].instance == log.applied, b"the value applied last was forgotten")


cdef uint32_t log_in_flight(Log *log, uint64_t *size) noexcept nogil:
    # Return the number of instances that are proposed and not known to be chosen, and the size of their values.
    cdef uint64_t instance = log.machines.acceptor.chosen + 1
    cdef uint32_t count = 0
    size[0] = 0
    while instance <= log.machines.reign.proposed:
        size[0] += buf_size(&paxos_entry(log, instance).value)
        count += 1
        instance += 1
    return count


cdef inline const Buf *log_value(Log *log, uint64_t instance) noexcept nogil:
    # Return a value that this master has proposed and not applied yet.
    return &paxos_entry(log, instance).value


cdef inline uint64_t log_memory(const Log *log) noexcept nogil:
    # Return the bytes of memory for values, and for the places of the others.
    return log.bytes + buf_size(&log.pending) + buf_size(&log.index)


cdef inline Place *paxos_place(Log *log, uint64_t instance) noexcept nogil:
    debug_expect(
        log.begins < instance <= log.begins + buf_size(&log.index) // sizeof(Place),
        b"nobody noted where an instance is")
    return <Place *>(log.index.data + log.index.start) + (instance - log.begins - 1)
