"""Warnings for operators: the memory is full, or the disk is too slow for the lease."""

import asyncio
from collections.abc import Callable

import structlog

from ..config.memory import PROCESS_BYTES, memory_bytes
from ..host.tolerance import LEASE_SYNCS
from ..interfaces import ReplicaDriver

CHECK_S = 1.0  # between two checks of the memory
CALM_S = 60.0  # without a refused write, until the memory counts as free again
_FULL_SHARE = 0.9  # of the limit. With less in use, a refusal only says that one request was too large
FIRST_S = 1.0  # until the first check of the disk: by then the replica has written something
AGAIN_S = 60.0

log = structlog.get_logger()


class FullMemory:
    """Compares the memory of the store with its limit once a second.

    It also warns at replicas that are not the master: if one of them becomes master, it refuses writes. While
    `evicts()`, a store above its limit is usual, and only refusals count.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, replica: ReplicaDriver, evicts: Callable[[], bool] = lambda: False
    ) -> None:
        self._loop = loop
        self._replica = replica
        self._evicts = evicts
        self._timer: asyncio.TimerHandle | None = None
        self._refused = 0  # requests, at the last check
        self._full_at: float | None = None  # when the memory was last full; None: it is not
        self._memory = memory_bytes()
        self._limit = 0  # at the last check

    def start(self) -> None:
        self._check()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check(self) -> None:
        self._timer = self._loop.call_later(CHECK_S, self._check)
        memory, now = self._replica.memory(), self._loop.time()
        limit, before = memory["limit"], self._limit
        self._limit = limit
        if limit != before and limit + PROCESS_BYTES > self._memory:
            log.warning(
                "maxmemory does not fit into the memory: the system may kill the replica before it refuses writes",
                maxmemory=limit, process=PROCESS_BYTES, memory=self._memory)
        refused, self._refused = memory["refused"] > self._refused, memory["refused"]
        if refused and memory["store"] > _FULL_SHARE * limit or memory["store"] > limit > 0 and not self._evicts():
            if self._full_at is None:
                log.warning(
                    "the memory for data is full, a master refuses writes that need more", used=memory["store"],
                    maxmemory=memory["limit"])
            self._full_at = now
        elif self._full_at is not None and now > self._full_at + CALM_S:
            self._full_at = None
            log.info("the memory for data is no longer full", used=memory["store"], maxmemory=memory["limit"])


class SlowDisk:
    """Compares the time of a sync with the lease, soon after the start and every minute.

    It warns when the disk becomes slow, not each time that it still is.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, replica: ReplicaDriver, lease_ms: int) -> None:
        self._loop = loop
        self._replica = replica
        self._lease_ms = lease_ms
        self._timer: asyncio.TimerHandle | None = None
        self._slow = False

    def start(self) -> None:
        self._timer = self._loop.call_later(FIRST_S, self._check)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check(self) -> None:
        sync_ms = self._replica.status()["disk_sync_us"] / 1000
        self._timer = self._loop.call_later(AGAIN_S, self._check)
        before, self._slow = self._slow, LEASE_SYNCS * sync_ms > self._lease_ms
        if self._slow and not before:
            needs = f"[lease] replica_ms = {round(LEASE_SYNCS * sync_ms)}"
            log.warning(
                "the disk is slow for this lease", sync_ms=round(sync_ms, 1), lease_ms=self._lease_ms, needs=needs)
