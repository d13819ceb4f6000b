"""PySyncObj: three processes with journals. The leader's process generates the load."""

import json
import select
import subprocess
from collections.abc import Iterator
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

VALUE_BYTES_MAX = 4096  # it has no fewer keys for larger values


def missing() -> str:
    """Return a hint on what to install; "" if nothing is missing."""
    return "" if installed() else "PySyncObj is not installed (pip install pysyncobj)"


def installed() -> str:
    """Return the installed version; "" if it is missing."""
    try:
        return version("pysyncobj")
    except PackageNotFoundError:
        return ""


@contextmanager
def nodes(directory: Path) -> Iterator[list[Peer]]:
    """Run three nodes, with a journal each."""
    directory.mkdir()
    addresses = [f"{HOST}:{port}" for port in free_ports(REPLICAS)]
    with ExitStack() as stack:
        started = []
        for i, own in enumerate(addresses):
            others = ",".join(address for address in addresses if address != own)
            started.append(stack.enter_context(_node(own, others, directory / f"n{i}")))

        def leader() -> int:
            return next((i for i, node in enumerate(started, 1) if _ask(node, {}, LIMIT_S)["leader"]), 0)

        def led() -> int:
            return wait_until(leader, "a PySyncObj leader")

        batches: dict[Workload, bool] = {}

        def measure(workload: Workload, seconds: float, batching: bool) -> dict[str, float]:
            return steady("pysyncobj", led, lambda i: _measure(started[i - 1], workload, seconds, batching))

        def at_its_best(workload: Workload, seconds: float) -> dict[str, float]:
            if workload not in batches:
                trial_s = 2 * seconds
                batches[workload] = max((True, False), key=lambda one: measure(workload, trial_s, one)["rps"])
            return measure(workload, seconds, batches[workload]) | {"batches": batches[workload]}

        led()
        yield [
            Peer(
                name="pysyncobj",
                measure=at_its_best,
                write_means="in the page cache of 2 of 3: its journal is never synced",
                read_means="",  # reads are from a dictionary in the caller's process
                load="callers in the leader's process, no sockets; with or without its batching, whichever is faster",
                value_bytes_max=VALUE_BYTES_MAX,
            )
        ]


@contextmanager
def _node(own: str, others: str, data: Path) -> Iterator[subprocess.Popen[str]]:
    command = [*places.module_command("systems.pysyncobj_node"), own, others, f"{data}.journal"]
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


def _ask(node: subprocess.Popen[str], question: dict[str, Any], limit: float) -> dict[str, Any]:
    """Send a question to a node and return its answer. Raises LoadError."""
    assert node.stdin is not None and node.stdout is not None
    try:
        node.stdin.write(json.dumps(question) + "\n")
        node.stdin.flush()
    except OSError:
        raise LoadError("a PySyncObj process ended by itself") from None
    ready, _, _ = select.select([node.stdout], [], [], limit)
    line = node.stdout.readline() if ready else ""
    if not line:
        raise LoadError("a PySyncObj process does not answer")
    return json.loads(line)


def _measure(node: subprocess.Popen[str], workload: Workload, seconds: float, batches: bool) -> dict[str, float]:
    shape = workload.shape
    question = {"callers": shape.clients * shape.depth, "value_bytes": workload.value_bytes, "seconds": seconds}
    found = _ask(node, question | {"batches": batches}, LIMIT_S + TIMEOUT_FACTOR * seconds)
    if "error" in found:
        raise LoadError(f"pysyncobj: {found['error']}")
    return found
