# OBJECT, MEMORY USAGE and DEBUG: they describe a value as Redis would store it. Python answers other subcommands.

cdef enum:
    EMBEDDED_BYTES_MAX = 44        # of a value that Redis stores next to its header
    SHARED_NUMBERS = 10000         # from 0 on: Redis stores each of them once
    SHARED_REFERENCES = 2147483647
    POPULATED_BYTES = 32           # that a key needs at most besides the prefix, with a value of no given length


cdef int resp_object(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName word
    cdef uint8_t what
    if q.argc != 3 or not resp_word(q, 1, &word):
        return resp_call(q, row)
    if resp_is(&word, b"ENCODING"):
        what = OBJECT_ENCODING
    elif resp_is(&word, b"REFCOUNT"):
        what = OBJECT_REFCOUNT
    elif resp_is(&word, b"IDLETIME"):
        what = OBJECT_IDLETIME
    elif resp_is(&word, b"FREQ"):
        what = OBJECT_FREQ
    else:
        return resp_call(q, row)
    return resp_operation(q, OP_OBJECT, what, 0, 2, 1)


cdef int resp_memory(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespRequest key = q[0]
    cdef RespName word
    cdef Options o = options_of_request(q, 3)
    if q.argc < 3 or not resp_word(q, 1, &word) or not resp_is(&word, b"USAGE"):
        return resp_call(q, row)
    while options_take(&o, b"SAMPLES", 1):   # the memory is counted, so nothing is sampled
        options_require(&o, options_integer(&o, REPLY_ERR_INTEGER) >= 0, REPLY_ERR_SYNTAX)
    if not options_require(&o, not options_left(&o), REPLY_ERR_SYNTAX):
        return RESP_REPLY
    key.argc = 3
    return resp_operation(&key, OP_OBJECT, OBJECT_MEMORY, 0, 2, 1)


cdef int resp_debug(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName word
    resp_option(q, 1, &word)
    if q.argc == 3 and resp_is(&word, b"OBJECT"):
        return resp_operation(q, OP_OBJECT, OBJECT_ALL, 0, 2, 1)
    if q.argc == 3 and resp_is(&word, b"SDSLEN"):
        return resp_operation(q, OP_OBJECT, OBJECT_LENGTHS, 0, 2, 1)
    if q.argc >= 3 and resp_is_long(&word, b"DIGEST-VALUE"):
        return resp_operation(q, OP_DIGEST, 0, 0, 2, 1)
    if 3 <= q.argc <= 5 and resp_is(&word, b"POPULATE"):
        return resp_populate(q)
    return resp_call(q, row)


cdef int resp_populate(const RespRequest *q) noexcept nogil:
    # Encode a write of the missing keys.
    cdef const char *prefix = b"key"
    cdef uint32_t prefix_size = 3
    cdef int64_t count = 0, size = 0
    cdef uint64_t room, most = q.parser.value_bytes_max
    if not resp_integer(q, 2, &count) or count < 0 or q.argc > 4 and (not resp_integer(q, 4, &size) or size < 0):
        return resp_error(q, b"value is out of range, must be positive")
    if q.argc > 3:
        prefix, prefix_size = resp_text(q, 3), resp_size(q, 3)
    room = count * (POPULATED_BYTES + prefix_size + u64_min(size, most)) if count <= REQUEST_KEYS_MAX else most + 1
    if room > most:
        return resp_error(q, b"too many keys, or too long ones, for one request")
    if not count:
        reply_text(q.reply, REPLY_OK)
        return RESP_REPLY
    buf_reserve(q.op, OP_BYTES + room)
    resp_populated(q.op, prefix, prefix_size, <uint32_t>count, <uint32_t>size)
    return RESP_WRITE


cdef void resp_populated(
    Buf *op, const char *prefix, uint32_t prefix_size, uint32_t count, uint32_t size
) noexcept nogil:
    # Write the operation; there is room for it. A value of a given size ends with zeros.
    cdef char *begin = op.data + op.end
    cdef char *to = begin + OP_BYTES
    cdef char text[32]
    cdef uint32_t i, number_size, key_size, value_size
    memcpy(text, b"value:", 6)
    for i in range(count):
        number_size = <uint32_t>integer_format(i, text + 6)
        key_size = prefix_size + 1 + number_size
        value_size = size if size else 6 + number_size
        memcpy(to, &key_size, 4)
        memcpy(to + 4, &value_size, 4)
        to += ITEM_BYTES
        memcpy(to, prefix, prefix_size)
        to[prefix_size] = c':'
        memcpy(to + prefix_size + 1, text + 6, number_size)
        to += key_size
        memset(to, 0, value_size)
        memcpy(to, text, u64_min(value_size, 6 + number_size))
        to += value_size
    db_op_header(begin, <uint32_t>(to - begin), count, 0, OP_MSET, FLAG_NX)
    op.end += to - begin


cdef void db_run_object(DbCall *call) noexcept nogil:
    cdef Item item
    cdef int64_t number = -1, references = 1
    cdef Entry *entry = db_first(call, &item)
    cdef const char *encoding = b"raw"
    cdef Collection c
    if call.flags < OBJECT_MEMORY:   # Redis does not count the others as reads
        db_count(call, entry != NULL)
    if entry == NULL:
        if call.flags <= OBJECT_MEMORY:
            reply_null(call.out, call.resp)
        else:
            reply_text(call.out, REPLY_ERR_NO_KEY)
        return
    if call.flags != OBJECT_MEMORY and db_open_collection(call.store, entry, &c):
        encoding = encoding_of(&c)
        db_close_collection(call.store, entry, &c)
    elif db_form(entry) == FORM_SET and integer_parse(db_value(entry), entry.value_size, &number):
        encoding = b"int"
        references = SHARED_REFERENCES if 0 <= number < SHARED_NUMBERS else 1
    elif entry.value_size <= EMBEDDED_BYTES_MAX and db_form(entry) != FORM_RAW:
        encoding = b"embstr"
    if call.flags == OBJECT_ENCODING:
        reply_bulk(call.out, encoding, strlen(encoding))
    elif call.flags == OBJECT_REFCOUNT:
        reply_integer(call.out, references)
    elif call.flags == OBJECT_IDLETIME or call.flags == OBJECT_FREQ:
        db_reply_use(call, db_hash(call.store, item.key, item.key_size) + call.store.number)
    elif call.flags == OBJECT_MEMORY:
        reply_integer(call.out, <int64_t>entry_memory(entry))
    elif call.flags == OBJECT_ALL:
        db_describe(call, &item, entry, encoding, references)
    elif call.flags == OBJECT_LENGTHS:
        db_measure(call, &item, entry, encoding[0] == c'i' or db_is_collection(entry))
    else:
        reply_text(call.out, REPLY_ERR_FREQ)


cdef void db_reply_use(DbCall *call, uint64_t hash) noexcept nogil:
    cdef const Uses *uses = &call.all.uses
    if uses.by_frequency != (call.flags == OBJECT_FREQ):
        reply_text(call.out, REPLY_ERR_IDLETIME if uses.by_frequency else REPLY_ERR_FREQ)
    elif uses.by_frequency:
        reply_integer(call.out, <int64_t>uses_frequency(uses, hash))
    else:
        reply_integer(call.out, <int64_t>(uses_idle_ms(uses, hash) // 1000))


cdef void db_describe(
    DbCall *call, const Item *item, const Entry *entry, const char *encoding, int64_t references
) noexcept nogil:
    # Reply to DEBUG OBJECT.
    cdef char text[192]
    cdef char head[8]
    cdef uint64_t place = bits_reversed(db_hash(call.store, item.key, item.key_size)) >> SCAN_COUNT_BITS
    cdef size_t size = entry.value_size
    cdef size_t count = rdb_add_head(head, db_value(entry), &size)
    cdef Weight weight
    db_weigh(entry, &weight)
    snprintf(
        text, sizeof(text), b"Value at:0x%llx refcount:%lld encoding:%s serializedlength:%llu lru:0 lru_seconds_idle:0",
        <unsigned long long>cursor_of(call.store.seed, place), <long long>references, encoding,
        <unsigned long long>(weight.bytes if db_is_collection(entry) else count + size))
    reply_line(call.out, text)


cdef void db_measure(DbCall *call, const Item *item, const Entry *entry, bint is_other) noexcept nogil:
    # Reply to DEBUG SDSLEN.
    cdef char text[192]
    if is_other:
        reply_text(call.out, REPLY_ERR_NO_TEXT)
        return
    snprintf(
        text, sizeof(text),
        b"key_sds_len:%u, key_sds_avail:0, key_zmalloc: %u, val_sds_len:%u, val_sds_avail:0, val_zmalloc: %llu",
        item.key_size, item.key_size, entry.value_size, <unsigned long long>(entry_memory(entry) - item.key_size))
    reply_line(call.out, text)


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
            db_verify_long(call.store, entry)
            sum = ~crc64(db_value(entry), entry.value_size)
        snprintf(text, sizeof(text), b"%040llx", <unsigned long long>sum)
        reply_line(call.out, text)
