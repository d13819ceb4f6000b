# The heap of the process, for a server.

def prefer_huge_pages() -> None:
    """Ask for huge pages for the heap, once it has grown. This holds until the process ends."""
    heap.end = memory_heap_end()
    heap.small_until = heap.end + HEAP_SMALL_BYTES


def give_back_pages(size_t block, size_t size) -> None:
    """Return the whole pages within a block of the allocator to the system."""
    pages_give_back(<void *>block, size)
