# Operations on keys, whatever their values are: db_run_x executes OP_X.

cdef void db_run_exists(DbCall *call) noexcept nogil:
    cdef int64_t present = db_count_present(call)
    db_count(call, present)
    reply_integer(call.out, present)


cdef void db_run_type(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    reply_text(call.out, REPLY_NONE if entry == NULL else REPLY_STRING)


cdef void db_run_ttl(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_first(call, &item)
    cdef uint64_t ms, unit = <uint64_t>call.arg
    cdef uint64_t now = u64_max(<uint64_t>call.time_ms, call.all.shared.least_ms)
    db_count(call, entry != NULL)
    if entry == NULL:
        reply_integer(call.out, -2)
    elif not db_deadline_of(entry):
        reply_integer(call.out, -1)
    else:
        ms = db_deadline_of(entry)
        if not call.flags & FLAG_ABSOLUTE:
            ms = ms - now if ms > now else 0
        reply_integer(call.out, <int64_t>((ms + unit // 2) // unit))


cdef void db_run_del(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Items items
    cdef int64_t removed = 0
    cdef uint32_t _
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count):
        db_next_item(&items, &item)
        removed += db_delete(call.store, item.key, item.key_size)
    db_changed(call, removed)
    reply_integer(call.out, removed)


cdef void db_run_expire(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_first(call, &item)
    cdef int64_t deadline = db_deadline(call)
    cdef int64_t old
    if entry == NULL:
        reply_integer(call.out, 0)
        return
    old = <int64_t>db_deadline_of(entry)
    if (
        (call.flags & FLAG_NX and old)
        or (call.flags & FLAG_XX and not old)
        or (call.flags & FLAG_GT and (not old or deadline <= old))
        or (call.flags & FLAG_LT and old and deadline >= old)
    ):
        reply_integer(call.out, 0)
        return
    db_move_deadline(call, &item, deadline)
    reply_integer(call.out, 1)


cdef void db_run_persist(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_first(call, &item)
    if entry == NULL or not db_deadline_of(entry):
        reply_integer(call.out, 0)
        return
    db_set_deadline(call.store, &item, 0)
    db_changed(call, 1)
    reply_integer(call.out, 1)


cdef bint db_copy(DbCall *call, Entry *entry, Store *store, const Item *to) noexcept nogil:
    # Copy the value and the deadline to another key, perhaps of another database, unless that exists and must not.
    cdef Entry *other = db_entry(store, to.key, to.key_size)
    if call.flags & FLAG_NX and other != NULL:
        return False
    if other != entry:
        db_compare_long(call.store, entry)
        db_put(
            store, to.key, to.key_size, db_value(entry), entry.value_size, db_deadline_of(entry), db_form(entry))
    db_changed(call, 1)
    return True


cdef bint db_rename(DbCall *call, const Item *item, Entry *entry, Store *store, const Item *to) noexcept nogil:
    # The same, and then delete the first key.
    cdef Entry *other = db_entry(store, to.key, to.key_size)
    if call.flags & FLAG_NX and other != NULL:
        return False
    if other != entry and db_may_relink(call.store, entry):
        db_relink(call.store, item, store, to)
        db_changed(call, 1)
    else:
        db_copy(call, entry, store, to)
        db_delete(call.store, item.key, item.key_size)
    return True


cdef void db_run_copy(DbCall *call) noexcept nogil:
    cdef Item item, to
    cdef Entry *entry = db_first(call, &item)
    db_last(call, &to)
    db_count_some(call, 1, entry != NULL)
    reply_integer(call.out, entry != NULL and db_copy(call, entry, db_target(call), &to))


cdef void db_run_move(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_first(call, &item)
    reply_integer(call.out, entry != NULL and db_rename(call, &item, entry, db_target(call), &item))


cdef void db_run_rename(DbCall *call) noexcept nogil:
    cdef Item item, to
    cdef Entry *entry = db_first(call, &item)
    cdef bint done
    db_last(call, &to)
    if entry == NULL:
        reply_text(call.out, REPLY_ERR_NO_KEY)
        return
    done = db_entry(call.store, to.key, to.key_size) != entry and db_rename(call, &item, entry, call.store, &to)
    if call.flags & FLAG_NX:
        reply_integer(call.out, done)
    else:
        reply_text(call.out, REPLY_OK)


cdef void db_run_dbsize(DbCall *call) noexcept nogil:
    reply_integer(call.out, <int64_t>db_size(call.store))


cdef void db_run_swapdb(DbCall *call) noexcept nogil:
    db_swap(call.all, call.flags, <uint32_t>call.arg)
    db_changed(call, 1)
    reply_text(call.out, REPLY_OK)


cdef void db_run_flush(DbCall *call) noexcept nogil:
    call.all.shared.work.swept += db_sweep(&call.all.shared, FLUSHED_SLOTS, <size_t>-1)
    if call.flags & FLUSH_ALL:
        db_clear_all(call.all)
    else:
        db_clear(call.store)
    reply_text(call.out, REPLY_OK)
