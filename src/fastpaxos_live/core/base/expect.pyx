# Assertions. `expect` is always active: a replica with an inconsistent state must stop before it answers.
# `debug_expect` is for checks that cost too much or run too often. Without FPL_DEBUG=1 it compiles to nothing, if its
# condition has no side effects. Put loops and calls under `if DEBUGGING:`.

from libc.stdio cimport fprintf, stderr
from libc.stdlib cimport abort, getenv
from libc.string cimport strcmp

from libc.signal cimport SIGALRM, signal as set_signal_handler
from posix.unistd cimport alarm

cdef extern from *:
    """
    #ifdef FPL_DEBUG
    #define FPL_DEBUGGING 1
    #else
    #define FPL_DEBUGGING 0
    #endif
    """
    const bint DEBUGGING "FPL_DEBUGGING"


cdef void fatal_at_alarm(int number) noexcept nogil:
    abort()


cdef void fatal(const char *what) noexcept nogil:
    # End the process. Writing the line may block for two seconds at most: with a full stderr pipe the replica would
    # otherwise hang instead of being restarted.
    cdef const char *log_format = getenv("FASTPAXOS_LOG_FORMAT")   # `serve` sets it
    set_signal_handler(SIGALRM, fatal_at_alarm)
    alarm(2)
    if log_format != NULL and strcmp(log_format, "json") == 0:
        fprintf(stderr, '{"level": "critical", "event": "FATAL fastpaxos_live: %s"}\n', what)
    else:
        fprintf(stderr, "FATAL fastpaxos_live: %s\n", what)
    abort()


cdef inline void expect(bint holds, const char *what) noexcept nogil:
    if not holds:
        fatal(what)
        abort()   # not reached; so the compiler knows that this branch ends


cdef inline void debug_expect(bint holds, const char *what) noexcept nogil:
    if DEBUGGING:
        expect(holds, what)
