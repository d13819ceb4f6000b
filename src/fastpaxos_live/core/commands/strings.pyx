# String commands: GET, SET and their variants, counters, ranges, and LCS.

include "conditions.pyx"
include "increx.pyx"

# A byte that both values of an LCS have.
cdef struct Match:
    uint32_t a  # its offset in the first value
    uint32_t b  # its offset in the second one


# Reads.
cdef void db_run_get(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    if db_is_wrong(call, entry):
        return
    if call.arg and entry != NULL:
        db_reply_mistake(call)
    else:
        db_reply_value(call, entry)


cdef bint db_fits(DbCall *call, int64_t *present) noexcept nogil:
    # Count the keys that exist. Reply with an error and return False if one reply can't be as long as their values.
    cdef Item item
    cdef Entry *entry
    cdef Items items
    cdef uint64_t total = 0
    cdef uint32_t _
    present[0] = 0
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count):
        db_next_item(&items, &item)
        entry = db_entry(call.store, item.key, item.key_size)
        if entry != NULL:
            present[0] += 1
            total += 0 if db_is_collection(entry) else entry.value_size
    if db_exceeds_reply(call, total):
        db_refuse_reply(call, REPLY_ADVICE_PAGES)
        return False
    reply_number(call.out, c'*', call.count)
    return True


cdef void db_run_mget(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Items items
    cdef Entry *entry
    cdef int64_t present
    cdef bint fits = db_fits(call, &present)
    cdef uint32_t _
    db_count(call, present)
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count if fits else 0):
        db_next_item(&items, &item)
        entry = db_entry(call.store, item.key, item.key_size)
        if entry != NULL and db_is_collection(entry):
            db_verify_long(call.store, entry)   # its type may be what has changed
            entry = NULL
        db_reply_value(call, entry)


cdef void db_run_strlen(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    if not db_is_wrong(call, entry):
        reply_integer(call.out, entry.value_size if entry != NULL else 0)


cdef int resp_getrange(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef RangeRecord part
    if not resp_integer(q, 2, &part.first) or not resp_integer(q, 3, &part.last):
        return resp_error(q, REPLY_ERR_INTEGER)
    if range_is_empty(&part):
        part.first, part.last = 1, 0
    return resp_range(q, row, 0, 0, &part)


cdef void db_run_getrange(DbCall *call) noexcept nogil:
    cdef Item item
    cdef uint64_t first, end
    cdef Entry *entry = db_read(call, &item)
    if entry == NULL:
        reply_bulk(call.out, b"", 0)
    elif not db_is_wrong(call, entry):
        db_span(&item, entry.value_size, &first, &end)
        reply_bulk(call.out, db_value(entry) + first, end - first)


cdef uint64_t db_handled_getrange(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    return db_span_bound(&lengths.item, lengths.sum)


# SET and its variants.
cdef int resp_set(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if q.argc == 3:
        return resp_single(q, OP_SET, 0, 0, resp_text(q, 2), resp_size(q, 2))
    return resp_options(q, OP_SET, 3)


cdef int resp_setex(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t ms = 0
    if not resp_lifetime(q, 2, row.arg, FLAG_RELATIVE, 1, &ms):
        return RESP_REPLY
    return resp_single(q, OP_SET, FLAG_RELATIVE, ms, resp_text(q, 3), resp_size(q, 3))


cdef int resp_getex(const RespRequest *q, const RespCommand *row) noexcept nogil:
    if q.argc == 2:
        return resp_single(q, OP_GET, 0, 0, b"", 0)
    return resp_options(q, OP_GETEX, 2)


cdef uint8_t resp_time_option(const RespName *name, int64_t *unit) noexcept nogil:
    # Return the flag of an option that gives a time, or 0 for any other option.
    unit[0] = 1000
    if resp_is(name, b"EX"):
        return FLAG_RELATIVE
    if resp_is(name, b"EXAT"):
        return FLAG_ABSOLUTE
    unit[0] = 1
    if resp_is(name, b"PX"):
        return FLAG_RELATIVE
    if resp_is(name, b"PXAT"):
        return FLAG_ABSOLUTE
    return 0


cdef int resp_options(const RespRequest *q, uint8_t opcode, uint32_t at) noexcept nogil:
    # Encode SET, MSETEX or GETEX with the options from `at` on. An option may be repeated, and the last one counts. Any
    # other combination of options about the deadline, or of conditions, is an error.
    cdef RespName option
    cdef RespRequest pairs
    cdef uint64_t said = 0, asked = 0   # heads of the option about the deadline, and of the condition
    cdef uint32_t first = at, time_at = 0, condition_at = 0
    cdef uint8_t flags = 0, time_flag = 0, flag
    cdef int64_t ms = 0, unit, time_unit = 0
    cdef bint is_set = opcode == OP_SET, sets = opcode != OP_GETEX
    cdef int64_t bad = 0
    while at < q.argc:
        resp_option(q, at, &option)
        at += 1
        flag = resp_time_option(&option, &unit)
        if flag and (not said or said == option.head) and at < q.argc:
            said = option.head
            time_flag = flag
            time_unit = unit
            time_at = at
            at += 1
        elif not sets and resp_is(&option, b"PERSIST") and (not said or said == option.head):
            said = option.head
        elif sets and resp_is(&option, b"KEEPTTL") and (not said or said == option.head):
            said = option.head
            flags |= FLAG_KEEP
        elif sets and resp_is(&option, b"NX") and not flags & FLAG_XX:
            flags |= FLAG_NX
        elif sets and resp_is(&option, b"XX") and not flags & FLAG_NX:
            flags |= FLAG_XX
        elif is_set and resp_is(&option, b"GET"):
            flags |= FLAG_GET
        elif is_set and resp_condition(&option) != IF_UNKNOWN and (not asked or asked == option.head) and at < q.argc:
            if flags & (FLAG_NX | FLAG_XX):   # Redis takes these only after a condition
                return resp_error(q, REPLY_ERR_SYNTAX)
            asked, condition_at = option.head, at - 1
            at += 1
        else:
            return resp_error(q, REPLY_ERR_SYNTAX)
    if time_flag and not sets:
        bad = resp_time_mistake(q, time_at, time_unit, time_flag, 1, &ms)
        if bad:   # reported only if the key exists
            return resp_single(q, OP_GET, 0, bad, b"", 0)
    elif time_flag and not resp_lifetime(q, time_at, time_unit, time_flag, 1, &ms):
        return RESP_REPLY
    flags |= time_flag
    if condition_at:
        return resp_set_if(q, flags, ms, condition_at)
    if is_set:
        return resp_single(q, opcode, flags, ms, resp_text(q, 2), resp_size(q, 2))
    if sets:
        pairs = q[0]
        pairs.argc = first
        return resp_operation(&pairs, opcode, flags, ms, 2, 2)
    return resp_single(q, opcode, flags, ms, b"", 0)


cdef void db_run_set(DbCall *call) noexcept nogil:
    cdef Item item
    cdef int64_t deadline = 0
    cdef bint late = False
    cdef Entry *entry = NULL
    db_item(call.items, &item)
    if call.flags & (FLAG_NX | FLAG_XX | FLAG_GET | FLAG_KEEP):
        entry = db_entry(call.store, item.key, item.key_size)
        if call.flags & FLAG_GET:
            db_count(call, entry != NULL)
            if db_is_wrong(call, entry):
                return
            db_reply_value(call, entry)
        if (call.flags & FLAG_NX and entry != NULL) or (call.flags & FLAG_XX and entry == NULL):
            if not call.flags & FLAG_GET:
                reply_null(call.out, call.resp)
            return
        if call.flags & FLAG_KEEP and entry != NULL:
            deadline = <int64_t>db_key_deadline(call.store, entry)
    db_changed(call, 1)
    if call.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE):
        deadline = db_deadline(call)
        late = deadline <= call.time_ms
    if late:
        db_delete(call.store, item.key, item.key_size)
    else:
        db_put_hashed(
            call.store, item.key, item.key_size, db_first_hash(call, &item), item.value, item.value_size,
            <uint64_t>deadline, FORM_SET)
    if not call.flags & FLAG_GET:
        reply_text(call.out, REPLY_OK)


cdef void db_put_all(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Items items
    cdef uint32_t _
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count):
        db_next_item(&items, &item)
        if not call.flags & FLAG_NX or db_entry(call.store, item.key, item.key_size) == NULL:
            db_put(call.store, item.key, item.key_size, item.value, item.value_size, 0, FORM_SET)
            db_changed(call, 1)


cdef void db_run_mset(DbCall *call) noexcept nogil:
    db_put_all(call)
    reply_text(call.out, REPLY_OK)


cdef void db_run_msetnx(DbCall *call) noexcept nogil:
    if db_count_present(call):
        reply_integer(call.out, 0)
        return
    db_put_all(call)
    reply_integer(call.out, 1)


cdef int resp_msetex(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t count
    if not resp_integer(q, 1, &count) or not 0 < count < <int64_t>1 << 31:
        return resp_error(q, REPLY_ERR_MSETEX_COUNT)
    if 2 + 2 * count > q.argc:
        return resp_error(q, REPLY_ERR_MSETEX_PAIRS)
    return resp_options(q, OP_MSETEX, <uint32_t>(2 + 2 * count))


cdef void db_run_msetex(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Items items
    cdef uint32_t _
    if call.flags & (FLAG_NX | FLAG_XX) and db_count_present(call) != (0 if call.flags & FLAG_NX else call.count):
        reply_integer(call.out, 0)
        return
    db_items(&items, call.store, call.items, call.count)
    for _ in range(call.count):
        db_next_item(&items, &item)
        db_assign(call, &item)
    reply_integer(call.out, 1)


cdef void db_run_getdel(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    if db_is_wrong(call, entry):
        return
    db_reply_value(call, entry)
    db_changed(call, db_delete(call.store, item.key, item.key_size))


cdef void db_run_delifeq(DbCall *call) noexcept nogil:
    # Only a value of the same length is read, so the time grows with the request alone.
    cdef Item item
    cdef Entry *entry = db_first(call, &item)
    cdef bint deleted = False
    if db_is_wrong(call, entry):
        return
    if entry != NULL and entry.value_size == item.value_size:
        db_verify_long(call.store, entry)
        deleted = memcmp(db_value(entry), item.value, item.value_size) == 0 and db_delete(
            call.store, item.key, item.key_size)
    db_changed(call, deleted)
    reply_integer(call.out, deleted)


cdef void db_run_getex(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Entry *entry = db_read(call, &item)
    if db_is_wrong(call, entry):
        return
    db_reply_value(call, entry)
    if entry == NULL:
        return
    if call.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE):
        db_move_deadline(call, &item, db_deadline(call))
    elif db_deadline_of(entry):
        db_changed(call, 1)
        db_set_deadline(call.store, &item, 0)


# Counters.
cdef int resp_number(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t number
    if not integer_parse(resp_text(q, 2), resp_size(q, 2), &number):
        return resp_error(q, REPLY_ERR_INTEGER)
    if row.arg < 0 and number == INTEGER_MIN:
        return resp_error(q, b"decrement would overflow")
    return resp_single(q, row.opcode, row.flags, number * row.arg, b"", 0)


cdef void db_run_incrby(DbCall *call) noexcept nogil:
    cdef Item item
    cdef char text[20]
    cdef int64_t number = 0
    cdef Entry *entry = db_first(call, &item)
    if db_is_wrong(call, entry):
        return
    if entry != NULL and not integer_parse(db_value(entry), entry.value_size, &number):
        reply_text(call.out, REPLY_ERR_INTEGER)
        return
    if (call.arg > 0 and number > INTEGER_MAX - call.arg) or (call.arg < 0 and number < INTEGER_MIN - call.arg):
        reply_text(call.out, REPLY_ERR_OVERFLOW)
        return
    number += call.arg
    db_put(
        call.store, item.key, item.key_size, text, integer_format(number, text),
        db_deadline_of(entry) if entry != NULL else 0, FORM_SET)
    db_changed(call, 1)
    reply_integer(call.out, number)


cdef int resp_incrbyfloat(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Real number
    if not real_parse(resp_text(q, 2), resp_size(q, 2), &number):
        return resp_error(q, REPLY_ERR_REAL)
    return resp_single(q, row.opcode, 0, 0, resp_text(q, 2), resp_size(q, 2))


cdef void db_run_incrbyfloat(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Real total, more
    cdef char text[REAL_BYTES_MAX]
    cdef size_t size
    cdef Entry *entry = db_first(call, &item)
    cdef bint good
    if db_is_wrong(call, entry):
        return
    if entry != NULL:
        good = real_parse(db_value(entry), entry.value_size, &total)
    else:
        good = real_parse(b"0", 1, &total)
    if not good or not real_parse(item.value, item.value_size, &more):
        reply_text(call.out, REPLY_ERR_REAL)
        return
    if not real_add(&total, &more):
        reply_text(call.out, REPLY_ERR_INFINITE)
        return
    size = real_format(&total, text)
    db_put(
        call.store, item.key, item.key_size, text, size, db_deadline_of(entry) if entry != NULL else 0, FORM_TEXT)
    db_changed(call, 1)
    reply_bulk(call.out, text, size)


cdef uint64_t db_handled_incrbyfloat(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    read[0] = REAL_WORK
    return REAL_BYTES_MAX


cdef uint64_t db_cost_incrbyfloat(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    cdef const Item *item = &lengths.item
    cdef const Entry *entry = db_peek(s, item, db_hash(s, item.key, item.key_size))
    cdef uint64_t stored = cost_digits(db_value(entry), entry.value_size) if entry != NULL else 0
    return COST_REAL + COST_DIGIT * (cost_digits(item.value, item.value_size) + stored)


cdef uint64_t cost_digits(const char *number, size_t size) noexcept nogil:
    # Return about how many digits INCRBYFLOAT handles for a number. An exponent of three digits can mean the maximum.
    cdef size_t at
    size = u64_min(size, REAL_BYTES_MAX)
    for at in range(size):
        if number[at] | 32 == c'e' and size - at > 3 + (at + 1 < size and number[at + 1] in b"+-"):
            return size + REAL_BYTES_MAX
    return size


# Changes in place.
cdef bint db_open_string(DbCall *call, const Item *item, size_t size, Opened *opened) noexcept nogil:
    # Run db_open. Return False after the error for a key of another type.
    if not db_open(call.store, item, size, opened):
        reply_text(call.out, REPLY_ERR_WRONGTYPE)
        return False
    # New zeros have no pages yet, and a fault for each would cost more than ten changes. Scratch copies use only a few.
    if opened.entry.value_size - opened.value_before >= HUGE_BYTES_MIN and call.all.beneath == NULL:
        pages_prefer_huge(opened.entry, entry_size(opened.entry))
    return True


cdef int resp_append(const RespRequest *q, const RespCommand *row) noexcept nogil:
    # The operation contains the limit for the value, since settings may differ between replicas.
    return resp_operation(q, row.opcode, row.flags, <int64_t>q.parser.value_bytes_max, 1, 2)


cdef void db_run_append(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Opened opened
    cdef Entry *entry = db_first(call, &item)
    cdef uint64_t size = item.value_size
    if db_is_wrong(call, entry):
        return
    if entry != NULL:
        size += entry.value_size
    if size > <uint64_t>(min(call.arg, BULK_BYTES_MAX) if call.arg > 0 else VALUE_BYTES_MAX):
        db_advise(call, REPLY_ERR_TOO_LONG, REPLY_ADVICE_VALUE)
        return
    if entry == NULL:
        db_put(call.store, item.key, item.key_size, item.value, item.value_size, 0, FORM_SET)
    else:
        db_open(call.store, &item, size, &opened)
        memcpy(db_expose(call.store, &opened, size - item.value_size, size), item.value, item.value_size)
        db_close(call.store, &opened, True)
    db_changed(call, 1)
    reply_integer(call.out, <int64_t>size)


cdef int resp_setrange(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef int64_t offset
    if not resp_integer(q, 2, &offset):
        return resp_error(q, REPLY_ERR_INTEGER)
    if offset < 0:
        return resp_error(q, b"offset is out of range")
    if not resp_size(q, 3):   # nothing changes, and the reply is the length
        return resp_single(q, OP_STRLEN, 0, 0, b"", 0)
    if <uint64_t>offset + resp_size(q, 3) > q.parser.value_bytes_max:
        return resp_error(
            q, REPLY_ERR_TOO_LONG if <uint64_t>offset + resp_size(q, 3) > BULK_BYTES_MAX else REPLY_ERR_VALUE)
    return resp_single(q, row.opcode, 0, offset, resp_text(q, 3), resp_size(q, 3))


cdef void db_run_setrange(DbCall *call) noexcept nogil:
    cdef Item item
    cdef Opened opened
    cdef size_t end
    db_item(call.items, &item)
    if call.arg < 0 or call.arg > <int64_t>BULK_BYTES_MAX - item.value_size:   # the master keeps a lower limit
        reply_text(call.out, REPLY_ERR_TOO_LONG)
        return
    end = <size_t>call.arg + item.value_size
    if not db_open_string(call, &item, end, &opened):
        return
    memcpy(db_expose(call.store, &opened, <size_t>call.arg, end), item.value, item.value_size)
    db_close(call.store, &opened, True)   # even if nothing has changed: Redis's WATCH notices that, too
    db_changed(call, 1)
    reply_integer(call.out, opened.entry.value_size)


cdef uint64_t db_length_setrange(const char *op) noexcept nogil:
    cdef Item item
    db_item(op + OP_BYTES, &item)
    return <uint64_t>db_op_arg(op) + item.value_size if db_op_arg(op) >= 0 else 0


# LCS. Of several common subsequences with the greatest length, it returns the one that Redis finds.
cdef int resp_lcs(const RespRequest *q, const RespCommand *row) noexcept nogil:
    cdef Options o = options_of_request(q, 3)
    cdef uint8_t flags = 0
    cdef int64_t least = 0
    while options_left(&o):
        if options_take(&o, b"LEN", 0):
            flags |= LCS_LEN
        elif options_take(&o, b"IDX", 0):
            flags |= LCS_IDX
        elif options_take(&o, b"WITHMATCHLEN", 0):
            flags |= LCS_WITHMATCHLEN
        elif options_take(&o, b"MINMATCHLEN", 1):
            least = options_integer(&o, REPLY_ERR_INTEGER)
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    if o.is_refused:
        return RESP_REPLY
    if flags & LCS_LEN and flags & LCS_IDX:
        return resp_error(q, b"If you want both the length and indexes, please just use IDX.")
    return resp_two_keys(q, row, flags, max(least, 0))


cdef void lcs_compare(const char *a, uint32_t a_size, const char *b, uint32_t b_size, char *rows) noexcept nogil:
    # Fill `rows`, which has 8 spare bytes: a row for each beginning of the first value, with a bit for each byte of the
    # second one. The bit is 0 if that byte makes the subsequence longer. This is the bit-vector algorithm:
    # one addition compares 64 bytes.
    cdef size_t words = (b_size + 63) // 64, stride = (b_size + 7) // 8, i, j
    cdef uint64_t *places[256]   # for each byte of the first value: where the second one has it
    cdef uint64_t *row = <uint64_t *>memory_resize(NULL, 8 * words + 1)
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
        text = <char *>memory_resize(NULL, count + 1)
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
    if (a != NULL and db_is_collection(a)) or (b != NULL and db_is_collection(b)):
        reply_text(call.out, b"-ERR The specified keys must contain string values\r\n")
        return
    if a != NULL:
        a_value = db_value(a)
        a_size = a.value_size
    if b != NULL:
        b_value = db_value(b)
        b_size = b.value_size
    if not a_size or not b_size:   # nothing in common, and no row for a long value
        a_size = b_size = 0
    if <uint64_t>a_size * b_size > LCS_WORK_MAX:
        db_advise(call, REPLY_ERR_LCS, REPLY_ADVICE_CLIENT)
        return
    if a_size:
        db_verify_long(call.store, a)
        db_verify_long(call.store, b)
    matches = <Match *>memory_resize(NULL, (<size_t>min(a_size, b_size) + 1) * sizeof(Match))
    rows = <char *>memory_resize(NULL, <size_t>a_size * ((b_size + 7) // 8) + 8)
    lcs_compare(a_value, a_size, b_value, b_size, rows)
    count = lcs_find(a_value, a_size, b_value, b_size, rows, matches)
    lcs_reply(call, a_value, matches, count)
    free(matches)
    free(rows)


cdef uint64_t db_handled_lcs(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    return lengths.sum + u64_min(lengths.product, LCS_WORK_MAX)


cdef uint64_t db_cost_lcs(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    if not 0 < lengths.product <= LCS_WORK_MAX:
        return 0
    return COST_LCS_BYTE * lengths.sum + lengths.product // COST_LCS_PAIRS
