"""Reports when there is no memory for more data, and when there is some again."""

import asyncio

import structlog

from .._api import Replica
from .memory import PROCESS_BYTES, memory_bytes

CHECK_S = 1.0
CALM_S = 60.0  # without a refused write, until the memory counts as free again

log = structlog.get_logger()


class FullMemory:
    """Compares the memory of the store with its limit once a second.

    It also warns at replicas that are not the master: if one of them becomes master, it refuses writes.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, replica: Replica) -> None:
        self._loop = loop
        self._replica = replica
        self._timer: asyncio.TimerHandle | None = None
        self._refused = 0  # requests, at the last check
        self._full_at: float | None = None  # when the memory was full last; None: it is not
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
        if refused or memory["store"] > memory["limit"] > 0:
            if self._full_at is None:
                log.warning(
                    "the memory for data is full, a master refuses writes that need more", used=memory["store"],
                    maxmemory=memory["limit"])
            self._full_at = now
        elif self._full_at is not None and now > self._full_at + CALM_S:
            self._full_at = None
            log.info("there is memory for more data again", used=memory["store"], maxmemory=memory["limit"])
