# Prefetches slots and entries for a row of operations. In a large store each look-up is a cache miss, and these can
# overlap.

cdef enum:
    FDB_AHEAD_SLOTS = 8    # how many operations ahead to prefetch the slot
    FDB_AHEAD_ENTRIES = 4  # how many operations ahead to prefetch the entry
    FDB_AHEAD_ITEMS = 24   # how many items of one operation ahead to prefetch the slot; half as many for the entry

cdef extern from *:
    """
    #define db_prefetch(address) __builtin_prefetch(address, 1)
    """
    void db_prefetch(const void *address) noexcept nogil

cdef struct DbPrefetch:
    const char *next     # next operation or request whose slot to prefetch
    const char *end      # end of the row
    uint64_t hashes[16]  # of the keys whose slots were prefetched
    Store *stores[16]    # where they are
    uint32_t slots       # prefetched so far
    uint32_t entries     # prefetched so far


cdef inline void db_prefetch_slot(DbPrefetch *a, Store *s, const char *key, size_t size) noexcept nogil:
    a.hashes[a.slots & 15] = db_hash(s, key, size)
    a.stores[a.slots & 15] = s
    db_prefetch(&s.slots[a.hashes[a.slots & 15] & s.mask])
    a.slots += 1


cdef inline void db_prefetch_entry(DbPrefetch *a) noexcept nogil:
    cdef const char *entry
    cdef Store *s = a.stores[a.entries & 15]
    if a.entries == a.slots:
        return
    entry = <const char *>slot_entry(s.slots[a.hashes[a.entries & 15] & s.mask])
    db_prefetch(entry)
    db_prefetch(entry + 64)
    db_prefetch(entry + 128)
    a.entries += 1


cdef inline void db_prefetch_operation(Databases *all, DbPrefetch *a) noexcept nogil:
    cdef Item item
    if a.next >= a.end:
        return
    if db_op_count(a.next):
        db_item(a.next + OP_BYTES, &item)
        db_prefetch_slot(a, all.of[db_op_database(a.next)], item.key, item.key_size)
    a.next += db_op_size(a.next)


cdef void db_prefetch_begin(Databases *all, DbPrefetch *a, const char *first, const char *end) noexcept nogil:
    cdef int _
    a.next = first
    a.end = end
    a.slots = a.entries = 0
    for _ in range(FDB_AHEAD_SLOTS):
        db_prefetch_operation(all, a)
    for _ in range(FDB_AHEAD_ENTRIES):
        db_prefetch_entry(a)


cdef inline void db_prefetch_step(Databases *all, DbPrefetch *a) noexcept nogil:
    # Call this before each operation.
    db_prefetch_operation(all, a)
    db_prefetch_entry(a)


# Walks over the items of an operation, and prefetches for later ones if there are many.
cdef struct Items:
    const char *next  # the next item
    Store *store      # of the keys
    uint32_t left     # items whose slots are still to be prefetched, from `ahead.next` on
    DbPrefetch ahead  # of these


cdef void db_prefetch_item(Items *items) noexcept nogil:
    cdef Item item
    items.ahead.next = db_item(items.ahead.next, &item)
    items.left -= 1
    db_prefetch_slot(&items.ahead, items.store, item.key, item.key_size)
    if items.ahead.slots > FDB_AHEAD_ITEMS // 2:
        db_prefetch_entry(&items.ahead)


cdef inline void db_items(Items *items, Store *s, const char *first, uint32_t count) noexcept nogil:
    cdef int _
    items.next = items.ahead.next = first
    items.store = s
    items.left = count if count > FDB_AHEAD_ITEMS else 0
    items.ahead.slots = items.ahead.entries = 0
    for _ in range(FDB_AHEAD_ITEMS if items.left else 0):
        db_prefetch_item(items)


cdef inline void db_next_item(Items *items, Item *item) noexcept nogil:
    items.next = db_item(items.next, item)
    if items.left:
        db_prefetch_item(items)
