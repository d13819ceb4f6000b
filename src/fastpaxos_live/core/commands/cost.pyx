# The cost of an operation: an estimate of its time, from the values as they are now.
#
# Only the master computes it, so it may change with any release. db_handled_bytes can't serve here: it is a part of the
# effect of a logged MultiOp, so it can't follow the real costs.

# The state of a cost estimate, between two parts.
cdef struct Costing:
    Growth growth    # how long the parts so far may have made values
    Growths before   # only that
    bint fills       # some part is one of FILLS. Only then the next two are noted
    Hashes least     # by hash plus database: 1 + the length that a value has at least, if a part has written it
    bint emptied     # a part may have removed any other value
    Hashes changed   # by hash plus database: 1 if a part has changed that long value in place
    Changes changes  # for the bytes that such a change hashes
    bint is_metered  # the part is about to run, and its members are counted afterwards


cdef inline bint db_is_cheap(const char *op) noexcept nogil:
    # Whether no estimate is needed.
    if CONTAINERS[db_op_code(op)]:
        return db_op_size(op) <= COST_FREE_BYTES
    return db_op_size(op) <= 4 * COST_FREE_KEYS or db_op_count(op) + db_part_words(op) <= COST_FREE_KEYS


cdef inline uint64_t db_part_words(const char *part) noexcept nogil:
    return db_op_words(part) if WORDS[db_op_code(part)] else 0


cdef uint64_t db_cost(Databases *all, const char *op) noexcept nogil:
    # Return the cost of an operation. Above COST_MAX the sum is incomplete.
    cdef const char *inner = db_inner(op) if db_op_code(op) == OP_SESSION else op
    cdef uint64_t fixed = <uint64_t>COST_BYTE * db_op_size(op), then
    cdef int64_t arg = db_op_arg(inner)
    cdef Parts parts
    db_parts(op, &parts)
    if not MULTIOPS[db_op_code(inner)]:
        return cost_of_list(all, &parts, 1, fixed)
    fixed = cost_of_list(all, &parts, db_op_counted(arg, 0), fixed)
    then = cost_of_list(all, &parts, db_op_counted(arg, 1), fixed)
    return u64_max(then, cost_of_list(all, &parts, db_op_counted(arg, 2), fixed))


cdef uint64_t db_cost_ahead(Databases *all, const char *part, Changes *changes) noexcept nogil:
    # Return what the meter counts before an operation without parts runs: all but its members. `changes` has the long
    # values that the earlier ones have changed in place.
    cdef uint64_t total = <uint64_t>COST_BYTE * db_op_size(part)
    cdef Costing costing
    cost_begin(&costing)
    costing.is_metered, costing.fills, costing.changes = True, FILLS[db_op_code(part)], changes[0]
    total += COST_PART + cost_of_keys(all, part, &costing)
    if total <= COST_MAX:
        total += cost_of_part(all, part, &costing)
        db_changes_forget(&costing.changes, part)
    changes[0] = costing.changes
    hashes_free(&costing.least)
    return total


cdef inline uint64_t db_cost_behind(uint8_t opcode, uint64_t of_members, uint64_t replied) noexcept nogil:
    # Return what it counts afterwards, for the members that the operation has afforded, and for its reply.
    if not VISITS[opcode] and not of_members:
        return 0
    return of_members + (COST_COPIED_KIB * replied >> 10)


cdef inline uint64_t db_cost_of_members(uint8_t opcode, uint64_t visited, uint64_t changed) noexcept nogil:
    # The visits of slow commands are weighted already, but ZREMRANGE gives only that number for what it removes.
    cdef uint64_t each = COST_CHANGE if SLOW_VISITS[opcode] else COST_VISIT
    visited, changed = u64_min(visited, VISITED_MAX), u64_min(changed, VISITED_MAX)
    return u64_max((each if opcode == OP_ZREMRANGE else <uint64_t>COST_VISIT) * visited, each * changed)


cdef inline void cost_begin(Costing *costing) noexcept nogil:
    memset(&costing.growth, 0, sizeof(Growth))
    memset(&costing.least, 0, sizeof(Hashes))
    memset(&costing.changed, 0, sizeof(Hashes))
    memset(&costing.changes, 0, sizeof(Changes))
    costing.before.count = costing.fills = costing.emptied = costing.is_metered = 0
    db_growths_add(&costing.before, &costing.growth)


cdef uint64_t cost_of_list(Databases *all, Parts *parts, uint32_t count, uint64_t total) noexcept nogil:
    # Take the next parts, and return `total` plus their cost.
    cdef Parts mine = parts[0]
    cdef Costing costing
    cdef DbPrefetch ahead
    cdef const char *part
    cdef uint32_t _
    if not count:
        return total
    cost_begin(&costing)
    for _ in range(count):
        costing.fills |= FILLS[db_op_code(db_next_part(parts))]
    mine.end = parts.next
    db_prefetch_begin(all, &ahead, mine.next, mine.end)
    while mine.next != mine.end and total <= COST_MAX:
        db_prefetch_step(all, &ahead)
        part = db_next_part(&mine)
        total += COST_PART + cost_of_keys(all, part, &costing)
        if total <= COST_MAX:
            total += cost_of_part(all, part, &costing)
            db_growth_note(all, part, &costing.growth, &costing.before)
            db_changes_forget(&costing.changes, part)
    db_changes_clear(&costing.changes)
    db_growth_free(&costing.growth)
    hashes_free(&costing.least)
    hashes_free(&costing.changed)
    return total


cdef uint64_t cost_of_keys(Databases *all, const char *part, const Costing *costing) noexcept nogil:
    # Return the cost of the look-ups, without making any.
    cdef uint8_t opcode = db_op_code(part)
    cdef uint64_t each = COST_READ_KEY if READS[opcode] else COST_WRITTEN_KEY
    cdef uint64_t words = db_part_words(part) << SEARCHES_EACH[opcode] << IN_TWO_ORDERS[opcode] << ON_PENDING[opcode]
    cdef uint32_t i
    if DROPS_DEADLINES[opcode] and db_of(all, part).next_field:
        words *= COST_TIMED_FACTOR
    for i in range(DATABASES_MAX if costing.growth.swaps else 0):
        each += COST_SWAPPED_KEY if all.of[i].size else 0
    return each * (db_part_keys(part) + words)


cdef uint64_t cost_of_part(Databases *all, const char *part, Costing *costing) noexcept nogil:
    # Return the rest of the cost of a part.
    cdef uint8_t opcode = db_op_code(part)
    cdef Store *s = db_of(all, part)
    cdef Lengths lengths
    cdef uint64_t cost, usual
    if ON_ALL_KEYS[opcode] and db_bound_of[opcode] != NULL:
        cost = db_bound_of[opcode](s, part, costing.growth.largest)
        return cost + <uint64_t>COST_PATTERN_BYTE * (db_op_size(part) - OP_BYTES)
    cost = cost_of_filling(all, part, costing) if costing.fills and not READS[opcode] else 0
    if not db_part_keys(part):
        return cost
    if not costing.is_metered:
        cost += COST_COPIED_KIB * u64_min(db_members_handled(all, part, 0, &costing.before), REPLY_BYTES_MAX) >> 10
    if opcode == OP_XCLAIM:
        return cost + <uint64_t>COST_CLAIM * db_op_words(part)
    if ON_MEMBERS[opcode]:
        return cost + (db_cost_of[opcode](s, NULL, 0) if db_cost_of[opcode] != NULL else 0)
    db_lengths(all, part, &costing.before, &lengths)
    cost += COST_READ_KIB * lengths.checked >> 10
    usual = cost_of_values(all, part, &lengths, costing)
    return cost + (db_cost_of[opcode](s, &lengths, usual) if db_cost_of[opcode] != NULL else usual)


cdef uint64_t cost_of_values(Databases *all, const char *part, const Lengths *lengths, Costing *costing) noexcept nogil:
    # Return the cost that follows from the properties of the operation.
    cdef uint8_t opcode = db_op_code(part)
    cdef uint64_t size = db_span_bound(&lengths.item, lengths.sum) if ON_RANGE[opcode] else lengths.sum
    cdef uint64_t read = size if TAKES_LONG[opcode] else 0, cost
    if db_returns_values(part):
        return 0 if size > REPLY_BYTES_MAX and LIMITS_SUM[opcode] else COST_COPIED_KIB * size >> 10
    if IN_PLACE[opcode]:
        read = u64_min(read, db_changes_note(all, &costing.changes, part, u64_max(size, db_made_bytes(part))))
    cost = COST_READ_KIB * read >> 10
    if costing.is_metered:   # only the first change in place hashes all of a long value
        return cost + (COST_KEPT_KIB * size >> 10 if IN_PLACE[opcode] and size > CHANGE_BYTES and read == size else 0)
    if LENGTHENS[opcode] and size > CHECKED_BYTES and cost_changes_first(db_of(all, part), &lengths.item, costing):
        cost += COST_KEPT_KIB * size >> 10
    return cost


cdef bint cost_changes_first(const Store *s, const Item *item, Costing *costing) noexcept nogil:
    # Note a change in place, and return whether it may be the first one of that value.
    cdef uint64_t hash = db_hash(s, item.key, item.key_size) + s.number
    cdef bint is_first = not hashes_get(&costing.changed, hash)
    hashes_put(&costing.changed, hash, 1, s.seed)
    return is_first or costing.growth.swaps != 0


cdef uint64_t cost_of_filling(Databases *all, const char *part, Costing *costing) noexcept nogil:
    # Return the cost of the zeros that a write adds. It may have to add them again after each DEL.
    cdef uint8_t opcode = db_op_code(part)
    cdef Store *s = db_of(all, part)
    cdef const char *at = part + OP_BYTES
    cdef uint64_t hash, least, made = db_made_bytes(part)
    cdef Item item
    cdef uint32_t _
    if EMPTIES[opcode]:
        hashes_free(&costing.least)
        costing.emptied = True
    elif FILLS[opcode]:
        db_item(at, &item)
        hash = db_hash(s, item.key, item.key_size)
        least = hashes_get(&costing.least, hash + s.number) or 1 + (0 if costing.emptied else db_length(s, &item, hash))
        if made >= least:
            hashes_put(&costing.least, hash + s.number, 1 + made, s.seed)
            return COST_FILLED_KIB * (1 + made - least) >> 10
    elif db_may_shorten(part):
        for _ in range(db_op_count(part)):
            at = db_item(at, &item)
            hash = db_hash(s, item.key, item.key_size)
            hashes_put(&costing.least, hash + s.number, 1, s.seed)
            if TO_DATABASE[opcode]:
                hashes_put(&costing.least, hash + <uint64_t>db_op_arg(part), 1, s.seed)
    return 0
