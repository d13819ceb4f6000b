"""The names that come and go while KEYS takes its steps, so that it lists the keys of the moment at which it began.

All listings of a store share its journal. Each one skips the names that were noted since it began. It takes the first
record of such a name instead, which says whether the key existed then. None of this is replicated.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ...spec.limits import JOURNAL_BYTES_MAX, JOURNAL_BYTES_MIN, JOURNAL_IDLE_MS, JOURNAL_NAME_BYTES, JOURNAL_SHARE

ABSENT = 1  # in place of a deadline: a key that does not exist counts as one that has expired long ago


class Noted(NamedTuple):
    key: bytes
    deadline: int  # before the change
    previous: int  # the record before it with this key; -1: none


class Journal:
    """The records of one store. A listing names a place in it by the number of records before."""

    def __init__(self, id: int) -> None:
        self.id = id
        self.listings = 0  # that have not ended. One whose client has gone never does
        self.used_ms = 0  # the log time of the last step
        self._seen_ms = 0  # the latest time at which one of them sees the keys
        self._newest = 0  # where the newest one has begun
        self._records: list[Noted] = []
        self._last: dict[bytes, int] = {}  # by key: its last record
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._records)

    def join(self, time_ms: int) -> None:
        """Begin to serve a listing of the keys that exist now, and have not expired at that time."""
        self.listings += 1
        self._seen_ms, self._newest = max(self._seen_ms, time_ms, ABSENT), len(self)

    def note(self, key: bytes, before: int, after: int) -> None:
        """Note that the deadline of a key changes, if a listing could see that. Either one may be ABSENT."""
        previous = self._last.get(key, -1)
        if previous < self._newest and (0 < before <= self._seen_ms or 0 < after <= self._seen_ms):
            self._last[key] = len(self)
            self._records.append(Noted(key, before, previous))
            self._bytes += JOURNAL_NAME_BYTES + len(key)

    def must_end(self, time_ms: int, store_bytes: int) -> bool:
        """Return whether it is too large for such a store, or its listings have been abandoned."""
        most = min(max(store_bytes // JOURNAL_SHARE, JOURNAL_BYTES_MIN), JOURNAL_BYTES_MAX)
        return self._bytes > most or time_ms > self.used_ms + JOURNAL_IDLE_MS

    def has(self, key: bytes, begin: int) -> bool:
        """Return whether a key was noted from that place on."""
        return self._last.get(key, -1) >= begin

    def former_keys(self, begin: int, first: int, time_ms: int) -> Iterator[bytes]:
        """Yield the keys that were visible at `begin` and that time, and were first noted at `first` or later."""
        for key, deadline, previous in self._records[first:]:
            if previous < begin and not 0 < deadline <= max(time_ms, ABSENT):
                yield key
