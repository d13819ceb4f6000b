# When a request has waited for too long (docs/internals/protocol.md, "Replies").
#
# Each wait ends after `write_timeout_us`. But many clients send a request again after 5 s, and it would then count
# twice. So in an *outage*, when this replica knows of no majority, a request is answered `wait_majority_us` after its
# arrival.

cdef struct Deadlines:
    uint64_t look_at    # when to look for an outage next; INSTANCE_MAX: never
    uint64_t heard_at   # when this replica last had word of a majority, later by the pauses of this process since
    bint is_silent      # at the last look, that was longer ago than the look before
    uint64_t outage_at  # when the outage was noticed; 0: there is none


cdef inline bint deadline_has_passed(ReplicaState *replica, Client *c, uint64_t since) noexcept nogil:
    # Whether a request of the client that has waited since then must be answered now.
    return replica.now - since > replica.settings.write_timeout_us or deadline_is_cut_short(replica, c, since)


cdef inline bint deadline_is_cut_short(ReplicaState *replica, Client *c, uint64_t since) noexcept nogil:
    # Whether an outage ends that wait. It then ends the client's later waits at once.
    if not replica.deadlines.outage_at:
        return False
    if not c.peer and c.waiter == NULL:   # a blocking request may be of any age
        since = u64_min(since, c.arrived_at)
    debug_expect(since <= replica.now, b"a wait can't begin in the future")
    if replica.now - since > replica.settings.wait_majority_us:
        c.cut_short_at = replica.now
    return c.cut_short_at >= replica.deadlines.outage_at


cdef inline int deadline_reason_for(const ReplicaState *replica, const Client *c) noexcept nogil:
    # Return why a deadline has passed. The origin of a stream knows only one reason.
    return NO_MAJORITY if replica.deadlines.outage_at and not c.peer else TIMED_OUT


cdef inline bint deadlines_want_turn(const ReplicaState *replica) noexcept nogil:
    return replica.now >= replica.deadlines.look_at or replica.deadlines.outage_at != 0


cdef bint deadlines_turn(ReplicaState *replica) noexcept nogil:
    # Look for an outage, and answer the requests under way that it cuts short. Return whether to retry others.
    cdef Deadlines *d = &replica.deadlines
    cdef uint64_t now = replica.now, wait_us = replica.settings.wait_majority_us, period_us = wait_us // OUTAGE_LOOKS
    cdef bint is_due = now >= d.look_at
    debug_expect(wait_us > 0, b"without a limit there is no outage")
    if now > d.look_at + period_us:   # after a pause of this process, the others may only not have been heard yet
        d.heard_at += now - d.look_at - period_us
    d.heard_at = u64_min(now, u64_max(d.heard_at, log_majority_at(&replica.log)))
    if now - d.heard_at < u64_min(log_give_up_us(&replica.log), wait_us // 2):   # a usual failover is shorter
        d.outage_at = 0
    elif not d.outage_at:
        d.outage_at = now
    if is_due:
        d.look_at, d.is_silent = now + period_us, now - d.heard_at > period_us
        if d.outage_at:
            deadlines_answer_begun(replica)
    return is_due and d.outage_at != 0


cdef inline uint64_t deadlines_wakeup(const ReplicaState *replica) noexcept nogil:
    # Return when deadlines_turn has something to do.
    cdef const Deadlines *d = &replica.deadlines
    return d.look_at if d.is_silent or replica.masterless else <uint64_t>INSTANCE_MAX


cdef void deadlines_answer_begun(ReplicaState *replica) noexcept nogil:
    cdef uint64_t instance
    cdef Batch *b
    cdef Client *c
    cdef size_t i
    for instance in range(log_applied(&replica.log) + 1, log_applied(&replica.log) + 1 + SLOTS):
        b = replica.in_flight[instance % SLOTS]
        for i in range(batch_hook_count(b) if b != NULL else 0):
            c = batch_hooks(b)[i].client
            if connection_hears(c) and deadline_is_cut_short(replica, c, b.opened_us or replica.now):
                client_fail_unknown(replica, c, deadline_reason_for(replica, c))
    for i in range(batch_hook_count(replica.open)):
        if deadline_is_cut_short(replica, batch_hooks(replica.open)[i].client, replica.open.opened_us):
            replica_fail_open(replica, NO_MAJORITY)
            break
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and host_away(c) and deadline_is_cut_short(replica, c, c.stream.progress_at):
            forward_end(replica, c, NO_MAJORITY)
