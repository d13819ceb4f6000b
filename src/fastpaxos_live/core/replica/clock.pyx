# The master's clock. It starts from the clocks of the replicas that promised, and advances with boot time. See "Time"
# in docs/internals/protocol.md.

cdef struct MasterClock:
    uint64_t base_ms     # the clock's reading at `base_us`; 0: it has not begun
    uint64_t base_us     # a time since boot, at whose rate the clock advances
    uint64_t steady_ms   # its reading now
    uint64_t wall_ms     # as the driver has read it
    uint64_t refused_ms  # how far ahead the wall clock of a replica was that the new master did not trust
    uint64_t number      # of the master whose clock this is; 0: of none
    uint64_t lag_at      # the instance of the entry with `lag_ms`, if that of the epoch lacks it
    bint owes_lag        # the epoch began below LEVEL_LAG, and that entry is not proposed yet
    uint64_t lag_ms      # by how much the clock may have begun too early, as its epoch's entry says
    bint is_relied_on    # a client may count on the clock's pace, so it must not catch up
    bint is_used         # whether the master's clock was copied or has served; if not, elections ignore it


cdef void mclock_begin(
    MasterClock *c, uint64_t time_ms, uint64_t wall, const uint64_t *walls, uint32_t count, uint32_t quorum,
    uint64_t lag_ms, uint64_t opened, uint64_t now
) noexcept nogil:
    # The last master began at the number `opened`, and its clock may have lagged by `lag_ms`. Without a copy of that
    # clock, only the time beyond the lag has surely passed.
    cdef bint has_copy = c.number > 0 and c.number >= opened
    cdef uint64_t sorted[REPLICAS_MAX]   # the highest first
    cdef uint64_t agreed, ahead_ms, own_ms, lost_ms
    cdef uint32_t i, j
    expect(quorum <= count <= REPLICAS_MAX, b"a new master needs the clocks of a quorum")
    for i in range(count):
        j = i
        while j > 0 and sorted[j - 1] < walls[i]:
            sorted[j] = sorted[j - 1]
            j -= 1
        sorted[j] = walls[i]
    agreed = sorted[quorum - 1]
    if not has_copy:
        wall -= u64_min(wall, lag_ms)
    c.base_ms = u64_max(time_ms, wall if wall <= agreed else u64_min(wall, agreed + CLOCK_BOUND_MS))
    c.base_us, c.steady_ms = now, c.base_ms
    ahead_ms = sorted[0] - u64_min(sorted[0], c.base_ms)   # or a little more, since a promise is old when it arrives
    c.refused_ms = ahead_ms - u64_min(ahead_ms, CLOCK_BOUND_MS)
    own_ms = ahead_ms + CLOCK_BOUND_MS if ahead_ms > CLOCK_NEAR_MS else 0
    lost_ms = wall - u64_min(wall, c.base_ms) if lag_ms else 0   # against the copy
    c.lag_ms = u64_min(u64_max(lag_ms + lost_ms, own_ms) if has_copy else lag_ms + own_ms, FAR_MS - 1)
    c.number = 0   # the clock belongs to no master until this one serves
    c.is_relied_on |= lag_ms > 0   # no log shows what clients have read under an earlier master


cdef void mclock_pass_log_time(MasterClock *c, uint64_t time_ms) noexcept nogil:
    # Move the clock of a new master up to the entries that it has taken over, or the time would stand still.
    if time_ms > c.steady_ms + CLOCK_NEAR_MS:
        c.base_ms += time_ms - c.steady_ms
        c.steady_ms = time_ms


cdef inline uint64_t mclock_at(const MasterClock *c, uint64_t now) noexcept nogil:
    return c.base_ms + (now - c.base_us + 999) // 1000


cdef void replica_clock(ReplicaState *replica, uint64_t boot_us, uint64_t wall_ms) noexcept nogil:
    # Against the clock of the last master, a step of the wall clock shows.
    cdef uint64_t steady_ms
    replica.now, replica.clock.wall_ms = u64_max(replica.now, boot_us), wall_ms
    replica.wall = time_shifted(wall_ms, -replica.dbs.shared.offset_ms)
    replica.clock.steady_ms = steady_ms = mclock_at(&replica.clock, replica.now)
    if u64_max(replica.wall, steady_ms) - u64_min(replica.wall, steady_ms) > CLOCK_NEAR_MS:
        if replica.clock.is_used:
            replica.wall = steady_ms
    log_clock(&replica.log, replica.now, replica.wall)


cdef void replica_note_master_clock(ReplicaState *replica) noexcept nogil:
    # Tell the log how far the master's clock is at most ahead of the time since boot, for the horizons of sub-leases.
    log_note_master_clock(&replica.log, <int64_t>replica.clock.base_ms - <int64_t>(replica.clock.base_us // 1000) + 1)


cdef inline uint64_t replica_master_ms(ReplicaState *replica) noexcept nogil:
    # Return the log time at which a batch takes effect that is sealed now.
    return replica.time_ms if replica.dbs.shared.is_time_held else replica_stamp_ms(replica)


cdef inline uint64_t replica_stamp_ms(ReplicaState *replica) noexcept nogil:
    # Return the time for a batch that is sealed now. It is never earlier than that of a log entry.
    return u64_max(u64_max(replica.sealed_ms, replica.time_ms), replica.clock.steady_ms)


cdef inline uint64_t replica_shown_ms(ReplicaState *replica) noexcept nogil:
    # Return the time for TTLs in an immediate read: no later than a new master assumes that reads have shown.
    return u64_min(replica_master_ms(replica), replica.time_ms + SHOWN_AHEAD_MS)
