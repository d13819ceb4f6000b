# Estimates how long a request takes.
#
# Nothing else runs at a replica while it applies an operation, and all replicas apply it. So the master refuses a
# request that would take so long that it might lose its mastership. The limit of db_handled_bytes is no such measure:
# it is a part of the effect of a logged MultiOp, so it can't follow what the operations really cost.
#
# The estimate uses the values as they are now. A client's own writes are applied before a large request of it is taken.
# Writes of other clients may still make values longer: then that other limit holds.

# The state of an estimate, between two parts.
cdef struct Costing:
    Growth growth   # how long the parts so far may have made values
    Growths before  # only that
    bint fills      # some part is one of FILLS. Only then the next two are noted
    Hashes least    # by hash plus database: 1 + the length that a value has at least, if a part has written it
    bint emptied    # any other value may be gone
    Hashes changed  # by hash plus database: 1 if a part has changed that long value in place


cdef inline bint db_is_cheap(const char *op) noexcept nogil:
    # Whether no estimate is needed.
    if CONTAINERS[db_op_code(op)]:
        return db_op_size(op) <= COST_FREE_BYTES
    return db_op_count(op) <= COST_FREE_KEYS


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


cdef uint64_t cost_of_list(Databases *all, Parts *parts, uint32_t count, uint64_t total) noexcept nogil:
    # Take the next parts, and return `total` plus their cost.
    cdef Parts mine = parts[0]
    cdef Costing costing
    cdef DbPrefetch ahead
    cdef const char *part
    cdef uint32_t _
    if not count:
        return total
    memset(&costing.growth, 0, sizeof(Growth))
    memset(&costing.least, 0, sizeof(Hashes))
    memset(&costing.changed, 0, sizeof(Hashes))
    costing.before.count = costing.fills = costing.emptied = 0
    db_growths_add(&costing.before, &costing.growth)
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
    db_growth_free(&costing.growth)
    hashes_free(&costing.least)
    hashes_free(&costing.changed)
    return total


cdef uint64_t cost_of_keys(Databases *all, const char *part, const Costing *costing) noexcept nogil:
    # Return the cost of the look-ups, which needs none.
    cdef uint64_t each = COST_READ_KEY if READS[db_op_code(part)] else COST_WRITTEN_KEY
    cdef uint32_t i
    for i in range(DATABASES_MAX if costing.growth.swaps else 0):
        each += COST_SWAPPED_KEY if all.of[i].size else 0
    return each * db_part_keys(part)


cdef uint64_t cost_of_part(Databases *all, const char *part, Costing *costing) noexcept nogil:
    # Return the rest of the cost of a part.
    cdef uint8_t opcode = db_op_code(part)
    cdef Items items
    cdef uint64_t size, sum = 0, checked = 0, product = 1, cost
    cdef Item item
    cdef uint32_t _
    if ON_ALL_KEYS[opcode] and TAKES_LONG[opcode]:
        cost = db_scan_bound(db_of(all, part), part, costing.growth.largest)
        return cost + <uint64_t>COST_PATTERN_BYTE * (db_op_size(part) - OP_BYTES)
    cost = cost_of_filling(all, part, costing) if costing.fills and not READS[opcode] else 0
    if not db_part_keys(part):
        return cost
    item.value, item.value_size = NULL, 0
    db_items(&items, db_of(all, part), part + OP_BYTES, db_op_count(part))
    for _ in range(db_op_count(part)):
        db_next_item(&items, &item)
        size = db_longest(all, part, &item, &costing.before)
        sum += size
        checked += size if size <= CHECKED_BYTES else 0
        product = u64_min(product * size, LCS_WORK_MAX + 1)
    cost += COST_READ_KIB * checked >> 10
    if opcode == OP_INCRBYFLOAT:
        return cost + COST_REAL + COST_DIGIT * (cost_digits(&item) + cost_stored_digits(all, part, &item))
    if opcode == OP_LCS:
        return cost + (COST_LCS_BYTE * sum + product // COST_LCS_PAIRS if 0 < product <= LCS_WORK_MAX else 0)
    if opcode == OP_BITFIELD or opcode == OP_BITFIELD_RO:
        cost += <uint64_t>COST_STEP * (item.value_size // FIELD_BYTES)
    if ON_RANGE[opcode]:
        sum = db_span_bound(&item, sum)
    if GIVES_VALUE[opcode] or COPIES[opcode] or db_gives_value(part):   # a longer reply is an error
        return cost + (COST_COPIED_KIB * sum >> 10 if sum <= REPLY_BYTES_MAX else 0)
    if LENGTHENS[opcode] and sum > CHECKED_BYTES and cost_changes_first(db_of(all, part), &item, costing):
        cost += COST_KEPT_KIB * sum >> 10
    if TAKES_LONG[opcode]:
        return cost + (COST_READ_KIB * sum >> 10)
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
    if opcode == OP_FLUSH or opcode == OP_SWAPDB:
        hashes_free(&costing.least)
        costing.emptied = True
    elif FILLS[opcode]:
        db_item(at, &item)
        hash = db_hash(s, item.key, item.key_size)
        least = hashes_get(&costing.least, hash + s.number) or 1 + (0 if costing.emptied else db_length(s, &item, hash))
        if made >= least:
            hashes_put(&costing.least, hash + s.number, 1 + made, s.seed)
            return COST_FILLED_KIB * (1 + made - least) >> 10
    elif not KEEPS_LENGTH[opcode] and not (
        opcode == OP_EXPIRE and db_op_flags(part) & FLAG_RELATIVE and db_op_arg(part) > 0
    ):
        for _ in range(db_op_count(part)):
            at = db_item(at, &item)
            hash = db_hash(s, item.key, item.key_size)
            hashes_put(&costing.least, hash + s.number, 1, s.seed)
            if TO_DATABASE[opcode]:
                hashes_put(&costing.least, hash + <uint64_t>db_op_arg(part), 1, s.seed)
    return 0


cdef uint64_t cost_digits(const Item *number) noexcept nogil:
    # Return about how many digits INCRBYFLOAT handles for the number in an item. An exponent of three digits may mean
    # as many as any number has.
    cdef size_t size = u64_min(number.value_size, REAL_BYTES_MAX), at
    for at in range(size):
        if number.value[at] | 32 == c'e' and size - at > 3 + (at + 1 < size and number.value[at + 1] in b"+-"):
            return size + REAL_BYTES_MAX
    return size


cdef uint64_t cost_stored_digits(Databases *all, const char *part, const Item *item) noexcept nogil:
    # The same for the number that its key has now.
    cdef Store *s = db_of(all, part)
    cdef const Entry *entry = db_peek(s, item, db_hash(s, item.key, item.key_size))
    cdef Item stored
    if entry == NULL:
        return 0
    stored.value, stored.value_size = db_value(entry), entry.value_size
    return cost_digits(&stored)
