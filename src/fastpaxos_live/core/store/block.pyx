# Memory of the store. Returning memory takes long, because the system unmaps each page. So blocks of some pages or more
# are laid aside (buried), and returned step by step, large ones from their ends. The allocator merges many of the
# others before it returns all of them at once, so their pages are returned first, block by block. None of this is
# observable, so the reference does not have it.
#
# Entries and tables get, resize and free their blocks only here. Each allocation first returns twice its size from the
# graves. So they can't pile up, however many values are applied without a turn between them.

cdef enum:
    LARGE_BYTES = 256 << 10
    SPARE_SHARE = 32  # a block of some pages that grows gets at most this share more
    BURIED_BYTES = 4 << 20  # returned in one step
    HOLLOW_BYTES = 256 << 10  # of a block that is made of small ones ...
    LOOSE_BYTES = 4 << 20     # ... if these have more bytes together
    TIDIED_BYTES = 2 << 20  # freed in one turn, of smaller blocks

# From this size on most of a block consists of whole pages.
cdef size_t paged_bytes = u64_min(4 * page_bytes, LARGE_BYTES)

# Lies at the beginning of a block that was laid aside.
cdef struct Grave:
    Grave *next  # laid aside before this one
    size_t size  # of the block

cdef struct Blocks:
    Grave *graves  # the newest one
    size_t bytes   # of all graves
    size_t owed    # bytes to be returned from them for small allocations, once that is worth a call
    size_t loose   # about the bytes of small blocks that were freed, and whose pages were not returned or used since
    void *last     # a small block to be freed after their pages are returned; NULL: it is not time for that
    Grave *hollow  # large blocks without pages, made of the others


cdef inline size_t blocks_room(size_t size) noexcept nogil:
    # Return the bytes of the smallest block that is large enough, so that a value often finds room where it is.
    return ((size + BLOCK_HEAD + BLOCK_STEP - 1) & ~<size_t>(BLOCK_STEP - 1)) - BLOCK_HEAD


cdef void blocks_bury(Blocks *b, size_t bytes) noexcept nogil:
    # Return this many bytes to the system.
    cdef Grave *grave
    while b.graves != NULL and bytes:
        grave = b.graves
        if grave.size > LARGE_BYTES and grave.size - LARGE_BYTES > bytes:
            b.bytes -= bytes
            grave.size -= bytes
            b.graves = <Grave *>memory_resize(grave, grave.size)
            return
        b.graves = grave.next
        b.bytes -= grave.size
        bytes -= u64_min(bytes, grave.size)
        if grave.size < LARGE_BYTES:
            pages_give_back(grave, grave.size)
        free(grave)


cdef inline void blocks_free(Blocks *b, void *block, size_t size) noexcept nogil:
    # Release a block of blocks_allocate.
    cdef Grave *grave = <Grave *>block
    if size < paged_bytes:
        b.loose += size
        free(block)
        return
    grave.next = b.graves
    grave.size = size
    b.graves = grave
    b.bytes += size


# The blocks of a cleared table are many, small, and neighbours. The allocator would keep their pages, or return all of
# them at once when the last block before its end is freed. So the last one in memory stays until their pages are
# returned.
cdef inline void blocks_release_swept(Blocks *b, void *block, size_t size) noexcept nogil:
    cdef void *last = b.last
    if size < paged_bytes and <size_t>block > <size_t>last:
        b.last = block
        block = last
    blocks_free(b, block, size)


cdef inline void blocks_loosen(Blocks *b) noexcept nogil:
    # A store is empty. If its entries were freed one by one, it is time to return their pages, too.
    if b.last == NULL and b.loose >= LOOSE_BYTES:
        b.last = memory_resize(NULL, BLOCK_STEP)


cdef inline bint blocks_are_loose(const Blocks *b) noexcept nogil:
    return b.last != NULL


cdef void blocks_hollow(Blocks *b) noexcept nogil:
    # No cleared table is left. Make large blocks of what the allocator has, and return their pages. Free them in the
    # end: before, it would find the same ones again.
    cdef Grave *grave
    cdef size_t done = 0
    while b.loose >= LOOSE_BYTES and done < BURIED_BYTES:
        grave = <Grave *>memory_try(NULL, HOLLOW_BYTES)
        if grave == NULL:   # the system allows no more addresses: then the allocator keeps the pages
            b.loose = 0
            break
        pages_give_back(grave, HOLLOW_BYTES)
        grave.next = b.hollow
        b.hollow = grave
        b.loose -= HOLLOW_BYTES
        done += HOLLOW_BYTES
    while b.loose < LOOSE_BYTES and b.hollow != NULL and done < BURIED_BYTES:
        grave = b.hollow
        b.hollow = grave.next
        free(grave)
        done += HOLLOW_BYTES
    if b.loose < LOOSE_BYTES and b.hollow == NULL:
        free(b.last)
        b.last = NULL
        b.loose = 0


cdef void blocks_repay(Blocks *b, size_t size) noexcept nogil:
    b.owed += 2 * size
    if b.owed >= LARGE_BYTES:
        blocks_bury(b, b.owed)
        b.owed = 0


cdef inline void blocks_need(Blocks *b, size_t size, size_t more) noexcept nogil:
    # Run this before a block of that size takes `more` bytes from the allocator.
    if b.graves != NULL:
        blocks_repay(b, more)
    if size < paged_bytes:
        b.loose -= u64_min(b.loose, more)


cdef inline void *blocks_allocate(Blocks *b, size_t size) noexcept nogil:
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
