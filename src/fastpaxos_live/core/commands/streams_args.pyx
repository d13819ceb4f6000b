# What the commands on streams share: IDs in requests, entries in replies, and errors that name an argument.
#
# A function that takes the call and returns False or NULL has replied with the error.

cdef enum:
    STREAM_ID_TEXT_BYTES = 41


cdef inline bint stream_refuse(DbCall *call, const char *error) noexcept nogil:
    reply_text(call.out, error)
    return False


cdef bint stream_refuse_naming(DbCall *call, const char *error, Text name, Text other) noexcept nogil:
    # Each %s of the error shows an argument: up to a NUL, without line ends.
    cdef size_t i
    cdef char c
    while call.out != NULL and error[0]:
        if error[0] != c'%':
            buf_add(call.out, error, 1)
            error += 1
            continue
        for i in range(strnlen(name.at, u64_min(name.size, SHOWN_BYTES_MAX))):
            c = c' ' if name.at[i] == c'\r' or name.at[i] == c'\n' else name.at[i]
            buf_add(call.out, &c, 1)
        name = other
        error += 2
    return False


cdef inline bint stream_refuse_word(DbCall *call, const char *error, uint32_t i) noexcept nogil:
    return stream_refuse_naming(call, error, db_word(call, i), db_word(call, i))


cdef inline bint stream_integer(DbCall *call, uint32_t i, int64_t *number, const char *error) noexcept nogil:
    return db_word_integer(call, i, number) or stream_refuse(call, error)


cdef inline bint stream_has_option(const DbCall *call, uint32_t i, const char *option) noexcept nogil:
    # Whether a word is this option, and another one follows.
    return i + 1 < call.words and db_word_is(call, i, option)


cdef inline int64_t stream_one_more(int64_t counter) noexcept nogil:
    # A client may have set it to the highest value.
    return counter + (counter < INTEGER_MAX)


cdef inline StreamSpan stream_limited(StreamSpan span, int64_t count) noexcept nogil:
    # Return the first `count` ranks, or all if that is not positive.
    if count > 0 and <uint64_t>count < stream_count(span):
        span.end = span.first + <uint64_t>count
    return span


# IDs in requests.
cdef size_t stream_parse_number(Text text, size_t at, uint64_t *number) noexcept nogil:
    # Read a number as strtoull does, which Redis uses. Return where it ends, or 0.
    cdef size_t first
    cdef uint64_t digit, total = 0
    while at < text.size and resp_is_blank(text.at[at]):
        at += 1
    at += at < text.size and text.at[at] == c'+'
    first = at
    while at < text.size and c'0' <= text.at[at] <= c'9':
        digit = <uint64_t>(text.at[at] - c'0')
        if total > (<uint64_t>-1 - digit) // 10:
            return 0
        total = total * 10 + digit
        at += 1
    number[0] = total
    return at if at > first else 0


cdef bint stream_parse_id(Text text, uint64_t missing, StreamId *id) noexcept nogil:
    # `missing` is the sequence number if the text has none.
    cdef size_t at = stream_parse_number(text, 0, &id.ms) if text.size <= STREAM_ID_BYTES_MAX else 0
    id.seq = missing
    if 0 < at < text.size and text.at[at] == c'-':
        at = stream_parse_number(text, at + 1, &id.seq)
    return 0 < at == text.size


cdef inline bint stream_strict_id(DbCall *call, uint32_t i, StreamId *id) noexcept nogil:
    return stream_parse_id(db_word(call, i), 0, id) or stream_refuse(call, REPLY_ERR_STREAM_ID)


cdef bint stream_are_ids(DbCall *call, uint32_t first) noexcept nogil:
    # Check the words from `first` on.
    cdef StreamId id
    while first < call.words and stream_strict_id(call, first, &id):
        first += 1
    return first == call.words


cdef bint stream_loose_id(DbCall *call, uint32_t i, uint64_t missing, StreamId *id) noexcept nogil:
    # Here - and + are the lowest ID and the highest.
    cdef Text word = db_word(call, i)
    if word.size == 1 and (word.at[0] == c'-' or word.at[0] == c'+'):
        id[0] = stream_id(0, 0) if word.at[0] == c'-' else stream_id_max()
        return True
    return stream_parse_id(word, missing, id) or stream_refuse(call, REPLY_ERR_STREAM_ID)


cdef bint stream_edge_id(DbCall *call, uint32_t i, bint is_end, StreamId *id) noexcept nogil:
    # Read the first or the last ID of a range; an ID after a ( is outside it.
    cdef Text word = db_word(call, i)
    cdef uint64_t missing = <uint64_t>-1 if is_end else 0
    if not word.size or word.at[0] != c'(':
        return stream_loose_id(call, i, missing, id)
    if not stream_parse_id(text_of(word.at + 1, word.size - 1), missing, id):
        return stream_refuse(call, REPLY_ERR_STREAM_ID)
    if stream_is_zero(id[0]) if is_end else stream_is_max(id[0]):
        return stream_refuse(call, REPLY_ERR_STREAM_END if is_end else REPLY_ERR_STREAM_START)
    id[0] = stream_id(id.ms - (id.seq == 0), id.seq - 1) if is_end else stream_next_id(id[0])
    return True


# Replies.
cdef inline char *stream_digits_before(char *end, uint64_t number) noexcept nogil:
    # Write a number that ends at `end`, and return where it begins.
    while True:
        end -= 1
        end[0] = <char>(c'0' + number % 10)
        number //= 10
        if not number:
            return end


cdef Text stream_id_text(char *room, StreamId id) noexcept nogil:
    # `room` has STREAM_ID_TEXT_BYTES.
    cdef char *at = stream_digits_before(room + <size_t>STREAM_ID_TEXT_BYTES, id.seq) - 1
    at[0] = c'-'
    at = stream_digits_before(at, id.ms)
    return text_of(at, <size_t>(room + <size_t>STREAM_ID_TEXT_BYTES - at))


cdef inline void stream_reply_name(Buf *out, Text name) noexcept nogil:
    reply_bulk(out, name.at, name.size)


cdef inline void stream_reply_id(Buf *out, StreamId id) noexcept nogil:
    cdef char room[STREAM_ID_TEXT_BYTES]
    if out != NULL:
        stream_reply_name(out, stream_id_text(room, id))


cdef void stream_reply_entry(
    Buf *out, const Collection *c, StreamId id, Text fields, StreamTemplate *last
) noexcept nogil:
    if out != NULL:
        reply_text(out, b"*2\r\n")
        stream_reply_id(out, id)
        stream_add_array(out, c, fields, last)


cdef void stream_reply_entries(Buf *out, const Collection *c, StreamSpan span, bint is_reverse) noexcept nogil:
    # Write an array of the entries of these ranks.
    cdef StreamTemplate last = StreamTemplate(text_of(NULL, 0), 0)
    cdef Cursor cur
    cdef uint64_t i
    reply_array(out, stream_count(span))
    for i in range(stream_count(span) if out != NULL else 0):
        if not i:
            coll_at(c, span.end - 1 if is_reverse else span.first, &cur)
        elif is_reverse:
            cursor_previous(&cur)
        else:
            cursor_next(&cur)
        stream_reply_entry(out, c, stream_id_of(cur.member), cur.value, &last)


cdef inline uint64_t stream_bytes(const Collection *c, int t, StreamSpan span) noexcept nogil:
    return ordered_bytes(c, t, span.first, span.end) if stream_count(span) else 0


cdef inline size_t stream_mark(const Buf *out) noexcept nogil:
    # Return the place for the head of an array or a map whose length is not known yet.
    return buf_size(out) if out != NULL else 0


cdef void stream_insert_head(Buf *out, size_t mark, char marker, uint64_t count) noexcept nogil:
    cdef char head[24]
    cdef size_t size, after
    if out == NULL:
        return
    after = buf_size(out) - mark
    reply_number(out, marker, <int64_t>count)
    size = buf_size(out) - mark - after
    memcpy(head, out.data + out.end - size, size)
    bytes_move(out.data + out.start + mark + size, out.data + out.start + mark, after)
    memcpy(out.data + out.start + mark, head, size)
