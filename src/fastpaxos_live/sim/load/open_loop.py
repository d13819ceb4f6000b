"""Open-loop clients: they send requests at random times, however many are unanswered.

Such a client keeps a connection that owes it a reply, through elections, pauses and time-outs, until the replica ends
it or, while faults happen, the client loses patience. Each such connection is watched: a running replica must reply, or
end the connection, within `Plan.answer_us` of the request and of the previous reply.

Some clients choose their place: the master, a replica that forwards, or the address that MOVED names.
"""

from typing import TYPE_CHECKING, Any

from ..cell.link import Error, Link
from ..cell.plan import ALWAYS_MOVED
from ..checks.invariants import Violation
from ..checks.requests import Kind, Request
from .clients import Client

if TYPE_CHECKING:
    from ..cell.world import World

ALL_KEYS = 0.3  # share of the requests for several keys that name all keys

ANYWHERE, AT_MASTER, ELSEWHERE, AS_TOLD = range(4)  # the place of an open-loop client


class OpenLoopClient(Client):
    """A client that does not wait for replies before it sends more requests."""

    def __init__(self, world: World, id: int) -> None:
        super().__init__(world, id)
        random, plan = world.random, world.plan
        self.place = ANYWHERE
        if random.random() < plan.seated:
            self.place = random.choice((AT_MASTER, ELSEWHERE, ELSEWHERE, AS_TOLD))
        if self.place == ELSEWHERE and plan.redirect == ALWAYS_MOVED:
            self.place = AT_MASTER  # no replica forwards
        self.redirect = self.place == AS_TOLD
        self.long_key = b"~" * plan.value_bytes_max if plan.long_keys else b""
        self.moved = False  # to the address that MOVED named
        self.progress = 0  # when the last reply came
        self.watched: Any = None  # the Link whose replies are timed

    def start(self) -> None:
        """Connect, and go on."""
        world = self.world
        if self.place in (AT_MASTER, ELSEWHERE) and world.faulty and not any(node.serving for node in world.nodes[1:]):
            world.after(world.plan.lease_us, self.start)
            return
        self._choose_node()
        self._connect()
        self.batch += 1
        self.last = False
        self.progress = world.now
        self._come(self.batch)

    def _choose_node(self) -> None:
        world = self.world
        serving = [node.id - 1 for node in world.nodes[1:] if node.serving]
        if not serving or not world.faulty:  # in the end each client finds a working replica by itself
            return
        if self.place == AT_MASTER and not self.moved:
            self.at_node = serving[-1]
        elif self.place == ELSEWHERE and self.at_node in serving:
            self._next_node()
        self.moved = False

    # --- requests
    def _come(self, batch: int) -> None:
        # Sends the next burst of requests.
        world = self.world
        if batch != self.batch:
            return  # scheduled for an earlier connection
        if world.now >= world.load_until:
            if not self.asked:
                self._finish()
            return  # else it finishes when everything is answered
        if not self.leaving and len(self.asked) < world.plan.unanswered:
            self._ask(self._requests()[: world.plan.unanswered - len(self.asked)])
            self._watch()
        world.after(self._interval_us(), self._come, batch)

    def _interval_us(self) -> int:
        return int(self.world.random.expovariate(1 / self.world.plan.arrival_us))

    def _finish(self) -> None:
        self.last = True
        self._ask(self._all_keys())
        self._watch()

    def _draw(self) -> Request:
        if self.long_key and self._meets_a_queue() and self.world.random.random() < self.world.plan.long_keys:
            return self._request(Kind.EXISTS, (self.long_key,))
        return super()._draw()

    def _meets_a_queue(self) -> bool:
        # Long requests are expensive, so they come only then. One without any before it may never leave its replica.
        world = self.world
        if self.asked:
            return world.now > self.asked[0].asked + world.plan.lease_us // 2
        return any(conn.full - {self.link.node.id} for conn in world.network.live.values()
                   if self.link.node.id in (conn.low, conn.high))

    def _several(self) -> list[int]:
        # Sometimes names all keys, for a long reply.
        keys = self.world.plan.keys
        return list(range(keys)) if self.world.random.random() < ALL_KEYS else super()._several()

    # --- replies
    def _replies_taken(self) -> None:
        self.progress = self.world.now
        if self.asked or self.link.lost:
            return
        if self.leaving:
            self._leave()
        elif self.last:
            self.done = True
        elif self.world.now >= self.world.load_until:
            self._finish()

    def _refused(self, word: bytes, reply: Error) -> None:
        if word == b"MOVED":
            self._moved(reply)
            self.moved = self.leaving = True
        elif word == b"UNKNOWN":
            self.leaving = True  # until the replica closes the connection
        elif self.last or word == b"CLUSTERDOWN" and (self.place != ELSEWHERE or not self.world.faulty):
            if not self.leaving:
                self._next_node()
            self.leaving = True

    # --- failures
    def _next_node(self) -> None:
        if self.place != ELSEWHERE or not self.world.faulty or self.world.nodes[self.at_node + 1].serving:
            super()._next_node()

    def _watch(self) -> None:
        if self.watched is not self.link:
            self.watched = self.link
            self.world.after(self.world.plan.lease_us, self._look, self.link)

    def _look(self, link: Link) -> None:
        world, node = self.world, link.node
        if link is not self.link:
            return
        if not self.asked and not link.lost:
            self.watched = None
            return
        asked = self.asked[0].asked if self.asked else self.progress
        if link.dead:  # the client notices a dead process by itself
            self.on_closed(link)
            return
        if world.faulty and world.now >= asked + world.plan.stays_us:
            world.count_reply("time-out")
            self._next_node()
            self._leave()
            return
        # A real replica closes its connections before it waits for the disk. Here they last until the process ends.
        if link.silent and not link.ended and not node.halted:
            since = max(asked, self.progress, node.paused_until, node.stalled_until, link.read_at)
            if world.now > since + world.plan.answer_us:
                what = f"{self.asked[0]} gets no answer" if self.asked else f"client {self.id} gets no end"
                raise Violation(f"{what} from replica {node.id} within {(world.now - since) / 1e6:.3f} s")
        world.after(world.plan.lease_us, self._look, link)


def new_client(world: World, id: int) -> Client:
    """Return client number `id` of the world, of a kind drawn by the plan."""
    eager = world.plan.eager and world.random.random() < world.plan.eager
    return OpenLoopClient(world, id) if eager else Client(world, id)
