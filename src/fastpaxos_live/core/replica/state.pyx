# A replica, between its clients and its log: its state, its turn, and the callbacks of the log. A driver feeds it, lets
# it take turns, and drains its output, through api/ports.pyx or the class in api/replica.pyx.
#
# A SET takes this way: replica_run (requests.pyx) parses it, admit_write (admission.pyx) adds it to the open batch,
# replica_seal (batch.pyx) proposes that, and replica_deliver (batch.pyx) applies it and answers the client.

cdef enum:
    APPLIED_MAX = 4096
    RETRY_US = 1000  # before retrying a send that found the channel full

cdef struct Applied:
    uint64_t instance  # of the value
    uint64_t checksum  # of the value

cdef struct Settings:
    LogSettings log             # settings of the log
    uint64_t hash_seed          # of the keys' hashes; equal on all replicas
    uint32_t window             # maximum of values in flight
    uint64_t batch_bytes        # a value with this many bytes takes no more operations
    uint64_t value_bytes_max    # the largest argument
    uint64_t wait_master_us     # how long a request waits while there is no master
    uint64_t write_timeout_us   # after this time the outcome of a write is unknown
    uint64_t work_max           # work units for clients in one turn
    uint64_t request_bytes_max  # the largest request, as received
    uint64_t client_bytes_max   # kept for one client
    uint64_t clients_bytes_max  # kept for all clients
    uint64_t memory_bytes_max   # for the store
    int redirect                # a value of Redirect
    bint quorum_reads           # the lease covers no read

cdef struct ReplicaState:
    Settings settings                      # as given
    char addresses[REPLICAS_MAX + 1][272]  # where each replica listens for clients
    Log log                                # the layer below
    Databases dbs                          # all that clients have written
    uint64_t loaded                        # the store was loaded as it was after this instance; 0: it was not
    uint64_t opened                        # the number at which the last of them began
    uint64_t time_ms                       # the time in force: the maximum over all applied values
    uint64_t sealed_ms                     # time of the last value sealed here
    MasterClock clock                      # the clock of a master
    Comparing comparing                    # of this state with the others'
    Clients clients                        # by connection
    uint32_t clients_count                 # open connections
    Clients streams[REPLICAS_MAX + 1]      # by the replica that forwards them
    uint64_t stream_generation             # no two streams have the same
    Batch *open                            # collects operations for the next value
    Batch *flights[SLOTS]                  # by instance
    Growth late                            # of batches that took too long, but whose values can still be chosen
    uint64_t late_until                    # the last instance of these
    uint64_t flying_memory                 # bytes that the store may need more for values in flight
    uint64_t refused_memory                # requests for which there was no memory
    uint64_t memory_peak                   # the most bytes used so far
    Buf ready                              # clients that wait for their turn; this list and the next six hold Client *
    Buf waiting                            # wait for room in a batch, or for a master; retried once a turn
    Buf reads_held                         # their replies wait for the lease check
    Buf clients_ready                      # the edge must look at them
    Buf streams_ready                      # streams with replies
    Buf posts                              # wait for room in the channel to the master
    Buf calls_pending                      # Python answers their requests
    Buf complaints                         # of Complaint
    uint64_t clients_bytes                 # kept for all clients, as last counted
    uint32_t leader                        # the replica followed last, possibly this one
    uint32_t last_master                   # 0: none was known yet
    size_t ahead                           # clients at the head of `ready` that come before those of `waiting`
    uint64_t now                           # us since boot
    uint64_t wall                          # ms
    uint64_t masterless                    # when the last master was lost; 0: one is known
    uint64_t nudged                        # when a heartbeat was last sent early, for replies that wait
    uint64_t sweep_at                      # until then no value is sealed only for its time
    uint64_t check_at                      # when to look for requests that wait too long
    uint64_t room_at                       # when a request last found room in the open batch
    uint64_t work                          # work units for clients since replica_progress began or the last turn ended
    uint64_t called                        # work units for requests that Python answers, since the last turn
    uint64_t effort                        # work units so far
    uint64_t heaviest                      # most work units for one request
    uint64_t operations                    # applied
    uint64_t reads                         # answered
    uint64_t elections                     # masterships of this replica
    Counts counts                          # for INFO
    uint64_t idle_us                       # how long a client may be idle; 0: forever
    uint64_t idle_at                       # when to look for idle clients next
    Applied history[APPLIED_MAX]           # the newest values applied
    uint64_t history_count                 # values applied so far
    uint64_t history_taken                 # values that the driver has read
    Answers answers                        # for profiles


cdef void replica_init(ReplicaState *replica) noexcept nogil:
    cdef Host host
    expect(replica.open == NULL, b"a replica is made a second time")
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
    replica.open = batch_new()


cdef void replica_free(ReplicaState *replica) noexcept nogil:
    cdef uint32_t i
    if replica.open == NULL:
        return
    list_drop(&replica.ready)
    list_drop(&replica.waiting)
    list_drop(&replica.reads_held)
    list_drop(&replica.clients_ready)
    list_drop(&replica.streams_ready)
    list_drop(&replica.posts)
    list_drop(&replica.calls_pending)
    buf_free(&replica.complaints)
    batch_free(replica.open)
    db_growth_free(&replica.late)
    for i in range(SLOTS):
        if replica.flights[i] != NULL:
            batch_free(replica.flights[i])
    clients_drop(&replica.clients)
    for i in range(REPLICAS_MAX + 1):
        clients_drop(&replica.streams[i])
    db_free(&replica.dbs)
    log_free(&replica.log)


cdef void replica_turn(ReplicaState *replica, uint64_t boot_us, uint64_t wall_ms) noexcept nogil:
    # The order matters: reads are executed before the clock for their lease check is sampled.
    replica_clock(replica, boot_us, wall_ms)
    log_tick(&replica.log, False)
    replica_follow(replica)
    replica_seal_expiry(replica)
    db_tidy(&replica.dbs)
    replica_scrub(replica)
    replica_time_out(replica)
    replica_end_idle(replica)
    count_rate(&replica.counts, replica.now)
    replica_watch_master(replica)
    replica_progress(replica)
    replica_relieve(replica)
    replica_release_reads(replica)
    replica_send_streams(replica)
    replica.memory_peak = u64_max(replica.memory_peak, replica_memory_used(replica))
    replica.work = replica.called = 0
    if DEBUGGING:
        replica_check(replica)


cdef uint64_t replica_wakeup(ReplicaState *replica) noexcept nogil:
    cdef uint64_t at
    if buf_size(&replica.ready):
        return replica.now
    at = u64_min(log_wakeup(&replica.log), replica.check_at)
    if buf_size(&replica.streams_ready) or buf_size(&replica.posts) or db_untidy(&replica.dbs):
        at = u64_min(at, replica.now + RETRY_US)
    if replica.comparing.doubted:
        at = u64_min(at, replica.comparing.scrub_at)
    if replica.idle_us:
        at = u64_min(at, replica.idle_at)
    if buf_size(&replica.waiting) and replica.masterless:
        at = u64_min(at, replica.masterless + replica.settings.wait_master_us)
    return u64_max(replica.now, at)


cdef inline bint replica_serving(ReplicaState *replica) noexcept nogil:
    return log_serving(&replica.log)


cdef inline uint64_t replica_memory_used(const ReplicaState *replica) noexcept nogil:
    return replica.dbs.shared.memory + log_memory(&replica.log) + replica.clients_bytes


cdef void replica_watch_master(ReplicaState *replica) noexcept nogil:
    cdef uint32_t master = log_master(&replica.log)
    debug_expect(master <= replica.settings.log.replicas, b"the master is no replica of the cell")
    if master:
        replica.masterless = 0
        replica.last_master = master
    elif not replica.masterless:
        replica.masterless = replica.now


cdef void replica_progress(ReplicaState *replica) noexcept nogil:
    # Retry the waiting clients once all that were ready have had their turn. Earlier, the two groups would alternate
    # forever; later, a client that always has more requests would take every turn.
    cdef Client *c
    replica.work = 0
    if not replica.ahead:
        replica_resume_waiting(replica)
    while True:
        while not replica_is_busy(replica):
            c = client_pop(&replica.ready)
            if c == NULL:
                break
            debug_expect(c.lists & IN_READY, b"a client has a turn for which it did not stand in line")
            c.lists &= ~IN_READY
            if replica.ahead:
                replica.ahead -= 1
            replica_run(replica, c)
            client_unref(c)
        if not replica_seal(replica) or not buf_size(&replica.waiting) or replica_is_busy(replica):
            return
        replica_resume_waiting(replica)


# Callbacks of the log; the others are in batch.pyx, compare.pyx and forward.pyx.
cdef bint replica_is_sound(void *self, const char *value, size_t size) noexcept nogil:
    return db_value_is_sound((<ReplicaState *>self).settings.log.cell_id, value, size)


cdef void replica_on_role(void *self) noexcept nogil:
    # Mastership began or ended.
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef Client *c
    if replica_serving(replica):
        debug_expect(replica.dbs.shared.epoch > 0, b"a mastership begins before its epoch")
        replica.elections += 1
        return
    replica_fail_open(replica, CHANGED)
    c = client_pop(&replica.reads_held)
    while c != NULL:
        if c.sending == SENDING_HELD:
            replica_close(replica, c, CHANGED)
        client_unref(c)
        c = client_pop(&replica.reads_held)


cdef void replica_on_opening(void *self, const uint64_t *walls, uint32_t count, uint32_t quorum) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    mclock_begin(&replica.clock, replica.time_ms, replica.wall, walls, count, quorum, replica.now)
    replica.sealed_ms = 0
