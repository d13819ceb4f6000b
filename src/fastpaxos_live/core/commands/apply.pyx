# Runs operations: dispatch by opcode, and what a read depends on before it runs.

# The function of each operation, by opcode.
cdef void (*db_runs[256])(DbCall *) noexcept nogil


cdef inline Store *db_of(Databases *all, const char *op) noexcept nogil:
    # Return the database of the operation's keys. The processor guesses the usual one before it knows the number.
    cdef uint32_t database = db_op_database(op)
    return all.of[database] if db_seldom(database) else all.of[0]


cdef void db_run(Databases *all, const char *op, uint64_t time_ms, int resp, Buf *out) noexcept nogil:
    # Run an operation. Before a write the caller has expired keys up to `time_ms`; for reads `time_ms` only decides how
    # much time a key has left.
    cdef DbCall call
    cdef uint8_t opcode = db_op_code(op)
    call.all = all
    call.store = db_of(all, op)
    call.items = op + OP_BYTES
    call.count = db_op_count(op)
    call.flags = db_op_flags(op)
    call.arg = db_op_arg(op)
    call.time_ms = <int64_t>time_ms if time_ms < <uint64_t>INTEGER_MAX else INTEGER_MAX
    call.resp = resp
    call.out = out
    if not READS[opcode]:
        all.used |= <uint32_t>1 << db_op_database(op)
        all.shared.stamp += 1
        db_step(call.store)
        db_note_work(all, op)
    if db_runs[opcode] == NULL:
        reply_text(out, REPLY_ERR_OPERATION)
    else:
        db_runs[opcode](&call)


cdef inline void db_note_failure(DbCall *call, uint32_t number, size_t before) noexcept nogil:
    # Note that the reply after the first `before` bytes is an error.
    cdef Failure failure
    cdef size_t size = u64_min(buf_size(call.out) - before, sizeof(failure.error))
    memset(&failure, 0, sizeof(failure))
    failure.part = number
    memcpy(failure.error, call.out.data + call.out.start + before, size)
    buf_add(&call.all.shared.failures, &failure, sizeof(failure))


cdef inline bint db_is_write(const DbCall *call) noexcept nogil:
    return not READS[db_op_code(call.items - OP_BYTES)]


cdef void db_run_part(DbCall *call, const char *part, uint32_t number, size_t first) noexcept nogil:
    # Run an operation of a MultiOp, with its index. `first`: where the reply to the first one is. Reads run only where
    # a client waits for them.
    cdef size_t before = buf_size(call.out) if call.out != NULL else 0
    if READS[db_op_code(part)] and call.out == NULL:
        return
    if ON_ALL_KEYS[db_op_code(part)] and buf_size(call.out) - first > HANDLED_BYTES_MAX:   # there are very long keys
        reply_text(call.out, REPLY_ERR_REPLY)
    else:
        if READS[db_op_code(part)] and db_is_write(call):
            db_note_work(call.all, part)
        db_run(call.all, part, <uint64_t>call.time_ms, call.resp, call.out)
    if call.out != NULL and call.out.data[call.out.start + before] == c'-':
        db_note_failure(call, number, before)


cdef bint db_refuses(DbCall *call, Parts parts, uint32_t count, size_t before) noexcept nogil:
    # Whether the next parts would handle too many bytes of values. Nothing else runs meanwhile, so then nothing is
    # done, and the error is the whole reply. `before`: where that begins. All replicas agree.
    if db_handled_bytes(call.all, parts, count, &NO_GROWTHS) <= HANDLED_BYTES_MAX:
        return False
    if call.out != NULL:
        call.out.end = call.out.start + before
    reply_text(call.out, REPLY_ERR_HANDLED)
    return True


cdef void db_run_multiop(DbCall *call) noexcept nogil:
    # Run a MultiOp (PML 5.6): all of its tests, then the operations for their outcome.
    cdef size_t before = buf_size(call.out) if call.out != NULL else 0, first
    cdef uint32_t tests = db_op_counted(call.arg, 0), count = db_op_counted(call.arg, 1), i, _
    cdef bint plain = call.flags & MULTIOP_PLAIN, passed = True, passes
    cdef const char *test
    cdef DbPrefetch ahead
    cdef Parts parts
    buf_trim(&call.all.shared.failures, IDLE_BYTES)
    db_parts(call.items - OP_BYTES, &parts)
    if db_refuses(call, parts, tests, before):
        return
    if not plain:
        reply_number(call.out, c'*', 2)
        reply_number(call.out, c'*', tests)
    for _ in range(tests):
        test = db_next_part(&parts)
        if db_is_write(call):
            db_note_work(call.all, test)
        passes = db_passes(call.all, test)
        passed = passed and passes
        if not plain:
            reply_integer(call.out, passes)
    if not passed:
        if plain:
            reply_null_array(call.out, call.resp)
            return
        for _ in range(count):
            db_next_part(&parts)
        count = db_op_counted(call.arg, 2)
    if db_refuses(call, parts, count, before):
        return
    reply_number(call.out, c'*', count)
    first = buf_size(call.out) if call.out != NULL else 0
    db_prefetch_begin(call.all, &ahead, parts.next, parts.end)
    for i in range(count):
        db_prefetch_step(call.all, &ahead)
        db_run_part(call, db_next_part(&parts), i, first)


cdef void db_run_multiop_ro(DbCall *call) noexcept nogil:
    db_run_multiop(call)


# Questions about a read.
cdef inline bint db_part_asks_time(const char *part) noexcept nogil:
    return db_op_code(part) == OP_TTL and not db_op_flags(part) & FLAG_ABSOLUTE


cdef bint db_asks_time(const char *op) noexcept nogil:
    # Whether this read asks how much time a key has left.
    cdef Parts parts
    cdef const char *part
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and not db_part_asks_time(part):
        part = db_next_part(&parts)
    return part != NULL


cdef bint db_is_left_time(Databases *all, const char *op) noexcept nogil:
    # The same, for a key that has a deadline.
    cdef Parts parts
    cdef const char *part
    cdef Item item
    cdef Entry *entry
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL:
        if db_part_asks_time(part):
            db_item(part + OP_BYTES, &item)
            entry = db_entry(db_of(all, part), item.key, item.key_size)
            if entry != NULL and db_deadline_of(entry):
                return True
        part = db_next_part(&parts)
    return False


cdef inline bint db_is_due(Databases *all, const char *op, uint64_t clock_ms) noexcept nogil:
    # Whether this read touches a key that is still visible, but whose deadline the clock has reached. For a MultiOp
    # with a SCAN, any such key of the database counts: to list the keys of each SCAN would take too long.
    cdef Parts parts
    cdef const char *part
    if not CONTAINERS[db_op_code(op)]:
        return db_part_is_due(all, op, clock_ms) and (
            db_op_code(op) != OP_SCAN or db_scan_is_due(db_of(all, op), op, clock_ms))
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and not db_part_is_due(all, part, clock_ms):
        part = db_next_part(&parts)
    return part != NULL


cdef bint db_part_is_due(Databases *all, const char *op, uint64_t clock_ms) noexcept nogil:
    cdef Store *s = db_of(all, op)
    cdef Item item
    cdef const Entry *entry
    cdef Items items
    cdef uint32_t _
    if not s.expiring or s.next_deadline > clock_ms:
        return False
    if ON_ALL_KEYS[db_op_code(op)]:
        return db_due_count(s, clock_ms) > db_due_count(s, s.shared.time_ms)
    db_items(&items, s, op + OP_BYTES, db_op_count(op))
    for _ in range(db_op_count(op)):
        db_next_item(&items, &item)
        entry = db_peek(s, &item, db_hash(s, item.key, item.key_size))
        if entry != NULL and 0 < db_deadline_of(entry) <= clock_ms:
            return True
    return False
