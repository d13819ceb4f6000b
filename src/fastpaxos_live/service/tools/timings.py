"""The times of each command, from samples: for INFO commandstats and latencystats, and LATENCY HISTOGRAM."""

from bisect import bisect_left
from collections import Counter
from dataclasses import dataclass, field
from itertools import accumulate

PRECISION_BITS = 7  # of a time in a histogram, which is too high by 2 % at most
FIRST_NS = 1024  # Redis's buckets end at this times a power of two, plus the width of its own finest ones


@dataclass(slots=True)
class Timing:
    """The samples of one command. Each stands for the calls since the one before."""

    calls: int = 0
    total_us: int = 0
    histogram: Counter[int] = field(default_factory=Counter)  # calls by their time, rounded up
    # The argument and the result of the last `percentiles_us`, until the next sample.
    _known: tuple[tuple[float, ...], tuple[int, ...]] = field(default=((), ()), init=False, compare=False)

    def add(self, took_us: int, calls: int, is_tracked: bool) -> None:
        """Add a sample that stands for that many calls; with `is_tracked`, also to the histogram."""
        self.calls += calls
        self.total_us += took_us * calls
        if is_tracked:
            self._known = (), ()
            self.histogram[took_us | (1 << max(took_us.bit_length() - PRECISION_BITS, 0)) - 1] += calls

    def mean_us(self) -> float:
        """Return the mean time of a call."""
        return self.total_us / self.calls if self.calls else 0.0

    def _cumulative(self) -> tuple[list[int], list[int]]:
        # Returns the times in ascending order, and for each the calls that took no longer.
        times = sorted(self.histogram)
        return times, [*accumulate(map(self.histogram.__getitem__, times))]

    def percentiles_us(self, percents: tuple[float, ...]) -> tuple[int, ...]:
        """Return the times within which these shares of the calls were answered. The histogram must not be empty."""
        if self._known[0] != percents:
            times, calls = self._cumulative()
            self._known = percents, tuple([times[bisect_left(calls, calls[-1] * one / 100)] for one in percents])
        return self._known[1]

    def buckets(self, calls: int) -> dict[int, int]:
        """Return for each upper bound of Redis's histogram, in microseconds, how many of `calls` took no longer."""
        found = {}
        end_ns = FIRST_NS
        total = self.histogram.total()
        for took_us, within in zip(*self._cumulative(), strict=True):
            while (end_us := (end_ns + (end_ns >> PRECISION_BITS) - 1) // 1000) < took_us:
                end_ns *= 2
            found[end_us] = -(-within * calls // total)
        return found
