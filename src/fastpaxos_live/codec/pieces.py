"""Large collections in snapshots. The members come in pieces, and then comes the key with the head.

The members are in the order of their ranks. A piece is an `EntryRecord` of form 3 without key, deadline or version,
which the chunk's `count` leaves out. Its value is a zero, the type, and a `RawRecord` for each member. It ends with the
first member that fills the chunk, so a collection of any size is written and loaded in steps of one chunk, and no byte
depends on the shape of a tree. Loading rebuilds the trees, and refuses the file unless they give the same head, with
its counts and its sum over all members.

From level 3 on, the records of a hash's deadlines follow its members, and the entry has the time when the whole key
expires.
"""

from collections.abc import Iterator
from math import isnan
from struct import Struct

from ..spec.collections import TREE_EXTRA, TREE_MAIN, TYPE_HASH, TYPE_LIST, TYPE_STREAM, TYPE_ZSET
from ..spec.formats import FORM_COLLECTION
from . import fields
from .chunks import StoredEntry, records_of
from .collection import Collection, is_large, is_sound

_SCORE = Struct("<d")


def raw_records(c: Collection) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield tree, key and value for each record of a collection. In a sorted set the value is the score."""
    for member, value, score in c.walk():
        yield TREE_MAIN, member, _SCORE.pack(score) if c.type == TYPE_ZSET else value
    for member, value, _ in c.ordered_walk(TREE_EXTRA) if c.extra_records else ():
        yield TREE_EXTRA, member, value


def packed_records(value: bytes) -> list[tuple[int, bytes, bytes]] | None:
    """Return the same for the value of a collection's entry, or None if that is only a head. Raises ValueError."""
    if not is_sound(value):
        raise ValueError("a collection is malformed")
    return None if is_large(value) else list(raw_records(Collection.from_value(value)))


def _add_raw(c: Collection, tree: int, key: bytes, value: bytes) -> bool:
    # Returns whether the record is valid and new.
    if c.type == TYPE_STREAM:
        return c.ordered_put(tree, key, value)
    if c.type == TYPE_HASH and tree == TREE_EXTRA:
        return fields.load(c, key, value)
    if tree != TREE_MAIN or c.type != TYPE_HASH and len(value) != _SCORE.size * (c.type == TYPE_ZSET):
        return False
    if c.type == TYPE_ZSET:
        [score] = _SCORE.unpack(value)
        return not isnan(score) and c.put_score(key, score)
    if c.type == TYPE_LIST:
        c.insert(c.count, key)
        return True
    return c.put(key, value)


def add_piece(c: Collection, piece: StoredEntry) -> bool:
    # Returns whether its records fill it, and are valid and new.
    try:
        return all(_add_raw(c, *record) for record in records_of(piece))
    except ValueError:
        return False


class Loading:
    """Checks the collections of a snapshot that is being read, and joins the pieces of large ones."""

    def __init__(self) -> None:
        self._begun: Collection | None = None

    @property
    def is_complete(self) -> bool:
        """Whether no pieces wait for their key."""
        return self._begun is None

    def add(self, entry: StoredEntry) -> Collection | None:
        """Take the next entry, and return the large collection that it completes. Raises ValueError."""
        value = entry.value
        if entry.form != FORM_COLLECTION or is_sound(value) and not is_large(value):
            if not self.is_complete:
                raise ValueError("the pieces of a collection lack their key")
            return None
        kind = value[entry.is_piece] if len(value) > 1 else 0
        c = Collection(kind, large=True) if self._begun is None and TYPE_HASH <= kind <= TYPE_STREAM else self._begun
        if c is None or c.type != kind:
            raise ValueError("a collection has a wrong type")
        self._begun = c if entry.is_piece else None
        if entry.is_piece:
            if not add_piece(c, entry):
                raise ValueError("a collection has an invalid member")
            return None
        if c.value() != value or not (c.count or kind == TYPE_STREAM):
            raise ValueError("a collection does not fit its head")
        if fields.timed(c) and fields.last_moment(c, fields.key_deadline(c)) != entry.deadline:
            raise ValueError("the deadline of a hash does not fit those of its fields")
        c.changed = False
        return c
