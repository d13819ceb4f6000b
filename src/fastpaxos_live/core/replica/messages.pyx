# Messages go from the master to all peers, in numbered frames outside of the log (docs/internals/pushes.md).
#
# The reply to a read that has published waits for receipts.pyx. A message in a write is *logged*, and confirmed by its
# entry. arrivals.pyx has the receiving side.

cdef struct Messages:
    Receipts receipts
    Arrivals arrivals
    Client *reader        # whose read is running, or NULL
    bint is_asked         # a client of this replica gets the reply of the write that another master has logged
    Buf outbox            # messages for the peers, as operations
    uint64_t epoch        # the last one in which this replica has served
    uint64_t serial       # of the last frame that was sent in that epoch
    uint64_t read_serial  # of the last one with the message of a read
    uint64_t logged_at    # the instance of the last logged message
    uint64_t fetched_at   # when the other cells have had time for the last message
    uint64_t number       # of this master, at the last look
    uint64_t members_at   # the instance of its members, at the last look
    uint64_t remind_at    # when to repeat the serial number; 0: a peer may have none


cdef void messages_init(ReplicaState *replica) noexcept nogil:
    replica.dbs.publish, replica.dbs.publisher = messages_publish, replica


cdef void messages_free(Messages *m) noexcept nogil:
    buf_free(&m.outbox)
    buf_free(&m.arrivals.early)
    buf_free(&m.arrivals.logged)


cdef inline void messages_end_turn(ReplicaState *replica) noexcept nogil:
    # Send the messages: they go before the replies to their publishers, on one channel.
    cdef Messages *m = &replica.messages
    if db_unlikely(messages_has_new_reign(replica)):
        messages_follow_reign(replica)
    if buf_size(&m.outbox):
        messages_send(replica, False)
    if replica.now >= m.remind_at:
        messages_remind(replica, not m.remind_at)
        m.remind_at = replica.now + REMIND_US
    if m.receipts.owed_to:
        receipts_send(replica)


# Publishing.
cdef int64_t messages_publish(void *self, const char *op) noexcept nogil:
    # Send a message to all replicas, and return the number of its receivers.
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef bint is_logged = replica.messages.reader == NULL and not db_op_flags(op) & PUBLISH_RELAYED
    if is_logged and not replica_serving(replica):
        arrivals_keep(replica, op)   # the next epoch may have begun at the others
    else:
        messages_add(replica, op, is_logged)
    return pushes_count(replica, op)


cdef int64_t messages_take_logged(void *self, const char *op) noexcept nogil:
    # Do the same for a message of an entry that no client of this master waits for.
    cdef ReplicaState *replica = <ReplicaState *>self
    if replica_serving(replica):   # its batch has timed out
        messages_add(replica, op, True)
    elif replica.dbs.level >= LEVEL_RECEIPTS:   # an earlier entry is stored data, whose messages are long gone
        arrivals_keep(replica, op)
    return pushes_count(replica, op) if replica.messages.is_asked else 0


cdef void messages_add(ReplicaState *replica, const char *op, bint is_logged) noexcept nogil:
    cdef Messages *m = &replica.messages
    cdef Item item
    if replica.dbs.shared.epoch != m.epoch or messages_has_new_reign(replica):
        messages_follow_reign(replica)
    if buf_size(&m.outbox) >= MESSAGES_BYTES:
        messages_send(replica, is_logged and m.logged_at == log_applied(&replica.log))
    db_item(op + OP_BYTES, &item)
    db_op_add(&m.outbox, OP_PUBLISH, db_op_flags(op), 0, item.key, item.key_size, item.value, item.value_size)
    if is_logged:
        m.logged_at = log_applied(&replica.log)
    else:
        m.receipts.awaited = m.serial + 1
        if m.reader != NULL:
            m.read_serial = m.serial + 1
            m.reader.awaited_serial = m.read_serial if log_quorum(&replica.log) > 1 else 0
    if m.epoch == m.arrivals.newest.epoch:
        pushes_note_message(replica, op)
    if replica.dbs.shared.cluster.owners != NULL and not db_op_flags(op):
        pushes_note_relay(&replica.pushes, &item)
        m.fetched_at = replica.now + RELAY_US


cdef void messages_skip(ReplicaState *replica) noexcept nogil:
    # Leave out a serial number, so that each peer finds a gap, and close the subscribers here.
    cdef Messages *m = &replica.messages
    messages_follow_reign(replica)
    messages_send(replica, False)
    m.serial += 1
    m.receipts.awaited = m.serial
    messages_remind(replica, True)
    pushes_lose(&replica.pushes, LOST_BETWEEN_CELLS)


cdef inline bint messages_has_new_reign(ReplicaState *replica) noexcept nogil:
    cdef const Messages *m = &replica.messages
    cdef Log *log = &replica.log
    return (m.number != log_number(log) or m.members_at != log_members_instance(log)) and log_serving(log)


cdef void messages_follow_reign(ReplicaState *replica) noexcept nogil:
    cdef Messages *m = &replica.messages
    cdef Log *log = &replica.log
    cdef uint64_t epoch = replica.dbs.shared.epoch
    if epoch != m.epoch:
        messages_send(replica, False)
        m.epoch, m.serial, m.read_serial, m.logged_at, replica.pushes.relays = epoch, 0, 0, 0, 0
        receipts_begin_epoch(&m.receipts)
        if m.arrivals.newest.epoch < epoch:
            m.arrivals.newest = Serial(epoch, 0)
    if messages_has_new_reign(replica):
        m.number, m.members_at, m.remind_at = log_number(log), log_members_instance(log), 0
        receipts_begin_count(&m.receipts, m.number)


cdef bint messages_have_arrived(ReplicaState *replica) noexcept nogil:
    # Whether this master can hand over without a loss of its clients' messages.
    cdef const Messages *m = &replica.messages
    return replica.now >= m.fetched_at and receipts_is_taken_by_all(replica, m.read_serial)


# Frames.
cdef void messages_send(ReplicaState *replica, bint is_split) noexcept nogil:
    cdef Messages *m = &replica.messages
    if not buf_size(&m.outbox):
        return
    debug_expect(m.epoch > 0, b"messages must have an epoch")
    m.serial += 1
    messages_send_frame(replica, is_split)
    if not is_split:
        messages_note_position(replica)


cdef void messages_note_position(ReplicaState *replica) noexcept nogil:
    # Tell the driver where the messages stand: those of this master, or those that have arrived.
    cdef const Messages *m = &replica.messages
    if m.epoch != m.arrivals.newest.epoch:
        arrivals_note_position(replica)
    elif not buf_size(&m.outbox) and m.arrivals.missed_until <= m.logged_at:
        pushes_note_position(replica, Serial(m.epoch, m.serial), m.logged_at, 0)


cdef void messages_remind(ReplicaState *replica, bint is_news) noexcept nogil:
    # No later frame would show that the last ones were lost. A heartbeat can't: it overtakes them.
    cdef const Messages *m = &replica.messages
    debug_expect(not buf_size(&m.outbox), b"a reminder has no messages")
    if (m.serial or (is_news and m.receipts.number)) and m.epoch == m.arrivals.newest.epoch:
        messages_send_frame(replica, False)


cdef void messages_send_frame(ReplicaState *replica, bint is_split) noexcept nogil:
    cdef Messages *m = &replica.messages
    cdef Log *log = &replica.log
    cdef PublishedRecord record = PublishedRecord(m.receipts.awaited, m.logged_at - is_split, replica.pushes.relays)
    cdef Head h = log_head(log, PUBLISHED, m.epoch), copy
    cdef uint32_t peer
    h.instance, h.extra = m.serial, pushes_users_revision(replica)
    h.sent, h.commit, h.flags = m.receipts.number, log_applied(log), is_split
    buf_add(&m.outbox, &record, PUBLISHED_RECORD_BYTES)
    receipts_note_sent(replica, h.commit, m.epoch)
    for peer in range(1, REPLICAS_MAX + 1):
        if log_is_open(log, peer, 1):
            copy = h
            log_send(log, peer, 1, &copy, m.outbox.data + m.outbox.start, buf_size(&m.outbox))
    buf_trim(&m.outbox, IDLE_BYTES)


cdef bint messages_on_frame(
    ReplicaState *replica, uint32_t peer, const Head *h, const char *payload, size_t size
) noexcept nogil:
    # Take the messages of a master; return False if no replica sends such a frame.
    cdef PublishedRecord record
    cdef size_t end = size - PUBLISHED_RECORD_BYTES
    if not h.sent:   # from a former master that has missed the rise to LEVEL_RECEIPTS, and its epoch's end
        return True
    if size < PUBLISHED_RECORD_BYTES or not h.number or not db_are_sound(payload, end, PUBLISHES):
        return False
    memcpy(&record, payload + end, PUBLISHED_RECORD_BYTES)
    log_note_serial(&replica.log, h.sent, SerialRecord(h.number, record.awaited, h.commit))
    if record.awaited and (not end or record.awaited == h.instance):
        receipts_owe(&replica.messages.receipts, peer, h.sent, Serial(h.number, record.awaited))
    arrivals_add(replica, h, payload, size)
    return True


cdef bint messages_on_receipt(ReplicaState *replica, uint32_t peer, const Head *h, size_t size) noexcept nogil:
    # Take a RECEIPT; return False if no replica sends such a frame.
    if replica_serving(replica) and h.number == replica.messages.epoch == replica.dbs.shared.epoch:
        messages_follow_reign(replica)
        receipts_on_frame(replica, peer, h)
    return not size


cdef void messages_open_epoch(ReplicaState *replica, Serial last) noexcept nogil:
    # Apply the entry of an epoch. No earlier message after `last` was confirmed, unless that is zeroes.
    cdef const Messages *m = &replica.messages
    if replica.dbs.level >= LEVEL_RECEIPTS:   # no message precedes the first epoch of a new or raised cell
        arrivals_end_epoch(replica, last, m.receipts.number > 0 and m.epoch == m.arrivals.newest.epoch)
    arrivals_take_early(replica)
