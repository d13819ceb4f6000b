# When a master may propose another entry while earlier ones are in flight.
#
# An entry that waits for the last one's commit leaves the disks idle for a round trip, and even on one machine for the
# time in which threads wake each other. So entries leave early, and each disk gathers those that arrive during a sync
# into its next group. They leave at even intervals: a fixed number in flight would leave in bursts, and requests that
# miss a burst would wait as before. Shorter intervals would only cost processor time.
#
# A deep pipeline has a price in two cases. A script waits until all entries are applied. Heartbeats queue behind many
# bytes, and a near link may be thin. The pace is then *sparing*: entries leave no more often than a disk syncs, and one
# at a time unless a round trip takes longer.

cdef uint64_t WINDOW_CLOSED = <uint64_t>-1


cdef uint64_t window_round_trip(Log *log) noexcept nogil:
    # Return the time in us until enough voters for a majority can answer; 0 if that is unknown.
    cdef uint64_t times[REPLICAS_MAX]
    cdef uint32_t id, at, count = 0
    for id in range(1, log.replicas + 1):
        if id != log.me and log.members.records[id].standing == VOTER and log.peers[id].round_trip_us:
            at = count
            while at and times[at - 1] > log.peers[id].round_trip_us:
                times[at] = times[at - 1]
                at -= 1
            times[at] = log.peers[id].round_trip_us
            count += 1
    return times[log.members.quorum - 2] if 2 <= log.members.quorum <= count + 1 else 0


cdef uint64_t log_window_opens_at(Log *log, uint32_t fixed, bint is_sparing, bint is_full) noexcept nogil:
    # Return from when on the next entry may be proposed; WINDOW_CLOSED: not before one is chosen. `fixed` is the number
    # of entries in flight, or 0 to choose by the round trip. `is_full`: waiting would not enlarge the entry.
    cdef uint64_t proposed = log.machines.reign.proposed, chosen = log.machines.acceptor.chosen, round_trip, interval
    if proposed <= chosen:
        return 0
    if fixed:
        return 0 if proposed - chosen < fixed else WINDOW_CLOSED
    if proposed - chosen >= WINDOW_MAX:
        return WINDOW_CLOSED
    if is_full and not is_sparing:
        return 0
    round_trip = window_round_trip(log)
    interval = log.disk.sync_us if is_sparing else log.disk.sync_us // PACED_IN_SYNC
    interval = u64_max(u64_max(PACE_US_MIN, interval), round_trip // PACED_ENTRIES)
    if is_sparing and round_trip <= interval:
        return WINDOW_CLOSED
    return entries_get(log, proposed).sent + interval
