# Bitmap commands. Bit 0 is the highest bit of the first byte.

cdef extern from *:
    uint64_t bytes_swapped "__builtin_bswap64"(uint64_t word) noexcept nogil


# BITCOUNT and BITPOS. An `arg` comes from a release before 0.3.0, which deferred errors as Redis 7.0 does.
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
    part.first, part.last = 0, -1
    if q.argc == 3 or q.argc > 5:
        return resp_error(q, REPLY_ERR_SYNTAX)
    if q.argc > 2 and not (resp_integer(q, 2, &part.first) and resp_integer(q, 3, &part.last)):
        return resp_error(q, REPLY_ERR_INTEGER)
    if q.argc == 5 and not resp_unit(q, 4, &flags):
        return resp_error(q, REPLY_ERR_SYNTAX)
    if range_is_empty(&part):
        part.first, part.last = 1, 0
    return resp_range(q, row, flags, 0, &part)


cdef int resp_bitpos(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RangeRecord part
    cdef uint8_t flags = BITS_OPEN if q.argc <= 4 else 0
    cdef int64_t wanted
    if not resp_integer(q, 2, &wanted):
        return resp_error(q, REPLY_ERR_INTEGER)
    if wanted & ~<int64_t>1:
        return resp_error(q, b"The bit argument must be 1 or 0.")
    if wanted:
        flags |= BITS_ONES
    part.first, part.last = 0, -1
    if q.argc > 6:
        return resp_error(q, REPLY_ERR_SYNTAX)
    if q.argc > 3 and not resp_integer(q, 3, &part.first):
        return resp_error(q, REPLY_ERR_INTEGER)
    if q.argc == 6 and not resp_unit(q, 5, &flags):
        return resp_error(q, REPLY_ERR_SYNTAX)
    if q.argc > 4 and not resp_integer(q, 4, &part.last):
        return resp_error(q, REPLY_ERR_INTEGER)
    return resp_range(q, row, flags, 0, &part)


cdef inline bint bits_at(const char *value, uint64_t at) noexcept nogil:
    return (<uint8_t>value[at >> 3] >> (7 - (at & 7))) & 1


cdef uint64_t bits_count(const char *value, uint64_t at, uint64_t end) noexcept nogil:
    cdef uint64_t total = 0, words
    while at < end and at & 7:
        total += bits_at(value, at)
        at += 1
    words = (end - at) // 64
    total += vectors_count(has_vectors, value + (at >> 3), words)
    at += 64 * words
    while at < end:
        total += bits_at(value, at)
        at += 1
    return total


cdef inline bint bits_are_all(const char *words, uint64_t word) noexcept nogil:
    # Whether the next four words are like this one.
    return not (
        xx_u64(words) ^ word | xx_u64(words + 8) ^ word | xx_u64(words + 16) ^ word | xx_u64(words + 24) ^ word)


cdef uint64_t bits_find(const char *value, uint64_t at, uint64_t end, bint one) noexcept nogil:
    # Return the offset of the first such bit, or `end`.
    cdef uint64_t others = 0 if one else <uint64_t>-1
    while at < end and at & 7 and bits_at(value, at) != one:
        at += 1
    if not at & 7:
        while at + 256 <= end and bits_are_all(value + (at >> 3), others):
            at += 256
        while at + 8 <= end and <uint8_t>value[at >> 3] == <uint8_t>others:
            at += 8
    while at < end and bits_at(value, at) != one:
        at += 1
    return at


cdef inline void bits_span(
    DbCall *call, const Item *item, const Entry *entry, uint64_t *first, uint64_t *end
) noexcept nogil:
    # Read the operation's range, in bits.
    cdef uint64_t unit = 1 if call.flags & BITS_UNIT else 8
    db_span(item, <uint64_t>entry.value_size * 8 // unit, first, end)
    first[0] *= unit
    end[0] *= unit


cdef void db_run_bitcount(DbCall *call) noexcept nogil:
    cdef Item item
    cdef uint64_t first, end
    cdef Entry *entry = db_read(call, &item)
    if db_is_wrong(call, entry):
        return
    if entry == NULL:
        reply_integer(call.out, 0)
    elif call.arg:
        db_reply_mistake(call)
    else:
        bits_span(call, &item, entry, &first, &end)
        reply_integer(call.out, <int64_t>bits_count(db_value(entry), first, end))


cdef void db_run_bitpos(DbCall *call) noexcept nogil:
    cdef Item item
    cdef uint64_t first, end, at
    cdef bint one = (call.flags & BITS_ONES) != 0
    cdef Entry *entry
    call.all.searched = 0
    entry = db_read(call, &item)
    if db_is_wrong(call, entry):
        return
    if entry == NULL:
        reply_integer(call.out, -1 if one else 0)
    elif call.arg:
        db_reply_mistake(call)
    else:
        bits_span(call, &item, entry, &first, &end)
        at = bits_find(db_value(entry), first, end, one)
        call.all.searched = (at - first) // 8 if entry.value_size > CHECKED_BYTES else entry.value_size
        if at == end and (one or first == end or not call.flags & BITS_OPEN):
            reply_integer(call.out, -1)
        else:
            reply_integer(call.out, <int64_t>at)


# BITOP.
cdef extern from *:
    """
    static const char *const BITOP_NAMES[] = {"AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE"};
    """
    const char **BITOP_NAMES   # by BITOP_AND and so on


cdef int resp_bitop(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef uint8_t kind = 0
    while not text_is_option(text_of(resp_text(q, 1), resp_size(q, 1)), BITOP_NAMES[kind]):
        kind += 1
        if kind > BITOP_ONE:
            return resp_error(q, REPLY_ERR_SYNTAX)
    if kind == BITOP_NOT and q.argc != 4:
        return resp_error(q, b"BITOP NOT must be called with a single source key.")
    if BITOP_DIFF <= kind <= BITOP_ANDOR and q.argc == 4:
        reply_text(q.reply, b"-ERR BITOP ")
        reply_text(q.reply, BITOP_NAMES[kind])
        reply_text(q.reply, b" must be called with at least two source keys.\r\n")
        return RESP_REPLY
    return resp_operation(q, OP_BITOP_MORE if kind > BITOP_NOT else OP_BITOP, kind, 0, 2, 1)


cdef void bits_combine(char *to, size_t size, const Entry *entry, int kind) noexcept nogil:
    # Combine with a value; a missing one is empty, and zeros follow a shorter one.
    cdef size_t length = entry.value_size if entry != NULL else 0
    cdef int how = VECTORS_OR if kind == BITOP_OR else VECTORS_WITHOUT if kind == BITOP_DIFF1 else VECTORS_XOR
    if kind == BITOP_AND or kind == BITOP_ANDOR or kind == BITOP_DIFF:
        how = VECTORS_LACKED if kind == BITOP_DIFF else VECTORS_AND
        memset(to + length, 0, size - length)
    if length:
        vectors_combine(has_vectors, to, db_value(entry), length, how)


cdef void bits_note_one(char *once, char *some, const Entry *entry) noexcept nogil:
    # Keep the bits that exactly one value has so far, and those that any has.
    cdef const char *value = db_value(entry)
    cdef size_t i
    for i in range(entry.value_size):
        once[i] = once[i] & ~value[i] | value[i] & ~some[i]
        some[i] |= value[i]


cdef void bits_combine_all(DbCall *call, const char *at, char *result, size_t size) noexcept nogil:
    # Combine the values of the operation's sources; `at` is the first one.
    cdef bint has_subject = BITOP_DIFF <= call.flags <= BITOP_ANDOR   # the first value meets the OR of the others
    cdef Blocks *blocks = &call.store.shared.blocks
    cdef char *some = <char *>blocks_allocate_zeroed(blocks, size) if call.flags == BITOP_ONE else NULL
    cdef Entry *first = NULL
    cdef Item item
    cdef Entry *entry
    cdef uint32_t i
    memset(result, 0xFF if call.flags == BITOP_AND or call.flags == BITOP_NOT else 0, size)
    for i in range(1, call.count):
        at = db_item(at, &item)
        entry = db_entry(call.store, item.key, item.key_size)
        if entry != NULL:
            db_verify_long(call.store, entry)
        if has_subject and i == 1:
            first = entry
        elif some != NULL:
            if entry != NULL:
                bits_note_one(result, some, entry)
        elif call.flags != BITOP_NOT or i == 1:
            bits_combine(result, size, entry, BITOP_OR if has_subject else call.flags)
    if has_subject:
        bits_combine(result, size, first, call.flags)
    if some != NULL:
        blocks_free(blocks, some, size)


cdef void bits_store(DbCall *call, const Item *to, const char *sources, size_t size, bint is_source) noexcept nogil:
    # Make the result where it stays, unless the old value there is still needed: the pages of a new large block take
    # longer to get than all the rest.
    cdef Store *s = call.store
    cdef uint64_t hash = db_hash(s, to.key, to.key_size)
    cdef Entry *entry
    cdef char *result
    if is_source:
        result = <char *>blocks_allocate(&s.shared.blocks, size)
        bits_combine_all(call, sources, result, size)
        db_put_hashed(s, to.key, to.key_size, hash, result, size, 0, FORM_RAW)
        blocks_free(&s.shared.blocks, result, size)
    else:
        entry = db_put_hashed(s, to.key, to.key_size, hash, NULL, size, 0, FORM_RAW)
        bits_combine_all(call, sources, db_value(entry), size)
        db_seal_value(s, entry, db_value(entry), size, hash)


cdef void db_run_bitop(DbCall *call) noexcept nogil:
    bits_operate(call, BITOP_BYTES_MAX)


cdef void bits_operate(DbCall *call, uint64_t total_max) noexcept nogil:
    cdef Item to, item
    cdef Entry *entry
    cdef Entry *other = NULL   # a source of another type
    cdef uint64_t total = 0, size = 0
    cdef int64_t present = 0
    cdef bint is_source = False
    cdef const char *sources = db_item(call.items, &to)
    cdef const char *at = sources
    cdef uint32_t _
    for _ in range(1, call.count):
        at = db_item(at, &item)
        is_source |= not keys_compare(item.key, item.key_size, to.key, to.key_size)
        entry = db_entry(call.store, item.key, item.key_size)
        if entry != NULL and db_is_collection(entry):
            other = entry
        if entry != NULL:
            present += 1
            total += entry.value_size
            size = u64_max(size, entry.value_size)
    db_count_some(call, call.count - 1, present)
    if db_is_wrong(call, other):
        return
    if total > total_max:
        db_advise(call, REPLY_ERR_BITOP, REPLY_ADVICE_STEPS)
        return
    if size:
        bits_store(call, &to, sources, size, is_source)
        db_changed(call, 1)
    else:
        db_changed(call, db_delete(call.store, to.key, to.key_size))
    reply_integer(call.out, <int64_t>size)


# BITFIELD: integers of any width at any offset. SETBIT and GETBIT are a single step of it.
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


cdef int resp_fields(
    const RespRequest *q, uint8_t opcode, uint8_t flags, const char *steps, size_t size
) noexcept nogil:
    if db_fields_end(steps, size) > q.parser.value_bytes_max:
        return resp_error(q, REPLY_ERR_VALUE)
    return resp_single(q, opcode, flags, 0, steps, <uint32_t>size)


cdef int resp_bit(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef FieldRecord field
    memset(&field, 0, sizeof(field))
    field.bits = 1
    if not resp_offset(q, 2, 0, &field.offset):
        return resp_error(q, REPLY_ERR_OFFSET)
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
        return resp_error(q, REPLY_ERR_SYNTAX)
    if q.argc - at[0] < size:
        return resp_error(q, REPLY_ERR_SYNTAX)
    if not resp_field_type(q, at[0] + 1, field):
        return resp_error(
            q, b"Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
    if not resp_offset(q, at[0] + 2, field.bits, &field.offset):
        return resp_error(q, REPLY_ERR_OFFSET)
    field.number = 0
    if size == 4 and not resp_integer(q, at[0] + 3, &field.number):
        return resp_error(q, REPLY_ERR_INTEGER)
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


cdef bint db_check_bitfield(const char *op) noexcept nogil:
    # Whether the item consists of steps that can be executed.
    cdef FieldRecord field
    cdef Item item
    cdef size_t i
    db_item(op + OP_BYTES, &item)
    if item.value_size % FIELD_BYTES:
        return False
    for i in range(item.value_size // FIELD_BYTES):
        memcpy(&field, item.value + i * FIELD_BYTES, FIELD_BYTES)
        if (
            field.offset >= <uint64_t>8 * BULK_BYTES_MAX or field.action > FIELD_INCRBY or field.is_signed > 1
            or not field.bits or field.bits > 63 + field.is_signed or field.overflow > OVERFLOW_FAIL or field.zero
        ):
            return False
    return item.value_size > 0 or db_op_code(op) == OP_BITFIELD_RO


cdef uint64_t db_fields_end(const char *steps, size_t size) noexcept nogil:
    # Return the length that a value needs for all fields that are written.
    cdef FieldRecord field
    cdef uint64_t end = 0
    cdef size_t i
    for i in range(size // FIELD_BYTES):
        memcpy(&field, steps + i * FIELD_BYTES, FIELD_BYTES)
        if field.action != FIELD_GET:
            end = u64_max(end, field.offset + field.bits)
    return (end + 7) // 8


cdef uint64_t db_length_bitfield(const char *op) noexcept nogil:
    cdef Item item
    db_item(op + OP_BYTES, &item)
    return db_fields_end(item.value, item.value_size)


cdef uint64_t db_cost_bitfield(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    return usual + <uint64_t>COST_STEP * (lengths.item.value_size // FIELD_BYTES)


cdef inline uint64_t field_wrap(const FieldRecord *field, uint64_t number) noexcept nogil:
    # Return the integer that the lowest bits of a number are.
    cdef uint64_t above
    if field.bits == 64:
        return number
    above = <uint64_t>-1 << field.bits
    if field.is_signed and number >> (field.bits - 1) & 1:
        return number | above
    return number & ~above


cdef inline uint64_t field_load(const char *value, uint64_t size, uint64_t at) noexcept nogil:
    # Return eight bytes as a big-endian number. Zeros follow the value.
    cdef uint64_t word = 0
    if at + 8 <= size:
        word = xx_u64(value + at)
    elif at < size:
        memcpy(&word, value + at, size - at)
    return bytes_swapped(word)


cdef inline uint64_t field_read(const FieldRecord *field, const char *value, uint64_t size) noexcept nogil:
    cdef uint64_t at = field.offset >> 3
    cdef int skipped = field.offset & 7
    cdef uint64_t number = field_load(value, size, at) << skipped
    if skipped + field.bits > 64 and at + 8 < size:   # it reaches into a ninth byte
        number |= <uint8_t>value[at + 8] >> (8 - skipped)
    return field_wrap(field, number >> (64 - field.bits))


cdef inline void field_write(const FieldRecord *field, char *value, uint64_t size, uint64_t number) noexcept nogil:
    cdef uint64_t at = field.offset >> 3, mask = <uint64_t>-1 << (64 - field.bits), word
    cdef int skipped = field.offset & 7
    number <<= 64 - field.bits
    word = bytes_swapped(field_load(value, size, at) & ~(mask >> skipped) | number >> skipped)
    if at + 8 <= size:
        memcpy(value + at, &word, 8)
    else:
        memcpy(value + at, &word, size - at)
    if skipped + field.bits > 64:
        value[at + 8] = <char>(<uint8_t>value[at + 8] & ~(mask << (8 - skipped)) | number << (8 - skipped))


cdef inline bint field_is_over(const FieldRecord *field, uint64_t old, uint64_t wrapped, bint *high) noexcept nogil:
    # Whether the step makes a number that does not fit: one that is too high, or one that is too low.
    cdef uint64_t highest = (<uint64_t>1 << (field.bits - field.is_signed)) - 1
    cdef uint64_t lowest = ~highest if field.is_signed else 0
    cdef uint64_t number = <uint64_t>field.number
    if field.action == FIELD_SET:
        # As in Redis, the lowest numbers are too high: their distance from the highest one takes 64 bits.
        high[0] = <int64_t>(highest - number) < 0 or (field.number < 0 and not field.is_signed)
        return wrapped != number
    high[0] = field.number > 0
    return number > highest - old if high[0] else 0 - number > old - lowest


cdef void db_run_field(DbCall *call, const FieldRecord *field, char *value, uint64_t size, bint grown) noexcept nogil:
    # Execute a step, and reply with the old number after GET and SET, with the new one after INCRBY. If the value has
    # grown, each number counts as changed.
    cdef uint64_t old = field_read(field, value, size), new
    cdef uint64_t highest = (<uint64_t>1 << (field.bits - field.is_signed)) - 1
    cdef bint high = False
    if field.action == FIELD_GET:
        reply_integer(call.out, <int64_t>old)
        return
    new = field_wrap(field, <uint64_t>field.number + (old if field.action == FIELD_INCRBY else 0))
    if field_is_over(field, old, new, &high):
        if field.overflow == OVERFLOW_FAIL:
            reply_null(call.out, call.resp)
            return
        if field.overflow == OVERFLOW_SAT:
            new = highest if high else ~highest if field.is_signed else 0
    db_changed(call, grown or new != old)
    field_write(field, value, size, new)
    reply_integer(call.out, <int64_t>(old if field.action == FIELD_SET else new))


cdef void db_run_fields(DbCall *call, const Item *item, char *value, uint64_t size, bint grown) noexcept nogil:
    cdef FieldRecord field
    cdef uint32_t count = item.value_size // FIELD_BYTES, i
    if not call.flags & FIELD_ALONE:
        reply_number(call.out, c'*', count)
    for i in range(count):
        memcpy(&field, item.value + i * FIELD_BYTES, FIELD_BYTES)
        db_run_field(call, &field, value, size, grown)


cdef void db_run_bitfield_ro(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        db_run_fields(call, &item, NULL, 0, False)
    elif not db_is_wrong(call, entry):
        db_run_fields(call, &item, db_value(entry), entry.value_size, False)


cdef void db_run_bitfield(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Opened opened
    cdef FieldRecord field
    cdef uint32_t i
    cdef uint64_t size, changes = call.all.shared.changes
    db_item(call.items, &item)
    if not db_open_string(call, &item, db_fields_end(item.value, item.value_size), &opened):
        return
    size = opened.entry.value_size
    for i in range(item.value_size // FIELD_BYTES if opened.edit != NULL else 0):
        memcpy(&field, item.value + i * FIELD_BYTES, FIELD_BYTES)
        db_expose(call.store, &opened, field.offset // 8, (field.offset + field.bits + 7) // 8)
    db_run_fields(call, &item, db_value(opened.entry), size, size > opened.value_before)
    db_close(call.store, &opened, call.all.shared.changes != changes)
