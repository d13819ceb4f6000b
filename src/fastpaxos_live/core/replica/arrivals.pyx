# The messages of other masters: each is taken once and in order, or the subscribers are closed.
#
# Within an epoch they come in numbered frames. The entry of the next epoch says how many of those a replica must have
# had, and it takes the rest of the logged messages from their entries (docs/internals/pushes.md).

cdef struct Arrivals:
    Serial newest           # of the newest frame that was taken
    uint64_t sent_until     # `logged` of that frame
    uint64_t relays         # of that frame
    bint is_split           # it may have only some messages of the next entry
    Buf early               # frames of epochs that have not begun here
    Buf logged              # messages of applied entries that no frame has brought yet: a u64 instance, an operation
    uint64_t dropped_until  # the last instance with such a message that did not fit
    uint64_t missed_until   # the last one with such a message that nobody wanted
    Serial last_relay       # see interfaces.MessageState


cdef inline bint arrivals_is_wanted(const ReplicaState *replica) noexcept nogil:
    return replica.pushes.has_subscribers or replica.dbs.shared.cluster.owners != NULL


# Frames.
cdef void arrivals_add(ReplicaState *replica, const Head *h, const char *payload, size_t size) noexcept nogil:
    # Take a valid frame, now or when its epoch begins: until then the log may have earlier messages.
    cdef Arrivals *a = &replica.messages.arrivals
    debug_expect(h.length == HEADER_BYTES + size, b"a frame must have its length")
    if h.number > u64_max(replica.dbs.shared.epoch, a.newest.epoch) and arrivals_is_wanted(replica):
        if buf_size(&a.early) + h.length <= HELD_BYTES_MAX:
            buf_add(&a.early, h, HEADER_BYTES)
            buf_add(&a.early, payload, size)
            return
        buf_trim(&a.early, 0)
        pushes_lose(&replica.pushes, LOST_ON_THE_WAY)
    arrivals_take(replica, h, payload, size)


cdef void arrivals_take(ReplicaState *replica, const Head *h, const char *payload, size_t size) noexcept nogil:
    cdef Arrivals *a = &replica.messages.arrivals
    cdef Serial serial = Serial(h.number, h.instance)
    cdef PublishedRecord record
    size -= PUBLISHED_RECORD_BYTES
    if arrivals_shows_gap(a, h, size):
        pushes_lose(&replica.pushes, LOST_ON_THE_WAY)
    if serial_is_before(serial, a.newest):   # it is late, and its publishers may have gone on
        return
    memcpy(&record, payload + size, PUBLISHED_RECORD_BYTES)
    if serial.epoch > a.newest.epoch:
        a.last_relay = Serial(serial.epoch - 1, INSTANCE_MAX)
    a.sent_until, a.relays, a.is_split = record.logged, record.relays, h.flags != 0
    while buf_size(&a.logged) and xx_u64(a.logged.data + a.logged.start) <= record.logged:
        buf_take(&a.logged, sizeof(uint64_t) + db_op_size(a.logged.data + a.logged.start + sizeof(uint64_t)))
    buf_rest(&a.logged, IDLE_BYTES)
    if serial_is_before(a.newest, serial):
        a.newest = serial
        pushes_take(replica, h.extra, payload, size)
    arrivals_note_position(replica)


cdef inline void arrivals_note_position(ReplicaState *replica) noexcept nogil:
    # Tell the driver where the messages stand, unless an entry's are incomplete, or could become so.
    cdef const Arrivals *a = &replica.messages.arrivals
    if not a.is_split and a.missed_until <= a.sent_until:
        pushes_note_position(replica, a.newest, a.sent_until, 0)


cdef bint arrivals_shows_gap(const Arrivals *a, const Head *h, size_t size) noexcept nogil:
    if h.number < a.newest.epoch:   # the end of its epoch has dealt with it
        return False
    return h.instance > (a.newest.number if h.number == a.newest.epoch else 0) + (size > 0)


# Entries.
cdef void arrivals_keep(ReplicaState *replica, const char *op) noexcept nogil:
    # Keep a message of the entry that is being applied, until a frame brings it.
    cdef Arrivals *a = &replica.messages.arrivals
    cdef uint64_t instance = log_applied(&replica.log)
    debug_expect(db_op_code(op) == OP_PUBLISH, b"only a message is kept")
    if instance <= a.sent_until or a.newest.epoch > replica.dbs.shared.epoch:
        return
    if not arrivals_is_wanted(replica):
        a.missed_until = instance
    elif buf_size(&a.logged) + sizeof(instance) + db_op_size(op) > HELD_BYTES_MAX:
        a.dropped_until = instance
    else:
        buf_add(&a.logged, &instance, sizeof(instance))
        buf_add(&a.logged, op, db_op_size(op))


cdef void arrivals_end_epoch(ReplicaState *replica, Serial last, bint was_master) noexcept nogil:
    # End the epoch before the one that begins now; see messages_open_epoch.
    cdef Arrivals *a = &replica.messages.arrivals
    cdef uint64_t epoch = replica.dbs.shared.epoch
    cdef bint has_frames = was_master or (last.epoch > 0 and not serial_is_before(a.newest, last))
    if a.newest.epoch < epoch:
        if has_frames and not a.is_split and a.dropped_until <= a.sent_until:
            arrivals_take_logged(replica, replica.pushes.relays if was_master else a.relays, was_master)
        else:
            arrivals_miss_epoch(replica)
        a.newest, a.sent_until, a.relays, a.is_split = Serial(epoch, 0), 0, 0, False
    buf_trim(&a.logged, 0)
    a.dropped_until = a.missed_until = 0
    arrivals_note_position(replica)


cdef void arrivals_take_early(ReplicaState *replica) noexcept nogil:
    cdef Arrivals *a = &replica.messages.arrivals
    cdef Head h
    while buf_size(&a.early):
        memcpy(&h, a.early.data + a.early.start, HEADER_BYTES)
        if h.number > replica.dbs.shared.epoch:
            return
        expect(h.length <= buf_size(&a.early), b"a frame waits as a whole")
        arrivals_take(replica, &h, a.early.data + a.early.start + HEADER_BYTES, h.length - HEADER_BYTES)
        buf_take(&a.early, h.length)
    buf_trim(&a.early, 0)


cdef void arrivals_take_logged(ReplicaState *replica, uint64_t relays, bint was_master) noexcept nogil:
    # A subscriber of another replica may have had some of these in frames, which one of a former master can't.
    cdef Arrivals *a = &replica.messages.arrivals
    cdef bint is_marked = not was_master and a.missed_until <= a.sent_until
    cdef uint64_t last = a.sent_until
    cdef const char *op
    while buf_size(&a.logged):
        if is_marked and xx_u64(a.logged.data + a.logged.start) != last:
            pushes_note_position(replica, a.newest, last, POSITION_TAIL)
        last = xx_u64(a.logged.data + a.logged.start)
        op = a.logged.data + a.logged.start + sizeof(uint64_t)
        pushes_note_message(replica, op)
        relays += not db_op_flags(op) and replica.dbs.shared.cluster.owners != NULL
        buf_take(&a.logged, sizeof(uint64_t) + db_op_size(op))
    if is_marked:
        pushes_note_position(replica, a.newest, last, POSITION_TAIL)
    if relays:
        a.last_relay = Serial(a.newest.epoch, relays)


cdef void arrivals_miss_epoch(ReplicaState *replica) noexcept nogil:
    replica.messages.arrivals.last_relay = Serial(replica.dbs.shared.epoch - 1, INSTANCE_MAX)
    if log_quorum(&replica.log) > 1 or not log_incarnation(&replica.log):
        pushes_lose(&replica.pushes, LOST_WITH_MASTER)   # else the last master was gone when this one started
