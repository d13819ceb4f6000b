# Values: proposes the open batch, and applies chosen values.

cdef bint replica_seal(ReplicaState *replica) noexcept nogil:
    # Propose the open batch, if it is not empty and the window has room.
    cdef Batch *b = replica.open
    cdef ValueHead v
    cdef uint64_t size
    cdef uint64_t instance
    cdef uint32_t flying
    if not log_may_propose(&replica.log) or not (b.count or b.force or log_wants_value(&replica.log)):
        return False
    flying = log_in_flight(&replica.log, &size)
    if flying >= replica.settings.window or (flying and size + buf_size(&b.body) > FLIGHT_BYTES_MAX):
        return False
    if (b.count or b.force) and log_full(&replica.log, buf_size(&b.body)):   # there was room when the operations came
        replica_fail_open(replica, FULL)
        return False
    replica.sealed_ms = replica_clock_ms(replica)
    v.checksum = 0
    v.time_ms = replica.sealed_ms
    v.epoch = replica.dbs.shared.epoch
    v.count = b.count
    v.kind = OPERATIONS
    value_seal(&b.body, replica.settings.log.cell_id, &v)
    b.checksum = v.checksum
    b.sealed_us = replica.now
    replica.open = batch_new()
    instance = log_proposed(&replica.log) + 1
    log_propose(&replica.log, &b.body)
    if buf_size(&b.hooks):
        expect(replica.flights[instance % SLOTS] == NULL, b"two values in flight have the same place")
        b.instance = instance
        replica.flights[instance % SLOTS] = b
        replica.flying_memory += b.growth.memory
    else:
        batch_free(b)
    return True


cdef void replica_deliver(void *self, uint64_t instance, const char *value, size_t size) noexcept nogil:
    # Apply a chosen value. A batch of another epoch has no effect.
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef ValueHead v
    cdef Batch *b = replica.flights[instance % SLOTS]
    cdef size_t at = VALUE_BYTES
    cdef DbPrefetch ahead
    cdef bint done = False
    expect(instance == log_applied(&replica.log), b"a value is applied out of turn")
    memcpy(&v, value, VALUE_BYTES)
    if instance <= replica.loaded:   # the snapshot has its effects
        replica_note_applied(replica, instance, v.checksum)
        return
    if v.kind == EPOCH:
        replica.dbs.shared.least_ms = replica.time_ms + SHOWN_AHEAD_MS
    replica.time_ms = u64_max(replica.time_ms, v.time_ms)
    replica.counts.expired += db_expire(&replica.dbs, replica.time_ms)
    if b != NULL:
        if b.instance == instance:
            replica.flights[instance % SLOTS] = NULL
        else:
            b = NULL
    if v.kind == EPOCH:
        replica_open_epoch(replica, value, size)
    elif v.kind == MEMBERS:
        db_leap(&replica.dbs, v.epoch)
    elif v.kind == OPERATIONS and v.epoch == replica.dbs.shared.epoch:
        replica.operations += v.count
        if b != NULL and b.checksum == v.checksum:
            replica_apply_with_hooks(replica, value, size, b)
            batch_answered(b, &replica.answers, replica.now, size)
            done = True
        else:
            db_prefetch_begin(&replica.dbs, &ahead, value + at, value + size)
            while at < size:
                db_prefetch_step(&replica.dbs, &ahead)
                db_run(&replica.dbs, value + at, replica.time_ms, 2, NULL)
                at += db_op_size(value + at)
    if b != NULL:
        if not done:
            replica_fail(replica, b)
        batch_free(b)
    replica_weigh_flights(replica)
    log_note_work(&replica.log, replica.dbs.handled)
    replica_note_applied(replica, instance, v.checksum)
    if replica.comparing.questions:
        compare_answer(replica, instance)


cdef void replica_open_epoch(ReplicaState *replica, const char *value, size_t size) noexcept nogil:
    cdef uint64_t features = 0
    expect(size >= VALUE_BYTES + EPOCH_BYTES, b"an epoch has no number")
    replica.dbs.shared.epoch += 1
    memcpy(&replica.opened, value + VALUE_BYTES, EPOCH_BYTES)
    if size == VALUE_BYTES + EPOCH_BYTES_MAX:
        memcpy(&features, value + VALUE_BYTES + EPOCH_BYTES, sizeof(features))
    if features & FEATURE_VERSIONS:
        db_count_versions(&replica.dbs)
    created_begin(&replica.dbs.shared.created, db_stamp(&replica.dbs.shared))


cdef void replica_note_applied(ReplicaState *replica, uint64_t instance, uint64_t checksum) noexcept nogil:
    cdef Applied *applied
    if replica.history_count:
        applied = &replica.history[(replica.history_count - 1) % APPLIED_MAX]
        expect(applied.instance + 1 == instance, b"values are applied out of order")
    applied = &replica.history[replica.history_count % APPLIED_MAX]
    applied.instance = instance
    applied.checksum = checksum
    replica.history_count += 1


cdef void replica_on_role(void *self) noexcept nogil:
    # Mastership began or ended.
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef Client *c
    if replica_serving(replica):
        debug_expect(replica.dbs.shared.epoch > 0, b"a mastership begins before its epoch")
        replica.elections += 1
        return
    replica_fail_open(replica, CHANGED)
    c = client_pop(&replica.reads_held)
    while c != NULL:
        if c.sending == SENDING_HELD:
            replica_close(replica, c, CHANGED)
        client_unref(c)
        c = client_pop(&replica.reads_held)


cdef void replica_on_opening(void *self, const uint64_t *walls, uint32_t count, uint32_t quorum) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    mclock_begin(&replica.clock, replica.time_ms, replica.wall, walls, count, quorum, replica.now)
    replica.sealed_ms = 0


cdef void replica_gap_value(void *self, const Buf *before, Buf *value) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef ValueHead v, previous
    memset(&v, 0, sizeof(v))
    v.time_ms = replica.time_ms
    if before != NULL:
        memcpy(&previous, before.data + before.start, VALUE_BYTES)
        v.time_ms = previous.time_ms
    v.kind = NOOP
    buf_clear(value)
    buf_reserve(value, VALUE_BYTES)
    value.end += VALUE_BYTES
    value_seal(value, replica.settings.log.cell_id, &v)


cdef void replica_epoch_value(void *self, uint64_t number, Buf *value) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef uint64_t features = FEATURES
    cdef ValueHead v
    memset(&v, 0, sizeof(v))
    v.time_ms = replica_clock_ms(replica)
    v.kind = EPOCH
    buf_clear(value)
    buf_reserve(value, VALUE_BYTES)
    value.end += VALUE_BYTES
    buf_add(value, &number, sizeof(number))
    buf_add(value, &features, sizeof(features))
    value_seal(value, replica.settings.log.cell_id, &v)
