# Keys that move between cells: the snapshot that exports them, and how they come into a store and leave it.

cdef bint db_begin_export(Databases *all, const char *slots, uint64_t bytes_max) noexcept nogil:
    # Return False while there is another snapshot or export.
    cdef Export *export
    cdef uint32_t i
    if all.shared.cluster.export != NULL or not db_prepare_snapshot(all):
        return False
    export = all.shared.cluster.export = <Export *>memory_zeroed(sizeof(Export))
    memcpy(export.slots, slots, SLOTS_OF_CLUSTER)
    export.is_copying, export.bytes_max = True, bytes_max
    for i in range(DATABASES_MAX):
        if all.of[i].size:
            snapshot_begin(all.of[i])
            all.of[i].snapshot.wanted, all.taken[i] = export.slots, all.of[i]
    return True


cdef void db_end_copy(Databases *all) noexcept nogil:
    # End the snapshot of the export, if it has one.
    if cluster_is_copying(&all.shared.cluster):
        all.shared.cluster.export.is_copying = False
        db_end_snapshot(all)


cdef bint db_take_moved(Store *s, Text key, Text value, uint64_t deadline, int form) noexcept nogil:
    # Add an entry or a piece from another cell. Return False if it is invalid. No key may be hidden.
    cdef uint64_t hash = db_hash(s, key.at, key.size)
    cdef Slot *slot = db_slot_of(s, key.at, key.size, hash)
    if form != FORM_COLLECTION:
        db_put_at(s, slot, key.at, key.size, hash, value.at, value.size, deadline, form)
        return True
    if value.size < PIECE_HEAD_BYTES or (value.at[0] and not coll_is_sound(value.at, value.size)):
        return False
    if value.at[0] and not coll_value_is_large(value.at):
        db_put_typed(s, slot, key, hash, value, NULL, deadline)
        return True
    return db_take_large(s, slot, key, hash, value, deadline)


cdef bint moved_head_fits(Collection *c, Text head) noexcept nogil:
    # A collection whose times were shifted has lost its sum.
    cdef Text own = coll_value(c)
    if own.size == head.size and not xx_u64(head.at + head.size - 8):
        own.size = head.size = head.size - 8
    return text_equals(own, head)


cdef bint db_take_large(Store *s, Slot *slot, Text key, uint64_t hash, Text value, uint64_t deadline) noexcept nogil:
    # Each piece goes into the key at once, since this cell's own snapshots must have it. The head comes last.
    cdef const Entry *old = slot_entry(slot[0])
    cdef bint is_piece = not value.at[0], is_valid
    cdef int kind = value.at[is_piece]
    cdef uint64_t copied = s.shared.forest.copied
    cdef Collection c
    if not TYPE_HASH <= kind <= TYPE_STREAM:
        return False
    if old == NULL:
        coll_init_large(&c, &s.shared.forest, kind)
    elif not (old.meta & ENTRY_TREES and db_type_of(old) == kind and db_open_hash(s, old, hash, &c)):
        return False
    is_valid = piece_load(&c, value) if is_piece else moved_head_fits(&c, value)
    deadline = fields_key_deadline(&c) if fields_timed(&c) else deadline
    if old != NULL and kind == TYPE_HASH:
        db_close_hash(s, slot, key, hash, &c, deadline, copied)
        return is_valid
    if old != NULL:
        db_update_collection(s, slot, key, hash, &c, s.shared.forest.copied - copied)
        if deadline != db_deadline_of(slot_entry(slot[0])):
            db_change_deadline(s, slot, hash, deadline)
    elif coll_count(&c) or kind == TYPE_STREAM:
        deadline = fields_settle(&c, deadline)
        db_put_typed(s, slot, key, hash, coll_value(&c), c.trees, deadline)
    else:
        trees_drop(&s.shared.forest, c.trees)
        is_valid = False
    s.shared.forest.copied = copied   # or the next operation would count them again
    coll_close(&c)
    if s.shared.forest.damaged:
        db_blame_members(s, key)
    return is_valid


cdef void db_discard(Store *s, Text key) noexcept nogil:
    # Remove a key if it is there, hidden or not, and report only its expiry.
    cdef uint64_t hash = db_hash(s, key.at, key.size)
    cdef Slot *slot = db_slot_of(s, key.at, key.size, hash)
    if slot_entry(slot[0]) != NULL:
        db_verify_short(s, slot_entry(slot[0]), hash)
        if s.shared.feed.is_on:
            db_report_replaced(s, slot_entry(slot[0]))
        db_remove(s, slot, hash)
        s.shared.changes += 1


cdef uint64_t db_foreign_keys(Store *s, uint64_t cursor, Buf *items) noexcept nogil:
    # Add the next keys that a move has left, also hidden ones. Return the next cursor.
    cdef const Entry *entry
    cdef ItemHead head
    cdef Scan scan
    cdef size_t i
    memset(&scan, 0, sizeof(scan))
    scan.which = SCAN_FOREIGN
    db_scan(s, &scan, cursor, SWEPT_KEYS, SCAN_BYTES_MAX, SCAN_SLOTS_MAX)
    for i in range(scan.count):
        entry = scan_found(&scan)[i].entry
        head = ItemHead(<uint32_t>db_key_size(entry), 0)
        buf_add(items, &head, ITEM_BYTES)
        buf_add(items, db_key(entry), head.key_size)
    buf_free(&scan.found)
    return scan.next
