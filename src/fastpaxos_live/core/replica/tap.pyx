# The tap: it shows requests to the driver, and times some of them (`ReplicaTools`). A request that is not wanted
# costs one comparison, of its work with `least`. No clock is read for a timed one: it takes its times from the clocks
# that the driver feeds anyway.

cdef enum Audit:
    AUDIT_NOTHING
    AUDIT_REQUEST
    AUDIT_PARTS

cdef struct AuditRecord:            # see interfaces.Audited
    uint64_t login
    uint32_t conn
    uint32_t peer
    uint16_t command

cdef struct Tap:
    uint64_t least[RESP_ROWS + 1]   # by command: the work from which on tap_take must see a request
    uint8_t sampled[RESP_ROWS + 1]  # it has had its sample in this period
    bint shows_all                  # also what other replicas forward
    Buf shown                       # of TapRecord
    uint64_t period_us              # 0: nothing is timed; 1: everything
    uint64_t slow_us                # from this time on the driver wants the arguments
    uint64_t sample_at              # when the next period begins
    Buf timing                      # of TapRecord, without a reply yet
    uint32_t timing_count
    Buf timed                       # of TapRecord, with their times
    uint8_t audits[RESP_ROWS + 1]   # by command: an Audit
    AuditRecord audited[AUDITED_MAX]
    uint32_t audited_count

# A request. Each kept argument follows as its whole size and its kept size (uint32_t), and its bytes.
cdef struct TapRecord:
    uint64_t size                   # with the arguments; a multiple of 8
    uint32_t conn                   # its connection
    uint32_t peer                   # the replica that has the connection; 0: this one
    uint32_t database               # of the connection, afterwards
    uint32_t argc                   # all its arguments
    uint32_t kept                   # the arguments that follow this record
    uint16_t command                # as numbered by resp_encode
    uint8_t in_multi                # afterwards
    uint8_t error_size              # 0: no error is known
    char error[TAPPED_ERROR_BYTES]  # the beginning of its reply
    uint64_t calls                  # of its command so far; 0: it is no sample
    uint64_t time_us                # when it began; once it has its reply, how long it took
    uint64_t instance               # it has its reply when this one is applied; 0: it is in no batch
    uint64_t stream                 # without an instance, it has its reply when this stream has `number` replies
    uint64_t number


cdef void tap_free(Tap *tap) noexcept nogil:
    buf_free(&tap.shown)
    buf_free(&tap.timing)
    buf_free(&tap.timed)


cdef inline uint64_t tap_least(const Tap *tap, uint32_t command) noexcept nogil:
    if tap.shows_all or tap.period_us == 1 or (tap.period_us and not tap.sampled[command]):
        return 0
    return 0 if tap.audits[command] else WORK_HEAVY if tap.period_us else <uint64_t>INSTANCE_MAX


cdef void tap_arm(Tap *tap) noexcept nogil:
    cdef uint32_t command
    for command in range(RESP_ROWS + 1):
        tap.least[command] = tap_least(tap, command)


cdef void tap_begin_period(ReplicaState *replica) noexcept nogil:
    cdef Tap *tap = &replica.tap
    tap.sample_at = replica.now + tap.period_us
    memset(tap.sampled, 0, sizeof(tap.sampled))
    tap_arm(tap)


cdef inline bint tap_wants(const Tap *tap, const Client *c, uint64_t work) noexcept nogil:
    return db_unlikely(work >= tap.least[c.request.command] or c.request.takes_long) and (not c.peer or tap.shows_all)


cdef inline bint tap_has_news(const Tap *tap) noexcept nogil:
    return buf_size(&tap.shown) or buf_size(&tap.timed) or tap.audited_count


cdef void tap_begin_audit(Tap *tap) noexcept nogil:
    tap.audits[resp_command_named(b"FLUSHALL")] = AUDIT_REQUEST
    tap.audits[resp_command_named(b"FLUSHDB")] = AUDIT_REQUEST
    tap.audits[resp_command_named(b"SWAPDB")] = AUDIT_REQUEST
    tap.audits[resp_command_named(b"FPL.MULTIOP")] = AUDIT_PARTS
    tap_arm(tap)


cdef void tap_audit(Tap *tap, const Client *c, uint16_t command) noexcept nogil:
    cdef AuditRecord *r
    if tap.audits[command] and tap.audited_count < AUDITED_MAX:
        r = &tap.audited[tap.audited_count]
        r.login, r.conn, r.peer, r.command = c.login, c.id, c.peer, command
        tap.audited_count += 1


cdef void tap_audit_parts(Tap *tap, const Client *c, const char *op) noexcept nogil:
    cdef Parts parts
    db_parts(op, &parts)
    while parts.next != parts.end:
        op = db_next_part(&parts)
        if db_op_code(op) == OP_SWAPDB:
            tap_audit(tap, c, resp_command_named(b"SWAPDB"))
        elif db_op_code(op) == OP_FLUSH and db_op_flags(op) & FLUSH_ALL:
            tap_audit(tap, c, resp_command_named(b"FLUSHALL"))
        elif db_op_code(op) == OP_FLUSH:
            tap_audit(tap, c, resp_command_named(b"FLUSHDB"))


cdef void tap_audit_request(Tap *tap, const Client *c, size_t replied) noexcept nogil:
    cdef const Buf *reply = &c.output
    if c.request.kind == RESP_REPLY:
        reply, replied = &c.request.data, 0
    if buf_size(reply) > replied and reply.data[reply.start + replied] == c'-':
        return
    if tap.audits[c.request.command] == AUDIT_REQUEST:
        tap_audit(tap, c, c.request.command)
    elif c.request.kind == RESP_WRITE:
        tap_audit_parts(tap, c, request_op(c))


cdef void tap_take(ReplicaState *replica, Client *c, uint64_t work, size_t replied, bint fresh) noexcept nogil:
    # Look at a request that has just been executed. `replied`: the size of the client's output before.
    cdef Tap *tap = &replica.tap
    cdef bint is_sample = tap.period_us == 1 or not tap.sampled[c.request.command]
    cdef uint64_t size = 0
    cdef TapRecord *r
    if c.request.takes_long:
        c.request.takes_long, work = False, WORK_HEAVY
    if c.request.kind in (RESP_CALL, RESP_NOTHING) or not c.request.command:   # then it may have been too large to keep
        return
    if tap.audits[c.request.command] and not c.peer:
        tap_audit_request(tap, c, replied)
    if tap.shows_all:
        tap_record(&tap.shown, c, replied, 0xFFFFFFFFU, 0xFFFFFFFFU, &size)
        replica_charge(replica, WORK_TAP + WORK_TAP_BYTE * size)
    if not tap.period_us or c.packs or tap.timing_count >= TIMED_MAX or not (is_sample or work >= WORK_HEAVY):
        return
    tap.sampled[c.request.command] = True
    tap.least[c.request.command] = tap_least(tap, c.request.command)
    r = tap_record(&tap.timing, c, replied, TIMED_ARGUMENTS_MAX, TIMED_BYTES_MAX, &size)
    r.calls = u64_max(replica.counts.calls[c.request.command], 1) if is_sample else 0
    r.time_us = replica.now if fresh else c.request.stuck_at
    r.instance = log_proposed(&replica.log) + (c.batch == replica.open) if c.pending else 0
    r.stream = c.stream.id
    r.number = c.stream.answered + c.stream.unanswered + c.stream.unsent
    tap.timing_count += 1
    replica_charge(replica, WORK_TAP)


cdef TapRecord *tap_record(
    Buf *to, Client *c, size_t replied, uint32_t arguments_max, uint32_t bytes_max, uint64_t *bytes
) noexcept nogil:
    # Add the client's request, and count the bytes of the arguments that are kept.
    cdef const char *data = c.input.data + c.input.start
    cdef const Buf *reply = &c.output
    cdef bint is_packed = c.packs and c.request.command == resp_command_named(b"EXEC")
    cdef size_t before = buf_size(to)
    cdef uint64_t padding = 0
    cdef uint32_t sizes[2]
    cdef uint32_t i
    cdef TapRecord r
    memset(&r, 0, sizeof(TapRecord))
    r.conn = c.id
    r.peer = c.peer
    r.database = c.database
    r.command = c.request.command
    r.in_multi = transaction_queues(c)
    r.argc = 1 if is_packed else c.parser.argc
    r.kept = min(r.argc, arguments_max)
    if c.request.kind == RESP_REPLY or c.request.kind == RESP_UNWATCH:
        reply = &c.request.data
        replied = 0
    if buf_size(reply) > replied and reply.data[reply.start + replied] == c'-':
        r.error_size = u64_min(buf_size(reply) - replied, TAPPED_ERROR_BYTES)
        memcpy(r.error, reply.data + reply.start + replied, r.error_size)
    buf_add(to, &r, sizeof(TapRecord))
    for i in range(r.kept):
        sizes[0] = 4 if is_packed else c.parser.args[i].size
        sizes[1] = min(sizes[0], bytes_max)
        buf_add(to, sizes, sizeof(sizes))
        buf_add(to, <const char *>b"EXEC" if is_packed else resp_arg(&c.parser, data, i), sizes[1])
        bytes[0] += sizes[1]
    buf_add(to, &padding, -buf_size(to) & 7)
    tap_record_at(to, before).size = buf_size(to) - before
    return tap_record_at(to, before)


cdef inline uint16_t resp_command_named(const char *text) noexcept nogil:
    # Return a command as resp_encode numbers it.
    cdef RespName name
    resp_name(text, strlen(text), &name)
    return <uint16_t>(1 + (resp_row(&name) - resp_commands))


cdef inline TapRecord *tap_record_at(const Buf *records, size_t at) noexcept nogil:
    expect(at + sizeof(TapRecord) <= buf_size(records), b"a record of the tap must be complete")
    return <TapRecord *>(records.data + records.start + at)


cdef bint tap_is_answered(ReplicaState *replica, const TapRecord *r) noexcept nogil:
    cdef Client *c = clients_get(&replica.clients, r.conn)
    if c == NULL or connection_quiet(c):
        return True
    if r.instance:
        return log_applied(&replica.log) >= r.instance
    return c.stream.id != r.stream or c.stream.answered >= r.number


cdef bint tap_is_due(ReplicaState *replica) noexcept nogil:
    # Whether a timed request has its reply, so that the clock must be read soon.
    cdef size_t at = 0
    while at < buf_size(&replica.tap.timing):
        if tap_is_answered(replica, tap_record_at(&replica.tap.timing, at)):
            return True
        at += tap_record_at(&replica.tap.timing, at).size
    return False


cdef void tap_settle(ReplicaState *replica) noexcept nogil:
    # Give their times to the requests that have their replies, and begin a new period if that is due.
    cdef Tap *tap = &replica.tap
    cdef size_t at = 0, left = 0, size
    cdef TapRecord *r
    while at < buf_size(&tap.timing):
        r = tap_record_at(&tap.timing, at)
        size = r.size
        at += size
        if not tap_is_answered(replica, r):
            memmove(tap_record_at(&tap.timing, left), r, size)
            left += size
            continue
        tap.timing_count -= 1
        r.time_us = replica.now - r.time_us
        if r.time_us < tap.slow_us:
            r.kept = 0
            r.size = sizeof(TapRecord)
        if r.time_us >= tap.slow_us or r.calls:
            buf_add(&tap.timed, r, r.size)
    tap.timing.end = tap.timing.start + left
    if tap.period_us and replica.now >= tap.sample_at:
        buf_rest(&tap.timing, IDLE_BYTES)
        tap_begin_period(replica)
