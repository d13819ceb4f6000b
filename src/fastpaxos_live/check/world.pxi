# The explored world: a cell of up to five replicas with disks and a network, and the knowledge of an observer (ghosts).
#
# The machines are the generated ones, as they ship. Around them is a host, reduced to its essentials. A replica takes
# a message to itself at once. A message to a peer goes into a set that only grows, from which it can arrive at any
# time, again and again: so messages are lost, late, repeated and reordered. A message that waits leaves with the next
# sync. The election machine does not run: a replica may run for election at any time, which covers all its decisions.
# The same holds for giving up (Lost). That machine only notes arriving bytes, since the others can read its timer.

cdef enum:
    INSTANCES_MAX = 5      # 1..INSTANCES_MAX - 1
    NUMBERS = 32           # numbers are round << 2 | replica: only replicas 1, 2 and 3 run for election
    MESSAGES_MAX = 200
    WAITING_MAX = 12
    STATE_BYTES_MAX = 8192
    ADMIT = 254            # the members entry that names the new disk of the replica that lost one
    CHANGE = 250           # the members entry for `Bounds.one`; that for `Bounds.other` is 2 more

cdef struct Cell:          # one entry of a log
    uint8_t number
    uint8_t value
    uint8_t sent
    uint8_t vote           # accepted; not learned

cdef struct Waiting:
    uint8_t to
    uint64_t message       # packed

cdef struct Node:
    Machines machines
    uint8_t hangs          # see Stepper; only tests set it, as a late sync is like late messages
    Cell log[INSTANCES_MAX]
    Cell disk[INSTANCES_MAX]
    uint8_t disk_promised
    uint8_t disk_reign
    uint8_t disk_last
    uint8_t disk_chosen
    uint8_t disk_lease     # the lease duration on disk
    uint8_t lease_to_store  # a new one that is not durable yet; 0: none
    uint8_t dirty          # something is not synced
    uint8_t offers[INSTANCES_MAX]
    uint8_t clock
    uint8_t applied
    uint32_t pending[INSTANCES_MAX]   # ghost: numbers accepted at, not yet durable
    uint32_t voted[INSTANCES_MAX]     # ghost: numbers durably accepted at
    uint8_t told           # ghost: the highest number that it has promised in a message
    uint8_t renewed        # send time of the newest heartbeat taken, + 1
    uint8_t first_number   # ghost: the number this mastership began with
    uint8_t stale_round    # ghost: the first round that a read with a stale answer waits for; 0: none does
    uint8_t lies           # its disk reports syncs, but keeps nothing new
    uint8_t forgetful      # ghost: that disk has lost its power since
    uint8_t incarnation    # its incarnation; 0: it is non-voting
    uint8_t named          # the voting incarnation, as far as it knows, of the replica that may lose its disk
    uint8_t base           # on disk: all instances up to this one are only in a snapshot ...
    uint8_t snapshot[INSTANCES_MAX]   # ... with these values
    uint32_t waiting_count
    Waiting waiting[WAITING_MAX]

cdef struct Used:          # how much of each bound the steps so far have used
    uint8_t crashes, stands, boosts, submits, beats, losses, cuts, installs, leaves, changes, borrows, parts
    uint8_t reads, lies

cdef struct World:
    Node nodes[REPLICAS_MAX + 1]
    uint8_t proposed[INSTANCES_MAX][NUMBERS]   # ghost: value at each number
    Used used
    uint32_t count
    uint64_t set[MESSAGES_MAX]

cdef struct Bounds:
    uint8_t replicas
    uint8_t alike          # from this replica on they are interchangeable; 0: none are ...
    uint8_t alike_end      # ... up to this one
    uint8_t loser          # may lose its disk; 0: none does ...
    uint8_t losses         # ... up to this number of times
    uint8_t late           # that replica is no member at first, and has no data
    uint8_t paper_rule     # no entry names its new disk: it votes again by the rule of PML 5.1
    uint8_t first          # set of the voters at the start; 0: all
    uint8_t one            # a set of voters that a master may change to ...
    uint8_t other          # ... and another one; 0: there is none
    uint8_t changes        # how often a master begins to do so
    uint8_t head_start     # replica 1 begins in round 2, so a replica that has promised nothing gets a lower number
    uint8_t ordered        # check that the numbers above a change are not below the one that chose it
    uint8_t instances
    uint8_t rounds
    uint8_t coordinators   # replicas 1..coordinators run for election
    uint8_t crashes
    uint8_t stands
    uint8_t boosts
    uint8_t submits
    uint8_t beats          # heartbeats
    uint8_t window
    uint8_t ticks
    uint8_t skew
    uint8_t lease
    uint8_t lease_2        # lease of replica 2, if it differs; 0: it does not
    uint8_t master
    uint8_t sub_lease      # its duration; 0: there are none
    uint8_t borrows        # requests for one
    uint8_t beaters        # replicas 1..beaters send heartbeats
    uint8_t until_lost     # the exploration stops where replica 1 is no longer master
    uint8_t teach          # set of the replicas that learn from the logs of others
    uint8_t reads          # rounds of confirmation that masters begin
    uint8_t unasked        # all their questions are lost, so only later frames confirm them
    uint8_t liar           # its disk may begin to ignore syncs, and then lose its power; 0: none does
    uint8_t founded        # replica 1 is master at the start
    uint8_t sweep          # forget messages that can no longer make a difference
    uint8_t cuts           # logs are compacted, up to this number of times
    uint8_t installs       # replicas get another one's snapshot, up to this number of times
    uint8_t leaves         # masters begin a hand-over, up to this number of times
    uint8_t tokens         # when a master crashes, its token may reach the others
    uint8_t parts          # a part of an Accept arrives, up to this number of times
    uint8_t witness        # that replica is one; 0: none is
    uint8_t mistake        # a Mistake

cdef enum Mistake:         # they are the host's, so no mutant of the machines has them
    NO_MISTAKE
    PROMISE_LEFT           # no group that is kept has the promise
    RECORDS_STAY           # an installed snapshot is not used, and the records before it are
    ONE_TOO_HIGH           # a snapshot claims one more instance than it has
    EPOCH_LASTS            # an entry of another master does not end an epoch

cdef Bounds bounds
cdef bint beyond = False   # a step left the bounds of this world
cdef const char *broken = NULL
cdef uint64_t rows_taken[ROWS]


cdef inline void fail(const char *text) noexcept nogil:
    global broken
    if broken == NULL:
        broken = text


cdef inline uint32_t world_first_voters() noexcept nogil:
    return bounds.first if bounds.first else world_voters(ADMIT, 0) & ~(<uint32_t>bounds.late << bounds.loser)


cdef inline uint32_t world_voters(uint8_t value, uint32_t before) noexcept nogil:
    # Return the voters after this entry.
    if value == ADMIT:
        return (<uint32_t>2 << bounds.replicas) - 2
    return before if value < CHANGE else bounds.one if value == CHANGE else bounds.other


# Answers of the host to its machines.
cdef uint64_t host_high(Machines *s) noexcept nogil:
    cdef Node *n = <Node *>s.host
    cdef uint64_t i = INSTANCES_MAX - 1
    while i and not n.log[i].number and not n.log[i].value:
        i -= 1
    return i


cdef uint64_t host_accepted_at(Machines *s, uint64_t instance) noexcept nogil:
    return (<Node *>s.host).log[instance].number if instance < INSTANCES_MAX else 0


cdef uint64_t host_sent_at(Machines *s, uint64_t instance) noexcept nogil:
    return (<Node *>s.host).log[instance].sent


cdef bint host_stalled(Machines *s) noexcept nogil:
    return (<Node *>s.host).hangs == 1


cdef bint host_needs_members(Machines *s) noexcept nogil:
    return not (<Node *>s.host).incarnation  # in a Stepper; the other worlds start after the first members entry


cdef bint host_is_members_entry(Machines *s, uint64_t instance) noexcept nogil:
    return (<Node *>s.host).log[instance].value >= CHANGE


cdef uint32_t host_voters_offered(Machines *s, uint64_t instance) noexcept nogil:
    cdef uint8_t value = (<Node *>s.host).offers[instance] if instance < INSTANCES_MAX else 0
    cdef uint32_t voters = world_voters(value, s.membership.members)
    if not (<Node *>s.host).named:   # in a Stepper: replicas 1 and 2, at instance 2
        return 6 if instance == 2 else 0
    return voters if value != ADMIT and voters != s.membership.members else 0


cdef bint host_may_join(Machines *s, uint32_t source) noexcept nogil:
    return not bounds.changes


cdef uint32_t host_voteless(Machines *s) noexcept nogil:
    return 8 if (<Node *>s.host).hangs == 1 else 0  # in a Stepper: replica 3


cdef bint host_low_on_space(Machines *s) noexcept nogil:
    return (<Node *>s.host).hangs == 1  # a full log only delays boosts, and here they begin at any time


cdef bint host_untried(Machines *s) noexcept nogil:
    return (<Node *>s.host).hangs == 2


cdef bint host_sluggish(Machines *s) noexcept nogil:
    return (<Node *>s.host).hangs == 3


cdef uint64_t host_sync_time(Machines *s) noexcept nogil:
    return 0


cdef uint64_t host_above(Machines *s, uint64_t number) noexcept nogil:
    return ((number >> 2) + 1) << 2 | s.me


# The election machine asks these, and it does not run.
cdef uint64_t host_left(Machines *s, uint64_t end) noexcept nogil:
    cdef Node *n = <Node *>s.host
    return end - n.clock if end > n.clock else 0


cdef uint64_t host_jitter(Machines *s) noexcept nogil:
    return 1


cdef uint64_t host_stagger(Machines *s, uint32_t source) noexcept nogil:
    return source


cdef uint64_t host_grace_period(Machines *s) noexcept nogil:
    return 2


cdef uint32_t host_owner(Machines *s, uint64_t number) noexcept nogil:
    return number & 3


# Messages as integers: a set of them is a sorted array. Fields of messages that never travel here have no place.
cdef enum:
    INCARNATION_AT = 53               # bits for the incarnation of the sender
    PARTNERS_AT = 55


cdef uint64_t pack(const Message *m, uint32_t to) noexcept nogil:
    if m.promised or m.number >= NUMBERS or m.accepted >= NUMBERS:
        fail(b"a message does not fit an integer")
    return (
        <uint64_t>m.type | <uint64_t>to << 6 | <uint64_t>m.sender << 9 | m.number << 12 | m.instance << 17
        | m.commit << 21 | m.sent << 25 | m.accepted << 29 | m.high << 34 | <uint64_t>m.value << 38
        | <uint64_t>m.to << 46 | m.lease << 49 | <uint64_t>m.partners << PARTNERS_AT | <uint64_t>m.yes << 63
    )


cdef Message unpack(uint64_t x) noexcept nogil:
    cdef Message m
    memset(&m, 0, sizeof(m))
    m.type = x & 63
    m.sender = x >> 9 & 7
    m.number = x >> 12 & 31
    m.instance = x >> 17 & 15
    m.commit = x >> 21 & 15
    m.sent = x >> 25 & 15
    m.accepted = x >> 29 & 31
    m.high = x >> 34 & 15
    m.value = x >> 38 & 255
    m.to = x >> 46 & 7
    m.lease = x >> 49 & 15
    m.partners = x >> PARTNERS_AT & 63
    m.yes = x >> 63
    return m


cdef void set_add(World *w, uint64_t x) noexcept nogil:
    cdef uint32_t i = w.count
    while i and w.set[i - 1] > x:
        i -= 1
    if i and w.set[i - 1] == x:
        return
    if w.count == MESSAGES_MAX:
        fail(b"the set of messages is full: raise MESSAGES_MAX")
        return
    memmove(&w.set[i + 1], &w.set[i], (w.count - i) * sizeof(uint64_t))
    w.set[i] = x
    w.count += 1


# Events.
cdef void world_step(World *w, Node *n, const Message *m, uint8_t value) noexcept nogil:
    cdef Out out
    cdef uint32_t machine, i
    cdef int row
    for machine in range(MACHINES):
        if machine == ELECTION_MACHINE and m.type != M_ARRIVING:
            continue
        if machines_candidates(machine, &n.machines, m) > 1:
            fail(b"two rows can take the same event")
        out.count = 0
        row = machines_step(machine, &n.machines, m, &out)
        if row == IGNORED:
            continue
        rows_taken[row] += 1
        if row == ROW_REIGN_BEGIN:
            n.first_number = <uint8_t>n.machines.reign.number
        for i in range(out.count):
            world_do(w, n, &out.actions[i], value)


cdef void world_do(World *w, Node *n, const Action *action, uint8_t value) noexcept nogil:
    cdef Message m = action.message
    cdef Waiting *x
    if action.kind == EFFECT:
        if m.type == M_KEEP:
            n.offers[m.instance] = value
        elif m.type == M_STORE_LEASE:
            n.lease_to_store = <uint8_t>m.lease
    elif action.kind == PERSIST:
        n.dirty = True
        if m.type == M_LOGGED:
            world_hold(n, n.machines.me, &m)
        else:
            n.log[m.instance].number = <uint8_t>m.number
            n.log[m.instance].value = value
            n.log[m.instance].sent = <uint8_t>m.sent
            n.log[m.instance].vote = m.type == M_ACCEPT
            if m.type == M_ACCEPT and m.number >= n.told:
                n.pending[m.instance] |= <uint32_t>1 << m.number
            elif m.type == M_ACCEPT and not n.forgetful:   # a vote against a forgotten promise chooses nothing
                fail(b"a promise is broken: accepted at a lower number")
    elif action.after and n.dirty:
        world_hold(n, action.to, &m)
    else:
        world_send(w, n, action.to, &m, value)


cdef void world_hold(Node *n, uint32_t to, const Message *m) noexcept nogil:
    # Sorted and without repeats: they leave together, into a set.
    cdef uint64_t x = pack(m, to if to < ALL else 0)
    cdef uint32_t i
    for i in range(n.waiting_count):
        if n.waiting[i].message == x and n.waiting[i].to == to:
            return
    if n.waiting_count == WAITING_MAX:
        fail(b"too many messages wait for a sync: raise WAITING_MAX")
        return
    i = n.waiting_count
    while i and n.waiting[i - 1].message > x:
        n.waiting[i] = n.waiting[i - 1]
        i -= 1
    n.waiting[i].to = <uint8_t>to
    n.waiting[i].message = x
    n.waiting_count += 1


cdef uint8_t world_value(Node *n, Message *m) noexcept nogil:
    # Return the proposed value; its bit 0 is set for an epoch.
    if m.value == SPAN_OFFER:
        return n.offers[m.instance] if n.offers[m.instance] else <uint8_t>(u64_min(m.instance, 3) << 1)
    if m.value == SPAN_LOGGED:
        return n.log[m.instance].value
    if m.value == SPAN_MEMBERS and n.machines.membership.next:
        return CHANGE if n.machines.membership.next == bounds.one else CHANGE + 2
    if m.value == SPAN_MEMBERS:
        return ADMIT
    return <uint8_t>(m.number << 3 | (m.instance & 3) << 1 | (m.value == SPAN_EPOCH))


cdef void world_send(World *w, Node *n, uint32_t to, const Message *given, uint8_t value) noexcept nogil:
    global beyond
    cdef Message m = given[0]
    cdef uint32_t peer
    cdef uint64_t i
    cdef Message entry
    if m.type == M_REJECT or m.type == M_NACK and not bounds.ticks:
        return                                   # elections and losses at any time cover the effects of these
    if bounds.changes and (m.type == M_REJOIN or m.type == M_HEARTBEAT and not bounds.beats):
        return                                   # learners are promoted, and taught, at any time
    if world_drops_request(w, &m) or m.type == M_CONFIRM and bounds.unasked:
        return
    if m.type == M_PREVOTE_REPLY:                # only the crash machine reads it, and only the promise
        m.accepted, m.promised, m.commit, m.yes = m.promised, 0, 0, False
    if m.type == M_ACCEPT:
        value = world_value(n, &m)
        m.value = value
        if m.instance >= INSTANCES_MAX or m.number >= NUMBERS:
            beyond = True
            return
        if w.proposed[m.instance][m.number] and w.proposed[m.instance][m.number] != value:
            fail(b"one number proposed two values at one instance")
        w.proposed[m.instance][m.number] = value
        if to == ALL and m.instance <= n.machines.acceptor.chosen:
            fail(b"proposed at an instance known to be chosen")
        if bounds.ordered:
            world_check_order(w, n, m.number)
    if m.type == M_PROMISE:
        if m.number > n.told:
            n.told = <uint8_t>m.number
        for i in range(m.commit + 1, m.high + 1):
            entry = m
            entry.type = M_ENTRY
            entry.high = 0
            entry.instance = i
            entry.accepted = n.log[i].number
            entry.value = n.log[i].value
            if to == n.machines.me:
                world_own(w, n, &entry, n.log[i].value)
            else:
                set_add(w, pack(&entry, to) | <uint64_t>n.incarnation << INCARNATION_AT)
    if to == ALL or to == n.machines.me:
        world_own(w, n, &m, value)
    for peer in range(1, bounds.replicas + 1):
        if peer != n.machines.me and (to >= ALL or to == peer) and m.type <= M_REJOIN:
            set_add(w, pack(&m, peer) | <uint64_t>n.incarnation << INCARNATION_AT)


cdef void world_own(World *w, Node *n, Message *m, uint8_t value) noexcept nogil:
    m.now = n.clock
    m.sender = n.machines.me
    world_step(w, n, m, value)


cdef inline Message node_event(Node *n, uint32_t type) noexcept nogil:
    cdef Message m
    memset(&m, 0, sizeof(m))
    m.type = type
    m.sender = n.machines.me
    m.now = n.clock
    return m


cdef void world_happen(World *w, Node *n, uint32_t type) noexcept nogil:
    cdef Message m = node_event(n, type)
    world_step(w, n, &m, 0)


cdef void world_reconfigure(World *w, Node *n) noexcept nogil:
    # The entry applied last changes the voters, or names the new disk of the replica that lost one.
    cdef Message m = node_event(n, M_ADMITTED)
    cdef uint32_t r, voters = world_voters(n.log[n.applied].value, 0)
    for r in range(1, bounds.replicas + 1):
        if (voters & ~n.machines.membership.members) >> r & 1:
            m.source = r
            world_step(w, n, &m, 0)
    m = node_event(n, M_RECONFIGURED)
    m.members = voters
    n.named = 2
    world_step(w, n, &m, 0)
    if bounds.changes:
        n.incarnation = voters >> n.machines.me & 1
    elif n.machines.me == bounds.loser:
        n.incarnation = 2
    world_happen(w, n, M_INCLUDED if n.incarnation else M_EXCLUDED)


cdef inline bint world_is_voter(Node *n, const Message *m, uint64_t x) noexcept nogil:
    # Whether the sender of this reply is a voter here, with its incarnation.
    if bounds.paper_rule or m.sender != bounds.loser or m.type not in (
        M_PROMISE, M_ENTRY, M_ACK, M_HEARTBEAT_ACK, M_BORROW, M_CONFIRMED
    ):
        return True
    return (x >> INCARNATION_AT & 3) == n.named


cdef void world_settle(World *w, Node *n) noexcept nogil:
    # Apply all entries that are known to be chosen.
    cdef Message m
    while n.applied < n.machines.acceptor.chosen:
        if n.machines.acceptor.chosen >= INSTANCES_MAX:
            fail(b"committed what was never proposed")
            return
        while n.applied < n.machines.acceptor.chosen:
            n.applied += 1
            if n.log[n.applied].value >= CHANGE:
                world_reconfigure(w, n)
            elif bounds.paper_rule and n.applied > 1 and n.machines.acceptor.state == ACCEPTOR_NONVOTING:
                world_happen(w, n, M_INCLUDED)   # the disk is lost in the opening: only instance 1 is older
        m = node_event(n, M_APPLIED)
        m.instance = n.applied
        world_step(w, n, &m, 0)
        world_happen(w, n, M_GO)
    if n.machines.reign.state != REIGN_SERVING:
        n.stale_round = 0


cdef inline bint world_grants(Node *n, Message *m) noexcept nogil:
    return m.number == n.machines.acceptor.promised and m.lease <= n.machines.acceptor.lease_stored


cdef void world_store_lease(World *w, Node *n) noexcept nogil:
    # The lease duration is durable now.
    cdef Message m = node_event(n, M_LEASE_STORED)
    m.lease = n.disk_lease = n.lease_to_store
    n.lease_to_store = 0
    world_step(w, n, &m, 0)


cdef void world_deliver(World *w, uint32_t index) noexcept nogil:
    cdef uint64_t x = w.set[index]
    cdef Node *n = &w.nodes[x >> 6 & 7]
    cdef Message m = unpack(x)
    m.now = n.clock
    if m.type == M_PREVOTE_REPLY:
        m.promised = m.accepted
    if not world_is_voter(n, &m, x):
        return
    world_step(w, n, &m, <uint8_t>m.value)
    if m.type == M_HEARTBEAT and world_grants(n, &m) and m.sent >= n.renewed:
        n.renewed = <uint8_t>m.sent + 1
    if m.type in (M_PROPOSE, M_ACCEPT, M_HEARTBEAT, M_ENLIST):
        world_happen(w, n, M_FOLLOWED)
    world_settle(w, n)


cdef void world_sync(World *w, Node *n) noexcept nogil:
    cdef Waiting waiting[WAITING_MAX]
    cdef uint32_t count = n.waiting_count, i
    cdef Message m
    memcpy(waiting, n.waiting, sizeof(waiting))
    n.waiting_count = 0
    memset(n.waiting, 0, sizeof(n.waiting))
    n.dirty = False
    if not n.lies:
        n.disk_promised = <uint8_t>n.machines.acceptor.promised
        n.disk_reign = <uint8_t>n.machines.acceptor.reign
        n.disk_last = <uint8_t>n.machines.acceptor.last
        n.disk_chosen = <uint8_t>n.machines.acceptor.chosen
        memcpy(n.disk, n.log, sizeof(n.disk))
        disk_cut(n)
    for i in range(INSTANCES_MAX):
        n.voted[i] |= n.pending[i]
        n.pending[i] = 0
    for i in range(count):
        m = unpack(waiting[i].message)
        m.now = n.clock
        world_send(w, n, waiting[i].to, &m, 0)
    world_settle(w, n)


cdef void disk_cut(Node *n) noexcept nogil:
    # The log lacks the entries that only the snapshot has.
    cdef uint32_t i
    for i in range(1, n.base + 1):
        memset(&n.disk[i], 0, sizeof(Cell))
    if n.base and n.disk_last <= n.base:
        n.disk_reign = n.disk_last = 0


cdef void world_cut(Node *n, const Node *source) noexcept nogil:
    # The replica's manifest names a snapshot with all that `source` has applied, and the log is compacted up to there.
    cdef uint32_t i
    if bounds.mistake == RECORDS_STAY:
        n.disk_chosen = source.applied
        return
    n.base = <uint8_t>u64_min(source.applied + (bounds.mistake == ONE_TOO_HIGH), INSTANCES_MAX - 1)
    for i in range(1, n.base + 1):
        n.snapshot[i] = source.log[i].value
    n.disk_chosen = <uint8_t>u64_max(n.disk_chosen, n.base)
    disk_cut(n)
    if bounds.mistake != PROMISE_LEFT:
        n.disk_promised = <uint8_t>n.machines.acceptor.promised
    elif not n.disk_last:
        n.disk_promised = 0


cdef void world_begin(World *w, Node *n) noexcept nogil:
    # Start a process with the initial members.
    cdef Machines *s = &n.machines
    s.membership.members = world_first_voters()
    n.named = 1
    n.incarnation = s.membership.members >> s.me & 1 and not (s.me == bounds.loser and w.used.losses)


cdef void world_crash(World *w, Node *n) noexcept nogil:
    # The replica loses its memory and replays its log.
    cdef Machines *s = &n.machines
    cdef Message m = node_event(n, M_RECORD)
    cdef uint32_t i
    memset(&s.acceptor, 0, sizeof(Acceptor))
    memset(&s.crash, 0, sizeof(Crash))
    memset(&s.majority, 0, sizeof(Majority))
    memset(&s.confirmation, 0, sizeof(Confirmation))
    memset(&s.election, 0, sizeof(Election))
    memset(&s.coordinator, 0, sizeof(Coordinator))
    memset(&s.reign, 0, sizeof(Reign))
    memset(&s.boost, 0, sizeof(Boost))
    memset(&s.membership, 0, sizeof(Membership))
    memset(&s.handover, 0, sizeof(Handover))
    memset(&s.lessor, 0, sizeof(Lessor))
    memset(&s.holder, 0, sizeof(Holder))
    world_begin(w, n)
    memcpy(n.log, n.disk, sizeof(n.log))
    for i in range(1, n.base + 1):
        n.log[i].value = n.snapshot[i]
    memset(n.offers, 0, sizeof(n.offers))
    memset(n.pending, 0, sizeof(n.pending))
    memset(n.waiting, 0, sizeof(n.waiting))
    n.waiting_count = 0
    n.dirty = False
    n.applied = 0
    n.lease_to_store = 0
    s.silence = n.disk_lease = <uint8_t>u64_max(s.lease_grant, n.disk_lease)
    n.stale_round = n.first_number = 0
    m.number = n.disk_reign
    m.instance = n.disk_last
    world_step(w, n, &m, 0)
    m.number = n.disk_promised
    m.instance = 0
    m.commit = n.disk_chosen
    world_step(w, n, &m, 0)
    world_settle(w, n)
    world_happen(w, n, M_START)
    world_enable(w, n)
    if not n.incarnation:
        world_happen(w, n, M_EXCLUDED)
    if s.acceptor.promised < n.told and not n.forgetful:
        fail(b"a promise was forgotten in a crash")


cdef void world_lie(World *w, Node *n) noexcept nogil:
    # The disk begins to ignore syncs. The second time, it loses its power, and the connections to its machine break.
    cdef Message m = node_event(n, M_CRASHED)
    cdef uint32_t i, kept = 0
    cdef uint64_t known = n.disk_promised, used = n.machines.coordinator.number
    w.used.lies += 1
    n.lies = not n.lies
    if n.lies:
        return
    for i in range(w.count):
        if (w.set[i] >> 6 & 7) != n.machines.me:
            w.set[kept] = w.set[i]
            kept += 1
    memset(&w.set[kept], 0, (w.count - kept) * sizeof(uint64_t))
    w.count = kept
    for i in range(1, bounds.replicas + 1):
        known = u64_max(known, w.nodes[i].machines.acceptor.promised if i != n.machines.me else 0)
    n.forgetful, n.renewed, n.told = True, 0, <uint8_t>u64_min(n.told, known)   # a promise to itself binds nobody else
    world_crash(w, n)
    n.machines.election.seen = used   # its electors would refuse the pre-vote for a number that it has used
    m.partners, m.wait = machines_all(&n.machines) & ~(1 << n.machines.me), 200
    world_step(w, n, &m, 0)


cdef void world_send_token(World *w, Node *n) noexcept nogil:
    # The process is about to die. Its peers may know the number of its reign.
    cdef Message m = node_event(n, M_GONE)
    m.number, m.lease = n.machines.reign.number, n.machines.sub_lease_wait if bounds.sub_lease else 0
    if bounds.tokens and n.machines.reign.state != REIGN_IDLE:
        world_send(w, n, OTHERS, &m, 0)


cdef void world_lose(World *w, Node *n) noexcept nogil:
    # The replica starts with an empty disk. Others may have counted its lost entries before.
    w.used.losses += 1
    memset(n.disk, 0, sizeof(n.disk))
    memset(n.snapshot, 0, sizeof(n.snapshot))
    n.disk_promised = n.disk_reign = n.disk_last = n.disk_chosen = n.told = n.base = 0
    world_crash(w, n)


cdef inline bint world_voted(Node *n, uint64_t instance, uint64_t number) noexcept nogil:
    return n.disk[instance].vote and n.disk[instance].number == number


cdef bint world_awaits(World *w, Machines *s, uint64_t number, uint32_t r) noexcept nogil:
    # Whether it can still matter to this master that replica r has enlisted. A later request would ask again.
    cdef Membership *g = &s.membership
    return g.state == MEMBERSHIP_ENLISTING and s.reign.number == number and (g.next & ~g.enlisted) >> r & 1


cdef inline bint confirmation_is_obsolete(Machines *master, const Message *m, uint32_t r) noexcept nogil:
    # Whether the answer of replica r to this question can no longer count.
    cdef uint64_t done = u64_max(master.confirmation.confirmed, master.confirmation.answered[r])
    return m.instance <= done or not confirmation_is_own(master, m.number)


cdef bint world_is_obsolete(World *w, uint64_t x) noexcept nogil:
    # Return whether this message can never make a difference again. Durable promises only grow, and a replica never
    # runs for election again with a number at or below its own. This holds for the protocol as it is, not for mutants.
    cdef Node *n = &w.nodes[x >> 6 & 7]
    cdef Machines *s = &n.machines
    cdef Message m = unpack(x)
    cdef bint stands = s.coordinator.state != COORDINATOR_IDLE and s.coordinator.number == m.number
    cdef bint reigns = s.reign.state != REIGN_IDLE and s.reign.number == m.number
    if not world_is_voter(n, &m, x) and (x >> INCARNATION_AT & 3) < n.named:
        return True
    if s.me == bounds.loser and w.used.losses < bounds.losses:
        return False               # its promises may be lost
    if s.crash.state != CRASH_SOUND and m.type in (M_HEARTBEAT, M_HEARTBEAT_ACK):
        return False               # it may ask for promises, hear one, or catch up
    if m.type == M_PREVOTE or m.type == M_PREVOTE_REPLY:
        return w.nodes[bounds.liar].machines.crash.heard >> (s.me if m.type == M_PREVOTE else m.sender) & 1
    if m.type == M_CONFIRM:
        return confirmation_is_obsolete(&w.nodes[m.sender].machines, &m, s.me)
    if m.type == M_CONFIRMED:
        return confirmation_is_obsolete(s, &m, m.sender)
    if m.type == M_RELEASE or m.type == M_GONE:
        return m.number < n.disk_promised
    if m.type == M_LEND or m.type == M_BORROW:
        return sub_leases_is_obsolete(n, &m)
    if world_may_hold(s.me) and m.type == M_HEARTBEAT and w.used.borrows < bounds.borrows:
        return False               # it may ask for a sub-lease
    if m.type == M_PROPOSE:
        return m.number < n.disk_promised or (m.number == n.disk_promised and m.number == n.disk_reign)
    if bounds.ticks and (m.type == M_HEARTBEAT or m.type == M_HEARTBEAT_ACK):
        # The lease that it could renew has expired.
        if m.sent + bounds.master <= w.nodes[m.sender if m.type == M_HEARTBEAT else s.me].clock and not bounds.reads:
            return m.type == M_HEARTBEAT_ACK or m.commit <= n.disk_chosen
    if m.type == M_ACCEPT or m.type == M_HEARTBEAT:
        if (
            m.number == n.disk_reign and m.instance <= n.disk_last and m.commit <= n.disk_chosen
            and world_voted(n, m.instance, m.number) and world_voted(n, n.disk_last, m.number)
        ):
            # It was taken before. A repeat would get the same answer, and prolong a grant, which only forbids more.
            return m.sent < n.renewed if m.type == M_HEARTBEAT else m.lease <= s.lease_grant
        return m.number < n.disk_promised
    if m.type == M_ENLIST:
        return m.number <= n.disk_promised and not world_awaits(w, &w.nodes[m.sender].machines, m.number, s.me)
    if m.type == M_ENLISTED:
        return not world_awaits(w, s, m.number, m.sender)
    if m.type == M_PROMISE or m.type == M_ENTRY:
        return m.number <= n.disk_promised and not (stands and s.coordinator.state == COORDINATOR_PREPARING)
    if m.type == M_ACK or m.type == M_HEARTBEAT_ACK:
        if m.number <= n.disk_promised and not reigns:
            return not stands
        if m.type == M_ACK and not m.instance:
            return False           # it moves a timer
        return reigns and m.instance <= s.reign.acked[m.sender] and m.sent <= s.reign.heard[m.sender]
    return False


cdef bint world_surpassed(World *w, uint32_t index) noexcept nogil:
    # Return whether the set has a later heartbeat or HeartbeatAck of the same reign, which does at least as much:
    # this one would cause the same grant for a shorter lease, or renew a shorter lease.
    cdef Message m = unpack(w.set[index])
    cdef Message other
    cdef uint32_t i
    if m.type != M_HEARTBEAT and m.type != M_HEARTBEAT_ACK:
        return False
    for i in range(w.count):
        other = unpack(w.set[i])
        if (
            i != index and other.type == m.type and (w.set[i] ^ w.set[index]) & 0xFC0 == 0
            and other.number == m.number and other.sent >= m.sent and other.commit >= m.commit
            and other.instance >= m.instance and other.partners == m.partners
        ):
            return True
    return False


cdef void world_sweep(World *w) noexcept nogil:
    cdef uint32_t i = 0, kept = 0
    while i < w.count:
        if world_surpassed(w, i):
            memmove(&w.set[i], &w.set[i + 1], (w.count - i - 1) * sizeof(uint64_t))
            w.count -= 1
            w.set[w.count] = 0
        else:
            i += 1
    for i in range(w.count):
        if not world_is_obsolete(w, w.set[i]):
            w.set[kept] = w.set[i]
            kept += 1
    for i in range(kept, w.count):
        w.set[i] = 0
    w.count = kept


# Invariants of every state.
cdef bint world_is_chosen(World *w, uint32_t instance, uint32_t number) noexcept nogil:
    # Whether a majority of the voters that the entries below this instance name has accepted it at this number.
    cdef uint32_t r, votes = 0
    if not w.proposed[instance][number]:
        return False
    for r in range(1, bounds.replicas + 1):
        votes |= (w.nodes[r].voted[instance] >> number & 1) << r
    return machines_quorum(votes, world_voters_at(w, instance))


cdef uint32_t world_voters_at(World *w, uint32_t instance) noexcept nogil:
    cdef uint32_t i, number
    for i in range(instance - 1, 0, -1):
        for number in range(1, NUMBERS):
            if w.proposed[i][number] >= CHANGE and world_is_chosen(w, i, number):
                return world_voters(w.proposed[i][number], 0)
    return world_first_voters()


cdef void world_check_order(World *w, Node *n, uint64_t proposer) noexcept nogil:
    # Else a vote that an earlier master left above the change could outrank a value that the new voters have chosen.
    # That takes more replicas and elections than any scope has.
    cdef uint32_t i, number
    for i in range(1, n.applied + 1):
        number = 1
        while n.log[i].value >= CHANGE and number <= proposer and not world_is_chosen(w, i, number):
            number += 1
        if number > proposer:
            fail(b"a number is used above a change that only a higher one has chosen")


cdef void world_check(World *w) noexcept nogil:
    cdef uint8_t chosen[INSTANCES_MAX]
    cdef uint32_t i, number, r
    cdef Node *n
    memset(chosen, 0, sizeof(chosen))
    for i in range(1, INSTANCES_MAX):
        for number in range(1, NUMBERS):
            if w.proposed[i][number] and world_is_chosen(w, i, number):
                if chosen[i] and chosen[i] != w.proposed[i][number]:
                    fail(b"two values are chosen at one instance")
                chosen[i] = w.proposed[i][number]
    world_check_primary_order(w, chosen)
    for r in range(1, bounds.replicas + 1):
        n = &w.nodes[r]
        if r == bounds.witness and n.machines.coordinator.state != COORDINATOR_IDLE:
            fail(b"a witness runs for election")
        for i in range(1, n.applied + 1):
            if not chosen[i]:
                fail(b"something is committed that was not chosen")
            elif chosen[i] != n.log[i].value:
                fail(b"another value is committed than the chosen one")
        if n.machines.acceptor.promised < n.told and n.machines.crash.state != CRASH_CRASHED:
            fail(b"a promise is broken: the promised number went down")
        world_check_holder(w, n)
        if n.machines.reign.state == REIGN_SERVING:
            if reign_may_read(&n.machines, n.clock) and world_stale(w, n):
                fail(b"a stale read: another master can have chosen a value under this lease")
            if 0 < n.stale_round <= n.machines.confirmation.confirmed:
                fail(b"a stale read: confirmed after another master had chosen a value")
            world_check_epoch(w, r)
    for r in range(1, bounds.replicas + 1):   # last, since a wrong commit at any replica would show here, too
        if w.nodes[r].machines.reign.state == REIGN_SERVING:
            world_check_backers(w, &w.nodes[r])


cdef void world_check_backers(World *w, Node *n) noexcept nogil:
    # A majority that would vouch for this master shows that it has all that any replica has applied.
    cdef uint32_t r, backers = 1 << n.machines.me, applied = 0
    for r in range(1, bounds.replicas + 1):
        backers |= (confirmation_vouches(&w.nodes[r].machines, n.machines.reign.number, 0) != 0) << r
        applied = max(applied, w.nodes[r].applied)
    if majority_holds(&n.machines, backers) and applied > n.applied:
        fail(b"a stale read: a majority backs a master that lacks a committed value")


cdef void world_check_primary_order(World *w, const uint8_t *chosen) noexcept nogil:
    # Apply the chosen entries as a host does. A batch that has effect must follow only what its master proposed.
    cdef uint32_t i, opened = 0   # the number at which the epoch began; 0: it has ended
    cdef bint has_hole = False
    for i in range(1, INSTANCES_MAX):
        if not chosen[i]:
            return
        if chosen[i] & 1:
            opened, has_hole = chosen[i] >> 3, False
        elif not opened:
            continue
        elif not world_was_proposed(w, opened, i, chosen[i]):
            has_hole = True
            if chosen[i] < CHANGE and bounds.mistake != EPOCH_LASTS:
                opened = 0
        elif has_hole and chosen[i] < CHANGE:
            fail(b"a batch has effect without the one before it")


cdef bint world_was_proposed(World *w, uint32_t opened, uint32_t instance, uint8_t value) noexcept nogil:
    # Return whether the master whose epoch began at that number has made this entry, perhaps after boosts.
    cdef uint32_t number
    for number in range(opened, NUMBERS, 4):
        if w.proposed[instance][number] == value and (value >= CHANGE or value >> 3 == number):
            return True
    return False


cdef bint world_stale(World *w, Node *n) noexcept nogil:
    # Return whether a value is chosen that this master neither applied nor proposed in this mastership.
    cdef uint32_t i, number
    cdef bint chosen, own
    for i in range(n.applied + 1, INSTANCES_MAX):
        chosen = own = False
        for number in range(1, NUMBERS):
            if w.proposed[i][number] and world_is_chosen(w, i, number):
                chosen = True
                if (number & 3) == n.machines.me and number >= n.first_number:
                    own = True
        if chosen and not own:
            return True
    return False


cdef uint32_t world_epoch(Node *n) noexcept nogil:
    cdef uint32_t i, epoch = 0
    for i in range(1, n.applied + 1):
        epoch += n.log[i].value & 1
    return epoch


cdef void world_check_epoch(World *w, uint32_t r) noexcept nogil:
    cdef uint32_t other
    cdef Node *n = &w.nodes[r]
    cdef uint32_t i, owner
    for other in range(r + 1, bounds.replicas + 1):
        if (
            w.nodes[other].machines.reign.state == REIGN_SERVING
            and world_epoch(n) == world_epoch(&w.nodes[other])
        ):
            fail(b"two masters serve in one epoch")
    # After its epoch instance there is no value of another master.
    for i in range(<uint32_t>n.machines.reign.epoch + 1, n.applied + 1):
        owner = n.log[i].value >> 3 & 3
        if n.log[i].value >> 3 and n.log[i].value < CHANGE and owner != r:
            fail(b"an epoch was interrupted by another master")
