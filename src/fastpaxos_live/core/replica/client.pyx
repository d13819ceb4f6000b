# The state of each client, and the batch that collects operations for the next value (PML 4.2, batching). Clients are
# reference-counted: the maps, every list and every hook hold a reference.

cdef enum HookKind:
    WRITE_HOOK
    READ_HOOK
    LATE_READ_HOOK  # came after its batch was sealed
    LITERAL_HOOK

cdef enum Listed:   # bits of Client.lists
    IN_READY = 1
    IN_TOUCHED = 2  # in `clients_ready` or `streams_ready`
    IN_POSTS = 4
    IN_CALLS = 8


cdef struct Batch:
    Buf body            # a value whose header is still empty
    uint32_t count      # operations
    Buf hooks           # of Hook
    Buf extra           # read operations and literal replies of the hooks
    uint64_t opened_us  # when the first hook came
    uint64_t expected   # upper bound for the bytes of its replies with values
    Growth growth       # what its operations may do
    Hashes written      # the keys that its writes name, once a transaction has asked: see replica/watch.pyx
    size_t indexed      # bytes of the operations whose keys are in `written`
    bint force          # seal even without operations: the value carries the time
    uint64_t checksum   # of the value, once sealed
    uint64_t sealed_us  # 0: not sealed
    uint64_t instance   # at which it was proposed

cdef struct Answers:     # batches applied here and not read yet, for profiles
    Answer items[SLOTS]  # a ring
    uint32_t first       # index of the oldest
    uint32_t count       # not read yet

cdef enum:  # why a connection was ended, as in _api.COMPLAINTS
    COMPLAINT_UNTAKEN
    COMPLAINT_CROWDED
    COMPLAINT_HTTP
    COMPLAINT_TLS
    COMPLAINT_FORWARDED = 0xFFFFFFFF

cdef struct Complaint:
    uint32_t conn  # number of the connection
    uint32_t what  # the reason

cdef struct Queue:        # what a client has prepared for EXEC: see replica/transaction.pyx
    Buf watched          # a test for each key that is watched here
    uint32_t watching    # number of these
    uint64_t away        # the stream with which the master watches the others; 0: no stream
    Buf op               # since MULTI: a MultiOp whose head is still empty, with these tests and then operations
    Buf commands         # the number of each command in it
    uint32_t counts[3]   # lengths of its three lists
    uint64_t keys        # in them
    bint writes          # it has a write
    uint32_t home        # the database in which the transaction began ...
    uint32_t next        # ... and that in which it ended, if it was another one

cdef struct Client:
    uint32_t refs           # references, including that of the map
    Counts *counts          # of its replica
    uint32_t id             # number given by the driver, or by the forwarding replica
    uint32_t peer           # of a stream: the replica that forwards it; else 0
    uint64_t stream         # generation << 32 | id, as numbered by the forwarding replica
    int resp                # version of its replies
    uint32_t database       # of its requests
    uint8_t connection      # states of its machines (spec/connection.py): of the connection itself, ...
    uint8_t sending         # ... of its output: may replies leave, ...
    uint8_t receiving       # ... of its input: may more come, ...
    uint8_t transaction     # ... of a transaction: are requests queued since a MULTI, and where does it end, ...
    uint8_t hearing         # ... and of its client: which replies does it want
    Queue queue             # these, and the watched keys
    uint8_t lists           # the lists that it is in, as bits of Listed
    bint redirect           # it asked for MOVED ...
    bint readonly           # ... except for reads
    int reason              # why it ends, for the replica that forwards this stream
    uint16_t command        # the last one received, as numbered by resp_encode
    uint64_t active_at      # when bytes were last received or sent
    int kind                # of its request (see resp_encode), until that is executed
    Buf data                # the reply or the operation of its request; after a transaction the numbers of its commands
    Buf input               # received, not executed yet
    size_t consume          # bytes of the parsed request at the head of `input`
    RespParser parser       # of `input`
    Buf output              # replies to be sent
    uint32_t replies        # requests answered in `output`
    size_t audible          # if the client does not want all: of `output`, the first bytes that it does want
    uint64_t omitted        # bytes of the replies that it did not want, so far
    uint32_t pending        # hooks that have not run yet
    uint32_t hooked_reads   # reads hooked since no reply was outstanding
    uint64_t hooked_bytes   # upper bound for the bytes of their replies
    Batch *batch            # the newest one with a hook of this client
    uint64_t counted        # its share of ReplicaState.clients_bytes
    uint64_t held_since     # when the lease check of a held reply first failed; 0: it has not
    uint64_t waiting_since  # when its request found no room; 0: it did
    uint64_t wanted         # bytes of room that this request did not find for its reply; 0: it was not refused
    uint64_t late_at        # when a request had waited too long; 0: none since one found room
    Buf outbox              # requests for the master, not sent yet
    uint32_t outbox_count   # number of these requests
    uint32_t forward_peer   # the master that its requests go to; 0: none
    uint64_t forward_seq    # requests forwarded on this stream
    uint64_t forwarded      # forwarded requests without an answer
    uint64_t forward_bytes  # bytes of requests forwarded or in `outbox`
    uint64_t forward_at     # when the oldest unanswered request may have left, or found no room
    uint64_t received       # bytes of replies that came on the stream
    uint64_t reported       # of these, bytes reported to the master as taken
    uint64_t expected       # on the master: number of the next request
    uint64_t answered       # at both ends: requests with a reply
    uint64_t shipped        # on the master: bytes of replies sent
    uint64_t taken          # of these, bytes that the client has taken
    uint32_t hooked         # for replica_check: its hooks, ...
    uint32_t places         # ... its places in lists, ...
    uint32_t listed         # ... and the lists it was found in

cdef struct Hook:   # a place in the order of a connection's replies
    int kind          # a value of HookKind
    uint16_t command  # of the request, as numbered by resp_encode
    Client *client    # that gets the reply
    size_t offset     # in the batch's extra bytes
    size_t size       # of its bytes: a reply, or the client's request without its write

cdef struct Clients:   # by id
    Client **items     # NULL: none
    uint32_t capacity  # of `items`


# Questions of its machines to their host.
cdef inline bint host_owed(const Client *c) noexcept nogil:
    return c.pending > 0


cdef inline bint host_away(const Client *c) noexcept nogil:
    return c.forwarded > 0 or c.outbox_count > 0


cdef inline bint host_passed(const Client *c) noexcept nogil:
    return c.peer > 0


cdef Client *client_new(
    uint32_t id, uint32_t peer, uint64_t stream, size_t value_bytes_max, size_t request_bytes_max,
    Counts *counts
) noexcept nogil:
    cdef Client *c = <Client *>memory_zeroed(sizeof(Client))
    debug_expect(peer <= REPLICAS_MAX, b"a client comes from no replica")
    c.refs = 1
    c.counts = counts
    c.id = id
    c.peer = peer
    c.stream = stream
    c.kind = RESP_NOTHING
    c.resp = 2
    resp_init(&c.parser, value_bytes_max, request_bytes_max)
    return c


cdef inline uint64_t client_bytes(const Client *c) noexcept nogil:
    # Return the bytes kept for the client. Both cores compute the same number.
    cdef uint64_t bytes = buf_size(&c.input) + buf_size(&c.output) + buf_size(&c.outbox)
    bytes += buf_size(&c.queue.op) + buf_size(&c.queue.commands) + buf_size(&c.queue.watched)
    if c.parser.left or c.kind != RESP_NOTHING or c.connection == CONNECTION_CALLING:
        bytes += <uint64_t>ARGUMENT_BYTES * c.parser.argc
    if c.kind != RESP_NOTHING:
        bytes += buf_size(&c.data)
    return bytes


cdef void client_rest(Client *c) noexcept nogil:
    # Free memory that only a large request or a long reply needed.
    buf_rest(&c.input, IDLE_BYTES)
    buf_rest(&c.output, IDLE_BYTES)
    buf_rest(&c.outbox, IDLE_BYTES)
    if c.kind == RESP_NOTHING and c.connection != CONNECTION_CALLING:
        if c.data.capacity > IDLE_BYTES:
            buf_trim(&c.data, IDLE_BYTES)
        resp_rest(&c.parser)


cdef inline void queue_drop(Queue *q) noexcept nogil:
    # Drop everything since MULTI.
    buf_trim(&q.op, IDLE_BYTES)
    buf_trim(&q.commands, IDLE_BYTES)


cdef inline void queue_empty(Queue *q) noexcept nogil:
    buf_leave(&q.op)
    buf_leave(&q.commands)
    buf_leave(&q.watched)
    q.watching = 0


cdef void client_empty(Client *c) noexcept nogil:
    # Free everything of a client that is gone. Hooks may still refer to it.
    expect(c.connection == CONNECTION_GONE or not c.refs, b"a client is emptied that is still served")
    resp_free(&c.parser)
    buf_leave(&c.data)
    buf_leave(&c.input)
    buf_leave(&c.output)
    buf_leave(&c.outbox)
    queue_empty(&c.queue)
    c.consume = c.outbox_count = 0
    c.kind = RESP_NOTHING


cdef void client_unref(Client *c) noexcept nogil:
    expect(c.refs > 0, b"a client is given back more often than it was taken")
    c.refs -= 1
    if c.refs:
        return
    client_empty(c)
    free(c)


cdef inline uint64_t client_waiting_bytes(Client *c) noexcept nogil:
    # Return the bytes of replies that the client has not taken, here and on their way.
    return buf_size(&c.output) + c.shipped - c.taken


cdef void client_too_large(Client *c) noexcept nogil:
    # Answer the request just parsed with this error.
    cdef char text[128]
    debug_expect(not buf_size(&c.data), b"a request is answered before the one before it is done")
    snprintf(
        text, sizeof(text), b"-ERR request too large: at most %llu bytes an argument and %llu in all\r\n",
        <unsigned long long>c.parser.value_bytes_max, <unsigned long long>c.parser.request_bytes_max)
    c.kind = RESP_REPLY
    buf_add(&c.data, text, strlen(text))


cdef inline void client_push(Buf *list, Client *c) noexcept nogil:
    c.refs += 1
    buf_add(list, &c, sizeof(Client *))


cdef inline Client *client_pop(Buf *list) noexcept nogil:
    # Return the first client of a list, with the list's reference, or NULL if the list is empty.
    cdef Client *c
    if not buf_size(list):
        return NULL
    memcpy(&c, list.data + list.start, sizeof(Client *))
    buf_take(list, sizeof(Client *))
    return c


cdef inline Client *clients_get(Clients *clients, uint32_t id) noexcept nogil:
    return clients.items[id] if id < clients.capacity else NULL


cdef void clients_set(Clients *clients, uint32_t id, Client *c) noexcept nogil:
    # Take over the reference, and drop that of a client in the same place.
    cdef uint32_t capacity = clients.capacity if clients.capacity else 64
    debug_expect(c == NULL or c.id == id, b"a client is put in another's place")
    if id >= clients.capacity:
        while capacity <= id:
            capacity *= 2
        clients.items = <Client **>memory_resize(clients.items, capacity * sizeof(Client *))
        memset(clients.items + clients.capacity, 0, (capacity - clients.capacity) * sizeof(Client *))
        clients.capacity = capacity
    if clients.items[id] != NULL:
        client_unref(clients.items[id])
    clients.items[id] = c


cdef void clients_drop(Clients *clients) noexcept nogil:
    cdef uint32_t i
    expect((clients.items == NULL) == (clients.capacity == 0), b"a list of clients is not as long as it says")
    for i in range(clients.capacity):
        if clients.items[i] != NULL:
            client_unref(clients.items[i])
    free(clients.items)
    clients.items = NULL
    clients.capacity = 0


cdef void list_drop(Buf *list) noexcept nogil:
    cdef Client *c = client_pop(list)
    while c != NULL:
        client_unref(c)
        c = client_pop(list)
    buf_free(list)


cdef Batch *batch_new() noexcept nogil:
    cdef Batch *b = <Batch *>memory_zeroed(sizeof(Batch))
    buf_reserve(&b.body, VALUE_BYTES)
    b.body.end += VALUE_BYTES
    return b


cdef void batch_free(Batch *b) noexcept nogil:
    # Free a batch without running its hooks.
    cdef Hook *hook
    while buf_size(&b.hooks):
        hook = <Hook *>(b.hooks.data + b.hooks.start)
        client_unref(hook.client)
        buf_take(&b.hooks, sizeof(Hook))
    buf_free(&b.body)
    buf_free(&b.hooks)
    buf_free(&b.extra)
    db_growth_free(&b.growth)
    hashes_free(&b.written)
    free(b)


cdef inline void batch_answered(Batch *b, Answers *answers, uint64_t now, size_t size) noexcept nogil:
    cdef Answer *answer = &answers.items[(answers.first + answers.count) % SLOTS]
    if answers.count == SLOTS:
        return
    answers.count += 1
    answer.sealed_us = b.sealed_us
    answer.chosen_us = now
    answer.operations = b.count
    answer.bytes = size


cdef inline void batch_add(Batch *b, const Buf *operation) noexcept nogil:
    debug_expect(not b.sealed_us, b"an operation comes after its value was sealed")
    buf_add(&b.body, operation.data + operation.start, db_op_size(operation.data + operation.start))
    b.count += 1


cdef inline bint batch_refuses(const Batch *b, uint64_t bytes, uint64_t since) noexcept nogil:
    # Whether there is no room for a reply of this many bytes. `since`: when its request began to wait for room, or 0.
    # If it has waited longer than this batch, it may exceed the limit. Otherwise it could wait forever, while others
    # with shorter replies always come first.
    if not b.expected or not bytes or b.expected + bytes <= BATCH_REPLIES_MAX:
        return False
    return b.expected > BATCH_REPLIES_MAX or not 0 < since < b.opened_us


cdef inline bint batch_gives(Batch *b, uint64_t bytes, uint64_t since) noexcept nogil:
    # Account for a reply, as batch_refuses describes. Return False if there is no room.
    debug_expect(bytes < INSTANCE_MAX, b"a reply has no bound")
    if batch_refuses(b, bytes, since):
        return False
    b.expected += bytes
    return True


cdef inline void batch_open_at(Batch *b, uint64_t now) noexcept nogil:
    # A client is about to wait for this batch.
    if not buf_size(&b.hooks):
        b.opened_us = now


cdef inline void batch_hook(
    Batch *b, int kind, Client *c, uint16_t command, const char *data, size_t size
) noexcept nogil:
    # Queue a reply of the client after everything in this batch.
    cdef Hook hook
    debug_expect(c.refs > 0, b"a client has a place in a batch that was freed")
    hook.kind = kind
    hook.command = command
    hook.client = c
    hook.offset = buf_size(&b.extra)
    hook.size = size
    if size:
        buf_add(&b.extra, data, size)
    buf_add(&b.hooks, &hook, sizeof(Hook))
    c.refs += 1
    c.pending += 1
    c.batch = b


cdef inline void client_look_ahead(Client *c, Databases *all, DbPrefetch *a) noexcept nogil:
    # Like db_prefetch_step, for the keys of reads that are not parsed yet.
    cdef const char *key
    cdef size_t key_size, length
    cdef const char *here = c.input.data + c.input.start
    cdef uint32_t slots = 1, entries = 1
    a.end = c.input.data + c.input.end
    if not here <= a.next < a.end:
        a.next = here
        a.slots = a.entries = 0
        slots, entries = FDB_AHEAD_SLOTS, FDB_AHEAD_ENTRIES
    while slots:
        length = resp_peek(a.next, <size_t>(a.end - a.next), &key, &key_size)
        if not length:
            break
        db_prefetch_slot(a, all.of[c.database], key, key_size)
        a.next += length
        slots -= 1
    while entries:
        db_prefetch_entry(a)
        entries -= 1
