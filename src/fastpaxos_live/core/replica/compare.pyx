# Detects state divergence between replicas, and scrubs the store (PML 6.2).
#
# Equal logs give equal states, unless a replica's memory is corrupted, or a snapshot was wrong. So each heartbeat has a
# hash of the master's state, and a follower that has applied exactly the same instance compares its own. Its answer to
# the next heartbeat confirms a match. After a mismatch either may be wrong, and both ask the other replicas for their
# hashes. A replica that differs from a majority must stop. Without a majority the scrubber speeds up, to find a
# corrupted entry. A witness has no state to compare, and does not count.

cdef struct KnownState:
    uint64_t instance  # the last one applied
    uint32_t hash      # of the state then

cdef struct Comparing:
    Scrubber scrubber                  # of this replica's entries
    uint64_t scrub_at                  # when it goes on
    uint64_t began_at                  # when its present sweep began; 0: the next step begins one
    uint64_t paused_until              # the next sweep begins no sooner, except during a state divergence
    uint64_t served                    # operations and reads, at its last step
    uint64_t served_at                 # when that number last changed
    uint64_t rests_until               # an idle replica's next sweep begins then
    KnownState known[STATES_COMPARED]  # by instance modulo STATES_COMPARED
    uint64_t equal                     # heartbeats of a master with the same state
    uint64_t shown_at                  # when a heartbeat of this process first had its hash; 0: none did
    uint64_t same_at                   # when another replica last had the same state as this process; 0: none had
    uint64_t asked[REPLICAS_MAX + 1]   # by peer: the instance after which it wants the hash; 0: it does not
    uint32_t questions                 # the number of these instances
    uint64_t diverged                  # the states differ after this instance, and no majority has decided; else 0
    uint64_t asked_at                  # when the others were last asked for their hashes
    uint64_t differed_at               # when a different hash last came
    uint32_t own                       # the hash of this replica after the instance `diverged`
    uint32_t hashes[REPLICAS_MAX + 1]  # the hashes after that instance, by voting replica; 0: unknown


cdef uint32_t compare_state(ReplicaState *replica) noexcept nogil:
    # Return the hash of the current state, and record it.
    cdef uint64_t instance = log_applied(&replica.log)
    cdef KnownState *known = &replica.comparing.known[instance % STATES_COMPARED]
    cdef uint64_t fields[4]
    fields[0] = db_state_sum(&replica.dbs)
    fields[1] = db_stamp(&replica.dbs.shared)
    fields[2] = replica.time_ms
    fields[3] = replica.dbs.shared.epoch
    known.instance = instance
    known.hash = <uint32_t>xxh64(fields, sizeof(fields), instance)
    if not known.hash:
        known.hash = 1
    return known.hash


cdef uint32_t replica_show_state(void *self) noexcept nogil:
    # Return the hash for a heartbeat.
    cdef ReplicaState *replica = <ReplicaState *>self
    if not replica.comparing.shown_at:
        replica.comparing.shown_at = replica.now
    return compare_state(replica)


cdef bint replica_hear_state(void *self, uint32_t master, uint32_t hash) noexcept nogil:
    # Compare with the master's state, which belongs to the last instance applied here. Return whether it is the same.
    cdef ReplicaState *replica = <ReplicaState *>self
    debug_expect(hash != 0, b"a state hash must not be 0")
    if log_is_witness(&replica.log):
        return False
    cdef uint32_t own = compare_state(replica)
    if hash != own:
        compare_diverge(replica, master, hash, log_applied(&replica.log), own)
        return False
    replica.comparing.equal += 1
    replica.comparing.same_at = replica.now
    return True


cdef void replica_confirm_state(void *self, uint64_t shown_at) noexcept nogil:
    # A follower has confirmed the hash in the heartbeat that was sent at `shown_at`.
    cdef Comparing *c = &(<ReplicaState *>self).comparing
    if c.shown_at and c.shown_at <= shown_at:   # this process sent it
        c.same_at = u64_max(c.same_at, shown_at)


cdef void compare_on_frame(ReplicaState *replica, uint32_t peer, const Head *h) noexcept nogil:
    # Take the hash of another replica's state, and answer with this replica's if the peer asks for it. If this
    # replica has not applied that instance yet, it answers when it has.
    cdef Comparing *c = &replica.comparing
    cdef const KnownState *known = &c.known[h.instance % STATES_COMPARED]
    cdef uint32_t hash = <uint32_t>h.extra, voter = peer if h.incarnation else 0
    if not h.instance or not hash or log_is_witness(&replica.log):
        return
    if h.instance == c.diverged:
        compare_count(replica, voter, hash)
    if not h.flags:
        return
    if known.instance == h.instance:
        compare_send(replica, peer, h.instance, known.hash, 0)
        if hash != known.hash:
            compare_diverge(replica, voter, hash, h.instance, known.hash)
    elif h.instance > log_applied(&replica.log):
        c.questions += not c.asked[peer]
        c.asked[peer] = h.instance


cdef void compare_answer(ReplicaState *replica, uint64_t instance) noexcept nogil:
    # Answer the peers that asked for the state after this instance, which was just applied.
    cdef Comparing *c = &replica.comparing
    cdef uint32_t peer
    for peer in range(1, REPLICAS_MAX + 1):
        if c.asked[peer] == instance:
            compare_send(replica, peer, instance, compare_state(replica), 0)
            c.asked[peer] = 0
            c.questions -= 1


cdef void compare_send(ReplicaState *replica, uint32_t peer, uint64_t instance, uint32_t hash, int asks) noexcept nogil:
    cdef Head h = log_head(&replica.log, COMPARE, 0)
    h.instance = instance
    h.extra = hash
    h.flags = <uint8_t>asks
    log_send(&replica.log, peer, 1, &h, NULL, 0)


cdef void compare_diverge(
    ReplicaState *replica, uint32_t peer, uint32_t hash, uint64_t instance, uint32_t own
) noexcept nogil:
    # One of the two is wrong. Ask the others which one, at most once a lease.
    cdef Comparing *c = &replica.comparing
    cdef uint32_t other
    c.differed_at = replica.now
    if not instance or (c.asked_at and replica.now < c.asked_at + replica.settings.log.lease_us):
        return
    c.diverged = instance
    c.asked_at = replica.now
    c.own = own
    memset(c.hashes, 0, sizeof(c.hashes))
    compare_count(replica, replica.settings.log.replica if log_incarnation(&replica.log) else 0, own)
    compare_count(replica, peer, hash)
    for other in range(1, log_replicas(&replica.log) + 1):
        if other != replica.settings.log.replica:
            compare_send(replica, other, instance, own, 1)


cdef uint32_t compare_same(const Comparing *c, uint32_t hash) noexcept nogil:
    # Return how many replicas have this hash.
    cdef uint32_t i, same = 0
    for i in range(1, REPLICAS_MAX + 1):
        if hash and c.hashes[i] == hash:
            same += 1
    return same


cdef void compare_count(ReplicaState *replica, uint32_t peer, uint32_t hash) noexcept nogil:
    # Note the state of a replica (0: a non-voting one), and decide if a majority has the same.
    cdef Comparing *c = &replica.comparing
    # A sole voter may be the wrong one itself.
    cdef uint32_t majority = <uint32_t>u64_max(2, log_full_voters(&replica.log) // 2 + 1)
    cdef uint32_t i
    if log_is_voter(&replica.log, peer):
        c.hashes[peer] = hash
    if compare_same(c, c.own) >= majority:
        c.diverged = 0
        return
    for i in range(1, REPLICAS_MAX + 1):
        if c.diverged and compare_same(c, c.hashes[i]) >= majority:
            db_blame(&replica.dbs.shared, FAULT_STATE if c.same_at else FAULT_START, NULL, NULL, -1)
            c.diverged = 0


cdef void replica_scrub(ReplicaState *replica) noexcept nogil:
    # Check some entries, now and then; more often during a state divergence. An idle replica rests after each sweep.
    cdef Comparing *c = &replica.comparing
    cdef uint64_t late, work, sweeps, took
    if c.diverged and replica.now > c.differed_at + 2 * replica.settings.log.lease_us:
        c.diverged = 0   # nothing differs any more
    if replica.now < c.scrub_at or replica.now < c.paused_until and not c.diverged or replica_rests(replica):
        return
    c.began_at = c.began_at or replica.now
    if c.diverged or not c.served_at or c.served != replica.operations + replica.reads:
        c.served, c.served_at, c.rests_until = replica.operations + replica.reads, replica.now, 0
    sweeps = c.scrubber.sweeps
    late = u64_min((replica.now - c.scrub_at) // SCRUB_US, SCRUB_LATE_MAX)
    work = db_scrub(&replica.dbs, &c.scrubber)
    while late and c.scrubber.position:
        work = db_scrub(&replica.dbs, &c.scrubber)
        late -= 1
    c.scrub_at = replica.now + u64_max(1, work // SCRUB_BYTES) * (SCRUB_HASTE_US if c.diverged else SCRUB_US)
    if c.scrubber.sweeps == sweeps:
        return
    took = replica.now - c.began_at   # a small store would be checked many times a second
    c.began_at, c.paused_until = 0, c.began_at + u64_min((1 + SCRUB_PAUSE_SWEEPS) * took, SCRUB_SWEEP_US)
    if replica.now >= c.served_at + SCRUB_IDLE_US:
        c.rests_until = replica.now + u64_min(replica.now - c.served_at, SCRUB_REST_US_MAX)


cdef inline bint replica_rests(const ReplicaState *replica) noexcept nogil:
    # Whether the replica is idle, and between two sweeps.
    cdef const Comparing *c = &replica.comparing
    return replica.now < c.rests_until and c.served == replica.operations + replica.reads and not c.diverged


cdef uint64_t replica_doze_us(ReplicaState *replica) noexcept nogil:
    # Return how late the log's next tick may be, at a replica that rests. Without peers, heartbeats only keep its own
    # lease, and give it the turns in which keys expire.
    cdef const Settings *s = &replica.settings
    cdef uint64_t period_us = u64_max(s.log.lease_master_us // 2, s.log.beat_us), due = db_next_deadline(&replica.dbs)
    if not replica_serving(replica) or log_replicas(&replica.log) > 1:
        return 0
    return 0 if 0 < due <= replica_master_ms(replica) + period_us // 1000 else period_us - s.log.beat_us
