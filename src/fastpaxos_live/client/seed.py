"""Where a client's requests begin: at the given addresses, which tell it the members, and if there is a cluster."""

import re
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import filterfalse
from math import ceil
from typing import Any

import redis
from redis.connection import Encoder
from redis.exceptions import ClusterDownError, NoPermissionError

from ..multiop import split
from ..request_keys import full_name
from ..request_kinds import Wait, bytes_of, is_unblocked, name_of, wait_of
from ..text import InputError, parse_address
from . import routing
from .attempts import Attempt
from .cell import Cell, First, InCluster
from .connections import OF_STATE, UNASKED, if_interrupted
from .near import Near
from .places import WAIT_S_MAX
from .plans import READ, Plan, plan_of
from .replicas import Replicas
from .requests import OF_CONNECTION, refusal, waiting
from .routing import Args, Steps

BLOCK_S = 10.0  # of one request of a blocking command
NODE = re.compile(r"\b([0-9a-f]{40}) (\S+)@")  # in CLUSTER NODES: a replica's id, and its address for clients
_READS_OF_ALL = ("dbsize", "keys", "randomkey", "scan")


class Seed(Cell):
    """The cell at the given addresses. It gets all requests until the router has seen a cluster."""

    def __init__(self, replicas: Replicas, addresses: tuple[str, ...], retry_s: float) -> None:
        super().__init__(replicas, addresses)
        self.given, self.retry_s = addresses, retry_s
        self._is_waiting = False  # its cell is meant for a cluster, and is in none
        self._denial = ""  # why it does not list the cells of its cluster
        self._master = ""  # by the last list, unless a NAT may be between
        self.near = Near(replicas)
        options = replicas.options
        encoder = Encoder(options.get("encoding", "utf-8"), options.get("encoding_errors", "strict"), False)
        self.router: routing.Router = routing.Router(
            self, lambda addresses: InCluster(replicas, addresses, self.router), encoder.encode)

    def deadline(self) -> float:
        """Return the time until which a request that begins now is retried."""
        return time.monotonic() + self.retry_s

    def asked(self, args: Args, options: dict[str, Any], deadline: float = 0.0) -> Steps[Any]:
        """Return the reply to a command."""
        if "call" not in options and (plan := plan_of(args)):
            return self.plainly(args, options, plan, deadline or self.deadline())
        return self._asked(args, options, deadline or self.deadline())

    def begin(self, args: Args, plan: Plan, now: float, pid: int) -> First | None:
        """Return the first attempt that `plainly` would make, or None if another request must precede it."""
        if not self._replicas.has_short_way:
            return None
        if self.router.is_active:
            return self.router.cell_of(args).first(args, plan, now, pid)
        first = None if self._is_waiting or self._denial else self.first(args, plan, now, pid)
        if first and plan is READ:
            self.near.take(first)
        return first

    def plainly(
        self, args: Args, options: dict[str, Any], plan: Plan, deadline: float, first: First | None = None
    ) -> Steps[Any]:
        """Return the reply to a plain request. With `first`, the generator begins by yielding that attempt."""
        if first and first.is_near:
            try:
                return (yield Attempt(first.replica, args, options | {"plan": plan}, 0.0))
            except redis.RedisError as error:
                if self.near.is_final(error):
                    raise
            first = None
        if not first:
            yield from self.meet(args, deadline, is_vital=False)
        reply = yield from self.router.send(lambda: args, options | {"plan": plan}, deadline, first)
        yield from self._list_members()
        if plan is READ and not self.router.is_active:
            yield from self.near.survey(self.address, filterfalse(self.is_unreached, self.addresses))
        return reply

    def _asked(self, args: Args, options: dict[str, Any], deadline: float) -> Steps[Any]:
        words = list(split(args))
        name = full_name(words)
        if name in OF_CONNECTION and "call" not in options and (name != "hello" or len(words) > 1):
            raise refusal(name)
        if name == "shutdown":  # the next replica would be the wrong one
            if len(self.given) > 1:
                raise redis.RedisError("there is no SHUTDOWN for several addresses: make a client of that replica")
            return (yield Attempt(self._replicas.of(self.given[0]), args, options, 0.0))
        if name in OF_STATE:  # before AUTH, no list may be had
            with if_interrupted(self._replicas.state.doubt):
                reply = yield from self.router.ask(args, options, deadline)
                self._replicas.state.note([words])
            return reply
        if name in ("wait", "waitaof") and bytes_of(words[-1]).isdigit():
            options = options | {"extra_s": min(int(words[-1]) / 1000 or self.retry_s, WAIT_S_MAX)}
        yield from self.meet(words, deadline, is_vital=name not in _READS_OF_ALL)
        if "call" in options and self._master and not self.is_unreached(self._master):
            self.address = self._master  # a follower might execute a part of a pipeline, and redirect the rest
        was_single = not self.router.is_active
        if wait := wait_of(words):
            reply = yield from self._awaited(words, wait, options, deadline)
        else:
            reply = yield from self.router.ask(args, options, deadline)
        if was_single and (name in routing.OF_ALL_KEYS or name == "scan"):  # slots may have left just before
            yield from self.meet(words, deadline)
            if self.router.is_active:
                return (yield from self.router.ask(args, options, deadline))
        yield from self._list_members()
        return reply

    def _awaited(
        self, words: list[Any], wait: Wait, options: dict[str, Any], deadline: float
    ) -> Steps[Any]:
        # Returns the reply to a blocking command, which may take several requests.
        left_s, ends_at = wait.seconds, time.monotonic() + wait.seconds
        for at in range(len(words) - wait.streams, len(words)):
            if bytes_of(words[at]) == b"$":  # a later request would skip the entries that come in between
                request = "XREVRANGE", words[at - wait.streams], "+", "-", "COUNT", 1
                last = yield from self.router.ask(request, {}, deadline)
                words[at] = last[0][0] if last else "0-0"
        while True:
            ms = ceil(1000 * min(left_s, BLOCK_S))
            began, extra = time.monotonic(), {"extra_s": ms / 1000}
            reply = yield from self.router.send(waiting(words, wait, ms), options | extra, deadline + ms / 1000)
            is_early = is_unblocked(time.monotonic() - began, ms / 1000)
            is_last, left_s = left_s <= BLOCK_S, ends_at - time.monotonic()
            if reply not in (None, [], {}) or is_last or is_early or left_s <= 0:
                return reply
            yield from self._list_members()
            deadline = self.deadline()

    def changes(self, args: Args) -> Steps[Any]:
        """Return the reply to FPL.CHANGES."""
        deadline = self.deadline()
        yield from self.meet(args, deadline)
        reply = yield from self.router.changes(args, deadline)
        yield from self._list_members()
        return reply

    def has_met(self) -> bool:
        """Return whether the client knows what its user may do, and whether there is a cluster."""
        is_known = self._listed[0] and not (self._is_waiting or self._denial)
        return bool(is_known) and self._replicas.state.hints is not UNASKED

    def meet(self, words: Sequence[Any], deadline: float, is_vital: bool = True) -> Steps[None]:
        """List the members, if it matters for this request whether there is a cluster by now.

        It does for the first one, since the given addresses may be of several cells. Without `is_vital`, the caller
        asks again after a request that spans cells.
        """
        if self.router.is_active or self.has_met() and not (is_vital and routing.spans_cells(words)):
            return
        for _ in self.addresses:
            with suppress(InputError):
                yield from self._list(lambda args: self._repeated(args, {"plan": READ}, deadline))
            if not self._is_waiting:
                break
            self._leave(self.address)  # another address may be of a cell that knows the cluster
        self._listed = self.address, time.monotonic()
        if self._denial:
            raise NoPermissionError(f"{routing.NEEDS_NODES}: {self._denial}")
        if self._is_waiting and full_name(words) in (*routing.OF_ALL_KEYS, "scan"):
            raise ClusterDownError("the cell is meant for a cluster, and is in none")

    def _list_members(self) -> Steps[None]:
        # Learns the members from the replica that has just answered. In a cluster that precedes a request.
        address = self.address
        if self.router.is_active or self._is_listed(address):
            return
        self._listed = address, time.monotonic()

        def ask(args: Args) -> Steps[Any]:
            return (yield Attempt(self._replicas.of(address), args, {"plan": READ}, 0.0))

        with suppress(redis.RedisError, InputError):  # the request itself has succeeded
            yield from self._list(ask)

    def _list(self, ask: Callable[[Args], Steps[Any]]) -> Steps[None]:
        # A single cell needs no list. In a cluster, the keys of one cell would pass for all.
        state, reason = self._replicas.state, "this user may not run it, or the cell is standalone"
        if state.hints:
            yield from self._take_hints(ask)
        if "-cluster|nodes" not in state.hints:
            try:
                listing = yield from ask(routing.NODES)
                return self._learn(self.address, name_of(listing))
            except redis.ResponseError as error:
                reason = str(error)
            yield from self._take_hints(ask)
        self._denial = reason if "cluster" in state.hints else ""

    def _take_hints(self, ask: Callable[[Args], Steps[Any]]) -> Steps[None]:
        state, before, hints = self._replicas.state, self._replicas.state.hints, None
        with suppress(redis.ResponseError):
            hints = name_of((yield from ask(("HELLO", b"FPL")))).split()
        state.hints = frozenset(hints or ())
        if "-readwrite" in before - state.hints:  # this connection has begun without it
            with suppress(redis.ResponseError):
                yield from ask(("READWRITE",))

    def _learn(self, address: str, listing: str) -> None:
        # If the replica has another address here than in its cell, there may be a NAT between, and each attempt at a
        # listed address may cost a timeout: they are only spares.
        shards = routing.shards_of(listing)
        self._is_waiting, self._denial = routing.lacks_map(shards), ""
        if len(shards) > 1 or self._is_waiting:
            self.router.learn(shards)
            return
        nodes = {str(parse_address(place)): node for node, place in NODE.findall(listing)}
        self._master = shards[0].master if shards and address in nodes else ""
        usual, others = ((*nodes,), self.given) if address in nodes else (self.given, (*nodes,))
        self.nodes = {place: node for place, node in nodes.items() if place not in self.given}
        self.addresses, self._spare = usual, tuple(place for place in others if place not in usual)
