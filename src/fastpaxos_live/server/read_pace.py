"""The throttle of catch-up from the log (PML 4.2): at full speed it would take disks and processors from clients.

The replica that sends the entries throttles, since only its log shows whether clients write. It keeps long reads apart,
so a catch-up that is slow anyway gets no slower. The throttle yields while the reads gain too little on the log.
"""

from ..spec.limits import FETCH_AHEAD_MAX, FETCH_BYTES, REPLICAS_MAX

REST_S_MAX = 0.025  # later reads wait for a rest, and so does a stop
APART = 1.5  # times the longest rest: from one long read to the next
FASTER = REPLICAS_MAX // 2 + 1  # times as fast as the log grows: each replica gains, even if a whole minority lags
OWED_BYTES_MAX = 2 * FETCH_AHEAD_MAX * FETCH_BYTES  # the throttle holds again that soon after a burst of writes
OVER_S = 5.0  # after this time without a long read, the next one belongs to another catch-up


class ReadPace:
    """The rests before the reads of one replica's log."""

    def __init__(self, beat_s: float) -> None:
        """Rest for at most a heartbeat: after two of them the replica that lags asks another one."""
        self._rest_s = min(beat_s, REST_S_MAX)
        self._began_s = -OVER_S  # when the last long read began, ...
        self._position = 0  # ... where the log ended when it was wanted, ...
        self._owed = 0  # ... and by how many bytes the reads fell short of FASTER times the growth until then

    def begins_at(self, now_s: float, size: int, position: int) -> float:
        """Return when to begin a read of `size` bytes that is wanted now, while the log is written at `position`."""
        if size < FETCH_BYTES:  # the other replica is nearly there, and the next write may need it
            return now_s
        grown = position - self._position
        if now_s >= self._began_s + OVER_S:
            grown = self._owed = 0
        self._owed = min(max(0, self._owed + FASTER * grown - size), OWED_BYTES_MAX)
        rest_s = 0.0
        if grown > 0 and not self._owed:
            rest_s = min(self._rest_s, max(0.0, self._began_s + APART * self._rest_s - now_s))
        self._position, self._began_s = position, now_s + rest_s
        return self._began_s
