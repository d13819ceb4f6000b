# CLIENT PAUSE: requests wait before they are executed. The log, the leases and requests under way go on.
#
# The master also postpones what other replicas forward, and keeps their streams from timing out. It lets these requests
# go when it hands over, since the hand-over waits for them, and the next master would execute them anyway.

cdef struct Postponing:
    uint8_t mode            # PAUSE_NONE and so on
    bint has_forwarded      # it may have postponed requests of other replicas
    uint64_t keep_alive_at  # when their origins hear of them next


cdef void client_pause_begin(ReplicaState *replica, uint8_t mode) noexcept nogil:
    replica.postponing.mode = mode
    request_note_detours(replica)
    client_pause_resume(replica, &replica.clients)
    client_pause_resume_forwarded(replica)


cdef bint client_pause_takes(ReplicaState *replica, Client *c) noexcept nogil:
    # Whether the client's request has to wait for the end of the pause.
    cdef bint is_taken
    debug_expect(c.request.kind != RESP_NOTHING, b"only a parsed request can be postponed")
    if (not client_pause_takes_forwarded(replica)) if c.peer else c.packs:
        return False
    if c.request.needs & NEEDS_OUTCOME and c.transaction != TRANSACTION_OUTSIDE:
        return False   # it is under way
    if replica.postponing.mode == PAUSE_ALL:
        # A proxy would take the silence for an outage.
        is_taken = not client_is_malformed(c) and not (
            c.request.command and resp_is_long(&resp_commands[c.request.command - 1].name, b"FPL.PROXY"))
    else:
        is_taken = c.request.kind <= RESP_WRITE and client_pause_may_write(request_op(c))
    if is_taken:
        replica.postponing.has_forwarded |= c.peer > 0
        request_park(replica, c, WAITS_UNPAUSE)
    return is_taken


cdef bint client_pause_may_write(const char *op) noexcept nogil:
    # As in Redis, messages count as writes, while users and the cache of scripts don't.
    cdef Parts parts
    cdef const char *part
    cdef uint8_t opcode
    db_parts(op, &parts)
    while parts.next != parts.end:
        part = db_next_part(&parts)
        opcode = db_op_code(part)
        if opcode == OP_SCRIPT:
            if client_pause_script_may_write(part):
                return True
        elif PUBLISHES[opcode] or (WRITES[opcode] and opcode != OP_USERS):
            return True
    return False


cdef bint client_pause_script_may_write(const char *op) noexcept nogil:
    cdef Item item
    cdef RespName name
    cdef const char *next = db_item(op + OP_BYTES, &item)
    cdef size_t at, size
    if not resp_name(item.key, item.key_size, &name):
        return True
    if resp_is(&name, b"SCRIPT") or resp_is(&name, b"FUNCTION"):
        return db_op_flags(op) & SCRIPT_CHANGES != 0
    if db_op_flags(op) & SCRIPT_READS:
        return False
    if not resp_is(&name, b"EVAL") or db_op_count(op) < 2:
        return True
    db_item(next, &item)
    size = u64_min(item.key_size, SHEBANG_BYTES_MAX)
    if size < 2 or memcmp(item.key, b"#!", 2):
        return True
    # Anywhere else than among the flags, this word makes the script invalid.
    for at in range(size):
        if item.key[at] == c'\n':
            break
        if at + 9 <= size and not memcmp(item.key + at, b"no-writes", 9):
            return False
    return True


cdef void client_pause_turn(ReplicaState *replica) noexcept nogil:
    cdef uint32_t peer, id
    debug_expect(replica.postponing.mode != PAUSE_NONE, b"no request stays postponed after the pause")
    if not client_pause_takes_forwarded(replica):
        client_pause_resume_forwarded(replica)
    elif replica.now >= replica.postponing.keep_alive_at:
        replica.postponing.keep_alive_at = replica.now + replica.settings.write_timeout_us // 4
        for peer in range(1, REPLICAS_MAX + 1):
            for id in range(replica.forwarded[peer].capacity):
                if client_is_postponed(replica.forwarded[peer].items[id]):
                    forward_keep_alive(replica, replica.forwarded[peer].items[id])


cdef inline bint client_pause_takes_forwarded(ReplicaState *replica) noexcept nogil:
    return replica_serving(replica) and not log_is_paused(&replica.log)


cdef inline bint client_is_postponed(Client *c) noexcept nogil:
    return c != NULL and c.request.waits == WAITS_UNPAUSE and connection_hears(c)


cdef void client_pause_resume_forwarded(ReplicaState *replica) noexcept nogil:
    cdef uint32_t peer
    replica.postponing.has_forwarded = False
    for peer in range(1, REPLICAS_MAX + 1):
        client_pause_resume(replica, &replica.forwarded[peer])


cdef void client_pause_resume(ReplicaState *replica, Clients *clients) noexcept nogil:
    cdef uint32_t id
    cdef Client *c
    for id in range(clients.capacity):
        c = clients.items[id]
        if client_is_postponed(c):
            debug_expect(c.request.kind != RESP_NOTHING, b"a postponed client must have its request")
            c.request.stuck_at = replica.now
            c.request.waiting_since = 0
            request_wake(replica, c)
