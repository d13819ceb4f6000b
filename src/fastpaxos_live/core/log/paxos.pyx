# The fault-tolerant log (PML 3, 4, 5.2): its state, and most of its interface.
#
# Functions named log_* are the interface: the layer above calls no others, and reads no field of Log. The log calls
# that layer only through the function pointers of Host. Internal names begin with paxos_ and disk_.

cdef enum:
    RESENDS = 4  # a candidate repeats its PROPOSE this many times within a lease

cdef struct LogEntry:  # an entry that is accepted or learned
    uint64_t instance  # 0: the slot is empty
    uint64_t number    # sequence number at which it was accepted
    uint64_t sent      # when it was proposed, by the proposer's clock
    uint64_t position  # of its frame in the log
    uint32_t length    # of that frame
    bint needed        # even a replica with a full disk must take it
    Buf value          # as proposed

cdef struct Held:    # a message that waits until a group is durable
    uint64_t group   # index of that group
    uint32_t to      # a replica, a set of replicas, or this replica for its machines
    Message message  # sent unchanged

cdef struct Wanted:    # entries that a peer asked for
    uint32_t peer      # which asked
    uint64_t instance  # the first one wanted

cdef struct FetchWindow:  # the parts of the log on their way to one peer
    uint64_t asked   # the instance that it asked for last
    uint64_t next    # the first one that was not sent; 0: unknown
    uint64_t part    # bytes of the last read ...
    uint64_t end     # ... and the position after them
    uint64_t window  # bytes that may be under way
    uint64_t until   # parts that begin before this position are sent ahead; 0: no part until it asks again
    uint32_t reads   # that are not answered yet

cdef struct Follower:      # the progress of one peer
    uint64_t has           # all up to this instance, when it last reported a gap
    uint64_t spared_until  # until then it gets no new values
    uint64_t goal          # the chosen mark here ...
    uint64_t goal_at       # ... at this time
    uint64_t current_at    # it has all that was chosen at this time

cdef struct EventSource:  # the frame that an event came with, or the value being proposed
    const char *data      # the frame
    size_t length         # of the frame
    const char *value     # within the frame, or separate
    size_t size           # of the value
    Buf *own              # the value's buffer, if it may be taken over
    uint64_t wall         # clock (ms) that came with a promise

cdef struct Transition:        # one step of a machine, for traces
    uint32_t row               # the row taken
    uint32_t type              # of the event
    uint64_t now               # us
    uint64_t before[SNAPSHOT]  # all variables before ...
    uint64_t after[SNAPSHOT]   # ... and after the step

cdef struct LogLife:      # a disk, and how often it began anew
    uint64_t disk         # its id
    uint32_t incarnation  # from 1; 0: none

cdef struct Link:  # one channel to a peer
    bint up        # connected
    Buf input      # received, not handled yet
    Buf output     # to be sent
    size_t bulk    # bytes of that up to the end of the last bulk frame

cdef struct Place:     # where the frame of an applied instance lies
    uint64_t position  # in the log
    uint32_t length    # of the frame, or of the bytes to read
    uint32_t history   # hash over all values up to this one

cdef struct LogSettings:
    uint64_t cell_id          # seeds every checksum
    uint32_t replica          # id of this replica, from 1
    uint32_t replicas         # number of replicas
    uint32_t incarnation      # until a value names the members: 1, or 0 if this replica had another disk
    uint64_t disk_id          # of its disk; 0: members are never named
    uint64_t seed             # of all randomness
    uint32_t align            # write groups begin at multiples of this
    uint64_t segment_bytes    # bytes of the log in each of its files
    uint64_t lease_us         # how long a grant binds
    uint64_t silence_us       # how long grants of earlier incarnations may last
    uint64_t lease_master_us  # how long a master relies on grants
    uint64_t beat_us          # between heartbeats
    uint64_t boost_us         # between two sequence numbers of one master
    uint64_t patience_us      # after the last sign of a master, silence alone starts an election only then
    uint64_t election_us      # the random part of the wait before an election
    uint64_t apply_work_max   # work in a turn after which values of peers wait
    uint64_t replay_work_max  # work after which a step of the replay ends; 0: no limit
    uint64_t fetch_bytes      # of the log in one read for catch-up

cdef struct LogStatus:                    # arrays are indexed by replica
    uint64_t number                       # of this reign, or else the highest promised
    uint64_t promised                     # the highest number promised
    uint64_t chosen                       # all instances up to this one are chosen
    uint64_t position                     # end of the log, including bytes not yet handed to the disk
    uint64_t granted_us                   # when the last grant to a master ends
    uint64_t disk_stalled_us              # how long the disk has been hanging; 0: it is not
    uint64_t disk_sync_us                 # how long a write takes until it is durable, smoothed
    bint disk_full                        # requests that can be refused will be
    bint voting                           # the silence after a start is over
    uint32_t incarnation                  # as in LogSettings; 0: this replica does not count
    bint linked[REPLICAS_MAX + 1]         # both channels are open
    bint heard[REPLICAS_MAX + 1]          # within a lease; only set on a master
    bint lags[REPLICAS_MAX + 1]           # it lacks values that were chosen long ago, on a master
    uint64_t silent_us[REPLICAS_MAX + 1]  # since the peer was heard last, on a master
    uint64_t acked[REPLICAS_MAX + 1]      # last instance acknowledged, on a master

cdef struct Host:
    void *self                                  # passed to each of these functions
    # Take a chosen value; called in order.
    void (*deliver)(void *self, uint64_t instance, const char *value, size_t size) noexcept nogil
    bint (*is_sound)(void *self, const char *value, size_t size) noexcept nogil  # can it be applied?
    # Handle a frame that is not the log's. False: no replica sends such a frame.
    bint (*on_frame)(void *self, uint32_t peer, const Head *h, const char *payload, size_t size) noexcept nogil
    void (*on_role)(void *self) noexcept nogil  # mastership began or ended
    # A mastership begins; `walls` are the clocks (ms) of the replicas that promised.
    void (*on_opening)(void *self, const uint64_t *walls, uint32_t count, uint32_t quorum) noexcept nogil
    # Make a value without effect, for an instance that no replica filled.
    void (*gap_value)(void *self, const Buf *before, Buf *value) noexcept nogil
    void (*epoch_value)(void *self, uint64_t number, Buf *value) noexcept nogil  # first value of a mastership
    uint32_t (*show_state)(void *self) noexcept nogil  # hash over its state now, for others; 0: unknown
    # A master has this hash over its state after the last instance applied here. Return whether it is the same.
    bint (*hear_state)(void *self, uint32_t master, uint32_t hash) noexcept nogil
    # A follower had the same state as this replica when this sent a heartbeat at that time (us).
    void (*confirm_state)(void *self, uint64_t shown_at) noexcept nogil

cdef struct Log:
    LogSettings settings                      # as given
    Host host                                 # the layer above
    uint64_t random                           # state of the generator
    uint64_t seed                             # of checksums
    uint32_t me                               # id of this replica
    uint32_t replicas                         # members are 1 to this
    Machines machines                         # they make all decisions
    LogDisk disk                              # write groups
    Link links[REPLICAS_MAX + 1][2]           # by peer and channel
    LogEntry slots[SLOTS]                     # by instance modulo SLOTS
    uint64_t bytes                            # of the values in them
    uint64_t begins                           # the values up to this instance are only in snapshots
    uint32_t begins_history                   # hash over them
    Buf index                                 # of Place, by applied instance after that
    uint64_t applied                          # last instance delivered
    uint64_t history                          # hash over all values up to there
    uint64_t same_number                      # of the master whose last heartbeat had the same state, ...
    uint64_t same_sent                        # ... and when it sent that (us); 0: the state was another one
    HistoryRecord shown                       # of a heartbeat that came before its instance was applied, ...
    uint32_t shown_master                     # ... and who sent it
    uint32_t other_master                     # a master with another history, 0: none ...
    uint64_t other_until                      # ... and the instance up to which both were compared
    Buf held                                  # of Held
    Buf scratch                               # one frame
    uint64_t now                              # us since boot
    uint64_t wall                             # ms
    uint64_t attempt                          # number of the attempt that `began` and `spent` belong to
    uint64_t began[REPLICAS_MAX + 1]          # last entry received when the peer began to repeat its promise
    uint64_t spent[REPLICAS_MAX + 1]          # the same for the repetition before that
    uint64_t jitter                           # the random part of the wait before the next election
    uint64_t highest                          # highest instance in the log, at any number
    uint64_t writing_since                    # when the current group was handed to the disk
    uint64_t sync_us                          # how long a group takes until it is durable, smoothed
    uint64_t writing_acked[REPLICAS_MAX + 1]  # `acked` of the reign at that time
    uint64_t where_at                         # until then this replica does not ask the master again ...
    uint64_t where_instance                   # ... for this instance
    uint64_t resend_at[REPLICAS_MAX + 1]      # until then nothing is sent again to that peer
    uint32_t life                             # incarnation in which this replica counts; 0: it does not
    LogLife lives[REPLICAS_MAX + 1]           # those that count; disk 0: none is named, and any counts
    Buf texts[REPLICAS_MAX + 1]               # name and addresses of each, as the newest members have them ...
    Buf wanted[REPLICAS_MAX + 1]              # ... and are to have; empty: unknown
    bint moved                                # these differ
    uint64_t disks[REPLICAS_MAX + 1]          # of all replicas, as they said when they connected; 0: unknown
    uint32_t first                            # incarnation until a value names this disk; 0: it does not count
    uint32_t spoke                            # bit set of peers that answered, or wished to count, since they connected
    uint32_t answered                         # those of them that count
    uint64_t named_at[REPLICAS_MAX + 1]       # when the life that counts was heard last in this reign, by replica
    uint64_t named_in                         # the write group whose durability covers the newest members
    uint32_t out                              # replicas that no majority needs, as bits
    uint32_t beyond                           # members that the newest value names, and the configuration lacks
    uint64_t stored[REPLICAS_MAX + 1]         # up to this instance that peer's disk has all, as it said itself
    uint64_t rooms[REPLICAS_MAX + 1]          # bytes that a peer's log may still grow, if it is limited
    uint64_t told[REPLICAS_MAX + 1]           # `rooms` accounts for all that was sent to the peer before this time
    uint64_t reached[REPLICAS_MAX + 1]        # all instances up to this one are chosen, and on that peer's disk
    uint32_t limited                          # bit set of the peers whose logs are limited
    bint short                                # the next entry has no room in this replica's log
    bint served                               # whether it serves, as last reported to the host
    uint64_t lasting                          # how long grants must be allowed to last, to be made durable; 0: it is
    bint noop_wanted                          # a follower waits to join this reign: propose something
    uint32_t fetch_peer                       # catch-up from this peer is under way; 0: none
    uint64_t fetch_at                         # when that peer was asked, or sent something
    uint64_t fetch_first                      # the first instance asked for
    uint32_t fetch_skip                       # peers asked without success since the last progress
    uint32_t fetch_silent[REPLICAS_MAX + 1]   # how often a peer did not answer, since it last did
    bint follows                              # ACCEPTs have come without a gap since entries were last missed
    uint32_t fetch_distance                   # doublings of each wait, until catch-up rests
    uint32_t fetch_sending                    # bit set of peers that have sent an entry since their last FETCHED ...
    uint32_t fetch_helping                    # ... and of those whose entry was learned
    uint32_t gone                             # bit set of those whose logs begin later than this instance, ...
    uint64_t gone_first                       # ... which is the first one that this replica lacked then
    uint32_t gone_skip                        # `fetch_skip` before the first of them said so
    Buf reads                                 # of Place: disk reads wanted
    Buf serving                               # of Wanted: one for each read not yet answered
    FetchWindow streams[REPLICAS_MAX + 1]          # catch-up of each peer from this log
    uint64_t reads_ahead                      # for these, since the start
    Follower followers[REPLICAS_MAX + 1]      # by peer
    Buf pending                               # frames that wait for their turn, each a Part with the peer
    uint32_t pending_accepts                  # how many of them are ACCEPTs
    uint64_t work                             # of all values applied, as the layer above counts it ...
    uint64_t work_before                      # ... and the same at the last tick
    uint32_t awaited                          # bit set of peers whose channels took no more bulk in this turn
    uint64_t offered[SLOTS]                   # instance of each offer
    Buf offers[SLOTS]                         # values that promises brought in
    Buf parts                                 # frames about snapshots, each a Part with the peer
    int64_t ahead[REPLICAS_MAX + 1]           # ms by which clocks that came with promises are ahead of boot time
    uint32_t walled                           # bit set of the replicas whose clocks came
    uint64_t dropped[DROP_REASONS]            # frames, by reason (spec/drops.py)
    bint tracing                              # record each row taken
    Buf transitions                           # of Transition
    void *watcher                             # argument of `applying`
    Applying applying                         # called before and after values are applied; NULL: nothing is called


cdef uint64_t paxos_random(Log *log, uint64_t below) noexcept nogil:
    # SplitMix64, the source of all randomness of a replica.
    cdef uint64_t z
    log.random += 0x9E3779B97F4A7C15ULL
    z = log.random
    z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9ULL
    z = (z ^ (z >> 27)) * 0x94D049BB133111EBULL
    z ^= z >> 31
    return z % below if below else 0


cdef void log_init(Log *log, const LogSettings *settings, const Host *host) noexcept nogil:
    cdef Machines *s = &log.machines
    cdef uint32_t peer
    expect(0 < settings.replica <= settings.replicas <= REPLICAS_MAX, b"a log belongs to no replica of its cell")
    log.settings = settings[0]
    log.host = host[0]
    log.random = settings.seed
    log.seed = settings.cell_id
    log.me = s.me = settings.replica
    log.life = settings.incarnation
    log.disks[log.me] = settings.disk_id
    log.first = settings.incarnation
    for peer in range(REPLICAS_MAX + 1):
        log.lives[peer].incarnation = 1
    log.replicas = s.replicas = settings.replicas
    s.host = log
    s.lease_grant = settings.lease_us
    s.silence = u64_max(settings.lease_us, settings.silence_us)
    s.lease_master = settings.lease_master_us
    s.heartbeat_period = settings.beat_us
    s.boost_period = settings.boost_us
    s.resend = settings.lease_us // RESENDS
    s.patience = u64_max(settings.patience_us, settings.lease_us) - settings.lease_us
    s.give_up = 2 * u64_max(settings.patience_us, settings.lease_us)
    s.slots = SLOTS
    s.slots_for_epoch = SLOTS // 2
    log.disk.seed = settings.cell_id
    log.disk.replica = settings.replica
    log.disk.align = settings.align
    log.disk.segment = settings.segment_bytes
    log.disk.incarnation = settings.incarnation
    log.disk.group = 1


cdef void log_free(Log *log) noexcept nogil:
    cdef uint32_t i
    for i in range(REPLICAS_MAX + 1):
        buf_free(&log.links[i][0].input)
        buf_free(&log.links[i][0].output)
        buf_free(&log.links[i][1].input)
        buf_free(&log.links[i][1].output)
        buf_free(&log.texts[i])
        buf_free(&log.wanted[i])
    for i in range(SLOTS):
        buf_free(&log.slots[i].value)
        buf_free(&log.offers[i])
    disk_free(&log.disk)
    buf_free(&log.index)
    buf_free(&log.held)
    buf_free(&log.scratch)
    buf_free(&log.reads)
    buf_free(&log.serving)
    buf_free(&log.pending)
    buf_free(&log.parts)
    buf_free(&log.transitions)


# Time.
cdef void log_clock(Log *log, uint64_t now, uint64_t wall) noexcept nogil:
    expect(now >= log.now, b"the time since boot goes back")   # it measures leases
    log.now = now
    log.wall = wall


cdef void log_start(Log *log) noexcept nogil:
    expect(log.applied == log.machines.acceptor.chosen, b"a log starts before its values are applied")
    log.jitter = paxos_random(log, log.settings.election_us)
    paxos_raise(log, M_START)
    if log.disk.mute:
        log.first = 0
    paxos_regroup(log)
    log.writing_since = log.now


# Members and roles.
cdef inline uint32_t log_replicas(Log *log) noexcept nogil:
    return log.replicas


cdef inline uint32_t log_quorum(Log *log) noexcept nogil:
    cdef uint32_t members = log.replicas, out = log.out
    while out:
        out &= out - 1
        members -= 1
    return members // 2 + 1


cdef inline bint log_serving(Log *log) noexcept nogil:
    return log.machines.reign.state == REIGN_SERVING


cdef inline bint log_settled(Log *log) noexcept nogil:
    # Whether the layer above knows everything that the machines know.
    return log.served == log_serving(log) and log.applied == log.machines.acceptor.chosen


cdef inline bint log_opening(Log *log) noexcept nogil:
    return log.machines.coordinator.state == COORDINATOR_RECOVERING or log.machines.reign.state == REIGN_OPENING


cdef inline bint log_candidate(Log *log) noexcept nogil:
    cdef Machines *s = &log.machines
    return s.election.state != ELECTION_RESTING or s.coordinator.state != COORDINATOR_IDLE or log_opening(log)


cdef inline uint32_t log_leader(Log *log) noexcept nogil:
    return log.machines.acceptor.master if log.machines.reign.state == REIGN_IDLE else log.me


cdef uint32_t log_master(Log *log) noexcept nogil:
    cdef Acceptor *a = &log.machines.acceptor
    if log_serving(log):
        return log.me
    return a.master if a.master and a.master != log.me and log.now < a.until and log.links[a.master][1].up else 0


# The master's lease.
cdef inline bint log_may_read(Log *log) noexcept nogil:
    return reign_may_read(&log.machines, log.now)


cdef inline bint log_confirmed(Log *log, uint64_t since) noexcept nogil:
    return reign_confirmed(&log.machines, since, log.now)


cdef uint64_t log_lease_left(Log *log) noexcept nogil:
    cdef uint64_t end = reign_base(&log.machines, log.now) + log.machines.lease_master
    return end - log.now if log_serving(log) and end > log.now else 0


cdef inline uint64_t log_span_wanted(Log *log) noexcept nogil:
    return log.lasting


cdef void log_span_kept(Log *log, uint64_t span) noexcept nogil:
    cdef Message m = paxos_event(log, M_KEPT)
    if span == log.lasting:
        log.lasting = 0
        m.span = span
        paxos_step(log, &m, NULL)
    expect(
        log.machines.acceptor.longest <= log.machines.acceptor.kept, b"a grant lasts longer than the disk knows")


# Values.
cdef inline uint64_t log_applied(Log *log) noexcept nogil:
    return log.applied


cdef inline uint64_t log_chosen(Log *log) noexcept nogil:
    return log.machines.acceptor.chosen


cdef inline uint64_t log_promised(Log *log) noexcept nogil:
    return log.machines.acceptor.promised


cdef inline uint64_t log_proposed(Log *log) noexcept nogil:
    return log.machines.reign.proposed


cdef inline bint log_may_propose(Log *log) noexcept nogil:
    return (
        log_serving(log) and log.machines.boost.state == BOOST_IDLE
        and log.machines.membership.state == MEMBERSHIP_STABLE
    )


cdef inline bint log_wants_value(Log *log) noexcept nogil:
    return log.noop_wanted


cdef void log_propose(Log *log, Buf *value) noexcept nogil:
    # Propose a value. This takes over its bytes.
    cdef Message m = paxos_event(log, M_SUBMIT)
    cdef EventSource source
    memset(&source, 0, sizeof(source))
    source.own = value
    expect(paxos_step(log, &m, &source) == ROW_REIGN_PROPOSE, b"a value was submitted to no master")
    log.noop_wanted = False
    paxos_apply_chosen(log)


cdef void log_watch(Log *log, void *watcher, Applying applying) noexcept nogil:
    log.watcher = watcher
    log.applying = applying


# Status, counters and traces.
cdef void log_status(Log *log, LogStatus *status) noexcept nogil:
    cdef Acceptor *a = &log.machines.acceptor
    cdef Reign *r = &log.machines.reign
    cdef bint serving = log_serving(log)
    cdef uint32_t id
    status.number = r.number if r.state != REIGN_IDLE else a.promised
    status.promised = a.promised
    status.chosen = a.chosen
    status.voting = a.state == ACCEPTOR_VOTING
    status.incarnation = log.life
    status.position = log.disk.base + disk_size(&log.disk)
    status.disk_full = log.disk.limit != 0
    status.granted_us = a.until
    status.disk_stalled_us = log.now - log.writing_since if paxos_stalled(log) else 0
    status.disk_sync_us = log.sync_us
    for id in range(1, log.replicas + 1):
        status.linked[id] = id == log.me or log.links[id][0].up and log.links[id][1].up
        status.silent_us[id] = log.now - r.heard[id]
        status.acked[id] = u64_max(r.acked[id], log.reached[id])
        status.lags[id] = id != log.me and lag_lags(log, id)
        status.heard[id] = serving and (id == log.me or log.now < r.heard[id] + log.machines.lease_grant)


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
