# Pushes, and the notices from which the driver makes them (docs/internals/pushes.md).
#
# Messages, changes and the operations of tracked connections reach the driver in one queue, in the order in which they
# happened here. messages.pyx brings the messages here.

cdef struct HeldMessages:  # their operations follow
    uint64_t revision      # of the users, which they await
    uint64_t size          # bytes

cdef struct Pushes:
    void *count_receivers   # the driver's Python function, which the Replica keeps alive; NULL: none
    bint has_subscribers    # at this replica
    bint notes_positions    # the driver keeps a history of the messages
    Buf notices             # of Notice
    uint64_t relays         # at least the number of NOTICE_RELAY in this replica's last epoch as master
    Buf held                # of HeldMessages
    uint64_t held_bytes     # of their operations
    bint announces          # followers learn of each commit at once
    uint64_t announces_until  # until then they learn of it at once in any case, since clients wait there
    bint has_new_epoch      # they learn of it at once in this turn: their streams wait for the epoch
    uint64_t announced      # the last instance for which they did


assert sizeof(Notice) == NOTICE_BYTES


cdef void pushes_free(Pushes *pushes) noexcept nogil:
    buf_free(&pushes.notices)
    buf_free(&pushes.held)


cdef inline void pushes_end_turn(ReplicaState *replica) noexcept nogil:
    # Queue the changes, and announce the last commit if somebody waits for it.
    cdef Log *log = &replica.log
    cdef bint announces = replica.pushes.announces or replica.pushes.has_new_epoch
    debug_expect(replica.pushes.announced <= log_applied(log), b"only an applied entry is announced")
    pushes_take_changes(replica, NOBODY_ID)
    replica.pushes.has_new_epoch = False
    if (announces or replica.now < replica.pushes.announces_until) and log_serving(log):
        if replica.pushes.announced < log_applied(log) and log_applied(log) == log_proposed(log):
            replica.pushes.announced = log_applied(log)
            log_tick(log, True)


# Notices.
cdef void pushes_take_changes(ReplicaState *replica, uint32_t conn) noexcept nogil:
    # Queue the changes since the last call, as those of that connection.
    cdef const Change *change = feed_next_unheard(&replica.dbs.shared.feed)
    cdef Notice notice
    while change != NULL:
        notice = Notice(NOTICE_CHANGE, conn, change.event, change.database, change.key_size, 0)
        pushes_add(&replica.pushes, &notice, change_key(change), b"")
        change = feed_next_unheard(&replica.dbs.shared.feed)


cdef void pushes_add(Pushes *pushes, const Notice *notice, const char *key, const char *data) noexcept nogil:
    cdef size_t size = sizeof(Notice) + notice.key_size + notice.data_size
    cdef Notice lost = Notice(NOTICE_LOST, NOBODY_ID, LOST_IN_QUEUE, 0, 0, 0)
    if buf_size(&pushes.notices) + size > NOTICES_BYTES_MAX and buf_size(&pushes.notices):
        buf_trim(&pushes.notices, IDLE_BYTES)
        pushes.relays += 1   # the driver skips one for the other cells
        buf_add(&pushes.notices, &lost, sizeof(Notice))
    buf_add(&pushes.notices, notice, sizeof(Notice))
    if notice.key_size:
        buf_add(&pushes.notices, key, notice.key_size)
    if notice.data_size:
        buf_add(&pushes.notices, data, notice.data_size)


cdef inline uint64_t pushes_users_revision(const ReplicaState *replica) noexcept nogil:
    return users_revision(replica.access.users.table.data, buf_size(&replica.access.users.table))


cdef void pushes_note_cluster(ReplicaState *replica) noexcept nogil:
    cdef Notice notice = Notice(NOTICE_CLUSTER, NOBODY_ID, 0, 0, 0, 0)
    pushes_take_changes(replica, NOBODY_ID)
    pushes_add(&replica.pushes, &notice, NULL, NULL)


cdef void pushes_note_users(ReplicaState *replica) noexcept nogil:
    # Give the driver a new table of users, in order with changes and messages: it has settings and rights.
    cdef Pushes *pushes = &replica.pushes
    cdef const Buf *table = &replica.access.users.table
    cdef Notice notice = Notice(NOTICE_USERS, NOBODY_ID, 0, 0, 0, <uint32_t>buf_size(table))
    cdef HeldMessages held
    pushes_take_changes(replica, NOBODY_ID)
    pushes_add(pushes, &notice, NULL, table.data)
    if pushes.has_subscribers:
        feed_listen(&replica.dbs.shared.feed, True)   # keyspace events may begin here; the driver ends this otherwise
    while buf_size(&pushes.held):
        memcpy(&held, pushes.held.data + pushes.held.start, sizeof(held))
        if held.revision > pushes_users_revision(replica):
            return
        expect(sizeof(held) + held.size <= buf_size(&pushes.held), b"messages are held as a whole")
        pushes_note_messages(replica, pushes.held.data + pushes.held.start + sizeof(held), held.size)
        buf_take(&pushes.held, sizeof(held) + held.size)
        pushes.held_bytes -= held.size
    buf_trim(&pushes.held, 0)


cdef void pushes_lose(Pushes *pushes, uint32_t why) noexcept nogil:
    # Let the driver close the subscribers, which can't get all that they wait for.
    cdef Notice notice = Notice(NOTICE_LOST, NOBODY_ID, why, 0, 0, 0)
    buf_trim(&pushes.held, 0)
    pushes.held_bytes = 0
    if pushes.has_subscribers:
        pushes_add(pushes, &notice, NULL, NULL)


# Marked connections.
cdef void pushes_divert(Client *c) noexcept nogil:
    # Make a call of the request that a subscriber with RESP2 has just sent.
    cdef RespRequest q
    if not c.marks & MARK_SUBSCRIBED or c.transaction != TRANSACTION_OUTSIDE:
        return
    if c.request.kind != RESP_CALL and c.request.command and not client_is_malformed(c):
        q.parser, q.data, q.argc = &c.parser, c.input.data + c.input.start, c.parser.argc
        if resp_may_call(&q):
            client_answer(c, RESP_CALL, b"")
        else:
            client_answer(c, RESP_REPLY, REPLY_ERR_CALL)


cdef void pushes_follow_caching(Client *c) noexcept nogil:
    # Relate the request that was just taken to CLIENT CACHING. A transaction counts as one.
    debug_expect(not c.caching or c.marks & MARK_TRACKED, b"only a tracked connection sends CLIENT CACHING")
    if c.transaction != TRANSACTION_OUTSIDE:
        return
    if c.caching == CACHING_NEXT:
        if not c.request.command or not resp_is(&resp_commands[c.request.command - 1].name, b"CLIENT"):
            c.caching = CACHING_THIS if c.request.kind <= RESP_WRITE else CACHING_NONE
    elif c.caching:
        c.caching = CACHING_NONE if connection_quiet(c) else CACHING_PERHAPS


cdef void pushes_note_operation(ReplicaState *replica, Client *c, const char *op, bint is_executed) noexcept nogil:
    # Note an operation of a marked connection. Before one is executed, call pushes_take_changes.
    cdef Notice notice = Notice(NOTICE_OPERATION, c.id, c.caching, 0, 0, <uint32_t>db_op_size(op))
    debug_expect(not c.peer, b"only a local client has marks")
    if c.marks & MARK_TRACKED:
        pushes_take_changes(replica, c.id if is_executed else <uint32_t>NOBODY_ID)
        pushes_add(&replica.pushes, &notice, b"", op)
        c.caching = CACHING_NONE


cdef void pushes_note_keys(ReplicaState *replica, const Client *c, Text read, uint8_t caching) noexcept nogil:
    # Note a read that a script has made, if its connection is tracked.
    cdef Notice notice = Notice(NOTICE_OPERATION, c.id, caching, 0, 0, <uint32_t>read.size)
    if c.marks & MARK_TRACKED:
        pushes_take_changes(replica, NOBODY_ID)
        pushes_add(&replica.pushes, &notice, b"", read.at)


cdef void pushes_note_writes(ReplicaState *replica, const Client *c) noexcept nogil:
    # Note that the changes since pushes_take_changes are those of a tracked connection's script.
    cdef Notice notice = Notice(NOTICE_OPERATION, c.id, 0, 0, 0, 0)
    pushes_take_changes(replica, c.id)
    pushes_add(&replica.pushes, &notice, b"", b"")


cdef void pushes_run_marked(
    ReplicaState *replica, Client *c, const char *op, uint64_t time_ms, Buf *output
) noexcept nogil:
    # Execute an operation of a marked connection that takes replies.
    pushes_take_changes(replica, NOBODY_ID)
    db_run(&replica.dbs, op, time_ms, c.resp, output)
    pushes_note_operation(replica, c, op, True)


# Messages.
cdef int64_t pushes_count(ReplicaState *replica, const char *op) noexcept nogil:
    # Return how many subscriptions in the cell the message of this operation has.
    cdef int64_t receivers = 0
    cdef uint64_t work = 0
    cdef Item item
    debug_expect(db_op_code(op) == OP_PUBLISH, b"only a message has receivers")
    if replica.pushes.count_receivers != NULL:
        db_item(op + OP_BYTES, &item)
        with gil:
            receivers, work = (<object>replica.pushes.count_receivers)(item.key[:item.key_size], db_op_flags(op))
        replica.work += work   # it shortens the turn, but is the driver's effort
    return receivers


cdef void pushes_note_relay(Pushes *pushes, const Item *item) noexcept nogil:
    cdef Notice relay = Notice(NOTICE_RELAY, NOBODY_ID, 0, 0, item.key_size, item.value_size)
    pushes.relays += 1
    pushes_add(pushes, &relay, item.key, item.value)


cdef void pushes_note_messages(ReplicaState *replica, const char *ops, size_t size) noexcept nogil:
    cdef size_t at = 0
    while at < size:
        pushes_note_message(replica, ops + at)
        at += db_op_size(ops + at)


cdef void pushes_note_message(ReplicaState *replica, const char *op) noexcept nogil:
    cdef Notice notice
    cdef Item item
    if replica.pushes.has_subscribers:
        pushes_take_changes(replica, NOBODY_ID)
        db_item(op + OP_BYTES, &item)
        notice = Notice(NOTICE_MESSAGE, NOBODY_ID, db_op_flags(op), 0, item.key_size, item.value_size)
        pushes_add(&replica.pushes, &notice, item.key, item.value)


cdef void pushes_note_position(ReplicaState *replica, Serial serial, uint64_t logged, uint32_t detail) noexcept nogil:
    # Tell the driver that it has had all messages up to here, if that is so.
    cdef PositionRecord record = PositionRecord(serial.epoch, serial.number, logged)
    cdef Notice notice = Notice(NOTICE_POSITION, NOBODY_ID, detail, 0, 0, sizeof(record))
    if replica.pushes.notes_positions and not replica.pushes.held_bytes:
        pushes_add(&replica.pushes, &notice, NULL, <const char *>&record)


cdef void pushes_take(ReplicaState *replica, uint64_t revision, const char *ops, size_t size) noexcept nogil:
    # Queue messages as soon as the users have that revision.
    cdef Pushes *pushes = &replica.pushes
    cdef HeldMessages held = HeldMessages(revision, size)
    debug_expect((pushes.held_bytes > 0) == (buf_size(&pushes.held) > 0), b"held messages must be counted")
    if not size or not pushes.has_subscribers:
        return
    if not pushes.held_bytes and revision <= pushes_users_revision(replica):
        pushes_note_messages(replica, ops, size)
    elif pushes.held_bytes + size > HELD_BYTES_MAX and pushes.held_bytes:
        pushes_lose(pushes, LOST_ON_THE_WAY)
    else:
        buf_add(&pushes.held, &held, sizeof(held))
        buf_add(&pushes.held, ops, size)
        pushes.held_bytes += size
