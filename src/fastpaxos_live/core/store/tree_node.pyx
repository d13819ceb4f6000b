# The nodes of trees, and their memory. Trees share nodes: one with more than one reference is copied before a change.
# An inner node without references is garbage, which is freed in steps.
include "tree_check.pyx"

cdef enum:
    TREE_FANOUT_BITS = 5
    TREE_FANOUT = 32         # children of an inner node: 2 to that power
    INNER_STEP = 4           # its block has room for a multiple of this
    QUEUE_LEAVES = 24        # in a tree with so many, the spare room of the two outer leaves hardly counts
    TREE_DEPTH_MAX = 18      # a level more needs TREE_FANOUT / 2 times the insertions, whatever is removed
    LEAF_BYTES_MAX = 1536    # of its pack; each use hashes it
    LEAF_STEP = 64           # a leaf's block grows by this many bytes
    LEAF_SLACK_MAX = 160     # a leaf's block shrinks if it has more to spare
    LEAF_TEXT_MAX = 256      # a longer member or value gets a blob
    VERIFIED_BYTES_MAX = 256 << 20  # of blobs, by one command
    SWEPT_BYTES = 16 << 10   # of garbage in one step

# What all trees of a process's databases share.
cdef struct Forest:
    Blocks *blocks     # where their memory comes from
    TreeNode *garbage  # inner nodes whose children still count their reference
    int64_t owed       # bytes to free for the allocations that were made while there was garbage
    void *buffers      # spare ones for changes of packed collections; each begins with the address of the next
    TreeNode *trusted  # the leaf that was last verified or sealed, since a collection was last opened
    uint64_t openings  # of collections, ever
    uint64_t verified  # bytes of blobs that were verified since the last one
    uint64_t held      # bytes of all nodes and blobs
    uint64_t copied    # bytes of the shared nodes that changes have copied, ever
    bint damaged       # something that was used is corrupt (PML 6.2)

# The head of a node. A leaf has its pack right after it.
cdef packed struct TreeNode:
    uint64_t check   # leaf: the checksum of the pack; garbage: the address of the next
    uint32_t refs    # parents and roots that have it
    uint16_t size    # leaf: bytes of the pack; inner node: children
    uint16_t room    # bytes of the block
    uint8_t height   # 0: a leaf
    uint8_t strings  # leaf: of a record

# Totals of some records.
cdef struct TreeSum:
    uint64_t count    # records
    uint64_t bytes    # of their members and values
    uint64_t digest   # the sum of their digests
    uint64_t longest  # the most bytes of one record

cdef struct TreeChild:
    uint64_t prefix  # of its first record
    TreeNode *node   # NULL only as the root of an empty tree
    TreeSum sum      # of all records below

cdef struct TreeInner:
    TreeNode head                    # as in a leaf
    TreeChild children[TREE_FANOUT]  # in order; the block may end earlier


cdef inline char *leaf_pack(const TreeNode *leaf) noexcept nogil:
    return <char *>(leaf + 1)


cdef inline TreeChild *node_children(const TreeNode *node) noexcept nogil:
    return (<TreeInner *>node).children


cdef inline size_t leaf_room(size_t size) noexcept nogil:
    # Return the bytes of the block for a pack of that size.
    return ((sizeof(TreeNode) + size + BLOCK_HEAD + LEAF_STEP - 1) & ~<size_t>(LEAF_STEP - 1)) - BLOCK_HEAD


cdef inline size_t inner_room(size_t children) noexcept nogil:
    # Return the bytes of the block for so many children.
    return sizeof(TreeInner) - (TREE_FANOUT - children) // INNER_STEP * INNER_STEP * sizeof(TreeChild)


cdef inline void leaf_seal(Forest *f, TreeNode *leaf) noexcept nogil:
    # Run this after each change of a leaf.
    leaf.check, f.trusted = leaf_checksum(leaf_pack(leaf), leaf.size), leaf


cdef inline void leaf_verify(Forest *f, PackShape shape, const TreeChild *child) noexcept nogil:
    # A command often reads a leaf and then changes it. Once is enough for both.
    cdef const char *pack = leaf_pack(child.node)
    cdef size_t size = child.node.size
    if child.node != f.trusted:
        f.trusted = child.node
        if size >= child.node.room or pack_count(pack) != child.sum.count or (
            leaf_checksum(pack, size) != child.node.check
        ):
            leaf_blame(f, shape, child)


cdef void leaf_blame(Forest *f, PackShape shape, const TreeChild *child) noexcept nogil:
    # After a fault the operation runs to its end, so that the store can name the key. That needs readable leaves.
    cdef const TreeNode *leaf = child.node
    cdef const char *pack = leaf_pack(leaf)
    f.damaged = True
    expect(
        leaf.size < leaf.room and pack_count(pack) == child.sum.count and pack_is_framed(pack, shape, leaf.size, True),
        b"memory corruption: the structure of a collection has changed")


cdef inline void blob_verify(Forest *f, const Blob *blob) noexcept nogil:
    if blob != NULL and xxh3(blob + 1, blob.size, 0) != blob.check:
        f.damaged = True


cdef inline void blob_use(Forest *f, Blob *blob) noexcept nogil:
    # Verify a blob that a command may use: once, however often it looks there. And a command that passes over more
    # bytes than any may return or copy leaves the rest to the scrubber.
    if blob != NULL and blob.used != f.openings and f.verified < VERIFIED_BYTES_MAX:
        blob.used = f.openings
        f.verified += blob.size
        blob_verify(f, blob)


cdef inline void forest_distrust(Forest *f) noexcept nogil:
    # Let all that is used from now on be verified again.
    f.trusted, f.verified = NULL, 0
    f.openings += 1


cdef inline void forest_release(Forest *f, void *block, size_t size) noexcept nogil:
    f.held -= size
    blocks_free_swept(f.blocks, block, size)


cdef size_t blob_drop(Forest *f, Blob *blob) noexcept nogil:
    # Give up a reference, and return the bytes that are freed.
    cdef size_t size = sizeof(Blob) + blob.size
    blob.refs -= 1
    if blob.refs:
        return 0
    forest_release(f, blob, size)
    return size


cdef size_t leaf_drop_blobs(Forest *f, const TreeNode *leaf, size_t first, size_t end) noexcept nogil:
    # The same for all blobs of these records.
    cdef const PackEnd *ends = pack_ends(leaf_pack(leaf))
    cdef const char *strings = <const char *>(ends + pack_count(leaf_pack(leaf)) * leaf.strings)
    cdef size_t freed = 0, i
    for i in range(first * leaf.strings, end * leaf.strings):
        if ends[i] & PACK_BLOB:
            freed += blob_drop(f, pack_blob(strings, ends[i]))
    return freed


cdef size_t child_drop(Forest *f, const TreeChild *child) noexcept nogil:
    # Give up a reference to a node, and return the bytes that are freed at once.
    cdef TreeNode *node = child.node
    cdef size_t freed = node.room
    node.refs -= 1
    if node.refs:
        return 0
    if node.height:
        node.check, f.garbage = <size_t>f.garbage, node
        return 0
    if child.sum.longest > LEAF_TEXT_MAX:
        freed += leaf_drop_blobs(f, node, 0, pack_count(leaf_pack(node)))
    forest_release(f, node, node.room)
    return freed


cdef inline bint forest_has_garbage(const Forest *f) noexcept nogil:
    return f.garbage != NULL


cdef size_t forest_sweep(Forest *f, size_t bytes) noexcept nogil:
    # Free about this many bytes of garbage, but only one step's, and return how many they were.
    #
    # glibc sorts freed blocks by size at later allocations. With thousands of sizes, as late in the sweep of a huge
    # tree, that takes up to 50 us for each. So a step is small, and ends with an allocation that pays for it.
    cdef TreeNode *node
    cdef size_t freed = 0, i
    while f.garbage != NULL and freed < u64_min(bytes, SWEPT_BYTES):
        node = f.garbage
        f.garbage = <TreeNode *><size_t>node.check
        for i in range(node.size):
            freed += child_drop(f, &node_children(node)[i])
        freed += node.room
        forest_release(f, node, node.room)
    if freed >= SWEPT_BYTES:
        free(<void *>xx_opaque(<size_t>memory_try(NULL, 2 * LEAF_BYTES_MAX)))
    f.blocks.untrimmed += freed // 2   # the gaps between the leaves have pages, too
    return freed


cdef void forest_free(Forest *f) noexcept nogil:
    # Free what is left after the last tree is dropped.
    cdef void *buffer
    while f.garbage != NULL:
        forest_sweep(f, SWEPT_BYTES)
    while f.buffers != NULL:
        buffer = f.buffers
        f.buffers = (<void **>buffer)[0]
        free(buffer)


cdef inline void forest_repay(Forest *f, size_t size) noexcept nogil:
    # Each allocation frees twice its size of garbage, so that this can't pile up within a turn.
    if f.garbage != NULL:
        f.owed += 2 * size
        while f.owed > 0 and f.garbage != NULL:
            f.owed -= forest_sweep(f, f.owed)
        if f.garbage == NULL:
            f.owed = 0


cdef void *forest_allocate(Forest *f, size_t size) noexcept nogil:
    forest_repay(f, size)
    f.held += size
    return blocks_allocate(f.blocks, size)


cdef Blob *blob_new(Forest *f, Text text, uint64_t hash) noexcept nogil:
    cdef Blob *blob = <Blob *>forest_allocate(f, sizeof(Blob) + text.size)
    blob.check, blob.used, blob.refs, blob.size = hash, f.openings, 1, text.size
    bytes_copy(blob + 1, text.at, text.size)
    return blob


cdef TreeNode *node_new(Forest *f, size_t room, size_t height) noexcept nogil:
    cdef TreeNode *node = <TreeNode *>forest_allocate(f, room)
    memset(node, 0, sizeof(TreeNode))
    node.refs, node.room, node.height = 1, room, height
    return node


cdef TreeNode *leaf_new(Forest *f, PackShape shape, size_t span) noexcept nogil:
    # Return an empty leaf with room for records that take `span` bytes.
    cdef TreeNode *leaf = node_new(f, leaf_room(sizeof(PackEnd) + span), 0)
    leaf.size, leaf.strings = sizeof(PackEnd), shape.strings
    memset(leaf_pack(leaf), 0, sizeof(PackEnd))
    return leaf


cdef TreeNode *node_resize(Forest *f, TreeChild *child, size_t room) noexcept nogil:
    # Give a node that is not shared a block of that size. It may move.
    cdef size_t before = child.node.room
    if room > before:
        forest_repay(f, room - before)
        blocks_need(f.blocks, room, room - before)
    child.node = <TreeNode *>memory_resize(child.node, room)
    child.node.room = room
    f.held += room - before
    return child.node


cdef inline TreeNode *leaf_resize(Forest *f, TreeChild *child, size_t size) noexcept nogil:
    # The same with the block for a pack of that size.
    return node_resize(f, child, leaf_room(size))


cdef inline TreeNode *inner_resize(Forest *f, TreeChild *child, size_t children) noexcept nogil:
    # The same with the block for so many children.
    return child.node if child.node.room == inner_room(children) else node_resize(f, child, inner_room(children))


cdef void child_unshare(Forest *f, TreeChild *child) noexcept nogil:
    # Replace a shared node with a copy.
    cdef TreeNode *node = <TreeNode *>forest_allocate(f, child.node.room)
    cdef const PackEnd *ends = pack_ends(leaf_pack(node))
    cdef size_t count, i
    memcpy(node, child.node, child.node.room)
    node.refs = 1
    f.copied += node.room
    if node.height:
        for i in range(node.size):
            node_children(node)[i].node.refs += 1
    elif child.sum.longest > LEAF_TEXT_MAX:
        count = pack_count(leaf_pack(node)) * node.strings
        for i in range(count):
            if ends[i] & PACK_BLOB:
                pack_blob(<const char *>(ends + count), ends[i]).refs += 1
    child_drop(f, child)   # the allocation may have swept its other parent
    child.node = node


cdef inline TreeNode *child_own(Forest *f, TreeChild *child) noexcept nogil:
    # Return a node that may change. Its parent is not shared.
    if child.node.refs > 1:
        child_unshare(f, child)
    return child.node


cdef inline uint64_t text_hash(Text text, const Blob *blob) noexcept nogil:
    return blob.check if blob != NULL else xxh3(text.at, text.size, 0)


cdef inline uint64_t record_digest(const PackRecord *record, uint64_t member_hash, uint64_t value_hash) noexcept nogil:
    return xx3_fold(member_hash ^ XXP1, (value_hash if record.value.size else xx_u64(&record.score)) ^ XXP2)


cdef inline void sum_add(TreeSum *sum, const TreeSum *more) noexcept nogil:
    sum.count += more.count
    sum.bytes += more.bytes
    sum.digest += more.digest
    sum.longest = u64_max(sum.longest, more.longest)


cdef inline void sum_subtract(TreeSum *sum, const TreeSum *less) noexcept nogil:
    # Afterwards `longest` is only a bound.
    sum.count -= less.count
    sum.bytes -= less.bytes
    sum.digest -= less.digest


cdef void leaf_sum(const TreeNode *leaf, PackShape shape, size_t first, size_t end, TreeSum *sum) noexcept nogil:
    # Compute the totals of these records.
    cdef PackRecord record
    cdef size_t i
    sum.count, sum.bytes, sum.digest, sum.longest = end - first, 0, 0, 0
    for i in range(first, end):
        pack_read(leaf_pack(leaf), shape, i, &record)
        sum.bytes += record.member.size + record.value.size
        sum.longest = u64_max(sum.longest, record.member.size + record.value.size)
        sum.digest += record_digest(
            &record, text_hash(record.member, record.blobs[0]),
            text_hash(record.value, record.blobs[1]) if record.value.size else 0)


cdef inline uint64_t node_prefix(const TreeNode *node, PackShape shape) noexcept nogil:
    return node_children(node)[0].prefix if node.height else pack_prefix(leaf_pack(node), shape, 0)


cdef TreeChild child_of(TreeNode *node, PackShape shape) noexcept nogil:
    # Compute what a parent keeps of a node.
    cdef TreeChild child
    cdef size_t i
    memset(&child, 0, sizeof(child))
    child.node, child.prefix = node, node_prefix(node, shape)
    if not node.height:
        leaf_sum(node, shape, 0, pack_count(leaf_pack(node)), &child.sum)
        return child
    for i in range(node.size):
        sum_add(&child.sum, &node_children(node)[i].sum)
    return child


cdef bint child_measure(TreeChild *child, PackShape shape) noexcept nogil:
    # Make `longest` exact again, and return whether it has changed. Often the first record is as long as any.
    cdef const TreeNode *node = child.node
    cdef PackRecord record
    cdef uint64_t longest = 0
    cdef size_t i
    for i in range(node.size if node.height else child.sum.count):
        if node.height:
            longest = u64_max(longest, node_children(node)[i].sum.longest)
        else:
            pack_read(leaf_pack(node), shape, i, &record)
            longest = u64_max(longest, record.member.size + record.value.size)
        if longest == child.sum.longest:
            return False
    child.sum.longest = longest
    return True
