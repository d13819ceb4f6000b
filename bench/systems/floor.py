"""floor.c as a system: three processes that only move and sync the bytes of SETs, one batch at a time."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from fastpaxos_live.testing import free_ports, wait_until

from ..load import generator
from ..load.redis_benchmark import SetupError
from .contestants import Peer, Workload, process

NAME = "floor"
SOURCE = Path(__file__).with_name("floor.c")
VALUE_BYTES_MAX = 100  # it answers a request whose first byte has arrived, so a request must come in one piece


def missing() -> str:
    """Return why it can't be measured here, or ""."""
    return "" if shutil.which("gcc") else "the floor needs gcc (Debian: apt install gcc)"


@contextmanager
def processes(directory: Path) -> Iterator[list[Peer]]:
    """Compile and run it. Raises LoadError."""
    directory.mkdir()
    program, log, (port,) = directory / NAME, directory / "output", free_ports(1)
    compiled = subprocess.run(["gcc", "-O2", "-o", program, SOURCE], capture_output=True, text=True)
    if compiled.returncode:
        raise SetupError(f"gcc can't compile {SOURCE}: {compiled.stderr.strip().splitlines()[0]}")

    def measure(workload: Workload, seconds: float) -> dict[str, float]:
        return generator.measure(port, workload.generated(), seconds).flawless(f"{NAME}: {workload}").figures()

    with process([str(program), str(port), str(directory)], log):
        wait_until(log.read_text, "the floor")
        if (said := log.read_text().strip()) != "ready":
            raise SetupError(f"{said}; it needs direct and asynchronous writes, or leave it out with --beside")
        means = "its bytes are on the disks of 2 of 3; nothing is parsed or stored"
        yield [Peer(NAME, measure, means, "", "loadgen", value_bytes_max=VALUE_BYTES_MAX)]
