# The heap of the process, for a server.

from posix.mman cimport mincore

cdef enum:
    HUGE_PAGE_PARTS_MAX = 512  # small pages in a huge one


def prefer_huge_pages() -> None:
    """Ask for huge pages for the heap, once it has grown. This holds until the process ends."""
    heap.end = memory_heap_end()
    heap.small_until = heap.end + HEAP_SMALL_BYTES


def split_huge_pages() -> None:
    """Run this after malloc_trim(3), or the kernel keeps all of each huge page of which that has returned a part."""
    cdef unsigned char[HUGE_PAGE_PARTS_MAX] is_resident
    cdef size_t i, count, at, kept = 0, pages = HUGE_PAGE_BYTES // page_bytes
    heap_follow()
    at = (heap.huge_from + HUGE_PAGE_BYTES - 1) & ~<size_t>(HUGE_PAGE_BYTES - 1)
    while at and at + HUGE_PAGE_BYTES <= memory_heap_end() and not mincore(<void *>at, HUGE_PAGE_BYTES, is_resident):
        count = 0
        for i in range(pages):
            if is_resident[i] & 1:
                count, kept = count + 1, at + i * page_bytes
        if 0 < count < pages:
            heap_split(kept, kept + page_bytes)
        at += HUGE_PAGE_BYTES


def give_back_pages(size_t block, size_t size) -> None:
    """Return the whole pages within a block of the allocator to the system."""
    pages_give_back(<void *>block, size)
