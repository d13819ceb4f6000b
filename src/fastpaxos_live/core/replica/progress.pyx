# Schedules the clients: each has its turn in order, until the work of a turn is used up.

cdef bint replica_is_busy(ReplicaState *replica) noexcept nogil:
    # Whether enough was done for now. The rest continues in the next turn, in order.
    return replica.work >= replica.settings.work_max


cdef inline void replica_worked(ReplicaState *replica, uint64_t work) noexcept nogil:
    replica.work += work
    replica.effort += work


cdef void replica_progress(ReplicaState *replica) noexcept nogil:
    # Retry the waiting clients once all that were ready have had their turn. Earlier, the two groups would alternate
    # forever; later, a client that always has more requests would take every turn.
    cdef Client *c
    replica.work = 0
    if not replica.ahead:
        replica_resume_waiting(replica)
    while True:
        while not replica_is_busy(replica):
            c = client_pop(&replica.ready)
            if c == NULL:
                break
            debug_expect(c.lists & IN_READY, b"a client has a turn for which it did not stand in line")
            c.lists &= ~IN_READY
            if replica.ahead:
                replica.ahead -= 1
            replica_run(replica, c)
            client_unref(c)
        if not replica_seal(replica) or not buf_size(&replica.waiting) or replica_is_busy(replica):
            return
        replica_resume_waiting(replica)


cdef void replica_resume_waiting(ReplicaState *replica) noexcept nogil:
    cdef Client *c = client_pop(&replica.waiting)
    debug_expect(not replica.ahead, b"who waits overtakes who was ready before")
    while c != NULL:
        replica_queue(replica, c)
        client_unref(c)
        c = client_pop(&replica.waiting)
    replica.ahead = buf_size(&replica.ready) // sizeof(Client *)


cdef void replica_queue(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_READY:
        c.lists |= IN_READY
        client_push(&replica.ready, c)


cdef inline void client_mark_ready(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_TOUCHED and c.connection != CONNECTION_GONE:
        c.lists |= IN_TOUCHED
        client_push(&replica.streams_ready if c.peer else &replica.clients_ready, c)
