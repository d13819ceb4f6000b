# The collections that an operation opens, and how their changes get into the store.
#
# A key has one handle in each operation, however often that names it, and the handle ends with the operation. Every
# change needs its db_commit.

cdef enum:
    HANDLES_FEW = 8  # so many stay allocated, and are searched one by one


cdef inline int db_type_at(DbCall *call, uint32_t i) noexcept nogil:
    # Return the type of a key of the operation, or TYPE_NONE.
    cdef Text key = db_key_at(call, i)
    call.has_looked = True
    return db_type_of(db_entry(call.store, key.at, key.size))


# Opening.
cdef Collection *db_collection(DbCall *call, uint32_t i, int kind) noexcept nogil:
    # Return the collection of a key of the operation; an empty one, without `exists`, if the key is missing. Return
    # NULL after the error for a key of another type.
    cdef Text key = db_key_at(call, i)
    cdef uint64_t hash = call.hash if call.hash and not i else db_hash(call.store, key.at, key.size)
    cdef Handle *handle = handle_find(call, key, hash) if call.all.handles.used != NULL else NULL
    call.has_looked = True
    if handle == NULL:
        handle = handle_open(call, key, hash, kind)
    elif handle.c.type != kind and not handle.c.exists and not handle.c.changed:
        handle_close(handle)
        coll_init(&handle.c, &call.all.shared.forest, kind)
    if handle == NULL or handle.c.type != kind:
        reply_text(call.out, REPLY_ERR_WRONGTYPE)
        return NULL
    return &handle.c


cdef Collection *db_new_collection(DbCall *call, int kind) noexcept nogil:
    # Return an empty collection that belongs to no key, for db_store.
    cdef Handle *handle = handle_prepare(&call.all.handles)
    coll_init(&handle.c, &call.all.shared.forest, kind)
    handle_use(&call.all.handles)
    return &handle.c


cdef Collection *db_filled(DbCall *call, int kind, Bulk *members) noexcept nogil:
    # The same with these members.
    cdef Collection *c = db_new_collection(call, kind)
    coll_fill(c, members)
    return c


cdef inline Handle *handle_prepare(Handles *handles) noexcept nogil:
    # Return the next handle. It stays a spare one until handle_use.
    if handles.spare == NULL:
        handles.spare, handles.spares = <Handle *>memory_zeroed(sizeof(Handle)), 1
    handles.spare.has_key, handles.spare.borrowed = False, NULL
    return handles.spare


cdef inline void handle_use(Handles *handles) noexcept nogil:
    cdef Handle *handle = handles.spare
    handles.spare = handle.next
    handles.spares -= 1
    handle.next = handles.used
    handles.used = handle


cdef inline Handle *handle_open(DbCall *call, Text key, uint64_t hash, int kind) noexcept nogil:
    # Return NULL for a string.
    cdef Store *s = call.store
    cdef Handles *handles = &call.all.handles
    cdef Handle *handle = handle_prepare(handles)
    cdef Slot *slot = db_slot_of(s, key.at, key.size, hash)
    cdef const Entry *entry = slot_entry(slot[0])
    cdef bint exists = entry != NULL and not db_hides(s, entry, hash), reads = READS[db_call_opcode(call)]
    if reads:
        db_count_some(call, 1, exists)
    if exists:
        db_verify_short(s, entry, hash)
        if not db_open_collection(s, entry, &handle.c):
            return NULL
        handle.borrowed = handle.c.trees
        if handle.borrowed != NULL and not reads and db_must_keep(s, entry, hash):
            handle.c.trees = trees_share(handle.borrowed)
    else:
        coll_init(&handle.c, &s.shared.forest, kind)
    handle.has_key, handle.key, handle.hash, handle.slot, handle.commits = True, key, hash, slot, handles.commits
    handle_use(handles)
    if call.count > HANDLES_FEW:
        while hashes_get(&handles.by_hash, hash):
            hash += 1
        hashes_put(&handles.by_hash, hash, <size_t>handle, s.seed)
    return handle


cdef Handle *handle_find(DbCall *call, Text key, uint64_t hash) noexcept nogil:
    # Return the handle of a key, or NULL.
    cdef Handles *handles = &call.all.handles
    cdef bint is_indexed = call.count > HANDLES_FEW
    cdef Handle *handle = <Handle *><size_t>hashes_get(&handles.by_hash, hash) if is_indexed else handles.used
    while handle != NULL and not (handle.has_key and text_equals(handle.key, key)):
        hash += 1
        handle = <Handle *><size_t>hashes_get(&handles.by_hash, hash) if is_indexed else handle.next
    return handle


# Changes.
cdef void db_commit(DbCall *call, Collection *c, uint16_t event) noexcept nogil:
    # Store the changes of an opened collection, if it has any, and report the event. A collection without members is
    # deleted, unless it is a stream. Hidden fields don't count.
    cdef Handle *handle = <Handle *>c
    cdef Handles *handles = &call.all.handles
    cdef Store *s = call.store
    cdef Text key = handle.key
    cdef bint stays = coll_count(c) > fields_hidden(c, s.shared.time_ms) or c.type == TYPE_STREAM
    cdef Slot *slot = handle.slot
    if not c.changed:
        return
    expect(handle.has_key, b"only the collection of a key can be committed")
    if handle.commits != handles.commits:
        slot = db_slot_of(s, key.at, key.size, handle.hash)
    if c.exists:
        db_report_event(s, key, event)
    if stays and c.exists and db_unlikely(c.trees != NULL and (c.trees.due > 0 or fields_timed(c) > 0)):
        db_update_hash(s, slot, key, handle.hash, c, db_key_deadline(s, slot_entry(slot[0])), handles.copied)
    elif stays and c.exists:
        db_update_collection(s, slot, key, handle.hash, c, s.shared.forest.copied - handles.copied)
    elif stays:
        db_put_collection(s, slot, key, handle.hash, c, 0, event)
    elif c.exists:
        if c.trees != NULL and c.trees == handle.borrowed:   # these go with the entry
            c.trees = trees_share(c.trees)
        db_delete_as(s, key.at, key.size, False)
    handle.borrowed = c.trees if stays else NULL
    c.exists, c.changed = stays, False
    handles.commits += 1
    handles.copied = s.shared.forest.copied


cdef inline void db_remove_hidden(
    DbCall *call, Collection *c, uint32_t first, uint32_t count, uint32_t step
) noexcept nogil:
    # Remove the hidden ones of the fields in these words. A write on a hash begins so, and can then ignore them.
    cdef uint32_t i
    if not fields_may_hide(c, call.all.shared.time_ms):
        return
    for i in range(count):
        if fields_is_hidden(c, db_word(call, first + i * step), call.all.shared.time_ms):
            call.all.shared.fields_gone += fields_delete(c, db_word(call, first + i * step))
    db_commit(call, c, EVENT_HEXPIRED)


cdef inline Collection *db_visible(DbCall *call, Collection *c) noexcept nogil:
    # Return a collection, which may be NULL, without hidden fields, for a read of all of it; NULL after an error.
    cdef uint64_t hidden = fields_hidden(c, call.all.shared.time_ms) if c != NULL else 0
    cdef Collection *view
    if not hidden:
        return c
    if not db_affords_skipping(call, hidden):
        return NULL
    view = db_new_collection(call, TYPE_HASH)
    fields_hide(c, hidden, view)
    return view


cdef inline void db_report(DbCall *call, uint32_t i, uint16_t event) noexcept nogil:
    # Report one more event for a key that this write has changed, and that exists.
    db_report_event(call.store, db_key_at(call, i), event)


cdef void db_store(DbCall *call, uint32_t i, Collection *c, uint16_t event, uint64_t deadline=0) noexcept nogil:
    # Give a key a collection from db_new_collection, whatever it had; without members, delete the key. Neither that
    # collection nor the key's former one may be used afterwards.
    cdef Store *s = call.store
    cdef Text key = db_key_at(call, i)
    cdef uint64_t hash = db_hash(s, key.at, key.size)
    cdef Handle *former = handle_find(call, key, hash)
    cdef Handle *handle = <Handle *>c
    expect(not handle.has_key and handle.borrowed == NULL, b"only a new collection can be stored")
    if former != NULL:
        former.has_key = False
    if coll_count(c) or c.type == TYPE_STREAM:
        db_put_collection(s, db_slot_of(s, key.at, key.size, hash), key, hash, c, deadline, event)
        handle.borrowed = c.trees
    else:
        db_delete(s, key.at, key.size)
    call.all.handles.commits += 1


# The end of an operation.
cdef inline void handle_close(Handle *handle) noexcept nogil:
    if handle.c.trees != NULL and handle.c.trees != handle.borrowed:
        trees_drop(handle.c.forest, handle.c.trees)
    coll_close(&handle.c)


cdef inline void db_end_call(DbCall *call) noexcept nogil:
    # Run this after each use of db_collection or db_new_collection.
    cdef Handles *handles = &call.all.handles
    cdef Handle *handle
    if db_unlikely(call.all.shared.forest.damaged):
        db_blame_handles(call)
    while handles.used != NULL:
        handle = handles.used
        if db_unlikely(handle.c.changed and handle.has_key):   # or its entry would not fit its trees any more
            debug_expect(False, b"every change of a collection needs its commit")
            db_commit(call, &handle.c, EVENT_SET)
        handle_close(handle)
        handles.used = handle.next
        if handles.spares < HANDLES_FEW:
            handle.next = handles.spare
            handles.spare = handle
            handles.spares += 1
        else:
            free(handle)
    if handles.by_hash.count:
        hashes_free(&handles.by_hash)


cdef void db_blame_handles(DbCall *call) noexcept nogil:
    # A member was corrupt. Its key is known if only one large collection was opened.
    cdef const Handle *handle = call.all.handles.used
    cdef Text key = text_of(b"", 0)
    cdef uint32_t large = 0
    while handle != NULL:
        if handle.has_key and handle.c.trees != NULL:
            key, large = handle.key, large + 1
        handle = handle.next
    db_blame_members(call.store, key if large == 1 else text_of(b"", 0))


cdef void db_prefetch_member(Databases *all, DbPrefetch *ahead, const char *op) noexcept nogil:
    # Begin to load the leaves that the next operation will change, while the one before it runs.
    cdef bint has_score = db_op_code(op) == OP_ZADD
    cdef const Trees *trees
    cdef const Entry *entry
    cdef Store *s = db_of(all, op)
    cdef uint64_t hash
    cdef DbCall call
    cdef double score
    cdef Item item
    cdef Text word
    if not PUTS_MEMBER[db_op_code(op)]:
        return
    call.items, call.count = op + OP_BYTES, 1
    db_begin_words(&call)
    db_item(call.items, &item)
    hash = db_hash(s, item.key, item.key_size)
    entry = db_peek(s, &item, hash)
    if entry != NULL and entry != ahead.verified:
        db_verify_short(s, entry, hash)
        ahead.verified = entry
    trees = entry_trees(entry) if entry != NULL and all.shared.fault == NULL else NULL
    if trees == NULL or call.words <= has_score:
        return
    word = db_word(&call, call.words - 1 if has_score else 0)
    if word.size <= LEAF_TEXT_MAX:
        tree_prefetch_leaf(&trees.roots[TREE_EXTRA if has_score else TREE_MAIN], key_by_hash(word).prefix)
    word = db_word(&call, call.words - 2 if has_score else 0)
    if has_score and score_read_short(word.at, word.size, &score):
        tree_prefetch_leaf(&trees.roots[TREE_MAIN], prefix_of_score(score))


# Bounds.
cdef uint64_t db_ask_visits(Databases *all, const char *op, bint *has_looked) noexcept nogil:
    # Return the result of the operation's function `visits`, and whether that depends on a key. Nothing is changed, or
    # counted as a read.
    cdef DbCall call
    cdef uint64_t count
    call.all, call.store, call.items, call.count = all, db_of(all, op), op + OP_BYTES, db_op_count(op)
    call.hash, call.flags, call.arg, call.time_ms = 0, db_op_flags(op), db_op_arg(op), all.shared.time_ms
    call.resp, call.out, call.has_looked = 2, NULL, False
    db_begin_words(&call)
    count = db_visits_of[db_op_code(op)](&call)
    db_end_call(&call)
    has_looked[0] = call.has_looked
    return count


# Keys that the operation does not name. They are only read, and their values are valid until its first change.
cdef inline Store *db_store_with(DbCall *call, Text key) noexcept nogil:
    return call.store if call.all.beneath == NULL else call.all.beneath(call.all.scratch, call.store.number, key)


cdef bint db_field_named(DbCall *call, Text key, Text field, Text *value) noexcept nogil:
    # Find the value of a field in the hash of any key.
    cdef Store *s = db_store_with(call, key)
    cdef const Entry *entry = NULL if s == NULL else db_entry(s, key.at, key.size)
    cdef Collection c
    cdef bint found
    if entry == NULL or not db_open_collection(s, entry, &c):
        return False
    found = c.type == TYPE_HASH and fields_get(&c, field, s.shared.time_ms, value)
    db_close_collection(s, entry, &c)
    return found


cdef bint db_string_named(DbCall *call, Text key, Text *value) noexcept nogil:
    # Find the string of any key.
    cdef Store *s = db_store_with(call, key)
    cdef const Entry *entry = NULL if s == NULL else db_whole(s, key.at, key.size)
    if entry == NULL or db_is_collection(entry):
        return False
    value[0] = text_of(db_value(entry), entry.value_size)
    return True
