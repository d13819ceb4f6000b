# Feeds events to the protocol's machines, and executes the actions that their rows ask for.

# Questions of the machines to their host (spec/words.py).
cdef inline uint64_t host_high(Machines *s) noexcept nogil:
    return (<Log *>s.host).highest


cdef inline uint64_t host_accepted_at(Machines *s, uint64_t instance) noexcept nogil:
    cdef LogEntry *e = &(<Log *>s.host).slots[instance % SLOTS]
    return e.number if e.instance == instance else 0


cdef inline uint64_t host_sent_at(Machines *s, uint64_t instance) noexcept nogil:
    return paxos_entry(<Log *>s.host, instance).sent


cdef inline bint host_stalled(Machines *s) noexcept nogil:
    return paxos_stalled(<Log *>s.host)


cdef inline bint host_cramped(Machines *s) noexcept nogil:
    return paxos_cramped(<Log *>s.host)


cdef inline uint64_t host_above(Machines *s, uint64_t number) noexcept nogil:
    return ((number >> 24) + 1) << 24 | <uint64_t>s.me << 16 | (<Log *>s.host).life


cdef inline uint64_t host_left(Machines *s, uint64_t end) noexcept nogil:
    cdef Log *log = <Log *>s.host
    return end - log.now + TIMER_SLACK_US if end > log.now else 0


cdef inline uint64_t host_jitter(Machines *s) noexcept nogil:
    return (<Log *>s.host).jitter


cdef inline uint64_t host_turn(Machines *s, uint32_t source) noexcept nogil:
    cdef uint64_t step = u64_min(TURN_SYNCS * (<Log *>s.host).sync_us, s.lease_grant // 2)
    return (s.me + s.replicas - source - 1) % s.replicas * u64_max(TURN_US_MIN, step)


cdef inline uint64_t host_courtesy(Machines *s) noexcept nogil:
    return u64_max(s.lease_grant // 2, u64_min(COURTESY_SYNCS * (<Log *>s.host).sync_us, 2 * s.lease_grant))


cdef inline uint32_t host_owner(Machines *s, uint64_t number) noexcept nogil:
    return number >> 16 & 0xFF


cdef int paxos_step(Log *log, const Message *m, const EventSource *source) noexcept nogil:
    # Feed the event to every machine, and execute the actions of their rows. Return the last row taken.
    cdef Out out
    cdef Transition t
    cdef uint32_t index, i
    cdef int row, last = IGNORED
    for index in range(MACHINES):
        if log.tracing:
            machines_snapshot(&log.machines, t.before)
        out.count = 0
        row = machines_step(index, &log.machines, m, &out)
        if row == IGNORED:
            continue
        last = row
        if log.tracing:
            t.row = row
            t.type = m.type
            t.now = log.now
            machines_snapshot(&log.machines, t.after)
            buf_add(&log.transitions, &t, sizeof(Transition))
            if buf_size(&log.transitions) > TRANSITIONS_MAX * sizeof(Transition):
                buf_take(&log.transitions, sizeof(Transition))
        paxos_note_row(log, row, m, source)
        for i in range(out.count):
            paxos_execute(log, &out.actions[i], source)
    return last


cdef inline Message paxos_event(Log *log, uint32_t type) noexcept nogil:
    # Return an event of this replica itself.
    cdef Message m
    memset(&m, 0, sizeof(m))
    m.type = type
    m.sender = log.me
    m.now = log.now
    return m


cdef int paxos_raise(Log *log, uint32_t type) noexcept nogil:
    cdef Message m = paxos_event(log, type)
    return paxos_step(log, &m, NULL)


cdef void paxos_note_row(Log *log, int row, const Message *m, const EventSource *source) noexcept nogil:
    cdef uint32_t slot
    if row == ROW_ELECTION_SUSPECT:
        log.jitter = paxos_random(log, log.settings.election_us)
    elif row == ROW_COORDINATOR_STAND:
        memset(log.offered, 0, sizeof(log.offered))
        for slot in range(SLOTS):
            buf_trim(&log.offers[slot], 0)
        log.walled = 0
    elif row == ROW_COORDINATOR_PROMISED or row == ROW_COORDINATOR_ELECTED:
        expect(source != NULL, b"a promise came without a clock")
        paxos_note_wall(log, m.sender, source.wall)
    elif row == ROW_REIGN_BEGIN:
        log.noop_wanted = False
        paxos_begin_reign(log)
        paxos_open(log)


cdef void paxos_note_wall(Log *log, uint32_t peer, uint64_t wall) noexcept nogil:
    cdef int64_t ahead = <int64_t>u64_min(wall, TIME_MS_MAX) - <int64_t>(log.now // 1000)
    expect(0 < peer <= log.replicas, b"a clock is no replica's")
    if not (log.walled >> peer & 1) or log.ahead[peer] < ahead:   # delay only makes a clock look late
        log.ahead[peer] = ahead
    log.walled |= 1 << peer


cdef void paxos_open(Log *log) noexcept nogil:
    # Pass the clocks of the replicas that promised, as they are now, to the host of a new master.
    cdef uint64_t walls[REPLICAS_MAX]
    cdef uint32_t peer, count = 0
    for peer in range(1, REPLICAS_MAX + 1):
        if log.walled >> peer & 1:
            walls[count] = <uint64_t>(log.ahead[peer] + <int64_t>(log.now // 1000))
            count += 1
    log.host.on_opening(log.host.self, walls, count, log_quorum(log))


cdef void paxos_execute(Log *log, const Action *action, const EventSource *source) noexcept nogil:
    cdef const Message *m = &action.message
    cdef uint64_t slot = m.instance % SLOTS
    if action.kind == SEND:
        if action.after:
            paxos_hold(log, action.to, m)
        elif m.type == M_ACCEPT:
            paxos_send_accept(log, action.to, m, source)
        else:
            paxos_send_message(log, action.to, m)
    elif action.kind == PERSIST:
        if m.type == M_LOGGED:
            paxos_note_promise(log, m.number)
            paxos_hold(log, log.me, m)
        else:
            paxos_store(log, disk_append(&log.disk, source.data, source.length), m, source)
    elif m.type == M_KEEP:
        debug_expect(
            log.machines.acceptor.chosen < m.instance <= log.machines.acceptor.chosen + SLOTS,
            b"an offer takes the slot of another one")
        log.offered[slot] = m.instance
        buf_clear(&log.offers[slot])
        buf_add(&log.offers[slot], source.value, source.size)
    elif m.type == M_FETCH:
        paxos_fetch(log, m.source)
    elif m.type == M_LASTING:
        log.lasting = m.span
    elif m.type == M_WANT:
        log.noop_wanted = True


cdef void paxos_apply_chosen(Log *log) noexcept nogil:
    # Deliver the values that the machines know as chosen to the layer above.
    cdef LogEntry *e
    cdef Place place
    cdef Message m
    cdef ValueHead v
    cdef const char *value
    cdef size_t size
    expect(log.applied <= log.machines.acceptor.chosen, b"a value was applied that is not known to be chosen")
    paxos_role(log)
    while log.applied < log.machines.acceptor.chosen:
        if log.applying != NULL:
            log.applying(log.watcher, True)
        while log.applied < log.machines.acceptor.chosen:
            log.applied += 1
            e = paxos_entry(log, log.applied)
            place.position = e.position
            place.length = e.length
            value, size = e.value.data + e.value.start, buf_size(&e.value)
            memcpy(&v, value, VALUE_BYTES)
            place.history = paxos_extend(log, v.checksum)
            buf_add(&log.index, &place, sizeof(Place))
            log.host.deliver(log.host.self, log.applied, value, size)
            if v.kind == MEMBERS:
                paxos_reconfigure(log, value, size)
            paxos_compare_late(log)
            if size > SLOT_BYTES_LARGE:
                paxos_forget(log)
        if log.applying != NULL:
            log.applying(log.watcher, False)
        if log_opening(log):   # only a new master waits for this event
            m = paxos_event(log, M_APPLIED)
            m.instance = log.applied
            paxos_step(log, &m, NULL)
            paxos_raise(log, M_GO)
            paxos_role(log)


cdef inline void paxos_role(Log *log) noexcept nogil:
    if log_serving(log) != log.served:
        log.served = not log.served
        expect(
            not log.served or 0 < log.machines.reign.epoch <= log.applied,
            b"a master serves before its epoch is applied")
        log.host.on_role(log.host.self)
