# Requests about scripts, and the two operations with which the master logs what no command could. OP_SCRIPT only
# carries a request to the master, which runs it and logs its writes instead (replica/scripts.pyx).

cdef int resp_eval(const RespRequest *q, const RespCommand *row) noexcept nogil:
    return resp_operation(q, OP_SCRIPT, row.flags, 0, 0, 1)


cdef int resp_script(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RespName name
    resp_word(q, 1, &name)
    if resp_is(&name, b"FLUSH") or (resp_is(&name, b"EXISTS") and q.argc > 2) or (
        resp_is(&name, b"LOAD") and q.argc == 3
    ):
        return resp_operation(q, OP_SCRIPT, 0, 0, 0, 1)
    return resp_call(q, row)


cdef int resp_function(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef uint8_t flags = SCRIPT_CHANGES if resp_changes_libraries(resp_text(q, 1), resp_size(q, 1)) else 0
    cdef bint fits
    cdef RespName name
    resp_word(q, 1, &name)
    if resp_is(&name, b"FLUSH") or resp_is(&name, b"LIST"):
        fits = True
    elif flags:
        fits = q.argc == 3 if resp_is(&name, b"DELETE") else q.argc > 2
    else:
        fits = (resp_is(&name, b"DUMP") or resp_is(&name, b"STATS")) and q.argc == 2
    return resp_operation(q, OP_SCRIPT, flags, 0, 0, 1) if fits else resp_call(q, row)


cdef bint resp_changes_libraries(const char *word, size_t size) noexcept nogil:
    # Whether this subcommand of FUNCTION does.
    cdef RespName name
    resp_name(word, size, &name)
    return resp_is(&name, b"LOAD") or resp_is(&name, b"DELETE") or resp_is(&name, b"FLUSH") or (
        resp_is(&name, b"RESTORE"))


cdef void db_run_script(DbCall *call) noexcept nogil:
    reply_text(call.out, REPLY_ERR_OPERATION)   # no master logs it


cdef bint db_check_catalog(const char *op) noexcept nogil:
    return db_op_flags(op) <= CATALOG_CLEAR


cdef void db_run_catalog(DbCall *call) noexcept nogil:
    # Change the database with the stored scripts and libraries. Only the master knows what its entries mean.
    cdef Store *s = call.all.of[SCRIPTS_AT]
    cdef Item item
    db_item(call.items, &item)
    call.all.used |= <uint32_t>1 << SCRIPTS_AT
    if call.flags == CATALOG_CLEAR:
        call.all.shared.work.swept += db_sweep(&call.all.shared, FLUSHED_SLOTS, <size_t>-1)
        db_clear(s)
    elif call.flags == CATALOG_DELETE:
        db_delete(s, item.key, item.key_size)
    else:
        db_put(s, item.key, item.key_size, item.value, item.value_size, 0, FORM_SET)
    reply_text(call.out, REPLY_OK)
