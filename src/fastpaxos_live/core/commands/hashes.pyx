# Commands on hashes. hashes_sets.pyx has those that they share with sets.
include "hashes_sets.pyx"
include "field_deadlines.pyx"


cdef void db_run_hget(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef Text value
    if c == NULL:
        return
    if fields_get(c, db_word(call, 0), call.all.shared.time_ms, &value):
        reply_bulk(call.out, value.at, value.size)
    else:
        reply_null(call.out, call.resp)


cdef void db_run_hmget(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef uint64_t bytes = 0
    cdef size_t before
    cdef Text value
    cdef uint32_t i
    if c == NULL or call.out == NULL:
        return
    before = buf_size(call.out)
    reply_array(call.out, call.words)
    for i in range(call.words):
        if not fields_get(c, db_word(call, i), call.all.shared.time_ms, &value):
            reply_null(call.out, call.resp)
            continue
        bytes += value.size
        if db_exceeds_reply(call, bytes):
            call.out.end = call.out.start + before
            db_refuse_reply(call, REPLY_ADVICE_PAGES)
            return
        reply_bulk(call.out, value.at, value.size)


cdef void db_run_hstrlen(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef PackRecord record   # its value is not verified, which takes as long as reading it
    cdef bint exists
    if c != NULL:
        exists = not fields_is_hidden(c, db_word(call, 0), call.all.shared.time_ms)
        reply_integer(call.out, <int64_t>record.value.size if exists and coll_find(c, db_word(call, 0), &record) else 0)


cdef void db_run_hset(DbCall *call) noexcept nogil:
    cdef int64_t added = 0
    cdef Collection *c
    cdef uint32_t i
    if call.words % 2:
        reply_text(call.out, REPLY_ERR_HMSET_ARITY if call.flags & HSET_OK else REPLY_ERR_HSET_ARITY)
        return
    c = db_collection(call, 0, TYPE_HASH)
    if c == NULL:
        return
    db_remove_hidden(call, c, 0, call.words // 2, 2)
    for i in range(call.words // 2):
        added += fields_put(c, db_word(call, 2 * i), db_word(call, 2 * i + 1))
    db_commit(call, c, EVENT_HSET)
    db_changed(call, call.words // 2)
    if call.flags & HSET_OK:
        reply_text(call.out, REPLY_OK)
    else:
        reply_integer(call.out, added)


cdef inline void db_set_field(DbCall *call, Collection *c, Text value, uint16_t event) noexcept nogil:
    map_put(c, db_word(call, 0), value)
    db_commit(call, c, event)
    db_changed(call, 1)


cdef void db_run_hsetnx(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef bint is_new
    if c == NULL:
        return
    db_remove_hidden(call, c, 0, 1, 1)
    is_new = not map_get(c, db_word(call, 0), NULL)
    if is_new:
        db_set_field(call, c, db_word(call, 1), EVENT_HSET)
    reply_integer(call.out, is_new)


cdef inline bint hash_get_number(const Collection *c, Text field, Text *value) noexcept nogil:
    # As map_get, but a long value is not read: it is no number.
    cdef PackRecord record
    if not coll_is_packed(c) and coll_longest(c) > REAL_BYTES_MAX and coll_find(c, field, &record):
        if record.value.size > REAL_BYTES_MAX:
            value[0] = text_of(b"", 0)
            return True
    return map_get(c, field, value)


cdef void db_run_hincrby(DbCall *call) noexcept nogil:
    cdef int64_t increment, number = 0
    cdef char text[20]
    cdef Collection *c
    cdef Text value
    if not db_word_integer(call, 1, &increment):
        reply_text(call.out, REPLY_ERR_INTEGER)
        return
    c = db_collection(call, 0, TYPE_HASH)
    if c == NULL:
        return
    db_remove_hidden(call, c, 0, 1, 1)
    if hash_get_number(c, db_word(call, 0), &value) and not integer_parse(value.at, value.size, &number):
        reply_text(call.out, REPLY_ERR_HASH_INTEGER)
    elif number > INTEGER_MAX - increment if increment > 0 else number < INTEGER_MIN - increment:
        reply_text(call.out, REPLY_ERR_OVERFLOW)
    else:
        db_set_field(call, c, text_of(text, integer_format(number + increment, text)), EVENT_HINCRBY)
        reply_integer(call.out, number + increment)


cdef void db_run_hincrbyfloat(DbCall *call) noexcept nogil:
    cdef Text value = db_word(call, 1)
    cdef char text[REAL_BYTES_MAX]
    cdef Real increment, total
    cdef Collection *c
    if not real_parse(value.at, value.size, &increment):
        reply_text(call.out, REPLY_ERR_REAL)
        return
    if increment.infinite:
        reply_text(call.out, REPLY_ERR_HASH_INFINITE)
        return
    c = db_collection(call, 0, TYPE_HASH)
    if c == NULL:
        return
    db_remove_hidden(call, c, 0, 1, 1)
    if not hash_get_number(c, db_word(call, 0), &value):
        value = text_of(b"0", 1)
    if not real_parse(value.at, value.size, &total):
        reply_text(call.out, REPLY_ERR_HASH_REAL)
    elif not real_add(&total, &increment):
        reply_text(call.out, REPLY_ERR_INFINITE)
    else:
        value = text_of(text, real_format(&total, text))
        db_set_field(call, c, value, EVENT_HINCRBYFLOAT)
        reply_bulk(call.out, value.at, value.size)


cdef uint64_t db_cost_hincrbyfloat(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    # To find the stored number would take longer than most sums.
    return COST_REAL + COST_DIGIT * REAL_BYTES_MAX
