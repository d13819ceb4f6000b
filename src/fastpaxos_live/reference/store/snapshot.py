"""A snapshot of all databases: their entries as they were when it began, in chunks (PML 5.5).

The databases come by their numbers, and the entries of each in the order of their hashes with the bits reversed, which
does not depend on the size of a table. The compiled core visits its tables step by step, and keeps entries that
change meanwhile; here there is a copy of everything, and that memory is only counted. An entry that did not change is
read from the store, though: the snapshot must find what its memory has become.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from struct import Struct

from ...spec.formats import (
    ENTRIES_VERSION,
    ENTRY_BYTES,
    ENTRY_BYTES_1,
    ENTRY_FORM_AT,
    SECTION_ENTRIES,
    SECTION_STATE,
    SNAPSHOT_LAST,
    SNAPSHOT_MORE,
    EntryRecord,
    StateRecord,
    packing,
)
from ...spec.limits import (
    DATABASES_MAX,
    ENTRY_LARGE,
    SNAPSHOT_CHUNK_BYTES,
    SNAPSHOT_KEPT_BYTES_MAX,
    SNAPSHOT_KEPT_ENTRY,
    SNAPSHOT_KEPT_PART,
)
from .fault import Entry, entry_sum

Place = tuple[int, int, bytes]
"""Where an entry comes: its database, the hash of its key with the bits reversed, and the key."""

Taken = tuple[Place, Entry, "Part"]
"""An entry: its place, a copy of it, and the part of the snapshot to which it belongs."""

_RECORD = packing(EntryRecord)
_STATE = Struct(packing(StateRecord).format + f"{DATABASES_MAX}Q")


def bits_reversed(hash: int) -> int:
    """Return a hash with its bits in the opposite order."""
    return int(f"{hash:064b}"[::-1], 2)


class Part:
    """A store's part of a snapshot. It checks entries when they are written, so that no fault gets into the file."""

    def __init__(
        self, entries: dict[bytes, Entry], sum: int, compare: Callable[[bytes, Entry], None], blame: Callable[[], None]
    ) -> None:
        """Begin with these entries of the store, and the sum over them.

        `compare` looks for a fault in an entry, and `blame` notes one in the sum.
        """
        self._entries = entries  # as they are in memory; a store that is cleared begins others
        self.left = len(entries)  # still to be written, ...
        self._sum = sum  # ... and the sum over them
        self._compare = compare
        self._blame = blame

    def now(self, key: bytes) -> Entry:
        """Return an entry that has not changed since."""
        return self._entries[key]

    def take(self, key: bytes, entry: Entry) -> None:
        """Check an entry, which is written now."""
        self._compare(key, entry)
        self.left -= 1
        self._sum = (self._sum - entry_sum(entry)) % (1 << 64)
        if not self.left and self._sum:
            self._blame()


class Snapshot:
    """A snapshot under way."""

    def __init__(self, state: bytes, entries: Iterable[Taken], memory: int) -> None:
        """Begin with the first chunk, and with the entries of all databases in any order, which take that memory."""
        self._state = state
        self._rest = deque(sorted(entries))
        self._old = {place for place, *_ in self._rest}  # entries that have not changed since
        self._borrowed: set[Place] = set()  # large entries whose values have not, unlike their deadlines
        self._kept: dict[Place, int] = {}  # bytes that count for entries that have changed and are still to be written
        self._kept_bytes = 0  # their sum, and the memory of cleared stores
        self._kept_max = max(SNAPSHOT_KEPT_BYTES_MAX, memory // SNAPSHOT_KEPT_PART)

    def touch(self, place: Place, size: int, *, value_stays: bool = False) -> None:
        """Note that an entry changes that had that many bytes. A large value that stays needs no memory."""
        if place not in self._old and place not in self._borrowed:
            return
        self._old.discard(place)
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

    def kept_percent(self) -> int:
        """Return the memory that it holds, in percent of the most that it may."""
        return 100 * self._kept_bytes // self._kept_max

    def step(self) -> tuple[int, int, int, int, bytes]:
        """Return what the step reports, and the next chunk: section, database, number of entries, and bytes."""
        if self._state:
            chunk, self._state = (SECTION_STATE, 0, 0, self._state), b""
        else:
            chunk = self._entries()
        return SNAPSHOT_MORE if self._rest else SNAPSHOT_LAST, *chunk

    def _entries(self) -> tuple[int, int, int, bytes]:
        database = self._rest[0][0][0]
        chunk, count = bytearray(), 0
        while self._rest and self._rest[0][0][0] == database and len(chunk) < SNAPSHOT_CHUNK_BYTES:
            place, entry, part = self._rest.popleft()
            key = place[2]
            if place in self._old:
                entry = part.now(key)
            part.take(key, entry)
            changed = entry.form << ENTRY_FORM_AT | entry.version
            chunk += _RECORD.pack(len(key), len(entry.value), entry.deadline, changed) + key + entry.value
            count += 1
            self._old.discard(place)
            self._borrowed.discard(place)
            self._kept_bytes -= self._kept.pop(place, 0)
        return SECTION_ENTRIES, database, count, bytes(chunk)


def state_encode(stamp: int, keys: list[int]) -> bytes:
    """Return how a snapshot begins; `keys` has the number of keys of each database, and may be shorter."""
    return _STATE.pack(stamp, *keys, *[0] * (DATABASES_MAX - len(keys)))


def state_decode(chunk: bytes) -> tuple[int, list[int]]:
    """Return the stamp and the number of keys of each database. Raises ValueError if the chunk is too short."""
    if len(chunk) < _STATE.size:
        raise ValueError("a snapshot's state is too short")
    stamp, *keys = _STATE.unpack_from(chunk)
    return stamp, keys


def entries_of(
    chunk: bytes, count: int, version: int = ENTRIES_VERSION
) -> Iterator[tuple[bytes, bytes, int, int, int]]:
    """Yield key, value, deadline (ms), form and version of each entry. `version` is that of the section.

    Raises ValueError if that many do not fill the chunk.
    """
    head = ENTRY_BYTES_1 if version == 1 else ENTRY_BYTES
    at = 0
    for _ in range(count):
        fields = chunk[at : at + head]
        if len(fields) < head:
            break
        key_size, value_size, deadline, changed = _RECORD.unpack(fields.ljust(ENTRY_BYTES, b"\0"))
        at += head + key_size + value_size
        if at > len(chunk):
            break
        key, value = chunk[at - value_size - key_size : at - value_size], chunk[at - value_size : at]
        yield key, value, deadline, changed >> ENTRY_FORM_AT, changed & (1 << ENTRY_FORM_AT) - 1
    else:
        if at == len(chunk):
            return
    raise ValueError("the entries do not fill their chunk")
