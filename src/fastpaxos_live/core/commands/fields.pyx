# BITFIELD: integers of any length at any place within a value. SETBIT and GETBIT are a single step of it.

cdef extern from *:
    uint64_t bytes_swapped "__builtin_bswap64"(uint64_t word) noexcept nogil


cdef bint db_fields_are_sound(const char *steps, size_t size) noexcept nogil:
    # Whether these are the steps of a BITFIELD, which can be executed.
    cdef FieldRecord field
    cdef size_t i
    if not size or size % FIELD_BYTES:
        return False
    for i in range(size // FIELD_BYTES):
        memcpy(&field, steps + i * FIELD_BYTES, FIELD_BYTES)
        if (
            field.offset >= <uint64_t>8 * BULK_BYTES_MAX or field.action > FIELD_INCRBY or field.is_signed > 1
            or not field.bits or field.bits > 63 + field.is_signed or field.overflow > OVERFLOW_FAIL or field.zero
        ):
            return False
    return True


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


cdef void db_run_field(
    DbCall *call, const FieldRecord *field, char *value, uint64_t size, bint grown
) noexcept nogil:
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
    else:
        db_run_fields(call, &item, db_value(entry), entry.value_size, False)


cdef void db_run_bitfield(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Opened opened
    cdef FieldRecord field
    cdef uint32_t i
    cdef uint64_t size, changes = call.all.shared.changes
    db_item(call.items, &item)
    db_open(call.store, &item, db_fields_end(item.value, item.value_size), &opened)
    size = opened.entry.value_size
    for i in range(item.value_size // FIELD_BYTES if opened.edit != NULL else 0):
        memcpy(&field, item.value + i * FIELD_BYTES, FIELD_BYTES)
        db_expose(call.store, &opened, field.offset // 8, (field.offset + field.bits + 7) // 8)
    db_run_fields(call, &item, db_value(opened.entry), size, size > opened.value_before)
    db_close(call.store, &opened, call.all.shared.changes != changes)
