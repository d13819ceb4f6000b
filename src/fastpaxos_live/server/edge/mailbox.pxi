# A queue of messages from one thread to one other, in a ring buffer without a lock.
#
# Each side works on its own copy of the positions, and publishes its own now and then. Whoever has to wait for the
# other raises a flag and looks once more; whoever publishes then takes the flag, and writes to the waiter's eventfd.
# Both use sequentially consistent operations, so one of them sees the other.

cdef extern from *:
    """
    #define shared_load(at) __atomic_load_n(at, __ATOMIC_SEQ_CST)
    #define shared_store(at, value) __atomic_store_n(at, value, __ATOMIC_SEQ_CST)
    #define shared_take(at) (shared_load(at) && __atomic_exchange_n(at, 0, __ATOMIC_SEQ_CST))
    """
    uint64_t shared_load(uint64_t *) nogil
    void shared_store(uint64_t *, uint64_t) nogil
    bint shared_take(uint64_t *) nogil

cdef enum:
    MAILBOX_BYTES = 1 << 20
    MESSAGE_BYTES_MAX = 16 + PIECE_BYTES  # with its header
    APART_BYTES = 128                     # between what two threads write, since processors fetch lines in pairs

cdef struct Message:  # `size` bytes follow
    Owned *owned
    uint32_t conn
    uint16_t size
    uint8_t kind
    uint8_t has_more  # send them with MSG_MORE

cdef struct Cursor:  # one side's view; positions count all bytes so far
    uint64_t own        # behind the last message that this side has written, or read
    uint64_t other      # the other side's, when this one last looked
    char gap[APART_BYTES]
    uint64_t published  # `own`, for the other side
    uint64_t is_awaited  # the other side waits for `published` to change
    char second_gap[APART_BYTES]

cdef struct Mailbox:
    char *data          # a message may run on behind the end, so each is in one piece
    uint64_t capacity   # a power of two
    int writer_event
    int reader_event
    char gap[APART_BYTES]
    Cursor writer
    Cursor reader


cdef bint mailbox_open(Mailbox *box, uint64_t capacity, int writer_event, int reader_event) noexcept nogil:
    box.data = <char *>malloc(capacity + MESSAGE_BYTES_MAX)
    box.capacity, box.writer_event, box.reader_event = capacity, writer_event, reader_event
    return box.data != NULL


cdef inline Message *mailbox_at(Mailbox *box, uint64_t position) noexcept nogil:
    return <Message *>(box.data + (position & (box.capacity - 1)))


cdef inline uint64_t message_length(const Message *message) noexcept nogil:
    return (2 * sizeof(Message) - 1 + message.size) & ~(sizeof(Message) - 1)


cdef inline char *message_data(Message *message) noexcept nogil:
    return <char *>(message + 1)


cdef inline Message *mailbox_space(Mailbox *box) noexcept nogil:
    # Return the place for a message of any size, with room for one without bytes behind it. After NULL, the writer's
    # event says when there is more room.
    cdef Cursor *writer = &box.writer
    cdef uint64_t end = writer.own + MESSAGE_BYTES_MAX + sizeof(Message)
    if end > writer.other + box.capacity:
        writer.other = shared_load(&box.reader.published)
    if end > writer.other + box.capacity:
        shared_store(&box.reader.is_awaited, 1)
        writer.other = shared_load(&box.reader.published)
        if end > writer.other + box.capacity:
            return NULL
    return mailbox_at(box, writer.own)


cdef inline void cursor_publish(Cursor *cursor, int event) noexcept nogil:
    if cursor.own != shared_load(&cursor.published):
        shared_store(&cursor.published, cursor.own)
        if shared_take(&cursor.is_awaited):
            eventfd_write(event, 1)


cdef inline void mailbox_deliver(Mailbox *box) noexcept nogil:
    # Let the reader see what has been written.
    cursor_publish(&box.writer, box.reader_event)


cdef inline void mailbox_release(Mailbox *box) noexcept nogil:
    # Let the writer use the room of what has been read.
    cursor_publish(&box.reader, box.writer_event)


cdef inline bint mailbox_look(Mailbox *box, bint will_wait) noexcept nogil:
    # Return whether there are messages. If not, and the reader `will_wait`, its event says when there are some.
    cdef Cursor *reader = &box.reader
    reader.other = shared_load(&box.writer.published)
    if reader.other == reader.own and will_wait:
        shared_store(&box.writer.is_awaited, 1)
        reader.other = shared_load(&box.writer.published)
    return reader.other != reader.own
