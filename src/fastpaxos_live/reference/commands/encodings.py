"""Redis's settings for its encodings, and what OBJECT ENCODING says by them. They never decide how a value is stored.

They belong to the process, and replicas may differ in them. So a write may use one only while it is encoded.

OBJECT derives an encoding from the value and the kind of its last write. So a SETBIT or BITFIELD that changes no bit
keeps the encoding, the copy of a small number counts as shared, and numbers in a list count as text towards
`quicklist`.
"""

from dataclasses import dataclass

from ...codec import fields
from ...codec.collection import Collection
from ...codec.integer import parse_integer
from ...spec.collections import LAYOUT_PACKED, TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_STREAM

INSPECTED_MAX = 4096  # members: a collection with more has the large encoding, whatever the settings are


@dataclass(slots=True)
class EncodingLimits:
    """The settings, with Redis's defaults."""

    hash_entries: int = 512
    hash_bytes: int = 64
    set_integers: int = 512
    zset_entries: int = 128
    zset_bytes: int = 64
    stream_entries: int = 100
    hll_sparse_bytes: int = 3000
    set_entries: int = 128
    set_bytes: int = 64
    list_size: int = -2


LIMITS = EncodingLimits()


def limit_encodings(limits: dict[str, int]) -> None:
    """Set some of them, by the names of the fields."""
    for name, number in limits.items():
        setattr(LIMITS, name, number)


def encoding_of(c: Collection) -> bytes:
    """Return the encoding that Redis gives a new key with these members."""
    if c.type == TYPE_STREAM:
        return b"stream"
    if c.type == TYPE_LIST:
        return b"listpack" if _is_short_list(c) else b"quicklist"
    if c.type == TYPE_SET:
        return _encoding_of_set(c)
    is_hash = c.type == TYPE_HASH
    count, size = (LIMITS.hash_entries, LIMITS.hash_bytes) if is_hash else (LIMITS.zset_entries, LIMITS.zset_bytes)
    if c.count <= min(count, INSPECTED_MAX) and all(max(len(r.member), len(r.value)) <= size for r in c.walk()):
        return b"listpackex" if fields.timed(c) else b"listpack"
    return b"hashtable" if is_hash else b"skiplist"


def _is_short_list(c: Collection) -> bool:
    # The setting counts members, or if it is negative, chooses a size. A listpack adds a few bytes to each member.
    most = LIMITS.list_size
    size = 4096 << min(-1 - most, 4) if most < 0 else 8192
    is_few = c.count <= (min(max(most, 1), INSPECTED_MAX) if most >= 0 else INSPECTED_MAX)
    return is_few and 7 + sum(len(r.member) + 2 for r in c.walk()) <= size


def _encoding_of_set(c: Collection) -> bytes:
    # A packed one has had a member that is no integer.
    if c.layout != LAYOUT_PACKED and c.count <= min(LIMITS.set_integers, INSPECTED_MAX):
        if all(parse_integer(r.member) is not None for r in c.walk()):
            return b"intset"
    is_few = c.count <= min(LIMITS.set_entries, INSPECTED_MAX)
    return b"listpack" if is_few and all(len(r.member) <= LIMITS.set_bytes for r in c.walk()) else b"hashtable"
