# Unsigned arithmetic, also for the generated machines.
cdef extern from *:
    uint32_t lowest_bit "__builtin_ctz"(uint32_t set) noexcept nogil  # its index; the set is not empty
    uint32_t _leading_zeros "__builtin_clz"(uint32_t number) noexcept nogil  # it is not 0


cdef inline uint64_t u64_max(uint64_t a, uint64_t b) noexcept nogil:
    return a if a > b else b


cdef inline uint64_t u64_min(uint64_t a, uint64_t b) noexcept nogil:
    return a if a < b else b


cdef inline size_t power_within(uint32_t number) noexcept nogil:
    # Return the largest power of two that is not above a number; 1 for 0.
    return <uint32_t>1 << (31 ^ _leading_zeros(number | 1))


cdef extern from *:
    int u64_trailing_zeros "__builtin_ctzll"(uint64_t word) noexcept nogil   # not of 0
