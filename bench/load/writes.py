"""Writes of one size, pipelined or not, with the whole distribution of their latency."""

import re
import subprocess
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from fastpaxos_live.testing import HOST, Connection, request

from . import redis_benchmark
from .errors import LoadError, through_failovers
from .generator import own_keys
from .measuring import steady
from .redis_benchmark import LIMIT_S, TIMEOUT_FACTOR, Shape

FILL_REQUESTS, FILL_BYTES = 500, 8 << 20  # under way at a time, at most
KEY_DIGITS = 12

RATE = re.compile(r"throughput summary: ([\d.]+) requests per second")
SUMMARY = re.compile(r"^\s+avg +min +p50 +p95 +p99 +max *\n([\d. ]+)$", re.M)
PERCENTILE = re.compile(r"^([\d.]+)% <= ([\d.]+) milliseconds", re.M)


def measure(
    port: int, shape: Shape, requests: int, value_bytes: int, keys: int, seconds: float = 0.0
) -> dict[str, float]:
    """Write random keys, out of `keys`, for about `seconds`.

    Returns rps, mean_ms, p50_ms, p99_ms and p999_ms. Raises LoadError.
    """
    line = ["redis-benchmark", "-h", HOST, "-p", str(port), "-t", "set", "-n", str(requests)]
    line += ["-c", str(shape.clients), "-P", str(shape.depth), "-d", str(value_bytes), "-r", str(keys)]
    limit = LIMIT_S + TIMEOUT_FACTOR * seconds
    try:
        done = subprocess.run(line, capture_output=True, text=True, timeout=limit)
    except subprocess.TimeoutExpired:
        raise LoadError(f"{' '.join(line)}: not done after {limit:.0f} s") from None
    if done.returncode != 0 or "rror" in done.stderr:
        raise LoadError(f"{' '.join(line)}: {(done.stderr or done.stdout).strip()[:300]}")
    return parse(done.stdout)


def parse(text: str) -> dict[str, float]:
    """Return the figures that redis-benchmark prints without --csv. Raises LoadError.

    p999_ms is the first step of the printed distribution at or above 99.9 % (99.902 % with enough requests).
    """
    rate, summary = RATE.search(text), SUMMARY.search(text)
    # A second list, by milliseconds, follows; its lines look the same and are coarser.
    steps = PERCENTILE.findall(text.partition("Cumulative distribution")[0])
    if rate is None or summary is None or not steps:
        raise LoadError(f"redis-benchmark printed no figures: {text.strip()[-300:]}")
    mean, _, p50, _, p99, _ = (float(word) for word in summary[1].split())
    p999 = next(float(ms) for percent, ms in steps if float(percent) >= 99.9)
    return {"rps": float(rate[1]), "mean_ms": mean, "p50_ms": p50, "p99_ms": p99, "p999_ms": p999}


@dataclass(frozen=True)
class Writer:
    """A writer to the current master of one cell; `name` is for error messages."""

    name: str
    port: Callable[[], int]
    shape: Shape
    value_bytes: int
    keys: int
    seconds: float

    def measure(self, requests: int) -> dict[str, float]:
        """Run the module's `measure` while the master stays the same. Raises LoadError."""
        return steady(
            self.name,
            self.port,
            lambda master: measure(master, self.shape, requests, self.value_bytes, self.keys, self.seconds),
        )

    def requests(self) -> int:
        """Return how many requests take about `seconds`, found by short runs, which also warm up. Raises LoadError."""
        return redis_benchmark.requests_for(self.measure, self.shape, self.seconds)


def fill(port: int, keys: int, value_bytes: int, prefix: str = "key:", cells: int = 1) -> None:
    """Write each of the keys once. A key has 16 bytes, with a prefix of four; `cells`: see Load. Raises LoadError."""
    digits = b"#" * KEY_DIGITS
    one = request(b"SET", prefix.encode() + digits, b"x" * value_bytes).replace(digits, b"%012d")
    each = max(1, min(FILL_REQUESTS, FILL_BYTES // len(one)))
    batches = (own_keys(keys, cells)[first : first + each] for first in range(0, keys, each))
    # Formatted at once: a loop over the keys would be slower than the cell.
    send_all(port, ((one * len(batch) % tuple(batch), len(batch)) for batch in batches))


def send_all(port: int, pipelines: Iterable[tuple[bytes, int]]) -> None:
    """Send pipelines of idempotent writes, each with its number of requests, until all succeed. Raises LoadError."""
    connection: Connection | None = None

    def send(pipeline: bytes, count: int) -> None:
        nonlocal connection
        connection = connection or stack.enter_context(Connection(port))
        connection.send(pipeline)
        for _ in range(count):
            if (reply := connection.reply()).startswith(b"-"):
                stack.close()  # the replica may do so, too, and further replies are on their way
                connection = None
                raise LoadError(f"filling was answered {reply.decode(errors='replace')}")

    with ExitStack() as stack:
        for pipeline, count in pipelines:
            through_failovers(partial(send, pipeline, count))
