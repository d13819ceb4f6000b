"""Clients that publish, subscribe, cache the keys that the other clients write, and ask scripts for the time.

They change no key, so they are not in the history, and the end of a run waits for none of them.
Each stays with a replica until its connection ends or stalls.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from ...codec.reply import encode_request
from ...spec.levels import LEVEL_RECEIPTS
from ...spec.limits import CLOCK_BOUND_MS
from ...spec.pushes import REMIND_US
from ..cell.link import Error, Link, decode
from ..checks.handover import check_unnoticed
from ..checks.invariants import Violation
from ..checks.messages import Messages, Published, Subscription
from ..checks.requests import FOREVER, Request
from ..checks.times import Reading, Readings

if TYPE_CHECKING:
    from ..cell.world import World

CHANNEL, PATTERN = b"news", b"n*s"
NO_KEY = b"never"  # to delete it makes a transaction a write
SCRIPT = b"return redis.call('PUBLISH', ARGV[1], ARGV[2])"
UNDECLARED = b"return redis.call('GET', ARGV[1])"
PATIENCE_LEASES = 8  # for a reply
TIMES = b"return {redis.call('TIME'), redis.call('TIME')}"
BURST, BURST_SHARE = 300, 0.02  # so many of them can use up the microseconds of a millisecond

Reader = Callable[[Any], None]


class Pushed:
    """A client with one connection and pipelined requests, which are no part of the history."""

    def __init__(self, world: World, id: int, messages: Messages) -> None:
        self.world, self.id, self.messages = world, id, messages
        self.random = Random(f"{world.seed} pushes {id}")
        self.link: Any = None  # a Link while connected
        self.asked: deque[Request] = deque()  # of the history
        self.resp = 3
        self.connection = 0  # counts them
        self.readers: deque[Reader] = deque()  # of the replies that it waits for
        self._buffer = bytearray()
        self._heard_at = 0

    def start(self) -> None:
        """Take a step, and schedule the next one."""
        world = self.world
        if self.readers and world.now > self._heard_at + PATIENCE_LEASES * world.plan.lease_us:
            self.leave()
        if self.link is None:
            self._connect()
        elif not self.readers:
            self.step()
        if world.now < world.load_until:
            world.after(1 + int(self.random.expovariate(1 / self.pause_us())), self.start)

    def pause_us(self) -> int:
        """Return the mean time between two steps."""
        return self.world.plan.pushes_us

    def _connect(self) -> None:
        node = self.world.nodes[self.world.plan.contact(self.random.randint(1, self.world.plan.replicas))]
        if node.replica is not None:
            self.connection += 1
            self.link = Link(self, node, resp=self.resp)
            self.link.post("open_client", self.link)
            self.begin()

    def leave(self) -> None:
        """Close the connection."""
        if self.link is not None:
            self.link.post("close_client", self.link)
            self.on_closed(self.link)

    def ask(self, *requests: tuple[tuple[bytes, ...], Reader]) -> None:
        """Send requests, each with the function that takes its reply."""
        self._heard_at = self.world.now
        self.readers += [reader for _, reader in requests]
        self.link.send(b"".join(encode_request(*words) for words, _ in requests))

    def on_closed(self, link: Link) -> None:
        if link is self.link:
            self.link = None
            self.readers.clear()
            self._buffer.clear()

    def on_data(self, link: Link, data: bytes) -> None:
        if link is not self.link:
            return
        buffer = self._buffer
        buffer += data
        while buffer:
            is_push = buffer[0] == ord(">")
            if (decoded := decode(b"*" + buffer[1:] if is_push else buffer, 0, self.resp)) is None:
                return
            del buffer[: decoded[1]]
            if not self.take_push(decoded[0], is_push):
                if not self.readers:
                    raise Violation(f"client {self.id} gets a reply to no request: {decoded[0]!r:.80}")
                self._heard_at = self.world.now
                self.readers.popleft()(decoded[0])

    def must(self, reply: object) -> None:
        """Take the reply to a request without which the connection is of no use."""
        if isinstance(reply, Error):
            self.leave()

    def begin(self) -> None:
        """Send the first requests of a connection."""

    def step(self) -> None:
        """Do something, when all requests are answered."""

    def check(self) -> None:
        """Raise Violation if it lacks something by now. This is also called when a run ends."""

    def take_push(self, value: Any, is_push: bool) -> bool:
        """Take a value if it is no reply."""
        return False


def _ignore(reply: object) -> None:
    pass


class Publisher(Pushed):
    """Sends pipelines of messages: alone, in transactions with and without a write, and from scripts."""

    _number = 0

    def step(self) -> None:
        self.ask(*(request for _ in range(self.random.randint(1, 4)) for request in self._requests()))

    def _requests(self) -> list[tuple[tuple[bytes, ...], Reader]]:
        self._number += 1
        form, text = self.random.randrange(6), b"%d.%d" % (self.id, self._number)
        message = Published(
            text, (self.id, self.connection), self._number, self.world.now, form >= 3, self._has_receipts())
        self.messages.ask(message)
        publish, reader = (b"PUBLISH", CHANNEL, text), partial(self._on_reply, message)
        if form < 2:
            return [(publish, reader)]
        if form == 5:
            return [((b"EVAL", SCRIPT, b"0", CHANNEL, text), reader)]
        queued = [(b"MULTI",), *([(b"DEL", NO_KEY)] if message.is_logged else []), publish]
        return [*((words, _ignore) for words in queued), ((b"EXEC",), reader)]

    def _has_receipts(self) -> bool:
        replica = self.link.node.replica
        return replica is not None and replica.levels().current >= LEVEL_RECEIPTS

    def _on_reply(self, message: Published, reply: object) -> None:
        if not isinstance(reply, Error):
            message.is_sure = self.world.is_settled(message.asked)
            self.messages.confirm(message, self.world.now)
            self.world.count("published")
        elif not reply.startswith(b"UNKNOWN"):
            self.messages.refuse(message)


class Subscriber(Pushed):
    """Subscribes to the channel and to a pattern, and now and then ends one of the two."""

    def __init__(self, world: World, id: int, messages: Messages) -> None:
        super().__init__(world, id, messages)
        self.resp = self.random.choice((2, 3))
        self._subscriptions: dict[bytes, Subscription] = {}  # that are confirmed
        self._has_got = False  # a message, on this connection
        self._last: dict[bytes, dict[tuple[int, int], int]] = {}

    def begin(self) -> None:
        self._subscriptions, self._last = {}, {CHANNEL: {}, PATTERN: {}}
        self._has_got = False
        self._toggle(CHANNEL)

    def step(self) -> None:
        self.check()
        if self.random.random() < 0.1:
            self._toggle(self.random.choice((CHANNEL, PATTERN)))

    def check(self) -> None:
        # A crash ends a connection, also if its client has not noticed that yet.
        if self.link is not None and not self.link.dead and not self.readers:
            before = self.world.now - 2 * REMIND_US - self.world.plan.lease_us
            for subscription in self._subscriptions.values():
                self.messages.check_arrived(subscription, before, partial(self.world.is_settled, before))

    def on_closed(self, link: Link) -> None:
        if link is self.link and self._has_got and not self.readers:  # else it may have left, or its replica is new
            check_unnoticed(self.world, link, "a closed subscription")
        super().on_closed(link)

    def _toggle(self, name: bytes) -> None:
        command = b"P" * (name == PATTERN) + b"UN" * (name in self._subscriptions) + b"SUBSCRIBE"
        self.ask(((command, name), partial(self._on_confirmed, name)))

    def _on_confirmed(self, name: bytes, reply: object) -> None:
        if self._subscriptions.pop(name, None) is None:
            self._subscriptions[name] = self.messages.subscribe(self.world.now)
        self.must(reply)

    def take_push(self, value: Any, is_push: bool) -> bool:
        if not isinstance(value, list) or value[0] not in (b"message", b"pmessage"):
            return False
        if (subscription := self._subscriptions.get(value[1])) is None:
            raise Violation(f"client {self.id} gets a message without a confirmed subscription: {value!r:.80}")
        gapless_since = self.world.elected[-1][0] if self.world.elected else FOREVER
        self.messages.receive(value[-1], self.world.now, subscription, self._last[value[1]], gapless_since)
        self._has_got = True
        self.world.count("message_received")
        return True


class Cacher(Pushed):
    """Keeps what it has read until it is invalidated, and compares that with its replica when nothing is under way."""

    def __init__(self, world: World, id: int, messages: Messages) -> None:
        super().__init__(world, id, messages)
        self._options = self.random.choice(((), (), (b"BCAST",), (b"OPTIN",)))
        self._cache: dict[bytes, tuple[bytes | None, int]] = {}  # the value, and an instance that has it
        self._keys = [b"%b%d" % (letter, number) for letter in (b"r", b"c") for number in range(world.plan.keys)]

    def begin(self) -> None:
        self._cache.clear()
        self.ask(((b"CLIENT", b"TRACKING", b"ON", *self._options), self.must))

    def step(self) -> None:
        self._check()
        missing = [key for key in self._keys if key not in self._cache]
        opting = [((b"CLIENT", b"CACHING", b"YES"), self.must)] if b"OPTIN" in self._options else []
        for key in self.random.sample(missing, min(len(missing), 3)):
            read = (b"EVAL_RO", UNDECLARED, b"0", key) if self.random.random() < 0.3 else (b"GET", key)
            self.ask(*opting, (read, partial(self._on_value, key)))

    def _on_value(self, key: bytes, reply: bytes | None) -> None:
        if not isinstance(reply, Error):
            self._cache[key] = reply, max(self.world.check.values, default=0)

    def take_push(self, value: Any, is_push: bool) -> bool:
        if is_push:
            for key in [*self._cache] if value[1] is None else value[1]:
                self._cache.pop(key, None)
            self.world.count("invalidated")
        return is_push

    def _check(self) -> None:
        link, node = self.link, self.link.node
        if link.dead or link.ended or not link.silent or node.turns.in_turn or node.halted or node.memory.values:
            return
        if node.links.get(link.id) is not link or node.replica.has_notices() or node.replica.push(link.id, b""):
            return
        applied = node.replica.glance().applied
        for key, (value, instance) in self._cache.items():
            if instance <= applied and node.replica.get(key) != value:
                raise Violation(
                    f"client {self.id} keeps {value!r:.40} for {key!r}, and replica {node.id}, which has "
                    f"{node.replica.get(key)!r:.40}, owes it no invalidation")


class Timer(Pushed):
    """Sends pipelines of scripts that ask for TIME. Programs use that as a name and as an order, so it must rise."""

    def __init__(self, world: World, id: int, messages: Messages, readings: Readings) -> None:
        super().__init__(world, id, messages)
        self._readings = readings
        self._earlier: Reading | None = None  # what the next reply must exceed

    def pause_us(self) -> int:
        return self.world.plan.lease_us // 3

    def step(self) -> None:
        self._earlier = self._readings.latest
        may_burst = self.world.plan.scripts and not self.world.plan.busy_us  # or each may need a long step
        count = BURST if may_burst and self.random.random() < BURST_SHARE else self.random.randint(1, 3)
        self.ask(*[((b"EVAL", TIMES, b"0"), partial(self._on_times, self.world.now))] * count)

    def _on_times(self, asked: int, reply: Any) -> None:
        if isinstance(reply, Error):
            return
        if reply[0] != reply[1]:
            raise Violation(f"TIME has changed within a script: {reply}")
        reading = Reading(1_000_000 * int(reply[0][0]) + int(reply[0][1]), asked)
        self._readings.add(reading, self._earlier)
        self._earlier = reading
        self.world.count("time_read")


def pushed_clients(world: World, first_id: int, messages: Messages) -> list[Pushed]:
    """Return the clients of a plan with pushes, with scripts, or with masters whose clocks disagree."""
    plan, kinds = world.plan, list[Callable[..., Pushed]]()
    if plan.pushes_us:
        kinds += Publisher, Publisher, Subscriber, Subscriber, Cacher, Cacher
    clocks_disagree = "crash_all" in plan.faults and max(plan.wall_offset_ms, default=0) > CLOCK_BOUND_MS
    has_timers = world.seed % 4 == 3 if plan.scripts else clocks_disagree and world.seed % 2  # their entries hide bugs
    if has_timers and not plan.cells:
        kinds += [partial(Timer, readings=Readings(world.written, world.check))] * 2
    return [kind(world, id, messages) for id, kind in enumerate(kinds, first_id)]
