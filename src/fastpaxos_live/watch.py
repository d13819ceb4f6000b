"""What `watch` of a client returns: every change of the matching keys, in order (docs/develop/watch.md)."""

import time
from collections import deque
from collections.abc import Awaitable, Callable
from math import ceil, inf
from typing import Any, NamedTuple

import redis

BLOCK_S = 1.0  # of one request; a replica that stays silent for longer is dead, not idle
LOST = ("TRIMMED", "NOHISTORY")  # codes of a replica that lacks the changes after a cursor


class Change(NamedTuple):
    """One change of a key, or of the whole database."""

    event: str  # as in Redis's keyspace notifications; or "flushdb", "flushall", "swapdb" or "slots"
    key: Any  # bytes, or str with `decode_responses`; None: any key may have changed
    version: int  # of the key afterwards, as FPL.VERSION returns it; 0: it is gone
    cursor: str  # with which a watch goes on after this change


class CursorLost(redis.ResponseError):
    """No replica that answers has all changes after the cursor. Begin a new watch, and then read the keys again."""


def text_of(word: str | bytes) -> str:
    return word.decode() if isinstance(word, bytes) else word


class _Watch:
    """What both kinds do, without I/O."""

    def __init__(self, pattern: str | bytes, cursor: str | bytes, socket_timeout: float | None) -> None:
        self._pattern = pattern
        self._block_s = min(BLOCK_S, (socket_timeout or inf) / 2)
        self._changes: deque[Change] = deque()  # received, and not returned yet
        self._given = self._received = text_of(cursor)

    @property
    def cursor(self) -> str:
        """The cursor with which another watch returns exactly what this one has not returned yet."""
        return self._given if self._changes else self._received

    def _request(self, deadline: float) -> tuple[Any, ...]:
        block_ms = ceil(1000 * min(self._block_s, max(0.0, deadline - time.monotonic())))
        return "FPL.CHANGES", self._received, "MATCH", self._pattern, *(("BLOCK", block_ms) if block_ms else ())

    def _receive(self, reply: Any) -> None:
        self._given, self._received = self._received, text_of(reply[0])
        self._changes += (Change(text_of(event), key, version, text_of(at)) for event, key, version, at in reply[1])

    def _take(self) -> Change:
        change = self._changes.popleft()
        self._given = change.cursor
        return change


def _deadline(timeout: float | None) -> float:
    return inf if timeout is None else time.monotonic() + timeout


class Watch(_Watch):
    """An endless iterator of changes, for one thread at a time.

    It raises CursorLost, or the error of any request that fails for `retry_timeout`. After the latter it can go on.
    """

    def __init__(self, ask: Callable[[tuple[Any, ...]], Any], *args: Any) -> None:
        super().__init__(*args)
        self._ask = ask

    def get(self, timeout: float | None = None) -> Change | None:
        """Return the next change, or None if the cell has had none within `timeout` seconds."""
        deadline = _deadline(timeout)
        while not self._changes:
            self._receive(self._ask(self._request(deadline)))
            if not self._changes and time.monotonic() >= deadline:
                return None
        return self._take()

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Change:
        change = self.get()
        assert change is not None
        return change


class AsyncWatch(_Watch):
    """The same as `Watch` for asyncio. A call that is cancelled loses no change."""

    def __init__(self, ask: Callable[[tuple[Any, ...]], Awaitable[Any]], *args: Any) -> None:
        super().__init__(*args)
        self._ask = ask

    async def get(self, timeout: float | None = None) -> Change | None:
        """Return the next change, or None if the cell has had none within `timeout` seconds."""
        deadline = _deadline(timeout)
        while not self._changes:
            self._receive(await self._ask(self._request(deadline)))
            if not self._changes and time.monotonic() >= deadline:
                return None
        return self._take()

    def __aiter__(self) -> AsyncWatch:
        return self

    async def __anext__(self) -> Change:
        change = await self.get()
        assert change is not None
        return change
