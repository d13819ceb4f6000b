# Validates and executes operations, and answers questions about a read before it runs.

cdef enum:
    EPOCH_BYTES = 8           # of a payload with the number only
    EPOCH_BYTES_MAX = 16      # of a payload with features
    EPOCH_BYTES_LAGGING = 24  # of a payload that also has the bound of a lag
    EPOCH_BYTES_SERIAL = 40   # of a payload that also names the last message


# Validation, once, when a log entry arrives from a peer. Applying it checks nothing more.
cdef inline bint db_epoch_is_sound(const char *payload, size_t size) noexcept nogil:
    # A program must not ignore a feature that it does not know.
    cdef bint has_lag = size in (EPOCH_BYTES_LAGGING, EPOCH_BYTES_SERIAL) and xx_u64(payload + EPOCH_BYTES_MAX) < FAR_MS
    return size == EPOCH_BYTES or (
        (size == EPOCH_BYTES_MAX or has_lag) and not xx_u64(payload + EPOCH_BYTES) & ~<uint64_t>FEATURES)


cdef bint db_value_is_sound(const char *value, size_t size) noexcept nogil:
    # Whether an intact value can be applied.
    cdef ValueHead v
    memcpy(&v, value, VALUE_BYTES)
    if v.time_ms > TIME_MS_MAX:
        return False
    if v.kind == OPERATIONS:
        return db_operations_are_sound(value + VALUE_BYTES, size - VALUE_BYTES, v.count)
    if v.kind == MEMBERS:
        return members_are_sound(value, size)
    return v.count == 0 and (
        (v.kind == EPOCH and db_epoch_is_sound(value + VALUE_BYTES, size - VALUE_BYTES))
        or (v.kind == NOOP and size == VALUE_BYTES)
    )


cdef uint32_t db_operations_level(const char *value, size_t size) noexcept nogil:
    # Return the level that the operations of a sound log entry need.
    cdef size_t at = VALUE_BYTES
    cdef uint64_t level = 1
    cdef ValueHead v
    memcpy(&v, value, VALUE_BYTES)
    while v.kind == OPERATIONS and at < size:
        level = u64_max(level, db_op_level(value + at))
        at += db_op_size(value + at)
    return <uint32_t>level


# Execution.
cdef void db_run(Databases *all, const char *op, uint64_t time_ms, int resp, Buf *out) noexcept nogil:
    # Run an operation. Before a write the caller has expired keys up to `time_ms`; for reads `time_ms` only decides how
    # much time a key has left.
    db_run_hashed(all, op, 0, time_ms, resp, out)


cdef inline void db_run_next(
    Databases *all, DbPrefetch *ahead, const char *op, uint64_t time_ms, int resp, Buf *out
) noexcept nogil:
    # The same for each operation of a series, after db_prefetch_begin.
    db_prefetch_step(all, ahead)
    if db_unlikely(PUTS_MEMBER[db_op_code(op)]) and op + db_op_size(op) < ahead.end:
        db_prefetch_member(all, ahead, op + db_op_size(op))
    db_run_hashed(all, op, db_prefetched_hash(ahead, op), time_ms, resp, out)


cdef inline void db_run_hashed(
    Databases *all, const char *op, uint64_t hash, uint64_t time_ms, int resp, Buf *out
) noexcept nogil:
    if db_unlikely(all.shared.cluster.owners != NULL) and not db_is_plainly_own(&all.shared.cluster, op):
        db_run_in_cluster(all, op, time_ms, resp, out)
    else:
        db_perform(all, op, hash, time_ms, resp, out, False)


cdef void db_run_in_cluster(Databases *all, const char *op, uint64_t time_ms, int resp, Buf *out) noexcept nogil:
    cdef Cluster *cluster = &all.shared.cluster
    cdef uint64_t handled = all.handled
    if not cluster.replayed and db_refuse_in_cluster(cluster, op, out):
        return
    db_perform(all, op, 0, time_ms, resp, out, False)
    if REPLAYED[db_op_code(op)] and not cluster.replayed:
        db_export_write(all, op, all.handled - handled)
    elif db_op_code(op) == OP_FLUSH:
        cluster_break_export(cluster)


cdef inline bint db_may_be_futile(const char *op) noexcept nogil:
    cdef uint8_t opcode = db_op_code(op)
    if opcode == OP_SET:
        return db_op_flags(op) & (FLAG_NX | FLAG_GET) == FLAG_NX
    return NEEDS_SOURCE[opcode] or NEEDS_ABSENCE[opcode]


cdef bint db_is_futile(Databases *all, const char *op) noexcept nogil:
    # Whether the presence of its keys shows that such a write does nothing. A key of another type is present.
    cdef uint32_t _, count = 1 if MOVES[db_op_code(op)] else db_op_count(op)
    cdef const char *at = op + OP_BYTES
    cdef Store *s = db_of(all, op)
    cdef Item item
    if count > FUTILE_KEYS_MAX:
        return False
    for _ in range(count):
        at = db_item(at, &item)
        if db_peek(s, &item, db_hash(s, item.key, item.key_size)) != NULL:
            return not NEEDS_SOURCE[db_op_code(op)]
    return NEEDS_SOURCE[db_op_code(op)]


cdef void db_run_futile(Databases *all, const char *op, uint64_t time_ms, int resp, Buf *out) noexcept nogil:
    # Run such a write outside of the log, for its reply.
    cdef uint64_t changes = all.shared.changes
    db_perform(all, op, 0, time_ms, resp, out, True)
    expect(all.shared.changes == changes, b"a futile write must change nothing")


cdef inline void db_perform(
    Databases *all, const char *op, uint64_t hash, uint64_t time_ms, int resp, Buf *out, bint is_futile
) noexcept nogil:
    cdef DbCall call
    cdef uint8_t opcode = db_op_code(op)
    call.all = all
    call.store = db_of(all, op)
    call.items = op + OP_BYTES
    call.count = db_op_count(op)
    call.hash = hash
    call.flags = db_op_flags(op)
    call.arg = db_op_arg(op)
    call.time_ms = <int64_t>time_ms if time_ms < <uint64_t>INTEGER_MAX else INTEGER_MAX
    call.resp = resp
    call.out = out
    if not READS[opcode] and not is_futile:
        all.used |= <uint32_t>1 << db_op_database(op)
        all.shared.stamp += 1
        all.shared.feed.write = op
        db_step(call.store)
        db_note_work(all, op)
    if db_run_of[opcode] == NULL:
        reply_text(out, REPLY_ERR_OPERATION)
    else:
        db_run_of[opcode](&call)
    if db_unlikely(all.uses.records != NULL):
        db_note_uses(all, op)


cdef void db_note_uses(Databases *all, const char *op) noexcept nogil:
    cdef const char *at = op + OP_BYTES
    cdef Store *s = db_of(all, op)
    cdef uint64_t hash
    cdef Item item
    cdef uint32_t _
    if IS_NO_USE[db_op_code(op)] and not (db_op_code(op) == OP_EXISTS and db_op_flags(op) & EXISTS_USES):
        return
    for _ in range(db_part_keys(op)):
        at = db_item(at, &item)
        hash = db_hash(s, item.key, item.key_size)
        if db_peek(s, &item, hash) != NULL:
            uses_note(&all.uses, hash + s.number)


# Questions about a read.
cdef bint db_shows_time_left(Databases *all, const char *op) noexcept nogil:
    # Whether this read asks for an idle time, or how much time is left to a key or a field with a deadline.
    cdef Parts parts
    cdef const char *part
    cdef Item item
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL:
        if SHOWS_IDLE[db_op_code(part)]:
            return True
        if db_part_asks_time(part):
            db_item(part + OP_BYTES, &item)
            if db_has_deadline(db_of(all, part), &item, db_op_code(part) == OP_HTTL):
                return True
        part = db_next_part(&parts)
    return False


cdef inline bint db_has_deadline(Store *s, const Item *item, bint of_field) noexcept nogil:
    cdef const Entry *entry
    if of_field:
        return db_first_field(s, item.key, item.key_size) > 0
    entry = db_entry(s, item.key, item.key_size)
    return entry != NULL and db_key_deadline(s, entry) > 0


cdef inline bint db_reads_expired(Databases *all, const char *op, uint64_t clock_ms) noexcept nogil:
    # Whether this read touches a key that is still visible, but whose deadline the clock has reached. For a MultiOp
    # with a SCAN, any such key of the database counts: to list the keys of each SCAN would take too long.
    # So does one on a hash with a field whose deadline the clock has reached, until that field is removed.
    cdef Parts parts
    cdef const char *part
    if not CONTAINERS[db_op_code(op)]:
        return db_part_reads_expired(all, op, clock_ms) and (
            db_op_code(op) != OP_SCAN or db_scan_reads_expired(db_of(all, op), op, clock_ms))
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and not db_part_reads_expired(all, part, clock_ms):
        part = db_next_part(&parts)
    return part != NULL


cdef bint db_part_reads_expired(Databases *all, const char *op, uint64_t clock_ms) noexcept nogil:
    cdef Store *s = db_of(all, op)
    cdef Item item
    cdef const Entry *entry
    cdef Items items
    cdef uint32_t _
    if db_unlikely(0 < s.next_field <= clock_ms) and db_part_reads_fields(s, op, clock_ms):
        return True
    if not s.expiring or s.next_deadline > clock_ms:
        return False
    if ON_ALL_KEYS[db_op_code(op)] or ON_OTHER_KEYS[db_op_code(op)]:
        return db_expired_count(s, clock_ms) > db_expired_count(s, s.shared.time_ms)
    db_items(&items, s, op + OP_BYTES, db_op_count(op))
    for _ in range(db_op_count(op)):
        db_next_item(&items, &item)
        entry = db_peek(s, &item, db_hash(s, item.key, item.key_size))
        if entry != NULL and 0 < db_deadline_of(entry) <= clock_ms:
            return True
    return False


cdef bint db_part_reads_fields(Store *s, const char *op, uint64_t clock_ms) noexcept nogil:
    cdef const char *at = op + OP_BYTES
    cdef Item item
    cdef uint32_t _
    for _ in range(0 if KEYLESS[db_op_code(op)] else db_op_count(op)):
        at = db_item(at, &item)
        if ON_OTHER_KEYS[db_op_code(op)] or 0 < db_first_field(s, item.key, item.key_size) <= clock_ms:
            return True
    return False
