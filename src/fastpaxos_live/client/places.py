"""Semaphores for the requests that a client has in flight. They are fair, and cheap while a place is free.

A signal's handler may raise at any step. So a request is known by an object of its own, and `release` may be repeated,
or called for a request that has no place.
"""

import asyncio
import queue
import time
from collections import OrderedDict
from contextlib import suppress
from itertools import islice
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
    """For threads. The first `count` requests of a queue have the places."""

    def __init__(self, count: int, wait_s: float) -> None:
        self._count, self._wait_s = min(count, SESSIONS_MAX), min(max(0.0, wait_s), WAIT_S_MAX)
        self.holders: OrderedDict[object, None] = OrderedDict()  # and behind them, those that wait
        self._waiting: dict[object, queue.SimpleQueue[None]] = {}

    def acquire(self, request: object) -> None:
        """Take a place. Raises redis.ConnectionError if there is none in time."""
        self.holders[request] = None
        if len(self.holders) > self._count:
            turn = self._waiting[request] = queue.SimpleQueue()
            self._wake()  # a place may have come free before this request was among the waiting ones
            try:
                turn.get(True, self._wait_s)
            except queue.Empty:
                raise redis.ConnectionError(POOL_FULL) from None
            del self._waiting[request]

    def release(self, request: object) -> None:
        """Give a place back, or stop waiting for one."""
        self.holders.pop(request, None)
        if self._waiting:
            self._waiting.pop(request, None)
            self._wake()

    def _wake(self) -> None:
        while True:
            with suppress(RuntimeError):  # another thread has changed the queue meanwhile
                due = [*filter(None, map(self._waiting.get, islice(self.holders, self._count)))]
                break
        for turn in due:
            turn.put(None)


class AsyncPlaces:
    """For the tasks of one event loop. All that wait share one timer."""

    def __init__(self, count: int, wait_s: float) -> None:
        self._count, self._wait_s = count, min(wait_s, WAIT_S_MAX)
        self.holders: set[object] = set()
        self._waiting: OrderedDict[object, tuple[asyncio.Future[bool], float]] = OrderedDict()  # the deadlines ascend
        self._timer: asyncio.TimerHandle | None = None

    def take(self, request: object) -> bool:
        """Take a place if one is free, and return whether there was one."""
        if len(self.holders) >= self._count:
            return False
        self.holders.add(request)
        return True

    async def wait(self, request: object) -> None:
        """Take the place of another task, since none is free. Raises redis.ConnectionError if it comes too late."""
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[bool] = loop.create_future()
        self._waiting[request] = turn, time.monotonic() + self._wait_s
        if self._timer is None:
            self._timer = loop.call_later(self._wait_s, self._expire)
        if not await turn:
            raise redis.ConnectionError(POOL_FULL)

    def release(self, request: object) -> None:
        """Give a place back, or to the task that has waited longest; or stop waiting for one."""
        self.holders.discard(request)
        if waiting := self._waiting:
            waiting.pop(request, None)
            while waiting and len(self.holders) < self._count:
                if not (turn := waiting[heir := next(iter(waiting))][0]).done():
                    turn.set_result(True)
                self.holders.add(heir)  # one that has given up releases it in turn
                del waiting[heir]

    def _expire(self) -> None:
        self._timer, now = None, time.monotonic()
        for turn, deadline in self._waiting.values():
            if deadline > now:
                self._timer = turn.get_loop().call_later(deadline - now, self._expire)
                return
            if not turn.done():
                turn.set_result(False)
