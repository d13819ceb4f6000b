"""The lines of asyncio. They take requests without waiting for earlier replies, so that tasks can share one.

redis-py makes each connection and logs it in, and a line then takes over its transport. Nothing here repeats a request.
Only their order matches replies to requests, so a line closes if a signal's handler raises while it sends or receives.
"""

import asyncio
import time
from collections import deque
from secrets import token_bytes
from typing import Any
from weakref import WeakSet

import redis

from .connections import COMMAND_NAME
from .lines import CLOSED, INCOMPLETE, address_in, reader_for
from .plans import Plan

SHARED_BYTES_MAX = 16 << 10  # of a request on a shared line
_ROOM_BYTES = 64 << 10
_EMPTY = b"\xfe" + token_bytes(15)  # at the head of a line's room while that has nothing unparsed


class AsyncLines:
    """The lines of one event loop to one replica."""

    def __init__(self, pool: Any) -> None:
        self._pool = pool
        self._shared: dict[Plan, AsyncLine] = {}  # reads have their own, or they would wait for the writes before them
        self._idle: dict[AsyncLine, None] = {}  # each for one request at a time. They enter and leave by themselves
        self._all: WeakSet[AsyncLine] = WeakSet()

    def take(self, plan: Plan, size: int) -> AsyncLine:
        """Return the line for a request of that many bytes, which must be sent at once."""
        if plan.is_shared and size <= SHARED_BYTES_MAX:
            line = self._shared.get(plan)
            if line is None or not line.is_fit():
                line = self._shared[plan] = self._new(is_shared=True)
            if len(line.waiting) < self._pool.requests_max:  # cancelled requests hold no place, but fill a line
                return line
        while self._idle:
            if (line := next(reversed(self._idle))).is_fit():
                return line
            line.close()
        return self._new(is_shared=False)

    def _new(self, is_shared: bool) -> AsyncLine:
        self._all.add(line := AsyncLine(self._pool, {} if is_shared else self._idle))
        return line

    def close(self) -> None:
        """Close all."""
        for line in [*self._all]:
            line.close()


class AsyncLine(asyncio.BufferedProtocol):
    """One connection. The requests of one turn of the loop leave in one write.

    It fails, with all its requests, when it has received nothing for `socket_timeout` while one of them waits.
    """

    def __init__(self, pool: Any, idle: dict[AsyncLine, None]) -> None:
        self._idle = idle  # it is in there while it is open, and no request waits
        self.waiting: deque[asyncio.Future[Any]] = deque()  # each gets a reply or an error as its result
        self._loop = asyncio.get_running_loop()
        self._changes = pool.state.changes  # of its database, user and the like
        self._pool, given = pool, pool.connection_kwargs
        self._timeout_s, self._extra_s = given["socket_timeout"], 0.0
        self._reader = reader_for(given)
        self._room = bytearray(_EMPTY.ljust(_ROOM_BYTES))
        self._unsent: list[bytes] = []
        self._opening: asyncio.Task[None] | None = None
        self._writer: Any = None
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
        try:
            self._idle.pop(self, None)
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
        except BaseException:
            self.close()
            raise
        return reply

    async def _open(self) -> None:
        connection = await self._pool.get_connection(*COMMAND_NAME)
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
            self.close(error if isinstance(error, Exception) else None)  # a KeyboardInterrupt has left the loop already

    def _flush(self) -> None:
        if not self.waiting:  # it was closed
            return
        if len(self._unsent) == len(self.waiting):
            self._progress_at = time.monotonic()
        if self._timer is None and self._timeout_s:
            self._timer = self._loop.call_later(self._timeout_s, self._check)
        try:
            data, self._unsent = b"".join(self._unsent), []
            if not self._transport.is_closing():  # or `connection_lost` is due, and uvloop would raise
                self._transport.write(data)
        except BaseException:
            self.close()
            raise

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

    def get_buffer(self, sizehint: int) -> memoryview:
        if not self._room.startswith(_EMPTY):  # an exception has come between the transport's read and `buffer_updated`
            self.close()
        return memoryview(self._room)  # asyncio's TLS reads into slices of it, which must not be copies

    def buffer_updated(self, nbytes: int) -> None:
        try:
            self._progress_at = time.monotonic()
            self._reader.feed(self._room, 0, nbytes)  # type: ignore[arg-type]  # it takes any buffer
            self._room[: len(_EMPTY)] = _EMPTY
            self._answer()
        except BaseException:
            self.close()
            raise

    def _answer(self) -> None:
        reader, waiting = self._reader, self.waiting
        while waiting:
            try:
                reply = reader.gets()
            except UnicodeDecodeError as error:  # hiredis has read the whole reply
                reply = error.with_traceback(None)
            except (redis.InvalidResponse, TypeError, ValueError, LookupError, MemoryError) as error:  # of the reply
                reply = redis.InvalidResponse(str(error))
            if reply is INCOMPLETE:
                return
            if not waiting[0].done():
                waiting[0].set_result(reply)
            waiting.popleft()
            if isinstance(reply, redis.RedisError):
                if isinstance(reply, redis.InvalidResponse):
                    return self.close()
                self._is_retired |= isinstance(reply, redis.ConnectionError)  # such as NOAUTH: log in anew
        if self._is_retired or reader.has_data():  # data that nobody has asked for
            self.close()
        else:
            self._idle[self] = None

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
        if self._writer:  # first, so that no reply comes for the wrong request
            self._writer.transport.abort()
        elif self._opening:
            self._opening.cancel()
        self._idle.pop(self, None)
        for reply in self.waiting:
            if not reply.done():
                reply.set_result(_copy(error) if error else redis.ConnectionError("Connection closed by client."))
        self.waiting.clear()
        if self._timer:
            self._timer.cancel()


def _copy(error: BaseException) -> BaseException:
    # Each task adds its own traceback. `copy.copy` would call a constructor whose arguments are unknown.
    twin = type(error).__new__(type(error), *error.args)
    vars(twin).update(vars(error))
    return twin
