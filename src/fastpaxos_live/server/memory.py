"""How much memory this process can use, and how it returns freed memory to the system in small steps.

The compiled core asks for huge pages for tables of 8 MiB or more, and for the heap once it has grown by 32 MiB
(core/base/memory.pyx). Redis avoids them because it forks, and a snapshot here does not. A client's short request gets
a buffer of its own size, since the unused part of a larger one would be resident. Where huge pages don't suit, this
file sets the process's flag against them, which overrides all advice.
"""

import ctypes
import gc
import mmap
import time
from collections.abc import Callable
from pathlib import Path
from types import ModuleType

from ..config.memory import PROCESS_BYTES, data_limit
from ..spec.limits import GROWN_MEANWHILE

REQUEST_BYTES_MIN = 16 << 20  # twice the largest value of a small container
COLLECTION_S_MAX = 0.03  # of the garbage collector, in processor time

# Parameters of mallopt(3). By default glibc raises the first two whenever a large buffer is freed, and then keeps
# memory that is freed later. It also sets freed small blocks aside, until freeing a larger one has to merge them all.
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD, M_MXFAST = -1, -3, 1
MMAP_BYTES = 1 << 20  # larger blocks are mapped separately
TRIM_BYTES = 8 << 20  # at most this is left unused at the end of a heap without huge pages

HUGE_PAGES = Path("/sys/kernel/mm/transparent_hugepage")
HUGE_PAGE_BYTES = 2 << 20  # larger ones, as on ARM with pages of 64 KiB, take too long to clear
HUGE_MEMORY_MIN = 1 << 30  # with less, the unused end of such a heap would take too much

# Of prctl(2). The flag overrides the kernel's mode and all advice, and outlasts an exec.
PR_SET_THP_DISABLE, PR_GET_THP_DISABLE = 41, 42
THP_DISABLED = 1  # the flag. A second bit, which is the third argument when it is set, excepts advised ranges

_LIBC = ctypes.CDLL(None)


def _prctl(option: int, first: int = 0, second: int = 0) -> int:
    return int(_LIBC.prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0))))


_INHERITED_FLAG = max(0, _prctl(PR_GET_THP_DISABLE))


def request_bytes(memory: int) -> int:
    """Return how much a running script may take beside a full store: in its interpreter, and again for its copies."""
    return min(GROWN_MEANWHILE, max(REQUEST_BYTES_MIN, (memory - PROCESS_BYTES - data_limit(memory)) // 2))


def allows_huge_pages(memory: int, settings: Path = HUGE_PAGES) -> bool:
    """Return whether the kernel has huge pages that suit a process with so much memory."""
    try:
        mode, size = (settings / "enabled").read_text(), int((settings / "hpage_pmd_size").read_text())
    except (OSError, ValueError):
        return False
    return memory >= HUGE_MEMORY_MIN and size == HUGE_PAGE_BYTES and "[never]" not in mode


def drop_pages(block: int, size: int) -> None:
    """Return the whole pages within a block of the allocator to the system."""
    first, end = block + -block % mmap.PAGESIZE, block + size - (block + size) % mmap.PAGESIZE
    if first < end:
        _LIBC.madvise(ctypes.c_size_t(first), ctypes.c_size_t(end - first), mmap.MADV_DONTNEED)


def choose_pages(core: ModuleType, memory: int, *, wants_huge: bool) -> Callable[[int, int], None]:
    """Let the compiled core ask for huge pages, if they suit. Return what takes the place of `drop_pages` then.

    Otherwise forbid them for the whole process. In the mode `always` the kernel would give them unasked, and fill
    the pages again that the heap has returned.
    """
    if not (wants_huge and hasattr(core, "prefer_huge_pages") and allows_huge_pages(memory) and may_get_huge_pages()):
        _prctl(PR_SET_THP_DISABLE, THP_DISABLED)
        return drop_pages
    core.prefer_huge_pages()
    drop: Callable[[int, int], None] = core.give_back_pages
    return drop


def restore_pages() -> None:
    """Undo `choose_pages` before an exec, so that the next run can decide anew."""
    _prctl(PR_SET_THP_DISABLE, _INHERITED_FLAG & THP_DISABLED, _INHERITED_FLAG & ~THP_DISABLED)


def may_get_huge_pages(settings: Path = HUGE_PAGES) -> bool:
    """Return whether the kernel would give this process huge pages if it asked."""
    try:
        return "[never]" not in (settings / "enabled").read_text() and _prctl(PR_GET_THP_DISABLE) != THP_DISABLED
    except OSError:
        return False


class ShortCollections:
    """A callback of the garbage collector: the objects that survive a slow full collection are left out of later ones.

    Subscriptions and tracked keys can be millions of objects, and a walk over all of them would cost a mastership. They
    have no cycles, so their reference counts still free them. The few cycles that are alive at that moment stay.
    """

    def __init__(self) -> None:
        self._begun = 0.0

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] < 2:
            return
        if phase == "start":
            self._begun = time.thread_time()
        elif time.thread_time() - self._begun > COLLECTION_S_MAX:
            gc.freeze()


def settle(core: ModuleType | None = None) -> None:
    """End the start of a process, which runs this core.

    All objects made so far stay. So the garbage collector leaves them out from now on: with them, a full collection
    holds the loop for ten milliseconds. Memory that only the start needed goes back to the system.
    """
    gc.collect()  # or garbage would stay as well, such as a replica whose snapshot could not be used
    gc.freeze()
    gc.callbacks.append(ShortCollections())
    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if malloc_trim is not None:
        malloc_trim(0)
        if core is not None and hasattr(core, "split_huge_pages"):
            core.split_huge_pages()


def give_back() -> None:
    """Make the allocator return freed memory early, and never much of it at once.

    This does nothing on systems without mallopt, which have other allocators.
    """
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        mallopt(M_MMAP_THRESHOLD, MMAP_BYTES)
        mallopt(M_TRIM_THRESHOLD, TRIM_BYTES)
        mallopt(M_MXFAST, 0)
