"""One mastership of a cell in a cluster: its tasks, its steps in the log, and its calls to other cells."""

from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, NamedTuple

from ...codec.ops import op_encode
from ...interfaces import ClusterState, ReplicaDriver
from ...spec import cluster as spec
from ...spec.formats import packing
from ...spec.operations import OP_CLUSTER
from ..context import Context
from ..runtime import Event, Task
from .calls import ASK_MASTER, NO_KEY, NOT_MASTER, Refusal, Request, Send, ask
from .slots import owned
from .state import Cell, Map, State, map_decode, map_encode

_RECORD = packing(spec.StepRecord)


class Step(NamedTuple):
    """A step, with the fields of `spec.cluster.StepRecord` that don't follow from the state before it."""

    kind: int = spec.STEP_SWEEP  # of no keys, which only takes a stamp
    value: bytes = b""
    database: int = 0
    keys: int = 0
    after: tuple[int, bool] | None = None  # the next phase, and whether the cell is suspended; None: as before
    stamp: int = 0
    level: int = 0
    least_stamp: int = 0
    epoch: int = 0
    shown_ms: int = 0


def step_to(state: State, *, stamp: int = 0, least_stamp: int = 0, epoch: int = 0, shown_ms: int = 0) -> Step:
    """Return the step that leads to a state."""
    after = state.phase, state.is_suspended
    return Step(spec.STEP_MAP, map_encode(state), 0, 0, after, stamp, 0, least_stamp, epoch, shown_ms)


def steps_encode(core: ClusterState, steps: list[Step]) -> bytes:
    """Return the operations for steps that follow that state. Only the last one may change the phase."""
    return b"".join(
        op_encode(OP_CLUSTER, step.kind, step.keys, [(_RECORD.pack(
            number, step.stamp, core.phase, step.level, *(step.after or (core.phase, core.is_suspended)),
            step.least_stamp, step.epoch, step.shown_ms), step.value)], step.database)
        for number, step in enumerate(steps, core.steps))


class Applied:
    """The state that a replica has applied."""

    def __init__(self, replica: ReplicaDriver) -> None:
        self._replica = replica
        self._steps, self._data = -1, b""
        self._map: Map | None = None

    def state(self) -> State | None:
        """Return it, or None if the cell is in no cluster."""
        core = self._replica.cluster_state()
        if core.steps != self._steps:
            self._steps, data = core.steps, self._replica.cluster_map()
            if data != self._data:
                self._data, self._map = data, map_decode(data) if data else None
        return State(self._map, core.phase, core.is_suspended) if self._map else None


class Reign:
    """It makes one step after the other, and waits for each however long that takes.

    A step is applied in this epoch or never. So what is computed from `settled` without a wait in between is applied to
    just that state. All methods that wait raise Refusal once the mastership has ended.
    """

    def __init__(self, context: Context, applied: Applied, send: Send, describe: Callable[[], Cell]) -> None:
        self.context, self.replica, self.limits = context, context.replica, context.limits
        self.applied, self.describe, self._send = applied, describe, send
        self.epoch = self.replica.status()["epoch"]
        self.is_ending_stream = False  # so any write would void a move
        self._is_over = False
        self._changed = Event()
        self._proposed = 0  # `steps` after the last step
        self._tasks: list[Task] = []
        self._masters: dict[int, str] = {}  # by cell: the address that has answered last

    def spawn(self, work: Callable[..., Coroutine[Any, Any, None]], *args: object) -> Task:
        """Start a task that ends with the mastership."""

        async def run() -> None:
            try:
                await work(*args)
            except Refusal:
                if not self.is_over():
                    raise

        self._tasks = [*(task for task in self._tasks if not task.ended.is_set), self.context.spawn(run)]
        return self._tasks[-1]

    def is_over(self) -> bool:
        if not self._is_over:
            status = self.replica.status()
            self._is_over = not status["serving"] or status["epoch"] != self.epoch
        return self._is_over

    def end(self) -> None:
        self._is_over = True
        for task in self._tasks:
            task.cancel()
        self.wake()

    def wake(self) -> None:
        """End all waits for a change."""
        self._changed.set()
        self._changed.clear()

    async def change(self, timeout_s: float | None = None) -> None:
        """Wait until something may have changed."""
        await self._changed.wait(self.limits.cluster_poll_s if timeout_s is None else timeout_s)
        if self.is_over():
            raise Refusal(NOT_MASTER)

    # --- steps
    def is_short_of_space(self) -> bool:
        """Return whether a step may be waiting for disk space, so that further requests would pile up behind it."""
        # A disk counts as full while its log still has room, so one step may try.
        return self.replica.cluster_state().steps < self._proposed and self.context.lacks_space()

    async def settled(self) -> State | None:
        """Return the state, once no step is under way."""
        while self.replica.cluster_state().steps < self._proposed or self.is_over():
            await self.change(0 if self._is_over else None)
        return self.applied.state()

    async def state(self) -> State:
        """Do the same in a cell that must have a map."""
        if (state := await self.settled()) is None:
            raise Refusal("ERR this cell is in no cluster")
        return state

    async def make(self, *steps: Step) -> None:
        """Log steps, right after `settled`, and wait until they are applied. Other steps may have followed."""
        core = self.replica.cluster_state()
        assert core.steps >= self._proposed, "a step must be computed from a settled state"
        last = self._proposed = core.steps + len(steps)
        self.replica.propose_steps(steps_encode(core, [*steps]))
        self.context.touch()
        while self.replica.cluster_state().steps < last:
            await self.change()
        if self.is_over():  # those may have been another master's
            raise Refusal(NOT_MASTER)

    # --- calls
    async def ask_at[T](self, address: str, request: Request, kind: type[T], timeout_s: float) -> T:
        """Return the reply of one replica of another cell. Raises Refusal."""
        state = self.applied.state()
        return await ask(self._send, address, state.map.key if state else "", request, kind, timeout_s)

    async def ask[T](
        self, request: Request, kind: type[T], timeout_s: float, cell: Cell | None = None
    ) -> tuple[str, T]:
        """Return the address and the reply of that cell's master, after at most one try at each replica.

        `cell` describes one that the map may lack.
        """
        state = self.applied.state()
        cell = (state.map.cell(request.cell) if state else None) or cell
        addresses = [member.client for member in cell.members] if cell else []
        addresses[:0] = [self._masters[request.cell]] if request.cell in self._masters else []
        refusal, tried = Refusal("TRYAGAIN no replica of that cell is known"), set[str]()
        while address := next((one for one in addresses if one not in tried), ""):
            tried.add(address)
            try:
                reply = await self.ask_at(address, request, kind, timeout_s)
            except Refusal as error:
                self._masters.pop(request.cell, None)
                if str(error).endswith(NO_KEY) and cell:
                    await self._claim(address, cell, request)
                if str(error).startswith(ASK_MASTER):
                    addresses.insert(0, str(error).removeprefix(ASK_MASTER))
                if not str(error).startswith(NOT_MASTER) or len(tried) == 1:
                    refusal = error
            else:
                self._masters[request.cell] = address
                return address, reply
        raise refusal

    async def _claim(self, address: str, cell: Cell, request: Request) -> None:
        # A cell without slots has no say: the last one may have left the cluster since.
        state = self.applied.state()
        if state and cell.ticket and owned(state.map.ranges, state.map.own) and owned(state.map.ranges, cell.id):
            with suppress(Refusal):  # a ticket logs nobody in
                await ask(self._send, address, cell.ticket, request, bytes, self.limits.cluster_call_s)

    def note_master(self, cell: Cell) -> None:
        self._masters[cell.id] = cell.members[0].client

    def forget_master(self, id: int) -> None:
        self._masters.pop(id, None)
