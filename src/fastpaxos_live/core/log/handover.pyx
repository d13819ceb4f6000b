# Prepares a hand-over, so that no request is under way when the master changes. The machine `handover` goes on.
#
# The master asks all peers to pause: they hold back new requests, and answer when all earlier ones have their replies.
# It holds back those of its own clients, too. When all is quiet, and a voter has all entries, it resigns in favour of
# that one. If that takes too long, all go on as before, and the next attempt gets more time. To the protocol, a pause
# only delays requests.

cdef struct HandOverPause:
    # At each replica.
    bint is_paused    # new requests wait
    uint32_t master   # the replica that has asked for the pause; 0: there is none
    uint64_t number   # that master's sequence number
    uint64_t began    # its clock when it first asked; with `number` this names the pause
    uint64_t until    # end of the pause at a follower, and of the attempt at the master
    bint is_asked     # the master waits for this follower's answer
    # At the master.
    uint32_t outcome  # of the last attempt
    uint8_t doublings  # of the time for an attempt, by the time-outs since the last success
    uint32_t to       # the successor; 0: the first that is ready
    uint64_t ask_at   # when to ask again those that have not answered
    uint32_t quiet    # those that have answered, as bits
    uint32_t able     # those of `quiet` that can take part in an election, and be master unless they are witnesses


cdef inline void handover_tick(Log *log) noexcept nogil:
    # Begin or end the pause, before the requests of a turn run.
    cdef HandOverPause *o = &log.pause
    cdef Acceptor *a = &log.machines.acceptor
    if log.machines.handover.state == HANDOVER_LEAVING:
        handover_prepare(log)
    elif o.outcome == HAND_BEGUN:
        o.outcome, o.master = HAND_DEPOSED, 0
    elif o.master and (a.master != o.master or a.promised > o.number or log.now >= o.until):
        o.master = 0
    o.is_paused = o.master != 0


cdef bint handover_on_frame(Log *log, uint32_t id, const Head *h) noexcept nogil:
    # Take a PAUSE; return False if no replica sends such a frame.
    cdef HandOverPause *o = &log.pause
    cdef bint asks = h.flags <= PAUSE_END
    cdef bint is_current = o.master != 0 and h.number == o.number and h.sent == o.began
    if h.flags > PAUSE_ABLE or h.extra > (2 * HANDOVER_LEASES << HANDOVER_DOUBLINGS) * <uint64_t>SPAN_US_MAX:
        return False
    if host_owner(&log.machines, h.number) != (id if asks else log.me):
        return False
    if h.flags == PAUSE_BEGIN and o.outcome != HAND_BEGUN:
        o.master, o.number, o.began, o.is_asked = id, h.number, h.sent, True
        o.until = log.now + h.extra
    elif h.flags == PAUSE_END and is_current:
        o.master = 0
    elif not asks and is_current:
        o.quiet |= <uint32_t>1 << id
        o.able |= <uint32_t>(h.flags == PAUSE_ABLE) << id
    return True


cdef inline bint log_is_paused(Log *log) noexcept nogil:
    # Whether new requests of this replica's clients must wait, since the master is about to change.
    return log.pause.is_paused


cdef inline uint64_t log_pause_name(Log *log) noexcept nogil:
    # Return a number that differs from one pause of a master to the next.
    return log.pause.began


cdef inline bint log_awaits_quiet(Log *log) noexcept nogil:
    # Whether the layer above must call log_note_quiet as soon as none of its requests is under way.
    return log.pause.is_paused and (log.pause.is_asked or log.pause.outcome == HAND_BEGUN)


cdef void log_note_quiet(Log *log, bint is_willing) noexcept nogil:
    # Answer the master, or resign if all others have answered. `is_willing`: this replica may become master.
    cdef bint is_sound = not log.disk.limit and not disk_is_stalled(&log.disk, log.now)
    cdef bint is_able = is_willing and is_sound and log.machines.acceptor.state == ACCEPTOR_VOTING
    debug_expect(log_awaits_quiet(log), b"only a pause waits for quiet")
    if log.pause.outcome == HAND_BEGUN:
        handover_step_down(log)
        return
    log.pause.is_asked = False
    handover_send(log, log.pause.master, PAUSE_ABLE if is_able else PAUSE_QUIET, 0)


cdef void handover_send(Log *log, uint32_t id, uint8_t flags, uint64_t wait_us) noexcept nogil:
    cdef Head h = log_head(log, PAUSE, log.pause.number)
    h.sent, h.extra, h.flags = log.pause.began, wait_us, flags
    log_offer(log, id, 1, &h, NULL, 0)


# At the master.
cdef uint32_t log_hand_over(Log *log, uint32_t to) noexcept nogil:
    # See interfaces.LogInterface.hand_over.
    cdef HandOverPause *o = &log.pause
    cdef uint32_t obstacle
    if not log_serving(log):
        return HAND_NOT_MASTER
    if log.machines.handover.state != HANDOVER_IDLE:
        return HAND_UNDER_WAY
    o.to, o.master, o.quiet, o.able = to, 0, 0, 0
    obstacle = handover_least_obstacle(log)
    if obstacle:
        return obstacle
    o.outcome, o.until = HAND_BEGUN, log.now + (HANDOVER_LEASES << o.doublings) * log.settings.lease_us
    o.until += HANDOVER_COMMITS * log_commit_time(log)
    paxos_raise(log, M_LEAVE)
    return HAND_BEGUN


cdef inline uint32_t log_hand_over_outcome(Log *log) noexcept nogil:
    return log.pause.outcome


cdef void log_give_up_hand_over(Log *log, uint32_t reason) noexcept nogil:
    # End the attempt, if there is one, and the pause.
    cdef uint32_t id
    expect(reason > HAND_RELEASED, b"an attempt that is given up must have a reason")
    if log.machines.handover.state != HANDOVER_LEAVING:
        return
    for id in range(1, log.replicas + 1):
        if log.pause.master and id != log.me:
            handover_send(log, id, PAUSE_END, 0)
    log.pause.outcome, log.pause.master = reason, 0
    paxos_raise(log, M_STAY)


cdef uint32_t handover_obstacle(Log *log, uint32_t id) noexcept nogil:
    # Return what keeps this peer from succeeding, or 0.
    cdef Peer *peer = &log.peers[id]
    cdef uint64_t lease_us = log.settings.lease_us
    if not members_full_voters(log) >> id & 1:
        return HAND_NO_VOTER
    if not (peer.links[0].up and peer.links[1].up) or log.now >= peer.voter_heard_at + lease_us:
        return HAND_UNREACHABLE
    cdef uint64_t caught_up_at = u64_max(peer.caught_up_at, log.machines.reign.since)
    if not handover_has_all(log, id) and log.now >= caught_up_at + lease_us + log_commit_time(log):
        return HAND_LAGS
    return HAND_UNABLE if (log.pause.quiet & ~log.pause.able) >> id & 1 else 0


cdef inline bint handover_may_choose(Log *log, uint32_t id) noexcept nogil:
    return id != log.me and (log.pause.to == 0 or log.pause.to == id)


cdef uint32_t handover_least_obstacle(Log *log) noexcept nogil:
    cdef uint32_t id, obstacle, least = HAND_NO_VOTER
    for id in range(1, log.replicas + 1):
        if handover_may_choose(log, id):
            obstacle = handover_obstacle(log, id)
            if not obstacle:
                return 0
            least = max(least, obstacle)
    return least


cdef inline bint handover_has_all(Log *log, uint32_t id) noexcept nogil:
    return peer_has(log, id) >= log.machines.acceptor.chosen


cdef uint32_t handover_successor(Log *log) noexcept nogil:
    # Return the nearest of those that are ready, or 0.
    cdef uint32_t id, best = 0
    for id in range(1, log.replicas + 1):
        if handover_may_choose(log, id) and log.pause.able >> id & 1 and handover_has_all(log, id):
            if not handover_obstacle(log, id) and (
                not best or log.peers[id].round_trip_us < log.peers[best].round_trip_us
            ):
                best = id
    return best


cdef bint handover_awaits_any(Log *log) noexcept nogil:
    # Whether a peer may have requests under way. One that was silent for a lease knows no master.
    cdef uint32_t id
    for id in range(1, log.replicas + 1):
        if id != log.me and log_is_heard(log, id) and not log.pause.quiet >> id & 1:
            return True
    return False


cdef bint log_is_heard(Log *log, uint32_t id) noexcept nogil:
    # Whether a hand-over waits for this peer. One that was silent for a lease knows no master.
    cdef uint64_t heard_at = u64_max(log.peers[id].heard_at, log.machines.reign.since)
    return log.peers[id].links[1].up and log.now < heard_at + log.settings.lease_us


cdef bint handover_has_majority(Log *log) noexcept nogil:
    cdef uint32_t id, able = 1
    for id in range(1, log.replicas + 1):
        if log.members.records[id].standing == VOTER:
            able += log.pause.able >> id & 1
    return able >= log_quorum(log)


cdef void handover_prepare(Log *log) noexcept nogil:
    cdef HandOverPause *o = &log.pause
    cdef bint is_answered = o.master != 0 and not handover_awaits_any(log)
    cdef uint32_t id, obstacle = handover_least_obstacle(log)
    if obstacle:
        log_give_up_hand_over(log, obstacle)
    elif is_answered and not handover_has_majority(log):
        log_give_up_hand_over(log, HAND_NO_MAJORITY)
    elif log.now >= o.until:
        o.doublings += o.doublings < HANDOVER_DOUBLINGS
        log_give_up_hand_over(log, HAND_SLOW if is_answered and not handover_successor(log) else HAND_BUSY)
    elif handover_may_release(&log.machines):
        if not o.master or o.number != log.machines.reign.number:   # a boost ends the followers' pause
            o.master, o.number, o.began = log.me, log.machines.reign.number, log.now
            o.quiet = o.able = 0
            o.ask_at = 0
        if log.now >= o.ask_at:
            o.ask_at = log.now + log.settings.beat_us
            for id in range(1, log.replicas + 1):
                if id != log.me and not o.quiet >> id & 1:
                    handover_send(log, id, PAUSE_BEGIN, o.until - log.now + log.settings.lease_us)


cdef void handover_step_down(Log *log) noexcept nogil:
    cdef HandOverPause *o = &log.pause
    cdef Message m = paxos_event(log, M_RESIGN)
    if o.number != log.machines.reign.number or handover_awaits_any(log):
        return
    m.source = handover_successor(log)
    if m.source and paxos_step(log, &m, NULL) == ROW_HANDOVER_RESIGN:
        o.outcome, o.master, o.is_paused, o.doublings = HAND_RELEASED, 0, False, 0
        paxos_apply_chosen(log)
