# Links to peers, two channels each. Frames leave in order, or not at all.

cdef void log_open(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    cdef Link *link = &log.links[peer][channel]
    expect(
        not buf_size(&link.input) and not buf_size(&link.output), b"a connection begins with what the last one left")
    link.up = True


cdef void log_close(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    cdef Link *link = &log.links[peer][channel]
    cdef Message m
    cdef bint broken = link.up and channel == 0
    expect(0 < peer <= log.replicas and peer != log.me, b"a connection to no peer is closed")
    link.up = False
    link.bulk = 0
    if channel:
        paxos_end_stream(log, peer)
    buf_trim(&link.input, 0)
    buf_trim(&link.output, 0)
    if broken:
        m = paxos_event(log, M_GONE)
        m.source = peer
        paxos_step(log, &m, NULL)


cdef inline bint log_is_open(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    return log.links[peer][channel].up


cdef char *log_space(Log *log, uint32_t peer, uint32_t channel, size_t least, size_t *room) noexcept nogil:
    # Return where to put bytes that arrive: at least `least`, at most `room`.
    cdef Buf *b = &log.links[peer][channel].input
    buf_reserve(b, least)
    room[0] = b.capacity - b.end
    return b.data + b.end


cdef bint log_fed(Log *log, uint32_t peer, uint32_t channel, size_t size) noexcept nogil:
    # Handle `size` bytes that arrived. Return False if they are no frames of this peer.
    cdef Buf *b = &log.links[peer][channel].input
    expect(size <= b.capacity - b.end, b"more bytes came in than there was room for")
    b.end += size
    return paxos_feed(log, peer, channel)


cdef size_t log_output(Log *log, uint32_t peer, uint32_t channel, const char **data) noexcept nogil:
    cdef Buf *b = &log.links[peer][channel].output
    data[0] = b.data + b.start
    return buf_size(b)


cdef void log_sent(Log *log, uint32_t peer, uint32_t channel, size_t size) noexcept nogil:
    cdef Buf *b = &log.links[peer][channel].output
    expect(size <= buf_size(b), b"more bytes went out than waited")
    buf_take(b, size)
    log.links[peer][channel].bulk -= u64_min(size, log.links[peer][channel].bulk)
    if not buf_size(b) and b.capacity > 4 * BATCH_BYTES:
        buf_trim(b, 0)


cdef inline Head log_head(Log *log, uint8_t type, uint64_t number) noexcept nogil:
    cdef Head h
    memset(&h, 0, sizeof(h))
    h.type = type
    h.sender = <uint8_t>log.me
    h.incarnation = <uint16_t>log.life
    h.number = number
    return h


cdef inline bint paxos_has_room(size_t waiting, size_t length) noexcept nogil:
    # Whether a frame of this length may join `waiting` queued bytes. Bulk, even a single frame of maximal length, must
    # not keep out short frames: a promise whose last entry never fits would never be given.
    if length <= SHORT_BYTES:
        return waiting < FRAME_BYTES_MAX + CHANNEL_RESERVE + CHANNEL_RESERVE * (length <= BARE_BYTES)
    return waiting < CHANNEL_RESERVE or waiting + length <= CHANNEL_BYTES_MAX


cdef inline bint paxos_may_send(Log *log, uint32_t peer, uint32_t channel, size_t length) noexcept nogil:
    cdef Link *link = &log.links[peer][channel]
    return link.up and paxos_has_room(buf_size(&link.output), length)


cdef inline void paxos_lose(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    paxos_drop(log, DROP_FULL if log.links[peer][channel].up else DROP_CLOSED)


cdef void paxos_send_bytes(Log *log, uint32_t peer, uint32_t channel, const char *frame, size_t length) noexcept nogil:
    # Like log_send, for a complete frame.
    if paxos_may_send(log, peer, channel, length):
        buf_add(&log.links[peer][channel].output, frame, length)
    else:
        paxos_lose(log, peer, channel)


cdef bint log_offer(
    Log *log, uint32_t peer, uint32_t channel, Head *h, const char *payload, size_t size
) noexcept nogil:
    # Queue a frame if the channel is open and has room. If not, the caller keeps the payload.
    if not paxos_may_send(log, peer, channel, HEADER_BYTES + size):
        return False
    frame_add(&log.links[peer][channel].output, log.seed, h, payload, size)
    return True


cdef bint log_send(
    Log *log, uint32_t peer, uint32_t channel, Head *h, const char *payload, size_t size
) noexcept nogil:
    # Queue a frame. If the channel is closed or full the frame is lost, which the protocol tolerates.
    if log_offer(log, peer, channel, h, payload, size):
        return True
    paxos_lose(log, peer, channel)
    return False


cdef bint log_takes_bulk(Log *log, uint32_t peer) noexcept nogil:
    # Whether a long frame on channel 1 would hardly delay short ones; if not, wake up when it would. Frames after the
    # last bulk do not count. So bulk has its turn, however many others there are.
    debug_expect(log.links[peer][1].bulk <= buf_size(&log.links[peer][1].output), b"bulk waits that has left")
    if log.links[peer][1].bulk < BULK_WAITING_BYTES:
        return True
    log.awaited |= <uint32_t>1 << peer
    return False


cdef inline void log_note_bulk(Log *log, uint32_t peer) noexcept nogil:
    # Note that the frame queued last on channel 1 is such a frame.
    log.links[peer][1].bulk = buf_size(&log.links[peer][1].output)


cdef inline bint paxos_takes_more(Log *log) noexcept nogil:
    # Whether a channel takes bulk again that refused it in this turn.
    cdef uint32_t peer
    if log.awaited:
        for peer in range(1, log.replicas + 1):
            if log.awaited >> peer & 1 and log.links[peer][1].bulk < BULK_WAITING_BYTES:
                return True
    return False


cdef inline bint paxos_goes_to(Log *log, uint32_t peer, uint32_t to) noexcept nogil:
    return peer != log.me and (to >= ALL or peer == to)


# How far the followers of a master lag.
#
# A follower that lags answers heartbeats, so it looks as healthy as the others. But it can't acknowledge a new value,
# and each one that it is sent takes as much of its link as it needs for catch-up. No decision of the protocol depends
# on this file: an ACCEPT that is withheld is one that the network has lost.

cdef enum:
    SPARED_BEATS = 4  # after a follower has reported a long gap; it does so again at each heartbeat


cdef inline void lag_note(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Note what a frame says about the progress of its sender.
    debug_expect(h.sender == peer, b"a frame shows the progress of another replica than its sender")
    if h.type == ACK:
        log.followers[peer].spared_until = 0
        log.streams[peer].until = 0   # it takes ACCEPTs, which bring the same entries
    elif h.type == HEARTBEAT_ACK:
        lag_measure(log, peer)
    elif h.type == NACK:
        lag_note_gap(log, peer, u64_max(h.instance, 1))
    elif h.type == REJOIN:
        lag_note_gap(log, peer, h.mark + 1)


cdef void lag_note_gap(Log *log, uint32_t peer, uint64_t first) noexcept nogil:
    # Entries that are still in memory are sent again, and new ones connect to them.
    cdef bint is_long = first <= log.applied and log.slots[first % SLOTS].instance != first
    log.followers[peer].has = first - 1
    log.followers[peer].spared_until = log.now + SPARED_BEATS * log.settings.beat_us if is_long else 0


cdef void lag_measure(Log *log, uint32_t peer) noexcept nogil:
    cdef Follower *follower = &log.followers[peer]
    cdef uint64_t has = lag_has(log, peer)
    if has >= log.machines.acceptor.chosen:
        follower.current_at = log.now
        follower.spared_until = 0
    elif has >= follower.goal:
        follower.current_at = follower.goal_at
    else:
        return
    follower.goal = log.machines.acceptor.chosen
    follower.goal_at = log.now


cdef inline uint64_t lag_has(Log *log, uint32_t peer) noexcept nogil:
    return u64_max(u64_max(log.machines.reign.acked[peer], log.reached[peer]), log.followers[peer].has)


cdef inline bint lag_is_spared(Log *log, uint32_t peer) noexcept nogil:
    # Whether a peer lags too far to take a new value.
    return log.now < log.followers[peer].spared_until


cdef bint lag_lags(Log *log, uint32_t peer) noexcept nogil:
    # Whether a peer lacks values that were chosen long ago.
    cdef uint64_t limit = u64_max(LAG_US_MIN, LAG_LEASES * log.machines.lease_grant)
    return lag_has(log, peer) < log.machines.acceptor.chosen and log.now > log.followers[peer].current_at + limit
