# A replica that is about to stop: it takes no more requests about data, and counts what it still owes. host/drain.py
# has the course of a stop.

cdef struct Backlog:  # see interfaces.Backlog
    uint32_t taken    # connections that wait for an outcome
    uint32_t unsent   # other connections with something to answer or to send


cdef bint replica_refuse_stopping(ReplicaState *replica, Client *c) noexcept nogil:
    # The client of another replica keeps its connection, and will reach the next master. A proxy, and a client that
    # reads no error, learn of the stop from the end of their connections; blocking.pyx closes those of waiters.
    debug_expect(replica.stopping, b"only a replica that stops refuses all requests")
    if not (c.ignores_replies or c.is_bound) or c.waiter != NULL:
        return replica_refuse(replica, c, REPLY_ERR_NOT_DONE[MASTER_CHANGED] if c.peer else REPLY_ERR_STOPPING)
    if connection_quiet(c):   # else its replies give it a turn
        replica_close(replica, c, CLOSED)
    return False


cdef void replica_abandon(ReplicaState *replica) noexcept nogil:
    # See interfaces.ReplicaDriver.abandon_requests.
    cdef Client *c
    cdef uint32_t i
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and connection_hears(c) and (client_open_requests(c) or c.sending == SENDING_HELD):
            replica_close(replica, c, CLOSED)


cdef void backlog_add(Backlog *backlog, const Clients *clients) noexcept nogil:
    cdef Client *c
    cdef uint32_t i
    cdef bint hears
    for i in range(clients.capacity):
        c = clients.items[i]
        if c == NULL or c.connection == CONNECTION_GONE:
            continue
        hears = connection_hears(c)
        if hears and (not connection_quiet(c) or c.sending == SENDING_HELD):
            backlog.taken += 1
        elif buf_size(&c.output) or (hears and (c.connection != CONNECTION_OPEN or c.lists & IN_READY)):
            backlog.unsent += 1


cdef Backlog replica_backlog(ReplicaState *replica) noexcept nogil:
    cdef Backlog backlog = Backlog(0, 0)
    cdef uint32_t peer
    backlog_add(&backlog, &replica.clients)
    for peer in range(1, log_replicas(&replica.log) + 1):
        backlog_add(&backlog, &replica.forwarded[peer])
    return backlog
