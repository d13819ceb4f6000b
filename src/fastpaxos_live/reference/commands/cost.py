"""Estimate how long a request takes.

Nothing else runs at a replica while it applies an operation, and all replicas apply it. So the master refuses a
request that would take so long that it might lose its mastership. The limit of `handled_bytes` is no such measure: it
is a part of the effect of a logged MultiOp, so it can't follow what the operations really cost.

The estimate uses the values as they are now. A client's own writes are applied before a large request of it is taken.
Writes of other clients may still make values longer: then that other limit holds.
"""

import re

from ...codec.ops import (
    gives_value,
    is_read,
    op_code,
    op_count,
    op_counts,
    op_database,
    op_decode,
    op_inner,
    op_parts,
    op_size,
    part_keys,
)
from ...codec.real import REAL_BYTES_MAX
from ...spec.formats import FIELD_BYTES, OP_BYTES
from ...spec.limits import CHECKED_BYTES, DATABASES_MAX, LCS_WORK_MAX
from ...spec.operations import (
    CONTAINERS,
    COPIES,
    COST_BYTE,
    COST_COPIED_KIB,
    COST_DIGIT,
    COST_FILLED_KIB,
    COST_FREE_BYTES,
    COST_FREE_KEYS,
    COST_KEPT_KIB,
    COST_LCS_BYTE,
    COST_LCS_PAIRS,
    COST_MAX,
    COST_PART,
    COST_PATTERN_BYTE,
    COST_READ_KEY,
    COST_READ_KIB,
    COST_REAL,
    COST_STEP,
    COST_SWAPPED_KEY,
    COST_WRITTEN_KEY,
    FILLS,
    FLAG_RELATIVE,
    GIVES_VALUE,
    KEEPS_LENGTH,
    LENGTHENS,
    MULTIOPS,
    ON_ALL_KEYS,
    ON_RANGE,
    OP_BITFIELD,
    OP_BITFIELD_RO,
    OP_EXPIRE,
    OP_FLUSH,
    OP_INCRBYFLOAT,
    OP_LCS,
    OP_SESSION,
    OP_SWAPDB,
    REPLY_BYTES_MAX,
    TAKES_LONG,
    TO_DATABASE,
)
from ..store.databases import Databases
from .growth import Growth, length, longest, made_bytes
from .ranges import span_bound
from .scan import scan_bound

_LARGE_EXPONENT = re.compile(rb"[eE](?:[^+-].{2}|[+-].{3})", re.DOTALL)


def is_cheap(operation: bytes) -> bool:
    """Return whether no estimate is needed."""
    if op_code(operation, 0) in CONTAINERS:
        return op_size(operation, 0) <= COST_FREE_BYTES
    return op_count(operation) <= COST_FREE_KEYS


def cost(all: Databases, operation: bytes) -> int:
    """Return the cost of an operation. Above COST_MAX the sum is incomplete."""
    inner = op_inner(operation, 0) if op_code(operation, 0) == OP_SESSION else 0
    fixed, parts = COST_BYTE * op_size(operation, 0), list(op_parts(operation))
    if op_code(operation, inner) not in MULTIOPS:
        return _Costing(all, parts).total(fixed)
    tests, then, _ = op_counts(op_decode(operation, inner)[2])
    fixed = _Costing(all, parts[:tests]).total(fixed)
    return max(_Costing(all, chosen).total(fixed) for chosen in (parts[tests : tests + then], parts[tests + then :]))


class _Costing:
    """The estimate for a list of parts."""

    def __init__(self, all: Databases, parts: list[bytes]) -> None:
        self._all = all
        self._parts = parts
        self._growth = Growth()  # how long the parts so far may have made values
        self._fills = any(op_code(part, 0) in FILLS for part in parts)  # only then the next two are noted
        self._least: dict[tuple[int, bytes], int] = {}  # the length that a value has at least, if a part has written it
        self._emptied = False  # any other value may be gone
        self._changed: set[tuple[int, bytes]] = set()  # long values that a part has changed in place

    def total(self, total: int) -> int:
        """Return `total` plus the cost of the parts."""
        for part in self._parts:
            if total <= COST_MAX:
                total += COST_PART + self._of_keys(part)
            if total > COST_MAX:
                break
            total += self._of_part(part)
            self._growth.note(self._all, part, [self._growth])
        return total

    def _of_keys(self, part: bytes) -> int:
        # Returns the cost of the look-ups, which needs none.
        each = COST_READ_KEY if is_read(op_code(part, 0)) else COST_WRITTEN_KEY
        if self._growth.swaps:
            each += COST_SWAPPED_KEY * sum(map(self._all.has_keys, range(DATABASES_MAX)))
        return each * part_keys(part)

    def _of_part(self, part: bytes) -> int:
        # Returns the rest of the cost of a part.
        opcode, _, _, items = op_decode(part, 0)
        store = self._all.of(op_database(part, 0))
        if opcode in ON_ALL_KEYS and opcode in TAKES_LONG:
            return scan_bound(store, part, self._growth.largest) + COST_PATTERN_BYTE * (len(part) - OP_BYTES)
        cost = self._of_filling(part) if self._fills and not is_read(opcode) else 0
        if not part_keys(part):
            return cost
        sizes = [longest(self._all, part, key, [self._growth]) for key, _ in items]
        cost += COST_READ_KIB * sum(size for size in sizes if size <= CHECKED_BYTES) >> 10
        if opcode == OP_INCRBYFLOAT:
            entry = store.peek(items[0][0])
            return cost + COST_REAL + COST_DIGIT * (_digits(items[0][1]) + _digits(entry.value if entry else b""))
        if opcode == OP_LCS:
            pairs = sizes[0] * sizes[-1]
            return cost + (COST_LCS_BYTE * sum(sizes) + pairs // COST_LCS_PAIRS if 0 < pairs <= LCS_WORK_MAX else 0)
        if opcode in (OP_BITFIELD, OP_BITFIELD_RO):
            cost += COST_STEP * (len(items[0][1]) // FIELD_BYTES)
        size = span_bound(items[0][1], sizes[0]) if opcode in ON_RANGE else sum(sizes)
        if opcode in GIVES_VALUE or opcode in COPIES or gives_value(part):  # a longer reply is an error
            return cost + (COST_COPIED_KIB * size >> 10 if size <= REPLY_BYTES_MAX else 0)
        if opcode in LENGTHENS and size > CHECKED_BYTES and self._changes_first(op_database(part, 0), items[0][0]):
            cost += COST_KEPT_KIB * size >> 10
        if opcode in TAKES_LONG:
            return cost + (COST_READ_KIB * size >> 10)
        return cost

    def _changes_first(self, database: int, key: bytes) -> bool:
        # Notes a change in place, and returns whether it may be the first one of that value.
        is_first = (database, key) not in self._changed
        self._changed.add((database, key))
        return is_first or bool(self._growth.swaps)

    def _of_filling(self, part: bytes) -> int:
        # Returns the cost of the zeros that a write adds. It may have to add them again after each DEL.
        opcode, flags, arg, items = op_decode(part, 0)
        database = op_database(part, 0)
        if opcode in (OP_FLUSH, OP_SWAPDB):
            self._least.clear()
            self._emptied = True
        elif opcode in FILLS:
            key, made = items[0][0], made_bytes(part)
            least = self._least.get((database, key), 0 if self._emptied else length(self._all.of(database), key))
            if made > least:
                self._least[database, key] = made
                return COST_FILLED_KIB * (made - least) >> 10
        elif opcode not in KEEPS_LENGTH and not (opcode == OP_EXPIRE and flags & FLAG_RELATIVE and arg > 0):
            for key, _ in items:
                self._least[database, key] = 0
                if opcode in TO_DATABASE:
                    self._least[arg, key] = 0
        return 0


def _digits(number: bytes) -> int:
    """Return about how many digits INCRBYFLOAT handles for a number; an exponent of three digits may mean the most."""
    number = number[:REAL_BYTES_MAX]
    return len(number) + (REAL_BYTES_MAX if _LARGE_EXPONENT.search(number) else 0)
