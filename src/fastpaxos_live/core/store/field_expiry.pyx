# The hashes of a store whose fields have deadlines, and the removal of hidden fields.
#
# 1. `by_field` has a record for each such entry: `due` of its trees, which is its first deadline, and its key.
#    `next_field` is the earliest, or 0.
# 2. The deadline of the entry is when the whole key expires: see fields_last_moment. So the rest of the store hides and
#    removes it as any other key.

cdef inline uint64_t entry_due(const Entry *entry) noexcept nogil:
    # Return the first deadline of a field, or 0.
    return entry_trees(entry).due if db_unlikely(entry.meta & ENTRY_TREES) else 0


cdef inline uint64_t db_first_field(Store *s, const char *key, size_t size) noexcept nogil:
    # Return the same for a key.
    cdef const Entry *entry = db_entry(s, key, size) if s.next_field else NULL
    return entry_due(entry) if entry != NULL and s.shared.fault == NULL else 0


cdef uint64_t db_key_deadline(Store *s, const Entry *entry) noexcept nogil:
    # Return the deadline that clients have given to a key, or 0.
    cdef uint64_t deadline
    cdef Collection c
    if not entry_due(entry):
        return db_deadline_of(entry)
    coll_begin(&c, &s.shared.forest, TYPE_HASH, LAYOUT_LARGE)
    c.trees = entry_trees(entry)
    deadline = fields_key_deadline(&c)
    db_close_collection(s, entry, &c)
    return deadline


cdef inline Tree db_by_field(Store *s) noexcept nogil:
    cdef Tree tree
    tree.root, tree.forest, tree.shape = &s.by_field, &s.shared.forest, shape_of_tree(TYPE_HASH, TREE_EXTRA)
    return tree


cdef Text db_first_by_field(Store *s) noexcept nogil:
    # Return the first record, which is empty if there is none.
    cdef Cursor cur
    cur.tree = db_by_field(s)
    return cur.member if cursor_seek(&cur, 0) else text_of(b"", 0)


cdef void db_move_due(Store *s, Text key, uint64_t before, uint64_t due) noexcept nogil:
    # Update the tree after the first deadline among the fields of a key has changed; 0 means none.
    cdef Tree tree = db_by_field(s)
    cdef TreeRecord new
    cdef Buf record
    if due == before:
        return
    memset(&record, 0, sizeof(record))
    if before and not tree_delete(&tree, pack_key(before, fields_by_time(&record, before, key))):
        tree.forest.damaged = True
    if due:
        tree_record(&new, fields_by_time(&record, due, key), text_of(b"", 0), 0)
        tree_put(&tree, pack_key(due, new.record.member), &new)
    buf_free(&record)
    s.next_field = prefix_of_member(db_first_by_field(s))
    if tree.forest.damaged:
        db_blame_members(s, key)


cdef inline void db_forget_due(Store *s, const Entry *entry) noexcept nogil:
    # Run this before an entry is replaced or removed.
    if entry_due(entry):
        db_move_due(s, text_of(db_key(entry), db_key_size(entry)), entry_due(entry), 0)


cdef void db_note_due(Store *s, Text key, Trees *trees) noexcept nogil:
    # Run this after an entry has got the trees of a hash, or has changed them.
    cdef uint64_t before = trees.due
    cdef Collection c
    c.type, c.forest, c.trees = TYPE_HASH, &s.shared.forest, trees
    trees.due = fields_first_deadline(&c)
    db_move_due(s, key, before, trees.due)


cdef void db_update_hash(
    Store *s, Slot *slot, Text key, uint64_t hash, Collection *c, uint64_t of_key, uint64_t copied
) noexcept nogil:
    # Run db_update_collection for a hash whose fields have deadlines, or had some. `of_key`: the key's own deadline.
    # `copied`: that of the forest before the changes.
    cdef uint64_t deadline = fields_settle(c, of_key)
    db_update_collection(s, slot, key, hash, c, s.shared.forest.copied - copied)
    db_note_due(s, key, c.trees)
    if deadline != db_deadline_of(slot_entry(slot[0])):
        db_change_deadline(s, slot, hash, deadline)


cdef bint db_open_hash(Store *s, const Entry *entry, uint64_t hash, Collection *c) noexcept nogil:
    # Open a verified hash with deadlines for a change outside of the handles of an operation. db_close_hash must
    # follow, unless the memory is corrupt.
    if not db_open_collection(s, entry, c):
        return False
    if db_must_keep(s, entry, hash):
        c.trees = trees_share(c.trees)
    return True


cdef void db_close_hash(
    Store *s, Slot *slot, Text key, uint64_t hash, Collection *c, uint64_t of_key, uint64_t copied
) noexcept nogil:
    db_update_hash(s, slot, key, hash, c, of_key, copied)
    s.shared.forest.copied = copied   # or the next operation would count them again
    db_close_collection(s, slot_entry(slot[0]), c)


cdef void db_set_key_deadline(Store *s, Slot *slot, Text key, uint64_t hash, uint64_t deadline) noexcept nogil:
    # The rest of db_set_deadline for such a hash.
    cdef Collection c
    if db_open_hash(s, slot_entry(slot[0]), hash, &c):
        db_close_hash(s, slot, key, hash, &c, deadline, s.shared.forest.copied)


cdef void db_remove_fields(Store *s, Text key, uint64_t due, Removal *left) noexcept nogil:
    # Remove the first hidden fields of a key, or the key if it is hidden. `due`: that of its record in `by_field`.
    cdef uint64_t hash = db_hash(s, key.at, key.size), copied = s.shared.forest.copied
    cdef Slot *slot = db_slot_of(s, key.at, key.size, hash)
    cdef const Entry *entry = slot_entry(slot[0])
    cdef int64_t end
    cdef Collection c
    if entry != NULL and db_hides(s, entry, hash):
        db_drop_expired(s, slot, hash, left)
        return
    if entry != NULL:
        db_verify_short(s, entry, hash)
    if entry == NULL or s.shared.fault != NULL or entry_due(entry) != due:
        db_blame(s.shared, FAULT_DEADLINE, s, entry, -1)
        return
    if not db_open_hash(s, entry, hash, &c):
        return
    end = <int64_t>coll_total_bytes(&c) - left.bytes
    while left.keys and <int64_t>coll_total_bytes(&c) > end and 0 < fields_first_deadline(&c) <= s.shared.time_ms:
        s.shared.cluster.expired_ms = fields_first_deadline(&c)
        fields_delete_first(&c)
        left.keys -= 1
        s.shared.fields_gone += 1
    left.bytes = <int64_t>coll_total_bytes(&c) - end - <int64_t>key.size
    s.shared.stamp += 1   # this is a write, for WATCH and for snapshots
    db_report_event(s, key, EVENT_HEXPIRED)
    s.shared.cluster.expired_ms = 0
    db_close_hash(s, slot, key, hash, &c, fields_key_deadline(&c), copied)


cdef void db_remove_fields_of(Store *s, Text record, uint64_t due, Removal *left) noexcept nogil:
    # Do the same for a record of `by_field`.
    cdef Buf key
    memset(&key, 0, sizeof(key))   # for a copy, which outlives the change
    db_remove_fields(s, fields_name_in(fields_by_time(&key, 0, fields_name_in(record))), due, left)
    buf_free(&key)


cdef void db_remove_own_fields(Store *s, Removal *left) noexcept nogil:
    # Remove hidden fields in a cell that loads keys, since WATCH waits for it. The hashes of the move stay at the front
    # of the order, so it looks only at the latest ones.
    cdef uint64_t after = big_endian(s.shared.time_ms + 1), rank, first
    cdef Cursor cur
    cdef Text key
    if not 0 < s.next_field <= s.shared.time_ms:
        return
    cur.tree = db_by_field(s)
    rank = tree_rank(&cur.tree, pack_key(s.shared.time_ms + 1, text_of(<const char *>&after, FIELD_TIME_BYTES)))
    first = rank - u64_min(rank, REMOVED_FIELDS)
    while rank > first and left.keys and left.bytes > 0 and s.shared.fault == NULL and cursor_seek(&cur, rank - 1):
        key = fields_name_in(cur.member)
        if not cluster_is_foreign(&s.shared.cluster, key.at, key.size):
            db_remove_fields_of(s, cur.member, prefix_of_member(cur.member), left)
        rank -= 1


cdef void db_expire_fields(Databases *all) noexcept nogil:
    # End a log entry: remove the first hidden fields. That takes versions, so it must not come before the operations,
    # which the master may have run on its copies.
    cdef uint64_t most = REMOVED_FIELDS + all.shared.timed, time_ms = all.shared.time_ms
    cdef uint32_t numbers = all.used
    cdef Removal left
    cdef Store *s
    left.keys, left.bytes, all.shared.timed = most, REMOVED_BYTES, 0
    all.shared.time_ms = cluster_removable_ms(&all.shared.cluster, time_ms)
    while numbers:
        s = db_next(all, &numbers)
        while 0 < s.next_field <= all.shared.time_ms and left.keys and left.bytes > 0 and all.shared.fault == NULL:
            db_remove_fields_of(s, db_first_by_field(s), s.next_field, &left)
    all.shared.time_ms = time_ms
    numbers = all.used if db_unlikely(cluster_holds_expired(&all.shared.cluster)) else 0
    while numbers:
        db_remove_own_fields(db_next(all, &numbers), &left)
    all.handled += HANDLED_CHANGE * (most - left.keys)
