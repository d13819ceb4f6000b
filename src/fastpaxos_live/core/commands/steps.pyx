# The steps of a cell in a cluster (spec/cluster.py), and the writes that it keeps for another cell.
#
# No request encodes a step. What it may change is decided by host/cluster/; here it only has its conditions tested.

cdef bint db_check_cluster(const char *op) noexcept nogil:
    cdef StepRecord step
    cdef Item item
    db_item(op + OP_BYTES, &item)
    if db_op_flags(op) > STEP_SWEEP or item.key_size != STEP_BYTES:
        return False
    memcpy(&step, item.key, STEP_BYTES)
    return step.next_phase <= PHASE_SWEEPING and not (
        db_op_flags(op) == STEP_MAP and 0 < item.value_size < SLOTS_OF_CLUSTER)


cdef void db_run_cluster(DbCall *call) noexcept nogil:
    # Execute a step if its conditions hold. A part that can't be loaded ends its move.
    cdef Shared *shared = &call.all.shared
    cdef ClusterRecord *record = &shared.cluster.record
    cdef StepRecord step
    cdef Item item
    db_item(call.items, &item)
    memcpy(&step, item.key, STEP_BYTES)
    reply_text(call.out, REPLY_OK)
    if step.steps != record.steps:
        return
    if step.phase == record.phase and not (step.stamp and step.stamp != db_stamp(shared) - 1):
        shared.stamp += step.least_stamp + 1 - u64_min(step.least_stamp + 1, db_stamp(shared))
        if step.shown_ms:
            shared.least_ms = u64_max(shared.least_ms, step.shown_ms + SHOWN_AHEAD_MS)
        if call.flags == STEP_MAP and call.all.level >= LEVEL_ARRIVALS:
            db_note_arrival(call.all, step.shown_ms)
        if not db_take_step(call, text_of(item.value, item.value_size), step.level):
            step.next_phase = PHASE_SWEEPING
        record.horizon_ms = db_next_horizon(call.all, step.next_phase)
        record.phase, record.is_suspended = step.next_phase, step.is_suspended
        record.epoch = u64_max(record.epoch, step.epoch)
    db_count_step(call.all)


cdef uint64_t db_next_horizon(const Databases *all, uint32_t phase) noexcept nogil:
    cdef const ClusterRecord *record = &all.shared.cluster.record
    if all.level < LEVEL_ARRIVALS:
        return record.horizon_ms if phase == PHASE_LOADING else 0
    if phase == PHASE_READY:
        return u64_max(record.horizon_ms, 1)   # 0 is that of a lower level, and holds nothing
    if record.phase == PHASE_IDLE and phase == PHASE_SWEEPING:
        return all.shared.time_ms
    return record.horizon_ms if phase == record.phase or (record.phase == PHASE_SWEEPING and phase == PHASE_IDLE) else 0


cdef void db_note_arrival(Databases *all, uint64_t given_ms) noexcept nogil:
    # Add the awaited slots, if they were given at that time. An arrival is kept only while keys from before it are.
    cdef Cluster *cluster = &all.shared.cluster
    cdef uint64_t first_ms = db_next_deadline(all)
    cdef uint8_t arrival[ARRIVAL_BYTES]
    cdef size_t at = cluster.arrivals.start, slot
    cdef Buf kept
    memset(&kept, 0, sizeof(kept))
    while at + ARRIVAL_BYTES <= cluster.arrivals.end:
        if 0 < first_ms <= xx_u64(cluster.arrivals.data + at):
            buf_add(&kept, cluster.arrivals.data + at, ARRIVAL_BYTES)
        at += ARRIVAL_BYTES
    if 0 < first_ms <= given_ms and cluster.owners != NULL:
        memset(arrival, 0, ARRIVAL_BYTES)
        memcpy(arrival, &given_ms, 8)
        for slot in range(SLOTS_OF_CLUSTER):
            if cluster.owners[slot] & OWNER_AWAITED:
                arrival[8 + (slot >> 3)] |= <uint8_t>(1 << (slot & 7))
        buf_add(&kept, arrival, ARRIVAL_BYTES)
    while buf_size(&kept) > <size_t>ARRIVALS_MAX * ARRIVAL_BYTES:
        buf_take(&kept, ARRIVAL_BYTES)
    if buf_size(&kept):
        db_put(
            all.of[USERS_AT], ARRIVALS_KEY, strlen(ARRIVALS_KEY), kept.data + kept.start, buf_size(&kept), 0, FORM_SET)
    elif buf_size(&cluster.arrivals):
        db_delete(all.of[USERS_AT], ARRIVALS_KEY, strlen(ARRIVALS_KEY))
    buf_free(&cluster.arrivals)
    cluster.arrivals = kept


cdef bint db_take_step(DbCall *call, Text value, uint32_t level) noexcept nogil:
    # Return False for a part that is invalid, or has another effect here.
    cdef Shared *shared = &call.all.shared
    cdef uint64_t time_ms = shared.time_ms
    cdef bint is_taken = True
    if call.flags == STEP_MAP:
        db_replace_map(call.all, value)
    elif call.flags == STEP_SWEEP:
        db_sweep_keys(call.store, value)
    else:
        shared.time_ms = 0   # so no key is hidden
        is_taken = level == call.all.level and (
            db_load_keys(call, value) if call.flags == STEP_KEYS else db_replay(call.all, value, time_ms))
        shared.time_ms = time_ms
    return is_taken


cdef void db_replace_map(Databases *all, Text new) noexcept nogil:
    cdef Cluster *cluster = &all.shared.cluster
    cdef bint had, has, gains = False, loses = False
    cdef uint32_t slot, number
    for slot in range(SLOTS_OF_CLUSTER):
        had = cluster.owners == NULL or cluster.owners[slot] == OWNER_SELF
        has = not new.size or new.at[slot] == OWNER_SELF
        gains |= has and not had
        loses |= had and not has
    all.used |= <uint32_t>1 << USERS_AT
    if new.size:
        db_put(all.of[USERS_AT], MAP_KEY, strlen(MAP_KEY), new.at, new.size, 0, FORM_SET)
    else:
        db_delete(all.of[USERS_AT], MAP_KEY, strlen(MAP_KEY))
    cluster_set_map(cluster, new.at, new.size)
    if gains:   # a watched key may have come and gone elsewhere
        created_begin(&all.shared.created, db_stamp(&all.shared))
    for number in range(DATABASES_MAX if gains or loses else 0):   # other keys are foreign
        journal_end(all.of[number])
    if gains or loses or not new.size:   # a cell without a map keeps no writes
        cluster_break_export(cluster)
    if (gains or loses) and all.shared.feed.is_on:
        feed_add(&all.shared.feed, EVENT_SLOTS, 0, b"", 0, 0)


cdef void db_sweep_keys(Store *s, Text items) noexcept nogil:
    cdef const Cluster *cluster = &s.shared.cluster
    cdef size_t at = 0, size
    while cluster.record.phase == PHASE_SWEEPING and at + ITEM_BYTES <= items.size:
        size = xx_u32(items.at + at)
        at += ITEM_BYTES + size
        if at <= items.size and cluster_is_foreign(cluster, items.at + at - size, size):
            db_discard(s, text_of(items.at + at - size, size))


cdef inline bint db_is_awaited(const Cluster *cluster, uint32_t slot) noexcept nogil:
    cdef bint is_loading = cluster.record.phase == PHASE_LOADING and cluster.owners != NULL
    return is_loading and slot < SLOTS_OF_CLUSTER and cluster.owners[slot] & OWNER_AWAITED != 0


cdef bint db_load_keys(DbCall *call, Text chunk) noexcept nogil:
    cdef const char *at = chunk.at
    cdef const char *end = chunk.at + chunk.size
    cdef int64_t left = call.arg
    cdef EntryRecord record
    cdef Text key, value
    cdef bint is_piece
    cdef int form
    while at != end:
        key.at = at + ENTRY_BYTES
        at = db_record_end(at, end, ENTRY_BYTES, &record)
        if at == NULL:
            return False
        key.size, value = record.key_size, text_of(key.at + record.key_size, record.value_size)
        form = <int>(record.changed >> ENTRY_FORM_AT)
        is_piece = form == FORM_COLLECTION and value.size > 0 and not value.at[0]
        left -= not is_piece
        if record.deadline > <uint64_t>INTEGER_MAX:
            return False
        if is_piece and (record.deadline or record.changed << 64 - ENTRY_FORM_AT):
            return False
        if left < 0 or not db_is_awaited(&call.all.shared.cluster, key_slot(key.at, key.size)):
            return False
        if not db_take_moved(call.store, key, value, record.deadline, form):
            return False
        call.all.shared.changes += 1
    return not left


cdef bint db_replay(Databases *all, Text writes, uint64_t own_ms) noexcept nogil:
    cdef Cluster *cluster = &all.shared.cluster
    cdef size_t at = 0, size
    cdef const char *write
    cdef WriteRecord record
    while at < writes.size:
        write = writes.at + at + WRITE_BYTES
        size = db_sound_size(write, writes.size - at - WRITE_BYTES, REPLAYED) if at + WRITE_BYTES < writes.size else 0
        if not size or not db_is_awaited(cluster, db_slot_of_op(write)):
            return False
        memcpy(&record, writes.at + at, WRITE_BYTES)
        if record.time_ms > <uint64_t>FIELD_DEADLINE_MAX:   # the commands compute with it in signed numbers
            return False
        record.time_ms = time_shifted(record.time_ms, -all.shared.offset_ms)
        all.shared.time_ms, cluster.replayed = record.time_ms, u64_max(record.stamp, 1)
        db_run(all, write, record.time_ms, 2, NULL)
        cluster.replayed = 0
        cluster.record.horizon_ms = u64_min(record.time_ms, own_ms)
        if db_digest_left(all, write) != record.digest:
            return False
        at += WRITE_BYTES + size
    return True


cdef uint64_t db_digest_left(Databases *all, const char *write) noexcept nogil:
    cdef Store *s = db_of(all, write)
    cdef const char *at = write + OP_BYTES
    cdef const Entry *entry
    cdef uint64_t digest = 0, deadline, size
    cdef Item item
    cdef uint32_t _
    for _ in range(db_op_count(write)):
        at = db_item(at, &item)
        entry = db_peek(s, &item, db_hash(s, item.key, item.key_size))
        if db_type_of(entry) not in (TYPE_NONE, TYPE_HASH):
            deadline = time_shifted(db_deadline_of(entry), all.shared.offset_ms)
            size = u64_min(entry.value_size, DIGESTED_BYTES)
            if all.level >= LEVEL_CLOCK_OFFSET:
                deadline = u64_min(deadline, FAR_MS)
                size -= 8 * (db_type_of(entry) == TYPE_STREAM)   # its sum covers log times
            digest = xxh64(db_value(entry), size, digest + deadline + entry.value_size)
    return digest


cdef void db_export_write(Databases *all, const char *write, uint64_t work) noexcept nogil:
    # Keep a write of REPLAYED that was just applied, if its slot is being copied.
    cdef Export *export = all.shared.cluster.export
    cdef WriteRecord record
    if export == NULL or export.is_broken or not export.slots[resp_slot(write)]:
        return
    record = WriteRecord(
        time_shifted(all.shared.time_ms, all.shared.offset_ms), db_stamp(&all.shared), db_digest_left(all, write), work)
    export_add(export, &record, write, db_op_size(write))
    if export.queued_bytes > export.bytes_max:
        cluster_break_export(&all.shared.cluster)


cdef void db_export_eviction(Databases *all, uint32_t database, const Item *victim) noexcept nogil:
    # Do the same for a key that was just evicted.
    cdef Buf write
    if all.shared.cluster.export != NULL:
        memset(&write, 0, sizeof(write))
        db_op_add(&write, OP_DEL, 0, 0, victim.key, victim.key_size, b"", 0)
        write.data[OPERATION_DATABASE_AT] = <char>database
        db_export_write(all, write.data, 0)
        buf_free(&write)
