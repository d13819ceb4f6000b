# Bounds on the bytes that an operation handles, and on the growth of values and memory.
#
# A replica does nothing else while it applies a batch, so the master computes these before it admits a request. They
# follow from the properties in spec/operations.py, unless the row there names a function of the command group.
# db_handled_bytes is a part of the effect of a logged MultiOp, so neither it nor what it calls changes within a level.

# What may happen to the values of some keys.
cdef struct Grown:
    uint32_t made      # bytes of the longest value that is made, if it is long
    uint32_t appended  # bytes that are appended

# What a set of pending writes can do to the store.
cdef struct Growth:
    uint64_t memory   # bytes that the store may need more, if no value is replaced
    uint64_t keys     # that it may gain
    uint64_t largest  # bytes of the longest operation, so no key and no short value is longer
    bint swaps        # a database may get the keys of another one
    bint renames      # a value may go to another key
    Sparse places     # GROWN_PLACES of Grown, by the hashes of the keys
    Gains gains       # of collections

# The growth of all writes that can be applied before an operation.
cdef struct Growths:
    const Growth *items[SLOTS + 3]  # of the batches in flight, and some more
    uint32_t count                  # of `items`

cdef Growths NO_GROWTHS


# Growth: what pending writes can do to the lengths of values and to the memory. The store does not show it yet. Long
# values are tracked by the hash of their key, so that one key rarely counts for another.
cdef inline void db_growths_add(Growths *growths, const Growth *growth) noexcept nogil:
    growths.items[growths.count] = growth
    growths.count += 1


cdef inline void db_growth_free(Growth *growth) noexcept nogil:
    free(growth.places.items)
    free(growth.gains.places.items)
    memset(growth, 0, sizeof(Growth))


cdef inline const Grown *db_grown(const Growth *growth, uint64_t place) noexcept nogil:
    return <const Grown *>sparse_read(&growth.places, place, GROWN_PLACES, sizeof(Grown))


cdef inline void db_grow_by(Growth *growth, uint64_t place, uint64_t made, uint64_t appended) noexcept nogil:
    cdef Grown *grown = <Grown *>sparse_write(&growth.places, place, GROWN_PLACES, sizeof(Grown))
    grown.made = <uint32_t>u64_max(grown.made, made)
    grown.appended = <uint32_t>u64_min(grown.appended + appended, LARGE_VALUE_BYTES_MAX)   # no value is longer


cdef inline uint64_t db_place(const Item *item) noexcept nogil:
    # This does not depend on the secret of the cell, which may change: all replicas must always agree on
    # db_handled_bytes.
    return xxh64(item.key, item.key_size, 0) & (GROWN_PLACES - 1)


cdef void db_growth_join(Growth *to, const Growth *more) noexcept nogil:
    # Add the growth of other writes.
    cdef size_t i
    to.memory += more.memory
    to.keys += more.keys
    to.largest = u64_max(to.largest, more.largest)
    to.swaps |= more.swaps
    to.renames |= more.renames
    gains_join(&to.gains, &more.gains)
    if more.places.cleared:
        for i in range(GROWN_PLACES):
            db_grow_by(to, i, db_grown(more, i).made, db_grown(more, i).appended)


cdef inline uint64_t db_made_bytes(const char *part) noexcept nogil:
    # Return the least length that a value has after a write that pads it; 0 for other operations.
    cdef uint8_t opcode = db_op_code(part)
    return u64_min(db_length_of[opcode](part), LARGE_VALUE_BYTES_MAX) if db_length_of[opcode] != NULL else 0


cdef inline uint64_t db_length(Store *s, const Item *item, uint64_t hash) noexcept nogil:
    cdef const Entry *entry = db_peek(s, item, hash)
    return entry.value_size if entry != NULL else 0


cdef uint64_t db_longest(Databases *all, const char *part, const Item *item, const Growths *growths) noexcept nogil:
    # Return an upper bound for the length of the value that this operation finds under a key, if `growths` covers all
    # writes that can be applied before.
    cdef uint64_t hash = db_hash(all.of[0], item.key, item.key_size)
    cdef uint64_t size = db_length(db_of(all, part), item, hash), appended = 0
    cdef bint swaps = False
    cdef const Growth *growth
    cdef const Grown *grown
    cdef uint32_t i
    for i in range(growths.count):
        growth = growths.items[i]
        size = u64_max(size, u64_min(growth.largest, GROWN_BYTES))
        if growth.places.cleared:
            grown = db_grown(growth, db_place(item))
            size = u64_max(size, grown.made)
            appended += grown.appended
        swaps |= growth.swaps
    for i in range(DATABASES_MAX if swaps else 0):
        size = u64_max(size, db_length(all.of[i], item, hash))
    if size + appended <= REPLY_BYTES_MAX:
        return size + appended
    if all.level < LEVEL_LARGE_VALUES:
        return u64_max(size, REPLY_BYTES_MAX)
    return u64_min(size + appended, u64_max(size, LARGE_VALUE_BYTES_MAX))


cdef void db_lengths(Databases *all, const char *part, const Growths *growths, Lengths *lengths) noexcept nogil:
    cdef uint32_t count = db_part_keys(part), _
    cdef Items items
    cdef uint64_t size
    memset(lengths, 0, sizeof(Lengths))
    lengths.product = 1
    db_items(&items, db_of(all, part), part + OP_BYTES, count)
    for _ in range(count):
        db_next_item(&items, &lengths.item)
        size = db_longest(all, part, &lengths.item, growths)
        lengths.sum += size
        lengths.checked += size if size <= CHECKED_BYTES else 0
        lengths.product = u64_min(lengths.product * size, LCS_WORK_MAX + 1)


cdef void db_growth_note(Databases *all, const char *op, Growth *growth, const Growths *growths) noexcept nogil:
    # Note a write. `growths` covers all writes that can be applied before it, and includes `growth`.
    cdef Parts parts
    cdef const char *part
    cdef Item request
    if db_op_code(op) == OP_SESSION and db_has_long_reply(db_inner(op)):
        db_item(op + OP_BYTES, &request)
        db_grow_by(growth, db_place(&request), SESSION_REPLY_BYTES_MAX, 0)
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL:
        if not READS[db_op_code(part)]:
            db_growth_note_size(part, growth)
            if db_op_size(part) > GROWN_BYTES or GROWS[db_op_code(part)]:
                db_growth_note_long(all, part, growth, growths)
        part = db_next_part(&parts)


cdef inline void db_growth_note_size(const char *write, Growth *growth) noexcept nogil:
    cdef uint8_t opcode = db_op_code(write)
    cdef uint64_t size = db_op_size(write)
    growth.largest = u64_max(growth.largest, REAL_BYTES_MAX if MAKES_REAL[opcode] else size)
    if NEEDS_MEMORY[opcode]:
        growth.memory += size + <uint64_t>GROWN_ENTRY * db_op_count(write)
        growth.keys += db_op_count(write)


cdef inline bint db_growth_is_plain(const char *op) noexcept nogil:
    # Whether db_growth_note would do no more than db_growth_note_size does, as for a short SET.
    cdef uint8_t opcode = db_op_code(op)
    return not (CONTAINERS[opcode] | READS[opcode] | GROWS[opcode]) and db_op_size(op) <= GROWN_BYTES


cdef void db_growth_note_long(Databases *all, const char *part, Growth *growth, const Growths *growths) noexcept nogil:
    # The same for a single operation after which a value may be long, or a collection larger.
    cdef uint8_t opcode = db_op_code(part)
    cdef uint64_t made = db_made_bytes(part)
    cdef const char *at = part + OP_BYTES
    cdef Item item
    cdef uint32_t _
    if not NEEDS_MEMORY[opcode] and (COPIES[opcode] or MOVES[opcode]):   # its destination may be new
        growth.memory += GROWN_ENTRY
        growth.keys += 1
    if GAINS[opcode]:
        db_gains_note(all, part, growth, growths)
    if ON_MEMBERS[opcode]:
        return
    growth.swaps |= opcode == OP_SWAPDB
    if COPIES[opcode]:
        for _ in range(db_op_count(part)):
            at = db_item(at, &item)
            made = u64_max(made, db_longest(all, part, &item, growths))
        at = part + OP_BYTES
    if NEEDS_MEMORY[opcode]:
        growth.memory += made if COPIES[opcode] or made <= CHANGE_BYTES else db_filled_bytes(all, part, made, growths)
    else:
        growth.renames |= COPIES[opcode]
    for _ in range(db_op_count(part)):
        at = db_item(at, &item)
        if APPENDS[opcode]:
            db_grow_by(growth, db_place(&item), 0, item.value_size)
        elif made > GROWN_BYTES or item.value_size > GROWN_BYTES:
            db_grow_by(growth, db_place(&item), u64_max(made, item.value_size), 0)


cdef uint64_t db_filled_bytes(Databases *all, const char *part, uint64_t made, const Growths *growths) noexcept nogil:
    # Return how much more memory than now a value may need after a write that pads it to `made` bytes. The bytes that
    # it has now count, unless they may stay in use under another key.
    cdef Store *s = db_of(all, part)
    cdef Item item
    cdef uint32_t i
    for i in range(growths.count):
        if growths.items[i].swaps or growths.items[i].renames:
            return made
    db_item(part + OP_BYTES, &item)
    return made - u64_min(made, db_length(s, &item, db_hash(s, item.key, item.key_size)))


# Handled bytes: the values that an operation returns, copies or reads.
cdef inline bint db_returns_values(const char *part) noexcept nogil:
    return GIVES_VALUE[db_op_code(part)] or COPIES[db_op_code(part)] or db_gives_value(part)


cdef uint64_t db_handled(
    Databases *all, const char *part, const Growths *growths, Changes *changes, uint64_t *read
) noexcept nogil:
    # Return an upper bound for the bytes of values that this returns or copies, and one in `read` for those that it
    # only reads. Without `changes`, a change in place reads all of its value.
    cdef uint8_t opcode = db_op_code(part)
    cdef Lengths lengths
    cdef uint64_t made, members
    read[0] = 0
    if not db_returns_values(part) and not TAKES_LONG[opcode]:
        return 0
    members = db_members_handled(all, part, 0, growths)
    if ON_MEMBERS[opcode]:
        memset(&lengths, 0, sizeof(lengths))
        return members + (db_handled_of[opcode](part, &lengths, read) if db_handled_of[opcode] != NULL else 0)
    db_lengths(all, part, growths, &lengths)
    if db_handled_of[opcode] != NULL:
        return db_handled_of[opcode](part, &lengths, read)
    if all.level >= LEVEL_PIECES and db_reads_part(part):
        read[0] = u64_min(db_part_read(part, &lengths), lengths.sum)
        return 0
    if db_returns_values(part):
        return lengths.sum + members
    made = db_made_bytes(part)
    read[0] = u64_max(made, lengths.sum) + (0 if READS[opcode] else lengths.sum)   # a write verifies the old value
    if changes != NULL and IN_PLACE[opcode]:
        read[0] = u64_min(read[0], 2 * db_changes_note(all, changes, part, u64_max(made, lengths.sum)))
    return made - lengths.sum if made > lengths.sum else 0


cdef inline bint db_reads_part(const char *part) noexcept nogil:
    # Whether it reads only a range of a long value, or only as much as it compares with its item.
    cdef uint8_t opcode = db_op_code(part)
    if opcode == OP_DELEX or opcode == OP_SET_IF:
        return not db_op_flags(part) & (IF_DIGEST | IF_UNKNOWN | FLAG_GET)
    return ON_RANGE[opcode] or ON_PREFIX[opcode]


cdef uint64_t db_part_read(const char *part, const Lengths *lengths) noexcept nogil:
    # Return an upper bound for the bytes that this reads and checks, of a value of any length.
    cdef uint64_t unit = 8 if db_op_flags(part) & BITS_UNIT else 1
    if not ON_RANGE[db_op_code(part)]:
        return <uint64_t>EDITED_BYTES + lengths.item.value_size
    return CHECKED_BYTES + db_span_bound(&lengths.item, unit * lengths.sum) // unit


cdef uint64_t db_handled_bytes(Databases *all, Parts parts, uint32_t count, const Growths *growths) noexcept nogil:
    # Return how many bytes of values the next parts of a MultiOp return and copy, and a share of those that they read.
    # This is an upper bound, because each part may find what those before it have made. If there are no `growths`, all
    # replicas agree on it. Above HANDLED_BYTES_MAX the sum is incomplete.
    cdef Growths before = growths[0]
    cdef Growth growth
    cdef Changes changes
    cdef DbPrefetch ahead
    cdef const char *part
    cdef uint64_t total = 0, read
    memset(&growth, 0, sizeof(growth))
    memset(&changes, 0, sizeof(changes))
    db_growths_add(&before, &growth)
    db_prefetch_begin(all, &ahead, parts.next, parts.end)
    while count and total <= HANDLED_BYTES_MAX:
        db_prefetch_step(all, &ahead)
        part = db_next_part(&parts)
        total += db_handled(all, part, &before, &changes if all.level >= LEVEL_CHANGES else NULL, &read)
        total += read // HANDLED_SHARE
        db_growth_note(all, part, &growth, &before)
        db_changes_forget(&changes, part)
        count -= 1
    db_growth_free(&growth)
    db_changes_clear(&changes)
    return total
