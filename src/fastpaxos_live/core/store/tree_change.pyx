# Changes of a tree. A full node splits. A small one joins a neighbour if both fit, and never borrows from it: leaves
# have no spare room to waste, and the depth is bounded by the insertions alone.

# A record on its way into a tree.
cdef struct TreeRecord:
    PackRecord record     # without blobs
    uint64_t member_hash  # XXH3
    uint64_t value_hash   # XXH3; 0 if it is empty


cdef inline void tree_record(TreeRecord *new, Text member, Text value, double score) noexcept nogil:
    new.member_hash = xxh3(member.at, member.size, 0)
    new.value_hash = xxh3(value.at, value.size, 0) if value.size else 0
    new.record.member, new.record.value, new.record.score = member, value, score
    new.record.position = new.member_hash >> 32
    new.record.blobs[0] = new.record.blobs[1] = NULL


cdef inline void place_own(Forest *f, TreePlace *place, size_t depths) noexcept nogil:
    # Copy the shared ones among the first nodes of the path.
    cdef size_t depth, offset
    for depth in range(depths):
        if place.path[depth].node.refs == 1:
            continue
        offset = <char *>place.path[depth + 1] - <char *>place.path[depth].node if depth < place.depth else 0
        child_unshare(f, place.path[depth])
        if depth < place.depth:
            place.path[depth + 1] = <TreeChild *>(<char *>place.path[depth].node + offset)


cdef inline void place_account(
    const Tree *tree, TreePlace *place, size_t depths, const TreeSum *gone, const TreeSum *added
) noexcept nogil:
    # Bring the totals and prefixes of the first nodes of the path up to date.
    cdef uint64_t count = added.count - gone.count, bytes = added.bytes - gone.bytes
    cdef uint64_t digest = added.digest - gone.digest
    cdef TreeChild *child
    cdef size_t depth
    for depth in range(depths):
        child = place.path[depth]
        child.sum.count += count
        child.sum.bytes += bytes
        child.sum.digest += digest
    depth = depths
    while depth and gone.longest != added.longest:   # up to the first node whose longest record stays
        depth -= 1
        child = place.path[depth]
        if added.longest > child.sum.longest:
            child.sum.longest = added.longest
        elif gone.longest != child.sum.longest or not child_measure(child, tree.shape):
            break
    while depths and place.index == 0 and tree.shape.order != BY_NOTHING:
        depths -= 1
        place.path[depths].prefix = node_prefix(place.path[depths].node, tree.shape)


cdef inline void inner_insert(TreeNode *node, size_t slot, const TreeChild *child) noexcept nogil:
    cdef TreeChild *children = node_children(node)
    memmove(children + slot + 1, children + slot, (node.size - slot) * sizeof(TreeChild))
    children[slot] = child[0]
    node.size += 1


cdef inline void inner_delete(TreeNode *node, TreeChild *child) noexcept nogil:
    node.size -= 1
    memmove(child, child + 1, (node_children(node) + node.size - child) * sizeof(TreeChild))


cdef void place_adopt(const Tree *tree, const TreePlace *place, TreeChild sibling) noexcept nogil:
    # Put a node that was split from the leaf behind it. The totals further up have its records already.
    cdef size_t depth = place.depth, half = TREE_FANOUT // 2, slot
    cdef TreeNode *node
    cdef TreeNode *right
    cdef TreeSum before
    while depth:
        depth -= 1
        node = place.path[depth].node
        slot = place.path[depth + 1] - node_children(node) + 1
        if node.size < TREE_FANOUT:
            inner_insert(inner_resize(tree.forest, place.path[depth], node.size + 1), slot, &sibling)
            return
        right = node_new(tree.forest, inner_room(half + 1), node.height)
        memcpy(node_children(right), node_children(node) + half, half * sizeof(TreeChild))
        node.size = right.size = half
        node = inner_resize(tree.forest, place.path[depth], half + 1)
        if slot <= half:
            inner_insert(node, slot, &sibling)
        else:
            inner_insert(right, slot - half, &sibling)
        before = place.path[depth].sum
        place.path[depth][0], sibling = child_of(node, tree.shape), child_of(right, tree.shape)
        sum_subtract(&before, &place.path[depth].sum)
        if before.count != sibling.sum.count or before.bytes != sibling.sum.bytes:   # or the new totals would hide it
            tree.forest.damaged = True
    expect(tree.root.node.height + 1 < TREE_DEPTH_MAX, b"tree: the depth is bounded by the insertions")
    node = node_new(tree.forest, inner_room(2), tree.root.node.height + 1)
    inner_insert(node, 0, tree.root)
    inner_insert(node, 1, &sibling)
    tree.root[0] = child_of(node, tree.shape)


cdef void place_split(const Tree *tree, const TreePlace *place) noexcept nogil:
    # Split a leaf that has become too large at that record. A tree that grows at one end leaves full leaves behind.
    cdef TreeChild *child = place.path[place.depth]
    cdef PackShape shape = tree.shape
    cdef char *pack = leaf_pack(child.node)
    cdef size_t count = pack_count(pack), kept = 1, span
    cdef TreeChild sibling
    cdef TreeSum left
    if place.index == count - 1 and place_is_at_edge(place, True):
        kept = count - 1
    elif place.index or not place_is_at_edge(place, False):
        while kept < count - 1 and 2 * pack_span(pack, shape, 0, kept + 1) <= child.node.size:
            kept += 1
    span = pack_span(pack, shape, kept, count)
    sibling.node = leaf_new(tree.forest, shape, span)
    pack_extend(leaf_pack(sibling.node), shape, pack, kept, count)
    sibling.node.size += span
    leaf_seal(tree.forest, sibling.node)
    pack_splice(pack, shape, kept, count - kept, NULL)
    child.node.size -= span
    leaf_seal(tree.forest, leaf_resize(tree.forest, child, child.node.size))
    if 2 * kept < count:   # hash the records of the smaller part only
        leaf_sum(child.node, shape, 0, kept, &left)
        sibling.prefix, sibling.sum, child.sum = node_prefix(sibling.node, shape), child.sum, left
        sum_subtract(&sibling.sum, &left)
        child_measure(&sibling, shape)
    else:
        sibling = child_of(sibling.node, shape)
        sum_subtract(&child.sum, &sibling.sum)
        child_measure(child, shape)
    place_adopt(tree, place, sibling)


cdef inline size_t node_size_max(const TreeNode *node) noexcept nogil:
    return <size_t>TREE_FANOUT if node.height else <size_t>LEAF_BYTES_MAX


cdef bint inner_join(const Tree *tree, TreeNode *parent, TreeChild *left) noexcept nogil:
    # Join a child and the next one, if some room is left then, and return whether they were joined.
    cdef TreeChild *right = left + 1
    cdef size_t size = left.node.size + right.node.size
    cdef Forest *f = tree.forest
    cdef TreeNode *node
    if 4 * size > 3 * node_size_max(left.node):
        return False
    if not left.node.height:
        leaf_verify(f, tree.shape, left)
        leaf_verify(f, tree.shape, right)
    node = child_own(f, left)
    child_own(f, right)   # its references to children and blobs move
    if node.height:
        node = inner_resize(f, left, size)
        memcpy(node_children(node) + node.size, node_children(right.node), right.node.size * sizeof(TreeChild))
        node.size = size
    else:
        node = leaf_resize(f, left, size - sizeof(PackEnd))
        pack_extend(leaf_pack(node), tree.shape, leaf_pack(right.node), 0, right.sum.count)
        node.size = size - sizeof(PackEnd)
        leaf_seal(f, node)
    sum_add(&left.sum, &right.sum)
    forest_release(f, right.node, right.node.room)
    inner_delete(parent, right)
    return True


cdef void place_mend(const Tree *tree, const TreePlace *place) noexcept nogil:
    # Join the small nodes of a path that is not shared, and remove roots with one child.
    cdef TreeChild *child
    cdef TreeNode *parent
    cdef TreeChild old
    cdef size_t depth = place.depth
    if tree.root.node == NULL:
        return
    while depth:
        child, parent = place.path[depth], place.path[depth - 1].node
        depth -= 1
        if 4 * child.node.size <= node_size_max(child.node):
            if child == node_children(parent) or not inner_join(tree, parent, child - 1):
                if child + 1 != node_children(parent) + parent.size:
                    inner_join(tree, parent, child)
        if parent.room > inner_room(parent.size) + INNER_STEP * sizeof(TreeChild):
            inner_resize(tree.forest, place.path[depth], parent.size)
    while tree.root.node.height and tree.root.node.size == 1:
        old = tree.root[0]
        tree.root[0] = node_children(old.node)[0]
        tree.root.node.refs += 1
        child_drop(tree.forest, &old)
        forest_sweep(tree.forest, 1)   # that very node, if it is garbage: its child must not look shared
    if not tree_is_long(tree) and tree.root.node.refs == 1:
        child = node_children(tree.root.node) if tree.root.node.height else tree.root
        leaf_fit(tree.forest, child)
        if tree.root.node.height:
            leaf_fit(tree.forest, child + tree.root.node.size - 1)


cdef inline bint tree_is_long(const Tree *tree) noexcept nogil:
    return tree.root.node.height > 1 or (tree.root.node.height == 1 and tree.root.node.size >= QUEUE_LEAVES)


cdef inline void leaf_fit(Forest *f, TreeChild *child) noexcept nogil:
    # Take from a leaf the room that it had as an outer one of a long tree.
    if child.node.refs == 1 and child.node.size + LEAF_SLACK_MAX < child.node.room:
        leaf_resize(f, child, child.node.size)


cdef inline bint place_is_outer(const Tree *tree, const TreePlace *place) noexcept nogil:
    # Whether its leaf is one of the two outer ones of a long tree. A queue changes these, so they keep their full size.
    return tree_is_long(tree) and (place_is_at_edge(place, False) or place_is_at_edge(place, True))


cdef void place_splice(const Tree *tree, TreePlace *place, size_t removed, const TreeRecord *new) noexcept nogil:
    # Replace records of a verified leaf with one, or with none if it is NULL. The leaf does not become empty.
    cdef Forest *f = tree.forest
    cdef PackShape shape = tree.shape
    cdef TreeSum gone, added
    cdef PackRecord record
    cdef TreeChild *child
    cdef TreeNode *leaf
    cdef size_t size
    memset(&gone, 0, sizeof(gone))
    memset(&added, 0, sizeof(added))
    if tree.root.node == NULL:
        tree.root.node = leaf_new(f, shape, 0)
    place_own(f, place, place.depth + 1)
    child = place.path[place.depth]
    leaf, size = child.node, child.node.size
    expect(place.index + removed <= child.sum.count, b"tree: removed records lie in one leaf")
    if removed:
        leaf_sum(leaf, shape, place.index, place.index + removed, &gone)
        size -= pack_span(leaf_pack(leaf), shape, place.index, place.index + removed)
        if gone.longest > LEAF_TEXT_MAX:
            leaf_drop_blobs(f, leaf, place.index, place.index + removed)
    if new != NULL:
        record = new.record
        added.count, added.digest = 1, record_digest(&record, new.member_hash, new.value_hash)
        added.bytes = added.longest = record.member.size + record.value.size
        if record.member.size > LEAF_TEXT_MAX:
            record.blobs[0] = blob_new(f, record.member, new.member_hash)
        if record.value.size > LEAF_TEXT_MAX:
            record.blobs[1] = blob_new(f, record.value, new.value_hash)
        size += pack_needs(shape, &record)
        if sizeof(TreeNode) + size > leaf.room:
            leaf = leaf_resize(f, child, u64_max(size, LEAF_BYTES_MAX) if place_is_outer(tree, place) else size)
    pack_splice(leaf_pack(leaf), shape, place.index, removed, &record if new != NULL else NULL)
    leaf.size = size
    place_account(tree, place, place.depth + 1, &gone, &added)
    if size > LEAF_BYTES_MAX and new != NULL:
        place_split(tree, place)
        return
    if size + LEAF_SLACK_MAX < leaf.room and not place_is_outer(tree, place):
        leaf = leaf_resize(f, child, size)
    leaf_seal(f, leaf)
    if new != NULL and gone.bytes > added.bytes and 4 * size <= LEAF_BYTES_MAX:   # a shorter record took its place
        place_mend(tree, place)


cdef void place_update(const Tree *tree, TreePlace *place, const TreeRecord *new) noexcept nogil:
    # Give the member at a place in the order of hashes another value or score. If the size stays, so does all else.
    cdef const PackRecord *record = &new.record
    cdef PackRecord old
    cdef uint64_t digest
    cdef char *pack
    cdef size_t depth
    place_own(tree.forest, place, place.depth + 1)
    pack = leaf_pack(place.path[place.depth].node)
    pack_read(pack, tree.shape, place.index, &old)
    if old.value.size != record.value.size or old.blobs[1] != NULL:
        place_splice(tree, place, 1, new)
        return
    digest = record_digest(record, new.member_hash, new.value_hash) - record_digest(
        &old, new.member_hash, xxh3(old.value.at, old.value.size, 0) if old.value.size else 0)
    if tree.shape.scored:
        memcpy(pack_strings(pack, tree.shape) + pack_start(pack, place.index), &record.score, sizeof(double))
    elif old.value.size:
        memcpy(<char *>old.value.at, record.value.at, old.value.size)
    for depth in range(place.depth + 1):
        place.path[depth].sum.digest += digest
    leaf_seal(tree.forest, place.path[place.depth].node)


cdef uint64_t place_cut(const Tree *tree, TreePlace *place, uint64_t most) noexcept nogil:
    # Remove records from a place on: the largest subtree that begins there, or else a part of the verified leaf.
    # Return how many they were: at least one, at most `most`. The path then ends at the lowest node that has shrunk.
    cdef size_t depth = place.depth
    cdef TreeSum gone, added
    if place.index or place.path[depth].sum.count > most:
        most = u64_min(most, place.path[depth].sum.count - place.index)
        expect(most > 0, b"tree: a rank has a record, unless the counts are corrupt")
        place_splice(tree, place, most, NULL)
        return most
    while depth and place.path[depth] == node_children(place.path[depth - 1].node):
        if place.path[depth - 1].sum.count > most:
            break
        depth -= 1
    if depth < place.depth:
        inner_verify(tree.forest, place.path[depth])
    place_own(tree.forest, place, depth)
    gone = place.path[depth].sum
    child_drop(tree.forest, place.path[depth])
    if depth == 0:
        memset(tree.root, 0, sizeof(TreeChild))
        return gone.count
    inner_delete(place.path[depth - 1].node, place.path[depth])
    memset(&added, 0, sizeof(added))
    place_account(tree, place, depth, &gone, &added)
    place.depth = depth - 1
    return gone.count


cdef inline void place_remove(const Tree *tree, TreePlace *place) noexcept nogil:
    # Remove a record of a verified leaf.
    if place.path[place.depth].sum.count > 1:
        place_splice(tree, place, 1, NULL)
        if 4 * place.path[place.depth].node.size > LEAF_BYTES_MAX:
            return
    else:
        place_cut(tree, place, 1)
    place_mend(tree, place)


cdef void tree_mend(const Tree *tree, uint64_t rank) noexcept nogil:
    cdef TreePlace place
    if tree.root.node != NULL:
        tree_descend(tree, rank, &place)
        place_own(tree.forest, &place, place.depth)
        place_mend(tree, &place)


cdef void tree_remove(const Tree *tree, uint64_t first, uint64_t end) noexcept nogil:
    # Remove a range of ranks, in at most about 2 * TREE_FANOUT steps for each level. Nodes are joined only at the end:
    # otherwise whole subtrees would move to the node at the edge, to be removed child by child.
    cdef TreePlace place
    if end - first == 1:
        tree_locate(tree, first, &place)
        place_remove(tree, &place)
    elif first < end:
        while first < end:
            tree_locate(tree, first, &place)
            end -= place_cut(tree, &place, end - first)
        tree_mend(tree, first)
        tree_mend(tree, u64_max(first, 1) - 1)


cdef bint tree_put(const Tree *tree, PackKey key, const TreeRecord *new) noexcept nogil:
    # Add a record or replace the one with its key, and return whether it is new.
    cdef TreePlace place
    cdef bint found = tree_search(tree, &key, &place)
    place_splice(tree, &place, found, new)
    return not found


cdef bint tree_append(const Tree *tree, PackKey key, const TreeRecord *new) noexcept nogil:
    # Add a record if its key comes after all others, and return whether it does.
    cdef TreePlace place
    tree_locate(tree, tree.root.sum.count, &place)
    if place.index and pack_compare(place_pack(&place), tree.shape, place.index - 1, &key) >= 0:
        return False
    place_splice(tree, &place, 0, new)
    return True


cdef bint tree_delete(const Tree *tree, PackKey key) noexcept nogil:
    # Remove the record with a key, and return whether there was one.
    cdef TreePlace place
    if not tree_search(tree, &key, &place):
        return False
    place_remove(tree, &place)
    return True
