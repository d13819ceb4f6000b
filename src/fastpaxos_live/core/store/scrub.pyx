# Detects memory corruption (PML 6.2): an entry that is not as it was written, and which bit of it has changed.
#
# Each use of an entry verifies its checksum. Most of a large database may not be used for days, so the scrubber
# verifies all entries, some at a time: the databases by their numbers, and the entries of each in the scan order.

cdef enum:
    FACT_BITS = 40  # of deadlines and versions, in which tests change one

# The first fault that was found, with a copy of its entry if there is one.
cdef struct Fault:
    int what            # FAULT_VALUE and so on
    const Store *store  # where; NULL: no single database
    Buf key             # of the entry
    Buf value           # up to CHECKED_BYTES of it
    int64_t bit         # the one that has changed, as changed_bit returns it

cdef struct Scrubber:
    uint32_t database  # of the next entries
    uint64_t reversed  # bits of their hash; they come from this position on
    uint64_t checked   # entries with this very hash that are done
    uint64_t position  # the members or the piece to go on with, if the next entry is a large collection or long
    uint64_t sweeps    # how often all databases were checked
    uint64_t entries   # checked so far


# Reporting a fault.
cdef int64_t changed_bit(const char *data, size_t size, uint64_t seed, uint64_t checksum) noexcept nogil:
    # Return which bit has changed since the data had this checksum, -1: not a single one, or the data is too long. Bits
    # after the end of the data are those of the checksum itself.
    cdef uint64_t difference = value_digest(data, size, seed) ^ checksum
    cdef int64_t bits = 8 * <int64_t>size, bit = 0
    cdef char *tried
    if difference and not difference & (difference - 1):
        return bits + <int64_t>bits_in_word(difference - 1)
    if size > CHECKED_BYTES:
        return -1
    tried = <char *>memory_resize(NULL, size + 1)
    memcpy(tried, data, size)
    while bit < bits:
        tried[bit >> 3] ^= 1 << (bit & 7)
        if xxh64(tried, size, seed) == checksum:
            break
        tried[bit >> 3] ^= 1 << (bit & 7)
        bit += 1
    free(tried)
    return bit if bit < bits else -1


cdef int64_t changed_key_bit(const Store *s, const Entry *entry) noexcept nogil:
    # Return which bit of the key has changed, as far as the checksum of the value shows it, -1: not a single one.
    cdef size_t size = db_key_size(entry)
    cdef int64_t bits = 8 * <int64_t>size, bit = 0
    cdef char *tried
    if size + entry.value_size > CHECKED_BYTES:
        return -1
    tried = <char *>memory_resize(NULL, size + 1)
    memcpy(tried, db_key(entry), size)
    while bit < bits:
        tried[bit >> 3] ^= 1 << (bit & 7)
        if xxh64(db_value(entry), entry.value_size, db_hash(s, tried, size)) == entry_digest(entry):
            break
        tried[bit >> 3] ^= 1 << (bit & 7)
        bit += 1
    free(tried)
    return bit if bit < bits else -1


cdef void db_blame(Shared *shared, int what, const Store *s, const Entry *entry, int64_t bit) noexcept nogil:
    # Record a fault, unless one is recorded already.
    cdef Fault *fault
    if shared.fault != NULL:
        return
    fault = <Fault *>memory_zeroed(sizeof(Fault))
    fault.what = what
    fault.store = s
    fault.bit = bit
    if entry != NULL:
        buf_add(&fault.key, db_key(entry), db_key_size(entry))
        buf_add(&fault.value, db_value(entry), u64_min(entry.value_size, CHECKED_BYTES))
    shared.fault = fault


cdef void db_blame_members(Store *s, Text key) noexcept nogil:
    # Record that a member of this key's large collection is corrupt.
    if s.shared.fault == NULL:
        db_blame(s.shared, FAULT_VALUE, s, NULL, -1)
        buf_add(&s.shared.fault.key, key.at, key.size)


cdef void db_free_fault(Shared *shared) noexcept nogil:
    # Free the memory of the fault.
    if shared.fault != NULL:
        buf_free(&shared.fault.key)
        buf_free(&shared.fault.value)
        free(shared.fault)
        shared.fault = NULL


cdef void db_blame_entry(Store *s, const Entry *entry) noexcept nogil:
    # The checksum of an entry depends on its key, value and deadline, so it says which of them has changed.
    cdef uint64_t hash = db_hash(s, db_key(entry), db_key_size(entry))
    cdef int64_t bit, key_bit = -1
    if s.shared.fault != NULL:
        return
    bit = changed_bit(db_value(entry), entry.value_size, hash, entry_digest(entry))
    if bit < 0:
        key_bit = changed_key_bit(s, entry)
        if key_bit < 0:
            db_verify_deadline(s, entry, hash)
    if key_bit < 0:
        db_blame(s.shared, FAULT_VALUE, s, entry, bit)
    else:
        db_blame(s.shared, FAULT_KEY, s, entry, key_bit)


cdef object db_fault(Databases *all):
    # Return the fault that was found in memory, or None: its kind, its database, key and value, and the bit.
    cdef Fault *fault = all.shared.fault
    cdef uint32_t i, database = 0
    if fault == NULL:
        return None
    for i in range(STORES_MAX):
        if all.of[i] == fault.store:
            database = i
    key = fault.key.data[fault.key.start : fault.key.end] if buf_size(&fault.key) else b""
    value = fault.value.data[fault.value.start : fault.value.end] if buf_size(&fault.value) else b""
    return fault.what, database, key, value, fault.bit


# Verifying one entry.
cdef inline void db_verify_deadline(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Record a fault if the deadline is not among those of the store.
    cdef Expiry item
    item.deadline, item.hash = db_deadline_of(entry), hash
    if item.deadline and not expiry_has(s.expiry, &item):
        db_blame(s.shared, FAULT_DEADLINE, s, entry, -1)


cdef bint db_is_intact(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Whether all of the entry, whose key has this hash, is as it was written.
    if entry.value_size <= EDITED_BYTES:
        return xxh64(db_value(entry), entry.value_size, hash) == entry_digest(entry)
    s.shared.edits.hashed += entry.value_size
    return value_digest(db_value(entry), entry.value_size, hash) == entry_digest(entry)


cdef inline void db_verify(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Record a fault if anything of an entry that is too short for an Edit is not as it was written.
    if db_unlikely(xxh64(db_value(entry), entry.value_size, hash) != entry_digest(entry)):
        db_blame_entry(s, entry)


cdef inline void db_verify_short(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # The same for an entry that is about to be used. If the value is long, only a part of it may be.
    if entry.value_size <= CHECKED_BYTES:
        db_verify(s, entry, hash)
    else:
        db_verify_deadline(s, entry, hash)


cdef void db_verify_whole(Store *s, const Entry *entry) noexcept nogil:
    # The same for any entry, with all of its key.
    if db_unlikely(not db_is_intact(s, entry, db_hash(s, db_key(entry), db_key_size(entry)))):
        db_blame_entry(s, entry)


cdef inline void db_verify_long(Store *s, const Entry *entry) noexcept nogil:
    # The same if all of a long value is about to be used.
    if entry.value_size > CHECKED_BYTES:
        db_verify_whole(s, entry)


cdef void db_verify_part(Store *s, const Entry *entry, size_t first, size_t end) noexcept nogil:
    # The same if only the version, the length and these bytes of a long value are about to be used. Only an Edit can
    # check these without the rest.
    cdef const Edit *edit = db_checked_edit(s, entry, db_hash_of(s, entry)) if entry.value_size > EDITED_BYTES else NULL
    cdef size_t piece
    if edit == NULL:
        db_verify_long(s, entry)
        return
    for piece in range(first // PIECE_BYTES, pieces_in(u64_min(end, edit.size))):
        if not piece_is_intact(&s.shared.edits, edit, piece):
            db_blame_entry(s, entry)


cdef void db_verify_slot(Store *s, Slot slot) noexcept nogil:
    # Record a fault if the key does not have the hash of its slot any more.
    cdef const Entry *entry = slot_entry(slot)
    cdef size_t size
    cdef uint64_t hash
    if entry.meta & ENTRY_LONG and (slot ^ db_hash_of(s, entry)) >> SLOT_HASH_AT:
        db_blame(s.shared, FAULT_KEY, s, NULL, -1)   # the size of the key may be wrong, too
        return
    size = db_key_size(entry)
    if size <= CHECKED_BYTES:
        hash = db_hash(s, db_key(entry), size)
        if db_unlikely((slot ^ hash) >> SLOT_HASH_AT or db_hash_of(s, entry) != hash):
            db_blame_entry(s, entry)


# The scrubber.
cdef uint64_t scrub_entry(Store *s, const Found *found, uint64_t *position, uint64_t room) noexcept nogil:
    # Check an entry; of a large one about `room` bytes. Set the position of the next ones, 0 at the end. Return the
    # work that this was.
    cdef const Entry *entry = found.entry
    cdef uint64_t first, end
    if entry.value_size <= EDITED_BYTES:
        db_verify_whole(s, entry)
        db_verify_deadline(s, entry, bits_reversed(found.reversed))
        return entry.value_size + scrub_members(s, entry, position, room)
    first = u64_min(position[0] * PIECE_BYTES, entry.value_size)
    end = u64_min(first + pieces_in(room) * PIECE_BYTES, entry.value_size)
    position[0] = end // PIECE_BYTES if end < entry.value_size else 0
    if not first and db_hash(s, db_key(entry), db_key_size(entry)) != db_hash_of(s, entry):   # kept for a long key
        db_blame_entry(s, entry)
    db_verify_part(s, entry, first, end)
    db_verify_deadline(s, entry, bits_reversed(found.reversed))
    return end - first


cdef uint64_t scrub_members(Store *s, const Entry *entry, uint64_t *position, uint64_t room) noexcept nogil:
    # The same for the members of a large collection.
    cdef Collection c
    if not entry.meta & ENTRY_TREES or not db_open_collection(s, entry, &c):
        position[0] = 0
        return 0
    position[0] = coll_verify(&c, position[0], room)
    db_close_collection(s, entry, &c)
    return room if position[0] else u64_min(room, entry_trees_memory(entry))


cdef void scrub_slots(Store *s, uint64_t first, uint64_t next) noexcept nogil:
    # Check the slots where the entries between these positions have their homes. No look-up and no scan finds an entry
    # whose slot has another hash.
    cdef int shift = scan_shift(s)
    cdef uint64_t at = first >> shift, end = next >> shift if next else s.mask + 1
    cdef size_t i, home
    while at < end:
        i = bits_reversed(at) >> shift
        if s.slots[i]:
            db_verify_slot(s, s.slots[i])
            home = slot_home(s, s.slots, s.mask, i)
            if s.shared.fault == NULL and (home ^ db_hash_of(s, slot_entry(s.slots[i]))) & s.mask:
                db_blame(s.shared, FAULT_KEY, s, slot_entry(s.slots[i]), -1)
        at += 1


cdef void scrub_next(Databases *all, Scrubber *scrubber) noexcept nogil:
    # Go on with the next database that has keys.
    scrubber.reversed = scrubber.checked = scrubber.position = 0
    while scrubber.database + 1 < STORES_MAX:
        scrubber.database += 1
        if all.of[scrubber.database].size:
            return
    scrubber.sweeps += 1
    scrubber.database = 0
    while scrubber.database + 1 < STORES_MAX and not all.of[scrubber.database].size:
        scrubber.database += 1
    if not all.of[scrubber.database].size:
        scrubber.database = 0


cdef uint64_t db_scrub(Databases *all, Scrubber *scrubber) noexcept nogil:
    # Check the next entries; return the work that this was, in bytes of values.
    cdef Store *s = all.of[scrubber.database]
    cdef uint64_t time_ms = all.shared.time_ms, size, end
    cdef const Found *found
    cdef size_t i = 0
    cdef Scan scan
    memset(&scan, 0, sizeof(scan))
    scan.which = SCAN_ALL
    all.shared.time_ms = 0   # include expired keys that are not removed yet
    db_scan(s, &scan, scrubber.reversed, SCRUB_SLOTS, <uint64_t>-1, SCRUB_SLOTS)
    all.shared.time_ms = time_ms
    scrub_slots(s, scrubber.reversed, scan.next)
    found = scan_found(&scan)
    size = scan.count // (2 * SCRUB_SLOTS) * SCRUB_BYTES   # if many have equal hashes: each step finds all of them
    end = size + SCRUB_BYTES
    while i < scan.count and i < scrubber.checked and found[i].reversed == scrubber.reversed:
        i += 1
    while i < scan.count and size < end:
        if i + FDB_AHEAD_ENTRIES < scan.count:
            db_prefetch(<const char *>found[i + FDB_AHEAD_ENTRIES].entry + 64)
        if found[i].reversed != scrubber.reversed:
            scrubber.reversed, scrubber.checked, scrubber.position = found[i].reversed, 0, 0
        size += scrub_entry(s, &found[i], &scrubber.position, end - size)
        if scrubber.position:
            break
        scrubber.entries += 1
        scrubber.checked += 1
        i += 1
    if i == scan.count:
        if scan.next:
            scrubber.reversed, scrubber.checked, scrubber.position = scan.next, 0, 0
        else:
            scrub_next(all, scrubber)
    buf_free(&scan.found)
    return size


# Fault injection, for tests.
cdef Entry *db_any(Store *s, uint64_t place) noexcept nogil:
    # Return the first entry from this position on whose memory a test is about to change, or NULL without one.
    cdef Scan scan
    cdef Entry *entry = NULL
    memset(&scan, 0, sizeof(scan))
    db_scan(s, &scan, place, 1, <uint64_t>-1, s.mask + 1)
    if not scan.count:
        db_scan(s, &scan, 0, 1, <uint64_t>-1, s.mask + 1)
    if scan.count:
        entry = <Entry *>scan_found(&scan).entry
        s.shared.flipped = True
    buf_free(&scan.found)
    return entry


cdef Entry *db_flip(Store *s, uint64_t place, uint64_t bit) noexcept nogil:
    # Change a bit of the first value from this position on, as faulty memory does. Bits after the end of the value are
    # those of its check. In a large collection an odd number changes a member. Return the entry, or NULL without one.
    cdef Entry *entry = db_any(s, place)
    cdef uint64_t bits
    cdef char *at
    cdef Collection c
    cdef const Trees *trees = entry_trees(entry) if entry != NULL else NULL
    # An empty stream is not opened: that would find the bit in its head which this call is to change back.
    cdef bint has_members = trees != NULL and trees.roots[TREE_MAIN].sum.count > 0
    if has_members and bit & 1 and db_open_collection(s, entry, &c):
        coll_flip(&c, bit >> 1)
        coll_close(&c)
    elif entry != NULL:
        bits = 8 * <uint64_t>entry.value_size
        bit %= bits + 64
        at = db_value(entry) if bit < bits else <char *>entry   # where `check` is
        bit -= 0 if bit < bits else bits
        at[bit >> 3] ^= 1 << (bit & 7)
    return entry


cdef Entry *db_flip_fact(Store *s, uint64_t place, uint64_t bit) noexcept nogil:
    # The same for the deadline of that entry, or for its version if it has none.
    cdef Entry *entry = db_any(s, place)
    if entry != NULL and db_deadline_of(entry):
        entry_set_deadline(entry, db_deadline_of(entry) ^ <uint64_t>1 << bit % FACT_BITS)
    elif entry != NULL:
        entry.meta ^= <uint64_t>1 << (ENTRY_VERSION_AT + bit % FACT_BITS)
    return entry


# A debugging build checks the invariants at the heads of store/store.pyx and store/table.pyx. Tests of other builds
# compare the memory that is counted with that of all entries.
cdef uint64_t db_entries_memory(const Slot *slots, size_t count) noexcept nogil:
    cdef uint64_t total = 0
    cdef size_t i
    for i in range(count):
        if slot_entry(slots[i]) != NULL:
            total += entry_memory(slot_entry(slots[i]))
    return total


cdef inline uint64_t db_recount(const Store *s) noexcept nogil:
    # Recompute `memory`.
    return db_table_memory(s) + db_entries_memory(s.slots, s.mask + 1) + db_entries_memory(s.old, s.old_left)


cdef uint64_t db_all_weighed(const Databases *all) noexcept nogil:
    # Recompute `memory` for all stores, from their entries.
    cdef uint64_t total = 0
    cdef uint32_t i
    for i in range(STORES_MAX):
        total += db_recount(&all.stores[i])
    return total


cdef void db_check_collection(Store *s, const Entry *entry) noexcept nogil:
    cdef Collection c
    expect(coll_is_sound(db_value(entry), entry.value_size), b"store: a collection's value must be sound")
    expect(
        coll_value_is_large(db_value(entry)) == (entry_trees(entry) != NULL), b"store: only a large one may have trees")
    coll_open(&c, &s.shared.forest, db_value(entry), entry.value_size, entry_trees(entry))
    expect(
        text_equals(coll_value(&c), text_of(db_value(entry), entry.value_size)), b"store: a head must fit its trees")
    expect(entry_due(entry) == fields_first_deadline(&c), b"store: `due` must be the first deadline of a field")
    expect(not entry_due(entry) or 0 < s.next_field <= entry_due(entry), b"store: `next_field` must be the earliest")
    expect(
        not fields_timed(&c) or fields_last_moment(&c, fields_key_deadline(&c)) == db_deadline_of(entry),
        b"store: a hash must expire with its last field")
    coll_close(&c)


cdef void db_check_table(
    Store *s, const Slot *slots, size_t mask, size_t count, uint64_t *sum, uint64_t *size
) noexcept nogil:
    cdef size_t i
    cdef uint64_t hash, meta
    cdef const Entry *entry
    cdef Expiry item
    for i in range(count):
        entry = slot_entry(slots[i])
        if entry == NULL:
            continue
        hash = db_hash(s, db_key(entry), db_key_size(entry))
        expect(db_hash_of(s, entry) == hash, b"store: an entry's hash must be that of its key")
        expect(db_slot_of(s, db_key(entry), db_key_size(entry), hash) == &slots[i], b"store: a key must be findable")
        expect(slot_home(s, slots, mask, i) == hash & mask, b"store: a slot must know its distance from home")
        expect(db_is_intact(s, entry, hash), b"store: an entry must match its checksum")
        meta = entry_meta(db_key_size(entry), entry.value_size, db_deadline_of(entry))
        meta = (entry.meta ^ meta) & ((1 << ENTRY_VERSION_AT) - 1 - ENTRY_FORM - ENTRY_TREES)
        expect(not meta, b"store: the layout of an entry must fit its sizes")
        expect(
            entry.value_size <= EDITED_BYTES or db_checked_edit(s, entry, hash) != NULL,
            b"store: a long value must have its Edit")
        if db_is_collection(entry):
            db_check_collection(s, entry)
        if db_deadline_of(entry):
            item.deadline, item.hash = db_deadline_of(entry), hash
            expect(expiry_has(s.expiry, &item), b"store: each deadline must be in the expiry tree")
        sum[0] += db_sum(entry)
        size[0] += 1


cdef void db_check(Store *s) noexcept nogil:
    # Check all invariants. This is expensive.
    cdef uint64_t sum = 0, size = 0, hashed = s.shared.edits.hashed
    cdef Expiry *first = expiry_first(s.expiry)
    db_check_table(s, s.slots, s.mask, s.mask + 1, &sum, &size)
    db_check_table(s, s.old, s.old_mask, s.old_left, &sum, &size)
    s.shared.edits.hashed = hashed   # tests count the same work in all builds
    expect(size == s.size and sum == s.state_sum, b"store: size and checksum must match the entries")
    expect(db_recount(s) == s.memory, b"store: the counted memory must match the entries")
    expect(3 * s.size <= 2 * (s.mask + 1), b"store: the table must be at most two thirds full")
    expect((s.old == NULL) == (s.old_left == 0), b"store: the old table must exist while slots are left to move")
    if s.expiry != NULL:
        expect(expiry_check(s.expiry, NULL) == s.expiring, b"store: the expiry tree must match the keys")
    expect(
        s.next_deadline == (first.deadline if first != NULL else 0) and (s.expiry != NULL) == (s.expiring > 0),
        b"store: next_deadline must be the first one in the expiry tree")


cdef void db_check_all(Databases *all, uint64_t most) noexcept nogil:
    # Check the invariants of the databases with fewer keys than that.
    cdef uint32_t left = all.used
    cdef Store *s
    while left and not all.shared.flipped:
        s = db_next(all, &left)
        if s.size < most:
            db_check(s)
