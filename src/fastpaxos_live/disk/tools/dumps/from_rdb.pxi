# Reads the records of a dump.rdb, with the reader that RESTORE uses.

cdef enum:
    RDB_IDLE = 248   # records that precede a key
    RDB_FREQUENCY = 249
    RDB_DEADLINE_MS = 252
    RDB_DEADLINE_S = 253
    MEMBERS_ROOM = 1 << 20  # bytes to which one member or node of a large collection may expand


cdef uint32_t read_value(RdbReader *r, uint8_t kind) noexcept nogil:
    # Return its type. Redis and Valkey agree on all encodings that this takes.
    cdef uint32_t type = TYPE_STRING if kind == RDB_STRING else rdb_type(kind, False)
    if not rdb_holds(r, type != TYPE_NONE and type != TYPE_STREAM and kind < RDB_STREAM_3):
        return TYPE_NONE
    if type == TYPE_STRING:
        rdb_word(r, rdb_string(r, &r.string))
    elif rdb_packed_format(kind):
        rdb_read_packed(r, type, rdb_packed_format(kind))
    else:
        rdb_read_members(r, kind)
    return type


cdef bint read_record(Builder builder, RdbReader *r) noexcept:
    cdef int64_t deadline = 0
    cdef uint8_t kind = <uint8_t>rdb_take_big(r, 0, 1)
    while kind in (RDB_IDLE, RDB_FREQUENCY, RDB_DEADLINE_MS, RDB_DEADLINE_S):
        if kind == RDB_IDLE:
            rdb_number(r)
        elif kind == RDB_FREQUENCY:
            rdb_take(r, 1)
        else:
            deadline = rdb_take_signed(r, 8) if kind == RDB_DEADLINE_MS else 1000 * rdb_take_signed(r, 4)
            deadline = max(deadline, 1)
        kind = <uint8_t>rdb_take_big(r, 0, 1)
    rdb_word(r, rdb_string(r, &r.string))
    return builder.add(read_value(r, kind), deadline)


def from_dump(bytes data not None, size_t at, uint64_t database, uint32_t room):
    cdef Builder builder = Builder(room)
    cdef Text rest = view_from(data, at)
    while builder.count < TAKEN_KEYS and builder.out.buf.end < TAKEN_BYTES:
        if not read_record(builder, builder.begin(rest)):
            break
        rest = rest_of(&builder.r)
    return builder.batch(database), len(data) - rest.size


cdef void read_part(RdbReader *r, uint8_t kind) noexcept nogil:
    cdef uint64_t container = rdb_number(r) if kind == RDB_QUICKLIST_2 else RDB_PLAIN_NODE
    cdef RdbId first
    if rdb_stream_version(kind):
        rdb_read_node(r, &first)
    elif kind == RDB_QUICKLIST or container == RDB_PACKED_NODE:
        rdb_read_packed(r, TYPE_LIST, RDB_ZIPLIST if kind == RDB_QUICKLIST else RDB_LISTPACK)
    elif rdb_holds(r, container == RDB_PLAIN_NODE):
        rdb_read_member(r, kind)


def items_from_dump(bytes data not None, size_t at, uint8_t kind, uint64_t parts, run, uint32_t room):
    cdef Builder builder = Builder(MEMBERS_ROOM)
    cdef Text rest = view_from(data, at)
    cdef size_t size = 0
    cdef list items = []
    cdef RdbReader *r
    cdef Key key
    while parts and size < TAKEN_BYTES:
        r = builder.begin(rest)
        rdb_word(r, text_of(b"", 0))   # in place of the key's name
        read_part(r, kind)
        if r.error:
            break
        builder.view(&key, rdb_type(kind, False), 0)
        found = runs_of_node(&key, run, room) if key.head.type == TYPE_STREAM else key_items(&key)
        if found is None:
            break
        items += found
        rest, parts, size = rest_of(r), parts - 1, size + r.ends.end + r.texts.end
    return items, len(data) - rest.size, parts


def expand_lzf(bytes data not None, uint64_t size):
    if not lzf_unpack(data, len(data), NULL, size):   # first, so that a damaged size allocates nothing
        return None
    cdef bytes value = PyBytes_FromStringAndSize(NULL, size)
    lzf_unpack(data, len(data), value, size)
    return value


def extend_crc64(uint64_t crc, bytes data not None):
    cdef Text rest = view_of(data)
    cdef uint64_t word
    cdef size_t at
    while rest.size >= CRC_STEP:
        word = crc ^ xx_u64(text_take(&rest, CRC_STEP).at)
        crc = crc64(<const char *>&word, CRC_STEP)
    for at in range(rest.size):
        crc = crc >> 8 ^ crc64_tables[0][(crc ^ <uint8_t>rest.at[at]) & 255]
    return crc
