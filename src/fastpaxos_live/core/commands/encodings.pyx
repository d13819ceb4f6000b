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

cdef EncodingLimits encoding_limits = EncodingLimits(512, 64, 512, 128, 64, 100, 3000)   # Redis's defaults


cdef int limit_encodings(dict limits) except -1:
    # Set all of them, by the names of the fields.
    global encoding_limits
    encoding_limits = limits
    return 0


cdef const char *encoding_of(Collection *c) noexcept nogil:
    # Return the encoding that Redis 7.0 gives a new key with these members.
    if c.type == TYPE_HASH and not is_compact(c, encoding_limits.hash_entries, encoding_limits.hash_bytes):
        return b"hashtable"
    if c.type == TYPE_HASH:
        return b"listpackex" if fields_timed(c) else b"listpack"
    if c.type == TYPE_ZSET:
        return b"listpack" if is_compact(c, encoding_limits.zset_entries, encoding_limits.zset_bytes) else b"skiplist"
    if c.type == TYPE_SET and c.layout == LAYOUT_PACKED:   # it has had a member that is no integer
        return b"hashtable"
    if c.type == TYPE_SET:
        return b"intset" if is_compact(c, encoding_limits.set_integers, INTEGER_MAX) else b"hashtable"
    return b"quicklist" if c.type == TYPE_LIST else b"stream"


cdef bint is_compact(Collection *c, uint64_t count, uint64_t size) noexcept nogil:
    # Whether there are at most `count` members, of at most that size. Those of a set must be integers.
    cdef Cursor cursor
    cdef int64_t number
    if coll_count(c) > u64_min(count, INSPECTED_MAX):
        return False
    coll_at(c, 0, &cursor)
    while u64_max(cursor.member.size, cursor.value.size) <= size:
        if c.type == TYPE_SET and not integer_parse(cursor.member.at, cursor.member.size, &number):
            break
        if not cursor_next(&cursor):
            return True
    return False
