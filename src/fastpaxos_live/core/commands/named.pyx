# The keys that scratch databases have named: a set that only grows, until it is cleared. All zeros is an empty one.
#
# Each key is in a space, which stands for a database. So SWAPDB and FLUSHDB only change the numbers of spaces.

cdef enum:
    NAMED_SLOTS_MIN = 256
    NAMED_TAG_AT = 40   # from this bit on a slot repeats the hash, so that a probe seldom waits for another name

cdef struct Partial

cdef struct Name:     # its key follows, padded to a multiple of eight bytes
    uint64_t hash
    uint32_t space
    uint32_t size     # of the key
    Partial *partial  # if its copy lacks some of the value

cdef struct Named:
    Buf names      # of Name, in the order in which they came
    size_t *slots  # 1 + the offset of a name, and its tag, by its hash; at most half are in use
    size_t mask    # their number, less 1
    size_t count
    uint64_t seed  # secret, so that a client can't choose keys with the same home


cdef inline Name *named_at(const Named *named, size_t at) noexcept nogil:
    return <Name *>(named.names.data + at)


cdef inline size_t named_tagged(size_t at, uint64_t hash) noexcept nogil:
    return hash >> NAMED_TAG_AT << NAMED_TAG_AT | 1 + at


cdef inline Name *named_in(const Named *named, size_t slot) noexcept nogil:
    return named_at(named, (slot & (<size_t>1 << NAMED_TAG_AT) - 1) - 1)


cdef inline size_t name_bytes(size_t key_size) noexcept nogil:
    return sizeof(Name) + (key_size + 7) // 8 * 8


cdef inline Text name_key(const Name *name) noexcept nogil:
    return text_of(<const char *>(name + 1), name.size)


cdef inline size_t *named_slot(const Named *named, uint32_t space, Text key, uint64_t hash) noexcept nogil:
    # Return the slot of a key, or the empty one where it belongs.
    cdef size_t at = hash & named.mask
    cdef const Name *name
    while named.slots[at]:
        name = named_in(named, named.slots[at])
        if not (named.slots[at] ^ hash) >> NAMED_TAG_AT and name.space == space and name.size == key.size:
            if keys_equal(name_key(name).at, key.at, key.size):
                break
        at = (at + 1) & named.mask
    return &named.slots[at]


cdef inline Name *named_find(const Named *named, uint32_t space, Text key) noexcept nogil:
    cdef size_t at = named_slot(named, space, key, xxh64(key.at, key.size, named.seed + space))[0] if named.count else 0
    return named_in(named, at) if at else NULL


cdef Name *named_add(Named *named, uint32_t space, Text key, bint *is_new) noexcept nogil:
    # Return the name of a key, which stays in its place until the next one is added.
    cdef uint64_t hash = xxh64(key.at, key.size, named.seed + space)
    cdef size_t *slot
    cdef Name *name
    if 2 * named.count >= named.mask:
        named_grow(named)
    slot = named_slot(named, space, key, hash)
    is_new[0] = not slot[0]
    if is_new[0]:
        buf_reserve(&named.names, name_bytes(key.size))
        slot[0], name = named_tagged(named.names.end, hash), named_at(named, named.names.end)
        name[0] = Name(hash, space, <uint32_t>key.size, NULL)
        memcpy(name + 1, key.at, key.size)
        named.names.end += name_bytes(key.size)
        named.count += 1
    return named_in(named, slot[0])


cdef void named_grow(Named *named) noexcept nogil:
    cdef size_t at = 0
    cdef const Name *name
    free(named.slots)
    named.mask = u64_max(2 * named.mask + 1, NAMED_SLOTS_MIN - 1)
    named.slots = <size_t *>memory_zeroed((named.mask + 1) * sizeof(size_t))
    while at < named.names.end:
        name = named_at(named, at)
        named_slot(named, name.space, name_key(name), name.hash)[0] = named_tagged(at, name.hash)
        at += name_bytes(name.size)


cdef void named_clear(Named *named, size_t keep) noexcept nogil:
    # Keep the memory of each part that has at most `keep` bytes.
    buf_trim(&named.names, keep)
    if named.mask * sizeof(size_t) > keep:
        free(named.slots)
        named.slots, named.mask = NULL, 0
    elif named.count:
        memset(named.slots, 0, (named.mask + 1) * sizeof(size_t))
    named.count = 0
