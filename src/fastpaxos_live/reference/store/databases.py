"""All databases of a replica.

Clients know them by number, and SWAPDB changes which store a number means. A database that was never used costs
nothing.
"""

from collections import deque
from collections.abc import Callable

from xxhash import xxh64_intdigest

from ...codec.chunks import state_decode, state_encode
from ...codec.stamps import stamp_at
from ...codec.times import LAG_KEY, OFFSET_KEY, offset_decode
from ...spec.cluster import PHASE_SWEEPING, SLOTS_OF_CLUSTER, ClusterRecord
from ...spec.events import EVENT_FLUSHALL, EVENT_FLUSHDB, EVENT_SWAPDB
from ...spec.formats import SECTION_END, SECTION_ENTRIES, SECTION_STATE, SNAPSHOT_GIVEN_UP, STATE_BYTES, packing
from ...spec.levels import LEVEL_PIECES, LEVEL_STAMPS
from ...spec.limits import (
    CHANGED_KEYS,
    DATABASES_MAX,
    INSTANCE_MAX,
    REMOVED_BYTES,
    REMOVED_FIELDS,
    REMOVED_KEYS,
    SESSIONS_AT,
    SLOT_BYTES,
    SLOTS_OF_STORE_MIN,
    STAMPS_LOST,
    STORES_MAX,
    TIDIED_SLOTS,
    USERS_AT,
)
from ...spec.operations import HANDLED_CHANGE
from .cluster import ARRIVALS_KEY, MAP_KEY, RECORD_KEY, Export, Record
from .feed import HISTORY_KEY
from .snapshot import Snapshot, Step
from .store import Store
from .table import Shared
from .uses import Uses

_MASK = (1 << 64) - 1
_CLUSTER = packing(ClusterRecord)
POSITION_KEY = b"position"  # of FPL.FOLLOW, beside the table of users


class Databases:
    """The stores by number. They share the bounds for the work of a log entry."""

    def __init__(self, seed: int) -> None:
        """Create empty databases.

        `seed` is a u64, the same on all replicas and secret. Equal seeds and entries give equal sums.
        """
        self.shared = Shared()
        self.level = 1  # whose rules apply to the operations (spec/levels.py)
        self.afforded = [0, 0]  # members that writes, and reads, have visited since a MultiOp began
        self.cost = 0  # of the members that were afforded since the meter last reset this
        self.is_lone_read = False  # the present operation is a read by itself, so no other replica must get its result
        self.lone_cost_max = 0  # up to which that may exceed the limits of other commands
        self.lone_reply_max = 0  # bytes of values that it may return, if that is more than REPLY_BYTES_MAX
        self.cost_max = 0  # up to which the meter lets the present command go on; 0: there is no meter
        self.handled = 0  # bytes of stored values that applied writes have read or made (`note_work`)
        self.searched = 0  # work of the last BITPOS, LPOS or SINTERCARD, in bytes
        self.changed: deque[int] = deque(maxlen=CHANGED_KEYS)  # hashes of keys whose long values changed in place
        self.long_replies: deque[tuple[int, tuple[bytes, int], bytes]] = deque()  # log time, session and number, reply
        self.applies = False  # the present operation is a write, or a part of one
        self.has_new_users = False  # a write has replaced their table since the replica read it
        self.publish: Callable[[bytes, bytes, int], int] | None = None  # sends a message; None: another replica does
        self.beneath: Callable[[int, bytes], Store | None] | None = None  # see `Scratch.store_with`
        self.uses: Uses | None = None  # while the policy of eviction needs them
        self._seed = seed
        self._stores: dict[int, Store] = {}

    def of(self, number: int) -> Store:
        """Return the store of a database."""
        if number not in self._stores:
            self._stores[number] = Store(self.shared, self._seed, number)
        return self._stores[number]

    def _used(self) -> list[tuple[int, Store]]:
        return sorted(self._stores.items())

    def sizes(self) -> dict[int, tuple[int, int]]:
        """Return by database the number of keys, and of those with a deadline, without hidden ones."""
        used = [(number, store) for number, store in self._used() if store.size and number < DATABASES_MAX]
        return {number: (store.size, store.expiring) for number, store in used}

    @property
    def all_keys(self) -> int:
        """The number of all keys, with hidden ones."""
        return sum(store.all_keys for store in self._stores.values())

    def has_keys(self, number: int) -> bool:
        """Return whether a database has keys, perhaps hidden ones."""
        return number in self._stores and self._stores[number].all_keys > 0

    def fault(self) -> tuple[int, int, bytes, bytes, int] | None:
        """Return the fault that was found in memory, or None: its kind, its database, and the rest of `Fault`."""
        fault = self.shared.fault
        if fault is None:
            return None
        database = next((number for number, store in self._used() if store is fault.store), 0)
        return fault.what, database, fault.key, fault.value, fault.bit

    @property
    def next_deadline(self) -> int:
        """The earliest deadline of a key or a field, or 0 without one."""
        deadlines = (ms for store in self._stores.values() for ms in (store.next_deadline, store.next_field))
        return min(filter(None, deadlines), default=0)

    @property
    def state_sum(self) -> int:
        """The checksum of all databases; it depends on which database has a key."""
        total = 0
        for number, store in self._stores.items():
            own = store.state_sum + (store.excess if self.level < LEVEL_PIECES else 0) & _MASK
            total += xxh64_intdigest(own.to_bytes(8, "little"), number) if number and store.all_keys else own
        return total & _MASK

    @property
    def memory(self) -> int:
        """The bytes that all stores need, with that of the sessions."""
        return self.of(SESSIONS_AT).memory + self.shared.memory

    @property
    def table_memory(self) -> int:
        """The bytes of memory that are not those of entries."""
        return self._unused_memory() + sum(store.table_memory() for store in self._stores.values())

    @property
    def stored(self) -> int:
        """The bytes that all entries take in a snapshot."""
        return sum(store.stored for store in self._stores.values())

    def weighed(self) -> int:
        """Recompute `memory`, from all entries."""
        return self._unused_memory() + sum(store.weighed() for store in self._stores.values())

    def _unused_memory(self) -> int:
        return (STORES_MAX - len(self._stores)) * SLOT_BYTES * SLOTS_OF_STORE_MIN

    def count_versions(self) -> None:
        """Count the versions of keys from now on.

        Replicas that began with snapshots of an earlier program do not know which values changed keys before. So all
        those keys have the same version.
        """
        self.shared.stamp = self.shared.stamp or max(self.shared.epoch, 1)

    def leap(self, epoch: int) -> None:
        """Skip to at least that epoch, because the cell continues from older files after it has lost data.

        Lost versions must not be reused: see `codec/stamps.py`.
        """
        if epoch > self.shared.epoch:
            record = self.shared.cluster.record  # versions from another cell may have made most of this leap
            skipped = epoch - max(self.shared.epoch, min(record.epoch, epoch))
            if self.shared.stamp and self.level >= LEVEL_STAMPS:
                self.shared.stamp = stamp_at(epoch, self.shared.stamp, skipped)
            elif self.shared.stamp:
                self.shared.stamp += STAMPS_LOST + skipped
            self.shared.epoch = epoch
            if self.shared.cluster.map:  # it may have given slots away since
                self.store_record(Record(record.steps + 1, 0, record.epoch, PHASE_SWEEPING, 1))
            self.end_history()  # its cursors may stand for changes that are lost

    def end_history(self) -> None:
        """Keep no changes for FPL.CHANGES any more, and make all its cursors invalid."""
        if self.shared.feed.history:
            self.shared.feed.keep(0)
            self.of(USERS_AT).delete(HISTORY_KEY)

    def store_lag(self, lag_ms: int) -> None:
        """Replace the bound of the log time's lag."""
        if lag_ms:
            self.of(USERS_AT).put(LAG_KEY, lag_ms.to_bytes(8, "little"), 0)
        elif self.shared.lag_ms:
            self.of(USERS_AT).delete(LAG_KEY)
        self.shared.lag_ms = lag_ms

    def note_position(self) -> None:
        self.shared.is_time_held = self.of(USERS_AT).peek(POSITION_KEY) is not None

    def store_record(self, record: Record) -> None:
        self.of(USERS_AT).put(RECORD_KEY, _CLUSTER.pack(*record), 0)
        self.shared.cluster.record, self.shared.cluster.has_news = record, True

    def _read_cluster(self) -> None:
        cluster, store = self.shared.cluster, self.of(USERS_AT)
        record, map = store.string(RECORD_KEY) or b"", store.string(MAP_KEY) or b""
        cluster.record = Record(*_CLUSTER.unpack(record)) if len(record) == _CLUSTER.size else Record()
        cluster.map = map if len(map) >= SLOTS_OF_CLUSTER else b""
        cluster.arrivals = store.string(ARRIVALS_KEY) or b""

    def having(self, key: bytes) -> set[int]:
        """Return the databases that have this key."""
        return {number for number, store in self._used() if number < DATABASES_MAX and store.peek(key) is not None}

    def end_journals(self) -> None:
        """Let all calls of KEYS begin again."""
        for store in self._stores.values():
            store.journal = None

    def flush(self, store: Store) -> None:
        """Remove the keys of one database."""
        if self.shared.feed.is_on:
            self.shared.feed.add(EVENT_FLUSHDB, store.number)
        store.clear()

    def clear(self) -> None:
        """Remove the keys of all databases, but no sessions or users."""
        if self.shared.feed.is_on:
            self.shared.feed.add(EVENT_FLUSHALL, 0)
        for number, store in self._used():
            if number < DATABASES_MAX:
                store.clear()

    def swap(self, one: int, other: int) -> None:
        """Swap two databases."""
        self._stores[one], self._stores[other] = self.of(other), self.of(one)
        for number in (one, other) if one != other else ():
            if self.shared.feed.is_on:
                self.shared.feed.add(EVENT_SWAPDB, number)
            self._stores[number].number = number
            self.shared.created.swap(number, self.shared.stamp)

    def expire(self, time_ms: int) -> int:
        """Begin a log entry that takes effect at `time_ms`: hide the expired keys, and remove the first of them.

        Return how many it has hidden.
        """
        time_ms = max(self.shared.time_ms, time_ms)
        stores = [store for _, store in self._used() if 0 < store.next_deadline <= time_ms]
        hidden = sum(store.newly_expired(time_ms) for store in stores)
        self.shared.time_ms = time_ms
        left = REMOVED_KEYS, REMOVED_BYTES
        for store in stores:
            left = store.remove_expired(*left)
        return hidden

    def expire_fields(self) -> None:
        # Ends a log entry: removes the first hidden fields. That takes versions, so it must not come before the
        # operations, which the master may have run on its copies.
        fields = most = REMOVED_FIELDS + self.shared.timed_fields
        room, self.shared.timed_fields = REMOVED_BYTES, 0
        time_ms, self.shared.time_ms = self.shared.time_ms, self.shared.cluster.removable_ms(self.shared.time_ms)
        for _, store in self._used() if any(store.by_field for store in self._stores.values()) else ():
            fields, room = store.remove_expired_fields(fields, room)
        self.shared.time_ms = time_ms
        for _, store in self._used() if self.shared.cluster.holds_expired() else ():
            fields, room = store.remove_own_fields(fields, room)
        self.handled += HANDLED_CHANGE * (most - fields)

    def is_untidy(self) -> bool:
        """Return whether there are slots to move or to free."""
        return self.shared.garbage > 0 or any(store.old_slots for store in self._stores.values())

    def tidy(self) -> None:
        """Move and free some slots. Each turn does this, so that the work ends soon, even without writes."""
        self.shared.sweep(TIDIED_SLOTS)
        left = TIDIED_SLOTS
        for _, store in self._used():
            left -= store.move(left)

    # --- snapshots
    def begin_snapshot(self) -> bool:
        """Begin a snapshot of the present state; return False if there is one."""
        if self.shared.snapshot is not None:
            return False
        keys = [self._stores[number].all_keys if number in self._stores else 0 for number in range(DATABASES_MAX)]
        self.shared.snapshot = Snapshot(
            state_encode(self.shared.stamp, keys) + self.shared.created.encode(),
            [entry for number, store in self._used() for entry in store.taken(number)], self.shared.memory)
        return True

    def begin_export(self, export: Export) -> bool:
        if self.shared.snapshot is not None:
            return False
        stores = [(number, store) for number, store in self._used() if number < DATABASES_MAX]
        entries = [entry for number, store in stores for entry in store.taken(number, export.has)]
        searched = [number for number, store in stores if store.all_keys]
        self.shared.snapshot = Snapshot(b"", entries, self.shared.memory, searched)
        return True

    def is_copying(self) -> bool:
        """Return whether the snapshot in progress is that of an export."""
        return self.shared.cluster.export is not None and self.shared.cluster.export.is_copying

    def has_due_fields(self, time_ms: int) -> bool:
        return any(0 < store.next_field <= time_ms for store in self._stores.values())

    def frees_soon(self) -> bool:
        """Return whether there are expired keys or fields that the next log entries remove."""
        return 0 < self.next_deadline <= self.shared.cluster.removable_ms(self.shared.time_ms)

    def step_snapshot(self) -> Step:
        """See `Snapshot.step`. A snapshot that meets memory corruption is abandoned."""
        assert self.shared.snapshot is not None
        step = self.shared.snapshot.step()
        self.shared.garbage += self.shared.snapshot.release_slots(is_over=False)
        return Step(SNAPSHOT_GIVEN_UP) if self.shared.fault else step

    def kept_percent(self, allowed: int = INSTANCE_MAX) -> int:
        """See `Snapshot.kept_percent`; 0 without a snapshot."""
        return 0 if self.shared.snapshot is None or self.is_copying() else self.shared.snapshot.kept_percent(allowed)

    def end_snapshot(self) -> None:
        """End the snapshot, complete or not."""
        if self.shared.snapshot is not None:
            self.shared.garbage += self.shared.snapshot.release_slots(is_over=True)
        self.shared.snapshot = None

    def load(self, section: int, version: int, database: int, count: int, chunk: bytes) -> bool:
        """Load a chunk of a snapshot; return False if it is invalid. SECTION_END says that none follows."""
        try:
            if section == SECTION_STATE:
                self._load_state(chunk)
            elif section == SECTION_ENTRIES and database < STORES_MAX:
                self.of(database).load(chunk, count, version)
                self.note_position()
                if database == USERS_AT:
                    self._read_cluster()
                    self.shared.offset_ms = offset_decode(self.of(USERS_AT).string(OFFSET_KEY))
                    self.shared.lag_ms = max(0, offset_decode(self.of(USERS_AT).string(LAG_KEY)))
                if database == USERS_AT and (history := self.of(USERS_AT).get(HISTORY_KEY)):
                    self.shared.feed.resume(int.from_bytes(history[:8], "little"))
            else:
                return section == SECTION_END and self.shared.loading.is_complete
        except ValueError:
            return False
        return True

    def _load_state(self, chunk: bytes) -> None:
        if self.all_keys:
            raise ValueError("the state comes after keys")
        self.shared.stamp, keys = state_decode(chunk)
        self.shared.created.load(chunk[STATE_BYTES + 8 * DATABASES_MAX :])
        for number, count in enumerate(keys):
            if count:
                self.of(number).reserve(count)
