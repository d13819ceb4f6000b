# Log entries by instance: the newest ones in a ring of SLOTS, and an index of the applied ones on disk.
#
# Compaction removes the entries that a snapshot covers (PML 5.5). The log on disk then starts at a write group from
# which on it has the last record of each later instance.

cdef enum:
    LONG_ENTRY_BYTES = 32 << 10  # from this size on it pays to spare an entry a copy

cdef struct LogEntry:  # an entry that is accepted or learned
    uint64_t instance  # 0: the slot is empty
    uint64_t number    # sequence number at which it was accepted
    uint64_t sent      # when it was proposed, by the proposer's clock
    uint64_t position  # of its frame in the log
    uint32_t length    # of that frame
    bint needed        # even a replica with a full disk must take it
    Buf value          # as proposed

cdef struct Place:     # where the frame of an applied entry is
    uint64_t position  # in the log
    uint32_t length    # of the frame, or of the bytes to read
    uint32_t hash      # the log hash up to this entry

cdef struct Entries:
    LogEntry slots[SLOTS]    # by instance modulo SLOTS
    uint64_t size            # of the values in them
    uint64_t highest         # instance in the log, at any number
    uint64_t applied         # last instance delivered
    uint64_t hash            # the log hash up to `applied`
    uint64_t compacted       # the entries up to this instance are only in snapshots
    uint64_t unplaced        # the entries up to this one have no Place: they are compacted, or a witness's older ones
    uint32_t unplaced_hash   # the log hash up to `unplaced`
    Buf index                # of Place, for each applied instance after that
    uint64_t sought          # the instance of the snapshot that a witness loads or copies
    uint64_t sought_hash     # HASH_KNOWN and the log hash up to there, once that is below `unplaced`; 0: unknown
    Buf arrived              # the value of the frame that is being handled, if its slot may take the buffer over


cdef inline LogEntry *entries_get(Log *log, uint64_t instance) noexcept nogil:
    cdef LogEntry *e = &log.entries.slots[instance % SLOTS]
    expect(e.instance == instance, b"the entry must be in memory")
    return e


cdef void entries_store(Log *log, uint64_t position, const Message *m, const EventSource *source) noexcept nogil:
    cdef LogEntry *e = &log.entries.slots[m.instance % SLOTS]
    cdef Buf *own = source.own
    cdef Buf *arrived = &log.entries.arrived
    cdef Buf swap
    debug_expect(
        log.entries.applied < m.instance <= log.machines.acceptor.chosen + SLOTS and e.instance <= m.instance,
        b"an entry must not take the slot of an unapplied one")
    debug_expect(
        position + HEADER_BYTES + source.size <= log.disk.base + GROUP_BYTES_MAX, b"an entry must be in the open group")
    links_recall(log, e)
    log.entries.size += source.size - buf_size(&e.value)
    if e.instance == m.instance:
        disk_replace(&log.disk, e.position)
    e.instance = m.instance
    e.number = m.number
    e.sent = m.sent
    e.position = position
    e.length = HEADER_BYTES + <uint32_t>source.size
    e.needed = m.yes
    log.entries.highest = u64_max(log.entries.highest, m.instance)
    log.disk.out_of_space = False
    if buf_size(arrived) and source.value == arrived.data + arrived.start:
        own = arrived
    if own:
        swap = e.value
        e.value = own[0]
        own[0] = swap
        buf_trim(own, 2 * BATCH_BYTES)
    else:
        # Only the value's size is counted and evicted, so a short one must not keep the buffer of a long one.
        buf_trim(&e.value, u64_max(LONG_ENTRY_BYTES, 4 * source.size))
        buf_add(&e.value, source.value, source.size)
    levels_need(log, value_level(e.value.data + e.value.start))


cdef void entries_evict(Log *log) noexcept nogil:
    # Drop old applied entries from memory. The last one stays, and others up to SLOTS_BYTES_MAX in all.
    cdef uint64_t applied = log.entries.applied, instance = applied, total = 0
    cdef LogEntry *e
    cdef int _
    for _ in range(SLOTS):
        e = &log.entries.slots[instance % SLOTS]
        if e.instance == instance and instance:
            total += buf_size(&e.value)
            if total > SLOTS_BYTES_MAX and instance < applied:
                links_recall(log, e)
                e.instance = e.number = 0
                log.entries.size -= buf_size(&e.value)
                buf_trim(&e.value, 0)
        instance -= 1
    expect(log.entries.slots[applied % SLOTS].instance == applied, b"the last applied entry must stay in memory")


cdef uint32_t log_in_flight(Log *log, uint64_t *size) noexcept nogil:
    # Return the number of instances that are proposed and not known to be chosen, and the size of their values.
    cdef uint64_t instance = log.machines.acceptor.chosen + 1
    cdef uint32_t count = 0
    size[0] = 0
    while instance <= log.machines.reign.proposed:
        size[0] += buf_size(&entries_get(log, instance).value)
        count += 1
        instance += 1
    return count


cdef inline bint entries_is_indexed(Log *log, uint64_t instance) noexcept nogil:
    return log.entries.unplaced < instance <= log.entries.applied


cdef inline Place *entries_place(Log *log, uint64_t instance) noexcept nogil:
    debug_expect(entries_is_indexed(log, instance), b"the instance must be applied, and have a place")
    return <Place *>(log.entries.index.data + log.entries.index.start) + (instance - log.entries.unplaced - 1)


cdef inline uint32_t entries_hash_at(Log *log, uint64_t instance) noexcept nogil:
    # Return the log hash up to an indexed instance, or up to the one before all those.
    return log.entries.unplaced_hash if instance == log.entries.unplaced else entries_place(log, instance).hash


cdef void entries_drop_places(Log *log, uint64_t last) noexcept nogil:
    log.entries.unplaced_hash = entries_hash_at(log, last)
    buf_take(&log.entries.index, (last - log.entries.unplaced) * sizeof(Place))
    log.entries.unplaced = last


cdef void entries_note_at_witness(Log *log, const LogEntry *e) noexcept nogil:
    # Add the next entry to the extents, and drop the older half of a full index. An entry without a place counts as
    # durable.
    cdef Entries *all = &log.entries
    cdef uint64_t last = all.unplaced, count = buf_size(&all.index) // sizeof(Place)
    extents_add(log, e, all.hash)
    if count < log.settings.places_max:
        return
    while last < all.unplaced + count // 2 and log_keeps(log, last + 1):
        last += 1
    if all.unplaced <= all.sought < last:
        all.sought_hash = HASH_KNOWN | entries_hash_at(log, all.sought)
    entries_drop_places(log, last)


cdef bint log_leads_to(Log *log, uint64_t instance, uint64_t hash) noexcept nogil:
    # Whether this is known to have been the log hash when that instance was applied.
    cdef Entries *all = &log.entries
    if instance < all.unplaced:
        return all.compacted <= instance == all.sought and all.sought_hash == HASH_KNOWN | <uint32_t>hash
    return instance <= all.applied and entries_hash_at(log, instance) == <uint32_t>hash


cdef bint log_keeps(Log *log, uint64_t instance) noexcept nogil:
    # Whether all entries up to this applied instance are durable, in the log or in a snapshot.
    cdef Place *place
    if instance <= log.entries.unplaced:
        return True
    place = entries_place(log, instance)
    return place.position + place.length <= log.disk.durable_position


cdef uint64_t log_needs_from(Log *log, uint64_t instance) noexcept nogil:
    # Return up to where the log may be compacted once a snapshot covers this instance: a durable group, at or before
    # the last record of each later instance. An entry is accepted at most SLOTS above the commit index, so the records
    # of higher instances come after all those chosen up to here.
    #
    # While such a record is not durable, the one that it replaces is needed, too: this replica may have acknowledged
    # the entry with that one.
    cdef uint64_t position = log.disk.durable_position, at = instance
    cdef LogEntry *e
    while at < u64_min(log.entries.highest, instance + SLOTS):
        at += 1
        if at <= log.entries.unplaced:
            position = u64_min(position, extents_of(log, at).position if at > log.entries.compacted else log.disk.first)
        elif at <= log.entries.applied:
            position = u64_min(position, entries_place(log, at).position)
        else:
            e = &log.entries.slots[at % SLOTS]
            if e.instance == at:
                position = u64_min(position, e.position)
    if log.disk.replaced:
        position = u64_min(position, log.disk.replaced)
    if log.disk.replacing:
        position = u64_min(position, log.disk.replacing)
    return disk_start(&log.disk, position)


cdef void log_compact(Log *log, uint64_t instance, uint64_t position, uint64_t hash) noexcept nogil:
    # The log on disk starts at this position now: drop the index up to this instance.
    cdef Buf rest
    expect(log.entries.compacted <= instance <= log.entries.applied, b"only applied entries can be compacted")
    entries_drop_places(log, u64_max(instance, log.entries.unplaced))
    extents_compact(log, instance, position, hash)
    log.entries.compacted = instance
    disk_compact(&log.disk, position)
    if log.entries.index.capacity > 4 * buf_size(&log.entries.index) + BATCH_BYTES:
        memset(&rest, 0, sizeof(rest))
        buf_add(&rest, log.entries.index.data + log.entries.index.start, buf_size(&log.entries.index))
        buf_free(&log.entries.index)
        log.entries.index = rest
