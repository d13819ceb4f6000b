"""How a client of a cluster reaches the owner of a key: reads are repeated anywhere, writes only in their session."""

from collections import deque
from random import Random

from ...codec.reply import encode_request
from ...host.runtime import Event, sleep
from ...spec.limits import SESSION_MS
from ..cell.link import Error, Link, decode
from ..checks.invariants import Violation
from ..checks.requests import Request
from .cells import Cell, Cells

Words = tuple[bytes, ...]

_ELSEWHERE = (b"TRYAGAIN", b"CLUSTERDOWN", b"UNKNOWN", b"ERR disk ")  # another replica may do better
_PASSING = (*_ELSEWHERE, b"MOVED", b"EXECABORT")
_OVERDUE_S = 0.04  # between two tries, long after the load
_REPEATED = 0.1  # probability that the last request of some session is sent again before a write


class Expired(Exception):
    """A session has ended since a clock jumped, so the outcome of its last write is unknown."""


def has_failed(reply: object, errors: tuple[bytes, ...] = _PASSING) -> bool:
    return isinstance(reply, Error) and reply.startswith(errors)


class Connection:
    """To one replica of a cell at a time. It is a `sim.cell.link.Client`."""

    def __init__(self, world: Cell, id: int, database: int, random: Random) -> None:
        self.world, self.id, self._database, self._random = world, id, database, random
        self.link: Link | None = None
        self.asked: deque[Request] = deque()  # the checks of a single cell's requests get none
        self._buffer, self._replies, self._wanted = bytearray(), list[object](), 0
        self._answered = Event()

    async def call(self, *commands: Words, waits_s: float = 0.0) -> list[object] | None:
        """Return the replies, or None if they don't all come."""
        selects = self.link is None
        if selects:
            node = self._random.choice(self.world.nodes[1:])
            if node.replica is None:
                await sleep(self.world.plan.lease_us / 2e7)
                return None
            self.link, commands = Link(self, node), ((b"SELECT", b"%d" % self._database), *commands)
            self.link.post("open_client", self.link)
        assert self.link is not None
        self._replies, self._wanted = [], len(commands)
        self._answered.clear()
        self.link.send(b"".join(encode_request(*words) for words in commands))
        await self._answered.wait(waits_s + 3 * self.world.plan.lease_us / 1e6)
        if len(self._replies) < self._wanted:
            self.close()
            return None
        replies = self._replies[selects:]
        self.world.completed += len(replies)
        self.world.active_seconds.add(self.world.now // 1_000_000)
        if any(has_failed(reply, _ELSEWHERE) for reply in replies):
            self.close()
        return replies

    def close(self) -> None:
        if self.link is not None:
            self.link.post("close_client", self.link)
        self.link = None
        self._buffer.clear()

    def on_data(self, link: Link, data: bytes) -> None:
        if link is not self.link:
            return
        self._buffer += data
        while (decoded := decode(self._buffer, 0)) is not None:
            self._replies.append(decoded[0])
            del self._buffer[: decoded[1]]
        if len(self._replies) >= self._wanted:
            self._answered.set()

    def on_closed(self, link: Link) -> None:
        if link is self.link:
            self.link = None
            self._buffer.clear()
            self._answered.set()


class Router:
    """That of one client, whose keys are in one slot."""

    def __init__(self, cells: Cells, id: int, random: Random, database: int = 0) -> None:
        self._cells, self._random = cells, random
        self.connections = {cell.cell_id: Connection(cell, id, database, random) for cell in cells.all}
        self.cell = cells.all[0]  # that had the slot last
        self._sessions: dict[int, tuple[Words, object]] = {}  # by cell: the last request, and its reply

    @property
    def connection(self) -> Connection:
        return self.connections[self.cell.cell_id]

    async def elsewhere(self) -> None:
        """Try another cell. MOVED does not say which, since the simulated cells have the same addresses."""
        self.cell = self._random.choice([cell for cell in self._cells.joined if cell is not self.cell] or [self.cell])
        is_overdue = self._cells.now > self.cell.load_until + 10 * self.cell.plan.lease_us  # a stuck run stays cheap
        await sleep(_OVERDUE_S if is_overdue else self.cell.plan.lease_us / 5e7)

    async def read(self, *commands: Words) -> list[object]:
        """Return the replies to these reads, which are of one moment."""
        several = len(commands) > 1
        while True:
            replies = await self.connection.call(*(((b"MULTI",), *commands, (b"EXEC",)) if several else commands))
            if replies is not None and not any(map(has_failed, replies)):
                return replies[-1] if several and isinstance(replies[-1], list) else replies
            await self.elsewhere()

    async def _insist(self, cell: Cell, words: Words) -> object:
        while (replies := await self.connections[cell.cell_id].call(words)) is None or has_failed(replies[0]):
            await sleep(cell.plan.lease_us / 1e7)
        if has_failed(replies[0], (b"NOSESSION",)):
            if max(node.clock.wall_ahead_ms + node.clock.wall_behind_ms for node in cell.nodes[1:]) < SESSION_MS // 4:
                raise Violation(f"{words[:3]}: the session is lost")
            raise Expired
        return replies[0]

    async def write(self, *words: bytes) -> object:
        """Execute a write exactly once, and return its reply."""
        other = self._random.choice(self._cells.joined)
        if self._random.random() < _REPEATED and (last := self._sessions.get(other.cell_id)):
            if (reply := await self._insist(other, last[0])) != last[1]:
                raise Violation(f"{last[0]} was answered {last[1]!r:.100}, and then {reply!r:.100}")
        while True:
            if last := self._sessions.get(self.cell.cell_id):
                session, number = last[0][1], int(last[0][2]) + 1
            else:
                opened = await self._insist(self.cell, (b"FPL.SESSION", b"OPEN"))
                assert isinstance(opened, bytes)
                session, number = opened, 1
            request = (b"FPL.SESSION", session, b"%d" % number, *words)
            reply = await self._insist(self.cell, request)
            self._sessions[self.cell.cell_id] = request, reply
            if not has_failed(reply, (b"GONE",)):
                return reply
            await self.elsewhere()
