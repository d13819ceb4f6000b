"""The scrubber: it verifies all entries, some at a time, to find memory corruption early (PML 6.2).

It visits the databases by their numbers, and the entries of each in the order of SCAN. Entries that are in use are
checked then, too (`Store.get`), but most of a large database may not be used for days.
"""

from typing import NamedTuple

from ...spec.limits import SCRUB_BYTES, SCRUB_SLOTS, STORES_MAX
from .databases import Databases
from .store import ALL_KEYS, Store, scan

FACT_BITS = 40  # of deadlines and versions, in which tests change one


class Place(NamedTuple):
    """Where the next step begins."""

    database: int = 0
    hash: int = 0  # in the order of SCAN, with its bits reversed
    checked: int = 0  # keys with this very hash that are done
    position: int = 0  # the members or the piece to go on with, if the next key has a large collection or a long value


class Scrubber:
    """The check of the entries of all databases."""

    def __init__(self, all: Databases) -> None:
        self._all = all
        self._place = Place()
        self.sweeps = 0  # how often all databases were checked
        self.entries = 0  # checked so far

    def step(self) -> int:
        """Check the next entries; return the work that this was, in bytes of values."""
        database, first, checked, position = self._place
        store = self._all.of(database)
        time_ms, self._all.shared.time_ms = self._all.shared.time_ms, 0  # include expired keys that are not removed yet
        next_, keys = scan(store, first, SCRUB_SLOTS, 1 << 64, SCRUB_SLOTS, ALL_KEYS)
        self._all.shared.time_ms = time_ms
        size = len(keys) // (2 * SCRUB_SLOTS) * SCRUB_BYTES  # many have equal hashes: each step finds all of them
        end = size + SCRUB_BYTES
        same = sum(store.rank(key)[0] == first for key in keys[:checked])  # the others are deleted
        for key in keys[same:]:
            if size >= end:
                self._place = Place(database, first, checked)
                return size
            room, hash = end - size, store.rank(key)[0]
            if hash != first:
                first, checked, position = hash, 0, 0
            position, work = store.check_part(key, position, room)
            size += work
            if position:
                self._place = Place(database, first, checked, position)
                return size
            self.entries += 1
            checked += 1
        self._place = Place(database, next_) if next_ else self._next(database)
        return size

    def is_within_value(self) -> bool:
        """Return whether the last step has ended within a long value or a large collection."""
        return self._place.position != 0

    def _next(self, database: int) -> Place:
        for number in range(database + 1, STORES_MAX):
            if self._all.has_keys(number):
                return Place(number)
        self.sweeps += 1
        return Place(next((number for number in range(STORES_MAX) if self._all.has_keys(number)), 0))


def flip(store: Store, place: int, bit: int) -> tuple[bytes, int] | None:
    """Change a bit of the first value from this position on, as faulty memory does; return its key and deadline.

    Bits after the end of the value are those of its check.
    """
    key = _any(store, place)
    return None if key is None else (key, store.flip(key, bit))


def flip_fact(store: Store, place: int, bit: int) -> bytes | None:
    """Do the same to the deadline of that key, or to its version if it has none; return the key."""
    key = _any(store, place)
    if key is not None:
        store.flip_fact(key, bit % FACT_BITS)
    return key


def _any(store: Store, place: int) -> bytes | None:
    keys = scan(store, place, 1, 1 << 64, store.slots).keys or scan(store, 0, 1, 1 << 64, store.slots).keys
    return keys[0] if keys else None
