"""The store of one database: keys, values and deadlines, with a checksum over them that each write updates.

A replica does nothing else while it applies a log entry, so no step may take long, however many keys there are:

* The table doubles when two thirds of its slots are in use. Its old slots move gradually, `MOVED_SLOTS` with each new
  key, so that all have moved before it grows again.
* A cleared table is freed gradually, too: `SWEPT_SLOTS` with each new key, `FLUSHED_SLOTS` with each flush. A new
  key brings at most four and a half slots, just after growth, so cleared slots do not accumulate. The removal of the
  last key clears the table as well.
* A table that is nearly empty shrinks in the same way, and moves `SPARSE_MOVED` slots with each key that comes or goes.
  So all have moved before it grows or shrinks again, and its size depends only on these keys.
* Keys that have expired at the log time are *hidden* at once: no operation finds or counts them. They are removed in
  parts, in the order of deadlines, hashes and keys: some with each log entry and some with each write. The
  checksum depends on which keys were removed, so every replica must remove them at the same log positions.

Each entry has a checksum, which is compared when it is used: memory can be corrupted (PML 6.2). Then `Shared.fault` is
set, and the replica must exit before it sends another reply. The sorted deadlines are frozen from then on, because they
may lack that of the entry.

Moving and freeing slots changes nothing that a client sees except for the time it takes. So this work also goes on
between log entries (`Databases.tidy`). Here a dictionary replaces the tables, and the work is only counted (table.py);
the compiled core does it.

A value is a string or a collection (collection.py). `get` and `whole` raise WrongType for a collection, so no command
on strings can forget that check; `find` returns an entry of any type.

Each change also counts the memory that the store needs: that of the compiled core, in both. Cleared tables do not
count, nor the previous one of a table that shrinks, since they are soon freed.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator
from typing import NamedTuple

from xxhash import xxh64_intdigest

from ...codec import fields as timed_fields
from ...codec.chunks import StoredEntry, entries_of
from ...codec.collection import Collection, is_large, is_sound
from ...codec.pieces import add_piece
from ...spec.collections import TYPE_HASH, TYPE_STREAM
from ...spec.events import EVENT_DEL, EVENT_EXPIRE, EVENT_EXPIRED, EVENT_HEXPIRED, EVENT_NEW, EVENT_PERSIST
from ...spec.formats import FAULT_DEADLINE, FAULT_SUM, FAULT_VALUE, FORM_COLLECTION
from ...spec.limits import (
    CHECKED_BYTES,
    DATABASES_MAX,
    DUE_BYTES,
    MOVED_SLOTS,
    REMOVED_BYTES,
    REMOVED_FIELDS,
    REMOVED_KEYS_EACH,
    SLOTS_OF_STORE_MIN,
    SWEPT_SLOTS,
)
from ...spec.operations import EDITED_BYTES, FORM_SET, PIECE_BYTES, SCAN_COUNT_BITS
from .entry import (
    Entry,
    Trees,
    WrongType,
    changed_bit,
    collection_of,
    entry_digest,
    entry_memory,
    entry_stored,
    entry_sum,
    sealed,
    trees_memory,
    value_digest,
    with_whole,
)
from .expiry import Deadlines, Expiry
from .journal import ABSENT, Journal
from .snapshot import Part, Place, Taken, bits_reversed
from .table import Shared, Tables

Rank = tuple[int, bytes]
"""A position in the order of a snapshot: the hash with its bits reversed, and the key."""

_MASK = (1 << 64) - 1


def _trees_of(c: Collection) -> Trees:
    return Trees(c, _due=timed_fields.first_deadline(c))


def _due(entry: Entry | None) -> int:
    return entry.trees._due if entry and entry.trees else 0


def _key_deadline(entry: Entry) -> int:
    # That of the entry itself may be the deadline of its last field.
    return timed_fields.key_deadline(entry.trees.collection) if entry.trees and entry.trees._due else entry.deadline


class Store(Tables):
    """Keys and values (bytes) with deadlines (wall clock, ms). Keys expire only in `Databases.expire`."""

    def __init__(self, shared: Shared, seed: int, number: int) -> None:
        super().__init__(shared, number)
        self.seed = seed
        self._taken = 0  # its number when the snapshot in progress began
        self._part: Part | None = None  # its part of that snapshot, until it is cleared
        self.journal: Journal | None = None  # for the calls of KEYS in progress; without it they begin again
        self._begin()

    def _begin(self) -> None:
        self.entries: dict[bytes, Entry] = {}
        self._order: list[Rank] | None = None  # see `in_order`
        self.expiry = Deadlines()
        self.by_field: list[tuple[int, bytes]] = []  # the first deadline of each hash that has some, and its key
        self.stored = 0  # bytes that the entries take in a snapshot
        self.longest = 0  # bytes of the longest key so far
        self.state_sum = 0  # sum mod 2^64 over all entries, hidden ones included, in any order
        self.excess = 0  # the sum of `Entry.excess`

    @property
    def all_keys(self) -> int:
        """The number of keys, with hidden ones."""
        return len(self.entries)

    @property
    def size(self) -> int:
        """The number of keys, without hidden ones."""
        return len(self.entries) - self.expiry.count(self.shared.time_ms)

    @property
    def expiring(self) -> int:
        """The number of keys with a deadline, without hidden ones."""
        return len(self.expiry) - self.expiry.count(self.shared.time_ms)

    @property
    def next_deadline(self) -> int:
        """The earliest deadline, or 0 without one; at most the log time while there are hidden keys."""
        first = self.expiry.first()
        return first.deadline if first else 0

    @property
    def next_field(self) -> int:
        # The earliest deadline of a field, or 0.
        return self.by_field[0][0] if self.by_field else 0

    def table_memory(self) -> int:
        """Return the bytes of the tables and of the deadlines in order."""
        return self._slot_memory() + DUE_BYTES * len(self.expiry)

    def weighed(self) -> int:
        """Recompute `memory`, from all entries."""
        return self.table_memory() + sum(entry_memory(key, entry) for key, entry in self.entries.items())

    def memory_of(self, key: bytes) -> int:
        """Return the bytes of memory that an existing key takes."""
        return entry_memory(key, self.entries[key])

    def in_order(self) -> list[Rank]:
        """Return all keys in the order of a snapshot, with hidden ones. They are sorted once, which takes long."""
        if self._order is None:
            self._order = sorted(map(self.rank, self.entries))
        return self._order

    def choose(self) -> int:
        """Return a pseudo-random number of 64 bits, the same one in both cores."""
        self.shared.choices += 1
        return xxh64_intdigest(self.shared.choices.to_bytes(8, "little"), self.seed)

    def newly_expired(self, time_ms: int) -> int:
        """Return the number of keys that have expired at `time_ms`, without hidden ones."""
        log_time = self.shared.time_ms
        return self.expiry.count(max(time_ms, log_time)) - self.expiry.count(log_time)

    def peek(self, key: bytes) -> Entry | None:
        """Return the entry that a client sees under this key, without any check."""
        entry = self.entries.get(key)
        return None if entry is None or 0 < entry.deadline <= self.shared.time_ms else entry

    def visible(self, key: bytes) -> Entry | None:
        """Return the same, after a check of the deadline if that hides the entry."""
        entry = self.peek(key)
        if entry is None and key in self.entries:
            self._verify_deadline(key, self.entries[key])
        return entry

    def find(self, key: bytes) -> Entry | None:
        """Return the same, after a check of all of it unless its value is long."""
        entry = self.visible(key)
        if entry is not None:
            self._verify_short(key, entry)
        return entry

    def get(self, key: bytes) -> bytes | None:
        """Return the value of a key, or None if it does not exist. If it is long, only a part of it may be used."""
        return self.string_of(key, self.find(key))

    def string_of(self, key: bytes, entry: Entry | None) -> bytes | None:
        """Return the same for the result of `find`."""
        if entry is not None and entry.is_collection:
            self.checked(key)
            raise WrongType
        return None if entry is None else entry.value

    def whole(self, key: bytes) -> bytes | None:
        """Return the value of a key to use or change all of it, or None if it does not exist."""
        return self.string_of(key, self.checked(key))

    def string(self, key: bytes) -> bytes | None:
        """Return the same, but None for a key of another type."""
        entry = self.checked(key)
        return None if entry is None or entry.is_collection else entry.value

    def collection(self, key: bytes, *, writes: bool = False) -> Collection | None:
        """Return the collection of an existing key; None for a string, and after memory corruption.

        With `writes` it may be changed, and then `put_collection` or `delete` must follow.
        """
        entry = self.peek(key)
        if entry is None or not entry.is_collection or self.checked(key) is None or self.shared.fault:
            return None
        if writes:
            entry = self._unshare(key, entry)
        if entry.trees:
            self.shared.used[self, key] = entry.trees.collection
        return collection_of(entry)

    def _unshare(self, key: bytes, entry: Entry) -> Entry:
        if entry.trees and entry.trees.is_shared:
            entry = self.entries[key] = entry._replace(trees=Trees(entry.trees.collection.share(), _due=_due(entry)))
        return entry

    def peek_collection(self, key: bytes) -> Collection | None:
        """Return the collection of a key for a look at its type and size, outside of any operation."""
        entry = self.checked(key)
        return collection_of(entry) if entry and entry.is_collection and not self.shared.fault else None

    def checked(self, key: bytes) -> Entry | None:
        """Return the entry of a key after a check of all of its value."""
        entry = self.find(key)
        if entry is not None and len(entry.value) > CHECKED_BYTES:
            self.verify(key, entry)
        return entry

    def deadline(self, key: bytes) -> int:
        """Return the deadline of a key, or 0 if it has none or does not exist."""
        entry = self.find(key)
        return 0 if entry is None else _key_deadline(entry)

    def first_field(self, key: bytes) -> int:
        # Returns the earliest deadline of a field of that key, or 0.
        return _due(self.find(key)) if self.by_field else 0

    def form(self, key: bytes) -> int:
        """Return how Redis would have stored the value of an existing key."""
        return self.entries[key].form

    def version(self, key: bytes) -> int:
        """Return a number that differs after each change of the key, 0: there is no such key.

        It is the same on all replicas.
        """
        entry = self.checked(key)
        return 0 if entry is None else max(entry.version, 1)

    def put(self, key: bytes, value: bytes, deadline_ms: int, form: int = FORM_SET, version: int | None = None) -> None:
        """Insert or replace a key, even a hidden one; `deadline_ms` 0 means none.

        Its version is that of the present write, unless one is given.
        """
        if self.shared.feed.is_on:
            self._report_put(key)
        self._put(key, value, deadline_ms, form, version, None)

    def put_copy(self, key: bytes, entry: Entry, version: int | None = None) -> None:
        """Do the same with the value and the deadline of an entry of any store."""
        if self.shared.feed.is_on:
            self._report_put(key)
        if entry.trees:
            entry.trees.is_shared = True
        self._put(key, entry.value, entry.deadline, entry.form, version, entry.trees)

    def put_collection(self, key: bytes, c: Collection, deadline_ms: int, event: int) -> None:
        """Do the same with a collection that no other key has, and report that event."""
        if self.shared.feed.is_on:
            if self._report_replaced(key):
                self.report(key, EVENT_NEW)
            self.report(key, event)
        self.put_settled(key, c, deadline_ms)

    def put_settled(self, key: bytes, c: Collection, of_key: int) -> None:
        deadline = timed_fields.settle(c, of_key)
        self._put(key, c.value(), deadline, FORM_COLLECTION, None, None if c.is_packed else _trees_of(c))

    def report(self, key: bytes, event: int) -> None:
        """Report an event of the present write, after which the key exists."""
        if self.shared.feed.is_on:
            self.shared.feed.add(event, self.number, key, max(self.shared.stamp, 1))

    def _put(
        self, key: bytes, value: bytes, deadline_ms: int, form: int, version: int | None, trees: Trees | None
    ) -> None:
        digest = value_digest(value, self.hash(key))
        if version is None and self.peek(key) is None:
            self.shared.created.create(key, self.number, self.shared.stamp)
        old = self.entries.get(key)
        self._note(key, ABSENT if old is None else old.deadline, deadline_ms)
        if old is None:
            self.longest = max(self.longest, len(key))
            self._insert()
            if self._order is not None:
                insort(self._order, self.rank(key))
        else:
            self._verify_short(key, old)
            self._remove(key, old)
        version = self.shared.stamp if version is None else version
        new = sealed(value, digest, deadline_ms, form, version, trees)
        self._add(key, with_whole(new, xxh64_intdigest(value, self.hash(key))) if len(value) > EDITED_BYTES else new)

    def _report_replaced(self, key: bytes) -> bool:
        # Returns whether the key is new.
        is_new, entry = self.peek(key) is None, self.entries.get(key)
        if not is_new or entry is None:
            return is_new
        self.shared.cluster.expired_ms = entry.deadline
        if _key_deadline(entry) == entry.deadline:
            self.shared.feed.add(EVENT_EXPIRED, self.number, key)
        else:  # it goes with its last field
            self.report(key, EVENT_HEXPIRED)
            self.shared.feed.add(EVENT_DEL, self.number, key)
        self.shared.cluster.expired_ms = 0
        return True

    def _report_put(self, key: bytes) -> None:
        self.shared.feed.written(self.number, key, max(self.shared.stamp, 1), is_new=self._report_replaced(key))

    def set_deadline(self, key: bytes, deadline_ms: int) -> None:
        """Change the deadline of an existing key; 0 removes the deadline."""
        old = self.entries[key]
        self._verify_deadline(key, old)
        if self.shared.feed.is_on:
            event = EVENT_EXPIRE if deadline_ms else EVENT_PERSIST
            self.shared.feed.add(event, self.number, key, max(self.shared.stamp, 1))
        if _due(old):
            if (c := self.collection(key, writes=True)) is not None:
                self.put_settled(key, c, deadline_ms)
            return
        self._note(key, old.deadline, deadline_ms)
        self._remove(key, old, value_stays=True)
        new = sealed(old.value, entry_digest(old), deadline_ms, old.form, self.shared.stamp)
        self._add(key, with_whole(new, old.whole) if len(old.value) > EDITED_BYTES else new._replace(trees=old.trees))

    def delete(self, key: bytes) -> bool:
        """Remove a key; return False if it did not exist. A hidden key stays until its turn to be removed."""
        entry = self.find(key)
        if entry is None:
            return False
        if self.shared.feed.is_on:
            self.shared.feed.deleted(self.number, key)
        self.drop(key, entry)
        return True

    def hash(self, key: bytes) -> int:
        return xxh64_intdigest(key, self.seed)

    def _expiry_of(self, key: bytes, entry: Entry) -> Expiry:
        return Expiry(entry.deadline, self.hash(key), key)

    def _add(self, key: bytes, entry: Entry) -> None:
        self.entries[key] = entry
        self._account(entry_memory(key, entry))
        self.stored += entry_stored(key, entry)
        self.state_sum = (self.state_sum + entry_sum(entry)) & _MASK
        self.excess += entry.excess
        if _due(entry):
            insort(self.by_field, (_due(entry), key))
        if entry.deadline and not self.shared.fault:
            self.expiry.add(self._expiry_of(key, entry))
            self._account(DUE_BYTES)

    def _note(self, key: bytes, before: int, after: int) -> None:
        # Tells the journal of an entry that comes, goes, or gets another deadline.
        if self.journal is not None and self.journal.must_end(self.shared.time_ms, self.memory):
            self.journal = None
        if self.journal is not None and not self.shared.cluster.is_foreign(key):
            self.journal.note(key, before, after)

    def drop(self, key: bytes, entry: Entry) -> None:
        self._note(key, entry.deadline, ABSENT)
        self._remove(key, entry)
        if self._order is not None:
            del self._order[bisect_left(self._order, self.rank(key))]
        if not self.entries:
            self.clear()
        self._after_removal(len(self.entries))

    def _remove(self, key: bytes, entry: Entry, *, value_stays: bool = False) -> None:
        if self.shared.snapshot is not None and self._part is not None:
            place = Place(self._taken, *self.rank(key))
            size = len(key) + len(entry.value) + trees_memory(entry)
            self.shared.snapshot.touch(place, size, value_stays=value_stays)
        del self.entries[key]
        self._account(-entry_memory(key, entry))
        self.stored -= entry_stored(key, entry)
        self.state_sum = (self.state_sum - entry_sum(entry)) & _MASK
        self.excess -= entry.excess
        if _due(entry):
            del self.by_field[bisect_left(self.by_field, (_due(entry), key))]
        if entry.deadline and not self.shared.fault:
            self.expiry.remove(self._expiry_of(key, entry))
            self._account(-DUE_BYTES)

    # --- memory corruption
    def rank(self, key: bytes) -> Rank:
        """Return the position of a key in the order of a snapshot."""
        return bits_reversed(self.hash(key)), key

    def verify(self, key: bytes, entry: Entry) -> None:
        """Record a fault if anything of the entry is not as it was written."""
        hash, digest = self.hash(key), entry_digest(entry)
        if value_digest(entry.value, hash) != digest:
            bit = changed_bit(entry.value, hash, digest)
            if bit < 0:
                self._verify_deadline(key, entry)
            self.shared.blame(FAULT_VALUE, self, key, entry.value, bit)
        if entry.trees and entry.trees.collection.damaged:
            self.shared.blame(FAULT_VALUE, self, key)

    def _verify_short(self, key: bytes, entry: Entry) -> None:
        # Does the same for an entry that is about to be used. If the value is long, only a part of it may be.
        if len(entry.value) <= CHECKED_BYTES:
            self.verify(key, entry)
        else:
            self._verify_deadline(key, entry)

    def _verify_deadline(self, key: bytes, entry: Entry) -> None:
        # Records a fault if the deadline is not among those of the store.
        if entry.deadline and not self.expiry.has(self._expiry_of(key, entry)):
            self.shared.blame(FAULT_DEADLINE, self, key, entry.value)

    def check(self, key: bytes) -> int:
        """Record a fault if anything of an existing entry is wrong; return the length of its value."""
        entry = self.entries[key]
        self.verify(key, entry)
        self._verify_deadline(key, entry)
        return len(entry.value)

    def check_part(self, key: bytes, position: int, room: int) -> tuple[int, int]:
        """Do the same, but for only about `room` bytes of a long value or a large collection.

        Return the position of the next ones, 0 at the end, and the work that this was.
        """
        length = len(self.entries[key].value)
        if length <= EDITED_BYTES:
            self.check(key)
            position, work = self.check_members(key, position, room)
            return position, length + work
        if not position:  # there are no checksums of single pieces here
            self.check(key)
        first = min(position * PIECE_BYTES, length)
        end = min(first + -(-room // PIECE_BYTES) * PIECE_BYTES, length)
        return end // PIECE_BYTES if end < length else 0, end - first

    def check_members(self, key: bytes, position: int, room: int) -> tuple[int, int]:
        """Do the same for the members of a large collection alone."""
        entry = self.entries[key]
        if entry.trees is None or self.shared.fault:
            return 0, 0
        position = entry.trees.collection.verify(position, room)
        self.verify(key, entry)
        return position, room if position else min(room, trees_memory(entry))

    def check_used(self) -> None:
        """See `Shared.check_used`."""
        self.shared.check_used()

    def blame_sum(self) -> None:
        """Record that the entries do not add up to the state checksum."""
        self.shared.blame(FAULT_SUM, self)

    def flip(self, key: bytes, bit: int) -> int:
        """Change a bit of an existing value, or after its end of its checksum; return the deadline: for tests.

        In a large collection an odd number changes a member.
        """
        entry = self.entries[key]
        if entry.trees and entry.trees.collection.count and bit & 1:
            # As in the compiled core, the fault spares copies, but not a snapshot that has yet to write this entry.
            # Unlike there, it reaches the copies too in that case, since they and the snapshot hold one collection.
            snapshot = self.shared.snapshot
            if snapshot is None or self._part is None or Place(self._taken, *self.rank(key)) not in snapshot.old:
                entry = self._unshare(key, entry)
            collection_of(entry).flip(bit >> 1)
            return entry.deadline
        value = bytearray(entry.value)
        bit %= 8 * len(value) + 64
        if bit < 8 * len(value):
            value[bit >> 3] ^= 1 << (bit & 7)
            self.entries[key] = entry._replace(value=bytes(value))
        else:
            self.entries[key] = entry._replace(check=entry.check ^ 1 << bit - 8 * len(value))
        return entry.deadline

    def flip_fact(self, key: bytes, bit: int) -> None:
        """Change a bit of the deadline of an existing key, or of its version if it has none: for tests."""
        entry = self.entries[key]
        if entry.deadline:
            self.entries[key] = entry._replace(deadline=entry.deadline ^ 1 << bit)
        else:
            self.entries[key] = entry._replace(version=entry.version ^ 1 << bit)

    # --- gradual work
    def _insert(self) -> None:
        # Makes room for one more entry.
        shared = self.shared
        shared.added += 1
        shared.swept += shared.sweep(SWEPT_SLOTS)
        self._before_insert(len(self.entries) + 1)
        shared.moved += self.move(MOVED_SLOTS)

    def clear(self) -> None:
        """Remove all keys. `Shared.flush` comes before, so that cleared slots do not accumulate."""
        self.journal = None
        if self.entries or self.old_slots or self.slots > SLOTS_OF_STORE_MIN:
            self.shared.changes += len(self.entries)
            if self.shared.snapshot is not None and self._part is not None:
                self.shared.snapshot.hold(self._part, self.memory)
            self._clear_tables(self._part)
            self._part = None
            self._begin()

    def step(self) -> None:
        """Remove some hidden keys, with each write that may add one with a deadline."""
        self.remove_expired(REMOVED_KEYS_EACH, REMOVED_BYTES)

    def remove_expired(self, keys: int, room: int) -> tuple[int, int]:
        """Remove up to that many hidden keys, until `room` bytes are removed. Return the rest of both."""
        while keys and room > 0 and 0 < self.next_deadline <= self.shared.cluster.removable_ms(self.shared.time_ms):
            first = self.expiry.first()
            assert first is not None
            key = first.key
            entry = self.entries.get(key)
            if entry is None or entry.deadline != first.deadline:
                self.shared.blame(FAULT_DEADLINE, self)
                break
            keys -= 1
            room -= self._drop_expired(key, entry)
        return keys, room

    def _drop_expired(self, key: bytes, entry: Entry) -> int:
        # Returns the bytes of a hidden key and its value.
        if self.shared.feed.is_on:
            self._report_replaced(key)
        if entry.trees and _key_deadline(entry) != entry.deadline:
            self.shared.expired_fields += entry.trees.collection.count
        self.drop(key, entry)
        size = len(key) + len(entry.value)
        self.shared.removed += 1
        self.shared.bytes += size
        return size

    def remove_expired_fields(self, fields: int, room: int) -> tuple[int, int]:
        # Removes up to that many hidden fields, until `room` bytes are removed. Returns the rest of both.
        shared = self.shared
        while fields and room > 0 and 0 < self.next_field <= shared.time_ms and not shared.fault:
            fields, room = self._remove_fields(self.by_field[0][1], fields, room)
        return fields, room

    def remove_own_fields(self, fields: int, room: int) -> tuple[int, int]:
        # Does the same in a cell that loads keys, since WATCH waits for it. The hashes of the move stay at the front
        # of the order, so it looks only at the latest ones.
        shared = self.shared
        end = bisect_left(self.by_field, (shared.time_ms + 1, b""))
        for _, key in reversed(self.by_field[max(end - REMOVED_FIELDS, 0) : end]):
            if fields and room > 0 and not shared.fault and not shared.cluster.is_foreign(key):
                fields, room = self._remove_fields(key, fields, room)
        return fields, room

    def _remove_fields(self, key: bytes, fields: int, room: int) -> tuple[int, int]:
        # Does the same for one hash, or removes it if it is hidden.
        shared = self.shared
        if self.visible(key) is None:
            return fields - 1, room - self._drop_expired(key, self.entries[key])
        if (c := self.collection(key, writes=True)) is not None:
            end = c.total_bytes - room
            while fields and c.total_bytes > end and 0 < timed_fields.first_deadline(c) <= shared.time_ms:
                shared.cluster.expired_ms = timed_fields.first_deadline(c)
                timed_fields.delete(c, timed_fields.at_rank(c, 0)[1])
                fields -= 1
                shared.expired_fields += 1
            room = c.total_bytes - end - len(key)
            shared.stamp += shared.stamp > 0  # this is a write, for WATCH and for snapshots
            self.put_collection(key, c, self.deadline(key), EVENT_HEXPIRED)
            shared.cluster.expired_ms = 0
            shared.check_used()
        return fields, room

    # --- snapshots
    def taken(self, number: int, wanted: Callable[[bytes], bool] | None = None) -> Iterator[Taken]:
        """Yield all entries, or the wanted ones, for a snapshot that begins now, when the database has this number."""
        self._taken = number
        part = self._part = Part(self.entries, self.state_sum, self.verify, self.blame_sum, self.shared.stamp)
        keys = [*filter(wanted, self.entries)] if wanted else [*self.entries]
        if wanted:
            part.narrow(keys)
        for key in keys:
            if (entry := self.entries[key]).trees:
                entry.trees.is_shared = True
            yield Taken(Place(number, *self.rank(key)), entry, part)

    def load(self, chunk: bytes, count: int, version: int) -> None:
        """Add the entries of a chunk of that version. Raises ValueError if it is invalid."""
        for entry in entries_of(chunk, count, version):
            self._load(entry)

    def _load(self, entry: StoredEntry) -> None:
        loading = self.shared.loading
        if entry.form == FORM_COLLECTION and self.number >= DATABASES_MAX:
            raise ValueError("a hidden database has only strings")
        if (c := loading.add(entry)) is not None:
            self._put(*entry, _trees_of(c))
        elif not entry.is_piece:
            self._put(*entry, None)

    # --- keys that move between cells
    def take_moved(self, entry: StoredEntry) -> bool:
        """Add an entry or a piece from another cell; return False if it is invalid. No key may be hidden.

        Each piece goes into the key at once, since this cell's own snapshots must have it.
        """
        key, value = entry.key, entry.value
        if entry.form == FORM_COLLECTION and not entry.is_piece and not is_sound(value):
            return False
        if entry.form != FORM_COLLECTION or not entry.is_piece and not is_large(value):
            self._put(key, value, entry.deadline, entry.form, None, None)
            return True
        kind, old = value[entry.is_piece] if len(value) > 1 else 0, self.entries.get(key)
        if not TYPE_HASH <= kind <= TYPE_STREAM or old and not (old.trees and old.value[0] == kind):
            return False
        if (c := self.collection(key, writes=True) if old else Collection(kind, large=True)) is None:
            return False
        if entry.is_piece:
            is_valid = add_piece(c, entry._replace(key=b""))
        else:  # one whose times were shifted has lost its sum
            is_valid = value in (c.value(), c.value()[:-8] + bytes(8))
        if c.count or kind == TYPE_STREAM:
            self.put_settled(key, c, timed_fields.key_deadline(c) if timed_fields.timed(c) else entry.deadline)
        self.shared.check_used()
        return is_valid and key in self.entries

    def discard(self, key: bytes) -> None:
        """Remove a key if it is there, hidden or not, and report only its expiry."""
        if (left := self.entries.get(key)) is not None:
            self._verify_short(key, left)
            if self.shared.feed.is_on:
                self._report_replaced(key)
            self.drop(key, left)
            self.shared.changes += 1


PLACES = 1 << 64  # in the order
_OWN_KEYS, ALL_KEYS, FOREIGN_KEYS = range(3)  # which ones `scan` lists; only the last has hidden ones


class Listed(NamedTuple):
    """The result of `scan`."""

    next: int  # the position where the next key may be; 0: this is the end
    keys: list[bytes]


def scan(store: Store, first: int, count: int, bytes_max: float, slots: int, which: int = _OWN_KEYS) -> Listed:
    """Return visible keys from a position on.

    These are up to `count` keys in that many homes, and no more once they have `bytes_max` bytes. Keys that share the
    visible part of a cursor stay together.
    """
    width = PLACES // store.slots  # of a home
    end = min((first // width + slots) * width, PLACES)
    keys: list[bytes] = []
    size, last = 0, -1
    order = store.in_order()
    for at in range(bisect_left(order, (first, b"")), len(order)):
        place, key = order[at]
        if place >= end:
            break
        if which != ALL_KEYS and store.shared.cluster.is_foreign(key) != (which == FOREIGN_KEYS):
            continue
        if which != FOREIGN_KEYS and store.visible(key) is None:
            continue
        cursor = place >> SCAN_COUNT_BITS
        if (len(keys) >= count or size >= bytes_max) and cursor != last:
            return Listed(cursor << SCAN_COUNT_BITS, keys)
        keys.append(key)
        size += len(key)
        last = cursor
    return Listed(end % PLACES, keys)
