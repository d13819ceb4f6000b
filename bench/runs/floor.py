"""Lower bounds of latency on this machine.

For a write: a sync of its bytes while two other processes sync, and round trips over loopback. For a tail: the stalls
of the machine.

The module also runs as the other process: `python -m bench.runs.floor sync FILE BYTES SECONDS` or `echo PORT`.
"""

import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import ModuleType

import numpy as np

from fastpaxos_live.testing import HOST

from .. import places
from ..load import build
from ..load.errors import LoadError
from ..report import machine

NEIGHBOURS = 2  # the followers of a cell of three
NEIGHBOUR_S = 3600.0  # they end by themselves if their parent could not end them
ROUND_TRIP_BYTES = 64
START_S = 30.0
BUSY = 2  # threads that look for stalls
STALL_US = 100  # shorter gaps are interrupts


def sync_us(directory: Path, size: int, seconds: float) -> np.ndarray:
    """Return the microseconds of small appends with fdatasync to a file full of zeros, repeated for `seconds`."""
    return np.array(list(_syncs(directory / "sync", size, seconds))) / 1000


def sync_beside_us(directory: Path, size: int, seconds: float) -> np.ndarray:
    """Return the same as `sync_us`, while other processes sync their own files."""
    with ExitStack() as stack:
        for i in range(NEIGHBOURS):
            file = directory / f"neighbour{i}"
            arguments = ["sync", str(file), str(size), str(NEIGHBOUR_S)]
            stack.enter_context(_beside(arguments))
            _wait_for(file)
        return sync_us(directory, size, seconds)


def round_trip_us(seconds: float) -> np.ndarray:
    """Return the microseconds of round trips to another process, repeated for about `seconds`. Raises LoadError."""
    clocked = _clocked()
    with socket.create_server((HOST, 0)) as listener:
        listener.settimeout(START_S)
        with _beside(["echo", str(listener.getsockname()[1])]):
            connection, _ = listener.accept()
            with connection:
                connection.settimeout(None)
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                first = clocked.round_trips(connection.fileno(), 100, ROUND_TRIP_BYTES)
                count = max(100, int(seconds * 1e9 / np.median(first)))
                return clocked.round_trips(connection.fileno(), count, ROUND_TRIP_BYTES) / 1000


def stalled_share(seconds: float) -> float:
    """Return the share of time that two busy threads did not run, counting gaps of at least STALL_US.

    A cell at half of its peak has two busy threads as well: its master and the load. Raises LoadError.
    """
    clocked, during_ns = _clocked(), int(seconds * 1e9)
    with ThreadPoolExecutor(BUSY) as pool:
        running = [pool.submit(clocked.stalled_ns, during_ns, STALL_US * 1000) for _ in range(BUSY)]
        return sum(one.result() for one in running) / (BUSY * during_ns)


def _clocked() -> ModuleType:
    try:
        return build.module("clocked")
    except build.BuildError as error:
        raise LoadError(str(error)) from None


def _syncs(path: Path, size: int, seconds: float) -> Iterator[int]:
    end = time.monotonic() + seconds
    for taken in machine.syncs_ns(path, size):
        yield taken
        if time.monotonic() >= end:
            return


@contextmanager
def _beside(arguments: list[str]) -> Iterator[None]:
    command = [*places.module_command("runs.floor"), *arguments]
    started = subprocess.Popen(command, stdin=subprocess.DEVNULL, cwd=places.CHECKOUT)
    try:
        yield
    finally:
        started.kill()
        started.wait()


def _wait_for(file: Path) -> None:
    """Wait until a neighbour has filled its file and syncs."""
    deadline = time.monotonic() + START_S
    while not file.exists() or file.stat().st_size < machine.SYNC_FILE_BYTES or file.read_bytes()[:1] != b"x":
        if time.monotonic() > deadline:
            raise LoadError("a second process that syncs does not start")
        time.sleep(0.01)


def main(what: str, *arguments: str) -> None:
    if what == "sync":
        file, size, seconds = arguments
        for _ in _syncs(Path(file), int(size), float(seconds)):
            pass
    else:
        with socket.create_connection((HOST, int(arguments[0]))) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            _clocked().echo(connection.fileno())


if __name__ == "__main__":
    main(*sys.argv[1:])
