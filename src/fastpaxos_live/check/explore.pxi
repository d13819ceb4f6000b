# Breadth-first exploration of a world. It visits each state once (by a 64-bit hash) and finds a shortest way to a
# violation.

cdef enum Kind:
    DELIVER
    SYNC
    CRASH
    STAND
    TICK
    SUBMIT
    TEACH
    CHALLENGE
    PASS
    HOLD
    KEEP
    LOSE
    JOIN
    LEAVE
    RESIGN
    REQUEST
    CUT
    LIE
    PART
    INSTALL

KINDS = (
    "deliver", "sync", "crash", "stand", "tick", "submit", "teach", "challenge", "pass", "hold", "keep", "lose", "join",
    "leave", "resign", "request", "cut", "lie", "part", "install",
)  # fmt: skip


# States as bytes.
cdef uint64_t values[VALUE_COUNT]
cdef size_t value_count    # of one replica; a map has as many as there are replicas


cdef void node_normalize(Node *n) noexcept nogil:
    # Clear values that are written before they are read again: they make no difference.
    cdef Machines *s = &n.machines
    cdef uint32_t r
    s.coordinator.deadline = s.coordinator.backoff = s.coordinator.resend = s.coordinator.receiving_until = 0
    if s.coordinator.state == COORDINATOR_IDLE:
        s.coordinator.votes = 0
        s.coordinator.target = s.coordinator.offered = 0
        s.coordinator.source = 0
        memset(s.coordinator.got, 0, sizeof(s.coordinator.got))
        memset(s.coordinator.after, 0, sizeof(s.coordinator.after))
        memset(&s.coordinator.offers, 0, sizeof(s.coordinator.offers))
        if s.reign.state != REIGN_OPENING:
            memset(n.offers, 0, sizeof(n.offers))
    if s.reign.state == REIGN_IDLE:
        memset(&s.reign, 0, sizeof(Reign))
        memset(&s.boost, 0, sizeof(Boost))
        memset(&s.majority, 0, sizeof(Majority))
        memset(s.confirmation.answered, 0, sizeof(s.confirmation.answered))
        s.confirmation.opened = 0
        n.first_number = 0
    if bounds.ticks and not bounds.reads:
        for r in range(1, bounds.replicas + 1):      # an expired lease
            if s.reign.heard[r] + bounds.master <= n.clock:
                s.reign.heard[r] = 0
    if s.confirmation.confirmed == s.confirmation.asked:
        memset(s.confirmation.answered, 0, sizeof(s.confirmation.answered))
        s.confirmation.since = 0
    if s.crash.state == CRASH_SOUND:
        s.crash.floor = s.crash.goal = 0
    sub_leases_normalize(n)
    if s.reign.beat <= n.clock:
        s.reign.beat = 0
    if s.membership.state == MEMBERSHIP_STABLE:
        s.membership.joins = 0
    s.membership.deadline = 200                  # a change that is abandoned is like one that never gets its answers
    s.membership.enlisted &= s.membership.next if s.membership.state == MEMBERSHIP_ENLISTING else 0
    if s.boost.state != BOOST_PROPOSING:
        s.boost.newest = 0
    s.boost.at = 200                             # never due: CHALLENGE starts boosts instead
    if s.acceptor.bound <= n.clock:
        s.acceptor.bound = 0
    if s.acceptor.until <= n.clock:
        s.acceptor.until = 0
        s.acceptor.master = 0
    if s.acceptor.state == ACCEPTOR_VOTING:
        s.acceptor.silent_until = s.acceptor.longest = 0


cdef size_t world_pack(World *w, uint8_t *to) noexcept nogil:
    cdef size_t i, n = 0
    cdef uint64_t bits = 0
    cdef uint32_t r
    cdef Node *node
    for r in range(1, bounds.replicas + 1):
        node = &w.nodes[r]
        machines_values(&node.machines, values)
        for i in range(value_count):   # without a branch, so that the compiler uses vector instructions
            bits |= values[i]
            to[n + i] = <uint8_t>values[i]
        if bits > 255:
            fail(b"a value does not fit a byte")
        n += value_count
        memcpy(to + n, &node.log, sizeof(Node) - (<char *>&node.log - <char *>node))
        n += sizeof(Node) - (<char *>&node.log - <char *>node)
    i = world_shared_bytes(w)
    memcpy(to + n, &w.proposed, i)
    return n + i


cdef void world_unpack(World *w, const uint8_t *data) noexcept nogil:
    cdef size_t i, n = 0
    cdef uint32_t r
    cdef Node *node
    for r in range(1, bounds.replicas + 1):
        node = &w.nodes[r]
        for i in range(value_count):
            values[i] = data[n]
            n += 1
        machines_load(&node.machines, values)
        memcpy(&node.log, data + n, sizeof(Node) - (<char *>&node.log - <char *>node))
        n += sizeof(Node) - (<char *>&node.log - <char *>node)
    i = <char *>&w.set[0] - <char *>&w.proposed
    memcpy(&w.proposed, data + n, i)
    memcpy(w.set, data + n + i, w.count * sizeof(uint64_t))


cdef inline size_t world_shared_bytes(const World *w) noexcept nogil:
    # Return the size of all fields after the nodes, without the unused part of the set of messages.
    return <const char *>&w.set[w.count] - <const char *>&w.proposed


cdef void world_copy(World *to, const World *w) noexcept nogil:
    memcpy(&to.nodes[1], &w.nodes[1], bounds.replicas * sizeof(Node))
    memcpy(&to.proposed, &w.proposed, world_shared_bytes(w))


cdef bint world_is_same(const World *a, const World *b) noexcept nogil:
    return not (
        memcmp(&a.proposed, &b.proposed, world_shared_bytes(a))
        or memcmp(&a.nodes[1], &b.nodes[1], bounds.replicas * sizeof(Node)))


cdef void world_init(World *w) noexcept nogil:
    global value_count
    cdef uint32_t r
    cdef Machines *s
    memset(w, 0, sizeof(World))
    for r in range(1, bounds.replicas + 1):
        s = &w.nodes[r].machines
        s.host = &w.nodes[r]
        s.me = r
        s.witness = r == bounds.witness
        s.replicas = bounds.replicas
        s.lease_grant = s.silence = bounds.lease_2 if r == 2 and bounds.lease_2 else bounds.lease
        s.acceptor.lease_stored = w.nodes[r].disk_lease = <uint8_t>s.lease_grant
        s.lease_master = bounds.master
        s.sub_lease = bounds.sub_lease
        s.sub_lease_wait = bounds.sub_lease + 2 * bounds.skew
        s.heartbeat_period = 1 if bounds.ticks else 0
        s.boost_period = s.give_up = 200
        s.patience = 100 if bounds.changes else 0   # a take-over that waits for the new voters does not give up
        s.slots = s.slots_for_epoch = INSTANCES_MAX
        world_begin(w, &w.nodes[r])
        s.acceptor.state = ACCEPTOR_VOTING if w.nodes[r].incarnation else ACCEPTOR_NONVOTING
        value_count = machines_values(s, values)


# Possible steps.
cdef bint may_stand(World *w, Node *n) noexcept nogil:
    cdef uint64_t number = u64_max(n.machines.acceptor.promised, n.machines.election.seen)
    return host_above(&n.machines, number) >> 2 <= bounds.rounds


cdef bint fits(Node *n) noexcept nogil:
    return n.machines.reign.proposed < bounds.instances


cdef bint may_tick(World *w, Node *n) noexcept nogil:
    cdef Machines *s = &n.machines
    if s.acceptor.state == ACCEPTOR_SILENT and n.clock >= s.acceptor.silent_until:
        return True
    if s.handover.state == HANDOVER_SUCCEEDING:
        return may_stand(w, n)
    if s.reign.state == REIGN_OPENING and membership_offered(s) and not reign_waits(s):
        return fits(n) and s.reign.proposed <= s.acceptor.chosen and s.membership.state != MEMBERSHIP_ENLISTING
    if s.reign.state == REIGN_OPENING and (s.reign.proposed < s.reign.offered or s.reign.epoch == 0):
        return fits(n) and not reign_waits(s)
    if s.membership.state == MEMBERSHIP_DRAINING:
        return fits(n) and s.reign.proposed <= s.acceptor.chosen and not s.lessor.holders
    if s.boost.state == BOOST_DRAINING:
        return may_stand(w, n) and s.reign.proposed <= s.acceptor.chosen
    return (
        s.reign.state != REIGN_IDLE and s.reign.beat <= n.clock and s.coordinator.state == COORDINATOR_IDLE
        and w.used.beats < bounds.beats and s.me <= bounds.beaters
    )


cdef uint64_t number_under_way(World *w, uint32_t sender, uint32_t receiver) noexcept nogil:
    # Return the highest number of an Accept between the two, or 0.
    cdef uint64_t number = 0
    cdef uint32_t i
    cdef Message m
    for i in range(w.count):
        m = unpack(w.set[i])
        if m.type == M_ACCEPT and m.sender == sender and (w.set[i] >> 6 & 7) == receiver:
            number = u64_max(number, m.number)
    return number


cdef bint possible(World *w, uint32_t kind, uint32_t r, uint32_t arg) noexcept nogil:
    cdef Node *n = &w.nodes[r]
    cdef Machines *s = &n.machines
    cdef uint32_t i
    if kind == SYNC:
        return n.dirty
    if kind == CRASH:
        return w.used.crashes < bounds.crashes
    if kind == STAND:
        return (
            w.used.stands < bounds.stands and r <= bounds.coordinators and may_stand(w, n)
            and s.acceptor.state != ACCEPTOR_NONVOTING and not s.witness
        )
    if kind == TICK:
        return may_tick(w, n)
    if kind == SUBMIT:
        return (
            s.reign.state == REIGN_SERVING and s.boost.state == BOOST_IDLE and w.used.submits < bounds.submits
            and fits(n) and s.membership.state in (MEMBERSHIP_STABLE, MEMBERSHIP_ENLISTING)
            and s.reign.proposed < s.acceptor.chosen + bounds.window
        )
    if kind == TEACH:
        return (
            bounds.teach >> r & 1 and arg and arg != r and w.nodes[arg].applied > s.acceptor.chosen
            and w.nodes[arg].base <= s.acceptor.chosen
        )
    if kind == CHALLENGE:
        return (
            s.reign.state == REIGN_SERVING and s.boost.state == BOOST_IDLE and w.used.boosts < bounds.boosts
            and (not arg or w.nodes[arg].machines.acceptor.promised > s.reign.number)
        )
    if kind == PASS:
        if n.clock >= bounds.ticks:
            return False
        for i in range(1, bounds.replicas + 1):
            if n.clock + 1 > w.nodes[i].clock + bounds.skew:
                return False
        return True
    if kind == KEEP:
        return n.lease_to_store
    if kind == HOLD:
        return w.used.reads < bounds.reads and s.reign.state == REIGN_SERVING
    if kind == LIE:
        return r == bounds.liar and w.used.lies < 2
    if kind == LOSE:
        return r == bounds.loser and w.used.losses < bounds.losses
    if kind == JOIN:
        return (
            bounds.loser and r != bounds.loser and not w.nodes[bounds.loser].incarnation and fits(n)
            and s.reign.state == REIGN_SERVING and s.boost.state == BOOST_IDLE
            and s.membership.state == MEMBERSHIP_STABLE and n.named < 2 and not bounds.paper_rule
        )
    if kind == LEAVE:
        return w.used.leaves < bounds.leaves and s.reign.state == REIGN_SERVING and s.handover.state == HANDOVER_IDLE
    if kind == RESIGN:   # whatever the successor has, and whatever is under way
        return s.handover.state == HANDOVER_LEAVING and 0 < arg <= bounds.coordinators and arg != r
    if kind == REQUEST:
        i = bounds.other if arg else bounds.one
        return (
            w.used.changes < bounds.changes and arg < 2 and i >> r & 1 and i != s.membership.members and fits(n)
            and s.reign.state == REIGN_SERVING and s.boost.state == BOOST_IDLE
            and s.membership.state == MEMBERSHIP_STABLE
        )
    if kind == CUT:
        return w.used.cuts < bounds.cuts and n.applied > n.base
    if kind == PART:
        return w.used.parts < bounds.parts and number_under_way(w, arg, r)
    if kind == INSTALL:
        return w.used.installs < bounds.installs and arg and arg != r and w.nodes[arg].applied > s.acceptor.chosen
    return False


cdef void world_act(World *w, uint32_t kind, uint32_t r, uint32_t arg) noexcept nogil:
    cdef Node *n = &w.nodes[r]
    cdef Machines *s = &n.machines
    cdef Message m = node_event(n, 0)
    cdef uint64_t before
    if kind == DELIVER:
        world_deliver(w, arg)
        return
    if kind == SYNC:
        world_sync(w, n)
    elif kind == CRASH:
        w.used.crashes += 1
        world_send_token(w, n)
        world_crash(w, n)
    elif kind == STAND:
        w.used.stands += 1
        give_up(w, n)
        m.type = M_STAND
        m.number = host_above(s, u64_max(s.acceptor.promised, s.election.seen))
        world_step(w, n, &m, 0)
    elif kind == TICK:
        before = rows_taken[ROW_REIGN_HEARTBEAT]
        world_happen(w, n, M_TICK)
        if bounds.beats or not bounds.changes:
            w.used.beats += rows_taken[ROW_REIGN_HEARTBEAT] != before
    elif kind == SUBMIT:
        w.used.submits += 1
        world_happen(w, n, M_SUBMIT)
    elif kind == TEACH:
        if s.reign.state != REIGN_IDLE:
            give_up(w, n)
        m.type = M_LEARN
        m.sender = arg
        m.instance = s.acceptor.chosen + 1
        m.number = w.nodes[arg].log[m.instance].number
        world_step(w, n, &m, w.nodes[arg].log[m.instance].value)
    elif kind == CHALLENGE:
        world_challenge(w, n, arg)
    elif kind == PASS:
        n.clock += 1
    elif kind == HOLD:
        world_read(w, n)
    elif kind == LIE:
        world_lie(w, n)
    elif kind == KEEP:
        world_store_lease(w, n)
    elif kind == LOSE:
        world_lose(w, n)
    elif kind == JOIN:
        m.type = M_REJOIN
        m.sender = bounds.loser
        m.number = s.reign.number
        m.commit = w.nodes[bounds.loser].machines.acceptor.chosen
        world_step(w, n, &m, 0)
    elif kind == LEAVE:
        w.used.leaves += 1
        world_happen(w, n, M_LEAVE)
    elif kind == RESIGN:
        m.type, m.source = M_RESIGN, arg
        world_step(w, n, &m, 0)
    elif kind == REQUEST:
        w.used.changes += 1
        m.type = M_REQUEST
        m.members = bounds.other if arg else bounds.one
        world_step(w, n, &m, 0)
    elif kind == PART:
        world_receive_part(w, n, arg)
    elif kind == CUT or kind == INSTALL:
        world_compact(w, n, &w.nodes[arg if kind == INSTALL else r])
    world_settle(w, n)


cdef void world_read(World *w, Node *n) noexcept nogil:
    # A master executes a read, and begins the round that is to confirm it.
    w.used.reads += 1
    if not n.stale_round and world_stale(w, n):
        n.stale_round = <uint8_t>n.machines.confirmation.asked + 1
    world_happen(w, n, M_ASK)


cdef void world_receive_part(World *w, Node *n, uint32_t sender) noexcept nogil:
    cdef Message m = node_event(n, M_ARRIVING)
    w.used.parts += 1
    m.number, m.wait = number_under_way(w, sender, n.machines.me), 1
    world_step(w, n, &m, 0)


cdef void world_challenge(World *w, Node *n, uint32_t arg) noexcept nogil:
    cdef Machines *s = &n.machines
    cdef Message m = node_event(n, M_REJECT)
    w.used.boosts += 1
    # `arg` is a replica that promised a higher number, or 0: then the boost is due by time.
    m.sender = arg if arg else 1 + s.me % bounds.replicas
    m.number = s.reign.number
    m.promised = w.nodes[arg].machines.acceptor.promised if arg else s.reign.number + 1
    s.election.seen = u64_max(s.election.seen, w.nodes[arg].machines.acceptor.promised if arg else 0)
    world_step(w, n, &m, 0)


cdef void world_compact(World *w, Node *n, const Node *source) noexcept nogil:
    # Compact the log up to a snapshot. Installing another replica's snapshot restarts the process.
    world_cut(n, source)
    if source == n:
        w.used.cuts += 1
    else:
        w.used.installs += 1
        world_crash(w, n)


cdef void give_up(World *w, Node *n) noexcept nogil:
    # A replica that lost and does nothing behaves like one that does nothing, so no separate step covers losing.
    if n.machines.coordinator.state != COORDINATOR_IDLE or n.machines.reign.state != REIGN_IDLE:
        world_happen(w, n, M_LOST)


cdef void world_normalize(World *w) noexcept nogil:
    # Once no crash can follow, a late sync has the same effect as late messages: sync at once.
    cdef uint32_t r
    world_tend(w, &w.nodes[1])
    if w.used.crashes == bounds.crashes and w.used.installs == bounds.installs:
        for r in range(1, bounds.replicas + 1):
            while w.nodes[r].dirty or w.nodes[r].waiting_count:
                world_sync(w, &w.nodes[r])
    if bounds.sweep:
        world_sweep(w)
    for r in range(1, bounds.replicas + 1):
        node_normalize(&w.nodes[r])


cdef void world_elect_first(World *w) noexcept nogil:
    # Make replica 1 master, and let each replica know: the start of scopes that explore later events.
    cdef uint32_t i, r, turn
    w.nodes[1].machines.election.seen = bounds.head_start << 2
    world_act(w, STAND, 1, 0)
    for turn in range(8):
        for r in range(1, bounds.replicas + 1):
            if w.nodes[r].dirty:
                world_act(w, SYNC, r, 0)
            if w.nodes[r].lease_to_store:
                world_act(w, KEEP, r, 0)
        i = 0
        while i < w.count:
            world_act(w, DELIVER, 0, i)
            i += 1
        if w.nodes[1].machines.reign.state != REIGN_IDLE:
            world_act(w, TICK, 1, 0)
            w.nodes[1].machines.reign.beat = 0
    memset(&w.used, 0, sizeof(w.used))


cdef class Explorer:
    """One exploration. `run` continues until all states are seen, a limit is reached, or an invariant is broken."""

    cdef Table seen
    cdef Frontier frontier, coming
    cdef Bytes trail               # for each state: parent (4 bytes), action (4 bytes)
    cdef World world
    cdef World origin              # the state whose successors are being visited
    cdef uint8_t packed[STATE_BYTES_MAX]
    cdef Bounds limits
    cdef tuple opening             # steps that were taken before the exploration begins
    cdef uint32_t steps            # the longest execution that is explored; 0: any
    cdef readonly uint64_t states
    cdef readonly uint64_t transitions
    cdef readonly uint64_t discarded     # steps beyond the bounds of the world
    cdef readonly uint32_t depth
    cdef readonly bint complete
    cdef readonly str violation
    cdef uint32_t last

    def __init__(self, dict limits):
        """Set the bounds of the world: `limits` is that of a Scope, with the number of a mutant (0: none)."""
        global bounds, mutant, renamings_count
        mutant = limits.get("mutant", 0)
        defaults = dict(replicas=3, alike_end=limits.get("replicas", 3), teach=0xFF, beaters=REPLICAS_MAX, sweep=1)
        bounds = self.limits = {**<object>self.limits, **defaults, "window": 1, **limits}   # the others are 0
        self.opening = limits.get("opening", ())
        self.steps = limits.get("steps", 0)
        renamings_count = 0
        if bounds.alike:
            others = range(bounds.alike_end + 1, bounds.replicas + 1)
            for alike in permutations(range(bounds.alike, bounds.alike_end + 1)):
                for i, name in enumerate([*range(bounds.alike), *alike, *others]):
                    renamings[renamings_count][<int>i] = name
                renamings_count += 1
        memset(rows_taken, 0, sizeof(rows_taken))

    def __dealloc__(self):
        free(self.seen.slots)
        free(self.frontier.bytes.data)
        free(self.coming.bytes.data)
        free(self.trail.data)

    cdef int begin(self) except -1:
        global broken, bounds
        broken = NULL
        bounds = self.limits
        world_init(&self.world)
        if bounds.founded:
            world_elect_first(&self.world)
        world_enable_first(&self.world)
        world_normalize(&self.world)
        for kind, r, what in self.opening:
            self.take(kind, r, what)
        return 0

    cdef int take(self, str kind, uint32_t r, object what) except -1:
        # Take one step of the opening. `what` is the name of the newest message for replica r, or another replica.
        cdef uint32_t arg = MESSAGES_MAX, i
        for i in range(self.world.count):
            if (self.world.set[i] >> 6 & 7) == r and MESSAGE_NAMES[self.world.set[i] & 63] == what:
                arg = i
        if kind != "deliver":
            arg = what
        if arg == MESSAGES_MAX or kind != "deliver" and not possible(&self.world, KINDS.index(kind), r, arg):
            raise ValueError(f"replica {r} can't do this: {kind} {what}")
        world_act(&self.world, KINDS.index(kind), r, arg)
        world_normalize(&self.world)
        return 0

    cdef int visit(self, uint32_t parent, uint32_t action) noexcept nogil:
        # Record the world's state if it is new. Return 1 if it is, 0 if not, -1 without memory.
        cdef size_t size
        cdef uint32_t head[2]
        cdef int new
        world_check(&self.world)
        size = world_pack(&self.world, self.packed)
        new = table_add(&self.seen, world_hash(&self.world, self.packed, size))
        if new != 1:
            return new
        head[0] = parent
        head[1] = action
        if not bytes_add(&self.trail, head, 8):
            return -1
        self.last = <uint32_t>self.states
        self.states += 1
        if self.steps and self.depth == self.steps:
            self.discarded += 1
            return 1
        return 1 if frontier_add(&self.coming, self.last, self.packed, size) else -1

    cdef bint expand(self, const uint8_t *state, uint32_t id) noexcept nogil:
        # Visit all successors of a state. Return False after a violation, or without memory.
        cdef uint32_t kind, r, arg, count
        world_unpack(&self.world, state)
        if bounds.until_lost and self.world.nodes[1].machines.reign.state == REIGN_IDLE:
            return True
        count = self.world.count
        world_copy(&self.origin, &self.world)
        for arg in range(count):
            if not self.follow(id, DELIVER, 0, arg):
                return False
        count = bounds.replicas + 1
        for kind in range(SYNC, INSTALL + 1):
            for r in range(1, bounds.replicas + 1):
                for arg in range(count if kind in (TEACH, CHALLENGE, RESIGN, REQUEST, PART, INSTALL) else 1):
                    if possible(&self.world, kind, r, arg) and not self.follow(id, kind, r, arg):
                        return False
        return True

    cdef bint follow(self, uint32_t id, uint32_t kind, uint32_t r, uint32_t arg) noexcept nogil:
        # Take one step from the origin, visit its result, and go back.
        cdef uint32_t action = kind | r << 8 | arg << 16
        global beyond
        self.transitions += 1
        world_act(&self.world, kind, r, arg)
        world_normalize(&self.world)
        if beyond:
            beyond = False
            self.discarded += 1
            world_copy(&self.world, &self.origin)
            return True
        if broken == NULL and world_is_same(&self.world, &self.origin):   # as after most repeated messages
            return True
        if self.visit(id, action) < 0:
            fail(b"no memory")
        if broken != NULL:
            if self.trail.size // 8 == self.states and (<uint32_t *>self.trail.data)[2 * self.last + 1] != action:
                bytes_add(&self.trail, &id, 4)
                bytes_add(&self.trail, &action, 4)
                self.last = <uint32_t>self.states
            return False
        world_copy(&self.world, &self.origin)
        return True

    def run(self, double seconds=1e9, uint64_t states_max=1 << 62, report=None):
        """Explore for at most that many seconds; call `report(depth, states, transitions)` after each level."""
        global broken, bounds
        cdef uint32_t id
        cdef bint fine = True
        end = monotonic() + seconds
        self.begin()
        if self.visit(0, 0xFF) < 0 or broken != NULL:
            self.violation = broken.decode()
            return
        while self.coming.bytes.size and fine:
            self.frontier, self.coming = self.coming, self.frontier
            frontier_clear(&self.coming)
            self.depth += 1
            while self.frontier.taken < self.frontier.bytes.size and fine:
                id = frontier_take(&self.frontier)
                fine = self.expand(<const uint8_t *>self.frontier.state, id)
                if not id & 0x3FFF and (monotonic() > end or self.states > states_max):
                    return
            if report is not None:
                report(self.depth, self.states, self.transitions)
        if broken != NULL:
            self.violation = broken.decode()
        else:
            self.complete = not self.discarded

    def rows(self):
        """Return how often each row was taken."""
        return {name: rows_taken[i + 1] for i, name in enumerate(ROW_NAMES)}

    def way(self):
        """Return the actions that lead to the violation: (kind, replica, message or other replica)."""
        cdef uint32_t *trail = <uint32_t *>self.trail.data
        cdef uint32_t id = self.last, action
        actions = []
        while True:
            action = trail[2 * id + 1]
            if action == 0xFF:
                return actions[::-1]
            actions.append((action & 0xFF, action >> 8 & 0xFF, action >> 16))
            id = trail[2 * id]

    def replay(self, list actions):
        """Repeat these actions; return for each its kind, replica, message, rows taken and the new state."""
        cdef Message m
        cdef uint64_t before[ROWS]
        cdef uint32_t i
        self.begin()
        steps = []
        for kind, r, arg in actions:
            message = None
            if kind == DELIVER:
                m = unpack(self.world.set[arg])
                r = self.world.set[arg] >> 6 & 7
                message = dict(type=MESSAGE_NAMES[m.type], sender=m.sender, number=m.number, instance=m.instance,
                               commit=m.commit, sent=m.sent, accepted=m.accepted, high=m.high, value=m.value,
                               lease=m.lease, yes=int(m.yes))
            memcpy(before, rows_taken, sizeof(before))
            world_act(&self.world, kind, r, arg)
            world_normalize(&self.world)
            taken = [ROW_NAMES[i - 1] for i in range(1, ROWS) if rows_taken[i] > before[i]]
            world_check(&self.world)
            steps.append((KINDS[kind], r, message or arg, taken, self.state()))
        return steps

    def state(self):
        """Return the current state for display: one dict for each replica."""
        cdef uint64_t snapshot[SNAPSHOT]
        cdef uint32_t r, i
        states = []
        for r in range(1, bounds.replicas + 1):
            machines_snapshot(&self.world.nodes[r].machines, snapshot)
            found = {name: snapshot[i] for i, name in enumerate(SNAPSHOT_NAMES)}
            found["clock"] = self.world.nodes[r].clock
            found["applied"] = self.world.nodes[r].applied
            found["log"] = [(c.number, c.value) for c in self.world.nodes[r].log[:INSTANCES_MAX]]
            states.append(found)
        return states
