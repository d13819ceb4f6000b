# The names that come and go while KEYS takes its steps, so that it lists the keys of the moment at which it began.
#
# All listings of a store share its journal. Each one skips the names that were noted since it began. It takes the first
# record of such a name instead, which says whether the key existed then. None of this is replicated.

cdef enum:
    ABSENT = 1  # in place of a deadline: a key that does not exist counts as one that has expired long ago

# A record. Its key follows. A place in the journal is the number of bytes before it.
cdef struct Noted:
    uint64_t hash      # of the key
    uint64_t deadline  # before the change
    uint32_t previous  # 1 + the place of the record before it with this hash; 0: none
    uint32_t key_size

cdef struct Journal:
    uint64_t id        # differs from that of each other one
    uint64_t listings  # that have not ended. One whose client has gone never does
    uint64_t used_ms   # the log time of the last step
    uint64_t seen_ms   # the latest time at which one of them sees the keys
    size_t newest      # where the newest one has begun
    Buf records
    Hashes last        # by hash: 1 + the place of its last record
    uint64_t bytes     # as JOURNAL_NAME_BYTES counts them


cdef void journal_join(Store *s, uint64_t time_ms) noexcept nogil:
    # Begin to serve a listing of the keys that exist now, and have not expired at that time.
    if s.journal == NULL:
        s.journal = <Journal *>memory_zeroed(sizeof(Journal))
        s.shared.journals += 1
        s.journal.id = s.shared.journals
    s.journal.listings += 1
    s.journal.seen_ms = u64_max(s.journal.seen_ms, u64_max(time_ms, ABSENT))
    s.journal.newest = buf_size(&s.journal.records)


cdef void journal_leave(Store *s) noexcept nogil:
    s.journal.listings -= 1
    if not s.journal.listings:
        journal_end(s)


cdef void journal_end(Store *s) noexcept nogil:
    # Its listings must begin again.
    if s.journal != NULL:
        buf_free(&s.journal.records)
        hashes_free(&s.journal.last)
        free(s.journal)
        s.journal = NULL


cdef inline Text journal_read(const Journal *journal, size_t at, Noted *noted) noexcept nogil:
    # Return the key of the record at that place.
    memcpy(noted, journal.records.data + at, sizeof(Noted))
    return text_of(journal.records.data + at + sizeof(Noted), noted.key_size)


cdef bint journal_leads_to(const Journal *journal, size_t last, Text key, size_t begin) noexcept nogil:
    # Whether the key was noted from `begin` on: in the record that `last` names, or in an earlier one with its hash.
    cdef Noted noted
    while last > begin:
        if text_equals(journal_read(journal, last - 1, &noted), key):
            return True
        last = noted.previous
    return False


cdef inline bint journal_has(const Journal *journal, Text key, uint64_t hash, size_t begin) noexcept nogil:
    # Whether a key was noted from that place on.
    return journal_leads_to(journal, hashes_get(&journal.last, hash), key, begin)


cdef inline bint journal_was_visible(
    const Journal *journal, const Noted *noted, Text key, size_t begin, uint64_t time_ms
) noexcept nogil:
    # Whether this is the first record of its key from `begin` on, and the key was visible there at that time.
    if 0 < noted.deadline <= u64_max(time_ms, ABSENT):
        return False
    return not journal_leads_to(journal, noted.previous, key, begin)


cdef void journal_note(Store *s, Text key, uint64_t hash, uint64_t before, uint64_t after) noexcept nogil:
    # Note that the deadline of a key changes, if a listing could see that. Either one may be ABSENT.
    cdef Journal *journal = s.journal
    cdef uint64_t most = u64_min(u64_max(s.memory // JOURNAL_SHARE, JOURNAL_BYTES_MIN), JOURNAL_BYTES_MAX)
    cdef Noted noted
    if journal.bytes > most or s.shared.time_ms > journal.used_ms + JOURNAL_IDLE_MS:
        journal_end(s)
        return
    if not (0 < before <= journal.seen_ms or 0 < after <= journal.seen_ms):
        return
    noted = Noted(hash, before, <uint32_t>hashes_get(&journal.last, hash), <uint32_t>key.size)
    if journal_leads_to(journal, noted.previous, key, journal.newest):
        return
    if not cluster_is_foreign(&s.shared.cluster, key.at, key.size):
        hashes_put(&journal.last, hash, 1 + buf_size(&journal.records), s.seed)
        buf_add(&journal.records, &noted, sizeof(Noted))
        buf_add(&journal.records, key.at, key.size)
        journal.bytes += JOURNAL_NAME_BYTES + key.size


cdef void journal_note_entry(Store *s, const Entry *entry, uint64_t hash, uint64_t after) noexcept nogil:
    journal_note(s, text_of(db_key(entry), db_key_size(entry)), hash, db_deadline_of(entry), after)
