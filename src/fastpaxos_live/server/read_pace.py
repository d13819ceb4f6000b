"""The pace of catch-up from the log (PML 4.2): at full speed it would take disks and processors from clients.

The replica that sends the entries sets the pace, since only its log shows whether clients write.
"""

from ..spec.limits import FETCH_BYTES

FASTER = 4  # with its rests a catch-up must still be about that many times as fast as the log grows


class ReadPace:
    """The rests before the reads of one replica's log."""

    def __init__(self, rest_s: float) -> None:
        """`rest_s` is a heartbeat: after two of them the replica that lags asks another one."""
        self._rest_s = rest_s
        self._time_s = 0.0  # of the last long read, ...
        self._position = 0  # ... and where the log ended then

    def begins_at(self, now_s: float, size: int, position: int) -> float:
        """Return when to begin a read of `size` bytes that is wanted now, while the log is written at `position`."""
        if size < FETCH_BYTES:  # the other replica is nearly there, and the next write may need it
            return now_s
        grown, elapsed_s = position - self._position, now_s - self._time_s
        self._position, self._time_s = position, now_s
        return now_s + self._rest_s if 0 < FASTER * grown * self._rest_s < size * elapsed_s else now_s
