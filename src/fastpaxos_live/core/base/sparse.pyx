# An array of which few items are ever written. It is cleared in 64 stripes, each when it is first needed: a short
# transaction would otherwise spend most of its time on clearing arrays for its bounds.

cdef struct Sparse:
    char *items       # NULL: none was written
    uint64_t cleared  # a bit for each stripe

cdef uint64_t SPARSE_ZEROS[2]  # as long as the largest item


cdef inline void *sparse_write(Sparse *array, size_t at, size_t count, size_t size) noexcept nogil:
    # Return an item for writing. There are `count` of that size, a multiple of 64.
    cdef size_t stripe = at // (count // 64), stripe_bytes = count // 64 * size
    if array.items == NULL:
        array.items = <char *>memory_resize(NULL, count * size)
    if not array.cleared >> stripe & 1:
        array.cleared |= <uint64_t>1 << stripe
        memset(array.items + stripe * stripe_bytes, 0, stripe_bytes)
    return array.items + at * size


cdef inline const void *sparse_read(const Sparse *array, size_t at, size_t count, size_t size) noexcept nogil:
    debug_expect(at < count and size <= sizeof(SPARSE_ZEROS), b"sparse array: an item must be within it, and short")
    return <const void *>(array.items + at * size) if array.cleared >> at // (count // 64) & 1 else SPARSE_ZEROS
