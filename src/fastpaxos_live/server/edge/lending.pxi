# Lends a client's socket to an I/O thread for one job (jobs.pxi). docs/internals/io-threads.md has the argument.
#
# A socket has at most one job. Meanwhile the loop only notes its events, and makes no call on it.

cdef enum:
    LEND_SOCKETS_MIN = 8  # that are ready or lent. With fewer, waking a thread costs more than the calls
    READS_AHEAD = 8       # clients for which the core prefetches while it runs an earlier one


cdef inline bint edge_may_lend(Edge self, int which) noexcept nogil:
    # Whether this stage of the round should lend the sockets of its queue.
    cdef Jobs *jobs = &self.jobs
    return jobs.in_use and (jobs.is_shaken or self.queues[which].length + jobs.lent >= LEND_SOCKETS_MIN)


cdef Job *edge_lend(Edge self, uint32_t conn, bint sends) noexcept nogil:
    # Return a job for this client, or NULL if the loop must make the call itself.
    cdef Socket *client = &self.conns[conn]
    cdef Job *job
    if client.hung_up or client.blocked or (client.tls != NULL and client.tls.ssl == NULL):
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
        self.jobs.lent += 1
        joblist_add(&self.jobs.prepared, job)
    return job


cdef inline bint edge_lend_read(Edge self, uint32_t conn) noexcept nogil:
    # Return whether a thread makes the client's next read.
    cdef Socket *client = &self.conns[conn]
    if client.reads_here or not client.readable or not replica_client_wants(self.state, conn):
        return False
    if edge_lend(self, conn, False) == NULL:
        return False
    client.readable = 0   # now, so that an event which comes meanwhile is not lost
    return True


cdef inline bint edge_lend_send(Edge self, uint32_t conn, const char *data, size_t size, int more) noexcept nogil:
    # Return whether a thread sends these bytes. They count as sent from now on, like those in the kernel's buffer.
    cdef Job *job = edge_lend(self, conn, True) if size <= JOB_BYTES else NULL
    if job == NULL:
        return False
    memcpy(job.data, data, size)
    job.size = size
    job.more = more
    return True


cdef void edge_take_back(Edge self) noexcept nogil:
    # Take the sockets of the jobs that have returned. This never calls the core, which may be gone at the end.
    cdef JobList finished = jobs_collect(&self.jobs)
    cdef Job *job
    while finished.length:
        job = joblist_pop(&finished)
        job_prefetch(job.next)
        if job.conn == NOBODY:
            close(sock_release(&job.socket))
            jobs_give_back(&self.jobs, job)
        else:
            edge_end_job(self, job)


cdef inline void edge_end_job(Edge self, Job *job) noexcept nogil:
    cdef uint32_t conn = job.conn
    cdef Socket *client = &self.conns[conn]
    client.lent = NULL
    if job.sends:
        self.jobs.sends += 1
        self.profiled.send_calls += 1
        self.profiled.send_bytes += job.size
        client.sent = job.socket.sent
        client.unheard_left = job.socket.unheard_left
        client.rest = job.socket.rest
        client.rest_size = job.socket.rest_size
        sock_writable(client)   # an event may have come while the loop could not use it
    else:
        self.jobs.reads += 1
        self.profiled.recv_calls += 1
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


cdef inline uint32_t edge_look_ahead(Edge self, uint32_t conn) noexcept nogil:
    # Let the core prefetch for a client that is read soon, and return the next one in the queue.
    cdef Job *job = self.conns[conn].received
    if job != NULL:
        replica_client_expect(self.state, conn, job.data, job.size)
    return self.conns[conn].next[<int>TO_READ]


cdef inline void edge_feed_received(Edge self, uint32_t conn) noexcept nogil:
    # Give the core the bytes that a thread has read.
    cdef Socket *client = &self.conns[conn]
    cdef Job *job = client.received
    cdef size_t room = 0
    memcpy(replica_client_space(self.state, conn, &room), job.data, job.size)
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
