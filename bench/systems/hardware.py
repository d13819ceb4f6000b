"""Emulated disks, for `--sync`: replicas on one machine otherwise wait for each other's syncs.

A preloaded library does it, so it reaches the programs that sync through the C library. distance.py has `--delay`.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from ..load import build
from ..load.errors import LoadError

LIBRARY, VARIABLE = "own_disk", "FPL_SYNC_US"
# A real sync of a pipe fails, so this also shows whether the library is loaded.
PROBE = """
import os, time
for _ in range(21):
    began = time.perf_counter_ns()
    os.fdatasync(1)
    print((time.perf_counter_ns() - began) // 1000)
"""


@contextmanager
def disks(sync_ms: float) -> Iterator[None]:
    """Give each process that starts meanwhile a disk whose syncs take so long; 0: the real one. Raises BuildError."""
    added = build.preloading(LIBRARY) | {VARIABLE: str(max(1, round(sync_ms * 1000)))} if sync_ms else {}
    before = {name: os.environ[name] for name in added if name in os.environ}
    os.environ.update(added)
    try:
        yield
    finally:
        for name in added:
            del os.environ[name]
        os.environ.update(before)


def sync_ms() -> float:
    """Return the time of a sync within `disks`, and otherwise 0."""
    return int(os.environ.get(VARIABLE, 0)) / 1000


def sync_latency_us() -> tuple[int, int]:
    """Return the median and the longest time of some emulated syncs, a little more than asked for. Raises LoadError."""
    done = subprocess.run([sys.executable, "-I", "-S", "-c", PROBE], capture_output=True, text=True)
    if done.returncode:
        raise LoadError(f"--sync has no effect here: a process can't preload {build.library(LIBRARY)}")
    times = sorted(map(int, done.stdout.split()))
    return times[len(times) // 2], times[-1]


def obstacle(name: str) -> str:
    """Return why a system that bypasses the C library can't be measured within `disks`; outside of it, ""."""
    return f"{name} can't run with --sync: its syncs bypass the C library" if sync_ms() else ""
