"""The clients of redis-py through which a client reaches single replicas, and their options."""

import weakref
from enum import IntEnum, auto
from functools import partial
from math import inf
from typing import Any

import redis
import redis.asyncio

from ..text import parse_address
from .connections import READWRITE, SHARE, AsyncPool, Pool, State
from .lines import Packer
from .options import OF_POOL, UNIX, login_for, settings
from .replica import AsyncReplica, Replica, has_short_way

# Without the option `socket_timeout`, a request that is not simply repeated gets this much more time. That makes the
# 5 s of redis-py.
SLOW_S = 3.0


class Use(IntEnum):
    """What the connections of a pool are for."""

    REDIRECTED = auto()  # a follower answers MOVED
    FORWARDED = auto()  # it forwards requests
    PLAIN = auto()  # so it does here, for redis-py's own pipelines and whoever takes the client's pool
    SUBSCRIBED = auto()
    NEAR = auto()  # for reads, which a follower forwards
    TIMING = auto()  # of round trips


_LAST = {Use.REDIRECTED: READWRITE, Use.NEAR: SHARE}  # after READWRITE, a follower answers MOVED
_TIMEOUTS_S = {Use.NEAR: 0.5, Use.TIMING: 0.05}  # at most, since a read waits meanwhile


class Replicas:
    """Those of one client. They don't keep it alive, so one that is dropped gives up its connections at once."""

    def __init__(self, client: Any, options: dict[str, Any], retries_messages: bool) -> None:
        self.retries_messages = retries_messages
        self._client, self._is_async = weakref.ref(client), isinstance(client, redis.asyncio.Redis)
        self.options = settings(options, options.get("redis_connect_func"))
        self.state = State(self.options, login_for(options).renewable)
        self.slow_s = 0.0 if "socket_timeout" in options else SLOW_S
        self.has_short_way = has_short_way(client, options)
        self.old_until = 0.0  # until then, its cell is taken for one without PIPELINED
        self.made: dict[tuple[str, Use], Any] = {}

    def of(self, address: str, use: Use = Use.REDIRECTED) -> Any:
        """Return the client of a replica."""
        return self.made.get((address, use)) or self.made.setdefault((address, use), self._make(address, use))

    def _make(self, address: str, use: Use) -> Any:
        connect = self.state.connect_async if self._is_async else self.state.connect
        options: dict[str, Any] = self.options | {"redis_connect_func": partial(connect, last=_LAST.get(use, ()))}
        if use is Use.SUBSCRIBED:  # a channel may be silent for any time, and a cache would wrap the connection
            options = {"socket_keepalive": True} | {name: one for name, one in options.items() if "cache" not in name}
        is_unix = address.startswith(UNIX)
        options |= {"unix_socket_path": address.removeprefix(UNIX)} if is_unix else parse_address(address)._asdict()
        if use is Use.PLAIN and self.slow_s:
            options["socket_timeout"] += self.slow_s
        for name in ("socket_timeout", "socket_connect_timeout") if use in _TIMEOUTS_S else ():
            options[name] = min(options[name] or inf, _TIMEOUTS_S[use])
        kind, parser = (options.pop(name, None) for name in OF_POOL)
        replica: Any = (AsyncReplica if self._is_async else Replica)(**options)
        replica.owner, replica.has_short_way = self._client, self.has_short_way
        pool = replica.connection_pool  # only redis.Redis knows how its options become those of a pool
        pool.__class__ = AsyncPool if self._is_async else Pool
        pool.adopt(self.state, is_limited=use in (Use.PLAIN, Use.SUBSCRIBED))
        pool.connection_kwargs |= {"parser_class": parser} if parser else {}
        if not self._is_async:
            pool.connection_kwargs["command_packer"] = Packer(pool.get_encoder().encode)
        if kind and is_unix == issubclass(kind, _UNIX_CONNECTIONS):
            pool.connection_class = kind
        return replica


_UNIX_CONNECTIONS = redis.UnixDomainSocketConnection, redis.asyncio.UnixDomainSocketConnection
