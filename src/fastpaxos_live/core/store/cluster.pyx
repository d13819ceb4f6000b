# What a store knows of its cluster: who owns each slot, and the writes that another cell has yet to get.

# Keys beside the table of users.
cdef const char *MAP_KEY = b"map"
cdef const char *RECORD_KEY = b"cluster"
cdef const char *ARRIVALS_KEY = b"arrivals"

cdef enum:
    WRITES_BLOCK_BYTES = 64 << 10

# A part of an export's queue. A single buffer would double, and in time touch twice the memory of its content.
cdef struct WritesBlock:
    Buf writes  # whole ones, each with its WriteRecord
    WritesBlock *next

# A copy of some slots for another cell: a snapshot of them, and then their writes. It is not replicated.
cdef struct Export:
    uint8_t slots[SLOTS_OF_CLUSTER]  # 0: that one stays
    bint is_copying                  # the snapshot in progress is this one's
    bint is_broken                   # the writes don't show all that has happened to the slots
    WritesBlock *first               # of the queue; NULL: it is empty
    WritesBlock *last
    uint64_t queued_bytes
    uint64_t bytes_max               # a longer queue breaks the export

# The entries of the state as they were last read, and the export.
cdef struct Cluster:
    const uint8_t *owners  # the beginning of the map; NULL: the cell is in no cluster
    Buf map                # see spec/cluster.py
    ClusterRecord record   # see spec/cluster.py
    Buf arrivals           # likewise
    uint64_t expired_ms    # the deadline whose passing is being reported; 0: other events are
    bint has_news          # for the replica
    uint64_t replayed      # the stamp that another cell gave to the present write; 0: it is this cell's own
    Export *export         # NULL: none


cdef void cluster_set_map(Cluster *cluster, const char *map, size_t size) noexcept nogil:
    buf_free(&cluster.map)
    cluster.owners = NULL
    if size >= SLOTS_OF_CLUSTER:
        buf_add(&cluster.map, map, size)
        cluster.owners = <const uint8_t *>cluster.map.data


cdef inline bint cluster_is_foreign(const Cluster *cluster, const char *key, size_t size) noexcept nogil:
    # Whether a key in the store is one that a move has brought or left.
    if cluster.record.phase == PHASE_IDLE or cluster.owners == NULL:
        return False
    return cluster.owners[key_slot(key, size)] != OWNER_SELF


cdef inline bint cluster_is_silent(const Cluster *cluster, const char *key, size_t size) noexcept nogil:
    # Whether an event is another cell's. An expiry is that of the cell that had the key at its deadline.
    cdef size_t at = cluster.arrivals.start
    cdef uint32_t slot
    while cluster.expired_ms and at + ARRIVAL_BYTES <= cluster.arrivals.end:
        if cluster.expired_ms <= xx_u64(cluster.arrivals.data + at):
            slot = key_slot(key, size)
            if <uint8_t>cluster.arrivals.data[at + 8 + (slot >> 3)] >> (slot & 7) & 1:
                return True
        at += ARRIVAL_BYTES
    if cluster.record.phase == PHASE_SWEEPING and 0 < cluster.expired_ms <= cluster.record.horizon_ms:
        return False
    return cluster_is_foreign(cluster, key, size)


cdef inline bint cluster_holds_expired(const Cluster *cluster) noexcept nogil:
    # Whether a move delays the removal of expired keys.
    cdef uint32_t phase = cluster.record.phase
    return phase == PHASE_LOADING or (phase == PHASE_READY and cluster.record.horizon_ms > 0)


cdef inline uint64_t cluster_removable_ms(const Cluster *cluster, uint64_t time_ms) noexcept nogil:
    # Return up to which time expired keys may be removed: a write that is yet to be loaded may renew later ones.
    if cluster.record.phase == PHASE_READY and cluster.record.horizon_ms:
        return u64_min(time_ms, u64_max(cluster.record.horizon_ms, time_ms - u64_min(time_ms, READY_HOLD_MS)))
    return u64_min(time_ms, cluster.record.horizon_ms) if cluster.record.phase == PHASE_LOADING else time_ms


cdef Text cluster_address(const Cluster *cluster, uint32_t line) noexcept nogil:
    # Return that line of the map's addresses, or nothing.
    cdef const char *at = cluster.map.data + SLOTS_OF_CLUSTER
    cdef const char *end = cluster.map.data + cluster.map.end
    cdef const char *stop = <const char *>memchr(at, c'\n', <size_t>(end - at))
    while line and stop != NULL:
        at = stop + 1
        stop = <const char *>memchr(at, c'\n', <size_t>(end - at))
        line -= 1
    return text_of(at, <size_t>(stop - at) if stop != NULL else 0)


cdef inline void export_fit(WritesBlock *block, size_t capacity) noexcept nogil:
    # Unlike buf_reserve this does not round up: the budget of a move counts only the content.
    block.writes.data, block.writes.capacity = <char *>memory_resize(block.writes.data, capacity), capacity


cdef void export_add(Export *export, const WriteRecord *record, const char *write, size_t size) noexcept nogil:
    cdef WritesBlock *block = export.last
    if block == NULL or block.writes.capacity - block.writes.end < WRITE_BYTES + size:
        block = <WritesBlock *>memory_zeroed(sizeof(WritesBlock))
        if export.last != NULL:
            export_fit(export.last, export.last.writes.end)
            export.last.next = block
        else:
            export.first = block
        export_fit(block, u64_max(WRITES_BLOCK_BYTES, WRITE_BYTES + size))
        export.last = block
    buf_add(&block.writes, record, WRITE_BYTES)
    buf_add(&block.writes, write, size)
    export.queued_bytes += WRITE_BYTES + size


cdef void export_take(Export *export, size_t size) noexcept nogil:
    # Drop that many bytes of the first block.
    cdef WritesBlock *block = export.first
    buf_take(&block.writes, size)
    export.queued_bytes -= size
    if not buf_size(&block.writes):
        export.first = block.next
        if export.first == NULL:
            export.last = NULL
        free(block.writes.data)
        free(block)


cdef void export_clear(Export *export) noexcept nogil:
    while export.first != NULL:
        export_take(export, buf_size(&export.first.writes))


cdef void cluster_break_export(Cluster *cluster) noexcept nogil:
    if cluster.export != NULL:
        export_clear(cluster.export)
        cluster.export.is_broken = cluster.has_news = True


cdef inline bint cluster_is_copying(const Cluster *cluster) noexcept nogil:
    # Whether the snapshot in progress is that of an export.
    return cluster.export != NULL and cluster.export.is_copying


cdef void cluster_drop_export(Cluster *cluster) noexcept nogil:
    # Its snapshot must have ended.
    if cluster.export != NULL:
        export_clear(cluster.export)
        free(cluster.export)
        cluster.export = NULL
