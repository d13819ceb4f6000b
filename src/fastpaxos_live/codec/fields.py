"""The deadlines of a hash's fields, in its extra tree (docs/internals/collections.md).

A field whose deadline the log time has reached is hidden, like a key, until it is removed.

The number of hidden fields is a rank in the extra tree. A write first removes those that it names, and a read of the
whole hash takes a copy without them. Each log entry ends by removing 512, plus as many as it has given a deadline, in
the order of databases, deadlines and keys. Until the removal, a test of the key's version finds one above all others.

The store sees one deadline for the whole key: the earlier of the one that clients have set, and that of the last field
if all have one. So EXISTS, DBSIZE, SCAN and WATCH need not know of fields. The key's own deadline is one more record of
the extra tree. A hash without deadlines pays for one comparison.
"""

from ..spec.collections import FIELD_BY_NAME, FIELD_DEADLINE_MAX, FIELD_OF_KEY, FIELD_TIME_BYTES, TREE_EXTRA, TYPE_HASH
from .collection import Collection, position_of

_OF_KEY = bytes([FIELD_OF_KEY])
_NAME_AT = 5  # in a key of `_by_name`


def _time(deadline: int) -> bytes:
    return deadline.to_bytes(FIELD_TIME_BYTES, "big")


def _by_name(field: bytes) -> bytes:
    # The hash comes first, because a tree is slow with keys that begin alike.
    return bytes([FIELD_BY_NAME]) + position_of(field).to_bytes(4, "big") + field


def _stored(c: Collection, key: bytes) -> int:
    return int.from_bytes(c.ordered_get(TREE_EXTRA, key) or b"", "big")


def timed(c: Collection) -> int:
    """Return the number of fields with a deadline, in a collection of any type."""
    return c.ordered_count(TREE_EXTRA) // 2 if c.type == TYPE_HASH else 0


def at_rank(c: Collection, rank: int) -> tuple[int, bytes]:
    """Return a deadline and its field, the earliest first."""
    key = c.ordered_at(TREE_EXTRA, rank).member
    return int.from_bytes(key[:FIELD_TIME_BYTES], "big"), key[FIELD_TIME_BYTES:]


def first_deadline(c: Collection) -> int:
    """Return the earliest deadline, or 0."""
    return at_rank(c, 0)[0] if timed(c) else 0


def deadline_of(c: Collection, field: bytes) -> int:
    """Return the deadline of a field, or 0."""
    return _stored(c, _by_name(field)) if timed(c) else 0


def hidden(c: Collection, time_ms: int) -> int:
    """Return the number of fields that have expired at that time."""
    return c.ordered_rank(TREE_EXTRA, _time(min(time_ms, FIELD_DEADLINE_MAX) + 1)) if timed(c) else 0


def is_hidden(c: Collection, field: bytes, time_ms: int) -> bool:
    """Return whether a field has expired at that time."""
    return 0 < deadline_of(c, field) <= time_ms


def get(c: Collection, field: bytes, time_ms: int) -> bytes | None:
    """Return the value of a field that is not hidden, or None."""
    return None if is_hidden(c, field, time_ms) else c.get(field)


def set_deadline(c: Collection, field: bytes, deadline: int) -> None:
    """Change the deadline of a field; 0 removes it."""
    if before := deadline_of(c, field):
        c.ordered_delete(TREE_EXTRA, _time(before) + field)
    if deadline:
        if c.is_packed:
            c.enlarge()
        c.ordered_put(TREE_EXTRA, _time(deadline) + field, b"")
        c.ordered_put(TREE_EXTRA, _by_name(field), _time(deadline))
    elif before:
        c.ordered_delete(TREE_EXTRA, _by_name(field))


def put(c: Collection, field: bytes, value: bytes) -> bool:
    """Set a field, without a deadline, and return whether it is new."""
    set_deadline(c, field, 0)
    return c.put(field, value)


def delete(c: Collection, member: bytes) -> bool:
    """Remove a field with its deadline, or a member of a set, and return whether it was there."""
    set_deadline(c, member, 0)
    return c.delete(member)


def visible(c: Collection, time_ms: int) -> Collection:
    """Return the hash without its hidden fields, for a read that asks it for no deadlines."""
    if not (count := hidden(c, time_ms)):
        return c
    view = c.share()
    for rank in range(count):
        view.delete(at_rank(c, rank)[1])
    return view


def key_deadline(c: Collection) -> int:
    """Return the deadline that clients have given to the key, as `settle` has kept it."""
    return _stored(c, _OF_KEY)


def last_moment(c: Collection, of_key: int) -> int:
    """Return when the key expires, with that deadline of its own: at the latest with its last field. 0: never."""
    last = at_rank(c, c.count - 1)[0] if 0 < c.count == timed(c) else 0
    return min(of_key, last) if of_key and last else of_key or last


def settle(c: Collection, of_key: int) -> int:
    """Keep the key's own deadline while fields have some, and return that of its entry. Run this after each change."""
    if c.type != TYPE_HASH or not c.ordered_count(TREE_EXTRA):
        return of_key
    if not of_key or not timed(c):
        c.ordered_delete(TREE_EXTRA, _OF_KEY)
    elif key_deadline(c) != of_key:
        c.ordered_put(TREE_EXTRA, _OF_KEY, _time(of_key))
    return last_moment(c, of_key)


def load(c: Collection, key: bytes, value: bytes) -> bool:
    """Take a record of a snapshot, and return whether it is valid.

    Those in the order of deadlines are made again from the others. The head shows whether they were right.
    """
    deadline = int.from_bytes(value, "big") if len(value) == FIELD_TIME_BYTES else 0
    if key[:1] == b"\0":
        return True
    if key == _OF_KEY:
        return 0 < deadline < 1 << 63 and timed(c) > 0 and c.ordered_put(TREE_EXTRA, key, value)
    field = key[_NAME_AT:]
    if not 0 < deadline <= FIELD_DEADLINE_MAX or key != _by_name(field) or c.get(field) is None:
        return False
    set_deadline(c, field, deadline)
    return True


def deadlines_in(extra: list[tuple[bytes, bytes]]) -> tuple[dict[bytes, int], int]:
    """Return the deadlines by field, and that of the key, from the records of a snapshot."""
    times = {key: int.from_bytes(value, "big") for key, value in extra if key[:1] != b"\0"}
    of_key = times.pop(_OF_KEY, 0)
    return {key[_NAME_AT:]: deadline for key, deadline in times.items()}, of_key
