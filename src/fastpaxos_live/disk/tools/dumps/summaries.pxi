# What `compare` keeps of each key, and the join of both sides. The digests are those of `compare/digests.py`.

cdef struct SummaryHead:  # the key's name and the note follow
    uint64_t database
    int64_t deadline
    uint64_t digest
    uint32_t name_size
    uint16_t note_size    # a key with a note is always compared by Python
    uint8_t type
    uint8_t side

cdef struct Summary:
    SummaryHead head
    Text name
    Text note
    Text whole

cdef struct Sides:
    const char *of[2]  # the last summary of one key from each side, or NULL


cdef inline uint64_t hash_of(Text text, uint64_t seed) noexcept nogil:
    return xxh3(text.at, text.size, seed)


cdef uint64_t string_digest(Text value) noexcept nogil:
    cdef bint is_counter = value.size >= 16 and not memcmp(value.at, b"HYLL", 4) and xx_u32(value.at + 4) <= 1
    if is_counter:   # PFCOUNT changes the second eight bytes of a HyperLogLog
        return xxh3(value.at + 16, value.size - 16, xxh3(value.at, 8, 0))
    return hash_of(value, 0)


cdef uint64_t key_digest(const Key *key) noexcept nogil:
    cdef uint64_t digest = 0
    cdef double score
    cdef size_t at
    if key.head.type == TYPE_STRING:
        return string_digest(key_word(key, 1))
    for at in range(1, key.head.words):
        if key.head.type == TYPE_LIST:
            digest = hash_of(key_word(key, at), digest)
        elif key.head.type == TYPE_SET:
            digest += hash_of(key_word(key, at), 0)
        elif key_has_score_at(key, at):
            score = key_score(key, at) + 0.0   # some encodings of Redis drop the sign of a zero
            digest += xxh3(&score, sizeof(score), hash_of(key_word(key, at - 1), 0))
        elif at % 2 == 0:
            digest += hash_of(key_word(key, at), hash_of(key_word(key, at - 1), 0))
    return digest


def to_summaries(Batch batch not None, bint side):
    cdef Text rest = view_of(batch.data), name
    cdef Output out = Output()
    cdef SummaryHead head
    cdef Key key
    while key_next(&rest, &key):
        name = key_word(&key, 0)
        head = SummaryHead(
            database=batch.database, deadline=key.head.deadline, digest=key_digest(&key), name_size=name.size,
            note_size=0, type=key.head.type, side=side)
        buf_add(&out.buf, &head, sizeof(head))
        buf_add(&out.buf, name.at, name.size)
    return out.taken()


def noted_summary(database, bytes key not None, end_ms, bytes note not None, bint side):
    cdef SummaryHead head = SummaryHead(
        database=database, deadline=end_ms, digest=0, name_size=len(key), note_size=<object>len(note), type=TYPE_NONE,
        side=side)
    return bytes_of(text_of(<const char *>&head, sizeof(head))) + key + note


cdef inline Summary summary_at(const char *at) noexcept nogil:
    cdef Summary one
    memcpy(&one.head, at, sizeof(SummaryHead))
    one.name = text_of(at + sizeof(SummaryHead), one.head.name_size)
    one.note = text_of(one.name.at + one.name.size, one.head.note_size)
    one.whole = text_of(at, sizeof(SummaryHead) + one.name.size + one.note.size)
    return one


cdef inline bint summary_next(Text *rest, Summary *one) noexcept nogil:
    if not rest.size:
        return False
    one[0] = summary_at(rest.at)
    text_take(rest, one.whole.size)
    return True


def partitioned(bytes summaries not None, uint32_t count):
    cdef list parts = [Output() for _ in range(count)]
    cdef Text rest = view_of(summaries)
    cdef Summary one
    cdef Output out
    while summary_next(&rest, &one):
        out = parts[(hash_of(one.name, one.head.database) >> 32) % count]   # the join takes the low bits
        buf_add(&out.buf, one.whole.at, one.whole.size)
    return [(<Output>part).taken() for part in parts]


cdef void sides_add(Sides *table, size_t slots, const Summary *one) noexcept nogil:
    cdef size_t slot = hash_of(one.name, one.head.database) & slots - 1
    cdef Summary other
    while table[slot].of[0] != NULL or table[slot].of[1] != NULL:
        other = summary_at(table[slot].of[table[slot].of[0] == NULL])
        if other.head.database == one.head.database and text_equals(other.name, one.name):
            break
        slot = slot + 1 & slots - 1
    table[slot].of[one.head.side] = one.whole.at


cdef bint sides_agree(const Sides *sides, int64_t tolerance_ms) noexcept nogil:
    if sides.of[0] == NULL or sides.of[1] == NULL:
        return sides.of[0] == sides.of[1]
    cdef SummaryHead a = summary_at(sides.of[0]).head, b = summary_at(sides.of[1]).head
    if a.note_size or b.note_size or a.type != b.type or a.digest != b.digest:
        return False
    return (a.deadline == 0) == (b.deadline == 0) and -tolerance_ms <= a.deadline - b.deadline <= tolerance_ms


cdef object side_at(const char *at):
    if at == NULL:
        return None
    cdef Summary one = summary_at(at)
    if one.note.size:
        return bytes_of(one.note)
    return TYPE_NAMES[one.head.type], one.head.deadline, bytes_of(text_of(<const char *>&one.head.digest, 8))


def joined(bytes summaries not None, int64_t now_ms, int64_t tolerance_ms):
    cdef Text rest = view_of(summaries)
    cdef size_t slots = 2, slot, side
    cdef size_t[2] living = [0, 0]
    cdef Output room = Output()
    cdef list suspects = []
    cdef Sides *table
    cdef Summary one
    while slots <= rest.size // sizeof(SummaryHead) * 5 // 4:
        slots *= 2
    buf_reserve(&room.buf, slots * sizeof(Sides))
    table = <Sides *>memset(room.buf.data, 0, slots * sizeof(Sides))
    while summary_next(&rest, &one):
        sides_add(table, slots, &one)
    for slot in range(slots):
        for side in range(2):
            if table[slot].of[side] != NULL:
                one = summary_at(table[slot].of[side])
                living[side] += not 0 < one.head.deadline <= now_ms
        if not sides_agree(&table[slot], tolerance_ms):
            suspects.append(
                (one.head.database, bytes_of(one.name), side_at(table[slot].of[0]), side_at(table[slot].of[1])))
    return (living[0], living[1]), suspects
