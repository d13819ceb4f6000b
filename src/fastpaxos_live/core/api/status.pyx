# The status and the counters of a replica, as Python dictionaries.

cdef str resp_command_name(uint16_t command):
    cdef RespName *name
    if not command:
        return ""
    name = &resp_commands[command - 1].name
    return (<char *>name)[:sizeof(RespName)].rstrip(b"\0").lower().decode()


cdef dict replica_status(ReplicaState *replica):
    cdef LogStatus seen
    cdef bint serving = replica_serving(replica)
    cdef uint32_t me = replica.settings.log.replica, id
    log_status(&replica.log, &seen)
    ids = range(1, replica.settings.log.replicas + 1)
    databases = db_sizes(&replica.dbs)
    return {
        "role": "master" if serving else "candidate" if log_candidate(&replica.log) else "replica",
        "serving": bool(serving),
        "master": log_master(&replica.log),
        "last_master": replica.last_master,
        "sequence_number": seen.number,
        "epoch": replica.dbs.shared.epoch,
        "instance_committed": seen.chosen,
        "instance_applied": log_applied(&replica.log),
        "lease_us_left": log_lease_left(&replica.log),
        "granted_us": seen.granted_us,
        "voting": bool(seen.voting),
        "incarnation": seen.incarnation,
        "quorum": log_quorum(&replica.log),
        "heard": [id for id in ids if seen.heard[id]],
        "lagging": [id for id in ids if seen.heard[id] and seen.lags[id]],
        "followers": {id: (seen.acked[id], seen.silent_us[id]) for id in ids if serving and id != me},
        "linked": [id for id in ids if seen.linked[id]],
        "databases": databases,
        "keys": sum([keys for keys, _ in databases.values()]),
        "keys_expiring": sum([expiring for _, expiring in databases.values()]),
        "sessions": db_size(replica.dbs.of[SESSIONS_AT]),
        "state_sum": db_state_sum(&replica.dbs),
        "operations": replica.operations,
        "apply_work": replica.dbs.handled,
        "reads": replica.reads,
        "clients": replica.clients_count,
        "log_position": seen.position,
        "log_begins": log_begins(&replica.log),
        "snapshot_kept_percent": db_kept_percent(&replica.dbs),
        "disk_full": bool(seen.disk_full),
        "time_ms": replica.time_ms,
        "promised": seen.promised,
        "elections": replica.elections,
        "clock_refused_ms": replica.clock.refused_ms,
        "disk_stalled_ms": seen.disk_stalled_us // 1000,
        "disk_sync_us": seen.disk_sync_us,
    }


cdef dict replica_counts(ReplicaState *replica):
    cdef Counts *n = &replica.counts
    cdef uint16_t i
    calls, rejected, failed = {}, {}, {}
    for i in range(RESP_ROWS + 1):
        if n.calls[i]:
            calls[resp_command_name(i)] = n.calls[i]
        if n.rejected[i]:
            rejected[resp_command_name(i)] = n.rejected[i]
        if n.failed[i]:
            failed[resp_command_name(i)] = n.failed[i]
    return {
        "requests": n.requests,
        "requests_per_s": n.rate,
        "calls": calls,
        "rejected": rejected,
        "failed": failed,
        "errors": {COUNTED_ERRORS[i].decode(): n.errors[i] for i in range(ERROR_CODES) if n.errors[i]},
        "hits": replica.dbs.shared.hits,
        "misses": replica.dbs.shared.misses,
        "changes": replica.dbs.shared.changes,
        "expired": n.expired,
        "bytes_in": n.bytes_in,
        "bytes_out": n.bytes_out,
    }


cdef dict replica_checks(ReplicaState *replica):
    cdef Comparing *c = &replica.comparing
    return {
        "sweeps": c.scrubber.sweeps,
        "entries": c.scrubber.entries,
        "compared": c.equal,
        "doubted": c.doubted,
        "same_us": c.same_at,
    }
