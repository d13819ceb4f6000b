# Operations on values: db_run_x executes OP_X.

cdef void db_run_get(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    if call.arg and entry != NULL:
        db_reply_mistake(call)
    else:
        db_reply_value(call, entry)


cdef void db_run_getrange(DbCall *call) noexcept nogil:
    cdef Item item
    cdef uint64_t first, end
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        reply_bulk(call.out, b"", 0)
        return
    db_span(&item, entry.value_size, &first, &end)
    reply_bulk(call.out, db_value(entry) + first, end - first)


cdef bint db_fits(DbCall *call, int64_t *present) noexcept nogil:
    # Count the keys that exist. Reply with an error and return False if one reply can't be as long as their values.
    cdef Item item
    cdef Entry *entry
    cdef Items items
    cdef uint64_t total = 0
    cdef uint32_t _
    present[0] = 0
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count):
        db_next_item(&items, &item)
        entry = db_entry(call.store, item.key, item.key_size)
        if entry != NULL:
            present[0] += 1
            total += entry.value_size
    if total > REPLY_BYTES_MAX:
        reply_text(call.out, REPLY_ERR_REPLY)
        return False
    reply_number(call.out, c'*', call.count)
    return True


cdef void db_run_mget(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Items items
    cdef int64_t present
    cdef bint fits = db_fits(call, &present)
    cdef uint32_t _
    db_count(call, present)
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count if fits else 0):
        db_next_item(&items, &item)
        db_reply_value(call, db_entry(call.store, item.key, item.key_size))


cdef void db_run_digest(DbCall *call) noexcept nogil:
    # Reply with a checksum of each value, in as many digits as Redis's, which does not count these as reads.
    cdef Item item
    cdef Entry *entry
    cdef const char *at = call.items
    cdef char text[48]
    cdef uint64_t sum
    cdef int64_t present
    cdef uint32_t _
    for _ in range(call.count if db_fits(call, &present) else 0):
        at = db_item(at, &item)
        entry = db_entry(call.store, item.key, item.key_size)
        sum = 0   # of no key
        if entry != NULL:
            db_compare_long(call.store, entry)
            sum = ~crc64(db_value(entry), entry.value_size)
        snprintf(text, sizeof(text), b"%040llx", <unsigned long long>sum)
        reply_line(call.out, text)


cdef void db_run_strlen(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    reply_integer(call.out, entry.value_size if entry != NULL else 0)


cdef void db_run_set(DbCall *call) noexcept nogil:
    cdef Item item
    cdef int64_t deadline = 0
    cdef bint late = False
    cdef Entry *entry = NULL
    db_item(call.items, &item)
    if call.flags & (FLAG_NX | FLAG_XX | FLAG_GET | FLAG_KEEP):
        entry = db_entry(call.store, item.key, item.key_size)
        if call.flags & FLAG_GET:
            db_count(call, entry != NULL)
            db_reply_value(call, entry)
        if (call.flags & FLAG_NX and entry != NULL) or (call.flags & FLAG_XX and entry == NULL):
            if not call.flags & FLAG_GET:
                reply_null(call.out, call.resp)
            return
        if call.flags & FLAG_KEEP and entry != NULL:
            deadline = <int64_t>db_deadline_of(entry)
    db_changed(call, 1)
    if call.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE):
        deadline = db_deadline(call)
        late = deadline <= call.time_ms
    if late:
        db_delete(call.store, item.key, item.key_size)
    else:
        db_put(call.store, item.key, item.key_size, item.value, item.value_size, <uint64_t>deadline, FORM_SET)
    if not call.flags & FLAG_GET:
        reply_text(call.out, REPLY_OK)


cdef void db_put_all(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Items items
    cdef uint32_t _
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count):
        db_next_item(&items, &item)
        if not call.flags & FLAG_NX or db_entry(call.store, item.key, item.key_size) == NULL:
            db_put(call.store, item.key, item.key_size, item.value, item.value_size, 0, FORM_SET)
            db_changed(call, 1)


cdef void db_run_mset(DbCall *call) noexcept nogil:
    db_put_all(call)
    reply_text(call.out, REPLY_OK)


cdef void db_run_msetnx(DbCall *call) noexcept nogil:
    if db_count_present(call):
        reply_integer(call.out, 0)
        return
    db_put_all(call)
    reply_integer(call.out, 1)


cdef void db_run_setnx(DbCall *call) noexcept nogil:
    db_run_msetnx(call)


cdef void db_run_incrby(DbCall *call) noexcept nogil:
    cdef Item item
    cdef char text[20]
    cdef int64_t number = 0
    cdef Entry *entry = db_first(call, &item)
    if entry != NULL and not integer_parse(db_value(entry), entry.value_size, &number):
        reply_text(call.out, REPLY_ERR_INTEGER)
        return
    if (call.arg > 0 and number > INTEGER_MAX - call.arg) or (
        call.arg < 0 and number < INTEGER_MIN - call.arg
    ):
        reply_text(call.out, REPLY_ERR_OVERFLOW)
        return
    number += call.arg
    db_put(
        call.store, item.key, item.key_size, text, integer_format(number, text),
        db_deadline_of(entry) if entry != NULL else 0, FORM_SET)
    db_changed(call, 1)
    reply_integer(call.out, number)


cdef void db_run_append(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Opened opened
    cdef Entry *entry = db_first(call, &item)
    cdef uint64_t size = item.value_size
    if entry != NULL:
        size += entry.value_size
    if size > <uint64_t>(min(call.arg, BULK_BYTES_MAX) if call.arg > 0 else VALUE_BYTES_MAX):
        reply_text(call.out, REPLY_ERR_TOO_LONG)
        return
    if entry == NULL:
        db_put(call.store, item.key, item.key_size, item.value, item.value_size, 0, FORM_SET)
    else:
        db_open(call.store, &item, size, &opened)
        memcpy(db_expose(call.store, &opened, size - item.value_size, size), item.value, item.value_size)
        db_close(call.store, &opened, True)
    db_changed(call, 1)
    reply_integer(call.out, <int64_t>size)


cdef void db_run_setrange(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Opened opened
    cdef size_t end
    db_item(call.items, &item)
    if call.arg < 0 or call.arg > <int64_t>BULK_BYTES_MAX - item.value_size:   # the master keeps a lower limit
        reply_text(call.out, REPLY_ERR_TOO_LONG)
        return
    end = <size_t>call.arg + item.value_size
    db_open(call.store, &item, end, &opened)
    memcpy(db_expose(call.store, &opened, <size_t>call.arg, end), item.value, item.value_size)
    db_close(call.store, &opened, True)   # even if nothing has changed: Redis's WATCH notices that, too
    db_changed(call, 1)
    reply_integer(call.out, opened.entry.value_size)


cdef void db_run_incrbyfloat(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Real total, more
    cdef char text[REAL_BYTES_MAX]
    cdef size_t size
    cdef Entry *entry = db_first(call, &item)
    cdef bint good
    if entry != NULL:
        good = real_parse(db_value(entry), entry.value_size, &total)
    else:
        good = real_parse(b"0", 1, &total)
    if not good or not real_parse(item.value, item.value_size, &more):
        reply_text(call.out, REPLY_ERR_REAL)
        return
    if not real_add(&total, &more):
        reply_text(call.out, REPLY_ERR_INFINITE)
        return
    size = real_format(&total, text)
    db_put(
        call.store, item.key, item.key_size, text, size, db_deadline_of(entry) if entry != NULL else 0, FORM_TEXT)
    db_changed(call, 1)
    reply_bulk(call.out, text, size)


cdef void db_run_getdel(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    db_reply_value(call, entry)
    db_changed(call, db_delete(call.store, item.key, item.key_size))


cdef void db_run_getex(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    db_reply_value(call, entry)
    if entry == NULL:
        return
    if call.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE):
        db_move_deadline(call, &item, db_deadline(call))
    elif db_deadline_of(entry):
        db_changed(call, 1)
        db_set_deadline(call.store, &item, 0)
