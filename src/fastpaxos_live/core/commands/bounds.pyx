# Upper bounds for the size of replies, and for the time that operations take, as if it were spent on replies. A batch
# can't be stopped half-way while it is applied.

cdef enum:
    FDB_REPLY_SHORT = 64  # a reply without keys, or the framing of another one


cdef inline bint db_takes_long(const char *op) noexcept nogil:
    return db_op_has(op, TAKES_LONG)


cdef uint64_t db_handled(
    Databases *all, const char *part, const Growths *growths, uint64_t *read
) noexcept nogil:
    # Return an upper bound for the bytes of values that this returns or makes of others, and one in `read` for those
    # that it only reads.
    cdef Item item
    cdef Items items
    cdef uint8_t opcode = db_op_code(part)
    cdef bint returns = GIVES_VALUE[opcode] or COPIES[opcode] or db_gives_value(part)
    cdef uint64_t size, sum = 0, product = 1, made
    cdef uint32_t _
    read[0] = 0
    if opcode == OP_INCRBYFLOAT:
        read[0] = REAL_WORK
        return REAL_BYTES_MAX
    if (not returns and not TAKES_LONG[opcode]) or (opcode == OP_TEST and db_op_flags(part) & TEST_EPOCH):
        return 0
    db_items(&items, db_of(all, part), part + OP_BYTES, db_op_count(part))
    for _ in range(db_op_count(part)):
        db_next_item(&items, &item)
        size = db_longest(all, part, &item, growths)
        sum += size
        product *= size
    if opcode == OP_GETRANGE:
        return db_span_bound(&item, sum)
    if opcode == OP_LCS:
        return sum + u64_min(product, LCS_WORK_MAX)
    if returns:
        return sum
    made = db_made_bytes(part)
    read[0] = u64_max(made, sum) + (0 if READS[opcode] else sum)   # a write reads the old value for its checksum
    return made - sum if made > sum else 0


cdef inline uint64_t db_part_handled(Databases *all, const char *part, const Growths *growths) noexcept nogil:
    # Return what a part of a MultiOp adds to db_handled_bytes.
    cdef uint8_t opcode = db_op_code(part)
    cdef uint64_t returned, read
    if not ON_ALL_KEYS[opcode]:
        returned = db_handled(all, part, growths, &read)
        return returned + read // HANDLED_SHARE
    if opcode == OP_KEYS:
        return HANDLED_KEYS
    if opcode == OP_SCAN:
        return HANDLED_SCAN
    return HANDLED_RANDOMKEY if opcode == OP_RANDOMKEY else 0


cdef uint64_t db_handled_bytes(Databases *all, Parts parts, uint32_t count, const Growths *growths) noexcept nogil:
    # Return how many bytes of values the next parts of a MultiOp return and copy, and a share of those that they read.
    # This is an upper bound, because each part may find what those before it have made. If there are no `growths`, all
    # replicas agree on it. Above HANDLED_BYTES_MAX the sum is incomplete.
    cdef Growths before = growths[0]
    cdef Growth growth
    cdef DbPrefetch ahead
    cdef const char *part
    cdef uint64_t total = 0
    memset(&growth, 0, sizeof(growth))
    db_growths_add(&before, &growth)
    db_prefetch_begin(all, &ahead, parts.next, parts.end)
    while count and total <= HANDLED_BYTES_MAX:
        db_prefetch_step(all, &ahead)
        part = db_next_part(&parts)
        total += db_part_handled(all, part, &before)
        db_growth_note(all, part, &growth, &before)
        count -= 1
    db_growth_free(&growth)
    return total


cdef uint64_t db_parts_bound(Databases *all, const char *op, const Growths *growths) noexcept nogil:
    # db_reply_bound for a MultiOp. One that handles more does nothing.
    cdef uint64_t bound = FDB_REPLY_SHORT + db_op_size(op)
    cdef uint32_t count = 0
    cdef Parts parts, all_parts
    cdef const char *part
    db_parts(op, &parts)
    all_parts = parts
    part = db_next_part(&parts)
    while part != NULL:
        bound += FDB_REPLY_SHORT + <uint64_t>LOOKUP_BYTES * db_op_count(part)
        count += 1
        part = db_next_part(&parts)
    return bound + u64_min(db_handled_bytes(all, all_parts, count, growths), HANDLED_BYTES_MAX)


cdef uint64_t db_session_bound(Databases *all, const char *op, const Growths *growths) noexcept nogil:
    # db_reply_bound for the request of a session. The reply is that of the operation in it, or one that was kept.
    cdef uint64_t bound = FDB_REPLY_SHORT + LOOKUP_BYTES + <uint64_t>db_op_size(op)
    cdef Item item
    db_item(op + OP_BYTES, &item)
    return bound + db_kept_bound(all, &item, growths) + db_reply_bound(all, item.value, growths)


cdef uint64_t db_reply_bound(Databases *all, const char *op, const Growths *growths) noexcept nogil:
    # Return an upper bound for the reply to this operation, plus the cost of its look-ups, and of all other work that
    # grows with the values. `growths` has all that may be applied before.
    cdef Item item
    cdef uint8_t opcode = db_op_code(op)
    cdef uint64_t bound = FDB_REPLY_SHORT + <uint64_t>LOOKUP_BYTES * db_op_count(op), largest = 0, read
    cdef uint32_t i
    if opcode == OP_SESSION:
        return db_session_bound(all, op, growths)
    if CONTAINERS[opcode]:
        return db_parts_bound(all, op, growths)
    if opcode == OP_LITERAL:
        db_item(op + OP_BYTES, &item)
        return bound + item.value_size
    if ON_ALL_KEYS[opcode] and TAKES_LONG[opcode]:
        for i in range(growths.count):
            largest = u64_max(largest, growths.items[i].largest)
        return bound + db_scan_bound(db_of(all, op), op, largest)
    bound += db_handled(all, op, growths, &read)
    return bound + read
