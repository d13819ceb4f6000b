# Ranges within values, as Redis reads them.

cdef uint64_t db_span_bound(const Item *item, uint64_t size) noexcept nogil:
    # Return an upper bound for the length of a range in a value of at most that size.
    cdef RangeRecord part
    memset(&part, 0, sizeof(part))
    memcpy(&part, item.value, u64_min(item.value_size, sizeof(part)))
    if (part.first < 0) != (part.last < 0):
        return size
    return u64_min(<uint64_t>(part.last - part.first) + 1, size) if part.first <= part.last else 0


cdef void db_span(const Item *item, uint64_t size, uint64_t *first, uint64_t *end) noexcept nogil:
    # Read the range in the item: its first index and the one after its last; they are equal if nothing is in it. `size`
    # is that of the value, in the range's unit.
    cdef RangeRecord part
    cdef int64_t total = <int64_t>size
    memset(&part, 0, sizeof(part))
    memcpy(&part, item.value, u64_min(item.value_size, sizeof(part)))
    if part.first < 0:
        part.first = max(part.first + total, 0)
    if part.last < 0:
        part.last = max(part.last + total, 0)
    first[0] = <uint64_t>part.first
    end[0] = <uint64_t>(part.last + 1 if part.last < total else total)
    if first[0] >= end[0]:
        first[0] = end[0] = 0
