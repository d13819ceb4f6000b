"""Bounds for operations on collections: the part of bounds.py that counts members.

An operation's function `visits` bounds the members that it returns or visits in the state as it is. Pending writes, or
the earlier parts of a MultiOp, may add some, or give the key another collection.

A member that a part of a MultiOp may visit counts its bytes and 68 more, or 224 if it may be added or removed. Where a
command takes some members, each counts as long as the longest one of the collection. An entry of a stream, and any
member for DUMP, also counts the longest template that the key may have. LPOS without MAXLEN, LINSERT and LREM count all
members, as does a search around a member of a key that an earlier part has added to. GEOSEARCH and GEOSEARCHSTORE count
each member once more for every 32 words, which may be edges of a polygon.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from xxhash import xxh64_intdigest

from ...codec.integer import INTEGER_MAX
from ...codec.ops import op_code, op_database, op_decode
from ...codec.words import unpack_words
from ...spec import operations as spec
from ...spec.levels import LEVEL_POLYGONS, LEVEL_TEMPLATES
from ...spec.limits import (
    CHECKED_BYTES,
    DATABASES_MAX,
    GAINED_PLACES,
    GROWN_COPY,
    GROWN_MEMBER,
    OUTLIER_BYTES,
    OUTLIER_TIMES,
)
from ...spec.types.geo import GEO_EDGES_EACH, OP_GEOSEARCH, OP_GEOSEARCHSTORE
from ...spec.types.sort import SORT_BYTES_MAX, SORT_STEP_VISITS
from ...spec.types.streams import STREAM_TEMPLATE_BYTES
from ..store.databases import Databases
from ..store.entry import Weight, weight
from .call import Call
from .collections import ask_visits
from .groups import functions

GAINED_MAX = 1 << 30  # of members or bytes: far above each limit

_VISITS: dict[int, Callable[[Call], int]] = functions("visits")


class Gain(NamedTuple):
    """What may happen to the collections whose keys share a bucket."""

    copied_members: int = 0  # of the largest collection that such a key gets from another one
    copied_bytes: int = 0  # of that collection
    members: int = 0  # that are added
    bytes: int = 0  # of the added members


class Gains:
    """What a set of pending writes can do to collections."""

    def __init__(self) -> None:
        self.longest = 0  # bytes of the longest member among all that they copy or add
        self.places: dict[int, Gain] = {}  # by the bucket of the key

    def add(self, place: int, more: Gain, longest: int) -> None:
        """Note one more gain."""
        before = self.places.get(place, Gain())
        after = *map(max, before[:2], more[:2]), before.members + more.members, before.bytes + more.bytes
        self.places[place] = Gain(*(min(number, GAINED_MAX) for number in after))
        self.longest = max(self.longest, longest)

    def join(self, more: Gains) -> None:
        """Add the gains of other writes."""
        for place, gain in more.places.items():
            self.add(place, gain, more.longest)


class Pending(Protocol):
    """A Growth of bounds.py."""

    gains: Gains
    swaps: bool


class Weighed(NamedTuple):
    """Upper bounds for the collections under some keys, together."""

    weight: Weight  # as they may be
    added: int  # members of these that are pending
    is_replaced: bool  # a key may have another collection than it has now


def _place(key: bytes) -> int:
    return xxh64_intdigest(key) % GAINED_PLACES


def _weigh(all: Databases, part: bytes, keys: Sequence[bytes], growths: Sequence[Pending]) -> Weighed:
    is_replaced = any(growth.swaps for growth in growths)
    numbers = range(DATABASES_MAX) if is_replaced else [op_database(part, 0)]
    members = size = longest = added = 0
    for key in keys:
        possible = [weight(all.of(number).peek(key)) for number in numbers]
        for growth in growths:
            if gain := growth.gains.places.get(_place(key)):
                possible.append(Weight(gain.copied_members, gain.copied_bytes, growth.gains.longest))
                is_replaced = is_replaced or gain.copied_members > 0
                added += gain.members
                size += gain.bytes
        most = Weight(*map(max, zip(*possible, strict=True)))
        members, size, longest = members + most.members, size + most.bytes, max(longest, most.longest)
    return Weighed(Weight(members + added, size, longest), added, is_replaced)


def _visited(all: Databases, part: bytes, keys: Sequence[bytes], growths: Sequence[Pending]) -> Weight:
    """Bound the members that an operation of VISITS returns or visits in the collections of these keys."""
    op = op_decode(part, 0)
    count, has_looked = ask_visits(all, part, _VISITS[op.opcode])
    (members, whole, longest), added, is_replaced = _weigh(all, part, keys, growths)
    steps = SORT_STEP_VISITS * (2 + len(unpack_words(op.items[0][1])) // 2) if op.opcode in spec.REVISITS else 1
    if count >= INTEGER_MAX or has_looked and (is_replaced or added and count >= spec.VISITS_UNSURE):
        count = members * steps
    elif has_looked:  # an intersection looks a new member up under each key
        count = count % spec.VISITS_UNSURE + min(added, GAINED_MAX) * steps * len(keys)
    if op.opcode in spec.BY_WORDS:
        if count * longest > whole > CHECKED_BYTES:
            whole *= max(Counter(unpack_words(op.items[0][1])).values())
        else:
            whole = count * longest
    elif op.opcode in spec.VARYING and count > members > 0:  # a random member may come again
        count = min(count, spec.VISITED_MAX + 1)
        whole = count * longest
    else:
        count = min(count, spec.VISITED_MAX + 1 if op.opcode in spec.REVISITS else members)
    return Weight(count, min(count * longest, whole), longest)


def members_handled(all: Databases, part: bytes, growths: Sequence[Pending], first: int = 0) -> int:
    """Return the bytes that count as handled for the members under its keys, from the one at `first` on."""
    opcode = op_code(part, 0)
    if opcode not in spec.VISITS:
        return 0
    members, size, longest = _visited(all, part, [key for key, _ in op_decode(part, 0).items[first:]], growths)
    if opcode in spec.GIVES_ENTRIES and all.level >= LEVEL_TEMPLATES:  # a template is a record, too
        size += members * min(longest, STREAM_TEMPLATE_BYTES)
    if opcode in (OP_GEOSEARCH, OP_GEOSEARCHSTORE) and all.level >= LEVEL_POLYGONS:
        edges = len(unpack_words(op_decode(part, 0).items[0][1])) // 2  # each has two words
        members *= 1 + edges // GEO_EDGES_EACH
    return size + members * (spec.HANDLED_CHANGE if opcode in spec.SLOW_VISITS else spec.HANDLED_VISIT)


def has_long_outlier(all: Databases, operation: bytes) -> bool:
    """Return whether a long member makes the bound of an operation well above what as many average members would."""
    opcode, _, _, items = op_decode(operation, 0)
    if opcode not in spec.VISITS or opcode not in spec.ON_MEMBERS:
        return False
    if opcode in spec.REVISITS:  # on the copies, SORT has the order for scripts
        return False
    keys = [key for key, _ in items]
    members, size, longest = _weigh(all, operation, keys, ()).weight
    if longest <= OUTLIER_BYTES:
        return False
    visited, visited_size, _ = _visited(all, operation, keys, ())
    return visited_size > OUTLIER_TIMES * (size // max(members, 1)) * visited


def note_gains(all: Databases, part: bytes, gains: Gains, growths: Sequence[Pending]) -> int:
    """Note what a write of GAINS may do to collections, and return the memory that this may need."""
    opcode, _, _, items = op_decode(part, 0)
    keys, target = [key for key, _ in items], 0
    if opcode in spec.REGROUPS:  # what it delivers becomes pending; a group that is moved may find any entry
        gain = Gain(0, 0, ask_visits(all, part, _VISITS[opcode])[0]) if opcode in spec.VISITS else Gain(1)
        for key in keys:
            gains.add(_place(key), gain, 0)
        return 0
    if opcode in spec.COPIES or opcode in spec.MOVES:
        target = 0 if opcode in spec.STORES_FIRST else len(keys) - 1
        if opcode in spec.COPIES and opcode in spec.VISITS:
            members, size, longest = _visited(all, part, keys[:target] if target else keys[1:], growths)
        else:
            members, size, longest = _weigh(all, part, keys[:1], growths).weight
        if opcode in spec.ON_OTHER_KEYS:
            size = longest = SORT_BYTES_MAX
        gain = Gain(0, 0, 1, longest) if opcode in spec.MOVES else Gain(members, size)
    else:
        gain, longest = Gain(0, 0, len(unpack_words(items[0][1])), len(part)), len(part)
    if not gain.copied_members and not gain.members:
        return 0
    gains.add(_place(keys[target]), gain, longest)
    memory = GROWN_COPY * gain.copied_bytes + gain.bytes + GROWN_MEMBER * (2 * gain.copied_members + gain.members)
    return memory if opcode in spec.NEEDS_MEMORY else 0
