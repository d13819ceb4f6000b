# Outcomes: the replies of the last marked step of each connection that a proxy has bound (docs/internals/proxy.md).
#
# Each full replica makes them as it applies the marks. They are outside the state, its snapshots and `maxmemory`, and a
# replay of the log makes them again. They have their own bounds: above one the oldest replies go, and their positions
# stay; above the other the oldest outcomes go, and the horizon says up to which instance one may be missing.

cdef enum:
    STEP_ID_BYTES = 16
    IDLE_REPLIES_BYTES = 256   # that an outcome keeps for its next step

cdef struct Outcome:     # the first `end` requests of a step are done
    Outcome *chained     # the next one of its bucket
    Ring listed          # in Outcomes.all
    Ring replied         # in Outcomes.replied
    char id[STEP_ID_BYTES]
    uint64_t step
    uint32_t first       # `replies` has those from here on
    uint32_t end
    Buf replies
    uint64_t instance    # of its last mark
    uint64_t served_ms   # by then

cdef struct Outcomes:
    Outcome **buckets    # OUTCOMES_MAX of them, from the first mark on
    uint64_t seed
    Ring all             # the oldest first
    Ring replied         # likewise, those that may have replies
    uint64_t count, count_max
    uint64_t bytes, bytes_max   # of the replies
    uint64_t horizon     # the instance of the newest outcome that was dropped
    uint64_t served_ms   # the log time without its leaps
    uint64_t time_ms     # and with them
    # The entry that is being applied.
    const char *next     # the marks that follow the present one, at the master
    const char *end
    Outcome *outcome     # of the present mark
    uint32_t left        # its requests that have not run
    const char *read     # its operation, if it is a read; else NULL
    int resp


cdef void outcomes_init(Outcomes *all) noexcept nogil:
    ring_init(&all.all)
    ring_init(&all.replied)


cdef void outcomes_free(Outcomes *all) noexcept nogil:
    while all.count:
        outcomes_drop_oldest(all)
    free(all.buckets)


cdef inline uint64_t outcomes_memory(const Outcomes *all) noexcept nogil:
    return all.bytes + OUTCOME_BYTES * all.count


cdef inline Outcome **outcomes_link(const Outcomes *all, const char *id) noexcept nogil:
    # Return the link to the outcome with this id, or the empty one where it belongs.
    cdef Outcome **link = &all.buckets[xxh3(id, STEP_ID_BYTES, all.seed) % OUTCOMES_MAX]
    while link[0] != NULL and memcmp(link[0].id, id, STEP_ID_BYTES):
        link = &link[0].chained
    return link


cdef const Outcome *outcomes_find(const ReplicaState *replica, const char *id) noexcept nogil:
    return outcomes_link(&replica.outcomes, id)[0] if replica.outcomes.count else NULL


cdef inline Outcome *outcomes_open(ReplicaState *replica, const char *id) noexcept nogil:
    # Return the outcome with this id, as the newest one.
    cdef Outcomes *all = &replica.outcomes
    cdef Outcome **link
    cdef Outcome *one
    if all.buckets == NULL:
        all.buckets, all.seed = <Outcome **>memory_zeroed(OUTCOMES_MAX * sizeof(Outcome *)), replica.settings.hash_seed
    link = outcomes_link(all, id)
    if link[0] == NULL:
        link[0] = <Outcome *>memory_zeroed(sizeof(Outcome))
        memcpy(link[0].id, id, STEP_ID_BYTES)
        all.count += 1
    one = link[0]
    one.instance, one.served_ms = log_applied(&replica.log), all.served_ms
    ring_remove(&one.listed)
    ring_remove(&one.replied)
    ring_append(&all.all, &one.listed, one)
    ring_append(&all.replied, &one.replied, one)
    return one


cdef size_t outcomes_take(ReplicaState *replica, const Item *item) noexcept nogil:
    # Begin with a mark, and return its place in the entry. Its requests must run next, unless it has replies.
    cdef Outcomes *all = &replica.outcomes
    cdef Outcome *one = outcomes_open(replica, item.key)
    cdef ProxyRecord mark
    debug_expect(item.key_size == PROXY_RECORD_BYTES and not all.left, b"the requests of the last mark must have run")
    memcpy(&mark, item.key, PROXY_RECORD_BYTES)
    if one.step != mark.step or one.end != mark.position:
        one.step, one.end = mark.step, mark.position
        outcomes_drop_replies(all, one)
    all.outcome, all.resp, all.read = one, mark.resp, item.value if mark.kind == MARKED_READ else NULL
    all.left = mark.count if mark.kind == MARKED_WRITES else mark.kind == MARKED_READ
    if mark.kind != MARKED_WRITES and mark.kind != MARKED_READ:
        buf_add(&one.replies, item.value, item.value_size)
        one.end += mark.count
        all.bytes += item.value_size
    return mark.at


cdef inline void outcomes_drop_replies(Outcomes *all, Outcome *one) noexcept nogil:
    all.bytes -= one.replies.end
    one.first = one.end
    buf_trim(&one.replies, IDLE_REPLIES_BYTES)


cdef inline Text outcomes_run(ReplicaState *replica, DbPrefetch *ahead, const char *op) noexcept nogil:
    # Execute the next request of the present mark, keep its reply, and return that.
    cdef Outcomes *all = &replica.outcomes
    cdef Buf *replies = &all.outcome.replies
    cdef size_t before = replies.end
    cdef Text reply
    expect(all.left > 0, b"each marked request must have its mark")
    if all.read == NULL:
        db_run_next(&replica.dbs, ahead, op, replica.time_ms, all.resp, replies)
    else:
        replica.dbs.lone_read = op
        db_run(&replica.dbs, op, replica.time_ms, all.resp, replies)
        replica.dbs.lone_read = NULL
    all.left -= 1
    reply = text_of(replies.data + before, replies.end - before)
    if db_unlikely(reply.at[0] == FRUITLESS):
        replies.end = before
    else:
        all.outcome.end += 1
        all.bytes += reply.size
    return reply


cdef const char *outcomes_run_unasked(ReplicaState *replica, DbPrefetch *ahead, const char *at) noexcept nogil:
    # Execute all requests of the present mark, which another replica counts. Return where the writes go on.
    cdef Outcomes *all = &replica.outcomes
    cdef uint64_t hits = replica.dbs.shared.hits, misses = replica.dbs.shared.misses, handled = replica.dbs.handled
    debug_expect(at <= ahead.end, b"a mark's place must be within its entry")
    replica.messages.is_asked = True
    if all.read != NULL:
        outcomes_run(replica, ahead, all.read)
    while all.left and at < ahead.end:
        outcomes_run(replica, ahead, at)
        replica_lap_logged(replica, at, &handled)
        at += db_op_size(at)
    replica.dbs.shared.hits, replica.dbs.shared.misses, replica.messages.is_asked, all.left = hits, misses, False, 0
    buf_clear(&replica.dbs.shared.failures)
    return at


cdef inline void outcomes_seek(ReplicaState *replica) noexcept nogil:
    # In an entry that this master has proposed: go on to the first mark that has a request to run, or to the end.
    cdef Outcomes *all = &replica.outcomes
    cdef Item item
    while not all.left and all.next < all.end:
        all.next = db_item(all.next, &item)
        if item.key_size == PROXY_RECORD_BYTES:
            outcomes_take(replica, &item)


cdef void outcomes_end_entry(Outcomes *all, uint64_t time_ms) noexcept nogil:
    # Keep the bounds.
    cdef Outcome *oldest
    debug_expect(time_ms >= all.time_ms and not all.left, b"the log time must not fall, and each mark must have run")
    all.served_ms, all.time_ms = all.served_ms + u64_min(time_ms - all.time_ms, OUTCOME_LEAP_MS), time_ms
    while all.bytes > all.bytes_max:
        oldest = <Outcome *>all.replied.next.owner
        ring_remove(&oldest.replied)
        outcomes_drop_replies(all, oldest)
    while all.count:
        oldest = <Outcome *>all.all.next.owner
        if all.count <= all.count_max and all.served_ms <= oldest.served_ms + OUTCOME_MS:
            return
        outcomes_drop_oldest(all)


cdef void outcomes_drop_oldest(Outcomes *all) noexcept nogil:
    cdef Outcome *oldest = <Outcome *>all.all.next.owner
    expect(oldest != NULL, b"each outcome must be listed")
    outcomes_link(all, oldest.id)[0] = oldest.chained
    ring_remove(&oldest.listed)
    ring_remove(&oldest.replied)
    all.horizon, all.count, all.bytes = oldest.instance, all.count - 1, all.bytes - oldest.replies.end
    buf_free(&oldest.replies)
    free(oldest)
