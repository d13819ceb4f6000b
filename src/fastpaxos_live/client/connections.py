"""A client's connections: how they begin, and how all of them follow a command such as SELECT or AUTH.

A signal's handler may raise at any step, also within redis-py. So no clean-up has to run for a pool to stay sound: it
closes each connection that comes back in the middle of its greeting or of an `exchange`, and it does not keep or count
one that never comes back.
"""

import asyncio
import socket
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from inspect import isawaitable
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any
from weakref import WeakSet, ref

import redis
import redis.asyncio

from ..request_keys import full_name, text_of
from .password import Password
from .routing import Args

# These change the state of a connection. The next request may use another one, so each connection repeats them.
OF_STATE = {
    "auth", "select", "reset", "client setname", "client setinfo", "client tracking", "client no-evict",
    "client no-touch",
}  # fmt: skip
READWRITE = ("READWRITE",)
SHARE = "FPL.PROXY", b"SHARE"
UNASKED = frozenset({"-readwrite", "-cluster|nodes"})  # the hints for a user whose rights are not known yet
COMMAND_NAME = ("",) if redis.VERSION < (5, 3) else ()  # earlier pools need one, and later ones warn of it
_UNLIMITED = 1 << 31
_ANSWERED = redis.ResponseError, redis.WatchError, redis.DataError  # after these, a connection owes no reply


class State:
    """What all connections of a client have in common, beyond its options."""

    def __init__(self, options: dict[str, Any], password: Password | None = None) -> None:
        """`password` replaces that of the options."""
        self._password = password
        self._on_connect = options.get("redis_connect_func")
        self._login = {name: options.get(name) for name in ("username", "password", "credential_provider")}
        self.changes: dict[str, Args] = {}  # the last command of each kind. It is replaced, never changed
        self.near_cell = b""  # for which a connection to a near replica must be
        self.connects = 0  # of all others: only over a new one can the client meet another cell or generation
        self.hints = UNASKED if options.get("username") else frozenset()  # the reply to HELLO FPL

    def note(self, commands: Iterable[Sequence[Any]]) -> None:
        """Remember the changes of state among commands that one connection has executed."""
        changes = before = self.changes
        for words in commands:
            if (name := full_name(words)) in OF_STATE:
                kind = text_of(words[2]).lower() if name == "client setinfo" else name
                changes = ({} if name == "reset" else changes) | {kind: (*words,)}
                if name in ("auth", "reset"):
                    self.hints = UNASKED
        if changes is not before:
            self.changes = changes

    def doubt(self) -> None:
        """Have all connections begin anew, since one may have a change that was not noted."""
        self.changes = self.changes | {"reset": (*["RESET"],)}  # a new tuple, since `is_reset` compares identities

    def is_reset(self, connection: Any) -> bool:
        """Return whether a connection must begin anew, since it is from before a RESET."""
        return connection.applied_changes.get("reset") is not self.changes.get("reset")

    def is_behind(self, connection: Any) -> bool:
        """Return whether a connection lacks a change."""
        return connection.applied_changes is not self.changes

    def _begin(self, connection: Any) -> None:
        # The password of the options may be void by now.
        login, auth = self._login, self.changes.get("auth")
        if auth:
            login = {"username": auth[1] if len(auth) > 2 else None, "password": auth[-1], "credential_provider": None}
        if auth or "reset" in self.changes:
            for name, value in login.items():
                setattr(connection, name, value)
        connection.applied_changes = {"auth": auth}

    @contextmanager
    def _logging_in(self, connection: Any) -> Iterator[None]:
        # Marks a refusal after which there is another password to try. That of the client's own AUTH stays.
        if (password := None if "auth" in self.changes else self._password) is not None:
            connection.password = password.value
        try:
            yield
        except redis.AuthenticationError as error:
            if password is not None and password.renew(connection.password):
                vars(error)["is_renewed"] = True
            raise

    def _due(self, connection: Any) -> Iterator[tuple[Args, tuple[type[Exception], ...]]]:
        # Yields each command that a connection lacks, and the errors that do no harm.
        changes, applied = self.changes, connection.applied_changes
        for kind, words in changes.items():
            if kind != "reset" and applied.get(kind) is not words:
                yield words, () if kind in ("auth", "select") else (redis.ResponseError,)
        connection.applied_changes = changes

    def _may_send(self, words: Args) -> bool:
        return bool(words) and (words != READWRITE or "-readwrite" not in self.hints)

    def _last(self, last: Args) -> tuple[Args, tuple[type[Exception], ...]]:
        # Returns the request for a connection's use, and the errors that do no harm. Without READWRITE, as in a
        # "standalone" cell, the replica forwards.
        if last == SHARE:
            return (*SHARE, self.near_cell), ()
        self.connects += 1
        return last if self._may_send(last) else (), (redis.ResponseError,)

    def connect(self, connection: Any, last: Args) -> None:
        """Prepare a new connection. `last` is a request for its use, if it has one."""
        self._begin(connection)
        with self._logging_in(connection):
            (self._on_connect or type(connection).on_connect)(connection)
        self.catch_up(connection)
        last, harmless = self._last(last)
        if last:
            connection.send_command(*last)
            with suppress(*harmless):
                connection.read_response()
        connection.greeted = _channel_of(connection)

    async def connect_async(self, connection: Any, last: Args) -> None:
        """Do the same as `connect`."""
        self._begin(connection)
        with self._logging_in(connection):
            if isawaitable(result := (self._on_connect or type(connection).on_connect)(connection)):
                await result
        await self.catch_up_async(connection)
        last, harmless = self._last(last)
        if last:
            await connection.send_command(*last)
            with suppress(*harmless):
                await connection.read_response()
        connection.greeted = _channel_of(connection)

    def catch_up(self, connection: Any) -> None:
        """Send a connection the changes that it lacks."""
        for words, harmless in self._due(connection):
            connection.send_command(*words)
            with suppress(*harmless):
                connection.read_response()

    async def catch_up_async(self, connection: Any) -> None:
        """Do the same as `catch_up`."""
        for words, harmless in self._due(connection):
            await connection.send_command(*words)
            with suppress(*harmless):
                await connection.read_response()


@contextmanager
def if_interrupted(repair: Callable[[], object]) -> Iterator[None]:
    """Call a function if the block raises anything but an error of redis-py."""
    try:
        yield
    except redis.RedisError:
        raise
    except BaseException:
        repair()
        raise


def is_unsent(error: BaseException) -> bool:
    """Return whether an attempt has failed before it had a connection."""
    return "is_unsent" in vars(error)


def is_renewed(error: BaseException) -> bool:
    """Return whether a login was refused, and the next one will have another password."""
    return "is_renewed" in vars(error)


def _uncached(connection: Any) -> Any:
    return getattr(connection, "_conn", connection)  # client-side caching wraps it


def _channel_of(connection: Any) -> object:
    # Returns what identifies the present socket, if there is one. It must not keep one open that redis-py has dropped.
    channel = getattr(connection, "_sock", None) or getattr(connection, "_writer", None)
    return channel and ref(channel)


def _is_owing(connection: Any) -> bool:
    return getattr(connection, "is_owing", False)


@contextmanager
def exchange(connection: Any) -> Iterator[None]:
    """Enclose requests and the reading of all their replies. Raises redis.ConnectionError after an interrupted one."""
    if _is_owing(connection):
        raise redis.ConnectionError("An earlier request on this connection was interrupted")
    connection.is_owing = True
    try:
        yield
    except _ANSWERED:
        connection.is_owing = False
        raise
    connection.is_owing = False


class Exchanging:
    """Before redis-py's client or pipeline among the bases: each of its ways to send a request is an `exchange`."""

    if not TYPE_CHECKING:

        def _send_command_parse_response(self, connection: Any, /, *args: Any, **options: Any) -> Any:
            with exchange(connection):
                return super()._send_command_parse_response(connection, *args, **options)

        def _execute_transaction(self, connection: Any, *args: Any) -> Any:
            with exchange(connection):
                return super()._execute_transaction(connection, *args)

        def _execute_pipeline(self, connection: Any, *args: Any) -> Any:
            with exchange(connection):
                return super()._execute_pipeline(connection, *args)


class AsyncExchanging:
    """The same as `Exchanging` for asyncio."""

    if not TYPE_CHECKING:

        async def _send_command_parse_response(self, connection: Any, /, *args: Any, **options: Any) -> Any:
            with exchange(connection):
                return await super()._send_command_parse_response(connection, *args, **options)

        async def _execute_transaction(self, connection: Any, *args: Any) -> Any:
            with exchange(connection):
                return await super()._execute_transaction(connection, *args)

        async def _execute_pipeline(self, connection: Any, *args: Any) -> Any:
            with exchange(connection):
                return await super()._execute_pipeline(connection, *args)


class _Lending:
    """What both pools do."""

    connection_kwargs: Any
    max_connections: int

    def adopt(self, state: State, is_limited: bool) -> None:
        """Complete a pool that redis-py has made. One that only requests use needs no limit beside their places."""
        self.state, self.requests_max = state, self.max_connections
        self.max_connections = self.max_connections if is_limited else _UNLIMITED
        self._in_use_connections: Any = WeakSet()
        self._made: WeakSet[Any] = WeakSet()  # with those that never came back, which a log's record may keep

    def forget_loans(self) -> None:
        """Stop counting the connections in use, since a traceback may keep a lost one. The others end when released."""
        self._in_use_connections.clear()

    def _is_sound(self, connection: Any) -> bool:
        inner = _uncached(connection)
        is_greeted = _channel_of(inner) in (None, getattr(inner, "greeted", None))
        return is_greeted and not _is_owing(connection) and connection in self._in_use_connections

    def _renew(self, connection: Any) -> None:
        # Takes one that was closed since it was not sound.
        connection.is_owing, _uncached(connection).socket_timeout = False, self.connection_kwargs["socket_timeout"]


class Pool(_Lending, redis.ConnectionPool):
    """The connections to one replica, each of which has the client's state when it is taken."""

    def reset(self) -> None:
        """Forget all connections, as after a fork."""
        super().reset()
        self._in_use_connections, self._made = WeakSet(), WeakSet()

    def make_connection(self) -> Any:
        """Return a new connection, since none is idle."""
        self._created_connections = len(self._in_use_connections)
        self._made.add(connection := super().make_connection())
        return connection

    def disconnect(self, inuse_connections: bool = True) -> None:
        """Close the idle connections, or all."""
        super().disconnect(inuse_connections)
        with self._lock:
            for connection in self._made if inuse_connections else ():
                connection.disconnect()

    def release(self, connection: Any) -> None:
        """Take a connection back."""
        if not self._is_sound(connection):
            connection.disconnect()
            self._renew(connection)
        super().release(connection)

    def get_connection(self, *args: Any, **options: Any) -> Any:
        """Return a connection that is ready for a request."""
        connection = None
        try:
            connection = super().get_connection(*args, **options)
            if self.state.is_behind(inner := _uncached(connection)):
                if self.state.is_reset(inner):
                    connection.disconnect()
                    connection.connect()
                self.state.catch_up(inner)
        except BaseException as error:
            vars(error)["is_unsent"] = True
            if connection:
                connection.disconnect()
                self.release(connection)
            if is_renewed(error):
                return self.get_connection(*args, **options)
            raise
        return connection


class AsyncPool(_Lending, redis.asyncio.ConnectionPool):
    """The same as `Pool` for asyncio."""

    def adopt(self, state: State, is_limited: bool) -> None:
        """Do the same as `Pool`."""
        super().adopt(state, is_limited)
        # An exception within the release of a lock of asyncio would leave it held, and these two guard no wait.
        self._lock: Any = nullcontext()
        if dispatcher := getattr(self, "_event_dispatcher", None):
            dispatcher._async_lock = self._lock

    def make_connection(self) -> Any:
        """Return a new connection, since none is idle."""
        self._made.add(connection := super().make_connection())
        return connection

    async def disconnect(self, inuse_connections: bool = True) -> None:
        """Close the idle connections, or all."""
        await super().disconnect(inuse_connections)
        for connection in [*self._made] if inuse_connections else ():
            await connection.disconnect()

    async def release(self, connection: Any) -> None:
        """Take a connection back."""
        if not self._is_sound(connection):
            await connection.disconnect(nowait=True)
            self._renew(connection)
        if connection in self._in_use_connections:
            await super().release(connection)

    async def get_connection(self, *args: Any, **options: Any) -> Any:
        """Return a connection that is ready for a request."""
        connection = None
        try:
            connection = await super().get_connection(*args, **options)
            if self.state.is_behind(connection):
                if self.state.is_reset(connection):
                    await connection.disconnect()
                    await connection.connect()
                await self.state.catch_up_async(connection)
        except BaseException as error:
            vars(error)["is_unsent"] = True
            if connection:
                await connection.disconnect(nowait=True)
                await self.release(connection)
            if is_renewed(error):
                return await self.get_connection(*args, **options)
            raise
        return connection


@contextmanager
def longer_timeout(connection: Any, extra_s: float) -> Iterator[None]:
    """Let a connection wait that much longer for a reply."""
    inner = _uncached(connection)
    usual_s = inner.socket_timeout

    def set_timeout(seconds: float | None) -> None:
        inner.socket_timeout = seconds
        if sock := getattr(inner, "_sock", None):  # asyncio has none
            sock.settimeout(seconds)

    set_timeout(usual_s and usual_s + extra_s)
    try:
        yield
    finally:
        set_timeout(usual_s)


class NamedConnection(redis.asyncio.Connection):
    """A connection whose timeout is for each address of its host, and not for the look-up, as in `redis.Redis`.

    With one dead name server each look-up takes longer than the timeout, and succeeds.
    """

    async def _connect(self) -> None:
        name = self.host
        *others, last = await hosts_of(name)
        try:
            for host in others:
                self.host = host
                with suppress(OSError):
                    return await super()._connect()
            self.host = last
            await super()._connect()
        finally:
            self.host = name


async def hosts_of(name: str) -> list[str]:
    """Return the IP addresses of a host. Raises OSError."""
    with suppress(ValueError):
        return [str(ip_address(name))]
    found = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
    return [socket.getnameinfo(address, socket.NI_NUMERICHOST)[0] for *_, address in found]  # with the zone of IPv6
