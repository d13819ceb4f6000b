"""`python -m bench tls`: a cell beside Redis, with TLS between clients and servers, and between replicas."""

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console

from fastpaxos_live.testing import HOST, connect, free_ports, wait_until

from ..load import redis_benchmark
from ..load.measuring import Steps
from ..load.redis_benchmark import KEYS, Shape
from ..report import results
from ..report.tables import Parts, Printer
from ..systems import distance
from ..systems.contestants import REPLICAS, SHIPPED, master_port, redis_server
from .beside import RATIO, SHARED, contest, counted_turns

CELL, REDIS, ALONE = SYSTEMS = "compiled", "redis", "redis alone"
COMMANDS = ("set", "get")
SHAPE = Shape(50, 16)


def run(rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure the systems in turns, with progress on `console`. Raises LoadError."""
    total = (rounds + 1) * len(COMMANDS) * len(SYSTEMS)
    with results.workspace() as (directory, facts), ExitStack() as stack, Steps(total, console) as step:
        cell = distance.new_cell(stack, directory / CELL, 0, limits=SHIPPED, tls=True)
        cell.start()
        distance.wait_started(cell)
        assert cell.tls_dir is not None
        replicated = _redis(stack, directory / "replicated", cell.tls_dir, REPLICAS - 1)
        alone = _redis(stack, directory / "alone", cell.tls_dir, 0)
        ports = {CELL: partial(master_port, cell), REDIS: lambda: replicated, ALONE: lambda: alone}
        rows = [_row(ports, command, cell.tls_dir, rounds, seconds, step) for command in COMMANDS]
    return results.result("tls", facts, {"rounds": rounds, "seconds": seconds}, rows)


def _redis(stack: ExitStack, directory: Path, files: Path, replicas: int) -> int:
    # Returns the master's port for TLS. It has the certificate of a replica of the cell.
    directory.mkdir()
    port, *others = free_ports(1 + replicas)
    options = ["--tls-cert-file", str(files / "replica-r1.crt"), "--tls-key-file", str(files / "replica-r1.key")]
    options += ["--tls-ca-cert-file", str(files / "ca.crt"), "--tls-auth-clients", "no", "--tls-replication", "yes"]
    options += ["--repl-diskless-sync-delay", "0", "--tls-port"]
    plain = stack.enter_context(redis_server(directory / "master", *options, str(port)))
    for own in others:
        stack.enter_context(redis_server(directory / str(own), *options, str(own), "--replicaof", HOST, str(port)))
    wait_until(lambda: connect(plain).wait(replicas, 1000) == replicas, "Redis replicas that follow")
    return port


def _row(
    ports: dict[str, Callable[[], int]], command: str, files: Path, rounds: int, seconds: float, step: Steps
) -> dict[str, Any]:
    def send(port: int, requests: int) -> dict[str, float]:
        tls = ("--tls", "--cacert", str(files / "ca.crt"))
        return redis_benchmark.measure(port, command, SHAPE, requests, seconds, options=tls)

    of = counted_turns(ports, command.upper(), send, SHAPE, rounds, seconds, step, KEYS)  # SETs write most keys
    ratio = of[CELL]["rps"] / of[REDIS]["rps"]
    return {"command": command.upper(), "clients": SHAPE.clients, "depth": SHAPE.depth, "results": of, "ratio": ratio}


def tables(result: dict[str, Any]) -> Parts:
    """Yield the figures of a run, and its conditions."""
    yield contest(result, "requests/s with TLS", RATIO)
    yield f"Ratio: of the cell to {REDIS}, which has two replicas and does not wait for them. {SHARED}"


show = Printer(tables)
