# The store of one database: a table of entries, their deadlines in order, and a checksum of the whole state. The hash
# of a value is its digest, and the state checksum adds up the digests, mixed with the deadlines.
#
# 1. store/table.pyx has the invariants of the table, store/entry.pyx those of entries.
# 2. `expiry` has an item with an entry's deadline and the hash of its key if and only if the entry has a deadline.
#    `next_deadline` is the earliest, or 0.
# 3. `state_sum` is the sum of db_sum over all entries, including those that have expired and are not removed yet.
#    Below LEVEL_PIECES replicas compare it with `excess` added (store/edit.pyx).
# 4. An entry whose deadline is not above `time_ms` is hidden: db_entry does not find it.
# 5. `check` is right, unless the memory is corrupt. Then `fault` is set as soon as the entry is used, and the replica
#    sends no more replies. `expiry` is frozen from then on, because it may lack the deadline of the entry.
# 6. `memory` is the sum of entry_memory over all entries, and what the tables and the deadlines take. `stored` is
#    that of entry_stored.
# 7. db_keep, db_keep_head or db_hand_over runs before an entry changes or goes. The entry then gets `stamp`, which
#    differs for each write: so a snapshot knows entries that have changed since it began.
# 8. While `feed.is_on`, each function here that changes a key reports that to the feed.
# 9. The trees of a large collection belong to its entry, and count in its memory (store/typed.pyx).
# 10. While there is a `journal`, it learns of each entry that comes, goes, or gets another deadline.
#
# The entry points, by file:
#
#   store      one key: db_entry, db_put, db_set_deadline, db_delete; db_open, db_expose and db_close change it in place
#   typed      collections: db_open_collection, db_put_collection, db_update_collection; db_put_copy for any type
#   table      db_scan lists keys, db_clear removes all; db_prefetch_begin and db_items prefetch
#   expiry     db_expire before each log entry, db_step before each write; field_expiry has db_expire_fields after it
#   databases  db_init, db_free, db_swap, db_state_sum; db_tidy in each turn
#   snapshot   db_begin_snapshot, db_step_snapshot, db_end_snapshot; db_load_chunk
#   moved      db_begin_export; db_take_moved and db_discard for the keys of other cells
#   salvage    db_salvage gets the keys that clients delete, in a tool's replay
#   scrub      db_scrub verifies the next entries; db_fault returns the corruption that was found

cdef extern from *:
    """
    #define db_unlikely(condition) __builtin_expect((condition) != 0, 0)
    #define db_prefetch(address) __builtin_prefetch(address, 1)
    """
    uint64_t bits_in_word "__builtin_popcountll"(uint64_t word) noexcept nogil
    bint db_unlikely(uint32_t condition) noexcept nogil
    void db_prefetch(const void *address) noexcept nogil

ctypedef uint64_t Slot  # see store/table.pyx

cdef struct Garbage     # in store/table.pyx
cdef struct ExpiryNode  # in store/expiry.pyx
cdef struct Edit        # in store/edit.pyx
cdef struct Handle      # in store/typed.pyx
cdef struct Snapshot    # in store/snapshot.pyx
cdef struct Fault       # in store/scrub.pyx
cdef struct Journal     # in store/journal.pyx

# The long values (store/edit.pyx).
cdef struct Edits:
    Edit **chains          # by the address of the entry; NULL: there was no long value yet
    const uint32_t *level  # of the databases; NULL: nobody compares their checksum
    Edit *oldest           # of those with stale whole hashes
    Edit *newest           # of those with stale whole hashes
    size_t owed            # bytes to hash for all of these
    Buf open               # of size_t: the pieces that the present write changes
    uint64_t hashed        # bytes of long values so far, for tests

# The collections that the present operation has opened (commands/collections.pyx).
cdef struct Handles:
    Handle *used      # the last one
    Handle *spare     # for the next operations
    uint32_t spares   # their number
    Hashes by_hash    # if the operation has many keys: the addresses of their handles
    uint64_t commits  # so far: each one may move slots
    uint64_t copied   # `copied` of the forest when it was last accounted for

# Work since the start, besides the operations themselves.
cdef struct Work:
    uint64_t added    # new keys
    uint64_t moved    # slots of a table that grows
    uint64_t swept    # slots of tables that were cleared
    uint64_t removed  # expired keys
    uint64_t bytes    # of the removed keys

cdef struct Failure:  # a command of a MultiOp whose reply is an error
    uint32_t part     # its index among those that were executed
    char error[12]    # the beginning of the reply, with the code
    uint8_t limit     # the one that has refused it, or 0

# What the stores of all databases share.
cdef struct Shared:
    uint64_t time_ms     # the log time: keys that have expired by then are hidden
    uint64_t epoch       # number of masterships so far (PML 5.3)
    uint64_t least_ms    # no reply of this epoch shows an earlier time: former masters may have shown this one
    uint64_t stamp       # counts the writes; an entry's version is the stamp of its last write
    uint64_t uncounted   # writes before versions were counted; all bits set: they are not counted yet
    uint64_t memory      # bytes that all stores need, but that of the sessions
    uint64_t kept_bytes  # of entries that the snapshot keeps, with SNAPSHOT_KEPT_ENTRY for each, and of cleared stores
    uint64_t kept_max    # its budget for them
    Cluster cluster      # the cell's place in one
    Created created      # when keys were created
    Feed feed            # the latest changes
    Garbage *garbage     # cleared tables; NULL: none
    Blocks blocks        # memory to be returned
    Edits edits          # of long values
    Forest forest        # of large collections
    Collection loading   # the one whose pieces a snapshot has brought, if it has trees
    Work work            # done since the start
    uint64_t hits        # reads by clients that found their key
    uint64_t misses      # reads by clients that did not
    Buf failures         # of the last MultiOp: a Failure for each
    uint64_t changes     # by writes, as Redis counts them: a MSET has several
    uint64_t timed       # fields that the present log entry has given a deadline
    uint64_t fields_gone  # that have expired and were removed so far, alone or with their key
    uint64_t evicted     # keys so far
    uint64_t journals    # that were begun so far
    uint64_t choices     # calls of RANDOMKEY so far
    Fault *fault         # memory corruption; NULL: none was found
    int64_t offset_ms    # wall time less log time
    uint64_t lag_ms      # by how much the log time may be behind the wall time less the offset
    uint64_t timed_epoch  # the last one in which a write has counted a deadline from the log time
    bint is_time_held    # by FPL.FOLLOW
    bint flipped         # a test has changed the memory: a debugging build must not end the process

cdef struct Store:
    Shared *shared          # with the other databases
    uint64_t seed           # of the keys' hashes
    uint32_t number         # of the database; SWAPDB changes it
    Slot *slots             # the table
    size_t mask             # number of slots - 1; the number is a power of two
    uint64_t size           # entries
    uint64_t longest        # bytes of the longest key so far
    uint64_t state_sum      # over all entries, in any order
    uint64_t clears         # how often all keys were removed
    uint64_t next_deadline  # the earliest; 0: none
    Slot *next              # the next, larger table, while it is prepared
    size_t next_ready       # bytes of it that are cleared
    Slot *old               # the previous table, while its slots are moved
    size_t old_mask         # `mask` of the previous table
    size_t old_left         # slots still to be moved, from the first one on
    ExpiryNode *expiry      # entries by deadline
    uint64_t expiring       # entries with a deadline
    TreeChild by_field      # hashes by the first deadline of a field (store/field_expiry.pyx)
    uint64_t next_field     # the earliest; 0: none
    uint64_t memory         # bytes that this store needs: entries, tables and deadlines
    uint64_t stored         # bytes that its entries take in a snapshot
    Snapshot *snapshot      # its part of the snapshot in progress; NULL: none
    Journal *journal        # for the calls of KEYS in progress; NULL: none
    uint64_t excess         # what the whole hashes of long values add to `state_sum`; see db_update_wholes

cdef enum:
    ESTIMATES = 1024

cdef struct Estimate:  # the result of a PFCOUNT
    uint64_t count
    uint64_t check     # of this and the digest of the value

# All databases. `of` names each store once. A database that `used` lacks has been empty so far, and costs nothing.
cdef struct LongReply:              # one that its session can't keep (commands/sessions.pyx)
    Buf value                       # its SessionRecord, and the reply
    int64_t time_ms                 # when it was made, by the log
    uint64_t id_size                # bytes
    char id[SESSION_ID_BYTES_MAX]   # of the session

cdef struct Databases:
    Shared shared                   # what the stores have in common
    Store stores[STORES_MAX]        # in any order
    Store *of[STORES_MAX]           # by number
    uint32_t used                   # numbers that were written, as bits
    bint taking                     # a snapshot is in progress
    Buf state                       # its first chunk, until that is written
    Store *taken[STORES_MAX]        # stores that it still has to write, by the numbers that they had then
    uint32_t level                  # whose rules apply to the operations (spec/levels.py)
    uint64_t afforded[2]            # members that writes, and reads, have visited since a MultiOp began
    uint64_t cost                   # of the members that were afforded since the meter last reset this
    const char *lone_read           # a read that runs by itself, so no other replica must get its result; or NULL
    uint64_t lone_cost_max          # up to which that may exceed the limits of other commands
    uint64_t lone_reply_max         # bytes of values that it may return, if that is more than REPLY_BYTES_MAX
    uint64_t cost_max               # up to which the meter lets the present command go on; 0: there is no meter
    uint64_t handled                # bytes of stored values that applied writes have read or made (db_note_work)
    uint64_t searched               # work of the last BITPOS, LPOS or SINTERCARD, in bytes
    uint64_t changed[CHANGED_KEYS]  # hashes of the last keys whose long values changed in place
    Buf long_replies                # of LongReply, the oldest first
    uint64_t long_bytes             # of their replies
    bint has_new_users              # a write has replaced their table since the replica read it
    int64_t (*publish)(void *, const char *) noexcept nogil  # sends a message; NULL: another replica does
    void *publisher                 # its first argument
    # Tells a profiler of a part of a MultiOp, with the work since its last lap. Returns whether that was one. Or NULL.
    bint (*lap_part)(void *, const char *, uint64_t) noexcept nogil
    void *lapper                    # its first argument
    Uses uses                       # of keys, for eviction
    Handles handles                 # of the present operation
    Store *(*beneath)(void *, uint32_t, Text) noexcept nogil  # see Scratch.store_with; NULL: these are the real ones
    void *scratch                   # its first argument
    uint64_t checks                 # self-checks requested, in a debugging build
    Estimate estimates[ESTIMATES]   # by the digests of their values

# An entry whose value a write may change in place.
cdef struct Opened:
    Entry *entry           # has room for the new value
    Edit *edit             # if that is long
    uint64_t hash          # of its key
    uint32_t value_before  # bytes of the value before
    bint is_new            # the key did not exist
    bint kept              # the snapshot in progress has got a copy


# Reads.
cdef inline bint db_hidden(const Store *s, const Entry *entry) noexcept nogil:
    return entry.meta & ENTRY_TIMED and 0 < db_deadline_of(entry) <= s.shared.time_ms


cdef inline bint db_hides(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # The same, after a check of the deadline that hides the entry.
    if not db_hidden(s, entry):
        return False
    db_verify_deadline(s, entry, hash)
    return True


cdef inline Entry *db_entry(Store *s, const char *key, size_t size) noexcept nogil:
    # Return the entry that a client sees under this key, or NULL.
    cdef uint64_t hash = db_hash(s, key, size)
    cdef Entry *entry = slot_entry(db_slot_of(s, key, size, hash)[0])
    if entry == NULL or db_hides(s, entry, hash):
        return NULL
    db_verify_short(s, entry, hash)
    return entry


cdef inline Entry *db_peek(Store *s, const Item *item, uint64_t hash) noexcept nogil:
    # Like db_entry, but without verifying the value, which takes longer than the look-up. For bounds only.
    cdef Entry *entry = slot_entry(db_slot_of(s, item.key, item.key_size, hash)[0]) if s.size else NULL
    return NULL if entry == NULL or db_hidden(s, entry) else entry


cdef inline uint64_t db_counted(const Shared *shared, uint64_t stamp) noexcept nogil:
    # Return the version that this stamp means.
    return stamp - shared.uncounted if stamp > shared.uncounted else 0


cdef inline uint64_t db_stamp(const Shared *shared) noexcept nogil:
    # Return the version of a key that the present write changes, 0: versions are not counted yet.
    return db_counted(shared, shared.stamp)


cdef inline uint64_t db_version(Store *s, const char *key, size_t size) noexcept nogil:
    # Return a number that differs after each change of the key, 0: there is no such key. It is the same on all
    # replicas.
    cdef Entry *entry = db_entry(s, key, size)
    if entry == NULL:
        return 0
    db_verify_part(s, entry, 0, 0)
    return u64_max(db_counted(s.shared, entry_changed(entry)), 1)


cdef inline uint64_t digest_sum(uint64_t digest, uint64_t deadline) noexcept nogil:
    return xxh64(&deadline, sizeof(deadline), digest) if deadline else digest


cdef inline uint64_t db_sum(const Entry *entry) noexcept nogil:
    return digest_sum(entry_digest(entry), db_deadline_of(entry))


cdef inline uint64_t db_size(Store *s) noexcept nogil:
    # Return the number of visible keys.
    return s.size - db_expired_count(s, s.shared.time_ms)


# Reports to the feed, while it is on.
cdef bint db_report_replaced(Store *s, const Entry *entry) noexcept nogil:
    # Run this before a write takes the place of an entry, or of NULL. Return whether the key is new.
    if entry == NULL or not db_hidden(s, entry):
        return entry == NULL
    s.shared.cluster.expired_ms = db_deadline_of(entry)
    if db_key_deadline(s, entry) == db_deadline_of(entry):
        feed_add(&s.shared.feed, EVENT_EXPIRED, s.number, db_key(entry), db_key_size(entry), 0)
    else:   # it goes with its last field
        db_report_event(s, text_of(db_key(entry), db_key_size(entry)), EVENT_HEXPIRED)
        feed_add(&s.shared.feed, EVENT_DEL, s.number, db_key(entry), db_key_size(entry), 0)
    s.shared.cluster.expired_ms = 0
    return True


cdef void db_report_written(Store *s, const char *key, size_t size, bint is_new) noexcept nogil:
    feed_written(&s.shared.feed, s.number, key, size, u64_max(db_stamp(s.shared), 1), is_new)


# Writes.
cdef inline void db_put(
    Store *s, const char *key, size_t key_size, const char *value, size_t value_size, uint64_t deadline, int form
) noexcept nogil:
    # Insert or replace a key, even a hidden one. `value` must not be its present value.
    db_put_hashed(s, key, key_size, db_hash(s, key, key_size), value, value_size, deadline, form)


cdef inline void db_seal_put(Store *s, Entry *entry, uint64_t digest) noexcept nogil:
    entry_seal(entry, digest)
    s.state_sum += db_sum(entry) if entry.meta & ENTRY_TIMED else digest


cdef inline void db_seal_value(Store *s, Entry *entry, const char *value, size_t size, uint64_t hash) noexcept nogil:
    # Finish an entry that has got a new value. `value` has the same bytes.
    if db_unlikely(size > EDITED_BYTES):
        db_seal_long(s, entry, value, hash)
    else:
        db_seal_put(s, entry, xxh64(value, size, hash))


cdef inline bint db_overwrite(
    Store *s, Entry *entry, size_t key_size, uint64_t hash, const char *value, size_t value_size, int form
) noexcept nogil:
    # The usual case of db_put_at, in fewer instructions: a short value without a deadline replaces one that
    # took the same room, and no snapshot needs that. Return False for any other case.
    cdef size_t head = sizeof(Entry) + key_size, old_size = entry.value_size
    cdef uint64_t digest
    if entry.meta & (ENTRY_TIMED | ENTRY_LONG | ENTRY_TREES) or key_size + value_size >= ENTRY_LARGE:
        return False
    if s.snapshot != NULL or blocks_room(head + value_size) != blocks_room(head + old_size):
        return False
    digest = entry_digest(entry)
    if db_unlikely(xxh64(<char *>entry + head, old_size, hash) != digest):
        db_blame_entry(s, entry)
    s.state_sum -= digest
    s.stored += value_size - old_size
    bytes_copy(<char *>entry + head, value, value_size)
    digest = xxh64(value, value_size, hash)
    entry.meta = key_size << ENTRY_SIZE_AT | s.shared.stamp << ENTRY_VERSION_AT | form
    entry.value_size = <uint32_t>value_size
    entry_seal(entry, digest)
    s.state_sum += digest
    return True


assert ENTRY_LARGE <= CHECKED_BYTES   # so db_put_at would verify such a value, too


cdef Entry *db_put_hashed(
    Store *s, const char *key, size_t key_size, uint64_t hash, const char *value, size_t value_size, uint64_t deadline,
    int form
) noexcept nogil:
    # The same, if the hash is known. Return the entry. If `value` is NULL, the caller writes and seals it.
    cdef Slot *slot = db_slot_of(s, key, key_size, hash)
    cdef Entry *entry = slot_entry(slot[0])
    if db_unlikely(s.shared.feed.is_on):
        db_report_written(s, key, key_size, db_report_replaced(s, entry))
    if entry != NULL and value != NULL and not deadline:
        if db_overwrite(s, entry, key_size, hash, value, value_size, form):
            return entry
    return db_put_at(s, slot, key, key_size, hash, value, value_size, deadline, form)


cdef Entry *db_put_at(
    Store *s, Slot *slot, const char *key, size_t key_size, uint64_t hash, const char *value, size_t value_size,
    uint64_t deadline, int form
) noexcept nogil:
    # The same with the result of db_slot_of, and without a report. With ENTRY_TREES in `form` the caller adds these.
    cdef uint64_t meta = entry_meta(key_size, value_size, deadline) | form, before = 0
    cdef size_t room = blocks_room(entry_bytes(meta, key_size, value_size)), old_room
    cdef Entry *entry = slot_entry(slot[0])
    cdef bint handed
    s.stored += ENTRY_BYTES + key_size + value_size - (entry_stored(entry) if entry != NULL else 0)
    if (entry == NULL or db_hidden(s, entry)) and db_stamp(s.shared):
        created_note(&s.shared.created, key, key_size, s.number, db_stamp(s.shared))
    if db_unlikely(s.journal != NULL):
        journal_note(s, text_of(key, key_size), hash, db_deadline_of(entry) if entry != NULL else ABSENT, deadline)
    if entry == NULL:
        slot = db_add_slot(s, slot, key, key_size, hash)
        entry = <Entry *>db_take_block(s, room, room + BLOCK_HEAD)
        entry_begin(entry, meta, key, key_size, hash)
        slot_fill(slot, entry, hash, (<size_t>(slot - s.slots) - hash) & s.mask)
    else:
        db_verify_short(s, entry, hash)
        db_forget_edit(s.shared, entry)
        db_forget_due(s, entry)
        s.state_sum -= db_sum(entry)
        before = db_deadline_of(entry)
        old_room = blocks_room(entry_bytes(entry.meta, key_size, entry.value_size))
        handed = db_hand_over(s, entry, hash)
        if handed or room != old_room or (entry.meta ^ meta) & ENTRY_TIMED or entry.meta & ENTRY_TREES:
            if not handed:
                db_free_entry(s, entry, old_room)
            entry = <Entry *>db_take_block(s, room, room + BLOCK_HEAD)
            entry_begin(entry, meta, key, key_size, hash)
            slot_set(slot, entry)
    if meta & ENTRY_TIMED:
        entry_set_deadline(entry, deadline)
    entry.meta = meta | s.shared.stamp << ENTRY_VERSION_AT
    entry.value_size = <uint32_t>value_size
    if value != NULL:
        bytes_copy(<char *>entry + entry_value_at(meta, key_size), value, value_size)
        db_seal_value(s, entry, value, value_size, hash)
    if deadline != before:
        db_update_expiry(s, hash, before, deadline)
    return entry


cdef inline void db_free_entry(Store *s, Entry *entry, size_t room) noexcept nogil:
    if db_unlikely(entry.meta & ENTRY_TREES):
        db_account(s, 0, entry_trees_memory(entry))
        trees_drop(&s.shared.forest, entry_trees(entry))
    db_free_block(s, entry, room, room + BLOCK_HEAD)


cdef Entry *db_resize(Store *s, Slot *slot, size_t value_size, uint64_t deadline) noexcept nogil:
    # Run entry_resize on the slot's entry, and return it. A long value moves only if it grows.
    cdef Entry *entry = slot_entry(slot[0])
    cdef size_t memory = entry_memory(entry)
    s.stored += value_size - entry.value_size
    entry = entry_resize(&s.shared.blocks, entry, value_size, deadline)
    db_account(s, entry_memory(entry), memory)
    slot_set(slot, entry)
    return entry


cdef void db_set_deadline(Store *s, const Item *item, uint64_t deadline) noexcept nogil:
    # Change the deadline of an existing key; 0 removes it. The entry may move.
    cdef uint64_t hash = db_hash(s, item.key, item.key_size)
    cdef Slot *slot = db_slot_of(s, item.key, item.key_size, hash)
    cdef Entry *entry = slot_entry(slot[0])
    db_verify_deadline(s, entry, hash)
    if s.shared.feed.is_on:
        feed_add(
            &s.shared.feed, EVENT_EXPIRE if deadline else EVENT_PERSIST, s.number, item.key, item.key_size,
            u64_max(db_stamp(s.shared), 1))
    if entry_due(entry):
        db_set_key_deadline(s, slot, text_of(item.key, item.key_size), hash, deadline)
    else:
        db_change_deadline(s, slot, hash, deadline)


cdef inline void db_change_deadline(Store *s, Slot *slot, uint64_t hash, uint64_t deadline) noexcept nogil:
    cdef Entry *entry = slot_entry(slot[0])
    cdef uint64_t before = db_deadline_of(entry)
    cdef Edit *edit = edit_of(&s.shared.edits, entry)
    if db_unlikely(s.journal != NULL):
        journal_note_entry(s, entry, hash, deadline)
    db_keep_head(s, entry, hash)
    s.state_sum -= db_sum(entry)
    entry = db_resize(s, slot, entry.value_size, deadline)
    entry_change(entry, s.shared.stamp, db_form(entry))
    s.state_sum += db_sum(entry)
    if edit != NULL:
        whole_count(edit)
    db_update_expiry(s, hash, before, deadline)


cdef bint db_open(Store *s, const Item *item, size_t size, Opened *opened) noexcept nogil:
    # Open the entry of a key, perhaps a new one, whose value then has at least `size` bytes: zeros follow the old ones.
    # db_expose gives access to them, and db_close must follow. Return False, and do nothing, for a collection.
    cdef uint64_t hash = db_hash(s, item.key, item.key_size)
    cdef Slot *slot = db_slot_of(s, item.key, item.key_size, hash)
    cdef Entry *entry = slot_entry(slot[0])
    cdef Edit *edit
    opened.is_new = entry == NULL or db_hides(s, entry, hash)
    if opened.is_new:
        if s.shared.feed.is_on:
            db_report_replaced(s, entry)
        entry = db_put_at(s, slot, item.key, item.key_size, hash, b"", 0, 0, FORM_RAW)
        slot = db_slot_of(s, item.key, item.key_size, hash)
    elif db_is_collection(entry):
        db_verify_whole(s, entry)
        return False
    edit = db_checked_edit(s, entry, hash)
    if edit == NULL:
        if u64_max(size, entry.value_size) > EDITED_BYTES:
            edit = db_begin_edit(s, entry, db_value(entry), hash)
        db_verify(s, entry, hash)   # all of it: bytes that stay get a new checksum, too
    opened.hash = hash
    opened.value_before = entry.value_size
    opened.kept = db_keep(s, entry, hash)
    s.state_sum -= db_sum(entry)
    if size > entry.value_size:
        if edit != NULL:
            db_lengthen_edit(s, edit, size)
            edit_detach(&s.shared.edits, edit)
        entry = db_resize(s, slot, size, db_deadline_of(entry))
        if edit != NULL:
            edit_attach(&s.shared.edits, edit, entry)
    opened.entry, opened.edit = entry, edit
    return True


cdef inline char *db_expose(Store *s, const Opened *opened, size_t first, size_t end) noexcept nogil:
    # Run this before a write reads or changes these bytes of the value. Return the first one.
    if opened.edit != NULL:
        db_open_pieces(s, opened.edit, first, end, opened.value_before)
    return db_value(opened.entry) + first


cdef void db_close(Store *s, const Opened *opened, bint counts) noexcept nogil:
    # The entry has changed if its value has grown, or if the write counts as a change. It must if any byte has changed.
    cdef Entry *entry = opened.entry
    cdef bint changed = counts or entry.value_size != opened.value_before
    cdef size_t first = pieces_close(&s.shared.edits, opened.edit) if opened.edit != NULL else 0
    if s.shared.feed.is_on and (changed or opened.is_new):
        db_report_written(s, db_key(entry), db_key_size(entry), opened.is_new)
    if changed:
        entry_change(entry, s.shared.stamp, FORM_RAW)
    elif opened.kept:
        snapshot_unkeep(s, entry, opened.hash)
    if changed and opened.edit == NULL:
        entry_seal(entry, xxh64(db_value(entry), entry.value_size, opened.hash))
    elif changed:
        entry_seal(entry, edit_digest(opened.edit))
    s.state_sum += db_sum(entry)
    if changed and opened.edit != NULL:
        whole_postpone(&s.shared.edits, opened.edit, first)


cdef inline void db_unlink(Store *s, Slot *slot, uint64_t hash) noexcept nogil:
    # Take the slot's entry out of the store, except for its memory. db_after_removal must follow.
    cdef Entry *entry = slot_entry(slot[0])
    if db_unlikely(s.journal != NULL):
        journal_note_entry(s, entry, hash, ABSENT)
    db_update_expiry(s, hash, db_deadline_of(entry), 0)
    db_forget_due(s, entry)
    s.state_sum -= db_sum(entry)
    s.stored -= entry_stored(entry)
    s.size -= 1
    db_empty_slot(s, slot)


cdef void db_remove(Store *s, Slot *slot, uint64_t hash) noexcept nogil:
    # Remove the slot's entry.
    cdef Entry *entry = slot_entry(slot[0])
    db_forget_edit(s.shared, entry)
    db_unlink(s, slot, hash)
    if not db_hand_over(s, entry, hash):
        db_free_entry(s, entry, entry_room(entry))
    db_after_removal(s)


cdef inline bint db_may_relink(const Store *s, const Entry *entry) noexcept nogil:
    # Whether db_relink is worthwhile, and possible: a snapshot may need the entry as it is.
    return entry.value_size > EDITED_BYTES and s.snapshot == NULL


cdef void db_relink(Store *s, const Item *item, Store *target, const Item *to) noexcept nogil:
    # Do what db_put for another key and db_delete would, but with the same block for the value.
    cdef uint64_t hash = db_hash(s, item.key, item.key_size), to_hash = db_hash(target, to.key, to.key_size)
    cdef Entry *entry = slot_entry(db_slot_of(s, item.key, item.key_size, hash)[0])
    cdef Edits *edits = &s.shared.edits
    cdef Edit *edit = db_checked_edit(s, entry, hash)
    cdef int form = db_form(entry)
    cdef Entry *empty
    if edit == NULL:   # after a fault
        db_blame_entry(s, entry)
        edit = db_begin_edit(s, entry, db_value(entry), hash)
    whole_uncount(edit)
    empty = db_put_hashed(target, to.key, to.key_size, to_hash, b"", 0, db_deadline_of(entry), form)
    if s.shared.feed.is_on:
        feed_deleted(&s.shared.feed, s.number, item.key, item.key_size)
    db_unlink(s, db_slot_of(s, item.key, item.key_size, hash), hash)
    db_account(s, 0, entry_memory(entry))
    db_after_removal(s)
    edit_detach(edits, edit)
    entry = entry_rekey(&s.shared.blocks, entry, to.key, to.key_size, to_hash)
    edit_attach(edits, edit, entry)
    edit.store, edit.clears, edit.hash = target, target.clears, to_hash
    entry_seal(entry, edit_digest(edit))
    entry_change(entry, s.shared.stamp, form)
    slot_set(db_slot_of(target, to.key, to.key_size, to_hash), entry)
    target.state_sum += db_sum(entry) - db_sum(empty)
    target.stored += entry.value_size
    db_account(target, entry_memory(entry), 0)
    db_free_block(target, empty, entry_room(empty), entry_memory(empty))
    whole_count(edit)
    if to_hash != hash:   # that is the seed of the whole hash
        whole_postpone(edits, edit, 0)


cdef inline bint db_delete(Store *s, const char *key, size_t size) noexcept nogil:
    # Return False if the key does not exist. Hidden keys are left to db_remove_expired.
    return db_delete_as(s, key, size, True)


cdef bint db_delete_as(Store *s, const char *key, size_t size, bint is_lost) noexcept nogil:
    # The same. Without `is_lost`, the value has gone to another key, or was taken member by member.
    cdef uint64_t hash = db_hash(s, key, size)
    cdef Slot *slot = db_slot_of(s, key, size, hash)
    if not slot[0] or db_hides(s, slot_entry(slot[0]), hash):
        return False
    db_verify_short(s, slot_entry(slot[0]), hash)
    if s.shared.feed.is_on:
        feed_deleted(&s.shared.feed, s.number, key, size)
        if is_lost and s.shared.feed.salvage != NULL:
            db_salvage(s, slot_entry(slot[0]))
    db_remove(s, slot, hash)
    return True
