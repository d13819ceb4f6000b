# Expiry. A key whose deadline the log time has reached is hidden at once, and removed later, a few in each step.
#
# Keys by deadline: a B+ tree of marks (deadline, hash of the key) that counts the marks below each child. It finds the
# earliest key, and the number of keys due at a time, without a scan.
#
# 1. All leaves have the same depth. No node except for the root has fewer than DUE_MIN marks.
# 2. The marks are in order, within a leaf and over all leaves from left to right. Some may be equal: a client that
#    chooses its keys can make their hashes equal.
# 3. In an inner node counts[i] is the number of marks below children[i], and marks[i] is the first of them. So the last
#    child whose first mark is not above a mark has it, if any child has.
#
# No step costs more than the depth times DUE_MAX, so neither a jump of the time nor growth causes a pause.

cdef enum:
    DUE_MAX = 64  # per node
    DUE_MIN = 16

cdef struct Mark:
    uint64_t deadline  # ms
    uint64_t hash      # of the key

# A leaf. An inner node begins with the same fields.
cdef struct DueNode:
    uint32_t used        # number of marks
    bint leaf            # there is no node below
    Mark marks[DUE_MAX]  # in order

cdef struct DueInner:
    DueNode node                # the fields that a leaf has, too
    uint64_t counts[DUE_MAX]    # marks below each child
    DueNode *children[DUE_MAX]  # child i begins at marks[i]

# What one step may still remove.
cdef struct Removal:
    uint64_t keys  # as many of them
    int64_t bytes  # while this is above 0


# The tree.
cdef inline DueInner *due_inner(const DueNode *node) noexcept nogil:
    return <DueInner *>node


cdef inline bint due_before(const Mark *a, const Mark *b) noexcept nogil:
    return a.deadline < b.deadline or (a.deadline == b.deadline and a.hash < b.hash)


cdef inline bint due_same(const Mark *a, const Mark *b) noexcept nogil:
    return a.deadline == b.deadline and a.hash == b.hash


cdef inline uint32_t due_lower(const DueNode *node, const Mark *mark) noexcept nogil:
    # Return how many marks of the node are below this one.
    cdef uint32_t low = 0, high = node.used, middle
    while low < high:
        middle = (low + high) // 2
        if due_before(&node.marks[middle], mark):
            low = middle + 1
        else:
            high = middle
    return low


cdef inline uint32_t due_upper(const DueNode *node, const Mark *mark) noexcept nogil:
    # Return how many marks of the node are not above this one.
    cdef uint32_t low = 0, high = node.used, middle
    while low < high:
        middle = (low + high) // 2
        if due_before(mark, &node.marks[middle]):
            high = middle
        else:
            low = middle + 1
    return low


cdef inline uint32_t due_child(const DueNode *node, const Mark *mark) noexcept nogil:
    # Return the index of the child that has this mark, or where it belongs.
    cdef uint32_t at = due_upper(node, mark)
    return at - 1 if at else 0


cdef DueNode *due_new(bint leaf) noexcept nogil:
    cdef DueNode *node = <DueNode *>memory_resize(NULL, sizeof(DueNode) if leaf else sizeof(DueInner))
    node.used = 0
    node.leaf = leaf
    return node


cdef void due_copy(DueNode *to, uint32_t to_at, const DueNode *source, uint32_t at, uint32_t count) noexcept nogil:
    memmove(&to.marks[to_at], &source.marks[at], count * sizeof(Mark))
    if not to.leaf:
        memmove(&due_inner(to).counts[to_at], &due_inner(source).counts[at], count * sizeof(uint64_t))
        memmove(&due_inner(to).children[to_at], &due_inner(source).children[at], count * sizeof(DueNode *))


cdef uint64_t due_total(const DueNode *node) noexcept nogil:
    cdef uint64_t total = 0
    cdef uint32_t i
    if node == NULL or node.leaf:
        return node.used if node != NULL else 0
    for i in range(node.used):
        total += due_inner(node).counts[i]
    return total


cdef void due_split(DueNode *parent, uint32_t i) noexcept nogil:
    # Split the full child i into two. Deadlines often come in order, so the last child keeps more: it grows no further.
    cdef DueNode *left = due_inner(parent).children[i]
    cdef DueNode *right = due_new(left.leaf)
    cdef uint32_t at = DUE_MAX // 2 if i + 1 < parent.used else DUE_MAX - DUE_MIN
    right.used = left.used - at
    due_copy(right, 0, left, at, right.used)
    left.used = at
    due_copy(parent, i + 2, parent, i + 1, parent.used - i - 1)
    parent.used += 1
    parent.marks[i + 1] = right.marks[0]
    due_inner(parent).children[i + 1] = right
    due_inner(parent).counts[i + 1] = due_total(right)
    due_inner(parent).counts[i] -= due_inner(parent).counts[i + 1]


cdef void due_fill(DueNode *parent, uint32_t i) noexcept nogil:
    # Move marks to child i from its neighbour, or merge the two.
    cdef uint32_t count, at
    cdef DueNode *left
    cdef DueNode *right
    if i + 1 == parent.used:
        i -= 1
    left, right = due_inner(parent).children[i], due_inner(parent).children[i + 1]
    if left.used + right.used <= DUE_MAX:
        due_copy(left, left.used, right, 0, right.used)
        left.used += right.used
        due_inner(parent).counts[i] += due_inner(parent).counts[i + 1]
        due_copy(parent, i + 1, parent, i + 2, parent.used - i - 2)
        parent.used -= 1
        free(right)
        return
    if left.used < right.used:
        count = (right.used - left.used) // 2
        due_copy(left, left.used, right, 0, count)
        left.used += count
        right.used -= count
        due_copy(right, 0, right, count, right.used)
    else:
        at = (left.used + right.used) // 2
        count = left.used - at
        due_copy(right, count, right, 0, right.used)
        due_copy(right, 0, left, at, count)
        left.used = at
        right.used += count
    parent.marks[i + 1] = right.marks[0]
    due_inner(parent).counts[i] = due_total(left)
    due_inner(parent).counts[i + 1] = due_total(right)


cdef void due_add(DueNode **root, const Mark *mark) noexcept nogil:
    # Add a mark.
    cdef DueNode *node = root[0]
    cdef uint32_t at
    if node == NULL:
        node = root[0] = due_new(True)
    elif node.used == DUE_MAX:
        root[0] = due_new(False)
        root[0].used = 1
        root[0].marks[0] = node.marks[0]
        due_inner(root[0]).children[0] = node
        due_inner(root[0]).counts[0] = due_total(node)
        due_split(root[0], 0)
        node = root[0]
    while not node.leaf:
        at = due_child(node, mark)
        if due_inner(node).children[at].used == DUE_MAX:
            due_split(node, at)
            at = due_child(node, mark)
        if due_before(mark, &node.marks[at]):
            node.marks[at] = mark[0]
        due_inner(node).counts[at] += 1
        node = due_inner(node).children[at]
    at = due_lower(node, mark)
    due_copy(node, at + 1, node, at, node.used - at)
    node.marks[at] = mark[0]
    node.used += 1


cdef void due_take(DueNode *node, const Mark *mark) noexcept nogil:
    # Remove a mark from this node, which has more than DUE_MIN marks or is the root.
    cdef uint32_t at
    if node.leaf:
        at = due_lower(node, mark)
        expect(at < node.used and due_same(&node.marks[at], mark), b"a deadline is not among the deadlines")
        node.used -= 1
        due_copy(node, at, node, at + 1, node.used - at)
        return
    at = due_child(node, mark)
    if due_inner(node).children[at].used <= DUE_MIN:
        due_fill(node, at)
        at = due_child(node, mark)
    due_inner(node).counts[at] -= 1
    due_take(due_inner(node).children[at], mark)
    node.marks[at] = due_inner(node).children[at].marks[0]


cdef void due_remove(DueNode **root, const Mark *mark) noexcept nogil:
    # Remove a mark that the tree has, or one of several equal ones.
    cdef DueNode *node
    due_take(root[0], mark)
    while not root[0].leaf and root[0].used == 1:
        node = root[0]
        root[0] = due_inner(node).children[0]
        free(node)
    if not root[0].used:
        free(root[0])
        root[0] = NULL


cdef Mark *due_first(DueNode *root) noexcept nogil:
    # Return the earliest mark, or NULL if the tree is empty.
    if root == NULL:
        return NULL
    while not root.leaf:
        root = due_inner(root).children[0]
    return &root.marks[0]


cdef uint64_t due_count(const DueNode *node, uint64_t time_ms) noexcept nogil:
    # Return how many marks are due at this time.
    cdef uint64_t total = 0
    cdef uint32_t at, i
    cdef Mark mark
    mark.deadline = time_ms
    mark.hash = <uint64_t>-1
    if node == NULL:
        return 0
    while not node.leaf:
        at = due_child(node, &mark)
        for i in range(at):
            total += due_inner(node).counts[i]
        node = due_inner(node).children[at]
    return total + due_upper(node, &mark)


cdef bint due_has(const DueNode *node, const Mark *mark) noexcept nogil:
    cdef uint32_t at
    if node == NULL:
        return False
    while not node.leaf:
        node = due_inner(node).children[due_child(node, mark)]
    at = due_lower(node, mark)
    return at < node.used and due_same(&node.marks[at], mark)


cdef void due_free_leaf(DueNode **root) noexcept nogil:
    # Free one leaf of a tree that is no longer used, and its parent once that is empty.
    cdef DueNode *node = root[0]
    cdef DueNode *parent = NULL
    while not node.leaf and node.used:
        parent = node
        node = due_inner(node).children[node.used - 1]
    free(node)
    if parent == NULL:
        root[0] = NULL
    else:
        parent.used -= 1


cdef uint64_t due_check(DueNode *node, Mark *high) noexcept nogil:
    # Check the invariants below this node, whose marks are not above `high` (NULL: no bound). Return their number.
    cdef uint64_t total = 0, below
    cdef uint32_t i
    cdef DueNode *child
    if node.leaf:
        for i in range(node.used):
            expect(i == 0 or not due_before(&node.marks[i], &node.marks[i - 1]), b"deadlines: a leaf is out of order")
            expect(high == NULL or not due_before(high, &node.marks[i]), b"deadlines: a mark is in the wrong leaf")
        return node.used
    for i in range(node.used):
        child = due_inner(node).children[i]
        expect(child.leaf == due_inner(node).children[0].leaf, b"deadlines: leaves are not equally deep")
        expect(child.used >= DUE_MIN, b"deadlines: a node has too few marks")
        expect(due_same(&child.marks[0], &node.marks[i]), b"deadlines: a child begins elsewhere")
        below = due_check(child, &node.marks[i + 1] if i + 1 < node.used else high)
        expect(below == due_inner(node).counts[i], b"deadlines: a count is wrong")
        total += below
    return total


# The deadlines of a store.
cdef void db_mark(Store *s, uint64_t hash, uint64_t before, uint64_t deadline) noexcept nogil:
    # An entry has another deadline than before, or none.
    cdef Mark mark
    cdef Mark *first
    if deadline == before or s.shared.fault != NULL:
        return
    mark.hash = hash
    if before:
        mark.deadline = before
        due_remove(&s.dues, &mark)
        s.expiring -= 1
        db_weigh(s, 0, DUE_BYTES)
    if deadline:
        mark.deadline = deadline
        due_add(&s.dues, &mark)
        s.expiring += 1
        db_weigh(s, DUE_BYTES, 0)
    first = due_first(s.dues)
    s.next_deadline = first.deadline if first != NULL else 0


cdef inline uint64_t db_due_count(Store *s, uint64_t time_ms) noexcept nogil:
    # Return how many entries are due at this time, including hidden ones.
    return due_count(s.dues, time_ms) if s.next_deadline <= time_ms else 0


cdef inline uint64_t db_expiring(Store *s) noexcept nogil:
    # Return the number of visible keys with a deadline.
    return s.expiring - db_due_count(s, s.shared.time_ms)


cdef Slot *db_earlier_due(const Store *s, Slot *one, Slot *other, const Mark *mark) noexcept nogil:
    # Return `other` if its entry has this mark, and a lower key than that of `one` (NULL: none), else `one`.
    cdef const Entry *entry = slot_entry(other[0])
    cdef const Entry *first
    if (
        entry == NULL or (other[0] ^ mark.hash) >> SLOT_HASH_AT or db_deadline_of(entry) != mark.deadline
        or db_hash_of(s, entry) != mark.hash
    ):
        return one
    if one == NULL:
        return other
    first = slot_entry(one[0])
    return other if keys_compare(db_key(entry), db_key_size(entry), db_key(first), db_key_size(first)) < 0 else one


cdef Slot *db_due_slot(const Store *s, const Mark *mark) noexcept nogil:
    # Return the slot of the entry with this mark, or of several that of the lowest key. It exists unless the memory has
    # changed by itself.
    cdef Slot *found = NULL
    cdef size_t at = mark.hash & s.mask, _
    while s.slots[at]:
        found = db_earlier_due(s, found, &s.slots[at], mark)
        at = (at + 1) & s.mask
    at = mark.hash & s.old_mask
    for _ in range(s.old_left):   # as in db_old_slot
        if at >= s.old_left:
            at = 0
        if not s.old[at]:
            break
        found = db_earlier_due(s, found, &s.old[at], mark)
        at += 1
    return found


cdef inline bint db_has_due(const Store *s) noexcept nogil:
    return s.next_deadline and s.next_deadline <= s.shared.time_ms


cdef void db_remove_due(Store *s, Removal *left) noexcept nogil:
    # Remove keys that are due, as many as are left to this step.
    cdef const Mark *mark
    cdef const Entry *entry
    cdef Slot *slot
    cdef uint64_t size
    while left.keys and left.bytes > 0 and db_has_due(s):
        mark = due_first(s.dues)
        slot = db_due_slot(s, mark)
        if slot == NULL:
            db_blame(s.shared, FAULT_DEADLINE, s, NULL, -1)
            return
        entry = slot_entry(slot[0])
        size = db_key_size(entry) + entry.value_size
        db_remove(s, slot, mark.hash)
        left.keys -= 1
        left.bytes -= <int64_t>size
        s.shared.work.removed += 1
        s.shared.work.bytes += size


cdef inline void db_step(Store *s) noexcept nogil:
    # Run with each write for each store that it adds to. It removes more keys than one write can make due.
    cdef Removal left
    if db_has_due(s):
        left.keys, left.bytes = REMOVED_KEYS_EACH, REMOVED_BYTES
        db_remove_due(s, &left)


cdef uint64_t db_expire(Databases *all, uint64_t time_ms) noexcept nogil:
    # Begin a value: hide every key whose deadline is at or before `time_ms`, and remove the first of them. Return how
    # many it has hidden.
    cdef uint64_t before = all.shared.time_ms, hidden = 0
    cdef uint32_t left = all.used
    cdef Removal removal
    cdef Store *s
    removal.keys, removal.bytes = REMOVED_KEYS, REMOVED_BYTES
    all.shared.time_ms = u64_max(before, time_ms)
    while left:
        s = db_next(all, &left)
        if db_has_due(s):
            hidden += due_count(s.dues, all.shared.time_ms) - due_count(s.dues, before)
            db_remove_due(s, &removal)
    if all.shared.blocks.graves != NULL:
        blocks_bury(&all.shared.blocks, BURIED_BYTES)
    if DEBUGGING:
        all.checks += 1
        if all.checks % 64 == 0:
            db_check_all(all, 4096)
    return hidden


cdef uint64_t db_next_deadline(Databases *all) noexcept nogil:
    # Return the earliest deadline, or 0.
    cdef uint64_t next = 0, deadline
    cdef uint32_t left = all.used
    while left:
        deadline = db_next(all, &left).next_deadline
        if deadline and (not next or deadline < next):
            next = deadline
    return next
