# Checks at the end of each turn that the clients, lists and batches of a replica are consistent. Only debugging builds
# run them: the cost grows with the number of clients and hooks.
from libc.stdlib cimport getenv
from libc.string cimport strcmp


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
        expect(items[i].refs > 0, b"a listed client must be alive")
        items[i].places += 1
        if items[i].connection == CONNECTION_GONE:
            continue   # it may have left its table, so check_begin did not reset it
        # A client whose wait was cut short may be in `waiting` twice; for all other lists a flag prevents that.
        expect(not items[i].listed & bit or bit == IN_WAITING, b"a client must be in a list at most once")
        items[i].listed |= bit


cdef void check_batch(const Batch *b) noexcept nogil:
    cdef Hook *hooks = batch_hooks(b)
    cdef size_t i, used = 0
    for i in range(batch_hook_count(b)):
        expect(hooks[i].client.refs > 0, b"a hook's client must be alive")
        if hooks[i].size:
            expect(hooks[i].offset == used, b"the bytes of hooks must be contiguous")
            used += hooks[i].size
        hooks[i].client.hooked += 1
    expect(used == buf_size(&b.extra), b"all extra bytes of a batch must belong to hooks")


cdef uint64_t check_clients(Clients *clients, uint32_t peer) noexcept nogil:
    # Return the sum of the bytes counted for these clients.
    cdef Client *c
    cdef uint64_t sum = 0
    cdef uint32_t i
    for i in range(clients.capacity):
        c = clients.items[i]
        if c == NULL:
            continue
        expect(c.id == i and c.peer == peer, b"a client's slot must match its origin and id")
        # Between two turns only tables, lists and hooks hold references. The driver uses numbers.
        expect(c.refs == 1 + c.places + c.hooked, b"a client's reference count must match its references")
        sum += c.accounted
        if c.connection == CONNECTION_GONE:
            expect(c.accounted == 0, b"a client that is gone must account for no bytes")
            continue
        check_client(c)
    return sum


cdef bint check_is_parked(const Client *c) noexcept nogil:
    # Whether that for which the request waits will wake it.
    if c.sending == SENDING_HELD:   # the end of the hold does
        return True
    if c.request.waits == WAITS_KEY:
        return c.waiter != NULL and c.waiter.state == WAITER_PARKED
    return c.request.waits == WAITS_UNPAUSE or (c.request.waits != WAITS_REPLIES and c.listed & IN_WAITING != 0)


cdef void check_client(Client *c) noexcept nogil:
    cdef uint32_t at = c.connection
    cdef bint closing = at == CONNECTION_CLOSING
    cdef bint calling = at == CONNECTION_CALLING
    # Requests that were lost with a mastership never get replies, so their connections end.
    expect(c.pending >= c.hooked, b"each hook must be a pending reply")
    expect(c.pending == c.hooked or closing, b"each pending reply must have a hook")
    expect(not host_owed(c) or not host_away(c), b"a client must not wait for both local and forwarded replies")
    expect(c.lists == (c.listed & ~(IN_WAITING | IN_HELD)), b"a client's list bits must match the lists")
    # A call that was dropped with the input of an ending client stays in the list until it is drained.
    expect(calling or closing or not c.listed & IN_CALLS, b"a client in the list of calls must have a call")
    expect(not calling or (c.request.consume > 0 and c.request.kind == RESP_NOTHING), b"a call must have its request")
    expect(not calling or connection_quiet(c), b"a call must have no outstanding requests before it")
    expect(c.sending != SENDING_HELD or c.listed & IN_HELD, b"a client with held replies must be in `held`")
    expect(at != CONNECTION_DELAYED or c.lists & IN_READY, b"a delayed client must be in `ready`")
    expect(not c.stream.unsent or c.lists & IN_BLOCKED or closing, b"unsent requests must be in `blocked`")
    expect(c.waiter == NULL or (connection_hears(c) and c.request.needs & NEEDS_TRIES), b"a waiter needs its request")
    expect(at != CONNECTION_WAITING or c.listed & IN_READY or not connection_quiet(c) or check_is_parked(c),
           b"a waiting client must be queued, have outstanding requests, or be parked")
    expect(at != CONNECTION_FULL or c.lists & IN_READY or client_unread_bytes(c) > 0,
           b"a full connection must have unread replies")
    expect(at != CONNECTION_PUSHING or not connection_quiet(c), b"pushes must wait only for outstanding requests")
    expect(at != CONNECTION_ENDING or not connection_quiet(c), b"an ending connection must have outstanding requests")
    expect(c.hearing != HEARING_SKIPPED or calling or closing or not connection_quiet(c),
           b"a skipped reply must be outstanding")
    expect(c.hearing == HEARING_ALL or c.unmuted <= buf_size(&c.output), b"unmuted bytes must be within the output")
    expect(c.request.consume <= buf_size(&c.input), b"a parsed request must be within the input")


cdef void replica_spoil(ReplicaState *replica) noexcept nogil:
    # Break the invariant that FPL_SPOIL names, so that a test sees the checks fail.
    cdef const char *what = getenv(b"FPL_SPOIL") if DEBUGGING else NULL   # tests know such a build by that name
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
    expect(log_settled(&replica.log), b"the log must have reported all changes by the end of a turn")
    check_begin(&replica.clients)
    for i in range(REPLICAS_MAX + 1):
        check_begin(&replica.forwarded[i])
    check_list(&replica.ready, IN_READY)
    check_list(&replica.waiting, IN_WAITING)
    check_list(&replica.scripts.waiting, IN_WAITING)
    check_list(&replica.room.clients, IN_WAITING)
    check_list(&replica.held, IN_HELD)
    check_list(&replica.blocked, IN_BLOCKED)
    check_list(&replica.local_touched, IN_TOUCHED)
    check_list(&replica.forwarded_touched, IN_TOUCHED)
    check_list(&replica.calls, IN_CALLS)
    for i in range(watchers_count(&replica.watchers)):
        watchers_at(&replica.watchers, i).client.places += 1
    check_batch(replica.open)
    for i in range(SLOTS):
        if replica.in_flight[i] != NULL:
            check_batch(replica.in_flight[i])
    sum = check_clients(&replica.clients, 0)
    for i in range(1, REPLICAS_MAX + 1):
        sum += check_clients(&replica.forwarded[i], i)
    expect(sum == replica.clients_bytes, b"clients_bytes must be the sum over all clients")
