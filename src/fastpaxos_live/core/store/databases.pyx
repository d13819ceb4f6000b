# All databases of a replica. Clients know them by number, and SWAPDB changes which store a number means. The stores
# share the bounds for the work of a value, and for the memory of a snapshot.
#
# 1. `of` names each store once.
# 2. A database that `used` lacks has been empty so far, and costs nothing.

cdef struct Databases:
    Shared shared                   # what the stores have in common
    Store stores[STORES_MAX]        # in any order
    Store *of[STORES_MAX]           # by number
    uint32_t used                   # numbers that were written, as bits
    bint taking                     # a snapshot is under way
    Buf state                       # its first chunk, until that is written
    Store *taken[STORES_MAX]        # stores that it still has to write, by the numbers that they had then
    uint64_t handled                # bytes of stored values that applied writes have read or made (commands/work.pyx)
    uint64_t changed[CHANGED_KEYS]  # hashes of the last keys whose long values changed in place
    uint64_t checks                 # self-checks requested, in a debugging build

# A part of a snapshot.
cdef struct Chunk:
    int section        # which section it belongs to
    uint32_t database  # of its entries
    uint32_t count     # of entries
    Buf data           # their bytes

cdef extern from *:
    """
    #define db_lowest(set) ((uint32_t)__builtin_ctz(set))
    #define db_seldom(condition) __builtin_expect((condition) != 0, 0)
    """
    bint db_seldom(uint32_t condition) noexcept nogil
    uint32_t db_lowest(uint32_t set) noexcept nogil


cdef inline Store *db_next(Databases *all, uint32_t *left) noexcept nogil:
    # Return the first of the databases that are left, and take it from them.
    cdef Store *s = all.of[db_lowest(left[0])]
    left[0] &= left[0] - 1
    return s


cdef void db_init(Databases *all, uint64_t seed) noexcept nogil:
    cdef uint32_t i
    memset(all, 0, sizeof(Databases))
    all.used = 1
    all.shared.uncounted = <uint64_t>-1
    for i in range(STORES_MAX):
        all.stores[i].shared = &all.shared
        all.stores[i].seed = seed
        all.stores[i].number = i
        all.of[i] = &all.stores[i]
        db_begin(all.of[i])


cdef void db_free(Databases *all) noexcept nogil:
    # Databases that are all zeros are allowed.
    cdef uint32_t i
    if all.of[0] == NULL:
        return
    db_end_snapshot(all)
    for i in range(STORES_MAX):
        snapshot_free(&all.stores[i], <size_t>-1)
        db_clear(&all.stores[i])
        db_free_slots(&all.stores[i], all.stores[i].slots, all.stores[i].mask + 1)
    db_sweep(&all.shared, <size_t>-1, <size_t>-1)
    db_free_edits(&all.shared)
    db_free_fault(&all.shared)
    created_free(&all.shared.created)
    buf_free(&all.shared.failures)
    all.shared.blocks.loose = 0
    db_give_back(&all.shared)
    memset(all, 0, sizeof(Databases))


cdef inline void db_count_versions(Databases *all) noexcept nogil:
    # Count the versions of keys from now on. Replicas that began with snapshots of an earlier program do not know which
    # values changed keys before, so all those keys have the same version.
    if all.shared.uncounted == <uint64_t>-1:
        all.shared.uncounted = all.shared.stamp
        all.shared.stamp += u64_max(all.shared.epoch, 1)


cdef void db_leap(Databases *all, uint64_t epoch) noexcept nogil:
    # Continue with at least that epoch, because the files are older than those that a cell has lost. The versions that
    # were lost must not come again. A restored cell has an epoch that follows from the time, so its versions are others
    # than if it had been restored earlier.
    if epoch <= all.shared.epoch:
        return
    if db_stamp(&all.shared):
        all.shared.stamp += STAMPS_LOST + epoch - all.shared.epoch
    all.shared.epoch = epoch


cdef void db_clear_all(Databases *all) noexcept nogil:
    # Remove the keys of all databases, but no sessions.
    cdef uint32_t left = all.used & ~(<uint32_t>1 << SESSIONS_AT)
    while left:
        db_clear(db_next(all, &left))


cdef void db_swap(Databases *all, uint32_t one, uint32_t other) noexcept nogil:
    cdef Store *s = all.of[one]
    cdef uint32_t differs = (all.used >> one ^ all.used >> other) & 1
    all.used ^= differs << one | differs << other
    all.of[one] = all.of[other]
    all.of[other] = s
    if one != other:
        all.of[one].number, s.number = one, other
        all.shared.created.swapped[one] = all.shared.created.swapped[other] = db_stamp(&all.shared)


cdef uint64_t db_expire(Databases *all, uint64_t time_ms) noexcept nogil:
    # Begin a value: hide every key whose deadline is at or before `time_ms`, and remove the first of them. Return how
    # many it has hidden.
    cdef uint64_t before = all.shared.time_ms, hidden = 0
    cdef uint32_t left = all.used
    cdef Removal removal
    cdef Store *s
    removal.keys, removal.bytes = REMOVED_KEYS, REMOVED_BYTES
    all.shared.time_ms = u64_max(before, time_ms)
    while left:
        s = db_next(all, &left)
        if db_has_due(s):
            hidden += due_count(s.dues, all.shared.time_ms) - due_count(s.dues, before)
            db_remove_due(s, &removal)
    if all.shared.blocks.graves != NULL:
        blocks_bury(&all.shared.blocks, BURIED_BYTES)
    if FDB_CHECKS:
        all.checks += 1
        if all.checks % 64 == 0:
            db_check_all(all, 4096)
    return hidden


cdef void db_check_all(Databases *all, uint64_t most) noexcept nogil:
    # Check the invariants of the databases with fewer keys than that.
    cdef uint32_t left = all.used
    cdef Store *s
    while left and not all.shared.flipped:
        s = db_next(all, &left)
        if s.size < most:
            db_check(s)


cdef bint db_untidy(Databases *all) noexcept nogil:
    cdef uint32_t left = all.used
    cdef Store *s
    while left:
        s = db_next(all, &left)
        if s.old != NULL or snapshot_is_over(s):
            return True
    return all.shared.junk != NULL or all.shared.blocks.graves != NULL or blocks_are_loose(&all.shared.blocks)


cdef void db_tidy(Databases *all) noexcept nogil:
    # Continue the work that needs no place in the log, so that it ends soon, even if no client writes.
    cdef size_t slots = TIDIED_SLOTS, copies = TIDIED_SLOTS
    cdef uint32_t left = all.used
    cdef Store *s
    if all.shared.junk != NULL:
        db_sweep(&all.shared, TIDIED_SLOTS, TIDIED_BYTES)
    if all.shared.junk == NULL and blocks_are_loose(&all.shared.blocks):
        blocks_hollow(&all.shared.blocks)
    while left:
        s = db_next(all, &left)
        if s.old != NULL:
            slots -= db_move(s, slots)
        copies = snapshot_free(s, copies)
    if all.shared.blocks.graves != NULL:
        blocks_bury(&all.shared.blocks, BURIED_BYTES)


cdef uint64_t db_next_deadline(Databases *all) noexcept nogil:
    # Return the earliest deadline, or 0.
    cdef uint64_t next = 0, deadline
    cdef uint32_t left = all.used
    while left:
        deadline = db_next(all, &left).next_deadline
        if deadline and (not next or deadline < next):
            next = deadline
    return next


cdef uint64_t db_state_sum(Databases *all) noexcept nogil:
    # Return the sum over the state of all databases, in which it matters where a key is.
    cdef uint64_t total
    cdef uint32_t left = all.used & ~<uint32_t>1, number
    cdef Store *s
    db_settle(&all.shared)
    total = all.of[0].state_sum
    while left:
        number = db_lowest(left)
        s = db_next(all, &left)
        if s.size:
            total += xxh64(&s.state_sum, 8, number)
    return total


cdef uint64_t db_tables_memory(const Databases *all) noexcept nogil:
    # Return the bytes of memory that are not those of entries.
    cdef uint64_t total = 0
    cdef uint32_t i
    for i in range(STORES_MAX):
        total += db_table_memory(&all.stores[i])
    return total


cdef uint64_t db_all_weighed(const Databases *all) noexcept nogil:
    # Return the right value of `memory` for all stores, from their entries.
    cdef uint64_t total = 0
    cdef uint32_t i
    for i in range(STORES_MAX):
        total += db_weighed(&all.stores[i])
    return total


cdef uint64_t db_entries(Databases *all) noexcept nogil:
    # Return the number of all keys, with hidden ones.
    cdef uint64_t total = 0
    cdef uint32_t left = all.used
    while left:
        total += db_next(all, &left).size
    return total


# Snapshots.
cdef bint db_begin_snapshot(Databases *all) noexcept nogil:
    # Return False if the last one is not over yet.
    cdef StateRecord state
    cdef uint32_t i
    if all.taking:
        return False
    for i in range(STORES_MAX):
        if all.stores[i].snapshot != NULL:
            return False
    db_settle(&all.shared)
    state.stamp = db_stamp(&all.shared)
    buf_add(&all.state, &state, STATE_BYTES)
    for i in range(STORES_MAX):
        if i < DATABASES_MAX:
            buf_add(&all.state, &all.of[i].size, sizeof(uint64_t))
        if all.of[i].size:
            snapshot_begin(all.of[i])
            all.taken[i] = all.of[i]
    created_write(&all.shared.created, &all.state)
    all.taking = True
    all.shared.kept_bytes = 0
    all.shared.kept_max = u64_max(SNAPSHOT_KEPT_BYTES_MAX, all.shared.memory // SNAPSHOT_KEPT_PART)
    return True


cdef void db_end_snapshot(Databases *all) noexcept nogil:
    cdef uint32_t i
    for i in range(STORES_MAX):
        snapshot_end(&all.stores[i])
        all.taken[i] = NULL
    buf_free(&all.state)
    all.taking = False


cdef uint64_t db_kept_percent(Databases *all) noexcept nogil:
    # Return the memory that the snapshot under way holds, in percent of the most that it may.
    return 100 * all.shared.kept_bytes // all.shared.kept_max if all.taking else 0


cdef uint32_t db_taken(Databases *all) noexcept nogil:
    # Return the number of the first database that is still to be written, or STORES_MAX.
    cdef uint32_t number = 0
    while number < STORES_MAX and all.taken[number] == NULL:
        number += 1
    return number


cdef int db_step_snapshot(Databases *all, Chunk *chunk) noexcept nogil:
    # Go on with the snapshot, and fill `chunk`, which is empty, once the next one is complete.
    cdef uint32_t number = db_taken(all)
    if buf_size(&all.state):
        chunk.section = SECTION_STATE
        chunk.data = all.state
        memset(&all.state, 0, sizeof(Buf))
    elif number < STORES_MAX:
        chunk.section = SECTION_ENTRIES
        chunk.database = number
        if snapshot_step(all.taken[number], &chunk.data, &chunk.count) == SNAPSHOT_LAST:
            snapshot_end(all.taken[number])
            all.taken[number] = NULL
    if all.shared.fault != NULL:
        buf_free(&chunk.data)
        memset(chunk, 0, sizeof(Chunk))
        return SNAPSHOT_GIVEN_UP
    return SNAPSHOT_MORE if db_taken(all) < STORES_MAX else SNAPSHOT_LAST


cdef bint db_load_state(Databases *all, const char *data, size_t size) noexcept nogil:
    # Prepare empty databases for the keys of a snapshot. Return False if its first chunk makes no sense.
    cdef const char *end = data + size
    cdef StateRecord state
    cdef uint32_t i
    if size < STATE_BYTES + DATABASES_MAX * sizeof(uint64_t) or db_entries(all):
        return False
    memcpy(&state, data, STATE_BYTES)
    all.shared.stamp = state.stamp
    all.shared.uncounted = 0 if state.stamp else <uint64_t>-1
    data += STATE_BYTES
    for i in range(DATABASES_MAX):
        if xx_u64(data):
            db_reserve(all.of[i], xx_u64(data))
        data += sizeof(uint64_t)
    return created_read(&all.shared.created, data, <size_t>(end - data))


cdef bint db_load_chunk(
    Databases *all, int section, int version, uint32_t database, const char *data, size_t size, uint32_t count
) noexcept nogil:
    # Load a chunk of a snapshot; return False if it makes no sense.
    cdef uint64_t stamp = all.shared.stamp
    cdef bint sound
    if section == SECTION_STATE:
        return db_load_state(all, data, size)
    if section != SECTION_ENTRIES or database >= STORES_MAX:
        return False
    all.used |= <uint32_t>1 << database
    all.shared.stamp = 0   # these keys are not created now
    sound = db_load(all.of[database], version, data, size, count)
    all.shared.stamp = stamp
    return sound


# For the classes.
cdef dict db_sizes(Databases *all):
    # Return by database the number of keys, and of those with a deadline, without hidden ones.
    cdef uint32_t i
    sizes = {}
    for i in range(DATABASES_MAX):
        if db_size(all.of[i]):
            sizes[i] = db_size(all.of[i]), db_expiring(all.of[i])
    return sizes


cdef tuple db_next_chunk(Databases *all):
    # Return the report of a step, then the chunk that it completed: its section, its database, the number of its
    # entries, and its bytes.
    cdef Chunk chunk
    cdef int what
    memset(&chunk, 0, sizeof(Chunk))
    with nogil:
        what = db_step_snapshot(all, &chunk)
    try:
        data = chunk.data.data[chunk.data.start : chunk.data.end] if buf_size(&chunk.data) else b""
        return what, chunk.section, chunk.database, chunk.count, data
    finally:
        buf_free(&chunk.data)
