# How far a consumer group has read. As in Redis this is unknown while a deleted entry may lie ahead of it.

cdef struct StreamExtent:  # what the counters of a stream's groups depend on
    StreamHead head  # of the stream
    int64_t length   # its entries
    StreamId first   # the ID of the first one, or 0-0


cdef StreamExtent stream_extent(const Collection *c) noexcept nogil:
    cdef StreamExtent extent
    extent.head, extent.length, extent.first = stream_head(c), <int64_t>coll_count(c), stream_id_at(c, TREE_MAIN, 0)
    return extent


cdef int64_t stream_position(const StreamExtent *extent, StreamId id) noexcept nogil:
    # Return how many entries were added up to an ID, or -1 if the stream does not tell.
    cdef const StreamHead *head = &extent.head
    if not head.added or stream_is_same(id, head.last) or (not extent.length and stream_is_below(id, head.last)):
        return head.added
    if stream_is_below(extent.first, id) or not stream_is_below(head.max_deleted, extent.first):
        return -1
    if not stream_is_zero(id) and stream_is_below(id, head.max_deleted):
        return -1
    return head.added - extent.length + stream_is_same(id, extent.first)


cdef inline bint stream_is_counted(const StreamExtent *extent, const StreamGroup *group) noexcept nogil:
    # Whether the group has a counter, and XDEL has left no gap from its last entry on.
    cdef StreamId gap = extent.head.max_deleted
    return group.read >= 0 and (stream_is_zero(gap) or stream_is_below(gap, group.last))


cdef inline void stream_advance(const StreamExtent *extent, StreamGroup *group, StreamId id) noexcept nogil:
    # Move a group to the next entry.
    if not stream_is_below(group.last, extent.first) and stream_is_counted(extent, group):
        group.read = stream_one_more(group.read)
    else:
        group.read = stream_position(extent, id)
    group.last = id


cdef bint stream_lag(const StreamExtent *extent, const StreamGroup *group, int64_t *lag) noexcept nogil:
    # Find how many entries a group has yet to deliver, and return whether that is known.
    cdef int64_t read
    if not extent.length or (
        stream_is_below(group.last, extent.first) and stream_is_below(extent.head.max_deleted, extent.first)
    ):
        lag[0] = extent.length
        return True
    read = group.read if stream_is_counted(extent, group) else stream_position(extent, group.last)
    lag[0] = extent.head.added - max(read, 0)
    return read >= 0
