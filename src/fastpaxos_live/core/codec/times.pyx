# Converts between log time and wall time. See "Time" in docs/internals/protocol.md.

cdef const char *OFFSET_KEY = b"clock"  # beside the table of users; it is missing until the offset changes
cdef const char *LAG_KEY = b"lag"  # in the same place and form: by how much the log time may lag, if that is possible


cdef inline bint time_is_offset(int64_t ms) noexcept nogil:
    return -<int64_t>FAR_MS < ms < <int64_t>FAR_MS


cdef inline int64_t time_shifted(int64_t ms, int64_t offset) noexcept nogil:
    # Return a time that is so much later. No deadline stays none, and one that has passed stays one.
    return min(max(ms + offset, 1), <int64_t>FAR_MS) if offset and 0 < ms < <int64_t>FAR_MS else ms
