# Encodes requests as operations, and answers those whose reply is known at once. spec/commands.py assigns a function to
# each command.

cdef enum:
    RESP_NOTHING = -1  # there is no request
    RESP_READ = 0
    RESP_WRITE = 1
    RESP_REPLY = 2
    RESP_SELECT = 3    # the connection's next requests are for the database in the byte after it
    RESP_CALL = 4
    RESP_ALIEN = 5     # no Redis client sends this
    RESP_MULTI = 6     # the effect of these depends on earlier requests of the connection
    RESP_EXEC = 7
    RESP_DISCARD = 8
    RESP_UNWATCH = 9
    RESP_WATCH = 10
    RESP_DEPART = 11   # a transaction that ends in another database than it began in

    SHOWN_BYTES_MAX = 128
    RESP_ROWS = 256    # slots of the command table, a power of two; mostly empty, so probes are short

cdef extern from "string.h":
    size_t strnlen(const char *text, size_t size_max) noexcept nogil

cdef extern from *:
    """
    #define RESP_TTL_MS_MAX (INT64_MAX - (1LL << 45))
    """
    int64_t RESP_TTL_MS_MAX


# A request that is being encoded.
cdef struct RespRequest:
    const RespParser *parser  # of the input
    const char *data          # the input
    uint32_t argc             # arguments, including the name
    int resp                  # version
    uint32_t database         # of the connection
    Buf *op                   # where the operation goes
    Buf *reply                # where a reply goes that is known at once

cdef struct RespCommand:
    RespName name   # in upper case
    int arity       # arguments including the name; negative: at least that many; 0: an empty row
    int (*encode)(const RespRequest *, const RespCommand *) noexcept nogil  # encodes a request
    uint8_t opcode  # of the operation
    uint8_t flags   # of the operation
    int64_t arg     # of the operation; or its unit of time in ms, or the sign of its number
    uint8_t number  # by which replicas name the command to each other: its place in spec/commands.py

cdef RespCommand resp_commands[RESP_ROWS]
cdef uint16_t resp_numbered[RESP_ROWS]   # as resp_encode numbers a command, by its number
cdef uint32_t resp_numbers = 0             # of commands


cdef inline RespCommand *resp_row(const RespName *name) noexcept nogil:
    # Return the row with this name, or the empty one where it belongs.
    cdef size_t i = <size_t>(((name.head ^ name.tail) * XXP1) >> 56)
    cdef RespCommand *row
    while True:
        row = &resp_commands[i & (RESP_ROWS - 1)]
        if not row.arity or (row.name.head == name.head and row.name.tail == name.tail):
            return row
        i += 1


cdef inline const char *resp_text(const RespRequest *q, uint32_t i) noexcept nogil:
    return resp_arg(q.parser, q.data, i)


cdef inline uint32_t resp_size(const RespRequest *q, uint32_t i) noexcept nogil:
    return <uint32_t>q.parser.args[i].size


cdef inline bint resp_word(const RespRequest *q, uint32_t i, RespName *name) noexcept nogil:
    return resp_name(resp_text(q, i), resp_size(q, i), name)


cdef inline void resp_option(const RespRequest *q, uint32_t i, RespName *name) noexcept nogil:
    # Redis compares options as C strings, which end at a NUL.
    resp_name(resp_text(q, i), strnlen(resp_text(q, i), resp_size(q, i)), name)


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


cdef int resp_keys(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return resp_operation(q, row.opcode, row.flags, row.arg, 1, 1)


cdef int resp_pairs(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if q.argc % 2 == 0:
        return resp_bad_arity(q)
    return resp_operation(q, row.opcode, row.flags, row.arg, 1, 2)


cdef int resp_append(const RespRequest *q, const RespCommand *row) noexcept nogil:
    # The operation contains the limit for the value, since settings may differ between replicas.
    return resp_operation(q, row.opcode, row.flags, <int64_t>q.parser.value_bytes_max, 1, 2)


cdef int resp_set(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return resp_options(q, OP_SET, 3)


cdef int resp_getex(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if q.argc == 2:
        return resp_single(q, OP_GET, 0, 0, b"", 0)
    return resp_options(q, OP_GETEX, 2)


cdef int resp_ping(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if q.argc > 2:
        return resp_bad_arity(q)
    if q.argc == 2:
        return resp_echo(q, row)
    reply_text(q.reply, b"+PONG\r\n")
    return RESP_REPLY


cdef inline int resp_kind(uint8_t opcode) noexcept nogil:
    return RESP_READ if READS[opcode] else RESP_WRITE


cdef int resp_operation(
    const RespRequest *q, uint8_t opcode, uint8_t flags, int64_t arg, uint32_t first, uint32_t step
) noexcept nogil:
    # Encode the arguments from `first` on as items: keys alone (`step` 1), or pairs (2).
    cdef size_t size = OP_BYTES
    cdef uint32_t count = (q.argc - first) // step
    cdef uint32_t i
    cdef char *to
    for i in range(first, q.argc):
        size += resp_size(q, i)
    size += <size_t>count * ITEM_BYTES
    buf_reserve(q.op, size)
    to = q.op.data + q.op.end
    q.op.end += size
    db_op_header(to, <uint32_t>size, count, arg, opcode, flags)
    to += OP_BYTES
    i = first
    while i < q.argc:
        if step == 1:
            to = db_op_item(to, resp_text(q, i), resp_size(q, i), b"", 0)
        else:
            to = db_op_item(
                to, resp_text(q, i), resp_size(q, i), resp_text(q, i + 1), resp_size(q, i + 1)
            )
        i += step
    return resp_kind(opcode)


cdef inline int resp_single(
    const RespRequest *q, uint8_t opcode, uint8_t flags, int64_t arg,
    const char *value, uint32_t value_size,
) noexcept nogil:
    # Encode one item: the first argument and `value`.
    return resp_item(q, opcode, flags, arg, resp_text(q, 1), resp_size(q, 1), value, value_size)


cdef int resp_item(
    const RespRequest *q, uint8_t opcode, uint8_t flags, int64_t arg,
    const char *key, uint32_t key_size, const char *value, uint32_t value_size,
) noexcept nogil:
    db_op_add(q.op, opcode, flags, arg, key, key_size, value, value_size)
    return resp_kind(opcode)


cdef int resp_error(const RespRequest *q, const char *text) noexcept nogil:
    reply_text(q.reply, b"-ERR ")
    reply_text(q.reply, text)
    reply_text(q.reply, b"\r\n")
    return RESP_REPLY


cdef void resp_show(const RespRequest *q, uint32_t i, size_t size_max, bint lower) noexcept nogil:
    # Show an argument in an error: up to a NUL, without line ends.
    cdef const char *text = resp_text(q, i)
    cdef size_t size = resp_size(q, i)
    cdef size_t at = 0
    cdef char c
    if size > size_max:
        size = size_max
    buf_reserve(q.reply, size)
    while at < size and text[at]:
        c = text[at]
        if c == c'\r' or c == c'\n':
            c = c' '
        elif lower and c'A' <= c <= c'Z':
            c += 32
        q.reply.data[q.reply.end] = c
        q.reply.end += 1
        at += 1


cdef int resp_bad_arity(const RespRequest *q) noexcept nogil:
    reply_text(q.reply, b"-ERR wrong number of arguments for '")
    resp_show(q, 0, NAME_BYTES_MAX, True)
    reply_text(q.reply, b"' command\r\n")
    return RESP_REPLY


cdef int resp_bad_time(const RespRequest *q) noexcept nogil:
    reply_text(q.reply, b"-ERR invalid expire time in '")
    resp_show(q, 0, NAME_BYTES_MAX, True)
    reply_text(q.reply, b"' command\r\n")
    return RESP_REPLY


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


cdef bint resp_is_own(const RespRequest *q) noexcept nogil:
    # Whether the name begins with FPL. in any case.
    cdef RespName name
    return resp_size(q, 0) >= 4 and resp_name(resp_text(q, 0), 4, &name) and resp_is(&name, b"FPL.")


cdef bint resp_is_absent(const RespRequest *q) noexcept nogil:
    # Whether Python answers this command, which does not exist here.
    cdef const char *at = RESP_ABSENT
    cdef const char *end
    cdef uint32_t size = resp_size(q, 0)
    cdef RespName name, absent
    if not resp_word(q, 0, &name):
        return False
    while at[0]:
        end = at
        while end[0] != c' ':
            end += 1
        if <uint32_t>(end - at) == size and resp_name(at, size, &absent) and (
            name.head == absent.head and name.tail == absent.tail
        ):
            return True
        at = end + 1
    return False


cdef int resp_number(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t number
    if not integer_parse(resp_text(q, 2), resp_size(q, 2), &number):
        return resp_error(q, b"value is not an integer or out of range")
    if row.arg < 0 and number == INTEGER_MIN:
        return resp_error(q, b"decrement would overflow")
    return resp_single(q, row.opcode, row.flags, number * row.arg, b"", 0)


cdef int64_t resp_time_mistake(
    const RespRequest *q, uint32_t i, int64_t unit, uint8_t flag, int64_t least, int64_t *ms
) noexcept nogil:
    # Read the time in argument i, in ms. Return 0, or the mistake in it.
    cdef int64_t number
    cdef int64_t most = RESP_TTL_MS_MAX if flag == FLAG_RELATIVE else INTEGER_MAX
    if not integer_parse(resp_text(q, i), resp_size(q, i), &number):
        return MISTAKE_INTEGER
    if number < least or number > most // unit:
        return MISTAKE_TIME
    ms[0] = number * unit
    return 0


cdef int resp_lifetime(
    const RespRequest *q, uint32_t i, int64_t unit, uint8_t flag, int64_t least, int64_t *ms
) noexcept nogil:
    # Read the time in argument i, in ms. Return RESP_GO_ON, or RESP_REPLY after an error. `flag`: FLAG_RELATIVE or
    # FLAG_ABSOLUTE.
    cdef int64_t mistake = resp_time_mistake(q, i, unit, flag, least, ms)
    if mistake == MISTAKE_INTEGER:
        return resp_error(q, b"value is not an integer or out of range")
    if mistake:
        return resp_bad_time(q)
    return RESP_GO_ON


cdef int resp_setex(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t ms = 0
    cdef int state = resp_lifetime(q, 2, row.arg, FLAG_RELATIVE, 1, &ms)
    if state != RESP_GO_ON:
        return state
    return resp_single(q, OP_SET, FLAG_RELATIVE, ms, resp_text(q, 3), resp_size(q, 3))


cdef uint8_t resp_time_option(const RespName *name, int64_t *unit) noexcept nogil:
    # Return the flag of an option that gives a time, or 0 for any other option.
    unit[0] = 1000
    if resp_is(name, b"EX"):
        return FLAG_RELATIVE
    if resp_is(name, b"EXAT"):
        return FLAG_ABSOLUTE
    unit[0] = 1
    if resp_is(name, b"PX"):
        return FLAG_RELATIVE
    if resp_is(name, b"PXAT"):
        return FLAG_ABSOLUTE
    return 0


cdef int resp_options(const RespRequest *q, uint8_t opcode, uint32_t at) noexcept nogil:
    # Encode SET or GETEX with options. An option that gives a time may be repeated, and the last one counts. Any other
    # combination of options about the deadline is an error.
    cdef RespName option
    cdef uint64_t said = 0       # head of the option about the deadline
    cdef uint32_t time_at = 0    # index of its time
    cdef uint8_t flags = 0, time_flag = 0, flag
    cdef int64_t ms = 0, unit, time_unit = 0
    cdef bint is_set = opcode == OP_SET
    cdef int state
    cdef int64_t bad = 0
    while at < q.argc:
        resp_option(q, at, &option)
        at += 1
        flag = resp_time_option(&option, &unit)
        if flag and (not said or said == option.head) and at < q.argc:
            said = option.head
            time_flag = flag
            time_unit = unit
            time_at = at
            at += 1
        elif not is_set and resp_is(&option, b"PERSIST") and (not said or said == option.head):
            said = option.head
        elif is_set and resp_is(&option, b"KEEPTTL") and (not said or said == option.head):
            said = option.head
            flags |= FLAG_KEEP
        elif is_set and resp_is(&option, b"NX") and not flags & FLAG_XX:
            flags |= FLAG_NX
        elif is_set and resp_is(&option, b"XX") and not flags & FLAG_NX:
            flags |= FLAG_XX
        elif is_set and resp_is(&option, b"GET"):
            flags |= FLAG_GET
        else:
            return resp_error(q, b"syntax error")
    if time_flag and not is_set:
        bad = resp_time_mistake(q, time_at, time_unit, time_flag, 1, &ms)
        if bad:   # reported only if the key exists
            return resp_single(q, OP_GET, 0, bad, b"", 0)
    elif time_flag:
        state = resp_lifetime(q, time_at, time_unit, time_flag, 1, &ms)
        if state != RESP_GO_ON:
            return state
    flags |= time_flag
    if is_set:
        return resp_single(q, opcode, flags, ms, resp_text(q, 2), resp_size(q, 2))
    return resp_single(q, opcode, flags, ms, b"", 0)


cdef int resp_expire(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName option
    cdef uint8_t conditions = 0
    cdef int64_t ms
    cdef uint32_t i
    cdef int state
    for i in range(3, q.argc):
        resp_option(q, i, &option)
        if resp_is(&option, b"NX"):
            conditions |= FLAG_NX
        elif resp_is(&option, b"XX"):
            conditions |= FLAG_XX
        elif resp_is(&option, b"GT"):
            conditions |= FLAG_GT
        elif resp_is(&option, b"LT"):
            conditions |= FLAG_LT
        else:
            return resp_bad_option(q, i)
    if conditions & FLAG_NX and conditions != FLAG_NX:
        return resp_error(q, b"NX and XX, GT or LT options at the same time are not compatible")
    if conditions & FLAG_GT and conditions & FLAG_LT:
        return resp_error(q, b"GT and LT options at the same time are not compatible")
    state = resp_lifetime(q, 2, row.arg, row.flags, INTEGER_MIN // row.arg, &ms)
    if state != RESP_GO_ON:
        return state
    return resp_single(q, OP_EXPIRE, row.flags | conditions, ms, b"", 0)


cdef int resp_bad_option(const RespRequest *q, uint32_t i) noexcept nogil:
    cdef const char *text = resp_text(q, i)
    cdef size_t size = strnlen(text, resp_size(q, i))
    while size and (text[size - 1] == c'\r' or text[size - 1] == c'\n'):
        size -= 1
    reply_text(q.reply, b"-ERR Unsupported option ")
    resp_show(q, i, size, False)
    reply_text(q.reply, b"\r\n")
    return RESP_REPLY


cdef int resp_flush(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName option
    if q.argc > 2:
        return resp_error(q, b"syntax error")
    if q.argc == 2:
        resp_option(q, 1, &option)
        if not resp_is(&option, b"ASYNC") and not resp_is(&option, b"SYNC"):
            return resp_error(q, b"syntax error")
    return resp_operation(q, OP_FLUSH, row.flags, 0, q.argc, 1)


cdef bint resp_may_call(const RespRequest *q) noexcept nogil:
    cdef uint64_t size = 0
    cdef uint32_t i
    if q.argc > CALL_ARGUMENTS_MAX:
        return False
    for i in range(q.argc):
        size += resp_size(q, i)
    return size <= CALL_BYTES_MAX


cdef int resp_call(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if resp_may_call(q):
        return RESP_CALL
    return resp_error(q, b"this command takes at most 256 arguments of 65536 bytes in all")


cdef int resp_echo(const RespRequest *q, const RespCommand *row) noexcept nogil:
    reply_bulk(q.reply, resp_text(q, 1), resp_size(q, 1))
    return RESP_REPLY


cdef void resp_command(
    const char *text, int arity, int (*encode)(const RespRequest *, const RespCommand *) noexcept nogil,
    uint8_t opcode=0, uint8_t flags=0, int64_t arg=0
) noexcept nogil:
    # Add a row of generated/commands.pxi.
    global resp_numbers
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
    row.number = <uint8_t>resp_numbers
    resp_numbered[resp_numbers] = <uint16_t>(1 + (row - resp_commands))
    resp_numbers += 1
