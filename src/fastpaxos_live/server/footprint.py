"""Keeps the resident memory of a replica within its container.

The limit for data counts what entries need. The allocator also keeps what deleted ones have left. Whole free pages go
back to the system. The holes between entries can't, so near the end of the memory they count against the limit.
So does all else in the container, such as sockets' buffers or a tool: the kernel may kill the whole group.
"""

import asyncio
import ctypes
import mmap
import os
from collections import deque
from collections.abc import Callable, Iterator
from typing import NamedTuple

from ..config.memory import PROCESS_BYTES, held_in, memory_bytes, smallest_group
from ..host.health import Health
from ..interfaces import ReplicaDriver
from .memory import drop_pages

POLL_S = 0.25
HASTY_POLL_S = 0.01  # above half of the memory, while the store changes
STEP_S = 0.002  # between two steps that give memory back
REST_S, REST_S_MAX = 5.0, 60.0  # between two rounds of them; it doubles while nothing changes
MARGIN_SHARE = 16  # this part of the memory stays free, for the kernel and for the writes between two polls
MARGIN_BYTES = 32 << 20  # in a small container up to an eighth: a request with the largest value takes half of it
RESIZE_S = 10.0  # between two looks at the size of the container
GROWTH_BYTES = 1 << 20  # less is noise
MISSED_SHARE = 4  # new data has missed the holes if the process has grown by this part of it, or more
LOSSES_MAX = 4096  # that a process can win back by shrinking
OVERHEAD_S = 1.0  # what a process holds for a shorter time counts as the copies of a write under way
KERNEL_SHARE = 32  # huge writes leave this part of the memory to the kernel
UNUSED_BYTES_MIN = 32 << 20  # less is not worth giving back
UNUSED_SHARE = 16  # and this part of the resident memory
BLOCK_SIZES = 512 << 10, 64 << 10, 16 << 10  # below MMAP_BYTES, so that they come from the heap
STEP_BLOCKS = 16  # at most 8 MiB, or about a millisecond
MISSES_MAX = 16  # malloc sorts only 10,000 freed chunks in a call, so its first miss proves nothing


def give_back_in_steps(drop: Callable[[int, int], None] = drop_pages) -> Iterator[None]:
    """Return the free pages within the heap to the system.

    malloc_trim(3) does that in one call, which holds the allocator for longer than a lease if gigabytes are free. This
    allocates the free memory block by block, drops the pages, and frees the blocks at the end.
    """
    libc, blocks = ctypes.CDLL(None), []
    libc.malloc.restype = libc.sbrk.restype = ctypes.c_size_t
    heap_end = libc.sbrk(ctypes.c_long(0))
    for size in BLOCK_SIZES:
        misses = 0
        while misses < MISSES_MAX and (block := libc.malloc(ctypes.c_size_t(size))):
            blocks.append(block)
            misses += block + size > heap_end  # at once with an allocator that has no such heap
            drop(block, size)
            if len(blocks) % STEP_BLOCKS == 0:
                yield
    while blocks:
        libc.free(ctypes.c_size_t(blocks.pop()))
        if len(blocks) % (16 * STEP_BLOCKS) == 0:
            yield


class _Loss(NamedTuple):
    """A growth of the process that has lowered the capacity."""

    resident: int  # before it
    growth: int
    capacity: int  # before it


class Capacity:
    """How much data fits into a container, going by what the process takes.

    Deleted entries leave holes that new ones may fill. So a deletion never lowers the capacity, and growth of the
    process lowers it only by as much, while that growth lasts. The holes stop counting only when writes miss them.
    """

    def __init__(self, memory: int) -> None:
        margin = max(memory // MARGIN_SHARE, min(MARGIN_BYTES, memory // 8))
        self._ceiling, self._leeway = memory - margin, margin // 2
        self._resident = 0  # the least since the process last grew
        self._least_store = 0  # likewise
        self._store = 0  # at the last note
        self._losses: deque[_Loss] = deque(maxlen=LOSSES_MAX)  # the newest last
        self._full_resident = self._full_bytes = 0  # the process and the capacity, when the data last filled that
        self.bytes = self._ceiling

    def note(self, resident: int, store: int) -> None:
        """Take the present bytes of the process, and of the data in it."""
        if resident - self._resident > GROWTH_BYTES:
            self._lower(resident, store)
            self._resident, self._least_store = resident, store
        elif resident < self._resident:
            self._regain(resident)
        self.bytes = max(1, self.bytes, store + self._ceiling - resident)
        if resident <= self._full_resident + GROWTH_BYTES:  # writes may take returned pages before any holes
            self.bytes = max(self.bytes, self._full_bytes)
        self._resident, self._least_store = min(self._resident, resident), min(self._least_store, store)
        self._store = store
        if store >= self.bytes - GROWTH_BYTES and resident <= self._ceiling + self._leeway:
            self._full_resident, self._full_bytes = self._resident, self.bytes

    def _lower(self, resident: int, store: int) -> None:
        room, growth = self._ceiling - resident, resident - self._resident
        lowered = self.bytes - growth
        has_missed_holes = growth <= 2 * (store - self._least_store) <= 2 * MISSED_SHARE * growth
        # Writes may also miss them unnoticed, while deletions hide how much is written. The leeway bounds that.
        if has_missed_holes or room < -self._leeway and store != self._store:
            lowered = min(lowered, store - growth + min(0, room + self._leeway))
        self._losses.append(_Loss(self._resident, growth, self.bytes))
        self.bytes = lowered

    def _regain(self, resident: int) -> None:
        raised = self.bytes + self._resident - resident
        while self._losses and resident < (loss := self._losses[-1]).resident + loss.growth // 2:
            # Most of that growth has passed, as after a snapshot. So the holes count again.
            self.bytes = max(self.bytes, loss.capacity - max(0, resident - loss.resident))
            self._losses.pop()
        if self._losses:
            self.bytes = max(self.bytes, min(raised, self._losses[-1].capacity))


class Footprint:
    """Watches one process. `limit` returns the configured limit for data; 0: there is none.

    `on_left` gets the size of the container, and how much of it is left for the buffers of clients.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: ReplicaDriver, health: Health, limit: Callable[[], int],
        drop: Callable[[int, int], None] = drop_pages, on_left: Callable[[int, int], None] = lambda memory, left: None,
    ) -> None:
        self._on_left = on_left
        self._loop, self._replica, self._health, self._limit, self._drop = loop, replica, health, limit, drop
        self._memory, self._sized_at = memory_bytes(), loop.time()
        self._capacity = Capacity(self._memory)
        self._timer: asyncio.TimerHandle | None = None
        self._steps: Iterator[None] | None = None  # while it gives memory back
        self._unused = 0  # resident bytes without a use, when it last began
        self._ended_at, self._rest_s = 0.0, REST_S
        self._store = 0
        self._group = smallest_group()
        self._others, self._counted_at = 0, 0.0  # bytes that the group holds besides this process
        self._overheads: deque[tuple[float, int]] = deque()  # times, and the bytes that the core did not count then

    def start(self) -> None:
        try:
            self._statm = os.open("/proc/self/statm", os.O_RDONLY | os.O_CLOEXEC)  # later none may be left
        except OSError:
            return
        self._poll()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            os.close(self._statm)

    def _poll(self) -> None:
        if self._loop.time() > self._sized_at + RESIZE_S:
            before, self._memory, self._sized_at = self._memory, memory_bytes(), self._loop.time()
            self._capacity = self._capacity if self._memory == before else Capacity(self._memory)
            self._group = smallest_group()
        _, pages, of_files, *_ = map(int, os.pread(self._statm, 256, 0).split())
        resident, memory = (pages - of_files) * mmap.PAGESIZE, self._replica.memory()
        self._give_back(resident, resident - memory["used"])
        self._capacity.note(resident + self._held_by_others(resident), memory["store"])
        self._apply(memory["store"])
        usable = max(0, self._memory - self._lasting(resident + self._others - memory["used"]))
        self._replica.limit_used(max(0, usable - self._memory // KERNEL_SHARE))
        self._on_left(self._memory, usable - memory["used"] + memory["clients"])
        is_hasty, self._store = 2 * resident > self._memory and memory["store"] != self._store, memory["store"]
        self._timer = self._loop.call_later(STEP_S if self._steps else HASTY_POLL_S if is_hasty else POLL_S, self._poll)

    def _lasting(self, overhead: int) -> int:
        now = self._loop.time()
        self._overheads.append((now, overhead))
        while self._overheads[0][0] < now - OVERHEAD_S:
            self._overheads.popleft()
        return min(size for _, size in self._overheads)

    def _held_by_others(self, resident: int) -> int:
        if self._loop.time() >= self._counted_at + POLL_S:  # the kernel takes long to add up a group
            held = held_in(self._group) if self._group else None
            # The margin already covers what the kernel usually needs, so the noise in that does not move the capacity.
            self._others = max(0, (held or 0) - resident - self._memory // (2 * MARGIN_SHARE))
            self._counted_at = self._loop.time()
        return self._others

    def _give_back(self, resident: int, unused: int) -> None:
        # No count says how much of it is in whole pages, or when a snapshot lets go of it. So this tries now and then.
        now = self._loop.time()
        has_changed = abs(unused - self._unused) > UNUSED_BYTES_MIN // 4
        if self._steps is not None:
            if next(self._steps, True):
                self._steps, self._ended_at = None, now
        elif unused > PROCESS_BYTES + max(UNUSED_BYTES_MIN, resident // UNUSED_SHARE):
            if now >= self._ended_at + (REST_S if has_changed else self._rest_s):
                self._rest_s = REST_S if has_changed else min(2 * self._rest_s, REST_S_MAX)
                self._steps, self._unused = give_back_in_steps(self._drop), unused

    def _apply(self, store: int) -> None:
        # The capacity only counts once the data is near it: until then it is a poor guess, and INFO shows the limit.
        limit, own = self._limit(), self._capacity.bytes
        is_short = own < min(limit or self._memory, store + self._memory // 4)
        self._health.store_bytes_max = own if is_short else 0
        needed = self._needed_by_peers()
        self._replica.limit_memory(min(filter(None, (limit, self._health.store_bytes_max, *needed)), default=0))

    def _needed_by_peers(self) -> list[int]:
        # Followers must apply all that the master admits, so a majority must have room for it, too.
        limits = {id: facts.store_bytes_max for id, facts in self._health.peer_facts().items() if facts.store_bytes_max}
        if not limits:
            return []
        status = self._replica.status()
        stores = {*status["heard"]} - self._health.witnesses()  # or a witness would outvote the only other store
        short = sorted(limits[id] for id in stores if id in limits)
        return short[max(0, len(stores) - status["quorum"]) :]
