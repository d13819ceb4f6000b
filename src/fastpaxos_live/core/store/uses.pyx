# When and how often keys were used, in a table by hash that is no part of the replicated state. A key is known by its
# hash plus the number of its database.
#
# It grows by linear hashing, one bucket at a time. A full bucket forgets the key that would be evicted first.

cdef struct UseRecord:
    uint32_t tagged  # bits of the hash above USES_BITS_MIN, and below them the counter; 0 there: the record is free
    uint32_t tick    # of the last use

cdef struct Uses:
    UseRecord *records  # USES_WAYS for each bucket; NULL: no policy needs the table
    uint64_t buckets    # in use
    uint64_t half       # the highest power of two that is not above that; there is room for twice as many
    uint64_t wanted     # buckets
    uint64_t draws      # of pseudo-random numbers
    uint32_t tick       # the present time
    bint by_frequency   # the policy is LFU

assert LFU_MAX == (1 << USES_BITS_MIN) - 1


cdef void uses_begin(Uses *u) noexcept nogil:
    u.buckets = u.half = 1 << USES_BITS_MIN
    u.records = <UseRecord *>memory_zeroed(2 * u.half * USES_WAYS * sizeof(UseRecord))


cdef void uses_end(Uses *u) noexcept nogil:
    free(u.records)
    memset(u, 0, sizeof(Uses))


cdef inline uint64_t uses_memory(const Uses *u) noexcept nogil:
    return u.buckets * USES_WAYS * sizeof(UseRecord)


cdef inline uint64_t uses_scrambled(uint64_t hash, uint64_t draw) noexcept nogil:
    # Return 32 pseudo-random bits for a key.
    return (draw * XXP1 ^ hash) * XXP1 >> 32


cdef inline void uses_set_time(Uses *u, uint64_t boot_us) noexcept nogil:
    # The log time would not do: it stands still while clients only read.
    u.tick = <uint32_t>(boot_us // 1000 // USES_TICK_MS)


cdef inline uint32_t record_idle(const Uses *u, UseRecord record) noexcept nogil:
    return u.tick - record.tick


cdef inline uint64_t record_counter(const Uses *u, UseRecord record) noexcept nogil:
    cdef uint64_t counter = record.tagged & LFU_MAX
    return counter - u64_min(counter, record_idle(u, record) // LFU_DECAY_TICKS)


cdef inline uint64_t record_worth(const Uses *u, UseRecord record) noexcept nogil:
    if not record.tagged & LFU_MAX:
        return 0
    return (record_counter(u, record) << 32 if u.by_frequency else 0) | <uint32_t>~record_idle(u, record)


cdef inline UseRecord *uses_bucket(const Uses *u, uint64_t hash) noexcept nogil:
    cdef uint64_t at = hash & (2 * u.half - 1)
    return u.records + USES_WAYS * (at if at < u.buckets else at - u.half)


cdef inline UseRecord *uses_find(const Uses *u, uint64_t hash) noexcept nogil:
    # Return the record of a key, or NULL.
    cdef UseRecord *bucket = uses_bucket(u, hash)
    cdef size_t way
    for way in range(USES_WAYS):
        if not (bucket[way].tagged ^ <uint32_t>hash) >> USES_BITS_MIN and bucket[way].tagged & LFU_MAX:
            return bucket + way
    return NULL


cdef void uses_split(Uses *u) noexcept nogil:
    cdef UseRecord *old = u.records + USES_WAYS * (u.buckets - u.half)
    cdef UseRecord *new = u.records + USES_WAYS * u.buckets
    cdef size_t way
    memset(new, 0, USES_WAYS * sizeof(UseRecord))
    for way in range(USES_WAYS):
        if old[way].tagged & u.half:
            new[way] = old[way]
            memset(old + way, 0, sizeof(UseRecord))
    u.buckets += 1
    if u.buckets == 2 * u.half:   # the allocator moves the pages of a large block, and copies nothing
        u.half = u.buckets
        u.records = <UseRecord *>memory_resize(u.records, 2 * u.half * USES_WAYS * sizeof(UseRecord))


cdef void uses_note(Uses *u, uint64_t hash) noexcept nogil:
    # Note a use.
    cdef uint64_t counter = LFU_FIRST, uses
    cdef UseRecord *record
    cdef UseRecord *bucket
    cdef size_t way
    if u.buckets < u.wanted:
        uses_split(u)
    record = uses_find(u, hash)
    u.draws += 1
    if record == NULL:
        record = bucket = uses_bucket(u, hash)
        for way in range(1, USES_WAYS):
            if record_worth(u, bucket[way]) < record_worth(u, record[0]):
                record = bucket + way
    else:
        counter = record_counter(u, record[0])
        uses = (counter - u64_min(counter, LFU_FIRST)) * LFU_FACTOR + 1
        counter += counter < LFU_MAX and not uses_scrambled(hash, u.draws) * uses >> 32
    record.tagged = <uint32_t>(hash >> USES_BITS_MIN << USES_BITS_MIN | counter)
    record.tick = u.tick


cdef inline uint64_t uses_worth(const Uses *u, uint64_t hash) noexcept nogil:
    # Return a number by which the least useful key comes first: 0 for one that is forgotten.
    cdef const UseRecord *record = uses_find(u, hash)
    return 0 if record == NULL else record_worth(u, record[0])


cdef uint64_t uses_idle_ms(const Uses *u, uint64_t hash) noexcept nogil:
    # Return the time since the last use, or 0.
    cdef const UseRecord *record = uses_find(u, hash) if u.records != NULL else NULL
    return 0 if record == NULL else <uint64_t>record_idle(u, record[0]) * USES_TICK_MS


cdef uint64_t uses_frequency(const Uses *u, uint64_t hash) noexcept nogil:
    cdef const UseRecord *record = uses_find(u, hash)
    return 0 if record == NULL else record_counter(u, record[0])
