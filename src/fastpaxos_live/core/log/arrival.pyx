# Frames from peers: splits them off the input, validates them, and dispatches them.

cdef bint log_fed(Log *log, uint32_t peer, uint32_t channel, size_t size) noexcept nogil:
    # Handle `size` bytes that were received into the link's input. Return False if they are no valid frames of this
    # peer.
    cdef Link *link = &log.peers[peer].links[channel]
    cdef const char *data
    cdef int64_t n
    cdef Head h
    expect(size <= link.input.capacity - link.input.end, b"received bytes must fit into the input buffer")
    link.input.end += size
    if levels_is_too_old(log, peer):
        return False
    while link.up:
        data = link.input.data + link.input.start
        n = frame_length(log.seed, data, buf_size(&link.input))
        if n < 0:
            return False
        if n == 0:
            break
        if <size_t>n > buf_size(&link.input):
            arrival_on_partial(log, peer, channel, size)
            break
        memcpy(&h, data, HEADER_BYTES)
        log_before_lap(log, <uint64_t>n)
        if not frame_valid(log.seed, data, <size_t>n) or h.sender != peer:
            return False
        log_lap(log, DOING_CHECKSUM, 0, <uint64_t>n)
        if not arrival_is_valid(log, peer, &h, data):
            return False
        # Note the peer's reign on arrival: a deferred frame may be handled after its connection has been replaced.
        if not channel and (h.type == ACCEPT or h.type == HEARTBEAT):
            log.peers[peer].reign = u64_max(log.peers[peer].reign, h.number)
        if arrival_is_current(log, peer, &h) and not pending_defers(log, peer, &h, data):
            if h.type == ACCEPT and arrival_fills(&link.input, h.length):
                arrival_hand_over(log, peer, &link.input, &h)
                continue
            if not arrival_on_frame(log, peer, &h, data):
                return False
        buf_take(&link.input, <size_t>n)
    buf_rest(&link.input, 2 * BATCH_BYTES)
    return True


cdef inline bint arrival_fills(const Buf *input, size_t length) noexcept nogil:
    # Whether the first frame is long and fills enough of the input buffer that its entry should keep the buffer.
    return length >= LONG_ENTRY_BYTES and buf_size(input) <= length + length // 4 and input.capacity <= 3 * length


cdef void arrival_hand_over(Log *log, uint32_t peer, Buf *input, const Head *h) noexcept nogil:
    # Handle the ACCEPT at the start of the input without a copy: its entry may keep the buffer, and the rest of the
    # input moves to a new one.
    cdef Buf *arrived = &log.entries.arrived
    cdef const char *data = input.data + input.start
    arrived[0] = input[0]
    memset(input, 0, sizeof(Buf))
    buf_reserve(input, u64_min(arrived.capacity, 2 * BATCH_BYTES))
    buf_add(input, data + h.length, buf_size(arrived) - h.length)
    arrived.end = arrived.start + h.length
    arrived.start += HEADER_BYTES
    arrival_on_frame(log, peer, h, data)
    buf_free(arrived)


cdef void arrival_resume(Log *log) noexcept nogil:
    # Reset the turn's work budget, and handle deferred frames until it is spent or they exceed `fetch_bytes`.
    cdef uint64_t taken = 0
    cdef const char *data
    cdef Part part
    cdef Head h
    log.pending.work_before = log.pending.work
    while pending_is_ready(log) and not pending_is_busy(log) and taken < log.settings.fetch_bytes:
        data = log.pending.frames.data + log.pending.frames.start
        memcpy(&part, data, sizeof(Part))
        memcpy(&h, data + sizeof(Part), HEADER_BYTES)
        expect(h.length == part.size, b"a deferred frame must keep its length")
        buf_take(&log.pending.frames, sizeof(Part) + part.size)   # `data` stays valid until the next frame arrives
        log.pending.accepts -= h.type == ACCEPT
        taken += part.size
        arrival_on_frame(log, <uint32_t>part.number, &h, data + sizeof(Part))
    buf_rest(&log.pending.frames, 2 * BATCH_BYTES)


cdef bint arrival_is_valid(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Whether a replica of this cell can have sent the frame. If not, nothing on this connection can be trusted.
    cdef uint8_t type = h.type
    cdef uint32_t owner = host_owner(&log.machines, h.number)
    if not message_of[type]:
        return True
    if (OF_SENDER[type] and owner != peer) or (OF_RECEIVER[type] and owner != log.me):
        return False
    if h.instance > <uint64_t>INSTANCE_MAX or h.commit > <uint64_t>INSTANCE_MAX or not arrival_is_near(log, h.number):
        return False
    if WITH_NUMBER[type] and not arrival_is_near(log, h.extra):
        return False
    if (WITH_LEASE[type] and h.extra > <uint64_t>SPAN_US_MAX) or (type == BUSY and h.sent > <uint64_t>SPAN_US_MAX):
        return False
    if type == RELEASE and h.extra > REPLICAS_MAX:
        return False
    if type == LEND and h.length - HEADER_BYTES != (HORIZON_BYTES if h.extra else 0):
        return False
    if type == PROMISE and h.length == HEADER_BYTES + PARTNERS_BYTES + SERIAL_RECORD_BYTES:
        return True
    if not WITH_VALUE[type]:
        return not WITH_PARTNERS[type] or h.length == HEADER_BYTES or h.length == HEADER_BYTES + PARTNERS_BYTES
    return (
        h.instance > 0 and arrival_is_sound(log, h, data + HEADER_BYTES)
        and value_level(data + HEADER_BYTES) <= log.levels.supported)


cdef bint arrival_is_sound(Log *log, const Head *h, const char *value) noexcept nogil:
    # Whether the value of a valid frame can be applied. For a chained frame, frame_valid has checked the value's
    # checksum.
    cdef size_t size = h.length - HEADER_BYTES
    if h.version != VERSION_CHAINED and not value_is_intact(log.seed, value, size):
        return False
    return log.host.is_sound(log.host.self, value, size)


cdef inline bint arrival_is_near(Log *log, uint64_t number) noexcept nogil:
    cdef Machines *s = &log.machines
    cdef uint64_t known = u64_max(
        u64_max(s.acceptor.promised, s.election.seen), u64_max(s.election.number, s.coordinator.number))
    return number >> 24 <= (known >> 24) + <uint64_t>ROUNDS_AHEAD_MAX


cdef bint arrival_is_current(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Whether to handle a frame. A reply is dropped if its sender is no voter, or if it answers a request from before
    # this replica's reboot.
    debug_expect(h.sender == peer, b"a frame must come from the peer of its link")
    if OF_RECEIVER[h.type] and not members_note_reply(log, peer, h):
        paxos_drop(log, DROP_REPLACED)
        return False
    if (h.type == ACK or h.type == HEARTBEAT_ACK) and h.sent > log.now:   # a reboot resets the clock
        paxos_drop(log, DROP_UNASKED)
        return False
    return True


cdef bint arrival_on_frame(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Dispatch a valid frame by its type. Return False if no replica sends such a frame.
    debug_expect(
        not message_of[h.type] or h.instance <= <uint64_t>INSTANCE_MAX, b"a frame must be validated before its use")
    peer_note_progress(log, peer, h)
    if h.type == ACK or h.type == HEARTBEAT_ACK or h.type == NACK:
        space_note(log, &log.peers[peer], h.extra, h.sent)
        if h.type == HEARTBEAT_ACK and h.commit:
            log.host.confirm_state(log.host.self, h.commit)
    elif h.type == PROMISE:
        space_note(log, &log.peers[peer], h.sent, log.now)
    if h.type == NACK:
        arrival_on_nack(log, peer, h)
    elif h.type == LEARN:
        arrival_on_learn(log, peer, h, data)
    elif h.type == ACCEPT and arrival_drops_accept(log, h, data + HEADER_BYTES):
        catchup_maybe_fetch(log, peer, h)   # as if the frame were lost: the disk or catch-up is behind
    elif h.type == PROPOSE and h.flags:
        arrival_raise_arriving(log, h.number, log.settings.lease_us)
    elif h.type == CONFIRM or h.type == CONFIRMED:
        arrival_step(log, peer, h, data)
    elif message_of[h.type]:
        arrival_on_message(log, peer, h, data)
    elif h.type == FETCH:
        catchup_on_fetch(log, peer, h)
        catchup_note_asked(log, peer, h)
    elif h.type == FETCHED:
        catchup_on_fetched(log, peer, h)
    elif h.type == PAUSE:
        return handover_on_frame(log, peer, h)
    elif OF_DRIVER[h.type]:
        pending_keep_for_driver(log, peer, data, h.length)
    else:
        return log.host.on_frame(log.host.self, peer, h, data + HEADER_BYTES, h.length - HEADER_BYTES)
    return True


cdef inline Message arrival_message(Log *log, uint32_t sender, const Head *h) noexcept nogil:
    cdef Message m = paxos_event(log, message_of[h.type])
    m.sender = sender
    m.number = h.number
    m.yes = h.flags != 0
    m.commit = h.commit
    m.promised = h.extra
    m.instance = h.instance
    m.accepted = h.extra
    m.high = h.instance
    m.sent = h.sent
    m.wait = h.sent
    m.lease = h.extra
    m.to = <uint32_t>h.extra if h.type == RELEASE else 0
    return m


cdef inline EventSource arrival_source(const Head *h, const char *data) noexcept nogil:
    cdef EventSource source
    source.head = h
    source.value = data + HEADER_BYTES
    source.size = h.length - HEADER_BYTES
    source.own = NULL
    source.wall = h.extra
    return source


cdef inline int arrival_step(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    cdef Message m = arrival_message(log, peer, h)
    cdef EventSource source = arrival_source(h, data)
    if WITH_PARTNERS[h.type] and source.size:
        memcpy(&m.partners, source.value, PARTNERS_BYTES)
        log.machines_used |= (m.partners != 0) << MAJORITY_MACHINE
    elif h.type == BUSY and h.number >= log.machines.acceptor.promised:
        log.has_heard_run = h.flags != 0
    return paxos_step(log, &m, &source)


cdef void arrival_on_message(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    cdef bint of_master = h.type == ACCEPT or h.type == HEARTBEAT
    if h.type == ENTRY and h.number == log.machines.coordinator.number:
        if arrival_repetition_counts(log, peer, h, True):
            arrival_raise_progress(log, peer, h, True)
    if arrival_step(log, peer, h, data) == IGNORED:
        paxos_drop(log, DROP_NEEDLESS)
    if (of_master or h.type == PROPOSE or h.type == ENLIST) and (log_serving(log) or log_candidate(log)):
        paxos_raise(log, M_FOLLOWED)   # the frame may have ended this replica's mastership or candidacy
    paxos_apply_chosen(log)
    if h.type == HEARTBEAT:
        divergence_compare(log, peer, h, data + HEADER_BYTES)
        lag_note_heartbeat(log, peer, h)
    if of_master:
        catchup_maybe_fetch(log, peer, h)


cdef void arrival_on_partial(Log *log, uint32_t peer, uint32_t channel, size_t new) noexcept nogil:
    # Extend timeouts when the header of a long frame is here, but not all of its payload. `new` bytes have just come.
    cdef Buf *input = &log.peers[peer].links[channel].input
    cdef Coordinator *c = &log.machines.coordinator
    cdef Head h
    memcpy(&h, input.data + input.start, HEADER_BYTES)
    debug_expect(h.magic == FRAME_MAGIC and h.length > HEADER_BYTES, b"a partial frame must have a valid header")
    if c.state == COORDINATOR_PREPARING and h.type == ENTRY and h.number == c.number:
        arrival_raise_progress(log, peer, &h, arrival_repetition_counts(log, peer, &h, False))
    elif h.type == LEARN:
        log.catchup.at = log.now
    if h.length >= log.settings.long_frame_bytes and not channel:
        arrival_on_arriving(log, peer, &h, new, buf_size(input) < new + HEADER_BYTES)


cdef void arrival_on_arriving(Log *log, uint32_t id, const Head *h, size_t new, bint is_first) noexcept nogil:
    # Count the `new` bytes of a long, incomplete frame as a sign of life from its sender. Each byte earns a fixed time
    # (ARRIVING_US), so a frame that arrives too slowly stops counting.
    cdef Peer *peer = &log.peers[id]
    cdef Coordinator *c = &log.machines.coordinator
    cdef Head out
    cdef uint32_t other
    cdef uint64_t until, earned_us = new * ARRIVING_US // log.settings.long_frame_bytes
    peer.paid_until = log.now if is_first else u64_min(log.now, peer.paid_until + earned_us)
    until = peer.paid_until + log.settings.lease_us
    if log.now < peer.arriving_at + log.settings.beat_us or until <= log.now:
        return
    peer.arriving_at = log.now
    if h.type == ACCEPT and host_owner(&log.machines, h.number) == id:
        arrival_raise_arriving(log, h.number, until - log.now)
    elif h.type == ENTRY and c.state == COORDINATOR_PREPARING:
        out = log_head(log, PROPOSE, c.number)
        if h.number != c.number:   # an ENTRY for an earlier attempt delays the peer's answer to this one
            arrival_raise_progress(log, id, &out, True)
        if not c.votes:   # the candidate must not show its number before its own promise is durable
            return
        # A flagged PROPOSE tells the other acceptors to keep waiting. A plain one would make them send their entries
        # again.
        out.flags = 1
        for other in range(1, log.replicas + 1):
            if members_is_reached(log, other, 0):
                log_send(log, other, 0, &out, NULL, 0)


cdef void arrival_raise_arriving(Log *log, uint64_t number, uint64_t wait_us) noexcept nogil:
    cdef Message m = paxos_event(log, M_ARRIVING)
    m.number, m.wait = number, wait_us
    paxos_step(log, &m, NULL)


cdef void arrival_raise_progress(Log *log, uint32_t peer, const Head *h, bint counts) noexcept nogil:
    cdef Message m = paxos_event(log, M_PROGRESS)
    m.source = peer
    m.commit = h.commit
    m.instance = h.instance
    m.yes = counts
    paxos_step(log, &m, NULL)


cdef bint arrival_repetition_counts(Log *log, uint32_t id, const Head *h, bint whole) noexcept nogil:
    # Whether an ENTRY that was received before extends the election's deadline. After a reconnect, a peer repeats its
    # promise from the first entry. A repetition counts only if the previous one brought new entries, so that every
    # attempt ends.
    cdef Coordinator *c = &log.machines.coordinator
    cdef Peer *peer = &log.peers[id]
    cdef uint64_t got = c.got[id] if c.after[id] == h.commit else 0
    debug_expect(h.number == c.number, b"only an ENTRY of the current attempt can extend it")
    if peer.repeat_number != c.number:
        peer.repeat_number = c.number
        peer.repeat_from = peer.repeat_before = 0
    if whole and h.instance == h.commit + 1:
        peer.repeat_before = peer.repeat_from
        peer.repeat_from = got
    return h.instance <= got and got > peer.repeat_before


cdef bint arrival_drops_accept(Log *log, const Head *h, const char *value) noexcept nogil:
    if h.instance > log.machines.acceptor.chosen + SLOTS:
        paxos_drop(log, DROP_FAR)
        return True
    return space_drops(log, h, value)


cdef void arrival_on_learn(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    log.catchup.at = log.now   # even a known entry shows progress, since new ones follow it
    log.peers[peer].fetch_sent = True
    if space_drops(log, h, data + HEADER_BYTES):
        return
    if arrival_step(log, peer, h, data) != ROW_ACCEPTOR_LEARN:
        paxos_drop(log, DROP_NEEDLESS)
        return
    debug_expect(log.machines.acceptor.chosen == h.instance, b"a learned entry must become the commit index")
    catchup_note_learned(log, &log.peers[peer])
    paxos_apply_chosen(log)


cdef void arrival_on_nack(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Resend the entries from the gap on, since a follower that reports a gap usually lacks the later ones as well.
    # Resending for each NACK would swamp a slow link. So ignore NACKs until the resent entries have arrived and the
    # link's queue is short.
    cdef Message m = arrival_message(log, peer, h)
    cdef uint64_t end = h.instance + SLOTS
    cdef int row
    cdef bint waits = peer_awaits_resent(log, peer) or buf_size(&log.peers[peer].links[0].output) > CHANNEL_RESERVE
    if waits and h.instance <= log.machines.reign.proposed:
        paxos_drop(log, DROP_SOON)
        return
    while m.instance < end:
        row = paxos_step(log, &m, NULL)
        if row != ROW_REIGN_RESEND:
            if row == IGNORED and m.instance == h.instance:
                paxos_drop(log, DROP_NEEDLESS)
            return
        debug_expect(m.instance <= log.machines.reign.proposed, b"only a proposed entry can be resent")
        log.peers[peer].resent_at = log.now
        m.instance += 1
