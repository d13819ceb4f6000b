"""A client's part for one cell: it chooses the replica for a request, and repeats the request while that is safe.

Beside those of redis-py, a request may have these options:

* `extra_s`: its reply may take that much longer than `socket_timeout`.
* `call`: a function that sends it, with a replica's client. It gets no session.
* `plan`: it is plain, and this is its row of `plans`.
* `once`: it is sent again only if it was certainly not executed.
"""

import os
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from secrets import token_hex
from typing import Any

import redis
from redis.exceptions import AuthenticationError, AuthorizationError, BusyLoadingError, NoPermissionError

from ..codec.refusals import says
from ..codec.reply import CLIENTS_FULL
from ..multiop import split
from ..request_keys import full_name
from ..request_kinds import UNFLAGGED_WRITES, bytes_of, is_write, name_of
from ..spec.errors import ERR_NO_MASTER, ERR_SUSPENDED, ERR_UNSERVED
from ..spec.outcomes import Outcome
from ..text import InputError, parse_address
from ..watch import LOST, CursorLost
from . import routing
from .attempts import Attempt
from .connections import UNASKED, is_unsent
from .options import UNIX
from .plans import MESSAGE, READ, WRITE, Plan
from .replicas import Replicas, Use
from .requests import (
    MESSAGES,
    POOL_FULL,
    READING_SCRIPTS,
    SCRIPTS,
    SENT_ONCE,
    WITNESS,
    code_of,
    master_named,
    means,
    needs_time,
)
from .routing import Args, Steps

PAUSE_S = 0.02  # before a request is repeated
FRESH_S = 30.0  # a session that was idle for longer is replaced, since those of other clients may soon displace it
SCRIPT_S = 10.0  # a script may wait for its long step, and then use up its budget
UNREACHED_S = 10.0  # after a failed attempt at the master, other replicas forward requests to it for that long
LISTED_S = 1.0  # after this time the members are listed again; a new one takes longer to start and catch up
_SERVED_S = 0.5  # if a cell of a cluster fails a request for this long, the others are asked whether it has left


class Session:
    """A session of the cell, for one request at a time."""

    def __init__(self, id: bytes | str) -> None:
        self.id = id
        self.number = 0  # of the last request
        self.pid = os.getpid()  # a process that is forked needs its own sessions
        self.used = time.monotonic()


@dataclass(slots=True)
class First:
    """The first attempt of a plain request, which a client makes without any generator. If it fails, they go on."""

    cell: Cell
    address: str
    session: Session | None
    replica: Any
    args: Args
    extra_s: float
    is_near: bool = False  # `replica` is not that of `address`

    def end(self) -> None:
        """Give the session back, unless the generators have taken over."""
        if session := self.session:
            session.used = time.monotonic()
            self.cell.sessions.append(session)


class Cell:
    """The replicas of a cell, and the client's sessions there. The generators yield attempts."""

    _served_s = inf  # a single cell is the only one to ask

    def __init__(self, replicas: Replicas, addresses: tuple[str, ...]) -> None:
        self._replicas = replicas
        self.addresses = addresses
        self.address = self.addresses[0]  # of the master, as far as known
        self._spare: tuple[str, ...] = ()  # for when none of `addresses` is reached
        self.nodes: dict[str, str] = {}  # by address, the ids of the members that were listed and not given
        self._listed = "", 0.0  # which replica was last asked for the members, and when
        self._unreached: dict[str, float] = {}  # when an attempt at an address failed last
        self.sessions: deque[Session] = deque()  # those that no request uses
        self._first_replicas: dict[str, Any] = {}  # by address, for `first`

    def _leave(self, address: str) -> None:
        # Chooses the next replica, unless another request has done so.
        if self.address != address:
            return
        usual, spare = self.addresses, self._spare
        at = usual.index(address) + 1 if address in usual else 0
        if at == len(usual) and spare and all(map(self.is_unreached, usual)):
            self.address = min(spare, key=lambda each: self._unreached.get(each, -inf))
        else:
            self.address = usual[at % len(usual)]

    def _is_listed(self, address: str) -> bool:
        asked, asked_at = self._listed
        return address == asked and time.monotonic() < asked_at + LISTED_S

    def listing(self, address: str, pause_s: float) -> Steps[str]:
        return name_of((yield Attempt(self._replicas.of(address), routing.NODES, {"plan": READ}, pause_s)))

    def _list_members(self) -> Steps[None]:
        yield from ()  # in a cluster that precedes a request

    def _identify(self, address: str, pause_s: float) -> Steps[None]:
        # Behind a tunnel, another cell may have a listed address here. It must not get the request.
        node, request = self.nodes.get(address), ("CLUSTER", b"MYID")
        if node is not None and address != self._listed[0]:
            if name_of((yield Attempt(self._replicas.of(address), request, {"plan": READ}, pause_s))) != node:
                raise redis.ConnectionError(f"{address} is not the replica that the cell lists there")

    def changes_here(self, args: Args, deadline: float) -> Steps[Any]:
        # A replica that has restarted may have fewer changes than the others.
        try:
            return (yield from self._repeated(args, {}, deadline))
        except redis.ResponseError as error:
            if code_of(error) not in LOST:
                raise
            lost = CursorLost(str(error))
        yield from self._list_members()
        for address in dict.fromkeys((*self.addresses, *self._spare)):
            with suppress(redis.RedisError):
                yield from self._identify(address, 0.0)
                return (yield Attempt(self._replicas.of(address), args, {}, 0.0))
        raise lost

    def first(self, args: Args, plan: Plan, now: float, pid: int) -> First | None:
        """Return the first attempt that `executed` would make, or None if another request must precede it."""
        address, (asked, asked_at), replicas = self.address, self._listed, self._replicas
        if address != asked or now >= asked_at + LISTED_S or (hints := replicas.state.hints) is UNASKED:
            return None
        replica, session = self._first_replicas.get(address), None
        if replica is None:
            replica = self._first_replicas[address] = replicas.of(address, _use(address, args, forwards=False))
        if plan.in_session and (plan is not MESSAGE or replicas.retries_messages):
            if "-fpl.session" in hints:
                return None
            try:
                session = self.sessions.pop()
            except IndexError:
                return None
            if session.pid != pid or now >= session.used + FRESH_S:
                self.sessions.append(session)
                return None
            session.number += 1
            args = "FPL.SESSION", session.id, str(session.number), *args  # texts alone are packed faster
        is_slow = plan.needs_time or plan.in_session and session is None  # as in `_once`
        return First(self, address, session, replica, args, replicas.slow_s if is_slow else 0.0)

    def executed(self, args: Args, options: dict[str, Any], deadline: float, first: First | None = None) -> Steps[Any]:
        """Return this cell's reply to a request. A write is executed exactly once, or else at most once.

        With `first`, the generator begins by yielding that attempt.
        """
        if "call" in options:
            return self._repeated(args, options, deadline)
        if (plan := options.get("plan")) is None:
            return self._executed(args, options, deadline)
        if plan is MESSAGE and not self._replicas.retries_messages:
            return self._once(args, options, deadline, first)
        if plan.needs_time:
            options = {"extra_s": self._replicas.slow_s} | options
        return (self._written if plan.in_session else self._repeated)(args, options, deadline, first)

    def _executed(self, args: Args, options: dict[str, Any], deadline: float) -> Steps[Any]:
        words = split(args)
        name = full_name(words)
        options = {"extra_s": self._replicas.slow_s} | options if needs_time(words) else options
        if name in MESSAGES:
            return (yield from self.executed(args, options | {"plan": MESSAGE}, deadline))
        if name in READING_SCRIPTS:
            if self._replicas.slow_s:  # half of the time is left for the next master
                options = options | {"extra_s": max(0.0, min(SCRIPT_S, (deadline - time.monotonic()) / 2))}
            try:
                return (yield from self._repeated(args, options | {"once": True}, deadline))
            except redis.TimeoutError:  # it may be slow, and hold up the cell each time: a session runs it once more
                if time.monotonic() >= deadline or "-fpl.session" in self._replicas.state.hints:
                    raise
            except redis.RedisError as error:
                if not isinstance(error, redis.ConnectionError) and not means(error, Outcome.IN_DOUBT):
                    raise
                return (yield from self._repeated(args, options, deadline))
        elif not is_write(name if name in UNFLAGGED_WRITES else words[0]):
            return (yield from self._repeated(args, options | {"once": name in SENT_ONCE}, deadline))
        return (yield from self._written(args, options, deadline))

    def _written(self, args: Args, options: dict[str, Any], deadline: float, first: First | None = None) -> Steps[Any]:
        # Returns the reply to a write in a session, or else to one that is sent once.
        name, *rest = args
        names = bytes_of(name).split()  # a name does not have the client's encoding
        while first or "-fpl.session" not in self._replicas.state.hints:
            session = first.session if first else None
            try:
                if session is None:
                    session = yield from self._session(deadline)
                    session.number += 1
                request = "FPL.SESSION", session.id, session.number, *names, *rest
                return (yield from self._repeated(request, {**options, "inner": name}, deadline, first))
            except redis.ResponseError as error:
                is_own = session and name_of(names[0]) in SCRIPTS and not isinstance(error, NoPermissionError)
                if not is_own and means(error, Outcome.WITHOUT_SESSION):
                    break
                if not means(error, Outcome.SESSION_ENDED):
                    if options.get("plan") is MESSAGE and _is_unlogged(error):
                        break
                    raise
                session = first = None
            finally:
                if session:
                    session.used = time.monotonic()
                    self.sessions.append(session)
        return (yield from self._once(args, options, deadline))

    def _once(self, args: Args, options: dict[str, Any], deadline: float, first: First | None = None) -> Steps[Any]:
        return self._repeated(args, {"extra_s": self._replicas.slow_s} | options | {"once": True}, deadline, first)

    def transacted(self, send: Callable[[Args], Steps[Any]], deadline: float) -> Steps[Any]:
        """Return the reply to a transaction that watches keys, or None if it was not executed.

        `send` sends it, with this request in place of EXEC. No other master has its tests, so it is never repeated.
        """
        session, token = (yield from self._session(deadline)), token_hex(8)
        session.number += 1
        try:
            return (yield from send(("FPL.SESSION", session.id, session.number, b"EXEC")))
        except (redis.ConnectionError, redis.TimeoutError, redis.ResponseError) as lost:
            if means(lost, Outcome.NOT_DONE | Outcome.SESSION_ENDED):
                session.used = -inf if means(lost, Outcome.SESSION_ENDED) else session.used
                return None
            if isinstance(lost, redis.ResponseError) and not means(lost, Outcome.IN_DOUBT):
                raise
            try:
                request = "FPL.SESSION", b"SETTLE", session.id, session.number, token.encode()
                return (yield from self._repeated(request, {}, deadline))
            except redis.RedisError as error:
                if token in str(error):
                    return None
                raise error if means(error, Outcome.DONE) else lost from None
        finally:
            self.sessions.append(session)

    def _session(self, deadline: float) -> Steps[Session]:
        try:
            while (session := self.sessions.pop()).pid != os.getpid():
                pass
            if time.monotonic() < session.used + FRESH_S:
                return session
            yield from self._repeated(("FPL.SESSION", b"CLOSE", session.id), {"plan": WRITE}, deadline)
        except IndexError, redis.ResponseError:
            pass
        return Session((yield from self._repeated(("FPL.SESSION", b"OPEN"), {"plan": WRITE}, deadline)))

    def _repeated(self, args: Args, options: dict[str, Any], deadline: float, first: First | None = None) -> Steps[Any]:
        options, pause_s = dict(options), 0.0
        once = options.pop("once", False)
        is_script = (once or "inner" in options) and name_of(options.get("inner") or args[0]) in SCRIPTS
        forwards = False  # the next replica is asked to forward the request
        last: redis.RedisError | None = None
        unknown: redis.RedisError | None = None  # an attempt may have been executed, although it has no reply
        leaves_at = time.monotonic() + self._served_s
        try:
            while True:
                address, is_sent = first.address if first else self.address, False
                use = _use(address, args, forwards)
                try:
                    if not first:
                        yield from self._identify(address, pause_s)
                    is_sent, replica = True, self._replicas.of(address, Use.PLAIN if "call" in options else use)
                    return (yield Attempt(replica, args, options, pause_s))
                except (redis.ConnectionError, redis.TimeoutError, redis.ResponseError) as error:
                    last, first = error, None
                if self._leaves_doubt(last, address, unknown) and is_sent and not is_unsent(last):
                    unknown = last
                elif is_script and is_sent and _may_be_own(last):
                    raise last
                pause_s = PAUSE_S
                if master := (yield from self._master_in(last, address)):
                    forwards = not forwards and self.is_unreached(master)
                    if forwards:
                        pause_s = 0.0
                    else:
                        self.address = master
                elif str(last) != POOL_FULL:
                    forwards = False
                    self._leave(address)
                if time.monotonic() >= deadline or once and unknown:
                    raise unknown or last
                if time.monotonic() >= leaves_at and not (unknown and "inner" in options):  # only this cell can tell
                    raise routing.Unserved(last)
        finally:
            last = unknown = None  # their tracebacks would keep the client, and so its connections

    def _leaves_doubt(self, error: redis.RedisError, address: str, unknown: redis.RedisError | None) -> bool:
        # Returns whether an attempt with this error may have been executed. Raises unless another one can help.
        is_denied = isinstance(error, AuthenticationError | AuthorizationError | NoPermissionError)
        if unknown and (is_denied or means(error, Outcome.SESSION_ENDED | Outcome.TOO_LARGE)):
            raise unknown from error
        if is_denied or isinstance(error, redis.ResponseError):
            if means(error, Outcome.NOT_DONE | Outcome.IN_DOUBT) or unknown and means(error, Outcome.NO_ROOM):
                return means(error, Outcome.IN_DOUBT)
            try:
                raise error from unknown  # so the caller can tell that an earlier copy may have been executed
            finally:
                del error  # as in `_repeated`
        if isinstance(error, BusyLoadingError) or str(error) == POOL_FULL:
            return False
        self._unreached[address] = time.monotonic()
        return str(error) != CLIENTS_FULL

    def _master_in(self, error: redis.RedisError, address: str) -> Steps[str]:
        # Returns the master of this cell, if the error names it. Raises a redirection to another cell, which is never
        # the reply to a write in a session: that gets GONE.
        if code_of(error) == WITNESS:  # it can't forward to a master that is out of reach, and the next replica may
            return "" if self.is_unreached(master := master_named(error)) and len(self.addresses) > 1 else master
        if code_of(error) != "MOVED":
            return ""
        master = str(parse_address(str(error).rpartition(" ")[2]))  # MOVED has IPv6 without brackets
        if master in (*self.addresses, *self._spare) or master in self._unreached:
            return master
        try:
            shards = routing.shards_of((yield from self.listing(address, 0.0)))
        except (redis.ResponseError, InputError):  # as for a user who may not ask
            return master
        except redis.RedisError:
            return ""
        if len(shards) < 2 or master in shards[0].nodes:
            return master
        if any(master in shard.nodes for shard in shards):
            raise error
        return ""

    def is_unreached(self, address: str) -> bool:
        # Returns whether this client has lately failed to reach a replica. Others may reach it, e.g. within its NAT.
        return address in self._unreached and time.monotonic() < self._unreached[address] + UNREACHED_S

    def ending(self) -> Any:
        # Returns a pipeline of redis-py that closes the sessions. A child leaves those of its parent.
        sessions, self.sessions = self.sessions, deque()
        pipeline = self._replicas.of(self.address).pipeline(transaction=False)
        for session in sessions:
            if session.pid == os.getpid():
                pipeline.execute_command("FPL.SESSION", b"CLOSE", session.id)
        return pipeline


def _use(address: str, args: Args, forwards: bool) -> Use:
    may_forward = not name_of(args[0]).startswith("cluster")  # after that, a follower redirects the connection
    return Use.FORWARDED if may_forward and (forwards or address.startswith(UNIX)) else Use.REDIRECTED


def _is_unlogged(error: redis.ResponseError) -> bool:
    # Returns whether the log has refused each copy of a request, as with a full disk. A message can do without the log.
    is_certain = error.__cause__ is None and not means(error, Outcome.IN_DOUBT | Outcome.DONE)
    return is_certain and not means(error, Outcome.NOT_DONE) and not isinstance(error, NoPermissionError)


def _may_be_own(error: redis.RedisError) -> bool:
    # Returns whether a script may have run, and replied with an error that looks like the cell's.
    if code_of(error) == "CLUSTERDOWN":
        return not says(error, ERR_NO_MASTER, ERR_UNSERVED, ERR_SUSPENDED)
    return isinstance(error, BusyLoadingError) or code_of(error) == "TRYAGAIN" and not means(error, Outcome.UNDONE)


class InCluster(Cell):
    """A client's part for one cell of a cluster. It has only listed addresses: a given one may lead to any cell."""

    _served_s = _SERVED_S

    def __init__(self, replicas: Replicas, addresses: tuple[str, ...], router: routing.Router) -> None:
        super().__init__(replicas, addresses)
        self._router = router
        self._is_asking = False  # a request is waiting for the list of members

    def _identify(self, address: str, pause_s: float) -> Steps[None]:
        # The list comes before the request. So no write is sent to a cell that was removed and stopped while this
        # client was idle, which could never tell whether it has executed it.
        now, (asked, listed_at) = time.monotonic(), self._listed
        if address == asked and now < listed_at + LISTED_S * (2 if self._is_asking else 1):
            return  # or all requests would ask at once
        self._is_asking = True
        try:
            shards = routing.shards_of((yield from self.listing(address, pause_s)))
        finally:
            self._is_asking = False
        if not shards or {*self.nodes.values()}.isdisjoint(shards[0].nodes.values()):
            raise redis.ConnectionError(f"{address} is not the replica that the cluster lists there")
        self._listed = address, now
        if shards[0].is_source:  # a follower may be far behind
            self._router.learn(shards)
