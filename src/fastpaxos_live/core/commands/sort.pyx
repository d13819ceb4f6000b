# SORT and SORT_RO.
from libc.stdlib cimport qsort
from libc.string cimport strcmp

cdef struct SortPattern:  # what BY or GET looks up for a member
    bint is_member  # it is "#"
    bint has_star   # otherwise it finds nothing
    Text before     # the part of the key before the member
    Text after      # the part of the key after the member
    Text field      # empty: the key has a string

cdef struct Sorted:  # a member
    Text member    # in its collection
    Text weight    # with ALPHA; at NULL: there is none
    double score   # without ALPHA
    int64_t place  # for ties of ALPHA, which keep their order

cdef struct Sorting:  # a request, and the work that it has done
    Collection *c       # of its key
    SortPattern by      # it counts only with a star
    Buf gets            # of SortPattern
    bint sorts          # BY with a constant keeps the order
    bint is_alpha       # ALPHA
    bint is_descending  # DESC
    int64_t first       # the offset of LIMIT
    int64_t count       # of the results
    uint64_t bytes      # so far
    Buf key             # that is being looked up
    Buf members         # of Sorted
    Buf results         # of Text; at NULL: nothing was found


cdef inline const char *sort_star(Text pattern) noexcept nogil:
    # Redis searches a pattern as a C string, which ends at a NUL.
    return <const char *>memchr(pattern.at, c'*', strnlen(pattern.at, pattern.size))


cdef int resp_sort(const RespRequest *q, const RespCommand *row) noexcept nogil:
    # Only the keys and the operation are found here. Errors are left to the run.
    cdef uint32_t at = 2, store_at = 0
    cdef bint looks_up = False
    cdef uint8_t flags = 0
    cdef RespName option
    while at + 1 < q.argc:
        resp_option(q, at, &option)
        if resp_is(&option, b"STORE"):
            store_at = at if row.opcode == OP_SORTSTORE else 0
            at += 1
        elif resp_is(&option, b"BY") or resp_is(&option, b"GET"):
            at += 1
            if resp_is(&option, b"GET") and not looks_up:
                looks_up, flags = True, SORT_GETS_FIRST
            looks_up = looks_up or sort_star(text_of(resp_text(q, at), resp_size(q, at))) != NULL
        elif resp_is(&option, b"LIMIT"):
            at += 2
        at += 1
    if store_at:
        return resp_keyed(q, OP_SORTSTORE_BY if looks_up else OP_SORTSTORE, flags, store_at - 2, 1, 1, store_at + 1)
    return resp_keyed(q, OP_SORT_BY if looks_up else OP_SORT, flags, 0, 1, 1, 0)


cdef SortPattern sort_pattern(Text text) noexcept nogil:
    cdef size_t searched = strnlen(text.at, text.size), end
    cdef const char *star = sort_star(text)
    cdef SortPattern pattern
    memset(&pattern, 0, sizeof(SortPattern))
    pattern.is_member, pattern.has_star = searched == 1 and text.at[0] == c'#', star != NULL
    if star == NULL:
        return pattern
    pattern.before = text_of(text.at, <size_t>(star - text.at))
    end = pattern.before.size + 1
    while end + 2 < searched and (text.at[end] != c'-' or text.at[end + 1] != c'>'):
        end += 1
    if end + 2 < searched:
        pattern.field = text_of(text.at + end + 2, text.size - end - 2)
    else:
        end = text.size
    pattern.after = text_of(star + 1, end - pattern.before.size - 1)
    return pattern


cdef bint sort_read_options(DbCall *call, Sorting *s) noexcept nogil:
    # Return False after an error.
    cdef Options o = options_of_call(call, 0)
    cdef SortPattern pattern
    cdef uint32_t stored
    s.sorts, s.count = True, -1
    while options_left(&o):
        stored = o.at != call.arg   # the last destination is a key, not a word
        if options_take(&o, b"ASC", 0):
            s.is_descending = False
        elif options_take(&o, b"DESC", 0):
            s.is_descending = True
        elif options_take(&o, b"ALPHA", 0):
            s.is_alpha = True
        elif not READS[db_call_opcode(call)] and options_take(&o, b"STORE", stored):
            options_skip(&o, stored)
        elif options_take(&o, b"LIMIT", 2):
            s.first = options_integer(&o, REPLY_ERR_INTEGER)
            s.count = options_integer(&o, REPLY_ERR_INTEGER)
        elif options_take(&o, b"BY", 1):
            s.by = sort_pattern(options_text(&o))
            s.sorts = s.sorts and s.by.has_star
        elif options_take(&o, b"GET", 1):
            pattern = sort_pattern(options_text(&o))
            buf_add(&s.gets, &pattern, sizeof(SortPattern))
        else:
            options_refuse(&o, REPLY_ERR_SYNTAX)
    return not o.is_refused


cdef bint sort_open(DbCall *call, Sorting *s) noexcept nogil:
    # Read the request, and open its collection. Return False after an error. sort_free must follow in any case.
    cdef int64_t size
    cdef int kind
    memset(s, 0, sizeof(Sorting))
    if not sort_read_options(call, s):
        return False
    kind = db_type_at(call, 0)
    s.c = db_collection(call, 0, kind if kind == TYPE_SET or kind == TYPE_ZSET else TYPE_LIST)
    if s.c == NULL:
        return False
    if kind == TYPE_SET and not s.sorts and (not READS[db_call_opcode(call)] or call.all.beneath != NULL):
        s.sorts, s.is_alpha, s.by.has_star = True, True, False   # as in Redis, for STORE and in scripts
    size = <int64_t>coll_count(s.c)
    s.first = min(max(s.first, 0), size)
    s.count = size - s.first if s.count < 0 else min(s.count, size - s.first)
    return True


cdef void sort_free(Sorting *s) noexcept nogil:
    buf_free(&s.gets)
    buf_free(&s.key)
    buf_free(&s.members)
    buf_free(&s.results)


cdef uint64_t sort_steps(const Sorting *s) noexcept nogil:
    cdef uint64_t taken = coll_count(s.c) * (2 if s.by.has_star else 1) if s.sorts else <uint64_t>s.count
    return taken + <uint64_t>s.count * (buf_size(&s.gets) // sizeof(SortPattern))


cdef inline bint sort_spend(Sorting *s, uint64_t bytes) noexcept nogil:
    s.bytes += bytes
    return s.bytes <= SORT_BYTES_MAX


cdef bint sort_look_up(DbCall *call, Sorting *s, const SortPattern *pattern, Text member, Text *value) noexcept nogil:
    # Return False if that takes too many bytes.
    cdef bint is_found = pattern.is_member
    cdef Text key
    value[0] = member
    if pattern.has_star:
        key.size = pattern.before.size + member.size + pattern.after.size
        if not sort_spend(s, key.size + pattern.field.size):
            return False
        buf_clear(&s.key)
        buf_reserve(&s.key, key.size + 1)
        buf_add(&s.key, pattern.before.at, pattern.before.size)
        buf_add(&s.key, member.at, member.size)
        buf_add(&s.key, pattern.after.at, pattern.after.size)
        key.at = s.key.data
        if pattern.field.size:
            is_found = db_field_named(call, key, pattern.field, value)
        else:
            is_found = db_string_named(call, key, value)
    if not is_found:
        value[0] = text_of(NULL, 0)
    return sort_spend(s, value.size)


cdef bint sort_score(Text weight, double *score) noexcept nogil:
    # A weight may be missing or empty, begin with blanks, and end at a NUL.
    cdef size_t size = strnlen(weight.at, weight.size) if weight.size else 0, at = 0
    score[0] = 0
    while at < size and (weight.at[at] == c' ' or c'\t' <= weight.at[at] <= c'\r'):
        at += 1
    return not size or score_parse(weight.at + at, size - at, score)


cdef inline int sort_compare_texts(Text one, Text other) noexcept nogil:
    cdef int order = memcmp(one.at, other.at, u64_min(one.size, other.size)) if one.size and other.size else 0
    return order if order else (one.size > other.size) - (one.size < other.size)


cdef int sort_compare_scores(const void *a, const void *b) noexcept nogil:
    cdef const Sorted *one = <const Sorted *>a
    cdef const Sorted *other = <const Sorted *>b
    if one.score != other.score:
        return 1 if one.score > other.score else -1
    return sort_compare_texts(one.member, other.member)


cdef int sort_compare_weights(const void *a, const void *b) noexcept nogil:
    cdef const Sorted *one = <const Sorted *>a
    cdef const Sorted *other = <const Sorted *>b
    cdef int order = (one.weight.at != NULL) - (other.weight.at != NULL)
    order = order if order else sort_compare_texts(one.weight, other.weight)
    return order if order else (one.place > other.place) - (one.place < other.place)


cdef const char *sort_members(DbCall *call, Sorting *s, uint64_t first, uint64_t count) noexcept nogil:
    # Take that range of the collection, and sort it in ascending order if asked. Return an error, or NULL.
    cdef Sorted one
    cdef Cursor cur
    cdef uint64_t i
    if s.sorts and not sort_spend(s, coll_total_bytes(s.c)):
        return REPLY_ERR_SORT_STEPS
    buf_reserve(&s.members, count * sizeof(Sorted))
    coll_at(s.c, first, &cur)
    for i in range(count):
        one.member, one.weight, one.score = cur.member, cur.member, 0
        one.place = -<int64_t>i if s.is_descending else <int64_t>i
        if not s.sorts:
            if not sort_spend(s, one.member.size):
                return REPLY_ERR_SORT_STEPS
        elif s.by.has_star and not sort_look_up(call, s, &s.by, one.member, &one.weight):
            return REPLY_ERR_SORT_STEPS
        elif not s.is_alpha and not sort_score(one.weight, &one.score):
            return REPLY_ERR_SORT_SCORE
        buf_add(&s.members, &one, sizeof(Sorted))
        cursor_next(&cur)
    # Only equal members are ties, so every C library gives the same result.
    if s.sorts and count:
        qsort(s.members.data, count, sizeof(Sorted), sort_compare_weights if s.is_alpha else sort_compare_scores)
    return NULL


cdef const char *sort_results(DbCall *call, Sorting *s) noexcept nogil:
    # Return an error, or NULL.
    cdef uint64_t size = coll_count(s.c), count = <uint64_t>s.count, gets = buf_size(&s.gets) // sizeof(SortPattern)
    cdef bint is_reversed = s.is_descending and (s.sorts or s.c.type != TYPE_SET)
    cdef uint64_t first = size - <uint64_t>s.first - count if is_reversed else <uint64_t>s.first, i, get
    cdef const char *error
    cdef Text member, value
    if sort_steps(s) > SORT_STEPS_MAX:
        return REPLY_ERR_SORT_STEPS
    error = sort_members(call, s, 0, size) if s.sorts else sort_members(call, s, first, count)
    first = first if s.sorts else 0
    for i in range(count if error == NULL else 0):
        member = (<Sorted *>s.members.data)[first + (count - 1 - i if is_reversed else i)].member
        if not gets:
            buf_add(&s.results, &member, sizeof(Text))
        for get in range(gets):
            if not sort_look_up(call, s, &(<SortPattern *>s.gets.data)[get], member, &value):
                return REPLY_ERR_SORT_STEPS
            buf_add(&s.results, &value, sizeof(Text))
    return error


cdef int64_t sort_run(DbCall *call, Sorting *s) noexcept nogil:
    # Return the number of results, or -1 after an error.
    cdef const char *error
    if not sort_open(call, s):
        return -1
    error = sort_results(call, s)
    if error != NULL and strcmp(error, REPLY_ERR_SORT_STEPS) == 0:
        db_advise(call, error, REPLY_ADVICE_CLIENT)
        return -1
    if error != NULL:
        reply_text(call.out, error)
        return -1
    db_affords(call, SORT_STEP_VISITS * sort_steps(s), 0, s.bytes)   # only to count the work
    return <int64_t>(buf_size(&s.results) // sizeof(Text))


cdef void db_run_sort(DbCall *call) noexcept nogil:
    cdef int64_t count, i
    cdef Text value
    cdef Sorting s
    if call.out == NULL:
        return
    count = sort_run(call, &s)
    if count >= 0:
        reply_array(call.out, <uint64_t>count)
    for i in range(count):
        value = (<Text *>s.results.data)[i]
        if value.at == NULL:
            reply_null(call.out, call.resp)
        else:
            reply_bulk(call.out, value.at, value.size)
    sort_free(&s)


cdef void db_run_sortstore(DbCall *call) noexcept nogil:
    cdef Sorting s
    cdef int64_t count = sort_run(call, &s), i
    cdef Collection *made
    cdef Bulk members
    cdef Text value
    if count >= 0:
        memset(&members, 0, sizeof(members))
        for i in range(count):
            value = (<Text *>s.results.data)[i]
            bulk_add(&members, value if value.at != NULL else text_of(b"", 0), 0)
        made = db_filled(call, TYPE_LIST, &members)
        bulk_free(&members)
        db_changed(call, count if count else db_type_at(call, 1) != TYPE_NONE)
        db_store(call, 1, made, EVENT_SORTSTORE)
        reply_integer(call.out, count)
    sort_free(&s)


cdef uint64_t db_visits_sort(DbCall *call) noexcept nogil:
    cdef Sorting s
    cdef uint64_t steps = sort_steps(&s) if sort_open(call, &s) else 0
    sort_free(&s)
    return SORT_STEP_VISITS * steps


cdef uint64_t db_handled_sort(const char *op, const Lengths *lengths, uint64_t *read) noexcept nogil:
    return SORT_BYTES_MAX


cdef uint64_t db_cost_sort(Store *s, const Lengths *lengths, uint64_t usual) noexcept nogil:
    return SORT_COST
