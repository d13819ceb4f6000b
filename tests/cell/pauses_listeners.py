"""Clients that wait for something: the workers of a queue, subscribers, and caches with tracking.

Each also sends plain requests, so that with I/O threads its socket moves back and forth.
"""

import asyncio
import random
from collections import Counter
from contextlib import closing, suppress
from itertools import count

from fastpaxos_live.testing import HOST, request

ANSWER_S = 8.0  # beyond the time for which the replica was held up
QUEUE, CHANNEL = b"{listeners}jobs", b"listeners"


class Push(list):
    """A reply of RESP3 that no request has asked for."""


class Link:
    """A connection with RESP3. Its methods raise OSError or EOFError once it has ended, or has got an error."""

    def __init__(self, world, who):
        self.world, self.who, self.pushes, self.writer = world, who, [], None

    async def open(self):
        self.replica = random.choice(self.world.cell.ids)
        self.reader, self.writer = await asyncio.open_connection(HOST, self.world.ports[self.replica])
        await self.ask(b"HELLO", b"3")
        for _ in range(random.randrange(4)):
            await self.ask(b"PING")

    def close(self):
        if self.writer is not None:
            self.writer.close()

    async def _parse(self):
        line = await self.reader.readuntil(b"\r\n")
        kind, text = line[:1], line[1:-2]
        if kind == b"-":
            raise ConnectionError(text)
        if kind == b"$":
            return (await self.reader.readexactly(int(text) + 2))[:-2]
        if kind in b"*%>":
            items = [await self._parse() for _ in range(int(text) * (2 if kind == b"%" else 1))]
            return Push(items) if kind == b">" else items
        return None if kind == b"_" else text

    async def next(self, what):
        began, reading = self.world.now(), asyncio.ensure_future(self._parse())
        try:
            while not (await asyncio.wait([reading], timeout=1))[0]:
                if self.world.now() - began > ANSWER_S + self.world.held_up(self.replica, began):
                    self.world.history.violation("stuck connection", f"{self.who}, r{self.replica}: no {what}")
                    raise ConnectionError
            return reading.result()
        finally:
            if not reading.cancel():
                reading.exception()  # or asyncio would report an error that came with the end of the run

    async def ask(self, *words):
        self.writer.write(request(*words))
        while isinstance(reply := await self.next(f"reply to {words[0].decode()}"), Push):
            self.pushes.append(reply)
        return reply


class Listeners:
    """No job comes twice or is lost unnoticed, messages keep their order, and no cache stays stale."""

    def __init__(self, world):
        self._world = world
        self._numbers = count()
        self._queued, self._taken, self._published = set(), Counter(), set()
        self._unanswered_pops = 0

    def work(self):
        roles = [self._producer, self._publisher, *[self._worker, self._subscriber, self._cache] * 3]
        return [self._repeat(role) for role in roles]

    async def _repeat(self, role):
        while True:
            with suppress(OSError, EOFError), closing(Link(self._world, role.__name__.lstrip("_"))) as link:
                await link.open()
                await role(link)
            await asyncio.sleep(0.05)

    async def _producer(self, link):
        while True:
            await link.ask(b"RPUSH", QUEUE, job := b"%d" % next(self._numbers))
            self._queued.add(job)
            await asyncio.sleep(0.01)

    async def _worker(self, link):
        while True:
            self._unanswered_pops += 1
            found = await link.ask(b"BLPOP", QUEUE, b"0.2")
            self._unanswered_pops -= 1
            if found:
                self._taken[found[1]] += 1
                self._world.counts["jobs"] += 1
                if self._taken[found[1]] > 1:
                    self._world.history.violation("repeated job", f"{found[1]!r} at r{link.replica}")
            await link.ask(b"PING")

    def audit(self, left):
        """Check the acknowledged jobs against those that are `left` in the queue, after these clients have ended."""
        if len(lost := self._queued - self._taken.keys() - set(left)) > self._unanswered_pops:
            self._world.history.violation("lost job", f"{len(lost)}, with {self._unanswered_pops} unanswered pops")

    async def _publisher(self, link):
        while True:
            await link.ask(b"PUBLISH", CHANNEL, b"%d" % (number := next(self._numbers)))
            self._published.add(number)
            await asyncio.sleep(0.01)

    async def _subscriber(self, link):
        link.writer.write(request(b"SUBSCRIBE", CHANNEL))
        last = -1
        for _ in range(50):
            await asyncio.sleep(0.02)
            await link.ask(b"PING")
            for number in (int(push[2]) for push in link.pushes if push[0] == b"message"):
                # One without a reply may come after its successors.
                if number == last or number < last and number in self._published:
                    self._world.history.violation("message out of order", f"{number} after {last} at r{link.replica}")
                last = max(last, number)
                self._world.counts["messages"] += 1
            link.pushes.clear()

    async def _cache(self, link):
        key = b"{listeners}cached%d" % random.randrange(10)
        with closing(Link(self._world, "writer")) as other:
            await other.open()
            await link.ask(b"CLIENT", b"TRACKING", b"ON")
            for _ in range(10):
                await link.ask(b"GET", key)
                link.pushes.clear()
                await other.ask(b"SET", key, b"%d" % next(self._numbers))
                await link.next("invalidation")
                self._world.counts["invalidations"] += 1
                await asyncio.sleep(0.02)
