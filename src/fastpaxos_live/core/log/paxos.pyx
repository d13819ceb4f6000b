# The replicated log (PML 3, 4, 5.2): its parts and its interface. all.pxi says which file has which part.
#
# Functions named log_* are the interface: the layer above calls no others, and reads no field of Log. A log_* function
# that concerns a single part is in that part's file. The log calls the layer above only through Host.

cdef enum:
    RESENDS = 4  # a candidate repeats its PROPOSE this many times within a lease

cdef struct LogStatus:                    # arrays are indexed by replica
    uint64_t number                       # this master's sequence number, or else the highest promised
    uint64_t promised                     # the highest number promised
    uint64_t chosen                       # the commit index
    uint64_t position                     # end of the log, including bytes not yet handed to the disk
    uint64_t granted_us                   # when the last lease granted to a master ends
    uint64_t disk_stalled_us              # for how long the disk has been stalled; 0: it is not
    uint64_t disk_sync_us                 # how long a write takes until it is durable, smoothed
    bint disk_full                        # the log is limited, so entries that can be refused are refused
    bint voting                           # this replica is a voter, and its grants from before the start have expired
    uint32_t incarnation                  # 0: this replica is non-voting
    bint caught_up                        # this replica is the master, or keeps up with one
    uint64_t behind                       # chosen entries that this replica lacks, by the master's last heartbeat
    bint named[REPLICAS_MAX + 1]          # the members entry lists the replica, and not as REMOVED
    uint64_t sub_lease_us_left            # time left of the sub-lease that this replica holds
    uint32_t holders                      # replicas with a sub-lease, for which this master's commits wait, as bits
    bint linked[REPLICAS_MAX + 1]         # both channels to the replica are open
    bint heard[REPLICAS_MAX + 1]          # the replica was heard within a lease; only set on a master
    bint lags[REPLICAS_MAX + 1]           # the replica lacks entries that were chosen long ago; only on a master
    uint64_t silent_us[REPLICAS_MAX + 1]  # time since the replica was last heard; only on a master
    uint64_t acked[REPLICAS_MAX + 1]      # the last instance that the replica acknowledged; only on a master

cdef struct Log:
    LogSettings settings
    Host host                       # the layer above
    uint64_t seed                   # the seed of all checksums: the cell's id
    uint32_t me                     # id of this replica
    uint32_t replicas               # the highest id that was ever seen: loops over the replicas end here
    uint64_t now                    # us since boot
    uint64_t wall                   # the wall clock in ms
    Machines machines               # the state machines of spec/, which make all decisions of the protocol
    LogDisk disk                    # the write-ahead log
    Entries entries                 # the log's entries, by instance
    Buf extents                     # a witness's sparse index: an array of Extent
    Peer peers[REPLICAS_MAX + 1]    # by replica
    uint32_t limited_peers          # how many peers have reported limited disk space (`free_bytes`)
    Levels levels                   # the cell's level
    Members members                 # who votes
    PendingFrames pending           # received frames whose handling is deferred
    Divergence divergence           # comparisons of log hashes with the master's
    Lag lag                         # how far this replica is behind its master
    HandOverPause pause             # the pause of requests during a hand-over
    Asking asking             # when and whom this master asks whether it is still master
    SubLeases sub_leases            # the horizons of sub-leases: bounds for the master's clock while they last
    Serials serials                 # the serial numbers of published messages, which promises report to a new master
    bint abstains                   # the machines take the disk for stalled, so that they stay out of elections
    bint announces_run              # the request of this master's long step has run; its BUSY frames say so
    bint has_heard_run              # another master's last BUSY said that the request of its long step has run
    CatchUp catchup                 # this replica catches up from a peer
    FetchServer server              # peers catch up from this replica
    uint64_t dropped[DROP_REASONS]  # counts of dropped frames, by reason (spec/drops.py)
    uint64_t gone_number            # the sequence number of a dead master, for the next tick's Gone event; 0: none
    uint64_t gone_lease             # how long that Gone event lets grants last, in us
    # For questions.pyx.
    uint64_t random                 # state of the random number generator
    uint64_t jitter_us              # the random part of the wait before the next election
    uint64_t commit_us              # how long a majority took for the last entry of this master
    uint64_t committed_at           # when `commit_us` was measured
    # For events.pyx.
    uint32_t machines_used          # a bit for each machine in use; the others get no events
    bint is_started                 # the replay is over, and the clock is set
    Buf held                        # a queue of Held: messages that wait for the disk
    Buf offers[SLOTS]               # values that acceptors reported with their promises, by instance % SLOTS
    uint64_t offered[SLOTS]         # the instances of `offers`
    bint served                     # whether this replica is master, as last reported to the layer above
    uint64_t lease_to_store          # a lease duration (us) that must become durable before it is granted; 0: none
    bint noop_wanted                # a follower needs an entry of this master to start accepting; any will do
    uint64_t nack_at                # until then this replica sends no further NACK for `nack_instance`
    uint64_t nack_instance
    bint tracing                    # whether each step of a machine is recorded in `transitions`
    Buf transitions                 # a queue of Transition
    Stopwatch stopwatch


cdef void log_init(Log *log, const LogSettings *settings, const Host *host) noexcept nogil:
    cdef Machines *s = &log.machines
    expect(settings.replica and settings.replicas, b"a cell has replicas, and their ids begin at 1")
    log.settings = settings[0]
    log.host = host[0]
    log_watch(log, NULL, NULL, False)
    log.random = settings.seed
    log.seed = settings.cell_id
    log.me = s.me = settings.replica
    log.peers[log.me].disk_id = settings.disk_id
    log.peers[log.me].responded = log.peers[log.me].responded_as_voter = True
    s.host = log
    s.lease_grant = settings.lease_us
    s.silence = u64_max(settings.lease_us, settings.silence_us)
    s.lease_master = settings.lease_master_us
    s.heartbeat_period = settings.beat_us
    s.boost_period = settings.boost_us
    s.resend = settings.lease_us // RESENDS
    s.patience = u64_max(settings.patience_us, settings.lease_us) - settings.lease_us
    s.give_up = 2 * u64_max(settings.patience_us, settings.lease_us)
    s.witness = settings.witness
    s.slots = SLOTS
    s.slots_for_epoch = SLOTS // 2
    log.disk.seed = settings.cell_id
    log.disk.replica = settings.replica
    log.disk.align = settings.align
    log.disk.segment = settings.segment_bytes
    log.disk.incarnation = settings.incarnation
    log.disk.stall_us = u64_max(STALL_US_MIN, STALL_LEASES * settings.lease_us)
    log.disk.group = 1
    log.pause.outcome = HAND_NOT_MASTER
    sub_leases_init(log)
    levels_init(log)
    members_init(log)


cdef void log_free(Log *log) noexcept nogil:
    cdef uint32_t i
    for i in range(REPLICAS_MAX + 1):
        buf_free(&log.peers[i].links[0].input)
        buf_free(&log.peers[i].links[0].output)
        buf_free(&log.peers[i].links[1].input)
        buf_free(&log.peers[i].links[1].output)
        buf_free(&log.members.records[i].text)
        buf_free(&log.members.wanted[i].text)
        buf_free(&log.peers[i].text)
    for i in range(SLOTS):
        buf_free(&log.entries.slots[i].value)
        buf_free(&log.offers[i])
    disk_free(&log.disk)
    buf_free(&log.entries.index)
    buf_free(&log.extents)
    buf_free(&log.held)
    buf_free(&log.server.reads)
    buf_free(&log.server.wanted)
    buf_free(&log.pending.frames)
    buf_free(&log.pending.snapshot_frames)
    buf_free(&log.transitions)


# Time.
cdef void log_clock(Log *log, uint64_t now, uint64_t wall) noexcept nogil:
    expect(now >= log.now, b"the clock must be monotonic")   # leases are measured with this clock
    log.now = now
    log.wall = wall


cdef void log_start(Log *log) noexcept nogil:
    expect(log.entries.applied == log.machines.acceptor.chosen, b"the replay must apply all chosen entries")
    log.jitter_us = paxos_random(log, log.settings.election_us)
    paxos_raise(log, M_START)
    log.is_started = True
    if log.disk.was_nonvoting:
        log.members.first_incarnation = 0
    paxos_reconfigure(log)
    log.disk.writing_since = log.now


cdef void log_note_crash(Log *log, uint32_t partners, uint64_t wait_us) noexcept nogil:
    cdef Message m = paxos_event(log, M_CRASHED)
    m.partners, m.wait = partners, wait_us
    log.machines_used |= 1 << CRASH_MACHINE | 1 << MAJORITY_MACHINE
    paxos_step(log, &m, NULL)


cdef inline bint log_has_crashed(const Log *log) noexcept nogil:
    return log.machines.crash.state != CRASH_SOUND


cdef inline uint32_t log_partners(Log *log) noexcept nogil:
    # Return the replicas that this one names in its answers after a crash.
    return <uint32_t>crash_named(&log.machines, log.now)


cdef void log_note_partners(Log *log, uint32_t peer, uint32_t partners) noexcept nogil:
    # Note that a peer's receipt names these.
    cdef Message m = paxos_event(log, M_RECEIPT)
    m.source, m.partners = peer, partners
    log.machines_used |= 1 << MAJORITY_MACHINE
    paxos_step(log, &m, NULL)


cdef inline uint64_t log_reached_by_majority(Log *log, const uint64_t *values) noexcept nogil:
    # Return the largest value that a majority has reached, given that of each replica's answers to this master.
    return majority_holds_kth(&log.machines, values, False, 0)


cdef inline uint64_t log_reign_of(const Log *log, uint32_t peer) noexcept nogil:
    # Return the highest sequence number with which a peer has led on its current connection, or 0.
    return log.peers[peer].reign


cdef void log_note_death(Log *log, uint32_t peer, uint64_t wait_us) noexcept nogil:
    # Defer the Gone event to the next tick. Only that tick has a clock reading from after the death, and so from after
    # the dead master's last sub-lease began.
    if log.peers[peer].reign > log.gone_number:
        log.gone_number, log.gone_lease = log.peers[peer].reign, wait_us


cdef void log_raise_gone(Log *log) noexcept nogil:
    cdef Message m = paxos_event(log, M_GONE)
    m.number, m.lease, log.gone_number = log.gone_number, log.gone_lease, 0
    paxos_step(log, &m, NULL)


cdef void log_tick(Log *log, bint nudge) noexcept nogil:
    # Do the work that waits for a turn or a timer. `nudge` asks for a heartbeat.
    cdef uint32_t id
    debug_expect(log.pending.work_before <= log.pending.work, b"the work counter must not decrease")
    if not nudge:   # a nudge may come in the middle of a turn, so it skips the work of a new turn
        arrival_resume(log)
        if log.gone_number:
            log_raise_gone(log)
        for id in range(1, log.replicas + 1):
            log.peers[id].bulk_blocked = False
            if catchup_may_read_ahead(log, &log.peers[id]):
                catchup_read_ahead(log, id)
    timers_watch_disk(log)
    disk_seal(log)
    catchup_poll(log)
    timers_tick(log, nudge)
    if not nudge:
        serials_look(log)
        if confirmation_asks_again(log):
            paxos_raise(log, M_OVERDUE)
        handover_tick(log)


cdef uint64_t log_wakeup(Log *log) noexcept nogil:
    # Return when the next tick has work to do, if nothing happens before.
    cdef Peer *peer
    cdef uint32_t id
    for id in range(1, log.replicas + 1):
        peer = &log.peers[id]
        if (peer.bulk_blocked and peer.links[1].bulk < BULK_WAITING_BYTES) or catchup_may_read_ahead(log, peer):
            return log.now
    if pending_is_ready(log):
        return log.now
    if confirmation_is_open(&log.machines):
        return u64_min(timers_wakeup(log), log.asking.late_at)
    return timers_wakeup(log)


# Members and roles.
cdef inline uint32_t log_replicas(Log *log) noexcept nogil:
    return log.replicas


cdef inline uint32_t log_quorum(Log *log) noexcept nogil:
    return log.members.quorum


cdef uint32_t log_incarnation(Log *log) noexcept nogil:
    # Return the incarnation in which this replica votes, or 0.
    return log.members.incarnation


cdef bint log_votes_durably(Log *log) noexcept nogil:
    # Whether this replica votes, and the members entry that says so is durable.
    return log.members.incarnation and log.members.group <= log.disk.durable_group


cdef uint32_t log_unconfigured_members(Log *log) noexcept nogil:
    # Return how many members the log names that the configuration lacks.
    return log.members.unconfigured


cdef inline bint log_serving(Log *log) noexcept nogil:
    return log.machines.reign.state == log.levels.serving_state


cdef inline bint log_settled(Log *log) noexcept nogil:
    # Whether the layer above has been told the current role and all chosen entries.
    return log.served == log_serving(log) and log.entries.applied == log.machines.acceptor.chosen


cdef inline bint log_opening(Log *log) noexcept nogil:
    # Whether this replica was elected, but still takes over or raises an old cell's level.
    cdef Machines *s = &log.machines
    return s.coordinator.state == COORDINATOR_RECOVERING or (s.reign.state != REIGN_IDLE and not log_serving(log))


cdef inline bint log_candidate(Log *log) noexcept nogil:
    cdef Machines *s = &log.machines
    return s.election.state != ELECTION_IDLE or s.coordinator.state != COORDINATOR_IDLE or log_opening(log)


cdef inline uint32_t log_leader(Log *log) noexcept nogil:
    return log.machines.acceptor.master if log.machines.reign.state == REIGN_IDLE else log.me


cdef uint64_t log_majority_at(Log *log) noexcept nogil:
    # Return the last time at which a majority is known to have been in touch, or 0. A master knows that from the
    # answers it gets. A follower assumes it for as long as it has a master.
    if log.machines.reign.state != REIGN_IDLE:
        return reign_last(&log.machines, log.now)
    return log.now if log_master(log) else 0


cdef inline uint64_t log_give_up_us(const Log *log) noexcept nogil:
    # Return how long a master goes without hearing from a majority before it resigns.
    return log.machines.give_up


cdef uint32_t log_master(Log *log) noexcept nogil:
    cdef Acceptor *a = &log.machines.acceptor
    if log_serving(log):
        return log.me
    if log.now >= a.until and log.now >= election_awaited(&log.machines):
        return 0
    return a.master if a.master and a.master != log.me and log.peers[a.master].links[1].up else 0


cdef inline bint log_leads(const Log *log) noexcept nogil:
    # Whether this replica is the master, or proposes the entries with which it takes over.
    return log.machines.reign.state != REIGN_IDLE


cdef inline bint log_has_unfinished_step(Log *log) noexcept nogil:
    # Whether the last master that announced a long step has not said that its request has run.
    return election_inherits(&log.machines) and not log.has_heard_run


cdef inline uint64_t log_excused_until(Log *log) noexcept nogil:
    # Return until when the master may be silent because of a long step.
    return election_excused(&log.machines)


cdef inline bint log_inherits_long_step(Log *log) noexcept nogil:
    # Whether this replica takes over from a master that has not finished a long step.
    return log.machines.reign.state == REIGN_OPENING and election_inherits(&log.machines)


cdef bint log_is_applied_by_majority(Log *log, uint64_t instance, uint64_t applied_at) noexcept nogil:
    # Whether a majority has applied `instance`, which this master applied at `applied_at`. A follower that has the
    # entry answers a later heartbeat only after applying the entry.
    cdef uint32_t id, done = 0
    for id in range(1, log.replicas + 1):
        if log_is_voter(log, id):
            done += id == log.me or (log.machines.reign.heard[id] >= applied_at and peer_has(log, id) >= instance)
    return done >= log_quorum(log)


cdef void log_announce(Log *log, uint64_t wait_us, bint has_run) noexcept nogil:
    # Tell all replicas that a long step may keep the cell silent for `wait_us`; 0: the step has ended.
    cdef Message m = paxos_event(log, M_ANNOUNCE)
    cdef uint64_t seen_until
    debug_expect(wait_us <= SPAN_US_MAX, b"an announcement must be one that the peers take")
    m.wait, log.announces_run = wait_us, has_run
    # A long step may keep this replica from seeing the end of a disk write. That time must not count as a stall.
    if log.disk.writing and log.disk.announced_at:
        seen_until = u64_max(log.disk.announced_at, log.disk.writing_since) + log.settings.beat_us
        log.disk.writing_since += log.now - u64_min(log.now, seen_until)
    log.disk.announced_at = log.now if wait_us else 0
    paxos_step(log, &m, NULL)


cdef void log_pretend_deposed(Log *log) noexcept nogil:
    # Step down as if deposed, for tests (PML 6.3).
    paxos_raise(log, M_LOST)
    paxos_apply_chosen(log)


# The master's lease.
cdef inline bint log_may_read(Log *log) noexcept nogil:
    return reign_may_read(&log.machines, log.now)


cdef inline void log_ask_majority(Log *log) noexcept nogil:
    # Begin a round of confirmation if one is wanted and due. The clock must have been read after the round was
    # requested.
    if log.asking.is_wanted and log.served and confirmation_begins_round(log):
        paxos_raise(log, M_ASK)


cdef uint64_t log_lease_left(Log *log) noexcept nogil:
    cdef uint64_t end = reign_base(&log.machines, log.now) + log.machines.lease_master
    return end - log.now if log_serving(log) and end > log.now else 0


cdef inline uint64_t log_lease_duration_wanted(Log *log) noexcept nogil:
    return log.lease_to_store


cdef void log_lease_duration_stored(Log *log, uint64_t lease_us) noexcept nogil:
    cdef Message m = paxos_event(log, M_LEASE_STORED)
    if lease_us == log.lease_to_store:
        log.lease_to_store = 0
        m.lease = lease_us
        paxos_step(log, &m, NULL)
    expect(
        log.machines.acceptor.longest <= log.machines.acceptor.lease_stored, b"a granted lease must be stored")


# Entries.
cdef inline uint64_t log_applied(Log *log) noexcept nogil:
    return log.entries.applied


cdef inline uint64_t log_chosen(Log *log) noexcept nogil:
    return log.machines.acceptor.chosen


cdef inline uint64_t log_number(Log *log) noexcept nogil:
    # Return the sequence number of this master.
    return log.machines.reign.number


cdef inline bint log_counts_vote(Log *log, uint32_t id, uint32_t incarnation) noexcept nogil:
    return members_is_voter(log, id, incarnation)


cdef inline uint64_t log_promised(Log *log) noexcept nogil:
    return log.machines.acceptor.promised


cdef inline uint64_t log_proposed(Log *log) noexcept nogil:
    return log.machines.reign.proposed


cdef uint64_t log_highest(Log *log) noexcept nogil:
    # Return the last instance that this replica has accepted or learned.
    return log.entries.highest


cdef uint64_t log_newest(Log *log) noexcept nogil:
    # Return the sequence number at which the last entry was accepted, or 0.
    return host_accepted_at(&log.machines, log.entries.highest)


cdef uint64_t log_compacted(Log *log) noexcept nogil:
    # Return the last compacted instance.
    return log.entries.compacted


cdef inline uint64_t log_durable_position(Log *log) noexcept nogil:
    return log.disk.durable_position


cdef inline uint64_t log_appended_position(Log *log) noexcept nogil:
    return log.disk.base + disk_size(&log.disk)


cdef inline uint64_t log_hash(Log *log) noexcept nogil:
    # Return the log hash up to the last entry applied.
    return log.entries.hash


cdef inline const Buf *log_value(Log *log, uint64_t instance) noexcept nogil:
    # Return a value that this master has proposed and not applied yet.
    return &entries_get(log, instance).value


cdef inline bint log_may_propose(Log *log) noexcept nogil:
    return (
        log_serving(log) and log.machines.boost.state == BOOST_IDLE
        and log.machines.membership.state in (MEMBERSHIP_STABLE, MEMBERSHIP_ENLISTING)
    )


cdef inline bint log_wants_value(Log *log) noexcept nogil:
    return log.noop_wanted


cdef void log_propose(Log *log, Buf *value) noexcept nogil:
    # Propose a value at the instance after log_proposed. The log takes over the buffer's bytes.
    cdef Message m = paxos_event(log, M_SUBMIT)
    cdef EventSource source
    memset(&source, 0, sizeof(source))
    source.own = value
    expect(paxos_step(log, &m, &source) == ROW_REIGN_PROPOSE, b"only a master proposes")
    log.noop_wanted = False
    paxos_apply_chosen(log)


# Status, counters and traces.
cdef inline uint64_t log_memory(const Log *log) noexcept nogil:
    # Return the bytes of memory for entries and their index.
    return log.entries.size + buf_size(&log.pending.frames) + buf_size(&log.entries.index) + buf_size(&log.extents)


cdef inline bint log_is_caught_up(Log *log) noexcept nogil:
    # Whether this replica is the master, or keeps up with one.
    return log_serving(log) or lag_is_caught_up(log) or (
        log.now < election_awaited(&log.machines) and not lag_behind(log))


cdef void log_status(Log *log, LogStatus *status) noexcept nogil:
    cdef Acceptor *a = &log.machines.acceptor
    cdef Reign *r = &log.machines.reign
    cdef bint serving = log_serving(log)
    cdef uint32_t id
    status.number = r.number if r.state != REIGN_IDLE else a.promised
    status.promised = a.promised
    status.chosen = a.chosen
    status.voting = a.state == ACCEPTOR_VOTING
    status.incarnation = log.members.incarnation
    status.position = log_appended_position(log)
    status.disk_full = log.disk.limit != 0
    status.granted_us = a.until
    status.disk_stalled_us = log.now - log.disk.writing_since if disk_is_stalled(&log.disk, log.now) else 0
    status.disk_sync_us = log.disk.sync_us
    status.caught_up = log_is_caught_up(log)
    status.behind = lag_behind(log)
    status.sub_lease_us_left = u64_max(log.machines.holder.until, log.now) - log.now
    status.holders = log.machines.lessor.holders
    for id in range(1, log.replicas + 1):
        status.linked[id] = id == log.me or log.peers[id].links[0].up and log.peers[id].links[1].up
        status.silent_us[id] = log.now - u64_max(r.heard[id], log.peers[id].taking_at)
        status.acked[id] = u64_max(r.acked[id], log.peers[id].committed)
        status.lags[id] = id != log.me and peer_lags(log, id)
        status.named[id] = log.members.records[id].standing != REMOVED
        status.heard[id] = serving and log_is_voter(log, id) and (
            id == log.me or status.silent_us[id] < log.machines.lease_grant)


cdef uint64_t log_standing(Log *log) noexcept nogil:
    # Return the master's id and, in the bits below it, whether this replica votes and which peers are connected. This
    # is much cheaper than log_status, so that an edge can check for changes in each turn.
    cdef uint64_t bits = log_master(log)
    cdef uint32_t id
    bits = bits << 1 | (log.machines.acceptor.state == ACCEPTOR_VOTING)
    for id in range(1, log.replicas + 1):
        bits = bits << 1 | (log.peers[id].links[0].up and log.peers[id].links[1].up)
    return bits


cdef uint64_t log_row(Log *log, uint32_t row) noexcept nogil:
    return log.machines.taken[row]


cdef uint64_t log_dropped(Log *log, uint32_t reason) noexcept nogil:
    return log.dropped[reason]


cdef inline void paxos_drop(Log *log, uint32_t reason) noexcept nogil:
    log.dropped[reason] += 1


cdef void log_trace(Log *log, bint on) noexcept nogil:
    log.tracing = on
    if not on:
        buf_free(&log.transitions)


cdef bint log_trace_next(Log *log, Transition *t) noexcept nogil:
    if not buf_size(&log.transitions):
        return False
    memcpy(t, log.transitions.data + log.transitions.start, sizeof(Transition))
    buf_take(&log.transitions, sizeof(Transition))
    return True
