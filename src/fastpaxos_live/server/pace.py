"""The pace of work on large files: clients and syncs of the log wait for each of its steps, so it rests (PML 7).

The log earns these rests with the values that it applies. So a log that is seldom written to hardly delays the work.

A snapshot must end all the same, and one rule sees to that. Its *pressure* is the largest share that it has used of
any budget: memory for entries that have changed, growth of the log, free space.

| pressure | the snapshot |
|---|---|
| up to EASY | rests as usual |
| up to URGENT | rests less, and in the end not at all |
| above that | throttles clients: it holds the loop between their turns, from FULL on for as long as the lease allows |
"""

PAUSE = 79  # times as long as a step of the disk: the longest rest after it, ...
REST_S_MAX = 0.08  # ... up to this time, since a slow disk or a busy processor delays the work enough
LOOP_PAUSE = 9  # the same after a step of the loop, unless that had nothing else to do
EARNED = 8  # times as long as a step: the rest that each value earns
EARNED_S_MAX = 0.5  # the work goes on at full speed once no value was applied for this time

EASY, URGENT, FULL = 0.25, 0.5, 0.75
HOLD_S_MAX = 0.025  # for which a snapshot holds the loop at a time, ...
HOLDS_PER_LEASE = 10  # ... and less with a short lease: a heartbeat and its answer may wait for three holds
GROWN_BYTES = 2 << 30  # the budget for the log while a snapshot is written, ...
GROWN = 8  # ... and this many times the size of its file


def _between(pressure: float, low: float, high: float) -> float:
    return min(1.0, max(0.0, (pressure - low) / (high - low)))


def ease(pressure: float) -> float:
    """Return the share of its usual rests that work takes under this pressure."""
    return 1 - _between(pressure, EASY, URGENT)


def hold_s(pressure: float, lease_s: float) -> float:
    """Return for how long work under this pressure may hold the loop between two turns."""
    return _between(pressure, URGENT, FULL) * min(HOLD_S_MAX, lease_s / HOLDS_PER_LEASE)


def log_pressure(grown: int, written: int) -> float:
    """Return the pressure on a snapshot that has `written` bytes, while the log has `grown` by that many."""
    return grown / (GROWN_BYTES + GROWN * written)


class Pace:
    """The rests of one piece of work."""

    def __init__(self) -> None:
        self._applied = 0  # the last instance at the last step
        self._earned_s = 0.0  # and not rested yet

    def rest_s(self, step_s: float, applied: int, pressure: float = 0.0) -> float:
        """Return how long to rest after a step that took `step_s`, by when the log had `applied` this instance."""
        self._earned_s = min(self._earned_s + (applied - self._applied) * EARNED * step_s, EARNED_S_MAX)
        self._applied = applied
        rest_s = min(ease(pressure) * max(step_s, min(PAUSE * step_s, REST_S_MAX)), self._earned_s)
        self._earned_s -= rest_s
        return rest_s
