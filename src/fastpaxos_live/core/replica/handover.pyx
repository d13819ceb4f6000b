# The clients' part in a hand-over (log/handover.pyx): new requests wait, and those under way come to their end.
#
# Two things would keep a stream from ending without harm: replies that the master holds back because the client does
# not read, and the tests of watched keys, which the master keeps. The origin fetches both.

cdef bint handover_settle(ReplicaState *replica) noexcept nogil:
    # Help the requests under way to their end; return whether none is left.
    cdef bint is_quiet = True
    cdef uint32_t i
    if replica_serving(replica):
        for i in range(SLOTS):
            is_quiet = is_quiet and replica.in_flight[i] == NULL
        if not is_quiet or buf_size(&replica.open.hooks) or buf_size(&replica.held):
            return False
        if not messages_have_arrived(replica):
            return False
    for i in range(replica.clients.capacity):   # a master may have streams to itself
        if replica.clients.items[i] != NULL and not handover_settle_forwarded(replica, replica.clients.items[i]):
            is_quiet = False
    return is_quiet


cdef bint handover_settle_forwarded(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Settings *s = &replica.settings
    cdef bint has_room
    cdef Head h
    debug_expect(not c.peer, b"only local clients have streams to the master")
    if not c.stream.master or not connection_hears(c):
        return True
    if host_away(c):
        has_room = buf_size(&c.output) < s.client_bytes_max // 2 and replica.clients_bytes < s.clients_bytes_max // 2
        if has_room and c.stream.received_bytes - c.stream.reported_bytes >= OUTPUT_BYTES_MAX // 4:
            forward_open_window(replica, c)
        return False
    if c.queue.watch_stream != c.stream.id:
        return True
    if c.stream.recalled_in != log_pause_name(&replica.log):
        h = log_head(&replica.log, STREAM_WATCHES, 0)
        h.extra, h.flags = c.stream.id, WATCHES_ASKED
        if log_offer(&replica.log, c.stream.master, 1, &h, NULL, 0):
            c.stream.recalled_in = log_pause_name(&replica.log)
    return False


cdef bint handover_on_watches(
    ReplicaState *replica, uint32_t peer, const Head *h, const char *tests, size_t size
) noexcept nogil:
    # Take a STREAM_WATCHES; return False if no replica sends such a frame.
    cdef bint is_same_stream
    cdef Client *c = clients_get(&replica.clients, <uint32_t>h.extra)
    cdef size_t head = OP_BYTES + ITEM_BYTES
    if h.flags == WATCHES_ASKED:
        handover_send_watches(replica, peer, h.extra)
        return True
    if size and (db_sound_size(tests, size, MULTIOPS) != size or db_op_arg(tests) >> PARTS_COUNT_BITS):
        return False
    if c == NULL or not connection_hears(c) or host_away(c):
        return True
    is_same_stream = c.stream.master == peer and c.stream.id == h.extra and c.queue.watch_stream == h.extra
    if not is_same_stream or h.number != c.stream.sent:
        return True   # the pause is over, and the client may have watched more
    expect(c.stream.answered == c.stream.sent, b"tests must come back only when all requests are answered")
    forward_hang_up(replica, c)
    if size and buf_size(&c.queue.recalled) + size <= PARTS_BYTES_MAX:
        buf_add(&c.queue.recalled, tests + head, size - head)
        c.queue.recalled_count += db_op_counted(db_op_arg(tests), 0)
        c.queue.watch_stream = RECALLED
        client_account(replica, c)
    return True


cdef void handover_send_watches(ReplicaState *replica, uint32_t peer, uint64_t id) noexcept nogil:
    cdef Client *c = clients_get(&replica.forwarded[peer], <uint32_t>id)
    cdef Queue copy
    cdef Head h
    if c == NULL or c.stream.id != id or not connection_hears(c):
        return   # the origin is told that the stream has ended
    memset(&copy, 0, sizeof(copy))
    if 0 < buf_size(&c.queue.watched) <= REPLIES_BYTES_MAX:
        copy.watched, copy.watching = c.queue.watched, c.queue.watching
        queue_open(&copy)
        db_op_multiop(copy.op.data, <uint32_t>buf_size(&copy.op), copy.counts, False, MULTIOP_PLAIN)
    h = log_head(&replica.log, STREAM_WATCHES, c.stream.answered)
    h.extra = id
    log_offer(&replica.log, peer, 1, &h, copy.op.data, buf_size(&copy.op))
    buf_free(&copy.op)
