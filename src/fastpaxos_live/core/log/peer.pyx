# The state of each peer: its links, and its progress as its frames report it.
#
# A follower that lags still answers heartbeats, so it looks as healthy as the others. But it can't acknowledge a new
# entry, and each ACCEPT takes bandwidth that it needs for catch-up. So the master pauses its ACCEPTs. Safety does not
# depend on that: to the protocol, a withheld ACCEPT is a lost one.

cdef enum:
    PAUSE_BEATS = 4  # no ACCEPTs for this long after a follower reports a long gap; it reports it at each heartbeat
    ROUND_TRIP_AGING = 256  # the shortest round trip grows by this part with each heartbeat, since routes change

# A long entry is sent from its slot. The output has a gap for it, which is filled only if the slot is needed first. So
# no slow peer pins an entry, and the output has the same size as in the reference.
cdef struct Loan:
    const LogEntry *entry  # NULL: there is no gap
    size_t ahead           # bytes of the output before the gap
    size_t size            # of the gap: the last bytes of the entry's value

cdef struct Link:  # one channel to a peer; frames leave in order, or not at all
    bint up        # connected
    Buf input      # received, not handled yet
    Buf output     # to be sent
    size_t bulk    # bytes of that up to the end of the last bulk frame
    size_t longest  # frame of this connection
    Loan loan      # a part of `output` that is elsewhere

cdef struct FetchWindow:  # flow control for the parts of this log that one peer fetches (catchup.pyx)
    uint64_t asked   # the instance that it asked for last
    uint64_t next    # the first one that was not sent; 0: unknown
    uint64_t part    # bytes of the last read
    uint64_t end     # the position after the last read
    uint64_t size    # bytes that may be in flight
    uint64_t until   # parts that begin before this position are sent ahead; 0: no part until it asks again
    uint32_t reads   # outstanding disk reads

cdef struct Peer:
    # All that this replica tracks about one replica of the cell, like etcd's Progress. It has one for itself, too.
    # Only the variables of the protocol's machines are elsewhere, since the model checker explores them: `acked` and
    # `heard` in spec/machines/reign.py, `after` and `got` in spec/machines/coordinator.py.

    # Its connection.
    Link links[2]                # by channel
    Buf text                     # its name and addresses in this replica's configuration; empty: unknown
    uint64_t disk_id             # from its handshake; 0: unknown
    uint64_t reign               # the highest number of its ACCEPTs and HEARTBEATs since channel 0 was opened
    uint32_t level_max           # the highest level of its program, from its last handshake; 0: unknown
    bint responded               # since the handshake, it has replied or asked to rejoin
    bint responded_as_voter      # its last response was that of a voter
    uint64_t responded_at        # when it last replied or asked to rejoin
    uint64_t voted_at            # when it last replied as a voter
    uint64_t voter_heard_at      # when its voting incarnation replied last, in this mastership
    uint64_t round_trip_us       # the shortest lately, on this connection; 0: unknown
    uint64_t answered_at         # when it last answered a heartbeat
    uint64_t heard_at            # when its last frame came
    bint bulk_blocked            # channel 1 refused a bulk frame in this turn
    uint64_t voteless_until      # it has asked for entries as a non-voting replica, which counts until then
    # Its log.
    uint64_t stored              # its disk has all entries up to here, as it reported
    uint64_t committed           # all entries up to here are chosen, and on its disk
    uint64_t learned             # its commit index when it last asked to rejoin
    uint64_t unlearned           # how far `learned` was below this master's commit index
    uint64_t first_asked         # the master's commit index that its first such request named
    uint64_t before_gap          # it had all entries up to here when it last reported a gap
    uint64_t goal                # this replica's commit index at the time `goal_at`
    uint64_t goal_at
    uint64_t caught_up_at        # it has all entries that were chosen at this time
    uint64_t paused_until        # it gets no new entries until then
    uint64_t resent_at           # when entries were last sent again, on this connection; 0: never
    uint64_t acked_before_write  # `reign.acked` when this replica's disk began its current write
    uint64_t free_bytes          # by how much its log may still grow; 0: there is no limit
    uint64_t free_at             # `free_bytes` accounts for all entries sent to it before this time
    # Catch-up.
    FetchWindow window           # for its FETCHes
    uint32_t fetch_timeouts      # FETCHes of this replica that it left unanswered, in a row
    bint fetch_sent              # it has sent an entry since its last FETCHED
    bint fetch_helped            # this replica has learned one of those entries
    bint compacted               # it has `CatchUp.missing` only in a snapshot
    # Its promise to this replica.
    bint clock_known             # the promise has arrived, with its wall clock
    int64_t clock_ahead_ms       # how far that clock is ahead of the time since boot here
    SerialRecord serial          # that came with it; zeroes: none did
    uint64_t repeat_number       # sequence number of the promise that it repeats after a reconnect
    uint64_t repeat_from         # last entry received when the current repetition began
    uint64_t repeat_before       # last entry received when the previous repetition began
    # Long frames, which hold up all others.
    uint64_t paid_until          # the bytes of its present one have earned the time up to here
    uint64_t arriving_at         # when the machines last heard of one
    uint64_t taking_at           # when it last said that one of this replica is arriving
    uint64_t shown_at            # the number of the last promise that brought it a long entry, on this connection


# Links.
cdef void log_open(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    cdef Link *link = &log.peers[peer].links[channel]
    expect(
        not buf_size(&link.input) and not buf_size(&link.output), b"a connection must start with empty buffers")
    log_widen(log, peer)
    link.up = True
    if not channel:
        log.peers[peer].reign = 0   # it may be another process


cdef void log_close(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    cdef Peer *p = &log.peers[peer]
    cdef Link *link = &p.links[channel]
    cdef Message m
    cdef bint broken = link.up and channel == 0
    expect(0 < peer <= REPLICAS_MAX and peer != log.me, b"a connection must be to a peer")
    link.up = False
    link.bulk = link.longest = 0
    link.loan.entry = NULL
    if channel:
        p.window.asked = p.window.next = p.window.until = 0
        p.fetch_sent = p.fetch_helped = False
        p.fetch_timeouts = 0
        if peer == log.catchup.peer:
            log.catchup.at = u64_min(log.catchup.at, log.now)
    else:
        p.round_trip_us = p.resent_at = p.shown_at = 0
    buf_trim(&link.input, 0)
    buf_trim(&link.output, 0)
    if broken:
        m = paxos_event(log, M_DISCONNECTED)
        m.source = peer
        paxos_step(log, &m, NULL)


cdef inline bint log_is_open(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    return log.peers[peer].links[channel].up


cdef char *log_space(Log *log, uint32_t peer, uint32_t channel, size_t least, size_t *capacity) noexcept nogil:
    # Return where to put bytes that arrive: at least `least`, at most `capacity`.
    cdef Buf *b = &log.peers[peer].links[channel].input
    buf_reserve(b, least)
    capacity[0] = b.capacity - b.end
    return b.data + b.end


cdef size_t log_output(Log *log, uint32_t peer, uint32_t channel, const char **data) noexcept nogil:
    cdef Link *link = &log.peers[peer].links[channel]
    data[0] = link.output.data + link.output.start
    if link.loan.entry == NULL:
        return buf_size(&link.output)
    if link.loan.ahead:
        return link.loan.ahead
    data[0] = loan_bytes(&link.loan)
    return link.loan.size


cdef size_t log_output_bytes(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    return buf_size(&log.peers[peer].links[channel].output)


cdef inline const char *loan_bytes(const Loan *loan) noexcept nogil:
    return loan.entry.value.data + loan.entry.value.end - loan.size


cdef void loan_sent(Loan *loan, size_t size) noexcept nogil:
    expect(size <= (loan.ahead if loan.ahead else loan.size), b"only one piece of the output can be sent at a time")
    if loan.ahead:
        loan.ahead -= size
    else:
        loan.size -= size
    if not loan.size:
        loan.entry = NULL


cdef void links_recall(Log *log, const LogEntry *e) noexcept nogil:
    # Run this before the value of an entry changes or goes.
    cdef Link *link
    cdef uint32_t peer
    if buf_size(&e.value) < LONG_ENTRY_BYTES:
        return
    for peer in range(1, log.replicas + 1):
        link = &log.peers[peer].links[0]
        if link.loan.entry == e:
            expect(link.loan.ahead + link.loan.size <= buf_size(&link.output), b"a gap must be within the output")
            bytes_copy(link.output.data + link.output.start + link.loan.ahead, loan_bytes(&link.loan), link.loan.size)
            link.loan.entry = NULL


cdef void log_sent(Log *log, uint32_t peer, uint32_t channel, size_t size) noexcept nogil:
    cdef Link *link = &log.peers[peer].links[channel]
    expect(size <= buf_size(&link.output), b"only queued bytes can be sent")
    buf_take(&link.output, size)
    if link.loan.entry != NULL:
        loan_sent(&link.loan, size)
    link.bulk -= u64_min(size, link.bulk)
    if not buf_size(&link.output) and link.output.capacity > 4 * BATCH_BYTES:
        buf_trim(&link.output, 0)


cdef inline bint link_has_room(size_t waiting, size_t length, size_t longest) noexcept nogil:
    # Whether a frame of this length may be queued after `waiting` bytes. Long frames, even a single one of the maximum
    # length, must not keep out short ones. Otherwise a promise whose last entry never fits would never be sent.
    if length <= SHORT_BYTES:
        return waiting < u64_max(longest, USUAL_FRAME_BYTES_MAX) + CHANNEL_RESERVE * (1 + (length <= BARE_BYTES))
    return waiting < CHANNEL_RESERVE or waiting + length <= CHANNEL_BYTES_MAX


cdef inline bint link_may_send(Log *log, uint32_t peer, uint32_t channel, size_t length) noexcept nogil:
    cdef Link *link = &log.peers[peer].links[channel]
    return link.up and link_has_room(buf_size(&link.output), length, link.longest)


cdef inline Buf *link_queue(Link *link, size_t length) noexcept nogil:
    # Return the output, for a frame of this length.
    link.longest = u64_max(link.longest, length)
    return &link.output


cdef inline void link_drop(Log *log, uint32_t peer, uint32_t channel) noexcept nogil:
    paxos_drop(log, DROP_FULL if log.peers[peer].links[channel].up else DROP_CLOSED)


cdef void link_send(Log *log, uint32_t peer, uint32_t channel, const Head *h, const char *payload) noexcept nogil:
    # Like log_send, if the header is complete.
    if link_may_send(log, peer, channel, h.length):
        frame_put(link_queue(&log.peers[peer].links[channel], h.length), h, payload)
    else:
        link_drop(log, peer, channel)


cdef void link_send_entry(Log *log, uint32_t peer, const Head *h, const LogEntry *e) noexcept nogil:
    # The same for a frame on channel 0 whose payload is the value of this entry.
    cdef Link *link = &log.peers[peer].links[0]
    cdef size_t size = buf_size(&e.value)
    debug_expect(h.length == HEADER_BYTES + size, b"the frame must have the whole value")
    if size < LONG_ENTRY_BYTES or link.loan.entry != NULL or not link_may_send(log, peer, 0, h.length):
        link_send(log, peer, 0, h, e.value.data + e.value.start)
        return
    frame_put(link_queue(link, h.length), h, NULL)
    link.loan = Loan(e, buf_size(&link.output), size)
    link.output.end += size


cdef bint log_offer(
    Log *log, uint32_t peer, uint32_t channel, Head *h, const char *payload, size_t size
) noexcept nogil:
    # Queue a frame if the channel is open and not full. If not, the caller keeps the payload.
    if not link_may_send(log, peer, channel, HEADER_BYTES + size):
        return False
    frame_add(link_queue(&log.peers[peer].links[channel], HEADER_BYTES + size), log.seed, h, payload, size)
    return True


cdef bint log_send(
    Log *log, uint32_t peer, uint32_t channel, Head *h, const char *payload, size_t size
) noexcept nogil:
    # Queue a frame. If the channel is closed or full the frame is lost, which the protocol tolerates.
    if log_offer(log, peer, channel, h, payload, size):
        return True
    link_drop(log, peer, channel)
    return False


cdef bint log_takes_bulk(Log *log, uint32_t peer) noexcept nogil:
    # Whether a long frame on channel 1 would hardly delay short ones; if not, wake up when it would. Short frames after
    # the last long one do not count, so they can't starve long ones.
    cdef Link *link = &log.peers[peer].links[1]
    debug_expect(link.bulk <= buf_size(&link.output), b"bulk bytes must be within the output")
    log.peers[peer].bulk_blocked |= link.bulk >= BULK_WAITING_BYTES
    return link.bulk < BULK_WAITING_BYTES


cdef inline void log_note_bulk(Log *log, uint32_t peer) noexcept nogil:
    # Note that the frame queued last on channel 1 is such a frame.
    log.peers[peer].links[1].bulk = buf_size(&log.peers[peer].links[1].output)


# Progress.
cdef void peer_note_progress(Log *log, uint32_t id, const Head *h) noexcept nogil:
    # Note what a frame says about the log of its sender.
    cdef Peer *peer = &log.peers[id]
    debug_expect(h.sender == id, b"a frame must report the progress of its sender")
    peer.heard_at = log.now
    if h.type == ACK and not h.instance:
        peer.taking_at = log.now
    elif h.type == ACK:
        peer.stored = u64_max(peer.stored, h.instance)
        peer.paused_until = 0
        peer.window.until = 0   # it takes ACCEPTs, which bring the same entries
    elif h.type == HEARTBEAT_ACK:
        peer.stored = u64_max(peer.stored, h.instance)
        peer.committed = u64_max(peer.committed, h.instance)
        peer_measure_lag(log, peer, peer_has(log, id))
        peer_measure_round_trip(log, peer, h.sent)
    elif h.type == HEARTBEAT and h.flags < u64_min(LATE_MAX, h.instance) and members_is_voter(log, id, h.incarnation):
        peer.stored = u64_max(peer.stored, h.instance - h.flags)
    elif h.type == NACK:
        peer_note_gap(log, peer, u64_max(h.instance, 1))
    elif h.type == REJOIN:
        peer_note_gap(log, peer, h.commit + 1)
        peer.learned, peer.unlearned = h.commit, h.instance - u64_min(h.instance, h.commit)
        if not peer.first_asked:
            peer.first_asked = h.instance


cdef void peer_note_gap(Log *log, Peer *peer, uint64_t first) noexcept nogil:
    # Entries that are still in memory are sent again, and new ones follow them without a gap.
    cdef bint is_long = first <= log.entries.applied and log.entries.slots[first % SLOTS].instance != first
    peer.before_gap = first - 1
    peer.paused_until = log.now + PAUSE_BEATS * log.settings.beat_us if is_long else 0


cdef void peer_measure_lag(Log *log, Peer *peer, uint64_t has) noexcept nogil:
    debug_expect(peer.caught_up_at <= log.now, b"a peer can't have caught up in the future")
    if has >= log.machines.acceptor.chosen:
        peer.caught_up_at = log.now
        peer.paused_until = 0
    elif has >= peer.goal:
        peer.caught_up_at = peer.goal_at
    else:
        return
    peer.goal = log.machines.acceptor.chosen
    peer.goal_at = log.now


cdef void peer_measure_round_trip(Log *log, Peer *peer, uint64_t sent) noexcept nogil:
    # A heartbeat is answered from memory. The shortest time is the link's; longer ones include queues and busy loops.
    cdef uint64_t took = log.now - sent + 1, known = peer.round_trip_us
    debug_expect(sent <= log.now, b"an answer must not precede its heartbeat")
    peer.round_trip_us = u64_min(took, known + known // ROUND_TRIP_AGING + 1) if known else took
    peer.answered_at = log.now


cdef bint peer_awaits_resent(Log *log, uint32_t id) noexcept nogil:
    # Whether entries that were sent again may still be on their way. Frames keep their order, so they have arrived once
    # the peer answers a later one. Its NACKs until then tell nothing new, unless it answers no heartbeats at all.
    cdef Peer *peer = &log.peers[id]
    cdef bint answers = log.now < peer.answered_at + log.machines.give_up
    if not peer.resent_at or log.machines.reign.heard[id] > peer.resent_at:
        return False
    return answers or log.now < peer.resent_at + log.settings.beat_us


cdef inline uint64_t peer_has(Log *log, uint32_t id) noexcept nogil:
    return u64_max(u64_max(log.machines.reign.acked[id], log.peers[id].committed), log.peers[id].before_gap)


cdef bint peer_lags(Log *log, uint32_t id) noexcept nogil:
    # Whether a peer lacks entries that were chosen long ago.
    cdef uint64_t limit = u64_max(LAG_US_MIN, LAG_LEASES * log.machines.lease_grant)
    return peer_has(log, id) < log.machines.acceptor.chosen and log.now > log.peers[id].caught_up_at + limit


cdef uint64_t log_stored(Log *log, uint32_t peer, uint64_t *disk) noexcept nogil:
    # Return the instance up to which that replica's disk has all entries, as it reported.
    disk[0] = log.peers[peer].disk_id
    return log.peers[peer].stored
