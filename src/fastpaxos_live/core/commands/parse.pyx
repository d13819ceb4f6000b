# Parses requests from a stream of bytes: RESP arrays of bulk strings, and inline commands. Nothing is scanned twice
# when bytes trickle in. Arguments are not copied: they are offsets into the input (or into `words`, for inline
# commands).

cdef enum:
    RESP_MORE = 0
    RESP_REQUEST = 1
    RESP_TOO_LARGE = 2
    RESP_BROKEN = 3

    RESP_TLS_HANDSHAKE = 0x16
    RESP_TLS_MAJOR = 3
    RESP_ARGS_KEPT = 1024  # an array for more arguments than this is freed with the next request
    RESP_GO_ON = -1        # of a step: nothing to report yet
    USUAL_DIGITS = 7       # of a length in resp_take_usual: it stays below BULK_BYTES_MAX
    NAME_BYTES_MAX = 24    # of a RespName

cdef struct RespArg:  # of ARGUMENT_BYTES
    size_t offset     # from `base`
    size_t size       # bytes

cdef struct RespParser:
    RespArg *args             # of the last RESP_REQUEST; see resp_arg
    uint32_t argc             # number of arguments
    size_t consumed           # bytes of the input that the owner may drop now
    const char *error         # the error after RESP_BROKEN; NULL: the peer is no Redis client and gets no reply
    const char *base          # start of all offsets; NULL: the input
    uint32_t args_capacity    # of `args`
    size_t value_bytes_max    # of an argument
    size_t request_bytes_max  # of a request, as received
    size_t at                 # where parsing continues
    size_t begun              # where the current request begins
    size_t scanned            # bytes after `at` without an end of line
    uint32_t left             # arguments still to come; 0 between requests
    int64_t bulk              # size of the current bulk string; -1: none
    uint64_t total            # bytes of the current request so far, as received
    bint skipping             # the request is too large: skip to its end
    Buf words                 # unquoted words of an inline command, or the name of a skipped one
    char unexpected[48]       # text of the one error that shows input

# The name of a command or an option as three integers, for fast comparison: in upper case, and padded with zeros.
cdef struct RespName:
    uint64_t head  # the first 8 bytes
    uint64_t tail  # the next 8 bytes
    uint64_t rest  # the last 8 bytes, which few names reach


cdef inline bint resp_name(const char *text, size_t size, RespName *name) noexcept nogil:
    # Return False if the text is too long for a name, or has a NUL, which would look like padding. Then the name is
    # empty, and equals no word.
    cdef char padded[NAME_BYTES_MAX]
    cdef size_t i
    cdef char c
    name.head = name.tail = name.rest = 0
    if size > NAME_BYTES_MAX:
        return False
    memset(padded, 0, NAME_BYTES_MAX)
    for i in range(size):
        c = text[i]
        if c'a' <= c <= c'z':
            c -= 32
        elif not c:
            return False
        padded[i] = c
    name.head = xx_u64(padded)
    name.tail = xx_u64(padded + 8)
    name.rest = xx_u64(padded + 16)
    return True


cdef inline bint resp_same(const RespName *name, const RespName *other) noexcept nogil:
    return name.head == other.head and name.tail == other.tail and name.rest == other.rest


cdef inline bint resp_is(const RespName *name, const char *word) noexcept nogil:
    # `word`: in upper case, at most 8 bytes.
    cdef char padded[8]
    memset(padded, 0, 8)
    memcpy(padded, word, strlen(word))
    return name.head == xx_u64(padded) and not name.tail


cdef inline bint resp_is_long(const RespName *name, const char *word) noexcept nogil:
    # The same for a word of more than 8 bytes.
    cdef RespName other
    return resp_name(word, strlen(word), &other) and resp_same(name, &other)


cdef void resp_init(RespParser *p, size_t value_bytes_max, size_t request_bytes_max) noexcept nogil:
    memset(p, 0, sizeof(RespParser))
    p.value_bytes_max = value_bytes_max
    p.request_bytes_max = request_bytes_max
    p.bulk = -1


cdef void resp_free(RespParser *p) noexcept nogil:
    free(p.args)
    buf_free(&p.words)
    memset(p, 0, sizeof(RespParser))


cdef void resp_forget(RespParser *p) noexcept nogil:
    # Drop the current request. Nothing more is parsed.
    p.left = 0
    resp_args_reset(p)


cdef void resp_rest(RespParser *p) noexcept nogil:
    # Between requests, when the last one is done: free memory that only a large request needed.
    if not p.left:
        resp_args_reset(p)
        if p.words.capacity > INLINE_BYTES_MAX // 8:
            buf_trim(&p.words, INLINE_BYTES_MAX // 8)


cdef inline const char *resp_arg(const RespParser *p, const char *data, uint32_t i) noexcept nogil:
    # `data`: the input that resp_next was given, even if it has moved.
    return (p.base if p.base != NULL else data) + p.args[i].offset


cdef inline void resp_between(RespParser *p) noexcept nogil:
    p.scanned = 0
    p.bulk = -1
    p.total = 0
    p.skipping = False


cdef inline size_t resp_missing(const RespParser *p, size_t size) noexcept nogil:
    # Return how many bytes of an argument must still come after the `size` that were parsed last; 0 if that is unknown.
    cdef size_t end = p.at + <size_t>p.bulk + 2
    return end - size if p.bulk >= 0 and not p.skipping and end > size else 0


cdef int resp_broken(RespParser *p, const char *error) noexcept nogil:
    p.error = error
    return RESP_BROKEN


cdef void resp_args_reset(RespParser *p) noexcept nogil:
    p.argc = 0
    p.base = NULL
    if p.args_capacity > RESP_ARGS_KEPT:
        free(p.args)
        p.args = NULL
        p.args_capacity = 0


cdef inline void resp_args_add(RespParser *p, size_t offset, size_t size) noexcept nogil:
    if p.argc == p.args_capacity:
        # A large table grows by a quarter only, since a client is charged for its arguments, not for the capacity.
        p.args_capacity += p.args_capacity // 4 if p.args_capacity > RESP_ARGS_KEPT else p.args_capacity
        if not p.args_capacity:
            p.args_capacity = 8
        p.args = <RespArg *>memory_resize(p.args, p.args_capacity * sizeof(RespArg))
    p.args[p.argc].offset = offset
    p.args[p.argc].size = size
    p.argc += 1


cdef inline int64_t resp_line(RespParser *p, const char *data, size_t size, char end) noexcept nogil:
    # Return the position of `end` relative to `at`, or -1. For a line that is too long return INLINE_BYTES_MAX + 1.
    cdef size_t room = size - p.at
    cdef const char *line = data + p.at
    cdef const char *found
    if room > INLINE_BYTES_MAX + 1:
        room = INLINE_BYTES_MAX + 1
    found = <const char *>memchr(line + p.scanned, end, room - p.scanned)
    if found != NULL:
        return found - line
    p.scanned = room
    return <int64_t>room if room > INLINE_BYTES_MAX else -1


cdef inline int resp_count(
    RespParser *p, const char *data, size_t size, const char *too_big, int64_t *count, size_t *after
) noexcept nogil:
    # Read a line of one marker byte and a number. `count` is INTEGER_MAX if that is no number; `after` is where the
    # next line starts. Numbers of one or two digits are so common that they have a fast path.
    cdef const char *line = data + p.at
    cdef size_t room = size - p.at
    cdef int64_t found
    if room >= 4 and c'0' <= line[1] <= c'9' and line[2] == c'\r':
        count[0] = line[1] - c'0'
        after[0] = p.at + 4
        return RESP_GO_ON
    if room >= 5 and c'1' <= line[1] <= c'9' and c'0' <= line[2] <= c'9' and line[3] == c'\r':
        count[0] = 10 * (line[1] - c'0') + line[2] - c'0'
        after[0] = p.at + 5
        return RESP_GO_ON
    found = resp_line(p, data, size, c'\r')
    if found > INLINE_BYTES_MAX:
        return resp_broken(p, too_big)
    if found < 0 or room < <size_t>found + 2:
        return RESP_MORE
    if found == 0 or not integer_parse(line + 1, <size_t>found - 1, count):
        count[0] = INTEGER_MAX  # above every limit
    after[0] = p.at + <size_t>found + 2
    return RESP_GO_ON


cdef int resp_first_line(RespParser *p, const char *data, size_t size) noexcept nogil:
    cdef int64_t count
    cdef size_t after
    cdef int state
    if p.at == size:
        return RESP_MORE
    if data[p.at] != c'*':
        return resp_inline(p, data, size)
    state = resp_count(p, data, size, b"Protocol error: too big mbulk count string", &count, &after)
    if state != RESP_GO_ON:
        return state
    if count > ARGUMENTS_MAX:
        return resp_broken(p, b"Protocol error: invalid multibulk length")
    resp_between(p)
    if count > 0:
        resp_args_reset(p)
        p.left = <uint32_t>count
        p.begun = p.at
        p.total = after - p.at
    p.at = after
    return RESP_GO_ON


cdef int resp_inline(RespParser *p, const char *data, size_t size) noexcept nogil:
    cdef int64_t found = resp_line(p, data, size, c'\n')
    cdef const char *line = data + p.at
    cdef size_t line_size
    if line[0] == RESP_TLS_HANDSHAKE:  # a TLS ClientHello has no end of line, so do not wait for one
        if size - p.at < 2:
            return RESP_MORE
        if line[1] == RESP_TLS_MAJOR:
            return resp_broken(p, NULL)
    if found > INLINE_BYTES_MAX:
        return resp_broken(p, b"Protocol error: too big inline request")
    if found < 0:
        return RESP_MORE
    line_size = <size_t>found
    if line_size and line[line_size - 1] == c'\r':
        line_size -= 1
    p.at += <size_t>found + 1
    resp_between(p)
    resp_args_reset(p)
    if not resp_split(p, line, line_size):
        return resp_broken(p, b"Protocol error: unbalanced quotes in request")
    return RESP_REQUEST if p.argc else RESP_GO_ON


cdef int resp_bulk_line(RespParser *p, const char *data, size_t size) noexcept nogil:
    cdef int64_t bulk
    cdef size_t after
    cdef int state = resp_count(p, data, size, b"Protocol error: too big bulk count string", &bulk, &after)
    if state != RESP_GO_ON:
        return state
    if data[p.at] != c'$':
        return resp_expected_bulk(p, data[p.at])
    if not 0 <= bulk <= BULK_BYTES_MAX:
        return resp_broken(p, b"Protocol error: invalid bulk length")
    p.total += after - p.at + <uint64_t>bulk + 2
    p.at = after
    p.scanned = 0
    p.bulk = bulk
    if (<size_t>bulk > p.value_bytes_max and not resp_is_payload(p, data)) or p.total > p.request_bytes_max:
        resp_skip(p, data)
    if p.skipping:
        p.bulk += 2
    return RESP_GO_ON


cdef void resp_skip(RespParser *p, const char *data) noexcept nogil:
    # Keep nothing of the request but its name.
    if not p.skipping:
        buf_clear(&p.words)
        if p.argc:
            buf_add(&p.words, resp_arg(p, data, 0), u64_min(p.args[0].size, NAME_BYTES_MAX))
    p.skipping = True
    resp_args_reset(p)


cdef bint resp_is_payload(const RespParser *p, const char *data) noexcept nogil:
    # Whether the next argument may be the DUMP of the longest value: the payload of a RESTORE, which may be a part of
    # FPL.SESSION or FPL.MULTIOP.
    cdef RespName name
    if p.argc < 3 or <size_t>p.bulk > p.value_bytes_max + RDB_MORE_BYTES:
        return False
    resp_name(resp_arg(p, data, 0), u64_min(p.args[0].size, 4), &name)
    if p.argc > 3 and not resp_is(&name, b"FPL."):
        return False
    resp_name(resp_arg(p, data, p.argc - 3), p.args[p.argc - 3].size, &name)
    return resp_is(&name, b"RESTORE")


cdef int resp_expected_bulk(RespParser *p, char got) noexcept nogil:
    if got == 0 or got == c'\r' or got == c'\n':
        got = c' '
    memset(p.unexpected, 0, sizeof(p.unexpected))
    memcpy(p.unexpected, <const char *>b"Protocol error: expected '$', got '", 35)
    p.unexpected[35] = got
    p.unexpected[36] = c'\''
    return resp_broken(p, p.unexpected)


cdef int resp_bulk_bytes(RespParser *p, size_t size) noexcept nogil:
    # Like Redis, ignore the two bytes after a bulk string.
    cdef size_t room = size - p.at
    cdef size_t bulk = <size_t>p.bulk
    if p.skipping:
        if room < bulk:
            p.at = size
            p.bulk -= <int64_t>room
            return RESP_MORE
        p.at += bulk
    elif room < bulk + 2:
        return RESP_MORE
    else:
        resp_args_add(p, p.at, bulk)
        p.at += bulk + 2
    p.bulk = -1
    p.left -= 1
    if p.left:
        return RESP_GO_ON
    return RESP_TOO_LARGE if p.skipping else RESP_REQUEST


cdef inline bint resp_take_usual(RespParser *p, const char *data, size_t size) noexcept nogil:
    # Take the next request in one go if it is a complete array of up to nine arguments, within all limits. Otherwise
    # return False: the steps above then do all of it.
    cdef size_t at = p.at + 4, bulk, digits_end
    cdef uint32_t count, i
    if size < at or data[p.at] != c'*' or not c'1' <= data[p.at + 1] <= c'9' or data[p.at + 2] != c'\r':
        return False
    count = data[p.at + 1] - c'0'
    if not count <= p.args_capacity <= RESP_ARGS_KEPT:
        return False
    for i in range(count):
        if size < at + 4 or data[at] != c'$' or not c'1' <= data[at + 1] <= c'9':
            return False
        bulk = data[at + 1] - c'0'
        digits_end = u64_min(at + 1 + USUAL_DIGITS, size - 1)
        at += 2
        while c'0' <= data[at] <= c'9' and at < digits_end:
            bulk = 10 * bulk + (data[at] - c'0')
            at += 1
        if data[at] != c'\r' or bulk > p.value_bytes_max:
            return False
        p.args[i].offset = at + 2
        p.args[i].size = bulk
        at += bulk + 4
    if at > size or at - p.at > p.request_bytes_max:
        return False
    p.argc = count
    p.base = NULL
    p.consumed = at
    p.at = 0
    resp_between(p)
    return True


cdef inline int resp_next(RespParser *p, const char *data, size_t size) noexcept nogil:
    # Take the next request from `data`. Unless the result is RESP_BROKEN, the owner drops `consumed` bytes; unless it
    # is RESP_MORE, the owner calls again with the rest. After RESP_BROKEN it must not call again.
    if not p.left and resp_take_usual(p, data, size):
        return RESP_REQUEST
    return resp_next_in_steps(p, data, size)


cdef int resp_next_in_steps(RespParser *p, const char *data, size_t size) noexcept nogil:
    cdef int state = RESP_GO_ON
    cdef uint32_t i
    p.consumed = 0
    while state == RESP_GO_ON:
        if not p.left:
            state = resp_first_line(p, data, size)
        elif p.bulk < 0:
            state = resp_bulk_line(p, data, size)
        else:
            state = resp_bulk_bytes(p, size)
    p.consumed = p.at
    if state == RESP_MORE and p.left and not p.skipping:
        # Keep the incomplete request, and drop everything before it.
        p.consumed = p.begun
        if p.begun:
            for i in range(p.argc):
                p.args[i].offset -= p.begun
    p.at -= p.consumed
    p.begun = 0
    if state == RESP_REQUEST or state == RESP_TOO_LARGE:
        resp_between(p)
    return state


cdef inline size_t resp_peek(
    const char *data, size_t size, bint with_member, const char **key, size_t *key_size
) noexcept nogil:
    # Return the length of the request at `data` if it is a complete array of a short name and a key of less than 100
    # bytes, as in a pipelined GET; else 0. `with_member`: also if a third such word follows a name like HGET. This only
    # predicts the next keys: nothing is checked.
    cdef const char *member
    cdef size_t at, member_size
    if size < 16 or (data[1] != c'2' and not (with_member and data[1] == c'3' and data[5] > c'3')):
        return 0
    if data[0] != c'*' or data[4] != c'$' or data[6] != c'\r' or data[5] < c'1' or data[5] > c'9':
        return 0
    at = resp_peek_word(data, size, 10 + (data[5] - c'0'), key, key_size)  # after "*2", "$n" and the name
    return resp_peek_word(data, size, at, &member, &member_size) if at and data[1] == c'3' else at


cdef inline size_t resp_peek_word(
    const char *data, size_t size, size_t at, const char **word, size_t *word_size
) noexcept nogil:
    # Return where the word at `at` ends, or 0 if it is incomplete or has 100 bytes or more.
    cdef size_t length
    if at + 7 > size or data[at] != c'$':
        return 0
    length = data[at + 1] - c'0'
    at += 2
    if data[at] != c'\r':
        length = 10 * length + (data[at] - c'0')
        at += 1
    if length > 99 or data[at] != c'\r' or at + length + 4 > size:
        return 0
    word[0] = data + at + 2
    word_size[0] = length
    return at + length + 4


cdef inline bint resp_is_blank(char c) noexcept nogil:
    return c == c' ' or c'\t' <= c <= c'\r'


cdef inline bint resp_ends_word(char c) noexcept nogil:
    # Outside quotes. The other blanks only separate words.
    return not c or c == c' ' or c == c'\t' or c == c'\n' or c == c'\r'


cdef int resp_hex(char c) noexcept nogil:
    # Return the value of a hexadecimal digit, or -1.
    if c'0' <= c <= c'9':
        return c - c'0'
    if c'a' <= (c | 32) <= c'f':
        return (c | 32) - c'a' + 10
    return -1


cdef bint resp_split(RespParser *p, const char *line, size_t size) noexcept nogil:
    # Split an inline command into words by the quoting rules of Redis. A NUL ends the line. Return False if quotes are
    # unbalanced. Words never grow, so one reservation holds a copy of the line that ends in a NUL, and all words after
    # it.
    cdef char *from_
    cdef char *to
    cdef char *word
    buf_trim(&p.words, INLINE_BYTES_MAX // 8)
    buf_reserve(&p.words, 2 * size + 1)
    p.base = p.words.data
    from_ = p.words.data
    to = from_ + size + 1
    memcpy(from_, line, size)
    from_[size] = 0
    while True:
        while resp_is_blank(from_[0]):
            from_ += 1
        if not from_[0]:
            return True
        word = to
        while not resp_ends_word(from_[0]):
            if from_[0] == c'"' or from_[0] == c'\'':
                if not resp_quoted(&from_, &to) or (from_[0] and not resp_is_blank(from_[0])):
                    return False
                break
            to[0] = from_[0]
            to += 1
            from_ += 1
        resp_args_add(p, <size_t>(word - p.base), <size_t>(to - word))


cdef bint resp_quoted(char **from_, char **to) noexcept nogil:
    # Copy the text in the quotes that open at `from_`, and advance both pointers. Return False if the quotes never
    # close.
    cdef char *at = from_[0]
    cdef char quote = at[0]
    cdef char c
    at += 1
    while at[0] != quote:
        c = at[0]
        if not c:
            return False
        if c == c'\\' and quote == c'"' and at[1]:
            if at[1] == c'x' and resp_hex(at[2]) >= 0 and resp_hex(at[3]) >= 0:
                c = <char>(16 * resp_hex(at[2]) + resp_hex(at[3]))
                at += 3
            else:
                at += 1
                c = resp_escape(at[0])
        elif c == c'\\' and quote == c'\'' and at[1] == c'\'':
            at += 1
            c = at[0]
        to[0][0] = c
        to[0] += 1
        at += 1
    from_[0] = at + 1
    return True


cdef char resp_escape(char c) noexcept nogil:
    # Return the character for a backslash and `c` in double quotes.
    if c == c'n':
        return c'\n'
    if c == c'r':
        return c'\r'
    if c == c't':
        return c'\t'
    if c == c'b':
        return c'\b'
    if c == c'a':
        return c'\a'
    return c
