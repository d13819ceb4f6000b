# Unsigned arithmetic, also for the generated machines.
cdef extern from *:
    uint32_t lowest_bit "__builtin_ctz"(uint32_t set) noexcept nogil  # its index; the set is not empty


cdef inline uint64_t u64_max(uint64_t a, uint64_t b) noexcept nogil:
    return a if a > b else b


cdef inline uint64_t u64_min(uint64_t a, uint64_t b) noexcept nogil:
    return a if a < b else b
