"""Cells of one replica each, on machines that an operator sets up by hand, and a tool's way to them.

Each has an address of its own, so several with one id can run at a time.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, cast

from ...codec.reply import encode_request
from ...host.cluster import calls
from ...host.cluster.agent import Agent
from ...host.cluster.calls import Refusal, View
from ...host.cluster.census import Place
from ...host.cluster.plans import claims
from ...host.cluster.slots import Slots, owned
from ...host.cluster.state import State
from ...host.exits import Fatal
from ...host.host import Host
from ...host.pushes.driver import Driver
from ...host.pushes.hub import Hub
from ...peers.seats import Membership
from ..cell.clock import WALL_MS
from ..cell.link import decode
from ..cell.site import DELAY_US, LEASE_US, Server, Site
from ..cell.world import World
from ..checks.invariants import Violation

STEP_US = LEASE_US // 10  # between two looks at the cells
PATIENCE_US = 60 * LEASE_US


@dataclass
class _CellSite:
    """The common site, with the id of one cell."""

    whole: Site
    cell_id: int

    def __getattr__(self, name: str) -> Any:
        return getattr(self.whole, name)


class Machine(Server):
    """A whole cell, with its production agent."""

    def __init__(self, machines: Machines, id: int) -> None:
        seat, self._replies = machines.site.new_seat("r1", 1), bytearray()
        site = cast(Site, _CellSite(machines.site, id))
        super().__init__(site, seat, (seat,), self._fail, lambda _, client, reply: self._replies.extend(reply))
        self.id, self.address, self._machines = id, seat.client, machines
        machines.by_address[self.address] = self

    def __str__(self) -> str:
        return f"cell {self.id} at {self.address}"

    def _fail(self, _: Server, verdict: Fatal) -> None:
        raise Violation(f"{self} ends: {verdict}")

    def start(self, heard: Membership | None = None) -> None:
        if self.replica is None:
            super().start(heard)
            context, runtime = self.host.context, self.host.runtime
            self._hub = Hub(Driver(
                context.replica, 1, context.touch, runtime.call_later, runtime.now, runtime.random_id, runtime.log,
                context.limits))
            self.agent = Agent(self.host.context, self._send, LEASE_US / 1e6)
            self.agent.listen_to(self._hub)

    def _turn(self, host: Host, time: int) -> None:
        super()._turn(host, time)
        if self._runs(host) and self.replica.has_notices():
            self._hub.poll()

    def _send(self, address: str, key: str, data: bytes, then: Callable[[bytes], None]) -> Callable[[], object]:
        runtime, waiting = self.runtime, [then]
        self._machines.send(
            address, key, data, lambda reply: runtime.call_later(0, lambda: waiting[0](reply) if waiting else None))
        return waiting.clear

    @property
    def state(self) -> State | None:
        """What it has applied about its cluster, while it is a master."""
        return self.agent.applied.state() if self.is_serving else None

    @property
    def served(self) -> Slots:
        """The slots for which it answers."""
        return owned(state.map.ranges, self.id) if (state := self.state) and not state.is_suspended else ()

    def execute(self, *words: bytes) -> object:
        """Return the reply to a client's request."""
        self._replies.clear()
        self.ask(0, encode_request(*words))
        self._machines.wait(lambda: not self._replies and f"{self} does not answer {words}", 4 * DELAY_US)
        return cast(tuple[object, int], decode(self._replies, 0))[0]


class Machines:
    """All that were ever set up. `watch` is called whenever time has passed."""

    def __init__(self, world: World, watch: Callable[[], None]) -> None:
        self.site, self._watch, lease_s = Site(world), watch, LEASE_US / 1e6
        limits = {"cluster_poll_s": 2 * lease_s, "cluster_call_s": 2 * lease_s, "cluster_retry_s": 3 * lease_s}
        self.site.plan = replace(self.site.plan, limits={**self.site.plan.limits, **limits})
        self.by_address: dict[str, Machine] = {}

    def advance(self, time_us: int) -> None:
        self.site.advance(time_us)
        self._watch()

    def wait(self, missing: Callable[[], object], step_us: int = STEP_US) -> None:
        """Let time pass until nothing is missing. Raises Violation."""
        until = self.site.now + PATIENCE_US
        while problem := missing():
            if self.site.now > until:
                raise Violation(str(problem))
            self.advance(step_us)

    def send(self, address: str, key: str, data: bytes, then: Callable[[bytes], object]) -> None:
        """Carry a request and its reply, as `calls.Send` does. A tool has no key."""
        machine = self.by_address[address]

        def carry(call: Callable[..., object], *arguments: object) -> None:
            self.site.at(self.site.now + DELAY_US * self.site.random.choice((1, 1, 1, 20)), call, *arguments)

        async def answer() -> None:
            try:
                carry(then, b"+" + await machine.agent.answer(data, bool(key)))
            except Refusal as refusal:
                carry(then, b"-" + str(refusal).encode())

        def arrive() -> None:
            if machine.replica is None or key and machine.agent.applied.state() is None:
                carry(then, b"-TRYAGAIN no connection")
            else:
                machine.host.context.spawn(answer)

        carry(arrive)

    def call(self, address: str, request: calls.Request) -> View:
        """Return the reply to a tool's request. Raises Refusal."""
        replies: list[bytes] = []
        self.send(address, "", calls.encode(request), replies.append)
        self.wait(lambda: not replies and f"{address} does not answer {request}", 10 * DELAY_US)
        if replies[0].startswith(b"-"):
            raise Refusal(replies[0][1:].decode())
        return calls.reply_of(replies[0][1:], View)


class Interrupted(Exception):
    """The operator has ended a tool."""


class Tool:
    """The `Reach` and the `Actions` of a repair. It raises Interrupted after `changes` requests that change a map."""

    def __init__(self, machines: Machines, given: Sequence[Machine], changes: int = -1) -> None:
        self._machines, self._changes = machines, changes
        self._views = {one.id: machines.call(one.address, calls.Look(one.id)) for one in given}

    def views(self) -> Mapping[int, View]:
        return self._views

    def probe(self, places: Sequence[Place]) -> list[View | Refusal]:
        return [*map(self._probe, places)]

    def _probe(self, place: Place) -> View | Refusal:
        try:
            return self._machines.call(place.address, calls.Look(place.cell))
        except Refusal as refusal:
            return refusal

    def adopt(self, view: View) -> None:
        self._views[view.cell.id] = view

    def call(self, request: calls.Request) -> View:
        if not self._changes:
            raise Interrupted
        self._changes -= not isinstance(request, calls.Look) or bool(request.cells)
        self.adopt(view := self._machines.call(self._views[request.cell].cell.members[0].client, request))
        return view

    def join(self, id: int, model: int, is_suspended: bool = True) -> None:
        map = self._views[model].map
        assert map is not None, "the model must be in the cluster"
        known = tuple(view.cell for view in self._views.values() if claims(view))
        self.call(calls.Join(id, map.cluster, map.key, known, is_suspended))

    def say(self, line: str) -> None:
        """Do nothing: this operator reads only errors."""

    def now(self) -> float:
        return self._machines.site.now / 1e6

    def wall_ms(self) -> int:
        return WALL_MS + self._machines.site.now // 1000

    def pause(self) -> None:
        self._machines.advance(5 * STEP_US)
