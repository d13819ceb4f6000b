# Lends the sockets of several clients to the ring (ring.pxi), each for one job, and takes them back in the same stage.

cdef enum:
    RING_SOCKETS_MIN = 4  # that are ready. With fewer, their own calls cost less than jobs


cdef inline bint edge_uses_ring(Edge self) noexcept nogil:
    return self.ring.is_open and self.ring.is_wanted


cdef inline bint edge_may_lend(Edge self, int which) noexcept nogil:
    # Whether this stage of the round should lend the sockets of its queue.
    return edge_uses_ring(self) and (self.ring.is_shaken or self.queues[which].length >= RING_SOCKETS_MIN)


cdef Job *edge_lend(Edge self, uint32_t conn, bint sends) noexcept nogil:
    # Return a job for this client, or NULL if the loop must make the call itself.
    cdef Socket *client = &self.conns[conn]
    if client.blocked or client.tls != NULL or edge_needs_socket(self, conn):
        return NULL
    return ring_prepare(&self.ring, conn, client.file, sends)


cdef inline bint edge_lend_send(Edge self, uint32_t conn, const char *data, size_t size, int more) noexcept nogil:
    # Return whether a job sends these bytes. They count as sent from now on, like those in the kernel's buffer.
    cdef Job *job = edge_lend(self, conn, True) if size <= PIECE_BYTES else NULL
    if job == NULL:
        return False
    memcpy(job.data, data, size)
    job.size = size
    job.more = more
    return True


cdef void edge_ring_reads(Edge self, uint32_t count) noexcept nogil:
    # Read for the first so many clients of the queue. They keep their places in it.
    cdef uint32_t _, conn = self.queues[TO_READ].head
    cdef Socket *client
    for _ in range(count):
        client = &self.conns[conn]
        if client.file >= 0 and client.received == NULL and client.ownership == AT_LOOP and not client.failed:
            if client.readable and not client.reads_here and replica_client_wants(self.state, conn):
                edge_lend(self, conn, False)
        conn = client.next[<int>TO_READ]
    edge_submit(self)


cdef void edge_submit(Edge self) noexcept nogil:
    # Run the prepared jobs, which all read or all send.
    cdef Ring *ring = &self.ring
    cdef uint32_t i
    cdef bint sends
    if not ring.count:
        return
    sends = ring.prepared[0].sends
    profile_after(&self.profiled, DOING_OTHER)
    ring_run(ring)
    profile_after(&self.profiled, DOING_SEND if sends else DOING_RECV)
    self.profiled.send_calls += sends
    self.profiled.recv_calls += not sends
    for i in range(ring.count):
        if sends:
            edge_end_send(self, ring.prepared[i])
        else:
            edge_end_read(self, ring.prepared[i])
    ring.count = 0


cdef inline void edge_end_send(Edge self, Job *job) noexcept nogil:
    cdef Socket *client = &self.conns[job.conn]
    self.profiled.send_bytes += job.size
    client.failed = not sock_keep_rest(client, job.data, job.size, raw_sent(client, job.size, job_result(job)))
    if job.is_followed or client.failed or client.rest != NULL:
        edge_push(self, TO_SEND, job.conn)
    if client.readable or client.received != NULL:
        edge_push(self, TO_READ, job.conn)
    ring_give_back(&self.ring, job)


cdef inline void edge_end_read(Edge self, Job *job) noexcept nogil:
    cdef Socket *client = &self.conns[job.conn]
    cdef ssize_t size = raw_received(job_result(job))
    client.readable = client.reads_here = size == 0 or size == PIECE_BYTES
    client.failed = size < 0 and errno != EAGAIN
    if client.failed:
        edge_push(self, TO_SEND, job.conn)
    if size > 0:
        job.size, client.received = size, job
    else:
        ring_give_back(&self.ring, job)


cdef inline uint32_t edge_look_far_ahead(Edge self, uint32_t conn) noexcept nogil:
    # Let the core prefetch its record of a client, and return the next one in the queue.
    if self.conns[conn].received != NULL:
        replica_client_prefetch(self.state, conn)
    return self.conns[conn].next[<int>TO_READ]


cdef inline uint32_t edge_look_ahead(Edge self, uint32_t conn) noexcept nogil:
    # The same for what its request needs.
    cdef Job *job = self.conns[conn].received
    if job != NULL:
        replica_client_expect(self.state, conn, job.data, job.size)
    return self.conns[conn].next[<int>TO_READ]


cdef inline void edge_feed_received(Edge self, uint32_t conn) noexcept nogil:
    # Give the core the bytes that a job has read.
    cdef Socket *client = &self.conns[conn]
    cdef Job *job = client.received
    replica_client_copy(self.state, conn, job.data, job.size)
    client.received = NULL
    edge_feed(self, conn, job.size)
    ring_give_back(&self.ring, job)
