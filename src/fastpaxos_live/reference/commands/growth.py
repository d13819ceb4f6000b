"""What writes under way may do to the lengths of values, and to the memory that the store needs.

They are not applied yet, so the store does not show it. But replies have a bound, and so have the time that operations
take, and the memory. Long values are noted by the hash of their key, so that one key hardly ever counts for another.
"""

from collections.abc import Sequence

from xxhash import xxh64_intdigest

from ...codec.ops import gives_value, is_read, op_code, op_count, op_database, op_decode, op_inner, op_parts
from ...codec.real import REAL_BYTES_MAX
from ...spec.limits import (
    DATABASES_MAX,
    GROWN_BYTES,
    GROWN_ENTRY,
    GROWN_PLACES,
    SESSION_REPLY_BYTES_MAX,
    SESSIONS_AT,
)
from ...spec.operations import (
    COPIES,
    LENGTHENS,
    NEEDS_MEMORY,
    OP_APPEND,
    OP_BITFIELD,
    OP_INCRBYFLOAT,
    OP_SESSION,
    OP_SETRANGE,
    OP_SWAPDB,
    REPLY_BYTES_MAX,
)
from ..store.databases import Databases
from ..store.store import Store
from .fields import fields_end


class Growth:
    """What some writes may do."""

    __slots__ = ("memory", "largest", "swaps", "places")

    def __init__(self) -> None:
        self.memory = 0  # bytes that the store may need more, if no value is replaced
        self.largest = 0  # bytes of the longest operation, so no key and no short value is longer
        self.swaps = False  # a database may get the keys of another one
        self.places: dict[int, tuple[int, int]] = {}  # of keys: the longest value that is made, and the bytes appended

    def note(self, all: Databases, operation: bytes, growths: Sequence["Growth"]) -> None:
        """Note a write. `growths` has all that may be applied before, with this object."""
        if op_code(operation, 0) == OP_SESSION:
            self._note_kept(operation)
        for part in op_parts(operation):
            if not is_read(op_code(part, 0)):
                self._note(all, part, growths)

    def _note_kept(self, request: bytes) -> None:
        # The session keeps the reply for repetitions. Each result of BITFIELD is shorter than its step.
        operation = request[op_inner(request, 0) :]
        if gives_value(operation) or op_code(operation, 0) == OP_BITFIELD and len(operation) > GROWN_BYTES:
            self._add(_place(op_decode(request, 0)[3][0][0]), SESSION_REPLY_BYTES_MAX, 0)

    def _note(self, all: Databases, part: bytes, growths: Sequence["Growth"]) -> None:
        opcode = op_code(part, 0)
        self.largest = max(self.largest, REAL_BYTES_MAX if opcode == OP_INCRBYFLOAT else len(part))
        needs_memory = opcode in NEEDS_MEMORY
        if needs_memory:
            self.memory += len(part) + GROWN_ENTRY * op_count(part)
        if len(part) <= GROWN_BYTES and opcode not in LENGTHENS:
            return
        items = op_decode(part, 0)[3]
        made = made_bytes(part)
        if opcode == OP_SWAPDB:
            self.swaps = True
        if opcode in COPIES:
            made = max(longest(all, part, key, growths) for key, _ in items)
        self.memory += made * needs_memory
        for key, value in items:
            if opcode == OP_APPEND:
                self._add(_place(key), 0, len(value))
            elif max(made, len(value)) > GROWN_BYTES:
                self._add(_place(key), max(made, len(value)), 0)

    def _add(self, place: int, made: int, appended: int) -> None:
        before = self.places.get(place, (0, 0))
        self.places[place] = max(before[0], made), before[1] + appended

    def join(self, more: "Growth") -> None:
        """Add what other writes may do."""
        self.memory += more.memory
        self.largest = max(self.largest, more.largest)
        self.swaps = self.swaps or more.swaps
        for place, (made, appended) in more.places.items():
            self._add(place, made, appended)


def _place(key: bytes) -> int:
    # This does not depend on the secret of the cell, which may change: all replicas must agree on `handled_bytes`.
    return xxh64_intdigest(key) % GROWN_PLACES


def made_bytes(part: bytes) -> int:
    """Return the least length that a value has after SETRANGE or BITFIELD; 0 for other operations."""
    opcode, _, arg, items = op_decode(part, 0)
    if opcode == OP_SETRANGE and arg >= 0:
        return min(arg + len(items[0][1]), REPLY_BYTES_MAX)  # no value is longer
    return min(fields_end(items[0][1]), REPLY_BYTES_MAX) if opcode == OP_BITFIELD else 0


def length(store: Store, key: bytes) -> int:
    """Return the length of a value, or 0, without its check, which takes longer than the look-up. For bounds only."""
    entry = store.peek(key)
    return 0 if entry is None else len(entry.value)


def longest(all: Databases, part: bytes, key: bytes, growths: Sequence[Growth]) -> int:
    """Return an upper bound for the length of the value that this operation finds under a key.

    `growths` has all that may be applied before.
    """
    number = op_database(part, 0)
    numbers = range(DATABASES_MAX) if any(growth.swaps for growth in growths) else [number]
    size, appended = max(length(all.of(number), key) for number in numbers), 0
    for growth in growths:
        made, more = growth.places.get(_place(key), (0, 0)) if growth.places else (0, 0)
        size = max(size, made, min(growth.largest, GROWN_BYTES))
        appended += more
    return min(size + appended, max(size, REPLY_BYTES_MAX))


def kept_bound(all: Databases, id: bytes, growths: Sequence[Growth]) -> int:
    """Return an upper bound for the reply that a session keeps, if `growths` has all that may be applied before."""
    size = len(all.of(SESSIONS_AT).get(id) or b"")
    for growth in growths:
        size = max(size, growth.places.get(_place(id), (0, 0))[0])
    return min(size, SESSION_REPLY_BYTES_MAX)
