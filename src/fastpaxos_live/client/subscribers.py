"""`pubsub()` of the clients: redis-py's subscribers, which miss no message in silence.

A subscriber asks for parcels, and so knows its position among the cell's messages. When its connection breaks, it
resumes from there at the first replica that still has them. If none has, it subscribes anew, and its next read raises
MessagesLost. Only a read gives up a connection, so all that has arrived there is read first.
"""

import asyncio
import threading
import time
from collections import deque
from contextlib import suppress
from inspect import isawaitable
from math import inf
from typing import Any, ClassVar

import redis
import redis.asyncio
from redis.exceptions import AuthenticationError, AuthorizationError

from ..codec.refusals import says
from ..request_kinds import name_of
from ..spec.errors import ERR_MESSAGES_BEHIND
from ..spec.outcomes import Outcome
from .attempts import Attempt, called, run, run_async
from .connections import COMMAND_NAME
from .options import UNIX
from .pushes import SocketPushes, StreamPushes, is_push
from .replicas import SLOW_S, Replicas, Use
from .requests import POOL_FULL, WITNESS, code_of, master_named, means
from .routing import Args, Steps

PAUSE_S = 0.1  # after no replica has taken the subscriptions
BEHIND_S = 5.0  # for a replica to reach the position, which may take an election

_READ_S_MAX = 3600.0  # of one wait, since that of `poll` has a limit
_RESUME = "FPL.PROXY", b"RESUME"
_JOINING = b"subscribe", b"psubscribe", b"ssubscribe"
_LEAVING = {b"unsubscribe": b"subscribe", b"punsubscribe": b"psubscribe", b"sunsubscribe": b"ssubscribe"}
_OF_REPLICA = b"__redis__:invalidate", b"switch-master", b"+slave"  # ends of the channels whose messages none keeps


class MessagesLost(redis.ConnectionError):
    """A subscriber has lost its connection, and may have missed messages. It has subscribed again, so read on."""


class _Refused(Exception):
    """A replica can't resume from the position."""


class _Subscriptions:
    """What a subscriber keeps from one connection to the next, until it is closed."""

    def __init__(self) -> None:
        self.pushes: Any = None  # of the connection, once that has the subscriptions
        self.inbox: deque[Any] = deque()  # what comes before its values
        self.position = b""  # of the last connection
        self.is_used = False
        # Names by the command that subscribes. They count from their request on: its confirmation may get lost.
        self.wanted: dict[bytes, dict[bytes, None]] = {kind: {} for kind in _JOINING}
        self.confirmed: set[tuple[bytes, bytes]] = set()
        self.leaving: set[tuple[bytes, bytes]] = set()  # redis-py waits for their confirmations

    def is_empty(self) -> bool:
        return not any(self.wanted.values())

    def note_request(self, command: bytes, names: list[bytes]) -> None:
        if command in _JOINING:
            self.wanted[command] |= dict.fromkeys(names)
        elif kind := _LEAVING.get(command):
            for name in names or [*self.wanted[kind]]:
                self.wanted[kind].pop(name, None)
                self.leaving.add((kind, name))

    def note_value(self, value: Any) -> None:
        if isinstance(value, list) and len(value) == 3 and isinstance(value[2], int):
            if kind := _LEAVING.get(value[0]):
                self.leaving.discard((kind, value[1]))
                self.confirmed.discard((kind, value[1]))
            else:
                self.confirmed.add((value[0], value[1]))

    def joining(self) -> list[Args]:
        """Return the requests that subscribe again. One fails as a whole, so unconfirmed names have their own."""
        groups: dict[tuple[bytes, bool], list[bytes]] = {}
        for kind, names in self.wanted.items():
            for name in names:
                groups.setdefault((kind, (kind, name) in self.confirmed), []).append(name)
        return [(kind, *names) for (kind, _), names in groups.items()]

    def left(self) -> list[Args]:
        """Return the requests that unsubscribe, and that have no confirmation yet."""
        left = [(kind, name) for kind, name in [*self.leaving] if name not in self.wanted[kind]]
        return [(command, name) for command, its in _LEAVING.items() for kind, name in left if kind == its]

    def resumes_at(self) -> bytes:
        """Return the position, unless that is of no use."""
        has_own = any(name.endswith(_OF_REPLICA) for names in self.wanted.values() for name in names)
        return b"" if has_own or self.is_empty() else self.position


class _Subscribing:
    """What both subscribers do. The generators yield attempts."""

    HEALTH_CHECK_MESSAGE: str
    _disconnecting: ClassVar[dict[str, bool]]  # the options that close a connection at once
    _pushes_of: Any  # the class
    connection: Any
    connection_pool: Any
    encoder: Any
    push_handler_func: Any

    def __init__(self, replicas: Replicas, addresses: tuple[str, ...], retry_s: float, **options: Any) -> None:
        self._replicas, self._retry_s = replicas, retry_s
        self._addresses = [one for one in addresses if not one.startswith(UNIX)] or [*addresses]
        self._kept = _Subscriptions()
        self._is_in_cluster = False  # whose cells each have their own positions
        self._checked_at = time.monotonic()
        base: Any = super()
        base.__init__(self._pool_of(self._addresses[0]), **options)

    def _pool_of(self, address: str) -> Any:
        return self._replicas.of(address, Use.SUBSCRIBED).connection_pool

    # --- requests and reads
    def _sent(self, args: Args) -> Steps[None]:
        yield from self._connected(kept := self._kept)
        command, pushes = name_of(args[0]).encode(), kept.pushes
        names = [bytes(self.encoder.encode(name)) for name in args[1:]]
        # The position must not be from before the request, or a resumption would bring earlier messages.
        renews = command in _JOINING and pushes.has_parcels
        if renews and kept.is_empty():
            pushes.position = b""
        kept.note_request(command, names)
        pushes.unwanted += renews
        yield called(pushes.send, *[_RESUME] * renews, args)

    def _begin_read(self, block: bool, timeout: float | None) -> tuple[_Subscriptions, float]:
        # Returns what is read, and until when.
        if not self._kept.is_used:
            raise RuntimeError("pubsub connection not set: did you forget to call subscribe() or psubscribe()?")
        return self._kept, inf if block or timeout is None else time.monotonic() + timeout

    def _is_check_due(self) -> bool:
        interval_s, now = self._replicas.options.get("health_check_interval"), time.monotonic()
        if is_due := bool(interval_s and now > self._checked_at + interval_s):
            self._checked_at = now
        return is_due

    def _has_response(self, kept: _Subscriptions) -> bool:
        if not kept.inbox and (pushes := kept.pushes) and pushes.values:
            kept.inbox, pushes.values = pushes.values, kept.inbox
        return bool(kept.inbox)

    def _response(self, kept: _Subscriptions) -> Any:
        value, check = kept.inbox.popleft(), self.encoder.encode(self.HEALTH_CHECK_MESSAGE)
        if isinstance(value, Exception):
            raise value
        if value in (check, [b"pong", check]):
            return None
        kept.note_value(value)
        response = self._decoded(value)
        return self.push_handler_func(response) if self.push_handler_func and is_push(value) else response

    def _decoded(self, value: Any) -> Any:
        return [*map(self._decoded, value)] if isinstance(value, list) else self.encoder.decode(value)

    def _replaced(self, kept: _Subscriptions, broken: Any) -> Steps[None]:
        if broken and kept.pushes is broken:
            kept.position, kept.pushes = broken.position, None
        yield from self._connected(kept)

    # --- connections
    def _connected(self, kept: _Subscriptions) -> Steps[None]:
        if kept.pushes and kept is self._kept:
            return
        position, deadline = kept.resumes_at(), time.monotonic() + self._retry_s
        pause_s, awaits_until = 0.0, inf
        while errors := (yield from self._round(kept, position, deadline, pause_s)):
            now, pause_s = time.monotonic(), PAUSE_S
            if refusals := [error for error in errors if isinstance(error, _Refused)]:
                awaits_until = min(awaits_until, now + BEHIND_S, deadline)
                if now >= awaits_until or not any(says(one, ERR_MESSAGES_BEHIND) for one in refusals):
                    position, pause_s = b"", 0.0
            elif now >= deadline:
                raise redis.ConnectionError(str(errors[-1])) from errors[-1]

    def _round(self, kept: _Subscriptions, position: bytes, deadline: float, pause_s: float) -> Steps[list[Exception]]:
        # Tries each replica, and returns their errors unless one takes the subscriptions.
        errors: list[Exception] = []
        for address in self._addresses:  # a witness may add one
            try:
                yield from self._open(kept, address, 0.0 if errors else pause_s)
                yield from self._join(kept, address, position, deadline)
                return []
            except (redis.RedisError, _Refused) as error:
                errors.append(error)
                if kept is self._kept:
                    yield from self._let_go()
                if kept is not self._kept or isinstance(error, redis.RedisError) and _is_final(error):
                    raise
                if isinstance(error, redis.RedisError) and code_of(error) == WITNESS:
                    self._addresses += {master_named(error)} - {"", *self._addresses}
        return errors

    def _open(self, kept: _Subscriptions, address: str, pause_s: float) -> Steps[None]:
        pool = self._pool_of(address)
        if kept is self._kept:
            yield from self._let_go()
            connection = yield Attempt(None, (), {"call": lambda _: pool.get_connection(*COMMAND_NAME)}, pause_s)
            if kept is self._kept:
                self.connection_pool, self.connection = pool, connection
                return
            yield called(pool.release, connection)
        raise redis.ConnectionError("The subscriber was closed")

    def _let_go(self) -> Steps[None]:
        if connection := self.connection:
            pool, self.connection = self.connection_pool, None
            yield called(connection.disconnect, **self._disconnecting)
            yield called(pool.release, connection)

    def _join(self, kept: _Subscriptions, address: str, position: bytes, deadline: float) -> Steps[None]:
        # Changes `kept` only at its end, so that it may be interrupted.
        pushes = self._pushes_of(self.connection)
        yield from _ask(pushes, ("HELLO", b"FPL", b"DATA"), deadline)  # a witness refuses it
        pushes.has_parcels = not self._is_in_cluster and (yield from _ask(pushes, _RESUME, deadline)) == b"OK"
        if pushes.has_parcels:  # so this is no proxy, of which some fail at the next request
            hints = yield from _ask(pushes, ("HELLO", b"FPL"), deadline)
            if isinstance(hints, bytes) and b"cluster" in hints.split():
                self._is_in_cluster = True
                yield from self._open(kept, address, 0.0)
                return (yield from self._join(kept, address, position, deadline))
        heard: list[Any] = []
        if position:
            yield from _resume(pushes, kept, position, heard, deadline)
        elif not kept.is_empty():
            heard.append(MessagesLost("The connection broke, and no replica has the messages since; read on"))
            yield from _subscribe(pushes, kept, heard, deadline)
        if left := kept.left():
            yield called(pushes.send, *left)
        kept.inbox += heard
        kept.pushes, kept.is_used = pushes, True


def _is_final(error: redis.RedisError) -> bool:
    if isinstance(error, redis.ResponseError):
        return not means(error, Outcome.LATER) and code_of(error) != WITNESS
    is_denied = isinstance(error, AuthenticationError | AuthorizationError) or str(error) == POOL_FULL
    return is_denied or not isinstance(error, redis.ConnectionError | redis.TimeoutError)


def _next(pushes: Any, deadline: float) -> Steps[Any]:
    # Returns the next value, but raises an error that is about the replica or the connection.
    while not pushes.values:
        if not (yield called(pushes.receive, min(max(deadline - time.monotonic(), SLOW_S), _READ_S_MAX))):
            raise redis.TimeoutError("Timeout while subscribing")
    value = pushes.values.popleft()
    if isinstance(value, redis.RedisError) and not (isinstance(value, redis.ResponseError) and _is_final(value)):
        raise value
    return value


def _ask(pushes: Any, request: Args, deadline: float) -> Steps[Any]:
    yield called(pushes.send, request)
    return (yield from _next(pushes, deadline))


def _subscribe(pushes: Any, kept: _Subscriptions, heard: list[Any], deadline: float) -> Steps[None]:
    for request in kept.joining():
        yield called(pushes.send, request)
        left = len(request) - 1
        while left:
            heard.append(value := (yield from _next(pushes, deadline)))
            left = 0 if isinstance(value, Exception) else left - (value[0] == request[0])


def _resume(pushes: Any, kept: _Subscriptions, position: bytes, heard: list[Any], deadline: float) -> Steps[None]:
    if not pushes.has_parcels:
        raise _Refused
    if (reply := (yield from _ask(pushes, (*_RESUME, position), deadline))) != b"OK":
        raise _Refused(reply)
    pushes.position = position
    yield from _subscribe(pushes, kept, heard, deadline)
    try:
        reply = yield from _ask(pushes, _RESUME, deadline)
        while isinstance(reply, list):
            heard.append(reply)
            reply = yield from _next(pushes, deadline)
    except redis.ConnectionError as error:  # it would happen each time, if they exceed `client-output-buffer-limit`
        raise _Refused from error
    if reply != b"OK":
        raise _Refused(reply)


def _left_s(until: float) -> float:
    return min(max(until - time.monotonic(), 0.0), _READ_S_MAX)


def _show_in_thread(error: BaseException, _: Any, thread: threading.Thread) -> None:
    if not isinstance(error, MessagesLost):
        raise error
    threading.excepthook(threading.ExceptHookArgs((type(error), error, error.__traceback__, thread)))


def _show_in_task(error: BaseException, _: Any) -> None:
    if not isinstance(error, MessagesLost):
        raise error
    asyncio.get_running_loop().call_exception_handler({"message": str(error), "exception": error})


class PubSub(_Subscribing, redis.client.PubSub):
    """The subscriber of a `Client`. One thread may read while others subscribe."""

    _disconnecting: ClassVar = {}
    _pushes_of = SocketPushes

    def __init__(self, *args: Any, **options: Any) -> None:
        self._guard = threading.RLock()  # for connecting and sending
        super().__init__(*args, **options)

    def reset(self) -> None:
        """End all subscriptions, and close the connection."""
        self._kept = _Subscriptions()
        super().reset()

    def execute_command(self, *args: Any) -> None:
        """Send a request, whose reply a later read returns."""
        with self._guard:
            run(self._sent(args))

    def parse_response(self, block: bool = True, timeout: float | None = 0) -> Any:
        """Return the next reply or push, or None after `timeout` unless `block`. Raises MessagesLost."""
        kept, until = self._begin_read(block, timeout)
        if self._is_check_due():
            self.ping(self.HEALTH_CHECK_MESSAGE)
        while not self._has_response(kept):
            with suppress(redis.ConnectionError):
                if pushes := kept.pushes:
                    if pushes.receive(_left_s(until)) or time.monotonic() < until:
                        continue
                    return None
            with self._guard:
                run(self._replaced(kept, pushes))
        return self._response(kept)

    def run_in_thread(
        self, sleep_time: float = 0.0, daemon: bool = False, exception_handler: Any = None, *args: Any, **options: Any
    ) -> Any:
        """Do the same as redis-py. Without a handler, MessagesLost goes to `threading.excepthook`, and ends nothing."""
        return super().run_in_thread(sleep_time, daemon, exception_handler or _show_in_thread, *args, **options)


class AsyncPubSub(_Subscribing, redis.asyncio.client.PubSub):
    """The subscriber of an `AsyncClient`."""

    _disconnecting: ClassVar = {"nowait": True}
    _pushes_of = StreamPushes

    def __init__(self, *args: Any, **options: Any) -> None:
        self._guard = asyncio.Lock()
        super().__init__(*args, **options)

    async def aclose(self) -> None:
        """End all subscriptions, and close the connection."""
        self._kept = _Subscriptions()
        await super().aclose()

    async def connect(self) -> None:
        """Connect, unless that is done."""
        async with self._guard:
            await run_async(self._connected(self._kept))

    async def execute_command(self, *args: Any) -> None:
        """Send a request, whose reply a later read returns."""
        async with self._guard:
            await run_async(self._sent(args))

    async def parse_response(self, block: bool = True, timeout: float | None = 0) -> Any:
        """Do the same as `PubSub`."""
        kept, until = self._begin_read(block, timeout)
        if self._is_check_due():
            await self.ping(self.HEALTH_CHECK_MESSAGE)
        while not self._has_response(kept):
            with suppress(redis.ConnectionError):
                if pushes := kept.pushes:
                    if await pushes.receive(_left_s(until)) or time.monotonic() < until:
                        continue
                    return None
            async with self._guard:
                await run_async(self._replaced(kept, pushes))
        return await response if isawaitable(response := self._response(kept)) else response

    async def run(self, *, exception_handler: Any = None, **options: Any) -> None:
        """Do the same as redis-py. Without a handler, MessagesLost goes to that of the loop, and ends nothing."""
        handler: Any = exception_handler or _show_in_task
        await super().run(exception_handler=handler, **options)
