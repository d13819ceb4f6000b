# Consumer groups: XGROUP, and the commands that acknowledge and claim pending entries.

cdef struct StreamClaim:  # an XCLAIM or XAUTOCLAIM
    int64_t idle_ms          # an entry must have been idle for so long
    int64_t delivered_ms     # the time that it gets
    int64_t deliveries       # the count that it gets; negative: one more
    bint is_forced           # FORCE
    bint just_ids            # JUSTID
    StreamId id              # LASTID; for XAUTOCLAIM the start
    int64_t count            # XAUTOCLAIM claims or drops at most so many
    StreamGroup group        # whose entries they are
    StreamConsumer consumer  # who gets them

cdef struct StreamFound:  # the pending entries that XAUTOCLAIM has looked at
    uint64_t tries  # all
    uint64_t idle   # those that it claims
    uint64_t bytes  # of those that it claims
    uint64_t gone   # those that it drops, as the stream has lost them


cdef int stream_subcommand(const RespRequest *q, const RespCommand *row, uint8_t opcode, bint fits) noexcept nogil:
    # Encode a subcommand that begins with its key. Python answers HELP, and wrong names and arities.
    return resp_keyed(q, opcode, 0, 0, 2, 1, 0) if fits else resp_call(q, row)


cdef Collection *stream_existing(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    if c == NULL or c.exists:
        return c
    reply_text(call.out, REPLY_ERR_STREAM_MISSING)
    return NULL


cdef Collection *stream_named_group(DbCall *call, StreamGroup *group) noexcept nogil:
    # Return the stream, and read the group that the first word names.
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    if c == NULL or stream_group(c, db_word(call, 0), group):
        return c
    stream_refuse_naming(call, REPLY_ERR_STREAM_KEY_OR_GROUP, db_key_at(call, 0), db_word(call, 0))
    return NULL


cdef Collection *stream_subcommand_group(DbCall *call, const char *missing, StreamGroup *group) noexcept nogil:
    # The same for a subcommand, whose name comes first. `missing` is its error if there is no key.
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    if c == NULL or stream_group(c, db_word(call, 1), group):
        return c
    stream_refuse_naming(call, REPLY_ERR_STREAM_GROUP if c.exists else missing, db_word(call, 1), db_key_at(call, 0))
    return NULL


cdef inline bint stream_is_hidden(const DbCall *call, Text name, const StreamConsumer *consumer) noexcept nogil:
    return stream_is_inner(name, consumer) and call.all.level >= LEVEL_RELEASED


cdef bint stream_visible_consumer(
    const DbCall *call, const Collection *c, uint64_t group, Text name, StreamConsumer *consumer
) noexcept nogil:
    # Read the consumer that a client means by this name, and return whether there is one. That is never the inner one.
    return stream_consumer(c, group, name, consumer) and not stream_is_hidden(call, name, consumer)


cdef StreamSpan stream_visible_consumers(const DbCall *call, const Collection *c, uint64_t group) noexcept nogil:
    # Return the ranks of a group's consumers without the inner one, whose name is the first.
    cdef StreamSpan span = stream_consumers(c, group)
    cdef StreamConsumer consumer
    cdef Text name
    if stream_count(span):
        name = stream_consumer_at(c, span.first, &consumer)
        span.first += stream_is_hidden(call, name, &consumer)
    return span


cdef bint stream_attend(
    DbCall *call, Collection *c, uint64_t group, Text name, StreamConsumer *consumer
) noexcept nogil:
    # Read a consumer that is seen now, and return whether it was created. The caller stores the times.
    cdef bint has_record = stream_consumer(c, group, name, consumer)
    cdef bint is_new = not has_record or stream_is_hidden(call, name, consumer)
    consumer.seen_ms = call.time_ms
    if is_new:
        consumer.number = stream_other_owner(consumer.number) if has_record else stream_new_number(c)
        consumer.active_ms = -1
        stream_add_consumer(c, group, name, consumer)
        db_changed(call, 1)
    return is_new


cdef void stream_done(DbCall *call, Collection *c, uint16_t event) noexcept nogil:
    db_commit(call, c, event)
    db_changed(call, 1)
    reply_text(call.out, REPLY_OK)


# XGROUP.
cdef int resp_xgroup(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName word
    resp_word(q, 1, &word)
    if resp_is(&word, b"CREATE"):
        return stream_subcommand(q, row, OP_XGROUP_CREATE, q.argc >= 5)
    if resp_is(&word, b"SETID"):
        return stream_subcommand(q, row, OP_XGROUP_SETID, q.argc >= 5)
    if resp_is(&word, b"DESTROY"):
        return stream_subcommand(q, row, OP_XGROUP_DESTROY, q.argc == 4)
    if resp_is_long(&word, b"CREATECONSUMER"):
        return stream_subcommand(q, row, OP_XGROUP_CREATECONSUMER, q.argc == 5)
    return stream_subcommand(q, row, OP_XGROUP_DELCONSUMER, q.argc == 5 and resp_is_long(&word, b"DELCONSUMER"))


cdef bint stream_group_options(DbCall *call, int64_t *read, bint *makes) noexcept nogil:
    # Read ENTRIESREAD, and MKSTREAM unless `makes` is NULL.
    cdef Options o = options_of_call(call, 3)
    read[0] = -1
    while options_left(&o):
        if makes != NULL and options_take(&o, b"MKSTREAM", 0):
            makes[0] = True
        elif options_take(&o, b"ENTRIESREAD", 1):
            read[0] = options_integer(&o, REPLY_ERR_INTEGER)
            options_require(&o, read[0] >= -1, REPLY_ERR_XGROUP_READ)
        else:
            return stream_refuse_word(call, REPLY_ERR_XGROUP_SYNTAX, 0)
    return not o.is_refused


cdef int64_t stream_within_added(const DbCall *call, const Collection *c, int64_t read) noexcept nogil:
    # A group can't have read more entries than there have been: its lag would be negative.
    cdef int64_t added = stream_head(c).added
    return added if read > added and call.all.level >= LEVEL_ENTRIES_READ else read


cdef void db_run_xgroup_create(DbCall *call) noexcept nogil:
    cdef StreamGroup group, old
    cdef bint makes = False
    cdef Collection *c = NULL
    if stream_group_options(call, &group.read, &makes):
        c = db_collection(call, 0, TYPE_STREAM)
    if c == NULL:
        return
    group.last = stream_head(c).last
    if not c.exists and not makes:
        reply_text(call.out, REPLY_ERR_XGROUP_KEY)
    elif call.words > 6:
        stream_refuse_word(call, REPLY_ERR_XGROUP_SYNTAX, 0)
    elif not db_word_is(call, 2, b"$") and not stream_strict_id(call, 2, &group.last):
        return
    elif stream_group(c, db_word(call, 1), &old):
        reply_text(call.out, REPLY_ERR_XGROUP_BUSY)
    else:
        group.number = stream_new_number(c)
        group.read = stream_within_added(call, c, group.read)
        stream_put_group(c, db_word(call, 1), &group)
        stream_done(call, c, EVENT_XGROUP_CREATE)


cdef void db_run_xgroup_setid(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef int64_t read
    cdef Collection *c = NULL
    if stream_group_options(call, &read, NULL):
        c = stream_subcommand_group(call, REPLY_ERR_XGROUP_KEY, &group)
    if c == NULL:
        return
    group.last, group.read = stream_head(c).last, stream_within_added(call, c, read)
    if call.words > 5:
        stream_refuse_word(call, REPLY_ERR_XGROUP_SYNTAX, 0)
    elif db_word_is(call, 2, b"$") or stream_loose_id(call, 2, 0, &group.last):
        stream_put_group(c, db_word(call, 1), &group)
        stream_done(call, c, EVENT_XGROUP_SETID)


cdef void db_run_xgroup_destroy(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    cdef StreamGroup group
    if c == NULL:
        return
    if not stream_group(c, db_word(call, 1), &group):
        reply_text(call.out, <const char *>b":0\r\n" if c.exists else REPLY_ERR_XGROUP_KEY)
        return
    stream_delete_group(c, db_word(call, 1), group.number)
    db_commit(call, c, EVENT_XGROUP_DESTROY)
    db_changed(call, 1)
    reply_integer(call.out, 1)


cdef void db_run_xgroup_createconsumer(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef StreamConsumer consumer
    cdef Collection *c = stream_subcommand_group(call, REPLY_ERR_XGROUP_KEY, &group)
    if c != NULL:
        reply_integer(call.out, stream_attend(call, c, group.number, db_word(call, 2), &consumer))
        db_commit(call, c, EVENT_XGROUP_CREATECONSUMER)


cdef uint64_t db_visits_xgroup_delconsumer(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef StreamConsumer consumer
    cdef Collection *c = stream_subcommand_group(call, REPLY_ERR_XGROUP_KEY, &group)
    if c == NULL or not stream_visible_consumer(call, c, group.number, db_word(call, 2), &consumer):
        return 0
    return stream_count(stream_pendings(c, group.number, consumer.number)) * STREAM_ROW_VISITS


cdef void db_run_xgroup_delconsumer(DbCall *call) noexcept nogil:
    cdef StreamGroup group
    cdef StreamConsumer consumer
    cdef Collection *c = stream_subcommand_group(call, REPLY_ERR_XGROUP_KEY, &group)
    cdef uint64_t owned = 0
    if c == NULL:
        return
    if stream_visible_consumer(call, c, group.number, db_word(call, 2), &consumer):
        owned = stream_count(stream_pendings(c, group.number, consumer.number))
        if not db_affords(call, 0, owned, 0):
            return
        stream_delete_consumer(c, group.number, db_word(call, 2), consumer.number)
        db_commit(call, c, EVENT_XGROUP_DELCONSUMER)
        db_changed(call, 1)
    reply_integer(call.out, <int64_t>owned)


# Pending entries.
cdef void db_run_xack(DbCall *call) noexcept nogil:
    cdef Collection *c = db_collection(call, 0, TYPE_STREAM)
    cdef StreamGroup group
    cdef StreamPending pending
    cdef StreamId id
    cdef int64_t done = 0
    cdef uint32_t i
    if c == NULL:
        return
    if stream_group(c, db_word(call, 0), &group):
        if not stream_are_ids(call, 1) or not db_affords(call, 0, call.words - 1, 0):
            return
        for i in range(1, call.words):
            stream_strict_id(call, i, &id)
            if stream_pending(c, group.number, id, &pending):
                stream_delete_pending(c, group.number, id, pending.consumer)
                done += 1
        db_commit(call, c, EVENT_XACK)
        db_changed(call, done)
    reply_integer(call.out, done)


cdef inline bint stream_is_idle(const DbCall *call, const StreamPending *pending, int64_t idle_ms) noexcept nogil:
    # Whether an entry was last delivered at least so long ago.
    return idle_ms <= 0 or pending.delivered_ms <= call.time_ms - idle_ms


cdef inline bint stream_is_claimable(const DbCall *call, const StreamPending *pending, int64_t idle_ms) noexcept nogil:
    # Whether an entry is idle for so long, or released: XNACK sets its time to 0.
    return stream_is_idle(call, pending, idle_ms) or (not pending.delivered_ms and call.all.level >= LEVEL_RELEASED)


cdef bint stream_begin_claim(DbCall *call, StreamClaim *claim, const char *error) noexcept nogil:
    # Set the defaults, and read the idle time.
    claim.delivered_ms, claim.deliveries, claim.is_forced, claim.just_ids = call.time_ms, -1, False, False
    claim.id, claim.count = stream_id(0, 0), STREAM_CLAIMS
    return stream_integer(call, 2, &claim.idle_ms, error)


cdef void stream_take(
    DbCall *call, Collection *c, StreamClaim *claim, StreamId id, Text fields, int64_t deliveries
) noexcept nogil:
    # Reply with an entry that was delivered so often, and give it to the consumer.
    cdef StreamPending pending
    if claim.just_ids:
        stream_reply_id(call.out, id)
    else:
        stream_reply_entry(call.out, c, id, fields, NULL)
        deliveries = stream_one_more(deliveries)
    pending.consumer, pending.delivered_ms = claim.consumer.number, claim.delivered_ms
    pending.deliveries = deliveries if claim.deliveries < 0 else claim.deliveries
    stream_put_pending(c, claim.group.number, id, &pending)
    claim.consumer.active_ms = call.time_ms
    db_changed(call, 1)


cdef void stream_end_claim(DbCall *call, Collection *c, const StreamClaim *claim, bint is_new) noexcept nogil:
    stream_put_consumer(c, claim.group.number, db_word(call, 1), &claim.consumer)
    db_commit(call, c, EVENT_XGROUP_CREATECONSUMER if is_new else EVENT_XCLAIM)


cdef bint stream_claim_options(DbCall *call, uint32_t i, StreamClaim *claim) noexcept nogil:
    cdef Options o = options_of_call(call, i)
    cdef int64_t idle_ms
    while options_left(&o):
        if options_take(&o, b"FORCE", 0):
            claim.is_forced = True
        elif options_take(&o, b"JUSTID", 0):
            claim.just_ids = True
        elif options_take(&o, b"IDLE", 1):
            idle_ms = options_integer(&o, REPLY_ERR_XCLAIM_IDLE)
            claim.delivered_ms = call.time_ms - max(idle_ms, 0)
        elif options_take(&o, b"TIME", 1):
            claim.delivered_ms = db_to_log(call, options_integer(&o, REPLY_ERR_XCLAIM_TIME))
        elif options_take(&o, b"RETRYCOUNT", 1):
            claim.deliveries = options_integer(&o, REPLY_ERR_XCLAIM_RETRYCOUNT)
        elif options_take(&o, b"LASTID", 1):
            options_follow(&o, stream_strict_id(call, options_skip(&o, 1), &claim.id))
        else:
            return stream_refuse_word(call, REPLY_ERR_XCLAIM_OPTION, o.at)
    if call.all.level >= LEVEL_REPLICA and db_is_replica(call.all) and 0 <= claim.delivered_ms <= <int64_t>TIME_MS_MAX:
        return not o.is_refused   # the log time stands still
    if not 0 <= claim.delivered_ms <= call.time_ms:   # the client's clock may differ
        claim.delivered_ms = call.time_ms
    return not o.is_refused


cdef bint stream_affords_claim(DbCall *call, const Collection *c, uint32_t end, bint just_ids) noexcept nogil:
    # The IDs are the words from 3 to `end`.
    cdef uint64_t size = 0
    cdef StreamId id
    cdef Text fields
    cdef uint32_t i
    if not db_affords(call, 0, end - 3, 0):
        return False
    for i in range(3, 3 if just_ids else end):
        stream_strict_id(call, i, &id)
        stream_entry(c, id, &fields)
        size += stream_array_bytes(fields)
    return db_affords(call, 0, 0, size)


cdef void db_run_xclaim(DbCall *call) noexcept nogil:
    cdef StreamClaim claim
    cdef Collection *c = stream_named_group(call, &claim.group)
    cdef StreamPending pending
    cdef StreamId id
    cdef Text fields
    cdef size_t mark = stream_mark(call.out)
    cdef uint32_t end = 3, taken = 0, i
    cdef bint is_new, is_pending
    if c == NULL or not stream_begin_claim(call, &claim, REPLY_ERR_XCLAIM_MIN_IDLE):
        return
    while end < call.words and stream_parse_id(db_word(call, end), 0, &id):
        end += 1
    if not stream_claim_options(call, end, &claim) or not stream_affords_claim(call, c, end, claim.just_ids):
        return
    if stream_is_below(claim.group.last, claim.id):
        claim.group.last = claim.id
        stream_put_group(c, db_word(call, 0), &claim.group)
        db_changed(call, 1)
    is_new = stream_attend(call, c, claim.group.number, db_word(call, 1), &claim.consumer)
    for i in range(3, end):
        stream_strict_id(call, i, &id)
        is_pending = stream_pending(c, claim.group.number, id, &pending)
        if not stream_entry(c, id, &fields):
            if is_pending:
                stream_delete_pending(c, claim.group.number, id, pending.consumer)
                db_changed(call, 1)
        elif stream_is_claimable(call, &pending, claim.idle_ms) if is_pending else claim.is_forced:
            stream_take(call, c, &claim, id, fields, pending.deliveries if is_pending else 1)
            taken += 1
    stream_insert_head(call.out, mark, c'*', taken)
    stream_end_claim(call, c, &claim, is_new)


cdef bint stream_search_options(DbCall *call, StreamClaim *claim) noexcept nogil:
    cdef Options o = options_of_call(call, 4)
    if not stream_begin_claim(call, claim, REPLY_ERR_XAUTOCLAIM_MIN_IDLE):
        return False
    if not stream_edge_id(call, 3, False, &claim.id):
        return False
    while options_left(&o):
        if options_take(&o, b"COUNT", 1):
            claim.count = options_within(&o, 1, INTEGER_MAX // STREAM_ID_BYTES, REPLY_ERR_XAUTOCLAIM_COUNT)
        elif options_take(&o, b"JUSTID", 0):
            claim.just_ids = True
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    claim.count = min(claim.count, <int64_t>STREAM_CLAIMS_MAX)
    return not o.is_refused


cdef uint64_t db_visits_xautoclaim(DbCall *call) noexcept nogil:
    cdef StreamClaim claim
    cdef uint64_t tries = <uint64_t>claim.count * STREAM_CLAIM_TRIES if stream_search_options(call, &claim) else 0
    cdef Collection *c
    if tries <= STREAM_FEW:
        return tries
    c = stream_named_group(call, &claim.group)
    return 0 if c == NULL else u64_min(tries, stream_count(stream_pendings(c, claim.group.number, 0)))


cdef inline StreamSpan stream_searched(const Collection *c, const StreamClaim *claim) noexcept nogil:
    return stream_pendings_within(c, claim.group.number, 0, claim.id, stream_id_max())


cdef StreamFound stream_search(
    const DbCall *call, const Collection *c, const StreamClaim *claim, StreamSpan span
) noexcept nogil:
    cdef uint64_t most = stream_count(stream_limited(span, claim.count * STREAM_CLAIM_TRIES)), size
    cdef StreamFound found
    cdef StreamPending pending
    cdef Text fields
    memset(&found, 0, sizeof(found))
    while found.tries < most and found.idle + found.gone < <uint64_t>claim.count:
        if not stream_entry(c, stream_pending_at(c, span.first + found.tries, claim.group.number, &pending), &fields):
            found.gone += 1
        elif stream_is_claimable(call, &pending, claim.idle_ms):
            size = stream_array_bytes(fields)
            if found.bytes + size > REPLY_BYTES_MAX and not claim.just_ids and call.all.level >= LEVEL_PAGES:
                break   # the cursor leads to the rest
            found.idle += 1
            found.bytes += size
        found.tries += 1
    return found


cdef void db_run_xautoclaim(DbCall *call) noexcept nogil:
    cdef StreamClaim claim
    cdef Collection *c = stream_named_group(call, &claim.group) if stream_search_options(call, &claim) else NULL
    cdef StreamPending pending
    cdef StreamSpan span
    cdef StreamFound found
    cdef StreamId id
    cdef Text fields
    cdef uint64_t first, rank
    cdef bint is_new
    if c == NULL:
        return
    span = stream_searched(c, &claim)
    found = stream_search(call, c, &claim, span)
    if not db_affords(call, 0, 0, 0 if claim.just_ids else found.bytes):
        return
    rank = span.first + found.tries
    reply_array(call.out, 3)
    stream_reply_id(call.out, stream_id_at(c, TREE_EXTRA, rank) if rank < span.end else stream_id(0, 0))
    is_new = stream_attend(call, c, claim.group.number, db_word(call, 1), &claim.consumer)
    first = stream_searched(c, &claim).first   # a new consumer has shifted the ranks; a claim does not
    reply_array(call.out, found.idle)
    for rank in range(first, first + found.tries if found.idle else first):
        id = stream_pending_at(c, rank, claim.group.number, &pending)
        if stream_is_claimable(call, &pending, claim.idle_ms) and stream_entry(c, id, &fields):
            stream_take(call, c, &claim, id, fields, pending.deliveries)
    reply_array(call.out, found.gone)
    db_changed(call, <int64_t>found.gone)
    while found.gone:
        id = stream_pending_at(c, first, claim.group.number, &pending)
        if stream_entry(c, id, &fields):
            first += 1
        else:
            stream_reply_id(call.out, id)
            stream_delete_pending(c, claim.group.number, id, pending.consumer)
            found.gone -= 1
    stream_end_claim(call, c, &claim, is_new)
