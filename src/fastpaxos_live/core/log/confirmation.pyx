# When a master asks whether it is still master, and whom. spec/machines/confirmation.py counts the answers.

cdef struct Asking:
    bint is_wanted     # something waits for the next round
    uint64_t next_at   # until then no round begins beside an open one
    uint64_t late_at   # when to ask all voters, if a round is open
    uint32_t quickest  # the peers that made the last majority, as bits
    uint64_t all_at    # from then on the next question goes to all voters, since others may have become quicker


# At the master.
cdef inline uint64_t log_next_round(const Log *log) noexcept nogil:
    return log.machines.confirmation.asked + 1


cdef inline uint64_t log_confirmed_round(const Log *log) noexcept nogil:
    return log.machines.confirmation.confirmed


cdef inline void log_want_round(Log *log) noexcept nogil:
    # Let log_ask_majority begin the next round.
    log.asking.is_wanted = True


cdef inline void confirmation_reset(Log *log) noexcept nogil:
    # Begin anew, with another role or other members.
    log.asking.next_at = log.asking.quickest = 0


cdef bint confirmation_begins_round(Log *log) noexcept nogil:
    # Whether the round that is wanted begins now.
    cdef Asking *c = &log.asking
    cdef bint is_open = confirmation_is_open(&log.machines)
    debug_expect(c.is_wanted and log.served, b"only a master asks, and only for a reason")
    if is_open and log.now < c.next_at:
        return False
    c.is_wanted, c.next_at = False, log.now + u64_max(CONFIRM_PACE_US, confirmation_round_trip(log) // 4)
    if not is_open:
        confirmation_wait_anew(log)
    return True


cdef inline bint confirmation_asks_again(Log *log) noexcept nogil:
    # Whether a round is late, so that all voters are asked now.
    cdef Asking *c = &log.asking
    if not confirmation_is_open(&log.machines) or log.now < c.late_at:
        return False
    c.next_at, c.late_at, c.all_at = <uint64_t>INSTANCE_MAX, log.now + log.settings.beat_us, 0
    return True


cdef void confirmation_note_quickest(Log *log) noexcept nogil:
    cdef const Confirmation *answers = &log.machines.confirmation
    debug_expect(0 < answers.confirmed <= answers.asked, b"only a round that has begun can be confirmed")
    log.asking.quickest = machines_exceeding(&log.machines, answers.answered, answers.confirmed - 1)
    confirmation_wait_anew(log)


cdef void confirmation_send(Log *log, const Message *question) noexcept nogil:
    cdef Asking *c = &log.asking
    cdef Head h = log_head(log, CONFIRM, question.number)
    debug_expect(question.instance == log.machines.confirmation.asked, b"a question is about the last round")
    h.instance = question.instance
    if log.now >= c.all_at or not c.quickest or not confirmation_offer(log, c.quickest, &h):
        c.all_at = log.now + log.settings.beat_us
        confirmation_offer(log, log.members.voters, &h)


cdef inline uint64_t confirmation_round_trip(const Log *log) noexcept nogil:
    cdef uint64_t longest = 0
    cdef uint32_t rest = log.asking.quickest
    while rest:
        longest = u64_max(longest, log.peers[lowest_bit(rest)].round_trip_us)
        rest &= rest - 1
    return longest


cdef inline void confirmation_wait_anew(Log *log) noexcept nogil:
    log.asking.late_at = log.now + CONFIRM_LATE_US + CONFIRM_LATE_TRIPS * confirmation_round_trip(log)


cdef inline bint confirmation_offer(Log *log, uint32_t to, Head *question) noexcept nogil:
    # Return whether the question has left for each of these peers.
    cdef bint has_left = True
    to &= ~(1 << log.me)
    while to:
        if not log_offer(log, lowest_bit(to), 1, question, NULL, 0):
            has_left = False
        to &= to - 1
    return has_left


cdef inline bint log_is_majority_with(Log *log, const Head *h, uint64_t number) noexcept nogil:
    # Whether this master and the sender of a frame, which backs it at that number, are a majority.
    return members_is_voter(log, h.sender, h.incarnation) and confirmation_is_vouched(&log.machines, h.sender, number)


# At a follower.
cdef inline void confirmation_send_answer(Log *log, uint32_t master, const Message *answer) noexcept nogil:
    cdef Head h = log_head(log, CONFIRMED, answer.number)
    h.instance = answer.instance
    log_offer(log, master, 1, &h, <const char *>&answer.partners, PARTNERS_BYTES if answer.partners else 0)


cdef inline bint log_backs(Log *log, uint32_t master, uint64_t number) noexcept nogil:
    # Whether this replica confirms the process that has reigned at that number.
    cdef uint64_t reign = log.peers[master].reign   # it may have boosted since
    return number and not (reign ^ number) & PROCESS_BITS and confirmation_vouches(&log.machines, reign, log.now)
