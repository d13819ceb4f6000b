"""Scratch databases: the real ones as they will be after some writes that are not in the log yet.

A key is copied in when an operation first names it. From then on only the copy counts, also after it is deleted. The
operations run as they will when they are applied, at the same time and with the same versions. The copy of a large
collection shares its trees.
"""

from ...codec.ops import op_code, op_database, op_decode, part_keys
from ...spec import operations as spec
from ...spec.limits import DATABASES_MAX, SCRIPTS_AT, SESSIONS_AT, STORES_MAX
from ..store.databases import Databases
from ..store.entry import Entry
from ..store.store import Store
from .apply import run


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
        self.copies.level = self.real.level
        self.seen: list[set[bytes]] = [set() for _ in range(STORES_MAX)]  # by database: the keys that were named
        self.origins = list(range(STORES_MAX))  # by database: the real one with its other keys; -1: it was flushed
        self._replaced = [0] * STORES_MAX  # by real database: its bytes that were copied or flushed
        self._others = real.memory - shared.memory  # what `memory` adds to that of the copies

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
        opcode, _, arg, items = op_decode(operation, 0)
        if opcode == spec.OP_SESSION:
            return self._copy(SESSIONS_AT, items[0][0])
        cost = 0
        for key, _ in items if part_keys(operation) else ():
            cost += self._copy(op_database(operation, 0), key)
            cost += self._copy(arg, key) if opcode in spec.TO_DATABASE else 0
            if cost > room:
                break
        return cost

    def _copy(self, database: int, key: bytes) -> int:
        if key in self.seen[database]:
            return 0
        self.seen[database].add(key)
        entry = self._original(database, key)
        if entry is None:
            return spec.COST_READ_KEY
        memory = self.copies.shared.memory
        self.copies.of(database).put_copy(key, entry, entry.version)
        self._replace(database, self.copies.shared.memory - memory)
        return spec.COST_WRITTEN_KEY + (spec.COST_KEPT_KIB * len(entry.value) >> 10)

    def _original(self, database: int, key: bytes) -> Entry | None:
        return None if self.origins[database] < 0 else self.real.of(self.origins[database]).checked(key)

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
        run(self.copies, operation, 0, self.copies.shared.time_ms, resp, reply)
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

    def _detach(self, database: int) -> None:
        if (origin := self.origins[database]) >= 0:
            self._replace(database, self.real.of(origin).memory - self._replaced[origin])
        self.origins[database] = -1
        self.seen[database].clear()
