# Commands on the deadlines of a hash's fields, and HGETDEL. All of them name their fields after the word FIELDS.

cdef enum:
    FIELDS_SHOWN_BYTES = 128  # of an unknown argument
    FIELDS_KEY_MISSING = FLAG_GT  # NX of HSETEX, whose FNX is FLAG_NX
    FIELDS_KEY_PRESENT = FLAG_LT  # XX

# What the words of such a command ask for.
cdef struct FieldsRequest:
    uint32_t first     # the word of the first field
    uint32_t count     # of the words from there on, with the values of HSETEX; 0: there was no FIELDS so far
    uint8_t flags      # FLAG_NX and so on. PERSIST is FLAG_KEEP
    uint64_t deadline  # it may have passed; 0: none


# Arguments. Each function returns False after an error.
cdef uint64_t fields_read_time(DbCall *call, Options *o, uint8_t form, const char *too_late) noexcept nogil:
    # The deadline may have passed, but is not 0.
    cdef int64_t number = options_integer(o, REPLY_ERR_INTEGER)
    cdef uint64_t deadline = u64_min(<uint64_t>number, FIELD_DEADLINE_MAX + 1) * (1000 if form & FIELDS_SECONDS else 1)
    deadline += 0 if form & FIELDS_ABSOLUTE else <uint64_t>call.time_ms
    if not form & FIELDS_ABSOLUTE:
        call.all.shared.timed_epoch = call.all.shared.epoch
    options_require(o, number >= 0, REPLY_ERR_FIELDS_NEGATIVE)
    options_require(o, deadline <= <uint64_t>FIELD_DEADLINE_MAX, too_late)
    return u64_max(<uint64_t>db_to_log(call, deadline) if form & FIELDS_ABSOLUTE else deadline, 1)


cdef bint fields_read_last(DbCall *call, uint32_t at, const char *not_positive, FieldsRequest *r) noexcept nogil:
    # Find the fields of a request that ends with them.
    cdef Options o = options_of_call(call, at)
    cdef int64_t count
    if not options_require(&o, options_take(&o, b"FIELDS", 1), REPLY_ERR_FIELDS_MISSING):
        return False
    count = options_within(&o, 1, INTEGER_MAX, not_positive)
    r.first, r.count = o.at, options_left(&o)
    return options_require(&o, count == r.count, REPLY_ERR_FIELDS_COUNT)


cdef uint8_t fields_condition(Text word) noexcept nogil:
    if text_is_option(word, b"NX") or text_is_option(word, b"XX"):
        return FLAG_NX if text_is_option(word, b"NX") else FLAG_XX
    return FLAG_GT if text_is_option(word, b"GT") else FLAG_LT if text_is_option(word, b"LT") else 0


cdef bint fields_read_expire(DbCall *call, FieldsRequest *r) noexcept nogil:
    # Read the condition and the fields of HEXPIRE: in any order, as in Redis 8, but with the errors of 7.4.
    cdef Options o = options_of_call(call, 1)
    cdef uint8_t flag
    o.out, r.flags, r.count = NULL, 0, 0
    while options_left(&o):
        flag = fields_condition(options_peek(&o))
        if flag and r.flags in (0, flag):
            r.flags = flag
            options_skip(&o, 1)
        elif options_require(&o, not r.count and options_take(&o, b"FIELDS", 1), REPLY_ERR_SYNTAX):
            r.count = <uint32_t>options_within(&o, 1, options_left(&o) - 1, REPLY_ERR_SYNTAX)
            r.first = options_skip(&o, r.count)
    if r.count and not o.is_refused:
        return True
    return fields_read_last(call, 1 + (fields_condition(db_word(call, 1)) != 0), REPLY_ERR_HEXPIRE_POSITIVE, r)


cdef int fields_time_form(Text word) noexcept nogil:
    # Return how the time after this option is given, or -1.
    if text_is_option(word, b"EX") or text_is_option(word, b"PX"):
        return FIELDS_SECONDS * text_is_option(word, b"EX")
    if text_is_option(word, b"EXAT") or text_is_option(word, b"PXAT"):
        return FIELDS_ABSOLUTE | FIELDS_SECONDS * text_is_option(word, b"EXAT")
    return -1


cdef void fields_refuse_unknown(Options *o, Text word) noexcept nogil:
    cdef char shown[FIELDS_SHOWN_BYTES + 1]
    cdef size_t size = strnlen(word.at, u64_min(word.size, FIELDS_SHOWN_BYTES)), at
    for at in range(size):
        shown[at] = c' ' if word.at[at] in b"\r\n" else word.at[at]
    shown[size] = 0
    options_refuse(o, b"-ERR unknown argument: ")
    reply_text(o.out, shown)
    reply_text(o.out, b"\r\n")


cdef bint fields_read_ex(DbCall *call, bint sets, FieldsRequest *r) noexcept nogil:
    # Read the words of HGETEX, or of HSETEX.
    cdef Options o = options_of_call(call, 0)
    cdef uint64_t count
    cdef Text word
    cdef int form
    memset(r, 0, sizeof(FieldsRequest))
    while options_left(&o):
        word = options_text(&o)
        form = fields_time_form(word)
        if text_is_option(word, b"FIELDS"):
            options_require(&o, not r.count, REPLY_ERR_FIELDS_TWICE)
            if options_require(&o, options_left(&o) > 0, REPLY_ERR_HSETEX_ARITY if sets else REPLY_ERR_HGETEX_ARITY):
                count = <uint64_t>options_within(&o, 1, FIELDS_MAX, REPLY_ERR_FIELDS_NUMBER) << sets
                if options_require(&o, count <= options_left(&o), REPLY_ERR_FIELDS_FEW):
                    r.count, r.first = <uint32_t>count, options_skip(&o, <uint32_t>count)
        elif form >= 0 or text_is_option(word, b"KEEPTTL" if sets else b"PERSIST"):
            options_require(
                &o, not r.deadline and not r.flags & FLAG_KEEP,
                REPLY_ERR_HSETEX_TIMES if sets else REPLY_ERR_HGETEX_TIMES)
            if form < 0:
                r.flags |= FLAG_KEEP
            elif options_require(&o, options_left(&o) > 0, REPLY_ERR_FIELDS_NO_TIME):
                r.deadline = fields_read_time(call, &o, form, REPLY_ERR_HSETEX_TIME if sets else REPLY_ERR_HGETEX_TIME)
        elif sets and (text_is_option(word, b"FNX") or text_is_option(word, b"FXX")):
            options_require(&o, not r.flags & (FLAG_NX | FLAG_XX), REPLY_ERR_HSETEX_CONDITIONS)
            r.flags |= FLAG_NX if text_is_option(word, b"FNX") else FLAG_XX
        elif sets and fields_condition(word) & (FLAG_NX | FLAG_XX) and call.all.level >= LEVEL_VALKEY:
            r.flags |= FIELDS_KEY_MISSING if text_is_option(word, b"NX") else FIELDS_KEY_PRESENT
            options_require(&o, not (r.flags & FIELDS_KEY_MISSING and r.flags & FIELDS_KEY_PRESENT), REPLY_ERR_SYNTAX)
        else:
            fields_refuse_unknown(&o, word)
    return options_require(&o, r.count > 0, REPLY_ERR_FIELDS_ABSENT)


# What the writes share.
cdef inline bint db_has_passed(const DbCall *call, uint64_t deadline) noexcept nogil:
    return 0 < deadline <= u64_max(<uint64_t>call.time_ms, call.all.shared.time_ms)


cdef int db_move_field(DbCall *call, Collection *c, Text field, uint64_t deadline) noexcept nogil:
    # Change the deadline of an existing field; delete the field if it has passed. Return HEXPIRE's reply.
    db_changed(call, 1)
    if db_has_passed(call, deadline):
        fields_delete(c, field)
        return FIELD_DELETED
    fields_set_deadline(c, field, deadline)
    call.all.shared.timed += deadline > 0
    return FIELD_CHANGED


cdef inline void db_commit_deadlines(DbCall *call, Collection *c, uint64_t deadline) noexcept nogil:
    db_commit(call, c, EVENT_HDEL if db_has_passed(call, deadline) else EVENT_HEXPIRE if deadline else EVENT_HPERSIST)


cdef void db_get_and_move(DbCall *call, Collection *c, const FieldsRequest *r, bint moves) noexcept nogil:
    cdef uint64_t bytes = 0
    cdef PackRecord record
    cdef Text field, value
    cdef uint32_t i
    db_remove_hidden(call, c, r.first, r.count, 1)
    for i in range(r.first, r.first + r.count):
        bytes += record.value.size if coll_find(c, db_word(call, i), &record) else 0
    if not db_affords(call, r.count, 0, bytes):
        return
    reply_array(call.out, r.count)
    for i in range(r.first, r.first + r.count):
        field = db_word(call, i)
        if not map_get(c, field, &value):
            reply_null(call.out, call.resp)
            continue
        reply_bulk(call.out, value.at, value.size)
        if moves and (r.deadline or fields_deadline(c, field)):
            db_move_field(call, c, field, r.deadline)
    db_commit_deadlines(call, c, r.deadline)


# The commands.
cdef void db_run_httl(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef uint64_t unit = 1000 if call.flags & FIELDS_SECONDS else 1, deadline
    cdef uint64_t now = 0 if call.flags & FIELDS_ABSOLUTE else u64_max(call.time_ms, call.all.shared.least_ms)
    cdef FieldsRequest r
    cdef PackRecord record
    cdef uint32_t i
    if c == NULL or not fields_read_last(call, 0, REPLY_ERR_FIELDS_POSITIVE, &r):
        return
    reply_array(call.out, r.count)
    for i in range(r.first, r.first + r.count):
        deadline = fields_deadline(c, db_word(call, i))
        if deadline > call.all.shared.time_ms:
            if call.flags & FIELDS_ABSOLUTE:
                deadline = db_to_wall(call, deadline)
            reply_integer(call.out, <int64_t>((deadline - u64_min(deadline, now) + unit - 1) // unit))
        elif not deadline and coll_find(c, db_word(call, i), &record):
            reply_integer(call.out, FIELD_LASTS)
        else:
            reply_integer(call.out, FIELD_MISSING)


cdef inline const char *fields_too_late(uint8_t form) noexcept nogil:
    if form & FIELDS_ABSOLUTE:
        return REPLY_ERR_HEXPIREAT_TIME if form & FIELDS_SECONDS else REPLY_ERR_HPEXPIREAT_TIME
    return REPLY_ERR_HEXPIRE_TIME if form & FIELDS_SECONDS else REPLY_ERR_HPEXPIRE_TIME


cdef void db_run_hexpire(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef Options o = options_of_call(call, 0)
    cdef FieldsRequest r
    cdef uint64_t old
    cdef uint32_t i
    if c == NULL:
        return
    r.deadline = fields_read_time(call, &o, call.flags, fields_too_late(call.flags))
    if o.is_refused or not fields_read_expire(call, &r):
        return
    db_remove_hidden(call, c, r.first, r.count, 1)
    reply_array(call.out, r.count)
    for i in range(r.first, r.first + r.count):
        if not map_get(c, db_word(call, i), NULL):
            reply_integer(call.out, FIELD_MISSING)
            continue
        old = fields_deadline(c, db_word(call, i)) if r.flags else 0   # none counts as infinitely late
        if (
            (r.flags == FLAG_NX and old) or (r.flags == FLAG_XX and not old)
            or (r.flags == FLAG_GT and not 0 < old < r.deadline) or (r.flags == FLAG_LT and 0 < old <= r.deadline)
        ):
            reply_integer(call.out, FIELD_KEPT)
        else:
            reply_integer(call.out, db_move_field(call, c, db_word(call, i), r.deadline))
    db_commit_deadlines(call, c, r.deadline)


cdef void db_run_hpersist(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef FieldsRequest r
    cdef uint32_t i
    if c == NULL or not fields_read_last(call, 0, REPLY_ERR_FIELDS_POSITIVE, &r):
        return
    db_remove_hidden(call, c, r.first, r.count, 1)
    reply_array(call.out, r.count)
    for i in range(r.first, r.first + r.count):
        if fields_deadline(c, db_word(call, i)):
            reply_integer(call.out, db_move_field(call, c, db_word(call, i), 0))
        else:
            reply_integer(call.out, FIELD_LASTS if map_get(c, db_word(call, i), NULL) else FIELD_MISSING)
    db_commit_deadlines(call, c, 0)


cdef void db_run_hgetdel(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef FieldsRequest r
    r.deadline = 1
    if c != NULL and fields_read_last(call, 0, REPLY_ERR_FIELDS_POSITIVE, &r):
        db_get_and_move(call, c, &r, True)


cdef void db_run_hgetex(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_HASH)
    cdef FieldsRequest r
    if c != NULL and fields_read_ex(call, False, &r):
        db_get_and_move(call, c, &r, r.deadline > 0 or r.flags == FLAG_KEEP)


cdef void db_run_hsetex(DbCall *call) noexcept nogil:
    cdef FieldsRequest r
    cdef Collection *c = db_collection(call, 0, TYPE_HASH) if fields_read_ex(call, True, &r) else NULL
    cdef bint has_passed = db_has_passed(call, r.deadline)
    cdef uint32_t i
    if c == NULL:
        return
    if r.flags & (FIELDS_KEY_MISSING if c.exists else FIELDS_KEY_PRESENT):
        reply_integer(call.out, 0)
        return
    db_remove_hidden(call, c, r.first, r.count // 2, 2)
    for i in range(r.count // 2 if r.flags & (FLAG_NX | FLAG_XX) else 0):
        if map_get(c, db_word(call, r.first + 2 * i), NULL) == (r.flags & FLAG_NX != 0):
            reply_integer(call.out, 0)
            return
    for i in range(r.count // 2):
        map_put(c, db_word(call, r.first + 2 * i), db_word(call, r.first + 2 * i + 1))
        if r.flags & FLAG_KEEP:
            db_changed(call, 1)
        else:
            db_move_field(call, c, db_word(call, r.first + 2 * i), 0 if has_passed else r.deadline)
    db_commit(call, c, EVENT_HSET)
    if has_passed:
        for i in range(r.count // 2):
            fields_delete(c, db_word(call, r.first + 2 * i))
        db_commit(call, c, EVENT_HDEL)
    elif r.deadline:
        db_report(call, 0, EVENT_HEXPIRE)
    reply_integer(call.out, 1)
