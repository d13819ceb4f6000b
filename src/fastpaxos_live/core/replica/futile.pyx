# A write that will do nothing needs no entry of the log. docs/internals/protocol.md has the argument, under "Leases".

cdef bint futile_answer(ReplicaState *replica, Client *c) noexcept nogil:
    # Answer an admitted write as a read, if no write is under way and it has no effect. Return whether that is done.
    cdef const char *op = db_unrecorded(&replica.dbs, request_op(c))
    cdef Buf *output
    cdef size_t before
    debug_expect(not replica.open.count, b"a futile write must overtake none in the batch")
    if db_op_code(op) == OP_SESSION or not futile_is_alone(replica, c) or not futile_is_quick(replica, c):
        return False
    if replica.dbs.shared.is_time_held or clustering_refusal(replica, op, NULL) != NULL:
        return False
    # By the log time alone, a lock that has expired would look taken for up to a heartbeat.
    if not db_is_futile(&replica.dbs, op) or db_reads_expired(&replica.dbs, op, replica_master_ms(replica)):
        return False
    c.writes += 1   # as for any write: a try that finds nothing takes that back
    output = client_begin_reply(c)
    before = buf_size(output)
    db_run_futile(&replica.dbs, op, replica.time_ms, c.resp, output)
    count_reply(&replica.counts, output, before, c.request.command)
    if c.waiter != NULL:
        blocking_take_output(replica, c, before)
    replica.reads += 1
    replica.futile_writes += 1
    replica_hold(replica, c, before, NULL)
    return True


cdef inline bint futile_is_alone(ReplicaState *replica, Client *c) noexcept nogil:
    # Whether the request overtakes no write, also none whose client has given up. Of the forwarded requests only a try
    # is surely alone on its stream: if its reply were lost, later writes of the stream would get errors.
    if not scripts_may_run(replica) or buf_size(&replica.scripts.waiting) or replica.scripts.phase != GATHERING:
        return False
    return connection_quiet(c) and (not c.peer or c.request.needs & NEEDS_TRIES != 0)


cdef inline bint futile_is_quick(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether the reply will wait for no lease. The check after the run is the one that counts.
    if c.marks or replica.settings.logs_futile:
        return False
    return replica.settings.quorum_reads or log_may_read(&replica.log)
