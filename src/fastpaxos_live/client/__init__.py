"""Clients of a cell or cluster: those of redis-py, but each write is executed exactly once, also when a master dies.

    cell = Client("127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003")
    cell.incr("visits")

A client follows the master. If it gets no reply, or a transient error, it retries the request at the next replica
for up to `retry_timeout` seconds. Writes are numbered requests of a session (FPL.SESSION), so a retry gets the first
reply. Each request in flight has its own session: threads and tasks may share a client. At most `max_connections`
requests are in flight (100), and the others wait, so a client has no more sessions than that. `close` ends the
sessions; otherwise they last ten more minutes, and a cell has only 16,384.

It also follows changes of members: while it is in use, it asks for their addresses once a second, and whenever another
replica begins to answer it.

A pipeline is one request as well, and executed at one moment (FPL.MULTIOP). There is no WATCH: `fastpaxos_live.multiop`
has tests of values and versions. If a pipeline or a MultiOp has a write, it can't have commands to which replicas may
reply differently: `ttl`, `pttl`, `object`, `scan`, `keys`, `randomkey` and `publish` are errors. Use `pexpiretime`
instead of `ttl`, and publish with a script. A command with wrong arguments makes the whole pipeline raise an error, and
nothing is executed. So does one that is not about data, such as `time`, `wait` or `info`.

A blocking command such as `blpop` waits for as long as it is told to, whatever `socket_timeout` is, and gets its
element exactly once. It asks again every ten seconds, so that it notices a replica that has fallen silent.

`watch` returns every change of the matching keys, in order, whichever replicas die meanwhile.

In a cluster each request goes to the cell of its slot, with a session of that cell. So all keys of a request or a
pipeline must be in one slot. Commands about all keys, such as `scan`, and `watch` cover all cells.

There is no SELECT, since requests use many connections: the option `db` chooses the database. Without the options
`username` and `password`, the variables of `fastpaxos_live.login` apply. TLS is on with a rediss:// address, with
`ssl=True`, an option that gives a CA or a certificate, or those variables.
"""

import asyncio
import os
import re
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from ipaddress import ip_address
from math import ceil, inf
from typing import Any, NamedTuple, NoReturn
from urllib.parse import urlencode

import redis
import redis.asyncio
from redis.client import EMPTY_RESPONSE
from redis.connection import Encoder
from redis.connection import parse_url as parse_options
from redis.exceptions import (
    AuthenticationError,
    AuthorizationError,
    BusyLoadingError,
    ClusterDownError,
    MovedError,
    NoPermissionError,
    TryAgainError,
)

from .. import _keys
from .._keys import READ_OPTIONS
from ..multiop import MultiOp, raise_first, split
from ..spec.commands import COMMANDS
from ..spec.limits import SESSION_MS
from ..text import Address, InputError, parse_address, parse_addresses, parse_url
from ..text.addresses import names_tls
from ..watch import LOST, AsyncWatch, Watch
from ..watch import Change as Change
from ..watch import CursorLost as CursorLost
from . import routing
from .login import Login, Trust
from .subscribers import roaming, roaming_async, subscriber_options

PAUSE_S = 0.02  # before a request is repeated
CONNECTIONS = 100  # to one replica, unless `max_connections` is given
WAIT_S_MAX = 1e9  # `retry_timeout` may be infinite, but not the timeout of a lock
FRESH_S = SESSION_MS / 2000  # a session that was not used for longer may expire soon
UNREACHED_S = 10.0  # after a failed attempt at the master, other replicas forward requests to it for that long
LISTED_S = 1.0  # after this time the members are listed again; a new one takes longer to start and catch up
BLOCK_S = 10.0  # of one request of a blocking command
_SERVED_S = 0.5  # if a cell of a cluster fails a request for this long, the others are asked whether it has left
NODE = re.compile(r"\b([0-9a-f]{40}) (\S+)@")  # in CLUSTER NODES: a replica's id, and its address for clients
_SEVERAL_CELLS = re.compile(r"^cluster_cells:(?!1\b)", re.MULTILINE)  # in INFO
TLS_AUTHORITIES = ("ssl_ca_certs", "ssl_ca_data", "ssl_ca_path")
TLS_FILES = (*TLS_AUTHORITIES, "ssl_certfile", "ssl_keyfile")  # each of these options turns TLS on
CODES: dict[type, str] = {MovedError: "MOVED", ClusterDownError: "CLUSTERDOWN", TryAgainError: "TRYAGAIN"}
NOT_DONE = {*CODES.values()}  # another replica, or this one later, can execute the request
# First words of errors that say nothing about earlier attempts: no session, or a lower limit than elsewhere, ...
NOT_DONE_NOW = {"NOSESSION", "request"}
# ... or a full disk or memory (its code, or the next word if redis-py has a class for it). Space may be free later,
# and a retry needs no memory once an earlier attempt was executed.
NO_ROOM = {"disk", "OOM", "command"}
POOL_FULL = "Too many connections"  # an error of redis-py, without a class in some releases: nothing was sent
CLIENTS_FULL = "max number of clients reached"  # the replica's answer to a new connection: nothing was read
# These would change one connection, but the next request or attempt may use another one. With each: the alternative.
OF_CONNECTION = {
    "select": "make a client with db=NUMBER",
    "hello": "make a client with protocol=NUMBER",
    "client reply": "use redis.Redis for one replica",
    "reset": "make another client",
    "multi": "use a pipeline",
    "watch": "fastpaxos_live.multiop tests values and versions",
    "client tracking": "use redis.Redis for one replica",
    "monitor": "use redis.Redis for one replica",
    "shutdown": "use redis.Redis for one replica",  # it has no reply, so its retries would stop all replicas
    **dict.fromkeys(("subscribe", "psubscribe", "ssubscribe"), "use pubsub()"),
}
UNFLAGGED_WRITES = {"eval", "evalsha", "fcall", "function load", "function delete", "function restore"}
# Which argument of a blocking command is its timeout, in seconds. XREAD and XREADGROUP have an option instead.
TIMEOUTS = {
    **dict.fromkeys(("blpop", "brpop", "blmove", "brpoplpush", "bzpopmin", "bzpopmax"), -1), "blmpop": 1, "bzmpop": 1,
}  # fmt: skip

Stack = list[Any]
"""The commands of a pipeline, each with its options for redis-py."""


class Attempt(NamedTuple):
    """A request that is to be sent now."""

    replica: Any  # redis-py's client of that replica
    args: tuple[Any, ...]
    options: dict[str, Any]
    pause_s: float  # before it


class Session:
    """A session of the cell, for one request at a time."""

    def __init__(self, id: bytes | str) -> None:
        self.id = id
        self.number = 0  # of the last request
        self.pid = os.getpid()  # a process that is forked needs its own sessions
        self.used = time.monotonic()


class Places:
    """A fair semaphore: with a plain one, the thread that has just released it would starve the others."""

    def __init__(self, count: int) -> None:
        self._free = threading.Semaphore(count)
        self._next = threading.Lock()  # of the thread that gets the next place

    def acquire(self, seconds: float) -> bool:
        """Take a place, and return whether there was one in time."""
        seconds = min(max(0.0, seconds), WAIT_S_MAX)
        deadline = time.monotonic() + seconds
        if not self._next.acquire(timeout=seconds):
            return self._free.acquire(blocking=False)
        try:
            return self._free.acquire(timeout=deadline - time.monotonic())
        finally:
            self._next.release()

    def release(self) -> None:
        """Give a place back."""
        self._free.release()


def replicas_of(addresses: tuple[str, ...]) -> list[Address]:
    """Return the addresses in the arguments of a client; each argument may be a list. Raises ValueError."""
    if not addresses:
        raise InputError("a client needs the address of at least one replica, such as '127.0.0.1:7001'")
    return [address for text in addresses for address in parse_addresses(text, tls=True)]


def code_of(error: redis.RedisError) -> str:
    """Return the first word of an error reply. Some releases of redis-py replace it by a class."""
    return CODES.get(type(error)) or str(error).partition(" ")[0]


def name_of(word: str | bytes) -> str:
    """Return the name of a command in lower case."""
    return (word.decode() if isinstance(word, bytes) else word).lower()


def refusal(name: str) -> redis.RedisError:
    """Return the error for a command of OF_CONNECTION."""
    return redis.RedisError(f"there is no {name.upper()}: {OF_CONNECTION[name]}")


def is_write(name: str | bytes) -> bool:
    """Return whether this command may change data."""
    command = COMMANDS.get(name_of(name))
    return name_of(name) in UNFLAGGED_WRITES or (command is not None and "write" in command.flags.split())


class Wait(NamedTuple):
    """What the arguments of a blocking command say about its wait."""

    at: int  # the timeout
    per_second: int  # its unit
    seconds: float  # may be infinite
    streams: int  # of XREAD: their keys and then their ids are the last arguments


def bytes_of(word: Any) -> bytes:
    """Return an argument, about as it is sent."""
    return bytes(word) if isinstance(word, bytes | bytearray | memoryview) else str(word).encode(errors="replace")


def wait_of(words: list[Any]) -> Wait | None:
    """Return the wait of a request. None: it has none, or a mistake that the cell will name."""
    name = name_of(words[0])
    at, per_second, streams = TIMEOUTS.get(name, 0), 1, 0
    with suppress(IndexError, ValueError):
        if name in ("xread", "xreadgroup"):
            options = _keys.read_options(words)
            keys_at = options.pop(b"STREAMS")
            if not options.keys() <= READ_OPTIONS.keys():
                return None
            at, per_second = options.get(b"BLOCK", 0), 1000
            streams = (len(words) - keys_at) // 2 if name == "xread" else 0
        if at and 0 <= (timeout := (int if per_second > 1 else float)(bytes_of(words[at]))) < inf:
            return Wait(at, per_second, timeout / per_second or inf, streams)
    return None


def _waiting(words: list[Any], wait: Wait, ms: int) -> Callable[[], tuple[Any, ...]]:
    # Returns what makes a request that waits that long from now. If its slot moves, the next cell gets the rest.
    began = time.monotonic()

    def request() -> tuple[Any, ...]:
        left_ms = max(1, ms - int(1000 * (time.monotonic() - began)))
        words[wait.at] = left_ms if wait.per_second > 1 else left_ms / 1000
        return tuple(words)

    return request


class Following:
    """What both clients do: choose the replica for a request, and repeat the request. The generators yield attempts."""

    response_callbacks: Any
    _served_s = inf  # a single cell is the only one to ask

    @classmethod
    def from_url(cls, url: str, **options: Any) -> Any:
        """Return the client for redis://HOST:PORT,HOST:PORT with all replicas, or some of them.

        The URL may have the options that redis.Redis takes there. Raises ValueError.
        """
        parts = parse_url(url)
        if parts.scheme == "unix":
            raise ValueError(f"{parts.scheme}: replicas support only redis:// and rediss://")
        named = {"username": parts.user, "password": parts.password, "db": parts.database}
        found = {**options, **parse_options(f"redis://?{urlencode(parts.options)}")}
        found |= {name: value for name, value in named.items() if value is not None}
        found |= {name: float(found[name]) for name in ("retry_timeout", "patience") if name in found}
        found = {name: value for name, value in found.items() if name not in ("host", "port")}
        make: Any = cls
        return make(*map(str, parts.addresses), **with_tls((parts.scheme + "://",), found))

    def client(self) -> NoReturn:
        """Refuse redis-py's client with a single connection, which could not follow the master."""
        raise redis.RedisError("a client of a cell has no single connection: use redis.Redis for one replica")

    def _follow(self, kind: Any, replicas: list[Address], retry_s: float, options: dict[str, Any]) -> None:
        self._kind, self._retry_s, self._options = kind, retry_s, options
        self._places: dict[Any, Any] = {}  # see `_places_of`
        self._replicas: dict[tuple[str, bool, bool], Any] = {}
        self.response_callbacks["FPL.SESSION"] = self._parsed
        self._begin(tuple(map(str, replicas)))
        encoder = Encoder(options.get("encoding", "utf-8"), options.get("encoding_errors", "strict"), False)
        self._router = routing.Router(self, lambda addresses: _InCluster(self, addresses), encoder.encode)

    def _begin(self, addresses: tuple[str, ...]) -> None:
        # Sets what a client has for each cell.
        self._addresses = addresses
        self._address = self._addresses[0]  # of the master, as far as known
        self._given = self._addresses
        self._spare: tuple[str, ...] = ()  # for when none of `_addresses` is reached
        self._nodes: dict[str, str] = {}  # by address, the ids of the members that were listed and not given
        self._listed = "", 0.0  # which replica was last asked for the members, and when
        self._is_waiting = False  # its cell is meant for a cluster, and is in none
        self._denial = ""  # why it has refused, if its cell is in a cluster
        self._unreached: dict[str, float] = {}  # when an attempt at an address failed last
        self._sessions: deque[Session] = deque()  # those that no request uses

    def _places_of(self, user: object, kind: type) -> Any:
        # Returns the semaphore for requests under way. One without a connection would only hold a session. The user is
        # a process, since a child has none of its parent's requests, or an event loop, which its semaphore is bound to.
        return self._places.get(user) or self._places.setdefault(user, kind(self._options["max_connections"]))

    def _parsed(self, reply: Any, inner: str | bytes = "", **options: Any) -> Any:
        # Returns the reply to a command within another one as redis-py does.
        callback = self.response_callbacks.get(inner)
        return reply if callback is None else callback(reply, **options)

    def _replica(self, address: str, forwards: bool = False, blocks: bool = False) -> Any:
        # Returns the client of a replica. If it `forwards`, it forwards requests instead of answering MOVED.
        if (address, forwards, blocks) not in self._replicas:
            host, port = parse_address(address)
            options = self._options | ({"redis_connect_func": None} if forwards else {})
            if blocks and options["socket_timeout"]:
                options["socket_timeout"] += BLOCK_S
            replica = self._kind(host=host, port=port, **options)
            replica.response_callbacks = self.response_callbacks
            self._replicas[address, forwards, blocks] = replica
        return self._replicas[address, forwards, blocks]

    def _subscribers(self, is_async: bool) -> Any:
        # Returns the client for `pubsub`. It keeps to the given addresses, at which no other cell answers.
        if ("", True, False) not in self._replicas:
            replica = self._kind(**subscriber_options(self._options, self._retry_s, is_async))
            pool, subclass = replica.connection_pool, roaming_async if is_async else roaming
            pool.connection_class = subclass(pool.connection_class, [*map(parse_address, self._given)])
            self._replicas["", True, False] = replica
        return self._replicas["", True, False]

    def _leave(self, address: str) -> None:
        # Chooses the next replica, unless another request has done so.
        if self._address != address:
            return
        usual, spare = self._addresses, self._spare
        at = usual.index(address) + 1 if address in usual else 0
        if at == len(usual) and spare and all(map(self._is_unreached, usual)):
            self._address = min(spare, key=lambda each: self._unreached.get(each, -inf))
        else:
            self._address = usual[at % len(usual)]

    def _is_listed(self, address: str) -> bool:
        asked, asked_at = self._listed
        return address == asked and time.monotonic() < asked_at + LISTED_S

    def _listing(self, address: str, pause_s: float) -> Generator[Attempt, Any, str]:
        return name_of((yield Attempt(self._replica(address), routing.NODES, {}, pause_s)))

    def _list_members(self) -> Generator[Attempt, Any, None]:
        # Learns the members from the replica that has just answered. In a cluster that precedes a request.
        address = self._address
        if self._router.is_active or self._is_listed(address):
            return
        self._listed = address, time.monotonic()
        with suppress(redis.RedisError, InputError):  # the request itself has succeeded
            try:
                self._learn(address, (yield from self._listing(address, 0.0)))
            except NoPermissionError as denied:
                yield from self._note_denial(denied)

    def _note_denial(self, denied: NoPermissionError) -> Generator[Attempt, Any, None]:
        # A single cell needs no list. In a cluster, the keys of one cell would pass for all.
        with suppress(redis.RedisError):
            info = yield Attempt(self._replica(self._address), ("INFO CLUSTER",), {}, 0.0)  # this name has no parser
            self._denial = str(denied) if _SEVERAL_CELLS.search(name_of(info)) else ""

    def _learn(self, address: str, listing: str) -> None:
        # If the replica has another address here than in its cell, there may be a NAT between, and each attempt at a
        # listed address may cost a timeout: they are only spares.
        shards = routing.shards_of(listing)
        self._is_waiting, self._denial = routing.lacks_map(shards), ""
        if len(shards) > 1 or self._is_waiting:
            self._router.learn(shards)
            return
        nodes = {str(parse_address(place)): node for node, place in NODE.findall(listing)}
        usual, others = ((*nodes,), self._given) if address in nodes else (self._given, (*nodes,))
        self._nodes = {place: node for place, node in nodes.items() if place not in self._given}
        self._addresses, self._spare = usual, tuple(place for place in others if place not in usual)

    def _meet(self, words: list[Any], deadline: float) -> Generator[Attempt, Any, None]:
        # Lists the members before a request instead of after it, if it matters whether there is a cluster by now. That
        # includes the first one: the given addresses may be of several cells.
        is_due = not self._listed[0] or self._is_waiting or self._denial
        if self._router.is_active or not is_due and (self._is_listed(self._address) or not routing.spans_cells(words)):
            return
        if _keys.full_name(words) in OF_CONNECTION:
            return
        for _ in self._addresses:
            try:
                listing = yield from self._repeated(routing.NODES, {}, deadline)
                self._learn(self._address, name_of(listing))
            except NoPermissionError as denied:
                yield from self._note_denial(denied)
            except (redis.ResponseError, InputError):
                pass
            if not self._is_waiting:
                break
            self._leave(self._address)  # another address may be of a cell that knows the cluster
        self._listed = self._address, time.monotonic()
        if self._denial:
            raise NoPermissionError(f"{routing.NEEDS_NODES}: {self._denial}")
        if self._is_waiting and _keys.full_name(words) in (*routing.OF_ALL_KEYS, "scan"):
            raise ClusterDownError("the cell is meant for a cluster, and is in none")

    def _identify(self, address: str, pause_s: float) -> Generator[Attempt, Any, None]:
        # Behind a tunnel, another cell may have a listed address here. It must not get the request.
        node = self._nodes.get(address)
        if node is not None and address != self._listed[0]:
            if name_of((yield Attempt(self._replica(address), ("CLUSTER", "MYID"), {}, pause_s))) != node:
                raise redis.ConnectionError(f"{address} is not the replica that the cell lists there")

    def _asked(
        self, args: tuple[Any, ...], options: dict[str, Any], deadline: float
    ) -> Generator[Attempt, Any, Any]:
        """Return the reply to a command."""
        words = list(split(args))
        yield from self._meet(words, deadline)
        if wait := wait_of(words):
            reply = yield from self._awaited(words, wait, options, deadline)
        else:
            reply = yield from self._router.ask(args, options, deadline)
        yield from self._list_members()
        return reply

    def _awaited(
        self, words: list[Any], wait: Wait, options: dict[str, Any], deadline: float
    ) -> Generator[Attempt, Any, Any]:
        # Returns the reply to a blocking command, which may take several requests.
        left_s, ends_at = wait.seconds, time.monotonic() + wait.seconds
        for at in range(len(words) - wait.streams, len(words)):
            if bytes_of(words[at]) == b"$":  # a later request would skip the entries that come in between
                request = "XREVRANGE", words[at - wait.streams], "+", "-", "COUNT", 1
                last = yield from self._router.ask(request, {}, deadline)
                words[at] = last[0][0] if last else "0-0"
        while True:
            ms = ceil(1000 * min(left_s, BLOCK_S))
            blocks = ms / 1000 > (self._options["socket_timeout"] or inf) / 2
            reply = yield from self._router.send(_waiting(words, wait, ms), options, deadline + ms / 1000, blocks)
            is_last, left_s = left_s <= BLOCK_S, ends_at - time.monotonic()
            if reply not in (None, [], {}) or is_last or left_s <= 0:
                return reply
            yield from self._list_members()
            deadline = time.monotonic() + self._retry_s

    def _changes(self, args: tuple[Any, ...]) -> Generator[Attempt, Any, Any]:
        """Return the reply to FPL.CHANGES."""
        deadline = time.monotonic() + self._retry_s
        yield from self._meet([*args], deadline)
        reply = yield from self._router.changes(args, deadline)
        yield from self._list_members()
        return reply

    def _changes_here(self, args: tuple[Any, ...], deadline: float) -> Generator[Attempt, Any, Any]:
        # A replica that has restarted may have fewer changes than the others.
        try:
            return (yield from self._repeated(args, {}, deadline))
        except redis.ResponseError as error:
            if code_of(error) not in LOST:
                raise
            lost = CursorLost(str(error))
        yield from self._list_members()
        for address in dict.fromkeys((*self._addresses, *self._spare)):
            with suppress(redis.RedisError):
                yield from self._identify(address, 0.0)
                return (yield Attempt(self._replica(address), args, {}, 0.0))
        raise lost

    def _executed(
        self, args: tuple[Any, ...], options: dict[str, Any], deadline: float, blocks: bool = False
    ) -> Generator[Attempt, Any, Any]:
        words = split(args)
        name = name_of(words[0])
        full_name = " ".join(map(name_of, words[:2])) if name in ("client", "function") else name
        if full_name in OF_CONNECTION:
            raise refusal(full_name)
        if not is_write(full_name if full_name in UNFLAGGED_WRITES else name):
            return (yield from self._repeated(args, options, deadline, blocks))
        while True:
            session = yield from self._session(deadline)
            session.number += 1
            request = "FPL.SESSION", session.id, session.number, *words
            gone = False
            try:
                return (yield from self._repeated(request, {**options, "inner": args[0]}, deadline, blocks))
            except redis.ResponseError as error:
                gone = code_of(error) == "NOSESSION"  # nothing was done: begin another one
                if not gone:
                    raise
            finally:
                if not gone:
                    session.used = time.monotonic()
                    self._sessions.append(session)

    def _session(self, deadline: float) -> Generator[Attempt, Any, Session]:
        while True:
            try:
                session = self._sessions.pop()
            except IndexError:
                return Session((yield from self._repeated(("FPL.SESSION", "OPEN"), {}, deadline)))
            if session.pid == os.getpid() and time.monotonic() < session.used + FRESH_S:
                return session

    def _repeated(
        self, args: tuple[Any, ...], options: dict[str, Any], deadline: float, blocks: bool = False
    ) -> Generator[Attempt, Any, Any]:
        pause_s = 0.0
        forwards = False  # the next replica is asked to forward the request
        unknown: redis.RedisError | None = None  # an attempt may have been executed, although it has no reply
        is_bound = False  # and it was a write, so only this cell can tell
        leaves_at = time.monotonic() + self._served_s
        while True:
            address, is_sent = self._address, False
            try:
                yield from self._identify(address, pause_s)
                is_sent = "inner" in options
                return (yield Attempt(self._replica(address, forwards, blocks), args, options, pause_s))
            except (AuthenticationError, AuthorizationError) as error:  # for redis-py these are errors of connections
                if unknown is not None:
                    raise unknown from error
                raise
            except (redis.ConnectionError, redis.TimeoutError) as error:
                last: redis.RedisError = error
                if not isinstance(error, BusyLoadingError) and str(error) != POOL_FULL:
                    unknown = unknown if str(error) == CLIENTS_FULL else error
                    self._unreached[address] = time.monotonic()
            except redis.ResponseError as error:
                last, code = error, code_of(error)
                if code == "UNKNOWN":
                    unknown = error
                elif code in NOT_DONE_NOW and unknown is not None:
                    raise unknown from error
                elif code not in NOT_DONE and (code not in NO_ROOM or unknown is None):
                    raise
            pause_s, is_bound = PAUSE_S, is_bound or is_sent and unknown is last
            if master := (yield from self._master_in(last, address)):
                forwards = not forwards and self._is_unreached(master)
                if forwards:
                    pause_s = 0.0
                else:
                    self._address = master
            elif str(last) != POOL_FULL:
                forwards = False
                self._leave(address)
            if time.monotonic() >= deadline:
                raise unknown or last
            if time.monotonic() >= leaves_at and not is_bound:
                raise routing.Unserved(last)

    def _master_in(self, error: redis.RedisError, address: str) -> Generator[Attempt, Any, str]:
        # Returns the master of this cell, if the error names it. Raises a redirection to another cell, which is never
        # the reply to a write in a session: that gets GONE.
        if code_of(error) != "MOVED":
            return ""
        master = str(parse_address(str(error).rpartition(" ")[2]))  # MOVED has IPv6 without brackets
        if master in (*self._addresses, *self._spare) or master in self._unreached:
            return master
        try:
            shards = routing.shards_of((yield from self._listing(address, 0.0)))
        except (redis.ResponseError, InputError):  # as for a user who may not ask
            return master
        except redis.RedisError:
            return ""
        if len(shards) < 2 or master in shards[0].nodes:
            return master
        if any(master in shard.nodes for shard in shards):
            raise error
        return ""

    def _is_unreached(self, address: str) -> bool:
        # Returns whether this client has lately failed to reach a replica. Others may reach it, e.g. within its NAT.
        return address in self._unreached and time.monotonic() < self._unreached[address] + UNREACHED_S

    def _ending(self) -> Any:
        # Returns a pipeline of redis-py that closes the sessions. A child leaves those of its parent.
        sessions, self._sessions = self._sessions, deque()
        pipeline = self._replica(self._address).pipeline(transaction=False)
        for session in sessions:
            if session.pid == os.getpid():
                pipeline.execute_command("FPL.SESSION", "CLOSE", session.id)
        return pipeline

    def _results(self, stack: Stack, replies: list[Any], raise_on_error: bool) -> list[Any]:
        # Returns the results of a pipeline.
        if raise_on_error:
            raise_first(sent(stack), replies[1])
        results, rest = [], iter(replies[1])
        for args, options in stack:
            reply = options[EMPTY_RESPONSE] if EMPTY_RESPONSE in options else next(rest)
            if not isinstance(reply, Exception):
                reply = self._parsed(reply, args[0], **{name: one for name, one in options.items() if name != "keys"})
            results.append(reply)
        return results


class _InCluster(Following):
    """A client's part for one cell of a cluster. It has only listed addresses: a given one may lead to any cell."""

    _served_s = _SERVED_S

    def __init__(self, client: Following, addresses: tuple[str, ...]) -> None:
        self._client, self._router = client, client._router
        self._begin(addresses)
        self._given = ()
        self._is_asking = False  # a request is waiting for the list of members

    def _replica(self, address: str, forwards: bool = False, blocks: bool = False) -> Any:
        return self._client._replica(address, forwards, blocks)

    def _identify(self, address: str, pause_s: float) -> Generator[Attempt, Any, None]:
        # The list comes before the request. So no write is sent to a cell that was removed and stopped while this
        # client was idle, which could never tell whether it has executed it.
        now, (asked, listed_at) = time.monotonic(), self._listed
        if address == asked and now < listed_at + LISTED_S * (2 if self._is_asking else 1):
            return  # or all requests would ask at once
        self._is_asking = True
        try:
            shards = routing.shards_of((yield from self._listing(address, pause_s)))
        finally:
            self._is_asking = False
        if not shards or {*self._nodes.values()}.isdisjoint(shards[0].nodes.values()):
            raise redis.ConnectionError(f"{address} is not the replica that the cluster lists there")
        self._listed = address, now
        if shards[0].is_source:  # a follower may be far behind
            self._router.learn(shards)


def taken(pipeline: Any) -> Stack:
    """Return the commands of a pipeline, and reset it."""
    stack, pipeline.command_stack, pipeline.explicit_transaction = pipeline.command_stack, [], False
    sources = {script.sha: script.script for script in pipeline.scripts}  # which the cell may not have yet
    pipeline.scripts = set()
    return [
        (("EVAL", sources[args[1]], *args[2:]) if args[0] == "EVALSHA" and args[1] in sources else args, options)
        for args, options in stack
    ]


def sent(stack: Stack) -> list[Any]:
    """Return the commands that the cell gets: redis-py knows the result of others, such as an MGET without keys."""
    return [args for args, options in stack if EMPTY_RESPONSE not in options]


def joined(stack: Stack) -> list[Any]:
    """Return the request that executes these commands."""
    commands = MultiOp()
    for args in sent(stack):
        commands.then(*args)
    return commands.request()


def no_watch(*_: Any, **__: Any) -> Any:
    """Refuse WATCH in a pipeline."""
    raise refusal("watch")


def with_tls(addresses: tuple[str, ...], options: dict[str, Any]) -> dict[str, Any]:
    """Return the options with TLS, if the addresses, the options or the environment ask for it. Raises ValueError."""
    options = {name: value for name, value in options.items() if value is not None or name not in TLS_FILES}
    is_asked = any(map(names_tls, addresses)) or any(options.get(name) for name in ("ssl", *TLS_FILES))
    if "ssl" in options and not options["ssl"]:
        if any(map(names_tls, addresses)):
            raise InputError("rediss:// contradicts ssl=False")
        return options
    trust = None if any(map(options.get, TLS_AUTHORITIES)) else Trust.of_environment()
    if trust is None and not is_asked:
        return options
    checks = options.get("ssl_cert_reqs", "required") not in ("none", 0, None)  # redis-py 5 accepts any host name
    return {"ssl": True, "ssl_check_hostname": checks, **(trust.options() if trust else {}), **options}


def settings(options: dict[str, Any], on_connect: Any) -> dict[str, Any]:
    """Return redis-py's options for the client of one replica, which never retries and gets redirects."""
    timeout = options.get("socket_timeout", 2.0)  # also to connect: redis-py has a longer one for that
    times = {"socket_timeout": timeout, "socket_connect_timeout": timeout}
    connections = options.get("max_connections") or CONNECTIONS
    is_named = any(options.get(name) for name in ("username", "password", "credential_provider"))
    options = options if is_named else options | Login.of_environment().options()
    return {**times, **options, "max_connections": connections, "retry": None, "redis_connect_func": on_connect}


def ask_redirects(connection: Any) -> None:
    """Prepare a connection, and have the replica answer MOVED instead of forwarding requests."""
    connection.on_connect()
    connection.send_command("READWRITE")
    with suppress(redis.ResponseError):  # if it is denied or the cell is "standalone", the replica forwards them
        connection.read_response()


class Client(Following, redis.Redis):
    """A client of the cell or cluster with replicas at these addresses; `options` are those of redis.Redis.

    `socket_timeout` is the time for one attempt. A write that fails after `retry_timeout` seconds may have been
    executed if its error is that of an attempt without a reply, such as redis.TimeoutError. `patience` is an older
    name of `retry_timeout`.
    """

    def __init__(
        self, *addresses: str, retry_timeout: float = 30.0, patience: float | None = None, **options: Any
    ) -> None:
        retry_s = retry_timeout if patience is None else patience
        replicas = replicas_of(addresses)
        redis.Redis.__init__(self, host=replicas[0].host, port=replicas[0].port, **options)
        self._follow(redis.Redis, replicas, retry_s, settings(with_tls(addresses, options), ask_redirects))

    def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, and return its parsed reply."""
        deadline, places = time.monotonic() + self._retry_s, self._places_of(os.getpid(), Places)
        if not places.acquire(self._retry_s):
            raise redis.ConnectionError(POOL_FULL)
        try:
            return self._attempt(self._asked(args, options, deadline))
        finally:
            places.release()

    def _attempt(self, steps: Generator[Attempt, Any, Any]) -> Any:
        with closing(steps):  # an interrupted write gives its session back at once
            attempt = next(steps)
            while True:
                if attempt.pause_s:
                    time.sleep(attempt.pause_s)
                try:
                    reply = attempt.replica.execute_command(*attempt.args, **attempt.options)
                    resume = steps.send
                except redis.RedisError as error:
                    reply, resume = error, steps.throw
                try:
                    attempt = resume(reply)
                except StopIteration as done:
                    return done.value

    def watch(self, pattern: str | bytes = "*", *, cursor: str | bytes | None = None) -> Watch:  # type: ignore[override]
        """Return the changes of the keys that match, from this call on, or after `cursor`."""
        begins = self.execute_command("FPL.CURSOR") if cursor is None else cursor
        return Watch(lambda args: self._attempt(self._changes(args)), pattern, begins, self._options["socket_timeout"])

    def pubsub(self, **options: Any) -> Any:
        """Return redis-py's subscriber. If its replica dies, it subscribes at another one."""
        return self._subscribers(is_async=False).pubsub(**options)

    def pipeline(self, transaction: bool = True, shard_hint: Any = None) -> "Pipeline":
        """Return a pipeline, which is always a transaction."""
        return Pipeline(self)

    def close(self) -> None:
        """End the client's sessions, and close all connections."""
        for cell in self._router.cells():
            with suppress(redis.RedisError):
                cell._ending().execute(raise_on_error=False)
        self._disconnect()

    def _disconnect(self) -> None:
        for replica in self._replicas.values():
            replica.close()
        redis.Redis.close(self)

    def __del__(self) -> None:
        """Close the connections only: garbage collection must not wait for a network."""
        try:
            self._disconnect()
        except Exception:  # e.g. if the constructor has failed
            pass


class Pipeline(redis.client.Pipeline):
    """Commands that are executed at one moment."""

    immediate_execute_command = no_watch

    def __init__(self, client: Client) -> None:
        super().__init__(client.connection_pool, client.response_callbacks, True, None)
        self._client = client

    def execute(self, raise_on_error: bool = True) -> list[Any]:
        """Execute the commands, and return their results."""
        if not (stack := taken(self)):
            return []
        return self._client._results(stack, self._client.execute_command(*joined(stack)), raise_on_error)


async def ask_redirects_async(connection: Any) -> None:
    """Do the same as `ask_redirects`."""
    await connection.on_connect()
    await connection.send_command("READWRITE")
    with suppress(redis.ResponseError):
        await connection.read_response()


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


def replica_async(**options: Any) -> redis.asyncio.Redis:
    """Return redis-py's client of one replica."""
    replica = redis.asyncio.Redis(**options)
    if replica.connection_pool.connection_class is redis.asyncio.Connection:
        replica.connection_pool.connection_class = NamedConnection
    return replica


class AsyncClient(Following, redis.asyncio.Redis):  # type: ignore[misc]  # redis-py contradicts itself
    """The same as `Client` for asyncio."""

    def __init__(
        self, *addresses: str, retry_timeout: float = 30.0, patience: float | None = None, **options: Any
    ) -> None:
        retry_s = retry_timeout if patience is None else patience
        replicas = replicas_of(addresses)
        redis.asyncio.Redis.__init__(self, host=replicas[0].host, port=replicas[0].port, **options)
        self._follow(replica_async, replicas, retry_s, settings(with_tls(addresses, options), ask_redirects_async))

    async def execute_command(self, *args: Any, **options: Any) -> Any:
        """Execute a command, and return its parsed reply."""
        deadline = time.monotonic() + self._retry_s
        places = self._places_of(asyncio.get_running_loop(), asyncio.Semaphore)
        try:
            async with asyncio.timeout(self._retry_s if places.locked() else None):
                await places.acquire()
        except TimeoutError:
            raise redis.ConnectionError(POOL_FULL) from None
        try:
            return await self._attempt(self._asked(args, options, deadline))
        finally:
            places.release()

    async def _attempt(self, steps: Generator[Attempt, Any, Any]) -> Any:
        with closing(steps):  # a cancelled write gives its session back at once
            attempt = next(steps)
            while True:
                if attempt.pause_s:
                    await asyncio.sleep(attempt.pause_s)
                try:
                    reply = await attempt.replica.execute_command(*attempt.args, **attempt.options)
                    resume = steps.send
                except redis.RedisError as error:
                    reply, resume = error, steps.throw
                try:
                    attempt = resume(reply)
                except StopIteration as done:
                    return done.value

    async def watch(  # type: ignore[override]
        self, pattern: str | bytes = "*", *, cursor: str | bytes | None = None
    ) -> AsyncWatch:
        """Return the changes of the keys that match, from this call on, or after `cursor`."""
        begins = await self.execute_command("FPL.CURSOR") if cursor is None else cursor
        timeout = self._options["socket_timeout"]
        return AsyncWatch(lambda args: self._attempt(self._changes(args)), pattern, begins, timeout)

    def pubsub(self, **options: Any) -> Any:
        """Return redis-py's subscriber. If its replica dies, it subscribes at another one."""
        return self._subscribers(is_async=True).pubsub(**options)

    def pipeline(self, transaction: bool = True, shard_hint: Any = None) -> "AsyncPipeline":
        """Return a pipeline, which is always a transaction."""
        return AsyncPipeline(self)

    async def aclose(self, close_connection_pool: bool | None = None) -> None:
        """End the client's sessions, and close all connections."""
        for cell in self._router.cells():
            with suppress(redis.RedisError):
                await cell._ending().execute(raise_on_error=False)
        for replica in self._replicas.values():
            await replica.aclose()
        self._places.clear()  # or it would keep each loop that has used it
        await redis.asyncio.Redis.aclose(self, close_connection_pool)


class AsyncPipeline(redis.asyncio.client.Pipeline):
    """The same as `Pipeline` for asyncio."""

    immediate_execute_command = no_watch

    def __init__(self, client: AsyncClient) -> None:
        super().__init__(client.connection_pool, client.response_callbacks, True, None)
        self._client = client

    async def execute(self, raise_on_error: bool = True) -> list[Any]:
        """Execute the commands, and return their results."""
        if not (stack := taken(self)):
            return []
        return self._client._results(stack, await self._client.execute_command(*joined(stack)), raise_on_error)
