# Operations that only MultiOp needs, and those about versions and epochs: db_run_x executes OP_X.

cdef inline int db_order(int64_t number, int64_t other) noexcept nogil:
    return (number > other) - (number < other)


cdef bint db_passes(Databases *all, const char *test) noexcept nogil:
    # Whether a test succeeds.
    cdef Store *s = db_of(all, test)
    cdef uint8_t flags = db_op_flags(test)
    cdef int64_t number = db_op_arg(test)
    cdef Item item
    cdef Entry *entry
    cdef int order
    db_item(test + OP_BYTES, &item)
    if flags & TEST_EPOCH:
        order = db_order(<int64_t>all.shared.epoch, number)
    elif flags & TEST_VERSION:
        order = db_order(<int64_t>db_version(s, item.key, item.key_size), number)
    elif flags & TEST_UNCHANGED:
        return db_is_unchanged(all, s, flags, number, &item)
    else:
        entry = db_entry(s, item.key, item.key_size)
        if entry == NULL:
            return False
        db_compare_beginning(s, entry, item.value_size)
        order = memcmp(db_value(entry), item.value, u64_min(entry.value_size, item.value_size))
        order = db_order(order, 0) if order else db_order(entry.value_size, item.value_size)
    return flags >> (order + 1) & 1   # as TEST_LESS, TEST_EQUAL and TEST_GREATER are


cdef bint db_is_unchanged(
    Databases *all, Store *s, uint8_t flags, int64_t since, const Item *item
) noexcept nogil:
    # Whether a key is as it was after that write. If other keys came into the database since, this is known only of a
    # key that no database had.
    cdef Created *created = &all.shared.created
    cdef int64_t version = <int64_t>db_version(s, item.key, item.key_size)
    cdef bint swapped = <int64_t>created.swapped[s.number] > since
    cdef uint64_t hash
    cdef uint32_t i
    if version or flags & TEST_PRESENT:
        return flags & TEST_PRESENT and 0 < version <= since and not swapped
    if swapped and not flags & TEST_NOWHERE:
        return False
    hash = created_hash(item.key, item.key_size, 0)
    for i in range(DATABASES_MAX):
        if (swapped or i == s.number) and <int64_t>created_last(created, hash + i) > since:
            return False
    return True


cdef void db_watch(Databases *all, uint32_t database, const Item *item, Buf *tests) noexcept nogil:
    # Add the test that a key is as it is now.
    cdef size_t before = buf_size(tests)
    cdef uint8_t flags = TEST_UNCHANGED | TEST_NOWHERE
    cdef uint64_t seed = all.of[0].seed, hash = db_hash(all.of[0], item.key, item.key_size)
    cdef uint64_t stamp = db_stamp(&all.shared)
    cdef uint32_t i
    for i in range(DATABASES_MAX):
        if db_peek(all.of[i], item, hash) != NULL:
            flags &= ~TEST_NOWHERE
            if i == database:
                flags |= TEST_PRESENT
    if not flags & TEST_PRESENT:
        created_watch(&all.shared.created, created_hash(item.key, item.key_size, database), stamp, seed)
    db_op_add(tests, OP_TEST, flags, <int64_t>stamp, item.key, item.key_size, b"", 0)
    tests.data[tests.start + before + OPERATION_DATABASE_AT] = <char>database


cdef bint db_stayed_missing(Databases *all, const char *test) noexcept nogil:
    # Whether this is the test of a watched key that has been missing ever since, as far as this replica knows.
    cdef Created *created = &all.shared.created
    cdef uint32_t database = db_op_database(test)
    cdef int64_t since = db_op_arg(test)
    cdef Item item
    if db_op_flags(test) & ~TEST_NOWHERE != TEST_UNCHANGED or <int64_t>created.swapped[database] > since:
        return False
    db_item(test + OP_BYTES, &item)
    return 0 < <int64_t>created_watched(created, created_hash(item.key, item.key_size, database)) <= since


cdef void db_run_test(DbCall *call) noexcept nogil:
    reply_integer(call.out, db_passes(call.all, call.items - OP_BYTES))


cdef void db_run_version(DbCall *call) noexcept nogil:
    cdef Item item
    db_read(call, &item)
    reply_integer(call.out, <int64_t>db_version(call.store, item.key, item.key_size))


cdef void db_run_epoch(DbCall *call) noexcept nogil:
    reply_integer(call.out, <int64_t>call.all.shared.epoch)


cdef void db_run_literal(DbCall *call) noexcept nogil:
    cdef Item item
    db_item(call.items, &item)
    if call.out != NULL:
        buf_add(call.out, item.value, item.value_size)
