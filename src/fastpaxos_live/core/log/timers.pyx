# Timers: passes ticks to the machines, computes when the next one is needed, and watches for a stalled disk.

cdef void timers_tick(Log *log, bint nudge) noexcept nogil:
    # Pass ticks until no machine has more to do.
    cdef Message m
    if nudge or (not timers_only_follow(log) and log.now >= timers_wakeup(log)) or timers_wait_for_condition(log):
        m = paxos_event(log, M_TICK)
        m.nudge = nudge
        while paxos_step(log, &m, NULL) != IGNORED:
            m.nudge = False
        paxos_apply_chosen(log)


cdef inline bint timers_only_follow(Log *log) noexcept nogil:
    # Whether no timer can expire before a grant to another replica does. That spares most turns `timers_wakeup`.
    cdef Machines *s = &log.machines
    return (
        s.reign.state == REIGN_IDLE and s.coordinator.state == COORDINATOR_IDLE and s.election.state == ELECTION_IDLE
        and s.acceptor.state == ACCEPTOR_VOTING and not s.lessor.holders and log.now < election_granted(s))


cdef inline bint timers_wait_for_condition(Log *log) noexcept nogil:
    # Whether a machine may have a row for a tick that depends on no time.
    cdef Machines *s = &log.machines
    if s.handover.state != HANDOVER_IDLE:
        return True
    return (s.reign.state != REIGN_IDLE and not log_serving(log)) or s.boost.state == BOOST_DRAINING or (
        s.membership.state == MEMBERSHIP_DRAINING or (log_may_propose(log) and members_need_entry(log)))


cdef uint64_t timers_wakeup(Log *log) noexcept nogil:
    # Return when the next timer of a machine expires.
    cdef Machines *s = &log.machines
    cdef bint is_stalled = disk_is_stalled(&log.disk, log.now)
    cdef uint64_t at, boost_at = u64_max(s.boost.at, s.election.announced)
    if s.coordinator.state != COORDINATOR_IDLE:
        at = u64_min(s.coordinator.deadline, s.coordinator.resend)
    elif s.reign.state != REIGN_IDLE:
        at = s.reign.beat
        if (boost_at < at and log_may_propose(log) and members_are_stable(log) and not is_stalled
                and boost_convenient(s)):
            at = boost_at
    elif s.election.state == ELECTION_ASKING:
        at = s.election.deadline
    elif s.acceptor.state == ACCEPTOR_NONVOTING or s.witness:
        at = log.now + 2 * log.settings.beat_us
    elif is_stalled or log.abstains:
        at = log.now + log.disk.stall_us   # the write ends before that, or the next check waits as long
    else:
        at = election_due(s)
    if s.lessor.holders:
        at = u64_min(at, lessor_due(s, log.now))
    return u64_min(at, s.acceptor.silent_until) if s.acceptor.state == ACCEPTOR_SILENT else at


cdef void timers_watch_disk(Log *log) noexcept nogil:
    # Step down if this master's disk is stalled while those of a majority make progress. Heartbeats need no disk, so no
    # peer would notice.
    cdef Reign *r = &log.machines.reign
    cdef uint32_t peer, moved = 0
    if r.state == REIGN_IDLE or not disk_is_stalled(&log.disk, log.now) or timers_are_others_slow(log):
        return
    for peer in range(1, log.replicas + 1):
        moved += peer != log.me and log_is_voter(log, peer) and r.acked[peer] > log.peers[peer].acked_before_write
    if moved >= log_quorum(log):
        paxos_raise(log, M_STALLED)
        paxos_apply_chosen(log)   # notify the clients that wait for the master


cdef bint timers_are_others_slow(Log *log) noexcept nogil:
    # Whether a chosen entry has waited for a quarter of this master's write, or an open one has waited for half of it.
    cdef uint64_t oldest = log.machines.acceptor.chosen + 1
    cdef const LogEntry *e = &log.entries.slots[oldest % SLOTS]
    cdef bint is_open = oldest <= log.machines.reign.proposed and e.instance == oldest
    return log.now < log.disk.excused_until or (is_open and 2 * e.sent < log.disk.writing_since + log.now)
