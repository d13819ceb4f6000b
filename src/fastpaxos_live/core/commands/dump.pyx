# Operations on values as Redis stores them: db_run_x executes OP_X.

cdef enum:
    EMBEDDED_BYTES_MAX = 44        # of a value that Redis stores next to its header
    SHARED_NUMBERS = 10000         # from 0 on: Redis stores each of them once
    SHARED_REFERENCES = 2147483647


cdef void db_run_dump(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Buf payload
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        reply_null(call.out, call.resp)
    elif call.out != NULL:
        db_compare_long(call.store, entry)
        memset(&payload, 0, sizeof(payload))
        rdb_pack(&payload, db_value(entry), entry.value_size)
        reply_bulk(call.out, payload.data + payload.start, buf_size(&payload))
        buf_free(&payload)


cdef void db_run_restore(DbCall *call) noexcept nogil:
    cdef Item item
    if db_first(call, &item) != NULL:
        reply_text(call.out, REPLY_ERR_BUSY)
    else:
        db_run_set(call)


cdef void db_run_mistake(DbCall *call) noexcept nogil:
    cdef Item item
    if call.flags & FLAG_NX and db_first(call, &item) != NULL:
        reply_text(call.out, REPLY_ERR_BUSY)
    else:
        db_reply_mistake(call)


cdef void db_run_object(DbCall *call) noexcept nogil:
    cdef Item item
    cdef int64_t number = -1, references = 1
    cdef Entry *entry = db_first(call, &item)
    cdef const char *encoding = b"raw"
    if call.flags < OBJECT_MEMORY:   # Redis does not count the others as reads
        db_count(call, entry != NULL)
    if entry == NULL:
        if call.flags <= OBJECT_MEMORY:
            reply_null(call.out, call.resp)
        else:
            reply_text(call.out, REPLY_ERR_NO_KEY)
        return
    if db_form(entry) == FORM_SET and integer_parse(db_value(entry), entry.value_size, &number):
        encoding = b"int"
        references = SHARED_REFERENCES if 0 <= number < SHARED_NUMBERS else 1
    elif entry.value_size <= EMBEDDED_BYTES_MAX and db_form(entry) != FORM_RAW:
        encoding = b"embstr"
    if call.flags == OBJECT_ENCODING:
        reply_bulk(call.out, encoding, strlen(encoding))
    elif call.flags == OBJECT_REFCOUNT:
        reply_integer(call.out, references)
    elif call.flags == OBJECT_IDLETIME:
        reply_integer(call.out, 0)   # accesses are not recorded
    elif call.flags == OBJECT_MEMORY:
        reply_integer(call.out, <int64_t>entry_memory(entry))
    elif call.flags == OBJECT_ALL:
        db_describe(call, &item, entry, encoding, references)
    elif call.flags == OBJECT_LENGTHS:
        db_measure(call, &item, entry, encoding[0] == c'i')
    else:
        reply_text(call.out, REPLY_ERR_FREQ)


cdef void db_describe(
    DbCall *call, const Item *item, const Entry *entry, const char *encoding, int64_t references
) noexcept nogil:
    # Reply to DEBUG OBJECT.
    cdef char text[192]
    cdef char head[8]
    cdef uint64_t place = bits_reversed(db_hash(call.store, item.key, item.key_size)) >> SCAN_COUNT_BITS
    cdef size_t size = entry.value_size
    cdef size_t count = rdb_add_head(head, db_value(entry), &size)
    snprintf(
        text, sizeof(text), b"Value at:0x%llx refcount:%lld encoding:%s serializedlength:%llu lru:0 lru_seconds_idle:0",
        <unsigned long long>cursor_of(call.store.seed, place), <long long>references, encoding,
        <unsigned long long>(count + size))
    reply_line(call.out, text)


cdef void db_measure(DbCall *call, const Item *item, const Entry *entry, bint is_number) noexcept nogil:
    # Reply to DEBUG SDSLEN.
    cdef char text[192]
    if is_number:
        reply_text(call.out, REPLY_ERR_NO_TEXT)
        return
    snprintf(
        text, sizeof(text),
        b"key_sds_len:%u, key_sds_avail:0, key_zmalloc: %u, val_sds_len:%u, val_sds_avail:0, val_zmalloc: %llu",
        item.key_size, item.key_size, entry.value_size, <unsigned long long>(entry_memory(entry) - item.key_size))
    reply_line(call.out, text)
