"""Entries with their checksums, and finding the flipped bit after memory corruption (PML 6.2).

The state checksum is the sum of the entries' checksums, so a write updates it in one step. A value above 12 KiB has a
checksum for each 4 KiB, and its own follows from their sum. So a small change, a heartbeat and a step of the scrub cost
the same for any length. Stored data below level 6 has one hash over all of the value.
"""

from dataclasses import dataclass, field
from struct import pack
from typing import NamedTuple

from xxhash import xxh3_64_intdigest, xxh64_intdigest

from ...codec.collection import Collection, value_memory, value_stored
from ...spec.collections import TREE_EXTRA, TYPE_NONE, TYPE_STREAM, TYPE_STRING
from ...spec.formats import ENTRY_BYTES, FORM_COLLECTION
from ...spec.limits import BLOCK_HEAD, BLOCK_STEP, CHECKED_BYTES, ENTRY_FIELD, ENTRY_HEAD, ENTRY_LARGE, ENTRY_SIZE_MAX
from ...spec.operations import EDITED_BYTES, PIECE_BYTES

_ZERO_PIECE_HASH = xxh3_64_intdigest(bytes(PIECE_BYTES))


class WrongType(Exception):
    """A key has another type than the operation needs."""


@dataclass(slots=True)
class Trees:
    """The members of a large collection. The compiled core shares single nodes, and counts their references."""

    collection: Collection
    is_shared: bool = False  # another key, a snapshot or a script has had them: a write needs a copy
    _due: int = field(default=0, kw_only=True)  # the first deadline of a field when the entry got them; 0: none


class Entry(NamedTuple):
    """A value, and what else is known of its key."""

    value: bytes
    check: int  # `value_digest`, mixed with the next three fields
    deadline: int  # ms, 0: none
    form: int  # how Redis would have stored a string (FORM_SET and so on), or FORM_COLLECTION
    version: int  # `Shared.stamp` when it last changed
    trees: Trees | None = None  # of a large collection, whose head is the value
    whole: int = 0  # of a long value: its XXH64, which stands for the digest in the state checksum below LEVEL_PIECES
    excess: int = 0  # what that adds to `entry_sum`

    @property
    def is_collection(self) -> bool:
        return self.form == FORM_COLLECTION


class Weight(NamedTuple):
    """The size of a collection."""

    members: int = 0  # in a stream: the records of both maps
    bytes: int = 0  # of these, with their values
    longest: int = 0  # no member with its value has more bytes


def type_of(entry: Entry | None) -> int:
    """Return TYPE_NONE, TYPE_STRING, TYPE_HASH and so on."""
    if entry is None or not entry.is_collection:
        return TYPE_NONE if entry is None else TYPE_STRING
    return entry.value[0] if entry.value and entry.value[0] <= TYPE_STREAM else TYPE_NONE  # memory may be corrupt


def collection_of(entry: Entry) -> Collection:
    """Return the collection of an entry that is verified, for reading."""
    return entry.trees.collection if entry.trees else Collection.from_value(entry.value)


def weight(entry: Entry | None) -> Weight:
    """Return the size of an entry's collection, or zeros for a string. The entry need not be verified."""
    if entry is None or not entry.is_collection:
        return Weight()
    if entry.trees is None:
        return Weight(int.from_bytes(entry.value[2:4], "little"), len(entry.value), len(entry.value))
    c = entry.trees.collection
    return Weight(c.count + (c.ordered_count(TREE_EXTRA) if c.type == TYPE_STREAM else 0), c.total_bytes, c.longest)


def _mixed(deadline: int, form: int, version: int) -> int:
    return ((version << 2 | form) * 0x9E3779B185EBCA87 + deadline * 0xC2B2AE3D27D4EB4F) % (1 << 64)


def value_digest(value: bytes, hash: int) -> int:
    """Return the digest of a value whose key has this hash. That of a long one follows from a sum over its pieces."""
    if len(value) <= EDITED_BYTES:
        return xxh64_intdigest(value, hash)
    view = memoryview(value)
    total = sum(
        (2 * piece + 1) * (xxh3_64_intdigest(view[at : at + PIECE_BYTES]) - _ZERO_PIECE_HASH << 1)
        for piece, at in enumerate(range(0, len(value), PIECE_BYTES)))
    return xxh64_intdigest(pack("<2Q", total % (1 << 64), len(value)), hash)


def sealed(value: bytes, digest: int, deadline: int, form: int, version: int, trees: Trees | None = None) -> Entry:
    """Return the entry with these fields and its check; `digest` is that of the value."""
    return Entry(value, digest ^ _mixed(deadline, form, version), deadline, form, version, trees)


def entry_digest(entry: Entry) -> int:
    """Return the digest of the value, as stored. It is wrong if any field is corrupt."""
    return entry.check ^ _mixed(*entry[2:5])


def entry_sum(entry: Entry) -> int:
    """Return what this entry adds to the state checksum."""
    return _digest_sum(entry_digest(entry), entry.deadline)


def _digest_sum(digest: int, deadline: int) -> int:
    return xxh64_intdigest(deadline.to_bytes(8, "little"), digest) if deadline else digest


def with_whole(entry: Entry, whole: int) -> Entry:
    """Return the entry of a long value with that XXH64 of it."""
    return entry._replace(whole=whole, excess=_digest_sum(whole, entry.deadline) - entry_sum(entry))


def entry_memory(key: bytes, entry: Entry) -> int:
    """Return the bytes of memory that the compiled core needs for this entry."""
    size = len(key) + len(entry.value)
    fields = (entry.deadline > 0 or size >= ENTRY_LARGE) + 2 * (len(key) > ENTRY_SIZE_MAX)
    fields += entry.trees is not None
    return -(-(ENTRY_HEAD + ENTRY_FIELD * fields + size + BLOCK_HEAD) // BLOCK_STEP) * BLOCK_STEP + trees_memory(entry)


def trees_memory(entry: Entry) -> int:
    """Return the part of that which is outside its block."""
    return value_memory(entry.value) if entry.trees else 0


def entry_stored(key: bytes, entry: Entry) -> int:
    """Return the bytes that the entry takes in a snapshot."""
    return ENTRY_BYTES + len(key) + len(entry.value) + (value_stored(entry.value) if entry.trees else 0)


class Fault(NamedTuple):
    """The first fault that was found."""

    what: int  # FAULT_VALUE and so on
    store: object  # where; None: no single database
    key: bytes
    value: bytes  # up to CHECKED_BYTES of it
    bit: int  # the one that has changed, as `changed_bit` returns it


def changed_bit(data: bytes, seed: int, checksum: int) -> int:
    """Return which bit has changed since `data` had this checksum, -1: not a single one, or the data is too long.

    Bits after the end of the data are those of the checksum itself.
    """
    difference = value_digest(data, seed) ^ checksum
    if difference.bit_count() == 1:
        return 8 * len(data) + difference.bit_length() - 1
    tried = bytearray(data)
    for bit in range(8 * len(data) if len(data) <= CHECKED_BYTES else 0):
        tried[bit >> 3] ^= 1 << (bit & 7)
        if xxh64_intdigest(tried, seed) == checksum:
            return bit
        tried[bit >> 3] ^= 1 << (bit & 7)
    return -1
