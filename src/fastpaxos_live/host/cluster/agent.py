"""A replica's part in its cluster. It has tasks only while it is the master of a cell with a map.

A cell that has lost its data has lost the cluster's key, too, so it can't tell a poll from a stranger's request. Its
description therefore has a *ticket*, which follows from its id and its secret. A cell with slots shows that ticket when
an owner of other slots refuses its key. A replica whose log has never had a map then acts as with `cluster = true`,
until it gets one. Polls are repeated every 50 ms, so they usually come before the first election.
"""

from collections.abc import Callable
from hmac import compare_digest, digest

from msgspec.structs import replace

from ...peers.handshake import table_hash_seed
from ...spec import cluster as spec
from ..confirmation import is_confirmed
from ..context import Context
from ..pushes.hub import Hub
from . import calls
from .calls import NOT_MASTER, Refusal, Send, View
from .polls import Outbox, Polls
from .reign import Applied, Reign, Step, step_to
from .slots import ALL_SLOTS, UNKNOWN, are_runs, assigned, owned
from .source import Source
from .state import Cell, Map, Member, State, renewed, repaired
from .target import STAMPS, Target

_CALLER_POLLS = 10  # a caller counts for the time of so many polls: it may wait that long at replicas that hang


class _Master:
    """The parts of one mastership."""

    def __init__(self, reign: Reign, lease_s: float) -> None:
        self.reign, self.outbox, self.polls = reign, Outbox(reign), Polls(reign)
        self.source, self.target = Source(reign, lease_s), Target(reign)
        self._has_begun = False
        self._listens_until = reign.context.now() + reign.limits.cluster_poll_s + reign.limits.cluster_call_s
        self._callers: dict[int, tuple[float, Cell]] = {}  # by id, each with the time of its last call

    def note_caller(self, caller: Cell) -> None:
        if caller.members and len(self.callers()) <= 2 * spec.CELLS_MAX:
            self._callers[caller.id] = self.reign.context.now(), caller

    def callers(self) -> tuple[Cell, ...]:
        state = self.reign.applied.state()
        oldest = self.reign.context.now() - _CALLER_POLLS * self.reign.limits.cluster_poll_s
        self._callers = {id: call for id, call in self._callers.items() if call[0] > oldest}
        return tuple(cell for _, cell in self._callers.values()) if state and state.is_suspended else ()

    def awaits_callers(self) -> bool:
        return self.reign.context.now() < self._listens_until

    def begin(self) -> None:
        if not self._has_begun:
            self._has_begun = True
            for work in self.polls.run, self.target.run:
                self.reign.spawn(work)

    def end(self) -> None:
        self.source.end()
        self.reign.end()
        self.outbox.wake()


class Agent:
    """Its driver calls `listen_to` once, and `answer` for FPL.CLUSTER CALL."""

    def __init__(self, context: Context, send: Send, lease_s: float) -> None:
        self._context, self._replica, self._send, self._lease_s = context, context.replica, send, lease_s
        self.applied = Applied(context.replica)
        self.on_change: Callable[[], None] = lambda: None  # the map may have changed
        self._master: _Master | None = None
        self._ticket = ""
        self.is_claimed = False  # it serves no keys only because of `claim`

    def issue_ticket(self, secret: bytes | None) -> None:
        """Give the other cells a proof of their acquaintance, which outlives the data and a change of the secret."""
        id = self._context.data_dir.meta.cell_id
        self._ticket = digest(b"%d" % table_hash_seed(id, secret), b"ticket %d" % id, "sha256")[:16].hex()

    def claim(self, ticket: bytes) -> None:
        """Serve no keys without a map, if that is this cell's ticket, and its log has never been in a cluster.

        Another cell shows it when its key is refused. A wiped cell would otherwise pass for a single one.
        """
        is_right = self._ticket and compare_digest(self._ticket.encode(), ticket)
        if is_right and not self._replica.cluster_state().steps and not self._replica.require_map(True):
            self.is_claimed = True
            self._context.log.warning(
                "another cell counts this one in its cluster: this replica serves no keys until it has the map",
                hint="if the whole cell has lost its data, run `fastpaxos-live cluster repair`")

    def listen_to(self, hub: Hub) -> None:
        """Take the core's notices about the cluster."""
        hub.on_cluster, hub.on_relay, hub.on_overflow = self.on_notice, self.on_message, self._on_overflow

    def describe(self) -> Cell:
        """Return this cell, with its master first, or else its last one."""
        status, meta = self._replica.status(), self._context.data_dir.meta
        first = status["master"] or status["last_master"] or meta.replica_id
        roster = self._context.roster
        full = (seat for id, seat in roster.seats.items() if id not in roster.witness_ids)
        seats = sorted(full, key=lambda seat: (seat.id != first, seat.id))
        members = tuple(Member(seat.id, seat.name, seat.client, seat.peer, seat.admin) for seat in seats)
        state = self.applied.state()
        repair = state.map.repair if state else 0
        return Cell(meta.cell_id, meta.cell, status["epoch"], members, repair, ticket=self._ticket)

    def callers(self) -> tuple[Cell, ...]:
        """Return the cells that poll this replica, if it is the master of a suspended cell."""
        return self._master.callers() if self._master else ()

    def silent(self) -> dict[int, str]:
        """Return by id why other cells don't answer the master. Another replica knows only those that are down."""
        if self._master:
            return dict(self._master.polls.silent)
        state = self.applied.state()
        return {cell.id: "the master has the reason" for cell in (state.map.cells if state else ()) if cell.is_down}

    def is_moving(self) -> bool:
        """Return whether this replica has a part in a move."""
        return self._replica.cluster_state().phase != spec.PHASE_IDLE or bool(
            self._master and self._master.source.is_streaming)

    def _present(self) -> _Master | None:
        if self._master is not None and self._master.reign.is_over():
            self._master.end()
            self._master = None
        if self._master is None and self._replica.status()["serving"] and not self._context.stopping.is_set:
            self._master = _Master(Reign(self._context, self.applied, self._send, self.describe), self._lease_s)
        return self._master

    def on_notice(self) -> None:
        if self.is_claimed and self.applied.state():
            self.is_claimed = False
            self._replica.require_map(False)
        if self._master is None and self.applied.state() is None:
            return self.on_change()
        if master := self._present():
            master.begin()
            master.reign.wake()
            master.outbox.wake()
        self.on_change()

    def on_message(self, channel: bytes, message: bytes) -> None:
        if self._master is not None:
            self._master.outbox.add(channel, message)

    def _on_overflow(self) -> None:
        if self._master is not None:
            self._master.outbox.skip()

    async def answer(self, data: bytes, is_cell: bool) -> bytes:
        """Return the reply to a request; `is_cell`: it comes with the cluster's key, not a user. Raises Refusal."""
        request = calls.request_of(data)
        if is_cell and isinstance(request, calls.OF_TOOLS):
            raise Refusal("NOPERM a cell may not ask that")
        if request.cell not in (0, self._context.data_dir.meta.cell_id):
            raise Refusal(calls.OTHER_CELL)
        if (master := self._present()) is None:
            seat = self._context.roster.seats.get(self._replica.status()["master"]) if is_cell else None
            raise Refusal(calls.ASK_MASTER + seat.client if seat else NOT_MASTER)
        if isinstance(request, calls.OF_CELLS):
            return calls.encode(await _answer_cell(master, request))
        await self._answer_tool(master, request)
        return calls.encode(self._view(master))

    def _view(self, master: _Master) -> View:
        replica, state = self._replica, self.applied.state()
        core, memory = replica.cluster_state(), replica.memory()
        return View(
            self.describe(), state and state.map, core.phase, core.is_suspended, core.stamp, core.epoch,
            replica.levels().current, replica.status()["keys"], memory["store"], memory["limit"],
            master.target.progress, self.silent(), self._context.lacks_space(), master.callers(),
            master.awaits_callers())

    async def _answer_tool(self, master: _Master, request: calls.Request) -> None:
        reign = master.reign
        if isinstance(request, calls.Look) and request.cells:
            if reign.is_short_of_space():
                raise Refusal(calls.DISK_FULL)
            await master.polls.introduce(tuple(cell for cell in request.cells if cell.members))
        if isinstance(request, calls.Look) and not request.fences:
            if not await is_confirmed(self._context, self._lease_s):  # no step shows that it has no successor
                raise Refusal(calls.NO_LEASE)
            return
        is_new_work = isinstance(request, calls.Pull | calls.Create | calls.Join)
        if reign.is_short_of_space() or is_new_work and self._context.lacks_space():
            raise Refusal(calls.DISK_FULL)
        if is_new_work and self._replica.cluster_state().is_following:
            raise Refusal(calls.FOLLOWING)
        if isinstance(request, calls.Pull):
            return await master.target.open(request.slots)
        state = await reign.settled()
        if isinstance(request, calls.Create | calls.Join):
            step = self._first_step(state, request)
        elif isinstance(request, calls.Repair):
            step = self._repair(state, request)
        elif isinstance(request, calls.Look) and request.revision and state:
            _check_counters(request)
            step = step_to(renewed(state, request.revision), least_stamp=request.least_stamp, epoch=request.epoch)
        else:
            step = _leave(state) if isinstance(request, calls.Leave) else Step()
        await reign.make(step)

    def _first_step(self, state: State | None, request: calls.Create | calls.Join) -> Step:
        own, random_id = self._context.data_dir.meta.cell_id, self._context.runtime.random_id
        if state is not None:
            raise Refusal("ERR this cell is in a cluster already")
        if isinstance(request, calls.Create):
            key = "".join(f"{random_id():016x}" for _ in range(4))
            return step_to(State(Map(f"{random_id():016x}", key, own, assigned(UNKNOWN, ALL_SLOTS, own, 1))))
        if self._replica.status()["keys"]:
            raise Refusal("ERR this cell has keys")
        # Expired keys may be left, and a write may be under way.
        map = Map(request.cluster, request.key, own, UNKNOWN, tuple(cell for cell in request.cells if cell.id != own))
        return step_to(
            State(map, spec.PHASE_SWEEPING, request.is_suspended), stamp=self._replica.cluster_state().stamp)

    def _repair(self, state: State | None, request: calls.Repair) -> Step:
        own = self._context.data_dir.meta.cell_id
        if state is None or not request.stamp or not are_runs(request.slots):
            raise Refusal("ERR this cell is in no cluster, or the request is invalid")
        _check_counters(request)
        if state.map.own != own:  # it was restored from the backup of another cell
            ranges = assigned(state.map.ranges, owned(state.map.ranges, state.map.own), own, 0)
            state = state._replace(map=replace(state.map, own=own, ranges=ranges))
        if (after := repaired(state, request.slots, request.revision, request.cells)) is None:
            raise Refusal("TRYAGAIN this cell is not suspended, or is still deleting keys of other cells")
        after = after._replace(map=replace(after.map, repair=request.revision))
        return step_to(after, stamp=request.stamp, least_stamp=request.least_stamp, epoch=request.epoch)


async def _answer_cell(master: _Master, request: calls.Request) -> object:
    match request:
        case calls.Poll():
            if request.caller is not None:
                master.note_caller(request.caller)
                master.polls.meet(request.caller)
            master.outbox.forget()
            return await master.outbox.answer(request)
        case calls.Begin():
            return await master.source.begin(request)
        case calls.Next():
            return await master.source.next(request)
        case calls.Give():
            return await master.source.give(request)
        case calls.Cancel():
            master.source.end(request.move)
    return None


def _check_counters(request: calls.Look | calls.Repair) -> None:
    if not all(0 <= counter < STAMPS for counter in (request.revision, request.least_stamp, request.epoch)):
        raise Refusal("ERR the versions of keys can't rise that far: check the clock of the tool's machine")


def _leave(state: State | None) -> Step:
    if state is not None and state.phase != spec.PHASE_IDLE:
        raise Refusal("TRYAGAIN this cell is busy with a move, or is still deleting keys of other cells")
    if state is not None and not state.is_suspended and owned(state.map.ranges, state.map.own) != ALL_SLOTS:
        raise Refusal("ERR other cells have slots")
    return Step(spec.STEP_MAP, after=(spec.PHASE_IDLE, False))
