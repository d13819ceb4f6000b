"""Finds the differences between the keys of two sources.

No source is sorted, and either may be larger than memory. So each key goes to a table, with the digest of its value.
A field that expires is compared like a key, since it may do so between the reads of the two sides.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import count
from typing import NamedTuple

from ....disk.snapshots import Entry
from ..compound import Compound, end_of
from ..read.tally import MODULE, Found
from .digests import digest_of_collection, digest_of_string, temporary_database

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
    """The keys of both sides. Each method raises sqlite3.Error."""

    def __init__(self, as_replica: bool = False) -> None:
        """See `digest_of_collection`."""
        self._tables, self._as_replica = temporary_database(), as_replica
        for side in SIDES:
            columns = "db INT, key BLOB, type TEXT, deadline INT, digest BLOB, end INT, timed INT"
            self._tables.execute(f"CREATE TABLE {side} ({columns}, PRIMARY KEY (db, key)) WITHOUT ROWID")
        columns = "timed INT, name BLOB, digest BLOB, deadline INT, PRIMARY KEY (timed, name)"
        self._tables.execute(f"CREATE TABLE fields ({columns}) WITHOUT ROWID")
        self._numbers = count(1)

    def close(self) -> None:
        """Remove the tables."""
        self._tables.close()

    def add(self, side: str, keys: Iterable[Found]) -> int:
        """Add keys to a side, and return their number. A key that comes again replaces the earlier one."""
        rows = ((found.database, found.key, *self._summary(found)) for found in keys)
        return self._tables.executemany(f"REPLACE INTO {side} VALUES (?, ?, ?, ?, ?, ?, ?)", rows).rowcount

    def _summary(self, found: Found) -> Summary:
        if isinstance(found, Entry):
            return Summary("string", found.deadline, digest_of_string(found.value), found.deadline)
        if isinstance(found, Compound):
            timed = next(self._numbers) if found.items._timed else 0
            digest = digest_of_collection(
                found, lambda *field: self._tables.execute("INSERT INTO fields VALUES (?, ?, ?, ?)", (timed, *field)),
                self._as_replica)
            return Summary(found.type, found.deadline, digest, end_of(found), timed)
        type = {MODULE: found.why or MODULE, "hyperloglog": "string"}.get(found.type, found.type)  # as TYPE names it
        return Summary(type, found.deadline, None, found.deadline)

    def count(self, side: str, now_ms: int) -> int:
        """Return how many keys of a side have not expired."""
        query = f"SELECT count(*) FROM {side} WHERE end NOT BETWEEN 1 AND ?"
        return int(self._tables.execute(query, (now_ms,)).fetchone()[0])

    def differences(self, now_ms: int, tolerance_ms: int) -> Iterator[Difference]:
        """Yield them. `now_ms` is a time after both sides were read."""
        for database, key, *columns in self._tables.execute("""
            SELECT db, key, a.type, a.deadline, a.digest, a.end, a.timed, b.type, b.deadline, b.digest, b.end, b.timed
            FROM a LEFT JOIN b USING (db, key)
            WHERE a.type IS NOT b.type OR a.deadline != b.deadline OR a.digest IS NOT b.digest OR a.digest IS NULL
                OR a.timed OR b.timed
            UNION ALL
            SELECT db, key, NULL, NULL, NULL, NULL, NULL, b.type, b.deadline, b.digest, b.end, b.timed
            FROM b LEFT JOIN a USING (db, key) WHERE a.type IS NULL
        """):
            a, b = (None if part[0] is None else Summary(*part) for part in (columns[:5], columns[5:]))
            kind = _kind_of(a, b, now_ms, tolerance_ms)
            if kind is None and a and b and not all(0 < side.end <= now_ms for side in (a, b)):
                kind = self._kind_of_fields(a.timed, b.timed, now_ms, tolerance_ms)
            if kind:
                yield Difference(kind, database, key, a, b)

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
    """Return the number of differences of each kind, and up to `limit` of each."""
    counts: Counter[str] = Counter()
    first = []
    for difference in differences:
        counts[difference.kind] += 1
        if counts[difference.kind] <= limit:
            first.append(difference)
    return counts, sorted(first, key=lambda difference: (KINDS.index(difference.kind), *difference[1:3]))


def differing_libraries(a: Mapping[bytes, bytes], b: Mapping[bytes, bytes]) -> dict[bytes, str]:
    """Return the kind of difference for each library that has one."""
    return {
        name: ONLY_IN_A if name not in b else ONLY_IN_B if name not in a else VALUE
        for name in sorted({*a, *b}) if a.get(name) != b.get(name)}
