# Memory of the store. Returning memory takes long, because the system unmaps each page. So freeing a block of several
# pages is deferred: it is released step by step, a large one from its end. The allocator merges small blocks and would
# return all of their pages at once, so these are trimmed first, a few in each step. None of this is observable, so the
# reference does not have it.
#
# Entries and tables get, resize and free their blocks only here. Each allocation reuses a deferred block, or first
# releases twice its size of them. So they can't pile up, however many log entries are applied in one turn.
#
# In a *sparse* heap few blocks are left between long gaps, as after FLUSHALL. Freeing one joins two gaps, and the next
# allocation files the new gap among thousands of sizes, which takes glibc up to 80 us. So there a turn frees only a few
# more small blocks than it allocates, and the others wait.

cdef enum:
    LARGE_BYTES = 256 << 10
    SPARE_SHARE = 32           # a block of some pages that grows gets at most 1/SPARE_SHARE more than it needs
    RELEASED_BYTES = 4 << 20   # released in one step
    TRIMMED_BYTES = 256 << 10  # trimmed at once, as one block that the allocator makes of small free ones
    UNTRIMMED_BYTES = 4 << 20  # trimming begins when the small free blocks have this many bytes together
    TIDIED_BYTES = 2 << 20     # freed in one turn, of smaller blocks
    SPARSE_HEAP = 64 << 20     # bytes: a smaller heap has too few gaps to be sparse
    SPARSE_GAP = 2 << 10       # bytes of a sparse heap for each block, at least
    SPARSE_FREED = 48          # small blocks that a turn frees there
    SPARSE_SHARE = 16          # of the heap, the blocks that wait take at most this part

# From this size on most of a block consists of whole pages.
cdef size_t paged_bytes = u64_min(4 * page_bytes, LARGE_BYTES)

# The heap does not grow beyond this with an allocator that maps all of its memory.
cdef size_t first_heap_end = memory_heap_end()

# The header of a block whose release is deferred.
cdef struct Deferred:
    Deferred *next  # deferred before this one
    size_t size     # of the block

cdef struct Blocks:
    Deferred *deferred  # the newest one
    size_t bytes        # of all deferred blocks
    size_t owed         # bytes to release from them for small allocations, once that is worth a call
    size_t untrimmed    # about the bytes of freed small blocks whose pages are neither returned nor reused
    void *last          # a small block that is freed after the trim; NULL: no trim is in progress
    Deferred *trimmed   # large blocks without pages, made of the others
    size_t heap_end     # when the trim began
    size_t unsearched   # bytes that it may still find below that; 0: there are none, or it does not look
    size_t peak         # the most bytes that the stores have needed
    bint is_sparse      # as of the last turn
    int64_t freed       # small blocks in this turn if so, less the allocations
    Deferred *waiting   # small blocks that a later turn frees
    size_t waiting_count
    size_t waiting_bytes


cdef inline size_t blocks_room(size_t size) noexcept nogil:
    # Return the bytes of the smallest block that is large enough, so that a value can often grow in place.
    return ((size + BLOCK_HEAD + BLOCK_STEP - 1) & ~<size_t>(BLOCK_STEP - 1)) - BLOCK_HEAD


cdef void blocks_release(Blocks *b, size_t bytes) noexcept nogil:
    # Return this many bytes to the system.
    cdef Deferred *head
    while b.deferred != NULL and bytes:
        head = b.deferred
        if head.size > LARGE_BYTES and head.size - LARGE_BYTES > bytes:
            b.bytes -= bytes
            head.size -= bytes
            b.deferred = <Deferred *>memory_resize(head, head.size)
            return
        b.deferred = head.next
        b.bytes -= head.size
        bytes -= u64_min(bytes, head.size)
        if head.size < LARGE_BYTES:
            pages_give_back(head, head.size)
        free(head)


cdef inline void blocks_free(Blocks *b, void *block, size_t size) noexcept nogil:
    # Release a block of blocks_allocate.
    cdef Deferred *head = <Deferred *>block
    if size < paged_bytes:
        b.untrimmed += size
        if not b.is_sparse or not blocks_make_wait(b, head, size):
            free(block)
        return
    head.next = b.deferred
    head.size = size
    b.deferred = head
    b.bytes += size


cdef bint blocks_make_wait(Blocks *b, Deferred *block, size_t size) noexcept nogil:
    # Return whether a small block of a sparse heap is left to a later turn.
    b.freed += 1
    if block == NULL or b.freed <= SPARSE_FREED or b.waiting_bytes > b.peak // SPARSE_SHARE:
        return False
    block.next, block.size = b.waiting, size
    b.waiting, b.waiting_count, b.waiting_bytes = block, b.waiting_count + 1, b.waiting_bytes + size
    return True


cdef void blocks_free_waiting(Blocks *b, size_t count) noexcept nogil:
    cdef Deferred *block
    while b.waiting != NULL and count:
        block, count = b.waiting, count - 1
        b.waiting, b.waiting_count, b.waiting_bytes = block.next, b.waiting_count - 1, b.waiting_bytes - block.size
        if b.last != NULL and <size_t>block > <size_t>b.last:   # as in blocks_free_swept
            block, b.last = <Deferred *>b.last, block
        free(block)


cdef void blocks_begin_turn(Blocks *b, size_t count, bint has_garbage) noexcept nogil:
    # The heap is not small, and about so many of its blocks are in use. Those that wait are garbage, too.
    b.is_sparse, b.freed = b.peak // SPARSE_GAP > count + b.waiting_count, 0
    if not has_garbage:
        return
    blocks_free_waiting(b, <size_t>SPARSE_FREED if b.is_sparse else <size_t>TIDIED_SLOTS)
    # The gaps are filed now, or those of many turns would wait for one allocation. That stops at a gap of just its own
    # size, so this one is far longer than most gaps.
    free(<void *>xx_opaque(<size_t>memory_try(NULL, 30 * SPARSE_GAP)))


# The blocks of a cleared table are many, small, and neighbours. The allocator would keep their pages, or return all of
# them at once when the last block before its end is freed. So the last one in memory stays until their pages are
# returned.
cdef inline void blocks_free_swept(Blocks *b, void *block, size_t size) noexcept nogil:
    cdef void *last = b.last
    if size < paged_bytes and <size_t>block > <size_t>last:
        b.last = block
        block = last
    blocks_free(b, block, size)


cdef inline void blocks_begin_trim(Blocks *b) noexcept nogil:
    # A store is empty. If its entries were freed one by one, it is time to return their pages, too.
    if b.last == NULL and b.untrimmed >= UNTRIMMED_BYTES:
        b.last = memory_resize(NULL, BLOCK_STEP)


cdef inline bint blocks_need_trim(const Blocks *b) noexcept nogil:
    return b.last != NULL


cdef inline bint blocks_trim_much(const Blocks *b) noexcept nogil:
    # Whether blocks_trim has more to do than to free the last block.
    return blocks_need_trim(b) and (b.untrimmed >= UNTRIMMED_BYTES or b.trimmed != NULL)


cdef void blocks_trim(Blocks *b, bint is_thorough) noexcept nogil:
    # No cleared table is left. Allocate large blocks out of the free memory, and return their pages. Free them only at
    # the end, or the allocator would hand out the same ones again.
    #
    # Blocks that earlier trims found between live ones may have joined the new ones, so `untrimmed` can be far too low.
    # A thorough trim goes on until the allocator has to extend the heap, but takes no more than that has grown.
    cdef Deferred *head
    cdef size_t done = 0
    if is_thorough and b.trimmed == NULL and b.untrimmed >= UNTRIMMED_BYTES:
        b.heap_end = memory_heap_end()
        b.unsearched = b.heap_end - u64_min(b.heap_end, first_heap_end)
    while (b.untrimmed >= UNTRIMMED_BYTES or b.unsearched) and done < RELEASED_BYTES:
        head = <Deferred *>memory_try(NULL, TRIMMED_BYTES)
        if head == NULL:   # the system allows no more addresses: then the allocator keeps the pages
            b.untrimmed = b.unsearched = 0
            break
        pages_give_back(head, TRIMMED_BYTES)
        head.next = b.trimmed
        b.trimmed = head
        b.untrimmed -= u64_min(b.untrimmed, TRIMMED_BYTES)
        b.unsearched -= u64_min(b.unsearched, TRIMMED_BYTES)
        if <size_t>head + TRIMMED_BYTES > b.heap_end:
            b.unsearched = 0
        done += TRIMMED_BYTES
    while b.untrimmed < UNTRIMMED_BYTES and not b.unsearched and b.trimmed != NULL and done < RELEASED_BYTES:
        head = b.trimmed
        b.trimmed = head.next
        free(head)
        done += TRIMMED_BYTES
    if b.untrimmed < UNTRIMMED_BYTES and b.trimmed == NULL:
        free(b.last)
        b.last = NULL
        b.untrimmed = 0


cdef void blocks_repay(Blocks *b, size_t size) noexcept nogil:
    b.owed += 2 * size
    if b.owed >= LARGE_BYTES:
        blocks_release(b, b.owed)
        b.owed = 0


cdef inline void blocks_need(Blocks *b, size_t size, size_t more) noexcept nogil:
    # Run this before a block of that size takes `more` bytes from the allocator.
    if b.deferred != NULL:
        blocks_repay(b, more)
    if size < paged_bytes:
        b.untrimmed -= u64_min(b.untrimmed, more)
        b.freed -= 1


cdef void *blocks_reuse(Blocks *b, size_t size) noexcept nogil:
    # Shorten the newest deferred block, such as that of the value that is being replaced: it still has its pages.
    cdef Deferred *head = b.deferred
    b.deferred = head.next
    b.bytes -= head.size
    pages_give_back(<char *>head + size, head.size - size)
    return memory_resize(head, size)


cdef inline void *blocks_allocate(Blocks *b, size_t size) noexcept nogil:
    if b.deferred != NULL and size <= b.deferred.size <= size + u64_min(size, RELEASED_BYTES):
        return blocks_reuse(b, size)
    blocks_need(b, size, size)
    return memory_resize(NULL, size)


cdef void *blocks_allocate_zeroed(Blocks *b, size_t size) noexcept nogil:
    blocks_need(b, size, size)
    return memory_zeroed(size)


cdef size_t blocks_spared(size_t size) noexcept nogil:
    # Return the size to ask for when a block grows. It stays the same for many small steps, so these move nothing.
    cdef size_t step = 1
    if size < paged_bytes:
        return size
    while 2 * step * SPARE_SHARE <= size:
        step *= 2
    return (size + step - 1) & ~(step - 1)


cdef void *blocks_resize(Blocks *b, void *block, size_t before, size_t size) noexcept nogil:
    # Give a block another size; new bytes are zeros. It may move.
    cdef void *moved
    if size <= before:
        return memory_resize(block, size)
    if size >= LARGE_BYTES and size // 2 >= before:   # copying the old bytes costs less than clearing the new ones
        moved = blocks_allocate_zeroed(b, size)
        memcpy(moved, block, before)
        blocks_free(b, block, before)
        return moved
    blocks_need(b, size, size - before)
    moved = memory_resize(block, blocks_spared(size))
    memset(<char *>moved + before, 0, size - before)
    return moved
