# Reads, and the lease check before their replies leave (PML 5.2).

cdef bint replica_read(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Buf *output
    cdef size_t before
    cdef int what
    if c.sending == SENDING_HELD and c.held_since:
        # Replies of earlier reads wait for a heartbeat. This one would need a later heartbeat, and keep them back, too.
        client_push(&replica.waiting, c)
        return False
    what = connection_read(c)
    if not what:
        return False
    if db_op_code(c.data.data) == OP_KEYS:
        return what == DO_RUN and replica_keys(replica, c)
    if what == DO_HOOK:
        if c.batch == replica.open:
            return replica_hook_read(replica, c, c.batch, READ_HOOK)
        if db_asks_time(c.data.data):
            return replica_read_behind_time(replica, c)
        return replica_hook_read(replica, c, c.batch, LATE_READ_HOOK)
    if replica_is_too_costly(replica, c):
        return replica_refuse(replica, c, ERR_COST)
    if db_is_due(&replica.dbs, c.data.data, replica_clock_ms(replica)) or replica_is_ahead(replica, c.data.data):
        return replica_read_behind_time(replica, c)
    output = client_say(c)
    expect(output != NULL, b"a read is executed for a client that takes nothing more")
    before = buf_size(output)
    if client_is_exec(c):
        watch_renew(replica, c.data.data, 0, True)
    db_run(&replica.dbs, c.data.data, replica_shown_ms(replica), c.resp, output)
    replica_count(replica, c, c.command, c.data.data, buf_size(&c.data), output, before)
    replica.reads += 1
    replica_hold(replica, c)
    return True


cdef bint replica_is_ahead(ReplicaState *replica, const char *read) noexcept nogil:
    # Whether the read would show a time that a new master does not know of. While the disk is full it shows an earlier
    # one.
    return (
        replica_clock_ms(replica) > replica.time_ms + SHOWN_AHEAD_MS
        and db_is_left_time(&replica.dbs, read)
        and not log_full(&replica.log, buf_size(&replica.open.body))
    )


cdef bint replica_read_behind_time(ReplicaState *replica, Client *c) noexcept nogil:
    # Answer the read after a value that carries the time.
    debug_expect(replica_serving(replica), b"a read asks for the time of a replica that is not the master")
    if log_full(&replica.log, buf_size(&replica.open.body)):
        return replica_refuse(replica, c, ERR_DISK_FULL)
    if not replica_hook_read(replica, c, replica.open, READ_HOOK):
        if DUE_TAKES_LONG[db_op_code(c.data.data)]:   # db_is_due has listed its keys
            replica_worked(replica, db_reply_bound(&replica.dbs, c.data.data, &NO_GROWTHS))
        return False if c.pending else replica_wait_for_room(replica, c)
    replica.room_at = replica.now
    replica.open.force = True
    return True


cdef void replica_hold(ReplicaState *replica, Client *c) noexcept nogil:
    # Hold the reply of a read, and all replies after it, until the lease check.
    if connection_shown(c):
        client_push(&replica.reads_held, c)
    c.held_since = 0


cdef void replica_release_reads(ReplicaState *replica) noexcept nogil:
    # The lease check (PML 5.2): with a clock sampled after the reads, and before their replies leave.
    cdef bint covered
    cdef size_t count = buf_size(&replica.reads_held) // sizeof(Client *)
    cdef Client *c
    if not count:
        return
    debug_expect(replica_serving(replica), b"replies wait for a lease that is no more")
    covered = not replica.settings.quorum_reads and log_may_read(&replica.log)
    while count:
        count -= 1
        c = client_pop(&replica.reads_held)
        if c.sending == SENDING_HELD and c.connection != CONNECTION_GONE:
            if not covered and not c.held_since:
                c.held_since = replica.now
            if covered or log_confirmed(&replica.log, c.held_since):
                connection_covered(c)
                client_mark_ready(replica, c)
                if c.connection == CONNECTION_WAITING:
                    replica_queue(replica, c)
            else:
                client_push(&replica.reads_held, c)
        client_unref(c)
    if buf_size(&replica.reads_held) and (
        replica.now >= replica.nudged + replica.settings.log.beat_us // 4
        or log_confirmed(&replica.log, replica.nudged)  # what waits came after the last heartbeat sent for others
    ):
        replica.nudged = replica.now
        log_tick(&replica.log, True)
