# When the master runs scripts: with every entry applied, into the open batch, which it proposes in the same turn.
#
# So a script sees exactly the state to which its writes are applied. Meanwhile other writes are held back, and then
# join that batch behind the scripts. A script that has only read so far runs at once, like a read.
# docs/internals/scripts.md has the argument.

cdef enum Phase:  # only the first one lasts beyond a turn
    GATHERING
    RUNNING
    ENDED
    JOINING

cdef enum:
    FIRST_US_MAX = 900  # the first script of a millisecond gets a microsecond below this, so 100 are left for others

cdef struct Scripts:
    Buf waiting      # clients with a script, or a request that needs the copies
    int phase        # a value of Phase
    uint32_t ran     # requests in the open batch
    bint yields      # the last ones left no room for the writes, so these get the next batch
    bint is_open     # the workspace is
    uint64_t early_cost  # of the scripts that have run at once in this turn
    bint is_deferred     # those have taken a turn from the waiting scripts, which get the next one
    uint64_t epoch       # in which scripts have run last
    uint64_t last_us     # the log time that a request may have seen as TIME, with its microseconds
    uint64_t moved_at    # the master's clock when scripts_leave_spent_ms last moved the log time
    Readers readers
    void *workspace  # a reference to the Workspace
    void *driver     # the Python function that answers other commands, which the Replica keeps alive; NULL: none


cdef void scripts_free(Scripts *scripts) noexcept nogil:
    list_drop(&scripts.waiting)
    free(scripts.readers.slots)
    if scripts.workspace != NULL:
        workspace_free(scripts.workspace)


# Requests.
cdef bint scripts_are_delayed(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether a write would delay the waiting scripts.
    cdef int phase = replica.scripts.phase
    if phase == RUNNING:
        return not (replica.scripts.ran and scripts_may_follow(replica, c))
    if phase == GATHERING:
        return scripts_may_join_batch(replica)   # if not, that batch delays them anyway
    return phase != JOINING


cdef bint scripts_may_follow(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether a write may enter the batch between scripts, since its client may have another one. Tracking would note
    # the reads of that script before this write.
    if c.request.needs or c.marks or buf_size(&c.input) == c.request.consume:
        return False
    return scripts_can_show(replica, request_op(c))


cdef bint scripts_can_show(ReplicaState *replica, const char *write) noexcept nogil:
    # Whether the copies can show the effect of a write to the scripts behind it.
    cdef bint is_plain = db_op_code(write) == OP_MULTIOP and db_op_flags(write) & MULTIOP_PLAIN
    cdef bint is_transaction = is_plain and not db_op_counted(db_op_arg(write), 0)
    if not (PARTS[db_op_code(write)] or is_transaction) or db_op_has(write, ENDS_SCRIPTS):
        return False
    return clustering_refusal(replica, write, NULL) == NULL


cdef bint scripts_can_show_from(ReplicaState *replica, size_t at) noexcept nogil:
    cdef const Buf *body = &replica.open.body
    cdef uint32_t count = 0
    while at < buf_size(body):
        if count == CAUGHT_UP_MAX or not scripts_can_show(replica, body.data + at):
            return False
        at += db_op_size(body.data + at)
        count += 1
    return True


cdef bint scripts_may_join_batch(ReplicaState *replica) noexcept nogil:
    # Whether the waiting scripts can follow the writes of the open batch, so that it should wait for them.
    cdef Batch *b = replica.open
    if b.count != b.shown_count and not b.is_opaque:
        b.shown_count = b.count
        b.is_opaque = not scripts_can_show_from(replica, VALUE_BYTES)
    return not b.count or not (b.is_opaque or scripts_leave_no_room(replica))


cdef bint scripts_read_early(ReplicaState *replica, Client *c) noexcept nogil:
    # Run a reader on the applied store, and return whether it has its reply. Otherwise nothing has happened.
    cdef Scripts *scripts = &replica.scripts
    if scripts.phase != GATHERING or c.awaits_script or scripts.early_cost > SCRIPTS_COST_MAX or scripts.is_deferred:
        return False
    if not readers_have(&scripts.readers, request_op(c)) or not scripts_may_read(replica, c):
        return False
    # A run that is dropped would show twice in a monitor, and one over the limit could refuse too early.
    if replica.tap.shows_all or replica_is_over_memory(replica) or db_is_replica(&replica.dbs):
        return False
    return workspace_read_early(replica, c)


cdef inline bint scripts_await_memory(ReplicaState *replica) noexcept nogil:
    return replica_is_over_memory(replica) and not replica_is_memory_full(replica)


cdef bint scripts_admit(ReplicaState *replica, Client *c) noexcept nogil:
    # Run a request on the copies, refuse it, or let it wait. Return False in the last case.
    cdef Scripts *scripts = &replica.scripts
    cdef bint is_long = c.request.needs & NEEDS_LONG_STEP != 0
    debug_expect(replica_serving(replica), b"only the master runs scripts")
    if scripts_await_memory(replica):
        return replica_wait_for_memory(replica, c)
    if c.pending and c.hooked_bytes > HOOKED_BYTES_MAX:
        return False   # applying a batch can't pause for a client that does not read
    if is_long and long_step_must_wait(replica):
        return replica_wait(replica, c)
    if c.request.new_keys and eviction_exceeds(replica, c, c.request.new_keys_at, c.request.new_keys):
        return eviction_wait(replica, c)   # it would be undone again
    if scripts.phase == RUNNING and (scripts.ran or replica.open.count):
        if is_long or (replica.open.count and client_watches(c)) or not workspace_catch_up(replica):
            scripts.phase = ENDED
    if scripts.phase == RUNNING and c.request.needs & NEEDS_SCRIPT and workspace_is_spent(replica):
        scripts.phase, replica.open.force = ENDED, True   # applying that entry gives it its next turn
    if scripts.phase == RUNNING and is_long and replica.long_steps.phase != LONG_READY:
        scripts_announce(replica)
    if scripts.phase == RUNNING:
        if scripts_run(replica, c):
            return True
        if long_step_must_wait(replica):   # behind those that need one, too
            return replica_wait(replica, c)
        if c.request.new_keys:
            return eviction_wait(replica, c)
    if (scripts.ran or not scripts_may_run(replica)) and replica_is_overdue(replica, c):
        return replica_refuse_overdue(replica, c)
    if not c.awaits_script:
        c.awaits_script = True
        client_push(&scripts.waiting, c)
    return request_park(replica, c, WAITS_SCRIPTS)


cdef void scripts_announce(ReplicaState *replica) noexcept nogil:
    cdef uint32_t peer, id
    cdef Client *c
    debug_expect(not replica.scripts.ran, b"a long step must begin its batch")
    long_step_announce(replica)
    replica.scripts.phase = ENDED
    # Their origins would time out those that wait for a long step, and could not say that they have done nothing.
    for peer in range(1, REPLICAS_MAX + 1):
        for id in range(replica.forwarded[peer].capacity):
            c = replica.forwarded[peer].items[id]
            if c == NULL or c.request.kind == RESP_NOTHING:
                continue
            if c.request.needs & NEEDS_LONG_STEP and connection_hears(c):
                forward_keep_alive(replica, c)


cdef bint scripts_hold_back(ReplicaState *replica, Client *c) noexcept nogil:
    # Let a write wait for the next scripts, or refuse it. Return False in the first case.
    debug_expect(buf_size(&replica.scripts.waiting) > 0, b"a write is held back only for scripts")
    if not replica.scripts.ran and not scripts_may_run(replica) and replica_is_overdue(replica, c):
        return replica_refuse_overdue(replica, c)
    room_join(replica, c)
    return request_park(replica, c, WAITS_SCRIPTS)


cdef inline bint client_watches(const Client *c) noexcept nogil:
    # The tests of watched keys need more than the copies have, so they run only on the real databases.
    return client_is_exec(c) and db_op_counted(db_op_arg(db_request(request_op(c))), 0) > 0


cdef inline bint scripts_may_run(ReplicaState *replica) noexcept nogil:
    cdef Log *log = &replica.log
    return log_may_propose(log) and log_applied(log) == log_proposed(log) and not log_is_late(log)


cdef bint scripts_leave_no_room(const ReplicaState *replica) noexcept nogil:
    cdef const Batch *b = replica.open
    if b.reply_bytes > BATCH_REPLIES_MAX:
        return True
    return batch_is_full(b, &replica.settings) or replica_may_exceed_memory(replica)


cdef bint scripts_run(ReplicaState *replica, Client *c) noexcept nogil:
    # Return False if it has done nothing, and must run again.
    cdef Batch *b = replica.open
    cdef size_t at = buf_size(&b.body), before = buf_size(&b.extra), replied
    cdef uint32_t written
    cdef bint is_marked, is_long = c.request.needs & NEEDS_LONG_STEP != 0
    cdef Growths growths
    expect(scripts_may_run(replica) and (replica.scripts.is_open or not b.count), b"scripts must see earlier writes")
    if client_is_exec(c):
        watch_renew(replica, request_op(c), at, True)
    if not workspace_run(replica, c):
        replica.scripts.phase = ENDED
        if is_long:   # it has taken its time, so the step ends like any other
            long_step_note_run(replica)
            b.force = True
        return False
    replica.scripts.ran += 1
    replica.admitted_at = replica.now
    if not b.count and scripts_may_read(replica, c) and not workspace_needs_entry(replica.scripts.workspace):
        scripts_answer_read(replica, c)
        return True
    if is_long:
        long_step_note_run(replica)
    if c.marks and c.request.has_read:
        pushes_note_operation(replica, c, request_op(c), False)   # its writes come later
    if not buf_size(&b.hooks):
        b.opened_us = replica.now
    written = <uint32_t>(buf_size(&b.body) - at)
    is_marked = c.peer and c.stream.number
    b.requests += 1
    batch_hook(b, SCRIPT_HOOK, c, c.request.command, <const char *>&written, sizeof(written))
    workspace_move_reply(replica, &b.extra)
    batch_hooks(b)[batch_hook_count(b) - 1].size = buf_size(&b.extra) - before
    replied = buf_size(&b.extra) - before - sizeof(written)
    if c.is_bound:
        proxied_mark_script(b, c, b.extra.data + b.extra.end - replied, replied, written > 0)
    elif is_marked and written and scripts_is_command(request_op(c)):   # the origin can make a reply of any length
        marks_note_write(b, c, at)
    # Without a mark, a script that only read gets an error at its origin if the master dies after a later write.
    elif is_marked and (written or (b.count and replied <= READ_MARKED_BYTES_MAX)):
        marks_note_script(b, c, at, b.extra.data + b.extra.end - replied, replied)
    replica_growths(replica, &growths)
    while at < buf_size(&b.body):
        db_growth_note(&replica.dbs, b.body.data + at, &b.growth, &growths)
        at += db_op_size(b.body.data + at)
    b.force = True   # also without writes: that the batch is chosen proves that the script saw the last state
    b.reply_bytes += replied
    c.hooked_bytes += replied
    return True


cdef inline bint scripts_is_command(const char *op) noexcept nogil:
    return PARTS[db_op_code(op)] and not SCRIPTS[db_op_code(op)]


cdef bint scripts_may_read(ReplicaState *replica, Client *c) noexcept nogil:
    # Whether this script can be answered as a read, if it sees no more than a read would now.
    cdef const char *op = db_unrecorded(&replica.dbs, request_op(c))
    if db_op_code(op) != OP_SCRIPT or c.request.needs & NEEDS_LONG_STEP or c.marks:
        return False
    return connection_read(c) == DO_RUN


cdef void scripts_answer_read(ReplicaState *replica, Client *c) noexcept nogil:
    cdef Buf *output = client_begin_reply(c)
    cdef size_t before
    expect(output != NULL, b"a read needs an open connection")
    before = buf_size(output)
    workspace_move_reply(replica, output)
    count_reply(&replica.counts, output, before, c.request.command)
    replica.reads += 1
    replica_hold(replica, c, before, NULL)


cdef size_t scripts_apply(
    ReplicaState *replica, const Hook *hook, const char *data, DbPrefetch *ahead, const char *value, size_t at
) noexcept nogil:
    # Apply the writes of a script from `at` on, and write its reply. Return where they end.
    cdef size_t end = at + xx_u32(data), size = hook.size - 4
    cdef Buf *output = client_begin_reply(hook.client)
    cdef bint is_tracked = hook.client.marks & MARK_TRACKED != 0 and at < end
    if is_tracked:
        pushes_take_changes(replica, NOBODY_ID)
    while at < end:
        db_run_next(&replica.dbs, ahead, value + at, replica.time_ms, 2, NULL)
        at += db_op_size(value + at)
    if is_tracked:
        pushes_note_writes(replica, hook.client)
    if output != NULL:
        buf_add(output, data + 4, size)
        count_reply(&replica.counts, output, buf_size(output) - size, hook.command)
        client_note_exec_reply(hook.client, size, 1)
    return end


# The microseconds of TIME.
cdef void scripts_begin_epoch(ReplicaState *replica) noexcept nogil:
    # Earlier masters may have used all microseconds of the log time before this epoch's entry.
    replica.scripts.epoch, replica.scripts.moved_at = replica.dbs.shared.epoch, 0
    replica.scripts.last_us = 1000 * (replica.dbs.shared.least_ms - SHOWN_AHEAD_MS) + 999


cdef inline bint scripts_is_spent(const ReplicaState *replica, uint64_t time_ms) noexcept nogil:
    return replica.scripts.last_us >= 1000 * time_ms + 999 and not replica.dbs.shared.is_time_held


cdef void scripts_leave_spent_ms(ReplicaState *replica) noexcept nogil:
    # A master whose clock is behind the entries that it has inherited would let scripts wait until it has caught up.
    # So the log time moves on, no faster than that clock.
    cdef uint64_t steady_ms = replica.clock.steady_ms, stamp_ms = replica_stamp_ms(replica)
    if replica.scripts.moved_at < steady_ms < stamp_ms and scripts_is_spent(replica, stamp_ms):
        replica.scripts.moved_at, replica.sealed_ms = steady_ms, stamp_ms + 1


cdef int scripts_next_us(ReplicaState *replica, uint64_t time_ms) noexcept nogil:
    # Return the microseconds for the next request. The first ones vary, since programs use them as a seed, and
    # differ between cells.
    cdef Scripts *scripts = &replica.scripts
    cdef uint64_t drawn = (time_ms ^ replica.settings.log.cell_id) * 0x9E3779B97F4A7C15ULL >> 32
    if replica.dbs.shared.is_time_held:
        return 0
    if scripts.last_us < 1000 * time_ms:
        scripts.last_us = 1000 * time_ms + drawn % FIRST_US_MAX
    elif not scripts_is_spent(replica, time_ms):   # else this is a reader, whose run is dropped
        scripts.last_us += 1
    return <int>(scripts.last_us % 1000)


# The turn.
cdef bint scripts_fill(ReplicaState *replica) noexcept nogil:
    # Run the waiting scripts if their time has come. Return whether the open batch may be sealed. If they have run, it
    # must be sealed in this turn.
    cdef Scripts *scripts = &replica.scripts
    cdef uint64_t work = replica.work
    cdef bint is_announced
    expect(scripts.phase == GATHERING and not scripts.ran, b"a batch of scripts must not outlast its turn")
    if not replica_serving(replica):
        scripts_release(replica)
        return True
    if not scripts_may_join_batch(replica):
        return True
    if not scripts_may_run(replica):
        return log_is_late(&replica.log)   # entries that only advance the log time must not delay the scripts, either
    if scripts_await_memory(replica):   # they keep their place, or the writes before them would take it each time
        replica_force_entry(replica)
        return True
    scripts.is_deferred = scripts.early_cost > SCRIPTS_COST_MAX
    if scripts.is_deferred:   # one turn must not hold two whole steps
        scripts_release(replica)
        return False
    replica.work = 0
    if not scripts.yields or not room_is_awaited(replica):
        with gil:   # once for all of them
            scripts_run_waiting(replica)
    scripts.yields = scripts.ran and scripts_leave_no_room(replica)
    if scripts.ran and buf_size(&scripts.waiting):   # the others keep their order, and go on when this entry is applied
        replica.open.force = True
    is_announced = replica.long_steps.phase == LONG_ANNOUNCED   # then nothing may come before its run
    if not is_announced:
        replica.work = 0
        scripts_add_held_writes(replica)
        if not buf_size(&scripts.waiting) or not (scripts.ran or replica.open.count):   # else they keep their order
            scripts_release(replica)
    if scripts.is_open:
        workspace_close(scripts.workspace)
    scripts.phase, scripts.ran = GATHERING, 0
    replica.work += work
    return not is_announced


cdef void scripts_add_held_writes(ReplicaState *replica) noexcept nogil:
    # The scripts behind these writes in their pipelines, and the pops for all pushes, share the batch, too.
    cdef Scripts *scripts = &replica.scripts
    cdef bint takes_scripts = scripts.phase == RUNNING
    scripts.phase = JOINING
    room_serve(replica)
    if takes_scripts and buf_size(&scripts.waiting) and replica.open.count:
        with gil:
            scripts_run_waiting(replica)
        scripts.phase = JOINING
        room_serve(replica)
    if replica.open.count:
        replica_serve_waiters(replica)


cdef void scripts_run_waiting(ReplicaState *replica) noexcept:
    # A client that the batch has no room for stays the first, unless it has had its share.
    cdef Scripts *scripts = &replica.scripts
    cdef uint32_t ran
    cdef Client *c
    scripts.phase = RUNNING
    while buf_size(&scripts.waiting) and scripts.phase == RUNNING and not replica_is_busy(replica):
        memcpy(&c, scripts.waiting.data + scripts.waiting.start, sizeof(Client *))
        expect(c.awaits_script, b"a client that waits for scripts must be marked")
        if c.marks and c.pending and c.batch == replica.open:
            scripts.phase = ENDED   # tracking would note the reads of its script before its earlier writes
            break
        ran = scripts.ran
        replica_run(replica, c)
        if scripts.phase == RUNNING or c.request.waits == WAITS_TURN:
            c.awaits_script = False
        elif scripts.ran > ran:
            client_push(&scripts.waiting, c)
        else:
            break
        client_unref(client_pop(&scripts.waiting))


cdef void scripts_release(ReplicaState *replica) noexcept nogil:
    # Let all these clients try again, so that they notice a timeout or another master.
    cdef Scripts *scripts = &replica.scripts
    cdef Client *c
    cdef size_t at
    debug_expect(scripts.phase != RUNNING, b"clients must stay listed while their scripts run")
    while buf_size(&scripts.waiting):
        c = client_pop(&scripts.waiting)
        c.awaits_script = False
        replica_queue(replica, c)   # it may wait for something else by now
        client_unref(c)
    for at in range(buf_size(&replica.room.clients) // sizeof(Client *)):
        replica_queue(replica, room_client(&replica.room, at))
