# TIME, WAIT and WAITAOF in their usual forms. The driver could answer them only after all earlier requests, which would
# end the batch of a pipeline. A WAIT for at most a majority need not wait: its reply follows those of the writes. The
# same holds for WAITAOF at a master while the cell surely syncs each write. A follower may not know of a change yet.
#
# TIME is read when the requests ahead of it have run. So it is no echo, and after MULTI it is a note of the driver.

cdef struct Local:
    void *clock         # the driver's function, which the Replica keeps alive; NULL: the driver answers all of them
    bint syncs          # a majority syncs before it acknowledges, until the next table of users
    uint64_t searched   # the entries in flight up to this instance have no table of users
    uint16_t time_row   # TIME, as numbered by resp_encode, once it was answered


cdef void local_answer(ReplicaState *replica, Client *c) noexcept nogil:
    # Replace the call that was just encoded by its reply, if it is one of these.
    cdef Buf *reply = &c.request.data
    cdef const RespName *name
    debug_expect(c.request.kind == RESP_CALL and not request_size(c), b"only a call without a reply gets one here")
    if replica.local.clock == NULL or not c.request.command or c.peer:
        return
    name = &resp_commands[c.request.command - 1].name
    if resp_is(name, b"TIME") and c.parser.argc == 1 and c.transaction == TRANSACTION_OUTSIDE:
        replica.local.time_row = c.request.command
        local_reply_time(replica, reply)
    elif resp_is(name, b"WAIT") and c.parser.argc == 3 and local_has_numbers(replica, c):
        reply_integer(reply, log_quorum(&replica.log) - 1)
    elif resp_is(name, b"WAITAOF") and c.parser.argc == 4 and local_has_numbers(replica, c):
        if c.transaction != TRANSACTION_OUTSIDE or not local_is_strict(replica):
            return
        reply_number(reply, c'*', 2)
        reply_integer(reply, 1)
        reply_integer(reply, log_quorum(&replica.log) - 1)
    else:
        return
    c.request.kind = RESP_REPLY


cdef bint local_is_strict(ReplicaState *replica) noexcept nogil:
    # Whether a majority syncs each write that was admitted so far. A table in the open batch can't affect those.
    cdef Log *log = &replica.log
    cdef Local *local = &replica.local
    if not local.syncs or not replica_serving(replica):
        return False
    local.searched = u64_max(local.searched, log_applied(log))
    while local.searched < log_proposed(log) and not local_has_table(log_value(log, local.searched + 1)):
        local.searched += 1
    return local.searched >= log_proposed(log)


cdef bint local_has_table(const Buf *value) noexcept nogil:
    cdef const char *op = value.data + value.start + VALUE_BYTES
    cdef ValueHead v
    cdef uint32_t _i
    memcpy(&v, value.data + value.start, VALUE_BYTES)
    for _i in range(v.count if v.kind == OPERATIONS else 0):
        if db_op_has(op, SETS_TABLE):
            return True
        op += db_op_size(op)
    return False


cdef bint local_has_numbers(ReplicaState *replica, const Client *c) noexcept nogil:
    cdef int64_t[3] most = [WAITED_MAX, log_quorum(&replica.log) - 1, 1]   # from the last argument backwards
    cdef int64_t number = 0
    cdef uint32_t i
    for i in range(1, c.parser.argc):
        if not integer_parse(resp_arg(&c.parser, c.input.data + c.input.start, i), c.parser.args[i].size, &number):
            return False
        if not 0 <= number <= most[c.parser.argc - 1 - i]:
            return False
    return True


cdef inline bint local_is_time(const ReplicaState *replica, uint16_t command, const char *reply) noexcept nogil:
    return 0 < command == replica.local.time_row and reply[0] == c'*'


cdef void local_renew(ReplicaState *replica, Client *c) noexcept nogil:
    # The client's request has waited. If it is TIME, read that again.
    if c.request.kind == RESP_REPLY and local_is_time(replica, c.request.command, request_op(c)):
        buf_clear(&c.request.data)
        local_reply_time(replica, &c.request.data)


cdef inline void local_run_hook(ReplicaState *replica, const Hook *hook, const char *reply) noexcept nogil:
    # Write the reply of a LITERAL_HOOK. TIME is read again, since it comes after the writes before it.
    if local_is_time(replica, hook.command, reply):
        local_reply_time(replica, client_begin_reply(hook.client))
    else:
        client_write(hook.client, reply, hook.size)


cdef void local_reply_time(ReplicaState *replica, Buf *out) noexcept nogil:
    cdef uint64_t ns
    with gil:
        ns = (<object>replica.local.clock)()
    reply_time(out, ns // 1000)


cdef void reply_time(Buf *out, uint64_t us) noexcept nogil:
    cdef char digits[24]
    reply_array(out, 2)
    reply_bulk(out, digits, integer_format(<int64_t>(us // 1_000_000), digits))
    reply_bulk(out, digits, integer_format(<int64_t>(us % 1_000_000), digits))
