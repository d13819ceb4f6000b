# Reads at a follower that holds a sub-lease (docs/internals/protocol.md, "Sub-leases").
#
# The lease check comes before the read here, so that a read which fails it can still go to the master. A holder runs
# its clients only in a turn, whose clock was sampled after all input. There a client gets a read index for the requests
# that have arrived. They are answered once that instance is applied, however long that takes.

cdef bint follower_read(ReplicaState *replica, Client *c) noexcept nogil:
    # Answer a read, or route it. Return False if it has to wait.
    cdef Log *log = &replica.log
    cdef bint is_late
    debug_expect(log_holds_sub_lease(log), b"a read index needs a sub-lease")
    if c.peer or c.pending or follower_needs_master(replica, c):
        return replica_route(replica, c)
    if host_away(c):
        return follower_follow(replica, c)
    if not c.indexed_at or buf_size(&c.input) - c.request.consume < c.unindexed:
        c.read_index = log_read_index(log)
        c.indexed_at = replica.now
        c.unindexed = 0
    if c.read_index > log_applied(log):
        is_late = replica.now >= c.indexed_at + replica.settings.log.beat_us   # the master may be quicker
        if is_late or c.read_index > log_highest(log) or replica.masterless:
            return replica_route(replica, c)
        return request_park(replica, c, WAITS_TURN)
    if eviction_must_forward(replica):
        return replica_route(replica, c)
    replica_answer_read(replica, c, c.request.command, request_op(c), request_size(c), replica.time_ms, False)
    client_touch(replica, c)
    replica.follower_reads += 1
    return True


cdef inline bint follower_needs_master(ReplicaState *replica, Client *c) noexcept nogil:
    # Only the master has the time, and the other cases get its redirection or refusal.
    cdef char moved[MOVED_BYTES]
    cdef const char *read = request_op(c)
    return (
        request_is_listing(replica, c)
        or db_op_has(read, PUBLISHES)
        or replica_moved(replica, c, moved)
        or not admit_read(replica, c)
        or db_shows_time_left(&replica.dbs, read)
        or db_reads_expired(&replica.dbs, read, log_horizon_ms(&replica.log))
    )


cdef bint follower_follow(ReplicaState *replica, Client *c) noexcept nogil:
    # A read behind a request for the master goes the same way, so that a pipeline takes one round trip. Behind reads
    # that only followed it waits, or a connection that always has requests under way would never return.
    cdef uint64_t followed = c.followed
    cdef bint done
    debug_expect(host_away(c), b"a read follows only requests that are under way")
    if c.stream.unanswered + c.stream.unsent <= followed:
        return False
    done = replica_route(replica, c)
    c.followed = followed + done
    return done
