# An operation while it runs, and the helpers that the command groups share for that.

cdef struct DbCall:
    Databases *all     # for operations on several databases
    Store *store       # the database of the operation's keys
    const char *items  # the first item
    uint32_t count     # number of items
    uint64_t hash      # of the first key; 0: unknown
    uint8_t flags      # see spec/operations.py
    int64_t arg        # argument of the operation
    int64_t time_ms    # the log time
    int resp           # RESP version of the reply
    Buf *out           # where the reply goes; NULL: no client waits for it
    # Only for an operation of WORDS (args.pyx).
    uint32_t words       # their number
    const char *ends     # where each of them ends
    uint32_t key_index   # of the key that was read last
    const char *key_at   # the item of that key
    uint64_t randoms     # numbers drawn so far
    uint64_t afforded    # the most members that it has asked db_affords for
    uint64_t cost        # the highest cost of such a request
    uint64_t skipped     # hidden fields that it has visited
    bint has_looked      # whether the command has looked up a collection's key

# Upper bounds for the lengths of the values that an operation finds under its keys.
cdef struct Lengths:
    uint64_t sum      # of all
    uint64_t checked  # sum of those up to CHECKED_BYTES, which each look-up verifies
    uint64_t product  # of all, up to LCS_WORK_MAX + 1
    Item item         # the last one

# The functions of the command groups by opcode; FUNCTIONS in spec/operations.py explains their roles, and
# generated/commands.pxi fills the tables. db_check_of is in codec/check.pyx.
cdef void (*db_run_of[256])(DbCall *call) noexcept nogil
cdef uint64_t (*db_length_of[256])(const char *op) noexcept nogil
# Returns the bytes that are returned or copied, and sets `read` if there are some that are only read.
cdef uint64_t (*db_handled_of[256])(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil
# `growth`: no key that is added meanwhile is longer; 0: none is added.
cdef uint64_t (*db_bound_of[256])(Store *s, const char *op, uint64_t growth) noexcept nogil
# `usual`: the cost that follows from the properties of the operation.
cdef uint64_t (*db_cost_of[256])(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil
cdef uint64_t (*db_visits_of[256])(DbCall *call) noexcept nogil


cdef inline Store *db_of(Databases *all, const char *op) noexcept nogil:
    # Return the database of the operation's keys. The processor guesses the usual one before it knows the number.
    cdef uint32_t database = db_op_database(op)
    return all.of[database] if db_unlikely(database) else all.of[0]


cdef inline bint db_is_wrong(DbCall *call, const Entry *entry) noexcept nogil:
    # A command on strings asks this before it uses an entry, which may be NULL. If so, it has its reply.
    if entry == NULL or not db_unlikely(db_is_collection(entry)):
        return False
    db_reply_wrong(call, entry)
    return True


cdef void db_reply_wrong(DbCall *call, const Entry *entry) noexcept nogil:
    db_verify_long(call.store, entry)   # its type may be what has changed
    reply_text(call.out, REPLY_ERR_WRONGTYPE)


cdef void db_reply_value(DbCall *call, Entry *entry) noexcept nogil:
    if entry == NULL:
        reply_null(call.out, call.resp)
    elif call.out != NULL or entry.value_size <= EDITED_BYTES:   # otherwise the check would be all the work
        db_verify_long(call.store, entry)
        reply_bulk(call.out, db_value(entry), entry.value_size)


cdef const char *db_mistake(int64_t arg) noexcept nogil:
    # Return the deferred error (MISTAKE_INTEGER and so on) in the `arg` of an operation.
    if arg == MISTAKE_INTEGER:
        return REPLY_ERR_INTEGER
    if arg == MISTAKE_TIME:
        return REPLY_ERR_TIME
    if arg == MISTAKE_TTL:
        return REPLY_ERR_TTL
    if arg == MISTAKE_DUMP:
        return REPLY_ERR_DUMP
    if arg == MISTAKE_DATA:
        return REPLY_ERR_DATA
    return REPLY_ERR_TOO_LONG if arg == MISTAKE_LENGTH else REPLY_ERR_SYNTAX


cdef inline void db_reply_mistake(DbCall *call) noexcept nogil:
    reply_text(call.out, db_mistake(call.arg))


cdef inline int64_t db_to_log(const DbCall *call, int64_t wall_ms) noexcept nogil:
    # Return the log time for a time that a client has named.
    return time_shifted(wall_ms, -call.all.shared.offset_ms)


cdef inline int64_t db_to_wall(const DbCall *call, int64_t time_ms) noexcept nogil:
    # Return a log time as clients see it.
    return time_shifted(time_ms, call.all.shared.offset_ms)


cdef inline int64_t db_wall_ms(const DbCall *call) noexcept nogil:
    return db_to_wall(call, call.time_ms)


cdef inline int64_t db_deadline(DbCall *call) noexcept nogil:
    # Return the deadline that the flags and `arg` ask for; it may have passed already.
    if not call.flags & FLAG_RELATIVE:
        return db_to_log(call, call.arg)
    call.all.shared.timed_epoch = call.all.shared.epoch
    if call.arg > INTEGER_MAX - call.time_ms:
        return INTEGER_MAX
    return call.time_ms + call.arg


cdef inline void db_count_some(DbCall *call, uint32_t count, int64_t hits) noexcept nogil:
    # Count how many of that many keys, which a client reads, exist.
    if call.out != NULL:
        call.all.shared.hits += <uint64_t>hits
        call.all.shared.misses += count - <uint64_t>hits


cdef inline void db_count(DbCall *call, int64_t hits) noexcept nogil:
    # The same for all keys of the operation.
    db_count_some(call, call.count, hits)


cdef inline void db_changed(DbCall *call, int64_t changes) noexcept nogil:
    # Count changes of the data.
    call.all.shared.changes += <uint64_t>changes


cdef Store *db_target(DbCall *call) noexcept nogil:
    # Return the database that `arg` names, to which the operation adds a key.
    cdef Store *store = call.all.of[call.arg]
    if store != call.store:
        call.all.used |= <uint32_t>1 << call.arg
        db_step(store)
    return store


cdef inline uint64_t db_first_hash(const DbCall *call, const Item *item) noexcept nogil:
    # Return the hash of the first item's key. All databases have the same seed, so a SWAPDB can't outdate it.
    if DEBUGGING and call.hash:
        expect(call.hash == db_hash(call.store, item.key, item.key_size), b"a prefetched hash must be that of the key")
    return call.hash if call.hash else db_hash(call.store, item.key, item.key_size)


cdef inline Entry *db_first(DbCall *call, Item *item) noexcept nogil:
    # Read the first item, and return the entry of its key.
    db_item(call.items, item)
    return db_entry(call.store, item.key, item.key_size)


cdef inline Entry *db_read(DbCall *call, Item *item) noexcept nogil:
    # The same for a read by a client, which counts.
    cdef Entry *entry = db_first(call, item)
    db_count(call, entry != NULL)
    return entry


cdef void db_last(DbCall *call, Item *item) noexcept nogil:
    # Read the last item.
    cdef const char *at = db_item(call.items, item)
    cdef uint32_t _
    for _ in range(1, call.count):
        at = db_item(at, item)


cdef int64_t db_count_present(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Items items
    cdef int64_t present = 0
    cdef uint32_t _
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count):
        db_next_item(&items, &item)
        present += db_entry(call.store, item.key, item.key_size) != NULL
    return present


cdef void db_move_deadline(DbCall *call, const Item *item, int64_t deadline) noexcept nogil:
    # Change the deadline of an existing key; delete the key if the deadline has passed.
    db_changed(call, 1)
    if deadline <= call.time_ms:
        db_delete(call.store, item.key, item.key_size)
    else:
        db_set_deadline(call.store, item, <uint64_t>deadline)   # it may be the same: Redis's WATCH notices that, too


# Ranges within values, as Redis reads them.
cdef uint64_t db_span_bound(const Item *item, uint64_t size) noexcept nogil:
    # Return an upper bound for the length of a range in a value of at most that size.
    cdef RangeRecord part
    memset(&part, 0, sizeof(part))
    memcpy(&part, item.value, u64_min(item.value_size, sizeof(part)))
    if (part.first < 0) != (part.last < 0):
        return size
    return u64_min(<uint64_t>(part.last - part.first) + 1, size) if part.first <= part.last else 0


cdef void db_span(const Item *item, uint64_t size, uint64_t *first, uint64_t *end) noexcept nogil:
    # Read the range in the item: its first index and the one after its last; they are equal if nothing is in it. `size`
    # is that of the value, in the range's unit.
    cdef RangeRecord part
    cdef int64_t total = <int64_t>size
    memset(&part, 0, sizeof(part))
    memcpy(&part, item.value, u64_min(item.value_size, sizeof(part)))
    if part.first < 0:
        part.first = max(part.first + total, 0)
    if part.last < 0:
        part.last = max(part.last + total, 0)
    first[0] = <uint64_t>part.first
    end[0] = <uint64_t>(part.last + 1 if part.last < total else total)
    if first[0] >= end[0]:
        first[0] = end[0] = 0


cdef void db_advise(DbCall *call, const char *error, const char *advice) noexcept nogil:
    # Reply with the error of a limit, and with the way around it, if the level has that.
    reply_text(call.out, error)
    if call.out != NULL and call.all.level >= LEVEL_ADVICE:
        call.out.end -= 2
        reply_text(call.out, advice)
