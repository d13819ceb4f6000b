# Sub-leases in the explored world: replica 1 may lend, and the last replica may hold.

cdef inline bint world_may_hold(uint32_t r) noexcept nogil:
    return bounds.sub_lease and r == bounds.replicas


cdef void world_enable(World *w, Node *n) noexcept nogil:
    # As at the start of a process.
    if bounds.sub_lease and (n.machines.me == 1 or world_may_hold(n.machines.me)):
        world_happen(w, n, M_ENABLE)


cdef void world_enable_first(World *w) noexcept nogil:
    # The first processes have no earlier ones, so they need not let a tick pass before they ask.
    cdef uint32_t r
    for r in range(1, bounds.replicas + 1):
        world_enable(w, &w.nodes[r])
        w.nodes[r].machines.holder.since = 0


cdef bint world_drops_request(World *w, const Message *m) noexcept nogil:
    # Whether this is a request for a sub-lease beyond the bound. It is lost.
    if m.type != M_BORROW or not m.yes:
        return False
    if w.used.borrows == bounds.borrows:
        return True
    w.used.borrows += 1
    return False


cdef void world_tend(World *w, Node *n) noexcept nogil:
    # The lessor's timers fire at once. Later, they would only delay a commit or a message.
    cdef Message m = node_event(n, M_TICK)
    cdef Out out
    cdef uint32_t i
    cdef int row
    if not n.machines.lessor.holders:
        return
    out.count = 0
    row = lessor_step(&n.machines, &m, &out)
    rows_taken[row] += 1
    for i in range(out.count):
        world_do(w, n, &out.actions[i], 0)
    world_happen(w, n, M_QUIET)
    world_settle(w, n)


cdef void sub_leases_normalize(Node *n) noexcept nogil:
    # Forget what only withholds a sub-lease or a message, and what is over.
    cdef Machines *s = &n.machines
    cdef uint32_t r
    for r in range(1, bounds.replicas + 1):
        if s.lessor.held[r] <= n.clock:
            s.lessor.held[r] = s.lessor.asked[r] = 0
    if s.holder.until <= n.clock:
        s.holder.until = 0
    if s.holder.awaited:
        s.holder.awaited = 200
    if bounds.sub_lease and not bounds.stands:   # no other master can come, so the lease need never end
        s.acceptor.master, s.acceptor.until = 1, 200
        if s.reign.state != REIGN_IDLE:
            for r in range(1, bounds.replicas + 1):
                s.reign.heard[r] = 100


cdef bint sub_leases_is_obsolete(Node *n, const Message *m) noexcept nogil:
    # Return whether this LEND or BORROW can never make a difference again.
    cdef Machines *s = &n.machines
    if m.type == M_LEND:
        return not world_may_hold(s.me) or m.yes and not m.lease and m.commit <= n.disk_chosen
    return (
        not m.yes and not m.sent and s.reign.state != REIGN_IDLE
        and (m.number < s.reign.number or m.number == s.reign.number and m.instance <= s.lessor.seen[m.sender]))


cdef void world_check_holder(World *w, Node *n) noexcept nogil:
    cdef uint32_t r
    if not holder_may_read(&n.machines, n.clock):
        return
    for r in range(1, bounds.replicas + 1):
        if w.nodes[r].applied > u64_max(n.applied, holder_read_index(&n.machines)):
            fail(b"a stale read: a replica has applied more than the read index of a holder")
