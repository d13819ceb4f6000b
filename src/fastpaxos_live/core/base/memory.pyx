# Memory from the allocator, and pages back to the system. No other file of the core asks the allocator for memory.

from libc.stdio cimport snprintf
from libc.stdlib cimport calloc, realloc
from posix.mman cimport MADV_DONTNEED, MADV_HUGEPAGE, madvise
from posix.unistd cimport _SC_PAGESIZE, sysconf

cdef extern from *:
    void *sbrk(long more) noexcept nogil

cdef enum:
    HUGE_BYTES_MIN = 8 << 20  # the processor caches the addresses of about this much memory in small pages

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


cdef void pages_give_back(void *block, size_t size) noexcept nogil:
    # Return the pages that lie completely within the block to the system. Their content is lost. madvise(2) rounds a
    # length up to whole pages, so any other length would erase the next block, too.
    cdef size_t first = (<size_t>block + page_bytes - 1) & ~(page_bytes - 1)
    cdef size_t end = (<size_t>block + size) & ~(page_bytes - 1)
    if first < end:
        madvise(<void *>first, end - first, MADV_DONTNEED)
