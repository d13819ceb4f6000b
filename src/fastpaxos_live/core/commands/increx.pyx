# INCREX: a counter with bounds and a deadline.

cdef enum:
    INCREX_REAL_STEPS = 3  # it converts so many times as much as INCRBYFLOAT

cdef struct Increx:  # the texts of its numbers; `at` is NULL for one that is not given
    Text by    # the increment
    Text low   # LBOUND
    Text high  # UBOUND

cdef struct IncrexOptions:
    Increx texts       # of the numbers
    bint is_real       # BYFLOAT
    uint8_t flags      # of the operation
    uint32_t time_at   # the argument with the time; 0: none
    int64_t unit       # of that


# The request.
cdef bint increx_integer(Text text, int64_t missing, int64_t *number) noexcept nogil:
    number[0] = missing
    return text.at == NULL or integer_parse(text.at, text.size, number)


cdef bint increx_real(Text text, bint is_low, Real *number) noexcept nogil:
    # A missing bound is beyond each sum, but is not infinite.
    if text.at != NULL:
        return real_parse(text.at, text.size, number)
    memset(number, 0, sizeof(Real))
    number.limbs[REAL_LIMBS_MAX], number.size, number.negative = 1, REAL_LIMBS_MAX + 1, is_low
    return True


cdef void increx_check(Options *o, Text text, bint is_real, const char *name) noexcept nogil:
    cdef int64_t whole
    cdef Real real
    if o.is_refused or (increx_real(text, False, &real) if is_real else increx_integer(text, 0, &whole)):
        return
    reply_text(o.out, name)
    if is_real:
        options_refuse(o, b" is not a valid float\r\n")
    else:
        options_refuse(o, b" is not an integer or out of range\r\n")


cdef void increx_read_increment(Options *o, IncrexOptions *read, bint is_real) noexcept nogil:
    cdef Real by
    read.is_real, read.texts.by = is_real, options_text(o)
    increx_check(o, read.texts.by, is_real, b"-ERR Increment")
    if is_real and increx_real(read.texts.by, False, &by):
        options_require(o, not by.infinite, REPLY_ERR_INCREX_INCREMENT)


cdef void increx_read_options(Options *o, IncrexOptions *read) noexcept nogil:
    cdef RespName name
    cdef uint8_t flag
    cdef int64_t unit
    memset(read, 0, sizeof(IncrexOptions))
    read.flags = FLAG_KEEP
    while options_left(o):
        resp_option(o.q, o.at, &name)
        flag = resp_time_option(&name, &unit)
        if read.texts.by.at == NULL and (options_take(o, b"BYFLOAT", 1) or options_take(o, b"BYINT", 1)):
            increx_read_increment(o, read, resp_is(&name, b"BYFLOAT"))
        elif read.texts.low.at == NULL and options_take(o, b"LBOUND", 1):
            read.texts.low = options_text(o)
        elif read.texts.high.at == NULL and options_take(o, b"UBOUND", 1):
            read.texts.high = options_text(o)
        elif not read.flags & INCREX_SATURATE and options_take(o, b"SATURATE", 0):
            read.flags |= INCREX_SATURATE
        elif not read.flags & INCREX_ENX and (read.flags & FLAG_KEEP or read.time_at) and options_take(o, b"ENX", 0):
            read.flags |= INCREX_ENX
        elif read.flags & FLAG_KEEP and not read.flags & INCREX_ENX and options_take(o, b"PERSIST", 0):
            read.flags ^= FLAG_KEEP
        elif read.flags & FLAG_KEEP and flag and options_left(o) > 1:
            read.flags, read.unit, read.time_at = read.flags ^ FLAG_KEEP | flag, unit, options_skip(o, 2) + 1
        else:
            options_refuse(o, REPLY_ERR_SYNTAX)


cdef bint increx_is_ordered(const Increx *texts, bint is_real) noexcept nogil:
    # Whether the bounds, which are numbers, leave room for one.
    cdef int64_t least, most
    cdef Real low, high
    if is_real:
        increx_real(texts.low, True, &low)
        increx_real(texts.high, False, &high)
        return not real_is_below(&high, &low)
    increx_integer(texts.low, INTEGER_MIN, &least)
    increx_integer(texts.high, INTEGER_MAX, &most)
    return least <= most


cdef int resp_increx(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Options o = options_of_request(q, 2)
    cdef IncrexOptions read
    cdef char texts[3 * REAL_BYTES_MAX + 2]
    cdef size_t size
    cdef int64_t ms = 0
    increx_read_options(&o, &read)
    increx_check(&o, read.texts.low, read.is_real, b"-ERR LBOUND")
    increx_check(&o, read.texts.high, read.is_real, b"-ERR UBOUND")
    options_require(&o, o.is_refused or increx_is_ordered(&read.texts, read.is_real), REPLY_ERR_INCREX_BOUNDS)
    if not options_require(&o, read.time_at != 0 or not read.flags & INCREX_ENX, REPLY_ERR_INCREX_ENX):
        return RESP_REPLY
    if read.time_at and not resp_lifetime(
        q, read.time_at, read.unit, read.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE), 1, &ms
    ):
        return RESP_REPLY
    size = increx_add(texts, 0, read.texts.by if read.texts.by.at != NULL else text_of(b"1", 1), True)
    size = increx_add(texts, increx_add(texts, size, read.texts.low, True), read.texts.high, False)
    return resp_single(q, OP_INCREXFLOAT if read.is_real else OP_INCREX, read.flags, ms, texts, <uint32_t>size)


cdef size_t increx_add(char *to, size_t size, Text text, bint has_next) noexcept nogil:
    if text.size:
        memcpy(to + size, text.at, text.size)
    if has_next:
        to[size + text.size] = c' '
    return size + text.size + has_next


# The operation.
cdef Text increx_next(Text *rest, bint is_last) noexcept nogil:
    cdef const char *space = <const char *>memchr(rest.at, c' ', 0 if is_last else rest.size)
    cdef size_t size = rest.size if space == NULL else <size_t>(space - rest.at)
    cdef Text text = text_of(rest.at if size else NULL, size)
    size += space != NULL
    rest[0] = text_of(rest.at + size, rest.size - size)
    return text


cdef Increx increx_texts(DbCall *call, Item *item) noexcept nogil:
    cdef Increx texts
    cdef Text rest
    db_item(call.items, item)
    rest = text_of(item.value, item.value_size)
    texts.by = increx_next(&rest, False)
    texts.low = increx_next(&rest, False)
    texts.high = increx_next(&rest, True)
    return texts


cdef void increx_store(DbCall *call, const Item *item, Entry *entry, Text text, uint8_t form) noexcept nogil:
    cdef uint64_t old = db_deadline_of(entry) if entry != NULL else 0
    cdef bint keeps = call.flags & FLAG_KEEP != 0 or (call.flags & INCREX_ENX != 0 and old != 0)
    cdef bint expires = not keeps and call.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE) != 0
    cdef uint64_t deadline = old if keeps else <uint64_t>db_deadline(call) if expires else 0
    if expires and db_deadline(call) <= call.time_ms:
        db_changed(call, db_delete(call.store, item.key, item.key_size))
        return
    db_put(call.store, item.key, item.key_size, text.at, text.size, deadline, form)
    db_changed(call, 1)
    if expires or (old and not keeps):
        db_report_event(call.store, text_of(item.key, item.key_size), EVENT_EXPIRE if expires else EVENT_PERSIST)


cdef void db_run_increx(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Increx texts = increx_texts(call, &item)
    cdef Entry *entry
    cdef char text[20]
    cdef int64_t by, least, most, old = 0, total, new
    cdef bint overflows
    if texts.by.at == NULL or not (
        increx_integer(texts.by, 0, &by) and increx_integer(texts.low, INTEGER_MIN, &least)
        and increx_integer(texts.high, INTEGER_MAX, &most)
    ):
        reply_text(call.out, REPLY_ERR_SYNTAX)
        return
    entry = db_entry(call.store, item.key, item.key_size)
    if db_is_wrong(call, entry):
        return
    if entry != NULL and not integer_parse(db_value(entry), entry.value_size, &old):
        reply_text(call.out, REPLY_ERR_INTEGER)
        return
    overflows = old > INTEGER_MAX - by if by > 0 else old < INTEGER_MIN - by
    total = old + by if not overflows else INTEGER_MAX if by > 0 else INTEGER_MIN
    new = max(least, min(total, most))
    if (overflows or new != total) and not call.flags & INCREX_SATURATE:
        new = old
    elif new < INTEGER_MIN + old if old > 0 else new > INTEGER_MAX + old:
        reply_text(call.out, REPLY_ERR_INCREX_APPLIED)
        return
    else:
        increx_store(call, &item, entry, text_of(text, integer_format(new, text)), FORM_SET)
    reply_array(call.out, 2)
    reply_integer(call.out, new)
    reply_integer(call.out, new - old)


cdef const char *increx_add_real(DbCall *call, const Increx *texts, const Item *item, Real *sums) noexcept nogil:
    # Store the new value. Find it, and what was added; or return the error.
    cdef char text[REAL_BYTES_MAX]
    cdef Real by, low, high, old
    cdef Entry *entry
    if texts.by.at == NULL or not (
        increx_real(texts.by, False, &by) and increx_real(texts.low, True, &low)
        and increx_real(texts.high, False, &high)
    ):
        return REPLY_ERR_SYNTAX
    entry = db_entry(call.store, item.key, item.key_size)
    memset(&old, 0, sizeof(Real))
    if entry != NULL and db_is_collection(entry):
        db_verify_long(call.store, entry)   # its type may be what has changed
        return REPLY_ERR_WRONGTYPE
    if entry != NULL and not real_parse(db_value(entry), entry.value_size, &old):
        return REPLY_ERR_REAL
    sums[0] = old
    if not real_add(&sums[0], &by):
        return REPLY_ERR_INCREX_VALUE if old.infinite else REPLY_ERR_INFINITE
    if (real_is_below(&high, &sums[0]) or real_is_below(&sums[0], &low)) and not call.flags & INCREX_SATURATE:
        sums[0] = old
        memset(&sums[1], 0, sizeof(Real))
        return NULL
    if real_is_below(&high, &sums[0]):
        sums[0] = high
    if real_is_below(&sums[0], &low):
        sums[0] = low
    sums[1], old.negative = sums[0], not old.negative
    if not real_add(&sums[1], &old):
        return REPLY_ERR_INCREX_APPLIED_REAL
    old = sums[0]
    increx_store(call, item, entry, text_of(text, real_format(&old, text)), FORM_TEXT)
    return NULL


cdef void db_run_increxfloat(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Increx texts = increx_texts(call, &item)
    cdef char text[REAL_BYTES_MAX]
    cdef Real sums[2]
    cdef const char *error = increx_add_real(call, &texts, &item, sums)
    cdef int i
    if error != NULL:
        reply_text(call.out, error)
        return
    reply_array(call.out, 2)
    for i in range(2 if call.out != NULL else 0):
        reply_double(call.out, text, real_format(&sums[i], text), call.resp)


cdef uint64_t db_handled_increxfloat(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    read[0] = INCREX_REAL_STEPS * REAL_WORK
    return 2 * REAL_BYTES_MAX


cdef uint64_t db_cost_increxfloat(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    return INCREX_REAL_STEPS * db_cost_incrbyfloat(s, lengths, usual)
