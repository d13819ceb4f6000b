# Answers to the questions that the protocol's machines ask their host; spec/machines/words.py documents each.

cdef uint64_t paxos_random(Log *log, uint64_t below) noexcept nogil:
    # SplitMix64, the source of all randomness of a replica.
    cdef uint64_t z
    log.random += 0x9E3779B97F4A7C15ULL
    z = log.random
    z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9ULL
    z = (z ^ (z >> 27)) * 0x94D049BB133111EBULL
    z ^= z >> 31
    return z % below if below else 0


cdef inline uint64_t host_jitter(Machines *s) noexcept nogil:
    return (<Log *>s.host).jitter_us


cdef inline uint64_t host_high(Machines *s) noexcept nogil:
    return (<Log *>s.host).entries.highest


cdef inline uint64_t host_accepted_at(Machines *s, uint64_t instance) noexcept nogil:
    cdef LogEntry *e = &(<Log *>s.host).entries.slots[instance % SLOTS]
    return e.number if e.instance == instance else 0


cdef inline uint64_t host_sent_at(Machines *s, uint64_t instance) noexcept nogil:
    return entries_get(<Log *>s.host, instance).sent


cdef inline bint host_stalled(Machines *s) noexcept nogil:
    return (<Log *>s.host).abstains or disk_is_stalled(&(<Log *>s.host).disk, (<Log *>s.host).now)


cdef inline void log_abstain(Log *log, bint abstains) noexcept nogil:
    log.abstains = abstains


cdef inline bint host_needs_members(Machines *s) noexcept nogil:
    return members_need_entry(<Log *>s.host)


cdef bint host_is_members_entry(Machines *s, uint64_t instance) noexcept nogil:
    cdef ValueHead v
    cdef LogEntry *e = entries_get(<Log *>s.host, instance)
    memcpy(&v, e.value.data + e.value.start, VALUE_BYTES)
    return v.kind == MEMBERS


cdef uint32_t host_voters_offered(Machines *s, uint64_t instance) noexcept nogil:
    cdef Log *log = <Log *>s.host
    cdef const Buf *offer = &log.offers[instance % SLOTS]
    cdef ValueHead v
    cdef uint32_t voters
    if log.offered[instance % SLOTS] != instance:
        return 0
    memcpy(&v, offer.data + offer.start, VALUE_BYTES)
    if v.kind != MEMBERS or not members_managed(offer.data + offer.start):
        return 0
    voters = members_voters_of(offer.data + offer.start, buf_size(offer))
    return voters if voters != log.members.voters else 0


cdef inline bint host_may_join(Machines *s, uint32_t source) noexcept nogil:
    return members_may_join(<Log *>s.host, source)


cdef inline uint32_t host_voteless(Machines *s) noexcept nogil:
    return members_voteless(<Log *>s.host)


cdef inline bint host_low_on_space(Machines *s) noexcept nogil:
    return space_is_low(<Log *>s.host)


cdef inline uint64_t host_above(Machines *s, uint64_t number) noexcept nogil:
    return ((number >> 24) + 1) << 24 | <uint64_t>s.me << 16 | (<Log *>s.host).members.incarnation


cdef inline uint32_t host_owner(Machines *s, uint64_t number) noexcept nogil:
    return number >> 16 & 0xFF


cdef inline uint64_t host_left(Machines *s, uint64_t end) noexcept nogil:
    cdef Log *log = <Log *>s.host
    return end - log.now + TIMER_SLACK_US if end > log.now else 0


cdef inline uint64_t host_stagger(Machines *s, uint32_t source) noexcept nogil:
    cdef uint64_t step = u64_min(TURN_SYNCS * (<Log *>s.host).disk.promise_us, s.lease_grant // 2)
    cdef uint32_t above = ~<uint32_t>1 << source, below = (<uint32_t>1 << s.me) - 1
    cdef uint32_t between = above & below if source < s.me else above | below   # their turn comes first
    return replicas_count(members_full_voters(<Log *>s.host) & between) * u64_max(TURN_US_MIN, step)


cdef inline uint64_t host_grace_period(Machines *s) noexcept nogil:
    return u64_max(s.lease_grant // 2, u64_min(COURTESY_SYNCS * (<Log *>s.host).disk.promise_us, 2 * s.lease_grant))


cdef inline uint64_t host_sync_time(Machines *s) noexcept nogil:
    return COURTESY_SYNCS * (<Log *>s.host).disk.slow_us


cdef inline bint host_sluggish(Machines *s) noexcept nogil:
    # Under a relaxed policy no commit shows how long the syncs of a boost would take, with all that is unsynced.
    cdef Log *log = <Log *>s.host
    return log.disk.is_relaxed or log.disk.slow_us + log.commit_us > s.lease_grant


cdef inline uint64_t log_last_commit_us(const Log *log) noexcept nogil:
    return log.commit_us


cdef inline uint64_t log_commit_time(const Log *log) noexcept nogil:
    # Return how long the next commit or promise may take, in us.
    cdef bint is_recent = log.now < log.committed_at + SLOW_KEPT_US
    return u64_max(log.disk.slow_us, u64_min(log.commit_us, SYNC_US_MAX) if is_recent else 0)


cdef inline bint host_untried(Machines *s) noexcept nogil:
    return (<Log *>s.host).now > (<Log *>s.host).committed_at + 2 * s.heartbeat_period
