"""Measurements on a machine that other programs keep busy: they should finish, and say so."""

import os
import time
from pathlib import Path

SAMPLE_S = 0.25  # the kernel counts in hundredths of a second
BUSY_SHARE = 0.25
LEASE = {"election_timeout_ms": 10_000}  # of a measured cell, so that neither the load nor py-spy changes its master


def share() -> float:
    """Wait for a moment, and return how much of the processors that this process may use was taken meanwhile."""
    taken, idle = _ticks()
    time.sleep(SAMPLE_S)
    taken_now, idle_now = _ticks()
    return (taken_now - taken) / max(1, taken_now - taken + max(0, idle_now - idle))


def remark(taken: float) -> str:
    """Return what to say about such a share, or nothing."""
    return f"the machine was busy: other programs took {taken:.0%} of its processors" if taken >= BUSY_SHARE else ""


def _ticks() -> tuple[int, int]:
    # The columns are in proc_stat(5). The time of guests is also in the first two; `iowait` may decrease.
    mine = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = [row for row in map(str.split, Path("/proc/stat").read_text().splitlines()) if row and row[0] in mine]
    idle = sum(int(ticks) for row in rows for ticks in row[4:6])
    return sum(int(ticks) for row in rows for ticks in row[1:9]) - idle, idle
