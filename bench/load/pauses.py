"""The machine's own pauses beside a measurement, and how much of its tail they explain.

A hypervisor or a container's quota stops all processes now and then. A process that only sleeps sees that, while a
pause of the cell alone does not touch it. Stolen time and the cgroup's counters then tell who has taken the time.
The sleeper also wakes late if all processors are busy, perhaps with the cell. That part of its pauses is `crowded_ms`.

A hypervisor may also stop a single processor, while the sleeper is on another. It does so at the ticks of its own
clock. So stalls that begin on a grid are the machine's, too, if enough time was stolen meanwhile.
"""

import os
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import compress
from math import log
from pathlib import Path
from typing import Any

import numpy as np

from .generator import Measured

NAP_MS = 2.0
PAUSE_MS = 3.0  # a sleeper that wakes later than this was held up
SUMS = (
    "pauses", "paused_ms", "stolen_ms", "throttled_ms", "crowded_ms", "watched_ms", "slow_requests", "paused_requests",
    "periodic_stalls",
)  # fmt: skip
LONGEST, PERIOD = "longest_pause_ms", "period_ms"
PERIODS_MS = (20, 30, 50, 100, 250, 1000)  # of schedulers. A tick need not bring a stall, so these cover multiples
TICK_MS = 6  # within which the stalls of a grid begin
CHANCE = 0.01  # that stalls at random times are taken for those of a grid, at most
STOLEN_SHARE = 0.5  # of their length, at least; the rest may be their backlog
# It prints each pause with its wait for a processor, and ends with its input. It answers a byte with an empty line,
# after all pauses before that.
_SLEEPER = f"""
import os, select, time
stat = os.path.exists("/proc/self/schedstat") and os.open("/proc/self/schedstat", os.O_RDONLY)
def waited():
    return int(os.pread(stat, 100, 0).split()[1]) / 1e6 if stat else 0
before, had_waited = time.monotonic() * 1000, waited()
while True:
    is_asked, now = select.select([0], [], [], {NAP_MS / 1000})[0], time.monotonic() * 1000
    if now - before > {NAP_MS + PAUSE_MS}:
        os.write(1, b"%.2f %.2f %.2f\\n" % (before + {NAP_MS / 2}, now, waited() - had_waited))
    if is_asked and not (os.read(0, 1) and os.write(1, b"\\n")):
        break
    before, had_waited = time.monotonic() * 1000, waited()
"""

Pause = tuple[float, float]  # its beginning and its end, in ms of the monotonic clock


class Witness:
    """A process that only sleeps, until it is closed."""

    def __init__(self) -> None:
        command, pipe = [sys.executable, "-I", "-S", "-c", _SLEEPER], subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL)
        self._counters = _counters()

    def close(self) -> None:
        """End the process."""
        self._process.kill()
        self._process.communicate()

    def take(self) -> tuple[list[Pause], dict[str, float]]:
        """Return the pauses since the last call, and what the system's counters have added."""
        assert self._process.stdin is not None and self._process.stdout is not None
        pauses, taken = [], {"crowded_ms": 0.0}
        with suppress(BrokenPipeError):  # Ctrl-C reaches it, too
            os.write(self._process.stdin.fileno(), b"?")
            while words := self._process.stdout.readline().split():
                begin, end, waited_ms = map(float, words)
                pauses.append((begin, end))
                taken["crowded_ms"] += min(waited_ms, end - begin)
        before, self._counters = self._counters, _counters()
        return pauses, taken | {name: value - before.get(name, value) for name, value in self._counters.items()}


def _counters() -> dict[str, float]:
    found = {}
    with suppress(OSError, IndexError, ValueError), open("/proc/stat") as stat:
        found["stolen_ms"] = 1000 * int(stat.readline().split()[8]) / os.sysconf("SC_CLK_TCK")
    with suppress(OSError):
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, place = line.split(":", 2)
            if not controllers or "cpu" in controllers.split(","):
                root = Path("/sys/fs/cgroup", controllers)
                own = root / place.lstrip("/")
                # A quota may be on any level above, and a container may see only its own.
                levels = [own, *(one for one in own.parents if one.is_relative_to(root))]
                found["throttled_ms"] = found.get("throttled_ms", 0) + sum(map(_throttled_ms, levels))
    return found


def _throttled_ms(cgroup: Path) -> float:
    with suppress(OSError):
        if found := re.search(r"^throttled_(usec|time) (\d+)", (cgroup / "cpu.stat").read_text(), re.M):
            return int(found[2]) / (1e3 if found[1] == "usec" else 1e6)
    return 0.0


def figures(
    measured: Measured, pauses: Sequence[Pause], began_ms: float, ended_ms: float, slow_ms: float, stolen_ms: float = 0
) -> dict[str, float]:
    """Return the figures of the pauses in a window. `paused_requests` are those of its slow ones that they explain.

    Those were due in a pause, next to it, or in a periodic stall. They exceed the number that is slow in as much time
    elsewhere.
    """
    lengths = [end - begin for begin, end in pauses]
    found = {"pauses": len(pauses), "paused_ms": sum(lengths), LONGEST: max(lengths, default=0.0)}
    found["watched_ms"] = ended_ms - began_ms
    if measured.slow_at_ms is None or measured.slow_counts is None:
        return found
    is_near = np.zeros(int(ended_ms - began_ms) + 1, bool)
    spans = [
        (begin - slow_ms - 1, 2 * end - begin)  # a backlog takes a while, too
        for begin, end in pauses
        if 2 * (end - begin) >= slow_ms - measured.percentile_ms(50)  # a shorter one makes no request that slow
    ]
    period_ms, stalls = _periodic(_stalls(measured.slow_at_ms, slow_ms))
    # The requests of a stall's last `slow_ms` are not slow.
    if stalls and stolen_ms >= STOLEN_SHARE * sum(last - first + slow_ms for first, last in stalls):
        found |= {"periodic_stalls": len(stalls), PERIOD: period_ms}
        spans += stalls
    for first, last in spans:
        is_near[max(0, int(first - began_ms)) : max(0, int(last - began_ms) + 1)] = True
    places = np.clip((measured.slow_at_ms - began_ms).astype(int), 0, len(is_near) - 1)
    slow, near = int(measured.slow_counts.sum()), int(measured.slow_counts[is_near[places]].sum())
    by_chance = (slow - near) * is_near.sum() / (~is_near).sum() if not is_near.all() else near
    return found | {"slow_requests": slow, "paused_requests": max(0.0, float(near - by_chance))}


def _stalls(slow_at_ms: np.ndarray[Any, Any], slow_ms: float) -> list[Pause]:
    # Returns when the first and the last slow request of each stall were due.
    times = np.sort(slow_at_ms)
    runs = np.split(times, 1 + np.flatnonzero(np.diff(times) > max(slow_ms, TICK_MS)))
    return [(float(run[0]), float(run[-1])) for run in runs if len(run)]


def _periodic(stalls: Sequence[Pause]) -> tuple[int, list[Pause]]:
    # Returns the grid that chance explains least, and the stalls that begin on it; none if chance may explain all.
    if len(stalls) < 2:
        return 0, []
    best: tuple[float, int, list[Pause]] = log(len(PERIODS_MS) * len(stalls) / CHANCE), 0, []
    begins = np.array([int(first) for first, _ in stalls])
    for period in PERIODS_MS:
        is_on = max(((begins - phase) % period < TICK_MS for phase in np.unique(begins % period)), key=np.sum)
        # One stall sets the phase. For the others, Chernoff's bound has the logarithm of the odds against chance.
        others, hits, chance = len(stalls) - 1, int(is_on.sum()) - 1, TICK_MS / period
        counts = (hits, others * chance), (others - hits, others * (1 - chance))
        odds = sum(count * log(count / expected) for count, expected in counts if count)
        if hits > others * chance and odds > best[0]:
            best = odds, period, [*compress(stalls, is_on)]
    return best[1:]


def together(windows: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """Return the figures of the pauses in several windows."""
    found = {key: sum(one.get(key, 0) for one in windows) for key in SUMS if any(key in one for one in windows)}
    highest = [LONGEST] * bool(found) + [PERIOD] * ("periodic_stalls" in found)
    return found | {key: max(one.get(key, 0) for one in windows) for key in highest}
