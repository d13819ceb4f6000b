# A B+tree of records, which are found by rank or by key (docs/internals/collections.md). This file only reads it.
#
# Inner nodes hold no keys, only the prefix of each child's first record. If that equals the prefix of a key, the search
# looks at the record itself. So a member may have any length.

cdef extern from *:
    void tree_prefetch "__builtin_prefetch"(const void *address) noexcept nogil

cdef struct Tree:
    TreeChild *root  # NULL in the cursor of a packed collection
    Forest *forest   # for its memory and its faults
    PackShape shape  # of its records

# A record in a tree, or the gap before it. It is valid until the tree changes.
cdef struct TreePlace:
    TreeChild *path[TREE_DEPTH_MAX]  # from the root to the leaf
    size_t depth                     # of the leaf in `path`
    size_t index                     # in the leaf; its count after the last record

# One of many ranks that are looked up together.
cdef struct Pick:
    uint64_t rank       # in the collection
    const char *pack    # the leaf or packed collection with that rank
    const char *member  # to prefetch
    uint32_t index      # in the pack
    uint32_t next       # 1 + the next pick in its bucket, or 0

# A record of a collection, from which its neighbours are near.
cdef struct Cursor:
    Text member        # in a stream, the key
    Text value         # in a hash or stream
    double score       # in a sorted set
    uint32_t position  # see cursor_position
    Tree tree          # that has it
    const char *pack   # the leaf or packed collection that has it
    size_t index       # in the pack
    uint64_t first     # the rank of the pack's first record


cdef inline const char *place_pack(const TreePlace *place) noexcept nogil:
    return leaf_pack(place.path[place.depth].node)


cdef void inner_verify(Forest *f, const TreeChild *parent) noexcept nogil:
    # Run this before the counts or bytes of its children are used: they must add up to its own.
    cdef const TreeChild *children = node_children(parent.node)
    cdef uint64_t count = 0, bytes = 0
    cdef size_t i
    for i in range(parent.node.size):
        count += children[i].sum.count
        bytes += children[i].sum.bytes
    if count != parent.sum.count or bytes != parent.sum.bytes:
        f.damaged = True


cdef void tree_descend(const Tree *tree, uint64_t rank, TreePlace *place) noexcept nogil:
    # Find a rank, which may be the count, without verifying the leaf. Begin at the nearer end: a path along an edge of
    # the tree, as a queue takes, passes no sibling and so needs no counts verified.
    cdef TreeChild *child = tree.root
    cdef TreeChild *first
    cdef TreeChild *last
    cdef uint64_t start
    cdef bint at_front = True, at_back = True
    place.depth, place.path[0] = 0, child
    while child.node != NULL and child.node.height:
        first = node_children(child.node)
        last = first + child.node.size - 1
        if 2 * rank < child.sum.count:
            child = first
            while rank >= child.sum.count and child != last:
                rank -= child.sum.count
                child += 1
            at_front, at_back = at_front and child == first, False
        else:
            start, child = child.sum.count - last.sum.count, last
            while rank < start and child != first:
                child -= 1
                start -= child.sum.count
            rank -= start
            at_front, at_back = False, at_back and child == last
        if not (at_front or at_back):
            inner_verify(tree.forest, place.path[place.depth])
        place.depth += 1
        place.path[place.depth] = child
    expect(rank <= child.sum.count, b"tree: a rank lies within the records, unless their counts are corrupt")
    place.index = rank


cdef inline void tree_locate(const Tree *tree, uint64_t rank, TreePlace *place) noexcept nogil:
    tree_descend(tree, rank, place)
    if tree.root.node != NULL:
        leaf_verify(tree.forest, tree.shape, place.path[place.depth])


cdef uint64_t place_rank(Forest *f, const TreePlace *place) noexcept nogil:
    cdef uint64_t rank = place.index
    cdef const TreeChild *child
    cdef size_t depth
    for depth in range(place.depth):
        child = node_children(place.path[depth].node)
        if child != place.path[depth + 1]:
            inner_verify(f, place.path[depth])
        while child != place.path[depth + 1]:
            rank += child.sum.count
            child += 1
    return rank


cdef inline bint place_is_at_edge(const TreePlace *place, bint last) noexcept nogil:
    # Whether its leaf is the first one of the tree, or the last one.
    cdef const TreeNode *node
    cdef size_t depth
    for depth in range(place.depth):
        node = place.path[depth].node
        if place.path[depth + 1] != node_children(node) + (node.size - 1 if last else 0):
            return False
    return True


cdef const TreeChild *place_next_leaf(const TreePlace *place) noexcept nogil:
    # Return the leaf after that of a place, which is not the last one.
    cdef size_t depth = place.depth
    cdef const TreeChild *child
    while place.path[depth] + 1 == node_children(place.path[depth - 1].node) + place.path[depth - 1].node.size:
        depth -= 1
    child = place.path[depth] + 1
    while child.node.height:
        child = node_children(child.node)
    return child


cdef bint node_begins_after(const TreeNode *node, PackShape shape, const PackKey *key) noexcept nogil:
    while node.height:
        node = node_children(node)[0].node
    return pack_compare(leaf_pack(node), shape, 0, key) > 0


cdef void tree_confirm_gap(const Tree *tree, const PackKey *key, const TreePlace *place) noexcept nogil:
    # A search has ended in a gap. Inner nodes have no checksum, but verified records on both sides prove it right.
    cdef const char *pack = place_pack(place)
    cdef PackRecord record
    cdef const TreeChild *after
    cdef size_t i
    if place.index == 0 and not place_is_at_edge(place, False):
        tree.forest.damaged = True
    elif place.index == pack_count(pack) and not place_is_at_edge(place, True):
        after = place_next_leaf(place)
        leaf_verify(tree.forest, tree.shape, after)
        if pack_compare(leaf_pack(after.node), tree.shape, 0, key) <= 0:
            tree.forest.damaged = True
    if key.member.size > LEAF_TEXT_MAX:   # a neighbour of that size may have been this member
        for i in range(u64_max(place.index, 1) - 1, u64_min(place.index + 1, pack_count(pack))):
            pack_read(pack, tree.shape, i, &record)
            if record.member.size == key.member.size:
                blob_use(tree.forest, record.blobs[0])


cdef inline void inner_prefetch(const TreeChild *children) noexcept nogil:
    # Each step of a binary search would wait for memory by itself.
    cdef size_t i
    for i in range(2, TREE_FANOUT, 2):
        tree_prefetch(children + i)


cdef inline void leaf_prefetch(const TreeChild *child) noexcept nogil:
    # Its size is in the leaf itself, so estimate that.
    cdef size_t size = u64_min(child.sum.bytes + 16 * child.sum.count, LEAF_BYTES_MAX), at = 0
    cdef size_t line
    while at < size:
        for line in range(4):
            tree_prefetch(<const char *>child.node + at + 64 * line)
        at += 256


cdef inline TreeChild *inner_search(const TreeNode *node, uint64_t prefix) noexcept nogil:
    # Return the last child without a higher prefix, or else the first one. No branch depends on the prefixes. The first
    # comparison leaves a power of two of them, so that the other steps are constants.
    cdef TreeChild *child = node_children(node)
    cdef size_t count = power_within(node.size), step, half
    cdef TreeChild *later = child + (u64_max(node.size, 1) - count)
    child = later if later.prefix <= prefix else child
    for step in range(TREE_FANOUT_BITS):
        half = TREE_FANOUT // 2 >> step
        if half < count:
            later = <TreeChild *>xx_opaque(<size_t>(child + half))   # or GCC would branch around the addition
            child = later if later.prefix <= prefix else child
    return child


cdef TreeChild *inner_search_equal(TreeChild *child, size_t count, PackShape shape, const PackKey *key) noexcept nogil:
    # Return the last of so many children that does not begin after a key, or else the first one.
    cdef TreeChild *middle
    cdef size_t half
    while count > 1:
        half = count // 2
        middle = child + half
        if middle.prefix < key.prefix or not node_begins_after(middle.node, shape, key):
            child = middle
        count -= half
    return child


cdef void tree_prefetch_leaf(const TreeChild *child, uint64_t prefix) noexcept nogil:
    # Begin to load the leaf at which a search will probably end.
    cdef size_t height = child.node.height if child.node != NULL else 0
    while height:
        height, child = child.node.height - 1, inner_search(child.node, prefix)
    leaf_prefetch(child)


cdef bint tree_search(const Tree *tree, const PackKey *key, TreePlace *place) noexcept nogil:
    # Find the record with a key and return True, or else the gap for it.
    cdef TreeChild *child = tree.root
    cdef TreeChild *first
    cdef size_t height, depth = 0
    cdef uint64_t prefix = key.prefix
    place.depth, place.index, place.path[0] = 0, 0, child
    if child.node == NULL:
        return False
    height = child.node.height
    while height:
        height, first = child.node.height - 1, node_children(child.node)
        if depth:   # each search uses the root
            inner_prefetch(first)
        child = inner_search(child.node, prefix)
        if db_unlikely(child.prefix == prefix):
            child = inner_search_equal(first, child - first + 1, tree.shape, key)
        depth += 1
        place.path[depth] = child
    place.depth = depth
    if child.node != tree.forest.trusted:
        leaf_prefetch(child)
    leaf_verify(tree.forest, tree.shape, child)
    if pack_search(leaf_pack(child.node), tree.shape, key, &place.index):
        return True
    tree_confirm_gap(tree, key, place)
    return False


cdef uint64_t tree_rank(const Tree *tree, PackKey key) noexcept nogil:
    # Return how many records come before a key.
    cdef TreePlace place
    tree_search(tree, &key, &place)
    return place_rank(tree.forest, &place)


cdef uint64_t tree_bytes_before(const Tree *tree, uint64_t rank) noexcept nogil:
    cdef TreePlace place
    cdef PackRecord record
    cdef const TreeChild *child
    cdef uint64_t bytes = 0
    cdef size_t i
    if rank == 0 or rank == tree.root.sum.count:
        return tree.root.sum.bytes if rank else 0
    tree_descend(tree, rank, &place)
    for i in range(place.depth):
        child = node_children(place.path[i].node)
        if child != place.path[i + 1]:
            inner_verify(tree.forest, place.path[i])
        while child != place.path[i + 1]:
            bytes += child.sum.bytes
            child += 1
    if place.path[place.depth].sum.longest <= LEAF_TEXT_MAX:
        return bytes + pack_bytes(place_pack(&place), tree.shape, 0, place.index)
    for i in range(place.index):
        pack_read(place_pack(&place), tree.shape, i, &record)
        bytes += record.member.size + record.value.size
    return bytes


cdef inline void cursor_read(Cursor *cur) noexcept nogil:
    cdef PackShape shape = cur.tree.shape
    cdef PackRecord record
    if shape.order == BY_SCORE:   # a constant shape saves work for each member of a range
        pack_read(cur.pack, pack_shape(BY_SCORE, False, True), cur.index, &record)
    elif shape.strings == 1 and not shape.tag:
        pack_read(cur.pack, pack_shape(BY_NOTHING, False, False), cur.index, &record)
    else:
        pack_read(cur.pack, shape, cur.index, &record)
    cur.member, cur.value, cur.score, cur.position = record.member, record.value, record.score, record.position
    blob_use(cur.tree.forest, record.blobs[0])
    blob_use(cur.tree.forest, record.blobs[1])


cdef inline void cursor_clear(Cursor *cur) noexcept nogil:
    # Leave a cursor without a record, as it is until it finds one.
    memset(cur, 0, sizeof(Cursor))
    cur.pack = <const char *>pack_of_nothing


cdef bint cursor_seek(Cursor *cur, uint64_t rank) noexcept nogil:
    # Go to a rank of the cursor's tree. If there is none, return False and stay.
    cdef TreePlace place
    if cur.tree.root == NULL or rank >= cur.tree.root.sum.count:
        return False
    tree_locate(&cur.tree, rank, &place)
    cur.pack, cur.index, cur.first = place_pack(&place), place.index, rank - place.index
    expect(cur.index < pack_count(cur.pack), b"tree: a rank has a record, unless the counts are corrupt")
    cursor_read(cur)
    return True


cdef bint cursor_next(Cursor *cur) noexcept nogil:
    # Go to the next record. If there is none, return False and stay.
    if cur.index + 1 >= pack_count(cur.pack):
        return cursor_seek(cur, cur.first + cur.index + 1)
    cur.index += 1
    cursor_read(cur)
    return True


cdef bint cursor_previous(Cursor *cur) noexcept nogil:
    if cur.index == 0:
        return cur.first > 0 and cursor_seek(cur, cur.first - 1)
    cur.index -= 1
    cursor_read(cur)
    return True


cdef inline uint64_t cursor_position(const Cursor *cur) noexcept nogil:
    # Return the hash of the member, after coll_scan; 0 in a packed collection.
    return cur.position


cdef void place_verify(const Tree *tree, const TreePlace *place) noexcept nogil:
    # Verify what parents keep of the nodes that begin with this record. So a pass looks at each node once.
    cdef size_t depth = place.depth
    cdef TreeChild computed
    while place.index == 0:
        computed = child_of(place.path[depth].node, tree.shape)
        if memcmp(&computed, place.path[depth], sizeof(TreeChild)):
            tree.forest.damaged = True
        if depth == 0 or place.path[depth] != node_children(place.path[depth - 1].node):
            return
        depth -= 1


cdef uint64_t tree_verify(const Tree *tree, uint64_t rank, int64_t *budget) noexcept nogil:
    # Verify records from that rank on while bytes of the budget are left, and return the next rank.
    cdef TreePlace place
    cdef PackRecord record
    while rank < tree.root.sum.count and budget[0] > 0:
        tree_locate(tree, rank, &place)
        place_verify(tree, &place)
        expect(place.index < pack_count(place_pack(&place)), b"tree: a rank has a record, unless counts are corrupt")
        while place.index < pack_count(place_pack(&place)) and budget[0] > 0:
            pack_read(place_pack(&place), tree.shape, place.index, &record)
            blob_verify(tree.forest, record.blobs[0])
            blob_verify(tree.forest, record.blobs[1])
            budget[0] -= record.member.size + record.value.size + COLL_VERIFIED_BYTES
            place.index += 1
            rank += 1
    return rank
