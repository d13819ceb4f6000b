# The scrubber: it checks all entries, some at a time, so that no fault of the memory stays for long (PML 6.2).
#
# It visits the databases by their numbers, and the entries of each in the order of SCAN. Entries that are in use are
# checked then, too (db_compare_short), but most of a large database may not be used for days.

cdef enum:
    FACT_BITS = 40  # of deadlines and versions, in which tests change one

cdef struct Scrubber:
    uint32_t database  # of the next entries
    uint64_t reversed  # bits of their hash; they come from this place on, ...
    uint64_t checked   # ... after that many which have this very hash
    uint64_t sweeps    # how often all databases were checked
    uint64_t entries   # checked so far


cdef void scrub_entry(Store *s, const Found *found) noexcept nogil:
    db_compare_whole(s, found.entry)
    db_compare_deadline(s, found.entry, bits_reversed(found.reversed))


cdef void scrub_slots(Store *s, uint64_t first, uint64_t next) noexcept nogil:
    # Check the slots where the entries between these places have their homes. No look-up and no scan finds an entry
    # whose slot has another hash.
    cdef int shift = scan_shift(s)
    cdef uint64_t at = first >> shift, end = next >> shift if next else s.mask + 1
    cdef size_t i, home
    while at < end:
        i = bits_reversed(at) >> shift
        if s.slots[i]:
            db_compare_slot(s, s.slots[i])
            home = slot_home(s, s.slots, s.mask, i)
            if s.shared.fault == NULL and (home ^ db_hash_of(s, slot_entry(s.slots[i]))) & s.mask:
                db_blame(s.shared, FAULT_KEY, s, slot_entry(s.slots[i]), -1)
        at += 1


cdef void scrub_next(Databases *all, Scrubber *scrubber) noexcept nogil:
    # Go on with the next database that has keys.
    scrubber.reversed = scrubber.checked = 0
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
    all.shared.time_ms = 0   # due keys that are still there count, too
    db_scan(s, &scan, scrubber.reversed, SCRUB_SLOTS, <uint64_t>-1, SCRUB_SLOTS)
    all.shared.time_ms = time_ms
    scrub_slots(s, scrubber.reversed, scan.next)
    found = scan_found(&scan)
    size = scan.count // (2 * SCRUB_SLOTS) * SCRUB_BYTES   # many have equal hashes: each step finds all of them
    end = size + SCRUB_BYTES
    while i < scan.count and i < scrubber.checked and found[i].reversed == scrubber.reversed:
        i += 1
    while i < scan.count and size < end:
        if i + FDB_AHEAD_ENTRIES < scan.count:
            db_prefetch(<const char *>found[i + FDB_AHEAD_ENTRIES].entry + 64)
        scrub_entry(s, &found[i])
        size += found[i].entry.value_size
        scrubber.entries += 1
        scrubber.checked = scrubber.checked + 1 if found[i].reversed == scrubber.reversed else 1
        scrubber.reversed = found[i].reversed
        i += 1
    if i == scan.count:
        if scan.next:
            scrubber.reversed, scrubber.checked = scan.next, 0
        else:
            scrub_next(all, scrubber)
    buf_free(&scan.found)
    return size


cdef Entry *db_any(Store *s, uint64_t place) noexcept nogil:
    # Return the first entry from this place on whose memory a test is about to change, or NULL without one.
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
    # Change a bit of the first value from this place on, as faulty memory does. Bits after the end of the value are
    # those of its check. Return the entry, or NULL without one.
    cdef Entry *entry = db_any(s, place)
    cdef uint64_t bits
    cdef char *at
    if entry != NULL:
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
        entry.facts ^= <uint64_t>1 << (ENTRY_VERSION_AT + bit % FACT_BITS)
    return entry
