# Long steps: the master announces a request that exceeds an ordinary step, so that nobody takes it for dead.
#
# A long step lasts from its announcement until a majority has applied its entry. docs/internals/scripts.md has the
# rules.

cdef enum LongPhase:  # the two in the middle last for a turn each
    LONG_NONE
    LONG_ANNOUNCED
    LONG_READY
    LONG_APPLYING

cdef enum:
    LONG_STAGES = 3  # each may take as long as the run: the run, and applying its entry here and at the followers

cdef struct LongSteps:
    int phase             # a value of LongPhase
    uint64_t count        # runs so far
    bint has_run          # its request has run here, so that is not what may end this master
    uint64_t begun_at     # when the last one was announced
    uint64_t renew_at     # when to repeat that
    uint64_t rests_until  # the next one does not begin earlier
    uint64_t instance     # of its entry, from the turn after the run on
    uint64_t applied_at   # when that entry was applied here


cdef inline bint long_steps_are_possible(ReplicaState *replica) noexcept nogil:
    cdef const Settings *s = &replica.settings
    return 1000 * s.busy_us_max > s.step_cost_max


cdef inline bint long_step_must_wait(const ReplicaState *replica) noexcept nogil:
    # Whether the last one is not over, or the other requests have not had as much time since.
    return replica.long_steps.phase == LONG_APPLYING or replica.now < replica.long_steps.rests_until


cdef void long_step_announce(ReplicaState *replica) noexcept nogil:
    # Begin one. The request may run in the next turn, when the announcement has left.
    debug_expect(not long_step_must_wait(replica), b"long steps must not overlap")
    replica.long_steps.phase, replica.long_steps.begun_at = LONG_ANNOUNCED, replica.now
    replica.long_steps.has_run = False
    long_step_renew(replica)


cdef void long_step_note_run(ReplicaState *replica) noexcept nogil:
    # Note that the request has run, before its entry is proposed.
    cdef LongSteps *steps = &replica.long_steps
    debug_expect(steps.phase == LONG_READY, b"a long step must be announced in the turn before")
    steps.count, steps.has_run = steps.count + 1, True
    long_step_await_entry(replica)


cdef void long_steps_turn(ReplicaState *replica) noexcept nogil:
    # Begin a turn, before any timer sees how much time has passed.
    cdef LongSteps *steps = &replica.long_steps
    if not log_leads(&replica.log):
        steps.phase = LONG_NONE
    elif steps.phase == LONG_ANNOUNCED:
        steps.phase = LONG_READY
    elif steps.phase == LONG_READY:   # something has come between
        long_step_end(replica)
    elif steps.phase == LONG_APPLYING:
        long_step_follow_entry(replica)


cdef inline void long_step_inherit(ReplicaState *replica) noexcept nogil:
    # End a turn. A successor goes on with an unfinished step: BUSY must leave with the entry that it proposes.
    cdef LongSteps *steps = &replica.long_steps
    if log_inherits_long_step(&replica.log) and steps.phase != LONG_APPLYING and long_steps_are_possible(replica):
        steps.begun_at, steps.has_run = replica.now, False
        long_step_await_entry(replica)


cdef inline uint64_t long_steps_wakeup(const ReplicaState *replica) noexcept nogil:
    # Return when long_steps_turn has something to do, or a request that has waited may go on.
    cdef const LongSteps *steps = &replica.long_steps
    if steps.phase != LONG_NONE:
        return steps.renew_at if steps.phase == LONG_APPLYING else 0
    return steps.rests_until if replica.now < steps.rests_until else <uint64_t>INSTANCE_MAX


cdef void long_step_await_entry(ReplicaState *replica) noexcept nogil:
    replica.long_steps.phase, replica.long_steps.instance, replica.long_steps.applied_at = LONG_APPLYING, 0, 0
    long_step_renew(replica)


cdef void long_step_follow_entry(ReplicaState *replica) noexcept nogil:
    cdef LongSteps *steps = &replica.long_steps
    cdef Log *log = &replica.log
    cdef uint64_t now = replica.now
    cdef bint is_applied
    if not steps.instance and replica_serving(replica):   # before that, it may not have proposed all that it inherits
        steps.instance = log_proposed(log)
    if not steps.applied_at and 0 < steps.instance <= log_applied(log):
        steps.applied_at = now
    is_applied = steps.applied_at and log_is_applied_by_majority(log, steps.instance, steps.applied_at)
    if is_applied or now >= steps.begun_at + LONG_STAGES * long_step_wait_us(replica):
        steps.rests_until = now + u64_min(now - steps.begun_at, 2 * replica.settings.busy_us_max)
        long_step_end(replica)
    elif now >= steps.renew_at:
        long_step_renew(replica)


cdef inline uint64_t long_step_wait_us(const ReplicaState *replica) noexcept nogil:
    # A command may begin just before the time is up, and the request may have to be undone.
    cdef const Settings *s = &replica.settings
    return u64_min(s.busy_us_max + u64_max(s.log.patience_us, s.log.lease_us), SPAN_US_MAX)


cdef void long_step_renew(ReplicaState *replica) noexcept nogil:
    replica.long_steps.renew_at = replica.now + replica.settings.log.beat_us
    log_announce(&replica.log, long_step_wait_us(replica), replica.long_steps.has_run)


cdef void long_step_end(ReplicaState *replica) noexcept nogil:
    replica.long_steps.phase = LONG_NONE
    log_announce(&replica.log, 0, False)
