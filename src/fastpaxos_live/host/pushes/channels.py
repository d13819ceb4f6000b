"""The subscriptions of this replica's connections, and the delivery of messages to them.

Delivery leaves out no pattern: after an eighth of a step it can pause, and later notices wait for it. While any wait,
each receiver counts 64 times as much against the publishers' turn, which slows them before the queue overflows.
Connections that have gone lose their subscriptions in steps, too.

A connection that may ask for the master, but lacks the right to a Sentinel's channel, *overhears* it: its subscription
is in a table that only the replica's own announcements read, and no peer learns of it.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice

from ...codec.glob import Glob
from ...codec.reply import bulk, integer, null
from ...spec import errors
from ...spec.pushes import MARK_SUBSCRIBED, MARK_TRACKED, MARK_WELCOME, SUBSCRIPTIONS_MAX
from .audience import CHANNEL, KINDS, PATTERN, SHARD, STEP_NAMES, Audience, name_bytes_max
from .outlets import PUSH_WORK, Listener, Outlets, head
from .patterns import LOOKUP_WORK, matches

NAMES_MAX = SUBSCRIPTIONS_MAX
NAMES_BYTES_MAX = 15 << 20  # of the subscriptions of one connection, so that one request can renew them
BYTES_MAX = 128 << 20  # of the subscriptions at one replica
SUBSCRIPTION_BYTES = 512  # counted for each subscription, besides its name

# The channels and patterns to which libraries subscribe at a Sentinel. A request with one that is not allowed fails as
# a whole, so this also has events that no replica announces. node-redis leaves out one sign.
SENTINEL_CHANNELS = frozenset([b"switch-master"]) | {
    sign + event
    for sign in (b"+", b"-", b"[-+]", b"[+-]")
    for event in b"switch-master slave sentinel sdown odown slave-reconf-done replica-reconf-done".split()
}

_SHARE_WORK = 1 << 20  # of a delivery, after which it may pause

_PREFIXES = {CHANNEL: b"", PATTERN: b"p", SHARD: b"s"}  # of the words in Redis's pushes
_MESSAGE = {kind: bulk(prefix + b"message") for kind, prefix in _PREFIXES.items()}

Receivers = dict[bytes, dict[Listener, None]]  # by the name of a channel or pattern


class TooMany(Exception):
    """A request to subscribe exceeds a limit; the argument is the error reply."""


def pushes_of(listener: Listener, globs: dict[bytes, Glob], channel: bytes, message: bytes, kind: int) -> bytes:
    """Return what one connection gets of a message. `globs` are its patterns."""
    texts = [text for text in globs if matches(globs[text], len(text), channel)] if kind == CHANNEL else []
    texts = [text for text in texts if (PATTERN, text) not in listener.overheard]
    is_subscribed = channel in listener.names[kind] and (kind, channel) not in listener.overheard
    heads = [head(listener.resp, 3) + _MESSAGE[kind]] * is_subscribed
    heads += (head(listener.resp, 4) + _MESSAGE[PATTERN] + bulk(text) for text in texts)
    return b"".join(each + bulk(channel) + bulk(message) for each in heads)


def message_push(resp: int, channel: bytes, value: bytes) -> bytes:
    """Return the push of a message that is any encoded value."""
    return head(resp, 3) + _MESSAGE[CHANNEL] + bulk(channel) + value


class Channels:
    """The subscriptions at one replica."""

    def __init__(self, outlets: Outlets, audience: Audience, on_change: Callable[[], None]) -> None:
        self._outlets, self._audience, self._on_change = outlets, audience, on_change
        self.receivers: tuple[Receivers, ...] = ({}, {}, {})  # by kind
        # These are in no table that a delivery of a message reads, and in no count of receivers.
        self.overhearers: tuple[Receivers, ...] = ({}, {})
        self.overhearing = 0  # connections in these tables
        self.bytes = 0
        self.under_way: deque[Iterator[bool]] = deque()  # deliveries that wait for `proceed`, oldest first

    def has_subscribers(self) -> bool:
        return self.bytes > 0

    def subscribe(self, listener: Listener, kind: int, names: Sequence[bytes], answer: Callable[[bytes], None]) -> None:
        """Add subscriptions, and `answer` now or soon. No message comes before the answer. Raises TooMany."""
        deque(self.subscribing(listener, kind, names, answer), 0)

    def subscribing(
        self, listener: Listener, kind: int, names: Sequence[bytes], answer: Callable[[bytes], None]
    ) -> Iterator[None]:
        """Do the same in steps. With those that pass it meanwhile, the replica may get beyond BYTES_MAX."""
        own = listener.names[kind]
        self._admit(listener, kind, [name for name in dict.fromkeys(names) if name not in own])
        reply = bytearray()
        for count, name in enumerate(names, 1):
            if listener.is_gone:
                return
            if (kind, name) in listener.overheard:
                self._remove(listener, kind, name)
            if name not in own:
                own[name] = None
                self._account(listener, kind, name, 1)
            reply += _confirmation(listener, kind, b"subscribe", name)
            if not count % STEP_NAMES:
                self._changed(listener, None)
                yield

        def begin() -> None:
            if not listener.is_gone:
                for name in filter(own.__contains__, names):  # a slot may have moved meanwhile
                    self.receivers[kind].setdefault(name, {})[listener] = None
                answer(bytes(reply))

        self._changed(listener, begin)

    def overhear(self, listener: Listener, kind: int, names: Sequence[bytes]) -> bytes:
        """Add subscriptions that get only announcements; return the confirmations. The caller bounds the names."""
        reply = bytearray()
        for name in names:
            if name not in listener.names[kind]:
                listener.names[kind][name] = self.overhearers[kind].setdefault(name, {})[listener] = None
                self.overhearing += not listener.overheard
                listener.overheard |= {(kind, name)}
            reply += _confirmation(listener, kind, b"subscribe", name)
        self._outlets.mark_listening(listener)
        self.follow_protocol(listener)
        return bytes(reply)

    def _admit(self, listener: Listener, kind: int, names: list[bytes]) -> None:
        if max(map(len, names), default=0) > name_bytes_max(kind):
            what = b"pattern" if kind == PATTERN else b"channel"
            raise TooMany(errors.ERR_CHANNEL_NAME % (what, name_bytes_max(kind)))
        if sum(map(len, listener.names)) + len(names) > NAMES_MAX:
            raise TooMany(errors.ERR_SUBSCRIPTIONS % NAMES_MAX)
        if listener.name_bytes + sum(map(len, names)) > NAMES_BYTES_MAX:
            raise TooMany(errors.ERR_SUBSCRIBED_BYTES % NAMES_BYTES_MAX)
        if self.bytes + sum(map(len, names)) + SUBSCRIPTION_BYTES * len(names) > BYTES_MAX:
            raise TooMany(errors.ERR_ALL_SUBSCRIBED_BYTES % BYTES_MAX)

    def unsubscribe(
        self, listener: Listener, kind: int, names: Sequence[bytes], answer: Callable[[bytes], None]
    ) -> None:
        """End these subscriptions, or all of the kind, and `answer` now or soon."""
        deque(self.unsubscribing(listener, kind, names, answer), 0)

    def unsubscribing(
        self, listener: Listener, kind: int, names: Sequence[bytes], answer: Callable[[bytes], None]
    ) -> Iterator[None]:
        """Do the same in steps."""
        reply = bytearray()
        for count, name in enumerate(names or [*listener.names[kind]], 1):
            self._remove(listener, kind, name)
            reply += _confirmation(listener, kind, b"unsubscribe", name)
            if not count % STEP_NAMES:
                self._changed(listener, None)
                yield
        whole = bytes(reply) or _confirmation(listener, kind, b"unsubscribe", None)
        self._changed(listener, lambda: None if listener.is_gone else answer(whole))

    def clear(self, listener: Listener, most: int = NAMES_MAX) -> None:
        """End the subscriptions of a connection, at most so many of each kind, without a word."""
        if listener.is_subscriber():
            for kind in KINDS:
                for name in [*islice(listener.names[kind], most)]:
                    self._remove(listener, kind, name)
            self._changed(listener, None)

    def take_over(self, listener: Listener) -> None:
        """Count a subscriber only here, since it resumes what it had at another replica, which may hang."""
        self._audience.take_over((kind, name) for kind in KINDS for name in listener.names[kind])

    def keep_shards(self, stays: Callable[[bytes], bool]) -> None:
        """End the subscriptions of all other shard channels, and tell their connections, as Redis does after a move."""
        changed: dict[Listener, None] = {}
        for name in [name for name in self.receivers[SHARD] if not stays(name)]:
            for listener in [*self.receivers[SHARD][name]]:
                self._remove(listener, SHARD, name)
                self._outlets.gather(listener, _confirmation(listener, SHARD, b"unsubscribe", name))
                changed[listener] = None
        for listener in changed:
            self._changed(listener, None)

    def _remove(self, listener: Listener, kind: int, name: bytes) -> None:
        if name in listener.names[kind]:
            del listener.names[kind][name]
            if (kind, name) in listener.overheard:
                listener.overheard -= {(kind, name)}
                self.overhearing -= not listener.overheard
                table = self.overhearers[kind]
            else:
                self._account(listener, kind, name, -1)
                table = self.receivers[kind]
            receivers = table.get(name, {})
            receivers.pop(listener, None)
            if not receivers:
                table.pop(name, None)

    def _account(self, listener: Listener, kind: int, name: bytes, more: int) -> None:
        listener.name_bytes += more * len(name)
        self.bytes += more * (SUBSCRIPTION_BYTES + len(name))
        self._audience.change((kind, name), more)

    def _changed(self, listener: Listener, then: Callable[[], None] | None) -> None:
        self._outlets.mark_listening(listener)
        self.follow_protocol(listener)
        self._on_change()
        self._audience.report(then)

    def follow_protocol(self, listener: Listener) -> None:
        """In RESP2 a message looks like a reply, so a subscriber may make only a few kinds of requests."""
        self._outlets.mark(listener, MARK_SUBSCRIBED, listener.resp == 2 and listener.is_subscriber())
        if listener.overheard or listener.marks & MARK_WELCOME:
            hears_more = listener.gets_messages() or listener.is_monitor or listener.marks & MARK_TRACKED
            self._outlets.mark(listener, MARK_WELCOME, bool(listener.marks & MARK_SUBSCRIBED and not hears_more))

    def deliver(self, channel: bytes, message: bytes, kind: int = CHANNEL) -> None:
        """Push a message to the subscribers of a channel or a shard channel, now or through `under_way`."""
        receivers = self.receivers[kind].get(channel, ())
        is_long = len(receivers) * (PUSH_WORK + len(message)) > _SHARE_WORK
        if self.under_way or is_long or kind == CHANNEL and self.receivers[PATTERN]:
            self.under_way.append(self._in_steps(channel, message, kind))
        elif receivers:
            self._push(receivers, 3, _MESSAGE[kind] + bulk(channel) + bulk(message))

    def proceed(self, work: int) -> None:
        """Take the oldest delivery to its end, or to its first pause after that much work."""
        outlets, patterns = self._outlets, self._audience.patterns
        most = outlets.work + patterns.work + work
        while next(self.under_way[0], False):
            if outlets.work + patterns.work >= most:
                return
        self.under_way.popleft()

    def announcing(self, channel: bytes, message: bytes) -> Iterator[bool]:
        """Deliver a message of the replica itself in steps, to all that have subscribed to it, but not with `*`."""
        yield from self._in_steps(channel, message, CHANNEL, skips=b"*")
        by_channel, by_pattern = self.overhearers
        yield from self._to_all(by_channel, channel, 3, _MESSAGE[CHANNEL] + bulk(channel) + bulk(message))
        for text in [text for text in by_pattern if matches(Glob(text), len(text), channel)]:
            yield from self._to_all(by_pattern, text, 4, _MESSAGE[PATTERN] + bulk(text) + bulk(channel) + bulk(message))

    def _in_steps(self, channel: bytes, message: bytes, kind: int, skips: bytes | None = None) -> Iterator[bool]:
        if channel in self.receivers[kind]:
            yield from self._to_all(self.receivers[kind], channel, 3, _MESSAGE[kind] + bulk(channel) + bulk(message))
        if kind != CHANNEL:
            return
        patterns = self._audience.patterns
        for pattern in [*chain.from_iterable(patterns.candidates(channel))]:  # subscriptions change between steps
            if pattern.text not in self.receivers[PATTERN] or pattern.text == skips:
                patterns.work += LOOKUP_WORK
            elif patterns.test(pattern, channel):
                values = _MESSAGE[PATTERN] + bulk(pattern.text) + bulk(channel) + bulk(message)
                yield from self._to_all(self.receivers[PATTERN], pattern.text, 4, values)
            yield True

    def _to_all(self, table: Receivers, name: bytes, count: int, values: bytes) -> Iterator[bool]:
        listeners, share = [*table.get(name, ())], _SHARE_WORK // (PUSH_WORK + len(values)) + 1
        for at in range(0, len(listeners), share):
            if at:
                yield True
            receivers = table.get(name, ())
            self._push((one for one in listeners[at : at + share] if one in receivers), count, values)

    def _push(self, receivers: Iterable[Listener], count: int, values: bytes) -> None:
        pushes: dict[int, bytes] = {}  # by version of RESP
        for listener in receivers:
            if (push := pushes.get(listener.resp)) is None:
                push = pushes[listener.resp] = head(listener.resp, count) + values
            self._outlets.gather(listener, push)


def _confirmation(listener: Listener, kind: int, word: bytes, name: bytes | None) -> bytes:
    channels, patterns, shards = map(len, listener.names)
    return b"".join((
        head(listener.resp, 3), bulk(_PREFIXES[kind] + word), null(listener.resp) if name is None else bulk(name),
        integer(shards if kind == SHARD else channels + patterns)))
