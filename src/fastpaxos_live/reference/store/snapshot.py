"""A snapshot of all databases: their entries as they were when it began, in chunks (PML 5.5).

The databases come by their numbers, and the entries of each in the order of their hashes with the bits reversed, which
does not depend on the size of a table. The compiled core visits its tables step by step, and keeps entries that
change meanwhile; here there is a copy of everything, and that memory is only counted. An entry that did not change is
read from the store, though: the snapshot must find what its memory has become.

The members of a large collection come in pieces, which end where a chunk does, and then comes its key with the head.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from ...codec.chunks import entry_encode, piece_encode
from ...codec.pieces import raw_records
from ...spec.formats import SECTION_ENTRIES, SECTION_STATE, SNAPSHOT_LAST, SNAPSHOT_MORE
from ...spec.limits import (
    ENTRY_LARGE,
    INSTANCE_MAX,
    SNAPSHOT_CHUNK_BYTES,
    SNAPSHOT_KEPT_BYTES_MAX,
    SNAPSHOT_KEPT_ENTRY,
    SNAPSHOT_KEPT_PART,
)
from .entry import Entry, entry_sum


class Place(NamedTuple):
    """The position of an entry in a snapshot."""

    database: int
    hash: int  # of the key, with the bits reversed
    key: bytes


class Taken(NamedTuple):
    """An entry as it was when the snapshot began."""

    place: Place
    entry: Entry
    part: Part


class Step(NamedTuple):
    """The result of a step of a snapshot, with the chunk that it has completed."""

    state: int  # SNAPSHOT_MORE, SNAPSHOT_LAST or SNAPSHOT_GIVEN_UP
    section: int = 0
    database: int = 0
    entries: int = 0
    data: bytes = b""


def bits_reversed(hash: int) -> int:
    """Return a hash with its bits in the opposite order."""
    return int(f"{hash:064b}"[::-1], 2)


class Part:
    """A store's part of a snapshot. It checks entries when they are written, so that no fault gets into the file."""

    def __init__(
        self, entries: dict[bytes, Entry], sum: int, verify: Callable[[bytes, Entry], None], blame: Callable[[], None],
        stamp: int = 0,
    ) -> None:
        """Begin with these entries of the store, and the sum over them.

        `verify` looks for a fault in an entry, and `blame` notes one in the sum. `stamp` is the highest version.
        """
        self._entries = entries  # as they are in memory; a store that is cleared begins others
        self.left = len(entries)  # entries still to be written
        self._sum = sum  # the sum over those entries
        self._verify = verify
        self._blame = blame
        self._stamp = stamp

    def narrow(self, keys: list[bytes]) -> None:
        self.left, self._sum = len(keys), sum(entry_sum(self._entries[key]) for key in keys) % (1 << 64)

    def now(self, key: bytes) -> Entry:
        """Return an entry that has not changed since."""
        return self._entries[key]

    def check(self, key: bytes, entry: Entry) -> None:
        """Check an entry, and those of its members that were read."""
        self._verify(key, entry)

    def take(self, key: bytes, entry: Entry) -> None:
        """Check an entry, which is written now."""
        # The compiled core passes over a version that a fault has raised, as over a new key: only the sum shows it.
        if not 0 < self._stamp < entry.version:
            self.check(key, entry)
            self._sum = (self._sum - entry_sum(entry)) % (1 << 64)
        self.left -= 1
        if not self.left and self._sum:
            self._blame()


class Snapshot:
    """A snapshot in progress."""

    def __init__(self, state: bytes, entries: Iterable[Taken], memory: int, searched: Iterable[int] = ()) -> None:
        """Begin with the first chunk, and with the entries of all databases in any order, which take that memory.

        Each of the `searched` databases takes a step even if it has no such entry, as in the compiled core.
        """
        self._state = state
        self._names_pieces = not state  # it is for another cell
        self._rest = deque(sorted(entries))
        self._databases = deque(sorted({*searched, *(taken.place.database for taken in self._rest)}))  # unfinished
        self._records: Iterator[tuple[int, bytes, bytes]] | None = None  # left of the first one, once it is begun
        self.old = {taken.place for taken in self._rest}  # entries that have not changed since
        self._borrowed: set[Place] = set()  # large entries whose values have not, unlike their deadlines
        self._kept: dict[Place, int] = {}  # bytes that count for entries that have changed and are still to be written
        self._kept_bytes = 0  # their sum, and the memory of cleared stores
        self._slots: dict[Part, int] = {}  # of cleared tables that it still reads
        self._kept_max = max(SNAPSHOT_KEPT_BYTES_MAX, memory // SNAPSHOT_KEPT_PART)

    def touch(self, place: Place, size: int, *, value_stays: bool = False) -> None:
        """Note that an entry changes that had that many bytes. A large value that stays needs no memory."""
        if place not in self.old and place not in self._borrowed:
            return
        self.old.discard(place)
        if value_stays and size >= ENTRY_LARGE:
            self._borrowed.add(place)
            size = 0
        else:
            self._borrowed.discard(place)
        self._kept_bytes += size + SNAPSHOT_KEPT_ENTRY - self._kept.get(place, 0)
        self._kept[place] = size + SNAPSHOT_KEPT_ENTRY

    def hold(self, part: Part, memory: int) -> None:
        """Note that a store is cleared. Its memory stays until all of its entries are written."""
        if part.left:
            self._kept_bytes += memory

    def _is_unfinished(self, part: Part) -> bool:
        return part.left > 0 or bool(self._rest) and self._rest[0].part is part

    def holds_slots(self, part: Part, slots: int) -> bool:
        if self._is_unfinished(part):
            self._slots[part] = slots
        return part in self._slots

    def release_slots(self, *, is_over: bool) -> int:
        return sum(self._slots.pop(part) for part in [*self._slots] if is_over or not self._is_unfinished(part))

    @property
    def kept_bytes(self) -> int:
        """The memory that it holds. A large collection that has changed counts whole, since there are no nodes here."""
        return self._kept_bytes

    def kept_percent(self, allowed: int = INSTANCE_MAX) -> int:
        """Return the memory that it holds, in percent of its budget, or of `allowed` if that is less."""
        return 100 * self._kept_bytes // min(self._kept_max, allowed)

    def step(self) -> Step:
        """Return the next chunk."""
        if self._state:
            state, self._state = self._state, b""
            return Step(SNAPSHOT_MORE if self._rest else SNAPSHOT_LAST, SECTION_STATE, data=state)
        if not self._databases:
            return Step(SNAPSHOT_LAST)
        database = self._databases[0]
        chunk, count = bytearray(), 0
        while self._rest and self._rest[0].place.database == database and len(chunk) < SNAPSHOT_CHUNK_BYTES:
            if self._records is None:
                self._take()
            assert self._records is not None
            place, entry, part = self._rest[0]
            key = place.key
            room = SNAPSHOT_CHUNK_BYTES - len(chunk)
            of = key if self._names_pieces else b""
            if entry.trees and (piece := piece_encode(entry.trees.collection.type, self._records, room, of)):
                chunk += piece
                part.check(key, entry)
                continue
            self._rest.popleft()
            self._records = None
            chunk += entry_encode(key, entry.value, entry.deadline, entry.form, entry.version)
            count += 1
            self.old.discard(place)
            self._borrowed.discard(place)
            self._kept_bytes -= self._kept.pop(place, 0)
        if not self._rest or self._rest[0].place.database != database:
            self._databases.popleft()
        return Step(SNAPSHOT_MORE if self._databases else SNAPSHOT_LAST, SECTION_ENTRIES, database, count, bytes(chunk))

    def _take(self) -> None:
        place, entry, part = self._rest[0]
        if place in self.old:
            entry = part.now(place.key)
        part.take(place.key, entry)
        self._rest[0] = Taken(place, entry, part)
        if entry.trees:
            entry.trees.is_shared = True
        self._records = raw_records(entry.trees.collection) if entry.trees else iter(())
