# The clock offset: wall time less log time. It is an entry of a database that no client can select.

cdef bint db_check_clock(const char *op) noexcept nogil:
    return time_is_offset(db_op_arg(op))


cdef void db_run_clock(DbCall *call) noexcept nogil:
    # Replace the offset, which ends any lag. A move of slots translates all its deadlines by the same two offsets.
    cdef Databases *all = call.all
    if call.flags & CLOCK_LAG:
        db_store_lag(all, max(call.arg, 0))
        reply_text(call.out, REPLY_OK)
        return
    if all.shared.cluster.record.phase != PHASE_LOADING:
        all.used |= <uint32_t>1 << USERS_AT
        db_put(all.of[USERS_AT], OFFSET_KEY, strlen(OFFSET_KEY), <const char *>&call.arg, 8, 0, FORM_SET)
        all.shared.offset_ms = call.arg
        cluster_break_export(&all.shared.cluster)
    if all.shared.offset_ms == call.arg:
        db_store_lag(all, 0)
    reply_text(call.out, REPLY_OK)
