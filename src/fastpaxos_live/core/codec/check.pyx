# Validates encoded operations: their framing, and the nesting of MultiOps and sessions. The command groups validate the
# rest of their operations, with the functions in db_check_of.

cdef bint (*db_check_of[256])(const char *op) noexcept nogil  # by opcode; NULL: there is nothing more to validate


cdef bint db_operations_are_sound(const char *at, size_t left, uint32_t count) noexcept nogil:
    cdef size_t size
    while left:
        if not count:
            return db_framed_size(at, left, ENDS_ENTRY) == left and db_marks_are_sound(at + OP_BYTES, at + left)
        size = db_framed_size(at, left, WRITES)
        if not size or not db_content_is_sound(at):
            return False
        at += size
        left -= size
        count -= 1
    return not count


cdef bint db_marks_are_sound(const char *at, const char *end) noexcept nogil:
    cdef ProxyRecord mark
    cdef Item item
    while at < end:
        at = db_item(at, &item)
        if item.key_size != PROXY_RECORD_BYTES:
            continue
        memcpy(&mark, item.key, PROXY_RECORD_BYTES)
        if mark.resp != 2 and mark.resp != 3:
            return False
        if mark.kind == MARKED_READ and not 0 < item.value_size == db_sound_size(item.value, item.value_size, IN_MARKS):
            return False
    return True


cdef size_t db_sound_size(const char *op, size_t left, const uint8_t *allowed) noexcept nogil:
    # Return the size of the operation at `op`, or 0 if that is not among those allowed or is invalid.
    cdef size_t size = db_framed_size(op, left, allowed)
    return size if size and db_content_is_sound(op) else 0


cdef bint db_are_sound(const char *ops, size_t size, const uint8_t *allowed) noexcept nogil:
    # Whether these bytes are a row of valid operations among those allowed.
    cdef size_t at = 0, one
    while at < size:
        one = db_sound_size(ops + at, size - at, allowed)
        if not one:
            return False
        at += one
    return True


cdef inline size_t db_framed_size(const char *op, size_t left, const uint8_t *allowed) noexcept nogil:
    # As db_sound_size, without a look at the content: only whether its items fill it.
    cdef size_t size, item
    cdef uint32_t count, _
    cdef uint8_t opcode
    cdef const char *at = op + OP_BYTES
    if left < OP_BYTES:
        return 0
    size = db_op_size(op)
    count = db_op_count(op)
    opcode = db_op_code(op)
    if op[OPERATION_ZERO_AT] or db_op_database(op) >= DATABASES_MAX or not allowed[opcode]:
        return 0
    if size < OP_BYTES or size > left or (TO_DATABASE[opcode] and not 0 <= db_op_arg(op) < DATABASES_MAX):
        return 0
    if not count if SEVERAL_ITEMS[opcode] else count != (not NO_ITEMS[opcode]):
        return 0
    left = size - OP_BYTES
    for _ in range(count):
        if left < ITEM_BYTES:
            return 0
        item = <size_t>ITEM_BYTES + xx_u32(at) + xx_u32(at + 4)
        if item > left:
            return 0
        at += item
        left -= item
    return 0 if left else size


cdef inline bint db_content_is_sound(const char *op) noexcept nogil:
    # Whether the items, `arg` and the flags of a correctly framed operation are valid.
    cdef uint8_t opcode = db_op_code(op)
    if CONTAINERS[opcode]:
        return db_container_is_sound(op)
    return db_check_of[opcode] == NULL or db_check_of[opcode](op)


cdef bint db_container_is_sound(const char *op) noexcept nogil:
    cdef Item item
    db_item(op + OP_BYTES, &item)
    if MULTIOPS[db_op_code(op)]:
        return db_op_flags(op) <= MULTIOP_PIPELINED and not item.key_size and db_parts_are_sound(
            db_op_arg(op), item.value, item.value_size)
    return db_op_flags(op) <= SESSION_RESP3 | SESSION_ONCE and db_op_arg(op) > 0 and item.value_size > 0 and (
        db_sound_size(item.value, item.value_size, IN_SESSION) == item.value_size and db_repeatable(item.value))


cdef bint db_repeatable(const char *op) noexcept nogil:
    # Whether all replicas reply the same to this write, so that a session can keep the reply. The time that a key has
    # left depends on when a replica was started.
    return not db_asks_time(op) and not db_op_has(op, VARYING)


cdef bint db_parts_are_sound(int64_t arg, const char *at, size_t left) noexcept nogil:
    # Whether a MultiOp has as many complete parts as `arg` counts, and the tests come first.
    cdef uint32_t tests = db_op_counted(arg, 0), i
    cdef uint32_t count = tests + db_op_counted(arg, 1) + db_op_counted(arg, 2)
    cdef size_t size
    if arg >> (3 * PARTS_COUNT_BITS) or count > MANY_PARTS_MAX:
        return False
    for i in range(count):
        if i < tests:
            size = db_sound_size(at, left, TESTS)
        else:
            size = db_sound_size(at, left, PARTS)
        if not size:
            return False
        at += size
        left -= size
    return not left
