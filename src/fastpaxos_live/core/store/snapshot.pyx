# Snapshots (PML 5.5): all entries as they were when it began, in chunks, while the stores go on changing. Each store
# has a Snapshot of its own, and they are written in turn.
#
# Each entry has the stamp of the write that changed it last. An entry with a stamp from before the snapshot is still as
# it was then. Before it changes, the snapshot keeps it, in the cheapest way:
#
# * It takes over the block of an entry that is replaced or removed (db_hand_over).
# * It borrows a large entry whose deadline changes, and notes only the old head (db_keep_head). A later change of the
#   value, or the end of the entry, turns that loan into one of the other two.
# * It copies an entry that changes in place (db_keep). The copy of a large collection shares all nodes of its trees,
#   and counts those that the store gives up afterwards (snapshot_hold). It drops the members that are written.
#
# So it holds each entry at most once. The host watches how much that is, and throttles the snapshot less as it grows.
#
# Entries come in the scan order (store/table.pyx), so equal states give equal chunks. All keys whose hashes have the
# same low bits are neighbours in this order, and have their homes in every n-th slot.

cdef enum:
    LOADED_AHEAD = 16      # entries whose slots are fetched while earlier ones are added
    FREED_BYTES = 1 << 10  # of a kept entry take about as long to free as another small one

# An entry as it was when the snapshot began.
cdef struct Kept:
    Kept *next         # of the same list
    uint64_t reversed  # bits of its hash
    Entry *block       # has the entry; NULL: only the loan has its value
    Entry *loan        # the entry in the store, while that has the same value; NULL: it may not
    uint64_t check     # without a block: Entry.check as it was
    uint64_t meta      # without a block: Entry.meta as it was
    uint64_t deadline  # without a block: the deadline that the entry had
    uint64_t held      # bytes of the block's trees that the store has no more

cdef struct Snapshot:
    size_t parts        # a power of two; each has the entries whose hashes have the same low bits
    int shift           # 64 - how many low bits that are
    size_t part         # the next one, counted in the order of the snapshot
    uint64_t stamp      # of the last write before it
    uint64_t last       # bits reversed of the hash of the last entry written
    Buf last_key        # the key of that entry
    bint begun          # there is one
    bint over           # only the memory is still to be freed
    Kept **kept         # lists of entries still to be written, see snapshot_list
    Slot *slots         # the tables as they were when the store was cleared, NULL: it was not
    size_t mask         # this and the next four: as in Store
    Slot *old
    size_t old_mask
    size_t old_left
    ExpiryNode *expiry
    Buf found           # of Found: entries of the present part
    Buf chunk           # the chunk in progress
    uint32_t count      # entries in it
    uint64_t records    # of the next entry that are written, if that is a large collection
    uint64_t dropped    # of these, how many its copy has no more
    uint64_t sum        # over the entries still to be written, and those that are not wanted
    const uint8_t *wanted  # by slot, in an export; NULL: all entries are

# A part of a snapshot.
cdef struct Chunk:
    int section        # which section it belongs to
    uint32_t database  # of its entries
    uint32_t count     # of entries
    Buf data           # their bytes


cdef inline bint snapshot_lacks(const Snapshot *snapshot, uint64_t reversed, const Entry *entry) noexcept nogil:
    # Whether an entry with this hash is still to be written.
    if db_unlikely(snapshot.wanted != NULL) and not snapshot.wanted[key_slot(db_key(entry), db_key_size(entry))]:
        return False
    if not snapshot.begun or reversed != snapshot.last:
        return not snapshot.begun or snapshot.last < reversed
    return keys_compare(
        snapshot.last_key.data, buf_size(&snapshot.last_key), db_key(entry), db_key_size(entry)) < 0


cdef inline bint snapshot_is_over(const Store *s) noexcept nogil:
    return s.snapshot != NULL and s.snapshot.over


cdef inline bint snapshot_leaves_much(const Store *s) noexcept nogil:
    # Whether it is over, and one turn may not be enough to free it.
    return snapshot_is_over(s) and 2 * s.snapshot.parts + s.shared.kept_bytes // SNAPSHOT_KEPT_ENTRY > TIDIED_SLOTS


cdef void snapshot_begin(Store *s) noexcept nogil:
    # Begin with this store.
    cdef Snapshot *snapshot = <Snapshot *>memory_zeroed(sizeof(Snapshot))
    expect(s.snapshot == NULL, b"store: only one snapshot can be in progress")
    snapshot.parts = 1
    snapshot.sum = s.state_sum
    snapshot.shift = 64
    snapshot.stamp = s.shared.stamp
    while snapshot.parts * SNAPSHOT_PART_SLOTS <= s.mask:
        snapshot.parts *= 2
        snapshot.shift -= 1
    snapshot.kept = <Kept **>memory_zeroed(2 * snapshot.parts * sizeof(Kept *))
    s.snapshot = snapshot


cdef inline Kept **snapshot_list(const Snapshot *snapshot, uint64_t hash, bint loans) noexcept nogil:
    # Each part has two lists, so that the search for a loan or for trees passes no other entries.
    return &snapshot.kept[2 * (hash & (snapshot.parts - 1)) + loans]


cdef inline Entry *kept_entry(const Kept *kept) noexcept nogil:
    return kept.block if kept.block != NULL else kept.loan


cdef inline uint64_t kept_size(const Kept *kept) noexcept nogil:
    # Return the bytes that count for a kept entry.
    return SNAPSHOT_KEPT_ENTRY + (db_key_size(kept.block) + kept.block.value_size + kept.held if kept.block else 0)


cdef void kept_swap_head(Kept *kept, Entry *entry) noexcept nogil:
    # Exchange the head of a large entry for the one that was noted.
    cdef uint64_t check = entry.check, meta = entry.meta, deadline = db_deadline_of(entry)
    entry.check, entry.meta = kept.check, kept.meta
    entry_set_deadline(entry, kept.deadline)
    kept.check, kept.meta, kept.deadline = check, meta, deadline


cdef void kept_link(Store *s, Kept *kept, Entry *loan, uint64_t hash) noexcept nogil:
    cdef Kept **first = snapshot_list(s.snapshot, hash, loan != NULL or kept.block.meta & ENTRY_TREES != 0)
    kept.loan, kept.next = loan, first[0]
    first[0] = kept
    s.shared.kept_bytes += kept_size(kept)


cdef Kept *kept_unlink(Store *s, Kept **link) noexcept nogil:
    cdef Kept *kept = link[0]
    link[0] = kept.next
    s.shared.kept_bytes -= kept_size(kept)
    return kept


cdef size_t kept_free(Store *s, Kept *kept) noexcept nogil:
    # Return the bytes of its block. Its loan may be gone once the snapshot is over.
    cdef size_t room = entry_room(kept.block) if kept.block != NULL else 0
    if room and kept.block.meta & ENTRY_TREES:
        trees_drop(&s.shared.forest, entry_trees(kept.block))
    if room:
        blocks_free(&s.shared.blocks, kept.block, room)
    free(kept)
    return room


cdef inline bint entry_is_large(const Entry *entry) noexcept nogil:
    # Whether it has a field for the deadline in any case, so that no change of that moves it.
    return db_key_size(entry) + entry.value_size >= ENTRY_LARGE


cdef Kept *snapshot_claim(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # If the snapshot depends on this entry, return a record for it that is in no list: its loan, or a new one.
    cdef Snapshot *snapshot = s.snapshot
    cdef uint64_t reversed = bits_reversed(hash)
    cdef Kept **link
    cdef Kept *kept
    if snapshot.over or not snapshot_lacks(snapshot, reversed, entry):
        return NULL
    if entry_is_large(entry):
        link = snapshot_list(snapshot, hash, True)
        while link[0] != NULL:
            if link[0].loan == entry:
                return kept_unlink(s, link)
            link = &link[0].next
    if entry_changed(entry) > snapshot.stamp:
        return NULL
    kept = <Kept *>memory_resize(NULL, sizeof(Kept))
    kept.reversed, kept.block, kept.loan, kept.held = reversed, NULL, NULL, 0
    return kept


cdef inline void kept_own(Kept *kept, Entry *block) noexcept nogil:
    # Give a record its block, which has the entry as it is now.
    kept.block = block
    if kept.loan != NULL:
        kept_swap_head(kept, block)


cdef bint snapshot_copy(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    cdef Kept *kept = snapshot_claim(s, entry, hash)
    if kept == NULL:
        return False
    if kept.block == NULL:
        kept_own(kept, <Entry *>memcpy(blocks_allocate(&s.shared.blocks, entry_room(entry)), entry, entry_size(entry)))
        if entry.meta & ENTRY_TREES:
            entry_set_trees(kept.block, trees_share(entry_trees(entry)))
    kept_link(s, kept, NULL, hash)
    return True


cdef bint snapshot_take_over(Store *s, Entry *entry, uint64_t hash) noexcept nogil:
    cdef Kept *kept = snapshot_claim(s, entry, hash)
    if kept != NULL:
        if kept.block == NULL:
            db_account(s, 0, entry_memory(entry))
            kept_own(kept, entry)
        kept_link(s, kept, NULL, hash)
    if entry.meta & ENTRY_TREES:
        snapshot_hold(s, hash, <uint64_t>-1)
    return kept != NULL and kept.block == entry


cdef void snapshot_hold(Store *s, uint64_t hash, uint64_t bytes) noexcept nogil:
    # A large collection has copied or lost nodes with so many bytes. Count them if the snapshot has kept its trees.
    cdef Kept *kept = NULL if s.snapshot.over else snapshot_kept(s.snapshot, hash)
    if kept != NULL:
        kept_hold(s, kept, kept.held + u64_min(bytes, entry_trees_memory(kept.block)))


cdef Kept *snapshot_kept(const Snapshot *snapshot, uint64_t hash) noexcept nogil:
    # Return the copy of the large collection with this hash, or NULL.
    cdef Kept *kept = snapshot_list(snapshot, hash, True)[0]
    cdef uint64_t reversed = bits_reversed(hash)
    while kept != NULL and (kept.reversed != reversed or kept.block == NULL):
        kept = kept.next
    return kept


cdef void kept_hold(Store *s, Kept *kept, uint64_t held) noexcept nogil:
    # Count so many bytes for its trees, but no more than these still have.
    cdef Collection c
    if kept.block.meta & ENTRY_TREES:
        c.type, c.layout, c.trees, c.pack = db_value(kept.block)[0], LAYOUT_LARGE, entry_trees(kept.block), NULL
        held = u64_min(held, coll_value_memory(coll_value(&c).at))
        s.shared.kept_bytes += held - kept.held
        kept.held = held


cdef inline bint db_must_keep(const Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Whether a snapshot needs this large collection, and has no copy yet.
    return (
        s.snapshot != NULL and not s.snapshot.over and entry_changed(entry) <= s.snapshot.stamp
        and snapshot_lacks(s.snapshot, bits_reversed(hash), entry))


cdef void snapshot_borrow(Store *s, Entry *entry, uint64_t hash) noexcept nogil:
    cdef Kept *kept = snapshot_claim(s, entry, hash) if entry_changed(entry) <= s.snapshot.stamp else NULL
    if kept != NULL:
        kept.check, kept.meta, kept.deadline = entry.check, entry.meta, db_deadline_of(entry)
        kept_link(s, kept, entry, hash)


cdef void snapshot_unkeep(Store *s, Entry *entry, uint64_t hash) noexcept nogil:
    # The entry for which db_keep has just returned True has not changed. The copy of a large one stays, or each further
    # write without an effect would make another one.
    cdef Kept *kept = kept_unlink(s, snapshot_list(s.snapshot, hash, False))
    if entry_is_large(entry):
        kept_link(s, kept, entry, hash)
    else:
        kept_free(s, kept)


cdef inline bint db_keep(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Run this before a value changes in place. Return whether snapshot_unkeep must follow if the entry stays as it is.
    return s.snapshot != NULL and snapshot_copy(s, entry, hash)


cdef inline void db_keep_head(Store *s, Entry *entry, uint64_t hash) noexcept nogil:
    # Run this before the deadline and the version of an entry change, and nothing else.
    if s.snapshot == NULL:
        return
    if entry_is_large(entry) and not entry.meta & ENTRY_TREES:
        snapshot_borrow(s, entry, hash)
    else:
        snapshot_copy(s, entry, hash)


cdef inline bint db_hand_over(Store *s, Entry *entry, uint64_t hash) noexcept nogil:
    # Run this last when an entry is replaced or removed. Return whether its block has left the store for the snapshot.
    return s.snapshot != NULL and snapshot_take_over(s, entry, hash)


cdef bint snapshot_holds_tables(Store *s) noexcept nogil:
    # The store is being cleared: hold its tables until the snapshot has all entries. Return False if none are needed.
    cdef Snapshot *snapshot = s.snapshot
    if snapshot == NULL or snapshot.over or snapshot.slots != NULL:   # all entries are newer than the snapshot
        return False
    if snapshot.sum:   # some are still to be written
        s.shared.kept_bytes += s.memory
    snapshot.slots, snapshot.mask, snapshot.expiry = s.slots, s.mask, s.expiry
    snapshot.old, snapshot.old_mask, snapshot.old_left = s.old, s.old_mask, s.old_left
    return True


cdef void snapshot_find(Store *s, const Entry *entry, size_t part) noexcept nogil:
    # Note an entry of this part if it is as it was, and not written yet.
    cdef Found found
    if entry_changed(entry) > s.snapshot.stamp:
        return
    found.reversed = db_hash_of(s, entry)
    if (found.reversed ^ part) & (s.snapshot.parts - 1):   # the table has become smaller: several parts have this home
        return
    found.reversed = bits_reversed(found.reversed)
    found.entry = entry
    found.head = NULL
    if snapshot_lacks(s.snapshot, found.reversed, entry):
        buf_add(&s.snapshot.found, &found, sizeof(Found))


cdef void snapshot_find_kept(Snapshot *snapshot, Kept *kept) noexcept nogil:
    # Note the entries of a list, except for those that snapshot_find sees in the table.
    cdef Found found
    while kept != NULL:
        if kept.loan == NULL or entry_changed(kept.loan) > snapshot.stamp:
            found.reversed, found.entry = kept.reversed, kept_entry(kept)
            found.head = kept if kept.block == NULL else NULL
            buf_add(&snapshot.found, &found, sizeof(Found))
        kept = kept.next


cdef inline void snapshot_prefetch(const Slot *slots, size_t mask, size_t home, size_t step) noexcept nogil:
    # Each slot and each entry is a cache miss, and these can overlap.
    if home + FDB_AHEAD_SLOTS * step <= mask:
        db_prefetch(&slots[home + FDB_AHEAD_SLOTS * step])
    if home + FDB_AHEAD_ENTRIES * step <= mask:
        db_prefetch(slot_entry(slots[home + FDB_AHEAD_ENTRIES * step]))


cdef void snapshot_gather(Store *s, size_t part) noexcept nogil:
    # Collect the entries of a part that are still to be written, in order.
    cdef Snapshot *snapshot = s.snapshot
    cdef bint cleared = snapshot.slots != NULL
    cdef const Slot *slots = snapshot.slots if cleared else s.slots
    cdef const Slot *old = snapshot.old if cleared else s.old
    cdef size_t mask = snapshot.mask if cleared else s.mask
    cdef size_t old_mask = snapshot.old_mask if cleared else s.old_mask
    cdef size_t old_left = snapshot.old_left if cleared else s.old_left
    cdef size_t home, at, _
    buf_clear(&snapshot.found)
    home = part & mask
    while home <= mask:
        snapshot_prefetch(slots, mask, home, snapshot.parts)
        at = home
        while slots[at]:
            if slot_home(s, slots, mask, at) == home:
                snapshot_find(s, slot_entry(slots[at]), part)
            at = (at + 1) & mask
        home += snapshot.parts
    home = part & old_mask
    while old_left and home <= old_mask:
        at = home
        for _ in range(old_left):   # as in db_old_slot
            if at >= old_left:
                at = 0
            if not old[at]:
                break
            if old[at] != SLOT_GONE and slot_home(s, old, old_mask, at) == home:
                snapshot_find(s, slot_entry(old[at]), part)
            at += 1
        home += snapshot.parts
    snapshot_find_kept(snapshot, snapshot_list(snapshot, part, False)[0])
    snapshot_find_kept(snapshot, snapshot_list(snapshot, part, True)[0])
    if buf_size(&snapshot.found):
        qsort(snapshot.found.data + snapshot.found.start, buf_size(&snapshot.found) // sizeof(Found), sizeof(Found),
              found_compare)


cdef void snapshot_free_written(Store *s, Kept **link) noexcept nogil:
    # Free the entries of a list that are written. A part may have gigabytes, so this can't wait for its end.
    cdef size_t freed = 0
    while link[0] != NULL:
        if snapshot_lacks(s.snapshot, link[0].reversed, kept_entry(link[0])):
            link = &link[0].next
        else:
            freed += kept_free(s, kept_unlink(s, link))
    if freed >= LARGE_BYTES:   # many steps may follow before the next turn
        blocks_release(&s.shared.blocks, freed)


cdef inline void snapshot_check(Store *s, const Entry *entry) noexcept nogil:
    # No corrupt entry may get into the file: a restart would load it as valid.
    db_verify_whole(s, entry)
    s.snapshot.sum -= db_sum(entry)


cdef inline void db_add_record(const Store *s, Buf *chunk, const Entry *entry) noexcept nogil:
    cdef EntryRecord record
    record.key_size = <uint32_t>db_key_size(entry)
    record.value_size = entry.value_size
    record.deadline = db_deadline_of(entry)
    record.changed = <uint64_t>db_form(entry) << ENTRY_FORM_AT | db_counted(s.shared, entry_changed(entry))
    buf_add(chunk, &record, ENTRY_BYTES)
    buf_add(chunk, db_key(entry), <size_t>record.key_size + record.value_size)


cdef bint snapshot_write(Store *s) noexcept nogil:
    # Add the entries found to the chunk; return whether all of them fit.
    cdef Snapshot *snapshot = s.snapshot
    cdef const Found *found = <const Found *>(snapshot.found.data + snapshot.found.start)
    cdef const Found *end = <const Found *>(snapshot.found.data + snapshot.found.end)
    cdef const Entry *entry = NULL
    while found != end and buf_size(&snapshot.chunk) < SNAPSHOT_CHUNK_BYTES:
        if end - found > FDB_AHEAD_SLOTS:   # each entry is a cache miss
            db_prefetch(found[FDB_AHEAD_SLOTS].entry)
            db_prefetch(<const char *>found[FDB_AHEAD_SLOTS].entry + 64)
        if db_unlikely(found.entry.meta & ENTRY_TREES) and not snapshot_write_pieces(s, found.entry):
            break
        entry = found.entry
        if found.head != NULL:
            kept_swap_head(found.head, found.head.loan)
        snapshot_check(s, entry)
        db_add_record(s, &snapshot.chunk, entry)
        snapshot.count += 1
        snapshot.last = found.reversed
        if found.head != NULL:
            kept_swap_head(found.head, found.head.loan)
        found += 1
    if entry != NULL:
        snapshot.begun = True
        buf_clear(&snapshot.last_key)
        buf_add(&snapshot.last_key, db_key(entry), db_key_size(entry))
    return found == end


cdef int snapshot_step(Store *s, Buf *chunk, uint32_t *count) noexcept nogil:
    # Go on with this store, and fill `chunk`, which is empty, once the next chunk is complete. Return SNAPSHOT_LAST
    # with the store's last chunk, which may be empty.
    cdef Snapshot *snapshot = s.snapshot
    cdef size_t part, work = 0
    cdef bint whole
    cdef size_t slots = 1 + (s.mask if snapshot.slots == NULL else snapshot.mask) // snapshot.parts
    while snapshot.part < snapshot.parts and work < SNAPSHOT_WORK:
        part = bits_reversed(snapshot.part) >> snapshot.shift if snapshot.part else 0
        snapshot_gather(s, part)
        work += slots + SNAPSHOT_ENTRY_WORK * (buf_size(&snapshot.found) // sizeof(Found))
        whole = snapshot_write(s)
        snapshot_free_written(s, snapshot_list(snapshot, part, False))
        snapshot_free_written(s, snapshot_list(snapshot, part, True))
        if not whole:
            break
        snapshot.part += 1
    if snapshot.part < snapshot.parts and buf_size(&snapshot.chunk) < SNAPSHOT_CHUNK_BYTES:
        return SNAPSHOT_MORE
    chunk[0] = snapshot.chunk
    memset(&snapshot.chunk, 0, sizeof(Buf))
    count[0] = snapshot.count
    snapshot.count = 0
    if snapshot.part < snapshot.parts:
        return SNAPSHOT_MORE
    if snapshot.sum and snapshot.wanted == NULL:
        db_blame(s.shared, FAULT_SUM, s, NULL, -1)
    return SNAPSHOT_LAST


cdef void snapshot_end(Store *s) noexcept nogil:
    # End the store's part of the snapshot, complete or not. The entries that it has kept are freed step by step.
    cdef Snapshot *snapshot = s.snapshot
    if snapshot == NULL or snapshot.over:
        return
    if snapshot.slots != NULL:
        db_abandon_tables(
            s, snapshot.slots, snapshot.mask, snapshot.expiry, snapshot.old, snapshot.old_mask, snapshot.old_left)
    buf_free(&snapshot.found)
    buf_free(&snapshot.chunk)
    buf_free(&snapshot.last_key)
    snapshot.part = 0
    snapshot.over = True


cdef size_t snapshot_free(Store *s, size_t count) noexcept nogil:
    # Free up to `count` small entries of a snapshot, or fewer large ones, if it is over. Return how many more may be
    # freed. `part` counts the lists meanwhile.
    cdef Snapshot *snapshot = s.snapshot
    cdef Kept *kept
    if not snapshot_is_over(s):
        return count
    while snapshot.part < 2 * snapshot.parts:
        if not count:
            return 0
        count -= 1
        kept = snapshot.kept[snapshot.part]
        if kept == NULL:
            snapshot.part += 1
        else:
            snapshot.kept[snapshot.part] = kept.next
            count -= u64_min(count, u64_min(kept_free(s, kept), LARGE_BYTES) // FREED_BYTES)
    free(snapshot.kept)
    free(snapshot)
    s.snapshot = NULL
    return count


# The snapshot of all databases.
cdef bint db_prepare_snapshot(Databases *all) noexcept nogil:
    # Begin one without any store. Return False if the previous snapshot takes more than a step to free.
    cdef size_t budget = TIDIED_SLOTS
    cdef uint32_t i
    if all.taking:
        return False
    for i in range(STORES_MAX):
        budget = snapshot_free(&all.stores[i], budget)   # a small one has asked for no turn to be freed in
        if all.stores[i].snapshot != NULL:
            return False
    all.taking = True
    all.shared.kept_bytes = 0
    all.shared.kept_max = u64_max(SNAPSHOT_KEPT_BYTES_MAX, all.shared.memory // SNAPSHOT_KEPT_PART)
    return True


cdef bint db_begin_snapshot(Databases *all) noexcept nogil:
    # Return False as db_prepare_snapshot does.
    cdef StateRecord state
    cdef uint32_t i
    if not db_prepare_snapshot(all):
        return False
    state.stamp = db_stamp(&all.shared)
    buf_add(&all.state, &state, STATE_BYTES)
    for i in range(STORES_MAX):
        if i < DATABASES_MAX:
            buf_add(&all.state, &all.of[i].size, sizeof(uint64_t))
        if all.of[i].size:
            snapshot_begin(all.of[i])
            all.taken[i] = all.of[i]
    created_write(&all.shared.created, &all.state)
    return True


cdef void db_end_snapshot(Databases *all) noexcept nogil:
    cdef uint32_t i
    for i in range(STORES_MAX):
        snapshot_end(&all.stores[i])
        all.taken[i] = NULL
    buf_free(&all.state)
    all.taking = False


cdef uint64_t db_kept_percent(Databases *all, uint64_t allowed) noexcept nogil:
    # Return the memory that the snapshot in progress holds, in percent of its budget, or of `allowed` if that is less.
    if not all.taking or cluster_is_copying(&all.shared.cluster):
        return 0
    return 100 * all.shared.kept_bytes // u64_min(all.shared.kept_max, allowed)


cdef uint32_t db_taken(Databases *all) noexcept nogil:
    # Return the number of the first database that is still to be written, or STORES_MAX.
    cdef uint32_t number = 0
    while number < STORES_MAX and all.taken[number] == NULL:
        number += 1
    return number


cdef int db_step_snapshot(Databases *all, Chunk *chunk) noexcept nogil:
    # Go on with the snapshot, and fill `chunk`, which is empty, once the next one is complete.
    cdef uint32_t number = db_taken(all)
    if buf_size(&all.state):
        chunk.section = SECTION_STATE
        chunk.data = all.state
        memset(&all.state, 0, sizeof(Buf))
    elif number < STORES_MAX:
        chunk.section = SECTION_ENTRIES
        chunk.database = number
        if snapshot_step(all.taken[number], &chunk.data, &chunk.count) == SNAPSHOT_LAST:
            snapshot_end(all.taken[number])
            all.taken[number] = NULL
    if all.shared.fault != NULL:
        buf_free(&chunk.data)
        memset(chunk, 0, sizeof(Chunk))
        return SNAPSHOT_GIVEN_UP
    return SNAPSHOT_MORE if db_taken(all) < STORES_MAX else SNAPSHOT_LAST


cdef tuple db_next_chunk(Databases *all):
    # Return the state after a step, then the chunk that it completed: its section, its database, the number of its
    # entries, and its bytes.
    cdef Chunk chunk
    cdef int what
    memset(&chunk, 0, sizeof(Chunk))
    with nogil:
        what = db_step_snapshot(all, &chunk)
    try:
        data = chunk.data.data[chunk.data.start : chunk.data.end] if buf_size(&chunk.data) else b""
        return what, chunk.section, chunk.database, chunk.count, data
    finally:
        buf_free(&chunk.data)


# Loading a snapshot.
cdef inline const char *db_record_end(const char *at, const char *end, size_t head, EntryRecord *record) noexcept nogil:
    # Read the head of the entry at `at`, which takes `head` bytes. Return where the entry ends, or NULL if that is
    # after `end`.
    if <size_t>(end - at) < head:
        return NULL
    memcpy(record, at, head)
    at += head
    if <size_t>(end - at) < <size_t>record.key_size + record.value_size:
        return NULL
    return at + record.key_size + record.value_size


cdef bint db_load(Store *s, int version, const char *at, size_t size, uint32_t count) noexcept nogil:
    # Add the entries of a chunk; return False if that many keys, and any pieces, do not fill it. Each slot is a cache
    # miss, and these can overlap.
    cdef size_t head = ENTRY_BYTES_1 if version == 1 else ENTRY_BYTES
    cdef const char *end = at + size
    cdef const char *ahead = at   # the first entry whose slot was not fetched yet
    cdef const char *key
    cdef Entry *entry = NULL
    cdef EntryRecord record
    cdef uint64_t hashes[LOADED_AHEAD]
    cdef uint64_t fetched = 0, done = 0, keys = 0
    cdef int form
    record.changed = 0
    while at != end:
        while ahead != end and fetched < done + LOADED_AHEAD:
            key = ahead + head
            ahead = db_record_end(ahead, end, head, &record)
            if ahead == NULL:
                return False
            hashes[fetched % LOADED_AHEAD] = db_hash(s, key, record.key_size)
            db_prefetch(&s.slots[hashes[fetched % LOADED_AHEAD] & s.mask])
            fetched += 1
        key = at + head
        at = db_record_end(at, end, head, &record)
        form = <int>(record.changed >> ENTRY_FORM_AT)
        if form != FORM_COLLECTION and s.shared.loading.trees == NULL:
            entry = db_put_hashed(
                s, key, record.key_size, hashes[done % LOADED_AHEAD], key + record.key_size, record.value_size,
                record.deadline, 0)
        elif form != FORM_COLLECTION or not db_load_collection(s, &record, key, hashes[done % LOADED_AHEAD], &entry):
            return False
        if entry != NULL:
            entry_change(entry, record.changed & ((<uint64_t>1 << ENTRY_FORM_AT) - 1), form)
            keys += 1
        done += 1
    return keys == count


cdef bint db_load_state(Databases *all, const char *data, size_t size) noexcept nogil:
    # Prepare empty databases for the keys of a snapshot. Return False if its first chunk is invalid.
    cdef const char *end = data + size
    cdef StateRecord state
    cdef uint32_t i
    if size < STATE_BYTES + DATABASES_MAX * sizeof(uint64_t) or db_entries(all):
        return False
    memcpy(&state, data, STATE_BYTES)
    all.shared.stamp = state.stamp
    all.shared.uncounted = 0 if state.stamp else <uint64_t>-1
    data += STATE_BYTES
    for i in range(DATABASES_MAX):
        if xx_u64(data):
            db_reserve(all.of[i], xx_u64(data))
        data += sizeof(uint64_t)
    return created_read(&all.shared.created, data, <size_t>(end - data))


cdef bint db_load_chunk(
    Databases *all, int section, int version, uint32_t database, const char *data, size_t size, uint32_t count
) noexcept nogil:
    # Load a chunk of a snapshot; return False if it is invalid. SECTION_END says that none follows.
    cdef uint64_t stamp = all.shared.stamp
    cdef bint sound
    if section == SECTION_STATE:
        return db_load_state(all, data, size)
    if section != SECTION_ENTRIES or database >= STORES_MAX:
        return section == SECTION_END and all.shared.loading.trees == NULL
    all.used |= <uint32_t>1 << database
    all.shared.stamp = 0   # these keys are not created now
    sound = db_load(all.of[database], version, data, size, count)
    all.shared.stamp = stamp
    if sound and database == USERS_AT:
        db_resume_history(all)
        db_read_cluster(all)
    return sound
