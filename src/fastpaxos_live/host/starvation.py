"""Finds out whether the loop is starved: its timers are late, and not because the process has been working."""

from collections import deque
from itertools import cycle
from typing import NamedTuple

from .limits import HostLimits

PERIODS = 0.45, 1.3, 1.25  # of `facts_check_s`. With one period, the timers could fall in step with a processor quota
LATE_SHARE = 0.3  # of `facts_check_s`, from which on a timer is late
TIMERS_MIN = 6  # so that a single pause is no starvation
PROCESSOR_SHARE = 0.125  # a process that gets more of a core is only busy


class _Timer(NamedTuple):
    at: float
    processor_s: float
    is_late: bool


class Starvation:
    """Judges the last timers of one task."""

    def __init__(self, limits: HostLimits) -> None:
        self._limits, self._periods = limits, cycle(PERIODS)
        self._timers: deque[_Timer] = deque()
        self._due_at = 0.0
        self.is_starved = False

    def wait_s(self, now: float, is_calm: bool = False) -> float:
        """Return how long the task should wait before it calls `note`. With `is_calm`, it needs no frequent turns."""
        limits = self._limits
        may_rest = is_calm and not (self._timers and self._timers[-1].is_late)
        wait_s = next(self._periods) * max(limits.facts_check_s, limits.facts_s if may_rest else 0)
        self._due_at = now + wait_s
        return wait_s

    def note(self, now: float, processor_s: float) -> None:
        """Take the time, and the processor time of the process so far."""
        timers, limits = self._timers, self._limits
        timers.append(_Timer(now, processor_s, now > self._due_at + LATE_SHARE * limits.facts_check_s))
        while len(timers) > TIMERS_MIN and timers[0].at < now - limits.starved_s:
            timers.popleft()
        self.is_starved = (
            2 * sum(timer.is_late for timer in timers) > max(len(timers), TIMERS_MIN)
            and processor_s - timers[0].processor_s < PROCESSOR_SHARE * (now - timers[0].at))
