# Rewrites the tests of watched keys, so that EXEC does not fail because of other keys.
#
# The test of a watched key that did not exist fails if a key in the same hash bucket was created after the write that
# the test names (store/created.pyx). The master knows more: whether this very key was created so far, and which writes
# are under way before the transaction. So it names a later write in the test, and other keys don't matter.
# docs/internals/protocol.md, "Transactions", has the argument.

cdef void batch_index(Batch *b, const Buf *value, size_t end, uint64_t seed) noexcept nogil:
    # Note which keys the writes of a batch name, in the first `end` bytes of its log entry. Each is read only once.
    cdef Parts parts
    cdef Item item
    cdef const char *part
    cdef const char *at
    cdef uint32_t _
    expect(end <= buf_size(value), b"indexed bytes must be within the log entry")
    while VALUE_BYTES + b.indexed < end:
        at = value.data + value.start + VALUE_BYTES + b.indexed
        b.indexed += db_op_size(at)
        db_parts(at, &parts)
        part = db_next_part(&parts)
        while part != NULL:
            at = part + OP_BYTES
            for _ in range(0 if READS[db_op_code(part)] else db_op_count(part)):
                at = db_item(at, &item)
                hashes_put(&b.written, created_hash(item.key, item.key_size, 0), 1, seed)
            part = db_next_part(&parts)


cdef bint watch_index(ReplicaState *replica, size_t end) noexcept nogil:
    # Index all writes under way, up to `end` in the open batch. Return False if they may create keys that they don't
    # name, or their batch has timed out.
    cdef uint64_t seed = replica.settings.hash_seed, instance
    cdef const Buf *value
    cdef ValueHead head
    cdef Batch *b
    for instance in range(log_applied(&replica.log) + 1, log_proposed(&replica.log) + 1):
        value = log_value(&replica.log, instance)
        memcpy(&head, value.data + value.start, VALUE_BYTES)
        if not head.count:
            continue
        b = replica.in_flight[instance % SLOTS]
        if b == NULL or b.checksum != head.checksum or b.growth.swaps:
            return False
        batch_index(b, value, buf_size(value), seed)
    batch_index(replica.open, &replica.open.body, end, seed)
    return not replica.open.growth.swaps


cdef bint watch_is_written(ReplicaState *replica, const char *test) noexcept nogil:
    # Whether one of these writes names the key of a test, in any database.
    cdef uint64_t hash, instance
    cdef const Batch *b
    cdef Item item
    db_item(test + OP_BYTES, &item)
    hash = created_hash(item.key, item.key_size, 0)
    for instance in range(log_applied(&replica.log) + 1, log_proposed(&replica.log) + 1):
        b = replica.in_flight[instance % SLOTS]
        if b != NULL and hashes_get(&b.written, hash):
            return True
    return hashes_get(&replica.open.written, hash) != 0


cdef void watch_renew(ReplicaState *replica, char *transaction, size_t end, bint at_once) noexcept nogil:
    # Rewrite the tests of a transaction that runs at once, or else has just entered a batch: after no other writes
    # than those in flight and those in the first `end` bytes of the open batch. The result is valid nowhere else.
    cdef char *test = <char *>db_request(transaction) + OP_BYTES + ITEM_BYTES
    cdef int64_t since
    cdef bint indexed = False
    cdef uint32_t _
    debug_expect(replica_serving(replica), b"only the master rewrites the tests of watched keys")
    for _ in range(db_op_counted(db_op_arg(db_request(transaction)), 0)):
        if db_stayed_missing(&replica.dbs, test):
            since = <int64_t>db_stamp(&replica.dbs.shared)
            if not at_once:
                if not indexed and not watch_index(replica, end):
                    return
                indexed = True
                if not watch_is_written(replica, test):
                    since = INTEGER_MAX
            memcpy(test + OPERATION_ARG_AT, &since, sizeof(since))
        test += db_op_size(test)
