"""Throttles for background work, since clients and syncs of the log wait for each of its steps (PML 7).

Work on large files sleeps between its steps, in proportion to the log entries applied meanwhile. So it runs at full
speed on an idle replica.

A snapshot must end all the same, and one rule sees to that. Its *pressure* is the largest share that it has used of
any budget: memory for entries that have changed, growth of the log, free space.

| pressure | the snapshot |
|---|---|
| up to EASY | sleeps as usual |
| up to URGENT | sleeps less, and in the end not at all |
| above that | throttles clients: it blocks the loop between their turns, from FULL on for as long as the lease allows |

The log's budget is 2 GiB, plus eight times the snapshot's file so far; that of memory is less under eviction. Up to a
pressure of 1/4, the loop spends at most a tenth of its time on a snapshot, and the thread sleeps for up to 80 ms after
each 256 KiB. If a sync takes 20 ms or more whatever it writes, these steps grow in proportion, up to 4 MiB. Above 1/2,
the snapshot syncs every 4 MiB, and throttles clients by up to 25 ms a turn, or a tenth of the lease if that is less.
One that exceeds its memory starts over with a pressure of at least 1/2, and then 3/4. The third attempt is never
abandoned.
"""

from math import inf

from ..spec.limits import FETCH_AHEAD_MAX, REPLICAS_MAX
from .limits import HostLimits

DISK_SLEEP = 79  # the longest sleep after a step of the disk, in multiples of that step
LOOP_SLEEP = 9  # the longest sleep after a step on the loop, in multiples of that step, unless the loop is idle
CREDIT = 8  # the sleep that each applied log entry allows, in multiples of a step
CREDIT_S_MAX = 0.5  # the work runs at full speed once no entry was applied for this time

EASY, URGENT, FULL = 0.25, 0.5, 0.75
BLOCKS_PER_LEASE = 10  # a heartbeat and its answer may wait for three blocks
GROWTH = 8  # the log may grow by this many times the size of a snapshot, on top of a fixed budget

READ_SLEEP_S_MAX = 0.025  # later reads wait for a sleep, and so does a stop
READS_APART = 1.5  # from one full read to the next, in multiples of the longest sleep
READS_FASTER = REPLICAS_MAX // 2 + 1  # than the log grows: each replica gains, even if a whole minority lags
CATCH_UP_OVER_S = 5.0  # after this time without a full read, the next one belongs to another catch-up


def _between(pressure: float, low: float, high: float) -> float:
    return min(1.0, max(0.0, (pressure - low) / (high - low)))


def sleep_share(pressure: float) -> float:
    """Return the share of its usual sleep that work takes under this pressure."""
    return 1 - _between(pressure, EASY, URGENT)


def block_s(limits: HostLimits, pressure: float, lease_s: float) -> float:
    """Return for how long work under this pressure may block the loop between two turns."""
    return _between(pressure, URGENT, FULL) * min(limits.block_s_max, lease_s / BLOCKS_PER_LEASE)


def log_pressure(limits: HostLimits, grown: int, written: int) -> float:
    """Return the pressure on a snapshot that has `written` bytes, while the log has `grown` by that many."""
    return grown / (limits.snapshot_growth_bytes + GROWTH * written)


class Throttle:
    """The sleeps of one piece of work on the disk."""

    def __init__(self, limits: HostLimits) -> None:
        self._limits = limits
        self._applied = 0  # the last instance at the last step
        self._credit_s = 0.0

    def sleep_s(self, step_s: float, applied: int, pressure: float = 0.0) -> float:
        """Return how long to sleep after a step that took `step_s`, by when the log had `applied` this instance."""
        self._credit_s = min(self._credit_s + (applied - self._applied) * CREDIT * step_s, CREDIT_S_MAX)
        self._applied = applied
        usual_s = max(step_s, min(DISK_SLEEP * step_s, self._limits.sleep_s_max))
        sleep_s = min(sleep_share(pressure) * usual_s, self._credit_s)
        self._credit_s -= sleep_s
        return sleep_s


class StepSize:
    """The bytes that a snapshot writes for each sync.

    Small steps spare the log nothing if a sync is slow whatever it writes. So they double while that makes them hardly
    slower. On a disk that is slow for each byte they stay small, since the log's syncs wait for them.
    """

    def __init__(self, limits: HostLimits) -> None:
        self._limits = limits
        self._sync_s = inf  # the fastest step since the last one of the least size
        self.bytes = limits.sync_bytes

    def note(self, step_s: float) -> None:
        """Take the time of a step with one sync."""
        limits = self._limits
        self._sync_s = step_s if self.bytes == limits.sync_bytes else min(self._sync_s, step_s)
        factor = 2 if step_s <= 1.5 * self._sync_s else 1 if step_s <= 3 * self._sync_s else 0.5
        most = min(limits.urgent_sync_bytes, limits.sync_bytes * int(self._sync_s / limits.sync_s))
        self.bytes = max(limits.sync_bytes, min(int(factor * self.bytes), most))


class CatchUpThrottle:
    """Spaces out the reads of the log for peers that catch up (PML 4.2).

    The sender throttles, since only its log shows whether clients write. It keeps the starts of full reads apart, so a
    catch-up that is slow anyway gets no slower. It does not throttle while the reads gain too little on the log.
    """

    def __init__(self, limits: HostLimits, beat_s: float) -> None:
        """Sleep for at most a heartbeat: after two of them the replica that lags asks another peer."""
        self._fetch_bytes = limits.fetch_bytes
        self._sleep_s = min(beat_s, READ_SLEEP_S_MAX)
        self._began_s = -inf  # when the last full read began
        self._position = 0  # where the log ended when that read was requested
        self._deficit = 0  # bytes by which the reads until then fell short of READS_FASTER times the log's growth

    def begins_at(self, now_s: float, size: int, position: int) -> float:
        """Return when to begin a read of `size` bytes that is wanted now, while the log is written at `position`."""
        if size < self._fetch_bytes:  # the peer has nearly caught up, and the next write may need it
            return now_s
        grown = position - self._position
        if now_s >= self._began_s + CATCH_UP_OVER_S:
            grown = self._deficit = 0
        deficit_max = 2 * FETCH_AHEAD_MAX * self._fetch_bytes  # so it throttles again soon after a burst of writes
        self._deficit = min(max(0, self._deficit + READS_FASTER * grown - size), deficit_max)
        sleep_s = 0.0
        if grown > 0 and not self._deficit:
            sleep_s = min(self._sleep_s, max(0.0, self._began_s + READS_APART * self._sleep_s - now_s))
        self._position, self._began_s = position, now_s + sleep_s
        return self._began_s
