# Encodes FPL.MULTIOP (PML 5.6): [IF test]... [THEN count command...]... [ELSE count command...]...
#
# `count` is the number of words of the command that follows, its name included.

cdef const char *ERR_INSIDE = b"this command is not allowed in FPL.MULTIOP"
cdef const char *ERR_PARTS = b"FPL.MULTIOP takes at most 65536 tests and commands of 33554432 bytes in all"
cdef const char *RESP_LISTS[3]
RESP_LISTS[0], RESP_LISTS[1], RESP_LISTS[2] = b"IF", b"THEN", b"ELSE"


cdef int resp_multiop(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef size_t before = buf_size(q.op), size = OP_BYTES + ITEM_BYTES
    cdef uint32_t counts[3]
    cdef uint32_t at = 1, parts = 0
    cdef int kind = RESP_READ, made = RESP_READ, list
    cdef RespRequest inner = q[0]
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
            if made != RESP_REPLY and (parts > PARTS_MAX or size - OP_BYTES - ITEM_BYTES > PARTS_BYTES_MAX):
                made = resp_error(&inner, ERR_PARTS)
    if made != RESP_REPLY and at < q.argc:
        made = resp_error(&inner, b"syntax error")
    if made == RESP_REPLY:
        kind = RESP_REPLY
        q.op.end = q.op.start + before
        buf_add(q.reply, said.data + said.start, buf_size(&said))
    else:
        db_op_multiop(q.op.data + q.op.start + before, <uint32_t>size, counts, kind == RESP_WRITE, 0)
    buf_free(&said)
    return kind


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
        return resp_error(q, b"syntax error")
    words.args += at[0] + 1
    words.argc = <uint32_t>count
    resp_name(resp_arg(&words, q.data, 0), words.args[0].size, &name)
    if resp_is_long(&name, b"FPL.MULTIOP") or resp_is_long(&name, b"FPL.SESSION"):
        return resp_error(q, ERR_INSIDE)
    kind = resp_encode(&words, q.data, q.resp, q.database, q.op, q.reply, &command)
    at[0] += 1 + words.argc
    if kind > RESP_REPLY:
        return resp_error(q, ERR_INSIDE)
    op = q.op.data + q.op.start + before
    if kind == RESP_READ and db_op_code(op) == OP_MISTAKE:   # the command fails, whatever the data is
        reply_text(q.reply, db_mistake(db_op_arg(op)))
        return RESP_REPLY
    if kind == RESP_REPLY and q.reply.data[q.reply.start] != c'-':
        kind = resp_item(
            q, OP_LITERAL, 0, 0, b"", 0, q.reply.data + q.reply.start, <uint32_t>buf_size(q.reply))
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
        return resp_error(q, b"syntax error")
    at[0] += size
    last = at[0] - 1
    if not relation:
        relation = resp_relation(q, last - 1)
        if not relation:
            return resp_error(q, b"syntax error")
        if not compares and not resp_integer(q, last, &number):
            return resp_not_integer(q)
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
