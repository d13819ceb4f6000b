# Writes that depend on a value or on its digest: the conditions of SET, DELEX, and DIGEST.

cdef enum:
    DIGEST_BYTES = 16


cdef uint8_t resp_condition(const RespName *name) noexcept nogil:
    # Return the flags of a condition, or IF_UNKNOWN.
    if resp_is(name, b"IFEQ"):
        return 0
    if resp_is(name, b"IFNE"):
        return IF_NOT
    if resp_is(name, b"IFDEQ"):
        return IF_DIGEST
    return IF_DIGEST | IF_NOT if resp_is(name, b"IFDNE") else IF_UNKNOWN


cdef void db_write_digest(Entry *entry, char *text) noexcept nogil:
    cdef const char *digits = b"0123456789abcdef"
    cdef uint64_t hash = xxh3(db_value(entry), entry.value_size, 0)
    cdef int i
    for i in range(DIGEST_BYTES):
        text[i] = digits[hash >> (60 - 4 * i) & 15]


cdef void db_run_xxh3(DbCall *call) noexcept nogil:
    cdef Item item
    cdef char text[DIGEST_BYTES]
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        reply_null(call.out, call.resp)
    elif not db_is_wrong(call, entry):
        db_verify_long(call.store, entry)
        db_write_digest(entry, text)
        reply_bulk(call.out, text, DIGEST_BYTES)


cdef int db_holds(DbCall *call, Entry *entry, const char *operand, size_t size) noexcept nogil:
    # Return whether the condition holds for a string, or -1 after an error.
    cdef char text[DIGEST_BYTES]
    cdef bint is_equal = True
    cdef int i
    db_verify_part(call.store, entry, 0, entry.value_size if call.flags & IF_DIGEST or entry.value_size == size else 0)
    if not call.flags & IF_DIGEST:
        is_equal = entry.value_size == size and memcmp(db_value(entry), operand, size) == 0
    elif size != DIGEST_BYTES:
        reply_text(call.out, REPLY_ERR_DIGEST)
        return -1
    else:
        db_write_digest(entry, text)
        for i in range(DIGEST_BYTES):
            is_equal &= text[i] == operand[i] + 32 * (c'A' <= operand[i] <= c'Z')
    return is_equal != (call.flags & IF_NOT != 0)


cdef void db_assign(DbCall *call, const Item *item) noexcept nogil:
    # Give a key the value of the item as SET does, with the deadline that the flags ask for.
    cdef Entry *entry = db_entry(call.store, item.key, item.key_size) if call.flags & FLAG_KEEP else NULL
    cdef uint64_t deadline = db_key_deadline(call.store, entry) if entry != NULL else 0
    cdef bint expires = call.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE) != 0
    db_changed(call, 1)
    if expires and db_deadline(call) <= call.time_ms:
        db_delete(call.store, item.key, item.key_size)
        return
    db_put(
        call.store, item.key, item.key_size, item.value, item.value_size,
        <uint64_t>db_deadline(call) if expires else deadline, FORM_SET)
    if expires:
        db_report_event(call.store, text_of(item.key, item.key_size), EVENT_EXPIRE)


cdef int resp_set_if(const RespRequest *q, uint8_t flags, int64_t ms, uint32_t at) noexcept nogil:
    # Encode a SET whose condition is the argument `at`.
    cdef uint32_t size = resp_size(q, at + 1), both = 4 + size + resp_size(q, 2)
    cdef uint32_t whole = OP_BYTES + ITEM_BYTES + resp_size(q, 1) + both
    cdef RespName condition
    cdef char *op
    cdef char *to
    resp_option(q, at, &condition)
    buf_reserve(q.op, whole)
    op = q.op.data + q.op.end
    q.op.end += whole
    db_op_header(op, whole, 1, ms, OP_SET_IF, flags | resp_condition(&condition))
    to = db_op_item(op + OP_BYTES, resp_text(q, 1), resp_size(q, 1), b"", 0)
    memcpy(op + OP_BYTES + 4, &both, 4)
    memcpy(to, &size, 4)
    bytes_copy(to + 4, resp_text(q, at + 1), size)
    bytes_copy(to + 4 + size, resp_text(q, 2), resp_size(q, 2))
    return resp_kind(OP_SET_IF)


cdef void db_run_set_if(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry
    cdef uint32_t size
    cdef int holds = 0
    db_item(call.items, &item)
    if item.value_size < 4 or xx_u32(item.value) > item.value_size - 4:
        reply_text(call.out, REPLY_ERR_SYNTAX)
        return
    size = xx_u32(item.value)
    entry = db_read(call, &item) if call.flags & FLAG_GET else db_first(call, &item)
    if call.flags & (FLAG_NX | FLAG_GET) != FLAG_NX and db_is_wrong(call, entry):
        return
    if entry == NULL:
        holds = call.flags & (IF_NOT | FLAG_XX) == IF_NOT
    elif not call.flags & FLAG_NX:
        holds = db_holds(call, entry, item.value + 4, size)
    if holds < 0:
        return
    if call.flags & FLAG_GET:
        db_reply_value(call, entry)
    elif holds:
        reply_text(call.out, REPLY_OK)
    else:
        reply_null(call.out, call.resp)
    if holds:
        item.value, item.value_size = item.value + 4 + size, item.value_size - 4 - size
        db_assign(call, &item)


cdef int resp_delex(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName condition
    if q.argc == 2:
        return resp_single(q, OP_DEL, 0, 0, b"", 0)
    if q.argc != 4:
        return resp_bad_arity(q)
    resp_option(q, 2, &condition)
    return resp_single(q, OP_DELEX, resp_condition(&condition), 0, resp_text(q, 3), resp_size(q, 3))


cdef void db_run_delex(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_first(call, &item)
    cdef int holds = 0
    if entry != NULL and (db_is_collection(entry) or call.flags & IF_UNKNOWN):
        db_verify_long(call.store, entry)   # its type may be what has changed
        reply_text(call.out, REPLY_ERR_CONDITION_TYPE if db_is_collection(entry) else REPLY_ERR_CONDITION)
        return
    if entry != NULL:
        holds = db_holds(call, entry, item.value, item.value_size)
    if holds > 0:
        db_changed(call, db_delete(call.store, item.key, item.key_size))
    if holds >= 0:
        reply_integer(call.out, holds)
