# Transactions: FPL.MULTIOP (PML 5.6) and its tests, versions and epochs. MULTI and EXEC become a MultiOp, too.
#
# The syntax is [IF test]... [THEN count command...]... [ELSE count command...]..., where `count` is the number of
# words of the command that follows, its name included. A last NEEDS 1 MULTI or NEEDS 1 EXEC executes nothing: the
# check of rights takes it for one more command.
#
# With PIPELINED at the end, no command runs behind one that a limit refuses. That depends on the reads, which all
# replicas run only in a session; any other such write runs on the copies.

cdef const char *RESP_LISTS[3]
RESP_LISTS[0], RESP_LISTS[1], RESP_LISTS[2] = b"IF", b"THEN", b"ELSE"


# Encoding.
cdef int resp_multiop(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef size_t before = buf_size(q.op), size = OP_BYTES + ITEM_BYTES
    cdef size_t most = size + resp_parts_bytes_max(q.parser.value_bytes_max)
    cdef uint32_t counts[3]
    cdef uint32_t at = 1, parts = 0
    cdef int kind = RESP_READ, made = RESP_READ, list
    cdef RespRequest inner = q[0]
    cdef uint8_t flags = 0
    cdef RespName word
    cdef Buf said   # by a command that needs no data, or an error
    memset(&said, 0, sizeof(said))
    inner.reply = &said
    buf_reserve(q.op, size)
    q.op.end += size
    for list in range(3):
        counts[list] = 0
        while made != RESP_REPLY and at < q.argc:
            resp_option(q, at, &word)
            if not resp_is(&word, RESP_LISTS[list]):
                break
            at += 1
            made = resp_part(&inner, &at) if list else resp_test(&inner, &at)
            if made == RESP_WRITE:
                kind = RESP_WRITE
            counts[list] += 1
            parts += 1
            size = buf_size(q.op) - before
            if made != RESP_REPLY and (parts > PARTS_MAX or size > most):
                made = resp_error(&inner, REPLY_ERR_PARTS)
    while made != RESP_REPLY and at + 2 < q.argc and resp_is_need(q, at):
        at += 3
    if made != RESP_REPLY and at + 1 == q.argc:
        resp_option(q, at, &word)
        if resp_is_long(&word, b"PIPELINED"):
            flags, at = MULTIOP_PIPELINED, at + 1
    if made != RESP_REPLY and at < q.argc:
        made = resp_error(&inner, REPLY_ERR_SYNTAX)
    if made == RESP_REPLY:
        kind = RESP_REPLY
        q.op.end = q.op.start + before
        buf_add(q.reply, said.data + said.start, buf_size(&said))
    else:
        db_op_multiop(q.op.data + q.op.start + before, <uint32_t>size, counts, kind == RESP_WRITE, flags)
    buf_free(&said)
    return RESP_REPLY if kind == RESP_REPLY else RESP_NEWER   # its parts decide


cdef bint resp_is_need(const RespRequest *q, uint32_t at) noexcept nogil:
    cdef RespName word, name
    resp_option(q, at, &word)
    resp_name(resp_text(q, at + 2), resp_size(q, at + 2), &name)
    if not resp_is(&word, b"NEEDS") or resp_size(q, at + 1) != 1 or resp_text(q, at + 1)[0] != c'1':
        return False
    return resp_is(&name, b"MULTI") or resp_is(&name, b"EXEC")


cdef int resp_part(const RespRequest *q, uint32_t *at) noexcept nogil:
    # Encode the command after this argument, which counts its words, and go to the argument after it. Return RESP_READ,
    # RESP_WRITE, or RESP_REPLY after an error.
    cdef RespParser words = q.parser[0]
    cdef size_t before = buf_size(q.op)
    cdef const char *op
    cdef RespName name
    cdef int64_t count
    cdef uint16_t command
    cdef int kind
    if at[0] == q.argc or not resp_integer(q, at[0], &count) or not 0 < count < q.argc - at[0]:
        return resp_error(q, REPLY_ERR_SYNTAX)
    words.args += at[0] + 1
    words.argc = <uint32_t>count
    resp_name(resp_arg(&words, q.data, 0), words.args[0].size, &name)
    if resp_is_long(&name, b"FPL.MULTIOP") or resp_is_long(&name, b"FPL.SESSION"):
        return resp_error(q, REPLY_ERR_INSIDE)
    kind = resp_encode(&words, q.data, q.resp, q.database, q.op, q.reply, &command)
    at[0] += 1 + words.argc
    if kind > RESP_REPLY:
        return resp_error(q, REPLY_ERR_INSIDE)
    op = q.op.data + q.op.start + before
    if kind == RESP_READ and db_op_code(op) == OP_MISTAKE:   # the command fails, whatever the data is
        return resp_error(q, db_mistake(db_op_arg(op)))
    if kind == RESP_REPLY and q.reply.data[q.reply.start] != c'-':
        kind = resp_item(q, OP_LITERAL, 0, 0, b"", 0, q.reply.data + q.reply.start, <uint32_t>buf_size(q.reply))
        buf_clear(q.reply)
    return kind


cdef int resp_test(const RespRequest *q, uint32_t *at) noexcept nogil:
    # Encode the test at this argument, and go to the one after it. Return RESP_READ, or RESP_REPLY after an error.
    cdef size_t before = buf_size(q.op)
    cdef uint32_t first = at[0], size = q.argc, last
    cdef uint8_t flags = TEST_VERSION, relation = 0
    cdef int64_t number = 0
    cdef bint compares = False
    cdef RespName subject
    if first < q.argc:
        resp_option(q, first, &subject)
        if resp_is(&subject, b"ABSENT"):
            size, relation = 2, TEST_EQUAL
        elif resp_is(&subject, b"PRESENT"):
            size, relation = 2, TEST_GREATER
        elif resp_is(&subject, b"VERSION"):
            size = 4
        elif resp_is(&subject, b"VALUE"):
            size, flags, compares = 4, 0, True
        elif resp_is(&subject, b"EPOCH"):
            size, flags = 3, TEST_EPOCH
    if size > q.argc - first:
        return resp_error(q, REPLY_ERR_SYNTAX)
    at[0] += size
    last = at[0] - 1
    if not relation:
        relation = resp_relation(q, last - 1)
        if not relation:
            return resp_error(q, REPLY_ERR_SYNTAX)
        if not compares and not resp_integer(q, last, &number):
            return resp_error(q, REPLY_ERR_INTEGER)
    resp_item(
        q, OP_TEST, flags | relation, number, resp_text(q, first + 1), 0 if size == 3 else resp_size(q, first + 1),
        resp_text(q, last), resp_size(q, last) if compares else 0)
    q.op.data[q.op.start + before + OPERATION_DATABASE_AT] = <char>q.database
    return RESP_READ


cdef uint8_t resp_relation(const RespRequest *q, uint32_t i) noexcept nogil:
    # Return the flags of TEST for a relation, or 0.
    cdef RespName name
    resp_word(q, i, &name)
    if resp_is(&name, b"="):
        return TEST_EQUAL
    if resp_is(&name, b"!="):
        return TEST_LESS | TEST_GREATER
    if resp_is(&name, b"<"):
        return TEST_LESS
    if resp_is(&name, b"<="):
        return TEST_LESS | TEST_EQUAL
    if resp_is(&name, b">"):
        return TEST_GREATER
    return TEST_GREATER | TEST_EQUAL if resp_is(&name, b">=") else 0


# Requests about transactions. replica/transaction.pyx executes them.
cdef int resp_multi(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return RESP_MULTI


cdef int resp_exec(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return RESP_EXEC


cdef int resp_discard(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return RESP_DISCARD


cdef int resp_unwatch(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return RESP_UNWATCH


cdef int resp_watch(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef size_t before = buf_size(q.op)
    resp_operation(q, OP_EXISTS, 0, 0, 1, 1)
    q.op.data[q.op.start + before + OPERATION_DATABASE_AT] = <char>q.database
    return RESP_WATCH


# Execution.
cdef inline bint db_note_failure(DbCall *call, uint32_t number, size_t before) noexcept nogil:
    # Note that the reply after the first `before` bytes is an error. Return whether a limit has caused it.
    cdef Failure failure
    cdef size_t size = u64_min(buf_size(call.out) - before, sizeof(failure.error))
    memset(&failure, 0, sizeof(failure))
    failure.part = number
    failure.limit = refusal_limit_of(call.out.data + call.out.start + before, buf_size(call.out) - before)
    memcpy(failure.error, call.out.data + call.out.start + before, size)
    buf_add(&call.all.shared.failures, &failure, sizeof(failure))
    return failure.limit != 0


cdef inline bint db_is_write(const DbCall *call) noexcept nogil:
    return not READS[db_op_code(call.items - OP_BYTES)]


cdef bint db_run_part(DbCall *call, const char *part, uint32_t number, size_t first, bint is_stopped) noexcept nogil:
    # Run an operation of a MultiOp, with its index. `first`: where the reply to the first one is. Reads run only where
    # a client waits for them. Return whether a limit has refused it.
    cdef size_t before = buf_size(call.out) if call.out != NULL else 0
    if READS[db_op_code(part)] and call.out == NULL and not PUBLISHES[db_op_code(part)]:
        return False
    if is_stopped:
        reply_text(call.out, REPLY_ERR_STOPPED)
    elif ON_ALL_KEYS[db_op_code(part)] and buf_size(call.out) - first > HANDLED_BYTES_MAX:   # there are very long keys
        reply_text(call.out, REPLY_ERR_REPLY)
    elif VISITS[db_op_code(part)] and READS[db_op_code(part)] and before - first > 4 * HANDLED_BYTES_MAX:
        reply_text(call.out, REPLY_ERR_REPLY)   # its bound was too low
    elif VISITS[db_op_code(part)] and call.all.afforded[READS[db_op_code(part)]] > AFFORDED_MAX:
        reply_text(call.out, REPLY_ERR_AFFORDED)
    else:
        if READS[db_op_code(part)] and db_is_write(call):
            db_note_work(call.all, part)
        db_run(call.all, part, <uint64_t>call.time_ms, call.resp, call.out)
    return call.out != NULL and call.out.data[call.out.start + before] == c'-' and db_note_failure(call, number, before)


cdef bint db_refuses(DbCall *call, Parts parts, uint32_t count, size_t before) noexcept nogil:
    # Whether the next parts would handle too many bytes of values. Nothing else runs meanwhile, so then nothing is
    # done, and the error is the whole reply. `before`: where that begins. All replicas agree.
    if db_handled_bytes(call.all, parts, count, &NO_GROWTHS) <= HANDLED_BYTES_MAX:
        return False
    if call.out != NULL:
        call.out.end = call.out.start + before
    reply_text(call.out, REPLY_ERR_HANDLED)
    return True


cdef enum:
    MEMBER_WORK = 64   # bytes that a profile counts for the visit of a member


cdef void db_run_multiop(DbCall *call) noexcept nogil:
    # Run a MultiOp (PML 5.6): all of its tests, then the operations for their outcome.
    cdef size_t before = buf_size(call.out) if call.out != NULL else 0, first
    cdef uint32_t tests = db_op_counted(call.arg, 0), count = db_op_counted(call.arg, 1), i, _
    cdef bint plain = call.flags & MULTIOP_PLAIN, passed = True, passes, is_stopped = False
    cdef const char *test
    cdef const char *part
    cdef uint64_t timed
    cdef DbPrefetch ahead
    cdef Parts parts
    buf_trim(&call.all.shared.failures, IDLE_BYTES)
    call.all.afforded[0] = call.all.afforded[1] = 0
    db_parts(call.items - OP_BYTES, &parts)
    if db_refuses(call, parts, tests, before):
        return
    if not plain:
        reply_number(call.out, c'*', 2)
        reply_number(call.out, c'*', tests)
    for _ in range(tests):
        test = db_next_part(&parts)
        if db_is_write(call):
            db_note_work(call.all, test)
        passes = db_passes(call.all, test)
        passed = passed and passes
        if not plain:
            reply_integer(call.out, passes)
    if not passed:
        if plain:
            reply_null_array(call.out, call.resp)
            return
        for _ in range(count):
            db_next_part(&parts)
        count = db_op_counted(call.arg, 2)
    if db_refuses(call, parts, count, before):
        return
    reply_number(call.out, c'*', count)
    first = buf_size(call.out) if call.out != NULL else 0
    db_prefetch_begin(call.all, &ahead, parts.next, parts.end)
    timed = db_work_of_parts(call.all)
    for i in range(count):
        db_prefetch_step(call.all, &ahead)
        part = db_next_part(&parts)
        if db_run_part(call, part, i, first, is_stopped) and call.flags & MULTIOP_PIPELINED:
            is_stopped = True
        if call.all.lap_part != NULL and call.all.lap_part(call.all.lapper, part, db_work_of_parts(call.all) - timed):
            timed = db_work_of_parts(call.all)


cdef inline uint64_t db_work_of_parts(const Databases *all) noexcept nogil:
    # A count that rises with the work of a MultiOp's parts. Reads add only the members that they visit.
    return all.handled + MEMBER_WORK * (all.afforded[0] + all.afforded[1])


cdef void db_run_version(DbCall *call) noexcept nogil:
    cdef Item item
    db_read(call, &item)
    reply_integer(call.out, <int64_t>db_version(call.store, item.key, item.key_size))


cdef void db_run_epoch(DbCall *call) noexcept nogil:
    reply_integer(call.out, <int64_t>call.all.shared.epoch)


# Tests.
cdef bint db_check_test(const char *op) noexcept nogil:
    return db_op_flags(op) <= TEST_FLAGS


cdef void db_run_test(DbCall *call) noexcept nogil:
    reply_integer(call.out, db_passes(call.all, call.items - OP_BYTES))


cdef inline int db_order(int64_t number, int64_t other) noexcept nogil:
    return (number > other) - (number < other)


cdef bint db_passes(Databases *all, const char *test) noexcept nogil:
    # Whether a test succeeds.
    cdef Store *s = db_of(all, test)
    cdef uint8_t flags = db_op_flags(test)
    cdef int64_t number = db_op_arg(test)
    cdef Item item
    cdef Entry *entry
    cdef int order
    db_item(test + OP_BYTES, &item)
    if flags & TEST_EPOCH:
        order = db_order(<int64_t>all.shared.epoch, number)
    elif flags & TEST_VERSION:
        order = db_order(db_tested_version(s, &item), number)
    elif flags & TEST_UNCHANGED:
        return db_is_unchanged(all, s, flags, number, &item)
    else:
        entry = db_entry(s, item.key, item.key_size)
        if entry == NULL:
            return False
        db_verify_part(s, entry, 0, item.value_size)
        if db_is_collection(entry):
            return False
        order = memcmp(db_value(entry), item.value, u64_min(entry.value_size, item.value_size))
        order = db_order(order, 0) if order else db_order(entry.value_size, item.value_size)
    return flags >> (order + 1) & 1   # as TEST_LESS, TEST_EQUAL and TEST_GREATER are


cdef inline int64_t db_tested_version(Store *s, const Item *item) noexcept nogil:
    # A hash has changed once a field is hidden, but gets its next version only when that is removed.
    if 0 < db_first_field(s, item.key, item.key_size) <= s.shared.time_ms:
        return INTEGER_MAX
    return <int64_t>db_version(s, item.key, item.key_size)


cdef bint db_is_unchanged(Databases *all, Store *s, uint8_t flags, int64_t since, const Item *item) noexcept nogil:
    # Whether a key is as it was after that write. If other keys came into the database since, this is known only of a
    # key that no database had.
    cdef Created *created = &all.shared.created
    cdef int64_t version = db_tested_version(s, item)
    cdef bint swapped = <int64_t>created.swapped[s.number] > since
    cdef uint64_t hash
    cdef uint32_t i
    if version or flags & TEST_PRESENT:
        return flags & TEST_PRESENT and 0 < version <= since and not swapped
    if swapped and not flags & TEST_NOWHERE:
        return False
    hash = created_hash(item.key, item.key_size, 0)
    for i in range(DATABASES_MAX):
        if (swapped or i == s.number) and <int64_t>created_last(created, hash + i) > since:
            return False
    return True


cdef void db_watch(Databases *all, uint32_t database, const Item *item, Buf *tests) noexcept nogil:
    # Add the test that a key is as it is now.
    cdef size_t before = buf_size(tests)
    cdef uint8_t flags = TEST_UNCHANGED | TEST_NOWHERE
    cdef uint64_t seed = all.of[0].seed, hash = db_hash(all.of[0], item.key, item.key_size)
    cdef uint64_t stamp = db_stamp(&all.shared)
    cdef uint32_t i
    for i in range(DATABASES_MAX):
        if db_peek(all.of[i], item, hash) != NULL:
            flags &= ~TEST_NOWHERE
            if i == database:
                flags |= TEST_PRESENT
    if not flags & TEST_PRESENT:
        created_watch(&all.shared.created, created_hash(item.key, item.key_size, database), stamp, seed)
    db_op_add(tests, OP_TEST, flags, <int64_t>stamp, item.key, item.key_size, b"", 0)
    tests.data[tests.start + before + OPERATION_DATABASE_AT] = <char>database


cdef bint db_stayed_missing(Databases *all, const char *test) noexcept nogil:
    # Whether this is the test of a watched key that has been missing ever since, as far as this replica knows.
    cdef Created *created = &all.shared.created
    cdef uint32_t database = db_op_database(test)
    cdef int64_t since = db_op_arg(test)
    cdef Item item
    if db_op_flags(test) & ~TEST_NOWHERE != TEST_UNCHANGED or <int64_t>created.swapped[database] > since:
        return False
    db_item(test + OP_BYTES, &item)
    return 0 < <int64_t>created_watched(created, created_hash(item.key, item.key_size, database)) <= since
