# Forwarded requests outlive their master (docs/internals/failover.md).
#
# The origin keeps each request of a marked stream until its reply has come. If the stream ends before, it is undecided
# until the origin applies an epoch that began above the stream's number. By then marks.pyx has made the replies up to
# the last write that took effect. The other requests have done nothing, and never will, so the next master gets them.

cdef enum UnansweredKind:
    KEPT_PLAIN
    KEPT_WATCH
    KEPT_TESTED  # a transaction whose watched keys the master has
    KEPT_ECHO

# A forwarded request whose outcome its origin does not know yet. The request follows in RESP, and then its operation if
# it is a read, or its reply if it is an echo.
cdef struct Unanswered:
    uint32_t request_size
    uint32_t read_size
    uint16_t kind          # a value of UnansweredKind
    uint16_t database

cdef struct Resuming:
    uint64_t origin     # names this process in marks; 0: it has had no marked stream yet
    bint has_undecided  # perhaps
    uint64_t applied    # the applied instance at the last look at the undecided streams
    uint32_t master     # the master at that look
    uint64_t number     # that master's number
    uint64_t settled_at  # a lease after that master came, when an election would have brought its epoch
    bint is_settled     # `settled_at` had passed at the last look
    # Bounds of the reads that marks.pyx has run within the current entry.
    uint64_t read_bytes
    uint64_t read_cost

assert sizeof(Unanswered) == KEPT_BYTES


# What a stream keeps.
cdef inline const char *unanswered_at(const Forwarding *f, size_t at, Unanswered *kept) noexcept nogil:
    # Read the head of the kept request at this offset, and return what follows.
    expect(at + KEPT_BYTES <= buf_size(&f.kept), b"an unanswered request must be kept")
    memcpy(kept, f.kept.data + f.kept.start + at, KEPT_BYTES)
    return f.kept.data + f.kept.start + at + KEPT_BYTES


cdef inline size_t unanswered_size(const Unanswered *kept) noexcept nogil:
    return <size_t>KEPT_BYTES + kept.request_size + kept.read_size


cdef inline void unanswered_add(
    Client *c, uint16_t kind, size_t size, const char *read, size_t read_size
) noexcept nogil:
    # Keep the request that is the last `size` bytes of the client's outbox.
    cdef Forwarding *f = &c.stream
    cdef Unanswered kept = Unanswered(<uint32_t>size, <uint32_t>read_size, kind, <uint16_t>c.database)
    buf_add(&f.kept, &kept, KEPT_BYTES)
    buf_add(&f.kept, f.outbox.data + f.outbox.end - size, size)
    buf_add(&f.kept, read, read_size)


cdef Text unanswered_echo(const Forwarding *f) noexcept nogil:
    # Return the reply of the first kept request if that is an echo, else nothing.
    cdef const char *request
    cdef Unanswered kept
    if not buf_size(&f.kept):
        return text_of(NULL, 0)
    request = unanswered_at(f, 0, &kept)
    return text_of(request + kept.request_size, kept.read_size if kept.kind == KEPT_ECHO else 0)


cdef inline void unanswered_drop(Forwarding *f) noexcept nogil:
    cdef Unanswered kept
    unanswered_at(f, 0, &kept)
    buf_take(&f.kept, unanswered_size(&kept))


cdef inline size_t own_reply_begin(Forwarding *f) noexcept nogil:
    # Begin the reply to the first kept request, and return its offset. If it stays empty, it is not known.
    cdef uint32_t size = 0
    buf_add(&f.own, &size, OWN_REPLY_BYTES)
    return buf_size(&f.own) - OWN_REPLY_BYTES


cdef inline void own_reply_end(Forwarding *f, size_t begun) noexcept nogil:
    cdef uint32_t size = <uint32_t>(buf_size(&f.own) - begun - OWN_REPLY_BYTES)
    memcpy(f.own.data + f.own.start + begun, &size, OWN_REPLY_BYTES)
    f.own_count += 1
    unanswered_drop(f)


cdef inline void unanswered_release(Forwarding *f, uint64_t count) noexcept nogil:
    # Forget that many requests, which are answered now.
    while count and f.own_count:
        buf_take(&f.own, OWN_REPLY_BYTES + xx_u32(f.own.data + f.own.start))
        count, f.own_count = count - 1, f.own_count - 1
    while count and f.number:
        unanswered_drop(f)
        count -= 1
    buf_rest(&f.kept, IDLE_BYTES)
    buf_rest(&f.own, IDLE_BYTES)


cdef void unanswered_release_all(Forwarding *f) noexcept nogil:
    buf_leave(&f.kept)
    buf_leave(&f.own)
    f.own_count, f.is_undecided = 0, False


# Its course.
cdef uint64_t resuming_number_for(ReplicaState *replica, uint32_t master) noexcept nogil:
    # Return the number for requests that begin now, or 0 if their writes can't be marked.
    debug_expect(master > 0, b"a stream needs a master")
    if master == replica.settings.log.replica:
        return 0
    if not replica.resuming.origin:   # the numbers of streams begin anew in each process
        replica.resuming.origin = (replica.settings.log.seed + replica.now) << 8 | replica.settings.log.replica
    return log_reign_of(&replica.log, master)


cdef void resuming_keep(Client *c, size_t size) noexcept nogil:
    # Keep the client's request, which is the last `size` bytes of its outbox.
    cdef Forwarding *f = &c.stream
    cdef uint16_t kind = KEPT_WATCH if c.request.kind == RESP_WATCH else KEPT_PLAIN
    if c.queue.watch_stream == f.id and client_is_exec(c):
        debug_expect(f.unsent == 1 and not f.unanswered, b"a transaction with tests must be the first request")
        kind = KEPT_TESTED
    unanswered_add(c, kind, size, request_op(c), db_op_size(request_op(c)) if c.request.kind == RESP_READ else 0)


cdef void resuming_on_users(ReplicaState *replica) noexcept nogil:
    # Keep marks.pyx from running reads that the master may refuse now.
    cdef uint32_t i
    for i in range(replica.clients.capacity):
        if replica.clients.items[i] != NULL:
            replica.clients.items[i].stream.has_new_users = True


cdef bint resuming_is_possible(Client *c) noexcept nogil:
    # Another replica may answer otherwise, so nothing can follow a part of a reply.
    cdef bint has_part = c.sending == SENDING_CUT or (
        c.waiter != NULL and c.waiter.state == WAITER_TRYING and buf_size(&c.waiter.fruitless) > 0)
    return c.stream.number and host_away(c) and connection_hears(c) and not has_part


cdef bint resuming_may_have_published(const Forwarding *f) noexcept nogil:
    cdef size_t at = 0
    cdef const char *request
    cdef uint64_t _
    cdef Unanswered kept
    debug_expect(not f.own_count, b"own replies must be relayed first")
    for _ in range(f.answered, f.sent):
        request = unanswered_at(f, at, &kept)
        if kept.read_size and kept.kind != KEPT_ECHO and marks_publishes(request + kept.request_size):
            return True
        at += unanswered_size(&kept)
    return False


cdef bint resuming_suspend(ReplicaState *replica, Client *c, uint32_t lost_link) noexcept nogil:
    # End the client's stream, and let the log decide its requests; return False if it can't.
    cdef Forwarding *f = &c.stream
    if not resuming_is_possible(c):
        return False
    debug_expect(not f.is_undecided, b"a stream must end only once")
    forward_hang_up(replica, c)
    f.unanswered, f.unsent = f.unanswered + f.unsent, 0
    buf_leave(&f.outbox)
    f.is_long &= log_has_unfinished_step(&replica.log)   # then it may have ended the master, and would end the next
    f.is_undecided, f.lost_link = True, lost_link
    f.lost_number = u64_max(f.number, log_reign_of(&replica.log, lost_link))   # it may have boosted
    client_account(replica, c)
    replica.resuming.has_undecided, replica.resuming.applied = True, 0
    return True


cdef void resuming_adopt(ReplicaState *replica, Client *c, uint64_t count) noexcept nogil:
    # Prepare to keep that many reads for the next master, as if their stream had ended before they were sent.
    cdef Forwarding *f = &c.stream
    debug_expect(not buf_size(&f.kept), b"a quiet client must keep no request")
    forward_begin(replica, c, 0)
    f.number, f.unanswered, f.is_undecided = 1, count, True   # any master is above 1
    f.lost_link, f.progress_at = 0, c.held_since or replica.now
    replica.resuming.has_undecided, replica.resuming.applied = True, 0


cdef void resuming_turn(ReplicaState *replica) noexcept nogil:
    # Go on with the streams that are decided.
    cdef Resuming *r = &replica.resuming
    cdef uint32_t master = log_master(&replica.log), i
    cdef uint64_t number = replica.opened if replica_serving(replica) else log_reign_of(&replica.log, master)
    cdef Client *c
    debug_expect(r.has_undecided, b"a stream must have ended")
    if r.master != master or r.number != number:
        r.settled_at = replica.now + replica.settings.log.lease_us + replica.settings.log.beat_us
    elif r.applied == log_applied(&replica.log) and r.is_settled == (replica.now >= r.settled_at):
        return
    r.is_settled = replica.now >= r.settled_at
    r.has_undecided, r.applied, r.master, r.number = False, log_applied(&replica.log), master, number
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and c.stream.is_undecided and connection_hears(c):
            resuming_decide(replica, c, master, number)
            r.has_undecided |= c.stream.is_undecided
            client_account(replica, c)


cdef void resuming_decide(ReplicaState *replica, Client *c, uint32_t master, uint64_t number) noexcept nogil:
    cdef Forwarding *f = &c.stream
    cdef bint is_decided
    debug_expect(not f.master and not f.unsent, b"an undecided stream must have ended")
    resuming_relay_own(replica, c)
    is_decided = resuming_is_decided(replica, f)
    if not host_away(c) or f.own_count or (is_decided and (f.is_long or resuming_may_have_published(f))):
        forward_end(replica, c, MASTER_CHANGED)
        client_resume(replica, c)
    elif not is_decided:
        if resuming_keeps_its_epoch(replica, f, master, number):
            forward_end(replica, c, CUT_OFF)
    elif master and (number < replica.opened or (number <= f.number and master != f.lost_link)):
        return   # it is the one that has stepped down
    elif c.waiter != NULL:   # its try passes the stages again, since the client may have gone meanwhile
        f.unanswered, c.waiter.state = 0, WAITER_DUE
        unanswered_release_all(f)
        client_resume(replica, c)
    elif c.writes and deadline_is_given_up(replica, c):
        forward_end(replica, c, GIVEN_UP)
    elif master:
        resuming_send_again(replica, c, master)


cdef bint resuming_keeps_its_epoch(
    const ReplicaState *replica, const Forwarding *f, uint32_t master, uint64_t number
) noexcept nogil:
    # Whether no other epoch will come: the stream's master lives, or that of this epoch has boosted past its number.
    cdef bint is_same_process = (number ^ replica.opened) & PROCESS_BITS == 0
    if master == f.lost_link and number == f.lost_number:
        return True
    return replica.resuming.is_settled and is_same_process and number > f.number


cdef inline bint resuming_is_decided(const ReplicaState *replica, const Forwarding *f) noexcept nogil:
    return replica.opened > f.number or f.answered >= f.sent


cdef void resuming_relay_own(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Forwarding *f = &c.stream
    cdef Text reply
    if f.own_count:   # the log does not show what a script has read
        undeclared_invalidate_all(replica, c)
    while f.unanswered:
        if f.own_count:
            reply = text_of(f.own.data + f.own.start + OWN_REPLY_BYTES, xx_u32(f.own.data + f.own.start))
        else:
            reply = unanswered_echo(f)
        if not reply.size:
            return
        forward_take_replies(replica, c, reply.at, reply.size, 1, log_applied(&replica.log))


cdef void resuming_send_again(ReplicaState *replica, Client *c, uint32_t master) noexcept nogil:
    cdef Forwarding *f = &c.stream
    cdef const char *request
    cdef size_t at = 0
    cdef Unanswered kept
    unanswered_at(f, 0, &kept)
    if kept.kind == KEPT_TESTED:
        own_reply_begin(f)
        reply_null_array(&f.own, c.resp)
        own_reply_end(f, 0)
        resuming_relay_own(replica, c)
    forward_begin(replica, c, master)
    f.unanswered, f.is_undecided, f.progress_at = 0, False, replica.now
    f.number = resuming_number_for(replica, master)
    while at < buf_size(&f.kept):
        request = unanswered_at(f, at, &kept)
        expect(kept.kind != KEPT_TESTED, b"a transaction must not be sent again without its tests")
        buf_add(&f.outbox, request, kept.request_size)
        if not f.unsent:
            f.database = kept.database
        f.unsent += 1
        at += unanswered_size(&kept)
    if not f.number:
        unanswered_release_all(f)
    forward_flush(replica, c)
    client_resume(replica, c)


cdef void resuming_give_up(ReplicaState *replica, Client *c) noexcept nogil:
    # Answer what is known of a stream that has ended for good. Requests that did nothing count as not sent.
    cdef Forwarding *f = &c.stream
    debug_expect(not f.master, b"a stream must have ended before it is given up")
    if resuming_is_possible(c):
        resuming_relay_own(replica, c)
        if not f.own_count and resuming_is_decided(replica, f) and not resuming_may_have_published(f):
            f.unanswered, f.unsent = 0, f.unsent + <uint32_t>f.unanswered
