# Copies of keys, values and frames, which benchmarks count.

from libc.string cimport memmove

cdef uint64_t bytes_copied = 0  # by all cores of the process; exact if they run in one thread


cdef inline void bytes_copy(void *to, const void *source, size_t size) noexcept nogil:
    global bytes_copied
    bytes_copied += size
    memcpy(to, source, size)


cdef inline void bytes_move(void *to, const void *source, size_t size) noexcept nogil:
    # The same for ranges that may overlap.
    global bytes_copied
    bytes_copied += size
    memmove(to, source, size)
