# The limit for the memory of the store.
#
# The master refuses writes once the store exceeds it, before they get into the log. A value in the log has its effect
# on every replica, whatever the replica's limit is. The log and the clients have other limits, and do not count here:
# a client could delete nothing to make room there.

cdef const char *ERR_MEMORY = b"-OOM command not allowed when used memory > 'maxmemory'.\r\n"
cdef const char *ERR_EXEC_MEMORY = (
    b"-EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.\r\n")


cdef inline bint replica_exceeds(const ReplicaState *replica) noexcept nogil:
    # Whether the store exceeds the limit.
    return replica.dbs.shared.memory > replica.settings.memory_bytes_max


cdef bint replica_is_full(ReplicaState *replica) noexcept nogil:
    # The same, unless hidden keys are still to be removed: then there is soon more memory.
    cdef uint64_t due = db_next_deadline(&replica.dbs)
    return replica_exceeds(replica) and (due == 0 or due > replica.dbs.shared.time_ms)


cdef inline bint replica_may_fill(const ReplicaState *replica) noexcept nogil:
    # Whether the store does not exceed the limit, but may do so by far with the writes under way. They often need much
    # less: if they replace values, or do nothing. So further writes wait for their outcome.
    cdef uint64_t more = replica.flying_memory + replica.open.growth.memory, most = replica.settings.memory_bytes_max
    return not replica_exceeds(replica) and replica.dbs.shared.memory + more > most + most // GROWN_SHARE


cdef inline bint replica_lacks_memory(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether there is no memory for a client's write. A repetition needs none, and gets its first reply.
    return replica_exceeds(replica) and db_op_has(c.data.data, NEEDS_MEMORY) and not (
        db_is_settled(&replica.dbs, c.data.data))


cdef bint replica_refuse_memory(ReplicaState *replica, Client *c) noexcept nogil:
    # Refuse a client's write. Return False if that has to wait.
    cdef const char *text = ERR_EXEC_MEMORY if client_is_exec(c) else ERR_MEMORY
    cdef bint done
    debug_expect(replica_exceeds(replica), b"a write is refused for which there is memory")
    if not replica_is_full(replica):
        replica.open.force = True   # each value removes some of the hidden keys
        return replica_wait_for_room(replica, c)
    done = replica_refuse(replica, c, text)
    replica.refused_memory += done
    return done


cdef void replica_weigh_flights(ReplicaState *replica) noexcept nogil:
    # Account for the values in flight, which have changed.
    cdef Growths growths
    cdef uint32_t i
    replica_growths(replica, &growths)
    expect(growths.count > 0, b"there is no open batch")
    replica.flying_memory = 0
    for i in range(growths.count - 1):
        replica.flying_memory += growths.items[i].memory


cdef inline uint64_t replica_memory_used(const ReplicaState *replica) noexcept nogil:
    return replica.dbs.shared.memory + log_memory(&replica.log) + replica.clients_bytes


cdef dict replica_memory(const ReplicaState *replica):
    cdef uint64_t used = replica_memory_used(replica), limit = replica.settings.memory_bytes_max
    return {
        "used": used,
        "peak": u64_max(replica.memory_peak, used),
        "store": replica.dbs.shared.memory,
        "entries": replica.dbs.shared.memory - db_tables_memory(&replica.dbs),
        "log": log_memory(&replica.log),
        "clients": replica.clients_bytes,
        "limit": limit if limit < <uint64_t>INSTANCE_MAX else 0,
        "refused": replica.refused_memory,
    }
