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


# Sends the machines' messages as frames, and feeds back those that are for this replica.

cdef void paxos_send_message(Log *log, uint32_t to, const Message *m) noexcept nogil:
    # Send a message. This replica's machines take their copy at once, before any frame goes out.
    cdef EventSource own
    cdef Head h
    cdef uint32_t peer
    cdef uint64_t stored
    cdef HistoryRecord history
    cdef size_t size = 0
    if m.type == M_NACK and not paxos_may_ask_where(log, m.instance):
        paxos_drop(log, DROP_ASKED)
        return
    if m.type == M_PROMISE:
        paxos_send_entries(log, to, m)
    if to == log.me or to == ALL:
        memset(&own, 0, sizeof(own))
        own.wall = log.wall
        paxos_step(log, m, &own)
    if not frame_of[m.type]:
        return
    h = log_head(log, frame_of[m.type], m.number)
    h.instance = m.high if m.high else m.instance
    h.mark = m.mark
    h.sent = paxos_room(log) if m.type == M_PROMISE else m.wait if m.type == M_PREVOTE_REPLY else m.sent
    h.extra = paxos_extra(log, m)
    if m.type == M_HEARTBEAT_ACK:
        h.mark = log.same_sent if log.same_number == m.number else 0
        if disk_frontier(&log.disk) <= log.disk.durable_group:
            h.instance = log.machines.acceptor.chosen
    h.flags = m.yes
    if m.type == M_HEARTBEAT:
        stored = u64_min(h.instance, log.machines.reign.acked[log.me])
        h.flags = <uint8_t>u64_min(LATE_MAX, h.instance - stored)
        history = paxos_history(log)
        size = HISTORY_BYTES
    for peer in range(1, log.replicas + 1):
        if paxos_goes_to(log, peer, to):
            log_send(log, peer, 0, &h, <char *>&history, size)


cdef inline uint64_t paxos_extra(Log *log, const Message *m) noexcept nogil:
    if m.type == M_ACK or m.type == M_HEARTBEAT_ACK or m.type == M_NACK:
        return paxos_room(log)
    return log.wall if m.type == M_PROMISE else m.span if m.type == M_HEARTBEAT else m.promised


cdef bint paxos_may_ask_where(Log *log, uint64_t instance) noexcept nogil:
    cdef bint full = disk_full(&log.disk, BATCH_BYTES)
    if log.pending_accepts:   # a heartbeat has overtaken them
        return False
    if (full or instance == log.where_instance) and log.now < log.where_at:
        return False
    debug_expect(instance > log.machines.acceptor.chosen, b"a value is asked for that is known to be chosen")
    log.where_instance = instance
    log.where_at = log.now + (4 * log.settings.beat_us if full else log.settings.beat_us // 4)
    return True


cdef void paxos_send_entries(Log *log, uint32_t to, const Message *promise) noexcept nogil:
    # Send all entries above the chosen mark, in order, before the promise that counts them.
    cdef uint64_t instance = promise.mark + 1
    cdef LogEntry *e
    cdef Message m
    cdef EventSource source
    cdef Head h
    while instance <= promise.high:
        e = paxos_entry(log, instance)
        if to == log.me:
            m = paxos_event(log, M_ENTRY)
            m.number = promise.number
            m.mark = promise.mark
            m.instance = instance
            m.accepted = e.number
            memset(&source, 0, sizeof(source))
            source.value = e.value.data + e.value.start
            source.size = buf_size(&e.value)
            paxos_step(log, &m, &source)
        else:
            h = log_head(log, ENTRY, promise.number)
            h.instance = instance
            h.mark = promise.mark
            h.extra = e.number
            log_send(log, to, 0, &h, e.value.data + e.value.start, buf_size(&e.value))
        instance += 1


cdef inline bint paxos_is_stuck(Log *log, const LogEntry *e) noexcept nogil:
    # Whether an entry in flight finds no majority. Then full disks must take it: a master that waited for it forever
    # would answer heartbeats, and never a write.
    return e.instance > log.machines.acceptor.chosen and log.now >= e.sent + log.settings.lease_us


cdef void paxos_send_accept(Log *log, uint32_t to, const Message *m, const EventSource *given) noexcept nogil:
    cdef Head h = log_head(log, ACCEPT, m.number)
    cdef LogEntry *e
    cdef Buf made
    cdef EventSource source
    cdef Message own = m[0]
    cdef uint32_t peer
    h.instance = m.instance
    h.mark = m.mark
    h.sent = m.sent
    h.extra = m.span
    if m.value == SPAN_LOGGED:
        e = paxos_entry(log, m.instance)
        h.flags = e.needed or paxos_is_stuck(log, e)
        log_send(log, to, 0, &h, e.value.data + e.value.start, buf_size(&e.value))
        return
    memset(&made, 0, sizeof(made))
    memset(&source, 0, sizeof(source))
    source.own = given.own if m.value == SPAN_VALUE else paxos_value(log, m, &made)
    source.value = source.own.data + source.own.start
    source.size = buf_size(source.own)
    # Even a full disk must take a value that a take-over needs, or that brings a follower into the reign.
    own.yes = m.value != SPAN_VALUE or (log.noop_wanted and source.size == VALUE_BYTES)
    h.flags = own.yes
    frame_add(&log.scratch, log.seed, &h, source.value, source.size)
    source.data = log.scratch.data + log.scratch.start
    source.length = h.length
    expect(
        paxos_step(log, &own, &source) == ROW_ACCEPTOR_ACCEPT, b"the master's own acceptor did not take its proposal")
    for peer in range(1, log.replicas + 1):
        if paxos_goes_to(log, peer, to) and not lag_is_spared(log, peer):
            paxos_send_bytes(log, peer, 0, source.data, source.length)
    buf_trim(&log.scratch, 2 * BATCH_BYTES)
    buf_free(&made)


cdef Buf *paxos_value(Log *log, const Message *m, Buf *made) noexcept nogil:
    # Return the members' or the epoch's value, or the one for an open instance: the offer, or in a gap a value without
    # effect.
    cdef uint64_t slot = m.instance % SLOTS
    expect(m.instance > log.machines.acceptor.chosen, b"a value is proposed where another one is chosen")
    if m.value == SPAN_MEMBERS:
        paxos_members_value(log, made)
        return made
    if m.value == SPAN_EPOCH:
        log.host.epoch_value(log.host.self, m.number, made)
        return made
    if log.offered[slot] == m.instance:
        log.offered[slot] = 0
        return &log.offers[slot]
    log.host.gap_value(
        log.host.self, &paxos_entry(log, m.instance - 1).value if m.instance - 1 > log.applied else NULL, made)
    return made


# Write groups and the disk: keeps messages until the state they report is durable, and hands out the next group.

cdef void paxos_note_promise(Log *log, uint64_t number) noexcept nogil:
    cdef Head h = log_head(log, PROMISED, number)
    frame_add(&log.scratch, log.seed, &h, NULL, 0)
    disk_append(&log.disk, log.scratch.data + log.scratch.start, h.length)
    buf_clear(&log.scratch)


cdef void paxos_seal(Log *log) noexcept nogil:
    # When the log has rested for a while, show that the last group was durable. Without a later group, damage to it may
    # look like a write that a crash cut short. The group that shows it must lie in another sector, or both are lost
    # together: so the first seal fills up the sector, and a second one follows. A seal needs no sync for its own sake,
    # and a full disk has no room.
    cdef LogDisk *d = &log.disk
    if log.now < log.writing_since + SEAL_US or d.writing or disk_size(d) or d.limit or d.base == d.sealed:
        return
    debug_expect(d.durable_position == d.base, b"a log is sealed that does not rest")
    paxos_note_promise(log, log.machines.acceptor.promised)
    if d.base % SECTOR_BYTES:
        while disk_end(d) % SECTOR_BYTES:
            paxos_note_promise(log, log.machines.acceptor.promised)
    else:
        d.sealed = disk_end(d)
    d.sync = False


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
        debug_expect(last.group <= held.group, b"messages wait for the disk in another order than it writes")
        if (
            m.type == M_ACK and last.group == held.group and last.to == to and last.message.type == M_ACK
            and last.message.number == m.number
        ):
            last[0] = held   # each heartbeat brings one, however long the disk takes
            return
    buf_add(&log.held, &held, sizeof(Held))


cdef void log_durable(Log *log, uint64_t position) noexcept nogil:
    # The disk has reached this position: send the messages that waited for it, and of a run of ACKs only the last.
    cdef Held held
    cdef Held *after
    cdef uint64_t done, took
    if not disk_durable(&log.disk, position):
        return
    expect(log.now >= log.writing_since, b"a write ended before it began")
    took = log.now - log.writing_since
    # One write that takes long, as on a machine that was asleep, says little about the next ones.
    log.sync_us = (3 * log.sync_us + u64_min(took, 2 * log.sync_us + 1000)) // 4 if log.sync_us else took
    done = log.disk.durable_group
    while buf_size(&log.held):
        memcpy(&held, log.held.data + log.held.start, sizeof(Held))
        if held.group > done:
            break
        buf_take(&log.held, sizeof(Held))
        if held.message.type == M_ACK and buf_size(&log.held):
            after = <Held *>(log.held.data + log.held.start)
            if (
                after.group <= done and after.to == held.to and after.message.type == M_ACK
                and after.message.number == held.message.number
            ):
                continue
        paxos_send_message(log, held.to, &held.message)
    paxos_apply_chosen(log)


cdef void log_limit(Log *log, uint64_t position, uint64_t end) noexcept nogil:
    expect(not end or position <= end, b"the log's limit lies behind the end of its files")
    log.disk.limit = position
    log.disk.end = end
    log.short = False


cdef inline bint log_is_late(Log *log) noexcept nogil:
    # Whether the disk lags.
    return disk_backlog(&log.disk) > DISK_BYTES_HIGH


cdef size_t log_drain(Log *log, uint64_t *position, const char **data, bint *sync) noexcept nogil:
    # Hand out the next group; return 0 without one. A log that can't grow records the chosen mark at once, since
    # there may be no later group. Without the mark a restart would propose the same values again, and need as much room
    # once more.
    cdef Acceptor *a = &log.machines.acceptor
    cdef size_t size
    if (
        log.disk.limit and log.disk.marked < a.chosen
        and not disk_size(&log.disk) and not log.disk.writing
    ):
        paxos_note_promise(log, a.promised)
    expect(a.chosen <= log.highest, b"a value is known to be chosen that is not in the log")
    size = disk_drain(&log.disk, a.promised, a.chosen, position, data, sync)
    if size:
        log.writing_since = log.now
        memcpy(log.writing_acked, log.machines.reign.acked, sizeof(log.writing_acked))
    return size
