# The table of a store, with open addressing. Growing and clearing proceed in steps with a bounded number of slots, so
# that applying a value never takes long.
#
# 1. A slot is 0 (empty) or says where an entry is (Slot). Every slot of `slots` from an entry's home to its place is in
#    use.
# 2. At most two thirds of the slots are in use, including those reserved for the entries of `old`.
# 3. Once five eighths of the slots are in use, `next` is the table for the next growth. Its first `next_ready` bytes
#    are zeros: clearing all pages of a large table at once takes too long.
# 4. While the table grows or shrinks, `old` is the previous one. Its entries are moved from its end on; `old_left`
#    slots are left. A key is in one of the two tables. Nothing is added to `old`. A deletion there leaves SLOT_GONE;
#    look-ups treat SLOT_GONE and all slots from `old_left` on as in use.
# 5. All entries of `old` are moved before the number of keys makes the table grow or shrink again. So the size of the
#    table depends only on the keys that came and went, not on the work between values.

cdef enum:
    FDB_CLEARED = 512  # bytes of `next` that each new key clears

    SLOT_FAR = 15      # mask: slots between an entry's home and its place; 15: that many or more, only the entry knows
    SLOT_GONE = 1      # an entry of `old` was deleted
    SLOT_HASH_AT = 48  # the 16 highest bits are those of the key's hash; the others are the address of the entry

ctypedef uint64_t Slot

assert sizeof(Slot) == SLOT_BYTES

# A table that was cleared. Its entries are freed step by step.
cdef struct Junk:
    Junk *next     # the table cleared before this one
    Slot *slots    # NULL once all are freed
    size_t bytes   # of the slots
    size_t left    # slots still to be freed, from the first one on
    DueNode *dues  # its keys by deadline

# Work since the start, besides the operations themselves.
cdef struct Work:
    uint64_t added    # new keys
    uint64_t moved    # slots of a table that grows
    uint64_t swept    # slots of tables that were cleared
    uint64_t removed  # keys that were due
    uint64_t bytes    # of the removed keys

cdef struct Fault  # in store/fault.pyx

cdef struct Failure:  # a command of a MultiOp whose reply is an error
    uint32_t part     # its index among those that were executed
    char error[12]    # the beginning of the reply, with the code

# What the stores of all databases share.
cdef struct Shared:
    uint64_t time_ms     # the time in force: keys due by then are hidden
    uint64_t epoch       # number of masterships so far (PML 5.3)
    uint64_t least_ms    # no reply of this epoch shows an earlier time: former masters may have shown this one
    uint64_t stamp       # writes so far
    uint64_t uncounted   # those of them before versions were counted; the largest number: they are not counted yet
    uint64_t memory      # bytes that all stores need: the sum over theirs
    uint64_t kept_bytes  # of entries that the snapshot keeps, with SNAPSHOT_KEPT_ENTRY for each, and of cleared stores
    uint64_t kept_max    # its budget for them
    Created created      # when keys were created
    Junk *junk           # cleared tables; NULL: none
    Blocks blocks        # memory to be returned
    Edits edits          # of long values
    Work work            # done since the start
    uint64_t hits        # reads by clients that found their key
    uint64_t misses      # reads by clients that did not
    Buf failures         # of the last MultiOp: a Failure for each
    uint64_t changes     # by writes, as Redis counts them: a MSET has several
    uint64_t choices     # by RANDOMKEY
    Fault *fault         # of the memory; NULL: none was found
    bint flipped         # a test has changed the memory: a debugging build must not end the process

cdef struct Snapshot  # in store/snapshot.pyx
cdef struct Store:
    Shared *shared          # with the other databases
    uint64_t seed           # of the keys' hashes
    uint32_t number         # of the database; SWAPDB changes it
    Slot *slots             # the table
    size_t mask             # number of slots - 1; the number is a power of two
    uint64_t size           # entries
    uint64_t longest        # bytes of the longest key so far
    uint64_t state_sum      # over all entries, in any order; see db_settle
    uint64_t clears         # how often all keys were removed
    uint64_t next_deadline  # the earliest; 0: none
    Slot *next              # the next, larger table, while it is prepared
    size_t next_ready       # bytes of it that are cleared
    Slot *old               # the previous table, while its slots are moved
    size_t old_mask         # `mask` of the previous table
    size_t old_left         # slots still to be moved, from the first one on
    DueNode *dues           # entries by deadline
    uint64_t expiring       # entries with a deadline
    uint64_t memory         # bytes that this store needs: entries, tables and deadlines
    Snapshot *snapshot      # its part of the one under way, NULL: none


cdef inline void db_weigh(Store *s, size_t more, size_t less) noexcept nogil:
    # Count memory that the store needs now, and other memory that it does not need any more.
    s.memory += more - less
    s.shared.memory += more - less


cdef inline void *db_take_block(Store *s, size_t size, size_t counted) noexcept nogil:
    # Allocate a block for an entry or a table, and count it.
    db_weigh(s, counted, 0)
    return blocks_allocate(&s.shared.blocks, size)


cdef inline void db_free_block(Store *s, void *block, size_t size, size_t counted) noexcept nogil:
    db_weigh(s, 0, counted)
    blocks_free(&s.shared.blocks, block, size)


cdef void db_new_slots(Store *s, size_t count) noexcept nogil:
    # Give the store an empty table. The caller has taken the last one.
    db_weigh(s, count * sizeof(Slot), 0)
    s.slots = <Slot *>blocks_allocate_zeroed(&s.shared.blocks, count * sizeof(Slot))
    s.mask = count - 1


cdef inline void db_free_slots(Store *s, Slot *slots, size_t count) noexcept nogil:
    db_free_block(s, slots, count * sizeof(Slot), count * sizeof(Slot))


# Slots.
cdef inline Entry *slot_entry(Slot slot) noexcept nogil:
    # Return the entry, or NULL if the slot is empty or its entry is gone.
    return <Entry *><size_t>(slot & <uint64_t>0xFFFFFFFFFFF0)


cdef inline void slot_set(Slot *slot, const Entry *entry) noexcept nogil:
    # Say that the slot's entry is here now. Addresses have up to 48 bits, and blocks begin at multiples of 16.
    expect(not <uint64_t><size_t>entry & ~<uint64_t>0xFFFFFFFFFFF0, b"store: an address does not fit into a slot")
    slot[0] = slot[0] & ~<uint64_t>0xFFFFFFFFFFF0 | <uint64_t><size_t>entry


cdef inline void slot_fill(Slot *slot, const Entry *entry, uint64_t hash, size_t distance) noexcept nogil:
    slot[0] = hash >> SLOT_HASH_AT << SLOT_HASH_AT | u64_min(distance, SLOT_FAR)
    slot_set(slot, entry)


cdef inline uint64_t db_hash(const Store *s, const char *key, size_t size) noexcept nogil:
    return xxh64(key, size, s.seed)


cdef inline uint64_t db_hash_of(const Store *s, const Entry *entry) noexcept nogil:
    if entry.facts & ENTRY_LONG:
        return xx_u64(db_key(entry) - ENTRY_LONG)
    return db_hash(s, db_key(entry), db_key_size(entry))


cdef inline bint slot_holds(Store *s, Slot slot, const char *key, size_t size, uint64_t hash) noexcept nogil:
    # Whether a slot that is in use has this key. The hash usually rules out others, without a look at their entries.
    if (slot ^ hash) >> SLOT_HASH_AT:
        return False
    if entry_holds(slot_entry(slot), key, size):
        return True
    db_compare_slot(s, slot)   # it may have had this key
    return False


cdef inline size_t slot_home(const Store *s, const Slot *slots, size_t mask, size_t at) noexcept nogil:
    # Return where the search for the key begins that this slot of a table has.
    cdef size_t distance = slots[at] & SLOT_FAR
    return (at - distance if distance < SLOT_FAR else db_hash_of(s, slot_entry(slots[at]))) & mask


cdef Slot *db_old_slot(Store *s, const char *key, size_t size, uint64_t hash) noexcept nogil:
    # Return the slot of the key in the previous table, or NULL. A probe that reaches the end of the table continues at
    # its beginning.
    cdef size_t at = hash & s.old_mask, _
    for _ in range(s.old_left):
        if at >= s.old_left:
            at = 0
        if not s.old[at]:
            return NULL
        if s.old[at] != SLOT_GONE and slot_holds(s, s.old[at], key, size, hash):
            return &s.old[at]
        at += 1
    return NULL


cdef inline Slot *db_slot_of(Store *s, const char *key, size_t size, uint64_t hash) noexcept nogil:
    # Return the slot of the key, hidden or not, or else the empty slot where it belongs.
    cdef size_t i = hash & s.mask
    cdef Slot *other
    while s.slots[i]:
        if slot_holds(s, s.slots[i], key, size, hash):
            return &s.slots[i]
        i = (i + 1) & s.mask
    if s.old != NULL:
        other = db_old_slot(s, key, size, hash)
        if other != NULL:
            return other
    return &s.slots[i]


cdef void db_empty_slot(Store *s, Slot *slot) noexcept nogil:
    # In the current table later entries move up, so that invariant 1 holds without tombstones.
    cdef size_t hole, i, gap, distance
    if s.old != NULL and s.old <= slot < s.old + s.old_left:
        slot[0] = SLOT_GONE
        return
    hole = i = <size_t>(slot - s.slots)
    while True:
        i = (i + 1) & s.mask
        if not s.slots[i]:
            break
        # The entry at i may fill the hole unless its home lies after the hole.
        gap = (i - hole) & s.mask
        distance = (i - slot_home(s, s.slots, s.mask, i)) & s.mask
        if distance >= gap:
            s.slots[hole] = s.slots[i] & ~<uint64_t>SLOT_FAR | u64_min(distance - gap, SLOT_FAR)
            hole = i
    s.slots[hole] = 0


cdef void db_begin(Store *s) noexcept nogil:
    # Begin with the smallest table.
    db_new_slots(s, SLOTS_OF_STORE_MIN)


# Tables that were cleared.
cdef void db_abandon(Shared *shared, Slot *slots, size_t count, size_t left, DueNode *dues) noexcept nogil:
    cdef Junk *junk = <Junk *>blocks_allocate(&shared.blocks, sizeof(Junk))
    junk.slots = slots
    junk.bytes = count * sizeof(Slot)
    junk.left = left
    junk.dues = dues
    junk.next = shared.junk
    shared.junk = junk


cdef size_t db_sweep(Shared *shared, size_t count, size_t bytes) noexcept nogil:
    # Free the entries in the next `count` slots of cleared tables, or fewer once `bytes` are freed. Return the number
    # of slots.
    cdef Junk *junk = shared.junk
    cdef Entry *entry
    cdef size_t swept = 0, freed = 0, room
    while junk != NULL and swept < count and freed < bytes:
        swept += 1
        junk.left -= 1
        if junk.left >= FDB_AHEAD_SLOTS:
            db_prefetch(slot_entry(junk.slots[junk.left - FDB_AHEAD_SLOTS]))
        entry = slot_entry(junk.slots[junk.left])
        if entry != NULL:
            room = entry_room(entry)
            freed += room
            db_forget_edit(shared, entry)
            blocks_release_swept(&shared.blocks, entry, room)
        if junk.dues != NULL:   # there are fewer leaves than slots
            due_free_leaf(&junk.dues)
        if not junk.left:
            blocks_free(&shared.blocks, junk.slots, junk.bytes)
            while shared.fault != NULL and junk.dues != NULL:   # its deadlines may be wrong
                due_free_leaf(&junk.dues)
            expect(junk.dues == NULL, b"the deadlines of a cleared table are more than its slots")
            shared.junk = junk.next
            blocks_free(&shared.blocks, junk, sizeof(Junk))
            junk = shared.junk
    return swept


cdef void db_give_back(Shared *shared) noexcept nogil:
    # Return all memory at once that turns would return in steps. This takes long: no client or peer must be waiting.
    db_sweep(shared, <size_t>-1, <size_t>-1)
    blocks_bury(&shared.blocks, <size_t>-1)
    while blocks_are_loose(&shared.blocks):
        blocks_hollow(&shared.blocks)


cdef inline size_t db_next_bytes(Store *s) noexcept nogil:
    return 2 * (s.mask + 1) * sizeof(Slot)


cdef void db_clear(Store *s) noexcept nogil:
    # Remove all keys. The caller sweeps some slots, too, so that cleared ones do not accumulate.
    if s.old == NULL and not s.size and s.mask + 1 == SLOTS_OF_STORE_MIN:
        return
    s.shared.changes += s.size
    s.clears += 1
    if not snapshot_holds_tables(s):
        db_abandon_tables(s, s.slots, s.mask, s.dues, s.old, s.old_mask, s.old_left)
    if s.next != NULL:
        db_free_slots(s, s.next, 2 * (s.mask + 1))
    s.old = s.next = NULL
    s.old_left = s.next_ready = 0
    s.dues = NULL
    s.size = s.longest = s.expiring = s.state_sum = s.next_deadline = 0
    db_weigh(s, 0, s.memory)   # the entries and tables are soon freed
    db_begin(s)


# Growth.
cdef size_t db_move(Store *s, size_t count) noexcept nogil:
    # Move the entries in the last `count` slots of the previous table. Return the number of slots. Each entry is a
    # cache miss, so those for the next calls are fetched as well.
    cdef Entry *entry
    cdef uint64_t hash
    cdef size_t to, moved = 0
    while s.old_left and moved < count:
        moved += 1
        s.old_left -= 1
        if s.old_left >= FDB_AHEAD_SLOTS:
            db_prefetch(slot_entry(s.old[s.old_left - FDB_AHEAD_SLOTS]))
        entry = slot_entry(s.old[s.old_left])
        if entry != NULL:
            db_compare_slot(s, s.old[s.old_left])   # afterwards it would fit its new slot
            hash = db_hash_of(s, entry)
            to = hash & s.mask
            while s.slots[to]:
                to = (to + 1) & s.mask
            slot_fill(&s.slots[to], entry, hash, (to - hash) & s.mask)
    if s.old != NULL and not s.old_left:
        db_free_slots(s, s.old, s.old_mask + 1)
        s.old = NULL
    return moved


cdef inline bint db_shrinks(const Store *s) noexcept nogil:
    return s.old != NULL and s.old_mask > s.mask


cdef inline uint64_t db_visited(const Store *s) noexcept nogil:
    # Return how many slots have the keys with the same home: more than one while the table shrinks.
    return (s.old_mask + 1) // (s.mask + 1) if db_shrinks(s) else 1


cdef void db_make_less(Store *s) noexcept nogil:
    # A key was removed.
    cdef size_t size = (s.mask + 1) // SHRUNK_PART
    if not s.size:
        db_clear(s)
        blocks_loosen(&s.shared.blocks)
    elif s.old != NULL:
        db_move(s, SPARSE_MOVED if db_shrinks(s) else MOVED_SLOTS)
    elif SPARSE_SLOTS * s.size <= s.mask:
        if s.next != NULL:
            db_free_slots(s, s.next, 2 * (s.mask + 1))
        s.next = NULL
        s.next_ready = 0
        s.old, s.old_mask, s.old_left = s.slots, s.mask, s.mask + 1
        db_new_slots(s, size)


cdef void db_prepare(Store *s) noexcept nogil:
    # Runs with each new key once five eighths of the slots are in use. The keys that follow before the growth, one for
    # 24 slots, clear more than the 16 bytes for each slot. Earlier, the memory would be wasted in many stores.
    cdef size_t size = u64_min(FDB_CLEARED, db_next_bytes(s) - s.next_ready)
    if s.next == NULL:
        s.next = <Slot *>db_take_block(s, db_next_bytes(s), db_next_bytes(s))
    memset(<char *>s.next + s.next_ready, 0, size)
    s.next_ready += size


cdef void db_grow(Store *s) noexcept nogil:
    expect(
        s.old == NULL and s.next != NULL and s.next_ready == db_next_bytes(s), b"the store grows before it is ready")
    s.old = s.slots
    s.old_mask = s.mask
    s.old_left = s.mask + 1
    s.slots = s.next
    s.mask = 2 * s.old_left - 1
    s.next = NULL
    s.next_ready = 0


cdef Slot *db_add_slot(Store *s, Slot *slot, const char *key, size_t size, uint64_t hash) noexcept nogil:
    # Prepare for a new key, and return the slot where its entry belongs. `slot` is the result of db_slot_of.
    cdef Shared *shared = s.shared
    if shared.junk != NULL:
        shared.work.swept += db_sweep(shared, SWEPT_SLOTS, <size_t>-1)
    if 8 * (s.size + 1) > 5 * (s.mask + 1):
        if s.next_ready < db_next_bytes(s):
            db_prepare(s)
        if 3 * (s.size + 1) > 2 * (s.mask + 1):
            db_grow(s)
    if s.old != NULL:
        if db_shrinks(s):
            db_move(s, SPARSE_MOVED)
        shared.work.moved += db_move(s, MOVED_SLOTS)
        slot = db_slot_of(s, key, size, hash)
    s.size += 1
    s.longest = u64_max(s.longest, size)
    shared.work.added += 1
    return slot
