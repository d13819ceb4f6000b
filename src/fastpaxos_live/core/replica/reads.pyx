# Reads at the master. Their replies are held (held.pyx).


cdef bint replica_read(ReplicaState *replica, Client *c) noexcept nogil:
    cdef int what
    what = connection_read(c)
    if not what:
        return False
    if db_unlikely(not replica.clock.is_relied_on):
        replica.clock.is_relied_on = db_shows_time_left(&replica.dbs, request_op(c))
    if request_is_listing(replica, c):
        return what == DO_RUN and replica_keys(replica, c)
    if what == DO_HOOK:
        if c.is_bound and proxied_wants_mark(c) and not replica_lacks_disk_for_read(replica, c):
            return replica_log_read(replica, c)
        if c.batch == replica.open:
            return admit_deferred_read(replica, c, c.batch, READ_HOOK)
        if db_asks_time(request_op(c)) or db_publishes_after_tests(request_op(c)):
            return replica_read_through_log(replica, c)
        return admit_deferred_read(replica, c, c.batch, LATE_READ_HOOK)
    if not admit_read(replica, c):
        return admit_costly(replica, c)
    if (
        db_reads_expired(&replica.dbs, request_op(c), replica_master_ms(replica))
        or replica_is_ahead(replica, request_op(c))
    ):
        return replica_read_through_log(replica, c)
    expect(connection_hears(c), b"a read needs an open connection")
    if MULTIOPS[db_op_code(request_op(c))]:
        if db_publishes_after_tests(request_op(c)):
            return replica_read_through_log(replica, c)
        if client_is_exec(c):
            watch_renew(replica, request_op(c), 0, True)
    replica_answer_read(replica, c, c.request.command, request_op(c), request_size(c), replica_shown_ms(replica), True)
    return True


cdef bint replica_publish_marked(ReplicaState *replica, Client *c) noexcept nogil:
    # Log a read that publishes, since its proxy must learn whether that has happened.
    if not connection_read(c):
        return False
    if replica_lacks_disk_for_read(replica, c):
        return replica_refuse(replica, c, replica_disk_error(replica))
    if not c.pending and not admit_read(replica, c):
        return admit_costly(replica, c)
    return replica_log_read(replica, c)


cdef inline bint replica_lacks_disk_for_read(ReplicaState *replica, const Client *c) noexcept nogil:
    return log_full_for(&replica.log, batch_size(replica.open) + request_size(c), LEFT_BY_READS)


cdef bint replica_log_read(ReplicaState *replica, Client *c) noexcept nogil:
    cdef bint has_room = batch_size(replica.open) - VALUE_BYTES < replica.settings.batch_bytes
    debug_expect(c.is_bound and replica_serving(replica), b"only the master logs the reads of a bound connection")
    if not has_room or not admit_deferred_read(replica, c, replica.open, MARKED_READ_HOOK):
        return False if c.pending else replica_wait(replica, c)
    replica.admitted_at = replica.now
    return True


cdef inline bint db_publishes_after_tests(const char *read) noexcept nogil:
    # The lease check can hold back a reply, but not a message. So such tests must not see stale data.
    return MULTIOPS[db_op_code(read)] and db_op_counted(db_op_arg(read), 0) > 0 and db_op_has(read, PUBLISHES)


cdef bint replica_is_ahead(ReplicaState *replica, const char *read) noexcept nogil:
    # Whether the read would show a time that a new master does not know of. While the disk is full it shows an earlier
    # one.
    return (
        replica_master_ms(replica) > replica.time_ms + SHOWN_AHEAD_MS
        and db_shows_time_left(&replica.dbs, read)
        and not log_full(&replica.log, batch_size(replica.open))
    )


cdef bint replica_read_through_log(ReplicaState *replica, Client *c) noexcept nogil:
    # Answer the read after a log entry that advances the log time.
    debug_expect(replica_serving(replica), b"only the master advances the log time")
    if log_full_for(&replica.log, batch_size(replica.open), LEFT_BY_READS):
        return replica_refuse(replica, c, replica_disk_error(replica))
    if clustering_holds_time(replica) or not admit_deferred_read(replica, c, replica.open, READ_HOOK):
        if DUE_TAKES_LONG[db_op_code(request_op(c))]:   # db_reads_expired has listed its keys
            replica_charge(replica, db_reply_bound(&replica.dbs, request_op(c), &NO_GROWTHS))
        return False if c.pending else replica_wait(replica, c)
    replica.admitted_at = replica.now
    replica.open.force = True
    return True


cdef inline bint request_is_listing(const ReplicaState *replica, Client *c) noexcept nogil:
    # Whether the client's read takes the steps of KEYS.
    cdef const char *op = request_op(c)
    if not db_unlikely(ON_ALL_KEYS[db_op_code(op)]):
        return False
    if db_op_code(op) == OP_DBSIZE:
        return db_counts_in_steps(&replica.dbs) or request_size(c) > db_op_size(op)
    return db_op_code(op) == OP_KEYS


# KEYS walks the table in the order of SCAN, and other clients run between its steps. It lists the keys that existed at
# its first step (store/journal.pyx). All steps belong to one epoch, so the lease check after the last one covers them
# all. Its Listing follows its operation in Request.data, and the keys that were found follow that.
cdef bint replica_keys(ReplicaState *replica, Client *c) noexcept nogil:
    # Take the next step of the client's KEYS. Return whether it has its reply.
    cdef size_t size = db_op_size(request_op(c)), before = buf_size(&c.output)
    cdef const char *error
    cdef uint64_t work = 0
    cdef Listing listing
    debug_expect(replica_serving(replica) and not c.request.data.start, b"only the master executes KEYS")
    keys_resume(replica, c, &listing)
    if not listing.next:
        if db_reads_expired(&replica.dbs, request_op(c), listing.clock_ms):
            if log_full_for(&replica.log, batch_size(replica.open), LEFT_BY_READS):
                return replica_refuse(replica, c, replica_disk_error(replica))
            return replica_wait_for_expiry(replica, c)
        listing.time_ms = replica_stamp_ms(replica) if db_is_replica(&replica.dbs) else replica.dbs.shared.time_ms
    error = db_list(&replica.dbs, request_op(c), &listing, &c.request.data, &work)
    replica_charge(replica, work)
    if error == NULL and listing.next:
        if c.peer and replica.now - listing.keepalive_at > replica.settings.write_timeout_us // 4:
            if forward_keep_alive(replica, c):
                listing.keepalive_at = replica.now
        memcpy(c.request.data.data + size, &listing, sizeof(Listing))
        replica_queue(replica, c)
        return False
    keys_reply(replica, c, listing.count, error)
    replica.reads += 1
    replica_hold(replica, c, before, NULL)
    return True


cdef void keys_resume(ReplicaState *replica, Client *c, Listing *listing) noexcept nogil:
    # Read how far the client's KEYS has come. It restarts in another epoch: earlier steps may have been stale.
    cdef size_t size = db_op_size(request_op(c))
    expect(request_size(c) == size or request_size(c) >= size + sizeof(Listing), b"a listing must be complete")
    if request_size(c) > size:
        memcpy(listing, c.request.data.data + size, sizeof(Listing))
    if request_size(c) == size or listing.epoch != replica.dbs.shared.epoch:
        memset(listing, 0, sizeof(Listing))
        listing.epoch = replica.dbs.shared.epoch
        listing.clock_ms = replica_master_ms(replica)
        listing.keepalive_at = replica.now
    elif listing_is_broken(listing, db_of(&replica.dbs, request_op(c))):
        listing.restarts += 1
        listing.next = listing.count = 0
    else:
        return
    c.request.data.end = size
    buf_add(&c.request.data, listing, sizeof(Listing))


cdef void keys_reply(ReplicaState *replica, Client *c, uint64_t count, const char *error) noexcept nogil:
    # Write the reply, and leave only the operation in the client's request.
    cdef Buf *output = client_begin_reply(c)
    cdef size_t size = db_op_size(request_op(c)), first = size + sizeof(Listing), before
    cdef Buf head
    expect(output != NULL, b"KEYS needs an open connection")
    before = buf_size(output)
    if error != NULL:
        reply_text(output, error)
    else:
        reply_number(output, c'*' if db_op_code(request_op(c)) == OP_KEYS else c':', <int64_t>count)
    count_reply(&replica.counts, output, before, c.request.command)
    if error != NULL:
        c.request.data.end = size
    elif before or c.request.data.end - first <= OUTPUT_BYTES_MAX:
        buf_add(output, c.request.data.data + first, c.request.data.end - first)
        c.request.data.end = size
    else:   # a copy of millions of keys would take too long: the buffers change places
        head = output[0]
        output[0] = c.request.data
        output.start = first - buf_size(&head)
        memcpy(output.data + output.start, head.data + head.start, buf_size(&head))
        buf_clear(&head)
        buf_add(&head, output.data, size)
        c.request.data = head
