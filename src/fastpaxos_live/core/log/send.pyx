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
