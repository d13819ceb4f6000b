# Whether a cell in a cluster may execute an operation: all its keys are in one slot, and the cell's map gives it that.
#
# The test runs where operations are applied. So giving a slot away is ordered like a write of all its keys.

cdef uint32_t db_declared_keys(const char *script, const char **first) noexcept nogil:
    # Return how many keys the words of OP_SCRIPT declare, and set the item of the first one.
    cdef Item name, item
    cdef int64_t count
    if db_op_count(script) <= 3:
        return 0
    first[0] = db_item(db_item(db_item(script + OP_BYTES, &name), &item), &item)
    if name.key[0] | 0x20 == c's' or name.key[1] | 0x20 == c'u':   # SCRIPT or FUNCTION, not EVAL or FCALL
        return 0
    if not integer_parse(item.key, item.key_size, &count) or count < 0:
        return 0
    return <uint32_t>u64_min(count, db_op_count(script) - 3)


cdef uint32_t db_slot_of_op(const char *op) noexcept nogil:
    # Return the slot of all keys of an operation, SLOT_NONE or SLOT_SEVERAL. Those that a script declares count, and
    # so does a shard channel.
    cdef uint32_t slot = SLOT_NONE, found, count, _
    cdef const char *part
    cdef const char *at
    cdef Parts parts
    cdef Item item
    db_parts(op, &parts)
    while parts.next != parts.end:
        part = db_next_part(&parts)
        at, count = part + OP_BYTES, db_part_keys(part)
        if db_op_code(part) == OP_PUBLISH:
            count = db_op_flags(part) & PUBLISH_SHARD
        elif db_op_code(part) == OP_SCRIPT:
            count = db_declared_keys(part, &at)
        for _ in range(count):
            at = db_item(at, &item)
            found = key_slot(item.key, item.key_size)
            if slot != SLOT_NONE and slot != found:
                return SLOT_SEVERAL
            slot = found
    return slot


cdef inline bint db_is_elsewhere(const Cluster *cluster, uint32_t slot) noexcept nogil:
    # Whether this is a slot that the cell does not serve.
    if cluster.owners == NULL or slot >= SLOTS_OF_CLUSTER:
        return False
    return cluster.owners[slot] != OWNER_SELF or cluster.record.is_suspended != 0


cdef Text db_owner(const Cluster *cluster, uint32_t slot) noexcept nogil:
    cdef uint32_t owner = cluster.owners[slot] & ~OWNER_AWAITED
    if owner < OWNER_FIRST or cluster.record.is_suspended:
        return text_of(b"", 0)
    return cluster_address(cluster, owner - OWNER_FIRST)


cdef void db_reply_owner(Buf *out, const char *code, const Cluster *cluster, uint32_t slot) noexcept nogil:
    # A session keeps GONE. After MOVED a client would repeat the number of its request.
    cdef Text owner = db_owner(cluster, slot)
    cdef char head[16]
    if out != NULL:
        buf_add(out, head, snprintf(head, sizeof(head), b"-%s %u ", code, slot))
        buf_add(out, owner.at, owner.size)
        buf_add(out, b"\r\n", 2)


cdef bint db_refuse_in_cluster(const Cluster *cluster, const char *op, Buf *out) noexcept nogil:
    # Reply with an error if a cell with a map does not execute this. A session decides for its request.
    cdef const char *error = NULL
    cdef uint32_t slot
    if db_op_code(op) == OP_SESSION:
        return False
    slot = db_slot_of_op(op)
    if slot == SLOT_SEVERAL:
        error = REPLY_ERR_CROSSSLOT
    elif db_is_elsewhere(cluster, slot):
        if db_owner(cluster, slot).size:
            db_reply_owner(out, b"MOVED", cluster, slot)
            return True
        error = REPLY_ERR_SUSPENDED if cluster.record.is_suspended else REPLY_ERR_UNSERVED
    elif db_op_has(op, SWAPS):
        error = REPLY_ERR_CLUSTER_SWAPDB
    elif db_op_has(op, ON_OTHER_KEYS):
        error = REPLY_ERR_CLUSTER_SORT
    elif cluster.record.phase in (PHASE_LOADING, PHASE_READY) and db_op_has(op, EMPTIES):
        error = REPLY_ERR_CLUSTER_FLUSH
    if error != NULL:
        reply_text(out, error)
    return error != NULL


cdef inline bint db_is_plainly_own(const Cluster *cluster, const char *op) noexcept nogil:
    # The usual case in fewer instructions: one key, which this cell serves, while no slot is being copied.
    return (
        ON_OWN_KEYS[db_op_code(op)] and db_op_count(op) == 1 and cluster.export == NULL
        and not cluster.record.is_suspended
        and cluster.owners[key_slot(op + OP_BYTES + ITEM_BYTES, xx_u32(op + OP_BYTES))] == OWNER_SELF)
