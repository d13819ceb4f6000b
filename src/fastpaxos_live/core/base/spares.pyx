# Spare blocks: the memory of large buffers, kept for the next one of the same capacity.
#
# The allocator returns a large block to the system, so a load of large values would fault every page of every buffer
# in again, which costs several times as much as to fill it. A spare that is not used for a second goes back. None of
# this is observable, so the reference does not have it.
#
# It takes the system about 0.1 s to take back a gigabyte, and many clients may close at once. So what a turn frees
# beyond RETURNED_BYTES_MAX waits for later turns, or until another buffer grows.
#
# The spares belong to the process, whose cores may run in several threads. One that finds them in use does without.

cdef extern from *:
    """
    #ifdef __SANITIZE_ADDRESS__
    #include <sanitizer/asan_interface.h>
    #else
    #define ASAN_POISON_MEMORY_REGION(block, size) ((void)0)
    #define ASAN_UNPOISON_MEMORY_REGION(block, size) ((void)0)
    #endif
    static char spares_are_locked;
    #define spares_try_lock() (!__atomic_test_and_set(&spares_are_locked, __ATOMIC_ACQUIRE))
    #define spares_unlock() __atomic_clear(&spares_are_locked, __ATOMIC_RELEASE)
    """
    void ASAN_POISON_MEMORY_REGION(void *, size_t) nogil
    void ASAN_UNPOISON_MEMORY_REGION(void *, size_t) nogil
    bint spares_try_lock() nogil
    void spares_unlock() nogil

cdef enum:
    SPARE_BYTES_MIN = 128 << 10  # the allocator reuses smaller blocks by itself
    SPARE_BYTES_MAX = 8 << 20    # of one, and of those that a turn returns: about a millisecond
    SPARES_BYTES_MAX = 64 << 20  # of all
    SPARES_MAX = 128
    SPARE_US = 1000000           # how long one is kept
    RETURNED_BYTES_MAX = 128 << 20  # of large blocks that a turn frees

cdef struct Spare:
    char *block     # from the allocator
    size_t size     # of the block
    uint64_t since  # when it was left

# The first bytes of a block that waits to be returned.
cdef struct Postponed:
    Postponed *next  # the one that was left before it
    size_t size      # of the block

cdef struct Spares:
    Spare items[SPARES_MAX]  # the oldest first
    size_t count             # of items
    size_t bytes             # of their blocks
    size_t bytes_max         # 0 until a replica takes a turn: nothing else would return them
    uint64_t now             # at the last turn
    bint has_turns           # a replica will take another one
    size_t returned          # bytes of large blocks that were freed since the last turn
    Postponed *postponed     # the newest first

cdef Spares spares


cdef char *spares_remove(size_t index) noexcept nogil:
    cdef Spare spare = spares.items[index]
    spares.count -= 1
    spares.bytes -= spare.size
    memmove(&spares.items[index], &spares.items[index + 1], (spares.count - index) * sizeof(Spare))
    ASAN_UNPOISON_MEMORY_REGION(spare.block, spare.size)
    return spare.block


cdef size_t spares_free_oldest() noexcept nogil:
    # Return its size.
    cdef size_t size = spares.items[0].size
    cdef char *block = spares_remove(0)
    pages_give_back(block, size)
    free(block)
    return size


cdef bint spares_postpone(char *block, size_t size) noexcept nogil:
    # Keep a block that is no longer needed for a later turn. Return False if the caller must free it now.
    cdef Postponed *postponed = <Postponed *>block
    cdef bint waits
    if size < SPARE_BYTES_MIN or not spares_try_lock():
        return False
    waits = spares.has_turns and spares.returned >= RETURNED_BYTES_MAX
    if waits:
        postponed.next, postponed.size, spares.postponed = spares.postponed, size, postponed
    else:
        spares.returned += size
    spares_unlock()
    return waits


cdef size_t spares_return(size_t least) noexcept nogil:
    # Free postponed blocks of at least so many bytes, if there are any, and return their size.
    cdef Postponed *postponed
    cdef size_t freed = 0
    while spares.postponed != NULL and freed < least:
        postponed, spares.postponed = spares.postponed, spares.postponed.next
        freed += postponed.size
        pages_give_back(postponed, postponed.size)
        free(postponed)
    return freed


cdef char *spares_take(size_t size) noexcept nogil:
    # Return the newest block of this size, which is the most likely to be in a cache; NULL if there is none.
    cdef char *block = NULL
    cdef size_t index
    if size < SPARE_BYTES_MIN or not spares_try_lock():
        return NULL
    index = spares.count
    while index and spares.items[index - 1].size != size:
        index -= 1
    if index:
        block = spares_remove(index - 1)
    else:
        spares_return(size)   # no limit counts postponed blocks, so they go before a new one comes
    spares_unlock()
    return block


cdef inline void spares_give(char *block, size_t size) noexcept nogil:
    # Keep a block of the allocator, or free it.
    if size < SPARE_BYTES_MIN:
        free(block)
    elif (size > SPARE_BYTES_MAX or not spares_keep(block, size)) and not spares_postpone(block, size):
        free(block)


cdef bint spares_keep(char *block, size_t size) noexcept nogil:
    cdef bint fits
    if not spares_try_lock():
        return False
    fits = spares.count < SPARES_MAX and spares.bytes + size <= spares.bytes_max
    if fits:
        ASAN_POISON_MEMORY_REGION(block, size)
        spares.items[spares.count] = Spare(block, size, spares.now)
        spares.count += 1
        spares.bytes += size
    spares_unlock()
    return fits


cdef void spares_tidy(uint64_t now, uint64_t bytes_max) noexcept nogil:
    # Run this in each turn. Return some of the blocks that are old, or exceed `bytes_max`.
    cdef size_t freed = 0
    if not spares_try_lock():
        return
    spares.now, spares.has_turns = now, True
    spares.returned = spares_return(RETURNED_BYTES_MAX) if spares.postponed != NULL else 0
    spares.bytes_max = u64_min(bytes_max, SPARES_BYTES_MAX)
    while spares.count and freed < SPARE_BYTES_MAX:
        if spares.bytes <= spares.bytes_max and now - spares.items[0].since < SPARE_US:
            break
        freed += spares_free_oldest()
    spares_unlock()


cdef void spares_free() noexcept nogil:
    # Return all blocks, and keep none until the next turn.
    if spares_try_lock():
        spares.bytes_max, spares.has_turns = 0, False
        spares_return(<size_t>-1)
        while spares.count:
            spares_free_oldest()
        spares_unlock()
