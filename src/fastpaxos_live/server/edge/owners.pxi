# The loop's side of the I/O threads (threads.pxi): it gives them sockets, feeds what they have read, posts replies, and
# recalls a socket for all else. docs/internals/io-threads.md has the rules.

cdef enum:
    CROWD_CLIENTS = 8        # with fewer active ones, waking a thread costs more than the calls
    CROWD_US = 100_000       # how long threads keep their sockets after the last crowd
    STAY_READS = 32          # that the loop makes before a socket that it has needed moves again


cdef void edge_use_threads(Edge self, uint32_t count) noexcept nogil:
    # Use that many threads from now on, or as many as the process may start.
    cdef Threads *threads = &self.io
    cdef uint32_t conn, before = threads.in_use
    while threads.started < min(count, <uint32_t>THREADS_MAX):
        threads.all[threads.started] = thread_start(threads.started + 1, threads.event, threads.is_shaken)
        if threads.all[threads.started] == NULL:
            break
        threads.started += 1
    threads.in_use = min(count, threads.started)
    if threads.in_use != before:   # the sockets come back, and are dealt anew
        for conn in range(self.conns_used):
            if self.conns[conn].ownership != AT_LOOP:
                self.conns[conn].must_return = 1
                edge_push(self, TO_SEND, conn)


cdef inline bint edge_is_crowded(Edge self) noexcept nogil:
    return self.turned_us < self.io.crowded_until_us or self.io.is_shaken


cdef inline bint edge_needs_socket(Edge self, uint32_t conn) noexcept nogil:
    # Whether only the loop can serve this client. An invalidation must keep its order with other connections, and the
    # loop must see at once if a blocked client ends its TLS session.
    return (
        self.conns[conn].hung_up or replica_client_gets_pushes(self.state, conn)
        or replica_client_is_blocked(self.state, conn)
    )


cdef inline void edge_post(Edge self, uint32_t conn, Message *message, uint8_t kind, size_t size) noexcept nogil:
    # Complete the message at the end of the mailbox of this client's thread.
    cdef Socket *client = &self.conns[conn]
    take_step(loop_steps, &client.ownership, kind)
    message.owned, message.kind, message.size = client.owned, kind, size
    self.io.all[client.thread].from_loop.writer.own += message_length(message)


cdef void edge_give_ready(Edge self) noexcept nogil:
    # Under load, give the sockets that this round would read from to the threads.
    cdef uint32_t _, conn = self.queues[TO_READ].head
    if self.queues[TO_READ].length >= CROWD_CLIENTS:
        self.io.crowded_until_us = edge_boot_us() + CROWD_US
    if edge_is_crowded(self) and self.queues[TO_READ].length:
        for _ in range(min(self.queues[TO_READ].length, <uint32_t>ROUND_CLIENTS)):
            edge_give(self, conn)
            conn = self.conns[conn].next[<int>TO_READ]
        edge_deliver(self)   # the threads read while this round goes on


cdef void edge_give(Edge self, uint32_t conn) noexcept nogil:
    cdef Socket *client = &self.conns[conn]
    cdef uint32_t thread = self.io.given % self.io.in_use
    cdef Message *message
    if client.file < 0 or client.ownership != AT_LOOP or client.received != NULL or not client.readable:
        return
    if client.is_missed:
        return
    if client.stays:
        client.stays -= 1
        return
    if client.blocked or client.kept or client.failed or client.reads_here or edge_needs_socket(self, conn):
        return
    if (client.tls != NULL and client.tls.ssl == NULL) or not replica_client_wants(self.state, conn):
        return
    message = mailbox_space(&self.io.all[thread].from_loop)
    client.owned = <Owned *>calloc(1, sizeof(Owned)) if message != NULL else NULL
    if client.owned == NULL:
        return
    client.owned.socket, client.owned.conn = client[0], conn
    client.thread, client.readable, client.must_return, client.posted = thread, 0, 0, 0
    self.io.given += 1
    edge_change(self.epoll, client.file, <uint64_t>TAG_CLIENT << 32 | conn, EPOLLRDHUP)
    edge_post(self, conn, message, GIVE, 0)


cdef void edge_regain(Edge self, uint32_t conn) noexcept nogil:
    # Take a socket that its thread has done with.
    cdef Socket *client = &self.conns[conn]
    cdef Socket *theirs = &client.owned.socket
    client.sent, client.unheard_left, client.unread = theirs.sent, theirs.unheard_left, theirs.unread
    client.rest, client.rest_size, client.failed = theirs.rest, theirs.rest_size, theirs.failed
    client.blocked, client.readable = theirs.rest != NULL, 1
    free(client.owned)
    client.owned, client.ownership = NULL, AT_LOOP


cdef bint edge_look_for_messages(Edge self) noexcept nogil:
    # Return whether a thread has some. The round reads only these, and collects its events after this call. So it
    # knows of each hang-up that came before one of these requests.
    cdef bint has_some = False
    cdef uint32_t i
    for i in range(self.io.started):
        has_some |= mailbox_look(&self.io.all[i].to_loop, True)
    return has_some


cdef bint edge_has_messages(Edge self) noexcept nogil:
    # Whether a thread has more. If not, their event says when one has.
    cdef Mailbox *box
    cdef uint32_t i
    for i in range(self.io.started):
        box = &self.io.all[i].to_loop
        shared_store(&box.writer.is_awaited, 1)
        if shared_load(&box.writer.published) != box.reader.own:
            return True
    return False


cdef uint32_t edge_read_messages(Edge self, Mailbox *box, uint32_t most) noexcept nogil:
    # Handle at most so many messages of a thread, until the core has enough. Return their number.
    cdef uint64_t far = box.reader.own, ahead = box.reader.own
    cdef uint32_t _, count = 0
    cdef Message *message
    for _ in range(CLIENTS_AHEAD):
        far = edge_look_at_message(self, box, far, False)
    for _ in range(READS_AHEAD):
        ahead = edge_look_at_message(self, box, ahead, True)
    while box.reader.own != box.reader.other and count < most and not replica_is_busy(self.state):
        far = edge_look_at_message(self, box, far, False)
        if ahead == box.reader.other:
            replica_expect_no_more(self.state)
        ahead = edge_look_at_message(self, box, ahead, True)
        message = mailbox_at(box, box.reader.own)
        edge_receive(self, message)
        box.reader.own += message_length(message)
        count += 1
    mailbox_release(box)
    return count


cdef inline uint64_t edge_look_at_message(Edge self, Mailbox *box, uint64_t position, bint is_near) noexcept nogil:
    # Prefetch the records of its client or, if it `is_near`, what its request needs. Return the next position.
    cdef Message *message = mailbox_at(box, position)
    if position == box.reader.other:
        return position
    if not is_near:
        prefetch_to_read(<char *>message + 512)   # another core has written it
        prefetch_to_write(&self.conns[message.conn], 1)
        replica_client_prefetch(self.state, message.conn)
    elif message.size:
        replica_client_expect(self.state, message.conn, message_data(message), message.size)
    return position + message_length(message)


cdef inline void edge_receive(Edge self, Message *message) noexcept nogil:
    cdef uint32_t conn = message.conn
    cdef Socket *client = &self.conns[conn]
    take_step(loop_steps, &client.ownership, message.kind)
    edge_push(self, TO_SEND, conn)   # for a permit or the recall, or for the replies that have waited for the return
    if message.kind == RETURN:
        edge_regain(self, conn)
        edge_change(self.epoll, client.file, <uint64_t>TAG_CLIENT << 32 | conn, EPOLLIN | EPOLLOUT | EPOLLRDHUP)
    elif message.kind == BYTES:
        self.io.reads += 1
        self.profiled.recv_calls += 1
        edge_count_active(self, client)
        client.posted = 0
        if message.size == PIECE_BYTES:
            client.must_return = client.reads_here = 1
            edge_let_stay(self, client)
        # The core wanted these bytes when the read was permitted. If it has ended the connection since, they never run.
        if not replica_client_ends(self.state, conn):
            replica_client_copy(self.state, conn, message_data(message), message.size)
            edge_feed(self, conn, message.size)


cdef inline void edge_count_active(Edge self, Socket *client) noexcept nogil:
    # Threads keep the loop's queue short, so count the clients of each millisecond instead.
    cdef Threads *threads = &self.io
    cdef uint16_t now_ms = <uint16_t>(self.turned_us >> 10)
    if client.active_ms != now_ms:
        threads.active = threads.active + 1 if threads.active_ms == now_ms else 1
        client.active_ms = threads.active_ms = now_ms
        if threads.active == CROWD_CLIENTS:
            threads.crowded_until_us = self.turned_us + CROWD_US


cdef inline size_t edge_post_replies(Edge self, uint32_t conn) noexcept nogil:
    # As edge_send_client, for a client whose socket is a thread's.
    cdef Socket *client = &self.conns[conn]
    cdef const char *data = NULL
    cdef Mailbox *box = &self.io.all[client.thread].from_loop
    cdef Message *message
    cdef size_t size
    if loop_steps[client.ownership][<int>RECALL] == FORBIDDEN:
        edge_miss(self, conn)
        return 0
    message = mailbox_space(box)
    if message == NULL:
        edge_miss(self, conn)
        edge_push(self, TO_POST, conn)
        return 0
    size = replica_client_output(self.state, conn, &data)
    # A thread has sent all that was posted before its last read but one. So it holds at most twice this limit.
    if client.posted + size > PIECE_BYTES or client.ownership == IS_STUCK or edge_needs_socket(self, conn):
        edge_let_stay(self, client)
        edge_miss(self, conn)
        edge_post(self, conn, message, RECALL, 0)
        return 0
    if size and edge_defers_reply(self, conn, size):
        size = 0
    if size:
        memcpy(message_data(message), data, size)
        message.has_more = edge_send_flags(self, conn) != 0
        client.posted += size
        client.pipelined = 0
        self.io.sends += 1
        self.profiled.send_calls += 1
        self.profiled.send_bytes += size
        replica_client_sent(self.state, conn, size)
        if replica_client_output(self.state, conn, &data):
            edge_push(self, TO_SEND, conn)
    client.must_return |= self.io.is_shaken and rand_r(&self.io.seed) % 8 == 0
    if client.must_return or replica_client_closing(self.state, conn) or not edge_is_crowded(self):
        if size:
            edge_post(self, conn, message, SEND, size)
        edge_post(self, conn, mailbox_at(box, box.writer.own), RECALL, 0)
    elif client.ownership == HAS_READ and replica_client_wants(self.state, conn):
        edge_post(self, conn, message, PERMIT, size)
    elif size:
        edge_post(self, conn, message, SEND, size)
    return size


cdef inline void edge_let_stay(Edge self, Socket *client) noexcept nogil:
    client.stays = rand_r(&self.io.seed) % 2 if self.io.is_shaken else STAY_READS


cdef void edge_miss(Edge self, uint32_t conn) noexcept nogil:
    # Nothing can be sent to this client for now. If another one has named it in a REDIRECT while it was away, its first
    # invalidation waits, and a job must not overtake that.
    if not self.conns[conn].is_missed and replica_client_is_target(self.state, conn):
        self.conns[conn].is_missed = self.conns[conn].must_return = 1
        self.io.missed += 1


cdef bint edge_holds_replies(Edge self, uint32_t conn) noexcept nogil:
    # While sockets are missed, the replies of tracked clients wait. Call this before a send of the loop.
    cdef Socket *client = &self.conns[conn]
    if client.is_missed:
        client.is_missed = 0
        self.io.missed -= 1
        edge_retry_posts(self)
    elif client.file >= 0 and replica_client_is_tracked(self.state, conn):
        edge_push(self, TO_POST, conn)
        return True
    return False


cdef inline void edge_deliver(Edge self) noexcept nogil:
    cdef uint32_t i
    for i in range(self.io.started):
        mailbox_deliver(&self.io.all[i].from_loop)


cdef inline void edge_retry_posts(Edge self) noexcept nogil:
    # The reason for their wait may have gone.
    while self.queues[TO_POST].length:
        edge_push(self, TO_SEND, edge_pop(self, TO_POST))


cdef void edge_end_threads(Edge self) noexcept nogil:
    # End the threads, and take back all sockets. What they have read and the core has not got never runs. This does not
    # call the core, which may be gone.
    cdef uint32_t i, conn
    for i in range(self.io.started):
        thread_stop(self.io.all[i])
        thread_free(self.io.all[i])
    self.io.started = self.io.in_use = 0
    for conn in range(self.conns_used):
        if self.conns[conn].ownership != AT_LOOP:
            edge_regain(self, conn)
