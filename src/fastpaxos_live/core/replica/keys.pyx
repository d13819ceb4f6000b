# Executes KEYS in steps.
#
# KEYS walks the table in the order of SCAN, and other clients have their turns between its steps. So it has SCAN's
# guarantee: each key that exists from its beginning to its end is listed, and none twice. All steps belong to one
# mastership, so the lease check after the last one covers them all.

# A KEYS that has begun. This follows its operation in Client.data, and the keys that were found follow this.
cdef struct Listing:
    uint64_t epoch     # in which it began
    uint64_t clock_ms  # when it began: keys that were due by then are not listed
    uint64_t said_us   # when the replica that forwards it last heard of it
    uint64_t next      # the place in the order of SCAN where it goes on
    uint64_t count     # keys found so far


cdef bint replica_keys(ReplicaState *replica, Client *c) noexcept nogil:
    # Take the next step of the client's KEYS. Return whether it has its reply.
    cdef size_t size = db_op_size(c.data.data)
    cdef const char *error
    cdef uint64_t work = 0
    cdef Listing listing
    debug_expect(replica_serving(replica) and not c.data.start, b"keys are listed by a replica that is not the master")
    keys_resume(replica, c, &listing)
    if db_is_due(&replica.dbs, c.data.data, listing.clock_ms):
        if log_full(&replica.log, buf_size(&replica.open.body)):
            return replica_refuse(replica, c, ERR_DISK_FULL)
        replica.open.force = True   # a value that carries the time hides these keys
        return replica_wait_for_room(replica, c)
    error = db_list(db_of(&replica.dbs, c.data.data), c.data.data, &listing.next, &listing.count, &c.data, &work)
    replica_worked(replica, work)
    if error == NULL and listing.next:
        if c.peer and replica.now - listing.said_us > replica.settings.write_timeout_us // 4 and keys_announce(
            replica, c
        ):
            listing.said_us = replica.now
        memcpy(c.data.data + size, &listing, sizeof(Listing))
        replica_queue(replica, c)
        return False
    keys_reply(replica, c, listing.count, error)
    replica.reads += 1
    replica_hold(replica, c)
    return True


cdef void keys_resume(ReplicaState *replica, Client *c, Listing *listing) noexcept nogil:
    # Read how far the client's KEYS has come. It begins anew in another mastership: earlier steps may have been stale.
    cdef size_t size = db_op_size(c.data.data)
    expect(buf_size(&c.data) == size or buf_size(&c.data) >= size + sizeof(Listing), b"a listing is cut off")
    if buf_size(&c.data) > size:
        memcpy(listing, c.data.data + size, sizeof(Listing))
        if listing.epoch == replica.dbs.shared.epoch:
            return
    listing.epoch = replica.dbs.shared.epoch
    listing.clock_ms = replica_clock_ms(replica)
    listing.said_us = replica.now
    listing.next = listing.count = 0
    c.data.end = size
    buf_add(&c.data, listing, sizeof(Listing))


cdef bint keys_announce(ReplicaState *replica, const Client *c) noexcept nogil:
    # Send a frame without replies, or the replica that forwards the request would give up after write_timeout.
    cdef Head h = log_head(&replica.log, STREAM_REPLIES, c.answered)
    h.sent = c.shipped
    h.extra = c.stream
    return log_offer(&replica.log, c.peer, 1, &h, NULL, 0)


cdef void keys_reply(ReplicaState *replica, Client *c, uint64_t count, const char *error) noexcept nogil:
    # Write the reply, and leave only the operation in the client's request.
    cdef Buf *output = client_say(c)
    cdef size_t size = db_op_size(c.data.data), first = size + sizeof(Listing), before
    cdef Buf head
    expect(output != NULL, b"keys are listed for a client that takes nothing more")
    before = buf_size(output)
    if error != NULL:
        reply_text(output, error)
    else:
        reply_number(output, c'*', <int64_t>count)
    count_reply(&replica.counts, output, before, c.command)
    if error != NULL:
        c.data.end = size
    elif before or c.data.end - first <= OUTPUT_BYTES_MAX:
        buf_add(output, c.data.data + first, c.data.end - first)
        c.data.end = size
    else:   # a copy of millions of keys would take too long: the buffers change places
        head = output[0]
        output[0] = c.data
        output.start = first - buf_size(&head)
        memcpy(output.data + output.start, head.data + head.start, buf_size(&head))
        buf_clear(&head)
        buf_add(&head, output.data, size)
        c.data = head
