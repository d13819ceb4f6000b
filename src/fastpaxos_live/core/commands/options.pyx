# A cursor over the options of a command. It replies with the first error, and then has nothing left. So a loop over the
# options checks nothing but `options_left`, and its caller `is_refused`.

cdef struct Options:
    const RespRequest *q  # whose arguments it reads; NULL: it reads the words of `call`
    const DbCall *call    # NULL while a request is encoded
    Buf *out              # for the error
    uint32_t at           # the next argument or word
    uint32_t end          # their number
    bint is_refused       # there was an error


cdef inline Options options_of_request(const RespRequest *q, uint32_t at) noexcept nogil:
    cdef Options o
    o.q, o.call, o.out, o.at, o.end, o.is_refused = q, NULL, q.reply, at, q.argc, False
    return o


cdef inline Options options_of_call(const DbCall *call, uint32_t at) noexcept nogil:
    cdef Options o
    o.q, o.call, o.out, o.at, o.end, o.is_refused = NULL, call, call.out, at, call.words, False
    return o


cdef inline uint32_t options_left(const Options *o) noexcept nogil:
    return 0 if o.is_refused or o.at >= o.end else o.end - o.at


cdef inline Text options_peek(const Options *o) noexcept nogil:
    expect(o.at < o.end, b"an option must have the values that are read")
    return db_word(o.call, o.at) if o.q == NULL else text_of(resp_text(o.q, o.at), resp_size(o.q, o.at))


cdef bint options_take(Options *o, const char *name, uint32_t values) noexcept nogil:
    # Pass the name if it comes next, with at least that many values.
    cdef bint is_next = options_left(o) > values and text_is_option(options_peek(o), name)
    o.at += is_next
    return is_next


cdef inline uint32_t options_skip(Options *o, uint32_t values) noexcept nogil:
    # Pass values, and return the position of the first.
    o.at += values
    return o.at - values


cdef inline Text options_text(Options *o) noexcept nogil:
    cdef Text text = options_peek(o)
    o.at += 1
    return text


cdef int64_t options_within(Options *o, int64_t least, int64_t most, const char *error) noexcept nogil:
    # Read an integer. Return 0 after an error.
    cdef Text text = options_text(o)
    cdef int64_t number = 0
    cdef bint is_fine = integer_parse(text.at, text.size, &number) and least <= number <= most
    return number if options_require(o, is_fine, error) else 0


cdef inline int64_t options_integer(Options *o, const char *error) noexcept nogil:
    return options_within(o, INTEGER_MIN, INTEGER_MAX, error)


cdef bint options_require(Options *o, bint holds, const char *error) noexcept nogil:
    # Return False after this or an earlier error. `error`: a complete error reply.
    if not holds and not o.is_refused:
        reply_text(o.out, error)
        o.is_refused = True
    return not o.is_refused


cdef inline void options_refuse(Options *o, const char *error) noexcept nogil:
    options_require(o, False, error)


cdef inline void options_follow(Options *o, bint has_succeeded) noexcept nogil:
    # Take the outcome of a function that reads values by their position, and replies with its own error.
    o.is_refused = o.is_refused or not has_succeeded
