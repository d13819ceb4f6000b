# A replica, between its clients and its log: its state, its turn, and the callbacks of the log. A driver feeds it, lets
# it take turns, and drains its output, through api/ports.pyx or the class in _core.pyx.
#
# A SET takes this way: replica_run (requests.pyx) parses it, admit_write (admission.pyx) adds it to the open batch,
# replica_seal (batch.pyx) proposes that, and replica_deliver (batch.pyx) applies it and answers the client.

cdef enum:
    APPLIED_MAX = 4096
    RETRY_US = 1000  # before retrying a send that found the channel full

cdef struct Applied:   # a log entry, for tests
    uint64_t instance  # of the entry
    uint64_t checksum  # of the entry

cdef struct Settings:           # see interfaces.Config
    LogSettings log             # settings of the log
    uint64_t hash_seed          # of the keys' hashes; equal on all replicas
    uint32_t window             # maximum of batches in flight; 0: by the round trip
    uint64_t batch_bytes        # a batch with this many bytes takes no more operations
    uint64_t batch_requests     # nor does one with this many requests; INSTANCE_MAX: any number
    uint64_t value_bytes_max    # the largest argument
    uint64_t wait_master_us     # how long a request waits while there is no master
    uint64_t write_timeout_us   # after this time the outcome of a write is unknown
    uint64_t wait_majority_us   # from its arrival, until an outage ends a request's wait; 0: it never does
    uint64_t work_max           # work units for clients in one turn
    uint64_t meanwhile_bytes    # see GROWN_MEANWHILE
    uint64_t step_cost_max      # of a request on the copies, in a step that is not announced
    uint64_t busy_us_max        # of the run in one that is
    uint64_t request_bytes_max  # the largest request, as received
    uint64_t client_bytes_max   # buffered for one client
    uint64_t clients_bytes_max  # buffered for all clients
    uint64_t memory_bytes_max   # for the store
    uint64_t used_bytes_max     # for all that the core holds, with the copies of a huge write
    int redirect                # a value of Redirect
    bint quorum_reads           # the lease covers no read
    bint logs_futile            # a write that does nothing takes an entry all the same

cdef struct ReplicaState:
    Settings settings                      # as given
    char addresses[REPLICAS_MAX + 1][272]  # where each replica listens for clients
    Log log                                # the layer below
    Databases dbs                          # the store
    uint64_t loaded                        # the instance of the snapshot that the store was loaded from; 0: none
    Comparing comparing                    # of this state with the others'
    # Time.
    uint64_t now                           # us since boot
    uint64_t wall                          # the log time that an election now would go on with, by its own clocks
    uint64_t time_ms                       # log time: the maximum over all applied log entries
    uint64_t sealed_ms                     # the time of the last batch sealed here
    MasterClock clock                      # while this replica is the master
    # Clients. The lists hold Client *.
    Clients clients                        # of this replica
    uint32_t clients_count                 # open connections
    Clients forwarded[REPLICAS_MAX + 1]    # by origin
    uint64_t clients_bytes                 # in the buffers of all, as last accounted
    uint32_t tidied                        # the next client whose input may have pages to return
    uint64_t tidy_at                       # when to go on with returning pages
    Buf local_touched                      # the driver must look at them
    Buf forwarded_touched                  # their origins must get replies
    Buf calls                              # the driver answers their requests
    Buf held                               # their replies wait for a lease check or a confirmation
    Buf complaints                         # of Complaint
    # Scheduling.
    Buf ready                              # clients that can run
    Buf waiting                            # clients that wait for admission, or for a master; retried once a turn
    RoomQueue room                         # the order of the writes that wait for room
    size_t ahead                           # clients at the head of `ready` that come before those of `waiting`
    uint64_t work                          # work units since the feeds of this turn began, or since its scheduling did
    uint64_t call_work                     # work units for requests that the driver answers, since the last turn
    uint64_t effort                        # work units since the start
    DbPrefetch expected                    # for the requests of `replica_client_expect`
    uint64_t heaviest                      # most work units for one request
    # Batches.
    Batch *open                            # collects operations for the next log entry
    Batch *in_flight[SLOTS]                # by instance
    uint64_t flight_memory                 # bytes by which these may enlarge the store
    Growth timed_out                       # of batches that no client waits for any more, but that can still be chosen
    uint64_t timed_out_until               # the last instance of these
    uint64_t opened                        # the sequence number at which the current epoch began
    uint64_t seal_at                       # the open batch waits for the window until then; 0: it does not
    uint64_t spares_until                  # a script has waited for entries in flight, so until then they are kept few
    Returns returns                        # the requests that the open batch may wait for
    uint64_t expire_at                     # until then no batch is sealed only to expire keys
    uint64_t timeouts_at                   # when to look for requests that wait too long
    uint64_t awaited                       # the last instance that was proposed at the last such look
    bint is_stalled                        # an entry was in flight from the look before until that one
    # Admission.
    uint64_t admitted_at                   # when a request last got into the open batch
    uint64_t masterless                    # since when no master is known; 0: one is known
    bint is_disk_lost                      # the log lacks files, and not space
    char outage[OUTAGE_BYTES_MAX]          # the driver's error in place of REPLY_ERR_NO_MASTER; empty: none
    uint64_t idle_us                       # how long a client may be idle; 0: forever
    uint64_t idle_at                       # when to check that next
    bint is_dismissing                     # some clients may be dismissed
    bint stopping                          # requests about data are refused
    Clustering clustering                  # its stage and its steps
    Eviction eviction                      # its policy, and where the sampling goes on
    Access access                          # the users of the connections
    Postponing postponing                  # CLIENT PAUSE
    uint8_t has_detours                    # see request_note_detours
    Watchers watchers                      # calls of FPL.CHANGES
    Waiters waiters                        # blocking requests
    Deadlines deadlines                    # of requests in an outage
    Stranding stranding                    # whether these wait in vain
    Scripts scripts                        # the clients that wait for a batch of scripts
    LongSteps long_steps                   # for those that exceed an ordinary step
    Pushes pushes                          # notices for the driver
    Messages messages                      # of PUBLISH
    Local local                            # for TIME and WAIT
    # Forwarding.
    Buf blocked                            # clients whose requests or reports found the channel full
    uint32_t leader                        # the replica followed last, possibly this one
    uint64_t stream_generation             # numbers the streams that begin here
    uint64_t parted                        # the stream that has sent parts, and not yet the last frame; 0: none
    uint64_t parted_bytes                  # of the parts that it has sent
    Assembly assemblies[REPLICAS_MAX + 1]  # by origin
    Resuming resuming                      # the streams that outlive their master
    Outcomes outcomes                      # of the steps of proxies
    # Statistics.
    Counts counts                          # for INFO
    Tap tap                                # for MONITOR, SLOWLOG and the like
    uint64_t operations                    # applied
    uint64_t reads                         # answered
    uint64_t follower_reads                # of these, under a sub-lease
    uint64_t futile_writes                 # of the reads, writes that needed no entry
    uint64_t refused_memory                # requests for which there was no memory
    uint64_t large_at                      # when a large request last had its turn
    uint64_t memory_peak                   # the most bytes used so far
    uint64_t elections                     # how often this replica became master
    uint32_t last_master                   # 0: none was known yet
    Answers answers                        # for profiles
    Applied applied_log[APPLIED_MAX]       # the newest log entries applied
    uint64_t applied_count                 # log entries applied so far
    uint64_t applied_taken                 # of these, read by the driver


cdef void replica_init(ReplicaState *replica) noexcept nogil:
    cdef Host host
    expect(replica.open == NULL, b"a replica must be initialized only once")
    host.self = replica
    host.deliver = replica_deliver
    host.is_sound = replica_is_sound
    host.on_frame = replica_on_frame
    host.on_role = replica_on_role
    host.on_opening = replica_on_opening
    host.gap_value = replica_gap_value
    host.epoch_value = replica_epoch_value
    host.show_state = replica_show_state
    host.hear_state = replica_hear_state
    host.confirm_state = replica_confirm_state
    log_init(&replica.log, &replica.settings.log, &host)
    db_init(&replica.dbs, replica.settings.hash_seed)
    replica.dbs.lone_cost_max = 2 * replica.settings.step_cost_max
    replica.dbs.lone_reply_max = 2 * replica.settings.value_bytes_max
    replica.dbs.lap_part, replica.dbs.lapper = replica_lap_part, replica
    access_init(&replica.access)
    tap_arm(&replica.tap)
    messages_init(replica)
    waiters_init(&replica.waiters)
    outcomes_init(&replica.outcomes)
    replica.deadlines.look_at = 0 if replica.settings.wait_majority_us else <uint64_t>INSTANCE_MAX
    replica.open = batch_new()


cdef void replica_free(ReplicaState *replica) noexcept nogil:
    cdef uint32_t i
    if replica.open == NULL:
        return
    waiters_free(replica)
    outcomes_free(&replica.outcomes)
    list_drop(&replica.ready)
    list_drop(&replica.waiting)
    list_drop(&replica.room.clients)
    list_drop(&replica.held)
    list_drop(&replica.local_touched)
    list_drop(&replica.forwarded_touched)
    list_drop(&replica.blocked)
    list_drop(&replica.calls)
    buf_free(&replica.complaints)
    buf_free(&replica.clustering.steps)
    buf_free(&replica.clustering.error)
    watchers_free(&replica.watchers)
    access_free(&replica.access)
    tap_free(&replica.tap)
    scripts_free(&replica.scripts)
    pushes_free(&replica.pushes)
    messages_free(&replica.messages)
    batch_free(replica.open)
    db_growth_free(&replica.timed_out)
    for i in range(SLOTS):
        if replica.in_flight[i] != NULL:
            batch_free(replica.in_flight[i])
    clients_drop(&replica.clients)
    for i in range(REPLICAS_MAX + 1):
        clients_drop(&replica.forwarded[i])
        buf_free(&replica.assemblies[i].data)
    db_free(&replica.dbs)
    log_free(&replica.log)
    spares_free()


cdef void replica_turn(ReplicaState *replica, uint64_t boot_us, uint64_t wall_ms) noexcept nogil:
    # The order matters: reads are executed before the clock for their lease check is sampled.
    replica_clock(replica, boot_us, wall_ms)
    if db_unlikely(replica.long_steps.phase != LONG_NONE):
        long_steps_turn(replica)
    log_tick(&replica.log, False)
    replica_follow(replica)
    if db_unlikely(replica.resuming.has_undecided):
        deadlines_note_stall(replica)
        resuming_turn(replica)
    if db_unlikely(replica.clock.owes_lag):
        replica_log_lag(replica)
    replica_force_expiry(replica)
    if db_unlikely(replica.eviction.policy):
        eviction_turn(replica)
    db_tidy(&replica.dbs)
    heap_follow()
    spares_tidy(replica.now, replica_spare_bytes(replica))
    replica_tidy_inputs(replica)
    replica_scrub(replica)
    replica_time_out(replica)
    if db_unlikely(deadlines_want_turn(replica)) and deadlines_turn(replica):
        scripts_release(replica)
    if replica.idle_us:
        replica_end_idle(replica)
    access_end_strangers(replica)
    count_rate(&replica.counts, replica.now)
    tap_settle(replica)
    if db_unlikely(replica.postponing.has_forwarded):
        client_pause_turn(replica)
    replica_track_master(replica)
    stranding_turn(replica)
    if buf_size(&replica.watchers.waiting):
        watchers_serve(replica)
    log_lap(&replica.log, DOING_UPKEEP, 0, 0)
    replica_schedule(replica)
    log_end_turn(&replica.log)
    long_step_inherit(replica)
    replica_evict(replica)
    if buf_size(&replica.held):
        held_release(replica)
    log_ask_majority(&replica.log)
    messages_end_turn(replica)
    pushes_end_turn(replica)
    if buf_size(&replica.blocked) or buf_size(&replica.forwarded_touched):
        forward_send_all(replica)
    if log_awaits_quiet(&replica.log) and handover_settle(replica):
        log_note_quiet(&replica.log, not replica.stopping)
    replica.memory_peak = u64_max(replica.memory_peak, replica_memory_used(replica))
    replica.work = replica.call_work = replica.scripts.early_cost = 0
    if DEBUGGING:
        replica_check(replica)


cdef uint64_t replica_wakeup(ReplicaState *replica) noexcept nogil:
    cdef uint64_t at, refuses_at = replica.masterless + replica.settings.wait_master_us
    if buf_size(&replica.ready) or tap_is_due(replica) or replica.waiters.wants_turn:
        return replica.now
    at = log_wakeup(&replica.log)
    if db_unlikely(replica_rests(replica)) and at > replica.now:
        at += replica_doze_us(replica)
    at = u64_min(u64_min(at, replica.timeouts_at), watchers_wakeup(replica))
    at = u64_min(u64_min(at, long_steps_wakeup(replica)), deadlines_wakeup(replica))
    if buf_size(&replica.forwarded_touched) or buf_size(&replica.blocked) or db_wants_turn(&replica.dbs):
        at = u64_min(at, replica.now + RETRY_US)
    if replica.waiters.count:
        at = u64_min(at, waiters_wakeup(replica))
    if replica.seal_at:
        at = u64_min(at, replica.seal_at)
    if replica.comparing.diverged:
        at = u64_min(at, replica.comparing.scrub_at)
    if replica.idle_us:
        at = u64_min(at, replica.idle_at)
    # A request that still waits after that time does so for another reason.
    if buf_size(&replica.waiting) and replica.masterless and refuses_at >= replica.now:
        at = u64_min(at, refuses_at)
    return u64_max(replica.now, at)


cdef inline bint replica_serving(ReplicaState *replica) noexcept nogil:
    return log_serving(&replica.log)


cdef inline uint64_t replica_memory_used(const ReplicaState *replica) noexcept nogil:
    cdef uint64_t bytes = db_all_memory(&replica.dbs) + log_memory(&replica.log) + replica.clients_bytes
    cdef uint32_t peer
    bytes += replica.dbs.shared.feed.memory + uses_memory(&replica.dbs.uses) + outcomes_memory(&replica.outcomes)
    for peer in range(1, REPLICAS_MAX + 1):
        bytes += buf_size(&replica.assemblies[peer].data)
    return bytes


cdef inline uint64_t replica_spare_bytes(const ReplicaState *replica) noexcept nogil:
    # Return the limit for spare blocks: a quarter of the memory that clients may still use, so they need no margin.
    cdef uint64_t most = replica.settings.clients_bytes_max
    return (most - u64_min(most, replica.clients_bytes)) // 4


cdef void replica_tidy_inputs(ReplicaState *replica) noexcept nogil:
    # Long arguments and replies get their space early, perhaps in a spare block with all its pages, which no limit
    # counts. A slow client would keep these. So visit each client as often as spares are returned, and as many bytes in
    # a turn.
    cdef size_t freed = 0
    cdef Client *c
    if replica.now < replica.tidy_at:
        return
    while replica.tidied < replica.clients.capacity and freed < SPARE_BYTES_MAX:
        c = replica.clients.items[replica.tidied]
        replica.tidied += 1
        if c != NULL:
            expect(c.input.end <= c.input.capacity, b"only pages of the input buffer may be returned")
            freed += buf_tidy(&c.input) + buf_tidy(&c.output)
    if replica.tidied >= replica.clients.capacity:
        replica.tidied = 0
        replica.tidy_at = replica.now + SPARE_US


cdef void replica_track_master(ReplicaState *replica) noexcept nogil:
    cdef uint32_t master = log_master(&replica.log)
    debug_expect(master <= log_replicas(&replica.log), b"the master must be a member")
    if master:
        replica.masterless = 0
        replica.last_master = master
    elif not replica.masterless:
        replica.masterless = replica.now


cdef void replica_schedule(ReplicaState *replica) noexcept nogil:
    # Retry the waiting clients once all that were ready have had their turn. Earlier, the two groups would alternate
    # forever; later, a client that always has more requests would starve them.
    cdef uint64_t work
    replica.work = 0
    if db_unlikely(replica.waiters.wants_turn):
        replica.waiters.wants_turn, replica.waiters.turns = False, replica.waiters.turns + 1
    if replica.waiters.count:
        blocking_turn(replica)
    if room_is_awaited(replica):
        work = replica.work
        room_serve(replica)
        replica.work = work   # new writes wait behind that queue, so it has a budget that readers can't use up
    if not replica.ahead:
        replica_retry_waiting(replica)
    while True:
        replica_run_ready(replica)
        if db_unlikely(replica.waiters.keys_count != 0) and waiters_serve(replica):
            continue
        if db_unlikely(replica.returns.answered != 0) and returns_hold_batch(replica):
            replica.seal_at = replica.returns.until
            if replica.scripts.waiting.end:
                replica.spares_until = replica.now + SCRIPTS_PACE_US
            return
        if db_unlikely(replica.scripts.waiting.end != 0) and not scripts_fill(replica):
            replica.seal_at = 0   # the scripts wait for entries in flight, not for the window
            replica.spares_until = replica.now + SCRIPTS_PACE_US
            return
        if not replica_seal(replica) or not buf_size(&replica.waiting) or replica_is_busy(replica):
            return
        replica_retry_waiting(replica)


cdef inline void replica_run_ready(ReplicaState *replica) noexcept nogil:
    cdef Client *c
    while not replica_is_busy(replica):
        c = client_pop(&replica.ready)
        if c == NULL:
            break
        debug_expect(c.lists & IN_READY, b"a client in `ready` must have IN_READY")
        c.lists &= ~IN_READY
        if replica.ahead:
            replica.ahead -= 1
        replica_run(replica, c)
        client_unref(c)
    if room_is_awaited(replica):
        room_serve(replica)


cdef void replica_serve_waiters(ReplicaState *replica) noexcept nogil:
    while replica.waiters.keys_count and waiters_serve(replica):
        replica_run_ready(replica)


# Callbacks of the log; the others are in batch.pyx, compare.pyx and forward.pyx.
cdef bint replica_is_sound(void *self, const char *value, size_t size) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef uint32_t most = log_level_supported(&replica.log)
    return db_value_is_sound(value, size) and (
        most == LEVEL_MAX or db_operations_level(value, size) <= most)


cdef void replica_on_role(void *self) noexcept nogil:
    # Mastership began or ended.
    cdef ReplicaState *replica = <ReplicaState *>self
    clustering_on_role(replica)
    proxied_close_others(replica)
    if replica_serving(replica):
        debug_expect(replica.dbs.shared.epoch > 0, b"a serving master must have an epoch")
        replica.elections += 1
        replica.local.searched = 0
        replica.clock.is_used, replica.clock.number = True, replica.opened
        mclock_pass_log_time(&replica.clock, replica.time_ms)
        replica_note_master_clock(replica)
        replica.pushes.has_new_epoch = True
    else:
        forward_end_marked(replica)
        replica_fail_open(replica, MASTER_CHANGED)
    held_on_role(replica)


cdef void replica_on_opening(void *self, const uint64_t *walls, uint32_t count, uint32_t quorum) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    replica_clock(replica, replica.now, replica.clock.wall_ms)   # it may have fetched a new offset a moment ago
    mclock_begin(
        &replica.clock, replica.time_ms, replica.wall, walls, count, quorum, replica.dbs.shared.lag_ms, replica.opened,
        replica.now)
    replica.sealed_ms = 0
    replica_note_master_clock(replica)
