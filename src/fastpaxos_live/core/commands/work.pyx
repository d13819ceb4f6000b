# Counts the work of applied writes that their bytes in the log do not show: the bytes of stored values that they read
# or make. Both cores count the same, since a turn ends by it.

cdef inline void db_note_work(Databases *all, const char *op) noexcept nogil:
    # Run this before a write, or a part of one.
    cdef uint8_t opcode = db_op_code(op)
    if db_seldom(TAKES_LONG[opcode] or GIVES_VALUE[opcode] or db_gives_value(op)) and not CONTAINERS[opcode]:
        if LENGTHENS[opcode] and not COPIES[opcode]:
            all.handled += db_work_in_place(all, op)
        else:
            all.handled += db_reply_bound(all, op, &NO_GROWTHS)


cdef uint64_t db_work_in_place(Databases *all, const char *op) noexcept nogil:
    # A long value is hashed once for a series of changes, unless too many others change in between.
    cdef uint64_t size, made = db_made_bytes(op), work, hash
    cdef Item item
    cdef uint32_t i
    db_item(op + OP_BYTES, &item)
    size = db_longest(all, op, &item, &NO_GROWTHS)
    work = 2 * u64_min(size, CHECKED_BYTES) + (made - size if made > size else 0)
    if size <= CHECKED_BYTES:
        return work
    hash = xxh64(item.key, item.key_size, db_op_database(op))
    for i in range(CHANGED_KEYS):
        if all.changed[i] == hash:
            return work
    memmove(all.changed + 1, all.changed, (CHANGED_KEYS - 1) * sizeof(uint64_t))
    all.changed[0] = hash
    return work + 2 * size
