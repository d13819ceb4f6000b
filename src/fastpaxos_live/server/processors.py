"""How many I/O threads the process may use, and whether more of them would help."""

import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from ..config.memory import GROUPS, OWN_GROUPS, text_in
from ..service.system import IoThreads
from .edge.interface import Edge

STAT = Path("/proc/stat")
PERIOD_S = 5.0  # over which the load is judged
SATURATED = 0.9  # the share of a core that the loop takes
SENDING = 0.2  # the share of that for sends to clients, from which on threads are worth their cost
SUGGESTED_MAX = 4  # the loop's own work limits the gain


def processors(groups: Path = GROUPS, own: Path = OWN_GROUPS) -> int:
    """Return for how many busy threads the affinity and the quotas of the control groups suffice.

    More threads would use up a quota early in its period, and the kernel would then freeze the loop, too.
    """
    return max(1, min([len(os.sched_getaffinity(0)), *_quotas(groups, text_in(own))]))


def _quotas(groups: Path, own: str) -> Iterator[int]:
    # Yields whole processors, from both versions of control groups, and from all groups above that of the process.
    for line in ["0::/", "0:cpu:/", *own.splitlines()]:
        _, controllers, group = line.split(":", 2)
        parts = [part for part in group.split("/") if part not in ("", "..")]
        for depth in range(len(parts) + 1):
            if not controllers:
                words = text_in(groups.joinpath(*parts[:depth], "cpu.max")).split()
            elif "cpu" in controllers.split(","):
                words = [
                    text_in(groups.joinpath("cpu", *parts[:depth], f"cpu.cfs_{end}_us")) for end in ("quota", "period")
                ]
            else:
                break
            if len(words) == 2 and all(map(str.isdigit, words)):
                yield int(words[0]) // int(words[1])


def idle_seconds(stat: Path = STAT) -> float:
    """Return for how long the processors that this process may use have been idle, in all."""
    names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = (line.split() for line in text_in(stat).splitlines() if line.startswith("cpu"))
    return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in names) / os.sysconf("SC_CLK_TCK")


class Load(NamedTuple):
    """Clocks in seconds, or what they have counted in a period."""

    wall: float
    loop: float  # processor time
    sending: float = 0.0  # of the loop; this and the next are read only while it is saturated
    idle: float = 0.0


def suggestion(load: Load, in_use: int, most: int) -> int:
    """Return how many threads should be used instead under this load, or 0."""
    if load.loop < SATURATED * load.wall or load.sending < SENDING * load.loop:
        return 0
    count = min(in_use + int(load.idle / load.wall), most, SUGGESTED_MAX)
    return count if count > in_use else 0


class ThreadUse:
    """Puts the setting `io-threads` into force, and watches the load of the loop."""

    def __init__(self, edge: Edge) -> None:
        self._edge = edge
        self._last = Load(time.monotonic(), time.thread_time())
        self._suggested = 0

    def choose(self, count: int) -> None:
        """Use that many threads, or as many as there are processors."""
        self._edge.use_threads(min(count, processors()) if count > 1 else 1)
        self._suggested = 0

    def state(self) -> IoThreads:
        """Return what INFO shows."""
        return self._edge.threads()._replace(suggested=self._suggested)

    def processor_s(self) -> float:
        """Return the processor time of the process without the I/O threads, which may run while the loop starves."""
        return time.process_time() - self._edge.threads().processor_s

    def poll(self) -> None:
        """Judge the load once in a period. Call this on the loop's thread."""
        last = self._last
        if time.monotonic() < last.wall + PERIOD_S:
            return
        now = Load(time.monotonic(), time.thread_time())
        self._suggested = 0
        if now.loop - last.loop >= SATURATED * (now.wall - last.wall) and (profile := self._edge.profile()):
            now = now._replace(sending=profile["stages_ns"]["send_clients"] / 1e9, idle=idle_seconds())
            if last.idle:
                period = Load(*(after - before for before, after in zip(last, now, strict=True)))
                self._suggested = suggestion(period, self._edge.threads().count_in_use, processors())
        self._last = now
