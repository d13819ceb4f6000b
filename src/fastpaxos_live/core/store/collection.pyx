# A hash, set, list, sorted set or stream, packed or large. It knows no store (docs/internals/collections.md).
#
# Ranks begin at 0. A range is from `first` to before `end`, and must lie within the collection. A Text or a
# Cursor is valid until the next change, and must not be an argument of that change.

# The trees of a large collection. They have one holder, and keep their address; their nodes may be shared.
cdef struct Trees:
    TreeChild roots[2]  # by TREE_MAIN and TREE_EXTRA
    uint64_t due        # the first deadline of a field, as of the last commit (store/field_expiry.pyx); 0: none

# The value of a large collection's entry.
cdef struct CollectionHead:
    uint8_t type        # TYPE_HASH and so on
    uint8_t layout      # LAYOUT_LARGE
    uint16_t zero       # where a packed one has its count
    uint32_t longest    # the most bytes of one record
    uint64_t counts[2]  # records of each tree
    uint64_t bytes      # of all members and values
    uint64_t digest     # from the sums of the records' digests

assert sizeof(CollectionHead) == COLL_HEAD_BYTES

cdef struct Collection:
    uint8_t type         # TYPE_HASH and so on
    uint8_t layout       # LAYOUT_PACKED and so on
    bint exists          # for the store: whether a key has it
    bint changed         # set by each change; the store clears it
    Forest *forest       # for its memory and its faults
    Trees *trees         # NULL if it is packed
    const char *pack     # if it is packed: in the entry's value, or in `buffer` after a change
    char *buffer         # NULL, or PACKED_BYTES_MAX bytes from the forest
    CollectionHead head  # room for coll_value

# A member of a sorted set that was looked up. It is valid until the next change.
cdef struct Sought:
    TreeRecord new   # for it, with its present score
    TreePlace place  # in the order of hashes, if the set is large
    bint exists      # the set has it

cdef enum:
    PACK_AT = 2  # in a packed value: after the type and the layout


cdef inline PackShape shape_of_packed(int type, int layout) noexcept nogil:
    cdef int order = BY_SCORE if type == TYPE_ZSET else BY_INTEGER if layout == LAYOUT_INTEGERS else BY_NOTHING
    return pack_shape(order, type == TYPE_HASH, type == TYPE_ZSET)


cdef inline PackShape shape_of_tree(int type, int t) noexcept nogil:
    if type == TYPE_ZSET:
        return pack_shape(BY_SCORE if t == TREE_MAIN else BY_HASH, False, True)
    if type == TYPE_STREAM or t == TREE_EXTRA:
        return pack_shape(BY_MEMBER, True, False)
    return pack_shape(BY_NOTHING if type == TYPE_LIST else BY_HASH, type == TYPE_HASH, False)


cdef inline PackShape coll_shape(const Collection *c) noexcept nogil:
    return shape_of_packed(c.type, c.layout)


cdef inline Tree coll_tree(const Collection *c, int t) noexcept nogil:
    cdef Tree tree
    tree.root, tree.forest, tree.shape = &c.trees.roots[t], c.forest, shape_of_tree(c.type, t)
    return tree


cdef inline int coll_by_hash(const Collection *c) noexcept nogil:
    # Return the tree that finds a member.
    return TREE_EXTRA if c.type == TYPE_ZSET else TREE_MAIN


cdef inline size_t packed_members_max(int layout) noexcept nogil:
    return PACKED_INTEGERS_MAX if layout == LAYOUT_INTEGERS else PACKED_MEMBERS_MAX


# For the store

cdef Trees *trees_share(const Trees *trees) noexcept nogil:
    # Return a copy that later changes of either don't reach, in O(1).
    cdef Trees *other = <Trees *>memory_resize(NULL, sizeof(Trees))
    cdef size_t t
    other[0] = trees[0]
    for t in range(2):
        if other.roots[t].node != NULL:
            other.roots[t].node.refs += 1
    return other


cdef void trees_drop(Forest *f, Trees *trees) noexcept nogil:
    # Give them up, in O(1).
    cdef size_t t
    for t in range(2):
        if trees.roots[t].node != NULL:
            child_drop(f, &trees.roots[t])
    free(trees)


cdef inline void coll_begin(Collection *c, Forest *f, int type, int layout) noexcept nogil:
    c.type, c.layout, c.forest = type, layout, f
    c.exists = c.changed = False
    c.trees, c.pack, c.buffer = NULL, <const char *>pack_of_nothing, NULL
    forest_distrust(f)


cdef void coll_init_large(Collection *c, Forest *f, int type) noexcept nogil:
    # Begin an empty large collection. Its trees, like those that a change makes later, are the caller's.
    coll_begin(c, f, type, LAYOUT_LARGE)
    c.trees = <Trees *>memory_zeroed(sizeof(Trees))


cdef inline void coll_init(Collection *c, Forest *f, int type) noexcept nogil:
    # Begin an empty collection.
    if type == TYPE_STREAM:
        coll_init_large(c, f, type)
    else:
        coll_begin(c, f, type, LAYOUT_INTEGERS if type == TYPE_SET else LAYOUT_PACKED)


cdef inline void coll_open(Collection *c, Forest *f, const char *value, size_t size, Trees *trees) noexcept nogil:
    # Begin with an entry's value, and its trees if it is large. Changes go to these trees, but never to the value.
    coll_begin(c, f, value[0], value[1])
    if c.layout != LAYOUT_LARGE:
        c.pack = value + PACK_AT
        return
    c.trees = trees
    if size != COLL_HEAD_BYTES or memcmp(coll_value(c).at, value, COLL_HEAD_BYTES):
        f.damaged = True


cdef inline void coll_close(Collection *c) noexcept nogil:
    # End what coll_init or coll_open began. It does not drop the trees.
    if c.buffer != NULL:
        (<void **>c.buffer)[0] = c.forest.buffers
        c.forest.buffers, c.buffer = c.buffer, NULL


cdef inline size_t coll_packed_size(const Collection *c) noexcept nogil:
    return PACKED_HEAD_BYTES + pack_span(c.pack, coll_shape(c), 0, pack_count(c.pack))


cdef inline uint64_t coll_total_bytes(const Collection *c) noexcept nogil:
    # Return the bytes of all members and values, with the extra records of a stream or a hash.
    if c.trees == NULL:
        return pack_bytes(c.pack, coll_shape(c), 0, pack_count(c.pack))
    return c.trees.roots[TREE_MAIN].sum.bytes + (c.trees.roots[TREE_EXTRA].sum.bytes if c.type != TYPE_ZSET else 0)


cdef inline uint64_t coll_longest(const Collection *c) noexcept nogil:
    # Return the bytes of the longest member with its value; if it is packed, of all of them.
    if c.trees == NULL:
        return coll_total_bytes(c)
    return u64_max(c.trees.roots[TREE_MAIN].sum.longest, c.trees.roots[TREE_EXTRA].sum.longest)


cdef Text coll_value(Collection *c) noexcept nogil:
    # Return the value of its entry: all of a packed collection, the head of a large one.
    cdef CollectionHead *head = &c.head
    cdef const TreeChild *roots
    head.type, head.layout, head.zero = c.type, c.layout, 0
    if c.trees == NULL:
        if not pack_count(c.pack):
            return text_of(<const char *>head, PACKED_HEAD_BYTES)
        return text_of(c.pack - PACK_AT, coll_packed_size(c))
    roots = c.trees.roots
    head.longest, head.bytes = coll_longest(c), coll_total_bytes(c)
    head.counts[TREE_MAIN], head.counts[TREE_EXTRA] = roots[TREE_MAIN].sum.count, roots[TREE_EXTRA].sum.count
    head.digest = roots[TREE_MAIN].sum.digest + (3 * roots[TREE_EXTRA].sum.digest if c.type != TYPE_ZSET else 0)
    return text_of(<const char *>head, COLL_HEAD_BYTES)


cdef inline bint coll_value_is_large(const char *value) noexcept nogil:
    return value[1] == LAYOUT_LARGE


cdef uint64_t coll_value_memory(const char *value) noexcept nogil:
    # Return about the bytes that are needed outside the entry with this value.
    cdef CollectionHead head
    cdef PackShape shape
    cdef uint64_t leaves
    cdef int t
    if not coll_value_is_large(value):
        return 0
    memcpy(&head, value, sizeof(head))
    leaves = 2 * head.bytes if head.type == TYPE_ZSET else head.bytes
    for t in range(2):
        shape = shape_of_tree(head.type, t)
        leaves += head.counts[t] * (shape.tag + sizeof(PackEnd) * shape.strings)
    leaves += leaves // COLL_MEMORY_SHARE
    return COLL_MEMORY_BASE + (COLL_MEMORY_TIMED if head.type == TYPE_HASH and head.counts[TREE_EXTRA] else 0) + leaves


cdef inline uint64_t coll_value_stored(const char *value) noexcept nogil:
    # Return the bytes that the members of a large collection with this head take in a snapshot, as one piece.
    cdef CollectionHead head
    memcpy(&head, value, sizeof(head))
    return ENTRY_BYTES + PIECE_HEAD_BYTES + head.bytes + RAW_BYTES * (head.counts[TREE_MAIN] + head.counts[TREE_EXTRA])


assert RAW_BYTES == sizeof(double)   # so a sorted set's second tree counts for its scores there


cdef bint coll_is_sound(const char *value, size_t size) noexcept nogil:
    # Whether bytes from outside are a packed collection that is not empty, or may be a large one's head.
    cdef const char *pack = value + PACK_AT
    cdef PackRecord record
    cdef PackShape shape
    cdef PackKey key
    cdef int64_t number
    cdef size_t i
    if not PACKED_HEAD_BYTES <= size <= PACKED_BYTES_MAX or not TYPE_HASH <= value[0] <= TYPE_STREAM:
        return False
    if coll_value_is_large(value):
        return size == COLL_HEAD_BYTES
    if value[0] == TYPE_STREAM or not LAYOUT_PACKED <= value[1] <= (value[0] == TYPE_SET) * LAYOUT_INTEGERS:
        return False
    shape = shape_of_packed(value[0], value[1])
    if not 0 < pack_count(pack) <= packed_members_max(value[1]):
        return False
    if not pack_is_framed(pack, shape, size - PACK_AT, False):
        return False
    for i in range(pack_count(pack)):
        pack_read(pack, shape, i, &record)
        key = pack_key(pack_prefix(pack, shape, i), record.member)
        if record.score != record.score:
            return False
        if i and shape.order != BY_NOTHING and pack_compare(pack, shape, i - 1, &key) >= 0:
            return False
        if shape.order == BY_INTEGER:
            if not integer_parse(record.member.at, record.member.size, &number):
                return False
        elif value[0] != TYPE_LIST and pack_find(pack, shape, record.member) != i:
            return False
    return True


cdef uint64_t coll_verify(const Collection *c, uint64_t position, uint64_t bytes_max) noexcept nogil:
    # Verify about that many bytes of a large collection, from 0 on, and return the next position, or 0.
    cdef int64_t budget = u64_min(bytes_max, INTEGER_MAX)
    cdef uint64_t first = 0
    cdef Tree tree
    cdef int t
    for t in range(2):
        tree = coll_tree(c, t)
        if position < first + tree.root.sum.count:
            position = first + tree_verify(&tree, position - first, &budget)
            if position < first + tree.root.sum.count:
                return position
        first += tree.root.sum.count
    return 0


cdef void coll_flip(Collection *c, uint64_t n) noexcept nogil:
    # For tests: corrupt the record of rank `n`, modulo the count, in a large collection.
    cdef Tree tree = coll_tree(c, TREE_MAIN)
    cdef PackRecord record
    cdef TreePlace place
    cdef Text text
    if not coll_count(c):
        return
    tree_descend(&tree, n % coll_count(c), &place)
    place_own(c.forest, &place, place.depth + 1)
    forest_distrust(c.forest)
    pack_read(place_pack(&place), tree.shape, place.index, &record)
    text = record.value if record.value.size else record.member
    if text.size:
        (<char *>text.at)[text.size - 1] ^= 1
    else:
        place.path[place.depth].node.check ^= 1


# All types

cdef inline bint coll_is_packed(const Collection *c) noexcept nogil:
    return c.trees == NULL


cdef inline uint64_t coll_count(const Collection *c) noexcept nogil:
    # Return the number of members, or of a stream's entries.
    return pack_count(c.pack) if c.trees == NULL else ordered_count(c, TREE_MAIN)


cdef inline uint64_t coll_extra_records(const Collection *c) noexcept nogil:
    # Return the number of records that are no members: of a stream's groups, or of the deadlines of a hash.
    return ordered_count(c, TREE_EXTRA) if c.trees != NULL and c.type != TYPE_ZSET else 0


cdef uint64_t coll_bytes(const Collection *c, uint64_t first, uint64_t end) noexcept nogil:
    # Return the bytes of the members and values in a range.
    if c.trees != NULL:
        return ordered_bytes(c, TREE_MAIN, first, end)
    expect(first <= end <= pack_count(c.pack), b"collection: a range lies within it")
    return pack_bytes(c.pack, coll_shape(c), first, end)


cdef bint coll_at(const Collection *c, uint64_t rank, Cursor *cur) noexcept nogil:
    # Put a cursor on a rank, and return whether there is a record.
    if c.trees != NULL:
        return ordered_at(c, TREE_MAIN, rank, cur)
    if rank >= pack_count(c.pack):
        cursor_clear(cur)
        return False
    cur.tree.root, cur.tree.forest, cur.tree.shape = NULL, c.forest, coll_shape(c)
    cur.pack, cur.index, cur.first = c.pack, rank, 0
    cursor_read(cur)
    return True


cdef void coll_find_picks(const Collection *c, Pick *picks, uint32_t count, Cursor *cur) noexcept nogil:
    # Find many ranks, roughly in ascending order: a seek and the check of its leaf then serve all picks in that leaf.
    cdef uint64_t width = coll_count(c) // count + 1
    cdef uint32_t *buckets = <uint32_t *>memory_zeroed(count * sizeof(uint32_t))
    cdef uint32_t i, at
    cdef Pick *pick
    for i in range(count):
        at = <uint32_t>(picks[i].rank // width)
        picks[i].next, buckets[at] = buckets[at], i + 1
    cursor_clear(cur)
    for i in range(count):
        at = buckets[i]
        while at:
            pick = &picks[at - 1]
            if cur.first <= pick.rank < cur.first + pack_count(cur.pack):
                cur.index = pick.rank - cur.first
                cursor_read(cur)
            else:
                coll_at(c, pick.rank, cur)
            at, pick.pack, pick.member, pick.index = pick.next, cur.pack, cur.member.at, <uint32_t>cur.index
    free(buckets)


cdef void coll_at_pick(const Pick *pick, uint64_t following, Cursor *cur) noexcept nogil:
    # Put the cursor that coll_find_picks has used on a pick, and prefetch one of the `following` picks.
    cdef const Pick *ahead = pick + u64_min(following, 8)
    tree_prefetch(ahead.pack)
    tree_prefetch(pack_ends(ahead.pack) + ahead.index * cur.tree.shape.strings)
    tree_prefetch(ahead.member)
    cur.pack, cur.index, cur.first = pick.pack, pick.index, pick.rank - pick.index
    cursor_read(cur)


cdef void coll_remove(Collection *c, uint64_t first, uint64_t end) noexcept nogil:
    # Remove a range: in O(log n), but from a sorted set one by one.
    cdef Tree by_hash
    cdef Cursor cur
    cdef uint64_t rank
    expect(first <= end <= coll_count(c), b"collection: a range lies within it")
    if first == end:
        return
    if c.trees == NULL:
        pack_splice(coll_own_pack(c), coll_shape(c), first, end - first, NULL)
        return
    if c.type == TYPE_ZSET and end - first == coll_count(c):
        ordered_remove(c, TREE_EXTRA, 0, ordered_count(c, TREE_EXTRA))
    elif c.type == TYPE_ZSET:
        by_hash = coll_tree(c, TREE_EXTRA)
        for rank in range(first, end):
            if rank == first:
                coll_at(c, first, &cur)
            else:
                cursor_next(&cur)
            if not tree_delete(&by_hash, key_by_hash(cur.member)):
                c.forest.damaged = True
    ordered_remove(c, TREE_MAIN, first, end)


cdef inline PackKey key_by_hash(Text member) noexcept nogil:
    return pack_key(xxh3(member.at, member.size, 0) >> 32, member)


cdef char *coll_own_pack(Collection *c) noexcept nogil:
    # Return the pack of a packed collection, for a change.
    cdef Forest *f = c.forest
    if c.buffer == NULL:
        if f.buffers == NULL:
            c.buffer = <char *>memory_resize(NULL, PACKED_BYTES_MAX)
        else:
            c.buffer = <char *>f.buffers
            f.buffers = (<void **>f.buffers)[0]
        memcpy(c.buffer + PACK_AT, c.pack, coll_packed_size(c) - PACK_AT)
        c.pack = c.buffer + PACK_AT
    c.buffer[0], c.buffer[1], c.changed = c.type, c.layout, True
    return c.buffer + PACK_AT


cdef void coll_enlarge(Collection *c) noexcept nogil:
    # Move the members of a packed collection to trees.
    cdef PackShape shape = coll_shape(c)
    cdef PackRecord record
    cdef size_t i
    c.layout, c.trees = LAYOUT_LARGE, <Trees *>memory_zeroed(sizeof(Trees))
    for i in range(pack_count(c.pack)):
        pack_read(c.pack, shape, i, &record)
        if c.type == TYPE_LIST:
            list_insert(c, i, record.member)
        elif c.type == TYPE_ZSET:
            zset_put(c, record.member, record.score)
        else:
            map_put(c, record.member, record.value)


cdef bint coll_pack(Collection *c, size_t i, size_t removed, Text member, Text value, double score) noexcept nogil:
    # Replace records of a packed collection with one. If that does not fit, only make it large, and return False.
    cdef PackShape shape = coll_shape(c)
    cdef PackRecord record
    record.member, record.value, record.score, record.position = member, value, score, 0
    record.blobs[0] = record.blobs[1] = NULL
    if pack_count(c.pack) - removed >= packed_members_max(c.layout) or (
        coll_packed_size(c) - pack_span(c.pack, shape, i, i + removed) + pack_needs(shape, &record) > PACKED_BYTES_MAX
    ):
        coll_enlarge(c)
        return False
    pack_splice(coll_own_pack(c), shape, i, removed, &record)
    return True


cdef bint coll_find_packed(const Collection *c, Text member, size_t *index) noexcept nogil:
    # Find a member and return True, or else the index that it would get in a hash or set.
    cdef int64_t number
    if c.layout != LAYOUT_INTEGERS:
        index[0] = pack_find(c.pack, coll_shape(c), member)
        return index[0] < pack_count(c.pack)
    if not integer_parse(member.at, member.size, &number):
        index[0] = pack_count(c.pack)
        return False
    return pack_search_integer(c.pack, member, index)


cdef inline bint coll_find(const Collection *c, Text member, PackRecord *record) noexcept nogil:
    # Read the record of a member, and return whether there is one. Its value is not verified.
    cdef TreePlace place
    cdef PackKey key
    cdef Tree tree
    if c.trees == NULL:
        if not coll_find_packed(c, member, &place.index):
            return False
        pack_read(c.pack, coll_shape(c), place.index, record)
        return True
    tree, key = coll_tree(c, coll_by_hash(c)), key_by_hash(member)
    if not tree_search(&tree, &key, &place):
        return False
    pack_read(place_pack(&place), tree.shape, place.index, record)
    return True


cdef bint coll_scan(const Collection *c, uint64_t position, Cursor *cur) noexcept nogil:
    # Put a cursor on the first member whose hash is at least `position`, and return whether there is one. The cursor
    # goes on in that order. In a packed collection it begins with the first member.
    cdef Tree tree
    if c.trees == NULL:
        return coll_at(c, 0, cur)
    tree = coll_tree(c, coll_by_hash(c))
    return ordered_at(c, coll_by_hash(c), tree_rank(&tree, pack_key(position, text_of(NULL, 0))), cur)


# Hashes and sets

cdef bint map_get(const Collection *c, Text member, Text *value) noexcept nogil:
    # Return whether it has a member. `value` may be NULL.
    cdef PackRecord record
    if not coll_find(c, member, &record):
        return False
    if value != NULL:
        blob_use(c.forest, record.blobs[1])
        value[0] = record.value
    return True


cdef bint map_put(Collection *c, Text member, Text value) noexcept nogil:
    # Add a member or replace its value, and return whether it is new. Only a set ignores one that it has.
    cdef TreeRecord new
    cdef TreePlace place
    cdef PackKey key
    cdef Tree tree
    cdef int64_t number
    cdef bint found
    if c.type == TYPE_SET:
        value.size = 0
    if c.trees == NULL:
        found = coll_find_packed(c, member, &place.index)
        if found and c.type == TYPE_SET:
            return False
        if c.layout == LAYOUT_INTEGERS and not integer_parse(member.at, member.size, &number):
            c.layout = LAYOUT_PACKED
        if coll_pack(c, place.index, found, member, value, 0):
            return not found
    tree_record(&new, member, value, 0)
    tree, key = coll_tree(c, TREE_MAIN), pack_key(new.record.position, member)
    found = tree_search(&tree, &key, &place)
    if not found:
        place_splice(&tree, &place, 0, &new)
    elif c.type != TYPE_SET:
        place_update(&tree, &place, &new)
    c.changed |= not found or c.type != TYPE_SET
    return not found


cdef bint map_delete(Collection *c, Text member) noexcept nogil:
    # Remove a member, and return whether it was there.
    cdef Tree tree
    cdef size_t index
    if c.trees == NULL:
        if not coll_find_packed(c, member, &index):
            return False
        coll_remove(c, index, index + 1)
        return True
    tree = coll_tree(c, TREE_MAIN)
    if not tree_delete(&tree, key_by_hash(member)):
        return False
    c.changed = True
    return True


# Lists

cdef void list_splice(Collection *c, uint64_t rank, size_t removed, Text member) noexcept nogil:
    cdef Text nothing = text_of(NULL, 0)
    cdef TreeRecord new
    cdef TreePlace place
    cdef Tree tree
    expect(rank <= coll_count(c) and removed <= coll_count(c) - rank, b"collection: a rank lies within it")
    if c.trees == NULL and coll_pack(c, rank, removed, member, nothing, 0):
        return
    tree = coll_tree(c, TREE_MAIN)
    tree_record(&new, member, nothing, 0)
    tree_locate(&tree, rank, &place)
    place_splice(&tree, &place, removed, &new)
    c.changed = True


cdef inline void list_insert(Collection *c, uint64_t rank, Text member) noexcept nogil:
    # Add a member, which gets that rank.
    list_splice(c, rank, 0, member)


cdef inline void list_replace(Collection *c, uint64_t rank, Text member) noexcept nogil:
    list_splice(c, rank, 1, member)


# Sorted sets

cdef bint zset_get(const Collection *c, Text member, double *score) noexcept nogil:
    cdef PackRecord record
    if not coll_find(c, member, &record):
        return False
    score[0] = record.score
    return True


cdef inline void zset_seek(const Collection *c, Text member, Sought *sought) noexcept nogil:
    cdef PackRecord record
    cdef PackKey key
    cdef Tree tree
    if c.trees == NULL:
        sought.new.record.member = member
        sought.exists = zset_get(c, member, &sought.new.record.score)
        return
    tree_record(&sought.new, member, text_of(NULL, 0), 0)
    tree, key = coll_tree(c, TREE_EXTRA), pack_key(sought.new.record.position, member)
    sought.exists = tree_search(&tree, &key, &sought.place)
    if sought.exists:
        pack_read(place_pack(&sought.place), shape_of_tree(TYPE_ZSET, TREE_EXTRA), sought.place.index, &record)
        sought.new.record.score = record.score


cdef inline void zset_unrank(Collection *c, const PackRecord *record) noexcept nogil:
    # Remove a member from the order of scores.
    cdef Tree by_score = coll_tree(c, TREE_MAIN)
    if not tree_delete(&by_score, pack_key(prefix_of_score(record.score), record.member)):
        c.forest.damaged = True


cdef void zset_put_sought(Collection *c, Sought *sought, double score) noexcept nogil:
    # Run zset_put after zset_seek.
    cdef Tree tree
    if c.trees == NULL:
        zset_put(c, sought.new.record.member, score)
        return
    expect(score == score, b"collection: a score is a number")
    tree = coll_tree(c, TREE_EXTRA)
    if sought.exists:
        zset_unrank(c, &sought.new.record)
    sought.new.record.score = score
    if sought.exists:
        place_update(&tree, &sought.place, &sought.new)
    else:
        place_splice(&tree, &sought.place, 0, &sought.new)
    tree = coll_tree(c, TREE_MAIN)
    tree_put(&tree, pack_key(prefix_of_score(score), sought.new.record.member), &sought.new)
    c.changed = True


cdef bint zset_put(Collection *c, Text member, double score) noexcept nogil:
    # Add a member or replace its score, which is not NaN, and return whether it is new.
    cdef Sought sought
    cdef bint found
    if c.trees == NULL:
        expect(score == score, b"collection: a score is a number")
        found = map_delete(c, member)   # then it fits again
        if coll_pack(c, zset_rank(c, score, member), 0, member, text_of(NULL, 0), score):
            return not found
    zset_seek(c, member, &sought)
    zset_put_sought(c, &sought, score)
    return not sought.exists


cdef bint zset_delete(Collection *c, Text member) noexcept nogil:
    # Remove a member, and return whether it was there.
    cdef Sought sought
    cdef Tree tree
    if c.trees == NULL:
        return map_delete(c, member)
    zset_seek(c, member, &sought)
    if not sought.exists:
        return False
    zset_unrank(c, &sought.new.record)
    tree = coll_tree(c, TREE_EXTRA)
    place_remove(&tree, &sought.place)
    c.changed = True
    return True


cdef uint64_t zset_rank_of_key(const Collection *c, PackKey key) noexcept nogil:
    cdef Tree tree
    cdef size_t index
    if c.trees == NULL:
        pack_search(c.pack, coll_shape(c), &key, &index)
        return index
    tree = coll_tree(c, TREE_MAIN)
    return tree_rank(&tree, key)


cdef inline uint64_t zset_rank(const Collection *c, double score, Text member) noexcept nogil:
    # Return how many members come before that pair.
    return zset_rank_of_key(c, pack_key(prefix_of_score(score), member))


cdef inline uint64_t zset_rank_of_score(const Collection *c, double score, bint after) noexcept nogil:
    # Return how many members have a lower score; with `after`, no higher one.
    return zset_rank_of_key(c, pack_key(prefix_of_score(score) + (1 if after else 0), text_of(NULL, 0)))


# Streams: two maps in the order of their keys; `t` is TREE_MAIN or TREE_EXTRA

cdef inline uint64_t ordered_count(const Collection *c, int t) noexcept nogil:
    return c.trees.roots[t].sum.count


cdef bint ordered_get(const Collection *c, int t, Text key, Text *value) noexcept nogil:
    # Return whether it has a key. `value` may be NULL.
    cdef Tree tree = coll_tree(c, t)
    cdef PackKey wanted = pack_key(prefix_of_member(key), key)
    cdef PackRecord record
    cdef TreePlace place
    if not tree_search(&tree, &wanted, &place):
        return False
    if value != NULL:
        pack_read(place_pack(&place), tree.shape, place.index, &record)
        blob_use(c.forest, record.blobs[1])
        value[0] = record.value
    return True


cdef bint ordered_put(Collection *c, int t, Text key, Text value) noexcept nogil:
    # Add a key or replace its value, and return whether it is new.
    cdef Tree tree = coll_tree(c, t)
    cdef PackKey wanted = pack_key(prefix_of_member(key), key)
    cdef TreeRecord new
    tree_record(&new, key, value, 0)
    c.changed = True
    return (t == TREE_MAIN and tree_append(&tree, wanted, &new)) or tree_put(&tree, wanted, &new)


cdef bint ordered_delete(Collection *c, int t, Text key) noexcept nogil:
    # Remove a key, and return whether it was there.
    cdef Tree tree = coll_tree(c, t)
    if not tree_delete(&tree, pack_key(prefix_of_member(key), key)):
        return False
    c.changed = True
    return True


cdef uint64_t ordered_rank(const Collection *c, int t, Text key) noexcept nogil:
    # Return how many keys are lower.
    cdef Tree tree = coll_tree(c, t)
    return tree_rank(&tree, pack_key(prefix_of_member(key), key))


cdef bint ordered_at(const Collection *c, int t, uint64_t rank, Cursor *cur) noexcept nogil:
    # Put a cursor on a rank, and return whether there is a record.
    if rank >= ordered_count(c, t):
        cursor_clear(cur)
        return False
    cur.tree = coll_tree(c, t)
    return cursor_seek(cur, rank)


cdef Text ordered_key_at(const Collection *c, int t, uint64_t rank) noexcept nogil:
    # Return the key of a rank, without a look at its value.
    cdef Tree tree = coll_tree(c, t)
    cdef PackRecord record
    cdef TreePlace place
    expect(rank < tree.root.sum.count, b"collection: a rank lies within it")
    tree_locate(&tree, rank, &place)
    expect(place.index < pack_count(place_pack(&place)), b"tree: a rank has a record, unless the counts are corrupt")
    pack_read(place_pack(&place), tree.shape, place.index, &record)
    blob_use(c.forest, record.blobs[0])
    return record.member


cdef uint64_t ordered_bytes(const Collection *c, int t, uint64_t first, uint64_t end) noexcept nogil:
    # Return the bytes of the keys and values in a range.
    cdef Tree tree = coll_tree(c, t)
    expect(first <= end <= tree.root.sum.count, b"collection: a range lies within it")
    return tree_bytes_before(&tree, end) - tree_bytes_before(&tree, first)


cdef void ordered_remove(Collection *c, int t, uint64_t first, uint64_t end) noexcept nogil:
    # Remove a range, in O(log n).
    cdef Tree tree = coll_tree(c, t)
    expect(first <= end <= tree.root.sum.count, b"collection: a range lies within it")
    tree_remove(&tree, first, end)
    c.changed |= first < end
