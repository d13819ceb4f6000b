"""redis-benchmark as a load generator."""

import csv
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from fastpaxos_live.testing import HOST

from .errors import LoadError, through_failovers

VALUE_BYTES = 100
KEYS = 100_000
LIMIT_S = 60.0  # for the shortest run; redis-benchmark may wait forever for a replica that is gone
TIMEOUT_FACTOR = 10  # how many times its planned length a run may take
FILL_CLIENTS, FILL_DEPTH = 50, 16


@dataclass(frozen=True)
class Shape:
    """The shape of a load: the number of connections, and of requests under way on each."""

    clients: int
    depth: int

    def __str__(self) -> str:
        return f"{self.clients}x{self.depth}"


class SetupError(LoadError):
    """A measurement can't be made as asked, however quiet the machine is."""


def measure(
    port: int,
    command: str,
    shape: Shape,
    requests: int,
    seconds: float = 0.0,
    value_bytes: int = VALUE_BYTES,
    keys: int = KEYS,
    options: Sequence[str] = (),
) -> dict[str, float]:
    """Run redis-benchmark once, for about `seconds`. Returns rps, p50_ms and p99_ms. Raises LoadError."""
    line = ["redis-benchmark", "-h", HOST, "-p", str(port), "-t", command, "-n", str(requests)]
    line += ["-c", str(shape.clients), "-P", str(shape.depth)]
    line += ["-d", str(value_bytes), "-r", str(keys), "--csv", *options]
    limit = LIMIT_S + TIMEOUT_FACTOR * seconds
    try:
        done = subprocess.run(line, capture_output=True, text=True, timeout=limit)
    except subprocess.TimeoutExpired:
        raise LoadError(f"{' '.join(line)}: not done after {limit:.0f} s") from None
    rows = list(csv.DictReader(done.stdout.splitlines()))
    if done.returncode != 0 or "rror" in done.stderr or len(rows) != 1:
        raise LoadError(f"{' '.join(line)}: {(done.stderr or done.stdout).strip()[:300]}")
    (row,) = rows
    return {
        "rps": float(row["rps"]),
        "p50_ms": float(row["p50_latency_ms"]),
        "p99_ms": float(row["p99_latency_ms"]),
    }


def requests_for(measure: Callable[[int], dict[str, float]], shape: Shape, seconds: float) -> int:
    """Return how many requests take about `seconds`, found by two short runs, which also warm up.

    `measure` sends the given number of requests, and returns the same figures as the module's `measure`.
    """
    requests = 20 * shape.clients * shape.depth + 200
    rate = measure(requests)["rps"]
    # The first run is too short to be precise: a longer one corrects it.
    rate = measure(max(requests, int(rate * seconds / 8)))["rps"]
    return max(requests, int(rate * seconds))


def fill(port: int) -> None:
    """Write about two thirds of the keys, so that most GETs find a value."""
    through_failovers(lambda: measure(port, "set", Shape(FILL_CLIENTS, FILL_DEPTH), KEYS))
