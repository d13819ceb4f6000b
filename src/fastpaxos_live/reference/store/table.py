"""What the stores of all databases have in common, and the tables of a store.

Only the sizes of the tables are here, since a dictionary has the entries. store.py says how the tables grow.
"""

from typing import NamedTuple

from ...codec.collection import Collection
from ...codec.pieces import Loading
from ...spec.eviction import CEILING_ENTRY_BYTES_MAX
from ...spec.formats import FAULT_VALUE
from ...spec.limits import (
    CHECKED_BYTES,
    FLUSHED_SLOTS,
    GROWN_SHARE,
    MOVED_SLOTS,
    SESSIONS_AT,
    SHRUNK_PART,
    SLOT_BYTES,
    SLOTS_OF_STORE_MIN,
    SPARSE_MOVED,
    SPARSE_SLOTS,
    STORES_MAX,
)
from .cluster import Cluster
from .created import Created
from .entry import Fault
from .feed import Feed
from .snapshot import Part, Snapshot

_EMPTY_BYTES = SLOT_BYTES * SLOTS_OF_STORE_MIN  # of a store without keys


class Failure(NamedTuple):
    """A command of a MultiOp whose reply is an error."""

    part: int  # its index among those that were executed
    error: bytes


class Shared:
    """What the stores of all databases have in common."""

    def __init__(self) -> None:
        self.time_ms = 0  # the log time: keys that have expired by then are hidden
        self.epoch = 0  # grows with each mastership (PML 5.3)
        self.least_ms = 0  # no reply of this epoch shows an earlier time: earlier masters may have shown this one
        self.stamp = 0  # writes since versions are counted, 0: they are not counted yet
        self.created = Created()
        self.cluster = Cluster()
        self.feed = Feed()
        self.feed.is_silent = self.cluster.is_silent
        self.memory = (STORES_MAX - 1) * _EMPTY_BYTES  # bytes that all stores need, but that of the sessions
        self.garbage = 0  # slots of cleared tables
        self.added = 0  # new keys so far
        self.moved = self.swept = self.removed = self.bytes = 0  # slots, slots, keys and their bytes, by writes so far
        self.hits = self.misses = 0  # keys that clients read so far and that existed, or did not
        self.failures: list[Failure] = []  # of the last MultiOp
        self.offset_ms = 0  # wall time less log time
        self.lag_ms = 0  # by how much the log time may be behind the wall time less the offset
        self.timed_epoch = 0  # the last one in which a write has counted a deadline from the log time
        self.is_time_held = False  # by FPL.FOLLOW
        self.expired_fields = 0  # that were removed so far, alone or with their key
        self.evicted = 0  # keys so far
        self.timed_fields = 0  # that the present log entry has given a deadline
        self.changes = 0  # by writes so far, as Redis counts them: a MSET has several
        self.journals = 0  # that were begun so far
        self.choices = 0  # by RANDOMKEY
        self.snapshot: Snapshot | None = None  # the one in progress
        self.used: dict[tuple[object, bytes], Collection] = {}  # large ones since `check_used`, by store and key
        self.loading = Loading()  # of a snapshot
        self.fault: Fault | None = None  # the first memory corruption that was found

    def blame(self, what: int, store: object = None, key: bytes = b"", value: bytes = b"", bit: int = -1) -> None:
        """Record memory corruption, unless some is recorded already."""
        self.fault = self.fault or Fault(what, store, key, value[:CHECKED_BYTES], bit)

    def check_used(self) -> None:
        """Record a fault if a member that was read or changed is corrupt."""
        for (store, key), c in self.used.items():
            if c.damaged:
                self.blame(FAULT_VALUE, store, key)
        self.used.clear()

    def sweep(self, count: int) -> int:
        """Free some slots of cleared tables; return how many."""
        swept = min(count, self.garbage)
        self.garbage -= swept
        return swept

    def flush(self) -> None:
        """Free some slots, since a flush is about to clear others."""
        self.swept += self.sweep(FLUSHED_SLOTS)

    def work(self) -> tuple[int, int, int, int, int]:
        """Return new keys, slots moved, slots of cleared tables swept, expired keys removed, and their bytes.

        The last four are the work that log entries did beyond their operations.
        """
        return self.added, self.moved, self.swept, self.removed, self.bytes


class Tables:
    """The tables of a store, and the memory that the store needs with them."""

    def __init__(self, shared: Shared, number: int) -> None:
        self.shared = shared
        self.number = number  # of the database; SWAPDB changes it
        self._begin_tables()

    def _begin_tables(self) -> None:
        self.slots = SLOTS_OF_STORE_MIN  # of the table, without those of the previous one
        self._before = 0  # slots of the previous table, 0: all are moved
        self.old_slots = 0  # of these, slots that are still to be moved
        self._prepares = False  # it has the next, larger table, which it will need soon
        self.memory = _EMPTY_BYTES  # bytes that this store needs: entries, tables and deadlines

    def _account(self, more: int) -> None:
        # Counts memory that the store needs now, or does not need any more.
        self.memory += more
        if self.number != SESSIONS_AT:  # they have their own bound
            self.shared.memory += more

    def _slot_memory(self) -> int:
        # The previous table does not count if it was larger, like a cleared one: it is soon freed.
        return SLOT_BYTES * (self.slots + self._before * (not self.shrinks) + 2 * self.slots * self._prepares)

    def freed_by_last(self, keys: int) -> int:
        """Return the bytes of tables that the removal of a key frees, once removals have left that many."""
        return SLOT_BYTES * (self._slots_with(keys) - self._slots_with(keys - 1)) if keys > 0 else 0

    def _slots_with(self, keys: int) -> int:
        slots = self.slots
        if self._prepares and 2 * keys >= slots:
            return 3 * slots
        while SPARSE_SLOTS * keys < slots and slots > SLOTS_OF_STORE_MIN:
            slots = max(slots // SHRUNK_PART, SLOTS_OF_STORE_MIN)
        return slots

    def ceiling(self, keys: int, limit: int) -> tuple[int, int]:
        """Return how many keys it takes without a table that exceeds the limit, and the memory of all with that table.

        It has `keys` now, and new ones count as their average. A table that is small beside the limit always fits.
        """
        each = min((self.memory - self._slot_memory()) // keys, CEILING_ENTRY_BYTES_MAX)
        slots = self.slots * (1 + self._prepares)
        while True:
            memory = self.shared.memory - self.memory + 5 * slots // 8 * each + 3 * SLOT_BYTES * slots
            if memory > limit and 2 * SLOT_BYTES * slots > limit // GROWN_SHARE:
                return 5 * slots // 8, memory
            slots *= 2

    @property
    def shrinks(self) -> bool:
        """Whether the previous table was larger."""
        return self._before > self.slots

    @property
    def visited(self) -> int:
        """The number of slots that have the keys with the same home: more than one while the table shrinks."""
        return self._before // self.slots if self.shrinks else 1

    def _before_insert(self, keys: int) -> None:
        # Prepares the next table in time for that many keys, and grows.
        if 8 * keys > 5 * self.slots and not self._prepares:
            self._prepares = True
            self._account(2 * SLOT_BYTES * self.slots)
        if 3 * keys > 2 * self.slots:
            assert not self.old_slots
            self.old_slots = self._before = self.slots
            self.slots *= 2
            self._prepares = False
        if self.shrinks:
            self.move(SPARSE_MOVED)

    def _after_removal(self, keys: int) -> None:
        # A key was removed, and that many are left.
        if self._prepares and 2 * keys < self.slots:
            self._prepares = False
            self._account(-2 * SLOT_BYTES * self.slots)
        if self.old_slots:
            self.move(SPARSE_MOVED if self.shrinks else MOVED_SLOTS)
        elif 0 < SPARSE_SLOTS * keys < self.slots:
            self.old_slots = self._before = self.slots
            self.slots //= SHRUNK_PART
            self._account(SLOT_BYTES * (self.slots - self._before))

    def move(self, count: int) -> int:
        """Move some slots of the previous table; return how many."""
        moved = min(count, self.old_slots)
        self.old_slots -= moved
        if moved and not self.old_slots:
            self._account(0 if self.shrinks else -SLOT_BYTES * self._before)
            self._before = 0
        return moved

    def reserve(self, keys: int) -> None:
        """Make an empty table as large as it would have grown with that many keys."""
        while 3 * keys > 2 * self.slots:
            self._account(SLOT_BYTES * self.slots)
            self.slots *= 2

    def _clear_tables(self, part: Part | None) -> None:
        # They are freed in steps, once a snapshot is done with that part. They do not count any more: it is soon done.
        snapshot, slots = self.shared.snapshot, self.slots + self.old_slots
        if snapshot is None or part is None or not snapshot.holds_slots(part, slots):
            self.shared.garbage += slots
        self._account(_EMPTY_BYTES - self.memory)
        self._begin_tables()
