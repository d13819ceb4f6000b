"""A distance between replicas, for `--delay`. A delay is a round trip: half of it passes in each direction.

Clients stay next to the master. No write can then be faster than a round trip and a sync.
"""

import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from fastpaxos_live.testing import HOST, Cell, free_ports, listens, wait_until

from ..load.errors import LoadError
from ..load.redis_benchmark import Shape
from ..report.results import Facts
from .relay import LinkedCell

SHAPE = Shape(50, 1)  # of the SETs whose latency is judged
TARGET = 1.2  # their p50 at most, as a multiple of (round trip + sync) ...
TARGET_FROM_MS = 10.0  # ... at this delay or more; below it, 50 clients wait mostly for the processor
TRIPS = 21
TIMEOUT_S = 30.0
START_S = 300.0  # on a busy machine, the imports alone can take a minute


@contextmanager
def delayed(routes: Mapping[int, int], delay_ms: float) -> Iterator[None]:
    """Pass calls at each of these ports on to its target port, with that round trip. Raises LoadError."""
    command = [sys.executable, "-I", "-S", str(Path(__file__).with_name("delay_line.py")), HOST, str(delay_ms / 2000)]
    command += [f"{port}:{target}" for port, target in routes.items()]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            if not process.stdout or not process.stdout.readline():
                raise LoadError("the relay for --delay did not start")
            yield
        finally:
            process.kill()


@contextmanager
def far_ports(ports: list[int], delay_ms: float) -> Iterator[list[int]]:
    """Yield the ports at which those are reached with the delay; without one, the same."""
    if not delay_ms:
        yield ports
        return
    far = free_ports(len(ports))
    with delayed(dict(zip(far, ports, strict=True)), delay_ms):
        yield far


def new_cell(stack: ExitStack, directory: Path, delay_ms: float, **options: Any) -> Cell:
    """Return a cell that is not started yet, with the options of `Cell`.

    It ends with the stack; if an exception is the cause, the end of its output is printed.
    """
    if delay_ms:
        cell: Cell = (linked := LinkedCell(directory, with_parent=True, **options))
        routes = {link.port: cell.peer_ports[called] for (_, called), link in linked.link().items()}
        stack.enter_context(delayed(routes, delay_ms))
    else:
        cell = Cell(directory, with_parent=True, **options)
    stack.push(lambda kind, *_: cell.show_logs() if kind else None)
    stack.callback(cell.kill)
    return cell


def wait_started(cell: Cell) -> None:
    """Wait until a cell serves and all its replicas vote, at the level of a new cell. Raises AssertionError."""

    def all_listen() -> bool:
        cell.check_alive()
        return all(listens(cell.ports[i]) for i in cell.running())

    def has_highest_level() -> bool:
        info = cell.info(cell.master())
        return info["level"] == info["level_supported"]

    wait_until(all_listen, "the replicas to start", START_S)
    cell.wait_ready()
    cell.wait_counting()
    wait_until(has_highest_level, "the highest level")
    cell.wait_equal()


def round_trip_ms(delay_ms: float) -> float:
    """Return the median round trip of a byte through a relay, which is a little more than the delay."""
    with (
        socket.create_server((HOST, 0)) as listener,
        far_ports([listener.getsockname()[1]], delay_ms) as (port,),
        socket.create_connection((HOST, port), TIMEOUT_S) as here,
        listener.accept()[0] as there,
    ):
        times = []
        for _ in range(TRIPS):
            began = time.perf_counter()
            for sender, receiver in ((here, there), (there, here)):
                sender.sendall(b"x")
                receiver.recv(1)
            times.append(time.perf_counter() - began)
    return statistics.median(times) * 1000


def judge(facts: Facts, delay_ms: float, p50_ms: Mapping[str, float]) -> dict[str, Any]:
    """Return `distance` of a result: the p50 of SETs of SHAPE, by name, against a round trip and a sync."""
    trip_ms, sync_ms = round_trip_ms(delay_ms), facts.machine["fdatasync_us_p50"] / 1000
    return {
        "delay_ms": delay_ms, "round_trip_ms": trip_ms, "sync_ms": sync_ms, "p50_ms": dict(p50_ms),
        "ratios": {name: p50 / (trip_ms + sync_ms) for name, p50 in p50_ms.items()},
        "target": TARGET if delay_ms >= TARGET_FROM_MS else None,
    }  # fmt: skip


def lines(result: dict[str, Any]) -> list[str]:
    """Return the lines to print about the distance of a result, if it has one."""
    if not (found := result.get("distance")):
        return []
    return [
        f"a round trip between replicas takes {found['round_trip_ms']:.2f} ms, and a sync {found['sync_ms']:.2f} ms",
        *(
            f"  {name}: p50 of SET {SHAPE} is {p50:.2f} ms, {found['ratios'][name]:.2f} times (round trip + sync)"
            for name, p50 in found["p50_ms"].items()
        ),
    ]
