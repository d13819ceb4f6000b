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
