# Receipts: a message that is in no log entry is confirmed once a majority knows its serial number.
#
# A receipt counts if its sender had promised just the master's number. Each later promise of that replica then names
# the serial number (log/serials.pyx). docs/internals/pushes.md has the argument.

cdef struct Serial:
    uint64_t epoch
    uint64_t number  # of a frame with messages, within that epoch

cdef struct Receipts:
    uint64_t number                     # at which it has served last
    # Serial numbers of that epoch.
    uint64_t awaited                    # of the last frame that needs receipts; it may not have left yet
    uint64_t confirmed                  # of the last one that has them
    uint64_t taken[REPLICAS_MAX + 1]    # by replica: of its last receipt
    uint64_t counted[REPLICAS_MAX + 1]  # the same for the receipts that count
    # The receipt that this replica owes.
    uint32_t owed_to                    # a master; 0: there is none
    uint64_t owed_at                    # the number of that master
    Serial owed
    bint is_announced                   # a receipt that does not count has gone ahead of that one


cdef inline bint serial_is_before(Serial one, Serial other) noexcept nogil:
    return one.epoch < other.epoch or (one.epoch == other.epoch and one.number < other.number)


# At the master.
cdef void receipts_begin_epoch(Receipts *r) noexcept nogil:
    r.awaited = r.confirmed = 0
    memset(r.taken, 0, sizeof(r.taken))


cdef void receipts_begin_count(Receipts *r, uint64_t number) noexcept nogil:
    # Count only new receipts: the master has another number, or other members.
    r.number = number
    memset(r.counted, 0, sizeof(r.counted))


cdef void receipts_note_sent(ReplicaState *replica, uint64_t applied, uint64_t epoch) noexcept nogil:
    # Note that all frames up to `awaited` have left.
    cdef uint64_t awaited = replica.messages.receipts.awaited
    log_note_serial(&replica.log, log_promised(&replica.log), SerialRecord(epoch, awaited, applied))
    receipts_count(replica, replica.settings.log.replica, awaited)


cdef void receipts_on_frame(ReplicaState *replica, uint32_t peer, const Head *h) noexcept nogil:
    # Take a receipt for this master's epoch.
    cdef Receipts *r = &replica.messages.receipts
    cdef uint64_t serial = u64_min(h.instance, r.awaited)
    cdef uint32_t partners = h.extra & ((2 << REPLICAS_MAX) - 1)
    r.taken[peer] = u64_max(r.taken[peer], serial)
    if h.sent == r.number and log_counts_vote(&replica.log, peer, h.incarnation):
        if partners:
            log_note_partners(&replica.log, peer, partners)
        receipts_count(replica, peer, serial)


cdef void receipts_count(ReplicaState *replica, uint32_t id, uint64_t serial) noexcept nogil:
    cdef Receipts *r = &replica.messages.receipts
    debug_expect(serial <= r.awaited, b"only an awaited frame has receipts")
    r.counted[id] = u64_max(r.counted[id], serial)
    if serial > r.confirmed:
        r.confirmed = u64_max(r.confirmed, log_reached_by_majority(&replica.log, r.counted))


cdef bint receipts_is_taken_by_all(ReplicaState *replica, uint64_t serial) noexcept nogil:
    # Whether each peer that is heard has had this frame, or found a gap.
    cdef uint32_t id
    for id in range(1, log_replicas(&replica.log) + 1):
        if id != replica.settings.log.replica and replica.messages.receipts.taken[id] < serial:
            if log_is_heard(&replica.log, id):
                return False
    return True


# At the others.
cdef void receipts_owe(Receipts *r, uint32_t peer, uint64_t number, Serial serial) noexcept nogil:
    if not r.owed_to or not serial_is_before(serial, r.owed):
        r.owed_to, r.owed_at, r.owed, r.is_announced = peer, number, serial, False


cdef void receipts_send(ReplicaState *replica) noexcept nogil:
    # Send the receipt that is owed. A voter's is sent again once it has the promise with which it counts.
    cdef Receipts *r = &replica.messages.receipts
    cdef Head h = log_head(&replica.log, RECEIPT, r.owed.epoch)
    cdef bint is_final
    debug_expect(r.owed_to > 0, b"a receipt must have a receiver")
    h.instance, h.sent, h.extra = r.owed.number, log_durable_promise(&replica.log), log_partners(&replica.log)
    is_final = h.sent >= r.owed_at or not log_incarnation(&replica.log)
    if is_final or not r.is_announced:   # a hand-over must not wait for this replica's disk
        log_send(&replica.log, r.owed_to, 1, &h, NULL, 0)
    r.owed_to, r.is_announced = 0 if is_final else r.owed_to, True
