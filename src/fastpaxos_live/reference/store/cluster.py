"""What a store knows of its cluster: who owns each slot, and the writes that another cell has yet to get."""

from collections import deque
from typing import NamedTuple

from ...codec.slots import key_slot
from ...spec.cluster import (
    ARRIVAL_BYTES,
    OWNER_SELF,
    PHASE_IDLE,
    PHASE_LOADING,
    PHASE_READY,
    PHASE_SWEEPING,
    READY_HOLD_MS,
    SLOTS_OF_CLUSTER,
)

MAP_KEY, RECORD_KEY, ARRIVALS_KEY = b"map", b"cluster", b"arrivals"  # beside the table of users


class Record(NamedTuple):
    """See `spec.cluster.ClusterRecord`."""

    steps: int = 0
    horizon_ms: int = 0
    epoch: int = 0
    phase: int = PHASE_IDLE
    is_suspended: int = 0


class Export:
    """A copy of some slots for another cell: a snapshot of them, and then their writes. It is not replicated."""

    def __init__(self, slots: bytes, bytes_max: int) -> None:
        self.slots = slots  # a byte for each; 0: it stays
        self.is_copying = True  # the snapshot in progress is this one's
        self.is_broken = False  # the writes don't show all that has happened to the slots
        self.writes: deque[bytes] = deque()  # each with its WriteRecord
        self.bytes, self._bytes_max = 0, bytes_max

    def has(self, key: bytes) -> bool:
        return self.slots[key_slot(key)] > 0


class Cluster:
    """The entries of the state as they were last read, and the export."""

    def __init__(self) -> None:
        self.map = b""  # empty: the cell is in no cluster
        self.record = Record()
        self.arrivals = b""
        self.expired_ms = 0  # the deadline whose passing is being reported; 0: other events are
        self.has_news = False  # for the replica
        self.replayed = 0  # the stamp that another cell gave to the present write; 0: it is this cell's own
        self.export: Export | None = None

    def is_foreign(self, key: bytes) -> bool:
        """Return whether a key in the store is one that a move has brought or left."""
        return self.record.phase != PHASE_IDLE and bool(self.map) and self.map[key_slot(key)] != OWNER_SELF

    def is_silent(self, key: bytes) -> bool:
        """Return whether an event is another cell's. An expiry is that of the cell that had the key at its deadline."""
        if not self.expired_ms:
            return self.is_foreign(key)
        for time_ms, arrival in self.each_arrival():
            if self.expired_ms <= time_ms and arrival[8 + (slot := key_slot(key)) // 8] >> slot % 8 & 1:
                return True
        was_own = self.record.phase == PHASE_SWEEPING and self.expired_ms <= self.record.horizon_ms
        return not was_own and self.is_foreign(key)

    def each_arrival(self) -> list[tuple[int, bytes]]:
        """Return the time and all bytes of each arrival."""
        ends = range(ARRIVAL_BYTES, len(self.arrivals) + 1, ARRIVAL_BYTES)
        arrivals = (self.arrivals[end - ARRIVAL_BYTES : end] for end in ends)
        return [(int.from_bytes(each[:8], "little"), each) for each in arrivals]

    def holds_expired(self) -> bool:
        """Return whether a move delays the removal of expired keys."""
        return self.record.phase == PHASE_LOADING or self.record.phase == PHASE_READY and self.record.horizon_ms > 0

    def removable_ms(self, time_ms: int) -> int:
        """Return up to which time expired keys may be removed: a write yet to be loaded may renew later ones."""
        if self.record.phase == PHASE_READY and self.record.horizon_ms:
            return min(time_ms, max(self.record.horizon_ms, time_ms - READY_HOLD_MS))
        return min(time_ms, self.record.horizon_ms) if self.record.phase == PHASE_LOADING else time_ms

    def address(self, line: int) -> bytes:
        """Return that line of the map's addresses, or nothing."""
        lines = self.map[SLOTS_OF_CLUSTER:].split(b"\n", line + 1)
        return lines[line] if line + 1 < len(lines) else b""

    def queue(self, write: bytes) -> None:
        """Keep a write for the export, or break that if there are too many."""
        assert self.export is not None
        self.export.writes.append(write)
        self.export.bytes += len(write)
        if self.export.bytes > self.export._bytes_max:
            self.break_export()

    def break_export(self) -> None:
        if self.export is not None:
            self.export.writes.clear()
            self.export.bytes, self.export.is_broken, self.has_news = 0, True, True
