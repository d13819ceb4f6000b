"""The clients of the service test. They record transactions on lists, which pauses_checker.py judges in the end.

Clients at all replicas pipeline GET, MGET, APPEND, MULTI and MultiOps on up to four keys, and write on condition with
WATCH and `IF VALUE`. Sessions repeat their requests at other replicas. Each start of a replica draws its `reads`
setting, so followers answer reads, too.
"""

import asyncio
import random
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import closing, suppress
from itertools import count
from typing import Any, NamedTuple

from tests.cell.pauses_checker import NO_PLACE, WIDTH, Outcome, Record, Step, Transaction, element
from tests.cell.pauses_history import Reply
from tests.cell.pauses_site import LOOK_S, PATIENCE_S, Replica, Site, Wire

from fastpaxos_live.spec.errors import ERR_WITNESS
from fastpaxos_live.testing import request

LIVE_KEYS = 24  # few, so that transactions meet
APPENDS_MAX = 48  # to one key; then a new one takes its place
STEPS_MAX = 4
PIPELINE_MAX = 32
WRITERS, READERS, SESSIONS = 6, 6, 3  # readers never wait behind a write, so they keep asking a replica that is cut off
CONNECTION_S = 4.0  # on average
REPEATED = 0.1  # share of a session's answered requests that are sent once more
AT_WITNESSES = 0.2  # share of the connections that may go to a witness, which must refuse all their requests
AUDIT_KEYS = 100
NOT_DONE = (b"TRYAGAIN", b"CLUSTERDOWN", b"ERR disk full", ERR_WITNESS[1:])
OK, QUEUED = (b"+", b"OK"), (b"+", b"QUEUED")
APP_RULES = b"~list:* +@read +@write +@transaction +@connection -@dangerous".split()

Part = tuple[bool, int]  # whether it appends, and its key


class Wrong(Exception):
    """A reply does not fit its request."""


class Call(NamedTuple):
    """A transaction with its requests. `unpack` gets the last reply, and returns parts with their replies."""

    transaction: Transaction
    requests: list[bytes]
    unpack: Callable[[Reply], tuple[Sequence[Part], Any] | None]  # None: it was not executed
    given: tuple[int, bytes] | None = None  # a key, and the value that it must have if the appends are executed


def _name(key: int) -> bytes:
    return b"list:%d" % key


def _words(part: Part, number: int) -> tuple[bytes, ...]:
    return (b"APPEND", _name(part[1]), element(number)) if part[0] else (b"GET", _name(part[1]))


def _branch(word: bytes, parts: Sequence[Part], number: int) -> Iterator[bytes]:
    for part in parts:
        yield from (word, b"3" if part[0] else b"2", *_words(part, number))


def _items(reply: Reply, size: int) -> list[Reply]:
    if reply[0] != b"*" or not isinstance(reply[1], list) or len(reply[1]) != size:
        raise Wrong
    return reply[1]


class Load:
    """All clients, and their record."""

    def __init__(self, site: Site, seed: int, rate: float) -> None:
        """`rate` is about the most operations in a second."""
        self.record = Record()
        self.done = 0  # transactions
        self.is_ending = False
        self._site, self._chooser = site, random.Random(seed)
        self._pause_s = (WRITERS + READERS) * PIPELINE_MAX / 2 / rate
        self._keys = count()
        self._live = {next(self._keys): 0 for _ in range(LIVE_KEYS)}  # with the appends that were sent

    def clients(self) -> Iterator[Awaitable[None]]:
        """Yield tasks that end soon after `is_ending`."""
        for number in range(WRITERS + READERS):
            yield self._client(number, self._write if number < WRITERS else self._read)
        for _ in range(SESSIONS):
            yield self._session()
        yield self._revoke()

    # --- transactions
    def _parts(self, size: int, writes: float) -> list[Part]:
        parts: list[Part] = []
        for key in self._chooser.choices([*self._live], k=size):
            parts.append((self._chooser.random() < writes and (True, key) not in parts, key))
        for is_append, key in parts:
            if is_append:
                self._live[key] += 1
                if self._live[key] == APPENDS_MAX:
                    del self._live[key]
                    self._live[next(self._keys)] = 0
        return parts

    def _begin(self, how: str, wire: Wire, parts: Sequence[Part], is_ordered: bool = True) -> Transaction:
        self._site.counts[how] += 1
        made = self.record.begin(f"{how} at {wire.replica.name}", wire.number * is_ordered, self._site.now())
        made.steps = [Step(True, key, NO_PLACE) for is_append, key in parts if is_append]
        return made

    def _single(self, wire: Wire, parts: list[Part]) -> Call:
        made = self._begin("APPEND" if parts[0][0] else "GET", wire, parts)
        return Call(made, [request(*_words(parts[0], made.number))], lambda reply: (parts, [reply]))

    def _mget(self, wire: Wire, parts: list[Part]) -> Call:
        requests = [request(b"MGET", *(_name(key) for _, key in parts))]
        return Call(self._begin("MGET", wire, parts), requests, lambda reply: (parts, _items(reply, len(parts))))

    def _multi(self, wire: Wire, parts: list[Part], given: tuple[int, bytes] | None = None) -> Call:
        made = self._begin("WATCH" if given else "MULTI", wire, parts)
        requests = [request(b"MULTI"), *(request(*_words(part, made.number)) for part in parts), request(b"EXEC")]
        return Call(
            made, requests, lambda reply: None if given and reply[1] is None else (parts, _items(reply, len(parts))),
            given)

    def _multiop(
        self, wire: Wire, parts: list[Part], given: tuple[int, bytes] | None = None, session: Sequence[bytes] = ()
    ) -> Call:
        made = self._begin("session" if session else "MultiOp IF" if given else "MultiOp", wire, parts, not session)
        words = [*session, b"FPL.MULTIOP"]
        otherwise = [(False, given[0])] if given else []
        if given:
            key, value = given
            words += (b"IF", b"VALUE", _name(key), b"=", value) if value else (b"IF", b"ABSENT", _name(key))
        words += [*_branch(b"THEN", parts, made.number), *_branch(b"ELSE", otherwise, made.number)]

        def unpack(reply: Reply) -> tuple[Sequence[Part], Any]:
            tests, replies = _items(reply, 2)
            if _items(tests, len(otherwise)) != [(b":", 0)]:
                return parts, _items(replies, len(parts))
            if given and (_items(replies, 1)[0][1] or b"") == given[1]:
                raise Wrong
            return otherwise, _items(replies, 1)

        return Call(made, [request(*words)], unpack, given)

    def _any(self, wire: Wire, writes: float) -> Call:
        draw = self._chooser.random()
        if draw < 0.4:
            return self._single(wire, self._parts(1, writes))
        size = self._chooser.randint(2, STEPS_MAX)
        if draw < 0.55:
            return self._mget(wire, self._parts(size, 0))
        return (self._multi if draw < 0.8 else self._multiop)(wire, self._parts(size, writes))

    # --- replies
    async def _exchange(self, wire: Wire, requests: list[bytes]) -> deque[tuple[Reply, float]]:
        try:
            return await wire.exchange(requests, PATIENCE_S)
        except TimeoutError:
            self._site.history.violation("stuck connection", f"{wire.replica.name}, for {PATIENCE_S:g} s")
            wire.close()
            return deque()

    async def _send(self, wire: Wire, calls: list[Call], first: Sequence[bytes] = ()) -> list[Reply]:
        """Send `first` and the calls, and record their outcomes. Return the replies to `first`."""
        replies = await self._exchange(wire, [*first, *(one for call in calls for one in call.requests)])
        firsts = [replies.popleft()[0] for _ in first if replies]
        for call in calls:
            own = [replies.popleft() for _ in call.requests if replies]
            if len(own) == len(call.requests):
                self._take(wire, call, [reply for reply, _ in own], own[-1][1])
            if call.transaction.outcome is Outcome.unknown and call.given:
                self.record.read(call.transaction, *call.given)
                call.transaction.steps.sort(key=lambda step: step.is_append)
        return firsts

    def _take(self, wire: Wire, call: Call, replies: list[Reply], now: float) -> None:
        made = call.transaction
        try:
            if replies[-1][0] == b"-":
                made.outcome = self.outcome_of(wire, replies)
            elif len(replies) > 1 and replies[:-1] != [OK, *[QUEUED] * (len(replies) - 2)]:
                raise Wrong
            elif (found := call.unpack(replies[-1])) is None:
                made.outcome = Outcome.refused
            else:
                self._complete(call, *found, now)
        except Wrong:
            self._site.history.violation("wrong reply", f"{made}: {replies!r:.300}")

    def outcome_of(self, wire: Wire, replies: list[Any]) -> Outcome:
        text = next(text for kind, text in replies if kind == b"-")
        self._site.counts["-" + text.split()[0].decode() + " disk full" * (b"disk full" in text)] += 1
        if text.startswith(b"UNKNOWN"):
            wire.close()
            return Outcome.unknown
        lacks_login = not wire.user and (b"NOAUTH" in text or b"unauthenticated" in text)  # the password has come
        if not text.startswith(NOT_DONE) and not lacks_login:
            raise Wrong
        return Outcome.refused

    def _complete(self, call: Call, parts: Sequence[Part], replies: list[Any], now: float) -> None:
        made = call.transaction
        for (is_append, _), (kind, value) in zip(parts, replies, strict=True):
            if kind != (b":" if is_append else b"$") or is_append and (value % WIDTH or value <= 0):
                raise Wrong
        made.steps, made.ended, made.outcome = [], now, Outcome.done
        if call.given and any(is_append for is_append, _ in parts):
            self.record.read(made, *call.given)
            self._site.counts["conditions that held"] += 1
        for (is_append, key), (_, value) in zip(parts, replies, strict=True):
            if is_append:
                made.steps.append(Step(True, key, value // WIDTH - 1))
            else:
                self.record.read(made, key, value or b"")
        self.done += 1

    # --- clients
    async def _connect(self, replica: Replica, user: str) -> Wire | None:
        try:
            return await self._site.connect(replica, user if self._site.has_users else "default")
        except OSError:
            await asyncio.sleep(LOOK_S)
            return None

    async def _client(self, number: int, turn: Callable[[Wire], Awaitable[None]]) -> None:
        site = self._site
        while not self.is_ending:
            among = site.replicas if self._chooser.random() < AT_WITNESSES else site.stores
            if (wire := await self._connect(among[number % len(among)], "app")) is None:
                continue
            until = site.now() + self._chooser.expovariate(1 / CONNECTION_S)
            with closing(wire):
                while wire.is_open and site.now() < until and not self.is_ending:
                    next_at = site.now() + self._chooser.expovariate(1 / self._pause_s)
                    await turn(wire)
                    await asyncio.sleep(next_at - site.now())

    async def _read(self, wire: Wire) -> None:
        await self._send(wire, [self._any(wire, 0) for _ in range(self._chooser.randint(1, PIPELINE_MAX))])

    async def _write(self, wire: Wire) -> None:
        await self._send(wire, [self._any(wire, 0.5) for _ in range(self._chooser.randint(1, PIPELINE_MAX))])
        if not wire.is_open or self._chooser.random() < 0.5:
            return
        # Read a key, and write on condition that it has not changed since.
        is_watched, parts = self._chooser.random() < 0.5, self._parts(1, 0)
        key, read = parts[0][1], self._single(wire, parts)
        watches = await self._send(wire, [read], [request(b"WATCH", _name(key))] * is_watched)
        if read.transaction.outcome is not Outcome.done or not read.transaction.steps or watches != [OK] * is_watched:
            wire.close()
        elif wire.is_open:
            given = key, self.record.lists.get(key, b"")[: read.transaction.steps[0].length * WIDTH]
            make = self._multi if is_watched else self._multiop
            await self._send(wire, [make(wire, self._parts(self._chooser.randint(1, 2), 1), given)])

    async def _session(self) -> None:
        """Send each transaction to one replica after the other until it is answered, and some of them again."""
        site, wire, call = self._site, None, None
        session, user, numbers, answer = b"", "", count(1), None
        while call is not None or not self.is_ending:
            if call is None and user != (wanted := "app" if site.has_users else "default"):
                session, user, wire = b"", wanted, wire and wire.close()
            if wire is None or not wire.is_open:
                wire = await self._connect(self._chooser.choice(site.replicas), user)
            elif not session:
                replies = await self._exchange(wire, [request(b"FPL.SESSION", b"OPEN")])
                session = next((reply[1] for reply, _ in replies if reply[0] == b"$"), b"")  # type: ignore[misc]
                await asyncio.sleep(LOOK_S)
            else:
                if call is None:
                    parts = [*self._parts(1, 1), *self._parts(self._chooser.randrange(STEPS_MAX), 0)]
                    call = self._multiop(wire, parts, session=(b"FPL.SESSION", session, b"%d" % next(numbers)))
                else:
                    site.counts["session retries"] += 1
                answer, is_over = await self._attempt(wire, call, answer)
                if is_over:
                    call = answer = None
                else:
                    wire.close()
                await asyncio.sleep(self._chooser.expovariate(1 / self._pause_s))
        if wire is not None:
            wire.close()

    async def _attempt(self, wire: Wire, call: Call, answer: Reply | None) -> tuple[Reply | None, bool]:
        """Send one copy of a session's request. Return its first answer so far, and whether the request is over."""
        if not (replies := await self._exchange(wire, call.requests)):
            return answer, False
        reply, now = replies[0]
        try:
            if reply[0] == b"-":
                self.outcome_of(wire, [reply])  # that of this copy, which says nothing about the others
                return answer, False
            if answer is None:
                self._take(wire, call, [reply], now)
                return reply, self._chooser.random() > REPEATED
            if reply != answer:
                raise Wrong
        except Wrong:
            self._site.history.violation("wrong reply", f"{call.transaction}: {reply!r:.200} after {answer!r:.200}")
        return answer, True

    async def _revoke(self) -> None:
        """Give a user one key after the other. Once it has the next one, no replica may let it read the last one."""
        site, given = self._site, b""
        for turn in count():
            await asyncio.sleep(2 * LOOK_S)
            if self.is_ending:
                return
            if not site.has_users:
                continue
            with suppress(OSError), closing(await site.connect(self._chooser.choice(site.replicas), "guest")) as wire:
                key = b"turn:%d" % turn
                words = b"ACL", b"SETUSER", b"guest", b"resetkeys", b"~" + key
                if await site.ask(self._chooser.choice(site.replicas), *words) is None:
                    continue  # it may still take effect, so this key proves nothing
                revoked, given = given, key
                if revoked:
                    await self._check_rights(wire, revoked, given)

    async def _check_rights(self, wire: Wire, revoked: bytes, given: bytes) -> None:
        """Count a revocation only if the right is denied by name, and the same connection may read its new key."""
        site, (kind, text) = self._site, await wire.ask(b"GET", revoked)
        if kind != b"-":
            site.history.violation("revoked right", f"{wire.replica.name} let guest read {revoked!r}")
        elif text.startswith(b"NOPERM"):
            # A denial here is no violation: an earlier SETUSER without a reply may have taken effect since.
            site.counts["revocations"] += await wire.ask(b"GET", given) == (b"$", None)
        elif not text.startswith((*NOT_DONE, b"UNKNOWN")):
            site.history.violation("wrong reply", f"{wire.replica.name} answered guest's GET with {text!r:.200}")

    async def audit(self, replica: Replica) -> None:
        """Read every key at this replica, so that the record shows each write that is lost. Raise Stuck."""
        keys = [(False, key) for key in range(max(self._live) + 1)]
        left = deque(keys[at : at + AUDIT_KEYS] for at in range(0, len(keys), AUDIT_KEYS))

        async def read_on() -> bool:
            with suppress(OSError), closing(await self._site.connect(replica, "app")) as wire:
                while left:
                    await self._send(wire, [call := self._mget(wire, left[0])])
                    if call.transaction.outcome is not Outcome.done:
                        break
                    left.popleft()
            return not left

        await self._site.until(read_on, f"all keys from {replica.name}")
