# A debugging build checks the invariants at the heads of store/store.pyx and store/table.pyx. Tests of other builds compare
# the memory that is counted with that of all entries.

cdef uint64_t db_table_memory(const Store *s) noexcept nogil:
    # Return the bytes of the tables and of the deadlines in order.
    cdef uint64_t slots = s.mask + 1
    if s.old != NULL:
        slots += s.old_mask + 1
    if s.next != NULL:
        slots += 2 * (s.mask + 1)
    return slots * sizeof(Slot) + s.expiring * DUE_BYTES


cdef uint64_t db_entries_memory(const Slot *slots, size_t count) noexcept nogil:
    cdef uint64_t total = 0
    cdef size_t i
    for i in range(count):
        if slot_entry(slots[i]) != NULL:
            total += entry_memory(slot_entry(slots[i]))
    return total


cdef inline uint64_t db_weighed(const Store *s) noexcept nogil:
    # Return the right value of `memory`.
    return db_table_memory(s) + db_entries_memory(s.slots, s.mask + 1) + db_entries_memory(s.old, s.old_left)


cdef void db_check_table(
    Store *s, const Slot *slots, size_t mask, size_t count, uint64_t *sum, uint64_t *size
) noexcept nogil:
    cdef size_t i
    cdef uint64_t hash, facts
    cdef const Entry *entry
    cdef Mark mark
    for i in range(count):
        entry = slot_entry(slots[i])
        if entry == NULL:
            continue
        hash = db_hash(s, db_key(entry), db_key_size(entry))
        expect(db_hash_of(s, entry) == hash, b"store: a hash is wrong")
        expect(db_slot_of(s, db_key(entry), db_key_size(entry), hash) == &slots[i], b"store: a key can't be found")
        expect(slot_home(s, slots, mask, i) == hash & mask, b"store: a slot names another home")
        expect(db_is_intact(s, entry, hash), b"store: a digest is wrong")
        facts = entry_facts(db_key_size(entry), entry.value_size, db_deadline_of(entry))
        expect(
            not (entry.facts ^ facts) & ((1 << ENTRY_VERSION_AT) - 1 - ENTRY_FORM), b"store: an entry has other fields")
        if db_deadline_of(entry):
            mark.deadline, mark.hash = db_deadline_of(entry), hash
            expect(due_has(s.dues, &mark), b"store: a deadline is not among the deadlines")
        sum[0] += db_sum(entry)
        size[0] += 1


cdef void db_check(Store *s) noexcept nogil:
    # Check all invariants. This is expensive.
    cdef uint64_t sum = 0, size = 0, hashed = s.shared.edits.hashed
    cdef Mark *first = due_first(s.dues)
    db_check_table(s, s.slots, s.mask, s.mask + 1, &sum, &size)
    db_check_table(s, s.old, s.old_mask, s.old_left, &sum, &size)
    s.shared.edits.hashed = hashed   # tests count the same work in all builds
    expect(size == s.size and sum == s.state_sum, b"store: size or sum is wrong")
    expect(db_weighed(s) == s.memory, b"store: its memory is not what its entries take")
    expect(3 * s.size <= 2 * (s.mask + 1), b"store: a table is too full")
    expect((s.old == NULL) == (s.old_left == 0), b"store: the table before is lost")
    if s.dues != NULL:
        expect(due_check(s.dues, NULL) == s.expiring, b"store: there are more deadlines than keys with one")
    expect(
        s.next_deadline == (first.deadline if first != NULL else 0) and (s.dues != NULL) == (s.expiring > 0),
        b"store: the next deadline is wrong")
