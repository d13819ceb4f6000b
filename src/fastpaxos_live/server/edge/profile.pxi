# Measures where the loop's time goes. It is always active, so it must cost almost nothing: one clock read ends a stage
# and begins the next, once a round and never for an operation. The activities within a stage are timed in one of
# SAMPLE_EVERY rounds, and those that may take long in every round. After a long step, the thread's processor time shows
# how much of it was a wait.

from libc.string cimport strncmp, strncpy

cdef extern from *:
    """
    static uint64_t profile_ns(void) {
        struct timespec now;
        clock_gettime(CLOCK_MONOTONIC, &now);
        return (uint64_t)now.tv_sec * 1000000000 + now.tv_nsec;
    }
    static uint64_t profile_cpu_ns(void) {
        struct timespec now;
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
        return (uint64_t)now.tv_sec * 1000000000 + now.tv_nsec;
    }
    /* Log-linear: exact below 8, then 8 buckets for each power of two. */
    static unsigned int profile_bucket(uint64_t value) {
        unsigned int power = 63 - __builtin_clzll(value | 1);
        return power < 3 ? value : (power - 2) * 8 + (value >> (power - 3) & 7);
    }
    """
    uint64_t profile_ns() nogil
    uint64_t profile_cpu_ns() nogil
    unsigned int profile_bucket(uint64_t) nogil

cdef enum Stage:
    STAGE_IDLE     # waits, in a section or between two
    STAGE_SORT     # distributes events, and handles a finished disk write
    STAGE_PEERS    # reads peers: recv, verify, choose, apply
    STAGE_CLIENTS  # reads clients: recv, parse, execute
    STAGE_CALLS    # requests that Python answers
    STAGE_TURN     # seals, appends
    STAGE_DISK     # hands a group to the writer
    STAGE_SEND_PEERS
    STAGE_SEND_CLIENTS
    STAGE_OUTSIDE  # the event loop between two sections, while it has the processor
    STAGES

cdef enum:
    BUCKETS = 496  # of profile_bucket, for all 64 bits
    SAMPLE_EVERY = 17   # a prime, since rounds of different kinds may alternate
    SUBJECTS = SUBJECT_OPERATIONS + 256
    WAIT_NS_MIN = 50_000   # a shorter step is not worth the system call that would show a wait in it
    SCRIPTS_TIMED = 64     # the most recent ones
    SCRIPT_NAME_BYTES = 64

cdef enum Measure:
    HANDED_TO_DURABLE  # us from the handover of a group until the loop knows that it is durable
    SEALED_TO_CHOSEN   # us from a batch's seal until a majority has it; this and the rest only where it was sealed
    SEALED_TO_SENT     # us from the seal until the sockets took its replies
    OPERATIONS_OF_BATCH
    BYTES_OF_BATCH
    MEASURES

cdef struct Histogram:
    uint64_t sum
    uint64_t buckets[BUCKETS]

cdef struct TimedScript:
    char name[SCRIPT_NAME_BYTES + 1]
    uint64_t ns
    uint64_t runs
    uint64_t last_ns   # when it last ran

cdef struct Laps:
    uint64_t activity_ns[STAGES][ACTIVITIES]
    uint64_t subject_ns[SUBJECTS]
    uint64_t waiting_ns[STAGES]          # only among the long laps, as are the scripts
    TimedScript scripts[SCRIPTS_TIMED]

cdef struct Profile:
    int stage                        # the current stage
    uint64_t since_ns                # when it began; 0: none did
    uint64_t left_cpu_ns             # the thread's processor time at the end of the last section
    uint64_t checked_cpu_ns          # the same at the last check for a wait, ...
    uint64_t checked_busy_ns         # ... and the clock less all idle time then
    const Log *log                   # of the present round
    uint64_t stage_ns[STAGES]
    bint sampled                     # this round times all laps
    uint64_t lap_ns                  # when the clock was last read
    uint64_t reading_ns              # what a reading of the clock adds to a lap
    Laps short_laps                  # those of sampled rounds
    Laps long_laps                   # all of them
    uint64_t rounds
    uint64_t recv_calls
    uint64_t recv_bytes
    uint64_t send_calls
    uint64_t send_bytes
    uint64_t wait_calls              # of epoll_wait
    uint64_t handed_ns               # when the current group was handed to the writer
    Histogram histograms[MEASURES]

STAGE_NAMES = (
    "idle", "sort", "peers", "clients", "calls", "turn", "disk", "send_peers", "send_clients", "outside",
)

ACTIVITY_NAMES = (
    "other", "recv", "send", "parsing", "batching", "checksum", "append", "apply", "reads", "scripts", "upkeep",
    "python",
)

PART_NAMES = ("recv", "apply", "scripts")  # the activities that a table of stages shows apart

MEASURE_NAMES = ("durable_us", "chosen_us", "replied_us", "batch_operations", "batch_bytes")


cdef inline void profile_count(Profile *p, Measure measure, uint64_t value) noexcept nogil:
    cdef Histogram *h = &p.histograms[<int>measure]
    h.sum += value
    h.buckets[profile_bucket(value)] += 1


cdef void profile_check_wait(Profile *p, uint64_t now) noexcept nogil:
    # Take out of the present lap the time in which the thread did not run. A send that wakes another process is where
    # a busy machine most often takes the processor away, so system calls would seem to cost that time.
    cdef uint64_t cpu = profile_cpu_ns(), busy = now - p.stage_ns[<int>STAGE_IDLE], waited
    cdef uint64_t ran = cpu - p.checked_cpu_ns
    if p.checked_cpu_ns and busy > p.checked_busy_ns + ran:
        waited = min(busy - p.checked_busy_ns - ran, now - p.lap_ns)
        p.long_laps.waiting_ns[p.stage] += waited
        p.lap_ns += waited
    p.checked_cpu_ns, p.checked_busy_ns = cpu, busy


cdef inline uint64_t profile_now(Profile *p) noexcept nogil:
    cdef uint64_t now = profile_ns()
    if now - p.lap_ns > WAIT_NS_MIN and p.stage != STAGE_IDLE:
        profile_check_wait(p, now)
    return now


cdef inline void profile_stage(Profile *p, Stage stage) noexcept nogil:
    # End the current stage, and begin this one.
    cdef uint64_t now = profile_now(p)
    if p.since_ns:
        p.stage_ns[p.stage] += now - p.since_ns
        if p.sampled:
            p.short_laps.activity_ns[p.stage][<int>DOING_OTHER] += now - min(now, p.lap_ns + p.reading_ns)
    p.since_ns = p.lap_ns = now
    p.stage = <int>stage


cdef inline void profile_leave(Profile *p) noexcept nogil:
    # End a section. The event loop does not report its waits, so the processor time tells them from its work.
    profile_stage(p, STAGE_IDLE)
    p.left_cpu_ns = profile_cpu_ns()


cdef inline void profile_enter(Profile *p) noexcept nogil:
    cdef uint64_t worked
    if p.since_ns:
        p.checked_cpu_ns = profile_cpu_ns()
        worked = min(p.checked_cpu_ns - p.left_cpu_ns, profile_ns() - p.since_ns)
        p.stage_ns[<int>STAGE_OUTSIDE] += worked
        p.since_ns += worked
        p.checked_busy_ns = p.since_ns - p.stage_ns[<int>STAGE_IDLE]


cdef void profile_calibrate(Profile *p) noexcept nogil:
    # A short lap takes little longer than the reading that ends it.
    cdef uint64_t before
    cdef int _
    p.reading_ns = 1000
    for _ in range(64):
        before = profile_ns()
        p.reading_ns = min(p.reading_ns, profile_ns() - before)


cdef inline void profile_round(Profile *p, Log *log) noexcept nogil:
    cdef bint was_sampled = p.sampled
    p.log = log
    p.rounds += 1
    p.sampled = p.rounds % SAMPLE_EVERY == 0
    if p.sampled != was_sampled:
        log_watch(log, p, profile_lap, p.sampled)


cdef void profile_lap(void *profile, Activity activity, uint32_t subject, bint is_long) noexcept nogil:
    # Charge the time since the last reading of the clock. This is also the callback of the core.
    cdef Profile *p = <Profile *>profile
    cdef Laps *laps = &p.long_laps if is_long else &p.short_laps
    cdef uint64_t now = profile_now(p)
    cdef uint64_t took = now - min(now, p.lap_ns + p.reading_ns)
    p.lap_ns = now
    if (is_long or p.sampled) and p.stage != STAGE_IDLE:   # outside of a section, the time counts as a whole
        laps.activity_ns[p.stage][<int>activity] += took
        laps.subject_ns[subject] += took
        if activity == DOING_SCRIPT and p.log != NULL and log_lapped_script(p.log) != NULL:
            profile_script(laps, log_lapped_script(p.log), took, now)


cdef void profile_script(Laps *laps, const char *name, uint64_t took, uint64_t now) noexcept nogil:
    # Charge a run. A script without a place takes that of the one that has not run for longest.
    cdef TimedScript *script = laps.scripts
    cdef int i
    for i in range(SCRIPTS_TIMED):
        if laps.scripts[i].name[0] == name[0] and not strncmp(laps.scripts[i].name, name, SCRIPT_NAME_BYTES):
            script = &laps.scripts[i]
            break
        if laps.scripts[i].last_ns < script.last_ns:
            script = &laps.scripts[i]
    else:
        strncpy(script.name, name, SCRIPT_NAME_BYTES)
        script.ns = script.runs = 0
    script.ns += took
    script.runs += 1
    script.last_ns = now


cdef inline void profile_after(Profile *p, Activity activity) noexcept nogil:
    # End a short lap of the edge.
    if p.sampled:
        profile_lap(p, activity, 0, False)


cdef dict profile_laps(const Laps *laps):
    cdef int i, j
    return {
        "stages": {
            STAGE_NAMES[i]: {
                ACTIVITY_NAMES[j]: laps.activity_ns[i][j] for j in range(<int>ACTIVITIES) if laps.activity_ns[i][j]
            }
            for i in range(STAGES)
        },
        "waiting": {STAGE_NAMES[i]: laps.waiting_ns[i] for i in range(STAGES) if laps.waiting_ns[i]},
        "scripts": {
            (<bytes>laps.scripts[i].name).decode("latin-1"): {"ns": laps.scripts[i].ns, "runs": laps.scripts[i].runs}
            for i in range(SCRIPTS_TIMED) if laps.scripts[i].runs
        },
        "commands": {
            name_of_command(i): laps.subject_ns[i] for i in range(1, SUBJECT_OPERATIONS) if laps.subject_ns[i]
        },
        "opcodes": {
            str(i - SUBJECT_OPERATIONS): laps.subject_ns[i]
            for i in range(SUBJECT_OPERATIONS, SUBJECTS) if laps.subject_ns[i]
        },
    }


def bucket_of(uint64_t value):
    """Return the index of the bucket that counts this value."""
    return profile_bucket(value)
