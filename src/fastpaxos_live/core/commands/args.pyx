# Operations of WORDS: the keys are their items, and all other arguments are parsed when they run. So errors come in
# Redis's order, in which the type of a key often goes before the syntax.
#
# The value of the first item is empty without words. Otherwise it has their number, where each one ends (4 bytes
# each), and their bytes.

cdef struct Worded:  # an operation of WORDS
    uint32_t keys                                # at least
    uint32_t words                               # at least
    void (*run)(DbCall *call) noexcept nogil     # its function of the role `run`
    bint (*check)(const char *op) noexcept nogil  # its function of the role `check`

cdef Worded db_worded[256]  # by opcode


cdef void db_takes_words(uint8_t opcode, uint32_t keys, uint32_t words) noexcept nogil:
    # Wrap the functions of such an operation, so that the others pay nothing for words.
    cdef Worded *worded = &db_worded[opcode]
    worded.keys, worded.words, worded.run, worded.check = keys, words, db_run_of[opcode], db_check_of[opcode]
    db_run_of[opcode], db_check_of[opcode] = db_run_words, db_check_words


# Encoding.
cdef int resp_keyed(
    const RespRequest *q, uint8_t opcode, uint8_t flags, int64_t arg, uint32_t first, uint32_t count, uint32_t other
) noexcept nogil:
    # The keys are `count` arguments from `first` on, and the argument `other` unless that is 0.
    cdef uint32_t keys = count + (other != 0), words = q.argc - 1 - keys, end = 0, i
    cdef size_t size = OP_BYTES + <size_t>keys * ITEM_BYTES, value = 4 + 4 * <size_t>words if words else 0
    cdef uint32_t leading = other if 0 < other < first or not count else first
    cdef char *ends
    cdef char *text
    cdef char *to
    for i in range(1, q.argc):
        if i - first < count or i == other:
            size += resp_size(q, i)
        else:
            value += resp_size(q, i)
    buf_reserve(q.op, size + value)
    to = q.op.data + q.op.end
    q.op.end += size + value
    db_op_header(to, <uint32_t>(size + value), keys, arg, opcode, flags)
    ends = db_op_item(to + OP_BYTES, resp_text(q, leading), resp_size(q, leading), b"", 0)
    i = <uint32_t>value
    memcpy(to + OP_BYTES + 4, &i, 4)
    to, text = ends + value, ends + 4 + 4 * <size_t>words
    if words:
        memcpy(ends, &words, 4)
    for i in range(1, q.argc):
        if i - first >= count and i != other:
            bytes_copy(text + end, resp_text(q, i), resp_size(q, i))
            end += resp_size(q, i)
            ends += 4
            memcpy(ends, &end, 4)
        elif i != leading:
            to = db_op_item(to, resp_text(q, i), resp_size(q, i), b"", 0)
    return resp_kind(opcode)


cdef inline int resp_by_syntax(const RespRequest *q, const RespCommand *row, uint8_t flags, int64_t arg) noexcept nogil:
    # The keys are where the syntax of the command has them.
    cdef const RespRights *rights = &resp_rights_of[row - resp_commands]
    cdef int last = rights.last if rights.last > 0 else <int>q.argc + rights.last
    return resp_keyed(q, row.opcode, flags, arg, rights.first, last - rights.first + 1, 0)


cdef int resp_words(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return resp_by_syntax(q, row, row.flags, row.arg)


cdef int resp_blocking(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t ms
    if not resp_timeout(q, q.argc - 1, 1000, &ms):
        return RESP_REPLY
    return resp_by_syntax(q, row, row.flags | FLAG_BLOCKS, ms)


cdef bint resp_timeout(const RespRequest *q, uint32_t i, int64_t unit, int64_t *ms) noexcept nogil:
    # Read a time-out in ms (`unit` 1), or in seconds with a fraction. Return False after an error.
    cdef const char *error = NULL
    cdef double exact
    if unit == 1:
        if not resp_integer(q, i, ms):
            error = REPLY_ERR_TIMEOUT_INTEGER
    elif score_parse(resp_text(q, i), resp_size(q, i), &exact):
        exact = max(-1.0, min(exact * unit, <double>(INTEGER_MAX - (1 << 20))))
        ms[0] = <int64_t>exact
        ms[0] += <double>ms[0] < exact
    else:
        error = REPLY_ERR_TIMEOUT_REAL
    if error == NULL and not 0 <= ms[0] <= RESP_TTL_MS_MAX:
        error = REPLY_ERR_TIMEOUT_NEGATIVE if ms[0] < 0 else REPLY_ERR_TIMEOUT_RANGE
    reply_text(q.reply if error != NULL else NULL, error)
    return error == NULL


# Validation.
cdef inline uint32_t db_op_words(const char *op) noexcept nogil:
    cdef Item item
    db_item(op + OP_BYTES, &item)
    return xx_u32(item.value) if item.value_size else 0


cdef bint db_check_words(const char *op) noexcept nogil:
    cdef const Worded *worded = &db_worded[db_op_code(op)]
    cdef uint64_t words = 0, end = 0, i
    cdef Item item
    db_item(op + OP_BYTES, &item)
    if item.value_size:
        words = xx_u32(item.value) if item.value_size >= 4 else 0
        if not words or 4 + 4 * words > item.value_size:
            return False
        for i in range(1, words + 1):
            if xx_u32(item.value + 4 * i) < end:
                return False
            end = xx_u32(item.value + 4 * i)
        if 4 + 4 * words + end != item.value_size:
            return False
    return db_op_count(op) >= worded.keys and words >= worded.words and (worded.check == NULL or worded.check(op))


# Execution.
cdef inline void db_begin_words(DbCall *call) noexcept nogil:
    cdef Item item
    db_item(call.items, &item)
    call.words = xx_u32(item.value) if item.value_size >= 4 else 0   # the bounds also ask operations without words
    call.ends = item.value + 4
    call.key_index, call.key_at, call.randoms, call.afforded, call.cost = 0, call.items, 0, 0, 0
    call.skipped = 0


cdef inline uint8_t db_call_opcode(const DbCall *call) noexcept nogil:
    return db_op_code(call.items - OP_BYTES)


cdef void db_run_words(DbCall *call) noexcept nogil:
    db_begin_words(call)
    db_worded[db_call_opcode(call)].run(call)
    db_end_call(call)


cdef inline Text db_key_at(DbCall *call, uint32_t i) noexcept nogil:
    # This takes constant time if the keys are read in order.
    cdef Item item
    cdef const char *following
    expect(i < call.count, b"an operation must have the key that it reads")
    if i < call.key_index:
        call.key_index, call.key_at = 0, call.items
    following = db_item(call.key_at, &item)
    while call.key_index < i:
        call.key_index, call.key_at = call.key_index + 1, following
        following = db_item(following, &item)
    return text_of(item.key, item.key_size)


cdef inline Text db_word(const DbCall *call, uint32_t i) noexcept nogil:
    cdef uint32_t start
    expect(i < call.words, b"an operation must have the word that it reads")
    start = xx_u32(call.ends + 4 * <size_t>(i - 1)) if i else 0
    return text_of(call.ends + 4 * <size_t>call.words + start, xx_u32(call.ends + 4 * <size_t>i) - start)


cdef inline bint db_word_is(const DbCall *call, uint32_t i, const char *option) noexcept nogil:
    # A missing word is none.
    return i < call.words and text_is_option(db_word(call, i), option)


cdef bint text_is_option(Text word, const char *option) noexcept nogil:
    # `option`: in upper case. Redis compares options as C strings, which end at a NUL.
    cdef size_t at = 0
    while option[at]:
        if at == word.size or word.at[at] - 32 * (c'a' <= word.at[at] <= c'z') != option[at]:
            return False
        at += 1
    return at == word.size or not word.at[at]


cdef inline bint db_word_integer(const DbCall *call, uint32_t i, int64_t *number) noexcept nogil:
    cdef Text word = db_word(call, i)
    return integer_parse(word.at, word.size, number)


cdef uint64_t db_random(DbCall *call) noexcept nogil:
    # For a write this follows from the log alone, so all replicas draw the same numbers.
    cdef Shared *shared = &call.all.shared
    cdef uint64_t facts[3]
    if READS[db_call_opcode(call)]:
        shared.choices += 1
        facts[0], facts[1] = 0, shared.choices
    else:
        call.randoms += 1
        facts[0], facts[1] = shared.cluster.replayed or db_stamp(shared), call.randoms
    facts[2] = <uint64_t>db_wall_ms(call)
    return xxh64(facts, sizeof(facts), 0)


cdef inline bint db_affords(DbCall *call, uint64_t visited, uint64_t changed, uint64_t bytes) noexcept nogil:
    # Whether a command may visit, and add or remove, that many members, and return or copy that many bytes. If not,
    # reply with the error.
    cdef uint64_t members = u64_min(u64_max(visited, changed), VISITED_MAX), cost
    if members > u64_max(call.afforded, AFFORDED_LEAST):
        call.all.afforded[READS[db_call_opcode(call)]] += members - call.afforded
        call.afforded = members
    cost = db_cost_of_members(db_call_opcode(call), visited, changed) if members > AFFORDED_LEAST else 0
    if cost > call.cost:
        call.all.cost += cost - call.cost
        call.cost = cost
        if 0 < call.all.cost_max < cost:
            reply_text(call.out, REPLY_ERR_VISITED)   # nobody sees it: the request has exceeded its budget
            return False
    if visited <= VISITED_MAX and changed <= CHANGED_MAX and bytes <= REPLY_BYTES_MAX:
        if not READS[db_call_opcode(call)]:
            call.all.handled += HANDLED_VISIT * visited + HANDLED_CHANGE * changed + bytes
        return True
    if changed > CHANGED_MAX and db_call_opcode(call) == OP_XGROUP_DELCONSUMER:
        db_advise(call, REPLY_ERR_CHANGED, REPLY_ADVICE_PENDING)
    elif changed > CHANGED_MAX and READS[db_call_opcode(call)] and call.all.level >= LEVEL_UNIONS:
        reply_text(call.out, REPLY_ERR_COMBINED)
    elif changed > CHANGED_MAX or visited > VISITED_MAX:
        reply_text(call.out, REPLY_ERR_CHANGED if changed > CHANGED_MAX else REPLY_ERR_VISITED)
    else:
        db_advise(call, REPLY_ERR_REPLY, REPLY_ADVICE_PAGES)
    return False


cdef inline bint db_affords_read(DbCall *call, uint64_t visited, uint64_t bytes) noexcept nogil:
    # The same for a read that knows all of its work beforehand. Not for one that has stopped counting at a limit.
    if db_unlikely(visited > VISITED_MAX or call.skipped > CHANGED_MAX or bytes > REPLY_BYTES_MAX) and db_is_lone(call):
        return db_affords_large_read(call, visited, bytes + VISIT_BYTES * visited)
    return db_affords(call, visited, 0, bytes)


cdef inline bint db_affords_skipping(DbCall *call, uint64_t hidden) noexcept nogil:
    # The same for the hidden fields of a hash that is then read.
    call.skipped = hidden
    if hidden > CHANGED_MAX and db_is_lone(call):
        return db_affords_large_read(call, 0, 0)
    return db_affords(call, hidden, hidden, 0)


cdef inline bint db_is_lone(const DbCall *call) noexcept nogil:
    # A part of a session or a transaction has another address.
    return call.items - OP_BYTES == call.all.lone_read


cdef inline uint64_t db_reply_max(const DbCall *call) noexcept nogil:
    return u64_max(REPLY_BYTES_MAX, call.all.lone_reply_max) if db_is_lone(call) else REPLY_BYTES_MAX


cdef inline bint db_exceeds_reply(const DbCall *call, uint64_t bytes) noexcept nogil:
    # Whether values of so many bytes are too much for the reply of a read.
    return db_unlikely(bytes > REPLY_BYTES_MAX) and bytes > db_reply_max(call)


cdef void db_refuse_reply(DbCall *call, const char *advice) noexcept nogil:
    # Reply with the error for too large a reply. It names the limit in force.
    cdef char digits[24]
    digits[integer_format(<int64_t>db_reply_max(call), digits)] = 0
    reply_text(call.out, REPLY_ERR_REPLY_HEAD)
    reply_text(call.out, digits)
    db_advise(call, REPLY_ERR_REPLY_TAIL, advice)


cdef bint db_affords_large_read(DbCall *call, uint64_t visited, uint64_t replied) noexcept nogil:
    # The limits of db_affords stand for a time, but are counts, on which all replicas agree. Here the time decides.
    if db_exceeds_reply(call, replied):
        db_refuse_reply(call, REPLY_ADVICE_PAGES)
    elif COST_VISIT * visited + COST_CHANGE * call.skipped + COST_REPLIED_BYTE * replied > call.all.lone_cost_max:
        reply_text(call.out, REPLY_ERR_SKIPPED if call.skipped > CHANGED_MAX else REPLY_ERR_LONG_READ)
    else:
        return True
    return False


# The usual bounds for the members that an operation returns or visits.
cdef uint64_t db_visits_one(DbCall *call) noexcept nogil:
    return 1


cdef uint64_t db_visits_words(DbCall *call) noexcept nogil:
    return call.words


cdef uint64_t db_visits_all(DbCall *call) noexcept nogil:
    return INTEGER_MAX
