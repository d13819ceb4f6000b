# FPL.CHANGES: calls that read the feed, and wait for it (docs/internals/feed.md).
#
# The driver parses a call, and the core answers it. Watchers take turns within a budget of their own, so neither many
# of them nor a long search holds up the replica.

cdef struct Watcher:       # one call
    Client *client         # with a reference
    uint64_t history       # of its cursor
    Position position      # no change before it is left to show
    Reader reader          # at that position
    bint has_reader        # this replica has reached the position, so `reader` is valid
    bint has_pattern       # else all keys match
    uint64_t pattern_size  # bytes
    Glob glob              # the pattern
    uint64_t most          # changes in the reply
    uint64_t block_us      # how long it waits for the first one
    uint64_t began_at      # when the call came

cdef struct Watchers:  # the calls that one replica has not answered yet
    Buf waiting        # of Watcher *
    uint64_t seen      # the last instance when they were last visited
    uint64_t due_at    # when to visit them although nothing was applied
    uint64_t work      # in this turn
    Buf found          # the changes for the present one, as replies
    uint64_t count     # of the changes in `found`
    const char *error  # with which its search has ended; NULL: none


cdef Watcher *watchers_add(ReplicaState *replica, Client *c) noexcept nogil:
    # Return a new call, whose query the caller fills in.
    cdef Watcher *w = <Watcher *>memory_zeroed(sizeof(Watcher))
    w.client, w.began_at = c, replica.now
    c.refs += 1
    buf_add(&replica.watchers.waiting, &w, sizeof(Watcher *))
    replica.watchers.due_at = 0
    return w


cdef inline size_t watchers_count(const Watchers *all) noexcept nogil:
    return buf_size(&all.waiting) // sizeof(Watcher *)


cdef inline Watcher *watchers_at(const Watchers *all, size_t at) noexcept nogil:
    return (<Watcher **>(all.waiting.data + all.waiting.start))[at]


cdef void watcher_free(Watcher *w) noexcept nogil:
    client_unref(w.client)
    glob_free(&w.glob)
    free(w)


cdef void watchers_free(Watchers *all) noexcept nogil:
    cdef size_t i
    for i in range(watchers_count(all)):
        watcher_free(watchers_at(all, i))
    buf_free(&all.waiting)
    buf_free(&all.found)


cdef inline uint64_t watchers_wakeup(const ReplicaState *replica) noexcept nogil:
    # Return when watchers_serve has something to do.
    if not buf_size(&replica.watchers.waiting):
        return INSTANCE_MAX
    if replica.watchers.seen != replica.dbs.shared.feed.now.instance or replica.stopping:
        return 0
    return replica.watchers.due_at


cdef void watchers_serve(ReplicaState *replica) noexcept nogil:
    # Visit each watcher, as far as the budget allows.
    cdef Watchers *all = &replica.watchers
    cdef Watcher *w
    cdef size_t _
    if replica.now < watchers_wakeup(replica):
        return
    all.seen, all.due_at, all.work = replica.dbs.shared.feed.now.instance, replica.now + WATCHERS_US, 0
    for _ in range(watchers_count(all)):
        if all.work >= replica.settings.work_max:
            all.due_at = 0
            break
        w = watchers_at(all, 0)
        buf_take(&all.waiting, sizeof(Watcher *))
        if w.client.connection != CONNECTION_CALLING or watcher_visit(replica, w):
            watcher_free(w)
        else:
            buf_add(&all.waiting, &w, sizeof(Watcher *))
    buf_trim(&all.found, IDLE_BYTES)


cdef bint watcher_visit(ReplicaState *replica, Watcher *w) noexcept nogil:
    # Return whether the call has got its reply.
    cdef Watchers *all = &replica.watchers
    cdef const Feed *feed = &replica.dbs.shared.feed
    cdef bint is_behind = position_is_before(feed_end(feed), w.position)
    if replica.stopping:
        return watcher_refuse(replica, w, REPLY_ERR_STOPPING)
    # A history that is yet to begin here can't be older than the log time.
    if w.history != feed.history and (not is_behind or w.history < replica.dbs.shared.time_ms):
        return watcher_refuse(replica, w, REPLY_ERR_NO_HISTORY)
    if is_behind:
        return not watcher_waits(replica, w, replica.settings.wait_master_us) and watcher_refuse(
            replica, w, REPLY_ERR_BEHIND)
    if position_is_before(w.position, feed.floor):
        return watcher_refuse(replica, w, REPLY_ERR_TRIMMED)
    watcher_search(replica, w)
    if all.error != NULL:
        return watcher_refuse(replica, w, all.error)
    if not all.count:
        if position_is_before(w.position, feed_end(feed)):
            all.due_at = 0
            return False
        if replica.stranding.is_stranded:
            return watcher_refuse(replica, w, REPLY_ERR_NO_MASTER if replica.masterless else REPLY_ERR_STRANDED)
        if watcher_waits(replica, w, w.block_us):
            return False
    watcher_reply(replica, w)
    return True


cdef bint watcher_refuse(ReplicaState *replica, Watcher *w, const char *error) noexcept nogil:
    replica_answer_call(replica, w.client, error, strlen(error), False, False)
    return True


cdef void watcher_reply(ReplicaState *replica, Watcher *w) noexcept nogil:
    cdef const Buf *found = &replica.watchers.found
    cdef Buf reply
    memset(&reply, 0, sizeof(Buf))
    reply_number(&reply, c'*', 2)
    reply_cursor(&reply, w.history, w.position)
    reply_number(&reply, c'*', <int64_t>replica.watchers.count)
    buf_add(&reply, found.data, buf_size(found))
    replica_answer_call(replica, w.client, reply.data, buf_size(&reply), False, False)
    buf_free(&reply)


cdef bint watcher_waits(ReplicaState *replica, const Watcher *w, uint64_t us) noexcept nogil:
    # Whether the call may still wait. The end of the input may mean that the client is gone.
    debug_expect(w.began_at <= replica.now, b"a call must have begun before it waits")
    if replica.now >= w.began_at + us or w.client.receiving == RECEIVING_ENDED:
        return False
    replica.watchers.due_at = u64_min(replica.watchers.due_at, w.began_at + us)
    return True


cdef void watcher_search(ReplicaState *replica, Watcher *w) noexcept nogil:
    # Advance the position, and collect the changes to show on the way.
    cdef Watchers *all = &replica.watchers
    cdef const Feed *feed = &replica.dbs.shared.feed
    cdef uint64_t most = all.work + replica.settings.work_max // 4
    cdef const Change *change
    all.count, all.error = 0, NULL
    buf_clear(&all.found)
    if not w.has_reader:
        w.reader, w.has_reader = feed_seek(feed, w.position), True
    while all.count < w.most and all.work <= most and all.error == NULL:
        change = feed_next(feed, &w.reader)
        if change == NULL:
            w.position = feed_end(feed)
            break
        w.position = change.after
        all.work += WORK_CHANGE
        if watcher_wants(all, w, change) and watcher_may_read(replica, w.client, change):
            watcher_show(all, w, change)


cdef void watcher_show(Watchers *all, const Watcher *w, const Change *change) noexcept nogil:
    cdef size_t before = buf_size(&all.found)
    reply_number(&all.found, c'*', 4)
    reply_line(&all.found, EVENT_NAMES[change.event])
    if not WITHOUT_KEY[change.event]:
        reply_bulk(&all.found, change_key(change), change.key_size)
    else:
        reply_null(&all.found, w.client.resp)
    reply_integer(&all.found, <int64_t>change.version)
    reply_cursor(&all.found, w.history, change.after)
    all.count += 1
    all.work += buf_size(&all.found) - before


cdef bint watcher_wants(Watchers *all, Watcher *w, const Change *change) noexcept nogil:
    cdef int64_t allowed
    cdef bint matches
    if change.event in (EVENT_FLUSHALL, EVENT_SLOTS):
        return True
    if change.database != w.client.database or change.event == EVENT_NEW:
        return False
    if not w.has_pattern or WITHOUT_KEY[change.event]:
        return True
    allowed = w.glob.work = glob_work(w.pattern_size, change.key_size)
    matches = glob_matches(&w.glob, change_key(change), change.key_size)
    all.work += <uint64_t>(allowed - max(w.glob.work, 0))
    if w.glob.work < 0:
        all.error = REPLY_ERR_WORK
        return False
    return matches


cdef bint watcher_may_read(ReplicaState *replica, const Client *c, const Change *change) noexcept nogil:
    # The rights are the present ones: they may have changed while the call waited.
    cdef Demand *demand = &replica.access.demand
    cdef int reason
    debug_expect(replica.watchers.error == NULL, b"a search must end at its first error")
    if not c.is_guarded:
        return True
    if c.grant == NULL:
        replica.watchers.error = REPLY_ERR_NO_AUTH
        return False
    access_demand(&replica.access, resp_named(b"FPL.CHANGES"), NULL, 0)
    if not WITHOUT_KEY[change.event]:
        demand_key(demand, change_key(change), change.key_size, KEY_READ)
    demand.work = PATTERN_WORK_MAX
    reason = users_denial(&replica.access.users, c.grant, demand)
    replica.watchers.work += <uint64_t>(PATTERN_WORK_MAX - max(demand.work, 0))
    if reason and reason != DENIED_KEY:
        replica.watchers.error = REPLY_ERR_COST if reason == DENIED_COST else REPLY_ERR_NO_WATCHING
    return not reason
