"""Systems to measure: cells with either core, redis-server alone and with replicas, all with data on one disk."""

import os
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from hashlib import sha1
from pathlib import Path

from fastpaxos_live.config.cell import Limits
from fastpaxos_live.testing import HOST, Cell, connect, free_ports, wait_until

from ..load import build
from ..load.generator import Kind, Load, fields_of
from ..load.redis_benchmark import KEYS, Shape
from ..load.workload import encode
from ..report.machine import processor_seconds
from . import builds, distance

LEASED = "compiled with leases"  # a cell with `reads = "lease"`, for loads that read
REPLICAS = 3
CORES = {"compiled": "cython", "reference": "python"}
DATA_BYTES = 100 << 20  # of all values, at most
SHIPPED = {"segment_bytes": Limits().segment_bytes}  # the default; the test kit's cells have small log files


@dataclass(frozen=True)
class Contestant:
    """A system to measure. `port` returns the current port for clients: in a cell, the master's."""

    name: str
    port: Callable[[], int]
    ports: Sequence[int] = ()  # of all its replicas, if it has several


def keys_for(value_bytes: int) -> int:
    """Return how many keys a load with such values uses."""
    return max(1, min(KEYS, DATA_BYTES // max(value_bytes, 1)))


def master_port(cell: Cell) -> int:
    """Wait for a master, and return its client port."""
    return cell.ports[cell.master()]


@contextmanager
def process(
    command: Sequence[str],
    log: Path,
    cwd: Path | None = None,
    no_delay: bool = False,
    env: Mapping[str, str] | None = None,
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a server in the background and kill it at the end; its output goes to `log`.

    With `no_delay`, the connections that it opens have TCP_NODELAY. Raises BuildError.
    """
    env = {**(env or os.environ), **build.preloading("no_delay")} if no_delay else env
    with log.open("ab") as file:
        started = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=cwd, env=env)
    try:
        yield started
    finally:
        started.kill()
        started.wait()


def timed(pid: int, measure: Callable[[], dict[str, float]]) -> dict[str, float]:
    """Return the figures of a measurement, which count `requests`, with the processor time of a process for each."""
    before = processor_seconds(pid)
    found = measure()
    return found | {"cpu_us": (processor_seconds(pid) - before) * 1e6 / found["requests"]}


@contextmanager
def redis_server(directory: Path, *options: str, program: str = "redis-server") -> Iterator[int]:
    """Run redis-server with these options and an append-only file synced before each reply; yield its port."""
    (port,) = free_ports(1)
    directory.mkdir()
    command = [program, "--bind", HOST, "--port", str(port), "--dir", str(directory)]
    command += ["--save", "", "--appendonly", "yes", "--appendfsync", "always", *options]
    with process(command, directory / "log", no_delay="--replicaof" in options):
        wait_until(lambda: connect(port).ping(), program)
        yield port


@contextmanager
def redis_alone(directory: Path) -> Iterator[Contestant]:
    """Run redis-server without replicas."""
    with redis_server(directory) as port:
        yield Contestant("redis alone", lambda: port)


@contextmanager
def redis_replicated(
    directory: Path, replicas: int = REPLICAS - 1, program: str = "redis-server", delay_ms: float = 0.0
) -> Iterator[Contestant]:
    """Run redis-server with replicas that follow it; they sync their append-only files as well."""
    directory.mkdir()
    with ExitStack() as stack:
        at_once = ("--repl-diskless-sync-delay", "0")
        port = stack.enter_context(redis_server(directory / "master", *at_once, program=program))
        (far,) = stack.enter_context(distance.far_ports([port], delay_ms))
        others = [
            stack.enter_context(redis_server(directory / f"replica{i}", "--replicaof", HOST, str(far), program=program))
            for i in range(1, replicas + 1)
        ]
        wait_until(lambda: connect(port).wait(replicas, 1000) == replicas, "Redis replicas that follow")
        yield Contestant("redis", lambda: port, [port, *others])


@contextmanager
def cell(
    directory: Path,
    core: str,
    replicas: int = REPLICAS,
    delay_ms: float = 0.0,
    has_leases: bool = False,
    source: Path | None = None,
) -> Iterator[Contestant]:
    """Run a cell on this machine; each write is on the disks of a majority before its reply.

    With `source`, it runs the package below that. Raises LoadError.
    """
    with ExitStack() as stack:
        more = {"reads": "lease"} if has_leases else {}
        more |= {"env": dict.fromkeys(range(1, replicas + 1), builds.variables(source))}
        cell = distance.new_cell(stack, directory, delay_ms, replicas=replicas, core=core, limits=SHIPPED, **more)
        cell.start()
        distance.wait_started(cell)
        if source:
            builds.require_running(source, cell.pid(1), "r1")
        name = LEASED if has_leases else next(name for name in CORES if CORES[name] == core)
        yield Contestant(name, lambda: master_port(cell), list(cell.ports.values()))


@contextmanager
def all_contestants(directory: Path) -> Iterator[list[Contestant]]:
    """Start the cells and redis-server, with data below `directory`; the others idle while one is measured."""
    with ExitStack() as stack:
        yield [
            stack.enter_context(cell(directory / "compiled", "cython")),
            stack.enter_context(cell(directory / "leases", "cython", has_leases=True)),
            stack.enter_context(cell(directory / "reference", "python")),
            stack.enter_context(redis_alone(directory / "redis")),
        ]


@dataclass(frozen=True)
class Workload:
    """A load: the command, the number of connections and of requests under way on each, and the size of values.

    The command is SET, GET, MIXED (`read_share` of the requests are GETs), or MULTI: then the requests under way on a
    connection are SETs in one transaction. With OTHER and LIMITER, the request is `words`; with JOBS, BullMQ runs a job
    for each client at a time.
    """

    command: str
    shape: Shape
    value_bytes: int
    read_share: float = 0.0
    zipf: float = 0.0  # the skew of the keys, as in `Load`
    name: str = ""  # instead of the command
    words: tuple[str, ...] = ()  # a request, as redis-benchmark takes it
    script: str = ""  # the request begins with EVALSHA of this
    reconnects: bool = False  # for each request; only redis-benchmark can do that
    is_far: bool = False  # the clients are in the zone of a follower
    is_proxied: bool = False  # they reach a cell through a proxy next to them

    @property
    def request(self) -> tuple[str, ...]:
        """All words of the request."""
        return ("EVALSHA", sha1(self.script.encode()).hexdigest(), *self.words) if self.script else self.words

    @property
    def keys(self) -> int:
        """The number of keys."""
        return keys_for(self.value_bytes)

    def generated(self) -> Load:
        """Return it as the generator takes it."""
        reads, transactions = 1.0 if self.command == "GET" else self.read_share, self.command == "MULTI"
        text, fields = encode([self.request], self.value_bytes)
        kind = Kind(text, fields_of(fields), 1, 1.0, b"") if self.words else None
        return Load(
            self.shape, reads, self.value_bytes, self.keys, transactions=transactions, zipf=self.zipf, kind=kind,
            warms_up=self.is_far or self.is_proxied)

    def __str__(self) -> str:
        name = self.name or (f"{self.read_share * 100:.0f} % GET" if self.command == "MIXED" else self.command)
        size = self.value_bytes
        shift, unit = (0, "B") if size % 1024 or not size else (10, "KiB") if size % (1 << 20) else (20, "MiB")
        text = f"{name} {self.shape.clients} x {self.shape.depth}"
        text += "" if self.words or self.command == "JOBS" else f", {size >> shift} {unit}"
        return text + ", other zone" * self.is_far + ", proxy" * self.is_proxied


@dataclass(frozen=True)
class Peer:
    """A running system.

    `measure` loads it for the given seconds and returns rps, p50_ms and p99_ms, or raises LoadError. Where they are
    known, it adds cpu_us (the master's processor time a request) and snapshots. `prepare` comes before each new load.
    """

    name: str
    measure: Callable[[Workload, float], dict[str, float]]
    write_means: str  # the guarantee of an answered write
    read_means: str  # the guarantee of a read; "": reads are not measured
    load: str  # the source of the requests
    transactions: bool = False  # it takes them
    mixes: bool = False  # it takes reads and writes in one load
    scripts: bool = False  # it takes the limiter's
    value_bytes_max: int = 1 << 62
    prepare: Callable[[Workload], None] = lambda workload: None
    is_redis: bool = False  # it takes all of Redis's commands, and needs no WAIT for its guarantee
    only_reads: bool = False  # it is measured only with GET

    def takes(self, workload: Workload) -> bool:
        """Return whether it can be measured with this load."""
        if self.only_reads:
            return workload.command == "GET"
        commands = {"SET": True, "GET": bool(self.read_means), "MULTI": self.transactions, "MIXED": self.mixes}
        commands["LIMITER"] = self.scripts
        return commands.get(workload.command, self.is_redis) and workload.value_bytes <= self.value_bytes_max

    def guarantee(self) -> str:
        """Return the guarantees of its answers, in one line."""
        return f"SET: {self.write_means}" + (f"; GET: {self.read_means}" if self.read_means else "")
