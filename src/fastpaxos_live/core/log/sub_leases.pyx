# Sub-leases: the parts that are no decisions of spec/machines/lessor.py and spec/machines/holder.py.
#
# A sub-lease comes with a horizon: a time that the master's clock does not pass before the sub-lease ends. A key that
# expires later is alive for the holder's reads.

cdef enum:
    SUB_LEASE_MACHINES = 2   # the last ones. Without the setting they stay off, and take no event

cdef struct SubLeases:
    int64_t clock_ahead_ms  # at a master: its clock is at most this far ahead of the time since boot
    uint64_t horizon_ms     # at a holder


cdef void sub_leases_init(Log *log) noexcept nogil:
    # Half of the master's lease leaves the other half for a round trip. The holder's share is shorter by the drift
    # bound, like a lease and its grants.
    cdef Machines *s = &log.machines
    s.sub_lease_wait = s.lease_master // 2
    s.sub_lease = s.sub_lease_wait * s.lease_master // s.lease_grant
    log.machines_used = (1 << (MACHINES if log.settings.sub_leases else MACHINES - SUB_LEASE_MACHINES)) - 1
    log.machines_used &= ~(1 << CRASH_MACHINE | 1 << MAJORITY_MACHINE)   # until this replica or a peer has crashed


cdef inline uint64_t log_sub_lease_wait(const Log *log) noexcept nogil:
    return log.machines.sub_lease_wait if log.settings.sub_leases else 0


cdef inline uint64_t sub_leases_horizon(Log *log) noexcept nogil:
    # Return the horizon of a sub-lease that is granted now.
    return <uint64_t>(<int64_t>((log.now + log.machines.sub_lease_wait) // 1000) + log.sub_leases.clock_ahead_ms)


cdef void sub_leases_note_taken(Log *log, const Message *m, const char *payload) noexcept nogil:
    # Note the horizon of a LEND that the holder took, unless it has a later sub-lease.
    debug_expect(m.lease > 0, b"only a LEND that grants has a horizon")
    if log.machines.holder.until == m.sent + m.lease:
        memcpy(&log.sub_leases.horizon_ms, payload, HORIZON_BYTES)


cdef inline void log_note_master_clock(Log *log, int64_t ahead_ms) noexcept nogil:
    log.sub_leases.clock_ahead_ms = ahead_ms


cdef inline bint log_holds_sub_lease(Log *log) noexcept nogil:
    return holder_may_read(&log.machines, log.now)


cdef inline uint64_t log_read_index(Log *log) noexcept nogil:
    # Return an instance that no replica had committed more than when the clock was set. Only for a holder.
    return holder_read_index(&log.machines)


cdef inline uint64_t log_horizon_ms(Log *log) noexcept nogil:
    return log.sub_leases.horizon_ms


cdef inline void log_end_turn(Log *log) noexcept nogil:
    # Nothing more is proposed in this turn.
    if log.machines.lessor.holders:
        paxos_raise(log, M_QUIET)


cdef void log_retire(Log *log) noexcept nogil:
    # Give the sub-lease back, and ask for no other.
    if log.settings.sub_leases:
        paxos_raise(log, M_RETIRE)
