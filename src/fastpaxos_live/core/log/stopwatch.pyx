# Tells a profiler what the core has just done. The profiler reads the clock, and charges the time since its last
# reading to that activity. In most rounds it asks only for laps with much work, and the others cost one comparison.

cdef extern from *:
    bint as_expected "__builtin_expect"(bint condition, bint expected) noexcept nogil


cdef struct Stopwatch:
    uint64_t least   # the work from which on the profiler wants a lap; in bytes, as in replica_charge
    void *profiler   # the first argument of `lap`
    Lap lap
    const char *script   # during a lap of a script: its SHA-1, or the name of its function; else NULL


cdef inline bint log_wants_lap(const Log *log, uint64_t work) noexcept nogil:
    return as_expected(work >= log.stopwatch.least, False)


cdef inline void log_lap(Log *log, Activity activity, uint32_t subject, uint64_t work) noexcept nogil:
    # `subject` is the number of a command, SUBJECT_OPERATIONS plus an opcode, or 0.
    if log_wants_lap(log, work):
        log.stopwatch.lap(log.stopwatch.profiler, activity, subject, work >= STOPWATCH_LONG)


cdef void log_lap_script(Log *log, const char *name) noexcept nogil:
    # End the lap of a script. Any script may take long, so each is timed.
    log.stopwatch.script = name
    log_lap(log, DOING_SCRIPT, 0, STOPWATCH_LONG)
    log.stopwatch.script = NULL


cdef const char *log_lapped_script(const Log *log) noexcept nogil:
    # For the profiler's `lap`.
    return log.stopwatch.script


cdef inline void log_before_lap(Log *log, uint64_t work) noexcept nogil:
    # Separate a lap with that work from what came before.
    if log_wants_lap(log, work):
        log.stopwatch.lap(log.stopwatch.profiler, DOING_OTHER, 0, False)


cdef inline void log_begin_lap(Log *log) noexcept nogil:
    # The same for a lap that may turn out to be long.
    log_before_lap(log, STOPWATCH_LONG)


cdef void stopwatch_ignore(void *profiler, Activity activity, uint32_t subject, bint is_long) noexcept nogil:
    pass


cdef void log_watch(Log *log, void *profiler, Lap lap, bint wants_all) noexcept nogil:
    log.stopwatch.profiler = profiler
    log.stopwatch.lap = stopwatch_ignore if lap == NULL else lap
    log.stopwatch.least = <uint64_t>INSTANCE_MAX if lap == NULL else 0 if wants_all else <uint64_t>STOPWATCH_LONG
