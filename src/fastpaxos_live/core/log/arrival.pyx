# Frames from peers: takes them out of the input, checks them, and feeds them to the machines as events.

cdef bint paxos_feed(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    # Handle the complete frames in a link's input. Return False if the bytes are no frames of this peer.
    cdef Link *link = &log.links[peer][channel]
    cdef const char *data
    cdef int64_t n
    cdef Head h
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


cdef void paxos_on_part(Log *log, uint32_t peer, const char *data) noexcept nogil:
    # Handle the header of a frame that has not arrived completely.
    cdef Coordinator *c = &log.machines.coordinator
    cdef Message m = paxos_event(log, M_PROGRESS)
    cdef Head h
    memcpy(&h, data, HEADER_BYTES)
    debug_expect(h.magic == FRAME_MAGIC and h.length > HEADER_BYTES, b"a part of a frame has no header")
    if c.state == COORDINATOR_PREPARING and h.type == ENTRY and h.number == c.number:
        m.source = peer
        m.mark = h.mark
        m.instance = h.instance
        m.yes = paxos_may_retell(log, peer, &h, False)
        paxos_step(log, &m, NULL)
    elif h.type == LEARN:
        log.fetch_at = log.now


cdef bint paxos_may_retell(Log *log, uint32_t peer, const Head *h, bint whole) noexcept nogil:
    # Whether an entry that is already here prolongs the attempt. A peer repeats its promise from the beginning after a
    # broken connection. Such a repetition counts only if the one before it brought something new, so the attempt
    # ends eventually.
    cdef Coordinator *c = &log.machines.coordinator
    cdef uint64_t got = c.got[peer] if c.after[peer] == h.mark else 0
    debug_expect(h.number == c.number, b"an entry of another attempt prolongs this one")
    if log.attempt != c.number:
        log.attempt = c.number
        memset(log.began, 0, sizeof(log.began))
        memset(log.spent, 0, sizeof(log.spent))
    if whole and h.instance == h.mark + 1:
        log.spent[peer] = log.began[peer]
        log.began[peer] = got
    return h.instance <= got and got > log.spent[peer]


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


cdef bint paxos_on_frame(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Return False if no replica sends such a frame.
    cdef Message m
    cdef EventSource source
    cdef uint64_t late
    debug_expect(
        not message_of[h.type] or h.instance <= <uint64_t>INSTANCE_MAX, b"a frame is taken that was not looked at")
    if h.type == ACK or h.type == HEARTBEAT_ACK or (h.type == HEARTBEAT and paxos_is_named(log, peer, h.incarnation)):
        late = h.flags if h.type == HEARTBEAT else 0
        if late < LATE_MAX and h.instance > late:
            log.stored[peer] = u64_max(log.stored[peer], h.instance - late)
    if h.type == ACK or h.type == HEARTBEAT_ACK or h.type == NACK:
        paxos_note_room(log, peer, h.extra, h.sent)
        if h.type == HEARTBEAT_ACK:
            log.reached[peer] = u64_max(log.reached[peer], h.instance)
            if h.mark:
                log.host.confirm_state(log.host.self, h.mark)
    elif h.type == PROMISE:
        paxos_note_room(log, peer, h.sent, log.now)
    lag_note(log, peer, h)
    if h.type == FETCH:
        paxos_on_fetch(log, peer, h)
    elif h.type == FETCHED:
        paxos_on_fetched(log, peer, h)
    elif OF_DRIVER[h.type]:
        paxos_keep_part(log, peer, data, h.length)
    elif not message_of[h.type]:
        return log.host.on_frame(log.host.self, peer, h, data + HEADER_BYTES, h.length - HEADER_BYTES)
    elif h.type == LEARN:
        paxos_on_learn(log, peer, h, data)
    elif h.type == ACCEPT and paxos_too_far(log, h, data + HEADER_BYTES):
        paxos_maybe_fetch(log, peer, h)   # treat the frame as lost: the disk or catch-up lags
    elif h.type == NACK:
        paxos_on_where(log, peer, h)
    else:
        if h.type == ENTRY and h.number == log.machines.coordinator.number and paxos_may_retell(log, peer, h, True):
            m = paxos_event(log, M_PROGRESS)
            m.source = peer
            m.mark = h.mark
            m.instance = h.instance
            m.yes = True
            paxos_step(log, &m, NULL)
        m = paxos_message(log, peer, h)
        source = paxos_source(h, data)
        if paxos_step(log, &m, &source) == IGNORED:
            paxos_drop(log, DROP_NEEDLESS)
        if (h.type == PROPOSE or h.type == ACCEPT or h.type == HEARTBEAT) and paxos_is_contending(log):
            paxos_raise(log, M_FOLLOWED)
        paxos_apply_chosen(log)
        if h.type == HEARTBEAT:
            paxos_compare(log, peer, h, data + HEADER_BYTES)
        if h.type == ACCEPT or h.type == HEARTBEAT:
            paxos_maybe_fetch(log, peer, h)
    return True


cdef inline bint paxos_is_contending(Log *log) noexcept nogil:
    # Whether following another replica would end a mastership, a candidacy or an election here.
    cdef Machines *s = &log.machines
    return (
        s.reign.state != REIGN_IDLE or s.coordinator.state != COORDINATOR_IDLE
        or s.election.state != ELECTION_RESTING
    )


cdef bint paxos_too_far(Log *log, const Head *h, const char *value) noexcept nogil:
    if h.instance > log.machines.acceptor.chosen + SLOTS:
        paxos_drop(log, DROP_FAR)
        return True
    return paxos_no_room(log, h, value)


cdef bint paxos_learn(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Take a chosen entry if it is the next one.
    cdef Message m = paxos_message(log, peer, h)
    cdef EventSource source = paxos_source(h, data)
    return paxos_step(log, &m, &source) == ROW_ACCEPTOR_LEARN


cdef void paxos_on_where(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # A follower that lacks one entry mostly lacks the following ones, too, so send them as well. On a slow link, wait
    # until most of the entries sent before have left: otherwise each NACK makes the queue longer. On a long link, more
    # NACKs come before these entries arrive, so wait the longer, the more bytes they have.
    cdef Message m = paxos_message(log, peer, h)
    cdef uint64_t end = h.instance + SLOTS, before = buf_size(&log.links[peer][0].output), parts
    cdef int row
    cdef bint waits = log.now < log.resend_at[peer] or before > CHANNEL_RESERVE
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
        parts = (buf_size(&log.links[peer][0].output) - before) // CHANNEL_RESERVE
        log.resend_at[peer] = log.now + log.settings.beat_us // 4 + parts * log.settings.beat_us
        m.instance += 1
