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


# Where the log begins. Its first part may be gone, since a snapshot has all values up to an instance (PML 5.5). Then
# the log on the disk begins with the write group from which on it has the last record of each later instance.

cdef void log_begin(
    Log *log, uint64_t position, uint64_t instance, uint64_t history, const char *members, size_t size
) noexcept nogil:
    # Begin with a log whose first group is at `position`; its header has the promise in force. `members` is a value
    # that names the replicas that count at `instance`.
    expect(not log.applied and not log.disk.base, b"a log begins twice")
    log.begins = log.applied = log.highest = instance
    log.history = history
    log.begins_history = <uint32_t>history
    log.disk.begins = log.disk.base = log.disk.durable_position = log.disk.vouched = position
    paxos_replay_record(log, 0, 0, instance)
    paxos_reconfigure(log, members, size)


cdef uint64_t log_begins(Log *log) noexcept nogil:
    # Return the instance up to which the log has no values.
    return log.begins


cdef void log_know_chosen(Log *log, uint64_t instance) noexcept nogil:
    # A snapshot of this replica has all values up to this instance. So they are chosen, even if the log does not say
    # so: its last mark may be older than the snapshot.
    cdef uint64_t at = log.applied
    while at < instance and log.slots[(at + 1) % SLOTS].instance == at + 1:
        at += 1
    if at == instance:
        paxos_replay_record(log, 0, 0, instance)


cdef bint log_keeps(Log *log, uint64_t instance) noexcept nogil:
    # Whether the log on the disk has all values up to this applied instance, or a snapshot there has them.
    cdef Place *place
    if instance <= log.begins:
        return True
    place = paxos_place(log, instance)
    return place.position + place.length <= log.disk.durable_position


cdef uint64_t log_needs_from(Log *log, uint64_t instance) noexcept nogil:
    # Return where the log may begin once a snapshot has all values up to this instance: at a durable group, with or
    # before the last record of each later instance. An entry is accepted at most SLOTS above the chosen mark. So those
    # further up come after all those chosen up to here.
    #
    # While such a record is on its way to the disk, the one that it replaces is needed, too: this replica may have
    # acknowledged the entry with that one.
    cdef uint64_t position = log.disk.durable_position, at = instance
    cdef LogEntry *e
    while at < u64_min(log.highest, instance + SLOTS):
        at += 1
        if at <= log.applied:
            position = u64_min(position, paxos_place(log, at).position)
        else:
            e = &log.slots[at % SLOTS]
            if e.instance == at:
                position = u64_min(position, e.position)
    if log.disk.replaced:
        position = u64_min(position, log.disk.replaced)
    if log.disk.replacing:
        position = u64_min(position, log.disk.replacing)
    return disk_start(&log.disk, position)


cdef void log_forget(Log *log, uint64_t instance, uint64_t position) noexcept nogil:
    # The log begins there now: forget where the values up to this instance were.
    cdef Buf rest
    expect(log.begins <= instance <= log.applied, b"a log forgets what it never applied")
    log.begins_history = paxos_history_at(log, instance)
    buf_take(&log.index, (instance - log.begins) * sizeof(Place))
    log.begins = instance
    disk_forget(&log.disk, position)
    if log.index.capacity > 4 * buf_size(&log.index) + BATCH_BYTES:
        memset(&rest, 0, sizeof(rest))
        buf_add(&rest, log.index.data + log.index.start, buf_size(&log.index))
        buf_free(&log.index)
        log.index = rest


cdef uint32_t log_lacks(Log *log) noexcept nogil:
    # Return the peers, as bits, that have what this replica lacks only in a snapshot; 0 while a log may still have it.
    cdef bint all_asked = log.fetch_skip + 1 >= log.gone_skip + log.replicas
    return log.gone if all_asked and log.gone_first == log.machines.acceptor.chosen + 1 else 0


cdef inline void log_members(Log *log, Buf *value) noexcept nogil:
    # Make a value that names the members in force.
    members_seal(log, log.lives, log.out, True, value)
