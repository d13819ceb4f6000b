"""The embedded log, SQLite on it, and PySyncObj: three processes each. The leader's process generates the load."""

import json
import select
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any

from fastpaxos_live.testing import HOST, free_ports, wait_until

from .. import places
from ..load.errors import LoadError
from ..load.measuring import steady
from ..load.redis_benchmark import LIMIT_S, TIMEOUT_FACTOR
from .contestants import REPLICAS, Peer, Workload

EMBEDDED = "embedded log"
SQLITE, SQLITE_EACH = "sqlite", "sqlite, row by row"
VALUE_BYTES_MAX = 4096  # they have no fewer keys for larger values
CALLERS = "callers in the leader's process, no sockets"


def pysyncobj_missing() -> str:
    """Return a hint on what to install; "" if nothing is missing."""
    return "" if pysyncobj_version() else "PySyncObj is not installed (pip install pysyncobj)"


def pysyncobj_version() -> str:
    """Return the installed version; "" if it is missing."""
    try:
        return version("pysyncobj")
    except PackageNotFoundError:
        return ""


@contextmanager
def embedded(directory: Path) -> Iterator[list[Peer]]:
    """Run three members of an embedded log."""
    with _nodes(EMBEDDED, "embedded_node", directory) as measure:
        yield [Peer(EMBEDDED, measure, "on the disks of 2 of 3", "", CALLERS, value_bytes_max=VALUE_BYTES_MAX)]


def sqlite_missing() -> str:
    """Return why the example can't run; "" if it can."""
    return "" if places.CHECKOUT else "the example with SQLite is only in a checkout"


@contextmanager
def sqlite(directory: Path) -> Iterator[list[Peer]]:
    """Run three members of the example, and three that commit once for each row."""
    with (
        _nodes(SQLITE, "sqlite_node", directory) as batched,
        _nodes(SQLITE_EACH, "sqlite_node", directory.with_suffix(".each"), "each") as each,
    ):
        means = "in the logs of 2 of 3, and synced in the master's database"
        yield [
            Peer(name, measure, means, "", CALLERS, value_bytes_max=VALUE_BYTES_MAX)
            for name, measure in ((SQLITE, batched), (SQLITE_EACH, each))
        ]


@contextmanager
def pysyncobj(directory: Path) -> Iterator[list[Peer]]:
    """Run three nodes, with a journal each."""
    with _nodes("pysyncobj", "pysyncobj_node", directory) as measure:
        batches: dict[Workload, bool] = {}

        def at_its_best(workload: Workload, seconds: float) -> dict[str, float]:
            if workload not in batches:
                trial_s = 2 * seconds
                batches[workload] = max((True, False), key=lambda one: measure(workload, trial_s, batches=one)["rps"])
            return measure(workload, seconds, batches=batches[workload]) | {"batches": batches[workload]}

        yield [
            Peer(
                name="pysyncobj",
                measure=at_its_best,
                write_means="in the page cache of 2 of 3: its journal is never synced",
                read_means="",  # reads are from a dictionary in the caller's process
                load=f"{CALLERS}; with or without its batching, whichever is faster",
                value_bytes_max=VALUE_BYTES_MAX,
            )
        ]


@contextmanager
def _nodes(name: str, module: str, directory: Path, *more: str) -> Iterator[Callable[..., dict[str, float]]]:
    # Yields a function that measures a load at the leader.
    directory.mkdir()
    addresses = [f"{HOST}:{port}" for port in free_ports(REPLICAS)]
    with ExitStack() as stack:
        started = []
        for i, own in enumerate(addresses):
            others = ",".join(address for address in addresses if address != own)
            started.append(stack.enter_context(_node(module, own, others, directory / f"n{i}", *more)))

        def leader() -> int:
            return next((i for i, node in enumerate(started, 1) if _ask(name, node, {}, LIMIT_S)["leader"]), 0)

        def led() -> int:
            return wait_until(leader, f"a leader of {name}")

        def measure(workload: Workload, seconds: float, **options: bool) -> dict[str, float]:
            callers = workload.shape.clients * workload.shape.depth
            question = {"callers": callers, "value_bytes": workload.value_bytes, "seconds": seconds, **options}
            return steady(name, led, lambda i: _ask(name, started[i - 1], question, LIMIT_S + TIMEOUT_FACTOR * seconds))

        led()
        yield measure


@contextmanager
def _node(module: str, own: str, others: str, data: Path, *more: str) -> Iterator[subprocess.Popen[str]]:
    command = [*places.module_command(f"systems.{module}"), own, others, f"{data}.data", *more]
    with Path(f"{data}.log").open("wb") as log:
        started = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
            cwd=places.CHECKOUT,
        )
    with started:
        try:
            yield started
        finally:
            started.kill()


def _ask(name: str, node: subprocess.Popen[str], question: dict[str, Any], limit: float) -> dict[str, Any]:
    """Send a question to a node and return its answer. Raises LoadError."""
    assert node.stdin is not None and node.stdout is not None
    try:
        node.stdin.write(json.dumps(question) + "\n")
        node.stdin.flush()
    except OSError:
        raise LoadError(f"{name}: a process ended by itself") from None
    ready, _, _ = select.select([node.stdout], [], [], limit)
    line = node.stdout.readline() if ready else ""
    if not line:
        raise LoadError(f"{name}: a process does not answer")
    if "error" in (found := json.loads(line)):
        raise LoadError(f"{name}: {found['error']}")
    return found
