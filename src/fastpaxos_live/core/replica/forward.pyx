# Forwarding: a replica that is not the master sends the requests of a connection to the master, as one numbered stream.
# Requests are never sent twice. If a stream ends, the outcome of unanswered requests is unknown, and the connection
# ends.

cdef const char *FORWARDED = b"FPL.EXEC"   # the name of a forwarded transaction; only other replicas may send it


cdef bint replica_on_frame(void *self, uint32_t peer, const Head *h, const char *payload, size_t size) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef Client *c
    expect(0 < peer <= REPLICAS_MAX, b"a frame comes from no replica")
    if h.type == STREAM_DATA:
        # A request has more than one byte.
        if h.instance > size or not 2 <= h.flags & 15 <= 3 or <uint32_t>h.extra >= <uint32_t>STREAMS_MAX:
            return False
        replica_on_forward(replica, peer, h, payload, size)
    elif h.type == STREAM_REPLIES:
        replica_on_replies(replica, peer, h, payload, size)
    elif h.type == COMPARE:
        compare_on_frame(replica, peer, h)
    elif h.type == STREAM_RESET:
        c = clients_get(&replica.streams[peer], <uint32_t>h.extra)
        if c != NULL and c.stream == h.extra:
            replica_forget(replica, c)   # keep its place: a late frame must not start it again
    elif h.type == STREAM_WINDOW:
        c = clients_get(&replica.streams[peer], <uint32_t>h.extra)
        if c != NULL and c.stream == h.extra:
            c.taken = u64_max(c.taken, u64_min(h.sent, c.shipped))
            if c.connection == CONNECTION_FULL:
                replica_queue(replica, c)
    return True


cdef void replica_send_streams(ReplicaState *replica) noexcept nogil:
    # Once a turn, retry frames that wait for room in a channel: first reports and requests to the master, then replies.
    cdef size_t count = buf_size(&replica.posts) // sizeof(Client *)
    cdef Buf served   # these come last in the next turn, so that long replies share a channel
    cdef uint64_t shipped
    cdef Client *c
    memset(&served, 0, sizeof(served))
    while count:
        count -= 1
        c = client_pop(&replica.posts)
        c.lists &= ~IN_POSTS
        if connection_hears(c):
            replica_report(replica, c)
            if c.outbox_count:
                replica_post(replica, c)
        client_unref(c)
    count = buf_size(&replica.streams_ready) // sizeof(Client *)
    while count:
        count -= 1
        c = client_pop(&replica.streams_ready)
        c.lists &= ~IN_TOUCHED
        debug_expect(c.peer > 0, b"replies to a client of its own go to another replica")
        shipped = c.shipped
        if c.sending != SENDING_HELD and not replica_send_replies(replica, c):
            if c.shipped == shipped:
                client_mark_ready(replica, c)
            else:
                client_push(&served, c)
        replica_weigh(replica, c)
        client_unref(c)
    while buf_size(&served):
        c = client_pop(&served)
        client_mark_ready(replica, c)
        client_unref(c)
    buf_free(&served)


# At the origin.
cdef bint replica_forward(ReplicaState *replica, Client *c, uint32_t master) noexcept nogil:
    cdef bint busy = c.forwarded or c.outbox_count
    cdef const char *data
    cdef size_t before
    cdef uint32_t i
    debug_expect(master != replica.settings.log.replica, b"requests are forwarded to the replica itself")
    if c.forward_peer != master:
        if busy:
            return False
        replica_hang_up(replica, c)
        replica.stream_generation += 1
        c.stream = replica.stream_generation << 32 | c.id
        c.forward_peer = master
        c.forward_seq = c.answered = c.received = c.reported = 0
    if busy and c.forward_bytes > FORWARD_BYTES_MAX:
        return False
    if not busy:
        c.forward_at = replica.now
    before = buf_size(&c.outbox)
    data = c.input.data + c.input.start
    if client_is_exec(c):
        transaction_pack(c)
    else:
        reply_number(&c.outbox, b'*', c.parser.argc)
        for i in range(c.parser.argc):
            reply_bulk(&c.outbox, resp_arg(&c.parser, data, i), c.parser.args[i].size)
    c.outbox_count += 1
    c.forward_bytes += buf_size(&c.outbox) - before
    if c.kind == RESP_WATCH and not c.queue.away:
        c.queue.away = c.stream
    return True


cdef void transaction_pack(Client *c) noexcept nogil:
    # Add the transaction to the requests for another replica. No argument is too long for a request.
    cdef size_t at = 0, size = buf_size(&c.data), most = c.parser.value_bytes_max, part
    debug_expect(client_is_exec(c), b"another request is forwarded as a transaction")
    reply_number(&c.outbox, b'*', <int64_t>(1 + (size + most - 1) // most))
    reply_bulk(&c.outbox, FORWARDED, strlen(FORWARDED))
    while at < size:
        part = u64_min(size - at, most)
        reply_bulk(&c.outbox, c.data.data + at, part)
        at += part


cdef void replica_forward_outbox(ReplicaState *replica, Client *c) noexcept nogil:
    # Send the requests that replica_forward collected, as soon as the channel has room.
    if c.outbox_count and not c.lists & IN_POSTS and connection_hears(c):
        replica_post(replica, c)


cdef void replica_post(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Head h = log_head(&replica.log, STREAM_DATA, c.forward_seq)
    debug_expect(c.outbox_count > 0, b"nothing is forwarded")
    h.instance = c.outbox_count
    h.flags = <uint8_t>(<uint32_t>c.resp | c.database << 4)
    h.extra = c.stream
    if not log_offer(&replica.log, c.forward_peer, 1, &h, c.outbox.data + c.outbox.start, buf_size(&c.outbox)):
        replica_wait_to_post(replica, c)
        return
    if not c.forwarded:
        c.forward_at = replica.now
    c.forward_seq += c.outbox_count
    c.forwarded += c.outbox_count
    c.outbox_count = 0
    buf_trim(&c.outbox, IDLE_BYTES)


cdef inline void replica_wait_to_post(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_POSTS:
        c.lists |= IN_POSTS
        client_push(&replica.posts, c)


cdef inline bint replica_must_report(Client *c) noexcept nogil:
    # The master sends at most OUTPUT_BYTES_MAX of replies ahead of those that the client has taken.
    return c.forward_peer and not buf_size(&c.output) and c.received - c.reported >= OUTPUT_BYTES_MAX // 4


cdef void replica_report(ReplicaState *replica, Client *c) noexcept nogil:
    # Report to the master now and then how much the client has taken, as soon as the channel has room.
    cdef Head h
    debug_expect(c.received >= c.reported, b"more was told as taken than came")
    if not replica_must_report(c):
        return
    h = log_head(&replica.log, STREAM_WINDOW, 0)
    h.sent = c.received
    h.extra = c.stream
    if log_offer(&replica.log, c.forward_peer, 1, &h, NULL, 0):
        c.reported = c.received
    else:
        replica_wait_to_post(replica, c)


cdef void replica_on_replies(
    ReplicaState *replica, uint32_t peer, const Head *h, const char *payload, size_t size
) noexcept nogil:
    cdef Client *c = clients_get(&replica.clients, <uint32_t>h.extra)
    if c == NULL or c.stream != h.extra or c.forward_peer != peer or not connection_hears(c):
        return
    debug_expect(not c.peer, b"another replica answers what it forwarded itself")
    if h.number < c.answered:
        return
    if h.number > c.answered or h.sent != c.received or h.instance > c.forwarded or (size and not c.forwarded):
        replica_end_stream(replica, c, CUT_OFF)
        return
    client_relay(c, payload, size, <uint32_t>h.instance)
    c.received += size
    c.answered += h.instance
    c.forwarded -= h.instance
    c.forward_at = replica.now
    client_mark_ready(replica, c)
    if h.flags:
        c.forward_peer = 0   # the master ended the stream: no reset is needed
        replica_end_stream(replica, c, min(h.flags - 1, CUT_OFF))
    client_resume(replica, c)


cdef inline void client_relay(Client *c, const char *payload, size_t size, uint32_t count) noexcept nogil:
    # Add replies that another replica wrote: the last bytes of `count` replies, and perhaps the beginning of another.
    debug_expect(count <= c.forwarded, b"more replies come than requests were forwarded")
    client_hear(c, payload, size)
    buf_add(&c.output, payload, size)
    c.replies += count
    if count:
        connection_whole(c)
    elif size:
        connection_part(c)


cdef void replica_follow(ReplicaState *replica) noexcept nogil:
    # End the streams to a replica that is no longer followed.
    cdef uint32_t leader = log_leader(&replica.log)
    cdef Client *c
    cdef uint32_t i
    expect(leader <= replica.settings.log.replicas, b"the leader is no replica of the cell")
    if leader == replica.leader:
        return
    replica.leader = leader
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and c.forward_peer and c.forward_peer != leader:
            replica_end_stream(replica, c, CHANGED)


cdef void replica_time_out_streams(ReplicaState *replica, uint64_t limit) noexcept nogil:
    cdef Client *c
    cdef uint32_t i
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and (c.forwarded or c.outbox_count) and replica.now - c.forward_at > limit:
            replica_end_stream(replica, c, LATE)


cdef void replica_end_stream(ReplicaState *replica, Client *c, int reason) noexcept nogil:
    # The outcome of requests that were sent is unknown. The others were not executed.
    cdef uint32_t unsent = c.outbox_count
    expect(reason < FULL, b"a stream ends for a reason that nothing can be said of")
    replica_hang_up(replica, c)
    c.outbox_count = 0
    buf_leave(&c.outbox)
    if c.forwarded:
        client_fail_unknown(replica, c, reason)
    elif unsent:
        replica_not_done(replica, c, unsent, reason)


cdef void replica_not_done(ReplicaState *replica, Client *c, uint32_t count, int reason) noexcept nogil:
    # Answer the next `count` requests, which no other replica has seen.
    cdef uint32_t _
    for _ in range(count):
        client_write(c, ERR_NOT_DONE[reason], strlen(ERR_NOT_DONE[reason]))
    client_mark_ready(replica, c)
    client_resume(replica, c)


cdef void replica_hang_up(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Head h
    debug_expect(not c.peer or not c.forward_peer, b"what another replica forwards is forwarded again")
    if c.forward_peer:
        h = log_head(&replica.log, STREAM_RESET, 0)
        h.extra = c.stream
        log_send(&replica.log, c.forward_peer, 1, &h, NULL, 0)
        c.forward_peer = 0


# At the master.
cdef void replica_on_forward(
    ReplicaState *replica, uint32_t peer, const Head *h, const char *payload, size_t size
) noexcept nogil:
    # A stream begins with request 0 and has no gaps. Repeated requests are ignored.
    cdef uint32_t id = <uint32_t>h.extra
    cdef Client *c = clients_get(&replica.streams[peer], id)
    if c == NULL or c.stream < h.extra:
        if c != NULL:
            replica_forget(replica, c)
        c = replica_client_new(replica, id, peer, h.extra)
        clients_set(&replica.streams[peer], id, c)
    debug_expect(c.id == id and c.peer == peer, b"a stream has the place of another one")
    if c.stream != h.extra or not connection_hears(c) or h.number < c.expected:
        return
    if h.number > c.expected:
        replica_close(replica, c, CUT_OFF)
        return
    c.expected += h.instance
    c.resp = h.flags & 15
    c.database = h.flags >> 4
    buf_add(&c.input, payload, size)
    replica_weigh(replica, c)
    if not connection_waits(c):
        replica_queue(replica, c)   # never at once: clients of a peer must not use up the turn of those connected here


cdef bint replica_send_replies(ReplicaState *replica, Client *c) noexcept nogil:
    # Send replies, divided into frames; only the last frame counts them. Return False if the channel is full. Long
    # replies wait here instead of in the channel, so that short ones can overtake them.
    cdef Head h
    cdef size_t size
    cdef bint last, is_bulk
    expect(c.sending != SENDING_HELD, b"a reply leaves before its lease check")
    while c.connection != CONNECTION_GONE and (buf_size(&c.output) or c.connection == CONNECTION_CLOSING):
        size = buf_size(&c.output)
        is_bulk = size > REPLIES_BULK_BYTES
        if is_bulk and not log_takes_bulk(&replica.log, c.peer):
            return False
        last = size <= REPLIES_BYTES_MAX
        if not last:
            size = REPLIES_BYTES_MAX
        h = log_head(&replica.log, STREAM_REPLIES, c.answered)
        h.instance = c.replies if last else 0
        h.sent = c.shipped
        h.flags = <uint8_t>(1 + c.reason) if last and c.connection == CONNECTION_CLOSING else 0
        h.extra = c.stream
        if not log_offer(&replica.log, c.peer, 1, &h, c.output.data + c.output.start, size):
            return False
        if is_bulk:
            log_note_bulk(&replica.log, c.peer)
        buf_take(&c.output, size)
        c.shipped += size
        if last:
            c.answered += c.replies
            c.replies = 0
            buf_trim(&c.output, IDLE_BYTES)
            if c.connection == CONNECTION_CLOSING:
                replica_forget(replica, c)   # keep its place
    return True


cdef bint keys_announce(ReplicaState *replica, const Client *c) noexcept nogil:
    # Send a frame without replies, or the replica that forwards the request would give up after write_timeout.
    cdef Head h = log_head(&replica.log, STREAM_REPLIES, c.answered)
    h.sent = c.shipped
    h.extra = c.stream
    return log_offer(&replica.log, c.peer, 1, &h, NULL, 0)
