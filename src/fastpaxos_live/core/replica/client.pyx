# Clients: their state, the batch in which they wait (PML 4.2), and the order in which they run. Clients are
# reference-counted: the tables, every list and every hook hold a reference.

cdef enum HookKind:
    WRITE_HOOK
    READ_HOOK
    LATE_READ_HOOK  # came after its batch was sealed
    LITERAL_HOOK
    SCRIPT_HOOK     # its data has the length of the script's writes, in four bytes, and its reply
    MARKED_WRITE_HOOK  # as WRITE_HOOK, for the next request of a ProxyRecord
    MARKED_READ_HOOK   # as READ_HOOK, likewise

cdef enum Listed:   # bits of Client.lists
    IN_READY = 1
    IN_TOUCHED = 2  # in `local_touched` or `forwarded_touched`
    IN_BLOCKED = 4
    IN_CALLS = 8

cdef enum Needs:        # bits of Request.needs: the stages that a read or write must pass beyond those of a SET or GET
    NEEDS_SCRIPT = 1    # it has a script
    NEEDS_LEVEL = 2     # it is above the level that the cell was last known to have
    NEEDS_TRIES = 4     # it may block
    NEEDS_OUTCOME = 8   # it is a transaction whose outcome decides on late notes, or on the next request's database
    NEEDS_COPIES = 16   # its bounds are too high for the log to take it as it is, so it runs as a script does
    NEEDS_LONG_STEP = 32  # it has exceeded the budget of an ordinary step there
    NEEDS_MARK = 64     # it is a read that publishes, on a bound connection, so it must be logged

cdef enum Waits:   # what lets a request go on
    WAITS_REPLIES  # the replies to earlier requests, if it waits at all
    WAITS_UNPAUSE  # the end of CLIENT PAUSE
    WAITS_TURN     # the next turn, in which it looks again for a master, for room in a batch, or for an instance
    WAITS_SCRIPTS  # the next batch of scripts
    WAITS_KEY      # a change of a key, or its timeout

cdef struct Batch:        # the operations of one log entry, and the clients that wait for it
    Buf body              # a log entry whose header is still empty
    uint32_t count        # operations
    uint32_t requests     # that write or have run a script
    Buf hooks             # of Hook
    Buf extra             # read operations and literal replies of the hooks
    Buf waits             # of Waited
    uint64_t opened_us    # when the first hook came
    uint64_t reply_bytes  # upper bound of the replies that contain values
    Growth growth         # how its operations may enlarge the store
    Changes changes       # the long values that it changes in place
    size_t changes_at     # `changes` covers its operations up to this byte
    Hashes written        # of the keys that it writes, once watched_keys.pyx has asked
    size_t indexed        # bytes of the operations whose keys are in `written`
    size_t offers_at      # bytes of the operations that waiters.pyx has looked at
    uint32_t shown_count  # when it had that many operations, scripts.pyx found that the copies can show them all
    bint is_opaque        # it found that they can't
    bint force            # seal it even without operations, to advance the log time
    uint64_t checksum     # of the log entry, once sealed
    uint64_t sealed_us    # 0: not sealed
    uint64_t instance     # at which it was proposed
    uint64_t evicted_bytes  # of the keys that the operation after those of clients evicts
    uint32_t steps          # of a cluster, which come last
    Buf marks             # the items of its OP_MARKS
    uint32_t mark_count
    size_t last_mark_at   # the offset of the last MarkRecord or ProxyRecord
    size_t last_mark_size  # which tells them apart
    bint has_steps        # some of its marks are those of proxies
    size_t marked_until   # the end of the last write that has a mark

cdef struct Answers:     # batches applied here and not read yet, for profiles
    Answer items[SLOTS]  # a ring
    uint32_t first       # index of the oldest
    uint32_t count       # not read yet

cdef enum:  # why a connection was ended, as in interfaces.COMPLAINTS
    COMPLAINT_UNTAKEN
    COMPLAINT_CROWDED
    COMPLAINT_HTTP
    COMPLAINT_TLS
    COMPLAINT_FORWARDED = 0xFFFFFFFF

cdef struct Complaint:
    uint32_t conn  # number of the connection
    uint32_t what  # the reason

cdef enum:
    RECALLED = 1  # as Queue.watch_stream, which no stream has: all tests have come back from the master

cdef struct Queue:         # what a client has prepared for EXEC: see transaction.pyx
    Buf watched            # a test for each key that is watched here
    uint32_t watching      # the number of these tests
    uint64_t watch_stream  # the stream with which the master watches the other keys; 0: none
    Buf recalled           # tests that came back from masters that handed over
    uint32_t recalled_count
    Buf op                 # since MULTI: a MultiOp whose head is still empty, with these tests and then operations
    Buf commands           # the number of each command in it
    uint32_t counts[3]     # lengths of its three lists
    uint64_t keys          # in them
    bint writes            # it has a write
    bint has_notes         # some of its replies are only notes of the driver
    Buf late               # what the driver needs for the notes that run afterwards; then the reply, if it was executed
    bint is_withheld       # `late` has some of that reply, which the driver has not replaced yet
    uint32_t home          # the database in which the transaction began
    uint32_t next          # the database in which it ended, if that was another one

# One end of a forwarded connection: at the origin, which the client is connected to, or at the master.
cdef struct Forwarding:
    uint64_t id              # generation << 32 | the client's id, chosen by the origin
    uint64_t answered        # requests with a reply
    # At the origin.
    uint32_t master          # the replica that the stream goes to; 0: there is no stream
    uint32_t unsent          # requests that are not sent yet
    Buf outbox               # the bytes of these requests
    uint32_t database        # of the first of them
    uint64_t sent            # requests sent
    uint64_t unanswered      # of these, requests without a reply
    uint64_t request_bytes   # of the requests since the last time that all were answered
    uint64_t progress_at     # when replies last came, or the oldest unanswered request left or found the channel full
    uint64_t received_bytes  # of replies
    uint64_t reported_bytes  # of these, reported to the master as read by the client
    uint64_t recalled_in     # the pause in which it asked for the tests of its watched keys
    # At the master.
    uint64_t expected        # the number of the next request
    uint64_t sent_bytes      # of replies
    uint64_t read_bytes      # of these, read by the client
    int end_reason           # why the connection ends, for the origin
    bint is_backed           # its origin has confirmed the reads that have come so far
    # If its writes are marked (marks.pyx, resuming.pyx).
    uint64_t number          # as in StreamRecord; 0: they are not
    uint64_t origin          # as in StreamRecord, at the master
    Buf own                  # replies that the origin has made for the first unanswered requests, each after its size
    uint64_t own_count       # of these
    Buf kept                 # of Unanswered: the other unanswered requests, with those that are not sent yet
    bint is_long             # by the master's word, one of these takes long
    bint has_new_users       # since the origin checked the rights for these
    bint is_undecided        # it has ended, and the log must show what became of them; all count as unanswered
    uint32_t lost_link       # the master, if it has ended because the connection broke
    uint64_t lost_number     # the number of that master's reign by then
    bint is_refused          # at the master: it ends before a request that has not begun
    uint8_t is_tracked       # at the master: the origin wants the keys that scripts read (undeclared.pyx)
    uint8_t owes_keys        # some have found the channel full

cdef struct Step:          # the present step of a connection that a proxy has bound (proxied.pyx)
    uint64_t id[2]
    uint64_t opened        # the number of the epoch with which the connection ends
    uint64_t number
    uint64_t count         # of its first requests, which end with its last write
    uint64_t parsed        # requests; the last one is the current one
    uint64_t covered       # the first requests, which have marks or are in `known`
    Buf known              # the replies of the last of these, which have no mark yet
    uint32_t known_count
    bint is_cut            # its further requests are discarded

cdef struct Request:        # what passes the stages of requests.pyx
    size_t consume          # its bytes at the head of the client's input
    uint16_t command        # as numbered by resp_encode
    int kind                # from resp_encode; RESP_NOTHING: there is no request
    uint8_t needs           # bits of Needs
    uint8_t waits           # why its last try did not end it: a value of Waits
    uint8_t has_read        # its script may have read keys, which CLIENT TRACKING must note
    Buf data                # its reply or its operation; after a transaction come the numbers of its commands
    uint64_t waiting_since  # since when it waits for admission; 0: it does not
    bint takes_long         # the tap must time it, although it is short and has a short reply
    uint64_t reply_bound    # the size of its reply for which the batch had no space; 0: there was no such refusal
    uint64_t new_keys       # that it is known to add, if they have not fitted below a ceiling
    uint32_t new_keys_at    # their database
    uint64_t stuck_at       # when it first had to wait for anything, or a pause ended; outdated unless it has waited

cdef struct Waiter

cdef struct Client:         # a connection to this replica, or one that a peer forwards to it
    uint32_t refs           # references, including that of the table
    Counts *counts          # of this replica
    uint32_t id             # chosen by the driver of the replica that the client is connected to
    uint32_t peer           # that replica if it is another one, else 0
    int resp                # version of its replies
    uint32_t database       # of its requests
    # The states of its machines (spec/machines/connection.py, spec/machines/replies.py).
    uint8_t connection
    uint8_t sending         # of its output: may replies leave?
    uint8_t receiving       # of its input: may more come?
    uint8_t transaction     # of MULTI
    uint8_t hearing         # of CLIENT REPLY
    uint8_t is_bound        # by a proxy
    uint8_t lists           # the lists that it is in, as bits of Listed
    bint redirect           # it asked for MOVED
    bint readonly           # it wants no MOVED for reads
    uint64_t active_at      # when bytes were last received or sent
    uint64_t arrived_at     # when the first request came that has not begun, or the last one
    uint64_t accounted      # its share of ReplicaState.clients_bytes
    uint32_t driver_bytes   # replies that count as sent, but that the kernel has refused; part of that share
    uint8_t is_crowded_out  # the driver must drop these
    bint packs              # it may send packed transactions: it is forwarded, or the driver's own
    uint8_t is_guarded      # there are requests that its user may not make
    uint8_t marks           # from the driver (spec/pushes.py)
    uint8_t caching         # CACHING_NEXT and so on
    uint8_t is_unchecked    # its current request was not checked against the present users
    uint64_t login          # see spec/rights.py
    uint64_t other_login    # takes its place if only this one is valid; 0: none
    const LoginRecord *grant  # its rights; NULL: it is a stranger
    uint64_t ends_at        # when it ends if it is still a stranger; 0: it is none, or another replica's
    Queue queue             # its transaction and watched keys
    Forwarding stream       # if it is forwarded
    # Its requests.
    Buf input               # received, not executed yet
    RespParser parser       # of `input`
    Request request         # the first one in it
    uint64_t timed_out_at   # when a request had waited too long; 0 if one was admitted since
    uint64_t doubted_in     # the only epoch in which it may write (deadlines.pyx); 0: any
    uint64_t cut_short_at   # when an outage last ended a wait of one of its requests
    # Its blocking request (blocking.pyx).
    Waiter *waiter          # from its first try until it ends; only at the replica that has the connection
    uint64_t waiter_bytes   # that this takes
    Waiter *hint            # in its place at the master, if it is forwarded
    uint8_t attempt         # which try is executed: TRY_FIRST and so on
    # Its scripts (scripts.pyx).
    uint8_t awaits_script   # it is in Scripts.waiting
    uint8_t is_held_back    # it is in the queue for room (room.pyx)
    # Its reads at a follower (follower_reads.pyx).
    uint64_t read_index     # they wait until this instance is applied
    uint64_t indexed_at     # when that was taken; 0: there is none, or the master may have shown this client more
    uint64_t unindexed      # bytes that arrived since
    uint64_t followed       # the last requests that were forwarded only to keep their order
    # Its replies.
    Buf output              # to be sent
    Buf pushes              # that wait for outstanding replies
    uint32_t replies        # requests answered in `output`
    size_t unmuted          # under CLIENT REPLY OFF or SKIP: the first bytes of `output`, which are still to be sent
    uint64_t omitted        # bytes of replies that CLIENT REPLY has discarded so far
    uint32_t pending        # hooks that have not run yet
    uint64_t hooked_bytes   # upper bound of the hooks' replies, without those of writes that return no value
    Batch *batch            # the one with its last hook
    # Its held replies (held.pyx).
    uint64_t round          # of confirmation, which they need; 0: they are confirmed
    uint64_t awaited_serial  # of the frame with their last message
    uint64_t held_since     # the end of their first turn; 0: that has not come
    Buf held                # of HeldReply
    bint can_withdraw       # `held` has them all
    # Its pipeline: all that it has sent since it last had a reply to each request (replies.pyx).
    uint64_t writes         # requests of the pipeline that have an effect, or may still have one
    uint64_t pipeline_bytes  # received since the pipeline began
    uint8_t may_continue    # the last pipeline was long, and more of it may follow
    uint8_t is_within_reply  # the bytes that have left may end inside a reply
    uint8_t is_dismissed    # the connection ends as soon as that does no harm
    uint8_t has_hung_up     # its FIN has come, perhaps behind unread requests
    uint8_t ignores_replies  # as interfaces.ReplicaDriver.ignores_replies
    # The last errors of a connection that ends, as far as they are not in `output` yet.
    uint32_t unknowns_owed  # the number of -UNKNOWN replies among them
    uint32_t untried        # that of -TRYAGAIN replies, which follow
    uint8_t told_reason
    Step step               # if it is bound
    # For replica_check.
    uint32_t hooked         # its hooks
    uint32_t places         # its entries in lists
    uint32_t listed         # the lists it was found in

cdef struct Hook:   # a deferred reply: it is written, in order, when its batch is applied
    int kind          # a value of HookKind
    uint16_t command  # of the request, as numbered by resp_encode
    Client *client    # that gets the reply
    size_t offset     # in the batch's extra bytes
    size_t size       # of its bytes: a reply, or the client's request without its write

cdef struct Waited:   # a request that had waited before it got its hook
    Client *client    # whose hook holds the reference
    uint64_t since

cdef struct Clients:   # by id
    Client **items     # NULL: none
    uint32_t capacity  # of `items`


cdef inline char *request_op(const Client *c) noexcept nogil:
    # Return the operation of the client's request.
    return c.request.data.data


cdef inline size_t request_size(const Client *c) noexcept nogil:
    # Return the bytes of its operation, with what follows that, or of its reply.
    return buf_size(&c.request.data)


cdef inline bint request_has_error(const Client *c) noexcept nogil:
    # Whether its reply, which it must have, is an error.
    return c.request.data.data[c.request.data.start] == c'-'


# Questions of its machines.
cdef inline bint host_owed(const Client *c) noexcept nogil:
    return c.pending > 0


cdef inline bint host_away(const Client *c) noexcept nogil:
    return c.stream.unanswered > 0 or c.stream.unsent > 0


cdef inline bint host_passed(const Client *c) noexcept nogil:
    return c.peer > 0


# The current request.
cdef inline bint client_is_exec(const Client *c) noexcept nogil:
    # Whether the client's read or write is a transaction.
    cdef const char *op = request_op(c)
    return CONTAINERS[db_op_code(op)] and MULTIOPS[db_op_code(db_request(op))] and (
        db_op_flags(db_request(op)) & MULTIOP_PLAIN)


cdef bint client_is_reset(const Client *c) noexcept nogil:
    # Whether this request ends a transaction, or the connection, and leaves nothing watched.
    cdef RespName name
    resp_name(resp_arg(&c.parser, c.input.data + c.input.start, 0), c.parser.args[0].size, &name)
    return resp_is(&name, b"RESET") or resp_is(&name, b"QUIT")


cdef inline bint client_has_arity(const Client *c) noexcept nogil:
    # Whether the request names a command, and has a valid number of arguments for it.
    return c.request.command and resp_arity_fits(resp_commands[c.request.command - 1].arity, c.parser.argc)


cdef bint client_is_malformed(const Client *c) noexcept nogil:
    # Whether the request has an error for its name or arity. Other errors do not abort a transaction.
    return c.request.kind == RESP_REPLY and request_has_error(c) and not client_has_arity(c)


cdef void client_answer(Client *c, int kind, const char *text) noexcept nogil:
    # Replace the request by its reply. With the kind RESP_UNWATCH, nothing is watched afterwards.
    c.request.kind, c.request.needs = kind, 0
    buf_clear(&c.request.data)
    buf_add(&c.request.data, text, strlen(text))


cdef void transaction_abort(Client *c) noexcept nogil:
    # Make the next EXEC fail, if a transaction is open.
    connection_wrong(c)
    queue_drop(&c.queue)


cdef bint client_reject(Client *c, const char *error) noexcept nogil:
    # Replace the request by an error, which also aborts an open transaction. Return False.
    transaction_abort(c)
    client_answer(c, RESP_REPLY, error)
    return False


cdef inline void client_look_ahead(Client *c, Databases *all, DbPrefetch *a) noexcept nogil:
    # Like db_prefetch_step, for the keys of reads that are not parsed yet.
    cdef const char *key
    cdef size_t key_size, length
    cdef const char *here = c.input.data + c.input.start
    cdef Store *store = all.of[c.database]
    cdef uint32_t slots = 1, entries = 1
    a.end = c.input.data + c.input.end
    if not here <= a.next < a.end:
        a.next = here
        a.slots = a.entries = 0
        slots, entries = FDB_AHEAD_SLOTS, FDB_AHEAD_ENTRIES
    while slots:
        length = resp_peek(a.next, <size_t>(a.end - a.next), store.mask >= FDB_CACHED_SLOTS, &key, &key_size)
        if not length:
            break
        db_prefetch_slot(a, store, key, key_size)
        a.next += length
        slots -= 1
    while entries:
        db_prefetch_entry(a)
        entries -= 1


# Memory.
cdef Client *client_new(ReplicaState *replica, uint32_t id, uint32_t peer, uint64_t stream) noexcept nogil:
    # Add a client of this replica, or one that `peer` forwards.
    cdef Client *c = <Client *>memory_zeroed(sizeof(Client))
    debug_expect(peer <= REPLICAS_MAX, b"the origin of a stream must be a replica")
    c.refs = 1
    c.counts = &replica.counts
    c.id = id
    c.peer = peer
    c.stream.id = stream
    c.request.kind = RESP_NOTHING
    c.resp = 2
    c.active_at = replica.now
    resp_init(&c.parser, 0, 0)   # the limits depend on the login
    c.packs = peer > 0
    access_log_in(replica, c, LOGIN_UNNAMED if peer else LOGIN_ANONYMOUS, STRANGER_US)
    clients_set(&replica.forwarded[peer] if peer else &replica.clients, id, c)
    return c


cdef inline void client_limit_sizes(const Settings *s, Client *c) noexcept nogil:
    # A stranger has a lower limit, and a forwarded transaction may be longer than any request.
    c.parser.value_bytes_max, c.parser.request_bytes_max = s.value_bytes_max, s.request_bytes_max
    if c.peer:
        c.parser.request_bytes_max = u64_max(
            s.request_bytes_max, resp_parts_bytes_max(s.value_bytes_max) + (FORWARDED_BYTES_MAX - PARTS_BYTES_MAX))
    elif c.grant == NULL:
        c.parser.value_bytes_max = u64_min(s.value_bytes_max, STRANGER_BULK_BYTES_MAX)


cdef inline uint64_t client_bytes(const Client *c) noexcept nogil:
    # Return the bytes buffered for the client. Both cores compute the same number.
    cdef uint64_t bytes = buf_size(&c.input) + buf_size(&c.output) + buf_size(&c.stream.outbox)
    bytes += buf_size(&c.queue.op) + buf_size(&c.queue.commands) + buf_size(&c.queue.watched) + buf_size(&c.queue.late)
    bytes += buf_size(&c.held) + c.step.known.end
    bytes += buf_size(&c.queue.recalled) + buf_size(&c.pushes) + buf_size(&c.stream.kept) + buf_size(&c.stream.own)
    if c.parser.left or c.request.kind != RESP_NOTHING or c.connection == CONNECTION_CALLING:
        bytes += <uint64_t>ARGUMENT_BYTES * c.parser.argc
    if c.request.kind != RESP_NOTHING:
        bytes += request_size(c) + c.waiter_bytes
    return bytes


cdef inline uint64_t client_unread_bytes(Client *c) noexcept nogil:
    # Return the bytes of replies that the client has not read, here and on their way.
    return buf_size(&c.output) + c.stream.sent_bytes - c.stream.read_bytes


cdef void client_shrink(Client *c) noexcept nogil:
    # Free memory that only a large request or a long reply needed.
    buf_rest(&c.input, IDLE_BYTES)
    buf_rest(&c.output, IDLE_BYTES)
    buf_rest(&c.stream.outbox, IDLE_BYTES)
    if c.request.kind == RESP_NOTHING and c.connection != CONNECTION_CALLING:
        if c.request.data.capacity > IDLE_BYTES:
            buf_trim(&c.request.data, IDLE_BYTES)
        resp_rest(&c.parser)


cdef inline void queue_drop(Queue *q) noexcept nogil:
    # Drop everything since MULTI.
    buf_trim(&q.op, IDLE_BYTES)
    buf_trim(&q.commands, IDLE_BYTES)


cdef inline void queue_drop_late(Queue *q) noexcept nogil:
    buf_leave(&q.late)
    q.is_withheld = False


cdef inline void queue_drop_recalled(Queue *q) noexcept nogil:
    buf_leave(&q.recalled)
    q.recalled_count = 0


cdef inline void queue_empty(Queue *q) noexcept nogil:
    buf_leave(&q.op)
    buf_leave(&q.commands)
    buf_leave(&q.watched)
    q.watching = 0


cdef void client_drop_requests(Client *c) noexcept nogil:
    # Drop all requests that are not executed or sent yet.
    debug_expect(not connection_hears(c) or not c.refs, b"only a closing connection drops its requests")
    resp_forget(&c.parser)
    buf_leave(&c.request.data)
    buf_leave(&c.input)
    buf_leave(&c.pushes)
    buf_leave(&c.stream.outbox)
    unanswered_release_all(&c.stream)
    queue_empty(&c.queue)
    queue_drop_recalled(&c.queue)
    queue_drop_late(&c.queue)
    c.request.consume = c.stream.unsent = 0
    c.request.kind = RESP_NOTHING


cdef void client_empty(Client *c) noexcept nogil:
    # Free the buffers of a client that is gone. Hooks may still refer to it.
    expect(c.connection == CONNECTION_GONE or not c.refs, b"only a client that is gone frees its buffers")
    client_drop_requests(c)
    resp_free(&c.parser)
    buf_leave(&c.output)
    buf_leave(&c.held)
    buf_leave(&c.step.known)


cdef inline void client_unref(Client *c) noexcept nogil:
    expect(c.refs > 0, b"a client's reference count must be positive")
    c.refs -= 1
    if not c.refs:
        client_empty(c)
        free(c)


cdef inline void client_account(ReplicaState *replica, Client *c) noexcept nogil:
    # Update the client's share of clients_bytes.
    cdef uint64_t bytes = client_bytes(c) + c.driver_bytes if c.connection != CONNECTION_GONE else 0
    replica.clients_bytes += bytes - c.accounted
    c.accounted = bytes


cdef void replica_forget(ReplicaState *replica, Client *c) noexcept nogil:
    # The client is gone. Lists and hooks that still refer to it find it empty.
    connection_gone(c)
    blocking_drop(replica, c)
    client_empty(c)
    client_account(replica, c)


cdef void replica_complain(ReplicaState *replica, Client *c, uint32_t what) noexcept nogil:
    cdef Complaint complaint
    complaint.conn = COMPLAINT_FORWARDED if c.peer else c.id
    complaint.what = what
    replica.counts.refusals[refusal_table.client_memory] += what == COMPLAINT_UNTAKEN
    replica.counts.refusals[refusal_table.clients_memory] += what == COMPLAINT_CROWDED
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
    debug_expect(c == NULL or c.id == id, b"a client's slot must match its id")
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
    expect((clients.items == NULL) == (clients.capacity == 0), b"a table of clients must match its capacity")
    for i in range(clients.capacity):
        if clients.items[i] != NULL:
            client_unref(clients.items[i])
    free(clients.items)
    clients.items = NULL
    clients.capacity = 0


cdef inline void client_touch(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_TOUCHED and c.connection != CONNECTION_GONE:
        c.lists |= IN_TOUCHED
        client_push(&replica.forwarded_touched if c.peer else &replica.local_touched, c)


# Scheduling: clients run in order, until the work of a turn is used up.
cdef bint replica_is_busy(ReplicaState *replica) noexcept nogil:
    # Whether enough was done for now. The rest continues in the next turn, in order.
    return replica.work >= replica.settings.work_max


cdef inline void replica_charge(ReplicaState *replica, uint64_t work) noexcept nogil:
    replica.work += work
    replica.effort += work


cdef void replica_queue(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_READY:
        c.lists |= IN_READY
        client_push(&replica.ready, c)


cdef inline bint request_park(ReplicaState *replica, Client *c, uint8_t reason) noexcept nogil:
    # Let the client's request wait until request_wake, or the next turn. Return False, as a stage does for that.
    debug_expect(reason != WAITS_REPLIES, b"a request that waits for replies is woken by them, and is not parked")
    c.request.waits = reason
    if reason == WAITS_TURN:
        client_push(&replica.waiting, c)
    return False


cdef inline void request_wake(ReplicaState *replica, Client *c) noexcept nogil:
    # Let a parked request pass its stages again.
    c.request.waits = WAITS_REPLIES
    replica_queue(replica, c)


cdef void replica_retry_waiting(ReplicaState *replica) noexcept nogil:
    cdef Client *c = client_pop(&replica.waiting)
    debug_expect(not replica.ahead, b"waiting clients must not overtake ready ones")
    while c != NULL:
        replica_queue(replica, c)   # it may wait for something else by now
        client_unref(c)
        c = client_pop(&replica.waiting)
    replica.ahead = buf_size(&replica.ready) // sizeof(Client *)
