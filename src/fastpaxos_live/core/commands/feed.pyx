# FPL.CURSOR and FPL.STOPCHANGES, which begin and end the history of changes for the whole cell.

cdef void reply_cursor(Buf *out, uint64_t history, Position position) noexcept nogil:
    cdef char text[64]
    cdef size_t size = integer_format(<int64_t>history, text)
    text[size] = c'-'
    size += 1 + integer_format(<int64_t>position.instance, text + size + 1)
    text[size] = c'-'
    size += 1 + integer_format(<int64_t>position.number, text + size + 1)
    reply_bulk(out, text, size)


cdef void db_run_cursor(DbCall *call) noexcept nogil:
    # Reply with the position of this very operation, from which on every replica keeps the changes.
    cdef Feed *feed = &call.all.shared.feed
    if not feed.history:
        feed_keep(feed, u64_max(<uint64_t>call.time_ms, 1))
        call.all.used |= <uint32_t>1 << USERS_AT
        db_put(call.all.of[USERS_AT], HISTORY_KEY, strlen(HISTORY_KEY), <const char *>&feed.history, 8, 0, FORM_SET)
    reply_cursor(call.out, feed.history, feed.now)


cdef void db_run_stopchanges(DbCall *call) noexcept nogil:
    db_end_history(call.all)
    reply_text(call.out, REPLY_OK)
