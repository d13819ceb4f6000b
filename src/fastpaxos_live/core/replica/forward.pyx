# Forwarding: a replica that is not the master sends the requests of a connection to the master, as one numbered stream.
# If a stream ends with requests unanswered, resuming.pyx may find out from the log what became of them. Otherwise their
# outcome is unknown, and the connection ends.

cdef const char *FORWARDED_EXEC = b"FPL.EXEC"   # the name of a forwarded transaction; only other replicas may send it


cdef bint replica_on_frame(void *self, uint32_t peer, const Head *h, const char *payload, size_t size) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef LoginPair logins = LoginPair(h.commit, 0)
    cdef uint64_t count = h.instance & ~<uint64_t>STREAM_BACKED
    cdef Client *c
    expect(0 < peer <= REPLICAS_MAX, b"the sender of a frame must be a replica")
    c = clients_get(&replica.forwarded[peer], <uint32_t>h.extra)
    if h.type == STREAM_DATA:
        if h.commit == LOGIN_PAIR:
            if size < LOGIN_PAIR_BYTES:
                return False
            size -= LOGIN_PAIR_BYTES
            memcpy(&logins, payload + size, LOGIN_PAIR_BYTES)
        # A request has more than one byte.
        if count > size and count - size > h.sent:
            return False
        if not h.flags & STREAM_UNMARKED and count and not forward_has_record(payload, size):
            return False
        if <uint32_t>h.extra >= <uint32_t>STREAMS_MAX:
            return False
        if count:
            forward_on_requests(replica, peer, h, payload, size, logins)
        else:
            assembly_add(&replica.assemblies[peer], h, payload, size)
        return True
    if h.type == STREAM_WATCHES:
        return handover_on_watches(replica, peer, h, payload, size)
    if h.type == STREAM_RESET:
        assembly_drop(&replica.assemblies[peer], h.extra)
    if h.type == STREAM_REPLIES:
        forward_on_replies(replica, peer, h, payload, size)
    elif h.type == STREAM_WINDOW and not h.extra:   # clients wait at that replica
        replica.pushes.announces_until = replica.now + ANNOUNCE_US
    elif h.type == PUBLISHED:
        return messages_on_frame(replica, peer, h, payload, size)
    elif h.type == RECEIPT:
        return messages_on_receipt(replica, peer, h, size)
    elif h.type == COMPARE:
        compare_on_frame(replica, peer, h)
    elif c != NULL and c.stream.id == h.extra:
        if h.type == STREAM_RESET:
            replica_forget(replica, c)   # its entry stays: late frames must not begin the stream again
        elif h.type == STREAM_WINDOW:
            c.stream.read_bytes = u64_max(c.stream.read_bytes, u64_min(h.sent, c.stream.sent_bytes))
            if c.connection == CONNECTION_FULL:
                replica_queue(replica, c)
    return True


cdef inline bint forward_has_record(const char *payload, size_t size) noexcept nogil:
    return size > STREAM_RECORD_BYTES and xx_u64(payload + size - STREAM_RECORD_BYTES) != 0


cdef inline bint forward_offer(
    ReplicaState *replica, uint32_t peer, Head *h, const char *payload, size_t size
) noexcept nogil:
    # A replica that has become master sends the rest of its streams to itself.
    if db_unlikely(peer == replica.settings.log.replica):
        return replica_on_frame(replica, peer, h, payload, size)
    return log_offer(&replica.log, peer, 1, h, payload, size)


cdef void forward_send_all(ReplicaState *replica) noexcept nogil:
    # Once a turn, retry frames that found a channel full: first requests and reports to the master, then replies.
    cdef size_t count = buf_size(&replica.blocked) // sizeof(Client *)
    cdef Buf served   # these come last in the next turn, so that long requests and replies share a channel
    cdef uint64_t before
    cdef Client *c
    memset(&served, 0, sizeof(served))
    while count:
        count -= 1
        c = client_pop(&replica.blocked)
        c.lists &= ~IN_BLOCKED
        if connection_hears(c):
            if c.stream.unsent and forward_send_requests(replica, c):
                client_push(&served, c)
            else:
                forward_report(replica, c)
        client_unref(c)
    while buf_size(&served):
        c = client_pop(&served)
        forward_block(replica, c)
        forward_report(replica, c)
        client_unref(c)
    count = buf_size(&replica.forwarded_touched) // sizeof(Client *)
    while count:
        count -= 1
        c = client_pop(&replica.forwarded_touched)
        c.lists &= ~IN_TOUCHED
        debug_expect(c.peer > 0, b"only forwarded clients get replies through a peer")
        before = c.stream.sent_bytes
        if c.sending != SENDING_HELD and not forward_send_replies(replica, c):
            if c.stream.sent_bytes == before:
                client_touch(replica, c)
            else:
                client_push(&served, c)
        client_account(replica, c)
        client_unref(c)
    while buf_size(&served):
        c = client_pop(&served)
        client_touch(replica, c)
        client_unref(c)
    buf_free(&served)


# At the origin.
cdef bint replica_forward(ReplicaState *replica, Client *c, uint32_t master) noexcept nogil:
    cdef bint busy = host_away(c)
    cdef size_t before
    debug_expect(master != replica.settings.log.replica, b"a replica must not forward to itself")
    if c.stream.master != master:
        if busy:
            return False
        forward_begin(replica, c, master)
    if busy and c.stream.request_bytes > FORWARD_BYTES_MAX:
        return False
    if not busy:
        c.stream.progress_at, c.stream.has_new_users, c.stream.is_long = replica.now, False, False
        c.stream.number = resuming_number_for(replica, master)
    before = buf_size(&c.stream.outbox)
    if client_is_exec(c):
        transaction_pack(c, request_op(c), request_size(c))
    elif db_unlikely(c.waiter != NULL) and buf_size(&c.waiter.request):
        buf_add(&c.stream.outbox, c.waiter.request.data, buf_size(&c.waiter.request))
    else:
        forward_add_request(c, &c.parser, c.input.data + c.input.start)
    forward_count(c, buf_size(&c.stream.outbox) - before)
    if c.stream.number:
        resuming_keep(c, buf_size(&c.stream.outbox) - before)
    if db_unlikely(c.marks) and c.request.kind != RESP_WATCH:
        pushes_note_operation(replica, c, request_op(c), False)
    c.indexed_at = c.followed = 0
    if c.request.kind == RESP_WATCH and c.queue.watch_stream <= RECALLED:
        c.queue.watch_stream = c.stream.id
    return True


cdef inline void forward_add_request(Client *c, const RespParser *parser, const char *data) noexcept nogil:
    # Add a parsed request to those for another replica.
    cdef uint32_t i
    reply_number(&c.stream.outbox, b'*', parser.argc)
    for i in range(parser.argc):
        reply_bulk(&c.stream.outbox, resp_arg(parser, data, i), parser.args[i].size)


cdef inline void forward_count(Client *c, size_t size) noexcept nogil:
    # A request of that size was added to the outbox.
    if not c.stream.unsent:
        c.stream.database = c.database
    c.stream.unsent += 1
    c.stream.request_bytes += size


cdef void forward_begin(ReplicaState *replica, Client *c, uint32_t master) noexcept nogil:
    debug_expect(not c.stream.unsent and not c.stream.own_count, b"a new stream must not inherit requests or replies")
    forward_hang_up(replica, c)
    replica.stream_generation += 1
    c.stream.id = replica.stream_generation << 32 | c.id
    c.stream.master, c.stream.is_long = master, False
    c.stream.sent = c.stream.answered = c.stream.received_bytes = c.stream.reported_bytes = c.stream.recalled_in = 0


cdef void transaction_pack(Client *c, const char *op, size_t size) noexcept nogil:
    # Add the transaction to the requests for another replica. No argument is too long for a request, even if the
    # master has the lower default.
    cdef size_t at = 0, most = u64_min(c.parser.value_bytes_max, VALUE_BYTES_MAX), part
    debug_expect(MULTIOPS[db_op_code(op)], b"only EXEC is forwarded as a transaction")
    reply_number(&c.stream.outbox, b'*', <int64_t>(1 + (size + most - 1) // most))
    reply_bulk(&c.stream.outbox, FORWARDED_EXEC, strlen(FORWARDED_EXEC))
    while at < size:
        part = u64_min(size - at, most)
        reply_bulk(&c.stream.outbox, op + at, part)
        at += part


cdef void forward_flush(ReplicaState *replica, Client *c) noexcept nogil:
    # Send the requests that replica_forward collected, as soon as the channel takes more.
    if c.stream.unsent and not c.lists & IN_BLOCKED and connection_hears(c):
        if forward_is_bulk(replica, c):
            forward_block(replica, c)   # it takes its turn in forward_send_all
        else:
            forward_send_outbox(replica, c)


cdef inline bint forward_is_bulk(ReplicaState *replica, const Client *c) noexcept nogil:
    cdef bint is_long = buf_size(&c.stream.outbox) > REPLIES_BULK_BYTES or c.stream.id == replica.parted
    return is_long and c.stream.master != replica.settings.log.replica


cdef bint forward_send_requests(ReplicaState *replica, Client *c) noexcept nogil:
    # Return True if a part has left, and the rest waits for the client's next turn.
    cdef bint is_bulk = forward_is_bulk(replica, c), is_part = buf_size(&c.stream.outbox) > REPLIES_BYTES_MAX
    if is_bulk and (is_part and not forward_may_part(replica, c) or not log_takes_bulk(&replica.log, c.stream.master)):
        forward_block(replica, c)
    elif is_bulk and is_part:
        return forward_send_part(replica, c)
    else:
        forward_send_outbox(replica, c)
        if is_bulk and not c.stream.unsent:
            log_note_bulk(&replica.log, c.stream.master)
            client_account(replica, c)
    return False


cdef bint forward_may_part(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether no other stream is between its first part and its last frame. One that ends there is not.
    cdef Client *other = clients_get(&replica.clients, <uint32_t>replica.parted)
    if other == NULL or other == c or other.stream.id != replica.parted:
        return True
    return not (other.stream.unsent and connection_hears(other))


cdef bint forward_offer_data(ReplicaState *replica, Client *c, uint32_t count, size_t size) noexcept nogil:
    # Send the first bytes of the outbox. If the channel is full, return False, and try again in the next turn.
    cdef Head h = log_head(&replica.log, STREAM_DATA, c.stream.sent)
    cdef StreamRecord record = StreamRecord(c.stream.number, replica.resuming.origin)
    cdef LoginPair logins = LoginPair(c.login, c.other_login)
    cdef size_t more = STREAM_RECORD_BYTES if c.stream.number and count else 0
    cdef bint is_sent
    debug_expect(size <= buf_size(&c.stream.outbox), b"a stream's data frame must be within its outbox")
    h.instance = count | STREAM_BACKED if count and log_backs(&replica.log, c.stream.master, c.stream.number) else count
    h.sent = replica.parted_bytes if c.stream.id == replica.parted else 0
    h.flags = <uint8_t>(<uint32_t>c.resp | <uint32_t>c.attempt << 2 | c.stream.database << 4)
    if db_unlikely(c.marks & MARK_TRACKED) and not c.attempt:
        h.flags |= STREAM_TRACKED
    if c.stream.number:
        h.flags &= ~STREAM_UNMARKED
    h.commit = c.login
    h.extra = c.stream.id
    buf_add(&c.stream.outbox, &record, more)   # the last frame has all of the outbox
    if c.other_login and count:
        h.commit = LOGIN_PAIR   # the master may have newer users, under which only the other login is valid
        buf_add(&c.stream.outbox, &logins, LOGIN_PAIR_BYTES)
        more += LOGIN_PAIR_BYTES
    is_sent = forward_offer(replica, c.stream.master, &h, c.stream.outbox.data + c.stream.outbox.start, size + more)
    c.stream.outbox.end -= more
    if not is_sent:
        forward_block(replica, c)
        return False
    if not c.stream.unanswered:
        c.stream.progress_at = replica.now
    return True


cdef bint forward_send_part(ReplicaState *replica, Client *c) noexcept nogil:
    debug_expect(buf_size(&c.stream.outbox) > REPLIES_BYTES_MAX, b"a part must leave bytes for the last frame")
    if not forward_offer_data(replica, c, 0, REPLIES_BYTES_MAX):
        return False
    log_note_bulk(&replica.log, c.stream.master)
    log_takes_bulk(&replica.log, c.stream.master)   # it does not now, so the log wakes up when it does
    if c.stream.id != replica.parted:
        replica.parted, replica.parted_bytes = c.stream.id, 0
    replica.parted_bytes += REPLIES_BYTES_MAX
    buf_take(&c.stream.outbox, REPLIES_BYTES_MAX)
    client_account(replica, c)
    return True


cdef void forward_send_outbox(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Buf *outbox = &c.stream.outbox
    debug_expect(c.stream.unsent > 0, b"a stream's last data frame must have a request")
    if not forward_offer_data(replica, c, c.stream.unsent, buf_size(outbox)):
        return
    if c.stream.id == replica.parted:
        replica.parted = 0
    c.stream.sent += c.stream.unsent
    c.stream.unanswered += c.stream.unsent
    c.stream.unsent = 0
    buf_trim(outbox, IDLE_BYTES)


cdef inline void forward_block(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.lists & IN_BLOCKED:
        c.lists |= IN_BLOCKED
        client_push(&replica.blocked, c)


cdef inline bint forward_must_report(Client *c) noexcept nogil:
    # The master sends at most OUTPUT_BYTES_MAX of replies ahead of those that the client has read.
    cdef uint64_t unreported = c.stream.received_bytes - c.stream.reported_bytes
    return c.stream.master and not buf_size(&c.output) and unreported >= OUTPUT_BYTES_MAX // 4


cdef void forward_report(ReplicaState *replica, Client *c) noexcept nogil:
    # Report to the master now and then how much the client has read, as soon as the channel takes more.
    debug_expect(c.stream.received_bytes >= c.stream.reported_bytes, b"reported bytes must not exceed received bytes")
    if forward_must_report(c) and not forward_open_window(replica, c):
        forward_block(replica, c)


cdef bint forward_open_window(ReplicaState *replica, Client *c) noexcept nogil:
    # Let the master send more replies; return False if the channel is full.
    cdef Head h = log_head(&replica.log, STREAM_WINDOW, 0)
    debug_expect(c.stream.master > 0, b"only a stream has a window")
    h.sent = c.stream.received_bytes
    h.extra = c.stream.id
    if not forward_offer(replica, c.stream.master, &h, NULL, 0):
        return False
    c.stream.reported_bytes = c.stream.received_bytes
    return True


cdef void forward_on_replies(
    ReplicaState *replica, uint32_t peer, const Head *h, const char *payload, size_t size
) noexcept nogil:
    cdef Client *c = clients_get(&replica.clients, <uint32_t>h.extra)
    cdef bint asked
    cdef int reason
    if c == NULL or c.stream.id != h.extra or c.stream.master != peer or not connection_hears(c):
        return
    debug_expect(not c.peer, b"only local clients get replies from a peer")
    if h.number < c.stream.answered:
        return
    asked = h.instance <= c.stream.unanswered and (c.stream.unanswered or not size)
    if h.number > c.stream.answered or h.sent != c.stream.received_bytes or not asked:
        forward_end(replica, c, CUT_OFF)
        return
    c.stream.received_bytes += size
    if db_unlikely(h.flags == STREAM_UNDECLARED):
        undeclared_on_frame(replica, c, h, payload, size)
        return
    forward_take_replies(replica, c, payload, size, <uint32_t>h.instance, h.commit)
    c.stream.is_long |= not (size or h.instance or h.flags)
    if h.flags:
        c.stream.master = 0   # the master ended the stream: no reset is needed
        reason = min((h.flags & ~STREAM_REFUSED) - 1 & 0xFF, CUT_OFF)
        if h.flags & STREAM_REFUSED and not c.stream.own_count:
            c.stream.sent = c.stream.answered
        if reason == MASTER_CHANGED:
            forward_leave(replica, c, MASTER_CHANGED, 0)
        else:
            forward_end(replica, c, reason)
    client_resume(replica, c)


cdef inline void forward_take_replies(
    ReplicaState *replica, Client *c, const char *payload, size_t size, uint32_t count, uint64_t instance
) noexcept nogil:
    expect(count <= c.stream.unanswered, b"only unanswered requests get replies")
    if c.waiter == NULL or not blocking_take_reply(replica, c, payload, size, count > 0, instance):
        forward_relay(c, payload, size, count)
    unanswered_release(&c.stream, count)
    c.stream.answered += count
    c.stream.unanswered -= count
    c.stream.progress_at = replica.now
    client_touch(replica, c)


cdef inline void forward_relay(Client *c, const char *payload, size_t size, uint32_t count) noexcept nogil:
    # Add replies that another replica wrote: the last bytes of `count` replies, and perhaps the beginning of another.
    debug_expect(count <= c.stream.unanswered, b"replies must not outnumber unanswered requests")
    buf_add(&c.output, payload, size)
    c.replies += count
    client_note_exec_reply(c, size, count)
    if count:
        connection_whole(c)
    elif size:
        connection_part(c)


cdef void replica_follow(ReplicaState *replica) noexcept nogil:
    # End the streams to a replica that is no longer followed.
    cdef uint32_t leader = log_leader(&replica.log)
    cdef Client *c
    cdef uint32_t i
    expect(leader <= log_replicas(&replica.log), b"the leader must be a member")
    if leader == replica.leader:
        return
    replica.leader = leader
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and c.stream.master and c.stream.master != leader:
            forward_leave(replica, c, MASTER_CHANGED, 0)


cdef void forward_time_out(ReplicaState *replica, uint64_t limit) noexcept nogil:
    cdef Client *c
    cdef uint32_t i
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and host_away(c) and replica.now - c.stream.progress_at > limit:
            forward_end(replica, c, TIMED_OUT)


cdef void forward_leave(ReplicaState *replica, Client *c, int reason, uint32_t lost_link) noexcept nogil:
    # The stream ends because its master may be gone.
    if not resuming_suspend(replica, c, lost_link):
        forward_end(replica, c, reason)


cdef void forward_end(ReplicaState *replica, Client *c, int reason) noexcept nogil:
    # The outcome of requests that were sent is unknown, unless the log has shown it. The others were not executed.
    cdef bint was_away = host_away(c)
    cdef uint32_t unsent, _
    cdef Text reply
    expect(reason < DISK_FULL, b"a stream's end reason must have an error text")
    forward_hang_up(replica, c)
    resuming_give_up(replica, c)
    if c.stream.unanswered:
        client_fail_unknown(replica, c, reason)
    unsent, c.stream.unsent = c.stream.unsent, 0
    buf_leave(&c.stream.outbox)
    if was_away and not c.stream.unanswered:
        for _ in range(unsent):
            reply = unanswered_echo(&c.stream)
            if reply.size:
                client_write(c, reply.at, reply.size)
            else:
                client_write_text(c, REPLY_ERR_NOT_DONE[reason])
            unanswered_release(&c.stream, 1)
        client_touch(replica, c)
        client_resume(replica, c)
    unanswered_release_all(&c.stream)


cdef void forward_hang_up(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Head h
    debug_expect(not c.peer or not c.stream.master, b"a forwarded connection must not be forwarded again")
    if c.stream.master:
        h = log_head(&replica.log, STREAM_RESET, 0)
        h.extra = c.stream.id
        if c.stream.master == replica.settings.log.replica:
            forward_offer(replica, c.stream.master, &h, NULL, 0)
        else:
            log_send(&replica.log, c.stream.master, 1, &h, NULL, 0)
        c.stream.master = 0


# At the master.
cdef void forward_on_requests(
    ReplicaState *replica, uint32_t peer, const Head *h, const char *payload, size_t size, LoginPair logins
) noexcept nogil:
    # A stream begins with request 0 and has no gaps. Duplicates are ignored.
    cdef uint32_t id = <uint32_t>h.extra
    cdef StreamRecord record = StreamRecord(0, 0)
    cdef Client *c = clients_get(&replica.forwarded[peer], id)
    if c == NULL or c.stream.id < h.extra:
        if c != NULL:
            replica_forget(replica, c)
        c = client_new(replica, id, peer, h.extra)
    debug_expect(c.id == id and c.peer == peer, b"a stream's slot must match its origin and id")
    if c.stream.id != h.extra or not connection_hears(c) or h.number < c.stream.expected:
        return
    if not buf_size(&c.input):   # else earlier requests still need theirs, and echoes lead to this one
        c.database = h.flags >> 4
    if h.number > c.stream.expected or (h.sent and not assembly_take(&replica.assemblies[peer], h, size, &c.input)):
        replica_close(replica, c, CUT_OFF)
        return
    c.stream.expected += h.instance & ~<uint64_t>STREAM_BACKED
    if not h.flags & STREAM_UNMARKED:
        size -= STREAM_RECORD_BYTES
        memcpy(&record, payload + size, STREAM_RECORD_BYTES)
    c.stream.number, c.stream.origin = record.number, record.origin
    c.stream.is_backed = h.instance & STREAM_BACKED != 0 and log_is_majority_with(&replica.log, h, record.number)
    c.resp = h.flags & 1 | 2
    c.attempt = h.flags >> 2 & 3
    if db_unlikely(h.flags & STREAM_TRACKED == STREAM_TRACKED):
        c.attempt, c.stream.is_tracked = TRY_FIRST, True
    if logins.login != c.login or logins.other != c.other_login:
        if logins.other != c.login or logins.login != c.other_login:
            c.other_login = logins.other
            access_log_in(replica, c, logins.login, 0)
    buf_add(&c.input, payload, size)
    client_account(replica, c)
    if not connection_waits(c):
        replica_queue(replica, c)   # never at once: a peer's clients must not starve those connected here


cdef bint forward_send_replies(ReplicaState *replica, Client *c) noexcept nogil:
    # Send replies, divided into frames; only the last frame counts them. Return False if the channel is full. Long
    # replies wait here instead of in the channel, so that short ones can overtake them.
    cdef Head h
    cdef size_t size
    cdef bint last, is_bulk
    expect(c.sending != SENDING_HELD, b"a held reply must not leave before its lease check")
    if db_unlikely(c.hint != NULL) and buf_size(&c.output):
        hints_settle(replica, c)
    if db_unlikely(c.stream.owes_keys) and not undeclared_settle(replica, c):
        return False
    while c.connection != CONNECTION_GONE and (buf_size(&c.output) or c.connection == CONNECTION_CLOSING):
        size = buf_size(&c.output)
        is_bulk = size > REPLIES_BULK_BYTES
        if is_bulk and not log_takes_bulk(&replica.log, c.peer):
            return False
        last = size <= REPLIES_BYTES_MAX
        if not last:
            size = REPLIES_BYTES_MAX
        h = log_head(&replica.log, STREAM_REPLIES, c.stream.answered)
        h.instance = c.replies if last else 0
        h.sent = c.stream.sent_bytes
        h.flags = <uint8_t>(1 + c.stream.end_reason) if last and c.connection == CONNECTION_CLOSING else 0
        if h.flags and c.stream.is_refused:
            h.flags |= STREAM_REFUSED
        h.extra = c.stream.id
        h.commit = log_applied(&replica.log) if c.attempt else 0
        if not forward_offer(replica, c.peer, &h, c.output.data + c.output.start, size):
            return False
        if is_bulk:
            log_note_bulk(&replica.log, c.peer)
        buf_take(&c.output, size)
        c.stream.sent_bytes += size
        if last:
            c.stream.answered += c.replies
            c.replies = 0
            buf_trim(&c.output, IDLE_BYTES)
            if c.connection == CONNECTION_CLOSING:
                replica_forget(replica, c)   # its entry stays
                assembly_drop(&replica.assemblies[c.peer], c.stream.id)
    return True


cdef bint forward_keep_alive(ReplicaState *replica, const Client *c) noexcept nogil:
    # Send a frame without replies, so that the origin does not time out a long request.
    cdef Head h = log_head(&replica.log, STREAM_REPLIES, c.stream.answered)
    h.sent = c.stream.sent_bytes
    h.extra = c.stream.id
    return forward_offer(replica, c.peer, &h, NULL, 0)


cdef void forward_end_marked(ReplicaState *replica) noexcept nogil:
    # End the marked streams that wait for batches: this replica is no longer the master.
    cdef uint32_t peer, i
    cdef Client *c
    debug_expect(not replica_serving(replica), b"a master must keep its streams")
    for peer in range(1, REPLICAS_MAX + 1):
        for i in range(replica.forwarded[peer].capacity):
            c = replica.forwarded[peer].items[i]
            if c != NULL and c.pending and c.stream.number and connection_hears(c):
                replica_close(replica, c, MASTER_CHANGED)
