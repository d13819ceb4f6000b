# Batches: proposes the open one, applies chosen log entries, and answers the clients that wait for them (PML 4.2).


cdef inline void batch_reserve_header(Buf *value) noexcept nogil:
    # Begin a log entry whose header value_seal fills in.
    buf_clear(value)
    buf_reserve(value, VALUE_BYTES)
    value.end += VALUE_BYTES


cdef Batch *batch_new() noexcept nogil:
    cdef Batch *b = <Batch *>memory_zeroed(sizeof(Batch))
    batch_reserve_header(&b.body)
    return b


cdef inline Hook *batch_hooks(const Batch *b) noexcept nogil:
    return <Hook *>(b.hooks.data + b.hooks.start)


cdef inline size_t batch_hook_count(const Batch *b) noexcept nogil:
    return buf_size(&b.hooks) // sizeof(Hook)


cdef inline size_t batch_size(const Batch *b) noexcept nogil:
    # Return the approximate size of the batch's log entry.
    return buf_size(&b.body) + buf_size(&b.marks)


cdef inline bint batch_is_full(const Batch *b, const Settings *settings) noexcept nogil:
    return batch_size(b) - VALUE_BYTES >= settings.batch_bytes or b.requests >= settings.batch_requests


cdef void batch_free(Batch *b) noexcept nogil:
    # Free a batch without running its hooks.
    cdef size_t i
    for i in range(batch_hook_count(b)):
        client_unref(batch_hooks(b)[i].client)
    buf_free(&b.body)
    buf_free(&b.hooks)
    buf_free(&b.waits)
    buf_free(&b.extra)
    buf_free(&b.marks)
    db_growth_free(&b.growth)
    db_changes_clear(&b.changes)
    hashes_free(&b.written)
    free(b)


cdef inline void batch_hook(
    Batch *b, int kind, Client *c, uint16_t command, const char *data, size_t size
) noexcept nogil:
    # Defer a reply of the client until everything that is in this batch now is applied.
    cdef Hook hook
    debug_expect(c.refs > 0, b"a hook's client must be alive")
    hook.kind = kind
    hook.command = command
    hook.client = c
    hook.offset = buf_size(&b.extra)
    hook.size = size
    if size:
        buf_add(&b.extra, data, size)
    buf_add(&b.hooks, &hook, sizeof(Hook))
    c.refs += 1
    c.pending += 1
    c.batch = b
    if db_unlikely(c.request.waiting_since != 0):
        batch_note_wait(b, c)


cdef void batch_note_wait(Batch *b, Client *c) noexcept nogil:
    cdef Waited waited
    waited.client, waited.since = c, c.request.waiting_since
    buf_add(&b.waits, &waited, sizeof(Waited))


cdef inline void batch_answered(Batch *b, Answers *answers, uint64_t now, size_t size) noexcept nogil:
    cdef Answer *answer = &answers.items[(answers.first + answers.count) % SLOTS]
    if answers.count == SLOTS:
        return
    answers.count += 1
    answer.sealed_us = b.sealed_us
    answer.chosen_us = now
    answer.operations = b.count
    answer.bytes = size


# Writes under way.
cdef void replica_growths(ReplicaState *replica, Growths *growths) noexcept nogil:
    # Collect the growth of each batch that may be applied before the next operation; the open one is last.
    cdef uint64_t instance
    cdef Batch *b
    growths.count = 0
    if log_applied(&replica.log) < replica.timed_out_until:
        db_growths_add(growths, &replica.timed_out)
    for instance in range(log_applied(&replica.log) + 1, log_proposed(&replica.log) + 1):
        b = replica.in_flight[instance % SLOTS]
        if b != NULL:
            db_growths_add(growths, &b.growth)
    db_growths_add(growths, &replica.open.growth)


cdef inline void replica_note_growth(ReplicaState *replica, const Client *c) noexcept nogil:
    # Note how the client's write, which was added to the open batch, may enlarge the store.
    if db_growth_is_plain(request_op(c)):
        db_growth_note_size(request_op(c), &replica.open.growth)
    else:
        replica_note_any_growth(replica, c)


cdef void replica_note_any_growth(ReplicaState *replica, const Client *c) noexcept nogil:
    cdef Growths growths
    growths.count = 0
    if db_op_has(request_op(c), LENGTHENS):   # such a write's growth may depend on that of earlier writes
        replica_growths(replica, &growths)
    db_growth_note(&replica.dbs, request_op(c), &replica.open.growth, &growths)


cdef void replica_account_flights(ReplicaState *replica) noexcept nogil:
    # Update flight_memory after the batches in flight have changed.
    cdef Growths growths
    cdef uint32_t i
    replica_growths(replica, &growths)
    expect(growths.count > 0, b"there must be an open batch")
    replica.flight_memory = 0
    for i in range(growths.count - 1):
        replica.flight_memory += growths.items[i].memory


# Proposing.
cdef bint replica_seal(ReplicaState *replica) noexcept nogil:
    # Propose the open batch if it has content and the window is not full; return whether it was proposed.
    cdef Batch *b = replica.open
    cdef ValueHead v
    cdef uint64_t size
    cdef uint64_t instance, opens_at
    cdef uint32_t flying
    cdef bint is_sparing
    cdef size_t steps = clustering_due_bytes(replica, b)
    replica.seal_at = 0
    if not log_may_propose(&replica.log) or not (b.count or b.force or steps or log_wants_value(&replica.log)):
        return False
    if db_unlikely(log_applied(&replica.log) < replica.clock.lag_at):
        # Writes wait until the bound of the clock's lag is applied: a master that takes them over must know that bound.
        return False
    flying = log_in_flight(&replica.log, &size)
    if flying and size + batch_size(b) + steps > FLIGHT_BYTES_MAX:
        return False
    is_sparing = replica.now < replica.spares_until or size >= PACED_BYTES_MAX
    opens_at = log_window_opens_at(
        &replica.log, replica.settings.window, is_sparing, batch_is_full(b, &replica.settings))
    if replica.now < opens_at:
        replica.seal_at = opens_at
        return False
    # The disk may have filled up since the batch's writes were admitted.
    if (b.count or b.force) and log_full_for(&replica.log, batch_size(b), 0):
        replica_fail_open(replica, DISK_FULL)
        return False
    if db_unlikely(replica.eviction.policy):
        eviction_add_victims(replica, b)
    if db_unlikely(steps != 0):
        clustering_add_steps(replica, b)
    replica.sealed_ms = replica_stamp_ms(replica)
    v.checksum = 0
    v.time_ms = replica.sealed_ms
    v.epoch = replica.dbs.shared.epoch
    v.count = b.count
    v.kind = OPERATIONS
    v.hash = HASH_XXH3 if log_level(&replica.log) >= LEVEL_XXH3 else HASH_XXH64
    if b.mark_count:
        marks_append(b)
    log_before_lap(&replica.log, buf_size(&b.body))
    value_seal(&b.body, replica.settings.log.cell_id, &v)
    log_lap(&replica.log, DOING_CHECKSUM, 0, buf_size(&b.body))
    b.checksum = v.checksum
    b.sealed_us = replica.now
    replica.returns.proposed += b.requests
    replica.open = batch_new()
    instance = log_proposed(&replica.log) + 1
    log_propose(&replica.log, &b.body)
    if buf_size(&b.hooks) or b.evicted_bytes or b.steps:
        expect(replica.in_flight[instance % SLOTS] == NULL, b"the slot of a new batch in flight must be free")
        b.instance = instance
        replica.in_flight[instance % SLOTS] = b
        replica.flight_memory += b.growth.memory
    else:
        batch_free(b)
    return True


cdef void replica_log_lag(ReplicaState *replica) noexcept nogil:
    # Propose the bound of the clock's lag, once the cell has reached LEVEL_LAG. The epoch's entry lacks that bound if
    # the epoch began at a lower level, as it does in a new cell.
    cdef Log *log = &replica.log
    cdef ValueHead v
    cdef Buf value
    if log_level(log) < LEVEL_LAG or not log_may_propose(log) or log_is_paused(log):
        return
    if log_applied(log) < log_proposed(log) or log_full_for(log, batch_size(replica.open), 0):
        return
    replica.clock.owes_lag, replica.clock.lag_at = False, log_proposed(log) + 1
    replica.sealed_ms = replica_stamp_ms(replica)
    memset(&value, 0, sizeof(value))
    batch_reserve_header(&value)
    buf_reserve(&value, OP_BYTES)
    db_op_header(value.data + value.end, OP_BYTES, 0, <int64_t>replica.clock.lag_ms, OP_CLOCK, CLOCK_LAG)
    value.end += OP_BYTES
    memset(&v, 0, sizeof(v))
    v.time_ms, v.epoch, v.count, v.kind, v.hash = replica.sealed_ms, replica.dbs.shared.epoch, 1, OPERATIONS, HASH_XXH3
    value_seal(&value, replica.settings.log.cell_id, &v)
    log_propose(log, &value)
    buf_free(&value)


cdef void replica_force_expiry(ReplicaState *replica) noexcept nogil:
    # Let an idle master advance the log time, so that expired keys disappear on every replica.
    cdef uint64_t due = db_next_deadline(&replica.dbs)
    if not due or log_full(&replica.log, VALUE_BYTES) or clustering_holds_time(replica):
        return
    if replica_serving(replica) and replica.now >= replica.expire_at and due <= replica_master_ms(replica):
        debug_expect(replica.dbs.shared.epoch > 0, b"a serving master must have an epoch")
        replica.expire_at = replica.now + replica.settings.log.beat_us
        replica.open.force = True


cdef void replica_gap_value(void *self, const Buf *before, Buf *value) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef ValueHead v, previous
    memset(&v, 0, sizeof(v))
    v.time_ms = replica.time_ms
    if before != NULL:
        memcpy(&previous, before.data + before.start, VALUE_BYTES)
        v.time_ms = previous.time_ms
    v.kind = NOOP
    batch_reserve_header(value)
    value_seal(value, replica.settings.log.cell_id, &v)


cdef void replica_epoch_value(void *self, uint64_t number, Buf *value) noexcept nogil:
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef uint64_t features = FEATURES
    cdef SerialRecord last = log_last_serial(&replica.log)
    cdef ValueHead v
    memset(&v, 0, sizeof(v))
    v.time_ms = replica_stamp_ms(replica)
    v.kind = EPOCH
    batch_reserve_header(value)
    buf_add(value, &number, sizeof(number))
    buf_add(value, &features, sizeof(features))
    replica.clock.owes_lag, replica.clock.lag_at = replica.clock.lag_ms > 0 and log_level(&replica.log) < LEVEL_LAG, 0
    if last.epoch and log_level(&replica.log) >= LEVEL_RECEIPTS:
        buf_add(value, &replica.clock.lag_ms, sizeof(replica.clock.lag_ms))
        buf_add(value, &last.epoch, sizeof(last.epoch))
        buf_add(value, &last.awaited, sizeof(last.awaited))
    elif replica.clock.lag_ms and not replica.clock.owes_lag:
        buf_add(value, &replica.clock.lag_ms, sizeof(replica.clock.lag_ms))
    value_seal(value, replica.settings.log.cell_id, &v)


# Applying.
cdef void replica_deliver(void *self, uint64_t instance, const char *value, size_t size) noexcept nogil:
    # Apply a chosen log entry. A batch of another epoch is skipped, and from LEVEL_PRIMARY_ORDER on ends the epoch.
    cdef ReplicaState *replica = <ReplicaState *>self
    cdef ValueHead v
    cdef Batch *b = replica.in_flight[instance % SLOTS]
    cdef size_t at = VALUE_BYTES
    cdef DbPrefetch ahead
    cdef bint done = False
    cdef uint64_t handled = replica.dbs.handled
    expect(instance == log_applied(&replica.log), b"only the log's current instance is applied")
    memcpy(&v, value, VALUE_BYTES)
    replica.dbs.level = max(log_level(&replica.log), value_level(value))
    if instance <= replica.loaded:   # the loaded snapshot already has this entry's effects
        replica_note_applied(replica, instance, v.checksum)
        return
    if v.kind == EPOCH:
        replica.dbs.shared.least_ms = replica.time_ms + SHOWN_AHEAD_MS
    if not replica.dbs.shared.is_time_held:
        replica.time_ms = u64_max(replica.time_ms, v.time_ms)
    feed_begin_entry(&replica.dbs.shared.feed, instance)
    replica.counts.expired += db_expire(&replica.dbs, replica.time_ms)
    log_lap(&replica.log, DOING_APPLY, 0, 0)
    if b != NULL and b.instance == instance:
        replica.in_flight[instance % SLOTS] = NULL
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
            if db_unlikely(replica.now < replica.spares_until) and b.requests:
                returns_expect(replica, b.requests)
            done = True
        elif db_unlikely(log_is_witness(&replica.log)):
            replica_apply_at_witness(replica, value + at, value + size)
        else:
            db_prefetch_begin(&replica.dbs, &ahead, value + at, value + size)
            replica.dbs.publish = messages_take_logged
            if replica.resuming.origin or xx_u64(value + size - 8) == STEPS_TAG:
                at = <size_t>(marks_apply(replica, &ahead, value, size) - value)
            while at < size:
                db_run_next(&replica.dbs, &ahead, value + at, replica.time_ms, 2, NULL)
                replica_lap_logged(replica, value + at, &handled)
                at += db_op_size(value + at)
            replica.dbs.publish = messages_publish
    elif replica.dbs.level >= LEVEL_PRIMARY_ORDER:   # a no-op or stale batch may displace one that later batches need
        replica.dbs.shared.epoch += 1
    db_expire_fields(&replica.dbs)
    if replica.outcomes.count:
        outcomes_end_entry(&replica.outcomes, replica.time_ms)
    if b != NULL:
        if not done:
            replica_fail(replica, b)
        batch_free(b)
    replica_account_flights(replica)
    log_note_work(&replica.log, replica.dbs.handled)
    replica_note_applied(replica, instance, v.checksum)
    if replica.comparing.questions:
        compare_answer(replica, instance)
    if replica.dbs.has_new_users:
        replica_note_users(replica)
    if replica.dbs.shared.cluster.has_news:
        replica.dbs.shared.cluster.has_news = False
        clustering_review(replica)
        pushes_note_cluster(replica)


cdef void replica_note_users(ReplicaState *replica) noexcept nogil:
    replica.local.syncs = False   # the settings stored with the users may have changed the fsync policy
    access_load(replica)
    pushes_note_users(replica)
    blocking_on_users(replica)
    resuming_on_users(replica)


cdef void replica_apply_at_witness(ReplicaState *replica, const char *op, const char *end) noexcept nogil:
    # A witness keeps no keys. It applies only the users, the settings stored with them, and the clock offset, which its
    # promises need.
    cdef DbPrefetch ahead
    while op < end:
        if db_op_code(op) == OP_CLOCK or db_op_has(op, SETS_TABLE):
            db_prefetch_begin(&replica.dbs, &ahead, op, op + db_op_size(op))
            db_run_next(&replica.dbs, &ahead, op, replica.time_ms, 2, NULL)
        op += db_op_size(op)


cdef inline void replica_lap_applied(ReplicaState *replica, uint32_t subject, uint64_t *handled) noexcept nogil:
    # Charge the time since the last lap to this operation in the profile. `handled` holds the store's work counter as
    # of the last lap that was timed.
    if log_wants_lap(&replica.log, replica.dbs.handled - handled[0]):
        log_lap(&replica.log, DOING_APPLY, subject, replica.dbs.handled - handled[0])
        handled[0] = replica.dbs.handled


cdef inline void replica_lap_logged(ReplicaState *replica, const char *op, uint64_t *handled) noexcept nogil:
    # Do the same for an operation of another master, whose command is unknown here.
    replica_lap_applied(replica, SUBJECT_OPERATIONS + db_op_code(db_request(op)), handled)


cdef bint replica_lap_part(void *replica, const char *part, uint64_t work) noexcept nogil:
    # Charge the time of one command in a transaction to that command instead of EXEC. Return whether it was timed.
    cdef Log *log = &(<ReplicaState *>replica).log
    if not log_wants_lap(log, work):
        return False
    log_lap(log, DOING_READ if READS[db_op_code(part)] else DOING_APPLY, SUBJECT_OPERATIONS + db_op_code(part), work)
    return True


cdef void replica_open_epoch(ReplicaState *replica, const char *value, size_t size) noexcept nogil:
    cdef uint64_t features = 0, lag_ms = 0
    cdef Serial last = Serial(0, 0)
    expect(size >= VALUE_BYTES + EPOCH_BYTES, b"an epoch entry must have a sequence number")
    replica.dbs.shared.epoch += 1
    memcpy(&replica.opened, value + VALUE_BYTES, EPOCH_BYTES)
    if size >= VALUE_BYTES + EPOCH_BYTES_MAX:
        memcpy(&features, value + VALUE_BYTES + EPOCH_BYTES, sizeof(features))
    if features & FEATURE_VERSIONS:
        db_count_versions(&replica.dbs)
    if size >= VALUE_BYTES + EPOCH_BYTES_LAGGING:
        memcpy(&lag_ms, value + VALUE_BYTES + EPOCH_BYTES_MAX, sizeof(lag_ms))
    # The bound of the log time's lag is stored as a key. That write needs a new stamp, by which a running snapshot
    # recognizes newer data.
    replica.dbs.shared.stamp += lag_ms > 0
    db_store_lag(&replica.dbs, lag_ms)
    if replica.dbs.level < LEVEL_WATCHES:
        created_begin(&replica.dbs.shared.created, db_stamp(&replica.dbs.shared))
    else:
        created_free(&replica.dbs.shared.created)   # forget the creations of watched keys, which only a master notes
    if size == VALUE_BYTES + EPOCH_BYTES_SERIAL:
        memcpy(&last, value + VALUE_BYTES + EPOCH_BYTES_LAGGING, sizeof(last))
    messages_open_epoch(replica, last)


cdef void replica_note_applied(ReplicaState *replica, uint64_t instance, uint64_t checksum) noexcept nogil:
    cdef Applied *applied
    if replica.applied_count:
        applied = &replica.applied_log[(replica.applied_count - 1) % APPLIED_MAX]
        expect(applied.instance + 1 == instance, b"instances must be applied in order")
    applied = &replica.applied_log[replica.applied_count % APPLIED_MAX]
    applied.instance = instance
    applied.checksum = checksum
    replica.applied_count += 1


cdef void replica_apply_with_hooks(ReplicaState *replica, const char *value, size_t size, Batch *b) noexcept nogil:
    cdef size_t at = VALUE_BYTES, before, i, _
    cdef Hook *hook
    cdef Client *c
    cdef Buf *output
    cdef DbPrefetch ahead
    cdef uint64_t handled = replica.dbs.handled
    db_prefetch_begin(&replica.dbs, &ahead, value + at, value + size)
    if b.has_steps:
        replica.outcomes.next, replica.outcomes.end = marks_find(value, size), value + size
    for i in range(batch_hook_count(b)):
        hook = &batch_hooks(b)[i]
        c = hook.client
        if hook.kind == WRITE_HOOK:
            expect(at < size, b"each write hook must have an operation")
            c.round = 0   # this entry proves that no other master came after the client's earlier reads
            output = client_begin_reply(c)
            before = buf_size(output) if output != NULL else 0
            if db_unlikely(c.marks) and output != NULL:
                pushes_take_changes(replica, NOBODY_ID)
                db_run_next(&replica.dbs, &ahead, value + at, replica.time_ms, c.resp, output)
                pushes_note_operation(replica, c, value + at, True)
            else:
                db_run_next(&replica.dbs, &ahead, value + at, replica.time_ms, c.resp, output)
            at += db_op_size(value + at)
            count_reply(&replica.counts, output, before, hook.command)
            if db_unlikely(c.transaction != TRANSACTION_OUTSIDE) and output != NULL:
                client_note_outcome(c, buf_size(output) - before, 1)
            if buf_size(&replica.dbs.shared.failures):
                count_failures(&replica.counts, &replica.dbs.shared.failures, b.extra.data + hook.offset, hook.size)
            if db_unlikely(c.waiter != NULL):
                blocking_take_output(replica, c, before)
        elif hook.kind == LITERAL_HOOK:
            local_run_hook(replica, hook, b.extra.data + hook.offset)
        elif hook.kind == SCRIPT_HOOK:
            c.round = 0
            at = scripts_apply(replica, hook, b.extra.data + hook.offset, &ahead, value, at)
        elif hook.kind >= MARKED_WRITE_HOOK:
            at += replica_apply_marked(replica, hook, b.extra.data + hook.offset, &ahead, value + at)
        elif not replica_serving(replica) and (
            hook.kind == LATE_READ_HOOK or db_op_has(b.extra.data + hook.offset, PUBLISHES)
        ):
            client_write_text(c, REPLY_ERR_NOT_DONE[MASTER_CHANGED])  # a new master may have newer values or messages
        else:   # a late read's reply is held for a check of the lease, which may have ended
            replica_answer_read(
                replica, c, hook.command, b.extra.data + hook.offset, hook.size, replica.time_ms,
                hook.kind == LATE_READ_HOOK)
        client_reply_done(replica, c)
        replica_lap_applied(replica, hook.command, &handled)
    if b.has_steps:
        outcomes_seek(replica)
    for _ in range((b.evicted_bytes > 0) + b.steps):
        expect(at < size and KEYLESS[db_op_code(value + at)], b"the master's own operations follow those of clients")
        db_run_next(&replica.dbs, &ahead, value + at, replica.time_ms, 2, NULL)
        at += db_op_size(value + at)


cdef inline size_t replica_apply_marked(
    ReplicaState *replica, const Hook *hook, const char *data, DbPrefetch *ahead, const char *write
) noexcept nogil:
    # Run the next marked request, as each replica does, and send its reply. Return the size of its write, or 0.
    cdef Client *c = hook.client
    cdef bint is_read = hook.kind == MARKED_READ_HOOK
    cdef const char *op = data if is_read else write
    cdef size_t parts_at = db_op_size(op) if is_read else 0, before = buf_size(&c.output)
    cdef Buf *output = client_begin_reply(c)
    cdef Text reply
    c.round = 0
    outcomes_seek(replica)
    if db_unlikely(c.marks) and output != NULL:
        pushes_take_changes(replica, NOBODY_ID)
    reply = outcomes_run(replica, ahead, op)
    if output == NULL:
        buf_clear(&replica.dbs.shared.failures)
    else:
        replica.reads += is_read
        buf_add(output, reply.at, reply.size)
        if db_unlikely(c.marks):
            pushes_note_operation(replica, c, op, True)
        count_reply(&replica.counts, output, before, hook.command)
        client_note_exec_reply(c, reply.size, 1)
        if buf_size(&replica.dbs.shared.failures):
            count_failures(&replica.counts, &replica.dbs.shared.failures, data + parts_at, hook.size - parts_at)
        if db_unlikely(c.waiter != NULL):
            blocking_take_output(replica, c, before)
    return 0 if is_read else db_op_size(op)


cdef inline void client_reply_done(ReplicaState *replica, Client *c) noexcept nogil:
    expect(c.pending > 0, b"a hook's client must have a pending reply")
    c.pending -= 1
    client_touch(replica, c)
    client_resume(replica, c)


# Failures.
cdef inline const char *hook_error(
    const ReplicaState *replica, const Batch *b, const Hook *hook, int reason, size_t *size
) noexcept nogil:
    # Return the reply of a hook whose batch has no effect.
    cdef const char *text
    if hook.kind == LITERAL_HOOK:
        size[0] = hook.size
        return b.extra.data + hook.offset
    text = replica_disk_error(replica) if reason == DISK_FULL else REPLY_ERR_NOT_DONE[reason]
    size[0] = strlen(text)
    return text


cdef void replica_fail(ReplicaState *replica, Batch *b) noexcept nogil:
    # Fail a batch whose instance went to another entry, or whose epoch has ended: it was definitely not applied.
    cdef Hook *hooks = batch_hooks(b)
    cdef size_t i, size
    cdef const char *reply
    if replica_close_bound(replica, b):
        replica_fail_open(replica, MASTER_CHANGED)   # the marks of a step must have no gap
    for i in range(batch_hook_count(b)):
        reply = hook_error(replica, b, &hooks[i], MASTER_CHANGED, &size)
        client_write(hooks[i].client, reply, size)
        client_reply_done(replica, hooks[i].client)


cdef void replica_fail_open(ReplicaState *replica, int reason) noexcept nogil:
    # Fail the open batch, which will not be proposed. A client that still waits for batches in flight gets its reply
    # after them.
    cdef Batch *b = replica.open
    cdef Batch *last = NULL
    cdef Hook *hooks = batch_hooks(b)
    cdef size_t i, size, count = batch_hook_count(b)
    cdef const char *reply
    replica.open = batch_new()
    replica_close_bound(replica, b)
    for i in range(SLOTS):
        if replica.in_flight[i] != NULL and (last == NULL or last.instance < replica.in_flight[i].instance):
            last = replica.in_flight[i]
    for i in range(count):
        expect(hooks[i].client.pending > 0, b"a hook's client must have a pending reply")
        hooks[i].client.pending -= 1
        if (hooks[i].kind == WRITE_HOOK or hooks[i].kind == SCRIPT_HOOK) and hooks[i].client.writes:
            hooks[i].client.writes -= 1
        # A dismissed client is disconnected instead of getting an error, at which many clients give up.
        replica_let_go(replica, hooks[i].client)
    for i in range(count):
        reply = hook_error(replica, b, &hooks[i], reason, &size)
        if reason == DISK_FULL and hooks[i].kind == READ_HOOK:
            replica_read_despite_full_disk(replica, &hooks[i], last, b.extra.data + hooks[i].offset)
        elif hooks[i].client.pending and last != NULL:
            batch_hook(last, LITERAL_HOOK, hooks[i].client, hooks[i].command, reply, size)
        else:
            client_write(hooks[i].client, reply, size)
    for i in range(count):   # after all replies are written, because a connection may end here
        client_touch(replica, hooks[i].client)
        client_resume(replica, hooks[i].client)
    batch_free(b)


cdef void replica_read_despite_full_disk(
    ReplicaState *replica, const Hook *hook, Batch *last, const char *op
) noexcept nogil:
    # Answer a read that was queued after writes for which the disk has no space.
    cdef Client *c = hook.client
    expect(replica_serving(replica), b"only the master answers reads")
    if c.pending and last != NULL:
        batch_hook(last, LATE_READ_HOOK, c, hook.command, op, hook.size)
    elif db_reads_expired(&replica.dbs, op, replica_master_ms(replica)):
        client_write_text(c, replica_disk_error(replica))   # the read's key has expired, and the log time can't advance
    else:
        replica_answer_read(replica, c, hook.command, op, hook.size, replica_shown_ms(replica), True)


cdef inline bint batch_is_overdue(const ReplicaState *replica, const Batch *b, size_t index) noexcept nogil:
    # A request's wait for admission counts towards its timeout, but only while the log is stalled. Otherwise the
    # outcome is near, and more useful than an error.
    cdef uint64_t since = (<const Waited *>b.waits.data)[index].since
    return replica.is_stalled and replica.now - since > replica.settings.write_timeout_us


cdef void replica_time_out(ReplicaState *replica) noexcept nogil:
    # Answer the clients that have waited for write_timeout. A batch in flight can still be chosen afterwards; the open
    # batch is dropped.
    cdef uint64_t limit = replica.settings.write_timeout_us, instance
    cdef Batch *b
    cdef size_t i
    cdef bint is_overdue
    if replica.now < replica.timeouts_at:
        return
    replica.timeouts_at = replica.now + limit // 10
    replica.is_stalled = log_applied(&replica.log) < replica.awaited
    replica.awaited = log_proposed(&replica.log)
    for instance in range(log_applied(&replica.log) + 1, log_applied(&replica.log) + 1 + SLOTS):
        b = replica.in_flight[instance % SLOTS]
        if b == NULL:
            continue
        if replica.now - b.sealed_us <= limit:
            for i in range(buf_size(&b.waits) // sizeof(Waited)):
                if batch_is_overdue(replica, b, i):
                    client_fail_unknown(replica, (<Waited *>b.waits.data)[i].client, TIMED_OUT)
            continue
        debug_expect(b.instance == instance, b"a batch in flight must be in the slot of its instance")
        replica.in_flight[instance % SLOTS] = NULL
        if log_applied(&replica.log) >= replica.timed_out_until:
            db_growth_free(&replica.timed_out)
        replica.timed_out_until = u64_max(replica.timed_out_until, instance)
        db_growth_join(&replica.timed_out, &b.growth)
        for i in range(batch_hook_count(b)):
            client_fail_unknown(replica, batch_hooks(b)[i].client, TIMED_OUT)
        batch_free(b)
        replica_account_flights(replica)
    is_overdue = buf_size(&replica.open.hooks) > 0 and replica.now - replica.open.opened_us > limit
    for i in range(buf_size(&replica.open.waits) // sizeof(Waited)):
        is_overdue |= batch_is_overdue(replica, replica.open, i)
    if is_overdue:
        replica_fail_open(replica, TIMED_OUT)
    scripts_release(replica)
    replica_end_dismissed(replica)
    forward_time_out(replica, limit + limit // 8)   # later than the master's timeout, whose error is more precise
