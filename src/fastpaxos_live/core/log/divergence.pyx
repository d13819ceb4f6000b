# Detection of log divergence: a follower compares its log hash, a hash over all chosen entries, with its master's.
#
# Logs diverge only after a disk has lost data and no replica noticed. A majority may then have chosen another entry at
# an instance that this replica knows as chosen, and this replica must stop.

cdef struct Divergence:
    uint32_t master        # whose log differs from this one; 0: there is none
    uint64_t instance      # the difference is at or before this instance
    uint64_t same_number   # of the master whose heartbeat was compared last, ...
    uint64_t same_sent     # ... and when it sent that (us); 0: the states differed
    HistoryRecord early    # of a heartbeat that came before its instance was applied, ...
    uint32_t early_master  # ... and its sender


cdef inline HistoryRecord paxos_history(Log *log) noexcept nogil:
    # Return the payload of a heartbeat.
    cdef HistoryRecord r
    r.instance = log.entries.applied
    r.hash = <uint32_t>log.entries.hash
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
    if paxos_is_indexed(log, r.instance) and paxos_place(log, r.instance).hash != r.hash:
        log.divergence.master = peer
        log.divergence.instance = r.instance
    elif r.state and r.instance == log.entries.applied:
        log.divergence.same_number = h.number
        log.divergence.same_sent = h.sent if log.host.hear_state(log.host.self, peer, r.state) else 0
    elif r.state and log.divergence.early.instance <= log.entries.applied < r.instance:
        log.divergence.early_master, log.divergence.early = peer, r


cdef inline void paxos_compare_late(Log *log) noexcept nogil:
    # Compare the states if a heartbeat has shown the master's after the instance that was just applied. Under a steady
    # load a distant follower may still lag at each heartbeat, and its snapshots wait for a comparison.
    if log.divergence.early.instance == log.entries.applied and log.divergence.early.hash == <uint32_t>log.entries.hash:
        log.host.hear_state(log.host.self, log.divergence.early_master, log.divergence.early.state)


cdef void paxos_differ(Log *log, uint32_t peer, uint64_t instance) noexcept nogil:
    # A peer sends no entries, since those up to this instance are others there. Only the master's history counts.
    cdef Acceptor *a = &log.machines.acceptor
    debug_expect(instance <= log.entries.applied, b"a history is compared that is not known here")
    if a.master == peer and log.now < a.until:
        log.divergence.master = peer
        log.divergence.instance = instance


cdef inline uint32_t log_other_history(Log *log, uint64_t *instance) noexcept nogil:
    instance[0] = log.divergence.instance
    return log.divergence.master
