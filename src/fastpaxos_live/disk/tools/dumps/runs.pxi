# Runs of a stream's messages (`codec.rdb_items.Run`). In its data each message is both halves of its id, 8 bytes each,
# and the array that a reply has.

cdef enum:
    RUN_MESSAGES = 100  # a run ends after this many, as a node in Redis does
    RUN_BYTES = 4096    # of arrays, after which a run ends, too

cdef struct Message:
    uint64_t id[2]
    size_t texts  # their number


cdef inline Text text_next(Text *array) noexcept nogil:
    cdef Text text = stream_take_bytes(array, stream_take_number(array))
    stream_take_bytes(array, 2)
    return text


cdef inline bint message_next(Text *rest, Message *message) noexcept nogil:
    # Take the next message up to its texts.
    if rest.size < RDB_ID_BYTES:
        return False
    memcpy(message.id, text_take(rest, RDB_ID_BYTES).at, RDB_ID_BYTES)
    message.texts = stream_take_number(rest)
    return True


cdef object id_number(const uint64_t *id):
    return <object>id[0] << 64 | <object>id[1]


@cython.final
cdef class Runs:
    """Collects messages in runs."""
    cdef object kind
    cdef list made
    cdef Output out
    cdef uint64_t first[2]
    cdef uint64_t last[2]
    cdef size_t room, length, size, longest

    def __cinit__(self, kind, size_t room):
        self.kind, self.room, self.made, self.out = kind, room, [], Output()

    cdef bint add(self, uint64_t ms, uint64_t sequence, Text array) except -1:
        # Return False for a message that is out of order, or is not pairs of whole texts.
        cdef Text rest = array
        cdef size_t texts = stream_take_number(&rest), size = ITEM_TEXT_BYTES * (texts + 1), text, _
        if not texts or texts & 1 or ms < self.last[0] or ms == self.last[0] and sequence <= self.last[1]:
            return False
        for _ in range(texts):
            text = stream_take_bytes(&rest, stream_take_number(&rest)).size
            if stream_take_bytes(&rest, 2).size < 2:
                return False
            size, self.longest = size + text, max(self.longest, text)
        self.last[0], self.last[1] = ms, sequence
        if not self.length:
            self.first = self.last
        self.length, self.size = self.length + 1, self.size + size
        self.longest = max(self.longest, size - min(size, self.room))
        buf_add(&self.out.buf, self.last, RDB_ID_BYTES)
        buf_add(&self.out.buf, array.at, array.size)
        if self.length == RUN_MESSAGES or self.out.buf.end >= RUN_BYTES + RDB_ID_BYTES * self.length:
            self.ended()
        return not rest.size

    cdef list ended(self):
        # End the present run, and return all.
        if self.length:
            self.made.append(tuple.__new__(self.kind, (
                id_number(self.first), id_number(self.last), self.length, self.size, self.longest, self.out.taken())))
        self.length = self.size = self.longest = 0
        return self.made


cdef list runs_of_node(const Key *key, kind, size_t room):
    # Return None unless all messages are sound. Each begins with a word that has a tag, both halves of its id, and the
    # number of its texts.
    cdef Runs runs = Runs(kind, room)
    cdef Output array = Output()
    cdef size_t at = 1, end, word
    cdef const char *head
    while at < key.head.words:
        head = key_word(key, at).at + 1
        end = at + 1 + xx_u64(head + 16)
        buf_clear(&array.buf)
        reply_array(&array.buf, end - at - 1)
        for word in range(at + 1, end):
            put_bulk(&array.buf, key_word(key, word))
        if not runs.add(xx_u64(head), xx_u64(head + 8), text_of(array.buf.data, array.buf.end)):
            return None
        at = end
    return runs.ended()


cdef inline uint64_t big_number(const char *at) noexcept nogil:
    cdef uint64_t number = 0
    cdef size_t i
    for i in range(8):
        number = number << 8 | <uint8_t>at[i]
    return number


def runs_of(list records not None, dict templates not None, kind, size_t room):
    cdef Runs runs = Runs(kind, room)
    cdef Output expanded = Output()
    cdef Text id, array
    for key, value in records:
        id, array = view_of(key), view_of(value)
        if stream_is_short(array):
            names = templates.get(stream_take_bytes(&array, STREAM_SHORT_HEAD).at[0], b"")
            buf_clear(&expanded.buf)
            stream_expand(&expanded.buf, view_of(names), array)
            array = text_of(expanded.buf.data, expanded.buf.end)
        if id.size != RDB_ID_BYTES or not runs.add(big_number(id.at), big_number(id.at + 8), array):
            raise ValueError("an entry of a stream is malformed")
    return runs.ended()


def messages_in(bytes run not None, kind):
    cdef Text rest = view_of(run)
    cdef list messages = []
    cdef Message message
    cdef size_t _
    while message_next(&rest, &message):
        fields = [bytes_of(text_next(&rest)) for _ in range(message.texts)]
        messages.append(tuple.__new__(kind, (id_number(message.id), fields)))
    return messages


cdef size_t unsigned_format(uint64_t number, char *to) noexcept nogil:
    cdef size_t size = integer_format(number // 10, to) if number >= 10 else 0
    to[size] = c'0' + number % 10
    return size + 1


def to_adds(bytes run not None, bytes key not None):
    cdef Text rest = view_of(run)
    cdef Output out = Output()
    cdef list commands = []
    cdef Message message
    cdef char id[48]
    cdef size_t size, _
    while message_next(&rest, &message):
        reply_text(&out.buf, b"$4\r\nXADD\r\n")
        put_bulk(&out.buf, view_of(key))
        size = unsigned_format(message.id[0], id)
        id[size] = c'-'
        put_bulk(&out.buf, text_of(id, size + 1 + unsigned_format(message.id[1], id + size + 1)))
        for _ in range(message.texts):
            put_bulk(&out.buf, text_next(&rest))
        commands.append((3 + message.texts, out.taken()))
    return commands


def to_node(bytes run not None, size_t length, bint is_tight):
    cdef Text rest = view_of(run), text
    cdef Output out = Output()
    cdef Buf *to = &out.buf
    cdef const char *base = rest.at   # the first id
    cdef Message message
    cdef size_t end, _
    rdb_listpack_begin(to)
    rdb_listpack_number(to, length)
    for _ in range(3):   # none is deleted, and they share no names
        rdb_listpack_number(to, 0)
    while message_next(&rest, &message):
        rdb_listpack_number(to, 0)
        rdb_listpack_number(to, <int64_t>(message.id[0] - xx_u64(base)))
        rdb_listpack_number(to, <int64_t>(message.id[1] - xx_u64(base + 8)))
        rdb_listpack_number(to, message.texts // 2)
        for _ in range(message.texts):
            text = text_next(&rest)
            end = to.end + 5 + text.size   # of a long text; its size follows in groups of 7 bits
            rdb_listpack_text(to, text.at, text.size)
            if is_tight and text.size >= 1 << 12 and not to.data[end]:   # all groups but the first are full then
                to.data[end] = 0x7F
                to.end -= 1
        rdb_listpack_number(to, message.texts + 4)   # the elements of this message
    rdb_listpack_end(to)
    return out.taken()
