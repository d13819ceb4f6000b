# Bytes that belong to something else.

from libc.string cimport memcmp

cdef struct Text:
    const char *at  # not terminated
    size_t size     # bytes


cdef inline Text text_of(const char *at, size_t size) noexcept nogil:
    cdef Text text
    text.at, text.size = at, size
    return text


cdef inline bint text_equals(Text one, Text other) noexcept nogil:
    return one.size == other.size and (not one.size or memcmp(one.at, other.at, one.size) == 0)
