"""A hash, set, list, sorted set or stream, packed or large. It knows no store (docs/internals/collections.md).

In a packed collection, a string costs 2 bytes, and a score 8. The head of a large one has the counts, the bytes, the
longest record and the sum of the records' digests. In the compiled core, its members are in a main tree and perhaps an
extra tree:

* A hash or set is ordered by a hash of 32 bits, and then by the member. The extra tree has the deadlines of fields.
* A list is ordered by its ranks.
* A sorted set is ordered by the score, and then by the member. The extra tree has the same records, ordered as in a
  set.
* A stream is ordered by its ids. The extra tree has groups, consumers and all else, by key.

The hash is the cursor of HSCAN, SSCAN and ZSCAN, so a scan survives changes and another master. Its seed is fixed:
members with the same hash cost a tree only comparisons, though a scan returns all of them in one reply.

`Collection`, which the tools and the reference core use, has lists, dictionaries and `sortedcontainers` instead of
trees. So the memory that counts for the limit is a formula of records and bytes in both cores.

It verifies single records, and the compiled core whole leaves. So it may find a flipped bit later, and the traces of
the cores can differ from there on. In the compiled core a mismatch sets a flag, which the store turns into its fault;
if the leaf's structure is broken, the process ends at once. A command verifies a long member only once, and at most
256 MiB of them, all that it may return, so look-ups can't make it hash without bound.
"""

import copy
import struct
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import accumulate, pairwise
from math import isnan
from typing import Any, NamedTuple

from xxhash import xxh3_64_intdigest

from ..spec.collections import (
    COLL_HEAD_BYTES,
    COLL_MEMORY_BASE,
    COLL_MEMORY_SHARE,
    COLL_MEMORY_TIMED,
    COLL_VERIFIED_BYTES,
    LAYOUT_INTEGERS,
    LAYOUT_LARGE,
    LAYOUT_PACKED,
    PACKED_BYTES_MAX,
    PACKED_HEAD_BYTES,
    PACKED_INTEGERS_MAX,
    PACKED_MEMBERS_MAX,
    TREE_EXTRA,
    TREE_MAIN,
    TYPE_HASH,
    TYPE_LIST,
    TYPE_SET,
    TYPE_STREAM,
    TYPE_ZSET,
)
from ..spec.formats import ENTRY_BYTES, PIECE_HEAD_BYTES, RAW_BYTES
from .integer import parse_integer

_PACKED_HEAD = struct.Struct("<BBH")
_LARGE_HEAD = struct.Struct("<BBxxIQQQQ")
_SCORE = struct.Struct("<d")
_WORD = 1 << 64
# Bytes that a record takes besides its member and value: packed, and in the leaves of all trees.
_PACKED_EXTRA = {TYPE_HASH: 4, TYPE_SET: 2, TYPE_LIST: 2, TYPE_ZSET: 10}
_LEAF_EXTRA = {TYPE_HASH: 8, TYPE_SET: 6, TYPE_LIST: 2, TYPE_ZSET: 24, TYPE_STREAM: 4}


class Record(NamedTuple):
    """A member, with its value in a hash or stream, and its score in a sorted set."""

    member: bytes
    value: bytes = b""
    score: float = 0.0


def position_of(member: bytes) -> int:
    """Return the hash of 32 bits by which large hashes and sets are ordered, and large sorted sets are scanned."""
    return xxh3_64_intdigest(member) >> 32


def _size(record: Record) -> int:
    return len(record.member) + len(record.value)


def _digest(record: Record) -> int:
    rest = xxh3_64_intdigest(record.value) if record.value else int.from_bytes(_SCORE.pack(record.score), "little")
    high, low = divmod((xxh3_64_intdigest(record.member) ^ 0x9E3779B185EBCA87) * (rest ^ 0xC2B2AE3D27D4EB4F), _WORD)
    return high ^ low


def _by_hash(record: Record) -> tuple[int, bytes]:
    return position_of(record.member), record.member


def _by_score(record: Record) -> tuple[float, bytes]:
    return record.score, record.member


def _by_member(record: Record) -> bytes:
    return record.member


def _by_integer(record: Record) -> int:
    return int(record.member)


def _sorted(order: Callable[[Record], Any], records: list[Record]) -> Any:
    from sortedcontainers import SortedKeyList  # late: it would slow down the start

    return SortedKeyList(records, key=order)


class Collection:
    """Records by rank, from 0. A range is from `first` to before `end`, and must lie within the collection.

    An iterator is valid until the next change.
    """

    def __init__(self, kind: int, large: bool = False) -> None:
        """Make an empty collection of that type."""
        self.type = kind
        self.layout = LAYOUT_INTEGERS if kind == TYPE_SET else LAYOUT_PACKED
        self.changed = False  # set by each change; the store clears it
        self.exists = False  # for the store: whether a key has it
        self.damaged = False  # a record that was used is corrupt (PML 6.2)
        self._trees: list[Any] = [[], []]  # the records in order: lists, or sorted lists
        self._named: list[dict[bytes, Record]] = [{}, {}]  # by member; not for a list, and once for a sorted set
        self._bytes = 0  # of all members and values
        self._sizes: Counter[int] = Counter()  # only if large: how many records have each size
        self._digests = [0, 0]  # only if large: the sum for each tree
        self._checks: Counter[int] = Counter()  # only if large: how many records have each digest
        if large or kind == TYPE_STREAM:
            self.enlarge()

    # All types

    @property
    def count(self) -> int:
        """The number of members, or of a stream's entries."""
        return len(self._trees[TREE_MAIN])

    @property
    def extra_records(self) -> int:
        # Those that are no members: of a stream's groups, or of the deadlines of a hash.
        return 0 if self.type == TYPE_ZSET else len(self._trees[TREE_EXTRA])

    @property
    def is_packed(self) -> bool:
        """Whether the entry's value holds all of it."""
        return self.layout != LAYOUT_LARGE

    def bytes_of(self, first: int, end: int) -> int:
        """Return the bytes of the members and values in a range."""
        if end - first == self.count and not self.extra_records:
            return self._bytes
        return self.ordered_bytes(TREE_MAIN, first, end)

    def at(self, rank: int) -> Record:
        """Return the record of that rank."""
        return self.ordered_at(TREE_MAIN, rank)

    def slice(self, first: int, end: int) -> list[Record]:
        """Return the records of a range."""
        return list(map(self._used, self._trees[TREE_MAIN][first:end]))

    def walk(self, rank: int = 0, reverse: bool = False) -> Iterator[Record]:
        """Yield the records from that rank on, up or down; none if no record has that rank."""
        return self.ordered_walk(TREE_MAIN, rank, reverse)

    def remove(self, first: int, end: int) -> None:
        """Remove a range."""
        self.ordered_remove(TREE_MAIN, first, end)

    # Hashes and sets; `delete` and `scan` also for sorted sets

    def get(self, member: bytes) -> bytes | None:
        """Return the value of a member, which is empty in a set, or None."""
        return self.ordered_get(TREE_MAIN, member)

    def put(self, member: bytes, value: bytes = b"") -> bool:
        """Add a member or replace its value, and return whether it is new. Only a set ignores one that it has."""
        if self.type == TYPE_SET and member in self._named[TREE_MAIN]:
            return False
        if self.layout == LAYOUT_INTEGERS and parse_integer(member) is None:
            self.layout = LAYOUT_PACKED
        return self._put(TREE_MAIN, Record(member, value if self.type == TYPE_HASH else b""))

    def delete(self, member: bytes) -> bool:
        """Remove a member, and return whether it was there."""
        return self.ordered_delete(TREE_MAIN, member)

    def scan(self, position: int) -> Iterator[tuple[int, Record]]:
        """Yield the records whose hash is at least `position`, in that order, with it. If packed: all, with 0."""
        if self.is_packed:
            return ((0, record) for record in self.walk())
        tree = self._trees[TREE_EXTRA if self.type == TYPE_ZSET else TREE_MAIN]
        return ((position_of(r.member), self._used(r)) for r in tree.irange_key((position, b"")))

    # Lists

    def insert(self, rank: int, member: bytes) -> None:
        """Add a member, which gets that rank."""
        self._trees[TREE_MAIN].insert(rank, Record(member))
        self._account(TREE_MAIN, Record(member), 1)
        self._enlarge_if_full()

    def replace(self, rank: int, member: bytes) -> None:
        """Replace the member of that rank."""
        self.remove(rank, rank + 1)
        self.insert(rank, member)

    # Sorted sets

    def score_of(self, member: bytes) -> float | None:
        """Return the score of a member, or None."""
        record = self._named[TREE_MAIN].get(member)
        return None if record is None else self._used(record).score

    def put_score(self, member: bytes, score: float) -> bool:
        """Add a member or replace its score, which is not NaN, and return whether it is new."""
        return self._put(TREE_MAIN, Record(member, b"", float(score)))

    def rank(self, score: float, member: bytes) -> int:
        """Return how many members come before that pair."""
        return self._rank(TREE_MAIN, Record(member, b"", score))

    def rank_of_score(self, score: float, after: bool = False) -> int:
        """Return how many members have a lower score; with `after`, no higher one."""
        return bisect_left(self._trees[TREE_MAIN], True, key=lambda r: r.score > score if after else r.score >= score)

    # Streams: two maps in the order of their keys; `t` is TREE_MAIN or TREE_EXTRA

    def ordered_count(self, t: int) -> int:
        """Return the number of keys."""
        return len(self._trees[t])

    def ordered_get(self, t: int, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        record = self._named[t].get(key)
        return None if record is None else self._used(record).value

    def ordered_put(self, t: int, key: bytes, value: bytes) -> bool:
        """Add a key or replace its value, and return whether it is new."""
        return self._put(t, Record(key, value))

    def ordered_delete(self, t: int, key: bytes) -> bool:
        """Remove a key, and return whether it was there."""
        record = self._named[t].get(key)
        if record is not None:
            self._trees[t].remove(record)
            self._forget(t, record)
        return record is not None

    def ordered_rank(self, t: int, key: bytes) -> int:
        """Return how many keys are lower."""
        return self._rank(t, Record(key))

    def ordered_at(self, t: int, rank: int) -> Record:
        """Return the record of that rank; its `member` is the key."""
        assert 0 <= rank < len(self._trees[t]), "a rank lies within the collection"
        return self._used(self._trees[t][rank])

    def ordered_walk(self, t: int, rank: int = 0, reverse: bool = False) -> Iterator[Record]:
        """Yield the records from that rank on, up or down; none if no record has that rank."""
        tree = self._trees[t]
        while 0 <= rank < len(tree):
            yield self._used(tree[rank])
            rank += -1 if reverse else 1

    def ordered_bytes(self, t: int, first: int, end: int) -> int:
        """Return the bytes of the keys and values in a range."""
        assert 0 <= first <= end <= len(self._trees[t]), "a range lies within the collection"
        return sum(map(_size, self._trees[t][first:end]))

    def ordered_remove(self, t: int, first: int, end: int) -> None:
        """Remove a range."""
        assert 0 <= first <= end <= len(self._trees[t]), "a range lies within the collection"
        for record in self._trees[t][first:end]:
            self._forget(t, record)
        del self._trees[t][first:end]

    # For the store

    def value(self) -> bytes:
        """Return the value of its entry: all of a packed collection, the head of a large one."""
        if not self.is_packed:
            digest = (self._digests[TREE_MAIN] + 3 * self._digests[TREE_EXTRA]) % _WORD
            counts = map(len, self._trees)
            return _LARGE_HEAD.pack(self.type, self.layout, self.longest, *counts, self._bytes, digest)
        strings = []
        for member, value, score in self._trees[TREE_MAIN]:
            strings.append(_SCORE.pack(score) + member if self.type == TYPE_ZSET else member)
            if self.type == TYPE_HASH:
                strings.append(value)
        ends = struct.pack(f"<{len(strings)}H", *accumulate(map(len, strings)))
        return _PACKED_HEAD.pack(self.type, self.layout, self.count) + ends + b"".join(strings)

    @classmethod
    def from_value(cls, value: bytes) -> Collection:
        """Return the collection with this packed value, which must be sound."""
        c = cls(value[0])
        c.layout = value[1]
        records = c._trees[TREE_MAIN] = _unpacked(value)
        c._bytes = sum(map(_size, records))
        if c.type != TYPE_LIST:
            c._named[TREE_MAIN] = {record.member: record for record in records}
        return c

    @property
    def total_bytes(self) -> int:
        """The bytes of all members and values, with the extra records of a stream or a hash."""
        return self._bytes

    @property
    def longest(self) -> int:
        """The bytes of the longest member with its value; if packed, of all of them."""
        return self._bytes if self.is_packed else max(self._sizes, default=0)

    @property
    def memory(self) -> int:
        """About the bytes that the compiled core needs for it outside its entry."""
        return value_memory(self.value()) if not self.is_packed else 0

    def share(self) -> Collection:
        """Return a copy that later changes of either don't reach. The compiled core needs O(1) for it."""
        other = copy.copy(self)
        other._trees = [tree.copy() for tree in self._trees]
        other._named = [named.copy() for named in self._named]
        other._sizes, other._digests, other._checks = self._sizes.copy(), self._digests.copy(), self._checks.copy()
        return other

    def verify(self, position: int, bytes_max: int) -> int:
        """Verify about that many bytes of a large collection, from 0 on, and return the next position, or 0."""
        for t, first in enumerate((0, self.count)):
            for record in self.ordered_walk(t, max(position - first, 0)):
                if bytes_max <= 0:
                    return position
                bytes_max -= _size(record) + COLL_VERIFIED_BYTES
                position += 1
        return 0

    def flip(self, n: int) -> None:
        """For tests: corrupt the record of rank `n`, modulo the count, in a large collection. Here: its checksum."""
        if self.count:
            digest = _digest(self._trees[TREE_MAIN][n % self.count])
            old = digest if digest in self._checks else digest ^ 1  # a second flip undoes the first
            self._checks[old ^ 1] = self._checks.pop(old, 0)

    def _used(self, record: Record) -> Record:
        if not self.is_packed and _digest(record) not in self._checks:
            self.damaged = True
        return record

    def _rank(self, t: int, record: Record) -> int:
        if self.is_packed:
            order: Callable[[Record], Any] = _by_score if self.type == TYPE_ZSET else _by_integer
            return bisect_left(self._trees[t], order(record), key=order)
        return int(self._trees[t].bisect_left(record))

    def _put(self, t: int, record: Record) -> bool:
        tree, old = self._trees[t], self._named[t].get(record.member)
        rank = tree.index(old) if old is not None else len(tree)
        if old is not None:
            self.ordered_remove(t, rank, rank + 1)
        if not self.is_packed:
            tree.add(record)
            if self.type == TYPE_ZSET:
                self._trees[TREE_EXTRA].add(record)
        elif self.type == TYPE_ZSET or self.layout == LAYOUT_INTEGERS:
            tree.insert(self._rank(t, record), record)
        else:
            tree.insert(rank, record)
        self._named[t][record.member] = record
        self._account(t, record, 1)
        self._enlarge_if_full()
        return old is None

    def _forget(self, t: int, record: Record) -> None:
        self._named[t].pop(self._used(record).member, None)
        if self.type == TYPE_ZSET and not self.is_packed:
            self._trees[TREE_EXTRA].remove(record)
        self._account(t, record, -1)

    def _account(self, t: int, record: Record, sign: int) -> None:
        size = _size(record)
        self.changed = True
        self._bytes += sign * size
        if not self.is_packed:
            digest = _digest(record)
            self._digests[t] += sign * digest
            for counter, key in (self._sizes, size), (self._checks, digest):
                counter[key] += sign
                if counter[key] <= 0:
                    del counter[key]

    def _enlarge_if_full(self) -> None:
        if self.is_packed and (
            self.count > _members_max(self.layout)
            or PACKED_HEAD_BYTES + self.count * _PACKED_EXTRA[self.type] + self._bytes > PACKED_BYTES_MAX
        ):
            self.enlarge()

    def enlarge(self) -> None:
        records = self._trees[TREE_MAIN]
        self.layout = LAYOUT_LARGE
        self._sizes = Counter(map(_size, records))
        self._checks = Counter(map(_digest, records))
        self._digests[TREE_MAIN] = sum(self._checks.elements())
        if self.type == TYPE_STREAM:
            self._trees = [_sorted(_by_member, []), _sorted(_by_member, [])]
        elif self.type == TYPE_ZSET:
            self._trees = [_sorted(_by_score, records), _sorted(_by_hash, records)]
        elif self.type != TYPE_LIST:
            self._trees = [_sorted(_by_hash, records), _sorted(_by_member, []) if self.type == TYPE_HASH else []]


def _members_max(layout: int) -> int:
    return PACKED_INTEGERS_MAX if layout == LAYOUT_INTEGERS else PACKED_MEMBERS_MAX


def _ends(value: bytes) -> tuple[int, ...]:
    """Return where the strings of a packed value begin, and where the last one ends."""
    kind, _, count = _PACKED_HEAD.unpack_from(value)
    strings = count * (2 if kind == TYPE_HASH else 1)
    start = PACKED_HEAD_BYTES + 2 * strings
    return start, *(start + end for end in struct.unpack_from(f"<{strings}H", value, PACKED_HEAD_BYTES))


def _unpacked(value: bytes) -> list[Record]:
    strings = [value[start:end] for start, end in pairwise(_ends(value))]
    if value[0] == TYPE_HASH:
        return list(map(Record, strings[::2], strings[1::2]))
    if value[0] == TYPE_ZSET:
        return [Record(string[_SCORE.size :], b"", *_SCORE.unpack_from(string)) for string in strings]
    return list(map(Record, strings))


def is_large(value: bytes) -> bool:
    """Return whether the value of a collection's entry is only a head."""
    return value[1] == LAYOUT_LARGE


def value_memory(value: bytes) -> int:
    """Return about the bytes that the compiled core needs outside the entry with this value."""
    if not is_large(value):
        return 0
    kind, _, _, main, extra, size, _ = _LARGE_HEAD.unpack_from(value)
    leaves: int = 2 * size if kind == TYPE_ZSET else size
    leaves += main * _LEAF_EXTRA[kind] + extra * (kind != TYPE_ZSET) * _LEAF_EXTRA[TYPE_STREAM]
    base = COLL_MEMORY_BASE + (COLL_MEMORY_TIMED if kind == TYPE_HASH and extra else 0)
    return base + leaves + leaves // COLL_MEMORY_SHARE


def value_stored(value: bytes) -> int:
    """Return the bytes that the members of a large collection with this head take in a snapshot, as one piece."""
    _, _, _, main, extra, size, _ = _LARGE_HEAD.unpack_from(value)
    records: int = size + RAW_BYTES * (main + extra)  # a sorted set's second tree counts for its scores
    return ENTRY_BYTES + PIECE_HEAD_BYTES + records


def is_sound(value: bytes) -> bool:
    """Return whether bytes from outside are a packed collection that is not empty, or may be a large one's head."""
    if len(value) == COLL_HEAD_BYTES and is_large(value):
        return value[0] in _LEAF_EXTRA
    if not PACKED_HEAD_BYTES <= len(value) <= PACKED_BYTES_MAX:
        return False
    kind, layout, count = _PACKED_HEAD.unpack_from(value)
    if kind not in _PACKED_EXTRA or (layout != LAYOUT_PACKED and (kind, layout) != (TYPE_SET, LAYOUT_INTEGERS)):
        return False
    if not 0 < count <= _members_max(layout) or PACKED_HEAD_BYTES + count * _PACKED_EXTRA[kind] > len(value):
        return False
    ends, least = _ends(value), _SCORE.size * (kind == TYPE_ZSET)
    if ends[-1] != len(value) or any(end - start < least for start, end in pairwise(ends)):
        return False
    records = _unpacked(value)
    if layout == LAYOUT_INTEGERS:
        numbers = [parse_integer(record.member) for record in records]
        return None not in numbers and all(int(a.member) < int(b.member) for a, b in pairwise(records))
    if any(isnan(record.score) for record in records):
        return False
    if kind == TYPE_ZSET and any(_by_score(a) >= _by_score(b) for a, b in pairwise(records)):
        return False
    return kind == TYPE_LIST or len({record.member for record in records}) == count
