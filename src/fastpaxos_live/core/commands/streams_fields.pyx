# The fields and values of a stream's entry: an array, or a short entry with its template. Its twin in codec/
# has the layout.

cdef struct StreamTemplate:  # the one that was used last
    Text text       # valid until the stream changes; empty: none was used
    uint8_t number


# Templates. They are the last records of TREE_EXTRA.
cdef inline bint stream_is_template(const Cursor *cur) noexcept nogil:
    return cur.member.size == 2 and cur.member.at[0] == STREAM_TEMPLATE


cdef inline bint stream_last_template(const Collection *c, Cursor *cur) noexcept nogil:
    return ordered_at(c, TREE_EXTRA, ordered_count(c, TREE_EXTRA) - 1, cur) and stream_is_template(cur)


cdef inline bint stream_previous_template(Cursor *cur) noexcept nogil:
    return cur.member.at[1] != 0 and cursor_previous(cur) and stream_is_template(cur)


cdef int stream_template_number(Collection *c, Text text) noexcept nogil:
    # Find a template, or add it. Return -1 if the stream takes no more.
    cdef char[2] key = [STREAM_TEMPLATE, 0]
    cdef Cursor cur
    cdef bint more = stream_last_template(c, &cur)
    cdef int count = <uint8_t>cur.member.at[1] + 1 if more else 0
    while more:
        if text_equals(cur.value, text):
            return <uint8_t>cur.member.at[1]
        more = stream_previous_template(&cur)
    if count >= STREAM_TEMPLATES_MAX or coll_count(c) < STREAM_TEMPLATES_FROM:
        return -1
    key[1] = <char>count
    ordered_put(c, TREE_EXTRA, text_of(key, sizeof(key)), text)
    return count


# Adding an entry.
cdef char *stream_write_array(DbCall *call, uint32_t first, uint32_t end, bint has_values, char *to) noexcept nogil:
    cdef uint32_t i
    to = stream_write_head(to, c'*', end - first)
    for i in range(first, end):
        to = stream_write_text(to, db_word(call, i) if has_values or not (i - first) & 1 else text_of(b"", 0))
    return to


cdef char *stream_write_short(DbCall *call, Collection *c, uint32_t first, uint32_t end, char *room) noexcept nogil:
    # Write a short entry, and return its end; NULL if these words can't make one.
    cdef size_t size = stream_write_array(call, first, end, False, room) - room, array = size
    cdef char *to = room + <size_t>STREAM_SHORT_HEAD
    cdef uint32_t i
    cdef Text value
    cdef int number
    for i in range(first + 1, end, 2):
        value = db_word(call, i)
        array += value.size + (value.size >= 10) + (value.size >= 100) + (value.size >= 1000)
    if array > STREAM_SHORT_BYTES or size > STREAM_TEMPLATE_BYTES:
        return NULL
    number = stream_template_number(c, text_of(room, size))
    if number < 0:
        return NULL
    room[0], room[1], room[2] = <char>number, <char>array, <char>(array >> 8)
    for i in range(first + 1, end, 2):
        value = db_word(call, i)
        to[0] = <char>u64_min(value.size, STREAM_LONG_VALUE)
        if value.size >= STREAM_LONG_VALUE:
            to[1], to[2] = <char>value.size, <char>(value.size >> 8)
            to += 2
        bytes_copy(to + 1, value.at, value.size)
        to += 1 + value.size
    return to


assert STREAM_SHORT_BYTES < 10000   # so the length of a value has at most four digits


cdef void stream_append(DbCall *call, Collection *c, StreamId id, uint32_t first, uint32_t end) noexcept nogil:
    # The fields and values are these words. RESP adds at most 15 bytes to each, and to the array.
    cdef Text last = db_word(call, end - 1)
    cdef size_t size = <size_t>(last.at + last.size - db_word(call, first).at)
    cdef StreamRoom room
    cdef char *to = NULL
    stream_room(&room, size + 15 * <size_t>(end - first + 1))
    if call.all.level >= LEVEL_TEMPLATES and size <= STREAM_SHORT_BYTES:
        to = stream_write_short(call, c, first, end, room.at)
    if to == NULL:
        to = stream_write_array(call, first, end, True, room.at)
    stream_put_entry(c, id, text_of(room.at, <size_t>(to - room.at)))
    stream_leave(&room)


# Reading an entry.
cdef void stream_add_array(Buf *out, const Collection *c, Text fields, StreamTemplate *last) noexcept nogil:
    # Add the array for what a stream stores. `last` may be NULL.
    cdef char[2] key = [STREAM_TEMPLATE, 0]
    cdef Text names = text_of(b"", 0)
    if not stream_is_short(fields):
        buf_add(out, fields.at, fields.size)
        return
    key[1] = stream_take_bytes(&fields, STREAM_SHORT_HEAD).at[0]
    if last != NULL and last.text.size and last.number == key[1]:
        names = last.text
    elif ordered_get(c, TREE_EXTRA, text_of(key, sizeof(key)), &names) and last != NULL:
        last.text, last.number = names, key[1]
    stream_expand(out, names, fields)


# Bounds.
cdef uint64_t stream_entry_bytes(const Collection *c, StreamSpan span) noexcept nogil:
    # Return an upper bound for the bytes of the keys and arrays of these ranks.
    cdef uint64_t longest = 0
    cdef Cursor cur
    cdef bint more = stream_count(span) > 0 and stream_last_template(c, &cur)
    while more:
        longest = u64_max(longest, cur.value.size)
        more = stream_previous_template(&cur)
    return stream_bytes(c, TREE_MAIN, span) + stream_count(span) * longest


cdef uint64_t stream_afforded_bytes(const Collection *c, StreamSpan span) noexcept nogil:
    # The same, but the exact number if only the bound might be too much for a reply.
    cdef uint64_t bound = stream_entry_bytes(c, span)
    return bound if bound <= REPLY_BYTES_MAX else stream_exact_bytes(c, span)


cdef uint64_t stream_exact_bytes(const Collection *c, StreamSpan span) noexcept nogil:
    # Return the exact number, or the bound if these entries are too much for a reply anyway.
    cdef uint64_t bound = stream_entry_bytes(c, span), stored = stream_bytes(c, TREE_MAIN, span), size = 0, _
    cdef Cursor cur
    if bound == stored or stored > REPLY_BYTES_MAX or stream_count(span) > VISITED_MAX:
        return bound
    coll_at(c, span.first, &cur)
    for _ in range(stream_count(span)):
        size += STREAM_ID_BYTES + stream_array_bytes(cur.value)
        cursor_next(&cur)
    return size
