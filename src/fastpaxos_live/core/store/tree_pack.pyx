# A pack: records side by side, as a packed collection and the leaf of a tree hold them.
#
# It has the number of records, where each string ends, and the strings. A record is one string, the member, or two,
# with the value. The first one begins with a tag: the score and the hash, if the shape has them. In a leaf, the address
# of a blob stands for a long member or value, so that a change of its neighbours neither copies nor hashes it.

cdef extern from *:
    """
    typedef uint16_t PackEnd __attribute__((aligned(1)));
    """
    ctypedef uint16_t PackEnd  # at any address
    uint64_t big_endian "__builtin_bswap64"(uint64_t word) noexcept nogil

cdef enum:
    PACK_BLOB = 0x8000  # in an end: the string ends with the address of a blob
    PACK_END = 0x7FFF   # mask: the end itself

cdef enum:
    BY_NOTHING  # the caller gives ranks
    BY_HASH     # then by member, as the next two
    BY_SCORE
    BY_MEMBER
    BY_INTEGER

cdef struct PackShape:
    uint8_t order    # BY_HASH and so on
    uint8_t strings  # of a record
    uint8_t scored   # the tag begins with the score
    uint8_t tag      # its bytes; they end with the hash if that gives the order

# A long member or value; its bytes follow.
cdef struct Blob:
    uint64_t check  # XXH3 of the bytes
    uint64_t used   # `openings` of the forest when it was last verified
    uint32_t refs   # leaves that have it
    uint32_t size   # bytes

cdef struct PackRecord:
    Text member        # in a stream, the key
    Text value         # empty if the shape has none
    double score       # 0 if the shape has none
    uint32_t position  # the hash in the tag; only if that gives the order
    Blob *blobs[2]     # that hold the member and the value, or NULL

# What is searched for. Most comparisons end at the prefix.
cdef struct PackKey:
    uint64_t prefix  # has the order of the hash, the score, the integer or the first bytes
    Text member      # decides between equal prefixes

cdef PackEnd pack_of_nothing[2]  # zeros


cdef inline PackShape pack_shape(int order, bint has_value, bint scored) noexcept nogil:
    cdef PackShape shape
    shape.order, shape.strings, shape.scored = order, 1 + has_value, scored
    shape.tag = sizeof(double) * scored + sizeof(uint32_t) * (order == BY_HASH)
    return shape


cdef inline size_t pack_count(const char *pack) noexcept nogil:
    return (<const PackEnd *>pack)[0]


cdef inline PackEnd *pack_ends(const char *pack) noexcept nogil:
    return <PackEnd *>pack + 1


cdef inline char *pack_strings(const char *pack, PackShape shape) noexcept nogil:
    return <char *>(pack_ends(pack) + pack_count(pack) * shape.strings)


cdef inline size_t pack_start(const char *pack, size_t string) noexcept nogil:
    # Return where a string begins among the strings; for the one after the last, their bytes.
    return pack_ends(pack)[string - 1] & PACK_END if string else 0


cdef inline size_t pack_span(const char *pack, PackShape shape, size_t first, size_t end) noexcept nogil:
    # Return the bytes that these records take in the pack.
    first, end = first * shape.strings, end * shape.strings
    return pack_start(pack, end) - pack_start(pack, first) + sizeof(PackEnd) * (end - first)


cdef inline size_t pack_bytes(const char *pack, PackShape shape, size_t first, size_t end) noexcept nogil:
    # Return the bytes of their members and values, if none is in a blob.
    return pack_span(pack, shape, first, end) - (end - first) * (shape.tag + sizeof(PackEnd) * shape.strings)


cdef inline size_t pack_needs(PackShape shape, const PackRecord *record) noexcept nogil:
    # Return the bytes that a record would take.
    return (
        shape.tag + sizeof(PackEnd) * shape.strings
        + (sizeof(Blob *) if record.blobs[0] != NULL else record.member.size)
        + (sizeof(Blob *) if record.blobs[1] != NULL else record.value.size)
    )


cdef inline Blob *pack_blob(const char *strings, size_t end) noexcept nogil:
    # Return the blob of the string with this end, or NULL.
    cdef Blob *blob = NULL
    if end & PACK_BLOB:
        memcpy(&blob, strings + (end & PACK_END) - sizeof(Blob *), sizeof(Blob *))
    return blob


cdef inline Text pack_text(const char *strings, size_t start, size_t end, Blob **blob) noexcept nogil:
    blob[0] = pack_blob(strings, end)
    if end & PACK_BLOB:
        return text_of(<const char *>(blob[0] + 1), blob[0].size)
    return text_of(strings + start, end - start)


cdef inline void pack_read(const char *pack, PackShape shape, size_t i, PackRecord *record) noexcept nogil:
    cdef const char *strings = pack_strings(pack, shape)
    cdef const PackEnd *ends = pack_ends(pack) + i * shape.strings
    cdef size_t start = pack_start(pack, i * shape.strings)
    record.member = pack_text(strings, start + shape.tag, ends[0], &record.blobs[0])
    if shape.strings == 2:
        record.value = pack_text(strings, ends[0] & PACK_END, ends[1], &record.blobs[1])
    else:
        record.value, record.blobs[1] = text_of(strings, 0), NULL
    record.score = 0
    if shape.scored:
        memcpy(&record.score, strings + start, sizeof(double))
    record.position = xx_u32(strings + start + shape.tag - sizeof(uint32_t)) if shape.order == BY_HASH else 0


cdef inline uint64_t prefix_of_score(double score) noexcept nogil:
    cdef uint64_t bits = xx_u64(&score), sign = <uint64_t>1 << 63
    return sign - (bits ^ sign) if bits & sign else sign + bits   # the same for -0 and 0


cdef inline uint64_t prefix_of_member(Text member) noexcept nogil:
    cdef uint64_t word = 0
    cdef size_t i
    if member.size >= sizeof(word):
        return big_endian(xx_u64(member.at))
    for i in range(member.size):
        word |= <uint64_t><uint8_t>member.at[i] << (56 - 8 * i)
    return word


cdef uint64_t prefix_of_integer(Text member) noexcept nogil:
    cdef int64_t number = 0
    integer_parse(member.at, member.size, &number)
    return <uint64_t>number ^ <uint64_t>1 << 63


cdef inline PackKey pack_key(uint64_t prefix, Text member) noexcept nogil:
    cdef PackKey key
    key.prefix, key.member = prefix, member
    return key


cdef inline Text pack_member(const char *pack, PackShape shape, size_t i) noexcept nogil:
    cdef Blob *blob
    i *= shape.strings
    return pack_text(pack_strings(pack, shape), pack_start(pack, i) + shape.tag, pack_ends(pack)[i], &blob)


cdef inline uint64_t tag_prefix(const char *tag, PackShape shape) noexcept nogil:
    # Return the prefix of a record in the order of hashes or scores.
    cdef double score
    if shape.order == BY_HASH:
        return xx_u32(tag + shape.tag - sizeof(uint32_t))
    memcpy(&score, tag, sizeof(score))
    return prefix_of_score(score)


cdef inline uint64_t pack_prefix(const char *pack, PackShape shape, size_t i) noexcept nogil:
    if shape.order == BY_HASH or shape.order == BY_SCORE:
        return tag_prefix(pack_strings(pack, shape) + pack_start(pack, i * shape.strings), shape)
    if shape.order == BY_MEMBER:
        return prefix_of_member(pack_member(pack, shape, i))
    return prefix_of_integer(pack_member(pack, shape, i)) if shape.order == BY_INTEGER else 0


cdef inline int pack_compare(const char *pack, PackShape shape, size_t i, const PackKey *key) noexcept nogil:
    # Return a number below 0 if the record comes before the key, 0 if it has the key.
    cdef uint64_t prefix = pack_prefix(pack, shape, i)
    cdef Text member
    cdef size_t common
    cdef int differs
    if prefix != key.prefix:
        return -1 if prefix < key.prefix else 1
    member = pack_member(pack, shape, i)
    common = u64_min(member.size, key.member.size)
    differs = memcmp(member.at, key.member.at, common) if common else 0   # memcmp allows no NULL
    return differs if differs else (member.size > key.member.size) - (member.size < key.member.size)


cdef inline size_t pack_below(const char *pack, PackShape shape, uint64_t prefix) noexcept nogil:
    # Count the records with a lower prefix, without a branch that depends on them: it could not be predicted.
    # A record begins at the end of the one before it, so the search is among the ends of all but the last one.
    cdef const char *strings = pack_strings(pack, shape)
    cdef const PackEnd *first = pack_ends(pack) - 1
    cdef const PackEnd *below = first
    cdef const PackEnd *later
    cdef size_t count = pack_count(pack), step = power_within(count)
    if not count or tag_prefix(strings, shape) >= prefix:
        return 0
    if count > step:   # then a power of two of them is left
        later = first + (count - step) * shape.strings
        below = later if tag_prefix(strings + (later[0] & PACK_END), shape) < prefix else below
    step = step // 2 * shape.strings
    while step >= shape.strings:
        later = <const PackEnd *>xx_opaque(<size_t>(below + step))   # or GCC may branch around the addition
        below = later if tag_prefix(strings + (later[0] & PACK_END), shape) < prefix else below
        step //= 2
    return <size_t>(below - first) // shape.strings + 1


cdef bint pack_search(const char *pack, PackShape shape, const PackKey *key, size_t *index) noexcept nogil:
    # Count the records before a key, and return whether the next one has it. A constant shape halves the work.
    if shape.order == BY_SCORE:
        return pack_search_tags(pack, pack_shape(BY_SCORE, False, True), key, index)
    if shape.order != BY_HASH:
        return pack_bisect(pack, shape, key, 0, index)
    if shape.strings == 2:
        return pack_search_tags(pack, pack_shape(BY_HASH, True, False), key, index)
    if shape.scored:
        return pack_search_tags(pack, pack_shape(BY_HASH, False, True), key, index)
    return pack_search_tags(pack, pack_shape(BY_HASH, False, False), key, index)


cdef inline bint pack_search_tags(const char *pack, PackShape shape, const PackKey *key, size_t *index) noexcept nogil:
    cdef size_t low = pack_below(pack, shape, key.prefix)
    cdef int differs = pack_compare(pack, shape, low, key) if low < pack_count(pack) else 1
    index[0] = low
    return not differs if differs >= 0 else pack_bisect(pack, shape, key, low + 1, index)   # among equal prefixes


cdef bint pack_bisect(const char *pack, PackShape shape, const PackKey *key, size_t low, size_t *index) noexcept nogil:
    # The same from `low` on.
    cdef size_t high = pack_count(pack), middle = (low + high) // 2
    cdef int differs
    while low < high:
        differs = pack_compare(pack, shape, middle, key)
        if differs < 0:
            low = middle + 1
        elif differs:
            high = middle
        else:
            index[0] = middle
            return True
        middle = (low + high) // 2
    index[0] = low
    return False


cdef inline int integers_compare(const char *one, size_t size, Text other) noexcept nogil:
    # Compare two integers in their canonical spelling, without parsing them: by sign, by length, and by digits.
    cdef int sign = -1 if one[0] == c'-' else 1
    cdef size_t i
    if (one[0] == c'-') != (other.at[0] == c'-'):
        return sign
    if size != other.size:
        return sign if size > other.size else -sign
    for i in range(size):
        if one[i] != other.at[i]:
            return sign * (one[i] - other.at[i])
    return 0


cdef bint pack_search_integer(const char *pack, Text member, size_t *index) noexcept nogil:
    # Run pack_search for an integer, in the order of integers.
    cdef const char *strings = pack_strings(pack, pack_shape(BY_INTEGER, False, False))
    cdef size_t low = 0, high = pack_count(pack), middle, start
    cdef int differs
    while low < high:
        middle = (low + high) // 2
        start = pack_start(pack, middle)
        differs = integers_compare(strings + start, pack_ends(pack)[middle] - start, member)
        if not differs:
            index[0] = middle
            return True
        low, high = (middle + 1 if differs < 0 else low), (high if differs < 0 else middle)
    index[0] = low
    return False


cdef size_t pack_find(const char *pack, PackShape shape, Text member) noexcept nogil:
    # Return the index of a member, or the count. It needs no order, and allows no blobs.
    cdef const char *strings = pack_strings(pack, shape)
    cdef const PackEnd *ends = pack_ends(pack)
    cdef size_t count = pack_count(pack), start = 0, size = shape.tag + member.size, i
    for i in range(count):
        if ends[0] - start == size and (not member.size or (
            strings[start + size - 1] == member.at[member.size - 1]   # most members differ at their ends
            and memcmp(strings + start + shape.tag, member.at, member.size) == 0
        )):
            return i
        start = ends[shape.strings - 1]
        ends += shape.strings
    return count


cdef inline void pack_shift(PackEnd *to, const PackEnd *ends, size_t count, size_t by) noexcept nogil:
    # Move ends, and add to them, modulo 2^16: their flags stay.
    cdef size_t i
    if to != ends:
        memmove(to, ends, count * sizeof(PackEnd))
    for i in range(count):
        to[i] += <uint16_t>by


cdef void pack_reshape(char *pack, PackShape shape, size_t i, size_t removed, size_t added, size_t span) noexcept nogil:
    # Replace records from `i` on with a gap for `added` records that take `span` bytes. The caller has the room.
    cdef PackEnd *ends = pack_ends(pack)
    cdef char *strings = pack_strings(pack, shape)
    cdef size_t first = i * shape.strings, end = (i + removed) * shape.strings, gap = added * shape.strings
    cdef size_t count = pack_count(pack) * shape.strings, size = span - gap * sizeof(PackEnd)
    cdef size_t before = pack_start(pack, first), after = pack_start(pack, end), rest = pack_start(pack, count) - after
    cdef char *moved = <char *>(ends + first + gap + count - end)
    cdef size_t by = before + size - after
    # What lies between the later ends and the gap moves with these ends; the later strings move by themselves.
    if moved + before + size > strings + after:
        memmove(moved + before + size, strings + after, rest)
    if added != removed:
        memmove(ends + first + gap, ends + end, (count - end) * sizeof(PackEnd) + before)
    if moved + before + size < strings + after:
        memmove(moved + before + size, strings + after, rest)
    if by:
        pack_shift(ends + first + gap, ends + first + gap, count - end, by)
    (<PackEnd *>pack)[0] += added - removed


cdef inline void pack_put_tag(char *tag, PackShape shape, const PackRecord *record) noexcept nogil:
    if shape.scored:
        memcpy(tag, &record.score, sizeof(double))
    if shape.order == BY_HASH:
        memcpy(tag + shape.tag - sizeof(uint32_t), &record.position, sizeof(uint32_t))


cdef inline size_t pack_put_text(char *strings, size_t start, Text text, Blob *blob) noexcept nogil:
    # Write a member or value, and return its end.
    if blob != NULL:
        memcpy(strings + start, &blob, sizeof(Blob *))
        return start + sizeof(Blob *) | PACK_BLOB
    if text.size:
        memcpy(strings + start, text.at, text.size)
    return start + text.size


cdef void pack_splice(char *pack, PackShape shape, size_t i, size_t removed, const PackRecord *record) noexcept nogil:
    # Replace records from `i` on with one, or with none if it is NULL. The caller has the room.
    cdef PackEnd *ends = pack_ends(pack) + i * shape.strings
    cdef size_t start = pack_start(pack, i * shape.strings), span
    cdef char *strings
    if record == NULL:
        pack_reshape(pack, shape, i, removed, 0, 0)
        return
    span = pack_needs(shape, record)
    if removed != 1 or span != pack_span(pack, shape, i, i + 1):
        pack_reshape(pack, shape, i, removed, 1, span)
    strings = pack_strings(pack, shape)
    pack_put_tag(strings + start, shape, record)
    ends[0] = pack_put_text(strings, start + shape.tag, record.member, record.blobs[0])
    if shape.strings == 2:
        ends[1] = pack_put_text(strings, ends[0] & PACK_END, record.value, record.blobs[1])


cdef void pack_extend(char *pack, PackShape shape, const char *other, size_t first, size_t end) noexcept nogil:
    # Append records of another pack. The caller has the room.
    cdef size_t count = pack_count(pack), at = pack_start(pack, count * shape.strings), start
    pack_reshape(pack, shape, count, 0, end - first, pack_span(other, shape, first, end))
    first, end = first * shape.strings, end * shape.strings
    start = pack_start(other, first)
    pack_shift(pack_ends(pack) + count * shape.strings, pack_ends(other) + first, end - first, at - start)
    memcpy(pack_strings(pack, shape) + at, pack_strings(other, shape) + start, pack_start(other, end) - start)


cdef bint pack_is_framed(const char *pack, PackShape shape, size_t size, bint has_blobs) noexcept nogil:
    # Whether the strings fill that many bytes, so that reading them stays within these.
    cdef size_t count = pack_count(pack) * shape.strings, start = 0, end, least, i
    if sizeof(PackEnd) * (1 + count) > size:
        return False
    for i in range(count):
        end = pack_ends(pack)[i]
        least = start + (0 if i % shape.strings else shape.tag)
        start = end & PACK_END
        if start < least or (end & PACK_BLOB and not (has_blobs and start == least + sizeof(Blob *))):
            return False
    return sizeof(PackEnd) * (1 + count) + start == size
