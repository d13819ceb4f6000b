# Operations on the bits of values: db_run_x executes OP_X. The first bit is the highest one of the first byte.

cdef extern from *:
    """
    /* Without its instruction a count takes five times as long, and a compiler for all x86-64 must not use that. */
    static inline __attribute__((always_inline)) uint64_t bits_sum(const char *words, size_t count) {
        uint64_t a = 0, b = 0, c = 0, d = 0;
        for (; count >= 4; count -= 4, words += 32) {
            a += __builtin_popcountll(xx_u64(words));
            b += __builtin_popcountll(xx_u64(words + 8));
            c += __builtin_popcountll(xx_u64(words + 16));
            d += __builtin_popcountll(xx_u64(words + 24));
        }
        for (; count; count--, words += 8) a += __builtin_popcountll(xx_u64(words));
        return a + b + c + d;
    }
    #if defined(__x86_64__) && !defined(__POPCNT__)
    static __attribute__((target("popcnt"))) uint64_t bits_sum_popcnt(const char *words, size_t count) {
        return bits_sum(words, count);
    }
    #define bits_in_words(words, n) (__builtin_cpu_supports("popcnt") ? bits_sum_popcnt(words, n) : bits_sum(words, n))
    #else
    #define bits_in_words bits_sum
    #endif
    """
    uint64_t bits_in_words(const char *words, size_t count) noexcept nogil
    uint64_t bits_in_word "__builtin_popcountll"(uint64_t word) noexcept nogil


cdef inline bint bits_at(const char *value, uint64_t at) noexcept nogil:
    return (<uint8_t>value[at >> 3] >> (7 - (at & 7))) & 1


cdef uint64_t bits_count(const char *value, uint64_t at, uint64_t end) noexcept nogil:
    cdef uint64_t total = 0, words
    while at < end and at & 7:
        total += bits_at(value, at)
        at += 1
    words = (end - at) // 64
    total += bits_in_words(value + (at >> 3), words)
    at += 64 * words
    while at < end:
        total += bits_at(value, at)
        at += 1
    return total


cdef inline bint bits_are_all(const char *words, uint64_t word) noexcept nogil:
    # Whether the next four words are like this one.
    return not (
        xx_u64(words) ^ word | xx_u64(words + 8) ^ word | xx_u64(words + 16) ^ word | xx_u64(words + 24) ^ word)


cdef uint64_t bits_find(const char *value, uint64_t at, uint64_t end, bint one) noexcept nogil:
    # Return the place of the first bit like that, or `end`.
    cdef uint64_t others = 0 if one else <uint64_t>-1
    while at < end and at & 7 and bits_at(value, at) != one:
        at += 1
    if not at & 7:
        while at + 256 <= end and bits_are_all(value + (at >> 3), others):
            at += 256
        while at + 8 <= end and <uint8_t>value[at >> 3] == <uint8_t>others:
            at += 8
    while at < end and bits_at(value, at) != one:
        at += 1
    return at


cdef inline void bits_span(
    DbCall *call, const Item *item, const Entry *entry, uint64_t *first, uint64_t *end
) noexcept nogil:
    # Read the operation's range, in bits.
    cdef uint64_t unit = 1 if call.flags & BITS_UNIT else 8
    db_span(item, <uint64_t>entry.value_size * 8 // unit, first, end)
    first[0] *= unit
    end[0] *= unit


cdef void db_run_bitcount(DbCall *call) noexcept nogil:
    cdef Item item
    cdef uint64_t first, end
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        reply_integer(call.out, 0)
    elif call.arg:
        db_reply_mistake(call)
    else:
        bits_span(call, &item, entry, &first, &end)
        reply_integer(call.out, <int64_t>bits_count(db_value(entry), first, end))


cdef void db_run_bitpos(DbCall *call) noexcept nogil:
    cdef Item item
    cdef uint64_t first, end, at
    cdef bint one = (call.flags & BITS_ONES) != 0
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        reply_integer(call.out, -1 if one else 0)
    elif call.arg:
        db_reply_mistake(call)
    else:
        bits_span(call, &item, entry, &first, &end)
        at = bits_find(db_value(entry), first, end, one)
        if at == end and (one or first == end or not call.flags & BITS_OPEN):
            reply_integer(call.out, -1)
        else:
            reply_integer(call.out, <int64_t>at)


cdef void bits_combine(char *to, size_t size, const Entry *entry, int kind) noexcept nogil:
    # Combine with a value; a missing one is empty, and zeros follow a shorter one. The compiler turns these plain loops
    # into vector instructions.
    cdef size_t length = entry.value_size if entry != NULL else 0, i
    cdef const char *value = db_value(entry) if entry != NULL else NULL
    if kind == BITOP_AND:
        for i in range(length):
            to[i] &= value[i]
        memset(to + length, 0, size - length)
    elif kind == BITOP_OR:
        for i in range(length):
            to[i] |= value[i]
    else:
        for i in range(length):
            to[i] ^= value[i]


cdef void bits_combine_all(DbCall *call, const char *at, char *result, size_t size) noexcept nogil:
    # Combine the values of the operation's sources; `at` is the first one.
    cdef Item item
    cdef Entry *entry
    cdef uint32_t i
    memset(result, 0xFF if call.flags == BITOP_AND or call.flags == BITOP_NOT else 0, size)
    for i in range(1, call.count):
        at = db_item(at, &item)
        entry = db_entry(call.store, item.key, item.key_size)
        if entry != NULL:
            db_compare_long(call.store, entry)
        if call.flags != BITOP_NOT or i == 1:
            bits_combine(result, size, entry, call.flags)


cdef void bits_store(DbCall *call, const Item *to, const char *sources, size_t size, bint is_source) noexcept nogil:
    # Make the result where it stays, unless the old value there is still needed: the pages of a new large block take
    # longer to get than all the rest.
    cdef Store *s = call.store
    cdef uint64_t hash = db_hash(s, to.key, to.key_size)
    cdef Entry *entry
    cdef char *result
    if is_source:
        result = <char *>blocks_allocate(&s.shared.blocks, size)
        bits_combine_all(call, sources, result, size)
        db_put_hashed(s, to.key, to.key_size, hash, result, size, 0, FORM_RAW)
        blocks_free(&s.shared.blocks, result, size)
    else:
        entry = db_put_hashed(s, to.key, to.key_size, hash, NULL, size, 0, FORM_RAW)
        bits_combine_all(call, sources, db_value(entry), size)
        db_seal_put(s, entry, xxh64(db_value(entry), size, hash))


cdef void db_run_bitop(DbCall *call) noexcept nogil:
    cdef Item to, item
    cdef Entry *entry
    cdef uint64_t total = 0, size = 0
    cdef int64_t present = 0
    cdef bint is_source = False
    cdef const char *sources = db_item(call.items, &to)
    cdef const char *at = sources
    cdef uint32_t _
    for _ in range(1, call.count):
        at = db_item(at, &item)
        is_source |= not keys_compare(item.key, item.key_size, to.key, to.key_size)
        entry = db_entry(call.store, item.key, item.key_size)
        if entry != NULL:
            present += 1
            total += entry.value_size
            size = u64_max(size, entry.value_size)
    db_count_some(call, call.count - 1, present)
    if total > BITOP_BYTES_MAX:
        reply_text(call.out, REPLY_ERR_BITOP)
        return
    if size:
        bits_store(call, &to, sources, size, is_source)
        db_changed(call, 1)
    else:
        db_changed(call, db_delete(call.store, to.key, to.key_size))
    reply_integer(call.out, <int64_t>size)
