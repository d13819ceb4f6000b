"""The process around the service of a simulated replica, and that replica's configuration."""

from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random
from typing import Any

from ...config.cell import CellConfig, ReplicaConfig
from ...config.fsync import parse_fsync
from ...config.settings import Lease, Limits, RedisTable
from ...host.cluster.calls import Send
from ...peers.seats import Seat
from ...service.reply import CommandError
from ...service.system import Certificate, DiskUse, DumpSink, IoThreads, ProcessFacts, Tunnel, Usage
from ...spec.eviction import POLICIES
from ...text import parse_address
from ..checks.invariants import Violation
from ..checks.requests import Request
from .environment import Process
from .link import Link, decode
from .network import Networked
from .plan import Plan, Settings

MEMORY_BYTES = 16 << 30  # of each machine
_POLICY_NAMES = {policy: name for name, policy in POLICIES.items()}


def config_of(plan: Plan, own: Settings, cell_id: int, seats: Sequence[Seat]) -> CellConfig:
    """Return what a replica with these settings would have in its file."""

    def lease_ms(us: int) -> int:
        return us * own.lease_percent // 100_000

    return CellConfig(
        path=Path("cell.toml"),
        name="sim",
        id=cell_id,
        replicas=tuple(map(_replica_at, seats)),
        fsync=parse_fsync(plan.fsync),
        core=None,
        redirect="auto",
        insecure=True,
        limits=Limits(window=own.window, batch_bytes=own.batch_bytes, wait_master_ms=plan.wait_master_us // 1000),
        lease=Lease(
            replica_ms=lease_ms(plan.lease_us),
            master_ms=lease_ms(plan.lease_master_us),
            election_timeout_ms=lease_ms(plan.patience_us),
            heartbeat_ms=lease_ms(plan.beat_us),
            election_jitter_ms=plan.election_us // 1000,
        ),
        redis=RedisTable(maxmemory_policy=_POLICY_NAMES[plan.eviction]),
    )


def _replica_at(seat: Seat) -> ReplicaConfig:
    client, peer, admin = map(parse_address, (seat.client, seat.peer, seat.admin))
    return ReplicaConfig(seat.id, seat.name, client, peer, admin, Path(seat.name))


class OwnConnection:
    """The client's end of a connection of a replica to itself, for one request."""

    id = 0

    def __init__(
        self, world: Networked, node: Process, login: int, request: bytes, then: Callable[[bytes], None]
    ) -> None:
        self.world = world
        self.asked: deque[Request] = deque()
        self._then = then
        self._reply = b""
        self.link: Link | None = Link(self, node)
        self.link.own_login = login
        self.link.post("open_client", self.link)
        self.link.send(request)

    def on_data(self, link: Link, data: bytes) -> None:
        self._reply += data
        if link is self.link and (found := decode(self._reply, 0)) is not None:
            link.post("close_client", link)
            self._end(self._reply[: found[1]])

    def on_closed(self, link: Link) -> None:
        if link is self.link:
            self._end(b"")

    def _end(self, reply: bytes) -> None:
        self.link = None
        self._then(reply)


def _no_cluster(address: str, key: str, request: bytes, then: Callable[[bytes], None]) -> Callable[[], object]:
    raise Violation(f"a cell without a cluster calls {address}")


class SimulatedSystem:
    """Implements `service.system.System` for one process of a node."""

    process = ProcessFacts(id=1, os="simulated", address_bits=64, machine_bytes=MEMORY_BYTES)
    secret: bytes | None = None

    def __init__(self, world: Networked, node: Process, random: Random, stop: Callable[[], None]) -> None:
        self.watches_turns = False
        self.to_cells: Send = _no_cluster  # a simulated cluster sets its own
        self._world = world
        self._node = node
        self._random = random
        self._stop = stop

    def wall_ns(self) -> int:
        return self._node.wall_ms() * 1_000_000

    def random_hex(self, digits: int) -> str:
        return f"{self._random.getrandbits(4 * digits):0{digits}x}"

    def memory_bytes(self) -> int:
        return MEMORY_BYTES

    def resident_bytes(self) -> int:
        return int(self._node.replica.memory()["used"])

    def usage(self) -> Usage:
        return Usage(system_s=0, user_s=0, children_system_s=0, children_user_s=0, peak_bytes=0)

    def lines_dropped(self) -> int:
        return 0

    def certificate(self) -> Certificate | None:
        return None

    def profile(self) -> dict[str, Any]:
        return {}

    def io_threads(self) -> IoThreads:
        return IoThreads()

    def allow_clients(self, count: int) -> int:
        return count

    def watch_turns(self, is_on: bool) -> None:
        self.watches_turns = is_on

    def stop(self, is_hurried: bool) -> None:
        self._stop()

    def send_own(self, login: int, request: bytes, then: Callable[[bytes], None]) -> None:
        runtime = self._node.host.runtime  # whose calls end with this process, and wait while it is paused

        def take(reply: bytes) -> None:
            runtime.call_later(0, lambda: then(reply))

        OwnConnection(self._world, self._node, login, request, take)

    def send_to_cell(
        self, address: str, key: str, request: bytes, then: Callable[[bytes], None]
    ) -> Callable[[], object]:
        return self.to_cells(address, key, request, then)

    def send_dump(self, instance: int, with_keys: bool, sink: DumpSink) -> None:
        sink.end("a simulated machine has no converter")

    def open_tunnel(self, address: str, sink: DumpSink, then: Callable[[str], None]) -> Tunnel:
        raise CommandError("ERR a simulated machine has no tunnels")

    def disk_use(self) -> DiskUse:
        return DiskUse()
