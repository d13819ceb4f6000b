# The history: a hash over all chosen values, in order. A follower compares its own with its master's.
#
# Two histories differ only after a disk has forgotten something and no replica noticed. Then a majority may have chosen
# another value where this replica knows a chosen one, and it must not go on.

cdef inline uint32_t paxos_extend(Log *log, uint64_t checksum) noexcept nogil:
    # Add the value applied next; return the hash up to there.
    log.history = extend_log_hash(log.history, checksum)
    return <uint32_t>log.history


cdef inline uint32_t paxos_history_at(Log *log, uint64_t instance) noexcept nogil:
    # Return the hash over all values up to an applied instance that the log has, or the one before.
    return log.begins_history if instance == log.begins else paxos_place(log, instance).history


cdef inline HistoryRecord paxos_history(Log *log) noexcept nogil:
    # Return the payload of a heartbeat.
    cdef HistoryRecord r
    r.instance = log.applied
    r.hash = <uint32_t>log.history
    r.state = log.host.show_state(log.host.self)
    return r


cdef void paxos_compare(Log *log, uint32_t peer, const Head *h, const char *payload) noexcept nogil:
    # Compare this history with that of the newest master, as far as this replica has applied it. If both have applied
    # the same, the layer above compares the states. An older master is not compared: it will follow the newest one, and
    # then find the difference itself.
    cdef HistoryRecord r
    if h.length < HEADER_BYTES + HISTORY_BYTES or h.number < log.machines.acceptor.promised:
        return
    debug_expect(0 < peer <= log.replicas and peer != log.me, b"a history is compared with no other replica's")
    memcpy(&r, payload, HISTORY_BYTES)
    if log.begins < r.instance <= log.applied and paxos_place(log, r.instance).history != r.hash:
        log.other_master = peer
        log.other_until = r.instance
    elif r.state and r.instance == log.applied:
        log.same_number = h.number
        log.same_sent = h.sent if log.host.hear_state(log.host.self, peer, r.state) else 0
    elif r.state and log.shown.instance <= log.applied < r.instance:
        log.shown_master, log.shown = peer, r


cdef inline void paxos_compare_late(Log *log) noexcept nogil:
    # Compare the states if a heartbeat has shown the master's after the instance that was just applied. Under a steady
    # load a distant follower may still lag at each heartbeat, and its snapshots wait for a comparison.
    if log.shown.instance == log.applied and log.shown.hash == <uint32_t>log.history:
        log.host.hear_state(log.host.self, log.shown_master, log.shown.state)


cdef void paxos_differ(Log *log, uint32_t peer, uint64_t instance) noexcept nogil:
    # A peer sends no entries, since those up to this instance are others there. Only the master's history counts.
    cdef Acceptor *a = &log.machines.acceptor
    debug_expect(instance <= log.applied, b"a history is compared that is not known here")
    if a.master == peer and log.now < a.until:
        log.other_master = peer
        log.other_until = instance


cdef inline uint64_t log_history(Log *log) noexcept nogil:
    # Return the hash over all values applied.
    return log.history


cdef bint log_leads_to(Log *log, uint64_t instance, uint64_t history) noexcept nogil:
    # Whether that was the hash when this instance was applied.
    return log.begins <= instance <= log.applied and paxos_history_at(log, instance) == <uint32_t>history


cdef inline uint32_t log_other_history(Log *log, uint64_t *instance) noexcept nogil:
    instance[0] = log.other_until
    return log.other_master
