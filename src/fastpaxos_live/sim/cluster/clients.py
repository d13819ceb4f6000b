"""Clients of a cluster. Each kind checks its own history, whichever cells have served it, without any clock."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random

from ...codec.ops import is_read, op_code
from ...host.runtime import sleep
from ...reference.commands.dispatch import encode
from ...spec.cluster import PHASE_READY
from ..cell.link import Error
from ..checks.invariants import Violation
from ..checks.requests import FOREVER
from ..checks.times import offset_step_ms
from ..load.collections import FILLED, FILLS, FORMS, KEYS, MEMBERS, WHOLE
from .cells import SLOTS, TAGS, Cell, Cells
from .router import Expired, Router, Words, has_failed

_INCR = b"return redis.call('INCR', KEYS[1])"
_MEMBERS = tuple(b"m%d" % number for number in range(MEMBERS))


class Client(ABC):
    """It acts until the load ends, and then reads once more."""

    has_own_database = False

    def __init__(self, cells: Cells, id: int, tag: bytes) -> None:
        self.cells, self.tag, self.key = cells, tag, b"%b%d" % (tag, id)
        self.random = Random(f"{cells.all[0].seed} cluster client {id}")
        self.router = Router(cells, id, self.random, id * self.has_own_database)
        self._is_lost = False  # it does not know what its last write has done
        self.lease_ms = cells.all[0].plan.lease_us // 1000

    async def run(self) -> None:
        first = self.cells.all[0]
        think_s = first.plan.think_us / 1e6 * self.random.choice((0.2, 1, 4))
        while first.now < first.load_until and not self._is_lost:
            await self._guarded(self.act)
            await self.cells.think(self.random, think_s)

    async def _guarded(self, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except Expired:
            self._is_lost = True

    async def finish(self) -> None:
        if not self._is_lost:
            await self.check()

    @abstractmethod
    async def act(self) -> None: ...

    @abstractmethod
    async def check(self) -> None:
        """Read, and raise Violation unless the reply fits the history."""


@dataclass(slots=True)
class Count:
    """What all clients know of a counter."""

    begun: int = 0  # increments
    seen: int = 0  # the highest value in a reply
    version: int = 0  # likewise
    results: set[int] = field(default_factory=set)


class Counter(Client):
    """Increments a shared counter, also in scripts. No increment is lost or doubled, and no read is stale."""

    def __init__(self, cells: Cells, id: int, tag: bytes, count: Count) -> None:
        super().__init__(cells, id, tag)
        self.key, self._count = tag + b"counter", count

    async def act(self) -> None:
        if self.random.random() < 0.5:
            return await self.check()
        count, least = self._count, self._count.seen + 1
        count.begun += 1
        is_script = self.cells.all[0].plan.scripts and self.random.random() < 0.3
        value = await self.router.write(*((b"EVAL", _INCR, b"1") if is_script else (b"INCR",)), self.key)
        if not isinstance(value, int) or not least <= value <= count.begun or value in count.results:
            raise Violation(f"INCR {self.key!r} returned {value!r}, not a new value from {least} to {count.begun}")
        count.results.add(value)
        count.seen = max(count.seen, value)

    async def check(self) -> None:
        count, least, oldest = self._count, self._count.seen, self._count.version
        text, version = await self.router.read((b"GET", self.key), (b"FPL.VERSION", self.key))
        assert isinstance(text, bytes | None) and isinstance(version, int | None)
        if not least <= (value := int(text or 0)) <= count.begun:
            raise Violation(f"GET {self.key!r} returned {value}, not {least} to {count.begun}")
        if (version or 0) < oldest:
            raise Violation(f"the version of {self.key!r} went back from {oldest} to {version}")
        count.seen, count.version = max(count.seen, value), max(count.version, version or 0)


def _without_time(reply: object) -> object:
    """Reduce deadlines to whether there is one."""
    return [*map(_without_time, reply)] if isinstance(reply, list) else min(reply, 0) if type(reply) is int else reply


class Collector(Client):
    """The only writer of some keys of one type. They don't change between its writes, wherever they go."""

    def __init__(self, cells: Cells, id: int, tag: bytes) -> None:
        super().__init__(cells, id, tag)
        self._letter, self._writes = self.random.choice("hlszxxgpa"), 0
        self._keys = [b"%b.%d" % (self.key, number) for number in range(KEYS)]
        self._entries = [b"0-0"]  # ids that XADD has returned
        self._known: list[object] | None = None
        self._known_since = 0  # when the read that returned `_known` began

    def _word(self, word: str) -> bytes:
        random = self.random
        self._writes += 1
        if word in ("$m", "$e"):
            return random.choice(_MEMBERS if word == "$m" else self._entries[-8:])
        texts = {
            "$v": f"v{self._writes}", "$n": f"{random.randint(1, 4)}", "$i": f"{random.randint(-6, 6)}",
            "$f": f"{random.uniform(-4, 4):.1f}", "$r": "group", "$c": f"consumer{random.randrange(2)}",
            "$w": f"{random.randint(1, 100) if self._letter == 'x' else 10**12 + self._writes}"}  # never due
        return texts.get(word, word).encode() if word in texts or word[0] != "$" or word == "$" else random.choice(
            self._keys)

    def _draw(self) -> Words:
        form = self.random.random()
        if form < 0.1:
            return b"DEL", self._word("$k")
        if form < 0.15:
            return b"RENAME", *self.random.sample(self._keys, 2)
        if form < 0.25 and self._letter in "hlsz":
            name, key, *rest = FILLS[self._letter].split()
            padding = b"x" * (self.cells.all[0].plan.fill_bytes // FILLED)
            return name.encode(), self._word(key), *(
                self._word("$v") + padding if word in ("$m", "$v") else self._word(word) for word in rest * FILLED)
        while True:
            words = tuple(map(self._word, form_ := self.random.choice(FORMS[self._letter])))
            if "$t" not in form_ and not is_read(op_code(encode([*words], 2, FOREVER, 0)[1], 0)):
                return words

    async def act(self) -> None:
        await self.check()
        words = self._draw()
        reply = await self.router.write(*words)
        if words[0] == b"XADD" and type(reply) is bytes:
            self._entries.append(reply)
        self._known = None
        await self.check()

    async def check(self) -> None:
        name, *rest = WHOLE[self._letter].encode().split()
        forms = [(name, *rest), (b"PEXPIRETIME",)]
        forms += [(b"HPEXPIRETIME", b"FIELDS", b"%d" % MEMBERS, *_MEMBERS)] * (self._letter == "h")
        forms += [(b"XPENDING", b"group")] * (self._letter == "x")
        asked = self.cells.now
        found = await self.router.read(*((name, key, *rest) for key in self._keys for name, *rest in forms))
        for (name, *_), before, after in zip(forms * len(self._keys), self._known or found, found, strict=True):
            if before != after and not (name.endswith(b"EXPIRETIME") and self._has_moved_with_an_offset(before, after)):
                raise Violation(f"a key of {self._keys} changed without a write: {before!r:.200} became {after!r:.200}")
        self._known, self._known_since = found, asked

    def _has_moved_with_an_offset(self, before: object, after: object) -> bool:
        # Deadlines are shown as wall times. A wall clock that steps or drifts makes a cell log a new clock offset.
        steps = (offset_step_ms(cell.written, cell.check, self._known_since) for cell in self.cells.all)
        return _without_time(before) == _without_time(after) and any(steps)


class Holder(Client):
    """Renews a key or a field. It is gone only with a deadline, it never returns, and its time to live never rises."""

    _OF_KEY = "SET k 0 PX t; PEXPIRE k t; PERSIST k; GET k; PTTL k; DEL k"
    _OF_FIELD = (
        "HSETEX k PX t FIELDS 1 f 0; HPEXPIRE k t FIELDS 1 f; HPERSIST k FIELDS 1 f; HGET k f; HPTTL k FIELDS 1 f; "
        "DEL k")

    def __init__(self, cells: Cells, id: int, tag: bytes) -> None:
        super().__init__(cells, id, tag)
        self._forms = self.random.choice((self._OF_KEY, self._OF_FIELD)).split(";")
        self._left_ms = 0  # at most; 0: it is gone; FOREVER: it has no deadline

    def _words(self, form: int, ttl_ms: int = 0) -> Words:
        words = {"k": self.key, "t": b"%d" % ttl_ms}
        return tuple(words.get(word, word.encode()) for word in self._forms[form].split())

    async def act(self) -> None:
        if self.random.random() < 0.6:
            return await self.check()
        ttl_ms = int(self.lease_ms * self.random.choice((0.1, 0.3, 1, 4))) + 1
        form = self.random.choice((1, 1, 2, 5) if self._left_ms else (0, 0, 1, 2))
        reply = await self.router.write(*self._words(form, ttl_ms))
        is_done = form == 0 or reply in (1, [1])
        if form:
            self._saw(is_done or form == 2 and self._left_ms == FOREVER, f"{self._words(form, ttl_ms)}")
        self._left_ms = {0: ttl_ms, 1: ttl_ms, 2: FOREVER, 5: 0}[form] if is_done else self._left_ms

    def _saw(self, exists: bool, where: str) -> None:
        if exists and not self._left_ms or not exists and self._left_ms == FOREVER:
            raise Violation(f"{where}: the key {'is back' if exists else 'has no deadline, and is gone'}")
        self._left_ms *= exists

    async def check(self) -> None:
        value, left = await self.router.read(self._words(3), self._words(4))
        left_ms = left[0] if isinstance(left, list) else left
        assert isinstance(left_ms, int)
        self._saw(value is not None, f"{self._words(3)}")
        if value is not None and (left_ms == -1) != (self._left_ms == FOREVER):
            raise Violation(f"{self._words(4)} is {left_ms}, after {self._left_ms}")
        if value is not None and left_ms > self._left_ms:
            raise Violation(f"{self._words(4)} rose from {self._left_ms} to {left_ms}")
        if value is not None and left_ms >= 0:
            self._left_ms = max(left_ms, 1)


class Watcher(Client):
    """Watches a missing key, and creates and deletes it on other connections, perhaps at another cell. EXEC fails."""

    async def act(self) -> None:
        await self.check()
        watching = Router(self.cells, 0, self.random).connections[self.router.cell.cell_id]
        if await watching.call((b"WATCH", self.key)) == ["OK"]:
            cell, slot = watching.world, SLOTS[self.tag]
            await self._wait(cell, slot, False)
            await self.router.write(b"SET", self.key, b"1")
            await self.router.write(b"DEL", self.key)
            await self._wait(cell, slot, True)
            replies = watching.link and await watching.call((b"MULTI",), (b"EXISTS", self.key), (b"EXEC",))
            if replies and isinstance(replies[-1], list):
                raise Violation(f"EXEC ran, though the watched key {self.key!r} came and went")
        watching.close()

    async def _wait(self, cell: Cell, slot: int, is_there: bool) -> None:
        for _ in range(40):
            if self.cells.owns(cell.cell_id, slot) != is_there and cell.now < cell.load_until:
                await sleep(self.lease_ms / 1e4)

    async def check(self) -> None:
        if await self.router.read((b"EXISTS", self.key)) != [0]:
            raise Violation(f"the deleted key {self.key!r} is back")


class Worker(Client):
    """Waits for the jobs that it pushes on another connection. They come once and in order, unless a reply is lost."""

    def __init__(self, cells: Cells, id: int, tag: bytes) -> None:
        super().__init__(cells, id, tag)
        self._consumer = Router(cells, id, self.random)
        self._pushed = self._taken = self._unknown = 0

    async def _push(self) -> None:
        await sleep(self.random.random() * self.lease_ms / 1000)
        self._pushed += 1
        await self.router.write(b"RPUSH", self.key, b"%d" % self._pushed)

    async def act(self) -> None:
        pushing = self.cells.spawn(partial(self._guarded, self._push))
        while not pushing.ended.is_set or self.random.random() < 0.3:
            await self._take(self.lease_ms / 1000)

    async def _take(self, wait_s: float) -> bool:
        [reply] = await self._consumer.connection.call((b"BLPOP", self.key, b"%.3f" % wait_s), waits_s=wait_s) or [
            Error(b"UNKNOWN")]
        if isinstance(reply, list):
            self._arrived(int(reply[1]))
        elif has_failed(reply):
            self._unknown += has_failed(reply, (b"UNKNOWN",))
            await self._consumer.elsewhere()
        return reply is not None

    def _arrived(self, job: int) -> None:
        self._unknown -= job - self._taken - 1
        if job <= self._taken or self._unknown < 0:
            raise Violation(f"job {job} of {self.key!r} came after job {self._taken}")
        self._taken = job

    async def check(self) -> None:
        while await self._take(0.001):
            pass
        self._arrived(self._pushed + 1)


class Flusher(Client):
    """Empties its database at any cell. Its key is gone only if that cell had the slot."""

    has_own_database = True

    def __init__(self, cells: Cells, id: int, tag: bytes) -> None:
        super().__init__(cells, id, tag)
        self._flushes: list[tuple[Cell, int, int]] = []  # where, and between which times each may have run
        self._set_at: int | None = None

    async def act(self) -> None:
        await self.check()
        if self._set_at is None:
            self._set_at = self.cells.now
            await self.router.write(b"SET", self.key, b"1")
        cell = self.random.choice(self.cells.joined)
        for _ in range(self.random.choice((0, 100))):  # for the moment at which it has loaded all, and owns nothing
            if (state := self.cells.states.get(cell.cell_id)) and state.phase != PHASE_READY:
                await sleep(self.lease_ms / 5e4)
        asked = self.cells.now
        if not self.cells.owns(cell.cell_id, SLOTS[self.tag]) or self.random.random() < 0.02:
            replies = await self.router.connections[cell.cell_id].call((b"FLUSHDB",))
            is_known = replies is not None and not has_failed(replies[0])
            self._flushes.append((cell, asked, self.cells.now if is_known else FOREVER))

    async def check(self) -> None:
        if self._set_at is not None and await self.router.read((b"EXISTS", self.key)) == [0]:
            slot, since = SLOTS[self.tag], self._set_at
            flushes = ((cell, max(asked, since), ended) for cell, asked, ended in self._flushes if ended >= since)
            if not any(self.cells.has_owned(cell, slot, asked, ended) for cell, asked, ended in flushes):
                raise Violation(f"{self.key!r} is gone, though its owner was not flushed")
            self._set_at = None


def draw_clients(cells: Cells, random: Random) -> list[Client]:
    """Return two for one counter, and some others."""
    count, tag = Count(), random.choice(TAGS)
    kinds = random.choices((Collector, Holder, Watcher, Worker, Flusher), (8, 6, 3, 2, 2), k=random.randint(2, 5))
    others = (kind(cells, id, random.choice(TAGS)) for id, kind in enumerate(kinds, 3))
    return [Counter(cells, 1, tag, count), Counter(cells, 2, tag, count), *others]
