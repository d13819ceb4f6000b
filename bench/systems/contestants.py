"""Systems to measure: cells with either core, redis-server alone and with replicas, all with data on one disk."""

import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from fastpaxos_live.server.config import Limits
from fastpaxos_live.testing import HOST, Cell, connect, free_ports, wait_until

from ..load.redis_benchmark import Shape

REPLICAS = 3
SHIPPED = {"segment_bytes": Limits().segment_bytes}  # the default; the test kit's cells have small log files


@dataclass(frozen=True)
class Contestant:
    """A system to measure. `port` returns the current port for clients: in a cell, the master's."""

    name: str
    port: Callable[[], int]


def master_port(cell: Cell) -> int:
    """Wait for a master, and return its client port."""
    return cell.ports[cell.master()]


@contextmanager
def process(command: Sequence[str], log: Path, cwd: Path | None = None) -> Iterator[subprocess.Popen[bytes]]:
    """Run a server in the background and kill it at the end; its output goes to `log`."""
    with log.open("ab") as file:
        started = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=cwd)
    try:
        yield started
    finally:
        started.kill()
        started.wait()


@contextmanager
def redis_server(directory: Path, *options: str) -> Iterator[int]:
    """Run redis-server with these options and an append-only file synced before each reply; yield its port."""
    (port,) = free_ports(1)
    directory.mkdir()
    command = ["redis-server", "--bind", HOST, "--port", str(port), "--dir", str(directory)]
    command += ["--save", "", "--appendonly", "yes", "--appendfsync", "always", *options]
    with process(command, directory / "log"):
        wait_until(lambda: connect(port).ping(), "redis-server")
        yield port


@contextmanager
def redis_alone(directory: Path) -> Iterator[Contestant]:
    """Run redis-server without replicas."""
    with redis_server(directory) as port:
        yield Contestant("redis alone", lambda: port)


@contextmanager
def redis_replicated(directory: Path, replicas: int = REPLICAS - 1) -> Iterator[Contestant]:
    """Run redis-server with replicas that follow it; they sync their append-only files as well."""
    directory.mkdir()
    with ExitStack() as stack:
        port = stack.enter_context(redis_server(directory / "master"))
        for i in range(replicas):
            stack.enter_context(redis_server(directory / f"replica{i + 1}", "--replicaof", HOST, str(port)))
        wait_until(lambda: connect(port).wait(replicas, 1000) == replicas, "Redis replicas that follow")
        yield Contestant("redis", lambda: port)


@contextmanager
def cell(directory: Path, core: str, replicas: int = REPLICAS) -> Iterator[Contestant]:
    """Run a cell on this machine; each write is on the disks of a majority before its reply."""
    with Cell(directory, replicas=replicas, core=core, limits=SHIPPED, with_parent=True) as cell:
        name = {"cython": "compiled", "python": "reference"}[core]
        yield Contestant(name, lambda: master_port(cell))


@contextmanager
def all_contestants(directory: Path) -> Iterator[list[Contestant]]:
    """Start both cells and redis-server, with data below `directory`; the others idle while one is measured."""
    with ExitStack() as stack:
        yield [
            stack.enter_context(cell(directory / "compiled", "cython")),
            stack.enter_context(cell(directory / "reference", "python")),
            stack.enter_context(redis_alone(directory / "redis")),
        ]


@dataclass(frozen=True)
class Workload:
    """A load: the command, the number of connections and of requests under way on each, and the size of values.

    The command is SET, GET, or MULTI: then the requests under way on a connection are SETs in one transaction.
    """

    command: str
    shape: Shape
    value_bytes: int

    def __str__(self) -> str:
        return f"{self.command} {self.shape.clients} x {self.shape.depth}, {self.value_bytes} B"


@dataclass(frozen=True)
class Peer:
    """A running system.

    `measure` loads it for the given seconds and returns rps, p50_ms and p99_ms, or raises LoadError.
    """

    name: str
    measure: Callable[[Workload, float], dict[str, float]]
    write_means: str  # the guarantee of an answered write
    read_means: str  # the guarantee of a read; "": reads are not measured
    load: str  # the source of the requests
    transactions: bool = False  # it takes them

    def takes(self, workload: Workload) -> bool:
        """Return whether it can be measured with this load."""
        return {"SET": True, "GET": bool(self.read_means), "MULTI": self.transactions}[workload.command]

    def guarantee(self) -> str:
        """Return the guarantees of its answers, in one line."""
        return f"SET: {self.write_means}" + (f"; GET: {self.read_means}" if self.read_means else "")
