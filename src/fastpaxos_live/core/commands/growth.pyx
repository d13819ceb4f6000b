# What writes under way may do to the lengths of values, and to the memory that the store needs. They are not applied
# yet, so the store does not show it. But replies have a bound, and so have the time that operations take, and the
# memory. Long values are noted by the hash of their key, so that one key hardly ever counts for another.

# What may happen to the values of some keys.
cdef struct Grown:
    uint32_t made      # bytes of the longest value that is made, if it is long
    uint32_t appended  # bytes that are appended

# What some writes may do.
cdef struct Growth:
    uint64_t memory   # bytes that the store may need more, if no value is replaced
    uint64_t largest  # bytes of the longest operation, so no key and no short value is longer
    bint swaps        # a database may get the keys of another one
    Grown *places     # GROWN_PLACES of them, by the hashes of the keys; NULL: there is nothing to note

# All that may be applied before an operation.
cdef struct Growths:
    const Growth *items[SLOTS + 3]  # of the values in flight, and some more
    uint32_t count                  # of `items`

cdef Growths NO_GROWTHS


cdef inline void db_growths_add(Growths *growths, const Growth *growth) noexcept nogil:
    growths.items[growths.count] = growth
    growths.count += 1


cdef inline void db_growth_free(Growth *growth) noexcept nogil:
    free(growth.places)
    memset(growth, 0, sizeof(Growth))


cdef inline Grown *db_grown(Growth *growth, uint64_t place) noexcept nogil:
    # Return the place to change it.
    if growth.places == NULL:
        growth.places = <Grown *>memory_zeroed(GROWN_PLACES * sizeof(Grown))
    return &growth.places[place]


cdef inline void db_grow_by(Growth *growth, uint64_t place, uint64_t made, uint64_t appended) noexcept nogil:
    cdef Grown *grown = db_grown(growth, place)
    grown.made = <uint32_t>u64_max(grown.made, made)
    grown.appended = <uint32_t>u64_min(grown.appended + appended, REPLY_BYTES_MAX)   # no value is longer


cdef inline uint64_t db_place(const Item *item) noexcept nogil:
    # This does not depend on the secret of the cell, which may change: all replicas must always agree on
    # db_handled_bytes.
    return xxh64(item.key, item.key_size, 0) & (GROWN_PLACES - 1)


cdef void db_growth_join(Growth *to, const Growth *more) noexcept nogil:
    # Add what other writes may do.
    cdef size_t i
    to.memory += more.memory
    to.largest = u64_max(to.largest, more.largest)
    to.swaps |= more.swaps
    if more.places != NULL:
        for i in range(GROWN_PLACES):
            db_grow_by(to, i, more.places[i].made, more.places[i].appended)


cdef uint64_t db_made_bytes(const char *part) noexcept nogil:
    # Return the least length that a value has after SETRANGE or BITFIELD; 0 for other operations.
    cdef uint8_t opcode = db_op_code(part)
    cdef Item item
    if opcode != OP_BITFIELD and (opcode != OP_SETRANGE or db_op_arg(part) < 0):
        return 0
    db_item(part + OP_BYTES, &item)
    if opcode == OP_BITFIELD:
        return u64_min(db_fields_end(item.value, item.value_size), REPLY_BYTES_MAX)
    return u64_min(<uint64_t>db_op_arg(part) + item.value_size, REPLY_BYTES_MAX)


cdef inline Entry *db_peek(Store *s, const Item *item, uint64_t hash) noexcept nogil:
    # Like db_entry, but without the check of the value, which takes longer than the look-up. For bounds only.
    cdef Entry *entry = slot_entry(db_slot_of(s, item.key, item.key_size, hash)[0]) if s.size else NULL
    return NULL if entry == NULL or db_hidden(s, entry) else entry


cdef inline uint64_t db_length(Store *s, const Item *item, uint64_t hash) noexcept nogil:
    cdef const Entry *entry = db_peek(s, item, hash)
    return entry.value_size if entry != NULL else 0


cdef uint64_t db_longest(Databases *all, const char *part, const Item *item, const Growths *growths) noexcept nogil:
    # Return an upper bound for the length of the value that this operation finds under a key, if `growths` has all that
    # may be applied before.
    cdef uint64_t hash = db_hash(all.of[0], item.key, item.key_size)
    cdef uint64_t size = db_length(db_of(all, part), item, hash), appended = 0
    cdef bint swaps = False
    cdef const Growth *growth
    cdef const Grown *grown
    cdef uint32_t i
    for i in range(growths.count):
        growth = growths.items[i]
        size = u64_max(size, u64_min(growth.largest, GROWN_BYTES))
        if growth.places != NULL:
            grown = &growth.places[db_place(item)]
            size = u64_max(size, grown.made)
            appended += grown.appended
        swaps |= growth.swaps
    for i in range(DATABASES_MAX if swaps else 0):
        size = u64_max(size, db_length(all.of[i], item, hash))
    return u64_min(size + appended, u64_max(size, REPLY_BYTES_MAX))


cdef void db_growth_note(Databases *all, const char *op, Growth *growth, const Growths *growths) noexcept nogil:
    # Note a write. `growths` has all that may be applied before, with this growth.
    cdef Parts parts
    cdef const char *part
    if db_op_code(op) == OP_SESSION:
        db_growth_note_kept(op, growth)
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL:
        if not READS[db_op_code(part)]:
            growth.largest = u64_max(
                growth.largest, REAL_BYTES_MAX if db_op_code(part) == OP_INCRBYFLOAT else db_op_size(part))
            if NEEDS_MEMORY[db_op_code(part)]:
                growth.memory += db_op_size(part) + <uint64_t>GROWN_ENTRY * db_op_count(part)
            if db_op_size(part) > GROWN_BYTES or LENGTHENS[db_op_code(part)]:
                db_growth_note_long(all, part, growth, growths)
        part = db_next_part(&parts)


cdef void db_growth_note_kept(const char *request, Growth *growth) noexcept nogil:
    # The session keeps the reply for repetitions. Each result of BITFIELD is shorter than its step.
    cdef Item item
    db_item(request + OP_BYTES, &item)
    if db_gives_value(item.value) or (db_op_code(item.value) == OP_BITFIELD and item.value_size > GROWN_BYTES):
        db_grow_by(growth, db_place(&item), SESSION_REPLY_BYTES_MAX, 0)


cdef void db_growth_note_long(Databases *all, const char *part, Growth *growth, const Growths *growths) noexcept nogil:
    # The same for a single operation after which a value may be long.
    cdef uint8_t opcode = db_op_code(part)
    cdef uint64_t made = db_made_bytes(part)
    cdef const char *at = part + OP_BYTES
    cdef Item item
    cdef uint32_t _
    growth.swaps |= opcode == OP_SWAPDB
    if COPIES[opcode]:
        for _ in range(db_op_count(part)):
            at = db_item(at, &item)
            made = u64_max(made, db_longest(all, part, &item, growths))
        at = part + OP_BYTES
    if NEEDS_MEMORY[opcode]:
        growth.memory += made
    for _ in range(db_op_count(part)):
        at = db_item(at, &item)
        if opcode == OP_APPEND:
            db_grow_by(growth, db_place(&item), 0, item.value_size)
        elif made > GROWN_BYTES or item.value_size > GROWN_BYTES:
            db_grow_by(growth, db_place(&item), u64_max(made, item.value_size), 0)


cdef uint64_t db_kept_bound(Databases *all, const Item *request, const Growths *growths) noexcept nogil:
    # Return an upper bound for the reply that a session keeps, if `growths` has all that may be applied before.
    cdef Entry *entry = db_entry(all.of[SESSIONS_AT], request.key, request.key_size)
    cdef uint64_t size = entry.value_size if entry != NULL else 0
    cdef uint32_t i
    for i in range(growths.count):
        if growths.items[i].places != NULL:
            size = u64_max(size, growths.items[i].places[db_place(request)].made)
    return u64_min(size, SESSION_REPLY_BYTES_MAX)
