# Catch-up (PML 4.2): a replica that lags fetches chosen entries from a peer, which reads them from its log.
#
# Each FETCH has one reply: a part of the log, then FETCHED. The next FETCH asks for the entries after that part, so the
# peer can send them before it arrives. That FETCH then only acknowledges the previous part, and widens a window that
# doubles with each round trip. Any other FETCH resets the window to a single part. A learned entry is not a vote.

cdef enum:
    DOUBLINGS = 6    # at most, of the timeout of a FETCH: one for each time that the peer did not reply
    BACKOFF_MAX = 4  # further doublings, for peers that reply after the timeout
    FULL_BEATS = 20  # heartbeats between FETCHes while the disk drops entries: it is full, or far behind

cdef struct CatchUp:       # the side that asks; at most one FETCH is outstanding
    uint32_t peer          # that was asked; 0: no FETCH is outstanding
    uint64_t at            # when it was asked, or last sent something; during a long read, when that should end
    uint64_t first         # the first instance asked for
    uint32_t skip          # failed FETCHes since the last progress; each moves on to another peer
    bint follows           # ACCEPTs have come without a gap since entries were last missed
    uint32_t backoff       # doublings of every timeout, until catch-up is idle
    uint64_t missing       # an instance that a peer has compacted
    uint32_t missing_skip  # `skip` when the first peer said so

cdef struct Wanted:    # the entries that a read is for
    uint32_t peer      # that asked; 0: this replica seeks the log hash before them
    uint64_t instance  # the first one wanted
    bint is_extent     # the read has their whole extent
    uint64_t hash      # then that of the peer's FETCH

cdef struct FetchServer:  # the side that replies, to any number of peers
    Buf reads             # of Place: not handed to the disk yet
    Buf wanted            # of Wanted: one for each outstanding read
    uint64_t reads_ahead  # since the start


# The side that asks.
cdef void catchup_maybe_fetch(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Ask for entries if an ACCEPT or a heartbeat shows that this replica lags, and they are not in transit. An ACCEPT
    # without a gap before it is followed by all later ones. Catch-up would then bring each entry twice, and neither
    # copy might come as fast as the log grows.
    cdef Acceptor *a = &log.machines.acceptor
    cdef uint64_t known = u64_max(a.last, a.chosen) if h.number == a.reign else a.chosen
    debug_expect(h.type == ACCEPT or h.type == HEARTBEAT, b"only a master reports the commit index")
    if log.pending.accepts:   # they may be all that it lacks
        return
    if h.type == ACCEPT and h.number >= a.promised and a.state != ACCEPTOR_NONVOTING and h.instance <= known:
        log.catchup.follows = True
    elif h.commit > a.chosen and (h.number >= a.promised or a.state == ACCEPTOR_NONVOTING):
        catchup_fetch(log, peer)


cdef void catchup_poll(Log *log) noexcept nogil:
    # Ask each peer in turn, if this replica hears no master, and the members may have changed. An entry may name its
    # disk by now, and without its vote there may be no master. And a voter that missed a change waits in vain for the
    # votes of those that have left.
    cdef Machines *s = &log.machines
    cdef uint64_t due = u64_max(s.acceptor.until, election_receiving(s))   # or a peer would send that entry, too
    if not catchup_may_miss_change(log):
        return
    if s.acceptor.state != ACCEPTOR_NONVOTING:
        due = u64_max(due, s.acceptor.silent_until) + s.give_up
    if log.now >= u64_max(due, log.catchup.at + 2 * log.settings.beat_us):
        catchup_fetch(log, log.me % log.replicas + 1)


cdef void catchup_note_asked(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Ask a peer whose FETCH shows that it is ahead. This replica may hear a master that missed a change, too. That one
    # never gets further, and `catchup_poll` is never due.
    debug_expect(h.type == FETCH, b"only a FETCH begins after its sender's commit index")
    log.peers[peer].voteless_until = 0 if h.incarnation else log.now + log.machines.give_up
    if h.instance > log.machines.acceptor.chosen + 1 and catchup_may_miss_change(log):
        catchup_ask(log, peer, True)


cdef inline bint catchup_may_miss_change(Log *log) noexcept nogil:
    cdef Machines *s = &log.machines
    if s.acceptor.state == ACCEPTOR_NONVOTING:
        return True
    return s.reign.state == REIGN_IDLE and s.coordinator.state == COORDINATOR_IDLE


cdef uint32_t catchup_sources(Log *log) noexcept nogil:
    # Return the peers that may be asked, as bits.
    cdef uint32_t id, sources = 0
    for id in range(1, log.replicas + 1):
        sources |= <uint32_t>members_is_reached(log, id, 1) << id
    return sources


cdef bint catchup_may_fetch(Log *log) noexcept nogil:
    # An early retry would only delay a slow reply further.
    cdef CatchUp *c = &log.catchup
    cdef uint32_t doublings = min(log.peers[c.peer].fetch_timeouts + c.backoff, <uint32_t>DOUBLINGS)
    if c.peer and (log.now < c.at + (2 * log.settings.beat_us << doublings) or buf_size(&log.pending.frames)):
        return False
    if not log.disk.out_of_space and not disk_is_overrun(&log.disk):
        return True
    return log.now >= log.catchup.at + FULL_BEATS * log.settings.beat_us


cdef inline void catchup_fetch(Log *log, uint32_t peer) noexcept nogil:
    catchup_ask(log, peer, False)


cdef void catchup_ask(Log *log, uint32_t peer, bint is_ahead) noexcept nogil:
    # If earlier FETCHes have failed, ask another peer, unless this one has just shown that it is ahead.
    cdef Head h
    cdef uint32_t rank, sources = catchup_sources(log)
    if peer == log.me or not sources:
        return
    log.catchup.follows = False
    if not catchup_may_fetch(log):
        paxos_drop(log, DROP_ASKED)
        return
    if log.catchup.peer:  # the last FETCH has timed out
        if log.peers[log.catchup.peer].links[1].up:   # a peer without a connection is not slow
            log.peers[log.catchup.peer].fetch_timeouts += 1
        log.catchup.skip += 1
    elif log.now >= log.catchup.at + (2 * log.settings.beat_us << DOUBLINGS):
        log.catchup.backoff = 0
    rank = (replicas_count(sources & (1 << peer) - 1) + (0 if is_ahead else log.catchup.skip)) % replicas_count(sources)
    peer = 1
    while replicas_count(sources & (2 << peer) - 1) <= rank:
        peer += 1
    expect(0 < peer <= log.replicas and peer != log.me, b"a FETCH must go to a peer")
    log.catchup.peer = peer
    log.catchup.at = log.now
    log.catchup.first = log.machines.acceptor.chosen + 1
    h = log_head(log, FETCH, 0)
    h.instance = log.catchup.first
    if log.entries.applied + 1 == log.catchup.first:
        h.extra = <uint64_t>HASH_KNOWN | <uint32_t>log.entries.hash
    log_send(log, peer, 1, &h, NULL, 0)


cdef void catchup_note_learned(Log *log, Peer *sender) noexcept nogil:
    # A peer has sent the next entry.
    cdef uint32_t id
    debug_expect(sender.fetch_sent, b"only a peer that sent an entry can have helped")
    sender.fetch_helped = True
    if sender.fetch_timeouts:
        log.catchup.backoff = min(log.catchup.backoff + 1, <uint32_t>BACKOFF_MAX)
    log.catchup.skip = 0
    for id in range(1, log.replicas + 1):
        log.peers[id].fetch_timeouts = 0


cdef void catchup_on_fetched(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    if h.flags == FETCHED_READING:   # or each peer in turn would be asked, and send the entry
        if peer == log.catchup.peer and h.instance == log.catchup.first:
            log.catchup.at = log.now + disk_storing_us(log, u64_min(h.extra, FRAME_BYTES_MAX))
        return
    if not catchup_ends_fetch(log, peer, h):
        paxos_drop(log, DROP_NEEDLESS)
        return
    expect(0 < log.catchup.first <= log.machines.acceptor.chosen + 1, b"a FETCH must leave no gap")
    log.catchup.peer = 0
    log.peers[peer].fetch_timeouts = 0
    if h.flags == FETCHED_DIVERGED:
        divergence_note_refusal(log, peer, log.catchup.first - 1)
    elif h.flags == FETCHED_COMPACTED:
        catchup_note_compacted(log, peer)
    if h.instance == log.catchup.first:
        log.catchup.skip += 1  # it lacks the entry, or can't read it: asking it again at once would not help
    elif h.commit >= h.instance == log.machines.acceptor.chosen + 1 and not log.catchup.follows:
        catchup_fetch(log, peer)


cdef bint catchup_ends_fetch(Log *log, uint32_t id, const Head *h) noexcept nogil:
    # Whether this FETCHED ends the outstanding FETCH. A late reply does if it brought the newest entries: its sender
    # may have the next parts in transit. A reply to the retry of an earlier FETCH does not.
    cdef Peer *peer = &log.peers[id]
    cdef bint sent = peer.fetch_sent, helped = peer.fetch_helped
    debug_expect(sent or not helped, b"only a peer that sent an entry can have helped")
    peer.fetch_sent = peer.fetch_helped = False
    if helped and h.instance == log.machines.acceptor.chosen + 1 > log.catchup.first > 0:
        return True
    return id == log.catchup.peer and not (sent and h.instance <= log.catchup.first)


cdef void catchup_note_compacted(Log *log, uint32_t peer) noexcept nogil:
    cdef uint32_t id
    debug_expect(peer != log.me, b"a replica does not fetch from itself")
    if log.catchup.missing != log.catchup.first:
        log.catchup.missing = log.catchup.first
        log.catchup.missing_skip = log.catchup.skip
        for id in range(1, log.replicas + 1):
            log.peers[id].compacted = False
    log.peers[peer].compacted = True


cdef uint32_t log_snapshot_sources(Log *log) noexcept nogil:
    # Return the peers, as bits, that have the next entry only in a snapshot; 0 while some log may still have it.
    cdef CatchUp *c = &log.catchup
    cdef uint32_t id, peers = 0
    if c.missing == log_chosen(log) + 1 and c.skip >= c.missing_skip + replicas_count(catchup_sources(log)):
        for id in range(1, log.replicas + 1):
            peers |= <uint32_t>log.peers[id].compacted << id
    return peers


# The side that replies.
cdef void catchup_on_fetch(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Start the read for a FETCH, or reply why there is none.
    cdef uint64_t first = h.instance, available
    cdef Place place
    if catchup_advance(log, &log.peers[peer].window, first):
        return
    if buf_size(&log.server.wanted) >= SERVED_MAX * sizeof(Wanted):
        paxos_drop(log, DROP_BUSY)
    elif first == 0 or first > log.entries.applied:
        catchup_send_fetched(log, peer, first, FETCHED_ALL)
    elif first <= log.entries.compacted:
        catchup_send_fetched(log, peer, first, FETCHED_COMPACTED)
    elif first <= log.entries.unplaced:
        catchup_read_extent(log, Wanted(peer, first, True, h.extra))
    elif h.extra and entries_hash_at(log, first - 1) != <uint32_t>h.extra:
        catchup_send_fetched(log, peer, first, FETCHED_DIVERGED)
    elif not log_keeps(log, first):
        catchup_send_fetched(log, peer, first, FETCHED_ALL)
    elif catchup_is_long(log, entries_place(log, first).length) and catchup_is_serving(log, &log.peers[peer]):
        paxos_drop(log, DROP_BUSY)
    else:
        place = entries_place(log, first)[0]
        available = log.disk.durable_position - place.position
        place.length = <uint32_t>u64_max(place.length, u64_min(available, log.settings.fetch_bytes))
        catchup_read(log, Wanted(peer, first, False, 0), &place)


cdef void catchup_read_extent(Log *log, Wanted want) noexcept nogil:
    cdef const Extent *extent = extents_of(log, want.instance)
    cdef Place place = Place(extent.position, u64_min(extent.end, log.disk.durable_position) - extent.position, 0)
    if catchup_is_long(log, place.length) and catchup_is_serving(log, &log.peers[want.peer]):
        paxos_drop(log, DROP_BUSY)
    else:
        catchup_read(log, want, &place)


cdef bint log_seek_hash(Log *log, uint64_t instance) noexcept nogil:
    # Keep the log hash up to an instance from now on; return False while it is being read from the log.
    cdef Entries *entries = &log.entries
    if instance != entries.sought:
        entries.sought, entries.sought_hash = instance, 0
    if entries.sought_hash or not entries.compacted <= instance < entries.unplaced:
        return True
    if not log.peers[0].window.reads and buf_size(&log.server.wanted) < SERVED_MAX * sizeof(Wanted):
        catchup_read_extent(log, Wanted(0, instance + 1, True, 0))
    return False


cdef inline bint catchup_is_long(Log *log, uint64_t length) noexcept nogil:
    return length > u64_max(log.settings.fetch_bytes, log.settings.long_frame_bytes)


cdef inline bint catchup_is_serving(Log *log, Peer *peer) noexcept nogil:
    # Whether an earlier reply is under way. A FETCH that has timed out most likely repeats its request.
    return peer.window.reads or catchup_is_long(log, buf_size(&peer.links[1].output))


cdef bint catchup_advance(Log *log, FetchWindow *window, uint64_t first) noexcept nogil:
    # Move the window for a FETCH, and return whether the reply is in transit already.
    cdef bint follows = window.asked < first <= window.next
    cdef uint64_t position
    window.asked = first
    if not follows:
        window.next = window.until = 0
        window.size = log.settings.fetch_bytes
        return False
    if entries_is_indexed(log, first):
        position = entries_place(log, first).position
        # If the link or the disk leaves it half empty, a wider window would only add needless parts at the end.
        if position + window.size // 2 < window.end + window.part:
            window.size = u64_min(window.size + window.part, FETCH_AHEAD_MAX * log.settings.fetch_bytes)
        window.until = position + window.size
    return first < window.next or window.reads


cdef void catchup_read(Log *log, Wanted want, const Place *place) noexcept nogil:
    cdef FetchWindow *window = &log.peers[want.peer].window
    cdef Head h
    debug_expect(
        buf_size(&log.server.wanted) < SERVED_MAX * sizeof(Wanted), b"at most SERVED_MAX reads are outstanding")
    buf_add(&log.server.reads, place, sizeof(Place))
    buf_add(&log.server.wanted, &want, sizeof(Wanted))
    window.reads += 1
    window.part = place.length
    window.end = place.position + place.length
    if want.peer and catchup_is_long(log, place.length):
        h = log_head(log, FETCHED, 0)
        h.instance, h.extra, h.flags = want.instance, place.length, FETCHED_READING
        log_send(log, want.peer, 1, &h, NULL, 0)


cdef inline bint catchup_may_read_ahead(Log *log, Peer *peer) noexcept nogil:
    # Whether to try the next part. Only one or two may be queued: forwarded requests share the channel.
    return peer.window.until and not peer.window.reads and buf_size(&peer.links[1].output) < log.settings.fetch_bytes


cdef void catchup_read_ahead(Log *log, uint32_t peer) noexcept nogil:
    # Read the next part for a peer if it is within the window. The remainder after the last whole part waits for its
    # FETCH: by then it is longer, or not needed any more.
    cdef FetchWindow *window = &log.peers[peer].window
    cdef Place place
    debug_expect(window.asked <= window.next, b"read-ahead must not start before the last FETCH")
    if entries_is_indexed(log, window.next) and buf_size(&log.server.wanted) < SERVED_MAX * sizeof(Wanted):
        place = entries_place(log, window.next)[0]
        place.length = <uint32_t>u64_max(place.length, log.settings.fetch_bytes)
        if place.position < window.until and place.position + place.length <= log.disk.durable_position:
            catchup_read(log, Wanted(peer, window.next, False, 0), &place)
            log.server.reads_ahead += 1
            return
    window.until = 0


cdef inline uint64_t log_reads_ahead(Log *log) noexcept nogil:
    return log.server.reads_ahead


cdef void catchup_send_fetched(Log *log, uint32_t peer, uint64_t after, uint8_t why) noexcept nogil:
    cdef Head h = log_head(log, FETCHED, 0)
    h.flags = why
    h.instance = after
    h.commit = log.machines.acceptor.chosen
    log_send(log, peer, 1, &h, NULL, 0)


cdef bint log_read_next(Log *log, uint64_t *position, uint32_t *length) noexcept nogil:
    cdef Place *place = <Place *>(log.server.reads.data + log.server.reads.start)
    if not buf_size(&log.server.reads):
        return False
    position[0] = place.position
    length[0] = place.length
    buf_take(&log.server.reads, sizeof(Place))
    return True


cdef uint64_t log_read_done(Log *log, uint64_t position, const char *data, size_t size) noexcept nogil:
    # Send the chosen entries that are in the bytes read; return the instance of a damaged one, or 0. Damage in the last
    # group is not reported, because no later group proves that it was durable. The next start would truncate it, and
    # lose entries that this replica still has in memory.
    cdef Wanted want
    cdef Place *place
    cdef Head h
    cdef uint64_t instance, at
    if not buf_size(&log.server.wanted):
        return 0
    memcpy(&want, log.server.wanted.data + log.server.wanted.start, sizeof(Wanted))
    buf_take(&log.server.wanted, sizeof(Wanted))
    instance = want.instance
    log.peers[want.peer].window.reads -= 1
    if want.is_extent and instance > log.entries.compacted:
        return catchup_extent_done(log, &want, position, data, size)
    while entries_is_indexed(log, instance):
        place = entries_place(log, instance)
        if place.position < position or place.position + place.length > position + size:
            break
        at = place.position - position
        memcpy(&h, data + at, HEADER_BYTES)
        if not frame_valid(log.seed, data + at, place.length) or h.instance != instance:
            if place.position < log.disk.last_durable:
                return instance
            break
        if not catchup_teach(log, want.peer, &h, data + at + HEADER_BYTES):
            break
        instance += 1
    catchup_end_reply(log, &want, instance)
    return 0


cdef uint64_t catchup_extent_done(
    Log *log, const Wanted *want, uint64_t position, const char *data, size_t size
) noexcept nogil:
    cdef const Extent *extent = extents_of(log, want.instance)
    cdef ExtentReader r = ExtentReader(data, size, position, extent.position - position, extent.first, extent.hash)
    cdef bint is_whole = position + size >= extent.end
    cdef uint64_t instance = extent.first
    cdef uint32_t before = <uint32_t>r.hash
    cdef Head h
    cdef const char *value = extents_next(log, extent, &r, &h)
    while value != NULL:
        if instance == want.instance and not want.peer:
            log.entries.sought_hash = HASH_KNOWN | before if log.entries.sought == instance - 1 else 0
            return 0
        if instance == want.instance and want.hash and <uint32_t>want.hash != before:
            catchup_send_fetched(log, want.peer, instance, FETCHED_DIVERGED)
            return 0
        if instance >= want.instance and not catchup_teach(log, want.peer, &h, value):
            is_whole = False
            break
        instance, before = r.instance, <uint32_t>r.hash
        value = extents_next(log, extent, &r, &h)
    if is_whole and instance <= extent.last and extent.end <= log.disk.last_durable:
        return instance
    catchup_end_reply(log, want, u64_max(want.instance, instance))
    return 0


cdef inline bint catchup_teach(Log *log, uint32_t peer, const Head *h, const char *value) noexcept nogil:
    cdef Head out = log_head(log, LEARN, h.number)
    out.instance = h.instance
    return log_send(log, peer, 1, &out, value, h.length - HEADER_BYTES)


cdef void catchup_end_reply(Log *log, const Wanted *want, uint64_t after) noexcept nogil:
    cdef FetchWindow *window = &log.peers[want.peer].window
    if after == want.instance:
        window.until = 0
    if window.asked and not window.reads:   # the connection is the same, and no later FETCH has reset the window
        window.next = after
    if want.peer:
        catchup_send_fetched(log, want.peer, after, FETCHED_ALL)
