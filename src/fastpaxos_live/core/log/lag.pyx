# How far the followers of a master lag.
#
# A follower that lags answers heartbeats, so it looks as healthy as the others. But it can't acknowledge a new value,
# and each one that it is sent takes as much of its link as it needs for catch-up. No decision of the protocol depends
# on this file: an ACCEPT that is withheld is one that the network has lost.

cdef enum:
    SPARED_BEATS = 4  # after a follower has reported a long gap; it does so again at each heartbeat


cdef inline void lag_note(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Note what a frame says about the progress of its sender.
    debug_expect(h.sender == peer, b"a frame shows the progress of another replica than its sender")
    if h.type == ACK:
        log.followers[peer].spared_until = 0
        log.streams[peer].until = 0   # it takes ACCEPTs, which bring the same entries
    elif h.type == HEARTBEAT_ACK:
        lag_measure(log, peer)
    elif h.type == NACK:
        lag_note_gap(log, peer, u64_max(h.instance, 1))
    elif h.type == REJOIN:
        lag_note_gap(log, peer, h.mark + 1)


cdef void lag_note_gap(Log *log, uint32_t peer, uint64_t first) noexcept nogil:
    # Entries that are still in memory are sent again, and new ones connect to them.
    cdef bint is_long = first <= log.applied and log.slots[first % SLOTS].instance != first
    log.followers[peer].has = first - 1
    log.followers[peer].spared_until = log.now + SPARED_BEATS * log.settings.beat_us if is_long else 0


cdef void lag_measure(Log *log, uint32_t peer) noexcept nogil:
    cdef Follower *follower = &log.followers[peer]
    cdef uint64_t has = lag_has(log, peer)
    if has >= log.machines.acceptor.chosen:
        follower.current_at = log.now
        follower.spared_until = 0
    elif has >= follower.goal:
        follower.current_at = follower.goal_at
    else:
        return
    follower.goal = log.machines.acceptor.chosen
    follower.goal_at = log.now


cdef inline uint64_t lag_has(Log *log, uint32_t peer) noexcept nogil:
    return u64_max(u64_max(log.machines.reign.acked[peer], log.reached[peer]), log.followers[peer].has)


cdef inline bint lag_is_spared(Log *log, uint32_t peer) noexcept nogil:
    # Whether a peer lags too far to take a new value.
    return log.now < log.followers[peer].spared_until


cdef bint lag_lags(Log *log, uint32_t peer) noexcept nogil:
    # Whether a peer lacks values that were chosen long ago.
    cdef uint64_t limit = u64_max(LAG_US_MIN, LAG_LEASES * log.machines.lease_grant)
    return lag_has(log, peer) < log.machines.acceptor.chosen and log.now > log.followers[peer].current_at + limit
