"""Bounds on the bytes that an operation handles, and on the growth of values and memory.

A replica does nothing else while it applies a batch, so the master computes these before it admits a request. They
follow from the properties in spec/operations.py, unless the row there names a function of the command group.
`handled_bytes` is a part of the effect of a logged MultiOp, so neither it nor what it calls changes within a level.

A request runs on the copies if `handled_bytes` is too high, if its cost is above `COST_MAX`, or if its growth may pass
the memory limit by far. If its `reply_bound` is too high, it waits for another batch, or runs on the copies if a few
long members cause that. The log then gets its writes one by one, and no MultiOp. One that only reads goes the same way,
so on a full disk it needs the reserve for reads. INFO's errorstats lacks the errors of its parts.

A blocking request never runs on the copies, since it is one command. Transactions and sessions can't if they have
FPL.CURSOR or FPL.STOPCHANGES. For these `handled_bytes` and the cost do refuse, and the growth of the memory is not
checked.

In `handled_bytes`, the parts of a MultiOp count as follows:

* A value that a part returns or copies counts its length, and one that it only reads 1/16 of that. BITCOUNT and BITPOS
  count their range and 4 KiB, and a test, a version or IFEQ its operand and 12 KiB.
* APPEND, SETRANGE, SETBIT and BITFIELD count 1/8 of the length, plus what they add. Further changes of the same value
  count about 2 KiB each; that holds for values of 256 MiB in all, until a part replaces or removes the value.
* KEYS, and SORT with a pattern of keys, count 16 MiB; SCAN counts 1 MiB, and RANDOMKEY 64 KiB.
* Members of collections count as weights.py says.

A stored entry counts by the rules of its own level. Below level 7, the 256 MiB for further changes are 64 MiB. Below
level 6, a part that reads only some of a value counts 1/16 of all of it, and no template counts. Below level 3, the
words of a GEOSEARCH add nothing. At level 1, each change of a value counts like the first.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from xxhash import xxh64_intdigest

from ...codec.ops import Operation, gives_value, is_read, op_code, op_count, op_database, op_decode, op_parts, part_keys
from ...codec.real import REAL_BYTES_MAX
from ...spec import operations as spec
from ...spec.levels import LEVEL_CHANGES, LEVEL_LARGE_VALUES, LEVEL_PIECES
from ...spec.limits import (
    CHECKED_BYTES,
    DATABASES_MAX,
    GROWN_BYTES,
    GROWN_ENTRY,
    GROWN_PLACES,
    LARGE_VALUE_BYTES_MAX,
    SESSION_REPLY_BYTES_MAX,
)
from ..store.databases import Databases
from ..store.store import Store
from .call import Handled, span_bound
from .groups import functions
from .rehash import Changes
from .sessions import has_long_reply
from .weights import Gains, members_handled, note_gains

_LENGTH: dict[int, Callable[[Operation], int]] = functions("length")
_HANDLED: dict[int, Callable[[Operation, list[int]], Handled]] = functions("handled")


# --- growth: what pending writes can do to the lengths of values and to the memory. The store does not show it yet.
# Long values are tracked by the hash of their key, so that one key rarely counts for another.
class Grown(NamedTuple):
    """What can happen to the values whose keys share a bucket."""

    made: int = 0  # bytes of the longest value that is written, if it is long
    appended: int = 0


class Growth:
    """What a set of pending writes can do to the store."""

    __slots__ = ("memory", "keys", "largest", "swaps", "renames", "places", "gains")

    def __init__(self) -> None:
        self.memory = 0  # bytes that the store may need more, if no value is replaced
        self.keys = 0  # that it may gain
        self.largest = 0  # bytes of the longest operation, so no key and no short value is longer
        self.swaps = False  # a database may get the keys of another one
        self.renames = False  # a value may go to another key
        self.places: dict[int, Grown] = {}  # by the bucket of the key
        self.gains = Gains()  # of collections

    def note(self, all: Databases, operation: bytes, growths: Sequence[Growth]) -> None:
        """Note a write. `growths` covers all writes that can be applied before it, and includes this object."""
        if op_code(operation, 0) == spec.OP_SESSION:
            [(id, write)] = op_decode(operation, 0).items
            if has_long_reply(write):
                self._add(grown_place(id), SESSION_REPLY_BYTES_MAX, 0)
        for part in op_parts(operation):
            if not is_read(op_code(part, 0)):
                self._note(all, part, growths)

    def _note(self, all: Databases, part: bytes, growths: Sequence[Growth]) -> None:
        opcode = op_code(part, 0)
        self.largest = max(self.largest, REAL_BYTES_MAX if opcode in spec.MAKES_REAL else len(part))
        needs_memory = opcode in spec.NEEDS_MEMORY
        if needs_memory:
            self.memory += len(part) + GROWN_ENTRY * op_count(part)
            self.keys += op_count(part)
        elif opcode in spec.COPIES or opcode in spec.MOVES:  # its destination may be new
            self.memory += GROWN_ENTRY
            self.keys += 1
        if opcode in spec.GAINS:
            self.memory += note_gains(all, part, self.gains, growths)
        if opcode in spec.ON_MEMBERS or len(part) <= GROWN_BYTES and opcode not in spec.LENGTHENS:
            return
        items = op_decode(part, 0).items
        made = made_bytes(part)
        if opcode == spec.OP_SWAPDB:
            self.swaps = True
        if opcode in spec.COPIES:
            made = max(longest(all, part, key, growths) for key, _ in items)
        if not needs_memory:
            self.renames = self.renames or opcode in spec.COPIES
        elif opcode in spec.COPIES or made <= spec.CHANGE_BYTES:
            self.memory += made
        else:
            self.memory += _filled_bytes(all.of(op_database(part, 0)), items[0][0], made, growths)
        for key, value in items:
            if opcode in spec.APPENDS:
                self._add(grown_place(key), 0, len(value))
            elif max(made, len(value)) > GROWN_BYTES:
                self._add(grown_place(key), max(made, len(value)), 0)

    def _add(self, place: int, made: int, appended: int) -> None:
        before = self.places.get(place, Grown())
        self.places[place] = Grown(max(before.made, made), before.appended + appended)

    def join(self, more: Growth) -> None:
        """Add the growth of other writes."""
        self.memory += more.memory
        self.keys += more.keys
        self.largest = max(self.largest, more.largest)
        self.swaps = self.swaps or more.swaps
        self.renames = self.renames or more.renames
        self.gains.join(more.gains)
        for place, (made, appended) in more.places.items():
            self._add(place, made, appended)


def grown_place(key: bytes) -> int:
    # This does not depend on the secret of the cell, which may change: all replicas must agree on `handled_bytes`.
    return xxh64_intdigest(key) % GROWN_PLACES


def made_bytes(part: bytes) -> int:
    """Return the least length that a value has after a write that pads it; 0 for other operations."""
    length_of = _LENGTH.get(op_code(part, 0))
    return min(length_of(op_decode(part, 0)), LARGE_VALUE_BYTES_MAX) if length_of else 0  # no value is longer


def length(store: Store, key: bytes) -> int:
    """Return the length of a value, or 0, without its check, which takes longer than the look-up. For bounds only."""
    entry = store.peek(key)
    return 0 if entry is None else len(entry.value)


def _filled_bytes(store: Store, key: bytes, made: int, growths: Sequence[Growth]) -> int:
    # Returns how much more memory than now a value may need after a write that pads it to `made` bytes. The bytes that
    # it has now count, unless they may stay in use under another key.
    return made if any(growth.swaps or growth.renames for growth in growths) else max(made - length(store, key), 0)


def longest(all: Databases, part: bytes, key: bytes, growths: Sequence[Growth]) -> int:
    """Return an upper bound for the length of the value that this operation finds under a key.

    `growths` covers all writes that can be applied before.
    """
    number = op_database(part, 0)
    numbers = range(DATABASES_MAX) if any(growth.swaps for growth in growths) else [number]
    size, appended = max(length(all.of(number), key) for number in numbers), 0
    for growth in growths:
        made, more = growth.places.get(grown_place(key), (0, 0)) if growth.places else (0, 0)
        size = max(size, made, min(growth.largest, GROWN_BYTES))
        appended += more
    most = LARGE_VALUE_BYTES_MAX if all.level >= LEVEL_LARGE_VALUES else spec.REPLY_BYTES_MAX
    return min(size + appended, max(size, most))


def longest_values(all: Databases, part: bytes, op: Operation, growths: Sequence[Growth]) -> list[int]:
    return [longest(all, part, key, growths) for key, _ in op.items] if part_keys(part) else []


# --- handled bytes: the values that an operation returns, copies or reads
def returns_values(part: bytes) -> bool:
    return op_code(part, 0) in spec.GIVES_VALUE or op_code(part, 0) in spec.COPIES or gives_value(part)


def handled_by(
    all: Databases, part: bytes, op: Operation, growths: Sequence[Growth], changes: Changes | None = None
) -> Handled:
    if not returns_values(part) and op.opcode not in spec.TAKES_LONG:
        return Handled(0)
    members = members_handled(all, part, growths)
    if op.opcode in spec.ON_MEMBERS:
        returned, read = _HANDLED[op.opcode](op, []) if op.opcode in _HANDLED else (0, 0)
        return Handled(members + returned, read)
    lengths = longest_values(all, part, op, growths)
    if op.opcode in _HANDLED:
        return _HANDLED[op.opcode](op, lengths)
    total, made = sum(lengths), made_bytes(part)
    if all.level >= LEVEL_PIECES and _reads_part(op):
        return Handled(0, min(_part_read(op, total), total))
    if returns_values(part):
        return Handled(total + members)
    before = 0 if is_read(op.opcode) else total  # a write reads the old value for its checksum
    read = max(made, total) + before
    if changes is not None and op.opcode in spec.IN_PLACE:
        read = min(read, 2 * changes.note(part, max(made, total), all.level))
    return Handled(max(made - total, 0), read)


def _reads_part(op: Operation) -> bool:
    # Returns whether it reads only a range of a long value, or only as much as it compares with its item.
    if op.opcode in (spec.OP_DELEX, spec.OP_SET_IF):
        return not op.flags & (spec.IF_DIGEST | spec.IF_UNKNOWN | spec.FLAG_GET)
    return op.opcode in spec.ON_RANGE or op.opcode in spec.ON_PREFIX


def _part_read(op: Operation, size: int) -> int:
    # Returns an upper bound for the bytes that this reads and checks, of a value of any length.
    item, unit = op.items[0][1], 8 if op.flags & spec.BITS_UNIT else 1
    if op.opcode not in spec.ON_RANGE:
        return spec.EDITED_BYTES + len(item)
    return CHECKED_BYTES + span_bound(item, unit * size) // unit


def handled_bytes(all: Databases, parts: Iterable[bytes], growths: Sequence[Growth] = ()) -> int:
    """Return how many bytes of values these parts of a MultiOp return and copy, and a share of those that they read.

    This is an upper bound, because each part may find what those before it have made. If there are no `growths`, all
    replicas agree on it. Above HANDLED_BYTES_MAX the sum is incomplete.
    """
    growth, total = Growth(), 0
    growths = [growth, *growths]
    changes = Changes() if all.level >= LEVEL_CHANGES else None
    for part in parts:
        returned, read = handled_by(all, part, op_decode(part, 0), growths, changes)
        total += returned + read // spec.HANDLED_SHARE
        if total > spec.HANDLED_BYTES_MAX:
            break
        growth.note(all, part, growths)
        if changes is not None:
            changes.forget(part)
    return total
