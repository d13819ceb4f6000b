# The longest common subsequence of two values. Of several with that length it is the one that Redis finds.

# A byte that both values have.
cdef struct Match:
    uint32_t a  # its place in the first value
    uint32_t b  # its place in the second one


cdef void lcs_compare(const char *a, uint32_t a_size, const char *b, uint32_t b_size, char *rows) noexcept nogil:
    # Fill `rows`, which has 8 spare bytes: a row for each beginning of the first value, with a bit for each byte of the
    # second one. The bit is 0 if that byte makes the subsequence longer. This is the bit-vector algorithm:
    # one addition compares 64 bytes.
    cdef size_t words = (b_size + 63) // 64, stride = (b_size + 7) // 8, i, j
    cdef uint64_t *places[256]   # for each byte of the first value: where the second one has it
    cdef uint64_t *row = <uint64_t *>db_allocate(NULL, 8 * words + 1)
    cdef uint64_t *found
    cdef uint64_t old, sum, carry
    memset(places, 0, sizeof(places))
    memset(row, 0xFF, 8 * words)
    for i in range(a_size):
        if places[<uint8_t>a[i]] == NULL:
            places[<uint8_t>a[i]] = <uint64_t *>memory_zeroed(8 * words)
    for j in range(b_size):
        if places[<uint8_t>b[j]] != NULL:
            places[<uint8_t>b[j]][j >> 6] |= <uint64_t>1 << (j & 63)
    for i in range(a_size):
        found = places[<uint8_t>a[i]]
        carry = 0
        for j in range(words):
            old = row[j]
            sum = old + (old & found[j]) + carry
            carry = sum < old or (carry and sum == old)
            row[j] = sum | old & ~found[j]
            memcpy(rows + i * stride + 8 * j, &row[j], 8)
    for i in range(256):
        free(places[i])
    free(row)


cdef uint32_t lcs_find(
    const char *a, uint32_t a_size, const char *b, uint32_t b_size, const char *rows, Match *matches
) noexcept nogil:
    # Find the common bytes, the last one first. Return their number.
    cdef uint32_t count = 0, i = a_size, j = b_size
    while i and j:
        if a[i - 1] == b[j - 1]:
            i -= 1
            j -= 1
            matches[count].a = i
            matches[count].b = j
            count += 1
        elif not rows[<size_t>(i - 1) * ((b_size + 7) // 8) + (j - 1) // 8] >> ((j - 1) & 7) & 1:
            i -= 1
        else:
            j -= 1
    return count


cdef uint32_t lcs_run(const Match *matches, uint32_t count) noexcept nogil:
    # Return how many of the next matches are neighbours in both values.
    cdef uint32_t i = 1
    while i < count and matches[i].a + 1 == matches[i - 1].a and matches[i].b + 1 == matches[i - 1].b:
        i += 1
    return i


cdef void lcs_reply_range(Buf *out, uint32_t first, uint32_t size) noexcept nogil:
    reply_number(out, c'*', 2)
    reply_integer(out, first)
    reply_integer(out, <int64_t>first + size - 1)


cdef void lcs_reply_runs(DbCall *call, const Match *matches, uint32_t count) noexcept nogil:
    cdef uint32_t at = 0, size, shown = 0
    while at < count:
        size = lcs_run(matches + at, count - at)
        shown += size >= call.arg
        at += size
    reply_pairs(call.out, 2, call.resp)
    reply_bulk(call.out, b"matches", 7)
    reply_number(call.out, c'*', shown)
    at = 0
    while at < count:
        size = lcs_run(matches + at, count - at)
        at += size
        if size < call.arg:
            continue
        reply_number(call.out, c'*', 3 if call.flags & LCS_WITHMATCHLEN else 2)
        lcs_reply_range(call.out, matches[at - 1].a, size)
        lcs_reply_range(call.out, matches[at - 1].b, size)
        if call.flags & LCS_WITHMATCHLEN:
            reply_integer(call.out, size)
    reply_bulk(call.out, b"len", 3)
    reply_integer(call.out, count)


cdef void lcs_reply(DbCall *call, const char *a, const Match *matches, uint32_t count) noexcept nogil:
    cdef char *text
    cdef uint32_t i
    if call.flags & LCS_IDX:
        lcs_reply_runs(call, matches, count)
    elif call.flags & LCS_LEN:
        reply_integer(call.out, count)
    else:
        text = <char *>db_allocate(NULL, count + 1)
        for i in range(count):
            text[i] = a[matches[count - 1 - i].a]
        reply_bulk(call.out, text, count)
        free(text)


cdef void db_run_lcs(DbCall *call) noexcept nogil:
    cdef Item first, second
    cdef Entry *a = db_first(call, &first)
    cdef Entry *b
    cdef uint32_t a_size = 0, b_size = 0, count
    cdef const char *a_value = b""
    cdef const char *b_value = b""
    cdef Match *matches
    cdef char *rows
    db_last(call, &second)
    b = db_entry(call.store, second.key, second.key_size)
    db_count(call, db_count_present(call))
    if a != NULL:
        a_value = db_value(a)
        a_size = a.value_size
    if b != NULL:
        b_value = db_value(b)
        b_size = b.value_size
    if not a_size or not b_size:   # nothing in common, and no row for a long value
        a_size = b_size = 0
    if <uint64_t>a_size * b_size > LCS_WORK_MAX:
        reply_text(call.out, REPLY_ERR_LCS)
        return
    if a_size:
        db_compare_long(call.store, a)
        db_compare_long(call.store, b)
    matches = <Match *>db_allocate(NULL, (<size_t>min(a_size, b_size) + 1) * sizeof(Match))
    rows = <char *>db_allocate(NULL, <size_t>a_size * ((b_size + 7) // 8) + 8)
    lcs_compare(a_value, a_size, b_value, b_size, rows)
    count = lcs_find(a_value, a_size, b_value, b_size, rows, matches)
    lcs_reply(call, a_value, matches, count)
    free(matches)
    free(rows)
