# cython: language_level=3, boundscheck=False, wraparound=False
"""Times of round trips over a connected socket, and of a processor's stalls, without the cost of Python."""

from libc.stdint cimport int64_t, uint8_t

import numpy as np

cdef extern from "<time.h>" nogil:
    struct timespec:
        long tv_sec
        long tv_nsec
    int clock_gettime(int, timespec *)
    int CLOCK_MONOTONIC

cdef extern from "<sys/socket.h>" nogil:
    ssize_t recv(int, void *, size_t, int)
    ssize_t send(int, const void *, size_t, int)
    int MSG_NOSIGNAL, MSG_WAITALL

cdef enum:
    BYTES_MAX = 4096


cdef inline int64_t now_ns() noexcept nogil:
    cdef timespec t
    clock_gettime(CLOCK_MONOTONIC, &t)
    return <int64_t> t.tv_sec * 1000000000 + t.tv_nsec


def echo(int descriptor):
    """Send all data back until the peer closes."""
    cdef uint8_t data[BYTES_MAX]
    cdef ssize_t got
    with nogil:
        while True:
            got = recv(descriptor, data, BYTES_MAX, 0)
            if got <= 0 or send(descriptor, data, got, MSG_NOSIGNAL) != got:
                break


def round_trips(int descriptor, int count, int size):
    """Return the nanoseconds of each of `count` round trips of `size` bytes, as an array. Raises OSError."""
    cdef uint8_t data[BYTES_MAX]
    cdef bytearray times = bytearray(count * sizeof(int64_t))  # a memoryview would triple the time to compile
    cdef int64_t *taken = <int64_t *> <char *> times
    cdef int64_t since
    cdef int i
    cdef bint good = True
    if not 0 < size <= BYTES_MAX:
        raise ValueError(f"1 to {BYTES_MAX} bytes")
    for i in range(size):
        data[i] = 0
    with nogil:
        for i in range(count):
            since = now_ns()
            good = send(descriptor, data, size, MSG_NOSIGNAL) == size
            good = good and recv(descriptor, data, size, MSG_WAITALL) == size
            if not good:
                break
            taken[i] = now_ns() - since
    if not good:
        raise OSError("the echo ended")
    return np.frombuffer(times, dtype=np.int64)


def stalled_ns(int64_t during_ns, int64_t least_ns):
    """Run without a pause for `during_ns`; return how many of these passed in gaps of at least `least_ns`.

    During a gap another process, or another virtual machine, had the processor.
    """
    cdef int64_t stalled = 0, now, before = now_ns()
    cdef int64_t end = before + during_ns
    with nogil:
        while before < end:
            now = now_ns()
            if now - before >= least_ns:
                stalled += now - before
            before = now
    return stalled
