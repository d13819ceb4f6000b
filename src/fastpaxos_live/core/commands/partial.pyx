# Partial copies of long strings, for scratch databases. Such a copy begins as zeros, which take no memory, and gets
# each piece of the original when an operation first needs it. So SETBIT in a script costs the same in any bitmap.
#
# The original does not change or move meanwhile: no entry is applied while there are copies.

cdef struct Partial:       # a byte for each piece of the original follows: 1 if the copy has got it
    Store *real            # has the original
    const Entry *original
    Edit *edit             # of the original, with the checksums of its pieces; NULL only after a fault
    Store *store           # has the copy

assert <size_t>PARTIAL_BYTES >= EDITED_BYTES


cdef inline bint db_is_piecewise(const char *op) noexcept nogil:
    # Whether an operation needs at most some pieces of a string, and leaves the others where they are.
    return PIECEWISE[db_op_code(op)] or not db_may_shorten(op)


cdef Partial *partial_begin(Store *real, const Entry *original, Store *store, const Item *item) noexcept nogil:
    cdef Partial *partial = <Partial *>memory_zeroed(sizeof(Partial) + pieces_in(original.value_size))
    cdef Opened opened
    partial[0] = Partial(real, original, db_checked_edit(real, original, db_hash(real, item.key, item.key_size)), store)
    if partial.edit == NULL:
        db_blame_entry(real, original)
    db_put(store, item.key, item.key_size, b"", 0, db_deadline_of(original), FORM_RAW)
    db_open(store, item, original.value_size, &opened)
    db_close(store, &opened, True)
    return partial


cdef void partial_fetch(Partial *partial, const Item *item, uint64_t first, uint64_t end) noexcept nogil:
    # Give the copy the pieces with these bytes. Its version stays.
    cdef uint8_t *has = <uint8_t *>(partial + 1)
    cdef Store *s = partial.store
    cdef uint64_t size = partial.original.value_size, stamp = s.shared.stamp
    cdef size_t piece, at, count
    cdef Opened opened
    opened.entry, end = NULL, u64_min(end, size)
    for piece in range(first // PIECE_BYTES, pieces_in(end) if first < end else 0):
        if has[piece]:
            continue
        if opened.entry == NULL:
            db_open(s, item, 0, &opened)
            expect(opened.entry.value_size >= size, b"a partial copy must not become shorter")
        has[piece], at = 1, piece * PIECE_BYTES
        count = u64_min(PIECE_BYTES, size - at)
        piece_open(&s.shared.edits, opened.edit, piece)
        memcpy(db_value(opened.entry) + at, db_value(partial.original) + at, count)
        if partial.edit != NULL and not piece_is_intact(&partial.real.shared.edits, partial.edit, piece):
            db_blame_entry(partial.real, partial.original)
    if opened.entry != NULL:
        s.shared.stamp = entry_changed(opened.entry)
        db_close(s, &opened, True)
        s.shared.stamp = stamp


cdef void partial_prepare(Partial *partial, const char *op, const Item *item) noexcept nogil:
    # Fetch what a piecewise operation reads or overwrites.
    cdef uint8_t opcode = db_op_code(op)
    cdef uint64_t first = <uint64_t>db_op_arg(op), end
    cdef FieldRecord field
    cdef uint32_t i
    if opcode == OP_BITFIELD or opcode == OP_BITFIELD_RO:
        for i in range(item.value_size // FIELD_BYTES):
            memcpy(&field, item.value + i * FIELD_BYTES, FIELD_BYTES)
            partial_fetch(partial, item, field.offset // 8, (field.offset + field.bits + 7) // 8)
    elif opcode == OP_SETRANGE:
        partial_fetch(partial, item, first, first + item.value_size)
    elif opcode == OP_GETRANGE:
        db_span(item, db_length(partial.store, item, db_hash(partial.store, item.key, item.key_size)), &first, &end)
        partial_fetch(partial, item, first, end)
