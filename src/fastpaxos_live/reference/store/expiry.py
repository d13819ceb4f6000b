"""Keys by deadline.

No step may take long, but the log time may jump, and millions of keys may expire at once. So the store knows the
number of expired keys at once, and removes them in parts: the earliest deadline first, then the lowest hash, then the
lowest key: a client that chooses its keys can make their hashes equal, whatever the seed. The order is the same on
every replica.
"""

from bisect import bisect_left, bisect_right, insort
from math import inf
from typing import NamedTuple


class Expiry(NamedTuple):
    """A key in the order of deadlines."""

    deadline: int  # ms
    hash: int  # of the key
    key: bytes


class Deadlines:
    """A sorted set of items. It is a list here, and a tree in the compiled core."""

    def __init__(self) -> None:
        self._marks: list[Expiry] = []

    def __len__(self) -> int:
        return len(self._marks)

    def add(self, item: Expiry) -> None:
        """Add an item that is not in the set."""
        insort(self._marks, item)

    def remove(self, item: Expiry) -> None:
        """Remove an item that is in the set."""
        del self._marks[bisect_left(self._marks, item)]

    def has(self, item: Expiry) -> bool:
        """Return whether the item is in the set."""
        at = bisect_left(self._marks, item)
        return self._marks[at : at + 1] == [item]

    def first(self) -> Expiry | None:
        """Return the earliest item, or None."""
        return self._marks[0] if self._marks else None

    def at(self, rank: int) -> Expiry:
        return self._marks[rank]

    def count(self, time_ms: int) -> int:
        """Return the number of items that have expired at `time_ms`."""
        return bisect_right(self._marks, (time_ms, inf, b""))
