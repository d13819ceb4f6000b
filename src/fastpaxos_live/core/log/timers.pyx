# Timers: feeds ticks to the machines, and computes when the next one is due.

cdef void log_tick(Log *log, bint nudge) noexcept nogil:
    # Feed ticks at the time `now` until no machine has anything more to do. `nudge` asks for a heartbeat.
    cdef Message m
    debug_expect(log.work_before <= log.work, b"the count of work goes back")
    if not nudge:   # that may come in the middle of a turn
        pending_go_on(log)
        paxos_read_ahead(log)
        log.awaited = 0
    paxos_watch_disk(log)
    paxos_seal(log)
    paxos_seek(log)
    if log.now < paxos_due(log) and not nudge:
        return
    while True:
        m = paxos_event(log, M_TICK)
        m.nudge = nudge
        if paxos_step(log, &m, NULL) == IGNORED:
            break
        nudge = False
    paxos_apply_chosen(log)


cdef uint64_t paxos_due(Log *log) noexcept nogil:
    # Return a time before which no machine has a row for a tick.
    cdef Machines *s = &log.machines
    if s.reign.state == REIGN_OPENING or s.boost.state == BOOST_DRAINING or s.membership.state == MEMBERSHIP_DRAINING:
        return 0
    if log_may_propose(log) and host_nameless(s):
        return 0
    return paxos_timer(log)


cdef uint64_t log_wakeup(Log *log) noexcept nogil:
    # Return when the next tick has something to do, if nothing happens before.
    return log.now if pending_is_ready(log) or paxos_reads_ahead(log) or paxos_takes_more(log) else paxos_timer(log)


cdef uint64_t paxos_timer(Log *log) noexcept nogil:
    # The same for the machines alone.
    cdef Machines *s = &log.machines
    cdef uint64_t at = paxos_wakeup(log)
    return u64_min(at, s.acceptor.quiet) if s.acceptor.state == ACCEPTOR_SILENT else at


cdef uint64_t paxos_wakeup(Log *log) noexcept nogil:
    # The same without the end of the silence.
    cdef Machines *s = &log.machines
    if s.coordinator.state != COORDINATOR_IDLE:
        return u64_min(s.coordinator.deadline, s.coordinator.resend)
    if s.reign.state != REIGN_IDLE:
        boosts = log_may_propose(log) and not paxos_stalled(log) and not paxos_cramped(log)
        return u64_min(s.reign.beat, s.boost.at) if boosts else s.reign.beat
    if s.election.state == ELECTION_ASKING:
        return s.election.deadline
    if s.acceptor.state == ACCEPTOR_MUTE:
        return log.now + 2 * log.settings.beat_us
    if paxos_stalled(log):
        return log.now + paxos_stall_limit(log)   # either the disk answers before, or the next wait is as long
    return election_due(s)


# Detects a disk that hangs without an error. Heartbeats need no disk, so no other replica would notice.

cdef enum:
    STALL_US_MIN = 1000000
    STALL_LEASES = 4


cdef inline uint64_t paxos_stall_limit(Log *log) noexcept nogil:
    return u64_max(STALL_US_MIN, STALL_LEASES * log.settings.lease_us)


cdef bint paxos_stalled(Log *log) noexcept nogil:
    # Whether the disk hangs.
    return log.disk.writing and log.now > log.writing_since + paxos_stall_limit(log)


cdef void log_pretend_deposed(Log *log) noexcept nogil:
    # End this replica's mastership without a reason.
    paxos_raise(log, M_LOST)
    paxos_apply_chosen(log)


cdef void paxos_watch_disk(Log *log) noexcept nogil:
    # End this replica's mastership if the disks of a majority make progress without it.
    cdef Reign *r = &log.machines.reign
    cdef uint32_t peer, moved = 0
    if r.state == REIGN_IDLE or not paxos_stalled(log):
        return
    for peer in range(1, log.replicas + 1):
        moved += peer != log.me and r.acked[peer] > log.writing_acked[peer]
    if moved >= log_quorum(log):
        paxos_raise(log, M_STALLED)
        paxos_apply_chosen(log)   # notify the clients that wait for the master
