# Binary operations: accessors and constructors. spec/operations.py lists them, spec/formats.py has their layout.

cdef struct Item:
    const char *key      # not terminated
    const char *value    # follows the key
    uint32_t key_size    # bytes
    uint32_t value_size  # bytes

cdef uint8_t db_level_of[256]  # by opcode; generated/commands.pxi fills it


cdef inline uint32_t db_op_size(const char *op) noexcept nogil:
    return xx_u32(op)


cdef inline uint32_t db_op_count(const char *op) noexcept nogil:
    return xx_u32(op + OPERATION_COUNT_AT)


cdef inline int64_t db_op_arg(const char *op) noexcept nogil:
    return <int64_t>xx_u64(op + OPERATION_ARG_AT)


cdef inline uint8_t db_op_code(const char *op) noexcept nogil:
    return <uint8_t>op[OPERATION_OPCODE_AT]


cdef inline uint8_t db_op_flags(const char *op) noexcept nogil:
    return <uint8_t>op[OPERATION_FLAGS_AT]


cdef inline uint32_t db_op_database(const char *op) noexcept nogil:
    return <uint8_t>op[OPERATION_DATABASE_AT]


cdef inline const char *db_item(const char *at, Item *item) noexcept nogil:
    # Read the item at `at`, and return where the next one starts.
    item.key_size = xx_u32(at)
    item.value_size = xx_u32(at + 4)
    item.key = at + ITEM_BYTES
    item.value = item.key + item.key_size
    return item.value + item.value_size


cdef inline const char *db_inner(const char *op) noexcept nogil:
    # Return the operation in the request of a session.
    return op + OP_BYTES + ITEM_BYTES + xx_u32(op + OP_BYTES)


cdef inline const char *db_request(const char *op) noexcept nogil:
    # Return what an operation is about: itself, or the operation in a session's request.
    return db_inner(op) if db_op_code(op) == OP_SESSION else op


cdef inline bint db_is_sent_once(const char *op) noexcept nogil:
    # Whether this is the request of a session, and its client sends no second copy.
    return db_op_code(op) == OP_SESSION and db_op_flags(op) & SESSION_ONCE != 0


cdef inline bint db_is_pipelined(const char *op) noexcept nogil:
    # Whether this is a MultiOp with MULTIOP_PIPELINED, or the request of a session with one.
    return MULTIOPS[db_op_code(db_request(op))] and db_op_flags(db_request(op)) & MULTIOP_PIPELINED != 0


# Walks over what an operation consists of: the parts of a MultiOp, or the operation itself.
cdef struct Parts:
    const char *next  # the next one
    const char *end   # after the last one


cdef inline void db_parts(const char *op, Parts *parts) noexcept nogil:
    op = db_request(op)
    parts.next = op
    parts.end = op + db_op_size(op)
    if CONTAINERS[db_op_code(op)]:
        parts.next += OP_BYTES + ITEM_BYTES


cdef inline const char *db_next_part(Parts *parts) noexcept nogil:
    # Return the next one, or NULL.
    cdef const char *part = parts.next
    if part == parts.end:
        return NULL
    parts.next += db_op_size(part)
    return part


cdef inline uint32_t db_part_keys(const char *part) noexcept nogil:
    # Return the number of keys in an operation without parts.
    if KEYLESS[db_op_code(part)] or (db_op_code(part) == OP_TEST and db_op_flags(part) & TEST_EPOCH):
        return 0
    return db_op_count(part)


cdef uint64_t db_op_keys(const char *op) noexcept nogil:
    # Return the number of keys in an operation, with those of its parts.
    cdef Parts parts
    cdef const char *part
    cdef uint64_t keys = 0
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL:
        keys += db_part_keys(part)
        part = db_next_part(&parts)
    return keys


cdef bint db_has_part(const char *op, const uint8_t *opcodes) noexcept nogil:
    # Whether a part is one of these operations.
    cdef Parts parts
    cdef const char *part
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and not opcodes[db_op_code(part)]:
        part = db_next_part(&parts)
    return part != NULL


cdef inline bint db_op_has(const char *op, const uint8_t *opcodes) noexcept nogil:
    # Whether this is one of these operations, or has one as a part.
    return opcodes[db_op_code(op)] or (CONTAINERS[db_op_code(op)] and db_has_part(op, opcodes))


cdef uint32_t db_op_level(const char *op) noexcept nogil:
    # Return the level that an operation needs, with its parts.
    cdef Parts parts
    cdef uint64_t level = LEVEL_PIPELINED if db_is_pipelined(op) else LEVEL_SETTLING if db_is_sent_once(op) else 1
    cdef uint64_t count = 0
    db_parts(op, &parts)
    while parts.next != parts.end:
        level = u64_max(level, db_level_of[db_op_code(db_next_part(&parts))])
        count += 1
    return <uint32_t>(u64_max(level, LEVEL_MANY_PARTS) if count > PARTS_MAX else level)


cdef inline uint32_t db_op_counted(int64_t arg, int list) noexcept nogil:
    # Return the length of one of the three lists of a MultiOp.
    return <uint32_t>(arg >> (list * PARTS_COUNT_BITS)) & ((1 << PARTS_COUNT_BITS) - 1)


cdef inline void db_op_header(
    char *op, uint32_t size, uint32_t count, int64_t arg, uint8_t opcode, uint8_t flags
) noexcept nogil:
    memset(op, 0, OP_BYTES)
    memcpy(op, &size, 4)
    memcpy(op + OPERATION_COUNT_AT, &count, 4)
    memcpy(op + OPERATION_ARG_AT, &arg, 8)
    op[OPERATION_OPCODE_AT] = <char>opcode
    op[OPERATION_FLAGS_AT] = <char>flags


cdef inline void db_op_multiop(
    char *op, uint32_t size, const uint32_t *counts, bint writes, uint8_t flags
) noexcept nogil:
    # Write the head of a MultiOp whose parts are in their place: `counts` of them in each of the three lists.
    cdef uint32_t head = OP_BYTES + ITEM_BYTES, parts = size - head
    cdef int64_t arg = counts[2]
    arg = (arg << PARTS_COUNT_BITS | counts[1]) << PARTS_COUNT_BITS | counts[0]
    db_op_header(op, size, 1, arg, OP_MULTIOP if writes else OP_MULTIOP_RO, flags)
    memset(op + OP_BYTES, 0, 4)
    memcpy(op + OP_BYTES + 4, &parts, 4)


cdef inline void db_op_add(
    Buf *to, uint8_t opcode, uint8_t flags, int64_t arg, const char *key, uint32_t key_size,
    const char *value, uint32_t value_size
) noexcept nogil:
    # Add an operation with one item, for database 0.
    cdef uint32_t size = OP_BYTES + ITEM_BYTES + key_size + value_size
    cdef char *op
    buf_reserve(to, size)
    op = to.data + to.end
    to.end += size
    db_op_header(op, size, 1, arg, opcode, flags)
    db_op_item(op + OP_BYTES, key, key_size, value, value_size)


cdef inline char *db_op_item(
    char *at, const char *key, uint32_t key_size, const char *value, uint32_t value_size
) noexcept nogil:
    # Write an item, and return where the next one goes.
    memcpy(at, &key_size, 4)
    memcpy(at + 4, &value_size, 4)
    bytes_copy(at + ITEM_BYTES, key, key_size)
    bytes_copy(at + ITEM_BYTES + key_size, value, value_size)
    return at + ITEM_BYTES + key_size + value_size


cdef inline bint db_gives_value(const char *op) noexcept nogil:
    # Whether this is a write whose reply contains a value.
    cdef uint8_t opcode = db_op_code(op)
    return not READS[opcode] and (GIVES_VALUE[opcode] or (opcode == OP_SET and db_op_flags(op) & FLAG_GET))


cdef inline bint db_part_asks_time(const char *part) noexcept nogil:
    if db_op_code(part) == OP_HTTL:
        return not db_op_flags(part) & FIELDS_ABSOLUTE
    return SHOWS_IDLE[db_op_code(part)] or (db_op_code(part) == OP_TTL and not db_op_flags(part) & FLAG_ABSOLUTE)


cdef bint db_asks_time(const char *op) noexcept nogil:
    # Whether this read asks how much time a key has left, or for an idle time.
    cdef Parts parts
    cdef const char *part
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and not db_part_asks_time(part):
        part = db_next_part(&parts)
    return part != NULL
