# An entry of the store: a key, its value and what else is known of it, in one block. Small entries take most of the
# memory of a store, so an entry has no spare room, and no field that few of them need.
#
# After the struct come up to three more fields of 8 bytes, then the key and the value:
#
# 1. The deadline, if there is one. Large entries always have this field, since inserting it would take long.
# 2. The hash of the key and its size, if the key is so long that the size does not fit into `meta`.
#
# The value of a large collection is its head, which is the same in all replicas. The address of its trees follows, and
# is no part of the value.

# What `meta` consists of.
cdef enum:
    ENTRY_FORM = 3         # mask: how Redis would have stored a string (FORM_SET and so on), or FORM_COLLECTION
    ENTRY_TREES = 4        # the address of trees follows the value; it has twice that many bytes
    ENTRY_TIMED = 8        # there is a field for the deadline; it has that many bytes
    ENTRY_LONG = 16        # there are fields for the key; they have that many bytes
    ENTRY_SIZE_AT = 5      # where the size of a key begins, up to ENTRY_SIZE_MAX
    ENTRY_VERSION_AT = 12  # the other bits: `stamp` when the entry last changed; restored cells begin above 2^50

cdef packed struct Entry:
    uint64_t check       # value_digest, mixed with `meta` and the deadline
    uint64_t meta        # see above
    uint32_t value_size  # bytes

assert sizeof(Entry) == ENTRY_HEAD


cdef inline char *db_key(const Entry *entry) noexcept nogil:
    return <char *>entry + sizeof(Entry) + (entry.meta & (ENTRY_TIMED | ENTRY_LONG))


cdef inline size_t db_key_size(const Entry *entry) noexcept nogil:
    if entry.meta & ENTRY_LONG:
        return xx_u64(db_key(entry) - sizeof(uint64_t))
    return entry.meta >> ENTRY_SIZE_AT & ENTRY_SIZE_MAX


cdef inline char *db_value(const Entry *entry) noexcept nogil:
    return db_key(entry) + db_key_size(entry)


cdef inline uint64_t db_deadline_of(const Entry *entry) noexcept nogil:
    # Return the deadline (ms), or 0.
    return xx_u64(<const char *>entry + sizeof(Entry)) if entry.meta & ENTRY_TIMED else 0


cdef inline void entry_set_deadline(Entry *entry, uint64_t deadline) noexcept nogil:
    # Write the deadline into its field.
    memcpy(<char *>entry + sizeof(Entry), &deadline, sizeof(deadline))


cdef inline uint64_t entry_mixed(const Entry *entry) noexcept nogil:
    # Return a number that depends on the metadata and the deadline.
    return entry.meta * XXP1 + db_deadline_of(entry) * XXP2


cdef inline uint64_t entry_digest(const Entry *entry) noexcept nogil:
    # Return the digest of the value, as stored. It is wrong if any field is corrupt.
    return entry.check ^ entry_mixed(entry)


cdef inline void entry_seal(Entry *entry, uint64_t digest) noexcept nogil:
    # Run this after each change of the entry.
    entry.check = digest ^ entry_mixed(entry)


cdef inline int db_form(const Entry *entry) noexcept nogil:
    return entry.meta & ENTRY_FORM


cdef inline bint db_is_collection(const Entry *entry) noexcept nogil:
    return db_form(entry) == FORM_COLLECTION


cdef inline Trees *entry_trees(const Entry *entry) noexcept nogil:
    # Return the trees of a large collection, which belong to this entry alone; else NULL.
    return <Trees *><size_t>xx_u64(db_value(entry) + entry.value_size) if entry.meta & ENTRY_TREES else NULL


cdef inline void entry_set_trees(Entry *entry, const Trees *trees) noexcept nogil:
    cdef uint64_t address = <size_t>trees
    memcpy(db_value(entry) + entry.value_size, &address, sizeof(address))


cdef inline uint64_t key_meta(size_t size) noexcept nogil:
    # Return the metadata bits for a key of that size.
    return ENTRY_LONG if size > ENTRY_SIZE_MAX else size << ENTRY_SIZE_AT


cdef inline bint keys_equal(const char *one, const char *other, size_t size) noexcept nogil:
    # Compare most keys in words: that is faster than a call.
    cdef size_t at = 0
    if not 8 <= size <= 64:
        return memcmp(one, other, size) == 0
    while at + 8 < size:
        if xx_u64(one + at) != xx_u64(other + at):
            return False
        at += 8
    return xx_u64(one + size - 8) == xx_u64(other + size - 8)


cdef inline bint entry_holds(const Entry *entry, const char *key, size_t size) noexcept nogil:
    return (
        not (entry.meta ^ key_meta(size)) & (ENTRY_LONG | ENTRY_SIZE_MAX << ENTRY_SIZE_AT)
        and (size <= ENTRY_SIZE_MAX or db_key_size(entry) == size) and keys_equal(db_key(entry), key, size)
    )


cdef inline uint64_t entry_meta(size_t key_size, size_t value_size, uint64_t deadline) noexcept nogil:
    # Return the metadata of an entry with these sizes, without its form and version.
    return key_meta(key_size) | (ENTRY_TIMED if deadline or key_size + value_size >= ENTRY_LARGE else 0)


cdef inline void entry_change(Entry *entry, uint64_t stamp, int form) noexcept nogil:
    cdef uint64_t digest = entry_digest(entry)
    entry.meta = entry.meta & ~<uint64_t>ENTRY_FORM & ((1 << ENTRY_VERSION_AT) - 1) | stamp << ENTRY_VERSION_AT | form
    entry_seal(entry, digest)


cdef inline uint64_t entry_changed(const Entry *entry) noexcept nogil:
    # Return `stamp` when the entry last changed.
    return entry.meta >> ENTRY_VERSION_AT


cdef inline size_t entry_value_at(uint64_t meta, size_t key_size) noexcept nogil:
    return sizeof(Entry) + (meta & (ENTRY_TIMED | ENTRY_LONG)) + key_size


cdef inline size_t entry_bytes(uint64_t meta, size_t key_size, size_t value_size) noexcept nogil:
    return entry_value_at(meta, key_size) + value_size + 2 * (meta & ENTRY_TREES)


cdef inline size_t entry_size(const Entry *entry) noexcept nogil:
    # Return the bytes in use of the entry's block.
    return entry_bytes(entry.meta, db_key_size(entry), entry.value_size)


cdef inline size_t entry_room(const Entry *entry) noexcept nogil:
    # Return the bytes of the entry's block.
    return blocks_room(entry_size(entry))


cdef inline size_t entry_trees_memory(const Entry *entry) noexcept nogil:
    return coll_value_memory(db_value(entry)) if entry.meta & ENTRY_TREES else 0


cdef inline size_t entry_memory(const Entry *entry) noexcept nogil:
    # Return the bytes of memory that the entry takes.
    return entry_room(entry) + BLOCK_HEAD + entry_trees_memory(entry)


cdef inline size_t entry_stored(const Entry *entry) noexcept nogil:
    # Return the bytes that the entry takes in a snapshot.
    cdef size_t members = coll_value_stored(db_value(entry)) if entry.meta & ENTRY_TREES else 0
    return ENTRY_BYTES + db_key_size(entry) + entry.value_size + members


cdef inline void entry_begin(
    Entry *entry, uint64_t meta, const char *key, uint64_t key_size, uint64_t hash
) noexcept nogil:
    # Write the metadata and the key into a new block.
    entry.meta = meta
    if meta & ENTRY_LONG:
        memcpy(db_key(entry) - ENTRY_LONG, &hash, sizeof(uint64_t))
        memcpy(db_key(entry) - sizeof(uint64_t), &key_size, sizeof(uint64_t))
    memcpy(db_key(entry), key, key_size)


cdef Entry *entry_resize(Blocks *blocks, Entry *entry, size_t value_size, uint64_t deadline) noexcept nogil:
    # Set the deadline, and the size of the value, which may only grow: the new bytes are zeros. The entry may move.
    cdef char *fields = <char *>entry + sizeof(Entry)
    cdef uint64_t digest = entry_digest(entry)
    cdef size_t key_size = db_key_size(entry), room = entry_room(entry), new_room, end
    cdef uint64_t meta = entry_meta(key_size, value_size, deadline) | entry.meta & ENTRY_TREES
    cdef size_t rest = entry_size(entry) - sizeof(Entry) - (entry.meta & ENTRY_TIMED)   # bytes after the deadline
    cdef uint64_t differs = (meta ^ entry.meta) & ENTRY_TIMED
    if differs and not meta & ENTRY_TIMED:
        memmove(fields, fields + ENTRY_TIMED, rest)
    new_room = blocks_room(entry_bytes(meta, key_size, value_size))
    if new_room != room:
        entry = <Entry *>blocks_resize(blocks, entry, room, new_room)
        fields = <char *>entry + sizeof(Entry)
    if differs and meta & ENTRY_TIMED:
        memmove(fields + ENTRY_TIMED, fields, rest)
    entry.meta ^= differs
    end = entry_size(entry)
    if end < room and value_size > entry.value_size:   # the old block had some bytes left
        memset(<char *>entry + end, 0, u64_min(room, new_room) - end)
    entry.value_size = <uint32_t>value_size
    if meta & ENTRY_TIMED:
        entry_set_deadline(entry, deadline)
    entry_seal(entry, digest)
    return entry


cdef Entry *entry_rekey(Blocks *blocks, Entry *entry, const char *key, size_t key_size, uint64_t hash) noexcept nogil:
    # Give a large entry another key, without its form and version. Its digest stays. The entry may move.
    cdef uint64_t digest = entry_digest(entry), meta = key_meta(key_size) | ENTRY_TIMED
    cdef size_t before = db_value(entry) - <char *>entry, at = entry_value_at(meta, key_size)
    cdef size_t room = entry_room(entry), new_room = blocks_room(at + entry.value_size)
    if new_room > room:
        entry = <Entry *>blocks_resize(blocks, entry, room, new_room)
    if at != before:
        memmove(<char *>entry + at, <char *>entry + before, entry.value_size)
    if new_room < room:
        entry = <Entry *>blocks_resize(blocks, entry, room, new_room)
    entry_begin(entry, meta, key, key_size, hash)
    entry_seal(entry, digest)
    return entry


cdef inline int keys_compare(const char *one, size_t size, const char *other, size_t other_size) noexcept nogil:
    # Return a number below 0 if the first key comes before the other one, 0 if they are equal.
    cdef size_t common = u64_min(size, other_size)
    cdef int differs = memcmp(one, other, common) if common else 0   # memcmp allows no NULL
    return differs if differs else (size > other_size) - (size < other_size)
