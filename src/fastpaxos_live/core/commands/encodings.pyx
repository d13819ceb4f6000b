# Redis's settings for its encodings, and what OBJECT ENCODING says by them. They never decide how a value is stored.
#
# They belong to the process, and replicas may differ in them. So a write may use one only while it is encoded.

cdef enum:
    INSPECTED_MAX = 4096  # members: a collection with more has the large encoding, whatever the settings are

cdef struct EncodingLimits:
    int64_t hash_entries      # hash-max-listpack-entries
    int64_t hash_bytes        # hash-max-listpack-value
    int64_t set_integers      # set-max-intset-entries
    int64_t zset_entries      # zset-max-listpack-entries
    int64_t zset_bytes        # zset-max-listpack-value
    int64_t stream_entries    # stream-node-max-entries
    int64_t hll_sparse_bytes  # hll-sparse-max-bytes
    int64_t set_entries       # set-max-listpack-entries
    int64_t set_bytes         # set-max-listpack-value
    int64_t list_size         # list-max-listpack-size

cdef EncodingLimits encoding_limits = EncodingLimits(512, 64, 512, 128, 64, 100, 3000, 128, 64, -2)   # Redis's defaults


cdef int limit_encodings(dict limits) except -1:
    # Set some of them, by the names of the fields.
    global encoding_limits
    cdef dict present = encoding_limits
    encoding_limits = present | limits
    return 0


cdef const char *encoding_of(Collection *c) noexcept nogil:
    # Return the encoding that Redis gives a new key with these members.
    if c.type == TYPE_HASH and not is_compact(c, encoding_limits.hash_entries, encoding_limits.hash_bytes):
        return b"hashtable"
    if c.type == TYPE_HASH:
        return b"listpackex" if fields_timed(c) else b"listpack"
    if c.type == TYPE_ZSET:
        return b"listpack" if is_compact(c, encoding_limits.zset_entries, encoding_limits.zset_bytes) else b"skiplist"
    if c.type == TYPE_SET and is_intset(c):
        return b"intset"
    if c.type == TYPE_SET:
        return b"listpack" if is_compact(c, encoding_limits.set_entries, encoding_limits.set_bytes) else b"hashtable"
    if c.type == TYPE_LIST:
        return b"listpack" if is_short_list(c) else b"quicklist"
    return b"stream"


cdef bint is_compact(Collection *c, uint64_t count, uint64_t size) noexcept nogil:
    # Whether there are at most `count` members, of at most that size.
    cdef Cursor cursor
    if coll_count(c) > u64_min(count, INSPECTED_MAX):
        return False
    coll_at(c, 0, &cursor)
    while u64_max(cursor.member.size, cursor.value.size) <= size:
        if not cursor_next(&cursor):
            return True
    return False


cdef bint is_intset(Collection *c) noexcept nogil:
    # A packed set has had a member that is no integer.
    cdef Cursor cursor
    cdef int64_t number
    if c.layout == LAYOUT_PACKED or coll_count(c) > u64_min(encoding_limits.set_integers, INSPECTED_MAX):
        return False
    coll_at(c, 0, &cursor)
    while integer_parse(cursor.member.at, cursor.member.size, &number):
        if not cursor_next(&cursor):
            return True
    return False


cdef bint is_short_list(Collection *c) noexcept nogil:
    # The setting counts members, or if it is negative, chooses a size. A listpack adds a few bytes to each member.
    cdef int64_t most = encoding_limits.list_size
    cdef uint64_t size = 7
    cdef Cursor cursor
    cdef bint more
    if coll_count(c) > (u64_min(u64_max(most, 1), INSPECTED_MAX) if most >= 0 else <uint64_t>INSPECTED_MAX):
        return False
    more = coll_at(c, 0, &cursor)
    while more:
        size += cursor.member.size + 2
        more = cursor_next(&cursor)
    return size <= (<uint64_t>4096 << u64_min(-1 - most, 4) if most < 0 else <uint64_t>8192)
