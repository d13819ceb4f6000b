"""redis-py's client of one replica, and a short way through it for plain requests. Neither repeats a request.

The short way passes no pool, and hiredis packs the request. Whatever is unusual takes redis-py's own way, such as a
text that is not valid Unicode.
"""

import asyncio
import codecs
import os
import select
from collections.abc import Callable
from typing import Any

import redis
import redis.asyncio
from redis.client import EMPTY_RESPONSE, NEVER_DECODE
from redis.connection import Encoder

from .async_lines import AsyncLines
from .connections import AsyncExchanging, Exchanging, NamedConnection, State, longer_timeout
from .lines import Line, pack
from .places import forget_closed_loops
from .plans import Plan
from .routing import Args

# With one of these options, redis-py does more for a request than the short way would.
_LONG_WAY = "connection_class", "parser_class", "credential_provider", "redis_connect_func", "cache", "cache_config"
_ENCODE = Encoder("utf-8", "strict", False).encode


def has_short_way(client: Any, options: dict[str, Any]) -> bool:
    """Return whether a client with these options may take the short way."""
    return (
        all(options.get(name) is None for name in _LONG_WAY)
        and hasattr(select, "poll")  # eventlet removes it
        and not options.get("single_connection_client")
        and codecs.lookup(options.get("encoding", "utf-8")).name == "utf-8"
        and type(client).parse_response in (redis.Redis.parse_response, redis.asyncio.Redis.parse_response)
    )


def parsed(callback: Any, reply: Any, options: dict[str, Any]) -> Any:
    """Return what a callback of redis-py makes of a reply to a request with these options."""
    if "keys" in options or NEVER_DECODE in options:
        options = {name: one for name, one in options.items() if name not in ("keys", NEVER_DECODE)}
    return callback(reply, **options)


def _packed(args: Args, options: dict[str, Any], state: State) -> bytes:
    # Returns nothing for a request that redis-py must send. It heeds `encoding_errors`, and handles pushes.
    if NEVER_DECODE in options or EMPTY_RESPONSE in options or "client tracking" in state.changes:
        return b""
    try:
        return pack(args, _ENCODE)
    except UnicodeError:
        return b""


class PlainPipeline(Exchanging, redis.client.Pipeline):
    """redis-py's pipeline."""


class AsyncPlainPipeline(AsyncExchanging, redis.asyncio.client.Pipeline):  # type: ignore[misc]
    """The same for asyncio."""


class Replica(Exchanging, redis.Redis):
    """For threads. On the short way, a request borrows an idle connection, and returns it only after its reply."""

    owner: Callable[[], Any]  # a weak reference to the client, whose callbacks parse each reply
    has_short_way: bool
    connection_pool: Any

    def ask(self, args: Args, name: Any, options: dict[str, Any], plan: Plan, extra_s: float) -> Any:
        """Return the reply to a plain request, as the callback for `name` parses it with these options."""
        pool = self.connection_pool
        packed = self.has_short_way and _packed(args, options, pool.state)
        if not packed or not (connection := _borrow(pool)):
            return self.execute_command(*args, inner=name, extra_s=extra_s, **options)
        try:
            if extra_s:
                with longer_timeout(connection, extra_s):
                    reply = connection.line.exchange(packed)
            else:
                reply = connection.line.exchange(packed)
        except BaseException:
            connection.disconnect()
            raise
        if isinstance(reply, Exception):
            if not isinstance(reply, redis.ResponseError):
                connection.disconnect()
            pool._available_connections.append(connection)
            try:
                raise reply
            finally:
                del reply  # its traceback has this frame
        pool._available_connections.append(connection)
        callback = self.owner().response_callbacks.get(name)
        return parsed(callback, reply, options) if callback else reply

    def pipeline(self, transaction: bool = True, shard_hint: Any = None) -> PlainPipeline:
        """Return a pipeline at this replica."""
        return PlainPipeline(self.connection_pool, self.response_callbacks, transaction, shard_hint)

    def parse_response(  # type: ignore[override]
        self, connection: Any, name: Any, /, inner: Any = "", extra_s: float = 0.0, **options: Any
    ) -> Any:
        """Read a reply. `inner` names the command within the request of a session."""
        client = self.owner()
        client.used = connection
        if not extra_s:
            return client.parse_response(connection, inner or name, **options)
        with longer_timeout(connection, extra_s):
            return client.parse_response(connection, inner or name, **options)


def _borrow(pool: Any) -> Any:
    # Returns an idle connection with a `line`, unless redis-py must prepare one.
    if pool.pid != os.getpid():
        return None
    try:
        connection = pool._available_connections.pop()
    except IndexError:
        return None
    if (sock := connection._sock) and connection.applied_changes is pool.state.changes:
        if (line := getattr(connection, "line", None)) is None or line.sock is not sock:
            line = connection.line = Line(sock, pool.connection_kwargs)
        if not line.poll(0):  # a write after the replica's FIN would leave a needless doubt about its outcome
            return connection
    pool._available_connections.append(connection)
    return None


class AsyncReplica(AsyncExchanging, redis.asyncio.Redis):  # type: ignore[misc]  # redis-py contradicts itself
    """For asyncio. On the short way, a request takes a line."""

    owner: Callable[[], Any]
    has_short_way: bool
    connection_pool: Any

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        if self.connection_pool.connection_class is redis.asyncio.Connection:
            self.connection_pool.connection_class = NamedConnection
        # No loop touches the lines of another one: after a fork, that would take them from the parent.
        self._lines: dict[asyncio.AbstractEventLoop, AsyncLines] = {}

    async def ask(self, args: Args, name: Any, options: dict[str, Any], plan: Plan, extra_s: float) -> Any:
        """Do the same as `Replica`."""
        pool, loop = self.connection_pool, asyncio.get_running_loop()
        if not (packed := self.has_short_way and _packed(args, options, pool.state)):
            return await self.execute_command(*args, inner=name, extra_s=extra_s, **options)
        if (lines := self._lines.get(loop)) is None:
            forget_closed_loops(self._lines)
            lines = self._lines[loop] = AsyncLines(pool)
        line = lines.take(plan, len(packed))
        try:
            reply = await line.send(packed, extra_s)
        except asyncio.CancelledError:
            line.close_if_abandoned()
            raise
        if isinstance(reply, BaseException):
            try:
                raise reply
            finally:
                del reply  # its traceback has this frame
        if callback := self.owner().response_callbacks.get(name):
            reply = parsed(callback, reply, options)
            return await reply if hasattr(reply, "__await__") else reply
        return reply

    async def parse_response(  # type: ignore[override]
        self, connection: Any, name: Any, /, inner: Any = "", extra_s: float = 0.0, **options: Any
    ) -> Any:
        """Do the same as `Replica`."""
        client = self.owner()
        client.used = connection
        if not extra_s:
            return await client.parse_response(connection, inner or name, **options)
        with longer_timeout(connection, extra_s):
            return await client.parse_response(connection, inner or name, **options)

    def pipeline(self, transaction: bool = True, shard_hint: Any = None) -> AsyncPlainPipeline:
        """Return a pipeline at this replica."""
        return AsyncPlainPipeline(self.connection_pool, self.response_callbacks, transaction, shard_hint)

    def close_lines(self) -> None:
        """Close the lines of the running loop, and forget those of loops that are closed."""
        if lines := self._lines.get(loop := asyncio.get_running_loop()):
            lines.close()
            del self._lines[loop]  # only now, or an interruption would leave lines open that nobody knows
        forget_closed_loops(self._lines)

    async def aclose(self, close_connection_pool: bool | None = None) -> None:
        """Close all connections."""
        self.close_lines()
        await asyncio.sleep(0)  # a transport closes its socket in the next turn
        await super().aclose(close_connection_pool)
