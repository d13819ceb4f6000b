# Limits the memory that clients use, and ends the connections that exceed it.

cdef enum:
    IDLE_US = 1_000_000  # between two searches for idle clients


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


cdef void replica_overfed(ReplicaState *replica, Client *c) noexcept nogil:
    # The client neither takes its replies nor stops sending requests.
    if not connection_hears(c):
        return
    replica_complain(replica, c, COMPLAINT_UNTAKEN)
    replica_hang_up(replica, c)
    if c.pending or c.forwarded:
        client_fail_unknown(replica, c, NOT_TAKEN)
    else:
        if c.sending == SENDING_FREE:
            client_write(c, ERR_NOT_DONE[NOT_TAKEN], strlen(ERR_NOT_DONE[NOT_TAKEN]))
        replica_close(replica, c, NOT_TAKEN)
    replica_drop_input(replica, c)


cdef void replica_drop_input(ReplicaState *replica, Client *c) noexcept nogil:
    # Drop the input of a connection that ends.
    debug_expect(not connection_hears(c), b"requests are dropped that wait for an answer")
    buf_leave(&c.input)
    buf_leave(&c.outbox)
    buf_leave(&c.data)
    resp_forget(&c.parser)
    queue_empty(&c.queue)
    c.outbox_count = 0
    c.consume = 0
    c.kind = RESP_NOTHING
    replica_weigh(replica, c)


cdef void replica_relieve(ReplicaState *replica) noexcept nogil:
    # End the connections that use most memory, until there is room.
    cdef uint32_t left = EVICTIONS_MAX
    cdef uint32_t peer
    cdef Client *c
    while left and replica.clients_bytes > replica.settings.clients_bytes_max:
        left -= 1
        c = clients_largest(&replica.clients, NULL)
        for peer in range(1, replica.settings.log.replicas + 1):
            c = clients_largest(&replica.streams[peer], c)
        if c == NULL:
            return
        replica_complain(replica, c, COMPLAINT_CROWDED)
        replica_cut(replica, c)


cdef void replica_cut(ReplicaState *replica, Client *c) noexcept nogil:
    # End a connection at once, whatever its client waits for.
    replica_hang_up(replica, c)
    client_drop_replies(c)
    replica_close(replica, c, CUT_OFF)
    replica_drop_input(replica, c)


cdef Client *clients_largest(Clients *clients, Client *largest) noexcept nogil:
    # Return the client that uses most memory, or `largest` if that uses more.
    cdef Client *c
    cdef uint32_t i
    for i in range(clients.capacity):
        c = clients.items[i]
        if c != NULL and c.counted:
            if largest == NULL or c.counted > largest.counted:
                largest = c
    return largest


cdef void replica_end_idle(ReplicaState *replica) noexcept nogil:
    # Like Redis's `timeout`: end clients that neither send nor take anything, and wait for nothing.
    cdef Client *c
    cdef uint32_t i
    if not replica.idle_us or replica.now < replica.idle_at:
        return
    replica.idle_at = replica.now + IDLE_US
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        debug_expect(c == NULL or replica.now >= c.active_at, b"a client was active later than now")
        if c != NULL and replica.now - c.active_at > replica.idle_us and connection_finish(c):
            client_mark_ready(replica, c)


cdef void replica_growths(ReplicaState *replica, Growths *growths) noexcept nogil:
    # Find what may be applied before the next operation.
    cdef uint64_t instance
    cdef Batch *b
    growths.count = 0
    if log_applied(&replica.log) < replica.late_until:
        db_growths_add(growths, &replica.late)
    for instance in range(log_applied(&replica.log) + 1, log_proposed(&replica.log) + 1):
        b = replica.flights[instance % SLOTS]
        if b != NULL:
            db_growths_add(growths, &b.growth)
    db_growths_add(growths, &replica.open.growth)


cdef void replica_note_growth(ReplicaState *replica, const Client *c) noexcept nogil:
    # Note what the client's write may do, which was added to the open batch.
    cdef Growths growths
    growths.count = 0
    if db_op_has(c.data.data, LENGTHENS):   # of these, some depend on what others do
        replica_growths(replica, &growths)
    db_growth_note(&replica.dbs, c.data.data, &replica.open.growth, &growths)


cdef void replica_keep_growth(ReplicaState *replica, const Batch *b) noexcept nogil:
    # No client waits for this batch any more, but its value can still be chosen.
    expect(b.sealed_us > 0, b"a batch that was not proposed can be chosen")
    if log_applied(&replica.log) >= replica.late_until:
        db_growth_free(&replica.late)
    replica.late_until = u64_max(replica.late_until, b.instance)
    db_growth_join(&replica.late, &b.growth)


cdef uint64_t replica_reply_bound(ReplicaState *replica, const Client *c) noexcept nogil:
    # Return an upper bound for the reply to the client's request, whatever is applied before.
    cdef Growths growths
    replica_growths(replica, &growths)
    return db_reply_bound(&replica.dbs, c.data.data, &growths)
