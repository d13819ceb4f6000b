# The functions that an edge may call. _core.pxd documents them.

# Clients.
cdef void replica_client_open(ReplicaState *replica, uint32_t conn) noexcept nogil:
    client_new(replica, conn, 0, 0)
    replica.clients_count += 1


cdef enum:
    READ_BYTES_MIN = 16 << 10  # of space for a client's next bytes
    READ_GROWTH = 16           # its input grows at most by this factor at once
    EXPECTED_BYTES = 192       # that are prefetched of each of its buffers


cdef inline void client_reserve_input(Client *c, size_t room) noexcept nogil:
    # Space for the rest of a long argument saves copies and calls. A client that only announces one gets little.
    cdef size_t size = buf_size(&c.input)
    if c.input.capacity - c.input.end < room:
        buf_reserve(&c.input, u64_max(room, u64_min(resp_missing(&c.parser, size), (READ_GROWTH - 1) * size)))


cdef char *replica_client_space(ReplicaState *replica, uint32_t conn, size_t *room) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    client_reserve_input(c, READ_BYTES_MIN)
    room[0] = c.input.capacity - c.input.end
    return c.input.data + c.input.end


cdef void replica_client_copy(ReplicaState *replica, uint32_t conn, const char *data, size_t size) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    client_reserve_input(c, size)
    memcpy(c.input.data + c.input.end, data, size)


cdef void replica_client_prefetch(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef const char *c = <const char *>replica.clients.items[conn]
    cdef size_t at
    for at in range(0, sizeof(Client), 64):
        db_prefetch(c + at)


cdef void replica_client_expect(ReplicaState *replica, uint32_t conn, const char *data, size_t size) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    cdef Store *store = replica.dbs.of[c.database]
    cdef DbPrefetch *ahead = &replica.expected
    cdef const char *key
    cdef size_t key_size, at
    for at in range(0, EXPECTED_BYTES, 64):
        db_prefetch(c.input.data + c.input.end + at)
        db_prefetch(c.output.data + c.output.end + at)
        db_prefetch(c.request.data.data + at)
    db_prefetch(c.parser.args)
    if store.mask >= FDB_CACHED_SLOTS and resp_peek(data, size, True, &key, &key_size):
        db_prefetch_slot(ahead, store, key, key_size)
        if ahead.slots - ahead.entries > FDB_AHEAD_ENTRIES:
            db_prefetch_entry(ahead)


cdef void replica_expect_no_more(ReplicaState *replica) noexcept nogil:
    db_prefetch_entry(&replica.expected)


cdef void replica_client_fed(ReplicaState *replica, uint32_t conn, size_t size) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    c.input.end += size
    replica_fed(replica, c, size)


cdef inline void replica_fed(ReplicaState *replica, Client *c, size_t size) noexcept nogil:
    expect(c.input.end <= c.input.capacity, b"received bytes must fit the input buffer")
    c.active_at = replica.now
    if c.connection == CONNECTION_OPEN:   # else earlier requests have not begun
        c.arrived_at = replica.now
    c.unindexed += size
    c.pipeline_bytes += size
    replica.counts.bytes_in += size
    replica_charge(replica, size)
    if size >= BACKLOG_BYTES:
        deadlines_note_backlog(replica, c)
    replica_run_fed(replica, c)
    client_account(replica, c)
    if buf_size(&c.input) - c.request.consume > replica.settings.client_bytes_max:
        if c.connection != CONNECTION_CALLING:
            replica_end_unread(replica, c)


cdef inline void replica_run_fed(ReplicaState *replica, Client *c) noexcept nogil:
    if connection_waits(c) or c.lists & IN_READY:
        return
    if log_holds_sub_lease(&replica.log):   # a read index needs a clock that was sampled after the request came
        replica_queue(replica, c)
    else:
        replica_run(replica, c)


cdef void replica_client_end(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    deadlines_note_hang_up(replica, c)
    connection_end(c)
    if c.waiter != NULL:
        replica_queue(replica, c)
    replica_run_fed(replica, c)


cdef void replica_client_close(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    expect(c != NULL and replica.clients_count > 0, b"only an open connection can be closed")
    deadlines_note_closed(replica, c)
    forward_hang_up(replica, c)
    replica_forget(replica, c)
    clients_set(&replica.clients, conn, NULL)
    replica.clients_count -= 1


cdef bint replica_client_wants(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    cdef size_t limit = STALLED_BYTES_MAX
    if connection_ends(c) or c.receiving == RECEIVING_ENDED:
        return False
    if c.connection == CONNECTION_OPEN:
        limit += replica.settings.request_bytes_max + INLINE_BYTES_MAX
    elif buf_size(&c.output) and c.sending != SENDING_HELD and c.connection != CONNECTION_CALLING:
        return True   # it may send everything before it reads a reply; replica_fed has the limit
    elif db_unlikely(c.doubted_in != 0):
        limit = u64_max(limit, u64_min(DOUBTED_BYTES_MAX, replica.settings.client_bytes_max // 2))
    return buf_size(&c.input) - c.request.consume < limit


cdef bint replica_client_ends(ReplicaState *replica, uint32_t conn) noexcept nogil:
    return connection_ends(replica.clients.items[conn])


cdef bint replica_client_keep(ReplicaState *replica, uint32_t conn, size_t size) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    c.driver_bytes = 0 if c.is_crowded_out else size
    client_account(replica, c)
    return not (c.is_crowded_out and size)


cdef bint replica_client_closing(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    return c.connection == CONNECTION_CLOSING and c.sending != SENDING_HELD


cdef bint replica_client_awaits(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    return c.batch != NULL and c.pending > 0 and c.hearing == HEARING_ALL and c.waiter == NULL


cdef bint replica_client_calls(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    return c.lists & IN_CALLS != 0 and c.connection == CONNECTION_CALLING


cdef bint replica_client_is_plain(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = clients_get(&replica.clients, conn)
    return c != NULL and c.hearing == HEARING_ALL and c.transaction == TRANSACTION_OUTSIDE


cdef bint replica_client_gets_pushes(ReplicaState *replica, uint32_t conn) noexcept nogil:
    return replica.clients.items[conn].marks != 0


cdef bint replica_client_is_tracked(ReplicaState *replica, uint32_t conn) noexcept nogil:
    return replica.clients.items[conn].marks & MARK_TRACKED != 0


cdef bint replica_client_is_target(ReplicaState *replica, uint32_t conn) noexcept nogil:
    return replica.clients.items[conn].marks & MARK_REDIRECTED != 0


cdef bint replica_client_is_blocked(ReplicaState *replica, uint32_t conn) noexcept nogil:
    return replica.clients.items[conn].waiter != NULL


cdef void replica_client_go_on(ReplicaState *replica, uint32_t conn) noexcept nogil:
    cdef Client *c = clients_get(&replica.clients, conn)
    if c != NULL and c.connection == CONNECTION_OPEN and not log_holds_sub_lease(&replica.log):   # see replica_run_fed
        replica_run(replica, c)


cdef bint replica_is_master(ReplicaState *replica) noexcept nogil:
    return replica_serving(replica)


cdef void replica_role(ReplicaState *replica, Role *role, uint64_t *durable) noexcept nogil:
    cdef LogStatus seen
    cdef uint32_t id
    log_status(&replica.log, &seen)
    role.master, role.last_master = log_master(&replica.log), replica.last_master
    role.applied, role.heard = log_applied(&replica.log), 0
    for id in range(1, log_replicas(&replica.log) + 1):
        if seen.heard[id] and id != replica.settings.log.replica:
            role.heard |= 1 << id
            durable[id] = u64_min(seen.acked[id], role.applied)


cdef uint64_t replica_standing(ReplicaState *replica) noexcept nogil:
    # The counters only grow, so their sum changes with each of them.
    cdef uint64_t counters = replica.dbs.shared.epoch + replica.long_steps.count + log_level(&replica.log)
    counters += log_members_instance(&replica.log)
    return counters << 32 ^ log_standing(&replica.log) << 1 ^ replica_serving(replica)


cdef bint replica_counts_subscribers(ReplicaState *replica) noexcept nogil:
    return replica_serving(replica)


cdef bint replica_touched_next(ReplicaState *replica, uint32_t *conn) noexcept nogil:
    cdef Client *c
    cdef bint alive
    while True:
        c = client_pop(&replica.local_touched)
        if c == NULL:
            return False
        debug_expect(not c.peer, b"the driver must see only local clients")
        c.lists &= ~IN_TOUCHED
        client_account(replica, c)
        conn[0] = c.id
        alive = c.connection != CONNECTION_GONE
        client_unref(c)
        if alive:
            return True


cdef size_t replica_client_output(ReplicaState *replica, uint32_t conn, const char **data) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    if c.sending == SENDING_HELD or replica.dbs.shared.fault != NULL:
        return 0
    if c.hearing != HEARING_ALL and c.unmuted < buf_size(&c.output):
        replica_omit(replica, c)
        client_account(replica, c)
    data[0] = c.output.data + c.output.start
    return buf_size(&c.output)


cdef void replica_client_sent(ReplicaState *replica, uint32_t conn, size_t size) noexcept nogil:
    cdef Client *c = replica.clients.items[conn]
    expect(size <= buf_size(&c.output), b"sent bytes must be within the output")
    buf_take(&c.output, size)
    if c.hearing != HEARING_ALL:
        expect(size <= c.unmuted, b"a muted reply must not be sent")
        c.unmuted -= size
    elif db_unlikely(c.ignores_replies) and size and connection_hears(c):   # last errors say nothing of the client
        c.ignores_replies = False
    c.active_at = replica.now
    replica.counts.bytes_out += size
    client_account(replica, c)
    if not buf_size(&c.output):
        c.is_within_reply = c.sending == SENDING_CUT
        replica_on_drained(replica, c)
    elif size:
        c.is_within_reply = True


cdef bint replica_has_calls(ReplicaState *replica) noexcept nogil:
    return buf_size(&replica.calls) > 0 or tap_has_news(&replica.tap)


cdef bint replica_has_notices(ReplicaState *replica) noexcept nogil:
    return buf_size(&replica.pushes.notices) > 0


cdef bint replica_answer_next(ReplicaState *replica, Answer *answer) noexcept nogil:
    cdef Answers *answers = &replica.answers
    if not answers.count:
        return False
    answer[0] = answers.items[answers.first]
    answers.first = (answers.first + 1) % SLOTS
    answers.count -= 1
    return True


# Peers.
cdef void replica_peer_close(ReplicaState *replica, uint32_t peer, uint32_t channel) noexcept nogil:
    cdef Client *c
    cdef uint32_t i
    expect(0 < peer <= REPLICAS_MAX, b"the peer of a channel must be a replica")
    log_close(&replica.log, peer, channel)
    if channel != 1:
        return
    replica.messages.remind_at = 0   # before clients subscribe there, if it opens now
    for i in range(replica.forwarded[peer].capacity):
        c = replica.forwarded[peer].items[i]
        if c != NULL:
            replica_forget(replica, c)
    clients_drop(&replica.forwarded[peer])
    assembly_drop(&replica.assemblies[peer], replica.assemblies[peer].stream)
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and c.stream.master == peer:
            c.stream.master = 0
            forward_leave(replica, c, CUT_OFF, peer)


# The log.
cdef Log *replica_log(ReplicaState *replica) noexcept nogil:
    return &replica.log


cdef bint log_wants_record(Log *log) noexcept nogil:
    # Whether the driver must record a lease duration or a level.
    return log_lease_duration_wanted(log) or log_level_wanted(log)


cdef uint32_t log_divergence(Log *log, uint64_t *instance) noexcept nogil:
    return log_diverged(log, instance)


cdef bint replica_has_fault(ReplicaState *replica) noexcept nogil:
    return replica.dbs.shared.fault != NULL


cdef bint log_has_parts(Log *log) noexcept nogil:
    return buf_size(log_parts(log)) > 0
