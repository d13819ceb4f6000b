# Collections without a store, for tests. CollectionProbe has the methods of codec/collection.py.

cimport cython


cdef inline Text text_in(bytes data):
    return text_of(data, len(data))


cdef bytes bytes_in(Text text):
    return text.at[:text.size] if text.size else b""


cdef tuple cursor_record(const Cursor *cur):
    return bytes_in(cur.member), bytes_in(cur.value), cur.score


cdef int node_check(const TreeChild *child, PackShape shape, size_t height, dict nodes) except -1:
    # Assert the invariants of a subtree, and note the bytes of its blocks by their addresses.
    cdef const TreeNode *node = child.node
    cdef TreeChild computed = child_of(child.node, shape)
    cdef PackRecord record
    cdef size_t i, j
    assert node.refs > 0 and node.height == height, "all leaves have the same depth"
    assert memcmp(&computed, child, sizeof(TreeChild)) == 0, "a parent has the totals and the prefix of its child"
    assert child.sum.count > 0, "no node is empty"
    nodes[<size_t>node] = node.room
    if height:
        assert node.size <= TREE_FANOUT and inner_room(node.size) <= node.room
        for i in range(node.size):
            node_check(&node_children(node)[i], shape, height - 1, nodes)
        return 0
    assert sizeof(TreeNode) + node.size <= node.room <= u64_max(node.size + LEAF_SLACK_MAX, leaf_room(LEAF_BYTES_MAX))
    assert node.size <= 2 * LEAF_BYTES_MAX and pack_is_framed(leaf_pack(node), shape, node.size, True)
    assert node.check == leaf_checksum(leaf_pack(node), node.size), "a leaf is sealed"
    for i in range(child.sum.count):
        pack_read(leaf_pack(node), shape, i, &record)
        for j in range(2):
            assert (record.blobs[j] != NULL) == ((record.value if j else record.member).size > LEAF_TEXT_MAX)
            if record.blobs[j] != NULL:
                nodes[<size_t>record.blobs[j]] = sizeof(Blob) + record.blobs[j].size
    return 0


cdef class ForestProbe:
    """The memory of some collections."""
    cdef Forest forest
    cdef Blocks blocks

    def __cinit__(self):
        self.forest.blocks = &self.blocks

    def __dealloc__(self):
        forest_free(&self.forest)
        blocks_release(&self.blocks, <size_t>-1)
        free(self.blocks.last)

    @property
    def held(self) -> int:
        """The bytes of all nodes and blobs, garbage included."""
        return self.forest.held

    @property
    def copied(self) -> int:
        """The bytes of shared nodes that changes have copied."""
        return self.forest.copied

    @property
    def hashed(self) -> int:
        """The bytes that this module has hashed."""
        return bytes_hashed

    def sweep(self, size: int) -> bool:
        """Free about that many bytes of garbage, and return whether some is left."""
        while size > 0 and forest_has_garbage(&self.forest):
            size -= forest_sweep(&self.forest, size)
        return forest_has_garbage(&self.forest)

    def new(self, kind: int, large: bool = False) -> CollectionProbe:
        """Return an empty collection."""
        cdef CollectionProbe probe = CollectionProbe(self)
        if large:
            coll_init_large(&probe.c, &self.forest, kind)
        else:
            coll_init(&probe.c, &self.forest, kind)
        return probe

    def checksum(self, data: bytes) -> int:
        """Return the checksum of a leaf with these bytes."""
        return leaf_checksum(data, len(data))

    def is_sound(self, value: bytes) -> bool:
        """Return whether bytes from outside may be the value of a collection."""
        return coll_is_sound(value, len(value))


@cython.no_gc_clear  # its forest must outlive it
cdef class CollectionProbe:
    """A collection of the compiled core."""
    cdef Collection c
    cdef ForestProbe owner
    cdef bytes opened  # the value that `c` may point into

    def __cinit__(self, owner: ForestProbe):
        self.owner = owner

    def __dealloc__(self):
        coll_close(&self.c)
        if self.c.trees != NULL:
            trees_drop(self.c.forest, self.c.trees)

    def blocks(self) -> dict[int, int]:
        """Assert the invariants of its trees, and return the bytes of their blocks by their addresses."""
        cdef dict nodes = {}
        cdef Tree tree
        for t in range(0 if coll_is_packed(&self.c) else 2):
            tree = coll_tree(&self.c, t)
            if tree.root.node != NULL:
                assert not tree.root.node.height or tree.root.node.size > 1, "a root has at least two children"
                node_check(tree.root, tree.shape, tree.root.node.height, nodes)
        return nodes

    @property
    def height(self):
        return 0 if coll_is_packed(&self.c) or not coll_count(&self.c) else self.c.trees.roots[TREE_MAIN].node.height

    @property
    def count(self):
        return coll_count(&self.c)

    @property
    def is_packed(self):
        return coll_is_packed(&self.c)

    @property
    def changed(self):
        return self.c.changed

    @changed.setter
    def changed(self, bint changed):
        self.c.changed = changed

    @property
    def damaged(self):
        return self.owner.forest.damaged

    @damaged.setter
    def damaged(self, bint damaged):
        self.owner.forest.damaged = damaged

    @property
    def total_bytes(self):
        return coll_total_bytes(&self.c)

    @property
    def longest(self):
        return coll_longest(&self.c)

    @property
    def memory(self):
        return coll_value_memory(coll_value(&self.c).at)

    def value(self):
        return bytes_in(coll_value(&self.c))

    def share(self):
        cdef CollectionProbe other = CollectionProbe(self.owner)
        cdef Trees *trees = trees_share(self.c.trees) if self.c.trees != NULL else NULL
        other.opened = self.value()
        coll_open(&other.c, self.c.forest, other.opened, len(other.opened), trees)
        return other

    def verify(self, position, bytes_max):
        return coll_verify(&self.c, position, bytes_max)

    def flip(self, n):
        coll_flip(&self.c, n)

    def miscount(self, rank, depth, int64_t by):
        """Corrupt the count of the node at that depth above a rank, and return the ranks below that node."""
        cdef Tree tree = coll_tree(&self.c, TREE_MAIN)
        cdef TreePlace place
        tree_descend(&tree, rank, &place)
        place.depth, place.index = depth, 0
        first = place_rank(self.c.forest, &place)
        below = range(first, first + place.path[place.depth].sum.count)
        place.path[place.depth].sum.count += by
        return below

    def bytes_of(self, first, end):
        return coll_bytes(&self.c, first, end)

    def walk(self, rank=0, reverse=False):
        cdef Cursor cur
        cdef bint more = rank >= 0 and coll_at(&self.c, rank, &cur)
        while more:
            yield cursor_record(&cur)
            more = cursor_previous(&cur) if reverse else cursor_next(&cur)

    def remove(self, first, end):
        coll_remove(&self.c, first, end)

    def get(self, member):
        cdef Text value
        return bytes_in(value) if map_get(&self.c, text_in(member), &value) else None

    def put(self, member, value=b""):
        return map_put(&self.c, text_in(member), text_in(value))

    def delete(self, member):
        if self.c.type == TYPE_ZSET:
            return zset_delete(&self.c, text_in(member))
        return map_delete(&self.c, text_in(member))

    def scan(self, position):
        cdef Cursor cur
        cdef bint more = coll_scan(&self.c, position, &cur)
        while more:
            yield cursor_position(&cur), cursor_record(&cur)
            more = cursor_next(&cur)

    def insert(self, rank, member):
        list_insert(&self.c, rank, text_in(member))

    def replace(self, rank, member):
        list_replace(&self.c, rank, text_in(member))

    def score_of(self, member):
        cdef double score = 0
        return score if zset_get(&self.c, text_in(member), &score) else None

    def put_score(self, member, score):
        return zset_put(&self.c, text_in(member), score)

    def rank(self, score, member):
        return zset_rank(&self.c, score, text_in(member))

    def rank_of_score(self, score, after=False):
        return zset_rank_of_score(&self.c, score, after)

    def ordered_count(self, t):
        return ordered_count(&self.c, t)

    def ordered_get(self, t, key):
        cdef Text value
        return bytes_in(value) if ordered_get(&self.c, t, text_in(key), &value) else None

    def ordered_put(self, t, key, value):
        return ordered_put(&self.c, t, text_in(key), text_in(value))

    def ordered_delete(self, t, key):
        return ordered_delete(&self.c, t, text_in(key))

    def ordered_rank(self, t, key):
        return ordered_rank(&self.c, t, text_in(key))

    def ordered_walk(self, t, rank=0, reverse=False):
        cdef Cursor cur
        cdef bint more = rank >= 0 and ordered_at(&self.c, t, rank, &cur)
        while more:
            yield cursor_record(&cur)
            more = cursor_previous(&cur) if reverse else cursor_next(&cur)

    def ordered_bytes(self, t, first, end):
        return ordered_bytes(&self.c, t, first, end)

    def ordered_remove(self, t, first, end):
        ordered_remove(&self.c, t, first, end)
