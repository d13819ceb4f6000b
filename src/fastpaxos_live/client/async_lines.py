"""The lines of asyncio. They take requests without waiting for earlier replies, so that tasks can share one.

redis-py makes each connection and logs it in, and a line then takes over its transport. Nothing here repeats a request.
"""

import asyncio
import time
from collections import deque
from typing import Any
from weakref import WeakSet

import redis

from .lines import CLOSED, INCOMPLETE, address_in, reader_for
from .plans import Plan

SHARED_BYTES_MAX = 16 << 10  # of a request on a shared line
_COMMAND_NAME = ("",) if redis.VERSION < (5, 3) else ()  # earlier pools need one, and later ones warn of it


class AsyncLines:
    """The lines of one event loop to one replica."""

    def __init__(self, pool: Any) -> None:
        self._pool = pool
        self._shared: dict[Plan, AsyncLine] = {}  # reads have their own, or they would wait for the writes before them
        self._idle: list[AsyncLine] = []  # each for one request at a time
        self._all: WeakSet[AsyncLine] = WeakSet()

    def take(self, plan: Plan, size: int) -> AsyncLine:
        """Return the line for a request of that many bytes. Give it back afterwards."""
        if plan.is_shared and size <= SHARED_BYTES_MAX:
            line = self._shared.get(plan)
            if line is None or not line.is_fit():
                line = self._shared[plan] = self._new(is_shared=True)
            if len(line.waiting) < self._pool.max_connections:  # cancelled requests hold no place, but fill a line
                return line
        while self._idle:
            if (line := self._idle.pop()).is_fit():
                return line
        return self._new(is_shared=False)

    def give_back(self, line: AsyncLine) -> None:
        """End a request that has got its reply, or an error."""
        if not line.is_shared:
            self._idle.append(line)

    def _new(self, is_shared: bool) -> AsyncLine:
        self._all.add(line := AsyncLine(self._pool, is_shared))
        return line

    def close(self) -> None:
        """Close all."""
        for line in [*self._all]:
            line.close()


class AsyncLine(asyncio.Protocol):
    """One connection. The requests of one turn of the loop leave in one write.

    It fails, with all its requests, when it has received nothing for `socket_timeout` while one of them waits.
    """

    def __init__(self, pool: Any, is_shared: bool) -> None:
        self.is_shared = is_shared
        self.waiting: deque[asyncio.Future[Any]] = deque()  # each gets a reply or an error as its result
        self._loop = asyncio.get_running_loop()
        self._changes = pool.state.changes  # of its database, user and the like
        self._pool, given = pool, pool.connection_kwargs
        self._timeout_s, self._extra_s = given["socket_timeout"], 0.0
        self._reader = reader_for(given)
        self._unsent: list[bytes] = []
        self._opening: asyncio.Task[None] | None = None
        self._transport: Any = None
        self._timer: asyncio.TimerHandle | None = None
        self._progress_at = 0.0
        self._is_retired = False  # it takes no more requests

    def is_fit(self) -> bool:
        """Return whether the line takes requests. One that lacks a change of state is retired."""
        if self._changes is not self._pool.state.changes:
            self._is_retired = True
            self.close_if_abandoned()
        return not self._is_retired

    def send(self, packed: bytes, extra_s: float) -> asyncio.Future[Any]:
        """Send a request in this turn of the loop, or once there is a connection."""
        self.waiting.append(reply := self._loop.create_future())
        self._unsent.append(packed)
        self._extra_s = extra_s
        if self._transport is None:
            if self._opening is None:
                self._opening = self._loop.create_task(self._open())
                self._opening.add_done_callback(self._opened)
        elif len(self.waiting) == 1:
            self._flush()
        elif len(self._unsent) == 1:
            self._loop.call_soon(self._flush)
        return reply

    async def _open(self) -> None:
        connection = await self._pool.get_connection(*_COMMAND_NAME)
        self._writer = connection._writer  # it closes its transport when it is dropped
        connection._reader = connection._writer = None
        self._transport = self._writer.transport
        self._transport.set_protocol(self)
        self._flush()
        self.close_if_abandoned()
        try:
            await connection.disconnect()
        finally:
            await self._pool.release(connection)

    def _opened(self, opening: asyncio.Task[None]) -> None:
        self._opening = None
        if opening.cancelled():
            self.close()
        elif error := opening.exception():
            self.close(error)

    def _flush(self) -> None:
        if not self.waiting:  # it was closed
            return
        if len(self._unsent) == len(self.waiting):
            self._progress_at = time.monotonic()
        if self._timer is None and self._timeout_s:
            self._timer = self._loop.call_later(self._timeout_s, self._check)
        data, self._unsent = b"".join(self._unsent), []
        if not self._transport.is_closing():  # or `connection_lost` is due, and uvloop would raise
            self._transport.write(data)

    def _check(self) -> None:
        self._timer = None
        if self.waiting:
            left_s = self._progress_at + self._timeout_s + self._extra_s - time.monotonic()
            if left_s > 0:
                self._timer = self._loop.call_later(min(left_s, self._timeout_s), self._check)
            else:
                self.close(redis.TimeoutError(f"Timeout reading from {address_in(self._pool.connection_kwargs)}"))

    def resume_writing(self) -> None:
        self._progress_at = time.monotonic()

    def data_received(self, data: bytes) -> None:
        self._progress_at = time.monotonic()
        reader, waiting = self._reader, self.waiting
        reader.feed(data)
        while waiting:
            try:
                reply = reader.gets()
            except UnicodeDecodeError as error:  # hiredis has read the whole reply
                reply = error.with_traceback(None)
            except Exception as error:
                reply = redis.InvalidResponse(str(error))
            if reply is INCOMPLETE:
                return
            if not (future := waiting.popleft()).done():
                future.set_result(reply)
            if isinstance(reply, redis.RedisError):
                if isinstance(reply, redis.InvalidResponse):
                    return self.close()
                self._is_retired |= isinstance(reply, redis.ConnectionError)  # such as NOAUTH: log in anew
        if self._is_retired or reader.has_data():  # data that nobody has asked for
            self.close()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, error: Exception | None) -> None:
        text = error and f"Error while reading from {address_in(self._pool.connection_kwargs)} : {error.args}"
        self.close(redis.ConnectionError(text or CLOSED))

    def close_if_abandoned(self) -> None:
        """Close the line unless a task waits for it. Its replica may be dead, and there may be no timeout."""
        if all(reply.done() for reply in self.waiting):
            self.close()

    def close(self, error: BaseException | None = None) -> None:
        """Close the line now. Each request that waits gets a copy of the error."""
        self._is_retired = True
        while self.waiting:
            if not (reply := self.waiting.popleft()).done():
                reply.set_result(_copy(error) if error else redis.ConnectionError("Connection closed by client."))
        if self._timer:
            self._timer.cancel()
        if self._transport:
            self._transport.abort()
        elif self._opening:
            self._opening.cancel()


def _copy(error: BaseException) -> BaseException:
    # Each task adds its own traceback. `copy.copy` would call a constructor whose arguments are unknown.
    twin = type(error).__new__(type(error), *error.args)
    vars(twin).update(vars(error))
    return twin
