# Lends a client's socket for one job (jobs.pxi): to an I/O thread, or without these to the ring (ring.pxi).
# docs/internals/io-threads.md has the argument.
#
# A socket has at most one job. Meanwhile the loop only notes its events, and makes no call on it.

cdef enum:
    LEND_SOCKETS_MIN = 8  # that are ready or lent. With fewer, waking a thread costs more than the calls
    RING_SOCKETS_MIN = 4  # that are ready. With fewer, their own calls cost less than jobs
    READS_AHEAD = 8       # clients ahead of the one that runs, whose keys and buffers the core prefetches
    CLIENTS_AHEAD = 12    # the same for the core's record of a client, which says where those are


cdef inline bint edge_uses_ring(Edge self) noexcept nogil:
    return self.ring.is_open and self.ring.is_wanted and not self.jobs.in_use


cdef inline bint edge_may_lend(Edge self, int which) noexcept nogil:
    # Whether this stage of the round should lend the sockets of its queue.
    cdef Jobs *jobs = &self.jobs
    if edge_uses_ring(self):
        return self.ring.is_shaken or self.queues[which].length >= RING_SOCKETS_MIN
    return jobs.in_use and (jobs.is_shaken or self.queues[which].length + jobs.lent >= LEND_SOCKETS_MIN)


cdef Job *edge_lend(Edge self, uint32_t conn, bint sends) noexcept nogil:
    # Return a job for this client, or NULL if the loop must make the call itself.
    cdef Socket *client = &self.conns[conn]
    cdef Job *job
    if client.hung_up or client.blocked:
        return NULL
    if client.tls != NULL and (client.tls.ssl == NULL or not self.jobs.in_use):   # only threads can run a session
        return NULL
    if replica_client_gets_pushes(self.state, conn):   # an invalidation must keep its order with other connections
        return NULL
    if replica_client_is_blocked(self.state, conn):   # the loop must see at once if it ends its TLS session
        return NULL
    job = jobs_take(&self.jobs)
    if job != NULL:
        job.conn = conn
        job.sends = sends
        job.socket = client[0]
        client.lent = job
        jobs_prepare(&self.jobs, job)
    return job


cdef inline bint edge_lend_read(Edge self, uint32_t conn) noexcept nogil:
    # Return whether a job makes the client's next read.
    cdef Socket *client = &self.conns[conn]
    if client.reads_here or not client.readable or not replica_client_wants(self.state, conn):
        return False
    if edge_lend(self, conn, False) == NULL:
        return False
    client.readable = 0   # now, so that an event which comes meanwhile is not lost
    return True


cdef inline bint edge_lend_send(Edge self, uint32_t conn, const char *data, size_t size, int more) noexcept nogil:
    # Return whether a job sends these bytes. They count as sent from now on, like those in the kernel's buffer.
    cdef Job *job = edge_lend(self, conn, True) if size <= JOB_BYTES else NULL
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
        if client.file >= 0 and client.received == NULL and client.lent == NULL and not client.failed:
            edge_lend_read(self, conn)
        conn = client.next[<int>TO_READ]
    edge_submit(self)


cdef void edge_submit(Edge self) noexcept nogil:
    # Let the prepared jobs run. Those of the ring have returned afterwards.
    cdef JobList *jobs = &self.jobs.prepared
    cdef bint sends
    if not jobs.length:
        return
    if self.jobs.in_use:
        jobs_submit(&self.jobs)
        return
    sends = jobs.head.sends
    profile_after(&self.profiled, DOING_OTHER)
    ring_run(&self.ring, jobs)
    profile_after(&self.profiled, DOING_SEND if sends else DOING_RECV)
    self.profiled.send_calls += sends
    self.profiled.recv_calls += not sends
    self.jobs.lent -= jobs.length
    while jobs.length:
        edge_end_job(self, joblist_pop(jobs))


cdef void edge_take_back(Edge self) noexcept nogil:
    # Take the sockets of the jobs that have returned. This never calls the core, which may be gone at the end.
    cdef JobList finished = jobs_collect(&self.jobs)
    cdef Job *job
    while finished.length:
        job = joblist_pop(&finished)
        job_prefetch(job.next)
        job_prefetch(job.later)
        self.jobs.sends += job.sends
        self.jobs.reads += not job.sends
        self.profiled.send_calls += job.sends
        self.profiled.recv_calls += not job.sends
        edge_end_job(self, job)


cdef inline void edge_end_job(Edge self, Job *job) noexcept nogil:
    cdef uint32_t conn = job.conn
    cdef Socket *client
    if conn == NOBODY:
        close(sock_release(&job.socket))
        jobs_give_back(&self.jobs, job)
        return
    client = &self.conns[conn]
    client.lent = NULL
    if job.sends:
        self.profiled.send_bytes += job.size
        client.sent = job.socket.sent
        client.unheard_left = job.socket.unheard_left
        client.rest = job.socket.rest
        client.rest_size = job.socket.rest_size
        sock_writable(client)   # an event may have come while the loop could not use it
    else:
        client.unread = job.socket.unread
        client.reads_here = job.size == 0 or job.size == JOB_BYTES
        client.readable |= client.reads_here | client.unread | client.hung_up
    client.failed = job.error != 0 and job.error != EAGAIN
    if not job.sends and job.size > 0:
        client.received = job
    else:
        jobs_give_back(&self.jobs, job)
    if client.sends_next or client.failed:
        client.sends_next = 0
        edge_push(self, TO_SEND, conn)
    if client.readable or client.received != NULL:
        edge_push(self, TO_READ, conn)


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
    jobs_give_back(&self.jobs, job)


cdef int edge_release_client(Edge self, uint32_t conn) noexcept nogil:
    # Free a client's place. Return its descriptor, which the caller closes; -1 if its job does that when it returns.
    # Until then the number stays taken, so no other connection can get the job's bytes.
    cdef Socket *client = &self.conns[conn]
    if client.received != NULL:
        jobs_give_back(&self.jobs, client.received)
        client.received = NULL
    if client.lent == NULL:
        return sock_release(client)
    edge_remove(self.epoll, client.file)   # or its events would concern the next client in this place
    client.lent.conn = NOBODY
    client.lent = NULL
    client.tls = NULL
    client.file = -1
    return -1


cdef void edge_end_lending(Edge self) noexcept nogil:
    # End the threads, and take back all sockets.
    jobs_stop(&self.jobs)
    if self.jobs.lent:
        edge_take_back(self)
