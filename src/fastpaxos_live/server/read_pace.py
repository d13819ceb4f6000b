"""The pace of catch-up from the log (PML 4.2): at full speed it would take disks and processors from clients.

The replica that sends the entries sets the pace, since only its log shows whether clients write. It keeps long reads
apart, so a catch-up that is slow anyway gets no slower.
"""

from ..spec.limits import FETCH_BYTES

REST_S_MAX = 0.025  # later reads wait for a rest, and so does a stop
APART = 1.5  # times the longest rest: from one long read to the next
FASTER = 4  # at that pace a catch-up must still be that many times as fast as the log grows


class ReadPace:
    """The rests before the reads of one replica's log."""

    def __init__(self, beat_s: float) -> None:
        """Rest for at most a heartbeat: after two of them the replica that lags asks another one."""
        self._rest_s = min(beat_s, REST_S_MAX)
        self._wanted_s = 0.0  # when the last long read was wanted, ...
        self._position = 0  # ... where the log ended then, ...
        self._began_s = 0.0  # ... and when it began

    def begins_at(self, now_s: float, size: int, position: int) -> float:
        """Return when to begin a read of `size` bytes that is wanted now, while the log is written at `position`."""
        if size < FETCH_BYTES:  # the other replica is nearly there, and the next write may need it
            return now_s
        apart_s, rest_s = APART * self._rest_s, 0.0
        if 0 < FASTER * (position - self._position) * apart_s < size * (now_s - self._wanted_s):
            rest_s = min(self._rest_s, max(0.0, self._began_s + apart_s - now_s))
        self._wanted_s, self._position, self._began_s = now_s, position, now_s + rest_s
        return self._began_s
