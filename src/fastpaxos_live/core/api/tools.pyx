# Records for operators' tools, as Python has them; `interfaces.ReplicaTools` documents the methods that return them.

cdef list tap_arguments(const TapRecord *r, list whole_sizes):
    cdef const char *at = <const char *>(r + 1)
    cdef uint32_t sizes[2]
    arguments = []
    for _ in range(r.kept):
        memcpy(sizes, at, sizeof(sizes))
        at += sizeof(sizes)
        arguments.append(at[:sizes[1]])
        if whole_sizes is not None:
            whole_sizes.append(sizes[0])
        at += sizes[1]
    return arguments


cdef list tap_drain_shown(Buf *records):
    cdef TapRecord *r
    shown = []
    while buf_size(records):
        r = tap_record_at(records, 0)
        shown.append(new_record(interfaces.Tapped, (
            r.conn, r.peer, r.database, bool(r.in_multi), r.error[:r.error_size], tap_arguments(r, None))))
        buf_take(records, r.size)
    buf_rest(records, IDLE_BYTES)
    return shown


cdef list tap_drain_audited(Tap *tap):
    cdef AuditRecord *r
    cdef uint32_t i
    audited = []
    for i in range(tap.audited_count):
        r = &tap.audited[i]
        audited.append(new_record(interfaces.Audited, (r.conn, r.peer, r.login, resp_command_name(r.command))))
    tap.audited_count = 0
    return audited


cdef list tap_drain_timed(Buf *records):
    cdef TapRecord *r
    timed = []
    while buf_size(records):
        r = tap_record_at(records, 0)
        sizes = []
        timed.append(new_record(interfaces.Timed, (
            r.conn, resp_command_name(r.command), r.calls, r.time_us, r.error[:r.error_size], tap_arguments(r, sizes),
            sizes, r.argc)))
        buf_take(records, r.size)
    buf_rest(records, IDLE_BYTES)
    return timed


cdef object client_buffers(const Client *c):
    cdef const Queue *q = &c.queue
    cdef uint64_t arguments = 0
    cdef uint32_t i
    if c.request.command and (c.request.kind != RESP_NOTHING or c.connection == CONNECTION_CALLING):
        for i in range(c.parser.argc):
            arguments += c.parser.args[i].size
    queued = buf_size(&q.op) + buf_size(&q.commands) + buf_size(&q.watched) + buf_size(&q.recalled)
    return new_record(interfaces.Buffers, (buf_size(&c.input), arguments, queued, buf_size(&c.output), client_bytes(c)))


cdef str name_of_command(uint32_t number):
    return resp_command_name(<uint16_t>number)
