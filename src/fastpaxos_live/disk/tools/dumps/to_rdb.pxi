# Writes keys as a dump.rdb has them, in the encodings of `codec.rdb_write`.

cdef inline uint8_t rdb_kind_of(uint32_t type) noexcept nogil:
    if type == TYPE_STRING:
        return RDB_STRING
    if type == TYPE_HASH:
        return RDB_HASH
    return RDB_SET if type == TYPE_SET else RDB_LIST if type == TYPE_LIST else RDB_ZSET


cdef void put_rdb_value(Buf *to, const Key *key) noexcept nogil:
    cdef size_t at
    cdef Text word
    if key.head.type != TYPE_STRING:
        rdb_put_number(to, key_members(key))
    for at in range(1, key.head.words):
        word = key_word(key, at)
        if key_has_score_at(key, at):
            buf_add(to, word.at, word.size)
        else:
            rdb_put_string(to, word.at, word.size)


def to_dump(Batch batch not None):
    cdef Text rest = view_of(batch.data), name
    cdef Output out = Output()
    cdef Key key
    while key_next(&rest, &key):
        if key.head.deadline:
            put_byte(&out.buf, RDB_DEADLINE_MS)
            buf_add(&out.buf, &key.head.deadline, 8)
        put_byte(&out.buf, rdb_kind_of(key.head.type))
        name = key_word(&key, 0)
        rdb_put_string(&out.buf, name.at, name.size)
        put_rdb_value(&out.buf, &key)
    return out.taken()


def members_to_dump(records, uint32_t type):
    cdef Output out = Output()
    cdef Raw raw
    for member, value in records:
        raw.key, raw.value = view_of(member), view_of(value)
        if not raw_is_member(&raw, type):
            raise ValueError("a collection is malformed")
        rdb_put_string(&out.buf, raw.key.at, raw.key.size)
        if type == TYPE_HASH:
            rdb_put_string(&out.buf, raw.value.at, raw.value.size)
        else:
            buf_add(&out.buf, raw.value.at, raw.value.size)
    return out.taken()
