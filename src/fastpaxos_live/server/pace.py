"""The pace of work on large files: syncs of the log wait for each of its steps, so it rests in between (PML 7).

The log earns these rests with the values that it applies. So a log that is seldom written to hardly delays the work.
"""

PAUSE = 79  # times as long as a step: the longest rest after it, ...
REST_S_MAX = 0.08  # ... up to this time, since a slow disk or a busy processor delays the work enough
EARNED = 8  # times as long as a step: the rest that each value earns
EARNED_S_MAX = 0.5  # the work goes on at full speed once no value was applied for this time
HASTE_MAX = 15  # times less than usual a snapshot rests in haste: then it takes a sixth to half of the disk's time
GROWN_BYTES = 1 << 30  # while a snapshot is written, the log may grow by this much, ...
GROWN = 4  # ... and by this many times the size of its file. Beyond that the snapshot rests as little as it can
KEPT_PERCENT = 33  # of the memory for changed entries: the haste grows from here, and is full at twice as much


def haste_for_log(grown: int, written: int) -> int:
    """Return how many times less than usual a snapshot rests, since the log ends only with it.

    `grown` and `written` are the bytes by which the log and the snapshot have grown meanwhile.
    """
    return HASTE_MAX if grown > GROWN_BYTES + GROWN * written else 1


def haste_for_memory(kept_percent: int) -> int:
    """Return the same for a snapshot that holds this part of the memory at which it is given up."""
    return max(1, min(HASTE_MAX, HASTE_MAX * (kept_percent - KEPT_PERCENT) // KEPT_PERCENT))


class Pace:
    """The rests of one piece of work."""

    def __init__(self) -> None:
        self._applied = 0  # the last instance at the last step
        self._earned_s = 0.0  # and not rested yet

    def rest_s(self, step_s: float, applied: int, haste: int = 1) -> float:
        """Return how long to rest after a step that took `step_s`, by when the log had `applied` this instance.

        In `haste` the work rests that many times less, but still leaves half of the time to the log.
        """
        self._earned_s = min(self._earned_s + (applied - self._applied) * EARNED * step_s, EARNED_S_MAX)
        self._applied = applied
        rest_s = min(max(step_s, min(PAUSE * step_s, REST_S_MAX) / haste), self._earned_s)
        self._earned_s -= rest_s
        return rest_s
