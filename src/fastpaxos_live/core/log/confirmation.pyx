# The master asks a majority whether it is still master, without a clock (docs/internals/protocol.md, "Confirmations").
#
# Its questions are numbered in rounds. Once a round is confirmed, no replica had committed more than this one when the
# round began. Questions use channel 1, and are answered from memory, so they wait for no entry, disk or boost.

cdef struct Confirmation:
    uint64_t asked       # the last round that has begun
    uint64_t confirmed   # the last one that a majority has answered
    bint is_wanted       # something waits for the round after `asked`
    uint64_t opened      # the number at which this mastership began; 0: it is not master
    uint64_t beats_from  # a heartbeat that is sent from this time on confirms `asked`, too
    uint64_t next_at     # until then no round begins beside an open one
    uint64_t late_at     # when to ask all voters, if a round is open
    uint32_t quickest    # the peers that made the last majority, as bits
    uint64_t all_at      # from then on the next round goes to all voters, since others may have become quicker


# At the master.
cdef inline uint64_t log_next_round(const Log *log) noexcept nogil:
    return log.confirmation.asked + 1


cdef inline uint64_t log_confirmed_round(const Log *log) noexcept nogil:
    return log.confirmation.confirmed


cdef inline void log_want_round(Log *log) noexcept nogil:
    # Let log_ask_majority begin the next round.
    log.confirmation.is_wanted = True


cdef void confirmation_on_role(Log *log) noexcept nogil:
    log.confirmation.opened = log.machines.reign.number if log.served else 0
    log.confirmation.next_at = 0
    confirmation_forget_answers(log)


cdef void confirmation_forget_answers(Log *log) noexcept nogil:
    # Begin the count anew: an id may stand for another disk now.
    cdef uint32_t id
    log.confirmation.quickest = 0
    for id in range(REPLICAS_MAX + 1):
        log.peers[id].confirmed = 0


cdef bint confirmation_ask(Log *log) noexcept nogil:
    # Begin the next round if it is wanted and due. Return whether a heartbeat must carry its question.
    cdef Confirmation *c = &log.confirmation
    cdef bint is_first = c.confirmed == c.asked
    debug_expect(c.confirmed <= c.asked, b"only a round that has begun can be confirmed")
    if not c.is_wanted or not c.opened or (not is_first and log.now < c.next_at):
        return False
    c.asked, c.is_wanted = c.asked + 1, False
    if log_level(log) < LEVEL_CONFIRM:
        c.beats_from = log.now
        c.next_at = c.late_at = <uint64_t>INSTANCE_MAX
        return True
    c.beats_from, c.next_at = log.now + 1, log.now + u64_max(CONFIRM_PACE_US, confirmation_round_trip(log) // 4)
    if is_first:
        confirmation_wait_anew(log)
    if log.now >= c.all_at or not c.quickest or not confirmation_send(log, c.quickest):
        c.all_at = log.now + log.settings.beat_us
        confirmation_send(log, log.members.voters)
    confirmation_count(log)
    return False


cdef inline bint confirmation_is_open(const Log *log) noexcept nogil:
    return log.confirmation.confirmed < log.confirmation.asked and log.confirmation.opened != 0


cdef void confirmation_tick(Log *log) noexcept nogil:
    # Take answers to heartbeats for the open round, or ask again if it is late.
    cdef Confirmation *c = &log.confirmation
    debug_expect(confirmation_is_open(log), b"only an open round waits for answers")
    if reign_confirmed(&log.machines, c.beats_from, log.now):
        c.confirmed = c.asked
    elif log.now >= c.late_at:
        c.next_at, c.late_at = <uint64_t>INSTANCE_MAX, log.now + log.settings.beat_us
        confirmation_send(log, log.members.voters)


cdef uint64_t confirmation_round_trip(const Log *log) noexcept nogil:
    cdef uint64_t longest = 0
    cdef uint32_t id
    for id in range(1, log.replicas + 1):
        if log.confirmation.quickest >> id & 1:
            longest = u64_max(longest, log.peers[id].round_trip_us)
    return longest


cdef inline void confirmation_wait_anew(Log *log) noexcept nogil:
    log.confirmation.late_at = log.now + CONFIRM_LATE_US + CONFIRM_LATE_TRIPS * confirmation_round_trip(log)


cdef bint confirmation_send(Log *log, uint32_t to) noexcept nogil:
    # Return whether the question has left for each of these peers.
    cdef Head h = log_head(log, CONFIRM, log.machines.reign.number)
    cdef bint has_left = True
    cdef uint32_t id
    debug_expect(log.confirmation.opened != 0, b"only a master asks")
    h.instance = log.confirmation.asked
    for id in range(1, log.replicas + 1):
        if to >> id & 1 and id != log.me and not log_offer(log, id, 1, &h, NULL, 0):
            has_left = False
    return has_left


cdef void confirmation_count(Log *log) noexcept nogil:
    cdef Confirmation *c = &log.confirmation
    cdef uint32_t id, other, answered
    debug_expect(c.opened != 0, b"only a master counts answers")
    log.peers[log.me].confirmed = c.asked
    for id in range(1, log.replicas + 1):
        if log.peers[id].confirmed <= c.confirmed:
            continue
        answered = 0
        for other in range(1, log.replicas + 1):
            answered |= <uint32_t>(log.peers[other].confirmed >= log.peers[id].confirmed) << other
        answered &= log.members.voters
        if replicas_count(answered) >= log_quorum(log):
            c.confirmed, c.quickest = log.peers[id].confirmed, answered & ~(1 << log.me)
            confirmation_wait_anew(log)


cdef inline bint log_is_majority_with(Log *log, const Head *h, uint64_t number) noexcept nogil:
    # Whether this master and the sender of a frame, which backs it at that number, are a majority.
    return log_quorum(log) <= 2 and confirmation_counts(log, h, number)


cdef inline bint confirmation_counts(Log *log, const Head *h, uint64_t number) noexcept nogil:
    cdef uint64_t opened = log.confirmation.opened
    cdef bint is_own = 0 < opened <= number <= log.machines.reign.number and (number ^ opened) & PROCESS_BITS == 0
    return is_own and members_is_voter(log, h.sender, h.incarnation)


# At each replica.
cdef bint confirmation_on_frame(Log *log, uint32_t id, const Head *h) noexcept nogil:
    # Take a CONFIRM or a CONFIRMED; return False if no replica sends such a frame.
    cdef Peer *peer = &log.peers[id]
    cdef Head answer
    debug_expect(h.type == CONFIRM or h.type == CONFIRMED, b"the frame must be a question or its answer")
    if host_owner(&log.machines, h.number) != (id if h.type == CONFIRM else log.me):
        return False
    if h.type == CONFIRM:
        if acceptor_backs(&log.machines, h.number):
            answer = log_head(log, CONFIRMED, h.number)
            answer.instance = h.instance
            log_offer(log, id, 1, &answer, NULL, 0)
    elif peer.confirmed < h.instance <= log.confirmation.asked and confirmation_counts(log, h, h.number):
        peer.confirmed = h.instance
        confirmation_count(log)
    return True


cdef inline bint log_backs(Log *log, uint32_t master, uint64_t number) noexcept nogil:
    # Whether this replica would confirm the process that has reigned at that number.
    cdef uint64_t reign = log.peers[master].reign   # it may have boosted since
    if log_level(log) < LEVEL_CONFIRM or not number or (reign ^ number) & PROCESS_BITS:
        return False
    return acceptor_backs(&log.machines, reign)
