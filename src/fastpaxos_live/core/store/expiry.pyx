# Keys whose deadline has passed: hidden at once, and removed in slices, so that no step takes long.

# What one step may still remove.
cdef struct Removal:
    uint64_t keys  # as many of them
    int64_t bytes  # while this is above 0


cdef Slot *db_earlier_due(const Store *s, Slot *one, Slot *other, const Mark *mark) noexcept nogil:
    # Return `other` if its entry has this mark, and a lower key than that of `one` (NULL: none), else `one`.
    cdef const Entry *entry = slot_entry(other[0])
    cdef const Entry *first
    if (
        entry == NULL or (other[0] ^ mark.hash) >> SLOT_HASH_AT or db_deadline_of(entry) != mark.deadline
        or db_hash_of(s, entry) != mark.hash
    ):
        return one
    if one == NULL:
        return other
    first = slot_entry(one[0])
    return other if keys_compare(db_key(entry), db_key_size(entry), db_key(first), db_key_size(first)) < 0 else one


cdef Slot *db_due_slot(const Store *s, const Mark *mark) noexcept nogil:
    # Return the slot of the entry with this mark, or of several that of the lowest key. It exists unless the memory has
    # changed by itself.
    cdef Slot *found = NULL
    cdef size_t at = mark.hash & s.mask, _
    while s.slots[at]:
        found = db_earlier_due(s, found, &s.slots[at], mark)
        at = (at + 1) & s.mask
    at = mark.hash & s.old_mask
    for _ in range(s.old_left):   # as in db_old_slot
        if at >= s.old_left:
            at = 0
        if not s.old[at]:
            break
        found = db_earlier_due(s, found, &s.old[at], mark)
        at += 1
    return found


cdef inline bint db_has_due(const Store *s) noexcept nogil:
    return s.next_deadline and s.next_deadline <= s.shared.time_ms


cdef void db_remove_due(Store *s, Removal *left) noexcept nogil:
    # Remove keys that are due, as many as are left to this step.
    cdef const Mark *mark
    cdef const Entry *entry
    cdef Slot *slot
    cdef uint64_t size
    while left.keys and left.bytes > 0 and db_has_due(s):
        mark = due_first(s.dues)
        slot = db_due_slot(s, mark)
        if slot == NULL:
            db_blame(s.shared, FAULT_DEADLINE, s, NULL, -1)
            return
        entry = slot_entry(slot[0])
        size = db_key_size(entry) + entry.value_size
        db_remove(s, slot, mark.hash)
        left.keys -= 1
        left.bytes -= <int64_t>size
        s.shared.work.removed += 1
        s.shared.work.bytes += size


cdef inline void db_step(Store *s) noexcept nogil:
    # Run with each write for each store that it adds to. It removes more keys than one write can make due.
    cdef Removal left
    if db_has_due(s):
        left.keys, left.bytes = REMOVED_KEYS_EACH, REMOVED_BYTES
        db_remove_due(s, &left)
