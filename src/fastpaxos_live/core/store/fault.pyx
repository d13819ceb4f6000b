# Faults of the memory (PML 6.2): an entry that is not as it was written, and which bit of it has changed.

# The first fault that was found, with a copy of its entry if there is one.
cdef struct Fault:
    int what            # FAULT_VALUE and so on
    const Store *store  # where; NULL: no single database
    Buf key             # of the entry
    Buf value           # up to CHECKED_BYTES of it
    int64_t bit         # the one that has changed, as changed_bit returns it


cdef int64_t changed_bit(const char *data, size_t size, uint64_t seed, uint64_t checksum) noexcept nogil:
    # Return which bit has changed since the data had this checksum, -1: not a single one, or the data is too long. Bits
    # after the end of the data are those of the checksum itself.
    cdef uint64_t difference = xxh64(data, size, seed) ^ checksum
    cdef int64_t bits = 8 * <int64_t>size, bit = 0
    cdef char *tried
    if difference and not difference & (difference - 1):
        return bits + <int64_t>bits_in_word(difference - 1)
    if size > CHECKED_BYTES:
        return -1
    tried = <char *>db_allocate(NULL, size + 1)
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
    tried = <char *>db_allocate(NULL, size + 1)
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
    # Note a fault, unless there is one.
    cdef Fault *fault
    if shared.fault != NULL:
        return
    fault = <Fault *>db_allocate(NULL, sizeof(Fault))
    memset(fault, 0, sizeof(Fault))
    fault.what = what
    fault.store = s
    fault.bit = bit
    if entry != NULL:
        buf_add(&fault.key, db_key(entry), db_key_size(entry))
        buf_add(&fault.value, db_value(entry), u64_min(entry.value_size, CHECKED_BYTES))
    shared.fault = fault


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
            db_compare_deadline(s, entry, hash)
    if key_bit < 0:
        db_blame(s.shared, FAULT_VALUE, s, entry, bit)
    else:
        db_blame(s.shared, FAULT_KEY, s, entry, key_bit)


cdef inline void db_compare_deadline(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Note a fault if the deadline is not among those of the store.
    cdef Mark mark
    mark.deadline, mark.hash = db_deadline_of(entry), hash
    if mark.deadline and not due_has(s.dues, &mark):
        db_blame(s.shared, FAULT_DEADLINE, s, entry, -1)


cdef bint db_is_intact(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Whether all of the entry, whose key has this hash, is as it was written.
    cdef const Edit *edit = edit_of(&s.shared.edits, entry)
    if edit != NULL and edit.owed:
        return edit_is_intact(&s.shared.edits, edit, hash)
    if entry.value_size > EDITED_BYTES:
        s.shared.edits.hashed += entry.value_size
    return xxh64(db_value(entry), entry.value_size, hash) == entry_digest(entry)


cdef inline void db_compare(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Note a fault if anything of an entry that is too short for an Edit is not as it was written.
    if db_seldom(xxh64(db_value(entry), entry.value_size, hash) != entry_digest(entry)):
        db_blame_entry(s, entry)


cdef inline void db_compare_short(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # The same for an entry that is about to be used. If the value is long, only a part of it may be.
    if entry.value_size <= CHECKED_BYTES:
        db_compare(s, entry, hash)
    else:
        db_compare_deadline(s, entry, hash)


cdef void db_compare_whole(Store *s, const Entry *entry) noexcept nogil:
    # The same for any entry, with all of its key.
    if db_seldom(not db_is_intact(s, entry, db_hash(s, db_key(entry), db_key_size(entry)))):
        db_blame_entry(s, entry)


cdef inline void db_compare_long(Store *s, const Entry *entry) noexcept nogil:
    # The same if all of a long value is about to be used.
    if entry.value_size > CHECKED_BYTES:
        db_compare_whole(s, entry)


cdef void db_compare_beginning(Store *s, const Entry *entry, size_t size) noexcept nogil:
    # The same if only the version, the length and that many bytes of a long value are about to be used. Only an Edit
    # can check these without the rest.
    cdef const Edit *edit = db_checked_edit(s, entry, db_hash_of(s, entry)) if entry.value_size > EDITED_BYTES else NULL
    cdef size_t piece
    if edit == NULL:
        db_compare_long(s, entry)
        return
    for piece in range(pieces_in(u64_min(size, edit.size))):
        if not piece_is_intact(&s.shared.edits, edit, piece):
            db_blame_entry(s, entry)


cdef void db_compare_slot(Store *s, Slot slot) noexcept nogil:
    # Note a fault if the key does not have the hash of its slot any more.
    cdef const Entry *entry = slot_entry(slot)
    cdef size_t size
    cdef uint64_t hash
    if entry.facts & ENTRY_LONG and (slot ^ db_hash_of(s, entry)) >> SLOT_HASH_AT:
        db_blame(s.shared, FAULT_KEY, s, NULL, -1)   # the size of the key may be wrong, too
        return
    size = db_key_size(entry)
    if size <= CHECKED_BYTES:
        hash = db_hash(s, db_key(entry), size)
        if db_seldom((slot ^ hash) >> SLOT_HASH_AT or db_hash_of(s, entry) != hash):
            db_blame_entry(s, entry)


# For the classes.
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
