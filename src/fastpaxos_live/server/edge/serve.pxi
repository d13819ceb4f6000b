# Reads from clients and sends to them, one round at a time. clients.pxi has the order and the limits.

cdef inline void edge_push(Edge self, int which, uint32_t conn) noexcept nogil:
    cdef Queue *queue = &self.queues[which]
    if self.conns[conn].queued[which]:
        return
    self.conns[conn].queued[which] = 1
    self.conns[conn].next[which] = NOBODY
    if queue.length:
        self.conns[queue.tail].next[which] = conn
    else:
        queue.head = conn
    queue.tail = conn
    queue.length += 1


cdef inline uint32_t edge_pop(Edge self, int which) noexcept nogil:
    cdef Queue *queue = &self.queues[which]
    cdef uint32_t conn = queue.head
    queue.head = self.conns[conn].next[which]
    queue.length -= 1
    self.conns[conn].queued[which] = 0
    return conn


cdef inline void edge_queue(Edge self, uint32_t conn) noexcept nogil:
    # Read from this client in the next round, if there is something to read and the core wants it.
    cdef Socket *client = &self.conns[conn]
    if (client.readable or client.received != NULL) and client.file >= 0 and client.ownership == AT_LOOP:
        if replica_client_wants(self.state, conn):
            edge_push(self, TO_READ, conn)


cdef void edge_read_clients(Edge self) noexcept nogil:
    # Take the requests of the loop's own clients and those of each I/O thread, until the core has enough. They take
    # turns at being first.
    cdef uint32_t i, source, left = ROUND_CLIENTS, sources = self.io.started + 1
    if sources == 1:
        edge_read_own(self)
        return
    if self.io.in_use:
        edge_give_ready(self)
    self.io.first = (self.io.first + 1) % sources
    for i in range(sources):
        source = (self.io.first + i) % sources
        if source == self.io.started:
            edge_read_own(self)
        else:
            left -= edge_read_messages(self, &self.io.all[source].to_loop, left)


cdef void edge_read_own(Edge self) noexcept nogil:
    # Read once from each client that is in the queue now. Clients with more to read queue again.
    cdef uint32_t some, count = min(self.queues[TO_READ].length, <uint32_t>ROUND_CLIENTS)
    if not edge_may_lend(self, TO_READ):
        edge_read_first(self, count)
        return
    while count and not replica_is_busy(self.state):
        some = min(count, <uint32_t>RING_JOBS_MAX)
        edge_ring_reads(self, some)
        edge_read_first(self, some)
        count -= some


cdef void edge_read_first(Edge self, uint32_t count) noexcept nogil:
    # Serve the first so many clients of the queue: feed what a job has read for one, or else read.
    cdef bint looks_ahead = self.ring.taken > 0   # some jobs have returned with bytes
    cdef uint32_t _, conn, ahead = self.queues[TO_READ].head
    cdef uint32_t far = ahead
    cdef Socket *client
    if looks_ahead:
        for _ in range(min(count, <uint32_t>CLIENTS_AHEAD)):
            far = edge_look_far_ahead(self, far)
        for _ in range(min(count, <uint32_t>READS_AHEAD)):
            ahead = edge_look_ahead(self, ahead)
    while count and not replica_is_busy(self.state):
        if looks_ahead and count > CLIENTS_AHEAD:
            far = edge_look_far_ahead(self, far)
        if looks_ahead and count > READS_AHEAD:
            ahead = edge_look_ahead(self, ahead)
        elif looks_ahead:
            replica_expect_no_more(self.state)
        count -= 1
        conn = edge_pop(self, TO_READ)
        client = &self.conns[conn]
        if client.file < 0:
            continue
        if client.received != NULL:
            if replica_client_wants(self.state, conn):   # else the bytes wait, as they would in the kernel
                edge_feed_received(self, conn)
                edge_queue(self, conn)
        elif client.ownership == AT_LOOP and not client.failed:
            edge_read_client(self, conn)


cdef inline void edge_feed(Edge self, uint32_t conn, size_t size) noexcept nogil:
    self.profiled.recv_bytes += size
    self.conns[conn].pipelined = not replica_client_awaits(self.state, conn)
    replica_client_fed(self.state, conn, size)


cdef void edge_read_client(Edge self, uint32_t conn) noexcept nogil:
    cdef Socket *client = &self.conns[conn]
    cdef size_t room = 0, taken = 0
    cdef ssize_t size
    cdef char *space
    while (
        client.readable and taken < CLIENT_READ_BYTES and replica_client_wants(self.state, conn)
        and not replica_is_busy(self.state)
    ):
        space, room = self.arrived, PIECE_BYTES
        if taken or client.reads_here:   # a long transfer is not copied
            space = replica_client_space(self.state, conn, &room)
            room = min(room, <size_t>RECV_BYTES)
        profile_after(&self.profiled, DOING_OTHER)
        size = sock_recv(client, space, room, self.records, TLS_CLIENT_RECV_BYTES)
        profile_after(&self.profiled, DOING_RECV)
        self.profiled.recv_calls += 1
        if size > 0:
            if space == self.arrived:
                replica_client_copy(self.state, conn, space, size)
            edge_feed(self, conn, size)
            taken += size
            if <size_t>size < room:
                # The kernel has no more bytes, and will report new ones. Or only the end is left: that is for the next
                # round, after the requests before it are answered.
                client.readable = client.hung_up | client.unread
                break
        elif size == 0:
            client.has_ended = 1
            replica_client_end(self.state, conn)
        elif errno == EAGAIN:
            client.readable = client.hung_up | client.unread
            break
        elif errno != EINTR:
            edge_close_client(self, conn)
            return
    client.reads_here = taken >= PIECE_BYTES
    edge_queue(self, conn)


cdef void edge_send_clients(Edge self) noexcept nogil:
    # Like edge_read_own.
    cdef uint32_t conn = 0, count
    cdef size_t sent = 0
    cdef bint may_lend
    while replica_touched_next(self.state, &conn):
        edge_push(self, TO_SEND, conn)
    count = min(self.queues[TO_SEND].length, <uint32_t>ROUND_CLIENTS)
    may_lend = edge_may_lend(self, TO_SEND)
    while count and sent < ROUND_SEND_BYTES:
        count -= 1
        conn = edge_pop(self, TO_SEND)
        if self.conns[conn].ownership != AT_LOOP:
            sent += edge_post_replies(self, conn)
            continue
        if self.io.missed and edge_holds_replies(self, conn):
            continue
        if self.conns[conn].file >= 0:
            sent += edge_send_client(self, conn, may_lend)
        if self.conns[conn].file >= 0 and (self.conns[conn].rest != NULL or self.conns[conn].kept):
            edge_count_rest(self, conn)
        # Most clients that hang up are closed by now, and need no timer.
        if self.conns[conn].file >= 0 and self.conns[conn].hung_up and not self.conns[conn].watched:
            self.conns[conn].watched = 1
            with gil:
                self._watch(conn)
        if self.ring.count == RING_JOBS_MAX:
            edge_submit(self)
    edge_deliver(self)
    edge_submit(self)


cdef void edge_count_rest(Edge self, uint32_t conn) noexcept nogil:
    # What the kernel has refused counts as the client's memory, so the core may want to be rid of it.
    cdef Socket *client = &self.conns[conn]
    client.kept = client.rest != NULL
    if not replica_client_keep(self.state, conn, client.rest_size):
        edge_close_client(self, conn)


cdef inline int edge_send_flags(Edge self, uint32_t conn) noexcept nogil:
    # The reads at the head of a pipeline leave in one packet with the replies of its writes, or else after 200 ms.
    return MSG_MORE if self.conns[conn].pipelined and replica_client_awaits(self.state, conn) else 0


cdef inline bint edge_defers_reply(Edge self, uint32_t conn, size_t size) noexcept nogil:
    # Whether so many bytes wait for the next round, which adds another reply.
    if size >= PACKET_BYTES or not replica_client_calls(self.state, conn):
        return False
    edge_push(self, TO_SEND, conn)
    return True


cdef size_t edge_send_client(Edge self, uint32_t conn, bint may_lend) noexcept nogil:
    # Send the replies that may leave, and return their size. Then close the connection if these were its last, or read
    # on if it may be read again.
    cdef Socket *client = &self.conns[conn]
    cdef const char *data = NULL
    cdef size_t size = 0, total = 0
    cdef ssize_t sent
    cdef int more = edge_send_flags(self, conn)
    if client.failed:
        edge_close_client(self, conn)
        return 0
    while not client.blocked:
        if total >= CLIENT_SEND_BYTES:
            edge_push(self, TO_SEND, conn)
            return total
        size = replica_client_output(self.state, conn, &data)
        if not size or edge_defers_reply(self, conn, size):
            break
        if may_lend and edge_lend_send(self, conn, data, size, more):
            client.pipelined = 0
            replica_client_sent(self.state, conn, size)
            if replica_client_output(self.state, conn, &data) or replica_client_closing(self.state, conn):
                self.ring.prepared[self.ring.count - 1].is_followed = True
            return total + size
        profile_after(&self.profiled, DOING_OTHER)
        sent = sock_send(client, data, min(size, <size_t>CLIENT_SEND_BYTES), more, self.records)
        profile_after(&self.profiled, DOING_SEND)
        self.profiled.send_calls += 1
        if sent >= 0:
            self.profiled.send_bytes += sent
            client.pipelined = 0
            total += sent
            replica_client_sent(self.state, conn, sent)
        elif errno == EAGAIN:
            client.blocked = 1
        elif errno != EINTR:
            edge_close_client(self, conn)
            return total
    if replica_client_closing(self.state, conn):
        return total + edge_end_client(self, conn)
    edge_queue(self, conn)
    return total


cdef size_t edge_end_client(Edge self, uint32_t conn) noexcept nogil:
    # Take the next step with a connection that the core has ended. Return the work, in bytes.
    cdef Socket *client = &self.conns[conn]
    cdef const char *data = NULL
    cdef int file
    if client.rest != NULL or replica_client_output(self.state, conn, &data):
        if not client.lingering:
            client.lingering = 1
            with gil:
                self._linger(conn)
        if not sock_discard(client, self.records):   # a client may read only when it has sent all its requests
            return 0
        edge_push(self, TO_SEND, conn)
        return TLS_BUFFER_BYTES
    if client.has_ended:   # so no input can cause a reset
        edge_close_client(self, conn)
        return 0
    edge_remove(self.epoll, client.file)
    file = edge_release_client(self, conn)
    with gil:
        self._gone.append((conn, file, not self.replica.ignores_replies(conn)))
    replica_client_close(self.state, conn)
    return 0


cdef void edge_note_hang_up(Edge self, uint32_t conn) noexcept nogil:
    # A waiter must take no element from now on, although unread requests or a thread may hold up the end of its input.
    if not self.conns[conn].hung_up:
        with gil:
            self.replica.unblock_client(conn, UNBLOCK_HUNG_UP)


cdef void edge_close_client(Edge self, uint32_t conn) noexcept nogil:
    # Close a connection at once.
    cdef int file = edge_release_client(self, conn)
    replica_client_close(self.state, conn)
    close(file)
    with gil:
        self._gone.append((conn, -1, False))


cdef int edge_release_client(Edge self, uint32_t conn) noexcept nogil:
    # Free the place of a client whose socket is the loop's. Return its descriptor, which the caller closes.
    cdef Socket *client = &self.conns[conn]
    if client.received != NULL:
        ring_give_back(&self.ring, client.received)
        client.received = NULL
    return sock_release(client)
