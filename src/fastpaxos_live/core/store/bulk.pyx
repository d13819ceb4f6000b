# Results that are built in bulk: the members are gathered and sorted, and then each leaf is filled and sealed once.
# Nothing visible depends on the shape of a tree, so the reference adds them one by one.

cdef struct BulkRecord:
    Text member     # belongs to a source, which must not change meanwhile
    double score    # 0 unless it is for a sorted set
    uint64_t hash   # XXH3 of the member
    bint is_repeat  # bulk_merge has found an earlier one with this member

cdef struct BulkRank:
    uint64_t prefix     # of the record, in the present order
    BulkRecord *record

cdef struct Bulk:  # it begins as zeros
    Buf records      # of BulkRecord, as they were added
    BulkRank *ranks  # those that are no repeats, with half as much room after them; NULL before the first sort
    size_t count     # of these
    int order        # of `ranks`: BY_NOTHING, BY_HASH or BY_SCORE

# Returns the score of a member that comes again.
ctypedef double (*BulkJoin)(const void *self, double old, double score) noexcept nogil


cdef inline void bulk_add(Bulk *b, Text member, double score) noexcept nogil:
    # All members are added before the first sort.
    buf_reserve(&b.records, sizeof(BulkRecord))
    (<BulkRecord *>b.records.data)[b.count] = BulkRecord(member, score, xxh3(member.at, member.size, 0), False)
    b.records.end += sizeof(BulkRecord)
    b.count += 1


cdef void bulk_free(Bulk *b) noexcept nogil:
    buf_free(&b.records)
    free(b.ranks)


# Sorting.
cdef inline bint rank_precedes(const BulkRank *one, const BulkRank *other) noexcept nogil:
    cdef Text a, b
    if db_unlikely(one.prefix == other.prefix):
        a, b = one.record.member, other.record.member
        return keys_compare(a.at, a.size, b.at, b.size) < 0
    return one.prefix < other.prefix


cdef void ranks_sort(BulkRank *ranks, size_t count, BulkRank *room) noexcept nogil:
    # A stable merge sort. It passes over what is in order already, as the members of one source often are.
    cdef size_t half = count // 2
    cdef const BulkRank *left = room
    cdef const BulkRank *right = ranks + half
    cdef BulkRank *to = ranks
    cdef size_t takes_right
    if half > 1:
        ranks_sort(ranks, half, room)
    if count - half > 1:
        ranks_sort(ranks + half, count - half, room)
    if not half or not rank_precedes(right, right - 1):
        return
    memcpy(room, ranks, half * sizeof(BulkRank))
    while left != room + half and right != ranks + count:
        takes_right = xx_opaque(rank_precedes(right, left))   # no branch: it could not be predicted
        to[0] = (right if takes_right else left)[0]
        to, left, right = to + 1, left + (1 - takes_right), right + takes_right
    while left != room + half:
        to[0] = left[0]
        to, left = to + 1, left + 1


cdef void bulk_sort(Bulk *b, int order) noexcept nogil:
    # Bring the ranks into an order. BY_NOTHING leaves them as they are.
    cdef BulkRecord *record
    cdef size_t i
    if b.ranks == NULL:
        b.ranks = <BulkRank *>memory_resize(NULL, (b.count + b.count // 2 + 1) * sizeof(BulkRank))
        for i in range(b.count):
            b.ranks[i] = BulkRank(0, <BulkRecord *>b.records.data + i)
    if order == b.order or order == BY_NOTHING:
        return
    for i in range(b.count):
        record = b.ranks[i].record
        b.ranks[i].prefix = record.hash >> 32 if order == BY_HASH else prefix_of_score(record.score)
    ranks_sort(b.ranks, b.count, b.ranks + b.count)
    b.order = order


cdef void bulk_merge(Bulk *b, BulkJoin join, const void *self) noexcept nogil:
    # Keep the first record of each member. It takes in the scores of the others, in the order in which they were added,
    # unless `join` is NULL.
    cdef BulkRecord *first = NULL
    cdef BulkRecord *record
    cdef size_t kept = 0, i
    bulk_sort(b, BY_HASH)
    for i in range(b.count):
        record = b.ranks[i].record
        record.is_repeat = first != NULL and first.hash == record.hash and text_equals(first.member, record.member)
        if not record.is_repeat:
            first, b.ranks[kept] = record, b.ranks[i]
            kept += 1
        elif join != NULL:
            first.score = join(self, first.score, record.score)
    b.count = kept


# Building.
cdef inline size_t leaf_needs(PackShape shape, Text member) noexcept nogil:
    return sizeof(PackEnd) + shape.tag + (sizeof(Blob *) if member.size > LEAF_TEXT_MAX else member.size)


cdef TreeChild leaf_build(Forest *f, PackShape shape, const BulkRank *ranks, size_t left) noexcept nogil:
    # Make a leaf of as many of the next records as fit.
    cdef size_t count = 0, span = 0, end = 0, i
    cdef PackRecord record
    cdef TreeChild child
    cdef char *strings
    cdef char *pack
    while count < left and sizeof(PackEnd) + span + leaf_needs(shape, ranks[count].record.member) <= LEAF_BYTES_MAX:
        span += leaf_needs(shape, ranks[count].record.member)
        count += 1
    child = TreeChild(0, leaf_new(f, shape, span), TreeSum(count, 0, 0, 0))
    child.node.size += span
    pack = leaf_pack(child.node)
    (<PackEnd *>pack)[0] = count
    strings, record.value = pack_strings(pack, shape), text_of(NULL, 0)
    for i in range(count):
        record.member, record.score, record.blobs[0] = ranks[i].record.member, ranks[i].record.score, NULL
        record.position = ranks[i].record.hash >> 32
        if record.member.size > LEAF_TEXT_MAX:
            record.blobs[0] = blob_new(f, record.member, ranks[i].record.hash)
        pack_put_tag(strings + end, shape, &record)
        pack_ends(pack)[i] = pack_put_text(strings, end + shape.tag, record.member, record.blobs[0])
        end = pack_ends(pack)[i] & PACK_END
        child.sum.bytes += record.member.size
        child.sum.digest += record_digest(&record, ranks[i].record.hash, 0)
        child.sum.longest = u64_max(child.sum.longest, record.member.size)
    child.prefix = node_prefix(child.node, shape)
    leaf_seal(f, child.node)
    return child


cdef size_t inners_build(const Tree *tree, TreeChild *children, size_t count) noexcept nogil:
    # Replace the nodes of one level with their parents, which are equally full. Return the number of these.
    cdef size_t parents = (count + TREE_FANOUT - 1) // TREE_FANOUT, first = 0, end, i
    cdef TreeNode *node
    for i in range(parents):
        end = (i + 1) * count // parents
        node = node_new(tree.forest, inner_room(end - first), children[first].node.height + 1)
        node.size = end - first
        memcpy(node_children(node), children + first, node.size * sizeof(TreeChild))
        children[i], first = child_of(node, tree.shape), end
    return parents


cdef void tree_build(Tree tree, Bulk *b) noexcept nogil:
    # Give an empty tree the records, which have no values.
    cdef size_t done = 0, count
    cdef TreeChild leaf
    cdef Buf level
    memset(&level, 0, sizeof(level))
    bulk_sort(b, tree.shape.order)
    while done < b.count:
        leaf = leaf_build(tree.forest, tree.shape, b.ranks + done, b.count - done)
        buf_add(&level, &leaf, sizeof(leaf))
        done += leaf.sum.count
    count = buf_size(&level) // sizeof(TreeChild)
    while count > 1:
        count = inners_build(&tree, <TreeChild *>level.data, count)
    tree.root[0] = (<TreeChild *>level.data)[0]
    buf_free(&level)


cdef bint bulk_may_be_packed(const Bulk *b, int type) noexcept nogil:
    cdef const BulkRecord *records = <const BulkRecord *>b.records.data
    cdef int64_t number
    cdef size_t i
    if b.count <= PACKED_MEMBERS_MAX or type != TYPE_SET or b.count > PACKED_INTEGERS_MAX:
        return b.count <= PACKED_MEMBERS_MAX
    for i in range(buf_size(&b.records) // sizeof(BulkRecord)):
        if not integer_parse(records[i].member.at, records[i].member.size, &number):
            return False
    return True


cdef void coll_fill(Collection *c, Bulk *b) noexcept nogil:
    # Give a new set, sorted set or list the members, as if they were added one by one. Only a list may get one twice.
    cdef const BulkRecord *records = <const BulkRecord *>b.records.data
    cdef int first = coll_by_hash(c) if b.order == BY_HASH else TREE_MAIN   # that saves a sort
    cdef size_t i
    if not bulk_may_be_packed(b, c.type):
        c.layout, c.trees, c.changed = LAYOUT_LARGE, <Trees *>memory_zeroed(sizeof(Trees)), True
        tree_build(coll_tree(c, first), b)
        if c.type == TYPE_ZSET:
            tree_build(coll_tree(c, TREE_MAIN + TREE_EXTRA - first), b)
        return
    for i in range(buf_size(&b.records) // sizeof(BulkRecord)):
        if records[i].is_repeat:
            continue
        if c.type == TYPE_LIST:
            list_insert(c, i, records[i].member)
        elif c.type == TYPE_ZSET:
            zset_put(c, records[i].member, records[i].score)
        else:
            map_put(c, records[i].member, text_of(NULL, 0))
