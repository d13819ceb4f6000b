"""Dialogues in the simulator: its replicas with their checks, and a proxy, without sockets and in simulated time."""

from collections import deque
from collections.abc import Callable
from dataclasses import fields, replace
from functools import partial
from heapq import heappop
from random import Random
from typing import NamedTuple

from tests.proxy.dialogues import PASSWORD, Dialogue, encoded
from tests.proxy.playing import Outcome, Replies, finish, play, prepare, take_keys
from tests.proxy.worlds import CHUNK_BYTES, WATCHING

from fastpaxos_live.config.cell import REDIRECTS
from fastpaxos_live.config.logins import configured_login
from fastpaxos_live.config.settings import Lease, Limits
from fastpaxos_live.cores import load_core
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.interfaces import Config
from fastpaxos_live.proxy._relay import End
from fastpaxos_live.proxy.proxy import Options, Proxy
from fastpaxos_live.service.service import Service
from fastpaxos_live.sim.cell.client_side import ClientSide
from fastpaxos_live.sim.cell.link import Link
from fastpaxos_live.sim.cell.node import Node
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.cell.runtime import VirtualRuntime
from fastpaxos_live.sim.cell.system import SimulatedSystem, config_of
from fastpaxos_live.sim.checks.invariants import Violation
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.text import parse_address

LEASE, LIMITS = Lease(), Limits()
# Three replicas with the default settings, on a good network. The simulator adds no load and no faults.
PLAN = Plan(
    replicas=3, lease_us=LEASE.replica_ms * 1000, lease_master_us=LEASE.master_ms * 1000,
    beat_us=LEASE.heartbeat_ms * 1000, boost_us=LEASE.boost_ms * 1000, election_us=LEASE.election_jitter_ms * 1000,
    patience_us=LEASE.election_timeout_ms * 1000, window=LIMITS.window, batch_bytes=LIMITS.batch_bytes,
    wait_master_us=LIMITS.wait_master_ms * 1000, write_timeout_us=LIMITS.write_timeout_ms * 1000,
    value_bytes_max=LIMITS.value_bytes_max, redirect=REDIRECTS["standalone"],
    limits={field.name: field.default for field in fields(HostLimits)} | {"scrub_bytes_per_s": 0, "files_check_s": 0},
    delay_us=(30, 200), turn_us=(0, 20), disk_us=(80, 600), split=0.02, segment_bytes=1 << 20, fsync="always",
    drift_ppm=(0,) * 3, wall_offset_ms=(0,) * 3, scripts=1.0, faults={}, doomed=False, lossy=False, loss=0, repeat=0,
    corrupt=0, delay_tail=0, read_fails=0, clients=0, readers=0, pipeline=0, think_us=0, keys=0, value_bytes=0,
)  # fmt: skip
WAIT_US = 20_000_000
RECOVERY_US = 320_000  # until a replica that is back may be elected, and the proxy has asked it again

BREAKS = (
    "reset",  # both sides learn of it at once
    "cut",  # the replica sees the end of its input
    "hidden cut",  # it learns nothing
    "late cut",  # it learns nothing, and the rest of the bytes arrive late
)
FAILOVERS = (
    "kill",
    "hang",
    "cut off",  # from its peers
    "cut off from all",
    "hand-over",
)


class Fault(NamedTuple):
    """What happens to the connection that carries a certain byte, or to its replica. Nothing passes meanwhile."""

    direction: str  # "up" is towards the cell
    after_bytes: int  # counted over all connections of clients, from the previous fault on
    kind: str
    delay_us: int = 0  # for which the replica works on the bytes before
    lasts_us: int = 0  # until the replica is back, or late bytes arrive; at most until the dialogue has ended


class _Clients(ClientSide):
    def drain(self, outputs: list[tuple]) -> None:
        try:
            super().drain(outputs)
        except Violation as violation:  # the simulator's own clients never speak HTTP
            if "HTTP" not in str(violation):
                raise


class _Node(Node):
    """A replica that is standalone, and may have a password."""

    def _reset(self) -> None:
        super()._reset()
        self._client_side = _Clients(self.world, self, self.peer_side.outbound)
        self.links = self._client_side.links

    def _config(self, incarnation: int) -> Config:
        return super()._config(incarnation) | Config(login=configured_login(self.world.password))

    def _build_service(self) -> None:
        world = self.world
        random = Random(f"{world.seed} system {self.id} {self.boots}")
        self.system = SimulatedSystem(world, self, random, lambda: self.stop(lambda: None))
        config = config_of(world.plan, self.settings, world.cell_id, self._configured())
        self.service = Service(self.host, replace(config, redirect="standalone", password=world.password), self.system)
        self.saving = self.service.saving


class _Wire:
    """The client's end of a connection to a replica."""

    id, asked = 1, ()  # for the simulator

    def __init__(self, world: Cell, node: Node) -> None:
        self.world, self.node = world, node
        self.link: Link | None = Link(self, node)
        self.link.post("open_client", self.link)


class _Direct(_Wire):
    """A client of the master."""

    def __init__(self, world: Cell, node: Node) -> None:
        super().__init__(world, node)
        self.received, self.has_ended = bytearray(), False

    def on_data(self, link: Link, data: bytes) -> None:
        self.received += data

    def on_closed(self, link: Link) -> None:
        self.has_ended = True

    def send(self, data: bytes) -> None:
        self.link.send(data)

    def half_close(self) -> None:
        self.link.send_fin(lambda: None)

    def close(self) -> None:
        link, self.link = self.link, None
        link.post("close_client", link)


class _Socket:
    """One of the proxy. Its input waits while the end has no room."""

    def __init__(self, end: End) -> None:
        self.end, end.socket = end, self
        self._input, self._has_fin = bytearray(), False

    def arrive(self, data: bytes | None) -> None:
        """Take bytes, or their end."""
        self._input += b"" if self._has_fin else data or b""
        self._has_fin |= data is None
        self.read()

    def read(self) -> None:
        while (room := min(self.end.room(), CHUNK_BYTES)) and self._input:
            data = bytes(self._input[:room])
            del self._input[:room]
            self.end.feed(data)
        if room and self._has_fin:
            self.end.ended()


class _Proxied(_Socket):
    """A client of the proxy."""

    def __init__(self, end: End) -> None:
        super().__init__(end)
        self.received, self.has_ended = bytearray(), False
        self.send, self.half_close, self.close = self.arrive, partial(self.arrive, None), end.abort

    def carry(self) -> None:
        self.received += self.end.drain()
        self.has_ended = self.end.is_closed
        self.read()


class _Upstream(_Wire, _Socket):
    """A connection of the proxy to a replica."""

    def __init__(self, world: Cell, node: Node, end: End) -> None:
        _Wire.__init__(self, world, node)
        _Socket.__init__(self, end)
        self._is_watching: bool | None = None  # it serves no client
        self._is_shut = self.is_broken = False
        self.is_held = False
        self._waiting: deque[tuple[str, bytes | Callable[[], object]]] = deque()  # with their directions

    def carry(self) -> None:
        link = self.link
        if data := self.end.drain():
            if self._is_watching is None:
                self._is_watching = WATCHING in data
            self._pass("up", data)
        if self.end.is_closed:
            self.end.socket = None
            self._pass("up", self._close)
        elif self.end.is_finished and not self._is_shut:
            self._is_shut = True
            self._pass("up", partial(link.send_fin, lambda: None))
        self.read()

    def on_data(self, link: Link, data: bytes) -> None:
        self._travel(data)

    def on_closed(self, link: Link) -> None:
        self._travel(partial(self.arrive, None))

    def _travel(self, what: bytes | Callable[[], object]) -> None:
        if far_us := self.world.far_us.get(self.node.id):
            self.world.after(far_us, self._pass, "down", what)
        else:
            self._pass("down", what)

    def _close(self) -> None:
        self.world.upstreams.pop(self, None)
        if (link := self.link) is not None:
            self.link = None
            link.post("close_client", link)

    def _pass(self, direction: str, what: bytes | Callable[[], object]) -> None:
        self._waiting.append((direction, what))
        self.flow()

    def flow(self) -> None:
        """Pass on what waits, up to the next fault."""
        world = self.world
        while self._waiting and not (self.is_held or self.is_broken or self.node is world.unreachable):
            direction, what = self._waiting.popleft()
            if callable(what):
                what()
                continue
            if not (self._is_watching or self.end.is_closed) and (due := world.due(direction, len(what))):
                fault, at = due
                self._waiting.appendleft((direction, what[at:]))
                what, self.is_held = what[:at], True
                world.after(fault.delay_us, world.strike, fault, self)
            if direction == "down":
                self.arrive(what)
            elif self.link is not None:
                self.link.send(what)

    def sever(self, kind: str) -> Callable[[], None]:
        """Break the connection. Return what ends it at the replica."""
        self.is_broken, link = True, self.link
        late = [what for direction, what in self._waiting if direction == "up" and not callable(what)]
        if kind == "reset":
            self.end.abort()
            self._close()
        else:
            self.arrive(None)
        if kind == "cut":
            link.send_fin(lambda: None)

        def end() -> None:
            if kind == "late cut":
                link.send(b"".join(late))
                link.send_fin(lambda: None)
            else:
                self._close()

        return end


class Cell(Simulation):
    """Three replicas and a proxy. All that happens follows from the seed, and from the dialogues so far."""

    node_type = _Node
    paused_until = stalled_until = 0  # of the proxy's machine

    def __init__(self, seed: int, is_locked: bool, core: str = "cython", **changes: object) -> None:
        self.password = PASSWORD.encode() if is_locked else None
        super().__init__(seed, load_core(core), draw=lambda _: replace(PLAN, **changes))
        self.far_us: dict[int, int] = {}  # by replica: what its distance adds to a round trip of the proxy
        self.faulty = False
        self.upstreams: dict[_Upstream, None] = {}
        self.unreachable: Node | None = None  # for the proxy
        self.passed = {"up": 0, "down": 0}  # bytes since the dialogue began, or since its last fault
        self.struck: list[Fault] = []
        self._planned: list[Fault] = []
        self._is_striking = False
        self._victim: Node | None = None
        self._cures: list[Callable[[], None]] = []
        self._observer: _Direct | None = None
        self._login = [encoded(f"AUTH {PASSWORD}")] * is_locked
        self._addresses = {parse_address(node.machine.seat.client): node for node in self.nodes[1:]}
        for node in self.nodes[1:]:
            node.format()
            node.start()
        self.proxy = Proxy(
            VirtualRuntime(self, self, Random(f"{seed} proxy"), lambda event: None),  # which raises internal errors
            [*self._addresses],
            Options(),
            connect=lambda address, end: self.after(self.network.delay(), self._connect, self._addresses[address], end),
            on_touch=lambda: self.after(0, self._carry),
            login=lambda: [[b"AUTH", self.password]] * is_locked,
        )
        self.direct = World(self, lambda: _Direct(self, self.master()))
        self.proxied = World(self, lambda: _Proxied(self.proxy.accept()))
        finish(prepare(self.direct))
        self._recover(RECOVERY_US)

    # --- time
    def boot_us(self) -> int:
        return self.now

    def wait(self, us: int) -> None:
        self._advance(self.now + us)

    def until(self, condition: Callable[[], object]) -> None:
        """Let time pass until the condition holds. Raises TimeoutError."""
        events, deadline = self._events, self.now + WAIT_US
        while not condition():
            if self.now > deadline:
                raise TimeoutError
            self.now, _, call, arguments = heappop(events)
            call(*arguments)

    # --- the driver of the proxy
    def _connect(self, node: Node, end: End) -> None:
        if node.replica is None:
            end.abort()
        elif node is not self.unreachable and not end.is_closed:
            self.upstreams[_Upstream(self, node, end)] = None
            end.connected()
        elif not end.is_closed:
            self.after(1_000_000, self._connect, node, end)  # as TCP does

    def _carry(self) -> None:
        relay = self.proxy.relay
        touched, relay.touched = relay.touched, []
        for end in touched:
            end.is_touched = False
            if end.socket is not None:
                end.socket.carry()

    # --- the observer
    def _serving(self) -> Node | None:
        return next((node for node in self.nodes[1:] if node.serving and node is not self._victim), None)

    def master(self) -> Node:
        """Wait for a master that no fault has hit."""
        self.until(lambda: not self._is_striking and self._serving())
        return self._serving()

    def ask(self, requests: list[bytes]) -> list[bytes]:
        """Return the master's replies to the user `default`."""
        for _ in range(100):
            master, observer, login = self.master(), self._observer, []
            if observer is None or observer.node is not master or observer.has_ended:
                observer, login = _Direct(self, master), self._login
            self._observer, replies = None, Replies()
            observer.send(b"".join(login + requests))
            while len(replies.whole) < len(login + requests) and not observer.has_ended and self._serving() is master:
                self.until(lambda one=observer: one.received or one.has_ended or one.node is self._victim)
                replies.feed(bytes(observer.received))
                observer.received.clear()
            found = replies.whole[len(login) :]
            if len(found) == len(requests) and not any(one.startswith((b"-TRYAGAIN", b"-UNKNOWN")) for one in found):
                self._observer = observer
                return found
            observer.close()
        raise AssertionError(f"the observer gets no replies to {requests}")

    # --- faults
    def play(self, dialogue: Dialogue, *faults: Fault) -> Outcome:
        """Play through the proxy. The keys are those after all that was held up has arrived."""
        self.plan_faults(*faults)
        outcome = self.proxied.play(dialogue)
        self.mend()
        return outcome._replace(keys=finish(take_keys(self.direct))) if self.struck else outcome

    def plan_faults(self, *faults: Fault) -> None:
        self._planned, self.struck, self.passed = [*faults], [], dict.fromkeys(self.passed, 0)

    def mend(self) -> None:
        """End all faults, and wait until the cell has recovered."""
        self._planned = []
        self.until(lambda: not self._is_striking)
        while self._cures:
            self._cure(self._cures[0])
        if any(fault.kind in FAILOVERS for fault in self.struck):
            self._recover(10_000 if self.struck[0].kind == "hand-over" else RECOVERY_US)
        elif self.struck:
            self.wait(2000)

    def due(self, direction: str, size: int) -> tuple[Fault, int] | None:
        """Count these bytes. Return a fault within them, and how many come before it."""
        before = self.passed[direction]
        self.passed[direction] += size
        if self._planned and not self._is_striking:
            if (fault := self._planned[0]).direction == direction and fault.after_bytes < before + size:
                self._is_striking, self.passed = True, dict.fromkeys(self.passed, 0)
                self.struck.append(self._planned.pop(0))
                return fault, max(0, fault.after_bytes - before)
        return None

    def strike(self, fault: Fault, upstream: _Upstream) -> None:
        cure = upstream.sever(fault.kind) if fault.kind in BREAKS else self._fail(fault.kind, upstream)
        self._cures.append(cure)
        if fault.kind != "hidden cut":
            self.after(fault.lasts_us, self._cure, cure)
        self._is_striking = upstream.is_held = False
        upstream.flow()

    def _fail(self, kind: str, upstream: _Upstream) -> Callable[[], None]:
        node = upstream.node
        if kind == "hand-over":
            operator = _Direct(self, node)
            operator.send(b"".join([*self._login, encoded("FAILOVER")]))
            return partial(self.after, RECOVERY_US, operator.close)
        self._victim = node
        pairs = [pair for id in (1, 2, 3) if id != node.id for pair in ((id, node.id), (node.id, id))]
        if kind == "kill":
            node.crash()
            upstream.sever(self.random.choice(["reset", "hidden cut"]))
            for other in [*self.upstreams]:  # also those that it has not accepted yet
                if other.node is node:
                    self.after(self.network.delay(), other.on_closed, other.link)
        elif kind == "hang":
            node.pause(10 * WAIT_US)
        else:
            self.network.block(pairs)
        self.unreachable = node if kind in ("hang", "cut off from all") else None

        def cure() -> None:
            self._victim = self.unreachable = None
            self.network.unblock(pairs)
            node.resume()
            node.start()
            for other in [*self.upstreams]:
                other.flow()

        return cure

    def _cure(self, cure: Callable[[], None]) -> None:
        if cure in self._cures:
            self._cures.remove(cure)
            cure()

    def _recover(self, step_us: int) -> None:
        for _ in range(WAIT_US // step_us):
            self.wait(step_us)
            master, states = self.master(), [node.replica.status() for node in self.nodes[1:]]
            if all(one["caught_up"] and one["master"] == master.id and len(one["linked"]) == 3 for one in states):
                return
        raise AssertionError(f"the cell does not recover: {states}")


class World:
    """A world whose clients connect in one way."""

    def __init__(self, cell: Cell, connect: Callable[[], _Direct | _Proxied]) -> None:
        self._cell, self._connect = cell, connect
        self._clients: dict[int, _Direct | _Proxied] = {}
        self._deadline = 0

    def play(self, dialogue: Dialogue) -> Outcome:
        outcome = finish(play(dialogue, self))
        while self._clients:
            self._clients.popitem()[1].close()
        return outcome

    def _client(self, client: int) -> _Direct | _Proxied:
        if client not in self._clients:
            self._clients[client] = self._connect()
        return self._clients[client]

    async def send(self, client: int, data: bytes) -> None:
        self._client(client).send(data)
        self._cell.wait(self._cell.random.choice([0, 100, 1000]))

    async def half_close(self, client: int) -> None:
        self._client(client).half_close()

    async def receive(self, client: int) -> bytes:
        one = self._client(client)
        self._cell.until(lambda: one.received or one.has_ended)
        data, one.received = bytes(one.received), bytearray()
        return data

    async def observe(self, requests: list[bytes]) -> list[bytes]:
        return self._cell.ask(requests)

    async def pause(self, count: int) -> None:
        if not count:
            self._deadline = self._cell.now + WAIT_US
        elif self._cell.now > self._deadline:
            raise TimeoutError
        self._cell.wait(500 << min(count, 8))
