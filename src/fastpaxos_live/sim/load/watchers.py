"""Clients that follow the changes with FPL.CHANGES, from replica to replica. `checks/feed.py` judges their replies."""

from collections import deque
from random import Random
from typing import TYPE_CHECKING, Any

from ...codec.reply import encode_request
from ..cell.link import Error, Link, decode
from ..checks.feed import Cursor, Followed, Taken
from ..checks.invariants import Violation
from ..checks.requests import DATABASES, TYPED_DATABASE, Request
from .clients import DISK_ERRORS, ERRORS

if TYPE_CHECKING:
    from ..cell.world import World

PATTERNS = (b"*", b"*", b"r*", b"?[0-2]")
MOVES = 0.15  # probability that a watcher goes to another replica, though it need not
NAPS = 0.05  # probability that a watcher falls behind
STOPS = 0.004  # probability that a watcher ends the history for all
NEW_CURSORS = 0.02  # probability that a watcher begins anew
TRIES = 3  # replicas that refuse a cursor, before the watcher takes a new one


class Watcher:
    """One watcher. When the load ends it takes a last cursor, and is done when it has reached that."""

    def __init__(self, world: World, id: int) -> None:
        self.world, self.id = world, id
        self.random = random = Random(f"{world.seed} watcher {id}")
        self.database, self.pattern = random.choice(DATABASES), random.choice(PATTERNS)
        if world.plan.collections_us and random.random() < 0.4:
            self.database = TYPED_DATABASE
        self.resp = random.choice((2, 3))
        self.at_node = world.plan.contact(1 + random.randrange(world.plan.replicas))
        self.link: Any = None  # a Link while connected
        self.asked: deque[Request] = deque()  # stays empty: none of its requests is in the history
        self.cursor: Cursor | None = None
        self.done = False
        self.doubts_damaged = False  # such a replica may still be in a history that the cell has abandoned
        self.taken: list[Taken] = []
        self.followed: list[Followed] = []
        self._goal: Cursor | None = None
        self._buffer = bytearray()
        self._words: list[bytes] = []  # of the request under way
        self._asked_at = self._calls = self._refusals = 0
        self._is_judged = True

    def start(self) -> None:
        """Send the next request."""
        world = self.world
        self._words, self._asked_at, self._calls = self._next(), world.now, self._calls + 1
        if self.link is None:
            self.link = Link(self, world.nodes[self.at_node], resp=self.resp)
            self._buffer.clear()
            if self.link.dead:
                return self._leave()
            self.link.post("open_client", self.link)
        self._is_judged = not (self.doubts_damaged and self.link.node.damage)
        self.link.send(encode_request(b"SELECT", b"%d" % self.database) + encode_request(*self._words))
        world.after(5 * world.plan.lease_us + self.random.randrange(500_000), self._on_timeout, self._calls)

    def _next(self) -> list[bytes]:
        random, is_late = self.random, self.world.now >= self.world.load_until
        if self.cursor is None or (self._goal is None if is_late else random.random() < NEW_CURSORS):
            return [b"FPL.CURSOR"]
        if not is_late and random.random() < STOPS:
            return [b"FPL.STOPCHANGES"]
        block = [b"BLOCK", b"%d" % random.choice((5, self.world.plan.lease_us // 1000))] * (random.random() < 0.8)
        count = [b"COUNT", b"%d" % random.choice((1, 3, 20))] * (not is_late and random.random() < 0.3)
        return [b"FPL.CHANGES", self.cursor.text(), b"MATCH", self.pattern, *block, *count]

    def on_data(self, link: Link, data: bytes) -> None:
        """Take bytes from the replica."""
        if link is not self.link:
            return
        self._buffer += data
        selected = decode(self._buffer, 0, link.resp)
        if selected is None or (answer := decode(self._buffer, selected[1], link.resp)) is None:
            return
        if selected[0] != "OK" or answer[1] != len(self._buffer):
            raise Violation(f"watcher {self.id} got {bytes(self._buffer)!r:.200} for {self._words}")
        self._buffer.clear()
        if isinstance(answer[0], Error):
            self._refused(answer[0])
            return self._leave()
        self._answered(answer[0])
        if self.random.random() < MOVES:
            return self._leave()
        self._go_on()

    def _answered(self, reply: Any) -> None:
        world = self.world
        world.count_reply(self._words[0].decode())
        if self._words[0] == b"FPL.CURSOR":
            cursor = Cursor.parse(reply)
            self.taken.append(Taken(cursor, self._asked_at, world.now))
            if world.now >= world.load_until:
                self._goal = cursor
            if self.cursor is None or self._goal is None:
                self.cursor = cursor
        elif self._words[0] == b"FPL.CHANGES":
            self._note(reply)
            if self._is_judged:
                self.cursor, self._refusals = Cursor.parse(reply[0]), 0
        self.done = self._goal is not None and self.cursor is not None and self.cursor >= self._goal

    def _refused(self, error: Error) -> None:
        word = error.partition(b" ")[0]
        if self._words[0] == b"FPL.CHANGES" and word in (b"TRIMMED", b"NOHISTORY"):
            self.world.count_reply(word.decode())
            if word != b"TRIMMED":
                self._note(None)
            self._refusals += 1
            if self._refusals >= TRIES:
                self.cursor, self._refusals = None, 0
        elif word not in ERRORS and error not in DISK_ERRORS:
            raise Violation(f"watcher {self.id} got {bytes(error)!r:.200} for {self._words}")

    def _note(self, reply: list | None) -> None:
        assert self.cursor is not None
        if self._is_judged:
            self.followed.append(
                Followed(self.link.node.id, self.world.now, self.cursor, self.database, self.pattern, reply))

    def on_closed(self, link: Link) -> None:
        """Handle the end of a connection. Between two requests the next one finds out."""
        if link is self.link:
            self.link = None
            if self._words:
                self._leave()

    def _on_timeout(self, call: int) -> None:
        if call == self._calls and self._words:
            self._leave()

    def _leave(self) -> None:
        if self.link is not None:
            self.link.post("close_client", self.link)
        self.link, self.at_node = None, self.world.members.contact_after(self.at_node)
        self._go_on()

    def _go_on(self) -> None:
        self._words = []
        naps = self.world.faulty and self.random.random() < NAPS
        if not self.done:
            self.world.after(1000 + self.random.randrange(1_500_000 if naps else 40_000), self.start)
