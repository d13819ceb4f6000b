# All databases of a replica. Clients know them by number, and SWAPDB changes which store a number means. The stores
# share the bounds for the work of a log entry, and for the memory of a snapshot.

cdef const char *POSITION_KEY = b"position"  # of FPL.FOLLOW, beside the table of users


cdef inline Store *db_next(Databases *all, uint32_t *left) noexcept nogil:
    # Return the first of the databases that are left, and take it from them.
    cdef Store *s = all.of[lowest_bit(left[0])]
    left[0] &= left[0] - 1
    return s


cdef void db_init(Databases *all, uint64_t seed) noexcept nogil:
    cdef uint32_t i
    memset(all, 0, sizeof(Databases))
    all.used = all.level = 1
    all.shared.uncounted = <uint64_t>-1
    all.shared.feed.bytes_max = FEED_BYTES
    all.shared.feed.cluster = &all.shared.cluster
    all.shared.forest.blocks = &all.shared.blocks
    all.shared.edits.level = &all.level
    for i in range(STORES_MAX):
        all.stores[i].shared = &all.shared
        all.stores[i].seed = seed
        all.stores[i].number = i
        all.of[i] = &all.stores[i]
        db_new_slots(all.of[i], SLOTS_OF_STORE_MIN)


cdef void db_drop_long_reply(Databases *all) noexcept nogil:
    cdef LongReply *oldest = <LongReply *>(all.long_replies.data + all.long_replies.start)
    all.long_bytes -= buf_size(&oldest.value) - SESSION_BYTES
    buf_free(&oldest.value)
    buf_take(&all.long_replies, sizeof(LongReply))


cdef void db_free(Databases *all) noexcept nogil:
    # Databases that are all zeros are allowed.
    cdef uint32_t i
    if all.of[0] == NULL:
        return
    while buf_size(&all.long_replies):
        db_drop_long_reply(all)
    buf_free(&all.long_replies)
    db_end_snapshot(all)
    for i in range(STORES_MAX):
        snapshot_free(&all.stores[i], <size_t>-1)
        db_clear(&all.stores[i])
        db_free_slots(&all.stores[i], all.stores[i].slots, all.stores[i].mask + 1)
    db_sweep(&all.shared, <size_t>-1, <size_t>-1)
    db_end_loading(&all.shared)
    cluster_drop_export(&all.shared.cluster)
    buf_free(&all.shared.cluster.map)
    buf_free(&all.shared.cluster.arrivals)
    handles_free(&all.handles)
    uses_end(&all.uses)
    forest_free(&all.shared.forest)
    db_free_edits(&all.shared)
    db_free_fault(&all.shared)
    created_free(&all.shared.created)
    feed_free(&all.shared.feed)
    buf_free(&all.shared.failures)
    all.shared.blocks.untrimmed = 0
    db_give_back(&all.shared)
    memset(all, 0, sizeof(Databases))


cdef inline void db_count_versions(Databases *all) noexcept nogil:
    # Count the versions of keys from now on. Replicas that began with snapshots of an earlier program do not know which
    # values changed keys before, so all those keys have the same version.
    if all.shared.uncounted == <uint64_t>-1:
        all.shared.uncounted = all.shared.stamp
        all.shared.stamp += u64_max(all.shared.epoch, 1)


cdef void db_leap(Databases *all, uint64_t epoch) noexcept nogil:
    # Skip to at least that epoch, because the cell continues from older files after it has lost data. Lost versions
    # must not be reused: see codec/stamps.py.
    cdef ClusterRecord *record = &all.shared.cluster.record
    cdef uint64_t skipped
    if epoch <= all.shared.epoch:
        return
    # Versions from another cell may have made most of this leap.
    skipped = epoch - u64_max(all.shared.epoch, u64_min(record.epoch, epoch))
    if db_stamp(&all.shared):
        if all.level < LEVEL_STAMPS:
            skipped += STAMPS_LOST
        elif db_stamp(&all.shared) < epoch + STAMPS_AHEAD:
            skipped = epoch + STAMPS_AHEAD - db_stamp(&all.shared)
        all.shared.stamp += skipped
    all.shared.epoch = epoch
    if all.shared.cluster.owners != NULL:   # it may have given slots away since
        record.horizon_ms, record.phase, record.is_suspended = 0, PHASE_SWEEPING, 1
        db_count_step(all)
    db_end_history(all)   # its cursors may stand for changes that are lost


cdef void db_end_history(Databases *all) noexcept nogil:
    # Keep no changes for FPL.CHANGES any more, and make all its cursors invalid.
    if all.shared.feed.history:
        feed_keep(&all.shared.feed, 0)
        db_delete(all.of[USERS_AT], HISTORY_KEY, strlen(HISTORY_KEY))


cdef void db_store_lag(Databases *all, uint64_t lag_ms) noexcept nogil:
    # Replace the bound of the log time's lag.
    if lag_ms:
        all.used |= <uint32_t>1 << USERS_AT
        db_put(all.of[USERS_AT], LAG_KEY, strlen(LAG_KEY), <const char *>&lag_ms, 8, 0, FORM_SET)
    elif all.shared.lag_ms:
        db_delete(all.of[USERS_AT], LAG_KEY, strlen(LAG_KEY))
    all.shared.lag_ms = lag_ms


cdef inline void db_note_position(Databases *all) noexcept nogil:
    all.shared.is_time_held = db_entry(all.of[USERS_AT], POSITION_KEY, strlen(POSITION_KEY)) != NULL


cdef void db_count_step(Databases *all) noexcept nogil:
    # Store the record of the cluster after a step.
    cdef ClusterRecord *record = &all.shared.cluster.record
    record.steps += 1
    all.used |= <uint32_t>1 << USERS_AT
    db_put(all.of[USERS_AT], RECORD_KEY, strlen(RECORD_KEY), <const char *>record, CLUSTER_BYTES, 0, FORM_SET)
    all.shared.cluster.has_news = True


cdef void db_read_cluster(Databases *all) noexcept nogil:
    # Run this after a snapshot has brought entries of USERS_AT.
    cdef const Entry *entry = db_entry(all.of[USERS_AT], RECORD_KEY, strlen(RECORD_KEY))
    if entry != NULL and entry.value_size == CLUSTER_BYTES:
        memcpy(&all.shared.cluster.record, db_value(entry), CLUSTER_BYTES)
    entry = db_entry(all.of[USERS_AT], MAP_KEY, strlen(MAP_KEY))
    if entry != NULL:
        cluster_set_map(&all.shared.cluster, db_value(entry), entry.value_size)
    entry = db_entry(all.of[USERS_AT], ARRIVALS_KEY, strlen(ARRIVALS_KEY))
    if entry != NULL and entry.value_size:
        buf_free(&all.shared.cluster.arrivals)
        buf_add(&all.shared.cluster.arrivals, db_value(entry), entry.value_size)


cdef void db_resume_history(Databases *all) noexcept nogil:
    # Run this after a snapshot has brought entries of USERS_AT.
    cdef Entry *entry = db_entry(all.of[USERS_AT], HISTORY_KEY, strlen(HISTORY_KEY))
    cdef uint64_t history = 0
    db_note_position(all)
    if entry != NULL and entry.value_size:
        memcpy(&history, db_value(entry), u64_min(entry.value_size, sizeof(history)))
        feed_resume(&all.shared.feed, history)
    entry = db_entry(all.of[USERS_AT], OFFSET_KEY, strlen(OFFSET_KEY))
    if entry != NULL and entry.value_size == 8 and time_is_offset(<int64_t>xx_u64(db_value(entry))):
        all.shared.offset_ms = <int64_t>xx_u64(db_value(entry))
    entry = db_entry(all.of[USERS_AT], LAG_KEY, strlen(LAG_KEY))
    if entry != NULL and entry.value_size == 8 and xx_u64(db_value(entry)) < FAR_MS:
        all.shared.lag_ms = xx_u64(db_value(entry))


cdef void db_flush(Store *s) noexcept nogil:
    # Remove the keys of one database.
    if s.shared.feed.is_on:
        feed_add(&s.shared.feed, EVENT_FLUSHDB, s.number, b"", 0, 0)
    db_clear_for_client(s)


cdef void db_clear_all(Databases *all) noexcept nogil:
    # Remove the keys of all databases, but no sessions or users.
    cdef uint32_t left = all.used & ((<uint32_t>1 << DATABASES_MAX) - 1)
    if all.shared.feed.is_on:
        feed_add(&all.shared.feed, EVENT_FLUSHALL, 0, b"", 0, 0)
    if all.shared.feed.salvage != NULL:
        all.shared.feed.salvage.is_all_flushed = True
    while left:
        db_clear_for_client(db_next(all, &left))


cdef void db_clear_for_client(Store *s) noexcept nogil:
    if s.shared.feed.salvage != NULL:
        db_salvage_all(s)
    db_clear(s)


cdef void db_swap(Databases *all, uint32_t one, uint32_t other) noexcept nogil:
    cdef Store *s = all.of[one]
    cdef uint32_t differs = (all.used >> one ^ all.used >> other) & 1
    all.used ^= differs << one | differs << other
    all.of[one] = all.of[other]
    all.of[other] = s
    if one != other:
        all.of[one].number, s.number = one, other
        all.shared.created.swapped[one] = all.shared.created.swapped[other] = db_stamp(&all.shared)
        if all.shared.feed.is_on:
            feed_add(&all.shared.feed, EVENT_SWAPDB, one, b"", 0, 0)
            feed_add(&all.shared.feed, EVENT_SWAPDB, other, b"", 0, 0)


cdef inline bint db_has_garbage(Shared *shared) noexcept nogil:
    return shared.garbage != NULL or forest_has_garbage(&shared.forest) or shared.blocks.waiting != NULL


cdef bint db_untidy(Databases *all) noexcept nogil:
    cdef uint32_t i
    for i in range(STORES_MAX):
        if snapshot_is_over(&all.stores[i]):
            return True
    return db_wants_turn(all) or db_has_garbage(&all.shared) or blocks_need_trim(&all.shared.blocks)


cdef bint db_wants_turn(Databases *all) noexcept nogil:
    # Whether background work is worth a turn of its own. A few deferred blocks, or what is left of small trees or of a
    # small snapshot, wait for the next one. So the reference core, which has none of these, asks for the same turns.
    cdef uint32_t left = all.used
    cdef Store *s
    while left:
        s = db_next(all, &left)
        if s.old != NULL or snapshot_leaves_much(s):
            return True
    if forest_has_garbage(&all.shared.forest) and all.shared.forest.held >= UNTRIMMED_BYTES:
        return True
    if all.shared.blocks.bytes >= LARGE_BYTES or all.shared.blocks.waiting_count > SPARSE_FREED:
        return True
    return all.shared.garbage != NULL or blocks_trim_much(&all.shared.blocks)


cdef size_t db_blocks(Databases *all) noexcept nogil:
    # Return about how many blocks are in use. Each second slot of a cleared table has one.
    cdef const Shared *shared = &all.shared
    cdef size_t cleared = shared.garbage.left // 2 if shared.garbage != NULL else 0
    return db_entries(all) + cleared + shared.forest.held // LEAF_BYTES_MAX


cdef void db_tidy(Databases *all) noexcept nogil:
    # Continue the background work, which is not replicated, so that it ends soon, even if no client writes.
    cdef size_t slots = TIDIED_SLOTS, copies = TIDIED_SLOTS
    cdef uint32_t left = all.used
    cdef Store *s
    all.shared.blocks.peak = u64_max(all.shared.blocks.peak, all.shared.memory)
    if all.shared.blocks.peak >= SPARSE_HEAP:
        blocks_begin_turn(&all.shared.blocks, db_blocks(all), db_has_garbage(&all.shared))
    if all.shared.garbage != NULL:
        db_sweep(&all.shared, TIDIED_SLOTS, TIDIED_BYTES)
    if forest_has_garbage(&all.shared.forest):
        forest_sweep(&all.shared.forest, TIDIED_BYTES // 2)
    if blocks_need_trim(&all.shared.blocks) and not db_has_garbage(&all.shared):
        blocks_trim(&all.shared.blocks, True)
    while left:
        s = db_next(all, &left)
        if s.old != NULL:
            slots -= db_move(s, slots)
        copies = snapshot_free(s, copies)
    if all.shared.blocks.deferred != NULL:
        blocks_release(&all.shared.blocks, RELEASED_BYTES)


cdef uint64_t db_state_sum(Databases *all) noexcept nogil:
    # Return the checksum of all databases; it depends on which database has a key.
    cdef bint has_wholes = all.level < LEVEL_PIECES
    cdef uint32_t left = all.used | 1, number
    cdef uint64_t total = 0, sum
    cdef Store *s
    if has_wholes:
        db_update_wholes(&all.shared)
    while left:
        number = lowest_bit(left)
        s = db_next(all, &left)
        sum = s.state_sum + (s.excess if has_wholes else 0)
        if not number:
            total = sum
        elif s.size:
            total += xxh64(&sum, 8, number)
    return total


cdef inline uint64_t db_all_memory(const Databases *all) noexcept nogil:
    # Return the bytes that all stores need, with that of the sessions.
    return all.shared.memory + all.of[SESSIONS_AT].memory


cdef uint64_t db_tables_memory(const Databases *all) noexcept nogil:
    # Return the bytes of memory that are not those of entries.
    cdef uint64_t total = 0
    cdef uint32_t i
    for i in range(STORES_MAX):
        total += db_table_memory(&all.stores[i])
    return total


cdef uint64_t db_stored(const Databases *all) noexcept nogil:
    # Return the bytes that all entries take in a snapshot.
    cdef uint64_t total = 0
    cdef uint32_t i
    for i in range(STORES_MAX):
        total += all.stores[i].stored
    return total


cdef uint64_t db_entries(Databases *all) noexcept nogil:
    # Return the number of all keys, with hidden ones.
    cdef uint64_t total = 0
    cdef uint32_t left = all.used
    while left:
        total += db_next(all, &left).size
    return total


cdef dict db_sizes(Databases *all):
    # Return by database the number of keys, and of those with a deadline, without hidden ones.
    cdef uint32_t i
    sizes = {}
    for i in range(DATABASES_MAX):
        if db_size(all.of[i]):
            sizes[i] = db_size(all.of[i]), db_expiring(all.of[i])
    return sizes
