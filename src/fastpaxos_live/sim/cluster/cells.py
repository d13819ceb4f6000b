"""The cells of a cluster: the calls between them, the faults aimed at these, and who has owned which slot when."""

from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any, Protocol, cast

from ...codec.slots import key_slot
from ...host.cluster import calls
from ...host.cluster.agent import Agent
from ...host.cluster.slots import owned, owners
from ...host.cluster.state import State
from ...host.runtime import Runtime, Task, sleep
from ...spec.cluster import PHASE_LOADING
from ...spec.limits import DATABASES_MAX
from ..cell.node import Node
from ..cell.world import World
from ..checks.invariants import Violation
from ..checks.requests import FOREVER

TAGS = (b"{a}", b"{b}", b"{c}")  # each key begins with one of them
SLOTS = {tag: key_slot(tag) for tag in TAGS}
_RARE = 0.02  # probability that a call or its reply is late or lost, or that a master fails during a part of a move
_DECISIVE = 0.15  # the same for the request to give slots


class Cell(World, Protocol):
    """A run of one cell."""

    nodes: list[Node]


@dataclass(slots=True)
class _Timer:
    call: Callable[[], None] | None

    def cancel(self) -> None:
        self.call = None

    def fire(self) -> None:
        if self.call is not None:
            self.call()


class Cells:
    """The cells of one simulated cluster. They share their events and their time."""

    def __init__(self, seed: int) -> None:
        self.all: list[Cell] = []
        self.joined: list[Cell] = []  # a cell without a map would serve all slots, so clients know only these
        self.random = Random(f"{seed} calls")
        self.agents: dict[Node, Agent] = {}
        self.states: dict[int, State] = {}  # by cell: the latest one that any replica has applied
        self._steps: dict[int, int] = {}  # by cell: the number of steps that led to that state
        self._tenures: dict[tuple[int, int], list[list[int]]] = {}  # by cell and slot: when it came and went
        self._streams: dict[int, int] = {}  # by move
        self._aim = self.random.choice((0.0, 1.0, 1.0, 2.0))

    @property
    def now(self) -> int:
        return self.all[0].now

    # --- tasks outside of the replicas
    def call_later(self, delay_s: float, call: Callable[[], None]) -> _Timer:
        timer = _Timer(call)
        self.all[0].after(1 + int(delay_s * 1e6), timer.fire)
        return timer

    def spawn(self, work: Callable[[], Coroutine[Any, Any, None]]) -> Task:
        return Task(cast(Runtime, self), work)

    async def think(self, random: Random, mean_s: float) -> None:
        """Wait for a random time, but not beyond the end of the load: the run would seem to hang."""
        await sleep(min(random.expovariate(1 / mean_s), max(0, self.all[0].load_until - self.now) / 1e6))

    # --- ownership
    def attach(self, node: Node) -> None:
        """Connect a new process to the other cells, and observe its map."""
        agent = self.agents[node] = node.service.agent
        follow_map = agent.on_change

        def on_change() -> None:
            follow_map()
            self._observe(node)

        node.system.to_cells = partial(self.send, node)
        agent.on_change = on_change

    def _observe(self, node: Node) -> None:
        id = node.world.cell_id
        if node.replica is None or (steps := node.replica.cluster_state().steps) <= self._steps.get(id, 0):
            return
        if (state := self.agents[node].applied.state()) is None:
            return
        before = self.states.get(id)
        self._steps[id], self.states[id] = steps, state
        if state.phase == PHASE_LOADING and before and before.map.move != state.map.move and _has_foreign_keys(node):
            raise Violation(f"cell {id:x} opens a move while it has keys of other cells, which may return with it")
        for other, theirs in self.states.items():
            if other != id and other in owners(theirs.map.ranges, owned(state.map.ranges, id)):
                raise Violation(f"cells {state.map.own:x} and {other:x} own the same slot")
        for slot in SLOTS.values():
            tenures = self._tenures.setdefault((id, slot), [[0, FOREVER]] if id == self.all[0].cell_id else [])
            had = bool(tenures) and tenures[-1][1] == FOREVER
            if self.owns(id, slot) and not had:
                tenures.append([self.now, FOREVER])
            elif had and not self.owns(id, slot):
                tenures[-1][1] = self.now

    def owns(self, id: int, slot: int) -> bool:
        if id not in self.states:
            return id == self.all[0].cell_id
        return owners(self.states[id].map.ranges, ((slot, slot),)) == {id}

    def has_owned(self, cell: Cell, slot: int, since: int, until: int) -> bool:
        """Return whether the cell had the slot at any time between these two."""
        tenures = self._tenures.get((cell.cell_id, slot))
        return self.owns(cell.cell_id, slot) if tenures is None else any(
            came <= until and since <= went for came, went in tenures)

    # --- calls
    def send(
        self, caller: Node | None, address: str, key: str, data: bytes, then: Callable[[bytes], None]
    ) -> Callable[[], object]:
        """Implement `calls.Send`, for a replica or for a tool."""
        request = calls.request_of(data)
        cell = next(cell for cell in self.all if cell.cell_id == request.cell)  # all have the same addresses
        if isinstance(request, calls.Next) and caller and (state := self.agents[caller].applied.state()):
            move = state.map.move
            if move and self._streams.setdefault(move.id, request.stream) != request.stream:
                raise Violation(f"move {move.id:x} loads a second stream, so keys deleted since the first may return")
        timer, runtime = _Timer(None), caller.runtime if caller else self

        def take(reply: bytes) -> None:
            timer.call = timer.call and partial(then, reply)
            runtime.call_later(0, timer.fire)

        def reply(data: bytes) -> None:
            self._carry(cell, caller, request, partial(take, data))

        timer.call = lambda: None
        self._carry(cell, caller, request, partial(self._arrive, cell, address, data, caller is not None, reply))
        return timer.cancel

    def _carry(self, cell: Cell, caller: Node | None, request: calls.Request, then: Callable[[], None]) -> None:
        random, delay = self.random, cell.network.delay()
        share = self._aim * (_DECISIVE if isinstance(request, calls.Give) else _RARE) if cell.faulty else 0.0
        if random.random() < share:
            cell.count("call_late")
            delay += int(random.random() * 8 * cell.plan.lease_us)
        if isinstance(request, calls.Give | calls.Next) and random.random() < share:
            self._disturb([node for node in (caller, *cell.nodes[1:]) if node and node.serving])
        if random.random() < share / 2:
            cell.count("call_lost")
        else:
            cell.after(delay, then)

    def _disturb(self, masters: list[Node]) -> None:
        if masters:
            node = self.random.choice(masters)
            world, time = node.world, int(self.random.random() * 3 * node.lease_us)
            world.count("move_disturbed")
            if self.random.random() < 0.5:
                node.pause(time)
            else:
                world.after(0, node.crash)
                world.after(time, node.start)

    def _arrive(self, cell: Cell, address: str, data: bytes, is_cell: bool, reply: Callable[[bytes], None]) -> None:
        listening = (one for one in running(cell.nodes[1:]) if not one.drain)
        node = next((one for one in listening if one.place.address.client == address), None)
        if node is None:
            return reply(b"-TRYAGAIN nothing listens there")
        agent, steps = self.agents[node], self._steps.get(cell.cell_id, 0)

        async def answer() -> None:
            try:
                result = b"+" + await agent.answer(data, is_cell)
            except calls.Refusal as refusal:
                result = b"-" + str(refusal).encode()
            else:
                if not is_cell and node.replica.cluster_state().steps < steps:
                    raise Violation(f"replica {node.id} of cell {cell.cell_id:x} shows a tool an outdated map")
            self._observe(node)
            reply(result)

        node.host.context.spawn(answer)


def _has_foreign_keys(node: Node) -> bool:
    for database in range(DATABASES_MAX):
        cursor, keys = node.replica.foreign_keys(database, 0)
        while cursor and not keys:
            cursor, keys = node.replica.foreign_keys(database, cursor)
        if keys:
            return True
    return False


def running(nodes: Sequence[Node]) -> list[Node]:
    return [node for node in nodes if node.replica is not None]
