# The stage of a request in a cell of a cluster, and the steps that the master's host adds to its batches.
#
# Most requests skip this stage, since their slot is tested where they are applied (commands/ownership.pyx). It is for
# those that are never applied, WATCH and scripts, and for the moments in which a move or a restore holds requests up.

cdef enum:
    GOES_ON = -1  # a request, after this stage. Otherwise the result says whether it is done

cdef struct Clustering:
    bint is_alert      # all requests about data must pass clustering_admit
    bint needs_map     # see interfaces.Config
    bint holds_writes  # for the end of a move
    Buf steps          # for the next batch
    Buf error          # the last one of clustering_refusal

cdef uint8_t ONLY_STEPS[256]
ONLY_STEPS[OP_CLUSTER] = 1


cdef const char *clustering_outage(const ReplicaState *replica) noexcept nogil:
    if replica.dbs.shared.cluster.owners == NULL:
        return REPLY_ERR_UNSERVED if replica.clustering.needs_map else NULL
    return REPLY_ERR_SUSPENDED if replica.dbs.shared.cluster.record.is_suspended else NULL


cdef void clustering_review(ReplicaState *replica) noexcept nogil:
    # Run this when the map, the phase or `holds_writes` may have changed.
    cdef bint is_ready = replica.dbs.shared.cluster.record.phase == PHASE_READY
    replica.clustering.is_alert = replica.clustering.holds_writes or is_ready or clustering_outage(replica) != NULL


cdef int clustering_admit(ReplicaState *replica, Client *c) noexcept nogil:
    # Take a request at the master.
    cdef const Cluster *cluster = &replica.dbs.shared.cluster
    cdef uint32_t slot = db_slot_of_op(request_op(c))
    cdef bint is_ready = cluster.record.phase == PHASE_READY and cluster.owners != NULL and slot < SLOTS_OF_CLUSTER
    if slot != SLOT_NONE and clustering_outage(replica) != NULL:
        return replica_refuse(replica, c, clustering_outage(replica))
    if is_ready and cluster.owners[slot] & OWNER_AWAITED:
        return replica_wait(replica, c)   # its owner may send it here already, and some clients follow few redirections
    return replica_wait(replica, c) if replica.clustering.holds_writes and c.request.kind == RESP_WRITE else GOES_ON


cdef bint clustering_holds_time(ReplicaState *replica) noexcept nogil:
    # Whether no entry may be made just to advance the log time: it would remove fields, which is a write.
    return replica.clustering.holds_writes and db_has_due_fields(&replica.dbs, replica_master_ms(replica))


cdef int clustering_test(ReplicaState *replica, Client *c) noexcept nogil:
    # Take a request that the log will not have as it is.
    cdef const Cluster *cluster = &replica.dbs.shared.cluster
    cdef const char *op = request_op(c)
    cdef const char *error
    cdef Buf reply, write
    cdef Item item
    debug_expect(replica_serving(replica), b"only a master names another cell")
    if cluster.owners == NULL or db_op_code(op) != OP_SESSION:
        error = clustering_refusal(replica, op, NULL)
        return GOES_ON if error == NULL else replica_refuse(replica, c, error)
    db_item(op + OP_BYTES, &item)
    buf_clear(&replica.clustering.error)
    if clustering_is_foreign(replica, item.value):
        db_reply_owner(&replica.clustering.error, b"GONE", cluster, db_slot_of_op(item.value))
    elif not db_refuse_in_cluster(cluster, item.value, &replica.clustering.error):
        return GOES_ON
    memset(&reply, 0, sizeof(reply))
    memset(&write, 0, sizeof(write))
    db_op_add(&reply, OP_REPLY, 0, 0, b"", 0, replica.clustering.error.data, <uint32_t>replica.clustering.error.end)
    db_op_add(
        &write, OP_SESSION, db_op_flags(op), db_op_arg(op), item.key, item.key_size, reply.data, <uint32_t>reply.end)
    buf_clear(&c.request.data)
    buf_add(&c.request.data, write.data, write.end)
    buf_free(&reply)
    buf_free(&write)
    c.request.needs &= ~(NEEDS_SCRIPT | NEEDS_COPIES | NEEDS_LONG_STEP)
    return admit_write(replica, c)


cdef const char *clustering_refusal(ReplicaState *replica, const char *op, const char *otherwise) noexcept nogil:
    # Return the error that an operation would get if it were applied now. It is valid until the next call.
    cdef Buf *error = &replica.clustering.error
    if replica.dbs.shared.cluster.owners == NULL:
        return otherwise
    buf_clear(error)
    if not db_refuse_in_cluster(&replica.dbs.shared.cluster, op, error):
        return otherwise
    buf_add(error, b"", 1)
    return error.data


cdef inline bint clustering_is_foreign(const ReplicaState *replica, const char *op) noexcept nogil:
    # Whether the keys of an operation are another cell's.
    cdef const Cluster *cluster = &replica.dbs.shared.cluster
    return cluster.owners != NULL and db_is_elsewhere(cluster, db_slot_of_op(op))


cdef inline const char *clustering_bar(ReplicaState *replica, const char *op) noexcept nogil:
    # Return the error for a command of a script, or NULL. After MOVED a client would run the script again.
    cdef const Cluster *cluster = &replica.dbs.shared.cluster
    if cluster.owners == NULL:
        return REPLY_ERR_SCRIPT_SLOT if replica.clustering.needs_map and db_slot_of_op(op) != SLOT_NONE else NULL
    if db_is_plainly_own(cluster, op):
        return NULL
    return REPLY_ERR_SCRIPT_SLOT if clustering_is_foreign(replica, op) else clustering_refusal(replica, op, NULL)


# Steps.
cdef bint clustering_propose(ReplicaState *replica, const char *steps, size_t size) noexcept nogil:
    # Return False if these are no steps.
    if not db_are_sound(steps, size, ONLY_STEPS):
        return False
    if replica_serving(replica):
        buf_add(&replica.clustering.steps, steps, size)
    return True


cdef void clustering_propose_offset(ReplicaState *replica, int64_t offset_ms) noexcept nogil:
    cdef Buf *steps = &replica.clustering.steps
    if replica_serving(replica) and not steps.end:
        buf_reserve(steps, OP_BYTES)
        db_op_header(steps.data, OP_BYTES, 0, offset_ms, OP_CLOCK, 0)
        steps.end = OP_BYTES


cdef void clustering_on_role(ReplicaState *replica) noexcept nogil:
    debug_expect(not (replica_serving(replica) and replica.clustering.steps.end), b"no step outlives its mastership")
    if replica.dbs.shared.cluster.owners != NULL:
        pushes_note_cluster(replica)
    if not replica_serving(replica):
        buf_free(&replica.clustering.steps)
        replica.clustering.holds_writes = False
        clustering_review(replica)


cdef inline size_t clustering_due_bytes(ReplicaState *replica, const Batch *b) noexcept nogil:
    # Return the size of the steps, if they can end this batch.
    cdef size_t size = buf_size(&replica.clustering.steps), counted
    if not size or log_is_paused(&replica.log) or log_full(&replica.log, batch_size(b) + size):
        return 0
    # A large value can't wait for an empty batch: under steady writes there is none.
    counted = u64_min(size, PARTS_BYTES_MAX // 2)
    return 0 if b.count and buf_size(&b.body) - VALUE_BYTES + counted > PARTS_BYTES_MAX else size


cdef void clustering_add_steps(ReplicaState *replica, Batch *b) noexcept nogil:
    # End a batch that is being sealed with the steps. So no script in it has run on an older map.
    cdef Buf *steps = &replica.clustering.steps
    cdef size_t at = 0
    expect(not b.steps, b"a batch gets steps once, when it is sealed")
    buf_add(&b.body, steps.data, steps.end)
    while at < steps.end:
        at += db_op_size(steps.data + at)
        b.steps += 1
    b.count += b.steps
    buf_free(steps)
