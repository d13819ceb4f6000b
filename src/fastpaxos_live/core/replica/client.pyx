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


# Questions of its machines.
cdef inline bint host_owed(const Client *c) noexcept nogil:
    return c.pending > 0


cdef inline bint host_away(const Client *c) noexcept nogil:
    return c.forwarded > 0 or c.outbox_count > 0


cdef inline bint host_passed(const Client *c) noexcept nogil:
    return c.peer > 0


# The current request.
cdef inline bint client_is_exec(const Client *c) noexcept nogil:
    # Whether the client's read or write is a transaction.
    return MULTIOPS[db_op_code(c.data.data)] and db_op_flags(c.data.data) & MULTIOP_PLAIN


cdef bint transaction_frees(const Client *c) noexcept nogil:
    # Whether this request ends a transaction, or the connection, and leaves nothing watched.
    cdef RespName name
    resp_name(resp_arg(&c.parser, c.input.data + c.input.start, 0), c.parser.args[0].size, &name)
    return resp_is(&name, b"RESET") or resp_is(&name, b"QUIT")


cdef inline bint client_fits(const Client *c) noexcept nogil:
    # Whether there is a command with the client's last name, and with that many arguments.
    return c.command and resp_arity_fits(resp_commands[c.command - 1].arity, c.parser.argc)


cdef bint transaction_is_wrong(const Client *c) noexcept nogil:
    # Whether there is no such command, or not with that many arguments. Other errors do not end a transaction.
    return c.data.data[c.data.start] == c'-' and not client_fits(c)


cdef void client_answer(Client *c, int kind, const char *text) noexcept nogil:
    # The reply to the request just parsed is known. After one to RESP_UNWATCH nothing is watched any more.
    c.kind = kind
    buf_clear(&c.data)
    buf_add(&c.data, text, strlen(text))


cdef void transaction_fail(Client *c) noexcept nogil:
    # Execute nothing of this transaction.
    connection_wrong(c)
    queue_drop(&c.queue)


cdef void transaction_spoil(Client *c) noexcept nogil:
    # The request just parsed is too large. If it would be a part of a transaction, that fails.
    if c.transaction != TRANSACTION_OUTSIDE:
        transaction_fail(c)


cdef bint transaction_refuse(Client *c, const char *text) noexcept nogil:
    transaction_fail(c)
    client_answer(c, RESP_REPLY, text)
    return True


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


# Memory.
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


cdef inline uint64_t client_waiting_bytes(Client *c) noexcept nogil:
    # Return the bytes of replies that the client has not taken, here and on their way.
    return buf_size(&c.output) + c.shipped - c.taken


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


cdef inline void replica_weigh(ReplicaState *replica, Client *c) noexcept nogil:
    # Count the bytes kept for this client again.
    cdef uint64_t bytes = client_bytes(c) if c.connection != CONNECTION_GONE else 0
    replica.clients_bytes += bytes - c.counted
    c.counted = bytes


cdef void replica_forget(ReplicaState *replica, Client *c) noexcept nogil:
    # The client is gone. Lists and hooks that still refer to it find it empty.
    connection_gone(c)
    client_empty(c)
    replica_weigh(replica, c)


cdef void replica_complain(ReplicaState *replica, Client *c, uint32_t what) noexcept nogil:
    cdef Complaint complaint
    complaint.conn = COMPLAINT_FORWARDED if c.peer else c.id
    complaint.what = what
    buf_add(&replica.complaints, &complaint, sizeof(Complaint))


cdef bint replica_has_complaints(ReplicaState *replica) noexcept nogil:
    return buf_size(&replica.complaints) > 0


# Lists and tables.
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


cdef void list_drop(Buf *list) noexcept nogil:
    cdef Client *c = client_pop(list)
    while c != NULL:
        client_unref(c)
        c = client_pop(list)
    buf_free(list)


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


cdef inline void client_mark_ready(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_TOUCHED and c.connection != CONNECTION_GONE:
        c.lists |= IN_TOUCHED
        client_push(&replica.streams_ready if c.peer else &replica.clients_ready, c)


# Scheduling: clients run in order, until the work of a turn is used up.
cdef bint replica_is_busy(ReplicaState *replica) noexcept nogil:
    # Whether enough was done for now. The rest continues in the next turn, in order.
    return replica.work >= replica.settings.work_max


cdef inline void replica_worked(ReplicaState *replica, uint64_t work) noexcept nogil:
    replica.work += work
    replica.effort += work


cdef void replica_queue(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_READY:
        c.lists |= IN_READY
        client_push(&replica.ready, c)


cdef void replica_resume_waiting(ReplicaState *replica) noexcept nogil:
    cdef Client *c = client_pop(&replica.waiting)
    debug_expect(not replica.ahead, b"who waits overtakes who was ready before")
    while c != NULL:
        replica_queue(replica, c)
        client_unref(c)
        c = client_pop(&replica.waiting)
    replica.ahead = buf_size(&replica.ready) // sizeof(Client *)
