# The table of a store, with open addressing. Growing and clearing proceed in steps with a bounded number of slots, so
# that applying a log entry never takes long.
#
# 1. A slot is 0 (empty) or says where an entry is (Slot). An entry's home is the slot where its probe starts. Every
#    slot of `slots` from there to the entry is in use.
# 2. At most two thirds of the slots are in use, including those reserved for the entries of `old`.
# 3. Once five eighths of the slots are in use, `next` is the table for the next growth. Its first `next_ready` bytes
#    are zeros: clearing all pages of a large table at once takes too long. It is freed below half of the slots.
# 4. While the table grows or shrinks, `old` is the previous one. Its entries are moved from its end on; `old_left`
#    slots are left. A key is in one of the two tables. Nothing is added to `old`. A deletion there leaves SLOT_GONE;
#    look-ups treat SLOT_GONE and all slots from `old_left` on as in use.
# 5. All entries of `old` are moved before the number of keys makes the table grow or shrink again. So the size of the
#    table depends only on the keys that came and went, not on the background work between log entries.
# 6. The `old` of a table that shrinks does not count as memory, like a cleared one: it is soon freed.

cdef enum:
    ZEROED_BYTES = 512  # bytes of `next` that each new key clears

    SLOT_FAR = 15      # mask: slots between an entry's home and its place; 15: that many or more, only the entry knows
    SLOT_GONE = 1      # an entry of `old` was deleted
    SLOT_HASH_AT = 48  # the 16 highest bits are those of the key's hash; the others are the address of the entry

assert sizeof(Slot) == SLOT_BYTES

cdef enum:
    FDB_AHEAD_SLOTS = 8    # how many operations ahead to prefetch the slot
    FDB_AHEAD_ENTRIES = 4  # how many operations ahead to prefetch the entry
    FDB_CACHED_SLOTS = 1 << 16  # a table of at most so many is mostly in the processor's caches
    FDB_AHEAD_ITEMS = 24   # how many items of one operation ahead to prefetch the slot; half as many for the entry

# A table that was cleared. Its entries are freed step by step.
cdef struct Garbage:
    Garbage *next       # the table cleared before this one
    Slot *slots         # NULL once all are freed
    size_t bytes        # of the slots
    size_t left         # slots still to be freed, from the first one on
    ExpiryNode *expiry  # its keys by deadline

cdef struct Kept  # in store/snapshot.pyx

# A key in the scan order.
cdef struct Found:
    uint64_t reversed   # bits of its hash
    const Entry *entry  # in a snapshot: as it was when that began
    Kept *head          # in a snapshot: has the head that the entry had; NULL: it still has that

cdef enum:  # which keys a scan lists
    SCAN_OWN = 0
    SCAN_ALL = 1
    SCAN_FOREIGN = 2  # also hidden ones

cdef struct Scan:
    int which       # SCAN_OWN and so on
    Buf found       # of Found: visible keys in order, and perhaps some of the next ones
    size_t count    # keys listed: the first ones of `found`
    uint64_t bytes  # of these keys
    uint64_t next   # the position where the next key may be; 0: nowhere
    uint64_t steps  # slots visited

cdef struct DbPrefetch:
    const char *next     # next operation or request whose slot to prefetch
    const char *end      # end of the row
    uint64_t hashes[16]  # of the keys whose slots were prefetched
    Store *stores[16]    # where they are
    uint32_t slots       # prefetched so far
    uint32_t entries     # prefetched so far
    uint32_t taken       # hashes that db_prefetched_hash has returned
    const Entry *verified  # the last one whose trees db_prefetch_member has followed

# Walks over the items of an operation, and prefetches for later ones if there are many.
cdef struct Items:
    const char *next  # the next item
    Store *store      # of the keys
    uint32_t left     # items whose slots are still to be prefetched, from `ahead.next` on
    DbPrefetch ahead  # of these


cdef inline void db_account(Store *s, size_t more, size_t less) noexcept nogil:
    # Add `more` bytes to the memory of the store, and subtract `less`.
    s.memory += more - less
    if s.number != SESSIONS_AT:   # they have their own bound
        s.shared.memory += more - less


cdef inline void *db_take_block(Store *s, size_t size, size_t counted) noexcept nogil:
    # Allocate a block for an entry or a table, and count it.
    db_account(s, counted, 0)
    return blocks_allocate(&s.shared.blocks, size)


cdef inline void db_free_block(Store *s, void *block, size_t size, size_t counted) noexcept nogil:
    db_account(s, 0, counted)
    blocks_free(&s.shared.blocks, block, size)


cdef void db_new_slots(Store *s, size_t count) noexcept nogil:
    # Give the store an empty table. The caller owns the previous one.
    db_account(s, count * sizeof(Slot), 0)
    s.slots = <Slot *>blocks_allocate_zeroed(&s.shared.blocks, count * sizeof(Slot))
    pages_prefer_huge(s.slots, count * sizeof(Slot))
    s.mask = count - 1


cdef inline void db_free_slots(Store *s, Slot *slots, size_t count) noexcept nogil:
    db_free_block(s, slots, count * sizeof(Slot), count * sizeof(Slot))


cdef uint64_t db_table_memory(const Store *s) noexcept nogil:
    # Return the bytes of the tables and of the deadlines in order.
    cdef uint64_t slots = s.mask + 1
    if s.old != NULL and not db_shrinks(s):
        slots += s.old_mask + 1
    if s.next != NULL:
        slots += 2 * (s.mask + 1)
    return slots * sizeof(Slot) + s.expiring * DUE_BYTES


# Slots.
cdef inline Entry *slot_entry(Slot slot) noexcept nogil:
    # Return the entry, or NULL if the slot is empty or its entry is gone.
    return <Entry *><size_t>(slot & <uint64_t>0xFFFFFFFFFFF0)


cdef inline void slot_set(Slot *slot, const Entry *entry) noexcept nogil:
    # Say that the slot's entry is here now. Addresses have up to 48 bits, and blocks begin at multiples of 16.
    expect(not <uint64_t><size_t>entry & ~<uint64_t>0xFFFFFFFFFFF0, b"store: an address must fit into a slot")
    slot[0] = slot[0] & ~<uint64_t>0xFFFFFFFFFFF0 | <uint64_t><size_t>entry


cdef inline void slot_fill(Slot *slot, const Entry *entry, uint64_t hash, size_t distance) noexcept nogil:
    slot[0] = hash >> SLOT_HASH_AT << SLOT_HASH_AT | u64_min(distance, SLOT_FAR)
    slot_set(slot, entry)


cdef inline uint64_t db_hash(const Store *s, const char *key, size_t size) noexcept nogil:
    return xxh64(key, size, s.seed)


cdef inline uint64_t db_hash_of(const Store *s, const Entry *entry) noexcept nogil:
    if entry.meta & ENTRY_LONG:
        return xx_u64(db_key(entry) - ENTRY_LONG)
    return db_hash(s, db_key(entry), db_key_size(entry))


cdef inline bint slot_holds(Store *s, Slot slot, const char *key, size_t size, uint64_t hash) noexcept nogil:
    # Whether a slot that is in use has this key. The hash usually rules out others, without a look at their entries.
    if (slot ^ hash) >> SLOT_HASH_AT:
        return False
    if entry_holds(slot_entry(slot), key, size):
        return True
    db_verify_slot(s, slot)   # it may have had this key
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


# Tables that were cleared.
cdef void db_abandon(Shared *shared, Slot *slots, size_t count, size_t left, ExpiryNode *expiry) noexcept nogil:
    cdef Garbage *garbage = <Garbage *>blocks_allocate(&shared.blocks, sizeof(Garbage))
    garbage.slots = slots
    garbage.bytes = count * sizeof(Slot)
    garbage.left = left
    garbage.expiry = expiry
    garbage.next = shared.garbage
    shared.garbage = garbage


cdef void db_abandon_tables(
    Store *s, Slot *slots, size_t mask, ExpiryNode *expiry, Slot *old, size_t old_mask, size_t old_left
) noexcept nogil:
    db_abandon(s.shared, slots, mask + 1, mask + 1, expiry)
    if old != NULL:
        db_abandon(s.shared, old, old_mask + 1, old_left, NULL)


cdef size_t db_sweep(Shared *shared, size_t count, size_t bytes) noexcept nogil:
    # Free the entries in the next `count` slots of cleared tables, or fewer once `bytes` are freed. Return the number
    # of slots.
    cdef Garbage *garbage = shared.garbage
    cdef Entry *entry
    cdef size_t swept = 0, freed = 0, room
    while garbage != NULL and swept < count and freed < bytes:
        swept += 1
        garbage.left -= 1
        if garbage.left >= FDB_AHEAD_SLOTS:
            db_prefetch(slot_entry(garbage.slots[garbage.left - FDB_AHEAD_SLOTS]))
        entry = slot_entry(garbage.slots[garbage.left])
        if entry != NULL:
            room = entry_room(entry)
            freed += room
            db_forget_edit(shared, entry)
            if entry.meta & ENTRY_TREES:
                trees_drop(&shared.forest, entry_trees(entry))
            blocks_free_swept(&shared.blocks, entry, room)
        if garbage.expiry != NULL:   # there are fewer leaves than slots
            expiry_free_leaf(&garbage.expiry)
        if not garbage.left:
            blocks_free(&shared.blocks, garbage.slots, garbage.bytes)
            while shared.fault != NULL and garbage.expiry != NULL:   # its deadlines may be wrong
                expiry_free_leaf(&garbage.expiry)
            expect(garbage.expiry == NULL, b"store: a cleared table's expiry tree must be freed with its slots")
            shared.garbage = garbage.next
            blocks_free(&shared.blocks, garbage, sizeof(Garbage))
            garbage = shared.garbage
    return swept


cdef void db_give_back(Shared *shared) noexcept nogil:
    # Return all memory at once that turns would return in steps. This takes long: no client or peer must be waiting.
    db_sweep(shared, <size_t>-1, <size_t>-1)
    while forest_has_garbage(&shared.forest):
        forest_sweep(&shared.forest, TIDIED_BYTES)
    blocks_free_waiting(&shared.blocks, <size_t>-1)
    blocks_release(&shared.blocks, <size_t>-1)
    while blocks_need_trim(&shared.blocks):
        blocks_trim(&shared.blocks, False)


cdef inline size_t db_next_bytes(Store *s) noexcept nogil:
    return 2 * (s.mask + 1) * sizeof(Slot)


cdef void db_clear(Store *s) noexcept nogil:
    # Remove all keys. The caller sweeps some slots, too, so that cleared ones do not accumulate.
    journal_end(s)
    if s.old == NULL and not s.size and s.mask + 1 == SLOTS_OF_STORE_MIN:
        return
    s.shared.changes += s.size
    s.clears += 1
    if not snapshot_holds_tables(s):
        db_abandon_tables(s, s.slots, s.mask, s.expiry, s.old, s.old_mask, s.old_left)
    if s.next != NULL:
        db_free_slots(s, s.next, 2 * (s.mask + 1))
    s.old = s.next = NULL
    s.old_left = s.next_ready = 0
    s.expiry = NULL
    if s.by_field.node != NULL:
        child_drop(&s.shared.forest, &s.by_field)
        memset(&s.by_field, 0, sizeof(TreeChild))
    s.size = s.longest = s.expiring = s.state_sum = s.excess = s.next_deadline = s.next_field = s.stored = 0
    db_account(s, 0, s.memory)   # the entries and tables are soon freed
    db_new_slots(s, SLOTS_OF_STORE_MIN)


# Growth.
cdef size_t db_move(Store *s, size_t count) noexcept nogil:
    # Move the entries in the last `count` slots of the previous table. Return the number of slots. Each entry is a
    # cache miss, so those for the next calls are fetched as well.
    cdef Entry *entry
    cdef uint64_t hash
    cdef size_t to, size, moved = 0
    while s.old_left and moved < count:
        moved += 1
        s.old_left -= 1
        if s.old_left >= FDB_AHEAD_SLOTS:
            db_prefetch(slot_entry(s.old[s.old_left - FDB_AHEAD_SLOTS]))
        entry = slot_entry(s.old[s.old_left])
        if entry != NULL:
            db_verify_slot(s, s.old[s.old_left])   # afterwards it would fit its new slot
            hash = db_hash_of(s, entry)
            to = hash & s.mask
            while s.slots[to]:
                to = (to + 1) & s.mask
            slot_fill(&s.slots[to], entry, hash, (to - hash) & s.mask)
    if s.old != NULL and not s.old_left:
        size = (s.old_mask + 1) * sizeof(Slot)
        db_free_block(s, s.old, size, 0 if db_shrinks(s) else size)
        s.old = NULL
    return moved


cdef inline bint db_shrinks(const Store *s) noexcept nogil:
    return s.old != NULL and s.old_mask > s.mask


cdef inline uint64_t db_visited(const Store *s) noexcept nogil:
    # Return how many homes hold the keys of one home of the current table: more than one while the table shrinks.
    return (s.old_mask + 1) // (s.mask + 1) if db_shrinks(s) else 1


cdef void db_after_removal(Store *s) noexcept nogil:
    # Continue or begin to shrink the table after a key was removed.
    cdef size_t size = (s.mask + 1) // SHRUNK_PART
    if db_unlikely(s.next != NULL) and 2 * s.size <= s.mask:
        db_free_slots(s, s.next, 2 * (s.mask + 1))
        s.next = NULL
        s.next_ready = 0
    if not s.size:
        db_clear(s)
        blocks_begin_trim(&s.shared.blocks)
    elif s.old != NULL:
        db_move(s, SPARSE_MOVED if db_shrinks(s) else MOVED_SLOTS)
    elif SPARSE_SLOTS * s.size <= s.mask:
        s.old, s.old_mask, s.old_left = s.slots, s.mask, s.mask + 1
        db_account(s, 0, s.old_left * sizeof(Slot))
        db_new_slots(s, size)


cdef uint64_t db_slots_with(const Store *s, uint64_t keys) noexcept nogil:
    # Return the slots of the table and of the next one, once removals have left that many keys.
    cdef uint64_t slots = s.mask + 1
    if s.next != NULL and 2 * keys >= slots:
        return 3 * slots
    while SPARSE_SLOTS * keys < slots and slots > SLOTS_OF_STORE_MIN:
        slots = u64_max(slots // SHRUNK_PART, SLOTS_OF_STORE_MIN)
    return slots


cdef inline uint64_t db_tables_freed(const Store *s, uint64_t leaving) noexcept nogil:
    # Return the bytes of tables that the removal of one more key frees, after so many have left.
    if leaving >= s.size:
        return 0
    return sizeof(Slot) * (db_slots_with(s, s.size - leaving) - db_slots_with(s, s.size - leaving - 1))


cdef void db_prepare(Store *s) noexcept nogil:
    # Runs with each new key once five eighths of the slots are in use. The keys that follow before the growth, one for
    # 24 slots, clear more than the 16 bytes for each slot. Earlier, the memory would be wasted in many stores.
    cdef size_t size = u64_min(ZEROED_BYTES, db_next_bytes(s) - s.next_ready)
    if s.next == NULL:
        s.next = <Slot *>db_take_block(s, db_next_bytes(s), db_next_bytes(s))
        pages_prefer_huge(s.next, db_next_bytes(s))
    memset(<char *>s.next + s.next_ready, 0, size)
    s.next_ready += size


cdef void db_grow(Store *s) noexcept nogil:
    expect(
        s.old == NULL and s.next != NULL and s.next_ready == db_next_bytes(s), b"store: growth needs a prepared table")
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
    if shared.garbage != NULL:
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


cdef uint64_t db_ceiling(const Store *s, uint64_t limit, uint64_t *memory) noexcept nogil:
    # Return how many keys it takes without a table that exceeds the limit; `memory` is that of all with that table. New
    # keys count as the average of the present ones. A table that is small beside the limit always fits.
    cdef uint64_t slots = (s.mask + 1) * (2 if s.next != NULL else 1), each
    debug_expect(s.size > 0, b"store: an average needs keys")
    each = u64_min((s.memory - db_table_memory(s) + s.expiring * DUE_BYTES) // s.size, CEILING_ENTRY_BYTES_MAX)
    while True:
        memory[0] = s.shared.memory - s.memory + 5 * slots // 8 * each + 3 * sizeof(Slot) * slots
        if memory[0] > limit and 2 * sizeof(Slot) * slots > limit // GROWN_SHARE:
            return 5 * slots // 8
        slots *= 2


cdef void db_reserve(Store *s, uint64_t keys) noexcept nogil:
    # Make the table of an empty store as large as it would have grown with that many keys.
    cdef size_t count = SLOTS_OF_STORE_MIN
    while 3 * keys > 2 * count:
        count *= 2
    db_free_slots(s, s.slots, s.mask + 1)
    db_new_slots(s, count)


# The scan order: by the hashes of the keys with their bits reversed, then by the keys. It does not depend on the size
# of the table, so a position in it stays valid after a resize, and on other replicas. All keys with the same home are
# neighbours. So the homes are visited in this order, in both tables, and only the few keys of each are sorted.
cdef inline uint64_t bits_reversed(uint64_t x) noexcept nogil:
    x = (x >> 1 & <uint64_t>0x5555555555555555) | (x & <uint64_t>0x5555555555555555) << 1
    x = (x >> 2 & <uint64_t>0x3333333333333333) | (x & <uint64_t>0x3333333333333333) << 2
    x = (x >> 4 & <uint64_t>0x0F0F0F0F0F0F0F0F) | (x & <uint64_t>0x0F0F0F0F0F0F0F0F) << 4
    x = (x >> 8 & <uint64_t>0x00FF00FF00FF00FF) | (x & <uint64_t>0x00FF00FF00FF00FF) << 8
    x = (x >> 16 & <uint64_t>0x0000FFFF0000FFFF) | (x & <uint64_t>0x0000FFFF0000FFFF) << 16
    return x >> 32 | x << 32


cdef int found_compare(const void *a, const void *b) noexcept nogil:
    cdef const Found *one = <const Found *>a
    cdef const Found *other = <const Found *>b
    if one.reversed != other.reversed:
        return -1 if one.reversed < other.reversed else 1
    return keys_compare(db_key(one.entry), db_key_size(one.entry), db_key(other.entry), db_key_size(other.entry))


cdef inline bint scan_is_home(Store *s, const Slot *slots, size_t mask, size_t at, size_t home) noexcept nogil:
    # Whether the entry of this slot has that home. Far from its home only its key says so, and that may have changed.
    if db_unlikely(slots[at] & SLOT_FAR == SLOT_FAR):
        db_verify_slot(s, slots[at])
    return slot_home(s, slots, mask, at) == home


cdef void scan_entry(Store *s, Scan *scan, Slot slot, size_t home, uint64_t first) noexcept nogil:
    # Note the key of an entry if it is visible, has this home, and is not before the first position.
    cdef const Entry *entry = slot_entry(slot)
    cdef uint64_t hash = db_hash_of(s, entry)
    cdef Found found
    if db_unlikely((slot ^ hash) >> SLOT_HASH_AT or entry.meta & ENTRY_LONG):   # a key that changed would be left out
        db_verify_slot(s, slot)
    found.reversed = bits_reversed(hash)
    found.entry = entry
    found.head = NULL
    if hash & s.mask != home or found.reversed < first:
        return
    if scan.which != SCAN_ALL and (
        cluster_is_foreign(&s.shared.cluster, db_key(entry), db_key_size(entry)) != (scan.which == SCAN_FOREIGN)
    ):
        return
    if scan.which == SCAN_FOREIGN or not db_hides(s, entry, hash):
        buf_add(&scan.found, &found, sizeof(Found))


cdef inline void scan_home(Store *s, Scan *scan, size_t home, uint64_t first) noexcept nogil:
    # Find the keys with this home, in order.
    cdef size_t before = buf_size(&scan.found), at = home, old_home = home & s.old_mask, count, _
    cdef Found *found
    while s.slots[at]:
        scan.steps += 1
        if scan_is_home(s, s.slots, s.mask, at, home):
            scan_entry(s, scan, s.slots[at], home, first)
        at = (at + 1) & s.mask
    while s.old != NULL and old_home <= s.old_mask:
        at = old_home
        for _ in range(s.old_left):   # as in db_old_slot
            if at >= s.old_left:
                at = 0
            if not s.old[at]:
                break
            scan.steps += 1
            if s.old[at] != SLOT_GONE and scan_is_home(s, s.old, s.old_mask, at, old_home):
                scan_entry(s, scan, s.old[at], home, first)
            at += 1
        old_home += s.mask + 1
    count = (buf_size(&scan.found) - before) // sizeof(Found)
    found = <Found *>(scan.found.data + scan.found.start + before) if count else NULL
    if count > 2:
        qsort(found, count, sizeof(Found), found_compare)
    elif count == 2 and found_compare(found, found + 1) > 0:
        found[0], found[1] = found[1], found[0]


cdef inline const Found *scan_found(const Scan *scan) noexcept nogil:
    return <const Found *>(scan.found.data + scan.found.start)


cdef inline uint64_t found_cursor(const Found *found) noexcept nogil:
    return found.reversed >> SCAN_COUNT_BITS


cdef inline bint scan_take(Scan *scan, uint64_t count, uint64_t bytes_max) noexcept nogil:
    # List the keys found until there are enough. Return whether there are, and another one follows.
    cdef const Found *found = scan_found(scan)
    cdef size_t total = buf_size(&scan.found) // sizeof(Found)
    cdef uint64_t cursor
    while scan.count < total:
        cursor = found_cursor(&found[scan.count])
        if (scan.count >= count or scan.bytes >= bytes_max) and cursor != found_cursor(&found[scan.count - 1]):
            scan.next = cursor << SCAN_COUNT_BITS
            return True
        scan.bytes += db_key_size(found[scan.count].entry)
        scan.count += 1
    return False


cdef inline int scan_shift(const Store *s) noexcept nogil:
    # Return how many low bits of a position do not belong to the home.
    return 64 - <int>bits_in_word(s.mask)


cdef inline size_t scan_next_home(size_t mask, size_t before, uint64_t at) noexcept nogil:
    # Return the home with that number, from the one before it: the same bits change as in the number, from the top.
    return before ^ mask ^ mask >> 1 + u64_trailing_zeros(at)


cdef void db_scan(
    Store *s, Scan *scan, uint64_t first, uint64_t count, uint64_t bytes_max, uint64_t slots
) noexcept nogil:
    # List visible keys from a position on, up to `count` in all and until they have `bytes_max` bytes, in that many
    # homes. Keys that share the visible part of a cursor stay together. Many keys with equal hashes may end this
    # earlier.
    cdef int shift = scan_shift(s)
    cdef uint64_t at = first >> shift, end = u64_min(at + slots, s.mask + 1)
    cdef uint64_t steps_max = scan.steps + SCAN_STEPS_EACH * slots + SCAN_SLOTS_MAX
    cdef size_t home = bits_reversed(at) >> shift
    cdef size_t near = bits_reversed(at + FDB_AHEAD_ENTRIES) >> shift
    cdef size_t far = bits_reversed(at + FDB_AHEAD_SLOTS) >> shift
    while at < end and scan.steps < steps_max:
        db_prefetch(&s.slots[far])   # as in snapshot_prefetch
        db_prefetch(slot_entry(s.slots[near]))
        if s.slots[home] or s.old != NULL:
            scan_home(s, scan, home, first)
            if scan_take(scan, count, bytes_max):
                return
        at += 1
        home = scan_next_home(s.mask, home, at)
        near = scan_next_home(s.mask, near, at + FDB_AHEAD_ENTRIES)
        far = scan_next_home(s.mask, far, at + FDB_AHEAD_SLOTS)
    scan.next = at << shift   # 0 at the end


# Prefetching for a series of operations. In a large store each look-up is a cache miss, and these can overlap.
cdef inline void db_prefetch_slot(DbPrefetch *a, Store *s, const char *key, size_t size) noexcept nogil:
    a.hashes[a.slots & 15] = db_hash(s, key, size)
    a.stores[a.slots & 15] = s
    db_prefetch(&s.slots[a.hashes[a.slots & 15] & s.mask])
    a.slots += 1


cdef inline void db_prefetch_head(const char *entry) noexcept nogil:
    db_prefetch(entry)
    db_prefetch(entry + 64)
    db_prefetch(entry + 128)


cdef inline void db_prefetch_entry(DbPrefetch *a) noexcept nogil:
    cdef Store *s = a.stores[a.entries & 15]
    if a.entries == a.slots:
        return
    db_prefetch_head(<const char *>slot_entry(s.slots[a.hashes[a.entries & 15] & s.mask]))
    a.entries += 1


cdef inline void db_prefetch_operation(Databases *all, DbPrefetch *a) noexcept nogil:
    cdef Item item
    if a.next >= a.end:
        return
    if db_op_count(a.next):
        db_item(a.next + OP_BYTES, &item)
        db_prefetch_slot(a, all.of[db_op_database(a.next)], item.key, item.key_size)
    a.next += db_op_size(a.next)


cdef void db_prefetch_begin(Databases *all, DbPrefetch *a, const char *first, const char *end) noexcept nogil:
    cdef int _
    a.next = first
    a.end = end
    a.slots = a.entries = a.taken = 0
    a.verified = NULL
    for _ in range(FDB_AHEAD_SLOTS):
        db_prefetch_operation(all, a)
    for _ in range(FDB_AHEAD_ENTRIES):
        db_prefetch_entry(a)


cdef inline void db_prefetch_step(Databases *all, DbPrefetch *a) noexcept nogil:
    # Call this before each operation.
    db_prefetch_operation(all, a)
    db_prefetch_entry(a)


cdef inline uint64_t db_prefetched_hash(DbPrefetch *a, const char *op) noexcept nogil:
    # Return the hash of the operation's first key, or 0 without one. Call this for each operation, or for none.
    if not db_op_count(op):
        return 0
    a.taken += 1
    return a.hashes[(a.taken - 1) & 15]


cdef void db_prefetch_item(Items *items) noexcept nogil:
    cdef Item item
    items.ahead.next = db_item(items.ahead.next, &item)
    items.left -= 1
    db_prefetch_slot(&items.ahead, items.store, item.key, item.key_size)
    if items.ahead.slots > FDB_AHEAD_ITEMS // 2:
        db_prefetch_entry(&items.ahead)


cdef inline void db_items(Items *items, Store *s, const char *first, uint32_t count) noexcept nogil:
    cdef int _
    items.next = items.ahead.next = first
    items.store = s
    items.left = count if count > FDB_AHEAD_ITEMS else 0
    items.ahead.slots = items.ahead.entries = 0
    for _ in range(FDB_AHEAD_ITEMS if items.left else 0):
        db_prefetch_item(items)
    if db_unlikely(count > 1 and s.mask >= FDB_CACHED_SLOTS) and count <= FDB_AHEAD_ITEMS:
        db_prefetch_few(s, first, count)


cdef void db_prefetch_few(Store *s, const char *at, uint32_t count) noexcept nogil:
    # Begin to load the entries of at most FDB_AHEAD_ITEMS items: first all slots, so that these waits overlap.
    cdef const Slot *slots[FDB_AHEAD_ITEMS]
    cdef Item item
    cdef uint32_t i
    for i in range(count):
        at = db_item(at, &item)
        slots[i] = &s.slots[db_hash(s, item.key, item.key_size) & s.mask]
        db_prefetch(slots[i])
    for i in range(count):
        db_prefetch_head(<const char *>slot_entry(slots[i][0]))


cdef inline void db_next_item(Items *items, Item *item) noexcept nogil:
    items.next = db_item(items.next, item)
    if items.left:
        db_prefetch_item(items)
