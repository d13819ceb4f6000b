# Which requests may be large, if `value_bytes_max` is above USUAL_VALUE_BYTES_MAX.

cdef inline size_t resp_parts_bytes_max(size_t value_bytes_max) noexcept nogil:
    # Return the limit for the parts of a MultiOp or transaction, and for a script's writes. Any one value must fit.
    return value_bytes_max + REQUEST_SLACK if value_bytes_max > USUAL_VALUE_BYTES_MAX else <size_t>PARTS_BYTES_MAX


cdef bint db_is_oversized(const char *op) noexcept nogil:
    # Whether an operation, or one of its parts, is large in a way that only those that store large values may be.
    cdef Parts parts
    cdef const char *part
    db_parts(op, &parts)
    part = db_next_part(&parts)
    while part != NULL and (db_is_of_usual_size(part) or db_stores_large(part)):
        part = db_next_part(&parts)
    return part != NULL


cdef bint db_is_of_usual_size(const char *part) noexcept nogil:
    # Whether the usual limits would allow it. A request may be a little longer than any of its keys and words.
    cdef uint32_t words = db_op_words(part) if WORDS[db_op_code(part)] else 0, start = 0, i, _
    cdef const char *at = part + OP_BYTES
    cdef Item item
    if not USUAL_VALUE_BYTES_MAX < db_op_size(part) <= USUAL_REQUEST_BYTES_MAX:
        return db_op_size(part) <= USUAL_VALUE_BYTES_MAX
    for _ in range(db_op_count(part)):
        at = db_item(at, &item)
        if item.key_size > USUAL_VALUE_BYTES_MAX:
            return False
    db_item(part + OP_BYTES, &item)
    for i in range(words):
        if xx_u32(item.value + 4 + 4 * i) - start > USUAL_VALUE_BYTES_MAX:
            return False
        start = xx_u32(item.value + 4 + 4 * i)
    return True


cdef bint db_stores_large(const char *part) noexcept nogil:
    # Whether nothing but strings and values of hashes can be large in it. A hash's values end its words.
    cdef uint8_t opcode = db_op_code(part)
    cdef uint32_t words = db_op_words(part) if WORDS[opcode] else 0, start = 0, i, _
    cdef uint32_t each = 3 if opcode == OP_RESTORE_FIELDS else 2
    cdef bint is_payload = opcode == OP_RESTORE_WORDS or opcode == OP_RESTORE_FIELDS
    cdef const char *at = part + OP_BYTES
    cdef Item item
    if not TAKES_LARGE[opcode]:
        return False
    if is_payload and db_op_flags(part) >> RESTORE_TYPE_AT & RESTORE_TYPE_MASK != TYPE_HASH:
        return False
    if not is_payload and (words + 1 if words else 2 * db_op_count(part)) > LARGE_WORDS_MAX:
        return False
    for _ in range(db_op_count(part)):
        at = db_item(at, &item)
        if item.key_size > USUAL_VALUE_BYTES_MAX:
            return False
    for i in range(words):
        if xx_u32(item.value + 4 + 4 * i) - start > USUAL_VALUE_BYTES_MAX and (words - i) % each != each - 1:
            return False
        start = xx_u32(item.value + 4 + 4 * i)
    return True
