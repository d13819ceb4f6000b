# Encodes requests about the bits of values.

cdef bint resp_offset(const RespRequest *q, uint32_t i, uint8_t bits, uint64_t *offset) noexcept nogil:
    # Read the offset of a bit; after a # it counts in fields of that many bits.
    cdef const char *text = resp_text(q, i)
    cdef uint32_t size = resp_size(q, i)
    cdef int64_t number
    cdef bint in_fields = bits and size and text[0] == c'#'
    if not integer_parse(text + in_fields, size - in_fields, &number) or number < 0:
        return False
    offset[0] = <uint64_t>number
    if offset[0] < <uint64_t>8 * BULK_BYTES_MAX and in_fields:
        offset[0] *= bits
    return offset[0] < <uint64_t>8 * BULK_BYTES_MAX


cdef inline int resp_bad_offset(const RespRequest *q) noexcept nogil:
    return resp_error(q, b"bit offset is not an integer or out of range")


cdef int resp_fields(
    const RespRequest *q, uint8_t opcode, uint8_t flags, const char *steps, size_t size
) noexcept nogil:
    if db_fields_end(steps, size) > q.parser.value_bytes_max:
        return resp_too_long(q)
    return resp_single(q, opcode, flags, 0, steps, <uint32_t>size)


cdef int resp_bit(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef FieldRecord field
    memset(&field, 0, sizeof(field))
    field.bits = 1
    if not resp_offset(q, 2, 0, &field.offset):
        return resp_bad_offset(q)
    if q.argc == 4:
        field.action = FIELD_SET
        if not resp_integer(q, 3, &field.number) or field.number & ~<int64_t>1:
            return resp_error(q, b"bit is not an integer or out of range")
    return resp_fields(q, row.opcode, FIELD_ALONE, <const char *>&field, sizeof(field))


cdef bint resp_field_type(const RespRequest *q, uint32_t i, FieldRecord *field) noexcept nogil:
    cdef const char *text = resp_text(q, i)
    cdef uint32_t size = resp_size(q, i)
    cdef int64_t bits
    if not size or (text[0] != c'i' and text[0] != c'u'):
        return False
    field.is_signed = text[0] == c'i'
    if not integer_parse(text + 1, strnlen(text + 1, size - 1), &bits) or not 1 <= bits <= 63 + field.is_signed:
        return False
    field.bits = <uint8_t>bits
    return True


cdef int resp_overflow(const RespRequest *q, uint32_t i) noexcept nogil:
    # Return what an OVERFLOW asks for, or -1.
    cdef RespName word
    resp_option(q, i, &word)
    if resp_is(&word, b"WRAP"):
        return OVERFLOW_WRAP
    if resp_is(&word, b"SAT"):
        return OVERFLOW_SAT
    return OVERFLOW_FAIL if resp_is(&word, b"FAIL") else -1


cdef int resp_field(const RespRequest *q, uint32_t *at, FieldRecord *field) noexcept nogil:
    # Read the next step of a BITFIELD. Return RESP_GO_ON, or RESP_REPLY after an error.
    cdef RespName word
    cdef uint32_t size = 4
    resp_option(q, at[0], &word)
    if resp_is(&word, b"GET"):
        field.action = FIELD_GET
        size = 3
    elif resp_is(&word, b"SET"):
        field.action = FIELD_SET
    elif resp_is(&word, b"INCRBY"):
        field.action = FIELD_INCRBY
    else:
        return resp_error(q, b"syntax error")
    if q.argc - at[0] < size:
        return resp_error(q, b"syntax error")
    if not resp_field_type(q, at[0] + 1, field):
        return resp_error(
            q, b"Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
    if not resp_offset(q, at[0] + 2, field.bits, &field.offset):
        return resp_bad_offset(q)
    field.number = 0
    if size == 4 and not resp_integer(q, at[0] + 3, &field.number):
        return resp_not_integer(q)
    at[0] += size
    return RESP_GO_ON


cdef int resp_steps(const RespRequest *q, Buf *steps, bint *writes) noexcept nogil:
    # Read all steps of a BITFIELD. Return RESP_GO_ON, or RESP_REPLY after an error.
    cdef FieldRecord field
    cdef RespName word
    cdef uint32_t at = 2
    cdef int state, overflow
    memset(&field, 0, sizeof(field))
    while at < q.argc:
        resp_option(q, at, &word)
        if resp_is(&word, b"OVERFLOW") and at + 1 < q.argc:
            overflow = resp_overflow(q, at + 1)
            if overflow < 0:
                return resp_error(q, b"Invalid OVERFLOW type specified")
            field.overflow = <uint8_t>overflow
            at += 2
            continue
        state = resp_field(q, &at, &field)
        if state != RESP_GO_ON:
            return state
        writes[0] |= field.action != FIELD_GET
        buf_add(steps, &field, sizeof(field))
    return RESP_GO_ON


cdef int resp_bitfield(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Buf steps
    cdef bint writes = False
    cdef int state
    memset(&steps, 0, sizeof(steps))
    buf_reserve(&steps, sizeof(FieldRecord))
    state = resp_steps(q, &steps, &writes)
    if state == RESP_GO_ON:
        if writes and row.opcode == OP_BITFIELD_RO:
            state = resp_error(q, b"BITFIELD_RO only supports the GET subcommand")
        else:
            state = resp_fields(q, row.opcode if writes else OP_BITFIELD_RO, 0, steps.data, buf_size(&steps))
    buf_free(&steps)
    return state


cdef bint resp_unit(const RespRequest *q, uint32_t i, uint8_t *flags) noexcept nogil:
    # Read the unit of a range. Return False if there is no such unit.
    cdef RespName word
    resp_option(q, i, &word)
    if resp_is(&word, b"BIT"):
        flags[0] |= BITS_UNIT
        return True
    return resp_is(&word, b"BYTE")


cdef int resp_bitcount(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RangeRecord part
    cdef uint8_t flags = 0
    cdef int64_t mistake = 0
    part.first, part.last = 0, -1
    if q.argc == 3 or q.argc > 5:
        mistake = MISTAKE_SYNTAX
    elif q.argc > 2:
        if not resp_integer(q, 2, &part.first) or not resp_integer(q, 3, &part.last):
            mistake = MISTAKE_INTEGER
        elif range_is_empty(&part):
            part.first, part.last = 1, 0
        elif q.argc == 5 and not resp_unit(q, 4, &flags):
            mistake = MISTAKE_SYNTAX
    if mistake:
        part.first, part.last = 0, -1
    return resp_range(q, row, flags, mistake, &part)


cdef int resp_bitpos(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RangeRecord part
    cdef uint8_t flags = BITS_OPEN if q.argc <= 4 else 0
    cdef int64_t wanted, mistake = 0
    if not resp_integer(q, 2, &wanted):
        return resp_not_integer(q)
    if wanted & ~<int64_t>1:
        return resp_error(q, b"The bit argument must be 1 or 0.")
    if wanted:
        flags |= BITS_ONES
    part.first, part.last = 0, -1
    if q.argc > 6:
        mistake = MISTAKE_SYNTAX
    elif q.argc > 3 and not resp_integer(q, 3, &part.first):
        mistake = MISTAKE_INTEGER
    elif q.argc == 6 and not resp_unit(q, 5, &flags):
        mistake = MISTAKE_SYNTAX
    elif q.argc > 4 and not resp_integer(q, 4, &part.last):
        mistake = MISTAKE_INTEGER
    if mistake:
        part.first, part.last = 0, -1
        flags &= ~<uint8_t>BITS_UNIT
    return resp_range(q, row, flags, mistake, &part)


cdef int resp_bitop(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName word
    cdef uint8_t kind
    resp_option(q, 1, &word)
    if resp_is(&word, b"AND"):
        kind = BITOP_AND
    elif resp_is(&word, b"OR"):
        kind = BITOP_OR
    elif resp_is(&word, b"XOR"):
        kind = BITOP_XOR
    elif resp_is(&word, b"NOT"):
        kind = BITOP_NOT
    else:
        return resp_error(q, b"syntax error")
    if kind == BITOP_NOT and q.argc != 4:
        return resp_error(q, b"BITOP NOT must be called with a single source key.")
    return resp_operation(q, row.opcode, kind, 0, 2, 1)
