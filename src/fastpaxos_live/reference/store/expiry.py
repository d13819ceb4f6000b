"""Keys by deadline.

No step may take long, but the time in force may jump, and millions of keys may be due at once. So the store knows the
number of due keys at once, and removes them in parts: the earliest deadline first, then the lowest hash, then the
lowest key: a client that chooses its keys can make their hashes equal, whatever the seed. The order is the same on
every replica.
"""

from bisect import bisect_left, bisect_right, insort
from math import inf
from typing import NamedTuple


class Mark(NamedTuple):
    """A key in the order of deadlines."""

    deadline: int  # ms
    hash: int  # of the key
    key: bytes


class Deadlines:
    """A sorted set of marks. It is a list here, and a tree in the compiled core."""

    def __init__(self) -> None:
        self._marks: list[Mark] = []

    def __len__(self) -> int:
        return len(self._marks)

    def add(self, mark: Mark) -> None:
        """Add a mark that is not in the set."""
        insort(self._marks, mark)

    def remove(self, mark: Mark) -> None:
        """Remove a mark that is in the set."""
        del self._marks[bisect_left(self._marks, mark)]

    def has(self, mark: Mark) -> bool:
        """Return whether the mark is in the set."""
        at = bisect_left(self._marks, mark)
        return self._marks[at : at + 1] == [mark]

    def first(self) -> Mark | None:
        """Return the earliest mark, or None."""
        return self._marks[0] if self._marks else None

    def count(self, time_ms: int) -> int:
        """Return the number of marks that are due at `time_ms`."""
        return bisect_right(self._marks, (time_ms, inf, b""))
