# Runs the protocol's machines: passes them events, carries out their actions, and applies the chosen entries.

cdef struct Transition:        # one step of a machine, for traces
    uint32_t row               # the row taken
    uint32_t type              # the event's type
    uint64_t now               # us since boot
    uint64_t before[SNAPSHOT]  # all variables of the machines before the step
    uint64_t after[SNAPSHOT]   # all variables of the machines after the step

cdef struct EventSource:  # the frame that an event came with, or the value being proposed
    const Head *head      # the frame's header
    const char *value     # the frame's payload, or the value being proposed
    size_t size           # bytes of `value`
    Buf *own              # the value's buffer, if it may be taken over
    uint64_t wall         # the sender's wall clock in ms, if the event is a promise

cdef struct Held:    # a message that waits until a group is durable
    uint64_t group   # index of the write group that must be durable first
    uint32_t to      # the receiver: a peer, a set of replicas, or this replica's own machines
    Message message


cdef int paxos_step(Log *log, const Message *m, const EventSource *source) noexcept nogil:
    # Feed the event to every machine with a row for it, and execute their actions. Return the last row taken.
    cdef Out out
    cdef Transition t
    cdef uint32_t index, i, taking = machines_taking(m.type) & log.machines_used
    cdef int row, last = IGNORED
    while taking:
        index = lowest_bit(taking)
        taking &= taking - 1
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
    # Return an event that originates at this replica.
    cdef Message m
    memset(&m, 0, sizeof(m))
    m.type = type
    m.sender = log.me
    m.now = log.now
    return m


cdef int paxos_raise(Log *log, uint32_t type) noexcept nogil:
    cdef Message m = paxos_event(log, type)
    return paxos_step(log, &m, NULL)


cdef inline void paxos_note_row(Log *log, int row, const Message *m, const EventSource *source) noexcept nogil:
    cdef uint32_t slot, id
    if row == ROW_ELECTION_SUSPECT:
        log.jitter_us = paxos_random(log, log.settings.election_us)
    elif row == ROW_COORDINATOR_STAND:
        memset(log.offered, 0, sizeof(log.offered))
        for slot in range(SLOTS):
            buf_trim(&log.offers[slot], 0)
        for id in range(1, log.replicas + 1):
            log.peers[id].clock_known = False
    elif row == ROW_COORDINATOR_PROMISED or row == ROW_COORDINATOR_ELECTED:
        expect(source != NULL, b"a promise must come with a wall clock")
        paxos_note_clock(log, m.sender, source.wall)
        if m.sender != log.me:
            log.peers[m.sender].serial = SerialRecord(0, 0, 0)
            if source.size > PARTNERS_BYTES:
                memcpy(&log.peers[m.sender].serial, source.value + PARTNERS_BYTES, SERIAL_RECORD_BYTES)
    elif row == ROW_REIGN_BEGIN:
        paxos_open(log)
    elif row == ROW_MEMBERSHIP_RESUME:
        slot = (log.machines.reign.proposed + 1) % SLOTS
        members_note_change(log, log.offers[slot].data + log.offers[slot].start, buf_size(&log.offers[slot]))
    elif row == ROW_HOLDER_TAKE:
        sub_leases_note_taken(log, m, source.value)


cdef void paxos_note_clock(Log *log, uint32_t id, uint64_t wall) noexcept nogil:
    cdef Peer *peer = &log.peers[id]
    cdef int64_t ahead = <int64_t>u64_min(wall, TIME_MS_MAX) - <int64_t>(log.now // 1000)
    expect(0 < id <= log.replicas, b"a promise must come from a replica of the cell")
    # Keep the highest reading, since network delay can only make a peer's clock look slow.
    if not peer.clock_known or peer.clock_ahead_ms < ahead:
        peer.clock_ahead_ms = ahead
    peer.clock_known = True


cdef void paxos_open(Log *log) noexcept nogil:
    # This replica has won an election. Give the layer above the wall clocks of the replicas that promised, as of now.
    cdef uint64_t walls[REPLICAS_MAX]
    cdef uint32_t id, count = 0
    debug_expect(log.machines.reign.state == REIGN_OPENING, b"a mastership must begin with its opening")
    log.noop_wanted = False
    for id in range(1, log.replicas + 1):
        log.peers[id].voter_heard_at = log.now   # count silence from now: voters reply only to a master
        if log.peers[id].clock_known:
            walls[count] = <uint64_t>(log.peers[id].clock_ahead_ms + <int64_t>(log.now // 1000))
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
        elif m.type == M_CONFIRM:
            confirmation_send(log, m)
        elif m.type == M_CONFIRMED:
            confirmation_send_answer(log, action.to, m)
        else:
            paxos_send_message(log, action.to, m)
    elif action.kind == PERSIST:
        if m.type == M_LOGGED:
            disk_append_promise(log, m.number)
            paxos_hold(log, log.me, m)
        else:
            log_before_lap(log, source.size)
            entries_store(log, disk_append(&log.disk, source.head, source.value), m, source)
            log_lap(log, DOING_APPEND, 0, source.size)
    elif m.type == M_KEEP:
        debug_expect(
            log.machines.acceptor.chosen < m.instance <= log.machines.acceptor.chosen + SLOTS,
            b"an offer must be within SLOTS of the commit index")
        log.offered[slot] = m.instance
        buf_clear(&log.offers[slot])
        buf_add(&log.offers[slot], source.value, source.size)
    elif m.type == M_FETCH:
        catchup_fetch(log, m.source)
    elif m.type == M_STORE_LEASE:
        log.lease_to_store = m.lease
    elif m.type == M_WANT:
        log.noop_wanted = True
    elif m.type == M_NOTE_QUICKEST:
        confirmation_note_quickest(log)


# Chosen entries.
cdef void paxos_apply_chosen(Log *log) noexcept nogil:
    # Report a new role and all chosen entries to the layer above.
    cdef LogEntry *e
    cdef Place place
    cdef Message m
    cdef ValueHead v
    cdef const char *value
    cdef size_t size
    expect(log.entries.applied <= log.machines.acceptor.chosen, b"only chosen entries are applied")
    paxos_report_role(log)
    while log.entries.applied < log.machines.acceptor.chosen:
        log_begin_lap(log)
        while log.entries.applied < log.machines.acceptor.chosen:
            log.entries.applied += 1
            e = entries_get(log, log.entries.applied)
            if log.settings.witness:
                entries_note_at_witness(log, e)
            place.position = e.position
            place.length = e.length
            value, size = e.value.data + e.value.start, buf_size(&e.value)
            memcpy(&v, value, VALUE_BYTES)
            log.entries.hash = extend_log_hash(log.entries.hash, v.checksum)
            place.hash = <uint32_t>log.entries.hash
            buf_add(&log.entries.index, &place, sizeof(Place))
            if log.machines.reign.state != REIGN_IDLE:
                log.commit_us, log.committed_at = log.now - e.sent, log.now
                disk_excuse(&log.disk, e.sent, log.now)
            log.host.deliver(log.host.self, log.entries.applied, value, size)
            if v.kind == MEMBERS:
                members_apply(log, value, size)
            elif v.kind == OPERATIONS:
                log.levels.is_new_cell = False
            divergence_compare_early(log)
            if size > SLOT_BYTES_LARGE:
                entries_evict(log)
        log_lap(log, DOING_APPLY, 0, 0)
        if log_opening(log) or log_serving(log) != log.served:   # only a new master waits for APPLIED
            m = paxos_event(log, M_APPLIED)
            m.instance = log.entries.applied
            paxos_step(log, &m, NULL)
            paxos_raise(log, M_GO)
            if log.machines.reign.state == REIGN_SERVING:
                levels_begin_mastership(log)
            paxos_report_role(log)


cdef inline void paxos_report_role(Log *log) noexcept nogil:
    if log_serving(log) != log.served:
        log.served = not log.served
        expect(
            not log.served or 0 < log.machines.reign.epoch <= log.entries.applied,
            b"a master must apply its epoch before it serves")
        confirmation_reset(log)
        log.host.on_role(log.host.self)


cdef void paxos_reconfigure(Log *log) noexcept nogil:
    # Tell the machines which replicas vote.
    cdef Message m = paxos_event(log, M_ADMITTED)
    cdef uint32_t id
    expect(log.members.first_incarnation <= 1, b"only a members entry can raise the incarnation")
    log.members.incarnation = log.disk.incarnation = members_own_incarnation(log)
    log.members.group = disk_frontier(&log.disk)
    confirmation_reset(log)
    for id in range(1, log.replicas + 1):
        if (log.members.voters & ~log.machines.membership.members) >> id & 1:
            m.source = id
            paxos_step(log, &m, NULL)
    m = paxos_event(log, M_RECONFIGURED)
    m.members = log.members.voters
    paxos_step(log, &m, NULL)
    paxos_raise(log, M_INCLUDED if log.members.incarnation else M_EXCLUDED)
    if log.settings.sub_leases and log_level(log) >= log.levels.lowest and log.is_started:
        paxos_raise(log, M_ENABLE)


# Messages that wait for the disk.
cdef inline bint held_covers(const Held *held, const Held *earlier, uint64_t durable) noexcept nogil:
    # Whether `held` is an ACK that supersedes `earlier`, once the groups up to `durable` are durable.
    return (
        held.message.type == M_ACK and earlier.message.type == M_ACK and held.message.number == earlier.message.number
        and held.to == earlier.to and held.group <= durable
    )


cdef void paxos_hold(Log *log, uint32_t to, const Message *m) noexcept nogil:
    cdef Held held
    cdef Held *last
    held.group = disk_frontier(&log.disk)
    held.to = to
    held.message = m[0]
    if held.group <= log.disk.durable_group:
        paxos_send_message(log, to, m)
        return
    if buf_size(&log.held):
        last = <Held *>(log.held.data + log.held.end - sizeof(Held))
        debug_expect(last.group <= held.group, b"held messages must be in the order of their groups")
        if held_covers(&held, last, last.group):
            last[0] = held   # each heartbeat brings another ACK while the disk is slow
            return
    buf_add(&log.held, &held, sizeof(Held))


cdef void log_durable(Log *log, uint64_t position) noexcept nogil:
    # Send the messages that waited for the log to be durable up to `position`. Of consecutive ACKs, send only the last.
    cdef Held held
    cdef uint64_t done
    if not disk_durable(&log.disk, position):
        return
    disk_measure(&log.disk, log.now)
    done = log.disk.durable_group
    while buf_size(&log.held):
        memcpy(&held, log.held.data + log.held.start, sizeof(Held))
        if held.group > done:
            break
        buf_take(&log.held, sizeof(Held))
        if not (buf_size(&log.held) and held_covers(<Held *>(log.held.data + log.held.start), &held, done)):
            held.message.now = log.now   # timers that the message starts must count from the end of the write
            paxos_send_message(log, held.to, &held.message)
    paxos_apply_chosen(log)


# Messages as frames.
cdef inline bint paxos_goes_to(Log *log, uint32_t peer, uint32_t to) noexcept nogil:
    return members_is_reached(log, peer, 0) if to >= ALL else peer == to and to != log.me


cdef void paxos_send_message(Log *log, uint32_t to, const Message *m) noexcept nogil:
    # Send a message. If this replica is a receiver, its machines handle the message before any frame leaves.
    cdef EventSource own
    cdef Head h
    cdef uint32_t peer
    cdef HashRecord hashes
    cdef uint64_t horizon
    cdef char vote[PARTNERS_BYTES + SERIAL_RECORD_BYTES]
    cdef const char *payload = <char *>&hashes
    cdef size_t size = 0
    if m.type == M_NACK and not paxos_may_nack(log, m.instance):
        paxos_drop(log, DROP_ASKED)
        return
    if m.type == M_PROMISE:
        # Send a promise with long entries only once: a second copy would delay the answers to the new master.
        if log.peers[to].shown_at == m.number:
            paxos_drop(log, DROP_ASKED)
            return
        paxos_send_entries(log, to, m)
    if to == log.me or to == ALL:
        memset(&own, 0, sizeof(own))
        own.wall = log.wall
        paxos_step(log, m, &own)
    if not frame_of[m.type]:
        return
    h = paxos_head(log, m)
    if m.type == M_HEARTBEAT:
        hashes, size = divergence_hashes(log), HASH_RECORD_BYTES
    elif m.type == M_LEND and m.lease:
        h.extra, horizon = m.lease, sub_leases_horizon(log)
        payload, size = <char *>&horizon, HORIZON_BYTES
    elif m.type == M_PROMISE and serial_is_known(&log.peers[log.me].serial):
        memcpy(vote, &m.partners, PARTNERS_BYTES)
        memcpy(&vote[PARTNERS_BYTES], &log.peers[log.me].serial, SERIAL_RECORD_BYTES)
        payload, size = vote, sizeof(vote)
    elif m.partners:
        payload, size = <char *>&m.partners, PARTNERS_BYTES
    for peer in range(1, log.replicas + 1):
        if paxos_goes_to(log, peer, to):
            log_send(log, peer, 0, &h, payload, size)


cdef inline Head paxos_head(Log *log, const Message *m) noexcept nogil:
    # Return the header for a message. spec/formats.py has the meaning of each field, by type.
    cdef Head h = log_head(log, frame_of[m.type], m.number)
    h.instance, h.commit, h.sent, h.extra, h.flags = m.instance, m.commit, m.sent, m.promised, m.yes
    if m.type == M_ACK or m.type == M_NACK:
        h.extra = disk_free_bytes(&log.disk)
    elif m.type == M_HEARTBEAT:
        h.extra = m.lease
        h.flags = <uint8_t>u64_min(LATE_MAX, m.instance - u64_min(m.instance, log.machines.reign.acked[log.me]))
    elif m.type == M_HEARTBEAT_ACK:
        h.extra = disk_free_bytes(&log.disk)
        h.commit = log.divergence.same_sent if log.divergence.same_number == m.number else 0
        h.instance = log.machines.acceptor.chosen if disk_frontier(&log.disk) <= log.disk.durable_group else 0
    elif m.type == M_PROMISE:
        h.instance, h.sent, h.extra = m.high, disk_free_bytes(&log.disk), log.wall
    elif m.type == M_PREVOTE_REPLY:
        h.sent = m.wait
    elif m.type == M_BUSY:
        h.sent, h.flags = m.wait, log.announces_run
    elif m.type == M_RELEASE:
        h.extra = m.to
    elif m.type == M_GONE:
        h.extra = m.lease
    return h


cdef bint paxos_may_nack(Log *log, uint64_t instance) noexcept nogil:
    cdef bint full = disk_is_full(&log.disk, BATCH_BYTES)
    if log.pending.accepts:   # the gap is not real: a heartbeat has overtaken deferred ACCEPTs
        return False
    if (full or instance == log.nack_instance) and log.now < log.nack_at:
        return False
    debug_expect(instance > log.machines.acceptor.chosen, b"a NACK must be above the commit index")
    log.nack_instance = instance
    log.nack_at = log.now + (4 * log.settings.beat_us if full else log.settings.beat_us // 4)
    return True


cdef void paxos_send_entries(Log *log, uint32_t to, const Message *promise) noexcept nogil:
    # Send all entries above the commit index, in order; they must precede the promise.
    cdef uint64_t instance = promise.commit + 1
    cdef LogEntry *e
    cdef Message m
    cdef EventSource source
    cdef Head h
    cdef bint has_long = False, has_all = True
    while instance <= promise.high:
        e = entries_get(log, instance)
        if to == log.me:
            m = paxos_event(log, M_ENTRY)
            m.number = promise.number
            m.commit = promise.commit
            m.instance = instance
            m.accepted = e.number
            memset(&source, 0, sizeof(source))
            source.value = e.value.data + e.value.start
            source.size = buf_size(&e.value)
            paxos_step(log, &m, &source)
        else:
            h = log_head(log, ENTRY, promise.number)
            h.instance = instance
            h.commit = promise.commit
            h.extra = e.number
            has_long |= buf_size(&e.value) >= log.settings.long_frame_bytes
            has_all &= log_send(log, to, 0, &h, e.value.data + e.value.start, buf_size(&e.value))
        instance += 1
    if has_long and has_all:
        log.peers[to].shown_at = promise.number


cdef inline bint paxos_is_stuck(Log *log, const LogEntry *e) noexcept nogil:
    # Whether an entry has been without a majority for a lease. Then even full disks must take it: a master that waited
    # for it forever would keep its lease, and never answer a write.
    return e.instance > log.machines.acceptor.chosen and log.now >= e.sent + log.settings.lease_us


cdef void paxos_send_accept(Log *log, uint32_t to, const Message *m, const EventSource *given) noexcept nogil:
    cdef Head h = log_head(log, ACCEPT, m.number)
    cdef LogEntry *e
    cdef Buf made
    cdef EventSource source
    cdef Message own = m[0]
    cdef uint32_t peer
    h.instance = m.instance
    h.commit = m.commit
    h.sent = m.sent
    h.extra = m.lease
    if m.value == SPAN_LOGGED:
        e = entries_get(log, m.instance)
        h.flags = e.needed or paxos_is_stuck(log, e)
        log_send(log, to, 0, &h, e.value.data + e.value.start, buf_size(&e.value))
        return
    memset(&made, 0, sizeof(made))
    memset(&source, 0, sizeof(source))
    source.own = given.own if m.value == SPAN_VALUE else paxos_value(log, m, &made)
    source.value = source.own.data + source.own.start
    source.size = buf_size(source.own)
    # Even a full disk must take an entry that a new master needs, or with which a follower starts accepting.
    own.yes = m.value != SPAN_VALUE or (log.noop_wanted and source.size == VALUE_BYTES)
    h.flags = own.yes
    log_before_lap(log, 0)
    frame_seal(log.seed, &h, source.value, source.size)
    log_lap(log, DOING_CHECKSUM, 0, 0)
    source.head = &h
    expect(
        paxos_step(log, &own, &source) == ROW_ACCEPTOR_ACCEPT, b"a master must accept its own proposal")
    e = entries_get(log, m.instance)   # the acceptor's entry now owns the value's buffer
    for peer in range(1, log.replicas + 1):
        if paxos_goes_to(log, peer, to) and log.now >= log.peers[peer].paused_until:
            link_send_entry(log, peer, &h, e)
    buf_free(&made)


cdef Buf *paxos_value(Log *log, const Message *m, Buf *made) noexcept nogil:
    # Return the value to propose: a members entry, an epoch entry, the value that the promises reported for this
    # instance, or else a no-op.
    cdef uint64_t slot = m.instance % SLOTS
    cdef const Buf *before = NULL
    expect(m.instance > log.machines.acceptor.chosen, b"a proposal must be above the commit index")
    if m.value == SPAN_MEMBERS:
        members_next_value(log, membership_joining(&log.machines), made)
        return made
    if m.value == SPAN_EPOCH:
        log.host.epoch_value(log.host.self, m.number, made)
        return made
    if log.offered[slot] == m.instance:
        log.offered[slot] = 0
        return &log.offers[slot]
    if m.instance - 1 > log.entries.applied:
        before = &entries_get(log, m.instance - 1).value
    log.host.gap_value(log.host.self, before, made)
    return made
