# The removal of the keys that a master has chosen for eviction. No request encodes it.

cdef void db_run_evict(DbCall *call) noexcept nogil:
    # Remove each key that has not changed since it was chosen, unless the settings have.
    cdef const Entry *table = db_entry(call.all.of[USERS_AT], USERS_KEY, strlen(USERS_KEY))
    cdef uint64_t revision = 0 if table == NULL else users_revision(db_value(table), table.value_size)
    cdef const char *at = call.items
    cdef Item item
    cdef uint32_t _
    for _ in range(call.count if revision == <uint64_t>call.arg else 0):
        at = db_item(at, &item)
        if item.value_size == VICTIM_BYTES and <uint8_t>item.value[VICTIM_BYTES - 1] < DATABASES_MAX:
            db_evict(call.all, <uint8_t>item.value[VICTIM_BYTES - 1], &item, xx_u64(item.value))
    reply_text(call.out, REPLY_OK)


cdef void db_evict(Databases *all, uint32_t database, const Item *item, uint64_t version) noexcept nogil:
    cdef Store *s = all.of[database]
    cdef uint64_t hash = db_hash(s, item.key, item.key_size)
    cdef Slot *slot = db_slot_of(s, item.key, item.key_size, hash)
    cdef const Entry *entry = slot_entry(slot[0])
    if entry == NULL or db_hides(s, entry, hash) or cluster_is_foreign(&s.shared.cluster, item.key, item.key_size):
        return
    db_verify_short(s, entry, hash)
    if db_counted(s.shared, entry_changed(entry)) == version:
        if s.shared.feed.is_on:
            feed_add(&s.shared.feed, EVENT_EVICTED, s.number, item.key, item.key_size, 0)
        db_remove(s, slot, hash)
        s.shared.evicted += 1
        db_export_eviction(all, database, item)
