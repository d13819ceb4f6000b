"""The number of subscribers in the whole cell, for the replies of PUBLISH and PUBSUB. No delivery depends on it.

Each replica reports its own numbers to each peer, in numbered parts of which one is under way at a time. A peer that
has missed the beginning of a report asks for a new one. One that hears nothing for a while forgets the numbers, and so
does one that learns of the replica's death.

The reply of PUBLISH is needed in the middle of a transaction. So the core asks a function of the driver, if the cell
has any subscription; this function must not call the core. A transaction can't be interrupted, so counting has a budget
of work for each turn, and leaves out the patterns beyond it.

A report also says whether the replica makes pushes of its changes. If any follower does, an idle master sends a
heartbeat after each commit, which would otherwise wait for the next one. And it says whether a connection gets parcels,
for which all replicas keep a history.
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import islice
from typing import Annotated

import msgspec

from ...disk.transfer import Part
from ...spec.formats import AUDIENCE
from ...spec.operations import PUBLISH_SHARD
from .driver import Driver
from .patterns import Patterns

CHANNEL, PATTERN, SHARD = KINDS = range(3)  # of subscriptions
CHANGES = 3  # a further kind, with an empty name: 1 for a replica that makes pushes of its changes
PARCELS = b"parcels"  # another name of that kind: 1 for a replica with connections that may resume elsewhere
PART, TAKEN, AGAIN = range(3)  # of frames

NAME_BYTES_MAX = 64 << 10  # of a channel with subscribers
PATTERN_BYTES_MAX = 4 << 10  # of a pattern with subscribers
PART_BYTES = 64 << 10  # after which a part ends
STEP_NAMES = 1024  # that are added or removed in one step: a few milliseconds
COUNT_WORK = 1024  # of a call of `count`, in the unit of `work_max`
RECEIVER_WORK = 16  # more for each receiver, so that a turn publishes the short messages of one step of the hub
BEHIND_WORK = 1024  # in its place while the hub is behind, so that long ones don't fill the queue of notices
MATCHING_WORK_MAX = 32 << 20  # of one turn, for patterns. A transaction can't be cut short, so its counting is

Name = tuple[int, bytes]
"""A kind, and a channel or pattern."""

_Count = tuple[Annotated[int, msgspec.Meta(ge=0, le=CHANGES)], bytes, Annotated[int, msgspec.Meta(ge=0, le=1 << 32)]]


def name_bytes_max(kind: int) -> int:
    return PATTERN_BYTES_MAX if kind == PATTERN else NAME_BYTES_MAX


@dataclass(slots=True)
class _Sent:
    """The report to one peer."""

    id: int
    changed: dict[Name, None]  # numbers that no part has yet
    number: int = 0  # of the part under way, or else of the next one
    part: bytes | None = None  # under way
    begun_at: float = 0  # when that was first sent
    covers: int = 0  # changes that the peer knows of with that part
    known: int = 0  # changes that the peer knows of without that part


@dataclass(slots=True)
class _Heard:
    """The report of one peer."""

    id: int
    at: float  # when its last part came
    number: int = 0  # of the next part
    counts: dict[Name, int] = field(default_factory=dict)


class Audience:
    """What one replica knows of the cell's subscriptions."""

    def __init__(self, driver: Driver, on_change: Callable[[], None]) -> None:
        """`on_change` is called when the reports of peers have changed `totals`."""
        self._driver, self._on_change = driver, on_change
        self.totals: tuple[dict[bytes, int], ...] = ({}, {}, {}, {})  # by kind
        self.patterns = Patterns()
        self.own: dict[Name, int] = {}
        self.changes = 0  # of `own`
        self.sent: dict[int, _Sent] = {}
        self._heard: dict[int, _Heard] = {}
        self._waiting: deque[tuple[int, int, Callable[[], None]]] = deque()  # for which peer, and how many changes
        self.is_ticking = False
        self.matched = 0  # work of this turn
        self.receiver_work = RECEIVER_WORK

    def count(self, channel: bytes, flags: int) -> tuple[int, int]:
        """See `interfaces.ReplicaDriver.set_audience`."""
        if flags & PUBLISH_SHARD:
            receivers = self.totals[SHARD].get(channel, 0)
            return receivers, COUNT_WORK + self.receiver_work * receivers
        receivers, work = self.totals[CHANNEL].get(channel, 0), 0
        if (totals := self.totals[PATTERN]) and (left := MATCHING_WORK_MAX - self.matched) > 0:
            if not self.matched:
                self.begin_turn()
            before = self.patterns.work
            receivers += sum(totals[pattern] for pattern in self.patterns.matching(channel, left))
            work = self.patterns.work - before
            self.matched += work
        return receivers, COUNT_WORK + self.receiver_work * receivers + work

    def begin_turn(self) -> None:
        """Have the budget for matching renewed after this turn."""
        self._driver.call_later(0, self._end_turn)

    def _end_turn(self) -> None:
        self.matched = 0

    def _set(self, counts: dict[Name, int], name: Name, count: int) -> None:
        kind, text = name
        before = self.totals[kind].get(text, 0)
        total = before + count - counts.get(name, 0)
        if count:
            counts[name] = count
        else:
            counts.pop(name, None)
        if total:
            self.totals[kind][text] = total
        else:
            self.totals[kind].pop(text, None)
        if kind == PATTERN and bool(total) != bool(before):
            (self.patterns.add if total else self.patterns.remove)(text)

    # --- this replica's report
    def change(self, name: Name, more: int) -> None:
        """Change a number of this replica. `report` must follow."""
        self._set(self.own, name, self.own.get(name, 0) + more)
        self.changes += 1
        for sent in self.sent.values():
            sent.changed[name] = None

    def report(self, then: Callable[[], None] | None = None) -> None:
        """Report the changes. Call `then` once the master counts them, or soon if it does not answer."""
        driver, status = self._driver, self._driver.replica.status()
        for peer in status["linked"]:
            if peer not in self.sent and self.own and peer != driver.replica_id:
                self._begin(peer)
            if (sent := self.sent.get(peer)) and sent.changed and sent.part is None:
                self._send_next(peer, sent)
        self._keep_ticking()
        if then is None:
            return
        master, patience_s = status["master"], driver.limits.audience_wait_s
        sent = self.sent.get(master)
        if sent is None or sent.part is None or driver.now() > sent.begun_at + patience_s:
            then()
            return
        self._waiting.append(waiter := (master, self.changes, then))
        driver.call_later(patience_s, lambda: self._release(waiter))

    def _release(self, waiter: tuple[int, int, Callable[[], None]]) -> None:
        if waiter in self._waiting:
            self._waiting.remove(waiter)
            waiter[2]()

    def _begin(self, peer: int) -> _Sent:
        sent = self.sent[peer] = _Sent(self._driver.random_id() >> 2, dict.fromkeys(self.own))
        return sent

    def _send_next(self, peer: int, sent: _Sent) -> None:
        counts, size = [], 0
        while sent.changed and size < PART_BYTES:
            name, _ = sent.changed.popitem()
            counts.append((*name, self.own.get(name, 0)))
            size += 16 + len(name[1])
        sent.part, sent.begun_at = msgspec.msgpack.encode(counts), self._driver.now()
        sent.covers = sent.known if sent.changed else self.changes
        self._send(peer, sent.id, sent.number, PART, sent.part)

    def _send(self, peer: int, id: int, number: int, what: int, payload: bytes = b"") -> None:
        if self._driver.replica.send_part(peer, AUDIENCE, id, number, what, payload):
            self._driver.touch()

    def _on_answer(self, peer: int, sent: _Sent, what: int) -> None:
        if what == AGAIN:
            self._send_next(peer, self._begin(peer))
            return
        sent.number, sent.part, sent.known = sent.number + 1, None, sent.covers
        if sent.changed:
            self._send_next(peer, sent)
        for waiter in [one for one in self._waiting if one[0] == peer and one[1] <= sent.known]:
            self._release(waiter)

    # --- the reports of peers
    def on_frame(self, peer: int, frame: Part) -> None:
        """Take an AUDIENCE frame."""
        id, number, what, payload = frame
        if what == PART:
            self._on_part(peer, id, number, payload)
        elif (sent := self.sent.get(peer)) and sent.part is not None and (id, number) == (sent.id, sent.number):
            self._on_answer(peer, sent, what)

    def _on_part(self, peer: int, id: int, number: int, payload: bytes) -> None:
        try:
            counts = msgspec.msgpack.decode(payload, type=list[_Count])
        except (msgspec.DecodeError, ValueError):
            return
        heard = self._heard.get(peer)
        if not number and (heard is None or heard.id != id):
            self.forget(peer)
            heard = self._heard[peer] = _Heard(id, 0)
        if heard is None or heard.id != id or number > heard.number:
            self._send(peer, id, number, AGAIN)
            return
        heard.at = self._driver.now()
        if number == heard.number:
            heard.number += 1
            for kind, text, count in counts:
                if len(text) <= name_bytes_max(kind):
                    self._set(heard.counts, (kind, text), count)
            self._on_change()
        self._send(peer, id, number, TAKEN)
        self._keep_ticking()

    def forget(self, peer: int) -> None:
        """Drop the numbers of a peer. A broken link is no reason: its subscribers may still be there."""
        if (heard := self._heard.pop(peer, None)) is not None:
            self._subtract(heard.counts)

    def take_over(self, names: Iterable[Name]) -> None:
        """At the master, take the subscriptions of a client that has moved here off the numbers of a silent peer."""
        status = self._driver.replica.status()
        silent = [heard for peer, heard in self._heard.items() if status["serving"] and peer not in status["heard"]]
        for name in islice(names, STEP_NAMES) if silent else ():
            if heard := next((one for one in silent if name in one.counts), None):
                self._set(heard.counts, name, heard.counts[name] - 1)
                heard.id = -1  # this is a guess, so the peer's next part leads to a new report

    def _subtract(self, counts: dict[Name, int]) -> None:
        for name in [*islice(counts, STEP_NAMES)]:
            self._set(counts, name, 0)
        self._on_change()
        if counts:
            self._driver.call_later(0, lambda: self._subtract(counts))

    # --- time
    def _keep_ticking(self) -> None:
        if not self.is_ticking and (self.own or self.sent or self._heard):
            self.is_ticking = True
            self._driver.call_later(self._driver.limits.facts_s, self._tick)

    def _tick(self) -> None:
        driver, self.is_ticking = self._driver, False
        long_ago = driver.now() - driver.limits.facts_age_s
        for peer in [peer for peer, heard in self._heard.items() if heard.at < long_ago]:
            self.forget(peer)
        for peer, sent in [*self.sent.items()]:
            is_silent = sent.part is not None and sent.begun_at < long_ago  # so `changed` can't grow for ever
            if is_silent or not self.own and sent.part is None:
                del self.sent[peer]
            elif sent.part is None:
                self._send_next(peer, sent)  # an empty part shows that the numbers still hold
            else:
                self._send(peer, sent.id, sent.number, PART, sent.part)
        self.report()
