"""Finds the differences between the keys of two sources.

No source is sorted, and either may be larger than memory. So a summary of each key, with the digest of its value, goes
to a partition by the hash of its name. Compiled code joins each partition, and returns the keys that may differ.
A field that expires is compared like a key, since it may do so between the reads of the two sides.

A summary is the key's name, and 32 bytes with its database, type, deadline and a 64-bit digest of its value. The digest
of a hash, set or sorted set is a sum over its members, so their order does not count. A temporary file has 512
partitions.
"""

import marshal
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import count
from typing import NamedTuple

from ....disk.snapshots import Entry
from ....disk.tools.dumps._dumps import joined, noted_summary, to_summaries
from ..batch import Batch, count_of
from ..compound import Compound, end_of
from ..read.tally import MODULE, Found
from .digests import digest_of_collection, digest_of_string, temporary_database
from .partitions import Partitions

SIDES = "a", "b"
ONLY_IN_A, ONLY_IN_B, TYPE, VALUE, DEADLINE, UNREADABLE = KINDS = (
    "only_in_a", "only_in_b", "type", "value", "deadline", "unreadable")


class Summary(NamedTuple):
    """What one side has under a key."""

    type: str
    deadline: int
    digest: bytes | None  # None: the value can't be read
    end: int  # the deadline, or that of the last field if that is earlier
    timed: int = 0  # the number under which its fields that expire are in their table


class Difference(NamedTuple):
    """A key that is not the same on both sides."""

    kind: str
    database: int
    key: bytes
    a: Summary | None
    b: Summary | None


class Comparison:
    """The keys of both sides. Each method raises sqlite3.Error and CommandFailed."""

    def __init__(self, as_replica: bool = False) -> None:
        """See `digest_of_collection`."""
        self._tables, self._as_replica = temporary_database(), as_replica
        self._keys = Partitions()
        self._living: dict[int, list[int]] = {}  # the keys of each side, by the time for which `differences` has run
        columns = "timed INT, name BLOB, digest BLOB, deadline INT, PRIMARY KEY (timed, name)"
        self._tables.execute(f"CREATE TABLE fields ({columns}) WITHOUT ROWID")
        self._numbers = count(1)

    def close(self) -> None:
        """Remove the tables."""
        self._tables.close()
        self._keys.close()

    def add(self, side: str, keys: Iterable[Batch | Found]) -> int:
        """Add keys to a side, and return their number. A key that comes again replaces the earlier one."""
        added, number = 0, SIDES.index(side)
        self._living.clear()
        for found in keys:
            if isinstance(found, Batch):
                self._keys.add(to_summaries(found, number))
            else:
                summary = self._summary(found)
                self._keys.add(noted_summary(found.database, found.key, summary.end, marshal.dumps([*summary]), number))
            added += count_of(found)
        return added

    def _summary(self, found: Found) -> Summary:
        if isinstance(found, Entry):
            return Summary("string", found.deadline, digest_of_string(found.value), found.deadline)
        if isinstance(found, Compound):
            timed = next(self._numbers) if found.items.timed else 0
            digest = digest_of_collection(
                found, lambda *field: self._tables.execute("INSERT INTO fields VALUES (?, ?, ?, ?)", (timed, *field)),
                self._as_replica)
            return Summary(found.type, found.deadline, digest, end_of(found), timed)
        type = {MODULE: found.why or MODULE, "hyperloglog": "string"}.get(found.type, found.type)  # as TYPE names it
        return Summary(type, found.deadline, None, found.deadline)

    def count(self, side: str, now_ms: int) -> int:
        """Return how many keys of a side have not expired."""
        if now_ms in self._living:
            return self._living[now_ms][SIDES.index(side)]
        return sum(joined(part, now_ms, 0)[0][SIDES.index(side)] for part in self._keys)

    def differences(self, now_ms: int, tolerance_ms: int) -> Iterator[Difference]:
        """Yield them, in no order. `now_ms` is a time after both sides were read."""
        living = [0, 0]
        for part in self._keys:
            counts, suspects = joined(part, now_ms, tolerance_ms)
            living = [living[0] + counts[0], living[1] + counts[1]]
            for database, key, *sides in suspects:
                a, b = map(_summary_of, sides)
                kind = _kind_of(a, b, now_ms, tolerance_ms)
                if kind is None and a and b and a.timed + b.timed and not all(0 < one.end <= now_ms for one in (a, b)):
                    kind = self._kind_of_fields(a.timed, b.timed, now_ms, tolerance_ms)
                if kind:
                    yield Difference(kind, database, key, a, b)
        self._living[now_ms] = living

    def _kind_of_fields(self, of_a: int, of_b: int, now_ms: int, tolerance_ms: int) -> str | None:
        kinds = set()
        for columns in self._tables.execute("""
            SELECT a.deadline, a.digest, b.deadline, b.digest
            FROM fields a LEFT JOIN fields b ON b.timed = :b AND b.name = a.name WHERE a.timed = :a
            UNION ALL
            SELECT NULL, NULL, b.deadline, b.digest
            FROM fields b LEFT JOIN fields a ON a.timed = :a AND a.name = b.name WHERE b.timed = :b AND a.name IS NULL
        """, {"a": of_a, "b": of_b}):
            a, b = (digest and Summary("", end, digest, end) for end, digest in (columns[:2], columns[2:]))
            kinds.add(_kind_of(a, b, now_ms, tolerance_ms))
        return VALUE if kinds - {None, DEADLINE} else DEADLINE if DEADLINE in kinds else None


def _summary_of(side: tuple[str, int, bytes] | bytes | None) -> Summary | None:
    if isinstance(side, bytes):
        return Summary(*marshal.loads(side))
    return None if side is None else Summary(*side, end=side[1])


def _kind_of(a: Summary | None, b: Summary | None, now_ms: int, tolerance_ms: int) -> str | None:
    if all(0 < side.end <= now_ms for side in (a, b) if side):
        return None  # a file keeps expired keys
    if a is None or b is None:
        if any(0 < side.end <= now_ms + tolerance_ms for side in (a, b) if side):
            return None  # it may just have expired on the other side
        return ONLY_IN_A if a else ONLY_IN_B
    if a.type != b.type and (a.digest or b.digest):
        return TYPE
    if a.digest is None or b.digest is None:
        return UNREADABLE
    if a.digest != b.digest:
        return VALUE
    is_close = bool(a.deadline) == bool(b.deadline) and abs(a.deadline - b.deadline) <= tolerance_ms
    return None if is_close else DEADLINE


def first_of_each_kind(differences: Iterable[Difference], limit: int) -> tuple[Counter[str], list[Difference]]:
    """Return the number of differences of each kind, and up to `limit` of each, by database and key."""
    counts: Counter[str] = Counter()
    first: dict[str, list[Difference]] = {kind: [] for kind in KINDS}
    for difference in differences:
        counts[difference.kind] += 1
        (kept := first[difference.kind]).append(difference)
        if len(kept) > 2 * limit:
            kept[:] = sorted(kept)[:limit]
    return counts, [difference for kept in first.values() for difference in sorted(kept)[:limit]]


def differing_libraries(a: Mapping[bytes, bytes], b: Mapping[bytes, bytes]) -> dict[bytes, str]:
    """Return the kind of difference for each library that has one."""
    return {
        name: ONLY_IN_A if name not in b else ONLY_IN_B if name not in a else VALUE
        for name in sorted({*a, *b}) if a.get(name) != b.get(name)}
