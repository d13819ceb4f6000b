"""Semaphores for the requests that a client has in flight. They are fair, and cheap while a place is free."""

import asyncio
import queue
import time
from collections import OrderedDict
from typing import Any

import redis

from ..spec.limits import SESSIONS_MAX
from .requests import POOL_FULL

WAIT_S_MAX = 1e9  # `retry_timeout` may be infinite, but not the timeout of a lock or a timer


def forget_closed_loops(by_user: dict[Any, Any]) -> None:
    """Drop what is kept for event loops that are closed: a program may call `asyncio.run` for each request."""
    for user in [*by_user]:
        if isinstance(user, asyncio.AbstractEventLoop) and user.is_closed():
            by_user.pop(user, None)


class Places:
    """For threads. A SimpleQueue hands an item to the thread that has waited longest, so none starves."""

    def __init__(self, count: int, wait_s: float) -> None:
        self._free: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._wait_s = min(max(0.0, wait_s), WAIT_S_MAX)
        for _ in range(min(count, SESSIONS_MAX)):  # a pool of redis-py may allow 2**31
            self.release()

    def acquire(self) -> None:
        """Take a place. Raises redis.ConnectionError if there is none in time."""
        try:
            self._free.get(True, self._wait_s)
        except queue.Empty:
            raise redis.ConnectionError(POOL_FULL) from None

    def release(self) -> None:
        """Give a place back."""
        self._free.put(None)


class AsyncPlaces:
    """For the tasks of one event loop. All that wait share one timer."""

    def __init__(self, count: int, wait_s: float) -> None:
        self._free = count
        self._wait_s = min(wait_s, WAIT_S_MAX)
        self._waiting: OrderedDict[asyncio.Future[bool], float] = OrderedDict()  # with the deadlines, which ascend
        self._timer: asyncio.TimerHandle | None = None

    def take(self) -> bool:
        """Take a place if one is free, and return whether there was one."""
        if not self._free:
            return False
        self._free -= 1
        return True

    async def wait(self) -> None:
        """Take the place of another task, since none is free. Raises redis.ConnectionError if it comes too late."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[bool] = loop.create_future()
        self._waiting[turn] = time.monotonic() + self._wait_s
        if self._timer is None:
            self._timer = loop.call_later(self._wait_s, self._expire)
        try:
            has_place = await turn
        except asyncio.CancelledError:
            self._waiting.pop(turn, None)
            if turn.done() and not turn.cancelled() and turn.result():
                self.release()
            raise
        if not has_place:
            raise redis.ConnectionError(POOL_FULL)

    def release(self) -> None:
        """Give a place back, or to the task that has waited longest."""
        while self._waiting:
            if not (turn := self._waiting.popitem(False)[0]).done():
                return turn.set_result(True)
        self._free += 1

    def _expire(self) -> None:
        self._timer, now = None, time.monotonic()
        for turn, deadline in [*self._waiting.items()]:
            if deadline > now:
                self._timer = turn.get_loop().call_later(deadline - now, self._expire)
                return
            del self._waiting[turn]
            if not turn.done():
                turn.set_result(False)
