"""The slow log: the last requests that took long."""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from ...spec.limits import TIMED_ARGUMENTS_MAX, TIMED_BYTES_MAX

ENTRIES_MAX = 10_000  # whatever `slowlog-max-len` is; an entry has up to 5 KiB
REPLY_ARGUMENTS_MAX = 15_000  # in the entries of one reply, which holds up the replica while it is made


class Entry(NamedTuple):
    """An entry of the slow log, as SLOWLOG GET returns it."""

    id: int
    time_s: int
    took_us: int
    args: list[bytes]
    address: str
    name: str


def shortened(args: list[bytes], sizes: list[int], count: int) -> list[bytes]:
    """Return what Redis keeps of a request of `count` arguments, from the first of them and their whole sizes."""
    kept = [
        arg if size <= TIMED_BYTES_MAX else b"%b... (%d more bytes)" % (arg[:TIMED_BYTES_MAX], size - TIMED_BYTES_MAX)
        for arg, size in zip(args[:TIMED_ARGUMENTS_MAX], sizes, strict=False)
    ]
    if count > len(kept):
        kept[-1] = b"... (%d more arguments)" % (count - len(kept) + 1)
    return kept


class SlowLog:
    """The slow log of one replica."""

    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self._wall_ms = wall_ms
        self.entries: deque[Entry] = deque()  # the newest first
        self.length_max = 0  # as in Redis, a lower value takes effect with the next entry
        self._next_id = 0

    def add(self, took_us: int, args: list[bytes], address: str, name: str) -> None:
        """Add a request of the client with that address and name."""
        self.entries.appendleft(Entry(self._next_id, self._wall_ms() // 1000, took_us, args, address, name))
        self._next_id += 1
        while len(self.entries) > min(self.length_max, ENTRIES_MAX):
            self.entries.pop()

    def newest(self, count: int) -> list[Entry]:
        """Return the newest entries: at most `count`, or all for -1."""
        found: list[Entry] = []
        left = REPLY_ARGUMENTS_MAX
        for entry in self.entries:
            left -= len(entry) + len(entry.args)
            if len(found) == count or left < 0:
                break
            found.append(entry)
        return found
