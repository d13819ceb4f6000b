# A request while it is encoded, and the helpers that the command groups share for that.
#
# resp_x encodes the requests of each command whose row in spec/commands.py names the encoder "x". It adds an operation
# to `op` or a reply to `reply`, and returns the kind of the request.

cdef enum:
    RESP_NOTHING = -1  # there is no request
    RESP_READ = 0
    RESP_WRITE = 1
    RESP_REPLY = 2
    RESP_SELECT = 3    # the connection's next requests are for the database in the byte after it
    RESP_CALL = 4
    RESP_ALIEN = 5     # HTTP: no Redis client sends this
    RESP_MULTI = 6     # the effect of these depends on earlier requests of the connection
    RESP_EXEC = 7
    RESP_DISCARD = 8
    RESP_UNWATCH = 9
    RESP_WATCH = 10
    RESP_NEWER = 12    # only from an encoder: a read or write that may need more stages than a SET

    SHOWN_BYTES_MAX = 128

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
    RespName name    # in upper case
    int arity        # arguments including the name; negative: at least that many; 0: an empty row
    int (*encode)(const RespRequest *, const RespCommand *) noexcept nogil  # encodes a request
    uint8_t opcode   # of the operation
    uint8_t flags    # of the operation
    int64_t arg      # of the operation; or its unit of time in ms, or the sign of its number
    uint16_t number  # identifies the command between replicas: spec/numbering.py

cdef uint8_t resp_kinds[256]  # by opcode: what resp_kind returns


# Arguments.
cdef inline const char *resp_text(const RespRequest *q, uint32_t i) noexcept nogil:
    return resp_arg(q.parser, q.data, i)


cdef inline uint32_t resp_size(const RespRequest *q, uint32_t i) noexcept nogil:
    return <uint32_t>q.parser.args[i].size


cdef inline bint resp_word(const RespRequest *q, uint32_t i, RespName *name) noexcept nogil:
    return resp_name(resp_text(q, i), resp_size(q, i), name)


cdef inline void resp_option(const RespRequest *q, uint32_t i, RespName *name) noexcept nogil:
    # Redis compares options as C strings, which end at a NUL.
    resp_name(resp_text(q, i), strnlen(resp_text(q, i), resp_size(q, i)), name)


cdef inline bint resp_integer(const RespRequest *q, uint32_t i, int64_t *number) noexcept nogil:
    return integer_parse(resp_text(q, i), resp_size(q, i), number)


cdef int64_t resp_time_mistake(
    const RespRequest *q, uint32_t i, int64_t unit, uint8_t flag, int64_t least, int64_t *ms
) noexcept nogil:
    # Read the time in argument i, in ms. Return 0, or the error (MISTAKE_INTEGER or MISTAKE_TIME).
    cdef int64_t number
    cdef int64_t most = RESP_TTL_MS_MAX if flag == FLAG_RELATIVE else INTEGER_MAX
    if not integer_parse(resp_text(q, i), resp_size(q, i), &number):
        return MISTAKE_INTEGER
    if number < least or number > most // unit:
        return MISTAKE_TIME
    ms[0] = number * unit
    return 0


cdef bint resp_lifetime(
    const RespRequest *q, uint32_t i, int64_t unit, uint8_t flag, int64_t least, int64_t *ms
) noexcept nogil:
    # The same, but reply with the error, and return False. `flag`: FLAG_RELATIVE or FLAG_ABSOLUTE.
    cdef int64_t mistake = resp_time_mistake(q, i, unit, flag, least, ms)
    if mistake == MISTAKE_INTEGER:
        resp_error(q, REPLY_ERR_INTEGER)
    elif mistake:
        resp_name_error(q, b"-ERR invalid expire time in '")
    return not mistake


# Operations.
cdef inline int resp_plain_kind(uint8_t opcode) noexcept nogil:
    return RESP_READ if READS[opcode] else RESP_WRITE


cdef inline int resp_kind(uint8_t opcode) noexcept nogil:
    # Return the kind with which an encoder reports this operation. Only those of later levels leave the usual path, so
    # levels cost the others nothing.
    return resp_kinds[opcode]


cdef void resp_note_kinds() noexcept nogil:
    cdef uint32_t opcode
    for opcode in range(256):
        resp_kinds[opcode] = <uint8_t>(RESP_NEWER if db_level_of[opcode] > 1 else resp_plain_kind(<uint8_t>opcode))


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
            to = db_op_item(to, resp_text(q, i), resp_size(q, i), resp_text(q, i + 1), resp_size(q, i + 1))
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


cdef inline int resp_two_keys(const RespRequest *q, const RespCommand *row, uint8_t flags, int64_t arg) noexcept nogil:
    cdef RespRequest two = q[0]
    two.argc = 3
    return resp_operation(&two, row.opcode, flags, arg, 1, 1)


cdef inline int resp_range(
    const RespRequest *q, const RespCommand *row, uint8_t flags, int64_t mistake, const RangeRecord *part
) noexcept nogil:
    return resp_single(q, row.opcode, flags, mistake, <const char *>part, sizeof(RangeRecord))


cdef inline bint range_is_empty(const RangeRecord *part) noexcept nogil:
    # As in Redis, a range is empty if both ends count from the end of the value, the last one first.
    return part.last < part.first and part.first < 0


# Errors.
cdef int resp_error(const RespRequest *q, const char *text) noexcept nogil:
    # `text`: a complete error reply, or what follows "-ERR ".
    if text[0] == c'-':
        reply_text(q.reply, text)
    else:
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


cdef int resp_name_error(const RespRequest *q, const char *before) noexcept nogil:
    # Reply with an error that ends with the name of the command.
    reply_text(q.reply, before)
    resp_show(q, 0, NAME_BYTES_MAX, True)
    reply_text(q.reply, b"' command\r\n")
    return RESP_REPLY


cdef inline int resp_bad_arity(const RespRequest *q) noexcept nogil:
    return resp_name_error(q, b"-ERR wrong number of arguments for '")


# Encoders that several groups use.
cdef int resp_keys(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return resp_operation(q, row.opcode, row.flags, row.arg, 1, 1)


cdef int resp_pairs(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if q.argc % 2 == 0:
        return resp_bad_arity(q)
    return resp_operation(q, row.opcode, row.flags, row.arg, 1, 2)


cdef bint resp_may_call(const RespRequest *q) noexcept nogil:
    cdef uint64_t size = 0
    cdef uint32_t i
    if q.argc > CALL_ARGUMENTS_MAX:
        return False
    for i in range(q.argc):
        size += resp_size(q, i)
    return size <= CALL_BYTES_MAX


cdef int resp_call(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return RESP_CALL if resp_may_call(q) else resp_error(q, REPLY_ERR_CALL)
