"""How much memory this process can use, and how it returns freed memory to the system in small steps."""

import ctypes
import gc
import os
import re
from collections.abc import Iterator
from pathlib import Path

from ..spec.limits import GROWN_MEANWHILE, SNAPSHOT_KEPT_BYTES_MAX

GROUPS = Path("/sys/fs/cgroup")  # the control groups of the system, or of the container
OWN_GROUPS = Path("/proc/self/cgroup")  # those of this process
SHARE = 4  # 1/SHARE of the memory may be used for clients, and at most the rest for data
PROCESS_BYTES = 72 << 20  # of a replica without data: Python and its libraries, the log in memory, the log's buffers
REQUEST_BYTES_MIN = 16 << 20  # twice the largest value
DATA_BYTES_MIN = 1 << 20  # the default limit for data is never less; 0 would mean that there is no limit

# Parameters of mallopt(3). By default glibc raises the first two whenever a large buffer is freed, and then keeps
# memory that is freed later. It also sets freed small blocks aside, until freeing a larger one has to merge them all.
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD, M_MXFAST = -1, -3, 1
MMAP_BYTES = 1 << 20  # larger blocks are mapped separately
TRIM_BYTES = 8 << 20  # at most this is left unused at the end of the heap


def memory_bytes(groups: Path = GROUPS, own: Path = OWN_GROUPS) -> int:
    """Return the memory of the machine, or of the smallest control group of this process, such as a container."""
    machine = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    texts = _limits(groups, _text(own))
    return min([machine, *(int(text) for text in texts if text.isdigit())])


def data_limit(memory: int) -> int:
    """Return how much of its `memory` a replica may fill with data, so that writes are refused before it is killed.

    The process itself and the old values that a snapshot keeps come on top of the data. In a small container they take
    more than the share that is left for clients.
    """
    left = memory - PROCESS_BYTES
    beside_snapshot = max(left // 2, left - SNAPSHOT_KEPT_BYTES_MAX)
    return max(DATA_BYTES_MIN, min(beside_snapshot, memory * (SHARE - 1) // SHARE))


def request_bytes(memory: int) -> int:
    """Return how much a running script may take beside a full store: in its interpreter, and again for its copies."""
    return min(GROWN_MEANWHILE, max(REQUEST_BYTES_MIN, (memory - PROCESS_BYTES - data_limit(memory)) // 2))


def _limits(groups: Path, own: str) -> Iterator[str]:
    """Yield the settings that may limit the memory: of both versions of control groups, and of all groups above.

    `own` has a line for each hierarchy: its number, its controllers, and the group of this process. In a container that
    group may not be visible, but the one at the top is that of the container.
    """
    for line in ["0::/", "0:memory:/", *own.splitlines()]:
        _, controllers, group = line.split(":", 2)
        parts = [part for part in group.split("/") if part not in ("", "..")]
        for depth in range(len(parts) + 1):
            if not controllers:
                # Above memory.high the kernel lets a process sleep for up to seconds, which costs a master its lease.
                yield from (_text(groups.joinpath(*parts[:depth], name)) for name in ("memory.max", "memory.high"))
            elif "memory" in controllers.split(","):
                directory = groups.joinpath("memory", *parts[:depth])
                yield _text(directory / "memory.limit_in_bytes")
                # Version 1 also shows the limit of groups above that are not visible.
                yield from re.findall(r"^hierarchical_memory_limit (\d+)", _text(directory / "memory.stat"), re.M)


def _text(file: Path) -> str:
    try:
        return os.fsdecode(file.read_bytes()).strip()
    except OSError:
        return ""


def settle() -> None:
    """End the start of a process.

    All objects made so far stay. So the garbage collector leaves them out from now on: with them, a full collection
    holds the loop for ten milliseconds. Memory that only the start needed goes back to the system.
    """
    gc.collect()  # or garbage would stay as well, such as a replica whose snapshot could not be used
    gc.freeze()
    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if malloc_trim is not None:
        malloc_trim(0)


def give_back() -> None:
    """Make the allocator return freed memory early, and never much of it at once.

    This does nothing on systems without mallopt, which have other allocators.
    """
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        mallopt(M_MMAP_THRESHOLD, MMAP_BYTES)
        mallopt(M_TRIM_THRESHOLD, TRIM_BYTES)
        mallopt(M_MXFAST, 0)
