# Makes a collection from the words of OP_RESTORE_WORDS, and a payload from a collection: in the plainest encodings that
# Redis 7.0 reads.

cdef enum:
    RDB_NODE_MESSAGES = 100  # a node of a stream ends after this many, as in Redis
    RDB_NODE_BYTES = 4096    # of fields, after which a node ends, too


# RESTORE. Each function takes any words, and returns False unless commands could have made such a collection.
cdef bint restore_members(DbCall *call, Collection *c) noexcept nogil:
    cdef uint32_t step = 1 + (c.type == TYPE_HASH or c.type == TYPE_ZSET), at = 0
    cdef Text member, value
    cdef double score
    if db_call_opcode(call) == OP_RESTORE_FIELDS:
        return restore_fields(call, c)
    if not call.words or call.words % step:
        return False
    while at < call.words:
        member, value = db_word(call, at), db_word(call, at + 1) if step == 2 else text_of(b"", 0)
        if c.type == TYPE_LIST:
            list_insert(c, at, member)
        elif c.type != TYPE_ZSET:
            if not map_put(c, member, value):
                return False
        else:
            if value.size != sizeof(score) or rdb_is_nan(value.at):
                return False
            memcpy(&score, value.at, sizeof(score))
            if not zset_put(c, member, score):
                return False
        at += step
    return True


cdef bint restore_fields(DbCall *call, Collection *c) noexcept nogil:
    cdef uint32_t i
    cdef Text time
    for i in range(call.words // 3):
        time = db_word(call, 3 * i + 2)
        if time.size != FIELD_TIME_BYTES or xx_u64(time.at) > <uint64_t>FIELD_DEADLINE_MAX:
            return False
        if not map_put(c, db_word(call, 3 * i), db_word(call, 3 * i + 1)):
            return False
        fields_set_deadline(c, db_word(call, 3 * i), db_to_log(call, xx_u64(time.at)))
    return call.words > 0 and not call.words % 3


cdef inline StreamId restore_id(const int64_t *numbers) noexcept nogil:
    return stream_id(numbers[0], numbers[1])


cdef uint8_t restore_record(DbCall *call, uint32_t at, int64_t *numbers) noexcept nogil:
    # Return the tag of the record that begins with this word, and its numbers.
    cdef Text word = db_word(call, at)
    memset(numbers, 0, 8 * RESTORE_NUMBERS_MAX)
    if not word.size:
        return 0
    memcpy(numbers, word.at + 1, u64_min(word.size - 1, 8 * RESTORE_NUMBERS_MAX))
    return word.at[0]


cdef uint32_t restore_messages(DbCall *call, Collection *c) noexcept nogil:
    # Return the first word that belongs to no valid message.
    cdef int64_t numbers[RESTORE_NUMBERS_MAX]
    cdef uint32_t at = 0
    cdef StreamId top = stream_id(0, 0)
    while at < call.words and restore_record(call, at, numbers) == RESTORE_MESSAGE:
        if not stream_is_below(top, restore_id(numbers)) or not 0 < numbers[2] < call.words - at or numbers[2] & 1:
            break
        top = restore_id(numbers)
        stream_append(call, c, top, at + 1, at + 1 + <uint32_t>numbers[2])
        at += 1 + <uint32_t>numbers[2]
    return at


cdef bint restore_stream(DbCall *call, Collection *c) noexcept nogil:
    cdef int64_t numbers[RESTORE_NUMBERS_MAX]
    cdef uint32_t at = restore_messages(call, c), texts
    cdef uint8_t tag
    cdef StreamHead head
    if at == call.words or restore_record(call, at, numbers) != RESTORE_STATE:
        return False
    head.last, head.max_deleted, head.added, head.numbers = restore_id(numbers), restore_id(numbers + 2), numbers[4], 0
    if stream_entries_after(c, head.last).first < coll_count(c) or head.added < <int64_t>coll_count(c):
        return False
    at += 1
    while at < call.words:
        tag = restore_record(call, at, numbers)
        texts = 1 if tag == RESTORE_GROUP else 2
        head.numbers += tag != RESTORE_PENDING
        if call.words - at <= texts or not restore_of_group(
            call, c, tag, numbers, db_word(call, at + 1), db_word(call, at + texts), head.numbers
        ):
            return False
        at += 1 + texts
    stream_put_head(c, &head)
    return True


cdef bint restore_of_group(
    const DbCall *call, Collection *c, uint8_t tag, const int64_t *numbers, Text group_name, Text name, uint64_t number
) noexcept nogil:
    # Add a group or a consumer, which gets that number, or a pending entry.
    cdef StreamGroup group
    cdef StreamConsumer consumer
    cdef StreamPending pending
    if not stream_group(c, group_name, &group):
        if tag != RESTORE_GROUP or numbers[2] < -1:
            return False
        group.number, group.last, group.read = number, restore_id(numbers), numbers[2]
        stream_put_group(c, group_name, &group)
    elif not stream_consumer(c, group.number, name, &consumer):
        if tag != RESTORE_CONSUMER or numbers[0] < 0 or numbers[1] < -1:
            return False
        consumer.number = number
        consumer.seen_ms, consumer.active_ms = db_to_log(call, numbers[0]), db_to_log(call, numbers[1])
        stream_add_consumer(c, group.number, name, &consumer)
    else:
        if tag != RESTORE_PENDING or numbers[2] < 0 or numbers[3] < 0:
            return False
        if stream_pending(c, group.number, restore_id(numbers), &pending):
            return False
        pending.consumer, pending.deliveries = consumer.number, numbers[3]
        pending.delivered_ms = db_to_log(call, numbers[2])
        if not name.size and not pending.delivered_ms and call.all.level >= LEVEL_RELEASED:
            pending.consumer = stream_released_owner(&consumer)
        stream_put_pending(c, group.number, restore_id(numbers), &pending)
    return True


# DUMP.
cdef void dump_collection(const DbCall *call, Buf *to, Collection *c, uint64_t first) noexcept nogil:
    # Add a payload without its end. `first`: the earliest deadline of a field, or 0.
    cdef uint64_t deadline
    cdef Cursor cur
    cdef uint8_t kind = RDB_STREAM_2
    cdef bint has_more
    if c.type == TYPE_STREAM:
        buf_add(to, &kind, 1)
        dump_stream(call, to, c)
        return
    kind = RDB_HASH if c.type == TYPE_HASH else RDB_SET if c.type == TYPE_SET else RDB_LIST
    kind = RDB_ZSET if c.type == TYPE_ZSET else RDB_TIMED_HASH if first else kind
    buf_add(to, &kind, 1)
    if first:
        buf_add(to, &first, FIELD_TIME_BYTES)
    rdb_put_number(to, coll_count(c))
    has_more = coll_at(c, 0, &cur)
    while has_more:
        if first:
            deadline = db_to_wall(call, fields_deadline(c, cur.member))
            rdb_put_number(to, deadline - first + 1 if deadline else 0)
        rdb_put_string(to, cur.member.at, cur.member.size)
        if c.type == TYPE_HASH:
            rdb_put_string(to, cur.value.at, cur.value.size)
        elif kind == RDB_ZSET:
            buf_add(to, &cur.score, sizeof(double))
        has_more = cursor_next(&cur)


cdef void dump_id(Buf *to, StreamId id) noexcept nogil:
    rdb_put_number(to, id.ms)
    rdb_put_number(to, id.seq)


cdef void dump_raw_id(Buf *to, StreamId id) noexcept nogil:
    cdef char raw[RDB_ID_BYTES]
    stream_write_number(raw, id.ms)
    stream_write_number(raw + 8, id.seq)
    buf_add(to, raw, RDB_ID_BYTES)


cdef Text dump_array(const Collection *c, Text fields, Buf *room, StreamTemplate *last) noexcept nogil:
    # Return the array for what a stream stores.
    if not stream_is_short(fields):
        return fields
    buf_clear(room)
    stream_add_array(room, c, fields, last)
    return text_of(room.data, buf_size(room))


cdef uint64_t dump_message(Buf *node, StreamId base, StreamId id, Text array) noexcept nogil:
    # Return the bytes of its fields. Without a node, only count them.
    cdef uint64_t count = stream_take_number(&array), total = 0, size, _
    if node != NULL:
        rdb_listpack_number(node, 0)
        rdb_listpack_number(node, <int64_t>(id.ms - base.ms))
        rdb_listpack_number(node, <int64_t>(id.seq - base.seq))
        rdb_listpack_number(node, count // 2)
    for _ in range(count):
        size = stream_take_number(&array)
        if node != NULL:
            rdb_listpack_text(node, array.at, size)
        stream_take_bytes(&array, size + 2)
        total += size
    if node != NULL:
        rdb_listpack_number(node, count + 4)   # the elements of this message
    return total


cdef void dump_nodes(Buf *to, Collection *c) noexcept nogil:
    cdef StreamTemplate last = StreamTemplate(text_of(NULL, 0), 0)
    cdef Buf sizes, node, room
    cdef Cursor cur
    cdef StreamId base = stream_id(0, 0)
    cdef uint64_t size = 0, at, _
    cdef uint8_t count = 0
    cdef bint has_more = ordered_at(c, TREE_MAIN, 0, &cur)
    memset(&sizes, 0, sizeof(sizes))
    memset(&node, 0, sizeof(node))
    memset(&room, 0, sizeof(room))
    while has_more:   # the numbers of nodes and of their messages come first
        size += dump_message(NULL, base, base, dump_array(c, cur.value, &room, &last))
        count += 1
        has_more = cursor_next(&cur)
        if count == RDB_NODE_MESSAGES or size >= RDB_NODE_BYTES or not has_more:
            buf_add(&sizes, &count, 1)
            size = count = 0
    rdb_put_number(to, buf_size(&sizes))
    ordered_at(c, TREE_MAIN, 0, &cur)
    for at in range(buf_size(&sizes)):
        base, count = stream_id_of(cur.member), sizes.data[at]
        rdb_listpack_begin(&node)
        rdb_listpack_number(&node, count)
        for _ in range(3):   # none is deleted, and they share no names
            rdb_listpack_number(&node, 0)
        for _ in range(count):
            dump_message(&node, base, stream_id_of(cur.member), dump_array(c, cur.value, &room, &last))
            cursor_next(&cur)
        rdb_listpack_end(&node)
        rdb_put_number(to, RDB_ID_BYTES)
        dump_raw_id(to, base)
        rdb_put_number(to, buf_size(&node))
        buf_add(to, node.data, buf_size(&node))
    buf_free(&sizes)
    buf_free(&room)
    buf_free(&node)


cdef void dump_stream(const DbCall *call, Buf *to, Collection *c) noexcept nogil:
    cdef StreamHead head = stream_head(c)
    cdef StreamSpan groups = stream_groups(c)
    cdef StreamGroup group
    cdef Text name
    cdef uint64_t rank
    dump_nodes(to, c)
    rdb_put_number(to, coll_count(c))
    dump_id(to, head.last)
    dump_id(to, stream_id_at(c, TREE_MAIN, 0))
    dump_id(to, head.max_deleted)
    rdb_put_number(to, head.added)
    rdb_put_number(to, groups.end - groups.first)
    for rank in range(groups.first, groups.end):
        name = stream_group_at(c, rank, &group)
        rdb_put_string(to, name.at, name.size)
        dump_id(to, group.last)
        rdb_put_number(to, <uint64_t>group.read)
        dump_group(call, to, c, group.number)


cdef void dump_pending(const DbCall *call, Buf *to, Collection *c, uint64_t group, uint64_t consumer) noexcept nogil:
    # Add the ids that a consumer has; for 0, all entries of the group with their facts. Each is a range of records.
    cdef StreamSpan span = stream_pendings(c, group, consumer)
    cdef StreamPending pending
    cdef Cursor cur
    cdef uint64_t _
    rdb_put_number(to, span.end - span.first)
    ordered_at(c, TREE_EXTRA, span.first, &cur)
    for _ in range(span.first, span.end):
        dump_raw_id(to, stream_id_of(cur.member))
        if not consumer:
            stream_unpack(cur.value, &pending, sizeof(pending))
            pending.delivered_ms = db_to_wall(call, pending.delivered_ms)
            buf_add(to, &pending.delivered_ms, 8)
            rdb_put_number(to, pending.deliveries)
        cursor_next(&cur)


cdef void dump_nameless(Buf *to, Collection *c, uint64_t group, uint64_t consumer) noexcept nogil:
    # Add the ids that the consumer with the empty name has, with the released ones among them: in the format of Redis
    # 7.0 each pending entry needs a consumer.
    cdef uint64_t other = stream_other_owner(consumer), _
    cdef StreamSpan span = stream_pendings(c, group, 0)
    cdef StreamPending pending
    cdef Cursor cur
    rdb_put_number(
        to, stream_count(stream_pendings(c, group, consumer)) + stream_count(stream_pendings(c, group, other)))
    ordered_at(c, TREE_EXTRA, span.first, &cur)
    for _ in range(span.first, span.end):
        stream_unpack(cur.value, &pending, sizeof(pending))
        if pending.consumer == consumer or pending.consumer == other:
            dump_raw_id(to, stream_id_of(cur.member))
        cursor_next(&cur)


cdef void dump_group(const DbCall *call, Buf *to, Collection *c, uint64_t group) noexcept nogil:
    cdef StreamSpan consumers = stream_consumers(c, group)
    cdef StreamConsumer consumer
    cdef Text name
    cdef uint64_t rank
    if stream_count(consumers):
        name = stream_consumer_at(c, consumers.first, &consumer)
        if stream_is_hidden(call, name, &consumer) and not stream_count(stream_pendings(c, group, consumer.number)):
            consumers.first += 1
    dump_pending(call, to, c, group, 0)
    rdb_put_number(to, consumers.end - consumers.first)
    for rank in range(consumers.first, consumers.end):
        name = stream_consumer_at(c, rank, &consumer)
        rdb_put_string(to, name.at, name.size)
        consumer.seen_ms = db_to_wall(call, consumer.seen_ms)
        buf_add(to, &consumer.seen_ms, 8)
        if name.size:
            dump_pending(call, to, c, group, consumer.number)
        else:
            dump_nameless(to, c, group, consumer.number)
