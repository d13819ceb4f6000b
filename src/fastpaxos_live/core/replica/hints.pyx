# Hints: the places that waiters of other replicas have in the master's lines (docs/internals/blocking.md). Each is a
# Waiter that belongs to a forwarded client.
#
# A hint only delays younger tries. The master never pops for it, so a wrong one costs time, and nothing else.

cdef bint hints_arrive(ReplicaState *replica, Client *c, const char *pop) noexcept nogil:
    # Give a forwarded try the hint of its earlier tries, or a new one. Return whether it has got one now.
    debug_expect(c.hint == NULL or c.hint.client == c, b"a hint must belong to its client")
    if c.hint != NULL and c.hint.state == WAITER_DUE:
        return False   # it has been here before
    if c.attempt != TRY_WOKEN:
        hints_drop(replica, c)
    if c.hint != NULL:
        c.hint.state, c.hint.is_late = WAITER_DUE, False
    elif db_op_arg(pop) >= 0 and hints_may_join(replica, c, pop):
        c.hint = waiters_join(replica, c, pop)
        c.hint.ends_at = replica.now + 1000 * c.hint.timeout_ms if c.hint.timeout_ms else <uint64_t>INSTANCE_MAX
    return c.hint != NULL


cdef bint hints_may_join(ReplicaState *replica, const Client *c, const char *pop) noexcept nogil:
    if db_op_size(pop) > HINT_BYTES_MAX or replica.waiters.places + db_op_count(pop) > PLACES_MAX // 2:
        return False
    return c.request.kind == RESP_WRITE and c.attempt != TRY_LAST and replica_serving(replica)


cdef void hints_settle(ReplicaState *replica, Client *c) noexcept nogil:
    # Look at the replies that leave for a client with a hint: it waits on only after a fruitless one.
    debug_expect(buf_size(&c.output) > 0, b"only a reply settles a hint")
    if c.output.data[c.output.start] == FRUITLESS:
        c.hint.state = WAITER_PARKED
    else:
        hints_drop(replica, c)


cdef void hints_drop(ReplicaState *replica, Client *c) noexcept nogil:
    # Forget the client's hint, if it has one.
    if c.hint != NULL:
        waiters_leave(replica, c.hint)
        expect(not c.hint.count and not c.hint.deadline, b"nothing may refer to a hint that is freed")
        free(c.hint.places)
        free(c.hint)
        c.hint = NULL


cdef bint hints_yields(ReplicaState *replica, Waiter *w) noexcept nogil:
    # Return whether a try has to wait, since it would take an element from an older waiter of another replica.
    cdef uint64_t count = 0
    cdef Line *line = hints_source(replica, w, &count)
    cdef uint32_t peer = hints_awaited_peer(replica, line, w, count) if line != NULL else 0
    cdef Waiter *hint
    cdef Ring *place
    debug_expect(w.state == WAITER_DUE, b"only a try that has yet to run can yield")
    if peer:
        if not w.yields_until:
            w.yields_until = replica.now + HINT_BEATS * replica.settings.log.beat_us
        if replica.now < w.yields_until:
            return True
        place = line.hints.next
        while place.owner != NULL:
            hint, place = <Waiter *>place.owner, place.next
            replica_charge(replica, 1)
            if hint.client.peer == peer and hint.state == WAITER_PARKED:
                hint.is_late = True   # else each of them would delay a further try
    w.yields_until = 0
    return False


cdef Line *hints_source(ReplicaState *replica, const Waiter *w, uint64_t *count) noexcept nogil:
    # Return the line from which a try would take, and the number of its elements, if hints matter.
    cdef bint has_hints = False
    cdef Line *line
    cdef uint32_t i
    for i in range(w.count):
        has_hints |= not ring_is_empty(&w.places[i].line.hints)
    for i in range(w.count if has_hints and replica_serving(replica) else 0):
        line = w.places[i].line
        count[0] = db_servable(replica.dbs.of[line.key.database], awaited_name(line.key), line.awaits, line_group(line))
        count[0] += waiters_coming(replica, line.key)
        if count[0]:
            return line
    return NULL


cdef inline bint hints_is_older(const Ring *place, uint32_t seen, const Waiter *w) noexcept nogil:
    return seen < HINTS_SEEN and place.owner != NULL and (<Waiter *>place.owner).serial < w.serial


cdef uint32_t hints_awaited_peer(ReplicaState *replica, Line *line, const Waiter *w, uint64_t count) noexcept nogil:
    # Return the replica of the oldest waiter whose try has yet to run, if there is not enough for all.
    cdef uint32_t peer = 0, seen = 0
    cdef uint64_t ahead = 0
    cdef Ring *place = line.waiters.next
    cdef Waiter *hint
    while hints_is_older(place, seen, w):
        if (<Waiter *>place.owner).state != WAITER_PARKED:
            ahead += (<Waiter *>place.owner).wanted
        place, seen = place.next, seen + 1
    place, seen = line.hints.next, 0
    while hints_is_older(place, seen, w):
        hint, place, seen = <Waiter *>place.owner, place.next, seen + 1
        if hint.state == WAITER_PARKED and replica.now >= hint.ends_at:
            hints_drop(replica, hint.client)
        elif hint.state == WAITER_TRYING or hint.is_late or hint.client.peer == w.client.peer:
            ahead += hint.wanted if hint.state != WAITER_PARKED else 0   # a replica orders its own
        else:
            peer, ahead = peer if peer else hint.client.peer, ahead + hint.wanted
    return peer if count < ahead + w.wanted else 0
