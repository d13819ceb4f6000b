# The replica: clients above, the log below. A driver feeds it, lets it take turns, and drains its output. The Python
# class is in api/replica.pyx.

cdef enum Redirect:
    REDIRECT_AUTO
    REDIRECT_MOVED
    REDIRECT_FORWARD

cdef enum:
    APPLIED_MAX = 4096
    RETRY_US = 1000  # before retrying a send that found the channel full
    MOVED_BYTES = 320  # for a redirection

cdef const char *ERR_NO_MASTER = b"-CLUSTERDOWN The cell has no master\r\n"
cdef const char *ERR_DISK_FULL = b"-ERR disk full, nothing was done\r\n"
cdef const char *ERR_NOT_HERE = b"-ERR this command is not forwarded\r\n"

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


# Time.
cdef void replica_clock(ReplicaState *replica, uint64_t boot_us, uint64_t wall_ms) noexcept nogil:
    replica.now = u64_max(replica.now, boot_us)
    replica.wall = wall_ms
    log_clock(&replica.log, replica.now, wall_ms)


cdef uint64_t replica_clock_ms(ReplicaState *replica) noexcept nogil:
    # Return the master's log time. It is never earlier than a value, and advances with boot time.
    return u64_max(u64_max(replica.sealed_ms, replica.time_ms), mclock_at(&replica.clock, replica.now))


cdef inline uint64_t replica_shown_ms(ReplicaState *replica) noexcept nogil:
    # Return the time that decides how long a key has left, for a read that is answered at once. This is the clock, but
    # no later than a new master assumes that it may have been shown.
    return u64_min(replica_clock_ms(replica), replica.time_ms + SHOWN_AHEAD_MS)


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


cdef void replica_watch_master(ReplicaState *replica) noexcept nogil:
    cdef uint32_t master = log_master(&replica.log)
    debug_expect(master <= replica.settings.log.replicas, b"the master is no replica of the cell")
    if master:
        replica.masterless = 0
        replica.last_master = master
    elif not replica.masterless:
        replica.masterless = replica.now


cdef void replica_seal_expiry(ReplicaState *replica) noexcept nogil:
    # An idle master seals a value for its time, so that keys due vanish on every replica.
    cdef uint64_t due = db_next_deadline(&replica.dbs)
    if log_full(&replica.log, VALUE_BYTES):
        return
    if replica_serving(replica) and replica.now >= replica.sweep_at and 0 < due and due <= replica_clock_ms(replica):
        debug_expect(replica.dbs.shared.epoch > 0, b"a master seals a value before any epoch began")
        replica.sweep_at = replica.now + replica.settings.log.beat_us
        replica.open.force = True
