# Expiry. A key whose deadline the log time has reached is hidden at once, and removed later, a few in each step.
#
# Keys by deadline: a B+ tree of expiries (deadline, hash of the key) that counts the expiries below each child. It
# finds the earliest key, and the number of keys that have expired at a given time, without a scan.
#
# 1. All leaves have the same depth. No node except for the root has fewer than EXPIRY_MIN items.
# 2. The items are in order, within a leaf and over all leaves from left to right. Some may be equal: a client that
#    chooses its keys can make their hashes equal.
# 3. In an inner node counts[i] is the number of items below children[i], and items[i] is the first of them. So the last
#    child whose first item is not above an item has it, if any child has.
#
# No step costs more than the depth times EXPIRY_MAX, so neither a jump of the time nor growth causes a pause.

cdef enum:
    EXPIRY_MAX = 64  # per node
    EXPIRY_MIN = 16

cdef struct Expiry:
    uint64_t deadline  # ms
    uint64_t hash      # of the key

# A leaf. An inner node begins with the same fields.
cdef struct ExpiryNode:
    uint32_t used             # number of items
    bint leaf                 # there is no node below
    Expiry items[EXPIRY_MAX]  # in order

cdef struct ExpiryInner:
    ExpiryNode node                   # the fields that a leaf has, too
    uint64_t counts[EXPIRY_MAX]       # items below each child
    ExpiryNode *children[EXPIRY_MAX]  # child i begins at items[i]

# What one step may still remove.
cdef struct Removal:
    uint64_t keys  # at most this many, or fields
    int64_t bytes  # while this is above 0


# The tree.
cdef inline ExpiryInner *expiry_inner(const ExpiryNode *node) noexcept nogil:
    return <ExpiryInner *>node


cdef inline bint expiry_before(const Expiry *a, const Expiry *b) noexcept nogil:
    return a.deadline < b.deadline or (a.deadline == b.deadline and a.hash < b.hash)


cdef inline bint expiry_same(const Expiry *a, const Expiry *b) noexcept nogil:
    return a.deadline == b.deadline and a.hash == b.hash


cdef inline uint32_t expiry_lower(const ExpiryNode *node, const Expiry *item) noexcept nogil:
    # Return how many items of the node are below this one.
    cdef uint32_t low = 0, high = node.used, middle
    while low < high:
        middle = (low + high) // 2
        if expiry_before(&node.items[middle], item):
            low = middle + 1
        else:
            high = middle
    return low


cdef inline uint32_t expiry_upper(const ExpiryNode *node, const Expiry *item) noexcept nogil:
    # Return how many items of the node are not above this one.
    cdef uint32_t low = 0, high = node.used, middle
    while low < high:
        middle = (low + high) // 2
        if expiry_before(item, &node.items[middle]):
            high = middle
        else:
            low = middle + 1
    return low


cdef inline uint32_t expiry_child(const ExpiryNode *node, const Expiry *item) noexcept nogil:
    # Return the index of the child that has this item, or where it belongs.
    cdef uint32_t at = expiry_upper(node, item)
    return at - 1 if at else 0


cdef ExpiryNode *expiry_new(bint leaf) noexcept nogil:
    cdef ExpiryNode *node = <ExpiryNode *>memory_resize(NULL, sizeof(ExpiryNode) if leaf else sizeof(ExpiryInner))
    node.used = 0
    node.leaf = leaf
    return node


cdef void expiry_copy(
    ExpiryNode *to, uint32_t to_at, const ExpiryNode *source, uint32_t at, uint32_t count
) noexcept nogil:
    memmove(&to.items[to_at], &source.items[at], count * sizeof(Expiry))
    if not to.leaf:
        memmove(&expiry_inner(to).counts[to_at], &expiry_inner(source).counts[at], count * sizeof(uint64_t))
        memmove(&expiry_inner(to).children[to_at], &expiry_inner(source).children[at], count * sizeof(ExpiryNode *))


cdef uint64_t expiry_total(const ExpiryNode *node) noexcept nogil:
    cdef uint64_t total = 0
    cdef uint32_t i
    if node == NULL or node.leaf:
        return node.used if node != NULL else 0
    for i in range(node.used):
        total += expiry_inner(node).counts[i]
    return total


cdef void expiry_split(ExpiryNode *parent, uint32_t i) noexcept nogil:
    # Split the full child i into two. Deadlines often come in order, so the last child keeps more: it grows no further.
    cdef ExpiryNode *left = expiry_inner(parent).children[i]
    cdef ExpiryNode *right = expiry_new(left.leaf)
    cdef uint32_t at = EXPIRY_MAX // 2 if i + 1 < parent.used else EXPIRY_MAX - EXPIRY_MIN
    right.used = left.used - at
    expiry_copy(right, 0, left, at, right.used)
    left.used = at
    expiry_copy(parent, i + 2, parent, i + 1, parent.used - i - 1)
    parent.used += 1
    parent.items[i + 1] = right.items[0]
    expiry_inner(parent).children[i + 1] = right
    expiry_inner(parent).counts[i + 1] = expiry_total(right)
    expiry_inner(parent).counts[i] -= expiry_inner(parent).counts[i + 1]


cdef void expiry_fill(ExpiryNode *parent, uint32_t i) noexcept nogil:
    # Move items to child i from its neighbour, or merge the two.
    cdef uint32_t count, at
    cdef ExpiryNode *left
    cdef ExpiryNode *right
    if i + 1 == parent.used:
        i -= 1
    left, right = expiry_inner(parent).children[i], expiry_inner(parent).children[i + 1]
    if left.used + right.used <= EXPIRY_MAX:
        expiry_copy(left, left.used, right, 0, right.used)
        left.used += right.used
        expiry_inner(parent).counts[i] += expiry_inner(parent).counts[i + 1]
        expiry_copy(parent, i + 1, parent, i + 2, parent.used - i - 2)
        parent.used -= 1
        free(right)
        return
    if left.used < right.used:
        count = (right.used - left.used) // 2
        expiry_copy(left, left.used, right, 0, count)
        left.used += count
        right.used -= count
        expiry_copy(right, 0, right, count, right.used)
    else:
        at = (left.used + right.used) // 2
        count = left.used - at
        expiry_copy(right, count, right, 0, right.used)
        expiry_copy(right, 0, left, at, count)
        left.used = at
        right.used += count
    parent.items[i + 1] = right.items[0]
    expiry_inner(parent).counts[i] = expiry_total(left)
    expiry_inner(parent).counts[i + 1] = expiry_total(right)


cdef void expiry_add(ExpiryNode **root, const Expiry *item) noexcept nogil:
    # Add an item.
    cdef ExpiryNode *node = root[0]
    cdef uint32_t at
    if node == NULL:
        node = root[0] = expiry_new(True)
    elif node.used == EXPIRY_MAX:
        root[0] = expiry_new(False)
        root[0].used = 1
        root[0].items[0] = node.items[0]
        expiry_inner(root[0]).children[0] = node
        expiry_inner(root[0]).counts[0] = expiry_total(node)
        expiry_split(root[0], 0)
        node = root[0]
    while not node.leaf:
        at = expiry_child(node, item)
        if expiry_inner(node).children[at].used == EXPIRY_MAX:
            expiry_split(node, at)
            at = expiry_child(node, item)
        if expiry_before(item, &node.items[at]):
            node.items[at] = item[0]
        expiry_inner(node).counts[at] += 1
        node = expiry_inner(node).children[at]
    at = expiry_lower(node, item)
    expiry_copy(node, at + 1, node, at, node.used - at)
    node.items[at] = item[0]
    node.used += 1


cdef void expiry_take(ExpiryNode *node, const Expiry *item) noexcept nogil:
    # Remove an item from this node, which has more than EXPIRY_MIN items or is the root.
    cdef uint32_t at
    if node.leaf:
        at = expiry_lower(node, item)
        expect(at < node.used and expiry_same(&node.items[at], item), b"expiry tree: a removed item must exist")
        node.used -= 1
        expiry_copy(node, at, node, at + 1, node.used - at)
        return
    at = expiry_child(node, item)
    if expiry_inner(node).children[at].used <= EXPIRY_MIN:
        expiry_fill(node, at)
        at = expiry_child(node, item)
    expiry_inner(node).counts[at] -= 1
    expiry_take(expiry_inner(node).children[at], item)
    node.items[at] = expiry_inner(node).children[at].items[0]


cdef void expiry_remove(ExpiryNode **root, const Expiry *item) noexcept nogil:
    # Remove an item that the tree has, or one of several equal ones.
    cdef ExpiryNode *node
    expiry_take(root[0], item)
    while not root[0].leaf and root[0].used == 1:
        node = root[0]
        root[0] = expiry_inner(node).children[0]
        free(node)
    if not root[0].used:
        free(root[0])
        root[0] = NULL


cdef Expiry *expiry_first(ExpiryNode *root) noexcept nogil:
    # Return the earliest item, or NULL if the tree is empty.
    if root == NULL:
        return NULL
    while not root.leaf:
        root = expiry_inner(root).children[0]
    return &root.items[0]


cdef const Expiry *expiry_at(const ExpiryNode *node, uint64_t rank) noexcept nogil:
    # Return the item with that rank, which the tree has.
    cdef uint32_t at
    while not node.leaf:
        at = 0
        while at + 1 < node.used and rank >= expiry_inner(node).counts[at]:
            rank -= expiry_inner(node).counts[at]
            at += 1
        node = expiry_inner(node).children[at]
    return &node.items[u64_min(rank, node.used - 1)]


cdef uint64_t expiry_count(const ExpiryNode *node, uint64_t time_ms) noexcept nogil:
    # Return how many items have expired at this time.
    cdef uint64_t total = 0
    cdef uint32_t at, i
    cdef Expiry item
    item.deadline = time_ms
    item.hash = <uint64_t>-1
    if node == NULL:
        return 0
    while not node.leaf:
        at = expiry_child(node, &item)
        for i in range(at):
            total += expiry_inner(node).counts[i]
        node = expiry_inner(node).children[at]
    return total + expiry_upper(node, &item)


cdef bint expiry_has(const ExpiryNode *node, const Expiry *item) noexcept nogil:
    cdef uint32_t at
    if node == NULL:
        return False
    while not node.leaf:
        node = expiry_inner(node).children[expiry_child(node, item)]
    at = expiry_lower(node, item)
    return at < node.used and expiry_same(&node.items[at], item)


cdef void expiry_free_leaf(ExpiryNode **root) noexcept nogil:
    # Free one leaf of a tree that is no longer used, and its parent once that is empty.
    cdef ExpiryNode *node = root[0]
    cdef ExpiryNode *parent = NULL
    while not node.leaf and node.used:
        parent = node
        node = expiry_inner(node).children[node.used - 1]
    free(node)
    if parent == NULL:
        root[0] = NULL
    else:
        parent.used -= 1


cdef uint64_t expiry_check(ExpiryNode *node, Expiry *high) noexcept nogil:
    # Check the invariants below this node, whose items are not above `high` (NULL: no bound). Return their number.
    cdef uint64_t total = 0, below
    cdef uint32_t i
    cdef ExpiryNode *child
    if node.leaf:
        for i in range(node.used):
            expect(not i or not expiry_before(&node.items[i], &node.items[i - 1]), b"expiry tree: items must ascend")
            expect(high == NULL or not expiry_before(high, &node.items[i]), b"expiry tree: leaves must be sorted")
        return node.used
    for i in range(node.used):
        child = expiry_inner(node).children[i]
        expect(child.leaf == expiry_inner(node).children[0].leaf, b"expiry tree: leaves must have equal depth")
        expect(child.used >= EXPIRY_MIN, b"expiry tree: a node must have its minimum size")
        expect(expiry_same(&child.items[0], &node.items[i]), b"expiry tree: a node must list each child's first")
        below = expiry_check(child, &node.items[i + 1] if i + 1 < node.used else high)
        expect(below == expiry_inner(node).counts[i], b"expiry tree: a count must equal the size of its subtree")
        total += below
    return total


# The deadlines of a store.
cdef void db_update_expiry(Store *s, uint64_t hash, uint64_t before, uint64_t deadline) noexcept nogil:
    # Update the tree after the deadline of an entry has changed; 0 means none.
    cdef Expiry item
    cdef Expiry *first
    if deadline == before or s.shared.fault != NULL:
        return
    item.hash = hash
    if before:
        item.deadline = before
        expiry_remove(&s.expiry, &item)
        s.expiring -= 1
        db_account(s, 0, DUE_BYTES)
    if deadline:
        item.deadline = deadline
        expiry_add(&s.expiry, &item)
        s.expiring += 1
        db_account(s, DUE_BYTES, 0)
    first = expiry_first(s.expiry)
    s.next_deadline = first.deadline if first != NULL else 0


cdef inline uint64_t db_expired_count(Store *s, uint64_t time_ms) noexcept nogil:
    # Return how many entries have expired at this time, including hidden ones.
    return expiry_count(s.expiry, time_ms) if s.next_deadline <= time_ms else 0


cdef inline uint64_t db_expiring(Store *s) noexcept nogil:
    # Return the number of visible keys with a deadline.
    return s.expiring - db_expired_count(s, s.shared.time_ms)


cdef Slot *db_earlier_expired(const Store *s, Slot *one, Slot *other, const Expiry *item) noexcept nogil:
    # Return `other` if its entry has this item, and a lower key than that of `one` (NULL: none), else `one`.
    cdef const Entry *entry = slot_entry(other[0])
    cdef const Entry *first
    if (
        entry == NULL or (other[0] ^ item.hash) >> SLOT_HASH_AT or db_deadline_of(entry) != item.deadline
        or db_hash_of(s, entry) != item.hash
    ):
        return one
    if one == NULL:
        return other
    first = slot_entry(one[0])
    return other if keys_compare(db_key(entry), db_key_size(entry), db_key(first), db_key_size(first)) < 0 else one


cdef Slot *db_expired_slot(const Store *s, const Expiry *item) noexcept nogil:
    # Return the slot of the entry with this item, or of several that of the lowest key. It exists unless the memory is
    # corrupt.
    cdef Slot *found = NULL
    cdef size_t at = item.hash & s.mask, _
    while s.slots[at]:
        found = db_earlier_expired(s, found, &s.slots[at], item)
        at = (at + 1) & s.mask
    at = item.hash & s.old_mask
    for _ in range(s.old_left):   # as in db_old_slot
        if at >= s.old_left:
            at = 0
        if not s.old[at]:
            break
        found = db_earlier_expired(s, found, &s.old[at], item)
        at += 1
    return found


cdef inline bint db_has_expired(const Store *s) noexcept nogil:
    return s.next_deadline and s.next_deadline <= s.shared.time_ms


cdef void db_remove_expired(Store *s, Removal *left) noexcept nogil:
    # Remove expired keys, up to the budget of this step.
    cdef uint64_t until_ms = cluster_removable_ms(&s.shared.cluster, s.shared.time_ms)
    cdef const Expiry *item
    cdef Slot *slot
    while left.keys and left.bytes > 0 and 0 < s.next_deadline <= until_ms:
        item = expiry_first(s.expiry)
        slot = db_expired_slot(s, item)
        if slot == NULL:
            db_blame(s.shared, FAULT_DEADLINE, s, NULL, -1)
            return
        db_drop_expired(s, slot, item.hash, left)


cdef void db_drop_expired(Store *s, Slot *slot, uint64_t hash, Removal *left) noexcept nogil:
    cdef const Entry *entry = slot_entry(slot[0])
    cdef uint64_t size = db_key_size(entry) + entry.value_size
    if s.shared.feed.is_on:
        db_report_replaced(s, entry)
    if entry_due(entry) and db_key_deadline(s, entry) != db_deadline_of(entry):
        s.shared.fields_gone += entry_trees(entry).roots[TREE_MAIN].sum.count
    db_remove(s, slot, hash)
    left.keys -= 1
    left.bytes -= <int64_t>size
    s.shared.work.removed += 1
    s.shared.work.bytes += size


cdef inline void db_step(Store *s) noexcept nogil:
    # Run with each write for each store that it adds to. It removes more keys than one write can give a deadline.
    cdef Removal left
    if db_has_expired(s):
        left.keys, left.bytes = REMOVED_KEYS_EACH, REMOVED_BYTES
        db_remove_expired(s, &left)


cdef uint64_t db_expire(Databases *all, uint64_t time_ms) noexcept nogil:
    # Begin a log entry: hide every key whose deadline is at or before `time_ms`, and remove the first of them. Return
    # how many it has hidden.
    cdef uint64_t before = all.shared.time_ms, hidden = 0
    cdef uint32_t left = all.used
    cdef Removal removal
    cdef Store *s
    removal.keys, removal.bytes = REMOVED_KEYS, REMOVED_BYTES
    all.shared.time_ms = u64_max(before, time_ms)
    while left:
        s = db_next(all, &left)
        if db_has_expired(s):
            hidden += expiry_count(s.expiry, all.shared.time_ms) - expiry_count(s.expiry, before)
            db_remove_expired(s, &removal)
    if all.shared.blocks.deferred != NULL:
        blocks_release(&all.shared.blocks, RELEASED_BYTES)
    if DEBUGGING:
        all.checks += 1
        if all.checks % 64 == 0:
            db_check_all(all, 4096)
    return hidden


cdef inline bint db_frees_soon(Databases *all) noexcept nogil:
    # Whether there are expired keys or fields that the next log entries remove.
    return 0 < db_next_deadline(all) <= cluster_removable_ms(&all.shared.cluster, all.shared.time_ms)


cdef bint db_has_due_fields(Databases *all, uint64_t time_ms) noexcept nogil:
    cdef uint32_t left = all.used
    cdef const Store *s
    while left:
        s = db_next(all, &left)
        if 0 < s.next_field <= time_ms:
            return True
    return False


cdef uint64_t db_next_deadline(Databases *all) noexcept nogil:
    # Return the earliest deadline of a key or a field, or 0.
    cdef uint64_t before = <uint64_t>-1   # less 1, so that 0 is the latest
    cdef uint32_t left = all.used
    cdef const Store *s
    while left:
        s = db_next(all, &left)
        before = u64_min(before, u64_min(s.next_deadline - 1, s.next_field - 1))
    return before + 1
