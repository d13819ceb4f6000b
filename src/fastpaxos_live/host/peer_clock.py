"""A peer's clocks compared with this replica's, as NTP does it: a reading is uncertain by half of its round trip.

That uncertainty is taken off each result, so a slow network can hide an error, but never shows one.
"""

from dataclasses import dataclass
from typing import NamedTuple

PPM = 1_000_000


class _Reading(NamedTuple):
    process: int  # of the peer: each has its own origin
    at_us: int
    offset_us: int
    error_us: int


def _at_least(value: int, error: int) -> int:
    return max(0, value - error) + min(0, value + error)


@dataclass(slots=True)
class PeerClock:
    """The results are 0 until they are known."""

    window_us: int  # over which the rate is measured
    ahead_ms: int = 0  # its wall clock is ahead by at least this much; below 0: behind
    drift_ppm: int = 0  # the clock of its leases is faster by at least this much; below 0: slower
    _first: _Reading | None = None  # of the window

    def note(self, process: int, clocks: tuple[int, int], own: tuple[int, int], round_trip_us: int) -> None:
        """Take the peer's clocks (monotonic us, wall ms) in a frame, and this replica's when it arrived."""
        error = abs(round_trip_us) // 2
        self.ahead_ms = _at_least(clocks[1] - own[1] + error // 1000, error // 1000 + 1)
        first, now = self._first, _Reading(process, own[0], clocks[0] - own[0] + error, error)
        if first is None or first.process != process:
            self._first, self.drift_ppm = now, 0
        elif (elapsed := now.at_us - first.at_us) >= self.window_us:
            gained = _at_least(now.offset_us - first.offset_us, now.error_us + first.error_us)
            self._first, self.drift_ppm = now, gained * PPM // elapsed
