"""What a store knows of its cluster: who owns each slot, and the writes that another cell has yet to get."""

from collections import deque
from typing import NamedTuple

from ...codec.slots import key_slot
from ...spec.cluster import OWNER_SELF, PHASE_IDLE, PHASE_LOADING, SLOTS_OF_CLUSTER

MAP_KEY, RECORD_KEY = b"map", b"cluster"  # beside the table of users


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
    """The two entries of the state as they were last read, and the export."""

    def __init__(self) -> None:
        self.map = b""  # empty: the cell is in no cluster
        self.record = Record()
        self.has_news = False  # for the replica
        self.replayed = 0  # the stamp that another cell gave to the present write; 0: it is this cell's own
        self.export: Export | None = None

    def is_foreign(self, key: bytes) -> bool:
        """Return whether a key in the store is one that a move has brought or left."""
        return self.record.phase != PHASE_IDLE and bool(self.map) and self.map[key_slot(key)] != OWNER_SELF

    def removable_ms(self, time_ms: int) -> int:
        """Return up to which time expired keys may be removed: a write yet to be loaded may renew later ones."""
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
