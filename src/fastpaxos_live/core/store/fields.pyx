# The deadlines of a hash's fields, in its extra tree (docs/internals/collections.md). This file knows no store.
#
# A field whose deadline the log time has reached is hidden, like a key, until it is removed.

cdef enum:
    FIELD_NAME_AT = 5  # in a key that begins with FIELD_BY_NAME

cdef char FIELD_KEY_OF_KEY = FIELD_OF_KEY


# The keys of the records. Each is valid until the next use of its buffer.
cdef Text fields_by_time(Buf *key, uint64_t deadline, Text name) noexcept nogil:
    deadline = big_endian(deadline)
    buf_clear(key)
    buf_add(key, &deadline, FIELD_TIME_BYTES)
    buf_add(key, name.at, name.size)
    return text_of(key.data + key.start, buf_size(key))


cdef Text fields_by_name(Buf *key, Text field) noexcept nogil:
    # The hash comes first, because a tree is slow with keys that begin alike.
    cdef uint64_t head = big_endian(<uint64_t>FIELD_BY_NAME << 56 | key_by_hash(field).prefix << 24)
    buf_clear(key)
    buf_add(key, &head, FIELD_NAME_AT)
    buf_add(key, field.at, field.size)
    return text_of(key.data + key.start, buf_size(key))


cdef inline Text fields_name_in(Text key) noexcept nogil:
    # Return the name in a key of fields_by_time. Even if that is corrupt, it lies within it.
    cdef size_t at = u64_min(key.size, FIELD_TIME_BYTES)
    return text_of(key.at + at, key.size - at)


cdef uint64_t fields_stored(const Collection *c, Text key) noexcept nogil:
    cdef Text value
    return prefix_of_member(value) if ordered_get(c, TREE_EXTRA, key, &value) else 0


cdef void fields_store(Collection *c, Text key, uint64_t deadline) noexcept nogil:
    deadline = big_endian(deadline)
    ordered_put(c, TREE_EXTRA, key, text_of(<const char *>&deadline, FIELD_TIME_BYTES))


# Reads.
cdef inline uint64_t fields_timed(const Collection *c) noexcept nogil:
    # Return the number of fields with a deadline, in a collection of any type.
    return ordered_count(c, TREE_EXTRA) // 2 if c.trees != NULL and c.type == TYPE_HASH else 0


cdef inline uint64_t fields_time_at(const Collection *c, uint64_t rank) noexcept nogil:
    return prefix_of_member(ordered_key_at(c, TREE_EXTRA, rank))


cdef inline uint64_t fields_first_deadline(const Collection *c) noexcept nogil:
    return fields_time_at(c, 0) if fields_timed(c) else 0


cdef uint64_t fields_deadline(const Collection *c, Text field) noexcept nogil:
    # Return the deadline of a field, or 0.
    cdef uint64_t deadline
    cdef Buf key
    if not fields_timed(c):
        return 0
    memset(&key, 0, sizeof(key))
    deadline = fields_stored(c, fields_by_name(&key, field))
    buf_free(&key)
    return deadline


cdef inline bint fields_may_hide(const Collection *c, uint64_t time_ms) noexcept nogil:
    # This is all that a collection without hidden fields pays. No write gives a field a deadline that has passed.
    return c.trees != NULL and db_unlikely(0 < c.trees.due <= time_ms)


cdef inline uint64_t fields_hidden(const Collection *c, uint64_t time_ms) noexcept nogil:
    # Return the number of fields that have expired at that time.
    cdef uint64_t after
    if not fields_may_hide(c, time_ms):
        return 0
    after = big_endian(u64_min(time_ms, FIELD_DEADLINE_MAX) + 1)
    return ordered_rank(c, TREE_EXTRA, text_of(<const char *>&after, FIELD_TIME_BYTES))


cdef inline bint fields_is_hidden(const Collection *c, Text field, uint64_t time_ms) noexcept nogil:
    return fields_may_hide(c, time_ms) and 0 < fields_deadline(c, field) <= time_ms


cdef inline bint fields_get(const Collection *c, Text field, uint64_t time_ms, Text *value) noexcept nogil:
    # As map_get, but a hidden field is missing.
    return not fields_is_hidden(c, field, time_ms) and map_get(c, field, value)


cdef void fields_hide(const Collection *c, uint64_t count, Collection *view) noexcept nogil:
    # Begin a copy of a hash without the fields that expire first, for a read. The caller drops its trees.
    cdef uint64_t copied = c.forest.copied, rank
    coll_begin(view, c.forest, TYPE_HASH, LAYOUT_LARGE)
    view.trees = trees_share(c.trees)
    for rank in range(count):
        map_delete(view, fields_name_in(ordered_key_at(c, TREE_EXTRA, rank)))
    c.forest.copied = copied   # no write has made these copies


cdef inline uint64_t fields_key_deadline(const Collection *c) noexcept nogil:
    # Return the deadline that clients have given to the key, as fields_settle has kept it.
    return fields_stored(c, text_of(&FIELD_KEY_OF_KEY, 1))


cdef uint64_t fields_last_moment(const Collection *c, uint64_t of_key) noexcept nogil:
    # Return when the key expires, with that deadline of its own: at the latest with its last field. 0: never.
    cdef uint64_t count = coll_count(c)
    cdef uint64_t last = fields_time_at(c, count - 1) if 0 < count == fields_timed(c) else 0
    return u64_min(of_key, last) if of_key and last else of_key | last


# Changes.
cdef void fields_set_deadline(Collection *c, Text field, uint64_t deadline) noexcept nogil:
    # Change the deadline of a field; 0 removes it.
    cdef uint64_t before = fields_deadline(c, field)
    cdef Buf key
    memset(&key, 0, sizeof(key))
    if before and not ordered_delete(c, TREE_EXTRA, fields_by_time(&key, before, field)):
        c.forest.damaged = True
    if deadline:
        if coll_is_packed(c):
            coll_enlarge(c)
        ordered_put(c, TREE_EXTRA, fields_by_time(&key, deadline, field), text_of(b"", 0))
        fields_store(c, fields_by_name(&key, field), deadline)
    elif before:
        ordered_delete(c, TREE_EXTRA, fields_by_name(&key, field))
    buf_free(&key)


cdef inline bint fields_put(Collection *c, Text field, Text value) noexcept nogil:
    # Set a field, without a deadline, and return whether it is new.
    if db_unlikely(fields_timed(c) > 0):
        fields_set_deadline(c, field, 0)
    return map_put(c, field, value)


cdef inline bint fields_delete(Collection *c, Text member) noexcept nogil:
    # Remove a field with its deadline, or a member of a set, and return whether it was there.
    if db_unlikely(fields_timed(c) > 0):
        fields_set_deadline(c, member, 0)
    return map_delete(c, member)


cdef void fields_delete_first(Collection *c) noexcept nogil:
    # Remove the field that expires first.
    cdef Buf key
    cdef Text name = fields_name_in(ordered_key_at(c, TREE_EXTRA, 0))
    memset(&key, 0, sizeof(key))
    if not fields_delete(c, fields_name_in(fields_by_time(&key, 0, name))):   # a copy, which outlives the change
        c.forest.damaged = True
    buf_free(&key)


cdef uint64_t fields_settle(Collection *c, uint64_t of_key) noexcept nogil:
    # Keep the key's own deadline while fields have some, and return that of its entry. Run this after each change.
    if c.type != TYPE_HASH or c.trees == NULL or not ordered_count(c, TREE_EXTRA):
        return of_key
    if not of_key or not fields_timed(c):
        ordered_delete(c, TREE_EXTRA, text_of(&FIELD_KEY_OF_KEY, 1))
    elif fields_key_deadline(c) != of_key:
        fields_store(c, text_of(&FIELD_KEY_OF_KEY, 1), of_key)
    return fields_last_moment(c, of_key)


cdef bint fields_load(Collection *c, Text key, Text value) noexcept nogil:
    # Take a record of a snapshot, and return whether it is valid. Those in the order of deadlines are made again from
    # the others. The head shows whether they were right.
    cdef uint64_t deadline = prefix_of_member(value) if value.size == FIELD_TIME_BYTES else 0
    cdef size_t at = u64_min(key.size, FIELD_NAME_AT)
    cdef Text field = text_of(key.at + at, key.size - at)
    cdef bint is_valid
    cdef Buf wanted
    if key.size and not key.at[0]:
        return True
    if text_equals(key, text_of(&FIELD_KEY_OF_KEY, 1)):
        return 0 < deadline <= <uint64_t>INTEGER_MAX and fields_timed(c) > 0 and ordered_put(c, TREE_EXTRA, key, value)
    memset(&wanted, 0, sizeof(wanted))
    is_valid = text_equals(key, fields_by_name(&wanted, field))
    buf_free(&wanted)
    if not is_valid or not 0 < deadline <= <uint64_t>FIELD_DEADLINE_MAX or not map_get(c, field, NULL):
        return False
    fields_set_deadline(c, field, deadline)
    return True
