# Bounds on the size of a reply, and the work of applied writes.
#
# They decide what a batch or a turn takes, and never the effect of an entry. So no level freezes them, unlike those of
# bounds.pyx, on which they build.

cdef enum:
    REPLY_SHORT = 64  # a reply without keys, or the framing of another one


# Replies. Work that grows with the values counts as if it were a part of the reply.
cdef inline bint db_takes_long(const char *op) noexcept nogil:
    return db_op_has(op, TAKES_LONG)


cdef uint64_t db_kept_bound(Databases *all, const Item *request, const Growths *growths) noexcept nogil:
    # Return an upper bound for the reply that a session keeps, if `growths` covers all writes that can be applied
    # before.
    cdef Entry *entry = db_entry(all.of[SESSIONS_AT], request.key, request.key_size)
    cdef uint64_t size = entry.value_size if entry != NULL else 0
    cdef const Buf *whole = db_long_reply(all, request, entry) if entry != NULL else NULL
    cdef uint32_t i
    for i in range(growths.count):
        if growths.items[i].places.cleared:
            size = u64_max(size, db_grown(growths.items[i], db_place(request)).made)
    return u64_min(size, SESSION_REPLY_BYTES_MAX) if whole == NULL else buf_size(whole) - SESSION_BYTES


cdef uint64_t db_parts_bound(Databases *all, const char *op, const Growths *growths) noexcept nogil:
    # db_reply_bound for a MultiOp. One that handles more does nothing.
    cdef uint64_t bound = REPLY_SHORT + db_op_size(op)
    cdef uint32_t count = 0
    cdef Parts parts, all_parts
    cdef const char *part
    db_parts(op, &parts)
    all_parts = parts
    part = db_next_part(&parts)
    while part != NULL:
        bound += REPLY_SHORT + <uint64_t>LOOKUP_BYTES * db_op_count(part)
        count += 1
        part = db_next_part(&parts)
    return bound + u64_min(db_handled_bytes(all, all_parts, count, growths), HANDLED_BYTES_MAX)


cdef uint64_t db_session_bound(Databases *all, const char *op, const Growths *growths) noexcept nogil:
    # db_reply_bound for the request of a session. The reply is that of the operation in it, or one that was kept.
    cdef uint64_t bound = REPLY_SHORT + LOOKUP_BYTES + <uint64_t>db_op_size(op)
    cdef Item item
    db_item(op + OP_BYTES, &item)
    return bound + db_kept_bound(all, &item, growths) + db_reply_bound(all, item.value, growths)


cdef uint64_t db_reply_bound(Databases *all, const char *op, const Growths *growths) noexcept nogil:
    # Return an upper bound for the reply to this operation, plus the cost of its look-ups, and of all other work that
    # grows with the values. `growths` covers all writes that can be applied before.
    cdef uint8_t opcode = db_op_code(op)
    cdef uint64_t bound = REPLY_SHORT + <uint64_t>LOOKUP_BYTES * db_op_count(op), largest = 0, read
    cdef uint32_t i
    if opcode == OP_SESSION:
        return db_session_bound(all, op, growths)
    if CONTAINERS[opcode]:
        return db_parts_bound(all, op, growths)
    if db_bound_of[opcode] != NULL:
        for i in range(growths.count):
            largest = u64_max(largest, growths.items[i].largest)
        return bound + db_bound_of[opcode](db_of(all, op), op, largest)
    bound += db_handled(all, op, growths, NULL, &read)
    return bound + read


cdef uint64_t db_giving_bound(Databases *all, const char *op, const Growths *growths, uint64_t *reply) noexcept nogil:
    # db_reply_bound for a write that db_gives_value, with a bound for the reply alone in `reply`. What a result
    # replaces is not visited, so it does not matter whether pending writes store other results there.
    cdef uint64_t work
    if STORES_FIRST[db_op_code(op)]:
        work = REPLY_SHORT + <uint64_t>LOOKUP_BYTES * db_op_count(op) + db_members_handled(all, op, 1, growths)
    else:
        work = db_reply_bound(all, op, growths)
    reply[0] = <uint64_t>REPLY_SHORT if GIVES_NUMBER[db_op_code(op)] else db_short_parts_bound(op) or work
    return work


cdef uint64_t db_short_parts_bound(const char *op) noexcept nogil:
    # Return a bound for the reply to a MultiOp that handles values only by changes in place; else 0.
    cdef uint64_t bound = REPLY_SHORT + db_op_size(op)
    cdef Parts parts
    cdef const char *part
    if db_op_code(op) != OP_MULTIOP:
        return 0
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL:
        if db_returns_values(part) or (TAKES_LONG[db_op_code(part)] and not IN_PLACE[db_op_code(part)]):
            return 0
        bound += REPLY_SHORT + <uint64_t>LOOKUP_BYTES * db_op_count(part)
        part = db_next_part(&parts)
    return bound


cdef uint64_t db_change_bound(Databases *all, const char *op, const Growths *growths, Changes *changes) noexcept nogil:
    # db_reply_bound for a change in place that follows `changes`, and is noted there. The first change of a value
    # hashes no more than any other. But a replica that takes a snapshot may copy the value, once.
    cdef uint64_t read
    cdef uint64_t filled = db_handled(all, op, growths, changes, &read)
    read = u64_min(read // COST_KEPT_SHARE, BATCH_REPLIES_MAX)
    return REPLY_SHORT + LOOKUP_BYTES + filled + read // 2   # so that the longest value leaves room for more changes


cdef uint64_t db_read_work(Databases *all, const char *op) noexcept nogil:
    # Return the work of a read that has just run, and for which db_takes_long.
    if db_op_code(op) in (OP_BITPOS, OP_LPOS, OP_SINTERCARD):   # they end when they have found enough
        return REPLY_SHORT + <uint64_t>LOOKUP_BYTES * db_op_count(op) + all.searched
    return db_reply_bound(all, op, &NO_GROWTHS)


# The work of applied writes that their size in the log does not show: bytes of stored values read or written. It ends a
# turn, so both cores count the same.
cdef inline void db_note_work(Databases *all, const char *op) noexcept nogil:
    # Run this before a write, or a part of one.
    cdef uint8_t opcode = db_op_code(op)
    if db_unlikely(TAKES_LONG[opcode] or GIVES_VALUE[opcode] or db_gives_value(op)) and not CONTAINERS[opcode]:
        if IN_PLACE[opcode]:
            all.handled += db_work_in_place(all, op)
        elif opcode == OP_RENAME or opcode == OP_MOVE:
            all.handled += db_work_of_renaming(all, op)
        elif not ON_MEMBERS[opcode]:   # these count their own work
            all.handled += db_reply_bound(all, op, &NO_GROWTHS)


cdef uint64_t db_work_of_renaming(Databases *all, const char *op) noexcept nogil:
    # A long value stays where it is (db_relink), unless its key gets another length or a snapshot needs a copy.
    cdef uint64_t work = db_reply_bound(all, op, &NO_GROWTHS)
    cdef const char *at = op + OP_BYTES
    cdef Item item, to
    cdef uint32_t _
    db_item(at, &item)
    for _ in range(db_op_count(op)):
        at = db_item(at, &to)
    if all.level < LEVEL_PIECES or all.taking or item.key_size != to.key_size:
        return work
    return u64_min(work, CHANGE_BYTES)


cdef uint64_t db_work_in_place(Databases *all, const char *op) noexcept nogil:
    # A long value is hashed, or copied for a snapshot, once for a series of changes, unless too many others change in
    # between.
    cdef uint64_t size, made = db_made_bytes(op), work, hash
    cdef Item item
    cdef uint32_t i
    db_item(op + OP_BYTES, &item)
    size = db_longest(all, op, &item, &NO_GROWTHS)
    work = 2 * u64_min(size, CHECKED_BYTES) + (made - size if made > size else 0)
    if size <= CHECKED_BYTES or (all.level >= LEVEL_PIECES and not all.taking):
        return work
    hash = xxh64(item.key, item.key_size, db_op_database(op))
    for i in range(CHANGED_KEYS):
        if all.changed[i] == hash:
            return work
    memmove(all.changed + 1, all.changed, (CHANGED_KEYS - 1) * sizeof(uint64_t))
    all.changed[0] = hash
    return work + 2 * size
