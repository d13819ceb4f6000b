# The parts of `interfaces.ReplicaCluster` that make Python objects.

cdef object cluster_state(ReplicaState *replica):
    cdef const Shared *shared = &replica.dbs.shared
    cdef const ClusterRecord *record = &shared.cluster.record
    cdef const Export *export = shared.cluster.export
    return new_record(interfaces.ClusterState, (
        record.steps, record.phase, bool(record.is_suspended), u64_max(record.epoch, shared.epoch), db_stamp(shared),
        shared.time_ms, replica_master_ms(replica), export != NULL and not export.is_broken,
        export.queued_bytes if export != NULL else 0,
        shared.kept_bytes if cluster_is_copying(&shared.cluster) else 0, bool(shared.is_time_held)))


cdef tuple cluster_step_export(Databases *all):
    if not cluster_is_copying(&all.shared.cluster):
        return SNAPSHOT_LAST, 0, 0, 0, b""
    step = db_next_chunk(all)
    if step[0] != SNAPSHOT_MORE:
        db_end_copy(all)
    return step


cdef bytes cluster_take_writes(Export *export, uint64_t bytes_max):
    cdef uint64_t cost = 0
    cdef size_t size, one
    cdef const char *first
    cdef WriteRecord record
    cdef list parts = []
    while export != NULL and export.first != NULL and cost < bytes_max:
        first, size = export.first.writes.data + export.first.writes.start, 0
        while size < buf_size(&export.first.writes) and cost < bytes_max:
            memcpy(&record, first + size, WRITE_BYTES)
            one = WRITE_BYTES + db_op_size(first + size + WRITE_BYTES)
            size += one
            cost += one + record.work
        parts.append(first[:size])
        export_take(export, size)
    return b"".join(parts)


cdef tuple cluster_foreign_keys(Store *s, uint64_t cursor):
    cdef Buf items
    memset(&items, 0, sizeof(items))
    cursor = db_foreign_keys(s, cursor, &items)
    try:
        return cursor, items.data[:items.end] if items.end else b""
    finally:
        buf_free(&items)


cdef void cluster_publish(ReplicaState *replica, bytes channel, bytes message):
    cdef Buf op
    if replica_serving(replica):
        memset(&op, 0, sizeof(op))
        db_op_add(&op, OP_PUBLISH, PUBLISH_RELAYED, 0, channel, len(channel), message, len(message))
        messages_publish(replica, op.data)
        buf_free(&op)
