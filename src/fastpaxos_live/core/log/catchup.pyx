# Catch-up (PML 4.2): asks peers for chosen entries that this replica lacks, and sends them such entries. These are read
# back from this replica's log, at the place noted when they were applied.
#
# Each FETCH has one answer: a part of the log, and FETCHED. The next FETCH asks for the entries after that part, so the
# peer can answer it before it comes. The FETCH then only acknowledges the part before, and opens a window that doubles
# with each round trip. Any other FETCH begins anew, with a single part.

cdef enum:
    DOUBLINGS = 6     # of the wait for a peer's answer: one each time it did not answer
    DISTANCE_MAX = 4  # more of them, for peers that answer, but later than they were waited for
    FULL_BEATS = 20   # heartbeats between requests while the disk drops entries: it is full, or lags


cdef void paxos_maybe_fetch(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Ask for entries if an ACCEPT or a heartbeat shows that this replica lags, and they are not on their way. An ACCEPT
    # without a gap before it is followed by all later ones. Catch-up would then bring each entry twice, and neither
    # copy might come as fast as the log grows.
    cdef Acceptor *a = &log.machines.acceptor
    cdef uint64_t known = u64_max(a.last, a.chosen) if h.number == a.reign else a.chosen
    debug_expect(h.type == ACCEPT or h.type == HEARTBEAT, b"a frame of no master shows a lag")
    if log.pending_accepts:   # they may be all that it lacks
        return
    if h.type == ACCEPT and h.number >= a.promised and a.state != ACCEPTOR_MUTE and h.instance <= known:
        log.follows = True
    elif h.mark > a.chosen and (h.number >= a.promised or a.state == ACCEPTOR_MUTE):
        paxos_fetch(log, peer)


cdef void paxos_seek(Log *log) noexcept nogil:
    # A replica whose disk is named may not know that yet, and without it there may be no master: ask all others.
    cdef Acceptor *a = &log.machines.acceptor
    if a.state == ACCEPTOR_MUTE and log.now >= u64_max(a.until, log.fetch_at + 2 * log.settings.beat_us):
        paxos_fetch(log, log.me % log.replicas + 1)


cdef bint paxos_may_fetch(Log *log) noexcept nogil:
    # Repeated requests would only delay a slow answer further.
    cdef uint32_t doublings = min(log.fetch_silent[log.fetch_peer] + log.fetch_distance, <uint32_t>DOUBLINGS)
    if log.fetch_peer and (log.now < log.fetch_at + (2 * log.settings.beat_us << doublings) or buf_size(&log.pending)):
        return False
    if not log.short and disk_backlog(&log.disk) <= 2 * DISK_BYTES_HIGH:
        return True
    return log.now >= log.fetch_at + FULL_BEATS * log.settings.beat_us


cdef void paxos_fetch(Log *log, uint32_t peer) noexcept nogil:
    cdef Head h
    if peer == log.me:
        return
    log.follows = False
    if not paxos_may_fetch(log):
        paxos_drop(log, DROP_ASKED)
        return
    if log.fetch_peer:  # no answer to the last request
        log.fetch_silent[log.fetch_peer] += 1
        log.fetch_skip += 1
    elif log.now >= log.fetch_at + (2 * log.settings.beat_us << DOUBLINGS):
        log.fetch_distance = 0
    peer = (peer - (peer > log.me) - 1 + log.fetch_skip) % (log.replicas - 1) + 1  # among the peers
    peer += peer >= log.me
    expect(0 < peer <= log.replicas and peer != log.me, b"entries are asked for at no other replica")
    log.fetch_peer = peer
    log.fetch_at = log.now
    log.fetch_first = log.machines.acceptor.chosen + 1
    h = log_head(log, FETCH, 0)
    h.instance = log.fetch_first
    if log.applied + 1 == log.fetch_first:
        h.extra = <uint64_t>HISTORY_KNOWN | <uint32_t>log.history
    log_send(log, peer, 1, &h, NULL, 0)


cdef void paxos_on_fetch(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    cdef uint64_t first = h.instance
    cdef Place place
    cdef uint64_t available
    if paxos_is_answered(log, &log.streams[peer], first):
        return
    if buf_size(&log.serving) >= SERVED_MAX * sizeof(Wanted):
        paxos_drop(log, DROP_BUSY)
        return
    if first == 0 or first > log.applied:
        paxos_fetched(log, peer, first, FETCHED_ALL)
        return
    if first <= log.begins:
        paxos_fetched(log, peer, first, FETCHED_GONE)
        return
    if h.extra and paxos_history_at(log, first - 1) != <uint32_t>h.extra:
        paxos_fetched(log, peer, first, FETCHED_DIFFERS)
        return
    place = paxos_place(log, first)[0]
    if log.disk.durable_position < place.position + place.length:
        paxos_fetched(log, peer, first, FETCHED_ALL)
        return
    available = log.disk.durable_position - place.position
    place.length = <uint32_t>u64_max(place.length, u64_min(available, log.settings.fetch_bytes))
    paxos_read(log, peer, first, &place)


cdef bint paxos_is_answered(Log *log, FetchWindow *stream, uint64_t first) noexcept nogil:
    # Move the window for a request, and return whether the answer is on its way already.
    cdef bint follows = stream.asked < first <= stream.next
    cdef uint64_t position
    stream.asked = first
    if not follows:
        stream.next = stream.until = 0
        stream.window = log.settings.fetch_bytes
        return False
    if log.begins < first <= log.applied:
        position = paxos_place(log, first).position
        # If the link or the disk leaves it half empty, a wider window would only add needless parts at the end.
        if position + stream.window // 2 < stream.end + stream.part:
            stream.window = u64_min(stream.window + stream.part, FETCH_AHEAD_MAX * log.settings.fetch_bytes)
        stream.until = position + stream.window
    return first < stream.next or stream.reads


cdef void paxos_read(Log *log, uint32_t peer, uint64_t first, const Place *place) noexcept nogil:
    cdef Wanted want
    debug_expect(buf_size(&log.serving) < SERVED_MAX * sizeof(Wanted), b"too many reads wait for the disk")
    want.peer = peer
    want.instance = first
    buf_add(&log.reads, place, sizeof(Place))
    buf_add(&log.serving, &want, sizeof(Wanted))
    log.streams[peer].reads += 1
    log.streams[peer].part = place.length
    log.streams[peer].end = place.position + place.length


cdef inline bint paxos_may_read_ahead(Log *log, uint32_t peer) noexcept nogil:
    # Replies to forwarded requests share the channel, so only a part or two may wait in it.
    cdef FetchWindow *stream = &log.streams[peer]
    return stream.until and not stream.reads and buf_size(&log.links[peer][1].output) < log.settings.fetch_bytes


cdef inline bint paxos_reads_ahead(Log *log) noexcept nogil:
    # Whether paxos_read_ahead has something to do.
    cdef uint32_t peer
    for peer in range(1, log.replicas + 1):
        if paxos_may_read_ahead(log, peer):
            return True
    return False


cdef void paxos_read_ahead(Log *log) noexcept nogil:
    # Read the next part for each peer whose window has room. The rest after the last whole part waits for its request:
    # by then it is longer, or not needed any more.
    cdef FetchWindow *stream
    cdef Place place
    cdef uint32_t peer
    for peer in range(1, log.replicas + 1):
        if not paxos_may_read_ahead(log, peer):
            continue
        stream = &log.streams[peer]
        debug_expect(stream.asked <= stream.next, b"entries are sent ahead that the peer has")
        if log.begins < stream.next <= log.applied and buf_size(&log.serving) < SERVED_MAX * sizeof(Wanted):
            place = paxos_place(log, stream.next)[0]
            place.length = <uint32_t>u64_max(place.length, log.settings.fetch_bytes)
            if place.position < stream.until and place.position + place.length <= log.disk.durable_position:
                paxos_read(log, peer, stream.next, &place)
                log.reads_ahead += 1
                continue
        stream.until = 0


cdef inline uint64_t log_reads_ahead(Log *log) noexcept nogil:
    return log.reads_ahead


cdef void paxos_end_stream(Log *log, uint32_t peer) noexcept nogil:
    # The parts on their way to a peer, and from it, are lost.
    log.streams[peer].asked = log.streams[peer].next = log.streams[peer].until = 0
    log.fetch_sending &= ~(<uint32_t>1 << peer)
    log.fetch_helping &= ~(<uint32_t>1 << peer)


cdef void paxos_fetched(Log *log, uint32_t peer, uint64_t after, uint8_t why) noexcept nogil:
    cdef Head h = log_head(log, FETCHED, 0)
    h.flags = why
    h.instance = after
    h.mark = log.machines.acceptor.chosen
    log_send(log, peer, 1, &h, NULL, 0)


cdef bint log_read_next(Log *log, uint64_t *position, uint32_t *length) noexcept nogil:
    cdef Place *place = <Place *>(log.reads.data + log.reads.start)
    if not buf_size(&log.reads):
        return False
    position[0] = place.position
    length[0] = place.length
    buf_take(&log.reads, sizeof(Place))
    return True


cdef uint64_t log_read_done(Log *log, uint64_t position, const char *data, size_t size) noexcept nogil:
    # Send the chosen entries that lie in the bytes read. Return the instance of an entry that is not there as written,
    # or 0. Entries of the last group do not count: nothing proves that it was durable, so the next start would cut it
    # off, and lose entries that are still known here.
    cdef Wanted want
    cdef FetchWindow *stream
    cdef Place *place
    cdef Head h, out
    cdef uint64_t instance, at
    if not buf_size(&log.serving):
        return 0
    memcpy(&want, log.serving.data + log.serving.start, sizeof(Wanted))
    buf_take(&log.serving, sizeof(Wanted))
    instance = want.instance
    stream = &log.streams[want.peer]
    stream.reads -= 1
    while log.begins < instance <= log.applied:
        place = paxos_place(log, instance)
        if place.position < position or place.position + place.length > position + size:
            break
        at = place.position - position
        memcpy(&h, data + at, HEADER_BYTES)
        if not frame_valid(log.seed, data + at, place.length) or h.instance != instance:
            if place.position < log.disk.vouched:
                return instance
            break
        out = log_head(log, LEARN, h.number)
        out.instance = instance
        if not log_send(log, want.peer, 1, &out, data + at + HEADER_BYTES, place.length - HEADER_BYTES):
            break
        instance += 1
    if instance == want.instance:
        stream.until = 0
    if stream.asked and not stream.reads:   # the connection is the same, and no later request has begun anew
        stream.next = instance
    paxos_fetched(log, want.peer, instance, FETCHED_ALL)
    return 0


cdef void paxos_on_learn(Log *log, uint32_t peer, const Head *h, const char *data) noexcept nogil:
    # Take a chosen entry if the disk keeps up and has room.
    log.fetch_at = log.now   # even for a known entry: more are on their way
    log.fetch_sending |= <uint32_t>1 << peer
    if paxos_no_room(log, h, data + HEADER_BYTES):
        return
    if not paxos_learn(log, peer, h, data):
        paxos_drop(log, DROP_NEEDLESS)
        return
    debug_expect(log.machines.acceptor.chosen == h.instance, b"an entry was learned that is not the last one chosen")
    log.fetch_helping |= <uint32_t>1 << peer
    if log.fetch_silent[peer]:
        log.fetch_distance = min(log.fetch_distance + 1, <uint32_t>DISTANCE_MAX)
    log.fetch_skip = 0
    memset(log.fetch_silent, 0, sizeof(log.fetch_silent))
    paxos_apply_chosen(log)


cdef void paxos_note_gone(Log *log, uint32_t peer) noexcept nogil:
    debug_expect(peer != log.me, b"a replica misses entries in its own log")
    if log.gone_first != log.fetch_first:
        log.gone = 0
        log.gone_first = log.fetch_first
        log.gone_skip = log.fetch_skip
    log.gone |= <uint32_t>1 << peer


cdef bint paxos_ends_fetch(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Whether this FETCHED ends the request under way. A late answer does if it brought the newest entries: its sender
    # may have the next parts on their way. An answer to a repetition of an earlier request does not.
    cdef uint32_t bit = <uint32_t>1 << peer
    cdef bint sent = log.fetch_sending & bit != 0, helped = log.fetch_helping & bit != 0
    debug_expect(sent or not helped, b"an entry was learned from a peer that sent none")
    log.fetch_sending &= ~bit
    log.fetch_helping &= ~bit
    if helped and h.instance == log.machines.acceptor.chosen + 1 > log.fetch_first > 0:
        return True
    return peer == log.fetch_peer and not (sent and h.instance <= log.fetch_first)


cdef void paxos_on_fetched(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    if not paxos_ends_fetch(log, peer, h):
        paxos_drop(log, DROP_NEEDLESS)
        return
    expect(0 < log.fetch_first <= log.machines.acceptor.chosen + 1, b"entries were asked for behind a gap")
    log.fetch_peer = 0
    log.fetch_silent[peer] = 0
    if h.flags == FETCHED_DIFFERS:
        paxos_differ(log, peer, log.fetch_first - 1)
    elif h.flags == FETCHED_GONE:
        paxos_note_gone(log, peer)
    if h.instance == log.fetch_first:
        log.fetch_skip += 1  # this peer has nothing or can't read it; asked again at once, it would answer the same
    elif h.mark >= h.instance == log.machines.acceptor.chosen + 1 and not log.follows:
        paxos_fetch(log, peer)
