# Admission: every reason to refuse or delay a request, in the order in which a request meets them.
#
#  1. admit_request, after parsing: the request is too large, has too many keys, or is large but stores no large value.
#     Before that, admit_large lets large requests take turns.
#  2. admit_queued, after MULTI: the memory is full. transaction.pyx has the rules of MULTI itself.
#  3. admit_level, if the request is above the cell's known level: refuse it, wait, or let the master decide.
#     Then replica_route, at a replica that is not the master: redirect it, forward it, or wait for a master.
#  4. admit_write, at the master: judge_write has each reason, and defer_write what follows from it. A delayed write
#     waits at most until its deadline (deadlines.pyx). An admitted one enters the open batch through batch_append,
#     unless it would change nothing and futile.pyx answers it.
#  5. admit_read, admit_deferred_read: the read is too costly, or its batch has no room for the reply.
#
# A request's bounds (upper estimates of its time, bytes and memory) are often far too high, so they alone refuse
# nothing. A request whose bounds exceed a limit runs on the copies, the master's scratch databases, as a script does.
# There a meter counts what it really does.
#
# Unless noted, a function returns False if the request has to wait and be retried.
#
# Only the master checks the memory limit, before a write gets into the log: a log entry has its effect on every
# replica, whatever that replica's limit is. The log and the clients' buffers do not count, as deleting keys would not
# shrink them. The limits for these buffers are at the end of this file.

cdef enum Redirect:
    REDIRECT_AUTO
    REDIRECT_MOVED
    REDIRECT_FORWARD

cdef enum LevelVerdict:
    LEVEL_PASSED_ON
    LEVEL_AWAITED
    LEVEL_LACKING

cdef enum WriteVerdict:
    WRITE_ADMITTED
    WRITE_AT_REPLICA
    WRITE_LACKS_DISK
    WRITE_LACKS_MEMORY
    WRITE_TOO_HUGE
    WRITE_AT_CEILING
    WRITE_LACKS_ROOM
    WRITE_ON_COPIES
    WRITE_BEHIND_SCRIPTS
    WRITE_BEHIND_OWN
    WRITE_COSTLY
    WRITE_MAY_FLOOD

cdef struct WriteBounds:
    uint64_t work_bytes    # the most bytes that applying the write may handle; counts against the batch's limit
    uint64_t reply_bytes   # the longest possible reply, or 0 if it is short; counts against the client's limit

cdef enum:
    MOVED_BYTES = 320    # buffer size for a -MOVED reply
    IDLE_US = 1_000_000  # interval between two checks for idle clients


# 1. After parsing.
cdef inline bint admit_request(const ReplicaState *replica, Client *c, bint oversized) noexcept nogil:
    # Return False if the request is rejected, and replaced by its error. `oversized` means that the parser has skipped
    # the request for its size.
    if oversized:
        return admit_skipped(c)
    return request_size(c) <= ITEM_BYTES * REQUEST_KEYS_MAX or admit_long(&replica.settings, c)


cdef bint admit_skipped(Client *c) noexcept nogil:
    cdef char text[256]
    snprintf(text, sizeof(text), REPLY_ERR_TOO_LARGE, <int>c.parser.value_bytes_max, <int>c.parser.request_bytes_max)
    return client_reject(c, text)


cdef bint admit_long(const Settings *s, Client *c) noexcept nogil:
    if c.request.kind <= RESP_WRITE and db_op_keys(request_op(c)) > REQUEST_KEYS_MAX:
        return client_reject(c, REPLY_ERR_MANY_KEYS)
    if u64_min(request_size(c), s.request_bytes_max) > USUAL_REQUEST_BYTES_MAX:
        if c.request.kind > RESP_WRITE or db_is_oversized(request_op(c)):
            return client_reject(c, REPLY_ERR_NOT_LARGE)
    elif u64_min(request_size(c), s.value_bytes_max) > USUAL_VALUE_BYTES_MAX:
        if c.request.kind <= RESP_WRITE and db_is_oversized(request_op(c)):
            return client_reject(c, REPLY_ERR_NOT_LARGE)
    return True


cdef bint admit_large(ReplicaState *replica, Client *c) noexcept nogil:
    # Whether to go on parsing a large request. Encoding and logging copy a request several times. To bound memory, a
    # large request waits while another one has such copies at this replica, unless no large request has proceeded
    # within write_timeout.
    cdef uint64_t since = u64_max(c.request.waiting_since, replica.large_at)
    cdef bint is_taken = replica.flight_memory + replica.open.growth.memory > USUAL_REQUEST_BYTES_MAX
    cdef const Client *other
    cdef uint32_t i
    if c.peer or c.parser.skipping or resp_missing(&c.parser, buf_size(&c.input)):
        return True
    if c.request.waiting_since and deadline_has_passed(replica, c, since):
        return True
    for i in range(replica.clients.capacity):
        other = replica.clients.items[i]
        if other != NULL and other != c:
            is_taken |= other.request.kind != RESP_NOTHING and request_size(other) > USUAL_REQUEST_BYTES_MAX
            is_taken |= u64_max(buf_size(&other.stream.outbox), buf_size(&other.stream.kept)) > USUAL_REQUEST_BYTES_MAX
    if not is_taken:
        c.request.waiting_since, replica.large_at = 0, replica.now
        return True
    c.request.waiting_since = c.request.waiting_since or replica.now
    connection_stuck(c)
    return request_park(replica, c, WAITS_TURN)


# 2. After MULTI.
cdef bint admit_queued(ReplicaState *replica, Client *c) noexcept nogil:
    # Return False if a request after MULTI is rejected for lack of memory. Only the master checks this, so a follower's
    # client gets the error at EXEC.
    debug_expect(c.transaction != TRANSACTION_OUTSIDE, b"only a transaction queues requests")
    if not replica_is_memory_full(replica) or not replica_serving(replica):
        return True
    if c.request.kind != RESP_WRITE or not db_op_has(request_op(c), NEEDS_MEMORY):
        return True
    if clustering_is_foreign(replica, request_op(c)):
        return True
    replica.refused_memory += 1
    return client_reject(c, REPLY_ERR_MEMORY)


# 3. Above the cell's level, and at a replica that is not the master.
cdef LevelVerdict admit_level(ReplicaState *replica, const Client *c, uint32_t level) noexcept nogil:
    # Return the verdict on a request of a higher level than log_level_served. A follower may not have applied a rise of
    # the level yet. So it lets the master decide, unless the master's release does not know the request.
    cdef uint32_t master = replica_remote_master(replica, c)
    if level > log_level_supported(&replica.log):
        return LEVEL_LACKING
    if replica_serving(replica):
        return LEVEL_AWAITED if level <= log_level_needed(&replica.log) else LEVEL_LACKING
    if not master:
        return LEVEL_PASSED_ON   # replica_route waits for a master
    if not link_may_send(&replica.log, master, 1, HEADER_BYTES):
        return LEVEL_AWAITED     # a request queued now may later reach a master of another release
    return LEVEL_PASSED_ON if level <= log_peer_level(&replica.log, master) else LEVEL_LACKING


cdef bint replica_route(ReplicaState *replica, Client *c) noexcept nogil:
    # Redirect, forward or refuse a request about data.
    cdef char moved[MOVED_BYTES]
    cdef uint32_t master
    if not connection_pass(c):
        return False
    if c.peer and not log_opening(&replica.log):
        return replica_refuse(replica, c, REPLY_ERR_NOT_DONE[MASTER_CHANGED])
    # A witness can't forward: failover marks and pushes need the writes to be applied at the forwarding replica.
    if db_unlikely(log_is_witness(&replica.log)):
        return replica_refuse_as_witness(replica, c)
    # EXEC is never redirected, since the commands that it executes are queued at this replica.
    if not client_is_exec(c) and replica_moved(replica, c, moved):
        return replica_refuse(replica, c, moved)
    master = replica_remote_master(replica, c)
    if master:
        return replica_forward(replica, c, master)
    return replica_wait_for_master(replica, c)


cdef bint replica_refuse_as_witness(ReplicaState *replica, Client *c) noexcept nogil:
    cdef char error[MOVED_BYTES + 64]
    cdef const char *master = replica.addresses[log_master(&replica.log)]
    snprintf(error, sizeof(error), b"%s%s\r\n", REPLY_ERR_WITNESS, master if master[0] else <const char *>b"unknown")
    return replica_refuse(replica, c, error)


cdef bint replica_wait_for_master(ReplicaState *replica, Client *c) noexcept nogil:
    cdef bint is_late = replica.masterless != 0 and replica.now - replica.masterless > replica.settings.wait_master_us
    if is_late or deadline_is_cut_short(replica, c, replica.deadlines.heard_at):
        return replica_refuse(replica, c, <const char *>replica.outage if replica.outage[0] else REPLY_ERR_NO_MASTER)
    return request_park(replica, c, WAITS_TURN)


cdef uint32_t replica_remote_master(ReplicaState *replica, const Client *c) noexcept nogil:
    # Return the master if it is another replica and this client's requests may go there; otherwise 0.
    if c.peer or replica_serving(replica) or log_opening(&replica.log):
        return 0
    return log_master(&replica.log)


cdef bint replica_moved(ReplicaState *replica, const Client *c, char *moved) noexcept nogil:
    # Write the request's -MOVED reply into `moved`. Return False if it gets none, for example because it has no keys.
    cdef int redirect = replica.settings.redirect
    cdef uint32_t master = 0
    if redirect == REDIRECT_MOVED or (redirect == REDIRECT_AUTO and c.redirect):
        master = replica_remote_master(replica, c)
    if not master or (c.readonly and c.request.kind != RESP_WRITE) or not db_op_keys(request_op(c)):
        return False
    snprintf(moved, MOVED_BYTES, b"-MOVED %u %s\r\n", resp_slot(request_op(c)), replica.addresses[master])
    return True


# 4. Writes at the master.
cdef bint admit_write(ReplicaState *replica, Client *c) noexcept nogil:
    cdef WriteBounds bounds
    cdef WriteVerdict verdict
    debug_expect(replica_serving(replica), b"only the master admits writes")
    if DEBUGGING:   # the compiler can't drop the call
        expect(db_op_level(request_op(c)) <= log_level(&replica.log), b"no operation may be above the cell's level")
    # The write waits if its reply would overtake one that another replica still owes the client.
    if not connection_write(c):
        return False
    replica.clock.is_relied_on = True
    verdict = judge_write(replica, c, &bounds)
    if db_unlikely(verdict != WRITE_ADMITTED):
        return defer_write(replica, c, verdict)
    if db_unlikely(not replica.open.count) and db_may_be_futile(db_request(request_op(c))):
        if futile_answer(replica, c):
            return True
    batch_append(replica, c, &bounds)
    return True


cdef inline WriteVerdict judge_write(ReplicaState *replica, Client *c, WriteBounds *bounds) noexcept nogil:
    # Return the first reason to keep a write out of the open batch. If there is none, fill in `bounds`.
    cdef const char *op = request_op(c)
    cdef size_t size = db_op_size(op)
    cdef Batch *b = replica.open
    cdef WriteVerdict verdict
    cdef bint is_full
    if db_is_replica(&replica.dbs) and not c.request.needs & NEEDS_SCRIPT and db_op_has(op, CHANGES_KEYS):
        return WRITE_AT_REPLICA       # the cell replicates a Redis server, and must keep the same keys
    if replica_lacks_disk(replica, c):
        return WRITE_LACKS_DISK       # the rest of the disk is kept for deletions and snapshots
    if replica_lacks_memory(replica, c):
        return WRITE_LACKS_MEMORY     # the store is above `maxmemory`, and this write may add to it
    if db_unlikely(size >= HUGE_BYTES) and replica_is_too_huge(replica, c):
        return WRITE_TOO_HUGE         # the write's copies in buffers and log would exceed the container's memory
    if db_unlikely(replica.eviction.policy) and eviction_is_near(replica, c) and eviction_meets_ceiling(replica, c):
        return WRITE_AT_CEILING       # keys must be evicted first, or a cache's hash table would grow
    if db_unlikely(c.request.needs & (NEEDS_SCRIPT | NEEDS_COPIES)):
        return WRITE_ON_COPIES        # the log gets the request's effects, and not the request itself
    if db_unlikely(replica.scripts.waiting.end != 0) and scripts_are_delayed(replica, c):
        return WRITE_BEHIND_SCRIPTS   # scripts wait until the log is applied; steady writes would starve them
    is_full = batch_is_full(b, &replica.settings) or log_is_late(&replica.log) or replica_may_exceed_memory(replica)
    is_full = is_full or (room_is_awaited(replica) and room_is_ahead(replica))
    if c.request.reply_bound and (is_full or batch_lacks_space(b, c.request.reply_bound, c.request.waiting_since)):
        return WRITE_LACKS_ROOM       # judged by the last attempt's bound, which is costly to compute again
    # A costly write could hold up the cell. The client's pending writes go first, as they may make it cheaper.
    if replica_is_too_costly(replica, c):
        return WRITE_BEHIND_OWN if c.pending else WRITE_COSTLY
    verdict = judge_bounds(replica, c, is_full, bounds)
    if verdict != WRITE_ADMITTED:
        batch_leave_out(b, c)
    return verdict


cdef inline WriteVerdict judge_bounds(
        ReplicaState *replica, Client *c, bint is_full, WriteBounds *bounds) noexcept nogil:
    # Compute a write's bounds on work and reply size, and judge it by them. Both are 0 for a plain SET.
    cdef const char *op = request_op(c)
    cdef uint64_t work = 0, reply = 0
    if db_gives_value(op):
        work = replica_giving_bound(replica, c, &reply)
    elif db_takes_long(op) or db_op_count(op) > COST_FREE_KEYS:
        work = replica_work_bound(replica, c)
        if db_op_code(op) == OP_BITFIELD and not db_op_flags(op) & FIELD_ALONE:
            reply = request_size(c)   # each subcommand of BITFIELD is longer than its result
    if reply and c.pending and c.hooked_bytes + reply > HOOKED_BYTES_MAX:
        return WRITE_MAY_FLOOD        # applying a batch can't pause until the client has read its replies
    if work and not is_full and replica_may_be_too_large(replica, c, work) and request_may_use_copies(c):
        return WRITE_COSTLY           # only a run on the copies shows whether the write stays within the limits
    if is_full or batch_lacks_space(replica.open, work, c.request.waiting_since):
        c.request.reply_bound = work
        return WRITE_LACKS_ROOM       # the batch is full, the disk is behind, or others have waited longer
    bounds.work_bytes, bounds.reply_bytes = work, reply
    return WRITE_ADMITTED


cdef bint defer_write(ReplicaState *replica, Client *c, WriteVerdict verdict) noexcept nogil:
    # Refuse a write that is not admitted, let it wait, or run it on the copies.
    cdef int done
    if verdict == WRITE_AT_REPLICA:
        return replica_refuse(replica, c, REPLY_ERR_REPLICA)
    if verdict == WRITE_LACKS_DISK:
        return replica_refuse(replica, c, clustering_refusal(replica, request_op(c), replica_disk_error(replica)))
    if verdict == WRITE_LACKS_MEMORY:
        return replica_refuse_memory(replica, c)
    if verdict == WRITE_TOO_HUGE:
        done = replica_refuse(replica, c, REPLY_ERR_HUGE)
        replica.refused_memory += done
        return done
    if verdict == WRITE_AT_CEILING:
        return eviction_wait(replica, c)
    if verdict == WRITE_LACKS_ROOM:
        return replica_wait_for_room(replica, c)
    if verdict == WRITE_ON_COPIES:
        done = clustering_test(replica, c)
        return (scripts_read_early(replica, c) or scripts_admit(replica, c)) if done == GOES_ON else done
    if verdict == WRITE_BEHIND_SCRIPTS:
        return scripts_hold_back(replica, c)
    if verdict == WRITE_COSTLY:
        return admit_costly(replica, c)
    if verdict == WRITE_MAY_FLOOD:
        return admit_overestimated(replica, c)
    debug_expect(verdict == WRITE_BEHIND_OWN, b"each verdict has its consequence")
    return False   # the replies to its earlier writes wake the client


cdef inline void batch_append(ReplicaState *replica, Client *c, const WriteBounds *bounds) noexcept nogil:
    # Add an admitted write to the open batch, with the hook that replies to it once the batch is applied.
    cdef Batch *b = replica.open
    cdef size_t size = db_op_size(request_op(c))
    debug_expect(bounds.work_bytes < INSTANCE_MAX, b"the bound of a write must be finite")
    replica.admitted_at = replica.now
    if not buf_size(&b.hooks):
        b.opened_us = replica.now
    b.reply_bytes += bounds.work_bytes
    c.hooked_bytes += bounds.reply_bytes
    buf_add(&b.body, c.request.data.data + c.request.data.start, size)
    b.count += 1
    b.requests += 1
    if db_unlikely(bounds.work_bytes >= WORK_HEAVY):
        c.request.takes_long = not c.peer
    if client_is_exec(c):
        watch_renew(replica, b.body.data + b.body.end - size, buf_size(&b.body) - size, False)
    replica_note_growth(replica, c)
    batch_hook(b, WRITE_HOOK, c, c.request.command, c.request.data.data + size, request_size(c) - size)
    if c.peer | c.is_bound:
        if c.is_bound:
            proxied_mark_write(b, c, buf_size(&b.body) - size)
        elif c.stream.number:
            marks_note_write(b, c, buf_size(&b.body) - size)


cdef bint admit_costly(ReplicaState *replica, Client *c) noexcept nogil:
    # Run a request with too large an estimated cost or reply on scratch copies, like a script, or refuse it.
    debug_expect(not c.request.needs & NEEDS_SCRIPT, b"a script has no bounds")
    if not request_may_use_copies(c):
        return replica_refuse(replica, c, REPLY_ERR_COST)
    c.request.needs |= NEEDS_COPIES
    return admit_write(replica, c)


cdef bint admit_overestimated(ReplicaState *replica, Client *c) noexcept nogil:
    # Handle a request whose reply bound, added to those of the client's pending replies, exceeds the limit. Usually it
    # waits, since applying a batch can't pause until the client reads. But if a few long members of a collection
    # inflate the bound, the request runs on the copies, which show the real size.
    if c.request.needs or not db_has_long_outlier(&replica.dbs, request_op(c)) or replica_lacks_disk(replica, c):
        return False
    return admit_costly(replica, c)


cdef inline bint replica_lacks_disk(ReplicaState *replica, const Client *c) noexcept nogil:
    cdef size_t size = batch_size(replica.open) + request_size(c)
    return log_full(&replica.log, size) and log_full_for(&replica.log, size, admission_left_by(request_op(c)))


cdef bint replica_lacks_disk_from(ReplicaState *replica, size_t at) noexcept nogil:
    # Whether the disks lack space for the writes that a script has added to the open batch, from offset `at` on.
    cdef const Buf *body = &replica.open.body
    while at < body.end and log_full(&replica.log, batch_size(replica.open)):
        if log_full_for(&replica.log, batch_size(replica.open), admission_left_by(body.data + at)):
            return True
        at += db_op_size(body.data + at)
    return False


cdef uint32_t admission_left_by(const char *op) noexcept nogil:
    if db_op_has(op, BRINGS_NO_RELIEF):
        return LEFT_BY_WRITES
    if db_op_has(op, FLUSHES):
        return LEFT_BY_FLUSHES
    return LEFT_BY_DELETIONS if db_op_has(op, DELETES) else LEFT_BY_READS


cdef inline bint request_may_use_copies(const Client *c) noexcept nogil:
    # A blocking request needs no copies: each try is one command, whose own limits keep it short. Requests about the
    # history of changes can't use the copies, which lack that history.
    return not (c.request.needs & NEEDS_TRIES or db_op_has(request_op(c), ON_HISTORY))


cdef inline bint replica_may_be_too_large(ReplicaState *replica, const Client *c, uint64_t bound) noexcept nogil:
    return replica_may_overshoot(replica, c) or (bound > HANDLED_BYTES_MAX and replica_may_outgrow(replica, c))


cdef bint replica_may_outgrow(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether the request may handle more than HANDLED_BYTES_MAX, in which case its logged MultiOp would do nothing.
    cdef const char *op = request_op(c)
    cdef Growths growths
    cdef Parts parts, counted
    cdef uint32_t count = 0
    if not MAY_OUTGROW[db_op_code(op)] or db_is_settled(&replica.dbs, op):
        return False
    db_parts(op, &parts)
    counted = parts
    while db_next_part(&counted) != NULL:
        count += 1
    replica_growths(replica, &growths)
    return db_handled_bytes(&replica.dbs, parts, count, &growths) > HANDLED_BYTES_MAX


cdef inline bint replica_is_over_memory(const ReplicaState *replica) noexcept nogil:
    return replica.dbs.shared.memory > replica.settings.memory_bytes_max


cdef bint replica_is_memory_full(ReplicaState *replica) noexcept nogil:
    # A store above its limit is not full while expired keys await removal, or while eviction can free memory.
    if not replica_is_over_memory(replica) or db_frees_soon(&replica.dbs):
        return False
    return not eviction_may_help(replica)


cdef inline bint replica_lacks_memory(ReplicaState *replica, const Client *c) noexcept nogil:
    # A session's retry needs no memory, as it only gets its first reply again. Nor does a write for another cell.
    return replica_is_over_memory(replica) and db_op_has(request_op(c), NEEDS_MEMORY) and not (
        db_is_settled(&replica.dbs, request_op(c)) or clustering_is_foreign(replica, request_op(c)))


cdef bint replica_refuse_memory(ReplicaState *replica, Client *c) noexcept nogil:
    cdef const char *text = REPLY_ERR_EXEC_MEMORY if client_is_exec(c) else REPLY_ERR_MEMORY
    cdef bint done
    debug_expect(replica_is_over_memory(replica), b"an OOM refusal needs a store above its limit")
    if not replica_is_memory_full(replica):
        return replica_wait_for_memory(replica, c)
    done = replica_refuse(replica, c, text)
    replica.refused_memory += done
    return done


cdef inline bint replica_lacks_room(const ReplicaState *replica, uint64_t size, uint64_t copies) noexcept nogil:
    # Whether a write of `size` bytes is huge, and `copies` copies of it exceed the container's memory.
    return size >= HUGE_BYTES and replica_memory_used(replica) + copies * size > replica.settings.used_bytes_max


cdef bint replica_is_too_huge(ReplicaState *replica, const Client *c) noexcept nogil:
    cdef const char *op = request_op(c)
    cdef bint has_script = c.request.needs & NEEDS_SCRIPT != 0
    if not replica_lacks_room(replica, db_op_size(op), HUGE_ARGUMENT_COPIES if has_script else HUGE_COPIES):
        return False
    return (has_script or db_op_has(op, NEEDS_MEMORY)) and not (
        db_is_settled(&replica.dbs, op) or clustering_is_foreign(replica, op))


cdef inline bint replica_may_exceed_memory(const ReplicaState *replica) noexcept nogil:
    # Whether the writes under way may take the store far beyond its memory limit. They often need much less than their
    # bounds, if they replace values or do nothing. So further writes wait for the outcome, and are not refused.
    cdef uint64_t more = replica.flight_memory + replica.open.growth.memory, most = replica.settings.memory_bytes_max
    return not replica_is_over_memory(replica) and replica.dbs.shared.memory + more > most + most // GROWN_SHARE


cdef inline bint replica_overshoots(const ReplicaState *replica, uint64_t before, uint64_t after) noexcept nogil:
    # Whether growing from `before` to `after` bytes takes the store too far beyond its memory limit.
    return after > replica_memory_allowed(replica, before)


cdef inline uint64_t replica_memory_allowed(const ReplicaState *replica, uint64_t before) noexcept nogil:
    cdef uint64_t most = replica.settings.memory_bytes_max
    cdef uint64_t share = <uint64_t>EVICT_ROOM_SHARE if eviction_may_help(replica) else <uint64_t>GROWN_SHARE
    return u64_max(before, most) + most // share + GROWN_LEEWAY


cdef bint replica_may_overshoot(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether a write may take the store too far beyond its memory limit, by a pessimistic bound.
    return db_op_has(request_op(c), MULTIPLIES) and replica_bound_overshoots(replica, c)


cdef bint replica_suits_copies(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether a write may run on the copies merely so that eviction learns how many keys it adds. The copies refuse any
    # write that overshoots the memory limit, while plain admission checks that only for those in MULTIPLIES.
    if not request_may_use_copies(c):
        return False
    return db_op_has(request_op(c), MULTIPLIES) or not replica_bound_overshoots(replica, c)


cdef bint replica_bound_overshoots(ReplicaState *replica, const Client *c) noexcept nogil:
    cdef uint64_t memory = replica.dbs.shared.memory, more
    cdef const char *op = request_op(c)
    cdef Growths growths
    cdef Growth growth
    if FILLS[db_op_code(op)]:
        return replica_overshoots(replica, memory, memory + db_made_bytes(op))
    memset(&growth, 0, sizeof(growth))
    replica_growths(replica, &growths)
    db_growths_add(&growths, &growth)
    db_growth_note(&replica.dbs, op, &growth, &growths)
    more = growth.memory
    db_growth_free(&growth)
    return replica_overshoots(replica, memory, memory + more) and not db_is_settled(&replica.dbs, op)


cdef inline bint replica_is_too_costly(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether the request may block the cell for too long. A session's retry can't: it only repeats a reply.
    return not db_is_cheap(request_op(c)) and db_cost(&replica.dbs, request_op(c)) > COST_MAX and not (
        db_is_settled(&replica.dbs, request_op(c)))


cdef uint64_t replica_reply_bound(ReplicaState *replica, const Client *c) noexcept nogil:
    # Return an upper bound for the size of the request's reply, whichever pending writes are applied first.
    cdef Growths growths
    replica_growths(replica, &growths)
    return db_reply_bound(&replica.dbs, request_op(c), &growths)


cdef uint64_t replica_giving_bound(ReplicaState *replica, const Client *c, uint64_t *reply) noexcept nogil:
    # Return the work bound of a write that replies with a value, and set `reply` to the bound of that reply.
    cdef Growths growths
    replica_growths(replica, &growths)
    return db_giving_bound(&replica.dbs, request_op(c), &growths, reply)


cdef uint64_t replica_work_bound(ReplicaState *replica, const Client *c) noexcept nogil:
    # Return an upper bound for the bytes that a write with a short reply may handle.
    cdef Batch *b = replica.open
    cdef const char *ops = b.body.data + b.body.start + VALUE_BYTES
    cdef Growths growths
    debug_expect(VALUE_BYTES + b.changes_at <= buf_size(&b.body), b"noted changes must be within the batch")
    if not IN_PLACE[db_op_code(request_op(c))]:
        return replica_reply_bound(replica, c)
    # Update the batch's `changes` only on demand, so that other writes pay nothing for them.
    while VALUE_BYTES + b.changes_at < buf_size(&b.body):
        db_changes_forget(&b.changes, ops + b.changes_at)
        b.changes_at += db_op_size(ops + b.changes_at)
    replica_growths(replica, &growths)
    return db_change_bound(&replica.dbs, request_op(c), &growths, &b.changes)


cdef inline void batch_leave_out(Batch *b, const Client *c) noexcept nogil:
    # Computing a write's bound has noted the write in the batch's `changes`. Clear them, as the write stays out.
    if IN_PLACE[db_op_code(request_op(c))]:
        db_changes_clear(&b.changes)


cdef inline bint batch_lacks_space(const Batch *b, uint64_t bytes, uint64_t since) noexcept nogil:
    # Whether a reply of `bytes` would exceed the limit for the replies of one batch. `since` is when its request began
    # to wait, or 0. A request that waited before this batch opened may exceed the limit, or those with shorter replies
    # could starve it.
    if not b.reply_bytes or not bytes or b.reply_bytes + bytes <= BATCH_REPLIES_MAX:
        return False
    return b.reply_bytes > BATCH_REPLIES_MAX or not 0 < since < b.opened_us


cdef inline bint batch_reserve(Batch *b, uint64_t bytes, uint64_t since) noexcept nogil:
    # Reserve space for a reply. Return False if batch_lacks_space.
    debug_expect(bytes < INSTANCE_MAX, b"the bound of a reply must be finite")
    if batch_lacks_space(b, bytes, since):
        return False
    b.reply_bytes += bytes
    return True


# 5. Reads at the master.
cdef inline bint admit_read(ReplicaState *replica, const Client *c) noexcept nogil:
    # Whether a read can run at once. Otherwise it must run on the copies.
    if db_unlikely(CONTAINERS[db_op_code(request_op(c))]) and request_may_use_copies(c):
        if replica_may_outgrow(replica, c):
            return False
    return not replica_is_too_costly(replica, c)


cdef bint admit_deferred_read(ReplicaState *replica, Client *c, Batch *b, int kind) noexcept nogil:
    # Defer a read until this batch is applied, if the limits of both the client and the batch allow for its reply.
    cdef uint64_t bound
    debug_expect(request_size(c) > 0, b"a read must have an operation")
    if c.request.reply_bound and batch_lacks_space(b, c.request.reply_bound, c.request.waiting_since):
        return False   # judged by the last attempt's bound, which is costly to compute again
    bound = replica_reply_bound(replica, c) + request_size(c)
    if c.pending and c.hooked_bytes + bound > HOOKED_BYTES_MAX:
        return admit_overestimated(replica, c)
    if not batch_reserve(b, bound, c.request.waiting_since):
        c.request.reply_bound = bound
        return False
    c.hooked_bytes += bound
    if not buf_size(&b.hooks):
        b.opened_us = replica.now
    batch_hook(b, kind, c, c.request.command, request_op(c), request_size(c))
    if client_is_exec(c):
        watch_renew(replica, b.extra.data + b.extra.end - request_size(c), buf_size(&replica.open.body), False)
    if db_unlikely(kind == MARKED_READ_HOOK):
        proxied_mark_read(b, c, b.extra.data + b.extra.end - request_size(c))
    return True


# Refusing and waiting.
cdef bint replica_refuse(ReplicaState *replica, Client *c, const char *error) noexcept nogil:
    # Reply that the request is not executed.
    cdef bint done = replica_reply(replica, c, error, strlen(error))
    if done and not c.peer:
        count_refused(&replica.counts, c.request.command)
    return done


cdef bint replica_wait(ReplicaState *replica, Client *c) noexcept nogil:
    # Retry the request in the next turn, or refuse it at its deadline, even if the disk or the majority hangs.
    if replica_is_overdue(replica, c):
        return replica_refuse_overdue(replica, c)
    return request_park(replica, c, WAITS_TURN)


cdef bint replica_wait_for_room(ReplicaState *replica, Client *c) noexcept nogil:
    if replica_is_overdue(replica, c):
        return replica_refuse_overdue(replica, c)
    if c.batch != replica.open:   # a client with a request in the open batch has had its share
        room_join(replica, c)
    return request_park(replica, c, WAITS_TURN)


cdef bint replica_wait_for_memory(ReplicaState *replica, Client *c) noexcept nogil:
    replica_force_entry(replica)   # each log entry removes some expired keys, or evicts some
    replica.room.awaits_memory = True
    return replica_wait_for_room(replica, c)


cdef inline void replica_force_entry(ReplicaState *replica) noexcept nogil:
    replica.open.force |= not clustering_holds_time(replica)


cdef bint replica_refuse_overdue(ReplicaState *replica, Client *c) noexcept nogil:
    if not c.is_bound or not replica_is_stuck(replica):
        return replica_refuse(replica, c, replica_overdue_error(replica, c))
    # In an outage a proxy has its own deadlines. It learns of one from the end of its connection.
    if c.waiter != NULL:
        return request_park(replica, c, WAITS_TURN)
    if connection_quiet(c):   # else its replies give it a turn
        replica_close(replica, c, CLOSED)
    return False


cdef inline bint replica_is_stuck(ReplicaState *replica) noexcept nogil:
    return replica.is_stalled or replica.deadlines.outage_at or not log_serving(&replica.log)


cdef const char *replica_overdue_error(ReplicaState *replica, const Client *c) noexcept nogil:
    if c.request.needs & NEEDS_LONG_STEP:
        return REPLY_ERR_NO_LONG_STEP
    if replica_is_stuck(replica):
        # A stalled log is the first reason to name, since slot moves and eviction wait for the log, too.
        return REPLY_ERR_NOT_DONE[deadline_reason_for(replica, c)]
    if replica.clustering.is_alert:
        return REPLY_ERR_STILL_MOVING
    if replica_is_over_memory(replica) and not replica_is_memory_full(replica):
        return REPLY_ERR_NOT_FREED
    return REPLY_ERR_NO_TURN


cdef bint replica_is_overdue(ReplicaState *replica, Client *c) noexcept nogil:
    # Note that a request waits, and return whether it has done so for too long. After such a timeout the client's next
    # requests fail at once, until any request is admitted again.
    debug_expect(replica.now >= c.request.waiting_since, b"a wait can't begin in the future")
    if c.request.waiting_since and deadline_has_passed(replica, c, c.request.waiting_since):
        c.timed_out_at = replica.now
    if c.timed_out_at and replica.admitted_at <= c.timed_out_at:
        return True
    c.timed_out_at = 0
    if not c.request.waiting_since:
        c.request.waiting_since = replica.now
    return False


cdef bint replica_wait_for_successor(ReplicaState *replica, Client *c) noexcept nogil:
    # Retry the request after the pause for a hand-over, whose length the log limits.
    # A client with outstanding replies needs no parking, since these replies wake it.
    return connection_quiet(c) and replica_wait_for_master(replica, c)


cdef bint replica_wait_for_expiry(ReplicaState *replica, Client *c) noexcept nogil:
    # Retry the request after a log entry has advanced the log time.
    replica_force_entry(replica)
    return replica_wait(replica, c)


# Connections that buffer too much, are idle, or are dismissed. Many clients write a whole pipeline before they read a
# reply, and would wait forever if the replica stopped reading. So it buffers their requests, up to client_bytes_max,
# but stops executing them once their replies exceed OUTPUT_BYTES_MAX.
cdef void replica_end_unread(ReplicaState *replica, Client *c) noexcept nogil:
    # End the connection of a client that neither reads its replies nor stops sending requests.
    if not connection_hears(c):
        return
    replica_complain(replica, c, COMPLAINT_UNTAKEN)
    forward_hang_up(replica, c)
    if client_open_requests(c) or c.writes:
        client_fail_unknown(replica, c, NOT_READ)
    else:
        if c.sending == SENDING_FREE:
            client_write_text(c, REPLY_ERR_NOT_DONE[NOT_READ])
        replica_close(replica, c, NOT_READ)
    client_drop_requests(c)
    client_account(replica, c)


cdef void replica_evict(ReplicaState *replica) noexcept nogil:
    # End the connections that buffer most, until all together are within clients_bytes_max.
    cdef uint32_t left = EVICTIONS_MAX
    cdef uint32_t peer
    cdef Client *c
    while left and replica.clients_bytes > replica.settings.clients_bytes_max:
        left -= 1
        c = clients_largest(&replica.clients, NULL)
        for peer in range(1, log_replicas(&replica.log) + 1):
            c = clients_largest(&replica.forwarded[peer], c)
        if c == NULL:
            return
        replica_complain(replica, c, COMPLAINT_CROWDED)
        if not connection_hears(c):
            client_drop_replies(c)   # the connection is closing, but the client does not read its last replies
            c.driver_bytes, c.is_crowded_out = 0, True
        replica_cut(replica, c)


cdef Client *clients_largest(Clients *clients, Client *largest) noexcept nogil:
    # Return the client that uses most memory, or `largest` if that uses more.
    cdef Client *c
    cdef uint32_t i
    for i in range(clients.capacity):
        c = clients.items[i]
        if c != NULL and c.accounted:
            if largest == NULL or c.accounted > largest.accounted:
                largest = c
    return largest


cdef void replica_cut(ReplicaState *replica, Client *c) noexcept nogil:
    # End a connection at once, whatever its client waits for.
    cdef bint hears = connection_hears(c)
    forward_hang_up(replica, c)
    replica_end(replica, c, hears and c.writes > 0, CLOSED, hears)
    client_drop_requests(c)
    client_account(replica, c)


cdef void replica_dismiss(ReplicaState *replica, bint is_on, bint keeps_subscribers) noexcept nogil:
    # See interfaces.ReplicaDriver.dismiss_clients.
    cdef Client *c
    cdef uint32_t i
    replica.is_dismissing = is_on
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c != NULL:
            c.is_dismissed = is_on and not c.packs and not (keeps_subscribers and c.marks & MARK_LISTENS)
    replica_end_dismissed(replica)


cdef void replica_end_dismissed(ReplicaState *replica) noexcept nogil:
    # Close the dismissed clients that wait or are idle. The others follow once they have read their replies.
    cdef Client *c
    cdef uint32_t i
    for i in range(replica.clients.capacity if replica.is_dismissing else 0):
        c = replica.clients.items[i]
        if c == NULL:
            continue
        if client_is_idle(c) and replica.now > c.active_at + PIPELINE_PAUSE_US:
            c.may_continue = False
        replica_let_go(replica, c)


cdef void replica_end_idle(ReplicaState *replica) noexcept nogil:
    # Like Redis's `timeout`: end clients that neither send nor read anything, and wait for nothing.
    cdef Client *c
    cdef uint32_t i
    if replica.now < replica.idle_at:
        return
    replica.idle_at = replica.now + IDLE_US
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        debug_expect(c == NULL or replica.now >= c.active_at, b"activity can't be in the future")
        if c == NULL or c.marks & MARK_LISTENS:
            continue
        if replica.now - c.active_at > replica.idle_us and connection_finish(c):
            client_touch(replica, c)
