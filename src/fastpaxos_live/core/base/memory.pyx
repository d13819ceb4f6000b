# Memory from the allocator, and pages back to the system. No other file of the core asks the allocator for memory.

from libc.stdio cimport snprintf
from libc.stdlib cimport calloc, realloc
from posix.mman cimport MADV_DONTNEED, MADV_HUGEPAGE, MADV_NOHUGEPAGE, madvise
from posix.unistd cimport _SC_PAGESIZE, sysconf

cdef extern from *:
    """
    #include <malloc.h>
    #ifdef M_TOP_PAD
    #define heap_keep_ahead(bytes, slack) (mallopt(M_TOP_PAD, bytes), mallopt(M_TRIM_THRESHOLD, (bytes) + (slack)))
    #else
    #define heap_keep_ahead(bytes, slack)
    #endif
    #define PAGES_COLD 20   /* MADV_COLD, which the headers before Linux 5.4 lack */
    """
    void *sbrk(long more) noexcept nogil
    void heap_keep_ahead(int bytes, int slack) noexcept nogil
    int PAGES_COLD

cdef enum:
    HUGE_BYTES_MIN = 8 << 20  # the processor caches the addresses of about this much memory in small pages
    HUGE_PAGE_BYTES = 2 << 20
    HEAP_SMALL_BYTES = 32 << 20  # a heap that has grown by more gets huge pages
    # It then grows in such steps, of which the first huge page stays small. Longer ones would hold large tables, which
    # the allocator clears at once, unlike those that it maps.
    HEAP_STEP_BYTES = 16 << 20
    HEAP_SLACK_BYTES = 8 << 20  # it shrinks when this much more is unused at its end

# The loop mostly waits for memory, so a server asks for huge pages for its heap. But the kernel would fill the gaps of
# such a range again. So the request holds only above the highest page that has been given back.
cdef struct Heap:
    size_t huge_from     # the heap may have huge pages from here on; 0: none were asked for
    size_t advised_from  # the request holds from here on
    size_t end           # as heap_follow last saw it; the highest address if it never asks
    size_t small_until   # the end from which on it asks; 0: it never does

cdef Heap heap
heap.end = <size_t>-1

# The C library knows this from the start of the process: 4 KiB on x86-64, and 4, 16 or 64 KiB on ARM.
cdef size_t page_bytes = <size_t>sysconf(_SC_PAGESIZE)


cdef void memory_lacking(size_t size) noexcept nogil:
    # End the process: a replica can't answer reliably after a failed allocation.
    cdef char[160] text
    snprintf(
        text, sizeof(text), "out of memory: the system refused %zu bytes. Give the process more memory, "
        "or lower [limits] memory_bytes_max", size)
    fatal(text)


cdef inline void *memory_try(void *old, size_t size) noexcept nogil:
    # Resize a block, or allocate one if `old` is NULL. Return NULL if the system refuses.
    return realloc(old, size)


cdef inline void *memory_resize(void *old, size_t size) noexcept nogil:
    # The same, for memory that the replica needs.
    cdef void *block = memory_try(old, size)
    if block == NULL:
        memory_lacking(size)
    if <size_t>block + size > heap.end:
        heap_follow()
    return block


cdef void *memory_zeroed(size_t size) noexcept nogil:
    # Allocate a block of zeros. The pages of a large one cost neither time nor memory until they are written.
    cdef void *block = calloc(1, size)
    if block == NULL:
        memory_lacking(size)
    return block


cdef inline size_t memory_heap_end() noexcept nogil:
    # Return where the heap ends. The C library knows that without a system call.
    return <size_t>sbrk(0)


cdef void pages_prefer_huge(void *block, size_t size) noexcept nogil:
    # Ask for huge pages, for a block that is used completely and at random. The range is rounded outwards: a part of a
    # mapping would become a mapping of its own, and the allocator could not resize the block in place any more.
    cdef size_t first = <size_t>block & ~(page_bytes - 1)
    if size >= HUGE_BYTES_MIN:
        madvise(<void *>first, <size_t>block + size - first, MADV_HUGEPAGE)


cdef inline void heap_follow() noexcept nogil:
    # Ask for huge pages for what the heap has grown by. That must precede its first use. Allocations run this, and
    # so does each turn, since the heap may also shrink, or grow for others.
    if heap.small_until and memory_heap_end() != heap.end:
        heap_advise(memory_heap_end())


cdef void heap_advise(size_t end) noexcept nogil:
    cdef size_t first, top = (end + page_bytes - 1) & ~(page_bytes - 1)
    if not heap.huge_from and end > heap.small_until:
        heap_keep_ahead(HEAP_STEP_BYTES, HEAP_SLACK_BYTES)
        heap.huge_from = heap.advised_from = top
    heap.huge_from, heap.advised_from = min(heap.huge_from, top), min(heap.advised_from, top)
    first = max(heap.advised_from, heap.end & ~(page_bytes - 1))
    if heap.huge_from and first < top:
        madvise(<void *>first, top - first, MADV_HUGEPAGE)
    heap.end = end


cdef void heap_split(size_t first, size_t end) noexcept nogil:
    # Prepare the return of these pages, if they are in the part of the heap that may have huge ones.
    cdef size_t top = (memory_heap_end() + page_bytes - 1) & ~(page_bytes - 1)
    cdef size_t above = min(top, (end + HUGE_PAGE_BYTES - 1) & ~<size_t>(HUGE_PAGE_BYTES - 1))
    if end <= heap.huge_from or first >= top:
        return
    if above > heap.advised_from:
        madvise(<void *>heap.advised_from, above - heap.advised_from, MADV_NOHUGEPAGE)
        heap.advised_from = above
    # Of a huge page that is only unmapped in part, the kernel frees nothing until memory is short, and all of it counts
    # against a container. This advice splits such a page, which can be only the first or the last.
    madvise(<void *>first, page_bytes, PAGES_COLD)
    if (first ^ (end - 1)) >= HUGE_PAGE_BYTES:
        madvise(<void *>(end - page_bytes), page_bytes, PAGES_COLD)


cdef void pages_give_back(void *block, size_t size) noexcept nogil:
    # Return the pages that lie completely within the block to the system. Their content is lost. madvise(2) rounds a
    # length up to whole pages, so any other length would erase the next block, too.
    cdef size_t first = (<size_t>block + page_bytes - 1) & ~(page_bytes - 1)
    cdef size_t end = (<size_t>block + size) & ~(page_bytes - 1)
    if first < end:
        if heap.huge_from:
            heap_split(first, end)
        madvise(<void *>first, end - first, MADV_DONTNEED)
