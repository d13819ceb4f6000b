"""Clients of a cell or cluster: those of redis-py, but each write is executed exactly once, also when a master dies.

    cell = Client("127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003")
    cell.incr("visits")

A client follows the master. If it gets no reply, or a transient error, it retries the request at the next replica
for up to `retry_timeout` seconds. Writes and messages are numbered requests of a session (FPL.SESSION), so a retry gets
the first reply. Each request in flight has its own session: threads and tasks may share a client. At most
`max_connections` requests are in flight (100), and the others wait, so a client has no more sessions than that.

What no session can take is sent as redis-py sends it, and again only if it was certainly not executed: a
pipeline that can't be one MultiOp in a session, such as one with `info`, and a transaction with WATCH in a cluster, at
a follower or below level 8.

It also follows changes of members: while it is in use, it asks for their addresses once a second, and whenever another
replica begins to answer it.

A blocking command such as `blpop` waits for as long as it is told to, whatever `socket_timeout` is, and gets its
element exactly once. It asks again every ten seconds, so that it notices a replica that has fallen silent.

`watch` returns every change of the matching keys, in order, whichever replicas die meanwhile. `pubsub` does that
for messages, or else raises MessagesLost.

In a cluster each request goes to the cell of its slot, with a session of that cell. So all keys of a request or a
transaction must be in one slot. Commands about all keys, such as `scan`, and `watch` cover all cells.

`select`, `auth` and the like hold for all connections of a client. Without the options `username` and `password`, the
variables of `fastpaxos_live.client.login` apply. TLS is on with a rediss:// address, with `ssl=True`, an option that
gives a CA or a certificate, or those variables.
"""

import asyncio
import os
import time
from contextlib import suppress
from typing import Any, Self

import redis
import redis.asyncio

from ..watch import AsyncWatch, Watch
from ..watch import Change as Change
from ..watch import CursorLost as CursorLost
from .attempts import run, run_async
from .commands import QuickCommands
from .options import UNIX, of_url, resolve
from .pipelines import AsyncPipeline as AsyncPipeline
from .pipelines import Pipeline as Pipeline
from .places import AsyncPlaces, Places, forget_closed_loops
from .plans import PLANS, Plan, plan_of
from .replicas import Replicas, Use
from .requests import code_of as code_of
from .routing import Args, Steps
from .seed import Seed
from .subscribers import AsyncPubSub, PubSub
from .subscribers import MessagesLost as MessagesLost


class Following(QuickCommands):
    """What both clients have in common."""

    response_callbacks: Any
    _assigned: Any = None
    used: Any = None

    def __init__(
        self, *addresses: str | int, retry_timeout: float = 30.0, patience: float | None = None,
        retry_publish: bool = True, **options: Any,
    ) -> None:
        given, self._options = resolve(addresses, options)
        self.replicas = Replicas(self, self._options, retry_publish)
        self._seed = Seed(self.replicas, given, retry_timeout if patience is None else patience)
        self._places: dict[Any, Any] = {}  # see `_places_of`
        base: Any = super()
        base.__init__(connection_pool=self.connection_pool)

    @classmethod
    def from_url(cls, url: str, **options: Any) -> Any:
        """Return the client for redis://HOST:PORT,HOST:PORT with all replicas, or some of them.

        The URL may have the options that redis.Redis takes there. Raises ValueError.
        """
        addresses, options = of_url(url, options)
        return cls(*addresses, **options)

    @property
    def connection_pool(self) -> Any:
        """The pool of plain connections to the replica that is in use."""
        return self.replicas.of(self._seed.router.near.address, Use.PLAIN).connection_pool

    @connection_pool.setter
    def connection_pool(self, pool: Any) -> None:
        pass  # redis-py's constructor sets it

    @property
    def connection(self) -> Any:
        """The connection that a `client()` has used last. One that is assigned gets all commands, as in redis-py."""
        if self._assigned or not self._options.get("single_connection_client"):
            return self._assigned
        if self.used is None and isinstance(self, redis.Redis):  # redis-py has one from the start
            self.execute_command("HELLO")
        return self.used

    @connection.setter
    def connection(self, connection: Any) -> None:
        self._assigned = connection

    @connection.deleter
    def connection(self) -> None:
        self._assigned = None

    def client(self) -> Self:
        """Return a client with the same options, which has one request in flight at a time."""
        given, options = self._seed.given, self._options | {"single_connection_client": True}
        if given[0].startswith(UNIX):
            given, options["unix_socket_path"] = given[1:], given[0].removeprefix(UNIX)
        options |= {"retry_timeout": self._seed.retry_s, "retry_publish": self.replicas.retries_messages}
        return type(self)(*given, **options)

    def pubsub(self, **options: Any) -> Any:
        """Return a subscriber. If its replica dies, it resumes at another one, or else a read raises MessagesLost."""
        kind = PubSub if isinstance(self, redis.Redis) else AsyncPubSub
        return kind(self.replicas, self._seed.given, self._seed.retry_s, **options)

    def _places_of(self, user: object, kind: type) -> Any:
        # Returns the semaphore for requests under way. One without a connection would only hold a session. The user is
        # a process, since a child has none of its parent's requests, or an event loop, which its semaphore is bound to.
        if user not in self._places:
            forget_closed_loops(self._places)
            count = 1 if self._options.get("single_connection_client") else self.replicas.options["max_connections"]
            return self._places.setdefault(user, kind(count, self._seed.retry_s))
        return self._places[user]


class Client(Following, redis.Redis):
    """A client of the cell or cluster with replicas at these addresses; `options` are those of redis.Redis.

    Instead of addresses it takes what redis.Redis does, such as `host` and `port`, and learns the other replicas there.

    `socket_timeout` is the time for one attempt. A write that fails after `retry_timeout` seconds may have been
    executed if its error is that of an attempt without a reply, such as redis.TimeoutError. `patience` is an older
    name of `retry_timeout`. A message counts as a write; with `retry_publish=False` it needs no log entry, and is sent
    at most once.
    """

    run = staticmethod(run)

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, and return its parsed reply."""
        if self._assigned:
            return super().execute_command(*args, **options)
        if plan := PLANS.get(args[0]) or plan_of(args):
            return self.execute_plain(args, options, plan)
        return self.run_in_turn(self._seed.asked(args, options))

    def execute_plain(self, args: Args, options: dict[str, Any], plan: Plan) -> Any:
        seed, pid, now, me = self._seed, os.getpid(), time.monotonic(), object()
        places = self._places.get(pid) or self._places_of(pid, Places)
        try:
            try:
                places.acquire(me)
                if not (first := seed.begin(args, plan, time.monotonic(), pid)):
                    return run(seed.plainly(args, options, plan, now + seed.retry_s))
                try:
                    reply = first.replica.ask(first.args, args[0], options, plan, first.extra_s)
                except redis.RedisError as error:
                    failure = [error]
                except BaseException:
                    first.end()
                    raise
                else:
                    first.end()
                    return reply
                return run(seed.plainly(args, options, plan, now + seed.retry_s, first), failure)
            finally:
                places.release(me)
        except BaseException:  # a signal's handler may have raised within `release`
            places.release(me)
            raise

    def run_in_turn(self, steps: Steps[Any]) -> Any:
        places, me = self._places_of(os.getpid(), Places), object()
        try:
            try:
                places.acquire(me)
                return run(steps)
            finally:
                places.release(me)
        except BaseException:
            places.release(me)
            raise

    def watch(self, pattern: str | bytes = "*", *, cursor: str | bytes | None = None) -> Watch:  # type: ignore[override]
        """Return the changes of the keys that match, from this call on, or after `cursor`."""
        begins = self.execute_command("FPL.CURSOR") if cursor is None else cursor
        timeout = self.replicas.options["socket_timeout"]
        return Watch(lambda args: run(self._seed.changes(args)), pattern, begins, timeout)

    def pipeline(self, transaction: bool = True, shard_hint: Any = None) -> Pipeline:
        """Return a pipeline, which is executed exactly once if it can be a MultiOp, and otherwise at most once."""
        return Pipeline(self, transaction, shard_hint)

    def close(self) -> None:
        """End the client's sessions, and close all connections."""
        for cell in self._seed.router.cells():
            with suppress(redis.RedisError):
                cell.ending().execute(raise_on_error=False)
        for replica in [*self.replicas.made.values()]:
            replica.close()

    def __del__(self) -> None:
        """Close the connections only: garbage collection must not wait for a network."""
        with suppress(Exception):  # e.g. if the constructor has failed
            for replica in self.replicas.made.values():
                replica.auto_close_connection_pool = False  # a subscriber may outlive its client
                replica.connection_pool.disconnect(inuse_connections=False)


class AsyncClient(Following, redis.asyncio.Redis):  # type: ignore[misc]  # redis-py contradicts itself
    """The same as `Client` for asyncio."""

    run = staticmethod(run_async)

    async def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, and return its parsed reply."""
        if self._assigned:
            return await super().execute_command(*args, **options)
        if plan := PLANS.get(args[0]) or plan_of(args):
            return await self.execute_plain(args, options, plan)
        return await self.run_in_turn(self._seed.asked(args, options))

    async def execute_plain(self, args: Args, options: dict[str, Any], plan: Plan) -> Any:
        seed, loop, now, me = self._seed, asyncio.get_running_loop(), time.monotonic(), object()
        places = self._places.get(loop) or self._places_of(loop, AsyncPlaces)
        try:
            try:
                if not places.take(me):
                    await places.wait(me)
                if not (first := seed.begin(args, plan, time.monotonic(), os.getpid())):
                    return await run_async(seed.plainly(args, options, plan, now + seed.retry_s))
                try:
                    reply = await first.replica.ask(first.args, args[0], options, plan, first.extra_s)
                except redis.RedisError as error:
                    failure = [error]
                except BaseException:
                    first.end()
                    raise
                else:
                    first.end()
                    return reply
                return await run_async(seed.plainly(args, options, plan, now + seed.retry_s, first), failure)
            finally:
                places.release(me)
        except BaseException:
            places.release(me)
            raise

    async def run_in_turn(self, steps: Steps[Any]) -> Any:
        places, me = self._places_of(asyncio.get_running_loop(), AsyncPlaces), object()
        try:
            try:
                if not places.take(me):
                    await places.wait(me)
                return await run_async(steps)
            finally:
                places.release(me)
        except BaseException:
            places.release(me)
            raise

    async def watch(  # type: ignore[override]
        self, pattern: str | bytes = "*", *, cursor: str | bytes | None = None
    ) -> AsyncWatch:
        """Return the changes of the keys that match, from this call on, or after `cursor`."""
        begins = await self.execute_command("FPL.CURSOR") if cursor is None else cursor
        timeout = self.replicas.options["socket_timeout"]
        return AsyncWatch(lambda args: run_async(self._seed.changes(args)), pattern, begins, timeout)

    def pipeline(self, transaction: bool = True, shard_hint: Any = None) -> AsyncPipeline:
        """Return a pipeline, which is executed exactly once if it can be a MultiOp, and otherwise at most once."""
        return AsyncPipeline(self, transaction, shard_hint)

    async def aclose(self, close_connection_pool: bool | None = None) -> None:
        """End the client's sessions, and close all connections."""
        for cell in self._seed.router.cells():
            with suppress(redis.RedisError):
                await cell.ending().execute(raise_on_error=False)
        for replica in [*self.replicas.made.values()]:
            await replica.aclose()
        self._places.clear()  # or it would keep each loop that has used it

    def __del__(self, *_: Any) -> None:
        """Close the idle connections, as far as that is possible without waiting."""
        with suppress(Exception):  # e.g. if the constructor has failed, or the loop is closed
            if asyncio.get_running_loop() in self._places:  # no other thread may touch them
                for replica in self.replicas.made.values():
                    replica.close_lines()
                    for connection in replica.connection_pool._available_connections:
                        connection._close()
