# What a blocking operation waits for, and what would serve it (docs/internals/blocking.md).

cdef int db_awaited(const char *pop, Text *group, uint32_t *keys) noexcept nogil:
    # Return what an operation of BLOCKS waits for (AWAITS_LIST and so on), with its consumer group, and how many of its
    # first keys count.
    cdef uint8_t opcode = db_op_code(pop)
    group[0], keys[0] = text_of(b"", 0), 1 if MOVES[opcode] else db_op_count(pop)
    if opcode in (OP_XREADGROUP, OP_XREADGROUP_CLAIM):
        group[0] = stream_reading_of(pop).group
        return AWAITS_GROUP
    if opcode == OP_XREAD:
        return AWAITS_ENTRIES
    return AWAITS_ZSET if opcode == OP_BZPOP or opcode == OP_BZMPOP else AWAITS_LIST


cdef uint64_t db_wanted(const char *pop) noexcept nogil:
    # Return how many elements an operation of BLOCKS takes from a key that has enough, up to WANTED_MAX.
    cdef uint8_t opcode = db_op_code(pop)
    cdef uint64_t count
    cdef DbCall call
    if opcode in (OP_XREADGROUP, OP_XREADGROUP_CLAIM):
        count = <uint64_t>max(stream_reading_of(pop).count, 0)
        return u64_min(count, WANTED_MAX) if count else WANTED_MAX
    if opcode != OP_BLMPOP and opcode != OP_BZMPOP:
        return 1
    call.items, call.count, call.flags = pop + OP_BYTES, db_op_count(pop), db_op_flags(pop)
    db_begin_words(&call)
    count = db_visits_lmpop(&call) if opcode == OP_BLMPOP else db_visits_zmpop(&call)
    return u64_min(u64_max(count, 1), WANTED_MAX)


cdef inline int64_t db_claims_after_ms(const char *pop) noexcept nogil:
    # Return the idle time after which an operation of BLOCKS takes a pending entry; -1: it takes none.
    return stream_reading_of(pop).idle_ms if db_op_code(pop) == OP_XREADGROUP_CLAIM else -1


cdef int64_t db_longest_idle(Store *s, Text key, Text group, uint64_t *count) noexcept nogil:
    # See stream_longest_idle.
    cdef Collection found
    if not db_peek_collection(s, key.at, key.size, &found) or found.type != TYPE_STREAM:
        return INTEGER_MAX
    return stream_longest_idle(&found, group, count)


cdef inline uint64_t db_offered(const char *write, Text *key) noexcept nogil:
    # Return how many elements a write probably adds, and to which key. This is a guess: 0 is always right.
    cdef uint8_t opcode = db_op_code(write)
    cdef const char *second
    cdef Item item
    if not (opcode in (OP_LIST_PUSH, OP_ZADD, OP_XADD, OP_XADD_REFS) or MOVES[opcode]):
        return 0
    second = db_item(write + OP_BYTES, &item)
    if MOVES[opcode]:
        db_item(second, &item)
    key[0] = text_of(item.key, item.key_size)
    return db_op_words(write) if opcode == OP_LIST_PUSH else db_op_words(write) // 2 if opcode == OP_ZADD else 1


cdef uint64_t db_servable(Store *s, Text key, int awaits, Text group) noexcept nogil:
    # Return at most how many such waiters of a key would get a reply now.
    cdef int kind = TYPE_LIST if awaits == AWAITS_LIST else TYPE_ZSET if awaits == AWAITS_ZSET else TYPE_STREAM
    cdef Collection found
    cdef int64_t unread
    if not db_peek_collection(s, key.at, key.size, &found) or found.type != kind:
        return <uint64_t>INSTANCE_MAX if awaits == AWAITS_GROUP else 0   # its consumers get an error
    if awaits != AWAITS_GROUP:
        return coll_count(&found)
    unread = stream_unread(&found, group)
    return <uint64_t>INSTANCE_MAX if unread < 0 else <uint64_t>unread
