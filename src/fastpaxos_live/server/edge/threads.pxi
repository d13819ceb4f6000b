# An I/O thread. It has an epoll set of its own, and reads and sends on the sockets that the loop has given it, with TLS
# if they have it. It touches neither the core nor Python. owners.pxi has the loop's side.

cdef extern from *:
    """
    static uint64_t thread_cpu_ns(pthread_t thread) {
        clockid_t clock;
        struct timespec used;
        if (pthread_getcpuclockid(thread, &clock) || clock_gettime(clock, &used)) return 0;
        return (uint64_t)used.tv_sec * 1000000000 + used.tv_nsec;
    }
    """
    uint64_t thread_cpu_ns(pthread_t) nogil
    int usleep(unsigned int) nogil

cdef enum:
    THREADS_MAX = 127          # besides the loop
    READS_AT_ONCE = 64         # that a thread makes before it delivers them, and looks for replies
    SHAKE_US = 200             # the longest delay of a thread that is shaken
    SHAKEN_MAILBOX_BYTES = 32 << 10  # so that it is often full

cdef enum:  # ownership.Message
    GIVE, SEND, PERMIT, RECALL, BYTES, STUCK, RETURN, MESSAGES

cdef enum:  # ownership.State, and what a table has for a message that it does not allow
    AT_LOOP, MAY_READ, HAS_READ, IS_STUCK, RECALLED, FORBIDDEN

ctypedef uint8_t Steps[MESSAGES]
cdef Steps loop_steps[FORBIDDEN]
cdef Steps thread_steps[FORBIDDEN]

cdef struct Owned:  # a socket that a thread has. From GIVE to RETURN only that thread touches this
    Socket socket   # its own copy
    uint32_t conn
    uint8_t state
    uint8_t has_trouble  # it must say STUCK
    uint8_t is_listed
    Owned *next     # in the thread's list

cdef struct IoThread:
    Mailbox from_loop
    Mailbox to_loop
    pthread_t thread
    int epoll
    int event
    bint is_shaken
    uint64_t is_stopping  # shared
    uint64_t calls        # reads and sends so far; shared
    # The thread's own fields.
    Owned *first          # of the sockets that may have something to post
    Owned *last
    unsigned int seed
    uint64_t calls_made
    epoll_event events[EVENTS_MAX]
    char records[TLS_BUFFER_BYTES]

cdef struct Threads:  # the loop's record of them
    IoThread *all[THREADS_MAX]
    uint32_t started    # they stay until the stop
    uint32_t in_use     # the first so many get sockets
    uint32_t given      # sockets so far
    uint32_t missed     # sockets with `is_missed`
    uint32_t first      # whose requests the last round took first; `started` stands for the loop
    int event           # the loop's eventfd
    bint is_shaken      # for tests: move sockets whenever that is possible, and recall them at random
    unsigned int seed   # for that
    uint32_t active     # clients whose requests have come in that millisecond
    uint16_t active_ms
    uint64_t crowded_until_us
    uint64_t reads
    uint64_t sends


cdef int load_steps(Steps *steps, table) except -1:
    assert (len(ownership.State), len(ownership.Message)) == (FORBIDDEN, MESSAGES), "the enums must agree"
    for state, row in table.items():
        for message in ownership.Message:
            steps[<int>state][<int>message] = row.get(message, FORBIDDEN)
    return 0


load_steps(loop_steps, ownership.LOOP)
load_steps(thread_steps, ownership.THREAD)


cdef inline void take_step(Steps *steps, uint8_t *state, uint8_t kind) noexcept nogil:
    state[0] = steps[state[0]][kind]
    if state[0] == FORBIDDEN:
        fputs(b"fastpaxos-live: a message about a socket must be one that its state allows\n", stderr)
        abort()


cdef IoThread *thread_start(uint32_t number, int loop_event, bint is_shaken) noexcept nogil:
    # Return NULL if the process may not have another thread, or its descriptors.
    cdef uint64_t capacity = SHAKEN_MAILBOX_BYTES if is_shaken else MAILBOX_BYTES
    cdef IoThread *new = <IoThread *>calloc(1, sizeof(IoThread))
    cdef char name[16]
    if new == NULL:
        return NULL
    new.is_shaken, new.seed = is_shaken, <unsigned int>profile_ns()
    new.epoll, new.event = epoll_create1(EPOLL_CLOEXEC), eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)
    if (
        edge_add(new.epoll, new.event, 0, EPOLLIN)
        or not mailbox_open(&new.from_loop, capacity, loop_event, new.event)
        or not mailbox_open(&new.to_loop, capacity, new.event, loop_event)
        or writer_create_thread(&new.thread, thread_main, new)
    ):
        thread_free(new)
        return NULL
    snprintf(name, sizeof(name), b"io-%u", number)
    pthread_setname_np(new.thread, name)
    return new


cdef void thread_stop(IoThread *thread) noexcept nogil:
    # End the thread, once it has handled all messages. It waits for no client.
    mailbox_deliver(&thread.from_loop)
    shared_store(&thread.is_stopping, 1)
    eventfd_write(thread.event, 1)
    pthread_join(thread.thread, NULL)


cdef void thread_free(IoThread *thread) noexcept nogil:
    if thread.epoll >= 0:
        close(thread.epoll)
    if thread.event >= 0:
        close(thread.event)
    free(thread.from_loop.data)
    free(thread.to_loop.data)
    free(thread)


cdef void *thread_main(void *argument) noexcept nogil:
    cdef IoThread *me = <IoThread *>argument
    cdef bint is_last, has_work = False
    cdef Owned *owned
    cdef int i
    while True:
        has_work = has_work or mailbox_look(&me.from_loop, True)
        for i in range(epoll_wait(me.epoll, me.events, EVENTS_MAX, 0 if has_work else -1)):
            owned = <Owned *><size_t>me.events[i].data.u64
            if owned != NULL:
                owned.socket.readable = 1
                thread_list(me, owned)
        thread_shake(me)
        is_last = shared_load(&me.is_stopping)
        thread_receive(me)
        if is_last:
            return NULL
        thread_shake(me)
        has_work = thread_post(me)
        shared_store(&me.calls, me.calls_made)


cdef inline void thread_shake(IoThread *me) noexcept nogil:
    if me.is_shaken and rand_r(&me.seed) % 2:
        usleep(rand_r(&me.seed) % SHAKE_US)


cdef inline int owned_wants_to_post(const Owned *owned) noexcept nogil:
    # Return the kind of message that is due, or MESSAGES.
    cdef const uint8_t *steps = thread_steps[owned.state]
    if steps[<int>RETURN] != FORBIDDEN:
        return RETURN
    if owned.has_trouble:
        return STUCK if steps[<int>STUCK] != FORBIDDEN else MESSAGES
    return BYTES if owned.socket.readable and steps[<int>BYTES] != FORBIDDEN else MESSAGES


cdef inline void thread_list(IoThread *me, Owned *owned) noexcept nogil:
    if owned.is_listed or owned_wants_to_post(owned) == MESSAGES:
        return
    owned.is_listed, owned.next = 1, NULL
    if me.first == NULL:
        me.first = owned
    else:
        me.last.next = owned
    me.last = owned


cdef void thread_receive(IoThread *me) noexcept nogil:
    # Handle the messages that the loop has delivered so far.
    cdef Mailbox *box = &me.from_loop
    cdef Message *message
    cdef Owned *owned
    mailbox_look(box, False)
    while box.reader.own != box.reader.other:
        message = mailbox_at(box, box.reader.own)
        owned = message.owned
        take_step(thread_steps, &owned.state, message.kind)
        if message.kind == GIVE:
            owned.has_trouble = edge_add(me.epoll, owned.socket.file, <size_t>owned, EPOLLIN) != 0
        elif message.size and not owned.socket.failed:
            me.calls_made += 1
            owned.socket.failed = not sock_put(
                &owned.socket, message_data(message), message.size, MSG_MORE if message.has_more else 0, me.records
            )
            owned.has_trouble |= owned.socket.failed != 0 or owned.socket.rest != NULL
        thread_list(me, owned)
        box.reader.own += message_length(message)
    mailbox_release(box)


cdef bint thread_post(IoThread *me) noexcept nogil:
    # Serve some sockets of the list. Return whether more of them can be served now.
    cdef Mailbox *box = &me.to_loop
    cdef Message *message = NULL
    cdef Owned *owned
    cdef int _, kind
    for _ in range(READS_AT_ONCE):
        message = mailbox_space(box) if me.first != NULL else NULL
        if message == NULL:
            break
        owned = me.first
        me.first, owned.is_listed = owned.next, 0
        kind = owned_wants_to_post(owned)
        message[0] = Message(owned, owned.conn, 0, kind, 0)
        if kind == BYTES:
            message.size = thread_read(me, owned, message_data(message))
        elif kind == RETURN:
            edge_remove(me.epoll, owned.socket.file)
        if kind != MESSAGES and (kind != BYTES or message.size):
            take_step(thread_steps, &owned.state, kind)
            box.writer.own += message_length(message)
        thread_list(me, owned)
    mailbox_deliver(box)
    return message != NULL and me.first != NULL


cdef inline size_t thread_read(IoThread *me, Owned *owned, char *space) noexcept nogil:
    # Return how many bytes have come. The end of the input is left for the loop, whose next read finds it again.
    cdef Socket *s = &owned.socket
    cdef ssize_t size = sock_recv(s, space, PIECE_BYTES, me.records, TLS_CLIENT_RECV_BYTES)
    me.calls_made += 1
    s.readable = s.unread or size == PIECE_BYTES
    s.failed = size < 0 and errno != EAGAIN
    owned.has_trouble = size == 0 or s.failed
    return max(size, 0)
