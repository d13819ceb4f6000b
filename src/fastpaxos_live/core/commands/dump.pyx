# DUMP and RESTORE, with the payloads of Redis.

include "dump_items.pyx"


cdef void db_run_dump(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Buf payload
    cdef Collection c
    cdef uint8_t kind = RDB_STRING
    cdef Entry *entry = db_read(call, &item)
    memset(&payload, 0, sizeof(payload))
    if call.out == NULL:
        return
    if entry != NULL and not db_is_collection(entry):
        db_verify_long(call.store, entry)
        buf_add(&payload, &kind, 1)
        rdb_put_string(&payload, db_value(entry), entry.value_size)
    elif entry != NULL and db_open_collection(call.store, entry, &c):
        db_dump_visible(call, &payload, &c)
        db_close_collection(call.store, entry, &c)
    else:
        reply_null(call.out, call.resp)
    if buf_size(&payload):
        rdb_seal(&payload, RDB_VERSION_TIMED if payload.data[payload.start] == RDB_TIMED_HASH else RDB_VERSION)
        reply_bulk(call.out, payload.data + payload.start, buf_size(&payload))
    buf_free(&payload)


cdef void db_dump_visible(DbCall *call, Buf *payload, Collection *c) noexcept nogil:
    cdef uint64_t hidden = fields_hidden(c, call.all.shared.time_ms)
    cdef uint64_t first = db_to_wall(call, fields_time_at(c, hidden)) if hidden < fields_timed(c) else 0
    cdef Collection view
    call.afforded = call.cost = call.skipped = 0   # only operations of WORDS have them set
    if not hidden:
        if db_affords_dump(call, c):
            dump_collection(call, payload, c, first)
    elif db_affords_skipping(call, hidden):
        fields_hide(c, hidden, &view)
        if db_affords_dump(call, &view):
            dump_collection(call, payload, &view, first)
        trees_drop(view.forest, view.trees)


cdef bint db_affords_dump(DbCall *call, Collection *c) noexcept nogil:
    cdef uint64_t count = coll_count(c), size = coll_bytes(c, 0, count)
    if c.type != TYPE_STREAM:
        return db_affords_read(call, count, size)
    size = stream_afforded_bytes(c, stream_span(0, count))   # only exact within the limits
    count += ordered_count(c, TREE_EXTRA)
    size += ordered_bytes(c, TREE_EXTRA, 0, ordered_count(c, TREE_EXTRA))
    return db_affords(call, count, 0, size)


cdef int resp_restore_options(const RespRequest *q, uint8_t *flags, bint *absolute) noexcept nogil:
    # Read the options. Return RESP_GO_ON, or RESP_REPLY after an error. The last two have no effect: accesses are not
    # recorded.
    cdef Options o = options_of_request(q, 4)
    cdef bint has_idle = False, has_frequency = False
    cdef int64_t number
    while options_left(&o):
        if options_take(&o, b"REPLACE", 0):
            flags[0] = 0
        elif options_take(&o, b"ABSTTL", 0):
            absolute[0] = True
        elif not has_frequency and options_take(&o, b"IDLETIME", 1):
            has_idle, number = True, options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, number >= 0, b"-ERR Invalid IDLETIME value, must be >= 0\r\n")
        elif not has_idle and options_take(&o, b"FREQ", 1):
            has_frequency, number = True, options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, 0 <= number <= 255, b"-ERR Invalid FREQ value, must be >= 0 and <= 255\r\n")
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    return RESP_REPLY if o.is_refused else RESP_GO_ON


cdef int resp_restore(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Buf value
    cdef int64_t ttl = 0, mistake
    # Key and value are as long as in a request that is not packed.
    cdef uint64_t size_max = q.parser.value_bytes_max + REQUEST_SLACK - resp_size(q, 1)
    cdef uint8_t flags = FLAG_NX, time_flag = 0
    cdef bint absolute = False
    cdef int state = resp_restore_options(q, &flags, &absolute)
    if state != RESP_GO_ON:
        return state
    memset(&value, 0, sizeof(value))
    buf_reserve(&value, 1)
    if not resp_integer(q, 2, &ttl):
        mistake = MISTAKE_INTEGER
    elif ttl < 0:
        mistake = MISTAKE_TTL
    else:
        mistake = rdb_unpack(resp_text(q, 3), resp_size(q, 3), u64_min(q.parser.value_bytes_max, size_max), &value)
        if buf_size(&value) > q.parser.value_bytes_max:   # the parser allows a payload to be longer
            mistake = MISTAKE_LENGTH
    if ttl:
        time_flag = FLAG_ABSOLUTE if absolute else FLAG_RELATIVE
    if mistake == MISTAKE_DATA and resp_text(q, 3)[0] != RDB_STRING:
        state = resp_restore_words(q, flags | time_flag & FLAG_RELATIVE, ttl, size_max, &value)
    elif mistake:
        state = resp_single(q, OP_MISTAKE, flags, mistake, b"", 0)
    else:
        state = resp_single(
            q, row.opcode if flags else OP_SET, time_flag, ttl, value.data + value.start, <uint32_t>buf_size(&value))
    buf_free(&value)
    return state


cdef int resp_restore_words(
    const RespRequest *q, uint8_t flags, int64_t ttl, uint64_t size_max, Buf *words
) noexcept nogil:
    # Encode the request if its payload is sealed, and has no string. `words` is empty.
    cdef uint8_t encoding = resp_text(q, 3)[0]
    cdef bint is_valkey = rdb_version(resp_text(q, 3), resp_size(q, 3)) == RDB_VALKEY
    cdef int kind = rdb_type(encoding, is_valkey), error = RDB_MALFORMED
    cdef uint8_t opcode = OP_RESTORE_FIELDS if rdb_has_expiring_fields(encoding, is_valkey) else OP_RESTORE_WORDS
    if encoding in (6, 7, 243):   # a value, or notes before one
        return resp_error(q, REPLY_ERR_RESTORE_MODULE)
    if encoding == RDB_ARRAY and not is_valkey:
        return resp_error(q, REPLY_ERR_RESTORE_ARRAY)
    if kind != TYPE_NONE:
        error = rdb_read(resp_text(q, 3), resp_size(q, 3), size_max, words)
    if error == RDB_TOO_LARGE:
        return resp_error(q, REPLY_ERR_RESTORE_LARGE)
    if error:
        return resp_single(q, OP_MISTAKE, flags & FLAG_NX, MISTAKE_DATA, b"", 0)
    flags |= kind << RESTORE_TYPE_AT
    return resp_single(q, opcode, flags, ttl, words.data + words.start, <uint32_t>buf_size(words))


cdef bint db_check_restore_words(const char *op) noexcept nogil:
    cdef int last = TYPE_HASH if db_op_code(op) == OP_RESTORE_FIELDS else TYPE_STREAM
    return db_op_arg(op) >= 0 and TYPE_HASH <= db_op_flags(op) >> RESTORE_TYPE_AT & RESTORE_TYPE_MASK <= last


cdef void db_run_restore_words(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Collection *c
    cdef bint exists = db_first(call, &item) != NULL
    cdef int64_t deadline = db_deadline(call)
    if call.flags & FLAG_NX and exists:
        reply_text(call.out, REPLY_ERR_BUSY)
        return
    c = db_new_collection(call, call.flags >> RESTORE_TYPE_AT & RESTORE_TYPE_MASK)
    if not (restore_stream(call, c) if c.type == TYPE_STREAM else restore_members(call, c)):
        reply_text(call.out, REPLY_ERR_DATA)
        return
    if 0 < deadline <= call.time_ms:
        db_delete(call.store, item.key, item.key_size)
        db_changed(call, exists)
    else:
        call.all.shared.timed += fields_timed(c)
        db_store(call, 0, c, EVENT_RESTORE, deadline)
        db_changed(call, 1)
    reply_text(call.out, REPLY_OK)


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
