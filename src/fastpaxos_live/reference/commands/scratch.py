"""Scratch databases: the real ones as they will be after some writes that are not in the log yet.

A key is copied in when a write first names it. From then on only the copy counts, also after it is deleted. The
operations run as they will when they are applied, at the same time and with the same versions. The copy of a large
collection shares its trees, and that of a long string which is about to be replaced has no value. Of one that is
changed in place the compiled core copies only some pieces, and this one counts the same cost.

A read of keys without copies runs on the store. FLUSHDB detaches a scratch database from the real one, and SWAPDB swaps
their origins. Partial copies are for strings of more than 16 KiB, in pieces of 4 KiB; a command that may use or move
all of the value completes the copy first.
"""

from collections.abc import Iterator
from itertools import accumulate

from ...codec.ops import op_code, op_database, op_decode, part_keys
from ...spec import operations as spec
from ...spec.collections import TYPE_STRING
from ...spec.limits import CHECKED_BYTES, DATABASES_MAX, PARTIAL_BYTES, SCRIPTS_AT, SESSIONS_AT, STORES_MAX, USERS_AT
from ...spec.types.sort import OP_SORT
from ..store.databases import POSITION_KEY, Databases
from ..store.entry import Entry, type_of
from ..store.store import Store
from .apply import run
from .rehash import Changes, may_shorten


class Scratch:
    """The copies, and where the other keys are."""

    def __init__(self, real: Databases, seed: int) -> None:
        self.real, self.copies = real, Databases(seed)
        self.copies.beneath = self.store_with
        self.begin(0)

    def begin(self, time_ms: int) -> None:
        """Drop all copies. The next writes take effect at `time_ms`, and follow the last applied one."""
        shared, real = self.copies.shared, self.real.shared
        for number in range(STORES_MAX):
            self.copies.of(number).clear()
        shared.sweep(shared.garbage)
        shared.time_ms, shared.epoch, shared.least_ms, shared.stamp = time_ms, real.epoch, real.least_ms, real.stamp
        self.copies.level, shared.offset_ms = self.real.level, real.offset_ms
        self.seen: list[set[bytes]] = [set() for _ in range(STORES_MAX)]  # by database: the keys that were named
        self.origins = list(range(STORES_MAX))  # by database: the real one with its other keys; -1: it was flushed
        self._replaced = [0] * STORES_MAX  # by real database: its bytes that were copied or flushed
        self.gained = [0] * STORES_MAX  # by real database: the keys that were added, less the removed ones
        self.peaks = [0] * STORES_MAX  # the highest values of these, which decide whether a table grows
        self._others = real.memory - shared.memory  # what `memory` adds to that of the copies
        self.copied = 0  # bytes of values that are in both
        self._partial: dict[tuple[int, bytes], int] = {}  # by database and key: the cost of completing a copy
        self.changes = Changes()  # for the meter

    def memory(self) -> int:
        """Return about the memory that the real databases need after the writes so far."""
        return max(self._others + self.copies.shared.memory, 0)

    def _replace(self, database: int, size: int) -> None:
        # So many more bytes of the real database beneath this one don't count.
        self._replaced[self.origins[database]] += size
        self._others -= size

    def prepare(self, operation: bytes, room: int) -> int:
        """Copy the keys of an operation without parts, or of a session's record. Return the cost; stop above `room`.

        The log time of the real databases must be that of `begin`.
        """
        total = 0
        for total in accumulate(self.copy_keys(operation)):
            if total > room:
                break
        return total

    def copy_keys(self, operation: bytes) -> Iterator[int]:
        """Do that key by key, and yield the cost of each."""
        opcode, flags, arg, items = op = op_decode(operation, 0)
        if opcode == spec.OP_SESSION:
            yield self._copy(SESSIONS_AT, items[0][0])
            return
        if opcode == spec.OP_FOLLOW:
            yield self._copy(USERS_AT, POSITION_KEY)
        replaces = opcode in spec.REPLACES and not flags & (spec.FLAG_NX | spec.FLAG_GET)
        is_piecewise = opcode in spec.PIECEWISE or not may_shorten(op)
        while self._partial and (opcode in spec.ON_OTHER_KEYS or opcode in spec.EMPTIES):
            yield self._partial.popitem()[1]
        for key, _ in items if part_keys(operation) else ():
            cost = self._copy(op_database(operation, 0), key, replaces, is_piecewise)
            yield cost + (self._copy(arg, key) if opcode in spec.TO_DATABASE else 0)

    def is_untouched(self, read: bytes) -> bool:
        """Return whether a read without parts finds the same in the real databases."""
        opcode, _, _, items = op_decode(read, 0)
        database = op_database(read, 0)
        if opcode in spec.KEYLESS or opcode in spec.ON_OTHER_KEYS or self.origins[database] != database:
            return False
        if opcode == OP_SORT:  # as in Redis, it gives a script the members of a set in order, even with BY nosort
            return False
        return not any(key in self.seen[database] for key, _ in items)

    def _copy(self, database: int, key: bytes, replaces: bool = False, is_piecewise: bool = False) -> int:
        if key in self.seen[database]:
            return 0 if is_piecewise else self._partial.pop((database, key), 0)
        self.seen[database].add(key)
        entry = self._original(database, key, is_checked=not replaces)
        if entry is None:
            return spec.COST_READ_KEY
        memory = self.copies.shared.memory
        if replaces and len(entry.value) > CHECKED_BYTES and type_of(entry) == TYPE_STRING:
            self.copies.of(database).put(key, b"", entry.deadline, version=entry.version)
            self._replace(database, self.copies.shared.memory - memory + len(entry.value))
            return spec.COST_WRITTEN_KEY + (spec.COST_FREED_KIB * len(entry.value) >> 10)
        self.copies.of(database).put_copy(key, entry, entry.version)
        self.copied += len(entry.value)
        self._replace(database, self.copies.shared.memory - memory)
        cost = spec.COST_KEPT_KIB * len(entry.value) >> 10
        if is_piecewise and len(entry.value) > PARTIAL_BYTES and type_of(entry) == TYPE_STRING:
            self._partial[database, key], cost = cost, spec.COST_FREED_KIB * len(entry.value) >> 10
        return spec.COST_WRITTEN_KEY + cost

    def _original(self, database: int, key: bytes, is_checked: bool) -> Entry | None:
        if self.origins[database] < 0:
            return None
        store = self.real.of(self.origins[database])
        entry = store.find(key)
        return entry if not is_checked and type_of(entry) == TYPE_STRING else store.checked(key)

    def store_with(self, database: int, key: bytes) -> Store | None:
        """Return the store in which to read a key that may have no copy; None: it was flushed."""
        if key not in self.seen[database]:
            return None if self.origins[database] < 0 else self.real.of(self.origins[database])
        return self.copies.of(database)

    def value(self, database: int, key: bytes) -> bytes | None:
        """Return the string of a key, without making a copy."""
        store = self.store_with(database, key)
        return None if store is None else store.string(key)

    def run(self, operation: bytes, resp: int) -> bytes:
        """Execute an operation after `prepare`, and return its reply. One on all keys finds only the copies."""
        opcode, flags, reply = op_code(operation, 0), operation[17], bytearray()
        source = op_database(operation, 0)
        target = op_decode(operation, 0).arg if opcode in spec.TO_DATABASE else source
        sizes = {number: self.copies.of(number).all_keys for number in (source, target) if 0 <= number < DATABASES_MAX}
        added = self.copies.shared.added
        run(self.copies, operation, 0, self.copies.shared.time_ms, resp, reply)
        if opcode not in spec.EMPTIES:
            # These insert their destination before they remove their source.
            inserted = self.copies.shared.added - added if opcode in spec.MOVES or opcode == spec.OP_RENAME else 0
            for number, size in sizes.items():
                self._gain(number, self.copies.of(number).all_keys - size, inserted)
        if opcode == spec.OP_FLUSH:
            for database in range(DATABASES_MAX) if flags & spec.FLUSH_ALL else [op_database(operation, 0)]:
                self._detach(database)
        elif opcode == spec.OP_SWAPDB:
            other = op_decode(operation, 0).arg
            self.seen[flags], self.seen[other] = self.seen[other], self.seen[flags]
            self.origins[flags], self.origins[other] = self.origins[other], self.origins[flags]
        elif opcode == spec.OP_CATALOG and flags == spec.CATALOG_CLEAR:
            self._detach(SCRIPTS_AT)
        elif opcode == spec.OP_CATALOG:
            self.seen[SCRIPTS_AT].add(op_decode(operation, 0).items[0][0])
        return bytes(reply)

    def _gain(self, database: int, keys: int, inserted: int) -> None:
        if (origin := self.origins[database]) >= 0:
            self.peaks[origin] = max(self.peaks[origin], self.gained[origin] + max(keys, inserted))
            self.gained[origin] += keys

    def _detach(self, database: int) -> None:
        if (origin := self.origins[database]) >= 0:
            self._replace(database, self.real.of(origin).memory - self._replaced[origin])
        self.origins[database] = -1
        self.seen[database].clear()
