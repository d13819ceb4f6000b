# Waiters: which clients wait for which keys, and whom a change wakes (docs/internals/blocking.md). blocking.pyx has the
# course of one request.

cdef enum WaiterState:
    WAITER_DUE       # its next try has to be sent
    WAITER_TRYING    # a try is under way
    WAITER_PARKED    # its last try found nothing
    WAITER_ANSWERED  # it has its reply, and is in no line any more

cdef enum:
    AWAITED_BUCKETS = 1 << 16

cdef struct Ring:   # a doubly linked list, or a member of one
    Ring *next      # NULL: it is a member of none
    Ring *previous  # the last one, for the list itself
    void *owner     # the member; NULL for the list itself

cdef struct AwaitedKey:  # a key that has waiters; its name follows
    AwaitedKey *chained  # the next one of its bucket
    uint64_t hash        # of the name
    uint32_t database    # of the key
    uint32_t size        # of the name
    Ring listed          # in Waiters.keys
    Ring due             # in Waiters.due
    Ring lines           # of Line
    uint64_t changed_at  # the tick of its last change
    uint64_t offered     # elements that writes of the open batch add, and for which nobody was woken yet
    uint64_t joined_by   # the serial of its newest waiter
    uint64_t waiters     # of this replica
    uint64_t coming      # elements that writes under way add
    uint64_t coming_in   # the instance of the last such write

cdef struct Line:        # the waiters that compete for the same elements of a key; the name of their group follows
    Line *chained        # the next one of its bucket
    AwaitedKey *key      # that they wait for
    int awaits           # AWAITS_LIST and so on
    uint32_t group_size  # bytes
    Ring listed          # in the lines of the key
    Ring waiters         # of Waiter, the oldest first
    Ring hints           # the waiters of other replicas, the oldest first (hints.pyx)
    uint64_t empty_at    # no change up to this tick has left anything for them
    uint64_t woken       # of the waiters, those whose tries have no outcome yet
    uint64_t round       # the waiters_round in which the first of these was woken
    int64_t oldest_ms    # the earliest delivery of a pending entry of the group, at the last look
    uint64_t looks_at    # when the next look is due

cdef struct LinePlace:  # of a waiter
    Line *line          # in which it stands
    Ring listed         # in the waiters or hints of that line

cdef struct Waiter:       # a blocking request of a client of this replica, or the hint of a forwarded one
    Client *client        # which owns it, so this is no counted reference
    uint64_t serial       # its number
    uint64_t timeout_ms   # 0: none
    uint8_t caching       # of the client, when the request came
    Ring listed           # in Waiters.all
    LinePlace *places     # one for each key
    uint32_t count        # of these
    WaiterState state     # of its try
    bint is_woken         # its lines count it in `woken`
    bint is_blocked       # a try has found nothing
    uint64_t tried_at     # the tick when its last try was sent
    uint64_t ends_at      # when its time is up, once it is blocked
    bint in_session       # so it also tries again from time to time
    uint64_t asks_at      # when it next tries for its session, or tells its proxy
    uint64_t told         # the instance after the last one that its proxy has learned of
    int64_t idle_ms       # of its CLAIM; -1: none
    uint64_t deadline     # the first for any of these, while it is in Waiters.deadlines
    size_t index          # its place in Waiters.deadlines
    int ending            # UNBLOCK_TIMEOUT and so on, once it has to stop waiting
    Buf fruitless         # the reply of a try that found nothing, so far
    Buf request           # in RESP, if that reply has changed its arguments
    uint64_t wanted       # elements that it would take
    uint64_t yields_until  # its try waits for that of an older waiter until then; 0: it does not
    bint is_late          # a hint whose replica has let a try wait in vain; none waits for it until it tries
    Buf held              # its reply, which waits for invalidations until `ends_at`
    uint64_t held_instance  # the reply first waits for this instance to be applied
    uint64_t held_turn    # then it waits for this value of Waiters.turns

cdef struct Waiters:
    Ring all                # of Waiter: those that are in lines, the oldest first
    uint64_t count          # of these
    Ring keys               # of AwaitedKey
    uint64_t keys_count
    AwaitedKey **buckets    # the keys by hash; NULL until the first waiter comes
    Line **lines            # by hash, those whose waiters compete; NULL until the first waiter comes
    uint64_t own_keys       # of the keys, those for which clients of this replica wait
    uint64_t places         # in all lines
    uint64_t blocked        # waiters with `is_blocked`
    uint64_t tick           # counts changes of awaited keys
    uint64_t serial         # counts waiters
    Ring due                # of AwaitedKey: waiters_serve has to look at them
    uint32_t due_databases  # as bits: it has to look at all keys of these databases
    uint64_t behind         # nobody is woken before this instance is applied: a try has seen it
    Buf deadlines           # of Waiter *: a binary heap
    uint32_t told           # the master that knows of these waiters
    uint64_t tell_at        # when to remind that master
    bint wants_turn         # a held reply waits for the next turn
    uint64_t turns          # counts such turns


cdef inline void ring_init(Ring *ring) noexcept nogil:
    ring.next = ring.previous = ring


cdef inline bint ring_is_empty(const Ring *ring) noexcept nogil:
    return ring.next == ring


cdef inline void ring_append(Ring *ring, Ring *member, void *owner) noexcept nogil:
    # A member keeps its place.
    if member.next == NULL:
        member.next, member.previous, member.owner = ring, ring.previous, owner
        ring.previous.next = member
        ring.previous = member


cdef inline void ring_remove(Ring *member) noexcept nogil:
    if member.next != NULL:
        member.next.previous = member.previous
        member.previous.next = member.next
        member.next = NULL


cdef void waiters_init(Waiters *all) noexcept nogil:
    ring_init(&all.all)
    ring_init(&all.keys)
    ring_init(&all.due)


cdef void waiters_free(ReplicaState *replica) noexcept nogil:
    cdef Clients *clients
    cdef uint32_t peer, i
    for peer in range(REPLICAS_MAX + 1):
        clients = &replica.forwarded[peer] if peer else &replica.clients
        for i in range(clients.capacity):
            if clients.items[i] != NULL:
                blocking_drop(replica, clients.items[i])
    expect(not replica.waiters.keys_count, b"an awaited key must have a waiter")
    free(replica.waiters.buckets)
    free(replica.waiters.lines)
    buf_free(&replica.waiters.deadlines)


cdef inline Text awaited_name(const AwaitedKey *key) noexcept nogil:
    return text_of(<const char *>(key + 1), key.size)


cdef inline Text line_group(const Line *line) noexcept nogil:
    return text_of(<const char *>(line + 1), line.group_size)


cdef inline AwaitedKey **waiters_find(
    ReplicaState *replica, uint32_t database, Text name, uint64_t *hash
) noexcept nogil:
    # Return the pointer to an awaited key, or the NULL at the end of its bucket.
    cdef AwaitedKey **at
    hash[0] = db_hash(replica.dbs.of[0], name.at, name.size)
    at = &replica.waiters.buckets[hash[0] % AWAITED_BUCKETS]
    while at[0] != NULL and not (
        at[0].hash == hash[0] and at[0].database == database and text_equals(awaited_name(at[0]), name)
    ):
        at = &at[0].chained
    return at


# Coming and going.
cdef Waiter *waiters_join(ReplicaState *replica, Client *c, const char *pop) noexcept nogil:
    # Put a client at the end of the lines for the keys of its operation.
    cdef Waiters *all = &replica.waiters
    cdef Waiter *w = <Waiter *>memory_zeroed(sizeof(Waiter))
    cdef const char *items = pop + OP_BYTES
    cdef uint32_t keys, _
    cdef Text group
    cdef int awaits = db_awaited(pop, &group, &keys)
    cdef AwaitedKey *key
    cdef LinePlace *place
    cdef Item item
    all.serial += 1
    w.client, w.serial, w.caching = c, all.serial, c.caching
    w.timeout_ms = u64_min(<uint64_t>db_op_arg(pop), 1000 * <uint64_t>TIMEOUT_S_MAX)
    w.wanted, w.idle_ms = db_wanted(pop), db_claims_after_ms(pop)
    w.in_session = db_op_code(request_op(c)) == OP_SESSION
    w.places = <LinePlace *>memory_zeroed(keys * sizeof(LinePlace))
    if all.buckets == NULL:
        all.buckets = <AwaitedKey **>memory_zeroed(AWAITED_BUCKETS * sizeof(AwaitedKey *))
        all.lines = <Line **>memory_zeroed(AWAITED_BUCKETS * sizeof(Line *))
    if not c.peer:
        if not all.count:
            feed_await(&replica.dbs.shared.feed, waiters_on_change, replica)
        ring_append(&all.all, &w.listed, w)
        all.count += 1
    for _ in range(keys):
        items = db_item(items, &item)
        key = waiters_key(replica, db_op_database(pop), text_of(item.key, item.key_size))
        if key.joined_by != w.serial:
            key.joined_by = w.serial
            place = &w.places[w.count]
            w.count += 1
            place.line = waiters_line(replica, key, awaits, group)
            ring_append(&place.line.hints if c.peer else &place.line.waiters, &place.listed, w)
            if not c.peer:
                all.own_keys += key.waiters == 0
                key.waiters += 1
                c.waiter_bytes += AWAITED_KEY_BYTES + item.key_size + group.size
    all.places += w.count
    return w


cdef AwaitedKey *waiters_key(ReplicaState *replica, uint32_t database, Text name) noexcept nogil:
    cdef uint64_t hash
    cdef AwaitedKey **at = waiters_find(replica, database, name, &hash)
    cdef AwaitedKey *key = at[0]
    if key == NULL:
        key = at[0] = <AwaitedKey *>memory_zeroed(sizeof(AwaitedKey) + name.size)
        key.hash, key.database, key.size = hash, database, <uint32_t>name.size
        bytes_copy(<char *>(key + 1), name.at, name.size)
        ring_init(&key.lines)
        ring_append(&replica.waiters.keys, &key.listed, key)
        replica.waiters.keys_count += 1
    return key


cdef Line **waiters_find_line(ReplicaState *replica, const AwaitedKey *key, int awaits, Text group) noexcept nogil:
    # Return the pointer to a line whose waiters compete, or the NULL at the end of its bucket.
    cdef Line **at = &replica.waiters.lines[xxh64(group.at, group.size, key.hash) % AWAITED_BUCKETS]
    while at[0] != NULL and not (at[0].key == key and at[0].awaits == awaits and text_equals(line_group(at[0]), group)):
        at = &at[0].chained
    return at


cdef Line *waiters_line(ReplicaState *replica, AwaitedKey *key, int awaits, Text group) noexcept nogil:
    # Readers don't compete, so each has a line of its own.
    cdef Line **at = NULL if awaits == AWAITS_ENTRIES else waiters_find_line(replica, key, awaits, group)
    cdef Line *line
    if at != NULL and at[0] != NULL:
        return at[0]
    line = <Line *>memory_zeroed(sizeof(Line) + group.size)
    if at != NULL:
        at[0] = line
    line.key, line.awaits, line.group_size = key, awaits, <uint32_t>group.size
    bytes_copy(<char *>(line + 1), group.at, group.size)
    ring_init(&line.waiters)
    ring_init(&line.hints)
    ring_append(&key.lines, &line.listed, line)
    return line


cdef void waiters_look_again(ReplicaState *replica, Line *line, int64_t idle_ms) noexcept nogil:
    cdef Ring *place = line.waiters.next
    cdef Waiter *w
    line.looks_at = 0
    while place.owner != NULL:
        w = <Waiter *>place.owner
        if 0 <= w.idle_ms <= idle_ms and w.state == WAITER_PARKED and w.deadline:
            deadlines_drop(&replica.waiters, w)
            deadlines_set(&replica.waiters, w, replica.now)
            return
        place = place.next


cdef void waiters_leave(ReplicaState *replica, Waiter *w) noexcept nogil:
    # Take a waiter out of its lines. What it was woken for and did not take goes to the next one.
    cdef Waiters *all = &replica.waiters
    cdef Line *line
    cdef uint32_t i
    if w.state == WAITER_ANSWERED:
        return
    w.state = WAITER_ANSWERED
    deadlines_drop(all, w)
    for i in range(w.count):
        line = w.places[i].line
        ring_remove(&w.places[i].listed)
        if not w.client.peer:
            line.key.waiters -= 1
            all.own_keys -= line.key.waiters == 0
            line.woken -= w.is_woken
            if w.is_woken and w.idle_ms >= 0:   # there may be more idle entries
                waiters_look_again(replica, line, w.idle_ms)
            if not ring_is_empty(&line.waiters):
                waiters_review(all, line)
        if ring_is_empty(&line.waiters) and ring_is_empty(&line.hints):
            waiters_drop_line(replica, line)
    all.places -= w.count
    all.blocked -= w.is_blocked
    w.count = 0
    if w.client.peer:
        return
    ring_remove(&w.listed)
    all.count -= 1
    if not all.count:
        feed_await(&replica.dbs.shared.feed, NULL, NULL)
        all.due_databases = 0


cdef void waiters_drop_line(ReplicaState *replica, Line *line) noexcept nogil:
    cdef AwaitedKey *key = line.key
    cdef uint64_t hash
    expect(not line.woken, b"an empty line must have no woken waiter")
    ring_remove(&line.listed)
    if line.awaits != AWAITS_ENTRIES:
        waiters_find_line(replica, key, line.awaits, line_group(line))[0] = line.chained
    free(line)
    if ring_is_empty(&key.lines):
        waiters_find(replica, key.database, awaited_name(key), &hash)[0] = key.chained
        ring_remove(&key.listed)
        ring_remove(&key.due)
        replica.waiters.keys_count -= 1
        free(key)


cdef void waiters_park(ReplicaState *replica, Waiter *w) noexcept nogil:
    # Note that a waiter's try has found nothing. Its client gets a turn, in which it may end or rest.
    cdef Waiters *all = &replica.waiters
    cdef Line *line
    cdef uint32_t i
    debug_expect(w.state == WAITER_TRYING, b"only a try has an outcome")
    replica_queue(replica, w.client)
    for i in range(w.count):
        line = w.places[i].line
        line.woken -= w.is_woken
        line.empty_at = u64_max(line.empty_at, w.tried_at)
    w.state, w.is_woken = WAITER_PARKED, False
    if not w.is_blocked:
        w.is_blocked = True
        all.blocked += 1
        w.ends_at = replica.now + 1000 * w.timeout_ms if w.timeout_ms else <uint64_t>INSTANCE_MAX
        deadlines_add(all, w, replica.now)


cdef void waiters_rest(Waiters *all, const Waiter *w) noexcept nogil:
    # Note that a parked waiter has had its turn, and goes on waiting.
    cdef uint32_t i
    for i in range(w.count):
        waiters_review(all, w.places[i].line)


cdef inline void waiters_review(Waiters *all, Line *line) noexcept nogil:
    if line.empty_at < line.key.changed_at or line.key.offered:
        ring_append(&all.due, &line.key.due, line.key)


# Deadlines.
cdef inline size_t deadlines_count(const Waiters *all) noexcept nogil:
    return buf_size(&all.deadlines) // sizeof(Waiter *)


cdef inline Waiter **deadlines_heap(const Waiters *all) noexcept nogil:
    return <Waiter **>all.deadlines.data


cdef inline bint waiter_ends_before(const Waiter *one, const Waiter *other) noexcept nogil:
    return one.deadline < other.deadline or (one.deadline == other.deadline and one.serial < other.serial)


cdef void deadlines_place(Waiters *all, Waiter *w, size_t at) noexcept nogil:
    # Put a waiter into the hole at this index, or as far above or below as it belongs.
    cdef Waiter **heap = deadlines_heap(all)
    cdef size_t count = deadlines_count(all), other
    while True:
        other = 2 * at + 1
        if other + 1 < count and waiter_ends_before(heap[other + 1], heap[other]):
            other += 1
        if at and waiter_ends_before(w, heap[(at - 1) // 2]):
            other = (at - 1) // 2
        elif other >= count or not waiter_ends_before(heap[other], w):
            break
        heap[at] = heap[other]
        heap[at].index = at
        at = other
    heap[at], w.index = w, at


cdef void deadlines_add(Waiters *all, Waiter *w, uint64_t now) noexcept nogil:
    cdef uint64_t deadline = now + IDLE_LOOK_US if w.idle_ms >= 0 else <uint64_t>INSTANCE_MAX
    if w.asks_at <= now:
        w.asks_at = now + WAITS_US if w.client.is_bound else <uint64_t>INSTANCE_MAX
        w.asks_at = now + SESSION_TRY_US if w.in_session else w.asks_at
    deadline = u64_min(deadline, u64_min(w.ends_at, w.asks_at))
    if deadline < <uint64_t>INSTANCE_MAX:
        deadlines_set(all, w, deadline)


cdef void deadlines_set(Waiters *all, Waiter *w, uint64_t deadline) noexcept nogil:
    w.deadline = deadline
    buf_add(&all.deadlines, &w, sizeof(Waiter *))
    deadlines_place(all, w, deadlines_count(all) - 1)


cdef void deadlines_drop(Waiters *all, Waiter *w) noexcept nogil:
    cdef Waiter *last
    if not w.deadline:
        return
    expect(deadlines_heap(all)[w.index] == w, b"a waiter must know its place among the deadlines")
    last = deadlines_heap(all)[deadlines_count(all) - 1]
    all.deadlines.end -= sizeof(Waiter *)
    if last != w:
        deadlines_place(all, last, w.index)
    w.deadline = 0


# Changes.
cdef void waiters_on_change(
    void *self, uint16_t event, uint32_t database, const char *name, size_t size
) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef AwaitedKey *key
    cdef uint64_t hash
    debug_expect(replica.waiters.count > 0, b"the feed must report only while there are waiters")
    if WITHOUT_KEY[event]:
        replica.waiters.due_databases |= 0xFFFFFFFFU if event >= EVENT_FLUSHALL else <uint32_t>1 << database
    elif event not in (EVENT_XACK, EVENT_XCLAIM, EVENT_XREADGROUP, EVENT_XGROUP_CREATECONSUMER):   # these serve nobody
        key = waiters_find(replica, database, text_of(name, size), &hash)[0]
        if key != NULL:
            waiters_note_change(&replica.waiters, key)


cdef inline void waiters_note_change(Waiters *all, AwaitedKey *key) noexcept nogil:
    all.tick += 1
    key.changed_at = all.tick
    ring_append(&all.due, &key.due, key)


cdef void waiters_note_offers(ReplicaState *replica) noexcept nogil:
    # A pop that joins the batch of its push saves a round of Paxos, and no read can come between the two.
    cdef Batch *b = replica.open
    cdef const char *ops = b.body.data + b.body.start + VALUE_BYTES
    cdef const char *part
    cdef const char *last = NULL   # the last part with an offer
    cdef AwaitedKey *key
    cdef uint64_t count, hash
    cdef Parts parts
    cdef Text name
    debug_expect(VALUE_BYTES + b.offers_at <= buf_size(&b.body), b"noted offers must be within the batch")
    while VALUE_BYTES + b.offers_at < buf_size(&b.body):
        db_parts(ops + b.offers_at, &parts)
        b.offers_at += db_op_size(ops + b.offers_at)
        while parts.next != parts.end:
            part = db_next_part(&parts)
            count = db_offered(part, &name)
            key = waiters_find(replica, db_op_database(part), name, &hash)[0] if count else NULL
            if key != NULL and not waiters_is_repeated(part, last):
                last = part
                key.offered += count
                key.coming, key.coming_in = waiters_coming(replica, key) + count, log_proposed(&replica.log) + 1
                ring_append(&replica.waiters.due, &key.due, key)


cdef inline bint waiters_is_repeated(const char *part, const char *last) noexcept nogil:
    # The same ZADD again, as of BullMQ's marker, adds no member.
    if last == NULL or db_op_code(part) != OP_ZADD or db_op_size(part) != db_op_size(last):
        return False
    return memcmp(part, last, db_op_size(part)) == 0


cdef inline uint64_t waiters_coming(ReplicaState *replica, const AwaitedKey *key) noexcept nogil:
    return key.coming if log_applied(&replica.log) < key.coming_in else 0


# Waking.
cdef bint waiters_serve(ReplicaState *replica) noexcept nogil:
    # Wake the waiters for which there is something now, as far as the turn allows. Return whether any was.
    cdef Waiters *all = &replica.waiters
    cdef AwaitedKey *key = <AwaitedKey *>all.keys.next.owner
    cdef uint64_t woken = 0, offers
    cdef Line *line
    if log_applied(&replica.log) < all.behind:
        return False
    if all.due_databases:
        while key != NULL:
            if all.due_databases >> key.database & 1:
                waiters_note_change(all, key)
            key = <AwaitedKey *>key.listed.next.owner
        replica_charge(replica, all.keys_count)
        all.due_databases = 0
    waiters_note_offers(replica)
    while not ring_is_empty(&all.due) and not replica_is_busy(replica):
        key = <AwaitedKey *>all.due.next.owner
        ring_remove(&key.due)
        offers, key.offered = key.offered, 0
        line = <Line *>key.lines.next.owner
        while line != NULL:
            woken += waiters_serve_line(replica, line, 0 if line.awaits == AWAITS_ENTRIES else offers)
            line = <Line *>line.listed.next.owner
    return woken > 0


cdef inline uint64_t waiters_round(ReplicaState *replica) noexcept nogil:
    # Tries that are woken with the same number enter one batch, in order. 0: that is not known.
    return log_proposed(&replica.log) if replica_serving(replica) else 0


cdef uint64_t waiters_serve_line(ReplicaState *replica, Line *line, uint64_t offers) noexcept nogil:
    # Return how many it woke.
    cdef AwaitedKey *key = line.key
    cdef uint64_t round = waiters_round(replica), wanted = offers, woken = 0, count
    cdef Ring *place = line.waiters.next
    cdef const Cluster *cluster = &replica.dbs.shared.cluster
    cdef const Waiter *first_hint = <Waiter *>line.hints.next.owner
    cdef Waiter *w
    replica_charge(replica, WORK_TRY)
    if line.woken and (not round or line.round != round):
        return 0   # if one of those finds nothing, a later waiter must not have taken the next element
    if line.empty_at < key.changed_at:
        count = db_servable(replica.dbs.of[key.database], awaited_name(key), line.awaits, line_group(line))
        if cluster.owners != NULL and db_is_elsewhere(cluster, key_slot(awaited_name(key).at, awaited_name(key).size)):
            count = replica.waiters.places   # each of them gets MOVED
        if not count:
            line.empty_at = key.changed_at
        wanted += count - u64_min(count, line.woken)
    while woken < wanted and place.owner != NULL:
        w = <Waiter *>place.owner
        if woken >= wanted - offers and first_hint != NULL and w.serial > first_hint.serial:
            break   # a guess must not overtake the waiters of other replicas
        if w.state == WAITER_PARKED and w.client.lists & IN_READY:
            key.offered = u64_max(key.offered, offers - u64_min(offers, woken))
            break   # it would run before older ones. waiters_rest brings the line back
        replica_charge(replica, 1)
        woken += waiters_wake(replica, w)
        place = place.next
    return woken


cdef bint waiters_wake(ReplicaState *replica, Waiter *w) noexcept nogil:
    # Let a waiter try again, if it is parked.
    cdef Line *line
    cdef uint32_t i
    if w.state != WAITER_PARKED:
        return False
    w.state, w.is_woken = WAITER_DUE, True
    for i in range(w.count):
        line = w.places[i].line
        if not line.woken:
            line.round = waiters_round(replica)
        line.woken += 1
    replica_queue(replica, w.client)
    return True


# Time.
cdef void waiters_time_out(ReplicaState *replica) noexcept nogil:
    # Give a turn to waiters whose time is up, that must ask a session or tell a proxy, or can claim an entry.
    cdef Waiters *all = &replica.waiters
    cdef Waiter *w
    while deadlines_count(all) and deadlines_heap(all)[0].deadline <= replica.now:
        w = deadlines_heap(all)[0]
        deadlines_drop(all, w)
        if replica.now < w.ends_at:
            if (replica.now >= w.asks_at and w.in_session) or waiters_can_claim(replica, w):
                waiters_wake(replica, w)
            elif replica.now >= w.asks_at:
                replica_queue(replica, w.client)
            deadlines_add(all, w, replica.now)
            continue
        if not w.ending:
            w.ending = UNBLOCK_TIMEOUT
        replica_queue(replica, w.client)


cdef bint waiters_can_claim(ReplicaState *replica, const Waiter *w) noexcept nogil:
    # By this replica's state and clock. A line has one look for all its waiters, and wakes one of them after it.
    cdef uint64_t count
    cdef uint32_t i
    cdef Line *line
    for i in range(w.count if w.state == WAITER_PARKED and log_master(&replica.log) else 0):
        line = w.places[i].line
        if replica.now >= line.looks_at and not replica_is_busy(replica):
            count = 0
            line.oldest_ms = db_longest_idle(
                replica.dbs.of[line.key.database], awaited_name(line.key), line_group(line), &count)
            line.looks_at = replica.now + IDLE_LOOK_US + IDLE_LOOK_EACH_US * count
            replica_charge(replica, count)
        if line.oldest_ms <= <int64_t>u64_max(replica.wall, replica.time_ms) - w.idle_ms:
            line.oldest_ms = INTEGER_MAX
            return True
    return False


cdef void waiters_tell_master(ReplicaState *replica) noexcept nogil:
    # Ask the master to announce each commit at once. Otherwise a wake-up would wait for its next heartbeat.
    cdef Waiters *all = &replica.waiters
    cdef uint32_t master = log_master(&replica.log)
    cdef Head h
    if all.blocked and master and (master != all.told or replica.now >= all.tell_at):
        h = log_head(&replica.log, STREAM_WINDOW, 0)
        if log_is_open(&replica.log, master, 1) and log_offer(&replica.log, master, 1, &h, NULL, 0):
            all.told, all.tell_at = master, replica.now + ANNOUNCE_US // 3


cdef uint64_t waiters_wakeup(ReplicaState *replica) noexcept nogil:
    # Return when waiters_serve or waiters_time_out has something to do.
    cdef Waiters *all = &replica.waiters
    if (not ring_is_empty(&all.due) or all.due_databases) and log_applied(&replica.log) >= all.behind:
        return 0
    return deadlines_heap(all)[0].deadline if deadlines_count(all) else <uint64_t>INSTANCE_MAX
