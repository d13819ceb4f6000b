# Looks up the command of a request, checks its arity, and calls its encoder. generated/commands.pxi fills the table.

cdef RespCommand resp_commands[RESP_ROWS]
cdef uint16_t resp_numbered[RESP_ROWS]   # as resp_encode numbers a command, by its number


cdef inline RespCommand *resp_row(const RespName *name) noexcept nogil:
    # Return the row with this name, or the empty one where it belongs.
    cdef size_t i = <size_t>(((name.head ^ name.tail) * XXP1) >> (64 - COMMAND_BITS))
    cdef RespCommand *row
    while True:
        row = &resp_commands[i & (RESP_ROWS - 1)]
        if not row.arity or resp_same(&row.name, name):
            return row
        i += 1


cdef void resp_command(
    const char *text, int arity, int (*encode)(const RespRequest *, const RespCommand *) noexcept nogil,
    uint8_t opcode, uint8_t flags, int64_t arg, uint16_t number
) noexcept nogil:
    # Add a row of generated/commands.pxi.
    cdef RespName name
    cdef RespCommand *row
    resp_name(text, strlen(text), &name)
    row = resp_row(&name)
    row.name = name
    row.arity = arity
    row.encode = encode
    row.opcode = opcode
    row.flags = flags
    row.arg = arg
    row.number = number
    if number != UNCOUNTED:
        resp_numbered[number] = <uint16_t>(1 + (row - resp_commands))


cdef inline bint resp_arity_fits(int arity, uint32_t argc) noexcept nogil:
    return argc == <uint32_t>arity if arity > 0 else argc >= <uint32_t>-arity


cdef inline int resp_encode(
    const RespParser *p, const char *data, int resp, uint32_t database, Buf *op, Buf *reply, uint16_t *command
) noexcept nogil:
    # Encode the request that the parser has just taken from `data`. Return RESP_READ or RESP_WRITE if an operation was
    # added to `op`, RESP_WATCH if a read of the keys was, RESP_SELECT if the number of a database was, RESP_REPLY if a
    # reply was added to `reply`, RESP_CALL if Python answers, or one of the kinds above that. `command` is 1 + the
    # index of the command's row, or 0.
    cdef size_t before = buf_size(op)
    cdef int kind = resp_dispatch(p, data, resp, database, op, reply, command)
    return resp_unmark(op.data + op.start + before, database) if kind == RESP_NEWER else kind


cdef inline int resp_unmark(char *op, uint32_t database) noexcept nogil:
    # Complete an operation that its encoder has reported as RESP_NEWER. Return RESP_READ or RESP_WRITE.
    op[OPERATION_DATABASE_AT] = <char>database
    return resp_plain_kind(db_op_code(op))


cdef inline int resp_dispatch(
    const RespParser *p, const char *data, int resp, uint32_t database, Buf *op, Buf *reply, uint16_t *command
) noexcept nogil:
    # The same, but an operation that may be of a later level is RESP_NEWER, and resp_unmark must follow.
    cdef size_t before = buf_size(op)
    cdef int kind
    cdef RespRequest q
    cdef RespName name
    cdef RespCommand *row
    q.parser = p
    q.data = data
    q.argc = p.argc
    q.resp = resp
    q.database = database
    q.op = op
    q.reply = reply
    command[0] = 0
    if resp_word(&q, 0, &name):
        row = resp_row(&name)
        if row.arity:
            command[0] = <uint16_t>(1 + (row - resp_commands))
            if not resp_arity_fits(row.arity, q.argc):
                return resp_bad_arity(&q)
            kind = row.encode(&q, row)
            if kind <= RESP_WRITE:
                op.data[op.start + before + OPERATION_DATABASE_AT] = <char>database
            return kind
        if resp_is(&name, b"POST") or resp_is(&name, b"HOST:"):
            return RESP_ALIEN
    if resp_is_own(&q):
        return resp_call(&q, NULL)
    if resp_is_absent(&q) and resp_may_call(&q):
        return RESP_CALL
    return resp_unknown(&q)


cdef bint resp_is_own(const RespRequest *q) noexcept nogil:
    # Whether the name begins with FPL. in any case.
    cdef RespName name
    return resp_size(q, 0) >= 4 and resp_name(resp_text(q, 0), 4, &name) and resp_is(&name, b"FPL.")


cdef bint resp_is_absent(const RespRequest *q) noexcept nogil:
    # Whether Python answers this command, which does not exist here.
    cdef const char *at = RESP_ABSENT
    cdef const char *end
    cdef uint32_t size = resp_size(q, 0)
    cdef const char *point = <const char *>memchr(resp_text(q, 0), c'.', size)
    cdef RespName name, absent
    if point != NULL:   # the commands of a module are listed by their beginning
        size = <uint32_t>(point + 1 - resp_text(q, 0))
    if not resp_name(resp_text(q, 0), size, &name):
        return False
    while at[0]:
        end = at
        while end[0] != c' ':
            end += 1
        if <uint32_t>(end - at) == size and resp_name(at, size, &absent) and resp_same(&name, &absent):
            return True
        at = end + 1
    return False


cdef int resp_unknown(const RespRequest *q) noexcept nogil:
    cdef size_t start, shown
    cdef uint32_t i
    reply_text(q.reply, b"-ERR unknown command '")
    resp_show(q, 0, SHOWN_BYTES_MAX, False)
    reply_text(q.reply, b"', with args beginning with: ")
    start = buf_size(q.reply)
    for i in range(1, q.argc):
        shown = buf_size(q.reply) - start
        if shown >= SHOWN_BYTES_MAX:
            break
        reply_text(q.reply, b"'")
        resp_show(q, i, SHOWN_BYTES_MAX - shown, False)
        reply_text(q.reply, b"' ")
    reply_text(q.reply, b"\r\n")
    return RESP_REPLY
