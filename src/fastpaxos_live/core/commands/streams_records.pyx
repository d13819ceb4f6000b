# The records of a stream. codec/streams_records.py has the layout.

cdef enum:
    STREAM_ID_BYTES = 16
    STREAM_KEY_BYTES = 40    # room for any key without a name
    STREAM_ROOM_BYTES = 1024

cdef struct StreamId:
    uint64_t ms   # usually the time at which the entry was added
    uint64_t seq  # within that

# These four are values in TREE_EXTRA; the head as stream_put_head writes it.
cdef struct StreamHead:
    StreamId last         # new IDs are above this
    StreamId max_deleted  # the highest ID that XDEL has deleted
    int64_t added         # entries, ever
    uint64_t numbers      # the last one that a group or consumer got

cdef struct StreamGroup:
    uint64_t number  # in the keys of its consumers and pending entries
    StreamId last    # it delivers the entries after this
    int64_t read     # how many entries were added up to that one; -1: unknown

cdef struct StreamConsumer:
    uint64_t number    # never 0
    int64_t seen_ms    # when it last tried to read or claim
    int64_t active_ms  # when it last got a pending entry; -1: never

cdef struct StreamPending:
    uint64_t consumer     # its number
    int64_t delivered_ms  # the last time
    int64_t deliveries    # how often

cdef struct StreamSpan:
    uint64_t first  # rank
    uint64_t end    # the rank after the last; not below `first`

cdef struct StreamRoom:  # for a key with a name, or for an entry
    char *at                      # `near`, or allocated
    char near[STREAM_ROOM_BYTES]  # enough for most


cdef inline char *stream_room(StreamRoom *room, size_t size) noexcept nogil:
    room.at = &room.near[0] if size <= STREAM_ROOM_BYTES else <char *>memory_resize(NULL, size)
    return room.at


cdef inline void stream_leave(StreamRoom *room) noexcept nogil:
    if room.at != &room.near[0]:
        free(room.at)


# IDs.
cdef inline StreamId stream_id(uint64_t ms, uint64_t seq) noexcept nogil:
    cdef StreamId id
    id.ms, id.seq = ms, seq
    return id


cdef inline StreamId stream_id_max() noexcept nogil:
    return stream_id(<uint64_t>-1, <uint64_t>-1)


cdef inline bint stream_is_below(StreamId one, StreamId other) noexcept nogil:
    return one.ms < other.ms or (one.ms == other.ms and one.seq < other.seq)


cdef inline bint stream_is_same(StreamId one, StreamId other) noexcept nogil:
    return one.ms == other.ms and one.seq == other.seq


cdef inline bint stream_is_zero(StreamId id) noexcept nogil:
    return not id.ms and not id.seq


cdef inline bint stream_is_max(StreamId id) noexcept nogil:
    return stream_is_same(id, stream_id_max())


cdef inline StreamId stream_next_id(StreamId id) noexcept nogil:
    return stream_id(id.ms + (id.seq == <uint64_t>-1), id.seq + 1)


cdef inline StreamId stream_id_of(Text key) noexcept nogil:
    # Return the ID with which a key ends.
    if key.size < STREAM_ID_BYTES:
        return stream_id(0, 0)
    return stream_id(bytes_swapped(xx_u64(key.at + key.size - 16)), bytes_swapped(xx_u64(key.at + key.size - 8)))


# Keys. `key` has room for STREAM_KEY_BYTES.
cdef inline void stream_write_number(char *to, uint64_t number) noexcept nogil:
    number = bytes_swapped(number)
    memcpy(to, &number, 8)


cdef inline Text stream_id_key(char *key, size_t size, StreamId id) noexcept nogil:
    # Add an ID after `size` bytes.
    stream_write_number(key + size, id.ms)
    stream_write_number(key + size + 8, id.seq)
    key[size + STREAM_ID_BYTES] = 0
    return text_of(key, size + STREAM_ID_BYTES)


cdef inline Text stream_past(Text key) noexcept nogil:
    # Return the lowest key above one that ends with an ID.
    return text_of(key.at, key.size + 1)


cdef inline Text stream_key(char *key, uint8_t tag, size_t numbers, uint64_t group, uint64_t consumer) noexcept nogil:
    # The tag, and so many of the two numbers.
    key[0] = <char>tag
    stream_write_number(key + 1, group)
    stream_write_number(key + 9, consumer)
    return text_of(key, 1 + 8 * numbers)


cdef Text stream_named_key(StreamRoom *room, uint8_t tag, uint64_t group, Text name) noexcept nogil:
    cdef char *key = stream_room(room, STREAM_KEY_BYTES + name.size)
    cdef size_t size = stream_key(key, tag, tag == STREAM_CONSUMER, group, 0).size
    bytes_copy(key + size, name.at, name.size)
    return text_of(key, size + name.size)


cdef inline Text stream_pending_key(char *key, uint64_t group, uint64_t consumer, StreamId id) noexcept nogil:
    # With `consumer` 0, that of the group's record.
    if consumer:
        return stream_id_key(key, stream_key(key, STREAM_OWNED, 2, group, consumer).size, id)
    return stream_id_key(key, stream_key(key, STREAM_PENDING, 1, group, 0).size, id)


# Ranges and values.
cdef inline StreamSpan stream_span(uint64_t first, uint64_t end) noexcept nogil:
    cdef StreamSpan span
    span.first, span.end = first, u64_max(first, end)
    return span


cdef inline uint64_t stream_count(StreamSpan span) noexcept nogil:
    return span.end - span.first


cdef StreamSpan stream_between(const Collection *c, int t, Text low, Text high) noexcept nogil:
    return stream_span(ordered_rank(c, t, low), ordered_rank(c, t, high))


cdef StreamSpan stream_of_group(const Collection *c, uint8_t tag, uint64_t group) noexcept nogil:
    cdef char low[STREAM_KEY_BYTES]
    cdef char high[STREAM_KEY_BYTES]
    return stream_between(c, TREE_EXTRA, stream_key(low, tag, 1, group, 0), stream_key(high, tag, 1, group + 1, 0))


cdef inline void stream_unpack(Text value, void *record, size_t size) noexcept nogil:
    if value.size >= size:
        memcpy(record, value.at, size)
    else:
        memset(record, 0, size)
        memcpy(record, value.at, value.size)


cdef inline bint stream_get(const Collection *c, Text key, void *record, size_t size) noexcept nogil:
    # Read a record of TREE_EXTRA; zeros if there is none.
    cdef Text value
    if not ordered_get(c, TREE_EXTRA, key, &value):
        memset(record, 0, size)
        return False
    stream_unpack(value, record, size)
    return True


cdef bint stream_get_named(
    const Collection *c, uint8_t tag, uint64_t group, Text name, void *record, size_t size
) noexcept nogil:
    cdef StreamRoom room
    cdef bint found = stream_get(c, stream_named_key(&room, tag, group, name), record, size)
    stream_leave(&room)
    return found


cdef void stream_put_named(
    Collection *c, uint8_t tag, uint64_t group, Text name, const void *record, size_t size
) noexcept nogil:
    cdef StreamRoom room
    ordered_put(c, TREE_EXTRA, stream_named_key(&room, tag, group, name), text_of(<const char *>record, size))
    stream_leave(&room)


cdef void stream_delete_named(Collection *c, uint8_t tag, uint64_t group, Text name) noexcept nogil:
    cdef StreamRoom room
    ordered_delete(c, TREE_EXTRA, stream_named_key(&room, tag, group, name))
    stream_leave(&room)


cdef Text stream_named_at(const Collection *c, uint64_t rank, size_t before, void *record, size_t size) noexcept nogil:
    # Read the record of that rank, and return the name in its key, which has so many bytes before it.
    cdef Cursor cur
    ordered_at(c, TREE_EXTRA, rank, &cur)
    stream_unpack(cur.value, record, size)
    before = u64_min(before, cur.member.size)
    return text_of(cur.member.at + before, cur.member.size - before)


# Entries.
cdef bint stream_entry(const Collection *c, StreamId id, Text *fields) noexcept nogil:
    # Find what is stored for an entry (streams_fields.pyx); that is empty if there is none.
    cdef char key[STREAM_KEY_BYTES]
    fields[0] = text_of(b"", 0)
    return ordered_get(c, TREE_MAIN, stream_id_key(key, 0, id), fields)


cdef inline void stream_put_entry(Collection *c, StreamId id, Text fields) noexcept nogil:
    cdef char key[STREAM_KEY_BYTES]
    ordered_put(c, TREE_MAIN, stream_id_key(key, 0, id), fields)


cdef StreamId stream_id_at(const Collection *c, int t, uint64_t rank) noexcept nogil:
    # Return the ID of the entry, or pending entry, of that rank; 0-0 if there is none.
    return stream_id_of(ordered_key_at(c, t, rank)) if rank < ordered_count(c, t) else stream_id(0, 0)


cdef StreamSpan stream_entries(const Collection *c, StreamId low, StreamId high) noexcept nogil:
    # Return the ranks of the entries from one ID to another.
    cdef char one[STREAM_KEY_BYTES]
    cdef char other[STREAM_KEY_BYTES]
    return stream_between(c, TREE_MAIN, stream_id_key(one, 0, low), stream_past(stream_id_key(other, 0, high)))


cdef StreamSpan stream_entries_after(const Collection *c, StreamId id) noexcept nogil:
    cdef char key[STREAM_KEY_BYTES]
    return stream_span(ordered_rank(c, TREE_MAIN, stream_past(stream_id_key(key, 0, id))), coll_count(c))


cdef StreamHead stream_head(const Collection *c) noexcept nogil:
    # Return the head; that of a new stream if there is none.
    cdef char key[STREAM_KEY_BYTES]
    cdef StreamHead head
    cdef StreamId last
    stream_get(c, stream_key(key, STREAM_HEAD, 0, 0, 0), &head, sizeof(head))
    last = stream_id_at(c, TREE_MAIN, coll_count(c) - 1)
    if stream_is_below(head.last, last):
        head.last = last
    head.added = <int64_t>u64_min(<uint64_t>max(head.added, 0) + coll_count(c), <uint64_t>INTEGER_MAX)
    return head


cdef void stream_put_head(Collection *c, const StreamHead *head) noexcept nogil:
    # Adding an entry does not need this. To remove entries, read the head before, and put it afterwards.
    cdef char key[STREAM_KEY_BYTES]
    cdef StreamHead record = head[0]
    record.added -= <int64_t>coll_count(c)
    ordered_put(c, TREE_EXTRA, stream_key(key, STREAM_HEAD, 0, 0, 0), text_of(<const char *>&record, sizeof(record)))


cdef uint64_t stream_new_number(Collection *c) noexcept nogil:
    # Draw the number for a group or consumer.
    cdef StreamHead head = stream_head(c)
    head.numbers += 1
    stream_put_head(c, &head)
    return head.numbers


# Groups.
cdef inline bint stream_group(const Collection *c, Text name, StreamGroup *group) noexcept nogil:
    return stream_get_named(c, STREAM_GROUP, 0, name, group, sizeof(StreamGroup))


cdef StreamSpan stream_groups(const Collection *c) noexcept nogil:
    # Return the ranks of the groups, which are in the order of their names.
    cdef char low = STREAM_GROUP, high = STREAM_GROUP + 1
    return stream_between(c, TREE_EXTRA, text_of(&low, 1), text_of(&high, 1))


cdef inline Text stream_group_at(const Collection *c, uint64_t rank, StreamGroup *group) noexcept nogil:
    # Return its name.
    return stream_named_at(c, rank, 1, group, sizeof(StreamGroup))


cdef inline void stream_put_group(Collection *c, Text name, const StreamGroup *group) noexcept nogil:
    stream_put_named(c, STREAM_GROUP, 0, name, group, sizeof(StreamGroup))


cdef void stream_delete_group(Collection *c, Text name, uint64_t group) noexcept nogil:
    # With its consumers and pending entries.
    cdef StreamSpan span
    cdef uint8_t tag
    for tag in range(<uint8_t>STREAM_CONSUMER, <uint8_t>STREAM_OWNED + 1):
        span = stream_of_group(c, tag, group)
        if stream_count(span):
            ordered_remove(c, TREE_EXTRA, span.first, span.end)
    stream_delete_named(c, STREAM_GROUP, 0, name)


# Consumers.
cdef inline bint stream_consumer(
    const Collection *c, uint64_t group, Text name, StreamConsumer *consumer
) noexcept nogil:
    return stream_get_named(c, STREAM_CONSUMER, group, name, consumer, sizeof(StreamConsumer))


cdef inline StreamSpan stream_consumers(const Collection *c, uint64_t group) noexcept nogil:
    # Return the ranks of a group's consumers, which are in the order of their names.
    return stream_of_group(c, STREAM_CONSUMER, group)


cdef inline Text stream_consumer_at(const Collection *c, uint64_t rank, StreamConsumer *consumer) noexcept nogil:
    # Return its name.
    return stream_named_at(c, rank, 9, consumer, sizeof(StreamConsumer))


cdef inline bint stream_is_inner(Text name, const StreamConsumer *consumer) noexcept nogil:
    # Whether this record is that of the inner consumer, which has the entries that XNACK has released.
    return not name.size and not consumer.seen_ms


cdef inline uint64_t stream_other_owner(uint64_t consumer) noexcept nogil:
    return consumer ^ <uint64_t>STREAM_OTHER_OWNER


cdef inline uint64_t stream_released_owner(const StreamConsumer *nameless) noexcept nogil:
    # Return the number under which a group has its released entries, given the record with the empty name.
    return stream_other_owner(nameless.number) if nameless.seen_ms else nameless.number


cdef inline Text stream_name_key(char *key, uint64_t group, uint64_t consumer) noexcept nogil:
    return stream_key(key, STREAM_NAME, 2, group, consumer & ~<uint64_t>STREAM_OTHER_OWNER)


cdef Text stream_consumer_name(const Collection *c, uint64_t group, uint64_t consumer) noexcept nogil:
    cdef char key[STREAM_KEY_BYTES]
    cdef Text name = text_of(b"", 0)
    ordered_get(c, TREE_EXTRA, stream_name_key(key, group, consumer), &name)
    return name


cdef inline void stream_put_consumer(
    Collection *c, uint64_t group, Text name, const StreamConsumer *consumer
) noexcept nogil:
    # Store the changes of a consumer.
    stream_put_named(c, STREAM_CONSUMER, group, name, consumer, sizeof(StreamConsumer))


cdef void stream_add_consumer(Collection *c, uint64_t group, Text name, const StreamConsumer *consumer) noexcept nogil:
    cdef char key[STREAM_KEY_BYTES]
    stream_put_consumer(c, group, name, consumer)
    ordered_put(c, TREE_EXTRA, stream_name_key(key, group, consumer.number), name)


cdef void stream_delete_consumer(Collection *c, uint64_t group, Text name, uint64_t consumer) noexcept nogil:
    # With its pending entries. Released entries stay, with the inner consumer.
    cdef char key[STREAM_KEY_BYTES]
    cdef StreamConsumer inner
    cdef StreamSpan owned = stream_pendings(c, group, consumer)
    cdef uint64_t done
    for done in range(stream_count(owned)):   # each takes a record of the group's away, and those come first
        stream_delete_pending(c, group, stream_id_at(c, TREE_EXTRA, owned.first - done), consumer)
    ordered_delete(c, TREE_EXTRA, stream_name_key(key, group, consumer))
    stream_delete_named(c, STREAM_CONSUMER, group, name)
    inner.number, inner.seen_ms, inner.active_ms = stream_other_owner(consumer), 0, -1
    if not name.size and stream_count(stream_pendings(c, group, inner.number)):
        stream_add_consumer(c, group, name, &inner)


# Pending entries.
cdef bint stream_pending(const Collection *c, uint64_t group, StreamId id, StreamPending *pending) noexcept nogil:
    cdef char key[STREAM_KEY_BYTES]
    return stream_get(c, stream_pending_key(key, group, 0, id), pending, sizeof(StreamPending))


cdef StreamSpan stream_pendings_within(
    const Collection *c, uint64_t group, uint64_t consumer, StreamId low, StreamId high
) noexcept nogil:
    # Return the ranks of the pending entries from one ID to another: of a consumer, or with 0 of all.
    cdef char one[STREAM_KEY_BYTES]
    cdef char other[STREAM_KEY_BYTES]
    return stream_between(
        c, TREE_EXTRA, stream_pending_key(one, group, consumer, low),
        stream_past(stream_pending_key(other, group, consumer, high)))


cdef inline StreamSpan stream_pendings(const Collection *c, uint64_t group, uint64_t consumer) noexcept nogil:
    return stream_pendings_within(c, group, consumer, stream_id(0, 0), stream_id_max())


cdef StreamSpan stream_all_pendings(const Collection *c) noexcept nogil:
    # Return the ranks of the pending entries of all groups.
    cdef char low = STREAM_PENDING, high = STREAM_PENDING + 1
    return stream_between(c, TREE_EXTRA, text_of(&low, 1), text_of(&high, 1))


cdef StreamId stream_pending_at(
    const Collection *c, uint64_t rank, uint64_t group, StreamPending *pending
) noexcept nogil:
    # Read the pending entry of a rank among those of the group or of a consumer, and return its ID.
    cdef Cursor cur
    cdef StreamId id
    ordered_at(c, TREE_EXTRA, rank, &cur)
    id = stream_id_of(cur.member)
    if cur.member.at[0] == STREAM_PENDING:
        stream_unpack(cur.value, pending, sizeof(StreamPending))
    else:
        stream_pending(c, group, id, pending)
    return id


cdef void stream_put_pending(Collection *c, uint64_t group, StreamId id, const StreamPending *pending) noexcept nogil:
    # Add a pending entry, or store its changes, of which a new consumer may be one.
    cdef char key[STREAM_KEY_BYTES]
    cdef StreamPending old
    cdef bint exists = stream_pending(c, group, id, &old)
    if not exists or old.consumer != pending.consumer:
        if exists:
            ordered_delete(c, TREE_EXTRA, stream_pending_key(key, group, old.consumer, id))
        ordered_put(c, TREE_EXTRA, stream_pending_key(key, group, pending.consumer, id), text_of(b"", 0))
    ordered_put(
        c, TREE_EXTRA, stream_pending_key(key, group, 0, id), text_of(<const char *>pending, sizeof(StreamPending)))


cdef void stream_delete_pending(Collection *c, uint64_t group, StreamId id, uint64_t consumer) noexcept nogil:
    # Delete a pending entry, which that consumer has.
    cdef char key[STREAM_KEY_BYTES]
    ordered_delete(c, TREE_EXTRA, stream_pending_key(key, group, consumer, id))
    ordered_delete(c, TREE_EXTRA, stream_pending_key(key, group, 0, id))
