# When a request has waited for too long (docs/internals/protocol.md, "Replies").
#
# Each wait ends after `write_timeout_us`. But many clients send a request again after 5 s, and it would then count
# twice. So in an *outage*, when this replica knows of no majority or the log commits nothing, a request is answered
# `wait_majority_us` after its arrival.
#
# A client that gives up sooner may be served elsewhere, and its first write would later overwrite what it has written
# since. So a client is *doubted* if it has hung up by the end of an outage, or of a stall of this process. Its writes
# are *given up*, and not begun, unless this replica has been the master all along.

cdef enum:
    NO_EPOCH = 1   # the number of each master is higher

cdef struct Deadlines:
    uint64_t look_at    # when to look for an outage next; INSTANCE_MAX: never
    uint64_t heard_at   # when this replica last had word of a majority, later by the pauses of this process since
    bint is_silent      # at the last look, that was longer ago than the look before
    uint64_t outage_at  # when the outage was noticed; 0: there is none
    bint is_unheard     # the outage is one of a majority, and not only of the log
    uint64_t applied    # the last instance applied, at the last look
    uint64_t advanced_at   # when the log was last seen to advance, or nothing to wait for it
    uint64_t doubts_until  # a client that hangs up until then, or in an outage, is doubted
    uint64_t doubted_in    # what such a client gets as its `doubted_in`
    uint32_t doubted       # the number of open connections that are
    bint has_trials        # some of them may not have hung up
    Client *agent          # a connection of the driver, which writes for
    Client *principal      # this client; NULL once either is closed


cdef inline bint deadline_has_passed(ReplicaState *replica, Client *c, uint64_t since) noexcept nogil:
    # Whether a request of the client that has waited since then must be answered now.
    return replica.now - since > replica.settings.write_timeout_us or deadline_is_cut_short(replica, c, since)


cdef inline bint deadline_is_cut_short(ReplicaState *replica, Client *c, uint64_t since) noexcept nogil:
    # Whether an outage ends that wait. It then ends the client's later waits at once.
    if not replica.deadlines.outage_at or deadline_is_spared(replica, c):
        return False
    if not c.peer and c.waiter == NULL:   # a blocking request may be of any age
        since = u64_min(since, c.arrived_at)
    debug_expect(since <= replica.now, b"a wait can't begin in the future")
    if replica.now - since > replica.settings.wait_majority_us:
        c.cut_short_at = replica.now
    return c.cut_short_at >= replica.deadlines.outage_at


cdef inline bint deadline_is_spared(const ReplicaState *replica, const Client *c) noexcept nogil:
    # While a majority is heard, reads go on, and a blocking request must not lose the element that it takes.
    cdef bint is_blocking = c.waiter != NULL or c.hint != NULL or c.attempt != TRY_FIRST
    return not replica.deadlines.is_unheard and (is_blocking or (c.sending == SENDING_HELD and not c.pending))


cdef inline int deadlines_reason(const ReplicaState *replica) noexcept nogil:
    return NO_MAJORITY if replica.deadlines.is_unheard else LOG_STUCK


cdef inline int deadline_reason_for(const ReplicaState *replica, const Client *c) noexcept nogil:
    # Return why a deadline has passed. The origin of a stream knows only one reason.
    return deadlines_reason(replica) if replica.deadlines.outage_at and not c.peer else TIMED_OUT


cdef inline bint deadlines_want_turn(const ReplicaState *replica) noexcept nogil:
    return replica.now >= replica.deadlines.look_at or replica.deadlines.outage_at != 0


cdef inline uint64_t deadlines_stall_us(const ReplicaState *replica) noexcept nogil:
    # Return the election timeout.
    return log_give_up_us(&replica.log) // 2


cdef inline uint64_t deadlines_period_us(const ReplicaState *replica) noexcept nogil:
    return u64_min(replica.settings.wait_majority_us // OUTAGE_LOOKS, deadlines_stall_us(replica) // 4)


cdef bint deadlines_turn(ReplicaState *replica) noexcept nogil:
    # Look for an outage, and answer the requests under way that it cuts short. Return whether to retry others.
    cdef Deadlines *d = &replica.deadlines
    cdef uint64_t now = replica.now, wait_us = replica.settings.wait_majority_us
    cdef uint64_t period_us = deadlines_period_us(replica)
    # After a pause of this process, the others may only not have been heard yet.
    cdef uint64_t paused_us = now - u64_min(now, d.look_at + period_us)
    cdef bint is_due = now >= d.look_at
    debug_expect(wait_us > 0, b"without a limit there is no outage")
    deadlines_note_stall(replica)
    deadlines_end_trials(replica)
    d.heard_at = u64_min(now, u64_max(d.heard_at + paused_us, log_majority_at(&replica.log)))
    # A usual failover is shorter.
    d.is_unheard = now - d.heard_at >= u64_min(log_give_up_us(&replica.log), wait_us // 2)
    if not (deadlines_is_log_stuck(replica, paused_us) or d.is_unheard):
        d.outage_at = 0
    elif not d.outage_at:
        deadlines_begin_doubt(replica, now)
        d.outage_at = now
    if is_due:
        d.look_at, d.is_silent = now + period_us, now - d.heard_at > period_us
        if d.outage_at:
            deadlines_answer_begun(replica)
    return is_due and d.outage_at != 0


cdef bint deadlines_is_log_stuck(ReplicaState *replica, uint64_t paused_us) noexcept nogil:
    # A follower leaves it to the master, unless its requests wait for the next epoch.
    cdef Deadlines *d = &replica.deadlines
    cdef Log *log = &replica.log
    cdef uint64_t instance, longest = 0, last = log_proposed(log) if log_leads(log) else 0
    # Nearly all of a request's time, since a pipeline may be of any age, and a slow disk must not end it.
    cdef uint64_t most_us = replica.settings.wait_majority_us * 3 // 4
    cdef bint is_awaited = replica.resuming.has_undecided
    if log_leads(log):
        is_awaited = log_applied(log) < last or not log_may_propose(log)
    if not is_awaited or log_applied(log) != d.applied:
        d.applied, d.advanced_at = log_applied(log), replica.now
    d.advanced_at = u64_min(replica.now, u64_max(d.advanced_at + paused_us, log_excused_until(log)))
    if replica.now - d.advanced_at < most_us:
        return False
    for instance in range(log_applied(log) + 1, last + 1):
        longest = u64_max(longest, buf_size(log_value(log, instance)))
    return replica.now - d.advanced_at >= most_us + longest // replica.settings.log.long_frame_bytes * ARRIVING_US


cdef inline uint64_t deadlines_wakeup(const ReplicaState *replica) noexcept nogil:
    # Return when deadlines_turn has something to do. A follower must not take its own sleep for a stall.
    cdef const Deadlines *d = &replica.deadlines
    if d.is_silent or replica.masterless:
        return d.look_at
    return <uint64_t>INSTANCE_MAX if log_leads(&replica.log) else d.look_at + deadlines_stall_us(replica) // 4


cdef void deadlines_answer_begun(ReplicaState *replica) noexcept nogil:
    cdef uint64_t instance
    cdef Client *c
    cdef size_t i
    cdef bint has_spared = False
    for instance in range(log_applied(&replica.log) + 1, log_applied(&replica.log) + 1 + SLOTS):
        if replica.in_flight[instance % SLOTS] != NULL:
            deadlines_answer_hooks(replica, replica.in_flight[instance % SLOTS])
    for i in range(batch_hook_count(replica.open)):
        has_spared |= deadline_is_spared(replica, batch_hooks(replica.open)[i].client)
    if has_spared:   # a batch is dropped only as a whole
        deadlines_answer_hooks(replica, replica.open)
    else:
        for i in range(batch_hook_count(replica.open)):
            if deadline_is_cut_short(replica, batch_hooks(replica.open)[i].client, replica.open.opened_us):
                replica_fail_open(replica, deadlines_reason(replica))
                break
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and host_away(c) and deadline_is_cut_short(replica, c, c.stream.progress_at):
            forward_end(replica, c, deadlines_reason(replica))


cdef void deadlines_answer_hooks(ReplicaState *replica, Batch *b) noexcept nogil:
    cdef Client *c
    cdef size_t i
    for i in range(batch_hook_count(b)):
        c = batch_hooks(b)[i].client
        if connection_hears(c) and deadline_is_cut_short(replica, c, b.opened_us or replica.now):
            client_fail_unknown(replica, c, deadline_reason_for(replica, c))


# Clients that have given up.
cdef inline bint deadline_is_given_up(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether no write of this client may begin any more.
    return deadline_is_doubted(replica, c) and c.has_hung_up


cdef inline bint deadline_is_doubted(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether no write of this client may begin now.
    return db_unlikely(c.doubted_in != 0) and not (replica_serving(replica) and replica.opened == c.doubted_in)


cdef void deadlines_note_hang_up(ReplicaState *replica, Client *c) noexcept nogil:
    # Note the client's FIN, which may have come before this process has had a turn.
    deadlines_note_stall(replica)
    deadlines_end_trials(replica)
    c.has_hung_up = True
    if deadlines_doubts(replica):
        deadlines_doubt(replica, c)
    if c == replica.deadlines.principal:
        deadlines_note_hang_up(replica, replica.deadlines.agent)


cdef void deadlines_appoint(ReplicaState *replica, Client *agent, Client *principal) noexcept nogil:
    # Let a connection share the doubts about a client, in place of the last such pair.
    expect(agent != principal, b"a connection can't be its own agent")
    replica.deadlines.agent, replica.deadlines.principal = agent, principal
    deadlines_forget(replica, agent)
    agent.has_hung_up, agent.doubted_in = principal.has_hung_up, principal.doubted_in
    replica.deadlines.doubted += agent.doubted_in != 0
    request_note_detours(replica)


cdef inline void deadlines_note_closed(ReplicaState *replica, const Client *c) noexcept nogil:
    # Note that a connection is closed, which counts as a hang-up for its agent.
    cdef Client *agent = replica.deadlines.agent
    deadlines_forget(replica, c)
    if c == agent or c == replica.deadlines.principal:
        replica.deadlines.agent = replica.deadlines.principal = NULL
        if c != agent:
            deadlines_note_hang_up(replica, agent)


cdef void deadlines_note_backlog(ReplicaState *replica, Client *c) noexcept nogil:
    # Note that the client has sent much at once. After a stall its FIN may wait behind that, so it is doubted on trial.
    deadlines_note_stall(replica)
    if replica.now <= replica.deadlines.doubts_until:
        deadlines_doubt(replica, c)
        replica.deadlines.has_trials = True


cdef void deadlines_end_trials(ReplicaState *replica) noexcept nogil:
    cdef Client *c
    cdef size_t i
    if not replica.deadlines.has_trials or replica.now <= replica.deadlines.doubts_until:
        return
    replica.deadlines.has_trials = False
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL and not c.has_hung_up:
            deadlines_forget(replica, c)
            c.doubted_in = 0


cdef void deadlines_note_stall(ReplicaState *replica) noexcept nogil:
    # Look whether this process has had no turn for an election timeout.
    cdef const Deadlines *d = &replica.deadlines
    cdef uint64_t now = replica.now, stall_us = deadlines_stall_us(replica)
    # The driver needs some time to accept and read all that has arrived meanwhile.
    cdef uint64_t until = now + stall_us
    if d.look_at and now + deadlines_period_us(replica) > d.look_at + stall_us and until > d.doubts_until:
        deadlines_begin_doubt(replica, until)


cdef inline bint deadlines_doubts(const ReplicaState *replica) noexcept nogil:
    return replica.deadlines.outage_at != 0 or replica.now <= replica.deadlines.doubts_until


cdef void deadlines_begin_doubt(ReplicaState *replica, uint64_t until) noexcept nogil:
    cdef Deadlines *d = &replica.deadlines
    cdef size_t i
    if not deadlines_doubts(replica):
        d.doubted_in = replica.opened if replica_serving(replica) else <uint64_t>NO_EPOCH
    d.doubts_until = u64_max(d.doubts_until, until)
    for i in range(replica.clients.capacity):
        if replica.clients.items[i] != NULL and replica.clients.items[i].has_hung_up:
            deadlines_doubt(replica, replica.clients.items[i])


cdef void deadlines_doubt(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.doubted_in:
        c.doubted_in = replica.deadlines.doubted_in
        replica.deadlines.doubted += c.doubted_in != 0
        request_note_detours(replica)


cdef inline void deadlines_forget(ReplicaState *replica, const Client *c) noexcept nogil:
    # Note that a connection is closed, or doubted no longer.
    if db_unlikely(c.doubted_in != 0):
        replica.deadlines.doubted -= 1
        request_note_detours(replica)
