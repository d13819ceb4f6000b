# Frames from peers: splits them off the input, validates them, and dispatches them.

cdef bint log_fed(Log *log, uint32_t peer, uint32_t channel, size_t size) noexcept nogil:
    # Handle `size` bytes that arrived. Return False if they are not valid frames of this peer.
    cdef Link *link = &log.peers[peer].links[channel]
    cdef const char *data
    cdef int64_t n
    cdef Head h
    expect(size <= link.input.capacity - link.input.end, b"received bytes must fit into the input buffer")
    link.input.end += size
    while link.up:
        data = link.input.data + link.input.start
        n = frame_length(log.seed, data, buf_size(&link.input))
        if n < 0:
            return False
        if n == 0:
            break
        if <size_t>n > buf_size(&link.input):
            paxos_on_part(log, peer, data)
            break
        memcpy(&h, data, HEADER_BYTES)
        if not frame_valid(log.seed, data, <size_t>n) or h.sender != peer:
            return False
        if not paxos_is_sound(log, peer, &h, data):
            return False
        if paxos_counts(log, peer, &h) and not pending_keeps(log, peer, &h, data):
            if not paxos_on_frame(log, peer, &h, data):
                return False
        buf_take(&link.input, <size_t>n)
    buf_rest(&link.input, 2 * BATCH_BYTES)
    return True


cdef void pending_go_on(Log *log) noexcept nogil:
    # Begin the work of a new turn, and take frames until it is done, or one read of catch-up is.
    cdef uint64_t taken = 0
    cdef const char *data
    cdef Part part
    cdef Head h
    log.pending.work_before = log.pending.work
    while pending_is_ready(log) and not pending_is_busy(log) and taken < log.settings.fetch_bytes:
        data = log.pending.frames.data + log.pending.frames.start
        memcpy(&part, data, sizeof(Part))
        memcpy(&h, data + sizeof(Part), HEADER_BYTES)
        expect(h.length == part.size, b"a frame has changed while it waited")
        buf_take(&log.pending.frames, sizeof(Part) + part.size)   # its bytes stay until the next frame arrives
        log.pending.accepts -= h.type == ACCEPT
        taken += part.size
        paxos_on_frame(log, <uint32_t>part.number, &h, data + sizeof(Part))
    buf_rest(&log.pending.frames, 2 * BATCH_BYTES)


cdef bint paxos_is_sound(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Whether a replica of this cell can have sent the frame. If not, nothing on this connection can be trusted.
    cdef uint8_t type = h.type
    cdef uint32_t owner = host_owner(&log.machines, h.number)
    if not message_of[type]:
        return True
    if (OF_SENDER[type] and owner != peer) or (OF_RECEIVER[type] and owner != log.me):
        return False
    if h.instance > <uint64_t>INSTANCE_MAX or h.mark > <uint64_t>INSTANCE_MAX or not paxos_is_near(log, h.number):
        return False
    if (WITH_NUMBER[type] and not paxos_is_near(log, h.extra)) or (WITH_SPAN[type] and h.extra > <uint64_t>SPAN_US_MAX):
        return False
    if not WITH_VALUE[type]:
        return True
    return h.instance > 0 and log.host.is_sound(log.host.self, data + HEADER_BYTES, h.length - HEADER_BYTES)


cdef inline bint paxos_is_near(Log *log, uint64_t number) noexcept nogil:
    cdef Machines *s = &log.machines
    cdef uint64_t known = u64_max(
        u64_max(s.acceptor.promised, s.election.seen), u64_max(s.election.number, s.coordinator.number))
    return number >> 24 <= (known >> 24) + <uint64_t>ROUNDS_AHEAD_MAX


cdef bint paxos_counts(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Whether the frame is no answer of a disk that does not count, or to an earlier boot. Such answers count as lost.
    debug_expect(h.sender == peer, b"a frame counts as of another replica than its sender")
    if (OF_LIFE[h.type] or h.type == REJOIN) and not paxos_hears(log, peer, h):
        paxos_drop(log, DROP_REPLACED)
        return False
    if (h.type == ACK or h.type == HEARTBEAT_ACK) and h.sent > log.now:   # boot time begins anew with the machine
        paxos_drop(log, DROP_UNASKED)
        return False
    return True


cdef bint paxos_on_frame(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Return False if no replica sends such a frame.
    debug_expect(
        not message_of[h.type] or h.instance <= <uint64_t>INSTANCE_MAX, b"a frame must be validated before its use")
    peer_note_progress(log, peer, h)
    if h.type == ACK or h.type == HEARTBEAT_ACK or h.type == NACK:
        paxos_note_room(log, &log.peers[peer], h.extra, h.sent)
        if h.type == HEARTBEAT_ACK and h.mark:
            log.host.confirm_state(log.host.self, h.mark)
    elif h.type == PROMISE:
        paxos_note_room(log, &log.peers[peer], h.sent, log.now)
    if h.type == NACK:
        paxos_on_where(log, peer, h)
    elif h.type == LEARN:
        paxos_on_learn(log, peer, h, data)
    elif h.type == ACCEPT and paxos_too_far(log, h, data + HEADER_BYTES):
        paxos_maybe_fetch(log, peer, h)   # as if the frame were lost: the disk or catch-up is behind
    elif message_of[h.type]:
        arrival_on_message(log, peer, h, data)
    elif h.type == FETCH:
        paxos_on_fetch(log, peer, h)
    elif h.type == FETCHED:
        paxos_on_fetched(log, peer, h)
    elif OF_DRIVER[h.type]:
        paxos_keep_part(log, peer, data, h.length)
    else:
        return log.host.on_frame(log.host.self, peer, h, data + HEADER_BYTES, h.length - HEADER_BYTES)
    return True


cdef inline Message paxos_message(Log *log, uint32_t sender, const Head *h) noexcept nogil:
    cdef Message m = paxos_event(log, message_of[h.type])
    m.sender = sender
    m.number = h.number
    m.yes = h.flags != 0
    m.mark = h.mark
    m.promised = h.extra
    m.instance = h.instance
    m.accepted = h.extra
    m.high = h.instance
    m.sent = h.sent
    m.wait = h.sent
    m.span = h.extra
    return m


cdef inline EventSource paxos_source(const Head *h, const char *data) noexcept nogil:
    cdef EventSource source
    source.data = data
    source.length = h.length
    source.value = data + HEADER_BYTES
    source.size = h.length - HEADER_BYTES
    source.own = NULL
    source.wall = h.extra
    return source


cdef inline int arrival_step(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    cdef Message m = paxos_message(log, peer, h)
    cdef EventSource source = paxos_source(h, data)
    return paxos_step(log, &m, &source)


cdef void arrival_on_message(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    cdef bint of_master = h.type == ACCEPT or h.type == HEARTBEAT
    if h.type == ENTRY and h.number == log.machines.coordinator.number and paxos_may_retell(log, peer, h, True):
        arrival_raise_progress(log, peer, h, True)
    if arrival_step(log, peer, h, data) == IGNORED:
        paxos_drop(log, DROP_NEEDLESS)
    if (of_master or h.type == PROPOSE) and (log_serving(log) or log_candidate(log)):
        paxos_raise(log, M_FOLLOWED)   # which may end a mastership or a candidacy
    paxos_apply_chosen(log)
    if h.type == HEARTBEAT:
        paxos_compare(log, peer, h, data + HEADER_BYTES)
    if of_master:
        paxos_maybe_fetch(log, peer, h)


cdef void paxos_on_part(Log *log, uint32_t peer, const char *data) noexcept nogil:
    # Extend timeouts when the header of a long frame is here, but not all of its payload.
    cdef Coordinator *c = &log.machines.coordinator
    cdef Head h
    memcpy(&h, data, HEADER_BYTES)
    debug_expect(h.magic == FRAME_MAGIC and h.length > HEADER_BYTES, b"a partial frame must have a valid header")
    if c.state == COORDINATOR_PREPARING and h.type == ENTRY and h.number == c.number:
        arrival_raise_progress(log, peer, &h, paxos_may_retell(log, peer, &h, False))
    elif h.type == LEARN:
        log.catchup.at = log.now


cdef void arrival_raise_progress(Log *log, uint32_t peer, const Head *h, bint counts) noexcept nogil:
    cdef Message m = paxos_event(log, M_PROGRESS)
    m.source = peer
    m.mark = h.mark
    m.instance = h.instance
    m.yes = counts
    paxos_step(log, &m, NULL)


cdef bint paxos_may_retell(Log *log, uint32_t id, const Head *h, bint whole) noexcept nogil:
    # Whether an ENTRY that was received before extends the election's deadline. After a reconnect, a peer repeats its
    # promise from the first entry. A repetition counts only if the previous one brought new entries, so that every
    # attempt ends.
    cdef Coordinator *c = &log.machines.coordinator
    cdef Peer *peer = &log.peers[id]
    cdef uint64_t got = c.got[id] if c.after[id] == h.mark else 0
    debug_expect(h.number == c.number, b"only an ENTRY of the current attempt can extend it")
    if peer.repeat_number != c.number:
        peer.repeat_number = c.number
        peer.repeat_from = peer.repeat_before = 0
    if whole and h.instance == h.mark + 1:
        peer.repeat_before = peer.repeat_from
        peer.repeat_from = got
    return h.instance <= got and got > peer.repeat_before


cdef bint paxos_too_far(Log *log, const Head *h, const char *value) noexcept nogil:
    if h.instance > log.machines.acceptor.chosen + SLOTS:
        paxos_drop(log, DROP_FAR)
        return True
    return paxos_no_room(log, h, value)


cdef void paxos_on_learn(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    log.catchup.at = log.now   # also for a known entry: others follow it
    log.peers[peer].fetch_sent = True
    if paxos_no_room(log, h, data + HEADER_BYTES):
        return
    if arrival_step(log, peer, h, data) != ROW_ACCEPTOR_LEARN:
        paxos_drop(log, DROP_NEEDLESS)
        return
    debug_expect(log.machines.acceptor.chosen == h.instance, b"a learned entry must become the commit index")
    catchup_note_learned(log, &log.peers[peer])
    paxos_apply_chosen(log)


cdef void paxos_on_where(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # A follower that lacks one entry mostly lacks the following ones, too, so send them as well. On a slow link, wait
    # until most of the entries sent before have left: otherwise each NACK makes the queue longer. On a long link, more
    # NACKs come before these entries arrive, so wait the longer, the more bytes they have.
    cdef Message m = paxos_message(log, peer, h)
    cdef uint64_t end = h.instance + SLOTS, before = buf_size(&log.peers[peer].links[0].output), parts
    cdef int row
    cdef bint waits = log.now < log.peers[peer].resend_at or before > CHANNEL_RESERVE
    if waits and h.instance <= log.machines.reign.proposed:
        paxos_drop(log, DROP_SOON)
        return
    while m.instance < end:
        row = paxos_step(log, &m, NULL)
        if row != ROW_REIGN_RESEND:
            if row == IGNORED and m.instance == h.instance:
                paxos_drop(log, DROP_NEEDLESS)
            return
        debug_expect(m.instance <= log.machines.reign.proposed, b"what was not proposed is sent again")
        parts = (buf_size(&log.peers[peer].links[0].output) - before) // CHANNEL_RESERVE
        log.peers[peer].resend_at = log.now + log.settings.beat_us // 4 + parts * log.settings.beat_us
        m.instance += 1
