# FPL.FOLLOW: the position of a copy from a running Redis (docs/internals/following.md).
#
# It is an entry of a database that no client can select. While it exists, the log time stands still.
# If it begins with `replica:`, the cell also answers as a replica of Redis does: reads see the keys by the master's
# clock, and only a script that has called FPL.FOLLOW may change keys.

cdef const char *REPLICA_PREFIX = b"replica:"


cdef inline bint db_is_replica(Databases *all) noexcept nogil:
    return db_unlikely(all.shared.is_time_held) and db_position_is_of_replica(all)


cdef bint db_position_is_of_replica(Databases *all) noexcept nogil:
    cdef const Entry *entry = db_entry(all.of[USERS_AT], POSITION_KEY, strlen(POSITION_KEY))
    cdef size_t size = strlen(REPLICA_PREFIX)
    return entry != NULL and entry.value_size >= size and memcmp(db_value(entry), REPLICA_PREFIX, size) == 0


cdef void db_run_follow(DbCall *call) noexcept nogil:
    # Replace the position if it is the expected one, and return what it was. An empty one is none.
    cdef Store *s = call.all.of[USERS_AT]
    cdef const Entry *entry = db_whole(s, POSITION_KEY, strlen(POSITION_KEY))
    cdef Text before = text_of(b"", 0) if entry == NULL else text_of(db_value(entry), entry.value_size)
    cdef Item item
    db_item(call.items, &item)
    if item.value_size > POSITION_BYTES_MAX:
        reply_text(call.out, REPLY_ERR_POSITION)
        return
    reply_bulk(call.out, before.at, before.size)
    if not text_equals(before, text_of(item.key, item.key_size)):
        return
    if item.value_size:
        call.all.used |= <uint32_t>1 << USERS_AT
        db_put(s, POSITION_KEY, strlen(POSITION_KEY), item.value, item.value_size, 0, FORM_SET)
    else:
        db_delete(s, POSITION_KEY, strlen(POSITION_KEY))
    db_note_position(call.all)


cdef uint64_t db_bound_follow(Store *s, const char *op, uint64_t growth) noexcept nogil:
    return POSITION_BYTES_MAX
