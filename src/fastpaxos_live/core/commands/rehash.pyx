# What a series of changes in place may cost (store/edit.pyx).
#
# The first change of a long value counts all of it: a snapshot may copy it, and below LEVEL_PIECES it is hashed anew.
# Each further one counts only the pieces that it touches. From LEVEL_CHANGES on this decides whether a MultiOp runs, so
# it depends only on the operations and the lengths of values.

# The long values that the operations so far have changed in place, and have not replaced since; or all zeros.
cdef struct Changes:
    Hashes lengths  # by the hash of key and database: 1 + the length that was paid for
    uint64_t total  # of these lengths, also of values that were replaced

assert <size_t>EDITED_BYTES <= CHANGE_BYTES and 2 * PIECE_BYTES <= CHANGE_STEP
assert <size_t>CHANGED_BYTES_MAX <= OWED_BYTES_MAX


cdef inline bint db_may_shorten(const char *part) noexcept nogil:
    # Whether a write may remove or replace the values of its keys.
    cdef uint8_t opcode = db_op_code(part)
    cdef bint expires_later = opcode == OP_EXPIRE and db_op_flags(part) & FLAG_RELATIVE and db_op_arg(part) > 0
    return not KEEPS_LENGTH[opcode] and not expires_later


cdef inline void db_changes_clear(Changes *changes) noexcept nogil:
    hashes_free(&changes.lengths)
    changes.total = 0


cdef uint64_t db_changes_note(Databases *all, Changes *changes, const char *part, uint64_t size) noexcept nogil:
    # Note a change in place that leaves at most `size` bytes. Return how many of them it hashes, twice each.
    cdef Item item
    cdef uint64_t hash, known, touched
    cdef uint64_t most = <uint64_t>LARGE_CHANGED_BYTES_MAX if all.level >= LEVEL_LARGE_VALUES else CHANGED_BYTES_MAX
    if size <= CHANGE_BYTES:
        return size
    db_item(part + OP_BYTES, &item)
    hash = xxh64(item.key, item.key_size, db_op_database(part))
    known = u64_min(u64_max(hashes_get(&changes.lengths, hash), 1) - 1, size)
    if changes.total + size - known > most:
        db_changes_clear(changes)
        known = 0
    hashes_put(&changes.lengths, hash, 1 + size, all.of[0].seed)
    changes.total += size - known
    if db_op_code(part) == OP_BITFIELD:
        touched = <uint64_t>CHANGE_STEP * (1 + item.value_size // FIELD_BYTES)
    else:
        touched = <uint64_t>CHANGE_BYTES + item.value_size
    return u64_min(size - known + touched, size)


cdef void db_changes_forget(Changes *changes, const char *part) noexcept nogil:
    # Forget the values that another operation may replace.
    cdef uint8_t opcode = db_op_code(part)
    cdef const char *at = part + OP_BYTES
    cdef Item item
    cdef uint32_t _
    if not changes.total or READS[opcode]:
        return
    if EMPTIES[opcode] or TO_DATABASE[opcode] or CONTAINERS[opcode]:
        db_changes_clear(changes)
    elif db_may_shorten(part):
        for _ in range(db_op_count(part)):
            at = db_item(at, &item)
            hashes_replace(&changes.lengths, xxh64(item.key, item.key_size, db_op_database(part)), 1)
