"""The cost of an operation: an estimate of its time, from the values as they are now.

Only the master computes it, so it may change with any release. `handled_bytes` can't serve here: it is a part of the
effect of a logged MultiOp, so it can't follow the real costs.

A read by itself may exceed `VISITED_MAX` and `CHANGED_MAX` if its cost fits twice `step_cost_max`. That holds only for
commands that know their count beforehand (`afford_read`). The others stop counting at the limit, and rely on the
refusal.
"""

from collections.abc import Callable

from ...codec.ops import (
    Operation,
    is_read,
    op_code,
    op_count,
    op_counts,
    op_database,
    op_decode,
    op_inner,
    op_parts,
    op_size,
    op_words,
    part_keys,
)
from ...spec import operations as spec
from ...spec.formats import OP_BYTES
from ...spec.limits import CHECKED_BYTES, DATABASES_MAX
from ...spec.types.streams import OP_XCLAIM
from ..store.databases import Databases
from ..store.store import Store
from .bounds import Growth, length, longest_values, made_bytes, returns_values
from .call import span_bound
from .groups import functions
from .rehash import Changes, may_shorten
from .reply_bounds import BOUND
from .weights import members_handled

_COST: dict[int, Callable[[Store, Operation, list[int], int], int]] = functions("cost")


def is_cheap(operation: bytes) -> bool:
    """Return whether no estimate is needed."""
    if op_code(operation, 0) in spec.CONTAINERS:
        return op_size(operation, 0) <= spec.COST_FREE_BYTES
    if op_code(operation, 0) in spec.WORDS and op_size(operation, 0) > 4 * spec.COST_FREE_KEYS:
        return op_count(operation) + op_words(operation) <= spec.COST_FREE_KEYS
    return op_count(operation) <= spec.COST_FREE_KEYS


def cost(all: Databases, operation: bytes) -> int:
    """Return the cost of an operation. Above COST_MAX the sum is incomplete."""
    inner = op_inner(operation, 0) if op_code(operation, 0) == spec.OP_SESSION else 0
    fixed, parts = spec.COST_BYTE * op_size(operation, 0), list(op_parts(operation))
    if op_code(operation, inner) not in spec.MULTIOPS:
        return _Costing(all, parts).total(fixed)
    tests, then, _ = op_counts(op_decode(operation, inner).arg)
    fixed = _Costing(all, parts[:tests]).total(fixed)
    return max(_Costing(all, chosen).total(fixed) for chosen in (parts[tests : tests + then], parts[tests + then :]))


def cost_ahead(all: Databases, part: bytes, changes: Changes) -> int:
    """Return what the meter counts before an operation without parts runs: all but its members.

    `changes` has the long values that the earlier ones have changed in place.
    """
    return _Costing(all, [part], changes).total(spec.COST_BYTE * op_size(part, 0))


def cost_behind(opcode: int, of_members: int, replied: int) -> int:
    """Return what it counts afterwards, for the members that the operation has afforded, and for its reply."""
    if opcode not in spec.VISITS and not of_members:
        return 0
    return of_members + (spec.COST_COPIED_KIB * replied >> 10)


class _Costing:
    """The estimate for a list of parts."""

    def __init__(self, all: Databases, parts: list[bytes], metered: Changes | None = None) -> None:
        self._is_metered = metered is not None
        self._all = all
        self._parts = parts
        self._growth = Growth()  # how long the parts so far may have made values
        self._fills = any(op_code(part, 0) in spec.FILLS for part in parts)  # only then the next two are noted
        self._least: dict[tuple[int, bytes], int] = {}  # the length that a value has at least, if a part has written it
        self._emptied = False  # a part may have removed any other value
        self._changed: set[tuple[int, bytes]] = set()  # long values that a part has changed in place
        self._changes = metered or Changes()

    def total(self, total: int) -> int:
        """Return `total` plus the cost of the parts."""
        for part in self._parts:
            if total <= spec.COST_MAX:
                total += spec.COST_PART + self._of_keys(part)
            if total > spec.COST_MAX:
                break
            total += self._of_part(part)
            if not self._is_metered:
                self._growth.note(self._all, part, [self._growth])
            self._changes.forget(part)
        return total

    def _of_keys(self, part: bytes) -> int:
        # Returns the cost of the look-ups, without making any.
        each = spec.COST_READ_KEY if is_read(op_code(part, 0)) else spec.COST_WRITTEN_KEY
        if self._growth.swaps:
            each += spec.COST_SWAPPED_KEY * sum(map(self._all.has_keys, range(DATABASES_MAX)))
        doubling = spec.SEARCHES_EACH, spec.IN_TWO_ORDERS, spec.ON_PENDING
        words = op_words(part) << sum(op_code(part, 0) in opcodes for opcodes in doubling)
        if op_code(part, 0) in spec.DROPS_DEADLINES and self._all.of(op_database(part, 0)).next_field:
            words *= spec.COST_TIMED_FACTOR
        return each * (part_keys(part) + words)

    def _of_part(self, part: bytes) -> int:
        # Returns the rest of the cost of a part.
        op, store = op_decode(part, 0), self._all.of(op_database(part, 0))
        if op.opcode in spec.ON_ALL_KEYS and op.opcode in BOUND:
            return BOUND[op.opcode](store, op, self._growth.largest) + spec.COST_PATTERN_BYTE * (len(part) - OP_BYTES)
        cost = self._of_filling(part) if self._fills and not is_read(op.opcode) else 0
        if not part_keys(part):
            return cost
        if not self._is_metered:
            members = members_handled(self._all, part, [self._growth])
            cost += spec.COST_COPIED_KIB * min(members, spec.REPLY_BYTES_MAX) >> 10
        if op.opcode == OP_XCLAIM:
            return cost + spec.COST_CLAIM * op_words(part)
        if op.opcode in spec.ON_MEMBERS:
            return cost + (_COST[op.opcode](store, op, [], 0) if op.opcode in _COST else 0)
        lengths = longest_values(self._all, part, op, [self._growth])
        cost += spec.COST_READ_KIB * sum(size for size in lengths if size <= CHECKED_BYTES) >> 10
        usual = self._of_values(part, op, sum(lengths))
        return cost + (_COST[op.opcode](store, op, lengths, usual) if op.opcode in _COST else usual)

    def _of_values(self, part: bytes, op: Operation, size: int) -> int:
        # Returns the cost that follows from the properties, for values of that size in all.
        if op.opcode in spec.ON_RANGE:
            size = span_bound(op.items[0][1], size)
        if returns_values(part):
            is_refused = size > spec.REPLY_BYTES_MAX and op.opcode in spec.LIMITS_SUM
            return 0 if is_refused else spec.COST_COPIED_KIB * size >> 10
        read = size if op.opcode in spec.TAKES_LONG else 0
        if op.opcode in spec.IN_PLACE:
            read = min(read, self._changes.note(part, max(size, made_bytes(part)), self._all.level))
        cost = spec.COST_READ_KIB * read >> 10
        if self._is_metered:  # only the first change in place hashes all of a long value
            is_first = op.opcode in spec.IN_PLACE and size > spec.CHANGE_BYTES and read == size
            return cost + (spec.COST_KEPT_KIB * size >> 10 if is_first else 0)
        in_place = op.opcode in spec.LENGTHENS and size > CHECKED_BYTES
        if in_place and self._changes_first(op_database(part, 0), op.items[0][0]):
            cost += spec.COST_KEPT_KIB * size >> 10
        return cost

    def _changes_first(self, database: int, key: bytes) -> bool:
        # Notes a change in place, and returns whether it may be the first one of that value.
        is_first = (database, key) not in self._changed
        self._changed.add((database, key))
        return is_first or bool(self._growth.swaps)

    def _of_filling(self, part: bytes) -> int:
        # Returns the cost of the zeros that a write adds. It may have to add them again after each DEL.
        opcode, _, arg, items = op = op_decode(part, 0)
        database = op_database(part, 0)
        if opcode in spec.EMPTIES:
            self._least.clear()
            self._emptied = True
        elif opcode in spec.FILLS:
            key, made = items[0][0], made_bytes(part)
            least = self._least.get((database, key), 0 if self._emptied else length(self._all.of(database), key))
            if made > least:
                self._least[database, key] = made
                return spec.COST_FILLED_KIB * (made - least) >> 10
        elif may_shorten(op):
            for key, _ in items:
                self._least[database, key] = 0
                if opcode in spec.TO_DATABASE:
                    self._least[arg, key] = 0
        return 0
