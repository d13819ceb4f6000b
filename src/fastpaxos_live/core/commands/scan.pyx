# Commands that list keys: SCAN, KEYS and RANDOMKEY. They follow the scan order of store/table.pyx.

cdef enum:
    CURSOR_BITS = 48  # few enough for clients that read a cursor as a 64-bit floating point number
    SCAN_COUNT = 10   # without COUNT
    FEISTEL_ROUNDS = 4
    FEISTEL_HALF = (64 - SCAN_COUNT_BITS) // 2   # bits


# Cursors.
cdef inline uint64_t feistel_round(uint64_t half, uint64_t seed, int round) noexcept nogil:
    return xxh64(&half, sizeof(half), ~seed + <uint64_t>round) >> (64 - FEISTEL_HALF)


cdef uint64_t cursor_encrypt(uint64_t seed, uint64_t place) noexcept nogil:
    # Encrypt a position for a cursor: it is a part of a hash, and two such parts would reveal the seed. This is
    # a Feistel network.
    cdef uint64_t left = place >> FEISTEL_HALF, right = place & ((1 << FEISTEL_HALF) - 1), next
    cdef int round
    for round in range(FEISTEL_ROUNDS):
        next = left ^ feistel_round(right, seed, round)
        left, right = right, next
    return left << FEISTEL_HALF | right


cdef uint64_t cursor_decrypt(uint64_t seed, uint64_t cursor) noexcept nogil:
    cdef uint64_t left = cursor >> FEISTEL_HALF, right = cursor & ((1 << FEISTEL_HALF) - 1), next
    cdef int round = FEISTEL_ROUNDS
    while round:
        round -= 1
        next = right ^ feistel_round(left, seed, round)
        right, left = left, next
    return left << FEISTEL_HALF | right


cdef inline uint64_t cursor_of(uint64_t seed, uint64_t place) noexcept nogil:
    # Only the first position has cursor 0. The position that encrypts to 0 swaps its cursor with that one.
    cdef uint64_t cursor = cursor_encrypt(seed, place) if place else 0
    return cursor if cursor or not place else cursor_encrypt(seed, 0)


cdef inline uint64_t position_of(uint64_t seed, uint64_t cursor) noexcept nogil:
    cdef uint64_t place = cursor_decrypt(seed, cursor) if cursor else 0
    return place if place or not cursor else cursor_decrypt(seed, 0)


cdef bint cursor_parse(const char *text, size_t size, uint64_t *cursor, uint32_t level) noexcept nogil:
    # Redis reads a cursor as C does: it may have a sign. 7.0 takes an empty one. 7.4 skips blanks before it, and
    # refuses a plain negative integer.
    cdef size_t at = 0
    cdef int64_t plain
    cdef bint negative
    cdef uint8_t digit
    if level >= LEVEL_REDIS_7_4 and integer_parse(text, size, &plain) and plain < 0:
        return False
    size, cursor[0] = strnlen(text, size), 0
    if level >= LEVEL_REDIS_7_4:
        while at < size and resp_is_blank(text[at]):
            at += 1
        if at == size:
            return False
    negative = at < size and text[at] == c'-'
    if negative or (at < size and text[at] == c'+'):
        at += 1
        if at == size:
            return False
    while at < size:
        digit = <uint8_t>(text[at] - c'0')
        if digit > 9 or cursor[0] > (<uint64_t>-1 - digit) // 10:
            return False
        cursor[0] = 10 * cursor[0] + digit
        at += 1
    if negative:
        cursor[0] = 0 - cursor[0]
    return True


# SCAN.
cdef int resp_scan(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Options o = options_of_request(q, 2)
    cdef Text pattern = text_of(b"*", 1)
    cdef uint64_t cursor
    cdef int64_t count = SCAN_COUNT
    cdef uint8_t flags = 0
    if not cursor_parse(resp_text(q, 1), resp_size(q, 1), &cursor, LEVEL_REDIS_7_4):
        return resp_error(q, b"invalid cursor")
    while options_left(&o):
        if options_take(&o, b"COUNT", 1):
            count = options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, count > 0, REPLY_ERR_SYNTAX)
        elif options_take(&o, b"MATCH", 1):
            pattern = options_text(&o)
        elif options_take(&o, b"TYPE", 1):
            flags = resp_type_flags(q, options_skip(&o, 1))
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    if o.is_refused:
        return RESP_REPLY
    cursor = u64_min(cursor, (<uint64_t>1 << CURSOR_BITS) - 1) << SCAN_COUNT_BITS
    cursor |= u64_min(<uint64_t>count, SCAN_KEYS_MAX)
    return resp_item(q, OP_SCAN, flags, <int64_t>cursor, pattern.at, <uint32_t>pattern.size, b"", 0)


cdef uint8_t resp_type_flags(const RespRequest *q, uint32_t i) noexcept nogil:
    cdef size_t size = strnlen(resp_text(q, i), u64_min(resp_size(q, i), 7)), at
    cdef uint8_t kind = TYPE_STREAM
    cdef char name[8]
    for at in range(size):
        name[at] = resp_text(q, i)[at] | 32
    while kind and not text_equals(text_of(name, size), text_of(TYPE_NAMES[kind], strlen(TYPE_NAMES[kind]))):
        kind -= 1
    return kind << SCAN_TYPE_AT | (SCAN_OTHERS if kind != TYPE_STRING else 0)


cdef inline uint64_t scan_slots(const Store *s, uint64_t count, uint64_t slots_max) noexcept nogil:
    # Return how many homes to visit for that many keys: four times as many as have them on average, and some more.
    return u64_min(4 * count * (s.mask + 1) // (s.size + 1) + SCAN_SLOTS_MIN, slots_max // db_visited(s))


cdef inline uint64_t scan_count(int64_t arg) noexcept nogil:
    return u64_max(1, u64_min(<uint64_t>arg & ((1 << SCAN_COUNT_BITS) - 1), SCAN_KEYS_MAX))


cdef void scan_run(Store *s, Scan *scan, int64_t arg) noexcept nogil:
    # List the keys that a SCAN asks for.
    cdef uint64_t first = position_of(s.seed, <uint64_t>arg >> SCAN_COUNT_BITS) << SCAN_COUNT_BITS
    cdef uint64_t count = scan_count(arg)
    memset(scan, 0, sizeof(Scan))
    buf_reserve(&scan.found, 2 * SCAN_COUNT * sizeof(Found))   # so that a usual page is not moved
    db_scan(s, scan, first, count, SCAN_BYTES_MAX, scan_slots(s, count, SCAN_SLOTS_MAX))


cdef void scan_select(Store *s, Scan *scan, int kind) noexcept nogil:
    # Keep only the keys of that type.
    cdef Found *found = <Found *>scan_found(scan)
    cdef size_t count = scan.count, i
    scan.count = scan.bytes = 0
    for i in range(count):
        db_verify_short(s, found[i].entry, bits_reversed(found[i].reversed))
        if db_type_of(found[i].entry) == kind:
            scan.bytes += db_key_size(found[i].entry)
            found[scan.count] = found[i]
            scan.count += 1


cdef bint scan_match(Scan *scan, Glob *glob, const Item *pattern) noexcept nogil:
    # Keep only the keys that match. Return False if that would take too long. Each key may be a cache miss, and these
    # can overlap.
    cdef Found *found = <Found *>scan_found(scan)
    cdef size_t matching = 0, i
    glob.work = glob_work(pattern.key_size, scan.bytes)
    for i in range(scan.count):
        if i + FDB_AHEAD_SLOTS < scan.count:
            db_prefetch(found[i + FDB_AHEAD_SLOTS].entry)
        if glob_matches(glob, db_key(found[i].entry), db_key_size(found[i].entry)):
            found[matching] = found[i]
            matching += 1
    scan.count = matching
    return glob.work >= 0


cdef void scan_write(Buf *out, const Scan *scan) noexcept nogil:
    # Write the keys as elements of an array.
    cdef const Found *found = scan_found(scan)
    cdef size_t i
    for i in range(scan.count):
        if i + FDB_AHEAD_SLOTS < scan.count:
            db_prefetch(found[i + FDB_AHEAD_SLOTS].entry)
        reply_bulk(out, db_key(found[i].entry), db_key_size(found[i].entry))


cdef void scan_reply(DbCall *call, const Scan *scan) noexcept nogil:
    reply_number(call.out, c'*', <int64_t>scan.count)
    scan_write(call.out, scan)


cdef void db_run_scan(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Glob glob
    cdef Scan scan
    cdef uint64_t cursor
    cdef char text[20]
    db_item(call.items, &item)
    if call.out == NULL:
        return
    if not glob_read(&glob, item.key, item.key_size):
        reply_text(call.out, REPLY_ERR_PATTERN)
        return
    scan_run(call.store, &scan, call.arg)
    if call.flags:
        scan_select(call.store, &scan, call.flags >> SCAN_TYPE_AT)
    if scan.bytes > REPLY_BYTES_MAX:   # long keys with equal hashes
        reply_text(call.out, REPLY_ERR_REPLY)
    elif not scan_match(&scan, &glob, &item):
        reply_text(call.out, REPLY_ERR_WORK)
    else:
        reply_number(call.out, c'*', 2)
        cursor = cursor_of(call.store.seed, scan.next >> SCAN_COUNT_BITS)
        reply_bulk(call.out, text, integer_format(<int64_t>cursor, text))
        scan_reply(call, &scan)
    buf_free(&scan.found)
    glob_free(&glob)


cdef bint db_scan_reads_expired(Store *s, const char *op, uint64_t clock_ms) noexcept nogil:
    # Whether a SCAN would list a key whose deadline the clock has reached.
    cdef Scan scan
    cdef bint due = False
    cdef size_t i
    scan_run(s, &scan, db_op_arg(op))
    for i in range(scan.count):
        due |= 0 < db_deadline_of(scan_found(&scan)[i].entry) <= clock_ms
    buf_free(&scan.found)
    return due


# KEYS and RANDOMKEY.
cdef inline bint db_lists_at_once(const Store *s) noexcept nogil:
    return db_visited(s) * (s.mask + 1) <= KEYS_SLOTS_MAX


cdef inline bint db_counts_in_steps(const Databases *all) noexcept nogil:
    # Whether DBSIZE must look at each key, since a move has brought or left some that are not this cell's.
    cdef const Cluster *cluster = &all.shared.cluster
    return cluster.record.phase != PHASE_IDLE and cluster.owners != NULL and not cluster.record.is_suspended


# A KEYS that has begun, or such a DBSIZE.
cdef struct Listing:
    uint64_t epoch         # in which it began
    uint64_t clock_ms      # when it began: keys that had expired by then are not listed
    uint64_t keepalive_at  # when the origin of a forwarded request last heard of it
    uint64_t restarts      # since its journal has ended
    uint64_t time_ms       # at which it sees the keys
    uint64_t next          # the position at which it goes on; 0: before the first step, and after the last one
    uint64_t count         # keys found so far
    uint64_t journal       # the id of its journal
    uint64_t begin         # the place there at its first step
    uint64_t taken         # the place there at its last step


cdef inline bint listing_is_broken(const Listing *listing, const Store *s) noexcept nogil:
    # Whether it must begin again, as after a flush or SWAPDB.
    return listing.next and (s.journal == NULL or s.journal.id != listing.journal)


cdef const char *db_list(Databases *all, const char *op, Listing *listing, Buf *keys, uint64_t *work) noexcept nogil:
    # Take a step of KEYS. A small table needs only one. Add the matching keys to `keys`, and count `work`. Return an
    # error, or NULL. `op` may lie in `keys`. DBSIZE only counts the keys.
    cdef Store *s = db_of(all, op)
    cdef uint64_t time_ms = all.shared.time_ms
    cdef const char *error
    cdef Item pattern
    cdef Glob glob
    if db_op_code(op) == OP_KEYS:
        db_item(op + OP_BYTES, &pattern)
    else:
        pattern.key, pattern.key_size, keys = b"*", 1, NULL
    if not glob_read(&glob, pattern.key, pattern.key_size):
        return REPLY_ERR_PATTERN
    if not listing.next:
        journal_join(s, listing.time_ms)
        listing.journal = s.journal.id
        listing.begin = listing.taken = s.journal.newest
    s.journal.used_ms, all.shared.time_ms = time_ms, listing.time_ms
    work[0] = <uint64_t>WORK_ARGUMENT * pattern.key_size
    error = listing_step(listing, s, &glob, &pattern, keys, work)
    while error == NULL and listing.next and listing.restarts >= KEYS_RESTARTS_MAX:
        if u64_max(work[0], LOOKUP_BYTES * s.size) > all.lone_cost_max:
            error = REPLY_ERR_KEYS
        else:
            error = listing_step(listing, s, &glob, &pattern, keys, work)
    all.shared.time_ms = time_ms
    if error != NULL or not listing.next:
        journal_leave(s)
    glob_free(&glob)
    return error


cdef const char *listing_step(
    Listing *listing, Store *s, Glob *glob, const Item *pattern, Buf *keys, uint64_t *work
) noexcept nogil:
    # Only the size of `pattern` is still valid.
    cdef uint64_t slots = SCAN_SLOTS_MAX // db_visited(s)
    cdef bint is_within = listing_add_former(listing, s.journal, glob, pattern, keys, work)
    cdef Scan scan
    memset(&scan, 0, sizeof(Scan))
    if db_lists_at_once(s):
        slots = s.mask + 1
        db_scan(s, &scan, listing.next, <uint64_t>-1, KEYS_BYTES_MAX, slots)
    else:
        db_scan(s, &scan, listing.next, SCAN_KEYS_MAX, SCAN_BYTES_MAX, slots)
    work[0] += VISITED_SLOT * slots * db_visited(s) + LOOKUP_BYTES * scan.count + scan.bytes
    is_within = is_within and scan_match(&scan, glob, pattern)
    if is_within:
        if listing.taken > listing.begin:
            scan_skip_noted(&scan, s.journal, listing.begin)
        if keys != NULL:
            scan_write(keys, &scan)
        listing.count += scan.count
        listing.next = scan.next
    buf_free(&scan.found)
    if is_within:
        return NULL
    return REPLY_ERR_WORK


cdef bint listing_add_former(
    Listing *listing, const Journal *journal, Glob *glob, const Item *pattern, Buf *keys, uint64_t *work
) noexcept nogil:
    # Add the keys that have changed since the last step, before the listing has reached them. Return False if that
    # would take too long.
    cdef Noted noted
    cdef Text key
    glob.work = glob_work(pattern.key_size, buf_size(&journal.records) - listing.taken)
    while listing.taken < buf_size(&journal.records):
        key = journal_read(journal, listing.taken, &noted)
        listing.taken += sizeof(Noted) + key.size
        if bits_reversed(noted.hash) < listing.next:
            continue
        if journal_was_visible(journal, &noted, key, listing.begin, listing.time_ms):
            work[0] += LOOKUP_BYTES + key.size
            if glob_matches(glob, key.at, key.size):
                if keys != NULL:
                    reply_bulk(keys, key.at, key.size)
                listing.count += 1
    return glob.work >= 0


cdef void scan_skip_noted(Scan *scan, const Journal *journal, size_t begin) noexcept nogil:
    # Keep only the keys that were not noted from that place on.
    cdef Found *found = <Found *>scan_found(scan)
    cdef size_t count = scan.count, i
    cdef Text key
    scan.count = 0
    for i in range(count):
        key = text_of(db_key(found[i].entry), db_key_size(found[i].entry))
        if not journal_has(journal, key, bits_reversed(found[i].reversed), begin):
            found[scan.count] = found[i]
            scan.count += 1


cdef void db_run_keys(DbCall *call) noexcept nogil:
    # This is KEYS as a part of a transaction, which must list all keys at one moment.
    cdef Item item
    cdef Glob glob
    cdef Scan scan
    db_item(call.items, &item)
    if call.out == NULL:
        return
    if not glob_read(&glob, item.key, item.key_size):
        reply_text(call.out, REPLY_ERR_PATTERN)
        return
    memset(&scan, 0, sizeof(Scan))
    if db_lists_at_once(call.store):
        db_scan(call.store, &scan, 0, <uint64_t>-1, KEYS_BYTES_MAX, KEYS_SLOTS_MAX)
    else:
        scan.next = 1
    if scan.next:
        reply_text(call.out, REPLY_ERR_KEYS)
    elif not scan_match(&scan, &glob, &item):
        reply_text(call.out, REPLY_ERR_WORK)
    else:
        scan_reply(call, &scan)
    buf_free(&scan.found)
    glob_free(&glob)


cdef void db_run_randomkey(DbCall *call) noexcept nogil:
    # Choose one of some neighbours. Their position follows from the number of choices so far, and so does the choice.
    cdef Store *s = call.store
    cdef Scan scan
    cdef const Entry *entry
    cdef uint64_t number, at, slots = scan_slots(s, RANDOM_KEYS, KEYS_SLOTS_MAX)
    if call.out == NULL:
        return
    s.shared.choices += 1
    number = xxh64(&s.shared.choices, sizeof(s.shared.choices), s.seed)
    at = number & s.mask
    memset(&scan, 0, sizeof(Scan))
    db_scan(s, &scan, at << scan_shift(s), RANDOM_KEYS, <uint64_t>-1, slots)
    if not scan.next:   # go on at the beginning
        db_scan(s, &scan, 0, RANDOM_KEYS, <uint64_t>-1, u64_min(slots, at))
    if scan.count:
        entry = scan_found(&scan)[(number >> 32) % scan.count].entry
        reply_bulk(call.out, db_key(entry), db_key_size(entry))
    elif db_size(s):
        reply_text(call.out, REPLY_ERR_RANDOM)
    else:
        reply_null(call.out, call.resp)
    buf_free(&scan.found)


# Bounds.
cdef uint64_t db_handled_listing(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    if db_op_code(op) == OP_KEYS:
        return HANDLED_KEYS
    return HANDLED_SCAN if db_op_code(op) == OP_SCAN else HANDLED_RANDOMKEY


cdef uint64_t db_bound_listing(Store *s, const char *op, uint64_t growth) noexcept nogil:
    cdef uint64_t longest = u64_max(s.longest, growth), count = RANDOM_KEYS, slots, keys
    cdef Item pattern
    if db_op_code(op) == OP_KEYS:
        slots = KEYS_SLOTS_MAX if growth else u64_min(db_visited(s) * (s.mask + 1), KEYS_SLOTS_MAX)
        keys = u64_min(slots * (LOOKUP_BYTES + longest), KEYS_BYTES_MAX) + longest
    else:
        if db_op_code(op) == OP_SCAN:
            count = scan_count(db_op_arg(op))
        slots = scan_slots(s, count, SCAN_SLOTS_MAX if db_op_code(op) == OP_SCAN else KEYS_SLOTS_MAX) * db_visited(s)
        keys = count * LOOKUP_BYTES + u64_min(count * longest, SCAN_BYTES_MAX) + longest
    pattern.key_size = 0
    if db_op_count(op):
        db_item(op + OP_BYTES, &pattern)
    return slots * VISITED_SLOT + keys + (glob_work(pattern.key_size, keys) if pattern.key_size > 1 else 0)
