# While scripts keep one batch in flight, the open batch waits for the clients that the last commit has answered.
#
# Otherwise it would leave just before their next requests, and two groups would take turns: each waits for two commits.
# Requests are counted, not connections, so pools, pipelines and followers count, too. The batch waits only if most have
# come back in time after each of the last commits, which requests at random times seldom do.

cdef struct Returns:
    uint64_t proposed   # requests in all batches so far
    uint64_t answered   # by the last commit; 0: none is expected any more
    uint64_t arrived    # requests before that commit
    uint64_t until
    uint32_t streak     # commits after which most have come back
    bint has_most


cdef uint64_t returns_arrived(ReplicaState *replica) noexcept nogil:
    # Return how many requests have come for the log so far; INSTANCE_MAX if enough wait to fill a batch.
    cdef uint64_t count = replica.open.requests, size = 0
    cdef const Buf *waiting
    cdef Client *c
    cdef size_t i, at
    for i in range(2):
        waiting = &replica.room.clients if i else &replica.scripts.waiting
        for at in range(buf_size(waiting) // sizeof(Client *)):
            c = (<Client **>(waiting.data + waiting.start))[at]
            size += buf_size(&c.input) - c.request.consume
            if count >= RETURNS_MAX or size > RETURNS_BYTES_MAX:
                return INSTANCE_MAX
            count += client_waiting_requests(c, RETURNS_MAX - count)
    return replica.returns.proposed + count if count < RETURNS_MAX else <uint64_t>INSTANCE_MAX


cdef inline uint64_t returns_eighths_us(ReplicaState *replica, uint64_t eighths) noexcept nogil:
    return u64_min(log_last_commit_us(&replica.log), RETURNS_COMMIT_US_MAX) * eighths // 8


cdef void returns_expect(ReplicaState *replica, uint64_t answered) noexcept nogil:
    cdef Returns *r = &replica.returns
    debug_expect(answered > 0, b"only answered requests can come back")
    if r.answered:
        returns_end(r)
    r.answered, r.arrived, r.has_most = answered, returns_arrived(replica), False
    r.until = replica.now + returns_eighths_us(replica, RETURNS_EIGHTHS)


cdef inline void returns_end(Returns *r) noexcept nogil:
    r.answered, r.streak = 0, u64_min(r.streak + 1, RETURNS_STREAK) * r.has_most


cdef bint returns_hold_batch(ReplicaState *replica) noexcept nogil:
    # Return whether the open batch, and the scripts that would join it, must wait until `returns.until`.
    cdef Returns *r = &replica.returns
    cdef uint64_t arrived = returns_arrived(replica) if replica.now < r.until else <uint64_t>INSTANCE_MAX
    cdef uint64_t returned = arrived - u64_min(arrived, r.arrived)
    debug_expect(r.answered > 0, b"a batch waits only for answered requests")
    if arrived != INSTANCE_MAX and not r.has_most and 4 * returned >= 3 * r.answered:
        r.has_most, r.until = True, u64_min(r.until, replica.now + returns_eighths_us(replica, 1))
    if arrived == INSTANCE_MAX or returned >= r.answered or replica.now >= r.until:
        returns_end(r)
        return False
    if r.streak < RETURNS_STREAK or arrived == r.proposed or batch_is_full(replica.open, &replica.settings):
        return False
    return replica_serving(replica) and not log_is_paused(&replica.log) and not replica.stopping
