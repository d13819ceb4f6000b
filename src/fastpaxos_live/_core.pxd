"""The C interface of the compiled core for server/edge/_edge.pyx: `interfaces.ReplicaDriver` without the GIL.

No function here raises. Pointers stay valid until the next call for the same object.
"""
from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t

cdef struct ReplicaState
cdef struct Member
cdef struct Log

cdef enum Activity:     # what a profile charges time to
    DOING_OTHER         # the usual work of the edge's present stage
    DOING_RECV
    DOING_SEND
    DOING_PARSING
    DOING_BATCHING
    DOING_CHECKSUM
    DOING_APPEND
    DOING_APPLY
    DOING_READ
    DOING_SCRIPT
    DOING_UPKEEP
    DOING_PYTHON
    ACTIVITIES

ctypedef void (*Lap)(void *profiler, Activity activity, uint32_t subject, bint is_long) noexcept nogil

cdef struct Answer:     # a batch of client operations, applied on the replica that sealed it
    uint64_t sealed_us  # clock (us) fed before the turn that sealed the batch
    uint64_t chosen_us  # clock (us) fed before the message that completed the majority
    uint64_t operations
    uint64_t bytes      # of the log entry

cdef struct Role:       # what ROLE shows
    uint32_t master     # 0: none is known
    uint32_t last_master
    uint64_t applied
    uint32_t heard      # as bits, by id: the followers that have answered this master within a lease

cdef ReplicaState *state_of(object replica) except NULL
cdef Log *replica_log(ReplicaState *replica) noexcept nogil

cdef void replica_clock(ReplicaState *replica, uint64_t boot_us, uint64_t wall_ms) noexcept nogil
cdef void replica_turn(ReplicaState *replica, uint64_t boot_us, uint64_t wall_ms) noexcept nogil
cdef uint64_t replica_wakeup(ReplicaState *replica) noexcept nogil

# A member of an embedded log, in place of a replica. It has no clients.
cdef Member *member_of(object member) except NULL
cdef Log *member_log(Member *m) noexcept nogil
cdef void member_clock(Member *m, uint64_t boot_us, uint64_t wall_ms) noexcept nogil
cdef void member_turn(Member *m, uint64_t boot_us, uint64_t wall_ms) noexcept nogil
cdef uint64_t member_wakeup(Member *m) noexcept nogil
cdef bint member_has_news(Member *m) noexcept nogil      # drain_values or drain_heard returns something
cdef uint64_t member_standing(Member *m) noexcept nogil  # it changes with the master, and with the connected peers

# Clients. `space` returns where to receive to (at least 16 KiB), and `copy` puts bytes there that arrived elsewhere,
# for which it needs less memory. `fed` reports how many bytes arrived.
cdef void replica_client_open(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef char *replica_client_space(ReplicaState *replica, uint32_t conn, size_t *room) noexcept nogil
cdef void replica_client_copy(ReplicaState *replica, uint32_t conn, const char *data, size_t size) noexcept nogil
# Two hints: the client will be fed after about twelve others; these bytes will be fed after those of about eight.
cdef void replica_client_prefetch(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef void replica_client_expect(ReplicaState *replica, uint32_t conn, const char *data, size_t size) noexcept nogil
cdef void replica_expect_no_more(ReplicaState *replica) noexcept nogil  # in place of that, for the last clients
cdef void replica_client_fed(ReplicaState *replica, uint32_t conn, size_t size) noexcept nogil
cdef bint replica_client_wants(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef bint replica_client_ends(ReplicaState *replica, uint32_t conn) noexcept nogil    # it takes no more input, ever
# The driver holds so many bytes that count as sent. False: it must drop them and close, since clients hold too much.
cdef bint replica_client_keep(ReplicaState *replica, uint32_t conn, size_t size) noexcept nogil
cdef bint replica_client_closing(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef bint replica_client_awaits(ReplicaState *replica, uint32_t conn) noexcept nogil  # replies that a batch will bring
cdef bint replica_client_calls(ReplicaState *replica, uint32_t conn) noexcept nogil   # drain_calls has a request of it
# It gets its replies, and is in no transaction.
cdef bint replica_client_is_plain(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef bint replica_client_gets_pushes(ReplicaState *replica, uint32_t conn) noexcept nogil  # or causes them, by tracking
cdef bint replica_client_is_tracked(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef bint replica_client_is_target(ReplicaState *replica, uint32_t conn) noexcept nogil    # of a REDIRECT
cdef bint replica_client_is_blocked(ReplicaState *replica, uint32_t conn) noexcept nogil   # by BLPOP or the like
# After `answer`: run its next requests now, so that a pipeline of calls needs no turn for each.
cdef void replica_client_go_on(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef bint replica_is_master(ReplicaState *replica) noexcept nogil
# `durable` needs room for REPLICAS_MAX + 1 instances. By id, it gets how far the disk of each heard follower has come.
cdef void replica_role(ReplicaState *replica, Role *role, uint64_t *durable) noexcept nogil
# Return a number that changes with the replica's place in its cell: its master, peers, members, level and readiness.
cdef uint64_t replica_standing(ReplicaState *replica) noexcept nogil
cdef bint replica_counts_subscribers(ReplicaState *replica) noexcept nogil  # it is the master
cdef size_t replica_client_output(ReplicaState *replica, uint32_t conn, const char **data) noexcept nogil
cdef void replica_client_sent(ReplicaState *replica, uint32_t conn, size_t size) noexcept nogil
cdef void replica_client_end(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef void replica_client_close(ReplicaState *replica, uint32_t conn) noexcept nogil
cdef bint replica_touched_next(ReplicaState *replica, uint32_t *conn) noexcept nogil  # drain_clients, one by one
cdef bint replica_is_busy(ReplicaState *replica) noexcept nogil  # it has done enough this turn: feed no more
cdef bint replica_has_complaints(ReplicaState *replica) noexcept nogil  # drain_complaints returns something
cdef bint replica_has_calls(ReplicaState *replica) noexcept nogil       # drain_calls returns something
cdef bint replica_has_notices(ReplicaState *replica) noexcept nogil     # drain_notices returns something
cdef bint replica_answer_next(ReplicaState *replica, Answer *answer) noexcept nogil  # for profiles; keeps the oldest
# Also for profiles only: call `lap` after each long activity, or with `wants_all` after each one (log/stopwatch.pyx).
cdef void log_watch(Log *log, void *profiler, Lap lap, bint wants_all) noexcept nogil
cdef const char *log_lapped_script(const Log *log) noexcept nogil
cdef str name_of_command(uint32_t number)  # of a lap's subject

# Peers, each with two channels. `space` and `fed` work as for clients; `fed` returns False for a bad frame.
cdef char *log_space(Log *log, uint32_t peer, uint32_t channel, size_t least, size_t *capacity) noexcept nogil
cdef bint log_fed(Log *log, uint32_t peer, uint32_t channel, size_t size) noexcept nogil
# The output may be in several pieces: `output` returns the next one, and `output_bytes` the size of all.
cdef size_t log_output_bytes(Log *log, uint32_t peer, uint32_t channel) noexcept nogil
cdef size_t log_output(Log *log, uint32_t peer, uint32_t channel, const char **data) noexcept nogil
cdef void log_sent(Log *log, uint32_t peer, uint32_t channel, size_t size) noexcept nogil

# See the methods of `interfaces.ReplicaDriver` with these names.
cdef uint64_t log_members_instance(Log *log) noexcept nogil
cdef bint log_wants_record(Log *log) noexcept nogil
cdef uint32_t log_divergence(Log *log, uint64_t *instance) noexcept nogil
cdef bint replica_has_fault(ReplicaState *replica) noexcept nogil  # `fault` returns one: nothing may leave any more
cdef bint log_has_parts(Log *log) noexcept nogil  # drain_parts returns something

# Disk. The bytes of a group do not move until log_durable reaches position + size.
cdef size_t log_drain(Log *log, uint64_t *position, const char **data, bint *sync) noexcept nogil
cdef void log_durable(Log *log, uint64_t position) noexcept nogil
cdef void log_limit(Log *log, uint64_t position, uint64_t end) noexcept nogil
cdef bint log_read_next(Log *log, uint64_t *position, uint32_t *length) noexcept nogil
