# Checks at the end of each turn that the clients, lists and batches of a replica are consistent. Only debugging builds
# run them: the cost grows with the number of clients and hooks.

cdef enum ListedToo:  # lists that Client.lists does not cover
    IN_WAITING = 64
    IN_HELD = 128


cdef void check_begin(Clients *clients) noexcept nogil:
    cdef uint32_t i
    for i in range(clients.capacity):
        if clients.items[i] != NULL:
            clients.items[i].hooked = clients.items[i].places = clients.items[i].listed = 0


cdef void check_list(const Buf *list, uint32_t bit) noexcept nogil:
    cdef Client **items = <Client **>(list.data + list.start)
    cdef size_t i
    for i in range(buf_size(list) // sizeof(Client *)):
        expect(items[i].refs > 0, b"a list names a client that was freed")
        items[i].places += 1
        if items[i].connection == CONNECTION_GONE:
            continue   # it may have lost its place, so check_begin did not reset it
        # A client whose wait was cut short may be in `waiting` twice; for all other lists a flag prevents that.
        expect(not items[i].listed & bit or bit == IN_WAITING, b"a client stands in a list twice")
        items[i].listed |= bit


cdef void check_batch(const Batch *b) noexcept nogil:
    cdef Hook *hooks = <Hook *>(b.hooks.data + b.hooks.start)
    cdef size_t i, used = 0
    for i in range(buf_size(&b.hooks) // sizeof(Hook)):
        expect(hooks[i].client.refs > 0, b"a hook names a client that was freed")
        if hooks[i].size:
            expect(hooks[i].offset == used, b"two hooks have the same bytes, or bytes belong to none")
            used += hooks[i].size
        hooks[i].client.hooked += 1
    expect(used == buf_size(&b.extra), b"a batch keeps bytes that belong to no hook")


cdef uint64_t check_clients(Clients *clients, uint32_t peer) noexcept nogil:
    # Return the sum of the bytes counted for these clients.
    cdef Client *c
    cdef uint64_t sum = 0
    cdef uint32_t i
    for i in range(clients.capacity):
        c = clients.items[i]
        if c == NULL:
            continue
        expect(c.id == i and c.peer == peer, b"a client stands in another's place")
        # Between two turns only places, lists and hooks hold references. The driver uses numbers.
        expect(c.refs == 1 + c.places + c.hooked, b"a client is not named as often as it has references")
        sum += c.accounted
        if c.connection == CONNECTION_GONE:
            expect(c.accounted == 0, b"something is counted for a client that is gone")
            continue
        check_client(c)
    return sum


cdef void check_client(Client *c) noexcept nogil:
    cdef uint32_t at = c.connection
    cdef bint closing = at == CONNECTION_CLOSING
    cdef bint calling = at == CONNECTION_CALLING
    # Requests that were lost with a mastership never get replies, so their connections end.
    expect(c.pending >= c.hooked, b"a client has places in batches that it does not wait for")
    expect(c.pending == c.hooked or closing, b"a client waits for replies that have no place in a batch")
    expect(not host_owed(c) or not host_away(c), b"a client is owed replies here and elsewhere")
    expect(c.lists == (c.listed & (IN_READY | IN_TOUCHED | IN_BLOCKED | IN_CALLS)), b"a client stands in other lists")
    # A call that was dropped with the input of an ending client stays in the list until it is drained.
    expect(calling or closing or not c.listed & IN_CALLS, b"Python is to answer a client that asks nothing")
    expect(not calling or (c.consume > 0 and c.kind == RESP_NOTHING), b"Python answers a request that is not there")
    expect(not calling or connection_quiet(c), b"Python answers a client that waits for something else")
    expect(c.sending != SENDING_HELD or c.listed & IN_HELD, b"a reply is held that nobody releases")
    expect(at != CONNECTION_DELAYED or c.lists & IN_READY, b"a client whose turn was put off is not in line")
    expect(not c.stream.unsent or c.lists & IN_BLOCKED or closing, b"requests are kept to be sent, and nobody sends them")
    expect(at != CONNECTION_WAITING or c.listed & (IN_READY | IN_WAITING) or not connection_quiet(c),
           b"a client waits for nothing")
    expect(at != CONNECTION_FULL or c.lists & IN_READY or client_unread_bytes(c) > 0,
           b"a client waits until replies are taken that nobody has")
    expect(at != CONNECTION_ENDING or not connection_quiet(c), b"a client waits for its end, and nothing brings it")
    expect(c.hearing != HEARING_SKIPPED or calling or closing or not connection_quiet(c),
           b"a client waits for a reply to be skipped, and none comes")
    expect(c.hearing == HEARING_ALL or c.unmuted <= buf_size(&c.output), b"a client wants more replies than there are")
    expect(c.consume <= buf_size(&c.input), b"a request takes more than came")


cdef void replica_spoil(ReplicaState *replica) noexcept nogil:
    # Break the invariant that FPL_SPOIL names, so that a test sees the checks fail.
    cdef const char *what = getenv(b"FPL_SPOIL")
    cdef Client *c = NULL
    cdef uint32_t i
    if what == NULL:
        return
    for i in range(replica.clients.capacity):
        if replica.clients.items[i] != NULL:
            c = replica.clients.items[i]
    if c == NULL:
        return
    if strcmp(what, b"refs") == 0:
        c.refs += 1
    elif strcmp(what, b"calls") == 0:
        client_push(&replica.calls, c)
    elif strcmp(what, b"given") == 0:
        c.connection = CONNECTION_CALLING   # without a request
    elif strcmp(what, b"pending") == 0:
        c.pending += 1
    elif strcmp(what, b"hooks") == 0:
        batch_hook(replica.open, LITERAL_HOOK, c, 0, NULL, 0)
        c.pending -= 1
        c.connection = CONNECTION_CLOSING   # which excuses only the other direction
    elif strcmp(what, b"bytes") == 0:
        replica.clients_bytes += 1


cdef void replica_check(ReplicaState *replica) noexcept nogil:
    cdef uint32_t i
    cdef uint64_t sum
    replica_spoil(replica)
    expect(log_settled(&replica.log), b"the log has changed, and its replica was not told")
    check_begin(&replica.clients)
    for i in range(REPLICAS_MAX + 1):
        check_begin(&replica.forwarded[i])
    check_list(&replica.ready, IN_READY)
    check_list(&replica.waiting, IN_WAITING)
    check_list(&replica.held, IN_HELD)
    check_list(&replica.blocked, IN_BLOCKED)
    check_list(&replica.local_touched, IN_TOUCHED)
    check_list(&replica.forwarded_touched, IN_TOUCHED)
    check_list(&replica.calls, IN_CALLS)
    check_batch(replica.open)
    for i in range(SLOTS):
        if replica.in_flight[i] != NULL:
            check_batch(replica.in_flight[i])
    sum = check_clients(&replica.clients, 0)
    for i in range(1, REPLICAS_MAX + 1):
        sum += check_clients(&replica.forwarded[i], i)
    expect(sum == replica.clients_bytes, b"what is kept for all clients is not what is kept for each")
