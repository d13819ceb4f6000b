# The pending entries that XREADGROUP with CLAIM takes over.
#
# No index has them in the order of their times, since every delivery would pay for it. So the search is bounded.

cdef struct StreamIdle:
    int64_t delivered_ms  # the last time
    StreamId id           # of the entry
    uint64_t size         # in a reply, where it has two numbers more than other entries


cdef StreamSpan stream_idle_span(const Collection *c, uint64_t group, uint32_t streams) noexcept nogil:
    # Return the ranks of the pending entries to look at. Those of trimmed entries, which stay for ever, are not.
    if not coll_count(c):
        return stream_span(0, 0)
    return stream_limited(
        stream_pendings_within(c, group, 0, stream_id_at(c, TREE_MAIN, 0), stream_id_max()),
        <int64_t>u64_max(STREAM_IDLE_LOOKS // streams, 1))


cdef int stream_idle_compare(const void *first, const void *second) noexcept nogil:
    cdef const StreamIdle *one = <const StreamIdle *>first
    cdef const StreamIdle *other = <const StreamIdle *>second
    if one.delivered_ms != other.delivered_ms:
        return -1 if one.delivered_ms < other.delivered_ms else 1
    return <int>stream_is_below(other.id, one.id) - <int>stream_is_below(one.id, other.id)


cdef inline uint64_t stream_idle_count(const Buf *found) noexcept nogil:
    return buf_size(found) // sizeof(StreamIdle)


cdef uint64_t stream_find_idle(
    const DbCall *call, const Collection *c, StreamSpan searched, int64_t idle_ms, uint64_t most, uint64_t room,
    Buf *found
) noexcept nogil:
    # Fill the empty `found` with up to `most` entries, the longest idle first. Return the bytes that they take of the
    # `room` in a reply.
    cdef uint64_t rank = searched.first, kept = 0, used = 0
    cdef StreamPending pending
    cdef StreamIdle idle
    cdef StreamIdle *all
    cdef Cursor cur
    cdef Text fields
    while rank < searched.end and stream_idle_count(found) < u64_max(most, STREAM_IDLE_SORTED):
        if rank == searched.first:
            ordered_at(c, TREE_EXTRA, rank, &cur)
        else:
            cursor_next(&cur)
        rank += 1
        stream_unpack(cur.value, &pending, sizeof(pending))
        idle.delivered_ms, idle.id = pending.delivered_ms, stream_id_of(cur.member)
        if stream_is_idle(call, &pending, idle_ms) and stream_entry(c, idle.id, &fields):
            idle.size = stream_array_bytes(fields) + 2 * STREAM_FRAMING_BYTES
            buf_add(found, &idle, sizeof(idle))
    if not buf_size(found):
        return 0
    all = <StreamIdle *>found.data
    qsort(all, stream_idle_count(found), sizeof(StreamIdle), stream_idle_compare)
    while kept < u64_min(most, stream_idle_count(found)) and used + all[kept].size <= room:
        used += all[kept].size
        kept += 1
    found.end = kept * sizeof(StreamIdle)
    return used


cdef int64_t stream_longest_idle(const Collection *c, Text name, uint64_t *count) noexcept nogil:
    # Return the earliest delivery among those that CLAIM searches in a group, or INTEGER_MAX; and add their number.
    cdef int64_t oldest_ms = INTEGER_MAX
    cdef StreamPending pending
    cdef StreamGroup group
    cdef StreamSpan span
    cdef Cursor cur
    cdef Text fields
    cdef uint64_t _
    if not stream_group(c, name, &group):
        return oldest_ms
    span = stream_idle_span(c, group.number, 1)
    count[0] += stream_count(span)
    ordered_at(c, TREE_EXTRA, span.first, &cur)
    for _ in range(stream_count(span)):
        stream_unpack(cur.value, &pending, sizeof(pending))
        if pending.delivered_ms < oldest_ms and stream_entry(c, stream_id_of(cur.member), &fields):
            oldest_ms = pending.delivered_ms
        cursor_next(&cur)
    return oldest_ms


cdef void stream_reply_idle(
    Buf *out, const Collection *c, StreamId id, Text fields, int64_t idle_ms, int64_t deliveries
) noexcept nogil:
    if out != NULL:
        reply_text(out, b"*4\r\n")
        stream_reply_id(out, id)
        stream_add_array(out, c, fields, NULL)
        reply_integer(out, idle_ms)
        reply_integer(out, deliveries)


cdef void stream_reclaim(
    DbCall *call, Collection *c, uint64_t group, StreamConsumer *consumer, StreamId id
) noexcept nogil:
    # Give a consumer one of these entries, and write its part of the reply.
    cdef StreamPending pending
    cdef Text fields
    stream_pending(c, group, id, &pending)
    stream_entry(c, id, &fields)
    stream_reply_idle(call.out, c, id, fields, max(call.time_ms - pending.delivered_ms, 0), pending.deliveries)
    pending.consumer, pending.delivered_ms = consumer.number, call.time_ms
    pending.deliveries = stream_one_more(pending.deliveries)
    stream_put_pending(c, group, id, &pending)
    consumer.active_ms = call.time_ms
